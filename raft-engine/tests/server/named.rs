//! Servers with names, whose directories draw their ids.

use std::net::TcpListener;

use raft_engine::operator::{Credentials, Operator};
use raft_engine::{Config, Group, Server, StartHow, generate_secret};

use super::machine::List;
use super::{BOUND, GROUP, until};

#[test]
fn only_encrypted_servers_replace_a_member() {
    let secret = generate_secret().unwrap();
    for (secret, plaintext, replaces) in
        [(Some(&secret), "loopback", true), (Some(&secret), "migrate", false), (None, "loopback", false)]
    {
        let root = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        // No other test listens on these hosts, so the ports stay free.
        let address =
            |place| TcpListener::bind(format!("127.0.37.{place}:0")).unwrap().local_addr().unwrap().to_string();
        let addresses = [1, 2, 3].map(address);
        let founders = format!("s0={},s1={},s2={}", addresses[0], addresses[1], addresses[2]);
        let start = |place: usize, directory: &str| -> (Group, Server) {
            let mut config = Config::new("test", 1, root.path().join(directory), &addresses[place]);
            let name = format!("s{place}");
            let settings = [("id", "auto"), ("name", &name), ("founders", &founders), ("replace_after_ms", "300")];
            let more = [("segment_bytes", "1048576"), ("plaintext", plaintext)];
            for (key, value) in settings.into_iter().chain(more).chain(secret.map(|it| ("secret", it.as_str()))) {
                config.set(key, value).unwrap();
            }
            config.log = Some(super::log(place as u64));
            let server = Server::open(config).unwrap();
            (server.start_group(GROUP, List::new(&Default::default()), StartHow::Restart).unwrap(), server)
        };
        let servers = [start(0, "a"), start(1, "b"), start(2, "c")];
        until("all have the group", || servers.iter().all(|(group, _)| group.status().unwrap().leader.is_some()));
        let old = servers[2].1.status().engine.id;
        servers[2].1.close().unwrap();

        let (group, server) = start(2, "empty");
        if !replaces {
            until("it says why it waits", || {
                group.status().unwrap().not_formed.is_some_and(|why| why.contains("by hand"))
            });
            continue;
        }
        let is_done = || {
            let configuration = group.status().unwrap().configuration;
            configuration.is_some_and(|it| it.is_voter(server.status().engine.id) && it.member(old).is_none())
        };
        until("it has replaced the old one", is_done);
        let id = server.status().engine.id;
        server.close().unwrap();
        let (_group, _server) = start(2, "empty");
        let mut credentials = Credentials::new("test");
        credentials.set("secret", secret.unwrap()).unwrap();
        let mut operator = Operator::connect(&*addresses[2], &credentials, BOUND).unwrap();
        assert_eq!(operator.server_status(BOUND).unwrap().server.id, id);
        assert!(old < id && id.0 < 1 << 53);
    }
}
