//! Tests for members that are alive but slow, stalled or still loading their state.

use super::groups::led_by;
use super::quiescence::awake;
use super::*;
use crate::types::{MemberHealth, MemberRole, Priority};

/// The time that a server's disk and state machine need. The work itself is done immediately, but is reported late.
#[derive(Clone, Copy, Default)]
pub(super) struct Delays {
    pub(super) write_ms: u64,
    /// A write also takes a millisecond for this many bytes, unless it is 0.
    pub(super) bytes_per_ms: usize,
    /// The time per command.
    pub(super) apply_ms: u64,
    pub(super) evaluate_ms: u64,
    pub(super) snapshot_ms: u64,
    pub(super) digest_ms: u64,
    pub(super) restore_ms: u64,
    /// When the state machine finishes the work that it has been given.
    pub(super) busy_until: Time,
}

const SLOW_DISK: fn(&mut Delays) = |delays| delays.write_ms = 300;
const SLOW_APPLY: fn(&mut Delays) = |delays| delays.apply_ms = 300;

impl Cluster {
    pub(super) fn slow_down(&mut self, id: u64, change: impl Fn(&mut Delays)) {
        change(self.delays.entry(id).or_default());
    }

    pub(super) fn slow_down_all(&mut self, change: impl Fn(&mut Delays)) {
        for id in Vec::from_iter(self.servers.keys().copied()) {
            self.slow_down(id, &change);
        }
    }

    fn health(&self, id: u64) -> MemberHealth {
        self.status(id).health
    }

    /// Proposes commands to the current leader for this long, one at a time.
    pub(super) fn load(&mut self, milliseconds: u64) {
        let end = self.now + Duration::from_millis(milliseconds);
        while self.now < end {
            let pending = self.leader().map(|leader| (leader, self.propose_one(leader, b"x")));
            self.advance(20);
            while self.now < end
                && pending.is_some_and(|(id, tag)| self.result_of(id, tag).is_none() || self.now < self.busy_until(id))
            {
                self.advance(5);
            }
        }
    }

    /// Asserts that `action` causes neither an election nor a warning about slowness.
    #[track_caller]
    fn assert_nothing_moves(&mut self, action: impl FnOnce(&mut Self)) {
        let (leader, term) = (self.leader(), self.observed(1).term);
        action(self);
        assert_eq!((self.leader(), self.observed(1).term), (leader, term));
        assert_eq!(self.slowness_warnings(), Vec::<String>::new());
    }

    fn slowness_warnings(&self) -> Vec<String> {
        let events = self.servers.values().flat_map(|server| &server.host_events);
        events.map(HostEvent::to_string).filter(|text| text.contains("avoids leadership")).collect()
    }

    fn set_priority(&mut self, id: u64, priority: Priority) {
        let changes = vec![MemberChange::SetPriority { id: ServerId(id), priority }];
        self.submit(self.leader().expect("a leader"), Request::ChangeMembers { changes });
        self.advance(300);
    }

    fn health_transfers(&mut self, id: u64) -> u64 {
        self.endpoint(id).observe_rare().health_transfers
    }
}

#[test]
fn a_slow_leader_hands_over_and_remains_ready() {
    for (fault, health) in [(SLOW_DISK, MemberHealth::SlowDisk), (SLOW_APPLY, MemberHealth::SlowStateMachine)] {
        let mut cluster = Cluster::new(3);
        let (slow, second, third) = cluster.roles();
        cluster.load(1_000);
        cluster.slow_down(slow, fault);
        cluster.load(3_000);
        assert_ne!(cluster.leader(), Some(slow), "{health}");
        assert_eq!(
            [slow, second, third].map(|id| cluster.health(id)),
            [health, MemberHealth::Healthy, MemberHealth::Healthy]
        );
        assert!(health.is_ready());
        assert_eq!(cluster.slowness_warnings().len(), 1);

        cluster.slow_down(slow, |delays| *delays = Delays { busy_until: delays.busy_until, ..Delays::default() });
        while cluster.now < cluster.busy_until(slow) {
            cluster.advance(100);
        }
        cluster.load(1_000);
        assert_eq!(cluster.health(slow), MemberHealth::Healthy);
    }
}

