//! Unloads a group from a running server, either because the application stopped it or because it was deleted
//! (`deletion.rs`).
//!
//! The group stops participating immediately, and its pending requests fail. It is unloaded (it *ends*) once its last
//! log record is durable and its disk reads have completed. At that point it has no work in flight, and a group that
//! was only stopped is in the same state as after opening the directory. The application can start it again in the same
//! way.

use crate::endpoint::Endpoint;
use crate::endpoint::event::{Effect, HostEvent};
use crate::endpoint::group::Group;
use crate::endpoint::requests::outcome::Outcome;
use crate::storage::RecoveredGroup;
use crate::stored::StoredGroup;
use crate::types::{GroupId, Time};

impl Endpoint {
    /// Unloads the stopped groups that have no outstanding disk work.
    pub(crate) fn end_groups(&mut self, now: Time) {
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
            let stops = cx.common.life.unload();
            cx.complete(stops, Outcome::GroupStopped);
        });

        self.forwarding.remove(&id);
        self.memory.forget(id);
        self.backlog.count(&mut self.groups, &self.shared, id);
        self.shared.peers.choose_again();

        let is_superseded = self.groups.get(id).is_some_and(|slot| slot.common.life.is_superseded());
        let bootstrapped = self.groups.remove(id).and_then(|common| common.bootstrapped);
        let Some(mut stored) = self.shared.log.storage.stored_group(id).filter(|_| !is_deleted) else { return };
        if stored.bootstrap_entry.is_none() {
            // The directories listed in an abandoned or discarded log no longer own their IDs, unless another group
            // says so.
            for member in bootstrapped.iter().flat_map(|group| &group.raft.configuration().members) {
                self.shared.peers.identities.unbind(member.id);
            }
            return self.for_each_group(now, Group::bind_members_again);
        }

        // Storage does not keep payloads in memory, so it does not know the log time and revision of the last entry.
        let raft = bootstrapped.as_ref().map(|group| &group.raft).filter(|raft| raft.last() == stored.last);
        let first = stored.bootstrap_entry.as_ref().filter(|first| first.position() == stored.last);
        let last = raft.map(|raft| (raft.last_log_time(), raft.last_revision()));
        let last = last.or(first.map(|first| (first.log_time, first.last_revision)));
        if let Some((last_log_time, last_revision)) = last {
            stored = RecoveredGroup { last_log_time, last_revision, ..stored };
        }

        let mut stored = StoredGroup::decode(&self.shared.log.storage, stored).expect("it has a bootstrap entry");
        // The record that says so may still be waiting for a write.
        if is_superseded {
            stored.supersede();
        }
        if last.is_none() {
            stored.require_reopen();
        }
        self.stored.0.insert(id, stored);
        self.placements.note_stop(id);
    }
}
