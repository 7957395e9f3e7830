//! Unknown peers: connections of servers that no group names, and those that have not said who they are. They may wait to be
//! added, or mean harm. They never take the place of members, and end when they are useless.

use std::time::Duration;

use super::{Peers, Stream};
use crate::endpoint::event::{ConnectionId, Effect};
use crate::endpoint::host_events::About;
use crate::transport::Connection;
use crate::types::{ServerId, Time};

/// The most accepted connections of servers that no group names, and of those that have not said who they are. Beyond that,
/// a new one ends the oldest. So unknown peers never take the place of members.
const MAX_UNKNOWN_PEERS: usize = 128;

/// The most groups whose lineages a server may name that no group names.
const MAX_GROUPS: usize = 1 << 10;

/// The most bytes that may wait to be sent to such a server. It may ask without end, and not read the answers.
const MAX_PENDING_BYTES: usize = 256 << 10;

/// The most memory that the unfinished messages of all such servers take, in bytes.
const MAX_UNFINISHED_BYTES: usize = 8 << 20;

/// The connection of a server that no group names ends when it has said nothing useful for this time.
const USELESS_AFTER: Duration = Duration::from_secs(60);

/// The time between two dials of servers that no group names. They name their addresses themselves, and may name thousands.
pub(super) const UNKNOWN_PEERS_PAUSE: Duration = Duration::from_millis(20);

impl Peers {
    /// Whether a group names this server, or may name it.
    pub(super) fn may_be_member(&self, id: ServerId) -> bool {
        self.is_joining || self.named.contains(&id)
    }

    /// Which peer an event about this server is about.
    pub(crate) fn about(&self, id: ServerId) -> About {
        let is_at_contact = || self.contacts.iter().any(|contact| contact.leads_to == Some(id));
        if self.named.contains(&id) || is_at_contact() { About::Server(id) } else { About::UnknownPeer }
    }

    /// Which peer an event about this connection is about. Before its handshake is done, a dialler may say that it is any
    /// server.
    pub(crate) fn about_connection(&self, id: ConnectionId) -> About {
        if let Some(contact) = self.contacts.iter().find(|contact| contact.dialled == Some(id)) {
            return About::Address(contact.address.clone());
        }
        let Some(stream) = self.streams.get(&id) else { return About::UnknownPeer };
        let dialled = stream.dialled.and_then(|(to, _)| to);
        dialled.or(stream.peer().map(|peer| peer.id)).map_or(About::UnknownPeer, |id| self.about(id))
    }

    /// Whether a group names the peer at a connection, or may name it.
    fn is_named(&self, stream: &Stream) -> bool {
        stream.dialled.is_some() || stream.peer().is_some_and(|peer| self.may_be_member(peer.id))
    }

    /// Whether the bytes of a connection can wait, because no group names the peer. A peer that a group has listened to may
    /// lead a newer configuration, and this server needs what it sends.
    pub(crate) fn can_wait(&self, id: ConnectionId) -> bool {
        self.streams.get(&id).is_some_and(|stream| !stream.is_heard && self.is_unknown(stream))
    }

    /// Whether the peer has said who it is, and no group names it.
    fn is_unknown(&self, stream: &Stream) -> bool {
        stream.peer().is_some() && !self.is_named(stream)
    }

    /// When something must be done about a connection, although nothing happens on it.
    pub(super) fn deadline_of(&self, stream: &Stream) -> Time {
        let useless_at = if self.is_unknown(stream) { stream.useful_at + USELESS_AFTER } else { Time::NEVER };
        stream.deadline().min(useless_at).min(self.answer_deadline(stream))
    }

    /// A message of the peer at this connection reached a group.
    pub(crate) fn was_useful(&mut self, now: Time, id: ConnectionId) {
        if let Some(stream) = self.streams.get_mut(&id) {
            (stream.useful_at, stream.is_heard) = (now, true);
        }
    }

    /// The connections that must end because an unknown peer makes this server hold too much. `id` is the one on which bytes
    /// arrived.
    ///
    /// Together, their unfinished messages have a limit. Beyond it, the oldest connection with one ends. `leads` says
    /// whether a group follows a server as its leader. Such a server may send an entry of any length, also if a newer
    /// configuration made it a member, and no group here names it yet.
    pub(crate) fn greedy(&self, id: ConnectionId, leads: impl Fn(ServerId) -> bool) -> Vec<ConnectionId> {
        let Some(stream) = self.streams.get(&id).filter(|stream| !self.is_named(stream)) else { return Vec::new() };
        let dialled = stream.peer().and_then(|peer| self.links.get(&peer.id)?.dialled);
        let pending = |id: &ConnectionId| Some(self.streams.get(id)?.connection.as_ref()?.pending_bytes());
        if let Some(dialled) = dialled.filter(|dialled| pending(dialled) > Some(MAX_PENDING_BYTES)) {
            return vec![id, dialled];
        }
        if stream.lineages.len().max(stream.versions.len()) > MAX_GROUPS {
            return vec![id];
        }
        let unfinished = |stream: &Stream| stream.connection.as_ref().map_or(0, Connection::unfinished_bytes);
        if unfinished(stream) == 0 {
            return Vec::new();
        }
        let is_unknown = |stream: &Stream| !self.is_named(stream) && !stream.peer().is_some_and(|peer| leads(peer.id));
        let unknown_peers = || self.streams.iter().filter(|(_, stream)| unfinished(stream) > 0 && is_unknown(stream));
        let total: usize = unknown_peers().map(|(_, stream)| unfinished(stream)).sum();
        let is_too_much = total > MAX_UNFINISHED_BYTES;
        unknown_peers().map(|(id, _)| *id).take(usize::from(is_too_much)).collect()
    }

    /// Ends the oldest connection of an unknown peer if there are too many. Returns it.
    pub(crate) fn evict_unknown_peer(&mut self, effects: &mut Vec<Effect>) -> Option<ConnectionId> {
        let unknown_peers = || self.streams.iter().filter(|(_, stream)| !self.is_named(stream)).map(|(&id, _)| id);
        let oldest = unknown_peers().next().filter(|_| unknown_peers().count() >= MAX_UNKNOWN_PEERS)?;
        self.close(oldest, effects);
        Some(oldest)
    }
}
