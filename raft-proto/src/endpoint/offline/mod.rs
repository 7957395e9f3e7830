//! Operations on a data directory that is not open in any server: inspection, and recovery of a group that lost its
//! quorum.
//!
//! If a majority of a group's voters is permanently lost, Raft cannot bring the group back, because it is impossible to
//! know what that majority had committed. However, an operator can decide to continue from one server's log. Recovery
//! appends an entry in a later term that makes this server the only member. When the server starts, it elects itself
//! and commits its entire log. The hash of the entry becomes the group's new lineage. Because their lineages differ,
//! surviving servers of the old group and servers of the new group reject each other, for this group only.
//!
//! Recovery also unblocks a group when no member has an intact copy of an entry, by discarding the log from the first
//! corrupt entry onward. Finally, it is the only way to use a directory that was rejected as a copy. Such a directory
//! may be missing votes and entries, so it must never participate in its old lineages again.
//!
//! Architecture invariant: a recovery is a single log write, which starts only after all existing data in the directory
//! is durable. After a crash, the group is therefore either unchanged or fully recovered.

pub(super) mod log;
pub(super) mod restore;
pub(super) mod rewind;

use bytes::Bytes;

use super::settings::Settings;
use crate::codec;
use crate::payload::read_recovery;
use crate::storage::{
    Owner, Record, RecordNumber, RecoveredGroup, Storage, StorageError, StorageEvent, StorageOptions,
};
use crate::stored::{BootstrapEntry, StoredGroup, lineage_of};
use crate::types::Mark;
use crate::types::{
    ClusterId, Configuration, DiskDone, DiskError, DiskWork, DiskWorkId, Entry, EntryKind, FileName, Format, GroupId,
    HardState, Identity, Index, Lineage, MAX_REVISION_FLOOR, MAX_TERM, Member, MemberRole, NewEntry, Position,
    QuorumRecovery, ReadFiles, RecoveryOptions, ResourceShortage, Revision, ServerId, TERMS_PER_AGE, Term, WallTime,
    first_revision,
};

/// The contents of a data directory.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct DirectoryReport {
    /// The cluster that the server belongs to.
    pub cluster: ClusterId,
    /// The server's ID.
    pub server: ServerId,
    /// Whether the server is a witness. Groups cannot be recovered in a witness's directory.
    pub is_witness: bool,
    /// The random identity that was generated when the directory was created.
    pub identity: Identity,
    /// The number of the last incarnation. This is how many times the directory has been opened, unless it is a copy
    /// that was accepted.
    pub incarnation: u64,
    /// Why a server cannot open the directory, if it is a copy or a point-in-time recovery was interrupted. Recovering
    /// one of the groups of a copy lifts the rejection.
    pub refused: Option<String>,
    /// The groups in the directory, ordered by ID.
    pub groups: Vec<GroupReport>,
    /// Corruption that a server will repair when it starts on the directory. Each description includes the file and
    /// offset.
    pub repairable: Vec<String>,
}

/// The state of one group in a data directory.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct GroupReport {
    /// The group.
    pub group: GroupId,
    /// The last entry in the log, or the entry just before the first corrupt one. When comparing two logs, the one with
    /// the higher position is more up to date: terms are compared first, then indexes (§5.4.1).
    pub last: Position,
    /// The number of entries after `last`. A recovery discards them.
    pub entries_after_corruption: u64,
    /// The last revision up to and including the entry at `last`.
    pub last_revision: Revision,
    /// The highest index that the directory records as committed. Later entries may also be committed.
    pub commit_index: Index,
    /// The latest term that the server knew of.
    pub term: Term,
    /// The last entry that the latest snapshot covers; index 0 if there is no snapshot.
    pub snapshot: Position,
    /// The index of the entry that introduced the current configuration.
    pub configuration_index: Index,
    /// The current configuration, which is the last one in the log.
    pub configuration: Configuration,
    /// The group's lineage.
    pub lineage: Lineage,
    /// Whether the group can start on this directory.
    pub standing: crate::stored::Standing,
    /// Whether the group has ever been recovered from quorum loss.
    pub is_recovered: bool,
    /// Whether the directory is a copy on which this group cannot start until it is recovered.
    pub needs_recovery: bool,
}

