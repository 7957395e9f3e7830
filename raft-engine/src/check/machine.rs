//! Wraps one instance of the application's state machine and turns any misbehavior into an error message.

use std::fmt;

use bytes::Bytes;
use std::sync::OnceLock;

use raft_proto::apply::{Applier, Completion, Outcome, Proposals, Proposed, Queries, Results, StateAt};
use raft_proto::types::{
    Deadline, Entry, EntryKind, HostDigest, NewEntry, Position, ReadPoint, Reading, RequestId, ServerId,
    SnapshotSection, Version,
};
use sha2::{Digest, Sha256};

use super::history::Logged;
use super::options::Factory;
use crate::callback::call;
use crate::machine::evaluate::EvaluateBatch;
use crate::machine::snapshot_files::{Packing, SnapshotFile};
use crate::machine::state_machine::{ApplyBatch, Query, SnapshotReader, SnapshotSource, StateMachine};
use crate::requests::table::OpenRequests;

/// The ID of the server that the state machine appears to run on.
const LOCAL_SERVER: ServerId = ServerId(1);

/// The buffer size for one snapshot step, in bytes. It is smaller than on a real server so that even a small state
/// needs several steps.
const STEP_BYTES: usize = 4 << 10;

/// The maximum snapshot size, in bytes.
const MAX_SNAPSHOT_BYTES: usize = 64 << 20;

/// The maximum number of snapshot steps that write no data.
const MAX_EMPTY_STEPS: usize = 10_000;

/// After this many empty steps, each further empty step sleeps for a millisecond, because the state machine may be
/// waiting for another process.
const QUICK_EMPTY_STEPS: usize = 100;

/// Results, query responses and snapshots larger than this are compared by hash.
const MAX_SHOWN_BYTES: usize = 200;

/// The output of one snapshot step.
pub(super) type Piece = (SnapshotSection, Bytes);

/// A state machine for the lifetime of one simulated process, driven by the same applier as on a real server.
pub(super) struct Machine {
    machine: Option<Box<dyn StateMachine>>,
    /// The state machine's version, which the simulated group uses from the start.
    version: Version,
    evaluates: bool,
    applier: Applier,
    results: Results,
}

impl Machine {
    /// Creates a state machine in the empty state.
    pub(super) fn new(factory: &mut Factory<'_>) -> Result<Self, String> {
        let made = call(factory).and_then(|made| made);
        let mut machine = made.map_err(|message| format!("cannot create a state machine: {message}"))?;
        let applied = call(|| machine.applied_revision()).map_err(|message| format!("`applied_revision` {message}"))?;
        let results = Results::new(Entry::MAX_COMMAND_BYTES);
        let version = call(|| machine.version()).map_err(|message| format!("`version` {message}"))?;
        if version > 0 {
            let set = call(|| machine.set_group_version(version)).and_then(|set| set);
            set.map_err(|message| format!("`set_group_version` failed: {message}"))?;
        }
        let evaluates = call(|| machine.evaluates()).map_err(|message| format!("`evaluates` {message}"))?;
        let applier = Applier::new(0).with_version(version);
        let machine = Self { machine: Some(machine), version, evaluates, applier, results };
        if applied > 0 {
            return Err(format!(
                "a new state machine reports that it has applied command {applied}, but it must start empty"
            ));
        }
        Ok(machine)
    }

    fn machine(&mut self) -> &mut dyn StateMachine {
        self.machine.as_deref_mut().expect("only `drop` takes it")
    }

    pub(super) fn evaluates(&self) -> bool {
        self.evaluates
    }

    /// Runs a command as the leader would, ignoring any earlier evaluation of it, and returns the result.
    pub(super) fn run(&mut self, command: &Logged) -> Result<Seen, String> {
        let mut batch = vec![Logged { evaluated: Vec::new(), ..command.clone() }];
        if self.evaluates {
            self.set_clocks(command);
            batch = self.evaluate(&batch)?;
        }
        Ok(self.apply(&batch)?.remove(0))
    }

    /// Moves the applier to just before a command.
    pub(super) fn set_clocks(&mut self, command: &Logged) {
        self.pass(entries_of(command).take(2).collect());
    }

    /// Passes entries to the applier, to set its revision and clocks. The state machine does not see them.
    fn pass(&mut self, entries: Vec<Entry>) {
        let batch = self.applier.committed(LOCAL_SERVER, entries, Vec::new());
        drop(self.applier.applied(batch, &self.results, None));
    }

