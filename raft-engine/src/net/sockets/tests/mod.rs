//! Tests that use loopback connections.

// Only Linux routes all of 127.0.0.0/8 to the loopback interface by default.
#[cfg(target_os = "linux")]
mod handshakes;
mod security;

use std::io::Write;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};

use mio::{Events, Poll};
use rustix::net::sockopt;

use super::super::resolve::Resolved;
use super::*;
use crate::net::plaintext::Plaintext;
use crate::os::sys;

const BOUND: Duration = Duration::from_secs(20);

struct Side {
    poll: Poll,
    sockets: Sockets,
    resolved: Receiver<Resolved>,
    address: SocketAddr,
    events: Vec<Event>,
    /// The simulated time seen by the rate limiter.
    now: Time,
    /// How far each iteration advances `now`.
    iteration_time: Duration,
    /// The low-priority connections.
    rate_limited: Vec<ConnectionId>,
}

const LIMITS: Limits = Limits::of_servers(BOUND);
const LISTENER: Token = Token(LIMITS.first_token);

impl Side {
    fn new() -> Self {
        Self::with(Security::new(None, Plaintext::Loopback, 0))
    }

    fn with(security: Security) -> Self {
        let poll = Poll::new().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = listener.local_addr().unwrap();
        let (sender, resolved) = channel();
        let resolver = Resolver::new(Arc::new(move |resolved| drop(sender.send(resolved))));
        let registry = poll.registry().try_clone().unwrap();
        let sockets = Sockets::new(registry, Some(Unshared::new(listener)), resolver, LIMITS, security).unwrap();
        Self {
            poll,
            sockets,
            resolved,
            address,
            events: Vec::new(),
            now: Time(0),
            iteration_time: Duration::from_secs(1),
            rate_limited: Vec::new(),
        }
    }

    /// Reads and writes once. Waits up to a millisecond for something to do.
    fn iteration(&mut self) {
        let mut polled = Events::with_capacity(64);
        let wait = if self.sockets.is_busy() { Duration::ZERO } else { Duration::from_millis(1) };
        self.poll.poll(&mut polled, Some(wait)).unwrap();

        let is_paused = self.sockets.accept_at.is_some();
        if is_paused || polled.iter().any(|event| event.token() == LISTENER) {
            self.sockets.accept(Time(0), &mut self.events);
        }
        for event in polled.iter().filter(|event| event.token() != LISTENER) {
            self.sockets.ready(Time(0), event, &mut self.events);
        }

        self.now = self.now + self.iteration_time;
        self.sockets.read(self.now, |id| self.rate_limited.contains(&id), &mut self.events);
        self.sockets.write(Time(0), &mut self.events);
    }

    fn dial(&mut self, id: ConnectionId, address: impl ToString) {
        self.sockets.dial(id, address.to_string(), false, false, &mut self.events);
    }

    /// Queues a frame without payloads.
    fn send(&mut self, id: ConnectionId, head: impl Into<Bytes>) {
        self.sockets.send(id, Frame::from(head.into()));
    }

    fn has_accepted(&self, connection: ConnectionId) -> bool {
        self.events.contains(&Event::Accepted { connection, authenticated: None })
    }

    fn has_dialed(&self, connection: ConnectionId) -> bool {
        self.events.contains(&Event::Dialed { connection, authenticated: None })
    }

    fn connections(&self) -> impl Iterator<Item = &Connection> {
        self.sockets.connections.iter().flatten()
    }

    fn received(&self, id: ConnectionId) -> Vec<u8> {
        let mut all = Vec::new();
        for event in &self.events {
            if let Event::Received { connection, bytes } = event
                && *connection == id
            {
                all.extend_from_slice(bytes);
            }
        }
        all
    }

    fn sent(&self, id: ConnectionId) -> usize {
        let sent = self.events.iter().map(|event| match event {
            Event::Sent { connection, bytes } if *connection == id => *bytes,
            _ => 0,
        });
        sent.sum()
    }

    /// Returns the `refused` field of the connection's `Closed` event, if there is one.
    fn refused(&self, id: ConnectionId) -> Option<bool> {
        self.events.iter().find_map(|event| match event {
            Event::Closed { connection, refused } if *connection == id => Some(*refused),
            _ => None,
        })
    }
}

