//! What a program gives to [`simulate`](super::simulate()).

use std::ops::Range;

use raft_proto::apply::Command;

use crate::machine::state_machine::{ApplyBatch, ApplyFailure, SnapshotReader, SnapshotSource, StateMachine};

/// Makes a state machine, or says why it cannot.
pub type Factory<'a> = dyn FnMut() -> Result<Box<dyn StateMachine>, String> + 'a;

/// Makes the bytes of a command or of a query from 64 random bits.
pub(super) type Generator<'a> = dyn FnMut(u64) -> Vec<u8> + 'a;

/// What [`simulate()`](crate::simulate()) runs, and what it compares.
///
/// Only the generator of commands is needed:
///
/// ```
/// # use raft_engine::SimulationOptions;
/// let options = SimulationOptions::new(|random| match random % 3 {
///     0 => format!("get {}", random >> 60).into(),
///     _ => format!("set {} {}", random >> 60, random >> 8 & 0xff).into(),
/// })
/// .seeds(0..1_000);
/// ```
pub struct SimulationOptions<'a> {
    pub(super) commands: Box<Generator<'a>>,
    pub(super) queries: Option<Box<Generator<'a>>>,
    pub(super) model: Option<Box<Factory<'a>>>,
    pub(super) seeds: Range<u64>,
}

impl<'a> SimulationOptions<'a> {
    /// Options with a generator of commands, and the seeds from 0 to 99.
    ///
    /// `commands` makes a command from 64 random bits. The same bits must always give the same command, so that a seed
    /// can be repeated. Let few keys and few values occur, so that commands often meet each other's effects.
    pub fn new(commands: impl FnMut(u64) -> Vec<u8> + 'a) -> Self {
        Self { commands: Box::new(commands), queries: None, model: None, seeds: 0..100 }
    }

    /// Runs these seeds. Each is a cluster of its own, and takes some hundredths of a second. To repeat a failing seed
    /// alone, give `seed..seed + 1`.
    #[must_use]
    pub fn seeds(self, seeds: Range<u64>) -> Self {
        Self { seeds, ..self }
    }

    /// Also asks queries, and compares the answers. `queries` makes them as the generator of commands makes commands.
    /// They find state that no result shows, and that is missing in the digest or in the snapshot.
    #[must_use]
    pub fn queries(self, queries: impl FnMut(u64) -> Vec<u8> + 'a) -> Self {
        Self { queries: Some(Box::new(queries)), ..self }
    }

    /// Also compares every result with that of a model: the same state machine, written as simply as possible.
    ///
    /// `model` makes one, from the empty state. It gets all commands in the order of the log, and returns the expected
    /// results:
    ///
    /// ```
    /// # use raft_engine::{Command, SimulationOptions};
    /// # let options = SimulationOptions::new(|random| vec![random as u8]);
    /// options.model(|| {
    ///     let mut total = 0_u64;
    ///     move |command: Command<'_>| {
    ///         total += command.data.len() as u64;
    ///         total.to_le_bytes().to_vec()
    ///     }
    /// });
    /// ```
    #[must_use]
    pub fn model<M>(self, mut model: impl FnMut() -> M + 'a) -> Self
    where
        M: FnMut(Command<'_>) -> Vec<u8> + Send + 'static,
    {
        self.model_with(move || Ok(Box::new(Model(model()))))
    }

    /// As [`SimulationOptions::model`], with a whole state machine as the model. Only its `apply` is called.
    #[doc(hidden)]
    #[must_use]
    pub fn model_with(self, model: impl FnMut() -> Result<Box<dyn StateMachine>, String> + 'a) -> Self {
        Self { model: Some(Box::new(model)), ..self }
    }
}

/// Why nothing was simulated, or not all of it. It says nothing about the state machine.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SimulationError {
    /// The range of seeds is empty.
    #[error("there is no seed in {0:?}: nothing would be simulated")]
    NoSeeds(Range<u64>),
    /// A generator gave two different answers to the same random bits. A seed could not be repeated.
    #[error("the generator of {what} must give the same bytes for the same random bits, and did not for {random:#x}")]
    NotRepeatable {
        /// `commands` or `queries`.
        what: &'static str,
        /// The random bits.
        random: u64,
    },
    /// A command or a query is too long.
    #[error("the generator of {what} gave {bytes} bytes for {random:#x}: at most {limit_bytes} are simulated")]
    TooLong {
        /// `commands` or `queries`.
        what: &'static str,
        /// The random bits.
        random: u64,
        /// Its length.
        bytes: usize,
        /// The longest allowed.
        limit_bytes: usize,
    },
    /// A generator panicked.
    #[error("the generator of {what} {message}, for {random:#x}")]
    Panicked {
        /// `commands` or `queries`.
        what: &'static str,
        /// The random bits.
        random: u64,
        /// The message of the panic.
        message: String,
    },
    /// The cluster itself broke a rule, without any part of the state machine. Please report it.
    #[error("a defect of the engine or of its simulator, not of the state machine; please report it: {0}")]
    Engine(String),
}

/// A model as a state machine.
struct Model<M>(M);

impl<M: FnMut(Command<'_>) -> Vec<u8> + Send> StateMachine for Model<M> {
    fn apply(&mut self, batch: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
        for (position, command) in batch.commands().enumerate() {
            let result = self.0(command);
            batch.set_result(position, &result).map_err(|message| ApplyFailure { applied: position, message })?;
        }
        Ok(())
    }

    fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
        Err("a model has no snapshots".into())
    }

    fn restore(&mut self, _: &mut SnapshotReader) -> Result<(), String> {
        Err("a model has no snapshots".into())
    }
}
