//! Tests that connect two TLS sessions in memory.

mod company;
mod files;

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use raft_proto::types::{Restrictions, ServerId, Subject, WallTime};
use rustls::pki_types::{CertificateDer, UnixTime};

use self::company::Company;
use super::watch::ReportUpdate;
use super::*;

const BOUND: Duration = Duration::from_secs(20);

fn server(id: u64) -> Subject {
    Subject::Server(ServerId(id))
}

fn owner(id: u64) -> Owner {
    Owner { cluster: "shop".into(), subject: server(id) }
}

fn operator() -> Owner {
    Owner { cluster: "shop".into(), subject: Subject::Operator }
}

fn with_secrets(secrets: &[&Secret]) -> Sources {
    let mut sources = Sources::default();
    let texts: Vec<String> = secrets.iter().map(|secret| secret.reveal()).collect();
    sources.set_secret(&texts.join(", ")).unwrap();
    sources
}

fn load(sources: &Sources, owner: &Owner) -> Arc<Credentials> {
    sources.check().unwrap();
    Loaded::new(sources, owner).unwrap().credentials()
}

/// The credentials of a server that has these secrets.
fn holder(secrets: &[&Secret], id: u64) -> Arc<Credentials> {
    load(&with_secrets(secrets), &owner(id))
}

fn from_files(company: &Company, name: &str) -> Sources {
    let mut sources = Sources::default();
    sources.set_authorities(company.path("ca.pem"));
    sources.set_certificate(company.path(&format!("{name}.pem")));
    sources.set_key(company.path(&format!("{name}.key")));
    sources
}

/// One side of the connection, with its send queue and received data.
struct End {
    session: Session,
    credentials: Arc<Credentials>,
    queue: VecDeque<Bytes>,
    plaintext: BytesMut,
    failure: Option<String>,
}

impl End {
    fn new(session: Session, credentials: Arc<Credentials>) -> Self {
        let (queue, plaintext) = (VecDeque::new(), BytesMut::new());
        Self { session, credentials, queue, plaintext, failure: None }
    }

    /// Delivers all pending output to the other side. Returns whether there was any.
    fn deliver(&mut self, to: &mut Self) -> bool {
        let mut wire = Vec::new();
        self.session.write(&mut self.queue, &mut wire).1.unwrap();
        if to.failure.is_none() {
            to.failure = to.session.receive(&wire, &mut to.plaintext).err();
        }
        !wire.is_empty()
    }

    fn peer(&self) -> Result<Subject, String> {
        match &self.failure {
            Some(failure) => Err(failure.clone()),
            None if self.session.is_handshaking() => Err("the handshake is incomplete".into()),
            None => self.session.peer(&self.credentials),
        }
    }
}

/// Runs the handshake until neither side has anything to send. Returns the dialer and the acceptor.
fn handshake(dialer: &Arc<Credentials>, acceptor: &Arc<Credentials>) -> (End, End) {
    let mut dialer = End::new(Session::dial(dialer).unwrap(), dialer.clone());
    let mut acceptor = End::new(Session::accept(acceptor).unwrap(), acceptor.clone());
    while dialer.deliver(&mut acceptor) | acceptor.deliver(&mut dialer) {}
    (dialer, acceptor)
}

#[test]
fn holders_of_the_same_secret_authenticate_each_other() {
    let secret = Secret::generate().unwrap();
    let (dialer, acceptor) = handshake(&holder(&[&secret], 1), &holder(&[&secret], 2));
    assert_eq!((dialer.peer(), acceptor.peer()), (Ok(server(2)), Ok(server(1))));
}

#[test]
fn unknown_peers_cannot_ask_for_an_expensive_key_exchange() {
    let credentials = holder(&[&Secret::generate().unwrap()], 1);
    for provider in [credentials.to_dial.crypto_provider(), credentials.to_accept.crypto_provider()] {
        let groups: Vec<_> = provider.kx_groups.iter().map(|group| group.name()).collect();
        assert_eq!(groups, [rustls::NamedGroup::X25519]);
    }
}

