//! Tests for requests that a follower forwards to the leader.

use super::*;
use crate::transport::{ForwardAnswer, ForwardId, ForwardRefusal, PeerMessage};
use crate::types::{AppendOutcome, Lineage, LogTime, NewEntry, Position};

fn not_leader(leader: u64) -> End {
    refused(NotApplied::NotLeader { leader: Some(ServerId(leader)) })
}

impl Cluster {
    /// Returns the ID that `to` uses for the connection on which it receives from `from`.
    pub(super) fn inbound_connection(&self, from: u64, to: u64) -> ConnectionId {
        let stream = self.streams.iter().find(|stream| stream.ends.map(|(id, _)| id) == [from, to]);
        stream.expect("a stream").ends[1].1
    }

    /// Injects a peer message into server `at`, as if it had arrived on `connection`.
    fn inject(&mut self, at: u64, from: u64, connection: ConnectionId, message: PeerMessage) {
        let now = self.now;
        let (group, mut cx) = self.endpoint(at).enter(now, GROUP).expect("a group");
        group.member_message(&mut cx, connection, ServerId(from), message);
    }

    /// Sends a message from a server to a peer. Returns false if the connection has no capacity for it.
    pub(super) fn send_message(&mut self, from: u64, to: u64, message: &PeerMessage) -> bool {
        let now = self.now;
        let (_, mut cx) = self.endpoint(from).enter(now, GROUP).expect("a group");
        cx.send(ServerId(to), message)
    }

    /// The number of reads on a server that are waiting for Raft.
    fn open_reads(&mut self, id: u64) -> usize {
        self.endpoint(id).groups.get(GROUP).expect("a group").group.open_reads()
    }
}

#[test]
fn a_followers_proposal_completes_at_the_follower() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, other) = cluster.roles();
    let tags = cluster.propose(follower, &[b"a", b"b"]);
    let later = cluster.propose_one(follower, b"c");
    cluster.end_iteration(follower);
    cluster.advance(20);

    let first = cluster.observed(leader).last.index - 2;
    for (tag, (index, command)) in tags.into_iter().chain([later]).zip((first..).zip([b"a", b"b", b"c"])) {
        assert_eq!(cluster.result_of(follower, tag), Some(&End::Applied(index, Bytes::from_static(command))));
    }
    cluster.advance(200);
    for id in [leader, follower, other] {
        assert_eq!(cluster.applied(id), [b"a", b"b", b"c"]);
    }
}

#[test]
fn a_forward_completes_after_the_followers_own_apply() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, other) = cluster.roles();
    let tag = cluster.propose_one(follower, b"x");
    cluster.end_iteration(follower);

    // The leader appends the proposal and responds. The entry then reaches only the other follower, and commits.
    assert!(cluster.deliver(follower, leader), "a forward");
    cluster.end_iteration(leader);
    assert!(cluster.deliver(leader, follower), "a response");
    cluster.held.insert((leader, follower));
    cluster.settle();
    assert_eq!(cluster.applied(leader), [b"x"], "{other} and the leader are a majority");
    assert_eq!(cluster.result_of(follower, tag), None, "the follower has not applied the entry");

    cluster.held.clear();
    cluster.advance(200);
    assert!(matches!(cluster.result_of(follower, tag), Some(End::Applied(..))));
}

#[test]
fn an_unanswered_forward_has_an_unknown_outcome_and_is_never_retried() {
    for breaks_own in [true, false] {
        for is_taken in [true, false] {
            let mut cluster = Cluster::new(3);
            let (leader, follower, _) = cluster.roles();
            cluster.held.insert(if is_taken { (leader, follower) } else { (follower, leader) });
            let tag = cluster.propose_one(follower, b"x");
            let read = cluster.read(follower);
            cluster.settle();
            assert_eq!(cluster.result_of(follower, tag), None);

            let (from, to) = if breaks_own { (follower, leader) } else { (leader, follower) };
            cluster.break_dialed(from, to);
            cluster.settle();
            assert_eq!(cluster.result_of(follower, tag), Some(&LOST));
            assert_eq!(cluster.result_of(follower, read), Some(&not_leader(leader)));

            cluster.held.clear();
            cluster.advance(3_000);
            cluster.wait_for_leader();
            let times = cluster.applied(leader).iter().filter(|command| **command == b"x").count();
            // The proposal is applied unless it was lost with the connection on which it was sent. It is never applied
            // twice.
            let is_applied = is_taken || !breaks_own;
            assert_eq!(times, usize::from(is_applied), "own {breaks_own}, taken {is_taken}");
            assert_eq!(cluster.servers[&follower].endpoint.observe_forwards().broken, 1);
            cluster.assert_applies(follower, b"y", 200);
        }
    }
}

