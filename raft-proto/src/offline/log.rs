//! Lists the commands in a group's log, as far back as the directory's history reaches.
//!
//! The log is replayed from a snapshot with the code that a server uses, but without a state machine. This yields the
//! wall time and client of each command, and shows which commands were duplicates.

use std::collections::VecDeque;

use bytes::Bytes;

use super::directory::owner;
use super::refusal::RecoveryRefusal;
use super::report::inspect;
use crate::apply::sessions::{Decision, Sessions, SessionsReader};
use crate::storage::{BaseSnapshot, GroupHistory, corrupt_history};
use crate::types::{
    CommandOutcome, Commands, Entry, EntryKind, GroupId, Index, Position, ReadFiles, Revision, SnapshotSection,
    WallTime,
};

/// An item in the log that can change the application's state.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct HistoryRecord {
    /// The record's revision.
    pub revision: Revision,
    /// The entry that contains the record. An entry can contain many commands.
    pub position: Position,
    /// The group's wall time at that entry.
    pub wall_time: WallTime,
    /// What the record is.
    pub kind: HistoryRecordKind,
    /// The name of the client that proposed a command, if it came from a client and is passed to the state machine.
    pub client: Option<String>,
    /// The bytes that were proposed. Empty if the record is not a command.
    pub data: Bytes,
    /// If the leader evaluated the command, its outcome, with the result or the reason for its rejection.
    pub evaluated: Option<(CommandOutcome, Bytes)>,
    /// Whether the directory records the entry as committed. This can lag, so other entries may be committed too.
    pub is_committed: bool,
}

/// The kind of a [`HistoryRecord`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum HistoryRecordKind {
    /// A command that is passed to the state machine, which may still reject it.
    Command,
    /// A retry of an earlier command. It is not applied again.
    Duplicate,
    /// A command that is not applied, for example because its session had expired.
    Skipped,
    /// A tick, which fires the state machine's timers.
    Tick,
    /// An upgrade of the state machine's version.
    Upgrade,
    /// A recovery or restore, which started a new lineage.
    Recovery,
}

/// Reads the records of one group in order.
#[derive(Debug)]
pub struct LogReader {
    history: GroupHistory,
    earliest_revision: Revision,
    sessions: Sessions,
    next_index: Index,
    records: VecDeque<HistoryRecord>,
}

impl LogReader {
    /// Prepares to read a group's log, starting at or before revision `from` if the history reaches that far. Reads the
    /// tables of the whole log, and does not modify the directory.
    ///
    /// # Errors
    /// Fails if the directory cannot be read, belongs to a witness, or does not contain the group.
    pub fn open(files: &mut dyn ReadFiles, group: GroupId, from: Revision) -> Result<Self, RecoveryRefusal> {
        let mut history = read_history(files, group)?;
        let earliest_revision = earliest_revision(files, &mut history, group)?;

        let bases = history.bases();
        let is_early_enough = |base: &Option<BaseSnapshot>| base.as_ref().is_none_or(|it| it.head.last_revision < from);
        let start = bases.iter().rposition(is_early_enough).unwrap_or(0);
        let (sessions, next_index) = match &bases[start] {
            Some(snapshot) => (read_sessions(files, group, snapshot)?, snapshot.head.position.index + 1),
            None => (Sessions::default(), 1),
        };
        Ok(Self { history, earliest_revision, sessions, next_index, records: VecDeque::new() })
    }

    /// The lowest revision that the history contains. The group can be recovered to just before any later command.
    pub fn earliest_revision(&self) -> Revision {
        self.earliest_revision
    }

    /// Whether the history goes back to the group's first entry.
    pub fn is_complete(&self) -> bool {
        self.history.bases().first().is_some_and(Option::is_none)
    }

    /// The file after whose readable part some of the log is missing, if any. The history starts after that gap.
    pub fn gap(&self) -> Option<&str> {
        self.history.gap.as_ref().map(|file| file.0.as_str())
    }

    /// Returns the next record, or `None` at the end of the log.
    ///
    /// # Errors
    /// Fails if an entry is unreadable or corrupt.
    pub fn next_record(&mut self, files: &mut dyn ReadFiles) -> Result<Option<HistoryRecord>, RecoveryRefusal> {
        while self.records.is_empty()
            && let Some(entry) = self.history.entry(files, self.next_index).map_err(RecoveryRefusal::Directory)?
        {
            self.next_index += 1;
            self.replay(&entry);
        }
        if self.records.is_empty() {
            self.history.check_end().map_err(RecoveryRefusal::Directory)?;
        }
        Ok(self.records.pop_front())
    }

