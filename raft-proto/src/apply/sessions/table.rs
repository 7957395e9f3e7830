//! The session table, which tracks live sessions and the commands applied for each. Its contents depend only on the
//! sequence of entries, never on a reply, a clock, or anything else that differs between servers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::beginning::Beginning;
use crate::codec;
use crate::types::{ClientName, Entry, GroupClock, GroupSettings, LogTime, Revision, SessionId, SessionKey};

/// Maximum number of applied sequence numbers tracked per session. [`SessionKey::check`] rejects commands that would
/// need more.
pub(super) const MAX_APPLIED: usize = SessionKey::WINDOW as usize;

/// Maximum number of abandoned sequence ranges tracked per session. A single window never contains more.
pub(super) const MAX_ABANDONED: usize = MAX_APPLIED / 2;

/// Session limits, taken from the group settings.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Bounds {
    /// A session expires when it is not used for this long.
    pub(super) expiry: Duration,
    /// Maximum number of sessions.
    pub(super) sessions: u32,
}

impl From<&GroupSettings> for Bounds {
    fn from(settings: &GroupSettings) -> Self {
        Self { expiry: settings.session_expiry, sessions: settings.max_sessions }
    }
}

/// The classification of a command according to its session key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Classification {
    /// The first command with this sequence number. It must be applied.
    New,
    /// A duplicate of the command applied at `revision`.
    Repeats { revision: Revision },
    /// A duplicate whose client has since declared that it no longer needs the reply.
    Forgotten,
    /// The command was never applied and never will be, because its client declared that it would not retry it.
    Abandoned,
    /// The command is not applied, and whether it was applied earlier is unknown. Either it is too old, or its key
    /// fails [`SessionKey::check`], although no server proposes such a command.
    Ignored,
    /// The command is not applied now, because the previous command in the client's session is still outstanding.
    Early,
    /// The session does not exist.
    Unknown,
}

/// One session.
#[derive(Clone, Debug)]
pub(super) struct Session {
    /// The client that owns the session, or `None` if the application opened it on a member.
    pub(super) client: Option<ClientName>,
    /// The revision and log time of the last request that used the session.
    pub(super) used: (Revision, LogTime),
    /// The session's key in [`Table::by_use`]. It may be older than `used`, provided that no other session was used in
    /// between.
    pub(super) listed_at: Revision,
    /// The lowest sequence number that the client may still propose. Commands with lower numbers are no longer applied.
    pub(super) lowest: u64,
    /// The applied sequence numbers at or above `lowest`, in ascending order, with the revisions of their commands.
    pub(super) applied: VecDeque<(u64, Revision)>,
    /// The sequence numbers below `lowest` that were never applied, as sorted half-open ranges. All other sequence
    /// numbers from `known_from` to `lowest` were applied.
    pub(super) abandoned: VecDeque<(u64, u64)>,
    /// The session no longer tracks whether commands below this sequence number were applied.
    pub(super) known_from: u64,
}

/// All sessions of a group.
#[derive(Clone, Debug)]
pub(super) struct Table {
    pub(super) bounds: Bounds,
    pub(super) beginning: Beginning,
    /// The log time of the last entry.
    pub(super) now: LogTime,
    /// Shared with a snapshot that is being written.
    pub(super) sessions: BTreeMap<SessionId, Arc<Session>>,
    /// The sessions ordered by last use. The least recently used session expires first and is evicted first.
    by_use: BTreeMap<Revision, SessionId>,
    /// The number of sessions per client name.
    counts: BTreeMap<Option<ClientName>, usize>,
    /// The numbers of sessions that have expired or been evicted since this table was created.
    pub(super) expired: u64,
    pub(super) evicted: u64,
    checksums: Checksums,
}

/// The checksums of the sessions as of the last call to [`Table::checksum`], excluding sessions that have ended since.
#[derive(Clone, Debug, Default)]
struct Checksums {
    of: BTreeMap<SessionId, u32>,
    /// The wrapping sum of the values in `of`.
    sum: u32,
    /// The last revision that had used a session.
    through: Revision,
}

impl Checksums {
    fn insert(&mut self, id: SessionId, checksum: u32) {
        let before = self.of.insert(id, checksum).unwrap_or(0);
        self.sum = self.sum.wrapping_sub(before).wrapping_add(checksum);
    }

    fn remove(&mut self, id: SessionId) {
        self.sum = self.sum.wrapping_sub(self.of.remove(&id).unwrap_or(0));
    }
}

impl Default for Table {
    fn default() -> Self {
        let bounds = Bounds::from(&GroupSettings::default());
        let (beginning, sessions, by_use, counts, checksums) = Default::default();
        Self { bounds, beginning, now: LogTime(0), sessions, by_use, counts, expired: 0, evicted: 0, checksums }
    }
}

