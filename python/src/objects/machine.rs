//! The state machine of a replicated object. It applies effects, and takes and restores snapshots, without Python.

use std::io::Read;

use pyo3::prelude::*;
use raft_engine::{
    ApplyBatch, ApplyFailure, Command, Completion, Deadline, EvaluateBatch, Event, HostDigest, LogTime, Query,
    Revision, SnapshotReader, SnapshotSource, SnapshotStep, StateMachine, ValidateBatch, Version, WallTime,
};
use raft_objects::{Change, Draft, MAGIC, Observer, Renewal, Snapshot, Stamp, State};

use super::now;
use super::store::{Current, Store, key_of, rows};
use crate::machine::PythonMachine;

/// The table that exists until the group's first effect. Until then, Python may be importing the data of 1.0.0-rc.2.
const IMPORT: &str = ".import";

pub(crate) struct ObjectMachine {
    python: PythonMachine,
    store: Store,
}

impl ObjectMachine {
    pub(crate) fn new(python: PythonMachine, store: Store) -> Self {
        Self { python, store }
    }

    fn is_importing(&self) -> bool {
        self.store.lock().state.table(IMPORT).is_some()
    }

    /// Evaluates a batch of renewals, which must not wait for the GIL.
    fn renew(&self, renewals: &[Renewal], batch: &mut EvaluateBatch<'_>) -> Result<(), String> {
        let mut draft = Draft::new(self.store.lock().state.clone(), now());
        for (position, renewal) in renewals.iter().enumerate() {
            let result = draft.renew(renewal, stamp_of(&batch.command(position)));
            batch.set_effect(position, draft.commit(None))?;
            batch.set_result(position, &result)?;
        }
        Ok(())
    }

    /// Tells Python about changes to the tables that it watches.
    fn report(&self, changes: &[Change]) -> Result<(), String> {
        if changes.is_empty() {
            return Ok(());
        }
        self.python.with_bridge(|bridge| {
            bridge.call_method1(pyo3::intern!(bridge.py(), "changed"), (rows(bridge.py(), changes),)).map(drop)
        })
    }
}

fn stamp_of(command: &Command<'_>) -> Stamp {
    Stamp { revision: command.revision, log_time: command.log_time.0, wall_time: command.wall_time.0 }
}

impl StateMachine for ObjectMachine {
    fn apply(&mut self, batch: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
        if self.is_importing() {
            return self.python.apply(batch);
        }

        let mut current = self.store.lock();
        let Current { state, watched, .. } = &mut *current;
        let (now, has_waits) = (now(), batch.has_waiting_queries());
        let mut observer = Observer::of((!has_waits).then_some(&*watched));
        for (position, command) in batch.commands().enumerate() {
            let applied = state.apply(command.data, stamp_of(&command), now, &mut observer);
            applied.map_err(|error| ApplyFailure::new(position, error.to_string()))?;
        }

        let mut changes = observer.changes;
        if has_waits {
            changes.iter().for_each(|change| batch.wake(&[change.table.as_bytes(), &[0], key_of(change)].concat()));
            changes.retain(|change| watched.contains(&change.table));
        }
        drop(current);
        self.report(&changes).map_err(|message| ApplyFailure::new(0, message))
    }

    fn deadline(&self) -> Deadline {
        let current = self.store.lock();
        let ([log_time, wall_time], last) = (current.state.deadline(), current.state.stamp);

        // The engine spaces out ticks that leave the deadline in the past. A tick that has reached its limit of timers
        // has made progress, so the rest is due just after it.
        if log_time.is_some_and(|at| at <= last.log_time) || wall_time.is_some_and(|at| at <= last.wall_time) {
            return Deadline { log_time: Some(LogTime(last.log_time + 1)), wall_time: None };
        }
        Deadline { log_time: log_time.map(LogTime), wall_time: wall_time.map(WallTime) }
    }

    fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
        if self.is_importing() {
            return self.python.snapshot();
        }
        Ok(Box::new(Source(Snapshot::new(self.store.lock().state.clone()))))
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader) -> Result<(), String> {
        let mut magic = Vec::new();
        snapshot.by_ref().take(MAGIC.len() as u64).read_to_end(&mut magic).map_err(|error| error.to_string())?;
        if magic != MAGIC {
            snapshot.rewind().map_err(|error| error.to_string())?;
            return self.python.restore(snapshot);
        }

        let state = State::restore(snapshot, now()).map_err(|error| error.to_string())?;
        let changes = self.store.lock().replace(state, false);
        self.report(&changes)
    }

    fn digest(&mut self) -> Result<Option<HostDigest>, String> {
        if self.is_importing() {
            return self.python.digest();
        }
        Ok(HostDigest::new(&self.store.lock().state.digest()))
    }

    fn validate(&mut self, batch: &mut ValidateBatch<'_>) -> Result<(), String> {
        if self.is_importing() {
            return self.python.validate(batch);
        }
        batch.accept_all(); // Only the leader can tell whether its code is able to run a call.
        Ok(())
    }

    // ---- The application's code, and its requests ----

    fn evaluates(&self) -> bool {
        true
    }

    fn evaluate(&mut self, batch: &mut EvaluateBatch<'_>) -> Result<(), String> {
        let renewals = (0..batch.len()).map(|position| Renewal::decode(batch.command(position).data));
        if let Some(renewals) = renewals.collect::<Option<Vec<_>>>().filter(|_| !self.is_importing()) {
            return self.renew(&renewals, batch);
        }

        let known = batch.circumstances();
        self.store.lock().circumstances =
            Some((known.first_revision, known.may_have_old_holders, known.result_limit_bytes));
        self.python.evaluate(batch)
    }

    fn query(&mut self, query: Query<'_>, reply: &mut Vec<u8>) -> Result<(), String> {
        self.python.query(query, reply)
    }

    fn version(&self) -> Version {
        self.python.version()
    }

    fn upgrade(&mut self, to: Version, revision: Revision) -> Result<(), String> {
        self.python.upgrade(to, revision)
    }

    fn completed(&mut self, completions: &[Completion]) {
        self.python.completed(completions);
    }

    fn event(&mut self, event: &Event) {
        self.python.event(event);
    }
}

struct Source(Snapshot);

impl SnapshotSource for Source {
    fn write(&mut self, mut buffer: &mut [u8]) -> Result<SnapshotStep, String> {
        let wanted = buffer.len() as u64;
        let bytes = std::io::copy(&mut self.0.by_ref().take(wanted), &mut buffer).map_err(|error| error.to_string())?;
        Ok(SnapshotStep::new(bytes as usize, bytes < wanted))
    }
}
