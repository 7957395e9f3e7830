//! The outgoing messages for one connection, held in two queues that share a memory budget.
//!
//! Heartbeats, votes and replies use the priority queue and are released immediately, with the heartbeats of all groups
//! sharing one frame. Entries and snapshots use the bulk queue, which releases a frame only while the backlog of
//! released but unsent bytes is small.
//!
//! Nothing can overtake a released frame, so a heartbeat is delayed by at most [`RELEASE_BELOW_BYTES`] plus one frame,
//! no matter how much is queued. On a slow link, where even that would take too long, it is delayed by only a frame or
//! two.

use std::collections::VecDeque;

use super::fragment::Fragmenter;
use super::frame::{Frame, HEADER_BYTES, MAX_FRAME_BYTES};
use super::heartbeats::{ALL_GROUPS, HeartbeatReplyRow, HeartbeatRow, MAX_ROWS, ROW_BYTES};
use super::message::{Encoded, PeerMessage};
use crate::types::{GroupId, Message, Trim};

/// Bulk frames are released only while the number of released but unsent bytes is below this threshold.
pub(super) const RELEASE_BELOW_BYTES: usize = 256 << 10;

/// The lower threshold used after a partial write, which indicates that the link cannot keep up with this server.
const RELEASE_BELOW_ON_SLOW_LINKS: usize = 64 << 10;

/// Extra capacity for the priority queue once the bulk queue has exhausted the budget, in bytes.
pub(super) const PRIORITY_RESERVE_BYTES: usize = 64 << 10;

/// Overhead charged to the budget for each queued frame, in bytes.
const QUEUED_OVERHEAD_BYTES: usize = 128;

pub(super) struct Outbox {
    priority: VecDeque<Frame>,
    /// Heartbeats, which are sent as a batch after the priority frames.
    gathered: HeartbeatBatch,
    bulk: VecDeque<Bulk>,
    /// The cost of everything queued and not released.
    queued_bytes: usize,
    /// Bytes released and not sent.
    unsent_bytes: usize,
    /// Bulk frames are released while fewer bytes than this are unsent.
    release_below: usize,
    /// The budget for queued and unsent bytes combined.
    limit_bytes: usize,
    /// The cost of a message that exceeds the whole budget. Reset once the pending bytes fit in the budget again.
    oversize_bytes: usize,
    /// The number of messages that have been fragmented on this connection.
    fragmented: u64,
}

enum Bulk {
    Frame(Frame),
    Fragments(Fragmenter),
}

impl Outbox {
    pub(super) fn new(limit_bytes: usize) -> Self {
        Self {
            priority: VecDeque::new(),
            gathered: HeartbeatBatch::default(),
            bulk: VecDeque::new(),
            queued_bytes: 0,
            unsent_bytes: 0,
            release_below: RELEASE_BELOW_BYTES,
            limit_bytes,
            oversize_bytes: 0,
            fragmented: 0,
        }
    }

    /// Changes the budget. If the pending bytes exceed the new budget, the reserve remains available on top of them.
    pub(super) fn set_limit(&mut self, limit_bytes: usize) {
        self.oversize_bytes = self.oversize_bytes.max(self.pending_bytes().min(self.limit_bytes));
        self.limit_bytes = limit_bytes;
    }

    /// Bytes that are queued, or released and not known to be sent.
    pub(super) fn pending_bytes(&self) -> usize {
        self.queued_bytes + self.unsent_bytes
    }

    /// Bytes that are released and not known to be sent.
    pub(super) fn unsent_bytes(&self) -> usize {
        self.unsent_bytes
    }

    /// How many more bytes of entries should be queued now. Entries can use half of the budget. The other half is for
    /// messages that cannot wait in a log.
    pub(super) fn capacity_for_entries(&self) -> usize {
        (self.limit_bytes / 2).saturating_sub(self.pending_bytes())
    }

    /// Whether a message of any length is accepted now.
    pub(super) fn is_idle(&self) -> bool {
        self.bulk.is_empty() && self.unsent_bytes == 0
    }

    /// Whether a frame of this cost fits in the budget plus the reserve. The reserve remains available even while an
    /// oversized message is pending.
    fn has_reserve(&self, cost_bytes: usize) -> bool {
        self.pending_bytes() + cost_bytes <= self.limit_bytes.max(self.oversize_bytes) + PRIORITY_RESERVE_BYTES
    }

    /// Queues a small frame ahead of the bulk queue. Returns `false` and drops it if even the reserve is used up.
    pub(super) fn push_priority(&mut self, frame: Frame) -> bool {
        let cost = frame.len() + QUEUED_OVERHEAD_BYTES;
        if !self.has_reserve(cost) {
            return false;
        }
        self.queued_bytes += cost;
        self.priority.push_back(frame);
        true
    }

    /// Queues a heartbeat or heartbeat reply to be batched with those of other groups. Like [`Outbox::push_priority`],
    /// returns `false` if the reserve is exhausted.
    pub(super) fn gather(&mut self, group: GroupId, message: &Message) -> bool {
        let cost = self.gathered.cost_bytes(message);
        if !self.has_reserve(cost) {
            return false;
        }
        self.queued_bytes += cost;
        self.gathered.push(group, message);
        true
    }

    /// Adds a message of any size to the bulk queue. Drops it and returns `false` if the budget is exhausted.
    ///
    /// A message that exceeds the whole budget could otherwise never be sent, so it is accepted, but only if nothing
    /// else is pending.
    pub(super) fn push_bulk(&mut self, group: GroupId, encoded: Encoded) -> bool {
        let cost = encoded.frame_bytes() + QUEUED_OVERHEAD_BYTES;
        if self.pending_bytes() + cost > self.limit_bytes && !self.is_idle() {
            return false;
        }

        if cost > self.limit_bytes {
            self.oversize_bytes = cost;
        }
        self.queued_bytes += cost;
        self.bulk.push_back(if encoded.frame_bytes() <= MAX_FRAME_BYTES {
            Bulk::Frame(encoded.into_frame(group))
        } else {
            self.fragmented += 1;
            Bulk::Fragments(Fragmenter::new(encoded, group, self.fragmented - 1))
        });
        true
    }

