//! Three servers in this process, with real sockets and directories, and the program that asks them.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Cursor, Read};
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use raft_engine::{
    ApplyBatch, ApplyFailure, Config, Group, GroupId, GroupSettings, HostDigest, MemberSpec, Server, ServerId,
    SnapshotReader, SnapshotSource, StartMode, StateMachine,
};
use serde_json::Value;

/// More than any wait takes on a slow machine.
pub(crate) const BOUND: Duration = Duration::from_secs(60);
/// Stands for data of the program.
pub(crate) const PRIVATE: &str = "alice@example.org";

/// What a test does to a state machine. While the test holds the lock, the state machine hangs.
#[derive(Default)]
pub(crate) struct Faults {
    pub(crate) fails: bool,
    pub(crate) wrong_digest: u64,
}

/// Counts commands.
struct Counter(u64, Arc<Mutex<Faults>>);

impl StateMachine for Counter {
    fn apply(&mut self, batch: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
        if self.1.lock().unwrap().fails {
            return Err(ApplyFailure::new(0, format!("no account {PRIVATE}\n\x1b[2JPROBLEM: forged")));
        }
        self.0 += batch.commands().count() as u64;
        Ok(())
    }

    fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
        match self.1.lock().unwrap().fails {
            true => Err(format!("cannot save {PRIVATE}")),
            false => Ok(Box::new(Cursor::new(self.0.to_le_bytes()))),
        }
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader) -> Result<(), String> {
        let mut bytes = [0; 8];
        snapshot.read_exact(&mut bytes).map_err(|error| error.to_string())?;
        self.0 = u64::from_le_bytes(bytes);
        Ok(())
    }

    fn digest(&mut self) -> Result<Option<HostDigest>, String> {
        Ok(Some(HostDigest::from((0xfeed_face << 32) + self.0 + self.1.lock().unwrap().wrong_digest)))
    }
}

/// How a command ended.
#[derive(Debug)]
pub(crate) struct Ran {
    pub(crate) code: i32,
    /// The standard output, and then the standard error.
    pub(crate) text: String,
}

impl Ran {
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
        parts.iter().for_each(|part| assert!(self.text.contains(part), "no \"{part}\" in:\n{}", self.text));
        self
    }

    #[track_caller]
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_else(|error| panic!("{error}: {}", self.text))
    }
}

/// The program with these words, and nothing in its environment.
pub(crate) fn raftctl(words: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_raftctl"));
    command.env_clear().args(words.split_whitespace());
    command
}

