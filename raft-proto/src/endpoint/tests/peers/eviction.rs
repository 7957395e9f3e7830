//! Tests for the connection and session limits: who yields, and how evictions are reported.

use super::clients::{Dialer, at_client_port, name, query};
use crate::client::Heard;
use crate::client::wire::{Party, Urgency};
use crate::endpoint::tests::{Cluster, GROUP};
use crate::types::Subject;

impl Cluster {
    /// Connects a client to server 1. Returns `None` if it is rejected.
    fn try_connect(&mut self, number: u64, subject: Subject, writes: bool, urgency: Urgency) -> Option<Dialer> {
        let party = Party::Client { group: GROUP, name: None, writes, urgency };
        let mut dialer = self.send_hello(1, at_client_port(number), "test", party, Some(subject));
        matches!(self.replies(&mut dialer)[..], [Some(Heard::Welcome { .. })]).then_some(dialer)
    }

    /// Connects a client that opens a session and then waits.
    fn waiter(&mut self, number: u64, own: &str) -> Dialer {
        let (waiter, _) = self.writer(1, number, own);
        self.call(&waiter, [query(1, 60_000, "wait")]);
        waiter
    }

    fn is_evicted(&self, client: &Dialer) -> bool {
        self.to_tests.contains(&(1, client.connection, None))
    }
}

fn with_slots(slots: usize) -> Cluster {
    Cluster::with_settings(1, |_, settings| settings.max_client_connections = slots)
}

fn shop() -> Subject {
    Subject::Client(name("shop"))
}

#[test]
fn waiting_clients_do_not_evict_a_client_between_commands() {
    let mut cluster = with_slots(2);
    let (holder, _) = cluster.writer(1, 0, "shop");
    let waiters = [1, 2, 3].map(|number| cluster.waiter(number, "shop"));
    assert_eq!(waiters.each_ref().map(|waiter| cluster.is_evicted(waiter)), [true, true, false]);

    // An evicted waiter reconnects. Having a session does not entitle it to a slot, even under another name.
    assert!(cluster.try_connect(4, shop(), true, Urgency::CanWait).is_none());
    cluster.try_connect(5, Subject::Client(name("other")), true, Urgency::CanWait);
    assert!(!cluster.is_evicted(&holder));
}

#[test]
fn a_command_or_query_finds_a_slot_among_waiting_clients() {
    for (writes, urgency) in [(true, Urgency::Command), (false, Urgency::Query)] {
        let mut cluster = with_slots(2);
        let waiters = [0, 1].map(|number| cluster.waiter(number, "shop"));
        let newcomer = cluster.try_connect(2, shop(), writes, urgency).expect("a waiter should yield");

        // The newcomer keeps its slot even though its first call has not arrived yet.
        assert!(cluster.try_connect(3, shop(), true, Urgency::CanWait).is_none());
        cluster.waiter(4, "shop");
        assert!(waiters.iter().all(|waiter| cluster.is_evicted(waiter)) && !cluster.is_evicted(&newcomer));
    }
}

#[test]
fn only_a_command_evicts_a_client_between_commands() {
    let mut cluster = with_slots(2);
    let holders = [0, 1].map(|number| cluster.writer(1, number, "shop").0);
    assert!(cluster.try_connect(2, Subject::Client(name("other")), true, Urgency::Query).is_none());
    assert!(cluster.try_connect(3, Subject::Reader(name("other")), true, Urgency::Command).is_none());

    cluster.writer(1, 4, "shop");
    assert_eq!(holders.each_ref().map(|holder| cluster.is_evicted(holder)), [true, false]);
}

#[test]
fn evicted_connections_are_counted_and_cause_few_warnings() {
    let mut cluster = with_slots(1);
    for number in 0..=100 {
        cluster.try_connect(number, shop(), true, Urgency::Command).expect("an idle client should yield");
    }
    assert_eq!(cluster.endpoint(1).server_status().clients.evicted_connections, 100);
    assert!(matches!(&cluster.take_complaints(1)[..], [warning] if warning.contains("max_client_connections")));
}

#[test]
fn evicted_sessions_are_reported_but_not_again_after_a_restart() {
    let mut cluster = Cluster::new(3);
    cluster.set_sessions(1, 60_000);
    for number in 0..4 {
        cluster.writer(1, number, "shop");
    }
    for id in 1..=3 {
        assert_eq!(cluster.endpoint(id).server_status().clients.evicted_sessions, 3);
        assert!(matches!(&cluster.take_complaints(id)[..], [warning] if warning.contains("max_sessions")));
    }

    cluster.kill(2);
    cluster.start(2);
    cluster.advance(2_000);
    cluster.writer(2, 4, "shop");
    assert_eq!(cluster.endpoint(2).server_status().clients.evicted_sessions, 1);
}
