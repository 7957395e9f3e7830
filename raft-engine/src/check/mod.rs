//! Tests an application's state machine in simulated clusters and finds the first point at which replicas diverge.
//!
//! Raft delivers the same commands in the same order to every replica. The replicas stay identical only if the state
//! machine does its part: the same commands must have the same effects and results, and a snapshot must contain the
//! whole state. [`simulate()`] checks both.
//!
//! For each seed, the simulator runs a whole cluster with crashes, power failures, partitions and snapshots, and
//! records every state machine call ([`raft_sim::record`]). The recording is called a *history*. These calls are then
//! replayed on the application's state machines, with commands that the application generates. A state machine cannot
//! distinguish the replay from a real cluster and has no influence on the cluster, so a history can be replayed or
//! shrunk without running the cluster again.
//!
//! | File | Contents |
//! |---|---|
//! | `options`, `report`, `kind` | Public input and output types |
//! | `history` | The commands in a log and all state machine calls, and subsets of them |
//! | `ticks` | Inserts ticks into a log where the state machine's deadlines are due |
//! | `evaluation` | Replaces the commands in a log with their effects, if the state machine evaluates |
//! | `script` | Converts any subset of a history into a valid sequence of actions |
//! | `machine` | Wraps one state machine and treats its failures and panics as results |
//! | `compare` | Replays a history and finds the first difference |
//! | `shrink` | Finds a small history that reproduces a difference |
//! | `run` | Runs these steps for every seed |
//!
//! This module may read the clock, in order to detect state machines that do. It must not depend on how servers reach
//! consensus.

mod compare;
mod evaluation;
mod history;
mod kind;
mod machine;
mod options;
mod report;
mod run;
mod script;
mod shrink;
mod ticks;

pub use kind::DifferenceKind;
pub use options::{Factory, SimulationError, SimulationOptions};
pub use report::{Difference, SimulationReport};
pub use run::{simulate, simulate_with};
