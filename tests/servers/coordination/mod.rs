//! Tests the members of a coordination group and their clients.

mod credentials;
mod lineages;
mod members;
mod port;

use std::collections::BTreeMap;

use raft_coordination::{Error, Kv, LeaseOptions, Settings};
use raft_engine::{ClientConfig, Config, Dispatch, Group};

use crate::{BOUND, Cluster, GROUP, retry};

/// A TTL long enough that the lease never expires during a test.
const LONG: LeaseOptions = LeaseOptions::new(LeaseOptions::DEFAULT_MAX_TTL);

/// A cluster that runs the coordination state machine, with a local client for each member.
struct Members {
    clients: BTreeMap<usize, Kv>,
    cluster: Cluster,
    /// Coordination settings.
    settings: Settings,
    /// Server settings for the client port.
    client_port_settings: Vec<(String, String)>,
}

fn settings(pairs: &[(&str, &str)]) -> Settings {
    let mut settings = Settings::default();
    for (name, value) in pairs {
        settings.set(name, value).unwrap();
    }
    settings
}

/// Puts a key, retrying if a leader change leaves the outcome unknown. The put may therefore be applied twice.
fn put(client: &Kv, key: &str, value: &[u8]) -> u64 {
    let is_unknown = |error: &Error| assert!(matches!(error, Error::OutcomeUnknown(_)), "{error}");
    retry(|| client.put(key, value, BOUND).inspect_err(is_unknown))
}

impl Members {
    fn start(size: usize, pairs: &[(&str, &str)]) -> Self {
        let cluster =
            Cluster::stopped(size as u64, &[("disk_stall_timeout_ms", "60000"), ("segment_bytes", "4194304")]);
        let (client_port_settings, own): (Vec<_>, Vec<_>) =
            pairs.iter().partition(|(name, _)| name.contains("client_"));
        let client_port_settings =
            client_port_settings.into_iter().map(|(name, value)| (name.into(), value.into())).collect();
        let mut members = Self { clients: BTreeMap::new(), cluster, settings: settings(&own), client_port_settings };
        for id in 1..=size {
            members.open(id);
        }
        for id in 1..=size {
            members.group(id).wait_for_leader(BOUND).unwrap();
        }
        members
    }

    fn address(&self, id: usize) -> String {
        self.cluster.address(id as u64).to_string()
    }

    fn client_address(&self, id: usize) -> String {
        self.address(id + 10)
    }

    fn config(&self, id: usize) -> Config {
        // Leave the peer port open even if the client port has credentials.
        let mut config = self.cluster.config(id - 1);
        config.set("plaintext", "anywhere").unwrap();
        config
    }

    fn open(&mut self, id: usize) {
        self.open_with(id, self.config(id));
    }

    /// Restarts a member so that it knows the leader but never applies commands.
    fn stall(&mut self, id: usize) {
        let mut config = self.config(id);
        config.dispatch = Dispatch::Host;
        self.open_with(id, config);
        self.group(id).wait_for_leader(BOUND).unwrap();
    }

    fn open_with(&mut self, id: usize, mut config: Config) {
        self.stop(id);
        config.set("client_listen", &self.client_address(id)).unwrap();
        for (name, value) in &self.client_port_settings {
            config.set(name, value).unwrap();
        }
        let mode = self.cluster.bootstrap();
        let server = self.cluster.nodes[id - 1].open(config).server();
        self.clients.insert(id, Kv::start(server, GROUP, mode, &self.settings).unwrap());
    }

    fn stop(&mut self, id: usize) {
        self.cluster.nodes[id - 1].stop();
        self.clients.remove(&id);
    }

    fn own(&self, id: usize) -> Kv {
        self.clients[&id].clone()
    }

    fn group(&self, id: usize) -> Group {
        self.cluster.nodes[id - 1].server().group(GROUP).unwrap()
    }

    /// Connects an external client that tries the members in ID order.
    fn remote(&self) -> Kv {
        let addresses: Vec<_> = (1..=self.cluster.nodes.len()).map(|id| self.client_address(id)).collect();
        Kv::connect(ClientConfig::new("test", addresses)).unwrap()
    }

    fn metric(&self, id: usize, name: &str) -> u64 {
        let (text, start) = (self.own(id).metrics(BOUND).unwrap(), format!("raft_coordination_{name}{{group=\"1\"}} "));
        text.lines().find_map(|line| line.strip_prefix(&start)).unwrap().parse().unwrap()
    }
}
