//! An interactive simulation, which runs up to a given time and then exposes its state for the web page in `lab/` to
//! draw.
//!
//! There are two modes. A seeded run takes the same steps as it does in `raft-sim`. A manual run has no faults or
//! writes other than those that the user triggers. In both modes, the same actions at the same times produce the same
//! run, however often it is paused and inspected. The page can therefore rewind by replaying from the start.
//!
//! This module's interface identifies servers by ID, starting at 1, and reports times in milliseconds.

mod acts;
mod client;
mod journal;
mod scene;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod transcripts;
mod wire;

pub use self::acts::Act;
pub use self::scene::Scene;
pub(crate) use self::wire::Wire;

use raft_proto::types::{ServerId, Time};

use self::client::Client;
use self::journal::Journal;
use crate::checkers::invariants::at as server_at;
use crate::checkers::violation::Violation;
use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Checked, Phase, World};
use crate::faults::wall_clocks::WallTimes;
use crate::random::Rng;
use crate::run::options::Options;
use crate::run::profile::Profile;
use crate::run::script;

/// Number of trailing trace lines shown for a failed run.
const TAIL_LINES: usize = 40;

/// Maximum number of initial servers in a manual run. One ID is kept free for replacing a server.
const MAX_INITIAL_SERVERS: usize = 7;

/// A simulated world, and the user's view of one of its groups.
pub struct InteractiveRun {
    world: World,
    group: usize,
    is_by_hand: bool,
    client: Client,
    journal: Journal,
    /// The rule that the run violated, if any. A violation ends the run.
    violation: Option<Violation>,
}

impl InteractiveRun {
    /// Creates a seeded run at time zero. `group` is the zero-based index of the group to show.
    ///
    /// # Errors
    ///
    /// Fails if the forced features conflict, or if the group does not exist.
    pub fn of_seed(options: &Options, group: usize) -> Result<Self, String> {
        options.check()?;
        let world = script::world_of(options, TAIL_LINES);
        if group >= world.profile.groups {
            return Err(format!("seed {} only has groups 1 to {}", options.seed, world.profile.groups));
        }
        Ok(Self::new(world, group, false))
    }

    /// Creates a manually controlled, fault-free cluster with one group, at time zero. The seed only determines delays
    /// and timeouts.
    ///
    /// # Errors
    ///
    /// Fails if the number of servers is out of range.
    pub fn by_hand(seed: u64, servers: usize) -> Result<Self, String> {
        if !(1..=MAX_INITIAL_SERVERS).contains(&servers) {
            return Err(format!("a cluster must have 1 to {MAX_INITIAL_SERVERS} servers, not {servers}"));
        }
        let (options, rng) = (Options { seed, ..Options::default() }, Rng::with_seed(seed));
        let mut world = World::new(&options, Profile::by_hand(servers), [rng.clone(), rng], TAIL_LINES);
        world.wall_clocks.set_right();
        world.extensions.add(crate::scenarios::creation::Creation::default());
        world.extensions.add(WallTimes::default());
        world.invariants[0].waits_for_harm = true;
        let mut interactive = Self::new(world, 0, true);
        (1..=servers).try_for_each(|server| interactive.act(Act::Start { server }))?;
        Ok(interactive)
    }

    fn new(mut world: World, group: usize, is_by_hand: bool) -> Self {
        world.wire = Some(Wire::new(group, is_by_hand));
        Self { world, group, is_by_hand, client: Client::default(), journal: Journal::default(), violation: None }
    }

    /// Runs all steps up to and including time `until`, unless the run ends earlier.
    pub fn advance(&mut self, until: Time) {
        while !self.is_over() {
            let due = self.client.next_arrival();
            let checked = match self.world.queue.pop_until(until.min(due)) {
                Some(what) => self.step(what),
                None if due <= until => self.client.arrive(&mut self.world),
                None => return,
            };
            self.note(checked);
        }
    }

    /// Whether the run has finished or violated a rule.
    pub fn is_over(&self) -> bool {
        self.violation.is_some() || self.world.phase == Phase::Done
    }

    fn step(&mut self, what: Scheduled) -> Checked {
        match what {
            _ if !self.is_by_hand => self.world.counted_step(what),
            // In a manual run, only the user starts servers.
            Scheduled::Start { .. } | Scheduled::Restart { .. } => Ok(()),
            _ => {
                self.world.steps += 1;
                self.world.step(what)
            }
        }
    }

    /// Records the effects of a step or action.
    fn note(&mut self, checked: Checked) {
        self.violation = checked.err();
        self.client.take_answers(&mut self.world);
        self.journal.compare(&self.world, self.group);
    }
}

/// The server ID that the web page displays.
fn shown_id(id: ServerId) -> usize {
    server_at(id) + 1
}

fn millis(time: Time) -> f64 {
    time.0 as f64 / 1e6
}
