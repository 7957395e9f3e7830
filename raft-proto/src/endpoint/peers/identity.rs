//! Tracks which data directory each server ID belongs to, and the known incarnations of each directory
//! (docs/internals/architecture.md, "Identity").
//!
//! A directory that was wiped, copied or restored from a backup may have lost votes and entries that it had
//! acknowledged. The rules in this module prevent it from participating under its old ID.

use std::collections::BTreeMap;

use crate::storage::DirectoryKey;
use crate::transport::{Holds, Peer, RecoveredLineage, Refusal, RefusalKind, Registry};
use crate::types::{Identity, Incarnation, Member, ServerId, ServerName};

/// The maximum number of directories remembered. Once a server's groups have had this many members, it does not
/// remember new ones.
const MAX_REMEMBERED: usize = 16 << 10;

/// This server's knowledge of its own and its peers' data directories.
#[derive(Debug)]
pub(crate) struct Identities {
    /// The incarnations of this server's directory, ending with the current one.
    history: Vec<Incarnation>,
    /// The key with which the directory recognizes the incarnations that it started.
    key: DirectoryKey,
    /// Whether the directory is a recovered copy, which previously had a different key.
    is_copy: bool,
    /// The last known incarnation of each peer's directory.
    remembered: BTreeMap<Identity, Incarnation>,
    /// The IDs that a committed configuration binds to a directory.
    bound: BTreeMap<ServerId, Identity>,
    /// The server names that those configurations assign to the IDs.
    names: BTreeMap<ServerId, Option<ServerName>>,
    /// The most recently disproved newcomer for each member's directory, with its disproof (`peers/newcomers.rs`).
    disproved: BTreeMap<Identity, (Incarnation, Incarnation)>,
    /// The lineages that began with a recovery or restore (`../superseded.rs`).
    pub(crate) recovered_lineages: Vec<RecoveredLineage>,
}

impl Identities {
    pub(crate) fn new(
        history: Vec<Incarnation>,
        key: DirectoryKey,
        is_copy: bool,
        remembered: BTreeMap<Identity, Incarnation>,
    ) -> Self {
        Self {
            history,
            key,
            is_copy,
            remembered,
            bound: BTreeMap::new(),
            names: BTreeMap::new(),
            disproved: BTreeMap::new(),
            recovered_lineages: Vec::new(),
        }
    }

    /// Binds a member's ID to its directory and name. Returns whether the directory binding is new.
    pub(crate) fn bind(&mut self, &Member { id, identity, name, .. }: &Member) -> bool {
        self.names.insert(id, name);
        self.bound.insert(id, identity) != Some(identity)
    }

    /// Releases an ID, so that any directory may use it.
    pub(crate) fn unbind(&mut self, id: ServerId) {
        self.names.remove(&id);
        self.bound.remove(&id);
    }

    /// Returns the directory to which an ID is bound.
    pub(crate) fn bound(&self, id: ServerId) -> Option<Identity> {
        self.bound.get(&id).copied()
    }

    /// Remembers the incarnation of a member's directory, and returns whether it must be recorded in the log.
    /// Non-members are not remembered, because anyone can invent an unlimited number of them.
    pub(crate) fn remember(&mut self, peer: &Peer) -> bool {
        let is_member = self.bound.get(&peer.id) == Some(&peer.identity);
        let has_capacity = self.remembered.len() < MAX_REMEMBERED || self.remembered.contains_key(&peer.identity);
        peer.may_remember
            && is_member
            && has_capacity
            && self.remembered.insert(peer.identity, peer.incarnation) != Some(peer.incarnation)
    }

    /// Records that the connected incarnation of a member's directory has disproved a newcomer.
    pub(crate) fn note_disproof(&mut self, identity: Identity, newcomer: Incarnation, disproof: Incarnation) {
        self.disproved.insert(identity, (newcomer, disproof));
    }

