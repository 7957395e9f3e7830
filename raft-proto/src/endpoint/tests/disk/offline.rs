//! Tests for offline recovery from quorum loss, using an in-memory disk that can fail at any step.

use bytes::Bytes;

use crate::codec;
use crate::endpoint::MemberSpec;
use crate::endpoint::tests::cluster_id;
use crate::memory_disk::{self, Disk, Ending};
use crate::offline::{GroupReport, Recovered, Recovery, RecoveryRefusal, RecoveryRequest, inspect};
use crate::raft::Directory;
use crate::storage::{Record, Storage, StorageError, StorageOptions};
use crate::stored::{BootstrapEntry, lineage_of};
use crate::types::{
    ClusterId, Configuration, DiskStep, DiskWork, DiskWorkId, Entry, EntryKind, GroupId, GroupSettings, HardState,
    Identity, LogTime, MAX_REVISION_FLOOR, MAX_TERM, Member, MemberRole, Position, Priority, QuorumRecovery, ReadFiles,
    RecoveryOptions, ResourceShortage, ServerId, TERMS_PER_AGE, Term, WallTime,
};

pub(in crate::endpoint::tests) const LOST: GroupId = GroupId(1);
pub(in crate::endpoint::tests) const OTHER: GroupId = GroupId(2);
pub(in crate::endpoint::tests) const ME: ServerId = ServerId(2);
/// The last log position of the group that lost its quorum.
const LAST: Position = Position { term: 5, index: 9 };

pub(in crate::endpoint::tests) fn request() -> RecoveryRequest {
    RecoveryRequest {
        cluster: cluster_id(),
        server: ME,
        group: LOST,
        last: LAST,
        options: RecoveryOptions::default(),
        clock: WallTime(1000 << 50),
    }
}

pub(in crate::endpoint::tests) fn options() -> StorageOptions {
    StorageOptions {
        newest_format: crate::types::Format::NEWEST,
        first_segment_bytes: u64::MAX,
        cluster: cluster_id(),
        server: ME,
        is_witness: false,
        segment_bytes: 64 << 10,
        planned_bytes: u64::MAX,
        batch_bytes: 16 << 10,
        ignores_refusal: false,
        tail_bytes: 1 << 20,
    }
}

/// Recovers a group on a disk that completes all work immediately.
pub(in crate::endpoint::tests) fn recover_on(disk: &mut Disk, request: &RecoveryRequest, seed: [u8; 32]) -> Recovered {
    Recovery::open(disk, request, seed).expect("a group that can be recovered").run(disk).expect("it succeeds")
}

/// A disk and its pending work.
#[derive(Default)]
struct BusyDisk {
    disk: Disk,
    io_queues: memory_disk::IoQueues,
    /// Steps taken.
    steps: usize,
}

impl BusyDisk {
    fn submit(&mut self, work: Vec<(DiskWorkId, DiskWork)>) {
        for (id, work) in work {
            self.io_queues.submit(&self.disk, id, work);
        }
    }

    /// Advances the disk by one step. Returns the completed work, if any.
    fn step(&mut self, random: &mut fastrand::Rng) -> Option<(DiskWorkId, Ending)> {
        self.steps += 1;
        if self.io_queues.is_writing_log() && (!self.io_queues.has_job() || random.bool()) {
            return self.io_queues.complete_log_write(&mut self.disk, random);
        }
        let (id, _, ending) = self.io_queues.step_job(&mut self.disk).expect("there is work");
        Some((id, ending?))
    }

    /// Returns the disk as a process crash or power failure at this point would leave it.
    fn crash(mut self, is_power_cut: bool, random: &mut fastrand::Rng) -> Disk {
        if is_power_cut {
            self.io_queues.cut_power(&mut self.disk, random);
        } else {
            self.io_queues.kill(&mut self.disk, random);
        }
        self.disk
    }
}

fn configuration(identity: Identity) -> Configuration {
    let member = |id: u64| Member {
        id: ServerId(id),
        role: if id == 4 { MemberRole::Learner } else { MemberRole::Voter },
        priority: Priority(1),
        is_witness: false,
        identity: if id == ME.0 { identity } else { Identity([id as u8; 16]) },
        address: format!("host:{id}"),
        metadata: vec![id as u8],
        name: None,
    };

    Configuration {
        members: (1..=4).map(member).collect(),
        outgoing_voters: vec![ServerId(1), ME],
        vacancies: Vec::new(),
        versions: Default::default(),
        removed: Vec::new(),
        change: None,
        settings: GroupSettings { max_sessions: 5, ..GroupSettings::default() },
    }
}