#[test]
fn a_slow_follower_is_reported_and_never_chosen() {
    let mut cluster = Cluster::new(3);
    let (leader, slow, fast) = cluster.roles();
    cluster.set_priority(leader, Priority(200));
    cluster.set_priority(slow, Priority(100));
    cluster.slow_down(slow, SLOW_DISK);
    cluster.load(4_000);
    assert_eq!((cluster.leader(), cluster.health(slow)), (Some(leader), MemberHealth::SlowDisk));

    cluster.advance(1_000);
    cluster.submit(leader, Request::TransferLeadership { to: None });
    cluster.advance(100);
    assert_eq!(cluster.leader(), Some(fast));
}

#[test]
fn priorities_do_not_return_leadership_until_the_member_has_recovered() {
    for fault in [SLOW_DISK, SLOW_APPLY] {
        let mut cluster = Cluster::new(3);
        let (slow, ..) = cluster.roles();
        cluster.set_priority(slow, Priority(200));
        cluster.slow_down(slow, fault);
        cluster.load(3_000);

        let (leader, term) = (cluster.leader(), cluster.observed(slow).term);
        assert_ne!(leader, Some(slow));
        cluster.load(2_000);
        cluster.advance(40_000);
        assert_eq!((cluster.leader(), cluster.observed(slow).term), (leader, term), "an idle period proves nothing");

        cluster.delays.clear();
        cluster.load(12_000);
        assert_eq!(cluster.leader(), Some(slow));
    }
}

#[test]
fn a_disk_that_recovers_in_an_idle_group_is_healthy_again() {
    let mut cluster = Cluster::new(3);
    let (slow, ..) = cluster.roles();
    cluster.slow_down(slow, SLOW_DISK);
    cluster.load(3_000);
    cluster.advance(10_000);
    assert_eq!(cluster.health(slow), MemberHealth::SlowDisk);

    cluster.delays.clear();
    cluster.advance(3_000);
    assert_eq!(cluster.health(slow), MemberHealth::Healthy);
    let writes = cluster.endpoint(slow).server_status().log_writes;
    cluster.advance(5_000);
    assert_eq!(cluster.endpoint(slow).server_status().log_writes, writes, "the probes have ended");
}

#[test]
fn balancing_gives_nothing_to_a_slow_server_until_it_has_recovered() {
    let mut cluster = Cluster::with_groups(3, 21, |_, _| {});
    cluster.advance(5_000);
    let (slow, ..) = cluster.roles();
    cluster.slow_down(slow, SLOW_DISK);
    for _ in 0..40 {
        for group in cluster.group_ids() {
            if let Some(leader) = cluster.leader_of(group) {
                cluster.propose_in(group, leader, &[b"x"]);
            }
        }
        cluster.advance(100);
    }
    assert_eq!(led_by(&cluster, slow).len(), 0);

    for _ in 0..30 {
        cluster.advance(200);
        assert_eq!(led_by(&cluster, slow).len(), 0);
    }
    assert_eq!(awake(&cluster), [], "a slow server does not keep its groups awake");

    cluster.delays.clear();
    cluster.advance(20_000);
    assert!(led_by(&cluster, slow).len() >= 6);
}

#[test]
fn nothing_moves_when_the_work_is_slow_everywhere() {
    for fault in [SLOW_DISK, SLOW_APPLY, |delays: &mut Delays| delays.apply_ms = 8_000] {
        let mut cluster = Cluster::with_settings(3, |_, settings| settings.election_timeout = Duration::from_secs(2));
        let (leader, ..) = cluster.roles();
        cluster.slow_down_all(fault);
        // The members are not exactly equal, and the leader is the slowest.
        cluster.slow_down(leader, |delays| {
            (delays.write_ms, delays.apply_ms) = (delays.write_ms * 5 / 4, delays.apply_ms * 5 / 4)
        });
        cluster.assert_nothing_moves(|cluster| {
            for _ in 0..5 {
                cluster.load(1_000);
                assert!((1..=3).all(|id| cluster.health(id).is_ready()));
                while cluster.observed(leader).applied < cluster.observed(leader).last.index {
                    cluster.advance(100);
                }
            }
        });
    }
}

