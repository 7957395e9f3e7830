//! Tests for admission control on members.

use super::*;

const TIMEOUT_MS: u64 = 1_000;
/// The time that the state machine needs per command, which is also the step of the cluster's clock.
const COMMAND_MS: u64 = 5;
const OVERLOADED: End = End::Ended(Outcome::NotApplied(NotApplied::Overloaded));

type Propose = fn(&mut Cluster, u64, &[u8]) -> u64;
const DIRECTLY: Propose = |cluster, id, command| cluster.propose_for(id, None, command, TIMEOUT_MS);
const IN_SESSION: Propose = |cluster, id, command| cluster.propose_in_object_for(id, 1, command, 1, TIMEOUT_MS);

impl Cluster {
    fn with_slow_commands() -> Self {
        let mut cluster = Self::new(3);
        cluster.slow_down_all(|delays| delays.apply_ms = COMMAND_MS);
        cluster
    }

    /// Offers `factor` times the capacity for three seconds. Returns the tags, and the longest wait for the backlog.
    fn overload(&mut self, id: u64, factor: u64, propose: Propose) -> (Vec<u64>, Duration) {
        let (mut tags, mut longest_wait) = (Vec::new(), Duration::ZERO);
        for _ in 0..3_000 / COMMAND_MS {
            for _ in 0..factor {
                tags.push(propose(self, id, &(tags.len() as u32).to_be_bytes()));
            }
            self.advance(COMMAND_MS);
            longest_wait = longest_wait.max(self.busy_until(id).since(self.now));
        }
        (tags, longest_wait)
    }
}

#[test]
fn an_overloaded_group_completes_commands_in_time_and_in_order() {
    for (propose, is_on_leader, factor) in [(DIRECTLY, true, 2), (DIRECTLY, false, 3), (IN_SESSION, true, 3)] {
        let mut cluster = Cluster::with_slow_commands();
        let (leader, follower, _) = cluster.roles();
        let id = if is_on_leader { leader } else { follower };
        let (tags, longest_wait) = cluster.overload(id, factor, propose);
        assert!(longest_wait < Duration::from_millis(TIMEOUT_MS), "{longest_wait:?}");

        cluster.advance(TIMEOUT_MS);
        let rejected = tags.iter().filter(|&&tag| cluster.result_of(id, tag) == Some(&OVERLOADED)).count();
        let applied = cluster.applied(id);
        assert_eq!(applied.len() + rejected, tags.len(), "a rejected command never enters the log");
        assert!(applied.len() as u64 >= 3_000 / COMMAND_MS && applied.is_sorted(), "{}", applied.len());
    }
}

#[test]
fn urgent_commands_and_those_with_enough_time_are_admitted_during_an_overload() {
    let mut cluster = Cluster::with_slow_commands();
    let (leader, ..) = cluster.roles();
    cluster.overload(leader, 3, DIRECTLY);

    let hasty = cluster.propose_for(leader, None, b"hasty", 100);
    cluster.settle();
    assert_eq!(cluster.result_of(leader, hasty), Some(&OVERLOADED));
    assert!(!cluster.endpoint(leader).is_writable(GROUP));

    let entry = NewEntry { is_urgent: true, ..NewEntry::command(None, b"urgent") };
    let (entries, deadline) = (vec![(RequestId(cluster.next_tag()), entry)], cluster.now + Duration::from_millis(100));
    cluster.handle(leader, Event::Propose { group: GROUP, entries, deadline: Some(deadline) });
    cluster.propose_for(leader, None, b"patient", 10_000);
    cluster.propose_one(leader, b"without a timeout");

    cluster.advance(TIMEOUT_MS);
    assert!(cluster.applied(leader).ends_with(&[b"urgent", b"patient", b"without a timeout"]));
    assert!(cluster.endpoint(leader).is_writable(GROUP));
}

#[test]
fn skipped_revisions_do_not_count_as_commands() {
    let mut cluster = Cluster::with_slow_commands();
    let (leader, ..) = cluster.roles();
    cluster.overload(leader, 3, DIRECTLY);

    let now = cluster.now;
    (1..=3).for_each(|id| cluster.endpoint(id).set_wall_clock(now, crate::types::WallTime(1 << 60)));
    let (_, longest_wait) = cluster.overload(leader, 3, DIRECTLY);
    assert!(cluster.status(leader).applied_revision > 1 << 49);
    assert!(longest_wait < Duration::from_millis(TIMEOUT_MS), "{longest_wait:?}");
}

#[test]
fn a_deposed_leader_does_not_report_an_overload() {
    let mut cluster = Cluster::with_slow_commands();
    let (leader, ..) = cluster.roles();
    cluster.overload(leader, 3, DIRECTLY);
    cluster.cut_off(leader);
    for _ in 0..100 {
        cluster.propose_one(leader, b"never committed");
    }
    cluster.advance(2_000);

    let tag = cluster.propose_for(leader, None, b"late", 100);
    cluster.advance(200);
    assert_eq!(cluster.result_of(leader, tag), Some(&refused(NotApplied::NotLeader { leader: None })));
}

#[test]
fn a_short_burst_is_absorbed() {
    let mut cluster = Cluster::with_slow_commands();
    let (leader, ..) = cluster.roles();
    for _ in 0..3 {
        for _ in 0..10 {
            for _ in 0..15 {
                DIRECTLY(&mut cluster, leader, b"burst");
            }
            cluster.advance(COMMAND_MS);
        }
        cluster.advance(TIMEOUT_MS);
    }
    assert_eq!(cluster.applied(leader).len(), 450);
}
