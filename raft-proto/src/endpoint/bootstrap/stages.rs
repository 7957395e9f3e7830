//! How a group gets its bootstrap entry at this server (docs/design/architecture.md, "Bootstrap").
//!
//! *Bootstrapping:* every initial member is started with the same arguments. The member with the lowest id makes the bootstrap
//! entry. It does so while all other members are connected to it at once, all were started with the same arguments, and none has
//! such an entry. Each other member takes it, byte for byte, from a member that has it. The entry names the data directory of
//! every member, so that a wiped directory cannot take part under an old id.
//!
//! *Joining:* a server that is started with the addresses of some members gets the bootstrap entry from any of them, and waits
//! until a leader adds it.
//!
//! A *witness* always joins (`witness.rs`), and agrees to any arguments meanwhile. The lowest id of a full member counts.
//!
//! A *named* server always joins. If it is an initial member, it may bootstrap the group meanwhile (`named.rs`).
//!
//! Until the bootstrap entry is durable, a member neither asks for votes nor grants them.

use std::time::Duration;

use super::fixed::{Bootstrapping, Introduction};
use super::named::{NamedBootstrap, check_ballot, is_chosen};
use super::replacement;
use crate::endpoint::bootstrap::bootstrap_entry::{BootstrapEntry, lineage_of};
use crate::endpoint::context::{Bootstrapped, Common, Context, WARN_AFTER};
use crate::endpoint::event::{ConnectionId, HostEvent};
use crate::endpoint::peers::Peers;
use crate::raft::{Directory, Raft, Restored};
use crate::transport::{Peer, PeerMessage};
use crate::types::{Ballot, Entry, HardState, Lineage, Position, Role, ServerId};

/// How this server gets the bootstrap entry of a group, until it has it.
#[derive(Debug, Default)]
pub(crate) enum Bootstrap {
    /// The group is new: its initial members bootstrap it.
    Bootstrapping(Bootstrapping),
    /// The group runs elsewhere: this server asks its members for the bootstrap entry.
    Joining(Joining),
    /// The bootstrap entry is durable.
    #[default]
    Done,
}

/// A group that this server is to join.
#[derive(Debug)]
pub(crate) struct Joining {
    /// The bootstrap entry and the group's lineage, once they are appended and until they are durable. This server then takes no
    /// others.
    entry: Option<(Entry, Lineage)>,
    /// The last reason for which this server cannot join with its arguments, and the server that gave it.
    refusal: Option<(ServerId, String)>,
    /// At an initial member, until it has heard that the group exists.
    named: Option<NamedBootstrap>,
    /// At a witness with a fixed id: the arguments with which a full member last asked it to bootstrap the group.
    agreed: Option<[u8; 32]>,
}

impl Bootstrap {
    /// Why the role of this server is still [`Role::Bootstrapping`].
    pub(crate) fn obstacle(&self, common: &Common, me: ServerId, peers: &Peers) -> String {
        if let Some(reason) = &common.left_out {
            return reason.clone();
        }
        let refusal = match self {
            Self::Bootstrapping(bootstrapping) => &bootstrapping.refusal,
            Self::Joining(joining) => &joining.refusal,
            Self::Done => &None,
        };
        match (refusal, self) {
            (Some((_, reason)), _) => reason.clone(),
            (None, Self::Bootstrapping(bootstrapping)) => {
                let members = bootstrapping.members.iter().map(|member| (member.id, &*member.address));
                missing(me, peers, members).unwrap_or_else(|| "not all members have started the group".into())
            }
            (None, Self::Joining(Joining { named: Some(named), .. })) => named.obstacle(peers),
            (None, Self::Joining(Joining { agreed: Some(_), .. })) => {
                "not all members have started the group: the full servers say which one is missing".into()
            }
            (None, Self::Joining(_) | Self::Done) => "this server waits until the group's leader adds it".into(),
        }
    }

