//! The checker's global state, and the tables of servers, messages and steps that it refers to.
//!
//! A world has millions of states, but each server has only a few thousand, and events are deterministic. Server
//! states, messages and steps are therefore interned, which reduces a global state to a few numbers.

#![allow(clippy::disallowed_types, reason = "no result depends on the order of these tables")]

use std::collections::HashMap;

use super::super::*;
use super::canonical::{
    Counter, RENAMINGS, Slot, awaited_rounds, dead_from, exact_words, hash, hash_text, message_parts, mix, server_words,
};
use super::server::{Event, Server};

/// The maximum number of servers in a world.
pub(super) const MAX_SERVERS: usize = 4;
/// The largest value of [`Bounds::in_flight`].
pub(super) const MAX_IN_FLIGHT: usize = 6;
/// The largest value of [`Bounds::index`].
pub(super) const MAX_INDEX_BOUND: usize = 8;
/// The largest value of [`Bounds::term`].
pub(super) const MAX_TERM_BOUND: usize = 5;

/// The limits of the search.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    /// The maximum term.
    pub(super) term: Term,
    /// The maximum log index.
    pub(super) index: Index,
    /// How many messages may be in flight. Any other message that is sent is lost.
    pub(super) in_flight: usize,
    /// How many messages may be delivered twice. Apart from these, a message identical to one in flight is dropped.
    pub(super) duplicates: u8,
    /// How many messages a server may hold while waiting for its disk.
    pub(super) held: usize,
    /// How many writes may be pending on one disk.
    pub(super) waiting: usize,
    /// How many times a process may die and restart.
    pub(super) crashes: u8,
    /// How many reads may be requested.
    pub(super) reads: u8,
    /// How many times a connection may be replaced.
    pub(super) reconnects: u8,
    /// How many election timeouts may pass at leaders.
    pub(super) timeouts: u8,
    /// How many leadership transfers may be requested.
    pub(super) transfers: u8,
    /// How many times a leader may move the witness into or out of standby, not counting the start of its term.
    pub(super) turns: u8,
    /// Whether the operator may try to cancel a membership change.
    pub(super) cancels: bool,
    /// Whether the application proposes commands, up to the maximum index.
    pub(super) proposes: bool,
    /// Whether a heartbeat can be due at any moment. Otherwise a leader sends heartbeats only when its term begins, for
    /// a read, and when an election timeout passes.
    pub(super) heartbeats: bool,
}

/// A committed entry. It must never change.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) struct Committed {
    /// The entry's own term.
    pub(super) term: u8,
    /// The term of the leader that committed it.
    pub(super) by: u8,
}

/// One state: the servers, the messages between them, and the history that the invariants need.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct State {
    /// Only the first `server_count` are in use.
    pub(super) servers: [u32; MAX_SERVERS],
    pub(super) server_count: u8,
    /// The messages in flight, ascending. Only the first `in_flight` are in use.
    pub(super) flights: [u32; MAX_IN_FLIGHT],
    pub(super) in_flight: u8,
    pub(super) duplicates: u8,
    pub(super) crashes: u8,
    pub(super) reads: u8,
    pub(super) reconnects: u8,
    pub(super) timeouts: u8,
    pub(super) transfers: u8,
    pub(super) turns: u8,
    /// The leader of each term; 0 if there was none.
    pub(super) leaders: [u8; MAX_TERM_BOUND + 1],
    /// The committed entries in order. Entry 1 is committed from the start.
    pub(super) committed: [Committed; MAX_INDEX_BOUND],
    /// The highest committed index.
    pub(super) committed_through: u8,
}

impl State {
    pub(super) fn servers(&self) -> &[u32] {
        &self.servers[..usize::from(self.server_count)]
    }

    pub(super) fn in_flight(&self) -> &[u32] {
        &self.flights[..usize::from(self.in_flight)]
    }

