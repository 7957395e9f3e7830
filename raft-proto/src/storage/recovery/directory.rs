//! Reads the manifest, segments and snapshots of a data directory when it is opened. This module never writes.
//!
//! Everything that was durable must be intact, except for batches that can be salvaged (`salvage.rs`). Otherwise
//! recovery rejects the directory without modifying it. Only the tail of the last segment may be torn, as determined by
//! `torn_or_damaged.rs`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::lost_names::{check_unlisted_segments, next_segment};
use super::replay::{ReplayedLog, SegmentEnd, Translate};
use super::salvage::patched;
use crate::storage::error::{corrupt, missing, undecodable};
use crate::storage::format::manifest::Manifest;
use crate::storage::format::names::{
    divergence_mark, incoming, is_ours, is_segment, is_snapshot, is_spare, manifest_name, new_manifest_name, retired,
    segment_name, snapshot_name, stored_snapshot, unswept_since,
};
use crate::storage::format::segment::{BLOCK_BYTES, PIECE_BYTES, read_header};
use crate::storage::format::stamps::are_all_tagged;
use crate::storage::format::state::State;
use crate::storage::{SnapshotError, SnapshotReader, StorageError, StorageOptions, TornTail};
use crate::types::{FileName, Mark, ReadFiles};

/// The result of reading a data directory.
#[derive(Debug)]
pub(crate) enum Directory {
    /// No server has used the directory yet. An interrupted creation may have left files in it.
    New { leftovers: Vec<FileName> },
    /// An existing server directory.
    Known(Box<Found>),
}

/// The contents of a directory that has a manifest.
#[derive(Debug)]
pub(crate) struct Found {
    pub(crate) manifest: Manifest,
    pub(crate) log: ReplayedLog,
    /// The end offset of the log in the last segment.
    pub(crate) end: u64,
    /// The torn writes after the end of the log, if any.
    pub(crate) torn_tail: Option<TornTail>,
    /// The bytes of the last segment that may not be durable yet, and their offset. They end at `end`.
    pub(crate) tail: (u64, Bytes),
    /// Files that can become the next segments, and their lengths.
    pub(crate) spares: Vec<(FileName, u64)>,
    /// Log files that are no longer referenced.
    pub(crate) leftovers: Vec<FileName>,
    /// Partially received snapshots and their current lengths. A leader may resume these transfers.
    pub(crate) incoming: Vec<(FileName, u64)>,
    /// The marks of diverged replicas.
    pub(crate) marks: Vec<FileName>,
    /// The files that are in the history or have yet to be retired, and their lengths. Snapshots precede segments.
    pub(crate) old: Vec<(FileName, u64)>,
    /// The files that record since when a sweep is owed.
    pub(crate) unswept: Vec<FileName>,
}

/// Reads the directory.
///
/// # Errors
/// Fails if the directory is corrupt, is marked as rejected or belongs to another server, or if a file cannot be read.
pub(crate) fn recover(files: &mut dyn ReadFiles, options: &StorageOptions) -> Result<Directory, StorageError> {
    let listed = list_ours(files)?;
    let Some(&length) = listed.get(&manifest_name()) else {
        return new_directory(files, &listed).map(|leftovers| Directory::New { leftovers });
    };

    let bytes = files.read(&manifest_name(), 0, length as usize)?;
    let mut manifest = Manifest::decode(&bytes)?;
    manifest.check_format(options.newest_format)?;
    check_owner(&manifest, options)?;
    if let Some(refused) = manifest.refused.as_ref().filter(|_| !options.ignores_refusal) {
        return Err(StorageError::Refused { reason: refused.reason.clone() });
    }
    let (log, end) = replay_segments(files, &listed, &mut manifest, &mut Ok)?;

    // Repeating the recovery requires the history, which a running server may remove at any time.
    let unfinished = log.state.groups.iter().find(|(_, state)| state.lineage == Some(Mark::RewindUnfinished.encode()));
    if let Some((&group, _)) = unfinished.filter(|_| !options.ignores_refusal) {
        return Err(StorageError::Unfinished { group });
    }

    let last = manifest.segments.last().expect("a segment was replayed");
    let SegmentEnd { offset: end, synced, torn_tail } = end;
    let tail = files.read(&segment_name(last.number), synced, (end - synced) as usize)?;
    let tail = patched(tail, last.number, synced, &log.patches);
    // The tail is about to be rewritten, so a block lost only in this second read must not overwrite the verified
    // block.
    if tail.len() as u64 != end - synced || !are_all_tagged(&tail) {
        return Err(corrupt(&segment_name(last.number), synced, "two reads of the segment returned different data"));
    }
    let tail = (synced, tail.into());

    check_complete(&log)?;
    check_snapshots(files, &log.state, &listed)?;
    let (old, listed): (Vec<_>, Vec<_>) = listed.into_iter().partition(|(file, _)| is_old(file, &manifest, &log.state));
    let (snapshots, segments): (Vec<_>, Vec<_>) = old.into_iter().partition(|(file, _)| is_snapshot(file));
    let old = [snapshots, segments].concat();

    let (spares, leftovers) = classify_unused_files(files, &manifest, &log.state, &listed, options);
    let unswept = listed.iter().map(|(file, _)| file).filter(|file| unswept_since(file).is_some()).cloned().collect();
    let marks = listed.iter().map(|(file, _)| file).filter(|file| divergence_mark(file).is_some()).cloned().collect();
    let is_incoming = |(file, _): &(FileName, u64)| incoming(file).is_some();
    let incoming = listed.into_iter().filter(is_incoming).collect();
    Ok(Directory::Known(Box::new(Found {
        manifest,
        log,
        end,
        torn_tail,
        tail,
        spares,
        leftovers,
        incoming,
        old,
        unswept,
        marks,
    })))
}

