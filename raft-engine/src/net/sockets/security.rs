//! Connection authentication: the TLS handshake, its resource limits, and the handling of plaintext connections.
//!
//! An inbound peer is an *unknown peer* until its handshake completes. Unknown peers do not occupy member slots. A
//! flood of them cannot delay heartbeats, because their number, handshake time, memory (rustls buffers at most 64 KiB
//! per handshake) and work per iteration are all limited.

use std::net::SocketAddr;
use std::sync::Arc;

use mio::net::TcpStream;
use raft_proto::endpoint::{About, Event, Topic};
use raft_proto::types::{Restrictions, Subject, Time};

use super::super::tls::{Credentials, Session, Validity};
use super::connection::{Connection, Layer, State, Untried};
use super::handshakes::HANDSHAKE_TIME;
use super::{Sockets, is_refusal};
use crate::net::plaintext::{Admission, Plaintext};

/// Maximum number of unknown peers read per iteration. Each can cost a millisecond if the server has an RSA key. Peers
/// with an incomplete ClientHello do not count, because an iteration for each would cost more than the read itself.
pub(super) const HANDSHAKES_PER_ITERATION: usize = 1;

/// The encryption policy and credentials.
pub(crate) struct Security {
    credentials: Option<Arc<Credentials>>,
    plaintext: Plaintext,
    pub(super) random: fastrand::Rng,
}

impl Security {
    /// `seed` seeds the random choice of which unknown peers to evict.
    pub(crate) fn new(credentials: Option<Arc<Credentials>>, plaintext: Plaintext, seed: u64) -> Self {
        Self { credentials, plaintext, random: fastrand::Rng::with_seed(seed) }
    }

    /// Whether connecting to this address is allowed.
    pub(super) fn allows(&self, address: &SocketAddr) -> bool {
        self.credentials.is_some() || self.plaintext.allows(address)
    }

    /// Explains why connecting to this address is not allowed, if another user listens there.
    pub(super) fn check_listener(&self, address: SocketAddr) -> Result<(), String> {
        if self.credentials.is_some() { Ok(()) } else { self.plaintext.check_listener(address) }
    }

    fn is_migrating(&self) -> bool {
        self.plaintext == Plaintext::Migrate
    }

    /// Starts the handshake on a newly established outbound connection, and returns the connection's next state.
    pub(super) fn dialed(&self, connection: &mut Connection, events: &mut Vec<Event>) -> Result<State, String> {
        if let Some(credentials) = self.credentials.as_ref().filter(|_| !connection.falls_back) {
            connection.layer = Layer::Tls(Box::new(Session::dial(credentials)?));
            // The endpoint enforces its own deadline on outbound connections.
            Ok(State::Securing { until: Time::NEVER })
        } else {
            events.push(Event::Dialed { connection: connection.id, authenticated: None });
            Ok(State::Open)
        }
    }
}

impl Sockets {
    /// Uses these credentials for new connections, and closes existing connections whose peers are no longer trusted.
    pub(crate) fn use_credentials(&mut self, credentials: Arc<Credentials>, events: &mut Vec<Event>) {
        for slot in 0..self.connections.len() {
            let Some(connection) = &self.connections[slot] else { continue };
            let Connection { layer: Layer::Tls(session), state: State::Open, address, .. } = connection else {
                continue;
            };
            if let Err(reason) = session.peer(&credentials) {
                let reason = format!("closed the connection to {address}, which is no longer trusted: {reason}");
                self.report_refusal(connection.about(), reason);
                self.fail(slot, false, events);
            }
        }
        self.security.credentials = Some(credentials);
    }

    /// Admits an inbound connection, evicting other handshakes if necessary.
    pub(super) fn admit_unknown_peer(&mut self, mut connection: Connection, now: Time, events: &mut Vec<Event>) {
        let Some(credentials) = &self.security.credentials else {
            if !self.is_full() && self.admits_user(&connection) {
                let id = connection.id;
                if self.insert(connection).is_ok() {
                    events.push(Event::Accepted { connection: id, authenticated: None });
                }
            }
            return;
        };

        let may_be_plain = self.security.is_migrating();
        connection.layer = Layer::Awaited { credentials: credentials.clone(), may_be_plain };
        connection.state = State::Securing { until: now + HANDSHAKE_TIME };

        if self.make_room_for_handshake(now, connection.address.ip().into()) {
            let _ = self.insert(connection);
        }
    }

    /// Whether the user who has opened an unencrypted inbound connection has access.
    fn admits_user(&mut self, connection: &Connection) -> bool {
        let plaintext = self.security.plaintext;
        let admission = connection.stream.local_addr().and_then(|local| plaintext.admit(local, connection.address));
        if let Ok(Admission::OtherUser(user)) = admission {
            let reason = format!(
                "rejected a connection from user {user}: without credentials, only this server's own user and root can \
                 connect to it. Configure credentials, or let in every user of the machine by setting `plaintext` or \
                 `client_plaintext` to `anywhere`"
            );
            self.report_refusal(About::UnknownPeer, reason);
        }
        matches!(admission, Ok(Admission::Accepted))
    }

    /// Uses these credentials for future outbound connections, unless they are worse than the current ones.
    pub(crate) fn dial_with(&mut self, credentials: Arc<Credentials>) {
        if self.security.credentials.as_ref().is_none_or(|current| credentials.check_replaces(current).is_ok()) {
            self.security.credentials = Some(credentials);
        }
    }

    /// Returns the validity of this side's certificate chain.
    pub(crate) fn validity(&self) -> Validity {
        self.security.credentials.as_ref().map_or(Validity::ALWAYS, |credentials| credentials.validity)
    }

