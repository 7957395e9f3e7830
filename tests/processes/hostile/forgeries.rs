//! Attacks by forgers on unencrypted servers. Messages from unknown peers must have no effect. The same holds for
//! messages from an impersonated member that a correct member would never send.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

use raft_engine::{Bytes, ClusterId, Configuration, GroupId, Lineage, ServerId};
use raft_proto::transport::{
    ForwardAnswer, ForwardId, ForwardRefusal, HeartbeatReplyRow, HeartbeatRow, PeerMessage, Purpose, SnapshotRefusal,
};
use raft_proto::types::{
    AppendOutcome, Entry, LogTime, MAX_INDEX, MAX_TERM, Message, NewEntry, Position, SnapshotMeta, WallTime,
};
use raft_tests::wait::pause;

use super::forger::{CLUSTER, Forger, GROUP, Persona, connect_both_ways, encode, learn_lineage, refusal_of};
use super::siege::Targets;

fn at(term: u64, index: u64) -> Position {
    Position { term, index }
}

/// Sends handshakes with the wrong cluster, server or ID. The rejections must not reveal the cluster name.
pub(crate) fn cluster_name_probes(targets: &Targets) {
    while !targets.is_over() {
        let mut persona = Persona::invented();
        persona.local.cluster = ClusterId::new(format!("guess {}", fastrand::u64(..))).expect("invalid cluster name");
        let (id, address) = targets.servers[fastrand::usize(..targets.servers.len())];
        if fastrand::bool() {
            persona.local.id = ServerId(id);
        }
        let refusal = refusal_of(address, persona);
        let name = CLUSTER.as_bytes();
        assert!(!refusal.windows(name.len()).any(|part| part == name), "{}", String::from_utf8_lossy(&refusal));
    }
}

/// Claims to have seen incarnations that the server never started, to make the server mistake its data directory for a
/// copy and stop. The claim is made in both directions: in a Confirm, and in the Welcome when the server connects to
/// the forger.
pub(crate) fn false_copies(targets: &Targets) {
    while !targets.is_over() {
        let to = targets.any();
        let Some(spy) = Forger::dial(to, Persona::invented()) else { continue };
        let mut met = spy.peer().incarnation;
        match fastrand::u8(..4) {
            0 => met.nonce ^= 1,
            1 => met.number += 1,
            2 => met.number -= 1,
            _ => met.mac[0] ^= 1,
        }

        let persona = Persona { met: Some(met), ..Persona::invented() };
        if fastrand::u8(..4) == 0 {
            drop(connect_both_ways(to, persona));
        } else {
            drop(Forger::dial(to, persona));
        }
    }
}

/// A server that is not in any configuration claims to be the leader of a later term, or campaigns for that term.
pub(crate) fn unknown_leaders(targets: &Targets) {
    let lineage = learn_lineage(targets.followers[0].1);
    let term = targets.term + 1;
    let command = NewEntry::command(None, b"forged");
    let entry = Entry::numbered(at(term, 1 << 40), LogTime(1 << 60), 1 << 40, command);
    let last = at(targets.term, 1 << 40);
    let clock = WallTime(u64::MAX);

    let claims = [
        Message::Append { term, number: 1, previous: at(0, 0), commit: 0, entries: Vec::new() },
        Message::Append { term, number: 1, previous: at(term, (1 << 40) - 1), commit: 0, entries: vec![entry] },
        Message::Heartbeat { term, round: 1, commit: 0, log_time: LogTime(0), health: Default::default() },
        Message::PreVote { campaign_term: term, last },
        Message::Vote { term, last, is_transfer: true },
        Message::Vote { term, last, is_transfer: false },
        Message::TimeoutNow { term: targets.term },
        Message::TimeoutNow { term },
        Message::HeartbeatReply { term, round: 0, promise: Duration::ZERO, clock, health: Default::default() },
        Message::VoteReply { term, granted: false, clock },
    ];

    while !targets.is_over() {
        let (persona, claim) = (Persona::invented(), &claims[fastrand::usize(..claims.len())]);
        for (_, address) in &targets.servers {
            if let Some(forger) = Forger::dial(*address, persona.clone()) {
                forger.send_and_close(&[
                    (GROUP, PeerMessage::Lineage(lineage)),
                    (GROUP, PeerMessage::Raft(claim.clone())),
                ]);
            }
        }
    }
}

