//! Tests for taking a backup from running servers, and for restoring it.

use super::*;
use crate::client::backup::{Answers, Backup, IncompleteBackup, Plan, Query, Step};
use crate::client::{OperatorAnswer, OperatorRequest};
use crate::endpoint::{BackupReader, BackupReport};
use crate::offline::{Restore, RestoreRequest};
use crate::types::{FileName, Format, WallTime};

const SECOND: GroupId = GroupId(GROUP.0 + 1);
const THIRD: GroupId = GroupId(GROUP.0 + 2);
const TIMEOUT: Duration = Duration::from_secs(2);

/// A backup of all groups, starting at these servers.
fn plan(servers: &[u64]) -> Plan {
    Plan {
        cluster: cluster_id(),
        began_at: WallTime(1),
        addresses: servers.iter().map(|id| format!("host:{id}")).collect(),
        finds_members: true,
        groups: Vec::new(),
        except: Vec::new(),
        timeout: TIMEOUT,
        piece_bytes: 1_000,
    }
}

/// A backup and its results so far.
struct Taken {
    backup: Backup,
    output: Vec<u8>,
    warnings: Vec<String>,
    result: Option<Result<BackupReport, IncompleteBackup>>,
}

impl Taken {
    fn new(plan: Plan) -> Self {
        Self { backup: Backup::new(plan), output: Vec::new(), warnings: Vec::new(), result: None }
    }

    /// Returns the report of a successful backup, after comparing it with the output.
    #[track_caller]
    fn report(&self) -> BackupReport {
        let mut reader = BackupReader::default();
        let report = self.result.clone().expect("the backup has finished").unwrap();
        reader.push(self.output.clone().into()).unwrap();
        assert_eq!(reader.finish().as_ref(), Ok(&report));
        report
    }

    #[track_caller]
    fn included(&self) -> Vec<GroupId> {
        self.report().groups.iter().map(|it| it.group).collect()
    }

    #[track_caller]
    fn error(&self) -> IncompleteBackup {
        self.result.clone().expect("the backup has finished").unwrap_err()
    }

    fn has_warned(&self, text: &str) -> bool {
        self.warnings.iter().any(|warning| warning.contains(text))
    }
}

impl Cluster {
    fn execute_query(&mut self, query: Query) -> Answers {
        let id = query.address["host:".len()..].parse().unwrap();
        self.servers.get_mut(&id).ok_or("down")?.operated.clear();
        let count = query.requests.len();
        for (call, (group, request)) in (0..).zip(query.requests) {
            self.handle(id, Event::Operate { call, group, request: request.into() });
        }

        self.settle();
        while self.server(id).operated.len() < count {
            self.advance(5);
        }
        Ok(std::mem::take(&mut self.server(id).operated).into_values().collect())
    }

    /// Executes one step of a backup without taking its output.
    fn step_backup(&mut self, taken: &mut Taken) {
        match taken.backup.step(self.now) {
            Step::Ask(query) => {
                let answers = self.execute_query(query);
                taken.backup.answered(self.now, answers);
            }
            Step::Wait(until) if until <= self.now => {}
            Step::Wait(_) => self.advance(50),
            Step::Finish(result) => taken.result = Some(result),
        }
        taken.warnings.extend(taken.backup.take_warnings());
    }

    /// Runs a backup until it has written `bytes` bytes or has finished.
    fn run_backup(&mut self, mut taken: Taken, bytes: usize) -> Taken {
        let limit = self.now + Duration::from_secs(60);
        while taken.result.is_none() && taken.output.len() < bytes {
            assert!(self.now < limit, "the backup does not finish");
            self.step_backup(&mut taken);
            taken.output.extend(taken.backup.take_output().concat());
        }
        taken
    }

    fn back_up(&mut self, plan: Plan) -> Taken {
        self.run_backup(Taken::new(plan), usize::MAX)
    }

    /// Begins a backup of large snapshots, and interrupts it in the middle of the first one.
    fn begin_large_backup(&mut self, servers: &[u64]) -> Taken {
        self.state_bytes = 20_000;
        self.run_backup(Taken::new(plan(servers)), 5_000)
    }

    pub(super) fn request_in(&mut self, group: GroupId, id: u64, request: Request) {
        let (request_id, deadline) = (RequestId(self.next_tag()), Some(self.now + TIMEOUT));
        self.handle(id, Event::Request { group, request_id, request, deadline });
        self.advance(500);
    }

