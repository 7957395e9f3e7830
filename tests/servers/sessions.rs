//! Sessions on real servers, as a host sees them. Whatever happens between a command and its retry, the command is
//! applied once, and both have the same result.

use std::time::{Duration, Instant};

use raft_engine::{
    CallError, GroupSettings, NotApplied, Outcome, PortableSession, Proposal, Refused, ServerId, SessionId, SessionKey,
    SessionKeyError, StartMode, Unknown,
};

use crate::{BOUND, Cluster, number, until};

fn start(servers: u64, change: impl FnOnce(&mut GroupSettings)) -> Cluster {
    // Almost no cache, so that a server that was stopped needs a snapshot.
    Cluster::with(servers, &[("cache_bytes", "4096")], |cluster| change(&mut cluster.group_settings))
}

/// Proposes a command of a session at the leader. Returns the result: how many commands there were after its first try.
fn count(cluster: &Cluster, key: SessionKey) -> Result<u64, CallError> {
    Ok(number(&cluster.leader().group().propose_in_session(key, "x", BOUND)?.result))
}

#[test]
fn a_retry_at_any_server_is_applied_once() {
    let mut cluster = start(3, |_| ());
    let mut session = cluster.leader().group().open_session(BOUND).unwrap();
    let (first, second) = (session.next_key(), session.next_key());
    assert_eq!((count(&cluster, first), count(&cluster, second)), (Ok(1), Ok(2)));
    assert_eq!(count(&cluster, first), Ok(1), "at the same leader");

    // At another leader, which received the command as a follower.
    let old = cluster.leader().id as usize - 1;
    cluster.nodes[old].stop();
    assert_eq!((count(&cluster, first), count(&cluster, second)), (Ok(1), Ok(2)));

    // The others continue without it and compact their logs. So it receives a snapshot, with the sessions in it.
    let third = session.next_key();
    assert_eq!(count(&cluster, third), Ok(3));
    (0..300).for_each(|_| _ = cluster.propose(&"0".repeat(4000)));
    for group in cluster.nodes.iter().filter_map(|node| node.group.as_ref()) {
        until("a snapshot", || group.snapshot(BOUND).is_ok());
        // The leader keeps the log while it reads entries from it for a follower.
        until("a log that begins after the snapshot", || group.status().is_some_and(|it| it.first == it.snapshot + 1));
    }
    cluster.propose("0");
    cluster.restart(old);
    cluster.nodes[old].seen.wait("one snapshot, and the rest", |state| (state.restores, state.items.len()) == (1, 304));

    // It becomes the leader, with the sessions from the snapshot.
    let to = Some(ServerId(old as u64 + 1));
    until("the leadership of the restored server", || {
        // A loaded machine may elect another leader after the transfer, so look again.
        _ = cluster.leader().group().transfer_leadership(to, BOUND);
        cluster.nodes[old].is_leader()
    });
    assert_eq!((count(&cluster, first), count(&cluster, third)), (Ok(1), Ok(3)));

    // All servers restart from their own snapshots and logs.
    (0..3).for_each(|place| _ = cluster.restart(place));
    assert_eq!((count(&cluster, second), count(&cluster, session.next_key())), (Ok(2), Ok(305)));

    session.answered(third.sequence);
    assert_eq!(count(&cluster, session.next_key()), Ok(306));
    assert_eq!(count(&cluster, first), Err(CallError::ReplyForgotten));
    cluster.leader().group().close_session(session.id, BOUND).unwrap();
    let gone = Err(CallError::Unknown(Unknown::SessionExpired));
    assert_eq!(count(&cluster, session.next_key()), gone);
    assert_eq!(cluster.leader().group().renew_session(session.id, BOUND), gone.map(drop));
    cluster.propose("0");
    cluster.nodes.iter().for_each(|node| node.seen.wait("each command once", |state| state.items.len() == 307));
}

#[test]
fn a_batch_may_hold_a_command_and_its_retry() {
    let cluster = start(1, |_| ());
    let mut session = cluster.leader().group().open_session(BOUND).unwrap();
    let (first, second) = (session.next_key(), session.next_key());
    let unknown = SessionKey { session: SessionId(999), ..first };
    let keys = [Some(first), None, Some(first), Some(second), Some(first), Some(unknown)];
    let (group, seen) = (cluster.leader().group(), &cluster.nodes[0].seen);
    group
        .propose_submit((1..).zip(keys).map(|(tag, key)| Proposal::new(tag, b"x").with_session(key)), Duration::MAX)
        .unwrap();
    let ended = |wanted| {
        seen.wait("the completions", |state| state.completions.len() == wanted);
        seen.state.lock().unwrap().completions.clone()
    };
    let completions = ended(6);
    let results: Vec<_> = completions[..5].iter().map(|it| (it.tag, number(&it.result))).collect();
    assert_eq!(results, [(1, 1), (2, 2), (3, 1), (4, 3), (5, 1)]);
    assert_eq!((completions[2].revision, completions[4].revision), (completions[0].revision, completions[0].revision));
    assert_eq!(completions[5].outcome, Outcome::Unknown(Unknown::SessionExpired));
    group.open_session_submit(7, Duration::MAX).unwrap();
    group.renew_session_submit(8, session.id, Duration::MAX).unwrap();
    group.close_session_submit(9, session.id, Duration::MAX).unwrap();
    let completions = ended(9);
    assert!(completions[6..].iter().all(|it| it.outcome == Outcome::Applied));
    let mut other = PortableSession::new(SessionId::read(&completions[6].result).unwrap());
    assert_eq!(count(&cluster, other.next_key()), Ok(4));
}

