//! Opens a directory: discards torn writes, makes the recovered state durable, and reports it to the endpoint.

use bytes::Bytes;

use super::directory::{Directory, Found, list_ours, new_directory, recover};
use super::salvage::{Patch, patched};
use crate::storage::error::corrupt;
use crate::storage::format::key::{DirectoryKey, derive_bytes};
use crate::storage::format::manifest::{Manifest, Refused};
use crate::storage::format::names::{
    SnapshotKey, incoming, is_scratch, is_segment, manifest_name, new_manifest_name, retired, segment_name,
    snapshot_name,
};
use crate::storage::format::record::{Control, StoredEntry};
use crate::storage::format::segment::BLOCK_BYTES;
use crate::storage::format::state::{GroupState, KEPT_INCARNATIONS};
use crate::storage::group::GroupLog;
use crate::storage::read::entries::{self, pieces};
use crate::storage::read::locations::Run;
use crate::storage::work::Purpose;
use crate::storage::write::rotation::ActiveSegment;
use crate::storage::{Recovered, RecoveredGroup, Storage, StorageError, StorageOptions};
use crate::types::{
    ClusterId, DiskError, DiskStep, DiskWork, Entry, FileName, Format, GroupId, Identity, Incarnation, Index, LogTime,
    ReadFiles, ServerId,
};

/// Bounds of [`StorageOptions::segment_bytes`].
const SEGMENT_BYTES: std::ops::RangeInclusive<u64> = (64 << 10)..=(2 << 30);

/// Bounds of [`StorageOptions::batch_bytes`].
const BATCH_BYTES: std::ops::RangeInclusive<usize> = 1..=(64 << 20);

/// The minimum number of bytes that recovery clears after the end of the log, which is more than in-flight writes
/// usually cover. A minimum is needed because, if an earlier recovery failed to clear them, the page cache may show
/// blank bytes that never reached the disk.
const MIN_CLEARED_BYTES: u64 = 2 << 20;

/// The server that a directory belongs to, according to its manifest.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Owner {
    /// The cluster of the server.
    pub cluster: ClusterId,
    /// The server's ID.
    pub server: ServerId,
    /// Whether the server is a witness.
    pub is_witness: bool,
    /// The reason the directory must not be opened, if it has been rejected.
    pub refused: Option<String>,
    /// The size of the smallest segment in bytes, raised to the setting's minimum if a full disk forced a smaller
    /// segment. Spare files have the same size.
    pub segment_bytes: u64,
}

impl Storage {
    /// Returns the server that the data directory belongs to, or `None` if there is no manifest. Does not write
    /// anything.
    ///
    /// # Errors
    /// Fails if the manifest is unreadable, corrupt, or written by a newer release.
    pub fn owner(files: &mut dyn ReadFiles) -> Result<Option<Owner>, StorageError> {
        let Some(manifest) = Self::manifest(files)? else { return Ok(None) };
        let segment_bytes = manifest.segments.iter().map(|segment| segment.bytes).min();
        let segment_bytes = segment_bytes.unwrap_or_default().max(*SEGMENT_BYTES.start());
        let refused = manifest.refused.map(|refused| refused.reason);
        let Manifest { cluster, server, is_witness, .. } = manifest;
        Ok(Some(Owner { cluster, server, is_witness, refused, segment_bytes }))
    }

    /// Checks that a directory without a manifest has never been used.
    ///
    /// # Errors
    /// Fails if other files show that the manifest was lost, or if they cannot be read.
    pub(crate) fn check_unused(files: &mut dyn ReadFiles) -> Result<(), StorageError> {
        let listed = list_ours(files)?;
        new_directory(files, &listed).map(drop)
    }

