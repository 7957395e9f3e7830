//! Session clients. Each keeps several commands outstanding and retries them on any server until it learns their
//! outcomes. A client gives up only when its session expires.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_proto::apply::{Completion, Outcome, Unknown};
use raft_proto::endpoint::{Event, NotApplied};
use raft_proto::types::{Commands, Entry, EntryKind, NewEntry, PortableSession, Revision, SessionId, SessionKey};

use super::clients::{CommandBits, CommandSpec, Drawn};
use super::{Checked, Phase, Scheduled, World, group_id, requests, session_objects};
use crate::checkers::history::Request;
use crate::cluster::extensions::{Extension, Key, Output};
use crate::cluster::request_ids::request_id;
use crate::run::profile::Profile;
use crate::run::trace::Kind;
use crate::scenarios::lineages;
use crate::scenarios::lineages::LINEAGES;

/// Maximum number of outstanding commands per client.
const MAX_OUTSTANDING: usize = 3;

/// A command that is awaiting its response.
#[derive(Clone, Copy, Debug)]
struct Outstanding {
    key: SessionKey,
    /// The tag of the first request and the bits that encode the command, or `None` before the first attempt.
    first: Option<(u64, CommandBits)>,
}

/// A client.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) group: usize,
    session: Option<PortableSession>,
    /// Commands awaiting a response, by sequence number.
    outstanding: BTreeMap<u64, Outstanding>,
    /// A command that a careless client has abandoned.
    abandoned: Option<Outstanding>,
}

impl Client {
    /// Creates a client for a group, initially without a session.
    pub(crate) fn new(group: usize) -> Self {
        Self { group, session: None, outstanding: BTreeMap::new(), abandoned: None }
    }

    /// Prepares the client to continue in another world, which has no record of its requests.
    pub(crate) fn forget_requests(&mut self) {
        for command in self.outstanding.values_mut().chain(&mut self.abandoned) {
            command.first = None;
        }
    }

    /// Records that the client received the response to a command.
    fn answered(&mut self, key: SessionKey) {
        let Some(session) = self.session.as_mut().filter(|session| session.id == key.session) else { return };
        self.outstanding.remove(&key.sequence);
        let lowest = self.outstanding.first_key_value().map_or(session.next_sequence, |(&sequence, _)| sequence);
        session.answered(lowest - 1);
    }

    /// Discards a session that has expired or been closed.
    fn gone(&mut self, id: SessionId) {
        if self.session.take_if(|session| session.id == id).is_some() {
            self.outstanding.clear();
            self.abandoned = None;
        }
    }

    /// Marks all commands as answered, even though some are not. Keeps one of those, or a command that was never
    /// proposed, to retry later.
    fn abandon(&mut self, is_proposed: bool) {
        let Some(session) = &mut self.session else { return };
        let command = match self.outstanding.pop_first() {
            Some((_, command)) if is_proposed => command,
            _ => Outstanding { key: session.next_key(), first: None },
        };
        session.answered(session.next_sequence - 1);
        self.abandoned = Some(command);
        self.outstanding.clear();
    }

    /// Looks up a command that can be retried, either abandoned or outstanding.
    fn command(&mut self, sequence: u64) -> Option<&mut Outstanding> {
        let abandoned = self.abandoned.as_mut().filter(|command| command.key.sequence == sequence);
        abandoned.or(self.outstanding.get_mut(&sequence))
    }
}

pub(crate) const SESSIONS: Key<SessionClients> = Key::new();

/// All clients with sessions.
pub(crate) struct SessionClients {
    pub(crate) clients: Vec<Client>,
    /// The client that sent each request, by tag.
    asked: BTreeMap<u64, usize>,
}

impl Extension for SessionClients {
    fn check(&mut self, world: &mut World, server: usize, output: &Output<'_>) -> Checked {
        match *output {
            Output::Proposal { group, tag, logged, completion } => {
                self.answer_session(world, server, group, tag, logged, completion)
            }
            _ => Ok(()),
        }
    }
}

impl SessionClients {
    pub(crate) fn new(profile: &Profile) -> Self {
        let clients = (0..profile.session_clients).map(|client| Client::new(client % profile.groups));
        Self { clients: clients.collect(), asked: BTreeMap::new() }
    }

