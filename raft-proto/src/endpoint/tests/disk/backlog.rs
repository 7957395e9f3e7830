//! Tests that neither a stalled state machine nor the log itself can fill the disk permanently.

use crate::endpoint::tests::*;
use crate::types::ReadFiles;

const LOG_BYTES: u64 = 4 << 20;

/// Creates three servers that compact their logs at 4 MiB.
fn cluster() -> Cluster {
    Cluster::with_settings(3, |_, settings| {
        (settings.log_target_bytes, settings.snapshot_log_bytes) = (LOG_BYTES, 1 << 20);
        settings.max_entry_bytes = 1 << 20;
    })
}

/// Proposes 64 KiB commands, retrying each until it is accepted. Returns the number of rejections.
fn write(cluster: &mut Cluster, commands: usize) -> usize {
    let mut refused = 0;
    for _ in 0..commands {
        for attempt in 0.. {
            assert!(attempt < 200, "the group accepts commands");
            let leader = cluster.wait_for_leader();
            let tag = cluster.propose_one(leader, &[7; 64 << 10]);
            cluster.advance(5);
            if !matches!(cluster.result_of(leader, tag), Some(End::Ended(Outcome::NotApplied(_)))) {
                break;
            }

            refused += 1;
            cluster.advance(100);
        }
    }
    refused
}

#[test]
fn the_log_of_a_stalled_replica_stays_bounded() {
    let mut cluster = cluster();
    let (leader, stalled, _) = cluster.roles();
    cluster.stalled_machine = Some((stalled, Vec::new()));

    let mut refusals = 0;
    for _ in 0..30 {
        assert_eq!(write(&mut cluster, 10), 0, "the other replicas continue");
        let log_bytes = cluster.endpoint(stalled).server_status().log_bytes;
        assert!(log_bytes < 2 * LOG_BYTES, "{log_bytes}");
        if !cluster.endpoint(stalled).has_capacity(GROUP) {
            refusals += 1;
            assert_eq!(cluster.propose_and_settle(stalled, b"x"), Some(&refused(NotApplied::Overloaded)));
        }
    }
    assert!(refusals > 0);
    assert_eq!(cluster.leader(), Some(leader));

    cluster.resume_machine();
    cluster.advance(2_000);
    assert_eq!(cluster.status(stalled).applied_index, cluster.status(leader).applied_index);
}

/// Each write occupies 8 KiB of the log, no matter how small its entries are.
#[test]
fn the_log_stays_bounded_while_a_snapshot_hangs() {
    let mut cluster = Cluster::with_settings(1, |_, settings| settings.log_target_bytes = LOG_BYTES);
    (cluster.stalled_machine, cluster.snapshot_not_ready) = (Some((1, Vec::new())), Some(0));
    for _ in 0..1_500 {
        cluster.propose_one(1, &[7; 2_000]);
        cluster.advance(5);
        let log_bytes = cluster.endpoint(1).server_status().log_bytes;
        assert!(log_bytes <= 2 * LOG_BYTES, "{log_bytes}");
    }
    assert_eq!((cluster.snapshots[&GROUP], cluster.applied(1).len()), (1, 1_500));
}

#[test]
fn fast_writes_do_not_outrun_the_retry_of_a_failed_snapshot() {
    let mut cluster = Cluster::with_settings(1, |_, settings| {
        (settings.log_target_bytes, settings.max_entry_bytes) = (LOG_BYTES, 1 << 20);
    });
    write(&mut cluster, 1);
    cluster.snapshot_not_ready = Some(0);
    cluster.submit(1, Request::Snapshot);
    cluster.advance(5);
    cluster.handle(1, Event::Report { group: GROUP, report: Report::SnapshotFailed { message: "no space".into() } });
    cluster.snapshot_not_ready = None;

    // These commands take 0.9 s, which is less than the retry delay.
    for _ in 0..180 {
        cluster.propose_one(1, &[7; 64 << 10]);
        cluster.advance(5);
        let log_bytes = cluster.endpoint(1).server_status().log_bytes;
        assert!(log_bytes <= 2 * LOG_BYTES, "{log_bytes}");
    }
}

