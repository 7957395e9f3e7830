//! Consistency checks, as the hosts of a group see it.

use std::time::Duration;

use super::super::{NotApplied, Unknown};
use super::*;
use crate::apply::consistency_check;
use crate::types::{CheckResult, ConsistencyCheck, DigestAnswer, Divergence, HostDigest, StateDigest};

/// The digest of a state whose host gave this number. All replicas have the same sessions.
fn digest(check: &ConsistencyCheck, number: u64) -> StateDigest {
    StateDigest { host: HostDigest::from(number), ..check.majority.expect("a majority") }
}

impl Cluster {
    /// Asks a server to compare the replicas. Returns the request id.
    fn compare(&mut self, id: u64, timeout: u64) -> u64 {
        self.last_tag += 1;
        let request_id = RequestId(self.last_tag);
        let timeout = Duration::from_millis(timeout);
        self.handle(
            id,
            Event::Request {
                group: GROUP,
                request_id,
                request: Request::CheckConsistency,
                deadline: Some(self.now + timeout),
            },
        );
        self.settle();
        self.last_tag
    }

    /// The result of a consistency check.
    #[track_caller]
    fn checked(&self, id: u64, tag: u64) -> ConsistencyCheck {
        match self.end_of(id, tag) {
            Some(End::Ended(Outcome::ConsistencyChecked(check))) => ConsistencyCheck::clone(check),
            other => panic!("{other:?}"),
        }
    }

    fn stopped(&mut self, id: u64) -> Option<String> {
        self.endpoint(id).group_status(GROUP).expect("a group").stopped
    }
}

fn answers(check: &ConsistencyCheck) -> Vec<DigestAnswer> {
    check.replicas.iter().map(|(_, answer)| *answer).collect()
}

#[test]
fn a_comparison_of_equal_replicas_logs_no_check_result() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    (1..=3).for_each(|id| cluster.digests.insert(id, Some(7)).map_or((), drop));
    let before = cluster.endpoint(leader).observe(GROUP).unwrap().last.index;
    let tag = cluster.compare(leader, 1_000);
    let check = cluster.checked(leader, tag);
    assert_eq!(check.result(), CheckResult::Agreed);
    assert_eq!((check.index, check.majority), (before + 1, Some(digest(&check, 7))));
    assert_eq!(answers(&check), [DigestAnswer::Given(digest(&check, 7)); 3]);
    assert_eq!(cluster.endpoint(leader).observe(GROUP).unwrap().last.index, before + 1, "the log got only the request");
    assert_eq!(*cluster.endpoint(leader).group_status(GROUP).unwrap().consistency_check.unwrap(), check);
    let tag = cluster.compare(follower, 1_000);
    let refused = Outcome::NotApplied(NotApplied::NotLeader { leader: Some(ServerId(leader)) });
    assert_eq!(cluster.end_of(follower, tag), Some(&End::Ended(refused)));
}

#[test]
fn the_replica_that_differs_stops_and_the_others_continue() {
    let mut cluster = Cluster::new(3);
    let (leader, different, other) = cluster.roles();
    cluster.digests = [(leader, Some(7)), (different, Some(8)), (other, Some(7))].into();
    let tag = cluster.compare(leader, 1_000);
    let check = cluster.checked(leader, tag);
    assert_eq!(check.result(), CheckResult::Diverged);
    assert!(
        check.differs_from_majority(ServerId(different))
            && !check.differs_from_majority(ServerId(other))
            && !check.differs_from_majority(ServerId(leader))
    );
    cluster.pass(200);
    let status = cluster.endpoint(different).group_status(GROUP).unwrap();
    let divergence = status.divergence.expect("the group has a reason");
    assert_eq!(*divergence, Divergence { check: check.clone(), own: Some(digest(&check, 8)) });
    let reason = status.stopped.unwrap();
    for part in [&format!("entry {}", check.index), &digest(&check, 7).to_string(), &digest(&check, 8).to_string()] {
        assert!(reason.contains(part.as_str()), "{reason}");
    }
    assert_eq!((cluster.stopped(leader), cluster.stopped(other)), (None, None));
    for id in [leader, other] {
        assert_eq!(
            *cluster.endpoint(id).group_status(GROUP).unwrap().consistency_check.unwrap(),
            check,
            "every replica has the result"
        );
    }
    let tag = cluster.propose_one(leader, b"on");
    cluster.settle();
    assert!(matches!(cluster.end_of(leader, tag), Some(End::Applied(..))));

    // After a restart it has no digest of its own. It stops there again, because the check result has the one that it gave.
    cluster.digests.insert(different, None);
    cluster.kill(different);
    cluster.start(different);
    cluster.pass(1_000);
    let divergence =
        cluster.endpoint(different).group_status(GROUP).unwrap().divergence.expect("the replica stops again");
    assert_eq!((divergence.own, divergence.check.index), (None, check.index));
    assert!(!cluster.applied(different).contains(&&b"on"[..]), "it applies nothing after the check result");
}

