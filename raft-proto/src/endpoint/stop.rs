//! How a group leaves a server that goes on: because the host stops it here, or because it is deleted (`deletion.rs`).
//!
//! The group takes no part from the first moment on, and its requests end. It *ends* when the log has made its last record durable,
//! and has ended its reads. Then nothing of it is under way, and a group that was only stopped is as an open of the directory would find
//! it. The host can start it again in the same way.

use super::Endpoint;
use super::event::{Effect, HostEvent};
use super::requests::outcome::Outcome;
use crate::storage::RecoveredGroup;
use crate::types::{GroupId, Time};

impl Endpoint {
    /// Ends the groups that wait for nothing any more.
    pub(super) fn end_groups(&mut self, now: Time) {
        while let Some(id) = self.shared.log.next_ended(self.shared.server.is_running()) {
            let is_deleted = self.is_deleted(id);
            if is_deleted && self.shared.log.storage.is_tombstone_durable(id) {
                self.shared.effects.push(Effect::HostEvent(HostEvent::Deleted { group: id }));
            }
            self.end_group(now, id, is_deleted);
        }
    }

    fn end_group(&mut self, now: Time, id: GroupId, is_deleted: bool) {
        let Some(status) = self.group_status(id).map(Box::new) else { return };
        self.with_group(now, id, |group, cx| {
            group.release(cx);
            cx.effects.push(Effect::Ended { group: id, status, is_deleted });
            let stops = std::mem::take(&mut cx.common.stops);
            cx.complete(stops, Outcome::GroupStopped);
        });
        self.forwarding.remove(&id);
        self.memory.forget(id);
        self.backlog.count(&mut self.groups, &self.shared, id);
        self.shared.peers.choose_again();
        let bootstrapped = self.groups.remove(id).and_then(|common| common.bootstrapped);
        let Some(mut stored) = self.shared.log.storage.stored_group(id).filter(|_| !is_deleted) else { return };
        // Storage has no payloads in memory, and with them goes the time and the revision of the last entry.
        match (bootstrapped.filter(|it| it.raft.last() == stored.last), stored.bootstrap_entry.clone()) {
            (Some(it), _) => {
                (stored.last_log_time, stored.last_revision) = (it.raft.last_log_time(), it.raft.last_revision())
            }
            (None, Some(first)) if first.position() == stored.last => {
                stored = RecoveredGroup { last_log_time: first.log_time, last_revision: first.last_revision, ..stored };
            }
            (None, _) => _ = self.unreliable.insert(id),
        }
        self.recovered.insert(id, stored);
    }
}
