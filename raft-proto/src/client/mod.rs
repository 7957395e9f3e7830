//! The protocol for non-members (clients and operators), and the client state machine.
//!
//! A [`Client`] sends proposals and queries through one member of a group, with many calls in flight on a single
//! connection. It consumes calls and network events, produces [`Effect`]s and completions, and receives the time as an
//! argument. Both the real client and the simulator run this code. The server side is in `endpoint/clients/`.
//!
//! | Topic | File |
//! |---|---|
//! | Wire format | `wire.rs`, `additions.rs`, `link.rs`; also `operator.rs` for operators |
//! | Applying commands once and in order | `commands.rs` |
//! | Sending no more commands than can finish in time | `pacing.rs` |
//! | Retrying queries | `queries.rs` |
//! | Known members, lineage and dial order | `members.rs` |
//! | Detecting a stalled member | `progress.rs` |
//! | Switching to another member | this file |
//! | Taking a backup, as an operator | `backup/` |
//!
//! The client keeps its current connection until the next one has been accepted, so dialing an unreachable leader or a
//! series of failed members does not interrupt its calls.

mod additions;
pub mod backup;
mod commands;
pub mod fuzz;
mod link;
mod members;
mod operator;
mod pacing;
mod progress;
mod queries;
#[cfg(test)]
mod tests;
pub(crate) mod window;
pub mod wire;

use std::time::Duration;

use bytes::Bytes;

use self::commands::{Commands, SESSION_CALL};
pub use self::link::{Heard, Link};
use self::members::Members;
pub use self::operator::{Inventory, OperatorAnswer, OperatorRequest};
pub(crate) use self::operator::{Stored, StoredLog};
use self::progress::Progress;
use self::queries::{Queries, Query};
use self::wire::{End, Party, Reply, Request, Urgency, View, Violation};
use crate::apply::Completion;
use crate::types::{
    ClientName, ClusterId, ConnectionId, Consistency, GroupId, Lineage, NotApplied, ServerId, Subject, Time, Version,
};

/// The memory overhead charged for each call in addition to its payload, in bytes.
pub const CALL_BYTES: usize = 128;
/// The time allowed for a query's final response to arrive after its wait has expired.
pub const WAIT_GRACE: Duration = Duration::from_secs(1);
/// The call ID used for probes.
const PROBE_CALL: u64 = 0;
/// Transferring this many bytes of an incomplete frame counts as progress, because it is the link that is slow rather
/// than the member.
const PROGRESS_BYTES: usize = 64 << 10;

/// Identifies a client and the group that it connects to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Options {
    /// The cluster.
    pub cluster: ClusterId,
    /// The group.
    pub group: GroupId,
    /// The name that the client announces. A client certificate carries its own name.
    pub name: Option<ClientName>,
    /// The client addresses of one or more members.
    pub contacts: Vec<String>,
}

/// An I/O action requested by the client. Effects must be executed in order.
#[allow(missing_docs, reason = "each variant's documentation describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Open a connection to `address`, then call [`Client::dialed`] or [`Client::closed`]. `is_retry` is set unless
    /// the previous connection to `address` worked, so that a host name leads to another of its addresses.
    Dial { connection: ConnectionId, address: String, is_retry: bool },
    /// Send these bytes.
    Send { connection: ConnectionId, bytes: Bytes },
    /// Close a connection once all of its queued bytes have been sent.
    Close { connection: ConnectionId },
}

/// The options of a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CommandOptions {
    /// The command is not applied if the group's version is below this.
    pub min_version: Version,
    /// Whether the command is admitted even if it is unlikely to finish in time.
    pub is_urgent: bool,
}

/// Identifies the recipient of a call's completion. Several calls may share a tag.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tag {
    /// The application, which submitted the call with this number.
    Submitted(u64),
    /// The blocked thread that is registered under this number.
    Waiting(u64),
}

/// Completed calls.
type Ended = Vec<(Tag, Completion)>;

/// Derives the reason why a call was not served in time from its last rejection.
type Explain<'a> = &'a dyn Fn(Option<&NotApplied>) -> NotApplied;

