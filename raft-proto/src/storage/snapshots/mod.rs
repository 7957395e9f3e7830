//! Stores snapshots written by the application or sent by a leader.
//!
//! A snapshot is written to a temporary file. Synced data is read back and verified while later data is still being
//! written. Once the whole file is synced and verified, it is renamed. The endpoint then appends a snapshot mark
//! ([`super::Record::Snapshot`]) to the log, and compacts the log when the mark is durable. A snapshot failure never
//! causes the log to fail.

mod delta;
mod verify;

use std::collections::BTreeMap;

use bytes::Bytes;

use self::delta::Delta;
use super::format::listing::Listing;
use super::format::names::{SnapshotKey, incoming, incoming_name, new_snapshot_name, snapshot_name};
use super::format::segment::BLOCK_BYTES;
use super::format::snapshot_file::{FileHead, encode_blocks, encode_blocks_of, encode_footer, encode_header};
use super::work::{Purpose, StoringStep};
use super::{ReadError, ReadToken, SnapshotError, SnapshotHead, SnapshotOrigin, SnapshotReader, Storage, StorageEvent};
use crate::types::{DiskError, DiskStep, DiskWork, FileName, GroupId, Index, Position, SnapshotMeta, SnapshotSection};

/// The maximum size of one verification read, in bytes. Command processing is blocked while the data is verified.
const VERIFY_BYTES: u64 = 256 << 10;

/// The number of bytes written between syncs of a snapshot. Syncing a large file in one go would delay the next log
/// segment for seconds.
const SYNC_BYTES: u64 = 8 << 20;

/// The maximum amount of received snapshot data waiting to be written, in bytes. This exceeds a sender's window.
const MAX_UNWRITTEN_BYTES: u64 = 40 << 20;

/// The snapshots of all groups.
#[derive(Debug, Default)]
pub(super) struct Snapshots {
    last_attempt: u64,
    storing: BTreeMap<(GroupId, SnapshotOrigin), Storing>,
    /// The snapshots that have their final name, marked or not, and their lengths.
    stored: BTreeMap<GroupId, Vec<(SnapshotKey, u64)>>,
    /// The file and length of each snapshot that an earlier incarnation partially received from a leader.
    interrupted: BTreeMap<GroupId, (FileName, u64)>,
    /// Snapshots that are no longer used as the base of a [`Delta`], because a transfer based on them failed.
    failed_bases: BTreeMap<GroupId, SnapshotKey>,
    /// The groups whose latest snapshot [`Storage::check_snapshot`] is reading, and the bytes read so far.
    pub(super) suspected: BTreeMap<GroupId, u64>,
    /// Each group's most recent snapshot that was found to be corrupt.
    pub(super) damaged: BTreeMap<GroupId, SnapshotKey>,
}

/// One snapshot that is being stored.
#[derive(Debug)]
struct Storing {
    attempt: u64,
    temporary: FileName,
    /// The metadata announced by the leader, or `None` for a local snapshot.
    announced: Option<SnapshotMeta>,
    /// The length of the file so far, in bytes.
    file_bytes: u64,
    /// The number of bytes already written. The rest are queued in memory.
    written_bytes: u64,
    /// The number of bytes covered by the last sync. Only these are read back, because writing the rest may still fail.
    synced_bytes: u64,
    /// The CRC of the file so far. Maintained only for local snapshots.
    crc: u32,
    /// The number of bytes of application state.
    data_bytes: u64,
    /// The block size of the application's files, if this is a local snapshot that has any.
    block_bytes: Option<usize>,
    /// For a received snapshot, the blocks that it shares with this server's latest snapshot.
    delta: Option<Box<Delta>>,
    /// The number of bytes received by an earlier incarnation. They are rewritten because syncing them may have failed,
    /// in which case the kernel keeps them in the page cache but treats them as clean and never writes them.
    found_bytes: u64,
    is_finished: bool,
    /// The whole file is written and synced.
    is_synced: bool,
    verified: Verification,
}

