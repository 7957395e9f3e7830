//! Consistency checks, with a state machine whose digest a test can falsify.

use std::sync::Arc;

use raft_engine::{
    Bytes, CallError, CheckResult, Consistency, ConsistencyCheck, DigestAnswer, Dispatch, Event, NotApplied, ServerId,
};

use crate::{BOUND, Cluster, Node, retry};

/// Runs a consistency check on the leader, retrying on failure.
fn check_consistency(cluster: &Cluster) -> Arc<ConsistencyCheck> {
    retry(|| cluster.leader().group().check_consistency(BOUND))
}

/// A replica whose state differs from the majority's stops, and the others continue.
fn assert_diverged_replica_stops(dispatch: Dispatch) {
    let mut cluster =
        Cluster::with(3, &[("consistency_check_interval_ms", "off")], |cluster| cluster.dispatch = dispatch);
    let mut items = vec!["first".to_owned()];
    cluster.propose("first");

    let index = cluster.leader().status().applied_index;
    let check = check_consistency(&cluster);
    assert_eq!(check.result(), CheckResult::Agreed);
    assert!(check.index > index && check.replicas.iter().all(|(_, answer)| answer.given() == check.majority));

    // A replica is left out of the comparison if it does not provide a digest or fails to compute one. No replica
    // stops.
    let follower = cluster.nodes.iter().position(|node| !node.is_leader()).unwrap();
    for skew in [1, 2] {
        cluster.nodes[follower].seen.change(|state| state.skew = skew);
        let check = check_consistency(&cluster);
        assert_eq!(check.result(), CheckResult::Agreed);
        let id = ServerId(cluster.nodes[follower].id);
        assert_eq!(check.answer_of(id), Some(DigestAnswer::Unable));
    }
    let seen = &cluster.nodes[follower].seen;
    let is_expected =
        |event: &Event| matches!(event, Event::Warning { message, .. } if message.contains("told to fail"));
    seen.wait_event("a warning", is_expected);
    seen.change(|state| state.skew = 0);

    // The leader's own state differs: it reports this, transfers leadership and stops.
    let odd = cluster.nodes.iter().position(Node::is_leader).unwrap();
    cluster.nodes[odd].seen.change(|state| state.skew = 1000);
    let check = cluster.nodes[odd].group().check_consistency(BOUND).unwrap();
    assert_eq!(check.result(), CheckResult::Diverged);
    assert!((1..=3).all(|id| check.differs_from_majority(ServerId(id)) == (id == cluster.nodes[odd].id)));

    let is_stop = |event: &Event| matches!(event, Event::GroupStopped { .. });
    cluster.nodes[odd].seen.wait_event("the group to stop", is_stop);
    let status = cluster.nodes[odd].status();
    let divergence = status.divergence.unwrap();
    assert_eq!(divergence.check, *check);
    assert_eq!(divergence.own, check.answer_of(ServerId(cluster.nodes[odd].id)).unwrap().given());
    let reason = status.stopped.unwrap();
    assert!(reason.contains(&format!("entry {}", check.index)) && reason.contains("on_divergence=resync"), "{reason}");
    let refused = cluster.nodes[odd].group().query(Bytes::new(), Consistency::Stale, BOUND);
    assert!(matches!(refused, Err(CallError::NotApplied(NotApplied::Stopped))), "{refused:?}");

    for node in &cluster.nodes {
        let is_expected =
            |event: &Event| matches!(event, Event::Diverged { check: reported, .. } if *reported == check);
        node.seen.wait_event("the check result", is_expected);
        assert_eq!(node.status().consistency_check, Some(check.clone()));
    }
    items.push("second".into());
    cluster.propose("second");

    // Only the in-memory state was wrong, not the log, so the replica matches the others after a restart.
    cluster.restart(odd);
    cluster.agree_on(&items);
    let check = check_consistency(&cluster);
    assert_eq!(check.result(), CheckResult::Agreed);
    assert!(check.replicas.iter().all(|(_, answer)| answer.given().is_some()));

    // A panic in `digest` stops the group on that server, like a panic in any callback.
    let odd = cluster.nodes.iter().position(|node| !node.is_leader()).unwrap();
    cluster.nodes[odd].seen.change(|state| state.skew = 3);
    let check = check_consistency(&cluster);
    assert_eq!(check.answer_of(ServerId(cluster.nodes[odd].id)), Some(DigestAnswer::Unable));
    cluster.nodes[odd].seen.wait_event("the group to stop", is_stop);
}

#[test]
fn a_replica_that_differs_stops() {
    assert_diverged_replica_stops(Dispatch::Threaded);
}

#[test]
fn a_replica_that_differs_stops_in_host_mode() {
    assert_diverged_replica_stops(Dispatch::Host);
}