#[allow(clippy::disallowed_methods, reason = "bounds the wait in real time")]
fn wait_until(sides: &mut [&mut Side], mut condition: impl FnMut(&[&mut Side]) -> bool) {
    let start = std::time::Instant::now();
    while !condition(sides) {
        let events = || format!("{:?}", sides.iter().map(|side| &side.events).collect::<Vec<_>>());
        assert!(start.elapsed() < BOUND, "timed out: {:.2000}", events());
        sides.iter_mut().for_each(|side| side.iteration());
    }
}

const DIALED: ConnectionId = ConnectionId(2);
const ACCEPTED: ConnectionId = ConnectionId(1);

/// Returns a listening side and a side that is connected to it.
fn pair() -> (Side, Side) {
    let (mut listening, mut dialling) = (Side::new(), Side::new());
    dialling.dial(DIALED, listening.address);
    wait_until(&mut [&mut listening, &mut dialling], |sides| {
        sides[0].has_accepted(ACCEPTED) && sides[1].has_dialed(DIALED)
    });
    (listening, dialling)
}

#[test]
fn both_ends_of_a_connection_have_the_same_options() {
    let (listening, dialling) = pair();
    for side in [listening, dialling] {
        let stream = &*side.connections().next().unwrap().stream;
        assert!(sockopt::tcp_nodelay(stream).unwrap() && sockopt::socket_keepalive(stream).unwrap());
        #[cfg(target_os = "linux")]
        assert_eq!(u128::from(sockopt::tcp_user_timeout(stream).unwrap()), BOUND.as_millis());
        assert_eq!(sockopt::tcp_keepidle(stream).unwrap(), BOUND);
        #[cfg(not(portable))]
        assert_eq!(
            socket2::SockRef::from(stream).tcp_notsent_lowat().unwrap(),
            crate::os::sockets::MAX_UNSENT_BYTES as u32
        );
    }
}

/// The peer never reads and has a small receive buffer. Any data that the local kernel buffers beyond that would delay
/// a heartbeat.
#[test]
#[cfg(not(portable))]
fn the_kernel_buffers_little_unsent_data() {
    let mut listening = Side::new();
    let peer = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
    peer.set_recv_buffer_size(64 << 10).unwrap();
    peer.connect(&listening.address.into()).unwrap();
    wait_until(&mut [&mut listening], |sides| sides[0].has_accepted(ACCEPTED));

    listening.send(ACCEPTED, vec![5; 16 << 20]);
    for _ in 0..20 {
        listening.iteration();
    }
    let sent = listening.sent(ACCEPTED);
    assert!((1..1 << 20).contains(&sent), "{sent}");
}

#[test]
fn frames_of_any_size_arrive_whole_and_in_order() {
    let (mut listening, mut dialling) = pair();
    let mut expected = Vec::new();
    for at in 0..200_usize {
        // Small and large payloads, exceeding both what one system call accepts and the size of the socket buffers.
        let head = Bytes::from(format!("frame {at};"));
        let payloads: Vec<Bytes> =
            (0..at % 90).map(|piece| Bytes::from(vec![at as u8; (piece * 1371 + at) % 5000])).collect();
        expected.extend_from_slice(&head);
        payloads.iter().for_each(|payload| expected.extend_from_slice(payload));
        dialling.sockets.send(DIALED, Frame { head, payloads: payloads.into() });
    }

    wait_until(&mut [&mut listening, &mut dialling], |sides| sides[0].received(ACCEPTED).len() == expected.len());
    assert!(listening.received(ACCEPTED) == expected);
    assert_eq!(dialling.sent(DIALED), expected.len());
}

#[test]
fn the_accepting_side_resumes_writing_after_the_peer_reads() {
    let (mut listening, mut dialling) = pair();
    listening.send(ACCEPTED, vec![5; 16 << 20]);
    wait_until(&mut [&mut listening, &mut dialling], |sides| sides[0].sent(ACCEPTED) == 16 << 20);
}

