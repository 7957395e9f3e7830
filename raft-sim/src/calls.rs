//! What the state machines of a group are called with in a run. It is all that a state machine sees of a cluster.
//!
//! [`crate::run::report::record`] runs a cluster with the simulator's own state machine, and returns these calls. Another state
//! machine can then get the same calls, as often as needed, without a cluster.

use std::collections::BTreeMap;

use raft_proto::apply::Command;
use raft_proto::types::{LogTime, Revision, Term, WallTime};

/// The simulator's own state machine reads so many bytes of a command. All later ones are equal, except in a workload's.
pub(crate) const OWN_BYTES: usize = 9;
/// In the command of a workload, these bytes follow, and then those of the workload.
pub(crate) const CARRIES: [u8; 2] = [1, 2];

/// A command that was committed, without its bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Committed {
    /// Its revision.
    pub revision: Revision,
    /// The term of its entry.
    pub term: Term,
    /// The log time of its entry.
    pub log_time: LogTime,
    /// Its wall time.
    pub wall_time: WallTime,
}

/// A call to a state machine, or its end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Call {
    /// Apply the commands through this revision that it has not applied, in one batch.
    Apply {
        /// The revision of the last one.
        through: Revision,
    },
    /// Begin a snapshot of the state through this revision.
    BeginSnapshot {
        /// Names the snapshot in later calls.
        snapshot: usize,
        /// The revision that the state has reached.
        at: Revision,
    },
    /// Write the next part of the snapshot.
    WriteSnapshot {
        /// Which one.
        snapshot: usize,
    },
    /// Replace the state by that of a snapshot, which this server or another one has written.
    Restore {
        /// Which one.
        snapshot: usize,
    },
    /// The process ends, and the state in its memory is lost.
    End {
        /// The power went; else the process was killed or closed.
        is_power_cut: bool,
    },
}

/// A call with its place in the run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Called {
    /// The step of the run.
    pub step: u64,
    /// The state machine, by its position in [`Calls::servers`].
    pub machine: usize,
    /// The call.
    pub call: Call,
}

/// All calls of a run.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Calls {
    /// The commands, in the order of the log.
    pub commands: Vec<Committed>,
    /// The server of each state machine. Every process has a new one.
    pub servers: Vec<usize>,
    /// How many snapshots were begun. They are named from 0 on.
    pub snapshots: usize,
    /// The calls in order.
    pub calls: Vec<Called>,
    /// The commands of a workload with their bytes, by revision.
    pub(crate) carried: BTreeMap<Revision, (Committed, Vec<u8>)>,
    /// For each recovery from the loss of a quorum, the last command that is not lost.
    pub(crate) recoveries: Vec<Revision>,
}

impl Calls {
    /// A process makes its state machine.
    pub(crate) fn start(&mut self, server: usize) {
        self.servers.push(server);
    }

    /// The state machine of a server. It has one at a time, the latest.
    pub(crate) fn machine_of(&self, server: usize) -> Option<usize> {
        self.servers.iter().rposition(|it| *it == server)
    }

    /// The state machine of a server gets a call.
    pub(crate) fn call(&mut self, step: u64, server: usize, call: Call) {
        if let Some(machine) = self.machine_of(server) {
            self.calls.push(Called { step, machine, call });
        }
    }

    /// The state machine of a server applies a batch.
    pub(crate) fn apply<'a>(&mut self, step: u64, server: usize, batch: impl Iterator<Item = Command<'a>>) {
        let known = self.commands.last().map_or(0, |last| last.revision);
        let mut through = None;
        for Command { revision, term, log_time, wall_time, data, .. } in batch {
            let command = Committed { revision, term, log_time, wall_time };
            through = Some(command.revision);
            // The first server that applies a command tells of it.
            if command.revision > known {
                self.commands.push(command);
                let carried = data.get(OWN_BYTES..).and_then(|rest| rest.strip_prefix(&CARRIES));
                self.carried.extend(carried.map(|data| (revision, (command, data.to_vec()))));
            }
        }
        if let Some(through) = through {
            self.call(step, server, Call::Apply { through });
        }
    }

    /// The group was recovered, and the commands after this one are lost.
    pub(crate) fn go_back(&mut self, through: Revision) {
        self.commands.retain(|command| command.revision <= through);
        self.carried.retain(|revision, _| *revision <= through);
        self.recoveries.push(through);
    }

    /// The state machine of a server begins a snapshot. Returns the name of the snapshot.
    pub(crate) fn begin_snapshot(&mut self, step: u64, server: usize, at: Revision) -> usize {
        let snapshot = self.snapshots;
        self.snapshots += 1;
        self.call(step, server, Call::BeginSnapshot { snapshot, at });
        snapshot
    }
}