#[test]
fn nothing_moves_for_a_slow_digest_or_snapshot() {
    let mut cluster = Cluster::new(3);
    let (leader, ..) = cluster.roles();
    cluster.slow_down_all(|delays| (delays.digest_ms, delays.snapshot_ms) = (8_000, 15_000));
    cluster.slow_down(leader, |delays| delays.digest_ms = 10_000);
    cluster.assert_nothing_moves(|cluster| {
        cluster.submit(leader, Request::CheckConsistency);
        cluster.load(20_000);
        // The other members take their snapshots at other times.
        cluster.submit(leader, Request::Snapshot);
        cluster.load(20_000);
    });
}

#[test]
fn a_snapshot_excuses_a_slow_leader_only_while_it_lasts() {
    let mut cluster = Cluster::new(3);
    let (slow, ..) = cluster.roles();
    cluster.load(100);
    cluster.snapshot_not_ready = Some(0);
    cluster.submit(slow, Request::Snapshot);
    cluster.slow_down(slow, SLOW_DISK);
    cluster.assert_nothing_moves(|cluster| cluster.load(4_000));

    cluster.snapshot_not_ready = None;
    cluster.load(5_000);
    assert_ne!(cluster.leader(), Some(slow));
}

#[test]
fn large_writes_are_not_mistaken_for_a_slow_disk() {
    let mut cluster = Cluster::new(3);
    let (leader, lagging, _) = cluster.roles();
    cluster.slow_down(lagging, |delays| delays.bytes_per_ms = 16_000);
    cluster.assert_nothing_moves(|cluster| {
        for _ in 0..12 {
            cluster.propose_one(leader, &vec![7; 3 << 20]);
            cluster.advance(250);
        }
    });
}

#[test]
fn a_brief_disturbance_moves_nothing() {
    for fault in [SLOW_DISK, SLOW_APPLY] {
        let mut cluster = Cluster::new(3);
        let (leader, ..) = cluster.roles();
        cluster.assert_nothing_moves(|cluster| {
            cluster.slow_down(leader, fault);
            cluster.load(700);
            cluster.advance(300);
            cluster.delays.clear();
            cluster.advance(20_000);
        });
    }
}

#[test]
fn a_slow_leader_stays_if_only_a_witness_or_a_lagging_voter_is_faster() {
    let mut cluster = Cluster::with_settings(3, |id, settings| settings.is_witness = id == 3);
    let leader = cluster.leader().expect("a leader");
    cluster.slow_down(leader, SLOW_APPLY);
    cluster.kill(3 - leader);
    cluster.load(10_000);
    assert_eq!((cluster.leader(), cluster.health_transfers(leader)), (Some(leader), 0));

    cluster.slow_down(3 - leader, |delays| delays.apply_ms = 60_000);
    cluster.start(3 - leader);
    cluster.load(10_000);
    assert_eq!((cluster.leader(), cluster.health_transfers(leader)), (Some(leader), 0));
}

#[test]
fn transfers_back_off_if_the_slowness_follows_the_leadership() {
    let mut cluster = Cluster::new(3);
    for _ in 0..300 {
        let leader = cluster.leader();
        for id in 1..=3 {
            cluster.slow_down(id, |delays| delays.write_ms = if leader == Some(id) { 300 } else { 0 });
        }
        cluster.load(400);
    }
    let transfers: u64 = (1..=3).map(|id| cluster.health_transfers(id)).sum();
    assert!((3..=18).contains(&transfers), "{transfers} transfers in two minutes");
}

#[test]
fn a_leader_whose_state_machine_hangs_is_replaced_and_timers_fire() {
    let mut cluster = Cluster::new(3);
    let (hung, follower, _) = cluster.roles();
    cluster.stalled_machine = Some((hung, Vec::new()));
    cluster.propose_one(follower, b"timer 1000");
    cluster.advance(3_500);
    assert_ne!(cluster.leader(), Some(hung));
    assert_eq!(cluster.servers[&follower].ticks.len(), 1);
    assert_eq!(cluster.health(hung), MemberHealth::StateMachineStalled);

    cluster.resume_machine();
    cluster.advance(100);
    assert_eq!(cluster.health(hung), MemberHealth::Healthy);
}

#[test]
fn a_snapshot_that_is_queued_behind_a_hung_command_is_no_excuse() {
    let mut cluster = Cluster::new(3);
    let (hung, follower, _) = cluster.roles();
    cluster.stalled_machine = Some((hung, Vec::new()));
    cluster.propose_one(follower, b"x");
    cluster.advance(100);
    cluster.snapshot_not_ready = Some(0);
    cluster.submit(hung, Request::Snapshot);
    cluster.advance(3_500);
    assert_ne!(cluster.leader(), Some(hung));
}