    /// Replaces all servers with empty ones, restores a backup as server 1, and opens that server.
    fn restore(&mut self, taken: &Taken) {
        for id in Vec::from_iter(self.files.keys().copied()) {
            self.kill(id);
            *self.disk(id) = Disk::default();
        }

        let request = RestoreRequest {
            cluster: cluster_id(),
            server: ServerId(1),
            newest_format: Format::NEWEST,
            name: None,
            address: None,
            metadata: None,
            groups: None,
            is_only_server: false,
            options: Default::default(),
            clock: WallTime(1),
        };
        let mut restore = Restore::open(self.disk(1), request, [9; 32]).unwrap();
        for part in BackupReader::default().push(taken.output.clone().into()).unwrap() {
            restore.push(part).unwrap();
        }
        assert_eq!(restore.finish(&taken.report()).unwrap().len(), taken.included().len());
        self.reopen(1, Vec::new());
    }

    /// Replaces the cluster with server 1, restored from a backup of it. No group is started.
    pub(super) fn back_up_and_restore(&mut self) {
        let (taken, settings) = (self.back_up(plan(&[1])), self.settings[&1].clone());
        self.restore(&taken);
        self.kill(1);
        self.run(1, 1, settings, [77; 32]);
    }

    /// Restarts a server without starting any group.
    pub(super) fn reopen(&mut self, id: u64, start_empty_groups: Vec<GroupId>) {
        self.kill(id);
        let seed = [100 + self.next_tag() as u8; 32];
        self.run(id, id, Settings { start_empty_groups, ..default_settings() }, seed);
    }

    /// Starts a group, and returns the error if there is one.
    pub(super) fn try_start(&mut self, id: u64, group: GroupId, mode: StartMode) -> Option<String> {
        self.server(id).refusals = Some(Vec::new());
        self.start_group(id, group, mode);
        self.advance(1_500);
        self.server(id).refusals.take()?.pop()
    }

    fn snapshot_name(&mut self, id: u64) -> FileName {
        self.endpoint(id).shared.log.storage.snapshot_file(GROUP).unwrap()
    }
}

#[test]
fn a_backup_includes_a_group_that_the_given_server_is_waiting_to_join() {
    let mut cluster = Cluster::unstarted(2, 0, |_, _| {});
    for (id, group) in [(1, GROUP), (2, SECOND)] {
        cluster.start(id);
        cluster.try_start(id, group, bootstrap([id]));
    }
    cluster.try_start(1, SECOND, StartMode::Join { contacts: vec!["host:2".into()] });
    assert_eq!(cluster.back_up(plan(&[1])).included(), [GROUP, SECOND]);

    cluster.kill(2);
    assert_eq!(cluster.back_up(plan(&[1])).report().unchecked, ["host:2"]);
}

#[test]
fn a_backup_includes_the_groups_that_the_given_server_has_not_started() {
    let mut cluster = Cluster::with_groups(3, 3, |_, _| {});
    cluster.reopen(1, Vec::new());
    cluster.try_start(1, GROUP, StartMode::Restart);

    let taken = cluster.back_up(plan(&[1]));
    assert_eq!(taken.included(), [GROUP, SECOND, THIRD]);
    assert!(taken.report().unchecked.is_empty() && taken.warnings.is_empty());
}

#[test]
fn a_lagging_member_provides_everything_that_was_acknowledged() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    cluster.back_up(plan(&[follower]));
    cluster.cut_off(follower);
    cluster.assert_applies(leader, b"new", 5);

    let revision = cluster.status(leader).applied_revision;
    assert_eq!(cluster.back_up(plan(&[follower])).report().groups[0].revision, revision);
}

#[test]
fn a_stopped_group_fails_the_backup_unless_it_is_omitted() {
    let mut cluster = Cluster::with_groups(1, 3, |_, _| {});
    for group in [SECOND, THIRD] {
        cluster.request_in(group, 1, Request::Stop);
    }

    let reasons = vec!["host:1: group 8 is not started on server 1".into()];
    let expected = IncompleteBackup::Unavailable { group: SECOND, reasons, other_stopped_groups: vec![THIRD] };
    assert_eq!(cluster.back_up(plan(&[1])).error(), expected);

    for plan in [Plan { except: vec![SECOND, THIRD], ..plan(&[1]) }, Plan { groups: vec![GROUP], ..plan(&[1]) }] {
        assert_eq!(cluster.back_up(plan).report().omitted, [SECOND, THIRD]);
    }
    let unknown = Plan { groups: vec![GROUP, GroupId(99)], ..plan(&[1]) };
    assert_eq!(cluster.back_up(unknown).error(), IncompleteBackup::UnknownGroup(GroupId(99)));
}

