//! How named servers form a group (docs/protocol.md, "Names and replacement").
//!
//! They are started with the same *founders*, and an empty one cannot know whether the group exists. So it always asks to
//! join, and takes part in a founding only until it hears of the group. Empty servers must never form a second group:
//!
//! 1. The founder with the first name is the *maker*. It makes entry 1 only while *every* other founder says that it is
//!    empty. A founder that has the group never says so, nor does one that has heard of it.
//! 2. A name may pass to another directory at any time, so there may be two makers. They are ordered as proposers are in Paxos.
//!    A founder says that it is empty only under the highest *ballot* that it has promised, and takes no entry 1 of another
//!    ballot. Every founder has promised the ballot of the later entry 1, so the earlier one gets no majority.
//! 3. An entry 1 that a majority has taken is *chosen*. Those founders never say that they are empty, so no later one is made.
//!    A founder takes a chosen entry 1 whatever it has promised: it may be the voter that the group needs.

use std::collections::BTreeMap;

use crate::endpoint::bootstrap::entry_one::{EntryOne, digest_of_founders};
use crate::endpoint::context::{Context, Formed};
use crate::endpoint::event::ConnectionId;
use crate::endpoint::peers::Peers;
use crate::endpoint::settings::{Founder, Settings};
use crate::transport::{Peer, PeerMessage};
use crate::types::{
    Ballot, ClusterId, FIRST_INDEX, GroupId, GroupSettings, Member, MemberRole, ServerId, ServerName, Time,
};

/// A founder says that it is empty once in an election timeout. The maker relies on that for so many.
const TIMEOUTS_OF_A_WORD: u32 = 3;

/// A promise raises the number of the last one by at most this. So no peer uses up the numbers.
const LONGEST_STEP: u64 = 1 << 16;

/// A group that may not exist yet, at one of its founders.
#[derive(Debug)]
pub(crate) struct Founding {
    me: ServerName,
    /// Sorted by name.
    founders: Vec<Founder>,
    settings: GroupSettings,
    /// The hash of all arguments.
    digest: [u8; 32],
    /// At the maker: the number of its ballot.
    number: u64,
    /// At the maker: the connection on which each founder last said under this ballot that it is empty, and when.
    empty: BTreeMap<ServerName, (ConnectionId, Time)>,
}

impl Founding {
    /// `None` if `me` is no founder.
    pub(crate) fn new(
        (cluster, group): (&ClusterId, GroupId),
        me: ServerName,
        mut founders: Vec<Founder>,
        settings: GroupSettings,
    ) -> Option<Self> {
        founders.sort_by_key(|founder| founder.name);
        let digest = digest_of_founders(cluster, group, &founders, &settings);
        let is_founder = founders.iter().any(|founder| founder.name == me);
        is_founder.then(|| Self { me, founders, settings, digest, number: 0, empty: BTreeMap::new() })
    }

    fn maker(&self) -> ServerName {
        self.founders[0].name
    }

    fn is_founder(&self, name: ServerName) -> bool {
        self.founders.iter().any(|founder| founder.name == name)
    }

    /// The ballot of this server, if it is the maker.
    fn ballot(&self, cx: &Context<'_>) -> Option<Ballot> {
        (self.me == self.maker()).then(|| Ballot { number: self.number, maker: cx.me() })
    }

    /// Says that this server is empty: the maker to every founder, and a founder to every maker, once its promise is durable.
    pub(crate) fn introduce(&self, cx: &mut Context<'_>, to: ServerId) {
        let Some(name) = cx.peers.peer(to).and_then(|peer| peer.name).filter(|&name| name != self.me) else { return };
        let ballot = match self.ballot(cx) {
            Some(own) => self.is_founder(name).then_some(own),
            None => cx.log.storage.promised().filter(|_| name == self.maker() && cx.log.storage.is_promise_durable()),
        };
        if let Some(ballot) = ballot {
            cx.send(to, &PeerMessage::Founding { digest: self.digest, ballot });
        }
    }

