//! A bounded model checker that explores the states of a few servers running the real Raft implementation. The search
//! merges similar states and can therefore miss some, so it is not a proof of correctness.
//!
//! A *world* consists of three or four servers, their initial logs, and the bounds. From each state, the search tries
//! every possible next step:
//!
//! - A message is delivered, in any order and possibly twice, or a newly sent message is lost.
//! - A disk completes its next write.
//! - A timer expires.
//! - The application proposes or reads.
//! - The operator requests or cancels a membership change.
//! - A removed server discards its log, or is added again.
//! - A connection is replaced.
//! - A process crashes and restarts from its disk.
//!
//! The invariants are checked in every visited state. On a violation, the search prints the trace that led to it.
//!
//! `RAFT_EXHAUSTIVE` sets the number of states to visit per world: a number, or `all` (`make campaign-exhaustive`). The
//! default is small to keep the unit tests fast. See docs/internals/model-checking.md for results.

mod canonical;
mod invariants;
mod rejoining;
mod search;
mod server;
mod state;

use super::with_witnesses;
use crate::types::{Format, MemberRole, Term};
use search::{Findings, Search};
use server::{Event, Server, settle};
use state::Bounds;

/// The number of states to visit per world if `RAFT_EXHAUSTIVE` is not set.
const DEFAULT_MAX_STATES: usize = 10_000;

/// The default bounds, which each test partly overrides.
const SMALL: Bounds = Bounds {
    term: 2,
    index: 3,
    in_flight: 2,
    duplicates: 0,
    held: 2,
    waiting: 2,
    crashes: 0,
    reads: 0,
    reconnects: 0,
    timeouts: 0,
    transfers: 0,
    turns: 0,
    cancels: false,
    proposes: false,
    heartbeats: false,
};

/// Three servers in the same term. `logs` lists the terms of their entries after entry 1. Request size is unlimited.
fn servers(term: Term, logs: [&[Term]; 3]) -> [Server; 3] {
    [1, 2, 3].map(|id| Server::new(id, term, logs[id as usize - 1], usize::MAX))
}

/// Searches a world that begins with these servers.
fn explore(name: &str, bounds: Bounds, begin: impl IntoIterator<Item = Server>) {
    let asked = std::env::var("RAFT_EXHAUSTIVE").ok();
    let max_states = match asked.as_deref() {
        None => DEFAULT_MAX_STATES,
        Some("all") => usize::MAX,
        Some(number) => {
            number.parse().expect("RAFT_EXHAUSTIVE must be `all` or the number of states to visit per world")
        }
    };

    let begin = Vec::from_iter(begin);
    let has_change = begin[0].new_voters.is_some();
    let Findings { states, depth, has_changed, is_complete, broken } = Search::new(bounds, begin).run(name, max_states);
    if let Some(broken) = broken {
        panic!("{name}, after {states} states: {broken}");
    }
    let extent = if is_complete { "all" } else { "the first" };
    let progress = if has_change && !has_changed { ", before the end of the change" } else { "" };
    println!("{name}: {extent} {states} states, {depth} steps deep{progress}");
    assert!(!is_complete || has_changed == has_change, "the bounds are too tight for the change to finish");
    assert!(is_complete || states >= max_states, "a search ends when it is complete, or at the given number of states");
}

fn bootstrapped() -> [Server; 3] {
    servers(0, [&[], &[], &[]])
}

#[test]
fn elections() {
    explore("elections", Bounds { in_flight: 3, ..SMALL }, bootstrapped());
}

#[test]
fn elections_with_a_crash() {
    explore("elections with a crash", Bounds { crashes: 1, ..SMALL }, bootstrapped());
}

#[test]
fn elections_with_a_duplicated_message() {
    explore("elections with a duplicated message", Bounds { duplicates: 1, ..SMALL }, bootstrapped());
}

#[test]
fn commands_and_heartbeats() {
    explore("commands and heartbeats", Bounds { proposes: true, heartbeats: true, ..SMALL }, bootstrapped());
}

#[test]
fn commands_in_a_pipeline() {
    let bounds = Bounds { term: 1, index: 4, in_flight: 3, waiting: 3, proposes: true, ..SMALL };
    explore("commands in a pipeline", bounds, bootstrapped());
}

#[test]
fn lost_messages_sent_again() {
    let bounds = Bounds { term: 1, timeouts: 1, reconnects: 1, proposes: true, ..SMALL };
    explore("lost messages sent again", bounds, bootstrapped());
}

#[test]
fn reads_across_two_terms() {
    explore("reads across two terms", Bounds { reads: 1, ..SMALL }, bootstrapped());
}

#[test]
fn leadership_transfer() {
    explore("leadership transfer", Bounds { transfers: 1, ..SMALL }, bootstrapped());
}

/// Figure 8 of the paper, starting at (b). In term 3, an entry from term 1 can reach a majority of the disks, but that
/// must not commit it. Each request carries a single entry, so that this entry can arrive without the later ones.
#[test]
fn figure_8() {
    let logs: [&[Term]; 3] = [&[1], &[], &[2]];
    let servers = [1, 2, 3].map(|id| Server::new(id, 2, logs[id as usize - 1], 1));
    explore("figure 8", Bounds { term: 4, index: 4, ..SMALL }, servers);
}

/// Two servers have entries from term 1 that conflict with the third server's entry from term 2. Either tail may be
/// truncated.
#[test]
fn conflicting_tails_and_a_crash() {
    let bounds = Bounds { term: 3, index: 4, held: 3, waiting: 4, crashes: 1, heartbeats: true, ..SMALL };
    explore("conflicting tails and a crash", bounds, servers(2, [&[1, 1], &[1], &[2]]));
}

