//! Log writes: selecting the pending records, building their batch, and handling its completion.
//!
//! A write counts as durable only when all earlier writes are durable. Writes are therefore reported in submission
//! order, regardless of the order in which the disk completes them.

use super::append::Pending;
use crate::codec;
use crate::storage::format::batch::{self, BatchDraft, BatchHead, BatchKind, ControlArea};
use crate::storage::format::names::{SnapshotKey, segment_name};
use crate::storage::format::record::Control;
use crate::storage::format::segment::{BLOCK_BYTES, SegmentId};
use crate::storage::format::state::LogChange;
use crate::storage::read::locations::{Location, Run};
use crate::storage::work::Purpose;
use crate::storage::{RecordNumber, Storage, StorageEvent, WriteNumber};
use crate::types::{DiskError, DiskWork, Entry, GroupId, Index, LogData, Trim};

/// The approximate size of a write that contains a snapshot mark, in bytes.
pub(crate) const MARK_BYTES: u64 = 2 * batch::MIN_BYTES;

/// A write that was submitted and not yet reported as durable.
#[derive(Debug)]
pub(crate) struct WriteInFlight {
    number: WriteNumber,
    /// The last record in it.
    through: RecordNumber,
    /// Its end offset in the segment.
    end: u64,
    /// The groups whose durable index may change with it. A group may be listed more than once.
    groups: Vec<GroupId>,
    moved: Vec<Move>,
    /// The snapshot marks in it.
    marks: Vec<(GroupId, SnapshotKey)>,
    /// The groups that it deletes, abandons or discards.
    deleted: Vec<GroupId>,
    is_done: bool,
}

/// A moved copy of an entry. Once durable, it becomes the current copy, provided that the entry is still at `from`.
#[derive(Clone, Debug)]
struct Move {
    group: GroupId,
    index: Index,
    from: Location,
    to: Location,
    bytes: u32,
    /// The copied entry, if it was corrupt when it was copied.
    damaged: Option<Entry>,
}

/// The records selected for the next write.
pub(crate) struct Plan {
    /// The number of records, counted from the front of the pending queue.
    pub(crate) records: usize,
    pub(crate) control: ControlArea,
    /// The length of the batch in bytes.
    pub(crate) total_bytes: u64,
}

impl Plan {
    /// Plans an empty write, which only records the synced position.
    pub(crate) fn watermark() -> Self {
        Self { records: 0, control: ControlArea::default(), total_bytes: batch::MIN_BYTES }
    }
}

impl Storage {
    /// Batches pending records into a write and queues it. Returns `None` if nothing is pending, or if writing is
    /// blocked by recovery, a segment rotation, a full disk or a failure, in which case records keep accumulating. The
    /// caller is responsible for limiting the number of writes in flight.
    pub fn write_next(&mut self) -> Option<WriteNumber> {
        if !self.is_open() || self.pending.is_empty() || !self.is_format_durable() {
            return None;
        }

        let plan = self.plan(self.capacity_for_records());
        if self.would_use_mark_reserve(plan.total_bytes) {
            return None;
        }
        if plan.total_bytes > self.active.left_bytes() {
            self.begin_rotation(plan.total_bytes);
            return None;
        }

        let number = self.write(plan);
        self.pending.trim();
        Some(number)
    }

    fn would_use_mark_reserve(&self, write_bytes: u64) -> bool {
        (MARK_BYTES..MARK_BYTES + write_bytes).contains(&self.active.left_bytes()) && self.keeps_capacity_for_mark()
    }

    /// Whether records, including votes, are being held back because the rest of the active segment is reserved for a
    /// snapshot mark.
    pub fn holds_back_records(&self) -> bool {
        self.rotation.lacks_capacity
            && !self.pending.is_empty()
            && self.would_use_mark_reserve(self.plan(self.capacity_for_records()).total_bytes)
    }

