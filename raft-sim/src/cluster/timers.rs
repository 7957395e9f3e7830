//! Timers for the simulator's state machine, in runs that enable them. Some commands set a timer, in log time or wall
//! time, and some cancel one. The remaining timers expire only on ticks.
//!
//! Because timers are part of the state, all replicas must expire the same timers on the same tick. In addition, ticks
//! must never arrive early, and no timers may remain after fault injection stops (see `checkers/convergence.rs`).

use std::collections::BTreeSet;
use std::time::Duration;

use raft_proto::apply::Command;
use raft_proto::codec;
use raft_proto::types::{Deadline, LogTime, WallTime};

/// Exclusive upper bound on a timer's duration, in milliseconds.
const MAX_DELAY_MS: u32 = 700;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Timers {
    in_log_time: BTreeSet<LogTime>,
    in_wall_time: BTreeSet<WallTime>,
    /// The earliest deadline since the last tick. The leader may not yet know that a command has canceled it.
    earliest: Deadline,
}

impl Timers {
    pub(crate) fn deadline(&self) -> Deadline {
        Deadline { log_time: self.in_log_time.first().copied(), wall_time: self.in_wall_time.first().copied() }
    }

    /// Applies a command other than a tick.
    pub(crate) fn apply(&mut self, command: &Command<'_>) {
        let crc = crc32c::crc32c(command.data);
        // Some timers are due immediately.
        let delay = Duration::from_millis(((crc >> 8) % MAX_DELAY_MS).saturating_sub(20).into());
        match crc % 32 {
            0 | 1 => _ = self.in_log_time.insert(command.log_time + delay),
            2 | 3 => _ = self.in_wall_time.insert(command.wall_time + delay),
            4 => _ = self.in_log_time.pop_first(),
            5 => _ = self.in_wall_time.pop_first(),
            _ => {}
        }
        self.earliest = self.earliest.or(self.deadline());
    }

    /// Applies a tick and returns the number of timers that expired. If the tick is early, returns the deadline as an
    /// error.
    pub(crate) fn tick(&mut self, tick: &Command<'_>) -> Result<u64, Deadline> {
        if !self.earliest.is_due(tick.time()) {
            return Err(self.earliest);
        }
        let before = self.in_log_time.len() + self.in_wall_time.len();
        self.in_log_time.retain(|due| *due > tick.log_time);
        self.in_wall_time.retain(|due| *due > tick.wall_time);
        self.earliest = self.deadline();
        Ok((before - self.in_log_time.len() - self.in_wall_time.len()) as u64)
    }

    /// Encodes the timers. The result is empty if there are no timers and no tick is expected.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let Self { in_log_time, in_wall_time, earliest: Deadline { log_time, wall_time } } = self;
        if *self == Self::default() {
            Vec::new()
        } else {
            codec::encode(&(in_log_time, in_wall_time, log_time, wall_time))
        }
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        if bytes.is_empty() {
            return Some(Self::default());
        }
        let (in_log_time, in_wall_time, log_time, wall_time) = codec::decode(bytes).ok()?;
        Some(Self { in_log_time, in_wall_time, earliest: Deadline { log_time, wall_time } })
    }
}
