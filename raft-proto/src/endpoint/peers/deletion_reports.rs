//! What peers have said about the deletion of a group that this server does not have (`../lifecycle/deletion.rs`).

use super::Peers;
use crate::types::{ConnectionId, Lineage, ServerId};

/// What a server that does not have a group has heard about its deletion. Each response holds the deleted lineage, if
/// it reports one, and is valid until its connection closes, because the peer may return with a restored directory.
#[derive(Debug, Default)]
pub(crate) struct DeletionReports(Vec<(ConnectionId, Option<Lineage>)>);

impl DeletionReports {
    /// Returns a peer that reports the group as deleted, and the deleted lineage.
    pub(crate) fn reported(&self, peers: &Peers) -> Option<(ServerId, Lineage)> {
        self.0.iter().find_map(|&(connection, deleted)| Some((peers.peer_at(connection)?.id, deleted?)))
    }

    /// Returns the deleted lineage if no connected peer may store another one.
    pub(crate) fn undisputed(&self, peers: &Peers) -> Option<Lineage> {
        let (_, lineage) = self.reported(peers)?;
        peers.connected().all(|id| self.has_response(peers, id)).then_some(lineage)
    }

    /// Records a peer's response, and forgets those whose connections have closed.
    pub(crate) fn add(&mut self, peers: &Peers, connection: ConnectionId, deleted: Option<Lineage>) {
        self.0.retain(|&(other, _)| other != connection && peers.is_open(other));
        self.0.push((connection, deleted));
    }

    pub(crate) fn has_response(&self, peers: &Peers, id: ServerId) -> bool {
        self.0.iter().any(|&(connection, _)| peers.peer_at(connection).is_some_and(|peer| peer.id == id))
    }
}