/// Replays the live segments, and adds the segments and tombstones that `manifest` does not list yet.
pub(in crate::storage) fn replay_segments(
    files: &mut dyn ReadFiles,
    listed: &BTreeMap<FileName, u64>,
    manifest: &mut Manifest,
    translate: Translate<'_>,
) -> Result<(ReplayedLog, SegmentEnd), StorageError> {
    if manifest.segments.is_empty() {
        return Err(corrupt(&manifest_name(), 0, "the manifest does not list any segments"));
    }

    // The disk reads ahead while the first segments are replayed.
    files.expect(&manifest.segments.iter().map(|live| segment_name(live.number)).collect::<Vec<_>>());
    let mut log = ReplayedLog::default();
    let mut end = SegmentEnd::default();
    let mut at = 0;
    while let Some(segment) = manifest.segments.get(at).cloned() {
        let file = segment_name(segment.number);
        let &length = listed.get(&file).ok_or_else(|| missing(&file, "this log segment is missing"))?;
        if length < segment.bytes {
            return Err(corrupt(&file, 0, "this log segment is too short"));
        }

        let is_last = at + 1 == manifest.segments.len();
        end = log.replay_segment((files, manifest.identity), &segment, (at == 0, is_last), translate)?;
        let log_end = (end.offset, log.next_sequence);
        if is_last && let Some(next) = next_segment(files, listed, manifest.identity, &segment, log_end)? {
            manifest.segments[at].end = Some(end.offset);
            manifest.segments.push(next);
        }
        at += 1;
    }

    for (group, lineage) in log.tombstones.drain(..) {
        manifest.tombstones.insert(group, lineage);
    }
    check_unlisted_segments(files, listed, manifest)?;
    Ok((log, end))
}

/// Whether a file is a dead segment or a superseded snapshot, whether or not it has been retired.
fn is_old(file: &FileName, manifest: &Manifest, state: &State) -> bool {
    let original = retired(file).map(|(_, _, original)| original);
    match stored_snapshot(original.as_ref().unwrap_or(file)) {
        Some((group, index)) => {
            state.groups.get(&group).is_some_and(|it| original.is_some() || index < it.outline.snapshot().index)
        }
        None => original.is_some() || is_segment(file) && *file < manifest.segments[0].file(),
    }
}

fn check_owner(manifest: &Manifest, options: &StorageOptions) -> Result<(), StorageError> {
    let foreign = |what, found: String, expected: String| Err(StorageError::Foreign { what, found, expected });
    if manifest.cluster != options.cluster {
        return foreign("cluster", manifest.cluster.to_string(), options.cluster.to_string());
    }
    if manifest.server != options.server {
        return foreign("server", manifest.server.to_string(), options.server.to_string());
    }
    if manifest.is_witness != options.is_witness {
        let kind = |is_witness| if is_witness { "witness" } else { "full server" };
        return foreign("a", kind(manifest.is_witness).into(), format!("a {}", kind(options.is_witness)));
    }
    Ok(())
}

/// Lists the files that belong to the log, with their lengths.
pub(in crate::storage) fn list_ours(files: &mut dyn ReadFiles) -> Result<BTreeMap<FileName, u64>, StorageError> {
    Ok(files.list()?.into_iter().filter(|(file, _)| is_ours(file)).collect())
}

/// Checks that a directory without a manifest is new, and returns any files left by an interrupted creation. Because
/// the manifest is durable before the first record is written, finding a record, a second segment or a snapshot proves
/// that the manifest was lost.
pub(super) fn new_directory(
    files: &mut dyn ReadFiles,
    listed: &BTreeMap<FileName, u64>,
) -> Result<Vec<FileName>, StorageError> {
    let lost =
        |file: &FileName| missing(&manifest_name(), &format!("the manifest is missing although {} exists", file.0));
    let mut leftovers = Vec::new();
    for (file, &length) in listed {
        if is_snapshot(file) || incoming(file).is_some() || retired(file).is_some() {
            return Err(lost(file));
        }
        if is_segment(file) {
            if *file != segment_name(1) || has_records(files, file, length)? {
                return Err(lost(file));
            }
            leftovers.push(file.clone());
        } else if is_spare(file)
            || *file == new_manifest_name()
            || unswept_since(file).is_some()
            || divergence_mark(file).is_some()
        {
            leftovers.push(file.clone());
        }
    }

    Ok(leftovers)
}

