//! Members that tests can stop and start again.

use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use raft_coordination::{Client, Error, LeaseOptions, Settings};
use raft_engine::{Config, Dispatch, Group, GroupId, GroupSettings, MemberSpec, Server, ServerId, StartMode};

/// The longest time that a test waits for anything.
pub(crate) const BOUND: Duration = Duration::from_secs(60);
/// No lease of this time runs out during a test.
pub(crate) const LONG: LeaseOptions = LeaseOptions::new(LeaseOptions::DEFAULT_MAX_TTL);

pub(crate) struct Cluster {
    running: Vec<Option<(Server, Client)>>,
    pub(crate) directory: tempfile::TempDir,
    first_port: u16,
    pub(crate) settings: Settings,
    pub(crate) revision_floor: u64,
}

pub(crate) fn settings(pairs: &[(&str, &str)]) -> Settings {
    let mut settings = Settings::default();
    pairs.iter().for_each(|(name, value)| settings.set(name, value).unwrap());
    settings
}

/// Waits until there is a value.
pub(crate) fn until<T>(mut value: impl FnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(value) = value() {
            return value;
        }
        assert!(begun.elapsed() < BOUND, "the condition did not come true");
        std::thread::park_timeout(Duration::from_millis(5));
    }
}

/// Puts a key that may be put twice, although the leader may change meanwhile.
pub(crate) fn put(client: &Client, key: &str, value: &[u8]) -> u64 {
    until(|| {
        client
            .put(key, value, BOUND)
            .inspect_err(|error| assert!(matches!(error, Error::OutcomeUnknown(_)), "{error}"))
            .ok()
    })
}

impl Cluster {
    pub(crate) fn start(size: usize, pairs: &[(&str, &str)]) -> Self {
        static PORTS: AtomicU16 = AtomicU16::new(7000);
        let (running, first_port) = (vec![None; size], PORTS.fetch_add(20, Ordering::Relaxed));
        let mut cluster = Self {
            running,
            directory: tempfile::tempdir().unwrap(),
            first_port,
            settings: settings(pairs),
            revision_floor: 0,
        };
        (1..=size).for_each(|id| cluster.open(id));
        (1..=size).for_each(|id| _ = cluster.group(id).wait_for_leader(BOUND).unwrap());
        cluster
    }

    /// Each test process has a loopback address of its own.
    pub(crate) fn address(&self, id: usize) -> String {
        let [_, a, b, c] = std::process::id().to_be_bytes();
        format!("127.{}.{b}.{c}:{}", a + 100, self.first_port + id as u16)
    }

    pub(crate) fn channel(&self, id: usize) -> String {
        self.address(id + 10)
    }

    pub(crate) fn config(&self, id: usize) -> Config {
        let mut config = Config::new("test", id as u64, self.directory.path().join(id.to_string()), self.address(id));
        for (name, value) in [("disk_stall_timeout_ms", "60000"), ("segment_bytes", "4194304")] {
            config.set(name, value).unwrap();
        }
        config.set("revision_floor", &self.revision_floor.to_string()).unwrap();
        config
    }

    pub(crate) fn open(&mut self, id: usize) {
        self.open_with(id, self.config(id));
    }

    /// Restarts a member, which then knows its leader and applies nothing.
    pub(crate) fn stall(&mut self, id: usize) {
        self.stop(id);
        let mut config = self.config(id);
        config.dispatch = Dispatch::Host;
        self.open_with(id, config);
        self.group(id).wait_for_leader(BOUND).unwrap();
    }

    fn open_with(&mut self, id: usize, config: Config) {
        let server = Server::open(config).unwrap();
        let members = (1..=self.running.len()).map(|id| MemberSpec::new(ServerId(id as u64), self.address(id)));
        let mode = StartMode::Bootstrap { members: members.collect(), settings: GroupSettings::default() };
        let mut settings = self.settings.clone();
        settings.set("client_listen", &self.channel(id)).unwrap();
        let client = Client::start(&server, GroupId(1), mode, &settings).unwrap();
        self.running[id - 1] = Some((server, client));
    }

    pub(crate) fn stop(&mut self, id: usize) {
        self.running[id - 1].take().unwrap().0.close().unwrap();
    }

    pub(crate) fn own(&self, id: usize) -> Client {
        self.running[id - 1].as_ref().unwrap().1.clone()
    }

    pub(crate) fn group(&self, id: usize) -> Group {
        self.running[id - 1].as_ref().unwrap().0.group(GroupId(1)).unwrap()
    }

    /// A client that is no member, and tries the members in the order of their ids.
    pub(crate) fn remote(&self) -> Client {
        let addresses: Vec<_> = (1..=self.running.len()).map(|id| self.channel(id)).collect();
        Client::connect("test", &addresses, &self.settings).unwrap()
    }

    pub(crate) fn metric(&self, id: usize, name: &str) -> u64 {
        let (text, start) = (self.own(id).metrics(BOUND).unwrap(), format!("raft_coordination_{name}{{group=\"1\"}} "));
        text.lines().find_map(|line| line.strip_prefix(&start)).unwrap().parse().unwrap()
    }
}
