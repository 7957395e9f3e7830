//! Liveness checks at the end of a run. Once fault injection stops, all participating servers must converge on the same
//! log and state, and every request must complete, within a bounded time. Then the scenarios run one at a time, and
//! the servers must converge again after each.

use std::time::Duration;

use super::convergence::Convergence;
use crate::cluster::extensions::{Extension, Key};
use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Checked, Phase, World, remote, session_objects};
use crate::exemptions::Exemption;
use crate::faults::damage;
use crate::run::trace::Kind;
use crate::scenarios::{Progress, Scenario, administration, digests};

/// The time between two checks for convergence.
const INTERVAL: Duration = Duration::from_millis(100);
/// Maximum time that an application spends on a batch once fault injection has stopped.
const FAST_HOST_LATENCY: Duration = Duration::from_micros(500);

const LIVENESS: Key<Liveness> = Key::new();

/// Alternates between waiting for convergence and running a scenario.
pub(crate) struct Liveness {
    convergence: Convergence,
    scenarios: Vec<Box<dyn Scenario>>,
    /// The index of the latest scenario that has begun. Earlier ones have missed their turn.
    current: usize,
    is_running: bool,
}

impl Extension for Liveness {}

impl Liveness {
    pub(crate) fn new(scenarios: Vec<Box<dyn Scenario>>) -> Self {
        Self { convergence: Convergence::default(), scenarios, current: 0, is_running: false }
    }

    fn advance(&mut self, world: &mut World) -> Checked {
        if self.is_running {
            let progress = self.scenarios[self.current].advance(world)?;
            self.record(world, self.current, progress);
            return Ok(());
        }

        if !self.convergence.check(world)? {
            check_after(world, INTERVAL);
            return Ok(());
        }

        self.scenarios.iter_mut().try_for_each(|scenario| scenario.verify(world))?;
        if damage::restart_damaged(world) || remote::finish_clients(world, &self.convergence.working_groups())? {
            self.convergence = Convergence::new(world);
            check_after(world, INTERVAL);
            return Ok(());
        }

        // The scenarios assume that a group with a leader can serve requests.
        if (0..world.profile.groups).any(|group| digests::lacks_state_to_copy(world, group)) {
            self.current = self.scenarios.len();
        }
        for at in self.current..self.scenarios.len() {
            let progress = self.scenarios[at].begin(world)?;
            if progress != Progress::Skipped {
                self.record(world, at, progress);
                return Ok(());
            }
        }

        world.phase = Phase::Done;
        (0..world.profile.groups).try_for_each(|group| check_operations(world, group))
    }

    fn record(&mut self, world: &World, scenario: usize, progress: Progress) {
        (self.current, self.is_running) = (scenario, progress == Progress::Running);
        if progress == Progress::Finished {
            self.convergence = Convergence::new(world);
        }
    }
}

/// Schedules the next call to the running scenario, or the next check for convergence.
pub(crate) fn check_after(world: &mut World, delay: Duration) {
    world.queue.after(delay, Scheduled::action(|world| world.with_extension(LIVENESS, Liveness::advance)));
}

/// Heals all faults and starts the servers that are down.
pub(crate) fn end_faults(world: &mut World) -> Checked {
    world.note(None, Kind::Liveness, []);
    world.phase = Phase::Liveness;
    world.extensions[LIVENESS].convergence = Convergence::new(world);
    world.heal();
    world.each_extension(&mut |extension, world| extension.end_faults(world));

    if world.exemptions.grant(Exemption::SlowStateMachine, world.profile.host_latency > FAST_HOST_LATENCY) {
        world.profile.host_latency = FAST_HOST_LATENCY;
    }
    let profile = &mut world.network.profile;
    (profile.loss_permille, profile.double_permille, profile.late_permille) = (0, 0, 0);

    for server in 0..world.profile.servers {
        world.disk_heals(server);
        let is_full = world.servers[server]
            .disk
            .capacity()
            .is_some_and(|capacity| capacity < world.profile.settings.segment_bytes);
        world.coverage.disks_full_after_faults += u64::from(is_full);

        let this = &mut world.servers[server];
        this.paused_until = world.queue.now();
        this.has_other_members = false;
        let epoch = this.epoch;
        let may_stop = this.process.as_ref().is_some_and(|process| !process.expected_stops.is_empty());
        if may_stop || world.exemptions.grant(Exemption::OtherArguments, world.profile.other_members) {
            world.kill(server);
        }
        world.queue.after(Duration::from_millis(1), Scheduled::Start { server, epoch });
    }

    check_after(world, INTERVAL);
    administration::reset_settings(world)?;
    session_objects::release_session_objects(world)
}

/// Checks that the responses received so far by a group's clients are linearizable.
pub(crate) fn check_operations(world: &mut World, group: usize) -> Checked {
    let checked = world.operations[group].check(&world.history)?;
    world.coverage.operations_checked += checked.operations;
    world.coverage.operations_unknown += checked.unknown;
    world.coverage.keys_checked += checked.keys;
    Ok(())
}
