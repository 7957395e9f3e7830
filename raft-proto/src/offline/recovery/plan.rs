//! Builds the recovery entry, which starts a new lineage in a later term and makes one server the only member.

use bytes::Bytes;

use crate::codec;
use crate::offline::refusal::RecoveryRefusal;
use crate::storage::{self, Record, RecordNumber, Storage};
use crate::stored::lineage_of;
use crate::types::{
    ClusterId, Configuration, Entry, EntryKind, GroupId, HardState, Index, Lineage, LogTime, MAX_REVISION_FLOOR,
    MAX_TERM, Member, MemberRole, NewEntry, Position, QuorumRecovery, RecoveryOptions, Revision, TERMS_PER_AGE, Term,
    WallTime, first_revision,
};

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

/// What a source knows about the group that is being recovered.
pub(super) struct FormerGroup {
    pub(super) group: GroupId,
    pub(super) lineage: Lineage,
    pub(super) configuration: Configuration,
    /// The highest term that the source has seen.
    pub(super) term: Term,
    /// The highest index that is known to be committed.
    pub(super) committed: Index,
    /// The last entry that the recovery keeps, and its revision.
    pub(super) kept: (Position, Revision),
    /// The number of entries that the recovery discards after it.
    pub(super) dropped: u64,
    /// The term of the last entry that can be read, whether or not it is kept.
    pub(super) last_term: Term,
    /// The log time and revision of the last entry. The new lineage continues above both.
    pub(super) reached: (LogTime, Revision),
}

/// The recovery entry of one group, and what the recovery will report.
#[derive(Debug)]
pub(super) struct Plan {
    entry: Entry,
    pub(super) result: Recovered,
}

impl Plan {
    /// Plans a recovery that continues with `configuration` in the opened `directory`.
    pub(super) fn new(
        (cluster, directory): (&ClusterId, &storage::Recovered),
        former: FormerGroup,
        configuration: Configuration,
        (options, clock): (RecoveryOptions, WallTime),
    ) -> Result<Self, RecoveryRefusal> {
        let FormerGroup { group, kept: (kept, kept_revision), dropped, reached: (log_time, last_revision), .. } =
            former;

        // A new server adopts any term that it sees, but no group legitimately reaches half of the term range. If the
        // server's term is beyond that, only the term of the last entry counts.
        let Some(term) = age_after(former.term).or(age_after(former.last_term)) else {
            return Err(RecoveryRefusal::NoTerm { group, last: Position { term: former.last_term, ..kept } });
        };

        let recovery = QuorumRecovery {
            configuration,
            cluster: cluster.clone(),
            group,
            identity: directory.identity,
            incarnation: directory.incarnation,
            former_lineage: former.lineage,
            former_configuration: former.configuration,
            former_term: former.term,
            kept,
            kept_revision,
            dropped,
            committed: former.committed,
            options,
        };
        let position = Position { term, index: kept.index + 1 };
        let revision = first_revision(clock, options.revision_floor, Some(last_revision));
        let new = NewEntry::of_engine(EntryKind::Recovery, Bytes::from(codec::encode(&recovery)));
        let entry = Entry::numbered(position, log_time, revision, new);

        let lineage = lineage_of(&entry);
        Ok(Self { entry, result: Recovered { position, recovery, revision, lineage, corrupt_snapshots: Vec::new() } })
    }

    /// Appends the records that complete the recovery as one write, and returns the last one. The server votes for
    /// itself, so that no other server can lead the new term.
    pub(super) fn append(&self, storage: &mut Storage) -> RecordNumber {
        let QuorumRecovery { group, ref configuration, .. } = self.result.recovery;
        let state = HardState { term: self.entry.term, vote: Some(configuration.members[0].id) };

        storage.write_all_pending_together();
        storage.append(Record::HardState { group, state });
        if storage.last_index(group) >= self.entry.index {
            storage.append(Record::Truncate { group, from: self.entry.index });
        }
        storage.append(Record::Entries { group, entries: vec![self.entry.clone()] });
        storage.append(Record::Lineage { group, lineage: self.result.lineage })
    }
}

/// Checks the operator's options, before anything is read.
pub(super) fn check_options(options: RecoveryOptions) -> Result<(), RecoveryRefusal> {
    if options.revision_floor > MAX_REVISION_FLOOR { Err(RecoveryRefusal::HighFloor) } else { Ok(()) }
}

/// Returns a configuration with `member` as its only member and voter. Previously used IDs remain reserved, and any
/// membership change in progress is discarded. The other voters become vacancies.
pub(super) fn sole_voter_configuration(former: &Configuration, member: &Member) -> Configuration {
    let alone = former.with_members(vec![Member { role: MemberRole::Voter, ..member.clone() }]);
    Configuration { vacancies: former.vacancies_beside(member), ..alone }
}

/// The first term of an age far above `term`, if such an age exists. The old group cannot reach it, so entries of the
/// two groups never share an index and term.
fn age_after(term: Term) -> Option<Term> {
    let next = term.checked_add(TERMS_PER_AGE)?.checked_next_multiple_of(TERMS_PER_AGE)?;
    (next < MAX_TERM / 2).then_some(next)
}
