//! Per-group state shared by all of a server's threads.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use raft_proto::endpoint::GroupStatus;
use raft_proto::types::{AppliedTime, GroupId, GroupTime, LogProgress, ServerId, Term, Time};

use super::applied::AppliedState;
use super::submission::{Gate, Rejection};
use crate::monitoring::history::History;
use crate::monitoring::metrics::{GroupCounters, GroupMetrics};
use crate::os::sync::{Condvar, Mutex, lock, wait};
use crate::requests::budget::Budget;

/// A group's status, event history and metrics.
pub(crate) struct GroupCell {
    pub(crate) id: GroupId,
    /// Whether the group is in poll mode.
    pub(crate) is_polled: bool,
    /// Whether the state machine implements `evaluate`.
    pub(crate) evaluates: bool,
    published: Mutex<Published>,
    /// Notified when the group is bootstrapped, and when the term or the leader changes.
    leadership_changed: Condvar,
    pub(crate) applied: AppliedState,
    /// The group's clocks at the last applied entry.
    pub(crate) applied_time: Mutex<AppliedTime>,
    /// Why the state machine stopped. The loop learns of it at its next iteration.
    pub(crate) failure: OnceLock<String>,
    /// Set when the group is stopped or deleted on this server. A restarted group gets a new cell.
    pub(crate) gate: Gate,
    /// Whether the state machine has been dropped.
    is_dropped: Mutex<bool>,
    dropped: Condvar,
    /// The latest events.
    pub(crate) history: History,
    /// Counters for monitoring.
    pub(crate) counters: GroupCounters,
    /// The memory budget for pending commands in the group's session objects.
    pub(crate) sessions: Arc<Budget>,
}

/// What the event loop has published about a group.
#[derive(Clone, Default)]
struct Published {
    status: Option<Arc<GroupStatus>>,
    /// Set if the log has advanced since.
    progress: Option<LogProgress>,
}

impl GroupCell {
    pub(crate) fn new(id: GroupId, is_polled: bool, evaluates: bool, queue_bytes: usize) -> Self {
        Self {
            id,
            is_polled,
            evaluates,
            published: Mutex::default(),
            leadership_changed: Condvar::new(),
            applied: AppliedState::new(),
            applied_time: Mutex::default(),
            failure: OnceLock::new(),
            gate: Gate::new(),
            is_dropped: Mutex::new(false),
            dropped: Condvar::new(),
            history: History::default(),
            counters: GroupCounters::default(),
            sessions: Budget::new(queue_bytes),
        }
    }

    /// The latest status. Its indexes may be out of date.
    pub(crate) fn status(&self) -> Option<Arc<GroupStatus>> {
        lock(&self.published).status.clone()
    }

    /// Returns the published status, updated with changes that the event loop has not seen yet.
    pub(crate) fn status_at(&self, now: Time) -> Option<GroupStatus> {
        let Published { status, progress } = lock(&self.published).clone();
        let mut status = GroupStatus::clone(&*status?);
        progress.inspect(|progress| progress.update(&mut status));
        // Callers see applied entries and failures immediately, without waiting for the loop's next iteration.
        let applied = self.applied.reached();
        status.applied_index = status.applied_index.max(applied.index);
        status.applied_revision = status.applied_revision.max(applied.revision);
        if let Some(reason) = self.failure.get() {
            status.stop(reason);
        }
        status.leader_silence_ms = status.contact.silence_ms(now);
        Some(status)
    }

    /// Returns the group's current time, if known. Entries from earlier terms cannot establish it, because all servers
    /// may have been stopped since they were written.
    pub(crate) fn time(&self, now: Time) -> Option<GroupTime> {
        let (clock, applied) = (self.status()?.log_clock?, *lock(&self.applied_time));
        let is_known = applied.term >= clock.since_term && self.gate.get().is_none();
        is_known.then(|| applied.at(clock.log_time + now.since(clock.at)))
    }

    pub(crate) fn metrics(&self, now: Time) -> Option<GroupMetrics> {
        // The followers' positions are only comparable with the rest of their own status.
        let followers = self.counters.lags(now, &*self.status()?);
        Some(self.counters.read(self.id, &self.status_at(now)?, followers))
    }

    /// Publishes the group's status by applying `update` to the previous status.
    pub(crate) fn publish(&self, update: impl FnOnce(&mut GroupStatus)) {
        let Published { status, progress } = &mut *lock(&self.published);
        let before = Leadership::of(status.as_deref());
        // This clones the status only if a reader still holds the previous one.
        let updated = Arc::make_mut(status.get_or_insert_default());
        progress.take().inspect(|progress| progress.update(updated));
        update(updated);
        if before != Leadership::of(status.as_deref()) {
            self.leadership_changed.notify_all();
        }
    }

    /// Publishes that the log has advanced, without touching the rest of the status.
    pub(crate) fn publish_progress(&self, progress: LogProgress) {
        lock(&self.published).progress = Some(progress);
    }

    /// Returns whether the group has been deleted.
    pub(crate) fn is_deleted(&self) -> bool {
        self.gate.get() == Some(&Rejection::Deleted)
    }

    /// Records that the state machine has been dropped, so that a stopped group can be started again.
    pub(crate) fn note_dropped(&self) {
        *lock(&self.is_dropped) = true;
        self.dropped.notify_all();
    }

    /// Waits up to `timeout` for the state machine to be dropped. May return `false` early.
    pub(crate) fn wait_until_dropped(&self, timeout: Duration) -> bool {
        let is_dropped = lock(&self.is_dropped);
        *is_dropped || *wait(&self.dropped, is_dropped, Some(timeout))
    }

    /// Waits up to `timeout` for the group to be bootstrapped or for its term or leader to change. May wake spuriously.
    pub(crate) fn wait_for_leadership(&self, seen: Leadership, timeout: Duration) {
        let published = lock(&self.published);
        if Leadership::of(published.status.as_deref()) == seen {
            drop(wait(&self.leadership_changed, published, Some(timeout)));
        }
    }
}

/// The state that must change before retrying a rejected request can succeed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Leadership {
    term: Term,
    leader: Option<ServerId>,
    is_bootstrapped: bool,
}

impl Leadership {
    pub(crate) fn of(status: Option<&GroupStatus>) -> Self {
        status.map_or_else(Self::default, |status| Self {
            term: status.term,
            leader: status.leader,
            is_bootstrapped: status.configuration.is_some(),
        })
    }
}
