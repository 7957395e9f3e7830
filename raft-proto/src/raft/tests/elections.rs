//! Elections (§5.2, §5.4.1), pre-votes (dissertation §9.6), leader stickiness (dissertation §4.2.3), and reports of a
//! dead leader.

use super::*;
use crate::types::WallTime;

fn vote(term: Term, index: Index, last_term: Term) -> Message {
    Message::Vote { term, last: Position { term: last_term, index }, is_transfer: false }
}

/// The vote replies among `effects`, as `(recipient, granted)` pairs.
fn votes_in(effects: Vec<Effect>) -> Vec<(ServerId, bool)> {
    let vote = |effect| match effect {
        Effect::Send { to, message: Message::VoteReply { granted, .. } } => Some((to, granted)),
        _ => None,
    };
    effects.into_iter().filter_map(vote).collect()
}

#[test]
fn a_leader_is_elected_and_each_term_has_one_leader() {
    for voters in 1..=5 {
        let mut cluster = Cluster::new(voters);
        cluster.pass(2000);
        let leader = cluster.leader().expect("a leader");
        for node in cluster.nodes.values() {
            assert_eq!(node.raft.leader(), Some(ServerId(leader)));
        }
    }
}

#[test]
fn a_non_voter_that_loses_its_leader_reports_none() {
    let mut cluster = Cluster::elected(3);
    let learner = cluster.raft(3);
    let mut configuration = (**learner.configuration()).clone();
    configuration.members[2].role = MemberRole::Learner;
    learner.replica.configurations = vec![(1, configuration.into())].into();
    assert_eq!(learner.leader(), Some(ServerId(1)));

    cluster.isolate(3);
    cluster.pass(1_000);
    assert_eq!((cluster.raft(3).leader(), cluster.raft(3).role()), (None, Role::Follower));

    cluster.heal();
    cluster.pass(1_000);
    assert_eq!(cluster.raft(3).leader(), Some(ServerId(1)));
}

#[test]
fn a_server_remembers_when_it_last_heard_a_leader() {
    let mut cluster = Cluster::elected(3);
    cluster.pass(1_000);
    assert_eq!(cluster.raft(1).leader_contact(), Time::NEVER);
    let last = cluster.raft(2).leader_contact();
    assert!(cluster.now.since(last) <= Duration::from_millis(100), "{last:?}");

    cluster.isolate(1);
    cluster.isolate(2);
    cluster.isolate(3);
    let cut = cluster.now;
    cluster.pass(5_000);
    assert_eq!(cluster.raft(2).leader_contact(), last, "campaigns in later terms do not change it");
    assert!(cluster.raft(1).leader_contact() >= cut, "a leader counts as being in contact until it steps down");

    let mut cluster = Cluster::elected(3);
    cluster.pass(1_000);
    cluster.deliver(2, 1, Message::Vote { term: 9, last: Position::default(), is_transfer: true });
    assert_eq!(cluster.raft(1).leader_contact(), cluster.now, "even if a vote request made it step down");
}

#[test]
fn a_server_votes_once_per_term() {
    let mut node = Node::with_log(0, &[]);
    node.raft.receive(Time(0), ServerId(2), vote(5, 1, 0));
    node.raft.receive(Time(0), ServerId(3), vote(5, 1, 0));
    let mut votes = votes_in(node.run_disk());
    node.raft.receive(Time(0), ServerId(2), vote(5, 1, 0));
    votes.extend(votes_in(node.take_effects()));
    assert_eq!(votes, vec![(ServerId(2), true), (ServerId(3), false), (ServerId(2), true)]);
    assert_eq!(node.hard_state, HardState { term: 5, vote: Some(ServerId(2)) });
}

#[test]
fn a_vote_is_sent_only_once_it_is_durable() {
    let mut node = Node::with_log(0, &[]);
    node.raft.receive(Time(0), ServerId(2), vote(5, 1, 0));
    assert!(votes_in(node.take_effects()).is_empty(), "the vote is not on disk yet");
    assert!(node.complete_write(Time(0)));
    assert_eq!(votes_in(node.take_effects()), vec![(ServerId(2), true)]);
    assert_eq!(node.hard_state.vote, Some(ServerId(2)), "term and vote are one record");
}