    /// Delivers a completion to a session client. The tuple holds the request's entry, its revision and, for a command,
    /// its key.
    fn answer_session(
        &mut self,
        world: &mut World,
        server: usize,
        group: usize,
        tag: u64,
        (entry, revision, key): (&Entry, Revision, Option<SessionKey>),
        completion: &Completion,
    ) -> Checked {
        let Some(client) = self.asked.remove(&tag) else { return Ok(()) };
        let client = &mut self.clients[client];
        let coverage = &mut world.coverage;

        let is_applied = matches!(completion.outcome, Outcome::Applied | Outcome::Rejected { .. });
        let is_expired = completion.outcome == Outcome::Unknown(Unknown::SessionExpired);
        match completion.outcome {
            _ if is_applied => coverage.session_repeats += u64::from(completion.revision != revision),
            Outcome::ReplyForgotten => coverage.session_forgotten += 1,
            Outcome::NotApplied(NotApplied::Abandoned) => coverage.session_abandoned += 1,
            Outcome::Unknown(Unknown::Abandoned) => coverage.session_ignored += 1,
            Outcome::Unknown(Unknown::SessionExpired) => coverage.session_gone += 1,
            // The group stopped or the server closed, so the client will retry.
            _ => return Ok(()),
        }

        match entry.kind {
            EntryKind::SessionOpen if is_applied => {
                coverage.sessions_opened += 1;
                let id = SessionId::read(&completion.result).expect("opening a session returns its ID");
                client.session.get_or_insert_with(|| PortableSession::new(id));
                world.extensions[LINEAGES].check_opening(server, group, id)?;
            }
            EntryKind::Commands | EntryKind::Effects => {
                let Some(key) = key else { return Ok(()) };
                if is_expired {
                    client.gone(key.session);
                } else {
                    client.answered(key);
                }

                let invariants = &mut world.invariants[group];
                match completion.outcome {
                    _ if is_applied => invariants.answered(server, key, completion.revision, &completion.result)?,
                    Outcome::ReplyForgotten => invariants.forgotten(server, key)?,
                    Outcome::NotApplied(NotApplied::Abandoned) => invariants.abandoned(server, key, revision)?,
                    _ => {}
                }
            }
            EntryKind::SessionRenewal => {
                if let Some(id) = SessionId::read(&entry.payload).filter(|_| is_expired) {
                    client.gone(id);
                }
            }
            _ => {}
        }

        let renewed = SessionId::read(&entry.payload).filter(|_| entry.kind == EntryKind::SessionRenewal);
        let used = key.map(|key| key.session).or(renewed);
        used.map_or(Ok(()), |id| lineages::check_use(world, server, group, id, &completion.outcome))
    }
}

/// Makes a client send a request in its session or open a session, and schedules the next request.
pub(crate) fn session_request(world: &mut World) -> Checked {
    if let Some(left) = requests::remaining_client_pause(world) {
        world.queue.after(left, Scheduled::action(session_request));
        return Ok(());
    }

    let mean = u64::try_from(world.profile.request_interval.as_micros()).unwrap_or(u64::MAX);
    let micros = world.rng.u64(..mean * 4);
    if world.phase == Phase::Faults {
        world.queue.after(Duration::from_micros(micros), Scheduled::action(session_request));
    }

    let at = world.rng.usize(..world.extensions[SESSIONS].clients.len());
    let group = world.extensions[SESSIONS].clients[at].group;
    let likely = world.leaders[group].filter(|_| world.rng.u8(..6) != 0);
    let server = likely.unwrap_or_else(|| world.rng.usize(..world.profile.servers));
    if !world.is_up(server, group) {
        return Ok(());
    }
    if world.phase == Phase::Faults && world.rng.u8(..3) == 0 {
        return session_objects::use_session_object(world, server, group);
    }

    let draw = world.rng.u8(..32);
    let client = &mut world.extensions[SESSIONS].clients[at];
    let Some(session) = &mut client.session else {
        return ask_about_session(world, server, at, NewEntry::session_open());
    };
    let id = session.id;
    match draw {
        0 => {
            client.gone(id);
            return ask_about_session(world, server, at, NewEntry::session_close(id));
        }
        1..3 => {
            return ask_about_session(world, server, at, NewEntry::session_renewal(id));
        }
        _ => {}
    }

    if world.profile.attacks.careless_clients && world.attack_rng.u8(..8) == 0 {
        let session = *session;
        return ask_carelessly(world, server, at, session);
    }

    let mut next = *session;
    let is_full = client.outstanding.len() >= MAX_OUTSTANDING || next.next_key().check().is_err();
    let mut first = None;
    let key = if is_full || (draw < 24 && !client.outstanding.is_empty()) {
        let which = world.rng.usize(..client.outstanding.len());
        let Outstanding { key, first: tried } = *client.outstanding.values().nth(which).expect("the index is in range");
        first = tried;
        world.coverage.session_retries += 1;
        // Retry with either the original value or the client's current one.
        let lowest_outstanding =
            if world.rng.bool() { key.lowest_outstanding } else { session.lowest_outstanding.min(key.sequence) };
        SessionKey { lowest_outstanding, ..key }
    } else {
        let key = session.next_key();
        client.outstanding.insert(key.sequence, Outstanding { key, first: None });
        key
    };

    ask_command(world, server, at, key, first)
}

