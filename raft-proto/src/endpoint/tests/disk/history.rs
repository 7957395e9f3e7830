//! Tests for the retained history, reading the log, and point-in-time recovery.

use super::super::*;
use super::offline;
use crate::apply::sessions::{Decision, Sessions};
use crate::offline::{
    HistoryRecord, HistoryRecordKind, LogReader, Recovery, RecoveryRefusal, RecoveryRequest, RewindRequest,
};
use crate::storage::{GroupHistory, Record, Storage};
use crate::stored::BootstrapEntry;
use crate::types::{
    BlockingDisk, DiskDone, DiskError, DiskStep, FileName, Format, Identity, Member, PortableSession, Position,
    ReadFiles, RecoveryOptions, Revision, SessionId, SessionKey, WallTime,
};

const HOUR_S: u64 = 3600;
const OTHER: GroupId = GroupId(GROUP.0 + 1);

/// A disk that stops working after some operations, as if the process had been killed.
struct Failing<'a> {
    disk: &'a mut Disk,
    left: usize,
}

impl ReadFiles for Failing<'_> {
    fn list(&mut self) -> Result<Vec<(FileName, u64)>, DiskError> {
        self.disk.list()
    }

    fn read(&mut self, file: &FileName, offset: u64, length: usize) -> Result<Bytes, DiskError> {
        ReadFiles::read(self.disk, file, offset, length)
    }
}

impl BlockingDisk for Failing<'_> {
    fn execute(&mut self, _: DiskWorkId, work: DiskWork) -> Result<DiskDone, DiskError> {
        let killed = || DiskError { action: "write", file: FileName(".".into()), message: "killed".into() };
        self.left = self.left.checked_sub(1).ok_or_else(killed)?;
        self.disk.perform(work)
    }
}

impl Cluster {
    /// One server with two groups and small segments, which retains a day of history within this many bytes.
    fn with_history(bytes: u64) -> Self {
        let mut cluster = Self::with_groups(1, 2, |_, settings| {
            (settings.segment_bytes, settings.log_target_bytes) = (64 << 10, 256 << 10);
            (settings.history_retention, settings.max_history_bytes) = (Some(Duration::from_secs(24 * HOUR_S)), bytes);
        });
        cluster.set_hour(0);
        cluster.commit_in(OTHER, b"other");
        cluster
    }

    fn set_hour(&mut self, hour: u64) {
        let now = self.now;
        self.endpoint(1).set_wall_clock(now, WallTime((500_000 + hour) * HOUR_S * 1_000_000_000));
        self.commit_in(OTHER, b"other");
    }

    /// Commits a command and returns its revision.
    fn commit_in(&mut self, group: GroupId, command: &[u8]) -> Revision {
        self.propose_in(group, 1, &[command]);
        self.advance(5);
        self.endpoint(1).group_status(group).expect("a group").applied_revision
    }

    /// Writes enough to fill a few segments, and takes a snapshot.
    fn write_and_snapshot(&mut self) {
        for _ in 0..8 {
            self.commit_in(GROUP, &[b'x'; 10_000]);
        }
        self.submit(1, Request::Snapshot);
        self.advance(20);
    }

    fn restart_after_kill(&mut self) {
        self.kill(1);
        self.start(1);
        self.wait_for_leader();
        self.advance(1_000);
    }

    /// The names and total size of the retired files that contain `part`.
    fn retired(&mut self, part: &str) -> (usize, u64) {
        let files = self.disk(1).list().expect("a directory");
        let files = files.iter().filter(|(file, _)| file.0.starts_with("history-") && file.0.contains(part));
        (files.clone().count(), files.map(|(_, bytes)| bytes).sum())
    }

    fn rewind(&mut self, before: Revision, max_operations: usize) -> Result<Revision, RecoveryRefusal> {
        let (options, newest_format) = (RecoveryOptions::default(), Format::NEWEST);
        let request = RewindRequest { group: GROUP, before, options, clock: WallTime(0), newest_format };
        let seed = [max_operations as u8; 32];
        let mut disk = Failing { disk: self.disk(1), left: max_operations };
        Ok(Recovery::rewind(&mut disk, &request, seed)?.run(&mut disk)?.revision)
    }

