//! Tests a group's memory limits. A proposal that does not fit is rejected, and is accepted once there is room.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use raft_engine::{
    Bytes, CallError, Consistency, Event, Group, NotApplied, Outcome, Proposal, QueryRequest, Refused, Unknown,
};

use crate::{BOUND, Cluster, submit, until};

/// Returns the current term of each server.
fn terms(cluster: &Cluster) -> Vec<u64> {
    cluster.nodes.iter().map(|node| node.status().term).collect()
}

/// A maximum-size entry takes a long time to send and write. Heartbeats are interleaved with its fragments, so no
/// follower starts an election.
#[test]
fn an_entry_of_64_mib_commits_without_an_election() {
    // Use a long election timeout, because the machine is busy with other tests.
    let raised = [("max_entry_bytes", "67108864"), ("queue_bytes", "68000000"), ("election_timeout_ms", "4000")];
    // The log must hold several such entries. A follower that has to take a snapshot first drops the next entry, and
    // the leader resends it only after the time that it allows for the transfer, which is almost a minute here.
    let mut cluster = Cluster::serving(3, &[&raised[..], &[("log_target_bytes", "1073741824")]].concat());
    let leader = cluster.leader().id;
    until("equal terms", || terms(&cluster).windows(2).all(|pair| pair[0] == pair[1]));
    let before = terms(&cluster);

    let large = Bytes::from(vec![7; 64 << 20]);
    let [forwards, away] = [0, 1].map(|nth| cluster.nodes.iter().filter(|node| node.id != leader).nth(nth).unwrap().id);
    cluster.node(leader).group().propose(large.clone(), BOUND).unwrap();
    let too_large = Bytes::from(vec![7; (64 << 20) + 1]);
    let too_large = cluster.node(leader).group().propose(too_large, BOUND).unwrap_err();
    assert!(matches!(too_large, CallError::Refused(Refused::TooLarge { .. })), "{too_large}");

    // One follower forwards the entry while the other is stopped. The stopped follower later receives it from the
    // leader's log.
    cluster.node(away).seen.wait("the first large command", |state| state.items.len() == 2);
    let slot = cluster.nodes.iter().position(|node| node.id == away).unwrap();
    cluster.nodes[slot].stop();
    cluster.node(forwards).group().propose(large.clone(), BOUND).unwrap();
    cluster.node(leader).group().propose("last", BOUND).unwrap();

    cluster.restart(slot);
    for node in &cluster.nodes {
        node.seen.wait("all four commands", |state| state.items.len() == 4);
        let items = node.seen.items();
        assert!(items[1] == large && items[2] == large, "server {}", node.id);
    }
    assert_eq!(terms(&cluster), before);
}

/// Proposals that do not fit complete as not applied. When they are retried until they fit, each is applied exactly
/// once.
#[test]
fn an_overloaded_group_rejects_proposals_and_recovers() {
    /// Proposals per call. Together they exceed both the entry size limit and the limit on uncommitted bytes.
    const BATCH_SIZE: usize = 30;
    let budgets = [("uncommitted_bytes", "65536"), ("max_entry_bytes", "8192"), ("queue_bytes", "1048576")];
    // Allow only a few proposals to wait for a retry.
    let cluster = Cluster::serving(3, &[&budgets[..], &[("forward_bytes", "8192")]].concat());
    let leader = cluster.leader();
    let command = |tag: &u64| {
        let mut data = tag.to_le_bytes().to_vec();
        data.resize(4096, 0);
        data
    };

    let mut items = 0;
    let mut pending = BTreeSet::new();
    let mut overloaded = 0;
    let deadline = Instant::now() + BOUND;
    // The group is not overloaded if it commits each batch before the next arrives, so keep proposing until it is.
    while !pending.is_empty() || overloaded == 0 {
        assert!(
            Instant::now() < deadline,
            "timed out with {overloaded} proposals rejected and {} not applied",
            pending.len()
        );
        if pending.is_empty() {
            pending.extend(items..items + 240);
            items += 240;
        }

        let mut accepted = 0;
        for tags in pending.iter().copied().collect::<Vec<u64>>().chunks(BATCH_SIZE) {
            let commands: Vec<_> = tags.iter().map(command).collect();
            let proposals = tags.iter().zip(&commands).map(|(&tag, data)| Proposal::new(tag, data));
            match leader.group().propose_submit(proposals, Duration::MAX) {
                Ok(()) => accepted += tags.len(),
                Err(Refused::Full { .. }) => break,
                Err(refused) => panic!("{refused}"),
            }
        }

        leader.seen.wait("all completions", |state| state.completions.len() >= accepted);
        leader.seen.change(|state| {
            for completion in state.completions.drain(..) {
                match completion.outcome {
                    Outcome::Applied => assert!(pending.remove(&completion.tag), "{completion:?}"),
                    Outcome::NotApplied(NotApplied::Overloaded) => overloaded += 1,
                    _ => panic!("{completion:?}"),
                }
            }
        });
    }

    leader.seen.wait("the Writable event", |state| state.events.contains(&Event::Writable));
    until("all entries to be applied", || {
        let status = leader.status();
        status.applied_index == status.commit_index && status.commit_index == status.last_index
    });
    for node in &cluster.nodes {
        node.seen.wait("all commands", |state| state.items.len() as u64 == items + 1);
        let applied: BTreeSet<Vec<u8>> = node.seen.items().into_iter().collect();
        assert_eq!(applied.len() as u64, items + 1, "each command should be applied once");
    }
}

