//! The batch format. Each write to the log is one batch.
//!
//! ```text
//! header (96 bytes) | displaced bytes | a row of 56 bytes for each entry | control area | payloads | zeros | copy
//! ```
//!
//! The header, rows and control area are called the batch's *tables*. A batch ends with a copy of the tables that does
//! not share a block with the original and contains no displaced bytes. One of the two therefore survives the loss of
//! any single block (`recovery/salvage.rs`).
//!
//! The header holds one CRC for itself and one for the rows and control area. Each row holds the CRC of its payload. On
//! disk, every sector ends with a stamp, which displaces the bytes at that position ([`super::stamps`]). See
//! docs/internals/disk-format.md for the fields.

use bytes::{BufMut, Bytes, BytesMut};

use super::header::{is_sealed, seal, u32_at, u64_at};
use super::segment::{BLOCK_BYTES, SegmentId, VERSION};
use super::stamps::{self, DISPLACED_AT, DISPLACED_BYTES, SECTOR_BYTES, STAMP_BYTES, Stamp};
use crate::types::{Entry, EntryKind, GroupId, Index, LogContent, LogData, LogTime, Revision, Term};

/// The length of a batch's header in bytes. The displaced bytes follow it.
pub(crate) const HEADER_BYTES: usize = DISPLACED_AT;

/// The length of an entry's row in bytes.
pub(crate) const ROW_BYTES: usize = 56;

/// The length of a control frame's own header in bytes.
pub(crate) const FRAME_BYTES: usize = 8;

const MAGIC: [u8; 8] = *b"raftbtch";

/// The length of the header in the copy of the tables, in bytes. The copy omits the magic number so that it is never
/// mistaken for a batch.
const COPIED_HEADER_BYTES: usize = HEADER_BYTES - MAGIC.len();

/// The number of bytes of the copy that fit in a sector, before the stamp.
const COPIED_SECTOR_BYTES: usize = SECTOR_BYTES - STAMP_BYTES;

/// The minimum batch size in bytes: one block for the tables and one for their copy.
pub(crate) const MIN_BYTES: u64 = batch_bytes(0, 0);

/// The row flag for a moved copy, which supersedes an earlier copy of the same entry in the log.
const MOVED: u8 = 1;

/// The purpose of a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum BatchKind {
    /// Records.
    Records = 1,
    /// The state produced by all earlier segments. The first batch of a segment, and only that batch, is a checkpoint.
    Checkpoint = 2,
}

/// The batch metadata stored in the header.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct BatchHead {
    pub(crate) kind: BatchKind,
    /// Increases by one with each batch in the log.
    pub(crate) sequence: u64,
    pub(crate) segment: SegmentId,
    /// The segment of the synced position. When the batch was written, everything before this position was durable.
    pub(crate) synced_segment: u32,
    /// The offset of the synced position in that segment, in bytes.
    pub(crate) synced_offset: u64,
    /// The incarnation that wrote it.
    pub(crate) incarnation: u64,
}

/// An entry without its payload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Row {
    pub(crate) group: GroupId,
    pub(crate) index: Index,
    pub(crate) term: Term,
    pub(crate) log_time: LogTime,
    pub(crate) last_revision: Revision,
    pub(crate) count: u32,
    pub(crate) kind: EntryKind,
    pub(crate) is_moved: bool,
    pub(crate) payload_bytes: u32,
    pub(crate) payload_crc: u32,
}