    /// Tells the host why the group is not bootstrapped yet, or has no leader.
    pub(crate) fn warn(&self, cx: &mut Context<'_>) {
        match self {
            Self::Bootstrapping(_) => {
                let obstacle = self.obstacle(cx.common, cx.me(), cx.peers);
                cx.warn(format_args!("it is not bootstrapped yet, which needs all its members once: {obstacle}"));
            }
            _ if cx.common.role() == Role::Bootstrapping => cx.warn(self.obstacle(cx.common, cx.me(), cx.peers)),
            _ => {
                let is_waiting = |raft: &&Raft| raft.leader().is_none() && raft.removed().is_none();
                let Some(raft) = cx.common.raft().filter(is_waiting) else { return };
                let members = &raft.configuration().members;
                let members = members.iter().map(|member| (member.id, &*member.address));
                let obstacle = missing(cx.me(), cx.peers, members);
                let obstacle = obstacle.unwrap_or_else(|| "this server is connected to all members".into());
                cx.warn(format_args!("it has had no leader for {} s: {obstacle}", WARN_AFTER.as_secs()));
            }
        }
    }

    // ---- introductions ----

    /// Tells a peer with which arguments this server was started, and whether it has a bootstrap entry. This is repeated on
    /// every new connection, because an answer may have been lost with the old one.
    pub(crate) fn introduce(&self, cx: &mut Context<'_>, to: ServerId) {
        if cx.common.stopped.is_some() {
            return;
        }
        cx.announce(to);
        let message = match self {
            Self::Joining(joining) => {
                joining.named.iter().for_each(|named| named.introduce(cx, to));
                if let Some(digest) = joining.agreed.filter(|_| joining.entry.is_none()) {
                    cx.send(to, &PeerMessage::Introduce { digest, bootstrapped: None });
                }
                return self.ask_to_join(cx, to);
            }
            Self::Bootstrapping(bootstrapping) if bootstrapping.others(cx.me()).any(|other| other == to) => {
                PeerMessage::Introduce { digest: bootstrapping.digest, bootstrapped: None }
            }
            Self::Bootstrapping(_) => return,
            Self::Done => {
                let Some(bootstrapped) = cx.common.active() else { return };
                let (lineage, configuration) = (bootstrapped.lineage, bootstrapped.raft.configuration());
                // A witness that has lost its directory does not know for which groups to ask.
                let witness_name = cx.peers.peer(to).filter(|peer| peer.is_witness).and_then(|peer| peer.name);
                let has_place = witness_name.is_some_and(|name| configuration.named(name).is_some());
                if cx.peers.has_other_lineage(to, cx.common.id, lineage) {
                    PeerMessage::LineageRefused(lineage)
                } else if configuration.member(to).is_some() || has_place {
                    PeerMessage::Introduce { digest: bootstrapped.digest, bootstrapped: Some(lineage) }
                } else {
                    return;
                }
            }
        };
        cx.send(to, &message);
    }

    /// Asks the other members again for the group, or for a place in it.
    pub(crate) fn ask_again(&self, cx: &mut Context<'_>) {
        match self {
            Self::Bootstrapping(bootstrapping) => {
                bootstrapping.others(cx.me()).for_each(|peer| self.introduce(cx, peer))
            }
            Self::Joining(_) => cx.peers.ids().into_iter().for_each(|peer| self.introduce(cx, peer)),
            Self::Done => cx.peers.ids().into_iter().for_each(|peer| replacement::ask(cx, peer)),
        }
    }

