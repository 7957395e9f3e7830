//! The credentials and the limits of the client channel.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use raft_coordination::{Client, Error, Op, Settings};
use raft_engine::operator::{Credentials, Operator};
use raft_engine::{GroupId, Server, StartMode, generate_secret};

use super::{LONG, Members, put, settings};
use crate::{BOUND, poll, retry, until};

fn first_call(cluster: &str, address: String, pairs: &[(&str, &str)]) -> Result<(), Error> {
    Client::connect(cluster, &[address], &settings(pairs))?.metrics(BOUND).map(drop)
}

#[test]
fn only_the_credentials_of_the_channel_open_it() {
    let [secret, other] = [0, 1].map(|_| generate_secret().unwrap());
    let (secured, plain) = (Members::start(1, &[("client_secret", &secret)]), Members::start(1, &[]));
    first_call("test", secured.channel(1), &[("client_secret", &secret)]).unwrap();
    let wrong = [
        first_call("test", secured.channel(1), &[]),
        first_call("test", secured.channel(1), &[("client_secret", &other)]),
        first_call("other", secured.channel(1), &[("client_secret", &secret)]),
        first_call("test", plain.channel(1), &[("client_secret", &secret)]),
        first_call("other", plain.channel(1), &[]),
    ];
    assert!(wrong.iter().all(|result| matches!(result, Err(Error::Auth(_)))), "{wrong:#?}");
    assert_eq!(secured.metric(1, "client_requests_total"), 1);
}

#[test]
fn a_certificate_opens_only_the_port_of_its_role() {
    // One secret stands for one authority that issues the certificates of servers, operators and clients.
    let (secret, mut members) = (generate_secret().unwrap(), Members::start(1, &[]));
    members.stop(1);
    let mut config = members.config(1);
    config.set("secret", &secret).unwrap();
    let server = Server::open(config).unwrap();
    let own = settings(&[("client_secret", &secret), ("client_listen", "127.0.0.1:0")]);
    let channel = Client::start(&server, GroupId(1), StartMode::Restart, &own).unwrap().listen_address().unwrap();
    let mut credentials = Credentials::new("test");
    credentials.set("secret", &secret).unwrap();
    assert!(Operator::connect(members.address(1), &credentials, BOUND).is_ok());
    first_call("test", channel.to_string(), &[("client_secret", &secret)]).unwrap();
    let mut raw = raft_engine::service::Credentials::default();
    raw.set("secret", &secret).unwrap();
    let listener = raft_engine::service::Listener::bind(&server, "127.0.0.1:0", &raw).unwrap();
    std::thread::scope(|scope| {
        scope
            .spawn(|| Operator::connect(listener.address().to_string(), &credentials, Duration::from_secs(10)).is_ok());
        let error = listener.accept().unwrap().receive(BOUND).unwrap_err();
        listener.close();
        assert_eq!(error.to_string(), "it shows the certificate of an operator");
    });
    let client = Client::connect("test", &[members.address(1)], &own).unwrap();
    assert!(client.metrics(Duration::from_millis(300)).is_err());
}

#[test]
fn a_secret_that_is_removed_ends_its_connections() {
    let (file, secret) = (tempfile::NamedTempFile::new().unwrap(), generate_secret().unwrap());
    std::fs::write(&file, &secret).unwrap();
    let members = Members::start(1, &[("client_secret_file", file.path().to_str().unwrap())]);
    let old = Client::connect("test", &[members.channel(1)], &settings(&[("client_secret", &secret)])).unwrap();
    let current = members.remote();
    put(&old, "k", b"");
    std::fs::write(&file, generate_secret().unwrap()).unwrap();
    assert!(matches!(poll("a refusal", || old.get("k", BOUND).err()), Error::Auth(_)));
    retry(|| current.get("k", BOUND));
}

#[test]
fn the_channel_is_not_opened_to_other_machines_unencrypted() {
    let mut members = Members::start(1, &[]);
    members.stop(1);
    let server = Server::open(members.config(1)).unwrap();
    let started = Client::start(&server, GroupId(1), StartMode::Restart, &settings(&[("client_listen", "0.0.0.0:0")]));
    assert!(matches!(started, Err(Error::Setting(message)) if message.contains("client_secret_file")));
}

#[test]
fn a_wrong_setting_is_refused_and_not_repeated() {
    let secret = generate_secret().unwrap();
    for name in ["state_bytes", "client_listen", "client_secret_file", "client_plaintext", "secret", "client_", &secret]
    {
        let message = Settings::default().set(name, &secret).unwrap_err().to_string();
        assert!(!message.contains(&secret[20..40]), "{message}");
    }
}

