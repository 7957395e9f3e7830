//! Tests that clients keep succeeding while their group is overloaded.

mod scene;

use std::time::Duration;

use self::scene::{Counts, Load, Scene};
use crate::types::Time;

fn client(per_second: u64, timeout_ms: u64) -> Load {
    Load { member: None, per_second, timeout_ms }
}

fn member(id: u64, per_second: u64, timeout_ms: u64) -> Load {
    Load { member: Some(id), per_second, timeout_ms }
}

/// Runs the scene through a pause and the loss of its leader. Asserts that 0.8 of the capacity outside the pause goes
/// to commands that succeed, and that the others end up being rejected rather than timing out.
#[track_caller]
fn assert_keeps_succeeding(mut scene: Scene, timeout_ms: u64) {
    let (period_ms, pause_ms) = (3 * timeout_ms, timeout_ms * 3 / 2);
    let mut counts = scene.run(period_ms);
    scene.pause(pause_ms);
    counts.extend(scene.run(pause_ms + period_ms));
    scene.kill_leader();
    counts.extend(scene.run(period_ms));
    let last = scene.run(period_ms);

    let applied: u64 = counts.iter().chain(&last).map(|it| it.applied).sum();
    let capacity = 4 * period_ms / scene.command_time.as_millis() as u64;
    assert!(10 * applied >= 8 * capacity, "{applied} of {capacity}: {counts:?}, {last:?}");
    assert!(last.iter().all(|it| 10 * it.failed <= it.applied + it.overloaded), "{last:?}");
}

#[test]
fn an_overloaded_client_keeps_succeeding_through_a_pause_and_a_failover() {
    for (command_ms, timeout_ms) in [(40, 1_000), (5, 1_000), (40, 10_000)] {
        for (percent, validates) in [(150, false), (300, false), (300, true)] {
            let mut scene = Scene::new(command_ms);
            scene.validates = validates;
            scene.add(client(10 * percent / command_ms, timeout_ms));
            assert_keeps_succeeding(scene, timeout_ms);
        }
    }
}

#[test]
fn invalid_commands_do_not_keep_an_overloaded_client_from_succeeding() {
    let mut scene = Scene::new(40);
    scene.validates = true;
    scene.add(client(75, 2_000));

    // Each of them makes the member refuse the commands that follow it, which the client then has to send again.
    let mut applied = 0;
    for _ in 0..100 {
        scene.propose_invalid(0);
        applied += scene.run(200)[0].applied;
    }
    assert!(applied >= 400, "{applied} of 500");
}

#[test]
fn many_clients_that_overload_a_group_together_keep_succeeding() {
    for (clients, per_second, validates) in [(3, 50, false), (3, 50, true), (15, 10, false)] {
        let mut scene = Scene::new(20);
        scene.validates = validates;
        (0..clients).for_each(|_| scene.add(client(per_second, 2_000)));
        assert_keeps_succeeding(scene, 2_000);
    }
}

#[test]
fn a_member_limits_many_light_clients_whose_commands_it_validates() {
    let mut scene = Scene::new(20);
    scene.validates = true;
    (0..50).for_each(|_| scene.add(client(3, 1_000)));
    scene.run(6_000);
    let applied: u64 = scene.run(6_000).iter().map(|counts| counts.applied).sum();
    assert!(applied >= 240, "{applied} of 300");
}

#[test]
fn a_client_stays_and_is_served_while_a_member_overloads_the_group() {
    for validates in [false, true] {
        let mut scene = Scene::new(20);
        scene.validates = validates;
        scene.add(member(scene.cluster.roles().1, 100, 16_000));
        scene.add(client(1, 16_000));
        scene.run(20_000);

        // The member gets half of its commands through.
        let Counts { applied, failed, dials, .. } = scene.run(40_000)[1];
        assert!(applied >= 15 && (failed, dials) == (0, 0), "{applied} applied, {failed} failed, {dials} dials");
    }
}

#[test]
fn a_member_that_lags_a_little_is_served_while_another_overloads_the_group() {
    for is_on_leader in [false, true] {
        let mut scene = Scene::new(20);
        let (leader, follower, _) = scene.cluster.roles();
        let (heavy, light) = if is_on_leader { (follower, leader) } else { (leader, follower) };
        scene.add(member(heavy, 100, 8_000));
        scene.add(member(light, 1, 8_000));
        scene.add(client(1, 8_000));
        scene.contact(2, light);
        scene.run(8_000);

        // A state machine that is always busy never makes up for a pause.
        scene.paused_until.insert(light, scene.cluster.now + Duration::from_millis(1_200));
        scene.run(8_000);
        let counts = scene.run(20_000);
        // The client itself holds back about half of its commands.
        assert!(counts[1].applied >= 18 && counts[2].applied >= 7, "{counts:?}");
        assert!(counts.iter().all(|it| it.failed == 0), "{counts:?}");
    }
}

#[test]
fn a_member_is_served_while_a_client_overloads_the_group() {
    let mut scene = Scene::new(20);
    scene.add(member(scene.cluster.roles().1, 5, 2_000));
    scene.add(client(100, 2_000));
    let counts = scene.run(20_000)[0];
    assert!(counts.applied >= 30 && counts.failed == 0, "{counts:?}");
}

#[test]
fn a_pause_below_the_capacity_costs_a_client_nothing() {
    let mut scene = Scene::new(0);
    scene.add(client(400, 2_000));
    scene.run(1_000);
    scene.pause(1_500);
    let Counts { applied, overloaded, failed, .. } = scene.run(3_000)[0];
    assert_eq!((applied, overloaded, failed), (1_200, 0, 0));
}

#[test]
fn a_pause_wastes_only_a_small_part_of_a_long_timeout() {
    let mut scene = Scene::new(40);
    scene.add(client(75, 12_000));
    scene.run(12_000);
    scene.pause(13_000);
    scene.run(13_000);
    let applied = scene.run(12_000)[0].applied;
    assert!(applied >= 210, "{applied} of 300");
}

#[test]
fn a_high_cost_per_call_is_not_overload() {
    for (call_ms, timeout_ms) in [(200, 3_000), (300, 6_000), (400, 6_000), (500, 10_000)] {
        let mut scene = Scene::new(0);
        scene.call_time = Duration::from_millis(call_ms);
        scene.add(client(200, timeout_ms));
        scene.run(2 * timeout_ms);
        let Counts { overloaded, failed, .. } = scene.run(2 * timeout_ms)[0];
        assert_eq!((overloaded, failed), (0, 0), "{call_ms} ms per call");
    }
}

#[test]
fn a_reader_leaves_a_member_that_hangs_or_falls_behind() {
    for (is_hung, slowdown, stays) in [(false, 1, true), (true, 1, false), (false, 3, false)] {
        let mut scene = Scene::new(20);
        let (leader, follower, _) = scene.cluster.roles();
        scene.add(member(leader, 100, 8_000));
        scene.add(client(0, 0));
        scene.contact(1, follower);
        scene.run(10_000);

        scene.slowdowns.insert(follower, slowdown);
        if is_hung {
            scene.paused_until.insert(follower, Time::NEVER);
        }
        for _ in 0..15 {
            scene.watch(1);
            scene.run(1_000);
        }
        assert_eq!(scene.server_of(1) == Some(follower), stays, "hung: {is_hung}, {slowdown} times as slow");
    }
}
