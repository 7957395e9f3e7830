//! Revisions catch up with the clock, so that they do not repeat when every member forgets the same commands.

use super::*;
use crate::types::{Format, Revision, WallTime};

/// In 2030, in microseconds.
const BEGIN: Revision = 1_900_000_000_000_000;
const YEAR: Revision = 365 * 24 * 3600 * 1_000_000;

impl Cluster {
    /// Restarts every server with a clock that is ahead by this many microseconds, and commits a command. Returns the
    /// command's revision.
    fn revision_after_restart(&mut self, errors: [Revision; 3]) -> Revision {
        for (id, error) in (1..).zip(errors) {
            self.kill(id);
            self.start(id);
            let now = self.now;
            self.endpoint(id).set_wall_clock(now, WallTime((BEGIN + error) * 1000 + now.0));
        }
        let leader = self.wait_for_leader();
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
