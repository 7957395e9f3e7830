//! The [`StateMachine`] trait and the argument types of its methods.
//!
//! The engine calls a state machine from one thread at a time, and never from the event loop. A panic in a state
//! machine stops its group, not the process.

use std::cell::OnceCell;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Cursor, Read, Seek};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use bytes::Bytes;
use raft_proto::apply::{Batch, Command, CommandOutcome, Completion, Queries, Results, Sessions, SessionsReader};
use raft_proto::endpoint;
use raft_proto::endpoint::HostEvent as Event;
use raft_proto::types::{
    Deadline, GroupId, HostDigest, LogTime, RequestId, Revision, SnapshotMeta, SnapshotSection, Term, Version, WallTime,
};

use super::evaluate::EvaluateBatch;
use super::snapshot_files::{ExtractedFiles, SnapshotFile};
use super::validate::ValidateBatch;
use crate::disk::Directory;
use crate::os::sys::SurvivesFileLimit;
use crate::requests::table::{Open, OpenRequests};

/// The application logic that a group replicates. Every server in the group has its own copy of the state.
///
/// The engine calls these methods one at a time, in log order. By default they run on one of the engine's threads,
/// which may differ from call to call. With [`Dispatch::Host`](crate::Dispatch::Host), they run inside
/// [`Server::dispatch`](crate::Server::dispatch).
///
/// A method may submit requests, but must not wait for them. A slow method delays commands, but not heartbeats. A
/// leader whose methods hang, or are much slower than another member's, hands over its leadership.
///
/// # Examples
///
/// A register that stores the last command and returns the previous value. Only `apply`, `snapshot` and `restore` are
/// required.
///
/// ```
/// use std::io::{Cursor, Read};
///
/// use raft_engine::{ApplyBatch, ApplyFailure, SnapshotReader, SnapshotSource, StateMachine};
///
/// struct Register(Vec<u8>);
///
/// impl StateMachine for Register {
///     fn apply(&mut self, batch: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
///         for (position, command) in batch.commands().enumerate() {
///             batch.set_result(position, &self.0).map_err(|message| ApplyFailure::new(position, message))?;
///             self.0 = command.data.to_vec();
///         }
///         Ok(())
///     }
///
///     fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
///         Ok(Box::new(Cursor::new(self.0.clone())))
///     }
///
///     fn restore(&mut self, snapshot: &mut SnapshotReader) -> Result<(), String> {
///         self.0.clear();
///         snapshot.read_to_end(&mut self.0).map_err(|error| error.to_string())?;
///         Ok(())
///     }
/// }
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # use raft_engine::{Config, GroupId, GroupSettings, MemberSpec, Server, ServerId, StartMode};
/// # let directory = tempfile::tempdir()?;
/// # let server = Server::open(Config::new("example", 1, directory.path(), "127.0.0.1:0"))?;
/// # let members = vec![MemberSpec::new(ServerId(1), server.status().listen.to_string())];
/// # let mode = StartMode::Bootstrap { members, settings: GroupSettings::default() };
/// # let timeout = std::time::Duration::from_secs(30);
/// let group = server.start_group(GroupId(1), Box::new(Register(Vec::new())), mode)?;
/// group.propose("red", timeout)?;
/// assert_eq!(group.propose("green", timeout)?.result, "red");
/// # server.close()?;
/// # Ok(())
/// # }
/// ```
pub trait StateMachine: Send {
    /// Applies committed commands in log order.
    ///
    /// This method must be deterministic. Its effects and results may depend only on the state and the commands, never
    /// on a clock, a random number or any other input.
    ///
    /// Every server applies every command, and after a restart it replays old commands on an empty or restored state.
    /// `apply` must therefore not have external side effects. The one exception is that it may respond to the clients
    /// of the commands in [`ApplyBatch::proposed_here`].
    ///
    /// # Errors
    /// Return an [`ApplyFailure`] with the number of commands that were applied. The group stops on this server before
    /// the next command, and retries that command only when you start the group again, either after
    /// [`Group::stop`](crate::Group::stop) or after reopening the server. To decline a command without stopping the
    /// group, use [`ApplyBatch::reject`].
    fn apply(&mut self, batch: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure>;

    /// Returns whether this state machine implements [`StateMachine::evaluate`]. The default is `false`. Called once,
    /// at startup.
    fn evaluates(&self) -> bool {
        false
    }

    /// Runs commands on the leader, before they are appended to the log.
    ///
    /// Give each command an *effect* and a result, or reject it. Every replica, including this one, later receives the
    /// effects in `apply`, as commands with [`is_effect`](Command::is_effect) set. Only `apply` has to be
    /// deterministic, so this method may use clocks and random numbers, and may change from one release to the next.
    ///
    /// Each command must see the writes of the earlier ones in the batch, and **the state must be unchanged when this
    /// method returns**, even after an error. A transaction that is always rolled back does both. A command may be
    /// evaluated more than once, so it must not have external side effects. It takes effect at most once.
    ///
    /// A group switches to evaluation once the state machines of all its members evaluate, and never switches back.
    /// Commands from before the switch still go to `apply` as they were proposed.
    ///
    /// # Errors
    /// After an error or a panic, the command that causes it is rejected with [`EvaluateBatch::FAILED`] and the
    /// message. The other commands are evaluated again, and the group keeps running.
    fn evaluate(&mut self, batch: &mut EvaluateBatch<'_>) -> Result<(), String> {
        let _ = batch;
        Err("this state machine does not evaluate commands".into())
    }

    /// Returns when the state machine next has work to do without receiving a command. The default is never.
    ///
    /// Called at startup and after each `apply`, `upgrade` and `restore`. It must be fast and depend only on the state.
    ///
    /// When the deadline is reached, the leader appends a *tick*. Every server receives the tick in `apply` as a
    /// [`Command`] with [`is_tick`](Command::is_tick) set, with the same revision and timestamps. `apply` should then
    /// do everything that is due at those timestamps. A timer stored in the state therefore fires exactly once,
    /// regardless of failures. Without a deadline, there are no ticks.
    ///
    /// A tick may find nothing to do if a command has just canceled the timer. Ticks are at least one millisecond
    /// apart, and the interval grows to one second while they leave the deadline in the past.
    fn deadline(&self) -> Deadline {
        Deadline::NEVER
    }

    /// Returns the version of this state machine. The default is 0. Called once, at startup.
    ///
    /// Increase the version when you add a command, change the meaning of a command, or change the snapshot format.
    /// Count up from 1. The maximum is 10,000, because the group upgrades through every number in between.
    ///
    /// The *group* also has a version, which increases once the state machines of all members support a higher one.
    /// Until then, behave as the group's version did; see [`Command::version`]. A state machine whose version is lower
    /// than the group's fails to start.
    fn version(&self) -> Version {
        0
    }

    /// Returns the oldest version whose commands and snapshots this state machine still supports. The default is 0.
    /// Called once, at startup.
    fn oldest_version(&self) -> Version {
        0
    }

    /// Receives the group's version, which applies to all following calls. Store it if a method such as `snapshot`,
    /// `query`, `validate` or `digest` depends on it. Must not modify the replicated state.
    ///
    /// Called before the first call that reads or changes the state, and again whenever the version changes, which is
    /// just before an `upgrade` or `restore`. It is never called if [`StateMachine::version`] is 0.
    ///
    /// # Errors
    /// An error stops the group on this server. The message appears in the group's status.
    fn set_group_version(&mut self, version: Version) -> Result<(), String> {
        let _ = version;
        Ok(())
    }

    /// Migrates the state, if necessary, when the group's version increases by one to `to`.
    ///
    /// Every server calls this method between the same two commands, and the same rules apply as for `apply`. The
    /// upgrade has its own `revision`, which counts toward [`StateMachine::applied_revision`]. A new group starts at
    /// its members' version, without a call to this method.
    ///
    /// # Errors
    /// An error stops the group on this server. The message appears in the group's status.
    fn upgrade(&mut self, to: Version, revision: Revision) -> Result<(), String> {
        let _ = (to, revision);
        Ok(())
    }

    /// Answers a query by appending to `reply`, or leaves it pending with [`Query::wait`]. Must not modify the state.
    ///
    /// # Errors
    /// The error message is returned to the caller, and the group keeps running.
    fn query(&mut self, query: Query<'_>, reply: &mut Vec<u8>) -> Result<(), String> {
        let _ = (query, reply);
        Err("this state machine does not answer queries".into())
    }

    /// Validates commands from [clients](crate::Client) before they are appended to the log. The default accepts all
    /// commands.
    ///
    /// Use this to reject malformed commands that would make `apply` fail, and commands that the client is not
    /// authorized to send.
    ///
    /// This method runs only on the member that the client is connected to, and must not modify the state. The state
    /// may be older than the state to which the command is eventually applied, so state-dependent rules belong in
    /// `apply`. A command may be validated more than once.
    ///
    /// # Errors
    /// After an error or a panic, the commands are validated again one by one, and the command that fails is rejected.
    /// Its client receives the message, and the group keeps running.
    fn validate(&mut self, batch: &mut ValidateBatch<'_>) -> Result<(), String> {
        batch.accept_all();
        Ok(())
    }

    /// Starts a snapshot of the current state.
    ///
    /// This method should be fast: copy a small state into a [`Cursor`], and share a large state using copy-on-write.
    /// The engine reads the returned source later, either on another thread while `apply` continues or, with
    /// [`Dispatch::Host`](crate::Dispatch::Host), between batches.
    ///
    /// # Errors
    /// The error message is reported to the application. The log is not compacted, and the engine tries again later.
    fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String>;

    /// Replaces the entire state with the contents of a complete, verified snapshot. Called at startup and when this
    /// server has fallen far behind.
    ///
    /// # Errors
    /// An error stops the group on this server. The message appears in the group's status.
    fn restore(&mut self, snapshot: &mut SnapshotReader) -> Result<(), String>;

    /// Computes a digest of the state for [consistency checks](crate::Group::check_consistency).
    ///
    /// Equal states must produce equal digests, and different states should produce different digests. This method is
    /// called between batches, at the same log entry on every server. It delays later entries but not heartbeats. A
    /// group is checked automatically while this method takes less than about 10 ms, and a single server may call it
    /// to measure that. The default returns `None`, which excludes this server from the comparison.
    ///
    /// Digests are recorded in the log, so change how they are computed only together with the version.
    ///
    /// # Errors
    /// The error message is reported as a warning. This replica does not contribute a digest, and the group keeps
    /// running.
    fn digest(&mut self) -> Result<Option<HostDigest>, String> {
        Ok(None)
    }

    /// A second digest, which must take constant time, for a state machine whose [`StateMachine::digest`] is slow and
    /// cannot change. Either always or never returns `None`.
    #[doc(hidden)]
    fn running_digest(&self) -> Option<HostDigest> {
        None
    }

    /// Receives the completions of submitted requests in batches. Proposals complete in log order. The default discards
    /// the completions.
    fn completed(&mut self, completions: &[Completion]) {
        let _ = completions;
    }

    /// Receives events from the engine, such as a new leader, a membership change or a failure.
    fn event(&mut self, event: &Event) {
        let _ = event;
    }

    /// Returns the revision of the last applied command if the state machine persists its own state, or 0 (the default)
    /// if it does not.
    ///
    /// Called once by [`Server::start_group`](crate::Server::start_group), which fails if the log ends before that
    /// command.
    ///
    /// Return [`EXISTING_DATA`](crate::EXISTING_DATA) if the state is not empty but has no revision, because it
    /// predates the group. [`StartMode::Adopt`](crate::StartMode::Adopt) requires this, and every other way of entering
    /// a group then fails instead of overwriting the data.
    fn applied_revision(&self) -> Revision {
        0
    }
}

/// A query passed to [`StateMachine::query`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Query<'a> {
    /// The bytes that the client sent.
    pub request: &'a [u8],
    /// The group's revision at the time of the query. It can be higher than the revision of the last command passed to
    /// `apply`, because session entries also consume revisions. Validate a revision from a client against this value.
    pub revision: Revision,
    /// The [`Command::log_time`] of the last applied entry. If the application persists its own state, this is older,
    /// or 0, until the log has caught up with that state.
    pub log_time: LogTime,
    /// The [`Command::wall_time`] of the last applied command. It can be older in the same case as `log_time`.
    ///
    /// Only commands and ticks advance this time, so anything that has expired for one read has also expired for all
    /// later reads, on every server. To make time advance, set a [deadline](StateMachine::deadline).
    pub wall_time: WallTime,
    /// The name of the client that sent the query, or `None` if the local application did.
    pub client: Option<&'a str>,
    /// Whether [`Query::wait`] can leave the query pending. This is `true` for [`Group::wait`](crate::Group::wait) and
    /// [`Client::wait`](crate::Client::wait) until their timeout expires. The query then runs one last time with
    /// `may_wait` set to `false`.
    pub may_wait: bool,
    /// Either 0, or the revision of a command that this state machine applied such that no command up to it woke the
    /// query since it last ran. It is nonzero only if the query has been waiting on this server. A watch can skip the
    /// changes up to this revision, which may already have been discarded.
    pub waited_through: Revision,
    pub(crate) prefix: &'a OnceLock<Bytes>,
}