/// Whether the first segment holds a batch besides its checkpoint.
fn has_records(files: &mut dyn ReadFiles, file: &FileName, length: u64) -> Result<bool, StorageError> {
    let mut offset = 0;
    let mut batches = 0;
    while offset < length {
        let piece = files.read(file, offset, PIECE_BYTES)?;
        if piece.is_empty() {
            break;
        }
        for block in piece.chunks(BLOCK_BYTES as usize) {
            batches += usize::from(block.starts_with(b"raftbtch"));
        }
        offset += piece.len() as u64;
    }
    Ok(batches > 1)
}

/// Checks that every entry after its group's snapshot was found. A gap means that a segment was lost.
fn check_complete(log: &ReplayedLog) -> Result<(), StorageError> {
    for (group, state) in &log.state.groups {
        let (from, through) = (state.outline.snapshot().index + 1, state.outline.last());
        if from > through {
            continue;
        }
        let gap = log.locations.get(group).map_or(Some(from), |locations| locations.first_gap(from, through));
        if let Some(index) = gap {
            let what = format!("no live segment holds entry {index} of group {group}");
            return Err(corrupt(&manifest_name(), 0, what));
        }
    }
    Ok(())
}

/// Checks the file of every marked snapshot. The log no longer needs to hold the entries that such a snapshot includes.
fn check_snapshots(
    files: &mut dyn ReadFiles,
    state: &State,
    listed: &BTreeMap<FileName, u64>,
) -> Result<(), StorageError> {
    for (&group, state) in &state.groups {
        let Some(meta) = state.snapshot.as_ref().filter(|meta| meta.has_file()) else { continue };
        let file = snapshot_name(group, meta.into());
        let &length = listed.get(&file).ok_or_else(|| missing(&file, "this snapshot is missing"))?;
        if length != meta.file_bytes {
            return Err(corrupt(&file, 0, "this snapshot has the wrong length"));
        }

        let mut reader = SnapshotReader::new(group);
        let (mut offset, mut crc) = (0, 0);
        while offset < meta.file_bytes {
            let piece = files.read(&file, offset, PIECE_BYTES)?;
            if piece.is_empty() {
                break;
            }
            crc = crc32c::crc32c_append(crc, &piece);
            let length = piece.len() as u64;
            reader.push(piece).map_err(|error| match error {
                SnapshotError::Undecodable { what, .. } => undecodable(&file, offset, what),
                error => corrupt(&file, offset, error),
            })?;
            offset += length;
        }

        reader.finish().map_err(|error| corrupt(&file, offset, error))?;
        let found = reader.meta(offset, crc);
        if found.as_ref() != Some(meta) {
            return Err(corrupt(&file, 0, "this file does not match the snapshot that the log references"));
        }
    }
    Ok(())
}

/// Returns the usable spare files and the unreferenced files. A spare file without a header is unusable because it may
/// be only partly filled, and any zeros in it would look like corruption.
fn classify_unused_files(
    files: &mut dyn ReadFiles,
    manifest: &Manifest,
    state: &State,
    listed: &[(FileName, u64)],
    options: &StorageOptions,
) -> (Vec<(FileName, u64)>, Vec<FileName>) {
    let mut named = BTreeSet::new();
    named.extend(manifest.segments.iter().map(|live| segment_name(live.number)));
    named.extend(
        state.groups.iter().filter_map(|(&group, state)| Some(snapshot_name(group, state.snapshot.as_ref()?.into()))),
    );
    let (spare_bytes, max_spares) = (options.spare_bytes(manifest.largest_segment_bytes()), options.max_spares());

    let mut spares = Vec::new();
    let mut leftovers = Vec::new();
    for &(ref file, length) in listed {
        let mut is_filled = || {
            let header = files.read(file, 0, BLOCK_BYTES as usize).unwrap_or_default();
            read_header(&header, manifest.identity).is_some_and(|(_, filled)| filled == length)
        };
        if is_spare(file) && length == spare_bytes && spares.len() < max_spares && is_filled() {
            spares.push((file.clone(), length));
        } else if is_spare(file)
            || *file == new_manifest_name()
            || retired(file).is_some()
            || ((is_segment(file) || is_snapshot(file)) && !named.contains(file))
        {
            leftovers.push(file.clone());
        }
    }

    (spares, leftovers)
}
