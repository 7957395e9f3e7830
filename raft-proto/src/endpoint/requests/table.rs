//! The table of open requests: every request with a deadline, from the host's call until it ends or the state machine has it.
//! Proposals and reads are tried again until they succeed or their time is over.
//!
//! An attempt fails for a reason that passes by itself: the group is being bootstrapped, has no leader at the moment, or has too
//! much to do. The next attempt comes when a leader appears or the group has capacity again, and otherwise after a pause.
//!
//! Two rules make this safe. After an attempt with an unknown end, only reads and commands of sessions are tried again,
//! because another command could be applied twice. And the end of a request is that of *all* its attempts: a refusal says
//! nothing of the attempts before it.
//!
//! Proposals keep their order. While one waits here, no later one begins an attempt. If later ones are under way when an
//! attempt fails, they fail with it (`group/forwarding.rs`).

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::time::Duration;

use super::outcome::{NotApplied, Outcome, RequestId, Unknown};
use super::session::{InSession, Sessions};
use crate::apply::Proposed;
use crate::endpoint::event::Consistency;
use crate::endpoint::settings::Settings;
use crate::types::{Commands, EntryKind, Index, NewEntry, Reached, ReadPoint, ServerId, Term, Time};

/// The first pause between two attempts. Each further one is twice as long, up to the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(1);
const LONGEST_PAUSE: Duration = Duration::from_millis(50);

/// What a request without an entry counts against limits. It is a number, so that a seed takes one course on all machines.
const REQUEST_BYTES: usize = 88;

/// What is tried again.
#[derive(Clone, Debug)]
pub(crate) enum Asked {
    /// To append an entry.
    Entry(NewEntry),
    /// To say when a read may be answered.
    Read(Consistency),
    /// Nothing: it is an operation, or a leader has appended its entry, whose commands could be applied twice.
    Nothing,
}

impl Asked {
    fn queue(&self) -> Queue {
        if matches!(self, Self::Read(_)) { Queue::Reads } else { Queue::Proposals }
    }

    /// Whether doing it twice has the effect of doing it once.
    fn is_idempotent(&self) -> bool {
        match self {
            Self::Entry(NewEntry { kind: EntryKind::Commands, payload, .. }) => Commands::are_in_sessions(payload),
            // A second opening leaves a session that is not used, and expires.
            Self::Entry(_) | Self::Read(_) => true,
            Self::Nothing => false,
        }
    }

    fn cost_bytes(&self) -> usize {
        match self {
            Self::Entry(entry) => entry.cost_bytes(),
            Self::Read(_) | Self::Nothing => REQUEST_BYTES,
        }
    }
}

/// Where refused requests wait. A read never waits for a proposal, nor a proposal for a read.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Queue {
    Proposals,
    Reads,
}

/// The queue of a request, and a number that grows with each request.
type Place = (Queue, u64);

/// Where a request is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    /// Its commands wait in their session object.
    WaitsForKeys,
    /// An attempt is under way: another part of the group has the request.
    Attempt,
    /// It waits for its next attempt.
    Refused,
    /// A read waits until the state machine gets this.
    WaitsForState(ReadPoint),
    /// The executor has it, and returns it if its session has ended.
    Applying,
}

/// A request that has not ended.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) asked: Asked,
    pub(super) stage: Stage,
    pub(super) place: Place,
    pub(super) deadline: Time,
    pub(super) session: Option<InSession>,
    /// An earlier attempt may still take effect.
    pub(super) may_be_applied: bool,
    /// Why the last attempt failed.
    refusal: Option<NotApplied>,
}

impl Request {
    /// The commands of a session object, and their opening, also wait while too much else does, and for a disk that is full or
    /// stalled. The I/O layer limits their bytes.
    fn is_persistent(&self) -> bool {
        let is_renewal = matches!(&self.asked, Asked::Entry(entry) if entry.kind == EntryKind::SessionRenewal);
        self.session.is_some() && !is_renewal
    }
}

/// What must change before a refused request can succeed. Then the pause ends early.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Prospect {
    pub(crate) term: Term,
    pub(crate) leader: Option<ServerId>,
    /// The leader is this server, or can be reached.
    pub(crate) is_reachable: bool,
    pub(crate) has_capacity: bool,
}

