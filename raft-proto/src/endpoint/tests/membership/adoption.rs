//! Tests for starting a group from existing data.

use super::named::{AFTER_MS, SOON_MS};
use crate::endpoint::BackupSource;
use crate::endpoint::tests::*;
use crate::offline::{Recovery, RecoveryRefusal, RecoveryRequest};
use crate::types::{EXISTING_DATA, FIRST_INDEX, FIRST_SNAPSHOT, FirstState, Position, Revision, VersionRange};

const BACKUP: FirstState = FirstState::Backup { revision: 1 << 50, log_time: LogTime(1 << 55), version: 2 };

fn adopt(mode: StartMode) -> StartMode {
    let StartMode::Bootstrap { members, settings } = mode else { unreachable!() };
    StartMode::Adopt { members, settings }
}

fn restore(contents: Result<FirstState, String>) -> StartMode {
    let StartMode::Bootstrap { members, settings } = bootstrap(1..=3) else { unreachable!() };
    StartMode::Restore { members, settings, backup: BackupSource { contents, ..BackupSource::new("file", GroupId(1)) } }
}

fn restores_the_application(effect: &Effect) -> bool {
    matches!(effect, Effect::Execute { work: Work::Restore { with_host: true, .. }, .. })
}

impl Cluster {
    /// Starts or restarts a server with a fixed ID, without its group.
    fn reopen_directory(&mut self, id: u64) {
        self.kill(id);
        let seed = [self.next_tag() as u8; 32];
        self.run(id, id, self.settings[&id].clone(), seed);
    }

    fn try_start_with(&mut self, id: u64, mode: StartMode, applied: Revision) -> Result<(), String> {
        let (now, versions) = (self.now, self.versions.get(&id).copied().unwrap_or_default());
        self.endpoint(id)
            .start_group(now, GROUP, mode, (applied, versions.into()))
            .map_err(|refusal| refusal.to_string())
    }

    /// Starts three servers, of which the `adopters` have existing data.
    fn start_adopting(&mut self, adopters: &[u64]) {
        for id in 1..=3 {
            self.reopen_directory(id);
            if adopters.contains(&id) {
                self.try_start_with(id, adopt(bootstrap(1..=3)), EXISTING_DATA).unwrap();
            } else if !self.settings[&id].is_witness {
                self.try_start_with(id, bootstrap(1..=3), 0).unwrap();
            }
        }
    }

    /// Starts a named server that has existing data.
    fn adopt_at(&mut self, slot: u64, server: u64) {
        let groups = std::mem::take(&mut self.groups);
        self.start_at(slot, server);
        self.groups = groups;
        self.try_start_with(server, adopt(bootstrap([])), EXISTING_DATA).unwrap();
    }

    /// Returns three servers, of which server 2 is in the middle of storing the first snapshot.
    fn while_adopting() -> Self {
        let mut cluster = Self::unstarted(3, 1, |_, _| ());
        cluster.snapshot_not_ready = Some(0);
        cluster.start_adopting(&[2]);
        cluster.advance(3_000);
        cluster
    }

    /// Checks that the group works, and that these servers started from the same snapshot.
    fn assert_adopted(&mut self, servers: &[u64]) {
        self.advance(2_000);
        let leader = self.wait_for_leader();
        self.assert_applies(leader, b"new", 500);
        for &id in servers {
            assert_eq!(self.status(id).snapshot_index, FIRST_SNAPSHOT.index, "server {id}");
            assert_eq!(self.applied(id).last(), Some(&&b"new"[..]), "server {id}");
        }
        assert_eq!(self.stored_sessions.len(), 1);
    }

    /// Restarts a server, and returns whether its state machine is restored from the snapshot.
    fn restores_at_restart(&mut self, id: u64, mode: StartMode, applied: Revision) -> bool {
        self.reopen_directory(id);
        self.settle();
        self.try_start_with(id, mode, applied).unwrap();
        self.endpoint(id).shared.effects.iter().any(restores_the_application)
    }

    fn waits_for(&self, id: u64) -> String {
        self.status(id).not_bootstrapped.expect("the group is not bootstrapped")
    }
}

#[test]
fn every_member_starts_from_the_adopted_state() {
    for (adopter, has_witness) in [(1, false), (3, false), (2, true)] {
        let mut cluster = Cluster::unstarted(3, 1, |id, settings| settings.is_witness = has_witness && id == 3);
        cluster.start_adopting(&[adopter]);
        cluster.assert_adopted(if has_witness { &[1, 2] } else { &[1, 2, 3] });
        assert_eq!(cluster.snapshots[&GROUP], 1);
        assert_eq!((cluster.status(3).not_bootstrapped, cluster.status(1).may_have_old_holders), (None, Some(false)));
    }
}

