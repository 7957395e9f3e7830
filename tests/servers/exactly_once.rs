//! Tests what the library handles for an application that simply proposes and waits: it waits for a leader, retries
//! requests when that is safe, and applies each session command exactly once.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use raft_engine::{
    Bytes, CallError, Consistency, Event, GroupSettings, MemberChange, NotApplied, Outcome, Proposal, Refused,
    ServerId, Unknown,
};

use crate::{BOUND, Cluster, Node, number, until};

#[test]
fn propose_once_does_not_wait_for_a_leader() {
    let mut cluster = Cluster::serving(2, &[]);
    for node in &mut cluster.nodes {
        node.stop();
    }
    cluster.restart(0);
    let (ended, start) = (|| cluster.nodes[0].group().propose_once("second", BOUND), Instant::now());
    assert!(matches!(ended(), Err(raft_engine::CallError::NotApplied(_))) && start.elapsed() < BOUND / 2);
}

#[test]
fn a_blocking_call_waits_for_the_first_leader() {
    let cluster = Cluster::new(3, &[]);
    let group = cluster.nodes[2].group();
    let first = group.propose("first", BOUND).unwrap();
    assert_eq!(number(&first.result), 1);
    assert_eq!(group.query(Bytes::new(), Consistency::Linearizable, BOUND).unwrap().revision, first.revision);
    assert_eq!(group.wait_for_leader(BOUND).unwrap(), ServerId(cluster.leader().id));
}

#[test]
fn without_a_majority_the_last_rejection_is_the_error() {
    let mut cluster = Cluster::serving(3, &[]);
    for node in &mut cluster.nodes[..2] {
        node.stop();
    }
    // The third server may have been elected between the two stops.
    cluster.restart(2);
    let group = cluster.nodes[2].group();
    let no_leader = CallError::NotApplied(NotApplied::NotLeader { leader: None });
    assert_eq!(group.propose("second", Duration::from_millis(100)), Err(no_leader.clone()));
    assert_eq!(group.wait_for_leader(Duration::ZERO), Err(no_leader.clone()));
    assert_eq!(group.session().propose("second", Duration::from_millis(100)), Err(no_leader));
    assert!(!cluster.nodes[2].seen.items().contains(&b"second".to_vec()));
}

#[test]
fn a_rejected_command_returns_its_reason_to_the_proposer() {
    let cluster = Cluster::new(3, &[]);
    let group = cluster.nodes[0].group();
    let first = group.propose("first", BOUND).unwrap().revision;
    let rejected =
        |revision| Err(CallError::Rejected { rejection_code: -7, reason: "told to reject".into(), revision });
    assert_eq!(group.propose("reject", BOUND), rejected(first + 1));
    assert_eq!(group.session().propose("reject", BOUND), rejected(first + 3));
    let applied = group.propose("second", BOUND).unwrap();
    assert_eq!(number(&applied.result), 2, "a rejected command changes nothing");
}

#[test]
fn a_session_applies_each_command_once_when_leaders_change() {
    const COMMANDS: u64 = 2_000;
    let mut cluster = Cluster::new(3, &[]);
    let (group, seen) = (cluster.nodes[0].group().clone(), cluster.nodes[0].seen.clone());
    let session = group.session();
    assert_eq!(number(&session.propose("first", BOUND).unwrap().result), 1);

    for first in (0..COMMANDS).step_by(50) {
        let texts: Vec<String> = (first..first + 50).map(|tag| tag.to_string()).collect();
        let proposals = (first..).zip(&texts).map(|(tag, text)| Proposal::new(tag, text.as_bytes()));
        session.propose_submit(proposals, BOUND).unwrap();
        if first % 400 == 200 {
            cluster.leader();
            match cluster.nodes.iter().position(Node::is_leader) {
                Some(0) => drop(group.transfer_leadership(None, BOUND)),
                Some(leader) => _ = cluster.restart(leader),
                None => (),
            }
        }
    }

    seen.wait("all completions", |state| state.completions.len() as u64 == COMMANDS);
    let state = seen.state.lock().unwrap();
    assert!(state.completions.iter().all(|completion| completion.outcome == Outcome::Applied));
    assert_eq!(state.items.len() as u64, COMMANDS + 1);
    let texts = (0..COMMANDS).map(|tag| tag.to_string().into_bytes());
    assert!(state.items[1..].iter().cloned().eq(texts), "each command should be applied once, in order");
}

