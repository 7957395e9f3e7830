//! The connections to and from peers: which peers to dial, and when.
//!
//! Every server dials every peer, and sends only on connections that it dialled. On connections that it accepted it
//! only listens. So each pair of servers has two connections for messages, and one more for each snapshot.
//!
//! This folder knows no groups. What a peer says of a group goes back to the endpoint, which finds the group.

mod capacity;
mod failure_detector;
mod handshake;
pub(super) mod identity;
mod liveness;
mod messages;
mod newcomers;
mod unknown_peers;
pub(super) mod validation;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use self::capacity::Queue;
use self::identity::Identities;
use self::liveness::{Liveness, Statements};
use self::unknown_peers::UNKNOWN_PEERS_PAUSE;
use super::event::{ConnectionId, Effect};
use super::host_events::EventLimit;
use super::settings::Settings;
use crate::raft::Directory;
use crate::transport::{Backoff, Connection, ConnectionEvent, ConnectionLimits, Local, Peer, Purpose};
use crate::types::{GroupId, Identity, Incarnation, Lineage, ServerId, Subject, Time, Version, VersionRange};

pub(super) use self::capacity::Served;
pub(super) use self::handshake::Established;

/// How long before [`Peers::deadline`] a server that is awake anyway looks at its connections. It is longer than the usual
/// time between two heartbeats, so an idle server never wakes up for this look alone.
const EARLY_LOOK: Duration = Duration::from_millis(250);

/// What this server knows of one peer.
#[derive(Debug)]
struct Link {
    /// The address at which it is dialled. `None`: only a contact led to it.
    address: Option<String>,
    backoff: Backoff,
    /// The latest connection for messages that this server dialled, unless it is closed.
    dialled: Option<ConnectionId>,
    /// A group names the peer, or the peer is connected to this server. Otherwise it is not dialled.
    is_wanted: bool,
    /// A new connection that tells whether the peer's process died, and the incarnation that the peer had.
    check: Option<(ConnectionId, Incarnation)>,
    /// Its system refused the last dial that has ended, and no handshake was done since.
    is_refusing: bool,
}

impl Link {
    fn new(seed: u64) -> Self {
        Self {
            address: None,
            backoff: Backoff::new(Backoff::SHORTEST, Backoff::LONGEST, seed),
            dialled: None,
            is_wanted: true,
            check: None,
            is_refusing: false,
        }
    }

    /// No connection is open, and none is being opened.
    fn is_to_dial(&self) -> bool {
        self.is_wanted && self.address.is_some() && self.dialled.is_none() && self.check.is_none()
    }
}

/// An address of some member of a group that this server is to join. Only the handshake tells which server answers there: a
/// name may lead to several, and to this one.
#[derive(Debug)]
struct Contact {
    address: String,
    backoff: Backoff,
    /// The connection to this address, until it ends.
    dialled: Option<ConnectionId>,
    /// The server that answered last.
    leads_to: Option<ServerId>,
}

/// One connection to or from a peer.
#[derive(Default)]
struct Stream {
    /// `None` until the connection that was dialled is open.
    connection: Option<Connection>,
    /// Which peer this server dialled (`None`: a contact), and why. `None` if it accepted the connection.
    dialled: Option<(Option<ServerId>, Purpose)>,
    /// It was accepted with a certificate of this subject, or with none, and nothing has come on it.
    silent: Option<Option<Subject>>,
    /// When a dial that has no result times out.
    dial_deadline: Time,
    /// When the connection that was dialled was open.
    dialled_at: Option<Time>,
    /// The address of this server that the handshake named.
    said_address: String,
    /// The lineages of groups that the peer named on it.
    lineages: BTreeMap<GroupId, Lineage>,
    /// The versions of state machines that the peer announced on it, and its `version_limit`.
    versions: BTreeMap<GroupId, (VersionRange, Option<Version>)>,
    /// Groups whose entries wait for capacity on it.
    queue: Queue,
    /// The length of proposals that were forwarded on it and have no answer.
    forwarded_bytes: usize,
    /// Groups with proposals to forward on it. The first one is next.
    forwards: VecDeque<GroupId>,
    /// When the handshake was done, or the last message of the peer reached a group.
    useful_at: Time,
    /// The peer dialled it for messages, the handshake is done, and no message has come yet.
    awaits_first_message: bool,
    /// A message of the peer has reached a group.
    is_heard: bool,
    /// When a part of a long message last counted as a sign of life.
    part_at: Time,
    statements: Statements,
    /// From the latest heartbeat on it that was answered, to the answer.
    round_trip: Option<Duration>,
    /// Since when a question about a newcomer on it has no answer, and for how long the peer may be silent.
    question: Option<(Time, Duration)>,
}

