//! Writes snapshots one step at a time. The steps normally run on [dedicated threads](SnapshotThreads) so that entries
//! can be applied concurrently. With [`crate::Dispatch::Host`], they run on the dispatching thread between batches,
//! except that backups and the files that the application adds to a snapshot are read on the `raft-pack` thread.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;

use bytes::Bytes;
use raft_proto::apply::FrozenSessions;
use raft_proto::endpoint::{Event, Report};
use raft_proto::types::{GroupId, SnapshotSection};

use super::input::Input;
use super::snapshot_threads::SnapshotThreads;
use crate::callback::{call, caught};
use crate::machine::backup_source::{Pass, VerifiedBackup};
use crate::machine::snapshot_files::{Packing, SnapshotFile};
use crate::machine::state_machine::SnapshotSource;
use crate::os::sync::{Mutex, lock};
use crate::os::sys;

/// The maximum number of bytes written in one step.
const STEP_BYTES: usize = 256 << 10;

/// An operation on a group's snapshot.
pub(crate) enum Task {
    Begin(GroupId, Box<FrozenSessions>, Box<dyn SnapshotSource>),
    /// Like `Begin`, but the state comes from a backup.
    BeginFromBackup(GroupId, Box<FrozenSessions>, Arc<VerifiedBackup>),
    Step(GroupId),
    Release(GroupId),
    /// Like `Release`, but also sends [`Input::Released`] after the group's last report.
    End(GroupId),
}

impl Task {
    pub(super) fn group(&self) -> GroupId {
        match self {
            Self::Begin(group, ..) | Self::BeginFromBackup(group, ..) => *group,
            Self::Step(group) | Self::Release(group) | Self::End(group) => *group,
        }
    }
}

/// Reports to the loop, from any thread.
pub(crate) type SendReport = Arc<dyn Fn(Input) + Send + Sync>;

fn input(group: GroupId, report: Report) -> Input {
    Input::Event(Event::Report { group, report })
}

/// Writes snapshots.
pub(crate) enum SnapshotWriter {
    /// Writes on the dispatching thread.
    Here(Sources),
    /// Writes on the `raft-snapshot` threads, which a server's dispatchers share.
    Threads(Arc<SnapshotThreads>),
}

impl SnapshotWriter {
    /// Creates a writer that runs the application's callbacks on the dispatching thread.
    pub(crate) fn here(report: SendReport) -> Self {
        Self::Here(Sources::new(report, FileReader::Packer(None)))
    }

    pub(crate) fn run(&mut self, task: Task) {
        match self {
            Self::Here(sources) => sources.run(task),
            Self::Threads(threads) => threads.submit(task),
        }
    }
}

/// Snapshots that are being written, by group.
pub(crate) struct Sources {
    report: SendReport,
    sources: BTreeMap<GroupId, Source>,
    file_reader: FileReader,
}

/// Where the [`Files`] of a snapshot are read.
pub(super) enum FileReader {
    /// On the thread that runs the step.
    Inline,
    /// On a thread that is started the first time a snapshot includes files.
    Packer(Option<PackerThread>),
}

/// One snapshot being written.
struct Source {
    /// The group's sessions, which are written first. `None` once they are written.
    sessions: Option<Box<FrozenSessions>>,
    host: Box<dyn SnapshotSource>,
    /// The application's files, which are written last. Set once its byte stream is complete.
    files: Option<Arc<Files>>,
}

/// The part of a snapshot that is read from files. Its steps never overlap, so the locks are uncontended.
enum Files {
    /// The application's files. The first step initializes the packing.
    Named(Vec<SnapshotFile>, Mutex<Option<Packing>>),
    Backup(Arc<VerifiedBackup>, Box<Mutex<Pass>>),
}

/// The `raft-pack` thread. For each message, it reads the next piece of the given files; `None` represents
/// [`Task::End`].
pub(super) struct PackerThread {
    steps: mpsc::Sender<(GroupId, Option<Arc<Files>>)>,
    thread: JoinHandle<()>,
}

impl Source {
    /// Returns the application's next chunk and whether it completes the snapshot.
    fn write(&mut self) -> Result<(SnapshotSection, Bytes, bool), String> {
        let mut buffer = vec![0; STEP_BYTES];
        let step = self.host.write(&mut buffer)?;
        if step.bytes > buffer.len() {
            return Err(format!(
                "a snapshot step of {} bytes does not fit its buffer of {STEP_BYTES} bytes",
                step.bytes
            ));
        }
        buffer.truncate(step.bytes);
        let named = if step.is_last { self.host.files()? } else { Vec::new() };
        self.files = (!named.is_empty()).then(|| Arc::new(Files::Named(named, Mutex::new(None))));
        Ok((SnapshotSection::Host, buffer.into(), step.is_last && self.files.is_none()))
    }
}

