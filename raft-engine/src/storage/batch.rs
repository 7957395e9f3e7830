//! The bytes of a batch. One write to the log is one batch.
//!
//! ```text
//! header (96 bytes) | displaced bytes | a row of 56 bytes for each entry | control area | payloads | copies | zeros
//! ```
//!
//! Header, rows and control area are the *tables* of the batch. A later batch has a copy of them ([`super::salvage`]).
//!
//! The header has a CRC of itself and one of the rows and the control area. A row has the CRC of its payload. On the
//! disk, every sector ends in a mark, which displaces the bytes there ([`super::marks`]). docs/disk-format.md has every
//! field.

use bytes::{BufMut, Bytes, BytesMut};

use super::marks::{self, DISPLACED_AT, DISPLACED_BYTES, Mark};
use super::segment::{BLOCK_BYTES, SegmentId, VERSION};
use crate::types::{Entry, EntryKind, GroupId, Index, LogContent, LogData, LogTime, Revision, Term};

/// The length of a batch's header in bytes. The displaced bytes follow it.
pub(super) const HEADER_BYTES: usize = DISPLACED_AT;

/// The length of an entry's row in bytes.
pub(super) const ROW_BYTES: usize = 56;

/// The length of a control frame's own header in bytes.
pub(super) const FRAME_BYTES: usize = 8;

const MAGIC: [u8; 8] = *b"raftbtch";

/// The length of the header in a copy of tables, in bytes. It lacks the magic, so a copy is never taken for a batch.
const COPIED_HEADER_BYTES: usize = HEADER_BYTES - MAGIC.len();

/// The flag of a moved copy: the entry is in the log already, and this copy replaces the other one.
const MOVED: u8 = 1;

/// What a batch is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum BatchKind {
    /// Records.
    Records = 1,
    /// The state that all earlier segments result in. Always the first batch of a segment, and no other one.
    Checkpoint = 2,
}

/// What the header of a batch says about it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct BatchHead {
    pub(super) kind: BatchKind,
    /// Grows by one with each batch of the log.
    pub(super) sequence: u64,
    pub(super) segment: SegmentId,
    /// The segment of the synced position. When the batch was written, everything before this position was durable.
    pub(super) synced_segment: u32,
    /// The offset of the synced position in that segment, in bytes.
    pub(super) synced_offset: u64,
    /// The incarnation that wrote it.
    pub(super) incarnation: u64,
}

/// An entry without its payload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Row {
    pub(super) group: GroupId,
    pub(super) index: Index,
    pub(super) term: Term,
    pub(super) log_time: LogTime,
    pub(super) last_revision: Revision,
    pub(super) count: u32,
    pub(super) kind: EntryKind,
    pub(super) is_moved: bool,
    pub(super) payload_bytes: u32,
    pub(super) payload_crc: u32,
}

impl Row {
    /// The entry that this row and this payload make.
    pub(super) fn entry(&self, payload: Bytes) -> Entry {
        Entry {
            index: self.index,
            term: self.term,
            log_time: self.log_time,
            last_revision: self.last_revision,
            count: self.count,
            kind: self.kind,
            payload_crc: self.payload_crc,
            payload,
        }
    }
}

/// One encoded control record. `rows_before` rows of the batch come before it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Frame {
    pub(super) rows_before: u32,
    pub(super) body: Vec<u8>,
}

/// The length of a batch with these parts, in bytes, including its padding.
pub(super) fn batch_bytes(rows: usize, control_bytes: usize, payload_bytes: usize) -> u64 {
    let bytes = (HEADER_BYTES + rows * ROW_BYTES + control_bytes + payload_bytes) as u64;
    // Each block spends some of its bytes on displaced bytes.
    bytes.div_ceil(BLOCK_BYTES - DISPLACED_BYTES as u64) * BLOCK_BYTES
}

/// Where the rows begin in a batch of this length, in bytes.
pub(super) fn rows_at(total_bytes: u64) -> usize {
    HEADER_BYTES + (total_bytes / BLOCK_BYTES) as usize * DISPLACED_BYTES
}

