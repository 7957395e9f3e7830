//! The operator's `raftctl recover` for one group, which crashes and power failures interrupt.

use raft_proto::endpoint::Endpoint;
use raft_proto::memory_disk::{IoQueues, SteppingDisk};
use raft_proto::offline::{GroupReport, Recovery, RecoveryRefusal, RecoveryRequest, inspect_in};
use raft_proto::types::{ClusterId, Format, MAX_REVISION_FLOOR, RecoveryOptions, Revision};

use crate::checkers::violation::Violation;
use crate::cluster::extensions::{Extension, Notice};
use crate::cluster::{Checked, Phase, Server, World, group_id};
use crate::exemptions::Exemption;
use crate::faults::full_disks;
use crate::run::trace::Kind;

/// When a recovery attempt crashes.
#[derive(Clone, Copy)]
enum CrashPoint {
    /// The attempt does not crash.
    Never,
    /// After this many disk operations, by a kill or a power cut.
    AfterSteps(u32),
    /// By a kill during the log write with this zero-based number. The second write is usually the recovery entry
    /// itself.
    InLogWrite(u32),
}

/// The outcome of a recovery attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum End {
    /// The attempt reported success.
    Done,
    /// Its process was killed.
    Killed,
    /// The power failed.
    PowerCut,
}

/// Makes the operator repeat the recoveries that did not report success, if a power failure has undone them.
pub(crate) struct UndoneRecoveries;

impl Extension for UndoneRecoveries {
    fn before_start(&mut self, world: &mut World, server: usize) -> Checked {
        // Repeating one recovery may undo another, unless it reports success.
        while let Some(&group) = undone_recoveries(world, server)?.first() {
            world.exemptions.grant(Exemption::InterruptedRecovery, true);
            world.disk_heals(server);
            if recover_on(world, group, server)?.is_none() {
                return Err(broken(server, &"it could continue alone before, but no longer can"));
            }
        }
        Ok(())
    }
}

/// The groups whose recovery did not report success, and has since been lost.
fn undone_recoveries(world: &mut World, server: usize) -> Checked<Vec<usize>> {
    let mut undone = Vec::new();
    for (group, lineage) in world.servers[server].unreported_recoveries.clone() {
        if inspected(world, group, server)?.lineage != Some(lineage) {
            undone.push(group);
        }
    }
    Ok(undone)
}

/// Whether a stopped server's directory has a group.
pub(super) fn has_group(world: &mut World, server: usize, group: usize) -> bool {
    inspected(world, group, server).is_ok()
}

/// Picks the operator's options. After fault injection, a state that may be wrong has to be accepted.
pub(super) fn draw_options(
    world: &mut World,
    (group, server): (usize, usize),
    before: &GroupReport,
) -> RecoveryOptions {
    let is_needed = world.states[group].is_corrupted && world.phase != Phase::Faults;
    let mut options = RecoveryOptions::default();
    options.accept_replayed_state = world.attack_rng.u8(..4) == 0 || is_needed;
    options.revision_floor = revision_floor(world, (group, server), before.last_revision);
    options
}

/// The floor that the operator specifies to continue a group on `server` from the revision `kept`.
pub(super) fn revision_floor(world: &World, (group, server): (usize, usize), kept: Revision) -> Revision {
    let clock = world.wall_clocks.read(server, world.queue.now()).0 / 1000;
    let highest = world.invariants[group].highest_revision_after_skipping(kept).filter(|&highest| clock <= highest);
    world.exemptions.grant(Exemption::ClockBehindElection, highest.is_some());
    highest.map_or(0, |highest| (highest + 1).min(MAX_REVISION_FLOOR))
}

/// Recovers the group on the survivor with the longest log, or occasionally on a random survivor.
pub(crate) fn recover_one_of(world: &mut World, group: usize, left: &[usize]) -> Checked<Option<(usize, GroupReport)>> {
    let mut ends = Vec::new();
    for &server in left {
        world.disk_heals(server);
        ends.push((server, inspected(world, group, server)?.last));
    }
    full_disks::enlarge_exhausted_disks_now(world);

    ends.sort_by_key(|(_, last)| std::cmp::Reverse(*last));
    if world.attack_rng.u8(..8) == 0 {
        world.attack_rng.shuffle(&mut ends);
    }

    for (server, _) in ends {
        if let Some(after) = recover_on(world, group, server)? {
            return Ok(Some((server, after)));
        }
    }
    Ok(None)
}

/// Inspects the group's data in a server's directory.
pub(super) fn inspected(world: &mut World, group: usize, server: usize) -> Checked<GroupReport> {
    let report =
        inspect_in(&mut world.servers[server].disk, Format::TRIAL).map_err(|refusal| broken(server, &refusal))?;
    let found = report.groups.into_iter().find(|report| report.group == group_id(group));
    found.ok_or_else(|| broken(server, &"the group is not in its directory"))
}

