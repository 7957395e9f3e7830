//! Tests for when a group's format and version are upgraded, and for how an outdated server behaves.

use super::*;
use crate::types::{Format, MemberRole, Priority, Version, VersionRange};

const OLD: Format = Format::NEWEST;
const NEW: Format = Format::TRIAL;

impl Cluster {
    /// Creates three servers, led by server 1, that wait `wait_ms` before upgrading the format.
    fn to_upgrade(wait_ms: Option<u64>) -> Self {
        let mut cluster =
            Self::with_settings(3, |_, settings| settings.upgrade_after = wait_ms.map(Duration::from_millis));
        cluster.make_leader(1);
        cluster
    }

    /// Sets the newest format and state machine version that a server supports from its next start.
    fn install(&mut self, id: u64, format: Format, newest: Version) {
        self.settings.get_mut(&id).unwrap().newest_format = format;
        self.versions.insert(id, VersionRange { oldest: 0, newest });
    }

    fn restart_with(&mut self, ids: &[u64], format: Format, version: Version) {
        for &id in ids {
            self.kill(id);
            self.install(id, format, version);
            self.next_tag();
            self.start(id);
            self.advance(1_000);
        }
    }

    fn group_versions(&self, id: u64) -> (Format, Version) {
        (self.status(id).versions.format, self.status(id).versions.host)
    }

    /// The format and version in a server's latest configuration, even if it is uncommitted.
    fn logged_versions(&self, id: u64) -> (Format, Version) {
        let versions = self.status(id).configuration.unwrap().versions;
        (versions.format, versions.host)
    }

    /// Returns the error that prevents a stopped server from starting its group with this format and these versions.
    fn refusal(&mut self, id: u64, format: Format, versions: VersionRange) -> String {
        let settings = Settings { newest_format: format, ..self.settings[&id].clone() };
        match self.open(id, id, settings, [99; 32]) {
            Ok(mut endpoint) => {
                endpoint.start_group(Time(0), GROUP, StartMode::Restart, (0, versions.into())).unwrap_err().to_string()
            }
            Err(error) => error.to_string(),
        }
    }

    /// Starts server 4, and asks the leader to add it.
    fn add_fourth(&mut self, format: Format, versions: VersionRange) -> End {
        let leader = self.wait_for_leader();
        self.files.insert(4, Disk::default());
        self.settings.insert(4, Settings { newest_format: format, ..default_settings() });
        self.versions.insert(4, versions);
        self.run(4, 4, self.settings[&4].clone(), [4; 32]);
        self.start_group(4, GROUP, StartMode::Join { contacts: vec!["host:1".into()] });

        let add = MemberChange::Add {
            id: ServerId(4),
            role: MemberRole::Voter,
            priority: Priority(1),
            address: "host:4".into(),
            metadata: Vec::new(),
        };
        let tag = self.submit_with_timeout(leader, Request::ChangeMembers { changes: vec![add] }, 60_000);
        self.advance(4_000);
        self.result_of(leader, tag).unwrap().clone()
    }
}

fn up_to(newest: Version) -> VersionRange {
    VersionRange { oldest: 0, newest }
}

#[test]
fn a_new_group_starts_with_the_newest_common_format_and_version() {
    let mut cluster = Cluster::unstarted(3, 1, |_, _| ());
    for (id, version) in [(1, 5), (2, 3), (3, 4)] {
        cluster.install(id, NEW, version);
    }
    for id in 1..=3 {
        cluster.start(id);
    }
    let leader = cluster.wait_for_leader();
    assert_eq!(cluster.endpoint(leader).observe_configurations(GROUP)[0].1.versions.host, 3);
    assert_eq!(cluster.group_versions(leader), (NEW, 3));
}

#[test]
fn a_new_group_waits_until_its_members_have_a_version_in_common() {
    for old in [1, 3] {
        let mut cluster = Cluster::unstarted(3, 1, |_, _| ());
        cluster.versions.extend((1..=3).filter(|id| *id != old).map(|id| (id, VersionRange { oldest: 2, newest: 2 })));
        for id in 1..=3 {
            cluster.start(id);
        }
        cluster.advance(1_000);
        assert!(cluster.status(1).not_bootstrapped.is_some_and(|why| why.contains("in common")));
        cluster.restart_with(&[old], OLD, 2);
        let leader = cluster.wait_for_leader();
        assert_eq!(cluster.group_versions(leader), (OLD, 2));
    }
}

#[test]
fn the_version_is_upgraded_in_steps_once_all_members_support_it() {
    let mut cluster = Cluster::to_upgrade(None);
    cluster.restart_with(&[1, 2], OLD, 2);
    assert_eq!(cluster.group_versions(1), (OLD, 0));
    cluster.kill(3);
    cluster.advance(2_000);
    assert_eq!(cluster.group_versions(1), (OLD, 0), "a member that is down has announced nothing");

    let before = cluster.status(1).applied_revision;
    cluster.install(3, OLD, 3);
    cluster.start(3);
    cluster.advance(1_000);
    for id in 1..=3 {
        assert_eq!((cluster.group_versions(id), cluster.status(id).applied_revision), ((OLD, 2), before + 2));
    }
}

