//! Measures how quickly a group's state machine works. `health.rs` interprets the measurements.
//!
//! Two things are measured. The I/O layer times each `apply` callback, which excludes the time spent on queries and
//! other groups, so that a leader does not appear slow merely because it serves the clients. This module times how long
//! the state machine has owed a response, which also covers a callback that never returns.

use std::time::Duration;

use crate::apply::Work;
use crate::endpoint::context::Context;
use crate::endpoint::latencies::Latencies;
use crate::types::Time;

/// [`ApplySpeed::busy`] loses a twelfth of its value per step, and thus halves every two seconds.
const DECAY_STEP: Duration = Duration::from_millis(250);
/// After this many steps, nothing significant is left.
const MAX_DECAY_STEPS: u128 = 200;

/// The progress of a [`Work::Ping`]. The endpoint is not notified when a read completes, so a ping follows the reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Ping {
    #[default]
    Idle,
    Due(Time),
    Sent,
}

/// The speed of one state machine.
#[derive(Debug, Default)]
pub(super) struct ApplySpeed {
    pub(super) batches: Latencies,
    /// The total time spent on entries, which decays. All members apply the same commands at about the same time, so
    /// their totals are comparable regardless of what the commands cost and how they were batched.
    busy: Duration,
    decayed_at: Time,
    /// When the state machine was given work or last made progress, if it has unfinished work.
    waiting_since: Option<Time>,
    ping: Ping,
}

impl ApplySpeed {
    /// How long the state machine has had work without making progress.
    pub(super) fn waiting(&self, now: Time) -> Duration {
        self.waiting_since.map_or(Duration::ZERO, |since| now.since(since))
    }

    /// The time recently spent on entries, including the work in progress.
    pub(super) fn recent_time(&self, now: Time) -> Duration {
        self.busy + self.waiting(now)
    }

    /// Whether the measurements change as time passes, even without an event.
    pub(super) fn is_changing(&self, threshold: Duration) -> bool {
        self.waiting_since.is_some() || self.ping != Ping::Idle || self.busy >= threshold
    }

    /// Records progress. `took` is the duration of the `apply` callbacks, if there were any.
    pub(super) fn progressed(&mut self, cx: &Context<'_>, took: Option<Duration>) {
        if let Some(took) = took {
            self.batches.add(cx.now, took, cx.settings.slow_threshold);
        }

        // A long wait counts even if another callback caused it. Otherwise, the first member to finish a digest that is
        // slow everywhere would appear idle. Short waits mostly measure how soon the event loop saw the report.
        let waited = Some(self.waiting(cx.now)).filter(|waited| *waited >= cx.settings.health_interval());
        self.decay(cx.now);
        self.busy += took.max(waited).unwrap_or_default();
        self.waiting_since = None;
    }

    pub(super) fn ping_answered(&mut self, cx: &Context<'_>) {
        self.ping = Ping::Idle;
        self.progressed(cx, None);
    }

    /// Notes whether the state machine has unfinished work, and pings it if it was given reads. Called after the work
    /// of an iteration has been delivered.
    pub(super) fn watch(&mut self, cx: &mut Context<'_>) {
        match self.ping {
            Ping::Idle if cx.common.machine.needs_ping => {
                self.ping = Ping::Due(cx.now.next_multiple(cx.settings.health_interval()));
            }
            Ping::Due(at) if at <= cx.now => {
                (self.ping, cx.common.machine.needs_ping) = (Ping::Sent, false);
                cx.execute(Work::Ping);
            }
            _ => {}
        }

        let machine = &cx.common.machine;
        let has_entries = cx.common.raft().is_some_and(|raft| raft.delivered_index() > machine.applied.index);
        let is_waiting = machine.is_restoring || self.ping == Ping::Sent || (has_entries && !cx.is_suspended());
        // Only the leader evaluates, so that time cannot be compared with another member's.
        let is_waiting = (is_waiting || machine.owes_evaluation) && !machine.is_evaluating;
        self.waiting_since = is_waiting.then(|| self.waiting_since.unwrap_or(cx.now));
    }

    /// Ages the total. Integer arithmetic keeps a simulator seed reproducible on all platforms.
    pub(super) fn decay(&mut self, now: Time) {
        let elapsed = now.since(self.decayed_at);
        if elapsed < DECAY_STEP {
            return;
        }

        let steps = elapsed.as_nanos() / DECAY_STEP.as_nanos();
        if steps > MAX_DECAY_STEPS {
            (self.busy, self.decayed_at) = (Duration::ZERO, now);
            return;
        }
        for _ in 0..steps {
            self.busy -= self.busy / 12;
            self.decayed_at = self.decayed_at + DECAY_STEP;
        }
    }
}