#[test]
fn a_replica_continues_if_its_state_is_right_after_a_restart() {
    let mut cluster = Cluster::new(3);
    let (leader, different, other) = cluster.roles();
    cluster.digests = [(leader, Some(7)), (different, Some(8)), (other, Some(7))].into();
    cluster.compare(leader, 1_000);
    cluster.pass(200);
    assert!(cluster.stopped(different).is_some());
    // The state that it rebuilds from the log equals that of the others.
    cluster.digests.insert(different, Some(7));
    cluster.kill(different);
    cluster.start(different);
    cluster.pass(1_000);
    assert_eq!(cluster.stopped(different), None);
    let tag = cluster.compare(cluster.leader().unwrap(), 1_000);
    assert_eq!(cluster.checked(cluster.leader().unwrap(), tag).result(), CheckResult::Agreed);
}

#[test]
fn a_leader_that_differs_transfers_leadership_and_stops() {
    let mut cluster = Cluster::new(3);
    let (different, one, other) = cluster.roles();
    cluster.digests = [(different, Some(8)), (one, Some(7)), (other, Some(7))].into();
    let tag = cluster.compare(different, 1_000);
    assert_eq!(
        cluster.checked(different, tag).majority.map(|majority| majority.host),
        Some(HostDigest::from(7)),
        "the operator gets the result although this replica differs"
    );
    assert!(cluster.stopped(different).is_some());
    // The next leader is there at once, without an election timeout.
    cluster.pass(5);
    let leader = cluster.leader().unwrap();
    assert!(leader == one || leader == other);
}

#[test]
fn without_a_majority_digest_no_replica_stops() {
    let mut cluster = Cluster::new(3);
    let (leader, one, other) = cluster.roles();
    cluster.digests = [(leader, Some(7)), (one, Some(8)), (other, Some(9))].into();
    let tag = cluster.compare(leader, 1_000);
    let check = cluster.checked(leader, tag);
    assert_eq!((check.result(), check.majority), (CheckResult::Split, None));
    cluster.pass(200);
    for id in 1..=3 {
        assert_eq!(cluster.stopped(id), None);
        assert_eq!(*cluster.endpoint(id).group_status(GROUP).unwrap().consistency_check.unwrap(), check);
    }
}

#[test]
fn two_equal_digests_of_five_stop_no_replica() {
    let mut cluster = Cluster::new(5);
    let (leader, ..) = cluster.roles();
    let others: Vec<u64> = (1..=5).filter(|&id| id != leader).collect();
    // Two digests are equal, one differs, and two replicas give none.
    cluster.digests = [(leader, Some(7)), (others[0], Some(7)), (others[1], Some(8))].into();
    let tag = cluster.compare(leader, 1_000);
    assert_eq!(cluster.checked(leader, tag).result(), CheckResult::Split);
    cluster.pass(200);
    assert!((1..=5).all(|id| cluster.stopped(id).is_none()));
}

#[test]
fn a_replica_without_a_digest_is_not_compared() {
    let mut cluster = Cluster::new(3);
    let (leader, one, other) = cluster.roles();
    cluster.digests = [(leader, Some(7)), (one, None), (other, Some(7))].into();
    let tag = cluster.compare(leader, 1_000);
    let check = cluster.checked(leader, tag);
    assert_eq!(check.result(), CheckResult::Agreed);
    assert_eq!(check.answer_of(ServerId(one)), Some(DigestAnswer::Unable));
    cluster.digests.clear();
    let tag = cluster.compare(leader, 1_000);
    assert_eq!(cluster.checked(leader, tag).result(), CheckResult::Undecided);
}

