//! Fuzz targets for the file decoders. See `crate::fuzz` for the properties they check.

use std::path::{Component, Path};

use bytes::Bytes;

use super::format::backup::BackupReader;
use super::format::batch::{self, Frame, ROW_BYTES, Tables};
use super::format::header::{FILE_HEADER_BYTES, seal, u32_at, u64_at};
use super::format::listing::Listing;
use super::format::manifest::Manifest;
use super::format::record::Control;
use super::format::segment::{BLOCK_BYTES, SegmentId};
use super::format::snapshot_file::{SnapshotReader, encode_blocks, encode_footer, encode_header};
use super::format::stamps::Stamp;
use super::format::state::State;
use super::recovery::replay::ReplayedLog;
use crate::codec;
use crate::types::{Entry, GroupId, SnapshotSection};

/// Decodes a manifest, first with the length in its header and then with the length corrected.
pub fn manifest(input: &[u8]) -> bool {
    let Some(body_bytes) = input.len().checked_sub(FILE_HEADER_BYTES) else { return false };
    let mut file = input.to_vec();
    check_manifest(&mut file);
    file[16..24].copy_from_slice(&(body_bytes as u64).to_le_bytes());
    check_manifest(&mut file)
}

fn check_manifest(file: &mut [u8]) -> bool {
    seal(file);
    let manifest = Manifest::decode(file);
    assert!(manifest.iter().all(|manifest| manifest.encode() == *file));
    manifest.is_ok()
}

/// Parses a batch, re-encodes it, and applies it to an empty log. The input is the header, rows, control area and
/// payloads, without displaced bytes or padding. Returns whether the batch could be applied.
pub fn batch(input: &[u8]) -> bool {
    let Some((header, parts)) = input.split_first_chunk::<{ batch::HEADER_BYTES }>() else { return false };
    let id = SegmentId { number: u32_at(header, 28), nonce: header[40..56].try_into().expect("16 bytes") };
    let mut header = *header;
    seal(&mut header);
    // With the uncorrected lengths, the batch may extend past the end of the segment.
    let _ = batch::parse([&header[..], parts].concat().into(), id);
    if let Some(copied) = batch::copied_header(&header[8..], id) {
        Tables::from_copy(&copied, parts);
    }

    let bytes = assemble_batch(header, parts.to_vec(), id);
    let Ok(batch) = batch::parse(bytes.clone(), id) else { return false };
    let Ok(()) = batch.verify_payloads() else { return false };
    let entries: Vec<(GroupId, Entry, bool)> =
        batch.entries().map(|(row, range)| (row.group, row.entry(batch.payload(range)), row.is_moved)).collect();
    let Ok(frames) = batch.frames() else { return false };

    for (_, body) in &frames {
        if let Ok(control) = codec::decode_own::<Control>(body) {
            assert_eq!(codec::encode(&control), *body);
        }
    }

    let frames: Vec<_> =
        frames.into_iter().map(|(rows_before, body)| Frame { rows_before, body: body.to_vec() }).collect();
    let encoded =
        batch::encode(&batch.head, entries.iter().map(|(group, entry, moved)| (*group, entry, *moved)), &frames);
    assert!(encoded.as_slice() == &bytes[..], "re-encoding the batch produced different bytes: {batch:?}");

    ReplayedLog::default().replay(&batch, id.number, BLOCK_BYTES, true).is_ok()
}

/// Assembles a batch from its parts, correcting the lengths, reserved fields and checksums.
fn assemble_batch(mut header: [u8; batch::HEADER_BYTES], mut parts: Vec<u8>, id: SegmentId) -> Bytes {
    let rows = (u32_at(&header, 16) as usize).min(parts.len() / ROW_BYTES);
    let control_at = rows * ROW_BYTES;
    let payload_at = control_at + (u32_at(&header, 20) as usize).min(parts.len() - control_at);

    let (records, payloads) = parts.split_at_mut(payload_at);
    let mut payloads = &*payloads;
    for row in records[..control_at].as_chunks_mut::<ROW_BYTES>().0 {
        row[2..4].fill(0);
        let length = u32_at(row, 4) as usize;
        if let Some((payload, rest)) = payloads.split_at_checked(length) {
            row[40..44].copy_from_slice(&crc32c::crc32c(payload).to_le_bytes());
            payloads = rest;
        }
    }

    for (at, length) in [(16, rows), (20, payload_at - control_at), (24, parts.len() - payload_at)] {
        header[at..at + 4].copy_from_slice(&(length as u32).to_le_bytes());
    }
    header[60..64].fill(0);
    header[84..].fill(0);
    header[80..84].copy_from_slice(&crc32c::crc32c(&parts[..payload_at]).to_le_bytes());
    seal(&mut header);

    let total = batch::batch_bytes(payload_at, parts.len() - payload_at);
    let mut bytes = vec![0; total as usize];
    bytes[..header.len()].copy_from_slice(&header);
    bytes[batch::rows_at(total)..][..parts.len()].copy_from_slice(&parts);
    let copy = [&header[8..], &parts[..payload_at]].concat();
    for (sector, part) in bytes.rchunks_mut(512).zip(copy.chunks(504)) {
        sector[..part.len()].copy_from_slice(part);
    }
    Stamp::new(id, u64_at(&header, 32)).put(&mut bytes);
    bytes.into()
}

