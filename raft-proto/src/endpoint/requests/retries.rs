//! Requests with a deadline: proposals and reads that are tried again until they succeed or their time is over.
//!
//! An attempt fails for a reason that passes by itself: the group is being formed, has no leader at the moment, or has too
//! much to do. The next attempt comes when a leader appears or the group has room again, and otherwise after a pause.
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
use crate::endpoint::event::Consistency;
use crate::endpoint::settings::Settings;
use crate::types::{Commands, EntryKind, NewEntry, ServerId, Term, Time};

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
    /// Nothing any more: a leader has appended an entry with commands that could be applied twice.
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

/// A request that has not ended.
#[derive(Debug)]
struct Request {
    asked: Asked,
    place: Place,
    deadline: Time,
    /// See [`Event::ProposePersistently`](crate::endpoint::Event::ProposePersistently).
    is_persistent: bool,
    /// An earlier attempt may still take effect.
    may_be_applied: bool,
    /// Why the last attempt failed.
    refusal: Option<NotApplied>,
}

/// What must change before a refused request can succeed. Then the pause ends early.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Prospect {
    pub(crate) term: Term,
    pub(crate) leader: Option<ServerId>,
    /// The leader is this server, or can be reached.
    pub(crate) is_reachable: bool,
    pub(crate) has_room: bool,
}

/// The requests of a group that have a deadline.
#[derive(Debug, Default)]
pub(crate) struct Retries {
    /// All that have not ended.
    open: BTreeMap<RequestId, Request>,
    /// When they end at the latest.
    deadlines: BTreeSet<(Time, RequestId)>,
    /// Those of which no attempt is under way, oldest first.
    refused: BTreeMap<Place, RequestId>,
    /// What the refused ones hold.
    refused_bytes: usize,
    /// They ended at their deadline during an attempt, whose end counts no more.
    given_up: BTreeSet<RequestId>,
    /// The refused ones wait until then, or until the prospect changes. `None` at the iteration of the refusal.
    next: Option<(Time, Prospect)>,
    pause: Duration,
    /// How many requests have begun.
    begun: u64,
    /// Persistent requests that are tried again after an unknown end. The I/O layer was not told yet.
    repeated: Vec<RequestId>,
}

impl Retries {
    /// A first attempt begins.
    pub(crate) fn begin(&mut self, request_id: RequestId, asked: Asked, deadline: Time, is_persistent: bool) {
        self.begun += 1;
        let place = (asked.queue(), self.begun);
        self.deadlines.insert((deadline, request_id));
        self.open.insert(
            request_id,
            Request { asked, place, deadline, is_persistent, may_be_applied: false, refusal: None },
        );
    }

    /// When the group must be looked at for a request here.
    pub(crate) fn deadline(&self) -> Time {
        let first = self.first_deadline();
        self.next.map_or(first, |(at, _)| first.min(at))
    }

    /// The first deadline of a request.
    pub(crate) fn first_deadline(&self) -> Time {
        self.deadlines.first().map_or(Time::NEVER, |(at, _)| *at)
    }

    /// Whether a request waits for its next attempt.
    pub(crate) fn are_refused(&self) -> bool {
        !self.refused.is_empty()
    }

    /// Whether this one does.
    pub(crate) fn is_refused(&self, request_id: RequestId) -> bool {
        self.open.get(&request_id).is_some_and(|request| self.refused.contains_key(&request.place))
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
        let is_empty = self.open.is_empty() && self.deadlines.is_empty() && self.given_up.is_empty();
        is_empty && self.refused_bytes == 0 && self.next.is_none()
    }

    /// A request does not wait for its next attempt any more.
    fn leave(&mut self, place: Place, bytes: usize) {
        if self.refused.remove(&place).is_some() {
            self.refused_bytes -= bytes;
        }
        if self.refused.is_empty() {
            self.next = None;
        }
    }

    fn remove(&mut self, request_id: RequestId) -> Option<Request> {
        let request = self.open.remove(&request_id)?;
        self.deadlines.remove(&(request.deadline, request_id));
        self.leave(request.place, request.asked.cost_bytes());
        Some(request)
    }

    /// A leader has appended the entry of a request. If it may not be tried again, its bytes are not needed any more.
    pub(crate) fn appended(&mut self, request_id: RequestId) {
        if let Some(request) = self.open.get_mut(&request_id).filter(|request| !request.asked.is_idempotent()) {
            request.asked = Asked::Nothing;
        }
    }

    /// The state machine gets a request next, so there is no further attempt. Returns false if the request has ended.
    pub(crate) fn succeeded(&mut self, request_id: RequestId) -> bool {
        if !self.given_up.is_empty() && self.given_up.remove(&request_id) {
            return false;
        }
        if self.remove(request_id).is_some() && self.refused.is_empty() {
            self.pause = Duration::ZERO;
        }
        true
    }

