//! Segment rotation: the next segment, the spare files that it needs, and the manifest.
//!
//! A rotation takes these steps. Each waits until the one before it is durable.
//!
//! 1. Stop writing, and wait for all writes in flight. New records continue to gather.
//! 2. Write the header and the checkpoint of the next segment into a spare file, and give it its name.
//! 3. Write a manifest that names the next segment, and no longer names old segments without live entries.
//! 4. Write again. Turn the old segments into spare files, or remove them.

use std::collections::VecDeque;

use super::batches::MARK_BYTES;
use super::closing::Closing;
use crate::storage::format::batch::{self, BatchKind, Frame};
use crate::storage::format::manifest::{LiveSegment, Refused};
use crate::storage::format::names::{segment_name, spare_name};
use crate::storage::format::segment::{BLOCK_BYTES, SegmentId, encode_header};
use crate::storage::work::Purpose;
use crate::storage::{Storage, StorageEvent};
use crate::types::{DiskError, DiskStep, DiskWork, FileName, Format, Identity, Lack, Lacking};

/// A spare file is filled in pieces of this many bytes, so that log writes and other jobs need not wait long
/// for the disk.
const FILL_BYTES: u64 = 256 << 10;

/// The spare file is full when the log has used this part of what was left of the active segment. So an idle log leaves the
/// disk alone, also after a restart.
const FULL_AFTER: (u64, u64) = (4, 5);

/// The length of the next segment in bytes, about, if the disk has no space for a whole one. Records that need little space
/// fit it, such as votes and the marks of snapshots.
const SHORT_BYTES: u64 = 48 << 10;

/// The segment that writes go to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ActiveSegment {
    pub(crate) id: SegmentId,
    /// Its length in bytes.
    pub(crate) bytes: u64,
    /// Where the next batch goes.
    pub(crate) offset: u64,
    /// Everything below this offset is durable.
    pub(crate) synced: u64,
    /// The highest synced offset that a batch names.
    pub(crate) named: u64,
    /// Where the last batch that is not a watermark ends.
    pub(crate) content_end: u64,
}

impl ActiveSegment {
    /// A segment that is durable up to `offset`, where its next batch goes.
    pub(crate) fn new(id: SegmentId, bytes: u64, offset: u64) -> Self {
        Self { id, bytes, offset, synced: offset, named: offset, content_end: offset }
    }

    /// Before the first segment is made: takes no batch.
    pub(crate) fn none() -> Self {
        Self::new(SegmentId::NONE, 0, 0)
    }

    /// How many more bytes it takes.
    pub(crate) fn left_bytes(&self) -> u64 {
        self.bytes - self.offset
    }
}

/// The rotation, the spare files and the manifest that are under way.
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
    /// The length of the longest segment that the log has had since it was opened, or since it outgrew the disk.
    pub(crate) longest_bytes: u64,
    /// The disk had no space for something, and there were not enough spare files since. So it is not certain that there is a
    /// next segment. Until then, the spare files give way to all other work, and entries leave the rest of the active
    /// segment to votes and to records that free space.
    pub(crate) lacks_capacity: bool,
    /// What to do when the next manifest is durable.
    goals: Vec<Goal>,
    /// What to do when the manifest that is being written is durable.
    goals_under_way: Option<Vec<Goal>>,
    /// Whether the segments that the manifest names are durable. No manifest may be written before.
    is_recovered: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum Stage {
    /// The directory is being recovered or created.
    #[default]
    Opening,
    /// The log takes writes.
    Idle,
    /// The segment is full. The rotation waits for writes in flight or for a spare file. The next batch needs `need`
    /// bytes.
    Draining { need: u64 },
    /// The next segment is being written. Its first batch goes to `offset`.
    Segment { next: LiveSegment, offset: u64 },
    /// The manifest that names the next segment is being written.
    Manifest,
}

