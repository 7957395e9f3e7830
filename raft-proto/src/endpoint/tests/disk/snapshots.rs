//! Tests for lagging servers that catch up from a snapshot while the group keeps writing.

use crate::endpoint::tests::*;

/// A group of three that writes 1 MB per second in 5 kB commands, and snapshots a 200 kB state every few commands.
struct Busy {
    cluster: Cluster,
    leader: u64,
    /// The follower that falls behind.
    slow: u64,
}

impl Busy {
    /// Snapshots are sent at `snapshot_bytes_per_second`.
    fn new(snapshot_bytes_per_second: u64, log_bytes: u64) -> Self {
        let mut cluster = Cluster::with_settings(3, |_, settings| {
            settings.cache_bytes = 64 << 10;
            settings.snapshot_log_bytes = 16 << 10;
            settings.snapshot_bytes_per_second = snapshot_bytes_per_second;
            settings.log_target_bytes = log_bytes;
        });
        cluster.state_bytes = 200 << 10;
        let (leader, _, slow) = cluster.roles();
        Self { cluster, leader, slow }
    }

    fn write(&mut self, milliseconds: u64) {
        for _ in 0..milliseconds / 5 {
            self.cluster.propose_one(self.leader, &[7; 5_000]);
            self.cluster.advance(5);
        }
    }

    /// Stops the slow follower until it needs a snapshot.
    fn stop_slow(&mut self) {
        self.write(1_000);
        self.cluster.kill(self.slow);
        self.write(3_000);
    }

    /// Stops the slow follower until it needs a snapshot, then restarts it.
    fn leave_behind(&mut self) {
        self.stop_slow();
        self.cluster.start(self.slow);
    }

    /// Restarts a follower that needs a snapshot, on a disk that stalls while syncing the snapshot file.
    fn with_a_slow_disk() -> Self {
        let mut busy = Self::new(2 << 20, 1 << 30);
        busy.stop_slow();
        busy.cluster.slow_sync = Some((busy.slow, Vec::new()));
        busy.cluster.start(busy.slow);
        busy
    }

    /// How many committed entries the slow follower lacks.
    fn lag(&self) -> u64 {
        self.cluster.observed(self.leader).commit - self.cluster.observed(self.slow).commit
    }

    /// How many snapshots the leader has on its disk.
    fn snapshot_files(&self) -> usize {
        self.cluster.files[&self.leader].names().iter().filter(|name| name.0.starts_with("snapshot-")).count()
    }

    /// Writes until the lag drops below 100 entries, for at most `seconds`. Returns the lag after each second.
    fn lags(&mut self, seconds: u64) -> Vec<u64> {
        let mut lags = Vec::new();
        while lags.len() < seconds as usize && lags.last().is_none_or(|&lag| lag >= 100) {
            self.write(1_000);
            lags.push(self.lag());
        }
        assert_eq!(self.cluster.leader(), Some(self.leader));
        lags
    }
}

#[test]
fn a_slow_server_catches_up_under_steady_writes() {
    for bytes_per_second in [2 << 20, 100 << 10] {
        let mut busy = Busy::new(bytes_per_second, 1 << 30);
        busy.leave_behind();
        let lags = busy.lags(10);
        assert!(lags.last().is_some_and(|&lag| lag < 100), "at {bytes_per_second} bytes a second: {lags:?}");
    }
}

#[test]
fn a_broken_transfer_continues_with_the_same_snapshot() {
    // Transferring a snapshot takes two seconds, during which two newer snapshots are taken.
    let mut busy = Busy::new(100 << 10, 1 << 30);
    busy.leave_behind();
    let mut lags = Vec::new();
    for _ in 0..8 {
        busy.write(1_000);
        busy.cluster.break_streams(busy.leader, busy.slow);
        lags.push(busy.lag());
    }
    assert!(lags.last().is_some_and(|&lag| lag < 100), "{lags:?}");
}

#[test]
fn a_log_that_is_too_long_is_truncated_despite_slow_servers() {
    // While one snapshot is sent, the group writes twice as much as the log may hold.
    const LOG_BYTES: u64 = 4 << 20;
    let mut busy = Busy::new(25 << 10, LOG_BYTES);
    busy.leave_behind();

    let mut commits = Vec::new();
    for _ in 0..40 {
        busy.write(1_000);
        let log_bytes = busy.cluster.endpoint(busy.leader).shared.log.storage.log_bytes();
        assert!(log_bytes <= 2 * LOG_BYTES, "{log_bytes}");
        assert!(busy.snapshot_files() <= 4, "{}", busy.snapshot_files());
        commits.push(busy.cluster.observed(busy.slow).commit);
    }

    assert!(busy.cluster.servers[&busy.leader].endpoint.observe_rare().logs_cut > 0);
    commits.dedup();
    assert!(commits.len() > 3, "the slow server still gets one snapshot after the other: {commits:?}");
}

