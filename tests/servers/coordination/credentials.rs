//! Tests the scope, expiry and revocation of client credentials, and the rotation of the client secret.

use std::path::{Path, PathBuf};
use std::sync::mpsc::channel;
use std::time::Duration;

use raft_coordination::{Error, Kv};
use raft_engine::{ClientConfig, GroupId, Log, Permissions, generate_secret, issue_credentials};
use tempfile::TempDir;

use super::{Members, put};
use crate::{BOUND, GROUP, until};

/// Members that read their client secret from a file.
struct Secured {
    members: Members,
    directory: TempDir,
    secret: String,
}

/// Replaces a file atomically.
fn replace(file: &Path, contents: &str) {
    std::fs::write(file.with_extension("new"), contents).unwrap();
    std::fs::rename(file.with_extension("new"), file).unwrap();
}

fn valid_for(seconds: u64) -> Permissions {
    let mut permissions = Permissions::default();
    permissions.valid_for = Some(Duration::from_secs(seconds));
    permissions
}

fn only(groups: &[GroupId]) -> Permissions {
    let mut permissions = Permissions::default();
    permissions.groups = Some(groups.into());
    permissions
}

#[track_caller]
fn assert_denied<T: std::fmt::Debug>(result: Result<T, Error>, words: &str) {
    assert!(matches!(&result, Err(Error::Auth(text)) if text.contains(words)), "{result:?}");
}

impl Secured {
    fn start(size: usize) -> Self {
        let (directory, secret) = (TempDir::new().unwrap(), generate_secret().unwrap());
        let file = directory.path().join("secret");
        replace(&file, &secret);
        Self { members: Members::start(size, &[("client_secret_file", file.to_str().unwrap())]), directory, secret }
    }

    fn server(&self, id: usize) -> &raft_engine::Server {
        self.members.cluster.nodes[id - 1].server()
    }

    fn issue(&self, name: &str, secrets: &str, permissions: &Permissions) -> PathBuf {
        let file = self.directory.path().join(name);
        replace(&file, &issue_credentials("test", secrets, name, permissions).unwrap());
        file
    }

    fn config(&self, file: &Path) -> ClientConfig {
        let addresses = (1..=self.members.cluster.nodes.len()).map(|id| self.members.client_address(id));
        let mut config = ClientConfig::new("test", addresses);
        config.set("credentials_file", file.to_str().unwrap()).unwrap();
        config
    }

    fn connect(&self, name: &str, permissions: &Permissions) -> Kv {
        Kv::connect(self.config(&self.issue(name, &self.secret, permissions))).unwrap()
    }
}

#[test]
fn a_client_is_told_what_is_wrong_with_its_credentials_file() {
    let secured = Secured::start(1);
    let error_of = |config| Kv::connect(config).err().expect("the configuration is wrong").to_string();

    let error = error_of(secured.config(&secured.directory.path().join("secret")));
    assert!(error.contains("Use a file that `raftctl credentials` created"), "{error}");

    let mut config = secured.config(&secured.issue("web", &secured.secret, &Permissions::default()));
    config.cluster = "tset".into();
    let error = error_of(config);
    assert!(error.contains("credentials are not valid for cluster \"tset\""), "{error}");
    assert!(!error.contains("server") && !error.contains("port"), "{error}");
}

#[test]
fn scoped_credentials_are_rejected_by_other_groups() {
    let secured = Secured::start(1);
    put(&secured.connect("web", &only(&[GroupId(9), GROUP])), "k", b"");
    assert_denied(secured.connect("batch", &only(&[GroupId(9)])).get("k", BOUND), "do not cover group 1");
    assert!(issue_credentials("test", &secured.secret, "web", &only(&[])).is_err());
}

#[test]
fn a_revocation_ends_a_pending_watch_even_while_a_member_is_down() {
    let mut secured = Secured::start(3);
    secured.members.stop(3);
    let [web, batch] = ["web", "batch"].map(|name| secured.connect(name, &Permissions::default()));
    let after = put(&web, "k", b"");

    std::thread::scope(|scope| {
        let watch = scope.spawn(|| web.watch_once("k", after, BOUND));
        until("a pending watch", || (1..=2).any(|id| secured.server(id).status().engine.clients.held_bytes >= 1024));
        secured.server(1).set([("revoked_clients", "other, web")]).unwrap();
        assert_denied(watch.join().unwrap(), "revoked");
    });
    assert_denied(secured.connect("web", &Permissions::default()).put("k", b"", BOUND), "revoked");
    put(&batch, "k", b"");

    secured.server(2).set([("revoked_clients", "-")]).unwrap();
    until("the revocation to be lifted", || web.get("k", BOUND).is_ok());
}

