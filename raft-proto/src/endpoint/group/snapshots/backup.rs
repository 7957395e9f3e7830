//! Prepares snapshots for backups, and retains them while they are read. The file is kept even after a newer snapshot
//! replaces it, but the log entries that follow it are not.

use std::time::Duration;

use super::{Snapshots, is_fit_to_send};
use crate::client::{OperatorAnswer, OperatorRequest};
use crate::endpoint::context::Context;
use crate::endpoint::log::ReadPurpose;
use crate::types::{Index, NotApplied, RequestId, SnapshotMeta, Time};

/// How long a snapshot is retained after it was last read.
const HELD_FOR: Duration = Duration::from_secs(60);

/// Maximum number of snapshots per group that are retained for backups. At the limit, the least recently read snapshot
/// is evicted.
const MAX_HELD: usize = 2;

/// A snapshot that is being read, and the time when its retention expires.
pub(super) type Held = (SnapshotMeta, Time);

/// The CRC of a snapshot, and the offset and length to read.
type Piece = (u32, u64, u32);

impl Snapshots {
    /// Retains the latest snapshot if it includes the entry at `through`. Otherwise, works toward such a snapshot and
    /// reports the progress.
    pub(crate) fn hold(
        &mut self,
        cx: &mut Context<'_>,
        through: Index,
        (is_disputed, is_unconfirmed): (bool, bool),
        is_small: bool,
    ) -> Result<OperatorAnswer, NotApplied> {
        cx.check_open()?;
        if is_small && let Some(held) = self.hold_small(cx, through, (is_disputed, is_unconfirmed)) {
            return Ok(held);
        }
        let (id, bootstrapped) = (cx.id(), cx.common.active().ok_or(NotApplied::Stopped)?);
        let (lineage, delivered) = (bootstrapped.lineage, bootstrapped.raft.delivered_index());

        let is_suitable = |meta: &&SnapshotMeta| meta.position.index >= through && is_fit_to_send(cx);
        match cx.log.storage.snapshot(id).filter(is_suitable).cloned() {
            Some(_) if cx.log.storage.is_checking_snapshot(id) => {}
            Some(meta) => {
                let answer = OperatorAnswer::Held {
                    lineage,
                    bytes: meta.file_bytes,
                    crc: meta.file_crc,
                    is_disputed,
                    is_unconfirmed,
                };
                self.keep_for_backup(cx.now, meta);
                return Ok(answer);
            }
            None => {
                cx.stall_reason().map_or(Ok(()), Err)?;
                self.take_for_backup(cx, delivered >= through, is_small)?;
            }
        }

        Ok(self.progress(cx, through))
    }

    /// Reports the progress toward a snapshot that includes the entry at `through`, without starting one.
    pub(crate) fn wait(&mut self, cx: &mut Context<'_>, through: Index) -> Result<OperatorAnswer, NotApplied> {
        self.take_for_backup(cx, false, false)?;
        Ok(self.progress(cx, through))
    }

    fn progress(&self, cx: &Context<'_>, through: Index) -> OperatorAnswer {
        // Applying entries counts as progress only until the state machine reaches the snapshot.
        let index = cx.common.machine.applied.index.min(self.taking.index().unwrap_or(through));
        OperatorAnswer::Preparing { index, bytes: cx.log.storage.snapshot_progress(cx.id()) }
    }

    /// Whether the state machine has reached `through`, and nothing is known to delay a snapshot.
    pub(crate) fn can_take(&self, cx: &Context<'_>, through: Index) -> bool {
        let machine = &cx.common.machine;
        machine.applied.index >= through && !machine.is_restoring && !self.is_in_progress() && !self.has_failed()
    }

    /// Whether the snapshot at `index` is being taken, or is the latest one and is intact.
    pub(crate) fn has_or_takes(&self, cx: &Context<'_>, index: Index, is_small: bool) -> bool {
        if is_small {
            return self.small.index() == Some(index);
        }
        let latest = cx.log.storage.snapshot(cx.id()).map_or(0, |meta| meta.position.index);
        (latest == index && is_fit_to_send(cx)) || (latest < index && self.taking.is_in_progress())
    }

    /// Reads a chunk of the snapshot with this CRC. Returns false if no such snapshot is retained.
    pub(crate) fn read_held(
        &mut self,
        cx: &mut Context<'_>,
        request_id: RequestId,
        (crc, offset, bytes): Piece,
    ) -> bool {
        let held = self.held.iter().find(|(meta, _)| meta.file_crc == crc && offset < meta.file_bytes);
        let Some((meta, _)) = held.cloned() else { return false };
        let length = (bytes as usize).min(OperatorRequest::PIECE_BYTES);
        cx.log.read_snapshot(ReadPurpose::Backup(request_id), cx.common.id, &meta, offset, length);
        self.keep_for_backup(cx.now, meta);
        true
    }

    fn keep_for_backup(&mut self, now: Time, meta: SnapshotMeta) {
        self.held.retain(|(other, _)| *other != meta);
        self.held.drain(..(self.held.len() + 1).saturating_sub(MAX_HELD));
        self.held.push((meta, now + HELD_FOR));
    }

    /// The superseded snapshots that backups still need. None are retained while the disk is full.
    pub(super) fn held_for_backups(&mut self, cx: &Context<'_>) -> impl Iterator<Item = SnapshotMeta> {
        self.held.retain(|(_, until)| cx.now < *until);
        let older =
            self.held.iter().filter(|(meta, _)| meta.position.index < self.recorded && cx.log.storage.has_capacity());
        older.map(|(meta, _)| meta.clone())
    }
}