#[test]
fn the_version_is_upgraded_when_the_outdated_member_is_removed() {
    let mut cluster = Cluster::to_upgrade(None);
    cluster.restart_with(&[1, 2], OLD, 1);
    cluster.make_leader(1);
    cluster.submit_to_leader(removal_of(3));
    cluster.advance(500);
    assert_eq!(cluster.group_versions(1), (OLD, 1));
}

#[test]
fn a_limit_holds_the_version_back_until_it_is_lifted() {
    let mut cluster = Cluster::to_upgrade(None);
    let unlimited = cluster.settings[&3].clone();
    cluster.settings.get_mut(&3).unwrap().version_limit = Some(1);
    cluster.restart_with(&[3, 2, 1], OLD, 2);
    cluster.make_leader(1);
    assert_eq!(cluster.group_versions(1), (OLD, 1));
    cluster.handle(3, Event::Configure(Box::new(unlimited)));
    cluster.advance(500);
    assert_eq!(cluster.group_versions(1), (OLD, 2));
}

#[test]
fn the_limit_of_a_witness_holds_the_version_back_until_it_is_lifted() {
    let mut cluster = Cluster::with_settings(3, |id, settings| {
        (settings.is_witness, settings.version_limit) = (id == 3, (id == 3).then_some(1))
    });
    cluster.restart_with(&[1, 2], OLD, 2);
    cluster.restart_with(&[3], OLD, 0);
    assert_eq!(cluster.group_versions(1), (OLD, 1));

    let unlimited = Settings { version_limit: None, ..cluster.settings[&3].clone() };
    cluster.handle(3, Event::Configure(Box::new(unlimited)));
    cluster.advance(500);
    assert_eq!(cluster.group_versions(1), (OLD, 2));
}

#[test]
fn a_new_group_does_not_start_above_a_limit() {
    let mut cluster = Cluster::unstarted(2, 1, |id, settings| settings.version_limit = (id == 2).then_some(1));
    for id in 1..=2 {
        cluster.versions.insert(id, VersionRange { oldest: 2, newest: 2 });
        cluster.start(id);
    }
    cluster.advance(1_000);
    assert!(cluster.status(1).not_bootstrapped.is_some_and(|why| why.contains("`version_limit` of server 2")));
}

#[test]
fn a_new_group_does_not_prevent_the_downgrade_of_older_groups() {
    // Server 1 creates the new group, either with or without having the older one.
    for older_members in [1..=3, 2..=3] {
        let mut cluster = Cluster::unstarted(3, 1, |_, settings| settings.upgrade_after = None);
        let run_all = |cluster: &mut Cluster, format: Format| {
            for id in 1..=3 {
                cluster.kill(id);
                cluster.install(id, format, 0);
                cluster.run(id, id, cluster.settings[&id].clone(), [id as u8 + 16 * format.0 as u8; 32]);
            }
            for id in older_members.clone() {
                cluster.start_group(id, GROUP, bootstrap(older_members.clone()));
            }
            cluster.advance(2_000);
        };
        run_all(&mut cluster, OLD);
        run_all(&mut cluster, NEW);

        for id in 1..=3 {
            cluster.start_group(id, GroupId(8), bootstrap(1..=3));
        }
        cluster.advance(3_000);
        assert!(cluster.leader_of(GroupId(8)).is_some());
        assert_eq!([2, 3].map(|id| cluster.endpoint(id).shared.log.storage.format()), [OLD; 2]);
    }
}

#[test]
fn a_stopped_group_withdraws_its_version() {
    let mut cluster = Cluster::to_upgrade(None);
    cluster.restart_with(&[3, 1], OLD, 1);
    cluster.make_leader(1);
    cluster.stop_group(3, GROUP);
    cluster.restart_with(&[2], OLD, 1);
    assert_eq!(cluster.group_versions(1), (OLD, 0));
}

#[test]
fn a_witness_constrains_the_format_but_not_the_version() {
    let mut cluster = Cluster::with_settings(3, |id, settings| {
        (settings.is_witness, settings.upgrade_after) = (id == 3, Some(Duration::ZERO))
    });
    cluster.restart_with(&[1, 2], NEW, 1);
    cluster.advance(1_000);
    assert_eq!(cluster.group_versions(1), (OLD, 1));
    cluster.restart_with(&[3], NEW, 0);
    assert_eq!(cluster.group_versions(1), (NEW, 1));
}