    /// The maximum size of the next write. On a full disk, it is limited to the space left in the active segment, so
    /// that it does not require a new segment.
    pub(in crate::storage) fn capacity_for_records(&self) -> u64 {
        if !self.rotation.lacks_capacity {
            u64::MAX
        } else if self.keeps_capacity_for_mark() {
            self.active.left_bytes().saturating_sub(MARK_BYTES)
        } else {
            self.active.left_bytes()
        }
    }

    /// Whether the end of the active segment is reserved for a snapshot mark or a record that removes a group, which
    /// free space.
    ///
    /// The reservation is lifted if such a record is already pending, because the records before it must be written
    /// first. It is also lifted if a spare file occupies space, because removing the file makes room for a small
    /// segment. Until the first piece of a spare file has been written, the disk may already be full. An offline
    /// recovery does not keep the reservation, because it never takes a snapshot.
    pub(in crate::storage) fn keeps_capacity_for_mark(&self) -> bool {
        let is_mark = |record: &Pending| match record {
            Pending::Control(control) => {
                matches!(**control, Control::Snapshot { .. } | Control::Tombstone { .. } | Control::Discard { .. })
            }
            Pending::Entry { .. } | Pending::Commit { .. } | Pending::Moved { .. } => false,
        };
        let is_server = self.is_ready && !self.writes_all_pending;
        is_server && !self.rotation.has_spare_bytes() && !self.pending.iter().any(is_mark)
    }

    /// The number of writes submitted but not yet reported as [`StorageEvent::Written`].
    pub fn writes_in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Whether the log is idle and no batch header marks the latest records as synced yet. The endpoint then calls
    /// [`Storage::write_watermark`], so that recovery never discards those records, even if the disk reverts to older
    /// data.
    pub fn watermark_due(&self) -> bool {
        self.is_open()
            && !self.rotation.lacks_capacity
            && self.pending.is_empty()
            && self.in_flight.is_empty()
            && self.active.recorded_synced < self.active.content_end
    }

    /// Queues an empty batch that records the synced position, if one is due.
    pub fn write_watermark(&mut self) -> Option<WriteNumber> {
        if !self.watermark_due() {
            return None;
        }
        let plan = Plan::watermark();
        if plan.total_bytes > self.active.left_bytes() {
            // The next segment's checkpoint also records the synced position.
            self.begin_rotation(plan.total_bytes);
            return None;
        }
        Some(self.write(plan))
    }

    /// Makes each later write include all pending records, so that they become durable together or not at all.
    pub(crate) fn write_all_pending_together(&mut self) {
        self.writes_all_pending = true;
    }

    /// Selects as many pending records as fit in a write of `capacity_bytes`, but at least one.
    pub(in crate::storage) fn plan(&self, capacity_bytes: u64) -> Plan {
        let mut plan = Plan::watermark();
        let (mut rows, mut payload_bytes) = (0, 0);

        for pending in &self.pending {
            let control_bytes = plan.control.len();
            let mut add = |control: &Control| plan.control.push(rows, |area| codec::encode_into(control, area));
            match *pending {
                Pending::Control(ref control) => add(control),
                Pending::Commit { group, index } => add(&Control::Commit { group, index }),
                Pending::Entry { ref entry, .. } | Pending::Moved { ref entry, .. } => {
                    (rows, payload_bytes) = (rows + 1, payload_bytes + entry.payload.len());
                }
            }
            let records_bytes = rows as usize * batch::ROW_BYTES + plan.control.len();
            let total_bytes = batch::batch_bytes(records_bytes, payload_bytes);

            let is_too_large = records_bytes + payload_bytes > self.options.batch_bytes || total_bytes > capacity_bytes;
            if plan.records > 0 && is_too_large && !self.writes_all_pending {
                plan.control.truncate(control_bytes);
                break;
            }
            (plan.records, plan.total_bytes) = (plan.records + 1, total_bytes);
        }
        plan
    }

