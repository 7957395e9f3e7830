//! Tests for messages that a correct server never sends, but that could come from a member with faulty memory or an
//! unknown peer impersonating a member. Such a message must not stop a group or make a majority of correct members
//! unavailable.

use crate::endpoint::peers::validation::{GroupViolation, check_received};
use crate::endpoint::tests::*;
use crate::transport::{PeerMessage, frame_of};
use crate::types::{
    AppendOutcome, Configuration, Identity, LogTime, MAX_INDEX, MAX_TERM, Member, MemberRole, Position, WallTime,
};

impl Cluster {
    /// Injects a group message into server `to`, on the connection that `from` dialed.
    pub(in crate::endpoint::tests) fn forge(&mut self, from: u64, to: u64, message: &PeerMessage) {
        let connection = self.inbound_connection(from, to);
        let is_new = self.endpoint(to).shared.peers.lineage(connection, GROUP).is_none();
        let lineage = is_new.then(|| PeerMessage::Lineage(self.bootstrapped(to).lineage));
        for message in lineage.iter().chain([message]) {
            self.handle(to, Event::Received { connection, bytes: frame_of(GROUP, message).to_bytes() });
        }
        self.settle();
    }

    /// Checks that none of these servers has stopped, and that they elect a leader and apply a new command.
    pub(in crate::endpoint::tests) fn check_available(&mut self, ids: &[u64]) -> Result<(), String> {
        for id in ids {
            if self.observed(*id).is_stopped || self.endpoint(*id).server_status().stopped.is_some() {
                return Err(format!("server {id} has stopped"));
            }
        }

        let before = self.last_tag;
        for _ in 0..400 {
            self.advance(10);
            let Some(leader) = self.leader().filter(|leader| ids.contains(leader)) else { continue };
            let tag = self.propose_one(leader, &before.to_le_bytes());
            self.advance(50);
            let is_applied = |id: &u64| self.applied(*id).contains(&&before.to_le_bytes()[..]);
            if matches!(self.result_of(leader, tag), Some(End::Applied(..))) && ids.iter().all(is_applied) {
                return Ok(());
            }
        }
        Err("no command was applied".into())
    }
}

fn at(term: u64, index: u64) -> Position {
    Position { term, index }
}

fn entry(term: u64, index: u64, last_revision: u64) -> Entry {
    Entry::numbered(at(term, index), LogTime(0), last_revision, NewEntry::command(None, b"forged"))
}

fn heartbeat(term: u64, commit: u64) -> Message {
    Message::Heartbeat { term, round: 1, commit, log_time: LogTime(0), health: Default::default() }
}

fn heartbeat_reply(term: u64, round: u64) -> Message {
    Message::HeartbeatReply {
        term,
        round,
        promise: Duration::ZERO,
        clock: WallTime(u64::MAX),
        health: Default::default(),
    }
}

fn configuration(index: u64, term: u64, change: impl FnOnce(&mut Configuration)) -> Entry {
    let mut configuration = Configuration {
        members: Vec::new(),
        vacancies: Vec::new(),
        versions: Default::default(),
        outgoing_voters: Vec::new(),
        removed: Vec::new(),
        change: None,
        settings: GroupSettings::default(),
    };
    change(&mut configuration);
    let payload = Bytes::from(crate::codec::encode(&configuration));
    Entry::new(at(term, index), LogTime(0), EntryKind::Configuration, payload)
}

