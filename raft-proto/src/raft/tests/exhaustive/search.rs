//! A breadth-first search through the states of a world. The first trace that violates an invariant is therefore a
//! shortest one among those explored.

use std::fmt::Write as _;

use super::super::*;
use super::invariants;
use super::rejoining::Move;
use super::server::{Event, Server};
use super::state::{
    Bounds, EventCode, Known, KnownServer, MAX_IN_FLIGHT, MAX_INDEX_BOUND, MAX_TERM_BOUND, Outcome, State,
};

/// The number of new states between progress reports.
const STATES_PER_REPORT: usize = 250_000;

/// A possible next step. Servers are numbered from 0, and a message is identified by its position in the in-flight
/// list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    Deliver { at: u8, stays: bool },
    DiskCompletes(u8),
    ElectionTimer(u8),
    TimePasses(u8),
    HeartbeatTimer(u8),
    Propose(u8),
    Read(u8),
    Transfer(u8, u8),
    Reconnect(u8, u8),
    Turn(u8),
    Change(u8),
    Cancel(u8),
    Crash(u8),
    Move(u8, Move),
}

/// An action, with a bitmask that selects which of the messages it sends will arrive.
#[derive(Clone, Copy, Debug)]
struct Choice {
    action: Action,
    arriving: u8,
}

/// An invariant violation caused by taking `choice` in state `number`.
struct Broken {
    number: u32,
    choice: Choice,
    rule: String,
}

/// The result of a choice.
struct Step {
    /// `None` if too many messages would be in flight.
    next: Option<State>,
    /// The server that took the step.
    stepped: usize,
    /// How many messages that server sent.
    sent: usize,
}

/// The result of a search.
#[derive(Debug)]
pub(super) struct Findings {
    /// How many different states were found.
    pub(super) states: usize,
    /// The number of steps to the most distant state.
    pub(super) depth: usize,
    /// Whether the world's membership change has finished in any of the states.
    pub(super) has_changed: bool,
    /// Whether the search ran until it found no new states.
    pub(super) is_complete: bool,
    /// The violated invariant, with a shortest trace that leads to the violation.
    pub(super) broken: Option<String>,
}

/// A search through one world.
pub(super) struct Search {
    bounds: Bounds,
    known: Known,
    seen: Fingerprints,
    /// For each state, in discovery order: its parent state and the choice that led to it.
    parents: Vec<(u32, Choice)>,
    origin: State,
    has_changed: bool,
}

impl Search {
    pub(super) fn new(bounds: Bounds, servers: impl IntoIterator<Item = Server>) -> Self {
        assert!(bounds.in_flight <= MAX_IN_FLIGHT && bounds.index as usize <= MAX_INDEX_BOUND);
        assert!(bounds.term as usize <= MAX_TERM_BOUND);
        let mut known = Known::default();
        let mut origin = State { committed_through: 1, ..State::default() };
        for (at, server) in servers.into_iter().enumerate() {
            (origin.servers[at], origin.server_count) = (known.number_of(server), origin.server_count + 1);
            invariants::remember(&known, &mut origin, at).expect("the first state is valid");
        }
        Self { bounds, known, seen: Fingerprints::new(), parents: Vec::new(), origin, has_changed: false }
    }

    /// Runs until no new states remain, an invariant is violated, or `max_states` states have been found.
    pub(super) fn run(mut self, name: &str, max_states: usize) -> Findings {
        let mut reported = 0;
        let nothing = Choice { action: Action::TimePasses(0), arriving: 0 };
        self.seen.insert(self.known.fingerprint(&self.origin));
        self.parents.push((0, nothing));

        let (mut layer, mut next_layer) = (vec![(self.origin, 0)], Vec::new());
        let mut depth = 0;
        let mut actions = Vec::new();
        loop {
            for (state, number) in layer.drain(..) {
                self.list_actions(&state, &mut actions);
                for &action in &actions {
                    if let Err(broken) = self.take(&state, number, action, &mut next_layer) {
                        return self.findings(depth + 1, false, Some(broken));
                    }
                }

                if self.parents.len() >= reported + STATES_PER_REPORT {
                    reported = self.parents.len();
                    self.report(name, depth);
                }
                if self.parents.len() >= max_states {
                    self.report(name, depth);
                    return self.findings(depth, false, None);
                }
            }

            if next_layer.is_empty() {
                self.report(name, depth);
                return self.findings(depth, true, None);
            }
            depth += 1;
            std::mem::swap(&mut layer, &mut next_layer);
        }
    }

    fn report(&self, name: &str, depth: usize) {
        println!(
            "{name}: {} states, depth {depth}, {} server states, {} messages",
            self.parents.len(),
            self.known.servers.len(),
            self.known.messages.len()
        );
    }

