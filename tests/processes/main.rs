//! Servers in processes of their own, which are killed, paused, cut off and attacked. The tests run one after the other.

#![allow(clippy::disallowed_methods, reason = "real processes live in real time")]

mod backups;
mod budgets;
mod clients;
mod cuts;
mod descriptors;
mod hostile;
mod kills;
mod locks;
mod members;
mod operators;
mod syscalls;
mod upgrades;
mod witness;

use raft_tests::kv::KvCluster;
use raft_tests::workload::{Record, Workload};

/// Stops the clients, and checks the servers against what the clients saw. Returns that, and the digest of the state.
fn check(cluster: &KvCluster, workload: Workload) -> (Record, String) {
    let record = workload.stop();
    println!("{:?}, {} ledger keys acknowledged", record.outcomes, record.ledger_length());
    cluster.leader();
    let (applied, digest) = cluster.wait_equal();
    println!("all replicas equal at command {applied}: {digest}");
    record.assert_linearizable();
    record.assert_ledger(&cluster.client_addresses());
    (record, digest)
}

/// The same, and then ends the servers. The state is on the disks: it survives an orderly restart as well.
fn check_with_restart(cluster: &mut KvCluster, workload: Workload) {
    let (record, digest) = check(cluster, workload);
    cluster.terminate_all();
    cluster.start_all();
    assert_eq!(cluster.wait_equal().1, digest, "a restart changed the state");
    record.assert_ledger(&cluster.client_addresses());
    cluster.terminate_all();
}
