//! Tests for clusters with a witness: how it joins groups, what it stores, and how it interacts with other features.

use super::disk::offline::request;
use super::membership::named::{AFTER_MS, SOON_MS};
use super::quiescence::{awake, set_day};
use super::*;
use crate::offline::{Recovery, RecoveryRefusal, inspect};
use crate::types::{CheckResult, MemberRole, Priority, WallTime};

const WITNESS: u64 = 3;

impl Cluster {
    /// Creates servers 1 and 2 and a witness. Server 1 leads the first group, and the witness is on standby.
    pub(super) fn with_witness(groups: u64, change: impl Fn(&mut Settings)) -> Self {
        let mut cluster = Self::with_groups(3, groups, |id, settings| {
            (settings.is_witness, settings.balance_leaders) = (id == WITNESS, false);
            change(settings);
        });
        cluster.make_leader(1);
        cluster.advance(1_000);
        cluster
    }

    /// Configures two named servers and a named witness without starting them.
    pub(super) fn with_named_witness() -> Self {
        let mut cluster = Self::with_slots(3);
        cluster.settings.insert(WITNESS, Settings { is_witness: true, ..cluster.settings[&1].clone() });
        cluster
    }

    /// Commits `count` commands of 50 kB on server 1, one every 10 ms.
    pub(super) fn write_commands(&mut self, count: usize) {
        for _ in 0..count {
            self.propose_one(1, &[7; 50_000]);
            self.advance(10);
        }
        self.assert_applies(1, b"last", 500);
    }

    pub(super) fn files_of(&self, id: u64, prefix: &str) -> usize {
        self.files[&id].names().iter().filter(|file| file.0.starts_with(prefix)).count()
    }

    fn holds_no_entry(&self, id: u64) -> bool {
        self.status(id).first_index > self.status(id).last_index
    }
}

#[test]
fn a_witness_joins_every_group_whatever_its_id() {
    for witness in 1..=3 {
        let mut cluster = Cluster::with_groups(3, 3, |id, settings| settings.is_witness = id == witness);
        let configuration = cluster.status(witness).configuration.expect("a group");
        assert!((1..=3).all(|id| configuration.is_witness(ServerId(id)) == (id == witness)));
        cluster.groups += 1;
        let new = cluster.group_ids()[3];
        for id in (1..=3).filter(|&id| id != witness) {
            cluster.start_group(id, new, bootstrap(1..=3));
        }
        cluster.wait_for_leader();
    }
}

#[test]
fn a_group_with_too_many_witnesses_does_not_bootstrap() {
    let mut cluster = Cluster::unstarted(3, 1, |id, settings| settings.is_witness = id > 1);
    for id in 1..=3 {
        cluster.start(id);
    }
    cluster.advance(2_000);
    assert!(cluster.wait_reason(1).contains("full servers must be the majority"), "{}", cluster.wait_reason(1));
}

#[test]
fn a_directory_cannot_switch_between_witness_and_full_server() {
    let mut cluster = Cluster::with_witness(1, |_| {});
    for id in [2, WITNESS] {
        cluster.kill(id);
        let settings = Settings { is_witness: id != WITNESS, ..default_settings() };
        let error = cluster.open(id, id, settings, [9; 32]).map(drop).expect_err("the other kind").to_string();
        assert!(error.contains("a witness") && error.contains("a full server"), "{error}");
    }
}

#[test]
fn a_restarted_witness_has_its_log_start_and_passes_its_entries_on() {
    let mut cluster = Cluster::with_witness(1, |_| {});
    cluster.write_commands(3);
    cluster.advance(300);
    cluster.kill(2);
    cluster.assert_applies(1, b"at 1 and 3", 60);
    for id in [1, WITNESS] {
        cluster.kill(id);
    }
    for id in [2, WITNESS] {
        cluster.start(id);
    }
    cluster.advance(1_000);
    cluster.assert_applies(2, b"at 2 and 3", 5);
    assert!(cluster.applied(2).ends_with(&[b"last", b"at 1 and 3", b"at 2 and 3"]));
}

#[test]
fn a_witness_with_a_long_log_stores_a_snapshot_and_passes_it_on() {
    let mut cluster = Cluster::with_witness(1, |settings| settings.log_target_bytes = 8 << 20);
    cluster.kill(2);
    cluster.write_commands(600);
    assert!(cluster.files_of(WITNESS, "snapshot-") == 1 && cluster.files_of(WITNESS, "segment-") <= 8);

    cluster.kill(1);
    cluster.start(2);
    cluster.advance(2_000);
    cluster.assert_applies(2, b"next", 5);
    assert!(cluster.files_of(2, "snapshot-") == 1 && cluster.applied(2).ends_with(&[b"last", b"next"]));

    cluster.start(1);
    cluster.advance(3_000);
    assert_eq!((cluster.files_of(WITNESS, "snapshot-"), cluster.files_of(WITNESS, "segment-")), (0, 1));
    assert!(cluster.holds_no_entry(WITNESS));
}

