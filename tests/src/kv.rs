//! Runs one instance of the key-value server in `examples/kv-c` for each member of a group.
//!
//! A [`KvCluster`] knows the server's command line and administrative commands, but not the data that it stores.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::in_tree;
use crate::processes::Cluster;
use crate::resp::{Client, Connection, Outcome, Value};
use crate::wait::{poll, retry};

/// Returns the path of the server executable: `RAFT_KV_C` if it is set, otherwise the one that `make` builds.
pub fn program() -> String {
    let program = std::env::var("RAFT_KV_C").unwrap_or_else(|_| in_tree("build/kv-c"));
    assert!(Path::new(&program).exists(), "{program} is missing: run `make examples` first");
    program
}

/// Returns the path of `raftctl`: `RAFT_RAFTCTL` if it is set, otherwise the one that was built with this test.
pub fn raftctl() -> PathBuf {
    std::env::var_os("RAFT_RAFTCTL").map_or_else(|| crate::profile_directory().join("raftctl"), PathBuf::from)
}

/// How a cluster is set up.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The number of initial members. IDs start at 1.
    pub members: u64,
    /// Whether the last initial member is a witness. [`KvCluster::ids`] does not include the witness.
    pub has_witness: bool,
    /// Settings passed to every server as `--config KEY=VALUE`.
    pub settings: Vec<(&'static str, String)>,
    /// A command that wraps each server's command line. `{id}` is replaced with the member's ID.
    pub wrapper: Vec<String>,
}

impl Setup {
    /// Creates a setup with a one-second election timeout, for tests that do not measure failover.
    pub fn new(members: u64) -> Self {
        let settings = vec![("election_timeout_ms", "1000".to_owned())];
        Self { members, has_witness: false, settings, wrapper: Vec::new() }
    }

    /// Sets `key` on every server.
    pub fn with(mut self, key: &'static str, value: impl ToString) -> Self {
        self.settings.retain(|(present, _)| *present != key);
        self.settings.push((key, value.to_string()));
        self
    }
}

/// A group of key-value servers. Dereferences to the [`Cluster`] that manages their processes.
#[derive(Debug)]
pub struct KvCluster {
    processes: Cluster,
    setup: Setup,
    /// The servers that have not been removed. Servers other than the initial members start by joining the group.
    ids: BTreeSet<u64>,
    last_id: u64,
    /// Per-server settings, passed as `--config KEY=VALUE`.
    own_settings: Vec<(u64, String)>,
}

impl Deref for KvCluster {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.processes
    }
}

impl DerefMut for KvCluster {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.processes
    }
}

/// A server's response to `RAFT.STATUS`, or one row of `RAFT.MEMBERS`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Status {
    fields: Vec<(String, String)>,
}

impl Status {
    fn of(value: &Value) -> Option<Self> {
        let Value::Array(items) = value else { return None };
        let field = |pair: &[Value; 2]| {
            let text = match &pair[1] {
                Value::Integer(number) => number.to_string(),
                other => other.text()?.to_owned(),
            };
            Some((pair[0].text()?.to_owned(), text))
        };
        Some(Self { fields: items.as_chunks::<2>().0.iter().map(field).collect::<Option<_>>()? })
    }

    /// Returns the field with the given name.
    ///
    /// # Panics
    /// Panics if the field does not exist.
    pub fn field(&self, name: &str) -> &str {
        let found = self.fields.iter().find(|(key, _)| key == name);
        found.map(|(_, value)| value.as_str()).unwrap_or_else(|| panic!("no `{name}` in {self:?}"))
    }

    /// Returns a numeric field.
    pub fn number(&self, name: &str) -> u64 {
        self.field(name).parse().unwrap_or_else(|_| panic!("`{name}` is not a number in {self:?}"))
    }
}

impl KvCluster {
    /// Creates the cluster without starting any servers.
    pub fn prepare(setup: Setup) -> Self {
        let (ids, last_id) = ((1..=setup.members - u64::from(setup.has_witness)).collect(), setup.members);
        Self { processes: Cluster::default(), setup, ids, last_id, own_settings: Vec::new() }
    }

    /// Starts the initial members and waits until they are ready and have elected a leader.
    pub fn start(setup: Setup) -> Self {
        let mut cluster = Self::prepare(setup);
        cluster.start_all();
        cluster
    }

    /// Starts all members and waits until they are ready and have elected a leader.
    #[track_caller]
    pub fn start_all(&mut self) {
        for id in self.witness().into_iter().chain(self.ids()) {
            self.launch(id);
        }
        for id in self.ids() {
            self.wait_ready(id);
        }
        self.leader();
    }