#[test]
fn a_forward_fails_when_its_leader_falls_silent() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    // The leader's machine loses power, so frames stop arriving but the connections stay open.
    cluster.cut_off(leader);
    let tag = cluster.propose_one(follower, b"x");
    let read = cluster.read(follower);
    cluster.advance(50);
    assert_eq!(cluster.result_of(follower, tag), None);
    cluster.advance(3_000);
    assert_eq!(cluster.result_of(follower, tag), Some(&LOST));
    let end = cluster.result_of(follower, read);
    assert!(matches!(end, Some(End::Ended(Outcome::NotApplied(NotApplied::NotLeader { .. })))), "{end:?}");
}

#[test]
fn an_accepted_but_uncommitted_forward_has_an_unknown_outcome() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    // The leader's response reaches the follower, but its entries do not reach any server.
    let tag = cluster.propose_one(follower, b"x");
    cluster.end_iteration(follower);
    assert!(cluster.deliver(follower, leader), "a forward");
    cluster.end_iteration(leader);
    assert!(cluster.deliver(leader, follower), "a response");

    cluster.cut_off(leader);
    cluster.settle();
    assert_eq!(cluster.servers[&follower].endpoint.observe_forwards().taken, 1);
    assert_eq!(cluster.result_of(follower, tag), None);
    cluster.advance(3_000);
    assert_eq!(cluster.result_of(follower, tag), Some(&LOST));
}

/// One message deposes the leader, replaces its entry, and commits the replacement.
#[test]
fn a_proposal_whose_entry_was_replaced_is_not_applied() {
    let mut cluster = Cluster::new(3);
    let (old, new, other) = cluster.roles();
    let before = cluster.observed(old);
    cluster.held.extend([(old, new), (old, other)]);
    let tag = cluster.propose_one(old, b"lost");
    cluster.settle();

    let (term, index) = (before.term + 1, before.last.index + 1);
    let entries =
        vec![Entry::numbered(Position { term, index }, before.log_time, 0, NewEntry::command(None, b"other"))];
    let append = Message::Append { term, number: 1, previous: before.last, commit: index, entries };
    cluster.forge(new, old, &PeerMessage::Raft(append));
    assert_eq!(cluster.applied(old), [b"other"]);
    assert_eq!(cluster.result_of(old, tag), Some(&LOST));
}

#[test]
fn a_leader_rejects_forwards_and_reads_for_another_term() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    let (term, before) = (cluster.observed(leader).term, cluster.observed(leader).last);
    let request = ForwardId { incarnation: 1, number: 99 };

    for other in [term - 1, term + 1] {
        let proposals = vec![NewEntry::command(None, b"x")];
        cluster.held.insert((leader, follower));
        let forward = PeerMessage::Forward { request, previous: None, term: other, proposals };
        let connection = cluster.inbound_connection(follower, leader);
        cluster.inject(leader, follower, connection, forward);
        cluster.inject(leader, follower, connection, PeerMessage::ReadIndex { request, term: other });
        assert_eq!(cluster.open_reads(leader), 0);
    }
    assert_eq!(cluster.observed(leader).last, before);
}