#[test]
fn an_operator_revokes_and_readmits_clients_for_good() {
    let mut secured = Secured::start(1);
    let set = |secured: &Secured, setting: (&str, &str)| {
        let credentials = raft_engine::operator::Credentials::new("test");
        let mut operator =
            raft_engine::operator::Operator::connect(secured.members.address(1), &credentials, BOUND).unwrap();
        operator.set(vec![(setting.0.into(), setting.1.into())], BOUND).unwrap();
        let mut settings = operator.settings(BOUND).unwrap().into_iter();
        settings.find(|(name, _)| name == "revoked_clients").unwrap().1
    };

    assert_eq!(set(&secured, ("revoked_clients", "web,cron")), "cron,web");
    assert_eq!(set(&secured, ("revoked_clients", "batch,-cron")), "batch,web");
    secured.members.open(1);
    assert_eq!(set(&secured, ("log_level", "info")), "batch,web");
    assert_denied(secured.connect("web", &Permissions::default()).put("k", b"", BOUND), "revoked");
    put(&secured.connect("cron", &Permissions::default()), "k", b"");
}

#[test]
fn expired_credentials_end_a_watch_until_they_are_renewed() {
    let secured = Secured::start(1);
    let (web, after) = (secured.connect("web", &valid_for(2)), put(&secured.members.own(1), "k", b""));
    assert_denied(web.watch_once("k", after, BOUND), "have expired");
    assert_denied(web.put("k", b"", BOUND), "have expired");

    secured.issue("web", &secured.secret, &valid_for(3_600));
    until("the client to reload its file", || web.get("k", BOUND).is_ok());
}

#[test]
fn both_sides_report_credentials_that_expire_soon() {
    let (secured, (sender, warnings)) = (Secured::start(1), channel());
    let mut config = secured.config(&secured.issue("brief", &secured.secret, &valid_for(1)));
    config.log = Some(Log::new(move |record| drop(sender.send(record.message.to_owned()))));
    let brief = Kv::connect(config).unwrap();
    until("the credentials to expire", || brief.get("k", BOUND).is_err());
    assert!(warnings.recv_timeout(BOUND).unwrap().contains("this client's credentials"));

    let web = secured.connect("web", &valid_for(10 * 86_400));
    let of_client = web.metrics(BOUND).unwrap();
    let expiry = of_client.lines().find_map(|line| line.strip_prefix("raft_coordination_credentials_expiry_"));
    let expiry = expiry.unwrap().strip_prefix("timestamp_seconds ").unwrap();

    let line = format!("raft_client_credentials_expiry_timestamp_seconds{{server=\"1\"}} {expiry}\n");
    until("the server's metric", || secured.server(1).metrics().to_string().contains(&line));
    let due = expiry.parse::<u64>().unwrap() - 2 * 86_400;
    let line = format!("raft_client_credentials_due_timestamp_seconds{{server=\"1\"}} {due}\n");
    assert!(secured.server(1).metrics().to_string().contains(&line));
}

/// Follows "Rotate the client secret" in docs/operating/security.md.
#[test]
fn clients_keep_working_at_every_step_of_a_secret_rotation() {
    let (secured, unrestricted) = (Secured::start(1), Permissions::default());
    let (old, new) = (&secured.secret, &generate_secret().unwrap());
    let [file, forgotten] = ["web", "forgotten"].map(|name| secured.issue(name, old, &unrestricted));
    let connect = |file: &Path| Kv::connect(secured.config(file)).unwrap();

    let mut clients = Vec::new();
    let mut check = || {
        clients.push(connect(&file));
        for client in &clients {
            client.put("k", b"", BOUND).unwrap();
        }
    };
    let set_on_members = |secrets: &str| {
        replace(&secured.directory.path().join("secret"), secrets);
        secured.server(1).reload_credentials().unwrap();
    };
    check();

    set_on_members(&format!("{old}\n{new}"));
    check();
    secured.issue("web", &format!("{new}\n{old}"), &unrestricted);
    check();
    put(&connect(&forgotten), "k", b"");
    set_on_members(new);
    check();
    secured.issue("web", new, &unrestricted);
    check();

    assert_denied(connect(&forgotten).get("k", BOUND), "different secret");
}
