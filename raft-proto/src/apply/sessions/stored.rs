//! The encoding of sessions in a snapshot. See docs/internals/disk-format.md for the individual fields.
//!
//! Sessions are stored as a sequence of records, each consisting of a length (u32) and a body encoded with [`codec`].
//! The first record contains the number of sessions and replies that follow.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use super::beginning::Beginning;
use super::digests::{Digests, MAX_KEPT};
use super::replies::{Kept, Replies};
use super::table::{Bounds, MAX_ABANDONED, MAX_APPLIED, Session, Table};
use super::{Answer, LastChange, MAX_REPLY_BYTES, Reply, Sessions};
use crate::codec::{self, CodecError};
use crate::types::{
    ClientName, ConsistencyCheck, GroupClock, Index, LogTime, Revision, SessionId, SessionKey, StateDigest,
};

/// Maximum record size in bytes, which is enough for the largest reply.
const MAX_RECORD_BYTES: usize = MAX_REPLY_BYTES + 1024;

/// A stored record. Sessions are sorted by ID, and each is followed by its replies in revision order.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Record {
    Head(Head),
    Session {
        id: SessionId,
        used_by: Revision,
        used_at: LogTime,
        lowest: u64,
        applied: Vec<(u64, Revision)>,
        known_from: u64,
        abandoned: Vec<(u64, u64)>,
        client: Option<ClientName>,
    },
    Reply(Reply),
    /// The state digest for the request at `index`. These records follow the sessions, sorted by index, and are not
    /// counted in the header.
    Digest {
        index: Index,
        digest: StateDigest,
    },
    /// What consistency checks have established about the state. Follows the digests, and is omitted if they
    /// have not established anything.
    Checks {
        confirmed: Revision,
        dispute: Option<ConsistencyCheck>,
    },
    /// Follows all other records, from format 3 on.
    LastChange(LastChange),
}

/// The first record. `sessions` and `replies` count the records that follow.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Head {
    log_time: LogTime,
    expiry_nanoseconds: u64,
    max_sessions: u32,
    reply_bytes: u32,
    sessions: u64,
    replies: u64,
    clock: GroupClock,
    beginning: Beginning,
}

/// A copy of the sessions taken at the start of a snapshot.
#[derive(Debug)]
pub struct FrozenSessions {
    head: Option<Head>,
    sessions: btree_map::IntoIter<SessionId, Arc<Session>>,
    replies: BTreeMap<SessionId, Arc<Kept>>,
    /// The replies of the last session, and how many of them were written.
    current: Option<(Arc<Kept>, usize)>,
    digests: btree_map::IntoIter<Index, StateDigest>,
    checks: Option<Record>,
    last_change: Option<LastChange>,
}

impl FrozenSessions {
    pub(super) fn new(table: &Table, replies: &Replies, digests: &Digests, clock: GroupClock) -> Self {
        let head = Head {
            log_time: table.now,
            expiry_nanoseconds: u64::try_from(table.bounds.expiry.as_nanos()).unwrap_or(u64::MAX),
            max_sessions: table.bounds.sessions,
            reply_bytes: replies.bound,
            sessions: table.sessions.len() as u64,
            replies: replies.sessions.values().map(|kept| kept.len() as u64).sum(),
            clock,
            beginning: table.beginning,
        };
        let has_checks = digests.confirmed > 0 || digests.dispute.is_some();
        Self {
            head: Some(head),
            sessions: table.sessions.clone().into_iter(),
            replies: replies.sessions.clone(),
            current: None,
            digests: digests.kept.clone().into_iter(),
            checks: has_checks
                .then(|| Record::Checks { confirmed: digests.confirmed, dispute: digests.dispute.clone() }),
            last_change: None,
        }
    }

    pub(super) fn with_last_change(self, last_change: Option<LastChange>) -> Self {
        Self { last_change, ..self }
    }

    /// Continues the log time and the wall time of a group in a backup, because the restored state may depend on them.
    /// Must be called before the first chunk.
    pub fn continue_clocks(&mut self, backup: &Sessions) {
        if let Some(head) = &mut self.head {
            (head.log_time, head.clock) = (backup.table.now, backup.clock);
        }
    }

