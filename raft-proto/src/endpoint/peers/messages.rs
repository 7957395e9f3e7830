//! Messages to and from peers: which connection each one takes, and whether the sender may say it.
//!
//! A message of a group counts only if its sender named the group's own lineage on the same connection, and if its data
//! directory is the one that the group's configuration names.

use super::{Peers, Stream};
use crate::endpoint::event::{ConnectionId, Effect};
use crate::transport::{Connection, MAX_GROUPS, Peer, PeerMessage, Purpose};
use crate::types::{GroupId, Identity, Lineage, Program, ServerId, Time, Version, VersionRange};

impl Peers {
    /// Sends a message of a group to a peer. `identity` is the data directory that the group's configuration names, if
    /// it names the peer. Returns false if the peer is not connected, is not the one named, or has no capacity for the
    /// message.
    pub(crate) fn send(
        &mut self,
        group: GroupId,
        lineage: Option<Lineage>,
        (to, identity): (ServerId, Option<Identity>),
        message: &PeerMessage,
    ) -> bool {
        let dialled = self.links.get(&to).and_then(|link| link.dialled);
        let Some(connection) = dialled.and_then(|id| self.connection_mut(id)) else { return false };
        let Some(peer) = connection.peer() else { return false };
        identity.is_none_or(|identity| identity == peer.identity) && connection.send(group, lineage, message)
    }

    /// Sends a message of a group on this connection.
    pub(crate) fn send_on(
        &mut self,
        connection: ConnectionId,
        group: GroupId,
        lineage: Option<Lineage>,
        message: &PeerMessage,
    ) -> bool {
        self.connection_mut(connection).is_some_and(|connection| connection.send(group, lineage, message))
    }

