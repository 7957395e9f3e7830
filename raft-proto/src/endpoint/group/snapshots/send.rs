//! Sends snapshots to peers that need entries which are no longer in the log. Each transfer uses a dedicated
//! connection, and sends the file in chunks, subject to a flow control window and a rate limit.

use std::collections::{BTreeMap, VecDeque};
use std::num::NonZeroU64;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use super::Snapshots;
use super::window::Window;
use crate::endpoint::context::Context;
use crate::endpoint::event::ConnectionId;
use crate::endpoint::event_throttle::Topic;
use crate::endpoint::log::ReadPurpose;
use crate::raft::{FOR_REPAIR, SNAPSHOT_STALL_TIMEOUTS};
use crate::transport::{PeerMessage, Purpose, SnapshotRefusal};
use crate::types::{ServerId, SnapshotMeta, Term, Time};

/// Size of a snapshot chunk on the wire, in bytes, chosen to fit in a frame.
const CHUNK_BYTES: usize = 124 << 10;

/// Maximum size of a single read from the file, in bytes.
const READ_BYTES: usize = 4 * CHUNK_BYTES;

/// Maximum size of a single read when a rate limit is set. It is smaller so that a slow transfer still shows frequent
/// progress.
const LIMITED_READ_BYTES: usize = 64 << 10;

/// Maximum number of groups that send a snapshot to the same peer concurrently. Other groups wait, because each
/// transfer needs a connection and the peer accepts only a limited number.
const MAX_TRANSFERS_PER_PEER: usize = 8;

/// The outgoing snapshot transfers of a group.
#[derive(Debug, Default)]
pub(super) struct Sending {
    streams: BTreeMap<ServerId, Stream>,
}

/// A snapshot transfer to one peer.
#[derive(Debug)]
struct Stream {
    connection: ConnectionId,
    /// Assigned by Raft and echoed by the receiver.
    number: u64,
    term: Term,
    meta: SnapshotMeta,
    /// When the snapshot was offered.
    offered_at: Time,
    /// `None` until the receiver has reported where to start.
    window: Option<Window>,
    /// When to next check whether Raft is still sending this snapshot. Without this check, a lost response would keep
    /// the connection open forever.
    check_at: Time,
    /// The earliest time at which the rate limit allows the next chunk.
    next_at: Time,
    /// The next byte to read.
    offset: u64,
    /// The ranges that remain to be sent: the whole file, unless the receiver requested specific parts.
    wanted: VecDeque<Range<u64>>,
    /// The number of bytes that the receiver has stored.
    stored: u64,
    is_reading: bool,
    /// The offset up to which both the window and the connection have capacity.
    limit: u64,
}

impl Stream {
    /// Whether the next chunk can be read, ignoring the rate limit.
    fn is_ready(&self) -> bool {
        !self.is_reading && !self.wanted.is_empty() && self.offset < self.limit.min(self.meta.file_bytes)
    }

    /// Advances to the first byte at or after `offset` that the receiver wants.
    fn seek(&mut self, offset: u64) {
        while self.wanted.pop_front_if(|range| range.end <= range.start.max(offset)).is_some() {}
        self.offset =
            self.wanted.front().map_or(offset, |range| range.start.clamp(offset, self.meta.file_bytes.max(offset)));
    }
}

impl Snapshots {
    /// Opens a connection to send a snapshot to a peer.
    pub(crate) fn send_to(&mut self, cx: &mut Context<'_>, to: ServerId, number: u64) {
        // If the peer did not respond to the last offer, its group may not be running. Let other groups send their
        // snapshots first.
        let was_unanswered = self.sending.streams.get(&to).is_some_and(|stream| stream.window.is_none());
        self.sending.close(cx, to);
        if was_unanswered || cx.peers.snapshots_to(to) >= MAX_TRANSFERS_PER_PEER {
            return self.sending.failed(cx, to);
        }

        let meta = self.choose_for(cx, to);
        if meta.is_none() {
            cx.common.run(|raft| raft.note_no_snapshot(cx.now));
        }
        let term = cx.common.raft().map(|raft| raft.hard_state().term);
        // Only the connection for messages has a backoff. Without it, each group would keep dialing a peer that is
        // down. That connection can appear to be open for some time after the peer's machine has failed.
        let is_heard = cx.peers.heard_within(cx.now, cx.settings.election_timeout).contains(&to);
        let address = cx.peers.peer(to).filter(|_| is_heard).and(cx.peers.address_of(to));
        let (Some(meta), Some(address), Some(term)) = (meta, address, term) else {
            return self.sending.failed(cx, to);
        };

        let connection = cx.peers.dial(cx.now, Some(to), address, Purpose::Snapshot, cx.effects);
        let stream = Stream {
            connection,
            number,
            term,
            wanted: std::iter::once(0..meta.file_bytes).collect(),
            meta,
            offered_at: cx.now,
            window: None,
            check_at: cx.now + progress_timeout(cx),
            next_at: cx.now,
            offset: 0,
            stored: 0,
            is_reading: false,
            limit: 0,
        };
        self.sending.streams.insert(to, stream);
    }

