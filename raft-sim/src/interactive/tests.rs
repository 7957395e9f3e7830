use std::time::Duration;

use super::client::Outcome;
use super::wire::Topic;
use super::{Act, InteractiveRun, Options};
use crate::random::Rng;
use crate::run::report::run;

fn by_hand(seed: u64, servers: usize) -> InteractiveRun {
    InteractiveRun::by_hand(seed, servers).unwrap()
}

fn pass(interactive: &mut InteractiveRun, millis: u64) {
    interactive.advance(interactive.world.queue.now() + Duration::from_millis(millis));
}

fn leader(interactive: &mut InteractiveRun) -> Option<usize> {
    interactive.scene().servers.iter().find(|server| server.role == "leader").map(|server| server.id)
}

fn write(server: usize, value: u32) -> Act {
    Act::Write { server, key: 'x', value, is_long: false }
}

/// Generates a random action, which may be invalid.
fn any_act(interactive: &mut InteractiveRun, rng: &mut Rng) -> Act {
    let (server, leader) = (rng.usize(..=9), leader(interactive).unwrap_or(1));
    let links = (0..rng.usize(..6)).map(|_| (rng.usize(1..=8), rng.usize(1..=8))).collect();
    match rng.u8(..20) {
        0 => Act::Kill { server },
        1 => Act::Pause { server },
        2 => Act::TimeOut { server },
        3 if rng.bool() => Act::LoseDisk { server },
        4 => Act::Snapshot { server },
        5 => Act::Cut { links },
        6 => Act::Lose { topic: [Topic::Append, Topic::Vote, Topic::Heartbeat][rng.usize(..3)], links },
        7 => Act::Add { leader, server },
        8 => Act::Remove { leader, server },
        9..14 => Act::Start { server },
        _ => write(if rng.bool() { leader } else { server }, rng.u32(..)),
    }
}

#[test]
fn observing_a_seed_does_not_change_its_run() {
    for seed in 1..3 {
        let options = Options { seed, ..Options::default() };
        let mut interactive = InteractiveRun::of_seed(&options, 0).unwrap();
        while !interactive.is_over() {
            pass(&mut interactive, 7);
            interactive.scene();
        }
        let (scene, report) = (interactive.scene(), run(options));
        assert_eq!((scene.steps, scene.hash), (report.steps, format!("{:016x}", report.trace_hash)));
    }
}

#[test]
fn a_write_reaches_every_state_machine() {
    let mut interactive = by_hand(1, 3);
    pass(&mut interactive, 2_000);
    let leader = leader(&mut interactive).unwrap();
    interactive.act(write(leader, 7)).unwrap();
    assert_eq!(interactive.scene().writes[0].outcome, Outcome::Waiting);
    pass(&mut interactive, 500);
    let scene = interactive.scene();
    assert_eq!(scene.writes[0].outcome, Outcome::Applied);
    assert!(scene.servers.iter().all(|server| server.machine == "x=7"), "{scene:?}");
}

#[test]
fn random_actions_preserve_invariants_and_replay_identically() {
    for seed in 0..10 {
        let servers = 3 + seed as usize % 5;
        let (mut interactive, mut again, mut rng) =
            (by_hand(seed, servers), by_hand(seed, servers), Rng::with_seed(seed));

        for _ in 0..80 {
            for _ in 0..rng.usize(..8) {
                pass(&mut interactive, rng.u64(..40));
            }
            again.advance(interactive.world.queue.now());
            let act = any_act(&mut interactive, &mut rng);
            assert_eq!(interactive.act(act.clone()), again.act(act));
        }

        assert_eq!(interactive.violation, None, "seed {seed}");
        assert_eq!(interactive.scene().hash, again.scene().hash, "seed {seed}");
    }
}

#[test]
fn an_invalid_action_is_rejected_with_a_reason() {
    let mut interactive = by_hand(1, 3);
    assert!(interactive.act(Act::Kill { server: 0 }).unwrap_err().contains("ID must be between 1 and 8"));
    assert!(interactive.act(Act::Pause { server: 4 }).unwrap_err().contains("is not running"));
    assert!(InteractiveRun::of_seed(&Options::default(), 0).unwrap().act(write(1, 1)).is_err());
    assert!(InteractiveRun::of_seed(&Options::default(), 300).is_err());
    assert!(InteractiveRun::by_hand(0, 8).is_err());
}