#[test]
fn a_candidate_with_an_older_log_gets_no_vote() {
    for (index, term, granted) in [(3, 2, true), (9, 1, false), (2, 2, false), (2, 3, true), (4, 2, true)] {
        let mut node = Node::with_log(2, &[1, 2]);
        node.raft.receive(Time(0), ServerId(2), vote(7, index, term));
        assert_eq!(votes_in(node.run_disk()), vec![(ServerId(2), granted)], "last entry {index} of term {term}");
    }
}

#[test]
fn a_vote_survives_a_restart() {
    let mut restored = restored(3, 4, &[]);
    restored.hard_state.vote = Some(ServerId(2));
    let mut raft = start(1, restored);
    raft.receive(Time(0), ServerId(3), vote(4, 1, 0));
    let message = Message::VoteReply { term: 4, granted: false, clock: WallTime::UNKNOWN };
    assert_eq!(raft.take_effects(), [Effect::Send { to: ServerId(3), message }]);
}

#[test]
fn a_pre_vote_does_not_change_the_term() {
    let mut cluster = Cluster::elected(3);
    let term = cluster.raft(1).hard_state().term;
    cluster.isolate(3);
    cluster.pass(3000);
    assert_eq!(cluster.raft(3).hard_state().term, term, "an isolated server does not start a new term");
    cluster.heal();
    cluster.pass(300);
    assert_eq!(cluster.leader(), Some(1), "the returning server does not depose the leader");
    assert_eq!(cluster.raft(1).hard_state().term, term);
}

#[test]
fn two_simultaneous_campaigns_elect_one_leader() {
    for (shorter, first) in [(&[1, 2][..], 3), (&[1][..], 2)] {
        let mut cluster = Cluster::with_logs(&[(1, 2, &[1, 2]), (2, 2, &[1, 2]), (3, 2, shorter)]);
        cluster.isolate(1);
        for id in [2, 3] {
            cluster.campaign(id);
        }
        cluster.settle();
        assert_eq!(cluster.leader(), Some(first));
        assert_eq!(cluster.raft(first).hard_state().term, 3, "no vote was split");
    }
}

#[test]
fn a_candidate_does_not_depose_a_leader_that_is_alive() {
    let mut cluster = Cluster::elected(3);
    let term = cluster.raft(1).hard_state().term;
    for id in [1, 2] {
        cluster.deliver(3, id, vote(term + 5, 99, term));
    }
    cluster.settle();
    assert_eq!(cluster.leader(), Some(1));
    assert_eq!(cluster.raft(2).hard_state().term, term);
}

#[test]
fn a_server_with_a_higher_term_can_rejoin() {
    let mut cluster = Cluster::with_logs(&[(1, 1, &[1]), (2, 1, &[1]), (3, 9, &[1])]);
    cluster.isolate(3);
    cluster.elect(1);
    cluster.heal();
    cluster.pass(2000);
    let leader = cluster.leader().expect("a leader");
    assert!(cluster.raft(leader).hard_state().term > 9);
    assert_eq!(cluster.raft(3).leader(), Some(ServerId(leader)));
}

#[test]
fn a_leader_without_a_quorum_steps_down() {
    let mut cluster = Cluster::elected(3);
    cluster.isolate(1);
    cluster.pass(400);
    assert!(!cluster.raft(1).is_leader(), "dissertation §6.2");
    cluster.pass(1000);
    assert!(cluster.leader().is_some_and(|leader| leader != 1));
}

/// Over a slow link, a server can win every election and then step down before the first response arrives. If it
/// campaigned again immediately, its requests would keep resetting the timers of voters with a lower priority.
#[test]
fn a_leader_that_never_reached_a_quorum_lets_the_other_voters_campaign_first() {
    for has_committed in [false, true] {
        let mut cluster = Cluster::new(3);
        cluster.campaign(1);
        cluster.execute_effects(1);
        while !cluster.raft(1).is_leader() {
            cluster.deliver_next();
        }
        if has_committed {
            cluster.settle();
        }

        cluster.isolate(1);
        while cluster.raft(1).is_leader() {
            cluster.pass(5);
        }

        // A voter with the lowest priority waits for up to six election timeouts.
        let (now, timeout) = (cluster.now, Options::default().election_timeout);
        let wait = cluster.raft(1).deadline().since(now);
        assert!(if has_committed { wait < 2 * timeout } else { wait > 6 * timeout }, "{wait:?}");
    }
}

