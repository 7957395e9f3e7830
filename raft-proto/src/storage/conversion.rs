//! Converts the manifest and the log of a data directory from format 1.
//!
//! The segments are read as they are when a server opens them, so torn and corrupt batches are treated alike. Each
//! batch is rewritten with the same records in the current encoding. Every member converts an entry to the same bytes,
//! so the members can be converted independently. Snapshot files stay as they are.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::StorageError;
use super::error::{corrupt, undecodable};
use super::format::batch::{self, Batch, BatchHead, BatchKind, Frame};
use super::format::header::{FILE_HEADER_BYTES, with_file_header};
use super::format::manifest::{self, Manifest};
use super::format::names::{manifest_name, segment_name, snapshot_name};
use super::format::outline::LogOutline;
use super::format::record::{Control, StoredEntry};
use super::format::segment::{BLOCK_BYTES, PIECE_BYTES, encode_header};
use super::format::state::GroupState;
use super::recovery::directory::{list_ours, replay_segments};
use crate::codec::{self, CodecError};
use crate::payload::format_1;
use crate::types::{
    BLANK, DiskError, Entry, EntryKind, FileName, Format, GroupId, HardState, Index, Lineage, LogTime, Position,
    ReadFiles, Revision, SnapshotMeta,
};

/// Writes bytes to a file of the converted directory at an offset, and creates the file if necessary.
pub type WriteFile<'a> = &'a mut dyn FnMut(&FileName, u64, &[u8]) -> Result<(), DiskError>;

/// Returns the name and content of the manifest that a directory has while its files are being exchanged. No release
/// opens such a directory, and this one asks for the conversion to be run.
pub fn manifest_during_conversion() -> (FileName, Bytes) {
    (manifest_name(), with_file_header(manifest::MAGIC, format_1::FORMAT.0.into(), &[]))
}

/// Writes the converted manifest and segments of a directory whose manifest is [`StorageError::Obsolete`]. Returns the
/// snapshot files that the caller must copy.
///
/// # Errors
/// Fails if the directory is corrupt beyond repair, or if a file cannot be read or written.
pub fn convert_log(files: &mut dyn ReadFiles, write: WriteFile<'_>) -> Result<Vec<FileName>, StorageError> {
    let listed = list_ours(files)?;
    let bytes = files.read(&manifest_name(), 0, listed.get(&manifest_name()).map_or(0, |&length| length as usize))?;
    let mut manifest: Manifest = codec::decode_own(bytes.get(FILE_HEADER_BYTES..).unwrap_or_default())
        .map_err(|error| corrupt(&manifest_name(), 0, error))?;

    let mut output = Output { write, ends: BTreeMap::new() };
    let (log, _) = replay_segments(files, &listed, &mut manifest, &mut |batch| output.add(&batch))?;

    for segment in &mut manifest.segments {
        // A segment keeps its free space, although its batches may have grown.
        let End { original, converted } = output.ends[&segment.number];
        (segment.bytes, segment.end) = (segment.bytes - original + converted, Some(converted));
        (output.write)(&segment.file(), 0, &encode_header(segment.id(), manifest.identity, segment.bytes))?;
        for offset in (converted..segment.bytes).step_by(PIECE_BYTES) {
            let length = PIECE_BYTES.min((segment.bytes - offset) as usize);
            (output.write)(&segment.file(), offset, &vec![BLANK; length])?;
        }
    }

    (manifest.format, manifest.release) = (Format::FIRST, Format::FIRST.first_release().into());
    (output.write)(&manifest_name(), 0, &manifest.encode())?;

    let marks = log.state.groups.iter().filter_map(|(&group, state)| Some((group, state.snapshot.as_ref()?)));
    let snapshots = marks.map(|(group, meta)| snapshot_name(group, meta.into()));
    Ok(snapshots.filter(|file| listed.contains_key(file)).collect())
}

/// The converted segments.
struct Output<'a> {
    write: WriteFile<'a>,
    ends: BTreeMap<u32, End>,
}

/// Where the batches of a segment end so far.
#[derive(Clone, Copy)]
struct End {
    original: u64,
    converted: u64,
}

