//! Wall time follows the median of the voters' clocks and never decreases.

use super::*;
use crate::types::{GroupClock, Reading, WallTime};

const SECOND: i64 = 1_000;
const HOUR: i64 = 3_600 * SECOND;
const DAY: i64 = 24 * HOUR;
const YEAR: i64 = 365 * DAY;
/// The true time of day when a test begins, in milliseconds.
const BEGIN: i64 = 60 * YEAR;

impl Cluster {
    /// A cluster led by server 1, in which each clock is ahead by the given number of milliseconds.
    fn with_clocks(errors: &[i64]) -> Self {
        let mut cluster = Self::new(errors.len() as u64);
        for (id, &error) in (1..).zip(errors) {
            cluster.set_clock(id, error);
        }
        cluster.elect(1);
        cluster
    }

    fn set_clock(&mut self, id: u64, error: i64) {
        self.raft(id).set_wall_clock(Time(0), WallTime((BEGIN + error) as u64 * 1_000_000));
    }

    fn set_all_clocks(&mut self, error: i64) {
        for id in 1..=self.nodes.len() as u64 {
            self.set_clock(id, error);
        }
    }
    fn reset_time(&mut self, leader: u64) {
        self.begin_change(leader, &[MemberChange::ResetWallTime], 60_000).expect("a valid change");
    }

    /// Like [`Cluster::with_clocks`], but all clocks are correct and one command has already been committed.
    fn on_time(voters: usize) -> Self {
        let mut cluster = Self::with_clocks(&vec![0; voters]);
        assert_eq!(cluster.error_at(1), 0);
        cluster
    }

    /// Proposes a command on server `id`, and returns how many milliseconds its wall time is ahead of the true time.
    fn error_at(&mut self, id: u64) -> i64 {
        self.propose(id, b"command");
        let (mut clock, mut before) = (GroupClock::default(), LogTime(0));
        for entry in &self.nodes[&id].log {
            clock.pass(entry, entry.log_time.since(before));
            before = entry.log_time;
        }
        (clock.shown().0 as i64 - self.now.0 as i64) / 1_000_000 - BEGIN
    }
}

#[test]
fn the_first_command_of_a_group_has_the_time_of_day() {
    assert_eq!(Cluster::with_clocks(&[0]).error_at(1), 0);
    assert_eq!(Cluster::with_clocks(&[0, 0, 0]).error_at(1), 0);
}

#[test]
fn wall_time_follows_the_median_of_the_clocks() {
    let mut cluster = Cluster::with_clocks(&[-HOUR, 0, YEAR, 7 * SECOND, 9 * SECOND]);
    cluster.pass(200);
    assert_eq!(cluster.error_at(1), 7 * SECOND);
    cluster.set_clock(2, HOUR);
    cluster.pass(200);
    assert_eq!(cluster.error_at(1), 9 * SECOND);
}

/// The clock reports answer one heartbeat, and the reading is appended at the next. If the group could quiesce in
/// between, occasional commands would never correct its wall time.
#[test]
fn a_leader_is_not_idle_until_it_has_appended_a_new_reading() {
    let mut cluster = Cluster::on_time(3);
    let is_idle = |cluster: &mut Cluster| {
        let now = cluster.now;
        cluster.raft(1).idle_at(now).is_some()
    };
    cluster.pass(200);
    assert!(is_idle(&mut cluster));

    let last = cluster.raft(1).last();
    cluster.set_all_clocks(SECOND);
    cluster.pass(100);
    assert_eq!((cluster.raft(1).last(), is_idle(&mut cluster)), (last, false));

    cluster.pass(200);
    assert!(is_idle(&mut cluster));
    assert_eq!(cluster.error_at(1), SECOND);
}

/// A deadline in the past would make the event loop spin until the state machine is free.
#[test]
fn a_tick_that_awaits_its_evaluation_does_not_wake_an_idle_leader() {
    let mut cluster = Cluster::on_time(3);
    let (now, format) = (cluster.now, cluster.raft(1).versions().format);
    cluster.raft(1).upgrade(now, crate::raft::Announced { format, host: 0, evaluates: true, is_complete: true }, None);
    cluster.pass(200);

    let last = cluster.raft(1).last().index;
    cluster.raft(1).set_next_tick(last, Some(crate::types::LogTime(0)), true);
    cluster.pass(100);
    let now = cluster.now;
    assert!(cluster.raft(1).has_tick_to_evaluate(now));
    assert!(cluster.raft(1).idle_until(now) > now);
}

