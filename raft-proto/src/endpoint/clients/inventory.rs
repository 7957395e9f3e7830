//! Lists the groups in the data directory, whether or not they are started, so that a backup knows what it must cover.

use std::collections::BTreeSet;

use super::operators::GROUPS_PER_ANSWER;
use crate::client::{Inventory, Stored, StoredLog};
use crate::endpoint::Endpoint;
use crate::endpoint::bootstrap::bootstrap_entry::{BootstrapEntry, lineage_of};
use crate::endpoint::bootstrap::start::configurations_of;
use crate::storage::RecoveredGroup;
use crate::types::{GroupId, Member};

/// A page ends once it lists this many members, which limits its size.
const MEMBERS_PER_ANSWER: usize = 2048;

fn without_metadata(members: &[Member]) -> Vec<Member> {
    members.iter().map(|member| Member { metadata: Vec::new(), ..member.clone() }).collect()
}

/// Summarizes the log of a group that is not started. Returns `None` if the group is not bootstrapped.
fn unstarted_log(group: &RecoveredGroup) -> Option<StoredLog> {
    let entry = group.bootstrap_entry.as_ref()?;
    let configurations = BootstrapEntry::read(entry)
        .and_then(|payload| configurations_of(group.snapshot.as_ref(), &payload, &group.configurations));
    // A group is listed even if this release cannot decode its members.
    let members = configurations.unwrap_or_default().pop().map(|(_, last)| without_metadata(&last.members));

    let lineage = group.lineage.unwrap_or_else(|| lineage_of(entry));
    Some(StoredLog { lineage, last: group.last, is_running: false, members: members.unwrap_or_default() })
}

impl Endpoint {
    /// Returns the page that starts at `from`.
    pub(super) fn inventory(&self, from: GroupId) -> Inventory {
        // One more than fits on a page, to find where the next one starts.
        let (count, log) = (GROUPS_PER_ANSWER + 1, &self.shared.log);
        let mut ids = BTreeSet::new();
        ids.extend(self.groups.ids_from(from).take(count));
        ids.extend(self.recovered.range(from..).map(|(id, _)| *id).take(count));
        ids.extend(log.omitted.range(from..).take(count));
        ids.extend(log.storage.deleted_from(from, count));

        let (mut groups, mut members) = (Vec::new(), 0);
        while groups.len() < GROUPS_PER_ANSWER
            && members < MEMBERS_PER_ANSWER
            && let Some(id) = ids.pop_first()
        {
            let stored = self.stored(id);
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

        let log = match self.groups.get(id) {
            Some(slot) => slot.common.bootstrapped.as_ref().map(|group| StoredLog {
                lineage: group.lineage,
                last: group.raft.last(),
                is_running: slot.common.stopped.is_none(),
                members: without_metadata(&group.raft.configuration().members),
            }),
            None => self.recovered.get(&id).and_then(unstarted_log),
        };
        match log {
            Some(log) => Stored::Log(log),
            None if self.shared.log.omitted.contains(&id) => Stored::Omitted,
            None => Stored::Nothing,
        }
    }
}
