//! Runs all seeds.

use std::collections::VecDeque;

use raft_sim::{Call, catching, record};

use super::compare::{DeterminismCheck, Earlier, Found};
use super::history::History;
use super::options::{Factory, SimulationError, SimulationOptions};
use super::report::{Difference, SimulationReport};
use super::shrink::shrink;
use super::ticks::add_ticks;
use crate::machine::state_machine::StateMachine;

/// Runs your state machine in simulated clusters and reports the first point at which replicas would diverge.
///
/// `new` creates a state machine in the empty state. Every server gets its own instance, and a new one after each
/// crash.
///
/// ```
/// # use std::io::{Cursor, Read};
/// # use raft_engine::{ApplyBatch, ApplyFailure, SnapshotReader, SnapshotSource, StateMachine};
/// use raft_engine::{SimulationOptions, simulate};
///
/// # #[derive(Default)]
/// # struct Counter(u64);
/// # impl StateMachine for Counter {
/// #     fn apply(&mut self, batch: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
/// #         for (position, command) in batch.commands().enumerate() {
/// #             self.0 += command.data.len() as u64;
/// #             batch.set_result(position, &self.0.to_le_bytes()).expect("8 bytes always fit");
/// #         }
/// #         Ok(())
/// #     }
/// #     fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
/// #         Ok(Box::new(Cursor::new(self.0.to_le_bytes())))
/// #     }
/// #     fn restore(&mut self, snapshot: &mut SnapshotReader) -> Result<(), String> {
/// #         let mut bytes = [0; 8];
/// #         snapshot.read_exact(&mut bytes).map_err(|error| error.to_string())?;
/// #         self.0 = u64::from_le_bytes(bytes);
/// #         Ok(())
/// #     }
/// # }
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let options = SimulationOptions::new(|random| vec![b'x'; random as usize % 10]).seeds(0..3);
/// let report = simulate(Counter::default, options)?;
/// assert!(report.difference.is_none(), "{report}");
/// # Ok(())
/// # }
/// ```
///
/// Each seed simulates a cluster in virtual time, with crashes, power failures, partitions and snapshots. The seed
/// determines when each server applies commands, how they are batched, and when snapshots are restored. The simulation
/// checks that:
///
/// - A command has the same result on every server.
/// - Every server has the same state after the same command. This covers the [`digest`](StateMachine::digest) (or the
///   snapshot if there is no digest), the [`deadline`](StateMachine::deadline), and the responses to any queries you
///   provide.
/// - Restoring a snapshot and applying the rest of the log is equivalent to replaying the whole log.
/// - A replay of the log matches another replay that starts over a second later.
/// - The results match those of the model, if you provide one.
/// - [`evaluate`](StateMachine::evaluate) leaves the state unchanged. The other checks then apply to its effects.
///
/// A state machine that reports deadlines receives ticks. Time occasionally jumps to the next deadline, by up to 30
/// days.
///
/// The run stops at the first difference, and the report contains a small history that reproduces it.
///
/// The state machines run on the calling thread. The call blocks for a few seconds per hundred seeds, plus one second
/// at the end for the last delayed replay. See `docs/internals/simulator.md` in the repository for what the simulation
/// cannot detect.
///
/// # Errors
/// Returns a [`SimulationError`] if the options are invalid. A state machine failure is not an error; it appears in the
/// report.
pub fn simulate<M: StateMachine + 'static>(
    mut new: impl FnMut() -> M,
    options: SimulationOptions<'_>,
) -> Result<SimulationReport, SimulationError> {
    simulate_with(&mut || Ok(Box::new(new())), options)
}

/// Like [`simulate()`], but with a factory that can fail.
///
/// # Errors
/// See [`simulate()`].
pub fn simulate_with(
    factory: &mut Factory<'_>,
    mut options: SimulationOptions<'_>,
) -> Result<SimulationReport, SimulationError> {
    if options.seeds.is_empty() {
        return Err(SimulationError::NoSeeds(options.seeds));
    }

    let mut model = options.model.take();
    let check = DeterminismCheck { factory, model: model.as_deref_mut() };
    // Panics in application callbacks go into the report instead of being printed.
    catching(|| Run { check, options, report: SimulationReport::default(), earlier: VecDeque::new() }.run())
        .unwrap_or_else(|panic| Err(SimulationError::Engine(panic)))
}

struct Run<'t, 'a, 'o> {
    check: DeterminismCheck<'t, 'a>,
    options: SimulationOptions<'o>,
    report: SimulationReport,
    /// Replays to repeat over a second later. Queuing them means that the run waits only once, at the end.
    earlier: VecDeque<Earlier>,
}

impl Run<'_, '_, '_> {
    fn run(mut self) -> Result<SimulationReport, SimulationError> {
        for seed in self.options.seeds.clone() {
            let calls = record(seed).map_err(|failure| SimulationError::Engine(failure.to_string()))?;
            let mut history = History::new(seed, calls, &mut self.options)?;
            add_ticks(&mut history, self.check.factory);

            match self.check.run(&history) {
                Ok(replay) => {
                    self.count(&history);
                    self.earlier.push_back(Earlier::new(history, replay));
                }
                Err(found) => return Ok(self.differs(history, found)),
            }

            while let Some(earlier) = self.earlier.pop_front_if(|earlier| earlier.is_due()) {
                if let Err(found) = earlier.repeat_later(&mut self.check) {
                    return Ok(self.differs(earlier.history, found));
                }
            }
        }

        while let Some(earlier) = self.earlier.pop_front() {
            if let Err(found) = earlier.repeat_later(&mut self.check) {
                return Ok(self.differs(earlier.history, found));
            }
        }
        Ok(self.report)
    }

    fn count(&mut self, history: &History) {
        let count =
            |is_wanted: fn(&Call) -> bool| history.calls.iter().filter(|called| is_wanted(&called.call)).count() as u64;
        self.report.seeds += 1;
        self.report.commands += history.commands.len() as u64;
        self.report.ticks += history.commands.iter().filter(|command| command.data.is_none()).count() as u64;
        self.report.restarts += count(|call| matches!(call, Call::End { .. }));
        self.report.restores += count(|call| matches!(call, Call::Restore { .. }));
    }

    fn differs(mut self, history: History, found: Found) -> SimulationReport {
        let step = found.calls.checked_sub(1).map_or(0, |last| history.calls[last].step);
        let (history, found) = shrink(&mut self.check, history, found);
        self.report.difference = Some(Box::new(Difference::new(step, &history, found)));
        self.report
    }
}