/// Specifies the group to recover and the directory that the caller expects.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecoveryRequest {
    /// The cluster to which the directory must belong.
    pub cluster: ClusterId,
    /// The server to which the directory must belong.
    pub server: ServerId,
    /// The group.
    pub group: GroupId,
    /// The last entry in the group's log, as reported by [`inspect`]. It proves that the caller has inspected the
    /// directory.
    pub last: Position,
    /// Additional options from the operator.
    pub options: RecoveryOptions,
    /// The time of day.
    pub clock: WallTime,
}

/// The result of a recovery.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Recovered {
    /// The position of the appended recovery entry.
    pub position: Position,
    /// The payload of that entry.
    pub recovery: QuorumRecovery,
    /// New commands receive revisions greater than this one.
    pub revision: Revision,
    /// The new lineage of the group.
    pub lineage: Lineage,
    /// The snapshot files that a point-in-time recovery could not use. The server replays the log from an earlier
    /// point instead, which may include commands of earlier builds.
    pub corrupt_snapshots: Vec<String>,
}

/// Why a directory could not be inspected or a group could not be recovered. The directory was not modified, except
/// possibly in the case of [`RecoveryRefusal::Log`] and [`RecoveryRefusal::Interrupted`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecoveryRefusal {
    /// There is no manifest.
    #[error(
        "the directory does not contain a server's data (no manifest was found): check the path. Either no server has \
         used this directory, or the server has moved its files to the subdirectory `damaged.new` or `damaged`"
    )]
    NoServer,
    /// The directory cannot be used. The message identifies the file and the location, and explains how to fix the
    /// problem.
    #[error(transparent)]
    Directory(StorageError),
    /// An internal entry appended by the engine cannot be decoded.
    #[error("group {group}: {what}. Use a newer version of the library")]
    Unreadable {
        /// The group.
        group: GroupId,
        /// Identifies the entry and describes the problem.
        what: String,
    },
    /// The group is not in the directory, was deleted, or was never bootstrapped there.
    #[error(
        "group {group} has been deleted or was never bootstrapped in this directory, which holds the groups {known:?}",
        known = .known.iter().map(|id| id.0).collect::<Vec<_>>()
    )]
    NoGroup {
        /// The group.
        group: GroupId,
        /// The groups in the directory.
        known: Vec<GroupId>,
    },
    /// The log does not end at the position that the caller specified.
    #[error(
        "the log of group {group} ends at {}:{} (term:index), not at the given {}:{}: inspect this directory again, and \
         compare it with those of the other remaining servers", .found.term, .found.index, .given.term, .given.index
    )]
    OtherPosition {
        /// The group.
        group: GroupId,
        /// The last position, as specified by the caller.
        given: Position,
        /// The actual last position.
        found: Position,
    },
    /// The directory belongs to a witness, so it does not contain the group's state.
    #[error("this is the directory of a witness, which has no state machine: recover the group on a full server")]
    Witness,
    /// The group starts from existing data, which this server has not stored.
    #[error(
        "group {0} starts from existing data, but this server does not have its first snapshot: recover the group on a \
         server that does, or run `raftctl abandon-group {0}` and start it again"
    )]
    NoFirstSnapshot(GroupId),
    /// According to its own log, the server is not a member of the group.
    #[error(
        "server {server}, with this data directory, is not a member of group {group} according to the last \
         configuration in its log (entry {index}). Recover the group on a server that is a member"
    )]
    NotMember {
        /// The server.
        server: ServerId,
        /// The group.
        group: GroupId,
        /// The index of the configuration entry.
        index: Index,
    },
    /// Recovery is unnecessary, because the server does not need any other votes and no entry is corrupt.
    #[error(
        "server {server} is already the only voter of group {group}, as of entry {index}{}: there is nothing to \
         recover. Start the server", if *.is_recovered { ", which an earlier recovery wrote" } else { "" }
    )]
    OnlyVoter {
        /// The server.
        server: ServerId,
        /// The group.
        group: GroupId,
        /// The index of the configuration entry.
        index: Index,
        /// Whether an earlier recovery appended that entry.
        is_recovered: bool,
    },
    /// There is no later term available. A group never reaches such a high term legitimately, so a server must have
    /// fabricated it.
    #[error(
        "the log of group {group} ends in term {}, which is impossibly high: this server received entries that do not \
         belong to the group. Recover the group on another server", .last.term
    )]
    NoTerm {
        /// The group.
        group: GroupId,
        /// The last entry of its log.
        last: Position,
    },
    /// The history does not contain a command with this revision.
    #[error(
        "this directory's history of group {group} has no command with revision {revision}. It starts at revision \
         {earliest}, and the log ends at {last}. Check the revision with `raftctl log`, try the directory of another \
         member, or restore a backup"
    )]
    NotInHistory {
        /// The group.
        group: GroupId,
        /// The requested revision.
        revision: Revision,
        /// The lowest revision in the history.
        earliest: Revision,
        /// The last revision in the log.
        last: Revision,
    },
    /// No snapshot is followed by the rest of the log, because part of the log is corrupt.
    #[error(
        "the log of group {group} cannot be replayed in this directory because part of it is corrupt. Run `raftctl \
         verify` on the directory, or use the directory of another member"
    )]
    HistoryCorrupt {
        /// The group.
        group: GroupId,
    },
    /// A point-in-time recovery failed while it was modifying the directory.
    #[error("{cause}. The server may not start until the recovery is complete: fix the cause and run the same command")]
    Interrupted {
        /// The operation that failed, and its error.
        cause: String,
    },
    /// An earlier point-in-time recovery of the group was interrupted.
    #[error("{}", StorageError::Unfinished { group: *.group })]
    Unfinished {
        /// The group.
        group: GroupId,
    },
    /// The revision floor is so high that too few revisions remain that every language can represent exactly.
    #[error("the revision floor must be at most {MAX_REVISION_FLOOR}")]
    HighFloor,
    /// A write failed. The group is either unchanged or recovered; call [`inspect`] to find out which.
    #[error("{0}. The group is either unchanged or fully recovered: inspect the directory again to find out which")]
    Log(StorageError),
    /// The system ran out of disk space, file descriptors or memory. The group is unchanged.
    #[error("{error}: the group is unchanged. Free up the exhausted resource and try again")]
    Lacking {
        /// The exhausted resource.
        what: ResourceShortage,
        /// The operation that failed, and its error.
        error: DiskError,
    },
}

