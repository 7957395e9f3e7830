//! Lease reads (dissertation §6.4.1): what a promise forbids, and when a leader may rely on it.

use super::*;
use crate::raft::ChangeRefusal;
use crate::types::GroupSettings;

const LEASE: Duration = Duration::from_millis(200);

/// Three voters with leases. Server 1 leads, and both followers have promised.
fn with_leases() -> Cluster {
    let mut cluster = led_by_1(3);
    set_lease(&mut cluster, LEASE).expect("a valid change");
    cluster.pass(300);
    cluster
}

fn set_lease(cluster: &mut Cluster, lease: Duration) -> Result<(), ChangeRefusal> {
    cluster.change(1, &[MemberChange::SetSettings(GroupSettings { lease, ..GroupSettings::default() })])
}

impl Cluster {
    fn read_by_lease(&mut self, id: u64) -> Option<Index> {
        let now = self.now;
        self.raft(id).read_by_lease(now)
    }
}

#[test]
fn a_leader_reads_without_a_round_while_a_quorum_has_promised() {
    let mut cluster = with_leases();
    let commit = cluster.raft(1).commit_index();
    assert_eq!(cluster.read_by_lease(1), Some(commit));
    assert_eq!(cluster.read_by_lease(2), None, "server 2 is not the leader");
    cluster.isolate(1);
    // Heartbeats are sent every 100 ms, so the last promise is at most that old.
    cluster.pass(75);
    assert_eq!(cluster.read_by_lease(1), Some(commit));
    cluster.pass(110);
    assert_eq!(cluster.read_by_lease(1), None, "the lease expires 90% of its duration after the round was sent");
}

#[test]
fn a_lease_counts_from_when_its_round_was_sent() {
    let mut cluster = with_leases();

    // The leader sends the next round. No follower has received it yet.
    let is_round = |(_, _, message): &(u64, u64, Message)| matches!(message, Message::Heartbeat { .. });
    for _ in 0..30 {
        if !cluster.wire.iter().any(is_round) {
            cluster.now = cluster.now + Duration::from_millis(5);
            let now = cluster.now;
            cluster.raft(1).tick(now);
            cluster.execute_effects(1);
        }
    }
    let sent = cluster.now;

    // The followers receive the round and reply much later.
    cluster.now = sent + Duration::from_millis(100);
    cluster.settle();

    let commit = cluster.raft(1).commit_index();
    cluster.now = sent + (LEASE * 9 / 10 - Duration::from_millis(1));
    assert_eq!(cluster.read_by_lease(1), Some(commit));
    cluster.now = sent + (LEASE * 9 / 10 + Duration::from_millis(1));
    assert_eq!(cluster.read_by_lease(1), None);
}

#[test]
fn without_the_setting_there_is_no_lease() {
    let mut cluster = led_by_1(3);
    cluster.pass(300);
    assert_eq!(cluster.read_by_lease(1), None);
}

#[test]
fn a_pause_ends_the_lease() {
    let mut cluster = with_leases();
    cluster.now = cluster.now + Duration::from_millis(200);
    assert_eq!(cluster.read_by_lease(1), None, "the lease is checked against the clock when the read arrives");
}

#[test]
fn a_promise_forbids_votes_and_campaigns() {
    let mut cluster = with_leases();
    let last = Position { term: 99, index: 99 };
    let term = cluster.raft(2).hard_state().term;

    // The leader counts as dead now, so only the promise forbids a vote.
    cluster.raft(2).leader_heard_at = None;
    cluster.deliver(3, 2, Message::PreVote { campaign_term: term + 1, last });
    cluster.deliver(3, 2, Message::Vote { term: term + 1, last, is_transfer: false });
    cluster.campaign(2);
    cluster.execute_effects(2);

    let granted = |message: &Message| {
        matches!(message, Message::PreVoteReply { granted: true, .. } | Message::VoteReply { granted: true, .. })
    };
    assert!(!cluster.wire.iter().any(|(_, _, message)| granted(message)));
    assert_eq!(cluster.raft(2).hard_state().term, term);
    assert_eq!(cluster.raft(2).role(), Role::Follower);
}

#[test]
fn no_leader_is_suspected_in_a_group_with_leases() {
    let mut cluster = with_leases();
    assert!(!cluster.report_death(2, 1));
}

#[test]
fn a_transfer_overrides_promises_and_ends_the_lease() {
    let mut cluster = with_leases();
    cluster.transfer(1, Some(3), Duration::from_millis(100)).expect("a voter");
    assert_eq!(cluster.read_by_lease(1), None, "it has told server 3 to campaign");
    cluster.settle();
    assert_eq!(cluster.leader(), Some(3));

    let mut cluster = with_leases();
    cluster.isolate(3);
    cluster.transfer(1, Some(3), Duration::from_millis(50)).expect("a voter");
    cluster.pass(400);
    assert_eq!(cluster.leader(), Some(1));
    assert_eq!(
        cluster.read_by_lease(1),
        None,
        "no more lease reads in this term, because server 3 may still receive the message and campaign"
    );
}

