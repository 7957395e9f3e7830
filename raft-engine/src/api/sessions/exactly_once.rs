//! The session object: gives every command a key, so that the endpoint can repeat it until its end is known.
//!
//! The answers arrive on the thread that calls the state machines, or on the loop. They bring the next commands on. If
//! there is none to wait for, the loop calls [`Inner::wake`] after a pause.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_proto::apply::{Completion, Outcome, Unknown};
use raft_proto::endpoint::NotApplied;
use raft_proto::types::{GroupId, GroupSettings, NewEntry, SessionId, Time};

use super::plan::{Command, Plan};
use crate::api::group::{Applied, Group};
use crate::error::{CallError, Refused};
use crate::os::sync::{Mutex, lock};
use crate::requests::proposal::Proposal;
use crate::requests::responder::{Recipient, Responder, SessionAnswer as Answer};
use crate::runtime::input::Input;

/// The pause after the queue into the loop was full, or the group opened no session.
const PAUSE: Duration = Duration::from_millis(5);

/// A session that applies each command exactly once, also if the leader dies meanwhile.
///
/// It numbers its commands, proposes them again while their outcome is unknown, and keeps itself from expiring. The group
/// opens the session with the first command. Any thread may use it. After the last handle is dropped, commands in
/// progress continue, and then the session is closed.
///
/// Its commands keep their order, as those of [`Group::propose_submit`] do. They may wait in the session, so commands that
/// do not use this session can overtake them.
///
/// An outcome is unknown only if the time ends, the server is closed, or the group has ended the session: after
/// [`GroupSettings::session_expiry`] without contact, for [`GroupSettings::max_sessions`] newer ones, or by a recovery. New commands then use the next session.
///
/// For a client that goes from server to server, there is [`Group::open_session`].
pub struct Session {
    inner: Arc<Inner>,
}

#[derive(Default)]
struct State {
    plan: Plan<Responder>,
    /// The group was asked for a session, and has not answered.
    is_opening: bool,
    /// Why the group refused to open a session the last time.
    refusal: Option<NotApplied>,
    /// Nothing is proposed until the loop calls [`Inner::wake`].
    is_paused: bool,
    /// The loop calls [`Inner::wake`] by this time.
    wakes_at: Option<Time>,
    /// When the group last heard of the session.
    used_at: Time,
    /// The handle was dropped.
    is_released: bool,
}

/// What the handle shares with the loop, and with the commands in progress.
struct Inner {
    group: Group,
    state: Mutex<State>,
}

impl Group {
    /// A new session object. Does not block: the group opens the session with the first command.
    pub fn session(&self) -> Session {
        Session { inner: Arc::new(Inner { group: self.clone(), state: Mutex::new(State::default()) }) }
    }
}

impl Session {
    /// Proposes a command until it is applied, and returns the result. Waits.
    ///
    /// # Errors
    /// As [`Group::propose`]. [`Unknown::SessionExpired`]: see [`Session`]. [`CallError::ReplyForgotten`]: the command
    /// was applied, and its result is longer than [`GroupSettings::session_reply_bytes`].
    pub fn propose(&self, data: impl AsRef<[u8]>, timeout: Duration) -> Result<Applied, CallError> {
        let deadline = self.inner.group.deadline(timeout);
        let proposal = Proposal { tag: 0, data: data.as_ref(), session: None };
        let submit = |waiter| self.inner.submit([(Responder::Waiter(waiter), proposal)].into_iter(), deadline);
        let completion = self.inner.group.wait_by(deadline, submit)?;
        Ok(Applied { revision: completion.revision, term: completion.term, result: completion.result })
    }

    /// Submits many commands, in this order. All of them are accepted or none, and each has a completion of its own.
    /// Their [`Proposal::session`] must be `None`.
    ///
    /// A command without an answer after `give_up_after` ends as unknown; or as not applied, if no leader took it.
    ///
    /// # Errors
    /// [`Refused::TooLarge`] names the proposal that is wrong. [`Refused::Full`]: too much is in progress.
    pub fn propose_submit<'a>(
        &self,
        proposals: impl IntoIterator<Item = Proposal<'a>>,
        give_up_after: Duration,
    ) -> Result<(), Refused> {
        let proposals = proposals.into_iter().map(|proposal| (Responder::Stream(proposal.tag), proposal));
        self.inner.submit(proposals, self.inner.group.deadline(give_up_after))
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let mut state = lock(&self.inner.state);
        state.is_released = true;
        self.inner.close_if_done(&mut state);
    }
}

