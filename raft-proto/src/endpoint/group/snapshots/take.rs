//! Takes local snapshots. The application serializes its state chunk by chunk, between batches of entries.
//!
//! The application produces the next chunks while earlier ones are being written to disk. While the log is busy, a
//! large snapshot uses at most half of the disk's time. An empty chunk means that no data is ready yet, and the
//! application is polled again after a delay.

use std::time::Duration;

use bytes::Bytes;

use super::small::Small;
use super::{Snapshots, first, is_damaged};
use crate::apply::Work;
use crate::endpoint::context::Context;
use crate::endpoint::multi::snapshot_permits::{Ticket, Urgency};
use crate::endpoint::requests::outcome::{NotApplied, Outcome, RequestId};
use crate::raft::Raft;
use crate::storage::{Record, SnapshotHead, SnapshotOrigin};
use crate::types::{Entry, Index, Lineage, Position, Revision, SnapshotMeta, SnapshotSection, Time};

/// The delay before the next attempt after a failed one. It ends early once another segment's worth of entries has been
/// appended, because fast writes could otherwise fill the disk in the meantime.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// A snapshot loses its permit if the application does not produce any data for this long.
const HUNG_AFTER: Duration = Duration::from_secs(10);

/// Maximum number of chunks waiting to be written to disk.
const MAX_UNWRITTEN_CHUNKS: u32 = 4;

/// The time slice for writing a snapshot. If the log was also written during a slice, the snapshot then pauses for the
/// same duration.
const SLICE: Duration = Duration::from_millis(2);

/// Minimum and maximum of the delay after an empty chunk, which doubles each time. This way, a pipe from another
/// process is polled again quickly, while a long wait costs almost nothing.
const EMPTY_CHUNK_BACKOFF: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(100));

/// Why a snapshot is taken.
#[derive(Clone, Copy, Debug)]
enum Occasion {
    /// The engine needs it, and waits for a permit.
    Automatic(Urgency),
    Requested,
    /// A backup has asked for a snapshot that stays in memory (`small.rs`).
    Small,
}

impl Occasion {
    fn of_backup(is_small: bool) -> Self {
        if is_small { Self::Small } else { Self::Requested }
    }
}

/// The progress of the local snapshot.
#[derive(Debug, Default)]
pub(super) struct Taking {
    writing: Option<Writing>,
    /// The last entry of a snapshot whose file is complete and whose record is not durable yet.
    recording: Option<(Index, Revision)>,
    /// Whether a chunk was requested from the application and has not been returned yet. Until it is, no other snapshot
    /// may start, even if this one has failed, because the chunk would end up in the wrong snapshot.
    is_asked: bool,
    /// Whether the application is working on the snapshot, as opposed to the work that was queued before it.
    pub(super) is_in_callback: bool,
    /// The requests that complete with this snapshot.
    waiting: Vec<RequestId>,
    /// After a failure, the time of the next attempt.
    retry_at: Option<Time>,
    /// The number of bytes that the server had appended to its log at the last failure.
    appended_at_failure: u64,
    /// The position in the queue, while an automatic snapshot waits for a permit.
    ticket: Option<Ticket>,
    /// Whether a backup is waiting for this snapshot.
    is_for_backup: bool,
    /// Why the snapshot that a backup was waiting for has failed, until the backup learns of it.
    backup_failure: Option<String>,
}

/// A snapshot that the application is writing.
#[derive(Clone, Copy, Debug)]
struct Writing {
    /// The last entry that it covers.
    index: Index,
    /// Whether the application has produced its last chunk.
    is_complete: bool,
    /// The number of chunks waiting to be written to disk.
    unwritten: u32,
    /// When the file last grew.
    written_at: Time,
    /// Whether the file has grown larger than one log write. A smaller snapshot is written one chunk at a time and
    /// never pauses.
    is_long: bool,
    /// The start of the current or upcoming time slice, and the log's write count when it was scheduled.
    slice: (Time, u64),
    is_paused: bool,
    /// The most recent delay after an empty chunk, or zero if the last chunk contained data.
    delay: Duration,
}

