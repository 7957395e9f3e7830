//! Inserts ticks into a history's log.
//!
//! The cluster that produced the history did not know the application's deadlines, so one state machine applies the log
//! in advance, as the leader's would. When its deadline is due, a tick replaces the next command. Because a simulated
//! cluster runs for only a few seconds, both clocks occasionally jump to the deadline.

use std::time::Duration;

use fastrand::Rng;
use raft_proto::types::GroupTime;

use super::history::{History, Logged};
use super::machine::Machine;
use super::options::Factory;

/// If there is a deadline, time jumps before one in this many commands.
const LEAPS_ONE_IN: u8 = 8;

/// The group's wall time would treat a larger jump as a clock error.
const MAX_LEAP: Duration = Duration::from_secs(30 * 24 * 3600);

/// Replaces some commands with ticks. If the state machine fails, no more ticks are added; the replay will hit the same
/// failure and report it.
pub(super) fn add_ticks(history: &mut History, factory: &mut Factory<'_>) {
    let mut machine = Machine::new(factory).ok();
    let (mut rng, mut leapt, mut was_tick) = (Rng::with_seed(!history.seed), Duration::ZERO, false);

    for command in &mut history.commands {
        let deadline = machine.as_mut().and_then(|machine| machine.deadline().ok()).unwrap_or_default();
        let time = |leapt| GroupTime { log_time: command.log_time + leapt, wall_time: command.wall_time + leapt };
        let in_log_time = deadline.log_time.map(|at| at.since(time(leapt).log_time));
        let in_wall_time = deadline.wall_time.map(|at| at.since(time(leapt).wall_time));
        let leap = in_log_time.into_iter().chain(in_wall_time).min();
        leapt += leap.filter(|leap| *leap <= MAX_LEAP && rng.u8(..LEAPS_ONE_IN) == 0).unwrap_or_default();

        let now = time(leapt);
        // A command may arrive before the tick, and a deadline that stays in the past must not crowd out all commands.
        was_tick = deadline.is_due(now) && rng.u8(..4) > u8::from(was_tick);
        let data = command.data.take().filter(|_| !was_tick);
        *command = Logged { log_time: now.log_time, wall_time: now.wall_time, data, evaluated: Vec::new(), ..*command };
        machine.take_if(|machine| machine.run(command).is_err());
    }
}