    /// A peer said that it is empty. The error says why it cannot form the group with this server.
    pub(crate) fn on_founding(
        &mut self,
        cx: &mut Context<'_>,
        (peer, connection): (&Peer, ConnectionId),
        digest: [u8; 32],
        ballot: Ballot,
    ) -> Result<(), String> {
        let Some(name) = peer.name.filter(|&name| digest == self.digest && self.is_founder(name)) else {
            let (group, me, other) = (cx.id(), self.me, peer.id);
            return Err(format!(
                "{me} and server {other} were started for group {group} with different `founders`: give all the same"
            ));
        };
        if let Some(own) = self.ballot(cx) {
            if ballot > own {
                self.number = ballot.number.saturating_add(u64::from(ballot.maker != own.maker));
                self.empty.clear();
            }
            if Some(ballot) == self.ballot(cx) {
                self.empty.insert(name, (connection, cx.now));
            }
            if Some(own) != self.ballot(cx) {
                cx.peers.ids().into_iter().for_each(|to| self.introduce(cx, to));
            }
        } else if name == self.maker() {
            // A maker that has lost its address may still dial. The two makers would outbid each other without end.
            let is_reached = cx.peers.peer(peer.id).is_some_and(|dialled| dialled.identity == peer.identity);
            let promised = cx.log.storage.promised();
            let highest = promised.map_or(0, |promised| promised.number).saturating_add(LONGEST_STEP);
            let ballot = Ballot { number: ballot.number.min(highest), maker: peer.id };
            if Some(ballot) > promised && (is_reached || promised.is_none()) {
                cx.log.storage.promise(ballot);
            }
            self.introduce(cx, peer.id);
        }
        Ok(())
    }

    /// Entry 1, if this server is the maker, and every other founder is connected in both directions and says that it is empty.
    pub(crate) fn entry_one(&self, cx: &Context<'_>) -> Option<EntryOne> {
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
        let (ballot, members) = (self.ballot(cx)?, self.founders.iter().map(member).collect::<Option<_>>()?);
        let mut payload =
            EntryOne::of_members(&cx.server.me.cluster, cx.id(), members, &self.settings, cx.first_revision());
        payload.ballot = Some(ballot);
        Some(payload)
    }

    /// Why the group is not formed yet.
    pub(crate) fn obstacle(&self, peers: &Peers) -> String {
        let connected: Vec<_> = peers.connected().filter_map(|id| peers.peer(id)?.name).collect();
        let missing =
            self.founders.iter().filter(|founder| founder.name != self.me && !connected.contains(&founder.name));
        let missing: Vec<_> = missing.map(|founder| format!("{} ({})", founder.name, founder.address)).collect();
        match missing.is_empty() {
            true => "not all founders have started the group, or they do not reach this server at the address in their `founders`".into(),
            false => format!("there is no connection to {}, which may have the group", missing.join(" and ")),
        }
    }
}

/// Whether this server knows that a majority of the initial members has taken its entry 1: the group has elected a leader, or
/// the maker and this server are that majority.
pub(crate) fn is_chosen(formed: &Formed) -> bool {
    let are_majority = |payload: EntryOne| {
        let (me, configuration) = (formed.raft.id(), payload.configuration());
        let is_second = configuration.member(me).is_some() && payload.ballot.is_some_and(|ballot| ballot.maker != me);
        is_second && configuration.members.len() <= 3
    };
    formed.raft.last().index > FIRST_INDEX || EntryOne::read(&formed.entry_one).is_ok_and(are_majority)
}

/// Checks an entry 1 that a peer sent. If it names this server as a founder, it must be chosen, or of the promised ballot.
pub(crate) fn check_ballot(cx: &Context<'_>, payload: &EntryOne, is_chosen: bool) -> Result<(), String> {
    if is_chosen || payload.configuration().member(cx.me()).is_none() || payload.ballot == cx.log.storage.promised() {
        return Ok(());
    }
    Err("the first founder lost its directory while the group was formed, and the group has elected no leader since. If that \
         lasts while all founders run, nothing was ever committed in it: start all founders with empty directories"
        .into())
}

/// Checks that `founders` names these voters, if this server has that setting. If all founders lose their directories, they form
/// a new group. So no other voters may exist that could go on with the old one.
pub(crate) fn check_voters(
    settings: &Settings,
    mut voters: impl Iterator<Item = (ServerId, Option<ServerName>)>,
) -> Result<(), String> {
    let is_founder = |name| settings.founders.iter().any(|founder| Some(founder.name) == name);
    let Some((id, name)) = voters.find(|(_, name)| !settings.founders.is_empty() && !is_founder(*name)) else {
        return Ok(());
    };
    let name = name.map_or_else(|| "which has no name".into(), |name| name.to_string());
    Err(format!(
        "the setting `founders` does not name server {id} ({name}). With such voters, founders that lose their directories \
         could form a second group: add it to `founders` on every server, and restart one after the other"
    ))
}