impl Query<'_> {
    /// Leaves the query pending because it cannot be answered yet. Anything written to `reply` is discarded.
    ///
    /// The query runs again after `apply` calls [`ApplyBatch::wake`] with a key that starts with `prefix`, and after a
    /// `restore`. Spurious wakeups are also possible. Only the first call has an effect, and only the first 256 bytes
    /// of `prefix` are used.
    ///
    /// The state machine does not need to keep track of the query. If the query is [not allowed to
    /// wait](Query::may_wait), it fails with [`NotApplied::Aborted`](crate::NotApplied::Aborted).
    pub fn wait(&self, prefix: &[u8]) {
        self.prefix.get_or_init(|| Bytes::copy_from_slice(&prefix[..prefix.len().min(Queries::MAX_PREFIX_BYTES)]));
    }
}

/// An error returned by [`StateMachine::apply`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ApplyFailure {
    /// The number of commands in the batch that were applied and have their results set.
    pub applied: usize,
    /// Why the next command could not be applied. The message appears in the group's status and in an event.
    pub message: String,
}

impl ApplyFailure {
    /// Creates an error that reports that the first `applied` commands succeeded and the next one failed.
    pub fn new(applied: usize, message: String) -> Self {
        Self { applied, message }
    }
}

/// A batch of committed commands, and their results.
pub struct ApplyBatch<'a> {
    batch: &'a Batch,
    /// The part of `batch` that is passed to the state machine in this call.
    range: Range<usize>,
    results: &'a mut Results,
    queries: &'a mut Queries,
    /// The pending requests, including those for locally proposed entries.
    requests: &'a OpenRequests,
}