/// The backoff before rejected calls are resent. It doubles as long as they keep being rejected.
#[derive(Debug, Default)]
struct Backoff {
    length: Duration,
    until: Time,
}

impl Backoff {
    fn begin(&mut self, now: Time) {
        if self.is_over(now) {
            self.length = (2 * self.length).clamp(Duration::from_millis(2), Duration::from_millis(50));
            self.until = now + self.length;
        }
    }

    fn is_over(&self, now: Time) -> bool {
        now >= self.until
    }

    fn end(&self, now: Time) -> Time {
        if self.is_over(now) { Time::NEVER } else { self.until }
    }
}

/// The connection that carries the calls.
#[derive(Debug)]
struct CurrentConnection {
    connection: ConnectionId,
    address: String,
    link: Link,
    server: ServerId,
    /// The number of bytes that the operating system has not accepted yet.
    unsent_bytes: usize,
    /// The number of bytes of large frames transferred since a transfer last counted as progress.
    moved_bytes: usize,
}

/// The connection that will replace the current one.
#[derive(Debug)]
struct NextConnection {
    connection: ConnectionId,
    address: String,
    /// `None` until the connection is open.
    link: Option<Link>,
    welcome: Option<(ServerId, View)>,
    /// The deadline for receiving the welcome.
    until: Time,
}

/// A client of one group. Every call has exactly one completion.
#[derive(Debug)]
pub struct Client {
    options: Options,
    commands: Commands,
    queries: Queries,
    members: Members,
    progress: Progress,
    current: Option<CurrentConnection>,
    next: Option<NextConnection>,
    /// Whether the member has reported that only the leader can serve a call.
    needs_leader: bool,
    last_id: u64,
    dials: u64,
    /// No call times out before this time.
    first_deadline: Time,
    /// When [`Client::flush`] was last called.
    now: Time,
    is_closed: bool,
    effects: Vec<Effect>,
    ended: Ended,
}

impl Client {
    /// Creates a client, which dials on the first [`Client::flush`]. `seed` determines the jitter that keeps clients
    /// from dialing in lockstep.
    ///
    /// # Panics
    /// Panics if `options.contacts` is empty.
    pub fn new(options: Options, seed: u64) -> Self {
        Self {
            members: Members::new(options.contacts.clone(), seed),
            options,
            commands: Commands::default(),
            queries: Queries::default(),
            progress: Progress::default(),
            current: None,
            next: None,
            needs_leader: false,
            last_id: SESSION_CALL,
            dials: 0,
            first_deadline: Time::NEVER,
            now: Time(0),
            is_closed: false,
            effects: Vec::new(),
            ended: Vec::new(),
        }
    }

    // ---- calls ----

    /// Proposes a command. The command is applied at most once, and never after a command that was proposed later.
    pub fn propose(&mut self, tag: Tag, command: Bytes, options: CommandOptions, deadline: Time) {
        let id = self.begin(deadline);
        self.commands.push(id, tag, command, options, deadline);
    }

    /// Queries the state machine. If `waits` is set, the state machine may keep the query pending until the deadline,
    /// and then has [`WAIT_GRACE`] to respond.
    pub fn query(&mut self, tag: Tag, request: Bytes, consistency: Consistency, deadline: Time, waits: bool) {
        let (wait_until, deadline) = if waits { (Some(deadline), deadline + WAIT_GRACE) } else { (None, deadline) };
        let id = self.begin(deadline);
        self.queries.push(id, Query { tag: Some(tag), request, consistency, wait_until, deadline });
    }

    fn begin(&mut self, deadline: Time) -> u64 {
        assert!(!self.is_closed, "a closed client does not accept calls");
        self.first_deadline = self.first_deadline.min(deadline);
        self.last_id += 1;
        self.last_id
    }

    /// Cancels the calls with this tag immediately. A command that has already been sent completes with an unknown
    /// outcome.
    pub fn cancel(&mut self, tag: Tag) {
        self.commands.cancel(tag, &mut self.ended);
        self.queries.cancel(tag, &mut self.ended);
    }