/// Sends impossible messages of every type, both as an unknown peer and as each of the members.
pub(crate) fn impossible_messages(targets: &Targets) {
    send_impossible(targets, &targets.servers);
}

/// Like [`impossible_messages`], but impersonates only one follower. The leader and the other follower stay connected
/// and form a quorum.
pub(crate) fn impossible_follower(targets: &Targets) {
    send_impossible(targets, &targets.followers[..1]);
}

fn send_impossible(targets: &Targets, posed_as: &[(u64, SocketAddr)]) {
    let lineage = learn_lineage(targets.any());
    let members: Vec<Persona> = (posed_as.iter())
        .filter_map(|(_, address)| Some(Persona::like(Forger::dial(*address, Persona::invented())?.peer())))
        .collect();
    assert_eq!(members.len(), posed_as.len(), "every server should identify itself");

    let messages = impossible(targets.term);
    while !targets.is_over() {
        let message = messages[fastrand::usize(..messages.len())].clone();
        let mut persona = match fastrand::usize(..=members.len()) {
            at if at < members.len() => members[at].clone(),
            _ => Persona::invented(),
        };
        if matches!(message, PeerMessage::SnapshotStart { .. } | PeerMessage::SnapshotChunk { .. }) {
            persona.purpose = Purpose::Snapshot;
        }

        let lineage = (GROUP, PeerMessage::Lineage(lineage));
        let batch = match message {
            PeerMessage::Lineage(_) => vec![(GROUP, message)],
            _ => vec![lineage, (GROUP, message)],
        };
        if let Some(forger) = Forger::dial(targets.any(), persona) {
            forger.send_and_close(&batch);
        }
        // The impostor displaces the real member's connection, so give the member time to reconnect.
        pause();
    }
}

/// Impersonates the leader and a follower, and sends valid messages in which each field has its maximum value. The
/// group must still be able to elect a leader afterward, which [`super::siege::Siege::end`] checks by restarting all
/// servers.
pub(crate) fn maximum_values(targets: &Targets) {
    let lineage = (GROUP, PeerMessage::Lineage(learn_lineage(targets.any())));
    let persona_of = |address| Some(Persona::like(Forger::dial(address, Persona::invented())?.peer()));
    let leader = targets.leader();

    let (term, last, clock) = (targets.term, MAX_INDEX - 1, WallTime(u64::MAX));
    let heartbeat =
        |round| Message::Heartbeat { term, round, commit: 0, log_time: LogTime::LAST, health: Default::default() };
    let request = ForwardId { incarnation: u64::MAX, number: u64::MAX };
    let unknown = vec![NewEntry::command(None, b"a command that the state machine does not know")];
    let of_leader = [heartbeat(0), heartbeat(last), Message::Removed { index: last }].map(PeerMessage::Raft);

    // Only one member reports a far-future term, because two would form a quorum.
    let liar = targets.followers[0].1;
    let far_term = PeerMessage::Raft(Message::VoteReply { term: MAX_TERM - 1, granted: false, clock });
    let of_follower = [
        PeerMessage::Forward { request, previous: None, term, proposals: unknown },
        PeerMessage::ReadIndex { request, term },
        PeerMessage::Raft(Message::HeartbeatReply {
            term,
            round: 0,
            promise: Duration::MAX,
            clock,
            health: Default::default(),
        }),
        far_term.clone(),
    ];

    while !targets.is_over() {
        let (_, follower) = targets.followers[fastrand::usize(..targets.followers.len())];
        for (from, to, messages) in [(leader, follower, &of_leader[..]), (follower, leader, &of_follower[..])] {
            let message = (GROUP, messages[fastrand::usize(..messages.len())].clone());
            let from = if message.1 == far_term { liar } else { from };
            if let Some(forger) = persona_of(from).and_then(|persona| Forger::dial(to, persona)) {
                forger.send_and_close(&[lineage.clone(), message]);
            }
        }
        // The impostor displaces the real member's connection, so give the member time to reconnect.
        pause();
    }
}