/// Returns messages that a correct server would never send to a server in state `to`, each with a description.
fn forgeries(to: &Observed) -> Vec<(&'static str, Message)> {
    let (term, last, commit) = (to.term, to.last, to.commit);
    let append = |term, previous, commit, entries| Message::Append { term, number: 1, previous, commit, entries };
    let reply = |number, outcome| Message::AppendReply { term, number, outcome };

    let mut all = vec![
        ("an append of the maximum term", append(u64::MAX, at(0, 0), 0, vec![])),
        ("an append with the lowest invalid term", append(MAX_TERM, at(0, 0), 0, vec![])),
        ("an append of a term far ahead", append(MAX_TERM - 1, at(0, 0), 0, vec![])),
        ("an append of a second leader", append(term, last, 0, vec![])),
        ("an append after the last index", append(term + 1, at(term, u64::MAX), 0, vec![])),
        ("a commit index that no log reaches", append(term + 1, last, u64::MAX, vec![])),
        ("a conflict with a committed entry", append(term + 1, at(0, 1), 0, vec![entry(term + 1, 2, 0)])),
        ("another term for a committed entry", append(term + 1, at(term + 1, commit), 0, vec![])),
        ("a gap between revisions", append(term + 1, last, 0, vec![entry(term + 1, last.index + 1, 1 << 50)])),
        ("a configuration without voters", {
            append(term + 1, last, 0, vec![configuration(last.index + 1, term + 1, |_| {})])
        }),
        ("a heartbeat of the maximum term", heartbeat(u64::MAX, 0)),
        ("a heartbeat of a second leader", heartbeat(term, 0)),
        ("a commit before any entry", heartbeat(term + 1, last.index)),
        ("a round that was never sent", heartbeat_reply(term, MAX_INDEX - 1)),
        ("a response of the maximum term", heartbeat_reply(u64::MAX, 0)),
        ("a response without a request", reply(MAX_INDEX - 1, AppendOutcome::Matched { through: 1 })),
        ("an acknowledgment beyond the log", reply(1, AppendOutcome::Matched { through: last.index + 1 })),
        ("a pre-vote for the maximum term", Message::PreVote { campaign_term: u64::MAX, last }),
        ("a vote for the maximum term", Message::Vote { term: u64::MAX, last, is_transfer: true }),
        ("a vote with a last entry of its own term", {
            Message::Vote { term: term + 1, last: at(term + 1, last.index), is_transfer: true }
        }),
        ("a pre-vote of the maximum term", {
            Message::PreVoteReply { term: u64::MAX, campaign_term: term + 1, granted: false }
        }),
        ("a vote of the maximum term", Message::VoteReply { term: u64::MAX, granted: true, clock: WallTime(u64::MAX) }),
        ("an order to campaign in the maximum term", Message::TimeoutNow { term: u64::MAX }),
        ("a removal that no log holds", Message::Removed { index: u64::MAX }),
        ("a removal", Message::Removed { index: last.index + 1 }),
    ];

    // Any of these request numbers could be the one that is awaiting a response.
    let conflict = |number| AppendOutcome::Conflict { previous: 0, hint: at(0, 0), last: number };
    all.extend((1..8).map(|number| ("a conflict before the first entry", reply(number, conflict(0)))));
    all
}

#[test]
fn no_forged_message_stops_a_group() {
    let count = forgeries(&Cluster::new(3).observed(1)).len();
    let mut found = Vec::new();
    for number in 0..count {
        for victim_leads in [true, false] {
            let mut cluster = Cluster::new(3);
            let (leader, faulty, follower) = cluster.roles();
            let victim = if victim_leads { leader } else { follower };
            let (what, message) = forgeries(&cluster.observed(victim)).swap_remove(number);
            cluster.forge(faulty, victim, &PeerMessage::Raft(message));

            let served = cluster.check_available(&[1, 2, 3]).and_then(|()| {
                cluster.kill(faulty);
                cluster.check_available(&[leader, follower])
            });
            if let Err(failure) = served {
                found.push(format!("{what}, to a {}: {failure}", if victim_leads { "leader" } else { "follower" }));
            }
        }
    }

    assert!(found.is_empty(), "{} forgeries broke the group:\n{}", found.len(), found.join("\n"));
}

