//! A client's commands, and the session that applies each of them once and in order (dissertation §6.3).
//!
//! The group applies a command only if it directly follows its predecessor or has the lowest outstanding sequence
//! number (`apply/sessions/table.rs`). No matter what this module sends, a command is therefore never applied twice or
//! after a later command, and the module only has to ensure that every command gets through. Commands are pipelined. If
//! one is rejected, the pipeline pauses until all in-flight attempts have completed and then restarts from the first
//! pending command.
//!
//! If the group has ended the session, a command moves to the next session only if none of its attempts can have been
//! applied. The next session is opened after every attempt in the previous one has completed, and the previous one
//! never applies anything again. No later command can have overtaken a command that moves, because the group would
//! have had to apply its predecessor first.
//!
//! A command that is unlikely to finish in time behind the in-flight ones fails without being sent (`pacing.rs`).

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::pacing::{Attempt, Pacing, time_needed};
use super::window::Window;
use super::wire::{End, OLDEST_VERSION, Request, timeout_ms};
use super::{Backoff, CALL_BYTES, CommandOptions, Ended, Explain, Link, Tag};
use crate::apply::{Completion, Outcome};
use crate::types::{NotApplied, Revision, SessionId, SessionKey, Term, Time, Unknown, Version};

/// No further commands are sent while this many bytes are awaiting a response.
const WINDOW_BYTES: usize = 4 << 20;
/// A session that has been idle for this long, or for a third of its expiry time, is renewed before use. This prevents
/// commands from getting an unknown outcome merely because the session expired while idle.
const IDLE_TIME: Duration = Duration::from_secs(10);
/// A rejected command is not retried this close to its deadline, because a timeout would turn its outcome from not
/// applied into unknown.
const RETRY_MARGIN: Duration = Duration::from_millis(20);
/// The call ID for session requests. Only one such request is in flight at a time.
pub(super) const SESSION_CALL: u64 = 1;

#[derive(Debug)]
struct Command {
    /// `None` if the caller already has its completion but the response to the last attempt is still outstanding.
    tag: Option<Tag>,
    data: Bytes,
    min_version: Version,
    is_urgent: bool,
    deadline: Time,
    /// The time that the caller allowed, which is known from the next flush on.
    timeout: Option<Duration>,
    /// Assigned when the command is first sent in the current session.
    sequence: Option<u64>,
    /// Whether the command has been sent in any session, which ties it to that session's lineage.
    is_tied_to_lineage: bool,
    /// The attempt that is in flight, if any.
    attempt: Option<Attempt>,
    /// Whether an earlier attempt had an unknown outcome.
    may_be_applied: bool,
}

/// Whether the session is attached to the current connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Attachment {
    #[default]
    None,
    Asked,
    /// The session is attached and can be used without renewal until this time.
    Until(Time),
}

/// The pending commands, keyed by call ID.
#[derive(Debug, Default)]
pub(super) struct Commands {
    open: BTreeMap<u64, Command>,
    /// The memory used by the pending commands, in bytes.
    pub(super) bytes: usize,
    session: Option<SessionId>,
    attachment: Attachment,
    idle_time: Duration,
    last_sequence: u64,
    /// The call ID at which sending resumes.
    next_id: u64,
    /// The most recently sent sequence number.
    last_sent: Option<u64>,
    /// The number of in-flight attempts and their total size in bytes.
    sent: (usize, usize),
    window: Window,
    pacing: Pacing,
    /// The highest call ID of a command that could not be sent immediately.
    waited_through: u64,
    /// The call ID of the latest urgent command.
    last_urgent: u64,
    /// Whether to restart from the first pending command once the in-flight attempts have completed.
    must_rewind: bool,
    backoff: Backoff,
    /// Why the last attempt was rejected. Cleared when an attempt succeeds.
    refusal: Option<NotApplied>,
    /// The highest call ID that was pending when a command last succeeded. If such a command expires before it is sent,
    /// the cause is the backlog ahead of it, not an unresponsive member.
    backlog_through: u64,
}

impl Commands {
    pub(super) fn push(&mut self, id: u64, tag: Tag, data: Bytes, options: CommandOptions, deadline: Time) {
        let CommandOptions { min_version, is_urgent } = options;
        self.bytes += CALL_BYTES + data.len();
        let command = Command {
            tag: Some(tag),
            data,
            min_version,
            is_urgent,
            deadline,
            timeout: None,
            sequence: None,
            is_tied_to_lineage: false,
            attempt: None,
            may_be_applied: false,
        };
        self.open.insert(id, command);
        if is_urgent {
            self.last_urgent = id;
        }
    }

