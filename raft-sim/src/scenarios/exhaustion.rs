//! The final phase of runs with intruders. For a few seconds, the faulty member and unknown peers send messages with
//! fields set to their maximum values. These may depose leaders, but must not exhaust the values that only increase:
//! terms, indexes and log time. Afterward, all servers must converge again.

use std::time::Duration;

use raft_proto::endpoint::{Event, Observed, frame_of};
use raft_proto::types::{Index, LogTime, MAX_TERM, Message, Time};

use crate::checkers::liveness;
use crate::checkers::violation::Violation;
use crate::cluster::{Checked, World, group_id, server_id};
use crate::faults::forgery::greatest;
use crate::faults::unknown_peers;
use crate::faults::unknown_peers::INTRUDERS;
use crate::run::trace::Kind;
use crate::scenarios::{Progress, Scenario};

/// How long the attack lasts.
const ATTACK_DURATION: Duration = Duration::from_secs(5);
/// The time between two messages.
const INTERVAL: Duration = Duration::from_millis(20);
/// Each leader may advance the log time by hours, and every run has fewer than 100 leaders.
const MAX_LOG_TIME: LogTime = LogTime(400 * 3_600_000_000_000);
/// Far more entries than any run appends.
const MAX_ENTRIES: Index = 1 << 32;

/// The attack.
#[derive(Default)]
pub(crate) struct Exhaustion {
    /// When it ends, once it has begun.
    until: Option<Time>,
}

impl Scenario for Exhaustion {
    /// Starts the attack after all servers have converged, if this run has intruders.
    fn begin(&mut self, world: &mut World) -> Checked<Progress> {
        if self.until.is_some() || world.profile.attacks.intrusion_interval.is_none() {
            return Ok(Progress::Skipped);
        }

        world.note(None, Kind::Exhaustion, []);
        self.until = Some(world.queue.now() + ATTACK_DURATION);
        liveness::check_after(world, INTERVAL);
        Ok(Progress::Running)
    }

    /// Sends the next forged message or, once the attack is over, checks that nothing was exhausted.
    fn advance(&mut self, world: &mut World) -> Checked<Progress> {
        liveness::check_after(world, INTERVAL);
        if Some(world.queue.now()) >= self.until {
            return is_nothing_used_up(world).map(|()| Progress::Finished);
        }
        send_greatest(world).map(|()| Progress::Running)
    }
}

fn send_greatest(world: &mut World) -> Checked {
    let (confused, to) = (world.profile.initial - 1, world.extensions[INTRUDERS].rng.usize(..world.profile.servers));
    let group = world.extensions[INTRUDERS].rng.usize(..world.profile.groups);
    // No leader contacts a server that a quorum recovery has excluded.
    if !world.invariants[group].takes_part(to) {
        return Ok(());
    }
    let Some(place) = world.network.dialed(confused, to) else { return Ok(()) };
    let Some(process) = world.process(to, place.epoch) else { return Ok(()) };
    let Some(observed) = process.endpoint.observe(group_id(group)) else { return Ok(()) };

    let message = greatest(&observed, &mut world.extensions[INTRUDERS].rng);
    world.coverage.greatest_values += 1;
    world.note(to, Kind::Forged, [confused as u64 + 1, place.connection.0]);
    world.comment(to, format_args!("    {message:?}"));
    let bytes = frame_of(group_id(group), &message).to_bytes();

    // Without encryption, unknown peers that impersonate a majority can violate any rule, so only one member lies
    // about terms.
    if matches!(message, Message::VoteReply { .. }) || world.extensions[INTRUDERS].rng.bool() {
        return world.feed(to, Event::Received { connection: place.connection, bytes });
    }
    unknown_peers::pose_as_a_member(world, to, bytes)
}

fn is_nothing_used_up(world: &World) -> Checked {
    for server in 0..world.profile.servers {
        for Observed { last, log_time, .. } in
            (0..world.profile.groups).filter_map(|group| world.observed(server, group))
        {
            if log_time > MAX_LOG_TIME || last.index > MAX_ENTRIES || last.term > MAX_TERM / 2 {
                let what = format!("the log of server {} ends at {last:?} and {log_time:?}", server_id(server));
                return Err(Violation::new("no member can exhaust log time, indexes or terms", what));
            }
        }
    }
    Ok(())
}
