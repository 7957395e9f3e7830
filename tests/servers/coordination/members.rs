//! Leases, locks and watches, while members come and go.

use std::time::{Duration, Instant};

use raft_coordination::{Error, LeaseOptions};
use raft_engine::CheckResult;

use super::{LONG, Members, put};
use crate::{BOUND, poll, retry, until};

#[test]
fn a_lock_outlives_its_holder_until_the_deadline() {
    let mut members = Members::start(3, &[]);
    put(&members.own(1), "bootstrapped", b"");
    let (options, asked_at) = (LeaseOptions::new(Duration::from_secs(2)), Instant::now());
    let token = members.own(1).acquire("boss", b"1", options, BOUND).unwrap();
    members.stop(1);
    let next = members.own(2).acquire("boss", b"2", LONG, BOUND).unwrap();
    assert!(asked_at.elapsed() >= options.ttl && next > token);
    assert_eq!(members.metric(2, "early_ends_total"), 0);
}

#[test]
fn a_lock_that_may_end_early_ends_with_its_process() {
    let mut members = Members::start(3, &[]);
    let options = LONG.may_end_early(true);
    for kills_leader in [true, false] {
        let leader = members.group(1).wait_for_leader(BOUND).unwrap().0 as usize;
        let holder = if kills_leader { leader } else { leader % 3 + 1 };
        let (old, next) = (members.own(holder), members.own(holder % 3 + 1));
        let token = old.acquire("boss", b"", options, BOUND).unwrap();
        assert!(matches!(next.acquire("boss", b"", options, Duration::from_millis(50)), Err(Error::LockHeld(_))));
        members.stop(holder);
        assert!(old.wait_lost(token, Duration::ZERO));
        next.release(next.acquire("boss", b"", options, BOUND).unwrap(), BOUND).unwrap();
        members.open(holder);
    }
}

#[test]
fn a_restart_ends_only_own_leases_that_may_end_early() {
    let mut members = Members::start(1, &[]);
    let (options, remote) = (LONG.may_end_early(true), members.remote());
    remote.acquire("of a client", b"", options, BOUND).unwrap();
    members.own(1).acquire("late", b"", LONG, BOUND).unwrap();
    members.own(1).acquire("early", b"", options, BOUND).unwrap();
    members.stop(1);
    members.open(1);
    members.own(1).acquire("early", b"", options, BOUND).unwrap();
    assert_eq!((remote.list("", BOUND).unwrap().items.len(), members.metric(1, "early_ends_total")), (3, 1));
}

#[test]
fn a_lease_is_renewed_until_the_quorum_is_lost() {
    let mut members = Members::start(3, &[]);
    let (client, ttl) = (members.remote(), Duration::from_secs(3));
    let lease = client.grant(LeaseOptions::new(ttl), BOUND).unwrap();
    let manual = client.grant(LeaseOptions::new(ttl).manual(true), BOUND).unwrap();

    members.stop(1);
    assert!(client.wait_lost(manual, BOUND));
    until("one expired lease", || members.metric(2, "expired_leases_total") == 1);
    assert!(!client.remaining(lease).is_zero(), "the lease should have been renewed through another member");

    members.stop(2);
    assert!(client.wait_lost(lease, BOUND));
    assert!(matches!(
        client.put("k", b"", Duration::from_millis(50)),
        Err(Error::Unavailable(_) | Error::OutcomeUnknown(_))
    ));

    members.open(1);
    assert_eq!(client.renew(lease, BOUND), Err(Error::LeaseEnded(lease)));
}

#[test]
fn closing_a_member_client_interrupts_its_calls_while_the_quorum_is_lost() {
    let mut members = Members::start(3, &[]);
    let (client, timeout) = (members.own(1), 2 * BOUND);
    put(&client, "k", b"");
    members.stop(2);
    members.stop(3);

    std::thread::scope(|scope| {
        let write = scope.spawn(|| client.put("k", b"", timeout));
        let read = scope.spawn(|| client.get("k", timeout));
        let lock = scope.spawn(|| client.acquire("boss", b"", LONG, timeout));
        assert!(matches!(client.get("k", Duration::from_millis(500)), Err(Error::Unavailable(_))));

        client.close();
        until("the calls to return", || write.is_finished() && read.is_finished() && lock.is_finished());
        assert!(matches!(write.join().unwrap(), Err(Error::Closed | Error::OutcomeUnknown(_))));
        assert_eq!(read.join().unwrap(), Err(Error::Closed));
        assert_eq!(lock.join().unwrap(), Err(Error::Closed));
    });
}

