//! Simulation testing for application state machines.

use std::ffi::{CString, c_char, c_void};

use raft_engine::{DifferenceKind, SimulationError, SimulationOptions, SimulationReport, StateMachine, simulate_with};

use crate::edge::call::{
    Growing, InCallback, accessor, argument, entry, refuse_in_callback, silence_panics, sized, store_required,
};
use crate::edge::handle::{self, Boxed, Kind, Lent};
use crate::edge::host::{HostMachine, c_text};
use crate::error::{Failure, RAFT_ERR_INTERNAL, raft_error};
use crate::state_machine::{raft_reply, raft_state_machine};

/// Number of seeds to run if the options do not specify one.
const DEFAULT_SEEDS: u64 = 100;

/// No difference was found.
pub const RAFT_DIFFERENCE_NONE: u32 = 0;
/// Two state machines diverged after applying the same commands. `apply` depends on something other than the state and
/// the commands, such as a clock, a random number, a memory address, hash table order or a shared variable.
pub const RAFT_DIFFERENCE_REPLICAS: u32 = 1;
/// A state machine restored from a snapshot differs from one that applied the whole log. The snapshot omits part of the
/// state, `restore` leaves old state behind, or `apply` modifies data that `snapshot_write` is reading.
pub const RAFT_DIFFERENCE_SNAPSHOT: u32 = 2;
/// Replaying the same log more than a second later had a different effect, so `apply` reads a clock.
pub const RAFT_DIFFERENCE_TIME: u32 = 3;
/// A result differs from the model's.
pub const RAFT_DIFFERENCE_MODEL: u32 = 4;
/// A callback reported a failure. In a group, this would stop the replica.
pub const RAFT_DIFFERENCE_FAILURE: u32 = 5;
/// `evaluate` changed the state, so the leader would differ from the other replicas.
pub const RAFT_DIFFERENCE_EVALUATION: u32 = 6;

/// Options for raft_simulate. Zero-initialize the struct, then set `size` and `command`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct raft_simulation_options {
    /// sizeof(raft_simulation_options).
    pub size: usize,
    /// Passed to `create` and to the callbacks below. The library never dereferences it.
    pub user: *mut c_void,
    /// Required. Generates a command of up to 64 KiB from 64 random bits, and stores it with raft_reply_set. The same
    /// bits must always produce the same command, so that seeds are reproducible. Use a small set of keys and values so
    /// that commands interact often.
    pub command: Option<unsafe extern "C" fn(user: *mut c_void, random: u64, command: *mut raft_reply)>,
    /// Optional. Generates a query in the same way, so that query responses are also compared. This detects differences
    /// in state that is not visible in any result and is missing from the digest or snapshot.
    pub query: Option<unsafe extern "C" fn(user: *mut c_void, random: u64, query: *mut raft_reply)>,
    /// Optional. Like `create`, but creates a reference model: the simplest possible implementation of your state
    /// machine. Every command's result is compared with the model's. Only its `evaluate`, `apply` and `destroy` are
    /// called.
    pub model: Option<unsafe extern "C" fn(user: *mut c_void, model: *mut raft_state_machine) -> i32>,
    /// The first seed.
    pub first_seed: u64,
    /// The number of seeds to run, or 0 for the default of 100.
    pub seeds: u64,
}

// SAFETY: only integers, pointers and nullable function pointers, starting with the size, with no padding.
unsafe impl Growing for raft_simulation_options {
    const NAME: &str = "raft_simulation_options";
    const FIRST_BYTES: usize = 56;
}

/// A summary of a simulation, including the first difference found, if any.
pub struct raft_simulation_report {
    difference: u32,
    seed: u64,
    text: CString,
}

impl Boxed for raft_simulation_report {
    const KIND: Kind = Kind::SimulationReport;
}

