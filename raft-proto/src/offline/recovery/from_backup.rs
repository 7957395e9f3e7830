//! Creates a new data directory from a backup. The restored server is the only member of every group, and other servers
//! then join it.
//!
//! From the state machine's point of view, a restore is a recovery from quorum loss (see the parent module): an entry
//! after the snapshot starts a new lineage, closes all sessions, and advances the revisions to the time of day. Unlike
//! a recovery, it does not keep any old member or address in the snapshot or the bootstrap entry. Server IDs can
//! therefore be reused, and a clone with a different cluster name never dials the original cluster.
//!
//! A partially restored directory is unusable. The caller renames the directory to its final name once the restore has
//! finished.

use super::plan::{FormerGroup, Plan, check_options};
use super::writer::{WriteError, Writer};
use crate::storage::{
    BackupFile, BackupPart, BackupReport, Record, RecordNumber, Recovered, SnapshotHead, SnapshotOrigin, Storage,
    StorageEvent, StorageOptions,
};
use crate::stored::BootstrapEntry;
use crate::types::{
    Address, BlockingDisk, ClusterId, Configuration, Format, GroupId, Lineage, Mark, Member, Origin, Priority,
    RecoveryOptions, Revision, ServerId, ServerName, WallTime,
};

/// Describes the server that a restore creates.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RestoreRequest {
    /// The server's cluster.
    pub cluster: ClusterId,
    /// The server's ID.
    pub server: ServerId,
    /// The newest format that this release supports.
    pub newest_format: Format,
    /// The server's name, if it has one.
    pub name: Option<ServerName>,
    /// The address that peers use to connect to the server. If `None`, it is taken from the member with the same name
    /// or ID in the backup.
    pub address: Option<String>,
    /// The server's metadata. If `None`, it is taken from the matching member in the backup, but only if the address is
    /// unchanged, because many applications store an address in the metadata.
    pub metadata: Option<Vec<u8>>,
    /// The groups to restore, or `None` for all. The others are treated as if the backup had omitted them.
    pub groups: Option<Vec<GroupId>>,
    /// Whether the caller has made sure that no other server restores these groups.
    pub is_only_server: bool,
    /// Additional options from the operator.
    pub options: RecoveryOptions,
    /// The time of day.
    pub clock: WallTime,
}

/// A group in a restored directory.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct RestoredGroup {
    /// The group.
    pub group: GroupId,
    /// The group's new lineage.
    pub lineage: Lineage,
    /// New commands receive revisions greater than this one.
    pub revision: Revision,
    /// The new configuration, which lists the only member and the vacancies.
    pub configuration: Configuration,
    /// The group's members at the time of the backup.
    pub former_members: Vec<Member>,
}

/// Why a restore failed. The message explains how to fix the problem.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreRefusal {
    /// The request does not match the backup.
    #[error("{0}")]
    Invalid(String),
    /// The directory could not be written.
    #[error("{0}")]
    Disk(String),
}

impl From<WriteError> for RestoreRefusal {
    fn from(error: WriteError) -> Self {
        Self::Disk(error.to_string())
    }
}

/// Refuses any server but the first full voter in the backup. Servers that restore the same group do not know of each
/// other and would each lead it, so at most one may succeed if an operator runs the restore on all of them.
fn check_first_voter(server: &Member, former: &Configuration) -> Result<(), String> {
    let label = |member: &Member| member.name.map_or(member.id.to_string(), |name| name.to_string());
    let voters = Vec::from_iter(former.voters().filter_map(|id| former.member(id)).filter(|it| !it.is_witness));
    match voters.iter().min_by_key(|voter| (voter.name.map(|name| name.to_string()), voter.id)) {
        Some(first) if voters.len() > 1 && label(first) != label(server) => Err(format!(
            "only one server may restore a backup, because each would continue as a separate cluster. Restore it as \
             server {}, and start the others with empty directories. To use server {} instead, confirm that no other \
             server restores it (raftctl: --only-this-server)",
            label(first),
            label(server)
        )),
        _ => Ok(()),
    }
}

/// A restore in progress. Every call blocks until its disk operations have completed.
pub struct Restore<'a> {
    request: RestoreRequest,
    writer: Writer,
    opened: Recovered,
    disk: &'a mut dyn BlockingDisk,
    /// The group whose snapshot is being stored, and the recovery that follows the snapshot. Nothing is appended for
    /// the group until then, because the backup may abandon the snapshot.
    storing: Option<(GroupId, Plan)>,
    /// Whether the parts of the current group are being skipped.
    is_skipping: bool,
    groups: Vec<RestoredGroup>,
}

