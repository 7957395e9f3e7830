//! Handles completed and rejected handshakes by closing superseded connections and recording what was learned about the
//! peer.

use super::{Link, Peers, Stream};
use crate::endpoint::event::{ConnectionId, Effect, HostEvent};
use crate::endpoint::event_throttle::Topic;
use crate::transport::{Peer, Purpose, RecoveredLineage, Refusal, RefusalKind, RefusedBy};
use crate::types::{Identity, Incarnation, Member, ServerId, Time};

/// How a connection can be used once its handshake has completed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Established {
    /// Messages can be sent to the peer. `has_restarted` indicates that its process has died since the previous
    /// connection.
    ForMessages { has_restarted: bool },
    /// A snapshot can be sent to the peer.
    ForSnapshot,
    /// The peer dialed the connection and sends on it.
    Accepted,
    /// The connection was closed because the peer was already connected.
    Redundant,
}

impl Peers {
    /// Handles a completed handshake. `is_member` indicates that a configuration lists the peer and its address.
    pub(crate) fn established(
        &mut self,
        now: Time,
        id: ConnectionId,
        peer: &Peer,
        is_member: bool,
        seed: impl FnOnce() -> u64,
        effects: &mut Vec<Effect>,
    ) -> Established {
        self.have_changed = true;
        self.check_presence_soon();
        self.close_older(id, peer, effects);
        self.forget_earlier_rejection(id);
        self.forget_failure(id);

        let Some(stream) = self.streams.get_mut(&id) else { return Established::Redundant };
        stream.useful_at = now;
        let dialed = stream.dialed;
        stream.awaits_first_message = dialed.is_none() && peer.purpose == Purpose::Messages;
        if let Some(handshake) = stream.dialed_at.map(|at| now.since(at)) {
            let shortest = self.min_handshake_time.map_or(handshake, |before| before.min(handshake));
            self.min_handshake_time = Some(shortest);
        }

        if !self.identify(id, peer, is_member, seed, effects) {
            return Established::Redundant;
        }
        self.links.entry(peer.id).and_modify(|link| link.is_refusing = false);

        match (dialed.is_some(), peer.purpose) {
            (true, Purpose::Snapshot) => Established::ForSnapshot,
            (true, Purpose::Messages) => {
                let (mut has_restarted, mut older) = (false, None);
                if let Some(link) = self.link_mut(peer.id) {
                    link.backoff.succeeded();
                    if let Some((_, before)) = link.check.take_if(|(check, _)| *check == id) {
                        has_restarted = before.number < peer.incarnation.number;
                        // The peer keeps only the newest connection.
                        older = link.dialed.replace(id);
                    }
                }
                if let Some(older) = older {
                    self.close(older, effects);
                }
                Established::ForMessages { has_restarted }
            }
            (false, _) => {
                // A peer that reached this server is probably reachable, so dial it now.
                if let Some(link) = self.link_mut(peer.id).filter(|link| link.dialed.is_none()) {
                    link.backoff.succeeded();
                }
                Established::Accepted
            }
        }
    }

    /// Records that a message arrived. Returns whether it is the first one on an inbound message connection.
    pub(crate) fn take_first_message(&mut self, id: ConnectionId) -> bool {
        self.streams.get_mut(&id).is_some_and(|stream| std::mem::take(&mut stream.awaits_first_message))
    }

    /// Records which peer a contact led to, or the address of a peer that is not in any configuration. If the peer was
    /// already connected, closes the connection and returns false.
    fn identify(
        &mut self,
        id: ConnectionId,
        peer: &Peer,
        is_member: bool,
        seed: impl FnOnce() -> u64,
        effects: &mut Vec<Effect>,
    ) -> bool {
        self.is_outdated = true;

        if let Some(contact) = self.contact_at(id) {
            contact.leads_to = Some(peer.id);
            contact.backoff.succeeded();
            let link = self.links.entry(peer.id).or_insert_with(|| Link::new(seed()));
            if link.dialed.is_some() {
                self.close(id, effects);
                return false;
            }
            link.dialed = Some(id);
        } else if let Some(address) = (peer.address.as_ref())
            .filter(|_| peer.id != self.own && (!is_member || !self.links.contains_key(&peer.id)))
        {
            self.know(peer.id, address, seed(), effects);
        }
        true
    }

    /// Closes the connections that a new connection supersedes: those of a different directory under the same ID, those
    /// dialed to an earlier process, and older inbound connections with the same directory and purpose. Snapshot
    /// connections from the same process are kept, because a peer may send several snapshots concurrently.
    fn close_older(&mut self, newer: ConnectionId, peer: &Peer, effects: &mut Vec<Effect>) {
        let is_accepted = |stream: &Stream| stream.dialed.is_none();
        let is_newer_accepted = self.streams.get(&newer).is_some_and(is_accepted);
        let is_replaced = |id: ConnectionId, stream: &Stream| {
            let Some(other) = stream.peer().filter(|other| id != newer && other.id == peer.id) else { return false };
            let is_other_directory = other.identity != peer.identity;
            let is_outdated = peer.purpose == Purpose::Messages || other.incarnation != peer.incarnation;
            let has_same_use = is_accepted(stream) && other.purpose == peer.purpose;
            // If the peer's machine was lost, nothing else would reveal for several seconds that the earlier process is
            // gone.
            let is_for_messages = !is_accepted(stream) && other.purpose == Purpose::Messages;
            let is_of_dead_process = is_for_messages && other.incarnation.number < peer.incarnation.number;
            is_other_directory || is_of_dead_process || (is_newer_accepted && has_same_use && is_outdated)
        };

        let older = self.streams.iter().filter(|&(&id, stream)| is_replaced(id, stream));
        let older: Vec<_> = older.map(|(&id, _)| id).collect();
        for id in older {
            self.close(id, effects);
        }
    }

