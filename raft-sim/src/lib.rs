//! A deterministic simulator that runs complete servers in virtual time, on simulated disks and network links.
//!
//! The simulator runs the same [`raft_proto::endpoint::Endpoint`] as the real server and exchanges the same bytes. It
//! injects faults into everything around the endpoint: processes, power, disks, links and data directories. After every
//! step, it checks the [`Invariants`] against a record that the servers cannot modify.
//!
//! A run takes a few thousand steps on average and is fully determined by its seed. The same seed always produces the
//! same steps, byte for byte, which the trace hash confirms.
//!
//! | Module | Purpose |
//! |---|---|
//! | `random`, `queue`, `network`, [`raft_proto::memory_disk`] | Randomness, time, links and disks |
//! | `cluster` | Drives the servers, applications and clients one event at a time |
//! | `faults`, `scenarios` | Injected faults and operator actions |
//! | `checkers` | Safety and liveness checks |
//! | `exemptions` | Known limitations that the checkers tolerate |
//! | `run` | A seed's features, profile, trace and report |
//! | `calls` | Records state machine calls, for testing an application's state machine |
//! | `workload` | Lets an application propose its own commands |
//! | `interactive` | Lets a user watch and control a run (docs/internals/lab.md) |
//!
//! The simulator only uses the endpoint's interface, and never makes a decision on a server's behalf. This crate does
//! not have a stable API; applications should use `libraft-engine`.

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
pub use run::features::{Feature, Features, Pairs};
pub use run::options::Options;
pub use run::panics::catching;
pub use run::report::{Failure, Report, address, record, run, run_workload, shrink};
pub use run::shrink::Reduction;
pub use workload::{Observation, Workload};