impl<'a> ApplyBatch<'a> {
    /// Maximum length of a rejection reason, in bytes. Longer reasons are truncated.
    pub const MAX_REASON_BYTES: usize = 1 << 20;

    /// Creates a view of part of a batch. `results` already contains the results of the earlier parts.
    pub(crate) fn new(
        (batch, results, queries): (&'a Batch, &'a mut Results, &'a mut Queries),
        range: Range<usize>,
        requests: &'a OpenRequests,
    ) -> Self {
        Self { batch, range, results, queries, requests }
    }

    /// Returns the position and tag of each of an entry's requests within `range` that complete through the completion
    /// stream.
    fn stream_tags(&self, request_id: RequestId, range: Range<usize>) -> impl Iterator<Item = (usize, u64)> + use<'a> {
        let responders = match self.requests.get(&request_id) {
            Some(Open::Entry { responders, .. }) => Some(responders),
            _ => None,
        };
        responders.into_iter().flat_map(move |responders| responders.stream_tags(range.clone()))
    }

    /// Returns the number of commands, which is at least 1.
    pub fn len(&self) -> usize {
        self.range.len()
    }

    /// Always returns `false`.
    pub fn is_empty(&self) -> bool {
        self.range.is_empty()
    }

    /// Returns the command at `position`.
    ///
    /// # Panics
    /// Panics if `position` is not less than [`ApplyBatch::len`].
    #[inline(always)]
    pub fn command(&self, position: usize) -> Command<'a> {
        assert!(position < self.range.len(), "{}", self.no_command(position));
        self.batch.command(self.range.start + position)
    }

    /// Returns the commands in log order. The iterator does not borrow the batch, so you can set results while
    /// iterating.
    pub fn commands(&self) -> impl ExactSizeIterator<Item = Command<'a>> + use<'a> {
        let batch = self.batch;
        self.range.clone().map(|position| batch.command(position))
    }

    /// Returns the position and tag of each pending command that was submitted on this server with
    /// [`Group::propose_submit`](crate::Group::propose_submit), outside a session. Positions are in ascending order.
    ///
    /// For these commands, `apply` may respond directly to the application's own clients, in which case no server needs
    /// to set a result. A command is listed at most once, on one server, and never after a restart. Its completion is
    /// still delivered afterward.
    ///
    /// A local command is not listed if it has already completed with an unknown outcome. Commands from blocking calls
    /// and sessions are never listed. Set their results on every server, because a retry may fetch the result from any
    /// server.
    pub fn proposed_here(&self) -> impl Iterator<Item = (usize, u64)> {
        let Range { start, end } = self.range;
        self.batch.proposed_without_session().flat_map(move |(first, request_id)| {
            let tags = self.stream_tags(request_id, start.saturating_sub(first)..end.saturating_sub(first));
            tags.map(move |(position, tag)| (first + position - start, tag))
        })
    }

    /// Like [`ApplyBatch::proposed_here`], but includes session commands. This is for applications in poll mode that
    /// set every result and also respond to these callers directly.
    pub fn tags(&self) -> impl Iterator<Item = (usize, u64)> {
        let (batch, range) = (self.batch, self.range.clone());
        let all = batch.proposed().flat_map(move |(first, request_id)| {
            let tags = self.stream_tags(request_id, 0..usize::MAX);
            tags.filter_map(move |(position, tag)| Some((batch.command_of(first + position)?, tag)))
        });
        let start = range.start;
        all.filter(move |(at, _)| range.contains(at)).map(move |(at, tag)| (at - start, tag))
    }

    /// Returns `true` if a local caller or a client session needs the results of this batch. Otherwise,
    /// [`ApplyBatch::set_result`] discards them.
    pub fn keeps_results(&self) -> bool {
        self.results.are_needed()
    }

    /// Sets the result that is returned to the proposer of the command at `position`. The bytes are copied.
    ///
    /// The size limit is `max_entry_bytes` or 1 MiB, whichever is larger. For a result above the limit, the proposer
    /// receives [`CallError::ResultTooLarge`](crate::CallError::ResultTooLarge), which confirms that the command was
    /// applied. This method still succeeds in that case, because servers may have different limits.
    ///
    /// # Errors
    /// Fails if `position` is out of range.
    #[inline]
    pub fn set_result(&mut self, position: usize, result: &[u8]) -> Result<(), String> {
        self.set(position, CommandOutcome::Applied, result)
    }

    /// Rejects the command at `position`. Its proposer receives [`CallError::Rejected`](crate::CallError::Rejected)
    /// with this code and reason.
    ///
    /// Use this for commands that the current state does not allow, such as a withdrawal from an empty account. The
    /// state should be left unchanged, although the engine still counts the command as applied.
    ///
    /// Like a result, the code and reason must be the same on every server, and a session retains them for retries. The
    /// reason is truncated to [`ApplyBatch::MAX_REASON_BYTES`].
    ///
    /// # Errors
    /// Fails if `position` is out of range.
    pub fn reject(&mut self, position: usize, code: i32, reason: &str) -> Result<(), String> {
        let reason = raft_proto::types::truncated(reason, Self::MAX_REASON_BYTES);
        self.set(position, CommandOutcome::Rejected(code), reason.as_bytes())
    }

    /// Reports that a command changed `key`, so that queries [waiting](Query::wait) on a prefix of it run again after
    /// this batch.
    ///
    /// Keys are arbitrary application-defined bytes. This call does not change any replicated state, and is cheap if no
    /// query is waiting.
    pub fn wake(&mut self, key: &[u8]) {
        self.queries.wake(key);
    }

    /// Returns `true` if any query is waiting on this server. Otherwise, [`ApplyBatch::wake`] has no effect.
    pub fn has_waiting_queries(&self) -> bool {
        self.queries.are_waiting()
    }

    #[inline]
    fn set(&mut self, position: usize, outcome: CommandOutcome, result: &[u8]) -> Result<(), String> {
        // This runs for every command and almost never fails, so the error message is built out of line.
        let is_set = position < self.range.len() && self.results.set(self.range.start + position, outcome, result);
        if is_set { Ok(()) } else { Err(self.no_command(position)) }
    }

    #[cold]
    fn no_command(&self, position: usize) -> String {
        format!("there is no command {position} in a batch of {}", self.len())
    }
}

