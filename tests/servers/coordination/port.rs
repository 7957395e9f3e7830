//! Tests authentication and limits on the client port.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use raft_coordination::{Error, Kv, Op, Settings};
use raft_engine::operator::{Credentials, Operator};
use raft_engine::{ClientConfig, Permissions, Server, generate_secret, issue_credentials};
use tempfile::NamedTempFile;

use super::{LONG, Members, put};
use crate::{BOUND, poll, retry, until};

fn credentials(cluster: &str, secret: &str, is_read_only: bool) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    let mut permissions = Permissions::default();
    permissions.is_read_only = is_read_only;
    std::fs::write(&file, issue_credentials(cluster, secret, "shop", &permissions).unwrap()).unwrap();
    file
}

fn connect(cluster: &str, address: String, credentials: Option<&NamedTempFile>) -> Kv {
    let mut config = ClientConfig::new(cluster, [address]);
    if let Some(file) = credentials {
        config.set("credentials_file", file.path().to_str().unwrap()).unwrap();
    }
    Kv::connect(config).unwrap()
}

#[test]
fn the_client_port_accepts_only_matching_credentials() {
    let [secret, other] = [0, 1].map(|_| generate_secret().unwrap());
    let (secured, plain) = (Members::start(1, &[("client_secret", &secret)]), Members::start(1, &[]));
    let first_call = |members: &Members, cluster, secret: Option<&str>| {
        let file = secret.map(|secret| credentials(cluster, secret, false));
        connect(cluster, members.client_address(1), file.as_ref()).get("k", BOUND)
    };

    first_call(&secured, "test", Some(&secret)).unwrap();
    let wrong = [
        first_call(&secured, "test", None),
        first_call(&secured, "test", Some(&other)),
        first_call(&secured, "other", Some(&secret)),
        first_call(&plain, "test", Some(&secret)),
        first_call(&plain, "other", None),
    ];
    assert!(wrong.iter().all(|result| matches!(result, Err(Error::Auth(_)))), "{wrong:#?}");
}

#[test]
fn read_only_credentials_read_and_watch() {
    let secret = generate_secret().unwrap();
    let (members, file) = (Members::start(1, &[("client_secret", &secret)]), credentials("test", &secret, true));
    let (reader, revision) = (connect("test", members.client_address(1), Some(&file)), put(&members.own(1), "k", b""));
    assert!(matches!(reader.put("k", b"x", BOUND), Err(Error::Auth(_))));
    assert!(matches!(reader.try_acquire("boss", b"", LONG, BOUND), Err(Error::Auth(_))));
    assert_eq!(reader.watch_once("k", revision - 1, BOUND).unwrap().items, reader.list("", BOUND).unwrap().items);
}

#[test]
fn a_certificate_is_only_accepted_on_the_port_for_its_role() {
    // The shared secret acts as a single CA that issues certificates for servers, operators and clients.
    let secret = generate_secret().unwrap();
    let mut members = Members::start(1, &[("client_secret", &secret)]);
    let mut config = members.config(1);
    config.set("plaintext", "loopback").unwrap();
    config.set("secret", &secret).unwrap();
    members.open_with(1, config);
    let (mut operator, file) = (Credentials::new("test"), credentials("test", &secret, false));
    operator.set("secret", &secret).unwrap();

    connect("test", members.client_address(1), Some(&file)).get("k", BOUND).unwrap();
    assert!(Operator::connect(members.address(1), &operator, BOUND).is_ok());
    assert!(Operator::connect(members.client_address(1), &operator, BOUND).is_err());
    assert!(matches!(connect("test", members.address(1), Some(&file)).get("k", BOUND), Err(Error::Auth(_))));
}

#[test]
fn removing_a_secret_closes_its_connections() {
    let (file, [before, after]) = (NamedTempFile::new().unwrap(), [0, 1].map(|_| generate_secret().unwrap()));
    std::fs::write(&file, &before).unwrap();
    let members = Members::start(1, &[("client_secret_file", file.path().to_str().unwrap())]);
    let files = [0, 1].map(|_| credentials("test", &before, false));
    let [old, renewed] = files.each_ref().map(|file| connect("test", members.client_address(1), Some(file)));
    put(&old, "k", b"");
    std::fs::write(&files[1], issue_credentials("test", &after, "shop", &Permissions::default()).unwrap()).unwrap();
    std::fs::write(&file, after).unwrap();
    assert!(matches!(poll("a rejection", || old.get("k", BOUND).err()), Error::Auth(_)));
    retry(|| renewed.get("k", BOUND));
}

#[test]
fn the_port_is_not_opened_to_other_machines_unencrypted() {
    let mut members = Members::start(1, &[]);
    members.stop(1);
    let mut config = members.config(1);
    config.set("client_listen", "0.0.0.0:0").unwrap();
    assert!(Server::open(config).is_err_and(|error| error.to_string().contains("client_secret_file")));
}