    /// Call this after recovering a group. If the directory is a copy, returns the work that allows a server to open it
    /// and start the group; the call itself does not write anything. A new key is derived from `entropy` so that the
    /// original directory's incarnations are no longer recognized.
    ///
    /// # Errors
    /// As for [`Storage::owner`].
    pub fn admit_group(
        files: &mut dyn ReadFiles,
        group: GroupId,
        entropy: [u8; 32],
    ) -> Result<Option<DiskWork>, StorageError> {
        let Some(mut manifest) = Self::manifest(files)?.filter(|manifest| !manifest.admits(group)) else {
            return Ok(None);
        };

        if let Some(refused) = manifest.refused.take() {
            manifest.accepted = manifest.accepted.max(refused.incarnation);
            manifest.key = DirectoryKey::new(entropy);
            manifest.recovered.clear();
        }
        manifest.recovered.push(group);
        Ok(Some(DiskWork::Job(manifest.replace())))
    }

    /// Whether a group may start. In a copied directory, only the groups recovered in that copy may start.
    pub fn admits(&self, group: GroupId) -> bool {
        self.manifest.admits(group)
    }

    /// Returns the name and content of the manifest for a copy of this directory. A group starts on that copy only
    /// after it has been recovered there.
    ///
    /// # Errors
    /// Fails if the manifest cannot be read.
    pub fn manifest_of_copy(files: &mut dyn ReadFiles) -> Result<Option<(FileName, Bytes)>, StorageError> {
        let Some(mut manifest) = Self::manifest(files)? else { return Ok(None) };
        let reason = "it is a copy that a recovery saved, and lacks the votes and entries since then";
        manifest.refused.get_or_insert(Refused { reason: reason.into(), incarnation: 0 });
        Ok(Some((manifest_name(), manifest.encode())))
    }

    pub(in crate::storage) fn manifest(files: &mut dyn ReadFiles) -> Result<Option<Manifest>, StorageError> {
        let listed = files.list()?;
        let Some((file, length)) = listed.iter().find(|(file, _)| *file == manifest_name()) else { return Ok(None) };
        Manifest::decode(&files.read(file, 0, *length as usize)?).map(Some)
    }

