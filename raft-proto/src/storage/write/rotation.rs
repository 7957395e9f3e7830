//! Segment rotation, spare files and manifest updates.
//!
//! A rotation has four steps, each of which starts only after the previous one is durable:
//!
//! 1. Stop writing and wait for all in-flight writes. New records keep accumulating.
//! 2. Write the next segment's header and checkpoint into a spare file, and rename the file.
//! 3. Write a manifest that adds the new segment and omits old segments without live entries.
//! 4. Resume writing. Retire the old segments (`history/`), recycle them as spare files, or remove them.

use std::collections::VecDeque;

use super::batches::MARK_BYTES;
use super::closing::Closing;
use super::room::RoomForSnapshots;
use crate::storage::format::batch::{self, BatchKind, Frame};
use crate::storage::format::manifest::{LiveSegment, Refused};
use crate::storage::format::names::{is_spare, segment_name, spare_name};
use crate::storage::format::segment::{BLOCK_BYTES, SegmentId, encode_header};
use crate::storage::work::Purpose;
use crate::storage::{Storage, StorageEvent};
use crate::types::{DiskError, DiskStep, DiskWork, FileName, Format, Identity, Lacking, ResourceShortage};

/// A spare file is filled in pieces of this many bytes, so that log writes and other jobs need not wait long
/// for the disk.
const FILL_BYTES: u64 = 256 << 10;

/// If the log grows faster than that, the pieces grow up to this size. The log writes are then large as well.
const MAX_FILL_BYTES: u64 = 8 << 20;

/// Filling is paced so that the spare file is complete once the log has used this fraction of the space that remained
/// in the active segment. An idle log therefore does not keep the disk busy, even after a restart.
const FULL_AFTER: (u64, u64) = (4, 5);

/// The approximate size in bytes of the next segment when the disk has no room for a full-size one. It is enough for
/// small records such as votes and snapshot marks.
const SHORT_BYTES: u64 = 48 << 10;

/// The segment currently being written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ActiveSegment {
    pub(crate) id: SegmentId,
    /// Its length in bytes.
    pub(crate) bytes: u64,
    /// The offset of the next batch.
    pub(crate) offset: u64,
    /// Everything below this offset is durable.
    pub(crate) synced: u64,
    /// The highest synced offset recorded in any batch.
    pub(crate) recorded_synced: u64,
    /// The end offset of the last batch that is not a watermark.
    pub(crate) content_end: u64,
}

impl ActiveSegment {
    /// A segment that is durable up to `offset`, where its next batch goes.
    pub(crate) fn new(id: SegmentId, bytes: u64, offset: u64) -> Self {
        Self { id, bytes, offset, synced: offset, recorded_synced: offset, content_end: offset }
    }

    /// A placeholder with no capacity, used until the first segment is created.
    pub(crate) fn none() -> Self {
        Self::new(SegmentId::NONE, 0, 0)
    }

    /// The remaining space in bytes.
    pub(crate) fn left_bytes(&self) -> u64 {
        self.bytes - self.offset
    }
}

/// The state of segment rotation, spare files and manifest updates.
#[derive(Debug, Default)]
pub(crate) struct Rotation {
    stage: Stage,
    /// Spare files that are ready to become the next segment, and their lengths.
    ready: VecDeque<(FileName, u64)>,
    /// The spare file that is being filled.
    filling: Option<Filling>,
    /// Dead segments that are being renamed to spare files.
    recycling: Vec<(FileName, u64)>,
    next_spare: u64,
    /// Whether the last rotation was abandoned because of its spare file. A second failure is fatal.
    has_lost_spare: bool,
    /// The size of the largest segment since the log was opened, or since segments last outgrew the disk.
    pub(crate) largest_segment_bytes: u64,
    /// Set when an operation runs out of disk space, and cleared once there are enough spare files again. While it is
    /// set, a next segment is not guaranteed, so spare files yield their space to all other work, and the rest of the
    /// active segment is reserved for votes and for records that free space.
    pub(crate) lacks_capacity: bool,
    pub(super) room_for_snapshots: RoomForSnapshots,
    /// The actions to perform once the next manifest is durable.
    goals: Vec<Goal>,
    /// The actions to perform once the manifest currently being written is durable.
    goals_in_progress: Option<Vec<Goal>>,
    /// Whether the segments listed in the manifest are durable. The manifest must not be written until they are.
    pub(crate) is_recovered: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum Stage {
    /// The directory is being recovered or created.
    #[default]
    Opening,
    /// The log accepts writes.
    Idle,
    /// The segment is full. The rotation waits for writes in flight or for a spare file. The next batch needs `need`
    /// bytes.
    Draining { need: u64 },
    /// The next segment is being written. Its first batch goes to `offset`.
    Segment { next: LiveSegment, offset: u64 },
    /// The manifest that lists the next segment is being written.
    Manifest,
}

#[derive(Debug)]
struct Filling {
    file: FileName,
    filled: u64,
    bytes: u64,
    /// The size of the next piece, or of the one that is being written.
    piece_bytes: u64,
    /// The log's offset in the active segment when filling started.
    since: u64,
    /// The next piece is being written.
    is_in_progress: bool,
    /// The file is removed once that piece is written.
    is_abandoned: bool,
}

impl Filling {
    /// How many bytes should be filled by now, plus one piece.
    fn goal(&mut self, active: &ActiveSegment) -> u64 {
        // The log may be in the next segment now.
        self.since = self.since.min(active.offset);
        let (written, left) = (active.offset - self.since, active.bytes - self.since);
        FILL_BYTES + self.bytes * written / left.max(1) * FULL_AFTER.1 / FULL_AFTER.0
    }