#[test]
fn wall_time_stays_within_a_quarter_of_a_second() {
    let mut cluster = Cluster::on_time(1);
    cluster.set_clock(1, 260);
    cluster.pass(200);
    assert_eq!(cluster.error_at(1), 260);
}

#[test]
fn one_wrong_clock_does_not_move_the_wall_time() {
    // Include errors of one day, because the jump limit would mask errors of years.
    for (wrong, error) in (1..=3).flat_map(|id| [DAY, -DAY, YEAR, -YEAR, 230 * YEAR].map(|error| (id, error))) {
        let mut cluster = Cluster::on_time(3);
        cluster.set_clock(wrong, error);
        cluster.pass(1_000);
        assert_eq!(cluster.error_at(1), 0);
        // Two clocks are left. If one of them is wrong, no server can tell which.
        cluster.isolate(1);
        cluster.elect(2);
        assert_eq!(cluster.error_at(2), 0, "server {wrong} is off by {error}");
        cluster.pass(20_000);
        assert_eq!(cluster.error_at(2), 0, "server {wrong} is off by {error}");
    }
}

#[test]
fn a_wall_time_that_is_ahead_runs_at_half_speed() {
    let mut cluster = Cluster::with_clocks(&[10 * SECOND; 3]);
    assert_eq!(cluster.error_at(1), 10 * SECOND);
    cluster.set_all_clocks(0);
    cluster.pass(200);
    let ahead = cluster.error_at(1);
    assert_eq!(ahead, 10 * SECOND - 100, "wall time has not decreased");
    cluster.pass(4_000);
    assert_eq!(cluster.error_at(1), ahead - 2 * SECOND);
    cluster.elect(2);
    cluster.pass(4_000);
    assert_eq!(cluster.error_at(2), ahead - 4 * SECOND);
    cluster.pass(20_000);
    assert_eq!(cluster.error_at(2), 0);
}

/// Otherwise a timer would wait for the clocks, however far behind they are.
#[test]
fn readings_do_not_stop_a_wall_time_that_is_ahead() {
    let mut cluster = Cluster::with_clocks(&[HOUR]);
    assert_eq!(cluster.error_at(1), HOUR);
    for second in 0..10 {
        cluster.set_clock(1, -second * SECOND);
        cluster.pass(1_000);
    }
    assert_eq!(cluster.error_at(1), HOUR - 5 * SECOND);
}

/// Log time does not advance while all servers are stopped, so an outage looks to Raft like a jump in all wall clocks.
#[test]
fn the_first_command_after_a_long_stop_has_the_time_of_day() {
    let mut cluster = Cluster::on_time(3);
    cluster.set_all_clocks(31 * DAY);
    cluster.elect(2);
    assert_eq!(cluster.error_at(2), 31 * DAY);
}

#[test]
fn starting_with_a_clock_years_ahead_is_harmless() {
    let mut cluster = Cluster::on_time(1);
    for error in [10 * YEAR, 0] {
        cluster.set_clock(1, error);
        cluster.pass(1_000);
        assert_eq!(cluster.error_at(1), 0);
    }
}

#[test]
fn clocks_that_stay_far_ahead_are_reached_in_steps() {
    let mut cluster = Cluster::on_time(1);
    cluster.set_clock(1, 100 * DAY);
    cluster.pass(200);
    let errors = [(); 4].map(|()| {
        cluster.now = cluster.now + Duration::from_secs(1_800);
        cluster.error_at(1)
    });
    assert_eq!(errors, [0, 40 * DAY, 40 * DAY, 100 * DAY]);
}

#[test]
fn wall_time_jumps_immediately_when_unset_clocks_are_set() {
    let mut cluster = Cluster::with_clocks(&[YEAR - BEGIN]);
    assert_eq!(cluster.error_at(1), YEAR - BEGIN);
    cluster.set_clock(1, 0);
    cluster.pass(200);
    assert_eq!(cluster.error_at(1), 0);
}

#[test]
fn a_reset_sets_the_wall_time_to_the_clocks() {
    let mut cluster = Cluster::on_time(3);
    for (leader, error) in [(1, 10 * YEAR), (2, 0)] {
        cluster.set_all_clocks(error);
        cluster.pass(200);
        cluster.reset_time(leader);
        cluster.pass(400);
        // The next reading does not undo it.
        cluster.elect(leader + 1);
        assert_eq!(cluster.error_at(leader + 1), error);
    }
}