/// Keeps hundreds of large commands outstanding on one server while leadership rotates.
fn assert_order_during_transfers(in_session: bool) {
    const ROUNDS: u64 = 6;
    const COMMANDS_PER_ROUND: u64 = 300;
    let cluster = Cluster::serving(3, &[("log_target_bytes", "1073741824"), ("segment_bytes", "8388608")]);
    let Node { seen, .. } = &cluster.nodes[0];
    let (group, mut data) = (cluster.nodes[0].group(), vec![0; 20_000]);
    let session = group.session();

    for round in 0..ROUNDS {
        for tag in round * COMMANDS_PER_ROUND..(round + 1) * COMMANDS_PER_ROUND {
            data[..8].copy_from_slice(&tag.to_le_bytes());
            let proposal = [Proposal::new(tag, &data)];
            until("capacity", || {
                if in_session {
                    session.propose_submit(proposal, BOUND).is_ok()
                } else {
                    group.propose_submit(proposal, BOUND).is_ok()
                }
            });
            if tag % 100 == 50 {
                let to = Some(ServerId(1 + tag / 100 % 3));
                cluster.leader().group().transfer_leadership_submit(u64::MAX, to, BOUND).unwrap();
            }
        }

        let count = (round + 1) * COMMANDS_PER_ROUND;
        seen.wait("all completions", |state| {
            state.completions.iter().filter(|end| end.tag < count).count() as u64 == count
        });
    }

    let applied: Vec<_> = seen.items()[1..].iter().map(|item| number(&item[..8])).collect();
    assert_eq!(applied.windows(2).find(|pair| pair[0] >= pair[1]), None);
    let state = seen.state.lock().unwrap();
    let failed = state.completions.iter().filter(|end| end.tag != u64::MAX && end.outcome != Outcome::Applied);
    // Without a session, losing the leader leaves some commands with an unknown outcome.
    assert_eq!(failed.into_iter().find(|end| in_session || !matches!(end.outcome, Outcome::Unknown(_))), None);
}

#[test]
fn commands_keep_their_order_when_leaders_change() {
    assert_order_during_transfers(false);
}

#[test]
fn a_session_keeps_its_order_when_leaders_change() {
    assert_order_during_transfers(true);
}

#[test]
fn a_session_that_the_group_dropped_is_replaced() {
    let cluster = Cluster::with(1, &[], |cluster| cluster.group_settings.max_sessions = 1);
    let (node, group) = (&cluster.nodes[0], cluster.nodes[0].group());
    let (first, second) = (group.session(), group.session());
    for at in 0..5 {
        for session in [&first, &second] {
            // The other session has taken the only slot.
            session.propose(format!("command {at}"), BOUND).unwrap();
        }
    }
    assert_eq!(node.seen.items().len(), 10);
}

#[test]
fn session_commands_complete_once_when_the_server_closes() {
    // The maximum that a session can have outstanding, so that the server often closes in the middle of a call.
    const BATCH_SIZE: u64 = 1_000;
    for round in 0..20 {
        let mut cluster = Cluster::new(1, &[]);
        let node = &cluster.nodes[0];
        let (session, seen, server) = (node.group().session(), node.seen.clone(), node.server().clone());
        let mut accepted = 0;
        let closer = std::thread::spawn(move || {
            until("some log writes", || server.status().engine.log_writes > 4 + round);
            server.close().unwrap();
        });

        loop {
            let commands: Vec<_> = (accepted..accepted + BATCH_SIZE).map(|tag| (tag, tag.to_le_bytes())).collect();
            let proposals = commands.iter().map(|(tag, data)| Proposal::new(*tag, data));
            match session.propose_submit(proposals, BOUND) {
                Ok(()) => accepted += BATCH_SIZE,
                Err(refused) => break assert_eq!(refused, Refused::Closed),
            }
            seen.wait("all completions", |state| state.completions.len() as u64 == accepted);
        }
        closer.join().unwrap();

        let mut tags: Vec<u64> = seen.state.lock().unwrap().completions.iter().map(|end| end.tag).collect();
        tags.sort_unstable();
        assert!(tags.iter().copied().eq(0..accepted), "{accepted} were accepted: {tags:?}");
        let applied = seen.items().iter().map(|item| number(item)).max();
        assert!(applied < Some(accepted), "{applied:?} was applied although its submission was rejected");
        assert_eq!(session.propose("late", BOUND), Err(Refused::Closed.into()));
        cluster.nodes[0].stop();
    }
}

#[test]
fn an_unanswered_command_completes_at_its_timeout() {
    let mut cluster = Cluster::new(3, &[]);
    let (group, seen) = (cluster.nodes[2].group().clone(), cluster.nodes[2].seen.clone());
    let session = group.session();
    session.propose("first", BOUND).unwrap();
    for node in &mut cluster.nodes[..2] {
        node.stop();
    }
    until("loss of the leader", || group.status().unwrap().leader.is_none());

    let proposal = Proposal::new(7, b"second");
    session.propose_submit([proposal], Duration::from_millis(100)).unwrap();
    seen.wait("the completion", |state| !state.completions.is_empty());
    let ended = seen.state.lock().unwrap().completions[0].clone();
    assert_eq!((ended.tag, ended.outcome), (7, Outcome::NotApplied(NotApplied::NotLeader { leader: None })));
}