/// The leader's heartbeats are queued after a large message whose fragments keep arriving. The followers' messages are
/// delivered normally.
#[test]
fn message_fragments_keep_a_leader_alive_for_a_limited_time() {
    let mut cluster = Cluster::elected(3);
    cluster.propose(1, b"x");
    cluster.pass(200);
    cluster.cut.extend([(1, 2), (1, 3)]);
    cluster.raft(1).read(7).expect("is the leader");

    let mut hear_parts = |times: u8| {
        for _ in 0..times {
            cluster.pass(100);
            let now = cluster.now;
            for id in [2, 3] {
                cluster.raft(id).hear_part(now, ServerId(1));
            }
            cluster.settle();
        }
        (cluster.leader(), cluster.nodes[&1].reads.clone())
    };

    assert_eq!(hear_parts(15), (Some(1), vec![]), "fragments do not confirm reads");
    assert_ne!(hear_parts(10).0, Some(1), "a leader without heartbeats is replaced");
}

#[test]
fn message_fragments_keep_a_follower_in_the_quorum() {
    let mut cluster = Cluster::elected(2);
    cluster.pass(200);
    cluster.cut.insert((2, 1));
    for _ in 0..15 {
        cluster.pass(100);
        let now = cluster.now;
        cluster.raft(1).hear_part(now, ServerId(2));
    }
    assert!(cluster.raft(1).is_leader());
    cluster.pass(700);
    assert!(!cluster.raft(1).is_leader());
}

#[test]
fn a_candidate_counts_its_own_vote_once_durable() {
    let mut cluster = Cluster::new(1);
    cluster.node(1).is_disk_stuck = true;
    cluster.pass(1000);
    assert_eq!(cluster.raft(1).role(), Role::Candidate);
    cluster.node(1).is_disk_stuck = false;
    cluster.settle();
    assert_eq!(cluster.raft(1).role(), Role::Leader);
}

#[test]
fn the_first_wait_is_short_and_a_lone_voter_does_not_wait() {
    let timeout = Options::default().election_timeout;
    for seed in 0..50 {
        let raft = Raft::new(ServerId(1), Options::default(), restored(3, 0, &[]), seed, Time(0));
        let wait = raft.deadline().since(Time(0));
        assert!((timeout / 4..timeout * 3 / 4).contains(&wait), "{wait:?}");
    }
    let mut alone = Cluster::new(1);
    alone.pass(5);
    assert_eq!(alone.leader(), Some(1));
}

#[test]
fn an_early_pre_vote_after_a_restart_is_harmless() {
    let mut cluster = Cluster::elected(3);
    let term = cluster.raft(1).hard_state().term;
    // Server 3 restarts, and campaigns before it hears from the leader.
    *cluster.raft(3) = Raft::new(ServerId(3), Options::default(), restored(3, term, &[term]), 7, cluster.now);
    cluster.campaign(3);
    cluster.settle();
    assert_eq!(cluster.leader(), Some(1));
    assert_eq!(cluster.raft(2).hard_state().term, term);
}

#[test]
fn a_removed_server_does_not_campaign() {
    for (commit, campaigns) in [(1, true), (2, false)] {
        let mut raft = where_entry_2_removes_3(3, commit);
        let now = raft.deadline();
        raft.tick(now);
        let role = if campaigns { Role::PreCandidate } else { Role::Follower };
        assert_eq!(raft.role(), role, "entries through {commit} are committed");
        assert_eq!(!sent(&mut raft).is_empty(), campaigns);
    }
}

#[test]
fn a_pre_vote_is_granted_only_for_a_later_term() {
    for (campaign_term, granted) in [(3, false), (4, false), (5, true)] {
        let mut raft = start(1, restored(3, 4, &[]));
        raft.receive(Time(5), ServerId(3), Message::PreVote { campaign_term, last: Position { term: 4, index: 9 } });
        assert_eq!(sent(&mut raft), [(3, Message::PreVoteReply { term: 4, campaign_term, granted })]);
    }
}