    /// A peer said with which arguments it was started.
    pub(crate) fn on_introduce(&mut self, cx: &mut Context<'_>, from: ServerId, digest: [u8; 32], said: Introduction) {
        let (own_digest, bootstrapped) = match (&mut *self, cx.common.bootstrapped.as_ref()) {
            // Two witnesses would answer each other for ever.
            (Self::Joining(joining), _) if cx.settings.is_witness && !said.directory.is_witness => {
                joining.agreed = Some(digest).filter(|_| !said.is_bootstrapped);
                return self.introduce(cx, from);
            }
            (Self::Joining(_), _) | (Self::Done, None) => return,
            (Self::Bootstrapping(bootstrapping), _) => (bootstrapping.digest, None),
            (Self::Done, Some(bootstrapped)) => (bootstrapped.digest, Some(bootstrapped.lineage)),
        };
        if digest != own_digest {
            if let Self::Bootstrapping(bootstrapping) = self {
                bootstrapping.introduced.remove(&from);
            }
            let reason = format!(
                "server {} was started for group {} with another cluster, group or member list: start all initial members \
                 with the same arguments. After a restore, the other servers must join, not bootstrap",
                cx.me(),
                cx.id()
            );
            cx.send(from, &PeerMessage::BootstrapRefused { reason: reason.clone() });
            let reason = format!("server {from} and this one were started with different arguments: {reason}");
            if let Self::Bootstrapping(bootstrapping) = self {
                bootstrapping.refusal = Some((from, reason.clone()));
            }
            return cx.report_refusal(from, reason);
        }
        let Self::Bootstrapping(bootstrapping) = self else {
            if !said.is_bootstrapped {
                cx.send(from, &PeerMessage::Introduce { digest, bootstrapped });
            }
            return;
        };
        if bootstrapping.entry.is_some() {
            return;
        }
        // Its arguments were corrected.
        bootstrapping.refusal.take_if(|(by, _)| *by == from);
        let before = bootstrapping.introduced.insert(from, said).filter(|before| cx.peers.is_open(before.connection));
        let is_news =
            before.is_none_or(|it| (it.directory, it.is_bootstrapped) != (said.directory, said.is_bootstrapped));
        if said.is_bootstrapped {
            cx.send(from, &PeerMessage::BootstrapEntryRequest { digest: Some(digest) });
            return;
        }
        if is_news {
            // The peer may have ignored an earlier introduction, because its host had not started the group yet.
            self.introduce(cx, from);
        }
        self.bootstrap_if_ready(cx);
    }

    /// An initial member told this named server that it is empty.
    pub(crate) fn on_named_bootstrap(
        &mut self,
        cx: &mut Context<'_>,
        from: (&Peer, ConnectionId),
        digest: [u8; 32],
        ballot: Ballot,
    ) {
        let Self::Joining(Joining { named: Some(named), refusal, .. }) = self else { return };
        let id = from.0.id;
        if let Err(reason) = named.on_named_bootstrap(cx, from, digest, ballot) {
            cx.send(id, &PeerMessage::BootstrapRefused { reason: reason.clone() });
            return self.on_refused(cx, id, reason);
        }
        refusal.take_if(|(by, _)| *by == id);
        self.bootstrap_if_ready(cx);
    }

    /// A member told this named server that the group exists: it takes no part in a bootstrap any more.
    pub(crate) fn end_named_bootstrap(&mut self) {
        if let Self::Joining(joining) = self {
            joining.named = None;
        }
    }

    /// Makes the bootstrap entry, if this server is the one to do so and all others are ready.
    pub(crate) fn bootstrap_if_ready(&mut self, cx: &mut Context<'_>) {
        if let Self::Joining(joining) = self {
            return joining.bootstrap_if_ready(cx);
        }
        let Self::Bootstrapping(bootstrapping) = self else { return };
        let may_bootstrap = cx.server.takes_part() && cx.common.stopped.is_none() && bootstrapping.entry.is_none();
        let connected = |id| cx.peers.peer(id).map(|peer| peer.identity);
        let is_open = |connection| cx.peers.is_open(connection);
        let others = bootstrapping.all_others(cx.me(), connected, is_open);
        let Some(mut directories) = others.filter(|_| may_bootstrap) else { return };
        if !directories.range(..cx.me()).all(|(_, lower)| lower.is_witness) {
            return;
        }
        directories.insert(cx.me(), Directory::plain(cx.server.identity));
        let Bootstrapping { members, settings, .. } = &*bootstrapping;
        let payload =
            BootstrapEntry::new(&cx.server.me.cluster, cx.id(), members, settings, &directories, cx.first_revision());
        let payload = payload.with_versions(|members| cx.first_versions(members));
        match cx.check_first_members(payload.configuration()) {
            Ok(()) => bootstrapping.take_entry(cx, payload.to_entry(), &payload),
            Err(reason) => self.on_refused(cx, cx.me(), reason),
        }
    }

