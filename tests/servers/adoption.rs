//! Starting a group from an existing state, and restoring one group into a running cluster.

use std::path::Path;
use std::sync::Arc;

use raft_engine::{BackupSource, Consistency, EXISTING_DATA, Group, GroupId, StartMode};

use crate::{BOUND, Cluster, GROUP, List, Seen};

fn restore(cluster: &Cluster, path: &Path, group: GroupId) -> StartMode {
    let StartMode::Bootstrap { members, settings } = cluster.bootstrap() else { unreachable!() };
    StartMode::Restore { members, settings, backup: BackupSource::new(path, group) }
}

#[test]
fn an_existing_state_reaches_every_member_and_is_not_restored_over_itself() {
    let mut cluster = Cluster::stopped(3, &[]);
    let StartMode::Bootstrap { members, settings } = cluster.bootstrap() else { unreachable!() };
    let (bootstrap, adopt) = (cluster.bootstrap(), StartMode::Adopt { members, settings });

    let seen = Arc::new(Seen::default());
    seen.change(|state| (state.items, state.revision) = (vec![b"old".to_vec()], EXISTING_DATA));
    cluster.open(0).start(bootstrap.clone());
    cluster.open(2).start(bootstrap.clone());
    let refusal = cluster.open(1).server().start_group(GROUP, List::new(&seen), bootstrap).err().unwrap();
    assert!(refusal.to_string().contains("would be overwritten"), "{refusal}");

    for _ in 0..2 {
        cluster.nodes[1].start_with(List::new(&seen), adopt.clone());
        cluster.nodes[1].group().read_barrier(Consistency::Linearizable, BOUND).unwrap();
        cluster.nodes[1].stop();
        cluster.open(1);
    }
    cluster.nodes[1].start_with(List::new(&seen), adopt);
    cluster.propose("new");

    for seen in [&cluster.nodes[0].seen, &seen, &cluster.nodes[2].seen] {
        seen.wait("both items", |state| state.items == [b"old", b"new"]);
    }
    seen.change(|state| assert_eq!((state.snapshots, state.restores), (1, 0)));
}

#[test]
fn a_deleted_group_is_restored_under_a_new_id_while_another_keeps_serving() {
    const DELETED: GroupId = GroupId(2);
    const RESTORED: GroupId = GroupId(3);
    let mut cluster = Cluster::new(3, &[]);
    let start = |cluster: &Cluster, slot: usize, id, mode| {
        let seen = Arc::new(Seen::default());
        cluster.nodes[slot].server().start_group(id, List::new(&seen), mode).map(|group| (group, seen))
    };

    let old = [0, 1, 2].map(|slot| start(&cluster, slot, DELETED, cluster.bootstrap()).unwrap().0);
    let large = vec![7; 600_000];
    let revision = old[0].session().propose(&large, BOUND).unwrap().revision;
    cluster.propose("other");
    let (path, mut bytes) = (cluster.path("backup"), Vec::new());
    let groups: [Group; 2] = [cluster.nodes[0].group().clone(), old[0].clone()];
    raft_engine::backup::write(&groups, &mut bytes, BOUND).unwrap();
    old[0].delete(BOUND).unwrap();

    let mut corrupt = bytes.clone();
    corrupt[bytes.len() / 2] ^= 1;
    for (content, group, expected) in [
        (&bytes[..bytes.len() - 1], DELETED, "truncated"),
        (&corrupt, DELETED, "corrupt"),
        (&bytes, GroupId(9), "does not contain group 9"),
    ] {
        std::fs::write(&path, content).unwrap();
        let refusal = start(&cluster, 1, RESTORED, restore(&cluster, &path, group)).err().unwrap();
        assert!(refusal.to_string().contains(expected), "{refusal}");
    }

    let mode = restore(&cluster, &path, DELETED);
    let modes = [cluster.bootstrap(), mode.clone(), cluster.bootstrap()];
    let new = [0, 1, 2].map(|slot| start(&cluster, slot, RESTORED, modes[slot].clone()).unwrap());
    cluster.propose("meanwhile");
    assert!(new[0].0.session().propose("new", BOUND).unwrap().revision > revision);
    for (_, seen) in &new {
        seen.wait("both items", |state| state.items == [&large[..], b"new"]);
    }

    std::fs::remove_file(&path).unwrap();
    cluster.nodes[1].stop();
    cluster.open(1);
    start(&cluster, 1, RESTORED, mode).unwrap().1.wait("both items", |state| state.items.len() == 2);
}
