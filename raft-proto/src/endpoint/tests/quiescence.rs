//! Tests that idle groups quiesce, and wake up when they are needed.

use super::groups::led_by;
use super::*;

/// Three servers with twenty quiescent groups.
fn quiescent() -> Cluster {
    let mut cluster = Cluster::with_groups(3, 20, |_, settings| settings.balance_leaders = false);
    cluster.advance(1_000);
    assert_eq!(awake(&cluster), []);
    cluster.sent_frames.clear();
    cluster
}

/// The groups that are awake on at least one server.
pub(super) fn awake(cluster: &Cluster) -> Vec<GroupId> {
    let is_awake = |group: &GroupId| cluster.servers.values().any(|server| !server.endpoint.observe_quiescence(*group));
    cluster.group_ids().into_iter().filter(is_awake).collect()
}

#[test]
fn quiescent_groups_need_no_messages_or_processing() {
    let mut cluster = quiescent();
    let (_, follower, _) = cluster.roles();
    let (published, mut changed) = (cluster.status(follower), Vec::new());
    for id in 1..=3 {
        cluster.endpoint(id).take_changed(&mut changed);
    }
    cluster.advance(5_000);
    assert!(cluster.sent_frames.iter().all(|frame| frame.messages.is_empty()));
    assert_eq!(cluster.sent_frames.len(), 6 * 50, "each server sends each peer one heartbeat per interval");
    for id in 1..=3 {
        cluster.endpoint(id).take_changed(&mut changed);
        assert_eq!(changed, []);
    }
    assert!(published.contact.silence_ms(cluster.now) <= 100, "the status shows recent leader contact");
}

#[test]
fn a_proposal_wakes_its_group_and_no_other() {
    let mut cluster = quiescent();
    let (leader, follower, other) = cluster.roles();
    cluster.advance(5_000);
    assert!(matches!(cluster.propose_and_settle(follower, b"x"), Some(End::Applied(..))));
    assert_eq!(awake(&cluster), [GROUP]);
    cluster.advance(400);
    assert_eq!((awake(&cluster), cluster.leader()), (vec![], Some(leader)));
    assert_eq!(cluster.applied(other), [b"x"]);
    let mut messages = cluster.sent_frames.iter().flat_map(|frame| &frame.messages);
    assert!(!messages.any(|(_, message)| matches!(message, Message::PreVote { .. })));
}

#[test]
fn a_quiescent_leader_needs_a_round_for_a_read_and_stays_awake() {
    let mut cluster = quiescent();
    let (leader, follower, other) = cluster.roles();
    cluster.held.extend([(follower, leader), (other, leader)]);
    let tag = cluster.read(leader);
    cluster.advance(100);
    assert_eq!(cluster.result_of(leader, tag), None);
    assert!(!cluster.endpoint(leader).observe_quiescence(GROUP), "the round may be lost");
    cluster.held.clear();
    cluster.settle();
    assert!(matches!(cluster.result_of(leader, tag), Some(End::Read(_))));
}

#[test]
fn a_silent_server_loses_the_quiescent_groups_that_it_led() {
    let mut cluster = quiescent();
    let (leader, follower, other) = cluster.roles();
    cluster.held.extend([(leader, follower), (leader, other)]);
    cluster.advance(700);
    assert_eq!(led_by(&cluster, follower).len() + led_by(&cluster, other).len(), 20);
}

#[test]
fn a_quiescent_leader_steps_down_without_a_quorum() {
    let mut cluster = quiescent();
    let (leader, follower, other) = cluster.roles();
    cluster.held.extend([(follower, leader), (other, leader)]);
    cluster.advance(800);
    assert_ne!(cluster.status(leader).role, Role::Leader);
    cluster.advance(1_000);
    assert!(cluster.leader().is_some(), "the followers still hear from its server, which reports that it stepped down");
}

/// On a slow link, the first heartbeat is queued after the large command that woke the group. Followers that are still
/// quiescent do not respond to the parts of that command.
#[test]
fn a_leader_that_wakes_allows_extra_time_for_the_first_responses() {
    for phase_ms in [0, 30, 60, 90] {
        let mut cluster = quiescent();
        let (leader, follower, other) = cluster.roles();
        let term = cluster.status(leader).term;
        cluster.advance(phase_ms);

        cluster.held.extend([(follower, leader), (other, leader)]);
        cluster.propose_one(leader, b"x");
        cluster.advance(400);
        cluster.held.clear();
        cluster.advance(1_000);
        assert_eq!((cluster.leader(), cluster.status(leader).term), (Some(leader), term), "{phase_ms}");
    }
}

#[test]
fn a_group_that_stops_on_its_leader_elects_a_new_one() {
    let mut cluster = quiescent();
    let (leader, ..) = cluster.roles();
    cluster.stop_group(leader, GROUP);
    cluster.advance(700);
    assert_ne!(cluster.leader(), Some(leader));
    assert_eq!(awake(&cluster), [GROUP]);
}

#[test]
fn stopped_followers_do_not_count_toward_a_quorum() {
    let mut cluster = quiescent();
    let (_, follower, other) = cluster.roles();
    cluster.stop_group(follower, GROUP);
    cluster.stop_group(other, GROUP);
    cluster.advance(800);
    assert_eq!(cluster.leader(), None);
}

