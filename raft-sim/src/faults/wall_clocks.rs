//! Simulates the servers' wall clocks and checks the wall time that their state machines receive.
//!
//! A clock reading depends only on the seed, the server and the simulated time, so clocks do not consume values from
//! the other random streams or require events.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_proto::apply::Batch;
use raft_proto::endpoint::ObservedEntry;
use raft_proto::types::{Entry, EntryKind, GroupTime, Revision, Term, Time, WallTime};

use super::moments::Clocks;
use crate::checkers::invariants::at as server_at;
use crate::checkers::violation::Violation;
use crate::cluster::extensions::{Extension, Notice, Output};
use crate::cluster::{Checked, World, group_at, group_id};
use crate::exemptions::Exemption;
use crate::network::Network;
use crate::random::Rng;
use crate::run::profile::Profile;

const HOUR: u64 = 3_600_000_000_000;
/// The true time of day at the start of a run, in January 2030.
const BEGIN: WallTime = WallTime(526_000 * HOUR);
/// The interval at which a faulty clock jumps during the fault phase.
const JUMP_INTERVAL: Duration = Duration::from_secs(3);
/// Maximum skew between correct clocks, in nanoseconds.
const SKEW: u64 = 40_000_000;
/// Maximum difference between the wall time and the true time, in nanoseconds: a quarter of a second, plus the skew
/// between correct clocks and the latency of a clock report.
const ACCURACY: u64 = 250_000_000 + SKEW + Network::SLOW.as_nanos() as u64;

/// The time within which the next clock report arrives.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// Which clocks are wrong in a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Wrong {
    None,
    /// This server's clock, by an arbitrary amount. The server may be the leader.
    One(usize),
    /// All of them, by up to an hour.
    All,
}

struct Proposed {
    at: Time,
    /// The group was quiescent at that time, or so recently that there may not have been a clock report since.
    follows_quiescence: bool,
}

pub(crate) struct WallClocks {
    seed: u64,
    /// The true time of day when the world begins.
    begin: WallTime,
    wrong: Wrong,
    were_right: bool,
    faults_end: Time,
}

impl WallClocks {
    /// Creates the clocks for a run. `is_determinism_check` is set if the times are passed to a user's state machine.
    pub(crate) fn new(seed: u64, profile: &Profile, is_determinism_check: bool) -> Self {
        let mut rng = Rng::with_seed(seed);
        // A confused member has a wrong clock, too.
        let allows_one = profile.initial > 1 && profile.attacks.intrusion_interval.is_none() && !is_determinism_check;
        let wrong = match rng.u8(..4) {
            0 => Wrong::All,
            1 | 2 if allows_one => Wrong::One(rng.usize(..profile.initial)),
            _ => Wrong::None,
        };

        let faults_end = Time(0) + profile.faults_end;
        Self { seed, begin: BEGIN, wrong, were_right: wrong == Wrong::None, faults_end }
    }

    /// Makes this world start `after` the start of an earlier world, with correct clocks.
    pub(crate) fn follow(&mut self, earlier: &Self, after: Duration) {
        (self.begin, self.wrong) = (earlier.begin + after, Wrong::None);
    }

    /// Whether all clocks have always been correct.
    pub(crate) fn were_right(&self) -> bool {
        self.were_right
    }

    /// Makes all clocks correct from now on.
    pub(crate) fn set_right(&mut self) {
        self.wrong = Wrong::None;
    }

    /// Reads a server's wall clock.
    pub(crate) fn read(&self, server: usize, now: Time) -> WallTime {
        let jump = now.min(self.faults_end).next_multiple(JUMP_INTERVAL).0;
        let mut rng = Rng::with_seed(self.seed ^ (jump + server as u64));
        let right = self.begin.0 + now.0 + rng.u64(..SKEW);
        WallTime(match self.wrong {
            Wrong::All => right - HOUR + rng.u64(..2 * HOUR),
            Wrong::One(wrong) if wrong == server => {
                [right, right + HOUR, right - HOUR, 2 * right, now.0, u64::MAX][rng.usize(..6)]
            }
            _ => right,
        })
    }

    /// The true time of day.
    fn right(&self, now: Time) -> u64 {
        self.begin.0 + now.0
    }

