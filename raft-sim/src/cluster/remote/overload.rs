//! Clients offer more commands than the state machines can apply, while the leader is killed and the state machines
//! pause. Most of the capacity must still go to commands that succeed within their timeout, and every client must get
//! some of it.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_proto::apply::{Report, Work};
use raft_proto::endpoint::Event;
use raft_proto::types::{Commands, Entry, Index, SessionId, Time};

use super::{REMOTE, RemoteClients, broken, client_proposes, running_clients, start_client};
use crate::checkers::liveness;
use crate::cluster::{Checked, World, group_id};
use crate::random::Rng;
use crate::run::features::Feature;
use crate::scenarios::{Progress, Scenario, leader_and_voters};

const GROUP: usize = 0;
/// The time that a state machine needs per command.
const COMMAND_TIME: Duration = Duration::from_millis(40);
/// A call of `apply` takes about a second at most.
const STEPS_PER_CALL: u64 = 25;
/// The duration of the overload, without the pause.
const LENGTH: Duration = Duration::from_secs(24);
/// A session must outlast the longest pause and the backlog after it, or its commands fail for that reason.
const MIN_SESSION_EXPIRY: Duration = Duration::from_secs(15);
/// A command takes up to 0.4 s through a follower on long links. A client keeps half of a timeout's work in flight, so
/// with a shorter timeout, the links would limit its rate.
const MIN_TIMEOUT_ON_LONG_LINKS: Duration = Duration::from_secs(2);
const SLOW_DISK: Duration = Duration::from_millis(10);
/// The share of the capacity that must complete in time, in percent.
const GOAL_PERCENT: u128 = 80;

/// Makes a server's state machine take time for the commands of sessions.
pub(crate) struct CommandCost {
    /// The last entry from before the overload. A server that restarts replays those entries for free.
    after: Index,
    /// The highest sequence number of each session that has been charged for. A duplicate is free, as is a replay.
    charged: BTreeMap<SessionId, u64>,
}

impl CommandCost {
    /// Returns the time that the work takes.
    pub(crate) fn charge(&mut self, work: &Work) -> Duration {
        let Work::Apply { entries, .. } = work else { return Duration::ZERO };
        let mut time = Duration::ZERO;
        for commands in entries.iter().filter(|entry| entry.index > self.after).filter_map(Entry::proposed_commands) {
            for key in Commands::read(&commands).iter().flat_map(|it| it.iter()).filter_map(|it| it.key) {
                let highest = self.charged.entry(key.session).or_default();
                if key.sequence > *highest {
                    (*highest, time) = (key.sequence, time + COMMAND_TIME);
                }
            }
        }
        time
    }
}

/// A client, and the commands that it offers per hundred that the group can apply.
struct Load {
    client: usize,
    percent: u64,
}

struct Case {
    loads: Vec<Load>,
    timeout: Duration,
    /// The number of times that [`COMMAND_TIME`] has passed.
    steps: u64,
    /// The steps in which an evaluating leader was waiting for a commit. It has one batch in flight, and cannot use
    /// them.
    committing_steps: u64,
    kill_at: Option<Time>,
    pause_at: Option<Time>,
    pause: Duration,
    ends_at: Time,
    /// The number of commands that had succeeded at `ends_at`.
    applied_at_end: u64,
}

/// The progress of the scenario.
pub(crate) struct Overload {
    rng: Rng,
    case: Option<Case>,
}

impl Overload {
    pub(crate) fn new(rng: Rng) -> Self {
        Self { rng, case: None }
    }

    /// Returns the load of each client, in percent of the capacity.
    fn draw_loads(&mut self, world: &World, max_sessions: u32) -> Vec<u64> {
        let total = if self.rng.bool() { 150 } else { 300 };
        let has_room = world.extensions[REMOTE].limits.0 > 3 && max_sessions >= 16;
        match self.rng.u8(..3) {
            0 if has_room => vec![total, 11],
            1 if has_room => vec![total / 3; 3],
            _ => vec![total],
        }
    }
}