#[test]
fn a_removed_server_reports_its_removal_even_after_a_restart() {
    let mut cluster = Cluster::serving(3, &[]);
    let leader = cluster.leader();
    let slot = cluster.nodes.iter().position(|node| node.id != leader.id).unwrap();
    let change = vec![MemberChange::Remove { id: ServerId(cluster.nodes[slot].id) }];
    leader.group().change_members(change, BOUND).unwrap();

    for _ in 0..2 {
        let group = cluster.nodes[slot].group().clone();
        until("the server to learn of its removal", || group.status().unwrap().removed.is_some());
        // The former leader no longer responds to this server, so a forwarded request would never complete.
        let removed = CallError::NotApplied(NotApplied::Removed);
        assert_eq!(group.read_barrier(Consistency::Linearizable, BOUND), Err(removed.clone()));
        assert_eq!(group.propose("no", BOUND), Err(removed.clone()));
        assert_eq!(group.session().propose("no", BOUND), Err(removed.clone()));
        assert_eq!(group.wait_for_leader(BOUND), Err(removed));
        cluster.restart(slot);
    }
}

/// Without forwarding, a server that has lost leadership cannot retry a command, but the first attempt may still be
/// applied.
#[test]
fn a_command_reported_as_not_applied_is_never_applied() {
    const COMMANDS: u64 = 3_000;
    let cluster = Cluster::new(3, &[("forwarding", "off")]);
    let mut refused = BTreeSet::new();

    for round in 0..6 {
        let leader = cluster.leader();
        let (group, seen) = (leader.group(), &leader.seen);
        let session = group.session();
        let texts: Vec<String> = (0..COMMANDS).map(|tag| format!("{round} {tag}")).collect();
        let before = seen.state.lock().unwrap().completions.len();
        let proposals = (0..).zip(&texts).map(|(tag, text)| Proposal::new(tag, text.as_bytes()));
        session.propose_submit(proposals, BOUND).unwrap();
        drop(group.transfer_leadership(None, BOUND));

        seen.wait("all completions", |state| state.completions.len() as u64 == before as u64 + COMMANDS);
        let state = seen.state.lock().unwrap();
        let ended = state.completions[before..].iter();
        let not_applied = ended.filter(|completion| matches!(completion.outcome, Outcome::NotApplied(_)));
        refused.extend(not_applied.map(|completion| texts[completion.tag as usize].clone().into_bytes()));
    }

    // The leader may still change, in which case the proposal is rejected and retried.
    cluster.propose("last");
    let last = cluster.leader();
    last.seen.wait("the last command", |state| state.items.contains(&b"last".to_vec()));
    let applied: BTreeSet<_> = last.seen.items().into_iter().collect();
    assert_eq!(applied.intersection(&refused).next(), None, "a command reported as not applied was applied");
}

/// Keeps a leader in its role while its followers shut down, which can take a while on a busy disk.
const PATIENT_LEADER: &[(&str, &str)] = &[("election_timeout_ms", "3000")];

/// Stops all servers except the leader, and returns the leader's index.
fn leader_alone(cluster: &mut Cluster) -> usize {
    cluster.propose("before");
    cluster.leader();
    let leader = cluster.nodes.iter().position(Node::is_leader).expect("there should be a leader");
    for slot in (0..3).filter(|&slot| slot != leader) {
        cluster.nodes[slot].stop();
    }
    leader
}

/// Like [`leader_alone`], but also returns an open session on the leader.
fn session_of_leader_alone(cluster: &mut Cluster) -> (usize, raft_engine::Session) {
    let mut sessions: Vec<_> = cluster.nodes.iter().map(|node| node.group().session()).collect();
    for session in &sessions {
        session.propose("opens it", BOUND).unwrap();
    }
    let leader = leader_alone(cluster);
    (leader, sessions.swap_remove(leader))
}

#[test]
fn a_session_command_is_retried_when_the_leader_is_lost() {
    let mut cluster = Cluster::serving(3, PATIENT_LEADER);
    let (leader, session) = session_of_leader_alone(&mut cluster);
    let group = cluster.nodes[leader].group().clone();
    let last = group.status().unwrap().last_index;

    let call = std::thread::spawn(move || session.propose("repeated", BOUND));
    until("the leader to append the command", || group.status().unwrap().last_index > last);
    until("the leader to step down", || group.status().unwrap().leader.is_none());
    for slot in (0..3).filter(|&slot| slot != leader) {
        cluster.restart(slot);
    }

    call.join().unwrap().unwrap();
    let items = cluster.nodes[leader].seen.items();
    assert_eq!(items.iter().filter(|item| *item == b"repeated").count(), 1);
}

