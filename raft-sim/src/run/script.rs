//! Assembles a seeded run: the cluster, its extensions, its first actions, and the scenarios that follow convergence.

use std::time::Duration;

use super::profile::Profile;
use crate::checkers::health::ReportedHealth;
use crate::checkers::invariants::Invariants;
use crate::checkers::liveness;
use crate::checkers::liveness::Liveness;
use crate::checkers::violation::Violation;
use crate::cluster::remote::{GreedyClients, Overload, REMOTE, RemoteClients};
use crate::cluster::scheduled::Scheduled;
use crate::cluster::sessions::SessionClients;
use crate::cluster::workload::Guest;
use crate::cluster::{Checked, Phase, World, remote, requests, sessions, workload};
use crate::exemptions::Exemption;
use crate::faults::attacks::Ambushes;
use crate::faults::damage::Damage;
use crate::faults::unknown_peers::Intruders;
use crate::faults::wall_clocks::WallTimes;
use crate::faults::{attacks, damage, full_disks, injection, unknown_peers};
use crate::network::MAX_SERVERS;
use crate::random::Rng;
use crate::run::features::Feature;
use crate::run::options::Options;
use crate::scenarios::abandonment::Abandonments;
use crate::scenarios::administration::Administration;
use crate::scenarios::ailing_member::AilingMember;
use crate::scenarios::backups::{Backups, FinalBackup};
use crate::scenarios::creation::Creation;
use crate::scenarios::digests::Digests;
use crate::scenarios::exhaustion::Exhaustion;
use crate::scenarios::full_voter::FullVoter;
use crate::scenarios::laggard::Laggard;
use crate::scenarios::limits::ChangedLimits;
use crate::scenarios::lineages::Lineages;
use crate::scenarios::mistakes::OperatorMistake;
use crate::scenarios::misuse::Misuse;
use crate::scenarios::moves::Moves;
use crate::scenarios::quiescence::QuiescentCut;
use crate::scenarios::recovery::UndoneRecoveries;
use crate::scenarios::remedies::Remedies;
use crate::scenarios::slow_links::SlowLinks;
use crate::scenarios::slow_minority::SlowMinority;
use crate::scenarios::stall::Stall;
use crate::scenarios::upgrades::{PROGRAMS, Programs};
use crate::scenarios::volumes::Volumes;
use crate::scenarios::{administration, backups, digests, moves, operators, quorum, upgrades, volumes};

/// Creates the world for a seed and schedules its first events. The trace keeps its last `keep` records.
pub(crate) fn world_of(options: &Options, keep: usize) -> World {
    // Use a different stream than the one that generated the feature's parameters.
    let stream = |feature: Feature| feature.rng(options.seed.rotate_left(16) ^ 1);
    let mut rng = Rng::with_seed(options.seed);
    let profile = Profile::new(options, &mut rng);
    // Named servers leave room for the volumes that are added later.
    let servers = profile.servers;
    let capacity = if profile.has_names() { MAX_SERVERS } else { servers };
    let profile = Profile { servers: capacity, ..profile };
    let mut world = World::new(options, profile, [rng, stream(Feature::Ambushes)], keep);
    world.profile.servers = servers;

    let World { profile, extensions, .. } = &mut world;
    extensions.add(UndoneRecoveries);
    extensions.add(Damage::new(stream(Feature::FlippedBits)));
    extensions.add(Ambushes);
    if profile.has_names() {
        extensions.add(Volumes::new(profile, stream(Feature::LostVolumes)));
    }
    if profile.features.has(Feature::Upgrades) {
        extensions.add(Programs::new(stream(Feature::Upgrades)));
    }
    if profile.attacks.intrusion_interval.is_some() {
        extensions.add(Intruders::new(stream(Feature::Intruders)));
    }
    extensions.add(Administration::new(stream(Feature::Administration)));
    if profile.features.has(Feature::Moves) || profile.features.has(Feature::SmallDisks) {
        extensions.add(Moves::new(stream(Feature::Moves)));
    }
    extensions.add(Remedies::default());
    extensions.add(Abandonments::default());
    extensions.add(SessionClients::new(profile));
    extensions.add(RemoteClients::new(stream(Feature::RemoteClients), profile.features.has(Feature::RemoteClients)));
    extensions.add(Digests::new(profile.groups));
    extensions.add(Lineages::default());
    extensions.add(Creation::default());
    extensions.add(WallTimes::default());
    extensions.add(ReportedHealth);
    if profile.features.has(Feature::Backups) {
        extensions.add(Backups::new(stream(Feature::Backups)));
    }
    extensions.add(Liveness::new(vec![
        Box::new(FullVoter::default()),
        Box::new(Misuse),
        Box::new(GreedyClients::default()),
        Box::new(Overload::new(stream(Feature::Overload))),
        Box::new(AilingMember::new(stream(Feature::AilingMember))),
        Box::new(Laggard::default()),
        Box::new(Stall::default()),
        Box::new(QuiescentCut::default()),
        Box::new(OperatorMistake::default()),
        Box::new(SlowLinks::default()),
        Box::new(ChangedLimits::new(stream(Feature::Limits))),
        Box::new(Exhaustion::default()),
        Box::new(FinalBackup::default()),
        // This one is last because it is never healed.
        Box::new(SlowMinority::new(stream(Feature::SlowMinority))),
    ]));

    schedule_starts(&mut world);
    schedule_actions(&mut world);
    world
}

