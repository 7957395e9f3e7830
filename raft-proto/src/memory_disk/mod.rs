//! An in-memory data directory for the simulator and for tests.
//!
//! [`Disk`] tracks written and synced data separately. Each file has a visible content, which a process reads (the page
//! cache), and a synced content, which survives a power failure. The directory likewise has two sets of names. When a
//! process is killed, its writes stay visible but unsynced. A power failure loses, tears and reorders unsynced changes
//! at the granularity of 512-byte sectors and individual names.
//!
//! [`IoQueues`] holds in-flight submissions so that a crash can interrupt them. Both types accept the engine's
//! [`DiskWork`] unchanged, and do not interpret the data.

mod inode;
mod io_queues;
mod kept;
mod names;
mod stepping;
mod synced;

use std::collections::BTreeMap;

use bytes::Bytes;
use fastrand::Rng;

use self::inode::{Inode, SECTOR_BYTES};
use self::kept::Kept;
use self::names::Names;
use crate::types::{DiskDone, DiskError, DiskStep, DiskWork, FileName, Lacking, ReadFiles, ResourceShortage};

pub use self::io_queues::{CrashReport, IoQueue, IoQueues};
pub use self::stepping::SteppingDisk;
pub use self::synced::SyncedFiles;

/// The error message of an injected write or sync failure.
pub const INJECTED_ERROR: &str = "injected input/output error";

/// The result of a submission.
pub type Ending = Result<DiskDone, DiskError>;

/// Whether a submission failed or ran out of resources.
pub fn is_undone(ending: &Ending) -> bool {
    matches!(ending, Err(_) | Ok(DiskDone::Lacking(_)))
}

/// The reason why a step failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    /// The error reported by the system.
    pub error: DiskError,
    /// The exhausted resource, if any. In that case the step had no effect and can be retried.
    pub lack: Option<ResourceShortage>,
}

impl Failure {
    /// Converts the failure into the submission's result. `rest` returns the work that was not performed.
    pub fn ending(self, rest: impl FnOnce() -> DiskWork) -> Ending {
        let Self { error, lack } = self;
        match lack {
            Some(what) => Ok(DiskDone::Lacking(Box::new(Lacking { what, error, rest: rest() }))),
            None => Err(error),
        }
    }
}

impl From<DiskError> for Failure {
    fn from(error: DiskError) -> Self {
        Self { error, lack: None }
    }
}

/// A data directory. Its [`ReadFiles`] implementation returns what a process would see, including unsynced writes.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    inodes: BTreeMap<u64, Inode>,
    last_inode: u64,
    names: Names,
    /// If set, files cannot be created or extended.
    pub is_full: bool,
    /// The number of upcoming opens that fail as if file descriptors were exhausted.
    pub failing_opens: usize,
    /// If set, syncing the directory has no effect, as on some user-space file systems. Syncing a file makes its name
    /// durable instead.
    pub ignores_directory_syncs: bool,
    /// If set, syncing the directory has no effect. Syncing a file does not make its name durable either, unless
    /// `ignores_directory_syncs` is also set.
    pub forgets_names: bool,
    /// Maximum total size of all files, in bytes.
    pub capacity_bytes: Option<u64>,
    /// If set, overwriting data needs as much free space as appending it, as on btrfs.
    pub copies_on_write: bool,
    fail_next_sync: bool,
}

impl Disk {
    /// The visible names, in order.
    pub fn names(&self) -> Vec<FileName> {
        self.names.all_visible().map(|(name, _)| name.clone()).collect()
    }

    /// The visible content of a file.
    pub fn content(&self, file: &FileName) -> Option<&[u8]> {
        Some(self.inodes.get(&self.names.visible(file)?)?.visible())
    }