#[test]
fn a_log_shrinks_even_if_idle_groups_pin_every_segment() {
    const LOG_BYTES: u64 = 4 << 20;
    let mut cluster = Cluster::with_groups(1, 17, |_, settings| settings.snapshot_log_bytes = 256 << 10);
    let segment_bytes = cluster.endpoint(1).shared.settings.segment_bytes;
    let fill_a_segment = |cluster: &mut Cluster| {
        for _ in 0..segment_bytes / 50_000 {
            cluster.propose_one(1, &[7; 50_000]);
            cluster.advance(20);
        }
    };

    cluster.advance(1_000);
    for idle in cluster.group_ids().split_off(1) {
        cluster.propose_in(idle, 1, &[b"once"]);
        fill_a_segment(&mut cluster);
    }
    assert!(cluster.endpoint(1).shared.log.storage.log_bytes() > 3 * LOG_BYTES);

    cluster.endpoint(1).shared.settings.log_target_bytes = LOG_BYTES;
    for _ in 0..2 {
        fill_a_segment(&mut cluster);
    }
    let log_bytes = cluster.endpoint(1).shared.log.storage.log_bytes();
    assert!(log_bytes <= LOG_BYTES + 2 * segment_bytes, "{log_bytes}");
}

#[test]
fn nothing_is_kept_for_a_server_that_is_gone() {
    let mut busy = Busy::new(50 << 10, 1 << 30);
    busy.leave_behind();
    busy.write(2_000);
    busy.cluster.kill(busy.slow);
    let kept_bytes = |busy: &Busy| busy.cluster.servers[&busy.leader].endpoint.shared.log.storage.kept_bytes(GROUP);
    assert!(busy.snapshot_files() > 1 && kept_bytes(&busy) > 0, "the slow server may come back soon");
    busy.cluster.advance(31_000);
    assert_eq!((busy.snapshot_files(), kept_bytes(&busy)), (1, 0));
}

#[test]
fn a_snapshot_that_completes_late_is_not_resent() {
    let mut busy = Busy::with_a_slow_disk();
    let is_waiting = |busy: &Busy| busy.cluster.slow_sync.as_ref().is_some_and(|(_, waiting)| !waiting.is_empty());
    for _ in 0..1_000 {
        busy.cluster.advance(5);
        if is_waiting(&busy) {
            break;
        }
    }
    assert!(is_waiting(&busy), "the whole file arrived");

    busy.cluster.break_dialed(busy.leader, busy.slow);
    busy.cluster.complete_slow_work();
    busy.cluster.advance(1_000);
    let kept = busy.cluster.servers[&busy.slow].endpoint.observe_rare().snapshots_kept;
    assert_eq!((kept, busy.lag()), (1, 0));
}

#[test]
fn a_lost_snapshot_acknowledgment_does_not_cause_a_timeout() {
    let mut busy = Busy::with_a_slow_disk();
    busy.cluster.advance(1_000);
    assert!(busy.cluster.slow_sync.as_ref().is_some_and(|(_, waiting)| !waiting.is_empty()), "the whole file arrived");
    busy.cluster.break_dialed(busy.slow, busy.leader);
    busy.cluster.complete_slow_work();
    busy.cluster.propose_one(busy.leader, b"after the snapshot");
    busy.cluster.advance(1_000);
    assert_eq!(busy.lag(), 0);
}

#[test]
fn a_snapshot_that_is_slow_to_verify_is_not_replaced() {
    let mut busy = Busy::with_a_slow_disk();
    busy.write(40_000);
    assert_eq!(busy.cluster.slow_sync.as_ref().map(|(_, waiting)| waiting.len()), Some(1), "only one file arrived");
    busy.cluster.complete_slow_work();
    let lags = busy.lags(5);
    assert!(lags.last().is_some_and(|&lag| lag < 100), "{lags:?}");
}

/// Restarts a follower that needs a snapshot. Its application stalls while restoring the follower's existing snapshot.
fn with_a_slow_restore() -> Busy {
    let mut busy = Busy::new(0, 1 << 30);
    busy.stop_slow();
    busy.cluster.stalled_machine = Some((busy.slow, Vec::new()));
    busy.cluster.start(busy.slow);
    busy
}

