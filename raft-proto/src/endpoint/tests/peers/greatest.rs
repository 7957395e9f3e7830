//! Tests for messages that a correct server could send, with each field at its maximum allowed value. Such a message
//! must not exhaust a monotonic counter, because the group could then never make progress again, even without the
//! sender.

use crate::endpoint::peers::validation::{GroupViolation, check};
use crate::endpoint::tests::disk::offline::{options, recover_on, request};
use crate::endpoint::tests::*;
use crate::offline::{RecoveryRequest, inspect};
use crate::storage::{Record, Storage, StorageOptions};
use crate::transport::{ForwardId, PeerMessage};
use crate::types::{
    Configuration, HardState, Incarnation, Lineage, LogTime, MAX_INDEX, MAX_REVISION_FLOOR, MAX_TERM, Position,
    QuorumRecovery, SnapshotMeta, WallTime,
};

const LAST: u64 = MAX_INDEX - 1;
const DAY: LogTime = LogTime(24 * 3_600_000_000_000);

impl Cluster {
    fn configuration(&self, id: u64) -> Configuration {
        (**self.bootstrapped(id).raft.configuration()).clone()
    }

    /// Writes records to the disk of a stopped server.
    fn write(&mut self, id: u64, records: impl IntoIterator<Item = Record>) {
        let options =
            StorageOptions { server: ServerId(id), segment_bytes: 1 << 20, batch_bytes: 1 << 16, ..options() };
        let files = self.disk(id);
        let (mut storage, _) = Storage::open(options, files, [id as u8; 32]).expect("a directory");

        let mut records = records.into_iter();
        loop {
            storage.write_next();
            let work = storage.take_work();
            if work.is_empty() {
                let Some(record) = records.next() else { return };
                storage.append(record);
            }
            for (id, work) in work {
                storage.complete(id, files.perform(work));
            }
            storage.take_events();
        }
    }

    /// Checks that the group stays available without the faulty member, after a restart of all servers, and with a new
    /// member, and that no counter is exhausted.
    fn check_survives(&mut self, faulty: u64) -> Result<(), String> {
        let others: Vec<_> = (1..=3).filter(|&id| id != faulty).collect();
        self.check_available(&[1, 2, 3])?;
        self.kill(faulty);
        self.check_available(&others)?;

        for &id in &others {
            self.kill(id);
        }
        for id in 1..=3 {
            self.start(id);
        }
        self.check_available(&[1, 2, 3])?;

        self.start_joiner(4, 4);
        self.add_4();
        self.check_available(&[1, 2, 3, 4])?;

        let raft = &self.bootstrapped(4).raft;
        let (log_time, number, last) = (raft.last_log_time(), raft.last_revision(), raft.last());
        let is_exhausted = log_time > DAY || number > 100 || last.index > 100 || last.term > 1 << 24;
        if is_exhausted { Err(format!("{last:?}, number {number}, {log_time:?}")) } else { Ok(()) }
    }
}

/// Returns valid messages for a server in state `to`, each labeled with the field that is at its maximum.
fn extreme_messages(configuration: &Configuration, to: &Observed) -> Vec<(&'static str, PeerMessage)> {
    let (term, last) = (to.term, to.last);
    let next = Position { term: term + 1, index: last.index + 1 };
    let append =
        |entry| Message::Append { term: next.term, number: u64::MAX, previous: last, commit: 0, entries: vec![entry] };
    let heartbeat = |round, log_time| Message::Heartbeat {
        term: next.term,
        round,
        commit: 0,
        log_time: LogTime(log_time),
        health: Default::default(),
    };

    let recovery = QuorumRecovery {
        options: Default::default(),
        configuration: configuration.clone(),
        cluster: cluster_id(),
        group: GROUP,
        identity: configuration.members[0].identity,
        incarnation: Incarnation { number: 1, nonce: 1, mac: [0; 16] },
        former_lineage: Lineage([0; 32]),
        former_configuration: configuration.clone(),
        former_term: term,
        kept: last,
        kept_revision: 0,
        dropped: 0,
        committed: last.index,
    };
    let recovery = NewEntry::of_engine(EntryKind::Recovery, crate::codec::encode(&recovery).into());

    let messages = [
        ("the log time of a heartbeat", heartbeat(1, LAST)),
        ("the round of a heartbeat", heartbeat(LAST, 0)),
        ("the log time of an entry", append(Entry::new(next, LogTime(LAST), EntryKind::NoOp, Bytes::new()))),
        ("the revision of a recovery", append(Entry::numbered(next, LogTime(0), LAST, recovery))),
        ("the last index of a candidate", {
            Message::Vote { term: next.term, last: Position { term, index: LAST }, is_transfer: true }
        }),
        ("the index of a removal", Message::Removed { index: LAST }),
        (
            "the term of a response",
            Message::VoteReply { term: MAX_TERM - 1, granted: false, clock: WallTime(u64::MAX) },
        ),
    ];
    messages.into_iter().map(|(what, message)| (what, PeerMessage::Raft(message))).collect()
}

#[test]
fn maximum_allowed_values_do_not_exhaust_any_counter() {
    let cluster = Cluster::new(3);
    let count = extreme_messages(&cluster.configuration(1), &cluster.observed(1)).len();

    let mut found = Vec::new();
    for number in 0..count {
        let mut cluster = Cluster::new(3);
        let (leader, faulty, follower) = cluster.roles();
        let mut what = "";
        for victim in [follower, leader] {
            let message;
            (what, message) =
                extreme_messages(&cluster.configuration(victim), &cluster.observed(victim)).swap_remove(number);
            cluster.forge(faulty, victim, &message);
        }
        if let Err(failure) = cluster.check_survives(faulty) {
            found.push(format!("{what}: {failure}"));
        }
    }

    assert!(found.is_empty(), "{} of {count} messages broke the group:\n{}", found.len(), found.join("\n"));
}