/// Recovers the group on this server's disk, retrying after injected crashes. Returns the resulting directory
/// contents, or `None` if the recovery is rejected.
fn recover_on(world: &mut World, group: usize, server: usize) -> Checked<Option<GroupReport>> {
    let mut before = inspected(world, group, server)?;
    let options = draw_options(world, (group, server), &before);
    let id = Endpoint::id_in(&mut world.servers[server].disk).ok().flatten().expect("it was inspected");
    loop {
        // Like a server start, each earlier attempt has used up part of the reserve.
        full_disks::enlarge_if_exhausted(world, server);

        let request = RecoveryRequest {
            cluster: ClusterId::new("simulated").expect("a valid name"),
            server: id,
            group: group_id(group),
            last: before.last,
            options,
            clock: world.wall_clocks.read(server, world.queue.now()),
        };
        let seed = std::array::from_fn(|_| world.attack_rng.u8(..));
        let recovery = match Recovery::open_in(&mut world.servers[server].disk, &request, Format::TRIAL, seed) {
            Ok(recovery) => recovery,
            Err(RecoveryRefusal::NotMember { .. } | RecoveryRefusal::OnlyVoter { .. }) => return Ok(None),
            Err(RecoveryRefusal::NoFirstSnapshot(_)) if world.invariants[group].has_origin => return Ok(None),
            Err(RecoveryRefusal::Witness) if world.is_witness(server) => return Ok(None),
            Err(refusal) => return Err(broken(server, &refusal)),
        };

        let end = run_recovery(world, server, recovery)?;
        let is_done = end == End::Done;
        world.coverage.crashes_in_quorum_recoveries += u64::from(!is_done);

        let after = inspected(world, group, server)?;
        let is_alone = after.configuration.voters().eq([id]);
        if after.is_recovered
            && after.lineage != before.lineage
            && is_alone
            && after.last.index == before.last.index + 1
        {
            if is_done {
                // This has synced the recoveries of other groups too, unless a power failure had already undone them.
                let undone = undone_recoveries(world, server)?;
                world.servers[server]
                    .unreported_recoveries
                    .retain(|other, _| *other != group && undone.contains(other));
            } else {
                world.servers[server].unreported_recoveries.extend(after.lineage.map(|lineage| (group, lineage)));
            }
            recovered(world, (group, server), options, &before, &after)?;
            return Ok(Some(after));
        }

        // A kill leaves the inspected state unchanged. A power failure can lose data that was visible but never
        // synced.
        let is_found = after == before || (end == End::PowerCut && after.last <= before.last);
        if is_done || !is_found {
            return Err(broken(server, &format!("{before:?} became {after:?}: {end:?}")));
        }
        before = after;
    }
}

/// Updates the checkers after a recovery, so that they continue from this server's log.
pub(super) fn recovered(
    world: &mut World,
    (group, server): (usize, usize),
    options: RecoveryOptions,
    before: &GroupReport,
    after: &GroupReport,
) -> Checked {
    world.note(server, Kind::Recovered, [after.last.index, after.last.term]);
    let commit = if before.entries_after_corruption > 0 {
        before.commit_index.min(before.last.index)
    } else {
        before.commit_index
    };
    let lost = world.invariants[group].recovered(server, before.last, commit)?;
    world.coverage.entries_dropped += before.entries_after_corruption;

    // The application only knows about its last command, not about later entries that contain no commands.
    let saved = &mut world.servers[server].saved[group];
    saved.applied = saved.applied.min(before.last.index);
    world.coverage.entries_lost_with_a_quorum += lost.entries;
    world.coverage.entries_committed_by_a_recovery += lost.kept_uncommitted;
    world.exemptions.grant(Exemption::LostWithQuorum, lost.entries + lost.kept_uncommitted > 0);

    world.coverage.replayed_states_accepted += u64::from(options.accept_replayed_state);
    let (skipped, accepts_state) = (before.last_revision + 1..after.last_revision, options.accept_replayed_state);
    world.notify(server, &Notice::Recovered { group, skipped, kept: (lost.through, before.last.index), accepts_state });
    world.calls.iter_mut().filter(|_| group == 0).for_each(|calls| calls.go_back(lost.revision));
    world.history.goes_back(group, lost.revision);
    world.exactly_once[group].goes_back(lost.revision);

    world.leaders[group] = Some(server);
    Ok(())
}

/// Performs a recovery's disk operations until it completes or crashes.
pub(super) fn run_recovery(world: &mut World, server: usize, recovery: Recovery) -> Checked<End> {
    let rng = &mut world.attack_rng;
    let mut crash_point = match rng.u8(..6) {
        0 | 1 => CrashPoint::AfterSteps(rng.u32(..40)),
        2 | 3 => CrashPoint::InLogWrite(rng.u32(..3)),
        _ => CrashPoint::Never,
    };
    let is_kill = matches!(crash_point, CrashPoint::InLogWrite(_)) || rng.bool();
    let mut continues = |io_queues: &IoQueues| match &mut crash_point {
        CrashPoint::InLogWrite(_) if !io_queues.is_writing_log() => true,
        CrashPoint::AfterSteps(left) | CrashPoint::InLogWrite(left) => {
            left.checked_sub(1).map(|it| *left = it).is_some()
        }
        CrashPoint::Never => true,
    };

    let Server { disk, io_queues, .. } = &mut world.servers[server];
    let mut stepping = SteppingDisk::new(disk, io_queues, rng, &mut continues);
    let result = recovery.run(&mut stepping);
    if !stepping.is_interrupted() {
        result.map(|_| End::Done).map_err(|refusal| broken(server, &refusal))
    } else if is_kill {
        io_queues.kill(disk, rng);
        Ok(End::Killed)
    } else {
        io_queues.cut_power(disk, rng);
        Ok(End::PowerCut)
    }
}

fn broken(server: usize, what: &dyn std::fmt::Display) -> Violation {
    Violation::new("a quorum recovery either completes or has no effect", format!("server {server}: {what}"))
}