    fn findings(mut self, depth: usize, is_complete: bool, broken: Option<Broken>) -> Findings {
        let broken = broken.map(|Broken { number, choice, rule }| {
            let trace = self.describe_trace(number, choice);
            format!("{rule}\n{trace}")
        });
        Findings { states: self.parents.len(), depth, has_changed: self.has_changed, is_complete, broken }
    }

    fn list_actions(&self, state: &State, actions: &mut Vec<Action>) {
        let bounds = &self.bounds;
        actions.clear();
        for at in 0..state.in_flight().len() {
            actions.push(Action::Deliver { at: at as u8, stays: false });
            if state.duplicates < bounds.duplicates {
                actions.push(Action::Deliver { at: at as u8, stays: true });
            }
        }

        for at in 0..state.server_count {
            let KnownServer { server, facts, .. } = &self.known.servers[state.servers[usize::from(at)] as usize];
            if facts.waits_for_disk {
                actions.push(Action::DiskCompletes(at));
            }
            if !facts.leads && facts.may_campaign && u64::from(facts.term) < bounds.term {
                actions.push(Action::ElectionTimer(at));
            }
            if facts.refuses_votes || facts.leads && state.timeouts < bounds.timeouts {
                actions.push(Action::TimePasses(at));
            }

            if facts.leads {
                let takes_requests = !facts.is_transferring && !facts.is_witness;
                if state.turns < bounds.turns && !facts.is_witness {
                    actions.push(Action::Turn(at));
                }
                if server.new_voters.is_some() {
                    actions.push(Action::Change(at));
                }
                if bounds.cancels {
                    actions.push(Action::Cancel(at));
                }
                if bounds.heartbeats {
                    actions.push(Action::HeartbeatTimer(at));
                }
                if bounds.proposes && takes_requests && u64::from(facts.last) < bounds.index {
                    actions.push(Action::Propose(at));
                }
                if state.reads < bounds.reads && !facts.is_witness {
                    actions.push(Action::Read(at));
                }
            }

            if facts.leads && !facts.is_transferring && state.transfers < bounds.transfers {
                actions.extend((0..state.server_count).filter(|&to| to != at).map(|to| Action::Transfer(at, to)));
            }
            if state.reconnects < bounds.reconnects {
                actions
                    .extend((0..state.server_count).filter(|&peer| peer != at).map(|peer| Action::Reconnect(at, peer)));
            }
            if state.crashes < bounds.crashes {
                actions.push(Action::Crash(at));
            }

            let all = state.servers().iter().map(|&number| &self.known.servers[number as usize].server);
            for leader in all.filter(|other| server.leaver.is_some() && other.raft.is_leader()).map(Some).chain([None])
            {
                actions.extend(
                    Move::possible(server, leader).into_iter().map(|(id, step)| Action::Move(id.0 as u8 - 1, step)),
                );
            }
        }
    }

    /// Visits every state that an action can lead to: one for each subset of the sent messages that will arrive.
    fn take(
        &mut self,
        state: &State,
        number: u32,
        action: Action,
        found: &mut Vec<(State, u32)>,
    ) -> Result<(), Broken> {
        let mut choice = Choice { action, arriving: 0 };
        loop {
            let Step { next, stepped, sent } = match self.apply_choice(state, choice) {
                Ok(Some(step)) => step,
                Ok(None) => return Ok(()),
                Err(rule) => return Err(Broken { number, choice, rule }),
            };

            if let Some(next) = next
                && self.seen.insert(self.known.fingerprint(&next))
            {
                if let Err(rule) = invariants::check(&self.known, &next, stepped) {
                    return Err(Broken { number, choice, rule });
                }
                self.has_changed |= self.known.servers[next.servers[stepped] as usize].facts.has_changed;
                found.push((next, u32::try_from(self.parents.len()).expect("fewer than 2^32 states")));
                self.parents.push((number, choice));
            }

            if usize::from(choice.arriving) + 1 == 1 << sent {
                return Ok(());
            }
            choice.arriving += 1;
        }
    }

    /// Applies a choice. Returns `None` if it exceeds the bounds, or an error that describes the violated invariant.
    fn apply_choice(&mut self, state: &State, choice: Choice) -> Result<Option<Step>, String> {
        let mut next = *state;
        let (stepped, code, event) = self.prepare(&mut next, choice.action);
        let (server, sent) = match self.known.step(next.servers[stepped], code, event, &self.bounds) {
            Outcome::Beyond => return Ok(None),
            Outcome::Broken(rule) => return Err(rule.clone()),
            Outcome::Next { server, sent } => (*server, sent),
        };

        assert!(sent.len() <= 8, "the arrival bitmask has only 8 bits");
        let mut step = Step { next: None, stepped, sent: sent.len() };
        let arriving = sent.iter().enumerate().filter(|(at, _)| choice.arriving >> at & 1 == 1);
        let arriving: Vec<u32> = arriving.map(|(_, &message)| message).collect();

        next.servers[stepped] = server;
        self.drop_dead(&mut next);
        for message in arriving {
            if usize::from(next.in_flight) == self.bounds.in_flight || next.in_flight().contains(&message) {
                return Ok(Some(step));
            }
            next.put_flight(message);
        }

        self.drop_dead(&mut next);
        invariants::remember(&self.known, &mut next, stepped)?;
        step.next = Some(next);
        Ok(Some(step))
    }