/// The tables of a batch, as a later batch holds their copy: the header without its magic, the rows, the control area.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Tables(Bytes);

impl Tables {
    /// The length of these copies in a batch, in bytes.
    pub(super) fn bytes_of(copies: &[Self]) -> usize {
        copies.iter().map(|copy| copy.0.len()).sum()
    }

    /// Puts the tables into their places in a batch without marks. Returns where they end.
    pub(super) fn put(&self, batch: &mut [u8]) -> usize {
        let (header, records) = self.0.split_at(COPIED_HEADER_BYTES);
        let rows_at = rows_at(batch.len() as u64);
        batch[..MAGIC.len()].copy_from_slice(&MAGIC);
        batch[MAGIC.len()..HEADER_BYTES].copy_from_slice(header);
        batch[rows_at..][..records.len()].copy_from_slice(records);
        rows_at + records.len()
    }
}

/// A batch in parts. Its bytes are put together when it is written.
#[derive(Debug)]
pub(super) struct BatchDraft {
    mark: Mark,
    pub(super) tables: Tables,
    payloads: Vec<Bytes>,
    copies: Vec<Tables>,
    /// The length of the batch in bytes, including its padding.
    pub(super) total_bytes: u64,
}

impl BatchDraft {
    /// Each entry comes with its group, and whether it is a moved copy. `copies` are the tables of earlier batches.
    pub(super) fn new<'a>(
        head: &BatchHead,
        entries: impl Iterator<Item = (GroupId, &'a Entry, bool)>,
        frames: &[Frame],
        copies: Vec<Tables>,
    ) -> Self {
        let most_rows = entries.size_hint().1.unwrap_or(0);
        let control_bytes: usize = frames.iter().map(|frame| FRAME_BYTES + frame.body.len()).sum();
        let mut tables = Vec::with_capacity(HEADER_BYTES + most_rows * ROW_BYTES + control_bytes);
        tables.resize(HEADER_BYTES, 0);
        let mut payloads = Vec::with_capacity(most_rows);
        for (group, entry, is_moved) in entries {
            tables.put_slice(&encode_row(group, entry, is_moved));
            payloads.push(entry.payload.clone());
        }
        for frame in frames {
            tables.put_u32_le(frame.rows_before);
            tables.put_u32_le(length(frame.body.len()));
            tables.put_slice(&frame.body);
        }
        let (payload_bytes, copy_bytes) = (payloads.iter().map(Bytes::len).sum(), Tables::bytes_of(&copies));

        let (header, records) = tables.split_at_mut(HEADER_BYTES);
        header[8..10].copy_from_slice(&(VERSION as u16).to_le_bytes());
        header[10..12].copy_from_slice(&(head.kind as u16).to_le_bytes());
        header[16..20].copy_from_slice(&length(payloads.len()).to_le_bytes());
        header[20..24].copy_from_slice(&length(control_bytes).to_le_bytes());
        header[24..28].copy_from_slice(&length(payload_bytes).to_le_bytes());
        header[28..32].copy_from_slice(&head.segment.number.to_le_bytes());
        header[32..40].copy_from_slice(&head.sequence.to_le_bytes());
        header[40..56].copy_from_slice(&head.segment.nonce);
        header[56..64].copy_from_slice(&u64::from(head.synced_segment).to_le_bytes());
        header[64..72].copy_from_slice(&head.synced_offset.to_le_bytes());
        header[72..80].copy_from_slice(&head.incarnation.to_le_bytes());
        header[80..84].copy_from_slice(&crc32c::crc32c(records).to_le_bytes());
        header[84..88].copy_from_slice(&length(copy_bytes).to_le_bytes());
        header[0..8].copy_from_slice(&MAGIC);
        let crc = crc32c::crc32c(header);
        header[12..16].copy_from_slice(&crc.to_le_bytes());

        Self {
            mark: Mark::new(head.segment, head.sequence),
            tables: Tables(Bytes::from(tables).split_off(MAGIC.len())),
            total_bytes: batch_bytes(payloads.len(), control_bytes, payload_bytes + copy_bytes),
            payloads,
            copies,
        }
    }
}

