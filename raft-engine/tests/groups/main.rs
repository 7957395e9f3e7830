//! A thousand groups on three servers, each server a process of its own over loopback and a real disk.

mod processes;

use std::time::Duration;

use processes::{BOUND, Cluster, Process, now, serve, wait};

/// How long after a kill every group must commit again: one or two election timeouts, and the time that two slow cores
/// need for some hundred elections.
const FAILOVER_BOUND: Duration = Duration::from_secs(10);

/// The body of a server's process. Does nothing in the test's own process.
#[test]
fn server_process() {
    serve();
}

#[test]
fn a_thousand_groups_survive_a_killed_server() {
    let start = now();
    let mut cluster = Cluster::new(1_000);
    cluster.processes[0].ask("propose 1");
    println!("bootstrapped and committed in each group: {:?}", start.elapsed());
    // Now and then a group elects another leader, and has none for a moment.
    let leads = loop {
        let leads: Vec<u64> = cluster.processes.iter_mut().map(|process| process.ask("leads")).collect();
        println!("leads: {leads:?}");
        if leads.iter().sum::<u64>() == 1_000 {
            break leads;
        }
        assert!(start.elapsed() < FAILOVER_BOUND, "{leads:?}");
    };
    let victim = (1..3).max_by_key(|&at| leads[at]).unwrap();
    assert!(leads[victim] >= 100, "{leads:?}");

    cluster.kill(victim);
    let killed = now();
    cluster.processes[0].ask("propose 2");
    println!("all commit again after {:?}", killed.elapsed());
    assert!(killed.elapsed() < FAILOVER_BOUND, "{:?}", killed.elapsed());

    cluster.restart(victim);
    cluster.processes[victim].ask("propose 3");
    for at in 0..3 {
        cluster.until_holds(at, 3);
    }
    println!("memory: {} KiB", cluster.processes[0].ask("memory"));
    println!("in all {:?}", start.elapsed());
}

#[test]
fn idle_groups_do_not_keep_the_log_from_shrinking() {
    let mut cluster = Cluster::new(200);
    cluster.processes[0].ask("propose 1");
    // Through one group, write three times as much as the log may hold.
    for _ in 0..48 {
        cluster.processes[0].ask("busy 4 524288");
    }
    for at in 0..3 {
        let start = now();
        loop {
            let log_bytes = cluster.processes[at].ask("logbytes");
            if log_bytes <= (32 << 20) + 2 * (4 << 20) {
                break;
            }
            assert!(start.elapsed() < BOUND, "server {at} has a log of {log_bytes} bytes");
            // A snapshot may have ended after the last write, and only the next segment frees dead ones. These writes are slow
            // enough for any snapshot.
            cluster.processes[0].ask("busy 1 65536");
            wait(Duration::from_millis(20));
        }
    }
    for at in 0..3 {
        cluster.kill(at);
    }
    for at in 0..3 {
        let directory = cluster.root.path().join((at + 1).to_string());
        cluster.processes[at] = Process::start(at as u64 + 1, cluster.groups, &directory, &cluster.addresses[at]);
    }
    for at in 0..3 {
        assert_eq!(cluster.processes[at].answer(), cluster.addresses[at]);
        cluster.tell_members(at);
    }
    for at in 0..3 {
        assert_eq!(cluster.processes[at].answer(), "started");
    }
    cluster.processes[1].ask("propose 2");
    for at in 0..3 {
        cluster.until_holds(at, 2);
    }
}
