//! Blocking file jobs and reads, and file access while a data directory is being opened.
//!
//! All of this I/O uses the page cache, except for filling new segments, which would evict useful pages.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use raft_proto::types::{DiskDone, DiskError, DiskStep, DiskWork, FileName, LogData, ReadFiles};
use rustix::fs::OFlags;

use super::memory::BlankMemory;
use super::unreadable::read_around;
use super::{Directory, Ended, Failure, LOCK_NAME, PROBE_NAME, disk_error, write_shortage};
use crate::os::sync::{Mutex, lock};
use crate::os::sys::LargePage;
use crate::os::{Advice, advise, system};

/// A range is filled in this many writes, so that a concurrent log write or close does not wait long. The ranges grow
/// with the rate of the log, so a log write waits at most for one of about its own size.
const BLANK_WRITES: u64 = 4;
const MIN_BLANK_WRITE_BYTES: usize = 64 << 10;

/// Large files are written back to the disk in parts of this size.
const PART_BYTES: u64 = 1 << 20;

/// Runs file jobs and reads.
pub(super) struct Files {
    directory: Arc<Directory>,
    /// The name used for the directory itself in error messages.
    directory_name: FileName,
    is_closing: Arc<AtomicBool>,
    blank: Mutex<BlankMemory>,
}

impl Files {
    pub(super) fn new(directory: Arc<Directory>, is_closing: Arc<AtomicBool>) -> Self {
        Self { directory, directory_name: FileName(".".into()), is_closing, blank: Mutex::default() }
    }

    pub(super) fn execute(&self, work: DiskWork) -> Ended {
        match work {
            DiskWork::Job(mut steps) => {
                for at in 0..steps.len() {
                    let (action, file, result) = self.step(&steps[at]);
                    if let Err(failure) = result {
                        let file = file.clone();
                        return failure.end(action, &file, || DiskWork::Job(steps.split_off(at)));
                    }
                }
                match steps.last() {
                    Some(DiskStep::MeasureFreeSpace) => {
                        Ok(self.directory.free_bytes().map_or(DiskDone::Done, DiskDone::FreeSpace))
                    }
                    _ => Ok(DiskDone::Done),
                }
            }
            DiskWork::Read { ref file, offset, length, is_uncached } => {
                let opened = self.directory.file(file).map_err(Failure::opening);
                if is_uncached && let Ok(opened) = &opened {
                    // Evict the whole file, because the kernel keeps a large page that a range only partly covers.
                    advise(opened, Advice::DontNeed);
                }

                let read = |opened| {
                    read_up_to(&opened, offset, length).or_else(|error| read_around(&opened, offset, length, error))
                };
                match opened.and_then(|opened| read(opened).map_err(Failure::opening)) {
                    Ok(bytes) => Ok(DiskDone::Read(bytes)),
                    Err(failure) => failure.end("read", &file.clone(), || work),
                }
            }
            DiskWork::WriteLog { .. } => unreachable!("log writes are handled by the log writer"),
        }
    }