    /// Returns the header fields for the next batch, which will be written to `segment`.
    pub(in crate::storage) fn next_head(&self, kind: BatchKind, segment: SegmentId) -> BatchHead {
        let (synced_segment, synced_offset) = (self.active.id.number, self.active.synced);
        let (sequence, incarnation) = (self.next_sequence, self.incarnation);
        BatchHead { kind, sequence, segment, synced_segment, synced_offset, incarnation }
    }

    /// Queues the write that a plan describes.
    pub(in crate::storage) fn write(&mut self, plan: Plan) -> WriteNumber {
        let head = self.next_head(BatchKind::Records, self.active.id);
        let total_bytes = plan.total_bytes;
        let rows = self.pending.range(..plan.records).filter_map(Pending::row);
        let batch = BatchDraft::new(&head, rows, &plan.control);
        assert_eq!(batch.total_bytes, total_bytes, "the batch does not have the planned length");

        let offset = self.active.offset;
        self.next_sequence += 1;
        self.last_write.0 += 1;
        self.active.offset += total_bytes;
        self.continue_filling();
        self.active.recorded_synced = self.active.synced;
        if plan.records > 0 {
            self.active.content_end = self.active.offset;
        }

        let mut write = WriteInFlight {
            number: self.last_write,
            through: self.last_submitted_record,
            end: self.active.offset,
            groups: Vec::new(),
            moved: Vec::new(),
            marks: Vec::new(),
            deleted: Vec::new(),
            is_done: false,
        };

        let block = (offset / BLOCK_BYTES) as u32;
        let blocks = (total_bytes / BLOCK_BYTES) as u32;
        let mut location = Location { segment: self.active.id.number, block, blocks, row: 0 };
        let mut left = plan.records;
        while left > 0 {
            left -= self.apply_next(left, &mut location, &mut write);
        }
        self.last_submitted_record = write.through;

        let file = segment_name(self.active.id.number);
        let data = LogData::new(batch);
        self.work.submit(DiskWork::WriteLog { file, offset, data }, Purpose::Write(self.last_write));
        self.in_flight.push_back(write);
        self.last_write
    }

    /// Applies up to `limit` pending records to the state and the locations. Returns the number applied.
    fn apply_next(&mut self, limit: usize, location: &mut Location, write: &mut WriteInFlight) -> usize {
        if let Some(Pending::Entry { group, .. }) = self.pending.front() {
            return self.apply_entries(*group, limit, location, write);
        }
        let record = self.pending.pop_front().expect("a planned record is pending");
        self.pending_bytes -= record.cost_bytes();
        self.apply(&record, location, write);
        1
    }

    /// Applies consecutive entries of one group, looking the group up once rather than per entry.
    fn apply_entries(
        &mut self,
        group: GroupId,
        limit: usize,
        location: &mut Location,
        write: &mut WriteInFlight,
    ) -> usize {
        let state = self.state.group(group);
        let mut run: Option<Run> = None;
        let mut count = 0;
        let is_next = |pending: &mut Pending| matches!(pending, Pending::Entry { group: of, .. } if *of == group);

        while count < limit
            && let Some(Pending::Entry { entry, .. }) = self.pending.pop_front_if(is_next)
        {
            let bytes = cost(&entry);
            self.pending_bytes -= entry.cost_bytes();
            let (index, term, kind) = (entry.index, entry.term, entry.kind);
            let applied = state.apply_entry(index, term, kind, || entry);
            assert_eq!(applied, Ok(()), "the entry was checked when it was appended");
            let run = run.get_or_insert(Run { first: index, count: 0, location: *location, bytes: 0 });
            run.count += 1;
            run.bytes = run.bytes.saturating_add(bytes);
            count += 1;
        }

        if let Some(run) = run {
            location.row += run.count;
            write.through.0 += u64::from(run.count);
            write.groups.push(group);
            self.groups.get_or_default(group).locations.push(run, &mut self.live);
        }
        count
    }

