//! Receives a snapshot from a leader. The file arrives in chunks, and then replaces the log and the state machine's
//! state.
//!
//! If the connection closes, the partial snapshot stays in a temporary file. The next stream of the same snapshot
//! resumes from there, even after a restart. On a full disk, the partial file is kept only while the log needs it and
//! no vote is waiting for space.
//!
//! If the snapshot contains application files, this server may already have most of their blocks. In that case, it
//! requests only the missing blocks.
//!
//! A sender that loses leadership continues sending, which is safe because a snapshot contains only committed entries.
//! The next leader has a different file, which would have to be transferred from the start. By the same safety
//! argument, any member may send a snapshot for a repair.

use std::time::Duration;

use bytes::Bytes;

use super::Snapshots;
use crate::endpoint::context::Context;
use crate::endpoint::event::ConnectionId;
use crate::endpoint::event_throttle::Topic;
use crate::endpoint::peers::validation::check_received;
use crate::raft::{FOR_REPAIR, Offer};
use crate::storage::{SnapshotError, SnapshotOrigin};
use crate::transport::{PeerMessage, SnapshotRefusal};
use crate::types::{Entry, FileName, Index, Position, ServerId, SnapshotMeta, Term, Time};

/// A stream that takes longer than this per byte (less than 500 kB/s) yields to another server's stream.
const SLOW_BYTE: Duration = Duration::from_micros(2);

/// The first message of a snapshot stream.
#[derive(Debug)]
pub(crate) struct Start {
    pub(crate) term: Term,
    pub(crate) number: u64,
    pub(crate) meta: SnapshotMeta,
}

/// An incoming snapshot stream.
#[derive(Debug)]
struct Stream {
    from: ServerId,
    connection: ConnectionId,
    start: Start,
    /// The time up to which the stream has sustained the rate set by [`SLOW_BYTE`].
    moved_at: Time,
    /// The end of the last range that the sender was asked for; `None` before the first request.
    asked_through: Option<u64>,
}

/// The state of a snapshot that is being received or installed.
#[derive(Debug, Default)]
pub(super) struct Receiving {
    stream: Option<Stream>,
    /// The metadata, bootstrap entry and file of a snapshot that completed only after its stream had closed. The next
    /// stream of the same snapshot does not need to transfer any data.
    complete: Option<(SnapshotMeta, Entry, FileName)>,
    /// The complete file, held until the snapshot's record is durable.
    installing: Option<(FileName, Stream)>,
    /// Whether any stream has begun since the server last started.
    has_received: bool,
}

impl Stream {
    /// Whether this stream takes precedence over another server's offer. It does if it is making progress and the other
    /// server's log can continue from its snapshot.
    fn outranks(&self, cx: &Context<'_>, from: ServerId, position: Position) -> bool {
        let moves = cx.now.since(self.moved_at) < cx.settings.election_timeout;
        moves && self.from != from && self.start.meta.position.index >= position.index
    }

    /// If only parts of the file are needed, requests the next ranges once all previously requested ranges have
    /// arrived.
    fn ask(&mut self, cx: &mut Context<'_>) {
        let (id, storage) = (cx.id(), &cx.log.storage);
        if storage.received_bytes(id, &self.start.meta) < self.asked_through {
            return;
        }
        // Send the first request even if it is empty, because the sender would otherwise send the whole file.
        let ranges = storage.wanted_ranges(id).filter(|ranges| !ranges.is_empty() || self.asked_through.is_none());
        if let Some(ranges) = ranges {
            self.asked_through = Some(ranges.last().map_or(0, |last| last.end));
            cx.send(self.from, &PeerMessage::SnapshotWanted { number: self.start.number, ranges });
        }
    }

    /// Reports to the sender how many bytes have been written.
    fn report(&self, cx: &mut Context<'_>, written_bytes: u64, is_installed: bool) {
        let Start { term, number, ref meta } = self.start;
        let position = meta.position;
        let progress = PeerMessage::SnapshotProgress { term, number, position, written_bytes, is_installed };
        cx.send(self.from, &progress);
    }
}

