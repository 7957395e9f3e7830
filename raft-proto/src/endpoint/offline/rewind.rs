//! Point-in-time recovery, which *rewinds* a group to just before a command.
//!
//! The group's log is replaced with a snapshot from the directory's history and the entries between that snapshot and
//! the command. An ordinary recovery entry follows them (see the parent module), so the server becomes the only member
//! of a new lineage, all sessions end, and revisions continue above all that were issued before.
//!
//! This takes many log writes. The first one sets the group's lineage to a mark, which prevents the
//! server from starting, and the last one sets the new lineage. The history remains readable in between, so an
//! interrupted rewind is completed by repeating it.

use bytes::Bytes;

use super::log::{earliest_revision, read_history};
use super::{Recovered, RecoveryRefusal, age_after, open, owner, sole_voter_configuration};
use crate::codec;
use crate::raft::configuration_in;
use crate::storage::{BaseSnapshot, GroupHistory, Record, RecordNumber, Storage, StorageEvent};
use crate::stored::{BootstrapEntry, lineage_of};
use crate::types::Mark;
use crate::types::{
    Configuration, DiskDone, DiskError, DiskWork, DiskWorkId, Entry, EntryKind, FIRST_INDEX, Format, GroupId,
    HardState, Index, Lineage, MAX_REVISION_FLOOR, NewEntry, Position, QuorumRecovery, ReadFiles, RecoveryOptions,
    Revision, SnapshotMeta, WallTime, first_revision,
};

/// The entries are written whenever this many bytes are pending.
const WRITE_BYTES: usize = 4 << 20;

/// A data directory on which every operation blocks until it has completed.
pub trait BlockingDisk: ReadFiles {
    /// Executes one operation.
    ///
    /// # Errors
    /// Fails if the operation does.
    fn execute(&mut self, id: DiskWorkId, work: DiskWork) -> Result<DiskDone, DiskError>;
}

/// Specifies the point to which a group is rewound.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RewindRequest {
    /// The group.
    pub group: GroupId,
    /// The entry that contains this revision is the first to be discarded.
    pub before: Revision,
    /// Additional options from the operator.
    pub options: RecoveryOptions,
    /// The time of day.
    pub clock: WallTime,
    /// The newest format that this release supports.
    pub newest_format: Format,
}

/// A rewind that has been checked, but has not modified the directory yet.
#[derive(Debug)]
pub struct Rewind {
    storage: Storage,
    history: GroupHistory,
    /// The snapshot that the new log starts with, unless it starts with the bootstrap entry.
    base: Option<(BaseSnapshot, SnapshotMeta)>,
    entry: Entry,
    result: Recovered,
    /// The last record that is durable.
    written: RecordNumber,
}

/// The group at some point of its log.
#[derive(Clone)]
struct Point {
    position: Position,
    revision: Revision,
    configuration: Configuration,
    lineage: Lineage,
}

impl Point {
    fn advance(&mut self, entry: &Entry) -> Result<(), String> {
        (self.position, self.revision) = (entry.position(), entry.last_revision);
        if let Some(configuration) =
            configuration_in(entry).map_err(|error| format!("entry {}: {error}", entry.index))?
        {
            self.configuration = configuration;
        }
        if entry.kind == EntryKind::Recovery {
            self.lineage = lineage_of(entry);
        }
        Ok(())
    }
}

