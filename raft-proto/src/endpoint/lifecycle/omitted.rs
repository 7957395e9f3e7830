//! Keeps a group from starting empty after the cluster was restored from a backup that omitted it.
//!
//! The restore *marks* the group with a lineage record that no bootstrap entry follows. The restored server refuses to
//! bootstrap a marked group, and reports its marks on each new connection. A server that receives a mark stores and
//! reports it too, so that it outlives the restored server. It never creates the group's bootstrap entry, but it does
//! start the group, which may be running elsewhere by now.
//!
//! The `start_empty_groups` setting overrides a mark, and the lineage of a bootstrap entry replaces it.

use crate::endpoint::Endpoint;
use crate::transport::{Peer, PeerMessage};
use crate::types::{ConnectionId, GroupId, Time};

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
        for id in self.shared.log.omitted.ids_from(GroupId(0)) {
            self.shared.peers.send_on(connection, id, None, &PeerMessage::Omitted);
        }
    }

    /// Handles a peer's mark. As with a deletion, a server that is joining a group has to trust any peer.
    pub(crate) fn on_omitted(&mut self, now: Time, peer: &Peer, id: GroupId) {
        let log = &self.shared.log;
        let is_known = log.omitted.contains(id) || log.storage.last_index(id) > 0 || self.is_deleted(id);
        if is_known || id == GroupId(0) || log.omitted.count() >= MAX_MARKS {
            return;
        }
        let is_member = self.groups.iter().any(|slot| slot.common.identity_of(peer.id) == Some(peer.identity));
        if !is_member && self.groups.joining() == 0 {
            return;
        }

        self.shared.log.omitted.add_reported(&mut self.shared.log.storage, id);
        if let Err(refusal) = self.shared.log.check_not_omitted(&self.shared.settings, id) {
            self.with_group(now, id, |group, cx| group.bootstrap.on_refused(cx, peer.id, refusal.to_string()));
        }
    }
}