    fn next_piece(&self, directory: Identity) -> DiskWork {
        let (file, offset) = (self.file.clone(), self.filled);
        let length = (self.bytes - offset).min(self.piece_bytes);
        let mut steps = vec![match offset {
            0 => DiskStep::CreateBlank { file: file.clone(), length },
            _ => DiskStep::WriteBlank { file: file.clone(), offset, length },
        }];

        // Sync only once, at the end, because every sync delays log writes. The header is written afterward so that the
        // next open knows that the file is completely filled.
        if offset + length == self.bytes {
            let data = encode_header(SegmentId::NONE, directory, self.bytes).into();
            steps.extend([DiskStep::Sync { file: file.clone() }, DiskStep::Write { file, offset: 0, data }]);
        }
        DiskWork::Job(steps)
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Goal {
    /// The recovered state is durable. Dispose of the obsolete files and start writing.
    Recovered,
    /// The rotation is complete. Recycle these dead segments and resume writing.
    Rotated { dead: Vec<LiveSegment> },
    /// These dead segments were released without waiting for a rotation. Recycle them.
    Released { dead: Vec<LiveSegment> },
    /// Report that the directory is marked as rejected.
    Refused,
    /// The directory may now contain data in a newer format. Resume writing.
    Format,
    /// Report that a promise is durable.
    Promise,
    /// The end of the log is recorded. The log is closed.
    Closed,
}

impl Rotation {
    /// Whether the log accepts writes.
    pub(crate) fn is_idle(&self) -> bool {
        self.stage == Stage::Idle
    }

    /// Whether the directory is still being recovered or created.
    pub(crate) fn is_opening(&self) -> bool {
        self.stage == Stage::Opening
    }

    /// Whether the end of the log can be recorded, which requires that no new segment is being written.
    pub(crate) fn may_end(&self) -> bool {
        matches!(self.stage, Stage::Idle | Stage::Draining { .. })
    }

    /// Whether spare files occupy space that could be freed for other work.
    pub(crate) fn has_spare_bytes(&self) -> bool {
        !self.ready.is_empty() || self.filling.as_ref().is_some_and(|filling| filling.filled > 0)
    }

    /// The actions waiting for either the current manifest write or the next one.
    fn open_goals(&self) -> impl Iterator<Item = &Goal> {
        self.goals.iter().chain(self.goals_in_progress.iter().flatten())
    }

    /// Whether the manifest on disk is up to date.
    pub(crate) fn is_manifest_durable(&self) -> bool {
        self.open_goals().next().is_none()
    }

    /// Whether dead segments are being turned into spare files.
    pub(crate) fn is_recycling(&self) -> bool {
        !self.recycling.is_empty() || self.open_goals().any(|goal| matches!(goal, Goal::Released { .. }))
    }

    /// Stops tracking a spare file that was abandoned while a piece was being written. Returns whether there was one.
    pub(crate) fn drop_abandoned(&mut self) -> bool {
        self.filling.take_if(|filling| filling.is_abandoned).is_some()
    }

    /// Whether this work fills a spare file that has been abandoned.
    pub(in crate::storage) fn is_abandoned(&self, purpose: &Purpose) -> bool {
        *purpose == Purpose::Fill && self.filling.as_ref().is_some_and(|filling| filling.is_abandoned)
    }

    /// Registers a spare file found by recovery.
    pub(crate) fn adopt_spare(&mut self, file: FileName, bytes: u64) {
        let number = file.0.strip_prefix("spare-").and_then(|number| number.parse::<u64>().ok());
        self.next_spare = self.next_spare.max(number.map_or(0, |number| number.saturating_add(1)));
        self.ready.push_back((file, bytes));
    }
}

impl Storage {
    /// Creates the first segment of a new directory.
    pub(in crate::storage) fn create_first_segment(&mut self) {
        let (file, bytes) = (self.next_spare_name(), self.spare_bytes());
        self.submit_segment(0, file, bytes, true);
    }

    /// Writes the manifest once the recovered state is durable.
    pub(in crate::storage) fn recovered(&mut self) {
        self.rotation.is_recovered = true;
        self.write_manifest(Goal::Recovered);
    }

    /// Starts a rotation, because the active segment has no space for a batch of `need` bytes.
    pub(in crate::storage) fn begin_rotation(&mut self, need: u64) {
        self.rotation.stage = Stage::Draining { need };
        self.ensure_spare();
        self.advance_rotation();
    }

    /// Starts a rotation although the active segment is not full, provided that it need not wait for a spare file.
    pub(in crate::storage) fn rotate_early(&mut self) {
        self.ensure_spare();
        if self.has_enough_spares() {
            self.begin_rotation(batch::MIN_BYTES);
        }
    }

    /// Removes the spare files, which may be recycled segments. Segments then start small again, as in a new log, so
    /// that a quiet server does not fill a large file for every purge.
    pub(in crate::storage) fn renew_spares(&mut self) {
        let filling = self.rotation.filling.take_if(|filling| !filling.is_in_progress).map(|filling| filling.file);
        self.work.remove(self.rotation.ready.drain(..).map(|(file, _)| file).chain(filling));
        self.rotation.largest_segment_bytes = 0;
    }

    /// Advances a rotation unless it is blocked.
    pub(in crate::storage) fn advance_rotation(&mut self) {
        let Stage::Draining { need } = self.rotation.stage else { return };
        if self.closing != Closing::No || self.failure.is_some() || !self.in_flight.is_empty() {
            return;
        }

        if self.has_enough_spares()
            && let Some((file, bytes)) = self.rotation.ready.pop_front()
        {
            self.submit_segment(need, file, bytes, false);
            return;
        }

        self.release_dead_segments();
        if self.rotation.lacks_capacity && !self.rotation.is_recycling() {
            if self.can_continue() {
                self.rotation.stage = Stage::Idle;
                return;
            }
            self.release_spares();
            let (file, bytes) = (self.next_spare_name(), self.options.segment_bytes.min(SHORT_BYTES));
            self.submit_segment(need, file, bytes, true);
        }
    }

    /// Whether the active segment has room for some pending records, even if not for a full write. The moved copies
    /// that required a new segment may have been canceled.
    fn can_continue(&self) -> bool {
        self.plan(self.capacity_for_records()).total_bytes <= self.active.left_bytes()
    }

    /// Records that the disk is full and cancels pending entry moves. They would free the oldest segment, but a
    /// snapshot frees more, and its mark would be queued after them.
    fn lack_capacity(&mut self) {
        self.rotation.lacks_capacity = true;
        if self.rotation.room_for_snapshots == RoomForSnapshots::Enough {
            self.rotation.room_for_snapshots = RoomForSnapshots::Unknown;
        }
        self.cancel_moves();
    }

    /// Removes the spare files to free space for other work. Returns whether there were any.
    pub(in crate::storage) fn release_spares(&mut self) -> bool {
        self.lack_capacity();

        let rotation = &mut self.rotation;
        let mut files: Vec<FileName> = rotation.ready.drain(..).map(|(file, _)| file).collect();
        let is_waiting = self.retries.cancel(&Purpose::Fill);
        if let Some(filling) = rotation.filling.take_if(|filling| is_waiting || !filling.is_in_progress) {
            // A first piece that is awaiting a retry may already have created the file.
            files.extend((filling.filled > 0 || is_waiting).then_some(filling.file));
        } else if let Some(filling) = rotation.filling.as_mut().filter(|filling| !filling.is_abandoned) {
            filling.is_abandoned = true;
            files.push(filling.file.clone());
        }

        let has_any = !files.is_empty();
        self.work.remove(files);
        has_any
    }

    /// Writes the next segment's header and checkpoint into `file`, then renames it.
    fn submit_segment(&mut self, need: u64, file: FileName, file_bytes: u64, is_new: bool) {
        let mut nonce = [0; 16];
        self.random.fill(&mut nonce);
        let number = self.active.id.number.checked_add(1).expect("the log never needs 2^32 segments");
        let id = SegmentId { number, nonce };

        let frames: Vec<Frame> = self.state.frames().into_iter().map(|body| Frame { rows_before: 0, body }).collect();
        let head = self.next_head(BatchKind::Checkpoint, id);
        let checkpoint = batch::encode(&head, std::iter::empty(), &frames);
        let offset = BLOCK_BYTES + checkpoint.len() as u64;

        // Leave at least as much room for records as the checkpoint occupies. Otherwise, with many groups, every write
        // would require a rotation.
        let need = if self.rotation.lacks_capacity { need } else { need.max(checkpoint.len() as u64) };
        let bytes = file_bytes.max(offset + need).next_multiple_of(BLOCK_BYTES);
        let mut data = encode_header(id, self.manifest.identity, bytes);
        data.extend_from_slice(checkpoint.as_slice());

        let mut steps = Vec::new();
        if is_new {
            steps.push(DiskStep::CreateBlank { file: file.clone(), length: bytes });
        } else if bytes > file_bytes {
            let length = bytes - file_bytes;
            steps.push(DiskStep::WriteBlank { file: file.clone(), offset: file_bytes, length });
        }
        if !steps.is_empty() {
            // Sync first, because the header implies that the file is completely filled.
            steps.push(DiskStep::Sync { file: file.clone() });
        }

        steps.push(DiskStep::Write { file: file.clone(), offset: 0, data: data.into() });
        steps.push(DiskStep::Sync { file: file.clone() });
        steps.push(DiskStep::Rename { from: file.clone(), to: segment_name(number) });
        steps.push(DiskStep::SyncDirectory);
        self.work.submit(DiskWork::Job(steps), Purpose::Segment);

        let next = LiveSegment { number, nonce, bytes, first_sequence: self.next_sequence, end: None };
        self.rotation.stage = Stage::Segment { next, offset };
    }

    /// Handles a lack of disk space for the next segment. If the segment is large because many records are pending,
    /// resubmits it with room for only the first record, since later records such as a snapshot mark may free space. If
    /// its spare file cannot be overwritten, replaces that file with a short one. Returns whether the segment was
    /// resubmitted.
    pub(in crate::storage) fn shorten_segment(&mut self, lacking: &Lacking) -> bool {
        let (Stage::Segment { next, offset }, DiskWork::Job(steps)) = (&self.rotation.stage, &lacking.rest) else {
            return false;
        };
        let (mut file, file_bytes, is_new) = match steps.first() {
            Some(DiskStep::WriteBlank { file, offset, .. }) => (file.clone(), *offset, false),
            Some(DiskStep::CreateBlank { file, .. }) => (file.clone(), 0, true),
            // A copy-on-write file system needs free space even to overwrite a spare file.
            Some(DiskStep::Write { file, .. }) => (file.clone(), SHORT_BYTES, true),
            _ => return false,
        };

        let need = self.plan(0).total_bytes + if self.keeps_capacity_for_mark() { MARK_BYTES } else { 0 };
        if lacking.what != ResourceShortage::Space || next.bytes <= file_bytes.max(offset + need) {
            return false;
        }

        if matches!(steps[0], DiskStep::Write { .. }) {
            // Use another name, because the removal may itself be retried after the segment has been submitted.
            self.work.remove([file]);
            file = self.next_spare_name();
        }
        self.submit_segment(need, file, file_bytes, is_new);
        true
    }

    pub(in crate::storage) fn complete_segment(&mut self, result: Result<(), DiskError>) {
        let Stage::Segment { next, offset } = std::mem::take(&mut self.rotation.stage) else { return };
        let is_retry = std::mem::take(&mut self.rotation.has_lost_spare);
        match result {
            Ok(()) => {}
            Err(error) if !is_retry && self.is_ready && error.action == "write" && is_spare(&error.file) => {
                return self.replace_spares(error.file);
            }
            Err(error) => return self.fail(error.into()),
        }

        if let Some(closed) = self.manifest.segments.last_mut() {
            closed.end = Some(self.active.offset);
        }
        self.active = ActiveSegment::new(next.id(), next.bytes, offset);
        self.rotation.largest_segment_bytes = self.rotation.largest_segment_bytes.max(next.bytes);
        self.next_sequence += 1;
        self.manifest.segments.push(next);

        let dead = self.take_dead();
        self.rotation.is_recovered = true;
        self.rotation.stage = Stage::Manifest;
        self.write_manifest(Goal::Rotated { dead });
    }

    /// Abandons a rotation whose spare file is unusable, typically because someone has deleted it. The file did not
    /// hold any data, so the next write can start another rotation with a new one.
    fn replace_spares(&mut self, unusable: FileName) {
        self.rotation.has_lost_spare = true;
        let mut files: Vec<FileName> = self.rotation.ready.drain(..).map(|(file, _)| file).collect();
        files.push(unusable);
        self.work.remove(files);
        self.resume();
    }

    /// Removes the leading segments without live entries from the manifest. There must be no writes in flight, because
    /// if a crash lost the record that made an entry dead, the log would still need that entry.
    fn take_dead(&mut self) -> Vec<LiveSegment> {
        assert!(self.in_flight.is_empty(), "segments must not be removed while a write is in flight");
        let (active, live) = (self.active.id.number, &self.live);
        let is_dead = |segment: &&LiveSegment| segment.number != active && live.is_dead(segment.number);
        let count = self.manifest.segments.iter().take_while(is_dead).count();
        self.manifest.segments.drain(..count).collect()
    }

    /// Releases dead segments immediately if the disk has no room for a spare file or the next segment. Otherwise they
    /// would wait for the next rotation, which itself is waiting for that space. A witness always releases them
    /// immediately, because it may not write again for months after an outage. So does a log that lacks a segment,
    /// because it cannot be reopened until then, and one that is being purged.
    pub(in crate::storage) fn release_dead_segments(&mut self) {
        let has_no_capacity = match self.rotation.stage {
            Stage::Idle | Stage::Draining { .. } => {
                self.rotation.lacks_capacity || self.retries.waits_for_capacity(&Purpose::Fill)
            }
            Stage::Segment { .. } => self.retries.waits_for_capacity(&Purpose::Segment),
            Stage::Opening | Stage::Manifest => false,
        };
        let is_due = has_no_capacity
            || self.is_purging() && self.is_open()
            || (self.options.is_witness || self.lacks_segment()) && self.is_open();
        if !is_due || self.closing != Closing::No || !self.in_flight.is_empty() {
            return;
        }

        let dead = self.take_dead();
        if dead.is_empty() {
            return;
        }

        if has_no_capacity {
            // The partially filled spare file may occupy the space that the manifest needs.
            self.release_spares();
        }
        self.write_manifest(Goal::Released { dead });
    }

    /// Writes the manifest as soon as possible, and performs `goal` once it is durable.
    fn write_manifest(&mut self, goal: Goal) {
        self.rotation.goals.push(goal);
        self.pump_manifest();
    }

    fn pump_manifest(&mut self) {
        let rotation = &mut self.rotation;
        if !rotation.is_recovered || rotation.goals_in_progress.is_some() || rotation.goals.is_empty() {
            return;
        }
        rotation.goals_in_progress = Some(std::mem::take(&mut rotation.goals));
        self.work.submit(DiskWork::Job(self.manifest.replace()), Purpose::Manifest);
    }

    pub(in crate::storage) fn complete_manifest(&mut self, result: Result<(), DiskError>) {
        if let Err(error) = result {
            return self.fail(error.into());
        }

        for goal in self.rotation.goals_in_progress.take().unwrap_or_default() {
            match goal {
                Goal::Recovered => {
                    let unretired = std::mem::take(&mut self.unretired);
                    let unwanted = self.retire(unretired).into_iter().map(|(file, _)| file);
                    self.work.remove(self.leftovers.drain(..).chain(unwanted));
                    self.resume();
                }
                Goal::Rotated { dead } => {
                    self.recycle(dead);
                    self.resume();
                }
                Goal::Released { dead } => {
                    self.recycle(dead);
                    // If none of them was the right size to recycle, there is now room for a new spare file. The next
                    // segment has priority.
                    if !matches!(self.rotation.stage, Stage::Segment { .. }) {
                        self.ensure_spare();
                    }
                }
                Goal::Refused => self.events.push(StorageEvent::DirectoryRefused),
                Goal::Format => {}
                Goal::Promise => self.events.push(StorageEvent::Promised),
                Goal::Closed => self.closing = Closing::Done,
            }
        }

        self.pump_manifest();
    }

    /// Resumes writing. The first write after an open makes the new incarnation durable.
    fn resume(&mut self) {
        self.rotation.stage = Stage::Idle;
        self.ensure_spare();
        if !self.is_ready && self.in_flight.is_empty() {
            self.write_next();
        }
    }

    /// Retires dead segments, which the manifest no longer lists. The segments that the history does not keep, or that
    /// it evicts in return, become spare files unless there are enough.
    fn recycle(&mut self, dead: Vec<LiveSegment>) {
        let (mut steps, mut renamed) = (Vec::new(), Vec::new());
        for (file, segment_bytes) in self.retire(dead.iter().map(|segment| (segment.file(), segment.bytes)).collect()) {
            let spares = self.rotation.ready.len() + self.rotation.recycling.len();
            let is_suitable = segment_bytes == Some(self.spare_bytes()) && self.purge.may_recycle(&file);
            if spares < self.options.max_spares() && is_suitable {
                let to = self.next_spare_name();
                self.rotation.recycling.push((to.clone(), self.spare_bytes()));
                renamed.push(to.clone());
                steps.push(DiskStep::Rename { from: file, to });
            } else {
                steps.push(DiskStep::Remove { file });
            }
        }

        // A file that the history has evicted may not have its retired name durably yet. If a power failure lost that
        // rename and kept this one, the file would have two names, and could later become two segments.
        if !renamed.is_empty() {
            steps.insert(0, DiskStep::SyncDirectory);
        }
        if !steps.is_empty() {
            steps.push(DiskStep::SyncDirectory);
            let purpose = if renamed.is_empty() { Purpose::CleanUp } else { Purpose::Recycle(renamed) };
            self.work.submit(DiskWork::Job(steps), purpose);
        }
    }

    /// Handles the completed renames of `files`. Only these become ready, because an earlier recycling job may still be
    /// waiting for space, so its files may not exist yet.
    pub(in crate::storage) fn complete_recycle(&mut self, files: &[FileName], result: Result<(), DiskError>) {
        let recycled: Vec<_> = self.rotation.recycling.extract_if(.., |(file, _)| files.contains(file)).collect();
        // On failure, another spare file is filled instead, and the next open removes any leftovers.
        if result.is_ok() {
            self.rotation.ready.extend(recycled);
        }
        self.ensure_spare();
        self.advance_rotation();
    }

    /// Whether a spare file is ready to become the next segment. A log that exceeds its planned size keeps a second
    /// spare in reserve. Otherwise the next segment could use the last free space, leaving no file to remove to make
    /// room for a snapshot.
    fn has_enough_spares(&self) -> bool {
        let bytes: u64 = self.manifest.segments.iter().map(|segment| segment.bytes).sum();
        self.rotation.ready.len() > usize::from(bytes > self.options.planned_bytes)
    }

    /// Starts filling a spare file if there are not enough. If there are, clears the disk-full state.
    fn ensure_spare(&mut self) {
        let is_coming = self.rotation.filling.is_some() || self.rotation.is_recycling();
        if self.has_enough_spares() {
            self.rotation.lacks_capacity = false;
        } else if !is_coming && self.failure.is_none() {
            self.rotation.filling = Some(self.new_filling());
        }
        self.continue_filling();
    }

    /// Resumes filling a spare file after the disk was full, unless a snapshot or a retry needs the space.
    pub(in crate::storage) fn fill_again(&mut self) {
        let may_fill =
            matches!(self.rotation.stage, Stage::Idle | Stage::Draining { .. }) && !self.retries.is_displacing_spares();
        if self.rotation.lacks_capacity && may_fill && self.closing == Closing::No {
            self.ensure_spare();
        }
    }

    /// Writes the next piece of the spare file if the log has advanced far enough or is waiting for the file.
    pub(in crate::storage) fn continue_filling(&mut self) {
        if self.yields_to_snapshots() {
            return self.start_room_check();
        }

        let is_awaited = matches!(self.rotation.stage, Stage::Draining { .. })
            || self.rotation.lacks_capacity
            || self.awaits_generation();
        let Some(filling) = &mut self.rotation.filling else { return };
        if filling.is_in_progress {
            return;
        }

        let behind_bytes = filling.goal(&self.active).saturating_sub(filling.filled);
        if is_awaited || behind_bytes > 0 {
            // On a nearly full disk, a large piece could fail although most of it fits.
            let max_bytes = if self.rotation.lacks_capacity { FILL_BYTES } else { MAX_FILL_BYTES };
            filling.piece_bytes = (behind_bytes - behind_bytes % FILL_BYTES).clamp(FILL_BYTES, max_bytes);
            filling.is_in_progress = true;
            self.work.submit(filling.next_piece(self.manifest.identity), Purpose::Fill);
        }
    }

    pub(in crate::storage) fn complete_fill(&mut self, result: Result<(), DiskError>) {
        if self.closing != Closing::No || self.rotation.drop_abandoned() {
            return;
        }
        let Some(filling) = &mut self.rotation.filling else { return };

        if let Err(error) = result {
            // The failure is harmless because a spare file holds no data. Retry later with a new file.
            self.work.remove([filling.file.clone()]);
            let filling = Filling { is_in_progress: true, ..self.new_filling() };
            let rest = filling.next_piece(self.manifest.identity);
            self.rotation.filling = Some(filling);
            return self.fill_later(Lacking { what: ResourceShortage::Spare, error, rest });
        }

        filling.filled += (filling.bytes - filling.filled).min(filling.piece_bytes);
        filling.is_in_progress = false;
        if filling.filled < filling.bytes {
            return self.continue_filling();
        }

        if let Some(Filling { file, bytes, .. }) = self.rotation.filling.take() {
            self.rotation.ready.push_back((file, bytes));
        }
        self.ensure_spare();
        self.advance_rotation();
    }

    /// Schedules a retry for a piece of the spare file that cannot be written now.
    pub(in crate::storage) fn fill_later(&mut self, lacking: Lacking) {
        if self.rotation.drop_abandoned() {
            return self.retries.ended(&Purpose::Fill);
        }
        let has_no_space = matches!(lacking.what, ResourceShortage::Space | ResourceShortage::Length);
        if has_no_space && !self.has_enough_spares() {
            self.lack_capacity();
        }
        self.postpone(lacking, Purpose::Fill);
        if has_no_space {
            self.shorten_spare();
        }
        self.advance_rotation();
    }

    /// Handles a lack of disk space for a spare file. If the log consists of only the active segment, a snapshot cannot
    /// free anything, which means that segments have outgrown the disk. Segment growth then restarts from a size that
    /// leaves half of the available space for snapshots.
    fn shorten_spare(&mut self) {
        let Some(Filling { filled, bytes, .. }) = self.rotation.filling else { return };
        let min_spare_bytes = self.options.spare_bytes(0);
        let is_all_freed = self.manifest.segments.len() == 1 && !self.rotation.is_recycling();
        if is_all_freed && filled >= min_spare_bytes && bytes > min_spare_bytes {
            self.rotation.largest_segment_bytes = filled / 4;
            self.release_spares();
            self.fill_again();
        }
    }

    fn new_filling(&mut self) -> Filling {
        let file = self.next_spare_name();
        let (bytes, since) = (self.spare_bytes(), self.active.offset);
        Filling { file, filled: 0, bytes, piece_bytes: FILL_BYTES, since, is_in_progress: false, is_abandoned: false }
    }

    pub(super) fn spare_bytes(&self) -> u64 {
        self.options.spare_bytes(self.rotation.largest_segment_bytes)
    }

    fn next_spare_name(&mut self) -> FileName {
        self.rotation.next_spare += 1;
        spare_name(self.rotation.next_spare)
    }

    /// Marks the directory as rejected, so that every later open fails with `reason` until an operator accepts the risk
    /// ([`Storage::admit_group`]). `incarnation` is the incarnation number missing from the directory's history.
    /// [`StorageEvent::DirectoryRefused`] is reported once the rejection is durable.
    pub fn refuse_directory(&mut self, reason: String, incarnation: u64) {
        self.manifest.refused = Some(Refused { reason, incarnation });
        self.write_manifest(Goal::Refused);
    }

    pub(in crate::storage) fn rewrite_manifest(&mut self) {
        self.write_manifest(Goal::Released { dead: Vec::new() });
    }

    pub(in crate::storage) fn record_promise(&mut self) {
        self.write_manifest(Goal::Promise);
    }

    /// Allows the directory to contain data in this format, and returns whether such data may be stored now. `false`
    /// means that the manifest is still being updated, which must happen first so that an older release rejects the
    /// directory instead of encountering the data.
    pub fn allow_format(&mut self, format: Format) -> bool {
        if format > self.manifest.format {
            (self.manifest.format, self.manifest.release) = (format, format.first_release().into());
            self.write_manifest(Goal::Format);
        }
        self.is_format_durable()
    }

    pub(in crate::storage) fn is_format_durable(&self) -> bool {
        !self.rotation.open_goals().any(|goal| *goal == Goal::Format)
    }

    /// Whether every ballot passed to [`Storage::promise`] is durable.
    pub fn is_promise_durable(&self) -> bool {
        !self.rotation.open_goals().any(|goal| *goal == Goal::Promise)
    }

    /// Whether the directory is marked as rejected.
    pub fn is_directory_refused(&self) -> bool {
        self.manifest.refused.is_some()
    }

    /// Records the end of the log in the manifest. Nothing may be written to the log afterward.
    pub(in crate::storage) fn record_end(&mut self) {
        if let Some(last) = self.manifest.segments.last_mut() {
            last.end = Some(self.active.offset);
        }
        self.write_manifest(Goal::Closed);
    }

    /// The length of all batches in live segments, in bytes.
    pub fn log_bytes(&self) -> u64 {
        self.manifest.segments.iter().map(|segment| segment.end.unwrap_or(self.active.offset)).sum()
    }

    /// Whether the log has capacity for entries. Returns `false` while a full disk prevents a write or the creation of
    /// the next segment. The rest of the active segment is then reserved for votes, truncations and snapshot marks.
    /// Storage retries automatically ([`Storage::tick`]).
    pub fn has_capacity(&self) -> bool {
        let is_near_end =
            self.active.left_bytes() < self.options.segment_bytes.min(self.rotation.largest_segment_bytes) / 4;
        let is_needed = |purpose: &Purpose| match purpose {
            // Filling a spare file failed for a reason other than a full disk. The log can continue until it nears the
            // end of the active segment.
            Purpose::Fill => is_near_end,
            Purpose::Write(_) | Purpose::Recovery | Purpose::Segment | Purpose::Manifest => true,
            _ => false,
        };
        !self.rotation.lacks_capacity && !self.retries.lack_capacity(is_needed)
    }

    /// Whether storage is filling a spare file to test if a full disk has space again. Starting a snapshot cancels the
    /// test.
    pub fn is_probing_capacity(&self) -> bool {
        let is_written = |filling: &Filling| filling.is_in_progress && !filling.is_abandoned;
        self.rotation.lacks_capacity
            && self.rotation.filling.as_ref().is_some_and(is_written)
            && !self.retries.has_incomplete(|purpose| *purpose == Purpose::Fill)
    }

    /// Reports a change of [`Storage::has_capacity`].
    pub(in crate::storage) fn note_capacity(&mut self) {
        let has_capacity = self.has_capacity();
        if has_capacity != self.has_capacity {
            self.has_capacity = has_capacity;
            self.events.push(StorageEvent::Capacity { has_capacity });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spare_file_is_filled_as_fast_as_the_log_grows() {
        const SEGMENT: u64 = 64 << 20;
        let at = |offset| ActiveSegment::new(SegmentId { number: 1, nonce: [1; 16] }, SEGMENT, offset);
        for since in [4096, SEGMENT / 2, SEGMENT - (1 << 20), SEGMENT] {
            let file = spare_name(1);
            let mut filling = Filling {
                file,
                filled: 0,
                bytes: SEGMENT,
                piece_bytes: FILL_BYTES,
                since,
                is_in_progress: false,
                is_abandoned: false,
            };
            assert_eq!(filling.goal(&at(since)), FILL_BYTES, "an idle log needs one piece");
            let half = since + (SEGMENT - since) / 2;
            assert!((SEGMENT / 2..SEGMENT).contains(&filling.goal(&at(half))) || since == SEGMENT);
            assert!(filling.goal(&at(SEGMENT)) > SEGMENT || since == SEGMENT);
            // The log continues in the next segment, and needs another one at its end.
            assert_eq!(filling.goal(&at(4096)), FILL_BYTES);
            assert!(filling.goal(&at(SEGMENT)) > SEGMENT);
        }
    }
}
