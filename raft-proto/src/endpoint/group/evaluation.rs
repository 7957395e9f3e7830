//! Queues proposals on the leader of a group that evaluates, has the state machine evaluate them, and appends the
//! outcomes (docs/internals/evaluation.md). `raft/evaluation.rs` has the rule that makes this safe.
//!
//! The queue has a lane for urgent proposals, such as the renewals of leases, which would be useless after a long
//! backlog. Proposals leave each lane in order or all at once, and the queue belongs to one term. A proposal in it is
//! in no log, so giving it up means that it was not applied.

use std::collections::VecDeque;
use std::time::Duration;

use super::forwarding::answer_follower;
use crate::apply::{Proposals, Work};
use crate::endpoint::context::Context;
use crate::endpoint::event_throttle::Topic;
use crate::endpoint::requests::outcome::{NotApplied, RequestId};
use crate::raft::{Raft, Reservation};
use crate::transport::{ForwardAnswer, ForwardId, ForwardRefusal, PeerMessage};
use crate::types::{EntryKind, NewEntry, Position, ServerId, Term, Time};

/// The state machine is offered proposals up to about this size at a time, in bytes.
const BATCH_BYTES: usize = 1 << 20;

/// A call that takes this long is reported. It never costs the leadership, because it may be a migration that would
/// take as long on the next leader.
const LONG_CALL: Duration = Duration::from_secs(10);

/// Who is waiting for a proposal to be appended.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Proposer {
    Local(RequestId),
    Follower(ServerId, ForwardId),
}

/// A part of the queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Lane {
    Urgent,
    Ordinary,
}

impl Lane {
    fn of(entry: &NewEntry) -> Self {
        if entry.is_urgent { Self::Urgent } else { Self::Ordinary }
    }
}

/// The evaluation that the executor has been asked for.
#[derive(Clone, Copy, Debug)]
struct Running {
    reservation: Reservation,
    /// Where its proposals are. A tick has none.
    lane: Lane,
    /// Whether it is still for the front of that lane, which may have been given up since.
    is_wanted: bool,
    /// When the state machine was called. Until then, it is busy with other work.
    called_at: Option<Time>,
}

/// The local proposals that were appended, each with its position.
pub(crate) type Appended = Vec<(Position, RequestId)>;

/// The proposals that are waiting to be evaluated.
#[derive(Debug, Default)]
pub(crate) struct Evaluation {
    /// Indexed by [`Lane`].
    lanes: [VecDeque<(Proposer, NewEntry)>; 2],
    /// The term in which the queue was filled.
    term: Term,
    /// The size of each lane.
    bytes: [usize; 2],
    /// The number of requests in the queue.
    pub(super) requests: u64,
    running: Option<Running>,
    /// Whether the last evaluation was of urgent commands. They take turns with all other work.
    was_urgent: bool,
    /// Whether the last other evaluation was of a tick. Ticks and ordinary commands take turns.
    was_tick: bool,
}

/// Whether this server is a leader whose proposals go through the queue.
pub(crate) fn is_in_use(cx: &Context<'_>) -> bool {
    cx.common.raft().is_some_and(|raft| raft.evaluates() && raft.is_leader() && !raft.is_witness())
}

fn leads_in(cx: &Context<'_>, term: Term) -> bool {
    cx.common.raft().is_some_and(|raft| raft.is_leader() && raft.hard_state().term == term)
}

/// Whether these proposals may overtake all others.
pub(super) fn are_urgent(cx: &Context<'_>, entries: &[(RequestId, NewEntry)]) -> bool {
    entries.iter().all(|(_, entry)| entry.is_urgent) && cx.common.raft().is_some_and(Raft::evaluates)
}

fn is_transferring(cx: &Context<'_>) -> bool {
    cx.common.raft().is_some_and(|raft| raft.transferring_to().is_some())
}

impl Evaluation {
    /// Whether the lane of `entry` has room for `bytes` more. An empty lane accepts any size.
    pub(crate) fn has_room(&self, cx: &Context<'_>, entry: &NewEntry, bytes: usize) -> bool {
        let queued = self.bytes[Lane::of(entry) as usize];
        queued == 0 || queued + bytes <= cx.settings.uncommitted_bytes
    }

    /// Queues a proposal. The caller has [given up](Self::obstacle) the queue of an earlier term.
    pub(crate) fn push(&mut self, cx: &Context<'_>, proposer: Proposer, entry: NewEntry) {
        self.term = cx.common.raft().map_or(0, |raft| raft.hard_state().term);
        let lane = Lane::of(&entry);
        self.bytes[lane as usize] += entry.cost_bytes();
        self.requests += u64::from(entry.count);
        self.lanes[lane as usize].push_back((proposer, entry));
    }