    /// Performs one step of a job.
    pub fn step(&mut self, step: &DiskStep) -> Result<(), Failure> {
        match step {
            DiskStep::CreateBlank { file, length } => {
                self.open(file)?;
                self.reserve("create", file, *length, true)?;
                self.create(file).write_blank(0, *length);
            }
            DiskStep::Create { file, data } => {
                self.open(file)?;
                self.reserve("create", file, data.len() as u64, true)?;
                self.create(file).write(0, data);
            }
            DiskStep::Write { file, offset, data } => self.write(file, *offset, data)?,
            DiskStep::Copy { from, from_offset, file, offset, length } => {
                let data = self.read(from, *from_offset, *length)?;
                if data.len() < *length {
                    return Err(error("read", from, "the file is too short").into());
                }
                self.write(file, *offset, &data)?;
            }
            DiskStep::WriteBlank { file, offset, length } => {
                self.open(file)?;
                self.reserve_range(file, *offset, *length)?;
                self.existing("write", file)?.write_blank(*offset, *length);
            }
            DiskStep::Sync { file } => self.sync(file)?,
            DiskStep::Rename { from, to } => {
                if !self.names.rename(from, to) {
                    return Err(error("rename", from, "no such file").into());
                }
                self.sync_name(to);
            }
            DiskStep::Remove { file } => self.names.remove(file),
            DiskStep::SyncDirectory => {
                self.open(&FileName(".".into()))?;
                if !self.ignores_directory_syncs && !self.forgets_names {
                    self.names.sync();
                    self.drop_unused();
                }
            }
            DiskStep::RequireFile { file } => _ = self.existing("check", file)?,
            DiskStep::RequireFreeSpace { bytes } => {
                let reserved = self.reserve("check", &FileName(".".into()), *bytes, true);
                reserved.map_err(|failure| Failure { lack: None, ..failure })?;
            }
            DiskStep::MeasureFreeSpace => {}
        }
        Ok(())
    }

    /// Writes to the page cache.
    pub fn write(&mut self, file: &FileName, offset: u64, data: &[u8]) -> Result<(), Failure> {
        self.open(file)?;
        self.reserve_range(file, offset, data.len() as u64)?;
        self.existing("write", file)?.write(offset, data);
        Ok(())
    }

    /// Makes a file's content durable, except for sectors abandoned by an earlier failed sync.
    pub fn sync(&mut self, file: &FileName) -> Result<(), Failure> {
        self.open(file)?;
        let fails = std::mem::take(&mut self.fail_next_sync);
        let inode = self.existing("sync", file)?;
        if fails {
            inode.abandon();
            return Err(error("sync", file, INJECTED_ERROR).into());
        }
        inode.sync();
        self.sync_name(file);
        Ok(())
    }

    /// Makes a file's name durable, on file systems that do so when the file rather than the directory is synced.
    fn sync_name(&mut self, file: &FileName) {
        if self.ignores_directory_syncs {
            self.names.sync_one(file);
        }
    }

    /// Performs a whole submission synchronously. A successful log write is durable on return.
    pub fn perform(&mut self, work: DiskWork) -> Ending {
        match work {
            DiskWork::WriteLog { file, offset, data } => {
                let written = self.write(&file, offset, &data.to_vec()).and_then(|()| self.sync(&file));
                match written {
                    Ok(()) => Ok(DiskDone::Done),
                    Err(failure) => failure.ending(|| DiskWork::WriteLog { file, offset, data }),
                }
            }
            DiskWork::Job(mut steps) => {
                for at in 0..steps.len() {
                    if let Err(failure) = self.step(&steps[at]) {
                        return failure.ending(|| DiskWork::Job(steps.split_off(at)));
                    }
                }
                Ok(self.job_result(steps.last()))
            }
            DiskWork::Read { ref file, offset, length, .. } => match self.open(file) {
                Ok(()) => self.read(file, offset, length).map(DiskDone::Read),
                Err(failure) => failure.ending(|| work),
            },
        }
    }

    /// The result of a job that has succeeded with this step.
    fn job_result(&self, last: Option<&DiskStep>) -> DiskDone {
        match last {
            Some(DiskStep::MeasureFreeSpace) if self.is_full => DiskDone::FreeSpace(0),
            Some(DiskStep::MeasureFreeSpace) => self.capacity().map_or(DiskDone::Done, DiskDone::FreeSpace),
            _ => DiskDone::Done,
        }
    }