/// Returns messages of every type that a correct server would never send in this term.
fn impossible(term: u64) -> Vec<PeerMessage> {
    const MAX: u64 = u64::MAX;
    let request = ForwardId { incarnation: MAX, number: MAX };
    let (last, clock) = (at(term, MAX), WallTime(MAX));
    let mut nowhere = Configuration::default();
    nowhere.outgoing_voters = vec![ServerId(0)];
    let meta = |term, index| SnapshotMeta {
        position: at(term, index),
        log_time: LogTime(MAX),
        last_revision: MAX,
        configuration: Box::new(nowhere.clone()),
        configuration_index: MAX,
        file_bytes: MAX,
        file_crc: 0,
        hashes_end: 0,
    };
    let forged = vec![NewEntry::command(None, b"forged")];
    let bootstrap_entry = Entry::numbered(at(0, 1), LogTime(0), 0, NewEntry::command(None, b"not the bootstrap entry"));
    let entries =
        |term, index| vec![Entry::numbered(at(term, index), LogTime(MAX), MAX - 1, NewEntry::command(None, b""))];
    let conflict = AppendOutcome::Conflict { previous: 0, hint: last, last: MAX };

    let mut all = vec![
        // An empty append in the maximum term would leave the group without a term to advance to.
        Message::Append { term: MAX, number: 1, previous: at(0, 0), commit: 0, entries: Vec::new() },
        Message::Append { term, number: MAX, previous: at(term, MAX - 1), commit: MAX, entries: entries(term, MAX) },
        Message::Append { term: term + 1, number: 1, previous: at(0, 1), commit: 0, entries: entries(term + 1, 2) },
        Message::AppendReply { term, number: MAX, outcome: AppendOutcome::Matched { through: MAX } },
        Message::AppendReply { term, number: 1, outcome: conflict },
        Message::PreVote { campaign_term: MAX, last },
        Message::PreVoteReply { term: MAX, campaign_term: MAX, granted: true },
        Message::Vote { term: MAX, last, is_transfer: true },
        Message::VoteReply { term: MAX, granted: true, clock },
        Message::TimeoutNow { term: MAX },
        Message::Removed { index: MAX },
    ]
    .into_iter()
    .map(PeerMessage::Raft)
    .collect::<Vec<_>>();

    let (group, round) = (GROUP, MAX);
    all.extend([
        PeerMessage::Heartbeats(vec![HeartbeatRow {
            group,
            term: MAX,
            round,
            commit: MAX,
            log_time: LogTime(MAX),
            health: Default::default(),
        }]),
        PeerMessage::Heartbeats(vec![
            HeartbeatRow {
                group,
                term,
                round,
                commit: MAX,
                log_time: LogTime(0),
                health: Default::default()
            };
            2_000
        ]),
        PeerMessage::HeartbeatReplies(vec![HeartbeatReplyRow {
            group,
            term,
            round,
            promise: MAX,
            clock,
            health: Default::default(),
        }]),
        PeerMessage::Lineage(Lineage([7; 32])),
        PeerMessage::LineageRefused(Lineage([7; 32])),
        PeerMessage::Introduce { digest: [7; 32], bootstrapped: None, offer: None },
        PeerMessage::Introduce { digest: [7; 32], bootstrapped: Some(Lineage([7; 32])), offer: None },
        PeerMessage::BootstrapEntryRequest { digest: Some([7; 32]) },
        PeerMessage::BootstrapEntry { lineage: Lineage([7; 32]), is_chosen: true, entry: bootstrap_entry.clone() },
        PeerMessage::BootstrapRefused { reason: "\x1b[2J stop".repeat(100) },
        PeerMessage::SnapshotStart {
            term: MAX,
            number: 1,
            meta: meta(MAX, MAX),
            bootstrap_entry: bootstrap_entry.clone(),
        },
        PeerMessage::SnapshotStart { term, number: MAX, meta: meta(term, 1), bootstrap_entry },
        PeerMessage::SnapshotChunk { position: last, offset: MAX, crc: 0, bytes: Bytes::new() },
        PeerMessage::SnapshotProgress { term, number: 1, position: last, written_bytes: MAX, is_installed: true },
        PeerMessage::SnapshotWanted { number: 1, ranges: vec![0..MAX, MAX..MAX] },
        PeerMessage::SnapshotRefused { term, number: 1, position: last, reason: SnapshotRefusal::Damaged },
        PeerMessage::Forward { request, previous: None, term: MAX, proposals: forged },
        PeerMessage::ForwardReply { request, answer: ForwardAnswer::Taken(last) },
        PeerMessage::ForwardReply { request, answer: ForwardAnswer::Refused(ForwardRefusal::NotLeader(None)) },
        PeerMessage::ReadIndex { request, term: MAX },
        PeerMessage::ReadIndexReply { request, index: Some(MAX) },
        PeerMessage::RepairRequest { from: 0, through: MAX, wants_snapshot: true },
        PeerMessage::RepairReply { from: MAX, entries: Ok(Vec::new()) },
        PeerMessage::DigestQuery { index: MAX },
        PeerMessage::DigestReport { index: MAX, digest: None },
    ]);
    all
}