fn schedule_starts(world: &mut World) {
    if world.profile.has_names() {
        world.invariants.iter_mut().for_each(Invariants::let_any_server_bootstrap);
    }

    for server in 0..world.profile.servers {
        let delay = Duration::from_micros(world.rng.u64(..300_000));
        world.queue.after(delay, Scheduled::Start { server, epoch: 0 });
    }
    if world.profile.other_members {
        let server = world.rng.usize(..world.profile.initial);
        world.servers[server].has_other_members = true;
    }
}

/// Schedules the first action of each fault and client. A recurring action schedules its own next occurrence.
fn schedule_actions(world: &mut World) {
    let World { profile, extensions, queue, exemptions, .. } = world;
    let (attacks, has_sessions) = (&profile.attacks, profile.session_clients > 0);
    let after = |is_enabled: bool, millis| is_enabled.then(|| Duration::from_millis(millis));

    for (at, action) in [
        (Some(profile.fault_interval), Scheduled::fault(injection::inject_random)),
        (after(true, 200), Scheduled::action(requests::request_unless_paused)),
        (after(profile.has_operator(), 500), Scheduled::fault(operators::operate)),
        (after(profile.features.has(Feature::Moves), 600), Scheduled::fault(moves::act)),
        (after(has_sessions, 250), Scheduled::action(sessions::session_request)),
        (after(extensions[REMOTE].count > 0, 100), remote::scheduled(remote::Due::Act)),
        (attacks.shape_interval, Scheduled::fault(attacks::shape)),
        (attacks.lease_interval, Scheduled::fault(attacks::probe_lease)),
        (attacks.quorum_loss_at, Scheduled::fault(quorum::lose_quorum)),
        (attacks.intrusion_interval, Scheduled::fault(unknown_peers::intrude)),
        (attacks.small_disks.map(|disks| disks.first_at), Scheduled::fault(full_disks::fill_disks)),
        (attacks.volume_interval.map(|interval| interval / 2), Scheduled::fault(volumes::lose_volume)),
        (profile.digest_interval, Scheduled::fault(digests::ask_to_compare)),
        (profile.administration_interval, Scheduled::fault(administration::administer)),
        (extensions.get(PROGRAMS).map(|programs| programs.interval), Scheduled::action(upgrades::change_program)),
        (profile.corrupt_at, Scheduled::fault(digests::corrupt)),
        (profile.rots.then_some(damage::INTERVAL), Scheduled::action(damage::rot)),
        (after(profile.features.has(Feature::Backups), 700), Scheduled::fault(backups::begin_at_random)),
        (Some(profile.faults_end), Scheduled::action(liveness::end_faults)),
    ] {
        if let Some(at) = at {
            queue.after(at, action);
        }
    }

    exemptions.grant(Exemption::ClockRates, !profile.group_settings.lease.is_zero());
    exemptions.grant(Exemption::MembersThatLie, attacks.intrusion_interval.is_some());
    exemptions.grant(Exemption::RepliesOfDurableHosts, profile.durable_host && has_sessions);
}

/// Runs until all servers have converged.
pub(crate) fn run(world: &mut World, mut guest: Option<Guest<'_>>) -> Checked {
    while world.phase != Phase::Done {
        let what =
            world.queue.pop().ok_or_else(|| Violation::new("a run terminates", "nothing is scheduled".into()))?;
        world.counted_step(what)?;
        if let Some(guest) = &mut guest {
            workload::serve_guest(world, guest)?;
        }
    }
    Ok(())
}