/// While the snapshot is not ready, no step can shrink the log, so the next attempt is delayed. The second
/// group is idle and stays in the oldest segment, so finishing the snapshot does not end that delay.
#[test]
fn fast_writes_do_not_outrun_the_next_attempt_to_shrink_the_log() {
    let mut cluster = Cluster::with_groups(1, 2, |_, settings| {
        (settings.log_target_bytes, settings.max_entry_bytes) = (LOG_BYTES, 1 << 20);
    });
    cluster.snapshot_not_ready = Some(0);
    for _ in 0..60 {
        cluster.propose_one(1, &vec![7; 256 << 10]);
        cluster.advance(5);

        let log_bytes = cluster.endpoint(1).server_status().log_bytes;
        assert!(log_bytes <= 3 * LOG_BYTES, "{log_bytes}");
        if log_bytes > 7 * LOG_BYTES / 4 {
            cluster.snapshot_not_ready = None;
        }
    }
}

#[test]
fn a_leader_with_a_stalled_state_machine_gives_up_leadership() {
    let mut cluster = cluster();
    let (leader, other, _) = cluster.roles();
    cluster.stalled_machine = Some((leader, Vec::new()));
    write(&mut cluster, 200);
    assert_ne!(cluster.leader(), Some(leader));
    assert!(cluster.endpoint(leader).server_status().log_bytes < 2 * LOG_BYTES);
    cluster.resume_machine();
    cluster.advance(2_000);
    assert_eq!(cluster.status(leader).applied_index, cluster.status(other).applied_index);
}

#[test]
fn a_log_that_fills_its_disk_is_compacted() {
    let mut cluster = Cluster::new(3);
    // Far less than `log_target_bytes` and `snapshot_log_bytes`.
    for disk in cluster.files.values_mut() {
        disk.set_capacity(Some(6 << 20));
    }
    write(&mut cluster, 400);
    cluster.advance(3_000);
    let applied: Vec<_> = (1..=3).map(|id| cluster.status(id).applied_index).collect();
    assert!(applied[0] > 400 && applied.iter().all(|index| *index == applied[0]), "{applied:?}");
}

#[test]
fn a_stopped_group_with_a_short_log_does_not_keep_a_disk_full() {
    let mut cluster = Cluster::with_groups(1, 2, |_, _| {});
    cluster.stop_group(1, cluster.group_ids()[1]);
    cluster.disk(1).set_capacity(Some(6 << 20));
    write(&mut cluster, 400);
}

/// A snapshot cannot free uncommitted entries, and they cannot be committed while a majority of the disks are full.
#[test]
fn uncommitted_entries_do_not_keep_a_disk_full() {
    let mut cluster = Cluster::new(3);
    let (leader, one, other) = cluster.roles();
    for id in [one, other] {
        cluster.kill(id);
    }
    cluster.disk(leader).set_capacity(Some(1 << 20));
    // Each write occupies 8 KiB of the log, so these commands exceed the disk's capacity.
    for _ in 0..500 {
        cluster.propose_one(leader, b"short");
        cluster.settle();
    }
    cluster.advance(3_000);
    assert!(cluster.endpoint(leader).has_capacity_on_disk());
}

/// Each of these entries needs an 8 KiB write, even when it is relocated.
#[test]
fn relocation_stops_if_it_does_not_shrink_the_log() {
    let mut cluster =
        Cluster::with_settings(1, |_, settings| (settings.log_target_bytes, settings.batch_bytes) = (2 << 20, 1));
    for _ in 0..300 {
        cluster.propose_one(1, b"short");
        cluster.advance(5);
    }
    let copied = cluster.endpoint(1).observe_rare().relocations;
    cluster.advance(2_000);
    assert_eq!(cluster.endpoint(1).observe_rare().relocations, copied);
    assert!(copied > 0 && cluster.snapshots[&GROUP] > 0);
}

#[test]
fn futile_relocation_stops_while_a_snapshot_hangs() {
    let mut cluster =
        Cluster::with_settings(1, |_, settings| (settings.log_target_bytes, settings.batch_bytes) = (2 << 20, 1));
    cluster.snapshot_not_ready = Some(0);
    for _ in 0..420 {
        cluster.propose_one(1, b"short");
        cluster.advance(5);
    }
    cluster.advance(1_000);

    let copied = cluster.endpoint(1).observe_rare().relocations;
    cluster.advance(2_000);
    assert_eq!(cluster.endpoint(1).observe_rare().relocations, copied);
    assert!(copied > 0 && cluster.snapshots[&GROUP] == 1);
}

#[test]
fn futile_relocation_stops_if_no_snapshot_is_possible() {
    let mut cluster = Cluster::with_settings(3, |_, settings| {
        (settings.log_target_bytes, settings.batch_bytes) = (2 << 20, 1);
        settings.election_timeout = Duration::from_secs(3);
    });
    // The entries never commit, so no snapshot can cover them.
    let (leader, second, third) = cluster.roles();
    cluster.kill(second);
    cluster.kill(third);
    for _ in 0..420 {
        cluster.propose_one(leader, b"short");
        cluster.advance(5);
    }
    cluster.advance(1_000);

    let copied = cluster.endpoint(leader).observe_rare().relocations;
    cluster.advance(2_000);
    assert_eq!(cluster.endpoint(leader).observe_rare().relocations, copied);
    assert!(copied > 0);
}

