//! Clients cannot use up the file descriptors that a server needs. A server that runs out of descriptors anyway waits,
//! and resumes when one becomes available.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use raft_engine::generate_secret;
use raft_proto::client::wire::{Party, Urgency};
use raft_proto::client::{Heard, Link};
use raft_proto::types::{ClusterId, GroupId};
use raft_tests::kv::{KvCluster, Setup};
use raft_tests::resp::Connection;
use raft_tests::wait::{BOUND, poll};
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};

/// Limits each server to enough descriptors for itself and a few clients.
const LIMIT: &str = "ulimit -n 80 && exec \"$@\"";

/// Number of clients per server, chosen to exceed the descriptor limit.
const CLIENTS: usize = 100;

/// Enough writes to require a new log segment, because each write fills a quarter of a segment.
const WRITES: usize = 20;

fn setup() -> Setup {
    Setup::new(3).with("segment_bytes", 1 << 20).with("log_target_bytes", 8 << 20)
}

/// Opens one connection to each server.
fn connect(cluster: &KvCluster) -> Vec<Connection> {
    cluster.ids().into_iter().map(|id| cluster.connect(id)).collect()
}

/// Performs one write on whichever server is the leader.
fn write(servers: &mut [Connection]) -> Option<()> {
    let request = ["SET", "key", &"v".repeat(256 << 10)];
    servers.iter_mut().any(|server| server.call(&request).is_ok_and(|answer| answer.text() == Some("OK"))).then_some(())
}

/// Sets the descriptor limit of every running server.
fn limit_descriptors(cluster: &KvCluster, limit: Rlimit) {
    for id in cluster.ids() {
        let process = Pid::from_raw(cluster.process(id).cast_signed()).expect("a process ID is nonzero");
        prlimit(Some(process), Resource::Nofile, limit).expect("cannot control the child process");
    }
}

#[test]
fn idle_clients_leave_descriptors_for_the_log() {
    let mut setup = setup();
    setup.wrapper = ["sh", "-c", LIMIT, "sh"].map(str::to_owned).to_vec();
    let mut cluster = KvCluster::start(setup);
    let mut servers = connect(&cluster);
    poll("a write before the clients connect", || write(&mut servers));

    let addresses = cluster.client_addresses().into_iter();
    let clients: Vec<TcpStream> =
        addresses.flat_map(|address| (0..CLIENTS).filter_map(move |_| TcpStream::connect(address).ok())).collect();
    for _ in 0..WRITES {
        poll("a write while the clients are connected", || write(&mut servers));
    }

    // `finish` needs to open new connections.
    drop(clients);
    cluster.finish();
}

/// Starts one server with the given settings and a limit of 400 descriptors, of which the application holds the 100
/// highest. Also returns the address of the library's client port.
fn server_with_client_port(settings: &[(&str, String)]) -> (KvCluster, SocketAddr) {
    let script = r#"ulimit -n 400 && for n in {300..399}; do eval "exec $n</dev/null"; done && exec "$@""#;
    let wrapper = ["bash", "-c", script, "bash"].map(str::to_owned).to_vec();
    let mut cluster = KvCluster::prepare(Setup { wrapper, ..Setup::new(1) });
    let port = cluster.address(11);
    cluster.configure(1, "client_listen", port);
    for (key, value) in settings {
        cluster.configure(1, key, value);
    }
    cluster.start_all();
    cluster.leader();
    (cluster, port)
}

/// Asserts that the server warned the application and kept descriptors free. The reserve is 100, and the server
/// recounts its descriptors after 25 connections.
fn assert_reserve(cluster: &KvCluster) {
    let output =
        poll("a warning", || Some(cluster.output(1)).filter(|text| text.contains("few file descriptors left")));
    assert!(!output.contains("cannot accept connections"), "{output}");
    let open = open_descriptors(cluster);
    assert!(open <= 380, "{open} descriptors");
}

fn open_descriptors(cluster: &KvCluster) -> usize {
    std::fs::read_dir(format!("/proc/{}/fd", cluster.process(1))).expect("the server should be running").count()
}

