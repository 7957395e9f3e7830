//! Checks that the standard Redis clients work with the key-value server: redis-cli, redis-benchmark and redis-py.

use std::net::SocketAddr;
use std::process::{Command, Output};

use raft_engine::{Config, Server, StartMode};
use raft_tests::in_tree;
use raft_tests::kv::{KvCluster, Setup};
use raft_tests::machine::List;
use raft_tests::resp::{Connection, Outcome, Value};
use raft_tests::servers::GROUP;
use raft_tests::wait::BOUND;
use rustix::process::Signal;

/// Runs a client program and returns its output.
///
/// # Panics
/// Panics if the program cannot be started or fails.
#[track_caller]
fn run(program: &str, address: SocketAddr, arguments: &[&str]) -> String {
    let Output { status, stdout, stderr } = Command::new(program)
        .args(["-h", &address.ip().to_string(), "-p", &address.port().to_string()])
        .args(arguments)
        .output()
        .unwrap_or_else(|error| panic!("cannot run {program}: {error} (install it with `make tools`)"));
    let (stdout, stderr) = (String::from_utf8_lossy(&stdout), String::from_utf8_lossy(&stderr));
    assert!(status.success(), "{program} {arguments:?}: {status}\n{stdout}\n{stderr}");
    assert!(!stderr.contains("rror"), "{program} {arguments:?}: {stderr}");
    stdout.trim_end().to_owned()
}

#[test]
fn every_command_works_with_redis_cli() {
    let mut cluster = KvCluster::start(Setup::new(3));
    let leader = cluster.leader();
    let at = cluster.client_address(leader);
    let cli = |arguments: &[&str]| run("redis-cli", at, arguments);

    assert_eq!(cli(&["PING"]), "PONG");
    assert_eq!(cli(&["SET", "greeting", "hello"]), "OK");
    assert_eq!(cli(&["GET", "greeting"]), "hello");
    assert_eq!(cli(&["SET", "greeting", "again", "NX"]), "");
    assert_eq!(cli(&["SET", "greeting", "again", "XX", "GET"]), "hello");
    assert_eq!(cli(&["INCR", "count"]), "1");
    assert_eq!(cli(&["INCRBY", "count", "41"]), "42");
    assert_eq!(cli(&["DECR", "count"]), "41");
    assert_eq!(cli(&["APPEND", "greeting", "!"]), "6");
    assert_eq!(cli(&["STRLEN", "greeting"]), "6");
    assert_eq!(cli(&["MSET", "a", "1", "b", "2"]), "OK");
    assert_eq!(cli(&["MGET", "a", "none", "b"]), "1\n\n2");
    assert_eq!(cli(&["EXISTS", "a", "b", "none"]), "2");
    assert_eq!(cli(&["DBSIZE"]), "4");
    assert!(["a\nb", "b\na"].contains(&cli(&["KEYS", "?"]).as_str()));
    assert_eq!(cli(&["DEL", "a", "b", "none"]), "2");
    assert!(cli(&["INFO"]).contains("redis_version"), "INFO should report a version");
    assert!(cli(&["INCR", "greeting"]).starts_with("ERR value is not an integer"));
    assert_eq!(cli(&["-3", "GET", "greeting"]), "again!", "RESP3 after HELLO 3");

    let follower = cluster.client_address(cluster.others(leader)[0]);
    assert_eq!(run("redis-cli", follower, &["SET", "k", "v"]), format!("MOVED 0 {at}"));
    assert!(
        run("redis-cli", follower, &["-c", "SET", "k", "v"]).ends_with("OK"),
        "with -c, redis-cli should follow the redirect to the leader"
    );
    assert!(run("redis-cli", follower, &["-c", "GET", "k"]).ends_with('v'));

    assert_eq!(cli(&["FLUSHALL"]), "OK");
    assert_eq!(cli(&["DBSIZE"]), "0");
    cluster.finish();
}