    /// The committed entries after entry 1, with their indexes.
    pub(super) fn committed(&self) -> impl Iterator<Item = (usize, Committed)> + '_ {
        (2..=usize::from(self.committed_through)).map(|index| (index, self.committed[index - 1]))
    }

    pub(super) fn take_flight(&mut self, at: usize) {
        let end = usize::from(self.in_flight);
        self.flights.copy_within(at + 1..end, at);
        self.in_flight -= 1;
        self.flights[end - 1] = 0;
    }

    pub(super) fn put_flight(&mut self, flight: u32) {
        let end = usize::from(self.in_flight);
        let at = self.in_flight().partition_point(|&other| other <= flight);
        self.flights.copy_within(at..end, at + 1);
        self.flights[at] = flight;
        self.in_flight += 1;
    }
}

/// The properties of a server that the invariants depend on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts {
    pub(super) term: u8,
    /// The term stored on disk.
    pub(super) durable_term: u8,
    pub(super) leads: bool,
    pub(super) is_witness: bool,
    pub(super) may_campaign: bool,
    /// The voters and, in a joint configuration, the outgoing voters. Bit 0 stands for server 1.
    pub(super) voters: [u8; 2],
    /// Whether the server knows that the world's membership change has been committed.
    pub(super) has_changed: bool,
    pub(super) refuses_votes: bool,
    pub(super) is_transferring: bool,
    pub(super) waits_for_disk: bool,
    pub(super) commit: u8,
    /// On a leader, how much each server that it has added counts as having stored.
    pub(super) matched_since_added: [u8; MAX_SERVERS],
    /// The term of each entry from `start` to `last`, by index. The log starts after `start`.
    pub(super) log: [u8; MAX_INDEX_BOUND + 1],
    pub(super) start: u8,
    pub(super) last: u8,
    /// The same for the log on its disk.
    pub(super) disk: [u8; MAX_INDEX_BOUND + 1],
    pub(super) disk_start: u8,
    pub(super) disk_last: u8,
}

/// An interned server state.
pub(super) struct KnownServer {
    pub(super) server: Server,
    pub(super) facts: Facts,
    /// Its hash under each renaming, without counters.
    hashes: [u64; RENAMINGS.len()],
    slots: Box<[Slot]>,
    awaited: Option<(Term, Vec<u64>)>,
}

/// A message from one server to another.
pub(super) struct KnownMessage {
    pub(super) from: ServerId,
    pub(super) to: ServerId,
    pub(super) message: Message,
    /// See [`dead_from`].
    pub(super) dead_from: Option<Term>,
    hash: u64,
    counter: Option<Counter>,
}

/// The result of an event at a server.
pub(super) enum Outcome {
    /// The new state of the server, and the messages that it sends.
    Next { server: u32, sent: Box<[u32]> },
    /// The server would go beyond the bounds.
    Beyond,
    /// An invariant was violated.
    Broken(String),
}

/// A numeric event identifier, used as a key in the step cache.
pub(super) type EventCode = u32;

/// Every server, message and step that the search has found so far.
#[derive(Default)]
pub(super) struct Known {
    pub(super) servers: Vec<KnownServer>,
    pub(super) messages: Vec<KnownMessage>,
    outcomes: Vec<Outcome>,
    server_numbers: HashMap<Box<[u64]>, u32>,
    message_numbers: HashMap<String, u32>,
    steps: HashMap<(u32, EventCode), u32>,
}

impl Known {
    pub(super) fn number_of(&mut self, server: Server) -> u32 {
        let exact = exact_words(&server).into_boxed_slice();
        if let Some(&number) = self.server_numbers.get(&exact) {
            return number;
        }

        let number = u32::try_from(self.servers.len()).expect("fewer than 2^32");
        self.server_numbers.insert(exact, number);
        let (words, slots) = server_words(&server, &RENAMINGS[0]);
        let hashes = match server.new_voters {
            None => RENAMINGS.map(|renaming| hash(&server_words(&server, &renaming).0)),
            Some(_) => [hash(&words); RENAMINGS.len()],
        };
        let slots = slots.into_boxed_slice();
        let (facts, awaited) = (facts(&server), awaited_rounds(&server));
        self.servers.push(KnownServer { server, facts, hashes, slots, awaited });
        number
    }