#[test]
fn large_responses_take_turns_with_a_small_one() {
    const SHARE_BYTES: usize = 4 << 10;
    let mut listening = Side::new();
    listening.sockets.set_limits(Limits { write_share_bytes: SHARE_BYTES, iteration_bytes: 2 * SHARE_BYTES, ..LIMITS });
    let mut dialing = Side::new();
    let accepted = [1, 3, 5, 7].map(ConnectionId);
    for id in accepted {
        dialing.dial(ConnectionId(id.0 + 1), listening.address);
        wait_until(&mut [&mut listening, &mut dialing], |sides| sides[0].has_accepted(id));
    }

    let sizes = [1 << 20, 1 << 20, 1 << 20, 10];
    for (id, size) in accepted.into_iter().zip(sizes) {
        listening.send(id, vec![5; size]);
    }
    listening.sockets.write(Time(0), &mut listening.events);
    assert_eq!(accepted.map(|id| listening.sent(id)), [SHARE_BYTES, SHARE_BYTES, 0, 0]);
    listening.sockets.write(Time(0), &mut listening.events);
    assert_eq!(accepted.map(|id| listening.sent(id)), [2 * SHARE_BYTES, SHARE_BYTES, SHARE_BYTES, 10]);

    wait_until(&mut [&mut listening, &mut dialing], |sides| accepted.map(|id| sides[0].sent(id)) == sizes);
}

#[test]
fn a_close_sends_the_queued_frames_first() {
    let (mut listening, mut dialling) = pair();
    // Data from the peer is still unread. This must not turn the close into a reset.
    listening.send(ACCEPTED, "unread");

    let length = 3 << 20;
    dialling.send(DIALED, vec![5; length]);
    dialling.sockets.close(DIALED);
    wait_until(&mut [&mut listening, &mut dialling], |sides| sides[0].refused(ACCEPTED).is_some());

    assert_eq!(listening.received(ACCEPTED).len(), length);
    assert_eq!(listening.refused(ACCEPTED), Some(false));
    assert_eq!(dialling.refused(DIALED), None, "a close by the endpoint must not emit an event");
    wait_until(&mut [&mut dialling], |sides| sides[0].sockets.connections.iter().all(Option::is_none));
}

#[test]
fn a_closed_connection_is_dropped_at_its_deadline() {
    let (_listening, mut dialling) = pair();
    dialling.sockets.close(DIALED);
    dialling.iteration();
    let deadline = dialling.sockets.deadline();
    assert!(deadline < Time::NEVER);
    dialling.sockets.tick(deadline, &mut dialling.events);
    assert!(dialling.sockets.connections.iter().all(Option::is_none));
}

#[test]
fn an_unanswered_connection_closes_immediately() {
    let mut listening = Side::new();
    let mut peer = std::net::TcpStream::connect(listening.address).unwrap();
    peer.write_all(b"no frame").unwrap();
    wait_until(&mut [&mut listening], |sides| sides[0].received(ACCEPTED).len() == 8);
    listening.sockets.close(ACCEPTED);
    assert_eq!(listening.connections().count(), 0);
    assert_eq!(std::io::Read::read(&mut peer, &mut [0]).unwrap(), 0, "a reset would imply that the process has exited");
}

#[test]
fn a_closed_connection_does_not_read_forever() {
    let mut listening = Side::new();
    let mut peer = std::net::TcpStream::connect(listening.address).unwrap();
    wait_until(&mut [&mut listening], |sides| sides[0].has_accepted(ACCEPTED));
    listening.sockets.close(ACCEPTED);

    // The peer never reads, so it does not notice the close.
    peer.set_nonblocking(true).unwrap();
    wait_until(&mut [&mut listening], |_| {
        loop {
            if let Err(error) = peer.write_all(&[0; 64 << 10]) {
                return error.kind() != io::ErrorKind::WouldBlock;
            }
        }
    });
}