/// The local log's revisions do not constrain entries that extend a conflicting log.
#[test]
fn entries_after_a_conflict_are_not_treated_as_forged() {
    let mut cluster = Cluster::new(3);
    let (old, new, other) = cluster.roles();
    cluster.held.extend([(old, new), (old, other)]);
    cluster.propose_one(old, b"lost");
    cluster.settle();
    // The next leader has replaced that entry with one that contains five commands.
    let Observed { term, last, .. } = cluster.observed(old);
    let (term, entries) = (term + 1, vec![entry(term + 1, last.index + 1, 5)]);
    let append = Message::Append { term, number: 1, previous: at(term, last.index), commit: 0, entries };
    cluster.forge(new, old, &PeerMessage::Raft(append));
    assert_eq!(cluster.observed(old).leader, Some(ServerId(new)));
}

#[test]
fn a_term_far_ahead_is_followed_only_with_a_quorum() {
    let mut cluster = Cluster::new(3);
    let (leader, one, other) = cluster.roles();
    let term = cluster.observed(leader).term;
    let reply = |term| PeerMessage::Raft(heartbeat_reply(term, 0));
    let far = term + (1 << 22);
    for _ in 0..3 {
        cluster.forge(one, leader, &reply(far));
    }
    assert_eq!(cluster.observed(leader).term, term, "a single member's claim is not enough, even if repeated");
    cluster.forge(other, leader, &reply(far + 1));
    assert_eq!(cluster.observed(leader).term, far + 1);
}

/// Without encryption, one process can impersonate all members. It must not be able to exhaust the terms with one
/// message from each.
#[test]
fn a_quorum_can_advance_the_term_only_at_a_limited_rate() {
    let mut cluster = Cluster::new(3);
    let reply = PeerMessage::Raft(Message::VoteReply { term: MAX_TERM - 1, granted: false, clock: WallTime(u64::MAX) });
    let mut before = cluster.observed(1).term;

    for minute in 0..3 {
        for _ in 0..3 {
            for (from, to) in [(1, 2), (3, 2), (1, 3), (2, 3), (2, 1), (3, 1)] {
                cluster.forge(from, to, &reply);
            }
        }
        assert_eq!(cluster.check_available(&[1, 2, 3]), Ok(()), "minute {minute}");
        let term = cluster.observed(1).term;
        assert!((1 << 29..1 << 31).contains(&(term - before)), "minute {minute}: from {before} to {term}");
        before = term;
        cluster.advance(60_000);
    }
}

/// One message from a member with faulty memory pushes a server's term as far ahead as the server allows. A server that
/// was down at the time must be able to adopt that term too.
#[test]
fn a_server_adopts_only_terms_that_a_lagging_server_can_adopt() {
    let mut cluster = Cluster::new(3);
    let (lagging, faulty, follower) = cluster.roles();
    cluster.kill(lagging);
    cluster.advance(3_000);
    let Observed { term, .. } = cluster.observed(follower);
    let reply = PeerMessage::Raft(heartbeat_reply(term ^ (1 << 21), 0));
    cluster.forge(faulty, follower, &reply);
    assert_eq!(cluster.observed(follower).term, term ^ (1 << 21));
    cluster.kill(faulty);
    cluster.start(lagging);
    assert_eq!(cluster.check_available(&[lagging, follower]), Ok(()));
}

/// A learner receives a term from the only voter. Once the learner is promoted, that claim no longer represents a
/// quorum.
#[test]
fn claims_of_a_former_quorum_no_longer_count() {
    let mut cluster = Cluster::new(3);
    let (leader, one, other) = cluster.roles();
    let change = |cluster: &mut Cluster, changes: &[(u64, MemberRole)]| {
        let changes = changes.iter().map(|&(id, role)| MemberChange::SetRole { id: ServerId(id), role }).collect();
        let tag = cluster.submit(leader, Request::ChangeMembers { changes });
        cluster.advance(1_000);
        let end = cluster.result_of(leader, tag);
        assert!(matches!(end, Some(End::Ended(Outcome::MembersChanged { .. }))), "{end:?}");
    };

    change(&mut cluster, &[(one, MemberRole::Learner), (other, MemberRole::Learner)]);
    let Observed { term, last, .. } = cluster.observed(one);
    let vote = |term| PeerMessage::Raft(Message::Vote { term, last, is_transfer: true });
    cluster.forge(leader, one, &vote(term + (1 << 30)));
    assert_eq!(cluster.observed(one).term, term);

    change(&mut cluster, &[(one, MemberRole::Voter)]);
    cluster.forge(leader, one, &vote(term + (1 << 29)));
    assert_eq!(cluster.observed(one).term, term, "one of two voters is not a quorum");
    assert_eq!(cluster.check_available(&[leader, one]), Ok(()));
}