    fn number_of_message(&mut self, from: ServerId, to: ServerId, message: Message) -> u32 {
        let text = format!("{from} {to} {message:?}");
        if let Some(&number) = self.message_numbers.get(&text) {
            return number;
        }

        let number = u32::try_from(self.messages.len()).expect("fewer than 2^32");
        self.message_numbers.insert(text, number);
        let (bare, counter) = message_parts(from, to, &message);
        let (hash, dead_from) = (hash_text(&bare), dead_from(&message));
        self.messages.push(KnownMessage { from, to, message, dead_from, hash, counter });
        number
    }

    /// The result of `event` at a server. `code` identifies the event.
    pub(super) fn step(
        &mut self,
        server: u32,
        code: EventCode,
        event: impl FnOnce(&Self) -> Event,
        bounds: &Bounds,
    ) -> &Outcome {
        let at = match self.steps.get(&(server, code)) {
            Some(&at) => at,
            None => {
                let event = event(self);
                let outcome = self.outcome_of(server, &event, bounds);
                let at = u32::try_from(self.outcomes.len()).expect("fewer than 2^32");
                self.outcomes.push(outcome);
                self.steps.insert((server, code), at);
                at
            }
        };
        &self.outcomes[at as usize]
    }

    fn outcome_of(&mut self, server: u32, event: &Event, bounds: &Bounds) -> Outcome {
        match self.servers[server as usize].server.after(event) {
            Err(rule) => Outcome::Broken(rule),
            Ok((next, _)) if next.raft.replica.hard_state.term > bounds.term => Outcome::Beyond,
            Ok((next, _)) if next.raft.last().index > bounds.index => Outcome::Beyond,
            Ok((next, _)) if next.disk.waiting.len() > bounds.waiting => Outcome::Beyond,
            Ok((next, _)) if next.raft.replica.durability.held.len() > bounds.held => Outcome::Beyond,
            Ok((next, sent)) => {
                let from = next.id();
                let sent = sent.into_iter().map(|(to, message)| self.number_of_message(from, to, message)).collect();
                Outcome::Next { server: self.number_of(next), sent }
            }
        }
    }