    /// Opens a data directory and recovers its log, or initializes an empty directory for a new server. Blocks while
    /// reading; any necessary writes are queued as work. `entropy` must be fresh random bytes, because the directory
    /// identity, the incarnation nonce and the segment nonces are derived from it.
    ///
    /// # Errors
    /// Fails if the directory is unreadable, corrupt or marked as rejected, belongs to another server, or has an
    /// unsupported format. The directory is left unmodified.
    pub fn open(
        options: StorageOptions,
        files: &mut dyn ReadFiles,
        entropy: [u8; 32],
    ) -> Result<(Self, Recovered), StorageError> {
        check_options(&options)?;

        let identity = derive_bytes(entropy, "identity");
        let [seed, nonce] = ["segments", "nonce"]
            .map(|purpose| derive_bytes(entropy, purpose))
            .map(|bytes| u64::from_le_bytes(std::array::from_fn(|at| bytes[at])));
        let random = fastrand::Rng::with_seed(seed);

        let found = match recover(files, &options)? {
            Directory::Known(found) => found,
            Directory::New { leftovers } => {
                let manifest = Manifest {
                    format: Format::FIRST,
                    release: Format::FIRST.first_release().into(),
                    cluster: options.cluster.clone(),
                    server: options.server,
                    is_witness: options.is_witness,
                    identity: Identity(std::array::from_fn(|at| identity[at])),
                    key: DirectoryKey::new(entropy),
                    refused: None,
                    accepted: 0,
                    recovered: Vec::new(),
                    promised: None,
                    other_promises: Default::default(),
                    segments: Vec::new(),
                    tombstones: Default::default(),
                };

                let mut storage = Self::new(options, random, manifest);
                storage.work.remove(leftovers);
                let incarnation = storage.begin_incarnation(nonce);
                storage.create_first_segment();
                let recovered = storage.report(files, incarnation, &[])?;
                return Ok((storage, recovered));
            }
        };

        let Found {
            manifest,
            log,
            end,
            torn_tail,
            tail,
            spares,
            mut leftovers,
            incoming: received,
            marks,
            old,
            unswept,
        } = *found;
        let mut storage = Self::new(options, random, manifest);
        storage.state = log.state;
        storage.live = log.live;
        storage.next_sequence = log.next_sequence;
        leftovers.extend(storage.found_divergences(marks));

        let mut locations = log.locations;
        for (&group, state) in &storage.state.groups {
            let locations = locations.remove(&group).unwrap_or_default();
            let marked = state.snapshot.as_ref().map(SnapshotKey::from);
            storage.groups.insert(group, GroupLog::recovered(state.outline.clone(), locations, marked));
            if let Some(meta) = state.snapshot.as_ref().filter(|meta| meta.has_file()) {
                storage.snapshots.found(group, meta);
                storage.history.snapshots_at_open.insert(group, meta.position.index);
            }
        }

        let Some(last) = storage.manifest.segments.last_mut() else {
            unreachable!("recovery rejects a manifest without segments");
        };
        // The log will continue past its recorded end. The updated manifest is made durable before the first batch is
        // written.
        last.end = None;
        storage.active = ActiveSegment { recorded_synced: tail.0, ..ActiveSegment::new(last.id(), last.bytes, end) };
        storage.rotation.largest_segment_bytes = storage.manifest.largest_segment_bytes();
        for (file, bytes) in spares {
            storage.rotation.adopt_spare(file, bytes);
        }

        // Entries may have died just before the last incarnation ended, and its history may be from any generation.
        let has_snapshots = storage.state.groups.values().any(|state| state.snapshot.is_some());
        let has_tombstones = storage.manifest.tombstones.ids_from(GroupId(0)).next().is_some();
        storage.purge.has_dead_entries = has_snapshots || has_tombstones;
        storage.purge.generation = storage.manifest.segments[0].number;
        for file in &unswept {
            storage.unswept.found(file);
        }

        for (file, bytes) in old {
            match retired(&file) {
                Some(_) => storage.history.found(file, bytes),
                None => storage.unretired.push((file, bytes)),
            }
        }

        for (file, bytes) in received {
            let is_useful = |(group, index): &(GroupId, Index)| {
                storage.state.groups.get(group).is_some_and(|state| *index > state.known_commit())
            };
            let other = match incoming(&file).filter(is_useful) {
                Some((group, _)) => storage.snapshots.found_interrupted(group, file, bytes),
                None => Some(file),
            };
            leftovers.extend(other);
        }
        // Remove scratch files first, because the next steps may need their space if the disk is full.
        storage.work.remove(leftovers.extract_if(.., |file| is_scratch(file)));

        let incarnation = storage.begin_incarnation(nonce);
        let torn_bytes = torn_tail.as_ref().map_or(0, |torn| torn.bytes);
        storage.submit_recovery(&log.patches, tail, torn_bytes, leftovers);
        let recovered = storage.report(files, incarnation, &log.patches)?;
        Ok((storage, Recovered { torn_tail, damaged_tables: log.damaged_tables, ..recovered }))
    }

    /// Starts a new incarnation by appending its first record. The incarnation number is higher than any known to
    /// peers, even if the directory is an old copy that has since been accepted.
    fn begin_incarnation(&mut self, nonce: u64) -> Incarnation {
        let last = self.state.server.incarnations.last().map_or(0, |last| last.number);
        let last = last.max(self.manifest.accepted);
        let incarnation = self.manifest.key.incarnation(last + 1, nonce);
        self.incarnation = incarnation.number;
        self.append_control(Control::Incarnation(incarnation));
        incarnation
    }

