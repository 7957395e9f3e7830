//! Runs a thousand groups on three servers. Each server is a separate process that uses loopback and a real disk.

#![allow(clippy::disallowed_methods, reason = "real processes need the real clock")]

mod heap;
mod host;

use std::process::Command;
use std::sync::RwLock;
use std::time::{Duration, Instant};

use raft_tests::linux::resident_bytes;
use raft_tests::processes::Cluster;
use raft_tests::wait::{retry, until};

/// Maximum time from a kill until every group commits again. It allows for one or two election timeouts, plus the time
/// that two slow cores need for several hundred elections.
const FAILOVER_BOUND: Duration = Duration::from_secs(10);

/// Keeps the tests that write heavily from running alongside the test that limits the failover time.
static MACHINE: RwLock<()> = RwLock::new(());

/// Entry point of a server subprocess. Does nothing in the main test process.
#[test]
fn server_process() {
    host::serve();
}

/// Re-executes this test binary as a server with the given number of groups.
fn start(cluster: &mut Cluster, id: u64, groups: u64) {
    let addresses = [1, 2, 3].map(|id| cluster.address(id).to_string()).join(" ");
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", "server_process", "--nocapture"]);
    cluster.spawn(id, command.env(host::SERVER, format!("{id} {groups} {addresses}")));
}

fn ask(cluster: &Cluster, id: u64, command: &str) -> u64 {
    cluster.send_line(id, command);
    cluster.wait_line(id, command, |line| line.strip_prefix("> ")?.parse().ok())
}

/// Waits until each server has applied items 1 through `last` in every group.
fn until_all_hold(cluster: &Cluster, groups: u64, last: u64) {
    for id in 1..=3 {
        until(&format!("all items at server {id}"), || ask(cluster, id, &format!("holds {last}")) == groups);
    }
}

#[test]
fn a_thousand_groups_survive_a_killed_server() {
    const GROUPS: u64 = 1_000;
    let _exclusive = MACHINE.write();
    let (began, mut cluster) = (Instant::now(), Cluster::default());
    for id in 1..=3 {
        start(&mut cluster, id, GROUPS);
    }
    ask(&cluster, 1, "propose 1");
    println!("bootstrapped and committed in each group: {:?}", began.elapsed());

    // Groups are briefly leaderless while the servers balance their leaders, or if a server is starved of CPU time.
    let leads = retry(|| {
        let leads = [1, 2, 3].map(|id| ask(&cluster, id, "leads"));
        let is_complete = leads.iter().sum::<u64>() == GROUPS;
        is_complete.then_some(leads).ok_or_else(|| format!("a leader in every group: {leads:?}"))
    });
    println!("leads: {leads:?}");
    let (led, victim) = (leads[1], 2).max((leads[2], 3));
    assert!(led >= 100, "{leads:?}");

    cluster.kill(victim);
    let killed = Instant::now();
    ask(&cluster, 1, "propose 2");
    println!("all groups committed again after {:?}", killed.elapsed());
    assert!(killed.elapsed() < FAILOVER_BOUND, "{:?}", killed.elapsed());

    start(&mut cluster, victim, GROUPS);
    ask(&cluster, victim, "propose 3");
    until_all_hold(&cluster, GROUPS, 3);
    println!("memory: {} KiB", resident_bytes(cluster.process(1)).unwrap() >> 10);
    println!("total time: {:?}", began.elapsed());
}

#[test]
fn idle_groups_do_not_keep_the_log_from_shrinking() {
    const GROUPS: u64 = 200;
    let _shared = MACHINE.read();
    let mut cluster = Cluster::default();
    for id in 1..=3 {
        start(&mut cluster, id, GROUPS);
    }
    ask(&cluster, 1, "propose 1");

    // Write three times the log's target size through a single group.
    for _ in 0..48 {
        ask(&cluster, 1, "busy 4 524288");
    }

    for id in 1..=3 {
        until(&format!("a short log at server {id}"), || {
            // A snapshot may have finished after the last write, and dead segments are only freed when the next segment
            // starts. Keep writing, slowly enough for any snapshot to keep up.
            ask(&cluster, 1, "busy 1 16384");
            ask(&cluster, id, "logbytes") <= (32 << 20) + 2 * (4 << 20)
        });
    }

    for id in 1..=3 {
        cluster.kill(id);
    }
    for id in 1..=3 {
        start(&mut cluster, id, GROUPS);
    }
    ask(&cluster, 2, "propose 2");
    until_all_hold(&cluster, GROUPS, 2);
}

/// `make campaign-churn` runs this test with 10,000 groups per round.
#[test]
fn a_deleted_group_leaves_at_most_100_bytes() {
    const ROUNDS: u64 = 10;
    let _shared = MACHINE.read();
    let groups: u64 = std::env::var("RAFT_TEST_CHURN").map_or(500, |count| count.parse().unwrap());
    let mut cluster = Cluster::default();
    for id in 1..=3 {
        start(&mut cluster, id, 1);
    }

    let mut sizes = Vec::new();
    for round in 0..ROUNDS {
        let range = format!("{} {groups}", 2 + round * groups);
        for id in 1..=3 {
            ask(&cluster, id, &format!("start {range}"));
        }
        ask(&cluster, 1, &format!("use {range}"));
        ask(&cluster, 1 + round % 3, &format!("delete {range}"));
        for id in 1..=3 {
            until("a single remaining group", || ask(&cluster, id, "forget") == 1);
        }

        // Cached entries are only evicted by newer entries, and dead segments are only freed when the next segment
        // starts.
        ask(&cluster, 1, "busy 40 524288");
        let mut log_bytes = [0, 0];
        until("a new segment", || {
            for id in 1..=3 {
                ask(&cluster, id, "snapshot");
            }
            ask(&cluster, 1, "busy 1 262144");
            log_bytes = [log_bytes[1], ask(&cluster, 2, "logbytes")];
            log_bytes[1] < log_bytes[0]
        });

        ask(&cluster, 1, "busy 1 262144");
        let size = [ask(&cluster, 2, "heap"), ask(&cluster, 2, "files"), log_bytes[1]];
        println!(
            "round {round}: heap, other files and log {size:?}, resident {:?}",
            resident_bytes(cluster.process(2))
        );
        sizes.push(size);
    }

    let limit_bytes = 100 * groups * (ROUNDS - 1);
    let (first, last) = (sizes[0], sizes[sizes.len() - 1]);
    // Queues keep growing after the first round, which is only negligible with many groups. An in-progress snapshot
    // also retains a segment.
    let slack = if groups < 10_000 { [1 << 20, 0, 2 * (4 << 20)] } else { [0; 3] };
    for (index, slack_bytes) in slack.into_iter().enumerate() {
        assert!(last[index] <= first[index] + limit_bytes + slack_bytes, "{sizes:?}");
    }
}