    // ---- the bootstrap entry ----

    /// A peer asks for the bootstrap entry.
    pub(crate) fn on_bootstrap_entry_request(cx: &mut Context<'_>, from: ServerId, digest: Option<[u8; 32]>) {
        let Some(bootstrapped) = cx.common.active() else { return };
        if digest.is_none_or(|digest| digest == bootstrapped.digest) {
            let (lineage, is_chosen, entry) =
                (bootstrapped.lineage, is_chosen(bootstrapped), bootstrapped.bootstrap_entry.clone());
            cx.send(from, &PeerMessage::BootstrapEntry { lineage, is_chosen, entry });
        }
    }

    /// A peer sent the bootstrap entry.
    pub(crate) fn on_bootstrap_entry(
        &mut self,
        cx: &mut Context<'_>,
        from: ServerId,
        entry: Entry,
        lineage: Lineage,
        is_chosen: bool,
    ) {
        if cx.common.stopped.is_some() {
            return;
        }
        let versions = BootstrapEntry::read(&entry).map(|payload| payload.configuration().versions).unwrap_or_default();
        let too_old = |reason| format!("server {} cannot be a member of group {}, because {reason}", cx.me(), cx.id());
        let is_new_enough = cx.program().check_new_enough(versions).map_err(too_old);
        let taken = match self {
            _ if is_new_enough.is_err() => is_new_enough,
            Self::Bootstrapping(bootstrapping) if bootstrapping.entry.is_none() => {
                let checked = bootstrapping.check_entry(&entry, cx.me(), cx.server.identity);
                checked.map(|payload| bootstrapping.take_entry(cx, entry, &payload))
            }
            Self::Joining(joining) => BootstrapEntry::read(&entry)
                .and_then(|payload| {
                    payload.check_join(&cx.server.me.cluster, cx.id()).and(check_ballot(cx, &payload, is_chosen))
                })
                .map(|()| joining.take_entry(cx, entry, lineage)),
            _ => Ok(()),
        };
        if let Err(reason) = taken {
            self.on_refused(cx, from, reason);
        }
    }

    /// This server cannot bootstrap or join the group with its arguments.
    pub(crate) fn on_refused(&mut self, cx: &mut Context<'_>, from: ServerId, reason: String) {
        let refusal = match self {
            Self::Bootstrapping(bootstrapping) => &mut bootstrapping.refusal,
            Self::Joining(joining) => &mut joining.refusal,
            Self::Done => return,
        };
        *refusal = Some((from, reason.clone()));
        cx.report_refusal(from, reason);
    }

    /// Asks a peer for the bootstrap entry, if this server is to join the group.
    pub(crate) fn ask_to_join(&self, cx: &mut Context<'_>, peer: ServerId) {
        if matches!(self, Self::Joining(Joining { entry: None, .. })) && cx.common.stopped.is_none() {
            match cx.settings.name {
                Some(_) => replacement::ask(cx, peer),
                None => _ = cx.send(peer, &PeerMessage::BootstrapEntryRequest { digest: None }),
            }
        }
    }

