//! Disk operations represented as values. The storage layer submits [`DiskWork`], and the I/O layer executes it and
//! later returns a [`DiskDone`] or a [`DiskError`].
//!
//! Three kinds of work run concurrently: log writes, which complete in submission order; jobs, which run sequentially;
//! and reads.

use std::sync::Arc;

use bytes::Bytes;

/// The name of a file in the data directory. There are no subdirectories.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct FileName(pub String);

/// Identifies a disk operation. Unique within an incarnation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct DiskWorkId(pub u64);

/// An operation submitted to the disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DiskWork {
    /// Overwrites part of a log segment. The offset and length must be multiples of 4 KiB. On completion, this write
    /// and all previously submitted log writes are durable.
    WriteLog {
        /// The segment.
        file: FileName,
        /// The byte offset in the segment.
        offset: u64,
        /// The data to write.
        data: LogData,
    },
    /// Executes the steps in order, stopping at the first failure. Jobs run in submission order.
    Job(Vec<DiskStep>),
    /// Reads `length` bytes, or fewer at the end of the file.
    Read {
        /// The file.
        file: FileName,
        /// The byte offset in the file.
        offset: u64,
        /// The number of bytes to read.
        length: usize,
        /// Whether the read must bypass the operating system's cache.
        is_uncached: bool,
    },
}

/// The fill byte for the unwritten part of the log. It is nonzero because a block lost by the disk reads as zeros.
pub const BLANK: u8 = 0xB1;

/// One step of a [`DiskWork::Job`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DiskStep {
    /// Creates or truncates a file and fills it with [`BLANK`], leaving no holes. Not durable until `Sync`.
    CreateBlank {
        /// The file.
        file: FileName,
        /// Its length in bytes.
        length: u64,
    },
    /// Creates or truncates a file and writes `data` to it. Not durable until `Sync`.
    Create {
        /// The file.
        file: FileName,
        /// Its content.
        data: Bytes,
    },
    /// Writes to an existing file, extending it if necessary. Not durable until `Sync`.
    Write {
        /// The file.
        file: FileName,
        /// The byte offset in the file.
        offset: u64,
        /// The bytes to write.
        data: Bytes,
    },
    /// Like `Write`, but copies the data from another file. Fails if the source is too short.
    Copy {
        /// The source file.
        from: FileName,
        /// The byte offset in the source.
        from_offset: u64,
        /// The destination file.
        file: FileName,
        /// The byte offset in the destination.
        offset: u64,
        /// The number of bytes to copy.
        length: usize,
    },
    /// Fills part of an existing file with [`BLANK`]. Not durable until `Sync`.
    WriteBlank {
        /// The file.
        file: FileName,
        /// The byte offset in the file.
        offset: u64,
        /// The number of bytes to fill.
        length: u64,
    },
    /// Makes the content and the length of a file durable (fsync), but not its name.
    Sync {
        /// The file.
        file: FileName,
    },
    /// Renames a file, replacing any file with the new name. Not durable until `SyncDirectory`.
    ///
    /// The file is also synced under its new name, because some file systems ignore a directory sync and persist only
    /// the names of synced files.
    Rename {
        /// The old name.
        from: FileName,
        /// The new name.
        to: FileName,
    },
    /// Removes a file if it exists. Not durable until `SyncDirectory`.
    Remove {
        /// The file.
        file: FileName,
    },
    /// Makes the names of all files in the data directory durable.
    SyncDirectory,
    /// Fails if the file does not exist, and for no other reason. Does not change anything.
    RequireFile {
        /// The file.
        file: FileName,
    },
    /// Fails unless the file system has this much free space. Does not change anything.
    RequireFreeSpace {
        /// The required space in bytes.
        bytes: u64,
    },
    /// As the last step of a job, makes it end with [`DiskDone::FreeSpace`] if the file system reports its free space.
    MeasureFreeSpace,
}

/// The result of an operation that did not fail permanently.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DiskDone {
    /// A log write or job has completed.
    Done,
    /// The bytes that were read.
    Read(Bytes),
    /// The free space of the file system, in bytes.
    FreeSpace(u64),
    /// A resource shortage prevented the work from completing. It can be resubmitted.
    Lacking(Box<Lacking>),
}