#[test]
fn a_snapshot_that_has_begun_does_not_excuse_a_hung_command_or_read() {
    for is_read in [false, true] {
        let mut cluster = Cluster::new(3);
        let (hung, follower, _) = cluster.roles();
        cluster.load(100);
        cluster.snapshot_not_ready = Some(0);
        cluster.submit(hung, Request::Snapshot);
        cluster.advance(100);

        cluster.stalled_machine = Some((hung, Vec::new()));
        if is_read {
            cluster.submit(hung, Request::Read { consistency: Consistency::Stale });
        } else {
            cluster.propose_one(follower, b"x");
        }
        cluster.advance(4_500);
        assert_ne!(cluster.leader(), Some(hung), "read: {is_read}");
    }
}

#[test]
fn a_snapshot_does_not_excuse_slow_commands() {
    let mut cluster = Cluster::new(3);
    let (slow, ..) = cluster.roles();
    cluster.load(100);
    cluster.snapshot_not_ready = Some(0);
    cluster.submit(slow, Request::Snapshot);
    cluster.slow_down(slow, SLOW_APPLY);
    cluster.load(5_000);
    assert_ne!(cluster.leader(), Some(slow));
}

#[test]
fn a_snapshot_of_one_group_does_not_excuse_a_hung_command_in_another() {
    let mut cluster = Cluster::with_groups(3, 2, |_, _| {});
    let (hung, follower, _) = cluster.roles();
    let other = cluster.group_ids()[1];
    cluster.propose_in(other, cluster.leader_of(other).expect("a leader"), &[b"x"]);
    cluster.advance(200);
    cluster.snapshot_not_ready = Some(0);
    let (request_id, request) = (RequestId(cluster.next_tag()), Request::Snapshot);
    cluster.handle(hung, Event::Request { group: other, request_id, request, deadline: None });
    cluster.advance(100);

    cluster.stalled_machine = Some((hung, Vec::new()));
    cluster.propose_one(follower, b"x");
    cluster.advance(3_500);
    assert_ne!(cluster.leader(), Some(hung));
}

#[test]
fn a_chunk_request_for_a_failed_snapshot_is_no_excuse() {
    let mut cluster = Cluster::new(3);
    let (hung, follower, _) = cluster.roles();
    // The request was queued behind the failing callback. There is nothing to write, so it never gets a response.
    cluster.handle(hung, Event::Report { group: GROUP, report: Report::SnapshotCallback { is_running: true } });

    cluster.stalled_machine = Some((hung, Vec::new()));
    cluster.propose_one(follower, b"x");
    cluster.advance(3_500);
    assert_ne!(cluster.leader(), Some(hung));
}

#[test]
fn a_short_gap_between_snapshot_callbacks_does_not_end_the_excuse() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    cluster.load(100);
    cluster.stalled_machine = Some((leader, Vec::new()));
    cluster.submit(leader, Request::Snapshot);
    cluster.propose_one(follower, b"x");
    cluster.assert_nothing_moves(|cluster| {
        for (is_running, milliseconds) in [(true, 4_000), (false, 50), (true, 4_000)] {
            cluster.handle(leader, Event::Report { group: GROUP, report: Report::SnapshotCallback { is_running } });
            cluster.advance(milliseconds);
        }
    });
}

#[test]
fn a_failed_explicit_transfer_does_not_delay_a_handover() {
    let mut cluster = Cluster::with_settings(3, |_, settings| settings.election_timeout = Duration::from_secs(1));
    let (hung, follower, dead) = cluster.roles();
    cluster.kill(dead);
    cluster.submit(hung, transfer_to(dead));
    cluster.advance(1_500);

    cluster.stalled_machine = Some((hung, Vec::new()));
    cluster.propose_one(follower, b"x");
    cluster.advance(3_500);
    assert_eq!(cluster.leader(), Some(follower));
}

