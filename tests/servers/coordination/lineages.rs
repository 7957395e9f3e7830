//! Tests clients that keep running while their group is recovered, restored or bootstrapped again.

use std::time::{Duration, Instant};

use raft_coordination::{Error, LeaseOptions, Op};
use raft_engine::GroupId;
use raft_engine::backup::{self, RestoreOptions};
use raft_engine::offline::{RecoveryOptions, inspect, recover_quorum};

use super::{LONG, Members, put};
use crate::{BOUND, until};

impl Members {
    /// Deletes the data directory of a single-member group and bootstraps the group again.
    fn rebootstrap(&mut self) {
        self.stop(1);
        std::fs::remove_dir_all(self.config(1).data_dir).unwrap();
        self.open(1);
    }

    /// Recovers a two-member group from its first member alone.
    fn recover(&mut self, are_holders_gone: bool) {
        for id in 1..=2 {
            self.stop(id);
        }
        let directory = self.config(1).data_dir;
        let last = inspect(&directory).unwrap().groups[0].last;
        let options = RecoveryOptions::new(0, are_holders_gone);
        recover_quorum(&directory, "test", 1, GroupId(1), last, options).unwrap();
        self.open(1);
    }
}

#[test]
fn leases_and_watches_end_with_their_lineage() {
    for size in [1, 2] {
        let mut members = Members::start(size, &[]);
        let mut client = members.remote();
        let old = client.acquire("lock", b"", LONG, BOUND).unwrap();

        if size == 1 {
            members.rebootstrap();
            assert!(matches!(client.get("lock", BOUND), Err(Error::Auth(why)) if why.contains("created separately")));
            client = members.remote();
        } else {
            members.recover(true)
        }

        assert!(members.own(1).try_acquire("lock", b"", LONG, BOUND).unwrap() > old);
        assert!(matches!(client.watch_once("", old, BOUND), Err(Error::Compacted { .. })));
        assert!(matches!(client.txn(&[Op::IfLease { lease: old }], BOUND), Err(Error::Condition { .. })));
        assert_eq!(client.renew(old, BOUND), Err(Error::LeaseEnded(old)));
    }
}

/// A resource that uses fencing accepts only the highest token that it has seen.
#[test]
fn the_holder_after_a_restore_has_the_highest_token() {
    let mut members = Members::start(1, &[]);
    let (client, mut backup) = (members.remote(), Vec::new());
    put(&members.own(1), "k", b"kept");
    backup::write(&[members.group(1)], &mut backup, BOUND).unwrap();
    let mut highest = client.acquire("lock", b"", LONG, BOUND).unwrap();
    let now = || u64::try_from(std::time::UNIX_EPOCH.elapsed().unwrap().as_micros()).unwrap();
    until("the group to be a second old", || now() > highest + (1 << 20));

    for _ in 0..2 {
        members.stop(1);
        let (directory, mut options) = (members.config(1).data_dir, RestoreOptions::default());
        (options.id, options.recovery.are_holders_gone) = (Some(1), true);
        std::fs::remove_dir_all(&directory).unwrap();
        backup::restore(&mut &backup[..], &directory, &options, &mut |_| ()).unwrap();
        members.open(1);

        assert_eq!(client.renew(highest, BOUND), Err(Error::LeaseEnded(highest)));
        let token = client.acquire("lock", b"", LONG, BOUND).unwrap();
        assert!(token > std::mem::replace(&mut highest, token));
        assert_eq!(client.get("k", BOUND).unwrap().unwrap().value, b"kept"[..]);
    }
}

#[test]
fn a_recovered_group_waits_for_the_old_holders() {
    let ttl = Duration::from_secs(3);
    let mut members = Members::start(2, &[("max_ttl_ms", "3000")]);
    put(&members.own(1), "k", b"");
    assert!(matches!(members.own(1).grant(LONG, BOUND), Err(Error::Invalid(why)) if why.contains("3000 ms")));
    let lost_at = Instant::now();
    members.recover(false);
    members.remote().acquire("lock", b"", LeaseOptions::new(ttl), BOUND).unwrap();
    assert!(lost_at.elapsed() >= ttl);
}

#[test]
fn the_metrics_show_what_a_recovery_means_for_clients() {
    let mut members = Members::start(2, &[]);
    let old = put(&members.own(1), "k", b"");
    members.recover(false);
    put(&members.own(1), "k", b"");
    assert!(members.metric(1, "recovery_wait_seconds") > 0 && members.metric(1, "forgotten_revision") > old);
    assert_eq!(members.metric(1, "leases"), 0);
}

#[test]
fn a_client_rejects_a_group_whose_revisions_decreased() {
    let mut members = Members::start(1, &[]);
    members.cluster.set(&[("revision_floor", &(1_u64 << 52).to_string())]);
    members.rebootstrap();
    let client = members.remote();
    let old = client.acquire("lock", b"", LONG, BOUND).unwrap();

    members.rebootstrap();
    members.own(1).acquire("lock", b"", LONG, BOUND).unwrap();
    assert!(matches!(client.get("lock", BOUND), Err(Error::Auth(why)) if why.contains("revision_floor")));
    // Renewals use a separate connection, which has not seen any revision.
    assert_eq!(client.renew(old, BOUND), Err(Error::LeaseEnded(old)));
    // Simulate another process that knows only the revision number.
    assert!(matches!(members.remote().watch_once("", old + 1000, BOUND), Err(Error::Compacted { .. })));
}
