//! Keeps a group from starting empty on servers that a restore has left without its data.
//!
//! A restore *marks* each group that the backup omitted with a lineage record that no bootstrap entry follows. The
//! restored server refuses to bootstrap a marked group, and reports its marks on each new connection. It also reports
//! the groups that it has restored or recovered, because their usual servers may be empty.
//!
//! A server that receives a report stores the mark and reports it too, so that it outlives the restored server. It
//! never creates an empty group with that ID, but it does start the group, which may be running elsewhere by now. The
//! `start_empty_groups` setting overrides a mark, and the lineage of a bootstrap entry replaces it.

use crate::endpoint::Endpoint;
use crate::endpoint::bootstrap::stages::Bootstrap;
use crate::endpoint::multi::groups::Slot;
use crate::transport::{Peer, PeerMessage};
use crate::types::{ConnectionId, GroupId, ServerId, Time};

/// The number of marks above which reports are ignored, because a peer can cause one with just a few bytes.
const MAX_MARKS: usize = 16_384;

impl Endpoint {
    /// Resumes the bootstraps that were waiting for the `start_empty_groups` setting.
    pub(crate) fn bootstrap_allowed_groups(&mut self, now: Time) {
        let ids = self.shared.settings.start_empty_groups.clone();
        self.for_each(now, &ids, |group, cx| group.bootstrap.bootstrap_if_ready(cx));
    }

    /// Reports this server's marks on a new connection, even an accepted one, because a joining server is not dialed
    /// until it is added.
    pub(crate) fn report_omitted(&mut self, connection: ConnectionId) {
        // A restored or recovered group that has been started is listed in the handshake instead (`superseded.rs`).
        let restored = self.stored.iter().filter(|group| group.ends_with_recovery()).map(|group| group.log.group);
        for id in Vec::from_iter(self.shared.log.omitted.ids_from(GroupId(0)).chain(restored)) {
            self.shared.peers.send_on(connection, id, None, &PeerMessage::Omitted);
        }
    }

    /// Handles a peer's mark. As with a deletion, a server that is joining a group has to trust any peer.
    pub(crate) fn on_omitted(&mut self, now: Time, peer: &Peer, id: GroupId) {
        let lists_peer = |slot: &Slot| match &slot.group.bootstrap {
            Bootstrap::Bootstrapping(initial) => initial.members.iter().any(|member| member.id == peer.id),
            _ => slot.common.identity_of(peer.id) == Some(peer.identity),
        };
        if self.needs_mark(id) && (self.groups.joining() > 0 || self.groups.iter().any(lists_peer)) {
            self.mark_omitted(now, peer.id, id);
        }
    }

    /// Handles the handshake of a dialed server that runs a restored or recovered group, which this server lacks. Named
    /// servers need no mark, because they bootstrap a group only if no initial member has it.
    pub(super) fn on_recovered_elsewhere(&mut self, now: Time, from: ServerId, id: GroupId) {
        let is_joining = self.groups.get(id).is_some_and(|slot| matches!(slot.group.bootstrap, Bootstrap::Joining(_)));
        if self.needs_mark(id) && !is_joining && self.shared.settings.name.is_none() {
            self.mark_omitted(now, from, id);
        }
    }

    fn needs_mark(&self, id: GroupId) -> bool {
        let log = &self.shared.log;
        let is_known = log.omitted.contains(id) || log.storage.last_index(id) > 0;
        !is_known
            && !self.is_deleted(id)
            && !self.is_discarded(id)
            && id != GroupId(0)
            && log.omitted.count() < MAX_MARKS
    }

    fn mark_omitted(&mut self, now: Time, from: ServerId, id: GroupId) {
        self.shared.log.omitted.add_reported(&mut self.shared.log.storage, id);
        self.shared.peers.disown_to_all(id, &PeerMessage::Omitted, &mut self.shared.effects);
        self.with_group(now, id, |group, cx| group.bootstrap.on_omitted(cx, from));
    }
}