/// A source of snapshot data, which represents the state at the time [`StateMachine::snapshot`] was called.
///
/// The engine drops the source when the snapshot completes or is aborted. For a snapshot that fits in memory, use a
/// [`Cursor`].
pub trait SnapshotSource: Send {
    /// Writes the next bytes to the start of `buffer`. Not called again after the last step or after an error.
    ///
    /// # Errors
    /// An error aborts the snapshot. The message is reported to the application.
    fn write(&mut self, buffer: &mut [u8]) -> Result<SnapshotStep, String>;

    /// Returns the files to include in the snapshot, such as a copy of a database. The default is none. Called once,
    /// after the last step.
    ///
    /// The engine copies the files into its snapshot on a background thread, and [`SnapshotReader::directory`] provides
    /// them during a restore. The files must not change until the source is dropped; if one does, the snapshot is
    /// aborted. A server that needs the snapshot receives only the file blocks that are missing from its own latest
    /// snapshot.
    ///
    /// The files may total at most 1 TiB. The file listing, which uses 16 bytes plus the name for each file, is limited
    /// to 1 MiB.
    ///
    /// # Errors
    /// An error aborts the snapshot. The message is reported to the application.
    fn files(&mut self) -> Result<Vec<SnapshotFile>, String> {
        Ok(Vec::new())
    }
}

