//! This server's own snapshots: the host writes its state piece by piece, between two batches of entries.
//!
//! The host makes the next pieces while the disk writes earlier ones. While the log has work, a long snapshot takes at most
//! half of the disk's time. An empty piece means "not yet": the host is asked again after a delay.

use std::time::Duration;

use bytes::Bytes;

use super::{Snapshots, is_damaged};
use crate::apply::Work;
use crate::endpoint::context::Context;
use crate::endpoint::requests::outcome::{NotApplied, Outcome, RequestId};
use crate::storage::{Record, SnapshotHead, SnapshotOrigin};
use crate::types::{Entry, Index, Lineage, Position, Revision, SnapshotMeta, SnapshotSection, Time};

/// The delay before the next attempt after a failed one.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// So many pieces may wait for the disk.
const MOST_UNWRITTEN: u32 = 4;

/// A snapshot is written for this time. If the log was written meanwhile, too, the snapshot then pauses for as long.
const SLICE: Duration = Duration::from_millis(2);

/// The delay after an empty piece doubles from the first to the second of these. So a pipe from another process is read again
/// soon, and a long wait costs next to nothing.
const NOT_YET: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(100));

/// How far this server's own snapshot is.
#[derive(Debug, Default)]
pub(super) struct Taking {
    writing: Option<Writing>,
    /// The last entry of a snapshot whose file is complete and whose record is not durable yet.
    recording: Option<(Index, Revision)>,
    /// The host was asked for a piece, and has not given it yet. Until then no other snapshot begins, also if this one has
    /// failed: the piece would become a part of the other one.
    is_asked: bool,
    /// Requests that end with it.
    waiting: Vec<RequestId>,
    /// After a failure, the time of the next attempt.
    retry_at: Option<Time>,
}

/// A snapshot that the host writes.
#[derive(Clone, Copy, Debug)]
struct Writing {
    /// The last entry that it covers.
    index: Index,
    /// The host wrote its last piece.
    is_complete: bool,
    /// The pieces that wait for the disk.
    unwritten: u32,
    /// More is written of it than one log write holds. A shorter snapshot is written one piece at a time, and never pauses.
    is_long: bool,
    /// When the present slice of time began or begins, and how many writes the log had made before.
    slice: (Time, u64),
    is_paused: bool,
    /// The last delay after an empty piece; zero if the last piece had bytes.
    delay: Duration,
}

impl Writing {
    /// Whether the next piece is due.
    fn wants_piece(&mut self, cx: &Context<'_>) -> bool {
        // On a full disk, the log waits for the snapshot. And only the last write can be done again when there is space.
        let overlaps = self.is_long && cx.log.storage.has_capacity();
        let (began, log_writes) = self.slice;
        if cx.now >= began + SLICE {
            let pauses = overlaps && !self.is_paused && cx.log.writes() > log_writes;
            self.slice = (if pauses { cx.now + SLICE } else { cx.now }, cx.log.writes());
        }
        self.is_paused = cx.now < self.slice.0;
        let has_capacity = self.unwritten < if overlaps { MOST_UNWRITTEN } else { 1 };
        has_capacity && !self.is_paused && !self.is_complete
    }

    /// The host has nothing to give yet.
    fn postpone(&mut self, cx: &Context<'_>) {
        self.delay = (2 * self.delay).clamp(NOT_YET.0, NOT_YET.1);
        (self.slice, self.is_paused) = ((cx.now + self.delay, cx.log.writes()), true);
    }
}

/// Whether a snapshot through `index` may replace the latest one, which ends at `latest`.
fn is_newer(cx: &Context<'_>, index: Index, latest: Index) -> bool {
    index > latest || (index == latest && is_damaged(cx))
}

impl Snapshots {
    /// The host asks for a snapshot now.
    pub(crate) fn take_for(&mut self, cx: &mut Context<'_>, request_id: RequestId) {
        // After a failure, only automatic snapshots wait.
        self.taking.retry_at = None;
        match cx.check_open() {
            Ok(()) if !self.taking.is_under_way() && self.take(cx) => self.taking.waiting.push(request_id),
            Ok(()) => cx.refuse([request_id], NotApplied::Busy),
            Err(refusal) => cx.refuse([request_id], refusal),
        }
    }

    /// Begins a snapshot of everything that the state machine was given until now. Returns false if it would have
    /// nothing new, or if it must wait.
    pub(crate) fn take(&mut self, cx: &mut Context<'_>) -> bool {
        if cx.settings.is_witness {
            return self.request(cx);
        }
        let (id, machine) = (cx.id(), cx.common.machine);
        let Some(bootstrapped) = cx.common.active() else { return false };
        let index = bootstrapped.raft.delivered_index();
        let stored = cx.log.storage.marked_index(id);
        // The sessions are at `index`, but the host's own state is ahead of it until the log has reached that state.
        let is_host_ahead = machine.given.last_revision < machine.included;
        let is_busy = is_host_ahead
            || self.is_under_way()
            || machine.is_restoring
            || self.taking.retry_at.is_some_and(|at| cx.now < at);
        let Some(term) = bootstrapped.raft.term_at(index) else { return false };
        if is_busy || !is_newer(cx, index, stored) {
            return false;
        }
        let (configuration_index, configuration) = bootstrapped.raft.configuration_at(index);
        if !cx.log.storage.allow_format(configuration.versions.format) {
            return false;
        }
        let head = SnapshotHead {
            position: Position { term, index },
            log_time: machine.given.log_time,
            last_revision: machine.given.last_revision,
            configuration: configuration.clone(),
            configuration_index,
            bootstrap_entry: bootstrapped.bootstrap_entry.clone(),
            lineage: bootstrapped.lineage,
        };
        self.taking.writing = Some(Writing {
            index,
            is_complete: false,
            unwritten: 1,
            is_long: false,
            slice: (cx.now, cx.log.writes()),
            is_paused: false,
            delay: Duration::ZERO,
        });
        cx.log.storage.begin_snapshot(id, head);
        // The host is asked for the first piece when the file exists.
        cx.execute(Work::BeginSnapshot { index });
        true
    }