#[test]
fn a_snapshot_cannot_exhaust_indexes_or_revisions() {
    let cluster = Cluster::new(3);
    let (_, faulty, follower) = cluster.roles();
    let (configuration, to) = (cluster.configuration(follower), cluster.observed(follower));
    let bootstrapped = cluster.bootstrapped(follower);

    let check = |index, last_revision| {
        let meta = SnapshotMeta {
            position: Position { term: to.term, index },
            log_time: LogTime(0),
            last_revision,
            configuration: Box::new(configuration.clone()),
            configuration_index: 1,
            file_bytes: 100,
            file_crc: 0,
            hashes_end: 0,
        };
        let bootstrap_entry = bootstrapped.bootstrap_entry.clone();
        let offer = PeerMessage::SnapshotStart { term: to.term + 1, number: 1, meta, bootstrap_entry };
        check(&bootstrapped.raft, ServerId(faulty), &offer)
    };

    let (index, known) = (to.last.index + 1, to.last.index);
    assert_eq!(check(index, 0), Ok(()));
    assert_eq!(check(LAST, 0), Err(GroupViolation::Step { what: "index", value: LAST, known }));
    assert_eq!(
        check(index, LAST),
        Err(GroupViolation::Step { what: "revision", value: LAST, known: MAX_REVISION_FLOOR })
    );
    assert_eq!(check(index, MAX_REVISION_FLOOR + 1), Ok(()), "a recovery may have had the highest floor");
}

/// Regression test. The leader used to treat a request as a duplicate if its number was lower than that of an earlier
/// request, so one forged message silenced a member until it restarted.
#[test]
fn a_forged_forward_does_not_silence_a_member() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    let term = cluster.observed(leader).term;
    for incarnation in [1, u64::MAX] {
        let request = ForwardId { incarnation, number: u64::MAX };
        let forward =
            PeerMessage::Forward { request, previous: None, term, proposals: vec![NewEntry::command(None, b"forged")] };
        cluster.forge(follower, leader, &forward);
        cluster.assert_applies(follower, b"x", 200);
    }
}

/// Recreates the state left by a former bug. Log times used to be capped at 2^62, and a heartbeat could push a group to
/// that limit. Every leader elected afterwards appended an entry with a later time, which all other servers rejected.
fn with_exhausted_log_time() -> Cluster {
    const FORMER_LIMIT: u64 = 1 << 62;
    let mut cluster = Cluster::new(3);
    cluster.assert_applies(1, b"kept", 500);
    let Observed { term, last, .. } = cluster.observed(1);
    let last_revision = cluster.bootstrapped(1).raft.last_revision();

    for id in 1..=3 {
        cluster.kill(id);
        let next = Position { term: term + id, index: last.index + 1 };
        let no_op = NewEntry::of_engine(EntryKind::NoOp, Bytes::new());
        let entry = Entry::numbered(next, LogTime(FORMER_LIMIT + id), last_revision, no_op);
        let state = HardState { term: next.term, vote: Some(ServerId(id)) };
        let records =
            [Record::HardState { group: GROUP, state }, Record::Entries { group: GROUP, entries: vec![entry] }];
        cluster.write(id, records);
    }
    cluster
}

#[test]
fn a_group_with_exhausted_log_time_continues() {
    let mut cluster = with_exhausted_log_time();
    for id in 1..=3 {
        cluster.start(id);
    }
    assert_eq!(cluster.check_available(&[1, 2, 3]), Ok(()));
    cluster.start_joiner(4, 4);
    cluster.add_4();
    assert_eq!(cluster.check_available(&[1, 2, 3, 4]), Ok(()));
}

/// Recovers the group on server 3, the only survivor, as described in docs/operating/disaster-recovery.md, then adds
/// a new member.
fn assert_recovers(mut cluster: Cluster) {
    cluster.recover(3);
    cluster.start(3);
    assert_eq!(cluster.check_available(&[3]), Ok(()));
    assert!(cluster.applied(3).contains(&&b"kept"[..]));
    cluster.start_joiner_with(4, 4, &["host:3"]);
    cluster.add_4();
    assert_eq!(cluster.check_available(&[3, 4]), Ok(()));
}

#[test]
fn a_group_with_exhausted_log_time_recovers() {
    assert_recovers(with_exhausted_log_time());
}

/// A process that impersonates a majority of the members, or a majority that lies, can push the other members to any
/// term.
#[test]
fn a_group_with_exhausted_terms_recovers() {
    let mut cluster = Cluster::new(3);
    cluster.assert_applies(1, b"kept", 500);
    for id in 1..=3 {
        cluster.kill(id);
        cluster.write(id, [Record::HardState { group: GROUP, state: HardState { term: MAX_TERM - 1, vote: None } }]);
    }
    for id in 1..=3 {
        cluster.start(id);
    }
    assert!(cluster.check_available(&[1, 2, 3]).is_err(), "no term is left");
    for id in 1..=3 {
        cluster.kill(id);
    }
    assert_recovers(cluster);
}

impl Cluster {
    /// Recovers the group on a stopped server, which becomes its only member.
    pub(in crate::endpoint::tests) fn recover(&mut self, server: u64) {
        let files = self.disk(server);
        let last = inspect(files).expect("a directory").groups[0].last;
        let request = RecoveryRequest { server: ServerId(server), group: GROUP, last, clock: WallTime(0), ..request() };
        recover_on(files, &request, [9; 32]);
    }
}