/// Reports what a server would find if it were started on this data directory. Does not modify the directory.
///
/// # Errors
/// Fails if no server was ever opened on the directory, or if the directory cannot be used.
pub fn inspect(files: &mut dyn ReadFiles) -> Result<DirectoryReport, RecoveryRefusal> {
    inspect_in(files, Format::NEWEST)
}

/// Like [`inspect`], but behaves like a release that supports formats up to `newest`.
#[doc(hidden)]
pub fn inspect_in(files: &mut dyn ReadFiles, newest: Format) -> Result<DirectoryReport, RecoveryRefusal> {
    let owner = owner(files)?;
    // The seed only affects data that is written, and inspection does not write anything.
    let (storage, recovered) = open(files, owner.clone(), newest, [0; 32])?;
    let Owner { cluster, server, is_witness, refused, .. } = owner;

    let bootstrapped = recovered.groups.iter().filter(|group| group.bootstrap_entry.is_some());
    let tables = recovered.damaged_tables.iter();
    let tables =
        tables.map(|(file, offset)| format!("{} at offset {offset}: a header or the tables of a batch", file.0));
    let entries = recovered.groups.iter().filter_map(|&RecoveredGroup { group, .. }| {
        let (index, count) = (storage.damaged(group).next()?, storage.damaged(group).count());
        let (file, offset) = storage.location(group, index)?;
        Some(format!("{} at offset {offset}: entry {index} of group {group} ({count} corrupt in total)", file.0))
    });

    let groups = bootstrapped.map(|group| report(&storage, group)).collect::<Result<Vec<_>, _>>()?;
    let unfinished = groups.iter().find(|group| group.lineage == Mark::RewindUnfinished.encode());
    let refused = unfinished.map(|it| StorageError::Unfinished { group: it.group }.to_string()).or(refused);

    Ok(DirectoryReport {
        repairable: tables.chain(entries).collect(),
        cluster,
        server,
        is_witness,
        identity: recovered.identity,
        incarnation: recovered.history.iter().rev().nth(1).map_or(0, |last| last.number),
        refused,
        groups,
    })
}

