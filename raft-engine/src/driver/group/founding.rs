//! How named servers form a group (docs/protocol.md, "Names and replacement").
//!
//! They are started with the same *founders*, and an empty one cannot know whether the group exists. So it always asks to
//! join, and takes part in a founding only until it hears of the group. Empty servers must never form a second group:
//!
//! 1. The founder with the first name is the *maker*. It makes entry 1 only while *every* other founder says that it is
//!    empty. A founder that has the group never says so, nor does one that has heard of it.
//! 2. A name may pass to another directory at any time, so there may be two makers. A founder speaks to one: it records
//!    which, and takes no other maker's entry 1 that names it. Before it turns to another maker, it gives up its id. So the
//!    earlier maker's entry 1 gets no majority.

use std::collections::BTreeMap;

use crate::driver::context::Context;
use crate::driver::entry_one::{EntryOne, digest_of_founders};
use crate::driver::event::ConnectionId;
use crate::driver::peers::Peers;
use crate::driver::settings::Founder;
use crate::transport::{Peer, PeerMessage};
use crate::types::{ClusterId, GroupId, GroupSettings, Member, MemberRole, ServerId, ServerName, Time};

/// A founder says that it is empty once in an election timeout. The maker relies on that for so many.
const TIMEOUTS_OF_A_WORD: u32 = 3;

/// A group that may not exist yet, at one of its founders.
#[derive(Debug)]
pub(in crate::driver) struct Founding {
    me: ServerName,
    /// Sorted by name.
    founders: Vec<Founder>,
    settings: GroupSettings,
    /// The hash of all arguments.
    digest: [u8; 32],
    /// At the maker: the connection on which each founder last said that it is empty, and when.
    empty: BTreeMap<ServerName, (ConnectionId, Time)>,
}

impl Founding {
    /// `None` if `me` is no founder.
    pub(in crate::driver) fn new(
        (cluster, group): (&ClusterId, GroupId),
        me: ServerName,
        mut founders: Vec<Founder>,
        settings: GroupSettings,
    ) -> Option<Self> {
        founders.sort_by_key(|founder| founder.name);
        let digest = digest_of_founders(cluster, group, &founders, &settings);
        let is_founder = founders.iter().any(|founder| founder.name == me);
        is_founder.then(|| Self { me, founders, settings, digest, empty: BTreeMap::new() })
    }

    fn maker(&self) -> ServerName {
        self.founders[0].name
    }

    fn is_founder(&self, name: ServerName) -> bool {
        self.founders.iter().any(|founder| founder.name == name)
    }

    /// Says that this server is empty: the maker to every founder, and a founder to the maker that its directory records.
    pub(super) fn introduce(&self, cx: &mut Context<'_>, to: ServerId) {
        let is_listener = match self.me == self.maker() {
            true => cx.peers.peer(to).and_then(|peer| peer.name).is_some_and(|name| self.is_founder(name)),
            false => cx.log.storage.is_owner_durable() && cx.log.storage.maker() == Some(to),
        };
        if is_listener {
            cx.send(to, &PeerMessage::Introduce { digest: self.digest, formed: None });
        }
    }

    /// A peer said that it is empty. The error says why it cannot form the group with this server.
    pub(super) fn on_introduce(
        &mut self,
        cx: &mut Context<'_>,
        (peer, connection): (&Peer, ConnectionId),
        digest: [u8; 32],
    ) -> Result<(), String> {
        let Some(name) = peer.name.filter(|&name| digest == self.digest && self.is_founder(name)) else {
            let (group, me, other) = (cx.id(), self.me, peer.id);
            return Err(format!(
                "{me} and server {other} were started for group {group} with different `founders`: give all the same"
            ));
        };
        if self.me == self.maker() {
            self.empty.insert(name, (connection, cx.now));
        } else if name == self.maker() {
            // A server that has lost the maker's address may still dial. Each turn to it and back would cost an id.
            let is_reached = cx.peers.peer(peer.id).is_some_and(|dialled| dialled.identity == peer.identity);
            if is_reached || cx.log.storage.maker().is_none() {
                turn_to(cx, peer.id);
            }
            self.introduce(cx, peer.id);
        }
        Ok(())
    }

    /// Entry 1, if this server is the maker, and every other founder is connected in both directions and says that it is empty.
    pub(super) fn entry_one(&self, cx: &Context<'_>) -> Option<EntryOne> {
        let empty = |name| {
            let &(connection, at) = self.empty.get(&name)?;
            let said = cx.peers.peer_at(connection)?;
            let is_fresh = cx.now.since(at) < cx.settings.election_timeout * TIMEOUTS_OF_A_WORD;
            let is_reached = cx.peers.peer(said.id).is_some_and(|peer| peer.identity == said.identity);
            (is_fresh && is_reached).then_some((said.id, said.identity))
        };
        let member = |founder: &Founder| {
            let Founder { name, address, context } = founder.clone();
            let (id, identity) = if name == self.me { (cx.me(), cx.server.identity) } else { empty(name)? };
            let (role, priority) = (MemberRole::Voter, Member::DEFAULT_PRIORITY);
            Some(Member { id, role, priority, identity, address, context, name: Some(name) })
        };
        let members = self.founders.iter().map(member).collect::<Option<_>>().filter(|_| self.me == self.maker())?;
        Some(EntryOne::of_members(&cx.server.me.cluster, cx.id(), members, &self.settings))
    }

    /// Why the group is not formed yet.
    pub(super) fn obstacle(&self, peers: &Peers) -> String {
        let connected: Vec<_> = peers.connected().filter_map(|id| peers.peer(id)?.name).collect();
        let missing =
            self.founders.iter().filter(|founder| founder.name != self.me && !connected.contains(&founder.name));
        let missing: Vec<_> = missing.map(|founder| format!("{} ({})", founder.name, founder.address)).collect();
        match missing.is_empty() {
            true => "not all founders have started the group".into(),
            false => format!("there is no connection to {}, which may have the group", missing.join(" and ")),
        }
    }
}

/// Records the maker to which this server speaks from now on. A server that has another group cannot give up its id. It turns
/// only to a later maker, and so never back to one whose entry 1 it would take. That cannot be undone, so it waits while its
/// groups name only the earlier maker.
fn turn_to(cx: &mut Context<'_>, maker: ServerId) {
    let storage = &mut cx.log.storage;
    let me = storage.server();
    let id = match storage.maker() {
        None => Some(me),
        Some(before) if before == maker => None,
        Some(_) if storage.is_empty() => me.above(me),
        Some(before) if cx.peers.is_member(before) && !cx.peers.is_member(maker) => None,
        Some(before) => (before < maker).then_some(me),
    };
    if let Some(id) = id {
        storage.set_owner(id, Some(maker));
    }
}

/// Checks an entry 1 that a peer sent. If it names this server as a founder, its maker must be the recorded one.
pub(super) fn check_maker(cx: &Context<'_>, payload: &EntryOne) -> Result<(), String> {
    let members = &payload.configuration().members;
    let maker = members.iter().filter(|member| member.name.is_some()).min_by_key(|member| member.name).map(|it| it.id);
    if payload.configuration().member(cx.me()).is_none() || maker == cx.log.storage.maker() {
        return Ok(());
    }
    Err("this server has since agreed to form the group with another first founder: start it with an empty directory"
        .into())
}
