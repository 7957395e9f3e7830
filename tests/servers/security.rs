//! Tests encrypted groups, the rejection of unauthorized servers, and the procedures in docs/operating/security.md.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use raft_engine::{Event, OpenError, Server, StartMode, generate_secret};

use crate::company::Company;
use crate::{BOUND, Cluster, Node, until};

/// Waits until every server has connections to all others.
fn connected(cluster: &Cluster) {
    for node in &cluster.nodes {
        let others = cluster.nodes.len() - 1;
        until("connections", || node.server().status().engine.connected_peers.len() == others);
    }
}

fn has_event(node: &Node, text: &str) {
    node.seen.wait_event(text, |event| format!("{event:?}").contains(text));
}

/// Opens another server that tries to join the group, using the given settings instead of the cluster's.
fn unknown_peer(cluster: &mut Cluster, settings: &[(&'static str, &str)]) -> usize {
    cluster.settings.clear();
    cluster.set(settings);
    let (slot, mode) = (cluster.add(), StartMode::Join { contacts: vec![cluster.address(1).to_string()] });
    cluster.open(slot).start(mode);
    slot
}

#[test]
fn only_holders_of_the_secret_are_admitted() {
    let secret = generate_secret().unwrap();
    let mut cluster = Cluster::new(3, &[("secret", &secret)]);
    cluster.propose("from a member");
    connected(&cluster);

    let peers = |node: &Node| node.server().status().engine.connected_peers.len();
    let other_secret = generate_secret().unwrap();
    for (settings, at_peer, at_member) in [
        (
            &[("secret", &*other_secret)][..],
            "the certificate was issued from a different secret",
            "rejected a connection from 127.0.0.1",
        ),
        (&[], "the peer uses TLS", "the peer does not speak TLS"),
    ] {
        let refused = unknown_peer(&mut cluster, settings);
        has_event(&cluster.nodes[refused], at_peer);
        has_event(&cluster.nodes[0], at_member);
        cluster.nodes[refused].stop();
        assert!(cluster.nodes[refused].seen.items().is_empty());
        assert!(cluster.nodes[..3].iter().all(|node| peers(node) == 2));
    }

    let joining = unknown_peer(&mut cluster, &[("secret", &secret)]);
    until("the new member", || peers(&cluster.nodes[joining]) > 0);
}

#[test]
fn an_expired_certificate_is_rejected_until_it_is_replaced() {
    let company = Company::new();
    for id in 1..=3 {
        company.issue(&id.to_string(), &[&format!("raft://test/{id}")], if id == 3 { 2020 } else { 2090 });
    }
    let file = |name: &str| company.path(name).display().to_string();
    let settings = [
        ("tls_ca", &*file("ca.pem")),
        ("tls_certificate", &file("<id>.pem")),
        ("tls_key", &file("<id>.key")),
        ("tls_identity", "raft://{cluster}/{id}"),
    ];

    let cluster = Cluster::new(3, &settings);
    has_event(&cluster.nodes[2], "its certificate has expired");
    has_event(&cluster.nodes[0], "the certificate has expired");
    // A new group needs all its members.
    assert!(cluster.nodes.iter().all(|node| !node.is_leader()));

    company.issue("3", &["raft://test/3"], 2090);
    cluster.propose("with a new certificate");
}

#[test]
fn a_server_on_an_open_network_needs_a_secret() {
    let directory = tempfile::tempdir().unwrap();
    let mut config = raft_engine::Config::new("test", 1, directory.path().join("1"), "0.0.0.0:0");
    let refused = Server::open(config.clone()).err().expect("plaintext should be rejected").to_string();
    for remedy in ["secret_file", "tls_ca", "loopback", "plaintext=anywhere"] {
        assert!(refused.contains(remedy), "the error should list every remedy: {refused}");
    }
    config.set("secret_file", "/no/such/file").unwrap();
    let refused = Server::open(config.clone()).err().expect("the missing file should be reported");
    assert!(matches!(refused, OpenError::Config(_)) && refused.to_string().contains("/no/such/file"), "{refused}");
    config.set("secret_file", &write(directory.path(), "secret", &generate_secret().unwrap())).unwrap();
    Server::open(config).unwrap().close().unwrap();
}

fn write(directory: &Path, name: &str, text: &str) -> String {
    let path = directory.join(name);
    std::fs::write(&path, text).unwrap();
    path.display().to_string()
}

/// Proposes commands sequentially on the leader while `change` runs. Every command must be applied.
fn under_load(cluster: &Cluster, items: &mut Vec<String>, change: impl FnOnce()) {
    let leader = cluster.leader().group().clone();
    let is_over = AtomicBool::new(false);
    let proposed = thread::scope(|scope| {
        let load = scope.spawn(|| {
            let mut proposed = Vec::new();
            while !is_over.load(Ordering::Relaxed) || proposed.len() < 100 {
                let item = format!("{} under load", items.len() + proposed.len());
                leader.propose(item.clone(), BOUND).expect("proposals should succeed while credentials change");
                proposed.push(item);
            }
            proposed
        });

        change();
        is_over.store(true, Ordering::Relaxed);
        load.join().unwrap()
    });
    items.extend(proposed);
}

/// Performs a rolling restart with new settings, checking that the group is available after each server.
fn restart_all(cluster: &mut Cluster, items: &mut Vec<String>, settings: &[(&'static str, &str)]) {
    let is_security = |key: &str| key == "plaintext" || key.starts_with("secret") || key.starts_with("tls_");
    cluster.settings.retain(|(key, _)| !is_security(key));
    cluster.set(settings);
    for slot in 0..cluster.nodes.len() {
        cluster.restart(slot);
        items.push(format!("{} after a restart", items.len()));
        cluster.propose(items.last().unwrap());
        connected(cluster);
    }
}

/// Follows the migrations in docs/operating/security.md: from plaintext to a secret, to a new secret, and then to
/// certificates.
#[test]
fn a_group_changes_its_credentials_while_it_serves() {
    let directory = tempfile::tempdir().unwrap();
    let (old, new) = (generate_secret().unwrap(), generate_secret().unwrap());
    let company = Company::new();
    for id in 1..=3 {
        company.issue(&id.to_string(), &[&format!("raft://test/{id}")], 2090);
    }
    let mut cluster = Cluster::new(3, &[]);
    let mut items = vec!["0 in plaintext".to_owned()];
    cluster.propose(&items[0]);

    // From plaintext to a secret: two rounds of restarts.
    for id in 1..=3 {
        write(directory.path(), &id.to_string(), &old);
    }
    let secret_file = directory.path().join("<id>").display().to_string();
    restart_all(&mut cluster, &mut items, &[("secret_file", &secret_file), ("plaintext", "migrate")]);
    restart_all(&mut cluster, &mut items, &[("secret_file", &secret_file)]);

    // Rotate the secret by changing the files, without any restart.
    for contents in [format!("{old}\n{new}\n"), format!("{new}\n{old}\n"), new.clone()] {
        under_load(&cluster, &mut items, || {
            for node in &cluster.nodes {
                write(directory.path(), &node.id.to_string(), &contents);
                node.server().reload_credentials().unwrap();
                connected(&cluster);
            }
        });
    }
    let is_refusal = |event: &Event| matches!(event, Event::Refused { .. });
    for node in &cluster.nodes {
        node.seen.change(|state| state.events.clear());
    }

    // Switch to certificates from a company CA. A server presents its first credentials and trusts all of them.
    let file = |name: &str| company.path(name).display().to_string();
    let (ca, certificate, key) = (file("ca.pem"), file("<id>.pem"), file("<id>.key"));
    let certificates = [("tls_ca", &*ca), ("tls_certificate", &certificate), ("tls_key", &key)];
    let secret = [("secret_file", &*secret_file)];
    restart_all(&mut cluster, &mut items, &[&secret[..], &certificates[..]].concat());
    restart_all(&mut cluster, &mut items, &[&certificates[..], &secret[..]].concat());
    restart_all(&mut cluster, &mut items, &certificates);

    cluster.agree_on(&items);
    for node in &cluster.nodes {
        let events = node.seen.state.lock().unwrap().events.clone();
        assert!(!events.iter().any(is_refusal), "no member should be rejected during the migration: {events:?}");
    }
}