/// An in-memory snapshot that consists of the bytes from the cursor's position onward.
impl<T: AsRef<[u8]> + Send> SnapshotSource for Cursor<T> {
    fn write(&mut self, buffer: &mut [u8]) -> Result<SnapshotStep, String> {
        let bytes = self.read(buffer).map_err(|error| error.to_string())?;
        Ok(SnapshotStep { bytes, is_last: self.position() >= self.get_ref().as_ref().len() as u64 })
    }
}

/// The result of one call to [`SnapshotSource::write`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct SnapshotStep {
    /// The number of bytes written to the buffer. Except in the last step, 0 means that no data is ready yet: the
    /// engine calls again after 1 ms, and then backs off to once every 100 ms.
    pub bytes: usize,
    /// Whether the snapshot is complete.
    pub is_last: bool,
}

impl SnapshotStep {
    /// Creates a step that wrote `bytes` bytes.
    pub fn new(bytes: usize, is_last: bool) -> Self {
        Self { bytes, is_last }
    }
}

/// A complete, verified snapshot on the local disk. Read its bytes through [`Read`], and access its files with
/// [`SnapshotReader::directory`].
pub struct SnapshotReader {
    /// `None` if the whole snapshot is in `ready`, as in [`simulate`](crate::simulate).
    file: Option<File>,
    /// Removes the framing of the file, and verifies the checksums again.
    decoder: endpoint::SnapshotReader,
    /// The group's sessions, which are at the front of the file.
    sessions: SessionsReader,
    /// Application bytes that have been decoded but not read yet.
    ready: VecDeque<Bytes>,
    is_at_end: bool,
    /// All application bytes. Used only if `file` is `None`.
    in_memory: VecDeque<Bytes>,
    /// The sections that contain the application's files. Used only if `file` is `None`.
    packed: Vec<(SnapshotSection, Bytes)>,
    /// Where to extract the application's files, or `None` if the snapshot has none.
    extract_path: Option<io::Result<PathBuf>>,
    extracted: Option<ExtractedFiles>,
    group: GroupId,
    total_bytes: OnceCell<u64>,
    revision: Revision,
    term: Term,
    version: Version,
}