/// An operator with redis-cli adds a server, transfers leadership to it, and removes the old leader. Cluster clients
/// see the new members.
#[test]
fn redis_cli_changes_members() {
    let mut cluster = KvCluster::start(Setup::new(3));
    let first = cluster.leader();
    let follower = cluster.client_address(cluster.others(first)[0]);
    let id = cluster.prepare_joiner();
    cluster.restart(id);
    let (raft, resp) = (cluster.address(id).to_string(), cluster.client_address(id).to_string());

    // The new server does not redirect clients until it is a member.
    assert!(run("redis-cli", cluster.client_address(id), &["GET", "k"]).starts_with("CLUSTERDOWN"));

    let index = run("redis-cli", follower, &["-c", "RAFT.ADD", &id.to_string(), &raft, &resp]);
    assert!(index.lines().last().is_some_and(|line| line.parse::<u64>().is_ok()), "{index}");
    let members = run("redis-cli", cluster.client_address(id), &["RAFT.MEMBERS"]);
    assert!(members.contains(&raft) && members.contains(&resp), "{members}");
    assert_eq!(run("redis-cli", follower, &["CLUSTER", "NODES"]).lines().count(), 4);

    assert!(run("redis-cli", follower, &["-c", "RAFT.TRANSFER", &id.to_string()]).ends_with("OK"));
    assert_eq!(run("redis-cli", follower, &["SET", "k", "v"]), format!("MOVED 0 {resp}"));
    assert!(run("redis-cli", follower, &["-c", "SET", "k", "v"]).ends_with("OK"));

    cluster.remove(first);
    let slots = run("redis-cli", follower, &["CLUSTER", "SLOTS"]);
    assert!(!slots.contains(&format!("{first:040x}")) && slots.contains(&format!("{id:040x}")), "{slots}");
    cluster.finish();
}

#[test]
fn redis_benchmark_measures_every_command() {
    let mut cluster = KvCluster::start(Setup::new(3));
    let leader = cluster.client_address(cluster.leader());

    let load = ["-t", "ping,set,get,incr,mset", "-n", "20000", "-c", "20", "-r", "1000", "-q"];
    let plain = run("redis-benchmark", leader, &load);
    let pipelined = run("redis-benchmark", leader, &[&load[..], &["-P", "16"]].concat());

    for (name, output) in [("plain", &plain), ("pipelined", &pipelined)] {
        let rates: Vec<&str> = output.lines().flat_map(|line| line.rsplit('\r').next()).collect();
        for command in ["PING_INLINE", "SET", "GET", "INCR", "MSET"] {
            let rate = rates.iter().find(|line| line.trim_start().starts_with(command));
            let rate = rate.unwrap_or_else(|| panic!("{name}: no rate for {command} in {output}"));
            assert!(rate.contains("requests per second"), "{name}: {rate}");
            println!("{name}: {rate}");
        }
    }
    cluster.finish();
}

#[test]
fn redis_py_gets_correct_replies() {
    let mut cluster = KvCluster::start(Setup::new(3));
    let leader = cluster.leader();
    let follower = cluster.others(leader)[0];

    let Output { status, stdout, stderr } = Command::new(in_tree(".venv/bin/python"))
        .arg(in_tree("tests/redis_py.py"))
        .arg(cluster.client_address(leader).to_string())
        .arg(cluster.client_address(follower).to_string())
        .output()
        .expect("the virtual environment is missing: run `make python`");

    let output = [stdout, stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).concat();
    assert!(status.success(), "redis_py.py: {status}\n{output}");
    cluster.finish();
}

/// Each server can read what the other servers wrote, including data restored from their snapshots.
#[test]
fn every_server_can_lead() {
    let setup = Setup::new(3)
        .with("segment_bytes", 1 << 20)
        .with("snapshot_log_bytes", 256 << 10)
        .with("log_target_bytes", 16 << 20);
    let mut cluster = KvCluster::start(setup);
    let mut client = cluster.client();
    let mut expected = 0;
    let mut led = Vec::new();

    // Each round kills the leader, until every server has led.
    for round in 0..12 {
        let leader = cluster.leader();
        led.push(leader);
        while !matches!(client.call(&["PING"]), Outcome::Done(_)) {}
        for _ in 0..200 {
            loop {
                match client.call(&["INCR", "count"]) {
                    Outcome::Done(value) => {
                        expected += 1;
                        assert_eq!(value, Value::Integer(expected), "round {round}, leader {leader}");
                        break;
                    }
                    Outcome::NotApplied(_) => {}
                    other => panic!("no server was killed, but the outcome is {other:?}"),
                }
            }
        }

        let padding = "x".repeat(4096);
        for at in 0..60 {
            let outcome = client.call(&["SET", &format!("padding:{round}:{at}"), &padding]);
            assert!(matches!(outcome, Outcome::Done(_)), "{outcome:?}");
        }
        cluster.wait_equal();

        let all_led = cluster.ids().iter().all(|id| led.contains(id));
        if all_led && round >= 4 {
            cluster.terminate_all();
            return;
        }

        cluster.kill(leader);
        cluster.leader();
        cluster.restart(leader);
        cluster.wait_equal();
    }
    panic!("only servers {led:?} have led");
}

