//! Tests for automatic consistency checks, and for the ways in which a group recovers from a divergence.
//!
//! A state machine's digest stands for its code: a server that is given another digest computes a different state from
//! the same log.

use std::time::Duration;

use super::disk::offline::{recover_on, request};
use super::*;
use crate::offline::{RecoveryRequest, inspect};
use crate::storage::GroupHistory;
use crate::types::{
    CheckResult, DiskStep, MemberChange, MemberRole, OnDivergence, Priority, ReadFiles, RecoveryOptions, WallTime,
};

const OLD: Option<u64> = Some(7);
const EDITED: Option<u64> = Some(8);

/// Long enough for an automatic check to start and conclude, even without a majority.
const CHECK_MS: u64 = 1_600;

fn check_every_second(settings: &mut Settings) {
    settings.consistency_check_interval = Some(Duration::from_secs(1));
}

impl Cluster {
    /// Creates a group of full servers with automatic checks, in which one command has been checked.
    fn checked_group(count: u64) -> Self {
        let mut cluster = Self::with_settings(count, |_, settings| check_every_second(settings));
        cluster.digests = (1..=count).map(|id| (id, OLD)).collect();
        cluster.command_and_check();
        cluster
    }

    /// Creates servers 1 and 2 and a witness, with automatic checks.
    fn checked_pair() -> Self {
        let mut cluster = Self::with_witness(1, |settings| {
            check_every_second(settings);
            settings.log_target_bytes = 8 << 20;
        });
        cluster.digests = [(1, OLD), (2, OLD)].into();
        cluster
    }

    fn command_and_check(&mut self) {
        let leader = self.leader().expect("a leader");
        self.assert_applies(leader, b"command", 500);
        self.advance(CHECK_MS);
    }

    /// Kills a server, and restarts it with a state machine that has this digest.
    fn deploy(&mut self, id: u64, digest: Option<u64>) {
        if self.servers.contains_key(&id) {
            self.kill(id);
        }
        self.digests.insert(id, digest);
        self.start(id);
        self.advance(2_000);
    }

    fn allow_resync(&mut self, id: u64) {
        self.settings.get_mut(&id).expect("a server").on_divergence = OnDivergence::Resync;
    }

    fn last_result(&self, id: u64) -> Option<CheckResult> {
        self.status(id).consistency_check.map(|check| check.result())
    }

    fn has_stopped_diverged(&self, id: u64) -> bool {
        let status = self.status(id);
        status.stopped.is_some() && status.divergence.is_some()
    }

    fn is_serving(&self, id: u64) -> bool {
        let status = self.status(id);
        status.stopped.is_none() && status.divergence.is_none() && status.applied_index == status.commit_index
    }

    fn keep(&mut self, id: u64) -> End {
        let leader = self.leader().expect("a leader");
        let tag = self.submit_with_timeout(leader, Request::KeepReplica { keep: ServerId(id) }, 1_000);
        self.advance(3_000);
        self.result_of(leader, tag).expect("the request has completed").clone()
    }
}

// ---- automatic checks ----

#[test]
fn commands_are_checked_once_and_an_idle_group_writes_nothing() {
    let mut cluster = Cluster::checked_group(3);
    let leader = cluster.leader().unwrap();
    assert!((1..=3).all(|id| cluster.last_result(id) == Some(CheckResult::Agreed) && cluster.diverged_events(id) == 0));

    let last = cluster.status(leader).last_index;
    cluster.advance(20_000);
    assert_eq!(cluster.status(leader).last_index, last);

    cluster.command_and_check();
    assert_eq!(cluster.status(leader).last_index, last + 3, "the command, the request and the result");

    cluster.kill(leader);
    cluster.advance(5_000);
    assert_eq!(cluster.status(cluster.leader().unwrap()).last_index, last + 4, "a new leader adds only its no-op");
}

