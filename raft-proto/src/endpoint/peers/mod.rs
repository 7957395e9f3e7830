//! Manages peer connections, including which peers to dial and when.
//!
//! Every server dials every peer. It sends only on the connections that it dialed, and only receives on those that it
//! accepted. Each pair of servers therefore has two message connections, plus one for each snapshot transfer.
//!
//! This module does not access groups. It returns group messages to the endpoint, which routes them.

mod capacity;
pub(super) mod deletion_reports;
mod failure_detector;
mod handshake;
pub(super) mod identity;
mod liveness;
mod messages;
mod newcomers;
mod rejections;
mod unknown_peers;
pub(super) mod validation;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use self::capacity::Queue;
use self::identity::Identities;
use self::liveness::{Liveness, Statements};
use self::rejections::Rejection;
use self::unknown_peers::UNKNOWN_PEERS_PAUSE;
use super::event::{ConnectionId, Effect};
use super::event_throttle::EventLimit;
use super::settings::Settings;
use crate::raft::Directory;
use crate::transport::{Backoff, Connection, ConnectionEvent, ConnectionLimits, Local, Peer, Purpose};
use crate::types::{GroupId, Identity, Incarnation, Lineage, ServerId, Subject, Time};

pub(super) use self::capacity::Served;
pub(super) use self::handshake::Established;
pub(super) use self::messages::Announcement;

/// How far ahead of [`Peers::deadline`] a server that is already awake checks its connections. This is longer than the
/// usual heartbeat interval, so an idle server never wakes up just for this check.
const EARLY_SCAN: Duration = Duration::from_millis(250);

/// This server's dialing state for one peer.
#[derive(Debug)]
struct Link {
    /// The address to dial, or `None` if the peer was reached only through a contact.
    address: Option<String>,
    backoff: Backoff,
    /// The latest outbound message connection, unless it has closed.
    dialed: Option<ConnectionId>,
    /// Whether a group lists the peer or the peer is connected to this server. Other peers are not dialed.
    is_wanted: bool,
    /// The connection opened to check whether the peer's process died, and the peer's incarnation before the check.
    check: Option<(ConnectionId, Incarnation)>,
    /// Whether the last completed dial failed with "connection refused" and no handshake has succeeded since.
    is_refusing: bool,
    rejection: Option<Rejection>,
    /// Why the last dial failed, if that is known.
    failure: Option<String>,
}

impl Link {
    fn new(seed: u64) -> Self {
        Self {
            address: None,
            backoff: Backoff::new(Backoff::MIN_DELAY, Backoff::MAX_DELAY, seed),
            dialed: None,
            is_wanted: true,
            check: None,
            is_refusing: false,
            rejection: None,
            failure: None,
        }
    }

    /// Returns whether the peer should be dialed because no connection is open or being opened.
    fn needs_dial(&self) -> bool {
        self.is_wanted && self.address.is_some() && self.dialed.is_none() && self.check.is_none()
    }
}

/// The address of some member of a group that this server is joining. Only the handshake reveals which server is there,
/// because a host name may resolve to several servers, including this one.
#[derive(Debug)]
struct Contact {
    address: String,
    backoff: Backoff,
    /// The connection to this address, until it closes.
    dialed: Option<ConnectionId>,
    /// The server that most recently responded at this address.
    leads_to: Option<ServerId>,
    rejection: Option<Rejection>,
    /// Why the last dial failed, if that is known.
    failure: Option<String>,
}