#[test]
fn a_snapshot_is_not_replaced_while_the_application_reads_it() {
    let mut busy = with_a_slow_restore();
    let file = busy.cluster.endpoint(busy.slow).shared.log.storage.snapshot_file(GROUP).expect("a snapshot");
    busy.cluster.advance(2_000);
    assert!(busy.cluster.files[&busy.slow].names().contains(&file));
    busy.cluster.resume_machine();
    busy.cluster.advance(1_000);
    assert!(!busy.cluster.files[&busy.slow].names().contains(&file));
    assert_eq!(busy.lag(), 0);
}

#[test]
fn a_restore_that_completes_after_a_stop_does_not_advance_the_applied_index() {
    let Busy { mut cluster, slow, .. } = with_a_slow_restore();
    let applied = cluster.observed(slow).applied;
    cluster.stop_group(slow, GROUP);
    cluster.resume_machine();
    cluster.advance(1_000);
    assert_eq!(cluster.observed(slow).applied, applied);
}

#[test]
fn stopping_a_group_aborts_its_incoming_snapshot() {
    let mut busy = Busy::new(50 << 10, 1 << 30);
    busy.leave_behind();
    busy.cluster.advance(1_000);
    let Busy { mut cluster, leader, slow } = busy;

    // The application fails after the next chunk has arrived but before it is written.
    cluster.held.insert((leader, slow));
    while !cluster.wire.iter().any(|(.., bytes)| bytes.len() > 1_000) {
        cluster.advance(5);
    }
    for (_, _, connection, bytes) in std::mem::take(&mut cluster.wire) {
        cluster.handle(slow, Event::Received { connection, bytes });
    }

    let streams = cluster.streams.len();
    cluster.stop_group(slow, GROUP);
    cluster.end_iteration(slow);
    assert_eq!(cluster.streams.len(), streams - 1, "the snapshot connection is closed");
    assert_eq!(cluster.endpoint(slow).server_status().stopped, None);
}

/// Creates thirty groups, and restarts server 3 after each group has written more than its log retains.
fn with_many_groups_left_behind(snapshot_bytes_per_second: u64) -> Cluster {
    let mut cluster = Cluster::with_groups(3, 30, |_, settings| {
        settings.cache_bytes = 64 << 10;
        settings.snapshot_log_bytes = 16 << 10;
        settings.snapshot_bytes_per_second = snapshot_bytes_per_second;
    });
    cluster.state_bytes = 200 << 10;
    cluster.kill(3);
    cluster.wait_for_leader();

    for _ in 0..40 {
        for group in cluster.group_ids() {
            let leader = cluster.leader_of(group).expect("a leader");
            cluster.propose_in(group, leader, &[&[7; 2_000]]);
        }
        cluster.advance(100);
    }

    cluster.start(3);
    cluster
}

/// Whether server 3 has caught up in all of these groups.
fn has_caught_up(cluster: &Cluster, groups: &[GroupId]) -> bool {
    let commit = |id: u64, group| cluster.servers[&id].endpoint.observe(group).expect("bootstrapped").commit;
    groups.iter().all(|&group| commit(3, group) == commit(1, group))
}

#[test]
fn snapshots_for_stopped_groups_leave_capacity_for_others() {
    let mut cluster = with_many_groups_left_behind(0);
    let groups = cluster.group_ids();
    let (stopped, healthy) = groups.split_at(26);
    for &group in stopped {
        cluster.stop_group(3, group);
    }
    cluster.advance(120_000);
    assert!(has_caught_up(&cluster, healthy));
}

/// On a full disk, a snapshot takes precedence over the spare file that the log needs in order to grow.
#[test]
fn the_unfinished_snapshot_of_a_failed_group_does_not_keep_the_disk_full() {
    let mut cluster = Cluster::with_groups(1, 2, |_, settings| settings.segment_bytes = 64 << 10);
    let (failed, other) = (GROUP, GroupId(GROUP.0 + 1));
    cluster.propose_in(failed, 1, &[b"command"]);
    cluster.advance(100);
    cluster.snapshot_not_ready = Some(0);
    cluster.submit(1, Request::Snapshot);
    cluster.advance(100);
    let is_unfinished =
        |cluster: &mut Cluster| cluster.disk(1).names().iter().any(|file| file.0.starts_with("snapshot-new"));
    assert!(is_unfinished(&mut cluster));

    cluster.stop_group(1, failed);
    cluster.advance(100);
    assert!(!is_unfinished(&mut cluster), "the log would have to leave room for a snapshot that never finishes");

    cluster.disk(1).set_capacity(Some(0));
    for _ in 0..50 {
        cluster.propose_in(other, 1, &[&[b'x'; 10_000]]);
        cluster.advance(5);
    }
    assert!(!cluster.endpoint(1).has_capacity_on_disk());

    cluster.disk(1).set_capacity(None);
    cluster.advance(5_000);
    cluster.propose_in(other, 1, &[b"accepted again"]);
    cluster.advance(100);
    assert!(cluster.applied(1).contains(&&b"accepted again"[..]));
}