    /// Whether a copy of the directory could be rewound to just before this revision.
    fn reaches(&mut self, revision: Revision) -> bool {
        let original = self.disk(1).clone();
        let result = self.rewind(revision, usize::MAX);
        *self.disk(1) = original;
        assert!(matches!(result, Ok(_) | Err(RecoveryRefusal::NotInHistory { .. })), "{result:?}");
        result.is_ok()
    }

    /// The short commands that server 1 has applied since it started, except for those of the other group.
    fn short_commands(&self) -> Vec<&[u8]> {
        self.applied(1).into_iter().filter(|command| command.len() < 100 && *command != b"other").collect()
    }

    fn log(&mut self) -> Vec<HistoryRecord> {
        read_history(self.disk(1))
    }
}

fn read_history(disk: &mut Disk) -> Vec<HistoryRecord> {
    let mut reader = LogReader::open(disk, GROUP, 0).expect("a history");
    std::iter::from_fn(|| reader.next_record(disk).expect("an intact log")).collect()
}

/// Returns a stopped server that made a mistake between two snapshots and took more snapshots afterward, and the
/// mistake's revision.
fn after_a_mistake() -> (Cluster, Revision) {
    let mut cluster = Cluster::with_history(8 << 20);
    cluster.commit_in(GROUP, b"in the base");
    cluster.write_and_snapshot();
    cluster.commit_in(GROUP, b"kept");
    let mistake = cluster.commit_in(GROUP, b"mistake");
    for _ in 0..3 {
        cluster.commit_in(GROUP, b"later");
        cluster.write_and_snapshot();
    }
    cluster.kill(1);
    (cluster, mistake)
}

#[test]
fn a_group_is_rewound_to_before_a_mistake_however_many_snapshots_follow() {
    let (mut cluster, mistake) = after_a_mistake();
    assert_eq!(cluster.retired("snapshot").0, 1, "later snapshots can be replayed from the first");
    let last = cluster.log().last().expect("a command").revision;

    let revision = cluster.rewind(mistake, usize::MAX).unwrap();
    assert!(revision > last, "revisions are never reused");
    cluster.start(1);
    cluster.wait_for_leader();
    assert_eq!(cluster.commit_in(GROUP, b"new"), revision + 1);
    assert_eq!(cluster.short_commands(), [&b"kept"[..], b"new"]);
    assert!(cluster.applied(1).contains(&&b"other"[..]), "the other group is unaffected");

    let kinds: Vec<_> = cluster.log().iter().rev().take(3).map(|record| record.kind).collect();
    assert_eq!(kinds, [HistoryRecordKind::Command, HistoryRecordKind::Recovery, HistoryRecordKind::Command]);
}

/// The build that made the mistake may be unable to replay what an earlier build applied.
#[test]
fn a_rewind_does_not_replay_more_than_the_last_restart_did() {
    let mut cluster = Cluster::with_history(8 << 20);
    cluster.write_and_snapshot();
    cluster.commit_in(GROUP, b"removed in the next build");
    cluster.write_and_snapshot();
    cluster.restart_after_kill();

    cluster.commit_in(GROUP, b"kept");
    let mistake = cluster.commit_in(GROUP, b"mistake");
    cluster.write_and_snapshot();
    cluster.restart_after_kill();
    cluster.kill(1);

    cluster.rewind(mistake, usize::MAX).unwrap();
    cluster.start(1);
    cluster.wait_for_leader();
    assert_eq!(cluster.short_commands(), [b"kept"]);
}