/// The open requests of a group.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    /// All that have a deadline.
    pub(super) open: BTreeMap<RequestId, Request>,
    /// When they end at the latest.
    pub(super) deadlines: BTreeSet<(Time, RequestId)>,
    /// Those of which no attempt is under way, oldest first.
    refused: BTreeMap<Place, RequestId>,
    /// What the refused ones of each queue hold.
    refused_bytes: [usize; 2],
    /// They ended at their deadline during an attempt, whose end counts no more.
    late: BTreeSet<RequestId>,
    /// The refused ones wait until then, or until the prospect changes. `None` at the iteration of the refusal.
    next: Option<(Time, Prospect)>,
    pause: Duration,
    /// How many requests have begun.
    pub(super) begun: u64,
    /// Reads that wait until the state machine gets what they must cover, with a deadline or without.
    reads: BTreeSet<(ReadPoint, RequestId)>,
    pub(super) sessions: Sessions,
    /// The state machine may have queries that wait. None has a deadline before this.
    pub(crate) waits_until: Option<Time>,
}

impl Requests {
    /// A first attempt begins.
    pub(crate) fn begin(&mut self, request_id: RequestId, asked: Asked, deadline: Time) {
        self.begun += 1;
        let (stage, place) = (Stage::Attempt, (asked.queue(), self.begun));
        self.deadlines.insert((deadline, request_id));
        let request = Request { asked, stage, place, deadline, session: None, may_be_applied: false, refusal: None };
        self.open.insert(request_id, request);
    }

    /// When the group must be looked at for a request here.
    pub(crate) fn deadline(&self) -> Time {
        let first = self.first_deadline().min(self.sessions.deadline());
        self.next.map_or(first, |(at, _)| first.min(at))
    }

    /// The first deadline of a request.
    pub(crate) fn first_deadline(&self) -> Time {
        self.deadlines.first().map_or(Time::NEVER, |(at, _)| *at).min(self.waits_until.unwrap_or(Time::NEVER))
    }

    /// Whether a request waits for its next attempt.
    pub(crate) fn are_refused(&self) -> bool {
        !self.refused.is_empty()
    }

    /// Whether this one does.
    pub(crate) fn is_refused(&self, request_id: RequestId) -> bool {
        self.open.get(&request_id).is_some_and(|request| request.stage == Stage::Refused)
    }

