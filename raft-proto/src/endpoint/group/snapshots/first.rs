//! Stores the first snapshot of a group that starts from existing data (`bootstrap/adoption.rs`).
//!
//! It is written like any local snapshot, while the state machine is at the bootstrap entry. It is then installed like
//! a snapshot from a leader, because it ends after the log does.

use super::Snapshots;
use crate::endpoint::context::Context;
use crate::endpoint::multi::snapshot_permits::Urgency;
use crate::storage::SnapshotHead;
use crate::types::{FIRST_SNAPSHOT, FileName, FirstState, SnapshotMeta};

/// Turns the head of a snapshot at the bootstrap entry into the head of the first snapshot.
pub(super) fn head(head: SnapshotHead, state: FirstState) -> SnapshotHead {
    let log_time = if let FirstState::Backup { log_time, .. } = state { log_time } else { head.log_time };
    SnapshotHead { position: FIRST_SNAPSHOT, log_time, ..head }
}

impl Snapshots {
    /// Starts the first snapshot if this server has to provide it.
    pub(super) fn take_first(&mut self, cx: &mut Context<'_>) {
        if cx.common.state_to_store(cx.me()).is_some() {
            self.take(cx, Urgency::Urgent);
        }
    }

    /// Called when the file of the first snapshot is complete.
    pub(crate) fn on_first_taken(&mut self, cx: &mut Context<'_>, meta: SnapshotMeta, file: FileName) {
        let (now, revision, file_bytes) = (cx.now, meta.last_revision, meta.file_bytes);
        if !self.taking.finish_writing() || cx.common.run(|raft| raft.install_first_snapshot(now, meta)).is_none() {
            return;
        }

        (self.first_file, self.last_bytes) = (Some(file), file_bytes);
        cx.common.machine.is_restoring = true;
        if cx.common.offer == Some(FirstState::Application) {
            // The state machine already has this state, so only the sessions are restored.
            cx.common.machine.included = revision;
        }
    }
}
