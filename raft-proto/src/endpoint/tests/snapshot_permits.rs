//! Tests for the limit on concurrent automatic snapshots.

use super::*;
use crate::types::VersionRange;

const GROUPS: u64 = 12;

/// One server with several groups, whose state machines do not produce their snapshot data yet.
fn with_slow_snapshots(change: impl Fn(&mut Settings)) -> Cluster {
    let mut cluster = Cluster::with_groups(1, GROUPS, |_, settings| change(settings));
    cluster.snapshot_not_ready = Some(0);
    cluster
}

fn write_to_all(cluster: &mut Cluster, command: &[u8]) {
    for group in cluster.group_ids() {
        cluster.propose_in(group, 1, &[command]);
    }
}

fn upgrade(cluster: &mut Cluster) {
    cluster.kill(1);
    cluster.versions.insert(1, VersionRange { oldest: 0, newest: 1 });
    cluster.start(1);
}

/// Checks that only three groups start a snapshot, and that all others follow once those can finish.
fn assert_take_turns(mut cluster: Cluster) {
    cluster.advance(2_000);
    assert_eq!(cluster.snapshots.len(), 3);

    cluster.snapshot_not_ready = None;
    cluster.advance(500);
    assert_eq!(cluster.snapshots.len(), GROUPS as usize);
}

#[test]
fn snapshots_after_an_upgrade_take_turns() {
    let mut cluster = with_slow_snapshots(|_| {});
    upgrade(&mut cluster);
    assert_take_turns(cluster);
}

#[test]
fn periodic_snapshots_take_turns() {
    let mut cluster = with_slow_snapshots(|settings| settings.snapshot_interval = Some(Duration::from_millis(100)));
    write_to_all(&mut cluster, b"x");
    assert_take_turns(cluster);
}

#[test]
fn snapshots_of_large_logs_take_turns() {
    let mut cluster = with_slow_snapshots(|settings| settings.snapshot_log_bytes = 20_000);
    write_to_all(&mut cluster, &[0; 21_000]);
    assert_take_turns(cluster);
}

#[test]
fn an_urgent_snapshot_does_not_wait_for_routine_ones() {
    let mut cluster = with_slow_snapshots(|_| {});
    upgrade(&mut cluster);
    cluster.advance(2_000);

    let waiting = Vec::from_iter(cluster.group_ids().into_iter().filter(|id| !cluster.snapshots.contains_key(id)));
    let now = cluster.now;
    for &id in &waiting[..2] {
        cluster
            .endpoint(1)
            .with_group(now, id, |group, cx| group.snapshots.cover(cx.common.raft().unwrap().delivered_index()));
    }
    cluster.advance(100);
    assert!(cluster.snapshots.contains_key(&waiting[0]));
    assert_eq!(cluster.snapshots.len(), 4, "urgent snapshots are limited too");
}

#[test]
fn hung_snapshots_do_not_block_other_groups_forever() {
    let mut cluster = with_slow_snapshots(|_| {});
    upgrade(&mut cluster);
    cluster.advance(14_000);
    assert_eq!(cluster.snapshots.len(), 6);
}