    /// The requests that wait in a queue, oldest first.
    fn queued(&self, queue: Queue) -> btree_map::Range<'_, Place, RequestId> {
        self.refused.range((queue, 0)..=(queue, u64::MAX))
    }

    /// Why the oldest refused proposal waits.
    pub(crate) fn refusal(&self) -> Option<NotApplied> {
        self.queued(Queue::Proposals).next().and_then(|(_, request_id)| self.open.get(request_id)?.refusal.clone())
    }

    /// Whether no request is open.
    #[cfg(test)]
    pub(crate) fn is_idle(&self) -> bool {
        let is_empty = self.open.is_empty() && self.deadlines.is_empty() && self.late.is_empty();
        is_empty
            && self.refused_bytes == [0; 2]
            && self.next.is_none()
            && self.reads.is_empty()
            && self.sessions.is_empty()
    }

    /// A request does not wait for its next attempt any more.
    fn leave(&mut self, place: Place, bytes: usize) {
        if self.refused.remove(&place).is_some() {
            self.refused_bytes[place.0 as usize] -= bytes;
        }
        if self.refused.is_empty() {
            self.next = None;
        }
    }

    /// Takes a request out. `refusal`: it was refused, and another attempt would be, too.
    pub(super) fn remove(&mut self, request_id: RequestId, refusal: Option<&NotApplied>) -> Option<Request> {
        let request = self.open.remove(&request_id)?;
        self.deadlines.remove(&(request.deadline, request_id));
        match request.stage {
            Stage::Refused => self.leave(request.place, request.asked.cost_bytes()),
            Stage::WaitsForState(after) => _ = self.reads.remove(&(after, request_id)),
            Stage::WaitsForKeys | Stage::Attempt | Stage::Applying => {}
        }
        if let Some(of) = request.session {
            self.sessions.ended(request_id, of, refusal);
        }
        Some(request)
    }

    /// A leader has appended the entry of a request. If it may not be tried again, its bytes are not needed any more.
    pub(crate) fn appended(&mut self, request_id: RequestId) {
        if let Some(request) = self.open.get_mut(&request_id).filter(|request| !request.asked.is_idempotent()) {
            request.asked = Asked::Nothing;
        }
    }

    /// An attempt has succeeded. Returns false if the request has ended before.
    fn succeeded(&mut self, request_id: RequestId) -> bool {
        if self.refused.is_empty() {
            self.pause = Duration::ZERO;
        }
        self.late.is_empty() || !self.late.remove(&request_id)
    }

    /// The executor gets the entry of a request: the one at this index, and at this position of its batch. `None` if the
    /// request has ended.
    pub(crate) fn delivered(&mut self, request_id: RequestId, entry: (Index, u32), now: Time) -> Option<Proposed> {
        self.succeeded(request_id).then(|| {
            let is_of_session_object = self.keep_while_applied(request_id, entry.0, now);
            if !is_of_session_object {
                self.remove(request_id, None);
            }
            Proposed { entry: entry.1, request_id, is_of_session_object }
        })
    }

    /// A read must cover `after`, and the state machine was `given` so much. Returns whether it gets the read now.
    pub(crate) fn read_ready(&mut self, request_id: RequestId, after: ReadPoint, given: Option<Reached>) -> bool {
        if !self.succeeded(request_id) {
            return false;
        }
        if given.is_some_and(|given| given.covers(after)) {
            self.remove(request_id, None);
            return true;
        }
        self.reads.insert((after, request_id));
        self.open.entry(request_id).and_modify(|request| request.stage = Stage::WaitsForState(after));
        false
    }

    /// Whether reads wait for their state.
    pub(crate) fn has_reads(&self) -> bool {
        !self.reads.is_empty()
    }

    /// Takes the reads that wait for no more than this.
    pub(crate) fn take_due_reads(&mut self, given: Reached) -> Vec<(ReadPoint, RequestId)> {
        let through = |first, last| (first, RequestId(0))..=(last, RequestId(u64::MAX));
        let by_index = self.reads.range(through(ReadPoint::Index(0), ReadPoint::Index(given.index)));
        let by_revision = self.reads.range(through(ReadPoint::Revision(0), ReadPoint::Revision(given.revision)));
        let due: Vec<_> = by_index.chain(by_revision).copied().collect();
        for read in &due {
            self.reads.remove(read);
            self.remove(read.1, None);
        }
        due
    }

    /// No more entries come for now. Takes the reads that wait for some, as attempts that must end.
    pub(crate) fn take_waiting_reads(&mut self) -> Vec<RequestId> {
        let waiting: Vec<_> = std::mem::take(&mut self.reads).into_iter().map(|(_, request_id)| request_id).collect();
        for request_id in &waiting {
            self.open.entry(*request_id).and_modify(|request| request.stage = Stage::Attempt);
        }
        waiting
    }

    /// Attempts failed, or other requests ended. Returns those that end now, and how.
    pub(crate) fn failed(
        &mut self,
        now: Time,
        settings: &Settings,
        request_ids: Vec<RequestId>,
        outcome: Outcome,
    ) -> Vec<(Vec<RequestId>, Outcome)> {
        if self.open.is_empty() && self.late.is_empty() {
            return vec![(request_ids, outcome)];
        }
        let (mut ended, mut unknown, mut without_capacity) = (Vec::new(), Vec::new(), Vec::new());
        for request_id in request_ids {
            if self.late.remove(&request_id) {
                continue;
            }
            let can_be_repeated = self.can_be_repeated(now, settings, request_id, &outcome);
            if can_be_repeated && self.keep(settings, request_id) {
                continue;
            }
            let refusal = if let Outcome::NotApplied(refusal) = &outcome { Some(refusal) } else { None };
            let is_in_time = |_: &&NotApplied| self.open.get(&request_id).is_some_and(|it| now < it.deadline);
            let removed = self.remove(request_id, refusal.filter(is_in_time));
            let may_be_applied = removed.is_some_and(|request| request.may_be_applied);
            match outcome {
                Outcome::NotApplied(_) if may_be_applied => unknown.push(request_id),
                Outcome::NotApplied(_) if can_be_repeated => without_capacity.push(request_id),
                _ => ended.push(request_id),
            }
        }
        vec![
            (ended, outcome),
            (unknown, Outcome::Unknown(Unknown::LeadershipLost)),
            (without_capacity, Outcome::NotApplied(NotApplied::Overloaded)),
        ]
    }

    /// Whether there can be another attempt. Notes why this one failed.
    fn can_be_repeated(&mut self, now: Time, settings: &Settings, request_id: RequestId, outcome: &Outcome) -> bool {
        let Some(request) = self.open.get_mut(&request_id).filter(|request| now < request.deadline) else {
            return false;
        };
        let refusal = match outcome {
            _ if matches!(request.asked, Asked::Nothing) => return false,
            Outcome::Unknown(Unknown::LeadershipLost | Unknown::DiskStalled) if request.asked.is_idempotent() => {
                request.may_be_applied |= matches!(request.asked, Asked::Entry(_));
                NotApplied::NotLeader { leader: None }
            }
            Outcome::NotApplied(reason) if reason.passes_by_itself(settings.forwarding) => reason.clone(),
            // Another server could say how the attempts before ended. This one can only continue.
            Outcome::NotApplied(NotApplied::DiskStalled) if request.may_be_applied => NotApplied::DiskStalled,
            Outcome::NotApplied(reason @ (NotApplied::DiskFull | NotApplied::DiskStalled))
                if request.is_persistent() =>
            {
                reason.clone()
            }
            _ => return false,
        };
        request.refusal = Some(refusal);
        true
    }

    /// Keeps a request for its next attempt, if there is capacity.
    fn keep(&mut self, settings: &Settings, request_id: RequestId) -> bool {
        let Some(request) = self.open.get(&request_id) else { return false };
        let (place, bytes, is_persistent) = (request.place, request.asked.cost_bytes(), request.is_persistent());
        let held_bytes = self.refused_bytes[place.0 as usize];
        let is_full = held_bytes > 0 && held_bytes + bytes > settings.forward_bytes;
        // Later requests do not take the capacity of one that was under way. The limits of the attempts count that one.
        let is_latest = self.queued(place.0).next_back().is_none_or(|(last, _)| *last < place);
        if is_full && is_latest && !is_persistent {
            return false;
        }
        self.refused_bytes[place.0 as usize] += bytes;
        self.refused.insert(place, request_id);
        self.open.entry(request_id).and_modify(|request| request.stage = Stage::Refused);
        true
    }

    /// Takes the requests whose deadline has come, and how they end.
    pub(crate) fn take_late(&mut self, now: Time) -> Vec<(RequestId, Outcome)> {
        let mut late = Vec::new();
        while let Some(&(_, request_id)) = self.deadlines.first().filter(|(at, _)| *at <= now) {
            let ahead = self.refusal();
            let Some(request) = self.remove(request_id, None) else { break };
            let outcome = match (request.stage, request.refusal) {
                (Stage::Refused, Some(refusal)) if !request.may_be_applied => Outcome::NotApplied(refusal),
                (Stage::WaitsForKeys, _) => Outcome::NotApplied(ahead.unwrap_or_else(|| {
                    NotApplied::DeadlineExceeded("its session was not open in time, or had too many commands".into())
                })),
                _ => Outcome::Unknown(Unknown::TimedOut),
            };
            if request.stage == Stage::Attempt {
                self.late.insert(request_id);
            }
            late.push((request_id, outcome));
        }
        late
    }

    /// Whether the refused requests are to be tried again now.
    pub(crate) fn are_due(&mut self, now: Time, prospect: Prospect) -> bool {
        self.next.take_if(|(at, before)| *at <= now || *before != prospect).is_some()
    }

    /// Begins the next attempt of the oldest request in a queue.
    pub(crate) fn next(&mut self, queue: Queue) -> Option<(RequestId, Asked)> {
        let (&place, &request_id) = self.queued(queue).next()?;
        let request = self.open.get_mut(&request_id)?;
        request.stage = Stage::Attempt;
        let asked = request.asked.clone();
        self.leave(place, asked.cost_bytes());
        Some((request_id, asked))
    }

    /// The end of an iteration: decides when requests are tried again that were refused in it.
    pub(crate) fn plan(&mut self, now: Time, prospect: Prospect) {
        if !self.refused.is_empty() && self.next.is_none() {
            self.pause = (self.pause * 2).clamp(FIRST_PAUSE, LONGEST_PAUSE);
            self.next = Some((now + self.pause, prospect));
        }
    }

    /// No further attempt can succeed. Takes the requests that wait for one: those that an earlier attempt may have applied,
    /// and the others. The executor ends the requests that it has.
    pub(crate) fn end(&mut self) -> (Vec<RequestId>, Vec<RequestId>) {
        self.sessions = Sessions::default();
        self.open.retain(|_, request| request.stage != Stage::Applying);
        let without_keys = self.open.iter().filter(|(_, request)| request.stage == Stage::WaitsForKeys);
        let waiting: Vec<_> = self.refused.values().chain(without_keys.map(|(id, _)| id)).copied().collect();
        waiting.into_iter().partition(|&id| self.remove(id, None).is_some_and(|request| request.may_be_applied))
    }
}