impl Output<'_> {
    /// Converts the next batch of the log, writes it, and returns it.
    fn add(&mut self, original: &Batch) -> Result<Batch, StorageError> {
        let segment = original.head.segment;
        let file = segment_name(segment.number);

        // All converted batches are durable before any of them is used.
        let head = match self.ends.last_key_value() {
            Some((&synced_segment, end)) => BatchHead { synced_segment, synced_offset: end.converted, ..original.head },
            None => original.head,
        };
        let end = self.ends.entry(segment.number).or_insert(End { original: BLOCK_BYTES, converted: BLOCK_BYTES });
        let bytes = convert_batch(original, &head).map_err(|what| undecodable(&file, end.original, what))?;

        (self.write)(&file, end.converted, &bytes)?;
        end.original += original.total_bytes;
        end.converted += bytes.len() as u64;
        Ok(batch::parse(bytes.into(), segment).expect("an encoded batch can be parsed"))
    }
}

fn convert_batch(original: &Batch, head: &BatchHead) -> Result<Vec<u8>, String> {
    let mut entries = Vec::new();
    for (row, range) in original.entries() {
        let entry = convert_entry(row.entry(original.payload(range))).map_err(|error| error.to_string())?;
        entries.push((row, entry));
    }

    let mut frames = Vec::new();
    for (rows_before, body) in original.frames()? {
        let body = match head.kind {
            BatchKind::Records => convert_control(body),
            // The first frame describes the server.
            BatchKind::Checkpoint if frames.is_empty() => Ok(body.to_vec()),
            BatchKind::Checkpoint => convert_group_state(body),
        };
        frames.push(Frame { rows_before, body: body.map_err(|error| error.to_string())? });
    }

    Ok(batch::encode(head, entries.iter().map(|(row, entry)| (row.group, entry, row.is_moved)), &frames))
}

/// Converts an entry. A corrupt entry stays corrupt, and gets the checksum that it has on the other members.
fn convert_entry(entry: Entry) -> Result<Entry, CodecError> {
    Ok(match entry.kind {
        EntryKind::Configuration | EntryKind::Upgrade if entry.is_intact() => {
            let configuration: format_1::Configuration = codec::decode(&entry.payload)?;
            let payload = Bytes::from(codec::encode(&configuration.convert(&[])));
            Entry { payload_crc: crc32c::crc32c(&payload), payload, ..entry }
        }
        // Digests were computed differently, so a replay must not compute one. The check result is then compared with
        // what this server reported at the time.
        EntryKind::DigestRequest => Entry { kind: EntryKind::NoOp, ..entry },
        EntryKind::CheckResult => {
            const NO_CHOSEN_SERVER: &[u8] = &[0];
            let payload = [&entry.payload, NO_CHOSEN_SERVER].concat().into();
            Entry { payload_crc: crc32c::crc32c_append(entry.payload_crc, NO_CHOSEN_SERVER), payload, ..entry }
        }
        _ => entry,
    })
}

/// The layout of a [`SnapshotMeta`] in format 1.
type Meta = (Position, LogTime, Revision, format_1::Configuration, Index, u64, u32, u64);

fn convert_meta(meta: Meta) -> SnapshotMeta {
    let (position, log_time, last_revision, configuration, configuration_index, file_bytes, file_crc, hashes_end) =
        meta;
    let configuration = Box::new(configuration.convert(&[]));
    SnapshotMeta {
        position,
        log_time,
        last_revision,
        configuration,
        configuration_index,
        file_bytes,
        file_crc,
        hashes_end,
    }
}

fn convert_control(body: &[u8]) -> Result<Vec<u8>, CodecError> {
    const SNAPSHOT_MARK: [u8; 4] = 6_u32.to_le_bytes();
    let Some(mark) = body.strip_prefix(&SNAPSHOT_MARK) else { return Ok(body.to_vec()) };
    let (group, meta, bootstrap_entry, lineage) = codec::decode_own(mark)?;
    Ok(codec::encode(&Control::Snapshot { group, meta: convert_meta(meta), bootstrap_entry, lineage }))
}

fn convert_group_state(body: &[u8]) -> Result<Vec<u8>, CodecError> {
    type State =
        (HardState, Option<StoredEntry>, Option<Lineage>, Option<Meta>, LogOutline, Index, Vec<StoredEntry>, u64);
    let (group, state): (GroupId, State) = codec::decode_own(body)?;
    let (hard_state, bootstrap_entry, lineage, snapshot, outline, commit, stored, max_lease) = state;

    let mut configurations = Vec::new();
    for stored in stored {
        let entry = stored.entry().ok_or_else(|| CodecError::Invalid("a configuration entry is corrupt".into()))?;
        configurations.push(StoredEntry::from(&convert_entry(entry)?));
    }

    let snapshot = snapshot.map(convert_meta);
    let state = GroupState {
        hard_state,
        bootstrap_entry,
        lineage,
        snapshot,
        outline,
        commit,
        configurations,
        max_lease,
        floor: None,
    };
    Ok(codec::encode(&(group, state)))
}