impl Inner {
    /// Adds commands, and proposes what can be proposed now.
    fn submit<'a>(
        self: &Arc<Self>,
        proposals: impl Iterator<Item = (Responder, Proposal<'a>)>,
        deadline: Time,
    ) -> Result<(), Refused> {
        let shared = self.group.shared();
        shared.check_process()?;
        let (limit_bytes, queue_bytes) = (shared.max_entry_bytes, shared.inbox.limit_bytes());
        let mut commands = Vec::new();
        for (position, (responder, proposal)) in proposals.enumerate() {
            let bytes = proposal.data.len();
            if bytes > limit_bytes {
                return Err(Refused::TooLarge { position, bytes, limit_bytes });
            }
            commands.push(Command { data: Bytes::copy_from_slice(proposal.data), deadline, responder });
        }
        let mut state = lock(&self.state);
        let more_bytes: usize = commands.iter().map(|command| command.data.len()).sum();
        if state.plan.bytes + more_bytes > queue_bytes && !state.plan.is_empty() {
            return Err(Refused::Full { limit_bytes: queue_bytes });
        }
        let ids: Vec<_> = commands.into_iter().map(|command| state.plan.add(command)).collect();
        let (Some(&first), Some(&last)) = (ids.first(), ids.last()) else { return Ok(()) };
        let mut proposed = self.propose_next(&mut state);
        if state.plan.is_waiting(last) {
            proposed = proposed.and_then(|()| self.wake_by(&mut state, deadline));
        }
        // An error means that the server is closed. Commands of earlier calls end with it, and so does this call if the loop
        // has a part of it.
        if proposed.is_err() && state.plan.is_waiting(first) {
            state.plan.remove_waiting(|id, _| id >= first);
            return proposed;
        }
        Ok(())
    }

    fn now(&self) -> Time {
        self.group.shared().clock.now()
    }

    /// Proposes everything that can be proposed now. If the queue is full, the loop tries again soon.
    ///
    /// # Errors
    /// The server is closed or has stopped.
    fn propose_next(self: &Arc<Self>, state: &mut State) -> Result<(), Refused> {
        if state.is_paused {
            return Ok(());
        }
        let submitted = match state.plan.needs_session() {
            true => self.open(state),
            false => state.plan.propose(|id, key, command| {
                let responder = Responder::Session(self.clone(), Answer::Command { id, is_repeated: false });
                let proposal = Proposal { tag: 0, data: &command.data, session: Some(key) };
                self.group.submit_proposals(std::iter::once(proposal), Some(responder), Some(command.deadline))
            }),
        };
        match submitted {
            Err(Refused::Full { .. }) => self.pause(state),
            submitted => submitted,
        }
    }

    /// Asks the group for a session. The first request has one attempt, so that commands whose time ends get a reason.
    fn open(self: &Arc<Self>, state: &mut State) -> Result<(), Refused> {
        if !state.is_opening {
            let deadline = state.refusal.as_ref().and_then(|_| state.plan.deadlines().max());
            let responder = Responder::Session(self.clone(), Answer::Opened);
            self.group.submit_session(NewEntry::session_open(), responder, deadline)?;
            state.is_opening = true;
        }
        Ok(())
    }

    /// Proposes nothing for a while, because the group cannot take it now.
    fn pause(self: &Arc<Self>, state: &mut State) -> Result<(), Refused> {
        self.wake_by(state, self.now() + PAUSE)?;
        state.is_paused = true;
        Ok(())
    }

    /// Lets the loop call [`Inner::wake`] at this time, or earlier.
    fn wake_by(self: &Arc<Self>, state: &mut State, at: Time) -> Result<(), Refused> {
        if state.wakes_at.is_none_or(|wakes_at| at < wakes_at) {
            if !self.group.shared().inbox.try_report(Input::Wake(self.clone(), at)) {
                return Err(Refused::Closed);
            }
            state.wakes_at = Some(at);
        }
        Ok(())
    }

    /// Renews the session if it was not used for a third of its life.
    fn keep_alive(self: &Arc<Self>, state: &mut State, now: Time) -> Result<(), Refused> {
        let Some(session) = state.plan.session().filter(|_| !state.is_released) else { return Ok(()) };
        let settings = self.group.status().and_then(|status| status.configuration.map(|it| it.settings.session_expiry));
        let pause = settings.unwrap_or(GroupSettings::default().session_expiry) / 3;
        if now.since(state.used_at) >= pause {
            state.used_at = now;
            let responder = Responder::Session(self.clone(), Answer::Renewed(session));
            // If the queue is full, the next time is early enough.
            let _ = self.group.submit_session(NewEntry::session_renewal(session), responder, Some(now + pause));
        }
        self.wake_by(state, state.used_at + pause)
    }

