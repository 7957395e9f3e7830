//! Snapshots of a group (§7): taken from the host, sent to peers, received from a leader; and what they allow the log
//! to forget.
//!
//! The order is always the same. First the file is complete and durable under its name. Then the log has a durable
//! *record* of the snapshot. Only then is the state machine restored from the file, or the log truncated up to it.

mod backup;
mod receive;
mod request;
mod retain;
mod send;
mod take;
mod window;

use self::receive::Receiving;
use self::request::Requested;
use self::retain::Retained;
use self::send::Sending;
use self::take::Taking;
use crate::endpoint::context::Context;
use crate::endpoint::event::ConnectionId;
use crate::endpoint::requests::outcome::RequestId;
use crate::storage::{SnapshotError, SnapshotOrigin};
use crate::types::{Index, Role, ServerId, Time};

pub(crate) use self::receive::Start;

/// The snapshots of a group.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    taking: Taking,
    sending: Sending,
    receiving: Receiving,
    retained: Retained,
    held: Vec<backup::Held>,
    requested: Option<Requested>,
    /// The witness that waits for the snapshot that is being taken.
    requested_by: Option<ServerId>,
    /// The last entry of the latest snapshot whose record is durable. This server took the snapshot, or installed it.
    recorded: Index,
    /// The length of the last snapshot file, in bytes.
    last_bytes: u64,
    /// An entry that is to leave the log for a snapshot, because it is damaged or cannot be read.
    to_cover: Option<Index>,
    /// The last upgrade of the state machine, until there was an attempt to take a snapshot after it.
    upgraded_at: Option<Index>,
}

/// Whether the disk has damaged the group's latest snapshot. The state machine then writes a new one, also without a new entry.
fn is_damaged(cx: &Context<'_>) -> bool {
    cx.log.storage.damaged_snapshot(cx.id()).is_some()
}

impl Snapshots {
    /// When [`Snapshots::tick`] must be called next.
    pub(crate) fn deadline(&self) -> Time {
        let ask_at = self.requested.map_or(Time::NEVER, |requested| requested.ask_at);
        self.sending.deadline().min(self.taking.deadline()).min(self.retained.deadline()).min(ask_at)
    }

    /// Continues what waited for its time.
    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        if self.to_cover.take_if(|index| *index <= self.recorded).is_some() {
            self.compact_all(cx);
        } else if self.to_cover.is_some() || is_damaged(cx) {
            self.take(cx);
        } else if self.upgraded_at.is_some_and(|index| index <= self.recorded || self.take(cx)) {
            self.upgraded_at = None;
        }
        // A server that cannot record a term answers no leader, and so gets no further stream.
        if cx.common.role() == Role::Leader || cx.log.storage.holds_back_records() {
            self.free_part(cx);
        }
        self.taking.tick(cx);
        self.repeat_request(cx);
        if self.retained.take_due(cx.now) {
            self.compact(cx);
        }
        self.sending.tick(cx);
    }

    /// The state machine is given the upgrade at this entry: takes a snapshot soon.
    pub(crate) fn take_after_upgrade(&mut self, index: Index) {
        self.upgraded_at = Some(index);
    }

    // ---- what a repair asks ----

    /// Takes a snapshot that includes this entry as soon as it can, and keeps nothing of the log before it.
    pub(crate) fn cover(&mut self, index: Index) {
        self.to_cover = self.to_cover.max(Some(index));
    }

    /// The server whose snapshot is arriving.
    pub(crate) fn sender(&self) -> Option<ServerId> {
        self.receiving.sender()
    }

    // ---- what the budget of the log asks ----

    /// Whether a snapshot is being taken, requested or installed, after which the log can be truncated.
    pub(crate) fn is_under_way(&self) -> bool {
        self.taking.is_under_way() || self.requested.is_some() || self.receiving.is_installing()
    }

    /// Whether the last attempt to take a snapshot failed a moment ago.
    pub(crate) fn has_failed(&self) -> bool {
        self.taking.retry_at() != Time::NEVER
    }

    /// The length of the last snapshot file, in bytes.
    pub(crate) fn last_bytes(&self) -> u64 {
        self.last_bytes
    }

    /// The last entry of the latest snapshot whose record is durable.
    pub(crate) fn recorded(&self) -> Index {
        self.recorded
    }

    /// The group starts from a snapshot file of this length.
    pub(crate) fn starts_from(&mut self, file_bytes: u64) {
        self.last_bytes = file_bytes;
    }

    // ---- what storage says ----

    /// More of a snapshot file is written.
    pub(crate) fn on_progress(&mut self, cx: &mut Context<'_>, origin: SnapshotOrigin, file_bytes: u64) {
        match origin {
            SnapshotOrigin::Host => self.taking.on_progress(cx, file_bytes),
            SnapshotOrigin::Peer => self.receiving.on_progress(cx, file_bytes),
        }
    }

    /// A snapshot file could not be completed.
    pub(crate) fn on_not_stored(&mut self, cx: &mut Context<'_>, origin: SnapshotOrigin, error: &SnapshotError) {
        match origin {
            SnapshotOrigin::Host => self.taking.failed(cx, error.to_string()),
            SnapshotOrigin::Peer => self.receiving.failed(cx, error),
        }
    }

    // ---- connections ----

    /// Whether a snapshot comes or goes on this connection.
    pub(crate) fn uses(&self, connection: ConnectionId) -> bool {
        self.sending.uses(connection) || self.receiving.uses(connection)
    }

    /// A connection ended, and with it the snapshot that came or went on it.
    pub(crate) fn on_closed(&mut self, cx: &mut Context<'_>, connection: ConnectionId) {
        self.sending.on_closed(cx, connection);
        self.receiving.on_closed(connection);
    }

    // ---- the end ----

    /// Takes the requests for a snapshot that wait.
    pub(crate) fn take_waiting(&mut self) -> Vec<RequestId> {
        self.taking.take_waiting()
    }

    /// The group stopped. The peers learn that from the end of the connections.
    pub(crate) fn end(&mut self, cx: &mut Context<'_>) {
        self.sending.end(cx);
        self.receiving.end(cx);
    }
}