    /// Sends a snapshot to replace entries that the peer already has, either because they are corrupt or because the
    /// peer is a witness. This server does not have to be the leader.
    pub(crate) fn send_for_repair(&mut self, cx: &mut Context<'_>, to: ServerId) {
        if !self.sending.streams.contains_key(&to) {
            self.send_to(cx, to, FOR_REPAIR);
        }
    }

    /// Offers the snapshot once its connection is open.
    pub(crate) fn on_connected(&mut self, cx: &mut Context<'_>, connection: ConnectionId) {
        let Some(bootstrapped) = cx.common.active() else { return };
        let (lineage, bootstrap_entry) = (bootstrapped.lineage, bootstrapped.bootstrap_entry.clone());
        let Some(stream) = self.sending.streams.values_mut().find(|stream| stream.connection == connection) else {
            return;
        };
        stream.offered_at = cx.now;
        let (term, number, meta) = (stream.term, stream.number, stream.meta.clone());
        cx.send_on(connection, &PeerMessage::Lineage(lineage));
        cx.send_on(connection, &PeerMessage::SnapshotStart { term, number, meta, bootstrap_entry });
    }

    /// Handles the receiver's report of how many bytes it has stored.
    pub(crate) fn on_receiver_progress(
        &mut self,
        cx: &mut Context<'_>,
        from: ServerId,
        number: u64,
        stored: u64,
        is_installed: bool,
    ) {
        let stream = self.sending.streams.get_mut(&from).filter(|stream| stream.number == number);
        let Some(stream) = stream else { return };

        let file_bytes = stream.meta.file_bytes;
        if stream.window.is_none() {
            stream.seek(stored.min(file_bytes));
        }
        stream.stored = stream.stored.max(stored.min(file_bytes));

        let window = stream.window.get_or_insert(Window::new(cx.now, cx.now.since(stream.offered_at), stream.stored));
        // Queued chunks may fill half of the connection's buffer, and one read may add another quarter. Bytes that the
        // receiver has stored have left the buffer.
        let sent = stream.offset.saturating_sub(cx.peers.pending_on(stream.connection) as u64).max(stream.stored);
        stream.limit = window.advance(cx.now, stream.stored).min(sent + cx.settings.connection_bytes as u64 / 2);

        stream.check_at = cx.now + progress_timeout(cx);
        self.retained.note_stored(cx.now, from, stored);
        cx.common.run(|raft| raft.snapshot_progressed(cx.now, from));

        if is_installed {
            cx.common.run(|raft| raft.snapshot_ended(cx.now, from));
            self.sending.close(cx, from);
        } else {
            self.sending.read_next(cx, from);
        }
    }

    /// Handles the receiver's request for the next byte ranges.
    pub(crate) fn on_wanted(&mut self, cx: &mut Context<'_>, from: ServerId, number: u64, ranges: Vec<Range<u64>>) {
        let stream = self.sending.streams.get_mut(&from).filter(|stream| stream.number == number);
        let Some(stream) = stream else { return };
        stream.wanted = ranges.into();
        stream.seek(stream.offset);
        self.sending.read_next(cx, from);
    }

    /// Handles the receiver's rejection of the snapshot.
    pub(crate) fn on_receiver_refusal(
        &mut self,
        cx: &mut Context<'_>,
        from: ServerId,
        number: u64,
        reason: SnapshotRefusal,
    ) {
        // The stream may already be gone, because its connection can close before this message arrives. The next
        // transfer sends the latest snapshot from the start.
        self.retained.forget(from);
        if reason == SnapshotRefusal::Damaged {
            cx.log.storage.check_snapshot(cx.common.id);
        }

        if self.sending.streams.get(&from).is_some_and(|stream| stream.number == number) {
            cx.warn_about(
                from,
                Topic::Snapshot(cx.id()),
                format_args!("server {from} rejected a snapshot: {reason:?}"),
            );
            self.sending.failed(cx, from);
        }
    }

    /// Called when the receiver reconnects. Its last response may have been lost, so the snapshot is offered again.
    pub(crate) fn on_receiver_redialed(&mut self, cx: &mut Context<'_>, from: ServerId) {
        self.sending.failed(cx, from);
    }

    /// Whether a snapshot is being sent to this peer.
    pub(crate) fn is_sent_to(&self, peer: ServerId) -> bool {
        self.sending.streams.contains_key(&peer)
    }

