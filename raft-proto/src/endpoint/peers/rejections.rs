//! Determines whether the other members reject this server, so that a witness, which has no application to watch its
//! events, can report that to its supervisor. The protocol never depends on the result.
//!
//! A server that is rejected before authentication cannot tell who rejected it, and anyone can connect to it. Such a
//! rejection therefore counts only on a connection that this server dialed to a member's address, and only if most of
//! those addresses reject it. A rejection is forgotten as soon as a later dial has a different result.

use super::Peers;
use crate::endpoint::event::ConnectionId;
use crate::transport::{Refusal, RefusalKind, RefusedBy};
use crate::types::ServerId;

/// The latest rejection at an address that this server dials.
#[derive(Debug)]
pub(super) struct Rejection {
    connection: ConnectionId,
    reason: String,
    /// Whether it comes from an authenticated member and does not need to be confirmed by others.
    is_conclusive: bool,
}

impl Peers {
    /// Explains why the members reject this server, if they do.
    pub(crate) fn rejection(&self) -> Option<String> {
        let members = self.named.iter().filter(|id| **id != self.own).filter_map(|id| self.links.get(id));
        let dialed: Vec<_> = if self.named.is_empty() {
            self.contacts.iter().map(|contact| &contact.rejection).collect()
        } else {
            members.map(|link| &link.rejection).collect()
        };

        let rejections = || dialed.iter().copied().flatten();
        let is_majority = 2 * rejections().count() > dialed.len();
        let found = rejections().find(|rejection| is_majority || rejection.is_conclusive);
        // A server that has lost its directory does not know any members, so it depends on those that dial it.
        let of_identity = self.identity_rejection.as_ref().filter(|_| self.named.is_empty());
        found.map(|rejection| &rejection.reason).or(of_identity).cloned()
    }

    /// Records that the handshake failed for a reason that retrying does not fix. Ignores inbound connections.
    pub(crate) fn note_rejection(&mut self, connection: ConnectionId, reason: String) {
        self.forget_failure(connection);
        if self.peer_at(connection).is_none()
            && let Some(rejection) = self.rejection_at(connection)
        {
            *rejection = Some(Rejection { connection, reason, is_conclusive: false });
        }
    }

    /// Records a handshake that either side rejected.
    pub(super) fn note_refusal(&mut self, connection: ConnectionId, by: RefusedBy, refusal: &Refusal) {
        use RefusalKind::{Contested, IdInUse, IdentityBound, Itself, Other, Replaced, Stopped};
        if !matches!(refusal.kind, Contested | IdInUse | Itself | Other(_) | Replaced | Stopped) {
            self.note_rejection(connection, refusal.to_string());
        }
        // A peer can send this only after it has passed the certificate and cluster checks.
        if (by, refusal.kind) == (RefusedBy::Peer, IdentityBound) {
            self.identity_rejection = Some(refusal.to_string());
        }
    }

    /// Records that a member of one of this server's groups has moved on to another lineage.
    pub(crate) fn note_departure(&mut self, member: ServerId, reason: &str) {
        if let Some(link) = self.links.get_mut(&member)
            && let Some(connection) = link.dialed
        {
            link.rejection = Some(Rejection { connection, reason: reason.into(), is_conclusive: true });
        }
    }

    /// Discards the rejection of an earlier dial when a later dial to the same address succeeds or ends.
    pub(super) fn forget_earlier_rejection(&mut self, connection: ConnectionId) {
        if let Some(rejection) = self.rejection_at(connection) {
            rejection.take_if(|rejection| rejection.connection != connection);
        }
    }

    /// Records why a dial did not reach a server.
    pub(crate) fn note_failure(&mut self, connection: ConnectionId, reason: String) {
        if let Some(failure) = self.failure_at(connection) {
            *failure = Some(reason);
        }
    }

    /// Records that a dial has reached a server.
    pub(super) fn forget_failure(&mut self, connection: ConnectionId) {
        self.failure_at(connection).map(Option::take);
    }

    /// Returns a member's address, followed by the reason why it could not be reached. `id` is `None` for a contact.
    pub(crate) fn describe_unreached(&self, id: Option<ServerId>, address: &str) -> String {
        let of_link = || self.links.get(&id?)?.failure.as_ref();
        let of_contact = || self.contacts.iter().find(|contact| contact.address == address)?.failure.as_ref();
        of_link().or_else(of_contact).map_or_else(|| address.into(), |reason| format!("{address}: {reason}"))
    }

    fn failure_at(&mut self, connection: ConnectionId) -> Option<&mut Option<String>> {
        match self.streams.get(&connection)?.dialed? {
            (Some(id), _) => Some(&mut self.links.get_mut(&id)?.failure),
            (None, _) => Some(&mut self.contact_at(connection)?.failure),
        }
    }

    fn rejection_at(&mut self, connection: ConnectionId) -> Option<&mut Option<Rejection>> {
        match self.streams.get(&connection)?.dialed? {
            (Some(id), _) => Some(&mut self.links.get_mut(&id)?.rejection),
            (None, _) => Some(&mut self.contact_at(connection)?.rejection),
        }
    }
}