#[test]
fn a_witness_of_many_groups_stays_within_its_disk() {
    const GROUPS: u64 = 100;
    let mut cluster = Cluster::with_witness(GROUPS, |settings| settings.log_target_bytes = 8 << 20);
    cluster.kill(2);
    cluster.advance(3_000);
    cluster.disk(WITNESS).set_capacity(Some(16 << 20));

    for round in 1..=30 {
        let propose = |group| cluster.propose_in(group, 1, &[&[7; 20_000]])[0];
        let tags = Vec::from_iter((GROUP.0..GROUP.0 + GROUPS).map(GroupId).map(propose));
        cluster.advance(200);
        let waiting = tags.iter().filter(|&&tag| !matches!(cluster.result_of(1, tag), Some(End::Applied(..)))).count();
        assert!(
            waiting == 0 && cluster.endpoint(WITNESS).shared.log.storage.has_capacity(),
            "{waiting} in round {round}"
        );
    }
}

#[test]
fn a_witness_stops_accepting_entries_while_its_snapshot_is_delayed() {
    let mut cluster = Cluster::with_witness(1, |settings| settings.log_target_bytes = 8 << 20);
    cluster.kill(2);
    cluster.slow_sync = Some((WITNESS, Vec::new()));
    for _ in 0..300 {
        cluster.propose_one(1, &[7; 50_000]);
        cluster.advance(10);
    }
    let log_bytes = cluster.endpoint(WITNESS).shared.log.storage.log_bytes();
    assert!(log_bytes < 9 << 20, "{log_bytes}");

    // A new leader's commit index may be lower than the snapshot index that the witness requests. The leader cannot
    // provide such a snapshot until it has committed an entry.
    cluster.kill(1);
    cluster.start(1);
    cluster.advance(3_000);
    assert_eq!(cluster.status(1).commit_index, cluster.status(1).last_index);
    cluster.complete_slow_work();
    cluster.assert_applies(1, b"next", 3_000);
}

#[test]
fn a_witness_requests_a_snapshot_if_its_whole_backlog_is_in_the_active_segment() {
    let mut cluster = Cluster::with_witness(1, |settings| {
        (settings.segment_bytes, settings.first_segment_bytes) = (4 << 20, 4 << 20);
    });
    cluster.kill(2);
    cluster.write_commands(40);

    cluster.kill(WITNESS);
    let settings = cluster.settings.get_mut(&WITNESS).unwrap();
    (settings.segment_bytes, settings.log_target_bytes) = (1 << 20, 2 << 20);
    cluster.start(WITNESS);
    cluster.advance(3_000);
    cluster.assert_applies(1, b"next", 1_000);
    assert_eq!((cluster.files_of(WITNESS, "snapshot-"), cluster.files_of(WITNESS, "segment-")), (1, 1));
}

#[test]
fn a_witness_with_an_oversized_segment_catches_up() {
    let mut cluster = Cluster::with_witness(1, |settings| {
        (settings.segment_bytes, settings.first_segment_bytes) = (8 << 20, 8 << 20);
    });
    cluster.kill(2);
    cluster.write_commands(80);

    // Neither a snapshot nor a log start can shrink the witness's log, because it is a single segment.
    cluster.kill(WITNESS);
    let settings = cluster.settings.get_mut(&WITNESS).unwrap();
    (settings.segment_bytes, settings.log_target_bytes) = (1 << 20, 2 << 20);
    cluster.start(2);
    cluster.advance(3_000);

    // The last log start is older than this command, which is large enough for catching up to be paused.
    cluster.assert_applies(1, &[8; 50_000], 5);
    cluster.kill(2);
    cluster.start(WITNESS);
    cluster.assert_applies(1, b"next", 3_000);
}

#[test]
fn a_witness_receives_a_snapshot_for_compacted_entries() {
    let mut cluster = Cluster::with_witness(1, |settings| settings.cache_bytes = 0);
    cluster.kill(2);
    cluster.write_commands(3);
    cluster.kill(WITNESS);
    cluster.start(2);
    cluster.advance(1_000);
    cluster.write_commands(3);

    // The last log start is older than this command.
    cluster.assert_applies(1, b"compacted", 5);
    cluster.kill(2);
    cluster.take_snapshot(1);
    cluster.start(WITNESS);
    cluster.assert_applies(1, b"next", 2_000);
    assert_eq!(cluster.files_of(WITNESS, "snapshot-"), 1);
}

