//! Replaces the commands in a history's log with their effects, if the state machine evaluates.
//!
//! One state machine plays the leader. It evaluates the commands in batches, and applies the effects of each batch
//! before the next. Evaluation need not be deterministic, so all other state machines receive the effects of this one.

use fastrand::Rng;

use super::compare::{Found, compare_states};
use super::history::{History, Logged};
use super::kind::DifferenceKind;
use super::machine::Machine;
use super::options::Factory;

const MAX_BATCH_COMMANDS: usize = 8;

/// Returns the history with the log that the group would have.
pub(super) fn evaluated(history: &History, factory: &mut Factory<'_>) -> Result<History, Found> {
    let failed = |what| Found::without_calls(DifferenceKind::Failure, format!("the leader: {what}"));
    // The replay reports a state machine that cannot be created.
    let Some(mut leader) = Machine::new(factory).ok().filter(Machine::evaluates) else { return Ok(history.clone()) };

    let (mut rng, mut commands) = (Rng::with_seed(history.seed), Vec::<Logged>::new());
    while commands.len() < history.commands.len() {
        let batch = next_batch(&history.commands[commands.len()..], commands.last(), &mut rng);
        leader.set_clocks(&batch[0]);
        let before = leader.show(&history.queries).map_err(failed)?;
        let batch = leader.evaluate(&batch).map_err(failed)?;
        let after = leader.show(&history.queries).map_err(failed)?;

        let place = format!("at command {}", batch[0].revision);
        let states = (("the leader before `evaluate`", &before), ("afterward it", &after));
        compare_states(&place, &history.queries, states.0, states.1)
            .map_err(|what| Found::without_calls(DifferenceKind::Evaluation, what))?;
        leader.apply(&batch).map_err(failed)?;
        commands.extend(batch);
    }
    Ok(History { commands, ..history.clone() })
}

/// Returns a tick, or the first few commands. They get the same times, and consecutive revisions after `previous`.
fn next_batch(rest: &[Logged], previous: Option<&Logged>, rng: &mut Rng) -> Vec<Logged> {
    let first = &rest[0];
    let follows =
        |pair: &&[Logged]| pair[0].data.is_some() && pair[1].data.is_some() && pair[1].revision == pair[0].revision + 1;
    let count = 1 + rest.windows(2).take(rng.usize(..MAX_BATCH_COMMANDS)).take_while(follows).count();

    let revisions = first.revision.max(previous.map_or(0, |previous| previous.last_revision() + 1))..;
    let numbered = rest[..count].iter().zip(revisions);
    numbered.map(|(command, revision)| Logged { revision, data: command.data.clone(), ..first.clone() }).collect()
}
