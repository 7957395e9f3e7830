//! Witnesses (dissertation §11.7.2): what they are sent, where their logs begin, and how they pass entries on.

use super::*;
use crate::raft::{ChangeEnd, ChangeRefusal, FOR_REPAIR, Offer};
use crate::types::{GroupSettings, Priority};

impl Cluster {
    /// Starts a server that has entry 1 of a group with this first configuration.
    fn start_in(&mut self, id: u64, first: Configuration, is_witness: bool) {
        let restored = Restored { configurations: vec![(1, first)], ..restored(1, 0, &[]) };
        let mut node = Node::new(id, restored, 100 + id, self.now);
        node.raft.replica.options.is_witness = is_witness;
        self.nodes.insert(id, node);
    }

    /// The index after which a server's log starts.
    fn log_start(&self, id: u64) -> Index {
        self.nodes[&id].raft.compacted_index()
    }

    fn last_index(&self, id: u64) -> Index {
        self.nodes[&id].raft.last().index
    }

    /// Proposes an entry on the leader every 5 ms. Returns the maximum length of the witness's log during that time.
    fn write_for(&mut self, milliseconds: u64, witness: u64) -> usize {
        let write = |_| {
            self.propose(1, b"");
            self.pass(5);
            self.nodes[&witness].log.len()
        };
        (0..milliseconds / 5).map(write).max().unwrap_or_default()
    }
}

/// A group whose last voter is a witness on standby. Server 1 leads.
fn with_witness(voters: u64) -> Cluster {
    let mut cluster = Cluster::default();
    for id in 1..=voters {
        cluster.start_in(id, with_witnesses(voters, &[voters]), id == voters);
    }
    cluster.elect(1);
    cluster.pass(1_500);
    cluster
}

/// A cluster in which server 2 is isolated and server 1 has committed an entry with the witness. Also returns that
/// entry's index.
fn in_an_outage() -> (Cluster, Index) {
    let mut cluster = with_witness(3);
    cluster.isolate(2);
    let index = cluster.propose(1, b"only at 1 and 3");
    cluster.pass(55);
    assert_eq!(cluster.raft(1).commit_index(), index, "after half a heartbeat interval");
    (cluster, index)
}

#[test]
fn a_witness_receives_no_entries_while_the_full_voters_keep_up() {
    let mut cluster = with_witness(3);
    assert_eq!(cluster.write_for(2_000, 3), 0);
    assert!(cluster.last_index(1) - cluster.log_start(3) <= 40, "its log start is at most two heartbeats old");
    cluster.pass(200);
    assert_eq!(cluster.log_start(3), cluster.last_index(1));
    assert!(cluster.raft(1).is_caught_up(ServerId(3)) && cluster.nodes[&3].applied.is_empty());
}

#[test]
fn a_witness_keeps_every_entry_that_a_full_voter_lacks() {
    let (mut cluster, index) = in_an_outage();
    cluster.write_for(3_000, 3);
    assert_eq!((cluster.log_start(3), cluster.last_index(3)), (index - 1, cluster.last_index(1)));
    assert_eq!(cluster.raft(1).commit_index(), cluster.last_index(1));
    cluster.heal();
    cluster.write_for(3_000, 3);
    assert_eq!(cluster.write_for(500, 3), 0, "the witness has freed its entries and is back on standby");
}

#[test]
fn a_log_start_waits_for_the_disk_of_the_leader() {
    let mut cluster = with_witness(3);
    cluster.node(1).is_disk_stuck = true;
    let index = cluster.propose(1, b"");
    cluster.pass(500);
    assert_eq!((cluster.raft(1).commit_index(), cluster.log_start(3)), (index, index - 1));
}

#[test]
fn log_starts_do_not_pile_up_behind_the_disk_of_a_witness() {
    let mut cluster = with_witness(3);
    cluster.node(3).is_disk_stuck = true;
    cluster.write_for(10_000, 3);
    assert_eq!(cluster.nodes[&3].disk.len(), 1);

    cluster.node(3).is_disk_stuck = false;
    cluster.pass(3_000);
    assert_eq!((cluster.log_start(3), cluster.nodes[&3].disk.len()), (cluster.last_index(1), 0));
}

#[test]
fn a_witness_stays_active_while_a_full_voter_lags_intermittently() {
    let (mut cluster, _) = in_an_outage();
    cluster.heal();
    for _ in 0..20 {
        cluster.write_for(200, 3);
        cluster.node(2).is_disk_stuck = true;
        let index = cluster.propose(1, b"");
        assert_eq!(cluster.raft(1).commit_index(), index, "no commit waits for the witness to leave standby");
        cluster.pass(250);
        cluster.node(2).is_disk_stuck = false;
    }
}

#[test]
fn full_voters_that_are_always_slow_are_not_late() {
    let mut cluster = with_witness(3);
    let mut write_slowly = || {
        cluster.node(2).is_disk_stuck = true;
        cluster.propose(1, b"");
        cluster.pass(80);
        cluster.node(2).is_disk_stuck = false;
        cluster.settle();
        cluster.nodes[&3].log.len()
    };
    let held: Vec<_> = (0..40).map(|_| write_slowly()).collect();
    assert!(held[0] > 0 && held[30..] == [0; 10], "{held:?}");
}

