//! Tries a program's own state machine in simulated clusters, and finds the first place where replicas would differ.
//!
//! Raft gives every replica the same commands in the same order. The replicas stay equal only if the state machine does
//! its part: the same commands must have the same effect and the same results, and a snapshot must hold the whole
//! state. [`simulate()`] checks that.
//!
//! For each seed, the simulator runs a whole cluster with crashes, power cuts, partitions and snapshots, and records
//! every call that the state machines get ([`raft_sim::record`]). This is a *history*. The program's state machines
//! then get these calls, with commands that the program generates. A state machine cannot tell this from a cluster, and
//! it has no influence on the cluster. So a history can be replayed later, and a smaller one can be tried, without
//! another run of the cluster.
//!
//! | file | what is in it |
//! |---|---|
//! | `options`, `report`, `kind` | what the program gives and gets |
//! | `history` | the commands of a log, and the calls to all state machines; parts of it |
//! | `ticks` | puts ticks into a log, where the deadlines of the state machine have come |
//! | `script` | what each state machine does, in order, so that every part of a history makes sense |
//! | `machine` | one state machine. Its failures and panics are results like any other |
//! | `compare` | replays a history, and finds the first difference |
//! | `shrink` | finds a small history that shows the same difference |
//! | `run` | does this for all seeds |
//!
//! This folder may look at the clock, because a state machine must not. It must never know how servers agree.

mod compare;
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