/// Blocks until the event loop has consumed everything submitted so far, or has stopped accepting requests.
fn pass_through(group: &Group) {
    until("a rejection", || {
        // A blocking call waits for capacity until it times out.
        let ended = group.cancel_transfer(Duration::from_millis(10));
        matches!(ended, Err(CallError::NotApplied(_) | CallError::Refused(Refused::Full { .. })))
    });
}

/// The queue limit also covers queries that the event loop has dequeued but that still wait for the state machine.
#[test]
fn queries_that_wait_for_a_busy_application_are_limited() {
    let budgets = [("max_entry_bytes", "8192"), ("queue_bytes", "1048576")];
    let cluster = Cluster::serving(1, &budgets);
    let node = cluster.leader();
    let propose = |tag, data| node.group().propose_submit([Proposal::new(tag, data)], Duration::MAX);
    propose(1, b"wait").unwrap();
    node.seen.wait("a blocked callback", |state| state.is_waiting);

    let request = Bytes::from(vec![0; 250_000]);
    let query = |tag| {
        let query = QueryRequest::new(tag, request.clone(), Consistency::Stale);
        let submitted = node.group().query_submit([query], Duration::MAX);
        pass_through(node.group());
        submitted
    };

    for tag in 2..6 {
        query(tag).unwrap();
    }
    assert!(matches!(query(6), Err(Refused::Full { .. })));
    propose(7, b"has its own budget").unwrap();

    node.seen.change(|state| state.is_released = true);
    node.seen.wait("all completions", |state| state.completions.len() == 6);
    node.seen.wait("the Writable event", |state| state.events.contains(&Event::Writable));
    query(8).unwrap();
    node.seen.wait("the response", |state| state.completions.iter().any(|end| end.tag == 8));
}

/// Like all completions, rejections queue up while the application is busy. Beyond a limit, the server stops accepting
/// requests.
#[test]
fn rejections_that_wait_for_a_busy_application_are_limited() {
    let cluster = Cluster::serving(2, &[("forwarding", "off"), ("election_timeout_ms", "4000")]);
    let leader = cluster.leader().id;
    cluster.node(leader).seen.change(|state| state.is_released = true);
    cluster.propose("wait");
    let follower = cluster.nodes.iter().find(|node| node.id != leader).unwrap();
    follower.seen.wait("a blocked callback", |state| state.is_waiting);

    let mut accepted = 0;
    let refused = loop {
        match submit(follower.group(), accepted, 10_000) {
            Ok(()) => accepted += 10_000,
            Err(refused) => break refused,
        }
        pass_through(follower.group());
        assert!(accepted < 1_000_000, "a million rejections are queued");
    };
    assert!(matches!(refused, Refused::Full { .. }), "{refused}");

    follower.seen.change(|state| state.is_released = true);
    follower.seen.wait("all completions", |state| state.completions.len() as u64 == accepted);
    follower.seen.wait("the Writable event", |state| state.events.contains(&Event::Writable));
    submit(follower.group(), accepted, 1).unwrap();
}

/// A client may request a revision that the group never reaches, such as one from another cluster.
#[test]
fn reads_that_timed_out_cost_nothing() {
    let budgets = [("max_entry_bytes", "8192"), ("queue_bytes", "1048576")];
    let cluster = Cluster::serving(1, &budgets);
    let group = cluster.leader().group();
    for _ in 0..20 {
        let request = Bytes::from(vec![0; 250_000]);
        let ended = group.query(request, Consistency::AtLeast(1 << 53), Duration::from_millis(1));
        assert_eq!(ended, Err(CallError::Unknown(Unknown::TimedOut)));
        until("an empty queue", || cluster.nodes[0].server().status().queued_bytes == 0);
    }
}