    /// Hands the I/O layer the frames that may be sent now.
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
            assert!(frame.is_none(), "connection {id:?} has a frame to send, and is not in `to_send`");
        }
    }

    /// Closes the connection for messages to a peer.
    pub(crate) fn hang_up(&mut self, to: ServerId, effects: &mut Vec<Effect>) {
        let dialled = self.links.get(&to).and_then(|link| link.dialled);
        dialled.into_iter().for_each(|dialled| self.close(dialled, effects));
    }

    /// How many snapshots this server is sending to a peer.
    pub(crate) fn snapshots_to(&self, to: ServerId) -> usize {
        self.streams.values().filter(|stream| stream.dialled == Some((Some(to), Purpose::Snapshot))).count()
    }

    /// Whether a group may send proposals of this length to a leader now. They fill a small part of the connection: entries of
    /// other groups need it, too. Groups that wait are served in the order in which they came.
    pub(crate) fn may_forward(&mut self, connection: ConnectionId, group: GroupId, bytes: usize) -> bool {
        let most_bytes = self.limits.connection_bytes / 8;
        let Some(stream) = self.streams.get_mut(&connection) else { return true };
        if !stream.forwards.contains(&group) {
            stream.forwards.push_back(group);
        }
        let has_capacity = stream.forwarded_bytes == 0 || stream.forwarded_bytes + bytes <= most_bytes;
        has_capacity && stream.forwards.front() == Some(&group)
    }

    /// The first waiting group has sent its proposals. They count until [`Peers::answered`].
    pub(crate) fn forwarded(&mut self, connection: ConnectionId, bytes: usize) {
        if let Some(stream) = self.streams.get_mut(&connection) {
            stream.forwards.pop_front();
            stream.forwarded_bytes += bytes;
        }
    }

    /// A leader answered such proposals, or this server expects no answer any more.
    pub(crate) fn answered(&mut self, connection: ConnectionId, bytes: usize) {
        if let Some(stream) = self.streams.get_mut(&connection) {
            stream.forwarded_bytes -= bytes;
        }
        self.have_changed |= std::mem::take(&mut self.do_forwards_wait);
    }

    /// A group has nothing more to forward on a connection.
    pub(crate) fn stop_forwarding(&mut self, connection: ConnectionId, group: GroupId) {
        if let Some(stream) = self.streams.get_mut(&connection) {
            stream.forwards.retain(|waiting| *waiting != group);
        }
        self.have_changed |= std::mem::take(&mut self.do_forwards_wait);
    }

    /// How many bytes wait on a connection to be sent.
    pub(crate) fn pending_on(&self, connection: ConnectionId) -> usize {
        let connection = self.streams.get(&connection).and_then(|stream| stream.connection.as_ref());
        connection.map_or(0, Connection::pending_bytes)
    }

    /// Proposals for a leader wait until a connection has capacity: says so then, by [`Peers::take_changed`].
    pub(crate) fn wait_for_capacity(&mut self) {
        self.do_forwards_wait = true;
    }

    // ---- programs ----

    /// The peer has announced the versions of a state machine on a connection, or has withdrawn them.
    pub(crate) fn note_versions(
        &mut self,
        connection: ConnectionId,
        group: GroupId,
        said: Option<(VersionRange, Option<Version>)>,
    ) {
        let Some(Stream { versions, .. }) = self.streams.get_mut(&connection) else { return };
        versions.remove(&group);
        let has_place = versions.len() < MAX_GROUPS;
        versions.extend(said.filter(|_| has_place).map(|said| (group, said)));
    }

    /// What a data directory has announced for a group on its present connection to this server, if it has one.
    pub(crate) fn program(&self, group: GroupId, id: ServerId, identity: Identity) -> Option<Program> {
        self.streams.values().filter(|stream| stream.dialled.is_none()).find_map(|stream| {
            let peer =
                stream.peer().filter(|it| (it.id, it.identity, it.purpose) == (id, identity, Purpose::Messages))?;
            let (range, version_limit) = stream.versions.get(&group).copied().unwrap_or_default();
            Some(Program { format: peer.format, versions: Some(range).filter(|_| !peer.is_witness), version_limit })
        })
    }

    // ---- lineages ----

    /// The peer named the lineage of a group on a connection. Returns whether that is new there.
    pub(crate) fn note_lineage(&mut self, connection: ConnectionId, group: GroupId, lineage: Lineage) -> bool {
        let stream = self.streams.get_mut(&connection);
        stream.is_some_and(|stream| stream.lineages.insert(group, lineage) != Some(lineage))
    }

    /// Says on a connection that a group is deleted. If it has no capacity for that, it closes, and the peer asks again.
    pub(crate) fn say_deleted(
        &mut self,
        on: ConnectionId,
        (group, lineage): (GroupId, Lineage),
        effects: &mut Vec<Effect>,
    ) {
        let peer = self.streams.get(&on).and_then(Stream::peer);
        if peer.is_some_and(|peer| peer.purpose == Purpose::Messages)
            && !self.send_on(on, group, None, &PeerMessage::Deleted(lineage))
        {
            self.close(on, effects);
        }
    }

    /// Says it to all peers. Those that are no members may still hold the lineage on their connection.
    pub(crate) fn announce_deletion(&mut self, group: (GroupId, Lineage), effects: &mut Vec<Effect>) {
        for dialled in Vec::from_iter(self.links.values().filter_map(|link| link.dialled)) {
            self.forget_lineage(dialled, group.0);
            self.say_deleted(dialled, group, effects);
        }
    }

    /// The dialler of a connection says that a group is deleted.
    pub(crate) fn forget_lineage(&mut self, connection: ConnectionId, group: GroupId) {
        if let Some(stream) = self.streams.get_mut(&connection) {
            stream.lineages.remove(&group);
            stream.statements.forget(group);
        }
    }

    /// The lineage of a group that the peer named on a connection.
    pub(crate) fn lineage(&self, connection: ConnectionId, group: GroupId) -> Option<Lineage> {
        self.streams.get(&connection)?.lineages.get(&group).copied()
    }

    /// Whether a peer named another lineage of a group than `own`, on a connection that is open.
    pub(crate) fn has_other_lineage(&self, id: ServerId, group: GroupId, own: Lineage) -> bool {
        let streams = self.streams.values().filter(|stream| stream.peer().is_some_and(|peer| peer.id == id));
        streams.filter_map(|stream| stream.lineages.get(&group)).any(|lineage| *lineage != own)
    }

    /// The connections to a leader and back, if both are open and the leader named the group's lineage on its own.
    pub(crate) fn route(
        &self,
        group: GroupId,
        lineage: Lineage,
        leader: ServerId,
        identity: Identity,
    ) -> Option<(ConnectionId, ConnectionId)> {
        let there = self.links.get(&leader)?.dialled?;
        self.peer(leader).filter(|peer| peer.identity == identity)?;
        let is_back = |connection: &Connection| {
            let peer = connection.peer().filter(|peer| !connection.is_dialled() && peer.purpose == Purpose::Messages);
            peer.is_some_and(|peer: &Peer| (peer.id, peer.identity) == (leader, identity))
        };
        let (&back, _) = self.streams.iter().find(|(_, stream)| {
            stream.connection.as_ref().is_some_and(is_back) && stream.lineages.get(&group) == Some(&lineage)
        })?;
        Some((there, back))
    }
}
