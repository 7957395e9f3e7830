//! Empty servers create a cluster only when an operator asks, or when nothing suggests that it has existed.

use crate::client::{OperatorAnswer, OperatorRequest};
use crate::endpoint::tests::{Cluster, Event, GROUP, MemberSpec, StartMode, bootstrap};
use crate::endpoint::{InitialMember, Role};
use crate::memory_disk::Disk;
use crate::types::{GroupId, GroupSettings, ServerId};

/// Long enough for any bootstrap, and for an operator's permission to expire.
const LONG_MS: u64 = 12_000;

impl Cluster {
    fn unattended(count: u64, groups: u64) -> Self {
        Self { waits_for_init: true, ..Self::unstarted(count, groups, |_, _| {}) }
    }

    fn init(&mut self, id: u64) -> OperatorAnswer {
        self.permit(id, true)
    }

    fn permit(&mut self, id: u64, is_allowed: bool) -> OperatorAnswer {
        self.handle(
            id,
            Event::Operate { call: 1, group: GroupId(0), request: OperatorRequest::Init { is_allowed }.into() },
        );
        self.settle();
        self.server(id).operated.remove(&1).unwrap()
    }

    fn init_all(&mut self) {
        for id in Vec::from_iter(self.servers.keys().copied()) {
            self.init(id);
        }
    }

    /// Starts a server whose group has three members on the loopback interface.
    fn start_on_loopback(&mut self, id: u64) {
        self.names = (1..=3).map(|id| (format!("127.0.0.1:{id}"), id)).collect();
        self.last_tag += 1;
        self.run(id, id, self.settings[&id].clone(), [id as u8 + 16 * self.last_tag as u8; 32]);
        let members = (1..=3).map(|id| MemberSpec::new(ServerId(id), format!("127.0.0.1:{id}"))).collect();
        self.start_group(id, GROUP, StartMode::Bootstrap { members, settings: GroupSettings::default() });
        self.settle();
    }

    fn wipe(&mut self, id: u64) {
        self.kill(id);
        self.files.insert(id, Disk::default());
    }

    #[track_caller]
    fn assert_all_wait(&mut self, reason: &str) {
        self.advance(LONG_MS);
        for id in Vec::from_iter(self.servers.keys().copied()) {
            assert_eq!(self.status(id).role, Role::Bootstrapping, "server {id}");
        }
        let reasons = Vec::from_iter(self.servers.values().filter_map(|server| {
            server.endpoint.group_status(GROUP).filter(|status| status.awaits_init)?.not_bootstrapped
        }));
        assert!(reasons.iter().any(|it| it.contains(reason) && it.contains("raftctl init")), "{reasons:?}");
    }
}

#[test]
fn empty_servers_wait_for_an_operator() {
    for count in [1, 3] {
        let mut cluster = Cluster::unattended(count, 2);
        (1..=count).for_each(|id| cluster.start(id));
        cluster.assert_all_wait("If the cluster is new");

        let initial_members = (1..=count).map(|id| format!("host:{id}")).collect();
        assert_eq!(cluster.init(count), OperatorAnswer::Creation { is_member: false, initial_members });
        cluster.init_all();
        cluster.wait_for_leader();
        assert_eq!(cluster.init(1), OperatorAnswer::Creation { is_member: true, initial_members: Vec::new() });
    }
}

#[test]
fn the_operators_permission_expires() {
    let mut cluster = Cluster::unattended(3, 1);
    cluster.start(1);
    cluster.init(1);
    cluster.advance(LONG_MS);

    (2..=3).for_each(|id| cluster.start(id));
    cluster.assert_all_wait("If the cluster is new");
}

#[test]
fn the_operator_can_withdraw_the_permission() {
    let mut cluster = Cluster::unattended(3, 1);
    cluster.start(1);
    cluster.init(1);
    cluster.permit(1, false);

    (2..=3).for_each(|id| cluster.start(id));
    cluster.assert_all_wait("If the cluster is new");
}

#[test]
fn a_cluster_bootstraps_further_groups_by_itself() {
    let mut cluster = Cluster::unattended(3, 1);
    (1..=3).for_each(|id| cluster.start(id));
    cluster.init_all();
    cluster.wait_for_leader();

    cluster.groups = 2;
    for id in 1..=3 {
        cluster.kill(id);
        cluster.start(id);
    }
    cluster.wait_for_leader();
}

#[test]
fn a_group_waits_only_until_its_coordinator_has_joined_the_cluster() {
    let (first, second) = (GROUP, GroupId(GROUP.0 + 1));
    let mut cluster = Cluster::unattended(3, 0);
    (1..=3).for_each(|id| cluster.start(id));
    for (group, members) in [(first, [1, 2]), (second, [2, 3])] {
        members.into_iter().for_each(|id| cluster.start_group(id, group, bootstrap(members)));
    }
    cluster.advance(LONG_MS);

    cluster.init(1);
    assert!(cluster.endpoint(3).group_status(second).unwrap().lineage.is_some());
}

#[test]
fn servers_that_lose_all_directories_at_once_do_not_create_another_cluster() {
    let mut cluster = Cluster::new(3);
    cluster.waits_for_init = true;
    (1..=3).for_each(|id| cluster.wipe(id));
    (1..=3).for_each(|id| cluster.start(id));
    cluster.assert_all_wait("If it has had data");
}

#[test]
fn a_cluster_on_loopback_starts_by_itself_but_only_once() {
    for order in [[1, 2, 3], [3, 2, 1]] {
        let mut cluster = Cluster::unattended(3, 1);
        order.into_iter().for_each(|id| cluster.start_on_loopback(id));
        cluster.wait_for_leader();

        for id in order {
            cluster.wipe(id);
            cluster.start_on_loopback(id);
            cluster.advance(3_000);
        }
        cluster.assert_all_wait("has existed before");

        order.into_iter().for_each(|id| cluster.kill(id));
        order.into_iter().for_each(|id| cluster.start_on_loopback(id));
        cluster.assert_all_wait("has existed before");

        cluster.init_all();
        cluster.wait_for_leader();
    }
}

#[test]
fn named_servers_that_lose_their_directories_one_by_one_wait_for_an_operator() {
    for is_loopback in [false, true] {
        let mut cluster = Cluster::with_slots(3);
        if is_loopback {
            let settings = cluster.settings.get_mut(&1).unwrap();
            for (slot, InitialMember { address, .. }) in (1..).zip(&mut settings.initial_members) {
                *address = format!("127.0.0.1:{slot}");
            }
        }
        let start = |cluster: &mut Cluster, slot: u64, server| {
            cluster.start_at(slot, server);
            cluster.names.insert(format!("127.0.0.1:{slot}"), server);
        };
        (1..=3).for_each(|slot| start(&mut cluster, slot, slot));
        cluster.wait_for_leader();

        // Without a majority, the last server cannot add the others.
        cluster.waits_for_init = true;
        (2..=3).for_each(|id| cluster.kill(id));
        cluster.advance(3_000);
        (2..=3).for_each(|slot| start(&mut cluster, slot, 10 + slot));
        cluster.advance(3_000);
        cluster.kill(1);
        (12..=13).for_each(|id| cluster.kill(id));
        (1..=3).for_each(|slot| start(&mut cluster, slot, 10 + slot));
        cluster.assert_all_wait("has existed before");

        cluster.init_all();
        cluster.advance(5_000);
        assert!(cluster.leader().is_some());
    }
}
