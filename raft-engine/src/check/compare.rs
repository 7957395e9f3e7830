//! Replays a history and finds the first difference.
//!
//! The reference is a *full replay*, in which one state machine applies the whole log from the empty state. Every other
//! state machine must produce the same results and the same observable state.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use raft_proto::types::Deadline;

use super::evaluation::evaluated;
use super::history::{History, Logged};
use super::kind::DifferenceKind;
use super::machine::{Machine, Seen, Shown, Snapshot};
use super::options::Factory;
use super::script::{Action, Move, script};

/// The delay between the end of a replay and its repetition. It is long enough for a clock with one-second resolution
/// to advance, even if that clock lags by a tick.
const LATER: Duration = Duration::from_millis(1_050);

const FULL_REPLAY: &str = "a full replay of the log";

/// A difference, or a failure of the state machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Found {
    pub(super) kind: DifferenceKind,
    /// The number of calls in the history that lead up to the difference. Zero if a full replay is enough.
    pub(super) calls: usize,
    pub(super) what: String,
}

impl Found {
    pub(super) fn without_calls(kind: DifferenceKind, what: String) -> Self {
        Self { kind, calls: 0, what }
    }
}

/// The output of a full replay.
pub(super) struct Replay {
    /// The history that was replayed, in which commands may have been evaluated.
    history: History,
    /// The result of each command.
    results: Vec<Seen>,
    /// The observed states, keyed by the number of commands applied so far.
    shown: BTreeMap<usize, Shown>,
}

/// Creates instances of the application's state machine and compares them.
pub(super) struct DeterminismCheck<'t, 'a> {
    pub(super) factory: &'t mut Factory<'a>,
    pub(super) model: Option<&'t mut Factory<'a>>,
}

impl DeterminismCheck<'_, '_> {
    /// Replays a history. Returns the full replay if there is no difference.
    pub(super) fn run(&mut self, history: &History) -> Result<Replay, Found> {
        let history = &evaluated(history, self.factory)?;
        let moves = script(history);
        let shown = moves
            .iter()
            .filter_map(|step| if let Action::Show { reached } = step.action { Some(reached) } else { None });
        let replay = self.replay(history, &shown.chain([history.commands.len()]).collect())?;

        let mut replicas = Replicas { history, replay: &replay, machines: BTreeMap::new(), snapshots: BTreeMap::new() };
        for step in &moves {
            let acted = replicas.act(step, self.factory);
            acted.map_err(|(kind, what)| Found { kind, calls: step.calls, what })?;
        }
        drop(replicas);

        self.compare_with_model(history, &replay)?;
        Ok(replay)
    }

    /// Applies the whole log to a new state machine and observes its state at each position in `shown_at`.
    fn replay(&mut self, history: &History, shown_at: &BTreeSet<usize>) -> Result<Replay, Found> {
        let failed = |what| Found::without_calls(DifferenceKind::Failure, format!("{FULL_REPLAY}: {what}"));
        let mut machine = Machine::new(self.factory).map_err(failed)?;
        let (mut results, mut shown) = (Vec::with_capacity(history.commands.len()), BTreeMap::new());

        for &reached in shown_at {
            results.extend(machine.apply(&history.commands[results.len()..reached]).map_err(failed)?);
            shown.insert(reached, machine.show(&history.queries).map_err(failed)?);
        }
        Ok(Replay { history: history.clone(), results, shown })
    }

    fn compare_with_model(&mut self, history: &History, replay: &Replay) -> Result<(), Found> {
        let Some(factory) = &mut self.model else { return Ok(()) };
        let found = |what| Found::without_calls(DifferenceKind::Model, what);
        let run_each = |mut model: Machine| history.commands.iter().map(|command| model.run(command)).collect();
        let expected: Result<Vec<Seen>, _> = Machine::new(*factory).and_then(run_each);
        let expected = expected.map_err(|what| found(format!("the model: {what}")))?;
        for (command, (result, expected)) in history.commands.iter().zip(replay.results.iter().zip(&expected)) {
            compare_results(command, ("the state machine", result), ("the model", expected)).map_err(found)?;
        }
        Ok(())
    }
}

/// The state machines of a history that is being replayed.
struct Replicas<'a> {
    history: &'a History,
    replay: &'a Replay,
    /// The running state machines, and whether each was restored from a snapshot.
    machines: BTreeMap<usize, (Machine, bool)>,
    snapshots: BTreeMap<usize, Snapshot>,
}

