//! Point-in-time recovery (docs/operating/disaster-recovery.md), as a variant of the recovery in `recovery.rs`.
//!
//! The operator picks a command from a survivor's history and rewinds the group to just before it, while power failures
//! interrupt the attempts. The usual checkers then verify that the server replays exactly the state at that point.

use raft_proto::memory_disk::Disk;
use raft_proto::offline::{
    GroupReport, HistoryRecord, HistoryRecordKind, LogReader, Recovery, RecoveryRefusal, RewindRequest,
};
use raft_proto::types::Format;

use super::recovery::{End, draw_options, inspected, recovered, run_recovery};
use crate::checkers::violation::Violation;
use crate::cluster::{Checked, World, group_id};

/// Rewinds the group on a stopped server. Returns the resulting directory contents, or `None` if the server cannot be
/// recovered or does not have any commands.
pub(crate) fn rewind(world: &mut World, group: usize, server: usize) -> Checked<Option<GroupReport>> {
    world.disk_heals(server);
    // The power failures would undo the recovery of another group.
    if !world.servers[server].unreported_recoveries.is_empty() {
        return Ok(None);
    }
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

    let options = draw_options(world, (group, server), &before);
    let (plan, after) = loop {
        let clock = world.wall_clocks.read(server, world.queue.now());
        let newest_format = Format::TRIAL;
        let request = RewindRequest { group: group_id(group), before: mistake.revision, options, clock, newest_format };
        let seed = std::array::from_fn(|_| world.attack_rng.u8(..));
        let rewind = match Recovery::rewind(&mut world.servers[server].disk, &request, seed) {
            Ok(rewind) => rewind,
            Err(RecoveryRefusal::NotMember { .. }) => return Ok(None),
            Err(refusal) => return Err(broken(server, &refusal)),
        };
        let (plan, end) = (rewind.plan().clone(), run_recovery(world, server, rewind)?);
        if end == End::Killed {
            world.power_cut(server);
        }

        let after = inspected(world, group, server)?;
        match end {
            _ if after.is_recovered && after.lineage != before.lineage => {
                // No later write proves that the last one was complete, so losing it looks like an interruption.
                let unreported = after.lineage.filter(|_| end != End::Done);
                world.servers[server].unreported_recoveries.extend(unreported.map(|lineage| (group, lineage)));
                break (plan, after);
            }
            End::Done => return Err(broken(server, &format!("{before:?} became {after:?}"))),
            End::Killed | End::PowerCut => world.coverage.crashes_in_rewinds += 1,
        }
    };

    if after.last.index != mistake.position.index {
        return Err(broken(server, &format!("it was rewound to {:?} instead of before {mistake:?}", after.last)));
    }
    world.coverage.rewinds += 1;
    world.coverage.rewinds_past_a_snapshot += u64::from(mistake.position.index <= before.snapshot.index);

    let mut cut = before;
    (cut.last, cut.last_revision, cut.entries_after_corruption) = (plan.kept, plan.kept_revision, plan.dropped);
    recovered(world, (group, server), options, &cut, &after)?;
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