#[test]
fn draining_connections_are_limited_in_number_and_time() {
    let mut listening = Side::new();
    let head = Bytes::from(vec![0; 16 << 20]);
    let mut peers = Vec::new();
    for number in 0..MAX_CLOSED as u64 + 8 {
        let id = ConnectionId(1 + 2 * number);
        peers.push(std::net::TcpStream::connect(listening.address).unwrap());
        wait_until(&mut [&mut listening], |sides| sides[0].has_accepted(id));
        let connection = listening.sockets.connections[listening.sockets.slots[&id]].as_ref().unwrap();
        sockopt::set_socket_send_buffer_size(&*connection.stream, 4 << 10).unwrap();
        listening.send(id, head.clone());
        listening.sockets.close(id);
    }

    listening.iteration();
    assert_eq!(listening.connections().count(), MAX_CLOSED);
    assert!(listening.sockets.deadline() <= Time(0) + DRAIN);

    listening.sockets.tick(Time(0) + DRAIN, &mut listening.events);
    assert_eq!(listening.connections().count(), 0);
}

/// Reading from an unknown peer after a close costs the server time. Lingering for longer is only necessary if the peer
/// has a response to read.
#[test]
fn an_unanswered_peer_has_a_lower_linger_limit() {
    for (answer, max_bytes) in [(None, 64 << 10), (Some("the reason"), 16 << 20)] {
        let (mut listening, _dialling) = pair();
        if let Some(head) = answer {
            listening.send(ACCEPTED, head);
        }
        listening.sockets.close(ACCEPTED);
        listening.sockets.write(Time(0), &mut listening.events);
        let state = &listening.connections().next().unwrap().state;
        assert!(matches!(state, State::Lingering { left_bytes, .. } if *left_bytes == max_bytes), "{state:?}");
    }
}

/// All unknown peers share a read rate of 4 MiB per second, as documented in docs/internals/security.md.
#[test]
fn members_do_not_wait_for_unknown_peers() {
    const LENGTH: usize = 4 << 20;
    let mut listening = Side::new();
    let mut dialling: Vec<Side> = (0..3).map(|_| Side::new()).collect();
    for (number, side) in dialling.iter_mut().enumerate() {
        side.dial(DIALED, listening.address);
        wait_until(&mut [&mut listening, side], |sides| sides[0].has_accepted(ConnectionId(1 + 2 * number as u64)));
        side.send(DIALED, vec![5; LENGTH]);
    }

    let [member, unknown_peers @ ..] = [1, 3, 5].map(ConnectionId);
    listening.rate_limited = unknown_peers.to_vec();
    listening.iteration_time = Duration::ZERO;
    let [one, two, three] = &mut dialling[..] else { unreachable!() };
    wait_until(&mut [&mut listening, one, two, three], |sides| sides[0].received(member).len() == LENGTH);

    let read = |side: &Side| unknown_peers.map(|id| side.received(id).len()).iter().sum::<usize>();
    let before = read(&listening);
    assert!(before <= 32 << 10, "read {before} bytes from unknown peers although no time has passed");
    assert!(!listening.sockets.is_busy(), "the loop must not spin while unknown peers are throttled");
    assert!(listening.sockets.deadline() > listening.now, "the loop must wake up for throttled peers");
    assert!(listening.sockets.deadline() < listening.now + Duration::from_millis(20));

    let begun = listening.now;
    listening.iteration_time = Duration::from_millis(4);
    wait_until(&mut [&mut listening, one, two, three], |sides| read(sides[0]) == 2 * LENGTH);
    assert!(listening.now.since(begun) > Duration::from_millis(1_800), "8 MiB should take two seconds");
}

#[test]
fn unknown_peers_are_read_in_turn() {
    let mut rate_limit = RateLimit::default();
    rate_limit.spend(Time(0), 256 << 10);
    let now = |milliseconds: u64| Time(0) + Duration::from_millis(milliseconds);
    assert!(!rate_limit.admits(now(1), 7) && !rate_limit.admits(now(1), 8), "both should be throttled");

    let mut to_read = vec![9];
    rate_limit.release(now(1), &mut to_read);
    assert_eq!(to_read, [9]);
    rate_limit.forget(8);
    rate_limit.release(now(100), &mut to_read);
    assert_eq!(to_read, [7, 9], "a connection that has waited comes first");

    // Many peers that each send little are read in one iteration.
    assert!((0..100).all(|slot| {
        rate_limit.spend(now(100), 100);
        rate_limit.admits(now(100), slot)
    }));
}