    /// Records the timeouts of the commands that were proposed since the last call.
    pub(super) fn note_timeouts(&mut self, now: Time) {
        for command in self.open.values_mut().rev().take_while(|command| command.timeout.is_none()) {
            command.timeout = Some(command.deadline.since(now));
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub(super) fn has(&self, id: u64) -> bool {
        id == SESSION_CALL || self.open.contains_key(&id)
    }

    pub(super) fn has_session(&self) -> bool {
        self.session.is_some()
    }

    /// Returns whether any call is awaiting a response.
    pub(super) fn are_sent(&self) -> bool {
        self.sent.0 > 0 || self.attachment == Attachment::Asked
    }

    /// Returns the time at which a command may be sent without a response having arrived.
    pub(super) fn deadline(&self, now: Time) -> Time {
        self.backoff.end(now).min(self.pacing.deadline(now))
    }

    /// Sends every command that can be sent now. If it sends anything, it returns how long the member may take to show
    /// progress: the time that the commands in flight need, plus half of the shortest timeout, which leaves the other
    /// half for another member. The time that a command has left is irrelevant, because its wait is not the member's
    /// fault.
    pub(super) fn send(&mut self, now: Time, link: &mut Link, ended: &mut Ended) -> Option<Duration> {
        let timeout = self.send_in_order(now, link, ended);
        match self.open.last_key_value() {
            Some((&id, command)) if command.attempt.is_none() => self.waited_through = id,
            _ => self.pacing.record_none_waiting(),
        }
        timeout.map(|timeout| timeout / 2 + self.pacing.time_for(self.sent.0).min(timeout / 2))
    }

    /// Returns the shortest timeout of the commands that were sent or, if the session had to be requested first, the
    /// timeout of the first pending command.
    fn send_in_order(&mut self, now: Time, link: &mut Link, ended: &mut Ended) -> Option<Duration> {
        if self.must_rewind && !self.are_sent() {
            (self.must_rewind, self.next_id, self.last_sent) = (false, 0, None);
        }

        let (&first_id, first) =
            self.open.first_key_value().filter(|_| !self.must_rewind && self.backoff.is_over(now))?;
        // A command that is not in flight may yet be rejected below.
        let mut lowest = first.sequence.filter(|_| first_id < self.next_id);
        match self.attachment {
            Attachment::Until(until) if now < until || self.are_sent() => {}
            Attachment::Asked => return None,
            Attachment::None | Attachment::Until(_) => {
                self.attachment = Attachment::Asked;
                if first.is_urgent && link.version() > Some(OLDEST_VERSION) {
                    link.call(SESSION_CALL, Request::Expedite);
                }
                link.call(SESSION_CALL, Request::Session(self.session));
                return first.timeout;
            }
        }

        let (round_trip, mut timeout, mut rejected) = (self.pacing.round_trip(), None, Vec::new());
        for (&id, command) in self.open.range_mut(self.next_id..) {
            // Rejecting a command that may have been applied would leave its outcome unknown.
            let is_paced = !command.is_urgent && !command.may_be_applied;
            let (left, has_waited) = (command.deadline.since(now), id <= self.waited_through);
            let allowed = command.timeout.unwrap_or(left);
            let limit = self.pacing.limit(self.sent.0, allowed, left);
            let must_wait = is_paced && !self.pacing.has_room(now, self.sent.0, limit);
            if is_paced && has_waited && left < time_needed(round_trip, allowed) || must_wait && id < self.last_urgent {
                rejected.push(id);
                continue;
            }

            let sequence = command.sequence.unwrap_or(self.last_sequence + 1);
            let lowest_outstanding = *lowest.get_or_insert(sequence);
            let is_next = sequence == lowest_outstanding || self.last_sent == Some(sequence - 1);
            let is_too_late =
                self.refusal.is_some() && command.sequence.is_some() && now + RETRY_MARGIN > command.deadline;
            let is_full = sequence - lowest_outstanding >= SessionKey::WINDOW || self.sent.1 >= WINDOW_BYTES;
            if must_wait || !is_next || is_too_late || is_full || !self.window.has_room(self.sent.0) {
                break;
            }

            let (min_version, data) = (command.min_version, command.data.clone());
            // A member admits any command without a timeout.
            let timeout_ms = if is_paced { timeout_ms(now, command.deadline) } else { 0 };
            link.call(id, Request::Propose { sequence, lowest_outstanding, min_version, timeout_ms, command: data });
            (command.sequence, command.is_tied_to_lineage) = (Some(sequence), true);
            command.attempt = Some(self.pacing.begin(now, self.sent.0, limit, has_waited));
            self.sent = (self.sent.0 + 1, self.sent.1 + command.data.len());
            (self.next_id, self.last_sent, self.last_sequence) =
                (id + 1, Some(sequence), self.last_sequence.max(sequence));
            timeout = timeout.into_iter().chain(command.timeout).min();
        }

        for id in rejected {
            self.end(id, Completion::not_applied(NotApplied::Overloaded), ended);
        }
        timeout
    }

    /// Handles a lost connection. The in-flight attempts will never receive a response.
    pub(super) fn lose_connection(&mut self, now: Time) {
        if let Some(oldest) = self.open.values().find_map(|command| command.attempt) {
            self.pacing.record_unanswered(now, oldest, self.sent.0);
        }
        for command in self.open.values_mut() {
            command.may_be_applied |= command.attempt.take().is_some();
        }
        self.open.retain(|_, command| command.tag.is_some());
        (self.sent, self.attachment, self.must_rewind) = ((0, 0), Attachment::None, true);
        (self.backoff, self.window) = Default::default();
    }

    /// Handles the response to a call. Returns false if the response was unexpected.
    pub(super) fn answered(&mut self, now: Time, id: u64, end: End, ended: &mut Ended) -> bool {
        if id == SESSION_CALL {
            return self.attachment == Attachment::Asked && self.session_answered(now, end, ended);
        }

        let is_oldest = self.open.first_key_value().is_some_and(|(first, _)| *first == id);
        let Some(command) = self.open.get_mut(&id) else { return false };
        let Some(attempt) = command.attempt else { return false };
        if is_oldest {
            self.pacing.record_oldest_answered(attempt);
        }
        if end == End::Failed(NotApplied::Overloaded) {
            self.pacing.record_overloaded(now, attempt, command.deadline);
        }
        self.window.record(&end);
        let (may_be_applied, has_session_ended) = (command.may_be_applied, end == End::SessionEnded);
        let completion = match end {
            End::Done { revision, term, result } => Some(applied(Outcome::Applied, revision, term, result)),
            End::Rejected { revision: 0, .. } | End::Failed(_) if may_be_applied => {
                Some(Completion::unknown(Unknown::RetryRefused))
            }
            End::Rejected { revision, term, code, reason } => {
                Some(applied(Outcome::Rejected { rejection_code: code }, revision, term, reason))
            }
            End::ResultLost { revision: 0, .. } => Some(Completion::new(Outcome::ReplyForgotten, 0)),
            End::ResultLost { revision, term } => Some(applied(Outcome::ResultTooLarge, revision, term, Bytes::new())),
            End::Failed(reason) => Some(Completion::not_applied(reason)),
            End::Unknown(Unknown::Abandoned) => Some(Completion::unknown(Unknown::Abandoned)),
            End::SessionEnded => {
                self.attachment = Attachment::None;
                self.refused(now, NotApplied::Unavailable("the client's session expired or was evicted".into()));
                None
            }
            End::Unknown(_) => {
                command.may_be_applied = true;
                self.refused(now, NotApplied::NotLeader { leader: None });
                None
            }
            End::Retry(reason) => {
                self.refused(now, reason);
                None
            }
            End::Session { .. } | End::Operated(_) => return false,
        };

        let last_id = self.open.last_key_value().map_or(id, |(last, _)| *last);
        let command = self.open.get_mut(&id).expect("an in-flight command is never removed");
        command.attempt = None;
        self.sent = (self.sent.0 - 1, self.sent.1 - command.data.len());
        if let Some(Completion { revision: revision @ 1.., .. }) = completion {
            (self.backoff, self.refusal) = (Backoff::default(), None);
            self.backlog_through = last_id;
            if !may_be_applied {
                self.pacing.record_applied(now, attempt, revision);
            }
            if let Attachment::Until(until) = &mut self.attachment {
                *until = now + self.idle_time;
            }
        }

        match completion {
            Some(completion) => self.end(id, completion, ended),
            None if command.tag.is_none() => _ = self.open.remove(&id),
            None => {}
        }

        // If another attempt completes last, the request to resume the session finds that it has ended.
        if has_session_ended && !self.are_sent() {
            self.end_session(ended);
        }
        true
    }

    fn session_answered(&mut self, now: Time, end: End, ended: &mut Ended) -> bool {
        self.attachment = Attachment::None;
        match end {
            End::Session { session, expiry_ms } if self.session.is_none_or(|own| own == session) => {
                self.idle_time = IDLE_TIME.min(Duration::from_millis(expiry_ms) / 3).max(Duration::from_millis(1));
                (self.session, self.attachment) = (Some(session), Attachment::Until(now + self.idle_time));
                self.refusal = None;
            }
            End::SessionEnded if self.session.is_some() => self.end_session(ended),
            End::SessionEnded => {
                self.end_all(&NotApplied::InvalidState("the group does not allow sessions".into()), ended)
            }
            End::Failed(reason) => self.end_all(&reason, ended),
            End::Retry(reason) => self.refused(now, reason),
            End::Unknown(_) => self.refused(now, NotApplied::NotLeader { leader: None }),
            _ => return false,
        }
        true
    }

    fn refused(&mut self, now: Time, reason: NotApplied) {
        // `Busy` needs no backoff, because the command merely arrived before its predecessor.
        if !std::mem::replace(&mut self.must_rewind, true) && reason != NotApplied::Busy {
            self.backoff.begin(now);
            self.refusal = Some(reason);
        }
    }

    /// Handles a change of lineage. No command that was sent to the previous lineage is sent to the new one.
    pub(super) fn end_lineage(&mut self, ended: &mut Ended) {
        self.end_where(|it| it.is_tied_to_lineage.then(|| Completion::unknown(Unknown::SessionExpired)), ended);
        self.end_session(ended);
    }

    /// Handles a session that the group no longer knows. A command that may have been applied is never resent, because
    /// a new session cannot detect the duplicate. The others are numbered again in the next session.
    fn end_session(&mut self, ended: &mut Ended) {
        debug_assert!(!self.are_sent(), "the outcome of an in-flight attempt is not known yet");
        self.end_where(|it| it.may_be_applied.then(|| Completion::unknown(Unknown::SessionExpired)), ended);
        for command in self.open.values_mut() {
            command.sequence = None;
        }
        (self.session, self.attachment, self.last_sequence, self.must_rewind) = (None, Attachment::None, 0, true);
    }

    /// Fails all pending commands when no member will accept them.
    pub(super) fn end_all(&mut self, reason: &NotApplied, ended: &mut Ended) {
        let unknown = match reason {
            NotApplied::Closed => Unknown::Closed,
            NotApplied::Deleted => Unknown::Deleted,
            _ => Unknown::RetryRefused,
        };
        self.end_where(|command| Some(command.given_up(unknown, reason)), ended);
    }

    /// Fails the commands whose deadline has passed and returns the next deadline. `explain` receives the last
    /// rejection. `is_busy` indicates that the member has said that it is working.
    pub(super) fn fail_expired(&mut self, now: Time, is_busy: bool, explain: Explain<'_>, ended: &mut Ended) -> Time {
        let expired = self.open.iter().filter(|(_, command)| command.tag.is_some() && command.deadline <= now);
        let give_up = |(&id, command): (&u64, &Command)| {
            let overload = (is_busy || id <= self.backlog_through).then_some(&NotApplied::Overloaded);
            (id, command.given_up(Unknown::TimedOut, &explain(self.refusal.as_ref().or(overload))))
        };
        for (id, completion) in Vec::from_iter(expired.map(give_up)) {
            self.end(id, completion, ended);
        }
        self.open.values().filter(|it| it.tag.is_some()).map(|it| it.deadline).min().unwrap_or(Time::NEVER)
    }

    /// Cancels the commands with this tag.
    pub(super) fn cancel(&mut self, tag: Tag, ended: &mut Ended) {
        let cancelled = |it: &Command| it.given_up(Unknown::TimedOut, &NotApplied::Cancelled);
        self.end_where(|command| (command.tag == Some(tag)).then(|| cancelled(command)), ended);
    }

    /// Asks the group to close the session. If the request fails, the session eventually expires.
    pub(super) fn close_session(&self, id: u64, link: &mut Link) {
        if let Some(session) = self.session {
            link.call(id, Request::CloseSession(session));
        }
    }

    fn end_where(&mut self, end_of: impl Fn(&Command) -> Option<Completion>, ended: &mut Ended) {
        let open = self.open.iter().filter(|(_, command)| command.tag.is_some());
        let ends: Vec<_> = open.filter_map(|(id, command)| Some((*id, end_of(command)?))).collect();
        for (id, completion) in ends {
            self.end(id, completion, ended);
        }
    }

    /// Reports a command's completion to its caller. An in-flight command still counts against the send windows until
    /// its response arrives.
    fn end(&mut self, id: u64, completion: Completion, ended: &mut Ended) {
        let Some(mut command) = self.open.remove(&id) else { return };
        if let Some(tag) = command.tag.take() {
            self.bytes -= CALL_BYTES + command.data.len();
            ended.push((tag, completion));
        }
        if command.attempt.is_some() {
            self.open.insert(id, command);
        }
    }
}

impl Command {
    /// Returns the completion to report if the client stops retrying.
    fn given_up(&self, unknown: Unknown, reason: &NotApplied) -> Completion {
        if self.attempt.is_some() || self.may_be_applied {
            Completion::unknown(unknown)
        } else {
            Completion::not_applied(reason.clone())
        }
    }
}

fn applied(outcome: Outcome, revision: Revision, term: Term, result: Bytes) -> Completion {
    Completion { term, result, ..Completion::new(outcome, revision) }
}