/// The size of each read from a snapshot file, in bytes.
const READ_BYTES: usize = 256 << 10;

impl SnapshotReader {
    pub(crate) fn new(file: File, directory: &Directory, group: GroupId, meta: &SnapshotMeta) -> Self {
        let extract_path = directory.current_path().map(|path| path.join(format!("restoring-{group}")));
        if let Ok(path) = &extract_path {
            // Remove leftovers from a crash during an earlier restore. This runs whenever a group starts from a
            // snapshot.
            let _ = std::fs::remove_dir_all(path);
        }

        Self {
            file: Some(file),
            decoder: endpoint::SnapshotReader::new(group),
            sessions: SessionsReader::default(),
            ready: VecDeque::new(),
            is_at_end: false,
            in_memory: VecDeque::new(),
            packed: Vec::new(),
            extract_path: (meta.hashes_end > 0).then_some(extract_path),
            extracted: None,
            group,
            total_bytes: OnceCell::new(),
            revision: meta.last_revision,
            term: meta.position.term,
            version: meta.configuration.versions.host,
        }
    }

    /// Creates a reader for an in-memory snapshot, given the chunks that the application wrote.
    pub(crate) fn in_memory(
        pieces: &[(SnapshotSection, Bytes)],
        revision: Revision,
        term: Term,
        version: Version,
    ) -> Self {
        let group = GroupId(1);
        let pieces = pieces.iter().filter(|(_, piece)| !piece.is_empty()).cloned();
        let (of_host, packed): (Vec<_>, Vec<_>) = pieces.partition(|(section, _)| *section == SnapshotSection::Host);
        let ready: VecDeque<Bytes> = of_host.into_iter().map(|(_, piece)| piece).collect();

        let temporary = || {
            let name = format!(
                "libraft-restoring-{:016x}",
                getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?
            );
            std::path::absolute(std::env::temp_dir().join(name))
        };

        let total_bytes = ready.iter().map(|piece| piece.len() as u64).sum::<u64>();
        Self {
            file: None,
            decoder: endpoint::SnapshotReader::new(group),
            sessions: SessionsReader::default(),
            ready: ready.clone(),
            is_at_end: true,
            in_memory: ready,
            extract_path: (!packed.is_empty()).then(temporary),
            packed,
            extracted: None,
            group,
            total_bytes: total_bytes.into(),
            revision,
            term,
            version,
        }
    }

