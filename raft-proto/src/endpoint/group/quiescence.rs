//! Quiescence of idle groups. A quiescent group does not run timers or send messages, and relies on the server-level
//! heartbeats instead (`peers/liveness.rs`).
//!
//! 1. A leader that has been idle for a heartbeat interval (`raft/quiescence.rs`) announces this to the members, along
//!    with the position of its last entry.
//! 2. A follower quiesces while its leader is present and announces that it is idle, provided that the follower is idle
//!    at the same entry. The follower then makes the same announcement to the leader.
//! 3. The leader quiesces while all present members announce that they are idle, provided that they form a quorum.
//!
//! Every event wakes the group before it reaches Raft, and quiescence is reevaluated at the end of the iteration. Raft
//! therefore never runs while the group is quiescent. Anything that invalidates a condition, such as a proposal, a new
//! term or a stop, also withdraws the announcement.

use std::time::Duration;

use crate::endpoint::context::{Context, GroupState};
use crate::raft::Raft;
use crate::types::{LeaderContact, Position, ServerId, Time};

/// Interval at which a leader wakes up while the clocks appear to be far ahead, so that it notices when they have been
/// corrected.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The quiescence state of a group on this server.
#[derive(Debug, Default)]
pub(crate) struct Quiescence {
    /// The entry at which this leader became idle, and when.
    idle: Option<(Position, Time)>,
    /// The peers to which this server has announced that the group is idle.
    announced_to: Vec<ServerId>,
    quiescent: Option<Quiescent>,
}

#[derive(Debug)]
struct Quiescent {
    /// The servers that quiescence relies on, and when each was last heard from.
    heard: Vec<(ServerId, LeaderContact)>,
    /// The latest time at which the group must wake up.
    until: Time,
}

impl Quiescence {
    /// The latest time at which the group must wake up, or `None` if it is awake.
    pub(crate) fn until(&self) -> Option<Time> {
        self.quiescent.as_ref().map(|quiescent| quiescent.until)
    }

    /// Whether the group neither is quiescent nor has announced that it is idle.
    pub(crate) fn is_awake(&self) -> bool {
        self.quiescent.is_none() && self.announced_to.is_empty()
    }

    /// When a server was last heard from, if quiescence relies on it.
    pub(crate) fn contact(&self, id: ServerId) -> Option<&LeaderContact> {
        self.quiescent.as_ref()?.heard.iter().find(|(of, _)| *of == id).map(|(_, heard)| heard)
    }

    /// Wakes the group if it is quiescent.
    pub(crate) fn wake(&mut self, now: Time, common: &mut GroupState) {
        if let Some(Quiescent { heard, .. }) = self.quiescent.take() {
            common.run(|raft| raft.wake(now, heard.iter().map(|(id, at)| (*id, at.get()))));
        }
    }

    /// Decides at the end of an iteration whether the group quiesces, and updates this server's idle announcements.
    /// `may_sleep` is false if another component needs heartbeats. `is_time_behind` is true if the last clock reading
    /// is far ahead of the group's wall time.
    pub(crate) fn decide(&mut self, cx: &mut Context<'_>, may_sleep: bool, is_time_behind: bool) {
        let announced_before = std::mem::take(&mut self.announced_to);
        let idle = self.idle.take();

        let at = cx.common.raft().filter(|_| may_sleep).and_then(|raft| raft.idle_at(cx.now));
        self.quiescent = match at {
            Some(at) if cx.common.raft().is_some_and(Raft::is_leader) => {
                let (_, since) = *self.idle.insert(idle.filter(|idle| idle.0 == at).unwrap_or((at, cx.now)));
                if cx.now >= since + cx.settings.heartbeat_interval { self.as_leader(cx, at) } else { None }
            }
            Some(at) => self.as_follower(cx, at),
            None => None,
        };

        if let Some(quiescent) = self.quiescent.as_mut().filter(|_| is_time_behind && self.idle.is_some()) {
            quiescent.until = quiescent.until.min(cx.now + CLOCK_CHECK_INTERVAL);
        }

        if self.quiescent.is_some() {
            cx.common.run(Raft::release_buffers);
        }
        for to in announced_before.into_iter().filter(|to| !self.announced_to.contains(to)) {
            cx.peers.withdraw(to, cx.common.id);
        }
    }

    fn as_leader(&mut self, cx: &mut Context<'_>, at: Position) -> Option<Quiescent> {
        let (me, bootstrapped) = (cx.me(), cx.common.active()?);
        let (raft, group) = (&bootstrapped.raft, (cx.common.id, bootstrapped.lineage));

        let (mut heard, mut are_all_idle) = (Vec::new(), true);
        for member in raft.configuration().members.iter().filter(|member| member.id != me) {
            let (id, named) = (member.id, (member.id, member.identity));
            let is_announced = raft.is_caught_up(id) && cx.peers.announce_idle(named, group, at);
            self.announced_to.extend(is_announced.then_some(id));
            match cx.peers.idle_member(named, group, at).filter(|_| is_announced) {
                Some(contact) => heard.push((id, contact)),
                None => are_all_idle &= !cx.peers.is_present(id),
            }
        }

        let is_quorum = raft.is_quorum(|id| id == me || heard.iter().any(|(of, _)| *of == id));
        let quiesces = are_all_idle && is_quorum;
        cx.counts.rare.quiesces += u64::from(quiesces);
        quiesces.then(|| Quiescent { heard, until: raft.idle_until(cx.now) })
    }

    fn as_follower(&mut self, cx: &mut Context<'_>, at: Position) -> Option<Quiescent> {
        let (leader, group) = (cx.common.leader()?, (cx.common.id, cx.common.active()?.lineage));
        let named = (leader, cx.common.identity_of(leader)?);
        let contact = cx.peers.idle_member(named, group, at)?;
        self.announced_to.extend(cx.peers.announce_idle(named, group, at).then_some(leader));
        Some(Quiescent { heard: vec![(leader, contact)], until: Time::NEVER })
    }
}