#[test]
fn a_hang_in_a_read_is_detected_in_a_quiescent_group() {
    let mut cluster = Cluster::with_groups(3, 20, |_, settings| settings.balance_leaders = false);
    cluster.advance(1_000);
    let (hung, ..) = cluster.roles();
    cluster.stalled_machine = Some((hung, Vec::new()));
    cluster.submit(hung, Request::Read { consistency: Consistency::Stale });
    cluster.advance(4_500);
    assert_ne!(cluster.leader(), Some(hung));
    assert_eq!(cluster.health(hung), MemberHealth::StateMachineStalled);
}

#[test]
fn a_stall_lasts_even_if_the_other_members_get_stuck_too() {
    let mut cluster = Cluster::new(3);
    let (hung, ..) = cluster.roles();
    cluster.stalled_machine = Some((hung, Vec::new()));
    cluster.load(4_000);
    assert_eq!(cluster.health(hung), MemberHealth::StateMachineStalled);

    cluster.slow_down_all(|delays| delays.apply_ms = 60_000);
    cluster.load(8_000);
    assert_eq!(cluster.health(hung), MemberHealth::StateMachineStalled);
}

#[test]
fn idle_groups_hand_over_if_they_share_a_hung_thread() {
    let mut cluster = Cluster::with_groups(3, 21, |_, _| {});
    cluster.advance(5_000);
    let (hung, ..) = cluster.roles();
    assert!(led_by(&cluster, hung).len() > 1);
    cluster.stalled_machine = Some((hung, Vec::new()));
    cluster.propose_one(hung, b"x");
    cluster.advance(9_000);
    assert_eq!(led_by(&cluster, hung).len(), 0);
}

#[test]
fn a_snapshot_of_one_group_does_not_move_another() {
    let mut cluster = Cluster::with_groups(3, 2, |_, _| {});
    let (leader, ..) = cluster.roles();
    let other = cluster.group_ids()[1];
    cluster.propose_in(other, cluster.leader_of(other).expect("a leader"), &[b"x"]);
    cluster.advance(200);
    cluster.slow_down(leader, |delays| delays.snapshot_ms = 6_000);
    cluster.assert_nothing_moves(|cluster| {
        let (request_id, request) = (RequestId(cluster.next_tag()), Request::Snapshot);
        cluster.handle(leader, Event::Request { group: other, request_id, request, deadline: None });
        cluster.load(8_000);
    });
}

#[test]
fn nothing_moves_for_slow_snapshots_that_wait_for_each_other() {
    let mut cluster = Cluster::with_groups(3, 4, |_, _| {});
    let (leader, ..) = cluster.roles();
    for group in cluster.group_ids() {
        cluster.propose_in(group, cluster.leader_of(group).expect("a leader"), &[b"x"]);
    }
    cluster.advance(200);
    cluster.slow_down(leader, |delays| delays.snapshot_ms = 5_000);
    cluster.assert_nothing_moves(|cluster| {
        for group in cluster.group_ids() {
            let (request_id, request) = (RequestId(cluster.next_tag()), Request::Snapshot);
            cluster.handle(leader, Event::Request { group, request_id, request, deadline: None });
        }
        cluster.load(25_000);
    });
}

#[test]
fn a_hang_without_a_faster_peer_is_reported_as_slow_and_then_as_stalled() {
    let mut cluster = Cluster::new(1);
    cluster.stalled_machine = Some((1, Vec::new()));
    cluster.propose_one(1, b"x");
    cluster.advance(2_600);
    assert_eq!(cluster.health(1), MemberHealth::SlowStateMachine);
    cluster.advance(28_000);
    assert_eq!(cluster.health(1), MemberHealth::StateMachineStalled);
}

#[test]
fn a_restarted_member_is_not_ready_until_it_has_restored_and_replayed() {
    let mut cluster = Cluster::new(3);
    let (_, restarted, _) = cluster.roles();
    cluster.load(200);
    cluster.submit(restarted, Request::Snapshot);
    cluster.load(200);
    cluster.kill(restarted);
    cluster.slow_down(restarted, |delays| (delays.restore_ms, delays.apply_ms) = (5_000, 200));
    cluster.start(restarted);

    let mut seen = Vec::new();
    for _ in 0..100 {
        cluster.advance(100);
        seen.push(cluster.health(restarted));
    }
    seen.dedup();
    assert_eq!(seen, [MemberHealth::Restoring, MemberHealth::CatchingUp, MemberHealth::Healthy]);
}