    /// Closes the session after the last command, if the handle was dropped.
    fn close_if_done(self: &Arc<Self>, state: &mut State) {
        if state.is_released
            && state.plan.is_empty()
            && let Some(session) = state.plan.session()
        {
            state.plan.end_session(session);
            let responder = Responder::Session(self.clone(), Answer::Closed);
            // If this fails, the session expires.
            let _ = self.group.submit_session(NewEntry::session_close(session), responder, None);
        }
    }
}

impl Recipient for Inner {
    fn group_id(&self) -> GroupId {
        self.group.id()
    }

    fn answered(self: Arc<Self>, answer: Answer, completion: Completion, stream: &mut Vec<Completion>) {
        let mut state = lock(&self.state);
        let state = &mut *state;
        let mut over = match &completion.outcome {
            Outcome::NotApplied(reason @ (NotApplied::Closed | NotApplied::Removed | NotApplied::Stopped)) => {
                Some(reason.clone())
            }
            Outcome::Unknown(Unknown::Closed) => Some(NotApplied::Closed),
            Outcome::Unknown(Unknown::Stopped) => Some(NotApplied::Stopped),
            _ => None,
        };
        match answer {
            Answer::Opened => {
                (state.is_opening, state.refusal) = (false, None);
                // If these fail, the server is closed, and so does the next proposal.
                let _ = match completion.outcome {
                    Outcome::Applied => {
                        state.plan.opened(SessionId::read(&completion.result).expect("an opening returns the id"));
                        state.used_at = self.now();
                        self.keep_alive(state, state.used_at)
                    }
                    Outcome::NotApplied(reason) => {
                        state.refusal = Some(reason);
                        self.pause(state)
                    }
                    _ => Ok(()),
                };
            }
            Answer::Command { id, is_repeated } => {
                let ended = match completion.outcome {
                    Outcome::Unknown(Unknown::SessionExpired) => {
                        // After the pause, this object watches the deadline of the command again.
                        let _ = self.pause(state);
                        state.plan.expired(id, is_repeated)
                    }
                    Outcome::Unknown(_) | Outcome::NotApplied(_) => state.plan.answered(id),
                    _ => {
                        state.used_at = self.now();
                        state.plan.answered(id)
                    }
                };
                if let Some(command) = ended {
                    command.responder.answer(completion, stream);
                }
            }
            Answer::Renewed(session) => {
                if completion.outcome == Outcome::Unknown(Unknown::SessionExpired) {
                    state.plan.end_session(session);
                }
            }
            Answer::Closed => return,
        }
        if over.is_none() {
            over = self.propose_next(state).err().map(|refused| over_by(&refused));
        }
        if let Some(reason) = over {
            state.end_waiting(Time::NEVER, &reason, stream);
        }
        self.close_if_done(state);
    }

    fn wake(self: Arc<Self>, stream: &mut Vec<Completion>) {
        let now = self.now();
        let mut state = lock(&self.state);
        if state.wakes_at.is_some_and(|at| at > now) {
            // An earlier wake-up was registered before this one.
            return;
        }
        (state.is_paused, state.wakes_at) = (false, None);
        let reason = state.refusal.clone().unwrap_or_else(|| match state.plan.session() {
            Some(_) => NotApplied::Overloaded,
            None => NotApplied::GivenUp("the group opened no session in time".into()),
        });
        state.end_waiting(now, &reason, stream);
        let mut proposed = self.propose_next(&mut state);
        if let Some(deadline) = state.plan.deadlines().min() {
            proposed = proposed.and_then(|()| self.wake_by(&mut state, deadline));
        }
        proposed = proposed.and_then(|()| self.keep_alive(&mut state, now));
        if let Err(refused) = proposed {
            state.end_waiting(Time::NEVER, &over_by(&refused), stream);
        }
        self.close_if_done(&mut state);
    }

    fn end(&self, stream: &mut Vec<Completion>) {
        let mut state = lock(&self.state);
        // The loop wakes this object no more. So the next command must find out that the server is closed.
        (state.is_paused, state.wakes_at) = (false, None);
        state.end_waiting(Time::NEVER, &NotApplied::Closed, stream);
    }
}

/// Why the server takes no more requests.
fn over_by(refused: &Refused) -> NotApplied {
    if *refused == Refused::Stopped { NotApplied::Stopped } else { NotApplied::Closed }
}

impl State {
    /// Ends the commands that wait to be proposed, and whose deadline is not after `until`.
    fn end_waiting(&mut self, until: Time, reason: &NotApplied, stream: &mut Vec<Completion>) {
        for command in self.plan.remove_waiting(|_, command| command.deadline <= until) {
            command.responder.answer(Completion::not_applied(reason.clone()), stream);
        }
    }
}
