//! The names of the files that the log owns in a data directory.
//!
//! A file belongs to the log only if the log could have given it its whole name. Another program's file beside them,
//! such as `snapshot-of-monday.tar`, is neither damage nor ours to remove.

use crate::types::{FileName, GroupId, Index, Position, SnapshotMeta, Term};

/// The name of the manifest.
pub(crate) fn manifest_name() -> FileName {
    FileName("manifest".into())
}

/// The name under which the next manifest is written.
pub(crate) fn new_manifest_name() -> FileName {
    FileName("manifest.new".into())
}

/// The name of a live segment.
pub(crate) fn segment_name(number: u32) -> FileName {
    FileName(format!("segment-{number:010}"))
}

/// The name of a file that can become the next segment.
pub(crate) fn spare_name(number: u64) -> FileName {
    FileName(format!("spare-{number}"))
}

/// Tells the snapshots of one group apart. Two snapshots at the same position need not have the same bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct SnapshotKey {
    pub(crate) index: Index,
    pub(crate) term: Term,
    pub(crate) file_crc: u32,
}

impl From<&SnapshotMeta> for SnapshotKey {
    fn from(meta: &SnapshotMeta) -> Self {
        Self { index: meta.position.index, term: meta.position.term, file_crc: meta.file_crc }
    }
}

/// The name of a stored snapshot.
pub(crate) fn snapshot_name(group: GroupId, key: SnapshotKey) -> FileName {
    FileName(format!("snapshot-{group}-{}-{}-{:08x}", key.index, key.term, key.file_crc))
}

/// The name of a snapshot that this server's host is writing.
pub(crate) fn new_snapshot_name(incarnation: u64, attempt: u64) -> FileName {
    FileName(format!("snapshot-new-{incarnation}-{attempt}"))
}

/// The name of a snapshot that is being received. It identifies the snapshot, so that a restarted server can continue.
pub(crate) fn incoming_name(group: GroupId, meta: &SnapshotMeta) -> FileName {
    let Position { term, index } = meta.position;
    FileName(format!("incoming-{group}-{term}-{index}-{}-{:08x}", meta.file_bytes, meta.file_crc))
}

/// The snapshot that is received under this name: its group, and the last entry that it includes. `None` for the name of
/// another kind of file.
pub(crate) fn incoming(file: &FileName) -> Option<(GroupId, Index)> {
    let mut parts = file.0.strip_prefix("incoming-")?.split('-');
    let (group, _, index) = (parts.next()?, parts.next()?, parts.next()?);
    Some((GroupId(group.parse().ok()?), index.parse().ok()?))
}

/// Whether the log gives such a name.
pub fn is_ours(file: &FileName) -> bool {
    if *file == manifest_name() || *file == new_manifest_name() {
        return true;
    }
    let Some((kind, rest)) = file.0.split_once('-') else { return false };
    let parts: Vec<&str> = rest.split('-').collect();
    match (kind, &parts[..]) {
        ("segment", [number]) => number.parse().is_ok_and(|number| segment_name(number) == *file),
        ("spare", [number]) => number.parse().is_ok_and(|number| spare_name(number) == *file),
        ("snapshot", ["new", numbers @ ..]) => numbers.len() == 2 && are_numbers(numbers),
        ("snapshot", [numbers @ .., crc]) => numbers.len() == 3 && are_numbers(numbers) && is_crc(crc),
        ("incoming", [numbers @ .., crc]) => numbers.len() == 4 && are_numbers(numbers) && is_crc(crc),
        _ => false,
    }
}

/// Whether a file that [`is_ours`] is a segment.
pub(crate) fn is_segment(file: &FileName) -> bool {
    file.0.starts_with("segment-")
}

/// Whether a file that [`is_ours`] is a spare segment.
pub(crate) fn is_spare(file: &FileName) -> bool {
    file.0.starts_with("spare-")
}

/// Whether nothing ever refers to a file that [`is_ours`], so that it can be removed at any time.
pub(crate) fn is_scratch(file: &FileName) -> bool {
    is_spare(file) || file.0.starts_with("snapshot-new-")
}

/// Whether a file that [`is_ours`] is a snapshot, stored or being written by the host.
pub(crate) fn is_snapshot(file: &FileName) -> bool {
    file.0.starts_with("snapshot-")
}

fn are_numbers(parts: &[&str]) -> bool {
    parts.iter().all(|part| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit()))
}

fn is_crc(part: &str) -> bool {
    part.len() == 8 && part.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// The last entry and the CRC of a snapshot of this group, if this is the name of one.
pub fn snapshot_in(file: &FileName, group: GroupId) -> Option<(Index, u32)> {
    let (index, rest) = file.0.strip_prefix(&format!("snapshot-{group}-"))?.split_once('-')?;
    let (_term, crc) = rest.split_once('-').filter(|_| is_snapshot(file))?;
    Some((index.parse().ok()?, u32::from_str_radix(crc, 16).ok()?))
}