impl Stream {
    /// The peer, once its handshake is done.
    fn peer(&self) -> Option<&Peer> {
        self.connection.as_ref()?.peer()
    }
}

/// What the end of a connection means for groups.
#[derive(Debug, Default)]
pub(super) struct Ended {
    /// The process of this peer is dead.
    pub(super) dead: Option<ServerId>,
    /// This peer no longer sends to this server. Its process may be dead.
    pub(super) silent: Option<(ServerId, Incarnation)>,
}

/// All peers and connections of a server.
pub(super) struct Peers {
    own: ServerId,
    pub(super) identities: Identities,
    limits: ConnectionLimits,
    /// Addresses that the operator set in place of those in the log.
    addresses: BTreeMap<ServerId, String>,
    links: BTreeMap<ServerId, Link>,
    streams: BTreeMap<ConnectionId, Stream>,
    contacts: Vec<Contact>,
    /// The servers that groups name.
    named: BTreeSet<ServerId>,
    /// This server waits to join a group, and any server may be a member.
    is_joining: bool,
    pub(super) host_events: EventLimit,
    /// How many connections this server dialled.
    dials: u64,
    /// How many requests it has forwarded to leaders.
    pub(super) forwards: u64,
    /// No server that no group names is dialled before this time.
    next_unknown_peer_at: Time,
    /// The set of peers to dial may have changed.
    is_outdated: bool,
    /// A handshake was done, a connection ended, or proposals can be forwarded again since [`Peers::take_changed`].
    have_changed: bool,
    /// Proposals for a leader wait for capacity on their connection.
    do_forwards_wait: bool,
    /// The shortest handshake since the server started: two round trips, and the time that the peer took.
    shortest_handshake: Option<Duration>,
    /// No connection is late before this time.
    none_late_before: Time,
    /// When [`Peers::late`] last went through all connections.
    looked_at: Time,
    /// When the next peer is to be dialled; `None` if that must be found out again.
    next_dial_at: Cell<Option<Time>>,
    /// Connections that may have a frame to send.
    to_send: Vec<ConnectionId>,
    /// Peers whose capacity was used in this iteration, and those for which groups wait.
    to_count: BTreeSet<ServerId>,
    /// `None` until this server sends heartbeats of its own.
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
            host_events: EventLimit::default(),
            dials: 0,
            forwards: 0,
            next_unknown_peer_at: Time(0),
            is_outdated: false,
            have_changed: false,
            do_forwards_wait: false,
            shortest_handshake: None,
            none_late_before: Time(0),
            looked_at: Time(0),
            next_dial_at: Cell::new(None),
            to_send: Vec::new(),
            to_count: BTreeSet::new(),
            liveness: None,
        }
    }

    /// Takes other settings.
    pub(super) fn configure(&mut self, settings: &Settings) {
        self.limits.connection_bytes = settings.connection_bytes;
        let connections = self.streams.values_mut().filter_map(|stream| stream.connection.as_mut());
        connections.for_each(|connection| connection.set_limit(settings.connection_bytes));
        self.have_changed = true;
        self.restart_heartbeats();
    }

    // ---- what is known ----

    /// The address at which a peer is dialled.
    pub(super) fn address_of(&self, id: ServerId) -> Option<String> {
        self.links.get(&id)?.address.clone()
    }

    /// All peers that this server has heard of.
    pub(super) fn ids(&self) -> Vec<ServerId> {
        self.links.keys().copied().collect()
    }

    /// The peers to which messages can go now.
    pub(super) fn connected(&self) -> impl Iterator<Item = ServerId> + '_ {
        self.links.keys().copied().filter(|&id| self.peer(id).is_some())
    }

    /// The peer at the connection for messages that this server dialled to `id`, once the handshake is done.
    pub(super) fn peer(&self, id: ServerId) -> Option<&Peer> {
        self.dialled_to(id)?.peer()
    }

    /// The peer at this connection, once the handshake is done.
    pub(super) fn peer_at(&self, connection: ConnectionId) -> Option<&Peer> {
        self.streams.get(&connection)?.peer()
    }

    /// Whether a connection is open, or being opened.
    pub(super) fn is_open(&self, connection: ConnectionId) -> bool {
        self.streams.contains_key(&connection)
    }

    fn dialled_to(&self, id: ServerId) -> Option<&Stream> {
        self.streams.get(&self.links.get(&id)?.dialled?)
    }

    fn dialled_to_mut(&mut self, id: ServerId) -> Option<&mut Stream> {
        self.streams.get_mut(&self.links.get(&id)?.dialled?)
    }

    /// What is known of a peer, to change it.
    fn link_mut(&mut self, id: ServerId) -> Option<&mut Link> {
        self.next_dial_at.set(None);
        self.links.get_mut(&id)
    }

    /// The address that this server dials on a connection, if it does not know whose it is. To change it.
    fn contact_at(&mut self, id: ConnectionId) -> Option<&mut Contact> {
        self.next_dial_at.set(None);
        self.contacts.iter_mut().find(|contact| contact.dialled == Some(id))
    }

    /// A connection, to change it. What it then has to send goes out at the end of the iteration.
    fn connection_mut(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        let connection = self.streams.get_mut(&id)?.connection.as_mut()?;
        if self.to_send.last() != Some(&id) {
            self.to_send.push(id);
        }
        Some(connection)
    }

    /// A measured round trip between this server and a peer.
    pub(super) fn round_trip(&self) -> Duration {
        self.shortest_handshake.unwrap_or_default() / 2
    }

    /// The most bytes queued for one connection, and the bytes queued for all.
    pub(super) fn pending_bytes(&self) -> (usize, usize) {
        let connections = || self.streams.values().filter_map(|stream| stream.connection.as_ref());
        let each = || connections().map(Connection::pending_bytes);
        (each().max().unwrap_or(0), each().sum())
    }

    /// Whether handshakes were done or connections ended since the last call.
    pub(super) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.have_changed)
    }

    /// When [`Peers::tick`] must be called next.
    pub(super) fn deadline(&self) -> Time {
        let streams = if self.streams.is_empty() { Time::NEVER } else { self.none_late_before };
        self.next_dial_at().min(streams).min(self.liveness_deadline())
    }

    /// When the next peer is to be dialled. Any peer can name new peers, so this is computed only when it may have changed.
    fn next_dial_at(&self) -> Time {
        if let Some(known) = self.next_dial_at.get() {
            return known;
        }
        let links = self.links.iter().filter(|(_, link)| link.is_to_dial()).map(|(id, link)| self.dial_at(*id, link));
        let contacts = self.contacts.iter().filter(|contact| self.is_needed(contact));
        let contacts = contacts.map(|contact| contact.backoff.deadline());
        let next = links.chain(contacts).fold(Time::NEVER, Time::min);
        self.next_dial_at.set(Some(next));
        next
    }

    /// Whether a contact is to be dialled: it has no connection, and the server that answered there last cannot be reached in
    /// another way. A server always reaches itself.
    fn is_needed(&self, contact: &Contact) -> bool {
        let has_other_way = |link: &Link| link.dialled.is_some() || link.address.is_some();
        let is_reached = |id| id == self.own || self.links.get(&id).is_some_and(has_other_way);
        contact.dialled.is_none() && !contact.leads_to.is_some_and(is_reached)
    }

    /// When a peer without a connection may be dialled.
    fn dial_at(&self, id: ServerId, link: &Link) -> Time {
        let earliest = if self.may_be_member(id) { Time(0) } else { self.next_unknown_peer_at };
        link.backoff.deadline().max(earliest)
    }

    // ---- which peers to dial ----

    /// Learns the address of a peer. `seed` randomizes the delays between its dials.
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
            if let Some(dialled) = link.dialled.filter(|_| !is_connected) {
                self.close(dialled, effects);
            }
        }
    }

    /// Dials a peer without the delay that earlier failures earned.
    pub(super) fn dial_soon(&mut self, id: ServerId) {
        if let Some(link) = self.link_mut(id) {
            link.backoff.succeeded();
        }
    }

    /// Learns an address of some member of a group that this server is to join.
    pub(super) fn know_contact(&mut self, address: String, seed: u64) {
        if !self.contacts.iter().any(|contact| contact.address == address) {
            let backoff = Backoff::new(Backoff::SHORTEST, Backoff::LONGEST, seed);
            self.next_dial_at.set(None);
            self.contacts.push(Contact { address, backoff, dialled: None, leads_to: None });
        }
    }

    /// The set of peers to dial may have changed.
    pub(super) fn choose_again(&mut self) {
        self.is_outdated = true;
    }

    /// Whether the set of peers to dial may have changed since the last call: then [`Peers::choose`] must follow.
    pub(super) fn take_outdated(&mut self) -> bool {
        std::mem::take(&mut self.is_outdated)
    }

    /// Chooses the peers to dial: those that groups want, and those that are connected to this server, since they may
    /// need an answer. A server that joins a group dials every peer that it knows. `address` is where peers dial this
    /// server.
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
        // Connections of servers that no group names any more end sooner.
        self.none_late_before = Time(0);
        let accepted = self.streams.values().filter(|stream| stream.dialled.is_none());
        wanted.extend(accepted.filter_map(|stream| Some(stream.peer()?.id)));
        for (id, link) in &mut self.links {
            link.is_wanted = is_joining || wanted.contains(id);
        }
        if !is_joining {
            // The configuration names the members and their addresses.
            let dialled: Vec<_> = self.contacts.drain(..).filter_map(|contact| contact.dialled).collect();
            let unanswered = dialled.into_iter().filter(|&id| self.peer_at(id).is_none()).collect::<Vec<_>>();
            unanswered.into_iter().for_each(|id| self.close(id, effects));
        }
        // Any peer can name new servers and addresses without end.
        self.links.retain(|_, link| link.is_wanted || link.dialled.is_some() || link.check.is_some());
        // A peer may not be able to answer before it knows the address of this server. When that changes, dial again
        // and say it.
        let Some(address) = address else { return };
        let is_outdated = |stream: &Stream| {
            let is_for_messages = matches!(stream.dialled, Some((_, Purpose::Messages)));
            is_for_messages && stream.connection.is_some() && stream.said_address != address
        };
        self.close_where(is_outdated, effects);
    }

    /// Dials the peers whose time has come.
    pub(super) fn tick(&mut self, now: Time, effects: &mut Vec<Effect>) {
        if now < self.next_dial_at() {
            return;
        }
        self.next_dial_at.set(None);
        for at in 0..self.contacts.len() {
            let contact = &self.contacts[at];
            if self.is_needed(contact) && contact.backoff.deadline() <= now {
                let address = contact.address.clone();
                self.contacts[at].dialled = Some(self.dial(now, None, address, Purpose::Messages, effects));
            }
        }
        let due: Vec<_> = (self.links.iter())
            .filter(|(id, link)| link.is_to_dial() && self.dial_at(**id, link) <= now)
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
                link.dialled = Some(connection);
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
        self.streams.insert(connection, Stream { dialled: Some((to, purpose)), dial_deadline, ..Stream::default() });
        let is_of_unknown_peer = to.is_some_and(|id| !self.may_be_member(id));
        effects.push(Effect::Dial { connection, address, is_of_unknown_peer });
        connection
    }

    /// A connection that this server dialled is open: begins the handshake.
    pub(super) fn dialled(&mut self, now: Time, id: ConnectionId, local: Local, authenticated: Option<Subject>) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if let Some((to, purpose)) = stream.dialled {
            stream.said_address.clone_from(&local.address);
            let limits = self.limits.clone();
            stream.connection = Some(Connection::dial(local, to, authenticated, purpose, limits, now));
            stream.dialled_at = Some(now);
            self.to_send.push(id);
        }
    }

    /// A peer opened a connection: waits for its handshake.
    pub(super) fn accepted(&mut self, now: Time, id: ConnectionId, local: Local, authenticated: Option<Subject>) {
        let challenge = challenge(local.incarnation, id);
        let connection = Connection::accept(local, authenticated, challenge, self.limits.clone(), now);
        self.streams
            .insert(id, Stream { connection: Some(connection), silent: Some(authenticated), ..Stream::default() });
    }

    /// Takes bytes of a connection.
    pub(super) fn received(&mut self, now: Time, id: ConnectionId, bytes: Bytes) -> Vec<ConnectionEvent> {
        let mut events = Vec::new();
        // Only a handshake asks which directories are connected.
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

    /// The peer of which a part of a long message has arrived on a connection, at most once in `interval`.
    pub(super) fn long_sender(&mut self, now: Time, id: ConnectionId, interval: Duration) -> Option<Peer> {
        let stream = self.streams.get_mut(&id).filter(|stream| now >= stream.part_at + interval)?;
        stream.connection.as_ref().filter(|connection| connection.unfinished_bytes() > 0)?;
        stream.part_at = now;
        stream.peer().cloned()
    }

    /// The data directories that are connected, by server id.
    fn directories(&self) -> BTreeMap<ServerId, Identity> {
        self.streams.values().filter_map(Stream::peer).map(|peer| (peer.id, peer.identity)).collect()
    }

    /// The system took bytes of a connection.
    pub(super) fn sent(&mut self, now: Time, id: ConnectionId, bytes: usize) {
        if let Some(connection) = self.connection_mut(id) {
            connection.sent(bytes, now);
            let has_capacity = connection.capacity_for_entries() > 0;
            self.have_changed |= has_capacity && std::mem::take(&mut self.do_forwards_wait);
        }
    }

    /// Connections whose time for an answer is over.
    pub(super) fn late(&mut self, now: Time) -> Vec<ConnectionId> {
        let is_early = now < self.none_late_before;
        if is_early && (now + EARLY_LOOK < self.none_late_before || now < self.looked_at + EARLY_LOOK) {
            return Vec::new();
        }
        self.looked_at = now;
        let deadlines = self.streams.iter().map(|(&id, stream)| (id, self.deadline_of(stream)));
        // What a connection does from now on has at least this much time.
        let new = now + self.limits.handshake_timeout.min(self.limits.stall_timeout);
        let none_late_before = deadlines.clone().map(|(_, deadline)| deadline).fold(new, Time::min);
        let late = deadlines.filter(|(_, deadline)| now >= *deadline).map(|(id, _)| id).collect();
        self.none_late_before = none_late_before;
        late
    }

    /// The time for an answer is over. Returns what follows, or `None` if the connection was never open: then it is
    /// closed.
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

    /// Sends the last frames of a connection that its handshake or its peer ended, and closes it. Returns whether it
    /// did.
    pub(super) fn close_if_over(&mut self, now: Time, id: ConnectionId, effects: &mut Vec<Effect>) -> bool {
        let connection = self.streams.get_mut(&id).and_then(|stream| stream.connection.as_mut());
        let Some(connection) = connection.filter(|connection| connection.is_closed()) else { return false };
        while let Some(frame) = connection.next_frame(now) {
            effects.push(Effect::Send { connection: id, frame });
        }
        effects.push(Effect::Close { connection: id });
        true
    }

    /// A connection ended, or never opened; `refused` if the peer's system said that no process listens there.
    pub(super) fn closed(&mut self, now: Time, id: ConnectionId, refused: bool) -> Ended {
        let mut ended = Ended::default();
        let Some(stream) = self.streams.remove(&id) else { return ended };
        self.have_changed = true;
        self.check_presence_soon();
        if let Some(contact) = self.contact_at(id) {
            contact.dialled = None;
            contact.backoff.failed(now);
        }
        let peer = stream.peer();
        if let Some((to, Purpose::Messages)) = stream.dialled_peer()
            && let Some(link) = self.link_mut(to)
        {
            if link.dialled == Some(id) {
                link.dialled = None;
                // The wait only limits how often a peer is dialled. A connection that has served for a while is replaced at once.
                link.backoff.failed(peer.and(stream.dialled_at).unwrap_or(now));
            }
            link.is_refusing = refused && peer.is_none();
            let was_check = link.check.take_if(|(check, _)| *check == id).is_some();
            ended.dead = (was_check && refused && peer.is_none()).then_some(to);
        }
        if let Some(peer) = peer.filter(|peer| stream.dialled.is_none() && peer.purpose == Purpose::Messages) {
            ended.silent = Some((peer.id, peer.incarnation));
            self.is_outdated = true;
        }
        ended
    }

    /// Closes a connection from this side. Frames that were given to it are still sent.
    pub(super) fn close(&mut self, id: ConnectionId, effects: &mut Vec<Effect>) {
        let Some(stream) = self.streams.remove(&id) else { return };
        // A dialler that has not named itself is in no list.
        let is_of_peer = stream.dialled.is_some() || stream.peer().is_some();
        self.is_outdated |= is_of_peer;
        self.have_changed |= is_of_peer;
        self.check_presence_soon();
        if let Some(contact) = self.contact_at(id) {
            contact.dialled = None;
        }
        if let Some((to, Purpose::Messages)) = stream.dialled_peer()
            && let Some(link) = self.link_mut(to)
        {
            link.dialled.take_if(|dialled| *dialled == id);
            link.check.take_if(|(check, _)| *check == id);
        }
        effects.push(Effect::Close { connection: id });
    }

    /// Forgets an accepted connection on which nothing has come, because it is that of an operator. It stays open. Returns the
    /// subject of its certificate.
    pub(super) fn release_silent(&mut self, id: ConnectionId) -> Option<Option<Subject>> {
        let authenticated = self.streams.get(&id)?.silent?;
        self.streams.remove(&id);
        Some(authenticated)
    }

    /// Whether the peer dialled this connection.
    pub(super) fn is_accepted(&self, id: ConnectionId) -> bool {
        self.streams.get(&id).is_some_and(|stream| stream.dialled.is_none())
    }

    /// Whether a group names this server, or it is connected.
    pub(super) fn is_known(&self, id: ServerId) -> bool {
        self.named.contains(&id) || self.streams.values().filter_map(Stream::peer).any(|peer| peer.id == id)
    }

    fn close_where(&mut self, is_meant: impl Fn(&Stream) -> bool, effects: &mut Vec<Effect>) {
        let meant = self.streams.iter().filter(|(_, stream)| is_meant(stream));
        let meant: Vec<_> = meant.map(|(&id, _)| id).collect();
        meant.into_iter().for_each(|id| self.close(id, effects));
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

/// The number that a peer must repeat on this connection. The nonce is random for each start of the server, and the
/// server numbers its connections: so no two get the same.
pub(crate) fn challenge(own: Incarnation, connection: ConnectionId) -> u64 {
    own.nonce.wrapping_add(connection.0)
}

impl Stream {
    /// The peer that this server dialled, and why. The handshake tells which peer a contact is.
    fn dialled_peer(&self) -> Option<(ServerId, Purpose)> {
        let (to, purpose) = self.dialled?;
        Some((to.or_else(|| self.peer().map(|peer| peer.id))?, purpose))
    }

    fn deadline(&self) -> Time {
        self.connection.as_ref().map_or(self.dial_deadline, Connection::deadline)
    }
}
