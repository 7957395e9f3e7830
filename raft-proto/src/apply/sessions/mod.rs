//! Exactly-once sessions (dissertation §6.3), which record the commands applied for each client and cache the replies.
//!
//! A client opens a session and numbers its commands. If the outcome of a command is unknown, the client proposes it
//! again. The command is applied only once, and both proposals receive the same reply.
//!
//! [`Sessions`] processes committed entries and decides which commands the application applies. The result depends only
//! on the log, so it is the same on every server. The only notion of time is the entry's log time. This module must
//! never depend on a clock, a file, a thread, or the meaning of a command.
//!
//! | Topic | File |
//! |---|---|
//! | Live sessions, their applied commands, and expiry | `table.rs` |
//! | Session IDs, which differ between lineages | `beginning.rs` |
//! | Commands that the leader evaluates | `evaluated.rs` |
//! | Cached replies | `replies.rs` |
//! | State digests, which are stored in every snapshot alongside the sessions | `digests.rs` |
//! | Whether application-managed state is as recent as a snapshot | `last_change.rs` |
//! | Snapshot encoding | `stored.rs` |
//!
//! Because the application applies a whole batch at a time, there are two steps: [`Sessions::admit`] decides which
//! commands in the batch to apply, and [`Sessions::keep_replies`] caches the replies afterward. Both steps process
//! commands in log order, so entry and batch boundaries make no difference. The first step never inspects a reply, so a
//! server that lacks some replies makes the same decisions as the others. A server lacks the replies to commands that
//! the application had already applied before the server started.

mod beginning;
mod digests;
mod evaluated;
pub mod fuzz;
mod last_change;
mod replies;
mod stored;
mod table;
#[cfg(test)]
mod tests;

pub use beginning::Beginning;
pub use digests::consistency_check;
pub use last_change::KeptState;
pub(super) use last_change::LastChange;
pub use stored::{FrozenSessions, SessionsReader, StoredError};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use self::digests::Digests;
use self::replies::Replies;
use self::table::{Bounds, Classification, Table};
use crate::codec;
use crate::types::{
    Ballot, ClientName, ClusterId, CommandOutcome, Commands, Configuration, Entry, EntryKind, GroupClock, GroupId,
    GroupTime, Index, LogTime, Origin, PackedCommand, Parts, Reached, Revision, SessionId, SessionKey, Term, Version,
    WallTime,
};

/// Maximum size of a reply that is cached for retries, in bytes.
pub const MAX_REPLY_BYTES: usize = 1 << 20;

/// The application's response to a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Answer<'a> {
    /// The rejection code, if the application rejected the command.
    pub rejected: Option<i32>,
    /// The result, or the reason if the application rejected the command.
    pub bytes: &'a [u8],
}

impl<'a> From<&'a [u8]> for Answer<'a> {
    fn from(result: &'a [u8]) -> Self {
        Self { rejected: None, bytes: result }
    }
}

/// The reply produced when a command was applied. Snapshots store the fields in this order.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Reply {
    /// The revision of the command.
    pub revision: Revision,
    /// The term of the command's entry.
    pub term: Term,
    /// See [`Answer::rejected`].
    pub rejected: Option<i32>,
    /// See [`Answer::bytes`].
    pub bytes: Bytes,
}

/// How a committed command or session request is handled.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Decision {
    /// The application applies the command, which is at this position in [`Admitted`].
    Applied(usize),
    /// The leader has evaluated the command. Its effect, if it has one, is among the commands in [`Admitted`].
    Evaluated {
        /// The revision of the command.
        revision: Revision,
        /// The term of the command's entry.
        term: Term,
        /// The outcome that the entry records.
        outcome: CommandOutcome,
        /// The result, or the reason for a rejection.
        result: Bytes,
    },
    /// The request opened a session.
    Opened {
        /// The session ID.
        session: SessionId,
        /// The revision of the request.
        revision: Revision,
        /// The term of the request's entry.
        term: Term,
    },
    /// No further action is needed, because the request renews or closes a session, or the application's state already
    /// includes it.
    Done {
        /// The revision of the request.
        revision: Revision,
        /// The term of the request's entry.
        term: Term,
    },
    /// The command is a duplicate and is not applied again. Contains the original reply.
    Repeated(Reply),
    /// The command is a duplicate and is not applied again. The original reply is no longer cached.
    Forgotten,
    /// The command was never applied and never will be, because its client declared that it would not retry it.
    Abandoned,
    /// The command is not applied, because it is too old or its session key is invalid. Whether it was applied earlier
    /// is unknown.
    Ignored,
    /// The command is not applied now, because the previous command in the client's session is still outstanding.
    Early,
    /// The session has ended or never existed.
    Expired,
    /// The command is a duplicate whose reply is not available until [`Sessions::keep_replies`] runs.
    Pending,
}

