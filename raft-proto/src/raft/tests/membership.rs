//! Membership changes (§6; dissertation chapter 4).

use super::*;
use crate::raft::{ChangeEnd, ChangeRefusal};
use crate::types::GroupSettings;

impl Cluster {
    /// Starts a server that has entry 1 but is not yet a member.
    fn start_joiner(&mut self, id: u64, voters: u64) {
        self.nodes.insert(id, Node::new(id, restored(voters, 0, &[]), 100 + id, self.now));
    }

    /// Starts a server, and has server 1 add it as a learner to a group that began with three voters.
    fn add_learner(&mut self, id: u64) {
        self.start_joiner(id, 3);
        self.change(1, &[add(id, MemberRole::Learner)]).expect("a valid change");
    }

    pub(super) fn change(&mut self, id: u64, changes: &[MemberChange]) -> Result<(), ChangeRefusal> {
        self.change_within(id, changes, 60_000)
    }

    fn change_within(&mut self, id: u64, changes: &[MemberChange], milliseconds: u64) -> Result<(), ChangeRefusal> {
        let begun = self.begin_change(id, changes, milliseconds);
        self.settle();
        begun
    }

    /// Starts a change without delivering any messages.
    pub(super) fn begin_change(
        &mut self,
        id: u64,
        changes: &[MemberChange],
        milliseconds: u64,
    ) -> Result<(), ChangeRefusal> {
        let (now, abort_after) = (self.now, Duration::from_millis(milliseconds));
        let is_witness = |id| self.nodes.get(&id).is_some_and(|node| node.raft.is_witness());
        let directory = |id| Directory { identity: Identity([id as u8; 16]), name: None, is_witness: is_witness(id) };
        let directories = (1..=20).map(|id| (ServerId(id), directory(id))).collect();
        self.raft(id).change_members(now, changes, &directories, abort_after)
    }

    /// Begins a change, and stops as soon as server `id` has appended the joint configuration. Returns its index.
    fn change_until_joint(&mut self, id: u64, changes: &[MemberChange]) -> Index {
        self.begin_change(id, changes, 60_000).expect("a valid change");
        self.execute_effects(id);
        while !self.nodes[&id].raft.configuration().is_joint() {
            let (from, to, message) = self.wire.pop_front().expect("one exchange of messages is enough");
            self.deliver(from, to, message);
            if !self.nodes[&id].raft.configuration().is_joint() {
                self.execute_effects(to);
            }
        }
        self.wire.clear();
        self.nodes[&id].raft.configuration_at(Index::MAX).0
    }

    /// The results of the changes that this server completed as leader.
    pub(super) fn ends(&self, id: u64) -> Vec<ChangeEnd> {
        let end = |effect: &Effect| match effect {
            Effect::ChangeEnded { end, .. } => Some(*end),
            _ => None,
        };
        self.nodes[&id].other.iter().filter_map(end).collect()
    }

    fn voters(&self, id: u64) -> Vec<u64> {
        self.nodes[&id].raft.configuration().voters().map(|id| id.0).collect()
    }

    /// Every configuration in a server's log, in order, as `(voters, outgoing voters, members)`.
    fn configurations(&self, id: u64) -> Vec<(Vec<u64>, Vec<u64>, Vec<u64>)> {
        let ids = |ids: Vec<ServerId>| ids.into_iter().map(|id| id.0).collect();
        let entries = self.nodes[&id].log.iter().filter(|entry| entry.kind == EntryKind::Configuration);
        let read = |entry: &Entry| crate::codec::decode::<Configuration>(&entry.payload).expect("a configuration");
        let parts = |it: Configuration| {
            let members = it.members.iter().map(|member| member.id).collect();
            (ids(it.voters().collect()), ids(it.outgoing_voters), ids(members))
        };
        entries.map(read).map(parts).collect()
    }
}