/// Returns the disk operation that allows a recovered group to start on a copied directory. This is the last step of a
/// recovery if the directory is a copy. The function itself does not write anything. `seed` must be 32 fresh random
/// bytes.
///
/// # Errors
/// Fails if the manifest cannot be read.
pub fn admit_group(
    files: &mut dyn ReadFiles,
    group: GroupId,
    seed: [u8; 32],
) -> Result<Option<DiskWork>, RecoveryRefusal> {
    Storage::admit_group(files, group, seed).map_err(RecoveryRefusal::Directory)
}

/// Returns the name and content of the manifest that a copy of this directory must have, so that no group starts on the
/// copy unless it has been recovered there.
///
/// # Errors
/// Fails if no server was ever opened on the directory, or if the manifest cannot be read.
pub fn manifest_of_copy(files: &mut dyn ReadFiles) -> Result<(FileName, bytes::Bytes), RecoveryRefusal> {
    Storage::manifest_of_copy(files).map_err(RecoveryRefusal::Directory)?.ok_or(RecoveryRefusal::NoServer)
}

/// Checks that a server has been opened on this directory before. Only the manifest is read, so this is safe to call
/// while a server is running on the directory.
///
/// # Errors
/// Fails if no server was ever opened on the directory, or if the manifest cannot be read.
pub fn check_directory(files: &mut dyn ReadFiles) -> Result<(), RecoveryRefusal> {
    owner(files).map(drop)
}

fn owner(files: &mut dyn ReadFiles) -> Result<Owner, RecoveryRefusal> {
    if let Some(owner) = Storage::owner(files).map_err(RecoveryRefusal::Directory)? {
        return Ok(owner);
    }
    Storage::check_unused(files).map_err(RecoveryRefusal::Directory)?;
    Err(RecoveryRefusal::NoServer)
}

fn open(
    files: &mut dyn ReadFiles,
    Owner { cluster, server, is_witness, segment_bytes, .. }: Owner,
    newest_format: Format,
    seed: [u8; 32],
) -> Result<(Storage, crate::storage::Recovered), RecoveryRefusal> {
    let batch_bytes = Settings::default().batch_bytes;
    let options = StorageOptions {
        cluster,
        server,
        is_witness,
        newest_format,
        segment_bytes,
        first_segment_bytes: segment_bytes,
        planned_bytes: u64::MAX,
        batch_bytes,
        ignores_refusal: true,
        tail_bytes: 0,
    };
    let (mut storage, recovered) = Storage::open(options, files, seed).map_err(RecoveryRefusal::Directory)?;
    storage.freeze_history();
    Ok((storage, recovered))
}

