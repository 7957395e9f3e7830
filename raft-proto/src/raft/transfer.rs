//! Leadership transfer (dissertation §3.10).
//!
//! The leader stops accepting proposals and brings the target's log up to date. It then sends `TimeoutNow`, and the
//! target campaigns immediately. The target's vote requests are marked as a transfer, so voters may grant them even
//! though the leader is alive.
//!
//! The leader aborts the transfer if the deadline passes or an operator cancels it. It also aborts if the target is
//! unresponsive for an election timeout, is still not ready after an election timeout, stops being a voter, or fails to
//! take over. The leader then resumes normal operation; there is nothing to undo, because transfers are not recorded in
//! the log.

use std::cmp::Reverse;
use std::time::Duration;

use super::effect::TransferEnd;
use super::progress::Progress;
use super::replica::Replica;
use super::{Effect, Leader, Raft, RoleState, StepDown, quorum};
use crate::types::{FIRST_INDEX, Fitness, Index, Message, Priority, ServerId, Term, Time};

/// The number of election timeouts that an unfit leader waits before retrying a failed transfer.
const TIMEOUTS_AFTER_FAILURE: u32 = 10;

/// The number of election timeouts after the first `TimeoutNow` at which the transfer is aborted. A full or
/// unresponsive disk can prevent the target from taking over.
const TIMEOUTS_TO_TAKE_OVER: u32 = 3;

/// A witness leader steps down after this many failed transfers, because the full voters may do better without it.
const MAX_WITNESS_TRANSFERS: usize = 3;

/// The number of election timeouts that a witness leader waits to learn where the full voters' logs end.
const WITNESS_PROBE_TIMEOUTS: u32 = 3;

/// Why a leadership transfer was rejected. A rejected request has no effect.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TransferRefusal {
    /// This server is not the leader.
    #[error("this server is not the leader of the group")]
    NotLeader,
    /// Another transfer is in progress.
    #[error("a leadership transfer is already in progress")]
    InProgress,
    /// The target is the leader.
    #[error("server {0} is already the leader")]
    IsLeader(ServerId),
    /// The target is not a voter.
    #[error("server {0} is not a voter in the group")]
    NotVoter(ServerId),
    /// The target is a witness, which does not have a state machine.
    #[error("server {0} is a witness and cannot serve requests: choose a full server")]
    Witness(ServerId),
    /// The target has not responded for an election timeout.
    #[error("server {0} has not responded for an election timeout: start it first, or choose another server")]
    Silent(ServerId),
    /// The target lost entries that it had acknowledged.
    #[error("server {0} lost entries that it had acknowledged, and cannot lead: replace it, or choose another server")]
    HasLostData(ServerId),
    /// No target was specified, and no other voter has responded recently.
    #[error("no other voter has responded within an election timeout")]
    NoTarget,
    /// There is no transfer to cancel.
    #[error("no leadership transfer is in progress")]
    NothingToCancel,
}

/// A transfer in progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Transfer {
    /// The server that should become leader.
    pub(super) to: ServerId,
    /// When the leader aborts the transfer.
    pub(super) deadline: Time,
    /// Whether the caller requested the transfer. Its failure then does not delay the transfers that Raft needs.
    pub(super) is_requested: bool,
    /// If set, the target must report by this time that it is ready, and is not told to campaign until it has.
    pub(super) ready_by: Option<Time>,
    /// Whether the target was sent `TimeoutNow` since the last heartbeat.
    pub(super) is_notified: bool,
    /// When `TimeoutNow` was first sent.
    pub(super) notified_at: Option<Time>,
}

impl Transfer {
    fn new(to: ServerId, deadline: Time) -> Self {
        Self { to, deadline, is_requested: false, ready_by: None, is_notified: false, notified_at: None }
    }
}

impl Raft {
    /// Starts transferring leadership to `to`, and returns the target. If `to` is `None`, picks the fittest voter,
    /// breaking ties by priority and then by log length. Proposals are rejected until the transfer finishes, and the
    /// transfer is aborted after `abort_after`.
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

        // A target that cannot serve would only hand over again. Without a choice of target, the leader is about to
        // stop or is unready itself, so that any successor is better than none.
        let needs_ready_target = to.is_some() && replica.health.fitness != Fitness::Unready;
        let ready_by = needs_ready_target.then(|| now + replica.options.election_timeout);

