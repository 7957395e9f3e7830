//! Tests for the consistency checks that run without being configured.

use super::*;
use crate::apply::{DigestKind, Report};
use crate::types::{AutomaticChecks, CheckResult, OnDivergence};

impl Cluster {
    /// Creates a group with default settings whose digests take `digest_ms`.
    pub(super) fn with_digest_time(count: u64, digest_ms: u64) -> Self {
        let mut cluster = Self::with_settings(count, |_, settings| settings.log_target_bytes = 64 << 20);
        cluster.digests = (1..=count).map(|id| (id, Some(7))).collect();
        cluster.set_digest_time(digest_ms);
        cluster
    }

    fn set_digest_time(&mut self, digest_ms: u64) {
        for id in self.files.keys() {
            self.delays.entry(*id).or_default().digest_ms = digest_ms;
        }
    }

    /// Applies a command about once a second.
    fn write_for(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.propose_and_settle(self.leader().expect("a leader"), b"command");
            self.advance(1_000);
        }
    }

    fn checks_in_log(&self, id: u64) -> usize {
        self.servers[&id].batches.iter().flatten().filter(|kind| kind.ends_batch()).count() / 2
    }
}

#[test]
fn a_cheap_digest_is_checked_by_default_and_an_idle_group_writes_nothing() {
    let mut cluster = Cluster::with_digest_time(3, 5);
    let (leader, different, _) = cluster.roles();
    cluster.write_for(1);
    cluster.advance(2_000);
    let status = cluster.status(leader);
    assert_eq!(status.consistency_check.map(|check| check.result()), Some(CheckResult::Agreed));
    assert_eq!(status.automatic_checks, Some(AutomaticChecks::On));

    let calls = cluster.digested.len();
    cluster.advance(30_000);
    assert_eq!((cluster.status(leader).last_index, cluster.digested.len()), (status.last_index, calls));

    cluster.digests.insert(different, Some(8));
    cluster.write_for(2);
    assert!(cluster.status(different).divergence.is_some());
}

#[test]
fn a_diverged_replica_does_not_conclude_that_there_is_no_digest() {
    let mut cluster = Cluster::with_digest_time(3, 0);
    let (_, different, _) = cluster.roles();
    cluster.settings.get_mut(&different).unwrap().on_divergence = OnDivergence::Resync;
    cluster.kill(different);
    cluster.start(different);
    cluster.write_for(3);

    cluster.digests.insert(different, Some(8));
    cluster.stalled_machine = Some((different, Vec::new()));
    cluster.write_for(2);
    cluster.cut_off(different);
    cluster.resume_machine();
    assert!(cluster.status(different).divergence.is_some());

    // This is how its executor answers a request to time a digest.
    cluster.handle(different, Event::Report { group: GROUP, report: Report::DigestTimed(None) });
    cluster.settle();
    assert_eq!(cluster.status(different).automatic_checks, Some(AutomaticChecks::On));
}

#[test]
fn a_lone_server_is_checked_by_default() {
    let mut cluster = Cluster::with_digest_time(1, 0);
    cluster.write_for(2);
    assert!(cluster.checks_in_log(1) > 0);
}

#[test]
fn a_slow_digest_pauses_only_one_follower_and_the_group_is_reported_as_unchecked() {
    let mut cluster = Cluster::with_digest_time(3, 2_500);
    let leader = cluster.leader().unwrap();
    cluster.write_for(30);

    assert!(matches!(cluster.digested[..], [(id, _)] if id != leader), "{:?}", cluster.digested);
    assert_eq!(cluster.checks_in_log(leader), 0);
    assert_eq!(cluster.status(leader).automatic_checks, Some(AutomaticChecks::SlowDigest));
}

#[test]
fn checks_end_when_the_digest_becomes_slow_and_resume_when_it_is_cheap_again() {
    let mut cluster = Cluster::with_digest_time(3, 0);
    let leader = cluster.leader().unwrap();
    cluster.write_for(3);

    cluster.set_digest_time(40);
    let before = cluster.checks_in_log(leader);
    cluster.write_for(10);
    assert_eq!(cluster.checks_in_log(leader), before + 2, "the first slow digest could have been an accident");
    assert_eq!(cluster.status(leader).automatic_checks, Some(AutomaticChecks::SlowDigest));

    cluster.set_digest_time(0);
    cluster.write_for(20);
    assert!(cluster.checks_in_log(leader) > before + 2);
}

#[test]
fn an_explicit_interval_checks_a_slow_digest_and_off_checks_nothing() {
    for (interval, is_checked) in [(Some(Duration::from_secs(1)), true), (None, false)] {
        let mut cluster = Cluster::with_settings(3, |_, settings| {
            (settings.consistency_check_interval, settings.default_consistency_checks) = (interval, false);
        });
        cluster.digests = (1..=3).map(|id| (id, Some(7))).collect();
        cluster.set_digest_time(if is_checked { 200 } else { 0 });
        cluster.write_for(8);
        assert_eq!((cluster.checks_in_log(1) > 2, !cluster.digested.is_empty()), (is_checked, is_checked));
    }
}

#[test]
fn a_state_machine_without_a_digest_gets_no_entries_or_warnings() {
    for count in [1, 3] {
        let mut cluster = Cluster::new(count);
        let leader = cluster.leader().unwrap();
        let last = cluster.status(leader).last_index;
        cluster.write_for(10);
        cluster.advance(120_000);

        let status = cluster.status(leader);
        assert_eq!((status.last_index, status.automatic_checks), (last + 10, Some(AutomaticChecks::NoDigest)));
        assert!(cluster.digested.len() <= 2, "{:?}", cluster.digested);
        let mut events = cluster.servers.values().flat_map(|server| &server.host_events);
        assert!(!events.any(|event| matches!(event, HostEvent::Warning { .. })));
    }
}

#[test]
fn the_digests_in_the_log_never_make_a_replay_long() {
    let mut cluster = Cluster::with_digest_time(1, 10);
    cluster.write_for(1_100);
    assert!(cluster.snapshots.get(&GROUP).is_some_and(|count| (1..=2).contains(count)), "{:?}", cluster.snapshots);
}

/// A release without running digests behaves like a state machine without them.
#[test]
fn a_running_digest_is_never_compared_with_a_full_one() {
    let mut cluster = Cluster::unstarted(3, 1, |_, _| {});
    cluster.digests = (1..=3).map(|id| (id, Some(7))).collect();
    cluster.running_digests = [(1, 70), (2, 70), (3, 70)].into();
    (1..=3).for_each(|id| cluster.start(id));
    cluster.wait_for_leader();
    cluster.write_for(3);
    assert!(cluster.checks_in_log(1) > 0 && cluster.digested.iter().all(|(_, kind)| *kind == DigestKind::Running));

    let (leader, downgraded, different) = cluster.roles();
    cluster.kill(downgraded);
    cluster.running_digests.remove(&downgraded);
    cluster.start(downgraded);
    cluster.write_for(3);
    assert_eq!(cluster.check(leader).result(), CheckResult::Agreed);
    assert!((1..=3).all(|id| cluster.status(id).divergence.is_none() && cluster.diverged_events(id) == 0));

    cluster.kill(different);
    cluster.running_digests.insert(different, 80);
    cluster.start(different);
    cluster.advance(500);
    assert!(cluster.status(different).divergence.is_some());
}
