//! Snapshots of a group (§7): taking them from the application, sending them to peers, receiving them from a leader,
//! and compacting the log.
//!
//! The steps always happen in the same order. First, the complete file becomes durable under its final name. Next, a
//! *record* of the snapshot becomes durable in the log. Only then is the state machine restored from the file, or the
//! log truncated up to the snapshot.

mod backup;
mod first;
mod receive;
mod request;
mod retain;
mod send;
mod small;
mod take;
mod window;

use self::receive::Receiving;
use self::request::Requested;
use self::retain::Retained;
use self::send::Sending;
use self::small::Small;
use self::take::Taking;
use crate::endpoint::context::Context;
use crate::endpoint::event::{ConnectionId, Effect};
use crate::endpoint::multi::snapshot_permits::Urgency;
use crate::endpoint::requests::outcome::RequestId;
use crate::storage::{SnapshotError, SnapshotOrigin};
use crate::types::{FileName, Index, Role, ServerId, Time};

pub(crate) use self::receive::Start;

/// The snapshots of a group.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    taking: Taking,
    sending: Sending,
    receiving: Receiving,
    retained: Retained,
    held: Vec<backup::Held>,
    small: Small,
    requested: Option<Requested>,
    /// The restore with which the group starts, until the recovered log is durable.
    at_start: Option<Effect>,
    /// The first snapshot that this server has created, until its record is durable.
    first_file: Option<FileName>,
    /// The member that is waiting for the snapshot in progress.
    requested_by: Option<ServerId>,
    /// The last index of the latest snapshot whose record is durable, whether this server took it or installed it.
    recorded: Index,
    /// The size of the last snapshot file, in bytes.
    last_bytes: u64,
    /// A corrupt or unreadable entry that a snapshot must cover so that it can be removed from the log.
    to_cover: Option<Index>,
    /// The index of the last state machine upgrade. Cleared once a snapshot has been attempted after it.
    upgraded_at: Option<Index>,
    /// The last index that the log had when the group started, or a lower one if the log has been truncated since.
    replay_end: Index,
    /// The last delivered entry that may have changed the state.
    last_change: Index,
    /// The last command that was delivered, and when `snapshot_interval` next calls for a snapshot.
    periodic: Option<(Index, Time)>,
}

/// Whether the group's latest snapshot is corrupt. If so, the state machine writes a new snapshot even if there are no
/// new entries.
fn is_damaged(cx: &Context<'_>) -> bool {
    cx.log.storage.damaged_snapshot(cx.id()).is_some()
}

/// Whether the latest snapshot may be sent to a peer or a backup.
fn is_fit_to_send(cx: &Context<'_>) -> bool {
    !is_damaged(cx) && !cx.is_suspended()
}

/// The ways in which snapshots may be slowing down a group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SnapshotLoad {
    /// A snapshot is being written or sent.
    pub(crate) uses_disk: bool,
    /// A snapshot callback is running. It may occupy the thread that applies commands, or hold a lock that they need.
    pub(crate) uses_application: bool,
}

impl Snapshots {
    /// When [`Snapshots::tick`] must be called next.
    pub(crate) fn deadline(&self) -> Time {
        let ask_at = self.requested.map_or(Time::NEVER, |requested| requested.ask_at);
        let take_at = self.periodic_deadline().min(self.taking.deadline());
        self.sending.deadline().min(take_at).min(self.retained.deadline()).min(ask_at).min(self.small.deadline())
    }

    /// When `snapshot_interval` next calls for a snapshot.
    pub(crate) fn periodic_deadline(&self) -> Time {
        self.periodic.map_or(Time::NEVER, |(_, due_at)| due_at)
    }

    /// Whether no snapshot is in progress or wanted.
    pub(crate) fn is_idle(&self, cx: &Context<'_>) -> bool {
        let is_wanted = self.to_cover.or(self.upgraded_at).or(cx.common.machine.accepted_at).is_some();
        let is_transferring = self.sending.is_in_progress() || self.sender().is_some();
        !(is_wanted || is_transferring || self.is_in_progress() || self.has_failed() || is_damaged(cx))
    }

    /// Runs any snapshot work that is due.
    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        // Truncated entries will never be replayed, and their replacements may need a snapshot in order to commit.
        if let Some(raft) = cx.common.raft() {
            self.replay_end = self.replay_end.min(raft.last().index);
        }

        if self.to_cover.take_if(|index| *index <= self.recorded).is_some() {
            self.compact_all(cx);
        } else if self.to_cover.is_some() || is_damaged(cx) {
            // The snapshot must wait until the replay reaches application-managed state. The entries before that point
            // cannot be committed again if the followers need this snapshot first.
            let machine = cx.common.machine;
            cx.common.run(|raft| raft.recall_commit(machine.delivered.last_revision, machine.included));
            self.take(cx, Urgency::Urgent);
        } else if self.upgraded_at.is_some_and(|index| index <= self.recorded || self.take(cx, Urgency::Routine)) {
            self.upgraded_at = None;
        }
        self.take_periodically(cx);
        self.take_first(cx);

        if cx.common.machine.accepted_at.take_if(|index| *index <= self.recorded).is_some() {
            self.compact_all(cx);
            cx.common.run(|raft| raft.shrink_cache(0));
        }

        // A server that cannot persist a term does not respond to any leader, so it will not receive another stream.
        if cx.common.role() == Role::Leader || cx.log.storage.holds_back_records() {
            self.free_part(cx);
        }