#[test]
fn optional_snapshots_yield_before_the_history_is_shortened() {
    let mut cluster = Cluster::with_history(256 << 10);
    let mistake = cluster.commit_in(GROUP, b"mistake");
    let mut counts = Vec::new();
    while cluster.reaches(mistake) {
        cluster.commit_in(GROUP, b"later");
        cluster.submit(1, Request::Snapshot);
        cluster.advance(20);
        cluster.restart_after_kill();
        counts.push(cluster.retired("optional").0);
    }
    assert!(counts.iter().any(|&count| count > 2), "{counts:?}");
    assert!(counts.last() <= Some(&1), "only a snapshot that was retired just now may remain: {counts:?}");
}

#[test]
fn a_corrupt_history_does_not_cost_a_server() {
    let (mut cluster, mistake) = after_a_mistake();
    for file in cluster.disk(1).names().iter().filter(|file| file.0.starts_with("history-")) {
        if let Some(offset) = cluster.disk(1).content(file).unwrap().windows(4).position(|bytes| bytes == b"kept") {
            cluster.disk(1).flip_bits(file, offset as u64, &[1]);
        }
    }

    let message = cluster.rewind(mistake, usize::MAX).unwrap_err().to_string();
    assert!(message.contains("another member") && !message.contains("replace this server"), "{message}");
    cluster.start(1);
    cluster.wait_for_leader();
    cluster.commit_in(GROUP, b"new");
}

#[test]
fn a_gap_in_the_history_is_reported() {
    let (mut cluster, _) = after_a_mistake();
    let disk = cluster.disk(1);
    assert_eq!(GroupHistory::read(disk, GROUP).unwrap().gap, None);

    let is_retired = |file: &FileName| file.0.starts_with("history-") && file.0.contains("segment");
    let mut segments = Vec::from_iter(disk.names().into_iter().filter(is_retired));
    segments.sort_by_key(|file| file.0[file.0.find("segment").unwrap()..].to_owned());
    disk.perform(DiskWork::Job(vec![DiskStep::Remove { file: segments[1].clone() }])).unwrap();
    assert_eq!(GroupHistory::read(disk, GROUP).unwrap().gap.as_ref(), segments.first());
}

#[test]
fn a_rewound_group_does_not_start_on_application_state_that_includes_the_mistake() {
    let (mut cluster, mistake) = after_a_mistake();
    cluster.rewind(mistake, usize::MAX).unwrap();
    cluster.run(1, 1, cluster.settings[&1].clone(), [9; 32]);
    cluster.server(1).refusals = Some(Vec::new());

    for applied in [mistake + 5, mistake, mistake - 1] {
        let (mode, versions) = (StartMode::Restart, Default::default());
        cluster.handle(1, Event::StartGroup { group: GROUP, mode, applied, abilities: versions });
        cluster.advance(100);
        assert_eq!(cluster.endpoint(1).group_status(GROUP).is_some(), applied < mistake);
    }
}

#[test]
fn a_group_is_rewound_to_before_its_first_snapshot_and_then_again() {
    let (mut cluster, mistake) = after_a_mistake();
    cluster.rewind(mistake, usize::MAX).unwrap();
    cluster.start(1);
    cluster.wait_for_leader();
    for _ in 0..5 {
        cluster.write_and_snapshot();
    }
    let second = cluster.commit_in(GROUP, b"second mistake");
    cluster.kill(1);
    assert!(!cluster.reaches(mistake), "it is no longer part of the log");
    assert!(cluster.reaches(second));

    let after_first = cluster.log()[1].revision;
    cluster.rewind(after_first, usize::MAX).unwrap();
    cluster.start(1);
    cluster.wait_for_leader();
    assert_eq!(cluster.short_commands(), [b"in the base"]);
}