#[test]
fn an_invalid_setting_is_rejected_without_echoing_its_value() {
    let secret = generate_secret().unwrap();
    for name in ["state_bytes", "credentials_file_", "plaintext", "name", "secret", "client_secret", &secret] {
        let of_client = ClientConfig::new("test", ["a:1"]).set(name, &secret).unwrap_err().to_string();
        for message in [Settings::default().set(name, &secret).unwrap_err().to_string(), of_client] {
            assert!(!message.contains(&secret[20..40]), "{message}");
        }
    }
}

#[test]
fn unidentified_connections_do_not_occupy_client_slots() {
    let members = Members::start(1, &[("max_client_connections", "1")]);
    let client = members.remote();
    put(&client, "k", b"");

    let unknown_clients: Vec<_> = (0..100).map(|_| TcpStream::connect(members.client_address(1)).unwrap()).collect();
    let mut liar = TcpStream::connect(members.client_address(1)).unwrap();
    liar.write_all(&[0xff; 8]).unwrap();
    put(&client, "k", b"");

    let is_full =
        |result| matches!(result, Err(Error::Unavailable(message)) if message.contains("max_client_connections"));
    until("a rejection", || is_full(members.remote().get("k", Duration::from_millis(200))));

    for mut unknown_client in unknown_clients.into_iter().chain([liar]) {
        unknown_client.set_read_timeout(Some(BOUND)).unwrap();
        let end = unknown_client.read_to_end(&mut Vec::new());
        assert!(!end.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock));
    }

    client.close();
    assert!(members.remote().get("k", BOUND).unwrap().is_some());
}

#[test]
fn watches_leave_a_slot_for_other_requests() {
    let members = Members::start(1, &[("max_client_connections", "1")]);
    let (first, second) = (members.remote(), members.remote());
    let after = put(&members.own(1), "k", b"");
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| first.watch_once("k", after, BOUND));
        until("a pending watch", || {
            !members.cluster.nodes[0].server().metrics().to_string().contains("raft_client_bytes{server=\"1\"} 0\n")
        });
        let revision = put(&second, "k", b"");
        second.close();
        assert_eq!(waiting.join().unwrap().unwrap().revision, revision);
    });
}

#[test]
fn a_delayed_attempt_of_a_failed_call_does_not_acquire_the_lock() {
    let members = Members::start(1, &[]);
    let (holder, slow) = (members.own(1), TcpListener::bind("127.0.0.1:0").unwrap());
    let token = holder.acquire("boss", b"", LONG, BOUND).unwrap();
    let client = connect("test", slow.local_addr().unwrap().to_string(), None);
    let frame_of = |stream: &mut TcpStream| {
        let mut length = [0; 4];
        stream.read_exact(&mut length).unwrap();
        let mut value = vec![0; u32::from_le_bytes(length) as usize];
        stream.read_exact(&mut value).unwrap();
        [&length[..], &value].concat()
    };

    // The client's first address is a proxy to the member, which holds back the command to simulate a network delay.
    let mut member = TcpStream::connect(members.client_address(1)).unwrap();
    let late = std::thread::scope(|scope| {
        let call = scope.spawn(|| client.try_acquire("boss", b"", LONG, BOUND));
        let mut near = slow.accept().unwrap().0;
        std::io::copy(&mut (&near).take(4), &mut member).unwrap();
        let late = loop {
            let frame = frame_of(&mut near);
            if frame.windows(4).any(|window| window == b"boss") && frame[12] == 1 {
                break frame;
            }
            member.write_all(&frame).unwrap();
            near.write_all(&frame_of(&mut member)).unwrap();
        };
        drop((near, slow));
        assert!(matches!(call.join().unwrap(), Err(Error::LockHeld(_))));
        late
    });

    holder.release(token, BOUND).unwrap();
    member.write_all(&late).unwrap();
    frame_of(&mut member);
    assert_eq!(holder.get("boss", BOUND), Ok(None));
}

#[test]
fn large_values_are_subject_to_the_limits() {
    let members = Members::start(1, &[("max_client_bytes", "4194304"), ("state_bytes", "6000000")]);
    let (client, value) = (members.remote(), vec![7; Op::MAX_TRANSACTION_BYTES - 1]);
    for key in ["1", "2", "3", "4", "5"] {
        put(&client, key, &value);
    }
    assert!(matches!(client.put("6", &value, BOUND), Err(Error::Quota(_))));
    assert!(matches!(client.list("", BOUND), Err(Error::TooLarge(message)) if message.contains("max_client_bytes")));
    assert_eq!(members.own(1).list("", BOUND).unwrap().items.len(), 5);
    assert!(matches!(client.watch_once("", 0, BOUND), Err(Error::Compacted { .. })));
    let taken = client.txn(&[Op::Get { key: "1".into() }, Op::Delete { key: "1".into() }], BOUND).unwrap();
    assert_eq!(taken.items[0].value, value);
}