#[test]
fn the_listener_pauses_after_it_has_accepted() {
    let mut listening = Side::new();
    // This peer disconnects before the listener accepts it.
    drop(std::net::TcpStream::connect(listening.address).unwrap());
    let _first = std::net::TcpStream::connect(listening.address).unwrap();
    listening.sockets.accept(Time(0), &mut listening.events);
    let accepted = listening.events.iter().filter(|event| matches!(event, Event::Accepted { .. }));
    assert_eq!((listening.connections().count(), accepted.count()), (1, 1));

    let _second = std::net::TcpStream::connect(listening.address).unwrap();
    let mut polled = Events::with_capacity(8);
    listening.poll.poll(&mut polled, Some(Duration::ZERO)).unwrap();
    assert!(polled.iter().all(|event| event.token() != LISTENER), "a paused listener must not be polled");
    assert_eq!(listening.sockets.deadline(), Time(0) + accept_interval::MIN_PAUSE);
    listening.sockets.tick(Time(0) + accept_interval::MIN_PAUSE, &mut listening.events);
    assert_eq!(listening.connections().count(), 2);

    // The backlog is now empty, so the listener is registered with the poller again.
    listening.sockets.tick(Time(0) + 2 * accept_interval::MIN_PAUSE, &mut listening.events);
    assert_eq!(listening.sockets.deadline(), Time::NEVER);
    let _third = std::net::TcpStream::connect(listening.address).unwrap();
    listening.poll.poll(&mut polled, Some(BOUND)).unwrap();
    assert!(polled.iter().any(|event| event.token() == LISTENER));
}

#[test]
fn a_write_to_a_dead_peer_raises_no_signal() {
    // Library threads block all signals, so a raised signal would remain pending on this thread.
    let body = || {
        let (mut listening, mut dialling) = pair();
        listening.sockets.close(ACCEPTED);
        drop(listening);

        for _ in 0..64 {
            dialling.send(DIALED, vec![0; 64 << 10]);
        }
        wait_until(&mut [&mut dialling], |sides| sides[0].refused(DIALED).is_some());

        // The connection is closed, so further sends have no effect.
        dialling.send(DIALED, vec![0; 64 << 10]);
        dialling.iteration();
        assert_eq!(dialling.events.iter().filter(|event| matches!(event, Event::Closed { .. })).count(), 1);

        if !cfg!(target_os = "linux") {
            return;
        }
        let status = std::fs::read_to_string("/proc/thread-self/status").unwrap();
        let mask = |name: &str| {
            let line = status.lines().find(|line| line.starts_with(name)).unwrap();
            u64::from_str_radix(line.split_whitespace().last().unwrap(), 16).unwrap()
        };
        let sigpipe = 1 << (libc::SIGPIPE - 1);
        assert_eq!((mask("SigPnd") & sigpipe, mask("SigBlk") & sigpipe), (0, sigpipe));
    };
    sys::spawn("test", body).unwrap().join().unwrap();
}

/// Returns an address with no listener. The bound socket prevents the kernel from assigning the port to one.
fn refusing_address() -> (socket2::Socket, SocketAddr) {
    let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
    socket.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
    let address = socket.local_addr().unwrap().as_socket().unwrap();
    (socket, address)
}

/// Returns an unresponsive address. One connection fills the backlog, so the kernel drops further attempts.
fn silent_address() -> ((std::net::TcpListener, std::net::TcpStream), SocketAddr) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    rustix::net::listen(&listener, 0).unwrap();
    let address = listener.local_addr().unwrap();
    ((listener, std::net::TcpStream::connect(address).unwrap()), address)
}

#[test]
fn a_refused_dial_is_reported_as_refused() {
    let (_reserved, free) = refusing_address();
    let mut dialling = Side::new();
    dialling.dial(DIALED, free);
    wait_until(&mut [&mut dialling], |sides| sides[0].refused(DIALED).is_some());
    assert_eq!(dialling.refused(DIALED), Some(true));
}