impl Writing {
    /// Whether the next chunk is due.
    fn wants_chunk(&mut self, cx: &Context<'_>) -> bool {
        // Do not pipeline or pause on a full disk, because the log is waiting for the snapshot, and only the last write
        // can be retried once space is available.
        let overlaps = self.is_long && cx.log.storage.has_capacity();
        let (began, log_writes) = self.slice;
        if cx.now >= began + SLICE {
            let pauses = overlaps && !self.is_paused && cx.log.writes() > log_writes;
            self.slice = (if pauses { cx.now + SLICE } else { cx.now }, cx.log.writes());
        }
        self.is_paused = cx.now < self.slice.0;
        let has_capacity = self.unwritten < if overlaps { MAX_UNWRITTEN_CHUNKS } else { 1 };
        has_capacity && !self.is_paused && !self.is_complete
    }

    /// Backs off because the application does not have any data ready.
    fn postpone(&mut self, cx: &Context<'_>) {
        self.delay = (2 * self.delay).clamp(EMPTY_CHUNK_BACKOFF.0, EMPTY_CHUNK_BACKOFF.1);
        (self.slice, self.is_paused) = ((cx.now + self.delay, cx.log.writes()), true);
    }
}

/// Whether a snapshot through `index` may replace the latest one, which ends at `latest`.
fn is_newer(cx: &Context<'_>, index: Index, latest: Index) -> bool {
    index > latest || (index == latest && is_damaged(cx))
}

impl Snapshots {
    /// Handles the application's request to take a snapshot now.
    pub(crate) fn take_for(&mut self, cx: &mut Context<'_>, request_id: RequestId) {
        // The retry delay after a failure applies only to automatic snapshots.
        self.taking.retry_at = None;
        match cx.check_open() {
            Ok(()) if !self.taking.is_in_progress() && self.start(cx, Occasion::Requested) => {
                self.taking.waiting.push(request_id)
            }
            Ok(()) => cx.refuse([request_id], NotApplied::Busy),
            Err(refusal) => cx.refuse([request_id], refusal),
        }
    }

    /// Handles a backup's repeated request for a snapshot, which is started if `is_caught_up` and none is in progress.
    pub(super) fn take_for_backup(
        &mut self,
        cx: &mut Context<'_>,
        is_caught_up: bool,
        is_small: bool,
    ) -> Result<(), NotApplied> {
        if let Some(message) = self.taking.backup_failure.take() {
            return Err(NotApplied::Failed(format!("failed to take a snapshot: {message}")));
        }
        if is_caught_up {
            self.start(cx, Occasion::of_backup(is_small));
        }
        self.taking.is_for_backup = self.taking.writing.is_some() && !self.small.is_writing();
        Ok(())
    }

    /// Starts a snapshot for a backup at the last delivered entry, and returns whether it did.
    pub(crate) fn take_now_for_backup(&mut self, cx: &mut Context<'_>, is_small: bool) -> bool {
        let has_started = self.start(cx, Occasion::of_backup(is_small));
        self.taking.is_for_backup |= has_started && !is_small;
        has_started
    }

    /// Schedules a snapshot according to `snapshot_interval`, because the command at `index` is being delivered.
    pub(crate) fn command_delivered(&mut self, cx: &mut Context<'_>, index: Index) {
        self.last_change = index;
        let Some(interval) = cx.settings.snapshot_interval else { return };
        let due_at = match self.periodic {
            Some((_, due_at)) => due_at,
            // The jitter keeps servers and groups from taking their snapshots at the same time.
            None => cx.now + interval + interval * cx.random.u32(..256) / 1024,
        };
        self.periodic = Some((index, due_at));
    }

    /// Takes the snapshot that [`Snapshots::command_delivered`] scheduled, if it is due and still necessary.
    pub(super) fn take_periodically(&mut self, cx: &mut Context<'_>) {
        let Some((index, _)) = self.periodic.take_if(|(_, due_at)| *due_at <= cx.now) else { return };
        let is_needed = cx.settings.snapshot_interval.is_some() && cx.log.storage.marked_index(cx.id()) < index;
        if is_needed && !self.take(cx, Urgency::Routine) {
            self.periodic = Some((index, cx.now + RETRY_AFTER));
        }
    }

