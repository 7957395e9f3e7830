//! Lists the groups in the data directory, whether or not they are started, so that a backup knows what it must cover.

use std::collections::BTreeSet;

use super::operators::GROUPS_PER_ANSWER;
use crate::client::{Inventory, Stored, StoredLog};
use crate::endpoint::Endpoint;
use crate::stored::StoredGroup;
use crate::types::{GroupId, Member};

/// A page ends once it lists this many members, which limits its size.
const MEMBERS_PER_ANSWER: usize = 2048;

fn without_metadata(members: &[Member]) -> Vec<Member> {
    members.iter().map(|member| Member { metadata: Vec::new(), ..member.clone() }).collect()
}

/// Summarizes the log of a group that is not started. It is listed even if this release cannot decode its members.
fn unstarted_log(group: &StoredGroup) -> StoredLog {
    let members = without_metadata(group.members());
    StoredLog { lineage: group.encoded_lineage(), last: group.log.last, is_running: false, members }
}

impl Endpoint {
    /// Returns the page that starts at `from`.
    pub(super) fn inventory(&self, from: GroupId, knows_moved: bool) -> Inventory {
        // One more than fits on a page, to find where the next one starts.
        let (count, log) = (GROUPS_PER_ANSWER + 1, &self.shared.log);
        let mut ids = BTreeSet::new();
        ids.extend(self.groups.ids_from(from).take(count));
        ids.extend(self.stored.ids_from(from).take(count));
        ids.extend(log.omitted.ids_from(from).take(count));
        ids.extend(log.storage.deleted_from(from, count));
        ids.extend(log.storage.group_ids().filter(|id| *id >= from && self.is_discarded(*id)).take(count));

        let (mut groups, mut members) = (Vec::new(), 0);
        while groups.len() < GROUPS_PER_ANSWER
            && members < MEMBERS_PER_ANSWER
            && let Some(id) = ids.pop_first()
        {
            let stored =
                Some(self.stored(id)).filter(|it| knows_moved || *it != Stored::Moved).unwrap_or(Stored::Nothing);
            if let Stored::Log(log) = &stored {
                members += log.members.len();
            }
            groups.push((id, stored));
        }

        let (server, is_witness) = (&self.shared.server, self.is_witness());
        Inventory { server: server.me.id, identity: server.identity, is_witness, groups, next: ids.pop_first() }
    }

    fn stored(&self, id: GroupId) -> Stored {
        if let Some(lineage) = self.shared.log.storage.tombstone(id) {
            return Stored::Deleted(lineage);
        }

        let storage = &self.shared.log.storage;
        if storage.floor(id).is_some() && storage.last_index(id) <= crate::types::FIRST_INDEX {
            return Stored::Moved;
        }

        let log = match self.groups.get(id) {
            Some(slot) => slot.common.bootstrapped.as_ref().map(|group| StoredLog {
                lineage: group.lineage,
                last: group.raft.last(),
                is_running: !slot.common.life.is_stopped(),
                members: without_metadata(&group.raft.configuration().members),
            }),
            None => self.stored.get(id).map(unstarted_log),
        };
        match log {
            Some(log) => Stored::Log(log),
            None if self.shared.log.omitted.contains(id) => Stored::Omitted,
            None => Stored::Nothing,
        }
    }
}
