//! Tests recovery from quorum loss on real servers. One server is recovered offline, becomes the sole voter and then
//! adds new members.

use std::sync::Arc;

use raft_engine::offline::{GroupReport, OfflineError, RECOVERY_WARNING, RecoveryRefusal, inspect, recover_quorum};
use raft_engine::{
    Consistency, Event, Group, GroupId, MemberChange, MemberRole, OpenError, Position, Priority, ServerId, StartMode,
};

use crate::{BOUND, Cluster, GROUP, List, Node, Seen};

const OTHER: GroupId = GroupId(2);

fn start_other(node: &Node, mode: StartMode) -> (Group, Arc<Seen>) {
    let seen = Arc::default();
    (node.server().start_group(OTHER, List::new(&seen), mode).unwrap(), seen)
}

fn report(node: &Node, group: GroupId) -> GroupReport {
    let report = inspect(&node.directory).unwrap();
    assert_eq!(report.server, ServerId(node.id));
    report.groups.into_iter().find(|found| found.group == group).unwrap()
}

/// Proposes an item in the other group and waits until each of its servers has `count` items.
fn propose_in_other(others: &[(Group, Arc<Seen>)], count: usize) {
    let session = others[0].0.session();
    session.propose("item", BOUND).unwrap();
    for (_, seen) in others {
        seen.wait("the other group", |state| state.items.len() == count);
    }
}

fn refusal<T: std::fmt::Debug>(result: Result<T, OfflineError>) -> RecoveryRefusal {
    match result {
        Err(OfflineError::Refused { refusal, .. }) => refusal,
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_surviving_server_continues_alone_and_adds_new_members() {
    let mut cluster = Cluster::new(3, &[]);
    let (usual, mut items) = (cluster.bootstrap(), Vec::new());
    let others: Vec<_> = cluster.nodes.iter().map(|node| start_other(node, usual.clone())).collect();
    cluster.propose_items(&mut items, 20);
    propose_in_other(&others, 1);

    // Server 3 will be recovered. New servers will receive this snapshot, which predates the recovery, followed by the
    // later entries.
    cluster.nodes[2].group().snapshot(BOUND).unwrap();
    cluster.propose_items(&mut items, 10);

    let given = Position { term: 1, index: 1 };
    for result in [
        inspect(&cluster.nodes[2].directory).map(drop),
        recover_quorum(&cluster.nodes[2].directory, "test", 3, GROUP, given, Default::default()).map(drop),
    ] {
        assert!(matches!(result, Err(OfflineError::Directory(OpenError::DirectoryLocked { .. }))), "{result:?}");
    }
    for node in &mut cluster.nodes {
        node.stop();
    }

    let before = report(&cluster.nodes[2], GROUP);
    assert!(
        cluster.nodes[..2].iter().all(|node| before.last.index >= report(node, GROUP).commit_index)
            && !before.is_recovered
    );
    assert_eq!(before.configuration.voters().count(), 3);
    assert!(before.snapshot.index > 20, "{before:?}");
    let other = report(&cluster.nodes[2], OTHER);

    let directory = cluster.nodes[2].directory.clone();
    let refused = refusal(recover_quorum(&directory, "test", 3, GROUP, given, Default::default()));
    assert!(matches!(refused, RecoveryRefusal::OtherPosition { found, .. } if found == before.last), "{refused}");
    let done = recover_quorum(&directory, "test", 3, GROUP, before.last, Default::default()).unwrap();
    assert_eq!((done.recovery.kept, done.recovery.former_lineage), (before.last, before.lineage.unwrap()));
    let again = refusal(recover_quorum(&directory, "test", 3, GROUP, done.position, Default::default()));
    assert!(matches!(again, RecoveryRefusal::OnlyVoter { is_recovered: true, .. }), "{again}");

    let after = report(&cluster.nodes[2], GROUP);
    assert_eq!((after.last, after.lineage), (done.position, Some(done.lineage)));
    assert_eq!(report(&cluster.nodes[2], OTHER), other, "the server's other group should not change");

    // When started with its usual arguments, the server leads alone and has every acknowledged item.
    cluster.open(2).start(usual.clone());
    let mut others = vec![start_other(&cluster.nodes[2], usual)];
    cluster.propose_items(&mut items, 10);
    assert!(cluster.nodes[2].group().read_barrier(Consistency::Linearizable, BOUND).unwrap() > done.position.index);
    let term = cluster.nodes[2].status().term;
    assert_eq!(term, done.position.term + 1);

    // The old servers stop the recovered group when they return, but they still participate in the other group.
    for slot in 0..2 {
        cluster.restart(slot);
        others.push(start_other(&cluster.nodes[slot], StartMode::Restart));
    }
    for old in &cluster.nodes[..2] {
        old.seen.wait_event("the group to stop", |event| {
            matches!(event, Event::GroupStopped { reason, .. } if reason.contains("recovered or restored without"))
        });
    }
    propose_in_other(&others, 2);
    for node in &mut cluster.nodes[..2] {
        node.stop();
    }
    assert!(cluster.nodes[2].is_leader() && cluster.nodes[2].status().term == term);
    cluster.nodes.drain(..2);

    // New servers join with new IDs.
    for slot in [cluster.add(), cluster.add()] {
        let contacts = vec![cluster.nodes[0].address.to_string()];
        cluster.open(slot).start(StartMode::Join { contacts });
    }
    let add = |node: &Node| MemberChange::Add {
        id: ServerId(node.id),
        role: MemberRole::Voter,
        priority: Priority::DEFAULT,
        address: node.address.to_string(),
        metadata: Vec::new(),
    };
    let changes = cluster.nodes[1..].iter().map(add).collect();
    cluster.nodes[0].group().change_members(changes, BOUND).unwrap();
    cluster.propose_items(&mut items, 10);

    // The new members run the group without the recovered server, even after a restart.
    cluster.nodes[0].stop();
    cluster.propose_items(&mut items, 5);
    for slot in 1..3 {
        cluster.restart(slot);
    }
    cluster.propose_items(&mut items, 5);
    for node in &mut cluster.nodes[1..] {
        node.stop();
    }
    assert_eq!(report(&cluster.nodes[1], GROUP).lineage, Some(done.lineage));
    assert!(RECOVERY_WARNING.contains("LOST"), "the warning should mention data loss");
}

#[test]
fn inspecting_a_foreign_directory_changes_nothing() {
    let root = tempfile::tempdir().unwrap();
    assert_eq!(refusal(inspect(root.path())), RecoveryRefusal::NoServer);
    assert_eq!(root.path().read_dir().unwrap().count(), 0);
    let missing = root.path().join("missing");
    assert!(matches!(inspect(&missing), Err(OfflineError::Directory(OpenError::Directory { .. }))));
    assert!(!missing.exists());
}
