//! The simulator: whole servers under virtual time, on simulated disks and links. A seed decides everything.
//!
//! It runs the same [`raft_proto::endpoint::Endpoint`] as the real server, moves the same bytes, and breaks everything around
//! the endpoint that can break: processes, power, disks, links, data directories. After every step it checks the rules
//! that must hold ([`Invariants`]) against a record that no server can change. A seed takes a few thousand steps on
//! average. The same seed always gives the same steps, to the last byte, and the hash of the trace shows it.
//!
//! | module | what it does |
//! |---|---|
//! | `random`, `queue`, `network`, [`raft_proto::memory_disk`] | chance, time, links and disks |
//! | `cluster` | the servers with their hosts and clients; it moves them event by event |
//! | `faults`, `scenarios` | what goes wrong, and what operators do |
//! | `checkers` | what must hold |
//! | `exemptions` | every limit of the product for which the checkers excuse the engine |
//! | `run` | the profile of a seed, its trace and its report |
//! | `calls` | records what the state machines are called with, for the check of a program's own state machine |
//! | `workload` | lets a program propose commands of its own |
//! | `interactive` | shows a run to a person, who may also act in it (docs/design/lab.md) |
//!
//! The simulator uses the endpoint and nothing below it, and takes no decision that a server should take. Programs use
//! `libraft-engine`: this crate promises no stable interface.

#![forbid(unsafe_code)]

mod calls;
mod checkers;
mod cluster;
mod exemptions;
mod faults;
mod interactive;
mod network;
mod queue;
mod random;
mod run;
mod scenarios;
mod workload;

pub use calls::{Call, Called, Calls, Committed};
pub use checkers::history::{Ended, History, Request};
pub use checkers::invariants::{Changed, EntryId, Invariants, Limits, Lost, Seen};
pub use checkers::linearizability::{Action, NEVER, Operation, SearchResult, Tick, check};
pub use checkers::operations::{Cell, Change};
pub use checkers::violation::Violation;
pub use exemptions::Exemption;
pub use faults::schedule::Fault;
pub use interactive::{Act, InteractiveRun, Scene};
pub use run::coverage::Coverage;
pub use run::options::Options;
pub use run::panics::catching;
pub use run::profile::Scale;
pub use run::report::{Failure, Report, address, record, run, run_workload, shrink};
pub use run::shrink::Reduction;
pub use workload::{Observation, Workload};
