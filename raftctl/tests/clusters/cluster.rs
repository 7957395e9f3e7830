//! Test fixture: three in-process servers with real sockets and directories, and helpers that run `raftctl` on them.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use raft_engine::{Config, GroupId, StartError, StartMode, StateMachine};
use raft_tests::machine::{List, Seen};
use raft_tests::servers::{self, Node};
use raft_tests::wait::retry;
use serde_json::Value;

/// A stand-in for sensitive application data.
pub(crate) const PRIVATE: &str = "alice@example.org";

/// The exit code and output of a command.
#[derive(Debug)]
pub(crate) struct RunResult {
    pub(crate) code: i32,
    /// Standard output followed by standard error.
    pub(crate) text: String,
}

impl RunResult {
    pub(crate) fn of(command: &mut Command) -> Self {
        let output = command.output().unwrap();
        Self {
            code: output.status.code().unwrap(),
            text: String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        }
    }

    #[track_caller]
    pub(crate) fn says(&self, code: i32, parts: &[&str]) -> &Self {
        assert_eq!(self.code, code, "{}", self.text);
        for part in parts {
            assert!(self.text.contains(part), "no \"{part}\" in:\n{}", self.text);
        }
        self
    }

    #[track_caller]
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_else(|error| panic!("{error}: {}", self.text))
    }
}

/// Builds a `raftctl` command with the given arguments and an empty environment.
pub(crate) fn raftctl(words: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_raftctl"));
    command.env_clear().args(words.split_whitespace());
    // `make coverage` needs this variable.
    command.envs(std::env::vars_os().filter(|(name, _)| name == "LLVM_PROFILE_FILE"));
    command
}

/// Three initial members and slots for two more servers. Each server has its own secret file.
pub(crate) struct Cluster(servers::Cluster);

impl Cluster {
    /// Creates a cluster without starting its servers.
    pub(crate) fn stopped() -> Self {
        let mut cluster = servers::Cluster::stopped(3, &[]);
        cluster.add();
        cluster.add();
        cluster.set(&[("secret_file", cluster.path("secret-<id>").to_str().unwrap())]);
        RunResult::of(raftctl("secret").arg(cluster.path("secret"))).says(0, &[]);
        for id in 1..=5 {
            fs::copy(cluster.path("secret"), cluster.path(&format!("secret-{id}"))).unwrap();
        }
        Self(cluster)
    }

    pub(crate) fn new() -> Self {
        Self::stopped().started()
    }

    /// Starts a healthy cluster in which only a requested check can find a skewed digest.
    pub(crate) fn without_automatic_checks() -> Self {
        let mut cluster = Self::stopped();
        cluster.0.set(&[("consistency_check_interval_ms", "off")]);
        cluster.started()
    }

    /// Starts a healthy cluster and then stops the given servers.
    pub(crate) fn without(stopped: &[u64]) -> Self {
        let mut cluster = Self::new();
        for &id in stopped {
            cluster.stop(id);
        }
        cluster
    }

    /// Starts three servers, commits a command, and waits until the group is healthy.
    pub(crate) fn started(mut self) -> Self {
        for id in 1..=3 {
            self.start(id);
        }
        self.propose(1, 1);
        self.until_healthy(1);
        self
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path(name)
    }

    pub(crate) fn node(&self, id: u64) -> &Node {
        self.0.node(id)
    }

    pub(crate) fn seen(&self, id: u64) -> &Seen {
        &self.node(id).seen
    }

    pub(crate) fn directory(&self, id: u64) -> String {
        self.node(id).directory.display().to_string()
    }

    pub(crate) fn address(&self, id: u64) -> String {
        self.0.address(id).to_string()
    }

    pub(crate) fn config(&self, id: u64) -> Config {
        self.0.config(id as usize - 1)
    }

    pub(crate) fn start(&mut self, id: u64) {
        self.start_with(self.config(id));
    }

    /// Servers 1 to 3 bootstrap the group, and the others join it.
    pub(crate) fn start_with(&mut self, config: Config) {
        let mut mode = if config.id <= 3 { self.0.bootstrap() } else { self.0.join() };
        if let StartMode::Bootstrap { members, .. } = &mut mode {
            for member in members {
                member.metadata = PRIVATE.into();
            }
        }
        self.0.nodes[config.id as usize - 1].open(config).start(mode);
    }

    /// Opens a server without starting any group.
    pub(crate) fn open(&mut self, id: u64) {
        let config = self.config(id);
        self.0.nodes[id as usize - 1].open(config);
    }

    /// Starts a server that joins the group through `contact`.
    pub(crate) fn join(&mut self, id: u64, contact: u64) {
        let (config, mode) = (self.config(id), StartMode::Join { contacts: vec![self.address(contact)] });
        self.0.nodes[id as usize - 1].open(config).start(mode);
    }

    /// Starts a server that runs only another group, which it joins through `contact`.
    pub(crate) fn join_group(&mut self, id: u64, contact: u64, group: u64) {
        let (config, mode) = (self.config(id), StartMode::Join { contacts: vec![self.address(contact)] });
        let server = self.0.nodes[id as usize - 1].open(config).server();
        server.start_group(GroupId(group), List::new(&Default::default()), mode).unwrap();
    }

