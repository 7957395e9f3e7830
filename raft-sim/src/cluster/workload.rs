//! Runs a [`Workload`] alongside the simulation, passing it the recorded calls after each step.

use std::time::Duration;

use raft_proto::endpoint::{Event, Role};
use raft_proto::types::{Revision, Time};

use super::clients::CommandSpec;
use super::{Checked, Phase, World, group_id, server_id};
use crate::calls::{CARRIES, Call, Called};
use crate::workload::{Observation, Workload};

/// Minimum interval between ticks of a process.
const TICK_INTERVAL: Duration = Duration::from_millis(5);

/// A workload and its progress.
pub(crate) struct Guest<'a> {
    workload: &'a mut dyn Workload,
    /// The number of recorded calls delivered to the workload.
    calls: usize,
    /// The number of recoveries reported to the workload.
    recoveries: usize,
    /// The revision that each of its processes has reached.
    reached: Vec<Revision>,
    /// The revision of each snapshot.
    snapshots: Vec<Revision>,
    tick_at: Time,
}

impl<'a> Guest<'a> {
    pub(crate) fn new(workload: &'a mut dyn Workload) -> Self {
        Self { workload, calls: 0, recoveries: 0, reached: Vec::new(), snapshots: Vec::new(), tick_at: Time(0) }
    }
}

/// Updates the workload after a step, and proposes its commands if a tick is due.
pub(crate) fn serve_guest(world: &mut World, guest: &mut Guest<'_>) -> Checked {
    let now = world.queue.now();
    if now < guest.tick_at || world.phase != Phase::Faults {
        notify_guest(world, guest);
        return Ok(());
    }

    guest.tick_at = now + TICK_INTERVAL;
    for server in 0..world.servers.len() {
        notify_guest(world, guest);
        let this = &world.servers[server];
        let Some(running) = this.process.as_ref().filter(|it| it.started[0] && this.paused_until <= now) else {
            continue;
        };
        let Some(process) = world.calls.as_ref().and_then(|calls| calls.machine_of(server)) else { continue };
        if world.invariants[0].was_left_behind(server) {
            continue;
        }

        let status = running.endpoint.group_status(group_id(0));
        let seen = Observation {
            lineage: status.and_then(|status| status.lineage.zip(status.may_have_old_holders)),
            is_leader: running.endpoint.observe(group_id(0)).is_some_and(|it| it.role == Role::Leader),
            revision: running.hosts[0].executor.applier().reached().revision,
            heard: running.endpoint.heard_peers(running.clock(now)),
            dead: running.endpoint.dead_peers().collect(),
        };

        for data in guest.workload.tick(now.since(Time(0)), process, &seen) {
            if world.is_up(server, 0) {
                let wanted = [CommandSpec::Carrying([&CARRIES[..], &data].concat())];
                let entries = vec![world.entry(server, 0, world.origin(server, 0), &wanted)];
                world.feed(server, Event::Propose { group: group_id(0), entries, deadline: None })?;
            }
        }
    }
    Ok(())
}

/// Delivers the newly recorded calls to the workload.
fn notify_guest(world: &World, guest: &mut Guest<'_>) {
    let Some(calls) = &world.calls else { return };
    let now = world.queue.now().since(Time(0));
    for (process, &server) in calls.servers.iter().enumerate().skip(guest.reached.len()) {
        guest.workload.start(process, server_id(server));
        guest.reached.push(0);
    }

    for &Called { machine: process, call, .. } in &calls.calls[guest.calls..] {
        match call {
            Call::Apply { through } => {
                let from = std::mem::replace(&mut guest.reached[process], through) + 1;
                for (command, data) in calls.carried.range(from..through + 1).map(|(_, carried)| carried) {
                    guest.workload.apply(now, process, *command, data);
                }
                continue;
            }
            Call::BeginSnapshot { at, .. } => guest.snapshots.push(at),
            Call::Restore { snapshot } => guest.reached[process] = guest.snapshots[snapshot],
            Call::WriteSnapshot { .. } | Call::End { .. } => {}
        }
        guest.workload.call(now, process, call);
    }
    guest.calls = calls.calls.len();

    for &through in &calls.recoveries[guest.recoveries..] {
        guest.workload.recovered(through);
    }
    guest.recoveries = calls.recoveries.len();
}