    /// Makes the recovered state durable, because some of it may exist only in the page cache. Writes the patches and
    /// the tail in place, clears the `torn_bytes` after the tail, and syncs the file and the directory. A crash during
    /// these steps is harmless because the next open repeats them.
    ///
    /// Batches interrupted by a crash must be cleared, because new batches reuse their sequence numbers and could end
    /// exactly where an old one starts. Nothing else after the end of the log can be mistaken for a batch of this
    /// segment, so the rest is left unchanged.
    fn submit_recovery(
        &mut self,
        patches: &[Patch],
        (from, tail): (u64, Bytes),
        torn_bytes: u64,
        leftovers: Vec<FileName>,
    ) {
        let mut steps = Vec::new();
        for patches in patches.chunk_by(|one, other| one.segment == other.segment) {
            let file = segment_name(patches[0].segment);
            let write =
                |patch: &Patch| DiskStep::Write { file: file.clone(), offset: patch.offset, data: patch.block.clone() };
            steps.extend(patches.iter().map(write));
            steps.push(DiskStep::Sync { file });
        }

        let file = segment_name(self.active.id.number);
        if !tail.is_empty() {
            steps.push(DiskStep::Write { file: file.clone(), offset: from, data: tail });
        }
        let offset = self.active.offset;
        let length = torn_bytes.max(MIN_CLEARED_BYTES).next_multiple_of(BLOCK_BYTES).min(self.active.bytes - offset);
        if length > 0 {
            steps.push(DiskStep::WriteBlank { file: file.clone(), offset, length });
        }

        steps.push(DiskStep::Sync { file });
        steps.push(DiskStep::SyncDirectory);
        self.work.submit(DiskWork::Job(steps), Purpose::Recovery);
        self.leftovers = leftovers;
    }

    /// Whether a file is no longer referenced, and will be removed when the directory has been opened.
    pub(crate) fn is_leftover(&self, file: &FileName) -> bool {
        self.leftovers.contains(file)
    }

    pub(in crate::storage) fn complete_recovery(&mut self, result: Result<(), DiskError>) {
        if let Err(error) = result {
            return self.fail(error.into());
        }
        self.recovered();
    }

    /// Removes the obsolete files that recovery found without waiting for the new manifest, because the disk has no
    /// room to finish the startup. Returns whether there were any.
    pub(in crate::storage) fn release_obsolete_files(&mut self) -> bool {
        // A segment is obsolete according to the manifest, but any other file may be needed until the log is durable.
        // Without their segments, the snapshots are of no use to the history.
        let mut files = Vec::new();
        for (file, _) in self.unretired.drain(..) {
            if is_segment(&file) { files.push(file) } else { self.leftovers.push(file) }
        }
        if self.rotation.is_recovered {
            // The new manifest is being written under the name of any interrupted one.
            files.extend(self.leftovers.extract_if(.., |file| *file != new_manifest_name()));
        }
        if files.is_empty() {
            return false;
        }

        // The previous process may have been killed before the name of its last manifest was durable.
        let mut steps = vec![DiskStep::Sync { file: manifest_name() }, DiskStep::SyncDirectory];
        steps.extend(files.into_iter().map(|file| DiskStep::Remove { file }));
        steps.push(DiskStep::SyncDirectory);
        self.work.submit(DiskWork::Job(steps), Purpose::CleanUp);
        true
    }

    fn report(
        &self,
        files: &mut dyn ReadFiles,
        incarnation: Incarnation,
        patches: &[Patch],
    ) -> Result<Recovered, StorageError> {
        let mut history = self.state.server.incarnations.clone();
        history.push(incarnation);
        history.drain(..history.len().saturating_sub(KEPT_INCARNATIONS));

        let budget = self.options.tail_bytes / self.state.groups.len().max(1);
        let mut groups = Vec::with_capacity(self.state.groups.len());
        for (&group, state) in &self.state.groups {
            groups.push(self.report_group(group, state, self.read_tail(files, group, budget, patches)?)?);
        }

        Ok(Recovered {
            identity: self.manifest.identity,
            incarnation,
            history,
            key: self.manifest.key.clone(),
            is_copy: !self.manifest.recovered.is_empty(),
            peers: self.state.server.peers.clone(),
            groups,
            torn_tail: None,
            damaged_tables: Vec::new(),
        })
    }

    /// Returns a group as recovery would find it now, assuming that it has no pending records. The tail is empty, so
    /// the log time and revision of the last entry are unknown.
    pub fn stored_group(&self, group: GroupId) -> Option<RecoveredGroup> {
        self.report_group(group, self.state.groups.get(&group)?, Vec::new()).ok()
    }

