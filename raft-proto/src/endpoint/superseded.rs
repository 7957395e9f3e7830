//! Keeps the servers that a recovery or restore left out from continuing as a second group.
//!
//! In each handshake that it accepts, a server lists its groups whose lineage an operator started. The list precedes
//! the identity checks, because a restored server fails them. A later lineage has higher revisions
//! (`types/log/beginning.rs`), so a dialer that finds one at the address of a member knows that it is *superseded*. It
//! stops the group, and replaces the lineage in its log with [`Lineage::SUPERSEDED`] so that the group stays stopped
//! while the recovered server is unreachable. Its entries and snapshots are kept, and recovering the group there starts
//! a still later lineage.
//!
//! Only a server with a member's address and its name or ID is believed, so a recovery or restore that is tried out
//! elsewhere cannot stop the group. A bootstrap never supersedes anything, because empty servers can bootstrap by
//! accident.

use super::Endpoint;
use super::bootstrap::bootstrap_entry::{BootstrapEntry, lineage_of};
use super::bootstrap::start::configurations_of;
use super::multi::groups::Slot;
use crate::storage::{Record, RecoveredGroup, Storage};
use crate::transport::RecoveredLineage;
use crate::types::phrases::SUPERSEDED;
use crate::types::{GroupId, Lineage, Member, Revision, ServerId, Subject, Time};

/// Returns the lineages in a data directory that began with a recovery or a restore.
pub(super) fn recovered_lineages(storage: &Storage, groups: &[RecoveredGroup]) -> Vec<RecoveredLineage> {
    let recovered = |group: &RecoveredGroup| {
        let (original, lineage) = (lineage_of(group.bootstrap_entry.as_ref()?), group.lineage?);
        let is_recovered = lineage != original && lineage != Lineage::SUPERSEDED && storage.admits(group.group);
        is_recovered.then_some(RecoveredLineage { group: group.group, lineage, revision: group.last_revision })
    };
    groups.iter().filter_map(recovered).collect()
}

/// Explains why a superseded group does not run.
pub(super) fn reason(group: GroupId) -> String {
    format!(
        "group {group} {SUPERSEDED}, which must not continue as a second group. Its data is unchanged. To rejoin, \
         replace this server with one that has an empty data directory. To make this data the group's again, run \
         `raftctl inspect` on the directory. See docs/operating/disaster-recovery.md"
    )
}

/// What a server stores of a group.
struct LocalCopy {
    lineage: Lineage,
    last_revision: Revision,
    /// The members of the latest configuration.
    members: Vec<Member>,
}

impl Endpoint {
    /// Handles the lineages that `sender` has listed at the address of server `dialed`.
    pub(super) fn on_recoveries(
        &mut self,
        now: Time,
        (dialed, sender): (ServerId, Subject),
        lineages: &[RecoveredLineage],
    ) {
        // A witness does not serve requests, and has no application that could report the problem.
        if self.shared.settings.is_witness || !self.shared.server.is_running() {
            return;
        }

        let (own_id, own_identity) = (self.shared.server.me.id, self.shared.server.identity);
        let is_own = |member: &Member| (member.id, member.identity) == (own_id, own_identity);
        let is_sender = |member: &Member| member.id == dialed && Subject::of_server(member.id, member.name) == sender;

        for theirs in lineages {
            let Some(own) = self.local_copy(theirs.group) else { continue };
            // Until its log lists it, a joining server may have only the revisions from before its lineage began.
            let is_comparable = own.members.iter().any(is_own);
            let is_later = theirs.lineage != own.lineage && theirs.revision > own.last_revision;
            if is_comparable && is_later && own.members.iter().any(is_sender) {
                self.supersede(now, theirs.group);
            }
        }
    }

    /// Describes a group that could still serve requests, now or after it is started.
    fn local_copy(&self, id: GroupId) -> Option<LocalCopy> {
        if let Some(Slot { common, .. }) = self.groups.get(id) {
            let is_ending = common.is_deleted || !common.stops.is_empty();
            let group = common.bootstrapped.as_ref().filter(|_| !is_ending && !common.is_superseded)?;
            let members = group.raft.configuration().members.clone();
            return Some(LocalCopy { lineage: group.lineage, last_revision: group.raft.last_revision(), members });
        }

        let group = self.recovered.get(&id).filter(|_| !self.unreliable.contains(&id))?;
        let lineage = group.lineage.filter(|lineage| *lineage != Lineage::SUPERSEDED)?;
        let payload = BootstrapEntry::read(group.bootstrap_entry.as_ref()?).ok()?;
        let (_, latest) = configurations_of(group.snapshot.as_ref(), &payload, &group.configurations).ok()?.pop()?;
        Some(LocalCopy { lineage, last_revision: group.last_revision, members: latest.members })
    }

    fn supersede(&mut self, now: Time, id: GroupId) {
        if let Some(stored) = self.recovered.get_mut(&id) {
            stored.lineage = Some(Lineage::SUPERSEDED);
        }
        self.with_group(now, id, |group, cx| {
            cx.common.is_superseded = true;
            group.stop(cx, reason(id));
        });
        self.shared.log.storage.append(Record::Lineage { group: id, lineage: Lineage::SUPERSEDED });
    }
}