    /// Drops in-flight messages that can no longer have any effect.
    fn drop_dead(&self, state: &mut State) {
        for at in (0..usize::from(state.in_flight)).rev() {
            let message = &self.known.messages[state.flights[at] as usize];
            let receiver = state.servers[message.to.0 as usize - 1] as usize;
            let durable = u64::from(self.known.servers[receiver].facts.durable_term);
            if message.dead_from.is_some_and(|term| durable >= term) {
                state.take_flight(at);
            }
        }
    }

    /// Consumes the message or budget that an action needs from `state`. Returns the affected server, the event code
    /// and a function that builds the event.
    fn prepare(&self, state: &mut State, action: Action) -> (usize, EventCode, impl FnOnce(&Known) -> Event + use<>) {
        /// The first event code for message deliveries. All other events have smaller codes.
        const MESSAGES: EventCode = 1 << 10;
        let committed = state.committed_through;
        let mut delivered = 0;

        let (stepped, code) = match action {
            Action::Deliver { at, stays } => {
                delivered = state.flights[usize::from(at)];
                if stays {
                    state.duplicates += 1;
                } else {
                    state.take_flight(usize::from(at));
                }
                (self.known.messages[delivered as usize].to.0 as u8 - 1, MESSAGES + delivered)
            }
            Action::DiskCompletes(server) => (server, 0),
            Action::ElectionTimer(server) => (server, 1),
            Action::TimePasses(server) => {
                let leads = self.known.servers[state.servers[usize::from(server)] as usize].facts.leads;
                state.timeouts += u8::from(leads);
                (server, 2)
            }
            Action::HeartbeatTimer(server) => (server, 3),
            Action::Propose(server) => (server, 4),
            Action::Crash(server) => {
                state.crashes += 1;
                (server, 5)
            }
            Action::Turn(server) => {
                state.turns += 1;
                (server, 6)
            }
            Action::Change(server) => (server, 7),
            Action::Cancel(server) => (server, 8),
            Action::Move(server, step) => (server, 500 + step.code()),
            Action::Read(server) => {
                state.reads += 1;
                (server, 100 + u32::from(committed))
            }
            Action::Transfer(server, to) => {
                state.transfers += 1;
                (server, 20 + u32::from(to))
            }
            Action::Reconnect(server, peer) => {
                state.reconnects += 1;
                (server, 10 + u32::from(peer))
            }
        };

        let event = move |known: &Known| match action {
            Action::Deliver { .. } => {
                let message = &known.messages[delivered as usize];
                Event::Deliver { from: message.from, message: message.message.clone() }
            }
            Action::DiskCompletes(_) => Event::DiskCompletes,
            Action::ElectionTimer(_) => Event::ElectionTimer,
            Action::TimePasses(_) => Event::TimePasses,
            Action::HeartbeatTimer(_) => Event::HeartbeatTimer,
            Action::Propose(_) => Event::Propose,
            Action::Turn(_) => Event::Turn,
            Action::Change(_) => Event::Change,
            Action::Cancel(_) => Event::Cancel,
            Action::Crash(_) => Event::Crash,
            Action::Move(_, step) => Event::Move(step),
            Action::Read(_) => Event::Read { committed: u64::from(committed) },
            Action::Transfer(_, to) => Event::Transfer { to: ServerId(u64::from(to) + 1) },
            Action::Reconnect(_, peer) => Event::Reconnect { peer: ServerId(u64::from(peer) + 1) },
        };
        (usize::from(stepped), code, event)
    }

    // ---- reporting violations ----

