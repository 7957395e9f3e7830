//! Kills and pauses servers at the worst moments. `tests/system` injects these faults at random, under a light load.

use raft_tests::kv::{KvCluster, Setup};
use raft_tests::resp::{Connection, Value};
use raft_tests::wait::poll;
use raft_tests::workload::Workload;
use rustix::process::Signal;

use crate::check_with_restart;

const CLIENTS: u32 = 8;
const KILLS: u32 = 20;
const PAUSES: u32 = 10;

/// Kills and restarts random servers while the clients keep running. The victims include the leader half of the time,
/// and sometimes a majority or all of the servers. Logs and segments are small, so that kills also interrupt snapshots
/// and segment recycling.
#[test]
fn kills_under_load_lose_nothing() {
    let seed = 1;
    let mut random = fastrand::Rng::with_seed(seed);

    let setup = Setup::new(3)
        .with("forwarding", "on")
        .with("segment_bytes", 4 << 20)
        .with("snapshot_log_bytes", 2 << 20)
        .with("log_target_bytes", 64 << 20);
    let mut cluster = KvCluster::start(setup);
    let workload = Workload::start(&cluster.client_addresses(), CLIENTS, seed);
    workload.wait_progress(500);

    let mut killed = 0;
    while killed < KILLS {
        let mut victims = cluster.ids();
        random.shuffle(&mut victims);
        victims.truncate(match random.u32(..10) {
            0..7 => 1,
            7..9 => 2,
            _ => 3,
        });
        if random.bool() {
            let leader = cluster.leader();
            victims.retain(|&id| id != leader);
            victims.insert(0, leader);
        }

        for &victim in &victims {
            cluster.kill(victim);
            killed += 1;
        }
        if victims.len() == 1 && random.bool() {
            // A majority is still running and must make progress without the dead server.
            workload.wait_progress(200);
        }

        random.shuffle(&mut victims);
        for &victim in &victims {
            cluster.launch(victim);
        }
        for &victim in &victims {
            cluster.wait_ready(victim);
        }
        workload.wait_progress(random.u64(1..500));
    }

    println!("{killed} kills");
    check_with_restart(&mut cluster, workload);
}

/// Pauses the leader until its successor has acknowledged a newer value, then sends reads to the paused leader. When it
/// resumes, it must not serve them from its stale state.
#[test]
fn a_paused_leader_does_not_serve_stale_reads() {
    let mut cluster = KvCluster::start(Setup::new(3).with("election_timeout_ms", 300));
    let mut refused = 0;
    for value in 1..=PAUSES {
        let leader = cluster.leader();
        let mut before: Vec<Connection> = (0..4).map(|_| cluster.connect(leader)).collect();
        // A response on each connection proves that the leader has accepted them all.
        for connection in &mut before {
            connection.call(&["GET", "key"]).expect("no response");
        }

        cluster.signal(leader, Signal::STOP);
        let written = poll("a new leader to accept a write", || {
            cluster.others(leader).into_iter().find(|&id| {
                let answer = Connection::open(cluster.client_address(id))
                    .and_then(|mut connection| connection.call(&["SET", "key", &value.to_string()]));
                answer.is_ok_and(|answer| answer.text() == Some("OK"))
            })
        });

        for connection in &mut before {
            connection.add(&["GET", "key"]);
            connection.flush().expect("the kernel should buffer the request");
        }
        cluster.signal(leader, Signal::CONT);

        for connection in &mut before {
            let answer = connection.receive().expect("no response");
            let number = answer.text().filter(|_| !matches!(answer, Value::Error(_))).map(str::to_owned);
            let is_new = number.as_deref() == Some(&value.to_string());
            assert!(
                is_new || matches!(answer, Value::Error(_)),
                "server {leader} resumed and returned {answer:?}; expected {value}"
            );
            refused += u64::from(!is_new);
        }
        println!("pause {value}: server {leader} was paused, server {written} accepted the write");
    }

    println!("{refused} reads were rejected, none were stale");
    cluster.finish();
}
