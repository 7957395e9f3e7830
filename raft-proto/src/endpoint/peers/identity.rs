//! Which server id belongs to which data directory, and which incarnations of a directory are known
//! (docs/design/architecture.md, "Identity").
//!
//! A directory that was wiped, copied or restored from a backup may have forgotten votes and acknowledged entries.
//! These rules keep it from taking part under its old id.

use std::collections::BTreeMap;

use crate::storage::DirectoryKey;
use crate::transport::{Holds, Peer, Refusal, RefusalKind, Registry};
use crate::types::{Identity, Incarnation, Member, ServerId, ServerName};

/// The most directories that are remembered. A server whose groups had more members remembers no new ones.
const MAX_REMEMBERED: usize = 16 << 10;

/// What this server knows of data directories.
#[derive(Debug)]
pub(crate) struct Identities {
    /// The incarnations of its own directory, the present one last.
    history: Vec<Incarnation>,
    /// By this key, the directory recognizes incarnations that it began.
    key: DirectoryKey,
    /// The directory is a recovered copy, which had another key before.
    is_copy: bool,
    /// The last known incarnation of each peer's directory.
    remembered: BTreeMap<Identity, Incarnation>,
    /// Ids that a committed configuration binds to a directory.
    bound: BTreeMap<ServerId, Identity>,
    /// The names that these configurations give them.
    names: BTreeMap<ServerId, Option<ServerName>>,
    /// The last newcomer of a member's directory that was disproved, and its disproof (`peers/newcomers.rs`).
    disproved: BTreeMap<Identity, (Incarnation, Incarnation)>,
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
        }
    }

    /// Binds the id of a member to its directory and its name. Returns whether that is new.
    pub(crate) fn bind(&mut self, &Member { id, identity, name, .. }: &Member) -> bool {
        self.names.insert(id, name);
        self.bound.insert(id, identity) != Some(identity)
    }

    /// The directory to which an id is bound.
    #[cfg(test)]
    pub(crate) fn bound(&self, id: ServerId) -> Option<Identity> {
        self.bound.get(&id).copied()
    }

    /// Remembers the incarnation of a member's directory. Returns whether the log must record it. Nothing is remembered of
    /// other servers: any program can make up new ones without end.
    pub(crate) fn remember(&mut self, peer: &Peer) -> bool {
        let is_member = self.bound.get(&peer.id) == Some(&peer.identity);
        let has_capacity = self.remembered.len() < MAX_REMEMBERED || self.remembered.contains_key(&peer.identity);
        peer.may_remember
            && is_member
            && has_capacity
            && self.remembered.insert(peer.identity, peer.incarnation) != Some(peer.incarnation)
    }

    /// The connected incarnation of a member's directory has disproved a newcomer.
    pub(crate) fn note_disproof(&mut self, identity: Identity, newcomer: Incarnation, disproof: Incarnation) {
        self.disproved.insert(identity, (newcomer, disproof));
    }

    /// The disproof of an incarnation that a copy of this server's directory began. `None` for every other incarnation.
    ///
    /// A disproof could stop this server, too. So only a peer gets it that could do so anyway, with the newcomer's incarnation.
    pub(crate) fn disprove(&self, newcomer: Incarnation) -> Option<Incarnation> {
        (self.history_has(newcomer) == Holds::No).then(|| self.key.incarnation(newcomer.number, !newcomer.nonce))
    }

    fn history_has(&self, pair: Incarnation) -> Holds {
        if self.history.contains(&pair) {
            Holds::Yes
        } else if !self.key.has_begun(&pair) {
            // Members of the old group must go on to remember the original: that is how they detect its other copies.
            if self.is_copy { Holds::TooOld } else { Holds::Void }
        } else if self.history.first().is_some_and(|oldest| pair.number < oldest.number) {
            Holds::TooOld
        } else {
            Holds::No
        }
    }

    /// How many directories are remembered.
    #[cfg(test)]
    pub(crate) fn remembered(&self) -> usize {
        self.remembered.len()
    }

    /// Answers the questions of a handshake. `connected` holds the directories that are connected now, and `peers` those
    /// with a connection for messages.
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
        // A certificate that proves a name proves no id.
        if self.identities.names.get(&id).is_some_and(|bound| *bound != name) {
            let text = format!(
                "server {id} has another name in its groups: start its data directory under the name that it had"
            );
            return Err(Refusal::new(RefusalKind::IdentityBound, text));
        }
        match (self.identities.bound.get(&id), self.connected.get(&id)) {
            (Some(bound), _) if *bound != identity => Err(Refusal::new(
                RefusalKind::IdentityBound,
                format!(
                    "server id {id} belongs to another data directory than {identity}: a directory that is new, \
                     wiped or copied may have forgotten votes and never takes part under an old id. Put the old directory \
                     back, or start with an empty one under a new id and add that"
                ),
            )),
            // No configuration says which of the two owns the id. The connected one stays: otherwise the two would
            // break each other's connections for ever.
            (None, Some(connected)) if *connected != identity => Err(Refusal::new(
                RefusalKind::IdInUse,
                format!(
                    "server id {id} is in use by another data directory, which is connected, and {identity} came \
                     under the same id: stop one of the two servers, or give it another id"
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
}