#[derive(Debug)]
struct Filling {
    file: FileName,
    filled: u64,
    bytes: u64,
    /// Where the log was in the active segment when this began.
    since: u64,
    /// The next piece is being written.
    is_under_way: bool,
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
        let length = (self.bytes - offset).min(FILL_BYTES);
        let mut steps = vec![match offset {
            0 => DiskStep::CreateBlank { file: file.clone(), length },
            _ => DiskStep::WriteBlank { file: file.clone(), offset, length },
        }];
        // One sync at the end is enough, and each one would hold up the writes to the log. The header then tells the next
        // open that the file is filled.
        if offset + length == self.bytes {
            let data = encode_header(SegmentId::NONE, directory, self.bytes).into();
            steps.extend([DiskStep::Sync { file: file.clone() }, DiskStep::Write { file, offset: 0, data }]);
        }
        DiskWork::Job(steps)
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Goal {
    /// What recovery kept is durable. Remove these files, and start to write.
    Recovered { leftovers: Vec<FileName> },
    /// The rotation is done. Recycle these dead segments, and start to write.
    Rotated { dead: Vec<LiveSegment> },
    /// These segments are dead, and do not wait for a rotation. Recycle them.
    Released { dead: Vec<LiveSegment> },
    /// The directory is refused. Report it.
    Refused,
    /// The directory may have bytes of a newer format. Continue to write.
    Format,
    /// A promise is recorded. Report it.
    Promise,
    /// The end of the log is recorded. The log is closed.
    Closed,
}

impl Rotation {
    /// Whether the log takes writes.
    pub(crate) fn is_idle(&self) -> bool {
        self.stage == Stage::Idle
    }

    /// Whether the directory is still being recovered or created.
    pub(crate) fn is_opening(&self) -> bool {
        self.stage == Stage::Opening
    }

    /// Whether the end of the log can be recorded: no next segment is being written.
    pub(crate) fn may_end(&self) -> bool {
        matches!(self.stage, Stage::Idle | Stage::Draining { .. })
    }

    /// Whether spare files take space, which they can give to other work.
    pub(crate) fn has_spare_bytes(&self) -> bool {
        !self.ready.is_empty() || self.filling.as_ref().is_some_and(|filling| filling.filled > 0)
    }

    /// What is left to do when a manifest is durable: the one that is being written, or the next one.
    fn open_goals(&self) -> impl Iterator<Item = &Goal> {
        self.goals.iter().chain(self.goals_under_way.iter().flatten())
    }

    /// Whether dead segments become spare files.
    fn is_recycling(&self) -> bool {
        !self.recycling.is_empty() || self.open_goals().any(|goal| matches!(goal, Goal::Released { .. }))
    }

    /// Forgets a spare file that was abandoned while a piece of it was written. Returns whether there was one.
    pub(crate) fn drop_abandoned(&mut self) -> bool {
        self.filling.take_if(|filling| filling.is_abandoned).is_some()
    }

    /// Takes over a spare file that recovery found.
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

    /// Writes the manifest, now that what recovery kept is durable.
    pub(in crate::storage) fn recovered(&mut self, leftovers: Vec<FileName>) {
        self.rotation.is_recovered = true;
        self.write_manifest(Goal::Recovered { leftovers });
    }

    /// Starts a rotation, because the active segment has no space for a batch of `need` bytes.
    pub(in crate::storage) fn begin_rotation(&mut self, need: u64) {
        self.rotation.stage = Stage::Draining { need };
        self.ensure_spare();
        self.advance_rotation();
    }