impl Table {
    pub(super) fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Returns a copy with only these sessions. It decides about their commands as this table would.
    pub(super) fn subset(&self, ids: impl Iterator<Item = SessionId>) -> Self {
        let mut copy = Self { bounds: self.bounds, beginning: self.beginning, now: self.now, ..Self::default() };
        for id in ids {
            if let Some(session) = self.sessions.get(&id).filter(|_| !copy.sessions.contains_key(&id)) {
                copy.insert(id, Session::clone(session));
            }
        }
        copy
    }

    /// Advances the time to the next entry's log time. Expired sessions are removed lazily by [`Table::expire`], which
    /// is called before they could affect a decision.
    pub(super) fn pass(&mut self, log_time: LogTime) {
        debug_assert!(self.now <= log_time, "log time never decreases along a log");
        self.now = log_time;
    }

    /// Removes expired sessions. This must be the first step in processing any entry that involves sessions or their
    /// limits.
    pub(super) fn expire(&mut self, ended: &mut impl FnMut(SessionId)) {
        while let Some((_, &id)) = self.by_use.first_key_value() {
            let (_, used_at) = self.sessions[&id].used;
            if used_at + self.bounds.expiry >= self.now {
                return;
            }
            self.end(id);
            self.expired += 1;
            ended(id);
        }
    }

    /// Starts a new lineage at `entry` and ends all sessions from earlier lineages.
    pub(super) fn begin(&mut self, entry: &Entry, ended: &mut impl FnMut(SessionId)) {
        self.beginning = Beginning::at(entry);
        self.by_use.clear();
        self.counts.clear();
        self.checksums = Checksums::default();
        for id in std::mem::take(&mut self.sessions).into_keys() {
            ended(id);
        }
    }

    /// Opens a session for the request at `revision`, evicting other sessions if the table is full. Returns `None` if
    /// the group does not allow sessions.
    pub(super) fn open(
        &mut self,
        revision: Revision,
        client: Option<ClientName>,
        ended: &mut impl FnMut(SessionId),
    ) -> Option<SessionId> {
        let max_sessions = self.bounds.sessions as usize;
        while self.sessions.len() >= max_sessions.max(1)
            && let Some(evicted) = self.to_evict()
        {
            self.end(evicted);
            self.evicted += 1;
            ended(evicted);
        }

        if max_sessions == 0 {
            return None;
        }

        let id = self.beginning.session(revision);
        self.insert(id, Session { client, ..Session::new((revision, self.now)) });
        Some(id)
    }

    /// Selects the least recently used session among the client names with the most sessions, so that a client that
    /// opens many sessions evicts only its own.
    fn to_evict(&self) -> Option<SessionId> {
        let max_count = self.counts.values().max()?;
        self.by_use.values().copied().find(|id| self.counts[&self.sessions[id].client] == *max_count)
    }

    /// The client that a session belongs to.
    pub(super) fn client_of(&self, id: SessionId) -> Option<&ClientName> {
        self.sessions.get(&id)?.client.as_ref()
    }

    /// Whether the request at `revision` was the last to use some session. Only valid while the table is being loaded
    /// from a snapshot.
    pub(super) fn is_used_by(&self, revision: Revision) -> bool {
        self.by_use.contains_key(&revision)
    }

    /// Adds a session.
    pub(super) fn insert(&mut self, id: SessionId, session: Session) {
        self.by_use.insert(session.listed_at, id);
        *self.counts.entry(session.client).or_default() += 1;
        let former = self.sessions.insert(id, Arc::new(session));
        assert!(former.is_none(), "each session has its own id");
        assert_eq!(self.by_use.len(), self.sessions.len(), "each request uses at most one session");
    }

    /// Records that the request at `revision` used the session. Returns whether the session exists.
    pub(super) fn touch(&mut self, id: SessionId, revision: Revision) -> bool {
        self.used(id, revision).is_some()
    }

    fn used(&mut self, id: SessionId, revision: Revision) -> Option<&mut Session> {
        let session = Arc::make_mut(self.sessions.get_mut(&id)?);
        session.used = (revision, self.now);
        // Commands from one session usually arrive together, so the session is often last in the order already.
        if self.by_use.last_key_value() != Some((&session.listed_at, &id)) {
            self.by_use.remove(&std::mem::replace(&mut session.listed_at, revision));
            self.by_use.insert(revision, id);
        }
        Some(session)
    }