    /// Returns the size of the snapshot in bytes, excluding its files.
    ///
    /// The first call reads the entire snapshot file, so avoid it unless you need the size. Returns 0 if the file
    /// cannot be read, in which case reading the snapshot reports the error.
    pub fn total_bytes(&self) -> u64 {
        *self.total_bytes.get_or_init(|| self.count_bytes().unwrap_or(0))
    }

    fn count_bytes(&self) -> io::Result<u64> {
        let mut total_bytes = 0;
        self.for_each_block(|section, block| {
            total_bytes += if section == SnapshotSection::Host { block.len() as u64 } else { 0 };
            Ok(())
        })?;
        Ok(total_bytes)
    }

    /// Returns the absolute path of a directory that contains the files from [`SnapshotSource::files`], or `None` if
    /// the snapshot has no files.
    ///
    /// If the snapshot has files, [`StateMachine::restore`] must call this method or the restore fails.
    ///
    /// The first call blocks while it extracts, verifies and syncs the files into a new subdirectory of the data
    /// directory. The application owns these copies and may modify or move them. The engine removes whatever remains
    /// after `restore` returns, or at the next startup if the process crashes.
    ///
    /// # Errors
    /// Fails if the snapshot cannot be read or the files cannot be written, for example because the disk is full.
    pub fn directory(&mut self) -> io::Result<Option<&Path>> {
        if let (None, Some(path)) = (&self.extracted, &self.extract_path) {
            let path = path.as_ref().map_err(|error| io::Error::new(error.kind(), error.to_string()))?;
            let failed = |error: io::Error| {
                io::Error::new(error.kind(), format!("cannot extract snapshot files to {}: {error}", path.display()))
            };
            let _survives = SurvivesFileLimit::new();
            let mut extracted = ExtractedFiles::create(path.clone()).map_err(failed)?;
            self.for_each_block(|section, block| extracted.push(section, block)).map_err(failed)?;
            self.extracted = Some(extracted);
        }
        Ok(self.extracted.as_ref().map(ExtractedFiles::path))
    }

