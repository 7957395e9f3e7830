//! How this server obtains a group's bootstrap entry (docs/internals/architecture.md, "Bootstrap").
//!
//! *Bootstrapping:* every initial member is started with the same arguments. The member with the lowest ID creates the
//! bootstrap entry when all other members are connected to it simultaneously, have matching arguments and do not have a
//! bootstrap entry. The other members copy the entry, byte for byte, from any member that has it. The entry identifies
//! every member's data directory so that a wiped directory cannot participate under an old ID.
//!
//! *Joining:* a server that is started with the addresses of some members fetches the bootstrap entry from any of them
//! and waits until a leader adds it.
//!
//! A *witness* always joins (`../lifecycle/witness.rs`) and agrees to any bootstrap arguments in the meantime. Only
//! full members are considered when determining the lowest ID.
//!
//! A *named* server always joins. If it is an initial member, it may bootstrap the group in the meantime (`named.rs`).
//!
//! A server that has discarded the group only joins, and only at a leader's invitation (`../lifecycle/discard.rs`).
//!
//! A member neither requests nor grants votes until the bootstrap entry is durable.

use std::collections::BTreeSet;
use std::time::Duration;

use super::adoption;
use super::fixed::{Bootstrapping, Introduction};
use super::named::{NamedBootstrap, check_ballot, is_chosen};
use super::replacement;
use crate::endpoint::context::{Bootstrapped, Context, GroupState, WARN_AFTER};
use crate::endpoint::creation::Creation;
use crate::endpoint::event::{ConnectionId, HostEvent};
use crate::endpoint::peers::Peers;
use crate::raft::{Directory, Raft, Restored};
use crate::storage::Record;
use crate::stored::{BootstrapEntry, lineage_of};
use crate::transport::{Invitation, Peer, PeerMessage, Presence};
use crate::types::{Ballot, Entry, FirstState, Floor, HardState, Lineage, Position, Role, ServerId, Time};

/// This server's progress toward obtaining a group's bootstrap entry.
#[derive(Debug, Default)]
pub(crate) enum Bootstrap {
    /// The group is new, and its initial members are bootstrapping it.
    Bootstrapping(Bootstrapping),
    /// The group is running elsewhere, and this server is requesting the bootstrap entry from its members.
    Joining(Joining),
    /// The bootstrap entry is durable.
    #[default]
    Done,
}

/// The state of a group that this server is joining.
#[derive(Debug)]
pub(crate) struct Joining {
    /// The bootstrap entry and the group's lineage, from when they are appended until they are durable. Once they are
    /// set, this server does not accept others.
    entry: Option<(Entry, Lineage)>,
    /// The most recent reason why this server cannot join with its arguments, and the server that reported it.
    refusal: Option<(ServerId, String)>,
    /// The addresses at which this server looks for the group.
    contacts: Vec<String>,
    /// Set on an initial member until it has a bootstrap entry.
    named: Option<Box<NamedBootstrap>>,
    /// The servers that have reported that the group exists, and have not abandoned it since. While there is one, this
    /// server does not participate in a bootstrap.
    holders: BTreeSet<ServerId>,
    /// On a witness with a fixed ID, the hash of the bootstrap arguments most recently received from a full member.
    agreed: Option<[u8; 32]>,
    /// The latest invitation, and the leader that sent it.
    invitation: Option<(ServerId, Invitation)>,
}

