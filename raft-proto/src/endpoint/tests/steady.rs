//! Tests for the short pass of a group that only replicates, and for the reads that callers answer themselves.

use super::{Cluster, GROUP, transfer_to};
use crate::endpoint::{Change, Consistency, LocalReads, Request};

/// Returns three servers whose group has had some commands, and its leader.
fn busy_group() -> (Cluster, u64) {
    let mut cluster = Cluster::new(3);
    let leader = cluster.wait_for_leader();
    cluster.assert_applies(leader, b"first", 1_000);
    cluster.advance(10);
    (cluster, leader)
}

fn take_changes(cluster: &mut Cluster, id: u64) -> Vec<Change> {
    let mut changed = Vec::new();
    cluster.endpoint(id).take_changed(&mut changed);
    changed.into_iter().map(|(_, change)| change).collect()
}

#[test]
fn a_command_changes_only_the_indexes_until_the_next_full_pass() {
    let (mut cluster, leader) = busy_group();
    (1..=3).for_each(|id| drop(take_changes(&mut cluster, id)));

    cluster.propose_and_settle(leader, b"second").unwrap();
    for id in 1..=3 {
        let [Change::Progress(progress)] = take_changes(&mut cluster, id)[..] else { panic!("server {id}") };
        let (current, mut updated) = (cluster.status(id), cluster.status(id));
        progress.update(&mut updated);
        assert_eq!(updated, current);
    }

    cluster.advance(100);
    (1..=3).for_each(|id| assert_eq!(take_changes(&mut cluster, id), [Change::Status]));
}

#[test]
fn a_busy_follower_among_many_groups_takes_fewer_full_passes() {
    let mut cluster = Cluster::with_groups(3, 16, |_, _| ());
    cluster.advance(5_000);
    let leader = cluster.wait_for_leader();
    let follower = leader % 3 + 1;

    let mut full_passes = 0;
    for _ in 0..100 {
        cluster.propose_and_settle(leader, b"command").unwrap();
        cluster.advance(20);
        let mut changed = Vec::new();
        cluster.endpoint(follower).take_changed(&mut changed);
        full_passes += usize::from(changed.contains(&(GROUP, Change::Status)));
    }
    assert!((3..10).contains(&full_passes), "{full_passes} full passes in 20 heartbeat intervals");
}

#[test]
fn local_reads_end_with_the_group() {
    let (mut cluster, leader) = busy_group();
    assert_eq!(cluster.endpoint(leader).local_reads(GROUP), LocalReads::Applied);
    cluster.submit(leader, transfer_to(leader % 3 + 1));
    cluster.advance(100);
    assert_eq!(cluster.endpoint(leader).local_reads(GROUP), LocalReads::Applied);

    cluster.stop_group(leader, GROUP);
    assert_eq!(cluster.endpoint(leader).local_reads(GROUP), LocalReads::Closed);
}

#[test]
fn raft_learns_at_once_that_a_backlog_has_cleared() {
    let (mut cluster, leader) = busy_group();
    let follower = leader % 3 + 1;

    // The backlog is counted after a pass, so Raft still believes in it when the pass in which it clears has ended.
    let (now, endpoint) = (cluster.now, cluster.endpoint(follower));
    endpoint.with_group(now, GROUP, |_, cx| cx.common.machine.is_far_behind = true);
    cluster.settle();
    assert!(!cluster.bootstrapped(follower).raft.has_capacity());

    cluster.submit(follower, Request::Read { consistency: Consistency::Stale });
    cluster.settle();
    assert!(cluster.bootstrapped(follower).raft.has_capacity());
}
