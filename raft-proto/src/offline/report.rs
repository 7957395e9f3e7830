//! Describes a data directory. `raftctl` and every language binding show this one report.

use super::directory::{open, owner, stored_groups};
use super::refusal::RecoveryRefusal;
use crate::storage::{Owner, Storage, StorageError};
use crate::stored::{Standing, StoredGroup};
use crate::types::{
    ClusterId, Configuration, Format, GroupId, Identity, Index, Lineage, Position, ReadFiles, Revision, ServerId, Term,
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
    /// The group's lineage, unless its standing is [`Standing::Superseded`] or [`Standing::RewindUnfinished`].
    pub lineage: Option<Lineage>,
    /// Whether the group can start on this directory.
    pub standing: Standing,
    /// Whether the group has ever been recovered from quorum loss.
    pub is_recovered: bool,
    /// Whether the directory is a copy on which this group cannot start until it is recovered.
    pub needs_recovery: bool,
}

impl GroupReport {
    pub(super) fn new(storage: &Storage, stored: &StoredGroup) -> Result<Self, RecoveryRefusal> {
        let (group, log) = (stored.log.group, &stored.log);
        let decoded =
            stored.decoded.as_ref().map_err(|what| RecoveryRefusal::Unreadable { group, what: what.clone() })?;
        let (last, last_revision) = storage.before_damage(group).unwrap_or((log.last, log.last_revision));

        // An upgrade that the recovery discards never reaches a state machine.
        let (configuration_index, mut configuration) = decoded.latest().clone();
        let kept = decoded.configurations.iter().rfind(|(index, _)| *index <= last.index);
        configuration.versions = kept.map_or(configuration.versions, |(_, kept)| kept.versions);

        Ok(Self {
            group,
            last,
            entries_after_corruption: log.last.index - last.index,
            last_revision,
            commit_index: log.commit.max(stored.bootstrap_entry.index),
            term: log.hard_state.term,
            snapshot: log.snapshot.as_ref().map(|(meta, _)| meta.position).unwrap_or_default(),
            configuration_index,
            configuration,
            lineage: stored.lineage(),
            standing: stored.standing(),
            is_recovered: stored.recovered_lineage().is_some(),
            needs_recovery: !storage.admits(group),
        })
    }

    /// The IDs of the voters in ascending order, including those of both configurations during a joint change.
    pub fn voters(&self) -> Vec<u64> {
        let ids = self.configuration.members.iter().map(|member| member.id);
        ids.filter(|id| self.configuration.is_voter(*id)).map(|id| id.0).collect()
    }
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
    let (storage, mut directory) = open(files, owner.clone(), newest, [0; 32])?;
    let Owner { cluster, server, is_witness, refused, .. } = owner;
    let stored = stored_groups(&storage, &mut directory);

    let tables = directory.damaged_tables.iter();
    let tables =
        tables.map(|(file, offset)| format!("{} at offset {offset}: a header or the tables of a batch", file.0));
    let entries = stored.iter().map(|stored| stored.log.group).filter_map(|group| {
        let (index, count) = (storage.damaged(group).next()?, storage.damaged(group).count());
        let (file, offset) = storage.location(group, index)?;
        Some(format!("{} at offset {offset}: entry {index} of group {group} ({count} corrupt in total)", file.0))
    });

    let groups = stored.iter().map(|group| GroupReport::new(&storage, group)).collect::<Result<Vec<_>, _>>()?;
    let unfinished = groups.iter().find(|group| group.standing == Standing::RewindUnfinished);
    let refused = unfinished.map(|it| StorageError::Unfinished { group: it.group }.to_string()).or(refused);

    Ok(DirectoryReport {
        repairable: tables.chain(entries).collect(),
        cluster,
        server,
        is_witness,
        identity: directory.identity,
        incarnation: directory.history.iter().rev().nth(1).map_or(0, |last| last.number),
        refused,
        groups,
    })
}