/// Creates a data directory with two groups. [`LOST`] has a joint configuration, and its last entries are not known to
/// be committed. `filler` is the payload size of its second-to-last entry.
pub(in crate::endpoint::tests) fn directory(filler: usize) -> Disk {
    directory_with(filler, [6, 0], configuration)
}

/// Like [`directory`], but stores `configuration` in entry 5, sets the server's current term to `known`, and raises the
/// terms of the entries by `higher`.
fn directory_with(
    filler: usize,
    [known, higher]: [Term; 2],
    configuration: impl Fn(Identity) -> Configuration,
) -> Disk {
    let mut busy = BusyDisk::default();
    let (mut storage, recovered) = Storage::open(options(), &mut busy.disk, [3; 32]).unwrap();
    settle(&mut storage, &mut busy);

    for group in [LOST, OTHER] {
        let members: Vec<_> = (1..=3).map(|id| MemberSpec::new(ServerId(id), format!("host:{id}"))).collect();
        let directories = (1..=3).map(ServerId).map(|id| match id {
            ME => (id, Directory::plain(recovered.identity)),
            ServerId(other) => (id, Directory::plain(Identity([other as u8; 16]))),
        });
        let settings = GroupSettings::default();
        let first =
            BootstrapEntry::new(&cluster_id(), group, &members, &settings, &directories.collect(), 0).to_entry();
        let lineage = lineage_of(&first);

        storage.append(Record::Entries { group, entries: vec![first] });
        storage.append(Record::Lineage { group, lineage });
        storage.append(Record::HardState { group, state: HardState { term: known, vote: Some(ServerId(1)) } });
    }

    let entries = (2..=9).map(|index| {
        let position = Position { term: higher + 1 + index.min(8) / 2, index };
        let (kind, payload) = match index {
            5 => (EntryKind::Configuration, codec::encode(&configuration(recovered.identity)).into()),
            8 => (EntryKind::Commands, Bytes::from(vec![8; filler])),
            _ => (EntryKind::Commands, Bytes::from_static(b"command")),
        };
        Entry::new(position, LogTime(index * 100), kind, payload)
    });
    storage.append(Record::Entries { group: LOST, entries: entries.collect() });
    storage.append(Record::Commit { group: LOST, index: 6 });

    settle(&mut storage, &mut busy);
    busy.disk
}

fn settle(storage: &mut Storage, busy: &mut BusyDisk) {
    let mut random = fastrand::Rng::with_seed(0);
    loop {
        storage.write_next();
        busy.submit(storage.take_work());
        if !busy.io_queues.is_writing_log() && !busy.io_queues.has_job() {
            return;
        }
        if let Some((id, result)) = busy.step(&mut random) {
            storage.complete(id, result);
        }
        storage.take_events();
    }
}

/// Runs the recovery for at most `max_steps` disk steps.
fn recover(
    disk: &Disk,
    max_steps: usize,
    random: &mut fastrand::Rng,
) -> (BusyDisk, Option<Result<Recovered, RecoveryRefusal>>) {
    let mut busy = BusyDisk { disk: disk.clone(), ..BusyDisk::default() };
    let mut seed = [0; 32];
    random.fill(&mut seed);
    let recovery = match Recovery::open(&mut busy.disk, &request(), seed) {
        Ok(recovery) => recovery,
        Err(refusal) => return (busy, Some(Err(refusal))),
    };

    let mut continues = |_: &memory_disk::IoQueues| {
        busy.steps += 1;
        busy.steps <= max_steps
    };
    let mut disk = memory_disk::SteppingDisk::new(&mut busy.disk, &mut busy.io_queues, random, &mut continues);
    let outcome = Some(recovery.run(&mut disk)).filter(|outcome| outcome.is_ok() || !disk.is_interrupted());
    (busy, outcome)
}

fn group(disk: &Disk, group: GroupId) -> GroupReport {
    let report = inspect(&mut disk.clone()).unwrap();
    report.groups.into_iter().find(|found| found.group == group).unwrap()
}

/// Whether the group is recovered. If not, it must be unchanged.
fn is_recovered(disk: &Disk, before: &Disk) -> bool {
    assert_eq!(group(disk, OTHER), group(before, OTHER), "other groups are unchanged");
    let (found, old) = (group(disk, LOST), group(before, LOST));
    if found == old {
        return false;
    }

    assert_eq!(found.last, Position { term: 2 << 20, index: LAST.index + 1 });
    assert_eq!((found.term, found.configuration_index), (found.last.term, found.last.index));
    assert_eq!(found.configuration.voters().collect::<Vec<_>>(), [ME]);
    assert!(found.is_recovered && found.lineage != old.lineage);
    true
}

