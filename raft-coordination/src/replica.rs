//! One member's copy of the state, and its *duties*: the commands that it must propose to begin a lineage, expire
//! leases, end them early, and report unresponsive members.
//!
//! Log time advances only with commands, so the leader must propose each expiry. It does so once the full TTL has
//! elapsed *on its own clock since it applied the last renewal*. The holder started counting earlier than that, so a
//! jump in log time can never expire a lease too soon.
//!
//! A restart loses this countdown, so the leader also records the remaining time in the log, and every server resumes
//! counting from there.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_engine::LogTime;
use raft_engine::service::{decode, encode};

use crate::command::{Begin, Command, MAX_LEASES, Outcome, Process, read};
use crate::error::Error;
use crate::request::LockState;
use crate::state::{Lease, Origin, State};

/// A command that has had no effect is proposed again after this time.
const RETRY: Duration = Duration::from_millis(100);
/// The delay before the leader first records a lease's remaining time.
const FIRST_RECORD: Duration = Duration::from_secs(1);
/// The interval between the leader's liveness checks. A member that misses two consecutive checks is considered silent.
const LIVENESS_INTERVAL: Duration = Duration::from_millis(500);

/// What the engine knows about the group.
#[derive(Debug)]
pub(crate) struct View {
    pub(crate) own: Process,
    pub(crate) is_leader: bool,
    /// `None` until the group is bootstrapped.
    pub(crate) begin: Option<Begin>,
    /// The other members that this server is not hearing from, sorted by ID.
    pub(crate) unheard: Vec<u64>,
    /// The members whose processes seem dead.
    pub(crate) dead: Vec<u64>,
}

/// The commands that a member must propose now.
#[derive(Debug, Default)]
pub(crate) struct Duties {
    pub(crate) commands: Vec<Command>,
    /// The latest time at which to check for duties again. Also check when the view changes or
    /// [`Replica::has_new_duties`] is set.
    pub(crate) next: Option<Duration>,
}

/// This server's countdown for one renewal of a lease.
#[derive(Clone, Copy, Debug)]
struct Timer {
    renewed: u64,
    ends: Duration,
    /// When the leader next proposes the remaining time.
    due: Duration,
    /// The owning process, if the lease may end early.
    process: Option<Process>,
}

/// The replicated state and its local timers. All times are on this server's clock.
#[derive(Debug, Default)]
pub(crate) struct Replica {
    pub(crate) state: State,
    timers: BTreeMap<u64, Timer>,
    /// When the first timer was set.
    began: Option<Duration>,
    /// The leases, ordered by their timers' `due` times.
    by_time: BTreeSet<(Duration, u64)>,
    by_process: BTreeSet<(Process, u64)>,
    /// The leases that have ended since the caller last drained this list.
    pub(crate) ended: Vec<u64>,
    /// On the leader, the time of the last liveness check and the members that missed it.
    last_check: Option<(Duration, Vec<u64>)>,
    /// The process passed to the most recent `duties` call.
    own: Option<Process>,
    /// Set when a duty may be due before [`Duties::next`]. The caller resets it.
    pub(crate) has_new_duties: bool,
    /// When the last command was applied.
    applied_at: Duration,
}

impl Replica {
    /// Applies a committed command and calls `wake` for each affected query topic. `now` must have been read after the
    /// command was committed.
    pub(crate) fn apply(
        &mut self,
        data: &[u8],
        origin: Origin<'_>,
        now: Duration,
        mut wake: impl FnMut(&[u8]),
    ) -> Result<Outcome, Error> {
        self.applied_at = now;
        let outcome = self.state.apply(read(data), origin);
        while let Some(lease) = self.state.touched.pop() {
            self.set_timer(lease, now);
        }
        for topic in self.state.changed.drain(..) {
            wake(&topic);
        }
        outcome
    }

    /// Returns a lock's state. Log time advances only with commands, so the time since the last command is added.
    pub(crate) fn lock_state(&self, name: &str, now: Duration) -> LockState {
        let passed = now.saturating_sub(self.applied_at).as_nanos() as u64;
        self.state.lock_state(name, LogTime(self.state.time.0.saturating_add(passed)))
    }

    pub(crate) fn snapshot(&self) -> Vec<u8> {
        encode(&self.state)
    }

    /// Restores a snapshot. Because its age is unknown, each lease's remaining time is counted from `now`.
    pub(crate) fn restore(&mut self, snapshot: &[u8], now: Duration) -> Result<(), String> {
        self.state = decode(snapshot).map_err(|error| format!("not a valid coordination snapshot: {error}"))?;
        self.state.recompute_sums();
        let leases: BTreeSet<u64> = self.timers.keys().chain(self.state.leases.keys()).copied().collect();
        for lease in leases {
            self.set_timer(lease, now);
        }
        (self.applied_at, self.has_new_duties) = (now, true);
        Ok(())
    }

