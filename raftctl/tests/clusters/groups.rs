//! Tests the diagnosis of servers that run several groups, each with its own members.

use crate::advice::advised;
use crate::cluster::Cluster;

/// Starts a cluster whose three servers also run group 7.
fn with_group_7() -> Cluster {
    let cluster = Cluster::new();
    (1..=3).for_each(|id| cluster.start_group(id, 7));
    cluster.until_healthy(1);
    cluster
}

#[test]
fn health_fails_while_a_voter_does_not_run_its_other_group() {
    let mut cluster = with_group_7();
    cluster.stop(3);
    cluster.start(3);

    let status = cluster.until_says(1, "status", "the application on server 3 has not started group 7");
    status.says(1, &["losing one more voter would stop group 7"]);
    cluster.ask(1, "health").says(1, &[]);
    cluster.ask(1, &advised(&status, "status")).says(1, &["has not started group 7"]);
    cluster.ask_until(3, "health --local", |ran| ran.code == 0);

    cluster.start_group(3, 7);
    cluster.until_healthy(1);
}

#[test]
fn each_group_is_judged_by_its_own_members() {
    let mut cluster = with_group_7();
    cluster.join_group(4, 2, 7);
    cluster.change(2, &format!("add 4 {} --replace 1 --group 7", cluster.address(4)));

    // Server 4 does not have group 1, and server 1 has left group 7.
    let all = Vec::from_iter((1..=4).map(|id| cluster.address(id))).join(",");
    cluster.ask_until(1, &format!("health --address {all}"), |ran| ran.code == 0);

    cluster.stop(4);
    cluster
        .until_says(1, "health", &format!("server 4 at {} is not running", cluster.address(4)))
        .says(1, &["group 7"]);
}

#[test]
fn no_advice_empties_a_directory_that_another_group_needs() {
    let cluster = with_group_7();
    cluster.seen(3).change(|state| state.failure = Some("broken".into()));
    cluster.propose(1, 1);
    cluster.until_says(1, "status", "has stopped on server 3: ");
    cluster.until_says(1, "status", "start a new server with ID 4 and an empty directory");

    cluster.change(3, "remove 1 --group 7");
    cluster.change(3, "remove 2 --group 7");
    let status = cluster.until_says(1, "status", "keep the directory of server 3");
    assert!(!status.says(1, &["the only copy of group 7"]).text.contains("empty directory"), "{}", status.text);
}
