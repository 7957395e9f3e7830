//! How a witness gets its groups. No host starts them: it continues those in its data directory, and joins each one that a peer
//! names.
//!
//! A witness knows no arguments of a bootstrap. It agrees to those that a full member names, and never makes the bootstrap entry.

use crate::endpoint::Endpoint;
use crate::endpoint::event::StartMode;
use crate::types::{GroupId, GroupSettings, Time};

/// The most groups that a witness has begun to join. A few bytes of a peer begin one.
const MOST_JOINING: usize = 16_384;

impl Endpoint {
    /// Whether this server is a witness.
    pub fn is_witness(&self) -> bool {
        self.shared.settings.is_witness
    }

    /// The first iteration of a witness ends.
    pub(crate) fn start_witness(&mut self, now: Time) {
        std::mem::take(&mut self.warnings).into_iter().for_each(|message| self.shared.warn(message));
        // A witness that has lost its directory must find the members: they dial only the one that it replaces.
        for address in self.shared.settings.other_initial_addresses() {
            self.shared.peers.know_contact(address, self.shared.random.u64(..));
        }
        let stored = self.recovered.values().filter(|group| group.bootstrap_entry.is_some());
        for id in Vec::from_iter(stored.map(|group| group.group)) {
            if let Err(reason) = self.start_group(now, id, StartMode::Restart, Default::default()) {
                self.shared.warn(format!("group {id} cannot start: {reason}"));
            }
            self.report_damage(now, id);
        }
    }

    /// A peer has named a group. If this server is a witness that lacks it, it joins.
    pub(crate) fn join_as_witness(&mut self, now: Time, id: GroupId) {
        if !self.shared.settings.is_witness || self.groups.joining() >= MOST_JOINING {
            return;
        }
        let is_stored = self.recovered.get(&id).is_some_and(|group| group.bootstrap_entry.is_some());
        if !is_stored && !self.is_started(id) && !self.is_deleted(id) {
            let named = self.named_bootstrap(id, GroupSettings::default());
            self.begin_joining(now, (id, Default::default()), self.shared.settings.other_initial_addresses(), named);
        }
    }
}
