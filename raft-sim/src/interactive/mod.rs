//! A world that a person watches: it runs up to a time, and shows what it is like then. The page in `lab/` draws that.
//!
//! The world is that of a seed, and then takes the same steps as in `raft-sim`. Or it is calm, and a person brings the
//! faults and the writes. Either way, the same acts at the same times give the same run, however often it is stopped and
//! looked at. So a page goes back in time by running it again.
//!
//! Servers are named by their ids here, from 1 on. Times that leave this folder are milliseconds.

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
use crate::run::options::Options;

/// How many of the last lines of its trace a failed run shows.
const TAIL_LINES: usize = 40;

/// The most servers that a person can begin with. One more id is left, to replace a server.
const MOST_INITIAL: usize = 7;

/// A world, and what a person has seen of one of its groups.
pub struct InteractiveRun {
    world: World,
    group: usize,
    is_by_hand: bool,
    client: Client,
    journal: Journal,
    /// The rule that the run broke. It takes no step after that.
    violation: Option<Violation>,
}

impl InteractiveRun {
    /// The world of a seed at time zero. `group` is the one to show, counted from 0.
    ///
    /// # Errors
    /// There is no such group.
    pub fn of_seed(options: &Options, group: usize) -> Result<Self, String> {
        let world = World::new(options, TAIL_LINES);
        if group >= world.profile.groups {
            return Err(format!("seed {} has the groups 1 to {}", options.seed, world.profile.groups));
        }
        Ok(Self::new(world, group, false))
    }

    /// A calm cluster of one group at time zero, which a person steers. The seed decides only delays and timeouts.
    ///
    /// # Errors
    /// A cluster cannot have so many servers.
    pub fn by_hand(seed: u64, servers: usize) -> Result<Self, String> {
        if !(1..=MOST_INITIAL).contains(&servers) {
            return Err(format!("a cluster has 1 to {MOST_INITIAL} servers, and not {servers}"));
        }
        let options = Options { seed, by_hand: Some(servers), ..Options::default() };
        let mut world = World::without_script(&options, TAIL_LINES);
        world.wall_clocks.set_right();
        world.invariants[0].waits_for_harm = true;
        let mut interactive = Self::new(world, 0, true);
        (1..=servers).try_for_each(|server| interactive.act(Act::Start { server }))?;
        Ok(interactive)
    }

    fn new(mut world: World, group: usize, is_by_hand: bool) -> Self {
        world.wire = Some(Wire::new(group, is_by_hand));
        Self { world, group, is_by_hand, client: Client::default(), journal: Journal::default(), violation: None }
    }

    /// Takes every step up to and at this time, unless the run is over before.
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

    /// Whether the seed has come to its end, or a rule was broken.
    pub fn is_over(&self) -> bool {
        self.violation.is_some() || self.world.phase == Phase::Done
    }

    fn step(&mut self, what: Scheduled) -> Checked {
        match what {
            _ if !self.is_by_hand => self.world.counted_step(what),
            // Only the person starts servers.
            Scheduled::Start { .. } | Scheduled::Restart { .. } => Ok(()),
            _ => {
                self.world.steps += 1;
                self.world.step(what)
            }
        }
    }

    /// Notes what a step or an act has changed.
    fn note(&mut self, checked: Checked) {
        self.violation = checked.err();
        self.client.take_answers(&mut self.world);
        self.journal.compare(&self.world, self.group);
    }
}

/// The id under which a page shows a server.
fn shown_id(id: ServerId) -> usize {
    server_at(id) + 1
}

fn millis(time: Time) -> f64 {
    time.0 as f64 / 1e6
}