impl raft_simulation_report {
    #[deny(clippy::wildcard_enum_match_arm)]
    fn new(report: &SimulationReport) -> Self {
        let number = |kind| match kind {
            DifferenceKind::Replicas => RAFT_DIFFERENCE_REPLICAS,
            DifferenceKind::Snapshot => RAFT_DIFFERENCE_SNAPSHOT,
            DifferenceKind::Time => RAFT_DIFFERENCE_TIME,
            DifferenceKind::Model => RAFT_DIFFERENCE_MODEL,
            DifferenceKind::Evaluation => RAFT_DIFFERENCE_EVALUATION,
            DifferenceKind::Failure => RAFT_DIFFERENCE_FAILURE,
            _ => unreachable!("Clippy checks that every variant is handled"),
        };

        let difference = report.difference.as_ref();
        Self {
            difference: difference.map_or(RAFT_DIFFERENCE_NONE, |difference| number(difference.kind)),
            seed: difference.map_or(0, |difference| difference.seed),
            text: c_text(&report.to_string()),
        }
    }
}

/// Runs your state machine in simulated clusters and reports the first point at which replicas would diverge. It is
/// intended for tests, and does not need a server, disk or network.
///
/// libraft.so does not include the simulator. Link with `-lraft-simulator` instead of `-lraft`, or with libraft.a. Both
/// contain the complete API.
///
/// Each seed simulates a cluster in virtual time, with crashes, power failures, partitions and snapshots. The seed
/// determines when each server applies commands, how they are batched, and when snapshots are restored. The simulator
/// compares:
///
/// - each command's result across servers;
/// - the state after the same command across servers, using `digest` (or a snapshot if `digest` is NULL) and the
///   responses to any generated queries;
/// - a restored snapshot plus the rest of the log against a replay of the whole log;
/// - a replay of the log against another that starts more than a second later;
/// - the results against those of the model, if you provide one.
///
/// The run stops at the first difference. The report includes a short history that reproduces it: a few commands and
/// the actions of each server.
///
/// - `create`: initializes a state machine with an empty state by setting `user`, `apply` and any other fields that it
///   needs. The struct is zeroed except for `size`. It is called for every simulated server and again after each crash,
///   and each instance is released with `destroy`. Instances must not share variables. Return 0 on success, or nonzero
///   on failure.
/// - `options`: copied by the library.
/// - `out`: receives the report. Release it with raft_simulation_report_free.
///
/// RAFT_OK means only that the simulation ran. Call raft_simulation_report_difference to see whether it found a
/// difference. All callbacks run on the calling thread, one at a time.
///
/// Blocks for a few seconds per hundred seeds. Must not be called from a callback.
///
/// ```c
/// static void random_command(void *user, uint64_t random, raft_reply *command) {
///     uint8_t bytes[2] = {"+-"[random % 2], (uint8_t)('a' + random / 2 % 8)};
///     raft_reply_set(command, bytes, sizeof bytes);
/// }
///
/// raft_simulation_options options = {.size = sizeof options, .command = random_command};
/// raft_simulation_report *report = NULL;
/// int32_t status = raft_simulate(new_state_machine, &options, &report, NULL);
/// if (status != RAFT_OK || raft_simulation_report_difference(report) != RAFT_DIFFERENCE_NONE) {
///     fputs(raft_simulation_report_text(report), stderr);
/// }
/// raft_simulation_report_free(report);
/// ```
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_simulate(
    create: Option<unsafe extern "C" fn(user: *mut c_void, state_machine: *mut raft_state_machine) -> i32>,
    options: *const raft_simulation_options,
    out: *mut *mut raft_simulation_report,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        // SAFETY: the caller guarantees that the options are valid.
        let options = unsafe { sized(options) }?;
        refuse_in_callback("raft_simulate")?;
        silence_panics();
        let create = create.ok_or_else(|| argument("`create` is NULL; it is required to create state machines"))?;
        let report = simulate_with(&mut || create_machine(create, options.user), translate(&options)?)?;
        Ok(handle::own(raft_simulation_report::new(&report)))
    };

    // SAFETY: the caller guarantees that `out` and `error` are valid.
    unsafe { entry(error, || store_required(out, body)) }
}

impl From<SimulationError> for Failure {
    fn from(error: SimulationError) -> Self {
        match error {
            SimulationError::Engine(_) => Self::new(RAFT_ERR_INTERNAL, error.to_string()),
            _ => argument(error.to_string()),
        }
    }
}