impl Files {
    fn read(&self) -> Result<(SnapshotSection, Bytes, bool), String> {
        match self {
            Self::Named(named, packing) => match &mut *lock(packing) {
                Some(packing) => packing.next_piece(STEP_BYTES),
                none => none.insert(Packing::new(named)?).next_piece(STEP_BYTES),
            },
            Self::Backup(backup, pass) => backup.next_block(&mut lock(pass)),
        }
    }
}

impl PackerThread {
    fn start(report: SendReport) -> io::Result<Self> {
        let (steps, receiver) = mpsc::channel::<(GroupId, Option<Arc<Files>>)>();
        let run = move || {
            for (group, files) in &receiver {
                let next = match files {
                    Some(files) => input(group, report_of(caught(|| files.read()))),
                    None => Input::Released(group),
                };
                report(next);
            }
        };
        Ok(Self { steps, thread: sys::spawn("raft-pack", run)? })
    }
}

/// Converts the result of a step, which may have failed or panicked, into a report.
fn report_of(step: Result<Result<(SnapshotSection, Bytes, bool), String>, String>) -> Report {
    match step {
        Ok(Ok((section, bytes, is_last))) => Report::SnapshotChunk { section, bytes, is_last },
        Ok(Err(message)) => Report::SnapshotFailed { message },
        Err(panic) => Report::SnapshotFailed { message: format!("snapshot {panic}") },
    }
}

impl Sources {
    pub(super) fn new(report: SendReport, file_reader: FileReader) -> Self {
        Self { report, sources: BTreeMap::new(), file_reader }
    }

    pub(super) fn has_snapshot(&self, group: GroupId) -> bool {
        self.sources.contains_key(&group)
    }

    pub(super) fn run(&mut self, task: Task) {
        match task {
            Task::Begin(group, sessions, host) => {
                let former = self.sources.insert(group, Source { sessions: Some(sessions), host, files: None });
                let _ = call(|| drop(former));
            }
            Task::BeginFromBackup(group, mut sessions, backup) => {
                sessions.continue_clocks(&backup.sessions);
                let files = Some(Arc::new(Files::Backup(backup, Box::default())));
                let host = Box::new(io::Cursor::new([]));
                self.sources.insert(group, Source { sessions: Some(sessions), host, files });
            }
            Task::Step(group) => self.step(group),
            Task::Release(group) => {
                let source = self.sources.remove(&group);
                let _ = call(|| drop(source));
            }
            Task::End(group) => {
                self.run(Task::Release(group));
                match &self.file_reader {
                    FileReader::Packer(Some(packer)) => drop(packer.steps.send((group, None))),
                    FileReader::Packer(None) | FileReader::Inline => (self.report)(Input::Released(group)),
                }
            }
        }
    }

    fn step(&mut self, group: GroupId) {
        // There is no source if the snapshot failed to start, which has already been reported.
        let Some(source) = self.sources.get_mut(&group) else { return };

        if let Some(sessions) = &mut source.sessions {
            let (bytes, has_ended) = sessions.next_piece(STEP_BYTES);
            source.sessions.take_if(|_| has_ended);
            let section = SnapshotSection::Sessions;
            return (self.report)(input(group, Report::SnapshotChunk { section, bytes, is_last: false }));
        }

        let Some(files) = source.files.clone() else {
            return (self.report)(input(group, report_of(call(|| source.write()))));
        };

        let FileReader::Packer(packer) = &mut self.file_reader else {
            return (self.report)(input(group, report_of(caught(|| files.read()))));
        };

        match packer.take().map_or_else(|| PackerThread::start(self.report.clone()), Ok) {
            // The thread exits only after the sender is dropped.
            Ok(started) => drop(packer.insert(started).steps.send((group, Some(files)))),
            Err(error) => (self.report)(input(
                group,
                Report::SnapshotFailed { message: format!("cannot start the raft-pack thread: {error}") },
            )),
        }
    }
}

impl Drop for Sources {
    fn drop(&mut self) {
        let file_reader = std::mem::replace(&mut self.file_reader, FileReader::Inline);
        if let FileReader::Packer(Some(PackerThread { steps, thread })) = file_reader {
            drop(steps);
            // The thread catches panics in its steps.
            let _ = thread.join();
        }
        for (_, source) in std::mem::take(&mut self.sources) {
            let _ = call(|| drop(source));
        }
    }
}