#[test]
fn the_format_upgrade_delay_survives_elections_and_restarts_after_a_downgrade() {
    let mut cluster = Cluster::to_upgrade(Some(10_000));
    cluster.restart_with(&[1, 2, 3], NEW, 0);
    cluster.advance(6_000);
    cluster.restart_with(&[2], OLD, 0);
    cluster.restart_with(&[2], NEW, 0);
    cluster.advance(5_000);
    let leader = cluster.wait_for_leader();
    cluster.restart_with(&[leader], NEW, 0);
    assert_eq!(cluster.group_versions(1), (OLD, 0));
    cluster.advance(5_000);
    assert_eq!(cluster.group_versions(1), (NEW, 0));
}

#[test]
fn the_format_of_a_quiescent_group_is_upgraded() {
    let mut cluster = Cluster::with_settings(3, |_, settings| {
        (settings.many_groups, settings.upgrade_after) = (1, Some(Duration::from_secs(10)))
    });
    cluster.restart_with(&[1, 2, 3], NEW, 0);
    cluster.advance(10_000);
    assert_eq!(cluster.group_versions(1), (NEW, 0));
}

#[test]
fn an_operator_raises_the_format_or_learns_who_holds_it_back() {
    let mut cluster = Cluster::to_upgrade(None);
    cluster.restart_with(&[1, 2], NEW, 0);
    cluster.make_leader(1);
    let reason = "the group stays at format 3, because server 3 does not support a newer format: upgrade its library";
    assert_eq!(cluster.submit_to_leader(Request::Upgrade), refused(NotApplied::InvalidState(reason.into())));
    cluster.restart_with(&[3], NEW, 0);
    assert_eq!(cluster.group_versions(1), (OLD, 0));
    assert!(matches!(cluster.submit_to_leader(Request::Upgrade), End::Ended(Outcome::MembersChanged { .. })));
    assert_eq!(cluster.group_versions(1), (NEW, 0));
}

#[test]
fn an_old_library_can_read_all_data_until_the_format_is_upgraded() {
    let mut cluster = Cluster::to_upgrade(None);
    cluster.restart_with(&[1, 2], NEW, 0);
    cluster.make_leader(1);
    cluster.assert_applies(1, b"new", 500);
    cluster.submit_to_leader(Request::Snapshot);
    assert_eq!(cluster.status(3).outdated, None);
    cluster.restart_with(&[1, 2], OLD, 0);
    let leader = cluster.wait_for_leader();
    cluster.assert_applies(leader, b"old", 500);
}

#[test]
fn an_old_library_rejects_a_newer_directory_and_reports_the_required_release() {
    let mut cluster = Cluster::to_upgrade(Some(0));
    cluster.restart_with(&[1, 2, 3], NEW, 0);
    cluster.kill(2);
    let reason = cluster.refusal(2, OLD, up_to(0));
    assert!(reason.contains("it has format 4, which needs libraft the trial build or a later release"), "{reason}");
}

#[test]
fn a_state_machine_outside_the_version_of_its_log_does_not_start() {
    let mut cluster = Cluster::to_upgrade(None);
    cluster.restart_with(&[1, 2, 3], OLD, 2);
    cluster.kill(2);
    assert!(cluster.refusal(2, OLD, up_to(1)).contains("has version 1, but the group needs version 2"));
    assert!(cluster.refusal(2, OLD, VersionRange { oldest: 3, newest: 3 }).contains("continue from version 2"));
}

#[test]
fn a_date_is_rejected_as_a_version() {
    let mut cluster = Cluster::to_upgrade(None);
    cluster.kill(2);
    assert!(cluster.refusal(2, OLD, up_to(20_270_101)).contains("instead of using a date"));
}

#[test]
fn a_server_that_is_too_old_is_not_added() {
    for (format, version, lacks) in [(OLD, 1, "needs format 4"), (NEW, 0, "needs version 1")] {
        let mut cluster = Cluster::to_upgrade(Some(0));
        cluster.restart_with(&[1, 2, 3], NEW, 1);
        let end = cluster.add_fourth(format, up_to(version));
        assert!(
            matches!(&end, End::Ended(Outcome::NotApplied(NotApplied::InvalidState(why))) if why.contains(lacks)),
            "{end:?}"
        );
    }
}

#[test]
fn a_new_member_need_not_know_the_versions_before_the_last_upgrade() {
    let mut cluster = Cluster::to_upgrade(None);
    cluster.restart_with(&[2, 3], OLD, 1);
    cluster.assert_applies(1, b"of version 0", 500);
    cluster.restart_with(&[1], OLD, 1);
    let end = cluster.add_fourth(OLD, VersionRange { oldest: 1, newest: 1 });
    assert!(matches!(end, End::Ended(Outcome::MembersChanged { .. })), "{end:?}");
    assert_eq!((cluster.group_versions(4), cluster.status(4).stopped), ((OLD, 1), None));
}

