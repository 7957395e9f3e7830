//! The operator who creates the cluster.
//!
//! The operator lets each server create it until every group has had a leader. A server that loses its directory after
//! that is on its own. When all directories have been lost (`lineages.rs`), the empty servers first run for a while
//! without the operator, and must not bootstrap anything.

use std::time::Duration;

use raft_proto::endpoint::HostEvent;
use raft_proto::types::{FIRST_INDEX, Time};

use crate::checkers::violation::Violation;
use crate::cluster::extensions::{Extension, Key, Notice, Output};
use crate::cluster::scheduled::{Due, Scheduled};
use crate::cluster::{Checked, World};
use crate::faults::moments::Moment;

/// How long the empty servers run before the operator notices. They all start within a third of this time.
const UNATTENDED: Duration = Duration::from_secs(1);

const CREATION: Key<Creation> = Key::new();

#[derive(Default)]
pub(crate) struct Creation {
    is_unattended: bool,
    /// An operator who has recovered a group does not create the cluster again.
    has_recovered: bool,
}

impl Extension for Creation {
    fn notify(&mut self, world: &mut World, server: usize, notice: &Notice<'_>) {
        self.has_recovered |= matches!(notice, Notice::Recovered { .. });
        let is_starting = matches!(notice, Notice::Moment { moment: Moment::Recovering, .. });
        if is_starting && !self.is_unattended && !self.has_recovered {
            allow(world, server);
        }
    }

    fn check(&mut self, _: &mut World, server: usize, output: &Output<'_>) -> Checked {
        match output {
            Output::HostEvent(HostEvent::Bootstrapped { group }) if self.is_unattended => Err(Violation::new(
                "empty servers do not create a cluster by themselves",
                format!("server {server} has bootstrapped group {group}"),
            )),
            _ => Ok(()),
        }
    }
}

/// Keeps the operator away from the servers of a new world at first.
pub(crate) fn leave_unattended(world: &mut World) {
    world.extensions[CREATION].is_unattended = true;
    world.queue.after(UNATTENDED, Scheduled::Action(Box::new(attend)));
}

fn attend(world: &mut World) -> Checked {
    world.extensions[CREATION].is_unattended = false;
    for server in 0..world.servers.len() {
        if world.servers[server].process.is_some() {
            allow(world, server);
            world.schedule(server, Duration::ZERO, Due::EndIteration);
        }
    }
    Ok(())
}

fn allow(world: &mut World, server: usize) {
    let is_created = world.invariants.iter().all(|group| group.committed() > FIRST_INDEX);
    if let Some(process) = world.servers[server].process.as_mut().filter(|_| !is_created) {
        let now = process.clock(world.queue.now());
        process.endpoint.allow_creation(now, Time::NEVER);
    }
}
