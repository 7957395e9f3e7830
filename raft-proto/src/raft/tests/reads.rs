//! Linearizable reads (dissertation §6.4).

use super::*;

#[test]
fn a_read_covers_what_was_committed_before_it() {
    let mut cluster = Cluster::elected(3);
    let index = cluster.propose(1, b"x");
    cluster.raft(1).read(7).expect("is the leader");
    cluster.settle();
    assert_eq!(cluster.nodes[&1].reads, vec![(7, Some(index))]);
}

#[test]
fn a_deposed_leader_does_not_serve_reads() {
    let mut cluster = Cluster::elected(3);
    cluster.isolate(1);
    cluster.raft(1).read(7).expect("it still believes that it leads");
    cluster.settle();
    assert!(cluster.nodes[&1].reads.is_empty(), "no server confirmed the round");
    cluster.pass(1500);
    assert_eq!(cluster.nodes[&1].reads, vec![(7, None)]);
}

#[test]
fn a_round_that_began_before_the_read_proves_nothing() {
    let mut cluster = Cluster::elected(3);
    let now = cluster.now;

    // A round is in flight when the read arrives, so its replies arrive after the read.
    let (leader, replica) = cluster.raft(1).leading().expect("is the leader");
    leader.send_heartbeats(replica, now);
    cluster.execute_effects(1);
    let early = std::mem::take(&mut cluster.wire);

    cluster.raft(1).read(7).expect("is the leader");
    cluster.execute_effects(1);
    cluster.wire = early;
    while !cluster.wire.is_empty() {
        cluster.deliver_next();
    }
    assert!(cluster.nodes[&1].reads.is_empty());

    cluster.pass(100);
    assert_eq!(cluster.nodes[&1].reads.len(), 1, "the next round serves it");
}

#[test]
fn a_read_waits_for_the_first_commit_of_the_term() {
    let mut cluster = Cluster::with_logs(&[(1, 2, &[1, 2]), (2, 2, &[1, 2]), (3, 2, &[1, 2])]);
    cluster.elect(1);
    let committed = cluster.raft(1).commit_index();

    // The new leader's no-op is not durable anywhere yet, so the leader does not know the commit index.
    let mut fresh = Cluster::with_logs(&[(1, 2, &[1, 2]), (2, 2, &[1, 2]), (3, 2, &[1, 2])]);
    fresh.campaign(1);
    fresh.execute_effects(1);
    while !fresh.raft(1).is_leader() {
        fresh.deliver_next();
    }

    fresh.raft(1).read(7).expect("is the leader");
    fresh.execute_effects(1);
    assert!(fresh.nodes[&1].reads.is_empty());
    fresh.settle();
    fresh.pass(100);
    assert_eq!(fresh.nodes[&1].reads, vec![(7, Some(committed))], "it covers the entries of earlier terms");
}

#[test]
fn a_waiting_peer_is_sent_the_commit_index_immediately() {
    let mut cluster = Cluster::elected(3);
    let index = cluster.propose(1, b"x");
    assert!(cluster.raft(2).commit_index() < index, "the commit index normally waits for the next heartbeat");
    let index = cluster.try_propose(1, b"y").expect("is the leader");
    cluster.raft(1).peer_awaits_commit(ServerId(2), index);
    cluster.settle();
    assert_eq!(cluster.raft(2).commit_index(), index);
    assert!(cluster.raft(3).commit_index() < index);
    cluster.execute_effects(1);
    assert!(cluster.wire.is_empty(), "the peer is notified only once");
}

#[test]
fn a_follower_rejects_a_linearizable_read() {
    let mut cluster = Cluster::elected(3);
    assert_eq!(cluster.raft(2).read(7), Err(Refusal::NotLeader));
}

#[test]
fn a_single_server_reads_immediately() {
    let mut cluster = Cluster::new(1);
    cluster.pass(1000);
    cluster.raft(1).read(7).expect("is the leader");
    cluster.settle();
    assert_eq!(cluster.nodes[&1].reads.len(), 1);
}

#[test]
fn a_request_of_an_earlier_term_confirms_nothing_in_the_next() {
    let mut cluster = Cluster::elected(3);
    let old = cluster.raft(1).hard_state().term;
    cluster.elect(1);

    // A heartbeat and a request of the earlier term arrive late. Their numbers are higher than any of the new term.
    let previous = Position { term: 0, index: 1 };
    for message in [
        Message::Heartbeat { term: old, round: 1_000, commit: 1, log_time: LogTime(0), health: Default::default() },
        Message::Append { term: old, number: 1_000, previous, commit: 1, entries: Vec::new() },
    ] {
        cluster.deliver(1, 2, message);
    }
    cluster.settle();

    cluster.isolate(1);
    cluster.raft(1).read(7).expect("is the leader");
    cluster.settle();
    assert!(cluster.nodes[&1].reads.is_empty(), "no server confirmed the round");
}