    /// Updates the timer of a lease that was granted, changed or ended.
    fn set_timer(&mut self, id: u64, now: Duration) {
        let lease = self.state.leases.get(&id);
        if let Some(&Timer { renewed, ends, due, process }) = self.timers.get(&id) {
            if lease.is_some_and(|lease| lease.renewed == renewed && ends <= now + lease.left) {
                return;
            }
            self.timers.remove(&id);
            self.by_time.remove(&(due, id));
            if let Some(process) = process {
                self.by_process.remove(&(process, id));
            }
        }

        let Some(&Lease { ttl, renewed, left, process, .. }) = lease else { return self.ended.push(id) };
        let ends = now + left;
        let due = ends.min(self.next_record(ttl, now));
        self.timers.insert(id, Timer { renewed, ends, due, process });
        self.by_time.insert((due, id));
        self.by_process.extend(process.map(|process| (process, id)));

        let is_orphan = |other: Process| self.own.is_none_or(|own| other.server == own.server && other < own);
        self.has_new_duties |= process.is_some_and(is_orphan)
            || self.last_check.as_ref().is_some_and(|(at, _)| due < *at + LIVENESS_INTERVAL);
    }

    /// Returns when to next record a lease's remaining time. The intervals double, so a process records roughly half of
    /// its uptime or more, however long it runs. They grow to half the TTL, so a lease that is renewed on time soon
    /// needs no records. Times are rounded down so that many leases share one command.
    fn next_record(&mut self, ttl: Duration, now: Duration) -> Duration {
        let counted = now.saturating_sub(*self.began.get_or_insert(now));
        let at = now + counted.max(FIRST_RECORD).min(ttl / 2);
        at - Duration::from_nanos((at.as_nanos() % (ttl / 20).min(FIRST_RECORD / 2).as_nanos().max(1)) as u64)
    }

    pub(crate) fn duties(&mut self, view: &View, now: Duration) -> Duties {
        self.own = Some(view.own);
        let mut commands = Vec::new();
        let orphans = self.orphans(view);
        if !orphans.is_empty() {
            commands.push(Command::EndEarly(orphans));
        }

        let is_changed = |new: &Begin| !self.state.has_begun(new.lineage) || self.state.beginning.limits != new.limits;
        commands.extend(view.begin.filter(|begin| view.is_leader && is_changed(begin)).map(Command::Begin));
        let retry = (!commands.is_empty()).then_some(now + RETRY);
        if !view.is_leader {
            self.last_check = None;
            return Duties { commands, next: retry };
        }

        let due = self.count_down(now);
        if !due.is_empty() {
            commands.push(Command::Expire(due));
        }
        commands.extend(self.silent(view, now).filter(|silent| *silent != self.state.silent).map(Command::Silent));

        let times = [
            retry,
            self.by_time.first().map(|(at, _)| *at),
            self.last_check.as_ref().map(|(at, _)| *at + LIVENESS_INTERVAL),
        ];
        Duties { commands, next: times.into_iter().flatten().min() }
    }

    /// Returns the leases that may end early and belong to an earlier incarnation of this server or, on the leader, to
    /// a member that appears dead.
    fn orphans(&self, view: &View) -> Vec<u64> {
        let first = |server| (Process { server, incarnation: 0 }, 0);
        let all_of = |&server: &u64| first(server)..(Process { server, incarnation: u64::MAX }, 0);
        let dead = view.dead.iter().filter(|_| view.is_leader).map(all_of);
        let ranges = dead.chain([first(view.own.server)..(view.own, 0)]);
        ranges.flat_map(|range| self.by_process.range(range)).map(|(_, lease)| *lease).take(MAX_LEASES).collect()
    }

    /// Returns the leases whose timers are due, each with its last renewal and remaining time, and rearms the timers.
    fn count_down(&mut self, now: Duration) -> Vec<(u64, u64, Duration)> {
        let leases: Vec<_> = self.by_time.range(..=(now, u64::MAX)).take(MAX_LEASES).copied().collect();
        for lease in &leases {
            self.by_time.remove(lease);
        }

        let count = |(_, id)| {
            let (timer, record) = (self.timers[&id], self.next_record(self.state.leases[&id].ttl, now));
            let due = if now < timer.ends { timer.ends.min(record) } else { now + RETRY };
            self.timers.insert(id, Timer { due, ..timer });
            self.by_time.insert((due, id));
            (id, timer.renewed, timer.ends.saturating_sub(now))
        };
        leases.into_iter().map(count).collect()
    }

    /// Returns the silent members, if a liveness check is due.
    fn silent(&mut self, view: &View, now: Duration) -> Option<Vec<u64>> {
        // A new leader has not heard from its followers yet, so it starts from its predecessor's list.
        let missed = match &self.last_check {
            Some((at, _)) if now < *at + LIVENESS_INTERVAL => return None,
            Some((_, missed)) => missed,
            None => &self.state.silent,
        };
        let silent = view.unheard.iter().filter(|id| missed.contains(id) || view.dead.contains(id)).copied().collect();
        self.last_check = Some((now, view.unheard.clone()));
        Some(silent)
    }
}
