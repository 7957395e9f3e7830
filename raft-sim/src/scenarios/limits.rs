//! The operator changes the servers' limits after they have converged. First, all limits are raised. The group then
//! accepts a large command while one server is down, after which each server restarts with different, mostly lower
//! limits. Everything that the group accepted must still reach all servers.

use std::time::Duration;

use raft_proto::endpoint::Settings;
use raft_proto::types::{Revision, Time};

use crate::checkers::invariants::Limits;
use crate::checkers::liveness;
use crate::cluster::extensions::{Arguments, Extension};
use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Checked, World};
use crate::random::Rng;
use crate::run::profile::Profile;
use crate::run::trace::Kind;
use crate::scenarios::{Progress, Scenario};

const GROUP: usize = 0;
/// Size of the large command, in bytes. It exceeds the lowest entry limit by more than 1 MiB, because a message may be
/// that much larger than an entry.
pub(crate) const LONG_BYTES: usize = 1_200_000;
/// If the group has not accepted the large command after this time, it is proposed again.
const TRY_AGAIN_AFTER: Duration = Duration::from_millis(500);

/// Which limits the servers have.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Change {
    /// The profile's limits.
    Usual,
    /// Higher limits, identical on all servers.
    Raised,
    /// Random limits, chosen each time a server starts.
    Drawn,
}

/// Returns the maximum amount of data that a server may keep in memory in this run.
pub(crate) fn memory_limits(profile: &Profile) -> Limits {
    let (settings, long_bytes) = (&profile.settings, profile.long_command_bytes());
    Limits {
        // A leader with no pending entries accepts a whole batch. A new leader inherits the previous leader's
        // uncommitted entries, plus an equal amount that it does not know to be committed. It accepts no more entries
        // in that state.
        uncommitted_bytes: 2 * settings.uncommitted_bytes
            + profile.max_batch * (profile.max_command_bytes + 100)
            + long_bytes,
        // Entries that are not durable or not known to be committed stay in memory in addition to the cache.
        leader_bytes: settings.uncommitted_bytes,
        cached_bytes: settings.cache_bytes
            + settings.in_flight_bytes * profile.servers
            + settings.max_entry_bytes * 2
            + profile.max_batch * (profile.max_command_bytes + 100)
            + 4 * long_bytes
            + raft_proto::endpoint::MAX_FRAME_BYTES,
    }
}

/// Higher limits than those of any profile.
fn raised(usual: &Settings) -> Settings {
    let mut settings = usual.clone();
    settings.max_entry_bytes = LONG_BYTES;
    settings.in_flight_bytes = 2 * LONG_BYTES;
    settings.uncommitted_bytes = 2 * LONG_BYTES;
    settings.cache_bytes = 200_000;
    settings.connection_bytes = 2 * LONG_BYTES;
    settings.forward_bytes = 2 * LONG_BYTES;
    settings.batch_bytes = 1 << 20;
    settings.segment_bytes = 2 << 20;
    settings.log_target_bytes = 64 << 20;
    settings.snapshot_log_bytes = 32 << 20;
    settings
}

/// Picks random limits for each server that starts.
struct RandomLimits(Rng);

impl Extension for RandomLimits {
    fn configure(&mut self, _: &mut World, _: usize, Arguments { settings, .. }: &mut Arguments) {
        let highest = settings.clone();
        let rng = &mut self.0;
        let mut draw =
            |lowest: usize, highest: usize| [lowest, lowest + (highest - lowest) / 16, highest][rng.usize(..3)];
        let segment_bytes = draw(64 << 10, 2 << 20) as u64 & !4_095;

        settings.max_entry_bytes = draw(300, highest.max_entry_bytes);
        settings.in_flight_bytes = draw(4_096, highest.in_flight_bytes);
        settings.uncommitted_bytes = draw(4_096, highest.uncommitted_bytes);
        settings.cache_bytes = draw(0, highest.cache_bytes);
        settings.connection_bytes = draw(4_096, highest.connection_bytes);
        settings.forward_bytes = draw(4_096, highest.forward_bytes);
        settings.batch_bytes = draw(1, highest.batch_bytes);
        settings.segment_bytes = segment_bytes;
        settings.log_target_bytes = segment_bytes * draw(2, 64) as u64;
        settings.snapshot_log_bytes = draw(4_000, 32 << 20) as u64;
    }
}

/// The progress of the scenario.
pub(crate) struct ChangedLimits {
    rng: Rng,
    limits: Change,
    /// The last command acknowledged before the large command.
    before: Revision,
    /// When the large command was last proposed.
    proposed_at: Option<Time>,
}

impl ChangedLimits {
    pub(crate) fn new(rng: Rng) -> Self {
        Self { rng, limits: Change::Usual, before: 0, proposed_at: None }
    }

    /// Restarts every server, with these limits.
    fn restart_with(&mut self, world: &mut World, limits: Change) {
        self.limits = limits;
        world.note(None, Kind::Limits, []);
        for server in 0..world.profile.servers {
            world.kill(server);
            let epoch = world.servers[server].epoch;
            world.queue.after(Duration::from_millis(1), Scheduled::Start { server, epoch });
        }
        liveness::check_after(world, Duration::from_millis(100));
    }
}

impl Scenario for ChangedLimits {
    /// After all servers have converged, performs the next step of changing the limits, if this run includes the
    /// scenario.
    fn begin(&mut self, world: &mut World) -> Checked<Progress> {
        match self.limits {
            Change::Usual if world.profile.attacks.changed_limits => {
                world.profile.settings = raised(&world.profile.settings);
                let limits = memory_limits(&world.profile);
                for group in &mut world.invariants {
                    group.set_limits(limits);
                }
                self.restart_with(world, Change::Raised);
                Ok(Progress::Finished)
            }
            Change::Raised => {
                let Some(away) = super::spare_server(world, GROUP) else { return Ok(Progress::Skipped) };
                world.stop_for_now(away);
                self.before = world.history.acknowledged(GROUP);
                liveness::check_after(world, Duration::ZERO);
                Ok(Progress::Running)
            }
            Change::Usual | Change::Drawn => Ok(Progress::Skipped),
        }
    }

    /// Proposes a large command while one server is down. Once it is acknowledged, restarts every server with random
    /// limits.
    fn advance(&mut self, world: &mut World) -> Checked<Progress> {
        if world.history.acknowledged(GROUP) > self.before {
            world.coverage.limits_lowered += 1;
            world.extensions.add(RandomLimits(self.rng.clone()));
            self.restart_with(world, Change::Drawn);
            return Ok(Progress::Finished);
        }

        let now = world.queue.now();
        liveness::check_after(world, Duration::from_millis(50));
        let is_due = self.proposed_at.is_none_or(|at| now.since(at) > TRY_AGAIN_AFTER);
        let Some(leader) = world.leader(GROUP).filter(|_| is_due) else { return Ok(Progress::Running) };
        self.proposed_at = Some(now);
        world.propose_long(leader, GROUP, LONG_BYTES)?;
        Ok(Progress::Running)
    }
}