        let to = match to {
            Some(to) if to == replica.id => return Err(TransferRefusal::IsLeader(to)),
            Some(to) if !replica.configuration().voters().any(|id| id == to) => {
                return Err(TransferRefusal::NotVoter(to));
            }
            Some(to) if replica.configuration().is_witness(to) => return Err(TransferRefusal::Witness(to)),
            Some(to) if !leader.is_responsive(replica, now, to) => return Err(TransferRefusal::Silent(to)),
            Some(to) if leader.peers.get(&to).is_some_and(Progress::has_lost_data) => {
                return Err(TransferRefusal::HasLostData(to));
            }
            Some(to) => to,
            None => leader.best_successor(replica, now).ok_or(TransferRefusal::NoTarget)?,
        };

        leader.transfer = Some(Transfer { is_requested: true, ready_by, ..Transfer::new(to, now + abort_after) });
        leader.advance_transfer(replica, now);
        Ok(to)
    }

    /// Cancels the current transfer and resumes accepting proposals. A target that has already started campaigning may
    /// still win.
    pub fn cancel_transfer(&mut self, now: Time) -> Result<ServerId, TransferRefusal> {
        let (leader, replica) = self.leading().ok_or(TransferRefusal::NotLeader)?;
        let to = leader.transfer.ok_or(TransferRefusal::NothingToCancel)?.to;
        leader.end_transfer(replica, now, TransferEnd::Cancelled);
        Ok(to)
    }

    /// Steps down because this server's state machine has diverged from the majority. `may_lead` selects the eligible
    /// successors. The best one that has the whole log, if any, is told to campaign.
    pub fn resign(&mut self, now: Time, may_lead: impl Fn(ServerId) -> bool) {
        let Some((leader, replica)) = self.leading() else { return };
        let is_ready = |id: &ServerId| may_lead(*id) && leader.has_whole_log(replica, *id);
        let successor = replica.other_full_voters().filter(is_ready).max_by_key(|&id| replica.priority_of(id));
        let outcome = Err(leader.step_down_for(replica, successor));
        self.step_down_on_error(now, outcome);
    }

    /// Reports that a peer needs a snapshot but this server does not have an intact one.
    ///
    /// A witness cannot create snapshots. If its log does not reach back far enough to catch up any full voter, it
    /// hands leadership to another witness, whose log may start earlier.
    pub fn note_no_snapshot(&mut self, now: Time) {
        let Some((leader, replica)) = self.leading().filter(|(_, replica)| replica.options.is_witness) else { return };
        let is_early = now.since(leader.log_time_origin.1) < replica.options.election_timeout * WITNESS_PROBE_TIMEOUTS;
        let reaches = |id| leader.peers.get(&id).is_some_and(|peer| peer.counted() >= replica.compacted);
        let is_continued = |id| leader.is_responsive(replica, now, id) && reaches(id);
        if is_early || replica.other_full_voters().any(is_continued) {
            return;
        }

        let is_able = |&id: &ServerId| replica.configuration().is_witness(id) && leader.has_whole_log(replica, id);
        let able = Vec::from_iter(replica.configuration().voters().filter(is_able));
        // Rotate by term, so that every eligible witness gets a turn.
        if let Some(&to) = able.get((replica.hard_state.term % able.len().max(1) as u64) as usize) {
            let outcome = Err(leader.step_down_for(replica, Some(to)));
            self.step_down_on_error(now, outcome);
        }
    }

    /// Handles the leader's request to take over by campaigning immediately, without a pre-vote. A server ignores the
    /// request if its disk is full or stuck, or if its state has diverged. The leader eventually aborts the transfer.
    pub(super) fn on_timeout_now(&mut self, now: Time, from: ServerId, term: Term) {
        let is_from_leader = matches!(self.role, RoleState::Follower { leader: Some(leader) } if leader == from);
        let is_able = self.replica.can_write() && !self.replica.is_suspended;
        if term == self.replica.hard_state.term && is_from_leader && self.may_campaign() && is_able {
            self.become_candidate(now, true);
        }
    }

    /// Reports whether this server has capacity for more entries, both on disk and in its state machine's backlog.
    pub fn note_capacity(&mut self, has_capacity: bool) {
        self.replica.has_capacity = has_capacity;
    }

    /// The latest value passed to [`Raft::note_capacity`].
    pub fn has_capacity(&self) -> bool {
        self.replica.has_capacity
    }

    /// Reports whether this server's disk is stuck. If it is, a leader starts handing over leadership immediately.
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

    /// The other full voters that have responded within an election timeout and have the log up to at least `through`,
    /// best successor first: by fitness, then priority, then log length.
    pub(super) fn successors(&self, replica: &Replica, now: Time, through: Index) -> Vec<ServerId> {
        let others = replica.other_full_voters().filter(|&id| self.is_responsive(replica, now, id));
        let rank =
            |id| Some((Reverse(self.fitness_of(id)), replica.priority_of(id), self.peers.get(&id)?.counted(), id));
        let mut ranked: Vec<_> = others.filter_map(rank).filter(|&(.., matched, _)| matched >= through).collect();
        ranked.sort_unstable_by_key(|&rank| Reverse(rank));
        ranked.into_iter().map(|(.., id)| id).collect()
    }

    /// The voter that should lead next. Avoids the last target that failed to take over, unless there is no
    /// alternative.
    fn best_successor(&self, replica: &Replica, now: Time) -> Option<ServerId> {
        let able = self.successors(replica, now, FIRST_INDEX);
        able.iter().find(|&&id| self.failed_target != Some(id)).or(able.first()).copied()
    }

    pub(super) fn begin_transfer(&mut self, replica: &mut Replica, now: Time, to: ServerId, abort_after: Duration) {
        self.transfer = Some(Transfer::new(to, now + abort_after));
        self.advance_transfer(replica, now);
    }

    /// Aborts the transfer in progress.
    fn end_transfer(&mut self, replica: &mut Replica, now: Time, end: TransferEnd) {
        if let Some(Transfer { to, is_requested, notified_at, .. }) = self.transfer.take() {
            self.failed_transfers += 1;
            if notified_at.is_some() && end == TransferEnd::TimedOut {
                self.failed_target = Some(to);
            }
            if !is_requested {
                self.no_transfer_before = now + replica.options.election_timeout * TIMEOUTS_AFTER_FAILURE;
            }
            replica.effects.push(Effect::TransferEnded { to, end });
        }
    }

    /// The reason to abort the current transfer, if any.
    fn transfer_failed(&self, replica: &Replica, now: Time, transfer: &Transfer) -> Option<TransferEnd> {
        let latest = replica.options.election_timeout * TIMEOUTS_TO_TAKE_OVER;
        if now >= transfer.deadline || transfer.notified_at.is_some_and(|notified_at| now >= notified_at + latest) {
            Some(TransferEnd::TimedOut)
        } else if !replica.configuration().voters().any(|id| id == transfer.to) {
            Some(TransferEnd::NotVoter)
        } else if !self.is_responsive(replica, now, transfer.to) {
            Some(TransferEnd::Silent)
        } else {
            self.awaits_readiness_until(transfer).filter(|until| now >= *until).map(|_| TransferEnd::NotReady)
        }
    }

    /// The time by which the target must become ready, if the transfer is waiting for that.
    fn awaits_readiness_until(&self, transfer: &Transfer) -> Option<Time> {
        transfer.ready_by.filter(|_| transfer.notified_at.is_none() && self.fitness_of(transfer.to) == Fitness::Unready)
    }

    /// Tells the target to campaign as soon as it has the whole log, or aborts the transfer.
    pub(super) fn advance_transfer(&mut self, replica: &mut Replica, now: Time) {
        let Some(transfer) = self.transfer else { return };
        if let Some(end) = self.transfer_failed(replica, now, &transfer) {
            return self.end_transfer(replica, now, end);
        }
        let is_prepared = self.has_whole_log(replica, transfer.to) && self.awaits_readiness_until(&transfer).is_none();
        if !transfer.is_notified && is_prepared {
            self.transfer =
                Some(Transfer { is_notified: true, notified_at: transfer.notified_at.or(Some(now)), ..transfer });
            self.is_lease_void = true;
            replica.send(transfer.to, Message::TimeoutNow { term: replica.hard_state.term });
        }
    }

    /// Resends `TimeoutNow` at every heartbeat, because the first message may have been lost.
    pub(super) fn repeat_transfer(&mut self, replica: &mut Replica, now: Time) {
        if let Some(transfer) = &mut self.transfer {
            transfer.is_notified = false;
            self.advance_transfer(replica, now);
        }
    }

    /// Transfers leadership if this server should not lead, as soon as another voter has caught up.
    ///
    /// - A server with [`Priority::LAST`] leads only while no higher-priority voter can.
    /// - A server whose disk is full rejects proposals.
    /// - A server with corrupted entries cannot replicate them.
    /// - A server whose state has diverged rejects all requests, so it does not pause between attempts.
    ///
    /// A voter that has a full disk or a diverged state does not take over, and the leader does not know which voters
    /// are affected. It therefore tries them in turn, starting with the best.
    pub(super) fn transfer_if_unfit(&mut self, replica: &mut Replica, now: Time) {
        let is_busy = self.transfer.is_some() || replica.configuration().change.is_some();
        let is_sound = replica.damaged.is_empty() && !replica.is_suspended;
        let is_fit = replica.has_capacity && is_sound && replica.priority_of(replica.id) > Priority::LAST;
        let is_early = now < self.no_transfer_before && !replica.is_suspended;
        if is_fit || is_busy || is_early || replica.options.is_witness {
            return;
        }

        let mut able = self.successors(replica, now, replica.commit.max(FIRST_INDEX));
        able.retain(|&id| self.fitness_of(id) <= replica.health.fitness);
        let outranks = |id: &ServerId| replica.priority_of(*id) > Priority::LAST;
        if (replica.has_capacity && !replica.is_suspended) || able.iter().any(outranks) {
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
        if self.failed_transfers >= MAX_WITNESS_TRANSFERS {
            return Err(StepDown);
        }

        let able = self.successors(replica, now, replica.log.last().index);
        if let Some(&to) = able.get(self.failed_transfers % able.len().max(1)) {
            self.begin_transfer(replica, now, to, replica.options.election_timeout);
        }
        Ok(())
    }

    /// Transfers leadership to a higher-priority voter that has stayed caught up, and as fit as this leader, for
    /// `return_leadership_after`. Called at every heartbeat. Because a transfer delays proposals, the required period
    /// doubles after each failed transfer.
    pub(super) fn return_leadership(&mut self, replica: &mut Replica, now: Time) {
        let Some(after) = replica.options.return_leadership_after else { return };
        let after = after.saturating_mul(1 << self.failed_transfers.min(6));

        let mut steady = Vec::new();
        for id in self.preferred(replica, now) {
            let is_as_fit = self.fitness_of(id) <= replica.health.fitness;
            let is_current = self.transfer.is_none() && is_as_fit && self.is_current(replica, now, id);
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

    /// Whether heartbeats must continue so that [`Leader::return_leadership`] can run.
    pub(super) fn may_return_leadership(&self, replica: &Replica, now: Time) -> bool {
        replica.options.return_leadership_after.is_some() && !self.preferred(replica, now).is_empty()
    }

    /// The responsive voters with a higher priority than this leader, best first.
    fn preferred(&self, replica: &Replica, now: Time) -> Vec<ServerId> {
        let outranks = |id: &ServerId| replica.priority_of(*id) > replica.priority_of(replica.id);
        if !replica.other_full_voters().any(|id| outranks(&id)) {
            return Vec::new();
        }
        self.successors(replica, now, FIRST_INDEX).into_iter().filter(outranks).collect()
    }

    /// Gives up leadership if the disk is stuck, because the leader could not apply entries or respond to clients.
    ///
    /// The leader first attempts a transfer. If no voter takes over, it steps down so that the others can hold an
    /// election. A leader blocked by a corrupted entry does the same, even if it is the only voter, because a leader
    /// cannot accept a snapshot from a peer.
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

    /// Steps down and tells the best successor to campaign. If that successor is still missing entries, the others
    /// would not vote for it, so the voter with the longest log is chosen instead.
    pub(super) fn leave(&self, replica: &mut Replica, now: Time) -> StepDown {
        let best = self.best_successor(replica, now).filter(|&id| self.has_whole_log(replica, id));
        let heard = replica.other_full_voters().filter(|&id| self.is_responsive(replica, now, id));
        let longest = heard.max_by_key(|id| self.peers.get(id).map(|peer| peer.counted()));
        self.step_down_for(replica, best.or(longest))
    }

    /// Steps down, and tells `successor` to campaign.
    fn step_down_for(&self, replica: &mut Replica, successor: Option<ServerId>) -> StepDown {
        if let Some(to) = successor {
            replica.send(to, Message::TimeoutNow { term: replica.hard_state.term });
        }
        StepDown
    }
}