/// Proposes a new session command, or retries the one whose first request was `first`. The entry sometimes contains
/// additional commands, one of which may be a duplicate of this command.
fn ask_command(
    world: &mut World,
    server: usize,
    at: usize,
    key: SessionKey,
    first: Option<(u64, CommandBits)>,
) -> Checked {
    let group = world.extensions[SESSIONS].clients[at].group;
    let mut wanted = vec![CommandSpec::InSession(key, first.map(|(_, bits)| bits))];
    match world.rng.u8(..8) {
        0 => wanted.push(CommandSpec::Again),
        1 => wanted.extend([CommandSpec::Plain, CommandSpec::Again]),
        2 => wanted.push(CommandSpec::Plain),
        _ => {}
    }

    let Drawn { proposed, payload_crc, commands } = world.draw(group, &wanted);
    let tag = world.begin_entry(server, group, payload_crc, wanted.len());
    let bits = commands[0].1;
    let first = match first {
        Some((first, _)) => {
            world.operations[group].record_retry(tag, first);
            first
        }
        None => {
            world.operations[group].record_proposal(tag, commands[0].0, true);
            if let Some(command) = world.extensions[SESSIONS].clients[at].command(key.sequence) {
                command.first = Some((tag, bits));
            }
            tag
        }
    };

    world.extensions[SESSIONS].asked.insert(tag, at);
    for ((tag, wanted), (command, _)) in (tag..).zip(&wanted).zip(commands).skip(1) {
        if matches!(wanted, CommandSpec::Plain) {
            world.operations[group].record_proposal(tag, command, false);
        } else {
            world.operations[group].record_retry(tag, first);
            world.extensions[SESSIONS].asked.insert(tag, at);
        }
    }

    propose_in_session(world, server, group, tag, proposed)
}

/// Makes a client violate the session rules. This bypasses the server's key validation, because all servers must
/// reach the same decision regardless of what the log contains.
fn ask_carelessly(world: &mut World, server: usize, at: usize, mut session: PortableSession) -> Checked {
    let client = &mut world.extensions[SESSIONS].clients[at];
    let key = match world.attack_rng.u8(..8) {
        0..2 => {
            client.abandon(world.attack_rng.bool());
            return Ok(());
        }
        2..5 => {
            let Some(Outstanding { key, first }) = client.abandoned else { return Ok(()) };
            return ask_command(world, server, at, key, first);
        }
        5 => {
            // A client may skip sequence numbers as long as it stays within the window.
            let last = session.lowest_outstanding + SessionKey::WINDOW - 1;
            session.next_sequence += world.attack_rng.u64(..=last.saturating_sub(session.next_sequence));
            client.session = Some(session);
            return Ok(());
        }
        6 => SessionKey { sequence: 0, ..session.next_key() },
        _ => SessionKey { sequence: u64::MAX, ..session.next_key() },
    };

    ask_command(world, server, at, key, None)
}

/// Proposes an entry that opens, renews or closes a session.
fn ask_about_session(world: &mut World, server: usize, client: usize, proposed: NewEntry) -> Checked {
    let group = world.extensions[SESSIONS].clients[client].group;
    let tag = world.begin_request(server, group, Request::Session);
    world.extensions[SESSIONS].asked.insert(tag, client);
    propose_in_session(world, server, group, tag, proposed)
}

fn propose_in_session(world: &mut World, server: usize, group: usize, tag: u64, proposed: NewEntry) -> Checked {
    world.note(server, Kind::Propose, [1, tag, group as u64 + 1, proposed.payload.len() as u64]);
    let deadline = world.deadline(server);
    if deadline.is_some() && Commands::are_in_sessions(&proposed.payload) {
        world.history.may_repeat(tag);
    }
    let entries = vec![(request_id(3, tag), proposed)];
    world.feed(server, Event::Propose { group: group_id(group), entries, deadline })
}
