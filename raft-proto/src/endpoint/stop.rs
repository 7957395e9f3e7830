//! Unloads a group from a running server, either because the application stopped it or because it was deleted
//! (`deletion.rs`).
//!
//! The group stops participating immediately, and its pending requests fail. It is unloaded (it *ends*) once its last
//! log record is durable and its disk reads have completed. At that point it has no work in flight, and a group that
//! was only stopped is in the same state as after opening the directory. The application can start it again in the same
//! way.

use super::Endpoint;
use super::event::{Effect, HostEvent};
use super::group::Group;
use super::requests::outcome::Outcome;
use crate::storage::RecoveredGroup;
use crate::types::{GroupId, Lineage, Time};

impl Endpoint {
    /// Unloads the stopped groups that have no outstanding disk work.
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

        let is_superseded = self.groups.get(id).is_some_and(|slot| slot.common.is_superseded);
        let bootstrapped = self.groups.remove(id).and_then(|common| common.bootstrapped);
        let Some(mut stored) = self.shared.log.storage.stored_group(id).filter(|_| !is_deleted) else { return };
        if stored.bootstrap_entry.is_none() {
            // The directories listed in an abandoned entry no longer own their IDs, unless another group says so.
            for member in bootstrapped.iter().flat_map(|group| &group.raft.configuration().members) {
                self.shared.peers.identities.unbind(member.id);
            }
            return self.for_each_group(now, Group::bind_members_again);
        }

        // The record that says so may still be waiting for a write.
        if is_superseded {
            stored.lineage = Some(Lineage::SUPERSEDED);
        }

        // Storage does not keep payloads in memory, so it does not know the log time and revision of the last entry.
        match (bootstrapped.filter(|it| it.raft.last() == stored.last), stored.bootstrap_entry.clone()) {
            (Some(group), _) => {
                (stored.last_log_time, stored.last_revision) = (group.raft.last_log_time(), group.raft.last_revision())
            }
            (None, Some(first)) if first.position() == stored.last => {
                stored = RecoveredGroup { last_log_time: first.log_time, last_revision: first.last_revision, ..stored };
            }
            (None, Some(_)) => _ = self.unreliable.insert(id),
            (None, None) => {}
        }
        self.recovered.insert(id, stored);
    }
}
