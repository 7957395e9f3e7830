//! Tests that `simulate` passes a correct state machine and detects each kind of bug.

#![allow(missing_docs)]
#![allow(clippy::disallowed_types, reason = "these tests deliberately depend on clocks")]

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{Cursor, Read};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use raft_engine::{
    ApplyBatch, ApplyFailure, Command, Deadline, Difference, DifferenceKind, LogTime, Query, SimulationError,
    SimulationOptions, SimulationReport, SnapshotFile, SnapshotReader, SnapshotSource, SnapshotStep, StateMachine,
    simulate,
};

/// A bug to inject into the state machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Mistake {
    None,
    /// A result lists keys in hash table iteration order.
    HashOrder,
    /// A result contains the current time, in units of this many milliseconds.
    Clock(u128),
    /// A result contains [`SLOW_CLOCK_MS`], in seconds.
    ClockOnSlowMachine,
    /// The snapshot omits the write count.
    ForgottenField,
    /// The snapshot omits the write count, and no result exposes it.
    HiddenField,
    /// A value overflows.
    Panic,
    /// `apply` fails on a committed command.
    Refusal,
    /// A batch of several commands counts as one write.
    CountsBatches,
}

/// The time on an imaginary machine that needs 10 ms for each replica. The second changes during the first replay.
static SLOW_CLOCK_MS: AtomicU64 = AtomicU64::new(960);

/// The seed of the next hash table. A real table takes a random seed, which would make the test's outcome random.
static HASH_SEED: AtomicU64 = AtomicU64::new(0);

/// A small map of counters that also tracks the total number of writes.
#[derive(Clone)]
struct Shelf {
    mistake: Mistake,
    values: BTreeMap<u8, u8>,
    writes: u64,
}

impl Shelf {
    fn new(mistake: Mistake) -> Self {
        if mistake == Mistake::ClockOnSlowMachine {
            SLOW_CLOCK_MS.fetch_add(10, Ordering::Relaxed);
        }
        Self { mistake, values: BTreeMap::new(), writes: 0 }
    }

    /// A command is a verb and a key: `+` adds 1, `-` removes the key, `l` lists the keys, `w` counts writes.
    fn act(&mut self, command: &[u8]) -> Vec<u8> {
        let &[verb, key] = command else { return b"?".to_vec() };
        match verb {
            b'+' => {
                let value = self.values.entry(key).or_default();
                *value =
                    if self.mistake == Mistake::Panic { value.checked_add(80).unwrap() } else { value.wrapping_add(1) };
                self.writes += 1;
                vec![*value]
            }
            b'-' => {
                self.writes += 1;
                self.values.remove(&key).into_iter().collect()
            }
            b'l' if self.mistake == Mistake::HashOrder => {
                let seed = HASH_SEED.fetch_add(1, Ordering::Relaxed);
                let mut keys: Vec<_> = self.values.keys().copied().collect();
                keys.sort_by_key(|&key| BuildHasherDefault::<DefaultHasher>::new().hash_one((seed, key)));
                keys
            }
            b'l' => self.values.keys().copied().collect(),
            _ => match self.mistake {
                Mistake::Clock(milliseconds) => {
                    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
                    (now / milliseconds).to_string().into_bytes()
                }
                Mistake::ClockOnSlowMachine => (SLOW_CLOCK_MS.load(Ordering::Relaxed) / 1_000).to_string().into_bytes(),
                Mistake::HiddenField => Vec::new(),
                _ => self.writes.to_string().into_bytes(),
            },
        }
    }
}

impl StateMachine for Shelf {
    fn apply(&mut self, batch: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
        let writes = self.writes;
        for (position, command) in batch.commands().enumerate() {
            if self.mistake == Mistake::Refusal && command.data[0] == b'-' {
                return Err(ApplyFailure::new(position, "keys are never removed".into()));
            }
            let result = self.act(command.data);
            batch.set_result(position, &result).unwrap();
        }
        if self.mistake == Mistake::CountsBatches {
            self.writes = writes + 1;
        }
        Ok(())
    }

    fn query(&mut self, _: Query<'_>, reply: &mut Vec<u8>) -> Result<(), String> {
        reply.extend_from_slice(&self.writes.to_le_bytes());
        Ok(())
    }

    fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
        let forgets = matches!(self.mistake, Mistake::ForgottenField | Mistake::HiddenField);
        let writes = if forgets { 0 } else { self.writes };
        let mut bytes = writes.to_le_bytes().to_vec();
        bytes.extend(self.values.iter().flat_map(|(&key, &value)| [key, value]));
        Ok(Box::new(Cursor::new(bytes)))
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader) -> Result<(), String> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes).map_err(|error| error.to_string())?;
        let (writes, values) = bytes.split_first_chunk().ok_or("a short snapshot")?;
        self.writes = u64::from_le_bytes(*writes);
        self.values = values.chunks(2).map(|pair| (pair[0], pair[1])).collect();
        Ok(())
    }
}

