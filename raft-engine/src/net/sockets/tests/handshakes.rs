//! Tests that unfinished handshakes from some source addresses do not keep out connections from others.

use rustix::net::{AddressFamily, SocketType};

use super::security::{connect, secret, secure};
use super::*;

/// The limits of the client port, with fewer slots.
const CLIENT_PORT: Limits =
    Limits { first_token: LIMITS.first_token, unknown_peers: 16, ..Limits::of_clients(usize::MAX / 2) };

/// A port and the idle connections to it.
struct Port {
    side: Side,
    peers: Vec<std::os::fd::OwnedFd>,
}

impl Port {
    /// `reserve` is the size of the descriptor reserve if descriptors are scarce.
    fn new(mut side: Side, limits: Limits, reserve: Option<usize>) -> Self {
        side.sockets.set_limits(limits);
        side.sockets.descriptors = Descriptors::fixed(reserve.unwrap_or(256), usize::from(reserve.is_some()));
        Self { side, peers: Vec::new() }
    }

    /// Opens an idle connection from 127.0.0.`source`, which waits in the listen backlog.
    fn open(&mut self, source: u8) {
        let socket = rustix::net::socket(AddressFamily::INET, SocketType::STREAM, None).unwrap();
        rustix::net::bind(&socket, &SocketAddr::from(([127, 0, 0, source], 0))).unwrap();
        rustix::net::connect(&socket, &self.side.address).unwrap();
        self.peers.push(socket);
    }

    /// Opens a connection from each source, and lets the port accept them at `now_ms`.
    fn arrive(&mut self, now_ms: u64, sources: impl IntoIterator<Item = u8>) {
        let now = Time(0) + Duration::from_millis(now_ms);
        self.side.sockets.now = now;
        for source in sources {
            let before = self.side.sockets.next_accepted;
            self.open(source);
            wait_until(&mut [], |_| {
                self.side.sockets.accept(now, &mut self.side.events);
                self.side.sockets.next_accepted > before
            });
        }
    }

    fn handshakes_from(&self, source: u8) -> usize {
        let handshakes = self.side.connections().filter(|connection| connection.is_unknown_peer());
        handshakes.filter(|connection| connection.address.ip() == std::net::IpAddr::from([127, 0, 0, source])).count()
    }
}

#[test]
fn one_source_cannot_keep_clients_in_the_backlog() {
    for (reserve, slots) in [(None, 16), (Some(32), SLOTS_WHILE_SCARCE)] {
        let mut port = Port::new(secure(&secret(), 1), CLIENT_PORT, reserve);
        port.arrive(0, vec![2; slots]);
        // The first handshakes are evicted unfinished, and the rest of the flood arrives within one grace period.
        port.arrive(250, [2; 40]);
        port.arrive(251, [3, 3, 4]);
        port.arrive(600, [2; 40]);
        assert_eq!([2, 3, 4].map(|source| port.handshakes_from(source)), [slots - 3, 2, 1]);
    }
}

#[test]
fn clients_wait_in_the_backlog_while_no_handshake_fails() {
    let mut port = Port::new(secure(&secret(), 1), CLIENT_PORT, None);
    port.arrive(0, [2; 16]);
    let before = port.side.sockets.next_accepted;
    port.open(2);
    port.side.sockets.accept(Time(1), &mut port.side.events);
    assert_eq!(port.side.sockets.next_accepted, before);
}

#[test]
fn a_dozen_sources_do_not_evict_another_while_descriptors_are_scarce() {
    let mut port = Port::new(secure(&secret(), 1), LIMITS, Some(256));
    port.arrive(0, [2]);
    for round in 1..=10 {
        port.arrive(round, 10..22);
    }
    assert_eq!((port.handshakes_from(2), port.side.connections().count()), (1, 13));
}

#[test]
fn no_number_of_sources_evicts_a_member() {
    for has_authenticated in [false, true] {
        let secret = secret();
        let (mut one, mut two) = (secure(&secret, 1), secure(&secret, 2));
        if has_authenticated {
            connect(&mut two, &mut one);
        } else {
            one.dial(DIALED, two.address);
        }

        let mut port = Port::new(one, LIMITS, Some(32));
        port.arrive(0, 10..30);
        port.arrive(1, [1]);
        port.arrive(2, 30..130);
        assert_eq!(port.handshakes_from(1), 1);
        assert_eq!(port.side.sockets.deadlines.unknown_peers().len(), SLOTS_WHILE_SCARCE);
    }
}

#[test]
fn descriptors_held_by_a_flood_do_not_count_against_clients() {
    let mut port = Port::new(secure(&secret(), 1), CLIENT_PORT, None);
    port.arrive(0, [2; 16]);
    for (shortfall, are_scarce) in [(0, false), (8, false), (9, true)] {
        port.side.sockets.descriptors = Descriptors::fixed(256, shortfall);
        assert_eq!(port.side.sockets.are_descriptors_scarce_for_clients(), are_scarce);
    }
}