impl Snapshots {
    /// Handles a leader's snapshot offer.
    pub(crate) fn on_start(&mut self, cx: &mut Context<'_>, from: ServerId, connection: ConnectionId, start: Start) {
        // The application may still be reading the previous snapshot file, which must be kept until it finishes.
        if self.receiving.is_installing() || cx.common.machine.is_restoring {
            return cx.close(connection);
        }

        let versions = start.meta.configuration.versions;
        let is_known = cx.program().check(versions).map_err(|reason| cx.note_outdated(from, &reason)).is_ok();
        if !is_known || !cx.log.storage.allow_format(versions.format) {
            return cx.close(connection);
        }

        let (id, now, position) = (cx.id(), cx.now, start.meta.position);
        let offer = cx.common.run(|raft| raft.snapshot_offered(now, from, start.term, start.number, position));
        if offer != Some(Offer::Wanted) {
            cx.counts.rare.snapshots_unwanted += 1;
            return cx.close(connection);
        }
        if self.receiving.stream.as_ref().is_some_and(|stream| stream.outranks(cx, from, position)) {
            return cx.close(connection);
        }

        // A leader sends only one snapshot per group at a time.
        let older = self.receiving.stream.take().filter(|stream| stream.connection != connection);
        if let Some(older) = older {
            cx.close(older.connection);
        }

        let complete = self.receiving.complete.take();
        let complete = complete.filter(|(meta, ..)| *meta == start.meta && cx.log.storage.holds_snapshot(id, meta));
        if let Some((meta, bootstrap_entry, file)) = complete {
            cx.counts.rare.snapshots_kept += 1;
            let stream = Stream { from, connection, start, moved_at: now, asked_through: None };
            stream.report(cx, meta.file_bytes, false);
            self.receiving.stream = Some(stream);
            return self.on_received(cx, meta, &bootstrap_entry, file);
        }

        let storage = &mut cx.log.storage;
        if storage.received_bytes(id, &start.meta).is_none() {
            storage.abort_snapshot(id, SnapshotOrigin::Peer);
            storage.begin_receive(id, start.meta.clone());
        }

        let stored = storage.received_bytes(id, &start.meta).unwrap_or(0);
        let has_received = std::mem::replace(&mut self.receiving.has_received, true);
        cx.counts.rare.snapshots_resumed += u64::from(stored > 0);
        cx.counts.rare.snapshots_resumed_after_restart += u64::from(stored > 0 && !has_received);

        let mut stream = Stream { from, connection, start, moved_at: now, asked_through: None };
        stream.ask(cx);
        stream.report(cx, stored, false);
        self.receiving.stream = Some(stream);
    }

    /// Handles a chunk of the snapshot file.
    pub(crate) fn on_chunk_received(
        &mut self,
        cx: &mut Context<'_>,
        connection: ConnectionId,
        (position, offset, crc): (Position, u64, u32),
        bytes: Bytes,
    ) {
        let Some(stream) = &mut self.receiving.stream else { return };
        let is_expected = stream.connection == connection && stream.start.meta.position == position;
        if !is_expected {
            return;
        }

        stream.moved_at = cx.now.min(stream.moved_at + SLOW_BYTE * bytes.len() as u32);
        match cx.log.storage.receive_chunk(cx.common.id, offset, bytes, crc) {
            Ok(()) => {}
            Err(SnapshotError::Behind { .. }) => self.receiving.refuse(cx, SnapshotRefusal::NoCapacity),
            Err(_) => self.receiving.refuse(cx, SnapshotRefusal::OutOfOrder),
        }
    }

    /// Called when the file is complete and verified.
    pub(crate) fn on_received(
        &mut self,
        cx: &mut Context<'_>,
        meta: SnapshotMeta,
        bootstrap_entry: &Entry,
        file: FileName,
    ) {
        let Some(stream) = self.receiving.stream.take() else {
            self.receiving.complete = Some((meta, bootstrap_entry.clone(), file));
            return;
        };

        // The lineage in the file is not compared, because recovery from quorum loss keeps earlier snapshots. The
        // leader already announced its current lineage on the connection.
        let is_own = cx.common.active().is_some_and(|bootstrapped| bootstrapped.bootstrap_entry == *bootstrap_entry);
        if !is_own || stream.start.meta.position != meta.position {
            return;
        }

        let (now, from, &Start { term, number, .. }) = (cx.now, stream.from, &stream.start);
        let checked = cx.common.raft().map(|raft| check_received(raft, from, (term, number), meta.position));
        if let Some(Err(violation)) = checked {
            let text = &format!("cannot install the snapshot from server {from}: {violation}");
            return cx.warn_about(from, Topic::Snapshot(cx.id()), text);
        }

        self.last_bytes = meta.file_bytes;
        if cx.common.run(|raft| raft.install_snapshot(now, from, term, number, meta)) == Some(true) {
            // The snapshot supersedes the entries already delivered to the state machine.
            cx.common.machine.is_restoring = !cx.settings.is_witness;
            cx.counts.rare.snapshots_for_repair += u64::from(number == FOR_REPAIR);
            self.receiving.installing = Some((file, stream));
        } else {
            stream.report(cx, stream.start.meta.file_bytes, true);
            if cx.settings.is_witness {
                // A newer log start has superseded the file. Compact now, because the next log start may not come for a
                // long time.
                self.compact_all(cx);
            }
        }
    }