/// Creates a cluster whose leader, server 1, has appended an upgrade to this format and version that no other server
/// has received.
fn with_unreplicated_upgrade(format: Format, version: Version) -> Cluster {
    let mut cluster = Cluster::to_upgrade(None);
    cluster.settings.get_mut(&1).unwrap().version_limit = Some(0);
    cluster.restart_with(&[1, 2, 3], format, version);
    cluster.make_leader(1);
    cluster.assert_applies(1, b"before the raise", 500);

    cluster.held.extend([(1, 2), (1, 3)]);
    let settings =
        Settings { version_limit: None, upgrade_after: Some(Duration::ZERO), ..cluster.settings[&1].clone() };
    cluster.handle(1, Event::Configure(Box::new(settings)));
    cluster.advance(5);
    assert_eq!(cluster.logged_versions(1), (format, version));
    cluster
}

#[test]
fn a_downgraded_member_rejects_an_upgrade_and_reports_it() {
    for (format, version, lacks) in [(OLD, 1, "needs version 1"), (NEW, 0, "libraft the trial build")] {
        let mut cluster = with_unreplicated_upgrade(format, version);
        cluster.kill(3);
        cluster.held.clear();
        cluster.advance(500);
        assert_eq!(cluster.group_versions(1), (format, version));

        cluster.install(3, OLD, 0);
        cluster.start(3);
        cluster.advance(1_000);

        assert_eq!(cluster.logged_versions(3), (OLD, 0));
        let outdated = cluster.status(3).outdated;
        assert!(outdated.as_ref().is_some_and(|reason| reason.contains(lacks)), "{outdated:?}");
        assert!(matches!(
            cluster.propose_and_settle(3, b""),
            Some(End::Ended(Outcome::NotApplied(NotApplied::Unavailable(_))))
        ));
        cluster.assert_applies(1, b"without 3", 100);

        let refusal = cluster.endpoint(3).view_for_welcome(GROUP).unwrap_err();
        assert!(refusal.contains("outdated"), "clients must try another member: {refusal}");
    }
}

#[test]
fn a_downgraded_member_does_not_count_toward_the_quorum_for_an_upgrade() {
    for (format, version) in [(OLD, 1), (NEW, 0)] {
        let mut cluster = with_unreplicated_upgrade(format, version);
        cluster.kill(3);
        cluster.held.remove(&(1, 3));
        cluster.install(3, OLD, 0);
        cluster.start(3);
        cluster.advance(200);
        assert!(cluster.status(3).outdated.is_some());
        assert_eq!((cluster.logged_versions(3), cluster.group_versions(1)), ((OLD, 0), (OLD, 0)));
    }
}

#[test]
fn a_leader_that_cannot_commit_an_upgrade_is_replaced() {
    for (format, version) in [(OLD, 1), (NEW, 0)] {
        let mut cluster = with_unreplicated_upgrade(format, version);
        for id in [2, 3] {
            cluster.kill(id);
        }
        cluster.held.clear();
        for id in [2, 3] {
            cluster.install(id, OLD, 0);
            cluster.start(id);
        }
        cluster.advance(3_000);
        let leader = cluster.wait_for_leader();
        cluster.assert_applies(leader, b"after the way back", 500);
        assert_eq!(cluster.logged_versions(1), (OLD, 0));
    }
}

#[test]
fn a_recovery_that_drops_an_upgrade_keeps_the_version_before_it() {
    let (recovery, _) = with_unreplicated_upgrade(OLD, 1).lose_and_recover(b"before the raise");
    assert_eq!((recovery.dropped > 1, recovery.configuration.versions.host), (true, 0));
}

/// The server has just started, so it cannot know yet that one of the commands requires a newer version.
#[test]
fn commands_keep_their_order_and_only_those_that_are_too_new_fail() {
    let mut cluster = Cluster::to_upgrade(None);
    cluster.kill(3);
    cluster.install(3, OLD, 1);
    cluster.start(3);
    cluster.restart_with(&[1, 2], OLD, 1);
    cluster.kill(3);
    cluster.start(3);

    let commands = [(b"a", 1), (b"b", 2), (b"c", 0)].map(|(command, min_version)| {
        (RequestId(cluster.next_tag()), NewEntry { min_version, ..NewEntry::command(None, command) })
    });
    let (too_new, deadline) = (commands[1].0, Some(cluster.now + Duration::from_secs(5)));
    cluster.handle(3, Event::Propose { group: GROUP, entries: commands.into(), deadline });
    cluster.advance(2_000);

    assert_eq!(cluster.result_of(3, too_new.0), Some(&refused(NotApplied::VersionTooLow { present: 1 })));
    assert!(cluster.applied(3).ends_with(&[b"a", b"c"]), "{:?}", cluster.applied(3));
}