impl Scenario for Overload {
    fn begin(&mut self, world: &mut World) -> Checked<Progress> {
        if !world.profile.features.has(Feature::Overload) || self.case.is_some() {
            return Ok(Progress::Skipped);
        }
        let configuration = leader_and_voters(world).and_then(|(leader, _)| world.configuration_of(leader, GROUP));
        let Some(configuration) = configuration.filter(|it| it.settings.session_expiry >= MIN_SESSION_EXPIRY) else {
            return Ok(Progress::Skipped);
        };

        world.coverage.overloads += 1;
        // The state machines must be the bottleneck.
        world.network.profile.slow_permille = 0;
        // A command that validation rejects empties the pipeline, so the state machines then wait for a commit.
        let has_long_links = world.profile.features.has(Feature::LongLinks);
        if has_long_links || world.profile.disk_latency >= SLOW_DISK {
            world.extensions[REMOTE].has_check = false;
        }
        let leader = world.leader(GROUP).and_then(|leader| world.observed(leader, GROUP));
        let after = leader.map_or(0, |leader| leader.last.index);
        for server in &mut world.servers {
            server.command_cost = Some(CommandCost { after, charged: BTreeMap::new() });
        }

        let percents = self.draw_loads(world, configuration.settings.max_sessions);
        world.coverage.overloads_with_competition += u64::from(percents.len() > 1);
        percents.iter().try_for_each(|_| start_client(world))?;
        let loads = running_clients(world).into_iter().zip(percents).map(|(client, percent)| Load { client, percent });

        let timeout = Duration::from_secs([1, 2, 6][self.rng.usize(..3)]);
        let timeout = if has_long_links { timeout.max(MIN_TIMEOUT_ON_LONG_LINKS) } else { timeout };
        let (now, pause) = (world.queue.now(), timeout * self.rng.u32(50..=150) / 100);
        let [kill_at, pause_at] = [(); 2].map(|()| Some(now + self.rng.millis(2_000..12_000)));
        // A lone voter confirms its own corrupt state, and rightly stops when the replay after a restart differs.
        let is_alone = leader_and_voters(world).is_some_and(|(_, voters)| voters.len() == 1);
        let kill_at = kill_at.filter(|_| !(is_alone && world.states[GROUP].is_corrupted));
        let ends_at = now + LENGTH + pause;
        self.case = Some(Case {
            loads: loads.collect(),
            timeout,
            steps: 0,
            committing_steps: 0,
            kill_at,
            pause_at,
            pause,
            ends_at,
            applied_at_end: 0,
        });
        liveness::check_after(world, COMMAND_TIME);
        Ok(Progress::Running)
    }

    fn advance(&mut self, world: &mut World) -> Checked<Progress> {
        liveness::check_after(world, COMMAND_TIME);
        let case = self.case.as_mut().expect("the scenario has begun");
        if !case.is_over(world) {
            case.inject_faults(world);
            case.report_progress(world)?;
            return case.offer(world).map(|()| Progress::Running);
        }

        for server in &mut world.servers {
            server.command_cost = None;
        }
        case.check(world).map(|()| Progress::Finished)
    }
}

impl Case {
    fn applied(&self, world: &World) -> Vec<u64> {
        self.loads.iter().map(|load| world.extensions[REMOTE].clients[load.client].applied).collect()
    }

    /// The measurement ends with a response, because a batch may take seconds and its results arrive together.
    fn is_over(&mut self, world: &World) -> bool {
        let (now, applied) = (world.queue.now(), self.applied(world).iter().sum());
        if now < self.ends_at {
            self.applied_at_end = applied;
        }
        applied > self.applied_at_end || now >= self.ends_at + self.timeout
    }

    fn inject_faults(&mut self, world: &mut World) {
        let now = world.queue.now();
        if let Some(leader) = world.leader(GROUP)
            && self.kill_at.take_if(|at| *at <= now).is_some()
        {
            world.kill(leader);
        }
        if self.pause_at.take_if(|at| *at <= now).is_some() {
            for server in &mut world.servers {
                server.hosts_stalled_until = now + self.pause;
            }
        }
    }

    /// A real executor applies a long batch in several calls, and reports its progress between them. The simulated
    /// apply thread takes the whole time before a single call.
    fn report_progress(&self, world: &mut World) -> Checked {
        for server in (0..world.servers.len()).filter(|_| self.steps.is_multiple_of(STEPS_PER_CALL)) {
            let this = &world.servers[server];
            let next = this.process.as_ref().and_then(|process| process.hosts.get(GROUP)?.work.front());
            if matches!(next, Some(Work::Apply { .. })) && this.hosts_stalled_until <= world.queue.now() {
                let report = Report::Progressed(Duration::ZERO);
                world.feed(server, Event::Report { group: group_id(GROUP), report })?;
            }
        }
        Ok(())
    }

    fn offer(&mut self, world: &mut World) -> Checked {
        self.steps += 1;
        let leader = world.leader(GROUP).and_then(|leader| world.observed(leader, GROUP));
        let is_committing = leader.is_some_and(|it| it.applied == it.delivered && it.delivered < it.last.index);
        self.committing_steps += u64::from(world.profile.evaluates && is_committing);

        for &Load { client, percent } in &self.loads {
            for _ in (self.steps - 1) * percent / 100..self.steps * percent / 100 {
                client_proposes(world, client, self.timeout)?;
            }
        }
        Ok(())
    }

    fn check(&self, world: &World) -> Checked {
        let applied = self.applied(world);
        let capacity = (LENGTH + world.queue.now().since(self.ends_at)).as_millis() / COMMAND_TIME.as_millis();
        let capacity = capacity.saturating_sub(self.committing_steps.into());
        if 100 * u128::from(applied.iter().sum::<u64>()) >= GOAL_PERCENT * capacity && !applied.contains(&0) {
            return Ok(());
        }

        let (percents, timeout) = (Vec::from_iter(self.loads.iter().map(|load| load.percent)), self.timeout);
        let what = format!("{applied:?} of {capacity} succeeded, at {percents:?}% with a timeout of {timeout:?}");
        let RemoteClients { has_check, limits, .. } = &world.extensions[REMOTE];
        broken("overloaded clients keep succeeding", format!("{what} (validation: {has_check}, limits: {limits:?})"))
    }
}
