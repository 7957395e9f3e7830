//! Tests that a witness notices when the other members reject it, and does not mistake anything else for that.

use super::disk::offline::{recover_on, request};
use super::*;
use crate::offline::RecoveryRequest;

const WITNESS: u64 = 3;

/// Returns the witness's problem after it has had time to dial every member again.
fn problem(cluster: &mut Cluster) -> Option<String> {
    cluster.advance(10_000);
    cluster.endpoint(WITNESS).witness_problem()
}

/// Replaces a server with an empty one from another cluster.
fn replace_with_stranger(cluster: &mut Cluster, id: u64) {
    cluster.kill(id);
    cluster.files.insert(id, Disk::default());
    let local = LocalServer { cluster: ClusterId::new("other").expect("a name"), id: ServerId(id) };
    let endpoint = Endpoint::open(default_settings(), local, cluster.disk(id), [7; 32]).expect("a directory");
    cluster.servers.insert(id, Server::new(endpoint));
    cluster.start_group(id, GROUP, bootstrap(1..=3));
}

#[test]
fn a_witness_is_rejected_only_while_most_members_reject_it() {
    let mut cluster = Cluster::with_witness(1, |_| {});
    cluster.kill(1);
    replace_with_stranger(&mut cluster, 2);
    assert_eq!(problem(&mut cluster), None);

    replace_with_stranger(&mut cluster, 1);
    assert!(problem(&mut cluster).expect("a problem").contains("different cluster"));

    cluster.kill(2);
    assert_eq!(problem(&mut cluster), None);
}

#[test]
fn strangers_that_dial_a_witness_do_not_reject_it() {
    let mut cluster = Cluster::unstarted(3, 1, |id, settings| settings.is_witness = id == WITNESS);
    cluster.start(WITNESS);
    for id in [1, 2] {
        replace_with_stranger(&mut cluster, id);
    }
    assert_eq!(problem(&mut cluster), None);
}

#[test]
fn a_witness_that_lost_its_directory_is_rejected() {
    let mut cluster = Cluster::with_witness(1, |_| {});
    cluster.kill(WITNESS);
    cluster.files.insert(WITNESS, Disk::default());
    cluster.run(WITNESS, WITNESS, cluster.settings[&WITNESS].clone(), [9; 32]);
    assert!(problem(&mut cluster).expect("a problem").contains("belongs to another data directory"));
}

#[test]
fn a_witness_that_a_recovery_left_out_is_rejected() {
    let mut cluster = Cluster::with_witness(1, |_| {});
    let last = cluster.bootstrapped(1).raft.last();
    for id in [1, 2] {
        cluster.kill(id);
    }
    assert_eq!(problem(&mut cluster), None);

    recover_on(cluster.disk(1), &RecoveryRequest { server: ServerId(1), group: GROUP, last, ..request() }, [9; 32]);
    cluster.start(1);
    assert!(problem(&mut cluster).expect("a problem").contains("lineage"));
}

#[test]
fn a_removed_witness_has_a_problem_only_if_it_has_no_other_group() {
    for groups in [1, 2] {
        let mut cluster = Cluster::with_witness(groups, |_| {});
        cluster.submit(1, removal_of(WITNESS));
        assert_eq!(problem(&mut cluster).is_some_and(|reason| reason.contains("was removed")), groups == 1);
    }
}