/// Makes server 3 a witness. Servers 1 and 2 remain full voters.
fn with_witness(servers: [Server; 3]) -> [Server; 3] {
    servers.map(Server::with_witness)
}

#[test]
fn a_witness_across_two_terms() {
    let bounds = Bounds { turns: 1, ..SMALL };
    explore("a witness across two terms", bounds, with_witness(bootstrapped()));
}

#[test]
fn a_witness_goes_on_standby_and_back() {
    let bounds = Bounds { term: 1, in_flight: 1, turns: 2, proposes: true, heartbeats: true, ..SMALL };
    explore("a witness goes on standby and back", bounds, with_witness(bootstrapped()));
}

#[test]
fn a_witness_and_a_crash() {
    let bounds = Bounds { term: 1, turns: 1, crashes: 1, reconnects: 1, ..SMALL };
    explore("a witness and a crash", bounds, with_witness(bootstrapped()));
}

/// Server 1 has committed an entry with the witness, and server 2 lacks it.
#[test]
fn a_witness_passes_its_entries_on() {
    let bounds = Bounds { term: 3, index: 4, ..SMALL };
    explore("a witness passes its entries on", bounds, with_witness(servers(1, [&[1], &[], &[1]])));
}

/// The witness has entries that a log start may replace.
#[test]
fn a_witness_with_a_conflicting_tail() {
    let bounds = Bounds { term: 3, index: 4, waiting: 3, turns: 1, crashes: 1, ..SMALL };
    explore("a witness with a conflicting tail", bounds, with_witness(servers(2, [&[1, 1], &[2], &[1, 1]])));
}

/// A group in which server 1 has been elected, and the operator wants to replace the voters `old` with `new`. The other
/// servers are learners. Every server has committed entry 2. Each request carries a single entry.
fn before_a_change(old: &[u64], new: &'static [u64], witnesses: &[u64]) -> Vec<Server> {
    let count = *old.iter().chain(new).max().expect("there are voters");
    let mut configuration = with_witnesses(count, witnesses);
    configuration.versions.format = Format::NEWEST;
    for learner in configuration.members.iter_mut().filter(|member| !old.contains(&member.id.0)) {
        learner.role = MemberRole::Learner;
    }

    let server = |id| Server::new(id, 0, &[], 1).with_configuration(configuration.clone());
    let mut servers: Vec<_> = (1..=count).map(|id| Server { new_voters: Some(new), ..server(id) }).collect();
    for event in [Event::ElectionTimer, Event::HeartbeatTimer, Event::HeartbeatTimer, Event::HeartbeatTimer] {
        settle(&mut servers, event, &[]);
    }
    servers
}

/// The change takes entries 3 to 5. A second leader adds one more.
const CHANGE: Bounds = Bounds { index: 6, ..SMALL };

/// The old and the new voters have disjoint majorities.
#[test]
fn membership_one_voter_becomes_three() {
    explore("one voter becomes three", CHANGE, before_a_change(&[1], &[1, 2, 3], &[]));
}

#[test]
fn membership_the_leader_is_replaced() {
    explore("the leader is replaced", CHANGE, before_a_change(&[1, 2], &[2, 3], &[]));
}

#[test]
fn membership_three_voters_become_one() {
    let bounds = Bounds { in_flight: 1, crashes: 1, cancels: true, ..CHANGE };
    explore("three voters become one", bounds, before_a_change(&[1, 2, 3], &[1], &[]));
}

#[test]
fn membership_one_of_three_voters_is_replaced() {
    explore("one of three voters is replaced", CHANGE, before_a_change(&[1, 2, 3], &[1, 3, 4], &[]));
}

/// Server 4 replaces server 2, and server 3 is the witness.
fn before_a_change_with_a_witness() -> Vec<Server> {
    before_a_change(&[1, 2, 3], &[1, 3, 4], &[3])
}

#[test]
fn membership_a_witness_across_two_terms() {
    let bounds = Bounds { turns: 1, ..CHANGE };
    explore("a replacement with a witness across two terms", bounds, before_a_change_with_a_witness());
}

/// The change has begun, and the witness has dropped a command that only servers 1 and 2 have. If the change completed
/// before server 4 has that command, the witness and server 4 would be a quorum without it.
#[test]
fn membership_a_witness_has_dropped_a_command() {
    let mut servers = before_a_change_with_a_witness();
    for event in [Event::Change, Event::Propose, Event::HeartbeatTimer] {
        settle(&mut servers, event, &[4]);
    }
    let bounds = Bounds { term: 1, turns: 1, reconnects: 1, ..CHANGE };
    explore("a replacement after the witness has dropped a command", bounds, servers);
}

#[test]
fn a_broken_invariant_is_reported_with_its_steps() {
    // Servers 1 and 2 hold the same entry 3 but differ at entry 2. Raft never does that, so the first step reports it.
    let found = Search::new(Bounds { term: 3, ..SMALL }, servers(2, [&[1, 2], &[2, 2], &[]]))
        .run("nonsense", DEFAULT_MAX_STATES);
    let broken = found.broken.expect("log matching is broken");
    assert!(broken.starts_with("log matching: servers 1 and 2 hold the same entry 3"), "{broken}");
    assert!(broken.contains("\n   1. "), "{broken}");
}

#[test]
fn permuted_servers_produce_the_same_states() {
    let states = |logs: [&[Term]; 3]| {
        let bounds = Bounds { term: 3, index: 2, in_flight: 1, ..SMALL };
        let found = Search::new(bounds, servers(2, logs)).run("mirrored", usize::MAX);
        (found.states, found.depth)
    };
    let known = [states([&[1], &[], &[2]]), states([&[2], &[1], &[]]), states([&[], &[2], &[1]])];
    assert!(known[0].0 > 100 && known == [known[0]; 3], "{known:?}");
}