/// Connects as a read-only library client. Returns `None` if the server does not accept the client.
fn welcomed_reader(port: SocketAddr) -> Option<TcpStream> {
    let party = Party::Client { group: GroupId(1), name: None, writes: false, urgency: Urgency::CanWait };
    let mut link = Link::new(&ClusterId::new("test").expect("invalid cluster name"), party, None);
    let hello = link.take_output().expect("a hello should be queued");
    let (mut stream, mut length) = (TcpStream::connect(port).expect("failed to connect"), [0; 4]);
    stream.set_read_timeout(Some(BOUND)).expect("failed to set the timeout");
    stream.write_all(&hello).and_then(|()| stream.read_exact(&mut length)).ok()?;
    let mut frame = vec![0; u32::from_le_bytes(length) as usize];
    stream.read_exact(&mut frame).expect("truncated greeting");
    let greeting = link.receive(&mut [&length[..], &frame].concat().into());
    matches!(greeting, Ok(Some(Heard::Welcome { .. }))).then_some(stream)
}

#[test]
fn idle_clients_are_evicted_before_descriptors_run_out() {
    let (cluster, port) = server_with_client_port(&[]);
    let _clients: Vec<_> = (0..400).map(|_| welcomed_reader(port).expect("the client should be accepted")).collect();
    assert_reserve(&cluster);
}

#[test]
fn the_example_counts_the_clients_of_both_its_ports() {
    let (cluster, port) = server_with_client_port(&[]);
    let _readers: Vec<_> = (0..100).map(|_| welcomed_reader(port).expect("the client should be accepted")).collect();
    let is_served = |client: &mut Connection| client.call(&["PING"]).is_ok_and(|reply| reply.text() == Some("PONG"));
    let clients: Vec<_> =
        (0..400).map(|_| cluster.connect(1)).map_while(|mut client| is_served(&mut client).then_some(client)).collect();
    assert!(clients.len() >= 100, "{} clients", clients.len());
    let open = open_descriptors(&cluster);
    assert!(open <= 360, "{open} descriptors");
}

#[test]
fn the_example_sleeps_while_it_cannot_accept() {
    let cluster = KvCluster::start(Setup::new(1));
    cluster.leader();
    let usual = getrlimit(Resource::Nofile);
    limit_descriptors(&cluster, Rlimit { current: Some(6), ..usual });
    let mut client = cluster.connect(1);

    let sleeps = || {
        let status = std::fs::read_to_string(format!("/proc/{}/status", cluster.process(1)))
            .expect("the server should be running");
        let count = status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
        count.expect("missing line").trim().parse::<u64>().expect("invalid number")
    };
    let before = sleeps();
    poll("the main thread to sleep", || (sleeps() >= before + 20).then_some(()));

    limit_descriptors(&cluster, usual);
    assert_eq!(client.call(&["PING"]).expect("no response").text(), Some("PONG"));
}

#[test]
fn unknown_peers_are_evicted_before_descriptors_run_out() {
    let secret = || generate_secret().expect("failed to generate a secret");
    for settings in [&[][..], &[("secret", secret()), ("client_secret", secret())]] {
        let (cluster, port) = server_with_client_port(settings);
        let first_byte: &[u8] = if settings.is_empty() { b"R" } else { b"\x16" };
        let mut unknown_peers = Vec::new();
        for address in [[cluster.address(1); 70].as_slice(), &[port; 330]].concat() {
            unknown_peers.push(TcpStream::connect(address).expect("failed to connect"));
            // The server may already have closed the connection.
            let _ = unknown_peers.last().expect("a connection was just added").write_all(first_byte);
        }
        assert_reserve(&cluster);
    }
}

#[test]
fn servers_recover_from_descriptor_exhaustion() {
    let mut cluster = KvCluster::start(setup());
    let mut servers = connect(&cluster);
    poll("a write before the descriptors run out", || write(&mut servers));

    let usual = getrlimit(Resource::Nofile);
    // Each server is already above this limit, so it keeps its descriptors but cannot open more. The limit is still
    // high enough for its poll(2) calls.
    limit_descriptors(&cluster, Rlimit { current: Some(10), ..usual });
    poll("the log to need a new descriptor", || {
        let _ = write(&mut servers);
        cluster.ids().into_iter().find(|&id| cluster.output(id).contains("RLIMIT_NOFILE"))
    });

    let _unknown_peer = TcpStream::connect(cluster.address(1)).expect("failed to connect");
    poll("a warning from the listener", || cluster.output(1).contains("cannot accept connections").then_some(()));

    limit_descriptors(&cluster, usual);
    for _ in 0..WRITES {
        poll("a write after the limit is restored", || write(&mut servers));
    }
    cluster.finish();
}
