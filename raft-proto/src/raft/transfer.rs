//! Leadership transfer (dissertation §3.10).
//!
//! The leader stops taking proposals and brings the log of the target up to its own. Then it sends `TimeoutNow`, and
//! the target campaigns at once. Its vote requests say why, so voters may grant them although the leader is alive.
//!
//! The leader aborts the transfer when the target does not answer for an election timeout, loses its vote, or does not
//! take over; when the deadline passes; and when an operator cancels it. It then leads as before: no log holds anything of
//! a transfer.

use std::cmp::Reverse;
use std::time::Duration;

use super::effect::TransferEnd;
use super::progress::Progress;
use super::replica::Replica;
use super::{Effect, Leader, Raft, RoleState, StepDown, quorum};
use crate::types::{FIRST_INDEX, Index, Message, ServerId, Term, Time};

/// After a failed transfer, a leader that should not lead waits for this many election timeouts before it tries again.
const TIMEOUTS_AFTER_FAILURE: u32 = 10;

/// So many election timeouts after the target was first told to campaign, the leader aborts the transfer. A disk that is
/// full or does not answer can keep the target from it.
const TIMEOUTS_TO_TAKE_OVER: u32 = 3;

/// A witness that leads steps down after so many failed transfers. The full voters may do better without it.
const TRANSFERS_OF_A_WITNESS: usize = 3;

/// A witness that leads gives the full voters so many election timeouts to show where their logs end.
const TIMEOUTS_OF_A_WITNESS: u32 = 3;

/// Why a leadership transfer was refused. Nothing has changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TransferRefusal {
    /// This server does not lead.
    #[error("this server does not lead the group")]
    NotLeader,
    /// Another transfer is in progress.
    #[error("a leadership transfer is in progress already")]
    InProgress,
    /// The target is the leader.
    #[error("server {0} leads already")]
    IsLeader(ServerId),
    /// The target has no vote.
    #[error("server {0} is no voter of the group")]
    NotVoter(ServerId),
    /// The target has no state machine.
    #[error("server {0} is a witness, and cannot serve requests: choose a full server")]
    Witness(ServerId),
    /// The target has not answered for an election timeout.
    #[error("server {0} has not answered for an election timeout: start it first, or choose another server")]
    Silent(ServerId),
    /// The target lost entries that it had acknowledged.
    #[error("server {0} lost entries that it had acknowledged, and cannot lead: replace it, or choose another server")]
    HasLostData(ServerId),
    /// No target was named, and no other voter has answered lately.
    #[error("no other voter has answered within an election timeout")]
    NoTarget,
    /// There is no transfer to cancel.
    #[error("no leadership transfer is in progress")]
    NothingToCancel,
}

/// A transfer in progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Transfer {
    /// The target: the server that is to lead.
    pub(super) to: ServerId,
    /// When the leader aborts it.
    pub(super) deadline: Time,
    /// Whether the target was sent `TimeoutNow` since the last heartbeat.
    pub(super) is_told: bool,
    /// When the target was first told.
    pub(super) told_at: Option<Time>,
}

impl Raft {
    /// Begins to transfer leadership to `to`, or to the best voter: the one of the highest priority, and of these the
    /// one with the longest log. Proposals are refused until the transfer ends. It is aborted after `abort_after`.
    pub fn transfer(
        &mut self,
        now: Time,
        to: Option<ServerId>,
        abort_after: Duration,
    ) -> Result<ServerId, TransferRefusal> {
        let (leader, replica) = self.leading().ok_or(TransferRefusal::NotLeader)?;
        if leader.transfer.is_some() {
            return Err(TransferRefusal::InProgress);
        }
        let to = match to {
            Some(to) if to == replica.id => return Err(TransferRefusal::IsLeader(to)),
            Some(to) if !replica.configuration().voters().any(|id| id == to) => {
                return Err(TransferRefusal::NotVoter(to));
            }
            Some(to) if replica.configuration().is_witness(to) => return Err(TransferRefusal::Witness(to)),
            Some(to) if !leader.is_heard(replica, now, to) => return Err(TransferRefusal::Silent(to)),
            Some(to) if leader.peers.get(&to).is_some_and(Progress::has_lost_data) => {
                return Err(TransferRefusal::HasLostData(to));
            }
            Some(to) => to,
            None => leader.best_successor(replica, now).ok_or(TransferRefusal::NoTarget)?,
        };
        leader.begin_transfer(replica, now, to, abort_after);
        Ok(to)
    }