    /// The file of this server's own snapshot is complete.
    pub(crate) fn on_taken(
        &mut self,
        cx: &mut Context<'_>,
        meta: SnapshotMeta,
        bootstrap_entry: Entry,
        lineage: Lineage,
    ) {
        let Some(writing) = self.taking.writing.take() else { return };
        assert_eq!(writing.index, meta.position.index, "the snapshot stored is the one that was taken");
        // If a newer snapshot from the leader was installed in the meantime, the log has nothing left that this one
        // covers.
        if cx.common.raft().is_none_or(|raft| !is_newer(cx, writing.index, raft.compacted_index())) {
            cx.counts.rare.snapshots_overtaken += 1;
            return cx.refuse(self.taking.take_waiting(), NotApplied::Busy);
        }
        self.last_bytes = meta.file_bytes;
        self.taking.recording = Some((writing.index, meta.last_revision));
        let group = cx.id();
        cx.log.record_snapshot(group, Record::Snapshot { group, meta, bootstrap_entry, lineage });
    }

    /// The record of this server's own snapshot is durable: the log can be truncated up to it.
    pub(crate) fn on_recorded(&mut self, cx: &mut Context<'_>) {
        let Some((index, revision)) = self.taking.recording.take() else { return };
        self.recorded = self.recorded.max(index);
        cx.complete(self.taking.take_waiting(), Outcome::SnapshotTaken { index, revision });
        self.compact(cx);
        if let Some(witness) = self.requested_by.take() {
            self.on_request(cx, witness, index);
        }
    }

    /// The host wrote a piece.
    pub(crate) fn on_chunk(&mut self, cx: &mut Context<'_>, section: SnapshotSection, bytes: Bytes, is_last: bool) {
        let id = cx.id();
        self.taking.is_asked = false;
        // A piece may come after the snapshot has failed.
        let Some(writing) = self.taking.writing.as_mut().filter(|writing| !writing.is_complete) else { return };
        writing.is_complete = is_last;
        if !bytes.is_empty() {
            writing.unwritten += 1;
            writing.delay = Duration::ZERO;
            cx.log.storage.snapshot_chunk(id, section, bytes);
        } else if section == SnapshotSection::Host && !is_last {
            writing.postpone(cx);
        }
        if is_last {
            cx.execute(Work::ReleaseSnapshot);
            cx.log.storage.finish_snapshot(id);
        }
    }

    /// The host could not write its state.
    pub(crate) fn on_host_failed(&mut self, cx: &mut Context<'_>, message: String) {
        self.taking.is_asked = false;
        cx.log.storage.abort_snapshot(cx.common.id, SnapshotOrigin::Host);
        self.taking.failed(cx, message);
    }
}

impl Taking {
    pub(super) fn is_under_way(&self) -> bool {
        self.writing.is_some() || self.is_asked || self.recording.is_some()
    }

    /// When a failed snapshot may be tried again; never, if none failed.
    pub(super) fn retry_at(&self) -> Time {
        self.retry_at.unwrap_or(Time::NEVER)
    }

    /// When [`Taking::tick`] has something to do although nothing happens.
    pub(super) fn deadline(&self) -> Time {
        let paused = self.writing.filter(|writing| writing.is_paused);
        paused.map_or(Time::NEVER, |writing| writing.slice.0).min(self.retry_at())
    }

    /// At the end of an iteration.
    pub(super) fn tick(&mut self, cx: &mut Context<'_>) {
        self.retry_at.take_if(|at| *at <= cx.now);
        let wants_piece = self.writing.as_mut().is_some_and(|writing| writing.wants_piece(cx));
        if wants_piece && !std::mem::replace(&mut self.is_asked, true) {
            cx.execute(Work::WriteSnapshot);
        }
    }

    pub(super) fn take_waiting(&mut self) -> Vec<RequestId> {
        std::mem::take(&mut self.waiting)
    }

    /// A piece is written, and the file has this length.
    pub(super) fn on_progress(&mut self, cx: &Context<'_>, file_bytes: u64) {
        if let Some(writing) = &mut self.writing {
            writing.unwritten -= 1;
            writing.is_long = file_bytes > cx.settings.batch_bytes as u64;
        }
    }

    pub(super) fn failed(&mut self, cx: &mut Context<'_>, message: String) {
        if self.writing.take().is_some() {
            cx.execute(Work::ReleaseSnapshot);
        }
        self.retry_at = Some(cx.now + RETRY_AFTER);
        cx.refuse(self.take_waiting(), NotApplied::Failed(message.clone()));
        cx.warn(format_args!("no snapshot was taken: {message}"));
    }
}