/// Every check ends two batches, so reading ahead again for each batch would take quadratic time.
#[test]
fn a_replay_reads_the_log_once_however_many_checks_it_contains() {
    let mut cluster = Cluster::with_settings(1, |_, settings| {
        check_every_second(settings);
        (settings.cache_bytes, settings.log_target_bytes) = (0, 8 << 20);
    });
    cluster.digests = [(1, OLD)].into();
    for _ in 0..20 {
        cluster.command_and_check();
    }
    let last = cluster.status(1).last_index;
    assert!(last > 60);
    cluster.kill(1);
    let log_bytes: u64 = cluster.disk(1).list().unwrap().iter().map(|(_, bytes)| bytes).sum();

    cluster.slow_reads = Some(Vec::new());
    cluster.start(1);
    let mut read_bytes = 0;
    for _ in 0..1_000 {
        cluster.now = cluster.now + Duration::from_millis(1);
        cluster.settle();
        for (server, id, work) in cluster.slow_reads.replace(Vec::new()).expect("reads are slow") {
            let DiskWork::Read { length, .. } = work else { unreachable!() };
            read_bytes += length as u64;
            let result = cluster.disk(server).perform(work);
            cluster.handle(server, Event::Disk { id, result });
        }
    }
    assert!(cluster.status(1).applied_index >= last);
    assert!((1..=log_bytes).contains(&read_bytes), "read {read_bytes} bytes of {log_bytes}");
}

#[test]
fn a_new_leader_checks_the_commands_that_its_predecessor_did_not() {
    let mut cluster = Cluster::checked_group(3);
    let leader = cluster.leader().unwrap();
    cluster.assert_applies(leader, b"unchecked", 500);
    let command = cluster.status(leader).last_index;

    cluster.kill(leader);
    cluster.advance(3_000);
    assert!(cluster.status(cluster.leader().unwrap()).consistency_check.unwrap().index > command);
}

#[test]
fn a_state_machine_without_digests_causes_one_warning_and_no_endless_checks() {
    let mut cluster = Cluster::with_settings(1, |_, settings| check_every_second(settings));
    cluster.command_and_check();
    cluster.command_and_check();
    let last = cluster.status(1).last_index;
    cluster.advance(5_000);

    assert_eq!(cluster.status(1).last_index, last);
    let warnings = cluster.servers[&1].host_events.iter().filter(|event| event.to_string().contains("no `digest`"));
    assert_eq!(warnings.count(), 1);
}

#[test]
fn edited_code_cannot_replay_the_log_even_if_every_server_has_it() {
    for count in [1, 3] {
        let mut cluster = Cluster::checked_group(count);
        for id in 1..=count {
            cluster.deploy(id, EDITED);
            assert!(cluster.has_stopped_diverged(id), "server {id} of {count}");
        }

        for id in 1..=count {
            cluster.deploy(id, OLD);
        }
        cluster.command_and_check();
        assert!((1..=count).all(|id| cluster.is_serving(id) && cluster.last_result(id) == Some(CheckResult::Agreed)));
    }
}

#[test]
fn a_changed_replay_is_detected_without_a_quorum() {
    let mut cluster = Cluster::checked_group(3);
    cluster.kill(2);
    cluster.kill(3);
    cluster.deploy(1, EDITED);
    assert!(cluster.has_stopped_diverged(1));
}

#[test]
fn replicas_that_restart_with_edited_code_cannot_outvote_their_own_reports() {
    let mut cluster = Cluster::checked_group(3);
    let (leader, one, other) = cluster.roles();
    cluster.check(leader);
    cluster.deploy(one, EDITED);
    cluster.deploy(one, OLD);
    cluster.deploy(other, EDITED);

    assert!(cluster.is_serving(leader) && cluster.is_serving(one));
    assert_eq!(cluster.last_result(leader), Some(CheckResult::Agreed));
}

#[test]
fn a_divergence_names_the_revisions_since_the_last_confirmed_check() {
    let mut cluster = Cluster::checked_group(3);
    let (leader, different, _) = cluster.roles();
    let confirmed = cluster.status(leader).applied_revision;

    // The confirmed revision is part of the snapshot.
    cluster.submit(different, Request::Snapshot);
    cluster.advance(100);
    cluster.deploy(different, OLD);

    cluster.digests.insert(different, EDITED);
    cluster.assert_applies(leader, b"first", 100);
    cluster.command_and_check();
    let divergence = cluster.status(different).divergence.unwrap();
    assert_eq!((divergence.first_revision, divergence.last_revision), (confirmed + 1, confirmed + 2));
}

// ---- application-managed state ----

/// Returns a group, and a member that has stopped with its state on disk. The member has not reported its digest, and
/// cannot compute it again, because a command lies between the digest request and the result.
fn group_with_diverged_database() -> (Cluster, u64) {
    let mut cluster = Cluster::new(3);
    cluster.digests = (1..=3).map(|id| (id, OLD)).collect();
    let (leader, different, other) = cluster.roles();
    cluster.kill(different);
    cluster.submit_with_timeout(leader, Request::CheckConsistency, 400);
    cluster.assert_applies(leader, b"between the request and the result", 100);
    cluster.advance(400);
    cluster.submit(leader, transfer_to(other));
    cluster.advance(100);

    cluster.deploy(different, EDITED);
    assert!(cluster.has_stopped_diverged(different));
    cluster.included.insert(different, cluster.status(different).applied_revision);
    (cluster, different)
}

