//! Session objects, which implement the client side of exactly-once sessions (dissertation §6.3) for an application
//! that proposes on its local server.
//!
//! A session object assigns a key to each command so that the request table can retry it after an unknown outcome. It
//! opens a session for the first command, renews the session while idle, and closes it when the application releases
//! the object.
//!
//! If the session no longer exists in the group, the executor hands the commands back. A command that cannot have been
//! applied by any attempt gets a new key in the next session. That session is opened after all commands of the previous
//! one, so they have all been handed back by then and keep their order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::outcome::{NotApplied, Outcome, RequestId, SessionHandle, Unknown};
use super::table::{Asked, Requests, Stage};
use crate::types::{EntryKind, Index, NewEntry, PortableSession, SessionId, SessionKey, Time};

/// The minimum timeout for opening a session. If the request timed out together with commands whose timeout is shorter
/// than the commit latency, no session would ever open, and each attempt would leak a session in the group.
const OPENING_TIME: Duration = Duration::from_secs(10);

/// A request's association with a session object.
#[derive(Clone, Copy, Debug)]
pub(super) struct InSession {
    handle: SessionHandle,
    /// Increases with each request, and is preserved when the request moves to the next session.
    order: u64,
    /// The session that the entry refers to and the sequence number of its first command, or 0 if it has no commands.
    key: Option<(SessionId, u64)>,
}

/// One session object.
#[derive(Debug, Default)]
struct Session {
    /// The object's current session in the group.
    present: Option<PortableSession>,
    /// The request that is opening the next session.
    opening: Option<RequestId>,
    /// A non-transient reason why the group rejected opening a session. The waiting commands fail with this reason.
    refusal: Option<NotApplied>,
    /// The entries waiting for a session or for room in its window, keyed by order.
    waiting: BTreeMap<u64, RequestId>,
    /// The first sequence number of each entry that may still be retried.
    outstanding: BTreeSet<u64>,
    /// The number of requests in the table that belong to this object.
    requests: usize,
    /// When the session was last used in the group.
    used_at: Time,
    /// The object's time in [`Sessions::timers`].
    timer: Option<Time>,
    is_released: bool,
}

/// The session objects of a group.
#[derive(Debug, Default)]
pub(super) struct Sessions {
    objects: BTreeMap<SessionHandle, Session>,
    /// When each object must be processed even if no event occurs.
    timers: BTreeSet<(Time, SessionHandle)>,
    /// The requests held by the executor, which may hand them back, with their entry indexes in ascending order.
    applying: VecDeque<(Index, RequestId)>,
}

/// The work that session objects produce in one iteration.
#[derive(Default)]
pub(crate) struct Advanced {
    /// Entries to propose, in this order.
    pub(crate) entries: Vec<(RequestId, NewEntry)>,
    /// Commands that fail because no session can be opened for them, or because they are not admitted.
    pub(crate) refused: Vec<(RequestId, NotApplied)>,
}

impl Sessions {
    /// Returns the time by which [`Requests::advance_sessions`] must be called.
    pub(super) fn deadline(&self) -> Time {
        self.timers.first().map_or(Time::NEVER, |(at, _)| *at)
    }

    /// Schedules a session object for processing no later than `at`.
    fn wake_by(&mut self, handle: SessionHandle, at: Time) {
        let Some(session) = self.objects.get_mut(&handle) else { return };
        if session.timer.is_none_or(|timer| at < timer) {
            if let Some(previous) = session.timer.replace(at) {
                self.timers.remove(&(previous, handle));
            }
            self.timers.insert((at, handle));
        }
    }

    /// Records that a request will not be retried with its current key.
    fn release_key(&mut self, in_session: InSession) {
        let Some(session) = self.objects.get_mut(&in_session.handle) else { return };
        if let Some((_, sequence)) = in_session.key.filter(|(id, _)| session.id() == Some(*id)) {
            session.outstanding.remove(&sequence);
        }
        if !session.waiting.is_empty() || session.is_released {
            self.wake_by(in_session.handle, Time(0));
        }
    }

    /// Records that a request was removed from the table. `refusal` is set if it was rejected and a retry would also be
    /// rejected.
    pub(super) fn ended(&mut self, request_id: RequestId, in_session: InSession, refusal: Option<&NotApplied>) {
        let Some(session) = self.objects.get_mut(&in_session.handle) else { return };
        session.requests -= 1;
        session.waiting.remove(&in_session.order);
        if session.opening.take_if(|opening| *opening == request_id).is_some() {
            session.refusal = refusal.filter(|_| !session.waiting.is_empty()).cloned();
        }
        self.release_key(in_session);
    }

    /// Returns whether there are no session objects.
    pub(super) fn is_empty(&self) -> bool {
        self.objects.is_empty() && self.timers.is_empty() && self.applying.is_empty()
    }
}