#[test]
fn a_silent_leader_counts_as_alive_for_an_election_timeout() {
    let timeout = Options::default().election_timeout;
    for (silence, granted) in [(timeout - Duration::from_nanos(1), false), (timeout, true)] {
        let mut raft = start(1, restored(3, 1, &[]));
        raft.receive(
            Time(5),
            ServerId(2),
            Message::Heartbeat { term: 1, round: 1, commit: 1, log_time: LogTime(0), health: Default::default() },
        );
        raft.take_effects();
        let ask = Message::PreVote { campaign_term: 2, last: Position { term: 0, index: 1 } };
        raft.receive(Time(5) + silence, ServerId(3), ask);
        let reply = Message::PreVoteReply { term: 1, campaign_term: 2, granted };
        assert_eq!(sent(&mut raft), [(3, reply)], "after {silence:?}");
    }
}

#[test]
fn a_new_term_forgets_the_leader_and_its_acknowledgements() {
    let mut cluster = Cluster::elected(3);
    let now = cluster.now;
    cluster.node(2).is_disk_stuck = true;
    cluster.propose(1, b"not acknowledged by 2");
    assert!(cluster.nodes[&2].raft.is_leader_alive(now));

    // Server 3 campaigns at the leader's request and then dies.
    let last = Position { term: 1, index: 9 };
    cluster.deliver(3, 2, Message::Vote { term: 2, last, is_transfer: true });
    assert!(!cluster.raft(2).is_leader_alive(now), "server 2 has not heard from a leader in term 2");

    cluster.isolate(3);
    cluster.execute_effects(2);
    cluster.node(2).is_disk_stuck = false;
    cluster.execute_effects(2);
    let sent: Vec<_> = cluster.wire.drain(..).filter(|(from, ..)| *from == 2).map(|(_, _, message)| message).collect();
    assert_eq!(
        sent,
        [Message::VoteReply { term: 2, granted: true, clock: WallTime::UNKNOWN }],
        "the acknowledgment to the leader of term 1 is dropped"
    );
}

fn hears_2_where_1_leads(id: u64) {
    Cluster::elected(3).deliver(
        2,
        id,
        Message::Heartbeat { term: 1, round: 1, commit: 1, log_time: LogTime(0), health: Default::default() },
    );
}

#[test]
#[should_panic(expected = "two leaders in term 1: 1 and 2")]
fn a_leader_panics_on_a_second_leader_in_its_term() {
    hears_2_where_1_leads(1);
}

#[test]
#[should_panic(expected = "two leaders in term 1: 1 and 2")]
fn a_follower_panics_on_a_second_leader_in_its_term() {
    hears_2_where_1_leads(3);
}

#[test]
fn a_reconnected_peer_is_asked_only_for_a_missing_vote() {
    let mut raft = start(1, restored(5, 0, &[]));
    let now = raft.deadline();
    raft.tick(now);
    sent(&mut raft);

    raft.receive(now, ServerId(2), Message::PreVoteReply { term: 0, campaign_term: 1, granted: true });
    for (peer, is_asked) in [(2, false), (3, true)] {
        raft.peer_reconnected(now, ServerId(peer));
        let asked = sent(&mut raft);
        assert!(matches!(asked[..], [(to, Message::PreVote { .. })] if to == peer) == is_asked, "{asked:?}");
    }

    raft.receive(now, ServerId(3), Message::PreVoteReply { term: 0, campaign_term: 1, granted: true });
    assert_eq!(raft.role(), Role::Candidate);
    let write_ids: Vec<_> = (raft.take_effects().into_iter())
        .filter_map(|effect| if let Effect::Persist { write_id, .. } = effect { Some(write_id) } else { None })
        .collect();
    raft.persisted(now, *write_ids.last().expect("its own vote"));
    sent(&mut raft);

    raft.receive(now, ServerId(2), Message::VoteReply { term: 1, granted: true, clock: WallTime::UNKNOWN });
    for (peer, is_asked) in [(2, false), (3, true)] {
        raft.peer_reconnected(now, ServerId(peer));
        let asked = sent(&mut raft);
        assert!(matches!(asked[..], [(to, Message::Vote { .. })] if to == peer) == is_asked, "{asked:?}");
    }
}