impl Bootstrap {
    /// Explains why this server's role is still [`Role::Bootstrapping`]. `init` is the result of
    /// [`Bootstrap::awaits_init`].
    pub(crate) fn obstacle(&self, common: &GroupState, me: ServerId, peers: &Peers, init: Option<&str>) -> String {
        if let Some(reason) = &common.left_out {
            return reason.clone();
        }

        let refusal = match self {
            Self::Bootstrapping(bootstrapping) => &bootstrapping.refusal,
            Self::Joining(joining) => &joining.refusal,
            Self::Done => &None,
        };
        if let (None, Some((reporter, _))) = (refusal, common.deletion_reports.reported(peers)) {
            return format!(
                "server {reporter} reports that the group was deleted. This server is waiting for its other initial \
                 members or contacts to confirm that they do not have a restored copy"
            );
        }
        match (refusal, self) {
            (Some((_, reason)), _) => reason.clone(),
            (None, _) if init.is_some() => init.unwrap_or_default().into(),
            (None, Self::Bootstrapping(bootstrapping)) => {
                let members = bootstrapping.members.iter().map(|member| (member.id, &*member.address));
                missing(me, peers, members).unwrap_or_else(|| "not all members have started the group".into())
            }
            (None, Self::Joining(Joining { named: Some(named), holders, .. })) if holders.is_empty() => {
                named.obstacle(peers)
            }
            (None, Self::Joining(Joining { agreed: Some(_), .. })) => {
                "not all members have started the group: check the status of a full server to see which member is \
                 missing"
                    .into()
            }
            (None, Self::Joining(_) | Self::Done) => {
                let is_member = common.raft().is_some_and(|raft| !raft.waits_to_be_added());
                let obstacle = common.first_snapshot_obstacle(me).filter(|_| is_member);
                obstacle.unwrap_or_else(|| "this server is waiting for the group's leader to add it".into())
            }
        }
    }

