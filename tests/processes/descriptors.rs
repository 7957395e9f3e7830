//! Clients leave a server the file descriptors that it needs. A server that lacks descriptors all the same waits, and
//! continues when it gets one.

use std::net::TcpStream;

use raft_tests::kv::{KvCluster, Setup};
use raft_tests::resp::Connection;
use raft_tests::wait::poll;
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};

/// Limits each server to a number of descriptors that is enough for the server and some clients.
const LIMIT: &str = "ulimit -n 80 && exec \"$@\"";

/// Clients of each server: more than its descriptors.
const CLIENTS: usize = 100;

/// So many writes need another file of the log, because each fills a quarter of a segment.
const WRITES: usize = 20;

fn setup() -> Setup {
    Setup::new(3).with("segment_bytes", 1 << 20).with("log_bytes", 8 << 20)
}

/// One connection to each server.
fn connect(cluster: &KvCluster) -> Vec<Connection> {
    cluster.ids().into_iter().map(|id| cluster.connect(id)).collect()
}

/// Writes at the server that leads.
fn write(servers: &mut [Connection]) -> Option<()> {
    let request = ["SET", "key", &"v".repeat(256 << 10)];
    servers.iter_mut().any(|server| server.call(&request).is_ok_and(|answer| answer.text() == Some("OK"))).then_some(())
}

/// Changes how many descriptors each running server can have.
fn limit_descriptors(cluster: &KvCluster, limit: Rlimit) {
    for id in cluster.ids() {
        let process = Pid::from_raw(cluster.process(id).cast_signed()).expect("not 0");
        prlimit(Some(process), Resource::Nofile, limit).expect("our child");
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
        poll("a write beside the clients", || write(&mut servers));
    }
    // This needs connections of its own.
    drop(clients);
    cluster.finish();
}

#[test]
fn servers_recover_from_a_lack_of_descriptors() {
    let mut cluster = KvCluster::start(setup());
    let mut servers = connect(&cluster);
    poll("a write before the lack", || write(&mut servers));
    let usual = getrlimit(Resource::Nofile);
    // Each server has more descriptors already: it keeps them, and gets no other. Its poll(2) needs fewer.
    limit_descriptors(&cluster, Rlimit { current: Some(10), ..usual });
    poll("a log that needs a descriptor", || {
        let _ = write(&mut servers);
        cluster.ids().into_iter().find(|&id| cluster.output(id).contains("RLIMIT_NOFILE"))
    });
    limit_descriptors(&cluster, usual);
    for _ in 0..WRITES {
        poll("a write after the lack", || write(&mut servers));
    }
    cluster.finish();
}
