//! Leases, locks and watches, while members come and go.

use std::time::{Duration, Instant};

use raft_coordination::{Error, LeaseOptions};
use raft_engine::CheckResult;

use crate::cluster::{BOUND, Cluster, LONG, put, until};

#[test]
fn a_lock_outlives_its_holder_until_the_deadline() {
    let mut cluster = Cluster::start(3, &[]);
    put(&cluster.own(1), "bootstrapped", b"");
    let (options, asked_at) = (LeaseOptions::new(Duration::from_secs(2)), Instant::now());
    let token = cluster.own(1).acquire("boss", b"1", options, BOUND).unwrap();
    cluster.stop(1);
    let next = cluster.own(2).acquire("boss", b"2", LONG, BOUND).unwrap();
    assert!(asked_at.elapsed() >= options.ttl && next > token);
    assert_eq!(cluster.metric(2, "early_ends_total"), 0);
}

#[test]
fn a_lock_that_may_end_early_ends_with_its_process() {
    let mut cluster = Cluster::start(3, &[]);
    let options = LONG.may_end_early(true);
    for kills_leader in [true, false] {
        let leader = cluster.group(1).wait_for_leader(BOUND).unwrap().0 as usize;
        let holder = if kills_leader { leader } else { leader % 3 + 1 };
        let (old, next) = (cluster.own(holder), cluster.own(holder % 3 + 1));
        let token = old.acquire("boss", b"", options, BOUND).unwrap();
        assert!(matches!(next.acquire("boss", b"", options, Duration::from_millis(50)), Err(Error::Held(_))));
        cluster.stop(holder);
        assert!(old.wait_lost(token, Duration::ZERO));
        next.release(next.acquire("boss", b"", options, BOUND).unwrap(), BOUND).unwrap();
        cluster.open(holder);
    }
}

#[test]
fn a_restart_ends_only_own_leases_that_may_end_early() {
    let mut cluster = Cluster::start(1, &[]);
    let (options, remote) = (LONG.may_end_early(true), cluster.remote());
    remote.acquire("of a client", b"", options, BOUND).unwrap();
    cluster.own(1).acquire("late", b"", LONG, BOUND).unwrap();
    cluster.own(1).acquire("early", b"", options, BOUND).unwrap();
    cluster.stop(1);
    cluster.open(1);
    cluster.own(1).acquire("early", b"", options, BOUND).unwrap();
    assert_eq!((remote.list("", BOUND).unwrap().items.len(), cluster.metric(1, "early_ends_total")), (3, 1));
}

#[test]
fn a_lease_is_renewed_until_the_quorum_is_lost() {
    let mut cluster = Cluster::start(3, &[]);
    let (client, ttl) = (cluster.remote(), Duration::from_secs(3));
    let lease = client.grant(LeaseOptions::new(ttl), BOUND).unwrap();
    let manual = client.grant(LeaseOptions::new(ttl).manual(true), BOUND).unwrap();
    cluster.stop(1);
    assert!(client.wait_lost(manual, BOUND));
    until(|| (cluster.metric(2, "expired_leases_total") == 1).then_some(()));
    assert!(!client.remaining(lease).is_zero(), "it was renewed at another member");
    cluster.stop(2);
    assert!(client.wait_lost(lease, BOUND));
    assert!(matches!(
        client.put("k", b"", Duration::from_millis(50)),
        Err(Error::Unavailable(_) | Error::OutcomeUnknown(_))
    ));
    cluster.open(1);
    assert_eq!(client.renew(lease, BOUND), Err(Error::LeaseEnded(lease)));
}

#[test]
fn a_watch_continues_at_a_member_that_restored_a_snapshot() {
    let mut cluster = Cluster::start(3, &[]);
    let mut watch = cluster.remote().watch("a/", 0);
    put(&cluster.own(1), "a/1", b"");
    assert_eq!(watch.next(BOUND).unwrap()[0].key, "a/1");
    let revision = put(&cluster.own(2), "a/2", b"");
    assert!(cluster.group(2).snapshot(BOUND).unwrap() >= revision);
    cluster.stop(2);
    cluster.open(2);
    cluster.stop(1);
    let later = until(|| watch.next(BOUND).unwrap().into_iter().find(|change| change.key == "a/2"));
    assert!(later.revision <= revision);
    cluster.open(1);
    let check = until(|| {
        let leader = cluster.group(2).wait_for_leader(BOUND).unwrap().0 as usize;
        cluster.group(leader).check_consistency(BOUND).ok()
    });
    assert_eq!(check.result(), CheckResult::Agreed);
}

#[test]
fn a_watch_leaves_a_member_that_applies_nothing() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.stall(1);
    put(&cluster.own(2), "k", b"");
    assert_eq!(cluster.remote().watch_once("", 0, BOUND).unwrap().items[0].key, "k");
    assert!(matches!(cluster.own(1).watch_once("", 0, Duration::ZERO), Err(Error::Unavailable(_))));
}

#[test]
fn no_call_waits_for_a_removed_member() {
    let cluster = Cluster::start(3, &[]);
    put(&cluster.own(3), "k", b"");
    let remove = || vec![raft_engine::MemberChange::Remove { id: raft_engine::ServerId(3) }];
    until(|| (1..=3).find_map(|id| cluster.group(id).change_members(remove(), BOUND).ok()));
    until(|| cluster.group(3).status()?.removed);
    assert!(matches!(cluster.own(3).acquire("boss", b"", LONG, BOUND), Err(Error::Auth(_))));
}

#[test]
fn a_member_that_applies_nothing_takes_no_lock() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.stall(1);
    let stalled = cluster.own(1).try_acquire("boss", b"", LONG, Duration::from_secs(1));
    assert!(matches!(stalled, Err(Error::Unavailable(_))), "{stalled:?}");
    cluster.remote().try_acquire("boss", b"", LONG, BOUND).unwrap();
}

#[test]
fn all_clients_see_which_members_are_alive() {
    let mut cluster = Cluster::start(3, &[]);
    let client = cluster.remote();
    let wait_for = |alive: [bool; 3]| {
        until(|| client.members(BOUND).unwrap().iter().map(|member| member.is_alive).eq(alive).then_some(()));
    };
    wait_for([true; 3]);
    cluster.stop(1);
    wait_for([false, true, true]);
    cluster.open(1);
    wait_for([true; 3]);
}

#[test]
fn a_foreign_command_stops_no_member() {
    let cluster = Cluster::start(1, &[]);
    cluster.group(1).propose("no command", BOUND).unwrap();
    put(&cluster.own(1), "k", b"v");
}
