//! Point-in-time recovery, which *rewinds* a group to just before a command.
//!
//! The group's log is replaced with a snapshot from the directory's history and the entries between that snapshot and
//! the command. An ordinary recovery entry follows them (see the parent module), so the server becomes the only member
//! of a new lineage, all sessions end, and revisions continue above all that were issued before.
//!
//! This takes many log writes. The first one replaces the group's lineage with a mark, which prevents the
//! server from starting, and the last one sets the new lineage. The history remains readable in between, so an
//! interrupted rewind is completed by repeating it.

use super::plan::{FormerGroup, Plan, check_options, sole_voter_configuration};
use super::writer::Writer;
use crate::offline::directory::{open, owner};
use crate::offline::log::{earliest_revision, read_history};
use crate::offline::refusal::RecoveryRefusal;
use crate::raft::configuration_in;
use crate::storage::{BaseSnapshot, GroupHistory, Record, Storage};
use crate::stored::{BootstrapEntry, lineage_of};
use crate::types::{
    BlockingDisk, Configuration, DiskDone, DiskWork, DiskWorkId, Entry, EntryKind, FIRST_INDEX, Format, GroupId, Index,
    Lineage, Mark, Position, QuorumRecovery, ReadFiles, RecoveryOptions, Revision, SnapshotMeta, WallTime,
};

/// The entries are written whenever this many bytes are pending.
const WRITE_BYTES: usize = 4 << 20;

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

/// The part of the history that replaces a group's log.
#[derive(Debug)]
pub(super) struct Rewind {
    history: GroupHistory,
    /// The snapshot that the new log starts with, unless it starts with the bootstrap entry.
    base: Option<(BaseSnapshot, SnapshotMeta)>,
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

/// Opens the directory, and verifies everything that the rewind keeps.
pub(super) fn plan(
    files: &mut dyn ReadFiles,
    request: &RewindRequest,
    seed: [u8; 32],
) -> Result<(Storage, Plan, Rewind), RecoveryRefusal> {
    let &RewindRequest { group, before, mut options, clock, newest_format } = request;
    check_options(options)?;
    let owner = owner(files)?;
    let (storage, directory) = open(files, owner.clone(), newest_format, seed)?;

    let mut history = read_history(files, group)?;
    let earliest = earliest_revision(files, &mut history, group)?;
    let cut = history.index_of(files, before).map_err(RecoveryRefusal::Directory)?;
    let (Some(cut), Some(last)) = (cut.filter(|_| before >= earliest), history.last_entry().cloned()) else {
        let last = history.last_entry().map_or(earliest - 1, |last| last.last_revision);
        return Err(RecoveryRefusal::NotInHistory { group, revision: before, earliest, last });
    };

    // The timer is still due, and would fire again before the operator could cancel it.
    options.pauses_timers |=
        history.kind_at(files, cut).map_err(RecoveryRefusal::Directory)?.is_some_and(EntryKind::is_tick);

    let base = choose_base(files, &storage, &mut history, group, cut)?;
    let (kept, end) = replay(files, &mut history, group, base.as_ref().map(|(base, _)| base), cut)?;

    // The members are the current ones, but an upgrade that is discarded never reaches a state machine.
    let configuration = Configuration { versions: kept.configuration.versions, ..end.configuration };
    let server = owner.server;
    let Some(member) = configuration.member(server).filter(|member| member.identity == directory.identity) else {
        return Err(RecoveryRefusal::NotMember { server, group, index: last.index });
    };
    let alone = sole_voter_configuration(&configuration, member);

    // The log that the server sees may be longer than the history if a batch is corrupt.
    let found = directory.groups.iter().find(|found| found.group == group);
    let former = FormerGroup {
        group,
        lineage: end.lineage,
        configuration,
        term: found.map_or(0, |found| found.hard_state.term.max(found.last.term)).max(last.term),
        committed: history.commit_index(),
        kept: (kept.position, kept.revision),
        dropped: last.index - kept.position.index,
        last_term: last.term,
        reached: (last.log_time, found.map_or(0, |found| found.last_revision).max(last.last_revision)),
    };
    let mut plan = Plan::new((&owner.cluster, &directory), former, alone, (options, clock))?;

    let replayed = base.as_ref().map_or(0, |(_, meta)| meta.position.index) + 1..cut;
    let skipped = history.corrupt_snapshots.iter().filter(|(index, _)| replayed.contains(index));
    plan.result.corrupt_snapshots = skipped.map(|(_, file)| file.0.clone()).collect();
    Ok((storage, plan, Rewind { history, base }))
}

impl Rewind {
    /// The last entry of the log that is being replaced.
    pub(super) fn last(&self) -> Option<Position> {
        self.history.last_entry().map(Entry::position)
    }

    /// Durably replaces the group's log with the part that the recovery keeps.
    pub(super) fn replace_log(
        mut self,
        writer: &mut Writer,
        disk: &mut dyn BlockingDisk,
        &QuorumRecovery { group, kept, committed, .. }: &QuorumRecovery,
    ) -> Result<(), RecoveryRefusal> {
        let mut next = FIRST_INDEX;
        writer.storage.append(Record::mark(group, Mark::RewindUnfinished));
        writer.storage.append(Record::Rewind { group });
        if let Some((base, meta)) = self.base {
            match disk.execute(DiskWorkId(0), DiskWork::Job(base.reinstate(group, &meta))) {
                Ok(DiskDone::Lacking(lacking)) => return Err(interrupted(lacking.error)),
                done => drop(done.map_err(interrupted)?),
            }
            next = meta.position.index + 1;
            let (bootstrap_entry, lineage) = (base.head.bootstrap_entry, Mark::RewindUnfinished.encode());
            writer.storage.append(Record::Snapshot { group, meta, bootstrap_entry, lineage });
        }

        for index in next..=kept.index {
            let entries = self.history.entry(disk, index).map_err(interrupted)?.into_iter().collect();
            let number = writer.storage.append(Record::Entries { group, entries });
            if writer.storage.pending_bytes() >= WRITE_BYTES {
                writer.write(disk, number).map_err(interrupted)?;
            }
        }
        let number = writer.storage.append(Record::Commit { group, index: committed.min(kept.index) });
        writer.write(disk, number).map(drop).map_err(interrupted)
    }
}

pub(super) fn interrupted(cause: impl ToString) -> RecoveryRefusal {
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
    let read = |files: &mut dyn ReadFiles, history: &mut GroupHistory, index| {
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
            let first = read(files, history, FIRST_INDEX)?;
            let configuration = BootstrapEntry::read(&first).map_err(unreadable)?.configuration().clone();
            let (position, revision) = (first.position(), first.last_revision);
            Point { position, revision, configuration, lineage: lineage_of(&first) }
        }
    };
    for index in kept.position.index + 1..cut {
        kept.advance(&read(files, history, index)?).map_err(unreadable)?;
    }

    // The discarded commands may be corrupt, so read only the entries that change the configuration.
    let mut end = kept.clone();
    for index in cut..=history.last_index() {
        let kind = history.kind_at(files, index).map_err(RecoveryRefusal::Directory)?;
        if matches!(kind, Some(EntryKind::Configuration | EntryKind::Upgrade | EntryKind::Recovery)) {
            end.advance(&read(files, history, index)?).map_err(unreadable)?;
        }
    }
    Ok((kept, end))
}