#[test]
fn a_quiescent_follower_does_not_help_depose_its_leader() {
    let mut cluster = quiescent();
    let (leader, follower, _) = cluster.roles();
    cluster.held.extend([(leader, follower), (follower, leader)]);
    cluster.advance(3_000);
    assert_eq!(cluster.leader(), Some(leader));
}

#[test]
fn groups_quiesce_without_a_member_and_wake_when_it_is_back() {
    let mut cluster = quiescent();
    let (leader, follower, _) = cluster.roles();
    cluster.kill(follower);
    cluster.propose_one(leader, b"x");
    cluster.advance(2_000);
    assert_eq!(awake(&cluster), []);
    cluster.start(follower);
    cluster.advance(2_000);
    assert_eq!(cluster.applied(follower), [b"x"]);
    assert_eq!(awake(&cluster), []);
}

#[test]
fn a_leader_stays_awake_for_a_member_that_lacks_entries() {
    let mut cluster = quiescent();
    let (leader, follower, _) = cluster.roles();
    cluster.slow_log = Some((follower, Vec::new()));
    cluster.propose_one(leader, b"x");
    cluster.advance(900);
    assert!(!cluster.endpoint(leader).observe_quiescence(GROUP));
}

#[test]
fn a_quiescent_group_still_gets_an_entry_every_hour() {
    let mut cluster = quiescent();
    let (leader, ..) = cluster.roles();
    let before = cluster.status(leader);
    for _ in 0..3_610 * 4 {
        cluster.now = cluster.now + Duration::from_millis(250);
        cluster.settle();
    }
    let after = cluster.status(leader);
    assert_eq!((after.term, after.commit_index), (before.term, before.commit_index + 1));
}

#[test]
fn a_group_that_wakes_reads_the_clocks_and_quiesces_again() {
    let mut cluster = quiescent();
    let (leader, ..) = cluster.roles();
    let (before, now) = (cluster.status(leader).commit_index, cluster.now);
    for id in 1..=3 {
        cluster.endpoint(id).set_wall_clock(now, crate::types::WallTime(1 << 60));
    }
    cluster.advance(1_000);
    assert_eq!((awake(&cluster), cluster.status(leader).commit_index), (vec![], before));
    cluster.propose_one(leader, b"wakes it");
    cluster.advance(1_000);
    assert_eq!(
        (awake(&cluster), cluster.status(leader).commit_index),
        (vec![], before + 2),
        "the command and a clock reading"
    );
}

/// Sets all wall clocks to `day` days after a fixed date in 2030.
pub(super) fn set_day(cluster: &mut Cluster, day: u64) {
    let now = cluster.now;
    let time = crate::types::WallTime(now.0) + Duration::from_secs((22_000 + day) * 24 * 3600);
    for id in 1..=3 {
        cluster.endpoint(id).set_wall_clock(now, time);
    }
}

#[test]
fn clocks_that_were_ahead_before_quiescence_do_not_affect_later_commands() {
    for days in [30, 3_650] {
        let mut cluster = quiescent();
        let (leader, ..) = cluster.roles();
        set_day(&mut cluster, 0);
        for _ in 0..2 {
            cluster.propose_one(leader, b"has the time of day");
            cluster.advance(1_000);
        }
        let clock = |cluster: &Cluster| cluster.servers[&leader].executors[&GROUP].applier().time().clock;
        let before = clock(&cluster).shown();

        set_day(&mut cluster, days);
        let commit = cluster.status(leader).commit_index;
        for _ in 0..100 {
            cluster.read(leader);
            cluster.advance(5);
        }
        cluster.advance(1_000);
        assert_eq!(cluster.status(leader).commit_index, commit + 1, "the clocks were read");

        set_day(&mut cluster, 0);
        cluster.advance(6_000);
        assert_eq!((awake(&cluster), cluster.status(leader).wall_time_fault), (vec![], None));

        cluster.propose_one(leader, b"after quiescence");
        cluster.advance(1_000);
        assert!(clock(&cluster).shown() < before + Duration::from_secs(60));
    }
}

#[test]
fn a_leader_with_a_slow_clock_does_not_append_an_extra_entry_on_each_wakeup() {
    let mut cluster = quiescent();
    let (leader, follower, _) = cluster.roles();
    let (now, slow) = (cluster.now, crate::types::WallTime(cluster.now.0) + Duration::from_secs(22_000 * 24 * 3600));
    set_day(&mut cluster, 1);
    cluster.endpoint(leader).set_wall_clock(now, slow);
    for _ in 0..100 {
        cluster.read(follower);
        cluster.advance(5);
    }
    cluster.advance(1_000);

    // The follower that forwards a command reports its clock before the other one.
    let entries_and_days = [(); 4].map(|()| {
        let before = cluster.status(leader).commit_index;
        cluster.propose_one(follower, b"wakes it");
        // By the next wakeup, the voters' clock reports have expired.
        cluster.advance(11_000);
        let shown = cluster.servers[&leader].executors[&GROUP].applier().time().clock.shown();
        let days = shown.0.checked_sub(slow.0).map(|ns| ns / (24 * 3600 * 1_000_000_000));
        (cluster.status(leader).commit_index - before, days)
    });

    assert_eq!(entries_and_days[0].1, Some(0), "the first command uses the leader's time");
    assert_eq!(entries_and_days[1], (2, Some(1)), "the revisions catch up with the other clocks once");
    assert_eq!(entries_and_days[2..], [(1, Some(1)); 2]);
}