    /// Called after `restore`. Fails if the state machine ignored the files, because it has then restored only part of
    /// its state.
    pub(crate) fn check_files_were_taken(&self) -> Result<(), String> {
        if self.extract_path.is_some() && self.extracted.is_none() {
            return Err("the snapshot has files, but `restore` did not request their directory. Only Rust, C and C++ \
                 applications can restore snapshot files"
                .into());
        }
        Ok(())
    }

    /// Reads and verifies the entire file, calling `each` for every block.
    fn for_each_block(&self, mut each: impl FnMut(SnapshotSection, &[u8]) -> io::Result<()>) -> io::Result<()> {
        let Some(file) = &self.file else {
            return self.packed.iter().try_for_each(|(section, piece)| each(*section, piece));
        };

        let (mut decoder, mut offset) = (endpoint::SnapshotReader::new(self.group), 0);
        loop {
            let mut buffer = vec![0; READ_BYTES];
            let count = file.read_at(&mut buffer, offset)?;
            if count == 0 {
                return decoder.finish().map_err(io::Error::other);
            }
            buffer.truncate(count);
            offset += count as u64;
            let blocks = decoder.push(buffer.into()).map_err(io::Error::other)?;
            blocks.iter().try_for_each(|(section, block)| each(*section, block))?;
        }
    }

    /// Returns the group's revision as of the snapshot. It can be higher than the revision of the last command passed
    /// to `apply`, because session entries also consume revisions.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns the term of the last entry that the snapshot covers.
    pub fn term(&self) -> Term {
        self.term
    }

    /// Returns the group's version as of the snapshot. Always write snapshots in the format of the group's version,
    /// because older members may have to restore them.
    pub fn version(&self) -> Version {
        self.version
    }

    /// Starts reading again from the first byte, for language bindings whose readers are seekable.
    ///
    /// # Errors
    /// Fails if the file cannot be repositioned.
    #[doc(hidden)]
    pub fn rewind(&mut self) -> io::Result<()> {
        if let Some(file) = &mut self.file {
            file.rewind()?;
            self.decoder = endpoint::SnapshotReader::new(self.group);
            self.sessions = SessionsReader::default();
            self.is_at_end = false;
        }
        self.ready = self.in_memory.clone();
        Ok(())
    }

    /// Reads the sessions, which precede the application's bytes.
    pub(crate) fn take_sessions(&mut self) -> io::Result<Sessions> {
        self.fill()?;
        std::mem::take(&mut self.sessions).finish().map_err(io::Error::other)
    }

    /// Reads from the file until application bytes are available or there are no more.
    fn fill(&mut self) -> io::Result<()> {
        let Some(file) = &mut self.file else { return Ok(()) };
        while self.ready.is_empty() && !self.is_at_end {
            let mut buffer = vec![0; READ_BYTES];
            let count = file.read(&mut buffer)?;
            buffer.truncate(count);
            if count == 0 {
                self.decoder.finish().map_err(io::Error::other)?;
                self.is_at_end = true;
            } else {
                let decoded = self.decoder.push(buffer.into()).map_err(io::Error::other)?;
                for (section, piece) in decoded {
                    match section {
                        SnapshotSection::Sessions => self.sessions.push(&piece).map_err(io::Error::other)?,
                        SnapshotSection::Host => self.ready.push_back(piece),
                        _ => self.is_at_end = true,
                    }
                }
            }
        }
        Ok(())
    }
}

impl Read for SnapshotReader {
    /// Reads the next bytes. Returns 0 at the end, and only if all bytes were intact.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if buffer.is_empty() {
            return Ok(0);
        }
        self.fill()?;
        let Some(piece) = self.ready.front_mut() else { return Ok(0) };
        let count = piece.len().min(buffer.len());
        buffer[..count].copy_from_slice(&piece.split_to(count));
        if piece.is_empty() {
            self.ready.pop_front();
        }
        Ok(count)
    }
}
