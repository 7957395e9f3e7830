//! Keeps the servers that a recovery or restore left out from continuing as a second group.
//!
//! In each handshake that it accepts, a server lists its groups whose lineage an operator started. The list precedes
//! the identity checks, because a restored server fails them. A dialer that finds a later lineage at the address of a
//! member is *superseded*. It stops the group, and replaces the lineage in its log with [`Lineage::SUPERSEDED`] so that
//! the group stays stopped while the recovered server is unreachable. Its entries and snapshots are kept, and can be
//! recovered in turn.
//!
//! Stopping the wrong group causes an outage, so nothing happens in case of doubt:
//!
//! - A lineage is later only if it has a later age ([`TERMS_PER_AGE`]) as well as higher revisions
//!   (`types/log/beginning.rs`). Two recoveries from the same state usually have the same age.
//! - A recovery counts only once it has been started, and a bootstrap never does, because it can happen by accident.
//! - Only a server with a member's address and its name or ID is believed, so a restore can be tried out elsewhere.

use super::Endpoint;
use super::bootstrap::bootstrap_entry::{BootstrapEntry, lineage_of};
use super::bootstrap::start::configurations_of;
use super::multi::groups::Slot;
use crate::storage::{Record, RecoveredGroup, Storage};
use crate::transport::RecoveredLineage;
use crate::types::phrases::SUPERSEDED;
use crate::types::{EntryKind, GroupId, Lineage, Member, Revision, ServerId, Subject, TERMS_PER_AGE, Term, Time};

/// Returns the lineages in a data directory that began with a recovery or a restore, and have been started.
pub(super) fn recovered_lineages(storage: &Storage, groups: &[RecoveredGroup]) -> Vec<RecoveredLineage> {
    let started = groups.iter().filter(|group| storage.admits(group.group) && !ends_with_recovery(group));
    started.filter_map(recovered_lineage).collect()
}

fn recovered_lineage(group: &RecoveredGroup) -> Option<RecoveredLineage> {
    let original = lineage_of(group.bootstrap_entry.as_ref()?);
    let lineage = group.lineage.filter(|lineage| ![original, Lineage::SUPERSEDED].contains(lineage))?;
    Some(RecoveredLineage { group: group.group, lineage, term: group.last.term, revision: group.last_revision })
}

/// Whether a group has not had a leader since it was recovered or restored.
fn ends_with_recovery(group: &RecoveredGroup) -> bool {
    group.configurations.last().is_some_and(|last| last.kind == EntryKind::Recovery && last.position() == group.last)
}

/// Explains why a superseded group does not run.
pub(super) fn reason(group: GroupId) -> String {
    format!(
        "group {group} {SUPERSEDED}, which must not continue as a second group. Its data is unchanged. To rejoin, \
         replace this server with one that has an empty data directory. If the recovery was a mistake, see \"If old \
         servers return\" in docs/operating/disaster-recovery.md"
    )
}

/// What a server stores of a group.
struct LocalCopy {
    lineage: Lineage,
    last_term: Term,
    last_revision: Revision,
    /// The members of the latest configuration.
    members: Vec<Member>,
}

impl LocalCopy {
    fn precedes(&self, theirs: &RecoveredLineage) -> bool {
        let is_later_age = theirs.term / TERMS_PER_AGE > self.last_term / TERMS_PER_AGE;
        theirs.lineage != self.lineage && is_later_age && theirs.revision > self.last_revision
    }
}

impl Endpoint {
    /// Lists a group from now on if it is about to start for the first time since its recovery or restore.
    pub(super) fn announce_recovery(&mut self, group: &RecoveredGroup) {
        if let Some(lineage) = recovered_lineage(group).filter(|_| ends_with_recovery(group)) {
            self.shared.peers.add_recovered_lineage(lineage, &mut self.shared.effects);
        }
    }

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
            let member = own.members.iter().find(|member| is_sender(member));
            if let Some(member) = member.filter(|_| is_comparable && own.precedes(theirs)) {
                let reason =
                    format!("{}. The recovered group is on {sender} at {}", reason(theirs.group), member.address);
                self.supersede(now, theirs.group, reason);
            }
        }
    }

    /// Describes a group that could still serve requests, now or after it is started.
    fn local_copy(&self, id: GroupId) -> Option<LocalCopy> {
        if let Some(Slot { common, .. }) = self.groups.get(id) {
            let is_ending = common.is_deleted || !common.stops.is_empty();
            let group = common.bootstrapped.as_ref().filter(|_| !is_ending && !common.is_superseded)?;
            let members = group.raft.configuration().members.clone();
            let (last_term, last_revision) = (group.raft.last().term, group.raft.last_revision());
            return Some(LocalCopy { lineage: group.lineage, last_term, last_revision, members });
        }

        let group = self.recovered.get(&id).filter(|_| !self.unreliable.contains(&id))?;
        let lineage = group.lineage.filter(|lineage| *lineage != Lineage::SUPERSEDED)?;
        let payload = BootstrapEntry::read(group.bootstrap_entry.as_ref()?).ok()?;
        let (_, latest) = configurations_of(group.snapshot.as_ref(), &payload, &group.configurations).ok()?.pop()?;
        Some(LocalCopy {
            lineage,
            last_term: group.last.term,
            last_revision: group.last_revision,
            members: latest.members,
        })
    }

    fn supersede(&mut self, now: Time, id: GroupId, reason: String) {
        if let Some(stored) = self.recovered.get_mut(&id) {
            stored.lineage = Some(Lineage::SUPERSEDED);
        }
        self.with_group(now, id, |group, cx| {
            cx.common.is_superseded = true;
            group.stop(cx, reason);
        });
        self.shared.log.storage.append(Record::Lineage { group: id, lineage: Lineage::SUPERSEDED });
    }
}