#[test]
fn a_new_voter_passes_through_the_learner_and_joint_phases() {
    let mut cluster = led_by_1(3);
    cluster.start_joiner(10, 3);
    cluster.change(1, &[add(10, MemberRole::Voter)]).expect("a valid change");
    cluster.pass(1_000);
    let (all, old) = (vec![1, 2, 3, 10], vec![1, 2, 3]);
    let steps = vec![(old.clone(), vec![], all.clone()), (all.clone(), old, all.clone()), (all.clone(), vec![], all)];
    assert_eq!(cluster.configurations(10), steps);
    assert_eq!(cluster.ends(1), [ChangeEnd::Done]);
    for id in [1, 2, 3, 10] {
        assert!(cluster.raft(id).is_configuration_committed());
    }
}

#[test]
fn a_learner_is_added_by_one_entry_and_has_no_vote() {
    let mut cluster = led_by_1(3);
    cluster.add_learner(10);
    cluster.pass(300);
    assert_eq!(cluster.configurations(10), [(vec![1, 2, 3], vec![], vec![1, 2, 3, 10])]);
    cluster.isolate(2);
    cluster.isolate(3);
    let commit = cluster.raft(1).commit_index();
    cluster.propose(1, b"held by one voter and a learner");
    assert_eq!(cluster.raft(1).commit_index(), commit);
    cluster.pass(2_000);
    assert!(!cluster.raft(1).is_leader(), "a learner's reply does not count toward a quorum");
}

#[test]
fn a_joint_change_needs_both_majorities() {
    let mut cluster = led_by_1(3);
    for id in [10, 11, 12] {
        cluster.add_learner(id);
        cluster.pass(100);
    }

    let mut changes: Vec<_> = [10, 11, 12].iter().map(|&id| set_role(id, MemberRole::Voter)).collect();
    changes.extend([remove(2), remove(3)]);
    let joint = cluster.change_until_joint(1, &changes);
    cluster.isolate(2);
    cluster.isolate(3);
    cluster.pass(250);
    assert_eq!(cluster.terms(12).len() as Index, joint, "all new voters have it");
    assert!(cluster.raft(1).commit_index() < joint, "of the old voters, only the leader has it");

    cluster.heal();
    cluster.pass(2_000);
    let leader = cluster.leader().expect("a leader");
    assert_eq!(cluster.voters(leader), [1, 10, 11, 12]);
}

#[test]
fn a_removed_leader_steps_down_once_that_is_committed() {
    let mut cluster = led_by_1(3);
    cluster.change(1, &[remove(1)]).expect("a valid change");
    cluster.pass(100);
    assert_eq!(cluster.ends(1), [ChangeEnd::Done]);
    assert!(!cluster.raft(1).is_leader());
    let leader = cluster.leader().expect("another server takes over without waiting for a timeout");
    assert_ne!(leader, 1);
    assert_eq!(cluster.voters(leader), [2, 3]);
    cluster.propose(leader, b"two are enough");
    assert_eq!(cluster.raft(leader).commit_index(), cluster.raft(leader).last().index);
    cluster.pass(3_000);
    assert_eq!(cluster.raft(1).role(), Role::Follower, "it does not campaign");
}

#[test]
fn a_removed_leader_hands_over_even_with_entries_in_flight() {
    let mut cluster = led_by_1(3);
    let set_disks = |cluster: &mut Cluster, is_disk_stuck| {
        for id in [2, 3] {
            cluster.node(id).is_disk_stuck = is_disk_stuck;
        }
    };

    set_disks(&mut cluster, true);
    cluster.change(1, &[remove(1)]).expect("a valid change");
    while cluster.raft(1).is_leader() {
        // The followers' disks complete one write at a time, so another write is always pending.
        cluster.propose(1, b"on its way");
        cluster.pass(5);
        let now = cluster.now;
        for id in [2, 3] {
            cluster.node(id).complete_write(now);
        }
        cluster.settle();
    }

    set_disks(&mut cluster, false);
    cluster.settle();
    assert!(cluster.leader().is_some(), "without a timeout");
}