#[test]
fn a_response_is_accepted_once_and_only_on_the_expected_connection() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, other) = cluster.roles();
    cluster.held.insert((follower, leader));
    let tag = cluster.propose_one(follower, b"x");
    let read = cluster.read(follower);
    cluster.settle();

    let incarnation = cluster.endpoint(follower).shared.server.incarnation.number;
    let (route, elsewhere) =
        (cluster.inbound_connection(leader, follower), cluster.inbound_connection(other, follower));
    let busy = ForwardAnswer::Refused(ForwardRefusal::Overloaded);
    let forward_id = |number| ForwardId { incarnation, number };
    for (connection, request) in [
        (elsewhere, forward_id(1)),
        (route, forward_id(3)),
        (route, ForwardId { incarnation: incarnation - 1, number: 1 }),
        (route, ForwardId { incarnation: incarnation + 1, number: 1 }),
    ] {
        cluster.inject(follower, leader, connection, PeerMessage::ForwardReply { request, answer: busy });
        let next = ForwardId { number: request.number + 1, ..request };
        cluster.inject(follower, leader, connection, PeerMessage::ReadIndexReply { request: next, index: Some(1) });
    }

    // Number 2 was a read, not a proposal.
    cluster.inject(follower, leader, route, PeerMessage::ForwardReply { request: forward_id(2), answer: busy });
    cluster.end_iteration(follower);
    assert_eq!((cluster.result_of(follower, tag), cluster.result_of(follower, read)), (None, None));

    for _ in 0..2 {
        cluster.inject(follower, leader, route, PeerMessage::ForwardReply { request: forward_id(1), answer: busy });
        cluster.inject(follower, leader, route, PeerMessage::ReadIndexReply { request: forward_id(2), index: Some(2) });
    }
    cluster.end_iteration(follower);
    assert_eq!(cluster.result_of(follower, tag), Some(&refused(NotApplied::Overloaded)));
    assert_eq!(cluster.result_of(follower, read), Some(&End::Read(ReadPoint::Index(2))));
}

#[test]
fn a_response_for_an_applied_entry_or_another_term_yields_an_unknown_outcome() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    let (term, last) = (cluster.observed(leader).term, cluster.observed(leader).last.index);

    for position in [
        Position { term, index: last },
        Position { term, index: 0 },
        Position { term: term - 1, index: last + 1 },
        Position { term: term + 1, index: last + 1 },
        Position { term, index: u64::MAX },
    ] {
        cluster.held.insert((follower, leader));
        let tags = cluster.propose(follower, &[b"x", b"y"]);
        cluster.settle();

        let endpoint = cluster.endpoint(follower);
        let request = ForwardId {
            incarnation: endpoint.shared.server.incarnation.number,
            number: endpoint.shared.peers.forwards,
        };
        let route = cluster.inbound_connection(leader, follower);
        let answer = ForwardAnswer::Taken(position);
        cluster.inject(follower, leader, route, PeerMessage::ForwardReply { request, answer });
        cluster.end_iteration(follower);

        for tag in tags {
            assert_eq!(cluster.result_of(follower, tag), Some(&LOST), "{position:?}");
        }
    }

    // The leader's real responses arrive late and are ignored.
    cluster.held.clear();
    cluster.advance(200);
    assert_eq!(cluster.applied(follower).len(), 10);
}

#[test]
fn a_response_from_before_a_restart_is_ignored() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    let before = cluster.endpoint(follower).shared.server.incarnation.number;
    cluster.kill(follower);
    cluster.settle();
    cluster.start(follower);
    cluster.wait_for_leader();
    let leader =
        cluster.leader().filter(|now| *now == leader).expect("restarting a follower does not change the leader");

    cluster.held.insert((leader, follower));
    let read = cluster.read(follower);
    cluster.settle();

    // The response to the previous incarnation's first request arrives on a connection opened after the restart.
    let route = cluster.inbound_connection(leader, follower);
    let old = ForwardId { incarnation: before, number: 1 };
    cluster.inject(follower, leader, route, PeerMessage::ReadIndexReply { request: old, index: Some(1) });
    cluster.end_iteration(follower);
    assert_eq!(cluster.result_of(follower, read), None);

    cluster.held.clear();
    cluster.advance(100);
    let index = cluster.observed(leader).last.index;
    assert_eq!(cluster.result_of(follower, read), Some(&End::Read(ReadPoint::Index(index))));
}

#[test]
fn a_leader_does_not_answer_reads_from_a_closed_connection() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, other) = cluster.roles();
    // The leader cannot confirm its leadership, so the read stays pending.
    cluster.held.extend([(other, leader), (leader, follower)]);
    cluster.read(follower);
    cluster.settle();
    assert_eq!(cluster.open_reads(leader), 1);

    cluster.break_dialed(follower, leader);
    cluster.held.remove(&(other, leader));
    let is_answer = |(from, to, _, bytes): &(u64, u64, ConnectionId, Bytes)| {
        (*from, *to, bytes[4]) == (leader, follower, crate::transport::FrameKind::ReadIndexReply as u8)
    };

    cluster.advance(20);
    assert_eq!(cluster.open_reads(leader), 0);
    assert!(!cluster.wire.iter().any(is_answer));
}