/// One connection to or from a peer.
#[derive(Default)]
struct Stream {
    /// `None` until an outbound connection has been established.
    connection: Option<Connection>,
    /// For an outbound connection, the dialed peer (`None` for a contact) and the purpose. `None` for an inbound
    /// connection.
    dialed: Option<(Option<ServerId>, Purpose)>,
    /// Set while an inbound connection has not received any bytes. Contains the certificate subject, if any.
    silent: Option<Option<Subject>>,
    /// When a pending dial times out.
    dial_deadline: Time,
    /// When the outbound connection was established.
    dialed_at: Option<Time>,
    /// The address that this server advertised in the handshake.
    advertised_address: String,
    /// The group lineages that the peer has announced on this connection.
    lineages: BTreeMap<GroupId, Lineage>,
    /// The state machine versions and `version_limit` that the peer has announced on this connection.
    versions: BTreeMap<GroupId, Announcement>,
    /// The groups waiting for capacity to send entries.
    queue: Queue,
    /// The size of the forwarded proposals that are awaiting a response, in bytes.
    forwarded_bytes: usize,
    /// The groups with proposals to forward, in the order in which they will be served.
    forwards: VecDeque<GroupId>,
    /// When the handshake completed or a message from the peer last reached a group.
    useful_at: Time,
    /// Whether this is an inbound message connection that has completed its handshake but not yet received a message.
    awaits_first_message: bool,
    /// Whether any message from the peer has reached a group.
    is_heard: bool,
    /// When a partially received large message last counted as proof of liveness.
    part_at: Time,
    statements: Statements,
    /// The round-trip time of the most recently acknowledged heartbeat.
    round_trip: Option<Duration>,
    /// When a still unanswered question about a newcomer was asked, and how long the peer may remain silent.
    question: Option<(Time, Duration)>,
}

impl Stream {
    /// Returns the peer once the handshake has completed.
    fn peer(&self) -> Option<&Peer> {
        self.connection.as_ref()?.peer()
    }
}

/// What a closed connection implies for the groups.
#[derive(Debug, Default)]
pub(super) struct Ended {
    /// A peer whose process is dead.
    pub(super) dead: Option<ServerId>,
    /// A peer that is no longer sending to this server, and whose process may be dead.
    pub(super) silent: Option<(ServerId, Incarnation)>,
}

/// All peers and connections of a server.
pub(super) struct Peers {
    own: ServerId,
    pub(super) identities: Identities,
    limits: ConnectionLimits,
    /// Operator-configured addresses that override those in the log.
    addresses: BTreeMap<ServerId, String>,
    links: BTreeMap<ServerId, Link>,
    streams: BTreeMap<ConnectionId, Stream>,
    contacts: Vec<Contact>,
    /// The servers listed by any group.
    named: BTreeSet<ServerId>,
    /// Whether this server is waiting to join a group, in which case any server could be a member.
    is_joining: bool,
    /// A peer's report that this server's ID belongs to another data directory.
    identity_rejection: Option<String>,
    pub(super) host_events: EventLimit,
    /// The number of connections that this server has dialed.
    dials: u64,
    /// The number of requests that this server has forwarded to leaders.
    pub(super) forwards: u64,
    /// The earliest time for the next dial to a server that is not listed by any group.
    next_unknown_peer_at: Time,
    /// Whether the set of peers to dial may have changed.
    is_outdated: bool,
    /// Whether a handshake completed, a connection closed or forwarding became possible again since the last
    /// [`Peers::take_changed`].
    have_changed: bool,
    /// Whether proposals are waiting for capacity on the connection to their leader.
    do_forwards_wait: bool,
    /// The fastest handshake since the server started, which comprises two round trips and the peer's processing time.
    min_handshake_time: Option<Duration>,
    /// No connection times out before this time.
    none_late_before: Time,
    /// When [`Peers::late`] last scanned all connections.
    scanned_at: Time,
    /// The cached time of the next dial, or `None` if it must be recomputed.
    next_dial_at: Cell<Option<Time>>,
    /// Connections that may have a frame to send.
    to_send: Vec<ConnectionId>,
    /// The peers whose capacity was used in this iteration or that have waiting groups.
    to_count: BTreeSet<ServerId>,
    /// `None` until server-level heartbeats are enabled.
    liveness: Option<Liveness>,
}

impl Peers {
    pub(super) fn new(own: ServerId, identities: Identities, settings: &Settings) -> Self {
        let limits = ConnectionLimits { connection_bytes: settings.connection_bytes, ..ConnectionLimits::default() };
        Self {
            own,
            identities,
            limits,
            addresses: settings.peer_addresses.clone(),
            links: BTreeMap::new(),
            streams: BTreeMap::new(),
            contacts: Vec::new(),
            named: BTreeSet::new(),
            is_joining: true,
            identity_rejection: None,
            host_events: EventLimit::default(),
            dials: 0,
            forwards: 0,
            next_unknown_peer_at: Time(0),
            is_outdated: false,
            have_changed: false,
            do_forwards_wait: false,
            min_handshake_time: None,
            none_late_before: Time(0),
            scanned_at: Time(0),
            next_dial_at: Cell::new(None),
            to_send: Vec::new(),
            to_count: BTreeSet::new(),
            liveness: None,
        }
    }