impl Session {
    fn id(&self) -> Option<SessionId> {
        self.present.map(|present| present.id)
    }

    /// Discards a session that the group no longer knows.
    fn forget(&mut self, id: SessionId) {
        if self.present.take_if(|present| present.id == id).is_some() {
            self.outstanding.clear();
        }
    }

    /// Allocates sequence numbers for an entry's commands and returns the first key, or `None` if the window is full.
    fn take_keys(&mut self, count: u64) -> Option<SessionKey> {
        let present = self.present.as_mut()?;
        present.lowest_outstanding = self.outstanding.first().copied().unwrap_or(present.next_sequence);
        if present.next_sequence + count - present.lowest_outstanding > SessionKey::WINDOW {
            return None;
        }
        let first = present.next_key();
        present.next_sequence += count - 1;
        self.outstanding.insert(first.sequence);
        Some(first)
    }
}

impl Requests {
    /// Adds an entry to a session object, where it waits for its keys.
    ///
    /// # Panics
    /// Panics if the entry has more commands than fit in a session window.
    pub(crate) fn begin_in_session(
        &mut self,
        handle: SessionHandle,
        request_id: RequestId,
        entry: NewEntry,
        deadline: Time,
    ) {
        assert!(u64::from(entry.count) <= SessionKey::WINDOW, "an entry must fit in its session's window");
        self.begin(request_id, Asked::Entry(entry), deadline);
        self.join(handle, request_id, None);
        self.wait_for_keys(request_id);
    }

    /// Handles the application releasing a session object. The session is closed once its pending commands have
    /// completed.
    pub(crate) fn release_session(&mut self, handle: SessionHandle) {
        if let Some(session) = self.sessions.objects.get_mut(&handle) {
            session.is_released = true;
            self.sessions.wake_by(handle, Time(0));
        }
    }

    /// Associates a request with a session object.
    fn join(&mut self, handle: SessionHandle, request_id: RequestId, key: Option<(SessionId, u64)>) {
        let request = self.open.get_mut(&request_id).expect("the request is in the table");
        request.session = Some(InSession { handle, order: request.place.1, key });
        self.sessions.objects.entry(handle).or_default().requests += 1;
    }

    fn wait_for_keys(&mut self, request_id: RequestId) {
        let request = self.open.get_mut(&request_id).expect("the request is in the table");
        let in_session = request.session.as_mut().expect("the request belongs to a session object");
        (request.stage, in_session.key) = (Stage::WaitsForKeys, None);
        self.deadlines.insert((request.deadline, request_id));
        self.sessions.objects.entry(in_session.handle).or_default().waiting.insert(in_session.order, request_id);
        self.sessions.wake_by(in_session.handle, Time(0));
    }

    /// Advances the session objects whose timers have expired. `expiry` is how long the group keeps an unused session.
    pub(crate) fn advance_sessions(&mut self, now: Time, expiry: Duration) -> Advanced {
        let mut advanced = Advanced::default();
        while let Some((_, handle)) = self.sessions.timers.first().copied().filter(|(at, _)| *at <= now) {
            self.sessions.timers.pop_first();
            let Some(session) = self.sessions.objects.get_mut(&handle) else { continue };
            session.timer = None;
            if let Some(refusal) = session.refusal.take() {
                advanced.refused.extend(session.waiting.values().map(|request_id| (*request_id, refusal.clone())));
                continue;
            }
            self.assign_keys(handle, now, &mut advanced);
            advanced.entries.extend(self.maintain(handle, now, expiry / 3));
        }

        for (request_id, _) in &advanced.refused {
            self.remove(*request_id, None);
        }
        advanced
    }

    /// Assigns keys to the waiting entries that fit in the session's window, and rejects those that are unlikely to
    /// finish in time.
    fn assign_keys(&mut self, handle: SessionHandle, now: Time, advanced: &mut Advanced) {
        let min_timeout = self.admission.min_timeout(now);
        let session =
            self.sessions.objects.get_mut(&handle).expect("the caller checked that the session object exists");
        while let Some((_, &request_id)) = session.waiting.first_key_value() {
            let request = self.open.get_mut(&request_id).expect("a waiting request is always in the table");
            self.rejected_timeout = request.is_too_late(now, min_timeout).then(|| request.deadline.since(now));
            if self.rejected_timeout.is_some() {
                session.waiting.pop_first();
                advanced.refused.push((request_id, NotApplied::Overloaded));
                continue;
            }

            let (Asked::Entry(entry), Some(in_session)) = (&mut request.asked, &mut request.session) else {
                unreachable!("only the commands of a session wait for keys")
            };
            let Some(first) = session.take_keys(entry.count.into()) else { return };

            session.waiting.pop_first();
            *entry = entry.with_keys(first);
            in_session.key = Some((first.session, first.sequence));
            // If the entry is rejected, it must be retried after the request that opened the session.
            self.begun += 1;
            (request.stage, request.place.1) = (Stage::Attempt, self.begun);
            advanced.entries.push((request_id, entry.clone()));
        }
    }

