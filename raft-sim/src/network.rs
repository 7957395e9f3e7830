//! The simulated network, which determines what data arrives, when it arrives and how it is fragmented.
//!
//! A connection consists of two byte streams. Frames that contain one complete Raft message can be lost, duplicated,
//! delayed and reordered within their stream. All other frames only experience the faults that TCP allows. A stream can
//! break at any byte, and each end detects the break at a different time, so an old connection can overlap with its
//! replacement. Data arrives in fragments of any size. A blocked link holds a stream's data until the link heals.
//!
//! The network does not call servers. It returns the data that arrives at each end of a stream, and the world delivers
//! it.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use raft_proto::endpoint::ConnectionId;
use raft_proto::types::Time;

use crate::queue::Queue;
use crate::random::Rng;

/// Maximum number of servers in a run.
pub(crate) const MAX_SERVERS: usize = 8;

/// Number of unsent bytes that the simulated kernel buffers per link. It matches the limit that the real server sets.
const SYSTEM_BYTES: usize = 128 << 10;

/// The blocked links: bit `to` of `masks[from]` is set if `from` cannot reach `to`.
pub(crate) type Masks = [u8; MAX_SERVERS];

/// Whether these masks block the link from `from` to `to`.
fn blocks(masks: Masks, from: usize, to: usize) -> bool {
    masks[from] >> to & 1 == 1
}

/// The network's latency and fault rates for a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct NetworkProfile {
    /// The typical delivery latency.
    pub(crate) latency: Duration,
    /// Deliveries per thousand that take up to 100 times as long.
    pub(crate) slow_permille: u32,
    /// Raft messages per thousand that are lost.
    pub(crate) loss_permille: u32,
    /// Raft messages per thousand that are duplicated.
    pub(crate) double_permille: u32,
    /// Raft messages per thousand that can be overtaken by later ones.
    pub(crate) late_permille: u32,
    /// Deliveries per thousand that are fragmented.
    pub(crate) chop_permille: u32,
}

/// One process's end of a stream. Each successive process of a server has a different epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Place {
    pub(crate) server: usize,
    pub(crate) epoch: u32,
    pub(crate) connection: ConnectionId,
}

/// What arrives at an end of a stream.
#[derive(Debug)]
pub(crate) enum Arrival {
    Bytes(Bytes),
    Closed,
}

/// A scheduled stream event. The caller pops it from the queue and passes it to [`Network::happen`].
#[derive(Clone, Copy, Debug)]
pub(crate) enum StreamEvent {
    /// A frame from this end arrives at the other one.
    Deliver { stream: usize, end: usize, parcel: u64 },
    /// The next part of a fragmented frame arrives.
    DeliverRest { stream: usize, end: usize },
    /// This end learns that the stream broke.
    Break { stream: usize, end: usize },
}

/// What happens to a sent frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Sending {
    InFlight,
    Late,
    Doubled,
    Lost,
}

struct Parcel {
    number: u64,
    bytes: Bytes,
    is_raft: bool,
    sent_at: Time,
}

/// One direction of a stream: from end `n` to end `1 - n`.
#[derive(Default)]
struct Direction {
    /// Frames that have been sent but not delivered, ordered by number.
    parcels: VecDeque<Parcel>,
    next_number: u64,
    /// Arrival time of the last in-order delivery.
    last_at: Time,
    /// When a bandwidth-limited link finishes transmitting everything sent so far.
    free_at: Time,
    /// The numbers of the parcels that wait for the link to heal, in order.
    held: VecDeque<u64>,
    /// Remaining fragments that have not been passed to the receiver yet.
    rest: BytesMut,
}

impl Direction {
    /// Queues `bytes` after all earlier data, and returns when a link with this bandwidth finishes transmitting them.
    fn carry(&mut self, now: Time, bytes: usize, bytes_per_second: Option<u64>) -> Time {
        let Some(rate) = bytes_per_second else { return now };
        let takes = Duration::from_nanos(bytes as u64 * 1_000_000_000 / rate);
        self.free_at = self.free_at.max(now) + takes;
        self.free_at
    }