    /// Fails all pending calls, and closes the session and the connections.
    pub fn close(&mut self) {
        self.is_closed = true;
        self.end_all(&NotApplied::Closed);
        if let Some(current) = &mut self.current {
            self.commands.close_session(self.last_id + 1, &mut current.link);
        }
        self.send_output();
        let connections =
            self.current.take().map(|it| it.connection).into_iter().chain(self.next.take().map(|it| it.connection));
        self.effects.extend(connections.map(|connection| Effect::Close { connection }));
    }

    fn end_all(&mut self, reason: &NotApplied) {
        self.commands.end_all(reason, &mut self.ended);
        self.queries.end_all(reason, &mut self.ended);
    }

    /// Returns the memory used by pending commands and by pending queries, in bytes.
    pub fn held_bytes(&self) -> (usize, usize) {
        (self.commands.bytes, self.queries.bytes)
    }

    /// Returns the group's lineage, which is known once a member has responded.
    pub fn lineage(&self) -> Option<Lineage> {
        self.members.lineage()
    }

    /// Returns the member that the client is connected to.
    pub fn server(&self) -> Option<ServerId> {
        self.current.as_ref().map(|current| current.server)
    }

    /// Returns all known addresses, starting with the one in use.
    pub fn addresses(&self) -> Vec<String> {
        let current = self.current.as_ref().map(|current| &current.address);
        current.into_iter().chain(self.members.addresses().iter().filter(|it| Some(*it) != current)).cloned().collect()
    }

    // ---- the network ----

    /// Reports that a connection has been established. If it is encrypted, `authenticated` is the subject of the
    /// server's certificate.
    pub fn dialed(&mut self, connection: ConnectionId, authenticated: Option<Subject>) {
        let urgency = self.urgency();
        let Some(next) = self.next.as_mut().filter(|next| next.connection == connection) else { return };
        let Options { cluster, group, name, .. } = &self.options;
        let writes = !self.commands.is_empty() || self.commands.has_session();
        let party = Party::Client { group: *group, name: *name, writes, urgency };
        let link = next.link.insert(Link::new(cluster, party, authenticated));
        self.effects.extend(link.take_output().map(|bytes| Effect::Send { connection, bytes }));
    }

    /// Returns how urgently the client needs its next connection. Moving to the leader merely to save a hop does not
    /// justify evicting another client's calls.
    fn urgency(&self) -> Urgency {
        if !self.is_stranded(self.now) && !self.needs_leader {
            Urgency::CanWait
        } else if !self.commands.is_empty() {
            Urgency::Command
        } else if self.queries.are_all_waits() {
            Urgency::CanWait
        } else {
            Urgency::Query
        }
    }

    /// Processes bytes received on a connection. They must be passed in order.
    pub fn received(&mut self, now: Time, connection: ConnectionId, mut bytes: Bytes) {
        let length = bytes.len();
        while let Some(heard) = self.link_of(connection).and_then(|link| link.receive(&mut bytes).transpose()) {
            if let Err(violation) = heard.and_then(|heard| self.on_message(now, connection, heard)) {
                // Until the welcome arrives, the remote side could be an unrelated service.
                let is_foreign =
                    self.next.as_ref().is_some_and(|it| it.connection == connection && it.welcome.is_none());
                let text = if is_foreign {
                    "this is not the `client_listen` address of a member, or the member uses TLS and this client does \
                     not"
                    .into()
                } else {
                    format!("the member violated the protocol: {violation}")
                };
                return self.fail(now, connection, is_foreign, &text);
            }
        }

        if self.current.as_ref().is_some_and(|it| it.connection == connection && it.link.is_inside_frame()) {
            self.moved(now, length);
        }
    }

    /// Reports that the operating system accepted this many bytes for sending.
    pub fn sent(&mut self, now: Time, connection: ConnectionId, bytes: usize) {
        let Some(current) = self.current.as_mut().filter(|current| current.connection == connection) else { return };
        current.unsent_bytes = current.unsent_bytes.saturating_sub(bytes);
        if current.unsent_bytes > 0 {
            self.moved(now, bytes);
        }
    }