#[test]
fn a_witness_with_an_old_log_start_does_not_need_a_snapshot() {
    let mut cluster = Cluster::with_witness(1, |settings| settings.cache_bytes = 0);
    cluster.kill(WITNESS);
    cluster.write_commands(10);
    cluster.advance(300);
    cluster.take_snapshot(1);
    cluster.kill(2);
    cluster.start(WITNESS);
    cluster.assert_applies(1, b"next", 1_000);
    assert_eq!(cluster.files_of(WITNESS, "snapshot-"), 0);
}

#[test]
fn a_witness_counts_toward_the_leader_lease() {
    let mut cluster = Cluster::with_witness(1, |_| {});
    let settings = GroupSettings { lease: Duration::from_millis(250), ..GroupSettings::default() };
    cluster.change(vec![MemberChange::SetSettings(settings)]);
    cluster.advance(500);
    cluster.kill(2);
    cluster.advance(2_000);
    cluster.cut_off(1);
    let tag = cluster.submit(1, Request::Read { consistency: Consistency::Lease });
    cluster.settle();
    assert!(matches!(cluster.result_of(1, tag), Some(End::Read(_))) && cluster.holds_no_entry(WITNESS));
}

#[test]
fn the_clock_of_a_witness_outvotes_a_wrong_one() {
    let mut cluster = Cluster::with_witness(1, |_| {});
    set_day(&mut cluster, 0);
    for (ahead, jumps) in [(0..0, false), (2..3, false), (2..4, true)] {
        let now = cluster.now;
        let time = WallTime(now.0) + Duration::from_secs(22_030 * 24 * 3600);
        for id in ahead {
            cluster.endpoint(id).set_wall_clock(now, time);
        }
        cluster.advance(500);
        cluster.assert_applies(1, b"", 500);
        assert_eq!(!cluster.events_with("has jumped ahead by 30 days").is_empty(), jumps);
    }
}

#[test]
fn a_witness_repairs_a_full_server_and_is_repaired() {
    let mut cluster = Cluster::with_witness(1, |_| {});
    cluster.kill(2);
    let commands: [&[u8]; 2] = [b"1 lost at the leader", b"2 lost at the witness"];
    for command in &commands {
        cluster.assert_applies(1, command, 300);
    }

    for (id, command) in [1, WITNESS].into_iter().zip(commands) {
        cluster.kill(id);
        cluster.damage(id, command);
    }
    for id in [1, WITNESS] {
        cluster.start(id);
    }
    cluster.advance(3_000);
    cluster.assert_applies(1, b"next", 5);

    cluster.kill(1);
    cluster.start(2);
    cluster.advance(3_000);
    assert_eq!(cluster.applied(2), [commands[0], commands[1], b"next"]);
}

#[test]
fn a_consistency_check_skips_the_witness_and_stops_neither_full_server() {
    let mut cluster = Cluster::with_witness(1, |_| {});
    cluster.digests = [(1, Some(7)), (2, Some(7))].into();
    let check = cluster.check(1);
    assert_eq!((check.result(), check.replicas.len()), (CheckResult::Agreed, 2));
    cluster.digests.insert(2, Some(8));
    assert_eq!(cluster.check(1).result(), CheckResult::Split);
    cluster.assert_applies(2, b"both go on", 100);
}

#[test]
fn groups_with_a_witness_quiesce_even_if_a_full_server_is_down() {
    let mut cluster = Cluster::with_witness(20, |_| {});
    assert_eq!(awake(&cluster), []);
    cluster.assert_applies(2, b"with both", 5);
    cluster.advance(600);
    assert_eq!(awake(&cluster), []);

    cluster.kill(1);
    cluster.advance(1_000);
    cluster.assert_applies(2, b"with the witness", 100);
    cluster.advance(1_000);
    assert_eq!((awake(&cluster), cluster.holds_no_entry(WITNESS)), (vec![], false));

    cluster.start(1);
    cluster.advance(2_000);
    assert_eq!((awake(&cluster), cluster.holds_no_entry(WITNESS)), (vec![], true));
}