/// With forwarding enabled, any server can serve any client, and a read on any server sees all earlier writes.
#[test]
fn servers_that_forward_answer_every_client() {
    let setup = Setup::new(3).with("forwarding", "on");
    let mut cluster = KvCluster::start(setup);
    cluster.leader();
    let addresses = cluster.client_addresses();
    let mut clients: Vec<_> =
        addresses.iter().map(|&at| Connection::open(at).expect("the server should be available")).collect();

    for round in 1..=60 {
        let writer = round % clients.len();
        let count = clients[writer].call(&["INCR", "count"]).expect("no response");
        assert_eq!(count, Value::Integer(i64::try_from(round).expect("the round fits in i64")), "written at {writer}");
        for reader in &mut clients {
            let seen = reader.call(&["GET", "count"]).expect("no response");
            assert_eq!(seen.text(), Some(round.to_string().as_str()));
        }
    }
    cluster.terminate_all();
}

/// Pipelined requests are answered in order, and each sees the effects of those before it.
#[test]
fn a_pipeline_is_answered_in_order() {
    let mut cluster = KvCluster::start(Setup::new(3));
    let mut connection = cluster.connect(cluster.leader());

    for round in 0..50 {
        for at in 0..20 {
            connection.add(&["SET", "k", &format!("{round}.{at}")]);
            connection.add(&["GET", "k"]);
            connection.add(&["ECHO", &at.to_string()]);
        }
        connection.flush().expect("failed to send");

        for at in 0..20 {
            assert_eq!(connection.receive().expect("no response").text(), Some("OK"));
            assert_eq!(connection.receive().expect("no response").text(), Some(format!("{round}.{at}").as_str()));
            assert_eq!(connection.receive().expect("no response").text(), Some(at.to_string().as_str()));
        }
    }
    cluster.terminate_all();
}

/// The leader has lost its followers but has not noticed yet. On shutdown, it responds to the reads that are still
/// waiting for a quorum.
#[test]
fn shutdown_responds_to_pending_reads() {
    let mut cluster = KvCluster::start(Setup::new(3).with("election_timeout_ms", 3000));
    let leader = cluster.leader();
    let open = || cluster.connect(leader);
    let (mut clients, mut other): (Vec<_>, _) = ((0..12).map(|_| open()).collect(), open());

    for id in cluster.others(leader) {
        cluster.signal(id, Signal::STOP);
    }
    for client in &mut clients {
        client.add(&["GET", "key"]);
        client.flush().expect("failed to send");
        // Once the PING returns, the server has either submitted or queued the read.
        other.call(&["PING"]).expect("no response");
    }

    cluster.terminate(leader);
    for client in &mut clients {
        let answer = client.receive().expect("no response");
        assert!(matches!(answer, Value::Error(_)), "{answer:?}");
    }
}

/// A newer server may propose commands that the example does not recognize. So can any program that can reach an
/// unencrypted peer port.
#[test]
fn an_unknown_command_does_not_stop_any_server() {
    let mut cluster = KvCluster::start(Setup::new(2));
    let server = Server::open(Config::new("test", 3, cluster.directory().join("newer"), "127.0.0.1:0"))
        .expect("the server should be available");
    let contacts = cluster.ids().into_iter().map(|id| cluster.address(id).to_string()).collect();
    let group = server
        .start_group(GROUP, List::new(&Default::default()), StartMode::Join { contacts })
        .expect("the group should start");

    let mut client = cluster.client();
    let address = server.status().listen.to_string();
    client.repeat(&["RAFT.ADD", "3", &address, "LEARNER"]);

    for command in ["", "\u{7}", "\u{1}cut"] {
        group.propose(command, BOUND).expect("the command should commit");
    }

    client.repeat(&["SET", "key", "value"]);
    cluster.wait_equal();
    server.close().expect("the server should close");
    cluster.terminate_all();
}
