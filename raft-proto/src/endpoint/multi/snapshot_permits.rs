//! Limits how many automatic snapshots a server takes concurrently.
//!
//! Each snapshot holds a copy of the state and an open file, and its writes compete with the log. Because one cause,
//! such as an upgrade, can affect every group at the same time, a group must first acquire one of a few *permits*.
//!
//! Urgent snapshots are first in the queue, and the last permit is reserved for them. A snapshot that the application
//! has stopped writing continues without its permit, so that a few hung state machines cannot block all other groups.
//! Snapshots that the application requests do not need a permit.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::types::{GroupId, Time};

/// The maximum number of concurrent automatic snapshots. Operators reserve disk space for this many.
pub(crate) const MAX_CONCURRENT_SNAPSHOTS: usize = 4;

/// How often the permit holders are checked for a hung application while other groups are waiting.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How soon an automatic snapshot is needed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Urgency {
    /// Disk space, a repair or another member depends on the snapshot.
    Urgent,
    /// The snapshot only shortens the replay at the next start.
    Routine,
}

/// A group's position in the queue: its urgency, and when it began to wait.
pub(crate) type Ticket = (u8, Time, GroupId);

/// A server's snapshot permits.
#[derive(Debug, Default)]
pub(crate) struct SnapshotPermits {
    holders: Vec<GroupId>,
    /// The groups that have started a snapshot without a permit. Only the last one is known to be still taking it.
    requested: Vec<GroupId>,
    /// The group that most recently started a snapshot callback, and until when that callback counts as running.
    callback: Option<(GroupId, Time)>,
    waiting: BTreeSet<Ticket>,
    checked_at: Time,
}

impl SnapshotPermits {
    /// Whether a snapshot could start now.
    pub(crate) fn is_available(&self, urgency: Urgency) -> bool {
        let reserved = match urgency {
            Urgency::Urgent => 0,
            Urgency::Routine => 1,
        };
        self.holders.len() + reserved < MAX_CONCURRENT_SNAPSHOTS
    }

    /// Whether any group other than `id` is taking a snapshot, with or without a permit.
    pub(crate) fn is_another_running(&self, id: GroupId) -> bool {
        self.holders.iter().chain(&self.requested).any(|&other| other != id)
    }

    /// Whether the application is running a snapshot callback for any group.
    pub(crate) fn is_in_callback(&self, now: Time) -> bool {
        self.callback.is_some_and(|(_, until)| now < until)
    }

    /// Records that a group has started a snapshot callback, which is considered hung at `until`.
    pub(crate) fn begin_callback(&mut self, id: GroupId, until: Time) {
        self.callback = Some((id, until));
    }

    /// Records that the callback has returned. It counts until `until`, because another group's may follow it.
    pub(crate) fn end_callback(&mut self, id: GroupId, until: Time) {
        if self.callback.is_some_and(|(other, _)| other == id) {
            self.callback = Some((id, until));
        }
    }

    /// Records that a group has started a snapshot that the application requested.
    pub(crate) fn bypass(&mut self, id: GroupId) {
        if self.requested.last() != Some(&id) {
            self.requested.push(id);
        }
    }

    /// Gives an available permit to a group that has started a snapshot.
    pub(crate) fn acquire(&mut self, id: GroupId) {
        self.holders.retain(|&holder| holder != id);
        self.holders.push(id);
    }

    /// Queues a group. If it already has a ticket, it keeps the better of the two positions.
    pub(crate) fn enqueue(&mut self, now: Time, id: GroupId, urgency: Urgency, ticket: &mut Option<Ticket>) {
        let new = (urgency as u8, now, id);
        if ticket.is_none_or(|old| new < old) {
            self.dequeue(ticket);
            self.waiting.insert(*ticket.insert(new));
        }
    }

    /// Removes a group from the queue, if it is waiting.
    pub(crate) fn dequeue(&mut self, ticket: &mut Option<Ticket>) {
        if let Some(ticket) = ticket.take() {
            self.waiting.remove(&ticket);
        }
    }

    /// When [`reassign`] must next be called, even if no event occurs.
    pub(crate) fn deadline(&self) -> Time {
        if self.waiting.is_empty() { Time::NEVER } else { self.checked_at + CHECK_INTERVAL }
    }

    /// Removes the first group from the queue if a permit is available for it.
    pub(super) fn next(&mut self) -> Option<(GroupId, Urgency)> {
        let &(rank, _, id) = self.waiting.first()?;
        let urgency = if rank == Urgency::Urgent as u8 { Urgency::Urgent } else { Urgency::Routine };
        self.is_available(urgency).then(|| self.waiting.pop_first()).map(|_| (id, urgency))
    }

    /// Takes back the permits of the groups that are no longer taking a snapshot.
    pub(super) fn reclaim(&mut self, now: Time, is_running: impl Fn(GroupId) -> bool) {
        self.checked_at = now;
        self.holders.retain(|&id| is_running(id));
        while self.requested.last().is_some_and(|&id| !is_running(id)) {
            self.requested.pop();
        }
    }
}