    /// Whether the single faulty clock was behind at any time between shortly before `from` and `to`.
    fn was_one_behind(&self, from: Time, to: Time) -> bool {
        let (Wrong::One(wrong), interval) = (self.wrong, JUMP_INTERVAL.as_nanos() as u64) else { return false };
        let mut times = (from.0.saturating_sub(interval)..to.0).step_by(interval as usize).map(Time).chain([to]);
        times.any(|at| self.read(wrong, at).0 < self.right(at))
    }
}

/// Checks the wall times that state machines receive.
#[derive(Default)]
pub(crate) struct WallTimes {
    /// The timestamps of each command, by group, term and revision.
    seen: BTreeMap<(usize, Term, Revision), GroupTime>,
    /// The proposal time of each command entry, by payload CRC. Kept until a server applies the entry.
    proposed: BTreeMap<u32, Proposed>,
    /// The groups whose leader was quiescent when it was last observed.
    quiescent: BTreeSet<usize>,
    /// The latest time until which each group may have been quiescent.
    quiescent_until: BTreeMap<usize, Time>,
    /// For each group, the proposal time of the latest entry with an accurate wall time.
    accurate_at: BTreeMap<usize, Time>,
    /// The groups in which the server with the wrong clock was the only voter.
    misled: BTreeSet<usize>,
}

impl Extension for WallTimes {
    fn notify(&mut self, world: &mut World, _: usize, notice: &Notice<'_>) {
        if let Notice::Proposing { group, payload_crc } = *notice {
            self.note_proposal_time(world, group, payload_crc);
        }
    }

