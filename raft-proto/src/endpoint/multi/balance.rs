//! Balances the leadership of many groups across the servers. Without balancing, a restarted server would not regain
//! leadership of any group.
//!
//! Each server reports in its heartbeats how many groups it leads and how many it could lead. A server that exceeds its
//! share by 10% transfers leadership, one group at a time, to a less loaded voter of equal or higher priority. It
//! prefers quiescent groups because a transfer delays proposals.

use super::groups::{Groups, Slot};
use crate::endpoint::context::Shared;
use crate::transport::Load;
use crate::types::{GroupId, Priority, ServerId, Time};

/// The number of election timeouts for which a peer must be present before it is given a group, because it may still be
/// recovering or may fail again. This server also waits this long after a failed transfer.
const TIMEOUTS_TO_SETTLE: u32 = 10;

/// The maximum number of groups examined for one transfer.
const MAX_CANDIDATES: usize = 64;

/// The state of this server's automatic leadership transfers.
#[derive(Debug, Default)]
pub(crate) struct Balance {
    /// The group whose leadership is being transferred.
    transferring: Option<GroupId>,
    /// The number of groups that this server led at the last check.
    leads: u32,
    /// The group ID at which the search resumes.
    next: u64,
    /// No transfer starts before this time. A timer is not needed, because heartbeats wake the server often enough.
    pause_until: Time,
}

impl Balance {
    /// Starts the next transfer if the previous one has finished and this server leads too many groups.
    pub(crate) fn advance(&mut self, now: Time, groups: &mut Groups, shared: &mut Shared) {
        let settings = &shared.settings;
        if !settings.balance_leaders || (groups.load().votes as usize) < settings.many_groups {
            return;
        }

        let (timeout, settling) = (settings.election_timeout, settings.election_timeout * TIMEOUTS_TO_SETTLE);
        match self.transferring.and_then(|id| groups.raft(id)) {
            Some(raft) if raft.transferring_to().is_some() => return,
            Some(raft) if raft.is_leader() => self.pause_until = now + settling,
            _ => {}
        }

        // Peer loads are only as recent as their last heartbeats, so pause to avoid handing a newly acquired group
        // straight back.
        if std::mem::replace(&mut self.leads, groups.load().leads) < self.leads {
            self.pause_until = self.pause_until.max(now + timeout);
        }

        // This server's load reflects a transfer only after the iteration in which the transfer finished.
        if self.transferring.take().is_some() || now < self.pause_until {
            return;
        }

        let settled = shared.peers.loads().filter(|&(_, since, _)| now >= since + settling);
        let targets = targets(groups.load(), settled.map(|(id, _, load)| (id, load)).collect());
        let (chosen, later) = (self.choose(groups, &targets), now.next_multiple(settings.heartbeat_interval));
        if let Some((id, to)) = chosen
            && let Some((_, cx)) = groups.enter(shared, now, id)
            && let Some(Ok(_)) = cx.common.run(|raft| raft.transfer(now, Some(to), timeout))
        {
            cx.counts.rare.leaders_balanced += 1;
            self.transferring = Some(id);
        } else {
            self.pause_until = later;
        }
    }

    /// Chooses a group and a target that can take over its leadership.
    fn choose(&mut self, groups: &Groups, targets: &[ServerId]) -> Option<(GroupId, ServerId)> {
        targets.first()?;
        let ids = groups.ids_from(GroupId(self.next)).chain(groups.ids_from(GroupId(0)));
        let mut chosen = None;
        for slot in ids.take(MAX_CANDIDATES).filter_map(|id| groups.get(id)) {
            self.next = slot.common.id.0.wrapping_add(1);
            if let Some(&to) = targets.iter().find(|&&to| can_take(slot, to)) {
                chosen = Some((slot.common.id, to));
                if slot.is_quiescent() {
                    break;
                }
            }
        }
        chosen
    }
}

/// Returns the peers that should take over a group from a server with load `own`, least loaded first.
fn targets(own: Load, mut peers: Vec<(ServerId, Load)>) -> Vec<ServerId> {
    let part = |load: Load, more: f64| (f64::from(load.leads) + more) / f64::from(load.votes);
    let sum = |of: fn(Load) -> u32| peers.iter().map(|peer| peer.1).chain([own]).map(of).map(f64::from).sum::<f64>();
    let share = sum(|load| load.leads) / sum(|load| load.votes);
    // The peer must not end up more loaded than this server, or it would transfer the group back.
    peers.retain(|&(_, load)| part(own, 0.0) > 1.1 * share && part(load, 1.0) <= part(own, -1.0));
    peers.sort_by(|a, b| part(a.1, 0.0).total_cmp(&part(b.1, 0.0)));
    peers.into_iter().map(|(id, _)| id).collect()
}

/// Returns whether this server leads the group and can transfer its leadership to `to` now.
fn can_take(slot: &Slot, to: ServerId) -> bool {
    let Some(raft) = slot.common.raft().filter(|raft| raft.transferring_to().is_none()) else { return false };
    let configuration = raft.configuration();
    let priority = |id| configuration.member(id).map_or(Priority::LAST, |member| member.priority);
    raft.matched(to).is_some_and(|matched| matched >= raft.commit_index())
        && raft.is_as_fit(to)
        && configuration.change.is_none()
        && slot.group.membership.awaited().next().is_none()
        && !configuration.members.iter().any(|member| raft.is_sending_snapshot(member.id))
        && configuration.is_voter(to)
        && !configuration.is_witness(to)
        && priority(to) >= priority(raft.id()).max(Priority::DEFAULT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_never_handed_straight_back() {
        let loads = || (1..=12).flat_map(|votes| (0..=votes).map(move |leads| Load { leads, votes }));
        for (own, peer) in loads().flat_map(|own| loads().map(move |peer| (own, peer))) {
            if !targets(own, vec![(ServerId(2), peer)]).is_empty() {
                let (own, peer) = (Load { leads: own.leads - 1, ..own }, Load { leads: peer.leads + 1, ..peer });
                assert_eq!(targets(peer, vec![(ServerId(1), own)]), [], "{own:?} and {peer:?}");
            }
        }
    }
}
