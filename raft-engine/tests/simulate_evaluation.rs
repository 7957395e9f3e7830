//! Tests that `simulate` passes a correct state machine that evaluates, and detects the bugs that only those can have.

#![allow(missing_docs)]

use std::io::{Cursor, Read};

use raft_engine::{
    ApplyBatch, ApplyFailure, Command, Deadline, DifferenceKind, EvaluateBatch, LogTime, SimulationOptions,
    SimulationReport, SnapshotReader, SnapshotSource, StateMachine, simulate,
};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mistake {
    None,
    KeepsWrites,
    IgnoresEarlierCommands,
    RandomApply,
}

/// Counts commands, and adds up a random number for each. Every command sets a timer, whose tick has two effects.
struct Lottery {
    mistake: Mistake,
    /// The count, the sum and the deadline.
    state: [u64; 3],
}

impl StateMachine for Lottery {
    fn evaluates(&self) -> bool {
        true
    }

    fn evaluate(&mut self, batch: &mut EvaluateBatch<'_>) -> Result<(), String> {
        let [mut count, mut sum, _] = self.state;
        let effect = |state: [u64; 3]| state.map(u64::to_le_bytes).concat();
        if batch.command(0).is_tick {
            return (0..2).try_for_each(|at| batch.set_effect(at, &effect([count, sum + at as u64, u64::MAX])));
        }

        for at in 0..batch.len() {
            count = 1 + if self.mistake == Mistake::IgnoresEarlierCommands { self.state[0] } else { count };
            sum += fastrand::u64(..1000);
            batch.set_effect(at, &effect([count, sum, batch.command(at).log_time.0 + 1_000_000]))?;
            batch.set_result(at, &count.to_le_bytes())?;
        }
        if self.mistake == Mistake::KeepsWrites {
            self.state[0] = count;
        }
        Ok(())
    }

    fn apply(&mut self, batch: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
        for effect in batch.commands() {
            assert!(effect.is_effect);
            self.state = decode(effect.data);
            self.state[1] += if self.mistake == Mistake::RandomApply { fastrand::u64(..1000) } else { 0 };
        }
        Ok(())
    }

    fn deadline(&self) -> Deadline {
        if self.state[2] == u64::MAX { Deadline::NEVER } else { LogTime(self.state[2]).into() }
    }

    fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
        Ok(Box::new(Cursor::new(self.state.map(u64::to_le_bytes).concat())))
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader) -> Result<(), String> {
        let mut bytes = [0; 24];
        snapshot.read_exact(&mut bytes).map_err(|error| error.to_string())?;
        self.state = decode(&bytes);
        Ok(())
    }
}

fn decode(bytes: &[u8]) -> [u64; 3] {
    std::array::from_fn(|at| u64::from_le_bytes(bytes.as_chunks().0[at]))
}

fn simulated(mistake: Mistake) -> SimulationReport {
    let model = || {
        let mut count = 0_u64;
        move |command: Command<'_>| {
            count += u64::from(!command.is_tick);
            if command.is_tick { Vec::new() } else { count.to_le_bytes().to_vec() }
        }
    };
    let options = SimulationOptions::new(|_| b"draw".to_vec()).model(model).seeds(0..8);
    simulate(|| Lottery { mistake, state: [0, 0, u64::MAX] }, options).unwrap()
}

#[test]
fn random_effects_are_no_difference() {
    let report = simulated(Mistake::None);
    assert!(report.difference.is_none() && report.ticks > 0 && report.restores > 0, "{report}");
}

#[test]
fn each_mistake_is_found() {
    let kind = |mistake| simulated(mistake).difference.map(|difference| difference.kind);
    assert_eq!(kind(Mistake::KeepsWrites), Some(DifferenceKind::Evaluation));
    assert_eq!(kind(Mistake::IgnoresEarlierCommands), Some(DifferenceKind::Model));
    assert!(matches!(kind(Mistake::RandomApply), Some(DifferenceKind::Replicas | DifferenceKind::Time)));
}
