//! One voter, usually the leader, stays connected while its disk or its state machine becomes slow or hangs.
//!
//! The member must report the cause, and no other member may report a problem. Another member must lead, commit
//! commands and fire the timers that they set. When the fault ends, the member must report that it is healthy again.

use std::time::Duration;

use raft_proto::types::{Deadline, MemberHealth, Revision, Time};

use crate::checkers::health::{self, health_of};
use crate::checkers::liveness;
use crate::checkers::violation::Violation;
use crate::cluster::{Checked, World};
use crate::random::Rng;
use crate::run::features::Feature;
use crate::run::trace::Kind;
use crate::scenarios::{Progress, Scenario};

const GROUP: usize = 0;
/// The time between two checks.
const INTERVAL: Duration = Duration::from_millis(50);
/// The added latency of a slow disk or state machine. It is above every run's `slow_threshold`.
const DELAY: Duration = Duration::from_millis(200);
/// The number of commands that must commit under a healthy leader.
const COMMANDS: u32 = 8;
/// Time limit for the group to work around the fault, and for the member to recover afterward. A member that is taking
/// a snapshot needs up to 30 seconds to notice the fault (docs/internals/member-health.md).
const TIME_LIMIT: Duration = Duration::from_secs(42);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Ailment {
    SlowDisk,
    SlowApply,
    HungApply,
}

impl Ailment {
    fn is_described_by(self, health: MemberHealth) -> bool {
        match self {
            // Starting a new segment takes several operations, which together can exceed `disk_stall_timeout`.
            Self::SlowDisk => matches!(health, MemberHealth::SlowDisk | MemberHealth::DiskStalled),
            Self::SlowApply => health == MemberHealth::SlowStateMachine,
            // A member that has fallen far behind is sent a snapshot, whose restore then hangs too.
            Self::HungApply => matches!(health, MemberHealth::StateMachineStalled | MemberHealth::Restoring),
        }
    }
}

/// A member with a fault, and the group's progress since the fault began.
struct Case {
    server: usize,
    ailment: Ailment,
    /// When the fault began, or when it ended if `is_over` is set.
    since: Time,
    is_over: bool,
    is_reported: bool,
    /// The number of commands that have yet to commit under another leader.
    left: u32,
    acknowledged: Revision,
}

/// The progress of the scenario.
pub(crate) struct AilingMember {
    rng: Rng,
    case: Option<Case>,
}

impl AilingMember {
    pub(crate) fn new(rng: Rng) -> Self {
        Self { rng, case: None }
    }
}

impl Scenario for AilingMember {
    fn begin(&mut self, world: &mut World) -> Checked<Progress> {
        if !world.profile.features.has(Feature::AilingMember) || self.case.is_some() {
            return Ok(Progress::Skipped);
        }
        let Some((leader, mut voters)) = super::leader_and_voters(world) else { return Ok(Progress::Skipped) };
        let has_spare_voter = voters.len() >= 3;
        voters.retain(|&voter| !world.is_witness(voter));
        if !has_spare_voter || voters.len() < 2 {
            return Ok(Progress::Skipped);
        }

        let server = if self.rng.u8(..4) > 0 { leader } else { voters[self.rng.usize(..voters.len())] };
        let ailment = [Ailment::SlowDisk, Ailment::SlowApply, Ailment::HungApply][self.rng.usize(..3)];
        world.note(server, Kind::Ailing, [ailment as u64]);
        world.coverage.ailing_members += 1;
        world.coverage.hung_leaders += u64::from(server == leader && ailment == Ailment::HungApply);

        // The majority must be healthy.
        world.network.profile.slow_permille = 0;
        let (since, acknowledged) = (world.queue.now(), world.history.acknowledged(GROUP));
        match ailment {
            Ailment::SlowDisk => world.servers[server].extra_disk_latency = DELAY,
            Ailment::SlowApply => world.servers[server].extra_apply_latency = DELAY,
            Ailment::HungApply => world.servers[server].is_application_hung = true,
        }

        let (is_over, is_reported, left) = (false, false, COMMANDS);
        self.case = Some(Case { server, ailment, since, is_over, is_reported, left, acknowledged });
        liveness::check_after(world, INTERVAL);
        Ok(Progress::Running)
    }