#[test]
fn a_leader_that_is_being_removed_does_not_count_itself() {
    let mut cluster = led_by_1(3);
    let joint = cluster.change_until_joint(1, &[remove(1)]);
    // Servers 1 and 2 have the joint entry: two of the three old voters, but only one of the two new ones.
    cluster.isolate(3);
    cluster.pass(250);
    assert_eq!(cluster.terms(2).len() as Index, joint);
    assert!(cluster.raft(1).commit_index() < joint);
    cluster.heal();
    cluster.pass(1_500);
    let leader = cluster.leader().expect("a leader");
    assert_eq!(cluster.voters(leader), [2, 3]);
}

#[test]
fn a_server_campaigns_until_its_removal_is_committed() {
    let mut cluster = led_by_1(2);
    cluster.change_until_joint(1, &[remove(1)]);

    // Server 2 receives the joint entry, but not the one that removes server 1.
    while cluster.raft(1).configuration().member(ServerId(1)).is_some() {
        cluster.execute_effects(1);
        let Some((from, to, message)) = cluster.wire.pop_front() else { break };
        cluster.deliver(from, to, message);
        if to != 1 {
            cluster.execute_effects(to);
        }
    }

    cluster.isolate(1);
    cluster.wire.clear();
    cluster.execute_effects(1);
    assert!(
        cluster.terms(1).len() > cluster.terms(2).len(),
        "server 2 is the only voter, but lacks the entry that says so"
    );
    cluster.pass(1_000);
    assert_eq!(cluster.leader(), None);

    cluster.heal();
    cluster.pass(2_000);
    assert_eq!(cluster.leader(), Some(2));
    assert_eq!(cluster.voters(2), [2]);
    assert!(cluster.raft(2).is_configuration_committed());
}

#[test]
fn a_change_waits_until_the_leader_has_committed_in_its_term() {
    let mut cluster = led_by_1(3);
    cluster.isolate(1);
    let now = cluster.now;
    cluster.raft(1).become_follower(now, 7, None);
    cluster.campaign(1);
    cluster.heal();
    cluster.raft(2).leader_heard_at = None;
    cluster.raft(3).leader_heard_at = None;

    // Server 1 is elected, and isolated before its no-op is committed.
    while !cluster.raft(1).is_leader() {
        cluster.execute_effects(1);
        cluster.execute_effects(2);
        cluster.deliver_next();
    }

    cluster.isolate(1);
    cluster.wire.clear();
    assert!(cluster.raft(1).is_leader());
    assert_eq!(cluster.change(1, &[remove(3)]), Err(ChangeRefusal::NotReady));
    assert_eq!(cluster.change(2, &[remove(3)]), Err(ChangeRefusal::NotLeader));

    cluster.heal();
    cluster.pass(700);
    assert_eq!(cluster.leader(), Some(1));
    assert_eq!(cluster.change(1, &[remove(3)]), Ok(()));
}

#[test]
fn there_is_one_change_at_a_time() {
    let mut cluster = led_by_1(3);
    cluster.change(1, &[add(10, MemberRole::Voter)]).expect("a valid change");
    cluster.pass(200);
    assert_eq!(
        cluster.change(1, &[remove(3)]),
        Err(ChangeRefusal::InProgress),
        "server 10 does not exist, so it does not catch up"
    );
    assert!(cluster.raft(1).followers().any(|follower| follower == (ServerId(10), 0)));
}