    /// Prepares one more server, which joins the group when it is launched. Returns its ID.
    pub fn prepare_joiner(&mut self) -> u64 {
        self.last_id += 1;
        self.ids.insert(self.last_id);
        self.last_id
    }

    /// Starts one more server, and waits until the group has added it. Returns its ID.
    #[track_caller]
    pub fn add(&mut self) -> u64 {
        let id = self.prepare_joiner();
        self.restart(id);
        let (raft, resp) = (self.address(id).to_string(), self.client_address(id).to_string());
        self.operate(&["RAFT.ADD", &id.to_string(), &raft, &resp], |members| members.contains(&id));
        id
    }

    /// Removes a server from the group and waits for its process to exit on its own.
    #[track_caller]
    pub fn remove(&mut self, id: u64) {
        self.operate(&["RAFT.REMOVE", &id.to_string()], |members| !members.contains(&id));
        let status = self.wait_exit(id);
        assert!(status.success(), "server {id} exited with {status} after it was removed");
        self.ids.remove(&id);
    }

    /// Retries a membership change until it takes effect. After a failure or an unknown outcome, the member list shows
    /// whether it did.
    #[track_caller]
    fn operate(&self, words: &[&str], is_done: impl Fn(&[u64]) -> bool) {
        let mut client = self.client();
        poll(&format!("{words:?} to be done"), || match client.call(words) {
            Outcome::Done(_) => Some(()),
            Outcome::NotApplied(_) | Outcome::Unknown(_) => self.member_ids().filter(|ids| is_done(ids)).map(drop),
            Outcome::Refused(why) => {
                let done = self.member_ids().is_some_and(|ids| is_done(&ids));
                assert!(done, "{words:?} was rejected: {why}");
                Some(())
            }
        });
    }

    /// Returns the member IDs according to the leader, or `None` if there is no leader or a change is in progress.
    pub fn member_ids(&self) -> Option<Vec<u64>> {
        let statuses = self.ids().into_iter().filter_map(|id| self.status(id));
        let leader =
            statuses.filter(|status| status.field("role") == "leader").max_by_key(|status| status.number("term"))?;
        let mut connection = Connection::open(self.client_address(leader.number("id"))).ok()?;
        let Value::Array(rows) = connection.call(&["RAFT.MEMBERS"]).ok()? else { return None };
        let members: Vec<Status> = rows.iter().filter_map(Status::of).collect();
        let is_stable = members.iter().all(|member| member.field("role") == member.field("target_role"));
        is_stable.then(|| members.iter().map(|member| member.number("id")).collect())
    }

    /// Returns the IDs of all servers that have not been removed.
    pub fn ids(&self) -> Vec<u64> {
        self.ids.iter().copied().collect()
    }

    /// Like [`Self::ids`], but without `id`.
    pub fn others(&self, id: u64) -> Vec<u64> {
        self.ids.iter().copied().filter(|&other| other != id).collect()
    }

    /// Returns the client addresses of all servers that have not been removed, in ID order.
    pub fn client_addresses(&self) -> Vec<SocketAddr> {
        self.ids.iter().map(|&id| self.client_address(id)).collect()
    }

    /// The client address of one member.
    pub fn client_address(&self, id: u64) -> SocketAddr {
        self.address(1000 + id)
    }

    /// Creates a client that discovers the leader automatically.
    pub fn client(&self) -> Client {
        Client::new(self.client_addresses(), 0)
    }

    /// Connects to a running server.
    pub fn connect(&self, id: u64) -> Connection {
        Connection::open(self.client_address(id)).expect("the server should be running")
    }

    /// The data directory of one member.
    pub fn data(&self, id: u64) -> PathBuf {
        self.directory().join(format!("data-{id}"))
    }

    /// Returns the command-line arguments that list the initial members. They are the same for every initial member.
    pub fn member_arguments(&self) -> Vec<String> {
        let name = |id| format!("{id}={}/{}", self.address(id), self.client_address(id));
        (1..=self.setup.members).flat_map(|id| ["--member".to_owned(), name(id)]).collect()
    }

    /// Sets `key` on one server. Takes effect at the server's next start.
    pub fn configure(&mut self, id: u64, key: &str, value: impl ToString) {
        self.own_settings.push((id, format!("{key}={}", value.to_string())));
    }

    /// Sets [`Setup::wrapper`] for all subsequent starts.
    pub fn wrap(&mut self, wrapper: &[&str]) {
        self.setup.wrapper = wrapper.iter().map(ToString::to_string).collect();
    }