    /// Evaluates a tick, or commands with consecutive revisions, after [`Machine::set_clocks`]. Returns at least the
    /// first of them.
    pub(super) fn evaluate(&mut self, commands: &[Logged]) -> Result<Vec<Logged>, String> {
        let Logged { revision, term, log_time, .. } = commands[0];
        let proposals = Proposals {
            may_have_old_holders: false,
            after: Position { term, index: revision },
            revision: revision - 1,
            log_time,
            entries: commands.iter().map(Logged::proposal).collect(),
            max_entry_bytes: Entry::MAX_COMMAND_BYTES,
            max_batch_bytes: usize::MAX,
        };
        let mut evaluation = self.applier.evaluation(proposals, commands.len(), &self.results);

        let within = format!("in a batch from command {revision} to {}", commands[commands.len() - 1].revision);
        let called = call(|| self.machine().evaluate(&mut EvaluateBatch::new(&mut evaluation)));
        called
            .map_err(|message| format!("`evaluate` {message}, {within}"))?
            .map_err(|message| format!("`evaluate` failed {within}: {message}"))?;
        if !evaluation.end_call(Ok(())) {
            return Err(format!("`evaluate` produced an effect that is too large, {within}"));
        }

        let (entries, _) = evaluation.finish();
        let evaluated = entries.split_inclusive(|entry| entry.kind != EntryKind::EffectPart).zip(commands);
        Ok(evaluated.map(|(entries, command)| Logged { evaluated: entries.into(), ..command.clone() }).collect())
    }

    /// Applies a batch, and returns the results.
    pub(super) fn apply(&mut self, commands: &[Logged]) -> Result<Vec<Seen>, String> {
        let Some(last) = commands.last() else { return Ok(Vec::new()) };

        // Mark every command as proposed locally so that its result is kept. No client is waiting for these results.
        let (mut entries, mut proposed) = (Vec::new(), Vec::new());
        for command in commands {
            entries.extend(entries_of(command));
            let entry = entries.len() as u32 - 1;
            proposed.push(Proposed { entry, request_id: RequestId(0), is_from_session_object: false });
        }
        let batch = self.applier.committed(LOCAL_SERVER, entries, proposed);

        let machine = self.machine.as_deref_mut().expect("only `drop` takes it");
        batch.begin(&mut self.results);
        let (no_callers, parts) = (OpenRequests::new(), (&batch, &mut self.results, &mut Queries::default()));
        let apply = || machine.apply(&mut ApplyBatch::new(parts, 0..batch.len(), &no_callers));
        match if batch.is_empty() { Ok(Ok(())) } else { call(apply) } {
            Ok(Ok(())) => {
                let mut completions = Vec::with_capacity(commands.len());
                self.applier.applied(batch, &self.results, None).end_requests(&mut self.results, |_, ends| {
                    completions.push(ends.of(0, 0));
                });
                Ok(completions.iter().map(Seen::from).collect())
            }
            Ok(Err(failure)) => {
                let failed = batch.command(failure.applied.min(batch.len() - 1));
                Err(format!("`apply` failed at command {}: {}", failed.revision, failure.message))
            }
            Err(message) => {
                let (first, last) = (commands[0].revision, last.revision);
                Err(format!("`apply` {message}, in a batch from command {first} to {last}"))
            }
        }
    }

    /// Returns the state machine's current deadline.
    pub(super) fn deadline(&mut self) -> Result<Deadline, String> {
        call(|| self.machine().deadline()).map_err(|message| format!("`deadline` {message}"))
    }

    /// Starts a snapshot. Returns `None` if the state machine cannot take one now, which is not an error.
    pub(super) fn snapshot(&mut self) -> Result<Option<Snapshot>, String> {
        match call(|| self.machine().snapshot()) {
            Ok(source) => Ok(source.ok().map(Snapshot::new)),
            Err(message) => Err(format!("`snapshot` {message}")),
        }
    }

    /// Restores the state from a snapshot whose last command is `last`.
    pub(super) fn restore(&mut self, pieces: &[Piece], last: Option<&Logged>) -> Result<(), String> {
        let (revision, term) = last.map_or((0, 0), |last| (last.last_revision(), last.term));
        self.applier = Applier::new(0).with_version(self.version);
        if let Some(last) = last {
            self.pass(entries_of(last).collect());
        }

        let mut reader = SnapshotReader::in_memory(pieces, revision, term, self.version);
        match call(|| self.machine().restore(&mut reader)) {
            Ok(restored) => restored
                .and_then(|()| reader.check_files_were_taken())
                .map_err(|message| format!("`restore` failed: {message}")),
            Err(message) => Err(format!("`restore` {message}")),
        }
    }