/// Generates a command on one of eight keys, favoring writes over reads.
fn command(random: u64) -> Vec<u8> {
    vec![b"++++-lw"[random as usize % 7], b'a' + (random >> 32) as u8 % 8]
}

fn simulated(mistake: Mistake, options: SimulationOptions<'_>) -> SimulationReport {
    simulate(|| Shelf::new(mistake), options).unwrap()
}

/// Returns the difference that the simulation finds for a bug.
fn found(mistake: Mistake) -> Difference {
    let report = simulated(mistake, SimulationOptions::new(command).seeds(0..50));
    let difference = *report.difference.unwrap_or_else(|| panic!("{mistake:?} was not found: {}", report.seeds));
    println!("{difference}\n");
    difference
}

fn verbs(difference: &Difference) -> String {
    difference.commands.iter().map(|(_, data)| data.as_ref().map_or('.', |data| char::from(data[0]))).collect()
}

#[test]
fn a_correct_state_machine_passes() {
    let model = || {
        let mut shelf = Shelf::new(Mistake::None);
        move |command: Command<'_>| shelf.act(command.data)
    };
    let options = SimulationOptions::new(command).queries(|_| Vec::new()).model(model);
    let report = simulated(Mistake::None, options);
    assert!(report.difference.is_none(), "{report}");
    println!("{report}");
    assert!(report.seeds == 100 && report.commands > 5_000, "{report}");
    assert!(report.restarts > 200 && report.restores > 50, "{report}");
}

#[test]
fn the_order_of_a_hash_table_is_found() {
    let difference = found(Mistake::HashOrder);
    assert_eq!(difference.kind, DifferenceKind::Replicas);
    // The history should shrink to two writes, occasionally a few more, followed by a list command.
    assert!(verbs(&difference).ends_with('l') && difference.commands.len() <= 6, "{difference}");
}

#[test]
fn a_clock_in_seconds_is_found() {
    let difference = found(Mistake::Clock(1_000));
    assert_eq!((difference.kind, &verbs(&difference)[..]), (DifferenceKind::Time, "w"), "{difference}");
}

/// Trying all the smaller histories takes several seconds here, so the clock keeps advancing during the search.
#[test]
fn a_clock_is_identified_even_if_replays_are_slow() {
    // With several seeds, the number of replays would depend on the speed of the real machine.
    let report = simulated(Mistake::ClockOnSlowMachine, SimulationOptions::new(command).seeds(1..2));
    let difference = report.difference.expect("the clock should be found");
    assert_eq!((difference.kind, &verbs(&difference)[..]), (DifferenceKind::Time, "w"), "{difference}");
}

/// This clock advances only occasionally during a replay, so a small history may not reproduce the difference.
#[test]
fn a_clock_in_milliseconds_is_found() {
    let difference = found(Mistake::Clock(5));
    assert!(verbs(&difference).contains('w'), "{difference}");
}

#[test]
fn a_field_that_the_snapshot_forgets_is_found() {
    let difference = found(Mistake::ForgottenField);
    // The history needs a write, a snapshot, and a read that reveals the lost write.
    assert_eq!(difference.kind, DifferenceKind::Snapshot);
    assert_eq!(difference.commands.len(), 2, "{difference}");
    assert!(difference.actions.iter().any(|action| action.contains("restores the snapshot")), "{difference}");
    assert!(difference.actions.len() <= 6, "{difference}");
}

#[test]
fn only_a_query_shows_a_hidden_field() {
    let options = || SimulationOptions::new(command).seeds(0..20);
    let report = simulated(Mistake::HiddenField, options());
    assert!(report.difference.is_none(), "{report}");
    let report = simulated(Mistake::HiddenField, options().queries(|_| b"how many writes?".to_vec()));
    let difference = report.difference.unwrap();
    assert_eq!((difference.kind, difference.commands.len()), (DifferenceKind::Snapshot, 1), "{difference}");
    assert!(difference.what.contains("how many writes?"), "{difference}");
}

#[test]
fn a_result_that_depends_on_the_batch_is_found() {
    let difference = found(Mistake::CountsBatches);
    assert_eq!(difference.kind, DifferenceKind::Replicas);
    assert!(difference.commands.len() <= 3, "{difference}");
}

#[test]
fn a_wrong_result_is_found_by_a_model() {
    // In the model, nothing is ever removed.
    let model = || {
        let mut shelf = Shelf::new(Mistake::None);
        move |command: Command<'_>| if command.data[0] == b'-' { Vec::new() } else { shelf.act(command.data) }
    };
    let report = simulated(Mistake::None, SimulationOptions::new(command).model(model));
    let difference = report.difference.unwrap();
    assert_eq!((difference.kind, difference.commands.len()), (DifferenceKind::Model, 2), "{difference}");
}