/// The part of the file that was read back and verified.
#[derive(Debug)]
struct Verification {
    reader: SnapshotReader,
    offset: u64,
    crc: u32,
    /// Whether a piece is being read or rewritten.
    is_busy: bool,
}

impl Snapshots {
    /// Whether a snapshot is being stored.
    pub(super) fn is_storing(&self) -> bool {
        !self.storing.is_empty()
    }

    /// Records a partially received snapshot found by recovery. Returns the file previously recorded for the group, if
    /// any, which the caller should remove.
    pub(super) fn found_interrupted(&mut self, group: GroupId, file: FileName, bytes: u64) -> Option<FileName> {
        self.interrupted.insert(group, (file, bytes)).map(|(other, _)| other)
    }

    /// Records a snapshot that has been verified and has its final name.
    pub(super) fn found(&mut self, group: GroupId, meta: &SnapshotMeta) {
        let (stored, found) = (self.stored.entry(group).or_default(), (SnapshotKey::from(meta), meta.file_bytes));
        if let Err(at) = stored.binary_search(&found) {
            stored.insert(at, found);
        }
    }
}

/// Returns the file that [`Storage::snapshot_chunk`] would write for these chunks, which contain no application files.
pub(crate) fn encode_snapshot(group: GroupId, head: &SnapshotHead, chunks: &[(SnapshotSection, Bytes)]) -> Bytes {
    let of_host = chunks.iter().filter(|(section, _)| *section == SnapshotSection::Host);
    let mut parts = vec![encode_header(&FileHead::new(group, head))];
    parts.extend(chunks.iter().map(|(section, bytes)| encode_blocks(*section, bytes)));
    parts.push(encode_footer(of_host.map(|(_, bytes)| bytes.len() as u64).sum()));
    parts.concat().into()
}

impl Storage {
    /// Starts storing a snapshot written by the application, discarding any unfinished one. Reports
    /// [`StorageEvent::SnapshotProgress`], or [`StorageEvent::SnapshotFailed`] if the log already has an intact
    /// snapshot that is at least as recent.
    pub fn begin_snapshot(&mut self, group: GroupId, head: SnapshotHead) {
        let header = encode_header(&FileHead::new(group, &head));
        self.begin_storing(group, SnapshotOrigin::Host, head.position, None, header);
    }

    /// Appends data to the local snapshot. Sections must be written in order. Each call results in a
    /// [`StorageEvent::SnapshotProgress`]. Does nothing if the snapshot is no longer being stored.
    pub fn snapshot_chunk(&mut self, group: GroupId, section: SnapshotSection, bytes: Bytes) {
        let Some(storing) = self.snapshots.storing.get_mut(&(group, SnapshotOrigin::Host)) else { return };
        match (section, storing.block_bytes) {
            (SnapshotSection::Host, _) => storing.data_bytes += bytes.len() as u64,
            (SnapshotSection::Listing, _) => {
                storing.block_bytes = Listing::decode(&bytes).ok().map(|listing| listing.block_bytes())
            }
            (SnapshotSection::Contents, Some(block_bytes)) => {
                return self.store(group, SnapshotOrigin::Host, encode_blocks_of(block_bytes, section, &bytes));
            }
            _ => {}
        }
        self.store(group, SnapshotOrigin::Host, encode_blocks(section, &bytes));
    }

    /// Finishes the local snapshot. Completion is reported as [`StorageEvent::SnapshotStored`].
    pub fn finish_snapshot(&mut self, group: GroupId) {
        let Some(storing) = self.snapshots.storing.get_mut(&(group, SnapshotOrigin::Host)) else { return };
        storing.is_finished = true;
        let footer = encode_footer(storing.data_bytes);
        self.store(group, SnapshotOrigin::Host, footer);
    }

    /// Starts receiving the leader's snapshot described by `meta`. If part of it was received earlier, the transfer
    /// resumes at [`Storage::received_bytes`]. Any other unfinished incoming snapshot is discarded.
    pub fn begin_receive(&mut self, group: GroupId, meta: SnapshotMeta) {
        if self.received_bytes(group, &meta).is_some() {
            return;
        }
        let name = incoming_name(group, &meta);
        match self.snapshots.interrupted.remove(&group) {
            Some((file, bytes)) if file == name && bytes <= meta.file_bytes => {
                return self.resume_receive(group, bytes, meta);
            }
            Some((file, _)) => self.work.remove([file]),
            None => {}
        }
        self.begin_storing(group, SnapshotOrigin::Peer, meta.position, Some(meta), Bytes::new());
    }