    /// Attempts failed, or other requests ended. Returns those that end now, and how.
    pub(crate) fn failed(
        &mut self,
        now: Time,
        settings: &Settings,
        request_ids: Vec<RequestId>,
        outcome: Outcome,
    ) -> Vec<(Vec<RequestId>, Outcome)> {
        if self.open.is_empty() && self.given_up.is_empty() {
            return vec![(request_ids, outcome)];
        }
        let (mut ended, mut unknown, mut without_room) = (Vec::new(), Vec::new(), Vec::new());
        for request_id in request_ids {
            if self.given_up.remove(&request_id) {
                continue;
            }
            let can_be_repeated = self.can_be_repeated(now, settings, request_id, &outcome);
            if can_be_repeated && self.keep(settings, request_id) {
                continue;
            }
            let may_be_applied = self.remove(request_id).is_some_and(|request| request.may_be_applied);
            match outcome {
                Outcome::NotApplied(_) if may_be_applied => unknown.push(request_id),
                Outcome::NotApplied(_) if can_be_repeated => without_room.push(request_id),
                _ => ended.push(request_id),
            }
        }
        vec![
            (ended, outcome),
            (unknown, Outcome::Unknown(Unknown::LeadershipLost)),
            (without_room, Outcome::NotApplied(NotApplied::Overloaded)),
        ]
    }

    /// Whether there can be another attempt. Notes why this one failed.
    fn can_be_repeated(&mut self, now: Time, settings: &Settings, request_id: RequestId, outcome: &Outcome) -> bool {
        let Some(request) = self.open.get_mut(&request_id).filter(|request| now < request.deadline) else {
            return false;
        };
        let refusal = match outcome {
            Outcome::Unknown(Unknown::LeadershipLost | Unknown::DiskStalled) if request.asked.is_idempotent() => {
                request.may_be_applied |= matches!(request.asked, Asked::Entry(_));
                self.repeated.extend(request.is_persistent.then_some(request_id));
                NotApplied::NotLeader { leader: None }
            }
            Outcome::NotApplied(reason) if reason.passes_by_itself(settings.forwarding) => reason.clone(),
            // Another server could say how the attempts before ended. This one can only continue.
            Outcome::NotApplied(NotApplied::DiskStalled) if request.may_be_applied => NotApplied::DiskStalled,
            Outcome::NotApplied(reason @ (NotApplied::DiskFull | NotApplied::DiskStalled)) if request.is_persistent => {
                reason.clone()
            }
            _ => return false,
        };
        request.refusal = Some(refusal);
        true
    }

    /// Keeps a request for its next attempt, if there is room.
    fn keep(&mut self, settings: &Settings, request_id: RequestId) -> bool {
        let Some(Request { asked, place, is_persistent, .. }) = self.open.get(&request_id) else { return false };
        let bytes = asked.cost_bytes();
        let is_full = self.refused_bytes + bytes > settings.forward_bytes && !self.refused.is_empty();
        // Later requests do not take the room of one that was under way. The limits of the attempts count that one.
        let is_latest = self.queued(place.0).next_back().is_none_or(|(last, _)| last < place);
        if is_full && is_latest && !is_persistent {
            return false;
        }
        self.refused_bytes += bytes;
        self.refused.insert(*place, request_id);
        true
    }

    /// Takes the persistent requests that are tried again although an attempt may have been applied.
    pub(crate) fn take_repeated(&mut self) -> Vec<RequestId> {
        std::mem::take(&mut self.repeated)
    }

    /// Takes the requests whose deadline has come, and how they end.
    pub(crate) fn take_late(&mut self, now: Time) -> Vec<(RequestId, Outcome)> {
        let mut late = Vec::new();
        while let Some(&(_, request_id)) = self.deadlines.first().filter(|(at, _)| *at <= now) {
            let is_refused = self.is_refused(request_id);
            let Some(request) = self.remove(request_id) else { break };
            if !is_refused {
                self.given_up.insert(request_id);
            }
            let outcome = match request.refusal {
                Some(refusal) if is_refused && !request.may_be_applied => Outcome::NotApplied(refusal),
                _ => Outcome::Unknown(Unknown::TimedOut),
            };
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
        let asked = self.open.get(&request_id)?.asked.clone();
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

    /// No further attempt can succeed. Takes the refused requests: those that an earlier attempt may have applied, and the
    /// others.
    pub(crate) fn end(&mut self) -> (Vec<RequestId>, Vec<RequestId>) {
        let refused: Vec<_> = self.refused.values().copied().collect();
        refused
            .into_iter()
            .partition(|&request_id| self.remove(request_id).is_some_and(|request| request.may_be_applied))
    }
}