#[test]
fn an_interrupted_rewind_never_starts_with_part_of_the_log_and_can_be_repeated() {
    let (mut cluster, mistake) = after_a_mistake();
    let (original, mut refusals) = (cluster.disk(1).clone(), 0);
    let commands = |cluster: &mut Cluster| Vec::from_iter(cluster.log().into_iter().map(|record| record.data));
    let all = commands(&mut cluster);

    for operations in 0.. {
        *cluster.disk(1) = original.clone();
        if cluster.rewind(mistake, operations).is_ok() {
            break;
        }

        // A server that started would discard the history, without which the rewind cannot be repeated.
        let is_done = cluster.log().iter().any(|record| record.kind == HistoryRecordKind::Recovery);
        let report = crate::offline::inspect(cluster.disk(1)).unwrap();
        let is_unfinished =
            report.groups.iter().any(|group| group.standing == crate::stored::Standing::RewindUnfinished);
        let refusal = cluster.open(1, 1, cluster.settings[&1].clone(), [9; 32]).err().map(|error| error.to_string());
        assert_eq!(refusal.is_some_and(|it| it.contains("was interrupted")), is_unfinished, "{operations}");
        refusals += usize::from(is_unfinished);

        if is_unfinished {
            // A quorum recovery of another group must not advise the operator to start the server either.
            let request = RecoveryRequest { server: ServerId(1), group: OTHER, ..offline::request() };
            let refusal = Recovery::open(cluster.disk(1), &request, [9; 32]).unwrap_err();
            assert_eq!(refusal, RecoveryRefusal::Unfinished { group: GROUP });
        } else {
            let interrupted = cluster.disk(1).clone();
            cluster.start(1);
            cluster.advance(1_000);
            assert!(cluster.status(1).applied_revision > mistake, "{operations}");
            cluster.kill(1);
            *cluster.disk(1) = interrupted;
        }
        if !is_done {
            assert_eq!(commands(&mut cluster), all, "{operations}");
            cluster.rewind(mistake, usize::MAX).unwrap();
        }

        cluster.start(1);
        cluster.wait_for_leader();
        assert_eq!(cluster.short_commands(), [b"kept"], "{operations}");
        cluster.kill(1);
    }
    assert!(refusals > 0);
}

#[test]
fn a_rewind_does_not_start_from_a_snapshot_that_the_log_never_recorded() {
    let mut cluster = Cluster::with_history(8 << 20);
    cluster.commit_in(GROUP, b"kept");
    let without_snapshot = cluster.disk(1).clone();
    cluster.submit(1, Request::Snapshot);
    cluster.advance(20);
    let file = cluster.disk(1).names().into_iter().find(|file| file.0.starts_with("snapshot-")).unwrap();
    let data = Bytes::copy_from_slice(cluster.disk(1).content(&file).unwrap());

    // The server stops after the file is complete, but before its mark is written to the log.
    cluster.kill(1);
    *cluster.disk(1) = without_snapshot;
    cluster.start(1);
    cluster.wait_for_leader();
    let mistake = cluster.commit_in(GROUP, b"mistake");
    cluster.kill(1);
    cluster.disk(1).perform(DiskWork::Job(vec![DiskStep::Create { file, data }])).unwrap();

    cluster.rewind(mistake, usize::MAX).unwrap();
    cluster.start(1);
    cluster.wait_for_leader();
    assert_eq!(cluster.short_commands(), [b"kept"]);
}

#[test]
fn a_restored_group_is_rewound_past_later_snapshots() {
    let mut cluster = Cluster::with_history(8 << 20);
    cluster.commit_in(GROUP, b"in the backup");
    cluster.back_up_and_restore();
    for group in [GROUP, OTHER] {
        cluster.start_group(1, group, StartMode::Restart);
    }
    cluster.wait_for_leader();

    let mistake = cluster.commit_in(GROUP, b"mistake");
    for _ in 0..3 {
        cluster.write_and_snapshot();
    }
    assert!(cluster.reaches(mistake));
}