    /// Returns the index of the parcel to deliver when the parcel at index `at` is due. After a link heals, an
    /// in-flight parcel can become due before those that the link was holding. To preserve stream order, it then swaps
    /// delivery times with the first parcel.
    fn in_order(&mut self, at: usize) -> usize {
        if self.parcels[at].is_raft {
            return at;
        }
        let first = self
            .parcels
            .iter()
            .position(|parcel| !parcel.is_raft)
            .expect("the parcel at this index is not a Raft message");
        (self.parcels[first].number, self.parcels[at].number) = (self.parcels[at].number, self.parcels[first].number);
        first
    }
}

struct Stream {
    ends: [Place; 2],
    /// Whether this end still receives.
    is_open: [bool; 2],
    directions: [Direction; 2],
}

/// All links and streams.
#[derive(Default)]
pub(crate) struct Network {
    pub(crate) profile: NetworkProfile,
    /// Bandwidth of each direction of a stream, or `None` for no limit.
    pub(crate) bytes_per_second: Option<u64>,
    /// For each server, the latency that is added to every frame that it sends or receives.
    pub(crate) extra_latency: [Duration; MAX_SERVERS],
    /// Arrival time of the most recently sent frame that was not lost.
    pub(crate) latest_due: Time,
    /// Arrival time and latency of each frame that took longer than [`Network::SLOW`].
    pub(crate) slow_frames: Vec<(Time, Duration)>,
    /// The number of connection attempts so far.
    pub(crate) dials: u64,
    /// A scenario controls the links, so the end of an earlier partition must not heal them.
    pub(crate) is_partition_lasting: bool,
    streams: Vec<Option<Box<Stream>>>,
    blocked: Masks,
    by_place: BTreeMap<(usize, ConnectionId), (usize, usize)>,
}

impl Network {
    /// The usual upper bound on frame latency.
    pub(crate) const SLOW: Duration = Duration::from_millis(110);

    /// A network without streams.
    pub(crate) fn new(profile: NetworkProfile) -> Self {
        Self { profile, ..Self::default() }
    }

    /// Returns how many bytes sent on a connection the kernel has not accepted yet because the link is slow.
    pub(crate) fn untaken_bytes(&self, server: usize, connection: ConnectionId, now: Time) -> usize {
        let Some(rate) = self.bytes_per_second else { return 0 };
        let Some(&(number, end)) = self.by_place.get(&(server, connection)) else { return 0 };
        let Some(stream) = &self.streams[number] else { return 0 };
        let nanos = u64::try_from(stream.directions[end].free_at.since(now).as_nanos()).unwrap_or(u64::MAX);
        let waiting = u128::from(nanos) * u128::from(rate) / 1_000_000_000;
        usize::try_from(waiting).unwrap_or(usize::MAX).saturating_sub(SYSTEM_BYTES)
    }

    /// Whether the link from `from` to `to` is blocked.
    pub(crate) fn is_blocked(&self, from: usize, to: usize) -> bool {
        blocks(self.blocked, from, to)
    }

    /// Which links are blocked.
    pub(crate) fn masks(&self) -> Masks {
        self.blocked
    }

    /// Sets which links are blocked, and schedules delivery of the data held by links that are now unblocked.
    pub(crate) fn block(&mut self, masks: Masks, queue: &mut Queue<impl From<StreamEvent>>, rng: &mut Rng) {
        self.blocked = masks;
        for number in 0..self.streams.len() {
            let Some(stream) = &mut self.streams[number] else { continue };
            for end in 0..2 {
                if blocks(masks, stream.ends[end].server, stream.ends[1 - end].server) {
                    continue;
                }
                for parcel in std::mem::take(&mut stream.directions[end].held) {
                    let at = delivery_time(&mut stream.directions[end], false, &self.profile, queue.now(), rng);
                    queue.at(at, StreamEvent::Deliver { stream: number, end, parcel }.into());
                }
            }
        }
    }