    /// Observes the state: its digest (or a snapshot if there is no digest), its deadline and its query responses.
    pub(super) fn show(&mut self, queries: &[Vec<u8>]) -> Result<Shown, String> {
        let digest = call(|| self.machine().digest()).map_err(|message| format!("`digest` {message}"))?;
        let state = match digest {
            Ok(Some(digest)) => State::Digest(digest),
            Ok(None) => self.whole_snapshot()?,
            Err(_) => State::Hidden,
        };

        let mut answers = Vec::with_capacity(queries.len());
        let at = self.applier.read(ReadPoint::Index(0)).expect("the check stops at the first failure");
        for request in queries {
            let (StateAt { revision, log_time, wall_time }, prefix) = (at, &OnceLock::new());
            let query = Query {
                request,
                revision,
                log_time,
                wall_time,
                client: None,
                may_wait: false,
                waited_through: 0,
                prefix,
            };
            let mut reply = Vec::new();
            let answered = call(|| self.machine().query(query, &mut reply));
            answers.push(answered.map_err(|message| format!("`query` {message}"))?.map(|()| Seen::from(&reply[..])));
        }

        Ok(Shown { state, deadline: self.deadline()?, answers })
    }

    fn whole_snapshot(&mut self) -> Result<State, String> {
        let Some(mut snapshot) = self.snapshot()? else { return Ok(State::Hidden) };
        let Some(pieces) = snapshot.finish()? else { return Ok(State::Hidden) };
        let pieces: Vec<&[u8]> = pieces.iter().map(|(_, piece)| &piece[..]).collect();
        Ok(State::Snapshot(Seen::from(&pieces.concat()[..])))
    }
}

/// Returns the command's entries, preceded by two no-ops that reset the clock to the command's original wall time.
fn entries_of(command: &Logged) -> impl Iterator<Item = Entry> {
    // Indexes may have gaps and duplicates here, so each command can use its revision as its index.
    let position = Position { term: command.term, index: command.revision };
    let reading = Reading { earliest: command.wall_time, latest: command.wall_time };
    let own = if command.evaluated.is_empty() { vec![command.proposal()] } else { command.evaluated.clone() };
    let no_ops =
        [Reading::RESET.into(), reading.payload()].map(|payload| NewEntry::of_engine(EntryKind::NoOp, payload));
    no_ops.into_iter().chain(own).map(move |new| Entry::numbered(position, command.log_time, command.revision - 1, new))
}

impl Drop for Machine {
    fn drop(&mut self) {
        let machine = self.machine.take();
        let _ = call(|| drop(machine));
    }
}

/// A snapshot that a state machine has started.
pub(super) struct Snapshot {
    /// `None` once the snapshot is complete or aborted.
    source: Option<Box<dyn SnapshotSource>>,
    /// The data written so far, or `None` if the application aborted the snapshot, which is not an error.
    pieces: Option<Vec<Piece>>,
    bytes: usize,
    /// The number of steps that wrote no data.
    empty_steps: usize,
}

impl Snapshot {
    fn new(source: Box<dyn SnapshotSource>) -> Self {
        Self { source: Some(source), pieces: Some(Vec::new()), bytes: 0, empty_steps: 0 }
    }