    /// Applies new settings.
    pub(super) fn configure(&mut self, settings: &Settings) {
        self.limits.connection_bytes = settings.connection_bytes;
        let connections = self.streams.values_mut().filter_map(|stream| stream.connection.as_mut());
        for connection in connections {
            connection.set_limit(settings.connection_bytes);
        }
        self.have_changed = true;
        self.restart_heartbeats();
    }

    // ---- accessors ----

    /// Returns the address at which a peer is dialed.
    pub(super) fn address_of(&self, id: ServerId) -> Option<String> {
        self.links.get(&id)?.address.clone()
    }

    /// Returns the server that last responded at the address of a contact.
    pub(super) fn server_at(&self, address: &str) -> Option<ServerId> {
        self.contacts.iter().find(|contact| contact.address == address)?.leads_to
    }

    /// Returns all known peers.
    pub(super) fn ids(&self) -> Vec<ServerId> {
        self.links.keys().copied().collect()
    }

    /// Returns the peers to which messages can be sent now.
    pub(super) fn connected(&self) -> impl Iterator<Item = ServerId> + '_ {
        self.links.keys().copied().filter(|&id| self.peer(id).is_some())
    }

    /// Returns the peer on the outbound message connection to `id`, once the handshake has completed.
    pub(super) fn peer(&self, id: ServerId) -> Option<&Peer> {
        self.dialed_to(id)?.peer()
    }

    /// Returns the peer on this connection, once the handshake has completed.
    pub(super) fn peer_at(&self, connection: ConnectionId) -> Option<&Peer> {
        self.streams.get(&connection)?.peer()
    }

    /// Like [`Peers::peer_at`], for a caller that goes on to change the connections.
    pub(super) fn shared_peer_at(&self, connection: ConnectionId) -> Option<Arc<Peer>> {
        self.streams.get(&connection)?.connection.as_ref()?.shared_peer()
    }

    /// Returns the server whose address this connection was dialed to, even if another server has responded.
    pub(super) fn dialed_server(&self, connection: ConnectionId) -> Option<ServerId> {
        self.streams.get(&connection)?.dialed?.0
    }

    /// Returns whether a connection is open or being opened.
    pub(super) fn is_open(&self, connection: ConnectionId) -> bool {
        self.streams.contains_key(&connection)
    }

    fn dialed_to(&self, id: ServerId) -> Option<&Stream> {
        self.streams.get(&self.links.get(&id)?.dialed?)
    }

    fn dialed_to_mut(&mut self, id: ServerId) -> Option<&mut Stream> {
        self.streams.get_mut(&self.links.get(&id)?.dialed?)
    }

    /// Returns a peer's link for modification, and invalidates the cached dial time.
    fn link_mut(&mut self, id: ServerId) -> Option<&mut Link> {
        self.next_dial_at.set(None);
        self.links.get_mut(&id)
    }

    /// Returns the contact dialed on this connection for modification, and invalidates the cached dial time.
    fn contact_at(&mut self, id: ConnectionId) -> Option<&mut Contact> {
        self.next_dial_at.set(None);
        self.contacts.iter_mut().find(|contact| contact.dialed == Some(id))
    }

    /// Returns a connection for modification. Any output that results is sent at the end of the iteration.
    fn connection_mut(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        let connection = self.streams.get_mut(&id)?.connection.as_mut()?;
        if self.to_send.last() != Some(&id) {
            self.to_send.push(id);
        }
        Some(connection)
    }

    /// Returns a round-trip time estimate based on the fastest handshake.
    pub(super) fn round_trip(&self) -> Duration {
        self.min_handshake_time.unwrap_or_default() / 2
    }

    /// Returns the largest number of bytes queued on any one connection, and the total across all connections.
    pub(super) fn pending_bytes(&self) -> (usize, usize) {
        let connections = || self.streams.values().filter_map(|stream| stream.connection.as_ref());
        let each = || connections().map(Connection::pending_bytes);
        (each().max().unwrap_or(0), each().sum())
    }

    /// Returns whether any handshake has completed or any connection has closed since the last call.
    pub(super) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.have_changed)
    }

    /// Returns when [`Peers::tick`] must be called next.
    pub(super) fn deadline(&self) -> Time {
        let streams = if self.streams.is_empty() { Time::NEVER } else { self.none_late_before };
        self.next_dial_at().min(streams).min(self.liveness_deadline())
    }

    /// Returns the time of the next dial. The result is cached because any peer can grow the list of known peers.
    fn next_dial_at(&self) -> Time {
        if let Some(known) = self.next_dial_at.get() {
            return known;
        }
        let links = self.links.iter().filter(|(_, link)| link.needs_dial()).map(|(id, link)| self.dial_at(*id, link));
        let contacts = self.contacts.iter().filter(|contact| self.is_needed(contact));
        let contacts = contacts.map(|contact| contact.backoff.deadline());
        let next = links.chain(contacts).fold(Time::NEVER, Time::min);
        self.next_dial_at.set(Some(next));
        next
    }

    /// Returns whether a contact should be dialed, which is the case if it is not connected and the server that last
    /// responded there cannot be reached any other way. This server always counts as reachable.
    fn is_needed(&self, contact: &Contact) -> bool {
        let has_alternative = |link: &Link| link.dialed.is_some() || link.address.is_some();
        let is_reached = |id| id == self.own || self.links.get(&id).is_some_and(has_alternative);
        contact.dialed.is_none() && !contact.leads_to.is_some_and(is_reached)
    }

    /// Returns the earliest time at which a disconnected peer may be dialed.
    fn dial_at(&self, id: ServerId, link: &Link) -> Time {
        let earliest = if self.may_be_member(id) { Time(0) } else { self.next_unknown_peer_at };
        link.backoff.deadline().max(earliest)
    }

    // ---- which peers to dial ----

    /// Records a peer's address. `seed` randomizes the backoff between dials.
    pub(super) fn know(&mut self, id: ServerId, address: &str, seed: u64, effects: &mut Vec<Effect>) {
        self.is_outdated = true;
        self.next_dial_at.set(None);
        let is_connected = self.peer(id).is_some();
        let address = self.addresses.get(&id).map_or(address, String::as_str);
        let link = self.links.entry(id).or_insert_with(|| Link::new(seed));
        if link.address.as_deref() != Some(address) {
            link.address = Some(address.to_owned());
            link.backoff.succeeded();
            // Drop the connection to the old address.
            if let Some(dialed) = link.dialed.filter(|_| !is_connected) {
                self.close(dialed, effects);
            }
        }
    }

    /// Resets a peer's backoff so that it is dialed without delay.
    pub(super) fn dial_soon(&mut self, id: ServerId) {
        if let Some(link) = self.link_mut(id) {
            link.backoff.succeeded();
        }
    }

    /// Records the address of some member of a group that this server is joining.
    pub(super) fn know_contact(&mut self, address: String, seed: u64) {
        if !self.contacts.iter().any(|contact| contact.address == address) {
            let backoff = Backoff::new(Backoff::MIN_DELAY, Backoff::MAX_DELAY, seed);
            self.next_dial_at.set(None);
            self.contacts.push(Contact {
                address,
                backoff,
                dialed: None,
                leads_to: None,
                rejection: None,
                failure: None,
            });
        }
    }

    /// Records that the set of peers to dial may have changed.
    pub(super) fn choose_again(&mut self) {
        self.is_outdated = true;
    }

    /// Returns whether the set of peers to dial may have changed since the last call. If so, the caller must call
    /// [`Peers::choose`].
    pub(super) fn take_outdated(&mut self) -> bool {
        std::mem::take(&mut self.is_outdated)
    }

    /// Chooses the peers to dial: those that groups need, and those that are connected to this server and may need a
    /// response. A server that is joining a group dials every known peer. `address` is the address at which peers reach
    /// this server.
    pub(super) fn choose(
        &mut self,
        mut wanted: BTreeSet<ServerId>,
        is_joining: bool,
        address: Option<&str>,
        effects: &mut Vec<Effect>,
    ) {
        self.named.clone_from(&wanted);
        self.is_joining = is_joining;
        self.next_dial_at.set(None);
        // Connections from servers that are no longer listed by any group time out sooner.
        self.none_late_before = Time(0);

        let accepted = self.streams.values().filter(|stream| stream.dialed.is_none());
        wanted.extend(accepted.filter_map(|stream| Some(stream.peer()?.id)));
        for (id, link) in &mut self.links {
            link.is_wanted = is_joining || wanted.contains(id);
        }

        if !is_joining {
            // Contacts are no longer needed, because the configuration lists the members and their addresses.
            let dialed: Vec<_> = self.contacts.drain(..).filter_map(|contact| contact.dialed).collect();
            let unanswered = dialed.into_iter().filter(|&id| self.peer_at(id).is_none()).collect::<Vec<_>>();
            for id in unanswered {
                self.close(id, effects);
            }
        }

        // Drop unused links, because any peer can introduce an unlimited number of servers and addresses.
        self.links.retain(|_, link| link.is_wanted || link.dialed.is_some() || link.check.is_some());

        // A peer may be unable to respond until it knows this server's address, so reconnect to advertise it whenever
        // it changes.
        let Some(address) = address else { return };
        let is_outdated = |stream: &Stream| {
            let is_for_messages = matches!(stream.dialed, Some((_, Purpose::Messages)));
            is_for_messages && stream.connection.is_some() && stream.advertised_address != address
        };
        self.close_where(is_outdated, effects);
    }

    /// Dials the peers whose backoff has expired.
    pub(super) fn tick(&mut self, now: Time, effects: &mut Vec<Effect>) {
        if now < self.next_dial_at() {
            return;
        }

        self.next_dial_at.set(None);
        for at in 0..self.contacts.len() {
            let contact = &self.contacts[at];
            if self.is_needed(contact) && contact.backoff.deadline() <= now {
                let address = contact.address.clone();
                self.contacts[at].dialed = Some(self.dial(now, None, address, Purpose::Messages, effects));
            }
        }

        let due: Vec<_> = (self.links.iter())
            .filter(|(id, link)| link.needs_dial() && self.dial_at(**id, link) <= now)
            .filter_map(|(&id, link)| Some((id, link.address.clone()?)))
            .collect();
        for (id, address) in due {
            if !self.may_be_member(id) {
                if now < self.next_unknown_peer_at {
                    continue;
                }
                self.next_unknown_peer_at = now + UNKNOWN_PEERS_PAUSE;
            }
            let connection = self.dial(now, Some(id), address, Purpose::Messages, effects);
            if let Some(link) = self.links.get_mut(&id) {
                link.dialed = Some(connection);
            }
        }
    }

    // ---- connections ----

    /// Opens a connection to a peer.
    pub(super) fn dial(
        &mut self,
        now: Time,
        to: Option<ServerId>,
        address: String,
        purpose: Purpose,
        effects: &mut Vec<Effect>,
    ) -> ConnectionId {
        self.dials += 1;
        let connection = ConnectionId(2 * self.dials);
        let dial_deadline = now + self.limits.handshake_timeout;
        self.streams.insert(connection, Stream { dialed: Some((to, purpose)), dial_deadline, ..Stream::default() });
        let is_of_unknown_peer = to.is_some_and(|id| !self.may_be_member(id));
        // The end of a connection that worked counts as the first failure.
        let is_retry = to.and_then(|id| self.links.get(&id)).is_none_or(|link| link.backoff.failures() > 1);
        effects.push(Effect::Dial { connection, address, is_of_unknown_peer, is_retry });
        connection
    }

    /// Starts the handshake on a newly established outbound connection.
    pub(super) fn dialed(&mut self, now: Time, id: ConnectionId, local: Local, authenticated: Option<Subject>) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if let Some((to, purpose)) = stream.dialed {
            stream.advertised_address.clone_from(&local.address);
            let limits = self.limits.clone();
            stream.connection = Some(Connection::dial(local, to, authenticated, purpose, limits, now));
            stream.dialed_at = Some(now);
            self.to_send.push(id);
        }
    }

    /// Registers an inbound connection and waits for its handshake.
    pub(super) fn accepted(&mut self, now: Time, id: ConnectionId, local: Local, authenticated: Option<Subject>) {
        let challenge = challenge(local.incarnation, id);
        let connection = Connection::accept(local, authenticated, challenge, self.limits.clone(), now);
        self.streams
            .insert(id, Stream { connection: Some(connection), silent: Some(authenticated), ..Stream::default() });
    }

    /// Processes bytes received on a connection.
    pub(super) fn received(&mut self, now: Time, id: ConnectionId, bytes: Bytes) -> Vec<ConnectionEvent> {
        let mut events = Vec::new();
        // Only a handshake needs to know which directories are connected.
        let registry = match self.streams.get(&id) {
            Some(stream) if stream.peer().is_none() => {
                let peers =
                    self.streams.values().filter_map(Stream::peer).filter(|peer| peer.purpose == Purpose::Messages);
                self.identities.registry(self.directories(), peers.collect())
            }
            _ => self.identities.registry(BTreeMap::new(), Vec::new()),
        };

        if let Some(Stream { connection: Some(connection), statements, silent, .. }) = self.streams.get_mut(&id) {
            *silent = None;
            statements.heard.set(now);
            connection.receive(bytes, now, &registry, &mut events);
            self.to_send.push(id);
        }
        events
    }

    /// Returns the peer if a large message from it is partially received on this connection, but at most once per
    /// `interval`.
    pub(super) fn long_sender(&mut self, now: Time, id: ConnectionId, interval: Duration) -> Option<Peer> {
        let stream = self.streams.get_mut(&id).filter(|stream| now >= stream.part_at + interval)?;
        stream.connection.as_ref().filter(|connection| connection.unfinished_bytes() > 0)?;
        stream.part_at = now;
        stream.peer().cloned()
    }

    /// Returns the connected data directories, keyed by server ID.
    fn directories(&self) -> BTreeMap<ServerId, Identity> {
        self.streams.values().filter_map(Stream::peer).map(|peer| (peer.id, peer.identity)).collect()
    }

    /// Records that the operating system accepted bytes for sending on a connection.
    pub(super) fn sent(&mut self, now: Time, id: ConnectionId, bytes: usize) {
        if let Some(connection) = self.connection_mut(id) {
            connection.sent(bytes, now);
            let has_capacity = connection.capacity_for_entries() > 0;
            self.have_changed |= has_capacity && std::mem::take(&mut self.do_forwards_wait);
        }
    }

    /// Returns the connections that have timed out.
    pub(super) fn late(&mut self, now: Time) -> Vec<ConnectionId> {
        let is_early = now < self.none_late_before;
        if is_early && (now + EARLY_SCAN < self.none_late_before || now < self.scanned_at + EARLY_SCAN) {
            return Vec::new();
        }
        self.scanned_at = now;
        let deadlines = self.streams.iter().map(|(&id, stream)| (id, self.deadline_of(stream)));
        // Any timeout that starts from now on lasts at least this long.
        let new = now + self.limits.handshake_timeout.min(self.limits.stall_timeout);
        let none_late_before = deadlines.clone().map(|(_, deadline)| deadline).fold(new, Time::min);
        let late = deadlines.filter(|(_, deadline)| now >= *deadline).map(|(id, _)| id).collect();
        self.none_late_before = none_late_before;
        late
    }

    /// Handles a connection timeout and returns the resulting events. Returns `None` if the connection was closed
    /// outright, for example because it was never established.
    pub(super) fn expire(
        &mut self,
        now: Time,
        id: ConnectionId,
        effects: &mut Vec<Effect>,
    ) -> Option<Vec<ConnectionEvent>> {
        let mut events = Vec::new();
        let is_useless = self.streams.get(&id).is_some_and(|stream| stream.deadline() > now);
        match self.streams.get_mut(&id).map(|stream| &mut stream.connection) {
            Some(Some(connection)) if !is_useless => {
                connection.expire(now, &mut events);
                self.to_send.push(id);
            }
            Some(_) => {
                effects.push(Effect::Close { connection: id });
                return None;
            }
            None => {}
        }
        Some(events)
    }

    /// If the handshake or the peer has terminated a connection, sends its remaining frames and closes it. Returns
    /// whether the connection was closed.
    pub(super) fn close_if_over(&mut self, now: Time, id: ConnectionId, effects: &mut Vec<Effect>) -> bool {
        let connection = self.streams.get_mut(&id).and_then(|stream| stream.connection.as_mut());
        let Some(connection) = connection.filter(|connection| connection.is_closed()) else { return false };
        while let Some(frame) = connection.next_frame(now) {
            effects.push(Effect::Send { connection: id, frame });
        }
        effects.push(Effect::Close { connection: id });
        true
    }

    /// Handles a connection that closed or could not be established. `refused` indicates that the peer's operating
    /// system reported that no process is listening.
    pub(super) fn closed(&mut self, now: Time, id: ConnectionId, refused: bool) -> Ended {
        self.forget_earlier_rejection(id);
        let mut ended = Ended::default();
        let Some(stream) = self.streams.remove(&id) else { return ended };
        self.have_changed = true;
        self.check_presence_soon();

        if let Some(contact) = self.contact_at(id) {
            contact.dialed = None;
            contact.backoff.failed(now);
        }

        let peer = stream.peer();
        if let Some((to, Purpose::Messages)) = stream.dialed_peer()
            && let Some(link) = self.link_mut(to)
        {
            if link.dialed == Some(id) {
                link.dialed = None;
                // The backoff only limits the dial rate, so a connection that was open for a while is replaced
                // immediately.
                link.backoff.failed(peer.and(stream.dialed_at).unwrap_or(now));
            }
            link.is_refusing = refused && peer.is_none();
            let was_check = link.check.take_if(|(check, _)| *check == id).is_some();
            ended.dead = (was_check && refused && peer.is_none()).then_some(to);
        }

        if let Some(peer) = peer.filter(|peer| stream.dialed.is_none() && peer.purpose == Purpose::Messages) {
            ended.silent = Some((peer.id, peer.incarnation));
            self.is_outdated = true;
        }
        ended
    }

    /// Closes a connection from this side. Frames that were already passed to the I/O layer are still sent.
    pub(super) fn close(&mut self, id: ConnectionId, effects: &mut Vec<Effect>) {
        let Some(stream) = self.streams.remove(&id) else { return };
        // A dialer that has not identified itself does not appear in any peer list.
        let is_of_peer = stream.dialed.is_some() || stream.peer().is_some();
        self.is_outdated |= is_of_peer;
        self.have_changed |= is_of_peer;
        self.check_presence_soon();

        if let Some(contact) = self.contact_at(id) {
            contact.dialed = None;
        }
        if let Some((to, Purpose::Messages)) = stream.dialed_peer()
            && let Some(link) = self.link_mut(to)
        {
            link.dialed.take_if(|dialed| *dialed == id);
            link.check.take_if(|(check, _)| *check == id);
        }

        effects.push(Effect::Close { connection: id });
    }

    /// Stops tracking an inbound connection that has not received any bytes here, because it belongs to an operator.
    /// The connection stays open. Returns its certificate subject.
    pub(super) fn release_silent(&mut self, id: ConnectionId) -> Option<Option<Subject>> {
        let authenticated = self.streams.get(&id)?.silent?;
        self.streams.remove(&id);
        Some(authenticated)
    }

    /// Returns whether this connection is inbound.
    pub(super) fn is_accepted(&self, id: ConnectionId) -> bool {
        self.streams.get(&id).is_some_and(|stream| stream.dialed.is_none())
    }

    /// Returns whether server `id` is listed by a group or is connected.
    pub(super) fn is_known(&self, id: ServerId) -> bool {
        self.named.contains(&id) || self.streams.values().filter_map(Stream::peer).any(|peer| peer.id == id)
    }

    fn close_where(&mut self, predicate: impl Fn(&Stream) -> bool, effects: &mut Vec<Effect>) {
        let matching = self.streams.iter().filter(|(_, stream)| predicate(stream));
        let ids: Vec<_> = matching.map(|(&id, _)| id).collect();
        for id in ids {
            self.close(id, effects);
        }
    }

    /// Closes every connection.
    pub(super) fn close_all(&mut self, effects: &mut Vec<Effect>) {
        self.close_where(|_| true, effects);
    }
}

impl From<&Peer> for Directory {
    fn from(peer: &Peer) -> Self {
        Self { identity: peer.identity, name: peer.name, is_witness: peer.is_witness }
    }
}

/// Returns the number that a peer must echo on this connection. It is unique because the nonce is random for each
/// server start and each connection has a different ID.
pub(crate) fn challenge(own: Incarnation, connection: ConnectionId) -> u64 {
    own.nonce.wrapping_add(connection.0)
}

impl Stream {
    /// Returns the dialed peer and the connection's purpose. For a contact, the peer is known only after the handshake.
    fn dialed_peer(&self) -> Option<(ServerId, Purpose)> {
        let (to, purpose) = self.dialed?;
        Some((to.or_else(|| self.peer().map(|peer| peer.id))?, purpose))
    }

    fn deadline(&self) -> Time {
        self.connection.as_ref().map_or(self.dial_deadline, Connection::deadline)
    }
}
