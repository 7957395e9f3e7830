//! Finds a small history that reproduces a difference.
//!
//! Shrinking removes parts of the history as long as the remainder still fails, starting with large parts and ending
//! with single commands and calls. A nondeterministic state machine may fail only intermittently, so each candidate is
//! tried several times.

use std::ops::Range;

use super::compare::{DeterminismCheck, Earlier, Found};
use super::history::History;
use super::kind::DifferenceKind;

/// The maximum number of replays while shrinking.
const MAX_REPLAYS: usize = 5_000;

/// The number of times a history is replayed before it is considered to pass.
const ATTEMPTS: usize = 3;

/// The maximum number of rounds of time-based shrinking, each of which waits for a second.
const MAX_ROUNDS: usize = 8;

/// The number of times a replay is repeated immediately, to confirm that only elapsed time causes the difference.
const REPETITIONS: usize = 8;

/// A dependency on a millisecond clock shows up in long histories but rarely in short ones. If more than this many
/// commands remain, a delayed replay may shrink the history further.
const FEW_COMMANDS: usize = 4;

/// A failing history and its difference.
type Failing = (History, Found);

struct Shrinking<'s, 't, 'a> {
    check: &'s mut DeterminismCheck<'t, 'a>,
    best: Failing,
    replays: usize,
}

/// Returns a small history that fails in the same way. This takes a few seconds if a clock causes the difference.
pub(super) fn shrink(check: &mut DeterminismCheck<'_, '_>, history: History, found: Found) -> Failing {
    if found.kind == DifferenceKind::Time {
        return shrink_in_time(check, &history).unwrap_or((history, found));
    }

    let mut shrinking = Shrinking { check, best: (history, found), replays: 0 };
    let is_repeatable = shrinking.cut();
    if is_repeatable {
        shrinking.without_machines();
        // Removing calls may make more commands removable, and vice versa.
        for _ in 0..2 {
            shrinking.without_parts(|history| history.commands.len(), History::without_commands);
            shrinking.without_parts(|history| history.calls.len(), History::without_calls);
        }
    }

    let Shrinking { check, best, .. } = shrinking;
    // An intermittent failure may be caused by a clock that happened to advance.
    let may_be_a_clock = matches!(best.1.kind, DifferenceKind::Replicas | DifferenceKind::Snapshot);
    if may_be_a_clock && (!is_repeatable || best.0.commands.len() > FEW_COMMANDS) {
        return shrink_in_time(check, &best.0).unwrap_or(best);
    }
    best
}

impl Shrinking<'_, '_, '_> {
    /// Removes the calls after the difference. Returns whether the remainder still fails.
    fn cut(&mut self) -> bool {
        let history = self.best.0.with_first_calls(self.best.1.calls);
        self.adopt(history)
    }

    /// Tries a history, and keeps it if it fails in the same way.
    fn adopt(&mut self, history: History) -> bool {
        for _ in 0..ATTEMPTS {
            if self.replays == MAX_REPLAYS {
                return false;
            }

            self.replays += 1;
            let Err(found) = self.check.run(&history) else { continue };
            // If it fails without a snapshot, too, then the snapshot is not the cause.
            let is_same = found.kind == self.best.1.kind
                || (found.kind, self.best.1.kind) == (DifferenceKind::Replicas, DifferenceKind::Snapshot);
            if is_same {
                self.best = (history.with_first_calls(found.calls), found);
                return true;
            }
        }
        false
    }

    fn without_machines(&mut self) {
        for machine in (0..self.best.0.servers.len()).rev() {
            if self.best.0.calls.iter().any(|called| called.machine == machine) {
                self.adopt(self.best.0.without_machine(machine));
            }
        }
    }

    /// Removes parts of one of the history's lists: first halves, then quarters, and finally single elements.
    fn without_parts(&mut self, length: fn(&History) -> usize, without: fn(&History, Range<usize>) -> History) {
        let mut size = length(&self.best.0).div_ceil(2);
        while size > 0 {
            let mut at = 0;
            while at < length(&self.best.0) {
                let end = length(&self.best.0).min(at + size);
                if !self.adopt(without(&self.best.0, at..end)) {
                    at = end;
                }
            }
            size /= 2;
        }
    }
}

/// Finds a small log that behaves differently over a second later. Each round tries many logs but waits only once.
fn shrink_in_time(check: &mut DeterminismCheck<'_, '_>, history: &History) -> Option<Failing> {
    let whole = history.only_commands(0..history.commands.len());
    let mut smaller: Vec<_> = parts(whole.commands.len(), 4_096).map(|part| whole.only_commands(part)).collect();
    smaller.push(whole);
    let mut best = None;
    for _ in 0..MAX_ROUNDS {
        let Some(failing) = first_in_time(check, smaller) else { break };
        let (history, _) = best.insert(failing);
        smaller = parts(history.commands.len(), 64).map(|part| history.without_commands(part)).collect();
    }
    best
}

/// Splits a list into halves, quarters and so on, down to single elements or `max_parts` parts.
fn parts(length: usize, max_parts: usize) -> impl Iterator<Item = Range<usize>> {
    let sizes = std::iter::successors(Some(length / 2), |size| Some(size / 2)).take_while(|size| *size > 0);
    let sizes = sizes.take_while(move |size| length / size <= max_parts);
    sizes.flat_map(move |size| (0..length).step_by(size).map(move |at| at..length.min(at + size)))
}

/// Returns the smallest of these logs that behaves differently over a second later.
fn first_in_time(check: &mut DeterminismCheck<'_, '_>, mut histories: Vec<History>) -> Option<Failing> {
    histories.sort_by_key(|history| history.commands.len());

    // Each replay is repeated before the next one starts. Otherwise, a clock could advance between all replays and
    // their repetitions, and rule out every log that reads it.
    let mut stable = Vec::new();
    for history in histories {
        let Ok(replay) = check.run(&history) else { continue };
        let earlier = Earlier::new(history, replay);
        if (0..REPETITIONS).all(|_| earlier.repeat(check).is_ok()) {
            stable.push(earlier);
        }
    }

    stable.into_iter().find_map(|earlier| {
        let found = earlier.repeat_later(check).err().filter(|found| found.kind == DifferenceKind::Time)?;
        Some((earlier.history, found))
    })
}