    fn check(&mut self, world: &mut World, server: usize, output: &Output<'_>) -> Checked {
        match *output {
            Output::Batch { group, batch, before } => self.check_wall_times(world, server, group, before, batch),
            Output::Iteration { groups } => {
                groups.iter().for_each(|&id| self.note_quiescence(world, group_at(id)));
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

impl WallTimes {
    /// Tracks the quiescence of a group's leader, which a read or a timer can end as well as a proposal.
    fn note_quiescence(&mut self, world: &World, group: usize) {
        let leader = world.leaders[group].and_then(|leader| world.endpoint(leader));
        if leader.is_some_and(|it| it.observe_quiescence(group_id(group))) {
            self.quiescent.insert(group);
        } else if !self.quiescent.remove(&group) {
            return;
        }
        self.quiescent_until.insert(group, world.queue.now());
    }

    /// Records that a command entry is being proposed now.
    fn note_proposal_time(&mut self, world: &World, group: usize, payload_crc: u32) {
        self.note_quiescence(world, group);
        let at = world.queue.now();
        let follows_quiescence = self.quiescent_until.get(&group).is_some_and(|&until| at <= until + REPORT_INTERVAL);
        self.proposed.insert(payload_crc, Proposed { at, follows_quiescence });
    }

    /// Checks the wall times of a batch. `before` is the wall time of the last command in the server's state.
    fn check_wall_times(
        &mut self,
        world: &mut World,
        server: usize,
        group: usize,
        mut before: WallTime,
        batch: &Batch,
    ) -> Checked {
        let clocks = &world.wall_clocks;
        if let (Wrong::One(wrong), Some(process)) = (clocks.wrong, &world.servers[server].process) {
            let configurations = process.endpoint.observe_configurations(group_id(group));
            // A group that has since been stopped does not report any configurations.
            let has_recovered = server == wrong && batch.entries().iter().any(|it| it.kind == EntryKind::Recovery);
            if has_recovered || configurations.iter().any(|(_, it)| it.voters().map(server_at).eq([wrong])) {
                self.misled.insert(group);
            }
        }
        if !world.invariants[group].takes_part(server) {
            return Ok(());
        }

        // Monotonic clocks may be fast, and forged heartbeats move the log time by hours.
        let (now, has_intruders) = (world.queue.now().0, world.profile.attacks.intrusion_interval.is_some());
        let latest = WallTime(clocks.begin.0 + 2 * now + if has_intruders { 400 * HOUR } else { 2 * SKEW });
        let has_right_quorum = clocks.wrong != Wrong::All && !self.misled.contains(&group);
        for command in (0..batch.len()).map(|at| batch.command(at)) {
            let time = command.wall_time;
            let first = self.seen.entry((group, command.term, command.revision)).or_insert(command.time()).wall_time;
            let rule = match () {
                () if time != first => "a command has the same wall time on every server",
                () if time < before => "the wall time never decreases",
                () if has_right_quorum && time > latest => "one wrong clock does not move the wall time ahead",
                () if clocks.wrong == Wrong::None && !has_intruders && time < clocks.begin => {
                    "the wall time follows the clocks"
                }
                () => {
                    before = time;
                    continue;
                }
            };
            let what = format!("server {server}: command {} has {time:?} after {before:?}", command.revision);
            return Err(Violation::new(
                rule,
                format!("{what}, first seen with {first:?}; wrong clocks: {:?}", clocks.wrong),
            ));
        }

        world.coverage.wall_times_ahead += u64::from(before > latest);
        if !has_right_quorum || has_intruders {
            return Ok(());
        }

        let (entries, commands) = (batch.entries(), (0..batch.len()).map(|at| batch.command(at)));
        let mut of_entries = commands.filter_map(|command| {
            Some((entries.get(entries.partition_point(|it| it.last_revision < command.revision))?, command.wall_time))
        });
        of_entries.try_for_each(|(entry, time)| self.check_accuracy(world, group, entry, time))
    }

    /// Checks that an entry's wall time lies between when it was proposed and when it was first applied, because it was
    /// appended in that interval.
    fn check_accuracy(&mut self, world: &World, group: usize, entry: &Entry, time: WallTime) -> Checked {
        let crc = ObservedEntry::from(entry).proposal_crc;
        let Some(proposed) = crc.and_then(|crc| self.proposed.remove(&crc)) else { return Ok(()) };
        let Proposed { at: proposed_at, follows_quiescence } = proposed;
        let (clocks, now) = (&world.wall_clocks, world.queue.now());
        let (behind, ahead) =
            (clocks.right(proposed_at).saturating_sub(time.0), time.0.saturating_sub(clocks.right(now)));
        let error = behind.max(ahead);

        // Monotonic clock rates are off by less than one sixteenth.
        let may_drift = world.profile.attacks.clocks != Clocks::Alike && error <= ACCURACY + now.0 / 16;
        let is_unchecked = clocks.wrong != Wrong::None || world.profile.client_pause.is_some() || follows_quiescence;
        let explains = |&(at, delay): &(Time, Duration)| {
            proposed_at <= at + REPORT_INTERVAL && (1..=delay.as_nanos() as u64 + SKEW).contains(&behind)
        };

        let accurate_at = self.accurate_at.get(&group).copied().unwrap_or(Time(0));
        if error <= ACCURACY {
            self.accurate_at.insert(group, accurate_at.max(proposed_at));
            return Ok(());
        }

        let has_not_caught_up = follows_quiescence && behind > 0 && clocks.was_one_behind(accurate_at, proposed_at);
        let is_catching_up = ahead > 0 && self.ran_at_half_speed(group, entry, time);
        if world.exemptions.grant(Exemption::ClockBehind, behind > 0 && clocks.was_one_behind(proposed_at, now))
            || world.exemptions.grant(Exemption::ClockBehindBeforeQuiescence, has_not_caught_up)
            || world.exemptions.grant(Exemption::WallTimeDrifts, may_drift && is_unchecked)
            || world.exemptions.grant(Exemption::WallTimeCatchesUp, may_drift && is_catching_up)
            || world.exemptions.grant(Exemption::SlowClockReport, world.network.slow_frames.iter().any(explains))
        {
            return Ok(());
        }

        let what =
            format!("entry {} is {behind} ns behind, {ahead} ns ahead; wrong clocks: {:?}", entry.index, clocks.wrong);
        Err(Violation::new("the wall time is within a quarter of a second of the clocks", what))
    }

    /// Whether the wall time advanced by at most half of the log time between the previous command and `entry`.
    fn ran_at_half_speed(&self, group: usize, entry: &Entry, time: WallTime) -> bool {
        let mut earlier = self.seen.range((group, 0, 0)..=(group, entry.term, entry.revision_before()));
        earlier.next_back().is_some_and(|(_, it)| time <= it.wall_time + entry.log_time.since(it.log_time) / 2)
    }
}