#[test]
fn a_missing_member_and_a_group_that_waits_for_it_do_not_fail_the_backup() {
    let mut cluster = Cluster::new(3);
    cluster.kill(3);
    for id in [1, 2] {
        cluster.try_start(id, SECOND, bootstrap(1..=3));
    }

    let taken = cluster.back_up(plan(&[3, 2, 1]));
    assert_eq!((taken.included(), taken.report().omitted), (vec![GROUP], vec![]));
    assert_eq!(taken.report().unchecked, ["host:3"]);
}

#[test]
fn a_backup_fails_if_the_silent_servers_could_have_other_groups() {
    let mut cluster = Cluster::new(3);
    assert_eq!(cluster.back_up(plan(&[4, 1])).report().unchecked, ["host:4"]);
    assert!(matches!(cluster.back_up(plan(&[1, 4, 5])).error(), IncompleteBackup::Unreachable { .. }));
    assert_eq!(cluster.back_up(Plan { groups: vec![GROUP], ..plan(&[1, 4, 5]) }).included(), [GROUP]);

    cluster.kill(2);
    cluster.kill(3);
    assert!(matches!(cluster.back_up(plan(&[1])).error(), IncompleteBackup::Unreachable { .. }));
}

#[test]
fn a_backup_covers_more_groups_than_fit_in_one_response() {
    let mut cluster = Cluster::with_groups(1, 300, |_, _| {});
    let [deleted, last] = [255, 299].map(|at| cluster.group_ids()[at]);
    cluster.request_in(deleted, 1, Request::Delete);
    cluster.reopen(1, Vec::new());
    cluster.try_start(1, last, StartMode::Restart);

    let report = cluster.back_up(Plan { groups: vec![last], ..plan(&[1]) }).report();
    assert_eq!((report.omitted.len(), report.deleted[0].0), (298, deleted));
}

#[test]
fn a_group_that_is_deleted_during_the_backup_stays_deleted() {
    let mut cluster = Cluster::with_groups(1, 3, |_, _| {});
    cluster.request_in(THIRD, 1, Request::Delete);
    let taken = cluster.begin_large_backup(&[1]);
    cluster.request_in(GROUP, 1, Request::Delete);

    let taken = cluster.run_backup(taken, usize::MAX);
    assert_eq!(taken.included(), [SECOND]);
    cluster.restore(&taken);
    for group in [GROUP, THIRD] {
        assert!(cluster.try_start(1, group, bootstrap([1])).unwrap().contains("deleted"));
    }
    assert_eq!(cluster.try_start(1, SECOND, bootstrap([1])), None);
}

#[test]
fn a_hung_member_is_abandoned_once_for_all_groups() {
    let mut cluster = Cluster::with_groups(3, 3, |_, _| {});
    cluster.delays.entry(3).or_default().snapshot_ms = 3_600_000;

    let (began, taken) = (cluster.now, cluster.back_up(plan(&[3, 2, 1])));
    assert_eq!(taken.included().len(), 3);
    assert!(taken.has_warned("server 3 did not provide group 7: it made no progress"));
    assert!(cluster.now.since(began) < 2 * TIMEOUT);
}

#[test]
fn a_backup_does_not_wait_for_a_server_that_is_not_a_member() {
    let mut cluster = Cluster::new(3);
    let (leader, removed, _) = cluster.roles();
    cluster.cut_off(removed);
    cluster.request_in(GROUP, leader, removal_of(removed));

    // The removed server's own log still lists it.
    let (began, taken) = (cluster.now, cluster.back_up(plan(&[removed, leader])));
    assert!(cluster.now.since(began) < TIMEOUT);
    assert_eq!(taken.included(), [GROUP]);
    assert_eq!(taken.warnings, [""; 0]);
}

#[test]
fn applying_commands_does_not_hide_a_stalled_snapshot() {
    let mut cluster = Cluster::new(1);
    cluster.snapshot_not_ready = Some(0);

    let (began, mut taken) = (cluster.now, Taken::new(plan(&[1])));
    while taken.result.is_none() {
        assert!(cluster.now.since(began) < 3 * TIMEOUT);
        cluster.propose_one(1, b"more");
        cluster.step_backup(&mut taken);
    }
    assert!(taken.error().to_string().contains("no progress"));
}

