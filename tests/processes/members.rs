//! Adds and removes members while clients write. No acknowledged write may be lost, the clients' history must be
//! linearizable, and all replicas must end up equal.

use std::time::{Duration, Instant};

use raft_tests::kv::{KvCluster, Setup};
use raft_tests::resp::{Client, Outcome, Value};
use raft_tests::wait::{poll, until};
use raft_tests::workload::Workload;

use crate::check;

const CLIENTS: u32 = 6;

/// Uses small logs, so that a joining server needs a snapshot.
fn setup(members: u64) -> Setup {
    Setup::new(members)
        .with("segment_bytes", 1 << 20)
        .with("snapshot_log_bytes", 256 << 10)
        .with("log_target_bytes", 16 << 20)
}

/// Starts a workload against the current servers.
fn load(cluster: &KvCluster, seed: u64) -> Workload {
    Workload::start(&cluster.client_addresses(), CLIENTS, seed)
}

/// Sends a request to the given server, whether or not it is the leader, and returns the response.
fn ask(cluster: &KvCluster, id: u64, words: &[&str]) -> Value {
    cluster.connect(id).call(words).expect("no response")
}

/// Sends a request that must be rejected, and returns the reason.
fn refusal(cluster: &KvCluster, words: &[&str]) -> String {
    let mut client = cluster.client();
    poll(&format!("{words:?} to be rejected"), || match client.call(words) {
        Outcome::Refused(why) => Some(why),
        Outcome::NotApplied(_) => None,
        other => panic!("{words:?}: {other:?}"),
    })
}

/// Every initial member is replaced. The leader is killed after each addition.
#[test]
fn every_member_is_replaced_under_load_and_nothing_is_lost() {
    let mut cluster = KvCluster::start(setup(3));
    let workload = load(&cluster, 11);
    workload.wait_progress(500);

    for old in 1..=3 {
        let added = cluster.add();
        workload.set_servers(&cluster.client_addresses());
        workload.wait_progress(200);

        // The next leader continues the change that the old leader started.
        let leader = cluster.leader();
        cluster.kill(leader);
        workload.wait_progress(200);
        cluster.restart(leader);

        cluster.remove(old);
        println!("server {added} replaced {old}; the killed leader was {leader}");
        workload.wait_progress(200);
    }

    check(&cluster, workload);
    assert_eq!(cluster.member_ids(), Some(vec![4, 5, 6]));

    // With all initial members gone, the new members find each other through the configuration in their logs.
    for id in cluster.ids() {
        cluster.kill(id);
    }
    cluster.start_all();
    cluster.finish();
}

#[test]
fn a_group_shrinks_to_one_and_grows_again() {
    let mut cluster = KvCluster::start(setup(2));
    let workload = load(&cluster, 12);
    workload.wait_progress(200);

    // The leader can be removed, too: it transfers leadership first.
    let leader = cluster.leader();
    cluster.remove(leader);
    workload.wait_progress(200);
    assert_eq!(cluster.member_ids(), Some(cluster.ids()));

    let added = cluster.add();
    workload.set_servers(&cluster.client_addresses());
    workload.wait_progress(200);

    let old = cluster.others(added)[0];
    cluster.remove(old);
    workload.wait_progress(200);

    cluster.add();
    workload.set_servers(&cluster.client_addresses());
    workload.wait_progress(200);

    check(&cluster, workload);
    cluster.terminate_all();
}

/// Each server in turn becomes the leader under load. The test prints how long writes pause.
#[test]
fn leadership_transfers_under_load_lose_nothing() {
    let mut cluster = KvCluster::start(setup(3));
    let workload = load(&cluster, 13);

    let mut gaps = Vec::new();
    for round in 0..9 {
        workload.wait_progress(200);
        let leader = cluster.leader();
        let to = cluster.ids().into_iter().cycle().skip_while(|&id| id != leader).nth(1).expect("three members");
        gaps.push(write_gap(&cluster, || {
            let named = [to.to_string()];
            let words: Vec<&str> =
                if round % 3 == 2 { vec!["RAFT.TRANSFER"] } else { vec!["RAFT.TRANSFER", &named[0]] };
            assert_eq!(ask(&cluster, leader, &words), Value::Simple("OK".to_owned()), "{words:?} at server {leader}");
        }));
        let leads = cluster.leader();
        assert!(
            leads != leader && (round % 3 == 2 || leads == to),
            "unexpected leader {leads} after a transfer from server {leader}"
        );
    }

    gaps.sort();
    println!("longest pauses between acknowledged writes of one client, in nine leadership transfers: {gaps:?}");
    check(&cluster, workload);
    cluster.terminate_all();
}

/// Returns the longest gap between two acknowledged writes of one client while `action` runs.
fn write_gap(cluster: &KvCluster, action: impl FnOnce()) -> Duration {
    use std::sync::atomic::{AtomicBool, Ordering};
    let is_over = AtomicBool::new(false);
    let addresses = cluster.client_addresses();
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let mut client = Client::new(addresses.clone(), 0);
            let (mut last, mut longest, mut left) = (None::<Instant>, Duration::ZERO, 20);
            // The client performs a few more writes after the action has finished.
            while left > 0 {
                if matches!(client.call(&["SET", "gap", "x"]), Outcome::Done(_)) {
                    let now = Instant::now();
                    longest = longest.max(last.map_or(Duration::ZERO, |last| now - last));
                    last = Some(now);
                    left -= i32::from(is_over.load(Ordering::Relaxed));
                }
            }
            longest
        });

        action();
        is_over.store(true, Ordering::Relaxed);
        writer.join().expect("the writer panicked")
    })
}

#[test]
fn an_invalid_membership_change_is_rejected_with_a_reason() {
    let mut cluster = KvCluster::start(setup(3));
    let raft = |cluster: &KvCluster, id| cluster.address(id).to_string();

    // The ID belongs to a current member.
    let why = refusal(&cluster, &["RAFT.ADD", "2", &raft(&cluster, 2)]);
    assert!(why.contains("server 2") && why.contains("member"), "{why}");

    // Another server listens at the address.
    let why = refusal(&cluster, &["RAFT.ADD", "4", &raft(&cluster, 1)]);
    assert!(why.contains("the server at this address is not server 4"), "{why}");

    // There is no such member.
    let why = refusal(&cluster, &["RAFT.REMOVE", "9"]);
    assert!(why.contains("server 9") && why.contains("member"), "{why}");
    let why = refusal(&cluster, &["RAFT.TRANSFER", "9"]);
    assert!(why.contains("server 9") && why.contains("voter"), "{why}");

    // No server listens at the address. The operator can cancel the change.
    let leader = cluster.leader();
    let mut adding = cluster.connect(leader);
    adding.add(&["RAFT.ADD", "5", "127.0.0.1:1"]);
    adding.flush().expect("failed to send the request");
    until("the change to be canceled", || matches!(ask(&cluster, leader, &["RAFT.CANCEL"]), Value::Integer(_)));
    let Value::Error(why) = adding.receive().expect("no response") else {
        panic!("a server that is not running was added")
    };
    assert!(why.contains("canceled"), "{why}");

    // None of this changed the group, and a correct request succeeds.
    let added = cluster.add();
    assert_eq!(added, 4);
    assert!(matches!(ask(&cluster, added, &["RAFT.SNAPSHOT"]), Value::Integer(_) | Value::Error(_)));
    cluster.finish();
}