#[test]
fn the_history_starts_over_when_a_member_catches_up_by_snapshot() {
    let mut cluster = Cluster::with_groups(3, 1, |_, settings| {
        (settings.segment_bytes, settings.log_target_bytes) = (64 << 10, 256 << 10);
        (settings.history_retention, settings.max_history_bytes) = (Some(Duration::from_secs(24 * HOUR_S)), 8 << 20);
    });
    let leader = cluster.wait_for_leader();
    let follower = leader % 3 + 1;
    let commit_and_snapshot = |cluster: &mut Cluster, command: &[u8], id| {
        cluster.assert_applies(cluster.leader().expect("a leader"), command, 200);
        cluster.submit(id, Request::Snapshot);
        cluster.advance(200);
    };
    for _ in 0..2 {
        commit_and_snapshot(&mut cluster, b"early", follower);
    }

    cluster.kill(follower);
    let others = [leader, follower % 3 + 1];
    for id in others.repeat(10) {
        commit_and_snapshot(&mut cluster, &[b'x'; 40_000], id);
    }
    // A restart empties the caches, from which the missing entries could otherwise be sent.
    for id in others {
        cluster.kill(id);
        cluster.start(id);
    }
    cluster.advance(2_000);
    cluster.start(follower);
    cluster.advance(3_000);
    let received = cluster.status(follower).snapshot_index;
    assert!(received > 20);
    for _ in 0..3 {
        commit_and_snapshot(&mut cluster, b"late", follower);
    }

    let bases = GroupHistory::read(cluster.disk(follower), GROUP).unwrap().bases();
    assert_eq!(bases[0].as_ref().map(|base| base.head.position.index), Some(received));
}

#[test]
fn the_history_covers_the_whole_period_and_then_expires() {
    let mut cluster = Cluster::with_history(64 << 20);
    let mut revisions = Vec::new();
    for hour in (0..72).step_by(6) {
        cluster.set_hour(hour);
        revisions.push(cluster.commit_in(GROUP, b"mistake"));
        cluster.write_and_snapshot();

        let a_day_ago = revisions[revisions.len().saturating_sub(5)];
        assert!(cluster.reaches(a_day_ago), "at hour {hour}");
        assert!(cluster.retired("snapshot").0 <= 4);
    }
    assert!(!cluster.reaches(revisions[1]));

    // The age of the files survives a restart.
    cluster.kill(1);
    cluster.start(1);
    cluster.wait_for_leader();
    cluster.set_hour(72);
    assert!(cluster.reaches(revisions[8]));
    cluster.set_hour(110);
    assert!(cluster.retired("").0 <= 1, "only a segment that was retired just now may remain");
}

#[test]
fn the_history_stays_within_its_budget_and_always_has_a_base() {
    const BUDGET: u64 = 1 << 20;
    let mut cluster = Cluster::with_history(BUDGET);
    let first = cluster.commit_in(GROUP, b"first");
    for _ in 0..20 {
        let mistake = cluster.commit_in(GROUP, b"mistake");
        cluster.write_and_snapshot();
        assert!(cluster.retired("").1 <= BUDGET);
        assert!(cluster.reaches(mistake));
    }
    assert!(cluster.retired("").1 > BUDGET / 2);
    assert!(!cluster.reaches(first));
}

#[test]
fn the_history_leaves_as_much_disk_space_as_it_uses() {
    const CAPACITY: u64 = 2 << 20;
    let mut cluster = Cluster::with_history(64 << 20);
    cluster.disk(1).set_capacity(Some(CAPACITY));
    for _ in 0..20 {
        cluster.write_and_snapshot();
        assert!(cluster.retired("").1 <= CAPACITY / 2);
    }
    assert!(cluster.retired("").1 > CAPACITY / 8);
}

