//! Exactly-once sessions (dissertation §6.3). They remember which commands of which clients were applied, and the
//! replies.
//!
//! A client opens a session and numbers its commands. If it does not know the outcome of a command, it proposes the
//! command again. The command is then applied once, and both proposals get the same reply.
//!
//! [`Sessions`] takes committed entries and decides which of them the host applies. The result depends only on the log,
//! so it is the same on every server. Time is the log time of the entry. This folder must never know a clock, a file, a
//! thread, or what a command means.
//!
//! | what | file |
//! |---|---|
//! | which sessions exist, which of their commands were applied, when sessions end | `table.rs` |
//! | the ids of sessions, which differ between lineages | `beginning.rs` |
//! | the replies to applied commands | `replies.rs` |
//! | digests of the state, which are part of every snapshot like the sessions | `digests.rs` |
//! | the bytes of all this in a snapshot | `stored.rs` |
//!
//! The host applies a batch of commands as a whole. So there are two steps: [`Sessions::admit`] decides for a whole
//! batch which commands are applied, and [`Sessions::keep_replies`] keeps the replies afterwards. Each step takes the commands
//! in the order of the log, so the boundaries of entries and batches make no difference. The first step never looks at
//! a reply. So a server that lacks some replies decides like all others. It lacks them if its host had applied the
//! commands before it started.

mod beginning;
mod digests;
pub mod fuzz;
mod replies;
mod stored;
mod table;
#[cfg(test)]
mod tests;

pub use beginning::Beginning;
pub use digests::consistency_check;
pub use stored::{FrozenSessions, SessionsReader, StoredError};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use self::digests::Digests;
use self::replies::Replies;
use self::table::{Bounds, Classification, Table};
use crate::codec;
use crate::types::{
    Ballot, ClientName, ClusterId, Commands, Configuration, Entry, EntryKind, GroupClock, GroupId, GroupTime, Index,
    LogTime, PackedCommand, Reached, Revision, SessionId, SessionKey, Term, Version, WallTime,
};

/// The longest reply that is kept for retries, in bytes.
pub const MAX_REPLY_BYTES: usize = 1 << 20;

/// What the host answered to a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Answer<'a> {
    /// If the host rejected the command, its code.
    pub rejected: Option<i32>,
    /// The result; or, if the host rejected the command, the reason.
    pub bytes: &'a [u8],
}

impl<'a> From<&'a [u8]> for Answer<'a> {
    fn from(result: &'a [u8]) -> Self {
        Self { rejected: None, bytes: result }
    }
}

/// The reply to a command, from when it was applied. A snapshot has its fields in this order.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Reply {
    /// The revision of the command.
    pub revision: Revision,
    /// The term of its entry.
    pub term: Term,
    /// As [`Answer::rejected`].
    pub rejected: Option<i32>,
    /// As [`Answer::bytes`].
    pub bytes: Bytes,
}

/// What happens to a committed command, or to another request of a host.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Decision {
    /// The host applies it. It is the command at this position in [`Admitted`].
    Applied(usize),
    /// It has opened a session.
    Opened {
        /// The id of the session.
        session: SessionId,
        /// The revision of the request.
        revision: Revision,
        /// The term of its entry.
        term: Term,
    },
    /// There is nothing left to do: it renews or closes a session, or the host's state includes it already.
    Done {
        /// Its revision.
        revision: Revision,
        /// The term of its entry.
        term: Term,
    },
    /// It was applied before and is not applied again. This was the reply.
    Repeated(Reply),
    /// It was applied before and is not applied again. The reply is no longer kept.
    Forgotten,
    /// It was never applied and never will be, because its client declared that it will not propose it again.
    Abandoned,
    /// It is not applied. Whether it was applied before is unknown: it is too old, or its key is invalid.
    Ignored,
    /// It is not applied now, because the command before it in the session of a client is still outstanding.
    Early,
    /// Its session has ended, or never existed.
    Expired,
    /// It repeats a command, and its reply is known only after [`Sessions::keep_replies`].
    Pending,
}