#[test]
fn an_invalid_session_key_refuses_the_whole_batch() {
    let cluster = start(1, |_| ());
    let session = cluster.leader().group().open_session(BOUND).unwrap().id;
    let key = |sequence, lowest_outstanding| SessionKey { session, sequence, lowest_outstanding };
    let group = cluster.leader().group();
    for (wrong, error) in [
        (key(0, 0), SessionKeyError::NoSequence),
        (key(7, 0), SessionKeyError::NoLowest { sequence: 7, lowest_outstanding: 0 }),
        (key(1025, 1), SessionKeyError::TooFarAhead { sequence: 1025, lowest_outstanding: 1 }),
    ] {
        let refused = |position| Refused::SessionKey { position, error };
        let proposal = |session| Proposal::new(1, b"1").with_session(session);
        assert_eq!(
            group.propose_submit(vec![proposal(Some(key(1, 1))), proposal(None), proposal(Some(wrong))], Duration::MAX),
            Err(refused(2))
        );
        assert_eq!(group.propose_in_session(wrong, "1", BOUND), Err(refused(0).into()));
    }
    assert_eq!(count(&cluster, key(1, 1)), Ok(1), "nothing was applied before");
}

#[test]
fn a_late_command_is_applied_or_reported_as_abandoned() {
    let cluster = start(1, |_| ());
    let session = cluster.leader().group().open_session(BOUND).unwrap().id;
    let key = |sequence, lowest_outstanding| SessionKey { session, sequence, lowest_outstanding };
    let group = cluster.leader().group();
    let proposals = (3..=1024).map(|sequence| Proposal::new(sequence, b"1").with_session(Some(key(sequence, 1))));
    group.propose_submit(proposals, Duration::MAX).unwrap();
    assert_eq!(count(&cluster, key(1, 1)), Ok(1023), "it is applied after the commands that overtook it");
    assert_eq!(count(&cluster, key(1025, 3)), Ok(1024));
    assert_eq!(count(&cluster, key(1, 1)), Err(CallError::ReplyForgotten));
    assert_eq!(count(&cluster, key(2, 1)), Err(CallError::NotApplied(NotApplied::Abandoned)));
    assert_eq!(count(&cluster, key(1026, 1026)), Ok(1025));
}

#[test]
fn idle_and_surplus_sessions_end() {
    let session_expiry = GroupSettings::SHORTEST_SESSION_EXPIRY;
    let cluster = start(1, |settings| settings.session_expiry = session_expiry);
    let mut session = cluster.leader().group().open_session(BOUND).unwrap();
    // Log time is the leader's clock at each proposal.
    let opened = Instant::now();
    until("the session expires", || opened.elapsed() > session_expiry);
    assert_eq!(count(&cluster, session.next_key()), Err(CallError::Unknown(Unknown::SessionExpired)));

    let cluster = start(1, |settings| settings.max_sessions = 1);
    let mut first = cluster.leader().group().open_session(BOUND).unwrap();
    let mut second = cluster.leader().group().open_session(BOUND).unwrap();
    assert_eq!(count(&cluster, first.next_key()), Err(CallError::Unknown(Unknown::SessionExpired)));
    assert_eq!(count(&cluster, second.next_key()), Ok(1));
}

#[test]
fn a_host_with_durable_state_applies_nothing_twice() {
    let mut cluster = start(1, |_| ());
    let mut session = cluster.leader().group().open_session(BOUND).unwrap();
    let (before, after) = (session.next_key(), session.next_key());
    let state = |cluster: &Cluster| {
        let state = cluster.nodes[0].seen.state.lock().unwrap();
        (state.items.clone(), state.revision)
    };
    assert_eq!(count(&cluster, before), Ok(1));
    let mut held = state(&cluster);
    assert_eq!(count(&cluster, after), Ok(2));
    for has_snapshot in [false, true] {
        // It holds the first command, or what the snapshot holds, and is given what comes after.
        if has_snapshot {
            cluster.leader().group().snapshot(BOUND).unwrap();
            held = state(&cluster);
        }
        let node = cluster.open(0);
        node.seen.change(|state| (state.items, state.revision) = held.clone());
        node.start(StartMode::Restart);
        assert_eq!((count(&cluster, after), count(&cluster, before)), (Ok(2), Err(CallError::ReplyForgotten)));
    }
    assert_eq!(count(&cluster, session.next_key()), Ok(3));
}
