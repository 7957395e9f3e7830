//! A data directory in memory, for the simulator and for tests.
//!
//! [`Disk`] keeps what was synced apart from what was written. Each file has two contents: the one that a process sees
//! (the page cache), and the one that survives a power cut. The directory has two sets of names in the same way. A killed
//! process leaves what it wrote visible and unsynced. A power cut loses, tears and reorders what was not synced, in
//! sectors of 512 bytes and single names.
//!
//! [`IoQueues`] holds the submissions that are on their way to a disk, so that a crash can interrupt them. Both take the
//! engine's [`DiskWork`] as it is, and do not know what the bytes mean.

mod inode;
mod io_queues;
mod kept;
mod names;
mod synced;

use std::collections::BTreeMap;

use bytes::Bytes;
use fastrand::Rng;

use self::inode::{Inode, SECTOR_BYTES};
use self::kept::Kept;
use self::names::Names;
use crate::types::{DiskDone, DiskError, DiskStep, DiskWork, FileName, Lack, Lacking, ReadFiles};

pub use self::io_queues::{CrashReport, IoQueue, IoQueues};
pub use self::synced::SyncedFiles;

/// The message of a write or a sync that was told to fail.
pub const INJECTED_ERROR: &str = "injected input/output error";

/// How a submission ended.
pub type Ending = Result<DiskDone, DiskError>;

/// Whether a submission ended without being done.
pub fn is_undone(ending: &Ending) -> bool {
    matches!(ending, Err(_) | Ok(DiskDone::Lacking(_)))
}

/// Why a step was not done.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    /// What the system reported.
    pub error: DiskError,
    /// What the system lacked. The step did nothing then, and can be done again.
    pub lack: Option<Lack>,
}

impl Failure {
    /// How the submission ends. `rest` is the part that was not done.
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

/// One data directory. It reads as a process sees it ([`ReadFiles`]): everything written, synced or not.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    inodes: BTreeMap<u64, Inode>,
    last_inode: u64,
    names: Names,
    /// No file can be created, and none can grow.
    pub is_full: bool,
    /// How many more files cannot be opened, for want of descriptors.
    pub failing_opens: usize,
    /// A sync of the directory does nothing, as on some file systems in user space. A sync of a file makes its name durable.
    pub ignores_directory_syncs: bool,
    /// No sync makes a name durable, neither that of the directory nor that of the file.
    pub forgets_names: bool,
    /// How many bytes all files may have together.
    pub capacity_bytes: Option<u64>,
    /// Overwriting needs as much space as new bytes do, as on btrfs.
    pub copies_on_write: bool,
    fail_next_sync: bool,
}

impl Disk {
    /// The visible names, in order.
    pub fn names(&self) -> Vec<FileName> {
        self.names.all_visible().map(|(name, _)| name.clone()).collect()
    }

    /// What a process sees of a file.
    pub fn content(&self, file: &FileName) -> Option<&[u8]> {
        Some(self.inodes.get(&self.names.visible(file)?)?.visible())
    }

    /// Does one step of a job.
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

    /// Makes a file's content durable, except what an earlier failed sync abandoned.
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

    /// A file was synced. Some file systems only then keep its name.
    fn sync_name(&mut self, file: &FileName) {
        if self.ignores_directory_syncs {
            self.names.sync_one(file);
        }
    }

    /// Carries out a whole submission at once. A log write is durable afterwards.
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
                Ok(DiskDone::Done)
            }
            DiskWork::Read { ref file, offset, length, .. } => match self.open(file) {
                Ok(()) => self.read(file, offset, length).map(DiskDone::Read),
                Err(failure) => failure.ending(|| work),
            },
        }
    }

    /// Leaves capacity for this many more bytes, or for any number.
    pub fn set_capacity(&mut self, more_bytes: Option<u64>) {
        self.capacity_bytes = more_bytes.map(|more| self.used_bytes() + more);
    }

    /// How many bytes are free. `None` without a limit.
    pub fn capacity(&self) -> Option<u64> {
        self.capacity_bytes.map(|capacity| capacity.saturating_sub(self.used_bytes()))
    }

    /// Makes the next sync fail: the bytes stay visible until a power cut, and no later sync writes them.
    pub fn fail_next_sync(&mut self) {
        self.fail_next_sync = true;
    }

    /// Acts as if a sync of this file had just failed.
    pub fn fail_sync(&mut self, file: &FileName) {
        self.existing("sync", file).expect("the file exists").abandon();
    }

    /// Flips the bits of a file that are set in `bits`, from `offset` on, on the disk itself.
    pub fn flip_bits(&mut self, file: &FileName, offset: u64, bits: &[u8]) {
        if let Ok(inode) = self.existing("flip", file) {
            inode.flip_bits(offset, bits);
        }
    }

    /// Changes a file that is wholly synced, on the disk itself.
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

    /// The power goes while nothing is on its way to the disk. Any part of what was not synced is lost.
    pub fn power_cut(&mut self, rng: &mut Rng) {
        self.names.cut_power(Kept::random(rng), rng);
        let kept = Kept::random(rng);
        for inode in self.inodes.values_mut() {
            inode.cut_power(kept, rng);
        }
        self.drop_unused();
    }

    /// The kernel writes some of the page cache on its own.
    fn write_back(&mut self, rng: &mut Rng) {
        for inode in self.inodes.values_mut() {
            inode.write_back(rng);
        }
    }

    /// Does a part of a step, as a crash leaves it.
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
                // The kernel copies whole pages: no sector is filled in part.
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
        }
    }

    /// Forgets the files that no name leads to any more.
    fn drop_unused(&mut self) {
        let names = &self.names;
        self.inodes.retain(|&number, _| names.is_used(number));
    }

    fn used_bytes(&self) -> u64 {
        self.inodes.values().map(|inode| inode.visible().len() as u64).sum()
    }

    /// Fails if there is no space to write these bytes of an existing file.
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
        Err(Failure { error: error("open", file, "too many open files"), lack: Some(Lack::Descriptors) })
    }

    /// Fails if there is no space for `more_bytes`. `grows` says that the file is new or would become longer.
    fn reserve(&self, action: &'static str, file: &FileName, more_bytes: u64, grows: bool) -> Result<(), Failure> {
        let has_capacity =
            more_bytes == 0 || self.capacity_bytes.is_none_or(|capacity| self.used_bytes() + more_bytes <= capacity);
        if has_capacity && !(self.is_full && grows) {
            return Ok(());
        }
        Err(Failure { error: error(action, file, "no space left on device"), lack: Some(Lack::Space) })
    }

    /// The file of this name, emptied if it exists.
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

/// At most `length` bytes from `offset` on; fewer at the end of the content.
fn slice(content: &[u8], offset: u64, length: usize) -> Bytes {
    let from = usize::try_from(offset).unwrap_or(usize::MAX).min(content.len());
    Bytes::copy_from_slice(&content[from..from.saturating_add(length).min(content.len())])
}

fn error(action: &'static str, file: &FileName, message: &str) -> DiskError {
    DiskError { action, file: file.clone(), message: message.to_owned() }
}

#[cfg(test)]
mod tests;
