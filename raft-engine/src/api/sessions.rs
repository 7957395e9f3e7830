//! Sessions: how a client repeats a command whose outcome is unknown, so that the group applies it once.
//!
//! [`Session`] does everything by itself, for clients in this process. The requests here (open, propose, renew, close) are
//! for clients that go from server to server. Such a session is a plain value.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use raft_proto::apply::Completion;
use raft_proto::endpoint::SessionHandle;
use raft_proto::types::{NewEntry, PortableSession, SessionId, SessionKey};

use super::group::{Applied, Group};
use crate::error::{CallError, Refused};
use crate::requests::proposal::Proposal;
use crate::requests::responder::Responder;
use crate::runtime::input::{Input, Way};

/// A session that applies each command exactly once, also if the leader dies meanwhile.
///
/// It numbers its commands, proposes them again while their outcome is unknown, and keeps itself from expiring. The group
/// opens the session with the first command. Any thread may use it. After it is dropped, commands in progress continue, and
/// then the session is closed.
///
/// Its commands keep their order, as those of [`Group::propose_submit`] do. They may wait in the session, so commands that
/// do not use this session can overtake them.
///
/// An outcome is unknown only if the time ends, the server is closed, or the group has ended the session: after
/// [`session_expiry`](crate::GroupSettings::session_expiry) without contact, for
/// [`max_sessions`](crate::GroupSettings::max_sessions) newer ones, or by a recovery. New commands then use the next session.
/// Without the setting `forwarding`, it is also unknown if this server stops leading: see [`Group::open_session`].
///
/// For a client that goes from server to server, there is [`Group::open_session`].
pub struct Session {
    group: Group,
    /// The endpoint has the state of the session under this name.
    handle: SessionHandle,
}

impl Session {
    /// Proposes a command until it is applied, and returns the result. Waits.
    ///
    /// # Errors
    /// As [`Group::propose`]. [`Unknown::SessionExpired`](crate::Unknown::SessionExpired): see [`Session`].
    /// [`CallError::ReplyForgotten`]: a retry found the command applied, and the session's outstanding results were longer than
    /// [`session_reply_bytes`](crate::GroupSettings::session_reply_bytes).
    pub fn propose(&self, data: impl AsRef<[u8]>, timeout: Duration) -> Result<Applied, CallError> {
        let deadline = self.group.deadline(timeout);
        let (proposal, way) = (without_key(Proposal::new(0, data.as_ref())), Way::InSession(self.handle, deadline));
        self.group.wait_at(deadline, || self.group.submit_to_wait(proposal, way)).map(Applied::of)
    }

    /// Submits many commands, in this order. All of them are accepted or none, and each has a completion of its own.
    /// Their [`Proposal::session`] is ignored.
    ///
    /// # Errors
    /// [`Refused::TooLarge`] names the proposal that is wrong. [`Refused::Full`]: too much is in progress.
    pub fn propose_submit<'a, P>(&self, proposals: P, timeout: Duration) -> Result<(), Refused>
    where
        P: IntoIterator<Item = Proposal<'a>, IntoIter: Clone>,
    {
        let way = Way::InSession(self.handle, self.group.deadline(timeout));
        self.group.submit_proposals(proposals.into_iter().map(without_key), way, |_| ())
    }
}