        self.small.tick(cx.now);
        self.taking.tick(cx);
        self.repeat_request(cx);
        if self.retained.take_due(cx.now) {
            self.compact(cx);
        }
        self.sending.tick(cx);
    }

    /// Schedules a snapshot because the upgrade entry at `index` is being delivered to the state machine.
    pub(crate) fn take_after_upgrade(&mut self, index: Index) {
        self.upgraded_at = Some(index);
    }

    /// Records that the group starts by replaying a log that ends at `index`.
    pub(crate) fn replays_through(&mut self, index: Index) {
        self.replay_end = index;
    }

    /// Schedules a snapshot once a recovery entry that accepted the replayed state has been delivered.
    pub(crate) fn cover_accepted_state(&mut self, cx: &Context<'_>) {
        let delivered = cx.common.raft().map_or(0, |raft| raft.delivered_index());
        if let Some(index) = cx.common.machine.accepted_at.filter(|&index| index <= delivered) {
            self.cover(index);
        }
    }

    // ---- log repair ----

    /// Takes a snapshot that includes this entry as soon as possible, and discards the entire log before the snapshot.
    pub(crate) fn cover(&mut self, index: Index) {
        self.to_cover = self.to_cover.max(Some(index));
    }

    /// The server whose snapshot is being received.
    pub(crate) fn sender(&self) -> Option<ServerId> {
        self.receiving.sender()
    }

    // ---- log size budget ----

    /// Whether a snapshot is being taken, requested or installed, after which the log can be truncated.
    pub(crate) fn is_in_progress(&self) -> bool {
        self.taking.is_in_progress() || self.requested.is_some() || self.receiving.is_installing()
    }

    /// The resources for which this group currently competes with a snapshot, whether its own or another group's.
    pub(crate) fn load(&self, cx: &Context<'_>) -> SnapshotLoad {
        let (permits, is_own) = (&cx.snapshot_permits, self.taking.is_in_progress() || self.sending.is_in_progress());
        SnapshotLoad {
            uses_disk: is_own || permits.is_another_running(cx.id()),
            uses_application: self.taking.is_in_callback || permits.is_in_callback(cx.now),
        }
    }

    /// Whether an attempt to take a snapshot failed recently.
    pub(crate) fn has_failed(&self) -> bool {
        self.taking.retry_at() != Time::NEVER
    }

    /// The size of the last snapshot file, in bytes.
    pub(crate) fn last_bytes(&self) -> u64 {
        self.last_bytes
    }

    /// The last entry of the latest snapshot whose record is durable.
    pub(crate) fn recorded(&self) -> Index {
        self.recorded
    }

    /// Whether the state may have changed since that snapshot.
    pub(crate) fn is_outdated(&self) -> bool {
        self.last_change > self.recorded
    }

    /// Records the size of the snapshot file that the group starts from, and the effect that restores it.
    pub(crate) fn starts_from(&mut self, file_bytes: u64, restore: Option<Effect>) {
        (self.last_bytes, self.at_start) = (file_bytes, restore);
    }

    /// Restores the snapshot that the group starts from, once the recovered log is durable. Until then, a power failure
    /// could remove the snapshot's record, and leave application-managed state ahead of the log.
    pub(crate) fn restore_at_start(&mut self, cx: &mut Context<'_>) {
        let restore = self.at_start.take_if(|_| cx.server.takes_part() && !cx.common.life.is_stopped());
        cx.effects.extend(restore);
    }

    // ---- storage events ----

    /// Called when more of a snapshot file has been written.
    pub(crate) fn on_progress(&mut self, cx: &mut Context<'_>, origin: SnapshotOrigin, file_bytes: u64) {
        match origin {
            SnapshotOrigin::Host => self.taking.on_progress(cx, file_bytes),
            SnapshotOrigin::Peer => self.receiving.on_progress(cx, file_bytes),
        }
    }

    /// Called when a snapshot file could not be completed.
    pub(crate) fn on_not_stored(&mut self, cx: &mut Context<'_>, origin: SnapshotOrigin, error: &SnapshotError) {
        match origin {
            SnapshotOrigin::Host => self.taking.failed(cx, error.to_string()),
            SnapshotOrigin::Peer => self.receiving.failed(cx, error),
        }
    }

    // ---- connections ----

    /// Whether a snapshot is being sent or received on this connection.
    pub(crate) fn uses(&self, connection: ConnectionId) -> bool {
        self.sending.uses(connection) || self.receiving.uses(connection)
    }

    /// Aborts any snapshot transfer on a connection that has closed.
    pub(crate) fn on_closed(&mut self, cx: &mut Context<'_>, connection: ConnectionId) {
        self.sending.on_closed(cx, connection);
        self.receiving.on_closed(connection);
    }

    // ---- shutdown ----

    /// Removes and returns the pending snapshot requests.
    pub(crate) fn take_waiting(&mut self) -> Vec<RequestId> {
        self.taking.take_waiting()
    }

    /// Aborts all unfinished snapshots because the group stopped. Peers find out when the connections close.
    pub(crate) fn end(&mut self, cx: &mut Context<'_>) {
        self.sending.end(cx);
        self.receiving.end(cx);

        // On a full disk, the log of the other groups would wait for these files forever.
        if cx.server.stopped.is_none() {
            self.taking.end(cx);
            self.small = Small::None;
            cx.log.storage.abort_snapshot(cx.common.id, SnapshotOrigin::Peer);
        }
    }
}