#[test]
fn a_diverged_database_stays_stopped_until_it_is_removed() {
    let (mut cluster, different) = group_with_diverged_database();
    for _ in 0..2 {
        cluster.deploy(different, OLD);
        assert!(cluster.has_stopped_diverged(different));
    }

    let revision = cluster.included.remove(&different).unwrap();
    cluster.deploy(different, OLD);
    assert!(cluster.is_serving(different));

    // The rebuilt state has the same revision as the diverged one.
    cluster.included.insert(different, revision);
    cluster.deploy(different, OLD);
    assert!(cluster.is_serving(different) && cluster.files_of(different, "diverged-") == 0);
}

#[test]
fn a_diverged_database_stays_stopped_without_a_quorum() {
    let (mut cluster, different) = group_with_diverged_database();
    for id in 1..=3 {
        cluster.kill(id);
    }
    cluster.deploy(different, OLD);
    assert!(cluster.has_stopped_diverged(different));
}

#[test]
fn a_diverged_database_is_replaced_even_if_resynchronizing_is_interrupted() {
    let (mut cluster, different) = group_with_diverged_database();
    cluster.allow_resync(different);
    cluster.kill(different);
    cluster.digests.insert(different, OLD);
    cluster.start(different);
    for _ in 0..1_000 {
        if cluster.restored.is_empty() {
            cluster.advance(5);
        }
    }
    assert_eq!(cluster.restored, [different]);

    // The snapshot is stored, but the application still has its old state, at the snapshot's revision.
    cluster.deploy(different, OLD);
    assert!(cluster.is_serving(different));
    assert_eq!(cluster.restored, [different; 2]);
}

// ---- too few replicas ----

#[test]
fn a_lone_digest_is_unconfirmed_but_binds_the_server_that_reported_it() {
    let mut cluster = Cluster::checked_pair();
    cluster.kill(2);
    cluster.command_and_check();
    assert_eq!(cluster.last_result(1), Some(CheckResult::Undecided));

    cluster.deploy(1, EDITED);
    assert!(cluster.has_stopped_diverged(1));

    cluster.deploy(1, OLD);
    cluster.deploy(2, OLD);
    cluster.advance(CHECK_MS);
    assert_eq!([1, 2].map(|id| cluster.last_result(id)), [Some(CheckResult::Agreed); 2]);
}

#[test]
fn unconfirmed_checks_do_not_block_compaction_and_a_snapshot_confirms_them() {
    let mut cluster = Cluster::checked_pair();
    cluster.kill(2);
    cluster.write_commands(600);
    cluster.advance(CHECK_MS);
    assert!(cluster.status(1).first_index > 400 && cluster.files_of(3, "segment-") <= 8);

    cluster.submit(1, Request::Snapshot);
    cluster.advance(100);
    cluster.deploy(1, OLD);
    cluster.advance(CHECK_MS);
    cluster.submit(1, Request::Snapshot);
    cluster.advance(100);
    assert_eq!(cluster.last_result(1), Some(CheckResult::Undecided));

    cluster.deploy(2, OLD);
    assert_eq!(cluster.last_result(1), Some(CheckResult::Agreed));
}

#[test]
fn a_replica_that_contradicts_a_lone_digest_reports_a_split_even_after_a_restart() {
    let mut cluster = Cluster::checked_pair();
    cluster.kill(2);
    cluster.command_and_check();
    cluster.kill(1);

    cluster.deploy(2, EDITED);
    cluster.command_and_check();
    assert!(cluster.is_serving(2));
    assert_eq!((cluster.last_result(2), cluster.diverged_events(2)), (Some(CheckResult::Split), 1));

    cluster.submit(2, Request::Snapshot);
    cluster.advance(100);
    cluster.deploy(2, EDITED);
    assert_eq!(cluster.last_result(2), Some(CheckResult::Split));
}

// ---- splits ----

