//! Tests a server in a process with a file size limit (RLIMIT_FSIZE).

use std::process::Command;
use std::sync::mpsc::channel;

use raft_engine::offline::inspect;
use raft_engine::{Log, Server};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::{BOUND, Cluster, until};

/// Environment variable that is set in the subprocess that runs with the limit.
const HAS_LIMIT: &str = "RAFT_TEST_FILE_LIMIT";

#[test]
fn a_file_size_limit_is_reported_and_does_not_kill_the_process() {
    if std::env::var_os(HAS_LIMIT).is_some() {
        return run_with_limit();
    }
    let mut program = Command::new(std::env::current_exe().unwrap());
    program
        .args(["--exact", "disk::file_limit::a_file_size_limit_is_reported_and_does_not_kill_the_process"])
        .env(HAS_LIMIT, "1");
    let output = program.output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

fn run_with_limit() {
    let usual = getrlimit(Resource::Fsize);
    let none = Rlimit { current: Some(0), ..usual };
    let cluster = Cluster::stopped(1, &[]);
    let (sender, messages) = channel();
    let mut config = cluster.config(0);
    config.log = Some(Log::new(move |record| drop(sender.send(record.message.to_string()))));

    setrlimit(Resource::Fsize, none).unwrap();
    let server = Server::open(config).unwrap();
    while !messages.recv_timeout(BOUND).unwrap().contains("RLIMIT_FSIZE") {}
    assert!(!server.status().engine.log_recovered);

    setrlimit(Resource::Fsize, usual).unwrap();
    until("the server to be ready", || server.status().engine.log_recovered);
    server.close().unwrap();

    setrlimit(Resource::Fsize, none).unwrap();
    assert_eq!(inspect(&cluster.nodes[0].directory).unwrap().server.0, 1);
}
