//! When a server dials a peer again.

use crate::endpoint::tests::*;
use crate::transport::Backoff;

fn is_connected(cluster: &mut Cluster, from: u64, to: u64) -> bool {
    cluster.settle();
    cluster.endpoint(from).shared.peers.peer(ServerId(to)).is_some()
}

#[test]
fn a_connection_that_breaks_is_replaced_at_once() {
    let mut cluster = Cluster::new(3);
    let (_, from, to) = cluster.roles();
    cluster.pass(100);
    cluster.break_dialled(from, to);
    assert!(is_connected(&mut cluster, from, to));
}

/// Otherwise a peer that ends every connection after its handshake would keep this server busy.
#[test]
fn a_connection_that_breaks_early_is_replaced_later() {
    let mut cluster = Cluster::new(3);
    let (_, from, to) = cluster.roles();
    cluster.pass(100);
    cluster.break_dialled(from, to);
    assert!(is_connected(&mut cluster, from, to));
    cluster.break_dialled(from, to);
    cluster.pass(5);
    assert!(!is_connected(&mut cluster, from, to));
    cluster.pass(Backoff::SHORTEST.as_millis() as u64);
    assert!(is_connected(&mut cluster, from, to));
}