#[test]
fn members_without_the_first_snapshot_do_not_lead_or_serve() {
    let mut cluster = Cluster::while_adopting();
    let reads = [1, 2, 3].map(|id| (id, cluster.submit(id, Request::Read { consistency: Consistency::Stale })));
    let snapshot = cluster.submit(1, Request::Snapshot);
    cluster.advance(1_000);

    assert_eq!(cluster.result_of(1, snapshot), Some(&refused(NotApplied::Busy)));
    assert!(cluster.waits_for(1).contains("waiting for server 2") && cluster.waits_for(2).contains("is storing"));
    for (id, read) in reads {
        assert_eq!((cluster.status(id).term, cluster.result_of(id, read)), (0, None));
    }

    cluster.snapshot_not_ready = None;
    cluster.assert_adopted(&[1, 2, 3]);
    assert!(reads.iter().all(|&(id, read)| matches!(cluster.result_of(id, read), Some(End::Read(_)))));
}

#[test]
fn a_member_without_the_first_snapshot_learns_that_it_was_removed() {
    let mut cluster = Cluster::while_adopting();
    cluster.kill(3);
    cluster.snapshot_not_ready = None;
    cluster.assert_adopted(&[1, 2]);
    let changes = vec![MemberChange::Remove { id: ServerId(3) }];
    cluster.submit(cluster.leader().unwrap(), Request::ChangeMembers { changes });
    cluster.advance(SOON_MS);

    cluster.start(3);
    cluster.advance(5_000);
    assert!(cluster.status(3).removed.is_some());
}

#[test]
fn an_interrupted_adoption_resumes() {
    let mut cluster = Cluster::while_adopting();
    cluster.reopen_directory(2);
    assert!(cluster.try_start_with(2, adopt(bootstrap(1..=3)), 0).unwrap_err().contains("EXISTING_DATA"));
    cluster.reopen_directory(1);
    assert!(
        cluster.try_start_with(1, adopt(bootstrap(1..=3)), EXISTING_DATA).unwrap_err().contains("would be overwritten")
    );

    cluster.snapshot_not_ready = None;
    cluster.start_adopting(&[2]);
    cluster.assert_adopted(&[1, 2, 3]);
}

#[test]
fn an_adoption_whose_data_is_lost_can_only_be_abandoned() {
    let mut cluster = Cluster::while_adopting();
    cluster.snapshot_not_ready = None;
    cluster.reopen_directory(2);
    cluster.try_start_with(2, bootstrap(1..=3), 0).unwrap();
    cluster.advance(3_000);
    assert!(cluster.leader().is_none() && cluster.waits_for(2).contains("abandon-group"));

    cluster.kill(1);
    let (last, options, clock) = (Position { term: 0, index: FIRST_INDEX }, Default::default(), Default::default());
    let request = RecoveryRequest { server: ServerId(1), group: GROUP, last, cluster: cluster_id(), options, clock };
    let refusal = Recovery::open(cluster.disk(1), &request, [200; 32]).err();
    assert_eq!(refusal, Some(RecoveryRefusal::NoFirstSnapshot(GROUP)));

    cluster.start(1);
    for id in 1..=3 {
        let tag = cluster.submit(id, Request::Abandon);
        cluster.settle();
        assert_eq!(cluster.result_of(id, tag), Some(&End::Ended(Outcome::GroupStopped)));
    }
    cluster.start_adopting(&[3]);
    cluster.assert_adopted(&[1, 2, 3]);
}

#[test]
fn a_restart_keeps_the_adopted_state_unless_commands_may_have_changed_it() {
    let mut cluster = Cluster::unstarted(3, 1, |_, _| ());
    cluster.start_adopting(&[1]);
    cluster.advance(2_000);
    let lineage = cluster.status(1).lineage;

    assert!(!cluster.restores_at_restart(1, adopt(bootstrap(1..=3)), EXISTING_DATA));
    assert!(!cluster.restores_at_restart(2, bootstrap(1..=3), EXISTING_DATA));
    assert!(cluster.restores_at_restart(3, bootstrap(1..=3), 0));
    cluster.assert_adopted(&[1, 2, 3]);

    assert!(cluster.restores_at_restart(1, adopt(bootstrap(1..=3)), EXISTING_DATA));
    assert_eq!((cluster.status(1).lineage, cluster.snapshots[&GROUP]), (lineage, 1));
}

/// After a kill, the record of the snapshot may be only in the page cache. If a power failure then loses it, an
/// application that had restored the snapshot would be ahead of the log.
#[test]
fn a_snapshot_is_restored_only_after_the_recovered_log_is_durable() {
    let mut cluster = Cluster::unstarted(3, 1, |_, _| ());
    cluster.start_adopting(&[1]);
    cluster.assert_adopted(&[1, 2, 3]);

    cluster.reopen_directory(2);
    cluster.try_start_with(2, StartMode::Restart, 0).unwrap();
    assert!(!cluster.endpoint(2).server_status().log_recovered);
    assert!(!cluster.endpoint(2).shared.effects.iter().any(restores_the_application));

    cluster.assert_adopted(&[1, 2, 3]);
}