#[test]
fn a_retry_in_an_expired_session_has_an_unknown_outcome() {
    const EXPIRY_MS: u64 = 1_000;
    let mut cluster = Cluster::serving(3, PATIENT_LEADER);
    let mut settings = GroupSettings::default();
    settings.session_expiry = Duration::from_millis(EXPIRY_MS);
    cluster.leader().group().change_members(vec![MemberChange::SetSettings(settings)], BOUND).unwrap();
    let (leader, session) = session_of_leader_alone(&mut cluster);
    let (group, seen) = (cluster.nodes[leader].group().clone(), cluster.nodes[leader].seen.clone());

    session.propose_submit([Proposal::new(7, b"once")], BOUND).unwrap();
    until("the leader to step down", || group.status().unwrap().leader.is_none());
    let expired_ms = group.status().unwrap().leader_silence_ms + 2 * EXPIRY_MS;
    until("the session to expire", || group.status().unwrap().leader_silence_ms > expired_ms);

    // Only the former leader can win the election. It commits the first attempt, and the retry finds that the session
    // has expired.
    cluster.restart((leader + 1) % 3);
    seen.wait("the completion", |state| !state.completions.is_empty());
    assert_eq!(seen.state.lock().unwrap().completions[0].outcome, Outcome::Unknown(Unknown::SessionExpired));
}

#[test]
fn a_rejection_does_not_hide_that_a_command_may_be_applied() {
    let mut cluster = Cluster::serving(3, PATIENT_LEADER);
    let (leader, session) = session_of_leader_alone(&mut cluster);
    // The leader appends the command and steps down. After that, no server accepts the retries.
    let ended = session.propose("second", Duration::from_secs(10));
    assert!(!cluster.nodes[leader].is_leader(), "the leader should have stepped down before the timeout");
    assert!(matches!(ended, Err(CallError::Unknown(_))), "{ended:?}");
}

#[test]
fn a_session_that_pauses_learns_that_the_server_closed() {
    let mut cluster = Cluster::serving(3, &[]);
    for node in &mut cluster.nodes[..2] {
        node.stop();
    }
    let node = &cluster.nodes[2];
    until("loss of the leader", || node.status().leader.is_none());
    let session = node.group().session();
    session.propose_submit([Proposal::new(1, b"second")], Duration::MAX).unwrap();
    node.server().close().unwrap();
    node.seen.wait("the completion", |state| state.completions.len() == 1);
    assert_eq!(session.propose("late", BOUND), Err(Refused::Closed.into()));
}

#[test]
fn waiting_for_a_leader_outlasts_an_election() {
    let mut cluster = Cluster::serving(3, &[("forwarding", "off")]);
    for node in &mut cluster.nodes[..2] {
        node.stop();
    }
    let group = cluster.nodes[2].group().clone();
    until("loss of the leader", || group.status().unwrap().leader.is_none());
    let waiting = std::thread::spawn(move || group.wait_for_leader(BOUND));
    cluster.restart(0);
    assert!(waiting.join().unwrap().is_ok());
}

#[test]
fn a_full_session_makes_its_callers_wait() {
    let budgets = [("max_entry_bytes", "131072"), ("queue_bytes", "262144")];
    let cluster = Cluster::serving(1, &budgets);
    let group = cluster.leader().group();
    let session = group.session();
    std::thread::scope(|scope| {
        for _ in 0..20 {
            scope.spawn(|| session.propose(vec![7; 100_000], BOUND).unwrap());
        }
    });
    assert_eq!(cluster.nodes[0].seen.items().len(), 21);
}

#[test]
fn sessions_share_one_budget_and_signal_when_it_has_room_again() {
    let cluster = Cluster::new(1, &[("queue_bytes", "100000"), ("max_entry_bytes", "50000")]);
    let (node, data) = (cluster.leader(), [0; 40_000]);
    let submit = |data| node.group().session().propose_submit([Proposal::new(0, data)], BOUND);
    submit(b"wait").unwrap();
    node.seen.wait("a blocked callback", |state| state.is_waiting);

    for _ in 0..2 {
        until("an empty queue", || node.server().status().queued_bytes == 0);
        submit(&data).unwrap();
    }
    until("an empty queue", || node.server().status().queued_bytes == 0);
    assert!(matches!(submit(&data), Err(Refused::Full { .. })));

    node.seen.change(|state| state.is_released = true);
    node.seen.wait("the Writable event", |state| state.events.contains(&Event::Writable));
    submit(&data).unwrap();
}
