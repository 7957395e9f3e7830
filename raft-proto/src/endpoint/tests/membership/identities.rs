//! Tests that a server ID is bound to one data directory. A server that uses the same ID with another directory must be
//! harmless, and a server must require proof before concluding that its directory is a copy.

use crate::endpoint::tests::*;
use crate::offline::{RecoveryRequest, admit_group, inspect};
use crate::transport::{Connection, ConnectionEvent, ConnectionLimits, Holds, Local, Purpose, Refusal, Registry};
use crate::types::{Identity, Incarnation, MemberRole, Priority};

impl Cluster {
    /// Starts server `id` with an empty data directory, waiting to be added. The cluster stores it under `key`.
    pub(in crate::endpoint::tests) fn start_joiner(&mut self, key: u64, id: u64) {
        self.start_joiner_with(key, id, &["host:1", "host:2", "host:3"]);
    }

    /// Like [`Cluster::start_joiner`], but with the given contacts.
    pub(in crate::endpoint::tests) fn start_joiner_with(&mut self, key: u64, id: u64, contacts: &[&str]) {
        self.settings.insert(key, default_settings());
        self.files.insert(key, Disk::default());
        self.run(key, id, default_settings(), [key as u8; 32]);
        let mode = StartMode::Join { contacts: contacts.iter().map(|&contact| contact.into()).collect() };
        self.start_group(key, GROUP, mode);
        self.settle();
    }

    /// Adds server 4 as a voter.
    pub(in crate::endpoint::tests) fn add_4(&mut self) {
        let leader = self.leader().expect("a leader");
        let (role, address) = (MemberRole::Voter, "host:4".into());
        let add = MemberChange::Add { id: ServerId(4), role, priority: Priority(1), address, metadata: Vec::new() };
        let tag = self.submit_with_timeout(leader, Request::ChangeMembers { changes: vec![add] }, 20_000);
        self.advance(2_000);
        let end = self.result_of(leader, tag);
        assert!(matches!(end, Some(End::Ended(Outcome::MembersChanged { .. }))), "{end:?}");
    }

    /// Runs an impostor with the same ID but another directory for two seconds. Returns how many of the real server's
    /// connections broke.
    fn broken_by_an_impostor(&mut self, id: u64) -> usize {
        let streams = |cluster: &Self| {
            let is_of = |stream: &&Stream| stream.ends.iter().any(|(key, _)| *key == id);
            cluster.streams.iter().filter(is_of).copied().collect::<BTreeSet<_>>()
        };

        let mut last = streams(self);
        let mut broken = 0;
        self.start_joiner(40 + id, id);
        for _ in 0..100 {
            self.advance(20);
            let now = streams(self);
            broken += last.difference(&now).count();
            last = now;
        }
        broken
    }
}

#[test]
fn the_id_of_an_initial_member_belongs_to_its_directory() {
    let mut cluster = Cluster::new(3);
    assert_eq!(cluster.broken_by_an_impostor(3), 0);
}

#[test]
fn the_id_of_an_added_member_belongs_to_its_directory() {
    let mut cluster = Cluster::new(3);
    cluster.start_joiner(4, 4);
    cluster.add_4();
    let identity = cluster.endpoint(4).shared.server.identity;
    for id in 1..=4 {
        assert_eq!(cluster.endpoint(id).shared.peers.identities.bound(ServerId(4)), Some(identity), "at server {id}");
    }
    assert_eq!(cluster.broken_by_an_impostor(4), 0);
}

#[test]
fn a_server_that_waits_to_be_added_keeps_its_connections() {
    let mut cluster = Cluster::new(3);
    cluster.start_joiner(4, 4);
    cluster.advance(100);
    assert_eq!(cluster.broken_by_an_impostor(4), 0);
    cluster.add_4();
}

#[test]
fn the_id_of_a_non_member_is_released_when_its_server_is_gone() {
    let mut cluster = Cluster::new(3);
    cluster.start_joiner(4, 4);
    cluster.advance(100);
    cluster.kill(4);
    cluster.start_joiner(4, 4);
    cluster.add_4();
}

/// An unknown peer that accepts every server, and claims to remember this incarnation for each of them.
struct UnknownPeer(Option<Incarnation>);

impl Registry for UnknownPeer {
    fn check_peer(&self, _: ServerId, _: Identity, _: Option<crate::types::ServerName>) -> Result<(), Refusal> {
        Ok(())
    }

    fn remembered(&self, _: Identity) -> Option<Incarnation> {
        self.0
    }

