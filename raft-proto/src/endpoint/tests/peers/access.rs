//! Tests for the scope, expiry and revocation of credentials.

use std::time::Duration;

use super::clients::{Dialer, at_client_port, name, propose, query};
use crate::client::wire::{End, Party, Request, Urgency};
use crate::client::{Heard, Link, OperatorRequest};
use crate::endpoint::tests::{Cluster, ConnectionId, Event, GROUP, cluster_id};
use crate::endpoint::{HostEvent, Settings};
use crate::types::{GroupId, Readmission, Restrictions, Subject, WallTime};

const DAY: Duration = Duration::from_secs(24 * 3600);
const START: WallTime = WallTime(1 << 60);

fn expiring(period: Duration) -> Restrictions {
    Restrictions {
        groups: None,
        expires_at: Some(START + period),
        due_at: Some(START + period.saturating_sub(14 * DAY)),
    }
}

impl Cluster {
    fn set_date(&mut self, time: WallTime) {
        let now = self.now;
        self.endpoint(1).set_wall_clock(now, time);
    }

    /// Sends a hello with a restricted certificate, and returns the greeting.
    fn greet(&mut self, connection: ConnectionId, subject: Subject, restrictions: Restrictions) -> (Dialer, Heard) {
        let party = match subject {
            Subject::Operator => Party::Operator { server: None },
            _ => Party::Client { group: GROUP, name: None, writes: true, urgency: Urgency::Command },
        };
        let mut dialer = self.accept(1, connection, Some(subject));
        self.handle(1, Event::Restricted { connection, restrictions });
        self.send_bytes(&dialer, Link::new(&cluster_id(), party, None).take_output().unwrap());

        let greeting = self.replies(&mut dialer).remove(0).unwrap();
        (dialer, greeting)
    }

    fn greet_client(&mut self, number: u64, own: &str, restrictions: Restrictions) -> (Dialer, Heard) {
        self.greet(at_client_port(number), Subject::Client(name(own)), restrictions)
    }

    fn change_access(&mut self, id: u64, revoked: &[&str], readmitted_clients: Readmission) {
        let revoked_clients = revoked.iter().map(|text| name(text)).collect();
        let settings = Settings { revoked_clients, readmitted_clients, ..self.settings[&id].clone() };
        self.handle(id, Event::Configure(Box::new(settings)));
        self.settle();
    }

    fn revoke(&mut self, id: u64, names: &[&str]) {
        self.change_access(id, names, Readmission::default());
    }

    fn readmit(&mut self, id: u64, own: &str) {
        self.change_access(id, &[], Readmission { is_for_all: false, names: vec![name(own)] });
    }

    /// Whether server 1 rejects this client.
    fn denies(&mut self, own: &str) -> bool {
        let (dialer, greeting) = self.greet_client(9, own, Restrictions::default());
        self.handle(1, Event::Closed { connection: dialer.connection, refused: false });
        matches!(greeting, Heard::Denied { .. })
    }

    fn restart_alone(&mut self, id: u64) {
        Vec::from_iter(self.servers.keys().copied()).into_iter().for_each(|id| self.kill(id));
        self.start(id);
    }

    fn expiry_warnings(&self) -> Vec<&str> {
        let warnings = self.servers[&1].host_events.iter().filter_map(|event| match event {
            HostEvent::Warning { message, .. } => Some(message.as_str()),
            _ => None,
        });
        warnings.filter(|message| message.contains("expire in")).collect()
    }
}

#[test]
fn credentials_are_valid_only_for_their_groups() {
    let mut cluster = Cluster::new(1);
    let (other, only) =
        (GroupId(GROUP.0 + 1), |groups| Restrictions { groups: Some(groups), ..Restrictions::default() });
    assert!(matches!(cluster.greet_client(0, "web", only(vec![other, GROUP])).1, Heard::Welcome { .. }));

    let (_, greeting) = cluster.greet_client(1, "web", only(vec![other]));
    assert!(matches!(greeting, Heard::Denied { text } if text.contains("do not cover group")));
}

#[test]
fn no_call_is_accepted_after_the_credentials_expire() {
    let mut cluster = Cluster::new(1);
    cluster.set_date(START);
    let (mut client, _) = cluster.greet_client(0, "web", expiring(DAY));
    let (mut operator, _) = cluster.greet(ConnectionId(2_000_001), Subject::Operator, expiring(DAY));
    let health = || [(1, Request::Operate { group: GROUP, request: OperatorRequest::Health })];
    cluster.call(&client, [(0, Request::Session(None))]);
    cluster.call(&operator, health());
    cluster.advance(200);
    assert!(matches!(cluster.ends(&mut client)[..], [(0, End::Session { .. })]));
    assert!(matches!(cluster.ends(&mut operator)[..], [(1, End::Operated(_))]));

    // The clock jumps, so that no sweep runs between the expiry and the calls.
    cluster.set_date(START + DAY);
    cluster.call(&client, [propose(1, "late")]);
    cluster.call(&operator, health());
    assert_eq!([cluster.replies(&mut client), cluster.replies(&mut operator)], [[None], [None]]);
    assert_eq!(cluster.applied(1).len(), 0);

    let (_, greeting) = cluster.greet_client(1, "web", expiring(DAY));
    assert!(matches!(greeting, Heard::Refused { is_final: true, text } if text.contains("have expired")));
}

