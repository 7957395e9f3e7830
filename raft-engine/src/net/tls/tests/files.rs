//! Tests for credential files as people save them, and for the validity of a chain.

use super::super::files::{certificates_in, key_in, secrets_in};
use super::*;

const DAY: u64 = 24 * 3600;

fn at(seconds: u64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(seconds))
}

fn text(company: &Company, name: &str) -> String {
    std::fs::read_to_string(company.path(name)).unwrap()
}

/// Ways to save a text without changing what it says.
fn saved(text: &str) -> [String; 5] {
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    [text.into(), text.trim_end().into(), windows.trim_end().into(), windows, text.replace('\n', " \n  ")]
}

#[test]
fn no_certificate_is_skipped_however_files_are_saved_and_joined() {
    let [one, other] = [(); 2].map(|()| text(&Company::new(), "ca.pem"));
    let expected = [&one, &other].map(|text| certificates_in(text.as_bytes()).unwrap().remove(0));
    for first in saved(&one) {
        for second in saved(&other) {
            assert_eq!(certificates_in(format!("{first}{second}").as_bytes()).unwrap(), expected, "{first}{second}");
        }
    }

    for (second, cause) in [
        (other.replace("-----BEGIN", "ca: -----BEGIN"), "not a valid PEM file"),
        (other[..200].into(), "not a valid PEM file"),
        (other.replace("CERTIFICATE", "TRUSTED CERTIFICATE"), "openssl x509"),
        (other.replace("CERTIFICATE", "PKCS7"), "PKCS #7"),
        (other.chars().flat_map(|letter| [letter, '\0']).collect(), "UTF-16"),
    ] {
        let error = certificates_in((one.clone() + &second).as_bytes()).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn keys_and_secrets_are_read_however_they_are_saved() {
    let (company, secret) = (Company::new(), Secret::generate().unwrap());
    company.issue("1", &[], 2090);
    let key = text(&company, "1.key");
    for variant in saved(&key) {
        assert_eq!(key_in(variant.as_bytes()), key_in(key.as_bytes()).inspect_err(|error| panic!("{error}")));
    }
    for variant in saved(&format!("{}\n", secret.reveal())) {
        assert_eq!(secrets_in(variant.as_bytes()), Ok(vec![secret.clone()]));
        Sources::default().set_secret(&variant).unwrap();
    }
}

#[test]
fn a_renewal_is_due_relative_to_the_lifetime_of_each_certificate_in_the_chain() {
    let start = 20_000 * DAY;
    let times = |periods: &[(u64, u64)]| {
        let company = Company::new();
        company.issue_for("1", "raft://shop/1", periods);
        let validity = load(&from_files(&company, "1"), &owner(1)).validity;
        (validity.due().unwrap() - start, validity.end().unwrap() - start)
    };

    assert_eq!(times(&[(start, start + DAY)]), (DAY / 10 * 9, DAY));
    assert_eq!(times(&[(start, start + 365 * DAY)]), (351 * DAY, 365 * DAY));
    assert_eq!(times(&[(start, start + 365 * DAY), (start - 900 * DAY, start + 20 * DAY)]), (6 * DAY, 20 * DAY));
    assert_eq!(times(&[(start, start + DAY), (start - 900 * DAY, start + 14 * DAY)]), (0, DAY));
}

#[test]
fn fresh_credentials_for_a_short_time_are_not_due() {
    let (secret, directory) = (Secret::generate().unwrap().reveal(), tempfile::tempdir().unwrap());
    let permissions = Permissions { valid_for: Some(Duration::from_secs(DAY)), ..Permissions::default() };
    std::fs::write(directory.path().join("web"), issue_credentials("shop", &secret, "web", &permissions).unwrap())
        .unwrap();
    let mut sources = Sources::default();
    sources.set_issued(directory.path().join("web"));

    let credentials = load(&sources, &client());
    let end = credentials.validity.end().unwrap();
    assert_eq!(credentials.validity.due(), Some(end - DAY / 5));
    assert!(credentials.expiry(at(end - 3_600)).unwrap().contains("expires in less than 120 minutes"));
}

#[test]
fn a_reload_keeps_working_credentials_instead_of_expired_or_foreign_ones() {
    let (company, stranger, now) = (Company::new(), Company::new(), UnixTime::now().as_secs());
    company.issue("1", &["raft://shop/1"], 2090);
    let sources = from_files(&company, "1");
    let (watch, updates) = watch(sources.clone(), Loaded::new(&sources, &owner(1)).unwrap());
    let (past, present, future) = ((DAY, 2 * DAY), (DAY, now + DAY), (now + DAY, now + 2 * DAY));

    let reload = |issuer: &Company, uri, periods: &[(u64, u64)]| {
        issuer.issue_for("next", uri, periods);
        for extension in ["pem", "key"] {
            std::fs::copy(issuer.path(&format!("next.{extension}")), company.path(&format!("1.{extension}"))).unwrap();
        }
        watch.reload()
    };
    for (issuer, uri, periods, cause) in [
        (&company, "raft://shop/1", &[past][..], "has expired"),
        (&company, "raft://shop/1", &[present, past], "has expired"),
        (&company, "raft://shop/1", &[future], "is not valid yet"),
        (&company, "raft://bank/1", &[present], "names raft://bank/1"),
        (&stranger, "raft://shop/1", &[present], "peers would reject"),
        (&stranger, "raft://shop/1", &[past], "peers would reject"),
    ] {
        let error = reload(issuer, uri, periods).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
    assert!(updates.try_recv().is_err());
    reload(&company, "raft://shop/1", &[present]).unwrap();
    assert!(matches!(updates.try_recv(), Ok(Update::Credentials(_))));
}

fn client() -> Owner {
    Owner { cluster: "shop".into(), subject: Subject::Client(ClientName::new("web").unwrap()) }
}

#[test]
fn servers_and_clients_may_have_separate_authorities() {
    let (servers, clients) = (Company::new(), Company::new());
    servers.issue("1", &["raft://shop/1"], 2090);
    clients.issue("web", &["raft://shop/client/web"], 2090);
    let crossed = |mut sources: Sources, own: &Company, name: &str, trusted: &Company| {
        sources.set_authorities(trusted.path("ca.pem"));
        sources.set_certificate(own.path(&format!("{name}.pem")));
        sources.set_key(own.path(&format!("{name}.key")));
        sources
    };

    let port = crossed(Sources::of_client_port(), &servers, "1", &clients);
    let web = load(&crossed(Sources::default(), &clients, "web", &servers), &client());
    let (dialer, acceptor) = handshake(&web, &load(&port, &owner(1)));
    assert_eq!((dialer.peer(), acceptor.peer()), (Ok(server(1)), Ok(client().subject)));

    let (watch, _updates) = watch(port.clone(), Loaded::new(&port, &owner(1)).unwrap());
    servers.issue("1", &["raft://shop/1"], 2091);
    watch.reload().unwrap();
    let stranger = Company::named("Stranger");
    stranger.issue("1", &["raft://shop/1"], 2092);
    for name in ["1.pem", "1.key"] {
        std::fs::copy(stranger.path(name), servers.path(name)).unwrap();
    }
    assert!(watch.reload().is_err_and(|error| error.contains("from another authority")));

    assert!(Loaded::new(&port, &owner(2)).is_err_and(|error| error.contains("not to server 2")));
    assert!(Loaded::new(&crossed(Sources::default(), &servers, "1", &clients), &owner(1)).is_err());
}