    /// Opens, renews or closes an object's session as needed. A session is renewed after it has been idle for `pause`.
    fn maintain(&mut self, handle: SessionHandle, now: Time, pause: Duration) -> Option<(RequestId, NewEntry)> {
        let session =
            self.sessions.objects.get_mut(&handle).expect("the caller checked that the session object exists");
        let is_done = session.is_released && session.waiting.is_empty() && session.outstanding.is_empty();

        match session.id() {
            id if is_done => {
                session.present = None;
                if session.requests == 0 {
                    self.sessions.objects.remove(&handle);
                }
                // If closing fails, the session eventually expires.
                id.map(|id| self.begin_own(NewEntry::session_close(id), now + pause))
            }
            Some(id) => {
                let is_idle = now >= session.used_at + pause;
                session.used_at = if is_idle { now } else { session.used_at };
                let next = session.used_at + pause.max(Duration::from_millis(1));
                self.sessions.wake_by(handle, next);
                let renewal = is_idle.then(|| self.begin_own(NewEntry::session_renewal(id), next))?;
                self.join(handle, renewal.0, Some((id, 0)));
                Some(renewal)
            }
            None if session.opening.is_none() => {
                let deadline = session.waiting.values().map(|request_id| self.open[request_id].deadline).max()?;
                let opening = self.begin_own(NewEntry::session_open(), deadline.max(now + OPENING_TIME));
                self.join(handle, opening.0, None);
                self.sessions.objects.entry(handle).or_default().opening = Some(opening.0);
                Some(opening)
            }
            None => None,
        }
    }

    fn begin_own(&mut self, entry: NewEntry, deadline: Time) -> (RequestId, NewEntry) {
        let request_id = RequestId::of_session_object(self.begun + 1);
        self.begin(request_id, Asked::Entry(entry.clone()), deadline);
        (request_id, entry)
    }

    /// Records that a request's entry at `index` was passed to the executor. Returns whether the request belongs to a
    /// session object. If so, it stays in the table, without a deadline, until the executor has processed it or handed
    /// it back.
    pub(super) fn keep_while_applied(&mut self, request_id: RequestId, index: Index, now: Time) -> bool {
        let Some(request) = self.open.get_mut(&request_id) else { return false };
        let Some(in_session) = request.session else { return false };
        request.stage = Stage::Applying;
        self.deadlines.remove(&(request.deadline, request_id));
        self.sessions.applying.push_back((index, request_id));
        self.sessions.objects.entry(in_session.handle).or_default().used_at = now;
        self.sessions.release_key(in_session);
        true
    }

    /// Records that the executor has processed the entries up to and including `index`.
    pub(crate) fn applied(&mut self, index: Index) {
        while let Some((_, request_id)) = self.sessions.applying.pop_front_if(|(at, _)| *at <= index) {
            self.remove(request_id, None);
        }
    }

    /// Records that a session object's request has opened session `id`.
    pub(crate) fn session_opened(&mut self, request_id: RequestId, id: SessionId) {
        let Some(in_session) = self.remove(request_id, None).and_then(|request| request.session) else { return };
        self.sessions.objects.entry(in_session.handle).or_default().present = Some(PortableSession::new(id));
        self.sessions.wake_by(in_session.handle, Time(0));
    }

    /// Handles a request that the executor handed back because the group does not know its session. Returns the
    /// request's outcome, or `None` if it continues in the next session.
    pub(crate) fn session_expired(&mut self, request_id: RequestId) -> Option<Outcome> {
        let expired = Some(Outcome::Unknown(Unknown::SessionExpired));
        let Some(request) = self.open.get(&request_id) else { return expired };
        let Some(InSession { handle, key, .. }) = request.session else { return expired };
        let has_commands = matches!(&request.asked, Asked::Entry(entry) if entry.kind == EntryKind::Commands);
        let can_move = has_commands && !request.may_be_applied;

        self.sessions.applying.retain(|(_, applying)| *applying != request_id);
        if let Some((id, _)) = key {
            self.sessions.objects.entry(handle).or_default().forget(id);
        }
        if can_move {
            self.wait_for_keys(request_id);
            return None;
        }

        // A request to open a session is handed back only if the session IDs are exhausted.
        self.remove(request_id, Some(&NotApplied::InvalidState("the group has run out of session IDs".into())));
        expired
    }
}