#[test]
fn a_split_keeps_serving_until_an_operator_chooses_a_replica() {
    for (kept, other) in [(1, 2), (2, 1)] {
        let mut cluster = Cluster::checked_pair();
        cluster.digests.insert(other, EDITED);
        cluster.command_and_check();
        cluster.command_and_check();
        for id in [1, 2] {
            assert!(cluster.is_serving(id));
            assert_eq!((cluster.last_result(id), cluster.diverged_events(id)), (Some(CheckResult::Split), 1));
        }

        assert!(matches!(cluster.keep(kept), End::Ended(Outcome::ConsistencyChecked(_))));
        assert_eq!([kept, other].map(|id| cluster.status(id).snapshot_index > 0), [true; 2]);

        cluster.digests.insert(other, OLD);
        cluster.command_and_check();
        assert!(
            [1, 2].iter().all(|&id| cluster.is_serving(id) && cluster.last_result(id) == Some(CheckResult::Agreed))
        );
    }
}

#[test]
fn later_agreement_does_not_resolve_a_split() {
    let mut cluster = Cluster::checked_pair();
    cluster.digests.insert(2, EDITED);
    cluster.command_and_check();

    cluster.digests.insert(2, OLD);
    cluster.command_and_check();
    assert_eq!(cluster.last_result(1), Some(CheckResult::Split));

    cluster.keep(1);
    assert_eq!([1, 2].map(|id| cluster.last_result(id)), [Some(CheckResult::Agreed); 2]);
}

#[test]
fn a_resolved_split_does_not_return_when_the_other_replica_resynchronizes() {
    let mut cluster = Cluster::checked_pair();
    cluster.digests.insert(2, EDITED);
    cluster.command_and_check();
    cluster.kill(2);
    cluster.keep(1);

    cluster.allow_resync(2);
    cluster.deploy(2, Some(9));
    assert!(cluster.is_serving(2));
    assert_ne!(cluster.last_result(2), Some(CheckResult::Split));
}

#[test]
fn only_a_running_full_member_can_be_kept() {
    let mut cluster = Cluster::checked_pair();
    assert!(matches!(cluster.keep(3), End::Ended(Outcome::NotApplied(NotApplied::InvalidState(_)))));

    cluster.kill(2);
    assert!(matches!(cluster.keep(2), End::Ended(Outcome::NotApplied(NotApplied::Aborted(_)))));
    assert!(cluster.is_serving(1));
}

// ---- resynchronizing ----

#[test]
fn a_replica_resynchronizes_once_and_then_stops() {
    let mut cluster = Cluster::checked_group(3);
    let (_, different, _) = cluster.roles();
    cluster.allow_resync(different);
    cluster.deploy(different, EDITED);
    assert!(cluster.is_serving(different) && cluster.status(different).snapshot_index > 0);
    cluster.assert_applies(different, b"served", 100);

    cluster.advance(CHECK_MS);
    assert!(cluster.has_stopped_diverged(different));
}

#[test]
fn a_proposal_ends_if_its_server_diverges_and_receives_no_snapshot() {
    let mut cluster = Cluster::checked_group(3);
    let (_, different, _) = cluster.roles();
    cluster.allow_resync(different);
    cluster.deploy(different, OLD);
    cluster.digests.insert(different, EDITED);
    cluster.stalled_machine = Some((different, Vec::new()));
    cluster.command_and_check();

    // These are committed, but are more than the state machine is given at a time.
    let tags = [(); 8].map(|()| {
        let tag = cluster.propose_one(different, &vec![0; 1 << 20]);
        cluster.advance(20);
        tag
    });
    cluster.cut_off(different);
    cluster.resume_machine();
    cluster.advance(3_000);
    assert!(cluster.status(different).divergence.is_some());
    assert!(cluster.result_of(different, tags[7]).is_some());
}

/// A point-in-time recovery would otherwise bring the diverged state back.
#[test]
fn resynchronizing_replaces_the_snapshots_in_the_history() {
    let mut cluster = Cluster::with_settings(3, |_, settings| {
        check_every_second(settings);
        (settings.history_retention, settings.max_history_bytes) = (Some(Duration::from_secs(3600)), 8 << 20);
    });
    cluster.digests = (1..=3).map(|id| (id, OLD)).collect();
    cluster.command_and_check();
    let (_, different, _) = cluster.roles();
    let snapshot_and_command = |cluster: &mut Cluster| {
        cluster.submit(different, Request::Snapshot);
        cluster.advance(200);
        cluster.command_and_check();
    };
    for _ in 0..2 {
        snapshot_and_command(&mut cluster);
    }
    let diverged = cluster.status(different).snapshot_index;
    let file = cluster.disk(different).names().into_iter().find(|file| file.0.starts_with("snapshot-")).unwrap();
    let data = Bytes::copy_from_slice(cluster.disk(different).content(&file).unwrap());

    cluster.allow_resync(different);
    cluster.deploy(different, EDITED);
    let received = cluster.status(different).snapshot_index;
    assert!(cluster.is_serving(different) && received > diverged);
    cluster.deploy(different, OLD);
    cluster.command_and_check();
    snapshot_and_command(&mut cluster);
    let latest = cluster.status(different).snapshot_index;

    let disk = cluster.disk(different);
    let bases = |disk: &mut Disk| {
        let bases = GroupHistory::read(disk, GROUP).unwrap().bases();
        Vec::from_iter(bases.iter().flatten().map(|base| base.head.position.index))
    };
    assert_eq!(bases(disk), [received, latest]);
    assert_eq!(disk.names().iter().filter(|file| file.0.contains("snapshot-")).count(), 2);

    // A crash can prevent the removal of the diverged snapshot.
    disk.perform(DiskWork::Job(vec![DiskStep::Create { file, data }])).unwrap();
    assert_eq!(bases(disk), [received, latest]);
}

