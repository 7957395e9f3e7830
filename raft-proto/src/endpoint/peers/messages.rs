//! Routes messages to and from peers, and tracks what is needed to authorize their senders.
//!
//! A group message is accepted only if its sender has announced the group's lineage on the same connection, and the
//! sender's data directory matches the one in the group's configuration.

use super::{Peers, Stream};
use crate::endpoint::event::{ConnectionId, Effect};
use crate::transport::{Connection, MAX_GROUPS, Peer, PeerMessage, Purpose};
use crate::types::{Format, GroupId, Identity, Lineage, ServerId, SupportedVersions, Time, Version, VersionRange};

/// The contents of a peer's [`PeerMessage::Versions`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Announcement {
    pub(crate) range: VersionRange,
    pub(crate) limit: Option<Version>,
    pub(crate) first_format: Format,
    pub(crate) evaluates: bool,
}

impl Peers {
    /// Sends a group message to a peer. `identity` is the peer's data directory according to the group's configuration,
    /// if the peer is listed there. Returns false if the peer is not connected, its identity does not match, or the
    /// connection lacks capacity for the message.
    pub(crate) fn send(
        &mut self,
        group: GroupId,
        lineage: Option<Lineage>,
        (to, identity): (ServerId, Option<Identity>),
        message: &PeerMessage,
    ) -> bool {
        let dialed = self.links.get(&to).and_then(|link| link.dialed);
        let Some(connection) = dialed.and_then(|id| self.connection_mut(id)) else { return false };
        let Some(peer) = connection.peer() else { return false };
        identity.is_none_or(|identity| identity == peer.identity) && connection.send(group, lineage, message)
    }

    /// Sends a message that does not depend on the group's format or lineage, unless the peer is too old to know it.
    pub(crate) fn send_if_supported(&mut self, group: GroupId, to: ServerId, message: &PeerMessage) {
        if self.peer(to).is_some_and(|peer| peer.format >= message.first_format()) {
            self.send(group, None, (to, None), message);
        }
    }

    /// Sends a group message on a specific connection.
    pub(crate) fn send_on(
        &mut self,
        connection: ConnectionId,
        group: GroupId,
        lineage: Option<Lineage>,
        message: &PeerMessage,
    ) -> bool {
        self.connection_mut(connection).is_some_and(|connection| connection.send(group, lineage, message))
    }

    /// Passes the frames that can be sent now to the I/O layer.
    pub(crate) fn send_frames(&mut self, now: Time, effects: &mut Vec<Effect>) {
        let mut ids = std::mem::take(&mut self.to_send);
        ids.sort_unstable();
        ids.dedup();

        for &id in &ids {
            let stream = self.streams.get_mut(&id);
            let Some(connection) = stream.and_then(|stream| stream.connection.as_mut()) else { continue };
            while let Some(frame) = connection.next_frame(now) {
                effects.push(Effect::Send { connection: id, frame });
            }
        }

        ids.clear();
        self.to_send = ids;

        #[cfg(test)]
        for (id, stream) in &mut self.streams {
            let frame = stream.connection.as_mut().and_then(|connection| connection.next_frame(now));
            assert!(frame.is_none(), "connection {id:?} has a frame to send but is not in `to_send`");
        }
    }

    /// Closes the outbound message connection to a peer.
    pub(crate) fn hang_up(&mut self, to: ServerId, effects: &mut Vec<Effect>) {
        let dialed = self.links.get(&to).and_then(|link| link.dialed);
        if let Some(dialed) = dialed {
            self.close(dialed, effects);
        }
    }

    /// Returns the number of snapshots that this server is sending to a peer.
    pub(crate) fn snapshots_to(&self, to: ServerId) -> usize {
        self.streams.values().filter(|stream| stream.dialed == Some((Some(to), Purpose::Snapshot))).count()
    }