/// A committed command for the state machine to apply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Command<'a> {
    /// The command's revision within its group. Revisions increase and are the same on every server. They may have
    /// gaps, because session requests also consume revisions.
    pub revision: Revision,
    /// The term of the leader that appended the command.
    pub term: Term,
    /// The group's log time, in nanoseconds since bootstrap. It is the same on every server and never decreases. Use it
    /// to measure durations, such as leases. A state machine must not read any clock other than this one and
    /// `wall_time`.
    pub log_time: LogTime,
    /// The time of day when the command was appended. It is the same on every server, and never decreases unless an
    /// operator resets it.
    ///
    /// Wall time tracks the median of the voters' clocks, so a minority of incorrect clocks cannot move it forward. If
    /// it lags, for example after all servers were stopped, it jumps forward by up to 40 days. If it is ahead, it runs
    /// at half speed.
    pub wall_time: WallTime,
    /// The bytes that were proposed, or the effect if `is_effect` is set.
    pub data: &'a [u8],
    /// The name of the client that proposed the command, or `None` if the application proposed it on a member. It is
    /// the same on every server. The name is authenticated if the client port is configured with credentials.
    pub client: Option<&'a str>,
    /// Whether this is a tick, which the leader generates when the state machine's deadline arrives. A tick has no
    /// data, and its result is discarded. Only state machines that set deadlines receive ticks.
    pub is_tick: bool,
    /// Whether this is the effect that the leader's `evaluate` gave a command or a tick. Only state machines that
    /// evaluate receive effects. They also receive any commands and ticks from before the group switched to evaluation.
    pub is_effect: bool,
    /// The group's version at this command. It is the same on every server, and may be lower than the state machine's
    /// version. Apply the command exactly as that version would.
    pub version: Version,
}

impl Command<'_> {
    /// Returns the command's log time and wall time.
    pub fn time(&self) -> GroupTime {
        GroupTime { log_time: self.log_time, wall_time: self.wall_time }
    }
}

/// The location of a command: its revision, its entry's position in the batch, and its byte range in the entry's
/// payload.
#[derive(Clone, Copy, Debug)]
struct CommandLocation {
    revision: Revision,
    entry: u32,
    start: u32,
    end: u32,
    /// Index into `Admitted::clients`, or `u32::MAX` if the command did not come from a client.
    client: u32,
}

/// Committed entries and the decision for each of their requests. Requests are identified by position, counting across
/// all entries in order.
#[derive(Debug, Default)]
pub struct Admitted {
    /// The entries, which own the command payloads.
    entries: Vec<Entry>,
    /// The wall time of each entry.
    wall_times: Vec<WallTime>,
    /// The commands that the application must apply, in log order.
    commands: Vec<CommandLocation>,
    /// The names of the clients that proposed the commands.
    clients: Vec<ClientName>,
    /// One decision per request, or empty if the application applies every request.
    decisions: Vec<Decision>,
    /// The group's version. It is the same for the whole batch, because an upgrade is the only entry in its batch.
    pub(super) version: Version,
    /// The size of the largest reply that a session could cache during this batch, in bytes.
    pub(super) max_reply_bytes: u32,
    /// The last entry that evicted a session, and the number of sessions that the entries evicted.
    pub(super) evicted: (Index, u64),
    /// The first evaluated entry whose outcomes are incomplete, or contradict the sessions.
    pub(super) inconsistent_at: Option<Index>,
}

impl Admitted {
    /// Wraps entries without admitting any of their commands.
    pub fn refused(entries: Vec<Entry>) -> Self {
        Self { entries, ..Self::default() }
    }