    /// Advances the handshake after receiving data from the peer. Once the handshake is complete, reports the
    /// connection to the endpoint.
    pub(super) fn secured(&mut self, slot: usize, events: &mut Vec<Event>) -> Result<(), String> {
        let Some(connection) = &mut self.connections[slot] else { return Ok(()) };
        let (authenticated, restrictions) = match &connection.layer {
            Layer::Tls(session) => {
                if session.wants_write() && !std::mem::replace(&mut connection.is_to_write, true) {
                    self.to_write.push(slot);
                }
                if session.is_handshaking() {
                    return Ok(());
                }
                // The credentials may have changed since the handshake began.
                let credentials = self.security.credentials.as_ref().ok_or("this server has no credentials")?;
                let subject = session.peer(credentials)?;
                // Members stay connected when their certificates expire, so that the group keeps serving.
                let is_exempt = connection.is_dialed() || matches!(subject, Subject::Server(_) | Subject::Named(_));
                let restrictions = if is_exempt { None } else { Some(session.restrictions(credentials)?) };

                self.known_sources.insert(connection.address.ip());
                (Some(subject), restrictions)
            }
            Layer::Awaited { .. } => return Ok(()),
            Layer::Plain => (None, None),
        };

        let (id, address) = (connection.id, connection.address);
        if connection.is_dialed() {
            self.deadlines.set_state(slot, connection, State::Open);
            events.push(Event::Dialed { connection: id, authenticated });
            return Ok(());
        }

        if self.is_full() {
            self.remove(slot);
            return Ok(());
        }

        if authenticated.is_none() {
            let address = address.ip();
            let text = format!(
                "a server at {address} connected without encryption, which plaintext=migrate allows: configure that \
                 server with the secret or certificates, then remove plaintext=migrate from all servers"
            );
            self.warn_about(About::UnknownPeer, Topic::Plaintext, text);
        }

        if let Some(connection) = &mut self.connections[slot] {
            self.deadlines.set_state(slot, connection, State::Open);
        }
        self.slots.insert(id, slot);
        events.push(Event::Accepted { connection: id, authenticated });
        if let Some(restrictions) = restrictions.filter(|restrictions| *restrictions != Restrictions::default()) {
            events.push(Event::Restricted { connection: id, restrictions });
        }
        Ok(())
    }

    /// Handles the end of a connection's stream.
    pub(super) fn ended(&mut self, slot: usize, refused: bool, events: &mut Vec<Event>) {
        if self.fall_back(slot, events) {
            return;
        }

        if let Some(connection) = &self.connections[slot]
            && let Connection { state: State::Securing { .. }, speaks_tls: false, address, .. } = connection
            && connection.is_dialed()
            && !refused
        {
            let text = format!(
                "{address} closed the connection without responding to the TLS handshake: if it is a server in this \
                 cluster, configure it with the same secret or certificates; if it already has them, it was shutting \
                 down or has too many connections"
            );
            self.failure = Some((
                connection.id,
                false,
                "the server closed the connection without responding to the TLS handshake".into(),
            ));
            self.warn_about(connection.about(), Topic::Plaintext, text);
        }

        self.fail(slot, refused, events);
    }

    /// Handles a failed TLS session. The reason is sent to the peer as an alert and to the application as an event.
    pub(super) fn failed(&mut self, slot: usize, reason: &str, events: &mut Vec<Event>) {
        if self.fall_back(slot, events) {
            return;
        }

        let Some(connection) = &mut self.connections[slot] else { return };
        let (id, address, about) = (connection.id, connection.address, connection.about());
        self.failure = Some((id, true, format!("cannot establish a secure connection: {reason}")));
        let reason = if connection.is_dialed() {
            format!("cannot establish a secure connection to {address}: {reason}")
        } else {
            // Omit the source port, which changes with every connection.
            format!("rejected a connection from {}: {reason}", address.ip())
        };

        if connection.is_known_to_endpoint() {
            events.extend(connection.is_dialed().then(|| Event::Untrusted { connection: id, reason: reason.clone() }));
            events.push(Event::Closed { connection: id, refused: false });
        }
        connection.clear_queue();
        if connection.is_unknown_peer() {
            self.note_unfinished_handshake();
        }
        self.drain(slot);
        self.report_refusal(about, reason);
    }

    /// During a migration, reconnects in plaintext if the peer does not speak TLS. Returns whether it did so.
    fn fall_back(&mut self, slot: usize, events: &mut Vec<Event>) -> bool {
        let Some(connection) = &self.connections[slot] else { return false };
        let is_securing = matches!(connection.state, State::Securing { .. });
        let may_fall_back = is_securing && connection.is_dialed() && !connection.speaks_tls;
        if !may_fall_back || !self.security.is_migrating() {
            return false;
        }

        let (id, address, is_named, about) =
            (connection.id, connection.address, connection.is_named, connection.about());
        self.remove(slot);
        let text = format!(
            "{address} does not speak TLS, so the connection is unencrypted, which plaintext=migrate allows: \
             configure that server with the secret or certificates, then remove plaintext=migrate from all servers"
        );
        self.warn_about(about, Topic::Plaintext, text);

        let dialed = TcpStream::connect(address).and_then(|stream| {
            let state = State::Connecting { others: Untried::default(), until: Time::NEVER };
            let mut connection = Connection::new(id, stream, address, state, Layer::Plain);
            (connection.falls_back, connection.is_named) = (true, is_named);
            self.insert(connection)
        });
        if let Err(error) = dialed {
            events.push(Event::Closed { connection: id, refused: is_refusal(&error) });
        }
        true
    }
}
