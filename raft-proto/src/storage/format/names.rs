//! The names of the files that the log owns in a data directory.
//!
//! A file belongs to the log only if the log could have generated its exact name. An unrelated file such as
//! `snapshot-of-monday.tar` is neither treated as corruption nor removed.

use crate::types::{FileName, GroupId, Index, Position, Reached, SnapshotMeta, Term};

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

/// Distinguishes the snapshots of a group. Two snapshots at the same position may have different contents.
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

/// The name of a snapshot that the local application is writing.
pub(crate) fn new_snapshot_name(incarnation: u64, attempt: u64) -> FileName {
    FileName(format!("snapshot-new-{incarnation}-{attempt}"))
}

/// The name of a snapshot that is being received. The name identifies the snapshot so that the transfer can resume
/// after a restart.
pub(crate) fn incoming_name(group: GroupId, meta: &SnapshotMeta) -> FileName {
    let Position { term, index } = meta.position;
    FileName(format!("incoming-{group}-{term}-{index}-{}-{:08x}", meta.file_bytes, meta.file_crc))
}

/// Parses the group and last included index from an incoming snapshot's file name. Returns `None` for other files.
pub(crate) fn incoming(file: &FileName) -> Option<(GroupId, Index)> {
    let mut parts = file.0.strip_prefix("incoming-")?.split('-');
    let (group, _, index) = (parts.next()?, parts.next()?, parts.next()?);
    Some((GroupId(group.parse().ok()?), index.parse().ok()?))
}

/// The name of a segment or snapshot in the history. `number` is its position in the queue, and `at_s` is when it was
/// retired, in seconds since 1970. An optional file is the first to be evicted.
pub(crate) fn retired_name(number: u64, at_s: u64, is_optional: bool, original: &FileName) -> FileName {
    FileName(format!("history-{number}-{at_s}-{}{}", if is_optional { OPTIONAL } else { "" }, original.0))
}

const OPTIONAL: &str = "optional-";

/// Whether a [`retired`] file is optional.
pub(crate) fn is_optional(file: &FileName) -> bool {
    file.0.splitn(4, '-').nth(3).is_some_and(|name| name.starts_with(OPTIONAL))
}

/// The inverse of [`retired_name`]. Returns `None` for other files.
pub(crate) fn retired(file: &FileName) -> Option<(u64, u64, FileName)> {
    let mut parts = file.0.strip_prefix("history-")?.splitn(3, '-');
    let (number, at_s) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    let name = parts.next()?;
    let original = FileName(name.strip_prefix(OPTIONAL).unwrap_or(name).into());
    let may_retire = (is_segment(&original) || stored_snapshot(&original).is_some()) && is_ours(&original);
    (may_retire && retired_name(number, at_s, is_optional(file), &original) == *file)
        .then_some((number, at_s, original))
}

/// Whether `file` is the name that `snapshot` has in the history. Only a snapshot's name identifies its contents.
pub fn is_retired_snapshot(file: &FileName, snapshot: &FileName) -> bool {
    stored_snapshot(snapshot).is_some() && retired(file).is_some_and(|(.., original)| original == *snapshot)
}

/// Parses the group and last included index from the name of a stored snapshot. Returns `None` for other files.
pub(crate) fn stored_snapshot(file: &FileName) -> Option<(GroupId, Index)> {
    let mut parts = file.0.strip_prefix("snapshot-")?.split('-');
    Some((GroupId(parts.next()?.parse().ok()?), parts.next()?.parse().ok()?))
}

/// The name of the empty file that records since when a sweep is owed, in seconds since 1970.
pub(crate) fn unswept_name(since_s: u64) -> FileName {
    FileName(format!("unswept-{since_s}"))
}

/// The inverse of [`unswept_name`]. Returns `None` for other files.
pub(crate) fn unswept_since(file: &FileName) -> Option<u64> {
    let since_s = file.0.strip_prefix("unswept-")?.parse().ok()?;
    (unswept_name(since_s) == *file).then_some(since_s)
}

/// The name of the mark of a group whose timers are paused.
pub(crate) fn paused_timers_mark_name(group: GroupId) -> FileName {
    FileName(format!("paused-timers-{group}"))
}

/// The inverse of [`paused_timers_mark_name`]. Returns `None` for other files.
pub(crate) fn paused_timers_mark(file: &FileName) -> Option<GroupId> {
    let group = GroupId(file.0.strip_prefix("paused-timers-")?.parse().ok()?);
    (paused_timers_mark_name(group) == *file).then_some(group)
}

/// The name of the mark of a replica that diverged at the check result with this index and revision.
pub(crate) fn divergence_mark_name(group: GroupId, at: Reached) -> FileName {
    FileName(format!("diverged-{group}-{}-{}", at.index, at.revision))
}

/// The inverse of [`divergence_mark_name`]. Returns `None` for other files.
pub(crate) fn divergence_mark(file: &FileName) -> Option<(GroupId, Reached)> {
    let mut numbers = file.0.strip_prefix("diverged-")?.split('-').map(|part| part.parse::<u64>().ok());
    let (group, at) = (GroupId(numbers.next()??), Reached { index: numbers.next()??, revision: numbers.next()?? });
    (divergence_mark_name(group, at) == *file).then_some((group, at))
}

/// Whether the log could have generated this file name.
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
        ("diverged", _) => divergence_mark(file).is_some(),
        ("history", _) => retired(file).is_some(),
        ("unswept", _) => unswept_since(file).is_some(),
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

/// Whether a file that [`is_ours`] is a scratch file, which is never referenced and can be removed at any time.
pub(crate) fn is_scratch(file: &FileName) -> bool {
    is_spare(file) || file.0.starts_with("snapshot-new-")
}

/// Whether a file that [`is_ours`] is a snapshot, either stored or still being written by the application.
pub(crate) fn is_snapshot(file: &FileName) -> bool {
    file.0.starts_with("snapshot-")
}

fn are_numbers(parts: &[&str]) -> bool {
    parts.iter().all(|part| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit()))
}

fn is_crc(part: &str) -> bool {
    part.len() == 8 && part.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}