impl<'a> Restore<'a> {
    /// Starts a restore in an empty directory. `seed` must be 32 fresh random bytes.
    ///
    /// # Errors
    /// Fails if the request is invalid or a disk operation fails.
    pub fn open(
        disk: &'a mut dyn BlockingDisk,
        mut request: RestoreRequest,
        seed: [u8; 32],
    ) -> Result<Self, RestoreRefusal> {
        check_options(request.options).map_err(|refusal| RestoreRefusal::Invalid(refusal.to_string()))?;
        request.address = request.address.as_deref().map(Address::tidy).transpose().map_err(RestoreRefusal::Invalid)?;
        let max_bytes = Member::MAX_METADATA_BYTES;
        if request.metadata.as_ref().is_some_and(|metadata| metadata.len() > max_bytes) {
            return Err(RestoreRefusal::Invalid(format!("metadata must be at most {max_bytes} bytes")));
        }

        let options = StorageOptions {
            cluster: request.cluster.clone(),
            server: request.server,
            is_witness: false,
            newest_format: request.newest_format,
            segment_bytes: StorageOptions::DEFAULT_FIRST_SEGMENT_BYTES,
            first_segment_bytes: StorageOptions::DEFAULT_FIRST_SEGMENT_BYTES,
            planned_bytes: u64::MAX,
            batch_bytes: StorageOptions::DEFAULT_BATCH_BYTES,
            ignores_refusal: false,
            tail_bytes: 0,
        };
        let (storage, opened) =
            Storage::open(options, disk, seed).map_err(|error| RestoreRefusal::Disk(error.to_string()))?;

        let mut writer = Writer::new(storage);
        writer.begin(disk)?;
        Ok(Self { request, writer, opened, disk, storing: None, is_skipping: false, groups: Vec::new() })
    }

    /// Stores the next part of the backup.
    ///
    /// # Errors
    /// Fails if the request does not match the group or a disk operation fails.
    pub fn push(&mut self, part: BackupPart) -> Result<(), RestoreRefusal> {
        if let BackupPart::Begin(file, _) = &part {
            self.is_skipping = self.request.groups.as_ref().is_some_and(|groups| !groups.contains(&file.group));
        }
        if self.is_skipping {
            return Ok(());
        }

        let storage = &mut self.writer.storage;
        match (part, &self.storing) {
            (BackupPart::Begin(file, head), _) => self.begin(file, *head).map_err(RestoreRefusal::Invalid)?,
            (BackupPart::Block(section, block), Some((group, _))) => storage.snapshot_chunk(*group, section, block),
            (BackupPart::End, Some((group, _))) => storage.finish_snapshot(*group),
            (BackupPart::Abandon, Some((group, _))) => {
                storage.abort_snapshot(*group, SnapshotOrigin::Host);
                self.storing = None;
                self.groups.pop();
            }
            (_, None) => unreachable!("a backup reader returns the beginning of a group first"),
        }
        self.settle(RecordNumber(0))
    }

    /// Records the revocations and the groups that the backup does not contain, and closes the log. On success, the
    /// entire directory is durable.
    ///
    /// # Errors
    /// Fails if the backup does not contain a selected group, or a disk operation fails.
    pub fn finish(mut self, backup: &BackupReport) -> Result<Vec<RestoredGroup>, RestoreRefusal> {
        let is_restored = |id: &GroupId| self.groups.iter().any(|restored| restored.group == *id);
        if let Some(group) = self.request.groups.iter().flatten().find(|id| !is_restored(id)) {
            return Err(RestoreRefusal::Invalid(format!(
                "the backup does not contain group {group}: `raftctl verify` lists its groups"
            )));
        }

        let skipped = Vec::from_iter(backup.groups.iter().map(|it| it.group).filter(|id| !is_restored(id)));
        let omitted = backup.omitted.iter().chain(&skipped).map(|&group| Record::mark(group, Mark::Omitted));
        let deleted = backup.deleted.iter().map(|&(group, lineage)| Record::Tombstone { group, lineage });
        let mut last = RecordNumber(0);
        for record in omitted.chain(deleted) {
            last = self.writer.storage.append(record);
        }
        self.writer.storage.store_revocations(&backup.revocations, Vec::new());
        self.settle(last)?;

        self.writer.close(self.disk)?;
        Ok(self.groups)
    }