    /// Explains why this initial member is waiting for an operator to create the cluster, if it is.
    pub(crate) fn awaits_init(&self, common: &GroupState, creation: &Creation, now: Time) -> Option<&'static str> {
        let addresses = self.initial_addresses();
        let is_ready = match self {
            Self::Bootstrapping(bootstrapping) => bootstrapping.entry.is_none(),
            Self::Joining(joining) => joining.named().is_some(),
            Self::Done => false,
        };
        let has_cluster = matches!(self, Self::Joining(Joining { named: Some(named), .. }) if named.has_cluster());
        creation.obstacle(now, addresses.into_iter(), common.offer.is_some() || has_cluster).filter(|_| is_ready)
    }

    /// Whether this server is ready to bootstrap the group with members that it has chosen.
    pub(crate) fn chooses_members(&self) -> bool {
        matches!(self, Self::Bootstrapping(_) | Self::Joining(Joining { named: Some(_), .. }))
    }

    /// The addresses of the initial members, if this server is one of them and does not have the group yet.
    pub(crate) fn initial_addresses(&self) -> Vec<&str> {
        match self {
            Self::Bootstrapping(bootstrapping) => bootstrapping.members.iter().map(|it| &*it.address).collect(),
            Self::Joining(Joining { named: Some(named), .. }) => named.addresses().collect(),
            Self::Joining(_) | Self::Done => Vec::new(),
        }
    }

    /// Warns the application that the group is not bootstrapped yet or does not have a leader, and explains why.
    pub(crate) fn warn(&self, cx: &mut Context<'_>) {
        let init = self.awaits_init(cx.common, &cx.log.creation, cx.now);
        match self {
            Self::Bootstrapping(_) if init.is_none() => {
                let obstacle = self.obstacle(cx.common, cx.me(), cx.peers, None);
                cx.warn(format_args!("not bootstrapped yet; bootstrapping requires all members: {obstacle}"));
            }
            _ if cx.common.role() == Role::Bootstrapping => cx.warn(self.obstacle(cx.common, cx.me(), cx.peers, init)),
            _ => {
                let is_waiting = |raft: &&Raft| raft.leader().is_none() && raft.removed().is_none();
                let Some(raft) = cx.common.raft().filter(is_waiting) else { return };
                let members = &raft.configuration().members;
                let members = members.iter().map(|member| (member.id, &*member.address));
                let obstacle = missing(cx.me(), cx.peers, members);
                let obstacle = obstacle
                    .unwrap_or_else(|| "the cause is unknown, but this server is connected to all members".into());
                cx.warn(format_args!("no leader for {} s: {obstacle}", WARN_AFTER.as_secs()));
            }
        }
    }

    /// Returns the servers from which this server expects the group, with `None` for a contact that has not responded.
    pub(crate) fn sources(&self, peers: &Peers) -> Vec<Option<ServerId>> {
        match self {
            Self::Bootstrapping(bootstrapping) => bootstrapping.members.iter().map(|member| Some(member.id)).collect(),
            Self::Joining(joining) => joining.contacts.iter().map(|address| peers.server_at(address)).collect(),
            Self::Done => Vec::new(),
        }
    }

    /// Returns the group's lineage while the bootstrap entry is being written.
    pub(crate) fn pending_lineage(&self) -> Option<Lineage> {
        match self {
            Self::Bootstrapping(bootstrapping) => bootstrapping.entry.as_ref().map(lineage_of),
            Self::Joining(joining) => joining.entry.as_ref().map(|(_, lineage)| *lineage),
            Self::Done => None,
        }
    }

    // ---- introductions ----

    /// Tells a peer which arguments this server was started with and whether it has a bootstrap entry. The introduction
    /// is repeated on every new connection, because a response may have been lost with the previous connection.
    pub(crate) fn introduce(&self, cx: &mut Context<'_>, to: ServerId) {
        if cx.common.life.is_stopped() {
            return;
        }

        cx.announce(to);
        let message = match self {
            Self::Joining(_) | Self::Bootstrapping(_) if !cx.log.creation.may_take_part(cx.now) => {
                return self.ask_to_join(cx, to);
            }
            Self::Joining(joining) => {
                if let Some(named) = joining.named() {
                    named.introduce(cx, to);
                }
                if let Some(digest) = joining.agreed.filter(|_| joining.entry.is_none()) {
                    cx.send(to, &PeerMessage::Introduce { digest, bootstrapped: None, offer: None });
                }
                return self.ask_to_join(cx, to);
            }
            Self::Bootstrapping(bootstrapping) if bootstrapping.others(cx.me()).any(|other| other == to) => {
                PeerMessage::Introduce { digest: bootstrapping.digest, bootstrapped: None, offer: cx.common.offer }
            }
            Self::Bootstrapping(_) => return,
            Self::Done => {
                let Some(bootstrapped) = cx.common.active() else { return };
                let (lineage, configuration) = (bootstrapped.lineage, bootstrapped.raft.configuration());
                // A witness that has lost its directory does not know which groups to request.
                let witness_name = cx.peers.peer(to).filter(|peer| peer.is_witness).and_then(|peer| peer.name);
                let has_place = witness_name.is_some_and(|name| configuration.place_of(name).is_some());
                if cx.peers.has_other_lineage(to, cx.common.id, lineage) {
                    PeerMessage::LineageRefused(lineage)
                } else if configuration.member(to).is_some() || has_place {
                    PeerMessage::Introduce { digest: bootstrapped.digest, bootstrapped: Some(lineage), offer: None }
                } else {
                    return;
                }
            }
        };
        cx.send(to, &message);
    }

    /// Asks the other members again for the group or for membership in it.
    pub(crate) fn ask_again(&self, cx: &mut Context<'_>) {
        match self {
            Self::Bootstrapping(bootstrapping) => {
                for peer in bootstrapping.others(cx.me()) {
                    self.introduce(cx, peer);
                }
            }
            Self::Joining(_) => {
                for peer in cx.peers.ids() {
                    self.introduce(cx, peer);
                }
            }
            Self::Done => {
                for peer in cx.peers.ids() {
                    replacement::ask(cx, peer);
                }
            }
        }
    }

    /// Tries again to bootstrap the group, because this server may do so now.
    pub(crate) fn resume(&mut self, cx: &mut Context<'_>) {
        if !matches!(self, Self::Done) {
            self.ask_again(cx);
            self.bootstrap_if_ready(cx);
        }
    }

    /// Like [`Bootstrap::resume`], but first forgets the servers that had the group. One that still has it keeps the
    /// others from bootstrapping it, because it never reports being empty.
    pub(crate) fn start_over(&mut self, cx: &mut Context<'_>) {
        if let Self::Joining(Joining { named: Some(_), holders, .. }) = self {
            holders.clear();
            cx.common.left_out = None;
        }
        self.resume(cx);
    }

    /// Handles a peer's introduction, which reports the arguments that it was started with.
    pub(crate) fn on_introduce(&mut self, cx: &mut Context<'_>, from: ServerId, digest: [u8; 32], said: Introduction) {
        let (own_digest, bootstrapped) = match (&mut *self, cx.common.bootstrapped.as_ref()) {
            // Only respond to full members, because two witnesses would respond to each other forever.
            (Self::Joining(joining), _) if cx.settings.is_witness && !said.directory.is_witness => {
                joining.agreed = (!said.is_bootstrapped && cx.common.floor.is_none()).then_some(digest);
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
                "servers {} and {from} were started for group {} with different arguments (cluster, group, members or \
                 group settings): start all initial members with the same arguments. After a restore, the other \
                 servers must join, not bootstrap",
                cx.me(),
                cx.id()
            );
            cx.send(from, &PeerMessage::BootstrapRefused { reason: reason.clone() });
            if let Self::Bootstrapping(bootstrapping) = self {
                bootstrapping.refusal = Some((from, reason.clone()));
            }
            return cx.report_refusal(from, reason);
        }

        let Self::Bootstrapping(bootstrapping) = self else {
            if !said.is_bootstrapped {
                cx.send(from, &PeerMessage::Introduce { digest, bootstrapped, offer: None });
            }
            return;
        };
        if bootstrapping.entry.is_some() {
            return;
        }

        // The peer's arguments match now, so clear any earlier rejection.
        bootstrapping.refusal.take_if(|(by, _)| *by == from);
        let before = bootstrapping.introduced.insert(from, said).filter(|before| cx.peers.is_open(before.connection));
        let has_changed =
            before.is_none_or(|it| (it.directory, it.is_bootstrapped) != (said.directory, said.is_bootstrapped));
        if said.is_bootstrapped {
            cx.send(from, &PeerMessage::BootstrapEntryRequest { digest: Some(digest) });
            return;
        }

        if has_changed {
            // The peer may have ignored an earlier introduction because its application had not started the group yet.
            self.introduce(cx, from);
        }
        self.bootstrap_if_ready(cx);
    }

    /// Handles an initial member's report to this named server that the member is empty.
    pub(crate) fn on_named_bootstrap(
        &mut self,
        cx: &mut Context<'_>,
        from: (&Peer, ConnectionId),
        digest: [u8; 32],
        report: (Ballot, Option<FirstState>),
    ) {
        let Self::Joining(Joining { named: Some(named), holders, refusal, .. }) = self else { return };
        if !holders.is_empty() || !cx.log.creation.may_take_part(cx.now) {
            return;
        }

        let id = from.0.id;
        if let Err(reason) = named.on_named_bootstrap(cx, from, digest, report) {
            cx.send(id, &PeerMessage::BootstrapRefused { reason: reason.clone() });
            return self.on_refused(cx, id, reason);
        }
        refusal.take_if(|(by, _)| *by == id);
        self.bootstrap_if_ready(cx);
    }

    /// Handles an initial member's report of what it knows about a group that this named server is placing.
    pub(crate) fn on_presence(&mut self, cx: &mut Context<'_>, peer: &Peer, presence: &Presence) {
        if let Self::Joining(Joining { named: Some(named), .. }) = self {
            named.on_presence(cx, peer, presence);
            self.bootstrap_if_ready(cx);
        }
    }

    /// Handles a leader's invitation to a group that this server may not have yet.
    pub(crate) fn on_invitation(&mut self, cx: &mut Context<'_>, from: ServerId, invitation: Invitation) {
        let Self::Joining(joining) = self else { return };
        // A named server gets another invitation in response to its request.
        let is_repeated = joining.invitation.replace((from, invitation)).is_some() && cx.settings.name.is_some();
        if !is_repeated {
            self.ask_to_join(cx, from);
        }
    }

    /// Stops this named server from participating in a bootstrap, because `holder` has reported that the group exists.
    pub(crate) fn on_group_exists(&mut self, holder: ServerId) {
        if let Self::Joining(joining) = self {
            joining.holders.insert(holder);
        }
    }

    /// Handles a peer that asks for the group. If it had the group before, it has abandoned the bootstrap, because a
    /// named server that loses its directory also loses its ID.
    pub(crate) fn on_peer_is_empty(&mut self, cx: &mut Context<'_>, peer: ServerId) {
        if let Self::Joining(joining) = self
            && joining.holders.remove(&peer)
            && joining.holders.is_empty()
        {
            cx.common.left_out = None;
        }
    }

    /// Creates the bootstrap entry if this server is responsible for it and all other members are ready.
    pub(crate) fn bootstrap_if_ready(&mut self, cx: &mut Context<'_>) {
        if let Self::Joining(joining) = self {
            return joining.bootstrap_if_ready(cx);
        }
        let Self::Bootstrapping(bootstrapping) = self else { return };

        let may_bootstrap = cx.server.takes_part() && !cx.common.life.is_stopped() && bootstrapping.entry.is_none();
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
        let offers = Vec::from_iter(bootstrapping.others(cx.me()).map(|id| (id, bootstrapping.introduced[&id].offer)));
        match complete(cx, payload, &offers, false) {
            Ok(None) => {}
            Ok(Some(payload)) => bootstrapping.take_entry(cx, payload.to_entry(), &payload),
            Err(reason) => self.on_refused(cx, cx.me(), reason),
        }
    }

    // ---- the bootstrap entry ----

    /// Handles a peer's request for the bootstrap entry.
    pub(crate) fn on_bootstrap_entry_request(cx: &mut Context<'_>, from: ServerId, digest: Option<[u8; 32]>) {
        let Some(bootstrapped) = cx.common.active().filter(|_| cx.common.machine.accepted_at.is_none()) else { return };
        if digest.is_none_or(|digest| digest == bootstrapped.digest) {
            let (lineage, is_chosen, entry) =
                (bootstrapped.lineage, is_chosen(bootstrapped), bootstrapped.bootstrap_entry.clone());
            cx.send(from, &PeerMessage::BootstrapEntry { lineage, is_chosen, entry });
        }
    }

    /// Handles a bootstrap entry received from a peer.
    pub(crate) fn on_bootstrap_entry(
        &mut self,
        cx: &mut Context<'_>,
        from: ServerId,
        entry: Entry,
        lineage: Lineage,
        is_chosen: bool,
    ) {
        if cx.common.life.is_stopped() {
            return;
        }

        let versions = BootstrapEntry::read(&entry).map(|payload| payload.configuration().versions).unwrap_or_default();
        let too_old = |reason| format!("server {} cannot be a member of group {}, because {reason}", cx.me(), cx.id());
        let is_new_enough = cx.program().check_new_enough(versions).map_err(too_old);

        let taken = match self {
            _ if is_new_enough.is_err() => is_new_enough,
            Self::Bootstrapping(bootstrapping) if bootstrapping.entry.is_none() => {
                let checked = bootstrapping.check_entry(&entry, cx.me(), cx.server.identity);
                checked.map(|payload| {
                    if adoption::admits(cx, payload.origin) {
                        bootstrapping.take_entry(cx, entry, &payload);
                    }
                })
            }
            Self::Joining(joining) if !joining.may_ask(cx, from) => Ok(()),
            Self::Joining(joining) => BootstrapEntry::read(&entry).and_then(|payload| {
                payload.check_join(&cx.server.me.cluster, cx.id()).and(check_ballot(cx, &payload, is_chosen))?;
                if joining.entry.is_none() && adoption::admits(cx, payload.origin) && joining.renew_floor(cx, lineage) {
                    joining.take_entry(cx, entry, lineage);
                }
                Ok(())
            }),
            _ => Ok(()),
        };

        if let Err(reason) = taken {
            self.on_refused(cx, from, reason);
        }
    }

    /// Records and reports that this server cannot bootstrap or join the group with its arguments.
    pub(crate) fn on_refused(&mut self, cx: &mut Context<'_>, from: ServerId, reason: String) {
        let refusal = match self {
            Self::Bootstrapping(bootstrapping) => &mut bootstrapping.refusal,
            Self::Joining(joining) => &mut joining.refusal,
            Self::Done => return,
        };
        *refusal = Some((from, reason.clone()));
        cx.report_refusal(from, reason);
    }

    /// Handles a peer's report that the group must not start empty. That is no obstacle to joining or restoring it.
    pub(crate) fn on_omitted(&mut self, cx: &mut Context<'_>, from: ServerId) {
        let would_start_empty = !self.initial_addresses().is_empty() && cx.common.offer.is_none();
        if would_start_empty && let Err(refusal) = cx.log.check_not_omitted(cx.settings, cx.id()) {
            self.on_refused(cx, from, refusal.to_string());
        }
    }

    /// Requests the bootstrap entry from a peer if this server is joining the group.
    pub(crate) fn ask_to_join(&self, cx: &mut Context<'_>, peer: ServerId) {
        let Self::Joining(joining @ Joining { entry: None, .. }) = self else { return };
        if joining.may_ask(cx, peer) && !cx.common.life.is_stopped() {
            match cx.settings.name {
                Some(_) => replacement::ask(cx, peer),
                None => _ = cx.send(peer, &PeerMessage::BootstrapEntryRequest { digest: None }),
            }
        }
    }

    /// Starts running the group now that its bootstrap entry is durable.
    pub(crate) fn bootstrapped(&mut self, cx: &mut Context<'_>) {
        let seed = cx.random.u64(..);
        let (bootstrap_entry, lineage, others) = match self {
            _ if cx.common.life.is_stopped() => return,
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
                "revisions begin at {first}, below this server's revision_floor of {floor}, because the server that \
                 bootstrapped the group had a lower floor. Bootstrap the group again with this floor on all servers, \
                 or run `raftctl recover --revision-floor`"
            ));
        }

        // This server may have voted before it abandoned an earlier bootstrap, possibly with this same entry.
        let hard_state = cx.log.storage.hard_state(cx.id());
        let restored = Restored {
            max_lease: if hard_state.term > 0 { payload.lease() } else { Duration::ZERO },
            hard_state,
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
        let bootstrapped = Bootstrapped::new(raft, (bootstrap_entry, &payload), (lineage, cx.common.floor), false);
        cx.common.bootstrapped = Some(Box::new(bootstrapped));
        (*self, cx.common.left_out, cx.common.deletion_reports) = (Self::Done, None, Default::default());

        cx.log.set_recorded_commit(cx.id(), 1);
        cx.start_at_version(payload.configuration().versions.host);
        cx.host_event(HostEvent::Bootstrapped { group: cx.id() });
        cx.pause_or_resume_timers();
        cx.know_members();
        for peer in others {
            self.introduce(cx, peer);
        }
    }
}