    /// Releases the next frame, if one can be sent now.
    pub(super) fn next_frame(&mut self) -> Option<Frame> {
        let frame = if let Some(frame) = self.priority.pop_front() {
            self.queued_bytes -= frame.len() + QUEUED_OVERHEAD_BYTES;
            frame
        } else if let Some((frame, cost)) = self.gathered.next_frame() {
            self.queued_bytes -= cost;
            frame
        } else if self.unsent_bytes < self.release_below && !self.bulk.is_empty() {
            self.next_bulk()?
        } else {
            self.priority.trim();
            self.bulk.trim();
            return None;
        };

        self.unsent_bytes += frame.len();
        Some(frame)
    }

    fn next_bulk(&mut self) -> Option<Frame> {
        let (frame, cost) = match self.bulk.pop_front()? {
            Bulk::Frame(frame) => {
                let cost = frame.len() + QUEUED_OVERHEAD_BYTES;
                (frame, cost)
            }
            Bulk::Fragments(mut fragmenter) => {
                let before = fragmenter.remaining_bytes();
                let frame = fragmenter.next_frame().expect("a queued fragmenter has at least one fragment left");
                let after = fragmenter.remaining_bytes();
                let overhead = if after == 0 { HEADER_BYTES + QUEUED_OVERHEAD_BYTES } else { 0 };
                if after > 0 {
                    self.bulk.push_front(Bulk::Fragments(fragmenter));
                }
                (frame, before - after + overhead)
            }
        };

        self.queued_bytes -= cost;
        Some(frame)
    }

    /// Records that `bytes` released bytes have been sent.
    pub(super) fn sent(&mut self, bytes: usize) {
        assert!(
            bytes <= self.unsent_bytes,
            "{bytes} bytes reported as sent, but only {} were released",
            self.unsent_bytes
        );
        self.unsent_bytes -= bytes;
        self.release_below = match self.unsent_bytes {
            0 => RELEASE_BELOW_BYTES.min(self.release_below * 2),
            _ => RELEASE_BELOW_ON_SLOW_LINKS,
        };
        if self.pending_bytes() <= self.limit_bytes {
            self.oversize_bytes = 0;
        }
    }
}

/// Encodes any message as a frame for `group`, for tests that simulate a faulty peer. The message must fit in one
/// frame.
pub fn frame_of(group: GroupId, message: &PeerMessage) -> Frame {
    let mut gathered = HeartbeatBatch::default();
    if let PeerMessage::Raft(beat) = message
        && HeartbeatBatch::is_for(message)
    {
        gathered.push(group, beat);
    }
    gathered.next_frame().map_or_else(|| message.encode().into_frame(group), |(frame, _)| frame)
}

/// The budget cost of a heartbeat frame, excluding its rows.
const FRAME_COST_BYTES: usize = HEADER_BYTES + 8 + QUEUED_OVERHEAD_BYTES;

/// Heartbeat rows buffered until the end of the event loop iteration.
#[derive(Default)]
pub(super) struct HeartbeatBatch {
    heartbeats: Vec<HeartbeatRow>,
    replies: Vec<HeartbeatReplyRow>,
}

impl HeartbeatBatch {
    /// Whether a message is sent together with those of other groups.
    pub(super) fn is_for(message: &PeerMessage) -> bool {
        matches!(message, PeerMessage::Raft(Message::Heartbeat { .. } | Message::HeartbeatReply { .. }))
    }

    /// Returns the budget cost of adding `message`, in bytes.
    pub(super) fn cost_bytes(&self, message: &Message) -> usize {
        let rows = match message {
            Message::Heartbeat { .. } => self.heartbeats.len(),
            _ => self.replies.len(),
        };
        if rows.is_multiple_of(MAX_ROWS) { FRAME_COST_BYTES + ROW_BYTES } else { ROW_BYTES }
    }

    /// Adds a message for which [`HeartbeatBatch::is_for`] holds.
    pub(super) fn push(&mut self, group: GroupId, message: &Message) {
        match *message {
            Message::Heartbeat { term, round, commit, log_time, health } => {
                self.heartbeats.push(HeartbeatRow { group, term, round, commit, log_time, health });
            }
            Message::HeartbeatReply { term, round, promise, clock, health } => {
                let promise = u64::try_from(promise.as_nanos()).unwrap_or(u64::MAX);
                self.replies.push(HeartbeatReplyRow { group, term, round, promise, clock, health });
            }
            _ => unreachable!("only heartbeats and their replies are batched"),
        }
    }

    /// The next frame, and its cost.
    pub(super) fn next_frame(&mut self) -> Option<(Frame, usize)> {
        let (message, rows) = if !self.heartbeats.is_empty() {
            let rows: Vec<_> = self.heartbeats.drain(..self.heartbeats.len().min(MAX_ROWS)).collect();
            let count = rows.len();
            (PeerMessage::Heartbeats(rows), count)
        } else if !self.replies.is_empty() {
            let rows: Vec<_> = self.replies.drain(..self.replies.len().min(MAX_ROWS)).collect();
            let count = rows.len();
            (PeerMessage::HeartbeatReplies(rows), count)
        } else {
            self.heartbeats.trim();
            self.replies.trim();
            return None;
        };

        Some((message.encode().into_frame(ALL_GROUPS), FRAME_COST_BYTES + rows * ROW_BYTES))
    }
}