fn report(storage: &Storage, recovered: &RecoveredGroup) -> Result<GroupReport, RecoveryRefusal> {
    let group = recovered.group;
    let unreadable = |what| RecoveryRefusal::Unreadable { group, what };
    let bootstrap_entry =
        recovered.bootstrap_entry.as_ref().ok_or_else(|| unreadable("the bootstrap entry is missing".into()))?;
    let stored = StoredGroup::decode(storage, recovered.clone()).expect("it has a bootstrap entry");
    let standing = stored.standing();
    let mut configurations = stored.decoded.map_err(unreadable)?.configurations;
    let (last, last_revision) = storage.before_damage(group).unwrap_or((recovered.last, recovered.last_revision));
    let kept = configurations.iter().rfind(|(index, _)| *index <= last.index).map(|(_, kept)| kept.versions);
    let (configuration_index, mut configuration) =
        configurations.pop().ok_or_else(|| unreadable("the log has no configuration".into()))?;
    // An upgrade that the recovery discards never reaches a state machine.
    configuration.versions = kept.unwrap_or(configuration.versions);

    let original = lineage_of(bootstrap_entry);
    let lineage = recovered.lineage.unwrap_or(original);
    Ok(GroupReport {
        standing,
        needs_recovery: !storage.admits(group),
        group,
        last,
        entries_after_corruption: recovered.last.index - last.index,
        last_revision,
        commit_index: recovered.commit.max(bootstrap_entry.index),
        term: recovered.hard_state.term,
        snapshot: recovered.snapshot.as_ref().map(|(meta, _)| meta.position).unwrap_or_default(),
        configuration_index,
        configuration,
        lineage,
        is_recovered: ![original, Mark::Superseded.encode(), Mark::RewindUnfinished.encode()].contains(&lineage),
    })
}

/// A state machine that recovers a group from quorum loss. The caller submits the disk operations that it requests, and
/// reports their results.
#[derive(Debug)]
pub struct Recovery {
    storage: Storage,
    group: GroupId,
    entry: Entry,
    /// The result, once everything is durable.
    result: Recovered,
    stage: Stage,
    /// The number of disk operations in flight.
    submitted: usize,
    outcome: Option<Result<Recovered, RecoveryRefusal>>,
    lacking: Option<(ResourceShortage, DiskError)>,
}

/// The progress of a recovery.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// The directory's existing data is being made durable.
    Opening,
    /// The recovery records are being written. Holds the number of the last record.
    Writing(RecordNumber),
    /// The records are durable. A final empty write records this fact, so that later corruption of the records is never
    /// mistaken for a torn write.
    Closing,
}

impl Recovery {
    /// Starts a recovery by checking that the group can be recovered and that it matches the request. Does not modify
    /// the directory. `seed` must be 32 fresh random bytes.
    ///
    /// # Errors
    /// Fails if the group cannot be recovered in this directory. The message explains what to do instead.
    pub fn open(files: &mut dyn ReadFiles, request: &RecoveryRequest, seed: [u8; 32]) -> Result<Self, RecoveryRefusal> {
        Self::open_in(files, request, Format::NEWEST, seed)
    }

