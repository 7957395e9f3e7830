//! Whole servers in one process, with real disks and loopback connections, as a host sees them.

mod budgets;
mod callbacks;
mod cluster;
#[path = "../../src/net/tls/tests/company.rs"]
mod company;
mod digests;
mod disk;
mod exactly_once;
mod machine;
mod named;
mod operators;
mod outcomes;
mod poll_mode;
mod refusals;
mod results;
mod security;
mod sessions;
mod stories;
mod unknown_peers;
mod watch;

use std::thread;
use std::time::{Duration, Instant};

use raft_engine::{Group, GroupId, GroupSettings, Log, LogLevel, MemberSpec, Proposal, Refused, StartMode};

const BOUND: Duration = Duration::from_secs(30);
const GROUP: GroupId = GroupId(1);

fn bootstrap(members: Vec<MemberSpec>) -> StartMode {
    StartMode::Bootstrap { members, settings: GroupSettings::default() }
}

#[allow(clippy::disallowed_methods, reason = "the bound of a wait is real time")]
fn now() -> Instant {
    Instant::now()
}

/// Prints what happens to a server. The test runner shows it if the test fails.
fn log(server: u64) -> Log {
    let start = now();
    Log::new(LogLevel::Info, move |record| println!("{:?} server {server}: {}", start.elapsed(), record.message))
}

/// Waits for a condition that no event announces.
fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let start = now();
    while !condition() {
        assert!(start.elapsed() < BOUND, "not in time: {what}");
        thread::park_timeout(Duration::from_millis(2));
    }
}

fn number(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(bytes.try_into().unwrap())
}

/// Submits proposals whose commands are their tags.
fn submit(group: &Group, first_tag: u64, count: u64) -> Result<(), Refused> {
    let commands: Vec<_> = (first_tag..first_tag + count).map(|tag| (tag, tag.to_string())).collect();
    group.propose_submit(commands.iter().map(|(tag, data)| Proposal::new(*tag, data.as_bytes())), Duration::MAX)
}