/// Converts the options to the engine's type.
fn translate(options: &raft_simulation_options) -> Result<SimulationOptions<'static>, Failure> {
    let &raft_simulation_options { user, command, query, model, first_seed, seeds, .. } = options;
    let command = command.ok_or_else(|| argument("`command` is NULL; it is required to generate commands"))?;
    let seeds = if seeds == 0 { DEFAULT_SEEDS } else { seeds };
    let end = first_seed.checked_add(seeds);
    let end = end.ok_or_else(|| argument(format!("a range of {seeds} seeds starting at {first_seed} overflows")))?;

    let mut translated =
        SimulationOptions::new(move |random| generated_by(command, user, random)).seeds(first_seed..end);
    if let Some(query) = query {
        translated = translated.queries(move |random| generated_by(query, user, random));
    }
    if let Some(model) = model {
        translated = translated.model_with(move || create_machine(model, user));
    }
    Ok(translated)
}

/// Creates a state machine with the application's `create` callback.
fn create_machine(
    create: unsafe extern "C" fn(*mut c_void, *mut raft_state_machine) -> i32,
    user: *mut c_void,
) -> Result<Box<dyn StateMachine>, String> {
    let mut table = raft_state_machine { size: size_of::<raft_state_machine>(), ..raft_state_machine::default() };
    let status = {
        let _callback = InCallback::enter();
        // SAFETY: the application supplied the callback; the table is writable.
        unsafe { create(user, &raw mut table) }
    };
    if status != 0 {
        return Err(format!("`create` returned {status}"));
    }

    // SAFETY: `table` is a local struct, and its `size` is unchanged or smaller.
    let machine = HostMachine::new(unsafe { sized(&raw const table) }.map_err(Failure::into_message)?, 0);
    machine.strides().map_err(Failure::into_message)?;
    Ok(Box::new(machine))
}

/// Calls the application's generator and returns the bytes that it produces.
fn generated_by(
    generate: unsafe extern "C" fn(*mut c_void, u64, *mut raft_reply),
    user: *mut c_void,
    random: u64,
) -> Vec<u8> {
    let mut bytes = Lent::new(raft_reply::default());
    let callback = InCallback::enter();
    // SAFETY: the application supplied the callback; the object outlives the call.
    unsafe { generate(user, random, bytes.pointer()) };
    drop(callback);
    std::mem::take(&mut bytes.value().bytes)
}

/// Returns the kind of difference found (RAFT_DIFFERENCE_...), or RAFT_DIFFERENCE_NONE for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_simulation_report_difference(report: *const raft_simulation_report) -> u32 {
    // SAFETY: guaranteed by the caller.
    accessor(RAFT_DIFFERENCE_NONE, || unsafe { handle::peek(report) }.map_or(0, |report| report.difference))
}

/// Returns the seed that exposed the difference, or 0 if there is none. To reproduce the difference, set `first_seed`
/// to this value and `seeds` to 1.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_simulation_report_seed(report: *const raft_simulation_report) -> u64 {
    // SAFETY: guaranteed by the caller.
    accessor(0, || unsafe { handle::peek(report) }.map_or(0, |report| report.seed))
}

/// Returns the report as multi-line, human-readable UTF-8 text, never NULL. If a difference was found, the text
/// describes it, the commands and actions that trigger it, where to look, and how to reproduce it. Otherwise it
/// summarizes what was simulated. The text is valid until the report is released. The wording may change in any
/// release.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_simulation_report_text(report: *const raft_simulation_report) -> *const c_char {
    // SAFETY: guaranteed by the caller.
    accessor(c"".as_ptr(), || unsafe { handle::peek(report) }.map_or(c"".as_ptr(), |report| report.text.as_ptr()))
}

/// Releases a report. Does nothing for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_simulation_report_free(report: *mut raft_simulation_report) {
    // SAFETY: guaranteed by the caller.
    accessor((), || drop(unsafe { handle::release(report) }));
}
