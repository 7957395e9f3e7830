//! Limits the number of commands per call of `apply`, so that their results fit in memory and the call ends soon.
//!
//! The size of a result is unknown until the command has been applied, and an application may collect all results of a
//! call before it passes them on. The number of commands is therefore the only thing that the engine can control. It
//! starts low, and then follows the size of the results that the previous call produced.
//!
//! It also follows the duration of the previous call. The engine sees no progress during a call, so a member that
//! applied a backlog of expensive commands all at once would appear to be stalled.
//!
//! Conversely, small batches that have queued up are merged, because a call also has a fixed cost, such as a
//! transaction. Otherwise, an application that is slower per call than the log would never catch up.
//!
//! The limit differs between servers, which is safe because batch boundaries never affect the replicated state.

use std::collections::VecDeque;
use std::time::Duration;

use super::slices::Slices;
use super::{Proposed, Work};
use crate::types::{Commands, Entry, EntryKind};

/// The total size of the results that one call should produce, in bytes.
const TARGET_BYTES: usize = 4 << 20;
/// The time that one call should take at most. It is long, because some applications have a high fixed cost per call.
const TARGET_TIME: Duration = Duration::from_secs(1);
/// The limit for the first call. Slow calls never push the limit below this.
const FIRST_COMMANDS: usize = 16;
/// The highest limit, which bounds the results of a call in which they suddenly become large.
const MAX_COMMANDS: usize = 4096;
/// The highest limit for commands in sessions. It is lower because they include all commands from remote clients, and
/// because every replica needs their results.
const MAX_SESSION_COMMANDS: usize = 256;
/// A call takes at most the queued work divided by this, because its first command completes only with its last one.
const MERGE_DIVISOR: usize = 4;
/// A call of `evaluate` may always take the commands that it needs this long for, because each call also costs a
/// commit.
const SHORT_TIME: Duration = Duration::from_millis(50);
/// A call may always take this many queued batches.
const MIN_MERGED_BATCHES: usize = 8;

/// The current limit on the commands per call.
#[derive(Debug)]
pub(super) struct Pace {
    commands: usize,
    /// The number of commands that fit in [`SHORT_TIME`].
    quick_commands: usize,
    /// The number of batches that the last call took from the queue.
    merged_batches: usize,
    /// A further limit, while other groups share the thread.
    slices: Option<Slices>,
}

impl Default for Pace {
    fn default() -> Self {
        Self { commands: FIRST_COMMANDS, quick_commands: 1, merged_batches: 0, slices: None }
    }
}

impl Pace {
    pub(super) fn set_sharing(&mut self, is_sharing: bool) {
        if is_sharing != self.slices.is_some() {
            self.slices = is_sharing.then(|| Slices::new(FIRST_COMMANDS));
        }
    }

    /// Returns the maximum number of commands for the next call.
    pub(super) fn max_commands(&self, has_sessions: bool) -> usize {
        let commands = self.slices.as_ref().map_or(self.commands, |slices| self.commands.min(slices.max_commands()));
        if has_sessions { commands.min(MAX_SESSION_COMMANDS) } else { commands }
    }

    /// Returns the maximum number of commands for the next call of `evaluate`, if this many are waiting.
    pub(super) fn max_evaluated(&self, waiting: usize) -> usize {
        self.max_commands(false).min(self.quick_commands.max(waiting / MERGE_DIVISOR))
    }

    /// Records that a call with this many commands produced this many bytes of results, and took this long.
    pub(super) fn record(&mut self, commands: usize, result_bytes: usize, took: Duration) {
        if commands > 0 {
            if let Some(slices) = &mut self.slices {
                slices.record(commands, took);
            }
            let fitting = TARGET_BYTES / result_bytes.div_ceil(commands).max(1);
            let within = |time: Duration| time.as_micros() as u64 * commands as u64 / (took.as_micros() as u64).max(1);
            let in_time = within(TARGET_TIME).clamp(FIRST_COMMANDS as u64, MAX_COMMANDS as u64);
            self.quick_commands = within(SHORT_TIME).min(MAX_COMMANDS as u64) as usize;
            self.commands = fitting.min(in_time as usize).min(self.commands.max(2 * commands)).clamp(1, MAX_COMMANDS);
        }
    }

    /// Moves batches from the front of `queue` to the end of this batch. Only commands are merged, because other
    /// entries may have to end a batch.
    pub(super) fn merge(&mut self, entries: &mut Vec<Entry>, proposed: &mut Vec<Proposed>, queue: &mut VecDeque<Work>) {
        let is_command = |entry: &Entry| matches!(entry.kind, EntryKind::Commands | EntryKind::Effects);
        if !entries.last().is_some_and(is_command) {
            return;
        }

        let max_revision = entries[0].revision_before() + self.max_commands(true) as u64;
        // Calls do not get smaller as the queue drains, or its last batch would wait for many of them.
        let at_least = std::mem::take(&mut self.merged_batches).max(MIN_MERGED_BATCHES);
        for _ in 0..(queue.len() / MERGE_DIVISOR).max(at_least) {
            let Some(Work::Apply { entries: more, proposed: more_proposed, .. }) = queue.front_mut() else { return };
            if !more.iter().all(|entry| is_command(entry) && entry.last_revision <= max_revision) {
                return;
            }

            let offset = entries.len() as u32;
            proposed.extend(more_proposed.iter().map(|later| Proposed { entry: later.entry + offset, ..*later }));
            entries.append(more);
            queue.pop_front();
            self.merged_batches += 1;
        }
    }

    /// Removes and returns the entries that exceed the limit, with their part of `proposed`. The first entry always
    /// stays, and takes several calls if it has too many commands.
    pub(super) fn split(
        &self,
        entries: &mut Vec<Entry>,
        proposed: &mut Vec<Proposed>,
    ) -> Option<(Vec<Entry>, Vec<Proposed>)> {
        let commands = entries.last()?.last_revision.saturating_sub(entries[0].revision_before());
        if commands <= self.max_commands(true) as u64 {
            return None;
        }

        let (mut commands, mut has_sessions) = (0, false);
        let exceeds_limit = |entry: &Entry| {
            commands += entry.count as usize;
            has_sessions |= entry.kind == EntryKind::Commands && Commands::are_in_sessions(&entry.payload);
            commands > self.max_commands(has_sessions)
        };
        let kept = Some(entries.iter().position(exceeds_limit)?.max(1)).filter(|kept| *kept < entries.len())?;

        let mut later = proposed.split_off(proposed.partition_point(|it| (it.entry as usize) < kept));
        for proposed in &mut later {
            proposed.entry -= kept as u32;
        }
        Some((entries.split_off(kept), later))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expensive_commands_are_applied_a_second_at_a_time() {
        let mut pace = Pace { commands: MAX_COMMANDS, ..Pace::default() };
        pace.record(1, 0, Duration::from_millis(10));
        assert_eq!(pace.max_commands(false), 100);
        pace.record(1, 0, Duration::from_secs(10));
        assert_eq!(pace.max_commands(false), FIRST_COMMANDS);
    }

    #[test]
    fn a_fixed_cost_per_call_does_not_keep_batches_small() {
        let mut pace = Pace::default();
        for _ in 0..10 {
            pace.record(pace.max_commands(false), 0, Duration::from_millis(300));
        }
        assert_eq!(pace.max_commands(false), MAX_COMMANDS);
    }
}