    /// Opens a stream between two processes. Both ends are connected immediately.
    pub(crate) fn connect(&mut self, dialer: Place, acceptor: Place) -> usize {
        let number = self.streams.len();
        self.by_place.insert((dialer.server, dialer.connection), (number, 0));
        self.by_place.insert((acceptor.server, acceptor.connection), (number, 1));
        self.streams.push(Some(Box::new(Stream {
            ends: [dialer, acceptor],
            is_open: [true, true],
            directions: Default::default(),
        })));
        number
    }

    /// The server at the other end of a connection.
    pub(crate) fn peer(&self, server: usize, connection: ConnectionId) -> Option<usize> {
        let &(number, end) = self.by_place.get(&(server, connection))?;
        self.streams[number].as_ref().map(|stream| stream.ends[1 - end].server)
    }

    /// Returns the accepting end of a connection that `from` opened to `to`.
    pub(crate) fn dialed(&self, from: usize, to: usize) -> Option<Place> {
        let of = self.by_place.range((from, ConnectionId(0))..=(from, ConnectionId(u64::MAX)));
        let streams =
            of.filter(|(_, (_, end))| *end == 0).filter_map(|(_, &(number, _))| self.streams[number].as_ref());
        streams
            .filter(|stream| stream.is_open == [true; 2])
            .map(|stream| stream.ends[1])
            .find(|place| place.server == to)
    }

    /// The server at which an event happens.
    pub(crate) fn receiver(&self, event: StreamEvent) -> Option<usize> {
        let (stream, end) = match event {
            StreamEvent::Deliver { stream, end, .. } | StreamEvent::DeliverRest { stream, end } => (stream, 1 - end),
            StreamEvent::Break { stream, end } => (stream, end),
        };
        self.streams[stream].as_ref().map(|stream| stream.ends[end].server)
    }

    /// Processes an event. Returns the resulting arrivals and their destinations.
    pub(crate) fn happen(
        &mut self,
        event: StreamEvent,
        queue: &mut Queue<impl From<StreamEvent>>,
        rng: &mut Rng,
    ) -> Vec<(Place, Arrival)> {
        match event {
            StreamEvent::Deliver { stream, end, parcel } => {
                self.deliver(stream, end, parcel, queue, rng).into_iter().collect()
            }
            StreamEvent::DeliverRest { stream, end } => self.rest(stream, end, queue, rng).into_iter().collect(),
            StreamEvent::Break { stream, end } => self.broken(stream, end, rng),
        }
    }

    /// The open streams, from which one can be chosen to break.
    pub(crate) fn open_streams(&self) -> Vec<usize> {
        let is_open = |stream: &Option<Box<Stream>>| stream.as_ref().is_some_and(|stream| stream.is_open != [false; 2]);
        (0..self.streams.len()).filter(|&number| is_open(&self.streams[number])).collect()
    }

    /// Sends one frame.
    pub(crate) fn send(
        &mut self,
        server: usize,
        connection: ConnectionId,
        bytes: Bytes,
        is_raft: bool,
        queue: &mut Queue<impl From<StreamEvent>>,
        rng: &mut Rng,
    ) -> Sending {
        let Some(&(number, end)) = self.by_place.get(&(server, connection)) else { return Sending::Lost };
        let Some(stream) = &mut self.streams[number] else { return Sending::Lost };
        if !stream.is_open[1 - end] {
            return Sending::Lost;
        }

        let to = stream.ends[1 - end].server;
        let is_blocked = blocks(self.blocked, server, to);
        let chance = |permille: u32, rng: &mut Rng| permille > 0 && rng.u32(..1000) < permille;
        if is_raft && (chance(self.profile.loss_permille, rng) || (is_blocked && rng.u8(..4) != 0)) {
            return Sending::Lost;
        }

        let is_late = is_raft && chance(self.profile.late_permille, rng);
        let is_doubled = is_raft && chance(self.profile.double_permille, rng);
        let direction = &mut stream.directions[end];
        let extra_latency = self.extra_latency[server].max(self.extra_latency[to]);
        let sent_at = direction.carry(queue.now(), bytes.len(), self.bytes_per_second) + extra_latency;
        for copy in 0..1 + usize::from(is_doubled) {
            let parcel = direction.next_number;
            direction.next_number += 1;
            direction.parcels.push_back(Parcel { number: parcel, bytes: bytes.clone(), is_raft, sent_at: queue.now() });
            let at = delivery_time(direction, is_late || copy > 0, &self.profile, sent_at, rng);
            self.latest_due = at;
            queue.at(at, StreamEvent::Deliver { stream: number, end, parcel }.into());
        }

        match (is_doubled, is_late) {
            (true, _) => Sending::Doubled,
            (_, true) => Sending::Late,
            _ => Sending::InFlight,
        }
    }