    /// Whether a snapshot must wait for the replay, because a check result later in the log may show that the replayed
    /// state is wrong. The snapshot would discard the commands from which the right state can be rebuilt.
    fn waits_for_replay(&self, cx: &Context<'_>, raft: &Raft) -> bool {
        // Uncommitted entries depend on other servers, which may in turn depend on this snapshot.
        let is_urgent = !cx.log.storage.has_capacity() || is_damaged(cx) || self.to_cover.is_some();
        // Default checks must not make a group without a digest wait for other servers.
        let has_interval = cx.settings.consistency_check_interval.is_some();
        let end = if is_urgent || !has_interval { raft.commit_index() } else { raft.last().index };

        (has_interval || cx.settings.default_consistency_checks)
            && raft.delivered_index() < end.min(self.replay_end)
            && raft.blocked_at().is_none()
    }

    /// Starts an automatic snapshot, and returns whether it did. If it only lacks a permit, it is queued.
    pub(crate) fn take(&mut self, cx: &mut Context<'_>, urgency: Urgency) -> bool {
        self.start(cx, Occasion::Automatic(urgency))
    }

    /// Starts the snapshot that was waiting for a permit. If something else prevents it now, its cause will ask again.
    pub(crate) fn take_in_turn(&mut self, cx: &mut Context<'_>, urgency: Urgency) {
        // The group has no ticket if it was restarted while it waited.
        if self.taking.ticket.is_some() {
            cx.snapshot_permits.dequeue(&mut self.taking.ticket);
            self.take(cx, urgency);
        }
    }

    /// Whether a snapshot is in progress that is not held up by a hung application.
    pub(crate) fn uses_permit(&self, now: Time) -> bool {
        let is_active = |it: Writing| it.unwritten > 0 || it.is_complete || now < it.written_at + HUNG_AFTER;
        self.taking.recording.is_some() || self.taking.writing.is_some_and(is_active)
    }

    /// Starts a snapshot of everything delivered to the state machine so far. Returns false if the snapshot would not
    /// contain anything new, or cannot start yet.
    fn start(&mut self, cx: &mut Context<'_>, occasion: Occasion) -> bool {
        if cx.settings.is_witness {
            return self.request(cx);
        }

        let (id, machine) = (cx.id(), cx.common.machine);
        let Some(bootstrapped) = cx.common.active() else { return false };
        let index = bootstrapped.raft.delivered_index();
        let stored = cx.log.storage.marked_index(id);

        // The sessions are at `index`, but application-managed state is further ahead until log replay catches up with
        // it.
        let is_host_ahead = machine.delivered.last_revision < machine.included;
        let is_busy = is_host_ahead
            || machine.delivered.is_part
            || self.is_in_progress()
            || machine.is_restoring
            || self.waits_for_replay(cx, &bootstrapped.raft)
            || self.taking.retry_at.is_some_and(|at| cx.now < at);
        let Some(term) = bootstrapped.raft.term_at(index) else { return false };
        if is_busy || !is_newer(cx, index, stored) {
            return false;
        }

        // Before the first snapshot, this server does not have the group's state. No request waits for that snapshot,
        // because it completes as an installation.
        let first_state = cx.common.state_to_store(cx.me()).filter(|_| matches!(occasion, Occasion::Automatic(_)));
        if bootstrapped.raft.awaits_first_snapshot() && first_state.is_none() {
            return false;
        }

        let (configuration_index, configuration) = bootstrapped.raft.configuration_at(index);
        if !cx.log.storage.allow_format(configuration.versions.format) {
            return false;
        }

        match occasion {
            Occasion::Automatic(urgency) if cx.snapshot_permits.is_available(urgency) => {
                cx.snapshot_permits.acquire(id)
            }
            Occasion::Automatic(urgency) => {
                cx.snapshot_permits.enqueue(cx.now, id, urgency, &mut self.taking.ticket);
                return false;
            }
            Occasion::Requested => cx.snapshot_permits.bypass(id),
            Occasion::Small => {}
        }
        let is_stored = !matches!(occasion, Occasion::Small);
        if is_stored {
            cx.snapshot_permits.dequeue(&mut self.taking.ticket);
            self.upgraded_at.take_if(|upgraded_at| *upgraded_at <= index);
        }

        let head = SnapshotHead {
            position: Position { term, index },
            log_time: machine.delivered.log_time,
            last_revision: machine.delivered.last_revision,
            configuration: configuration.clone(),
            configuration_index,
            bootstrap_entry: bootstrapped.bootstrap_entry.clone(),
            lineage: bootstrapped.lineage,
        };
        let head = if let Some(state) = first_state { first::head(head, state) } else { head };
        self.taking.writing = Some(Writing {
            index: head.position.index,
            is_complete: false,
            unwritten: is_stored.into(),
            written_at: cx.now,
            is_long: false,
            slice: (cx.now, cx.log.writes()),
            is_paused: false,
            delay: Duration::ZERO,
        });

        if is_stored {
            cx.log.storage.begin_snapshot(id, head);
        } else {
            self.small = Small::begin(head);
        }
        // The first chunk is requested from the application once the file exists.
        cx.execute(Work::BeginSnapshot { index });
        true
    }