/// A committed command, for the state machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Command<'a> {
    /// The revision of the command in its group. Revisions ascend, and are the same on every server. There are gaps, because
    /// requests about sessions take revisions, too.
    pub revision: Revision,
    /// The term of the leader that appended the command.
    pub term: Term,
    /// The group's time, in nanoseconds since the group was bootstrapped. It is the same on every server and never goes back.
    /// Use it for durations, such as leases. A state machine may look at no clock but this one and `wall_time`.
    pub log_time: LogTime,
    /// The time of day when the command was appended. It is the same on every server, and never goes back unless an
    /// operator resets it. It follows the median of the voters' clocks, so a minority of wrong clocks does not move it ahead.
    /// If it is behind, as after all servers were stopped, it jumps, by up to 40 days. If it is ahead, it runs at half speed.
    pub wall_time: WallTime,
    /// The bytes that were proposed.
    pub data: &'a [u8],
    /// The name of the client that proposed it; `None` if the host of a member did. It is the same on every server. If the port of
    /// clients has credentials, they prove the name.
    pub client: Option<&'a str>,
    /// The leader made it, because the deadline of the state machine has come. It has no bytes, and its result is dropped. Only a
    /// state machine that names deadlines gets ticks.
    pub is_tick: bool,
    /// The version of the group at this command. It is the same on every server, and may be below that of the state machine. Apply
    /// the command as that version did.
    pub version: Version,
}

impl Command<'_> {
    /// Both of its times.
    pub fn time(&self) -> GroupTime {
        GroupTime { log_time: self.log_time, wall_time: self.wall_time }
    }
}

/// Where a command is: its revision, the position of its entry in the batch, and the place of its bytes in the payload.
#[derive(Clone, Copy, Debug)]
struct Place {
    revision: Revision,
    entry: u32,
    start: u32,
    end: u32,
    /// The position of its client's name, if it has one.
    client: u32,
}

/// Committed entries, and what happens to the requests in them. Every request has a position, which counts the requests
/// of the entries in order.
#[derive(Debug, Default)]
pub struct Admitted {
    /// The entries. They hold the bytes of the commands.
    entries: Vec<Entry>,
    /// The wall time of each.
    wall_times: Vec<WallTime>,
    /// The commands that the host must apply, in log order.
    commands: Vec<Place>,
    /// The names of their clients.
    clients: Vec<ClientName>,
    /// One for each request; empty if the host applies all of them.
    decisions: Vec<Decision>,
    /// The version of the group. An upgrade is alone in its batch.
    pub(super) version: Version,
}

impl Admitted {
    /// Entries of which the host applies nothing.
    pub fn refused(entries: Vec<Entry>) -> Self {
        Self { entries, ..Self::default() }
    }

    /// The entries.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// How many commands the host must apply.
    pub fn len(&self) -> usize {
        self.commands.len()
    }

    /// Whether the host has nothing to apply.
    pub fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    /// A command that the host must apply.
    ///
    /// # Panics
    /// If `at` is not less than [`Admitted::len`].
    pub fn command(&self, at: usize) -> Command<'_> {
        let place = &self.commands[at];
        let entry = &self.entries[place.entry as usize];
        let data = &entry.payload[place.start as usize..place.end as usize];
        let wall_time = self.wall_times[place.entry as usize];
        let client = self.clients.get(place.client as usize).map(ClientName::as_str);
        let (revision, is_tick, version) = (place.revision, entry.kind == EntryKind::Tick, self.version);
        Command { revision, term: entry.term, log_time: entry.log_time, wall_time, data, client, is_tick, version }
    }

    /// How far the state is when the entries through `index` are applied.
    pub fn reached(&self, index: Index) -> Reached {
        let revision =
            self.entries.iter().rev().find(|entry| entry.index <= index).map_or(0, |entry| entry.last_revision);
        Reached { index, revision }
    }

    /// How far the state is just before the command at this position.
    ///
    /// # Panics
    /// As [`Admitted::command`].
    pub fn reached_before(&self, at: usize) -> Reached {
        let place = &self.commands[at];
        Reached { index: self.entries[place.entry as usize].index - 1, revision: place.revision - 1 }
    }

    /// Which command the request at this position became; `None` if the host does not get it.
    #[inline]
    pub fn command_of(&self, position: usize) -> Option<usize> {
        match self.decisions.get(position) {
            None => Some(position).filter(|at| *at < self.len()),
            Some(Decision::Applied(at)) => Some(*at),
            Some(_) => None,
        }
    }

    /// What happens to the request at this position.
    pub fn decision(&self, position: usize) -> Decision {
        self.decisions.get(position).cloned().unwrap_or(Decision::Applied(position))
    }
}