#[test]
fn a_slow_snapshot_that_makes_progress_is_not_abandoned() {
    let mut cluster = Cluster::new(1);
    (cluster.state_bytes, cluster.slow_reads) = (8 << 20, Some(Vec::new()));
    let timeout = Duration::from_millis(20);

    let (began, taken) = (cluster.now, cluster.back_up(Plan { timeout, piece_bytes: 1 << 20, ..plan(&[1]) }));
    assert!(taken.included() == [GROUP] && taken.warnings.is_empty() && cluster.now.since(began) > 5 * timeout);
}

#[test]
fn another_member_takes_over_in_the_middle_of_a_group() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    let taken = cluster.begin_large_backup(&[follower]);
    cluster.kill(follower);
    cluster.assert_applies(leader, b"new", 5);

    let taken = cluster.run_backup(taken, usize::MAX);
    let report = taken.report();
    assert!(report.bytes > report.groups[0].bytes + 5_000, "the backup should contain an abandoned copy");
    cluster.restore(&taken);
    assert_eq!(cluster.try_start(1, GROUP, StartMode::Restart), None);
    assert_eq!(cluster.status(1).snapshot_index, report.groups[0].position.index);
}

#[test]
fn a_member_keeps_its_snapshot_for_as_long_as_the_reader_pauses() {
    let mut cluster = Cluster::new(1);
    let mut taken = cluster.begin_large_backup(&[1]);
    let (file, until) = (cluster.snapshot_name(1), cluster.now + Duration::from_secs(150));
    cluster.assert_applies(1, b"new", 5);
    cluster.request_in(GROUP, 1, Request::Snapshot);
    while cluster.now < until {
        cluster.step_backup(&mut taken);
    }

    let taken = cluster.run_backup(taken, usize::MAX);
    assert!(taken.included() == [GROUP] && taken.warnings.is_empty());
    cluster.advance(62_000);
    assert_eq!(cluster.disk(1).content(&file), None);
}

#[test]
fn a_member_replaces_a_corrupt_snapshot_that_a_backup_finds() {
    let corruptions: [fn(&mut Disk, &FileName); 3] = [
        |disk, file| disk.flip_bits(file, 10_000, &[1]),
        |disk, file| disk.damage(file, |bytes| bytes.truncate(10_000)),
        |disk, file| disk.remove(file),
    ];

    for (count, corrupt) in [1, 3].into_iter().flat_map(|count| corruptions.map(|corrupt| (count, corrupt))) {
        let mut cluster = Cluster::new(count);
        let taken = cluster.begin_large_backup(&[1]);
        let file = cluster.snapshot_name(1);
        corrupt(cluster.disk(1), &file);

        let taken = cluster.run_backup(taken, usize::MAX);
        assert!(taken.included() == [GROUP] && taken.has_warned("server 1 did not provide"));
        cluster.advance(100);
        cluster.kill(1);
        cluster.start(1);
    }
}

#[test]
fn a_failed_snapshot_is_reported_to_the_backup() {
    let mut cluster = Cluster::new(1);
    cluster.snapshot_not_ready = Some(0);
    let requests = vec![(GROUP, OperatorRequest::HoldSnapshot { through: 1 })];
    let query = Query { address: "host:1".into(), server: None, requests, timeout: TIMEOUT };
    // The first request finds out that the group is not checked.
    cluster.execute_query(query.clone()).unwrap();
    cluster.execute_query(query).unwrap();
    cluster.handle(1, Event::Report { group: GROUP, report: Report::SnapshotFailed { message: "no memory".into() } });

    cluster.snapshot_not_ready = None;
    let taken = cluster.back_up(plan(&[1]));
    assert!(taken.included() == [GROUP] && taken.has_warned("failed to take a snapshot: no memory"));
}

#[test]
fn an_omitted_group_starts_empty_only_if_the_operator_allows_it() {
    let mut cluster = Cluster::with_groups(1, 2, |_, _| {});
    let mut taken = cluster.back_up(Plan { except: vec![SECOND], ..plan(&[1]) });

    // A backup of the restored cluster still lists the group.
    for _ in 0..2 {
        cluster.restore(&taken);
        assert_eq!(cluster.try_start(1, GROUP, bootstrap([1])), None);
        assert!(cluster.try_start(1, SECOND, bootstrap([1])).unwrap().contains("start_empty_groups=8"));
        taken = cluster.back_up(plan(&[1]));
    }

    for allowed in [vec![SECOND], vec![]] {
        cluster.reopen(1, allowed);
        assert_eq!(cluster.try_start(1, SECOND, bootstrap([1])), None);
        assert_eq!(cluster.leader_of(SECOND), Some(1));
    }
}