    /// Binds the members' IDs to their data directories and closes any connections from other directories under these
    /// IDs. Returns the incarnations of connected members that must be recorded in the log.
    pub(crate) fn bind(&mut self, members: &[Member], effects: &mut Vec<Effect>) -> Vec<(Identity, Incarnation)> {
        let mut remembered = Vec::new();
        for member @ &Member { id, identity, name, .. } in members {
            if self.identities.bind(member) {
                let is_other = |peer: &Peer| peer.id == id && (peer.identity, peer.name) != (identity, name);
                self.close_where(|stream| stream.peer().is_some_and(is_other), effects);
                let members = self.streams.values().filter_map(Stream::peer).filter(|peer| peer.id == id);
                for peer in members {
                    if self.identities.remember(peer) {
                        remembered.push((identity, peer.incarnation));
                    }
                }
            }
        }
        remembered
    }

    /// Adds a lineage to those that handshakes list, and makes the peers that have already dialed do so again.
    pub(crate) fn add_recovered_lineage(&mut self, lineage: RecoveredLineage, effects: &mut Vec<Effect>) {
        self.identities.recovered_lineages.push(lineage);
        self.close_where(|stream| stream.dialed.is_none() && stream.silent.is_none(), effects);
    }

    /// Handles the discovery that another server now has the address of `gone`. If a contact led to `gone`, the contact
    /// is dialed again to identify the new server. The address is discarded unless a group lists `gone`, or `gone` is
    /// connected and may be waiting for a response.
    fn forget_address(&mut self, gone: ServerId) {
        let contact = self.contacts.iter_mut().find(|contact| contact.leads_to == Some(gone));
        let was_contact = contact.map(|contact| contact.leads_to = None).is_some();
        let is_needed = self.named.contains(&gone) || (!was_contact && self.directories().contains_key(&gone));
        if let Some(link) = self.link_mut(gone).filter(|_| !is_needed) {
            link.address = None;
        }
    }

    /// Handles a handshake rejected by either side. Returns the peer, if it is known, and the reason.
    pub(crate) fn refused(
        &mut self,
        now: Time,
        id: ConnectionId,
        (by, refusal): (RefusedBy, &Refusal),
        peer: Option<(ServerId, Identity)>,
        seed: impl FnOnce() -> u64,
        effects: &mut Vec<Effect>,
    ) -> Option<(ServerId, String)> {
        self.note_refusal(id, by, refusal);

        let dialed = self.streams.get(&id).and_then(|stream| stream.dialed).and_then(|(to, _)| to);
        match (refusal.kind, dialed) {
            (RefusalKind::Contested, _) | (RefusalKind::Namesake, None) => return None,
            (RefusalKind::Itself, _) => {
                // A server's own address may be among its contacts.
                let own = self.own;
                if let Some(contact) = self.contact_at(id) {
                    contact.leads_to = Some(own);
                }
                return None;
            }
            (RefusalKind::Namesake, Some(gone)) => {
                // A server that is looking for its group may know only members that have since been replaced.
                let found = peer.zip(self.address_of(gone)).filter(|_| by == RefusedBy::Us && self.is_joining);
                if let Some(((new, _), address)) =
                    found.filter(|((new, _), _)| *new != self.own && self.address_of(*new).is_none())
                {
                    self.know(new, &address, seed(), effects);
                }
                self.forget_address(gone);
                if let Some(link) = self.link_mut(gone) {
                    link.backoff.refused(now);
                }
                return Some((gone, refusal.to_string()));
            }
            (RefusalKind::WrongServer, Some(gone)) => self.forget_address(gone),
            _ => {}
        }

        let peer_id = peer.map(|(id, _)| id).or(dialed);
        let reason = match by {
            RefusedBy::Us => format!("rejected a peer: {refusal}"),
            RefusedBy::Peer => format!("rejected by a peer: {refusal}"),
        };
        let is_replaced = refusal.kind == RefusalKind::Replaced;
        if let Some(link) = dialed.filter(|_| !is_replaced).and_then(|id| self.link_mut(id)) {
            link.backoff.refused(now);
        }

        let about = self.about_connection(id);
        if let Some(reason) = self.host_events.throttle(now, about, Topic::Refusal, &reason) {
            let identity = peer.map(|(_, identity)| identity);
            effects.push(Effect::HostEvent(HostEvent::Refused { group: None, peer: peer_id, identity, reason }));
        }
        peer_id.filter(|_| !is_replaced).map(|id| (id, reason))
    }
}