/// A change of the replies.
#[derive(Debug)]
enum ReplyChange {
    /// Keep the reply to this command.
    Keep { command: usize, session: SessionId, revision: Revision, term: Term },
    /// Remove the reply to this command. Its client does not need it any more.
    Forget { session: SessionId, revision: Revision },
    /// The session has ended. Remove all its replies.
    End { session: SessionId },
    /// Change the limit for the replies of one session.
    Bound { bytes: u32 },
    /// The request at `position` repeats the command with this revision. Look up its reply.
    Repeat { position: usize, session: SessionId, revision: Revision },
}

/// The sessions of one group, on one server.
#[derive(Clone, Debug, Default)]
pub struct Sessions {
    table: Table,
    replies: Replies,
    digests: Digests,
    /// It is kept here, because it also depends on every entry, and belongs into every snapshot.
    clock: GroupClock,
}

/// The changes of the replies that [`Sessions::admit`] leaves to [`Sessions::keep_replies`], in log order.
#[derive(Debug, Default)]
pub struct ReplyChanges(Vec<ReplyChange>);

impl ReplyChanges {
    /// Whether no reply changes.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Sessions {
    /// Takes the next committed entries, and decides what happens to each request in them. The host's own state may
    /// include the commands through `included` already. They are not applied again, but change the sessions.
    /// [`Sessions::keep_replies`] must follow.
    pub fn admit(&mut self, entries: Vec<Entry>, included: Revision) -> (Admitted, ReplyChanges) {
        let mut admitted = Admitted { wall_times: self.pass_wall_time(&entries), entries, ..Admitted::default() };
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

    /// The wall time at each of the next entries.
    fn pass_wall_time(&mut self, entries: &[Entry]) -> Vec<WallTime> {
        let mut before = self.table.now;
        let pass = |entry: &Entry| {
            self.clock.pass(entry, entry.log_time.since(std::mem::replace(&mut before, entry.log_time)));
            self.clock.shown()
        };
        entries.iter().map(pass).collect()
    }

    /// The usual case: the host must apply all requests in these entries, because they are commands without a session.
    /// Returns false if that is not so.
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
            commands.extend(places.map(|(revision, command)| Place::new(revision, at as u32, &command)));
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
        self.table.pass(entry.log_time);
        let decision = match entry.kind {
            EntryKind::Commands => {
                let commands = Commands::read(&entry.payload).into_iter().flat_map(|commands| commands.iter());
                for (revision, command) in (entry.revision_before() + 1..).zip(commands) {
                    let place = Place::new(revision, at, &command);
                    let decision = self.admit_command(place, term, command.key, included, admitted, changes);
                    admitted.decisions.push(decision);
                }
                return;
            }
            EntryKind::Tick | EntryKind::Upgrade => {
                let place = Place { revision, entry: at, start: 0, end: 0, client: u32::MAX };
                self.admit_command(place, term, None, included, admitted, changes)
            }
            EntryKind::NoOp | EntryKind::DigestRequest | EntryKind::CheckResult | EntryKind::Deletion => return,
            // The lost majority may have applied commands of any session. The settings stay.
            EntryKind::Recovery => return self.table.begin(entry, ended),
            EntryKind::BootstrapEntry | EntryKind::Configuration => {
                if entry.kind == EntryKind::BootstrapEntry {
                    self.table.begin(entry, ended);
                }
                self.table.expire(ended);
                if let Some(Configuration { settings, .. }) = configuration_of(entry) {
                    changes.0.push(ReplyChange::Bound { bytes: settings.session_reply_bytes });
                    self.table.bounds = Bounds::from(&settings);
                }
                return;
            }
            EntryKind::SessionOpen => {
                self.table.expire(ended);
                let opened = self.table.open(revision, ClientName::read(&entry.payload).flatten(), ended);
                opened.map_or(Decision::Expired, |session| Decision::Opened { session, revision, term })
            }
            EntryKind::SessionRenewal => {
                self.table.expire(ended);
                let is_used = SessionId::read_renewal(&entry.payload).is_some_and(|(id, client)| {
                    // To a client with another name, the session does not exist.
                    client.is_none_or(|it| self.table.client_of(id) == Some(&it)) && self.table.touch(id, revision)
                });
                if is_used { Decision::Done { revision, term } } else { Decision::Expired }
            }
            EntryKind::SessionClose => {
                self.table.expire(ended);
                if let Some(session) = SessionId::read(&entry.payload).filter(|&id| self.table.end(id)) {
                    ended(session);
                }
                Decision::Done { revision, term }
            }
        };
        admitted.decisions.push(decision);
    }