    /// Resumes a snapshot that an earlier incarnation partially received. The existing data is not checked here because
    /// the whole file is verified at the end.
    fn resume_receive(&mut self, group: GroupId, bytes: u64, meta: SnapshotMeta) {
        let is_finished = bytes == meta.file_bytes;
        let temporary = incoming_name(group, &meta);
        self.insert_storing(group, SnapshotOrigin::Peer, temporary, Some(meta), (bytes, 0));
        if let Some(storing) = self.snapshots.storing.get_mut(&(group, SnapshotOrigin::Peer)) {
            (storing.found_bytes, storing.written_bytes) = (bytes, bytes);
            storing.is_finished = is_finished;
        }
        if is_finished {
            self.store(group, SnapshotOrigin::Peer, Bytes::new());
        }
        self.advance_delta(group);
    }

    /// Accepts the next chunk of the file and its CRC32C. Results in [`StorageEvent::SnapshotProgress`], or in
    /// [`StorageEvent::SnapshotStored`] for the last chunk.
    ///
    /// # Errors
    /// Fails without writing the chunk if no snapshot is being received, the chunk is out of order or corrupt, or too
    /// much data is waiting for the disk.
    pub fn receive_chunk(&mut self, group: GroupId, offset: u64, bytes: Bytes, crc: u32) -> Result<(), SnapshotError> {
        self.copy_until(group, offset);
        let storing = self.snapshots.storing.get_mut(&(group, SnapshotOrigin::Peer));
        let storing = storing.ok_or(SnapshotError::NotBegun { group })?;
        let announced = storing.announced.as_ref().ok_or(SnapshotError::NotBegun { group })?.file_bytes;

        if storing.file_bytes - storing.written_bytes > MAX_UNWRITTEN_BYTES {
            return Err(SnapshotError::Behind { group });
        }
        if offset != storing.file_bytes || storing.is_finished {
            return Err(SnapshotError::OutOfOrder { group, expected: storing.file_bytes, offset });
        }
        if bytes.len() as u64 > announced - offset || crc32c::crc32c(&bytes) != crc {
            let what = format!("the chunk at offset {offset} is corrupt or too large");
            return Err(SnapshotError::Damaged { group, what });
        }

        storing.is_finished = offset + bytes.len() as u64 == announced;
        self.store(group, SnapshotOrigin::Peer, bytes);
        Ok(())
    }

    /// The number of bytes of this snapshot received so far, which is the offset at which the sender should resume.
    /// Returns `None` if the snapshot is not being received.
    pub fn received_bytes(&self, group: GroupId, meta: &SnapshotMeta) -> Option<u64> {
        let storing = self.snapshots.storing.get(&(group, SnapshotOrigin::Peer))?;
        (storing.announced.as_ref() == Some(meta)).then_some(storing.file_bytes)
    }

    /// The number of bytes that have been written or read for the group's unfinished snapshots, and for checking its
    /// latest one. It grows for as long as that work makes progress.
    pub(crate) fn snapshot_progress(&self, group: GroupId) -> u64 {
        let storing = self.snapshots.storing.range((group, SnapshotOrigin::Host)..=(group, SnapshotOrigin::Peer));
        let stored_bytes: u64 = storing.map(|(_, storing)| storing.written_bytes + storing.verified.offset).sum();
        let checked_bytes = match self.damaged_snapshot(group) {
            Some(_) => self.snapshot(group).map(|meta| meta.file_bytes),
            None => self.snapshots.suspected.get(&group).copied(),
        };
        stored_bytes + checked_bytes.unwrap_or(0)
    }