#[test]
fn every_address_of_a_host_name_is_tried() {
    let (mut listening, mut dialling) = (Side::new(), Side::new());
    dialling.dial(DIALED, format!("localhost:{}", listening.address.port()));
    assert!(dialling.events.is_empty());
    let (id, result) = dialling.resolved.recv_timeout(BOUND).unwrap();
    assert_eq!(id, DIALED);
    assert!(!result.unwrap().is_empty());

    // No process listens at the first address.
    let (_reserved, free) = refusing_address();
    dialling.sockets.resolved((DIALED, Ok(vec![free, listening.address])), &mut dialling.events);
    wait_until(&mut [&mut listening, &mut dialling], |sides| sides[1].has_dialed(DIALED));

    let closed = ConnectionId(4);
    dialling.dial(closed, "localhost:1");
    dialling.sockets.close(closed);
    dialling.sockets.resolved((closed, Err("unknown".into())), &mut dialling.events);
    let unknown = ConnectionId(6);
    dialling.dial(unknown, "localhost:2");
    dialling.sockets.resolved((unknown, Err("unknown".into())), &mut dialling.events);
    assert_eq!((dialling.refused(closed), dialling.refused(unknown)), (None, Some(false)));
}

#[test]
fn each_retry_starts_at_the_next_address_of_a_host_name() {
    let listeners = [0, 1, 2].map(|_| TcpListener::bind("127.0.0.1:0".parse().unwrap()).unwrap());
    let mut sorted = listeners.each_ref().map(|listener| listener.local_addr().unwrap());
    sorted.sort();

    let (mut dialling, mut response) = (Side::new(), sorted.to_vec());
    for (number, (is_retry, expected)) in (1..).zip([(true, 0), (true, 1), (false, 1), (true, 2), (true, 0)]) {
        let id = ConnectionId(2 * number);
        dialling.sockets.dial(id, "localhost:1".into(), false, is_retry, &mut dialling.events);
        dialling.sockets.resolved((id, Ok(response.clone())), &mut dialling.events);
        let connection = dialling.connections().find(|connection| connection.id == id).unwrap();
        assert_eq!(connection.address, sorted[expected], "dial {number}");
        // Name servers often rotate their responses.
        response.rotate_right(1);
    }
}

#[test]
fn a_late_lookup_result_is_cached_for_the_next_dial() {
    let (mut listening, mut dialling) = (Side::new(), Side::new());
    let name = format!("localhost:{}", listening.address.port());
    dialling.dial(DIALED, &name);
    let late = dialling.resolved.recv_timeout(BOUND).unwrap();
    dialling.sockets.close(DIALED);
    dialling.sockets.resolved(late, &mut dialling.events);

    // This time, the lookup result is never delivered.
    let next = ConnectionId(4);
    dialling.dial(next, name);
    let deadline = dialling.sockets.deadline();
    assert!(deadline < Time::NEVER);
    dialling.sockets.tick(deadline, &mut dialling.events);
    wait_until(&mut [&mut listening, &mut dialling], |sides| sides[1].has_dialed(next));
}

#[test]
fn an_unresponsive_address_leaves_time_for_the_others() {
    let (mut listening, mut dialling) = (Side::new(), Side::new());
    let (_reserved, silent) = silent_address();
    dialling.dial(DIALED, "localhost:1");
    let addresses = vec![silent, silent, listening.address];
    dialling.sockets.resolved((DIALED, Ok(addresses)), &mut dialling.events);

    for _ in 0..2 {
        dialling.iteration();
        let deadline = dialling.sockets.deadline();
        assert!(deadline < Time(0) + Duration::from_secs(2), "the endpoint aborts the dial after two seconds");
        dialling.sockets.tick(deadline, &mut dialling.events);
    }
    wait_until(&mut [&mut listening, &mut dialling], |sides| sides[1].has_dialed(DIALED));
}

#[test]
fn dialing_an_unresponsive_host_fails_after_one_second() {
    let mut dialling = Side::new();
    let (_reserved, silent) = silent_address();
    dialling.dial(DIALED, "localhost:1");
    dialling.sockets.resolved((DIALED, Ok(vec![silent])), &mut dialling.events);
    dialling.sockets.tick(Time(0) + Duration::from_secs(1), &mut dialling.events);
    let failed = Event::DialFailed { connection: DIALED, reason: "the host is unreachable or does not respond".into() };
    assert_eq!(dialling.events, [failed, Event::Closed { connection: DIALED, refused: false }]);
}

