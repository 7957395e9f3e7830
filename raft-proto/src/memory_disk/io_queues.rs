//! Queues of in-flight disk submissions: log writes, jobs and reads.

use std::collections::{BTreeMap, VecDeque};

use fastrand::Rng;

use super::{Disk, Ending, Inode, Kept, SECTOR_BYTES, error};
use crate::types::{DiskDone, DiskStep, DiskWork, DiskWorkId, FileName, LogData};

/// The I/O queue that accepted a submission. The caller is responsible for scheduling its completion.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IoQueue {
    /// A log write. Call [`IoQueues::complete_log_write`] once for each.
    Log,
    /// A job. If the I/O queue was idle, call [`IoQueues::step_job`] for its first step.
    Job {
        /// Whether the job queue was empty.
        was_idle: bool,
    },
    /// A read: call [`IoQueues::complete_read`].
    Read,
}

/// The effect of a crash on the log writes in flight.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CrashReport {
    /// The number of log writes that were submitted but not completed.
    pub in_flight: u64,
    /// How many of those writes reached the disk only partially.
    pub torn: u64,
    /// How many of those writes are at least partially visible, but not synced.
    pub unsynced: u64,
}

#[derive(Debug)]
struct LogWrite {
    id: DiskWorkId,
    inode: Option<u64>,
    file: FileName,
    offset: u64,
    data: LogData,
}

#[derive(Debug)]
struct Job {
    id: DiskWorkId,
    steps: Vec<DiskStep>,
    next: usize,
}

/// One process's in-flight submissions to one disk.
#[derive(Debug, Default)]
pub struct IoQueues {
    log_writes: VecDeque<LogWrite>,
    jobs: VecDeque<Job>,
    reads: BTreeMap<DiskWorkId, DiskWork>,
    /// Whether log writes bypass the page cache (O_DIRECT). If not, a killed process may leave them in the cache.
    is_direct: bool,
    /// Whether a log write has failed. The I/O queue contract requires all later log writes of this process to fail
    /// too.
    log_failed: bool,
    fail_next_log_write: bool,
}

impl IoQueues {
    /// Creates empty I/O queues. If `is_direct` is set, log writes bypass the page cache.
    pub fn new(is_direct: bool) -> Self {
        Self { is_direct, ..Self::default() }
    }

    /// Enqueues a submission.
    pub fn submit(&mut self, disk: &Disk, id: DiskWorkId, work: DiskWork) -> IoQueue {
        match work {
            DiskWork::WriteLog { file, offset, data } => {
                let (length, alignment) = (data.length(), LogData::ALIGNMENT);
                assert!(
                    offset.is_multiple_of(alignment as u64) && length.is_multiple_of(alignment) && length > 0,
                    "a log write of {length} bytes at {offset} is not aligned"
                );
                let inode = disk.names.visible(&file);
                self.log_writes.push_back(LogWrite { id, inode, file, offset, data });
                IoQueue::Log
            }
            DiskWork::Job(steps) => {
                let was_idle = self.jobs.is_empty();
                self.jobs.push_back(Job { id, steps, next: 0 });
                IoQueue::Job { was_idle }
            }
            read @ DiskWork::Read { .. } => {
                self.reads.insert(id, read);
                IoQueue::Read
            }
        }
    }

    /// Makes the oldest log write durable, or fails it.
    pub fn complete_log_write(&mut self, disk: &mut Disk, rng: &mut Rng) -> Option<(DiskWorkId, Ending)> {
        let LogWrite { id, inode, file, offset, data } = self.log_writes.pop_front()?;
        if !self.log_failed
            && let Err(failure) = disk.open(&file)
        {
            return Some((id, failure.ending(|| DiskWork::WriteLog { file, offset, data })));
        }

        let failed = |message| Err(error("write", &file, message));
        let Some(inode) = inode.and_then(|number| disk.inodes.get_mut(&number)) else {
            self.log_failed = true;
            return Some((id, failed("no such file")));
        };

        let data = &data.to_vec()[..];
        assert!(
            offset + data.len() as u64 <= inode.visible().len() as u64,
            "a log write goes beyond the end of {}",
            file.0
        );

        let is_injected = std::mem::take(&mut self.fail_next_log_write);
        self.log_failed |= is_injected;
        if self.log_failed {
            crash_write(inode, offset, data, Kept::random(rng), rng.bool(), rng);
            return Some((id, failed(if is_injected { super::INJECTED_ERROR } else { "an earlier write failed" })));
        }

        inode.write_synced(offset, data);
        Some((id, Ok(DiskDone::Done)))
    }