#[test]
fn a_watch_continues_at_a_member_that_restored_a_snapshot() {
    let mut members = Members::start(3, &[]);
    let mut watch = members.remote().watch("a/", 0);
    put(&members.own(1), "a/1", b"");
    assert_eq!(watch.next(BOUND).unwrap()[0].key, "a/1");

    let revision = put(&members.own(2), "a/2", b"");
    assert!(members.group(2).snapshot(BOUND).unwrap() >= revision);
    members.stop(2);
    members.open(2);

    members.stop(1);
    let later = poll("the change", || watch.next(BOUND).unwrap().into_iter().find(|change| change.key == "a/2"));
    assert!(later.revision <= revision);

    members.open(1);
    let check = retry(|| {
        let leader = members.group(2).wait_for_leader(BOUND).unwrap().0 as usize;
        members.group(leader).check_consistency(BOUND)
    });
    assert_eq!(check.result(), CheckResult::Agreed);
}

#[test]
fn a_watch_fails_over_from_a_stalled_member() {
    let mut members = Members::start(3, &[]);
    members.stall(1);
    put(&members.own(2), "k", b"");
    assert_eq!(members.remote().watch_once("", 0, BOUND).unwrap().items[0].key, "k");
    assert!(matches!(members.own(1).watch_once("", 0, Duration::ZERO), Err(Error::Unavailable(_))));
}

#[test]
fn no_call_waits_for_a_removed_member() {
    let members = Members::start(3, &[]);
    put(&members.own(3), "k", b"");
    let remove = || vec![raft_engine::MemberChange::Remove { id: raft_engine::ServerId(3) }];
    // A leader that removes itself may not learn the outcome.
    poll("the member to learn of its removal", || {
        for id in 1..=3 {
            _ = members.group(id).change_members(remove(), BOUND);
        }
        members.group(3).status()?.removed
    });
    assert!(matches!(members.own(3).acquire("boss", b"", LONG, BOUND), Err(Error::Auth(_))));
}

#[test]
fn a_stalled_member_cannot_acquire_a_lock() {
    let mut members = Members::start(3, &[]);
    members.stall(1);
    let stalled = members.own(1).try_acquire("boss", b"", LONG, Duration::from_secs(1));
    assert!(matches!(stalled, Err(Error::Unavailable(_))), "{stalled:?}");
    members.remote().try_acquire("boss", b"", LONG, BOUND).unwrap();
}

#[test]
fn all_clients_see_which_members_are_alive() {
    let mut members = Members::start(3, &[]);
    let client = members.remote();
    let wait_for = |alive: [bool; 3]| {
        until("the expected member liveness", || {
            client.members(BOUND).unwrap().iter().map(|member| member.is_alive).eq(alive)
        });
    };
    wait_for([true; 3]);
    members.stop(1);
    wait_for([false, true, true]);
    members.open(1);
    wait_for([true; 3]);
}

#[test]
fn a_foreign_command_does_not_stop_any_member() {
    let members = Members::start(1, &[]);
    members.group(1).propose("no command", BOUND).unwrap();
    put(&members.own(1), "k", b"v");
}

#[test]
fn calls_from_members_and_clients_fail_after_the_group_is_deleted() {
    let members = Members::start(1, &[]);
    let (own, remote) = (members.own(1), members.remote());
    put(&remote, "key", b"value");
    members.group(1).delete(BOUND).unwrap();
    for client in [own, remote] {
        until("a rejection", || matches!(client.put("key", b"other", BOUND), Err(Error::Deleted)));
    }
}

#[test]
fn an_idle_watch_survives_revisions_that_are_not_commands() {
    let members = Members::start(1, &[]);
    let (own, short_lived) = (members.own(1), members.remote());
    let last_command = put(&short_lived, "other", b"");

    // Closing the client's session consumes a revision that the state machine never sees.
    drop(short_lived);
    let group_revision = || members.group(1).read_barrier(raft_engine::Consistency::Linearizable, BOUND).unwrap();
    until("the session to close", || group_revision() > last_command);

    let mut watches = [own.watch("config/", last_command), members.remote().watch("config/", group_revision())];
    for watch in &mut watches {
        assert_eq!(watch.next(Duration::from_millis(100)), Ok(Vec::new()));
    }

    let changed = put(&own, "config/mode", b"fast");
    for watch in &mut watches {
        assert_eq!(watch.next(BOUND).unwrap()[0].revision, changed);
    }
}