    /// Cancels the transfer in progress, and takes proposals again. If the target has campaigned already, it may still
    /// win.
    pub fn cancel_transfer(&mut self, now: Time) -> Result<ServerId, TransferRefusal> {
        let (leader, replica) = self.leading().ok_or(TransferRefusal::NotLeader)?;
        let to = leader.transfer.ok_or(TransferRefusal::NothingToCancel)?.to;
        leader.end_transfer(replica, now, TransferEnd::Cancelled);
        Ok(to)
    }

    /// Steps down because the state of this server's state machine is not the majority's. `may_lead` says which other
    /// servers may lead. The best of them is told to campaign, if one holds the whole log.
    pub fn resign(&mut self, now: Time, may_lead: impl Fn(ServerId) -> bool) {
        let Some((leader, replica)) = self.leading() else { return };
        let is_ready = |id: &ServerId| may_lead(*id) && leader.has_whole_log(replica, *id);
        let successor = replica.other_full_voters().filter(is_ready).max_by_key(|&id| replica.priority_of(id));
        let outcome = Err(leader.leave_to(replica, successor));
        self.step_down_on_error(now, outcome);
    }

    /// A peer needs a snapshot, and this server has none that is intact. A witness cannot take one. If its log continues that of no
    /// full voter, it leaves to another witness, whose log may begin earlier.
    pub fn note_no_snapshot(&mut self, now: Time) {
        let Some((leader, replica)) = self.leading().filter(|(_, replica)| replica.options.is_witness) else { return };
        let is_early = now.since(leader.log_time_origin.1) < replica.options.election_timeout * TIMEOUTS_OF_A_WITNESS;
        let reaches = |id| leader.peers.get(&id).is_some_and(|peer| peer.counted() >= replica.compacted);
        let is_continued = |id| leader.is_heard(replica, now, id) && reaches(id);
        if is_early || replica.other_full_voters().any(is_continued) {
            return;
        }
        let is_able = |&id: &ServerId| replica.configuration().is_witness(id) && leader.has_whole_log(replica, id);
        let able = Vec::from_iter(replica.configuration().voters().filter(is_able));
        // With the term, each of them gets its turn.
        if let Some(&to) = able.get((replica.hard_state.term % able.len().max(1) as u64) as usize) {
            let outcome = Err(leader.leave_to(replica, Some(to)));
            self.step_down_on_error(now, outcome);
        }
    }

    /// The leader wants this server to lead: it campaigns at once, without pre-votes. If its disk is full or stuck, it
    /// does not answer, and the leader aborts the transfer.
    pub(super) fn on_timeout_now(&mut self, now: Time, from: ServerId, term: Term) {
        let is_from_leader = matches!(self.role, RoleState::Follower { leader: Some(leader) } if leader == from);
        if term == self.replica.hard_state.term && is_from_leader && self.may_campaign() && self.replica.can_write() {
            self.become_candidate(now, true);
        }
    }

    /// Learns whether this server has capacity for entries: on its disk, and before its state machine.
    pub fn note_capacity(&mut self, has_capacity: bool) {
        self.replica.has_capacity = has_capacity;
    }

    /// Learns whether this server's disk is stuck. A leader then makes way at once.
    pub fn note_stuck_disk(&mut self, now: Time, is_stuck: bool) {
        self.replica.is_disk_stuck = is_stuck;
        let Some((leader, replica)) = self.leading() else { return };
        let outcome = leader.check_disk(replica, now);
        self.step_down_on_error(now, outcome);
    }

    /// The target of the leadership transfer in progress.
    pub fn transferring_to(&self) -> Option<ServerId> {
        self.leadership()?.transfer.map(|transfer| transfer.to)
    }
}

impl Replica {
    /// The servers to which this one could transfer leadership.
    fn other_full_voters(&self) -> impl Iterator<Item = ServerId> + '_ {
        let configuration = self.configuration();
        configuration.voters().filter(|&id| id != self.id && !configuration.is_witness(id))
    }
}

impl Leader {
    /// Whether a peer acknowledged every entry of the leader's log.
    fn has_whole_log(&self, replica: &Replica, id: ServerId) -> bool {
        self.peers.get(&id).is_some_and(|peer| peer.counted() == replica.log.last().index)
    }

