//! Coordination in real processes. `make test` runs a sample. `make locks` runs all of it, and also judges the figures
//! that depend on the machine.

#![allow(clippy::disallowed_methods, reason = "real processes live in real time")]

mod costs;
mod faults;
mod trio;

/// A number from the environment.
fn setting(name: &str, default: usize) -> usize {
    std::env::var(name).map_or(default, |value| value.parse().expect("a number"))
}

/// Whether the machine is quiet and the programs are optimised.
fn measures() -> bool {
    setting("RAFT_TEST_MEASURE", 0) == 1
}