    /// Returns the next chunk of approximately `about` bytes, and whether it is the last. Must not be called again
    /// after the last chunk.
    pub fn next_piece(&mut self, about: usize) -> (Bytes, bool) {
        let mut piece = Vec::new();
        while piece.len() < about {
            let Some(record) = self.next_record() else { return (piece.into(), true) };
            let start = piece.len();
            piece.extend_from_slice(&[0; 4]);
            codec::encode_into(&record, &mut piece);
            let length = u32::try_from(piece.len() - start - 4).expect("a record is smaller than 4 GiB");
            piece[start..start + 4].copy_from_slice(&length.to_le_bytes());
        }
        (piece.into(), false)
    }

    fn next_record(&mut self) -> Option<Record> {
        if let Some(head) = self.head.take() {
            return Some(Record::Head(head));
        }

        if let Some((kept, written)) = &mut self.current {
            if let Some(reply) = kept.get(*written) {
                *written += 1;
                return Some(Record::Reply(reply));
            }
            self.current = None;
        }

        let Some((id, session)) = self.sessions.next() else {
            let Some((index, digest)) = self.digests.next() else {
                return self.checks.take().or_else(|| self.last_change.take().map(Record::LastChange));
            };
            return Some(Record::Digest { index, digest });
        };

        self.current = self.replies.remove(&id).map(|kept| (kept, 0));
        let applied = session.applied.iter().copied().collect();
        let abandoned = session.abandoned.iter().copied().collect();
        let &Session { used: (used_by, used_at), lowest, known_from, client, .. } = &*session;
        Some(Record::Session { id, used_by, used_at, lowest, applied, known_from, abandoned, client })
    }

    /// Returns the CRC32C of the entire encoding.
    pub(super) fn digest(mut self) -> u32 {
        let mut crc = 0;
        loop {
            let (piece, is_last) = self.next_piece(64 << 10);
            crc = crc32c::crc32c_append(crc, &piece);
            if is_last {
                return crc;
            }
        }
    }
}

/// An error decoding stored sessions.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StoredError {
    /// A record cannot be decoded.
    #[error("cannot decode a session record: {0}")]
    Codec(#[from] CodecError),
    /// The records contradict each other.
    #[error("the session data is corrupted: {what}")]
    Damaged {
        /// A description of the inconsistency.
        what: &'static str,
    },
}

/// Decodes the output of [`FrozenSessions`] from chunks of any size.
#[derive(Debug, Default)]
pub struct SessionsReader {
    rest: BytesMut,
    sessions: Sessions,
    /// The number of sessions and replies still expected, or `None` until the header has been read.
    missing: Option<(u64, u64)>,
    /// The last session that was read.
    last: SessionId,
    /// The revisions of that session's applied commands whose replies may still follow.
    unanswered: BTreeSet<Revision>,
    /// The total size of that session's replies so far, in bytes.
    reply_bytes: usize,
}