    /// The other full voters that answered within an election timeout and have at least the log through `through`. The one that
    /// should lead next is the first.
    fn successors(&self, replica: &Replica, now: Time, through: Index) -> Vec<ServerId> {
        let others = replica.other_full_voters().filter(|&id| self.is_heard(replica, now, id));
        let ranked = others.filter_map(|id| Some((replica.priority_of(id), self.peers.get(&id)?.counted(), id)));
        let mut ranked: Vec<_> = ranked.filter(|&(_, matched, _)| matched >= through).collect();
        ranked.sort_unstable_by_key(|&rank| Reverse(rank));
        ranked.into_iter().map(|(.., id)| id).collect()
    }

    /// The voter that should lead next. It is not the one that did not take over the last time, if there is another.
    fn best_successor(&self, replica: &Replica, now: Time) -> Option<ServerId> {
        let able = self.successors(replica, now, FIRST_INDEX);
        able.iter().find(|&&id| self.reluctant != Some(id)).or(able.first()).copied()
    }

    fn begin_transfer(&mut self, replica: &mut Replica, now: Time, to: ServerId, abort_after: Duration) {
        self.transfer = Some(Transfer { to, deadline: now + abort_after, is_told: false, told_at: None });
        self.advance_transfer(replica, now);
    }

    /// Aborts the transfer in progress.
    fn end_transfer(&mut self, replica: &mut Replica, now: Time, end: TransferEnd) {
        if let Some(Transfer { to, told_at, .. }) = self.transfer.take() {
            self.failed_transfers += 1;
            if told_at.is_some() && end == TransferEnd::TimedOut {
                self.reluctant = Some(to);
            }
            self.no_transfer_before = now + replica.options.election_timeout * TIMEOUTS_AFTER_FAILURE;
            replica.effects.push(Effect::TransferEnded { to, end });
        }
    }

    /// Why the transfer in progress must be aborted, if it must.
    fn transfer_failed(&self, replica: &Replica, now: Time, transfer: &Transfer) -> Option<TransferEnd> {
        let latest = replica.options.election_timeout * TIMEOUTS_TO_TAKE_OVER;
        if now >= transfer.deadline || transfer.told_at.is_some_and(|told_at| now >= told_at + latest) {
            Some(TransferEnd::TimedOut)
        } else if !replica.configuration().voters().any(|id| id == transfer.to) {
            Some(TransferEnd::NotVoter)
        } else {
            (!self.is_heard(replica, now, transfer.to)).then_some(TransferEnd::Silent)
        }
    }

    /// Tells the target to campaign as soon as it has the whole log, or aborts the transfer.
    pub(super) fn advance_transfer(&mut self, replica: &mut Replica, now: Time) {
        let Some(transfer) = self.transfer else { return };
        if let Some(end) = self.transfer_failed(replica, now, &transfer) {
            return self.end_transfer(replica, now, end);
        }
        if !transfer.is_told && self.has_whole_log(replica, transfer.to) {
            self.transfer = Some(Transfer { is_told: true, told_at: transfer.told_at.or(Some(now)), ..transfer });
            self.is_lease_void = true;
            replica.send(transfer.to, Message::TimeoutNow { term: replica.hard_state.term });
        }
    }

    /// Tells the target again with each heartbeat: the first message may be lost.
    pub(super) fn repeat_transfer(&mut self, replica: &mut Replica, now: Time) {
        if let Some(transfer) = &mut self.transfer {
            transfer.is_told = false;
            self.advance_transfer(replica, now);
        }
    }

    /// Transfers leadership if this server should not lead, as soon as another voter has caught up.
    ///
    /// - A server of priority 0 leads only while no voter of a higher priority can.
    /// - A server whose disk is full refuses proposals.
    /// - A server with damaged entries cannot send them to a peer.
    ///
    /// A voter whose disk is full does not take over, and this server does not know whose disk has capacity. So it tries one
    /// after the other, the best one first.
    pub(super) fn transfer_if_unfit(&mut self, replica: &mut Replica, now: Time) {
        let is_busy = self.transfer.is_some() || replica.configuration().change.is_some();
        let is_fit = replica.has_capacity && replica.damaged.is_empty() && replica.priority_of(replica.id) > 0;
        if is_fit || is_busy || replica.options.is_witness || now < self.no_transfer_before {
            return;
        }
        let mut able = self.successors(replica, now, replica.commit.max(FIRST_INDEX));
        let outranks = |id: &ServerId| replica.priority_of(*id) > 0;
        if replica.has_capacity || able.iter().any(outranks) {
            able.retain(outranks);
        }
        let successor = able.get(self.failed_transfers % able.len().max(1)).copied();
        if let Some(to) = successor {
            self.begin_transfer(replica, now, to, replica.options.election_timeout);
        }
    }