#[test]
fn a_promise_needs_durable_settings() {
    let mut cluster = led_by_1(3);
    for id in [2, 3] {
        cluster.node(id).is_disk_stuck = true;
    }
    set_lease(&mut cluster, LEASE).expect("a valid change");
    cluster.pass(250);
    assert_eq!(cluster.raft(2).promise, super::super::lease::Promise::default());
    assert_eq!(cluster.read_by_lease(1), None);
}

#[test]
fn a_reply_without_a_promise_does_not_renew_the_lease() {
    let mut cluster = led_by_1(5);
    for id in [4, 5] {
        cluster.node(id).is_disk_stuck = true;
    }
    set_lease(&mut cluster, LEASE).expect("a valid change");
    cluster.pass(150);
    assert!(cluster.read_by_lease(1).is_some(), "servers 2 and 3 have promised");

    // Now only servers 4 and 5 reply. They cannot promise, because the settings are not yet durable there.
    cluster.isolate(2);
    cluster.isolate(3);
    cluster.pass(300);
    assert_eq!(cluster.leader(), Some(1));
    assert_eq!(cluster.read_by_lease(1), None);
}

#[test]
fn a_restarted_server_waits_for_its_longest_lease() {
    let longest = Duration::from_secs(2);
    let restored = Restored { max_lease: longest, ..restored(3, 4, &[4]) };
    let mut raft = Raft::new(ServerId(1), Options::default(), restored, 1, Time(1_000));
    let last = Position { term: 9, index: 9 };
    raft.receive(Time(2_000), ServerId(2), Message::Vote { term: 5, last, is_transfer: false });
    assert_eq!(raft.hard_state().term, 4);

    let now = raft.deadline();
    raft.tick(now);
    assert_eq!(raft.role(), Role::Follower, "it does not campaign either");
    assert!(raft.deadline() >= Time(1_000) + longest);

    raft.receive(Time(3_000), ServerId(2), Message::Vote { term: 5, last, is_transfer: true });
    assert_eq!(
        raft.hard_state(),
        HardState { term: 5, vote: Some(ServerId(2)) },
        "a leadership transfer overrides the promise"
    );

    let end = Time(1_000) + longest;
    raft.receive(end, ServerId(3), Message::Vote { term: 6, last, is_transfer: false });
    assert_eq!(raft.hard_state(), HardState { term: 6, vote: Some(ServerId(3)) });
}

#[test]
fn a_lease_longer_than_the_election_timeout_is_rejected() {
    let mut cluster = with_leases();
    let timeout = Options::default().election_timeout;
    let refused = set_lease(&mut cluster, timeout + Duration::from_nanos(1));
    assert_eq!(set_lease(&mut cluster, timeout), Ok(()));
    assert!(matches!(refused, Err(ChangeRefusal::Invalid(reason)) if reason.contains("election timeout")));
}

/// Reads trigger thousands of rounds, and more than 64 rounds are sent before a reply arrives.
#[test]
fn a_lease_is_renewed_under_many_reads() {
    for (iterations_per_ms, one_way_ms) in [(2_u64, 5_u64), (10, 5)] {
        let mut cluster = led_by_1(3);
        let settings = GroupSettings { lease: Duration::from_millis(250), ..GroupSettings::default() };
        cluster.begin_change(1, &[MemberChange::SetSettings(settings)], 1_000).expect("a valid change");
        cluster.pass(300);

        let mut in_flight: VecDeque<(Time, (u64, u64, Message))> = VecDeque::new();
        for read in 0..1_000 * iterations_per_ms {
            cluster.now = cluster.now + Duration::from_micros(1_000 / iterations_per_ms);
            let now = cluster.now;
            if cluster.raft(1).read_by_lease(now).is_none() {
                cluster.raft(1).read(read).expect("is the leader");
            }
            // Other reads arrive only in the first 300 ms.
            if read < 300 * iterations_per_ms {
                cluster.raft(1).read(1_000_000 + read).expect("is the leader");
            }

            for id in 1..=3 {
                if now >= cluster.raft(id).deadline() {
                    cluster.raft(id).tick(now);
                }
                cluster.execute_effects(id);
            }

            let arrival = now + Duration::from_millis(one_way_ms);
            in_flight.extend(cluster.wire.drain(..).map(|message| (arrival, message)));
            while let Some((_, (from, to, message))) = in_flight.pop_front_if(|(at, _)| *at <= now) {
                cluster.deliver(from, to, message);
                cluster.execute_effects(to);
            }
        }

        assert!(cluster.read_by_lease(1).is_some(), "{iterations_per_ms} iterations per ms, {one_way_ms} ms one way");
    }
}