    /// Like [`Recovery::open`], but behaves like a release that supports formats up to `newest`.
    #[doc(hidden)]
    pub fn open_in(
        files: &mut dyn ReadFiles,
        request: &RecoveryRequest,
        newest: Format,
        seed: [u8; 32],
    ) -> Result<Self, RecoveryRefusal> {
        let &RecoveryRequest { server, group, last, .. } = request;
        if request.options.revision_floor > MAX_REVISION_FLOOR {
            return Err(RecoveryRefusal::HighFloor);
        }

        let owner = owner(files)?;
        if owner.is_witness {
            return Err(RecoveryRefusal::Witness);
        }
        let (storage, recovered) =
            open(files, Owner { cluster: request.cluster.clone(), server, ..owner }, newest, seed)?;

        let bootstrapped = || recovered.groups.iter().filter(|group| group.bootstrap_entry.is_some());
        let Some(found) = bootstrapped().find(|recovered| recovered.group == group) else {
            return Err(RecoveryRefusal::NoGroup { group, known: bootstrapped().map(|group| group.group).collect() });
        };
        // This applies to every group, because the server cannot start until that recovery is complete.
        if let Some(unfinished) =
            bootstrapped().find(|recovered| recovered.lineage == Some(Mark::RewindUnfinished.encode()))
        {
            return Err(RecoveryRefusal::Unfinished { group: unfinished.group });
        }

        let report = report(&storage, found)?;
        let payload = found.bootstrap_entry.as_ref().and_then(|entry| BootstrapEntry::read(entry).ok());
        if found.snapshot.is_none() && payload.is_some_and(|payload| payload.origin.is_some()) {
            return Err(RecoveryRefusal::NoFirstSnapshot(group));
        }

        let index = report.configuration_index;
        let named = report.configuration.member(server).filter(|member| member.identity == recovered.identity);
        let Some(member) = named else { return Err(RecoveryRefusal::NotMember { server, group, index }) };

        let is_other = |id: &ServerId| *id != server;
        if !report.configuration.voters().any(|id| is_other(&id))
            && !report.configuration.outgoing_voters.iter().any(is_other)
            && report.entries_after_corruption == 0
            && !report.needs_recovery
            && report.lineage != Mark::Superseded.encode()
            // An operator may repeat a recovery to supply options that were forgotten.
            && (request.options == RecoveryOptions::default() || report.last != last)
        {
            let is_recovered = found.configurations.last().is_some_and(|entry| entry.kind == EntryKind::Recovery);
            return Err(RecoveryRefusal::OnlyVoter { server, group, index, is_recovered });
        }

        // A copy may have been recovered without its manifest being updated. Repeating the same request redoes both
        // steps.
        let is_repeated = report.needs_recovery
            && found.configurations.last().is_some_and(|entry| is_recovery_of(entry, last, &report));
        if report.last != last && !is_repeated {
            return Err(RecoveryRefusal::OtherPosition { group, given: last, found: report.last });
        }

        let Some(term) = next_age(&report) else { return Err(RecoveryRefusal::NoTerm { group, last }) };
        let recovery = QuorumRecovery {
            configuration: sole_voter_configuration(&report.configuration, member),
            cluster: request.cluster.clone(),
            group,
            identity: recovered.identity,
            incarnation: recovered.incarnation,
            former_lineage: report.lineage,
            former_configuration: report.configuration.clone(),
            former_term: report.term.max(report.last.term),
            kept: report.last,
            kept_revision: report.last_revision,
            dropped: report.entries_after_corruption,
            committed: report.commit_index,
            options: request.options,
        };
        let (entry, result) = recover(request, found, term, recovery);
        Ok(Self { storage, group, entry, result, stage: Stage::Opening, submitted: 0, outcome: None, lacking: None })
    }

    /// The disk work queued since the last call, to be submitted in this order.
    pub fn take_work(&mut self) -> Vec<(DiskWorkId, DiskWork)> {
        self.advance();
        let work = self.storage.take_work();
        self.submitted += work.len();

        if self.submitted == 0 && self.outcome.is_none() {
            self.outcome = Some(match self.stage {
                Stage::Closing => Ok(self.result.clone()),
                Stage::Opening | Stage::Writing(_) => {
                    let (what, error) = self
                        .lacking
                        .take()
                        .expect("storage stops without a result only if a system resource is exhausted");
                    Err(RecoveryRefusal::Lacking { what, error })
                }
            });
        }
        work
    }

    /// Reports the result of a disk operation.
    pub fn complete(&mut self, id: DiskWorkId, result: Result<DiskDone, DiskError>) {
        self.submitted -= 1;
        self.storage.complete(id, result);
    }

    /// The result, once the recovery has finished. On success, everything is durable. Check this after each call to
    /// [`Recovery::take_work`].
    pub fn outcome(&self) -> Option<&Result<Recovered, RecoveryRefusal>> {
        self.outcome.as_ref()
    }