#[test]
fn a_recovery_is_recorded_in_the_log() {
    let disk = directory(10);
    let before = group(&disk, LOST);
    assert_eq!((before.last, before.commit_index, before.term, before.configuration_index), (LAST, 6, 6, 5));

    let (mut busy, outcome) = recover(&disk, usize::MAX, &mut fastrand::Rng::with_seed(1));
    let result = outcome.unwrap().unwrap();
    busy.disk.power_cut(&mut fastrand::Rng::with_seed(2));
    assert!(is_recovered(&busy.disk, &disk), "the recovery is durable when it reports success");

    let report = inspect(&mut busy.disk.clone()).unwrap();
    let after = group(&busy.disk, LOST);
    let former = before.configuration.clone();
    let me = Member { role: MemberRole::Voter, ..former.member(ME).unwrap().clone() };
    let expected = QuorumRecovery {
        configuration: Configuration {
            members: vec![me],
            vacancies: former.voters().filter(|&id| id != ME).map(|id| former.member(id).unwrap().into()).collect(),
            versions: Default::default(),
            outgoing_voters: Vec::new(),
            removed: former.members.iter().map(|member| member.id).filter(|&id| id != ME).collect(),
            change: None,
            settings: former.settings.clone(),
        },
        cluster: cluster_id(),
        group: LOST,
        identity: report.identity,
        incarnation: result.recovery.incarnation,
        former_lineage: before.lineage.unwrap(),
        former_configuration: former,
        former_term: 6,
        kept: LAST,
        kept_revision: 0,
        dropped: 0,
        committed: 6,
        options: RecoveryOptions::default(),
    };
    assert_eq!(result.recovery, expected);
    assert_eq!((result.position, result.lineage), (after.last, after.lineage.unwrap()));

    let (_, recovered) = Storage::open(options(), &mut busy.disk, [9; 32]).unwrap();
    let recovered = &recovered.groups[0];
    assert_eq!(recovered.hard_state, HardState { term: result.position.term, vote: Some(ME) });
    let entry = recovered.tail.last().unwrap();
    assert_eq!((entry.position(), entry.kind, entry.log_time), (result.position, EntryKind::Recovery, LogTime(900)));
    assert_eq!(entry.last_revision, 1 << 50, "revisions continue from the clock");
    assert_eq!(codec::decode::<QuorumRecovery>(&entry.payload), Ok(expected));
    assert_eq!(lineage_of(entry), result.lineage, "the digest of the entry is the lineage");
    assert_eq!(recovered.tail[8].position(), LAST, "the whole log is preserved");
}

#[test]
fn a_crash_leaves_a_group_unchanged_or_recovered() {
    let disk = directory(10);
    let (busy, _) = recover(&disk, usize::MAX, &mut fastrand::Rng::with_seed(7));
    let steps = busy.steps;
    assert!(steps > 10, "{steps}");

    let mut found = [0; 2];
    for (at, seed) in (0..=steps).flat_map(|at| (0..40).map(move |seed| (at, seed))) {
        let mut random = fastrand::Rng::with_seed(7);
        let (busy, outcome) = recover(&disk, at, &mut random);
        let mut random = fastrand::Rng::with_seed(seed);
        let mut left = busy.crash(seed % 2 == 0, &mut random);
        if seed % 4 == 1 {
            // Follow the process crash with a power failure.
            is_recovered(&left, &disk);
            left.power_cut(&mut random);
        }

        let is_done = is_recovered(&left, &disk);
        found[usize::from(is_done)] += 1;
        assert!(is_done || outcome.is_none(), "step {at}, seed {seed}: a recovery that reported success is lost");

        let (mut busy, outcome) = recover(&left, usize::MAX, &mut random);
        let index = LAST.index + 1;
        match outcome.unwrap() {
            Ok(_) => assert!(!is_done),
            Err(refusal) => {
                let expected = RecoveryRefusal::OnlyVoter { server: ME, group: LOST, index, is_recovered: true };
                assert!(is_done && refusal == expected, "step {at}, seed {seed}: {refusal}");
            }
        }
        if !is_done {
            busy.disk.power_cut(&mut random);
            assert!(is_recovered(&busy.disk, &disk), "step {at}, seed {seed}: the second attempt succeeds");
        }
    }
    assert!(found.iter().all(|&count| count > 50), "{found:?}");
}