impl Joining {
    /// The addresses at which this server looks for the group.
    pub(crate) fn contacts(&self) -> impl Iterator<Item = &str> {
        self.contacts.iter().map(String::as_str)
    }

    /// `named` is set if this server is an initial member of the group.
    pub(crate) fn new(contacts: Vec<String>, named: Option<NamedBootstrap>) -> Self {
        let named = named.map(Box::new);
        Self { entry: None, refusal: None, contacts, named, holders: BTreeSet::new(), agreed: None, invitation: None }
    }

    /// Whether this server may obtain the group from a peer. If it has discarded the group, the peer must have invited
    /// it.
    fn may_ask(&self, cx: &Context<'_>, peer: ServerId) -> bool {
        cx.common.floor.is_none() || self.invitation.is_some_and(|(leader, _)| leader == peer)
    }

    /// Raises the floor of a server that has discarded the group to that of its invitation. Returns false if the
    /// invitation is for another lineage.
    fn renew_floor(&self, cx: &mut Context<'_>, lineage: Lineage) -> bool {
        let (group, Some(former)) = (cx.id(), cx.common.floor) else { return true };
        let Some((_, invitation)) = self.invitation.filter(|(_, it)| it.lineage == lineage) else { return false };

        // A group that was restored from an old backup may never reach the terms of the former lineage.
        if former.lineage != lineage && cx.log.storage.hard_state(group).term > invitation.floor.term {
            cx.log.storage.append(Record::HardState { group, state: HardState::default() });
        }
        let floor = Floor { lineage, position: invitation.floor.max(Floor::in_lineage(Some(former), lineage)) };
        cx.common.floor = Some(floor);
        cx.log.record_floor(group, floor);
        true
    }

