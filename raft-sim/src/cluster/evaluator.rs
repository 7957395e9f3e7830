//! Evaluation in the simulator's state machine, in runs that enable it.
//!
//! The leader draws a random number for each command, which enters the state and the result. Replicas therefore agree
//! only if they all apply the outcome of the same evaluation. An effect also records what `evaluate` saw, and `apply`
//! checks that it sees the same state, revision and times.
//!
//! A compare-and-set that fails may have no effect at all, and some of those make the whole call fail.

use raft_proto::apply::{self, Batch, CommandOutcome, Evaluation, Failure, Queries, TaskResult};
use raft_proto::codec;
use raft_proto::types::{Commands, Entry, Evaluated, LogTime, Revision, Verdict, WallTime};

use super::host::{State, end_with};
use super::{Checked, World};
use crate::checkers::operations::{Change, Command};
use crate::checkers::violation::Violation;
use crate::cluster::extensions::Output;

/// The message with which `evaluate` fails. It is too short to be mistaken for a response.
pub(crate) const FAILURE: &str = "told to fail";

/// What `evaluate` saw: the history of the state, and the revision and times of the command.
type Context = (u64, Revision, LogTime, WallTime);

/// The context, a random number, the command, and padding.
type Effect = (Context, u64, bytes::Bytes, bytes::Bytes);

fn context(state: &State, command: &apply::Command<'_>, revision: Revision) -> Context {
    (state.chain(), revision, command.log_time, command.wall_time)
}

/// Changes the state as a command does, and returns its response. The response is never that of a rejection, because a
/// rejected command has no effect.
fn run(state: &mut State, command: &apply::Command<'_>, random: u64) -> Vec<u8> {
    state.apply_random(command.revision, random ^ u64::from(command.version));
    let mut answer = state.apply(command.revision, command.data);
    if end_with(&answer) != CommandOutcome::Applied {
        answer.push(0);
    }
    answer
}

impl World {
    /// Evaluates commands or a tick on a copy of the state.
    pub(super) fn evaluate(&mut self, server: usize, group: usize, evaluation: &mut Evaluation) -> TaskResult {
        let mut state = self.host(server, group).state.clone();
        let result = if evaluation.is_tick() {
            (0..self.rng.usize(1..4)).try_for_each(|at| self.evaluate_tick(&mut state, evaluation, at))
        } else {
            (0..evaluation.len()).try_for_each(|at| self.evaluate_command(&mut state, evaluation, at))
        };
        self.coverage.evaluations_failed += u64::from(result.is_err());
        TaskResult::Evaluate(result)
    }

    fn evaluate_tick(&mut self, state: &mut State, evaluation: &mut Evaluation, at: usize) -> Result<(), String> {
        let (tick, random) = (evaluation.command(0), self.rng.u64(..));
        let revision = tick.revision + at as u64;
        let effect = self.encode_effect(context(state, &tick, revision), random, &[]);
        state.apply_random(revision, random);
        evaluation.set_effect(at, &effect)
    }

    fn evaluate_command(&mut self, state: &mut State, evaluation: &mut Evaluation, at: usize) -> Result<(), String> {
        self.coverage.commands_evaluated += 1;
        let (command, random) = (evaluation.command(at), self.rng.u64(..));
        let Command { key, change } = Command::read(command.data);
        let is_futile = matches!(change, Change::CompareAndSet { .. }) && change.apply(state.value(key)).1 == 0;
        if is_futile && crc32c::crc32c(command.data).is_multiple_of(16) {
            return Err(FAILURE.into());
        }
        if is_futile && self.rng.bool() {
            let mut answer = random.to_le_bytes().to_vec();
            answer.resize(self.rng.usize(22..24), 0);
            return evaluation.set_outcome(at, end_with(&answer), &answer);
        }

        let effect = self.encode_effect(context(state, &command, command.revision), random, command.data);
        let answer = run(state, &command, random);
        evaluation.set_effect(at, &effect)?;
        evaluation.set_outcome(at, CommandOutcome::Applied, &answer)
    }

    /// Encodes an effect. Some are padded, so that they need several parts.
    fn encode_effect(&mut self, context: Context, random: u64, command: &[u8]) -> Vec<u8> {
        let padding = if self.rng.u8(..100) == 0 { self.rng.usize(..16_000) } else { 0 };
        codec::encode::<Effect>(&(context, random, command.to_vec().into(), vec![0; padding].into()))
    }

    /// Applies the effects in an evaluated entry. `next` is the position in the batch of the next effect.
    pub(super) fn apply_effects(
        &mut self,
        (server, group): (usize, usize),
        (batch, next): (&Batch, &mut usize),
        entry: &Entry,
        queries: &mut Queries,
    ) -> Checked<Option<Failure>> {
        let broken = |rule, revision| Err(Violation::new(rule, format!("server {server}: revision {revision}")));
        let evaluated = Evaluated::read(entry.kind, &entry.payload).expect("the entry has been evaluated");
        let proposed = evaluated.proposed();
        let mut commands = Commands::read(proposed).into_iter().flat_map(|commands| commands.iter());
        let included = self.host(server, group).held.revision;

        for (Verdict { outcome, result, effect }, revision) in evaluated.verdicts().zip(entry.revision_before() + 1..) {
            let packed = commands.next();
            if outcome.is_none() || revision <= included {
                continue;
            }

            let data = packed.as_ref().map_or(&[][..], |packed| &proposed[packed.range.clone()]);
            let logged_answer = &entry.payload[result];
            if effect.is_empty() {
                self.coverage.commands_without_effect += 1;
            } else {
                let mut command = batch.command(*next);
                if self.fails_at(server, revision) {
                    return Ok(Some(Failure { applied: *next, message: "as the simulator wants".to_owned() }));
                }
                *next += 1;

                let (seen, random, original, _): Effect = codec::decode(command.data).expect("the effect is whole");
                if !command.is_effect || command.revision != revision || original != data {
                    return broken("an effect is logged with its command", revision);
                }
                if seen != context(&self.host(server, group).state, &command, revision) {
                    return broken(
                        "an effect is applied to the state, revision and times that it was made for",
                        revision,
                    );
                }

                command.data = data;
                if packed.is_none() {
                    self.apply_tick_effect((server, group), &command, random, revision == entry.revision_before() + 1)?;
                } else if self.apply_effect((server, group), &command, random, queries)? != logged_answer {
                    return broken("an effect is logged with its result", revision);
                }
            }

            if let Some(packed) = packed {
                self.took_effect((server, group), (entry, revision), (packed.key, data), logged_answer)?;
            }
            if revision < entry.last_revision {
                self.may_save_state(server, group);
            }
        }
        Ok(None)
    }

    fn apply_tick_effect(
        &mut self,
        (server, group): (usize, usize),
        tick: &apply::Command<'_>,
        random: u64,
        is_first: bool,
    ) -> Checked {
        self.host(server, group).state.apply_random(tick.revision, random);
        self.coverage.later_tick_effects += u64::from(!is_first);
        if is_first { self.apply_tick(server, group, tick) } else { Ok(()) }
    }

    /// Applies the effect of a command, and returns the response that goes with it.
    fn apply_effect(
        &mut self,
        (server, group): (usize, usize),
        command: &apply::Command<'_>,
        random: u64,
        queries: &mut Queries,
    ) -> Checked<Vec<u8>> {
        if self.profile.has_timers {
            self.host(server, group).state.timers.apply(command);
        }
        queries.wake(&Command::read(command.data).key.to_le_bytes());
        self.check(server, &Output::Command(command))?;
        Ok(run(&mut self.host(server, group).state, command, random))
    }
}