#[test]
fn a_late_digest_is_compared_too() {
    let mut cluster = Cluster::new(3);
    let (leader, different, other) = cluster.roles();
    cluster.digests = [(leader, Some(7)), (different, Some(8)), (other, Some(7))].into();
    cluster.kill(different);
    let tag = cluster.compare(leader, 300);
    assert_eq!(cluster.end_of(leader, tag), None, "the leader waits for the silent replica");
    cluster.pass(310);
    let check = cluster.checked(leader, tag);
    assert_eq!(check.result(), CheckResult::Agreed);
    assert_eq!(check.answer_of(ServerId(different)), Some(DigestAnswer::Missing));
    cluster.start(different);
    cluster.pass(3_000);
    let divergence =
        cluster.endpoint(different).group_status(GROUP).unwrap().divergence.expect("the difference is found");
    assert_eq!(divergence.check.index, check.index);
    assert_eq!(cluster.leader(), Some(leader));
}

#[test]
fn a_lost_digest_is_requested_again() {
    let mut cluster = Cluster::new(3);
    let (leader, lost, _) = cluster.roles();
    (1..=3).for_each(|id| cluster.digests.insert(id, Some(7)).map_or((), drop));
    let tag = cluster.compare(leader, 5_000);
    assert_eq!(cluster.checked(leader, tag).result(), CheckResult::Agreed);
    // The follower applies the request, but its report is lost.
    cluster.held.insert((lost, leader));
    let tag = cluster.compare(leader, 5_000);
    assert_eq!(cluster.end_of(leader, tag), None);
    cluster.wire.retain(|(from, to, ..)| (*from, *to) != (lost, leader));
    cluster.held.clear();
    cluster.break_dialled(lost, leader);
    cluster.pass(1_500);
    let check = cluster.checked(cluster.leader().unwrap(), tag);
    assert_eq!(answers(&check), [DigestAnswer::Given(digest(&check, 7)); 3]);
}

#[test]
fn one_comparison_runs_at_a_time_and_ends_with_its_leader() {
    let mut cluster = Cluster::new(3);
    let (leader, one, other) = cluster.roles();
    (1..=3).for_each(|id| cluster.digests.insert(id, Some(7)).map_or((), drop));
    for peer in [one, other] {
        cluster.held.extend([(leader, peer), (peer, leader)]);
    }
    let tag = cluster.compare(leader, 60_000);
    let second = cluster.compare(leader, 60_000);
    assert_eq!(cluster.end_of(leader, second), Some(&End::Ended(Outcome::NotApplied(NotApplied::Busy))));
    cluster.pass(2_000);
    assert_eq!(cluster.end_of(leader, tag), Some(&End::Ended(Outcome::Unknown(Unknown::LeadershipLost))));
}

#[test]
fn a_comparison_is_given_up_if_its_entry_is_not_applied() {
    let mut cluster = Cluster::new(3);
    let (leader, one, other) = cluster.roles();
    for peer in [one, other] {
        cluster.held.insert((peer, leader));
    }
    let tag = cluster.compare(leader, 50);
    cluster.pass(100);
    let ended = cluster.end_of(leader, tag);
    assert!(matches!(ended, Some(End::Ended(Outcome::NotApplied(NotApplied::DeadlineExceeded(_))))), "{ended:?}");
}

#[test]
fn digest_requests_and_check_results_end_their_batch() {
    let mut cluster = Cluster::new(3);
    let (leader, different, other) = cluster.roles();
    cluster.digests = [(leader, Some(7)), (different, Some(8)), (other, Some(7))].into();
    // In one iteration: a command, the digest request, and another command.
    cluster.propose_one(leader, b"before");
    cluster.last_tag += 1;
    let request_id = RequestId(cluster.last_tag);
    let request = Request::CheckConsistency;
    cluster.handle(leader, Event::Request { group: GROUP, request_id, request, deadline: None });
    cluster.propose_one(leader, b"after");
    cluster.settle();
    for id in 1..=3 {
        let batches = &cluster.servers[&id].batches;
        let is_end = |batch: &Vec<EntryKind>| batch.iter().rev().skip(1).all(|kind| !kind.ends_batch());
        assert!(batches.iter().all(is_end), "{batches:?}");
        assert!(batches.iter().any(|batch| batch.last() == Some(&EntryKind::DigestRequest)));
    }
    let bytes = crate::codec::encode(&cluster.checked(leader, request_id.0));
    let entry = Entry::new(Default::default(), crate::types::LogTime(0), EntryKind::CheckResult, bytes.into());
    assert!(consistency_check(&entry).is_some());
}
