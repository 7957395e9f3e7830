//! Spreads the leaders of many groups over the servers. A server that comes back leads nothing, and would stay so.
//!
//! Servers tell each other in their heartbeats how many groups they lead, and how many they could. A server that leads a tenth
//! more than its share transfers leadership, one group at a time, to a voter that leads less and has no lower priority.
//! It prefers quiescent groups, because a transfer delays proposals.

use super::groups::{Groups, Slot};
use crate::endpoint::context::Shared;
use crate::transport::Load;
use crate::types::{GroupId, ServerId, Time};

/// A peer must be present for so many election timeouts before it gets a group: it may still recover, or fail again. This
/// server waits as long after a transfer has failed.
const TIMEOUTS_TO_SETTLE: u32 = 10;

/// So many groups are looked at for one transfer.
const LOOKED_AT: usize = 64;

/// The transfers that this server makes by itself.
#[derive(Debug, Default)]
pub(crate) struct Balance {
    /// The group of the transfer in progress.
    transferring: Option<GroupId>,
    /// How many groups this server led at the last look.
    leads: u32,
    /// The search goes on at the group with this id.
    next: u64,
    /// No transfer begins before this time. Heartbeats wake the server often enough.
    pause_until: Time,
}

impl Balance {
    /// Begins the next transfer, if the last one is over and this server leads too many groups.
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
        // The loads of the peers are as old as their last heartbeats. A group that has just come must not go straight back.
        if std::mem::replace(&mut self.leads, groups.load().leads) < self.leads {
            self.pause_until = self.pause_until.max(now + timeout);
        }
        // The load of this server counts a transfer only after the iteration in which it has ended.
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

    /// A group that one of the targets can take, and that target.
    fn choose(&mut self, groups: &Groups, targets: &[ServerId]) -> Option<(GroupId, ServerId)> {
        targets.first()?;
        let ids = groups.ids_from(GroupId(self.next)).chain(groups.ids_from(GroupId(0)));
        let mut chosen = None;
        for slot in ids.take(LOOKED_AT).filter_map(|id| groups.get(id)) {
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

/// The peers that should get a group of a server with the load `own`, the least loaded one first.
fn targets(own: Load, mut peers: Vec<(ServerId, Load)>) -> Vec<ServerId> {
    let part = |load: Load, more: f64| (f64::from(load.leads) + more) / f64::from(load.votes);
    let sum = |of: fn(Load) -> u32| peers.iter().map(|peer| peer.1).chain([own]).map(of).map(f64::from).sum::<f64>();
    let share = sum(|load| load.leads) / sum(|load| load.votes);
    // The peer must not lead more than this server afterwards, or the group would come back.
    peers.retain(|&(_, load)| part(own, 0.0) > 1.1 * share && part(load, 1.0) <= part(own, -1.0));
    peers.sort_by(|a, b| part(a.1, 0.0).total_cmp(&part(b.1, 0.0)));
    peers.into_iter().map(|(id, _)| id).collect()
}

/// Whether this server leads a group, and may give it to a peer now.
fn can_take(slot: &Slot, to: ServerId) -> bool {
    let Some(raft) = slot.common.raft().filter(|raft| raft.transferring_to().is_none()) else { return false };
    let configuration = raft.configuration();
    let priority = |id| configuration.member(id).map_or(0, |member| member.priority);
    raft.matched(to).is_some_and(|matched| matched >= raft.commit_index())
        && configuration.change.is_none()
        && slot.group.membership.awaited().next().is_none()
        && !configuration.members.iter().any(|member| raft.is_sending_snapshot(member.id))
        && configuration.is_voter(to)
        && !configuration.is_witness(to)
        && priority(to) >= priority(raft.id()).max(1)
}