#[test]
fn a_leader_that_is_still_restoring_hands_over() {
    let mut cluster = Cluster::new(3);
    let (leader, restoring, third) = cluster.roles();
    cluster.load(200);
    cluster.submit(restoring, Request::Snapshot);
    cluster.advance(200);
    cluster.kill(restoring);
    cluster.slow_down(restoring, |delays| delays.restore_ms = 60_000);
    cluster.start(restoring);
    cluster.advance(500);

    // Only the restoring server has the last entry, so only it can win the election.
    cluster.kill(third);
    cluster.propose_one(leader, b"x");
    cluster.advance(50);
    cluster.kill(leader);
    cluster.start(third);
    while cluster.leader().is_none() {
        cluster.advance(10);
    }
    assert_eq!(cluster.leader(), Some(restoring));
    cluster.advance(1_500);
    assert_eq!(cluster.leader(), Some(third));
}

#[test]
fn a_transfer_waits_briefly_for_its_target_to_become_ready() {
    for (restore_ms, is_transferred) in [(150, true), (60_000, false)] {
        let mut cluster = Cluster::new(3);
        let (leader, target, _) = cluster.roles();
        cluster.load(200);
        cluster.submit(target, Request::Snapshot);
        cluster.advance(200);
        cluster.kill(target);
        cluster.slow_down(target, |delays| delays.restore_ms = restore_ms);
        cluster.start(target);
        cluster.advance(120);
        assert_eq!(cluster.health(target), MemberHealth::Restoring);

        let term = cluster.observed(leader).term;
        let transfer = cluster.submit(leader, transfer_to(target));
        cluster.advance(2_000);
        let outcome = format!("{:?}", cluster.result_of(leader, transfer));
        if is_transferred {
            assert_eq!(cluster.leader(), Some(target), "{outcome}");
        } else {
            assert_eq!((cluster.leader(), cluster.observed(leader).term), (Some(leader), term));
            assert!(outcome.contains("is not ready"), "{outcome}");
        }
    }
}

#[test]
fn a_restart_does_not_return_leadership_to_a_slow_disk() {
    let return_after = Some(Duration::from_millis(500));
    let mut cluster = Cluster::with_settings(3, |_, settings| settings.return_leadership_after = return_after);
    let (slow, ..) = cluster.roles();
    cluster.set_priority(slow, Priority(200));
    cluster.slow_down(slow, SLOW_DISK);
    cluster.load(4_000);
    cluster.kill(slow);
    cluster.start(slow);

    let (leader, term) = (cluster.leader(), cluster.observed(cluster.leader().expect("a leader")).term);
    cluster.advance(30_000);
    assert_eq!((cluster.leader(), cluster.observed(slow).term), (leader, term));
    assert_eq!(cluster.health(slow), MemberHealth::SlowDisk);
}

#[test]
fn a_stopped_group_does_not_claim_to_lead() {
    let mut cluster = Cluster::new(3);
    let (stopped, ..) = cluster.roles();
    cluster.stop_group(stopped, GROUP);
    let status = cluster.status(stopped);
    assert_eq!((status.role, status.leader, status.health), (Role::Follower, None, MemberHealth::Stopped));
}

#[test]
fn a_learner_that_missed_its_removal_learns_of_it() {
    let mut cluster = Cluster::new(3);
    let (leader, learner, _) = cluster.roles();
    let changes = vec![MemberChange::SetRole { id: ServerId(learner), role: MemberRole::Learner }];
    cluster.submit(leader, Request::ChangeMembers { changes });
    cluster.advance(500);

    // While the learner is a member, its questions have no effect.
    cluster.assert_nothing_moves(|cluster| {
        cluster.held.insert((leader, learner));
        cluster.advance(3_000);
    });
    assert_eq!(cluster.health(learner), MemberHealth::NoLeader);

    cluster.kill(learner);
    cluster.held.clear();
    cluster.submit(leader, removal_of(learner));
    cluster.advance(500);
    cluster.start(learner);
    let read = cluster.submit(learner, Request::Read { consistency: Consistency::AtLeast(u64::MAX) });
    cluster.advance(3_000);
    assert_eq!(cluster.health(learner), MemberHealth::Removed);
    assert_eq!(cluster.result_of(learner, read), Some(&refused(NotApplied::Removed)));
}
