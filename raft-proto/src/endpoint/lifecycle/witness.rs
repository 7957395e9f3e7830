//! How a witness acquires its groups. There is no application to start them, so the witness resumes the groups in its
//! data directory and joins every group that a peer mentions.
//!
//! A witness does not have bootstrap arguments. It agrees to those sent by a full member and never creates the
//! bootstrap entry.

use crate::endpoint::Endpoint;
use crate::endpoint::event::StartMode;
use crate::endpoint::multi::groups::Slot;
use crate::types::{GroupId, GroupSettings, Time};

/// The maximum number of groups that a witness can be joining at a time. The limit is needed because a peer can trigger
/// a join with just a few bytes.
const MAX_JOINING_GROUPS: usize = 16_384;

impl Endpoint {
    /// Returns whether this server is a witness.
    pub fn is_witness(&self) -> bool {
        self.shared.settings.is_witness
    }

    /// Explains why this witness cannot vote in any group until an operator intervenes. Waiting for a first group or
    /// for other members is not such a problem. May visit every group.
    pub fn witness_problem(&self) -> Option<String> {
        let (mut ended, mut is_waiting) = (None, false);
        for Slot { common, .. } in self.groups.iter() {
            if common.life.is_stopped() || common.raft().is_some_and(|raft| raft.removed().is_some()) {
                ended = Some(common);
            } else if common.leader().is_some() {
                return None;
            } else {
                is_waiting = true;
            }
        }

        let Some(group) = ended.filter(|_| !is_waiting) else {
            return self.shared.peers.rejection().map(|reason| format!("the other members reject it: {reason}"));
        };
        Some(match group.life.cause() {
            Some(reason) => format!("group {} has stopped on it: {reason}", group.id),
            None => format!("it was removed from group {} or replaced. To use it again, add it", group.id),
        })
    }

    /// Starts a witness's groups at the end of its first iteration.
    pub(crate) fn start_witness(&mut self, now: Time) {
        for message in std::mem::take(&mut self.warnings) {
            self.shared.warn(message);
        }

        for id in Vec::from_iter(self.stored.ids_from(GroupId(0))) {
            if let Err(reason) = self.start_group(now, id, StartMode::Restart, Default::default()) {
                self.shared.warn(format!("group {id} cannot start: {reason}"));
            }
            self.report_damage(now, id);
        }
    }

    /// Joins a group that a peer has mentioned, if this server is a witness that does not have it.
    pub(crate) fn join_as_witness(&mut self, now: Time, id: GroupId) {
        if !self.shared.settings.is_witness || self.groups.joining() >= MAX_JOINING_GROUPS {
            return;
        }
        let is_gone = self.is_deleted(id) || self.shared.log.storage.is_discarding(id);
        if self.stored.get(id).is_none() && !self.is_started(id) && !is_gone {
            let named = self.named_bootstrap(id, GroupSettings::default(), &[]);
            self.begin_joining(
                now,
                (id, Default::default(), None),
                self.shared.settings.other_initial_addresses(),
                named,
            );
        }
    }
}
