//! Log writes, which run on the thread that owns the event loop. The thread releases the loop during a write, as it
//! does for application callbacks, so that a stalled disk blocks nothing else. Only one write runs at a time, and the
//! data that accumulates meanwhile forms the next write.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use raft_proto::types::{DiskDone, DiskError, DiskWork, DiskWorkId, FileName, LogData};

use super::memory::{AlignedBytes, WriteMemory};
use super::{Completed, Directory, Failure, PROBE_NAME, WriteMode, write_shortage};
use crate::os::forks::Unshared;

/// The queue of pending log writes.
pub(crate) struct LogWriter {
    directory: Arc<Directory>,
    mode: WriteMode,
    /// The segment of the last write, kept open.
    open_file: Option<(FileName, Arc<Unshared<File>>)>,
    waiting: VecDeque<LogWrite>,
    /// Whether a write is in progress.
    is_writing: bool,
    /// The reusable write buffer. It moves into the `LogWrite` while that write is in progress.
    memory: WriteMemory,
    /// The first write or sync error. It is fatal, because the page cache may hold data that never reached the disk.
    failure: Option<DiskError>,
}

/// A write of whole blocks to preallocated space.
pub(crate) struct LogWrite {
    id: DiskWorkId,
    name: FileName,
    file: io::Result<Arc<Unshared<File>>>,
    offset: u64,
    data: LogData,
    mode: WriteMode,
    memory: WriteMemory,
}

/// A completed write.
pub(crate) struct Written {
    completed: Completed,
    memory: WriteMemory,
}

impl LogWrite {
    /// Returns the size of the write in bytes.
    pub(crate) fn length(&self) -> usize {
        self.data.length()
    }

    /// Performs the write, blocking until the data is durable.
    pub(crate) fn execute(self) -> Written {
        let Self { id, name, file, offset, data, mode, mut memory } = self;
        let rest = || DiskWork::WriteLog { file: name.clone(), offset, data: data.clone() };
        let file = match file {
            Ok(file) => file,
            Err(error) => {
                return Written { completed: (id, Failure::opening(error).end("open", &name, rest)), memory };
            }
        };

        let bytes = memory.fill(&data);
        // `write_all_at` resumes after interruptions and short writes. A short direct write stops at a block boundary,
        // so the remainder stays aligned. On copy-on-write storage, even a preallocated range can run out of space.
        let result = match file.write_all_at(bytes, offset) {
            Err(error) => Failure::writing(error).end("write", &name, rest),
            Ok(()) => match make_durable(&file, mode) {
                Ok(()) => Ok(DiskDone::Done),
                Err(error) => Failure::syncing(error).end("sync", &name, rest),
            },
        };

        memory.shrink();
        Written { completed: (id, result), memory }
    }
}

/// Completes a write, and fails unless the data will survive a restart.
fn make_durable(file: &File, mode: WriteMode) -> io::Result<()> {
    if mode == WriteMode::Buffered {
        crate::os::sync_data(file)?;
    }

    // Writes to a deleted file succeed while it is open. The server itself never removes a segment during a write.
    if crate::os::system::is_deleted(file)? {
        return Err(io::Error::other(DiskError::LOG_DELETED));
    }
    Ok(())
}

impl LogWriter {
    /// Creates the writer, choosing the write mode by attempting a direct write.
    pub(super) fn open(directory: Arc<Directory>) -> Self {
        let mode = if can_write_directly(&directory) { WriteMode::Direct } else { WriteMode::Buffered };
        Self {
            directory,
            mode,
            open_file: None,
            waiting: VecDeque::new(),
            is_writing: false,
            memory: WriteMemory::default(),
            failure: None,
        }
    }

    fn open_file(&mut self, name: &FileName) -> io::Result<Arc<Unshared<File>>> {
        if let Some((open_name, file)) = &self.open_file
            && open_name == name
        {
            return Ok(file.clone());
        }
        let file = Arc::new(Unshared::new(self.mode.open(&self.directory, name)?));
        self.open_file = Some((name.clone(), file.clone()));
        Ok(file)
    }

    /// Returns the name of the write mode, as shown in the server status.
    pub(crate) fn mode_name(&self) -> &'static str {
        match self.mode {
            WriteMode::Direct => "direct",
            WriteMode::Buffered => "buffered",
        }
    }

    /// Queues a write of whole blocks to preallocated space.
    pub(super) fn submit(&mut self, id: DiskWorkId, name: FileName, offset: u64, data: LogData) {
        let (file, mode, memory) = (self.open_file(&name), self.mode, WriteMemory::default());
        self.waiting.push_back(LogWrite { id, name, file, offset, data, mode, memory });
    }

    /// Closes the file if it is kept open. Must be called before its name refers to another file.
    pub(super) fn forget(&mut self, name: &FileName) {
        // Pending writes hold their own reference to the file.
        self.open_file.take_if(|(open_name, _)| open_name == name);
    }

    /// Returns whether [`LogWriter::take_write`] would return a write.
    pub(crate) fn is_due(&self) -> bool {
        !self.is_writing && !self.waiting.is_empty()
    }

    /// Returns the next write, unless one is in progress. The caller must call [`LogWrite::execute`] and then
    /// [`LogWriter::written`].
    pub(crate) fn take_write(&mut self) -> Option<LogWrite> {
        if self.is_writing {
            return None;
        }
        let mut write = self.waiting.pop_front()?;
        write.memory = std::mem::take(&mut self.memory);
        self.is_writing = true;
        Some(write)
    }

    /// Records that the current write has finished and returns the completion to report.
    pub(crate) fn written(&mut self, written: Written) -> Completed {
        let Written { completed: (id, result), memory } = written;
        self.is_writing = false;
        self.memory = memory;
        let result = self.failure.clone().map_or(result, Err);
        if let Err(error) = &result {
            self.failure.get_or_insert_with(|| error.clone());
        }
        (id, result)
    }
}

fn can_write_directly(directory: &Directory) -> bool {
    let probe = FileName(PROBE_NAME.into());
    let mut data = AlignedBytes::zeroed(LogData::ALIGNMENT);
    let opened = directory.create(&probe).and_then(|_| WriteMode::Direct.open(directory, &probe));
    let written = opened.map(|file| file.write_all_at(data.first(LogData::ALIGNMENT), 0));
    let _ = directory.remove(&probe);
    // A write that failed only because of a resource shortage still shows that direct I/O is supported.
    matches!(written, Ok(Ok(()))) || matches!(written, Ok(Err(error)) if write_shortage(&error).is_some())
}

#[cfg(all(test, not(target_vendor = "apple")))]
mod tests {
    use raft_proto::types::ResourceShortage;

    use super::*;

    #[test]
    fn a_log_write_to_a_full_disk_can_be_submitted_again() {
        let full = File::options().write(true).open("/dev/full").unwrap();
        let data = LogData::new(vec![7; LogData::ALIGNMENT]);
        let write = LogWrite {
            id: DiskWorkId(1),
            name: FileName("segment".into()),
            file: Ok(Arc::new(Unshared::new(full))),
            offset: 4096,
            data: data.clone(),
            mode: WriteMode::Buffered,
            memory: WriteMemory::default(),
        };

        let Ok(DiskDone::Lacking(lacking)) = write.execute().completed.1 else {
            panic!("expected a disk space shortage")
        };
        assert_eq!(lacking.what, ResourceShortage::Space);
        assert_eq!(lacking.rest, DiskWork::WriteLog { file: FileName("segment".into()), offset: 4096, data });
    }
}