#[test]
fn a_rejected_forward_reports_the_reason() {
    let mut cluster = Cluster::with_settings(3, |_, settings| settings.uncommitted_bytes = 4_096);
    let (leader, follower, other) = cluster.roles();
    // Commits stop, so the leader's budget of uncommitted bytes fills up.
    cluster.held.extend([(other, leader)]);
    let held = cluster.propose_one(leader, &[1; 4_000]);
    cluster.end_iteration(leader);
    let tag = cluster.propose_one(follower, &[2; 4_000]);
    cluster.end_iteration(follower);
    while cluster.deliver(follower, leader) {}
    cluster.end_iteration(leader);
    cluster.held.clear();
    cluster.settle();
    assert!(matches!(cluster.result_of(leader, held), Some(End::Applied(..))));
    assert_eq!(cluster.result_of(follower, tag), Some(&refused(NotApplied::Overloaded)));

    let mut cluster = Cluster::with_settings(3, |_, settings| settings.max_entry_bytes = 1_000);
    let (leader, follower, _) = cluster.roles();
    cluster.endpoint(follower).shared.settings.max_entry_bytes = 1_001;
    assert_eq!(cluster.propose_and_settle(follower, &[0; 1_001]), Some(&refused(NotApplied::TooLarge)));
    let end = cluster.propose_and_settle(follower, &[0; 1_002]);
    assert_eq!(end, Some(&refused(NotApplied::TooLarge)), "the follower rejects it locally");
    assert!(cluster.applied(leader).is_empty());
}

#[test]
fn unanswered_forwards_stay_within_their_budget() {
    let mut cluster = Cluster::with_settings(3, |_, settings| settings.forward_bytes = 10_000);
    let (leader, follower, _) = cluster.roles();
    cluster.held.insert((follower, leader));
    let tags: Vec<u64> = (0..4).map(|_| cluster.propose_one(follower, &[0; 4_000])).collect();
    cluster.settle();
    assert_eq!((cluster.result_of(follower, tags[0]), cluster.result_of(follower, tags[1])), (None, None));
    assert_eq!(cluster.result_of(follower, tags[2]), Some(&refused(NotApplied::Overloaded)));
    assert_eq!(cluster.result_of(follower, tags[3]), Some(&refused(NotApplied::Overloaded)));

    cluster.held.clear();
    cluster.advance(200);
    assert_eq!(cluster.applied(follower).len(), 2);

    // A proposal that exceeds the budget is still forwarded if no other proposal is pending.
    cluster.assert_applies(follower, &[0; 20_000], 200);
    assert_eq!(cluster.endpoint(follower).groups.get(GROUP).expect("a group").group.forwarding.unanswered_bytes(), 0);
}

#[test]
fn a_forward_fits_the_leaders_budget_of_uncommitted_bytes() {
    let mut cluster = Cluster::with_settings(3, |_, settings| settings.uncommitted_bytes = 10_000);
    let (leader, follower, other) = cluster.roles();
    // The leader receives the follower's messages, but its own are not delivered. Every proposal that it appends
    // therefore stays uncommitted.
    cluster.held.extend([(leader, follower), (leader, other)]);
    let commands = [[0; 4_000]; 8];
    cluster.propose(follower, &commands.each_ref().map(|command| &command[..]));
    cluster.settle();
    let waiting = cluster.observed(leader).uncommitted_bytes;
    assert!((8_000..=10_000).contains(&waiting), "{waiting} bytes are uncommitted");
}

#[test]
fn large_and_numerous_proposals_are_forwarded_in_order() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    let long = vec![3; 1 << 20];
    let mut commands: Vec<Vec<u8>> = (0..300_u32).map(|number| number.to_le_bytes().repeat(250)).collect();
    commands.push(long);
    commands.extend((0..5_000_u32).map(|number| number.to_le_bytes().to_vec()));
    let tags = cluster.propose(follower, &commands.iter().map(Vec::as_slice).collect::<Vec<_>>());
    cluster.advance(200);
    for (tag, command) in tags.iter().zip(&commands) {
        let Some(End::Applied(_, payload)) = cluster.result_of(follower, *tag) else { panic!("{tag} is not applied") };
        assert_eq!(payload, command);
    }
    assert_eq!(cluster.applied(leader), commands.iter().map(Vec::as_slice).collect::<Vec<_>>(), "in order");
}