    /// Delivers a parcel. If it is fragmented, returns the first fragment; [`Network::rest`] delivers the others.
    fn deliver(
        &mut self,
        number: usize,
        end: usize,
        parcel: u64,
        queue: &mut Queue<impl From<StreamEvent>>,
        rng: &mut Rng,
    ) -> Option<(Place, Arrival)> {
        let stream = self.streams[number].as_mut()?;
        let to = stream.ends[1 - end];
        let is_blocked = blocks(self.blocked, stream.ends[end].server, to.server);
        let direction = &mut stream.directions[end];
        let at = direction.parcels.iter().position(|waiting| waiting.number == parcel)?;

        if is_blocked {
            if direction.parcels[at].is_raft && rng.bool() {
                direction.parcels.remove(at);
            } else {
                direction.held.push_back(parcel);
            }
            return None;
        }

        let at = direction.in_order(at);
        let Parcel { bytes, sent_at, .. } = direction.parcels.remove(at)?;
        let latency = queue.now().since(sent_at);
        if latency > Self::SLOW {
            self.slow_frames.push((queue.now(), latency));
        }
        if !stream.is_open[1 - end] {
            return None;
        }

        let is_chopped = self.profile.chop_permille > 0 && rng.u32(..1000) < self.profile.chop_permille;
        if direction.rest.is_empty() && !is_chopped {
            return Some((to, Arrival::Bytes(bytes)));
        }

        let had_rest = !direction.rest.is_empty();
        direction.rest.extend_from_slice(&bytes);
        if had_rest {
            return None;
        }
        let now = direction.rest.split_to(rng.usize(..=direction.rest.len()));
        let delay = Duration::from_nanos(rng.u64(..200_000));
        queue.after(delay, StreamEvent::DeliverRest { stream: number, end }.into());
        (!now.is_empty()).then(|| (to, Arrival::Bytes(now.freeze())))
    }

    /// Delivers the next part of a fragmented parcel.
    fn rest(
        &mut self,
        number: usize,
        end: usize,
        queue: &mut Queue<impl From<StreamEvent>>,
        rng: &mut Rng,
    ) -> Option<(Place, Arrival)> {
        let stream = self.streams[number].as_mut()?;
        let direction = &mut stream.directions[end];
        if direction.rest.is_empty() || !stream.is_open[1 - end] {
            return None;
        }

        let length = if rng.bool() { direction.rest.len() } else { rng.usize(1..=direction.rest.len()) };
        let bytes = direction.rest.split_to(length).freeze();
        if !direction.rest.is_empty() {
            let delay = Duration::from_nanos(rng.u64(..200_000));
            queue.after(delay, StreamEvent::DeliverRest { stream: number, end }.into());
        }
        Some((stream.ends[1 - end], Arrival::Bytes(bytes)))
    }

    /// Closes one end, which receives nothing more. The other end sees the close after all in-flight data.
    pub(crate) fn close(
        &mut self,
        server: usize,
        connection: ConnectionId,
        queue: &mut Queue<impl From<StreamEvent>>,
        rng: &mut Rng,
    ) {
        let Some((number, end)) = self.by_place.remove(&(server, connection)) else { return };
        let Some(stream) = &mut self.streams[number] else { return };
        stream.is_open[end] = false;
        stream.directions[1 - end].parcels.clear();
        let at = stream.directions[end].last_at.max(queue.now()) + random_latency(&self.profile, rng);
        queue.at(at, StreamEvent::Break { stream: number, end: 1 - end }.into());
    }