    /// Builds this server's member record, inheriting from the member with the same name or ID in the backup.
    fn member(&self, group: GroupId, former: &Configuration) -> Result<Member, String> {
        let RestoreRequest { server, name, address, metadata, .. } = &self.request;
        let old = name.map_or(former.member(*server), |name| former.named(name)).filter(|old| !old.is_witness);
        if let (None, Some(name)) = (name, old.and_then(|old| old.name)) {
            return Err(format!(
                "server {server} is named {name} in the backup: restore it by that name, not by its ID"
            ));
        }

        // A server need not have been a member of every group.
        let old = old.or(self.groups.first().map(|first| &first.configuration.members[0]));
        let Some(address) = address.clone().or(old.map(|old| old.address.clone())) else {
            let known = former
                .members
                .iter()
                .filter(|it| !it.is_witness)
                .map(|it| it.name.map_or(it.id.to_string(), |name| name.to_string()));
            let known = Vec::from_iter(known).join(", ");
            return Err(format!(
                "the servers of group {group} in the backup are {known}: specify one of them, or provide the address \
                 of this server (raftctl: --member-address)"
            ));
        };

        let kept = old.filter(|old| old.address == address).map(|old| old.metadata.clone());
        let (metadata, priority) =
            (metadata.clone().or(kept).unwrap_or_default(), old.map_or(Priority::DEFAULT, |old| old.priority));
        Ok(Member { name: *name, priority, metadata, ..Member::voter(*server, self.opened.identity, address) })
    }

    fn begin(
        &mut self,
        BackupFile { group, lineage: former_lineage, .. }: BackupFile,
        head: SnapshotHead,
    ) -> Result<(), String> {
        let RestoreRequest { cluster, options, clock, .. } = self.request.clone();
        let (former, kept) = (&head.configuration, head.position);
        if former.versions.format > self.request.newest_format {
            return Err(format!(
                "group {group} uses format {}, which this release does not support: restore it with a newer release \
                 of libraft",
                former.versions.format
            ));
        }
        let members = vec![self.member(group, former)?];
        if self.groups.is_empty() && !self.request.is_only_server {
            check_first_voter(&members[0], former)?;
        }
        let payload =
            BootstrapEntry::of_members(&cluster, group, members, &former.settings, head.bootstrap_entry.last_revision);
        let mut payload = payload.with_versions(|_| former.versions);
        // Applications may keep the option that started the group from existing data, but no server provides it again.
        let origin = BootstrapEntry::read(&head.bootstrap_entry).ok().and_then(|former| former.origin);
        payload.origin = origin.map(|origin| Origin { server: ServerId(0), ..origin });
        let vacancies = former.vacancies_beside(&payload.configuration().members[0]);
        let configuration = Configuration { vacancies, ..payload.configuration().clone() };

        let source = FormerGroup {
            group,
            lineage: former_lineage,
            configuration: former.clone(),
            term: kept.term,
            committed: kept.index,
            kept: (kept, head.last_revision),
            dropped: 0,
            last_term: kept.term,
            reached: (head.log_time, head.last_revision),
        };
        let plan = Plan::new((&cluster, &self.opened), source, configuration.clone(), (options, clock))
            .map_err(|_| format!("group {group} has an impossibly high term in the backup"))?;
        let (bootstrap_entry, lineage) = (payload.to_entry(), plan.result.lineage);

        self.writer.storage.allow_format(former.versions.format);
        self.groups.push(RestoredGroup {
            group,
            lineage,
            revision: plan.result.revision,
            configuration: configuration.clone(),
            former_members: former.members.clone(),
        });
        self.writer.storage.begin_snapshot(group, SnapshotHead { configuration, bootstrap_entry, lineage, ..head });
        self.storing = Some((group, plan));
        Ok(())
    }

    /// Executes the pending disk work, which includes the record with this number. Recovers a group once its snapshot
    /// is stored.
    fn settle(&mut self, number: RecordNumber) -> Result<(), RestoreRefusal> {
        for event in self.writer.write(self.disk, number)? {
            match event {
                StorageEvent::SnapshotStored { group, meta, bootstrap_entry, lineage, .. } => {
                    let (_, plan) = self.storing.take().expect("one snapshot is stored at a time");
                    if self.request.options.pauses_timers {
                        self.writer.pause_timers(self.disk, group)?;
                    }
                    let storage = &mut self.writer.storage;
                    storage.append(Record::Entries { group, entries: vec![bootstrap_entry.clone()] });
                    storage.append(Record::Snapshot { group, meta, bootstrap_entry, lineage });
                    let last = plan.append(storage);
                    self.settle(last)?;
                }
                StorageEvent::SnapshotFailed { error, .. } => return Err(RestoreRefusal::Disk(error.to_string())),
                StorageEvent::RevocationsStored { error: Some(error) } => {
                    return Err(RestoreRefusal::Disk(error.to_string()));
                }
                _ => {}
            }
        }
        Ok(self.writer.check_resources()?)
    }
}
