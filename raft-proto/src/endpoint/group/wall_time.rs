//! Warnings about the group's time. The rules are in `raft/wall_time.rs` and `apply/ticks.rs`.

use std::time::Duration;

use crate::endpoint::context::Context;
use crate::types::{GroupClock, Index, Role};

/// A wall time that is ahead by less than this does not need operator attention, because it corrects itself within
/// twice this duration.
const FAR_AHEAD: Duration = Duration::from_secs(60);

/// Tracks which wall time warnings the application has received.
#[derive(Debug, Default)]
pub(crate) struct WallTimeWarnings {
    clock: GroupClock,
    /// Whether the state machine's deadline is stuck in the past.
    is_stuck: bool,
}

impl WallTimeWarnings {
    /// Checks the group's clock after the entry at `index` was applied. Entries from earlier terms are ignored, because
    /// they are history that a restart replays.
    pub(crate) fn applied(&mut self, cx: &mut Context<'_>, index: Index, clock: GroupClock) {
        let Some(raft) = cx.common.raft() else { return };
        let term = raft.hard_state().term;
        if raft.term_at(index) != Some(term) {
            return;
        }

        let before = std::mem::replace(&mut self.clock, clock);
        let group = cx.id();
        let (jumped_in, length) = clock.last_jump();
        if clock.last_jump() != before.last_jump() && jumped_in == term {
            cx.warn(format_args!(
                "the wall time has jumped ahead by {}. This is expected if all servers were stopped for that long. \
                 Otherwise, correct the voters' clocks and then run `raftctl reset-time --group {group}`",
                format_duration(length)
            ));
        }

        let faults = |clock: GroupClock| (clock.ahead() > FAR_AHEAD, clock.behind().is_some());
        if faults(clock) != faults(before)
            && let Some(fault) = self.fault()
        {
            cx.warn(format_args!(
                "{fault}. Check the clocks. Once they are correct, run `raftctl reset-time --group {group}` to reset \
                 the wall time to them"
            ));
        }
    }

    /// Called when the state machine reports a deadline. Only the leader warns, because other servers may be applying
    /// old ticks.
    pub(crate) fn note_deadline(&mut self, cx: &mut Context<'_>, is_stuck: bool) {
        let is_stuck = is_stuck && cx.common.role() == Role::Leader;
        if !std::mem::replace(&mut self.is_stuck, is_stuck) && is_stuck {
            cx.warn(
                "the state machine's deadline is still in the past after a tick, so ticks are limited to one per \
                 second. A tick must do all work that is due, and leave a later deadline or none",
            );
        }
    }

    /// Whether the wall time is too far behind the voters' clocks to catch up in one jump.
    pub(crate) fn is_behind(&self) -> bool {
        self.clock.behind().is_some()
    }

    /// Describes the problem if the wall time is far from the voters' clocks.
    pub(crate) fn fault(&self) -> Option<String> {
        if let Some(behind) = self.clock.behind() {
            let (behind, jump) = (format_duration(behind), format_duration(GroupClock::MAX_JUMP));
            return Some(format!(
                "the wall time is {behind} behind the voters' clocks, and catches up by {jump} per hour"
            ));
        }
        let ahead = Some(self.clock.ahead()).filter(|ahead| *ahead > FAR_AHEAD)?;
        Some(format!("the wall time is {} ahead of the voters' clocks, and runs at half speed", format_duration(ahead)))
    }
}

fn format_duration(time: Duration) -> String {
    let units = [(24 * 3600, "days"), (3600, "hours"), (60, "minutes")];
    let (seconds, unit) = units.into_iter().find(|(it, _)| time.as_secs() >= 2 * it).unwrap_or((1, "seconds"));
    format!("{} {unit}", (time.as_secs() + seconds / 2) / seconds)
}
