//! Tests that the leader appends a tick to wake the state machine at its deadline.

use super::*;

/// Sets a timer, and returns the log time at which it is due.
fn set_timer(cluster: &mut Cluster, id: u64, milliseconds: u64) -> LogTime {
    cluster.assert_applies(id, format!("timer {milliseconds}").as_bytes(), 5);
    cluster.server(id).applied.last().expect("the command").log_time + Duration::from_millis(milliseconds)
}

fn ticks(cluster: &Cluster) -> Vec<Vec<LogTime>> {
    cluster.servers.values().map(|server| server.ticks.clone()).collect()
}

/// Like [`Cluster::advance`], but in steps of a quarter of a second.
fn pass(cluster: &mut Cluster, seconds: u64) {
    for _ in 0..4 * seconds {
        cluster.now = cluster.now + Duration::from_millis(250);
        cluster.settle();
    }
}

fn restart_all(cluster: &mut Cluster) {
    for id in 1..=3 {
        cluster.kill(id);
    }
    for id in 1..=3 {
        cluster.start(id);
    }
}

fn last_log_time(cluster: &Cluster, id: u64) -> LogTime {
    cluster.bootstrapped(id).raft.last_log_time()
}

/// A cluster with enough groups to become quiescent.
fn many_groups() -> Cluster {
    Cluster::with_groups(3, 20, |_, settings| settings.balance_leaders = false)
}

#[test]
fn paused_timers_stay_paused_across_a_restart_and_fire_when_resumed() {
    let mut cluster = Cluster::new(1);
    cluster.wait_for_leader();
    set_timer(&mut cluster, 1, 500);
    cluster.handle(1, Event::Configure(Settings { paused_timers: vec![GROUP], ..default_settings() }.into()));
    pass(&mut cluster, 2);
    cluster.kill(1);
    cluster.start(1);
    pass(&mut cluster, 2);
    assert_eq!(ticks(&cluster), [[]]);

    cluster.handle(1, Event::Configure(default_settings().into()));
    pass(&mut cluster, 2);
    assert_eq!(ticks(&cluster)[0].len(), 1);
    cluster.kill(1);
    cluster.start(1);
    assert_eq!(cluster.endpoint(1).paused_timers(), []);
}

#[test]
fn all_replicas_get_one_tick_at_the_deadline() {
    let mut cluster = Cluster::new(3);
    let (_, follower, _) = cluster.roles();
    let due = set_timer(&mut cluster, follower, 730);
    cluster.advance(3_000);
    assert_eq!(ticks(&cluster), [[due]; 3]);
}

#[test]
fn a_new_leader_keeps_the_deadline() {
    let mut cluster = Cluster::new(3);
    let (leader, ..) = cluster.roles();
    let due = set_timer(&mut cluster, leader, 5_000);
    cluster.kill(leader);
    cluster.advance(8_000);
    assert_eq!(ticks(&cluster), [[due]; 2]);
}

#[test]
fn a_tick_of_the_old_leader_is_not_repeated() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, other) = cluster.roles();
    let due = set_timer(&mut cluster, leader, 50);
    cluster.held.extend([(follower, leader), (other, leader)]);
    cluster.advance(100);
    assert_eq!(ticks(&cluster), [[]; 3], "the tick is appended but not committed");
    cluster.kill(leader);
    cluster.advance(5_000);
    assert_eq!(ticks(&cluster), [[due]; 2]);
}

#[test]
fn a_timer_survives_a_restart_of_all_servers() {
    let mut cluster = Cluster::new(3);
    let due = set_timer(&mut cluster, 1, 4_000);
    restart_all(&mut cluster);
    cluster.advance(10_000);
    assert_eq!(ticks(&cluster), [[due]; 3]);
}