/// Decodes a checkpoint with one group. The input starts with the length-prefixed server frame.
pub fn checkpoint(input: &[u8]) -> bool {
    let Some((length, frames)) = input.split_first_chunk() else { return false };
    let (server, group) = frames.split_at((u32::from_le_bytes(*length) as usize).min(frames.len()));
    let Ok(state) = State::from_frames([server, group].into_iter()) else { return false };
    let written = state.frames();
    assert_eq!(written[1], group);
    // The peer map decodes from any order but is encoded sorted, so compare states instead of bytes.
    assert_eq!(State::from_frames(written.iter().map(Vec::as_slice)), Ok(state));
    true
}

/// Decodes a snapshot file. The resulting blocks must not depend on how the input is split into chunks.
pub fn snapshot(input: &[u8]) -> bool {
    let Some(group) = input.get(FILE_HEADER_BYTES..FILE_HEADER_BYTES + 8) else { return false };
    let group = GroupId(u64::from_le_bytes(group.try_into().expect("8 bytes")));
    let mut file = input.to_vec();
    seal_snapshot(&mut file);
    let file = Bytes::from(file);

    let mut reader = SnapshotReader::new(group);
    let whole = reader.push(file.clone()).and_then(|blocks| reader.finish().map(|()| blocks));
    let mut chunked_reader = SnapshotReader::new(group);
    let pieces = file.chunks(50).map(|piece| chunked_reader.push(Bytes::copy_from_slice(piece)));
    let pieces = pieces.collect::<Result<Vec<_>, _>>();
    let pieces = pieces.and_then(|blocks| chunked_reader.finish().map(|()| blocks.concat()));
    assert_eq!(whole, pieces);

    let (Ok(blocks), Some(head)) = (whole, reader.head()) else { return false };
    let data_bytes = blocks.iter().filter(|(section, _)| *section == SnapshotSection::Host);
    let data_bytes = data_bytes.map(|(_, block)| block.len() as u64).sum();
    let mut written = encode_header(head).to_vec();
    for (section, block) in &blocks {
        written.extend_from_slice(&encode_blocks(*section, block));
    }
    written.extend_from_slice(&encode_footer(data_bytes));
    // A header of format 1 is written back in the current format.
    assert!(written == file || file[8] == 1, "{written:?} was decoded from {file:?}");
    true
}

/// Decodes a backup. Its validity must not depend on how the input is split into chunks.
pub fn backup(input: &[u8]) -> bool {
    let read = |piece_bytes| {
        let mut reader = BackupReader::default();
        let mut pieces = input.chunks(piece_bytes).map(Bytes::copy_from_slice);
        pieces.try_for_each(|piece| reader.push(piece).map(drop)).and_then(|()| reader.finish()).ok()
    };
    let whole = read(usize::MAX);
    assert_eq!(whole, read(50));
    whole.is_some()
}

/// Decodes a snapshot's file listing. No name may escape its directory under the operating system's path rules.
pub fn listing(input: &[u8]) -> bool {
    let Ok(listing) = Listing::decode(input) else { return false };
    for file in listing.files() {
        let parts: Vec<_> = Path::new(&file.name).components().collect();
        assert!(parts.iter().all(|part| matches!(part, Component::Normal(_))), "{file:?}");
        assert_eq!(parts.len(), file.parent_directories().count() + 1, "{file:?}");
    }
    assert_eq!(listing.encode(), input);
    true
}

