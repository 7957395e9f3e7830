//! Point-in-time recovery (docs/operating/point-in-time-recovery.md), as a variant of the recovery in `quorum.rs`.
//!
//! The operator picks a command from a survivor's history and rewinds the group to just before it, while power failures
//! interrupt the attempts. The usual checkers then verify that the server replays exactly the state at that point.

use bytes::Bytes;
use raft_proto::endpoint::{BlockingDisk, GroupReport, HistoryRecord, HistoryRecordKind, LogReader, RecoveryRefusal};
use raft_proto::endpoint::{Rewind, RewindRequest};
use raft_proto::memory_disk::{Disk, IoQueues};
use raft_proto::stored::Standing;
use raft_proto::types::{DiskDone, DiskError, DiskWork, DiskWorkId, FileName, Format, ReadFiles, RecoveryOptions};

use super::quorum::{inspected, recovered};
use crate::checkers::violation::Violation;
use crate::cluster::{Checked, Server, World, group_id};
use crate::random::Rng;

/// A disk that loses power during one of its operations.
struct Interrupted<'a> {
    disk: &'a mut Disk,
    io_queues: &'a mut IoQueues,
    rng: &'a mut Rng,
    /// The number of operations that still succeed, or `None` once the power has failed.
    left: Option<u32>,
}

impl ReadFiles for Interrupted<'_> {
    fn list(&mut self) -> Result<Vec<(FileName, u64)>, DiskError> {
        self.disk.list()
    }

    fn read(&mut self, file: &FileName, offset: u64, length: usize) -> Result<Bytes, DiskError> {
        ReadFiles::read(self.disk, file, offset, length)
    }
}

impl BlockingDisk for Interrupted<'_> {
    fn execute(&mut self, id: DiskWorkId, work: DiskWork) -> Result<DiskDone, DiskError> {
        let left = self.left;
        self.left = left.and_then(|left| left.checked_sub(1));
        match left {
            Some(1..) => return self.disk.perform(work),
            Some(0) => {
                self.io_queues.submit(self.disk, id, work);
                self.io_queues.cut_power(self.disk, self.rng);
            }
            None => {}
        }
        Err(DiskError { action: "write", file: FileName(".".into()), message: "the power has failed".into() })
    }
}

/// Rewinds the group on a stopped server. Returns the resulting directory contents, or `None` if the server cannot be
/// recovered or does not have any commands.
pub(crate) fn rewind(world: &mut World, group: usize, server: usize) -> Checked<Option<GroupReport>> {
    world.disk_heals(server);
    world.power_cut(server);
    world.servers[server].disk.set_capacity(None);
    let before = inspected(world, group, server)?;

    let commands = match commands_of(&mut world.servers[server].disk, group) {
        Ok(commands) if !commands.is_empty() => commands,
        Err(refusal) if world.profile.flipped_bits == 0 => return Err(broken(server, &refusal)),
        _ => return Ok(None),
    };
    let is_unknown = |it: &&HistoryRecord| it.is_committed && !world.invariants[group].has_command(it.revision);
    if let Some(unknown) = commands.iter().find(is_unknown) {
        return Err(broken(server, &format!("{unknown:?} is listed as committed")));
    }
    let mistake = &commands[world.attack_rng.usize(..commands.len())];

    let (plan, after) = loop {
        let (options, clock) = (RecoveryOptions::default(), world.wall_clocks.read(server, world.queue.now()));
        let newest_format = Format::TRIAL;
        let request = RewindRequest { group: group_id(group), before: mistake.revision, options, clock, newest_format };
        let seed = std::array::from_fn(|_| world.attack_rng.u8(..));
        let left = Some(if world.attack_rng.bool() { world.attack_rng.u32(..20) } else { u32::MAX });

        let Server { disk, io_queues, .. } = &mut world.servers[server];
        let mut disk = Interrupted { disk, io_queues, rng: &mut world.attack_rng, left };
        let rewind = match Rewind::open(&mut disk, &request, seed) {
            Ok(rewind) => rewind,
            Err(RecoveryRefusal::NotMember { .. }) => return Ok(None),
            Err(refusal) => return Err(broken(server, &refusal)),
        };
        let (plan, result) = (rewind.plan().clone(), rewind.run(&mut disk));
        let was_interrupted = disk.left.is_none();

        let after = inspected(world, group, server)?;
        match result {
            Err(refusal) if !was_interrupted => return Err(broken(server, &refusal)),
            _ if after.lineage != before.lineage && after.standing != Standing::RewindUnfinished => {
                break (plan, after);
            }
            Ok(_) => return Err(broken(server, &format!("{before:?} became {after:?}"))),
            Err(_) => world.coverage.crashes_in_rewinds += 1,
        }
    };

    if after.last.index != mistake.position.index {
        return Err(broken(server, &format!("it was rewound to {:?} instead of before {mistake:?}", after.last)));
    }
    world.coverage.rewinds += 1;
    world.coverage.rewinds_past_a_snapshot += u64::from(mistake.position.index <= before.snapshot.index);

    let mut cut = before;
    (cut.last, cut.last_revision, cut.entries_after_corruption) = (plan.kept, plan.kept_revision, plan.dropped);
    recovered(world, group, server, &cut, &after)?;
    Ok(Some(after))
}

fn commands_of(disk: &mut Disk, group: usize) -> Result<Vec<HistoryRecord>, RecoveryRefusal> {
    let (mut reader, mut commands) = (LogReader::open(disk, group_id(group), 0)?, Vec::new());
    while let Some(record) = reader.next_record(disk)? {
        commands.extend(Some(record).filter(|record| record.kind == HistoryRecordKind::Command));
    }
    Ok(commands)
}

fn broken(server: usize, what: &dyn std::fmt::Display) -> Violation {
    Violation::new("a group can be rewound to any command in its history", format!("server {server}: {what}"))
}