    /// Performs the next step of the oldest job. Returns that step, and the job's result if the job has finished.
    pub fn step_job(&mut self, disk: &mut Disk) -> Option<(DiskWorkId, DiskStep, Option<Ending>)> {
        let job = self.jobs.front_mut()?;
        let id = job.id;
        let Some(step) = job.steps.get(job.next).cloned() else {
            self.jobs.pop_front();
            return Some((id, DiskStep::SyncDirectory, Some(Ok(DiskDone::Done))));
        };

        job.next += 1;
        let is_last = job.next == job.steps.len();
        let ending = match disk.step(&step) {
            Ok(()) if !is_last => return Some((id, step, None)),
            Ok(()) => {
                self.jobs.pop_front();
                Ok(disk.job_result(Some(&step)))
            }
            Err(failure) => {
                let Job { mut steps, next, .. } = self.jobs.pop_front().expect("the job is in progress");
                failure.ending(|| DiskWork::Job(steps.split_off(next - 1)))
            }
        };
        Some((id, step, Some(ending)))
    }

    /// Performs a queued read.
    pub fn complete_read(&mut self, disk: &mut Disk, id: DiskWorkId) -> Option<Ending> {
        Some(disk.perform(self.reads.remove(&id)?))
    }

    /// Whether a log write is in flight.
    pub fn is_writing_log(&self) -> bool {
        !self.log_writes.is_empty()
    }

    /// Whether a job is waiting for its next step.
    pub fn has_job(&self) -> bool {
        !self.jobs.is_empty()
    }

    /// The oldest read in flight.
    pub fn oldest_read(&self) -> Option<DiskWorkId> {
        self.reads.keys().next().copied()
    }

    /// Removes and returns the log writes in flight, so that they never reach the disk.
    pub fn take_log_writes(&mut self) -> Vec<(DiskWorkId, DiskWork)> {
        let work = |write| {
            let LogWrite { id, file, offset, data, .. } = write;
            (id, DiskWork::WriteLog { file, offset, data })
        };
        self.log_writes.drain(..).map(work).collect()
    }

    /// Makes the next log write fail, along with all later log writes of this process.
    pub fn fail_next_log_write(&mut self) {
        self.fail_next_log_write = true;
    }

    /// Simulates a process crash. Completed writes stay visible, and work in flight is performed fully, partially or
    /// not at all.
    pub fn kill(&mut self, disk: &mut Disk, rng: &mut Rng) -> CrashReport {
        let report = self.end_in_flight(disk, rng, false);
        // The kernel may continue to write back dirty pages.
        if rng.bool() {
            disk.write_back(rng);
        }
        report
    }

    /// Simulates a power failure, which may lose any part of the unsynced data.
    pub fn cut_power(&mut self, disk: &mut Disk, rng: &mut Rng) -> CrashReport {
        let report = self.end_in_flight(disk, rng, true);
        disk.power_cut(rng);
        report
    }

    /// Interrupts the work in flight and clears injected faults, leaving the queues as a new process would find them.
    fn end_in_flight(&mut self, disk: &mut Disk, rng: &mut Rng, is_power_cut: bool) -> CrashReport {
        let mut report = CrashReport { in_flight: self.log_writes.len() as u64, ..CrashReport::default() };
        for write in std::mem::take(&mut self.log_writes) {
            let Some(inode) = write.inode.and_then(|number| disk.inodes.get_mut(&number)) else { continue };
            let kept = Kept::random(rng);
            // With direct I/O, data that the kernel has accepted reaches the disk unless the power fails.
            let (kept, is_synced) = match (self.is_direct, is_power_cut) {
                (true, false) => ([Kept::Nothing, Kept::Everything, Kept::Prefix][rng.u64(..3) as usize], true),
                (true, true) => (kept, true),
                (false, _) => (kept, rng.u8(..4) == 0),
            };
            report.torn += u64::from(matches!(kept, Kept::Prefix | Kept::Some));
            report.unsynced += u64::from(!is_synced && kept != Kept::Nothing);
            crash_write(inode, write.offset, &write.data.to_vec(), kept, is_synced, rng);
        }

        if let Some(job) = self.jobs.front()
            && let Some(step) = job.steps.get(job.next)
            && rng.bool()
        {
            disk.do_part_of(step, rng);
        }

        disk.fail_next_sync = false;
        *self = Self::new(self.is_direct);
        report
    }
}

/// Writes the part of a log write that survives a crash, either durably or only to the page cache.
fn crash_write(inode: &mut Inode, offset: u64, data: &[u8], kept: Kept, is_synced: bool, rng: &mut Rng) {
    let sectors = data.len() / SECTOR_BYTES;
    let prefix = rng.u64(..=sectors as u64) as usize;
    for (number, sector) in data.chunks(SECTOR_BYTES).enumerate() {
        if kept.keeps(number, prefix, rng) {
            let offset = offset + (number * SECTOR_BYTES) as u64;
            if is_synced {
                inode.write_synced(offset, sector);
            } else {
                inode.write(offset, sector);
            }
        }
    }
}