#[test]
fn a_learner_is_promoted_once_it_is_caught_up_and_responsive() {
    let mut cluster = led_by_1(3);
    cluster.add_learner(10);
    cluster.pass(300);
    let last = cluster.propose(1, b"server 10 has it");
    assert!(cluster.raft(1).followers().any(|follower| follower == (ServerId(10), last)));

    // Server 10 answers heartbeats, but its disk is stuck.
    cluster.node(10).is_disk_stuck = true;
    cluster.propose(1, b"server 10 lacks it");
    cluster.pass(300);
    cluster.change(1, &[set_role(10, MemberRole::Voter)]).expect("a valid change");
    cluster.pass(1_000);
    assert_eq!((cluster.voters(1), cluster.raft(1).configuration().is_joint()), (vec![1, 2, 3], false));
    assert!(cluster.raft(1).followers().any(|follower| follower == (ServerId(10), last)));

    // Server 10 has the whole log, but has been silent for exactly an election timeout, or slightly less.
    cluster.isolate(10);
    cluster.node(10).is_disk_stuck = false;
    let (now, timeout) = (cluster.now, Options::default().election_timeout);
    for (silence, is_joint) in [(timeout, false), (timeout - Duration::from_nanos(1), true)] {
        let raft = cluster.raft(1);
        let last = raft.last().index;
        let (leader, replica) = raft.leading().expect("is the leader");
        let peer = leader.peers.get_mut(&ServerId(10)).expect("a peer");
        peer.matched = last;
        peer.heard_at = Time(now.0 - silence.as_nanos() as u64);
        leader.advance_change(replica, now).expect("it still leads");
        assert_eq!(raft.configuration().is_joint(), is_joint, "after {silence:?}");
    }
}

#[test]
fn a_change_is_rejected_during_another_change_or_a_transfer() {
    let mut cluster = led_by_1(3);
    let set = |priority| [MemberChange::SetPriority { id: ServerId(2), priority: Priority(priority) }];
    assert_eq!(cluster.begin_change(1, &set(5), 1_000), Ok(()));
    assert_eq!(cluster.begin_change(1, &set(6), 1_000), Err(ChangeRefusal::InProgress), "not committed");
    cluster.settle();
    cluster.isolate(3);
    cluster.transfer(1, Some(3), Duration::from_secs(1)).expect("a voter");
    assert_eq!(cluster.change(1, &set(6)), Err(ChangeRefusal::InProgress), "a leadership transfer is in progress");
    cluster.pass(1_500);
    assert_eq!(cluster.change(1, &set(6)), Ok(()));
}

#[test]
fn invalid_changes_are_rejected() {
    let mut cluster = led_by_1(3);
    let mut refusal = |changes: &[MemberChange]| match cluster.change(1, changes) {
        Err(ChangeRefusal::Invalid(reason)) => reason,
        other => panic!("{changes:?}: {other:?}"),
    };
    assert!(refusal(&[add(3, MemberRole::Voter)]).contains("already a member"));
    assert!(refusal(&[add(10, MemberRole::Voter), add(10, MemberRole::Learner)]).contains("already a member"));
    assert!(refusal(&[remove(3), add(3, MemberRole::Voter)]).contains("in the same change"));
    assert!(refusal(&[add(30, MemberRole::Voter)]).contains("handshake"));
    assert!(refusal(&[remove(4)]).contains("not a member"));
    assert!(refusal(&[remove(1), remove(2), remove(3)]).contains("no voter"));
    assert!(refusal(&[]).contains("nothing would change"));
    assert_eq!(cluster.configurations(1), []);
}

#[test]
fn invalid_changes_are_rejected_before_any_handshake() {
    let mut cluster = led_by_1(3);
    let now = cluster.now;
    let raft = &cluster.raft(1);
    assert_eq!(raft.check_change(now, &[add(10, MemberRole::Voter)]), Ok(()));
    for changes in [vec![add(3, MemberRole::Voter)], vec![remove(7)], vec![remove(1), remove(2), remove(3)]] {
        assert!(matches!(raft.check_change(now, &changes), Err(ChangeRefusal::Invalid(_))), "{changes:?}");
    }
    assert_eq!(cluster.raft(2).check_change(now, &[remove(3)]), Err(ChangeRefusal::NotLeader));
}

