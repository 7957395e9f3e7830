//! Requests for the leader's snapshot. A witness needs one when its log grows large, because it does not have a state
//! machine and cannot take snapshots. A diverged replica needs one to replace its state.
//!
//! As in a repair, the file is transferred alongside normal replication. A witness verifies the CRCs but never reads
//! the state in the file.

use super::Snapshots;
use crate::endpoint::context::Context;
use crate::endpoint::multi::snapshot_permits::Urgency;
use crate::raft::Raft;
use crate::transport::PeerMessage;
use crate::types::{Index, ServerId, Time};

/// The snapshot that this server is waiting for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Requested {
    /// The request is satisfied once the log begins after this entry, whether through a snapshot or a log start.
    through: Index,
    pub(super) ask_at: Time,
}

impl Snapshots {
    /// Starts requesting a snapshot of all committed entries. Returns false if that would not free any space, or if a
    /// snapshot is already in progress.
    pub(super) fn request(&mut self, cx: &Context<'_>) -> bool {
        let frees = |raft: &&Raft| raft.snapshot_limit() > raft.compacted_index();
        let Some(raft) = cx.common.raft().filter(frees).filter(|_| !self.is_in_progress()) else { return false };
        self.requested = Some(Requested { through: raft.snapshot_limit(), ask_at: cx.now });
        true
    }

    /// Starts requesting a snapshot that replaces the state of a suspended state machine, and stops sending this
    /// server's own snapshots.
    pub(crate) fn request_replacement(&mut self, cx: &mut Context<'_>) {
        self.sending.end(cx);
        let through = cx.common.raft().map(Raft::delivered_index);
        self.requested = through.map(|through| Requested { through, ask_at: cx.now });
    }

    /// Sends the request to the leader once per election timeout.
    pub(super) fn repeat_request(&mut self, cx: &mut Context<'_>) {
        let Some(raft) = cx.common.raft() else { return };
        self.requested.take_if(|requested| requested.through <= raft.compacted_index());
        let Some(requested) = self.requested.as_mut().filter(|requested| cx.now >= requested.ask_at) else { return };
        requested.ask_at = cx.now + cx.settings.election_timeout;
        if let Some(leader) = raft.leader().filter(|&leader| leader != cx.me()) {
            cx.send(leader, &PeerMessage::SnapshotRequest { through: requested.through });
        }
    }

    /// Handles a member's request for a snapshot that includes the entry at `through`. If this server has to take the
    /// snapshot first, it sends it once it is complete.
    pub(crate) fn on_request(&mut self, cx: &mut Context<'_>, from: ServerId, through: Index) {
        let Some(raft) = cx.common.raft().filter(|raft| raft.configuration().member(from).is_some()) else { return };
        if cx.log.storage.snapshot(cx.id()).is_some_and(|meta| meta.position.index >= through) {
            self.send_for_repair(cx, from);
        } else if raft.delivered_index() >= through {
            self.take(cx, Urgency::Urgent);
            self.requested_by = Some(from);
        }
    }
}
