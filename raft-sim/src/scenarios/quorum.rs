//! Permanent quorum loss and recovery. The operator makes one surviving server the only member while it is offline, and
//! new servers then join it (docs/operating/disaster-recovery.md).
//!
//! Servers from the old group that return are rejected forever, whether they have their old disks or empty ones.

use std::time::Duration;

use raft_proto::endpoint::Endpoint;
use raft_proto::memory_disk::{IoQueues, SteppingDisk};
use raft_proto::offline::{GroupReport, Recovery, RecoveryRefusal, RecoveryRequest, inspect_in};
use raft_proto::types::{ClusterId, FIRST_SNAPSHOT, Format, RecoveryOptions, ServerId};

use super::restore::replace_cluster;
use super::rewind::rewind;
use crate::checkers::invariants::{at as server_at, is_quorum};
use crate::checkers::liveness;
use crate::checkers::violation::Violation;
use crate::cluster::extensions::{Extension, Notice};
use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Checked, Server, World, group_id, server_id};
use crate::exemptions::Exemption;
use crate::faults::full_disks;
use crate::run::features::Feature;
use crate::run::trace::Kind;
use crate::scenarios::adoption;

/// The group that loses its quorum.
const GROUP: usize = 0;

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

/// Makes the operator repeat a recovery that was undone.
pub(crate) struct QuorumLoss;

impl Extension for QuorumLoss {
    fn before_start(&mut self, world: &mut World, server: usize) -> Checked {
        repeat_undone_recovery(world, server)
    }
}

/// Permanently loses a majority of the servers and recovers the group. If no server could continue alone yet,
/// retries later.
pub(crate) fn lose_quorum(world: &mut World) -> Checked {
    let Some(left) = draw_survivors(world) else {
        world.queue.after(Duration::from_millis(100), Scheduled::fault(lose_quorum));
        return Ok(());
    };

    world.coverage.quorum_losses += 1;
    liveness::check_operations(world, GROUP)?;
    for server in 0..world.profile.servers {
        // Stop the survivors too, because they could be the other half of the old group.
        if world.attack_rng.bool() { world.kill(server) } else { world.power_cut(server) }
    }

    let full_member = *left.iter().find(|&&server| !world.is_witness(server)).expect("a full member survives");
    let restores = world.profile.features.has(Feature::Backups) && world.attack_rng.bool();
    if restores && replace_cluster(world, GROUP, full_member)? {
        return Ok(());
    }

    let rewinds = world.profile.settings.history_retention.is_some() && world.attack_rng.bool();
    let rewound = if rewinds { rewind(world, GROUP, full_member)?.map(|after| (full_member, after)) } else { None };

    let recovered = if rewound.is_some() { rewound } else { recover_one_of(world, GROUP, &left)? };
    let Some((server, after)) = recovered else {
        return Err(Violation::new(
            "a group is recovered from the loss of its quorum",
            format!("none of {left:?} can continue alone"),
        ));
    };
    if world.servers[server].has_unreported_recovery && world.attack_rng.bool() {
        // The recovery did not report success, so it may not be durable.
        world.power_cut(server);
    }

    // If all initial members returned with empty directories, they could bootstrap a second group with the same
    // name.
    let could_bootstrap = (0..world.profile.initial).all(|other| !left.contains(&other));
    world.exemptions.grant(Exemption::InitialMembersAfterRecovery, could_bootstrap);
    for other in (0..world.profile.servers).filter(|&other| other != server) {
        let is_new = !after.configuration.removed.contains(&server_id(other));
        if is_new || !left.contains(&other) {
            world.empty_directory(other);
        }
        if is_new {
            // The server starts with an empty directory because it may have data from the old group.
            world.invariants[GROUP].is_new(other);
        } else {
            world.invariants[GROUP].is_of_old_group(other);
            world.servers[other].is_gone = !left.contains(&other) && (could_bootstrap || world.attack_rng.bool());
            world.coverage.servers_of_old_groups += 1;
            world.exemptions.grant(Exemption::OldGroup, true);
        }
    }
    Ok(())
}

