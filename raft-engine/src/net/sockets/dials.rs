//! Outbound connections: resolves the peer's host name and tries its addresses in order.
//!
//! The endpoint aborts a dial after two seconds, but an unresponsive name server or address takes longer than that to
//! fail. A dial therefore falls back to cached addresses, and gives each address only a share of the time.
//!
//! An address can also accept the connection and then be useless, for example because its process is suspended. Only
//! the caller can tell, so each dial that it marks as a retry starts at the name's next address.

use std::net::SocketAddr;
use std::time::Duration;

use mio::net::TcpStream;
use raft_proto::endpoint::{About, ConnectionId, Event, Topic};
use raft_proto::types::{Address, Time};

use super::super::resolve::Resolved;
use super::connection::{Connection, Layer, State, Untried};
use super::{Sockets, is_refusal};

/// The time after which the endpoint aborts a dial.
const DIAL_TIME: Duration = Duration::from_secs(2);
/// How long a dial waits for a lookup before falling back to cached addresses.
const LOOK_UP_TIME: Duration = Duration::from_millis(250);

/// A dial that is waiting for name resolution.
pub(super) struct Unresolved {
    /// The cached addresses from the last lookup.
    last: Vec<SocketAddr>,
    name: String,
    is_of_unknown_peer: bool,
    is_retry: bool,
    /// When the dial falls back to the cached addresses.
    pub(super) until: Time,
}

impl Sockets {
    /// Dials `host:port`. Success or failure is reported as an event. `is_retry` indicates that the previous dial of
    /// this name did not lead to a working connection.
    pub(crate) fn dial(
        &mut self,
        id: ConnectionId,
        address: String,
        is_of_unknown_peer: bool,
        is_retry: bool,
        events: &mut Vec<Event>,
    ) {
        // A group may have stored an address before addresses were checked.
        let address = match Address::tidy(&address) {
            Ok(address) => address,
            Err(reason) => {
                self.failure = Some((id, true, reason));
                return self.give_up(id, false, events);
            }
        };
        if let Ok(address) = address.parse::<SocketAddr>() {
            let addresses = vec![(address, Time::NEVER)].into_iter();
            return self.try_addresses(id, addresses, !is_of_unknown_peer, false, events);
        }

        let last = self.resolver.last(&address, is_of_unknown_peer);
        let until = if last.is_empty() { Time::NEVER } else { self.now + LOOK_UP_TIME };
        self.resolving.insert(id, Unresolved { last, name: address.clone(), is_of_unknown_peer, is_retry, until });
        self.resolver.resolve(id, address, is_of_unknown_peer);
    }

    /// Continues a dial with the result of the resolver.
    pub(crate) fn resolved(&mut self, (id, result): Resolved, events: &mut Vec<Event>) {
        // In the meantime, the dial may have been aborted or fallen back to cached addresses.
        let Some(dial) = self.resolving.remove(&id) else { return };
        match result {
            Ok(last) => self.connect(id, Unresolved { last, ..dial }, events),
            Err(_) if !dial.last.is_empty() => self.connect(id, dial, events),
            Err(error) => {
                if !dial.is_of_unknown_peer {
                    let text = format!("cannot resolve the host name in {}: {error}", dial.name);
                    self.warn_about(About::Address(dial.name), Topic::Lookup, text);
                }
                self.failure = Some((id, false, format!("the host name does not resolve: {error}")));
                self.give_up(id, false, events);
            }
        }
    }

    /// Ends a dial that has not reached a server.
    fn give_up(&mut self, id: ConnectionId, refused: bool, events: &mut Vec<Event>) {
        let reason = match &self.failure {
            Some((of, _, reason)) if *of == id => reason,
            _ if refused => "no process is listening there",
            _ => "the host is unreachable or does not respond",
        };
        events.push(Event::DialFailed { connection: id, reason: reason.into() });
        events.push(Event::Closed { connection: id, refused });
    }

    /// Falls back to cached addresses for dials whose lookups are taking too long.
    pub(super) fn stop_resolving(&mut self, events: &mut Vec<Event>) {
        let now = self.now;
        let late: Vec<_> = self.resolving.iter().filter(|(_, dial)| dial.until <= now).map(|(&id, _)| id).collect();
        for id in late {
            let Some(dial) = self.resolving.remove(&id) else { continue };
            self.resolver.cancel(id);
            self.connect(id, dial, events);
        }
    }

    fn connect(&mut self, id: ConnectionId, mut dial: Unresolved, events: &mut Vec<Event>) {
        self.resolver.order(dial.name, dial.is_of_unknown_peer, dial.is_retry, &mut dial.last);

        let count = dial.last.len() as u32;
        // The name may resolve to a different address by now. Even a single address therefore gets only half of the
        // time, after which the next dial resolves the name again.
        let deadlines = (1..=count).map(|number| self.now + DIAL_TIME * number / count.max(2));
        let addresses: Vec<_> = dial.last.into_iter().zip(deadlines).collect();
        self.try_addresses(id, addresses.into_iter(), !dial.is_of_unknown_peer, false, events);
    }

    /// Tries the addresses in order until a connect is in progress. For `is_named`, see [`Connection::is_named`].
    /// `refused` is set if the previous address refused the connection.
    fn try_addresses(
        &mut self,
        id: ConnectionId,
        mut addresses: Untried,
        is_named: bool,
        mut refused: bool,
        events: &mut Vec<Event>,
    ) {
        while let Some((address, until)) = addresses.next() {
            if !self.security.allows(&address) {
                let about = if is_named { About::Address(address.to_string()) } else { About::UnknownPeer };
                let text = format!(
                    "cannot connect to {address}: it is not a loopback address, so traffic would cross the network \
                     unencrypted. Configure every server in the cluster with the same secret (`secret_file` or \
                     `secret`) or with certificates (`tls_...`). Set plaintext=anywhere only if no other machine can \
                     reach that network"
                );
                self.warn_about(about, Topic::Plaintext, text);

                let text = "it is not a loopback address, so traffic would cross the network unencrypted: set \
                     credentials_file (on a server, secret_file), or plaintext=anywhere";
                self.failure = Some((id, true, text.into()));
                continue;
            }
            if let Err(reason) = self.security.check_listener(address) {
                let about = if is_named { About::Address(address.to_string()) } else { About::UnknownPeer };
                self.warn_about(about, Topic::Plaintext, format_args!("cannot connect to {address}: {reason}"));
                self.failure = Some((id, true, reason));
                continue;
            }

            if is_named {
                self.known_sources.insert(address.ip());
            }
            match TcpStream::connect(address) {
                Ok(stream) => {
                    let state = State::Connecting { others: addresses, until };
                    let mut connection = Connection::new(id, stream, address, state, Layer::Plain);
                    connection.is_named = is_named;
                    if self.insert(connection).is_err() {
                        events.push(Event::Closed { connection: id, refused: false });
                    }
                    return;
                }
                Err(error) => refused = is_refusal(&error),
            }
        }

        self.give_up(id, refused, events);
    }

    /// Moves on from an address that refused the connection or did not respond in time.
    pub(super) fn try_next_address(&mut self, slot: usize, refused: bool, events: &mut Vec<Event>) {
        if let Some(Connection { id, is_named, state: State::Connecting { others, .. }, .. }) = self.remove(slot) {
            self.try_addresses(id, others, is_named, refused, events);
        }
    }
}
