//! A witness has no state machine, and so takes no snapshot. When its log is long, it asks the leader for one.
//!
//! The file comes as one for a repair does, beside the entries. The witness checks its CRCs, and never reads the state in it.

use super::Snapshots;
use crate::endpoint::context::Context;
use crate::raft::Raft;
use crate::transport::PeerMessage;
use crate::types::{Index, ServerId, Time};

/// The snapshot that a witness waits for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Requested {
    /// The wait ends when the log begins behind this entry, also by a log start.
    through: Index,
    pub(super) ask_at: Time,
}

impl Snapshots {
    /// Begins to ask for a snapshot of all that is committed. Returns false if that would free nothing, or one is under way.
    pub(super) fn request(&mut self, cx: &Context<'_>) -> bool {
        let frees = |raft: &&Raft| raft.snapshot_limit() > raft.compacted_index();
        let Some(raft) = cx.common.raft().filter(frees).filter(|_| !self.is_under_way()) else { return false };
        self.requested = Some(Requested { through: raft.snapshot_limit(), ask_at: cx.now });
        true
    }

    /// Asks the leader, once in an election timeout.
    pub(super) fn repeat_request(&mut self, cx: &mut Context<'_>) {
        let Some(raft) = cx.common.raft() else { return };
        self.requested.take_if(|requested| requested.through <= raft.compacted_index());
        let Some(requested) = self.requested.as_mut().filter(|requested| cx.now >= requested.ask_at) else { return };
        requested.ask_at = cx.now + cx.settings.election_timeout;
        if let Some(leader) = raft.leader().filter(|&leader| leader != cx.me()) {
            cx.send(leader, &PeerMessage::SnapshotRequest { through: requested.through });
        }
    }

    /// A witness asks for a snapshot that includes an entry. If this server must take one first, it sends that when it has it.
    pub(crate) fn on_request(&mut self, cx: &mut Context<'_>, from: ServerId, through: Index) {
        let Some(raft) = cx.common.raft().filter(|raft| raft.configuration().is_witness(from)) else { return };
        if cx.log.storage.snapshot(cx.id()).is_some_and(|(meta, _)| meta.position.index >= through) {
            self.send_for_repair(cx, from);
        } else if raft.delivered_index() >= through {
            self.take(cx);
            self.requested_by = Some(from);
        }
    }
}