#[test]
fn a_candidate_resends_its_request_after_a_reconnect() {
    let mut cluster = Cluster::new(3);
    cluster.isolate(1);
    let now = cluster.now;
    cluster.campaign(1);
    cluster.settle();
    assert_eq!(cluster.raft(1).role(), Role::PreCandidate);
    cluster.heal();
    cluster.raft(1).peer_reconnected(now, ServerId(2));
    cluster.settle();
    assert_eq!(cluster.leader(), Some(1), "it did not wait for another election timeout");
}

#[test]
fn followers_replace_a_dead_leader_immediately() {
    let mut cluster = Cluster::elected(3);
    cluster.propose(1, b"before");
    cluster.isolate(1);
    for id in [2, 3] {
        assert!(cluster.report_death(id, 1));
        assert_eq!(cluster.raft(id).leader(), None);
    }
    // The first to campaign wins, because the other no longer considers the old leader alive.
    cluster.pass(15);
    assert!(matches!(cluster.leaders.values().next_back(), Some(2 | 3)), "{:?}", cluster.leaders);
}

#[test]
fn a_false_report_on_one_server_does_not_depose_the_leader() {
    let mut cluster = Cluster::elected(3);
    cluster.propose(1, b"before");
    cluster.pass(100);
    let term = cluster.raft(1).hard_state().term;

    // Only the link between the leader and server 3 is cut.
    cluster.cut.extend([(1, 3), (3, 1)]);
    assert!(cluster.report_death(3, 1));
    cluster.pass(200);
    assert_eq!(cluster.leader(), Some(1));
    assert_eq!([1, 2, 3].map(|id| cluster.raft(id).hard_state().term), [term; 3]);
}

#[test]
fn only_the_leader_is_suspected_and_only_once_per_term() {
    let mut cluster = Cluster::elected(3);
    cluster.pass(100);
    assert!(!cluster.report_death(3, 2), "server 2 is not the leader");
    assert!(!cluster.report_death(1, 2), "server 1 is the leader itself");
    assert!(cluster.report_death(3, 1));

    // Server 3 hears from the leader again and resumes following it.
    cluster.pass(100);
    assert_eq!(cluster.raft(3).leader(), Some(ServerId(1)));
    assert!(!cluster.report_death(3, 1));

    let term = cluster.raft(1).hard_state().term;
    cluster.deliver(2, 3, Message::PreVote { campaign_term: term + 1, last: Position { term: 9, index: 99 } });
    let refused =
        sent(cluster.raft(3)).iter().any(|it| matches!(it, (_, Message::PreVoteReply { granted: false, .. })));
    assert!(refused, "a server that hears from the leader rejects votes again");
}

/// Server 3 lacks an entry and cannot win. Server 2 can, but campaigns while server 3 still follows the dead leader.
#[test]
fn followers_that_detect_a_dead_leader_at_different_times_elect_quickly() {
    let mut cluster = Cluster::elected(3);
    cluster.cut.insert((1, 3));
    cluster.propose(1, b"server 3 lacks it");
    cluster.isolate(1);

    assert!(cluster.report_death(2, 1));
    let early = cluster.raft(2).deadline();
    cluster.now = early;
    cluster.raft(2).tick(early);
    cluster.settle();
    assert_eq!(cluster.raft(2).role(), Role::PreCandidate, "server 3 still considers the leader alive");

    assert!(cluster.report_death(3, 1));
    cluster.pass(50);
    assert_eq!(cluster.leader(), Some(2));
}

#[test]
fn a_wrong_suspicion_ends_when_the_leader_is_heard() {
    let mut cluster = Cluster::elected(3);
    assert!(cluster.report_death(2, 1));
    cluster.pass(1_000);
    assert_eq!((cluster.leader(), cluster.raft(2).leader()), (Some(1), Some(ServerId(1))));
    let (now, timeout) = (cluster.now, Options::default().election_timeout);
    let deadline = cluster.raft(2).deadline();
    assert!(deadline.since(now) > timeout / 2, "it waits as long as any follower");
}
