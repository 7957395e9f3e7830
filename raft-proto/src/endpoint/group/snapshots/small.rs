//! Snapshots of small groups that are taken only for a backup, and stay in memory. Storing a snapshot takes several
//! syncs, which would dominate the backup of a thousand such groups.

use std::time::Duration;

use bytes::Bytes;

use super::Snapshots;
use crate::client::OperatorAnswer;
use crate::endpoint::context::Context;
use crate::storage::{SnapshotHead, encode_snapshot};
use crate::types::{Index, SnapshotSection, Time};

/// The largest state that is kept in memory.
const MAX_BYTES: u64 = 64 << 10;
/// A group with more log than this may have a large state, even if its last snapshot was small.
const MAX_LOG_BYTES: u64 = 4 << 20;
/// How long a snapshot waits to be read, and how long a failure to take one is remembered.
const KEPT_FOR: Duration = Duration::from_secs(5);

/// A group's snapshot in memory.
#[derive(Debug, Default)]
pub(super) enum Small {
    #[default]
    None,
    /// The application is producing it.
    Writing(Box<Draft>),
    Complete {
        index: Index,
        file: Bytes,
        crc: u32,
        until: Time,
    },
    /// The state was too large, or the application has failed.
    Failed {
        until: Time,
    },
}

#[derive(Debug)]
pub(super) struct Draft {
    head: SnapshotHead,
    chunks: Vec<(SnapshotSection, Bytes)>,
    bytes: u64,
}

impl Small {
    pub(super) fn begin(head: SnapshotHead) -> Self {
        Self::Writing(Box::new(Draft { head, chunks: Vec::new(), bytes: 0 }))
    }

    pub(super) fn is_writing(&self) -> bool {
        matches!(self, Self::Writing(_))
    }

    /// The last entry that the snapshot includes, or will include.
    pub(super) fn index(&self) -> Option<Index> {
        match self {
            Self::Writing(draft) => Some(draft.head.position.index),
            Self::Complete { index, .. } => Some(*index),
            Self::None | Self::Failed { .. } => None,
        }
    }

    /// Adds a chunk from the application. Afterward, the snapshot may be complete or may have failed.
    pub(super) fn add(&mut self, cx: &Context<'_>, section: SnapshotSection, chunk: Bytes, is_last: bool) {
        let Self::Writing(draft) = self else { return };
        draft.bytes += chunk.len() as u64;
        let is_state = matches!(section, SnapshotSection::Sessions | SnapshotSection::Host);
        if draft.bytes > MAX_BYTES || !is_state && !chunk.is_empty() {
            return self.fail(cx.now);
        }

        // The chunk may be a small part of a large buffer.
        draft.chunks.extend((!chunk.is_empty()).then(|| (section, Bytes::copy_from_slice(&chunk))));
        if is_last {
            let file = encode_snapshot(cx.id(), &draft.head, &draft.chunks);
            let (index, crc) = (draft.head.position.index, crc32c::crc32c(&file));
            *self = Self::Complete { index, file, crc, until: cx.now + KEPT_FOR };
        }
    }

    /// Gives up the snapshot that is being written, if any.
    pub(super) fn fail(&mut self, now: Time) {
        if self.is_writing() {
            *self = Self::Failed { until: now + KEPT_FOR };
        }
    }

    /// When [`Small::tick`] must be called next.
    pub(super) fn deadline(&self) -> Time {
        if let Self::Complete { until, .. } | Self::Failed { until } = self { *until } else { Time::NEVER }
    }

    pub(super) fn tick(&mut self, now: Time) {
        if now >= self.deadline() {
            *self = Self::None;
        }
    }
}

impl Snapshots {
    /// Whether the group's state is likely to fit in memory.
    pub(crate) fn may_be_small(&self, cx: &Context<'_>) -> bool {
        let has_failed = matches!(self.small, Small::Failed { .. });
        !has_failed && self.last_bytes <= MAX_BYTES && cx.log.storage.group_log_bytes(cx.id()) <= MAX_LOG_BYTES
    }

    /// Describes the snapshot in memory if it includes the entry at `through`.
    pub(super) fn hold_small(&self, cx: &Context<'_>, through: Index, flags: (bool, bool)) -> Option<OperatorAnswer> {
        let Small::Complete { index, ref file, crc, .. } = self.small else { return None };
        let (lineage, (is_disputed, is_unconfirmed)) = (cx.common.active()?.lineage, flags);
        (index >= through).then(|| OperatorAnswer::Held {
            lineage,
            bytes: file.len() as u64,
            crc,
            is_disputed,
            is_unconfirmed,
        })
    }

    /// Hands over the snapshot in memory, if this is a request for all of it.
    pub(crate) fn take_small(&mut self, (wanted, offset, bytes): (u32, u64, u32)) -> Option<Bytes> {
        let Small::Complete { ref file, crc, .. } = self.small else { return None };
        let file = (crc == wanted && offset == 0 && file.len() <= bytes as usize).then(|| file.clone())?;
        self.small = Small::None;
        Some(file)
    }

    /// Drops a complete snapshot in memory, because the state that it describes has been replaced.
    pub(crate) fn forget_small(&mut self) {
        if !self.small.is_writing() {
            self.small = Small::None;
        }
    }
}