#[test]
fn frames_arrive_whole_and_are_counted_when_written() {
    let secret = Secret::generate().unwrap();
    let (mut dialer, mut acceptor) = handshake(&holder(&[&secret], 1), &holder(&[&secret], 2));
    let mut expected = Vec::new();
    for at in 0..300_usize {
        let piece = vec![at as u8; at * 997 % 40_000 + 1];
        expected.extend_from_slice(&piece);
        dialer.queue.push_back(piece.into());
    }

    // A writer that accepts a limited number of bytes and then blocks.
    struct Narrow(Vec<u8>, usize);
    impl Write for Narrow {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let taken = bytes.len().min(self.1);
            self.1 -= taken;
            self.0.extend_from_slice(&bytes[..taken]);
            if taken == 0 { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(taken) }
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    let (mut written, mut rounds) = (0, 0);
    while written < expected.len() {
        let mut stream = Narrow(Vec::new(), 50_000);
        let (bytes, result) = dialer.session.write(&mut dialer.queue, &mut stream);
        result.unwrap();
        acceptor.session.receive(&stream.0, &mut acceptor.plaintext).unwrap();
        written += bytes;
        rounds += 1;
        assert!(written <= acceptor.plaintext.len(), "bytes must not count as written before the peer can read them");
    }

    assert!(rounds > 50 && !dialer.session.wants_write());
    assert!(acceptor.plaintext == expected);
}

#[test]
fn a_different_secret_or_cluster_is_rejected_with_a_reason() {
    let (ours, theirs) = (Secret::generate().unwrap(), Secret::generate().unwrap());
    let member = holder(&[&ours], 1);
    let unknown_peer = holder(&[&theirs], 2);
    let neighbor = load(&with_secrets(&[&ours]), &Owner { cluster: "bank".into(), subject: server(2) });
    for other in [unknown_peer, neighbor] {
        let (dialer, acceptor) = handshake(&other, &member);
        assert!(dialer.peer().unwrap_err().contains("different secret"), "{:?}", dialer.failure);
        assert!(acceptor.peer().unwrap_err().contains("does not trust"), "{:?}", acceptor.failure);
        assert!(acceptor.plaintext.is_empty());
        let (dialer, acceptor) = handshake(&member, &other);
        assert!(dialer.peer().is_err() && acceptor.peer().is_err());
    }
}

#[test]
fn an_unknown_peer_that_trusts_the_member_is_also_rejected() {
    // The peer has both secrets, but presents a certificate from the one that the member does not trust.
    let (ours, theirs) = (Secret::generate().unwrap(), Secret::generate().unwrap());
    let member = holder(&[&ours], 1);
    let unknown_peer = holder(&[&theirs, &ours], 2);
    let (dialer, acceptor) = handshake(&unknown_peer, &member);
    assert!(acceptor.peer().unwrap_err().contains("different secret"), "{:?}", acceptor.failure);
    // In TLS 1.3, the dialer finishes its handshake before the acceptor has verified it, and only then receives the
    // alert.
    assert!(dialer.peer().unwrap_err().contains("does not trust"), "{:?}", dialer.failure);
}

#[test]
fn a_secret_can_be_rotated_one_server_at_a_time() {
    let (old, new) = (Secret::generate().unwrap(), Secret::generate().unwrap());
    let steps: [&[&Secret]; 4] = [&[&old], &[&old, &new], &[&new, &old], &[&new]];
    for pair in steps.windows(2) {
        for (first, second) in [(pair[0], pair[1]), (pair[1], pair[0])] {
            let (dialer, acceptor) = handshake(&holder(first, 1), &holder(second, 2));
            assert_eq!((dialer.peer(), acceptor.peer()), (Ok(server(2)), Ok(server(1))));
        }
    }
}

#[test]
fn ca_issued_certificates_identify_their_servers() {
    let company = Company::new();
    company.issue("1", &["raft://shop/1"], 2090);
    company.issue("2", &["raft://shop/2"], 2090);
    let [one, two] = [1, 2].map(|id| load(&from_files(&company, &id.to_string()), &owner(id)));
    let (dialer, acceptor) = handshake(&one, &two);
    assert_eq!((dialer.peer(), acceptor.peer()), (Ok(server(2)), Ok(server(1))));
}

#[test]
fn a_long_certificate_chain_is_rejected_before_path_building() {
    let company = Company::new();
    company.issue_below(3, "1", &["raft://shop/1"], 2090);
    company.issue_below(4, "2", &["raft://shop/2"], 2090);
    let member = load(&from_files(&company, "1"), &owner(1));
    let (dialer, acceptor) = handshake(&member, &member);
    assert_eq!((dialer.peer(), acceptor.peer()), (Ok(server(1)), Ok(server(1))));

    let refused = Loaded::new(&from_files(&company, "2"), &owner(2)).err().expect("peers would reject it");
    assert!(
        refused.contains("tls_certificate: the chain has 4 intermediate certificates, but the maximum is 3"),
        "{refused}"
    );

    // Path building would fail with a different error, because these are not certificates.
    let made_up = vec![CertificateDer::from(vec![0]); 300];
    for side in [super::verify::Side::Dialer, super::verify::Side::Acceptor] {
        let refused = super::explain::explain(&member.trust.check(&made_up, side, UnixTime::now()).unwrap_err());
        assert!(refused.contains("299 intermediate certificates"), "{refused}");
    }
}

#[test]
fn an_operator_authenticates_only_as_an_operator() {
    let secret = Secret::generate().unwrap();
    let company = Company::new();
    company.issue("1", &["raft://shop/1"], 2090);
    company.issue("operator", &["raft://shop/operator"], 2090);

    for (of_operator, of_server) in [
        (with_secrets(&[&secret]), with_secrets(&[&secret])),
        (from_files(&company, "operator"), from_files(&company, "1")),
    ] {
        let (dialer, acceptor) = handshake(&load(&of_operator, &operator()), &load(&of_server, &owner(1)));
        assert_eq!((dialer.peer(), acceptor.peer()), (Ok(server(1)), Ok(Subject::Operator)));
    }

    // Server and operator certificates are not interchangeable.
    for (name, owner, reason) in [
        ("1", operator(), "tls_certificate belongs to server 1, not to an operator"),
        ("operator", owner(1), "tls_certificate belongs to an operator, not to server 1"),
    ] {
        let refused =
            Loaded::new(&from_files(&company, name), &owner).err().expect("the certificate has a different owner");
        assert!(refused.contains(reason), "{refused}");
    }
}

#[test]
fn a_peer_with_a_wrong_uri_or_expired_certificate_is_rejected() {
    let company = Company::new();
    company.issue("1", &["raft://shop/1"], 2090);
    let member = load(&from_files(&company, "1"), &owner(1));

    for (name, uris, year, reason) in [
        (
            "cluster",
            &["raft://bank/2"][..],
            2090,
            "names raft://bank/2, but servers in this cluster must use raft://shop/ID",
        ),
        ("none", &[], 2090, "names no URI"),
        ("two", &["raft://shop/2", "raft://shop/3"], 2090, "names raft://shop/2 and raft://shop/3"),
        ("old", &["raft://shop/2"], 2020, "has expired"),
    ] {
        company.issue(name, uris, year);
        // An attacker does not check its own certificate.
        let sources = from_files(&company, name);
        let other = Arc::new(Credentials::unchecked(&sources, &sources.read().unwrap(), &owner(2)).unwrap());
        let (dialer, acceptor) = handshake(&other, &member);
        assert!(acceptor.peer().unwrap_err().contains(reason), "{name}: {:?}", acceptor.failure);
        let alert = dialer.peer().unwrap_err();
        assert!(alert.contains("reports that the presented certificate"), "{alert}");
        let (dialer, _) = handshake(&member, &other);
        assert!(dialer.peer().unwrap_err().contains(reason), "{name}: {:?}", dialer.failure);
    }
}

#[test]
fn a_server_does_not_open_with_the_wrong_credentials() {
    let company = Company::new();
    company.issue("1", &["raft://shop/1"], 2090);
    company.issue("none", &[], 2090);
    let refused =
        |sources: &Sources, id| Loaded::new(sources, &owner(id)).err().expect("the credentials should be rejected");

    let other = refused(&from_files(&company, "1"), 2);
    assert!(other.contains("server 1") && other.contains("not to server 2"), "{other}");
    assert!(refused(&from_files(&company, "none"), 1).contains("no URI"));
    assert!(refused(&from_files(&company, "missing"), 1).contains("missing.pem cannot be read"));

    let mut mixed = from_files(&company, "1");
    mixed.set_key(company.path("none.key"));
    assert!(refused(&mixed, 1).contains("tls_key does not match"));
    mixed.set_key(company.path("ca.pem"));
    assert!(refused(&mixed, 1).contains("contains no usable private key"));

    // The error must not quote a key that was copied without its line breaks.
    let joined = std::fs::read_to_string(company.path("1.key")).unwrap().replace('\n', "");
    std::fs::write(company.path("joined.key"), joined).unwrap();
    mixed.set_key(company.path("joined.key"));
    assert!(!refused(&mixed, 1).contains("45, 45, 45"), "{}", refused(&mixed, 1));

    let mut lone = Sources::default();
    lone.set_certificate(company.path("1.pem"));
    assert!(lone.check().unwrap_err().contains("require tls_ca"));
}

#[test]
fn a_certificate_from_any_authority_carries_its_groups_and_expiry() {
    let company = Company::new();
    company.issue("1", &["raft://shop/1"], 9999);
    company.issue_below(1, "web", &["raft://shop/client/web/groups/2.7"], 2200);
    let web = Owner { cluster: "shop".into(), subject: Subject::Client(ClientName::new("web").unwrap()) };
    let member = load(&from_files(&company, "1"), &owner(1));
    let (dialer, acceptor) = handshake(&load(&from_files(&company, "web"), &web), &member);

    // The start of December 31, 2200.
    let expires_at = Some(WallTime(0) + Duration::from_secs(84_370 * 24 * 3600));
    let due_at = Some(WallTime(0) + Duration::from_secs(84_356 * 24 * 3600));
    let groups = Some(vec![GroupId(2), GroupId(7)]);
    assert_eq!(acceptor.peer(), Ok(web.subject));
    assert_eq!(acceptor.session.restrictions(&member), Ok(Restrictions { groups, expires_at, due_at }));
    assert_eq!(dialer.session.restrictions(&member), Ok(Restrictions::default()));
}

#[test]
fn certificate_expiry_is_reported_two_weeks_in_advance() {
    const DAY: u64 = 24 * 3600;
    // The start of December 31, 2030, in seconds since the Unix epoch.
    let end = 22_279 * DAY;
    let company = Company::new();
    company.issue("1", &["raft://shop/1"], 2030);
    let credentials = load(&from_files(&company, "1"), &owner(1));
    let at = |seconds| credentials.expiry(UnixTime::since_unix_epoch(Duration::from_secs(seconds)));

    assert_eq!(at(end - 15 * DAY), None);
    assert!(at(end - 10 * DAY).unwrap().contains("expires in 10 days"), "{:?}", at(end - 10 * DAY));
    assert!(at(end + DAY).unwrap().contains("peers reject this server"));

    let secret = Secret::generate().unwrap();
    let timeless = holder(&[&secret], 1);
    assert_eq!(timeless.expiry(UnixTime::since_unix_epoch(Duration::from_secs(200 * 365 * DAY))), None);
}

#[test]
fn a_world_readable_secret_causes_a_warning() {
    use std::os::unix::fs::PermissionsExt;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("secret");
    std::fs::write(&path, Secret::generate().unwrap().reveal()).unwrap();
    let mut sources = Sources::default();
    sources.set_secret_file(path.clone());

    for (mode, is_exposed) in [(0o400, false), (0o440, false), (0o444, true)] {
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
        assert_eq!(sources.exposed().next().is_some(), is_exposed, "{mode:o}");
    }

    let loaded = Loaded::new(&sources, &owner(1)).unwrap();
    let (watch, updates) = watch(sources, loaded);
    let thread = watch.start().unwrap().expect("there is a file to watch");
    let Ok(Update::Warning(warning)) = updates.recv_timeout(BOUND) else { panic!("expected a warning first") };
    assert!(warning.contains("chmod o="), "{warning}");
    watch.stop();
    thread.join().unwrap();
}

/// Creates a watcher for server 1, and a channel that receives its updates.
fn watch(sources: Sources, loaded: Loaded) -> (Arc<Watch>, Receiver<Update>) {
    let (sender, updates) = channel();
    let report: ReportUpdate = Box::new(move |update| drop(sender.send(update)));
    (Watch::new(sources, owner(1), loaded, report), updates)
}

#[test]
fn changed_files_are_reloaded() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("secret");
    let (old, new) = (Secret::generate().unwrap(), Secret::generate().unwrap());
    std::fs::write(&path, format!("# of the shop\n\n  {}  # since May\n", old.reveal())).unwrap();
    std::fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
    let mut sources = Sources::default();
    sources.set_secret_file(path.clone());
    let loaded = Loaded::new(&sources, &owner(1)).unwrap();
    let before = loaded.credentials();
    let (watch, updates) = watch(sources, loaded);
    let thread = watch.start().unwrap().expect("there is a file to watch");

    std::fs::write(&path, new.reveal()).unwrap();
    let Ok(Update::Credentials(after)) = updates.recv_timeout(BOUND) else { panic!("expected new credentials first") };
    let peer = holder(&[&new], 2);
    assert_eq!(handshake(&after, &peer).0.peer(), Ok(server(2)));
    assert!(handshake(&before, &peer).0.peer().is_err());

    std::fs::write(&path, "raft-secret-1-mistyped").unwrap();
    let failed = watch.reload().unwrap_err();
    assert!(failed.contains("line 1") && failed.contains("copy it again"), "{failed}");
    let Ok(Update::Warning(warning)) = updates.recv_timeout(BOUND) else { panic!("expected a warning next") };
    assert!(warning.contains("the previous credentials remain in use"), "{warning}");

    // If an error recurs after it was fixed, it is reported again.
    std::fs::write(&path, old.reveal()).unwrap();
    assert!(matches!(updates.recv_timeout(BOUND), Ok(Update::Credentials(_))));
    std::fs::write(&path, "raft-secret-1-mistyped").unwrap();
    assert!(matches!(updates.recv_timeout(BOUND), Ok(Update::Warning(again)) if again == warning));
    watch.stop();
    thread.join().unwrap();
}

#[test]
fn garbage_instead_of_tls_is_rejected() {
    let secret = Secret::generate().unwrap();
    let credentials = holder(&[&secret], 1);
    let mut acceptor = Session::accept(&credentials).unwrap();
    let refused = acceptor.receive(b"rft\x01\x01 hello", &mut BytesMut::new()).unwrap_err();
    assert!(refused.contains("does not speak TLS"), "{refused}");
}