    fn moved(&mut self, now: Time, bytes: usize) {
        let Some(current) = &mut self.current else { return };
        current.moved_bytes += bytes;
        if current.moved_bytes >= PROGRESS_BYTES {
            current.moved_bytes = 0;
            self.progress.record_progress(now);
        }
    }

    /// Reports that a connection closed or a dial failed for the reason in `text`. `is_final` indicates that the two
    /// sides do not trust each other.
    pub fn closed(&mut self, now: Time, connection: ConnectionId, is_final: bool, text: &str) {
        let address = if let Some(next) = self.next.take_if(|next| next.connection == connection) {
            next.address
        } else if let Some(current) = self.current.take_if(|current| current.connection == connection) {
            self.leave(now, &current);
            // Do not wait for a dial to the leader if the members' own addresses seem to be unreachable.
            let is_pointless = |next: &mut NextConnection| next.welcome.is_none() && self.members.is_indirect();
            self.effects.extend(self.next.take_if(is_pointless).map(|it| Effect::Close { connection: it.connection }));
            current.address
        } else {
            return;
        };

        if self.current.is_some() && !self.progress.is_overdue(now) {
            // Only the connection to the leader failed, so keep using the current member.
            self.members.avoid(now, &address);
        } else if self.members.failed(now, &address, is_final, text) && self.current.is_none() {
            self.end_all(&self.members.obstacle.clone());
        }
    }

    /// Like [`Client::closed`], for a rejection that every member is expected to repeat. Pending calls fail without
    /// waiting for the other members, because one that is down would keep them waiting indefinitely.
    pub fn denied(&mut self, now: Time, connection: ConnectionId, text: &str) {
        self.closed(now, connection, true, text);
        if self.current.is_none() {
            self.end_all(&NotApplied::Denied(text.into()));
        }
    }

    fn fail(&mut self, now: Time, connection: ConnectionId, is_final: bool, text: &str) {
        self.effects.push(Effect::Close { connection });
        self.closed(now, connection, is_final, text);
    }

    fn link_of(&mut self, connection: ConnectionId) -> Option<&mut Link> {
        match (&mut self.current, &mut self.next) {
            (Some(current), _) if current.connection == connection => Some(&mut current.link),
            (_, Some(next)) if next.connection == connection => next.link.as_mut(),
            _ => None,
        }
    }

    fn on_message(&mut self, now: Time, connection: ConnectionId, heard: Heard) -> Result<(), Violation> {
        match (heard, self.next.as_mut().filter(|next| next.connection == connection)) {
            (Heard::Refused { is_final, text }, _) => self.fail(now, connection, is_final, &text),
            (Heard::Denied { text }, _) => {
                self.effects.push(Effect::Close { connection });
                self.denied(now, connection, &text);
            }
            (Heard::Deleted, _) => {
                self.end_all(&NotApplied::Deleted);
                self.fail(now, connection, true, "the group has been deleted");
            }
            (Heard::Welcome { server, view: Some(view) }, Some(next)) => match self.members.check(&view) {
                Ok(()) => next.welcome = Some((server, view)),
                Err(text) => self.fail(now, connection, true, &text),
            },
            (Heard::Reply(Reply::View(new)), Some(NextConnection { welcome: Some((_, view)), .. }))
                if new.lineage == view.lineage =>
            {
                *view = new;
            }
            (Heard::Reply(Reply::View(view)), None) if Some(view.lineage) == self.members.lineage() => {
                self.members.learn(view)
            }
            (Heard::Reply(Reply::Busy), None) => self.progress.record_busy(now),
            (Heard::Reply(Reply::Answer { id, end }), None) => self.answered(now, id, end)?,
            _ => return Err(Violation::Rule("received an unexpected frame")),
        }
        Ok(())
    }