    /// A witness leads only to pass on its entries. It transfers leadership as soon as a full voter has them all.
    pub(super) fn transfer_from_witness(&mut self, replica: &mut Replica, now: Time) -> Result<(), StepDown> {
        if !replica.options.is_witness || self.transfer.is_some() {
            return Ok(());
        }
        if self.failed_transfers >= TRANSFERS_OF_A_WITNESS {
            return Err(StepDown);
        }
        let able = self.successors(replica, now, replica.log.last().index);
        if let Some(&to) = able.get(self.failed_transfers % able.len().max(1)) {
            self.begin_transfer(replica, now, to, replica.options.election_timeout);
        }
        Ok(())
    }

    /// With each heartbeat: transfers leadership to a voter with a higher priority that has kept up for the set time. A transfer delays
    /// proposals, so that time doubles with each one that fails.
    pub(super) fn return_leadership(&mut self, replica: &mut Replica, now: Time) {
        let Some(after) = replica.options.return_leadership_after else { return };
        let after = after.saturating_mul(1 << self.failed_transfers.min(6));
        let mut steady = Vec::new();
        for id in self.preferred(replica, now) {
            let is_current = self.transfer.is_none() && self.is_current(replica, now, id);
            let since = self.peers.get(&id).map(|peer| peer.steady_since.unwrap_or(now));
            steady.extend(since.filter(|_| is_current).map(|since| (id, since)));
        }
        for (id, peer) in &mut self.peers {
            peer.steady_since = steady.iter().find(|(of, _)| of == id).map(|&(_, since)| since);
        }
        let is_free = replica.configuration().change.is_none() && self.check_ready(replica).is_ok();
        if let Some(&(to, _)) = steady.iter().find(|(_, since)| is_free && now.since(*since) >= after) {
            self.begin_transfer(replica, now, to, replica.options.election_timeout);
        }
    }

    /// Whether [`Leader::return_leadership`] needs the heartbeats.
    pub(super) fn may_return_leadership(&self, replica: &Replica, now: Time) -> bool {
        replica.options.return_leadership_after.is_some() && !self.preferred(replica, now).is_empty()
    }

    /// The voters that answer and have a higher priority than this leader, the best one first.
    fn preferred(&self, replica: &Replica, now: Time) -> Vec<ServerId> {
        let outranks = |id: &ServerId| replica.priority_of(*id) > replica.priority_of(replica.id);
        if !replica.other_full_voters().any(|id| outranks(&id)) {
            return Vec::new();
        }
        self.successors(replica, now, FIRST_INDEX).into_iter().filter(outranks).collect()
    }

    /// A leader whose disk is stuck applies nothing, so its clients get no answers. It transfers leadership. If no voter
    /// takes over, it steps down, so that the others elect a leader. So does a leader that a damaged entry blocks, even the
    /// only voter: a leader takes no snapshot from a peer.
    pub(super) fn check_disk(&mut self, replica: &mut Replica, now: Time) -> Result<(), StepDown> {
        let is_alone = quorum::is_quorum(replica.configuration(), |id| id == replica.id);
        let is_stuck = (replica.is_disk_stuck && !is_alone) || replica.blocked_at().is_some();
        if !is_stuck || self.transfer.is_some() {
            return Ok(());
        }
        match self.best_successor(replica, now).filter(|_| now >= self.no_transfer_before) {
            Some(to) => {
                self.begin_transfer(replica, now, to, replica.options.election_timeout);
                Ok(())
            }
            None => Err(self.leave(replica, now)),
        }
    }

    /// Steps down because this server should not lead any more. The best successor is told to campaign. If it lacks entries
    /// that are on their way, the voter with the longest log is told, because the others would refuse the best one their
    /// votes.
    pub(super) fn leave(&self, replica: &mut Replica, now: Time) -> StepDown {
        let best = self.best_successor(replica, now).filter(|&id| self.has_whole_log(replica, id));
        let heard = replica.other_full_voters().filter(|&id| self.is_heard(replica, now, id));
        let longest = heard.max_by_key(|id| self.peers.get(id).map(|peer| peer.counted()));
        self.leave_to(replica, best.or(longest))
    }

    /// Steps down, and tells `successor` to campaign.
    fn leave_to(&self, replica: &mut Replica, successor: Option<ServerId>) -> StepDown {
        if let Some(to) = successor {
            replica.send(to, Message::TimeoutNow { term: replica.hard_state.term });
        }
        StepDown
    }
}
