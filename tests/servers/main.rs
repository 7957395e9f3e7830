//! Tests complete servers from an application's point of view. The servers share one process and use real disks and
//! loopback connections.

#![allow(clippy::disallowed_methods, reason = "real servers need the real clock")]

mod administration;
mod adoption;
mod budgets;
mod callbacks;
#[path = "../../raft-engine/src/net/tls/tests/company.rs"]
mod company;
mod coordination;
mod digests;
mod disk;
mod exactly_once;
mod fairness;
mod futures;
mod named;
mod operators;
mod outcomes;
mod poll_mode;
mod pool;
mod refusals;
mod releases;
mod results;
mod security;
mod sessions;
mod snapshot_threads;
mod stories;
mod timers;
mod unknown_peers;
mod upgrades;
mod watch;

use std::time::Duration;

use raft_engine::{Group, Proposal, Refused};
use raft_tests::machine::{List, Seen};
use raft_tests::servers::{Cluster, GROUP, Node};
use raft_tests::wait::{BOUND, poll, retry, until};

fn number(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(bytes.try_into().unwrap())
}

/// Submits proposals whose commands are their tags.
fn submit(group: &Group, first_tag: u64, count: u64) -> Result<(), Refused> {
    let commands: Vec<_> = (first_tag..first_tag + count).map(|tag| (tag, tag.to_string())).collect();
    group.propose_submit(commands.iter().map(|(tag, data)| Proposal::new(*tag, data.as_bytes())), Duration::MAX)
}