    fn replay(&mut self, entry: &Entry) {
        // The replies are not needed, so the changes to them are dropped.
        let (admitted, _) = self.sessions.admit(vec![entry.clone()], 0);
        let record = |revision, kind| HistoryRecord {
            revision,
            position: entry.position(),
            wall_time: self.sessions.wall_time(),
            kind,
            client: None,
            data: Bytes::new(),
            evaluated: None,
            is_committed: entry.index <= self.history.commit_index(),
        };

        let kind = match entry.kind {
            EntryKind::Commands | EntryKind::Effects => HistoryRecordKind::Command,
            EntryKind::Tick | EntryKind::TickEffects => HistoryRecordKind::Tick,
            EntryKind::Upgrade => HistoryRecordKind::Upgrade,
            EntryKind::Recovery => HistoryRecordKind::Recovery,
            _ => return,
        };
        let proposed = entry.proposed_commands().unwrap_or_default();
        let Some(commands) = Commands::read(&proposed) else {
            // A tick with several effects is listed at the first of its revisions.
            return self.records.push_back(record(entry.last_revision.min(entry.revision_before() + 1), kind));
        };

        for (position, command) in commands.iter().enumerate() {
            let mut evaluated = None;
            let (kind, client) = match admitted.decision(position) {
                Decision::Evaluated { outcome, result, .. } => {
                    evaluated = Some((outcome, result));
                    (HistoryRecordKind::Command, command.key.and_then(|key| self.sessions.client_of(key.session)))
                }
                Decision::Applied(at) => (HistoryRecordKind::Command, admitted.command(at).client.map(str::to_owned)),
                Decision::Pending | Decision::Repeated(_) | Decision::Forgotten => (HistoryRecordKind::Duplicate, None),
                _ => (HistoryRecordKind::Skipped, None),
            };
            let revision = entry.revision_before() + 1 + position as u64;
            let data = proposed.slice(command.range);
            self.records.push_back(HistoryRecord { client, data, evaluated, ..record(revision, kind) });
        }
    }
}

/// Verifies the history of all groups, and returns the names of its files that are corrupt or truncated, or after which
/// a file is missing. Does not modify the directory.
///
/// # Errors
/// Fails if the directory cannot be read.
pub fn verify_history(files: &mut dyn ReadFiles) -> Result<Vec<String>, RecoveryRefusal> {
    let corrupt = corrupt_history(files).map_err(RecoveryRefusal::Directory)?;
    Ok(corrupt.into_iter().map(|file| file.0).collect())
}

/// Reads the history of a group on a full server.
pub(super) fn read_history(files: &mut dyn ReadFiles, group: GroupId) -> Result<GroupHistory, RecoveryRefusal> {
    if owner(files)?.is_witness {
        return Err(RecoveryRefusal::Witness);
    }

    let history = GroupHistory::read(files, group).map_err(RecoveryRefusal::Directory)?;
    if history.bases().is_empty() {
        // Inspection explains what is wrong with the directory, or lists its groups.
        let known: Vec<_> = inspect(files)?.groups.iter().map(|found| found.group).collect();
        return Err(match known.contains(&group) {
            true => RecoveryRefusal::HistoryCorrupt { group },
            false => RecoveryRefusal::NoGroup { group, known },
        });
    }
    Ok(history)
}

/// Returns the first revision after the oldest state from which the log can be replayed.
pub(super) fn earliest_revision(
    files: &mut dyn ReadFiles,
    history: &mut GroupHistory,
    group: GroupId,
) -> Result<Revision, RecoveryRefusal> {
    let before = match history.bases().into_iter().next().flatten() {
        Some(snapshot) => Some(snapshot.head.last_revision),
        None => history.entry(files, 1).map_err(RecoveryRefusal::Directory)?.map(|first| first.last_revision),
    };
    before.map(|before| before + 1).ok_or(RecoveryRefusal::HistoryCorrupt { group })
}

fn read_sessions(
    files: &mut dyn ReadFiles,
    group: GroupId,
    snapshot: &BaseSnapshot,
) -> Result<Sessions, RecoveryRefusal> {
    let (mut reader, mut pushed) = (SessionsReader::default(), Ok(()));
    let visit = |section, block: Bytes| {
        if section == SnapshotSection::Sessions {
            pushed = reader.push(&block);
        }
        section == SnapshotSection::Sessions && pushed.is_ok()
    };
    snapshot.read(files, group, visit).map_err(RecoveryRefusal::Directory)?;

    let sessions = pushed.and_then(|()| reader.finish());
    sessions.map_err(|error| RecoveryRefusal::Unreadable { group, what: error.to_string() })
}