fn encode_row(group: GroupId, entry: &Entry, is_moved: bool) -> [u8; ROW_BYTES] {
    let mut row = [0; ROW_BYTES];
    row[0] = entry.kind as u8;
    row[1] = if is_moved { MOVED } else { 0 };
    row[4..8].copy_from_slice(&length(entry.payload.len()).to_le_bytes());
    row[8..16].copy_from_slice(&group.0.to_le_bytes());
    row[16..24].copy_from_slice(&entry.index.to_le_bytes());
    row[24..32].copy_from_slice(&entry.term.to_le_bytes());
    row[32..40].copy_from_slice(&entry.log_time.0.to_le_bytes());
    row[40..44].copy_from_slice(&entry.payload_crc.to_le_bytes());
    row[44..48].copy_from_slice(&entry.count.to_le_bytes());
    row[48..56].copy_from_slice(&entry.last_revision.to_le_bytes());
    row
}

impl LogContent for BatchDraft {
    fn length(&self) -> usize {
        self.total_bytes as usize
    }

    fn write_to(&self, batch: &mut [u8]) {
        let payloads_at = self.tables.put(batch);
        let mut rest = &mut batch[payloads_at..];
        self.payloads.iter().for_each(|payload| rest.put_slice(payload));
        self.copies.iter().for_each(|copy| rest.put_slice(&copy.0));
        rest.fill(0);
        // This fills the room of the displaced bytes, too.
        self.mark.put(batch);
    }
}

/// The bytes of a batch without copies. Each entry comes with its group and whether it is a moved copy.
pub(super) fn encode<'a>(
    head: &BatchHead,
    entries: impl Iterator<Item = (GroupId, &'a Entry, bool)>,
    frames: &[Frame],
) -> Vec<u8> {
    LogData::new(BatchDraft::new(head, entries, frames, Vec::new())).to_vec()
}

fn length(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("a batch is shorter than 4 GiB")
}

/// Why some bytes are not a whole batch of the segment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Fault {
    /// The batch's header, rows or control area are missing or damaged.
    Header(&'static str),
    /// The payload of this entry is damaged. Everything before the payloads is intact.
    Payload { group: GroupId, index: Index },
    /// The batch is intact, and this version cannot read it. Has the version of its format.
    Unknown(u32),
}

/// A header with the right checksum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Header {
    pub(super) head: BatchHead,
    /// The length of the batch, including its padding.
    pub(super) total_bytes: u64,
    rows: usize,
    control_bytes: usize,
    payload_bytes: usize,
    copy_bytes: usize,
    /// The CRC of rows and control area.
    records_crc: u32,
}

impl Header {
    /// The length of rows and control area in bytes.
    fn records_bytes(&self) -> usize {
        self.rows * ROW_BYTES + self.control_bytes
    }

    /// The intact copy of a batch's tables among the copies in the batch of this header, and the header in it. `holder`
    /// is that whole batch, without marks.
    pub(super) fn copy_in(&self, holder: &[u8], segment: SegmentId, sequence: u64) -> Option<(Self, Tables)> {
        let copies_at = rows_at(self.total_bytes) + self.records_bytes() + self.payload_bytes;
        let mut copies = holder.get(copies_at..copies_at + self.copy_bytes)?;
        loop {
            let copied = header(&[&MAGIC, copies.get(..COPIED_HEADER_BYTES)?].concat(), segment).ok()?;
            let (copy, behind) = copies.split_at_checked(COPIED_HEADER_BYTES + copied.records_bytes())?;
            if copied.head.sequence == sequence {
                let is_intact = crc32c::crc32c(&copy[COPIED_HEADER_BYTES..]) == copied.records_crc;
                return is_intact.then(|| (copied, Tables(Bytes::copy_from_slice(copy))));
            }
            copies = behind;
        }
    }
}

