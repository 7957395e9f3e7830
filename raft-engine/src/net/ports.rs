//! A server's two ports: the peer port, for servers and operators, and the client port. They have separate sockets,
//! credentials and limits, but share one poller.

use raft_proto::endpoint::{ConnectionId, Event, HostEvent, Settings};
use raft_proto::types::{Certificates, Time};

use super::sockets::{Limits, Sockets, user_timeout};
use super::tls::{Update, Validity};

/// Selects the peer port or the client port.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Port {
    Servers,
    Clients,
}

/// Prefix for messages about the client port. Its settings are named like those of the peer port, prefixed with
/// `client_`.
pub(crate) const AT_CLIENT_PORT: &str = "client port (client_... settings)";

/// Forwards the methods of [`Sockets`] to both ports, starting with the peer port.
pub(crate) struct Ports {
    pub(crate) servers: Sockets,
    pub(crate) clients: Option<Box<Sockets>>,
}

impl Ports {
    fn both(&self) -> impl Iterator<Item = &Sockets> {
        std::iter::once(&self.servers).chain(self.clients.as_deref())
    }

    fn both_mut(&mut self) -> impl Iterator<Item = &mut Sockets> {
        std::iter::once(&mut self.servers).chain(self.clients.as_deref_mut())
    }

    /// Applies new settings.
    pub(crate) fn configure(&mut self, settings: &Settings) {
        self.servers.set_limits(Limits::of_servers(user_timeout(settings.election_timeout)));
        if let Some(sockets) = &mut self.clients {
            sockets.set_limits(Limits::of_clients(settings.max_client_connections));
        }
    }

    /// Returns the port that a connection belongs to.
    pub(crate) fn of(&mut self, id: ConnectionId) -> &mut Sockets {
        self.clients.as_deref_mut().filter(|_| id.is_from_client()).unwrap_or(&mut self.servers)
    }

    pub(crate) fn ready(&mut self, now: Time, event: &mio::event::Event, events: &mut Vec<Event>) {
        for sockets in self.both_mut() {
            sockets.ready(now, event, events);
        }
    }

    pub(crate) fn tick(&mut self, now: Time, events: &mut Vec<Event>) {
        for sockets in self.both_mut() {
            sockets.tick(now, events);
        }
    }

    pub(crate) fn read(&mut self, now: Time, can_wait: impl Fn(ConnectionId) -> bool, events: &mut Vec<Event>) {
        self.servers.read(now, can_wait, events);
        if let Some(sockets) = &mut self.clients {
            sockets.read(now, |_| false, events);
        }
    }

    pub(crate) fn write(&mut self, now: Time, events: &mut Vec<Event>) {
        for sockets in self.both_mut() {
            sockets.write(now, events);
        }
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.both().any(Sockets::is_busy)
    }

    pub(crate) fn deadline(&self) -> Time {
        self.both().map(Sockets::deadline).fold(Time::NEVER, Time::min)
    }

    pub(crate) fn stop_listening(&mut self) {
        self.both_mut().for_each(Sockets::stop_listening);
    }

    pub(crate) fn accept_error(&self) -> Option<&str> {
        self.both().find_map(Sockets::accept_error)
    }

    /// Applies the result of checking a port's credential files for changes.
    pub(crate) fn update(&mut self, port: Port, update: Update, events: &mut Vec<Event>) {
        let sockets = self.clients.as_deref_mut().filter(|_| port == Port::Clients).unwrap_or(&mut self.servers);
        match update {
            Update::Credentials(new) => sockets.use_credentials(new, events),
            Update::Warning(message) => sockets.warn(message),
        }
    }

    /// Returns one of the times of each port's certificate chain, in seconds since the Unix epoch.
    pub(crate) fn certificates(&self, time_of: fn(Validity) -> Option<u64>) -> Certificates<u64> {
        let mut times = Certificates::default();
        times.servers = time_of(self.servers.validity());
        times.clients = self.clients.as_ref().and_then(|sockets| time_of(sockets.validity()));
        times
    }

    pub(crate) fn take_host_events(&mut self) -> Vec<HostEvent> {
        let mut all = self.servers.take_host_events();
        for mut event in self.clients.iter_mut().flat_map(|sockets| sockets.take_host_events()) {
            if let HostEvent::Warning { message: text, .. } | HostEvent::Refused { reason: text, .. } = &mut event {
                *text = format!("{AT_CLIENT_PORT}: {text}");
            }
            all.push(event);
        }
        all
    }
}