    /// Estimates how much more disk space the unfinished snapshots need, in bytes. The size of a local snapshot is not
    /// known in advance, so its state is assumed to have grown by the size of the group's log.
    pub(super) fn remaining_snapshot_bytes(&self) -> u64 {
        let remaining = |(&(group, _), storing): (&(GroupId, _), &Storing)| match &storing.announced {
            Some(announced) => announced.file_bytes.saturating_sub(storing.written_bytes),
            None => self.snapshot(group).map_or(0, |last| last.file_bytes) + self.group_log_bytes(group),
        };
        self.snapshots.storing.iter().map(remaining).fold(0, u64::saturating_add)
    }

    /// Discards the unfinished snapshot from this origin, if any, without reporting an event.
    pub fn abort_snapshot(&mut self, group: GroupId, origin: SnapshotOrigin) {
        let Some(storing) = self.snapshots.storing.remove(&(group, origin)) else { return };
        // A rename to the final name may be in progress, for this file or for an identical snapshot from the other
        // origin.
        let key_of = |storing: &Storing| {
            let meta = storing.verified.reader.meta(storing.file_bytes, storing.expected_crc())?;
            Some(SnapshotKey::from(&meta))
        };
        let origins = [SnapshotOrigin::Host, SnapshotOrigin::Peer];
        let other = origins.iter().find_map(|&origin| key_of(self.snapshots.storing.get(&(group, origin))?));
        let renamed = key_of(&storing).filter(|&key| !self.is_stored(group, key) && other != Some(key));
        self.work.remove([storing.temporary].into_iter().chain(renamed.map(|key| snapshot_name(group, key))));
    }

    /// Discards a stopped group's unfinished snapshots and the data that it retained for other servers.
    pub fn release(&mut self, group: GroupId) {
        for origin in [SnapshotOrigin::Host, SnapshotOrigin::Peer] {
            self.abort_snapshot(group, origin);
        }
        self.compact(group, Index::MAX, &[]);
    }

    /// Removes all of a group's snapshots once its tombstone is durable.
    pub(super) fn remove_snapshots(&mut self, group: GroupId) {
        self.release(group);
        self.forget_history(group);
        let Snapshots { stored, interrupted, failed_bases, damaged, .. } = &mut self.snapshots;
        let files = stored.remove(&group).into_iter().flatten().map(|(key, _)| snapshot_name(group, key));
        self.work.remove(files.chain(interrupted.remove(&group).map(|(file, _)| file)));
        failed_bases.remove(&group);
        damaged.remove(&group);
    }

    /// Reads part of a stored snapshot for sending, and reports the result as [`StorageEvent::SnapshotRead`]. `meta` is
    /// the value that [`Storage::snapshot`] returned when the transfer started. If [`Storage::compact`] has since
    /// removed the file, the result is [`ReadError::Changed`].
    pub fn read_snapshot(&mut self, token: ReadToken, group: GroupId, meta: &SnapshotMeta, offset: u64, length: usize) {
        let key = SnapshotKey::from(meta);
        if !self.is_stored(group, key) {
            let bytes = Err(ReadError::Changed { group });
            self.events.push(StorageEvent::SnapshotRead { token, group, offset, bytes });
            return;
        }
        let read = DiskWork::Read { file: snapshot_name(group, key), offset, length, is_uncached: false };
        self.work.submit(read, Purpose::SnapshotRead { token, group, key, offset });
    }

    /// The group's latest snapshot whose mark has been included in a write. Returns `None` if a log start has replaced
    /// it.
    pub fn snapshot(&self, group: GroupId) -> Option<&SnapshotMeta> {
        self.state.groups.get(&group)?.snapshot.as_ref().filter(|meta| meta.has_file())
    }

    /// The total size of all groups' latest snapshots, in bytes.
    pub(crate) fn snapshot_bytes(&self) -> u64 {
        self.state.groups.values().filter_map(|state| state.snapshot.as_ref()).map(|meta| meta.file_bytes).sum()
    }

    /// The file of [`Storage::snapshot`].
    pub(crate) fn snapshot_file(&self, group: GroupId) -> Option<FileName> {
        self.snapshot(group).map(|meta| snapshot_name(group, meta.into()))
    }