#[test]
fn a_group_quiesces_until_its_deadline() {
    let mut cluster = Cluster::with_groups(3, 20, |_, settings| settings.balance_leaders = false);
    // A leader that has just started would record the log time before the deadline.
    cluster.advance(10_000);
    let due = set_timer(&mut cluster, 1, 7_000);
    cluster.advance(1_000);
    cluster.sent_frames.clear();
    cluster.advance(5_000);
    assert!(cluster.sent_frames.iter().all(|frame| frame.messages.is_empty()));
    cluster.advance(2_000);
    assert_eq!(ticks(&cluster), [[due]; 3]);
}

#[test]
fn a_deadline_in_the_past_causes_one_tick_per_second() {
    let mut cluster = Cluster::new(3);
    let (leader, ..) = cluster.roles();
    cluster.ignores_ticks = true;
    set_timer(&mut cluster, leader, 0);
    cluster.advance(20_000);
    assert!((20..=30).contains(&ticks(&cluster)[0].len()), "{:?}", ticks(&cluster)[0]);
    let is_warning = |event: &&HostEvent| event.to_string().contains("is still in the past");
    assert_eq!(cluster.server(leader).host_events.iter().filter(is_warning).count(), 1);

    cluster.ignores_ticks = false;
    cluster.advance(1_100);
    let due = set_timer(&mut cluster, leader, 20);
    cluster.advance(100);
    assert_eq!(ticks(&cluster)[0].last(), Some(&due), "ticks are prompt again");
}

#[test]
fn short_runs_keep_at_least_half_of_their_log_time() {
    for (timer_seconds, run_seconds) in [(20, 3), (60, 14), (30 * 86_400, 14)] {
        for mut cluster in [Cluster::new(3), Cluster::with_witness(1, |_| {})] {
            set_timer(&mut cluster, 1, timer_seconds * 1_000);
            for _ in 0..4 {
                restart_all(&mut cluster);
                let before = last_log_time(&cluster, 1);
                cluster.advance(run_seconds * 1_000);
                let kept = last_log_time(&cluster, 1).since(before);
                assert!(kept >= Duration::from_secs(run_seconds) / 2, "{kept:?} of {run_seconds} s");
            }
        }
    }
}

#[test]
fn the_unrecorded_log_time_is_bounded_by_the_distance_to_the_deadline() {
    for mut cluster in [Cluster::new(3), many_groups()] {
        pass(&mut cluster, 200);
        let due = set_timer(&mut cluster, 1, 200_000);
        let set_at = last_log_time(&cluster, 1);
        for second in 1..=200 {
            pass(&mut cluster, 1);
            let recorded = last_log_time(&cluster, 1);
            let bound = (due.since(recorded) / 4).max(Duration::from_secs(10)) + Duration::from_secs(1);
            assert!((set_at + Duration::from_secs(second)).since(recorded) <= bound, "after {second} s");
        }
    }
}

#[test]
fn a_distant_deadline_causes_few_entries_and_no_commands() {
    let mut cluster = many_groups();
    set_timer(&mut cluster, 1, 30 * 86_400_000);
    let before = cluster.status(1);
    pass(&mut cluster, 600);

    let after = cluster.status(1);
    assert_eq!(after.commit_index - before.commit_index, 6, "after about 10, 20, 40, 80, 160 and 320 s");
    assert_eq!((after.term, after.applied_revision), (before.term, before.applied_revision));
    assert_eq!(ticks(&cluster), [[]; 3]);
    assert_eq!(super::quiescence::awake(&cluster), []);
}

#[test]
fn a_group_without_a_deadline_in_log_time_stays_silent() {
    let mut cluster = Cluster::new(3);
    let (leader, ..) = cluster.roles();
    set_timer(&mut cluster, leader, 3_000);
    cluster.advance(4_000);
    let index = cluster.status(leader).last_index;
    pass(&mut cluster, 60);

    let due = Some(last_log_time(&cluster, leader) + Duration::from_secs(200));
    let report = Report::Deadline { index, due, is_stuck: false, needs_log_time: false };
    cluster.handle(leader, Event::Report { group: GROUP, report });
    pass(&mut cluster, 120);
    assert_eq!(cluster.status(leader).last_index, index);
}