    /// Closes all connections of a terminated process. Its peers usually notice quickly, but only after a delay if
    /// `is_silent`.
    pub(crate) fn process_ends(
        &mut self,
        server: usize,
        is_silent: bool,
        queue: &mut Queue<impl From<StreamEvent>>,
        rng: &mut Rng,
    ) {
        let own = (server, ConnectionId(0))..=(server, ConnectionId(u64::MAX));
        for (place, (number, end)) in
            Vec::from_iter(self.by_place.range(own).map(|(place, stream_end)| (*place, *stream_end)))
        {
            self.by_place.remove(&place);
            let Some(stream) = &mut self.streams[number] else { continue };
            stream.is_open[end] = false;
            stream.directions[1 - end].parcels.clear();
            let delay = if is_silent || rng.u8(..8) == 0 {
                Duration::from_micros(rng.u64(..3_000_000))
            } else {
                random_latency(&self.profile, rng)
            };
            queue.after(delay, StreamEvent::Break { stream: number, end: 1 - end }.into());
        }
    }

    /// Breaks a stream. The two ends detect the break independently.
    pub(crate) fn break_stream(&mut self, number: usize, queue: &mut Queue<impl From<StreamEvent>>, rng: &mut Rng) {
        let long = Duration::from_micros(rng.u64(..2_000_000));
        let late_end = rng.usize(..4);
        for end in 0..2 {
            let delay = if end == late_end { long } else { random_latency(&self.profile, rng) };
            queue.after(delay, StreamEvent::Break { stream: number, end }.into());
        }
    }

    /// Notifies one end that its stream broke. It receives a prefix of the in-flight data, followed by the close.
    fn broken(&mut self, number: usize, end: usize, rng: &mut Rng) -> Vec<(Place, Arrival)> {
        let Some(stream) = &mut self.streams[number] else { return Vec::new() };
        let mut arrivals = Vec::new();
        let place = stream.ends[end];

        if std::mem::take(&mut stream.is_open[end]) {
            let direction = &mut stream.directions[1 - end];
            let mut bytes = std::mem::take(&mut direction.rest);
            if let Some(parcel) = direction.parcels.pop_front() {
                bytes.extend_from_slice(&parcel.bytes);
            }
            bytes.truncate(rng.usize(..=bytes.len()));
            if !bytes.is_empty() {
                arrivals.push((place, Arrival::Bytes(bytes.freeze())));
            }
            direction.parcels.clear();
            arrivals.push((place, Arrival::Closed));
            self.by_place.remove(&(place.server, place.connection));
        }

        if stream.is_open == [false; 2] {
            self.streams[number] = None;
        }
        arrivals
    }

    /// The time by which all in-flight data will have arrived.
    pub(crate) fn last_arrival(&self) -> Time {
        let directions = self.streams.iter().flatten().flat_map(|stream| &stream.directions);
        directions.map(|direction| direction.last_at).max().unwrap_or_default()
    }

    /// Returns a random latency for a network event other than a frame.
    pub(crate) fn latency(&self, rng: &mut Rng) -> Duration {
        random_latency(&self.profile, rng)
    }
}

fn random_latency(profile: &NetworkProfile, rng: &mut Rng) -> Duration {
    let nanos = u64::try_from(profile.latency.as_nanos()).unwrap_or(u64::MAX);
    let times = if rng.u32(..1000) < profile.slow_permille { rng.u64(1..=100) } else { 1 };
    Duration::from_nanos((nanos / 2 + rng.u64(..=nanos)) * times)
}