#[test]
fn unusable_session_settings_are_rejected() {
    let mut cluster = led_by_1(1);
    let usual = GroupSettings::default();
    let short = GroupSettings { session_expiry: Duration::from_millis(99), ..usual.clone() };
    let none = GroupSettings { max_sessions: 0, ..usual.clone() };
    for settings in [short, none] {
        let refused = cluster.change(1, &[MemberChange::SetSettings(settings)]);
        assert!(matches!(&refused, Err(ChangeRefusal::Invalid(reason)) if reason.contains("session")), "{refused:?}");
    }
    let few = GroupSettings { session_expiry: Duration::from_millis(100), max_sessions: 1, ..usual };
    assert_eq!(cluster.change(1, &[MemberChange::SetSettings(few)]), Ok(()));
}

#[test]
fn a_removed_server_cannot_return_in_format_2() {
    let mut cluster = led_by_1(3);
    cluster.add_learner(10);
    cluster.pass(100);
    cluster.change(1, &[remove(10)]).expect("a valid change");
    cluster.pass(100);
    let again = cluster.change(1, &[add(10, MemberRole::Learner)]);
    assert!(matches!(again, Err(ChangeRefusal::Invalid(reason)) if reason.contains("raftctl upgrade")));
}

#[test]
fn a_stuck_change_is_aborted_by_log_time() {
    let mut cluster = led_by_1(3);
    cluster.change_within(1, &[add(10, MemberRole::Voter), remove(3)], 1_000).expect("a valid change");
    cluster.pass(500);
    assert_eq!(cluster.ends(1), []);
    cluster.pass(1_000);
    assert_eq!(cluster.ends(1), [ChangeEnd::DeadlineExceeded]);
    assert_eq!(cluster.configurations(1).last(), Some(&(vec![1, 2, 3], vec![], vec![1, 2, 3])));
    assert_eq!(cluster.change(1, &[remove(3)]), Ok(()), "the next change may begin");
}

#[test]
fn the_next_leader_continues_a_change_until_its_deadline() {
    let mut cluster = led_by_1(3);
    cluster.change_within(1, &[add(10, MemberRole::Voter)], 2_000).expect("a valid change");
    cluster.pass(200);
    cluster.isolate(1);
    cluster.elect(2);
    cluster.pass(500);
    assert!(cluster.raft(2).configuration().change.is_some());
    cluster.pass(3_000);
    assert_eq!(cluster.ends(2), [ChangeEnd::DeadlineExceeded]);

    let mut cluster = led_by_1(3);
    cluster.change(1, &[add(10, MemberRole::Voter)]).expect("a valid change");
    cluster.pass(200);
    cluster.isolate(1);
    cluster.elect(2);
    cluster.start_joiner(10, 3);
    cluster.pass(1_000);
    assert_eq!(cluster.ends(2), [ChangeEnd::Done]);
    assert_eq!(cluster.voters(2), [1, 2, 3, 10]);
}

#[test]
fn a_change_can_be_cancelled_until_its_joint_phase() {
    let mut cluster = led_by_1(3);
    let now = cluster.now;
    assert_eq!(cluster.raft(1).cancel_change(now), Err(ChangeRefusal::NothingToCancel));
    cluster.change(1, &[add(10, MemberRole::Voter)]).expect("a valid change");
    cluster.pass(100);
    let now = cluster.now;
    assert_eq!(cluster.raft(1).cancel_change(now), Ok(()));
    cluster.pass(100);
    assert_eq!(cluster.ends(1), [ChangeEnd::Cancelled]);
    assert_eq!(cluster.raft(1).configuration().member(ServerId(10)), None);

    cluster.change_until_joint(1, &[remove(3)]);
    let now = cluster.now;
    assert_eq!(cluster.raft(1).cancel_change(now), Err(ChangeRefusal::TooLate));
    cluster.pass(500);
    assert_eq!(cluster.ends(1), [ChangeEnd::Cancelled, ChangeEnd::Done]);
}