    fn history_has(&self, _: Incarnation) -> Holds {
        Holds::Yes
    }
}

impl Cluster {
    /// Connects an unknown peer with ID `id` to server `to`, and completes the handshake if possible. Returns the
    /// peer's end of the connection and the events that it observed.
    pub(in crate::endpoint::tests) fn connect_unknown_peer(
        &mut self,
        to: u64,
        id: u64,
        remembered: Option<Incarnation>,
    ) -> (Connection, Vec<ConnectionEvent>) {
        let (now, connection) = (self.now, unknown_connection(id));
        let incarnation = Incarnation { number: 5, nonce: 5, mac: [5; 16] };
        let identity = Identity([id as u8; 16]);
        let mut local = Local::new(cluster_id(), ServerId(id), identity, incarnation);
        local.address = format!("host:{id}");
        let mut unknown_peer = Connection::dial(local, None, None, Purpose::Messages, ConnectionLimits::default(), now);

        let mut events = Vec::new();
        self.handle(to, Event::Accepted { connection, authenticated: None });
        for _ in 0..4 {
            while let Some(frame) = unknown_peer.next_frame(now) {
                self.handle(to, Event::Received { connection, bytes: frame.to_bytes() });
            }
            for effect in self.flush(to) {
                match effect {
                    Effect::Send { connection: at, frame } if at == connection => {
                        unknown_peer.receive(frame.to_bytes(), now, &UnknownPeer(remembered), &mut events);
                    }
                    other => self.perform_effect(to, other),
                }
            }
        }
        (unknown_peer, events)
    }
}

#[test]
fn a_forged_incarnation_does_not_stop_a_server() {
    let mut cluster = Cluster::new(3);
    let own = cluster.endpoint(1).shared.server.incarnation;
    for forged in [
        Incarnation { number: 9, nonce: 9, mac: [9; 16] },
        Incarnation { number: own.number + 1, ..own },
        Incarnation { nonce: own.nonce ^ 1, ..own },
    ] {
        let (_, events) = cluster.connect_unknown_peer(1, 77, Some(forged));
        assert!(matches!(events[..], [ConnectionEvent::Established(_)]), "{events:?}");
        assert_eq!(cluster.endpoint(1).server_status().stopped, None);
    }
}

#[test]
fn fake_servers_leave_no_state_behind() {
    let mut cluster = Cluster::new(3);
    let ids = cluster.endpoint(1).shared.peers.ids().len();
    for id in 100..400 {
        cluster.connect_unknown_peer(1, id, None);
        cluster.handle(1, Event::Closed { connection: unknown_connection(id), refused: false });
    }
    cluster.advance(3_000);
    let peers = &cluster.endpoint(1).shared.peers;
    assert_eq!((peers.ids().len(), peers.identities.remembered()), (ids, 2), "only members are remembered");
}

#[test]
fn unknown_peers_never_evict_members() {
    let mut cluster = Cluster::new(3);
    let accepted = |cluster: &mut Cluster| {
        let peers = &cluster.endpoint(1).shared.peers;
        (0..300).filter(|&id| peers.is_open(unknown_connection(id))).collect::<Vec<_>>()
    };

    let members = cluster.streams.clone();
    for id in 0..300 {
        cluster.connect_unknown_peer(1, id, None);
        cluster.advance(5);
    }
    assert_eq!(accepted(&mut cluster), (172..300).collect::<Vec<_>>(), "the oldest were evicted");
    assert!(members.is_subset(&cluster.streams), "members keep their connections");

    cluster.advance(61_000);
    assert_eq!(accepted(&mut cluster), [], "silent unknown peers are disconnected after a minute");
    assert!(members.is_subset(&cluster.streams), "silent members stay connected");
}

#[test]
fn unknown_peers_cause_few_events() {
    let mut cluster = Cluster::new(3);
    let mut host_events = Vec::new();
    for number in 0..300 {
        let connection = unknown_connection(number);
        cluster.handle(1, Event::Accepted { connection, authenticated: None });
        let bytes = Bytes::from_static(b"GET / HTTP/1.1\r\nHost: example\r\n\r\n");
        cluster.handle(1, Event::Received { connection, bytes });
        host_events.extend(
            cluster.endpoint(1).take_effects().into_iter().filter(|effect| matches!(effect, Effect::HostEvent(_))),
        );
        cluster.advance(10);
    }
    assert_eq!(host_events.len(), 2, "{host_events:?}");
    assert!(format!("{:?}", host_events[1]).contains("suppressed: 99"), "{host_events:?}");
}