/// Reruns a recovery that did not report success, if a power failure has undone it.
fn repeat_undone_recovery(world: &mut World, server: usize) -> Checked {
    if !world.servers[server].has_unreported_recovery || inspected(world, GROUP, server)?.is_recovered {
        return Ok(());
    }
    world.exemptions.grant(Exemption::InterruptedRecovery, true);
    world.disk_heals(server);
    match recover_on(world, GROUP, server)? {
        Some(_) => Ok(()),
        None => Err(broken(server, &"it could continue alone before, but no longer can")),
    }
}

/// Picks the surviving servers. They do not form a quorum in any configuration known to any server, and at least
/// one is a member according to its own log.
fn draw_survivors(world: &mut World) -> Option<Vec<usize>> {
    if !world.invariants[GROUP].is_bootstrapped()
        || world.profile.adopter.is_some_and(|adopter| adoption::has_only_copy(world, adopter))
    {
        return None;
    }

    let mut known = Vec::new();
    let mut eligible = Vec::new();
    for server in 0..world.profile.servers {
        let Some(process) = world.servers[server].process.as_ref().filter(|process| process.is_ready) else {
            continue;
        };
        let configurations = process.endpoint.observe_configurations(group_id(GROUP));
        let Some((index, last)) = configurations.last() else { continue };
        let durable = process.endpoint.observe(group_id(GROUP)).map_or(0, |observed| observed.durable);
        // A learner will do if its log is the longest. Only durable configurations count: the server is stopped
        // before it is recovered.
        let has_state = !world.invariants[GROUP].has_origin || durable >= FIRST_SNAPSHOT.index;
        let is_member = last.member(server_id(server)).is_some() && *index <= durable && has_state;
        if world.invariants[GROUP].takes_part(server) && is_member && !process.endpoint.is_deleted(group_id(GROUP)) {
            eligible.push(server);
        }
        known.extend(configurations.iter().map(|(_, configuration)| configuration.clone()));
    }

    world.attack_rng.shuffle(&mut eligible);
    let has_quorum = |left: &[usize]| {
        let is_left = |id: ServerId| left.contains(&server_at(id));
        known.iter().any(|configuration| is_quorum(configuration, is_left))
    };
    let mut left: Vec<usize> = Vec::new();
    let max_survivors = world.attack_rng.usize(1..=3);
    for server in eligible {
        left.push(server);
        if left.len() > max_survivors || has_quorum(&left) {
            left.pop();
        }
    }
    left.iter().any(|&server| !world.is_witness(server)).then_some(left)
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
    let id = Endpoint::id_in(&mut world.servers[server].disk).ok().flatten().expect("it was inspected");
    loop {
        // Like a server start, each earlier attempt has used up part of the reserve.
        full_disks::enlarge_if_exhausted(world, server);

        let request = RecoveryRequest {
            cluster: ClusterId::new("simulated").expect("a valid name"),
            server: id,
            group: group_id(group),
            last: before.last,
            options: RecoveryOptions::default(),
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
        if after.is_recovered && is_alone && after.last.index == before.last.index + 1 {
            for (other, it) in world.servers.iter_mut().enumerate() {
                it.has_unreported_recovery = other == server && !is_done;
            }
            recovered(world, group, server, &before, &after)?;
            return Ok(Some(after));
        }

        // A kill leaves the inspected state unchanged. A power failure can lose data that was visible but never
        // synced.
        let is_found = after == before || (end == End::PowerCut && !after.is_recovered && after.last <= before.last);
        if is_done || !is_found {
            return Err(broken(server, &format!("{before:?} became {after:?}: {end:?}")));
        }
        before = after;
    }
}

/// Updates the checkers after a recovery, so that they continue from this server's log.
pub(super) fn recovered(
    world: &mut World,
    group: usize,
    server: usize,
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

    world.notify(server, &Notice::Recovered { group, skipped: before.last_revision + 1..after.last_revision });
    world.calls.iter_mut().for_each(|calls| calls.go_back(lost.revision));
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