    /// Ends a session. Returns whether it existed.
    pub(super) fn end(&mut self, id: SessionId) -> bool {
        let Some(session) = self.sessions.remove(&id) else { return false };
        self.by_use.remove(&session.listed_at);
        self.checksums.remove(id);
        if let Some(count @ 2..) = self.counts.remove(&session.client) {
            self.counts.insert(session.client, count - 1);
        }
        true
    }

    /// Returns a checksum of the table and the group's clock. Only the sessions that were used since the last call are
    /// encoded again.
    ///
    /// Check results store this value in the log, so its definition must never change.
    pub(super) fn checksum(&mut self, clock: GroupClock) -> u32 {
        let through = self.checksums.through;
        let most_recent_first = self.by_use.values().rev().map(|id| (*id, &self.sessions[id]));
        for (id, session) in most_recent_first.take_while(|(_, session)| session.used.0 > through) {
            let Session { client, used, lowest, applied, abandoned, known_from, listed_at: _ } = &**session;
            let encoded = codec::encode(&(id, client, used, lowest, applied, abandoned, known_from));
            self.checksums.insert(id, crc32c::crc32c(&encoded));
            self.checksums.through = self.checksums.through.max(used.0);
        }

        let Bounds { expiry, sessions } = self.bounds;
        crc32c::crc32c(&codec::encode(&(self.checksums.sum, self.now, clock, self.beginning, expiry, sessions)))
    }

    /// Classifies the command at `revision`, and records it as applied if it is new. Calls `forgotten` for each earlier
    /// command whose reply is no longer needed.
    pub(super) fn decide(
        &mut self,
        key: SessionKey,
        revision: Revision,
        forgotten: &mut impl FnMut(Revision),
    ) -> Classification {
        let Some(session) = self.used(key.session, revision) else { return Classification::Unknown };
        session.raise_lowest(key.lowest_outstanding.min(key.sequence), forgotten);
        let class = session.classify(key.sequence);
        if class == Classification::New {
            let at = session.find(key.sequence).expect_err("a new sequence number is not in the applied list");
            session.applied.insert(at, (key.sequence, revision));
        }
        class
    }
}

impl Session {
    /// Creates a session opened by the request with the given revision and log time.
    pub(super) fn new(used: (Revision, LogTime)) -> Self {
        // Sequence numbers start at 1.
        let (applied, abandoned) = Default::default();
        Self { client: None, used, listed_at: used.0, lowest: 1, applied, abandoned, known_from: 1 }
    }

    /// Returns the position of `sequence` in `applied`, or its insertion point as an error.
    fn find(&self, sequence: u64) -> Result<usize, usize> {
        match self.applied.back() {
            Some(&(last, _)) if last == sequence => Ok(self.applied.len() - 1),
            Some(&(last, _)) if last > sequence => self.applied.binary_search_by_key(&sequence, |&(it, _)| it),
            _ => Err(self.applied.len()),
        }
    }

    fn classify(&self, sequence: u64) -> Classification {
        if sequence < self.known_from {
            Classification::Ignored
        } else if sequence < self.lowest {
            let is_abandoned = self.abandoned.iter().any(|&(first, end)| (first..end).contains(&sequence));
            if is_abandoned { Classification::Abandoned } else { Classification::Forgotten }
        } else if let Ok(at) = self.find(sequence) {
            Classification::Repeats { revision: self.applied[at].1 }
        } else if sequence - self.lowest >= SessionKey::WINDOW {
            Classification::Ignored
        } else if self.client.is_some() && sequence > self.lowest && self.find(sequence - 1).is_err() {
            // A client's attempts can travel through different connections and members, so this is the only place where
            // their order can be enforced.
            Classification::Early
        } else {
            Classification::New
        }
    }

    /// Records that the client will not propose a sequence number below `lowest` again.
    fn raise_lowest(&mut self, lowest: u64, forgotten: &mut impl FnMut(Revision)) {
        while let Some((sequence, revision)) = self.applied.pop_front_if(|(first, _)| *first < lowest) {
            forgotten(revision);
            self.abandon_below(sequence);
            self.lowest = sequence + 1;
        }
        self.abandon_below(lowest);
    }

    /// Raises `lowest` to `end`, and records that the sequence numbers in between were never applied.
    fn abandon_below(&mut self, end: u64) {
        if end <= self.lowest {
            return;
        }

        match self.abandoned.back_mut() {
            Some(last) if last.1 == self.lowest => last.1 = end,
            _ => self.abandoned.push_back((self.lowest, end)),
        }
        self.lowest = end;

        if self.abandoned.len() > MAX_ABANDONED
            && let Some((_, end)) = self.abandoned.pop_front()
        {
            self.known_from = end;
        }
    }
}