#[test]
fn a_panic_and_an_apply_failure_are_reported() {
    let difference = found(Mistake::Panic);
    // 80 is added four times to a byte.
    assert_eq!((difference.kind, &verbs(&difference)[..]), (DifferenceKind::Failure, "++++"), "{difference}");
    assert!(difference.what.contains("panicked: called `Option::unwrap()`"), "{difference}");

    let difference = found(Mistake::Refusal);
    assert_eq!((difference.kind, &verbs(&difference)[..]), (DifferenceKind::Failure, "-"), "{difference}");
    assert!(difference.what.contains("keys are never removed"), "{difference}");
}

#[test]
fn a_seed_replays_exactly() {
    let difference = found(Mistake::ForgottenField);
    for _ in 0..2 {
        let seeds = difference.seed..difference.seed + 1;
        let again = simulated(Mistake::ForgottenField, SimulationOptions::new(command).seeds(seeds));
        assert_eq!(again.difference.as_deref(), Some(&difference));
    }
}

#[test]
fn invalid_simulation_options_are_rejected() {
    let error_for = |options| simulate(|| Shelf::new(Mistake::None), options).unwrap_err();
    let error = error_for(SimulationOptions::new(command).seeds(3..3));
    assert_eq!(error, SimulationError::NoSeeds(3..3));

    let mut calls = 0_u8;
    let counting = move |_| {
        calls = calls.wrapping_add(1);
        vec![calls]
    };
    assert!(matches!(
        error_for(SimulationOptions::new(counting)),
        SimulationError::NotRepeatable { what: "commands", .. }
    ));

    let long = error_for(SimulationOptions::new(command).queries(|_| vec![0; 100_000]));
    assert!(matches!(long, SimulationError::TooLong { what: "queries", bytes: 100_000, .. }), "{long}");

    let panicking = error_for(SimulationOptions::new(|_| panic!("no idea")));
    assert!(panicking.to_string().contains("panicked: no idea"), "{panicking}");
}

/// Counts commands and stores its snapshot in a file.
struct Tally {
    count: usize,
    /// The amount by which the snapshot understates the count.
    lost: usize,
}

struct TallyFile(tempfile::NamedTempFile);

impl StateMachine for Tally {
    fn apply(&mut self, batch: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
        for position in 0..batch.len() {
            self.count += 1;
            batch.set_result(position, self.count.to_string().as_bytes()).unwrap();
        }
        Ok(())
    }

    fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, vec![1; 100 * self.count.saturating_sub(self.lost)]).unwrap();
        Ok(Box::new(TallyFile(file)))
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader) -> Result<(), String> {
        self.count = std::fs::read(snapshot.directory().unwrap().unwrap().join("tally")).unwrap().len() / 100;
        Ok(())
    }
}

impl SnapshotSource for TallyFile {
    fn write(&mut self, _: &mut [u8]) -> Result<SnapshotStep, String> {
        Ok(SnapshotStep::new(0, true))
    }

    fn files(&mut self) -> Result<Vec<SnapshotFile>, String> {
        Ok(vec![SnapshotFile::new("tally", &self.0)?])
    }
}

#[test]
fn the_files_of_a_snapshot_are_restored_and_compared() {
    let run = |lost| simulate(move || Tally { count: 0, lost }, SimulationOptions::new(command).seeds(0..6)).unwrap();
    let report = run(0);
    assert!(report.difference.is_none() && report.restores > 0, "{report}");
    assert_eq!(run(1).difference.map(|difference| difference.kind), Some(DifferenceKind::Snapshot));
}

/// Each command sets a timer and returns the number of timers that have fired.
struct Timers {
    due: Vec<u64>,
    fired: u64,
    /// Whether the snapshot omits the timers.
    forgets: bool,
}

impl StateMachine for Timers {
    fn apply(&mut self, batch: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
        for (position, command) in batch.commands().enumerate() {
            if command.is_tick {
                self.fired += self.due.extract_if(.., |at| *at <= command.log_time.0).count() as u64;
            } else {
                self.due.push(command.log_time.0 + 3_600_000_000_000);
                batch.set_result(position, &self.fired.to_le_bytes()).unwrap();
            }
        }
        Ok(())
    }

    fn deadline(&self) -> Deadline {
        Deadline { log_time: self.due.first().copied().map(LogTime), wall_time: None }
    }

    fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
        let numbers = [&self.fired].into_iter().chain(self.due.iter().filter(|_| !self.forgets));
        Ok(Box::new(Cursor::new(Vec::from_iter(numbers.flat_map(|number| number.to_le_bytes())))))
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader) -> Result<(), String> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes).map_err(|error| error.to_string())?;
        self.due = bytes.as_chunks().0.iter().map(|&number| u64::from_le_bytes(number)).collect();
        self.fired = self.due.remove(0);
        Ok(())
    }
}

#[test]
fn one_hour_timers_fire_and_a_lost_timer_is_detected() {
    let run = |forgets| {
        let options = SimulationOptions::new(command).seeds(0..20);
        simulate(|| Timers { due: Vec::new(), fired: 0, forgets }, options).unwrap()
    };
    let report = run(false);
    assert!(report.difference.is_none() && report.ticks > 50, "{report}");
    assert!(run(true).difference.is_some());
}