    /// Sets the free space to `more_bytes`, or removes the limit if it is `None`.
    pub fn set_capacity(&mut self, more_bytes: Option<u64>) {
        self.capacity_bytes = more_bytes.map(|more| self.used_bytes() + more);
    }

    /// The free space in bytes, or `None` if it is unlimited.
    pub fn capacity(&self) -> Option<u64> {
        self.capacity_bytes.map(|capacity| capacity.saturating_sub(self.used_bytes()))
    }

    /// Makes the next sync fail. The affected bytes stay visible until a power failure, but later syncs do not write
    /// them.
    pub fn fail_next_sync(&mut self) {
        self.fail_next_sync = true;
    }

    /// Acts as if a sync of this file had just failed.
    pub fn fail_sync(&mut self, file: &FileName) {
        self.existing("sync", file).expect("the file exists").abandon();
    }

    /// XORs `bits` into a file at `offset`, in both the visible and the synced content.
    pub fn flip_bits(&mut self, file: &FileName, offset: u64, bits: &[u8]) {
        if let Ok(inode) = self.existing("flip", file) {
            inode.flip_bits(offset, bits);
        }
    }

    /// Corrupts a file durably by applying `change`. The file must be fully synced.
    pub fn damage(&mut self, file: &FileName, change: impl FnOnce(&mut Vec<u8>)) {
        self.existing("damage", file).expect("the file exists").damage(change);
    }

    /// Removes a file durably, as an operator would.
    pub fn remove(&mut self, file: &FileName) {
        self.names.remove(file);
        self.names.sync();
    }

    /// Renames a file durably, as an operator would.
    pub fn rename(&mut self, from: &FileName, to: &FileName) {
        assert!(self.names.rename(from, to), "{} exists", from.0);
        self.names.sync();
    }

    /// Simulates a power failure with no I/O in flight. Any part of the unsynced data may be lost.
    pub fn power_cut(&mut self, rng: &mut Rng) {
        self.names.cut_power(Kept::random(rng), rng);
        let kept = Kept::random(rng);
        for inode in self.inodes.values_mut() {
            inode.cut_power(kept, rng);
        }
        self.drop_unused();
    }

    /// Simulates kernel writeback of part of the page cache.
    fn write_back(&mut self, rng: &mut Rng) {
        for inode in self.inodes.values_mut() {
            inode.write_back(rng);
        }
    }

    /// Performs part of a step, as if a crash had interrupted it.
    fn do_part_of(&mut self, step: &DiskStep, rng: &mut Rng) {
        let part = |length: usize, rng: &mut Rng| if length == 0 { 0 } else { rng.u64(..=length as u64) as usize };
        match step {
            DiskStep::CreateBlank { file, length } => {
                let length = part(usize::try_from(*length).unwrap_or(0), rng) as u64;
                self.create(file).write_blank(0, length);
            }
            DiskStep::Create { file, data } => {
                let length = part(data.len(), rng);
                self.create(file).write(0, &data[..length]);
            }
            DiskStep::Write { file, offset, data } => {
                let length = part(data.len(), rng);
                if let Ok(inode) = self.existing("write", file) {
                    inode.write(*offset, &data[..length]);
                }
            }
            DiskStep::Copy { from, from_offset, file, offset, length } => {
                let data = self.read(from, *from_offset, *length).unwrap_or_default();
                self.do_part_of(&DiskStep::Write { file: file.clone(), offset: *offset, data }, rng);
            }
            DiskStep::WriteBlank { file, offset, length } => {
                // The kernel copies whole pages, so a sector is never partially filled.
                let length = part(usize::try_from(*length).unwrap_or(0), rng) / SECTOR_BYTES * SECTOR_BYTES;
                if let Ok(inode) = self.existing("write", file) {
                    inode.write_blank(*offset, length as u64);
                }
            }
            DiskStep::Sync { file } => {
                if let Ok(inode) = self.existing("sync", file) {
                    inode.write_back(rng);
                }
            }
            DiskStep::Rename { from, to } => drop(self.names.rename(from, to)),
            DiskStep::Remove { file } => self.names.remove(file),
            DiskStep::SyncDirectory if self.ignores_directory_syncs => (),
            DiskStep::SyncDirectory => self.names.sync_some(rng),
            DiskStep::RequireFile { .. } | DiskStep::RequireFreeSpace { .. } | DiskStep::MeasureFreeSpace => (),
        }
    }

