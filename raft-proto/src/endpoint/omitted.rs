//! Keeps a group from starting empty after the cluster was restored from a backup that omitted it.
//!
//! The restore *marks* the group with a lineage record that no bootstrap entry follows. The restored server refuses to
//! bootstrap a marked group, and reports its marks on each new connection. A server that receives a mark stores and
//! reports it too, so that it outlives the restored server. It never creates the group's bootstrap entry, but it does
//! start the group, which may be running elsewhere by now.
//!
//! The `start_empty_groups` setting overrides a mark, and the lineage of a bootstrap entry replaces it.

use std::collections::BTreeSet;

use super::Endpoint;
use super::event::StartMode;
use super::log::Log;
use super::settings::Settings;
use crate::storage::{Record, RecoveredGroup};
use crate::transport::{Peer, PeerMessage};
use crate::types::{ConnectionId, GroupId, Lineage, Time};

/// The mark that a restore writes.
pub(super) const RESTORED_MARK: Lineage = Lineage([0; 32]);
/// The mark that a peer reports, in a `Deleted` message, and that the receiver writes.
pub(super) const REPORTED_MARK: Lineage = Lineage([0xff; 32]);

/// The number of marks above which reports are ignored, because a peer can cause one with just a few bytes.
const MAX_MARKS: usize = 16_384;

/// Returns the marked groups in a data directory.
pub(super) fn marked(groups: &[RecoveredGroup]) -> BTreeSet<GroupId> {
    let is_marked = |group: &&RecoveredGroup| matches!(group.lineage, Some(RESTORED_MARK | REPORTED_MARK));
    groups.iter().filter(is_marked).map(|group| group.group).collect()
}

/// Checks that a group may be bootstrapped.
pub(super) fn check_bootstrap(log: &Log, settings: &Settings, id: GroupId) -> Result<(), String> {
    if !log.omitted.contains(&id) || settings.start_empty_groups.contains(&id) {
        return Ok(());
    }
    Err(format!(
        "the cluster was restored from a backup that omitted group {id}, so the group would start without its data. \
         Restore a backup that includes it, or join it if it still runs on other servers. To start it empty, set \
         start_empty_groups={id} on its members"
    ))
}

impl Endpoint {
    /// Checks that the application may start a group in this mode, if a restore has marked it in this directory.
    pub(super) fn check_omitted(&self, id: GroupId, mode: &StartMode) -> Result<(), String> {
        let is_restored = self.recovered.get(&id).is_some_and(|group| group.lineage == Some(RESTORED_MARK));
        if !is_restored || matches!(mode, StartMode::Join { .. }) {
            return Ok(());
        }
        check_bootstrap(&self.shared.log, &self.shared.settings, id)
    }

    /// Resumes the bootstraps that were waiting for the `start_empty_groups` setting.
    pub(super) fn bootstrap_allowed_groups(&mut self, now: Time) {
        let ids = self.shared.settings.start_empty_groups.clone();
        self.for_each(now, &ids, |group, cx| group.bootstrap.bootstrap_if_ready(cx));
    }

    /// Reports this server's marks on a new connection, even an accepted one, because a joining server is not dialed
    /// until it is added.
    pub(super) fn report_omitted(&mut self, connection: ConnectionId) {
        for &id in &self.shared.log.omitted {
            self.shared.peers.send_on(connection, id, None, &PeerMessage::Deleted(REPORTED_MARK));
        }
    }

    /// Handles a peer's mark. As with a deletion, a server that is joining a group has to trust any peer.
    pub(super) fn on_omitted(&mut self, now: Time, peer: &Peer, id: GroupId) {
        let log = &self.shared.log;
        let is_known = log.omitted.contains(&id) || log.storage.last_index(id) > 0 || self.is_deleted(id);
        if is_known || id == GroupId(0) || log.omitted.len() >= MAX_MARKS {
            return;
        }
        let is_member = self.groups.iter().any(|slot| slot.common.identity_of(peer.id) == Some(peer.identity));
        if !is_member && self.groups.joining() == 0 {
            return;
        }

        self.shared.log.omitted.insert(id);
        self.shared.log.storage.append(Record::Lineage { group: id, lineage: REPORTED_MARK });
        if let Err(reason) = check_bootstrap(&self.shared.log, &self.shared.settings, id) {
            self.with_group(now, id, |group, cx| group.bootstrap.on_refused(cx, peer.id, reason));
        }
    }
}
