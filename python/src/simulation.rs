//! Runs a Python state machine in the engine's simulated clusters.

use std::cell::RefCell;

use pyo3::prelude::*;
use raft_engine::{DifferenceKind, SimulationOptions, StateMachine, simulate_with};

use crate::error;
use crate::machine::PythonMachine;

/// The kind, the seed and the description of a difference.
type DifferenceRow = (&'static str, u64, String);

/// Simulates each seed until the first difference. `create` and `model` return a `raft_engine._edge.bridge.Bridge`.
/// `command` and `query` generate bytes from 64 random bits.
///
/// Returns the report and the difference, if any. Exceptions from `command` and `query` are propagated.
#[pyfunction]
#[deny(clippy::wildcard_enum_match_arm)]
pub(crate) fn simulate(
    create: Py<PyAny>,
    command: Py<PyAny>,
    query: Option<Py<PyAny>>,
    model: Option<Py<PyAny>>,
    seeds: (u64, u64),
) -> PyResult<(String, Option<DifferenceRow>)> {
    // A generator cannot report failure to the engine. Instead, the first exception is stored here and creating the
    // next state machine fails, which ends the run.
    let raised = RefCell::new(None);
    let generate = |generator: &Py<PyAny>, random: u64| {
        let result = Python::attach(|py| generator.call1(py, (random,))?.extract::<Vec<u8>>(py));
        result.unwrap_or_else(|error| {
            raised.borrow_mut().get_or_insert(error);
            Vec::new()
        })
    };

    let make = |factory: &Py<PyAny>| -> Result<Box<dyn StateMachine>, String> {
        if raised.borrow().is_some() {
            return Err("a generator failed".into());
        }
        let result = Python::attach(|py| {
            let bridge = factory.call0(py)?;
            PyResult::Ok((bridge.call_method1(py, "initial_state", (0,))?.extract(py)?, bridge))
        });
        match result {
            Ok((state, bridge)) => Ok(Box::new(PythonMachine::new(bridge, state))),
            Err(error) => {
                let message = error.to_string();
                raised.borrow_mut().get_or_insert(error);
                Err(message)
            }
        }
    };

    let report = {
        let mut options = SimulationOptions::new(|random| generate(&command, random)).seeds(seeds.0..seeds.1);
        if let Some(query) = &query {
            options = options.queries(|random| generate(query, random));
        }
        if let Some(model) = &model {
            options = options.model_with(|| make(model));
        }
        simulate_with(&mut || make(&create), options)
    };
    if let Some(error) = raised.into_inner() {
        return Err(error);
    }

    let report = report.map_err(error::simulation)?;
    let difference = report.difference.as_ref().map(|difference| {
        let kind = match difference.kind {
            DifferenceKind::Replicas => "replicas",
            DifferenceKind::Snapshot => "snapshot",
            DifferenceKind::Time => "time",
            DifferenceKind::Model => "model",
            DifferenceKind::Failure => "failure",
            DifferenceKind::Evaluation => "evaluation",
            _ => unreachable!("the lint ensures that every variant is matched"),
        };
        (kind, difference.seed, difference.what.clone())
    });
    Ok((report.to_string(), difference))
}