impl Row {
    /// Builds an entry from this row and its payload.
    pub(crate) fn entry(&self, payload: Bytes) -> Entry {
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
pub(crate) struct Frame {
    pub(crate) rows_before: u32,
    pub(crate) body: Vec<u8>,
}

/// The encoded control area of a batch.
#[derive(Default)]
pub(crate) struct ControlArea(Vec<u8>);

impl ControlArea {
    /// Adds a record that follows `rows_before` rows. `encode` must append its body.
    pub(crate) fn push(&mut self, rows_before: u32, encode: impl FnOnce(&mut Vec<u8>)) {
        self.0.reserve(64);
        self.0.put_u32_le(rows_before);
        self.0.put_u32_le(0);
        let start = self.0.len();
        encode(&mut self.0);

        let body_bytes = length(self.0.len() - start).to_le_bytes();
        self.0[start - body_bytes.len()..start].copy_from_slice(&body_bytes);
    }

    /// The length in bytes.
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Removes the records that were added since the area had this length.
    pub(crate) fn truncate(&mut self, bytes: usize) {
        self.0.truncate(bytes);
    }
}

/// Returns the total size of a batch, given the size of its rows and control area and the size of its payloads.
pub(crate) const fn batch_bytes(records_bytes: usize, payload_bytes: usize) -> u64 {
    let copy_bytes = (copy_sectors(records_bytes) * SECTOR_BYTES) as u64;
    // The copy may share a block with payloads, but not with the tables.
    let (shared, apart) = (payload_bytes as u64 + copy_bytes, copy_bytes.next_multiple_of(BLOCK_BYTES));
    let bytes = (HEADER_BYTES + records_bytes) as u64 + if shared > apart { shared } else { apart };
    // Part of each block's capacity is needed to store the displaced bytes.
    bytes.div_ceil(BLOCK_BYTES - DISPLACED_BYTES as u64) * BLOCK_BYTES
}

/// Returns the number of sectors occupied by the copy of the tables, given the size of the rows and control area.
const fn copy_sectors(records_bytes: usize) -> usize {
    (COPIED_HEADER_BYTES + records_bytes).div_ceil(COPIED_SECTOR_BYTES)
}

/// Returns the byte offset of the rows in a batch of this size.
pub(crate) fn rows_at(total_bytes: u64) -> usize {
    HEADER_BYTES + (total_bytes / BLOCK_BYTES) as usize * DISPLACED_BYTES
}

/// A batch's tables in one contiguous buffer: header, rows and control area.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Tables(Vec<u8>);

impl Tables {
    /// Writes the tables into an unstamped batch and returns their end offset.
    pub(crate) fn put(&self, batch: &mut [u8]) -> usize {
        let (header, records) = self.0.split_at(HEADER_BYTES);
        let rows_at = rows_at(batch.len() as u64);
        batch[..HEADER_BYTES].copy_from_slice(header);
        batch[rows_at..][..records.len()].copy_from_slice(records);
        rows_at + records.len()
    }

    /// Writes the copy of the tables into a batch.
    pub(crate) fn put_copy(&self, batch: &mut [u8]) {
        for (at, part) in self.copy_locations(batch.len()) {
            batch[at..][..part.len()].copy_from_slice(part);
        }
    }

    /// Returns the parts of the copy and their offsets in a batch of this size. The copy starts in the last sector and
    /// runs backward, so that it can be found without knowing its length.
    fn copy_locations(&self, total_bytes: usize) -> impl Iterator<Item = (usize, &[u8])> {
        (0..total_bytes).step_by(SECTOR_BYTES).rev().zip(self.0[MAGIC.len()..].chunks(COPIED_SECTOR_BYTES))
    }

    /// Reads the copy at the end of the batch that has this header. [`parse`] verifies it.
    pub(crate) fn from_copy(header: &Header, batch: &[u8]) -> Self {
        let copy = batch.rchunks_exact(SECTOR_BYTES).flat_map(|sector| &sector[..COPIED_SECTOR_BYTES]);
        let length = HEADER_BYTES + header.rows * ROW_BYTES + header.control_bytes;
        Self(MAGIC.iter().chain(copy).take(length).copied().collect())
    }
}

/// The parts of a batch, which are not assembled until the batch is written.
#[derive(Debug)]
pub(crate) struct BatchDraft {
    stamp: Stamp,
    tables: Tables,
    payloads: Vec<Bytes>,
    /// The length of the batch in bytes, including its padding.
    pub(crate) total_bytes: u64,
}

impl BatchDraft {
    /// Creates a draft. Each item in `entries` is a group, an entry, and whether the entry is a moved copy.
    pub(crate) fn new<'a>(
        head: &BatchHead,
        entries: impl Iterator<Item = (GroupId, &'a Entry, bool)>,
        control: &ControlArea,
    ) -> Self {
        let (max_rows, control_bytes) = (entries.size_hint().1.unwrap_or(0), control.len());
        let mut tables = Vec::with_capacity(HEADER_BYTES + max_rows * ROW_BYTES + control_bytes);
        tables.resize(HEADER_BYTES, 0);

        let mut payloads = Vec::with_capacity(max_rows);
        for (group, entry, is_moved) in entries {
            tables.put_slice(&encode_row(group, entry, is_moved));
            payloads.push(entry.payload.clone());
        }
        tables.put_slice(&control.0);
        let payload_bytes = payloads.iter().map(Bytes::len).sum();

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
        header[0..8].copy_from_slice(&MAGIC);
        seal(header);

        Self {
            stamp: Stamp::new(head.segment, head.sequence),
            total_bytes: batch_bytes(tables.len() - HEADER_BYTES, payload_bytes),
            tables: Tables(tables),
            payloads,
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
        for payload in &self.payloads {
            rest.put_slice(payload);
        }
        rest.fill(0);
        self.tables.put_copy(batch);
        // Stamping also fills in the displaced bytes.
        self.stamp.put(batch);
    }
}

/// Encodes a batch. Each item in `entries` is a group, an entry, and whether the entry is a moved copy.
pub(crate) fn encode<'a>(
    head: &BatchHead,
    entries: impl Iterator<Item = (GroupId, &'a Entry, bool)>,
    frames: &[Frame],
) -> Vec<u8> {
    let mut control = ControlArea::default();
    for frame in frames {
        control.push(frame.rows_before, |area| area.put_slice(&frame.body));
    }
    LogData::new(BatchDraft::new(head, entries, &control)).to_vec()
}

fn length(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("a batch is smaller than 4 GiB")
}

/// The reason data is not a complete, valid batch of the expected segment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    /// The batch's header, rows or control area are missing or corrupt.
    Header(&'static str),
    /// This entry's payload is corrupt. Everything before the payloads is intact.
    Payload { group: GroupId, index: Index },
    /// The batch is intact, but this release cannot read it. Holds the batch's format version.
    Unknown(u32),
}

/// A header with a valid checksum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Header {
    pub(crate) head: BatchHead,
    /// The length of the batch, including its padding.
    pub(crate) total_bytes: u64,
    rows: usize,
    control_bytes: usize,
    payload_bytes: usize,
    /// The CRC of rows and control area.
    records_crc: u32,
}

/// Reads the copy of the header in the last sector of a batch.
pub(crate) fn copied_header(sector: &[u8], segment: SegmentId) -> Option<Header> {
    header(&[&MAGIC, sector.get(..COPIED_HEADER_BYTES)?].concat(), segment).ok()
}

/// Reads the batch header at the start of `bytes`.
pub(crate) fn header(bytes: &[u8], segment: SegmentId) -> Result<Header, Fault> {
    let bytes = bytes.first_chunk::<HEADER_BYTES>().ok_or(Fault::Header("unexpected end of segment"))?;
    if bytes[..8] != MAGIC || bytes[40..56] != segment.nonce || u32_at(bytes, 28) != segment.number {
        return Err(Fault::Header("no batch header found for this segment"));
    }
    if !is_sealed(bytes) {
        return Err(Fault::Header("batch header checksum mismatch"));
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

    let [rows, control_bytes, payload_bytes] = [16, 20, 24].map(|at| u32_at(bytes, at) as usize);
    Ok(Header {
        head: BatchHead {
            kind,
            sequence: u64_at(bytes, 32),
            segment,
            synced_segment: u32::try_from(u64_at(bytes, 56)).unwrap_or(u32::MAX),
            synced_offset: u64_at(bytes, 64),
            incarnation: u64_at(bytes, 72),
        },
        total_bytes: batch_bytes(rows * ROW_BYTES + control_bytes, payload_bytes),
        rows,
        control_bytes,
        payload_bytes,
        records_crc: u32_at(bytes, 80),
    })
}

/// Like [`header`], but accepts a batch from any segment.
pub(crate) fn any_header(bytes: &[u8]) -> Option<Header> {
    let nonce = *bytes.get(40..)?.first_chunk()?;
    header(bytes, SegmentId { number: u32_at(bytes, 28), nonce }).ok()
}

/// A batch with an intact header, rows and control area, and with its displaced bytes restored.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) head: BatchHead,
    /// The length of the batch, including its padding.
    pub(crate) total_bytes: u64,
    rows: usize,
    rows_at: usize,
    control_end: usize,
    bytes: Bytes,
}

/// Parses the batch at the start of `bytes` without verifying its payloads. Removing the stamps modifies the buffer, so
/// the buffer is copied if it is shared.
pub(crate) fn parse(bytes: Bytes, segment: SegmentId) -> Result<Batch, Fault> {
    parse_in_place(BytesMut::from(bytes), segment)
}

/// Like [`parse`], but never copies the buffer.
pub(crate) fn parse_in_place(mut bytes: BytesMut, segment: SegmentId) -> Result<Batch, Fault> {
    let Header { head, total_bytes, rows, control_bytes, payload_bytes, records_crc, .. } = header(&bytes, segment)?;
    if total_bytes > bytes.len() as u64 {
        return Err(Fault::Header("the batch extends past the end of the data"));
    }

    bytes.truncate(total_bytes as usize);
    stamps::remove(&mut bytes);
    let rows_at = rows_at(total_bytes);
    let control_at = rows_at + rows * ROW_BYTES;
    let control_end = control_at + control_bytes;
    if crc32c::crc32c(&bytes[rows_at..control_end]) != records_crc {
        return Err(Fault::Header("batch records checksum mismatch"));
    }

    let mut payloads_of_rows = 0;
    for row in bytes[rows_at..control_at].as_chunks::<ROW_BYTES>().0 {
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

/// A record in a batch.
pub(crate) enum BatchRecord<'a> {
    /// The body of a control record.
    Control(&'a [u8]),
    /// The row with the number `at`, and the range of its payload.
    Entry { at: u32, row: Row, payload: std::ops::Range<usize> },
}

impl Batch {
    /// All records, in the order in which they were appended. `Err` if the control area is malformed.
    pub(crate) fn records(&self) -> Result<impl Iterator<Item = BatchRecord<'_>>, String> {
        let mut frames = self.frames()?.into_iter().peekable();
        let mut rows = (0_u32..).zip(self.entries()).peekable();
        Ok(std::iter::from_fn(move || {
            let next_row = rows.peek().map_or(u32::MAX, |(at, _)| *at);
            let control = frames.next_if(|(rows_before, _)| *rows_before <= next_row);
            let entry = || rows.next().map(|(at, (row, payload))| BatchRecord::Entry { at, row, payload });
            control.map(|(_, body)| BatchRecord::Control(body)).or_else(entry)
        }))
    }

    /// The rows in order, each with the range of its payload. [`Batch::verify_payloads`] checks these ranges.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (Row, std::ops::Range<usize>)> + '_ {
        let mut end = self.control_end;
        (0..self.rows).map(move |at| {
            let row = self.row(at);
            let start = end;
            end += row.payload_bytes as usize;
            (row, start..end)
        })
    }

    /// Returns the batch's tables.
    pub(crate) fn tables(&self) -> Tables {
        Tables([&self.bytes[..HEADER_BYTES], &self.bytes[self.rows_at..self.control_end]].concat())
    }

    /// Whether the copy of its tables is intact.
    pub(crate) fn has_copy(&self) -> bool {
        let tables = self.tables();
        tables.copy_locations(self.bytes.len()).all(|(at, part)| self.bytes[at..].starts_with(part))
    }

    /// The payload at this range.
    pub(crate) fn payload(&self, range: std::ops::Range<usize>) -> Bytes {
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
    pub(crate) fn verify_payloads(&self) -> Result<(), Fault> {
        for (row, range) in self.entries() {
            let is_intact = self.bytes.get(range).is_some_and(|payload| crc32c::crc32c(payload) == row.payload_crc);
            if !is_intact {
                return Err(Fault::Payload { group: row.group, index: row.index });
            }
        }
        Ok(())
    }

    /// The control records, each with the number of rows before it. `Err` if the control area is malformed.
    pub(crate) fn frames(&self) -> Result<Vec<(u32, &[u8])>, String> {
        let mut area = &self.bytes[self.rows_at + self.rows * ROW_BYTES..self.control_end];
        let mut frames = Vec::new();
        while !area.is_empty() {
            let header = area.get(..FRAME_BYTES).ok_or("a control frame is truncated")?;
            let (rows_before, length) = (u32_at(header, 0), u32_at(header, 4) as usize);
            let body = area.get(FRAME_BYTES..FRAME_BYTES + length).ok_or("a control frame is truncated")?;
            frames.push((rows_before, body));
            area = &area[FRAME_BYTES + length..];
        }
        Ok(frames)
    }
}
