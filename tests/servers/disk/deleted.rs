//! Tests a server whose files are deleted while it is running.

use std::fs;

use crate::{BOUND, Cluster, until};

#[test]
fn a_write_to_a_deleted_log_is_not_acknowledged() {
    let cluster = Cluster::new(1, &[]);
    let node = &cluster.nodes[0];
    node.group().propose(b"before", BOUND).unwrap();

    // The server may create a file while the directory is being emptied.
    until("the directory to be deleted", || fs::remove_dir_all(&node.directory).is_ok());
    node.group().propose(b"after", BOUND).unwrap_err();
    until("the server to stop", || node.server().status().engine.stopped.is_some());
}