    /// Computes a state's fingerprint, which is the same for all equivalent states (see `canonical`).
    pub(super) fn fingerprint(&self, state: &State) -> u64 {
        let servers = || state.servers().iter().map(|&server| &self.servers[server as usize]);
        let is_symmetric = servers().all(|known| known.server.new_voters.is_none());
        let renamings = if is_symmetric { &RENAMINGS[..] } else { &RENAMINGS[..1] };
        let messages = || state.in_flight().iter().map(|&message| &self.messages[message as usize]);

        let mut requests: Vec<(Term, ServerId, u64)> = Vec::with_capacity(32);
        let slots = servers().flat_map(|known| known.slots.iter().map(|slot| slot.counter));
        for counter in slots.chain(messages().filter_map(|known| known.counter)) {
            if let Counter::Request { term, follower, number } = counter {
                requests.push((term, follower, number));
            }
        }
        requests.sort_unstable();
        requests.dedup();

        let meaning = |counter: Counter| match counter {
            Counter::Request { number: 0, .. } => 0,
            Counter::Request { term, follower, number } => {
                let first = requests.partition_point(|&other| other < (term, follower, 1));
                let at = requests.partition_point(|&other| other < (term, follower, number));
                1 + (at - first) as u64
            }
            Counter::Round { term, round } => {
                let awaited = servers().filter_map(|known| known.awaited.as_ref());
                let awaited = awaited.filter(|(of, _)| *of == term).flat_map(|(_, rounds)| rounds);
                awaited.filter(|&&awaited| awaited <= round).count() as u64
            }
        };

        // Compute an order-independent sum of hashes for each permutation of the servers, and use the smallest.
        let mut sums = [0u64; RENAMINGS.len()];
        for known in servers() {
            for (sum, hash) in sums.iter_mut().zip(known.hashes) {
                *sum = sum.wrapping_add(mix(hash, 1));
            }
            let id = known.server.id().0 as usize;
            for slot in &known.slots {
                let value = slot.place << 32 | meaning(slot.counter);
                for (sum, renaming) in sums.iter_mut().zip(renamings) {
                    let place = u64::from(renaming[id]) << 3 | u64::from(renaming[slot.peer.0 as usize]);
                    *sum = sum.wrapping_add(mix(mix(place, value), 2));
                }
            }
        }

        for known in messages() {
            let value = mix(known.hash, known.counter.map_or(0, meaning));
            for (sum, renaming) in sums.iter_mut().zip(renamings) {
                let link = u64::from(renaming[known.from.0 as usize]) << 3 | u64::from(renaming[known.to.0 as usize]);
                *sum = sum.wrapping_add(mix(mix(link, value), 3));
            }
        }

        for (sum, renaming) in sums.iter_mut().zip(renamings) {
            for (term, &leader) in state.leaders.iter().enumerate() {
                let leadership = (term as u64) << 3 | u64::from(renaming[usize::from(leader)]);
                *sum = sum.wrapping_add(mix(leadership, 4));
            }
        }

        let min_sum = sums.into_iter().take(renamings.len()).min().unwrap_or_default();
        let spent = [
            state.duplicates,
            state.crashes,
            state.reads,
            state.reconnects,
            state.timeouts,
            state.transfers,
            state.turns,
        ];
        let committed = state.committed().map(|(_, entry)| u64::from(entry.term) << 8 | u64::from(entry.by));
        spent.map(u64::from).into_iter().chain(committed).fold(min_sum, mix).max(1)
    }
}

fn facts(server: &Server) -> Facts {
    let small = |value: u64| u8::try_from(value).expect("the value fits in a byte");
    let (start, last) = (server.raft.replica.log.base().index, server.raft.last().index);
    let (index, configuration) = server.raft.replica.configurations.last().expect("there is always a configuration");
    let bit = |id: ServerId| 1 << (id.0 - 1);
    let mut facts = Facts {
        term: small(server.raft.replica.hard_state.term),
        durable_term: small(server.disk.hard_state.term),
        leads: server.raft.is_leader(),
        is_witness: server.raft.is_witness(),
        has_changed: *index <= server.raft.commit_index()
            && configuration.outgoing_voters.is_empty()
            && server.new_voters.is_some_and(|new| configuration.voters().map(|id| id.0).eq(new.iter().copied())),
        may_campaign: server.raft.may_campaign(),
        voters: [configuration.voters().map(bit).sum(), configuration.outgoing_voters.iter().copied().map(bit).sum()],
        refuses_votes: server.refuses_votes(),
        is_transferring: server.raft.transferring_to().is_some(),
        waits_for_disk: !server.disk.waiting.is_empty(),
        commit: small(server.raft.replica.commit),
        matched_since_added: std::array::from_fn(|at| {
            let peer = server.raft.leadership().and_then(|leader| leader.peers.get(&ServerId(at as u64 + 1)));
            peer.filter(|peer| peer.added_at_request > 0).map_or(0, |peer| small(peer.matched))
        }),
        log: [0; MAX_INDEX_BOUND + 1],
        start: small(start),
        last: small(last),
        disk: [0; MAX_INDEX_BOUND + 1],
        disk_start: small(server.disk.start.index),
        disk_last: small(server.disk.last_index()),
    };

    for index in start..=last {
        facts.log[index as usize] = small(server.raft.term_at(index).expect("live"));
    }
    for entry in server.disk.positions() {
        facts.disk[entry.index as usize] = small(entry.term);
    }
    facts
}
