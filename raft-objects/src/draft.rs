//! The leader's private copy of the state, on which it runs a batch of commands.

use std::time::Instant;

use crate::Error;
use crate::effect::{Origin, Recorder, Write};
use crate::state::{Observer, Stamp, State};

/// A copy of a state that records its writes as effects, one for each transaction.
///
/// Saving the state before each transaction would make every one of them copy the nodes that it writes. A rollback
/// therefore returns to an older copy and repeats the effects since then. Each effect is repeated at most once.
#[derive(Debug)]
pub struct Draft {
    state: State,
    saved: State,
    since_saved: Vec<(Vec<u8>, Stamp)>,
    transaction: Recorder,
    now: Instant,
}

impl Draft {
    /// Starts from `state`.
    pub fn new(state: State, now: Instant) -> Self {
        Self { saved: state.clone(), state, since_saved: Vec::new(), transaction: Recorder::default(), now }
    }

    /// Returns the state, including the writes of the current transaction.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Adds a write to the current transaction.
    ///
    /// # Errors
    /// Fails, without any change, if the write does not fit the state.
    pub fn write(&mut self, write: &Write<'_>) -> Result<(), Error> {
        self.state.write(write, self.now, &mut Observer::of_nothing())?;
        self.transaction.add(write);
        Ok(())
    }

    /// Returns the effect that the current transaction has had so far.
    pub fn pending(&self) -> Vec<u8> {
        self.transaction.encode(Origin::Package)
    }

    /// Ends the transaction and returns its effect. `stamp` is `None` for the package's own bookkeeping.
    pub fn commit(&mut self, stamp: Option<Stamp>) -> &[u8] {
        let effect = self.transaction.encode(if stamp.is_some() { Origin::Application } else { Origin::Package });
        self.transaction.clear();
        self.state.stamp = stamp.unwrap_or(self.state.stamp);
        &self.since_saved.push_mut((effect, self.state.stamp)).0
    }

    /// Ends the transaction and undoes its writes.
    pub fn roll_back(&mut self) {
        if self.transaction.is_empty() {
            return;
        }
        self.transaction.clear();
        for (effect, stamp) in self.since_saved.drain(..) {
            let applied = self.saved.apply(&effect, stamp, self.now, &mut Observer::of_nothing());
            applied.expect("an effect applies to the state that it was computed from");
        }
        self.state = self.saved.clone();
    }
}
