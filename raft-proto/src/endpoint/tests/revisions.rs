//! Revisions catch up with the clock, so that they do not repeat when every member forgets the same commands.

use super::*;
use crate::types::{Format, Revision, WallTime};

/// In 2030, in microseconds.
const BEGIN: Revision = 1_900_000_000_000_000;
const YEAR: Revision = 365 * 24 * 3600 * 1_000_000;

impl Cluster {
    /// Restarts every server with a clock that is ahead by this many microseconds. Returns the new leader.
    fn restart_with_clocks(&mut self, errors: [Revision; 3]) -> u64 {
        for (id, error) in (1..).zip(errors) {
            self.kill(id);
            self.start(id);
            let now = self.now;
            self.endpoint(id).set_wall_clock(now, WallTime((BEGIN + error) * 1000 + now.0));
        }
        self.wait_for_leader()
    }

    /// Returns the revision of the first command after such a restart.
    fn revision_after_restart(&mut self, errors: [Revision; 3]) -> Revision {
        let leader = self.restart_with_clocks(errors);
        self.assert_applies(leader, b"command", 100);
        self.bootstrapped(leader).raft.last_revision()
    }
}

#[test]
fn revisions_do_not_repeat_after_every_directory_is_rolled_back() {
    let mut cluster = Cluster::new(3);
    cluster.revision_after_restart([0; 3]);
    let snapshots = cluster.files.clone();
    let highest = cluster.revision_after_restart([0; 3]);

    (1..=3).for_each(|id| cluster.kill(id));
    cluster.files = snapshots;
    (1..=3).for_each(|id| cluster.start(id));
    assert!(cluster.revision_after_restart([0; 3]) > highest);
}

#[test]
fn one_wrong_clock_does_not_advance_the_revisions() {
    let mut cluster = Cluster::new(3);
    for errors in [[YEAR, 0, 0], [0, YEAR, 0], [0, 0, YEAR]] {
        let revision = cluster.revision_after_restart(errors);
        assert!((BEGIN..=BEGIN + cluster.now.0 / 1000 + 1).contains(&revision), "{revision}");
    }
}

#[test]
fn wrong_clocks_cannot_exhaust_the_revisions() {
    let mut cluster = Cluster::new(3);
    let revisions = [200, 230, 0].map(|years| cluster.revision_after_restart([years * YEAR; 3]));
    assert_eq!(revisions, [1, 2, 3].map(|commands| (1 << 52) + commands));
}

#[test]
fn a_group_in_the_first_format_skips_no_revisions() {
    let mut cluster = Cluster::with_settings(3, |_, settings| settings.newest_format = Format::FIRST);
    let first = cluster.revision_after_restart([0; 3]);
    assert_eq!(cluster.revision_after_restart([0; 3]), first + 1);
}

#[test]
fn an_election_does_not_change_the_revision_of_an_idle_group() {
    let mut cluster = Cluster::new(3);
    let revision = cluster.revision_after_restart([0; 3]);
    let leader = cluster.restart_with_clocks([0; 3]);
    cluster.advance(1_000);
    assert_eq!(cluster.status(leader).applied_revision, revision);
}

#[test]
fn revisions_catch_up_when_the_clocks_are_set_after_the_election() {
    let mut cluster = Cluster::new(3);
    let (leader, now) = (cluster.wait_for_leader(), cluster.now);
    (1..=3).for_each(|id| cluster.endpoint(id).set_wall_clock(now, WallTime(BEGIN * 1000)));
    cluster.assert_applies(leader, b"wakes the group", 1_000);
    cluster.assert_applies(leader, b"command", 100);
    assert!(cluster.status(leader).applied_revision > BEGIN);
}

#[test]
fn every_group_of_a_new_cluster_can_skip_revisions() {
    let mut cluster = Cluster::unstarted(3, 1, |_, _| {});
    (1..=3).for_each(|id| cluster.run(id, id, default_settings(), [id as u8; 32]));

    // Each group starts while the bootstrap entries of earlier ones are being written.
    cluster.slow_down_all(|delays| delays.write_ms = 50);
    cluster.advance(500);
    let groups = Vec::from_iter((1..=40).map(GroupId));
    for &group in &groups {
        (1..=3).for_each(|id| cluster.start_group(id, group, bootstrap(1..=3)));
        cluster.advance(5);
    }
    cluster.advance(3_000);
    for group in groups {
        assert_eq!(cluster.endpoint(1).group_status(group).unwrap().versions.format, Format::THIRD, "{group}");
    }
}