    /// Returns the committed entries.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// Returns the number of commands that the application must apply.
    pub fn len(&self) -> usize {
        self.commands.len()
    }

    /// Whether the application has nothing to apply.
    pub fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    /// Returns the command at position `at`.
    ///
    /// # Panics
    /// If `at` is not less than [`Admitted::len`].
    #[inline(always)]
    pub fn command(&self, at: usize) -> Command<'_> {
        let place = &self.commands[at];
        let entry = &self.entries[place.entry as usize];
        let data = &entry.payload[place.start as usize..place.end as usize];
        let wall_time = self.wall_times[place.entry as usize];
        let client = self.clients.get(place.client as usize).map(ClientName::as_str);
        let (revision, is_tick, version) = (place.revision, entry.kind == EntryKind::Tick, self.version);
        let (term, is_effect) = (entry.term, matches!(entry.kind, EntryKind::Effects | EntryKind::TickEffects));
        Command { revision, term, log_time: entry.log_time, wall_time, data, client, is_tick, is_effect, version }
    }

    /// Returns the position of the state after applying the entries through `index`.
    pub fn reached(&self, index: Index) -> Reached {
        let revision =
            self.entries.iter().rev().find(|entry| entry.index <= index).map_or(0, |entry| entry.last_revision);
        Reached { index, revision }
    }

    /// Returns the position of the state just before the command at position `at`.
    ///
    /// # Panics
    /// See [`Admitted::command`].
    pub fn reached_before(&self, at: usize) -> Reached {
        let place = &self.commands[at];
        Reached { index: self.entries[place.entry as usize].index - 1, revision: place.revision - 1 }
    }

    /// Maps a request position to a command position, or returns `None` if the request is not passed to the
    /// application.
    #[inline]
    pub fn command_of(&self, position: usize) -> Option<usize> {
        match self.decisions.get(position) {
            None => Some(position).filter(|at| *at < self.len()),
            Some(Decision::Applied(at)) => Some(*at),
            Some(_) => None,
        }
    }

    /// Returns the decision for the request at `position`.
    pub fn decision(&self, position: usize) -> Decision {
        self.decisions.get(position).cloned().unwrap_or(Decision::Applied(position))
    }
}

/// An operation on the reply cache.
#[derive(Debug)]
enum ReplyChange {
    /// Cache the reply to this command.
    Keep { command: usize, session: SessionId, revision: Revision, term: Term },
    /// Cache a reply that is in the log.
    KeepEvaluated { session: SessionId, reply: Box<Reply> },
    /// Remove the reply to this command, because its client no longer needs it.
    Forget { session: SessionId, revision: Revision },
    /// The session has ended. Remove all its replies.
    End { session: SessionId },
    /// Change the per-session size limit.
    Bound { bytes: u32 },
    /// The request at `position` is a retry of the command at `revision`. Look up the original reply.
    Repeat { position: usize, session: SessionId, revision: Revision },
}

/// The sessions of one group, on one server.
#[derive(Clone, Debug, Default)]
pub struct Sessions {
    table: Table,
    replies: Replies,
    digests: Digests,
    /// Stored here because, like the sessions, the clock depends on every entry and is part of every snapshot.
    clock: GroupClock,
    /// Not part of a snapshot, because none ends at a part.
    parts: Parts,
    /// Not part of a digest, because a server may not know it.
    pub(super) last_change: Option<LastChange>,
}

/// The reply cache operations that [`Sessions::admit`] defers to [`Sessions::keep_replies`], in log order.
#[derive(Debug, Default)]
pub struct ReplyChanges(Vec<ReplyChange>);

impl ReplyChanges {
    /// Whether there are no operations.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Sessions {
    /// Decides how to handle each request in the next committed entries. The caller must call
    /// [`Sessions::keep_replies`] afterward.
    ///
    /// Application-managed state may already contain the commands through revision `included`. These commands are not
    /// applied again, but they still update the sessions.
    pub fn admit(&mut self, mut entries: Vec<Entry>, included: Revision) -> (Admitted, ReplyChanges) {
        for entry in &mut entries {
            self.parts.join(entry);
        }
        let mut admitted = Admitted { wall_times: self.pass_wall_time(&entries), entries, ..Admitted::default() };
        admitted.max_reply_bytes = self.replies.bound;
        let mut changes = ReplyChanges::default();

        if !self.admit_plain(&mut admitted, included) {
            admitted.commands.clear();
            let entries = std::mem::take(&mut admitted.entries);
            let requests = entries.iter().map(|entry| entry.count as usize).sum();
            admitted.commands.reserve(requests);
            admitted.decisions.reserve(requests);
            changes.0.reserve(2 * requests);

            for (at, entry) in entries.iter().enumerate() {
                self.admit_one(at as u32, entry, included, &mut admitted, &mut changes);
            }
            admitted.entries = entries;
        }

        (admitted, changes)
    }