#[test]
fn a_reset_ignores_earlier_clock_reports() {
    let mut cluster = Cluster::on_time(3);
    cluster.set_all_clocks(10 * YEAR);
    cluster.pass(400);
    cluster.set_all_clocks(0);
    cluster.reset_time(1);
    assert_eq!(cluster.error_at(1), 0);
    cluster.pass(400);
    assert_eq!(cluster.error_at(1), 0);
}

#[test]
fn the_jump_limit_applies_again_after_a_reset() {
    let mut cluster = Cluster::on_time(1);
    cluster.reset_time(1);
    cluster.pass(200);
    cluster.set_clock(1, 10 * YEAR);
    cluster.pass(200);
    assert_eq!(cluster.error_at(1), 0);
}

#[test]
fn the_first_command_after_a_full_disk_has_the_time_of_day() {
    let mut cluster = Cluster::on_time(1);
    cluster.raft(1).note_capacity(false);
    cluster.set_clock(1, HOUR);
    cluster.pass(200);
    // Queued commands are proposed before Raft learns that capacity is available again.
    assert_eq!(cluster.error_at(1), HOUR);
}

#[test]
fn clocks_that_agree_do_not_cause_extra_entries() {
    let mut cluster = Cluster::with_clocks(&[0, 20, -20]);
    let before = cluster.terms(1).len();
    cluster.pass(60_000);
    cluster.isolate(3);
    cluster.pass(60_000);
    assert_eq!(cluster.terms(1).len(), before);
}

#[test]
fn late_replies_do_not_slow_the_wall_time() {
    let mut cluster = Cluster::on_time(3);
    let (before, term) = (cluster.terms(1).len(), cluster.raft(1).hard_state().term);
    let (_, round) = cluster.raft(1).last_sent().expect("is the leader");
    let clock = WallTime(BEGIN as u64 * 1_000_000 + cluster.now.0);
    cluster.now = cluster.now + Duration::from_secs(5);
    for from in [2, 3] {
        cluster.deliver(
            from,
            1,
            Message::HeartbeatReply { term, round, promise: Duration::ZERO, clock, health: Default::default() },
        );
    }
    cluster.pass(5);
    assert_eq!((cluster.leader(), cluster.terms(1).len()), (Some(1), before));
}

#[test]
fn a_vote_that_waited_for_the_disk_has_a_fresh_clock() {
    let mut cluster = Cluster::new(2);
    cluster.set_all_clocks(0);
    cluster.node(2).is_disk_stuck = true;
    cluster.campaign(1);
    cluster.settle();
    cluster.now = Time(0) + Duration::from_millis(700);
    cluster.node(2).is_disk_stuck = false;
    cluster.settle();
    assert_eq!(cluster.error_at(1), 0);
}

#[test]
fn a_leader_that_was_paused_for_hours_reads_the_clocks() {
    let mut cluster = Cluster::on_time(1);
    cluster.now = cluster.now + Duration::from_secs(24 * 3600);
    cluster.pass(200);
    assert_eq!(cluster.error_at(1), 0);
}

/// The faulty member leaves an entry with an incorrect reading and a far-future log time, and reports the maximum clock
/// value with its vote.
#[test]
fn a_faulty_member_moves_the_wall_time_by_hours_at_most() {
    for time in [WallTime((BEGIN + 30 * DAY) as u64 * 1_000_000), WallTime::LAST] {
        let mut cluster = Cluster::on_time(3);
        let (now, previous, log_time) = (cluster.now, cluster.raft(2).last(), cluster.raft(2).last_log_time());
        let next = Position { term: previous.term + 1, index: previous.index + 1 };
        let payload = Reading { earliest: time, latest: time }.payload();
        let entries = vec![Entry::new(next, log_time + crate::raft::MAX_PAUSE, EntryKind::NoOp, payload)];
        let forged = Message::Append { term: next.term, number: 1, previous, commit: 0, entries };
        cluster.deliver(3, 2, forged);
        cluster.raft(3).set_wall_clock(now, WallTime(u64::MAX));

        cluster.isolate(1);
        cluster.elect(2);
        assert_eq!(cluster.raft(2).term_at(next.index), Some(next.term), "the entry is committed");
        assert_eq!(cluster.error_at(2), 2 * HOUR);
    }
}