/// Tries until `attempt` succeeds.
#[track_caller]
pub(crate) fn until<T>(mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(state) => assert!(began.elapsed() < BOUND, "still: {state}"),
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

pub(crate) struct Cluster {
    running: BTreeMap<u64, (Server, Group)>,
    pub(crate) faults: BTreeMap<u64, Arc<Mutex<Faults>>>,
    /// Each cluster has loopback addresses of its own, so that no other test takes the port of a stopped server.
    network: u8,
    folder: tempfile::TempDir,
}

impl Cluster {
    /// A cluster whose servers do not run yet.
    pub(crate) fn stopped() -> Self {
        static NETWORKS: AtomicU8 = AtomicU8::new(1);
        let (network, folder) = (NETWORKS.fetch_add(1, Ordering::Relaxed), tempfile::tempdir().unwrap());
        let cluster = Self { running: BTreeMap::new(), faults: BTreeMap::new(), network, folder };
        Ran::of(raftctl("secret").arg(cluster.path("secret"))).says(0, &[]);
        for id in 1..=4 {
            fs::copy(cluster.path("secret"), cluster.path(format!("secret-{id}"))).unwrap();
            fs::create_dir(cluster.path(format!("disk-{id}"))).unwrap();
        }
        cluster
    }

    pub(crate) fn new() -> Self {
        Self::stopped().started()
    }

    /// Starts three servers, and waits until they have a command.
    pub(crate) fn started(mut self) -> Self {
        (1..=3).for_each(|id| self.start(id));
        self.propose(1, 1);
        self.until_healthy(1);
        self
    }

    pub(crate) fn path(&self, name: impl AsRef<str>) -> PathBuf {
        self.folder.path().join(name.as_ref())
    }

    pub(crate) fn directory(&self, id: u64) -> String {
        self.path(format!("disk-{id}/data")).display().to_string()
    }

    pub(crate) fn address(&self, id: u64) -> String {
        format!("127.34.{}.{id}:{}", self.network, 10_000 + std::process::id() % 20_000)
    }

    pub(crate) fn config(&self, id: u64) -> Config {
        let mut config = Config::new("shop", id, self.directory(id), self.address(id));
        config.set("secret_file", self.path(format!("secret-{id}")).to_str().unwrap()).unwrap();
        config.set("segment_bytes", "1048576").unwrap();
        config
    }

    pub(crate) fn start(&mut self, id: u64) {
        self.start_with(self.config(id));
    }

    /// Servers 1 to 3 bootstrap the group, and others join it.
    pub(crate) fn start_with(&mut self, config: Config) {
        let id = config.id;
        let server = until(|| Server::open(config.clone()).map_err(|error| error.to_string()));
        let group = self.start_group(&server, 1);
        self.running.insert(id, (server, group));
    }

    /// A named server at the address of server `place`, on this directory.
    pub(crate) fn named_config(&self, place: u64, directory: &str) -> Config {
        let mut config = self.config(place);
        config.data_dir = self.path(directory);
        let initial_members = [1, 2, 3].map(|place| format!("shop-{place}={}", self.address(place))).join(",");
        let name = format!("shop-{place}");
        for (key, value) in
            [("id", "auto"), ("name", &name), ("initial_members", &initial_members), ("replace_after_ms", "1000")]
        {
            config.set(key, value).unwrap();
        }
        config
    }

    /// Returns the id of the server.
    pub(crate) fn start_named(&mut self, place: u64, directory: &str) -> u64 {
        self.start_named_with(place, self.named_config(place, directory))
    }

    pub(crate) fn start_named_with(&mut self, place: u64, config: Config) -> u64 {
        let server = until(|| Server::open(config.clone()).map_err(|error| error.to_string()));
        let group = server.start_group(GroupId(1), Box::new(Counter(0, Arc::default())), StartMode::Restart).unwrap();
        let id = server.status().engine.id.0;
        self.running.insert(place, (server, group));
        id
    }

    pub(crate) fn start_group(&mut self, server: &Server, group: u64) -> Group {
        let member = |id| MemberSpec::new(ServerId(id), self.address(id)).with_metadata(PRIVATE.into());
        let id = server.status().engine.id.0;
        let mode = match id {
            1..=3 => {
                StartMode::Bootstrap { members: (1..=3).map(member).collect(), settings: GroupSettings::default() }
            }
            _ => StartMode::Join { contacts: (1..=3).map(|id| self.address(id)).collect() },
        };
        let faults = self.faults.entry(id).or_default().clone();
        server.start_group(GroupId(group), Box::new(Counter(0, faults)), mode).unwrap()
    }

    pub(crate) fn stop(&mut self, id: u64) {
        self.running.remove(&id).unwrap().0.close().unwrap();
    }

    pub(crate) fn server(&self, id: u64) -> Server {
        self.running[&id].0.clone()
    }

    /// Proposes a command of this length until it is applied at this server.
    pub(crate) fn propose(&self, id: u64, bytes: usize) {
        let command = PRIVATE.repeat(bytes.div_ceil(PRIVATE.len()));
        until(|| {
            self.running[&id].1.propose(command.clone(), Duration::from_secs(2)).map_err(|error| error.to_string())
        });
    }

    /// Proposes a command that the group cannot commit.
    pub(crate) fn propose_in_vain(&self, id: u64) {
        self.running[&id].1.propose(PRIVATE, Duration::from_millis(500)).unwrap_err();
    }

    /// The program, with the address of this server and the credentials in its environment.
    pub(crate) fn command(&self, id: u64, words: &str) -> Command {
        let mut command = raftctl(words);
        command.env("RAFT_ADDRESS", self.address(id)).env("RAFT_CLUSTER", "shop");
        command.env("RAFT_SECRET_FILE", self.path("secret"));
        command
    }

    /// Runs the program at a server, with enough time for a busy machine.
    pub(crate) fn ask(&self, id: u64, words: &str) -> Ran {
        Ran::of(self.command(id, words).args(["--timeout", "30"]))
    }

    /// Asks until the problems are exactly these, each as its code and its server. Returns the status as text.
    #[track_caller]
    pub(crate) fn until_problems(&self, id: u64, wanted: &[(&str, Option<u64>)]) -> Ran {
        until(|| {
            let (health, status) = (self.ask(id, "health --json"), self.ask(id, "status"));
            let json = health.json();
            let problems = json["problems"].as_array().unwrap().iter();
            let found: Vec<_> = problems.map(|it| (it["code"].as_str().unwrap(), it["server"].as_u64())).collect();
            let is_same = status.code == health.code && status.text.matches("\nPROBLEM: ").count() == found.len();
            if found == wanted && is_same { Ok(status) } else { Err(format!("{found:?}\n{}", status.text)) }
        })
    }

    #[track_caller]
    pub(crate) fn until_healthy(&self, id: u64) {
        self.until_problems(id, &[]).says(0, &["is healthy"]);
    }

    /// Makes a server the leader, unless it leads.
    pub(crate) fn make_leader(&self, id: u64) {
        let leads = |ran: &Ran| ran.code == 0 || ran.text.contains(&format!("server {id} leads already"));
        until(|| {
            Some(self.ask(id, &format!("transfer {id}"))).filter(leads).ok_or_else(|| self.ask(id, "status").text)
        });
    }

    /// Runs a command until the group takes it: on a busy machine, the leader may change meanwhile.
    #[track_caller]
    pub(crate) fn change(&self, id: u64, words: &str) -> Ran {
        until(|| Some(self.ask(id, words)).filter(|ran| ran.code == 0).ok_or_else(|| self.ask(id, "status").text))
    }
}
