//! Log time always advances, and no single server can exhaust its range.

use super::*;
use crate::raft::MAX_PAUSE;

const HOUR: u64 = 3_600_000;
const DAY: LogTime = LogTime(24 * HOUR * 1_000_000);

impl Cluster {
    /// The log time of an entry in server `id`'s log.
    fn time_of(&self, id: u64, index: Index) -> LogTime {
        self.nodes[&id].log.iter().find(|entry| entry.index == index).expect("an entry").log_time
    }

    /// The log time of a command that server `id` proposes now.
    fn time_at(&mut self, id: u64) -> LogTime {
        let index = self.propose(id, b"command");
        self.time_of(id, index)
    }
}

#[test]
fn log_time_passes_in_an_idle_group_and_without_a_leader() {
    let mut cluster = Cluster::elected(3);
    let first = cluster.propose(1, b"first");
    cluster.pass(5_000);
    cluster.isolate(1);
    cluster.pass(1_000);
    cluster.elect(2);
    let second = cluster.propose(2, b"second");
    let passed = cluster.time_of(2, second).0 - cluster.time_of(2, first).0;
    assert_eq!(Duration::from_nanos(passed), Duration::from_secs(6));
}

/// A restarted server learns the approximate log time from an idle leader's entries, and the remainder from heartbeats.
#[test]
fn an_idle_leader_appends_an_entry_once_an_hour() {
    let mut cluster = Cluster::elected(3);
    let before = cluster.terms(2).len();
    cluster.pass(5 * HOUR + 1_000);
    assert_eq!(cluster.terms(2).len(), before + 5);
    let restored = Restored { last_log_time: cluster.time_of(3, 7), ..restored(3, 1, &[1; 6]) };
    *cluster.raft(3) = Raft::new(ServerId(3), Options::default(), restored, 7, cluster.now);
    cluster.pass(HOUR / 2);
    cluster.elect(3);
    let passed = Duration::from_nanos(cluster.time_at(3).0);
    assert!(passed.abs_diff(Duration::from_millis(5 * HOUR + HOUR / 2)) < Duration::from_secs(5), "{passed:?}");
}

/// A leader that has just restarted continues from its last entry, which is behind its followers' estimates.
#[test]
fn entries_from_a_new_term_replace_the_estimate_even_if_its_heartbeats_are_lost() {
    let mut cluster = Cluster::elected(3);
    let start = cluster.time_at(1);
    cluster.pass(60_000);

    let (previous, term) = (cluster.raft(2).last(), cluster.raft(2).last().term + 1);
    let entries = vec![Entry::new(Position { term, index: previous.index + 1 }, start, EntryKind::NoOp, Bytes::new())];
    cluster.deliver(3, 2, Message::Append { term, number: 1, previous, commit: 0, entries });
    cluster.isolate(1);
    cluster.now = cluster.now + Duration::from_secs(2);
    cluster.elect(2);

    assert_eq!(cluster.time_at(2).since(start), Duration::from_secs(2), "log time must not outrun real time");
}

#[test]
fn a_heartbeat_moves_the_log_time_by_hours_at_most() {
    let mut cluster = Cluster::elected(3);
    for term in 2..20 {
        for id in [2, 3] {
            let heartbeat =
                Message::Heartbeat { term, round: 1, commit: 0, log_time: LogTime::LAST, health: Default::default() };
            cluster.deliver(5 - id, id, heartbeat);
        }
    }
    cluster.elect(2);
    let time = cluster.time_at(2);
    assert!(time < DAY, "{time:?}");
}

#[test]
fn a_leaderless_period_is_capped_at_max_pause() {
    let mut cluster = Cluster::elected(3);
    let before = cluster.time_at(1);
    cluster.now = cluster.now + 3 * MAX_PAUSE;
    cluster.elect(2);
    assert_eq!(cluster.nodes[&2].log.last().expect("an entry").log_time, before + MAX_PAUSE);
    let next = cluster.time_at(2);
    assert!(next < before + MAX_PAUSE + Duration::from_secs(60), "the excess must not be added later: {next:?}");
}

/// Otherwise, the other servers would reject every leader's entries.
#[test]
fn log_time_saturates_at_its_maximum() {
    let mut node = Node::new(1, Restored { last_log_time: LogTime::LAST, ..restored(1, 1, &[1]) }, 7, Time(0));
    let now = node.raft.deadline() + Duration::from_secs(5);
    node.raft.tick(now);
    node.take_effects();
    while node.complete_write(now) {
        node.take_effects();
    }
    node.raft.propose(now + Duration::from_secs(5), vec![proposal(b"command")]).expect("is the leader");
    assert_eq!(node.raft.last_log_time(), LogTime::LAST);
}