/// Reads the batch header at the start of `bytes`.
pub(super) fn header(bytes: &[u8], segment: SegmentId) -> Result<Header, Fault> {
    let bytes = bytes.first_chunk::<HEADER_BYTES>().ok_or(Fault::Header("the segment ends"))?;
    if bytes[..8] != MAGIC || bytes[40..56] != segment.nonce || u32_at(bytes, 28) != segment.number {
        return Err(Fault::Header("there is no batch of this segment"));
    }
    let zeroed = crc32c::crc32c_append(crc32c::crc32c(&bytes[..12]), &[0; 4]);
    if crc32c::crc32c_append(zeroed, &bytes[16..]) != u32_at(bytes, 12) {
        return Err(Fault::Header("the checksum of the batch header is wrong"));
    }
    let version = u32::from(u16::from_le_bytes([bytes[8], bytes[9]]));
    if version != VERSION {
        return Err(Fault::Unknown(version));
    }
    let kind = match u16::from_le_bytes([bytes[10], bytes[11]]) {
        1 => BatchKind::Records,
        2 => BatchKind::Checkpoint,
        _ => return Err(Fault::Unknown(version)),
    };
    let [rows, control_bytes, payload_bytes, copy_bytes] = [16, 20, 24, 84].map(|at| u32_at(bytes, at) as usize);
    Ok(Header {
        head: BatchHead {
            kind,
            sequence: u64_at(bytes, 32),
            segment,
            synced_segment: u32::try_from(u64_at(bytes, 56)).unwrap_or(u32::MAX),
            synced_offset: u64_at(bytes, 64),
            incarnation: u64_at(bytes, 72),
        },
        total_bytes: batch_bytes(rows, control_bytes, payload_bytes + copy_bytes),
        rows,
        control_bytes,
        payload_bytes,
        copy_bytes,
        records_crc: u32_at(bytes, 80),
    })
}

/// Whether a sector is the first one of the batch with this sequence number, even if its header is damaged. One flipped bit
/// does not change the answer. No payload looks like this: hosts do not know the segment's identity.
pub(super) fn is_first_sector(sector: &[u8], segment: SegmentId, sequence: u64) -> bool {
    let expected = MAGIC.into_iter().chain(sequence.to_le_bytes()).chain(segment.nonce);
    let found = sector[..8].iter().chain(&sector[32..56]);
    found.zip(expected).map(|(found, expected)| (found ^ expected).count_ones()).sum::<u32>() <= 1
}

/// A batch with an intact header, rows and control area. The displaced bytes are back in their places.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) head: BatchHead,
    /// The length of the batch, including its padding.
    pub(super) total_bytes: u64,
    rows: usize,
    rows_at: usize,
    control_end: usize,
    bytes: Bytes,
}

/// Reads the batch at the start of `bytes`. Does not verify its payloads. Removes the marks, in a copy if anything else
/// refers to the same memory.
pub(super) fn parse(bytes: Bytes, segment: SegmentId) -> Result<Batch, Fault> {
    parse_in_place(BytesMut::from(bytes), segment)
}

/// The same, without a copy.
pub(super) fn parse_in_place(mut bytes: BytesMut, segment: SegmentId) -> Result<Batch, Fault> {
    let Header { head, total_bytes, rows, control_bytes, payload_bytes, records_crc, .. } = header(&bytes, segment)?;
    if total_bytes > bytes.len() as u64 {
        return Err(Fault::Header("the batch is longer than the bytes that are left"));
    }
    bytes.truncate(total_bytes as usize);
    marks::remove(&mut bytes);
    let rows_at = rows_at(total_bytes);
    let control_at = rows_at + rows * ROW_BYTES;
    let control_end = control_at + control_bytes;
    if crc32c::crc32c(&bytes[rows_at..control_end]) != records_crc {
        return Err(Fault::Header("the checksum of the batch's records is wrong"));
    }
    let mut payloads_of_rows = 0;
    for row in bytes[rows_at..control_at].chunks_exact(ROW_BYTES) {
        if EntryKind::from_number(row[0]).is_none() || row[1] > MOVED {
            return Err(Fault::Unknown(VERSION));
        }
        payloads_of_rows += u32_at(row, 4) as usize;
    }
    if payloads_of_rows != payload_bytes {
        return Err(Fault::Unknown(VERSION));
    }
    Ok(Batch { head, total_bytes, rows, rows_at, control_end, bytes: bytes.freeze() })
}

