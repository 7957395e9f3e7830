//! The replies to applied commands, for clients that retry them. Each session has a limit in bytes, beyond which the
//! oldest replies are removed. No decision depends on a reply.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::{Answer, MAX_REPLY_BYTES, Reply};
use crate::types::{GroupSettings, Revision, SessionId, Term};

/// A reply of at most so many bytes needs no memory of its own.
const SHORT_BYTES: usize = 22;

/// A [`Reply`], as it is kept.
#[derive(Clone, Debug)]
struct KeptReply {
    revision: Revision,
    term: Term,
    rejected: Option<i32>,
    bytes: KeptBytes,
}

#[derive(Clone, Debug)]
enum KeptBytes {
    Short(u8, [u8; SHORT_BYTES]),
    Long(Bytes),
}

/// The replies of one session.
#[derive(Clone, Debug, Default)]
pub(super) struct Kept {
    bytes: usize,
    /// In the order of their revisions.
    replies: VecDeque<KeptReply>,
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
    /// Keeps a copy of the reply to the command with this revision, which is the highest so far. A reply that is longer than the
    /// limit is not kept, and removes no other.
    pub(super) fn keep(&mut self, session: SessionId, revision: Revision, term: Term, answer: Answer<'_>) {
        let Answer { rejected, bytes } = answer;
        if bytes.len() <= MAX_REPLY_BYTES.min(self.bound as usize) {
            let kept = Arc::make_mut(self.sessions.entry(session).or_default());
            kept.bytes += bytes.len();
            debug_assert!(kept.replies.back().is_none_or(|last| last.revision < revision));
            kept.replies.push_back(KeptReply { revision, term, rejected, bytes: KeptBytes::copy(bytes) });
            kept.shrink(self.bound as usize);
        }
    }

    /// The reply to the command with this revision, if it is still kept.
    pub(super) fn get(&self, session: SessionId, revision: Revision) -> Option<Reply> {
        let kept = self.sessions.get(&session)?;
        kept.get(kept.find(revision)?)
    }

    /// Removes a reply that its client does not need any more.
    pub(super) fn forget(&mut self, session: SessionId, revision: Revision) {
        let Some(kept) = self.sessions.get_mut(&session) else { return };
        let kept = Arc::make_mut(kept);
        if let Some(reply) = kept.find(revision).and_then(|at| kept.replies.remove(at)) {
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

impl KeptBytes {
    fn copy(bytes: &[u8]) -> Self {
        let mut short = [0; SHORT_BYTES];
        let Some(place) = short.get_mut(..bytes.len()) else { return Self::Long(Bytes::copy_from_slice(bytes)) };
        place.copy_from_slice(bytes);
        Self::Short(bytes.len() as u8, short)
    }

    fn len(&self) -> usize {
        match self {
            Self::Short(length, _) => usize::from(*length),
            Self::Long(bytes) => bytes.len(),
        }
    }
}

impl Kept {
    pub(super) fn len(&self) -> usize {
        self.replies.len()
    }

    /// The reply at this place.
    pub(super) fn get(&self, at: usize) -> Option<Reply> {
        let KeptReply { revision, term, rejected, bytes } = self.replies.get(at)?.clone();
        let bytes = match bytes {
            KeptBytes::Short(length, short) => Bytes::copy_from_slice(&short[..length.into()]),
            KeptBytes::Long(bytes) => bytes,
        };
        Some(Reply { revision, term, rejected, bytes })
    }

    /// The place of the reply with this revision. Mostly it is the first.
    fn find(&self, revision: Revision) -> Option<usize> {
        match self.replies.front()?.revision == revision {
            true => Some(0),
            false => self.replies.binary_search_by_key(&revision, |reply| reply.revision).ok(),
        }
    }

    fn shrink(&mut self, bound: usize) {
        while self.bytes > bound
            && let Some(reply) = self.replies.pop_front()
        {
            self.bytes -= reply.bytes.len();
        }
    }
}