#[test]
fn servers_that_join_a_restored_server_do_not_bootstrap_an_omitted_group() {
    let mut cluster = Cluster::with_groups(3, 2, |_, _| {});
    let taken = cluster.back_up(Plan { except: vec![SECOND], ..plan(&[1]) });
    cluster.restore(&taken);
    cluster.try_start(1, GROUP, StartMode::Restart);
    for id in [2, 3] {
        cluster.reopen(id, Vec::new());
        cluster.try_start(id, GROUP, StartMode::Join { contacts: vec!["host:1".into()] });
    }

    cluster.kill(1);
    for id in [2, 3] {
        cluster.reopen(id, Vec::new());
        cluster.try_start(id, SECOND, bootstrap([2, 3]));
        cluster.request_in(SECOND, id, Request::Stop);
        assert_eq!(cluster.try_start(id, SECOND, bootstrap([2, 3])), None);
    }
    let obstacle = cluster.endpoint(2).group_status(SECOND).unwrap().not_bootstrapped;
    assert!(obstacle.is_some_and(|text| text.contains("omitted group 8")));

    let settings = Settings { start_empty_groups: vec![SECOND], ..default_settings() };
    cluster.handle(2, Event::Configure(settings.into()));
    cluster.advance(1_500);
    assert!(cluster.leader_of(SECOND).is_some());
}

#[test]
fn a_restored_group_does_not_start_empty_on_its_own_servers() {
    for is_running in [false, true] {
        let mut cluster = Cluster::with_groups(3, 2, |_, _| {});
        let taken = cluster.back_up(plan(&[1]));
        cluster.restore(&taken);
        cluster.try_start(1, GROUP, StartMode::Restart);
        if is_running {
            cluster.try_start(1, SECOND, StartMode::Restart);
        }

        // Only server 3 ever hears from the restored server, but server 2 would create the bootstrap entry.
        cluster.reopen(2, Vec::new());
        cluster.reopen(3, Vec::new());
        cluster.try_start(3, GROUP, bootstrap([1, 3]));
        for id in [2, 3] {
            cluster.try_start(id, SECOND, bootstrap([2, 3]));
        }
        cluster.advance(3_000);
        for id in [2, 3] {
            assert_eq!(cluster.endpoint(id).group_status(SECOND).unwrap().lineage, None, "server {id}");
        }
    }
}

#[test]
fn a_backup_warns_about_servers_that_still_run_the_group_from_before_a_recovery() {
    let mut cluster = Cluster::new(3);
    cluster.wait_for_leader();
    assert!(cluster.back_up(plan(&[1, 2, 3])).warnings.is_empty());

    cluster.kill(1);
    cluster.recover(1);
    // The others would stop if they could reach the recovered server.
    cluster.names.insert("host:1".into(), 99);
    cluster.start(1);
    cluster.advance(2_000);
    let taken = cluster.back_up(plan(&[1, 2, 3]));
    assert_eq!(taken.included(), [GROUP]);
    assert!(taken.has_warned("server 2 is still running group") && !taken.has_warned("server 1 is"));
}

// ---- confirmation ----

impl Taken {
    /// The version of the manifest.
    fn format(&self) -> u8 {
        self.output[self.output.windows(8).rposition(|magic| magic == b"raftlist").expect("a manifest") + 8]
    }
}

fn pair_with_digests(digests: [u64; 2]) -> Cluster {
    let mut cluster = Cluster::with_witness(1, |settings| settings.log_target_bytes = 8 << 20);
    cluster.digests = [(1, Some(digests[0])), (2, Some(digests[1]))].into();
    cluster.assert_applies(1, b"command", 100);
    cluster
}

#[test]
fn a_backup_does_not_take_the_state_of_a_faulty_member() {
    for is_leader_faulty in [false, true] {
        let mut cluster = Cluster::with_digest_time(3, 0);
        let (leader, follower, other) = cluster.roles();
        let faulty = if is_leader_faulty { leader } else { follower };
        cluster.digests.insert(faulty, Some(8));
        cluster.assert_applies(leader, b"command", 100);

        let taken = cluster.back_up(plan(&[faulty, other]));
        assert!(taken.has_warned(&format!("server {faulty} did not provide")), "{:?}", taken.warnings);
        assert_eq!((taken.included(), taken.report().unconfirmed, taken.format()), (vec![GROUP], vec![], 2));
    }
}