#[test]
fn a_corrupt_recovery_entry_never_looks_like_a_torn_write() {
    let disk = directory(10);
    let (mut busy, outcome) = recover(&disk, usize::MAX, &mut fastrand::Rng::with_seed(3));
    let position = outcome.unwrap().unwrap().position;
    let file = busy.disk.names().into_iter().rfind(|name| name.0.starts_with("segment-")).unwrap();
    let recorded = position.term.to_le_bytes();
    // Erase the batch completely, as if it had never been written.
    busy.disk.damage(&file, |bytes| {
        // The last occurrence of the term is in the copy of the batch's tables, in its second block.
        let at = bytes.windows(8).rposition(|window| window == recorded).unwrap() / 4096 * 4096 - 4096;
        bytes[at..at + 8192].fill(crate::types::BLANK);
    });
    let refusal = inspect(&mut busy.disk).unwrap_err();
    assert!(matches!(refusal, RecoveryRefusal::Directory(StorageError::Damaged { .. })), "{refusal}");
}

#[test]
fn a_recovery_on_a_full_disk_fails_and_changes_nothing() {
    // The segment has no room for another batch, and the disk has no room for another segment.
    let mut disk = directory(40_000);
    let spares: Vec<_> = disk.names().into_iter().filter(|name| name.0.starts_with("spare-")).collect();
    for spare in &spares {
        disk.remove(spare);
    }
    disk.is_full = true;
    let (busy, outcome) = recover(&disk, usize::MAX, &mut fastrand::Rng::with_seed(4));
    assert!(
        matches!(outcome, Some(Err(RecoveryRefusal::Lacking { what: ResourceShortage::Space, .. }))),
        "{outcome:?}"
    );
    assert!(!is_recovered(&busy.disk, &disk));
}

/// Runs a recovery with every amount of free space. It must complete if there is room for one segment, and otherwise
/// either complete or leave the group unchanged.
fn recover_with_little_space(mut disk: Disk) {
    for spare in disk.names().into_iter().filter(|name| name.0.starts_with("spare-")) {
        disk.perform(DiskWork::Job(vec![DiskStep::Remove { file: spare }, DiskStep::SyncDirectory])).unwrap();
    }

    for free_bytes in (0..=24).map(|blocks| blocks << 12) {
        disk.set_capacity(Some(free_bytes));
        let (busy, outcome) = recover(&disk, usize::MAX, &mut fastrand::Rng::with_seed(4));
        let outcome = outcome.expect("the recovery has finished");
        assert_eq!(is_recovered(&busy.disk, &disk), outcome.is_ok(), "{free_bytes} bytes are free");
        if let Err(refusal) = outcome {
            assert!(matches!(refusal, RecoveryRefusal::Lacking { .. }), "{refusal}");
            assert!(free_bytes < options().segment_bytes, "{free_bytes} bytes are free: {refusal}");
        }
    }
}

#[test]
fn a_recovery_completes_if_a_spare_file_leaves_no_room_to_copy_on_write() {
    let mut disk = directory(20_000);
    disk.copies_on_write = true;
    recover_with_little_space(disk);
}

/// A running server keeps the end of its last segment for a snapshot mark, but a recovery never takes a snapshot.
#[test]
fn a_recovery_does_not_wait_for_a_snapshot_mark() {
    for filler in (0..40_000).step_by(4_000) {
        let mut disk = directory(filler);
        for spare in disk.names().into_iter().filter(|name| name.0.starts_with("spare-")) {
            disk.perform(DiskWork::Job(vec![DiskStep::Remove { file: spare }, DiskStep::SyncDirectory])).unwrap();
        }

        // There is room for a short segment, but not for a spare file.
        disk.set_capacity(Some(options().segment_bytes - 4096));
        for seed in 0..8 {
            let (_, outcome) = recover(&disk, usize::MAX, &mut fastrand::Rng::with_seed(seed));
            assert!(matches!(outcome, Some(Ok(_))), "filler {filler}, seed {seed}: {outcome:?}");
        }
    }
}

#[test]
fn a_large_recovery_entry_is_not_split_to_fit_the_end_of_a_segment() {
    let with_metadata = |identity| {
        let mut configuration = configuration(identity);
        for member in &mut configuration.members {
            member.metadata = vec![1; MemberSpec::MAX_METADATA_BYTES];
        }
        configuration
    };
    for filler in [0, 4_000, 8_000, 12_000] {
        recover_with_little_space(directory_with(filler, [6, 0], with_metadata));
    }
}