    /// Runs one step. Returns the action's name, the affected file and the result.
    fn step<'a>(&'a self, step: &'a DiskStep) -> (&'static str, &'a FileName, Result<(), Failure>) {
        match step {
            DiskStep::CreateBlank { file, length } => {
                let created = self.directory.create(file).map_err(Failure::opening);
                ("create", file, created.and_then(|_| self.fill(file, 0, *length)))
            }
            DiskStep::Create { file, data } => {
                let created = self.directory.create(file).map_err(Failure::opening);
                ("create", file, created.and_then(|created| created.write_all_at(data, 0).map_err(Failure::writing)))
            }
            DiskStep::Write { file, offset, data } => {
                let opened = self.open_to_write(file);
                ("write", file, opened.and_then(|opened| write_behind(&opened, data, *offset)))
            }
            DiskStep::Copy { from, from_offset, file, offset, length } => {
                match self.read_exactly(from, *from_offset, *length).map_err(Failure::opening) {
                    Ok(data) => {
                        ("write", file, self.open_to_write(file).and_then(|to| write_behind(&to, &data, *offset)))
                    }
                    Err(failure) => ("read", from, Err(failure)),
                }
            }
            DiskStep::WriteBlank { file, offset, length } => ("write", file, self.fill(file, *offset, *length)),
            DiskStep::Sync { file } => {
                let opened = self.open_to_write(file);
                ("sync", file, opened.and_then(|opened| opened.sync_all().map_err(Failure::syncing)))
            }
            DiskStep::Rename { from, to } => ("rename", from, self.rename(from, to)),
            DiskStep::Remove { file } => ("remove", file, self.directory.remove(file).map_err(Failure::writing)),
            DiskStep::SyncDirectory => ("sync", &self.directory_name, self.directory.sync().map_err(Failure::syncing)),
            DiskStep::RequireFile { file } => {
                let is_missing = self.directory.is_missing(file);
                let checked = if is_missing { Err(io::ErrorKind::NotFound.into()) } else { Ok(()) };
                ("check", file, checked.map_err(Failure::syncing))
            }
            DiskStep::RequireFreeSpace { bytes } => {
                // A file system that does not report its free space is assumed to have enough.
                let is_short = self.directory.free_bytes().is_some_and(|free_bytes| free_bytes < *bytes);
                let checked = if is_short { Err(io::Error::other("not enough free space")) } else { Ok(()) };
                ("check", &self.directory_name, checked.map_err(Failure::syncing))
            }
            DiskStep::MeasureFreeSpace => ("check", &self.directory_name, Ok(())),
        }
    }

    fn read_exactly(&self, file: &FileName, offset: u64, length: usize) -> io::Result<Bytes> {
        let bytes = read_up_to(&self.directory.file(file)?, offset, length)?;
        if bytes.len() == length { Ok(bytes) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }

    fn open_to_write(&self, file: &FileName) -> Result<File, Failure> {
        self.directory.file_with(file, OFlags::WRONLY).map_err(Failure::opening)
    }

    /// Renames a file and syncs it. mergerfs and unionfs-fuse ignore directory syncs, but syncing the file makes the
    /// underlying file system persist the new name.
    fn rename(&self, from: &FileName, to: &FileName) -> Result<(), Failure> {
        // Open the file first, so that running out of descriptors changes nothing and the step can be retried.
        let file = self.directory.file(from).map_err(Failure::opening)?;
        self.directory.rename(from, to).map_err(Failure::writing)?;
        file.sync_all().map_err(Failure::syncing)
    }

    /// Fills a range with [`BLANK`], using direct I/O if the file system supports it. Going through the page cache
    /// would evict useful pages, and the copy would cost more than all of the server's other work.
    fn fill(&self, file: &FileName, offset: u64, length: u64) -> Result<(), Failure> {
        let buffered = self.open_to_write(file)?;

        // When the file grows, preallocate the space if possible. This keeps it contiguous and detects a full disk
        // before anything is written. Skip existing ranges, which need no space, because a full XFS would reject the
        // call.
        let end = buffered.metadata().map_err(Failure::opening)?.len();
        if offset + length > end
            && let Err(error) = system::allocate(&buffered, offset, length)
            && write_shortage(&error).is_some()
        {
            return Err(Failure::writing(error));
        }

        let is_aligned = |number: u64| number.is_multiple_of(LogData::ALIGNMENT as u64);
        let direct = system::DIRECT.filter(|_| is_aligned(offset) && is_aligned(length));
        match direct.and_then(|direct| self.directory.file_with(file, OFlags::WRONLY | direct).ok()) {
            Some(direct) if self.write_blank(&direct, offset, length).is_ok() => Ok(()),
            _ => self.write_blank(&buffered, offset, length).map_err(Failure::writing),
        }
    }

    fn write_blank(&self, file: &File, offset: u64, length: u64) -> io::Result<()> {
        let mut memory = lock(&self.blank);
        // An idle server has only small segments, and does not need the memory for a large page.
        let write_bytes = (length / BLANK_WRITES).min(LargePage::BYTES as u64) as usize;
        let write_bytes = write_bytes.next_power_of_two().max(MIN_BLANK_WRITE_BYTES);
        let blank = memory.get(write_bytes, offset >= LargePage::BYTES as u64);

        let mut done = 0;
        while done < length {
            if self.is_closing.load(Ordering::Relaxed) {
                return Err(io::Error::other("the server is closing"));
            }
            let piece = usize::try_from(length - done).unwrap_or(usize::MAX).min(write_bytes);
            file.write_all_at(&blank[..piece], offset + done)?;
            done += piece as u64;
        }
        Ok(())
    }
}