#[test]
fn a_joint_change_outlives_its_deadline_and_its_leader() {
    let mut cluster = led_by_1(3);
    cluster.add_learner(10);
    cluster.pass(300);
    let joint = cluster.change_until_joint(1, &[set_role(10, MemberRole::Voter)]);

    // All servers receive the joint entry, but their acknowledgments are lost.
    cluster.cut.extend([(2, 1), (3, 1), (10, 1)]);
    cluster.pass(20);
    assert_eq!(cluster.terms(10).len() as Index, joint);
    assert!(cluster.raft(1).commit_index() < joint);

    cluster.isolate(1);
    cluster.pass(70_000);
    let leader = cluster.leader().expect("the other three are a majority of the old voters and of the new");
    assert_ne!(leader, 1);
    assert_eq!(cluster.ends(leader), [ChangeEnd::Done]);
    assert_eq!(cluster.voters(leader), [1, 2, 3, 10]);
}

#[test]
fn a_joint_change_is_not_aborted_at_its_deadline() {
    let mut cluster = led_by_1(3);
    cluster.add_learner(10);
    cluster.pass(300);
    cluster.change_until_joint(1, &[set_role(10, MemberRole::Voter)]);
    // The leader stays the same, but no other server persists the joint entry before the deadline.
    for (is_stuck, milliseconds) in [(true, 61_000), (false, 400)] {
        for id in [2, 3, 10] {
            cluster.node(id).is_disk_stuck = is_stuck;
        }
        cluster.pass(milliseconds);
    }
    assert_eq!(cluster.ends(1), [ChangeEnd::Done; 2]);
    assert_eq!(cluster.voters(1), [1, 2, 3, 10]);
}

#[test]
fn a_configuration_is_in_force_as_long_as_its_entry_exists() {
    let mut cluster = led_by_1(3);
    cluster.isolate(1);
    cluster.change(1, &[add(10, MemberRole::Learner)]).expect("a valid change");
    assert!(
        cluster.raft(1).configuration().member(ServerId(10)).is_some(),
        "the configuration is in effect although no other server has it"
    );

    cluster.elect(2);
    cluster.propose(2, b"a conflicting entry");
    cluster.heal();
    cluster.pass(400);
    assert_eq!(cluster.raft(1).configuration().member(ServerId(10)), None);
    assert_eq!(cluster.terms(1), cluster.terms(2));
}

#[test]
fn a_group_shrinks_to_one_member_and_grows_again() {
    let mut cluster = led_by_1(2);
    cluster.change(1, &[remove(2)]).expect("a valid change");
    cluster.pass(200);
    assert_eq!(cluster.voters(1), [1]);
    cluster.isolate(2);
    cluster.propose(1, b"alone");
    assert_eq!(cluster.raft(1).commit_index(), cluster.raft(1).last().index);

    cluster.start_joiner(10, 2);
    cluster.change(1, &[add(10, MemberRole::Voter)]).expect("a valid change");
    cluster.pass(300);
    assert_eq!(cluster.voters(10), [1, 10]);

    cluster.change(1, &[remove(1)]).expect("a valid change");
    cluster.pass(300);
    assert_eq!(cluster.voters(10), [10]);
    assert!(cluster.raft(10).is_leader());
}

#[test]
fn a_voter_becomes_a_learner_and_a_learner_a_voter() {
    let mut cluster = led_by_1(3);
    cluster.change(1, &[set_role(3, MemberRole::Learner)]).expect("a valid change");
    cluster.pass(200);
    assert_eq!(cluster.voters(3), [1, 2]);
    cluster.propose(1, b"all have it");
    assert_eq!(cluster.terms(3), cluster.terms(1));
    cluster.change(1, &[set_role(3, MemberRole::Voter), set_role(2, MemberRole::Learner)]).expect("a valid change");
    cluster.pass(200);
    assert_eq!(cluster.voters(2), [1, 3]);
    cluster.isolate(2);
    cluster.propose(1, b"by 1 and 3");
    assert_eq!(cluster.raft(1).commit_index(), cluster.raft(1).last().index);
}