    fn advance(&mut self, world: &mut World) -> Checked<Progress> {
        liveness::check_after(world, INTERVAL);
        let case = self.case.as_mut().expect("the scenario has begun");
        case.check_other_members(world)?;
        if case.is_over { case.await_recovery(world) } else { case.await_service(world).map(|()| Progress::Running) }
    }
}

impl Case {
    fn is_overdue(&self, world: &World) -> bool {
        world.queue.now() > self.since + TIME_LIMIT
    }

    fn check_other_members(&self, world: &World) -> Checked {
        let is_blamed = |health: MemberHealth| health.is_slow() || health == MemberHealth::StateMachineStalled;
        let is_blamed = |&other: &usize| other != self.server && health_of(world, other, GROUP).is_some_and(is_blamed);
        // Right after fault injection, a member may still be suspected for an earlier fault.
        match (0..world.profile.servers).find(is_blamed).filter(|_| self.is_reported) {
            Some(other) => {
                let what = format!("server {other} is {:?}, but has no fault", health_of(world, other, GROUP));
                Err(Violation::new(health::RULE, what))
            }
            None => Ok(()),
        }
    }

    /// Whether the member is so far behind that only a snapshot can bring it up to date. If this keeps happening, it
    /// never catches up, which it must report instead of its slowness because it cannot serve requests.
    fn needs_snapshot(&self, world: &World) -> bool {
        let leader = world.leader(GROUP).and_then(|leader| world.observed(leader, GROUP));
        leader.zip(world.observed(self.server, GROUP)).is_some_and(|(leader, own)| own.last.index < leader.base.index)
    }

    /// Keeps the group busy until it has worked around the fault, and then ends the fault.
    fn await_service(&mut self, world: &mut World) -> Checked {
        let health = health_of(world, self.server, GROUP);
        self.is_reported |= health.is_some_and(|health| self.ailment.is_described_by(health));
        self.is_reported |=
            self.ailment == Ailment::SlowDisk && health == Some(MemberHealth::CatchingUp) && self.needs_snapshot(world);

        let (leader, acknowledged) = (world.leader(GROUP), world.history.acknowledged(GROUP));
        let other_leader = leader.filter(|&leader| leader != self.server);
        if std::mem::replace(&mut self.acknowledged, acknowledged) < acknowledged && other_leader.is_some() {
            self.left = self.left.saturating_sub(1);
        }
        let deadline = other_leader
            .and_then(|leader| Some(world.servers[leader].process.as_ref()?.hosts[GROUP].state.timers.deadline()));

        let (rule, what) = if self.left > 0 {
            ("a healthy majority keeps serving", format!("the leader is {leader:?}"))
        } else if !self.is_reported {
            (health::RULE, format!("it is {health:?}"))
        } else if deadline != Some(Deadline::NEVER) {
            ("a healthy majority keeps firing timers", format!("server {leader:?} waits for {deadline:?}"))
        } else {
            self.end_fault(world);
            return Ok(());
        };
        if self.is_overdue(world) {
            return Err(Violation::new(rule, format!("server {} has {:?}, and {what}", self.server, self.ailment)));
        }

        if self.left > 0 || !self.is_reported { propose_if_idle(world) } else { Ok(()) }
    }

    fn end_fault(&mut self, world: &mut World) {
        (self.is_over, self.since) = (true, world.queue.now());
        let this = &mut world.servers[self.server];
        (this.extra_disk_latency, this.extra_apply_latency, this.is_application_hung) = Default::default();
        world.schedule_host(self.server, GROUP);
    }

    fn await_recovery(&self, world: &mut World) -> Checked<Progress> {
        let health = health_of(world, self.server, GROUP);
        if health == Some(MemberHealth::Healthy) {
            return Ok(Progress::Finished);
        }
        if self.is_overdue(world) {
            let what = format!("server {} no longer has {:?}, but is {health:?}", self.server, self.ailment);
            return Err(Violation::new(health::RULE, what));
        }
        propose_if_idle(world).map(|()| Progress::Running)
    }
}

/// Proposes a command at the leader, unless it is still working on the previous one.
fn propose_if_idle(world: &mut World) -> Checked {
    let is_idle =
        |&server: &usize| world.history.first_open(server, world.servers[server].epoch, Some(GROUP)).is_none();
    world.leader(GROUP).filter(is_idle).map_or(Ok(()), |leader| world.propose(leader, GROUP, 1))
}
