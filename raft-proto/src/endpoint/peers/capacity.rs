//! Entries leave a leader's log only when the connection to the peer has capacity for them.
//!
//! All groups share one connection to each peer. A group that finds no capacity joins the connection's queue. While
//! groups wait in the queue, no other group may send entries on the connection. When there is capacity again, the groups in
//! the queue send one after another.
//!
//! What a group may send is decided before its Raft instance runs, and is queued on the connection only when Raft's effects
//! are carried out. The capacity that was given away between the two is remembered, so that none is given twice.

use std::collections::{BTreeSet, VecDeque};

use super::{Peers, Stream};
use crate::endpoint::event::ConnectionId;
use crate::raft::Capacity;
use crate::transport::Connection;
use crate::types::{GroupId, ServerId};

/// Groups whose entries wait for capacity on one connection.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// The first one is served next.
    order: VecDeque<GroupId>,
    /// The same groups.
    waiting: BTreeSet<GroupId>,
    /// Capacity that Raft instances were given in this iteration, and that the connection does not count yet, in bytes.
    given_bytes: usize,
    /// The first group found this capacity too small for its next entry. It is asked again only when there is more.
    too_small: Option<Capacity>,
}

/// What the first group in the queue did when it was served.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Served {
    /// It reads entries from the disk.
    pub(crate) is_fetching: bool,
    /// Its next entry is longer than all the capacity.
    pub(crate) is_too_small: bool,
    /// It has more to send.
    pub(crate) waits: bool,
}

impl Queue {
    fn join(&mut self, id: GroupId) {
        if self.waiting.insert(id) {
            self.order.push_back(id);
        }
    }

    /// The first group was served.
    fn leave(&mut self) {
        self.too_small = None;
        if let Some(first) = self.order.pop_front() {
            self.waiting.remove(&first);
        }
    }
}

impl Stream {
    /// What a group may send now.
    fn capacity(&self, id: GroupId) -> Capacity {
        let full = Capacity { bytes: 0, is_idle: false };
        let Some(connection) = &self.connection else { return Capacity::default() };
        if connection.peer().is_none() {
            // What is sent now is lost, and is sent again once the handshake is done.
            return Capacity::default();
        }
        if self.queue.order.front().is_some_and(|first| *first != id) {
            return full;
        }
        let given_bytes = self.queue.given_bytes;
        let bytes = connection.capacity_for_entries().saturating_sub(given_bytes);
        Capacity { bytes, is_idle: given_bytes == 0 && connection.is_idle() }
    }
}

impl Peers {
    /// What a group may send to a peer now.
    pub(crate) fn capacity(&self, to: ServerId, id: GroupId) -> Capacity {
        self.dialled_to(to).map_or_else(Capacity::default, |stream| stream.capacity(id))
    }

    /// A group used some of the capacity that it had. `waits`: it has more to send than the capacity allowed.
    pub(crate) fn note_capacity_used(&mut self, id: GroupId, to: ServerId, used_bytes: usize, waits: bool) {
        let Some(stream) = self.dialled_to_mut(to) else { return };
        stream.queue.given_bytes += used_bytes;
        if waits {
            stream.queue.join(id);
        }
        self.to_count.insert(to);
    }

    /// Everything that Raft instances sent is queued on the connections: from now on these count it. Returns the peers for which
    /// groups wait.
    pub(crate) fn count_capacity_anew(&mut self) -> Vec<ServerId> {
        let mut counted = std::mem::take(&mut self.to_count);
        counted.retain(|&to| {
            let Some(stream) = self.dialled_to_mut(to) else { return false };
            stream.queue.given_bytes = 0;
            !stream.queue.order.is_empty()
        });
        self.to_count = counted;
        self.to_count.iter().copied().collect()
    }

    /// Whether something may follow because bytes were sent on a connection: more of them, or what waits for capacity.
    pub(crate) fn continues(&self, id: ConnectionId) -> bool {
        let waits = |stream: &Stream| {
            let pending_bytes = stream.connection.as_ref().map_or(0, Connection::pending_bytes);
            pending_bytes > 0 || !stream.queue.order.is_empty()
        };
        self.have_changed || self.streams.get(&id).is_some_and(waits)
    }

    /// The group that sends entries to a peer next, and the capacity that it has. `None` if no group waits, or if
    /// the capacity is too small to be useful.
    pub(crate) fn next_in_queue(&self, to: ServerId) -> Option<(GroupId, Capacity)> {
        let stream = self.dialled_to(to)?;
        let &id = stream.queue.order.front()?;
        let capacity = stream.capacity(id);
        // If groups sent whenever there are a few bytes of capacity, their messages would become shorter and shorter.
        let is_worth_it = capacity.is_idle || capacity.bytes >= self.limits.connection_bytes / 4;
        (is_worth_it && stream.queue.too_small != Some(capacity)).then_some((id, capacity))
    }

    /// A group sent entries to a peer that it had read from the disk. If others wait, they follow: the next read of this group
    /// would else begin before they are asked.
    pub(crate) fn sent_from_disk(&mut self, to: ServerId, id: GroupId) {
        let queue = self.dialled_to_mut(to).map(|stream| &mut stream.queue);
        if let Some(queue) = queue.filter(|queue| queue.order.front() == Some(&id)) {
            queue.leave();
            queue.join(id);
        }
    }

    /// The first group has sent what it could. Returns whether the next one may follow.
    pub(crate) fn served(&mut self, to: ServerId, id: GroupId, capacity: Capacity, served: Served) -> bool {
        let Some(stream) = self.dialled_to_mut(to) else { return true };
        stream.queue.too_small = served.is_too_small.then_some(capacity);
        if served.is_fetching || served.is_too_small {
            // It keeps its place: other groups would take the capacity that a long entry needs.
            return false;
        }
        stream.queue.leave();
        if served.waits {
            stream.queue.join(id);
        }
        true
    }
}