    /// This initial member's bootstrap state, unless it knows that the group exists.
    fn named(&self) -> Option<&NamedBootstrap> {
        self.named.as_deref().filter(|_| self.holders.is_empty())
    }

    /// Creates the bootstrap entry if this server is the bootstrap coordinator and all other initial members are empty.
    fn bootstrap_if_ready(&mut self, cx: &mut Context<'_>) {
        let named = self.named().filter(|_| cx.server.takes_part() && !cx.common.life.is_stopped());
        let Some((named, payload)) = named.and_then(|named| Some((named, named.bootstrap_entry(cx)?))) else { return };
        let offers = named.offers(cx.peers);
        let entry = match complete(cx, payload, &offers, named.has_cluster()) {
            Ok(None) => return,
            Ok(Some(payload)) => payload.to_entry(),
            Err(reason) => {
                self.refusal = Some((cx.me(), reason.clone()));
                return cx.report_refusal(cx.me(), reason);
            }
        };
        let lineage = lineage_of(&entry);
        self.take_entry(cx, entry, lineage);
    }

    /// Like [`Bootstrapping::take_entry`]. `lineage` is the group's current lineage.
    fn take_entry(&mut self, cx: &mut Context<'_>, entry: Entry, lineage: Lineage) {
        self.named = None;
        if self.entry.is_none() {
            cx.log.bootstrap(cx.id(), entry.clone(), lineage);
            self.entry = Some((entry, lineage));
        }
    }
}

