//! A history: the commands of a log, and what the state machines of all servers are called with.
//!
//! Every part of a history is a history, too ([`super::script`] sees to that). So a smaller one can be tried at once.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use fastrand::Rng;
use raft_proto::types::{LogTime, Revision, Term, WallTime};
use raft_sim::{Call, Called, Calls, Committed};

use super::options::{Generator, SimulationError, SimulationOptions};
use crate::callback::call;

/// The longest command or query, in bytes.
const MAX_BYTES: usize = 64 << 10;

/// How many queries a seed has. They are asked wherever states are compared.
const QUERIES: usize = 16;

/// A command of the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Logged {
    pub(super) revision: Revision,
    pub(super) term: Term,
    pub(super) log_time: LogTime,
    pub(super) wall_time: WallTime,
    /// `None` in a tick.
    pub(super) data: Option<Bytes>,
}

/// What the state machines of a group are called with, or a part of it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct History {
    pub(super) seed: u64,
    /// In the order of the log.
    pub(super) commands: Vec<Logged>,
    pub(super) queries: Arc<[Vec<u8>]>,
    /// The server of each state machine.
    pub(super) servers: Arc<[usize]>,
    pub(super) calls: Vec<Called>,
}

impl History {
    /// Adds the program's own commands to the calls of a cluster.
    pub(super) fn new(
        seed: u64,
        mut calls: Calls,
        options: &mut SimulationOptions<'_>,
    ) -> Result<Self, SimulationError> {
        let mut rng = Rng::with_seed(seed);
        let mut commands = Vec::with_capacity(calls.commands.len());
        // Real revisions are large. But a generator can guess only small ones, for commands that name earlier commands.
        let first = calls.commands.first().filter(|_| seed.is_multiple_of(2));
        let lower = |revision: Revision| revision.saturating_sub(first.map_or(0, |first| first.revision - 1));
        for Called { call, .. } in &mut calls.calls {
            if let Call::Apply { through: revision } | Call::BeginSnapshot { at: revision, .. } = call {
                *revision = lower(*revision);
            }
        }
        for &Committed { revision, term, log_time, wall_time } in &calls.commands {
            let data = Some(generate("commands", &mut options.commands, rng.u64(..))?.into());
            commands.push(Logged { revision: lower(revision), term, log_time, wall_time, data });
        }
        let mut queries = Vec::new();
        if let Some(generator) = &mut options.queries {
            for _ in 0..QUERIES {
                queries.push(generate("queries", generator, rng.u64(..))?);
            }
        }
        Ok(Self { seed, commands, queries: queries.into(), servers: calls.servers.into(), calls: calls.calls })
    }

    /// How many commands there are through this revision.
    pub(super) fn position(&self, through: Revision) -> usize {
        self.commands.partition_point(|command| command.revision <= through)
    }

    /// Only the first `count` calls.
    pub(super) fn with_first_calls(&self, count: usize) -> Self {
        let calls = self.calls[..count.min(self.calls.len())].to_vec();
        Self { calls, ..self.clone() }
    }

    /// Without the calls of one state machine.
    pub(super) fn without_machine(&self, machine: usize) -> Self {
        let calls = self.calls.iter().filter(|called| called.machine != machine).copied().collect();
        Self { calls, ..self.clone() }
    }

    /// Without these calls.
    pub(super) fn without_calls(&self, range: Range<usize>) -> Self {
        let calls = [&self.calls[..range.start], &self.calls[range.end..]].concat();
        Self { calls, ..self.clone() }
    }

    /// Without these commands.
    pub(super) fn without_commands(&self, range: Range<usize>) -> Self {
        let commands = [&self.commands[..range.start], &self.commands[range.end..]].concat();
        Self { commands, ..self.clone() }
    }

    /// Only these commands, and no call: a replay of the log.
    pub(super) fn only_commands(&self, range: Range<usize>) -> Self {
        Self { commands: self.commands[range].to_vec(), calls: Vec::new(), ..self.clone() }
    }
}

/// Calls a generator twice, to see that it can be repeated.
fn generate(what: &'static str, generator: &mut Generator<'_>, random: u64) -> Result<Vec<u8>, SimulationError> {
    let panicked = |message| SimulationError::Panicked { what, random, message };
    let bytes = call(|| generator(random)).map_err(panicked)?;
    if call(|| generator(random)).map_err(panicked)? != bytes {
        return Err(SimulationError::NotRepeatable { what, random });
    }
    match bytes.len() {
        0..=MAX_BYTES => Ok(bytes),
        bytes => Err(SimulationError::TooLong { what, random, bytes, limit_bytes: MAX_BYTES }),
    }
}