impl SessionsReader {
    /// Decodes the next chunk.
    ///
    /// # Errors
    /// Fails if the data is corrupted. The reader must not be used afterward.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), StoredError> {
        self.rest.extend_from_slice(bytes);
        while self.rest.len() >= 4 {
            let length = (&self.rest[..4]).get_u32_le() as usize;
            if length > MAX_RECORD_BYTES {
                return damaged("a record is too large");
            }
            if self.rest.len() < 4 + length {
                break;
            }
            let record = self.rest.split_to(4 + length);
            self.take(codec::decode(&record[4..])?)?;
        }
        Ok(())
    }

    fn take(&mut self, record: Record) -> Result<(), StoredError> {
        let Sessions { table, replies, digests, clock, parts: _, last_change } = &mut self.sessions;
        let has_checks = digests.confirmed > 0 || digests.dispute.is_some();
        match (record, &mut self.missing) {
            _ if last_change.is_some() => return damaged("a record is out of order"),
            (Record::LastChange(change), Some((0, 0))) => *last_change = Some(change),
            (Record::Head(head), missing @ None) => {
                *missing = Some((head.sessions, head.replies));
                (table.now, table.beginning, *clock) = (head.log_time, head.beginning, head.clock);
                let expiry = Duration::from_nanos(head.expiry_nanoseconds);
                table.bounds = Bounds { expiry, sessions: head.max_sessions };
                replies.bound = head.reply_bytes;
            }
            (
                Record::Session { id, used_by, used_at, lowest, applied, known_from, abandoned, client },
                Some((missing @ 1.., _)),
            ) => {
                *missing -= 1;
                let is_new = id > self.last && used_at <= table.now && !table.is_used_by(used_by);
                if !is_new
                    || !is_valid_applied_list(&applied, lowest)
                    || !is_valid_abandoned_list(&abandoned, known_from, lowest)
                {
                    return damaged("a session is invalid");
                }

                (self.last, self.reply_bytes) = (id, 0);
                self.unanswered = applied.iter().map(|&(_, revision)| revision).collect();
                let (applied, abandoned, new) = (applied.into(), abandoned.into(), Session::new((used_by, used_at)));
                table.insert(id, Session { client, lowest, applied, abandoned, known_from, ..new });
            }
            (Record::Reply(Reply { revision, term, rejected, bytes }), Some((_, missing @ 1..))) => {
                *missing -= 1;
                if revision == 0 || !self.unanswered.remove(&revision) {
                    return damaged("a reply has no matching command");
                }
                self.reply_bytes += bytes.len();
                if bytes.len() > MAX_REPLY_BYTES || self.reply_bytes > replies.bound as usize {
                    return damaged("the replies of a session exceed their limit");
                }

                // Replies are sorted by revision, so no earlier reply may follow this one.
                self.unanswered = self.unanswered.split_off(&revision);
                replies.keep(self.last, revision, term, Answer { rejected, bytes: &bytes });
            }
            (Record::Digest { index, digest }, Some((0, 0))) if !has_checks => {
                if digests.kept.len() == MAX_KEPT
                    || digests.kept.last_key_value().is_some_and(|(last, _)| *last >= index)
                {
                    return damaged("a digest is invalid");
                }
                digests.keep(index, digest);
            }
            (Record::Checks { confirmed, dispute }, Some((0, 0))) if !has_checks => {
                if confirmed == 0 && dispute.is_none() {
                    return damaged("the record of consistency checks is empty");
                }
                (digests.confirmed, digests.dispute) = (confirmed, dispute);
            }
            _ => return damaged("a record is out of order"),
        }

        Ok(())
    }

    /// Returns the decoded sessions. Call this after pushing the last chunk.
    ///
    /// # Errors
    /// Fails if the data is truncated.
    pub fn finish(self) -> Result<Sessions, StoredError> {
        if self.missing != Some((0, 0)) || !self.rest.is_empty() {
            return damaged("the records are truncated");
        }
        Ok(self.sessions)
    }
}

/// Whether `applied` is a valid list of applied sequence numbers: ascending and within the session's window.
fn is_valid_applied_list(applied: &[(u64, Revision)], lowest: u64) -> bool {
    let is_in_window = |sequence: u64| sequence >= lowest && sequence - lowest < SessionKey::WINDOW;
    applied.len() <= MAX_APPLIED
        && applied.is_sorted_by(|a, b| a.0 < b.0)
        && applied.iter().all(|&(sequence, _)| is_in_window(sequence))
}

/// Whether `abandoned` is a valid list of ranges: ascending, non-adjacent, and between `known_from` and `lowest`.
fn is_valid_abandoned_list(abandoned: &[(u64, u64)], known_from: u64, lowest: u64) -> bool {
    abandoned.len() <= MAX_ABANDONED
        && known_from <= lowest
        && abandoned.is_sorted_by(|a, b| a.1 < b.0)
        && abandoned.iter().all(|&(first, end)| known_from <= first && first < end && end <= lowest)
}

fn damaged<T>(what: &'static str) -> Result<T, StoredError> {
    Err(StoredError::Damaged { what })
}