#[test]
fn unknown_clients_take_no_place_of_a_client() {
    let members = Members::start(1, &[("client_connections", "1")]);
    let client = members.remote();
    put(&client, "k", b"");
    let unknown_clients: Vec<_> = (0..100).map(|_| TcpStream::connect(members.channel(1)).unwrap()).collect();
    let mut liar = TcpStream::connect(members.channel(1)).unwrap();
    liar.write_all(&[0xff; 8]).unwrap();
    put(&client, "k", b"");
    let is_full = |result| matches!(result, Err(Error::Unavailable(message)) if message.contains("client_connections"));
    until("a refusal", || is_full(members.remote().get("k", Duration::from_millis(200))));
    for mut unknown_client in unknown_clients.into_iter().chain([liar]) {
        unknown_client.set_read_timeout(Some(BOUND)).unwrap();
        let end = unknown_client.read_to_end(&mut Vec::new());
        assert!(!end.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock));
    }
    client.close();
    assert!(members.remote().get("k", BOUND).unwrap().is_some());
}

#[test]
fn watches_leave_a_place_for_other_requests() {
    let members = Members::start(1, &[("client_connections", "2")]);
    let (first, second) = (members.remote(), members.remote());
    let after = put(&members.own(1), "k", b"");
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| first.watch_once("k", after, BOUND));
        let is_refused = |result| matches!(result, Err(Error::Unavailable(why)) if why.contains("serves 1 watches"));
        until("a refusal", || is_refused(second.watch_once("k", after, Duration::ZERO)));
        let revision = put(&second, "k", b"");
        assert_eq!(waiting.join().unwrap().unwrap().revision, revision);
    });
}

#[test]
fn an_attempt_that_comes_after_a_failed_call_takes_no_lock() {
    let members = Members::start(1, &[]);
    let (holder, slow) = (members.own(1), TcpListener::bind("127.0.0.1:0").unwrap());
    let token = holder.acquire("boss", b"", LONG, BOUND).unwrap();
    let addresses = [slow.local_addr().unwrap().to_string(), members.channel(1)];
    let client = Client::connect("test", &addresses, &Settings::default()).unwrap();
    let frame_of = |stream: &mut TcpStream| {
        let mut length = [0; 4];
        stream.read_exact(&mut length).unwrap();
        let mut value = vec![0; u32::from_le_bytes(length) as usize];
        stream.read_exact(&mut value).unwrap();
        [&length[..], &value].concat()
    };
    // The first address leads to the member, too. The request stays in the network there.
    let mut member = TcpStream::connect(members.channel(1)).unwrap();
    let late = std::thread::scope(|scope| {
        let call = scope.spawn(|| client.try_acquire("boss", b"", LONG, BOUND));
        let mut near = slow.accept().unwrap().0;
        member.write_all(&frame_of(&mut near)).unwrap();
        near.write_all(&frame_of(&mut member)).unwrap();
        let late = frame_of(&mut near);
        drop((near, slow));
        assert!(matches!(call.join().unwrap(), Err(Error::Held(_))));
        late
    });
    holder.release(token, BOUND).unwrap();
    member.write_all(&late).unwrap();
    frame_of(&mut member);
    assert_eq!(holder.get("boss", BOUND), Ok(None));
}

#[test]
fn long_values_meet_their_limits() {
    let secret = generate_secret().unwrap();
    let members =
        Members::start(1, &[("client_bytes", "8388608"), ("state_bytes", "6000000"), ("client_secret", &secret)]);
    let (client, value) = (members.remote(), vec![7; Op::MAX_TRANSACTION_BYTES - 1]);
    for key in ["1", "2", "3", "4", "5"] {
        put(&client, key, &value);
    }
    assert!(matches!(client.put("6", &value, BOUND), Err(Error::Quota(_))));
    assert!(matches!(client.list("", BOUND), Err(Error::TooLarge(message)) if message.contains("client_bytes")));
    assert_eq!(members.own(1).list("", BOUND).unwrap().items.len(), 5);
    assert!(matches!(client.watch_once("", 0, BOUND), Err(Error::Compacted { .. })));
    let taken = client.txn(&[Op::Get { key: "1".into() }, Op::Delete { key: "1".into() }], BOUND).unwrap();
    assert_eq!(taken.items[0].value, value);
}