#[test]
fn existing_data_is_rejected_unless_it_is_adopted() {
    let mut cluster = Cluster::unstarted(3, 1, |_, _| ());
    cluster.reopen_directory(1);
    for mode in [bootstrap(1..=3), StartMode::Join { contacts: vec!["host:2".into()] }, restore(Ok(BACKUP))] {
        assert!(cluster.try_start_with(1, mode, EXISTING_DATA).unwrap_err().contains("would be overwritten"));
    }
    assert!(cluster.try_start_with(1, adopt(bootstrap([1])), 0).unwrap_err().contains("EXISTING_DATA"));
    assert!(cluster.try_start_with(1, adopt(bootstrap([1])), 77).unwrap_err().contains("original directory"));

    let mut cluster = Cluster::new(3);
    cluster.reopen_directory(1);
    for (mode, applied) in [(adopt(bootstrap(1..=3)), EXISTING_DATA), (restore(Ok(BACKUP)), 0)] {
        assert!(cluster.try_start_with(1, mode, applied).unwrap_err().contains("already exists"));
    }
}

#[test]
fn a_restored_directory_does_not_overwrite_existing_data() {
    let mut cluster = Cluster::unstarted(3, 1, |_, _| ());
    cluster.start_adopting(&[1]);
    cluster.assert_adopted(&[1, 2, 3]);
    cluster.back_up_and_restore();

    for mode in [StartMode::Restart, adopt(bootstrap(1..=3))] {
        assert!(cluster.try_start_with(1, mode, EXISTING_DATA).unwrap_err().contains("would be overwritten"));
    }
    cluster.try_start_with(1, StartMode::Restart, 0).unwrap();
}

#[test]
fn two_adopters_do_not_bootstrap_until_one_gives_up() {
    let mut cluster = Cluster::unstarted(3, 1, |_, _| ());
    cluster.start_adopting(&[2, 3]);
    cluster.advance(1_000);
    for id in 1..=3 {
        assert!(cluster.status(id).lineage.is_none() && cluster.waits_for(id).contains("servers 2 and 3"), "{id}");
    }

    cluster.reopen_directory(2);
    cluster.try_start_with(2, bootstrap(1..=3), 0).unwrap();
    cluster.assert_adopted(&[1, 2, 3]);
}

#[test]
fn a_member_with_data_does_not_accept_an_entry_that_was_created_without_it() {
    let mut cluster = Cluster::unstarted(3, 1, |_, _| ());
    cluster.start_adopting(&[]);
    cluster.until_bootstrapped(1);
    cluster.reopen_directory(2);
    cluster.try_start_with(2, adopt(bootstrap(1..=3)), EXISTING_DATA).unwrap();
    cluster.advance(3_000);

    assert!(cluster.status(2).lineage.is_none() && cluster.status(2).stopped.unwrap().contains("already exists"));
    assert!(cluster.server(2).host_events.iter().any(|event| matches!(event, HostEvent::GroupStopped { .. })));
}

#[test]
fn a_named_adopter_that_loses_its_directory_stops_and_can_rejoin_empty() {
    let mut cluster = Cluster::with_slots(3);
    cluster.start_at(1, 1);
    cluster.adopt_at(2, 2);
    cluster.start_at(3, 3);
    cluster.assert_adopted(&[1, 2, 3]);

    cluster.kill(2);
    cluster.adopt_at(2, 12);
    cluster.advance(AFTER_MS + SOON_MS);
    assert!(cluster.status(12).lineage.is_none() && cluster.status(12).stopped.unwrap().contains("already exists"));

    cluster.kill(12);
    cluster.start_at(2, 12);
    cluster.advance(AFTER_MS + SOON_MS);
    cluster.assert_adopted(&[1, 12, 3]);
}

#[test]
fn a_restored_group_continues_the_revisions_time_and_version_of_the_backup() {
    let mut cluster = Cluster::unstarted(3, 1, |_, _| ());
    cluster.versions =
        (1..=3).map(|id| (id, VersionRange { oldest: 0, newest: if id == 1 { 1 } else { 5 } })).collect();
    cluster.start(1);
    cluster.start(2);
    cluster.reopen_directory(3);
    assert_eq!(cluster.try_start_with(3, restore(Err("corrupt".into())), 0), Err("corrupt".into()));
    cluster.try_start_with(3, restore(Ok(BACKUP)), 0).unwrap();
    cluster.advance(1_000);
    assert!(cluster.waits_for(3).contains("server 1 cannot run the group in the backup"));

    cluster.versions.insert(1, VersionRange { oldest: 0, newest: 2 });
    cluster.reopen_directory(1);
    cluster.try_start_with(1, bootstrap(1..=3), 0).unwrap();
    cluster.assert_adopted(&[1, 2, 3]);

    let command = cluster.server(1).applied[0].clone();
    assert!(command.last_revision > BACKUP.revision() && command.log_time >= LogTime(1 << 55));
    assert_eq!((cluster.status(2).versions.host, cluster.status(2).may_have_old_holders), (2, Some(true)));
    assert!(cluster.restores_at_restart(3, restore(Err("the file is gone".into())), 0));
}