    /// Returns whether a group may forward `bytes` of proposals to a leader now. Forwarded proposals may use only a
    /// small share of the connection, because other groups need it for their entries. Waiting groups are served in
    /// arrival order.
    pub(crate) fn may_forward(&mut self, connection: ConnectionId, group: GroupId, bytes: usize) -> bool {
        let max_bytes = self.limits.connection_bytes / 8;
        let Some(stream) = self.streams.get_mut(&connection) else { return true };
        if !stream.forwards.contains(&group) {
            stream.forwards.push_back(group);
        }
        let has_capacity = stream.forwarded_bytes == 0 || stream.forwarded_bytes + bytes <= max_bytes;
        has_capacity && stream.forwards.front() == Some(&group)
    }

    /// Records that the first waiting group has forwarded its proposals. They count against the limit until
    /// [`Peers::answered`] is called.
    pub(crate) fn forwarded(&mut self, connection: ConnectionId, bytes: usize) {
        if let Some(stream) = self.streams.get_mut(&connection) {
            stream.forwards.pop_front();
            stream.forwarded_bytes += bytes;
        }
    }

    /// Releases the capacity of forwarded proposals once the leader has responded or a response is no longer expected.
    pub(crate) fn answered(&mut self, connection: ConnectionId, bytes: usize) {
        if let Some(stream) = self.streams.get_mut(&connection) {
            stream.forwarded_bytes -= bytes;
        }
        self.have_changed |= std::mem::take(&mut self.do_forwards_wait);
    }

    /// Records that a group has nothing more to forward on a connection.
    pub(crate) fn stop_forwarding(&mut self, connection: ConnectionId, group: GroupId) {
        if let Some(stream) = self.streams.get_mut(&connection) {
            stream.forwards.retain(|waiting| *waiting != group);
        }
        self.have_changed |= std::mem::take(&mut self.do_forwards_wait);
    }

    /// Returns the number of bytes queued for sending on a connection.
    pub(crate) fn pending_on(&self, connection: ConnectionId) -> usize {
        let connection = self.streams.get(&connection).and_then(|stream| stream.connection.as_ref());
        connection.map_or(0, Connection::pending_bytes)
    }

    /// Records that forwarded proposals are waiting for capacity. [`Peers::take_changed`] reports when it becomes
    /// available.
    pub(crate) fn wait_for_capacity(&mut self) {
        self.do_forwards_wait = true;
    }

    // ---- supported versions ----

    /// Records the state machine versions that the peer announced on a connection, or their withdrawal.
    pub(crate) fn note_versions(&mut self, connection: ConnectionId, group: GroupId, announced: Option<Announcement>) {
        let Some(Stream { versions, .. }) = self.streams.get_mut(&connection) else { return };
        versions.remove(&group);
        let has_place = versions.len() < MAX_GROUPS;
        versions.extend(announced.filter(|_| has_place).map(|announced| (group, announced)));
    }

    /// Returns the versions that a data directory has announced for a group on its current inbound connection, if there
    /// is one.
    pub(crate) fn program(&self, group: GroupId, id: ServerId, identity: Identity) -> Option<SupportedVersions> {
        let (peer, announced) = self.announcement(group, id, identity)?;
        let range = announced.map(|announced| announced.range).unwrap_or_default();
        // A witness supports every version, so only an assumed limit can make the group wait for its announcement.
        let version_limit = announced.map_or(peer.is_witness.then_some(0), |announced| announced.limit);
        Some(SupportedVersions {
            format: peer.format,
            versions: (!peer.is_witness).then_some(range),
            version_limit,
            evaluates: announced.is_some_and(|announced| announced.evaluates),
        })
    }

    /// Returns the newest format in which a data directory allows a group to be bootstrapped.
    pub(crate) fn first_format(&self, group: GroupId, id: ServerId, identity: Identity) -> Format {
        let announced = self.announcement(group, id, identity).and_then(|(_, announced)| announced);
        announced.map_or(Format::FIRST, |announced| announced.first_format)
    }