#[test]
fn a_witness_with_the_only_copy_leads_until_a_full_voter_has_it() {
    let (mut cluster, index) = in_an_outage();
    cluster.heal();
    cluster.isolate(1);
    let term = cluster.raft(1).hard_state().term;
    cluster.pass(700);
    assert_eq!((cluster.leaders[&(term + 1)], cluster.leader()), (3, Some(2)), "it did not wait for its own timer");
    assert!(cluster.nodes[&2].applied.iter().any(|entry| entry.index == index && entry.payload == "only at 1 and 3"));
    let next = cluster.propose(2, b"");
    assert_eq!(
        cluster.raft(2).commit_index(),
        next,
        "a leader that needed the witness's vote activates it immediately"
    );
}

/// A server that cannot campaign may instead ask whether it was removed, using a pre-vote for an empty log. Two such
/// witnesses must not keep triggering each other's questions.
#[test]
fn a_witness_that_cannot_campaign_is_not_hurried_by_an_older_log() {
    for may_campaign in [true, false] {
        let mut cluster = with_witness(3);
        cluster.isolate(3);
        cluster.pass(2_000);

        let now = cluster.now;
        let witness = &mut cluster.node(3).raft;
        witness.replica.is_upgrade_blocked = !may_campaign;
        witness.receive(now, ServerId(2), Message::PreVote { campaign_term: 1, last: Position::default() });
        assert_eq!(witness.election_at <= now, may_campaign);
    }
}

#[test]
fn a_leading_witness_rejects_requests() {
    let (mut cluster, _) = in_an_outage();
    cluster.heal();
    cluster.isolate(1);
    cluster.node(2).raft.replica.has_capacity = false;
    cluster.elect(3);
    assert_eq!(cluster.try_propose(3, b""), Err(Refusal::Transferring));
    assert_eq!(cluster.raft(3).read(1), Err(Refusal::Transferring));
    assert_eq!(cluster.change(3, &[remove(3)]), Err(ChangeRefusal::NotReady));
}

#[test]
fn a_witness_does_not_vote_for_a_log_that_ends_before_its_log_start() {
    let mut cluster = with_witness(3);
    let before = cluster.raft(2).last();
    cluster.propose(1, b"");
    cluster.pass(300);
    let (term, last) = (cluster.raft(3).hard_state().term, cluster.raft(3).last());
    assert!(cluster.nodes[&3].log.is_empty() && before < last);

    for (term, last, is_granted) in [(term + 1, before, false), (term + 2, last, true)] {
        cluster.deliver(2, 3, Message::Vote { term, last, is_transfer: true });
        cluster.execute_effects(3);
        let answer = cluster.wire.pop_back();
        assert!(
            matches!(answer, Some((3, 2, Message::VoteReply { granted, .. })) if granted == is_granted),
            "{answer:?}"
        );
    }
}

#[test]
fn a_witness_does_not_campaign_while_it_hears_a_leader_or_its_promise_lasts() {
    let mut cluster = with_witness(3);
    let lease = Duration::from_millis(250);
    cluster.change(1, &[MemberChange::SetSettings(GroupSettings { lease, ..GroupSettings::default() })]).unwrap();
    cluster.pass(300);

    let pre_vote = Message::PreVote { campaign_term: cluster.raft(3).hard_state().term + 1, last: Position::default() };
    let campaigns_after = |cluster: &mut Cluster, milliseconds| {
        cluster.pass(milliseconds);
        cluster.deliver(2, 3, pre_vote.clone());
        cluster.pass(5);
        cluster.raft(3).role() != Role::Follower
    };

    assert!(!campaigns_after(&mut cluster, 0));
    cluster.isolate(3);
    cluster.report_death(3, 1);
    assert!(!campaigns_after(&mut cluster, 100));
    assert!(campaigns_after(&mut cluster, 200));
}

#[test]
fn a_witness_on_standby_confirms_reads() {
    let mut cluster = with_witness(3);
    cluster.isolate(2);
    cluster.pass(3_000);
    cluster.raft(1).read(7).expect("is the leader");
    cluster.settle();
    assert_eq!(cluster.nodes[&1].reads, [(7, Some(cluster.last_index(1)))]);
}

#[test]
fn a_delayed_log_start_does_not_remove_later_entries() {
    let (mut cluster, index) = in_an_outage();
    let term = cluster.raft(3).hard_state().term;
    for start in [index - 1, index - 2] {
        let start = Box::new(SnapshotMeta { file_bytes: 0, ..snapshots::meta(start, term) });
        cluster.deliver(1, 3, Message::LogStart { term, number: 1, start });
        cluster.execute_effects(3);
        assert_eq!((cluster.log_start(3), cluster.last_index(3), cluster.nodes[&3].log.len()), (index - 1, index, 1));
    }
}