    fn answered(&mut self, now: Time, id: u64, end: End) -> Result<(), Violation> {
        let is_command = self.commands.has(id);
        let end = match end {
            // The backlog of a slow follower does not mean that the leader is overloaded.
            End::Failed(reason @ NotApplied::Overloaded) if self.has_faster_leader(now) => End::Retry(reason),
            end => end,
        };

        let mut shows_progress = false;
        match &end {
            End::Done { revision, .. } | End::Rejected { revision: revision @ 1.., .. } => {
                self.members.see(*revision);
                shows_progress = is_command || id == PROBE_CALL || self.queries.is_linearizable(id);
            }
            End::Session { .. } | End::ResultLost { .. } => shows_progress = true,
            End::Retry(reason) => {
                self.needs_leader |= matches!(reason, NotApplied::NotLeader { leader: Some(_) });
                self.progress.refused(now, reason);
            }
            _ => {}
        }

        let is_served = !matches!(end, End::Retry(_) | End::Unknown(_));
        let is_expected = match id {
            PROBE_CALL => self.progress.end_probe(now),
            _ if is_command => self.commands.answered(now, id, end, &mut self.ended),
            _ => self.queries.answered(now, id, end, &mut self.ended),
        };

        if shows_progress || is_served && !self.has_calls() {
            self.progress.record_progress(now);
            self.members.succeeded();
        }
        if is_expected { Ok(()) } else { Err(Violation::Rule("a response does not match any call")) }
    }

    // ---- the end of an iteration ----

    /// Handles expired deadlines and sends the queued calls.
    pub fn flush(&mut self, now: Time) {
        self.now = now;
        if self.is_closed {
            return;
        }

        self.commands.note_timeouts(now);
        if self.first_deadline <= now {
            let explain = &|rejection: Option<&NotApplied>| {
                rejection.filter(|_| self.current.is_some()).unwrap_or(&self.members.obstacle).clone()
            };
            let command_deadline =
                self.commands.fail_expired(now, self.progress.is_busy(now), explain, &mut self.ended);
            self.first_deadline = command_deadline.min(self.queries.fail_expired(now, explain, &mut self.ended));
        }

        self.change_member(now);
        let has_calls = self.has_calls();
        let Some(CurrentConnection { link, .. }) = &mut self.current else { return };
        // In-flight commands must complete before the next connection takes over.
        let is_changing = self.next.as_ref().is_some_and(|next| next.welcome.is_some());
        let patience = if is_changing { None } else { self.commands.send(now, link, &mut self.ended) };
        self.queries.send(now, link);

        if has_calls {
            self.progress.expect(now, patience);
        }
        if has_calls && self.progress.begin_probe(now) {
            link.call(
                PROBE_CALL,
                Request::Query { consistency: Consistency::Linearizable, wait_ms: 0, timeout_ms: 0, request: None },
            );
        }
        self.send_output();
    }

    /// Returns whether the current member is slow, and the client can move to the leader instead.
    fn has_faster_leader(&self, now: Time) -> bool {
        let other_leader =
            |current: &CurrentConnection| self.members.other_leader(now, current.server, self.needs_leader);
        self.members.is_slow() && self.current.as_ref().and_then(other_leader).is_some()
    }

    fn has_calls(&self) -> bool {
        !self.commands.is_empty() || !self.queries.is_empty()
    }

    fn send_output(&mut self) {
        if let Some(CurrentConnection { connection, link, unsent_bytes, .. }) = &mut self.current
            && let Some(bytes) = link.take_output()
        {
            *unsent_bytes += bytes.len();
            self.effects.push(Effect::Send { connection: *connection, bytes });
        }
    }

    /// Returns whether the client must switch members because it is disconnected or its member has stalled.
    fn is_stranded(&self, now: Time) -> bool {
        self.current.is_none() || self.progress.is_overdue(now)
    }