    /// Sends chunks that were read from disk. `bytes` is `None` if the read failed.
    pub(crate) fn on_chunk_read(
        &mut self,
        cx: &mut Context<'_>,
        to: ServerId,
        number: u64,
        offset: u64,
        bytes: Option<Bytes>,
    ) {
        let stream = self.sending.streams.get_mut(&to).filter(|stream| stream.number == number);
        let Some(stream) = stream else { return };
        stream.is_reading = false;

        let Some(bytes) = bytes.filter(|bytes| !bytes.is_empty()) else {
            self.retained.forget(to);
            cx.log.storage.check_snapshot(cx.common.id);
            return self.sending.failed(cx, to);
        };
        if stream.offset != offset {
            return self.sending.failed(cx, to);
        }

        stream.seek(offset + bytes.len() as u64);
        let (connection, position) = (stream.connection, stream.meta.position);
        let is_sent = bytes.chunks(CHUNK_BYTES).zip((offset..).step_by(CHUNK_BYTES)).all(|(chunk, offset)| {
            let (crc, bytes) = (crc32c::crc32c(chunk), bytes.slice_ref(chunk));
            cx.send_on(connection, &PeerMessage::SnapshotChunk { position, offset, crc, bytes })
        });
        if is_sent {
            self.sending.read_next(cx, to);
        } else {
            self.sending.failed(cx, to);
        }
    }
}

/// How long a transfer may go without making progress.
fn progress_timeout(cx: &Context<'_>) -> Duration {
    cx.settings.election_timeout * SNAPSHOT_STALL_TIMEOUTS
}

impl Sending {
    pub(super) fn is_in_progress(&self) -> bool {
        !self.streams.is_empty()
    }

    /// The next time at which the rate limit allows a chunk, or a transfer must be checked to see whether it is still
    /// needed.
    pub(super) fn deadline(&self) -> Time {
        let next =
            |stream: &Stream| if stream.is_ready() { stream.next_at.min(stream.check_at) } else { stream.check_at };
        self.streams.values().map(next).min().unwrap_or(Time::NEVER)
    }

    /// Reads the chunks that the rate limit now allows, and closes the connections of transfers that Raft has
    /// abandoned.
    pub(super) fn tick(&mut self, cx: &mut Context<'_>) {
        let mut unneeded = Vec::new();
        for (&to, stream) in self.streams.iter_mut().filter(|(_, stream)| cx.now >= stream.check_at) {
            stream.check_at = cx.now + progress_timeout(cx);
            if !cx.common.raft().is_some_and(|raft| raft.is_sending_snapshot(to)) {
                unneeded.push(to);
            }
        }
        for to in unneeded {
            self.close(cx, to);
        }

        let is_due = |stream: &Stream| stream.is_ready() && cx.now >= stream.next_at;
        let due: Vec<_> = self.streams.iter().filter(|(_, stream)| is_due(stream)).map(|(&to, _)| to).collect();
        for to in due {
            self.read_next(cx, to);
        }
    }

    /// Reads the next chunk for a peer, if the window and the rate limit allow it.
    fn read_next(&mut self, cx: &mut Context<'_>, to: ServerId) {
        let stream = self.streams.get_mut(&to).filter(|stream| stream.is_ready() && cx.now >= stream.next_at);
        let Some(stream) = stream else { return };
        stream.is_reading = true;

        let wanted_bytes = stream.wanted[0].end - stream.offset;
        let mut length = wanted_bytes.min(READ_BYTES.min(cx.settings.connection_bytes / 4) as u64) as usize;
        if let Some(rate) = NonZeroU64::new(cx.settings.snapshot_bytes_per_second) {
            length = length.min(LIMITED_READ_BYTES);
            let nanos = length as u64 * 1_000_000_000 / rate;
            stream.next_at = stream.next_at.max(cx.now) + Duration::from_nanos(nanos);
        }

        let purpose = ReadPurpose::SendSnapshot(to, stream.number);
        cx.log.read_snapshot(purpose, cx.common.id, &stream.meta, stream.offset, length);
    }

    pub(super) fn uses(&self, connection: ConnectionId) -> bool {
        self.streams.values().any(|stream| stream.connection == connection)
    }

    pub(super) fn on_closed(&mut self, cx: &mut Context<'_>, connection: ConnectionId) {
        let streams = self.streams.iter().filter(|(_, stream)| stream.connection == connection);
        let peers: Vec<_> = streams.map(|(&to, _)| to).collect();
        for to in peers {
            self.failed(cx, to);
        }
    }

    /// Aborts the transfer to a peer. Raft will retry it.
    fn failed(&mut self, cx: &mut Context<'_>, to: ServerId) {
        self.close(cx, to);
        cx.common.run(|raft| raft.snapshot_ended(cx.now, to));
    }

    fn close(&mut self, cx: &mut Context<'_>, to: ServerId) {
        if let Some(stream) = self.streams.remove(&to) {
            cx.close(stream.connection);
        }
    }

    pub(super) fn end(&mut self, cx: &mut Context<'_>) {
        for stream in std::mem::take(&mut self.streams).into_values() {
            cx.close(stream.connection);
        }
    }
}