#[test]
fn a_copy_serves_only_the_groups_that_were_recovered_in_it() {
    let mut cluster = Cluster::with_groups(3, 2, |_, _| {});
    let copied = cluster.files[&3].clone();

    // Server 3 starts a second time, and the others remember that incarnation.
    cluster.kill(3);
    let leader = cluster.wait_for_leader();
    cluster.propose_one(leader, b"something new");
    cluster.start(3);
    cluster.wait_for_leader();
    cluster.kill(3);
    let leader = cluster.wait_for_leader();
    cluster.propose_one(leader, b"and more");

    // It starts a third time. Only a member that is currently down remembers this incarnation.
    cluster.held.extend([(3, 1), (3, 2)]);
    cluster.start(3);
    let latest = cluster.endpoint(3).shared.server.incarnation;
    cluster.kill(3);
    cluster.held.clear();

    cluster.files.insert(3, copied.clone());
    cluster.start(3);
    cluster.advance(1_000);
    let reason = cluster.endpoint(3).server_status().stopped.expect("the copy stops");
    assert!(reason.contains("the directory is a copy"), "{reason}");
    cluster.kill(3);

    let refused = cluster.open(3, 3, Settings::default(), [0; 32]).err();
    assert!(matches!(refused, Some(OpenError::Storage(_))), "{refused:?}");
    let files = cluster.disk(3);
    assert_eq!(inspect(files).expect("a directory can always be inspected").refused, Some(reason));
    let old = inspect(files).expect("a directory").groups.remove(0);
    let request = RecoveryRequest { server: ServerId(3), group: GROUP, last: old.last, ..disk::offline::request() };

    // Recover twice, as if the first attempt had stopped before writing the manifest.
    for _ in 0..2 {
        assert!(inspect(files).expect("a directory").groups[0].needs_recovery);
        disk::offline::recover_on(files, &request, [7; 32]);
    }
    let work = admit_group(files, GROUP, [8; 32]).expect("a directory").expect("a copy");
    files.perform(work).expect("the manifest is written");

    cluster.groups = 1;
    cluster.start(3);
    cluster.advance(1_000);
    cluster.connect_unknown_peer(3, 77, Some(latest));
    let now = cluster.now;
    let (endpoint, join) = (cluster.endpoint(3), StartMode::Join { contacts: vec!["host:1".into()] });
    let status = endpoint.group_status(GROUP).expect("a group");
    assert!(status.role == Role::Leader && status.lineage != old.lineage, "{status:?}");
    assert_eq!(endpoint.server_status().stopped, None);

    // The copy contains the first of these groups, and may predate the second.
    for (group, mode) in [(1, StartMode::Restart), (2, join)] {
        assert!(
            endpoint
                .start_group(now, GroupId(GROUP.0 + group), mode, Default::default())
                .is_err_and(|why| why.to_string().contains("is a copy"))
        );
    }

    // The former members still detect the copy after they have seen the recovered directory.
    cluster.kill(3);
    cluster.files.insert(3, copied);
    cluster.start(3);
    cluster.advance(1_000);
    assert!(cluster.endpoint(3).server_status().stopped.is_some());
}

#[test]
fn a_server_that_waits_a_long_time_reports_why() {
    let mut cluster = Cluster::new(3);
    cluster.start_joiner(4, 4);
    for (pause, count) in [(4, 0), (2, 1), (100, 0)] {
        cluster.now = cluster.now + Duration::from_secs(pause);
        let effects = cluster.flush(4);
        let waits = effects.iter().filter(|effect| format!("{effect:?}").contains("for the group's leader to add it"));
        assert_eq!(waits.count(), count, "after {pause} more seconds");
    }
}

#[test]
fn a_leaderless_group_reports_the_missing_servers() {
    let mut cluster = Cluster::new(3);
    for lost in [2, 3] {
        cluster.break_streams(1, lost);
        cluster.servers.remove(&lost);
    }

    let mut warnings = Vec::new();
    for tenths in 0..200 {
        cluster.now = cluster.now + Duration::from_millis(100);
        for effect in cluster.flush(1) {
            if let Effect::HostEvent(HostEvent::Warning { message, .. }) = &effect {
                warnings.push((tenths, message.clone()));
            }
            cluster.perform_effect(1, effect);
        }
    }

    let [(tenths, message)] = &warnings[..] else { panic!("one warning: {warnings:?}") };
    assert!((50..70).contains(tenths), "{warnings:?}");
    let expected = "group 7: no leader for 5 s: there is no connection to server 2 (host:2) and server 3 (host:3)";
    assert_eq!(message, expected);
}