    /// Continues a rotation, unless it waits for something.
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
            self.give_way();
            let (file, bytes) = (self.next_spare_name(), self.options.segment_bytes.min(SHORT_BYTES));
            self.submit_segment(need, file, bytes, true);
        }
    }

    /// Whether the active segment has space for some of the records that wait, though not for all of a write. Copies of
    /// entries that needed the next segment may have given way.
    fn can_continue(&self) -> bool {
        self.plan(self.capacity_for_records()).total_bytes <= self.active.left_bytes()
    }

    /// The disk has no space for something. Copies of entries, which would free the oldest segment, give way: a snapshot frees
    /// more, and its mark would wait behind them.
    fn lack_capacity(&mut self) {
        self.rotation.lacks_capacity = true;
        self.cancel_moves();
    }

    /// Removes the spare files, so that other work has their space. Returns whether there were any.
    pub(in crate::storage) fn give_way(&mut self) -> bool {
        self.lack_capacity();
        let rotation = &mut self.rotation;
        let mut files: Vec<FileName> = rotation.ready.drain(..).map(|(file, _)| file).collect();
        let is_waiting = self.retries.cancel(&Purpose::Fill);
        if let Some(filling) = rotation.filling.take_if(|filling| is_waiting || !filling.is_under_way) {
            // A first piece that waits may have created the file.
            files.extend(Some(filling.file).filter(|_| filling.filled > 0 || is_waiting));
        } else if let Some(filling) = rotation.filling.as_mut().filter(|filling| !filling.is_abandoned) {
            filling.is_abandoned = true;
            files.push(filling.file.clone());
        }
        let has_any = !files.is_empty();
        self.work.remove(files);
        has_any
    }

    /// Writes the next segment's header and checkpoint into `file` and gives it its name.
    fn submit_segment(&mut self, need: u64, file: FileName, file_bytes: u64, is_new: bool) {
        let mut nonce = [0; 16];
        self.random.fill(&mut nonce);
        let number = self.active.id.number.checked_add(1).expect("the log never needs 2^32 segments");
        let id = SegmentId { number, nonce };
        let frames: Vec<Frame> = self.state.frames().into_iter().map(|body| Frame { rows_before: 0, body }).collect();
        let head = self.next_head(BatchKind::Checkpoint, id);
        let checkpoint = batch::encode(&head, std::iter::empty(), &frames);
        let offset = BLOCK_BYTES + checkpoint.len() as u64;
        // However many groups there are, a segment has as much space for records. Else each write would need a rotation.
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
            // The header says that the file is filled.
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

    /// The disk has no space for the next segment. If that is long because many records wait, makes one for the first of them
    /// only. The others may free some space, such as the mark of a snapshot. Returns whether it does.
    pub(in crate::storage) fn shorten_segment(&mut self, lacking: &Lacking) -> bool {
        let (Stage::Segment { next, offset }, DiskWork::Job(steps)) = (&self.rotation.stage, &lacking.rest) else {
            return false;
        };
        let (file, file_bytes, is_new) = match steps.first() {
            Some(DiskStep::WriteBlank { file, offset, .. }) => (file.clone(), *offset, false),
            Some(DiskStep::CreateBlank { file, .. }) => (file.clone(), 0, true),
            _ => return false,
        };
        let need = self.plan(0).total_bytes + if self.keeps_capacity_for_mark() { MARK_BYTES } else { 0 };
        if lacking.what != Lack::Space || next.bytes <= file_bytes.max(offset + need) {
            return false;
        }
        self.submit_segment(need, file, file_bytes, is_new);
        true
    }

    pub(in crate::storage) fn complete_segment(&mut self, result: Result<(), DiskError>) {
        let Stage::Segment { next, offset } = std::mem::take(&mut self.rotation.stage) else { return };
        if let Err(error) = result {
            return self.fail(error.into());
        }
        if let Some(closed) = self.manifest.segments.last_mut() {
            closed.end = Some(self.active.offset);
        }
        self.active = ActiveSegment::new(next.id(), next.bytes, offset);
        self.rotation.longest_bytes = self.rotation.longest_bytes.max(next.bytes);
        self.next_sequence += 1;
        self.manifest.segments.push(next);
        let dead = self.take_dead();
        self.rotation.is_recovered = true;
        self.rotation.stage = Stage::Manifest;
        self.write_manifest(Goal::Rotated { dead });
    }

    /// Takes the oldest segments out of the manifest, as far as they have no live entries. No write may be in flight: if a
    /// crash lost the record that made an entry dead, the log would still need the entry.
    fn take_dead(&mut self) -> Vec<LiveSegment> {
        assert!(self.in_flight.is_empty(), "a write is in flight");
        let (active, live) = (self.active.id.number, &self.live);
        let is_dead = |segment: &&LiveSegment| segment.number != active && live.is_dead(segment.number);
        let count = self.manifest.segments.iter().take_while(is_dead).count();
        self.manifest.segments.drain(..count).collect()
    }

    /// If the disk has no space for a spare file or for the next segment, uses dead segments at once. Otherwise they would wait
    /// for the next rotation, which waits for that space. A witness always does so: after an outage, it may write nothing for months.
    pub(in crate::storage) fn release_dead_segments(&mut self) {
        let has_no_capacity = match self.rotation.stage {
            Stage::Idle | Stage::Draining { .. } => {
                self.rotation.lacks_capacity || self.retries.waits_for_capacity(&Purpose::Fill)
            }
            Stage::Segment { .. } => self.retries.waits_for_capacity(&Purpose::Segment),
            Stage::Opening | Stage::Manifest => false,
        };
        let is_due = has_no_capacity || self.options.is_witness && self.is_open();
        if !is_due || self.closing != Closing::No || !self.in_flight.is_empty() {
            return;
        }
        let dead = self.take_dead();
        if dead.is_empty() {
            return;
        }
        if has_no_capacity {
            // What is filled of the spare file may be the space that the manifest needs.
            self.give_way();
        }
        self.write_manifest(Goal::Released { dead });
    }

    /// Writes the manifest as soon as that is possible. `goal` is what to do when it is durable.
    fn write_manifest(&mut self, goal: Goal) {
        self.rotation.goals.push(goal);
        self.pump_manifest();
    }

    fn pump_manifest(&mut self) {
        let rotation = &mut self.rotation;
        if !rotation.is_recovered || rotation.goals_under_way.is_some() || rotation.goals.is_empty() {
            return;
        }
        rotation.goals_under_way = Some(std::mem::take(&mut rotation.goals));
        self.work.submit(DiskWork::Job(self.manifest.replace()), Purpose::Manifest);
    }

    pub(in crate::storage) fn complete_manifest(&mut self, result: Result<(), DiskError>) {
        if let Err(error) = result {
            return self.fail(error.into());
        }
        for goal in self.rotation.goals_under_way.take().unwrap_or_default() {
            match goal {
                Goal::Recovered { leftovers } => {
                    self.work.remove(leftovers);
                    self.resume();
                }
                Goal::Rotated { dead } => {
                    self.recycle(dead);
                    self.resume();
                }
                Goal::Released { dead } => {
                    self.recycle(dead);
                    // If none of them has the length of a spare file, there is space for one now. The next segment comes first.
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

    /// Takes writes again. The first write after an open makes its incarnation durable.
    fn resume(&mut self) {
        self.rotation.stage = Stage::Idle;
        self.ensure_spare();
        if !self.is_ready && self.in_flight.is_empty() {
            self.write_next();
        }
    }

    /// Turns dead segments into spare files, or removes them if there are enough. No manifest names them any more.
    fn recycle(&mut self, dead: Vec<LiveSegment>) {
        let (mut steps, mut renamed) = (Vec::new(), Vec::new());
        for segment in dead {
            let file = segment_name(segment.number);
            let spares = self.rotation.ready.len() + self.rotation.recycling.len();
            if spares < self.options.max_spares() && segment.bytes == self.spare_bytes() {
                let to = self.next_spare_name();
                self.rotation.recycling.push((to.clone(), segment.bytes));
                renamed.push(to.clone());
                steps.push(DiskStep::Rename { from: file, to });
            } else {
                steps.push(DiskStep::Remove { file });
            }
        }
        if !steps.is_empty() {
            steps.push(DiskStep::SyncDirectory);
            let purpose = if renamed.is_empty() { Purpose::CleanUp } else { Purpose::Recycle(renamed) };
            self.work.submit(DiskWork::Job(steps), purpose);
        }
    }

    /// These spare files have their names. An earlier job may still wait for space, so its files may not exist yet.
    pub(in crate::storage) fn complete_recycle(&mut self, files: &[FileName], result: Result<(), DiskError>) {
        let recycled: Vec<_> = self.rotation.recycling.extract_if(.., |(file, _)| files.contains(file)).collect();
        // If it failed, another spare file is filled, and the next open removes what is left.
        if result.is_ok() {
            self.rotation.ready.extend(recycled);
        }
        self.ensure_spare();
        self.advance_rotation();
    }

    /// Whether a spare file is ready to become the next segment. A log that is longer than planned needs a second one, which
    /// stays. Else the next segment could take the last space of the disk, and no file could give way to a snapshot.
    fn has_enough_spares(&self) -> bool {
        let bytes: u64 = self.manifest.segments.iter().map(|segment| segment.bytes).sum();
        self.rotation.ready.len() > usize::from(bytes > self.options.planned_bytes)
    }

    /// Starts to fill a spare file if there are not enough. If there are, the log has capacity.
    fn ensure_spare(&mut self) {
        let is_coming = self.rotation.filling.is_some() || self.rotation.is_recycling();
        if self.has_enough_spares() {
            self.rotation.lacks_capacity = false;
        } else if !is_coming && self.failure.is_none() {
            self.rotation.filling = Some(self.new_filling());
        }
        self.continue_filling();
    }

    /// After a lack of space: fills a spare file again, unless a snapshot needs the space.
    pub(in crate::storage) fn fill_again(&mut self) {
        let may_fill = matches!(self.rotation.stage, Stage::Idle | Stage::Draining { .. });
        if self.rotation.lacks_capacity && may_fill && self.closing == Closing::No {
            self.ensure_spare();
        }
    }

    /// Writes the next piece of the spare file if the log has come far enough, or waits for the file.
    pub(in crate::storage) fn continue_filling(&mut self) {
        if self.rotation.lacks_capacity && self.snapshots.is_storing() {
            return;
        }
        let is_awaited = matches!(self.rotation.stage, Stage::Draining { .. }) || self.rotation.lacks_capacity;
        let Some(filling) = &mut self.rotation.filling else { return };
        if !filling.is_under_way && (is_awaited || filling.filled < filling.goal(&self.active)) {
            filling.is_under_way = true;
            self.work.submit(filling.next_piece(self.manifest.identity), Purpose::Fill);
        }
    }

    pub(in crate::storage) fn complete_fill(&mut self, result: Result<(), DiskError>) {
        if self.closing != Closing::No || self.rotation.drop_abandoned() {
            return;
        }
        let Some(filling) = &mut self.rotation.filling else { return };
        if let Err(error) = result {
            // A spare file holds nothing, so the failure does not matter. Try another file later.
            self.work.remove([filling.file.clone()]);
            let filling = Filling { is_under_way: true, ..self.new_filling() };
            let rest = filling.next_piece(self.manifest.identity);
            self.rotation.filling = Some(filling);
            return self.fill_later(Lacking { what: Lack::Spare, error, rest });
        }
        filling.filled += (filling.bytes - filling.filled).min(FILL_BYTES);
        filling.is_under_way = false;
        if filling.filled < filling.bytes {
            return self.continue_filling();
        }
        if let Some(Filling { file, bytes, .. }) = self.rotation.filling.take() {
            self.rotation.ready.push_back((file, bytes));
        }
        self.ensure_spare();
        self.advance_rotation();
    }

    /// The next piece of the spare file cannot be written now.
    pub(in crate::storage) fn fill_later(&mut self, lacking: Lacking) {
        if self.rotation.drop_abandoned() {
            return self.retries.ended(&Purpose::Fill);
        }
        let has_no_space = matches!(lacking.what, Lack::Space | Lack::Length);
        if has_no_space && !self.has_enough_spares() {
            self.lack_capacity();
        }
        self.postpone(lacking, Purpose::Fill);
        if has_no_space {
            self.shorten_spare();
        }
        self.advance_rotation();
    }

    /// The disk has no space for a spare file. If the log has only its active segment, no snapshot frees any: segments have outgrown the
    /// disk. So they begin to grow again, with one that leaves half of the space to snapshots.
    fn shorten_spare(&mut self) {
        let Some(Filling { filled, bytes, .. }) = self.rotation.filling else { return };
        let shortest_bytes = self.options.spare_bytes(0);
        let is_all_freed = self.manifest.segments.len() == 1 && !self.rotation.is_recycling();
        if is_all_freed && filled >= shortest_bytes && bytes > shortest_bytes {
            self.rotation.longest_bytes = filled / 4;
            self.give_way();
            self.fill_again();
        }
    }

    fn new_filling(&mut self) -> Filling {
        let file = self.next_spare_name();
        let (bytes, since) = (self.spare_bytes(), self.active.offset);
        Filling { file, filled: 0, bytes, since, is_under_way: false, is_abandoned: false }
    }

    fn spare_bytes(&self) -> u64 {
        self.options.spare_bytes(self.rotation.longest_bytes)
    }

    fn next_spare_name(&mut self) -> FileName {
        self.rotation.next_spare += 1;
        spare_name(self.rotation.next_spare)
    }

    /// Refuses the directory: every later open fails with this reason, until an operator accepts the risk
    /// ([`Storage::admit_group`]). `incarnation` is the number of the one that the directory lacks.
    /// [`StorageEvent::DirectoryRefused`] follows when that is durable.
    pub fn refuse_directory(&mut self, reason: String, incarnation: u64) {
        self.manifest.refused = Some(Refused { reason, incarnation });
        self.write_manifest(Goal::Refused);
    }

    pub(in crate::storage) fn record_promise(&mut self) {
        self.write_manifest(Goal::Promise);
    }

    /// Lets the directory have bytes of this format. Returns whether they may be stored now. If not, the manifest is being
    /// written: an older release must refuse the directory before it could meet them.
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

    /// Whether every call of [`Storage::promise`] is durable.
    pub fn is_promise_durable(&self) -> bool {
        !self.rotation.open_goals().any(|goal| *goal == Goal::Promise)
    }

    /// Whether the directory is refused.
    pub fn is_directory_refused(&self) -> bool {
        self.manifest.refused.is_some()
    }

    /// Records the end of the log in the manifest. Nothing may be written behind it any more.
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

    /// Whether the log has capacity for entries. `false` while a full disk prevents a write, or the next segment. The rest of the
    /// active one is then for votes, truncations and the marks of snapshots. Storage tries again by itself
    /// ([`Storage::tick`]).
    pub fn has_capacity(&self) -> bool {
        let is_near_end = self.active.left_bytes() < self.options.segment_bytes.min(self.rotation.longest_bytes) / 4;
        let is_needed = |purpose: &Purpose| match purpose {
            // Writing a spare file failed for another cause than a full disk. The log continues in the active segment until that ends.
            Purpose::Fill => is_near_end,
            Purpose::Write(_) | Purpose::Recovery | Purpose::Segment | Purpose::Manifest => true,
            _ => false,
        };
        !self.rotation.lacks_capacity && !self.retries.lack_capacity(is_needed)
    }

    /// Whether storage is finding out if a full disk has space again: it fills a spare file. A snapshot that begins ends that.
    pub fn is_probing_capacity(&self) -> bool {
        let is_written = |filling: &Filling| filling.is_under_way && !filling.is_abandoned;
        self.rotation.lacks_capacity
            && self.rotation.filling.as_ref().is_some_and(is_written)
            && !self.retries.has_undone(|purpose| *purpose == Purpose::Fill)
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
            let mut filling =
                Filling { file, filled: 0, bytes: SEGMENT, since, is_under_way: false, is_abandoned: false };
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