/// Writes the marks of consecutive whole batches again. A crash may have left out a sector that holds only padding, and
/// no checksum notices that. Without its mark, later damage to such a batch would look like a torn write.
pub(super) fn renew_marks(batches: &mut [u8], segment: SegmentId) {
    let mut left = batches;
    while let Ok(Header { head, total_bytes, .. }) = header(left, segment)
        && let Some((batch, behind)) = left.split_at_mut_checked(total_bytes as usize)
    {
        Mark::new(segment, head.sequence).renew(batch);
        left = behind;
    }
}

impl Batch {
    /// The rows in order, each with the range of its payload. [`Batch::verify_payloads`] checks these ranges.
    pub(super) fn entries(&self) -> impl Iterator<Item = (Row, std::ops::Range<usize>)> + '_ {
        let mut end = self.control_end;
        (0..self.rows).map(move |at| {
            let row = self.row(at);
            let start = end;
            end += row.payload_bytes as usize;
            (row, start..end)
        })
    }

    /// The tables, for a copy.
    pub(super) fn tables(&self) -> Tables {
        Tables([&self.bytes[MAGIC.len()..HEADER_BYTES], &self.bytes[self.rows_at..self.control_end]].concat().into())
    }

    /// The payload at this range.
    pub(super) fn payload(&self, range: std::ops::Range<usize>) -> Bytes {
        self.bytes.slice(range)
    }

    fn row(&self, at: usize) -> Row {
        let row = &self.bytes[self.rows_at + at * ROW_BYTES..][..ROW_BYTES];
        Row {
            kind: EntryKind::from_number(row[0]).expect("kinds are checked when the batch is parsed"),
            is_moved: row[1] == MOVED,
            payload_bytes: u32_at(row, 4),
            group: GroupId(u64_at(row, 8)),
            index: u64_at(row, 16),
            term: u64_at(row, 24),
            log_time: LogTime(u64_at(row, 32)),
            payload_crc: u32_at(row, 40),
            count: u32_at(row, 44),
            last_revision: u64_at(row, 48),
        }
    }

    /// Checks every payload against the CRC in its row.
    pub(super) fn verify_payloads(&self) -> Result<(), Fault> {
        for (row, range) in self.entries() {
            let fits = self.bytes.get(range).is_some_and(|payload| crc32c::crc32c(payload) == row.payload_crc);
            if !fits {
                return Err(Fault::Payload { group: row.group, index: row.index });
            }
        }
        Ok(())
    }

    /// The control records, each with the number of rows before it. `Err` if the control area is malformed.
    pub(super) fn frames(&self) -> Result<Vec<(u32, &[u8])>, String> {
        let mut area = &self.bytes[self.rows_at + self.rows * ROW_BYTES..self.control_end];
        let mut frames = Vec::new();
        while !area.is_empty() {
            let header = area.get(..FRAME_BYTES).ok_or("a control frame is cut off")?;
            let (rows_before, length) = (u32_at(header, 0), u32_at(header, 4) as usize);
            let body = area.get(FRAME_BYTES..FRAME_BYTES + length).ok_or("a control frame is cut off")?;
            frames.push((rows_before, body));
            area = &area[FRAME_BYTES + length..];
        }
        Ok(frames)
    }
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from(u32_at(bytes, at)) | u64::from(u32_at(bytes, at + 4)) << 32
}