    /// Queues the application's proposals, or rejects all of them.
    pub(crate) fn propose(&mut self, cx: &mut Context<'_>, entries: Vec<(RequestId, NewEntry)>) {
        let bytes = entries.iter().map(|(_, entry)| entry.cost_bytes()).sum();
        let has_room = entries.iter().all(|(_, entry)| self.has_room(cx, entry, bytes));
        let is_full = (!has_room).then_some(NotApplied::Overloaded);
        match cx.check_open().err().or(cx.lacks_capacity()).or(is_full) {
            Some(refusal) => cx.refuse(entries.into_iter().map(|(request_id, _)| request_id), refusal),
            None => entries.into_iter().for_each(|(id, entry)| self.push(cx, Proposer::Local(id), entry)),
        }
    }

    fn is_empty(&self) -> bool {
        self.lanes.iter().all(VecDeque::is_empty)
    }

    fn front(&self, lane: Lane) -> Option<&NewEntry> {
        self.lanes[lane as usize].front().map(|(_, entry)| entry)
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.is_empty() && self.running.is_none()
    }

    pub(crate) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Returns why this server can no longer append the proposals in the queue, if there are any.
    pub(crate) fn obstacle(&self, cx: &Context<'_>) -> Option<NotApplied> {
        match () {
            () if self.is_empty() => None,
            () if !leads_in(cx, self.term) => Some(NotApplied::NotLeader { leader: cx.common.leader() }),
            () => is_transferring(cx).then_some(NotApplied::Transferring),
        }
    }

    /// Rejects every proposal in the queue.
    pub(crate) fn give_up(&mut self, cx: &mut Context<'_>, reason: NotApplied) {
        self.running.iter_mut().for_each(|running| running.is_wanted = false);
        (self.bytes, self.requests) = ([0; 2], 0);

        let answer = ForwardAnswer::Refused(match reason {
            NotApplied::Transferring => ForwardRefusal::Transferring,
            _ => ForwardRefusal::NotLeader(cx.common.leader().filter(|&id| id != cx.me())),
        });
        let mut local = Vec::new();
        for (proposer, _) in std::mem::take(&mut self.lanes).into_iter().flatten() {
            match proposer {
                Proposer::Local(request_id) => local.push(request_id),
                Proposer::Follower(id, request) => {
                    answer_follower(cx, id, &PeerMessage::ForwardReply { request, answer })
                }
            }
        }
        cx.refuse(local, reason);
    }

    /// Appends what has to precede the next evaluation, including the proposals at the front of the queue that are not
    /// commands. Called before Raft sends its entries.
    pub(crate) fn prepare(&mut self, cx: &mut Context<'_>) -> Appended {
        let (now, mut appended) = (cx.now, Appended::new());
        if self.is_running() || !self.has_work(cx) {
            return appended;
        }

        for lane in [Lane::Urgent, Lane::Ordinary] {
            while let Some(entry) = self.front(lane).filter(|entry| entry.kind != EntryKind::Commands)
                && cx.lacks_capacity().is_none()
                && let Some(Ok(indexes)) = cx.common.run(|raft| raft.propose(now, vec![entry.clone()]))
            {
                self.pop(cx, lane, Position { term: self.term, index: indexes.start }, &mut appended);
            }
        }
        cx.common.run(|raft| raft.prepare_evaluation(now));
        appended
    }

    fn has_work(&self, cx: &Context<'_>) -> bool {
        !self.is_empty() || cx.common.raft().is_some_and(|raft| raft.has_tick_to_evaluate(cx.now))
    }

    /// Starts the next evaluation if possible. Called after committed entries have been delivered.
    pub(crate) fn begin(&mut self, cx: &mut Context<'_>) {
        let machine = &cx.common.machine;
        let has_state = !machine.is_restoring && machine.delivered.last_revision >= machine.included;
        if self.is_running() || !self.has_work(cx) || !has_state || !cx.server.is_running() {
            return;
        }

        let is_ready = |lane| self.front(lane).is_some_and(|entry| entry.kind == EntryKind::Commands);
        let (has_urgent, has_commands) = (is_ready(Lane::Urgent), is_ready(Lane::Ordinary));
        let has_tick = cx.common.raft().is_some_and(|raft| raft.has_tick_to_evaluate(cx.now));
        let now = cx.now;
        let reserve = |raft: &mut Raft| (has_urgent || has_commands || has_tick).then(|| raft.reserve(now)).flatten();
        let Some(reservation) = cx.common.run(reserve).flatten() else { return };

        self.was_urgent = has_urgent && !(self.was_urgent && (has_commands || has_tick));
        let (lane, entries) = if self.was_urgent {
            (Lane::Urgent, self.next_commands(Lane::Urgent))
        } else {
            self.was_tick = has_tick && !(self.was_tick && has_commands);
            (Lane::Ordinary, if self.was_tick { vec![NewEntry::tick()] } else { self.next_commands(Lane::Ordinary) })
        };
        self.running = Some(Running { reservation, lane, is_wanted: true, called_at: None });

        let Reservation { after, revision, log_time } = reservation;
        let proposals = Proposals {
            after,
            revision,
            log_time,
            entries,
            max_entry_bytes: cx.settings.max_entry_bytes,
            max_batch_bytes: cx.settings.uncommitted_bytes,
            may_have_old_holders: cx.common.active().is_some_and(|group| group.may_have_old_holders),
        };
        cx.execute(Work::Evaluate(proposals));
    }