    /// Called when the local snapshot file is complete.
    pub(crate) fn on_taken(
        &mut self,
        cx: &mut Context<'_>,
        meta: SnapshotMeta,
        bootstrap_entry: Entry,
        lineage: Lineage,
    ) {
        let Some(writing) = self.taking.writing.take() else { return };
        assert_eq!(writing.index, meta.position.index, "the stored snapshot must be the one that was taken");
        (self.taking.is_for_backup, self.taking.backup_failure) = (false, None);

        // If a newer snapshot from the leader was installed in the meantime, this one no longer covers anything in the
        // log.
        if cx.common.raft().is_none_or(|raft| !is_newer(cx, writing.index, raft.compacted_index())) {
            cx.counts.rare.snapshots_overtaken += 1;
            return cx.refuse(self.taking.take_waiting(), NotApplied::Busy);
        }

        self.last_bytes = meta.file_bytes;
        self.taking.recording = Some((writing.index, meta.last_revision));
        let group = cx.id();
        cx.log.record_snapshot(group, Record::Snapshot { group, meta, bootstrap_entry, lineage });
    }

    /// Called when the local snapshot's record is durable, which allows the log to be truncated up to it.
    pub(crate) fn on_recorded(&mut self, cx: &mut Context<'_>) {
        let Some((index, revision)) = self.taking.recording.take() else { return };
        self.recorded = self.recorded.max(index);
        cx.complete(self.taking.take_waiting(), Outcome::SnapshotTaken { index, revision });
        self.compact(cx);
        if let Some(member) = self.requested_by.take() {
            self.on_request(cx, member, index);
        }
    }

    /// Records that a snapshot callback has started or finished.
    pub(crate) fn note_callback(&mut self, cx: &mut Context<'_>, is_running: bool) {
        // A chunk request that was queued behind a failed callback does not reach the application, and never finishes.
        self.taking.is_in_callback = is_running && self.taking.is_in_progress();
        if self.taking.is_in_callback {
            cx.snapshot_permits.begin_callback(cx.common.id, cx.now + HUNG_AFTER);
        } else {
            cx.snapshot_permits.end_callback(cx.common.id, cx.now + cx.settings.health_interval());
        }
    }

    /// Handles a chunk produced by the application.
    pub(crate) fn on_chunk(&mut self, cx: &mut Context<'_>, section: SnapshotSection, bytes: Bytes, is_last: bool) {
        let id = cx.id();
        self.taking.is_asked = false;
        self.note_callback(cx, false);
        // A chunk may arrive after the snapshot has failed.
        let Some(writing) = self.taking.writing.as_mut().filter(|writing| !writing.is_complete) else { return };

        writing.is_complete = is_last;
        if !bytes.is_empty() {
            writing.delay = Duration::ZERO;
        } else if section == SnapshotSection::Host && !is_last {
            writing.postpone(cx);
        }

        if self.small.is_writing() {
            self.small.add(cx, section, bytes, is_last);
            if self.taking.writing.take_if(|_| !self.small.is_writing()).is_some() {
                cx.execute(Work::ReleaseSnapshot);
            }
            return;
        }

        if !bytes.is_empty() {
            writing.unwritten += 1;
            cx.log.storage.snapshot_chunk(id, section, bytes);
        }
        if is_last {
            cx.execute(Work::ReleaseSnapshot);
            cx.log.storage.finish_snapshot(id);
        }
    }

