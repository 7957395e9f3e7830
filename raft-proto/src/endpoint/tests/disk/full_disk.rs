//! Tests for servers whose disks are full.

use crate::endpoint::tests::*;

#[test]
fn startup_on_a_full_disk_schedules_a_retry() {
    let mut cluster = Cluster::unstarted(1, 1, |_, _| {});
    cluster.run(1, 1, default_settings(), [1; 32]);

    let mut iterations = 0;
    while !cluster.endpoint(1).server_status().log_recovered {
        iterations += 1;
        let now = cluster.now;
        assert!(iterations < 100 && now < Time(0) + Duration::from_secs(10), "the server becomes ready automatically");
        cluster.disk(1).is_full = now < Time(0) + Duration::from_secs(3);

        let effects = cluster.flush(1);
        if effects.is_empty() {
            cluster.now = cluster.endpoint(1).deadline().max(now);
        }
        for effect in effects {
            assert!(matches!(effect, Effect::Disk { .. } | Effect::HostEvent(_)), "{effect:?}");
            cluster.perform_effect(1, effect);
        }
    }

    assert_eq!(cluster.endpoint(1).server_status().stopped, None);
    let host_events = cluster.servers[&1].host_events.len();
    assert!((1..=3).contains(&host_events), "the application is not warned on every attempt: {host_events} events");
}

/// Voting also needs disk space, so a full disk may be the reason why a group has no leader.
#[test]
fn a_leaderless_group_reports_the_full_disk() {
    let mut cluster = Cluster::new(3);
    let (leader, ..) = cluster.roles();
    cluster.disk(leader).set_capacity(Some(0));
    while cluster.endpoint(leader).shared.log.storage.has_capacity() {
        cluster.propose_one(leader, &vec![7; 100_000]);
        cluster.advance(10);
    }

    for id in (1..=3).filter(|id| *id != leader) {
        cluster.kill(id);
    }
    cluster.advance(2_000);
    assert_eq!(cluster.leader(), None);

    let read = cluster.read(leader);
    let proposed = cluster.propose_one(leader, b"late");
    cluster.settle();
    assert_eq!([read, proposed].map(|tag| cluster.result_of(leader, tag)), [Some(&refused(NotApplied::DiskFull)); 2]);
}

/// Snapshotting every group would take minutes, during which the server would not accept entries.
#[test]
fn free_space_is_noticed_between_the_snapshots_of_many_groups() {
    let mut cluster = Cluster::with_groups(1, 100, |_, _| {});
    cluster.disk(1).set_capacity(Some(1 << 20));
    cluster.snapshot_not_ready = Some(0);

    for group in cluster.group_ids().into_iter().cycle() {
        if !cluster.endpoint(1).shared.log.storage.has_capacity() {
            break;
        }
        cluster.propose_in(group, 1, &[&[7; 1_000]]);
        cluster.settle();
    }
    let begun = cluster.snapshots.len();
    assert!(begun > 0, "a full disk triggers snapshots");

    cluster.disk(1).set_capacity(None);
    cluster.snapshot_not_ready = None;
    cluster.advance(1_000);
    assert!(cluster.endpoint(1).shared.log.storage.has_capacity());
    assert_eq!(cluster.snapshots.len(), begun, "the disk has space again, so no more are needed");
}

/// Only the oldest segment can be freed. Any other snapshot would use some of the last free space.
#[test]
fn a_full_disk_first_snapshots_the_oldest_segment() {
    let mut cluster = Cluster::with_groups(1, 2, |_, _| {});
    let idle = cluster.group_ids()[1];
    cluster.propose(1, &[&[7; 100_000][..]; 15]);
    cluster.advance(10);
    cluster.take_snapshot(1);
    cluster.snapshots.clear();

    cluster.snapshot_not_ready = Some(0);
    cluster.disk(1).set_capacity(Some(2 << 20));
    while cluster.endpoint(1).has_capacity_on_disk() {
        cluster.propose_one(1, &[7; 100_000]);
        cluster.advance(10);
    }
    assert_eq!(Vec::from_iter(cluster.snapshots.keys()), [&idle]);
}

/// An application that manages its own state cannot provide a snapshot until the log is known to be committed up to
/// that state, and the group cannot commit anything while its disks are full.
#[test]
fn the_commit_index_survives_a_restart_on_full_disks() {
    let mut cluster = Cluster::new(3);
    let (leader, ..) = cluster.roles();
    cluster.snapshot_not_ready = Some(0);
    for disk in cluster.files.values_mut() {
        disk.set_capacity(Some(0));
    }
    while cluster.endpoint(leader).has_capacity_on_disk() {
        cluster.propose_one(leader, &[7; 100_000]);
        cluster.advance(10);
    }
    cluster.advance(200);
    let applied = cluster.observed(leader).applied;

    for id in 1..=3 {
        cluster.kill(id);
    }
    cluster.start(leader);
    assert_eq!(cluster.observed(leader).commit, applied);
}

/// If it were kept, the partial snapshot would wait forever for its transfer to resume, and the disk would count as
/// full all that time.
#[test]
fn a_partial_snapshot_does_not_keep_a_disk_full() {
    // Near the end of the active segment, the next vote must wait for space, too.
    for kib in [0, 976, 984, 992, 1_000] {
        assert_partial_snapshot_is_freed(kib << 10);
    }
}

fn assert_partial_snapshot_is_freed(log_bytes: u64) {
    let mut cluster = Cluster::with_settings(3, |_, settings| {
        (settings.snapshot_bytes_per_second, settings.cache_bytes) = (50 << 10, 64 << 10);
    });
    cluster.state_bytes = 400 << 10;
    let (leader, other, full) = cluster.roles();
    while cluster.endpoint(full).shared.log.storage.log_bytes() < log_bytes {
        cluster.assert_applies(leader, b"short", 5);
    }

    cluster.kill(full);
    for _ in 0..3 {
        cluster.assert_applies(leader, &[7; 50_000], 1_000);
    }
    cluster.take_snapshot(leader);

    cluster.start(full);
    cluster.advance(1_000);
    cluster.disk(full).set_capacity(Some(0));
    cluster.advance(2_000);
    let has_part = |cluster: &mut Cluster| cluster.disk(full).names().iter().any(|name| name.0.starts_with("incoming"));
    assert!(has_part(&mut cluster) && !cluster.endpoint(full).has_capacity_on_disk());

    // The next leader still has the entries.
    cluster.kill(leader);
    cluster.disk(full).set_capacity(None);
    assert_eq!(cluster.wait_for_leader(), other);
    cluster.assert_applies(other, b"needs both", 3_000);
    assert!(!has_part(&mut cluster));
}
