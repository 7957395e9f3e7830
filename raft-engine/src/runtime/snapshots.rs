//! Writes snapshots, one step at a time: on a thread of its own, so that entries are applied meanwhile; or, with
//! [`crate::Dispatch::Host`], on the thread that dispatches, between two batches. The files that a host names are read on
//! another thread in both cases.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;

use bytes::Bytes;
use raft_proto::apply::FrozenSessions;
use raft_proto::endpoint::{Event, Report};
use raft_proto::types::{GroupId, SnapshotSection};

use super::input::Input;
use crate::callback::{call, caught};
use crate::machine::snapshot_files::{Packing, SnapshotFile};
use crate::machine::state_machine::SnapshotSource;
use crate::os::sync::{Mutex, lock};
use crate::os::sys;

/// The most that one step writes, in bytes.
const STEP_BYTES: usize = 256 << 10;

/// The next thing to do for a group's snapshot.
pub(crate) enum Task {
    Begin(GroupId, Box<FrozenSessions>, Box<dyn SnapshotSource>),
    Step(GroupId),
    Release(GroupId),
    /// As `Release`, and says [`Input::Released`] behind the last report of the group.
    End(GroupId),
}

/// Reports to the loop, from any thread.
pub(crate) type SendReport = Arc<dyn Fn(Input) + Send + Sync>;

fn input(group: GroupId, report: Report) -> Input {
    Input::Event(Event::Report { group, report })
}

/// Writes snapshots.
pub(crate) enum SnapshotWriter {
    /// On the thread that dispatches.
    Here(Sources),
    /// On `raft-snapshot`.
    Thread(mpsc::Sender<Task>),
}

impl SnapshotWriter {
    /// Starts the thread, which ends when all senders are dropped.
    pub(crate) fn start_thread(report: SendReport) -> io::Result<(mpsc::Sender<Task>, JoinHandle<()>)> {
        let (sender, receiver) = mpsc::channel();
        let mut sources = Sources::new(report);
        let thread = sys::spawn("raft-snapshot", move || receiver.iter().for_each(|task| sources.run(task)))?;
        Ok((sender, thread))
    }

    pub(crate) fn run(&mut self, task: Task) {
        match self {
            Self::Here(sources) => sources.run(task),
            // The thread ends after the sender is dropped. If it has ended, the server is closing, and needs no
            // snapshot.
            Self::Thread(sender) => drop(sender.send(task)),
        }
    }
}

/// The snapshots that are being written, by group.
pub(crate) struct Sources {
    report: SendReport,
    sources: BTreeMap<GroupId, Source>,
    /// Started when a host first names files.
    packer: Option<PackerThread>,
}

/// One snapshot being written.
struct Source {
    /// The group's sessions, until they are written: they come first.
    sessions: Option<Box<FrozenSessions>>,
    host: Box<dyn SnapshotSource>,
    /// The files of the host, once its bytes are written: they come last.
    files: Option<Arc<Files>>,
}

/// The files of a snapshot.
struct Files {
    named: Vec<SnapshotFile>,
    /// From the first step on. Only `raft-pack` uses it.
    packing: Mutex<Option<Packing>>,
}

/// `raft-pack`, which reads the next piece of the files that it is sent. `None` stands for [`Task::End`].
struct PackerThread {
    steps: mpsc::Sender<(GroupId, Option<Arc<Files>>)>,
    thread: JoinHandle<()>,
}

impl Source {
    /// The host's next bytes, and whether they end the snapshot.
    fn write(&mut self) -> Result<(SnapshotSection, Bytes, bool), String> {
        let mut buffer = vec![0; STEP_BYTES];
        let step = self.host.write(&mut buffer)?;
        if step.bytes > buffer.len() {
            return Err(format!("a step of {} bytes does not fit its buffer of {STEP_BYTES}", step.bytes));
        }
        buffer.truncate(step.bytes);
        let named = if step.is_last { self.host.files()? } else { Vec::new() };
        self.files = (!named.is_empty()).then(|| Arc::new(Files { named, packing: Mutex::new(None) }));
        Ok((SnapshotSection::Host, buffer.into(), step.is_last && self.files.is_none()))
    }
}

impl Files {
    fn read(&self) -> Result<(SnapshotSection, Bytes, bool), String> {
        match &mut *lock(&self.packing) {
            Some(packing) => packing.next_piece(STEP_BYTES),
            none => none.insert(Packing::new(&self.named)?).next_piece(STEP_BYTES),
        }
    }
}

impl PackerThread {
    fn start(report: SendReport) -> io::Result<Self> {
        let (steps, receiver) = mpsc::channel::<(GroupId, Option<Arc<Files>>)>();
        let step = |(group, files): (_, Option<Arc<Files>>)| {
            files.map_or(Input::Released(group), |files| input(group, report_of(caught(|| files.read()))))
        };
        let run = move || receiver.iter().map(step).for_each(&*report);
        Ok(Self { steps, thread: sys::spawn("raft-pack", run)? })
    }
}

/// The report of a step, which may have failed or panicked.
fn report_of(step: Result<Result<(SnapshotSection, Bytes, bool), String>, String>) -> Report {
    match step {
        Ok(Ok((section, bytes, is_last))) => Report::SnapshotChunk { section, bytes, is_last },
        Ok(Err(message)) => Report::SnapshotFailed { message },
        Err(panic) => Report::SnapshotFailed { message: format!("snapshot {panic}") },
    }
}

impl Sources {
    pub(crate) fn new(report: SendReport) -> Self {
        Self { report, sources: BTreeMap::new(), packer: None }
    }

    fn run(&mut self, task: Task) {
        match task {
            Task::Begin(group, sessions, host) => {
                let former = self.sources.insert(group, Source { sessions: Some(sessions), host, files: None });
                let _ = call(|| drop(former));
            }
            Task::Step(group) => self.step(group),
            Task::Release(group) => {
                let source = self.sources.remove(&group);
                let _ = call(|| drop(source));
            }
            Task::End(group) => {
                self.run(Task::Release(group));
                match &self.packer {
                    Some(packer) => drop(packer.steps.send((group, None))),
                    None => (self.report)(Input::Released(group)),
                }
            }
        }
    }

    fn step(&mut self, group: GroupId) {
        // There is none if the snapshot failed to begin, which was reported.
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
        match self.packer.take().map_or_else(|| PackerThread::start(self.report.clone()), Ok) {
            // The thread ends only after the sender is dropped.
            Ok(packer) => drop(self.packer.insert(packer).steps.send((group, Some(files)))),
            Err(error) => {
                (self.report)(input(group, Report::SnapshotFailed { message: format!("starting raft-pack: {error}") }))
            }
        }
    }
}

impl Drop for Sources {
    fn drop(&mut self) {
        if let Some(PackerThread { steps, thread }) = self.packer.take() {
            drop(steps);
            // Its steps do not panic.
            let _ = thread.join();
        }
        for (_, source) in std::mem::take(&mut self.sources) {
            let _ = call(|| drop(source));
        }
    }
}