#[test]
fn after_a_close_only_sent_proposals_are_unknown() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    cluster.held.insert((leader, follower));
    let sent = cluster.propose_one(follower, b"x");
    let sent_read = cluster.read(follower);
    cluster.settle();

    let fresh = cluster.propose_one(follower, b"y");
    let unsent_read = cluster.read(follower);
    cluster.handle(follower, Event::Close);
    cluster.settle();
    assert_eq!(cluster.result_of(follower, sent), Some(&End::Ended(Outcome::Unknown(Unknown::Closed))));
    for tag in [fresh, sent_read, unsent_read] {
        assert_eq!(cluster.result_of(follower, tag), Some(&refused(NotApplied::Closed)));
    }
}

#[test]
fn a_stopped_group_fails_its_forwards() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    cluster.held.insert((leader, follower));
    let sent = cluster.propose_one(follower, b"x");
    let sent_read = cluster.read(follower);
    cluster.settle();

    cluster.stop_group(follower, GROUP);
    cluster.settle();
    assert_eq!(cluster.result_of(follower, sent), Some(&End::Ended(Outcome::Unknown(Unknown::Stopped))));
    assert!(matches!(
        cluster.result_of(follower, sent_read),
        Some(End::Ended(Outcome::NotApplied(NotApplied::Stopped)))
    ));

    let late = cluster.propose_one(follower, b"y");
    assert_eq!(cluster.result_of(follower, late), None);
    cluster.settle();
    assert_eq!(cluster.result_of(follower, late), Some(&refused(NotApplied::Stopped)));
}

#[test]
fn reads_of_an_iteration_share_a_request_and_see_earlier_writes() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, other) = cluster.roles();
    let write = cluster.propose_one(other, b"x");
    cluster.advance(200);
    let Some(&End::Applied(index, _)) = cluster.result_of(other, write) else { panic!("not applied") };

    let tags: Vec<u64> = (0..50).map(|_| cluster.read(follower)).collect();
    cluster.end_iteration(follower);
    let is_read = |bytes: &Bytes| bytes[4] == crate::transport::FrameKind::ReadIndex as u8;
    let requests =
        cluster.wire.iter().filter(|(from, to, _, bytes)| (*from, *to) == (follower, leader) && is_read(bytes));
    assert_eq!(requests.count(), 1);

    cluster.settle();
    for tag in tags {
        assert_eq!(cluster.result_of(follower, tag), Some(&End::Read(ReadPoint::Index(index))));
    }
}

#[test]
fn a_confirmed_read_fails_if_the_leader_is_lost_before_its_entries_arrive() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, other) = cluster.roles();
    cluster.held.insert((leader, follower));
    cluster.propose_and_settle(leader, b"x");
    cluster.wire.clear();
    cluster.held.clear();

    // The follower receives the read index, but not the entry.
    let revision = cluster.status(leader).applied_revision;
    let at_least = cluster.submit(follower, Request::Read { consistency: Consistency::AtLeast(revision) });
    let read = cluster.read(follower);
    cluster.settle();
    assert_eq!(cluster.result_of(follower, read), None);
    assert_eq!(cluster.endpoint(follower).shared.counts.forwards.reads, 1);

    cluster.kill(leader);
    cluster.kill(other);
    cluster.advance(2_000);
    assert_eq!(cluster.result_of(follower, read), Some(&refused(NotApplied::NotLeader { leader: None })));
    assert_eq!(cluster.result_of(follower, at_least), None, "this read does not depend on a leader");
}