    fn announcement(&self, group: GroupId, id: ServerId, identity: Identity) -> Option<(&Peer, Option<Announcement>)> {
        self.streams.values().filter(|stream| stream.dialed.is_none()).find_map(|stream| {
            let peer =
                stream.peer().filter(|it| (it.id, it.identity, it.purpose) == (id, identity, Purpose::Messages))?;
            Some((peer, stream.versions.get(&group).copied()))
        })
    }

    // ---- lineages ----

    /// Records the group lineage that the peer announced on a connection. Returns whether it is new for that
    /// connection.
    pub(crate) fn note_lineage(&mut self, connection: ConnectionId, group: GroupId, lineage: Lineage) -> bool {
        let stream = self.streams.get_mut(&connection);
        stream.is_some_and(|stream| stream.lineages.insert(group, lineage) != Some(lineage))
    }

    /// Sends [`PeerMessage::Deleted`] or [`PeerMessage::NotStored`] on a connection. If the connection lacks capacity,
    /// it is closed so that the peer asks again.
    pub(crate) fn disown(
        &mut self,
        on: ConnectionId,
        group: GroupId,
        message: &PeerMessage,
        effects: &mut Vec<Effect>,
    ) {
        let peer = self.streams.get(&on).and_then(Stream::peer);
        if peer.is_some_and(|peer| peer.purpose == Purpose::Messages) && !self.send_on(on, group, None, message) {
            self.close(on, effects);
        }
    }

    /// Sends such a message to all peers, because even non-members may still store the group's lineage for their
    /// connection.
    pub(crate) fn disown_to_all(&mut self, group: GroupId, message: &PeerMessage, effects: &mut Vec<Effect>) {
        for dialed in Vec::from_iter(self.links.values().filter_map(|link| link.dialed)) {
            self.forget_lineage(dialed, group);
            self.disown(dialed, group, message, effects);
        }
    }

    /// Discards a connection's state for a group that the dialer no longer has.
    pub(crate) fn forget_lineage(&mut self, connection: ConnectionId, group: GroupId) {
        if let Some(stream) = self.streams.get_mut(&connection) {
            stream.lineages.remove(&group);
            stream.versions.remove(&group);
            stream.statements.forget(group);
        }
    }

    /// Returns the group lineage that the peer announced on a connection.
    pub(crate) fn lineage(&self, connection: ConnectionId, group: GroupId) -> Option<Lineage> {
        self.streams.get(&connection)?.lineages.get(&group).copied()
    }

    /// Returns whether a peer has announced a group lineage other than `own` on any open connection.
    pub(crate) fn has_other_lineage(&self, id: ServerId, group: GroupId, own: Lineage) -> bool {
        let streams = self.streams.values().filter(|stream| stream.peer().is_some_and(|peer| peer.id == id));
        streams.filter_map(|stream| stream.lineages.get(&group)).any(|lineage| *lineage != own)
    }

    /// Returns the outbound and inbound connections for a leader, provided that both are open and the leader has
    /// announced the group's lineage on the inbound one.
    pub(crate) fn route(
        &self,
        group: GroupId,
        lineage: Lineage,
        leader: ServerId,
        identity: Identity,
    ) -> Option<(ConnectionId, ConnectionId)> {
        let there = self.links.get(&leader)?.dialed?;
        self.peer(leader).filter(|peer| peer.identity == identity)?;

        let is_back = |connection: &Connection| {
            let peer = connection.peer().filter(|peer| !connection.is_dialed() && peer.purpose == Purpose::Messages);
            peer.is_some_and(|peer: &Peer| (peer.id, peer.identity) == (leader, identity))
        };
        let (&back, _) = self.streams.iter().find(|(_, stream)| {
            stream.connection.as_ref().is_some_and(is_back) && stream.lineages.get(&group) == Some(&lineage)
        })?;
        Some((there, back))
    }
}