    /// Drops the files that are no longer referenced by any name.
    fn drop_unused(&mut self) {
        let names = &self.names;
        self.inodes.retain(|&number, _| names.is_used(number));
    }

    fn used_bytes(&self) -> u64 {
        self.inodes.values().map(|inode| inode.visible().len() as u64).sum()
    }

    /// Fails if there is not enough space to write this range of an existing file.
    fn reserve_range(&self, file: &FileName, offset: u64, length: u64) -> Result<(), Failure> {
        let end = offset + length;
        let new_bytes = self.content(file).map_or(0, |content| end.saturating_sub(content.len() as u64));
        self.reserve("write", file, if self.copies_on_write { length } else { new_bytes }, new_bytes > 0)
    }

    fn open(&mut self, file: &FileName) -> Result<(), Failure> {
        if self.failing_opens == 0 {
            return Ok(());
        }
        self.failing_opens -= 1;
        Err(Failure { error: error("open", file, "too many open files"), lack: Some(ResourceShortage::Descriptors) })
    }

    /// Fails if there is not enough space for `more_bytes`. `grows` is true if the file is new or would be extended.
    fn reserve(&self, action: &'static str, file: &FileName, more_bytes: u64, grows: bool) -> Result<(), Failure> {
        let has_capacity =
            more_bytes == 0 || self.capacity_bytes.is_none_or(|capacity| self.used_bytes() + more_bytes <= capacity);
        if has_capacity && !(self.is_full && grows) {
            return Ok(());
        }
        Err(Failure { error: error(action, file, "no space left on device"), lack: Some(ResourceShortage::Space) })
    }

    /// Creates a file, or truncates it if it already exists.
    fn create(&mut self, file: &FileName) -> &mut Inode {
        let number = self.names.visible(file).unwrap_or_else(|| {
            self.last_inode += 1;
            self.names.create(file, self.last_inode);
            self.last_inode
        });
        let inode = self.inodes.entry(number).or_default();
        inode.truncate();
        inode
    }

    fn existing(&mut self, action: &'static str, file: &FileName) -> Result<&mut Inode, DiskError> {
        let inode = self.names.visible(file).and_then(|number| self.inodes.get_mut(&number));
        inode.ok_or_else(|| error(action, file, "no such file"))
    }
}

impl ReadFiles for Disk {
    fn list(&mut self) -> Result<Vec<(FileName, u64)>, DiskError> {
        let length = |number| self.inodes.get(&number).map_or(0, |inode| inode.visible().len() as u64);
        Ok(self.names.all_visible().map(|(name, number)| (name.clone(), length(number))).collect())
    }

    fn read(&mut self, file: &FileName, offset: u64, length: usize) -> Result<Bytes, DiskError> {
        Ok(slice(self.content(file).ok_or_else(|| error("read", file, "no such file"))?, offset, length))
    }
}

/// Copies `length` bytes starting at `offset`, or fewer if the content ends first.
fn slice(content: &[u8], offset: u64, length: usize) -> Bytes {
    let from = usize::try_from(offset).unwrap_or(usize::MAX).min(content.len());
    Bytes::copy_from_slice(&content[from..from.saturating_add(length).min(content.len())])
}

fn error(action: &'static str, file: &FileName, message: &str) -> DiskError {
    DiskError { action, file: file.clone(), message: message.to_owned() }
}

#[cfg(test)]
mod tests;