#[test]
fn a_follower_of_a_deposed_leader_does_not_serve_stale_reads() {
    let mut cluster = Cluster::new(5);
    let (leader, follower, _) = cluster.roles();
    let others: Vec<u64> = (1..=5).filter(|id| ![leader, follower].contains(id)).collect();
    for &other in &others {
        for id in [leader, follower] {
            cluster.held.extend([(id, other), (other, id)]);
        }
    }

    // The others elect a new leader. The old one and its follower do not learn of it.
    let before = cluster.observed(leader).term;
    while !others.iter().any(|&id| cluster.observed(id).term > before && cluster.leader() == Some(id)) {
        cluster.now = cluster.now + Duration::from_millis(5);
        for &id in &others {
            cluster.end_iteration(id);
        }
        while let Some(at) = cluster.wire.iter().position(|(from, to, ..)| !cluster.held.contains(&(*from, *to))) {
            let (_, to, connection, bytes) = cluster.wire.remove(at).expect("just seen");
            cluster.handle(to, Event::Received { connection, bytes });
            if others.contains(&to) {
                cluster.end_iteration(to);
            }
        }
    }

    let new = cluster.leader().expect("just elected");
    let write = cluster.propose_one(new, b"x");
    let read = cluster.read(follower);
    cluster.settle();
    assert!(matches!(cluster.result_of(new, write), Some(End::Applied(..))));
    assert!(
        !matches!(cluster.result_of(follower, read), Some(End::Read(ReadPoint::Index(_)))),
        "no quorum confirms the old leader"
    );

    cluster.held.clear();
    cluster.advance(3_000);
    assert!(!matches!(cluster.result_of(follower, read), Some(End::Read(ReadPoint::Index(_)))));
}

#[test]
fn without_forwarding_a_rejection_identifies_the_leader() {
    let mut cluster = Cluster::with_settings(3, |_, settings| settings.forwarding = false);
    let (leader, follower, _) = cluster.roles();
    let (tag, read) = (cluster.propose_one(follower, b"x"), cluster.read(follower));
    cluster.settle();
    assert_eq!(cluster.result_of(follower, tag), Some(&not_leader(leader)));
    assert_eq!(cluster.result_of(follower, read), Some(&not_leader(leader)));
    assert!(cluster.applied(leader).is_empty());
}

#[test]
fn a_response_that_does_not_fit_closes_the_connection() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    let tag = cluster.propose_one(follower, b"x");
    cluster.end_iteration(follower);
    let before = cluster.inbound_connection(leader, follower);

    // Fill the leader's connection to the follower, including the reserve for small messages.
    let payload = Bytes::from(vec![0; 8 << 20]);
    let position = Position { term: 0, index: 1 };
    let entry = Entry::new(position, LogTime(0), EntryKind::BootstrapEntry, payload);
    cluster.send_message(
        leader,
        follower,
        &PeerMessage::BootstrapEntry { lineage: Lineage([0; 32]), is_chosen: true, entry },
    );
    let question = PeerMessage::ReadIndex { request: ForwardId { incarnation: 9, number: 9 }, term: 1 };
    while cluster.send_message(leader, follower, &question) {}

    assert!(cluster.deliver(follower, leader), "a forward");
    cluster.end_iteration(leader);
    cluster.end_iteration(follower);
    assert_eq!(cluster.result_of(follower, tag), Some(&LOST));
    assert!(!cluster.streams.iter().any(|stream| stream.ends[1] == (follower, before)));
}

/// The leader no longer sends entries to such a follower, so it would never learn the outcome of its proposals.
#[test]
fn a_follower_that_lost_data_cannot_forward() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    cluster.propose_one(leader, b"a");
    cluster.advance(20);
    let (term, last) = (cluster.observed(leader).term, cluster.observed(leader).last);
    cluster.held.insert((leader, follower));
    cluster.propose_one(leader, b"later");
    cluster.advance(5);

    let now = cluster.now;
    let (_, cx) = cluster.endpoint(leader).enter(now, GROUP).expect("a group");
    cx.common.run(|raft| {
        let (number, _) = raft.last_sent().expect("the server is the leader");
        let outcome = AppendOutcome::Conflict { previous: last.index, hint: Position { term: 0, index: 1 }, last: 1 };
        raft.receive(now, ServerId(follower), Message::AppendReply { term, number, outcome });
    });

    cluster.held.clear();
    let (proposal, read) = (cluster.propose_one(follower, b"b"), cluster.read(follower));
    cluster.advance(20);
    for tag in [proposal, read] {
        let end = cluster.result_of(follower, tag);
        assert!(matches!(end, Some(End::Ended(Outcome::NotApplied(NotApplied::NotLeader { .. })))), "{end:?}");
    }
}