/// Starts server 3 when it has missed several times its `log_target_bytes`, and cannot finish a snapshot.
fn with_follower_far_behind(groups: u64) -> Cluster {
    let mut cluster = Cluster::with_groups(3, groups, |id, settings| {
        settings.max_entry_bytes = 1 << 20;
        if id == 3 {
            (settings.log_target_bytes, settings.snapshot_log_bytes) = (LOG_BYTES, 1 << 20);
        }
    });
    cluster.kill(3);
    cluster.advance(2_000);
    for group in cluster.group_ids().into_iter().cycle().take(320) {
        let leader = cluster.leader_of(group).expect("a leader");
        cluster.propose_in(group, leader, &[&[7; 64 << 10]]);
        cluster.advance(5);
    }

    cluster.snapshot_not_ready = Some(0);
    cluster.start(3);
    cluster
}

#[test]
fn a_follower_does_not_catch_up_faster_than_it_can_snapshot() {
    for groups in [1, 16] {
        assert_catches_up_within_the_log_limit(with_follower_far_behind(groups));
    }
}

fn assert_catches_up_within_the_log_limit(mut cluster: Cluster) {
    for _ in 0..50 {
        cluster.advance(10);
        let log_bytes = cluster.endpoint(3).server_status().log_bytes;
        assert!(log_bytes <= 2 * LOG_BYTES, "{log_bytes}");
    }

    cluster.snapshot_not_ready = None;
    cluster.advance(5_000);
    let leader = cluster.wait_for_leader();
    assert_eq!(cluster.status(3).applied_index, cluster.status(leader).applied_index);
}

#[test]
fn a_group_that_missed_little_does_not_wait_for_the_snapshots_of_another() {
    let mut cluster = Cluster::with_groups(3, 2, |id, settings| {
        if id == 3 {
            (settings.log_target_bytes, settings.snapshot_log_bytes) = (LOG_BYTES, 1 << 20);
        }
    });
    let (busy, quiet) = (cluster.group_ids()[0], cluster.group_ids()[1]);
    let propose_without_third = |cluster: &mut Cluster, group, count, command: &[u8]| {
        cluster.kill(3);
        cluster.advance(2_000);
        for _ in 0..count {
            let leader = cluster.leader_of(group).expect("a leader");
            cluster.propose_in(group, leader, &[command]);
            cluster.advance(5);
        }
        cluster.snapshot_not_ready = Some(0);
        cluster.start(3);
        cluster.advance(500);
    };
    propose_without_third(&mut cluster, busy, 320, &[7; 64 << 10]);
    propose_without_third(&mut cluster, quiet, 3, b"short");

    let has_caught_up = |cluster: &mut Cluster, group| {
        let leader = cluster.leader_of(group).expect("a leader");
        let [own, goal] = [3, leader].map(|id| cluster.endpoint(id).group_status(group).unwrap().last_index);
        own == goal
    };
    assert_eq!((has_caught_up(&mut cluster, busy), has_caught_up(&mut cluster, quiet)), (false, true));
}

#[test]
fn a_hung_snapshot_does_not_keep_a_follower_from_catching_up() {
    let mut cluster = with_follower_far_behind(1);
    cluster.advance(15_000);
    let leader = cluster.wait_for_leader();
    assert_eq!(cluster.status(3).last_index, cluster.status(leader).last_index);
}

/// Each command needs a little more than half of a segment, so the files are almost twice as large as their entries.
#[test]
fn the_unused_ends_of_segments_count_toward_the_log_limit() {
    const TARGET_BYTES: u64 = 16 << 20;
    let mut cluster = Cluster::with_settings(1, |_, settings| {
        (settings.log_target_bytes, settings.max_entry_bytes) = (TARGET_BYTES, 1 << 20);
        settings.history_retention = None;
    });
    let leader = cluster.wait_for_leader();
    for _ in 0..40 {
        cluster.propose_one(leader, &vec![7; 520 << 10]);
        cluster.advance(20);

        // The other half of the space that operators reserve is for the time that a snapshot takes.
        let file_bytes: u64 = cluster.disk(leader).list().unwrap().iter().map(|(_, bytes)| bytes).sum();
        assert!(file_bytes <= TARGET_BYTES * 3 / 2, "{file_bytes}");
    }
}