#[test]
fn the_partly_received_snapshot_of_a_failed_group_is_removed() {
    let mut cluster = with_many_groups_left_behind(20 << 10);
    let is_receiving =
        |cluster: &mut Cluster| cluster.disk(3).names().iter().any(|file| file.0.starts_with("incoming-"));
    cluster.advance(1_000);
    assert!(is_receiving(&mut cluster));

    for group in cluster.group_ids() {
        cluster.stop_group(3, group);
    }
    cluster.advance(100);
    assert!(!is_receiving(&mut cluster));
}

#[test]
fn snapshots_for_an_unreachable_server_do_not_bypass_the_dial_backoff() {
    let mut cluster = with_many_groups_left_behind(20 << 10);
    cluster.advance(1_000);
    cluster.kill(3);
    cluster.advance(2_000);

    let dials = |cluster: &Cluster| cluster.servers[&1].dialed.len() + cluster.servers[&2].dialed.len();
    let before = dials(&cluster);
    cluster.advance(10_000);
    let added = dials(&cluster) - before;
    assert!(added <= 2 * 40, "each server waits at least 250 ms between dials, but they dialed {added} times");
}

#[test]
fn snapshots_for_a_silent_server_do_not_bypass_the_dial_backoff() {
    let mut cluster = with_many_groups_left_behind(20 << 10);
    cluster.advance(100);

    // The server refuses new connections and the transfers fail, but the connections for messages appear to be open.
    cluster.servers.remove(&3);
    for id in [1, 2] {
        let to_third = cluster.streams.iter().filter(|stream| stream.ends.map(|(server, _)| server) == [id, 3]);
        for connection in Vec::from_iter(to_third.map(|stream| stream.ends[0].1).skip(1)) {
            cluster.handle(id, Event::Closed { connection, refused: false });
        }
    }
    cluster.advance(500);

    let dials = |cluster: &Cluster| cluster.servers[&1].dialed.len() + cluster.servers[&2].dialed.len();
    let before = dials(&cluster);
    cluster.advance(1_000);
    let added = dials(&cluster) - before;
    assert!(added <= 2 * 4, "{added} dials");
}

#[test]
fn snapshot_transfers_of_many_groups_do_not_abort_each_other() {
    let mut cluster = with_many_groups_left_behind(400 << 10);
    cluster.advance(10_000);
    assert!(has_caught_up(&cluster, &cluster.group_ids()));
    let rare = cluster.servers[&3].endpoint.observe_rare();
    assert_eq!(rare.snapshots_resumed, 0, "no transfer was interrupted");
}

#[test]
fn a_former_leader_finishes_sending_its_snapshot() {
    let mut cluster = Cluster::with_settings(3, |_, settings| {
        settings.cache_bytes = 1_000;
        settings.snapshot_bytes_per_second = 1 << 20;
    });
    let (leader, next, slow) = cluster.roles();
    cluster.kill(slow);
    cluster.propose(leader, &[&[7; 5_000], &[8; 5_000]]);
    cluster.advance(1_000);

    // Two replicas rarely write identical snapshots.
    for (id, state_bytes) in [(leader, 4 << 20), (next, 5 << 20)] {
        cluster.state_bytes = state_bytes;
        cluster.submit_with_id(id, 100, Request::Snapshot);
        cluster.settle();
    }

    cluster.start(slow);
    cluster.advance(3_000);
    cluster.submit(leader, transfer_to(next));
    cluster.advance(2_500);

    assert_eq!(cluster.leader(), Some(next));
    assert_eq!(Busy { cluster, leader: next, slow }.lag(), 0);
}

#[test]
fn a_snapshot_that_is_not_ready_is_polled_again_later() {
    let mut cluster = Cluster::new(1);
    cluster.snapshot_not_ready = Some(0);
    let tag = cluster.submit(1, Request::Snapshot);
    cluster.advance(1_000);
    cluster.propose_one(1, b"meanwhile");
    cluster.advance(1_000);
    assert_eq!((cluster.applied(1), cluster.result_of(1, tag)), (vec![&b"meanwhile"[..]], None));
    let asked = cluster.snapshot_not_ready.take();
    assert!(matches!(asked, Some(20..30)), "{asked:?}");
    cluster.advance(105);
    assert!(matches!(cluster.result_of(1, tag), Some(End::Ended(Outcome::SnapshotTaken { .. }))));
}