    /// The last index covered by the group's latest snapshot mark or log start, or 0 if there is none.
    pub fn marked_index(&self, group: GroupId) -> Index {
        self.state.groups.get(&group).map_or(0, |state| state.outline.snapshot().index)
    }

    /// Removes log entries up to and including `through`, but never past the group's latest durable snapshot. Also
    /// retires older snapshot files, except those in `kept`. The next open does the same for all entries and files that
    /// the snapshot supersedes.
    pub fn compact(&mut self, group: GroupId, through: Index, kept: &[SnapshotMeta]) {
        let latest = self.snapshot(group).map(SnapshotKey::from);
        let Some(log) = self.groups.get_mut(&group) else { return };
        let Some(marked) = log.marked else { return };

        let through = through.min(marked.index);
        self.purge.has_dead_entries |= log.locations.runs().next().is_some_and(|run| run.first <= through);
        log.locations.compact(through, &mut self.live);
        log.readable_from = log.readable_from.max(through + 1);
        log.kept_bytes = log.locations.range(0, marked.index).map(|run| run.disk_bytes()).sum();

        if let Some(stored) = self.snapshots.stored.get_mut(&group) {
            let kept: Vec<_> = kept.iter().map(SnapshotKey::from).chain([marked]).chain(latest).collect();
            // The replacement for a corrupt snapshot may have the same index, and is stored before it is marked.
            let is_replaced = self.snapshots.damaged.get(&group) == Some(&marked);
            let is_old = |key: &SnapshotKey| key.index + u64::from(is_replaced) <= marked.index && !kept.contains(key);
            let (mut intact, mut unwanted) = (Vec::new(), Vec::new());
            for (key, bytes) in stored.extract_if(.., |(key, _)| is_old(key)) {
                match self.snapshots.damaged.get(&group) == Some(&key) {
                    true => unwanted.push(snapshot_name(group, key)),
                    false => intact.push((snapshot_name(group, key), bytes)),
                }
            }

            unwanted.extend(self.retire(intact).into_iter().map(|(file, _)| file));
            self.work.remove(unwanted);
        }

        self.drop_outdated(group, marked.index);
    }

    /// Discards a partially received snapshot if it does not include any entry after `through`.
    pub fn drop_outdated(&mut self, group: GroupId, through: Index) {
        let storing = self.snapshots.storing.get(&(group, SnapshotOrigin::Peer));
        if storing.and_then(|storing| storing.announced.as_ref()).is_some_and(|meta| meta.position.index <= through) {
            self.abort_snapshot(group, SnapshotOrigin::Peer);
        }
        let interrupted = self.snapshots.interrupted.get(&group).and_then(|(file, _)| incoming(file));
        if interrupted.is_some_and(|(_, index)| index <= through)
            && let Some((file, _)) = self.snapshots.interrupted.remove(&group)
        {
            self.work.remove([file]);
        }
    }

    /// Whether this snapshot is complete and verified, and its file has not been removed since.
    pub fn holds_snapshot(&self, group: GroupId, meta: &SnapshotMeta) -> bool {
        self.is_stored(group, SnapshotKey::from(meta))
    }

    fn is_stored(&self, group: GroupId, key: SnapshotKey) -> bool {
        self.snapshots.stored.get(&group).is_some_and(|stored| stored.iter().any(|(other, _)| *other == key))
    }

    fn begin_storing(
        &mut self,
        group: GroupId,
        origin: SnapshotOrigin,
        position: Position,
        announced: Option<SnapshotMeta>,
        header: Bytes,
    ) {
        self.abort_snapshot(group, origin);
        let marked = self.marked_index(group);
        if position.index < marked || (position.index == marked && self.damaged_snapshot(group).is_none()) {
            let what = format!(
                "it ends at index {}, but the log already has a snapshot that ends at {marked}",
                position.index
            );
            let error = SnapshotError::Damaged { group, what };
            self.events.push(StorageEvent::SnapshotFailed { group, origin, error });
            return;
        }

        let temporary = match &announced {
            Some(meta) => incoming_name(group, meta),
            None => new_snapshot_name(self.incarnation, self.snapshots.last_attempt + 1),
        };
        let begun = (header.len() as u64, crc32c::crc32c(&header));
        let attempt = self.insert_storing(group, origin, temporary.clone(), announced, begun);
        let create = DiskStep::Create { file: temporary, data: header };
        let purpose = Purpose::Storing { group, origin, attempt, step: StoringStep::Write { end: begun.0 } };
        self.work.submit(DiskWork::Job(vec![create]), purpose);
    }

