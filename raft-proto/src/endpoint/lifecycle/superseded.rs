//! Keeps the servers that a recovery or restore left out from continuing as a second group.
//!
//! In each handshake that it accepts, a server lists its groups whose lineage an operator started. The list precedes
//! the identity checks, because a restored server fails them. A dialer that finds a later lineage at the address of a
//! member is *superseded*. It stops the group, and replaces the lineage in its log with [`Mark::Superseded`] so that
//! the group stays stopped while the recovered server is unreachable. Its entries and snapshots are kept, and can be
//! recovered in turn.
//!
//! Stopping the wrong group causes an outage, so nothing happens in case of doubt:
//!
//! - A lineage is later only if it has a later age ([`TERMS_PER_AGE`]), and revisions above those with which the other
//!   began (`types/log/beginning.rs`). Two recoveries from the same state usually have the same age.
//! - A recovery counts only once it has been started, and a bootstrap never does, because it can happen by accident.
//! - Only a server with a member's address and its name or ID is believed, so a restore can be tried out elsewhere.

use super::stored_groups::StoredGroups;
use crate::endpoint::Endpoint;
use crate::endpoint::event::Effect;
use crate::endpoint::life::StopCause;
use crate::endpoint::multi::groups::Slot;
use crate::endpoint::start_refusal::StartRefusal;
use crate::storage::Record;
use crate::stored::{Standing, StoredGroup, lineage_of};
use crate::transport::RecoveredLineage;
use crate::types::{
    Entry, Floor, GroupId, Lineage, Mark, Member, Revision, ServerId, Subject, TERMS_PER_AGE, Term, Time,
};

/// Returns the lineages in a data directory that began with a recovery or a restore, and have been started.
pub(crate) fn recovered_lineages(groups: &StoredGroups) -> Vec<RecoveredLineage> {
    let started = groups.iter().filter(|group| group.standing() == Standing::Startable && !group.ends_with_recovery());
    started.filter_map(recovered_lineage).collect()
}

fn recovered_lineage(group: &StoredGroup) -> Option<RecoveredLineage> {
    let (lineage, log) = (group.recovered_lineage()?, &group.log);
    Some(RecoveredLineage { group: log.group, lineage, term: log.last.term, revision: log.last_revision })
}

/// What a server stores of a group.
struct LocalCopy {
    lineage: Lineage,
    last_term: Term,
    /// The revision at which the lineage began, or its last one while that is unknown. The last one cannot be used in
    /// general, because an old group skips past the recovery's revisions when it elects a leader.
    began_by: Revision,
    /// The members of the latest configuration.
    members: Vec<Member>,
}

impl LocalCopy {
    fn precedes(&self, theirs: &RecoveredLineage) -> bool {
        let is_later_age = theirs.term / TERMS_PER_AGE > self.last_term / TERMS_PER_AGE;
        theirs.lineage != self.lineage && is_later_age && theirs.revision > self.began_by
    }
}

/// Returns the revision at which a lineage began, unless it began with a recovery or a restore.
fn original_beginning(bootstrap_entry: &Entry, lineage: Lineage) -> Option<Revision> {
    (lineage == lineage_of(bootstrap_entry)).then_some(bootstrap_entry.last_revision)
}

impl Endpoint {
    /// Lists a group from now on if it is about to start for the first time since its recovery or restore.
    pub(crate) fn announce_recovery(&mut self, group: &StoredGroup) {
        if let Some(lineage) = recovered_lineage(group).filter(|_| group.ends_with_recovery()) {
            self.shared.peers.add_recovered_lineage(lineage, &mut self.shared.effects);
        }
    }

    /// Handles the lineages that `sender` has listed at the address of server `dialed`.
    pub(crate) fn on_recoveries(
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
            let Some(own) = self.local_copy(theirs.group) else {
                self.on_recovered_elsewhere(now, dialed, theirs.group);
                continue;
            };
            // Until its log lists it, a joining server may have only the revisions from before its lineage began.
            let is_comparable = own.members.iter().any(is_own);
            let member = own.members.iter().find(|member| is_sender(member));
            if let Some(member) = member.filter(|_| is_comparable && own.precedes(theirs)) {
                let refusal = StartRefusal::Superseded(theirs.group);
                let reason = format!("{refusal}. The recovered group is on {sender} at {}", member.address);
                self.supersede(now, theirs.group, reason);
            }
        }
    }

    /// Describes a group that could still serve requests, now or after it is started. One that is below its floor is
    /// replaying old configurations, and cannot.
    fn local_copy(&self, id: GroupId) -> Option<LocalCopy> {
        if let Some(Slot { common, .. }) = self.groups.get(id) {
            let group =
                common.bootstrapped.as_ref().filter(|_| !common.life.is_unloading() && !common.life.is_superseded())?;
            if group.raft.is_below_floor() {
                return None;
            }
            let members = group.raft.configuration().members.clone();
            let (lineage, last_term) = (group.lineage, group.raft.last().term);
            let beginning =
                original_beginning(&group.bootstrap_entry, lineage).or(common.machine.beginning.of(lineage));
            let began_by = beginning.unwrap_or(group.raft.last_revision());
            return Some(LocalCopy { lineage, last_term, began_by, members });
        }

        let group = self.stored.get(id).filter(|group| group.standing() != Standing::NeedsReopen)?;
        let (lineage, last_term) = (group.lineage()?, group.log.last.term);
        let began_by = original_beginning(&group.bootstrap_entry, lineage).unwrap_or(group.log.last_revision);
        let is_below_floor = group.log.last < Floor::in_lineage(self.shared.log.storage.floor(id), lineage);
        (!is_below_floor).then(|| LocalCopy { lineage, last_term, began_by, members: group.members().to_vec() })
    }

    fn supersede(&mut self, now: Time, id: GroupId, reason: String) {
        if let Some(stored) = self.stored.0.get_mut(&id) {
            stored.supersede();
            self.shared.effects.push(Effect::Placed { group: id });
        }
        self.with_group(now, id, |group, cx| group.stop(cx, StopCause::Superseded(reason)));
        self.shared.log.storage.append(Record::mark(id, Mark::Superseded));
    }
}