    /// If the disk is full, discards a partial snapshot whose stream has closed. Call this only when no further stream
    /// is expected.
    pub(crate) fn free_part(&self, cx: &mut Context<'_>) {
        if self.receiving.stream.is_none() && !cx.log.storage.has_capacity() {
            cx.log.storage.drop_outdated(cx.common.id, Index::MAX);
        }
    }

    /// Called when the record of an installed snapshot is durable. Restores the state machine from the snapshot, unless
    /// this server is a witness.
    pub(crate) fn restore(&mut self, cx: &mut Context<'_>, meta: SnapshotMeta) {
        let (group, index) = (cx.id(), meta.position.index);
        cx.log.storage.compact(group, index, &[]);
        self.recorded = index;
        self.retained.stop_checking();
        self.receiving.end_if_dropped(cx, index);
        if let Some(file) = self.first_file.take() {
            return cx.effects.push(cx.common.machine.restore(group, file, meta));
        }

        let Some((file, stream)) = self.receiving.installing.take() else { return };
        if !cx.settings.is_witness {
            cx.effects.push(cx.common.machine.restore(group, file, meta));
        }
        stream.report(cx, stream.start.meta.file_bytes, true);
    }
}

impl Receiving {
    pub(super) fn is_installing(&self) -> bool {
        self.installing.is_some()
    }

    pub(super) fn sender(&self) -> Option<ServerId> {
        self.stream.as_ref().map(|stream| stream.from)
    }

    pub(super) fn on_progress(&mut self, cx: &mut Context<'_>, file_bytes: u64) {
        if let Some(stream) = &mut self.stream {
            stream.ask(cx);
            stream.report(cx, file_bytes, false);
        }
    }

    /// Called when the file could not be stored. Corrupt bytes may originate on the sender's disk, so the sender is
    /// asked to verify its own file.
    pub(super) fn failed(&mut self, cx: &mut Context<'_>, error: &SnapshotError) {
        let Some(from) = self.sender() else { return };
        let (reason, advice) = match error {
            SnapshotError::Damaged { .. } => (
                SnapshotRefusal::Damaged,
                "The sender will verify its file. If it does not report corruption, check this disk",
            ),
            SnapshotError::Undecodable { .. } => (SnapshotRefusal::Damaged, "Upgrade this server"),
            _ => (SnapshotRefusal::NoCapacity, "Check this disk"),
        };
        let text = &format!("cannot store the snapshot from server {from}: {error}. {advice}");
        cx.warn_about(from, Topic::Snapshot(cx.id()), text);
        self.refuse(cx, reason);
    }

    /// Rejects the rest of the snapshot.
    fn refuse(&mut self, cx: &mut Context<'_>, reason: SnapshotRefusal) {
        let Some(Stream { from, connection, start, .. }) = self.stream.take() else { return };
        let Start { term, number, meta } = start;
        cx.send(from, &PeerMessage::SnapshotRefused { term, number, position: meta.position, reason });
        cx.close(connection);
    }

    pub(super) fn uses(&self, connection: ConnectionId) -> bool {
        self.stream.as_ref().is_some_and(|stream| stream.connection == connection)
    }

    pub(super) fn on_closed(&mut self, connection: ConnectionId) {
        self.stream.take_if(|stream| stream.connection == connection);
    }

    /// Closes the stream if storage has discarded its partial snapshot as outdated.
    pub(super) fn end_if_dropped(&mut self, cx: &mut Context<'_>, recorded: Index) {
        let (id, storage) = (cx.id(), &cx.log.storage);
        let is_dropped =
            |meta: &SnapshotMeta| meta.position.index <= recorded && storage.received_bytes(id, meta).is_none();
        if self.stream.as_ref().is_some_and(|stream| is_dropped(&stream.start.meta)) {
            self.end(cx);
        }
    }

    pub(super) fn end(&mut self, cx: &mut Context<'_>) {
        if let Some(stream) = self.stream.take() {
            cx.close(stream.connection);
        }
    }
}