impl Rewind {
    /// Checks that the group can be rewound, which includes verifying everything that it keeps. Does not modify the
    /// directory. `seed` must be 32 fresh random bytes.
    ///
    /// # Errors
    /// Fails if the history does not reach the revision, or the group cannot be recovered in this directory.
    pub fn open(files: &mut dyn ReadFiles, request: &RewindRequest, seed: [u8; 32]) -> Result<Self, RecoveryRefusal> {
        let &RewindRequest { group, before, options, clock, newest_format } = request;
        if options.revision_floor > MAX_REVISION_FLOOR {
            return Err(RecoveryRefusal::HighFloor);
        }

        let owner = owner(files)?;
        let (storage, directory) = open(files, owner.clone(), newest_format, seed)?;
        let mut history = read_history(files, group)?;
        let earliest = earliest_revision(files, &mut history, group)?;
        let (Some(cut), Some(last)) = (history.index_of(before).filter(|_| before >= earliest), history.last_entry())
        else {
            let last = history.last_entry().map_or(earliest - 1, |last| last.last_revision);
            return Err(RecoveryRefusal::NotInHistory { group, revision: before, earliest, last });
        };

        let base = choose_base(files, &storage, &mut history, group, cut)?;
        let replayed = base.as_ref().map_or(0, |(_, meta)| meta.position.index) + 1..cut;
        let skipped = history.corrupt_snapshots.iter().filter(|(index, _)| replayed.contains(index));
        let corrupt_snapshots = skipped.map(|(_, file)| file.0.clone()).collect();

        let (kept, end) = replay(files, &mut history, group, base.as_ref().map(|(base, _)| base), cut)?;

        // The members are the current ones, but an upgrade that is discarded never reaches a state machine.
        let former = Configuration { versions: kept.configuration.versions, ..end.configuration };
        let server = owner.server;
        let Some(member) = former.member(server).filter(|member| member.identity == directory.identity) else {
            return Err(RecoveryRefusal::NotMember { server, group, index: last.index });
        };

        // The log that the server sees may be longer than the history if a batch is corrupt.
        let found = directory.groups.iter().find(|found| found.group == group);
        let former_term = found.map_or(0, |found| found.hard_state.term.max(found.last.term)).max(last.term);
        let last_revision = found.map_or(0, |found| found.last_revision).max(last.last_revision);
        let Some(term) = age_after(former_term).or(age_after(last.term)) else {
            return Err(RecoveryRefusal::NoTerm { group, last: last.position() });
        };

        let recovery = QuorumRecovery {
            configuration: sole_voter_configuration(&former, member),
            cluster: owner.cluster,
            group,
            identity: directory.identity,
            incarnation: directory.incarnation,
            former_lineage: end.lineage,
            former_configuration: former.clone(),
            former_term,
            kept: kept.position,
            kept_revision: kept.revision,
            dropped: last.index - kept.position.index,
            committed: history.commit_index(),
            options,
        };

        let position = Position { term, index: cut };
        let revision = first_revision(clock, options.revision_floor, Some(last_revision));
        let new = NewEntry::of_engine(EntryKind::Recovery, Bytes::from(codec::encode(&recovery)));
        let entry = Entry::numbered(position, last.log_time, revision, new);
        let result = Recovered { position, recovery, revision, lineage: lineage_of(&entry), corrupt_snapshots };
        Ok(Self { storage, history, base, entry, result, written: RecordNumber(0) })
    }

    /// Describes what the rewind keeps and discards.
    pub fn plan(&self) -> &QuorumRecovery {
        &self.result.recovery
    }

    /// Whether both rewinds cut the same log at the same entry.
    pub fn discards_same_entries_as(&self, other: &Self) -> bool {
        let extent = |rewind: &Self| {
            let last = rewind.history.last_entry().map(|last| last.position());
            (rewind.plan().former_lineage, rewind.plan().kept, last)
        };
        extent(self) == extent(other)
    }

    /// Rewinds the group. On success, everything is durable.
    ///
    /// # Errors
    /// Fails if the disk does. The server may then be unable to start until the rewind is repeated.
    pub fn run(mut self, disk: &mut dyn BlockingDisk) -> Result<Recovered, RecoveryRefusal> {
        let QuorumRecovery { group, kept, committed, .. } = self.result.recovery;
        self.write(disk, RecordNumber(1))?;

        let mut next = FIRST_INDEX;
        self.storage.append(Record::Lineage { group, lineage: Mark::RewindUnfinished.encode() });
        self.storage.append(Record::Rewind { group });
        if let Some((base, meta)) = self.base.take() {
            match disk.execute(DiskWorkId(0), DiskWork::Job(base.reinstate(group, &meta))) {
                Ok(DiskDone::Lacking(lacking)) => return Err(interrupted(lacking.error)),
                done => drop(done.map_err(interrupted)?),
            }
            next = meta.position.index + 1;
            let (bootstrap_entry, lineage) = (base.head.bootstrap_entry, Mark::RewindUnfinished.encode());
            self.storage.append(Record::Snapshot { group, meta, bootstrap_entry, lineage });
        }

        for index in next..=kept.index {
            let entries = self.history.entry(disk, index).map_err(interrupted)?.into_iter().collect();
            let number = self.storage.append(Record::Entries { group, entries });
            if self.storage.pending_bytes() >= WRITE_BYTES {
                self.write(disk, number)?;
            }
        }
        let number = self.storage.append(Record::Commit { group, index: committed.min(kept.index) });
        self.write(disk, number)?;

        // These records form one write. The server votes for itself, so that no other server can lead the new term.
        self.storage.write_all_pending_together();
        let vote = Some(self.result.recovery.configuration.members[0].id);
        self.storage.append(Record::HardState { group, state: HardState { term: self.entry.term, vote } });
        self.storage.append(Record::Entries { group, entries: vec![self.entry.clone()] });
        let number = self.storage.append(Record::Lineage { group, lineage: self.result.lineage });
        self.write(disk, number)?;

        self.storage.close();
        self.write(disk, number).map(|()| self.result)
    }