#[test]
fn a_name_that_does_not_resolve_is_reported() {
    let mut dialling = Side::new();
    dialling.dial(DIALED, "localhost:1");
    dialling.sockets.resolved((DIALED, Err("unknown name".into())), &mut dialling.events);
    let failed =
        Event::DialFailed { connection: DIALED, reason: "the host name does not resolve: unknown name".into() };
    assert_eq!(dialling.events, [failed, Event::Closed { connection: DIALED, refused: false }]);
    assert!(format!("{:?}", dialling.sockets.take_host_events()).contains("localhost:1: unknown name"));
}

#[test]
fn the_number_of_accepted_connections_is_limited() {
    let mut listening = Side::new();
    let mut streams = Vec::new();
    for _ in 0..LIMITS.accepted + 8 {
        streams.push(std::net::TcpStream::connect(listening.address).unwrap());
        listening.iteration();
    }

    let last = streams.last().unwrap();
    last.set_nonblocking(true).unwrap();
    wait_until(&mut [&mut listening], |_| matches!(last.peek(&mut [0]), Ok(0)));
    let accepted = listening.events.iter().filter(|event| matches!(event, Event::Accepted { .. }));
    assert_eq!(accepted.count(), LIMITS.accepted);
}

#[test]
fn remote_addresses_are_dialed_only_if_allowed() {
    let mut side = Side::new();
    // No machine has this address (RFC 5737), but it would still be dialed if that were allowed.
    for _ in 0..2 {
        side.dial(DIALED, "192.0.2.1:9");
    }

    let closed = |event: &Event| matches!(event, Event::Closed { connection: DIALED, refused: false });
    assert!(side.events.len() == 4 && side.events.iter().skip(1).step_by(2).all(closed), "{:?}", side.events);
    let host_events = side.sockets.take_host_events();
    let is_about = |host_event: &HostEvent| format!("{host_event:?}").contains("cannot connect to 192.0.2.1:9");
    assert!(host_events.len() == 1 && is_about(&host_events[0]), "each address is reported once: {host_events:?}");
}

#[test]
fn unknown_peers_cannot_suppress_credential_warnings() {
    let mut side = Side::new();
    for number in 0..1_000 {
        side.sockets.report_refusal(About::UnknownPeer, format!("unknown peer {number}"));
    }
    side.sockets.take_host_events();
    side.sockets.warn("the certificate of this server expires".into());
    assert_eq!(side.sockets.take_host_events().len(), 1);
}

/// When a process dies, its listener closes last. Connections that wait in its backlog are then reset.
#[test]
fn a_reset_counts_as_a_refusal_for_reads_and_for_writes() {
    for is_noticed_by_write in [false, true] {
        let dying = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let mut dialling = Side::new();
        dialling.dial(DIALED, dying.local_addr().unwrap());
        wait_until(&mut [&mut dialling], |sides| sides[0].has_dialed(DIALED));
        drop(dying);
        if is_noticed_by_write {
            dialling.send(DIALED, "hello");
            dialling.sockets.write(Time(0), &mut dialling.events);
        }
        wait_until(&mut [&mut dialling], |sides| sides[0].refused(DIALED).is_some());
        assert_eq!(dialling.refused(DIALED), Some(true), "noticed by a write: {is_noticed_by_write}");
    }
}

#[test]
fn a_flood_lengthens_the_pause_except_for_clients_or_scarce_descriptors() {
    for (limits, are_scarce, millis) in [(LIMITS, false, 20), (LIMITS, true, 1), (Limits::of_clients(8), false, 1)] {
        let (mut side, mut now) = (Side::new(), Time(0));
        side.sockets.set_limits(Limits { first_token: LIMITS.first_token, ..limits });
        for _ in 0..200 {
            now = now + Duration::from_millis(1);
            side.sockets.accept_interval.count(now);
        }
        side.sockets.count_descriptors(now, &mut side.events);
        side.sockets.descriptors.are_scarce = are_scarce;

        let _peer = std::net::TcpStream::connect(side.address).unwrap();
        wait_until(&mut [], |_| {
            side.sockets.accept(now, &mut side.events);
            side.sockets.accept_at.is_some()
        });
        assert_eq!(side.sockets.accept_at, Some(now + Duration::from_millis(millis)));
    }
}