    fn admit_command(
        &mut self,
        mut place: Place,
        term: Term,
        key: Option<SessionKey>,
        included: Revision,
        admitted: &mut Admitted,
        changes: &mut ReplyChanges,
    ) -> Decision {
        let revision = place.revision;
        let is_included = revision <= included;
        if let Some(key) = key {
            let session = key.session;
            self.table.expire(&mut |session| changes.0.push(ReplyChange::End { session }));
            let forgotten = &mut |revision| changes.0.push(ReplyChange::Forget { session, revision });
            match self.table.decide(key, revision, forgotten) {
                Classification::Unknown => return Decision::Expired,
                Classification::Forgotten => return Decision::Forgotten,
                Classification::Abandoned => return Decision::Abandoned,
                Classification::Ignored => return Decision::Ignored,
                Classification::Early => return Decision::Early,
                Classification::Repeats { revision } => {
                    changes.0.push(ReplyChange::Repeat { position: admitted.decisions.len(), session, revision });
                    return Decision::Pending;
                }
                Classification::New if is_included => {}
                Classification::New => {
                    changes.0.push(ReplyChange::Keep { command: admitted.commands.len(), session, revision, term });
                    if let Some(client) = self.table.client_of(session) {
                        if admitted.clients.last() != Some(client) {
                            admitted.clients.push(*client);
                        }
                        place.client = admitted.clients.len() as u32 - 1;
                    }
                }
            }
        }
        if is_included {
            return Decision::Done { revision, term };
        }
        admitted.commands.push(place);
        Decision::Applied(admitted.commands.len() - 1)
    }

    /// Notes that the host has applied the first `applied` commands, and keeps the replies, which `answer` returns; `None` is
    /// a reply that is too long. If these are not all commands, the next one failed, and no reply behind it is kept.
    pub fn keep_replies<'a>(
        &mut self,
        admitted: &mut Admitted,
        changes: ReplyChanges,
        applied: usize,
        answer: impl Fn(usize) -> Option<Answer<'a>>,
    ) {
        for change in changes.0 {
            match change {
                ReplyChange::Keep { command, .. } if command >= applied => return,
                ReplyChange::Keep { command, session, revision, term } => {
                    if let Some(answer) = answer(command) {
                        self.replies.keep(session, revision, term, answer);
                    }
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

    /// Where the lineage began, as far as the entries have come.
    pub(super) fn beginning(&self) -> Beginning {
        self.table.beginning
    }

    /// The revision at which the lineage began.
    pub fn first_revision(&self) -> Revision {
        self.table.beginning.revision
    }

    /// The id of the session that the request with this revision opens.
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

    /// The number of sessions. Sessions that have expired may still be among them.
    pub fn len(&self) -> usize {
        self.table.len()
    }

    /// How many sessions expired, and how many were evicted, since the start or the last restore.
    pub fn ended(&self) -> (u64, u64) {
        (self.table.expired, self.table.evicted)
    }

    /// Whether there is no session.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// A copy of the sessions for a snapshot. It is cheap, because both share their data until one changes.
    pub fn freeze(&mut self) -> FrozenSessions {
        let replies = &mut self.replies;
        self.table.expire(&mut |session| replies.end(session));
        FrozenSessions::new(&self.table, &self.replies, &self.digests, self.clock)
    }

    /// Two digests: of the sessions without replies, which is equal on all servers with the same log, and of the
    /// sessions with replies. A server lacks replies if its host had applied their commands before it started.
    pub fn digests(&mut self) -> (u32, u32) {
        let replies = &mut self.replies;
        self.table.expire(&mut |session| replies.end(session));
        let [decisions, all] = [&Replies::default(), &self.replies]
            .map(|replies| FrozenSessions::new(&self.table, replies, &Digests::default(), self.clock).digest());
        (decisions, all)
    }
}

impl Place {
    fn new(revision: Revision, entry: u32, command: &PackedCommand) -> Self {
        let within = |at: usize| u32::try_from(at).expect("an entry is shorter than 4 GiB");
        Self { revision, entry, start: within(command.range.start), end: within(command.range.end), client: u32::MAX }
    }
}

/// The configuration in a bootstrap entry, or in an entry that holds nothing else.
pub(super) fn configuration_of(entry: &Entry) -> Option<Configuration> {
    match entry.kind {
        EntryKind::BootstrapEntry => {
            let payload =
                codec::decode::<(ClusterId, GroupId, Configuration, Option<Ballot>, Revision)>(&entry.payload);
            payload.ok().map(|payload| payload.2)
        }
        EntryKind::Configuration | EntryKind::Upgrade => codec::decode(&entry.payload).ok(),
        _ => None,
    }
}