#[test]
fn a_recovery_of_the_wrong_group_or_log_changes_nothing() {
    let mut disk = directory(10);
    let refusal = |disk: &mut Disk, request: &RecoveryRequest| Recovery::open(disk, request, [1; 32]).unwrap_err();
    for given in [Position { term: 5, index: 8 }, Position { term: 4, index: 9 }, Position { term: 6, index: 10 }] {
        let found = refusal(&mut disk, &RecoveryRequest { last: given, ..request() });
        assert_eq!(found, RecoveryRefusal::OtherPosition { group: LOST, given, found: LAST });
        assert!(found.to_string().contains("ends at 5:9"), "{found}");
    }

    let unknown = refusal(&mut disk, &RecoveryRequest { group: GroupId(3), ..request() });
    assert_eq!(unknown, RecoveryRefusal::NoGroup { group: GroupId(3), known: vec![LOST, OTHER] });

    let elsewhere = ClusterId::new("elsewhere").unwrap();
    for request in
        [RecoveryRequest { cluster: elsewhere, ..request() }, RecoveryRequest { server: ServerId(1), ..request() }]
    {
        let foreign = refusal(&mut disk, &request);
        assert!(matches!(foreign, RecoveryRefusal::Directory(StorageError::Foreign { .. })), "{foreign}");
    }

    let without = |me: Identity| {
        let mut without = configuration(me);
        without.members.retain(|member| member.id != ME);
        without.outgoing_voters = vec![ServerId(1)];
        without
    };
    let removed = refusal(&mut directory_with(10, [6, 0], without), &request());
    assert_eq!(removed, RecoveryRefusal::NotMember { server: ME, group: LOST, index: 5 });
    let wiped = refusal(&mut directory_with(10, [6, 0], |_| configuration(Identity([0; 16]))), &request());
    assert_eq!(wiped, RecoveryRefusal::NotMember { server: ME, group: LOST, index: 5 });

    let alone = |me: Identity| {
        let mut alone = configuration(me);
        for member in alone.members.iter_mut().filter(|member| member.id != ME) {
            member.role = MemberRole::Learner;
        }
        alone.outgoing_voters.clear();
        alone
    };
    let mut alone = directory_with(10, [6, 0], alone);
    let options = RecoveryOptions::new(0, true);
    assert!(Recovery::open(&mut alone.clone(), &RecoveryRequest { options, ..request() }, [9; 32]).is_ok());
    let alone = refusal(&mut alone, &request());
    assert_eq!(alone, RecoveryRefusal::OnlyVoter { server: ME, group: LOST, index: 5, is_recovered: false });

    let options = RecoveryOptions::new(MAX_REVISION_FLOOR + 1, false);
    assert_eq!(refusal(&mut disk, &RecoveryRequest { options, ..request() }), RecoveryRefusal::HighFloor);
    assert_eq!(inspect(&mut Disk::default()).unwrap_err(), RecoveryRefusal::NoServer);

    let unchanged = directory(10);
    for (file, _) in disk.list().unwrap() {
        assert_eq!(disk.content(&file), unchanged.content(&file), "{}", file.0);
    }
}

/// A new server adopts any term. If a recovery used an excessive term, every server added later would reject its
/// entries.
#[test]
fn a_recovery_never_exhausts_the_terms() {
    let poisoned = directory_with(10, [MAX_TERM - 1, 0], configuration);
    let (busy, outcome) = recover(&poisoned, usize::MAX, &mut fastrand::Rng::with_seed(1));
    assert_eq!(outcome.unwrap().unwrap().position.term, 2 * TERMS_PER_AGE);
    assert_eq!(group(&busy.disk, LOST).term, 2 * TERMS_PER_AGE);

    let mut forged = directory_with(10, [MAX_TERM - 1, MAX_TERM - 10], configuration);
    let last = group(&forged, LOST).last;
    let refusal = Recovery::open(&mut forged, &RecoveryRequest { last, ..request() }, [1; 32]).unwrap_err();
    assert_eq!(refusal, RecoveryRefusal::NoTerm { group: LOST, last });
}

#[test]
fn a_directory_that_has_lost_its_manifest_is_not_mistaken_for_an_unused_one() {
    let mut disk = directory(10);
    disk.remove(&crate::types::FileName("manifest".into()));
    let refusal = inspect(&mut disk).unwrap_err();
    assert!(refusal.to_string().contains("If the server is still running, do not restart it"), "{refusal}");
}