/// Writes through the page cache. Whenever a part of the file is complete, waits for the preceding parts and starts
/// writeback of the new one. This keeps the disk busy while more data arrives, limits the I/O queued ahead of a log
/// write, and leaves little work for the final sync.
fn write_behind(file: &File, data: &[u8], offset: u64) -> Result<(), Failure> {
    file.write_all_at(data, offset).map_err(Failure::writing)?;
    let [begin, end] = [offset, offset + data.len() as u64].map(|at| at - at % PART_BYTES);
    if begin == end {
        return Ok(());
    }
    // The kernel reports a writeback error only once, so it is as fatal as a failed sync.
    system::write_back(file, begin.saturating_sub(PART_BYTES)..end).map_err(Failure::syncing)
}

/// Reads `length` bytes, or fewer at the end of the file. The length may come from corrupt data, so an allocation
/// failure returns an error instead of aborting.
fn read_up_to(file: &File, offset: u64, length: usize) -> io::Result<Bytes> {
    let available = usize::try_from(file.metadata()?.len().saturating_sub(offset)).unwrap_or(usize::MAX);
    let length = length.min(available);
    let mut buffer = Vec::new();
    buffer.try_reserve_exact(length).map_err(|_| io::ErrorKind::OutOfMemory)?;

    while buffer.len() < length {
        let at = offset + buffer.len() as u64;
        match rustix::io::pread(file, rustix::buffer::spare_capacity(&mut buffer), at) {
            Ok(0) => break,
            Ok(_) | Err(rustix::io::Errno::INTR) => (),
            Err(error) => return Err(error.into()),
        }
    }
    buffer.truncate(length);
    Ok(buffer.into())
}

/// The files of a directory that is being opened.
pub(crate) struct DirectoryFiles {
    directory: Arc<Directory>,
    /// The most recently read file, kept open because the next read will probably use it too.
    open_file: Option<(FileName, File)>,
    /// The error from the first read that failed and was retried around the bad blocks.
    pub(crate) unreadable: Option<DiskError>,
}

impl DirectoryFiles {
    pub(crate) fn new(directory: Arc<Directory>) -> Self {
        Self { directory, open_file: None, unreadable: None }
    }

    /// Evicts the files from the page cache so that subsequent reads come from the disk.
    pub(crate) fn forget_cache(&self) {
        let names = self.directory.list().unwrap_or_default();
        for opened in names.iter().filter_map(|(file, _)| self.directory.file(file).ok()) {
            advise(&opened, Advice::DontNeed);
        }
    }
}

impl ReadFiles for DirectoryFiles {
    fn list(&mut self) -> Result<Vec<(FileName, u64)>, DiskError> {
        // The open file may have been replaced, in which case it would not match its listed length.
        self.open_file = None;
        let listed = self.directory.list().map_err(|error| disk_error("list", &FileName(".".into()), &error))?;
        Ok(listed.into_iter().filter(|(file, _)| file.0 != LOCK_NAME && file.0 != PROBE_NAME).collect())
    }

    fn read(&mut self, file: &FileName, offset: u64, length: usize) -> Result<Bytes, DiskError> {
        let describe = |error: io::Error| disk_error("read", file, &error);
        if self.open_file.as_ref().is_none_or(|(open_name, _)| open_name != file) {
            let opened = self.directory.file(file).map_err(describe)?;
            self.open_file = Some((file.clone(), opened));
        }
        let Some((_, opened)) = &self.open_file else { unreachable!("just opened") };
        let around = |error| {
            self.unreadable.get_or_insert(disk_error("read", file, &error));
            read_around(opened, offset, length, error)
        };
        read_up_to(opened, offset, length).or_else(around).map_err(describe)
    }

    fn expect(&mut self, files: &[FileName]) {
        for file in files {
            if let Ok(opened) = self.directory.file(file) {
                advise(&opened, Advice::WillNeed);
            }
        }
    }
}