    fn change_member(&mut self, now: Time) {
        if let Some(late) = self.next.as_ref().filter(|next| next.welcome.is_none() && next.until <= now) {
            self.fail(now, late.connection, false, "the member did not respond in time");
        }
        if self.is_stranded(now) || !self.commands.are_sent() {
            self.take_over(now);
        }

        if self.next.is_some() {
            return;
        }
        let address = match &self.current {
            Some(current) if !self.is_stranded(now) => {
                let is_delayed = self.members.is_slow() && !self.queries.is_empty();
                let wants_leader = self.needs_leader || !self.commands.is_empty() || is_delayed;
                let is_refused = self.needs_leader && self.queries.is_empty();
                (is_refused || wants_leader && !self.progress.is_busy(now))
                    .then(|| self.members.other_leader(now, current.server, self.needs_leader))
                    .flatten()
            }
            _ if now < self.members.dial_at(self.has_calls()) => None,
            current => {
                // Retry this member once all the others have failed, because the problem may be just a dead connection.
                let since = self.progress.overdue_since(now);
                if let Some(current) = current {
                    avoid(&mut self.members, since, current);
                }
                Some(self.members.take_next(now))
            }
        };

        if let Some(address) = address {
            self.dials += 1;
            let (connection, until) = (ConnectionId(2 * self.dials), now + self.members.dial_time());
            let is_retry = !self.members.take_has_worked(&address);
            self.effects.push(Effect::Dial { connection, address: address.clone(), is_retry });
            self.next = Some(NextConnection { connection, address, link: None, welcome: None, until });
        }
    }

    /// Switches to the next connection if it has received its welcome.
    fn take_over(&mut self, now: Time) {
        let Some(NextConnection { connection, address, link: Some(link), welcome: Some((server, view)), .. }) =
            self.next.take_if(|next| next.welcome.is_some())
        else {
            return;
        };

        if let Some(current) = self.current.take() {
            self.effects.push(Effect::Close { connection: current.connection });
            if self.progress.is_overdue(now) {
                self.members.failed(
                    now,
                    &current.address,
                    false,
                    "the member made no progress on this client's requests",
                );
            } else if server == current.server {
                // The leader's address led back to the current member, for example through a load balancer.
                self.members.avoid(now, &address);
            }
            self.leave(now, &current);
        }

        if self.lineage().is_some_and(|before| before != view.lineage) {
            self.commands.end_lineage(&mut self.ended);
        }
        self.members.learn(view);
        self.members.welcomed();
        self.current = Some(CurrentConnection { connection, address, link, server, unsent_bytes: 0, moved_bytes: 0 });
    }

    /// Abandons a connection. Its calls will be resent on the next connection.
    fn leave(&mut self, now: Time, current: &CurrentConnection) {
        if self.progress.is_overdue(now) {
            avoid(&mut self.members, now, current);
        } else if self.members.has_succeeded() || !self.has_calls() {
            self.members.worked(&current.address);
        }
        self.commands.lose_connection(now);
        self.queries.lose_connection();
        self.progress.reset(now);
        self.needs_leader = false;
    }

    /// Returns the time by which [`Client::flush`] must be called, even if no event occurs.
    pub fn deadline(&self) -> Time {
        let dial_at = match &self.next {
            _ if self.is_closed => return Time::NEVER,
            Some(next) if next.welcome.is_none() => next.until,
            None if self.is_stranded(self.now) => self.members.dial_at(self.has_calls()),
            _ => Time::NEVER,
        };
        let backoff_end = self.commands.deadline(self.now).min(self.queries.deadline(self.now));
        dial_at.min(backoff_end).min(self.progress.deadline(self.now)).min(self.first_deadline)
    }

    /// Returns the effects produced since the last call.
    pub fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    /// Drains the completions produced since the last call.
    pub fn take_completions(&mut self) -> std::vec::Drain<'_, (Tag, Completion)> {
        self.ended.drain(..)
    }
}

/// Marks both the member's dialed address and its address in the view as failed, because they may differ.
fn avoid(members: &mut Members, since: Time, current: &CurrentConnection) {
    let named = members.address_of(current.server).cloned();
    for address in named.iter().chain([&current.address]) {
        members.avoid(since, address);
    }
}