    /// Applies one control record or moved copy to the state and the locations.
    fn apply(&mut self, record: &Pending, location: &mut Location, write: &mut WriteInFlight) {
        match record {
            Pending::Entry { .. } => unreachable!("entries are handled by `apply_entries`"),
            &Pending::Commit { group, index } => {
                write.through.0 += 1;
                let applied = self.state.apply(&Control::Commit { group, index });
                assert!(applied.is_ok(), "the commit index of group {group} is inconsistent with the log");
            }
            Pending::Moved { group, entry, from } => {
                write.moved.push(Move {
                    group: *group,
                    index: entry.index,
                    from: *from,
                    to: *location,
                    bytes: cost(entry),
                    damaged: (!entry.is_intact()).then(|| entry.clone()),
                });
                location.row += 1;
            }
            Pending::Control(control) => {
                write.through.0 += 1;
                match self.state.apply(control) {
                    Err(what) => panic!("a record that was valid when appended is inconsistent with the log: {what}"),
                    Ok(LogChange::None) => {}
                    Ok(LogChange::Truncated { group, from }) => {
                        self.drop_entries(group, from);
                        write.groups.push(group);
                    }
                    // The entries before the mark stay readable until the endpoint calls `compact`.
                    Ok(LogChange::Marked { group, .. }) => {
                        write.groups.push(group);
                    }
                    Ok(LogChange::Deleted { group, .. }) => {
                        self.drop_entries(group, 0);
                        write.deleted.push(group);
                    }
                    Ok(LogChange::Replaced { group }) => {
                        self.drop_entries(group, 0);
                        write.groups.push(group);
                    }
                }

                if let Control::Snapshot { group, meta, .. } = &**control {
                    write.marks.push((*group, SnapshotKey::from(meta)));
                }
            }
        }
    }

    /// Forgets the locations of a group's entries at and after `from`.
    fn drop_entries(&mut self, group: GroupId, from: Index) {
        let locations = &mut self.groups.get_or_default(group).locations;
        self.purge.has_dead_entries |= locations.range(from, Index::MAX).next().is_some();
        locations.truncate(from, &mut self.live);
    }

    /// Handles a write completion and reports every write whose predecessors have all completed.
    pub(in crate::storage) fn complete_write(&mut self, number: WriteNumber, result: Result<(), DiskError>) {
        if let Err(error) = result {
            return self.fail(error.into());
        }
        if self.failure.is_some() {
            return;
        }

        if let Some(write) = self.in_flight.iter_mut().find(|write| write.number == number) {
            write.is_done = true;
        }
        while let Some(write) = self.in_flight.pop_front_if(|write| write.is_done) {
            self.written(write);
        }
        self.advance_rotation();
    }

    fn written(&mut self, write: WriteInFlight) {
        self.active.synced = write.end;
        for (group, key) in write.marks {
            self.groups.get_or_default(group).marked = Some(key);
        }

        for copy in write.moved {
            let log = self.groups.get_or_default(copy.group);
            if log.locations.location(copy.index) == Some(copy.from) {
                log.locations.set(copy.index, copy.to, copy.bytes, &mut self.live);
                if log.locations.damaged.note_copy(copy.index, copy.damaged.as_ref()) {
                    self.report_damage(copy.group);
                }
            }
            self.reads.moved(copy.group);
        }

        for group in write.groups {
            self.groups.get_or_default(group).written(write.through);
        }

        for group in write.deleted {
            if let Some(lineage) = self.deleting.remove(&group).expect("a group is deleted once") {
                self.manifest.tombstones.insert(group, lineage);
            }
            self.groups.remove(&group);
            self.remove_snapshots(group);
            self.set_divergence(group, None);
        }

        if !self.is_ready && write.through >= RecordNumber(1) {
            self.is_ready = true;
            self.events.push(StorageEvent::Ready);
        }
        self.events.push(StorageEvent::Written { number: write.number, through: write.through });
    }
}

fn cost(entry: &Entry) -> u32 {
    u32::try_from(entry.cost_bytes()).unwrap_or(u32::MAX)
}
