//! Assembles a seeded run: the cluster, its extensions, its first actions, and the scenarios that follow convergence.

use std::time::Duration;

use super::profile::{Profile, Scale};
use super::shrink::Reduction;
use crate::checkers::invariants::Invariants;
use crate::checkers::liveness;
use crate::checkers::liveness::Liveness;
use crate::checkers::violation::Violation;
use crate::cluster::remote::{REMOTE, RemoteClients};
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
use crate::random::Rng;
use crate::run::options::Options;
use crate::scenarios::administration::Administration;
use crate::scenarios::digests::Digests;
use crate::scenarios::exhaustion::Exhaustion;
use crate::scenarios::full_voter::FullVoter;
use crate::scenarios::laggard::Laggard;
use crate::scenarios::limits::ChangedLimits;
use crate::scenarios::lineages::{Lineages, Sequel};
use crate::scenarios::mistakes::OperatorMistake;
use crate::scenarios::misuse::Misuse;
use crate::scenarios::quiescence::QuiescentCut;
use crate::scenarios::quorum::QuorumLoss;
use crate::scenarios::remedies::Remedies;
use crate::scenarios::slow_links::SlowLinks;
use crate::scenarios::stall::Stall;
use crate::scenarios::upgrades::{PROGRAMS, Programs};
use crate::scenarios::volumes::Volumes;
use crate::scenarios::{administration, digests, operators, quorum, upgrades, volumes};

/// Creates the world for a seed and schedules its first events. The trace keeps its last `keep` records.
pub(crate) fn world_of(options: &Options, keep: usize) -> World {
    let stream = |name: u64| Rng::with_seed(options.seed ^ name);
    let mut rng = Rng::with_seed(options.seed);
    let mut attack_rng = stream(0x6174_7461_636b);
    let mut witness_rng = stream(0x77_6974_6e65_7373);
    let has_witnesses = options.scale == Scale::Witnesses || options.scale != Scale::Usual && witness_rng.u8(..3) == 0;

    let mut profile = Profile::new(&mut rng);
    if has_witnesses {
        profile = profile.with_three_at_least();
    }
    profile = profile.with_attacks(&mut attack_rng);
    profile = profile.with_digests(&mut stream(0x6469_6765_7374));
    profile = profile.with_extras(stream);
    let mut damage_rng = stream(0x666c_6970);
    profile = profile.with_flipped_bits(&mut damage_rng);
    let mut unknown_peer_rng = stream(0x7374_7261_6e67);
    profile = profile.with_unknown_peers(&mut unknown_peer_rng);
    let mut limit_rng = stream(0x6c69_6d69_7473);
    profile = profile.with_changed_limits(&mut limit_rng);
    profile = profile.with_deadlines(&mut stream(0x6465_6164));
    profile = profile.with_quiesces(&mut stream(0x7265_7374));
    let mut administration_rng = stream(0x61_646d_696e);
    profile = profile.with_administration(&mut administration_rng);
    profile = profile.at_scale(options.scale, &mut stream(0x73_6361_6c65));
    profile = profile.with_rot(&mut damage_rng);

    if options.clocks_beyond_bound {
        profile = profile.with_clocks_beyond_the_bound();
    }
    if options.links_beyond_bound {
        profile.attacks.link_rate = profile.attacks.link_rate.map(|rate| rate / 16);
    }
    if options.records_calls {
        profile = profile.for_a_state_machine();
    }
    if options.has_workload && options.seed % 2 == 1 {
        profile.attacks.quorum_loss_at = Some(profile.faults_end / 2);
    }

    let mut volume_rng = stream(0x766f_6c75_6d65);
    let is_usual = options.scale.is_small() && !options.clocks_beyond_bound && !options.links_beyond_bound;
    if is_usual && !options.records_calls && !options.reductions.contains(&Reduction::LostVolumes) {
        profile = profile.with_lost_volumes(&mut volume_rng);
    }
    if is_usual && !options.records_calls {
        profile = profile.with_small_disks(&mut stream(0x73_6d61_6c6c));
    }
    if has_witnesses {
        profile = profile.with_witnesses(&mut witness_rng);
    }

    for reduction in &options.reductions {
        reduction.apply(&mut profile);
    }
    profile.settings.revision_floor = Sequel::of(options).revision_floor();

    let is_scripted = options.records_calls || options.has_workload;
    let may_have_clients = is_usual && !is_scripted && !options.reductions.contains(&Reduction::RemoteClients);
    profile.may_refuse = profile.other_members;

    let mut world = World::new(options, profile, [rng, attack_rng], keep);
    let World { profile, extensions, .. } = &mut world;
    extensions.add(QuorumLoss);
    extensions.add(Damage::new(damage_rng));
    extensions.add(Ambushes);
    if profile.has_names() {
        extensions.add(Volumes::new(profile.initial, volume_rng));
    }
    if options.scale == Scale::Upgrades {
        extensions.add(Programs::new(stream(0x7570_6772_6164)));
    }
    if profile.attacks.intrusion_interval.is_some() {
        extensions.add(Intruders::new(unknown_peer_rng));
    }
    extensions.add(Administration::new(administration_rng));
    extensions.add(Remedies::default());
    extensions.add(SessionClients::new(profile));
    extensions.add(RemoteClients::new(stream(0x7265_6d6f_7465), may_have_clients));
    extensions.add(Digests::new(profile.groups));
    extensions.add(Lineages::default());
    extensions.add(WallTimes::default());
    extensions.add(Liveness::new(vec![
        Box::new(FullVoter::default()),
        Box::new(Misuse),
        Box::new(Laggard::default()),
        Box::new(Stall::default()),
        Box::new(QuiescentCut::default()),
        Box::new(OperatorMistake::default()),
        Box::new(SlowLinks::default()),
        Box::new(ChangedLimits::new(limit_rng)),
        Box::new(Exhaustion::default()),
    ]));

    schedule_starts(&mut world);
    schedule_actions(&mut world);
    world
}

fn schedule_starts(world: &mut World) {
    if world.profile.has_names() {
        // The remaining servers are added as volumes are lost.
        world.profile.servers = world.profile.initial;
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