#[test]
fn a_snapshot_shortens_the_log_of_a_witness_and_keeps_its_end() {
    let (mut cluster, index) = in_an_outage();
    cluster.write_for(100, 3);
    let (now, term, last) = (cluster.now, cluster.raft(3).hard_state().term, cluster.raft(3).last());
    let meta = snapshots::meta(index + 5, term);
    assert_eq!(cluster.raft(3).snapshot_offered(now, ServerId(1), term, FOR_REPAIR, meta.position), Offer::Wanted);
    assert!(cluster.raft(3).install_snapshot(now, ServerId(1), term, FOR_REPAIR, meta));
    assert_eq!((cluster.log_start(3), cluster.raft(3).last()), (index + 5, last));
}

#[test]
fn leadership_never_goes_to_a_witness() {
    let mut cluster = with_witness(3);
    cluster.change(1, &[MemberChange::SetPriority { id: ServerId(3), priority: Priority(200) }]).unwrap();
    let second = Duration::from_secs(1);
    assert_eq!(cluster.transfer(1, Some(3), second), Err(TransferRefusal::Witness(ServerId(3))));
    assert_eq!(cluster.transfer(1, None, second), Ok(ServerId(2)));
}

#[test]
fn four_full_voters_need_the_witness_when_a_site_is_lost() {
    let mut cluster = with_witness(5);
    cluster.isolate(4);
    assert_eq!(cluster.write_for(2_000, 5), 0, "three full voters are a quorum");
    cluster.isolate(3);
    cluster.write_for(1_000, 5);
    assert_eq!(cluster.raft(1).commit_index(), cluster.last_index(1));
    assert!(cluster.log_start(5) <= cluster.last_index(3));
}

#[test]
fn full_voters_must_stay_the_majority() {
    let mut cluster = with_witness(3);
    cluster.start_in(4, with_witnesses(3, &[3]), true);
    for change in [remove(2), set_role(2, MemberRole::Learner), add(4, MemberRole::Voter)] {
        let refusal = cluster.change(1, &[change]).expect_err("too many witnesses");
        assert!(refusal.to_string().contains("full servers must be the majority"), "{refusal}");
    }
    cluster.change(1, &[remove(3), add(4, MemberRole::Voter)]).expect("replacing one witness with another is valid");
    cluster.pass(1_500);
    assert!(matches!(cluster.ends(1)[..], [ChangeEnd::Done]));
    assert_eq!(cluster.write_for(200, 4), 0);
}

/// Voters 1, 2 and 3 out of five have an entry that the witness has dropped. If 2 and 3 were removed, server 4 and the
/// witness would form a quorum in which no server has the entry.
#[test]
fn a_change_waits_until_the_new_full_voters_have_what_the_witness_has_dropped() {
    let mut cluster = with_witness(5);
    cluster.isolate(4);
    cluster.write_for(500, 5);
    assert!(cluster.log_start(5) > cluster.last_index(4));
    cluster.change(1, &[remove(2), remove(3)]).expect("a valid change");
    cluster.pass(3_000);
    assert!(cluster.ends(1).is_empty() && !cluster.raft(1).configuration().is_joint());
    cluster.heal();
    cluster.pass(3_000);
    assert!(matches!(cluster.ends(1)[..], [ChangeEnd::Done]));
}

#[test]
fn a_leading_witness_probes_again_when_it_cannot_send_a_snapshot() {
    let (mut cluster, _) = in_an_outage();
    cluster.heal();
    cluster.isolate(1);
    let now = cluster.now;
    cluster.node(2).raft.replica.delivered = 1;
    cluster.raft(2).note_damage(now, [2].into());
    cluster.elect(3);
    assert!(cluster.raft(3).is_sending_snapshot(ServerId(2)), "server 2 acknowledges only up to its corrupted entry");
    cluster.raft(2).note_damage(now, BTreeSet::new());
    cluster.raft(3).snapshot_ended(now, ServerId(2));
    cluster.pass(200);
    assert_eq!(cluster.leader(), Some(2));
}

#[test]
fn a_witness_without_a_snapshot_hands_over_to_one_with_a_longer_log() {
    let mut cluster = Cluster::default();
    for id in 1..=5 {
        cluster.start_in(id, with_witnesses(5, &[4, 5]), id >= 4);
    }
    cluster.elect(1);
    cluster.pass(1_500);
    cluster.isolate(2);
    cluster.isolate(3);
    cluster.write_for(200, 4);

    let (now, term, index) = (cluster.now, cluster.raft(4).hard_state().term, cluster.raft(4).commit_index());
    let configuration = Box::new(with_witnesses(5, &[4, 5]));
    let meta = SnapshotMeta { configuration, ..snapshots::meta(index, term) };
    assert!(cluster.raft(4).install_snapshot(now, ServerId(1), term, FOR_REPAIR, meta));
    cluster.execute_effects(4);

    cluster.heal();
    cluster.isolate(1);
    cluster.elect(4);
    let mut leaders = BTreeSet::new();
    for _ in 0..100 {
        let now = cluster.now;
        cluster.raft(4).note_no_snapshot(now);
        cluster.pass(50);
        leaders.extend((2..=4).filter(|&id| cluster.raft(id).leadership().is_some()));
    }

    assert!(leaders.contains(&4) && (leaders.contains(&2) || leaders.contains(&3)), "{leaders:?}");
}