impl Replicas<'_> {
    fn act(&mut self, step: &Move, factory: &mut Factory<'_>) -> Result<(), (DifferenceKind, String)> {
        let History { commands, queries, servers, .. } = self.history;
        let server = servers[step.machine] + 1;
        let failed = |what| (DifferenceKind::Failure, format!("server {server}: {what}"));
        let (machine, is_restored) = match self.machines.entry(step.machine) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert((Machine::new(factory).map_err(failed)?, false)),
        };

        let (kind, name) = if *is_restored {
            (DifferenceKind::Snapshot, format!("server {server}, restored from a snapshot,"))
        } else {
            (DifferenceKind::Replicas, format!("server {server}"))
        };

        let differs = |what| (kind, what);
        match &step.action {
            Action::Apply(range) => {
                let results = machine.apply(&commands[range.clone()]).map_err(failed)?;
                for (at, result) in range.clone().zip(&results) {
                    let expected = &self.replay.results[at];
                    compare_results(&commands[at], (&name, result), (FULL_REPLAY, expected)).map_err(differs)?;
                }
            }
            Action::Show { reached } => {
                let (shown, expected) = (machine.show(queries).map_err(failed)?, &self.replay.shown[reached]);
                let after = describe_position(commands, *reached);
                compare_states(&after, queries, (&name, &shown), (FULL_REPLAY, expected)).map_err(differs)?;
            }
            Action::BeginSnapshot { snapshot } => {
                let begun = machine.snapshot().map_err(failed)?;
                self.snapshots.extend(begun.map(|begun| (*snapshot, begun)));
            }
            Action::WriteSnapshot { snapshot } => {
                self.snapshots.get_mut(snapshot).map_or(Ok(()), Snapshot::step).map_err(failed)?;
            }
            Action::Restore { snapshot, reached } => {
                let last = reached.checked_sub(1).map(|last| &commands[last]);
                let pieces = self.snapshots.get_mut(snapshot).map(Snapshot::finish).transpose().map_err(failed)?;
                match pieces.flatten() {
                    Some(pieces) => {
                        machine.restore(pieces, last).map_err(failed)?;
                        *is_restored = true;
                    }
                    // The application does not support snapshots or aborted this one, so its log is still complete.
                    None => {
                        *machine = Machine::new(factory).map_err(failed)?;
                        machine.apply(&commands[..*reached]).map_err(failed)?;
                    }
                }
            }
            Action::End { .. } => drop(self.machines.remove(&step.machine)),
        }
        Ok(())
    }
}

/// Describes the log position after the first `reached` commands.
fn describe_position(commands: &[Logged], reached: usize) -> String {
    match reached.checked_sub(1) {
        Some(last) => format!("after command {}", commands[last].revision),
        None => "before the first command".into(),
    }
}

fn compare_results(command: &Logged, one: (&str, &Seen), other: (&str, &Seen)) -> Result<(), String> {
    if one.1 == other.1 {
        return Ok(());
    }
    Err(format!("{} answers command {} with {}, and {} with {}", one.0, command.revision, one.1, other.0, other.1))
}

pub(super) fn compare_states(
    after: &str,
    queries: &[Vec<u8>],
    one: (&str, &Shown),
    other: (&str, &Shown),
) -> Result<(), String> {
    if one.1.state.differs(&other.1.state) {
        return Err(format!("{after}, {} has {}, and {} has {}", one.0, one.1.state, other.0, other.1.state));
    }

    if one.1.deadline != other.1.deadline {
        let [first, second] = [one.1.deadline, other.1.deadline].map(describe_deadline);
        return Err(format!("{after}, {} reports {first}, and {} reports {second}", one.0, other.0));
    }

    for (query, answers) in queries.iter().zip(one.1.answers.iter().zip(&other.1.answers)) {
        if answers.0 != answers.1 {
            let [first, second] = [answers.0, answers.1].map(|answer| match answer {
                Ok(answer) => answer.to_string(),
                Err(message) => format!("the failure \"{message}\""),
            });
            let query = query.escape_ascii();
            return Err(format!(
                "{after}, {} answers the query \"{query}\" with {first}, and {} with {second}",
                one.0, other.0
            ));
        }
    }
    Ok(())
}

fn describe_deadline(deadline: Deadline) -> String {
    match (deadline.log_time, deadline.wall_time) {
        (None, None) => "no deadline".into(),
        (Some(log), None) => format!("a deadline at log time {}", log.0),
        (None, Some(wall)) => format!("a deadline at wall time {}", wall.0),
        (Some(log), Some(wall)) => format!("a deadline at log time {} or wall time {}", log.0, wall.0),
    }
}

/// A full replay that will be repeated over a second later.
pub(super) struct Earlier {
    pub(super) history: History,
    replay: Replay,
    ended_at: Instant,
}

impl Earlier {
    /// Records a replay that has just finished.
    #[expect(clippy::disallowed_methods, reason = "detecting a state machine that reads a clock requires a clock")]
    pub(super) fn new(history: History, replay: Replay) -> Self {
        Self { history, replay, ended_at: Instant::now() }
    }

    /// Returns whether the replay can be repeated without waiting.
    pub(super) fn is_due(&self) -> bool {
        self.ended_at.elapsed() >= LATER
    }

    /// Waits until the repetition is due, then repeats the replay.
    pub(super) fn repeat_later(&self, check: &mut DeterminismCheck<'_, '_>) -> Result<(), Found> {
        while let Some(left) = LATER.checked_sub(self.ended_at.elapsed()).filter(|left| !left.is_zero()) {
            #[expect(clippy::disallowed_methods, reason = "a second must pass, and there is no other work")]
            std::thread::sleep(left);
        }
        self.repeat(check)
    }

    /// Repeats the replay now.
    pub(super) fn repeat(&self, check: &mut DeterminismCheck<'_, '_>) -> Result<(), Found> {
        let found = |what| Found::without_calls(DifferenceKind::Time, what);
        let replay = check.replay(&self.replay.history, &self.replay.shown.keys().copied().collect())?;
        let (now, then) = ("a replay of the log", "a replay that started over a second earlier");

        let commands = &self.replay.history.commands;
        for (command, (result, earlier)) in commands.iter().zip(replay.results.iter().zip(&self.replay.results)) {
            compare_results(command, (now, result), (then, earlier)).map_err(found)?;
        }
        for ((&reached, shown), earlier) in replay.shown.iter().zip(self.replay.shown.values()) {
            let after = describe_position(commands, reached);
            compare_states(&after, &self.history.queries, (now, shown), (then, earlier)).map_err(found)?;
        }
        Ok(())
    }
}