    /// Starts tracking a snapshot that is being stored, given its current length and CRC. Returns the attempt number.
    fn insert_storing(
        &mut self,
        group: GroupId,
        origin: SnapshotOrigin,
        temporary: FileName,
        announced: Option<SnapshotMeta>,
        (file_bytes, crc): (u64, u32),
    ) -> u64 {
        if self.rotation.lacks_capacity {
            self.release_spares();
        }

        self.snapshots.last_attempt += 1;
        let attempt = self.snapshots.last_attempt;
        let verified = Verification { reader: SnapshotReader::new(group), offset: 0, crc: 0, is_busy: false };
        let storing = Storing {
            attempt,
            temporary,
            block_bytes: None,
            delta: announced.as_ref().and_then(|meta| self.delta_for(group, meta)),
            announced,
            file_bytes,
            crc,
            data_bytes: 0,
            found_bytes: 0,
            written_bytes: 0,
            synced_bytes: 0,
            is_finished: false,
            is_synced: false,
            verified,
        };

        self.snapshots.storing.insert((group, origin), storing);
        attempt
    }

    /// Appends data to the temporary file, and syncs the file if this is the last chunk.
    fn store(&mut self, group: GroupId, origin: SnapshotOrigin, data: Bytes) {
        let Some(storing) = self.snapshots.storing.get_mut(&(group, origin)) else { return };
        let (file, offset) = (storing.temporary.clone(), storing.file_bytes);
        if origin == SnapshotOrigin::Host {
            storing.crc = crc32c::crc32c_append(storing.crc, &data);
        }
        let length = data.len() as u64;
        self.extend(group, origin, length, (length > 0).then_some(DiskStep::Write { file, offset, data }));
    }

    /// Submits the step that appends `length` bytes to the temporary file, and a sync if one is due.
    fn extend(&mut self, group: GroupId, origin: SnapshotOrigin, length: u64, write: Option<DiskStep>) {
        let Some(storing) = self.snapshots.storing.get_mut(&(group, origin)) else { return };
        let (file, offset) = (storing.temporary.clone(), storing.file_bytes);
        storing.file_bytes += length;
        let attempt = storing.attempt;
        let is_sync_due = is_sync_due(offset, storing.file_bytes, self.options.batch_bytes);
        let step = if storing.is_finished { StoringStep::Sync } else { StoringStep::Write { end: storing.file_bytes } };
        let mut steps = Vec::from_iter(write);
        if storing.is_finished || is_sync_due {
            steps.push(DiskStep::Sync { file });
        }
        self.work.submit(DiskWork::Job(steps), Purpose::Storing { group, origin, attempt, step });
    }

