//! Finds a small history that shows the same difference.
//!
//! It leaves out one part of the history after another, first large parts and then single commands and calls, as long as
//! the rest still fails. A state machine that is not deterministic may fail by chance, so a part is tried a few times.

use std::ops::Range;

use super::compare::{DeterminismCheck, Earlier, Found};
use super::history::History;
use super::kind::DifferenceKind;

/// The most histories that are tried.
const MAX_REPLAYS: usize = 5_000;

/// How often a history is tried before it counts as one that does not fail.
const ATTEMPTS: usize = 3;

/// The most rounds that wait for a second.
const MAX_ROUNDS: usize = 8;

/// How often a replay is repeated at once, to see that only time makes a difference.
const REPETITIONS: usize = 8;

/// A clock that counts milliseconds shows in long histories, and seldom in short ones. If more commands than this are left,
/// a second may do better.
const FEW_COMMANDS: usize = 4;

/// A history that fails, and how.
type Failing = (History, Found);

struct Shrinking<'s, 't, 'a> {
    check: &'s mut DeterminismCheck<'t, 'a>,
    best: Failing,
    replays: usize,
}

/// Returns a small history that fails in the same way. If the difference comes from a clock, this takes some seconds.
pub(super) fn shrink(check: &mut DeterminismCheck<'_, '_>, history: History, found: Found) -> Failing {
    if found.kind == DifferenceKind::Time {
        return shrink_in_time(check, &history).unwrap_or((history, found));
    }
    let mut shrinking = Shrinking { check, best: (history, found), replays: 0 };
    let is_repeatable = shrinking.cut();
    if is_repeatable {
        shrinking.without_machines();
        // Fewer calls may need fewer commands, and the reverse.
        for _ in 0..2 {
            shrinking.without_parts(|history| history.commands.len(), History::without_commands);
            shrinking.without_parts(|history| history.calls.len(), History::without_calls);
        }
    }
    let Shrinking { check, best, .. } = shrinking;
    // What fails only now and then may come from a clock that has just moved on.
    let may_be_a_clock = matches!(best.1.kind, DifferenceKind::Replicas | DifferenceKind::Snapshot);
    if may_be_a_clock && (!is_repeatable || best.0.commands.len() > FEW_COMMANDS) {
        return shrink_in_time(check, &best.0).unwrap_or(best);
    }
    best
}

impl Shrinking<'_, '_, '_> {
    /// Leaves out what comes after the difference. Returns whether the rest fails again.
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

    /// Leaves out parts of some list in the history: first halves, then quarters, and at last single elements.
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

/// Finds a small log whose replay differs from one over a second later. Every round tries many logs, and waits once.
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

/// Parts of a list: halves, quarters and so on, down to single elements or to this many parts.
fn parts(length: usize, most: usize) -> impl Iterator<Item = Range<usize>> {
    let sizes = std::iter::successors(Some(length / 2), |size| Some(size / 2)).take_while(|size| *size > 0);
    let sizes = sizes.take_while(move |size| length / size <= most);
    sizes.flat_map(move |size| (0..length).step_by(size).map(move |at| at..length.min(at + size)))
}

/// The smallest of these logs that differs over a second later.
fn first_in_time(check: &mut DeterminismCheck<'_, '_>, mut histories: Vec<History>) -> Option<Failing> {
    histories.sort_by_key(|history| history.commands.len());
    let earlier: Vec<_> = histories
        .into_iter()
        .filter_map(|history| check.run(&history).ok().map(|replay| Earlier::new(history, replay)))
        .collect();
    let earlier: Vec<_> =
        earlier.into_iter().filter(|earlier| (0..REPETITIONS).all(|_| earlier.repeat(check).is_ok())).collect();
    earlier.into_iter().find_map(|earlier| {
        let found = earlier.repeat_later(check).err().filter(|found| found.kind == DifferenceKind::Time)?;
        Some((earlier.history, found))
    })
}