#[test]
fn leadership_of_quiescent_groups_returns() {
    let mut cluster =
        Cluster::with_witness(20, |settings| settings.return_leadership_after = Some(Duration::from_secs(2)));
    cluster.change(vec![MemberChange::SetPriority { id: ServerId(1), priority: Priority(100) }]);
    cluster.kill(1);
    cluster.advance(2_000);
    assert_eq!((awake(&cluster), cluster.leader()), (vec![], Some(2)));
    cluster.start(1);
    cluster.advance(4_000);
    assert_eq!((awake(&cluster), cluster.leader()), (vec![], Some(1)));
}

#[test]
fn a_witness_forgets_a_deleted_group() {
    let mut cluster = Cluster::with_witness(2, |_| {});
    cluster.submit(2, Request::Delete);
    cluster.advance(1_000);
    assert!(cluster.endpoint(WITNESS).is_deleted(GROUP));
}

#[test]
fn no_group_is_recovered_from_a_witness() {
    let mut cluster = Cluster::with_witness(1, |_| {});
    cluster.kill(WITNESS);
    let report = inspect(cluster.disk(WITNESS)).expect("the directory is readable");
    assert!(report.is_witness && report.groups.len() == 1);
    let refusal = Recovery::open(cluster.disk(WITNESS), &request(), [1; 32]).map(drop);
    assert!(matches!(refusal, Err(RecoveryRefusal::Witness)));
}

#[test]
fn a_witness_is_added_to_two_servers_and_removed() {
    let mut cluster = Cluster::new(2);
    cluster.make_leader(1);
    cluster.write_commands(3);
    cluster.files.insert(WITNESS, Disk::default());
    cluster.settings.insert(WITNESS, Settings { is_witness: true, ..default_settings() });
    cluster.start(WITNESS);

    let (id, role, address) = (ServerId(WITNESS), MemberRole::Voter, "host:3".into());
    let changes = vec![MemberChange::Add { id, role, priority: Priority(1), address, metadata: Vec::new() }];
    let tag = cluster.submit(1, Request::ChangeMembers { changes });
    cluster.advance(1_500);
    assert!(matches!(cluster.result_of(1, tag), Some(End::Ended(Outcome::MembersChanged { .. }))));

    cluster.kill(1);
    cluster.advance(1_000);
    cluster.assert_applies(2, b"without 1", 100);

    cluster.run(1, 1, default_settings(), [1; 32]);
    cluster.start_group(1, GROUP, StartMode::Restart);
    cluster.advance(500);
    assert!(matches!(cluster.submit_to_leader(removal_of(WITNESS)), End::Ended(Outcome::MembersChanged { .. })));
    cluster.advance(3_000);
    assert!(cluster.status(WITNESS).removed.is_some());
}

#[test]
fn full_servers_and_the_witness_are_replaced_by_name() {
    let mut cluster = Cluster::with_named_witness();
    for slot in [3, 2, 1] {
        cluster.start_at(slot, slot);
    }
    let leader = cluster.wait_for_leader();
    cluster.assert_applies(leader, b"kept", 100);
    for slot in [3, 2, 1] {
        cluster.lose_volume(slot, 10 + slot);
        cluster.advance(AFTER_MS + 2 * SOON_MS);
    }
    assert_eq!(cluster.voters_and_learners(13), [vec![11, 12, 13], vec![]]);
    assert!(cluster.status(11).configuration.expect("a group").is_witness(ServerId(13)));
    assert_eq!(cluster.applied(11), [b"kept"]);
}

#[test]
fn two_of_three_full_servers_are_replaced_together_with_two_witnesses_present() {
    let mut cluster = Cluster::with_slots(5);
    let witness = Settings { is_witness: true, ..cluster.settings[&1].clone() };
    cluster.settings.extend([(4, witness.clone()), (5, witness)]);
    for slot in 1..=5 {
        cluster.start_at(slot, slot);
    }
    cluster.wait_for_leader();
    for slot in 2..=3 {
        cluster.lose_volume(slot, 10 + slot);
    }
    cluster.advance(AFTER_MS + 2 * SOON_MS);
    assert_eq!(cluster.voters_and_learners(1), [vec![1, 4, 5, 12, 13], vec![]]);
}

#[test]
fn a_witness_cannot_replace_a_full_server() {
    let mut cluster = Cluster::with_named_witness();
    for slot in 1..=3 {
        cluster.start_at(slot, slot);
    }
    cluster.wait_for_leader();
    cluster.settings.insert(2, cluster.settings[&WITNESS].clone());
    cluster.lose_volume(2, 12);
    cluster.advance(AFTER_MS + SOON_MS);
    assert_eq!(cluster.voters_and_learners(1), [vec![1, 2, 3], vec![]]);
    assert!(cluster.wait_reason(12).contains("shop-2 is a full server in this group"), "{}", cluster.wait_reason(12));
}