    pub(super) fn complete_storing(
        &mut self,
        group: GroupId,
        origin: SnapshotOrigin,
        attempt: u64,
        step: StoringStep,
        result: Result<Bytes, DiskError>,
    ) {
        let key = (group, origin);
        let piece_bytes = self.piece_bytes(VERIFY_BYTES);
        let Some(storing) = self.snapshots.storing.get_mut(&key).filter(|storing| storing.attempt == attempt) else {
            return;
        };

        let checked = match (step, result) {
            (StoringStep::Compare, _) if storing.is_finished => return,
            (_, Err(error)) => Err(error.into()),
            (StoringStep::Compare, Ok(bytes)) => {
                self.events.push(StorageEvent::SnapshotProgress { group, origin, file_bytes: storing.written_bytes });
                storing.delta.as_mut().map_or(Ok(()), |delta| delta.compare(group, bytes))
            }
            (StoringStep::Write { end }, Ok(_)) => {
                if is_sync_due(std::mem::replace(&mut storing.written_bytes, end), end, self.options.batch_bytes) {
                    storing.synced_bytes = end;
                }
                self.events.push(StorageEvent::SnapshotProgress { group, origin, file_bytes: end });
                Ok(())
            }
            (StoringStep::Sync, Ok(_)) => {
                (storing.synced_bytes, storing.is_synced) = (storing.file_bytes, true);
                Ok(())
            }
            (StoringStep::Verify, Ok(bytes)) => {
                let (file, offset) = (storing.temporary.clone(), storing.verified.offset);
                storing.verified.is_busy = offset < storing.found_bytes;
                if storing.verified.is_busy {
                    let write = DiskStep::Write { file, offset, data: bytes.clone() };
                    let purpose = Purpose::Storing { group, origin, attempt, step: StoringStep::Rewrite };
                    self.work.submit(DiskWork::Job(vec![write]), purpose);
                }
                storing.verify(group, bytes)
            }
            (StoringStep::Rewrite, Ok(_)) => {
                storing.verified.is_busy = false;
                Ok(())
            }
            (StoringStep::Rename, Ok(_)) => return self.stored(group, origin),
        };

        match checked.and_then(|()| storing.next_work(group, piece_bytes)) {
            Ok(None) => {}
            Ok(Some((work, step))) => self.work.submit(work, Purpose::Storing { group, origin, attempt, step }),
            Err(error) => {
                // If the transfer was resumed after a restart, the data from before the restart is a more likely cause
                // than the base.
                let base = storing.delta.as_ref().filter(|_| storing.found_bytes == 0).map(|delta| delta.base);
                if let Some(base) = base {
                    self.snapshots.failed_bases.insert(group, base);
                    self.check_snapshot(group);
                }
                self.abort_snapshot(group, origin);
                self.events.push(StorageEvent::SnapshotFailed { group, origin, error });
            }
        }

        self.advance_delta(group);
    }

    /// The number of snapshot bytes to read or copy per step: the log write size, clamped between one block and
    /// `max_bytes`.
    fn piece_bytes(&self, max_bytes: u64) -> u64 {
        (self.options.batch_bytes as u64).clamp(BLOCK_BYTES, max_bytes)
    }

    fn stored(&mut self, group: GroupId, origin: SnapshotOrigin) {
        let Some(storing) = self.snapshots.storing.remove(&(group, origin)) else { return };
        let Some(head) = storing.verified.reader.head() else { return };
        let Some(bootstrap_entry) = head.bootstrap_entry() else { return };
        let Some(meta) = storing.verified.reader.meta(storing.file_bytes, storing.expected_crc()) else { return };

        let key = SnapshotKey::from(&meta);
        let lineage = head.lineage;
        self.snapshots.found(group, &meta);
        // An intact file has replaced the corrupt file of the same name.
        if self.snapshots.damaged.get(&group) == Some(&key) {
            self.snapshots.damaged.remove(&group);
        }
        let file = snapshot_name(group, key);
        self.events.push(StorageEvent::SnapshotStored { group, origin, meta, bootstrap_entry, lineage, file });
    }

    pub(super) fn complete_snapshot_read(
        &mut self,
        token: ReadToken,
        group: GroupId,
        key: SnapshotKey,
        offset: u64,
        result: Result<Bytes, DiskError>,
    ) {
        let bytes = match result {
            Ok(bytes) => Ok(bytes),
            Err(_) if !self.is_stored(group, key) => Err(ReadError::Changed { group }),
            Err(error) => Err(ReadError::Storage(error.into())),
        };
        self.events.push(StorageEvent::SnapshotRead { token, group, offset, bytes });
    }
}

/// Whether the write of `begin..end` is followed by a sync. Syncs are more frequent when log writes are small, as they
/// are in the simulator.
fn is_sync_due(begin: u64, end: u64, batch_bytes: usize) -> bool {
    let every_bytes = SYNC_BYTES.min(16 * batch_bytes as u64);
    begin / every_bytes != end / every_bytes
}