/// Adds the origin to a new bootstrap entry, given the other members' `offers`, and checks that all of them can run the
/// group. Returns `None` if the group has to wait for an operator to create the cluster. `has_cluster` means that
/// another of its members already belongs to one.
fn complete(
    cx: &mut Context<'_>,
    payload: BootstrapEntry,
    offers: &[(ServerId, Option<FirstState>)],
    has_cluster: bool,
) -> Result<Option<BootstrapEntry>, String> {
    let payload = adoption::with_origin(cx, payload, offers)?;
    if payload.origin.is_none() {
        cx.log.check_not_omitted(cx.settings, cx.id()).map_err(|refusal| refusal.to_string())?;
    }
    cx.check_first_members(payload.configuration())?;

    let addresses = payload.configuration().members.iter().map(|member| &*member.address);
    let obstacle = cx.log.creation.obstacle(cx.now, addresses, payload.origin.is_some() || has_cluster);
    Ok(obstacle.is_none().then_some(payload))
}

/// Describes the members that this server is not connected to. Returns `None` if it is connected to all of them.
fn missing<'a>(me: ServerId, peers: &Peers, members: impl Iterator<Item = (ServerId, &'a str)>) -> Option<String> {
    let connected: Vec<_> = peers.connected().collect();
    let missing = members.filter(|(id, _)| *id != me && !connected.contains(id));
    let describe = |(id, address)| format!("server {id} ({})", peers.describe_unreached(Some(id), address));
    let names: Vec<_> = missing.map(describe).collect();
    (!names.is_empty()).then(|| format!("there is no connection to {}", names.join(" and ")))
}