    /// Called when the application failed to write its state.
    pub(crate) fn on_host_failed(&mut self, cx: &mut Context<'_>, message: String) {
        self.taking.is_asked = false;
        self.note_callback(cx, false);
        cx.log.storage.abort_snapshot(cx.common.id, SnapshotOrigin::Host);
        self.small.fail(cx.now);
        self.taking.failed(cx, message);
    }
}

impl Taking {
    pub(super) fn is_in_progress(&self) -> bool {
        self.writing.is_some() || self.is_asked || self.recording.is_some()
    }

    /// The last entry of the snapshot that is being written.
    pub(super) fn index(&self) -> Option<Index> {
        self.writing.map(|writing| writing.index)
    }

    /// When a failed snapshot may be retried, or [`Time::NEVER`] if none failed.
    pub(super) fn retry_at(&self) -> Time {
        self.retry_at.unwrap_or(Time::NEVER)
    }

    /// When [`Taking::tick`] must next be called, even if no event occurs.
    pub(super) fn deadline(&self) -> Time {
        let paused = self.writing.filter(|writing| writing.is_paused);
        paused.map_or(Time::NEVER, |writing| writing.slice.0).min(self.retry_at())
    }

    /// Requests the next chunk if it is due. Called at the end of an iteration.
    pub(super) fn tick(&mut self, cx: &mut Context<'_>) {
        let has_log_grown = cx.log.storage.appended_bytes() >= self.appended_at_failure + cx.settings.segment_bytes;
        self.retry_at.take_if(|at| *at <= cx.now || has_log_grown);
        let wants_chunk = self.writing.as_mut().is_some_and(|writing| writing.wants_chunk(cx));
        if wants_chunk && !std::mem::replace(&mut self.is_asked, true) {
            cx.execute(Work::WriteSnapshot);
        }
    }

    /// Ends the writing of the current snapshot. Returns false if there is none.
    pub(super) fn finish_writing(&mut self) -> bool {
        self.writing.take().is_some()
    }

    /// Discards the current snapshot, unless the application has already produced all of it.
    pub(super) fn end(&mut self, cx: &mut Context<'_>) {
        if self.writing.take_if(|writing| !writing.is_complete).is_some() {
            cx.execute(Work::ReleaseSnapshot);
            cx.log.storage.abort_snapshot(cx.common.id, SnapshotOrigin::Host);
        }
    }

    pub(super) fn take_waiting(&mut self) -> Vec<RequestId> {
        std::mem::take(&mut self.waiting)
    }

    /// Called when a chunk has been written, bringing the file to `file_bytes`.
    pub(super) fn on_progress(&mut self, cx: &Context<'_>, file_bytes: u64) {
        if let Some(writing) = &mut self.writing {
            writing.unwritten -= 1;
            writing.written_at = cx.now;
            writing.is_long = file_bytes > cx.settings.batch_bytes as u64;
        }
    }

    pub(super) fn failed(&mut self, cx: &mut Context<'_>, message: String) {
        if self.writing.take().is_some() {
            cx.execute(Work::ReleaseSnapshot);
        }
        self.retry_at = Some(cx.now + RETRY_AFTER);
        self.appended_at_failure = cx.log.storage.appended_bytes();
        if std::mem::take(&mut self.is_for_backup) {
            self.backup_failure = Some(message.clone());
        }
        cx.refuse(self.take_waiting(), NotApplied::Failed(message.clone()));
        cx.warn(format_args!("failed to take a snapshot: {message}"));
    }
}