    /// Starts a member's process, without waiting.
    pub fn launch(&mut self, id: u64) {
        if self.witness() == Some(id) {
            let (file, data) = (self.directory().join("witness.conf"), self.data(id));
            let first = format!("cluster=test\nid={id}\nlisten={}\ndata_dir={}\n", self.address(id), data.display());
            std::fs::write(&file, first + &self.settings_of(id).join("\n")).expect("cannot access the file");
            return self.spawn(id, Command::new(raftctl()).arg("witness").arg(file));
        }

        let others = self.others(id).into_iter();
        let contacts = others.flat_map(|other| ["--join".to_owned(), self.address(other).to_string()]).collect();
        self.launch_with(id, &if id > self.setup.members { contacts } else { self.member_arguments() });
    }

    /// Starts a member's process with these arguments in place of the member list.
    pub fn launch_with(&mut self, id: u64, members: &[String]) {
        let mut words: Vec<_> = self.setup.wrapper.iter().map(|word| word.replace("{id}", &id.to_string())).collect();
        words.push(program());
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).args(["--cluster", "test", "--id", &id.to_string()]);
        command.arg("--data").arg(self.data(id));
        command.args(["--raft", &self.address(id).to_string(), "--resp", &self.client_address(id).to_string()]);
        command.args(members);
        for setting in self.settings_of(id) {
            command.args(["--config", &setting]);
        }
        self.spawn(id, &mut command);
    }

    fn settings_of(&self, id: u64) -> Vec<String> {
        let own = self.own_settings.iter().filter(|(of, _)| *of == id).map(|(_, setting)| setting.clone());
        self.setup.settings.iter().map(|(key, value)| format!("{key}={value}")).chain(own).collect()
    }

    fn witness(&self) -> Option<u64> {
        self.setup.has_witness.then_some(self.setup.members)
    }

    /// Starts a member's process and waits until it is ready.
    pub fn restart(&mut self, id: u64) {
        self.launch(id);
        self.wait_ready(id);
    }

    /// Waits until a server prints that it is ready.
    #[track_caller]
    pub fn wait_ready(&self, id: u64) {
        let word = if self.witness() == Some(id) { "the witness is running" } else { "ready" };
        self.wait_line(id, "its ready line", |line| (line.contains(word) && !line.starts_with("! ")).then_some(()));
    }

    /// Returns a server's status, or `None` if it does not respond.
    pub fn status(&self, id: u64) -> Option<Status> {
        let mut connection = Connection::open(self.client_address(id)).ok()?;
        Status::of(&connection.call(&["RAFT.STATUS"]).ok()?)
    }

    /// Waits for a leader that all running servers follow and that can serve a read. Returns its ID.
    #[track_caller]
    pub fn leader(&self) -> u64 {
        poll("a leader that all running servers follow", || {
            let running: Vec<u64> = self.ids().into_iter().filter(|&id| self.is_running(id)).collect();
            let statuses: Vec<Status> = running.iter().map(|&id| self.status(id)).collect::<Option<_>>()?;
            let at = statuses.iter().position(|status| status.field("role") == "leader")?;
            let leader = running[at];

            let agreed = |status: &Status| {
                status.field("leader") == leader.to_string() && status.field("term") == statuses[at].field("term")
            };
            let reads = || {
                let answer = Connection::open(self.client_address(leader)).ok()?.call(&["GET", "no-such-key"]).ok()?;
                (!matches!(answer, Value::Error(_))).then_some(leader)
            };
            statuses.iter().all(agreed).then(reads)?
        })
    }

    /// Waits until all servers have the same state, then shuts them down.
    #[track_caller]
    pub fn finish(&mut self) {
        self.wait_equal();
        self.terminate_all();
    }

    /// Waits until all servers have applied the same commands and have the same state. Returns the applied revision and
    /// the digest.
    #[track_caller]
    pub fn wait_equal(&self) -> (u64, String) {
        retry(|| {
            let statuses: Vec<Status> = self.ids().iter().filter_map(|&id| self.status(id)).collect();
            let states: Vec<(u64, &str)> =
                statuses.iter().map(|status| (status.number("applied_revision"), status.field("digest"))).collect();
            let is_equal = states.len() == self.ids().len() && states.iter().all(|state| *state == states[0]);
            if is_equal {
                Ok((states[0].0, states[0].1.to_owned()))
            } else {
                Err(format!("equal replicas; current statuses: {statuses:#?}"))
            }
        })
    }
}
