//! Tests the example from the coordination guide, and measures failover time, idle overhead and write throughput.

use std::process::Command;
use std::time::{Duration, Instant};

use raft_coordination::{Error, Op};
use raft_engine::operator::{Credentials, Operator};
use raft_engine::service::boot_time;
use raft_engine::{GroupId, ServerId, generate_secret};
use raft_tests::linux::resident_bytes;
use raft_tests::processes::Cluster;
use raft_tests::wait::{BOUND, poll};
use raft_tests::{in_tree, number_from};

use super::{connect, start_member};

/// Whether to enforce the performance targets, which requires an idle machine and optimized builds.
fn is_measuring() -> bool {
    number_from("RAFT_TEST_MEASURE", 0) == 1
}

fn start_example(cluster: &mut Cluster, id: u64) {
    let addresses = [1, 2, 3].map(|id| cluster.address(id).to_string());
    cluster.spawn(id, Command::new(in_tree("build/examples/standby")).arg(id.to_string()).args(addresses));
}

/// Waits for the next process to report that it is active. Returns its ID, its token and the time of the report.
fn next_active(cluster: &Cluster) -> (u64, u64, Duration) {
    cluster.wait_any_line("a process to become active", |line| {
        Some((line.id, line.text.strip_prefix("active with token ")?.parse().unwrap(), line.read_at))
    })
}

/// Waits until a member knows the leader, which may be the member itself. Returns the leader's ID.
fn leader_at(cluster: &Cluster, id: u64) -> u64 {
    poll("a leader", || {
        let mut operator =
            Operator::connect(cluster.address(id).to_string(), &Credentials::new("example"), BOUND).ok()?;
        let status = operator.group_status(GroupId(1), BOUND).ok()?;
        status.leader.filter(|_| status.applied_index == status.last_index).map(|leader| leader.0)
    })
}

#[test]
fn the_guide_contains_the_complete_example() {
    let [example, guide] = ["examples/standby.c", "docs/developing/coordination.md"]
        .map(|path| std::fs::read_to_string(in_tree(path)).unwrap());
    assert!(guide.contains(&format!("```c\n{example}```")));
}

#[test]
fn a_standby_takes_over_immediately_when_the_active_process_is_killed() {
    let mut cluster = Cluster::default();
    for id in 1..=3 {
        start_example(&mut cluster, id);
    }
    let (mut active, mut token, _) = next_active(&cluster);

    // Failover times after killing a follower and after killing the leader.
    let mut times = [Vec::new(), Vec::new()];
    for kill in 0..number_from("RAFT_TEST_KILLS", 4) {
        let leader = if kill % 2 == 0 { active % 3 + 1 } else { active };
        poll("the chosen server to become the leader", || {
            let mut operator =
                Operator::connect(cluster.address(active).to_string(), &Credentials::new("example"), BOUND).ok()?;
            let _ = operator.transfer_leadership(GroupId(1), Some(ServerId(leader)), BOUND);
            (1..=3).all(|id| leader_at(&cluster, id) == leader).then_some(())
        });

        // On a busy machine, the lock may have changed hands in the meantime.
        for line in cluster.take_lines().into_iter().filter(|line| line.text.starts_with("active")) {
            active = line.id;
        }

        let (killed, killed_at) = (active, boot_time());
        cluster.kill(killed);
        let (next, next_token, at) = next_active(&cluster);
        assert!(next_token > token);
        (active, token) = (next, next_token);
        times[usize::from(killed == leader)].push(at.saturating_sub(killed_at));
        start_example(&mut cluster, killed);
    }

    let all = times.concat();
    let [follower, leader] = times;
    for (name, mut times) in [("all", all), ("a follower", follower), ("the leader", leader)] {
        times.sort();
        let Some((median, longest)) = times.get(times.len() / 2).zip(times.last()) else { continue };
        println!("{} kills of {name}: median failover time {median:.1?}, maximum {longest:.1?}", times.len());
        assert!(!is_measuring() || *median <= Duration::from_millis(50));
    }
}