#[test]
fn an_unknown_peer_cannot_replace_a_live_leader() {
    let mut cluster = Cluster::new(3);
    cluster.start_joiner(4, 4);
    cluster.advance(100);
    let (leader, one, other) = cluster.roles();
    let Observed { term, last, .. } = cluster.observed(leader);
    let claims = [
        Message::Append { term: term + 1, number: 1, previous: at(0, 0), commit: 0, entries: vec![] },
        heartbeat(term + 1, 0),
        Message::Vote { term: term + 1, last, is_transfer: true },
    ];

    for claim in claims {
        for victim in [one, other, leader] {
            cluster.forge(4, victim, &PeerMessage::Raft(claim.clone()));
            assert_eq!(cluster.observed(victim).term, term, "server {victim} accepted {claim:?}");
        }
    }

    assert_eq!(cluster.check_available(&[1, 2, 3]), Ok(()));
    assert_eq!(cluster.leader(), Some(leader));
}

#[test]
fn a_rejected_message_closes_its_connection_and_emits_an_event() {
    let mut cluster = Cluster::new(3);
    let (leader, faulty, _) = cluster.roles();
    let connection = cluster.inbound_connection(faulty, leader);
    let message = Message::PreVote { campaign_term: MAX_TERM, last: at(0, 1) };
    let bytes = frame_of(GROUP, &PeerMessage::Raft(message)).to_bytes();
    cluster.handle(leader, Event::Received { connection, bytes });

    let effects = cluster.endpoint(leader).take_effects();
    assert!(effects.contains(&Effect::Close { connection }), "{effects:?}");
    let host_event = effects.iter().find_map(|effect| match effect {
        Effect::HostEvent(HostEvent::Refused { peer, reason, .. }) => Some((*peer, reason.clone())),
        _ => None,
    });
    let (peer, reason) = host_event.expect("an event");
    assert_eq!(peer, Some(ServerId(faulty)));
    assert!(reason.contains("term 9007199254740992 is out of range (must be below 2^53)"), "{reason}");
}

#[test]
fn an_address_with_a_line_break_is_rejected() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    let Observed { term, last, .. } = cluster.observed(follower);
    let entry = configuration(last.index + 1, term, |forged| {
        let (identity, address) = (Identity([1; 16]), "host:1\nall is well:1".into());
        forged.members = vec![Member { metadata: vec![b'\n'], ..Member::voter(ServerId(1), identity, address) }];
    });
    let append = Message::Append { term, number: 1, previous: last, commit: 0, entries: vec![entry] };
    cluster.forge(leader, follower, &PeerMessage::Raft(append));
    assert_eq!(cluster.endpoint(follower).shared.counts.rare.messages_refused, 1);
}

#[test]
fn a_snapshot_is_checked_again_when_it_is_complete() {
    let cluster = Cluster::new(3);
    let (leader, follower, other) = cluster.roles();
    let Observed { term, last, .. } = cluster.observed(leader);
    let check = |at_server: u64, from: u64| {
        check_received(&cluster.bootstrapped(at_server).raft, ServerId(from), (term, 1), at(term, last.index + 5))
    };
    assert_eq!(
        check(leader, other),
        Err(GroupViolation::Committed(last.index + 5)),
        "a leader has all committed entries"
    );
    assert_eq!(check(follower, other), Err(GroupViolation::SecondLeader { term, leader: ServerId(leader) }));
    assert_eq!(check(follower, leader), Ok(()));
}