    /// The bootstrap entry is durable: the group runs.
    pub(crate) fn bootstrapped(&mut self, cx: &mut Context<'_>) {
        let seed = cx.random.u64(..);
        let (bootstrap_entry, lineage, others) = match self {
            _ if cx.common.stopped.is_some() => return,
            Self::Bootstrapping(bootstrapping) => {
                let Some(entry) = bootstrapping.entry.take() else { return };
                let lineage = lineage_of(&entry);
                (entry, lineage, bootstrapping.others(cx.me()).collect())
            }
            Self::Joining(joining) => {
                let Some((entry, lineage)) = joining.entry.take() else { return };
                (entry, lineage, if cx.settings.name.is_some() { cx.peers.ids() } else { Vec::new() })
            }
            Self::Done => return,
        };
        let Ok(payload) = BootstrapEntry::read(&bootstrap_entry) else { return };
        let (first, floor) = (bootstrap_entry.last_revision, cx.settings.revision_floor);
        if first < floor && lineage == lineage_of(&bootstrap_entry) {
            cx.warn(format_args!(
                "its revisions begin at {first}, below this server's revision_floor of {floor}: the server that bootstrapped the group \
                 had a lower one. Bootstrap the group again with this floor on all servers, or run `raftctl recover --revision-floor`"
            ));
        }
        let restored = Restored {
            longest_lease: Duration::ZERO,
            hard_state: HardState::default(),
            base: Position::default(),
            term_runs: vec![(bootstrap_entry.index, 0)],
            last: bootstrap_entry.index,
            last_log_time: bootstrap_entry.log_time,
            last_revision: bootstrap_entry.last_revision,
            commit: bootstrap_entry.index,
            configurations: vec![(bootstrap_entry.index, payload.configuration().clone())],
            tail: vec![bootstrap_entry.clone()],
        };
        let raft = Raft::new(cx.me(), cx.settings.raft_options(), restored, seed, cx.now);
        let may_have_old_holders = lineage != lineage_of(&bootstrap_entry);
        let bootstrapped =
            Bootstrapped { raft, bootstrap_entry, lineage, digest: payload.digest(), may_have_old_holders };
        cx.common.bootstrapped = Some(Box::new(bootstrapped));
        (*self, cx.common.left_out) = (Self::Done, None);
        cx.log.set_recorded_commit(cx.id(), 1);
        cx.host_event(HostEvent::Bootstrapped { group: cx.id() });
        cx.know_members();
        others.into_iter().for_each(|peer| self.introduce(cx, peer));
    }
}

impl Joining {
    /// `named`: this server is an initial member of the group.
    pub(crate) fn new(named: Option<NamedBootstrap>) -> Self {
        Self { entry: None, refusal: None, named, agreed: None }
    }

    /// Makes the bootstrap entry, if this server is the bootstrap coordinator and all other initial members are empty.
    fn bootstrap_if_ready(&mut self, cx: &mut Context<'_>) {
        let named = self.named.as_ref().filter(|_| cx.server.takes_part() && cx.common.stopped.is_none());
        let Some(payload) = named.and_then(|named| named.bootstrap_entry(cx)) else { return };
        if let Err(reason) = cx.check_first_members(payload.configuration()) {
            self.refusal = Some((cx.me(), reason.clone()));
            return cx.report_refusal(cx.me(), reason);
        }
        let entry = payload.to_entry();
        let lineage = lineage_of(&entry);
        self.take_entry(cx, entry, lineage);
    }

    /// As [`Bootstrapping::take_entry`]. `lineage` is the one that the group has now.
    fn take_entry(&mut self, cx: &mut Context<'_>, entry: Entry, lineage: Lineage) {
        self.named = None;
        if self.entry.is_none() {
            cx.log.bootstrap(cx.id(), entry.clone(), lineage);
            self.entry = Some((entry, lineage));
        }
    }
}

/// Names the other members to which this server has no connection. `None` if it is connected to all.
fn missing<'a>(me: ServerId, peers: &Peers, members: impl Iterator<Item = (ServerId, &'a str)>) -> Option<String> {
    let connected: Vec<_> = peers.connected().collect();
    let missing = members.filter(|(id, _)| *id != me && !connected.contains(id));
    let names: Vec<_> = missing.map(|(id, address)| format!("server {id} ({address})")).collect();
    (!names.is_empty()).then(|| format!("there is no connection to {}", names.join(" and ")))
}