/// Corrects the checksums of the header, all blocks and the footer.
fn seal_snapshot(file: &mut [u8]) {
    let header_bytes = usize::try_from(u64_at(file, 16)).unwrap_or(usize::MAX).saturating_add(FILE_HEADER_BYTES);
    let Some((header, mut rest)) = file.split_at_mut_checked(header_bytes) else { return };
    seal(header);
    while rest.len() >= 12 && u32_at(rest, 0) != 0 {
        let Some((block, after)) = rest.split_at_mut_checked(12 + u32_at(rest, 4) as usize) else { return };
        let crc = crc32c::crc32c_append(crc32c::crc32c(&block[..8]), &block[12..]);
        block[8..12].copy_from_slice(&crc.to_le_bytes());
        rest = after;
    }
    if rest.len() >= 8 {
        let crc = crc32c::crc32c(&rest[8..]);
        rest[4..8].copy_from_slice(&crc.to_le_bytes());
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::storage::format::backup::{AbsentGroups, BackupFile, BackupHead, BackupWriter};
    use crate::storage::format::batch::{BatchHead, BatchKind};
    use crate::storage::format::listing::{ListedFile, Packer};
    use crate::storage::format::manifest::{LiveSegment, Refused};
    use crate::storage::format::record::StoredEntry;
    use crate::storage::format::snapshot_file::FileHead;
    use crate::storage::format::stamps;
    use crate::storage::{DirectoryKey, SnapshotHead};
    use crate::types::{
        ClusterId, Configuration, EntryKind, HardState, Identity, Incarnation, Lineage, LogTime, Member, NewEntry,
        Position, ServerId, WallTime,
    };

    const GROUP: GroupId = GroupId(7);
    const LINEAGE: Lineage = Lineage([0xaa; 32]);

    fn configuration() -> Configuration {
        let voter = Member::voter(ServerId(1), Identity([0x11; 16]), "a:1".to_owned());
        Configuration { members: vec![Member { metadata: vec![0xc1], ..voter }], ..Configuration::default() }
    }

    fn entries() -> Vec<Entry> {
        let at = |index, term, new| Entry::numbered(Position { term, index }, LogTime(index), 0, new);
        vec![
            at(1, 0, NewEntry::of_engine(EntryKind::BootstrapEntry, "form".into())),
            at(2, 1, NewEntry::of_engine(EntryKind::Configuration, codec::encode(&configuration()).into())),
            at(3, 1, NewEntry::command(None, b"hello")),
            at(4, 2, NewEntry::of_engine(EntryKind::NoOp, Bytes::new())),
        ]
    }

    fn snapshot_head() -> SnapshotHead {
        SnapshotHead {
            position: Position { term: 1, index: 3 },
            log_time: LogTime(3),
            last_revision: 1,
            configuration: configuration(),
            configuration_index: 2,
            bootstrap_entry: entries().remove(0),
            lineage: LINEAGE,
        }
    }

    fn controls() -> Vec<Control> {
        let incarnation = Incarnation { number: 1, nonce: 2, mac: [3; 16] };
        let bootstrap_entry = StoredEntry::from(&entries()[0]);
        let meta = FileHead::new(GROUP, &snapshot_head()).meta(4096, 5, 0);
        vec![
            Control::Incarnation(incarnation),
            Control::PeerIncarnation { identity: Identity([0x22; 16]), incarnation },
            Control::HardState { group: GROUP, state: HardState { term: 2, vote: Some(ServerId(1)) } },
            Control::Lineage { group: GROUP, lineage: LINEAGE },
            Control::Commit { group: GROUP, index: 3 },
            Control::Truncate { group: GROUP, from: 4 },
            Control::RestartHistory { group: GROUP, index: meta.position.index },
            Control::Snapshot { group: GROUP, meta, bootstrap_entry, lineage: LINEAGE },
            Control::Tombstone { group: GroupId(GROUP.0 + 1), lineage: LINEAGE },
            Control::Abandon { group: GroupId(GROUP.0 + 2) },
            Control::Rewind { group: GroupId(GROUP.0 + 3) },
        ]
    }

    /// A batch without displaced bytes and padding.
    fn plain_batch(entries: &[Entry], controls: &[Control]) -> Vec<u8> {
        let segment = SegmentId { number: 1, nonce: *b"0123456789abcdef" };
        let (synced_segment, synced_offset) = (1, 4096);
        let head =
            BatchHead { kind: BatchKind::Records, sequence: 9, segment, synced_segment, synced_offset, incarnation: 1 };
        let frame = |control| Frame { rows_before: entries.len() as u32, body: codec::encode(control) };
        let frames: Vec<Frame> = controls.iter().map(frame).collect();
        let mut bytes = batch::encode(&head, entries.iter().map(|entry| (GROUP, entry, false)), &frames);
        stamps::remove(&mut bytes);
        let parts = entries.iter().map(|entry| ROW_BYTES + entry.payload.len()).sum::<usize>()
            + frames.iter().map(|frame| batch::FRAME_BYTES + frame.body.len()).sum::<usize>();
        let parts = &bytes[batch::rows_at(bytes.len() as u64)..][..parts];
        [&bytes[..batch::HEADER_BYTES], parts].concat()
    }

    fn two_files() -> Listing {
        let files = [("a", 6), ("b/c", 2)].map(|(name, bytes)| ListedFile { name: name.into(), bytes });
        Listing::new(files.into(), 4).unwrap()
    }

    fn snapshot_with_files() -> Vec<u8> {
        let mut file = encode_header(&FileHead::new(GROUP, &snapshot_head())).to_vec();
        let mut packer = Packer::new(two_files());
        loop {
            let (section, piece, is_last) = packer.next_piece(4, |extent| Ok(vec![7; extent.length].into())).unwrap();
            file.extend(encode_blocks(section, &piece));
            if is_last {
                return [file, encode_footer(0).into()].concat();
            }
        }
    }

    /// A backup of two groups, each preceded by an abandoned copy.
    pub(crate) fn backup() -> Vec<u8> {
        let mut head = BackupHead::new(ClusterId::new("demo").unwrap(), WallTime(9));
        head.release = "0.1.0".into();
        let mut writer = BackupWriter::new(head);
        for group in [GROUP, GroupId(GROUP.0 + 1)] {
            let blocks = encode_blocks(SnapshotSection::Host, b"state");
            let bytes = [encode_header(&FileHead::new(group, &snapshot_head())), blocks, encode_footer(5)].concat();
            let file = BackupFile { group, lineage: LINEAGE, bytes: bytes.len() as u64, crc: crc32c::crc32c(&bytes) };
            let (first, rest) = bytes.split_at(if group == GROUP { 30 } else { bytes.len() - 30 });

            writer.begin(BackupFile { crc: 0, ..file });
            writer.write(Bytes::copy_from_slice(first)).unwrap();
            writer.begin(file);
            [first, rest].iter().for_each(|piece| writer.write(Bytes::copy_from_slice(piece)).unwrap());
        }

        let (omitted, deleted) = (vec![GroupId(100)], vec![(GroupId(101), LINEAGE)]);
        writer.finish(AbsentGroups { omitted, deleted, unchecked: vec!["c:3".into()], ..Default::default() }).unwrap();
        writer.output.concat()
    }

    /// Named example inputs for each fuzz target.
    pub(crate) fn examples() -> Vec<(&'static str, String, Vec<u8>)> {
        let segment =
            |number, end| LiveSegment { number, nonce: [number as u8; 16], bytes: 65536, first_sequence: 1, end };
        let manifest = Manifest {
            format: Default::default(),
            release: "0.1.0".into(),
            cluster: ClusterId::new("demo").unwrap(),
            server: ServerId(1),
            is_witness: false,
            tombstones: Default::default(),
            identity: Identity([0x11; 16]),
            key: DirectoryKey::new([5; 32]),
            refused: None,
            accepted: 0,
            recovered: Vec::new(),
            promised: None,
            other_promises: Default::default(),
            segments: vec![segment(1, Some(8192)), segment(2, None)],
        };
        let refused = Some(Refused { reason: "a copy".to_owned(), incarnation: 4 });
        let refused = Manifest { refused, ..manifest.clone() };

        let mut log = ReplayedLog::default();
        for entry in entries() {
            log.state.group(GROUP).apply_entry(entry.index, entry.term, entry.kind, || entry.clone()).unwrap();
        }
        for control in controls() {
            log.state.apply(&control).unwrap();
        }
        let frames = log.state.frames();
        let checkpoint = [&(frames[0].len() as u32).to_le_bytes(), &frames[0][..], &frames[1]].concat();

        let head = FileHead::new(GROUP, &snapshot_head());
        let blocks =
            [(SnapshotSection::Sessions, "table"), (SnapshotSection::Host, "state"), (SnapshotSection::Host, "more")];
        let blocks = blocks.map(|(section, data)| encode_blocks(section, data.as_bytes()));
        let snapshot = [encode_header(&head), blocks.concat().into(), encode_footer(9)].concat();

        [
            ("manifest", "open", manifest.encode().to_vec()),
            ("manifest", "refused", refused.encode().to_vec()),
            ("batch", "entries", plain_batch(&entries(), &[])),
            ("batch", "all records", plain_batch(&entries(), &controls())),
            ("checkpoint", "one group", checkpoint),
            ("snapshot", "three blocks", snapshot),
            ("snapshot", "two files", snapshot_with_files()),
            ("backup", "two groups", backup()),
            ("listing", "two files", two_files().encode().to_vec()),
        ]
        .map(|(target, name, bytes)| (target, name.to_owned(), bytes))
        .into()
    }
}