/// Poses as thousands of nonexistent servers with bogus addresses. More than a hundred stay connected at a time.
pub(crate) fn invented_identities(targets: &Targets) {
    let mut connected = VecDeque::new();
    while !targets.is_over() {
        let mut persona = Persona::invented();
        persona.local.address = match fastrand::u8(..3) {
            0 => format!("127.0.0.1:{}", fastrand::u16(32_000..)),
            1 => format!("{}.invalid:{}", "x".repeat(fastrand::usize(1..400)), fastrand::u16(..)),
            _ => targets.any().to_string(),
        };
        connected.extend(Forger::dial(targets.any(), persona));
        if connected.len() > 150 {
            connected.pop_front();
        }
    }
}

/// Unknown peers start large messages and never finish them.
pub(crate) fn endless_messages(targets: &Targets) {
    let (request, command) = (ForwardId { incarnation: 1, number: 1 }, NewEntry::command(None, &vec![7; 7 << 20]));
    let message = PeerMessage::Forward { request, previous: None, term: 1, proposals: vec![command] };
    hoard(targets, |to| {
        let mut forger = Forger::dial(to, Persona::invented())?;
        forger.begin(GROUP, &message).then_some(forger)
    });
}

/// Unknown peers announce lineages for as many groups as a connection allows.
pub(crate) fn endless_groups(targets: &Targets) {
    let lineages: Vec<_> = (10..60_000).map(|group| (GroupId(group), PeerMessage::Lineage(Lineage([7; 32])))).collect();
    hoard(targets, |to| {
        let mut forger = Forger::dial(to, Persona::invented())?;
        forger.send_messages(&lineages).then_some(forger)
    });
}

/// Unknown peers send thousands of requests and never read the responses.
pub(crate) fn unread_answers(targets: &Targets) {
    static REQUESTS: LazyLock<Vec<u8>> =
        LazyLock::new(|| encode(&vec![(GROUP, PeerMessage::BootstrapEntryRequest { digest: None }); 50_000]));
    hoard(targets, |to| {
        let (mut outgoing, incoming) = connect_both_ways(to, Persona::invented())?;
        outgoing.send(&REQUESTS).then_some((outgoing, incoming))
    });
}

/// Opens as many connections to the leader as it allows, and keeps what `open` returns.
fn hoard<T>(targets: &Targets, open: impl Fn(SocketAddr) -> Option<T>) {
    let mut kept = Vec::new();
    while !targets.is_over() {
        if kept.len() < 60 {
            kept.extend(open(targets.leader()));
        } else {
            pause();
        }
    }
}