    /// Processes storage events and requests the next write.
    fn advance(&mut self) {
        for event in self.storage.take_events() {
            match event {
                StorageEvent::Ready => self.append(),
                StorageEvent::Written { through, .. } => match self.stage {
                    Stage::Writing(last) if through >= last => self.stage = Stage::Closing,
                    _ => {}
                },
                StorageEvent::Lacking { what, error } => self.lacking = Some((what, error)),
                StorageEvent::Failed { error } => self.outcome = Some(Err(RecoveryRefusal::Log(error))),
                _ => {}
            }
        }

        match self.stage {
            Stage::Opening => {}
            Stage::Writing(_) => {
                if self.storage.write_next().is_some() {
                    assert!(self.storage.pending_bytes() == 0, "a recovery must be a single write");
                }
            }
            Stage::Closing => {
                self.storage.write_watermark();
            }
        }
    }

    /// Appends all recovery records. This server votes for itself in the new term, so no other server can become leader
    /// in that term.
    fn append(&mut self) {
        self.storage.write_all_pending_together();

        let group = self.group;
        let state = HardState { term: self.entry.term, vote: Some(self.result.recovery.configuration.members[0].id) };
        self.storage.append(Record::HardState { group, state });
        if self.result.recovery.dropped > 0 {
            self.storage.append(Record::Truncate { group, from: self.entry.index });
        }
        self.storage.append(Record::Entries { group, entries: vec![self.entry.clone()] });
        let last = self.storage.append(Record::Lineage { group, lineage: self.result.lineage });
        self.stage = Stage::Writing(last);
    }
}

/// Whether `entry` is the last entry in the log, and records the recovery of a log that ended at `last`.
fn is_recovery_of(entry: &Entry, last: Position, report: &GroupReport) -> bool {
    let recovery = Some(entry).filter(|entry| entry.kind == EntryKind::Recovery && entry.index == report.last.index);
    recovery.and_then(|entry| read_recovery(&entry.payload).ok()).is_some_and(|it| it.kept == last)
}

/// Returns a configuration with `member` as its only member and voter. Previously used IDs remain reserved, and any
/// membership change in progress is discarded. The other voters become vacancies.
fn sole_voter_configuration(former: &Configuration, member: &Member) -> Configuration {
    let alone = former.with_members(vec![Member { role: MemberRole::Voter, ..member.clone() }]);
    Configuration { vacancies: former.vacancies_beside(member), ..alone }
}

/// The first term of the recovered group. It is far above any term that the old group can reach, so entries of the two
/// groups never share an index and term.
///
/// A new server adopts any term that it sees, but no group legitimately reaches half of the term range. If the server's
/// term is beyond that, only the term of the last log entry is considered.
fn next_age(found: &GroupReport) -> Option<Term> {
    age_after(found.term.max(found.last.term)).or(age_after(found.last.term))
}

/// The first term of an age far above `term`, if such an age exists.
pub(super) fn age_after(term: Term) -> Option<Term> {
    let next = term.checked_add(TERMS_PER_AGE)?.checked_next_multiple_of(TERMS_PER_AGE)?;
    (next < MAX_TERM / 2).then_some(next)
}

/// Builds the recovery entry and the result to report.
fn recover(
    request: &RecoveryRequest,
    found: &RecoveredGroup,
    term: Term,
    recovery: QuorumRecovery,
) -> (Entry, Recovered) {
    let position = Position { term, index: recovery.kept.index + 1 };
    let &RecoveredGroup { last_log_time, last_revision, .. } = found;
    let revision = first_revision(request.clock, request.options.revision_floor, Some(last_revision));
    let new = NewEntry::of_engine(EntryKind::Recovery, Bytes::from(codec::encode(&recovery)));
    let entry = Entry::numbered(position, last_log_time, revision, new);
    let lineage = lineage_of(&entry);
    (entry, Recovered { position, recovery, revision, lineage, corrupt_snapshots: Vec::new() })
}