#[test]
fn a_backup_fails_if_the_replicas_disagree_without_a_majority() {
    let error = pair_with_digests([7, 8]).back_up(plan(&[1, 2])).error();
    assert!(error.to_string().contains("no state has a majority"), "{error}");
}

#[test]
fn a_backup_that_too_few_replicas_confirm_is_marked_and_can_be_restored() {
    let mut cluster = pair_with_digests([7, 7]);
    cluster.kill(2);
    cluster.advance(1_000);

    let taken = cluster.back_up(plan(&[1, 3]));
    assert!(taken.has_warned("unconfirmed"));
    assert_eq!((taken.report().unconfirmed, taken.format()), (vec![GROUP], 3));

    cluster.start(2);
    cluster.advance(1_000);
    assert_eq!(cluster.back_up(plan(&[1, 3])).report().unconfirmed, []);
    cluster.restore(&taken);
}

#[test]
fn repeated_backups_of_an_idle_group_write_nothing() {
    let mut cluster = Cluster::with_digest_time(3, 0);
    let (leader, follower, _) = cluster.roles();
    cluster.assert_applies(leader, b"command", 100);
    let first = cluster.back_up(plan(&[follower])).report();
    let last = cluster.status(leader).last_index;

    cluster.advance(60_000);
    assert_eq!(cluster.back_up(plan(&[follower])).report().groups, first.groups);
    assert_eq!(cluster.status(leader).last_index, last);
}

#[test]
fn a_backup_does_not_start_a_check_without_a_cheap_digest() {
    for digest in [None, Some(7)] {
        let mut cluster = Cluster::with_digest_time(3, 200);
        cluster.digests = (1..=3).map(|id| (id, digest)).collect();
        let (leader, follower, _) = cluster.roles();
        let last = cluster.status(leader).last_index;
        for source in [follower, leader] {
            let taken = cluster.back_up(plan(&[source]));
            assert_eq!((taken.format(), taken.warnings), (2, vec![]));
        }
        assert_eq!((cluster.status(leader).last_index, cluster.digested.len()), (last, 1));
    }
}

#[test]
fn small_groups_are_backed_up_together_without_storing_snapshots() {
    let mut cluster = Cluster::with_groups(3, 100, |_, _| ());
    cluster.advance(2_000);
    for group in cluster.group_ids() {
        cluster.propose_in(group, 1, &[b"before"]);
    }
    cluster.advance(100);

    let began = cluster.now;
    let taken = cluster.back_up(Plan { piece_bytes: 10_000, ..plan(&[1]) });
    assert_eq!((taken.included(), &taken.warnings[..]), (cluster.group_ids(), &[][..]));
    assert!(cluster.now < began + Duration::from_secs(1), "each wait takes 50 ms here, and is shared by many groups");
    for group in taken.report().groups {
        let endpoint = cluster.endpoint(1);
        assert_eq!(group.revision, endpoint.group_status(group.group).unwrap().applied_revision);
        assert_eq!(endpoint.shared.log.storage.snapshot(group.group), None);
    }
    cluster.restore(&taken);
}

#[test]
fn a_state_that_outgrows_the_memory_is_stored_after_all() {
    let mut cluster = Cluster::with_groups(3, 3, |_, _| ());
    cluster.advance(2_000);
    cluster.state_bytes = 100_000;

    let taken = cluster.back_up(Plan { piece_bytes: 1 << 20, ..plan(&[1]) });
    assert_eq!((taken.included(), &taken.warnings[..]), (cluster.group_ids(), &[][..]));
    for group in cluster.group_ids() {
        assert!(cluster.endpoint(1).shared.log.storage.snapshot(group).is_some());
    }
}

#[test]
fn a_member_that_has_not_seen_a_check_yet_does_not_vouch_for_its_state() {
    let mut cluster = Cluster::with_settings(3, |_, settings| settings.default_consistency_checks = true);
    cluster.advance(2_000);
    (1..=3).for_each(|id| cluster.kill(id));
    cluster.start(1);

    let requests = vec![(GROUP, OperatorRequest::HoldSnapshot { through: 1 })];
    let query = Query { address: "host:1".into(), server: None, requests, timeout: TIMEOUT };
    let is_unconfirmed = (0..200).find_map(|_| {
        cluster.advance(100);
        match cluster.execute_query(query.clone()).unwrap()[0] {
            OperatorAnswer::Held { is_unconfirmed, .. } => Some(is_unconfirmed),
            _ => None,
        }
    });
    assert_eq!(is_unconfirmed, Some(true));
}