    /// Advances the group clock over `entries` and returns the wall time of each.
    fn pass_wall_time(&mut self, entries: &[Entry]) -> Vec<WallTime> {
        let mut before = self.table.now;
        let pass = |entry: &Entry| {
            if entry.kind != EntryKind::EffectPart {
                self.clock.pass(entry, entry.log_time.since(std::mem::replace(&mut before, entry.log_time)));
            }
            self.clock.shown()
        };
        entries.iter().map(pass).collect()
    }

    /// Fast path for the common case in which every request is a command without a session and must be applied. Returns
    /// `false` if that is not the case.
    fn admit_plain(&mut self, admitted: &mut Admitted, included: Revision) -> bool {
        let Admitted { entries, commands, .. } = admitted;
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return true };
        if first.revision_before() < included {
            return false;
        }

        commands.reserve_exact(entries.iter().map(|entry| entry.count as usize).sum());
        for (at, entry) in entries.iter().enumerate() {
            let packed = Commands::read(&entry.payload).filter(|_| entry.kind == EntryKind::Commands);
            let Some(packed) = packed.filter(|packed| !packed.has_session()) else { return false };
            let places = (entry.revision_before() + 1..).zip(packed.iter());
            commands.extend(places.map(|(revision, command)| CommandLocation::new(revision, at as u32, &command)));
        }

