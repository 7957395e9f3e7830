//! Tests that deleted data leaves the data directory in the documented time. The snapshots of the simulated application
//! do not contain its commands, so every command counts as deleted once it has been applied.

use super::super::*;
use crate::storage::GroupHistory;
use crate::types::{FileName, ReadFiles, WallTime};

const SECRET: &[u8] = b"MUST-BE-ERASED";
const OTHER: GroupId = GroupId(GROUP.0 + 1);
const PERIOD_S: u64 = 400;
/// The documented bound for a small state without a history.
const WITHOUT_HISTORY_S: u64 = 15;

fn with_period(period_s: Option<u64>) -> impl Fn(u64, &mut Settings) {
    move |_, settings| {
        (settings.segment_bytes, settings.log_target_bytes) = (128 << 10, 4 << 20);
        settings.history_retention = period_s.map(Duration::from_secs);
    }
}

impl Cluster {
    /// Lets time pass on both clocks, in steps of 100 ms.
    fn pass(&mut self, seconds: u64) {
        for _ in 0..10 * seconds {
            self.now = self.now + Duration::from_millis(95);
            for server in self.servers.values_mut() {
                server.endpoint.set_wall_clock(self.now, WallTime(1_900_000_000_000_000_000 + self.now.0));
            }
            self.advance(5);
        }
    }

    fn commit_to(&mut self, group: GroupId, command: &[u8]) {
        self.propose_in(group, self.leader_of(group).expect("a leader"), &[command]);
        self.advance(20);
    }

    fn files_with(&self, id: u64, bytes: &[u8]) -> Vec<FileName> {
        let disk = &self.files[&id];
        let has_it = |file: &FileName| disk.content(file).unwrap().windows(bytes.len()).any(|window| window == bytes);
        disk.names().into_iter().filter(has_it).collect()
    }

    #[track_caller]
    fn assert_erased_within(&mut self, seconds: u64, ids: &[u64]) {
        assert!(ids.iter().all(|&id| !self.files_with(id, SECRET).is_empty()));
        self.pass(seconds);
        for &id in ids {
            assert_eq!(self.files_with(id, SECRET), [], "on server {id}");
        }
    }

    fn warnings_about_expiry(&mut self) -> Vec<String> {
        let events = self.server(1).host_events.iter().map(HostEvent::to_string);
        events.filter(|event| event.contains("does not expire")).collect()
    }
}

#[test]
fn deleted_data_leaves_a_quiet_group_which_then_writes_nothing() {
    for (period_s, bound_s) in [(Some(PERIOD_S), 2 * PERIOD_S), (None, WITHOUT_HISTORY_S)] {
        let mut cluster = Cluster::with_settings(3, with_period(period_s));
        for _ in 0..2 {
            cluster.commit_to(GROUP, SECRET);
            cluster.assert_erased_within(bound_s, &[1, 2, 3]);
        }

        let state = |cluster: &mut Cluster| {
            let writes = cluster.endpoint(1).server_status().log_writes;
            (writes, cluster.disk(1).list().unwrap(), cluster.snapshots.clone())
        };
        let before = state(&mut cluster);
        cluster.pass(bound_s);
        assert_eq!(state(&mut cluster), before);
        assert_eq!(before.2[&GROUP], 6, "each member takes one snapshot for each command");
    }
}

#[test]
fn a_superseded_snapshot_expires() {
    let mut cluster = Cluster::with_settings(1, with_period(Some(PERIOD_S)));
    cluster.state_bytes = 100;
    cluster.commit_to(GROUP, b"put");
    cluster.pass(PERIOD_S);
    assert_eq!(cluster.files_with(1, &[b's'; 100]).len(), 1);

    cluster.state_bytes = 5;
    cluster.commit_to(GROUP, b"delete");
    cluster.pass(2 * PERIOD_S);
    assert_eq!(cluster.files_with(1, &[b's'; 100]), []);
}

#[test]
fn a_command_can_be_undone_for_the_whole_period_despite_sweeps() {
    let mut cluster = Cluster::with_groups(1, 2, with_period(Some(PERIOD_S)));
    let mut indexes = VecDeque::new();
    for step in 0..60 {
        cluster.commit_to(if step % 7 < 3 { GROUP } else { OTHER }, b"mistake");
        indexes.push_back((step % 7 < 3).then(|| cluster.status(1).last_index));
        cluster.pass(PERIOD_S / 10);

        if indexes.len() == 10
            && let Some(index) = indexes.pop_front().flatten()
        {
            let bases = GroupHistory::read(cluster.disk(1), GROUP).unwrap().bases();
            assert!(bases[0].as_ref().is_none_or(|base| base.head.position.index < index), "at step {step}");
        }
    }
    assert!(cluster.snapshots[&GROUP] > 6);
}

#[test]
fn deleted_data_does_not_survive_in_recycled_files() {
    let with_history = [0, 8, 12, 20].map(|later| (Some(PERIOD_S), 2 * PERIOD_S, later));
    for (period_s, bound_s, later) in with_history.into_iter().chain([(None, WITHOUT_HISTORY_S, 0)]) {
        let mut cluster = Cluster::with_settings(1, |id, settings| {
            with_period(period_s)(id, settings);
            settings.max_history_bytes = 1 << 20;
        });
        let fill = |cluster: &mut Cluster, command: &[u8], count: usize| {
            for _ in 0..count {
                cluster.commit_to(GROUP, &command.repeat(20_000 / command.len()));
                cluster.submit(1, Request::Snapshot);
            }
        };
        cluster.pass(1);
        fill(&mut cluster, SECRET, 40);
        assert!(cluster.files_with(1, SECRET).iter().any(|file| file.0.starts_with("spare-")));

        // After a sweep, new segments displace some of the history.
        cluster.pass(bound_s * 2 / 3);
        fill(&mut cluster, b"later", later);
        cluster.pass(bound_s / 3);
        assert_eq!(cluster.files_with(1, SECRET), [], "{period_s:?}, {later}");
    }
}