/// The endpoint gives the command its key later.
fn without_key(proposal: Proposal<'_>) -> Proposal<'_> {
    proposal.with_session(Some(SessionKey::PLACEHOLDER))
}

impl Drop for Session {
    fn drop(&mut self) {
        if self.group.shared().check_process().is_ok() {
            self.group.shared().inbox.report(Input::ReleaseSession { group: self.group.id(), session: self.handle });
        }
    }
}

impl Group {
    /// A new session object. Does not block: the group opens the session with the first command.
    pub fn session(&self) -> Session {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let handle = SessionHandle(COUNT.fetch_add(1, Ordering::Relaxed));
        Session { group: self.clone(), handle }
    }

    /// Opens a session. Within a session, a client can repeat a command whose outcome is unknown, and the group applies
    /// it once (dissertation §6.3). Waits.
    ///
    /// A session ends when it is closed, when it is not used for [`GroupSettings::session_expiry`], or when there are
    /// more than [`GroupSettings::max_sessions`] and it was used least recently. A new group does not know it, and a
    /// recovery from the loss of a quorum ends it.
    ///
    /// # Errors
    /// If the outcome is unknown, open another session: an unused one expires.
    ///
    /// [`GroupSettings::session_expiry`]: crate::GroupSettings::session_expiry
    /// [`GroupSettings::max_sessions`]: crate::GroupSettings::max_sessions
    pub fn open_session(&self, timeout: Duration) -> Result<PortableSession, CallError> {
        let opened = self.wait_session(timeout, NewEntry::session_open())?;
        Ok(PortableSession::new(SessionId::read(&opened.result).expect("an opening returns the id")))
    }

    /// As [`Group::open_session`], but submits. [`SessionId::read`] gets the id from the completion's result.
    ///
    /// # Errors
    /// The request was not accepted.
    pub fn open_session_submit(&self, tag: u64, timeout: Duration) -> Result<(), Refused> {
        self.submit_session(NewEntry::session_open(), Responder::Stream(tag), self.deadline(timeout))
    }

    /// Proposes one command of a session; [`PortableSession::next_key`] makes its key. Waits, and repeats the command
    /// if a leader was lost. If the outcome is unknown in the end, propose the command again with the same key, at this
    /// server or at another one: it is applied once, and every call returns the first result.
    ///
    /// An error is about this call. If an earlier call for the command ended as unknown, the command may have been
    /// applied by that one, also when a later call ends as not applied.
    ///
    /// To submit commands of a session, give [`Group::propose_submit`] proposals with a key.
    ///
    /// # Errors
    /// After these it is of no use to repeat the command:
    /// - [`CallError::ReplyForgotten`]: it was applied before, and its result is not kept any more.
    /// - [`NotApplied::Abandoned`](crate::NotApplied::Abandoned) and [`Unknown::Abandoned`](crate::Unknown::Abandoned):
    ///   the client has since named a higher [`SessionKey::lowest_outstanding`].
    /// - [`Unknown::SessionExpired`](crate::Unknown::SessionExpired): the session has ended.
    /// - [`Refused::SessionKey`]: the key is invalid.
    pub fn propose_in_session(
        &self,
        key: SessionKey,
        data: impl AsRef<[u8]>,
        timeout: Duration,
    ) -> Result<Applied, CallError> {
        let proposal = Proposal { tag: 0, data: data.as_ref(), session: Some(key) };
        self.propose_and_wait(proposal, timeout)
    }

    /// Uses a session without a command, so that it does not expire. Waits.
    ///
    /// # Errors
    /// [`Unknown::SessionExpired`](crate::Unknown::SessionExpired): the session has ended.
    pub fn renew_session(&self, session: SessionId, timeout: Duration) -> Result<(), CallError> {
        self.wait_session(timeout, NewEntry::session_renewal(session)).map(drop)
    }

    /// As [`Group::renew_session`], but submits.
    ///
    /// # Errors
    /// The request was not accepted.
    pub fn renew_session_submit(&self, tag: u64, session: SessionId, timeout: Duration) -> Result<(), Refused> {
        self.submit_session(NewEntry::session_renewal(session), Responder::Stream(tag), self.deadline(timeout))
    }

    /// Ends a session. You may repeat the call after any outcome. Waits.
    ///
    /// # Errors
    /// As [`Group::propose`].
    pub fn close_session(&self, session: SessionId, timeout: Duration) -> Result<(), CallError> {
        self.wait_session(timeout, NewEntry::session_close(session)).map(drop)
    }

    /// As [`Group::close_session`], but submits.
    ///
    /// # Errors
    /// The request was not accepted.
    pub fn close_session_submit(&self, tag: u64, session: SessionId, timeout: Duration) -> Result<(), Refused> {
        self.submit_session(NewEntry::session_close(session), Responder::Stream(tag), self.deadline(timeout))
    }

    fn wait_session(&self, timeout: Duration, entry: NewEntry) -> Result<Completion, CallError> {
        let deadline = self.deadline(timeout);
        let submit = |waiter| self.submit_session(entry.clone(), Responder::Waiter(waiter), deadline);
        self.wait_by(deadline, submit)
    }
}