    /// Writes the next part, if there is one.
    pub(super) fn step(&mut self) -> Result<(), String> {
        let (Some(source), Some(pieces)) = (&mut self.source, &mut self.pieces) else { return Ok(()) };

        let mut buffer = vec![0; STEP_BYTES];
        let step = match call(|| source.write(&mut buffer)) {
            Ok(Ok(step)) => step,
            Ok(Err(_)) => {
                self.pieces = None;
                self.release();
                return Ok(());
            }
            Err(message) => return Err(format!("writing a snapshot {message}")),
        };
        if step.bytes > buffer.len() {
            return Err(format!("a snapshot step wrote {} bytes to a buffer of {STEP_BYTES}", step.bytes));
        }

        buffer.truncate(step.bytes);
        self.bytes += step.bytes;
        self.empty_steps += usize::from(buffer.is_empty());
        if buffer.is_empty() && self.empty_steps > QUICK_EMPTY_STEPS {
            #[expect(clippy::disallowed_methods, reason = "the state machine cannot signal that more data is ready")]
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        pieces.push((SnapshotSection::Host, buffer.into()));

        if step.is_last {
            match call(|| source.files()).map_err(|message| format!("listing the snapshot's files {message}"))? {
                Ok(files) => pack(&files, pieces)?,
                Err(_) => self.pieces = None,
            }
            self.release();
        } else if self.empty_steps > MAX_EMPTY_STEPS {
            return Err(format!("a snapshot is not making progress: {MAX_EMPTY_STEPS} steps wrote nothing"));
        } else if self.bytes > MAX_SNAPSHOT_BYTES {
            return Err(too_long());
        }
        Ok(())
    }

    /// Writes the rest of the snapshot and returns all its pieces, or `None` if the application aborted it.
    pub(super) fn finish(&mut self) -> Result<Option<&[Piece]>, String> {
        while self.source.is_some() {
            self.step()?;
        }
        Ok(self.pieces.as_deref())
    }

    fn release(&mut self) {
        let source = self.source.take();
        let _ = call(|| drop(source));
    }
}

/// Appends the files listed by a state machine to the pieces of its snapshot.
fn pack(files: &[SnapshotFile], pieces: &mut Vec<Piece>) -> Result<(), String> {
    if files.is_empty() {
        return Ok(());
    }

    let failed = |message| format!("cannot add a file to the snapshot: {message}");
    let (mut packing, mut bytes) = (Packing::new(files).map_err(failed)?, 0);
    while bytes <= MAX_SNAPSHOT_BYTES {
        let (section, piece, is_last) = packing.next_piece(STEP_BYTES).map_err(failed)?;
        bytes += piece.len();
        pieces.push((section, piece));
        if is_last {
            return Ok(());
        }
    }
    Err(too_long())
}

fn too_long() -> String {
    format!("a snapshot is larger than {MAX_SNAPSHOT_BYTES} bytes; generate commands that create less state")
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        self.release();
    }
}

/// Everything that can be observed about a state machine's state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Shown {
    pub(super) state: State,
    pub(super) deadline: Deadline,
    pub(super) answers: Vec<Result<Seen, String>>,
}

/// The state itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum State {
    Digest(HostDigest),
    Snapshot(Seen),
    /// Neither a digest nor a snapshot is currently available.
    Hidden,
}

impl State {
    /// Returns whether the states are known to differ. A hidden state matches any state.
    pub(super) fn differs(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Digest(one), Self::Digest(other)) => one != other,
            (Self::Snapshot(one), Self::Snapshot(other)) => one != other,
            _ => false,
        }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Digest(digest) => write!(f, "the digest {digest}"),
            Self::Snapshot(snapshot) => write!(f, "the snapshot {snapshot}"),
            Self::Hidden => f.write_str("no digest and no snapshot"),
        }
    }
}

/// Application output, kept for comparison and printing. Large values are stored as hashes to save memory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Seen {
    Short(Vec<u8>),
    Long {
        bytes: usize,
        sha256: HostDigest,
    },
    /// The state machine rejected the command.
    Rejected {
        code: i32,
        reason: Box<Seen>,
    },
}

impl From<&[u8]> for Seen {
    fn from(bytes: &[u8]) -> Self {
        match bytes.len() {
            0..=MAX_SHOWN_BYTES => Self::Short(bytes.to_vec()),
            length => Self::Long { bytes: length, sha256: HostDigest(Sha256::digest(bytes).into()) },
        }
    }
}

impl From<&Completion> for Seen {
    fn from(Completion { outcome, result, .. }: &Completion) -> Self {
        match (outcome, Self::from(&result[..])) {
            (Outcome::Rejected { rejection_code: code }, reason) => {
                Self::Rejected { code: *code, reason: Box::new(reason) }
            }
            (_, result) => result,
        }
    }
}

impl fmt::Display for Seen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Short(bytes) => write!(f, "\"{}\"", bytes.escape_ascii()),
            Self::Long { bytes, sha256 } => write!(f, "<{bytes} bytes, SHA-256 {:.16}...>", sha256.to_string()),
            Self::Rejected { code, reason } => write!(f, "a rejection with code {code} and reason {reason}"),
        }
    }
}
