//! The simulator: whole servers under virtual time, on simulated disks and links. A seed decides everything.
//!
//! It runs the same [`crate::driver::Driver`] as the real server, moves the same bytes, and breaks everything around
//! the driver that can break: processes, power, disks, links, data directories. After every step it checks the rules
//! that must hold ([`Invariants`]) against a record that no server can change. A seed takes a few thousand steps on
//! average. The same seed always gives the same steps, to the last byte, and the hash of the trace shows it.
//!
//! | files | what they do |
//! |---|---|
//! | `random`, `queue`, `network`, [`crate::memory_disk`] | chance, time, links and disks |
//! | `host`, `operations` | the program that embeds the servers, and what its clients do to keys |
//! | `profile`, `faults`, `attacks`, `forgery` | decide what a seed does |
//! | `history`, `invariants`, `linearizability` | check it |
//! | `exemptions` | every limit of the product for which it excuses the engine |
//! | `trace`, `coverage`, `shrink`, `report` | report it |
//! | `calls` | records what the state machines are called with, for [`crate::trial`] |
//! | `workload` | lets a program propose commands of its own |
//! | `world` | runs it; its [`Stage`] shows it to a person, who may also act in it (docs/lab.md) |
//!
//! The simulator uses the driver and nothing below it, and takes no decision that a server should take.

mod attacks;
mod calls;
mod coverage;
mod exemptions;
mod faults;
mod forgery;
mod history;
mod host;
mod invariants;
mod linearizability;
mod network;
mod operations;
mod options;
mod panics;
mod profile;
mod queue;
mod random;
mod report;
mod shrink;
mod tickets;
mod trace;
mod violation;
mod workload;
mod world;

pub use calls::{Call, Called, Calls, Committed};
pub use coverage::Coverage;
pub use exemptions::Exemption;
pub use history::{Ended, History, Request};
pub use invariants::{Changed, EntryId, Invariants, Limits, Lost, Seen, View};
pub use linearizability::{Action, NEVER, Operation, Tick, Verdict, check};
pub use operations::{Cell, Change};
pub use options::Options;
pub use panics::catching;
pub use profile::Scale;
pub use report::{Failure, Report, address, record, run, run_workload, shrink};
pub use shrink::{FAULTS, Reduction};
pub use violation::Violation;
pub use workload::{Turn, Workload};
pub use world::{Act, Scene, Stage};
