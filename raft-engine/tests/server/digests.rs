//! Consistency checks, with a state machine whose digest a test can falsify.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_engine::{
    CallError, CheckResult, Consistency, ConsistencyCheck, DigestAnswer, Dispatch, Event, NotApplied, ServerId,
};

use super::cluster::{Cluster, Node};
use super::{BOUND, now};

impl Cluster {
    /// Compares the replicas at the leader, and tries again after a failure.
    fn compare(&self, timeout: Duration) -> Arc<ConsistencyCheck> {
        let start = now();
        loop {
            match self.leader().group().check_consistency(timeout) {
                Ok(check) => return check,
                Err(error) => assert!(start.elapsed() < BOUND, "{error}"),
            }
        }
    }
}

/// A replica whose state differs from the majority's stops, and the others continue.
fn compared(dispatch: Dispatch) {
    let mut cluster = Cluster::new(3, dispatch, &[]);
    let mut items = vec!["first".to_owned()];
    cluster.propose("first");
    let index = cluster.leader().group().status().unwrap().applied;
    let check = cluster.compare(BOUND);
    assert_eq!(check.result(), CheckResult::Agreed);
    assert!(check.index > index && check.replicas.iter().all(|(_, answer)| answer.given() == check.majority));

    // A replica without a digest, and one whose digest fails, are not compared. No replica stops.
    let follower = cluster.nodes.iter().position(|node| !node.is_leader()).unwrap();
    for skew in [1, 2] {
        cluster.nodes[follower].seen.change(|state| state.skew = skew);
        let check = cluster.compare(BOUND);
        assert_eq!(check.result(), CheckResult::Agreed);
        let id = ServerId(cluster.nodes[follower].id);
        assert_eq!(check.answer_of(id), Some(DigestAnswer::Unable));
    }
    let seen = &cluster.nodes[follower].seen;
    let is_told = |event: &Event| matches!(event, Event::Warning { message, .. } if message.contains("told to fail"));
    seen.wait("a warning", |state| state.events.iter().any(is_told));
    seen.change(|state| state.skew = 0);

    // The leader's own state differs: it reports this, transfers leadership and stops.
    let odd = cluster.nodes.iter().position(Node::is_leader).unwrap();
    cluster.nodes[odd].seen.change(|state| state.skew = 1000);
    let check = cluster.nodes[odd].group().check_consistency(BOUND).unwrap();
    assert_eq!(check.result(), CheckResult::Diverged);
    assert!((1..=3).all(|id| check.differs_from_majority(ServerId(id)) == (id == cluster.nodes[odd].id)));
    let is_stop = |event: &Event| matches!(event, Event::GroupStopped { .. });
    cluster.nodes[odd].seen.wait("a stop", |state| state.events.iter().any(is_stop));
    let status = cluster.nodes[odd].group().status().unwrap();
    let divergence = status.divergence.unwrap();
    assert_eq!(divergence.check, *check);
    assert_eq!(divergence.own, check.answer_of(ServerId(cluster.nodes[odd].id)).unwrap().given());
    let reason = status.stopped.unwrap();
    assert!(reason.contains(&format!("entry {}", check.index)) && reason.contains("replace it"), "{reason}");
    let refused = cluster.nodes[odd].group().query(Bytes::new(), Consistency::Stale, BOUND);
    assert!(matches!(refused, Err(CallError::NotApplied(NotApplied::Stopped))), "{refused:?}");
    for node in &cluster.nodes {
        let is_told = |event: &Event| matches!(event, Event::Diverged { check: told, .. } if *told == check);
        node.seen.wait("the check result", |state| state.events.iter().any(is_told));
        assert_eq!(node.group().status().unwrap().consistency_check, Some(check.clone()));
    }
    items.push("second".into());
    cluster.propose("second");

    // Its memory was wrong, and its log is not. After a restart its state equals the others'.
    cluster.restart(odd);
    cluster.agree_on(&items);
    let check = cluster.compare(BOUND);
    assert_eq!(check.result(), CheckResult::Agreed);
    assert!(check.replicas.iter().all(|(_, answer)| answer.given().is_some()));

    // A panic in `digest` stops the group on that server, like a panic in any callback.
    let odd = cluster.nodes.iter().position(|node| !node.is_leader()).unwrap();
    cluster.nodes[odd].seen.change(|state| state.skew = 3);
    let check = cluster.compare(BOUND);
    assert_eq!(check.answer_of(ServerId(cluster.nodes[odd].id)), Some(DigestAnswer::Unable));
    cluster.nodes[odd].seen.wait("a stop", |state| state.events.iter().any(is_stop));
}

#[test]
fn a_replica_that_differs_stops() {
    compared(Dispatch::Threaded);
}

#[test]
fn a_replica_that_differs_stops_in_host_mode() {
    compared(Dispatch::Host);
}