#[test]
fn a_waiting_query_ends_when_the_credentials_expire() {
    let mut cluster = Cluster::new(1);
    cluster.set_date(START);
    let (mut client, _) = cluster.greet_client(0, "web", expiring(Duration::from_millis(2_500)));
    cluster.call(&client, [query(1, 60_000, "wait")]);

    cluster.advance(2_400);
    assert_eq!(cluster.replies(&mut client), []);
    cluster.advance(200);
    assert_eq!((cluster.replies(&mut client), cluster.held_bytes(1)), (vec![None], 0));
}

#[test]
fn revoking_a_name_closes_its_connections_and_rejects_new_ones() {
    let mut cluster = Cluster::new(1);
    let (mut web, _) = cluster.greet_client(0, "web", Restrictions::default());
    let (mut batch, _) = cluster.greet_client(1, "batch", Restrictions::default());
    cluster.call(&web, [query(1, 60_000, "wait")]);

    cluster.revoke(1, &["web"]);
    assert_eq!((cluster.replies(&mut web), cluster.replies(&mut batch)), (vec![None], vec![]));
    assert_eq!(cluster.held_bytes(1), 0);
    for (number, subject) in [(2, Subject::Client(name("web"))), (3, Subject::Reader(name("web")))] {
        let (_, greeting) = cluster.greet(at_client_port(number), subject, Restrictions::default());
        assert!(matches!(greeting, Heard::Denied { text } if text.contains("revoked")));
    }

    cluster.change_access(1, &[], Readmission { is_for_all: true, names: Vec::new() });
    assert!(!cluster.denies("web"));
}

#[test]
fn revocations_add_up_and_survive_a_restart() {
    let mut cluster = Cluster::new(1);
    for own in ["web", "batch", "cron"] {
        cluster.revoke(1, &[own]);
    }
    cluster.readmit(1, "cron");

    cluster.restart_alone(1);
    assert_eq!(["web", "batch", "cron"].map(|own| cluster.denies(own)), [true, true, false]);
}

#[test]
fn a_revocation_without_a_quorum_reaches_a_member_that_was_down() {
    let mut cluster = Cluster::new(3);
    cluster.restart_alone(3);
    cluster.revoke(3, &["web"]);

    // Servers 1 and 3 never meet.
    cluster.start(2);
    cluster.advance(3_000);
    cluster.restart_alone(2);
    cluster.start(1);
    cluster.advance(3_000);

    cluster.restart_alone(1);
    assert!(cluster.denies("web"));
}

#[test]
fn a_member_that_was_down_does_not_undo_a_later_decision() {
    let mut cluster = Cluster::new(3);
    cluster.revoke(2, &["web", "batch"]);
    cluster.readmit(2, "batch");
    cluster.kill(3);
    cluster.readmit(2, "web");
    cluster.revoke(2, &["batch"]);

    cluster.start(3);
    cluster.advance(3_000);
    assert_eq!(["web", "batch"].map(|own| cluster.denies(own)), [false, true]);
}

#[test]
fn revocations_survive_the_loss_of_every_directory() {
    let mut cluster = Cluster::new(3);
    let many = Vec::from_iter((0..2 * OperatorRequest::REVOCATIONS_PER_ANSWER).map(|number| format!("c{number}")));
    cluster.revoke(2, &Vec::from_iter(many.iter().map(String::as_str).chain(["web", "batch"])));
    cluster.readmit(2, "batch");

    cluster.back_up_and_restore();
    cluster.try_start(1, GROUP, crate::endpoint::StartMode::Restart);
    assert_eq!(["c0", "c999", "web", "batch"].map(|own| cluster.denies(own)), [true, true, true, false]);
}

#[test]
fn the_configuration_adds_revocations_but_lifts_none() {
    let mut cluster = Cluster::new(1);
    cluster.revoke(1, &["web"]);
    let settings = cluster.settings.get_mut(&1).unwrap();
    (settings.revoked_clients, settings.readmitted_clients.is_for_all) = (vec![name("batch")], true);
    cluster.restart_alone(1);
    assert!(cluster.denies("web") && cluster.denies("batch"));

    cluster.settings.get_mut(&1).unwrap().revoked_clients.clear();
    cluster.restart_alone(1);
    assert!(cluster.denies("batch"));
}

#[test]
fn the_server_warns_once_per_name_before_credentials_expire() {
    let mut cluster = Cluster::new(1);
    cluster.set_date(START);
    let (first, _) = cluster.greet_client(0, "batch", expiring(20 * DAY));
    for number in 1..3 {
        cluster.greet_client(number, "web", expiring(30 * DAY));
    }
    assert_eq!(cluster.endpoint(1).earliest_client_expiry(), Some(START + 20 * DAY));
    assert_eq!(cluster.expiry_warnings(), [""; 0]);

    cluster.handle(1, Event::Closed { connection: first.connection, refused: false });
    cluster.set_date(START + 19 * DAY);
    cluster.advance(5_000);
    assert_eq!(cluster.endpoint(1).earliest_client_expiry(), Some(START + 30 * DAY));
    assert!(matches!(cluster.expiry_warnings()[..], [text] if text.contains("client web expire in 10 days")));
}