/// A system resource that may be temporarily unavailable.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum ResourceShortage {
    /// The disk is full or a disk quota is exhausted.
    Space,
    /// The file would exceed the maximum size allowed for the process (RLIMIT_FSIZE) or by the file system.
    Length,
    /// A new log file could not be written, and the server is retrying with another.
    Spare,
    /// The process or the system has too many open files.
    Descriptors,
    /// The kernel is out of memory.
    Memory,
}

impl ResourceShortage {
    /// All variants.
    pub const ALL: [Self; 5] = [Self::Space, Self::Length, Self::Spare, Self::Descriptors, Self::Memory];

    /// Whether this shortage prevents the log from growing.
    pub fn stops_growth(self) -> bool {
        matches!(self, Self::Space | Self::Length | Self::Spare)
    }
}

/// An operation that a resource shortage prevented or interrupted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Lacking {
    /// The resource that was unavailable.
    pub what: ResourceShortage,
    /// The error caused by the shortage.
    pub error: DiskError,
    /// The remaining work, which is safe to resubmit.
    pub rest: DiskWork,
}

/// A failed disk operation. A failed write or sync is never retried, because the contents of the disk are then unknown.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{action} {file}: {message}", file = file.0)]
pub struct DiskError {
    /// The operation: `write`, `sync`, `rename`...
    pub action: &'static str,
    /// The file.
    pub file: FileName,
    /// The operating system's error message.
    pub message: String,
}

impl DiskError {
    /// The message for an active segment that no longer exists.
    #[doc(hidden)]
    pub const LOG_DELETED: &str = "the file was deleted while the server was running, so this server has lost its \
                                   data. Replace the server, or restore a backup if no other member has the data";
}

/// Reads files while a data directory is being opened. This is the only blocking disk access below the I/O layer.
pub trait ReadFiles {
    /// Lists the directory's files and their lengths, sorted by name. Subdirectories are omitted.
    fn list(&mut self) -> Result<Vec<(FileName, u64)>, DiskError>;

    /// Reads `length` bytes at `offset`, or fewer at the end of the file.
    fn read(&mut self, file: &FileName, offset: u64, length: usize) -> Result<Bytes, DiskError>;

    /// Announces that these files will be read in this order, so that the system can read ahead.
    fn expect(&mut self, _files: &[FileName]) {}
}

/// A data directory on which every operation blocks until it has completed.
pub trait BlockingDisk: ReadFiles {
    /// Executes one operation.
    ///
    /// # Errors
    /// Fails if the operation does.
    fn execute(&mut self, id: DiskWorkId, work: DiskWork) -> Result<DiskDone, DiskError>;
}

/// The data for a log write. The writer thread assembles the bytes in a reusable buffer, so that messages to peers do
/// not have to wait for that work.
#[derive(Clone)]
pub struct LogData(Arc<dyn LogContent>);

/// Data that is assembled on demand.
pub trait LogContent: Send + Sync {
    /// Returns the length in bytes, which is a multiple of [`LogData::ALIGNMENT`].
    fn length(&self) -> usize;

    /// Writes all of the data to `buffer`, which has exactly that length and arbitrary initial contents.
    fn write_to(&self, buffer: &mut [u8]);
}

impl LogData {
    /// The alignment that direct I/O requires for the address, offset and length, in bytes.
    pub const ALIGNMENT: usize = 4096;

    /// Wraps `content` for a log write.
    pub fn new(content: impl LogContent + 'static) -> Self {
        Self(Arc::new(content))
    }

    /// Returns the length in bytes.
    pub fn length(&self) -> usize {
        self.0.length()
    }

    /// Writes the data to `buffer`, which must have the same length.
    pub fn write_to(&self, buffer: &mut [u8]) {
        self.0.write_to(buffer);
    }

    /// Copies the data into a new vector.
    pub fn to_vec(&self) -> Vec<u8> {
        let mut bytes = vec![0; self.length()];
        self.write_to(&mut bytes);
        bytes
    }
}

impl LogContent for Vec<u8> {
    fn length(&self) -> usize {
        self.len()
    }

    fn write_to(&self, buffer: &mut [u8]) {
        buffer.copy_from_slice(self);
    }
}

impl PartialEq for LogData {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.to_vec() == other.to_vec()
    }
}

impl Eq for LogData {}

impl std::fmt::Debug for LogData {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "LogData({} bytes)", self.length())
    }
}