    /// Formats the trace that leads to state `number`, followed by the choice `last`.
    fn describe_trace(&mut self, number: u32, last: Choice) -> String {
        let mut choices = vec![last];
        let mut at = number;
        while at != 0 {
            let (before, choice) = self.parents[at as usize];
            choices.push(choice);
            at = before;
        }

        let mut state = self.origin;
        let mut text = String::new();
        for &server in state.servers() {
            let _ = writeln!(text, "      {}", self.describe_server(server));
        }

        for (step, choice) in choices.into_iter().rev().enumerate() {
            let (action, sent) = self.describe_step(&state, choice);
            let _ = writeln!(text, "{:4}. {action}", step + 1);
            for (at, sent) in sent.iter().enumerate() {
                let fate = if choice.arriving >> at & 1 == 1 { "" } else { " (lost)" };
                let _ = writeln!(text, "        sends to {sent}{fate}");
            }
            let Ok(Some(Step { next: Some(next), stepped, .. })) = self.apply_choice(&state, choice) else { break };
            state = next;
            let _ = writeln!(text, "      {}", self.describe_server(state.servers[stepped]));
        }
        text
    }

    fn describe_step(&mut self, state: &State, choice: Choice) -> (String, Vec<String>) {
        let mut next = *state;
        let (stepped, code, event) = self.prepare(&mut next, choice.action);
        let server = stepped + 1;

        let action = match choice.action {
            Action::Deliver { at, stays } => {
                let message = &self.known.messages[state.flights[usize::from(at)] as usize];
                let again = if stays { ", and stays in flight" } else { "" };
                format!("server {server} receives from {}{again}: {:?}", message.from, message.message)
            }
            Action::DiskCompletes(_) => {
                let waiting = &self.known.servers[state.servers[stepped] as usize].server.disk.waiting;
                format!("the disk of server {server} completes {:?}", waiting.front().map(|(_, record)| record))
            }
            Action::ElectionTimer(_) => format!("the election timer of server {server} expires"),
            Action::TimePasses(_) => format!("an election timeout passes at server {server}"),
            Action::HeartbeatTimer(_) => format!("a heartbeat is due at server {server}"),
            Action::Propose(_) => format!("the application on server {server} proposes"),
            Action::Read(_) => {
                let committed = state.committed_through;
                format!("server {server} receives a read request; entries through {committed} are committed")
            }
            Action::Transfer(_, to) => {
                format!("server {server} is asked to transfer leadership to server {}", to + 1)
            }
            Action::Reconnect(_, peer) => format!("server {server} has a new connection to {}", peer + 1),
            Action::Turn(_) => format!("server {server} moves the witness into or out of standby"),
            Action::Change(_) => format!("server {server} is asked to change the voters"),
            Action::Cancel(_) => format!("server {server} is asked to cancel the change"),
            Action::Move(_, step) => format!("server {server} takes the step {step:?}"),
            Action::Crash(_) => format!("server {server} crashes and restarts"),
        };

        let sent = match self.known.step(next.servers[stepped], code, event, &self.bounds) {
            Outcome::Next { sent, .. } => sent.clone(),
            _ => Box::default(),
        };
        let sent = sent.iter().map(|&message| &self.known.messages[message as usize]);
        (action, sent.map(|message| format!("{}: {:?}", message.to, message.message)).collect())
    }

    fn describe_server(&self, number: u32) -> String {
        let known = &self.known.servers[number as usize];
        let (raft, facts) = (&known.server.raft, &known.facts);
        format!(
            "server {}: {:?} in term {}, voted for {:?}, log from {} {:?}, committed through {}, disk: {:?}, log from \
             {} {:?}",
            raft.replica.id,
            raft.role(),
            facts.term,
            raft.replica.hard_state.vote.map(|vote| vote.0),
            facts.start + 1,
            &facts.log[usize::from(facts.start) + 1..=usize::from(facts.last)],
            facts.commit,
            known.server.disk.hard_state,
            facts.disk_start + 1,
            &facts.disk[usize::from(facts.disk_start) + 1..=usize::from(facts.disk_last)],
        )
    }
}

/// A set of fingerprints, eight bytes each.
struct Fingerprints {
    /// An open-addressing table in which 0 marks a free slot. The length is a power of two.
    slots: Vec<u64>,
    count: usize,
}

impl Fingerprints {
    fn new() -> Self {
        Self { slots: vec![0; 1 << 12], count: 0 }
    }

    /// Returns whether the fingerprint is new.
    fn insert(&mut self, fingerprint: u64) -> bool {
        let mut at = fingerprint as usize & (self.slots.len() - 1);
        while self.slots[at] != 0 {
            if self.slots[at] == fingerprint {
                return false;
            }
            at = (at + 1) & (self.slots.len() - 1);
        }

        self.slots[at] = fingerprint;
        self.count += 1;
        if self.count * 3 > self.slots.len() * 2 {
            self.grow();
        }
        true
    }

    fn grow(&mut self) {
        let larger = vec![0; self.slots.len() * 2];
        let smaller = std::mem::replace(&mut self.slots, larger);
        self.count = 0;
        for fingerprint in smaller.into_iter().filter(|&fingerprint| fingerprint != 0) {
            self.insert(fingerprint);
        }
    }
}