#[test]
fn by_default_the_history_uses_a_tenth_of_the_available_space_and_follows_it() {
    const CAPACITY: u64 = 8 << 20;
    let mut cluster = Cluster::with_history(Settings::default().max_history_bytes);
    cluster.disk(1).set_capacity(Some(CAPACITY));
    for _ in 0..20 {
        let mistake = cluster.commit_in(GROUP, b"mistake");
        cluster.write_and_snapshot();
        assert!(cluster.retired("").1 <= CAPACITY / 10);
        assert!(cluster.reaches(mistake));
    }
    assert!(cluster.retired("").1 > CAPACITY / 20);

    // The application takes most of the disk while the server is idle, and later frees it again.
    let leave_free = |cluster: &mut Cluster, bytes: u64, second: u64| {
        cluster.disk(1).set_capacity(Some(bytes));
        let now = cluster.now;
        cluster.endpoint(1).set_wall_clock(now, WallTime((500_000 * HOUR_S + second) * 1_000_000_000));
        cluster.advance(1_000);
    };
    leave_free(&mut cluster, CAPACITY / 8, 1);
    assert!((1..CAPACITY / 40).contains(&cluster.retired("").1));
    leave_free(&mut cluster, 0, 2);
    assert!(cluster.retired("").1 < CAPACITY / 400);

    leave_free(&mut cluster, CAPACITY, 3);
    for _ in 0..5 {
        cluster.write_and_snapshot();
    }
    assert!(cluster.retired("").1 > CAPACITY / 20);
}

#[test]
fn the_history_yields_before_a_write_fails() {
    let mut cluster = Cluster::with_history(64 << 20);
    for _ in 0..10 {
        cluster.write_and_snapshot();
    }
    cluster.disk(1).set_capacity(Some(0));

    for _ in 0..20 {
        cluster.assert_applies(1, &[b'x'; 10_000], 5);
    }
    let is_about_space = |event: &HostEvent| format!("{event:?}").contains("no space");
    assert!(!cluster.server(1).host_events.iter().any(is_about_space));
}

#[test]
fn deleting_a_group_removes_its_retired_snapshots() {
    let mut cluster = Cluster::with_history(8 << 20);
    cluster.write_and_snapshot();
    cluster.write_and_snapshot();
    assert_eq!(cluster.retired("snapshot").0, 1);
    cluster.submit(1, Request::Delete);
    cluster.advance(100);
    assert_eq!(cluster.retired("snapshot").0, 0);
}

#[test]
fn the_log_marks_duplicates_and_entries_that_may_not_be_committed() {
    let mut disk = Disk::default();
    let (mut storage, _) = Storage::open(offline::options(), &mut disk, [1; 32]).unwrap();
    let members = vec![Member::voter(offline::ME, Identity([1; 16]), "host:1".into())];
    let first = BootstrapEntry::of_members(&cluster_id(), GROUP, members, &GroupSettings::default(), 0).to_entry();

    let (mut entries, mut sessions) = (vec![first.clone()], Sessions::default());
    sessions.admit(vec![first], 0);
    let mut append = |new: NewEntry| {
        let last = entries.last().expect("the bootstrap entry");
        let entry = Entry::numbered(Position { term: 1, index: last.index + 1 }, LogTime(0), last.last_revision, new);
        entries.push(entry.clone());
        sessions.admit(vec![entry], 0).0.decision(0)
    };
    let Decision::Opened { session, .. } = append(NewEntry::session_open()) else { panic!("no session") };
    let key = PortableSession::new(session).next_key();
    append(NewEntry::command(Some(&key), b"once"));
    append(NewEntry::command(Some(&key), b"once"));
    append(NewEntry::command(Some(&SessionKey { session: SessionId(7), ..key }), b"no session"));
    append(NewEntry::command(None, b"alone"));

    storage.append(Record::Entries { group: GROUP, entries });
    storage.append(Record::Commit { group: GROUP, index: 5 });
    while storage.durable_index(GROUP) < 6 {
        storage.write_next();
        for (id, work) in storage.take_work() {
            storage.complete(id, disk.perform(work));
        }
    }

    let log = read_history(&mut disk);
    let found: Vec<_> = log.iter().map(|record| (&record.data[..], record.kind, record.is_committed)).collect();
    let expected: [(&[u8], _, _); 4] = [
        (b"once", HistoryRecordKind::Command, true),
        (b"once", HistoryRecordKind::Duplicate, true),
        (b"no session", HistoryRecordKind::Skipped, true),
        (b"alone", HistoryRecordKind::Command, false),
    ];
    assert_eq!(found, expected);
}