#[test]
fn a_replica_that_waits_for_a_snapshot_neither_serves_nor_takes_snapshots() {
    let mut cluster = Cluster::checked_group(3);
    let (leader, different, _) = cluster.roles();
    cluster.allow_resync(different);
    cluster.snapshot_not_ready = Some(0);
    let check_result = cluster.status(leader).last_index;
    cluster.assert_applies(leader, b"after the check", 100);
    cluster.deploy(different, EDITED);

    cluster.assert_applies(leader, b"meanwhile", 100);
    let tags = [cluster.read(different), cluster.submit(different, Request::Snapshot)];
    cluster.advance(200);
    for tag in tags {
        let end = cluster.result_of(different, tag);
        assert!(matches!(end, Some(End::Ended(Outcome::NotApplied(NotApplied::Unavailable(_))))), "{end:?}");
    }
    assert_eq!(cluster.status(different).delivered_index, check_result);

    cluster.digests.insert(different, OLD);
    cluster.snapshot_not_ready = None;
    cluster.advance(3_000);
    assert!(cluster.is_serving(different));
}

#[test]
fn replicas_that_all_wait_for_a_snapshot_keep_their_leader_until_one_is_rolled_back() {
    for rolled_back in 1..=3 {
        let mut cluster = Cluster::checked_group(3);
        for id in 1..=3 {
            cluster.kill(id);
            cluster.allow_resync(id);
        }
        for id in 1..=3 {
            cluster.deploy(id, EDITED);
        }
        let term = cluster.status(1).term;
        cluster.advance(10_000);
        assert_eq!(cluster.status(1).term, term);

        cluster.digests = (1..=3).map(|id| (id, OLD)).collect();
        cluster.deploy(rolled_back, OLD);
        cluster.advance(3_000);
        assert!((1..=3).all(|id| cluster.is_serving(id)), "server {rolled_back} was rolled back");
    }
}

#[test]
fn a_lone_server_stops_instead_of_waiting_for_a_snapshot() {
    let mut cluster = Cluster::checked_group(1);
    cluster.allow_resync(1);
    cluster.deploy(1, EDITED);
    assert!(cluster.has_stopped_diverged(1));
}

// ---- snapshots ----

#[test]
fn no_snapshot_is_taken_while_a_check_result_may_still_be_replayed() {
    let mut cluster = Cluster::checked_group(1);
    cluster.settings.get_mut(&1).unwrap().cache_bytes = 0;
    cluster.slow_reads = Some(Vec::new());

    for digest in [EDITED, OLD] {
        cluster.kill(1);
        cluster.digests.insert(1, digest);
        cluster.start(1);

        // Each batch needs a slow read, so some of these requests arrive between the command and the check result.
        for _ in 0..100 {
            cluster.submit(1, Request::Snapshot);
            cluster.advance(5);
        }
        assert_eq!(cluster.has_stopped_diverged(1), digest == EDITED);
        assert_eq!(cluster.snapshots.contains_key(&GROUP), digest == OLD);
    }
}

