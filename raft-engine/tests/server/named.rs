//! Servers with names, whose directories draw their ids.

use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use raft_engine::operator::{Credentials, Operator};
use raft_engine::{Config, Group, Log, LogLevel, OpenError, Server, ServerId, StartMode, generate_secret};

use super::machine::List;
use super::{BOUND, GROUP, until};

/// Three initial members.
struct Places {
    root: tempfile::TempDir,
    addresses: [String; 3],
    settings: Vec<(&'static str, String)>,
    warnings: Arc<Mutex<String>>,
}

impl Places {
    /// No other test listens on the hosts of this network, so the ports stay free.
    fn new(network: u8, secret: Option<&str>, plaintext: &str) -> Self {
        let address = |host| TcpListener::bind(format!("127.0.{network}.{host}:0")).unwrap().local_addr().unwrap();
        let addresses = [1, 2, 3].map(|host| address(host).to_string());
        let initial_members = format!("s0={},s1={},s2={}", addresses[0], addresses[1], addresses[2]);
        let settings = [("id", "auto"), ("initial_members", &initial_members), ("replace_after_ms", "300")];
        let more = [("segment_bytes", "1048576"), ("plaintext", plaintext)];
        let settings = settings.into_iter().chain(more).chain(secret.map(|secret| ("secret", secret)));
        let settings = settings.map(|(key, value)| (key, value.to_owned())).collect();
        let root = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        Self { root, addresses, settings, warnings: Arc::default() }
    }

    fn open(&self, place: usize, directory: &str) -> Result<Server, OpenError> {
        let mut config = Config::new("test", 1, self.root.path().join(directory), &self.addresses[place]);
        config.set("name", &format!("s{place}")).unwrap();
        self.settings.iter().for_each(|(key, value)| config.set(key, value).unwrap());
        let warnings = self.warnings.clone();
        config.log = Some(Log::new(LogLevel::Info, move |record| {
            println!("s{place}: {}", record.message);
            warnings.lock().unwrap().push_str(record.message);
        }));
        Server::open(config)
    }

    fn start(&self, place: usize, directory: &str) -> (Group, Server) {
        let server = self.open(place, directory).unwrap();
        (server.start_group(GROUP, List::new(&Default::default()), StartMode::Restart).unwrap(), server)
    }

    /// Starts all, and waits until they have the group.
    fn found(&self) -> [(Group, Server); 3] {
        let servers = [self.start(0, "a"), self.start(1, "b"), self.start(2, "c")];
        until("all have the group", || servers.iter().all(|(group, _)| group.status().unwrap().leader.is_some()));
        servers
    }

    fn damage_manifest(&self, directory: &str) {
        std::fs::write(self.root.path().join(directory).join("manifest"), [0; 200]).unwrap();
    }
}

fn until_replaced(old: ServerId, (group, server): &(Group, Server)) {
    until("it has replaced the old one", || {
        let configuration = group.status().unwrap().configuration;
        configuration.is_some_and(|it| it.is_voter(server.status().engine.id) && it.member(old).is_none())
    });
}

#[test]
fn only_encrypted_servers_replace_a_member() {
    let secret = generate_secret().unwrap();
    for (secret, plaintext, replaces) in
        [(Some(&*secret), "loopback", true), (Some(&*secret), "migrate", false), (None, "loopback", false)]
    {
        let places = Places::new(37, secret, plaintext);
        let servers = places.found();
        let old = servers[2].1.status().engine.id;
        servers[2].1.close().unwrap();

        let new = places.start(2, "empty");
        if !replaces {
            until("it says why it waits", || {
                new.0.status().unwrap().not_bootstrapped.is_some_and(|why| why.contains("by hand"))
            });
            new.1.close().unwrap();
            places.damage_manifest("c");
            assert!(matches!(places.open(2, "c"), Err(OpenError::Refused { .. })), "it keeps its files");
            continue;
        }
        until_replaced(old, &new);
        let id = new.1.status().engine.id;
        new.1.close().unwrap();
        let _again = places.start(2, "empty");
        let mut credentials = Credentials::new("test");
        credentials.set("secret", secret.unwrap()).unwrap();
        let mut operator = Operator::connect(&*places.addresses[2], &credentials, BOUND).unwrap();
        assert_eq!(operator.server_status(BOUND).unwrap().server.id, id);
        assert!(old != id && id.0 < 1 << 53);
    }
}

#[test]
fn a_server_with_damage_beyond_repair_is_replaced_once() {
    let places = Places::new(38, Some(&generate_secret().unwrap()), "loopback");
    let servers = places.found();
    let old = servers[2].1.status().engine.id;
    servers[2].1.close().unwrap();
    places.damage_manifest("c");
    let directory = places.root.path().join("c");
    let segment = std::fs::read(directory.join("segment-0000000001")).unwrap();

    let new = places.start(2, "c");
    until_replaced(old, &new);
    until("it has warned", || places.warnings.lock().unwrap().contains("manifest at offset 0"));
    new.1.close().unwrap();
    places.damage_manifest("c");
    assert!(matches!(places.open(2, "c"), Err(OpenError::Refused { .. })));
    assert!(std::fs::read(directory.join("damaged/segment-0000000001")).unwrap() == segment, "the old files stay");
}

#[test]
fn servers_that_have_quarantined_their_files_bootstrap_no_group() {
    let places = Places::new(39, Some(&generate_secret().unwrap()), "loopback");
    places.found().iter().for_each(|(_, server)| server.close().unwrap());
    ["a", "b", "c"].iter().for_each(|directory| places.damage_manifest(directory));
    // Also after another start. An initial member would name the initial members that it waits for.
    for _ in 0..2 {
        for (place, directory) in ["a", "b", "c"].into_iter().enumerate() {
            let (group, _server) = places.start(place, directory);
            let why = group.status().unwrap().not_bootstrapped;
            assert_eq!(why.as_deref(), Some("this server waits until the group's leader adds it"));
        }
    }
}
