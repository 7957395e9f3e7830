//! Tests that a persistently misbehaving peer does not flood the application with events.

use crate::endpoint::tests::*;
use crate::transport::{
    Connection, ConnectionLimits, Local, PeerMessage, Purpose, Refusal, RefusalKind, frame_of, refused_frame,
};
use crate::types::{Identity, Incarnation, Lineage, LogTime};

impl Cluster {
    /// Returns the rejections and warnings that a server has reported since the last call.
    pub(super) fn take_complaints(&mut self, id: u64) -> Vec<String> {
        let host_events = std::mem::take(&mut self.servers.get_mut(&id).expect("a server").host_events);
        let complaints =
            host_events.iter().filter(|event| matches!(event, HostEvent::Refused { .. } | HostEvent::Warning { .. }));
        complaints.map(HostEvent::to_string).collect()
    }

    /// Dials server `to`, claiming to be server `id` of another cluster.
    fn dial_from_cluster(&mut self, to: u64, id: u64, cluster: &str, connection: ConnectionId) {
        let (name, incarnation) =
            (ClusterId::new(cluster).expect("a name"), Incarnation { number: 1, nonce: 1, mac: [1; 16] });
        let local = Local::new(name, ServerId(id), Identity([9; 16]), incarnation);
        let mut dialer = Connection::dial(local, None, None, Purpose::Messages, ConnectionLimits::default(), self.now);
        let bytes = dialer.next_frame(self.now).expect("a Hello").to_bytes();
        self.handle(to, Event::Accepted { connection, authenticated: None });
        self.handle(to, Event::Received { connection, bytes });
        self.settle();
    }
}

/// Each time, the connection is closed and reestablished, and the same message arrives again.
#[test]
fn a_repeated_false_commit_causes_few_events() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    let mut host_events = 0;
    for _ in 0..600 {
        let term = cluster.observed(follower).term;
        let heartbeat =
            Message::Heartbeat { term, round: 1, commit: 1 << 40, log_time: LogTime(0), health: Default::default() };
        cluster.forge(leader, follower, &PeerMessage::Raft(heartbeat));
        cluster.advance(100);
        host_events += cluster.take_complaints(follower).len();
    }
    assert!((1..=6).contains(&host_events), "{host_events} events in a minute");
}

#[test]
fn a_peer_that_varies_its_cluster_name_causes_few_events() {
    let mut cluster = Cluster::new(3);
    for number in 0..1_000 {
        cluster.dial_from_cluster(1, 2, &format!("cluster {number}"), unknown_connection(number));
    }
    let host_events = cluster.take_complaints(1);
    assert_eq!(host_events.len(), 1, "{host_events:?}");
}

#[test]
fn unknown_peers_do_not_suppress_events_about_members() {
    let mut cluster = Cluster::new(3);
    for number in 0..600 {
        // Until the handshake completes, any process can claim to be server 2.
        cluster.dial_from_cluster(1, 2, "other", unknown_connection(number));
        cluster.advance(100);
    }
    cluster.take_complaints(1);

    cluster.kill(2);
    let refusal = refused_frame(&Refusal::new(RefusalKind::Cluster, "the wrong cluster")).to_bytes();
    for _ in 0..20 {
        cluster.now = cluster.now + Duration::from_millis(100);
        for effect in cluster.flush(1) {
            match effect {
                Effect::Dial { connection, address, .. } if address == "host:2" => {
                    cluster.handle(1, Event::Dialed { connection, authenticated: None });
                    cluster.handle(1, Event::Received { connection, bytes: refusal.clone() });
                }
                other => cluster.perform_effect(1, other),
            }
        }
    }

    let host_events = cluster.take_complaints(1);
    assert!(
        host_events.iter().any(|host_event| host_event.contains("rejected by a peer: the wrong cluster")),
        "{host_events:?}"
    );
}

#[test]
fn repeated_false_lineages_cause_one_event() {
    let mut cluster = Cluster::new(3);
    let connection = cluster.inbound_connection(2, 1);
    for number in 0..1_000_u32 {
        let message = PeerMessage::LineageRefused(Lineage([number as u8; 32]));
        cluster.handle(1, Event::Received { connection, bytes: frame_of(GROUP, &message).to_bytes() });
    }
    cluster.settle();
    assert_eq!(cluster.take_complaints(1).len(), 1);
}

#[test]
fn repeated_digest_failures_cause_few_events() {
    let mut cluster = Cluster::new(3);
    for index in 10..1_000 {
        let report = Report::Digested { index, digest: Err("it is told to fail".into()) };
        cluster.handle(1, Event::Report { group: GROUP, report });
    }
    cluster.settle();
    assert_eq!(cluster.take_complaints(1).len(), 1);
}