/// A witness with a full log accepts no more entries until it gets the leader's snapshot, so a leader that waited for
/// new entries to commit would never be able to continue.
#[test]
fn a_snapshot_does_not_wait_for_entries_that_have_replaced_the_replayed_log() {
    let mut cluster = Cluster::checked_group(3);
    let (old, second, third) = cluster.roles();
    cluster.kill(second);
    cluster.kill(third);
    for _ in 0..20 {
        cluster.propose_and_settle(old, b"will be truncated");
    }
    let replay_end = cluster.status(old).last_index;

    cluster.kill(old);
    cluster.start(second);
    cluster.start(third);
    let new = cluster.wait_for_leader();
    cluster.start(old);
    cluster.advance(500);
    cluster.submit(new, Request::TransferLeadership { to: Some(ServerId(old)) });
    cluster.advance(500);
    assert_eq!(cluster.leader(), Some(old));

    cluster.kill(second);
    cluster.kill(third);
    cluster.propose_and_settle(old, b"cannot commit");
    cluster.submit(old, Request::Snapshot);
    cluster.advance(100);
    let status = cluster.status(old);
    assert!(status.commit_index < status.last_index && status.last_index < replay_end, "{status:?}");
    assert_eq!(status.snapshot_index, status.commit_index);
}

#[test]
fn a_quiet_group_takes_one_snapshot_after_the_interval() {
    let mut cluster = Cluster::with_settings(1, |_, settings| {
        check_every_second(settings);
        settings.snapshot_interval = Some(Duration::from_secs(8));
    });
    cluster.digests.insert(1, OLD);
    cluster.assert_applies(1, b"command", 100);

    cluster.advance(7_500);
    assert_eq!(cluster.status(1).snapshot_index, 0);
    cluster.advance(3_000);
    assert_eq!(cluster.status(1).snapshot_index, cluster.status(1).last_index);
    cluster.advance(30_000);
    assert_eq!(cluster.snapshots[&GROUP], 1);
}

// ---- accepting the replayed state ----

fn recover_server_1(cluster: &mut Cluster, accept_replayed_state: bool) {
    let files = cluster.disk(1);
    let last = inspect(files).expect("a directory").groups[0].last;
    let options = RecoveryOptions { accept_replayed_state, ..RecoveryOptions::default() };
    let request = RecoveryRequest { server: ServerId(1), group: GROUP, last, clock: WallTime(0), options, ..request() };
    recover_on(files, &request, [9; 32]);
}

#[test]
fn only_an_explicit_override_accepts_a_different_replayed_state() {
    for accepts in [false, true] {
        let mut cluster = Cluster::checked_group(3);
        let lineage = cluster.status(1).lineage;
        for id in 1..=3 {
            cluster.kill(id);
        }
        recover_server_1(&mut cluster, accepts);

        cluster.deploy(1, EDITED);
        assert_eq!(cluster.is_serving(1), accepts);
        assert_ne!(cluster.status(1).lineage, lineage);
    }
}

#[test]
fn an_accepted_state_is_checked_even_if_the_group_is_idle() {
    let mut cluster = Cluster::checked_group(1);
    cluster.kill(1);
    recover_server_1(&mut cluster, true);
    cluster.settings.get_mut(&1).unwrap().many_groups = 1; // Lets the group quiesce.
    cluster.snapshot_not_ready = Some(0);
    cluster.deploy(1, EDITED);
    cluster.assert_applies(1, b"command", 100);
    let command = cluster.status(1).last_index;
    cluster.advance(CHECK_MS);
    assert_eq!(cluster.status(1).last_index, command, "no check begins before the snapshot");

    cluster.snapshot_not_ready = None;
    cluster.advance(2 * CHECK_MS);
    assert!(cluster.status(1).consistency_check.is_some_and(|check| check.index > command));
}

#[test]
fn new_members_never_replay_the_log_before_an_accepted_state() {
    let mut cluster = Cluster::checked_group(3);
    for id in 1..=3 {
        cluster.kill(id);
    }
    recover_server_1(&mut cluster, true);

    cluster.snapshot_not_ready = Some(0);
    cluster.deploy(1, EDITED);
    cluster.digests.insert(4, EDITED);
    cluster.start_joiner_with(4, 4, &["host:1"]);
    let (role, address) = (MemberRole::Learner, "host:4".into());
    let add = MemberChange::Add { id: ServerId(4), role, priority: Priority(1), address, metadata: Vec::new() };
    cluster.submit_with_timeout(1, Request::ChangeMembers { changes: vec![add] }, 20_000);
    cluster.advance(3_000);
    assert_eq!(cluster.status(4).last_index, 0, "it does not even get the bootstrap entry");

    cluster.snapshot_not_ready = None;
    cluster.advance(5_000);
    cluster.command_and_check();
    assert!(cluster.is_serving(4) && cluster.applied(4).len() == 1);
    assert_eq!(cluster.last_result(4), Some(CheckResult::Agreed));
}