#[test]
fn an_address_change_needs_one_entry() {
    let mut cluster = led_by_1(3);
    let moved = MemberChange::SetAddress { id: ServerId(2), address: "elsewhere:1".into() };
    cluster.change(1, std::slice::from_ref(&moved)).expect("a valid change");
    cluster.pass(50);
    assert_eq!(cluster.configurations(3).len(), 1);
    let address = cluster.raft(3).configuration().member(ServerId(2)).map(|member| member.address.clone());
    assert_eq!(address.as_deref(), Some("elsewhere:1"));
}

impl Cluster {
    /// Whether the group commits an entry that is proposed now.
    fn can_commit(&mut self) -> bool {
        let Some(leader) = self.leader() else { return false };
        let index = self.propose(leader, b"committed?");
        self.pass(300);
        self.raft(leader).commit_index() >= index
    }
}

#[test]
fn a_change_that_leaves_no_live_majority_is_rejected() {
    for change in [remove(2), set_role(2, MemberRole::Learner)] {
        let mut cluster = led_by_1(3);
        cluster.isolate(3);
        cluster.pass(1_000);
        let refusal = ChangeRefusal::NoMajority { voters: 2, silent: vec![ServerId(3)] };
        assert_eq!(cluster.change(1, &[change]), Err(refusal));
        cluster.pass(1_000);
        assert!(cluster.can_commit(), "the group still works");
        assert_eq!(cluster.change(1, &[remove(3)]), Ok(()), "the dead server can be removed");
        cluster.pass(500);
        assert_eq!(cluster.voters(1), [1, 2]);
    }
}

/// Server 3 has just died and still counts as responsive, so the change starts. It must not enter the joint phase.
#[test]
fn a_change_waits_for_a_majority_of_its_new_voters() {
    let mut cluster = led_by_1(3);
    cluster.isolate(3);
    cluster.propose(1, b"3 lacks it");
    cluster.change_within(1, &[remove(2)], 2_000).expect("server 3 answered a moment ago");
    cluster.pass(1_000);
    assert!(!cluster.raft(1).configuration().is_joint());
    assert!(cluster.can_commit());
    cluster.pass(1_500);
    assert_eq!(cluster.ends(1), [ChangeEnd::DeadlineExceeded]);
    assert_eq!(cluster.voters(1), [1, 2, 3]);
}

#[test]
fn a_leader_that_was_demoted_before_its_election_resigns() {
    for change in [set_role(2, MemberRole::Learner), remove(2)] {
        let mut cluster = led_by_1(4);
        cluster.begin_change(1, std::slice::from_ref(&change), 60_000).expect("a valid change");

        // Run until server 1 has appended the target. No other server knows yet that it is committed.
        let is_target =
            |raft: &Raft| raft.configuration().change.is_none() && !raft.configuration().is_voter(ServerId(2));
        cluster.execute_effects(1);
        while !is_target(&cluster.nodes[&1].raft) {
            cluster.deliver_next();
        }

        // All others receive the entry, but their acknowledgments are lost.
        cluster.cut.extend([(2, 1), (3, 1), (4, 1)]);
        cluster.settle();
        assert!((2..=4).all(|id| is_target(&cluster.nodes[&id].raft)));

        cluster.isolate(1);
        for id in 2..=4 {
            cluster.raft(id).leader_heard_at = None;
        }
        cluster.campaign(2);
        cluster.settle();
        assert!(cluster.leaders.values().any(|&leader| leader == 2), "servers 3 and 4 voted for it");

        cluster.pass(3_000);
        assert!(cluster.raft(3).is_configuration_committed());
        assert_ne!(cluster.leader(), Some(2), "{change:?}");
    }
}