    fn report_group(
        &self,
        group: GroupId,
        state: &GroupState,
        mut tail: Vec<Entry>,
    ) -> Result<RecoveredGroup, StorageError> {
        let snapshot = state.snapshot.as_ref();
        let last = state.outline.last_position();
        let (last_log_time, last_revision) = match (tail.last(), snapshot) {
            (Some(entry), _) => (entry.log_time, entry.last_revision),
            (None, Some(meta)) => (meta.log_time, meta.last_revision),
            (None, None) => (LogTime(0), 0),
        };

        let last_damaged = self.damaged(group).last().unwrap_or(0);
        tail.retain(|entry| entry.index > last_damaged);
        let entries = |stored: &StoredEntry| {
            let what = format!("entry {} of group {group} in the checkpoint is corrupt", stored.index);
            stored.entry().ok_or_else(|| corrupt(&segment_name(self.active.id.number), BLOCK_BYTES, what))
        };

        Ok(RecoveredGroup {
            group,
            hard_state: state.hard_state,
            bootstrap_entry: state.bootstrap_entry.as_ref().map(entries).transpose()?,
            lineage: state.lineage,
            snapshot: snapshot.map(|meta| (meta.clone(), snapshot_name(group, meta.into()))),
            term_runs: state.outline.runs().to_vec(),
            last,
            last_log_time,
            last_revision,
            commit: state.known_commit(),
            configurations: state.configurations.iter().map(entries).collect::<Result<_, _>>()?,
            max_lease: std::time::Duration::from_nanos(state.max_lease),
            tail,
        })
    }

    /// Reads as many of a group's latest entries as fit in `budget` bytes, but at least one unless the log is empty.
    /// The result includes entries that recovery found to be corrupt.
    fn read_tail(
        &self,
        files: &mut dyn ReadFiles,
        group: GroupId,
        budget: usize,
        patches: &[Patch],
    ) -> Result<Vec<Entry>, StorageError> {
        let Some(log) = self.groups.get(&group) else { return Ok(Vec::new()) };

        let mut runs: Vec<Run> = Vec::new();
        let mut bytes = 0;
        for run in log.locations.runs().rev() {
            if bytes + run.bytes as usize > budget && !runs.is_empty() {
                break;
            }
            bytes += run.bytes as usize;
            runs.push(*run);
        }
        runs.reverse();

        let mut found = entries::Found::default();
        for piece in pieces(runs) {
            let file = segment_name(piece.segment);
            let id = self.manifest.segments.iter().find(|segment| segment.number == piece.segment);
            let Some(id) = id.map(|segment| segment.id()) else { continue };
            let data = files.read(&file, piece.offset, piece.length)?;
            piece.entries(group, id, patched(data, piece.segment, piece.offset, patches).into(), &mut found);
        }

        let mut entries: Vec<Entry> = found.entries.into_iter().map(|(entry, _)| entry).collect();
        for (index, location, entry) in found.damaged {
            let what = format!("two reads of entry {index} of group {group} returned different data");
            let entry = entry.filter(|_| log.locations.damaged.contains(index));
            entries.push(entry.ok_or_else(|| corrupt(&segment_name(location.segment), location.offset(), what))?);
        }
        entries.sort_by_key(|entry| entry.index);
        Ok(entries)
    }
}

fn check_options(options: &StorageOptions) -> Result<(), StorageError> {
    let reject = |option, message: String| Err(StorageError::Option { option, message });
    if !SEGMENT_BYTES.contains(&options.segment_bytes) || !options.segment_bytes.is_multiple_of(BLOCK_BYTES) {
        let message = format!("{} is not a multiple of 4 KiB between 64 KiB and 2 GiB", options.segment_bytes);
        return reject("segment_bytes", message);
    }
    if !BATCH_BYTES.contains(&options.batch_bytes) {
        return reject("batch_bytes", format!("{} is not between 1 byte and 64 MiB", options.batch_bytes));
    }
    Ok(())
}