    /// Returns the configuration for a named server that uses the address of server `slot` and the given directory.
    pub(crate) fn named_config(&self, slot: u64, directory: &str) -> Config {
        let mut config = self.config(slot);
        config.data_dir = self.path(directory);
        config.set("replace_after_ms", "1000").unwrap();
        for (key, value) in self.0.names() {
            config.set(key, &value.replace("<id>", &slot.to_string())).unwrap();
        }
        config
    }

    /// Starts a named server and returns its ID.
    pub(crate) fn start_named(&mut self, slot: u64, directory: &str) -> u64 {
        self.start_named_with(slot, self.named_config(slot, directory))
    }

    pub(crate) fn start_named_with(&mut self, slot: u64, config: Config) -> u64 {
        self.0.nodes[slot as usize - 1].open(config).start(StartMode::Restart).server().status().engine.id.0
    }

    /// Starts another group on an initial member.
    pub(crate) fn start_group(&self, id: u64, group: u64) {
        self.try_start_group(id, group).unwrap();
    }

    pub(crate) fn try_start_group(&self, id: u64, group: u64) -> Result<(), StartError> {
        self.node(id).server().start_group(GroupId(group), List::new(&Default::default()), self.0.bootstrap()).map(drop)
    }

    /// Restarts an initial member with another state machine.
    pub(crate) fn start_machine(&mut self, config: Config, machine: Box<dyn StateMachine>) {
        let mode = self.0.bootstrap();
        self.0.nodes[config.id as usize - 1].open(config).start_with(machine, mode);
    }

    pub(crate) fn stop(&mut self, id: u64) {
        self.0.nodes[id as usize - 1].stop();
    }

    /// Makes a stopped server the only member of the group.
    pub(crate) fn recover(&self, id: u64) {
        let directory = self.directory(id);
        let inspected = RunResult::of(&mut raftctl(&format!("inspect {directory} --json"))).json();
        let last = inspected["directories"][0]["groups"][0]["last"].as_str().unwrap();
        let recovery = format!("recover {directory} --cluster test --group 1 --id {id} --last {last}");
        RunResult::of(raftctl(&recovery).arg("--i-accept-that-data-may-be-lost")).says(0, &[]);
    }

    /// Proposes a command of at least `bytes` bytes, retrying until it is applied on this server.
    pub(crate) fn propose(&self, id: u64, bytes: usize) {
        let command = PRIVATE.repeat(bytes.div_ceil(PRIVATE.len()));
        retry(|| self.node(id).group().propose(command.clone(), Duration::from_secs(2)));
    }

    /// Proposes a command that the group cannot commit.
    pub(crate) fn propose_expecting_failure(&self, id: u64) {
        self.node(id).group().propose(PRIVATE, Duration::from_millis(500)).unwrap_err();
    }

    /// Builds a `raftctl` command with this server's address and the credentials in its environment.
    pub(crate) fn command(&self, id: u64, words: &str) -> Command {
        let mut command = raftctl(words);
        command.env("RAFT_ADDRESS", self.address(id)).env("RAFT_CLUSTER", "test");
        command.env("RAFT_SECRET_FILE", self.path("secret"));
        command
    }

    /// Runs `raftctl` against a server, with a timeout long enough for a busy machine.
    pub(crate) fn ask(&self, id: u64, words: &str) -> RunResult {
        RunResult::of(self.command(id, words).args(["--timeout", "30"]))
    }

    /// Polls until the reported problems are exactly the `wanted` (code, server) pairs. Returns the status output.
    #[track_caller]
    pub(crate) fn until_problems(&self, id: u64, wanted: &[(&str, Option<u64>)]) -> RunResult {
        retry(|| {
            let (health, status) = (self.ask(id, "health --json"), self.ask(id, "status"));
            let json = health.json();
            let problems = json["problems"].as_array().unwrap().iter();
            let found: Vec<_> =
                problems.map(|problem| (problem["code"].as_str().unwrap(), problem["server"].as_u64())).collect();
            let is_same = status.code == health.code && status.text.matches("\nPROBLEM: ").count() == found.len();
            if found == wanted && is_same { Ok(status) } else { Err(format!("{found:?}\n{}", status.text)) }
        })
    }

    #[track_caller]
    pub(crate) fn until_healthy(&self, id: u64) {
        self.until_problems(id, &[]).says(0, &["is healthy"]);
    }

    /// Reruns a command until its result satisfies `is_wanted`.
    #[track_caller]
    pub(crate) fn ask_until(&self, id: u64, words: &str, is_wanted: impl Fn(&RunResult) -> bool) -> RunResult {
        retry(|| match self.ask(id, words) {
            ran if is_wanted(&ran) => Ok(ran),
            ran => Err(ran.text + &self.ask(id, "status").text),
        })
    }

    /// Reruns a command until its output contains `text`.
    #[track_caller]
    pub(crate) fn until_says(&self, id: u64, words: &str, text: &str) -> RunResult {
        self.ask_until(id, words, |ran| ran.text.contains(text))
    }

    /// Transfers leadership to a server, unless it is already the leader.
    pub(crate) fn make_leader(&self, id: u64) {
        let leads = |ran: &RunResult| ran.code == 0 || ran.text.contains(&format!("server {id} is already the leader"));
        self.ask_until(id, &format!("transfer {id}"), leads);
    }

    /// Retries a command until it succeeds, because the leader may change at any time on a busy machine.
    #[track_caller]
    pub(crate) fn change(&self, id: u64, words: &str) -> RunResult {
        self.ask_until(id, words, |ran| ran.code == 0)
    }
}