    /// Executes disk operations until storage is idle, and checks that the record with this number is then durable.
    fn write(&mut self, disk: &mut dyn BlockingDisk, number: RecordNumber) -> Result<(), RecoveryRefusal> {
        let mut shortage = None;
        loop {
            for event in self.storage.take_events() {
                match event {
                    StorageEvent::Written { through, .. } => self.written = through,
                    StorageEvent::Lacking { error, .. } => shortage = Some(error.to_string()),
                    StorageEvent::Failed { error } => return Err(interrupted(error)),
                    _ => {}
                }
            }

            self.storage.write_next();
            let work = self.storage.take_work();
            if work.is_empty() && self.written >= number {
                return Ok(());
            }
            if work.is_empty() {
                return Err(interrupted(shortage.unwrap_or_else(|| "the disk is full".into())));
            }
            for (id, work) in work {
                self.storage.complete(id, disk.execute(id, work));
            }
        }
    }
}

fn interrupted(cause: impl ToString) -> RecoveryRefusal {
    RecoveryRefusal::Interrupted { cause: cause.to_string() }
}

/// Returns the latest intact snapshot before the entry at `cut`, or `None` if the log is replayed from its beginning.
/// Records the corrupt snapshots that it finds in `history`.
///
/// A snapshot that the log has not recorded is skipped, because the storage removes its file as soon as it writes.
fn choose_base(
    files: &mut dyn ReadFiles,
    storage: &Storage,
    history: &mut GroupHistory,
    group: GroupId,
    cut: Index,
) -> Result<Option<(BaseSnapshot, SnapshotMeta)>, RecoveryRefusal> {
    let mut refusal = RecoveryRefusal::HistoryCorrupt { group };
    for base in history.bases().into_iter().rev() {
        let Some(snapshot) = base else { return Ok(None) };
        if snapshot.head.position.index < cut && !storage.is_leftover(&snapshot.file) {
            match snapshot.read(files, group, |_, _| true) {
                Ok(meta) => return Ok(meta.map(|meta| (snapshot, meta))),
                Err(error) => refusal = RecoveryRefusal::Directory(error),
            }
            history.corrupt_snapshots.push((snapshot.head.position.index, snapshot.file));
        }
    }
    Err(refusal)
}

/// Verifies the entries between the base and `cut`. Returns the group just before `cut`, and at the end of the log.
fn replay(
    files: &mut dyn ReadFiles,
    history: &mut GroupHistory,
    group: GroupId,
    base: Option<&BaseSnapshot>,
    cut: Index,
) -> Result<(Point, Point), RecoveryRefusal> {
    let unreadable = |what| RecoveryRefusal::Unreadable { group, what };
    let mut read = |history: &mut GroupHistory, index| {
        history
            .entry(files, index)
            .map_err(RecoveryRefusal::Directory)?
            .ok_or(RecoveryRefusal::HistoryCorrupt { group })
    };

    let mut kept = match base.map(|base| &base.head) {
        Some(head) => {
            let (position, revision, configuration) = (head.position, head.last_revision, head.configuration.clone());
            Point { position, revision, configuration, lineage: head.lineage }
        }
        None => {
            let first = read(history, FIRST_INDEX)?;
            let configuration = BootstrapEntry::read(&first).map_err(unreadable)?.configuration().clone();
            let (position, revision) = (first.position(), first.last_revision);
            Point { position, revision, configuration, lineage: lineage_of(&first) }
        }
    };
    for index in kept.position.index + 1..cut {
        kept.advance(&read(history, index)?).map_err(unreadable)?;
    }

    // The discarded commands may be corrupt, so read only the entries that change the configuration.
    let mut end = kept.clone();
    for index in cut..=history.last_index() {
        if matches!(history.kind_at(index), Some(EntryKind::Configuration | EntryKind::Upgrade | EntryKind::Recovery)) {
            end.advance(&read(history, index)?).map_err(unreadable)?;
        }
    }
    Ok((kept, end))
}