        self.table.pass(last.log_time);
        true
    }

    fn admit_one(
        &mut self,
        at: u32,
        entry: &Entry,
        included: Revision,
        admitted: &mut Admitted,
        changes: &mut ReplyChanges,
    ) {
        let (revision, term) = (entry.last_revision, entry.term);
        let ended = &mut |session| changes.0.push(ReplyChange::End { session });
        if entry.kind != EntryKind::EffectPart {
            self.table.pass(entry.log_time);
        }

        let decision = match entry.kind {
            EntryKind::Commands => {
                let commands = Commands::read(&entry.payload).into_iter().flat_map(|commands| commands.iter());
                for (revision, command) in (entry.revision_before() + 1..).zip(commands) {
                    let place = CommandLocation::new(revision, at, &command);
                    let decision = self.admit_command(place, term, command.key, included, admitted, changes);
                    admitted.decisions.push(decision);
                }
                return;
            }
            EntryKind::Tick | EntryKind::Upgrade => {
                let place = CommandLocation { revision, entry: at, start: 0, end: 0, client: u32::MAX };
                self.admit_command(place, term, None, included, admitted, changes)
            }
            EntryKind::Effects | EntryKind::TickEffects => {
                return self.admit_evaluated(at, entry, included, admitted, changes);
            }
            EntryKind::NoOp
            | EntryKind::DigestRequest
            | EntryKind::CheckResult
            | EntryKind::Deletion
            | EntryKind::EffectPart => return,
            // End all sessions, because the lost majority may have applied commands from any of them. The settings are
            // preserved.
            EntryKind::Recovery => {
                // By recovering this server, the operator has also chosen its state.
                self.digests.dispute = None;
                return self.table.begin(entry, ended);
            }
            EntryKind::BootstrapEntry | EntryKind::Configuration => {
                if entry.kind == EntryKind::BootstrapEntry {
                    self.table.begin(entry, ended);
                }
                self.table.expire(ended);
                if let Some(Configuration { settings, .. }) = configuration_of(entry) {
                    changes.0.push(ReplyChange::Bound { bytes: settings.session_reply_bytes });
                    admitted.max_reply_bytes = admitted.max_reply_bytes.max(settings.session_reply_bytes);
                    self.table.bounds = Bounds::from(&settings);
                }
                return;
            }
            EntryKind::SessionOpen => {
                self.table.expire(ended);
                let opened = self.table.open(revision, ClientName::read(&entry.payload).flatten(), &mut |session| {
                    admitted.evicted = (entry.index, admitted.evicted.1 + 1);
                    ended(session);
                });
                opened.map_or(Decision::Expired, |session| Decision::Opened { session, revision, term })
            }
            EntryKind::SessionRenewal => {
                self.table.expire(ended);
                let is_used = self.session_in(entry).is_some_and(|id| self.table.touch(id, revision));
                if is_used { Decision::Done { revision, term } } else { Decision::Expired }
            }
            EntryKind::SessionClose => {
                self.table.expire(ended);
                if let Some(session) = self.session_in(entry).filter(|&id| self.table.end(id)) {
                    ended(session);
                }
                Decision::Done { revision, term }
            }
        };

        admitted.decisions.push(decision);
    }

    /// Returns the session that an entry renews or closes. A session is invisible to clients with a different name.
    fn session_in(&self, entry: &Entry) -> Option<SessionId> {
        let (id, client) = SessionId::read_with_client(&entry.payload)?;
        client.is_none_or(|client| self.table.client_of(id) == Some(&client)).then_some(id)
    }

    fn admit_command(
        &mut self,
        mut place: CommandLocation,
        term: Term,
        key: Option<SessionKey>,
        included: Revision,
        admitted: &mut Admitted,
        changes: &mut ReplyChanges,
    ) -> Decision {
        let revision = place.revision;
        if let Some(decision) = key.and_then(|key| self.decline(key, revision, admitted, changes)) {
            return decision;
        }
        if revision <= included {
            return Decision::Done { revision, term };
        }

        if let Some(SessionKey { session, .. }) = key {
            changes.0.push(ReplyChange::Keep { command: admitted.commands.len(), session, revision, term });
            place.client = self.list_client(session, admitted);
        }
        admitted.commands.push(place);
        Decision::Applied(admitted.commands.len() - 1)
    }

    /// Records a session command. Returns the decision if the command must not take effect.
    #[inline]
    fn decline(
        &mut self,
        key: SessionKey,
        revision: Revision,
        admitted: &Admitted,
        changes: &mut ReplyChanges,
    ) -> Option<Decision> {
        let session = key.session;
        self.table.expire(&mut |session| changes.0.push(ReplyChange::End { session }));
        let forgotten = &mut |revision| changes.0.push(ReplyChange::Forget { session, revision });
        match self.table.decide(key, revision, forgotten) {
            Classification::New => None,
            Classification::Unknown => Some(Decision::Expired),
            Classification::Forgotten => Some(Decision::Forgotten),
            Classification::Abandoned => Some(Decision::Abandoned),
            Classification::Ignored => Some(Decision::Ignored),
            Classification::Early => Some(Decision::Early),
            Classification::Repeats { revision } => {
                changes.0.push(ReplyChange::Repeat { position: admitted.decisions.len(), session, revision });
                Some(Decision::Pending)
            }
        }
    }

    /// Returns the value of [`CommandLocation::client`] for a command of this session.
    #[inline]
    fn list_client(&self, session: SessionId, admitted: &mut Admitted) -> u32 {
        let Some(client) = self.table.client_of(session) else { return u32::MAX };
        if admitted.clients.last() != Some(client) {
            admitted.clients.push(*client);
        }
        admitted.clients.len() as u32 - 1
    }

    /// Records that the application has applied the first `applied` commands, and caches their replies. `answer`
    /// returns a command's reply, or `None` if it is too large.
    ///
    /// If `applied` does not cover the whole batch, the operations from the next command onward remain in `changes`.
    pub fn keep_replies<'a>(
        &mut self,
        admitted: &mut Admitted,
        changes: &mut ReplyChanges,
        applied: usize,
        answer: impl Fn(usize) -> Option<Answer<'a>>,
    ) {
        let is_later = |change: &_| matches!(change, ReplyChange::Keep { command, .. } if *command >= applied);
        let first_later = if applied < admitted.len() { changes.0.iter().position(is_later) } else { None };
        for change in changes.0.drain(..first_later.unwrap_or(changes.0.len())) {
            match change {
                ReplyChange::Keep { command, session, revision, term } => {
                    if let Some(answer) = answer(command) {
                        self.replies.keep(session, revision, term, answer);
                    }
                }
                ReplyChange::KeepEvaluated { session, reply } => {
                    let answer = Answer { rejected: reply.rejected, bytes: &reply.bytes };
                    self.replies.keep(session, reply.revision, reply.term, answer);
                }
                ReplyChange::Forget { session, revision } => self.replies.forget(session, revision),
                ReplyChange::End { session } => self.replies.end(session),
                ReplyChange::Bound { bytes } => self.replies.set_bound(bytes),
                ReplyChange::Repeat { position, session, revision } => {
                    let reply = self.replies.get(session, revision);
                    admitted.decisions[position] = reply.map_or(Decision::Forgotten, Decision::Repeated);
                }
            }
        }
    }

    /// Returns the start of the lineage as of the last processed entry.
    pub(super) fn beginning(&self) -> Beginning {
        self.table.beginning
    }

    /// The name of the client that owns a session.
    pub(crate) fn client_of(&self, session: SessionId) -> Option<String> {
        self.table.client_of(session).map(|client| client.as_str().to_owned())
    }

    /// The revision at which the lineage began.
    pub fn first_revision(&self) -> Revision {
        self.table.beginning.revision
    }

    /// Returns the ID of the session opened by the request at `revision`.
    #[cfg(test)]
    pub(crate) fn id_of(&self, revision: Revision) -> SessionId {
        self.table.beginning.session(revision)
    }

    /// The log time of the last entry.
    pub fn log_time(&self) -> LogTime {
        self.table.now
    }

    /// The wall time of the last command.
    pub fn wall_time(&self) -> WallTime {
        self.clock.shown()
    }

    /// The group's clock after the last entry.
    pub fn clock(&self) -> GroupClock {
        self.clock
    }

    /// Returns the number of sessions, which may include expired sessions that have not been removed yet.
    pub fn len(&self) -> usize {
        self.table.len()
    }

    /// Returns the numbers of expired and evicted sessions since startup or the last restore.
    pub fn ended(&self) -> (u64, u64) {
        (self.table.expired, self.table.evicted)
    }

    /// Whether there are no sessions.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns a copy of the sessions for a snapshot. This is cheap because the data is copy-on-write.
    pub fn freeze(&mut self) -> FrozenSessions {
        let replies = &mut self.replies;
        self.table.expire(&mut |session| replies.end(session));
        FrozenSessions::new(&self.table, &self.replies, &self.digests, self.clock).with_last_change(self.last_change)
    }

    /// Returns two digests of the sessions for tests and the simulator: one without the replies and one with them.
    ///
    /// Only the first is equal on all servers with the same log, because a server lacks the replies to commands that
    /// the application had already applied before the server started.
    pub fn digests(&mut self) -> (u32, u32) {
        let replies = &mut self.replies;
        self.table.expire(&mut |session| replies.end(session));
        let [decisions, all] = [&Replies::default(), &self.replies]
            .map(|replies| FrozenSessions::new(&self.table, replies, &Digests::default(), self.clock).digest());
        (decisions, all)
    }
}

impl CommandLocation {
    fn new(revision: Revision, entry: u32, command: &PackedCommand) -> Self {
        let within = |at: usize| u32::try_from(at).expect("an entry is smaller than 4 GiB");
        Self { revision, entry, start: within(command.range.start), end: within(command.range.end), client: u32::MAX }
    }
}

/// Decodes the configuration in a bootstrap, configuration or upgrade entry.
pub(super) fn configuration_of(entry: &Entry) -> Option<Configuration> {
    match entry.kind {
        EntryKind::BootstrapEntry => {
            type Payload = (ClusterId, GroupId, Configuration, Option<Ballot>, Revision);
            let with_origin = |_| codec::decode::<(Payload, Origin)>(&entry.payload).map(|(payload, _)| payload);
            codec::decode::<Payload>(&entry.payload).or_else(with_origin).ok().map(|payload| payload.2)
        }
        EntryKind::Configuration | EntryKind::Upgrade => codec::decode(&entry.payload).ok(),
        _ => None,
    }
}