#[test]
fn restarts_do_not_postpone_the_expiry() {
    let mut cluster = Cluster::with_settings(1, with_period(Some(PERIOD_S)));
    cluster.commit_to(GROUP, SECRET);
    for _ in 0..2 * PERIOD_S / 20 {
        cluster.pass(4);
        cluster.kill(1);
        cluster.pass(16);
        cluster.start(1);
    }
    assert_eq!(cluster.files_with(1, SECRET), []);
    assert_eq!(cluster.snapshots[&GROUP], 1);
}

#[test]
fn a_stopped_group_is_kept_and_reported_and_does_not_pin_the_data_of_others() {
    let mut cluster = Cluster::with_groups(1, 2, with_period(None));
    cluster.commit_to(GROUP, b"the last copy");
    cluster.commit_to(OTHER, SECRET);
    cluster.submit(1, Request::Stop);
    cluster.assert_erased_within(WITHOUT_HISTORY_S, &[1]);
    cluster.pass(3 * WITHOUT_HISTORY_S);
    let warnings = cluster.warnings_about_expiry();
    assert!(warnings.len() == 1 && warnings[0].contains(&format!(": {GROUP}. ")), "{warnings:?}");

    cluster.server(1).applied.clear();
    cluster.start_group(1, GROUP, StartMode::Restart);
    cluster.pass(5);
    assert_eq!(cluster.applied(1), [b"the last copy"]);
    assert_eq!(cluster.files_with(1, b"the last copy"), [], "it is swept as soon as it runs again");
}

#[test]
fn a_failed_snapshot_is_retried_less_and_less_often() {
    let mut cluster = Cluster::with_settings(1, with_period(None));
    cluster.commit_to(GROUP, SECRET);
    cluster.snapshot_not_ready = Some(0);
    let mut failures = 0;
    for _ in 0..100 {
        cluster.pass(1);
        if cluster.snapshots.get(&GROUP).is_some_and(|&count| count > failures) {
            failures += 1;
            let report = Report::SnapshotFailed { message: "on purpose".into() };
            cluster.handle(1, Event::Report { group: GROUP, report });
        }
    }
    assert_eq!(failures, 4);

    cluster.snapshot_not_ready = None;
    cluster.assert_erased_within(100, &[1]);
}

#[test]
fn a_group_that_stops_after_its_last_sweep_is_reported() {
    let mut cluster = Cluster::with_settings(1, with_period(None));
    cluster.pass(WITHOUT_HISTORY_S);
    assert_eq!(cluster.warnings_about_expiry().len(), 0);
    cluster.submit(1, Request::Stop);
    cluster.pass(2 * WITHOUT_HISTORY_S);
    assert_eq!(cluster.warnings_about_expiry().len(), 1);
}

#[test]
fn the_entries_of_a_deleted_group_expire() {
    let mut cluster = Cluster::with_settings(1, with_period(None));
    cluster.commit_to(GROUP, SECRET);
    cluster.submit(1, Request::Delete);
    cluster.assert_erased_within(WITHOUT_HISTORY_S, &[1]);
}

#[test]
fn deleted_data_leaves_a_witness_and_a_leader_while_a_member_is_down() {
    let mut cluster = Cluster::with_witness(1, |settings| with_period(None)(0, settings));
    cluster.kill(2);
    cluster.assert_applies(1, SECRET, 1_000);
    cluster.assert_erased_within(WITHOUT_HISTORY_S, &[1, 3]);

    cluster.start(2);
    cluster.pass(2);
    assert_eq!(cluster.status(2).applied_revision, cluster.status(1).applied_revision);
}

#[test]
fn many_groups_are_swept_one_at_a_time_and_only_if_they_have_changed() {
    let mut cluster = Cluster::with_groups(1, 40, with_period(Some(40)));
    for group in cluster.group_ids().into_iter().step_by(2) {
        cluster.commit_to(group, SECRET);
    }
    cluster.snapshot_not_ready = Some(0);
    cluster.pass(15);
    assert_eq!(cluster.snapshots.len(), 1);
    cluster.pass(10);
    assert_eq!(cluster.snapshots.len(), 2, "a hung snapshot does not hold up the others forever");

    cluster.snapshot_not_ready = None;
    cluster.assert_erased_within(65, &[1]);
    assert_eq!(cluster.snapshots.values().sum::<usize>(), 20);
}

#[test]
fn a_file_that_was_retired_while_the_clock_was_ahead_does_not_hold_up_the_history() {
    let mut cluster = Cluster::with_settings(1, with_period(Some(PERIOD_S)));
    let now = cluster.now;
    cluster.endpoint(1).set_wall_clock(now, WallTime(2_000_000_000_000_000_000));
    for _ in 0..2 {
        cluster.commit_to(GROUP, b"early");
        cluster.submit(1, Request::Snapshot);
        cluster.advance(1_000);
    }
    assert_eq!(cluster.files_of(1, "history-"), 1);

    cluster.commit_to(GROUP, SECRET);
    cluster.assert_erased_within(2 * PERIOD_S, &[1]);
}