    /// Returns the disproof for an incarnation that was started by a copy of this server's directory, or `None` for any
    /// other incarnation.
    ///
    /// A disproof could also be used to stop this server, so it is given only to a peer that could already do that with
    /// the newcomer's incarnation.
    pub(crate) fn disprove(&self, newcomer: Incarnation) -> Option<Incarnation> {
        (self.history_has(newcomer) == Holds::No).then(|| self.key.incarnation(newcomer.number, !newcomer.nonce))
    }

    fn history_has(&self, pair: Incarnation) -> Holds {
        if self.history.contains(&pair) {
            Holds::Yes
        } else if !self.key.has_begun(&pair) {
            // Members of the old group must continue to remember the original directory, because that is how they
            // detect its other copies.
            if self.is_copy { Holds::TooOld } else { Holds::Void }
        } else if self.history.first().is_some_and(|oldest| pair.number < oldest.number) {
            Holds::TooOld
        } else {
            Holds::No
        }
    }

    /// Returns the number of remembered directories.
    #[cfg(test)]
    pub(crate) fn remembered(&self) -> usize {
        self.remembered.len()
    }

    /// Returns the registry that a handshake consults. `connected` contains the currently connected directories, and
    /// `peers` those with a message connection.
    pub(crate) fn registry(
        &self,
        connected: BTreeMap<ServerId, Identity>,
        peers: Vec<&Peer>,
    ) -> impl Registry + use<'_> {
        let bound = peers.into_iter().filter(|peer| self.bound.get(&peer.id) == Some(&peer.identity));
        Known { identities: self, connected, members: bound.map(|peer| (peer.identity, peer.incarnation)).collect() }
    }
}

struct Known<'a> {
    identities: &'a Identities,
    connected: BTreeMap<ServerId, Identity>,
    members: BTreeMap<Identity, Incarnation>,
}

impl Registry for Known<'_> {
    fn check_peer(&self, id: ServerId, identity: Identity, name: Option<ServerName>) -> Result<(), Refusal> {
        // A certificate that authenticates a name does not authenticate an ID.
        if self.identities.names.get(&id).is_some_and(|bound| *bound != name) {
            let text =
                format!("server {id} is known to its groups by a different name: restart it under its original name");
            return Err(Refusal::new(RefusalKind::IdentityBound, text));
        }

        match (self.identities.bound.get(&id), self.connected.get(&id)) {
            (Some(bound), _) if *bound != identity => Err(Refusal::new(
                RefusalKind::IdentityBound,
                format!(
                    "server ID {id} belongs to another data directory, not {identity}: a new, wiped or copied \
                     directory may have lost votes and cannot reuse an old ID. If you restored a backup to \
                     replace the group, stop its old servers. Otherwise, put the old directory back, or start with an \
                     empty one under a new ID and add that server"
                ),
            )),
            // No configuration determines which of the two owns the ID. Keep the connected one, because otherwise they
            // would break each other's connections forever.
            (None, Some(connected)) if *connected != identity => Err(Refusal::new(
                RefusalKind::IdInUse,
                format!(
                    "server ID {id} is in use by another data directory that is already connected, and {identity} \
                     claimed the same ID: stop one of the two servers, or give it a different ID"
                ),
            )),
            _ => Ok(()),
        }
    }

    fn remembered(&self, identity: Identity) -> Option<Incarnation> {
        self.identities.remembered.get(&identity).copied()
    }

    fn history_has(&self, pair: Incarnation) -> Holds {
        self.identities.history_has(pair)
    }

    fn has_other_name(&self, id: ServerId, name: ServerName) -> bool {
        self.identities.names.get(&id).is_some_and(|bound| *bound != Some(name))
    }

    fn connected(&self, identity: Identity) -> Option<Incarnation> {
        self.members.get(&identity).copied()
    }

    fn disproof(&self, identity: Identity, incarnation: Incarnation) -> Option<Incarnation> {
        let &(newcomer, disproof) = self.identities.disproved.get(&identity)?;
        (newcomer == incarnation).then_some(disproof)
    }

    fn recovered_lineages(&self) -> &[RecoveredLineage] {
        &self.identities.recovered_lineages
    }
}