    fn next_commands(&self, lane: Lane) -> Vec<NewEntry> {
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for (_, entry) in &self.lanes[lane as usize] {
            if entry.kind != EntryKind::Commands || bytes >= BATCH_BYTES {
                break;
            }
            bytes += entry.cost_bytes();
            entries.push(entry.clone());
        }
        entries
    }

    /// Records that the executor has called the state machine.
    pub(crate) fn called(&mut self, now: Time) {
        self.running.iter_mut().for_each(|running| running.called_at = Some(now));
    }

    /// Tells the health checks whether the state machine is in `evaluate`, and whether the group is waiting for that.
    pub(crate) fn note_progress(&self, cx: &mut Context<'_>) {
        let running = self.running.filter(|running| leads_in(cx, running.reservation.after.term));
        let took = running.and_then(|running| running.called_at).map(|at| cx.now.since(at));
        let machine = &mut cx.common.machine;
        (machine.owes_evaluation, machine.is_evaluating) = (self.is_running(), took.is_some());
        machine.is_evaluation_long = took.is_some_and(|took| took >= LONG_CALL);

        if machine.is_evaluation_long {
            let text = format!(
                "`evaluate` has been running for more than {LONG_CALL:?}, and other requests are waiting for it. If it \
                 hangs, first stop the caller that proposed the command, and then restart this server"
            );
            cx.warn_about(cx.me(), Topic::Evaluation(cx.id()), text);
        }
    }

    /// Handles the executor's entries. If they cannot be appended, their proposals are evaluated again.
    pub(crate) fn evaluated(
        &mut self,
        cx: &mut Context<'_>,
        entries: Vec<NewEntry>,
        failure: Option<String>,
    ) -> Appended {
        let mut appended = Appended::new();
        let Some(Running { reservation, lane, is_wanted, .. }) = self.running.take() else { return appended };

        let (now, entries) = (cx.now, if is_wanted && cx.check_open().is_ok() { entries } else { Vec::new() });
        let offsets = (0..).zip(&entries).filter(|(_, entry)| entry.kind == EntryKind::Effects);
        let offsets: Vec<u64> = offsets.map(|(offset, _)| offset).collect();
        let has_parts = entries.iter().any(|entry| entry.kind == EntryKind::EffectPart);
        let Some(first) = cx.common.run(|raft| raft.append_evaluated(now, reservation, entries)).flatten() else {
            return appended;
        };

        // The parts of a large effect are not a backlog, even while they are being read back from the log.
        if let Some(offset) = offsets.last().filter(|_| has_parts) {
            cx.common.machine.parts_end = first + offset;
        }
        for offset in offsets {
            self.pop(cx, lane, Position { term: reservation.after.term, index: first + offset }, &mut appended);
        }
        if let Some(failure) = failure {
            cx.warn_about(cx.me(), Topic::Evaluation(cx.id()), failure);
        }
        appended
    }

    /// Removes the first proposal of a lane, which has been appended at `position`.
    fn pop(&mut self, cx: &mut Context<'_>, lane: Lane, position: Position, appended: &mut Appended) {
        let (proposer, entry) = self.lanes[lane as usize].pop_front().expect("every appended entry has a proposal");
        self.bytes[lane as usize] -= entry.cost_bytes();
        self.requests -= u64::from(entry.count);
        match proposer {
            Proposer::Local(request_id) => appended.push((position, request_id)),
            Proposer::Follower(id, request) => {
                cx.common.run(|raft| raft.peer_awaits_commit(id, position.index));
                answer_follower(cx, id, &PeerMessage::ForwardReply { request, answer: ForwardAnswer::Taken(position) });
            }
        }
    }
}