/// Returns the total CPU time of all threads in a process.
fn cpu_time(process: u32) -> Duration {
    let threads = std::fs::read_dir(format!("/proc/{process}/task")).unwrap();
    let texts = threads.filter_map(|thread| std::fs::read_to_string(thread.ok()?.path().join("schedstat")).ok());
    texts.map(|text| Duration::from_nanos(text.split(' ').next().unwrap().parse().unwrap())).sum()
}

/// Prints the CPU and memory usage of idle members. Returns the highest CPU usage, as a percentage of one core.
fn idle_share(cluster: &Cluster, what: &str) -> f64 {
    // These sleeps define the measurement window; they do not wait for a condition.
    let [settle, measure] = if is_measuring() { [3, 15] } else { [0, 1] }.map(Duration::from_secs);
    std::thread::sleep(settle);
    let (before, begun) = ([1, 2, 3].map(|id| cpu_time(cluster.process(id))), Instant::now());
    std::thread::sleep(measure);

    let shares = (1..).zip(before).map(|(id, before)| {
        let share = cpu_time(cluster.process(id)).saturating_sub(before).div_duration_f64(begun.elapsed()) * 100.0;
        let megabytes = resident_bytes(cluster.process(id)).unwrap() as f64 / 1e6;
        println!("{what}, member {id}: {share:.3} % of a core, {megabytes:.1} MB");
        assert!(!is_measuring() || megabytes < 15.0);
        share
    });
    shares.fold(0.0, f64::max)
}

#[test]
fn idle_members_cost_little() {
    let mut cluster = Cluster::default();
    for id in 1..=3 {
        start_example(&mut cluster, id);
    }
    next_active(&cluster);
    let with_lock = idle_share(&cluster, "with a renewal each second");

    cluster = Cluster::default();
    for id in 1..=3 {
        start_member(&mut cluster, id, "serve", &[]);
    }
    connect(&cluster, 1, None).members(BOUND).unwrap();
    let idle = idle_share(&cluster, "without a lease");

    // A spinning thread is detectable on any machine.
    assert!(with_lock < 20.0 && idle < if is_measuring() { 0.3 } else { 20.0 });
}

#[test]
fn a_hundred_clients_make_conditional_puts() {
    let (mut cluster, secret, file) =
        (Cluster::default(), generate_secret().unwrap(), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(
        &file,
        raft_engine::issue_credentials("test", &secret, "test", &raft_engine::Permissions::default()).unwrap(),
    )
    .unwrap();
    let secrets = [format!("client_secret={secret}"), format!("secret={}", generate_secret().unwrap())];
    for id in 1..=3 {
        start_member(&mut cluster, id, "serve", &secrets);
    }

    let (each, ready) = (if is_measuring() { 1_500 } else { 5 }, std::sync::Barrier::new(101));
    let begun = std::thread::scope(|scope| {
        for number in 0..100 {
            let (client, key, ready) =
                (connect(&cluster, number % 3 + 1, Some(file.path())), format!("key/{number}"), &ready);
            scope.spawn(move || {
                let first = client.get(&key, BOUND);
                ready.wait();
                assert_eq!(first, Ok(None));

                let mut revision = 0;
                for _ in 0..each {
                    let put = Op::Put { key: key.clone(), value: vec![0; 100].into(), lease: 0 };
                    revision = match client.txn(&[Op::IfRevision { key: key.clone(), revision }, put], BOUND) {
                        // An election can occur on a busy machine.
                        Err(Error::OutcomeUnknown(_) | Error::Condition { .. }) if !is_measuring() => {
                            client.get(&key, BOUND).unwrap().map_or(0, |item| item.revision)
                        }
                        answer => answer.unwrap().revision,
                    };
                }
            });
        }
        ready.wait();
        Instant::now()
    });

    let rate = f64::from(100 * each) / begun.elapsed().as_secs_f64();
    println!("100 clients over the client channel, with TLS: {rate:.0} conditional puts per second");
    assert_eq!(connect(&cluster, 1, Some(file.path())).list("key/", BOUND).unwrap().items.len(), 100);
    assert!(!is_measuring() || rate >= 10_000.0);
}
