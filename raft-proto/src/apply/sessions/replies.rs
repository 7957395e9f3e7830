//! The replies to applied commands, for clients that retry them. Each session has a limit in bytes, beyond which the
//! oldest replies are removed. No decision depends on a reply.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::{Answer, MAX_REPLY_BYTES, Reply};
use crate::types::{GroupSettings, Revision, SessionId, Term};

/// The replies of one session.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Kept {
    bytes: usize,
    /// The replies by the revision of their command.
    pub(super) replies: BTreeMap<Revision, Reply>,
}

/// The replies of all sessions of a group.
#[derive(Clone, Debug)]
pub(super) struct Replies {
    /// The limit for the replies of one session, in bytes.
    pub(super) bound: u32,
    /// The sessions that have replies. Shared with a snapshot that is being written.
    pub(super) sessions: BTreeMap<SessionId, Arc<Kept>>,
}

impl Default for Replies {
    fn default() -> Self {
        Self { bound: GroupSettings::default().session_reply_bytes, sessions: BTreeMap::new() }
    }
}

impl Replies {
    /// Keeps a copy of the reply to the command with this revision. A reply that is longer than the limit is not kept, and
    /// removes no other.
    pub(super) fn keep(&mut self, session: SessionId, revision: Revision, term: Term, answer: Answer<'_>) {
        let Answer { rejected, bytes } = answer;
        if bytes.len() <= MAX_REPLY_BYTES.min(self.bound as usize) {
            let kept = Arc::make_mut(self.sessions.entry(session).or_default());
            kept.bytes += bytes.len();
            kept.replies.insert(revision, Reply { revision, term, rejected, bytes: Bytes::copy_from_slice(bytes) });
            kept.shrink(self.bound as usize);
        }
    }

    /// The reply to the command with this revision, if it is still kept.
    pub(super) fn get(&self, session: SessionId, revision: Revision) -> Option<Reply> {
        self.sessions.get(&session)?.replies.get(&revision).cloned()
    }

    /// Removes a reply that its client does not need any more.
    pub(super) fn forget(&mut self, session: SessionId, revision: Revision) {
        let Some(kept) = self.sessions.get_mut(&session) else { return };
        let kept = Arc::make_mut(kept);
        if let Some(reply) = kept.replies.remove(&revision) {
            kept.bytes -= reply.bytes.len();
        }
        if kept.replies.is_empty() {
            self.sessions.remove(&session);
        }
    }

    /// Removes all replies of a session that has ended.
    pub(super) fn end(&mut self, session: SessionId) {
        self.sessions.remove(&session);
    }

    /// Changes the limit for the replies of one session.
    pub(super) fn set_bound(&mut self, bytes: u32) {
        if bytes < self.bound {
            self.sessions.values_mut().for_each(|kept| Arc::make_mut(kept).shrink(bytes as usize));
            self.sessions.retain(|_, kept| !kept.replies.is_empty());
        }
        self.bound = bytes;
    }
}

impl Kept {
    fn shrink(&mut self, bound: usize) {
        while self.bytes > bound
            && let Some((_, reply)) = self.replies.pop_first()
        {
            self.bytes -= reply.bytes.len();
        }
    }
}