fn delivery_time(
    direction: &mut Direction,
    is_overtaken: bool,
    profile: &NetworkProfile,
    now: Time,
    rng: &mut Rng,
) -> Time {
    if is_overtaken {
        return now + random_latency(profile, rng) * rng.u32(1..30);
    }
    direction.last_at = direction.last_at.max(now + random_latency(profile, rng));
    direction.last_at
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    const DIALED: ConnectionId = ConnectionId(2);
    const BLOCKED: Masks = [2, 0, 0, 0, 0, 0, 0, 0];

    fn lossless() -> NetworkProfile {
        NetworkProfile { latency: Duration::from_micros(100), slow_permille: 10, ..NetworkProfile::default() }
    }

    /// Frames of ten equal bytes, one for each number.
    fn frames(numbers: Range<u8>) -> Vec<u8> {
        numbers.flat_map(|byte| [byte; 10]).collect()
    }

    /// A stream from server 0 to server 1.
    struct Link {
        network: Network,
        queue: Queue<StreamEvent>,
        rng: Rng,
    }

    impl Link {
        fn new(seed: u64, profile: NetworkProfile) -> Self {
            let mut network = Network::new(profile);
            let place = |server, connection| Place { server, epoch: 1, connection };
            network.connect(place(0, DIALED), place(1, ConnectionId(1)));
            Self { network, queue: Queue::new(), rng: Rng::with_seed(seed) }
        }

        fn block(&mut self, masks: Masks) {
            self.network.block(masks, &mut self.queue, &mut self.rng);
        }

        fn send(&mut self, numbers: Range<u8>, is_raft: bool) {
            for byte in numbers {
                self.network.send(0, DIALED, vec![byte; 10].into(), is_raft, &mut self.queue, &mut self.rng);
            }
        }

        /// Returns the bytes and the number of close notifications that server 1 receives.
        fn run(&mut self) -> (Vec<u8>, usize) {
            let (mut received, mut closes) = (Vec::new(), 0);
            while let Some(event) = self.queue.pop() {
                let arrivals = self.network.happen(event, &mut self.queue, &mut self.rng);
                for (place, arrival) in arrivals.into_iter().filter(|(place, _)| place.server == 1) {
                    assert_eq!(place.connection, ConnectionId(1));
                    match arrival {
                        Arrival::Bytes(bytes) => received.extend_from_slice(&bytes),
                        Arrival::Closed => closes += 1,
                    }
                }
            }
            (received, closes)
        }
    }

    #[test]
    fn a_stream_preserves_order_when_fragmented_or_blocked() {
        for seed in 0..100 {
            let mut link = Link::new(seed, NetworkProfile { chop_permille: 500, ..lossless() });
            if seed % 2 == 0 {
                link.block(BLOCKED);
            }
            link.send(0..50, false);
            let early = link.run().0;
            assert_eq!(early.is_empty(), seed % 2 == 0);
            link.block([0; MAX_SERVERS]);
            assert_eq!([early, link.run().0].concat(), frames(0..50));
            link.network.close(0, DIALED, &mut link.queue, &mut link.rng);
            assert_eq!(link.run().1, 1);
        }
    }

    #[test]
    fn held_frames_arrive_before_frames_sent_later() {
        for seed in 0..100 {
            let mut link = Link::new(seed, lossless());
            link.block(BLOCKED);
            link.send(0..25, false);
            assert!(link.run().0.is_empty());
            link.send(25..50, false);
            link.block([0; MAX_SERVERS]);
            assert_eq!(link.run().0, frames(0..50));
            link.network.close(0, DIALED, &mut link.queue, &mut link.rng);
        }
    }

    #[test]
    fn raft_messages_are_lost_duplicated_and_reordered_whole() {
        let profile = NetworkProfile { loss_permille: 200, double_permille: 200, late_permille: 200, ..lossless() };
        let mut link = Link::new(1, NetworkProfile { chop_permille: 300, ..profile });
        link.send(0..200, true);
        let (received, _) = link.run();
        let frames: Vec<u8> = received.chunks(10).map(|frame| frame[0]).collect();
        assert!(received.chunks(10).all(|frame| frame.iter().all(|&byte| byte == frame[0])));
        assert!((0..200).any(|byte| !frames.contains(&byte)));
        assert!((0..200).any(|byte| frames.iter().filter(|&&frame| frame == byte).count() == 2));
        assert!(!frames.is_sorted());
    }

    #[test]
    fn a_broken_stream_delivers_a_prefix_and_then_closes() {
        for seed in 0..100 {
            let mut link = Link::new(seed, lossless());
            link.send(0..20, false);
            link.network.break_stream(0, &mut link.queue, &mut link.rng);
            let (received, closes) = link.run();
            assert!(frames(0..20).starts_with(&received));
            assert_eq!(closes, 1);
            assert_eq!(link.network.peer(0, DIALED), None);
        }
    }
}
