//! How a group gets its entry 1 at this server (docs/architecture.md, "Formation").
//!
//! *Forming:* every initial member is started with the same arguments. The member with the lowest id makes entry 1. It
//! does so while all other members are connected to it at once, all were started with the same arguments, and none has
//! an entry 1. Each other member takes entry 1, byte for byte, from a member that has it. Entry 1 names the data
//! directory of every member, so that a wiped directory cannot take part under an old id.
//!
//! *Joining:* a server that is started with the addresses of some members gets entry 1 from any of them, and waits
//! until a leader adds it.
//!
//! A *named* server always joins. If it is a founder, it may form the group meanwhile (`founding.rs`).
//!
//! Until entry 1 is durable, a member neither asks for votes nor grants them.

use std::collections::BTreeMap;
use std::time::Duration;

use super::founding::{Founding, check_maker};
use super::replacement;
use crate::core::{Raft, Restored};
use crate::driver::context::{Context, Formed};
use crate::driver::entry_one::{EntryOne, digest_of_arguments, lineage_of};
use crate::driver::event::{ConnectionId, MemberArgument, Notice};
use crate::driver::group::WARN_AFTER;
use crate::driver::peers::Peers;
use crate::driver::settings::Settings;
use crate::transport::{Peer, PeerMessage};
use crate::types::{
    ClusterId, Configuration, Entry, GroupId, GroupSettings, HardState, Identity, Lineage, MAX_STEP, Position, Role,
    ServerId,
};

/// A member that was started with the same arguments, as it said on a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::driver) struct Introduction {
    pub(in crate::driver) identity: Identity,
    /// It has an entry 1.
    pub(in crate::driver) is_formed: bool,
    /// What it said holds until this connection ends.
    pub(in crate::driver) connection: ConnectionId,
}

/// How this server gets entry 1 of a group, until it has it.
#[derive(Debug)]
pub(in crate::driver) enum Bootstrap {
    /// The group is new: its initial members form it.
    Forming(Forming),
    /// The group runs elsewhere: this server asks its members for entry 1.
    Joining(Joining),
    /// Entry 1 is durable.
    Done,
}

/// A new group at one of its initial members.
#[derive(Debug)]
pub(in crate::driver) struct Forming {
    /// Sorted by id.
    pub(in crate::driver) members: Vec<MemberArgument>,
    settings: GroupSettings,
    /// The hash of all arguments.
    pub(in crate::driver) digest: [u8; 32],
    introduced: BTreeMap<ServerId, Introduction>,
    /// Entry 1, once it is appended and until it is durable. This server then takes no other one.
    entry: Option<Entry>,
    /// The last reason for which this server cannot form the group with its arguments, and the member that gave it.
    refusal: Option<(ServerId, String)>,
}

/// A group that this server is to join.
#[derive(Debug)]
pub(in crate::driver) struct Joining {
    /// Entry 1 and the group's lineage, once they are appended and until they are durable. This server then takes no
    /// others.
    entry: Option<(Entry, Lineage)>,
    /// The last reason for which this server cannot join with its arguments, and the server that gave it.
    refusal: Option<(ServerId, String)>,
    /// At a founder, until it has heard that the group exists.
    founding: Option<Founding>,
    /// A member has said that the group does not name this server.
    has_heard: bool,
}

impl Forming {
    /// Checks the arguments of a bootstrap at server `me`.
    pub(in crate::driver) fn new(
        cluster: &ClusterId,
        group: GroupId,
        me: ServerId,
        mut members: Vec<MemberArgument>,
        settings: GroupSettings,
    ) -> Result<Self, String> {
        const MAX_CONTEXT_BYTES: usize = MemberArgument::MAX_CONTEXT_BYTES;
        members.sort_by_key(|member| member.id);
        if members.is_empty() {
            return Err("a group needs at least one member".into());
        }
        if members.len() > Configuration::MAX_MEMBERS {
            return Err(format!("a group has at most {} members", Configuration::MAX_MEMBERS));
        }
        if members.iter().any(|member| member.id.0 == 0) {
            return Err("server id 0 is not valid: ids begin at 1".into());
        }
        if let Some(pair) = members.windows(2).find(|pair| pair[0].id == pair[1].id) {
            return Err(format!("the member list names server {} twice", pair[0].id));
        }
        if !members.iter().any(|member| member.id == me) {
            return Err(format!("the member list does not name this server ({me})"));
        }
        if let Some(member) = members.iter().find(|member| member.context.len() > MAX_CONTEXT_BYTES) {
            return Err(format!("the context of server {} is longer than {MAX_CONTEXT_BYTES} bytes", member.id));
        }
        for member in &members {
            MemberArgument::check_address(&member.address).map_err(|error| format!("server {}: {error}", member.id))?;
        }
        let digest = digest_of_arguments(cluster, group, &members, &settings);
        Ok(Self { members, settings, digest, introduced: BTreeMap::new(), entry: None, refusal: None })
    }

    /// Checks what matters only before a group is formed. One that exists must start also if its servers have other settings
    /// now.
    pub(in crate::driver) fn check_new(&self, server: &Settings) -> Result<(), String> {
        let is_own = |member: &&MemberArgument| !server.peer_addresses.contains_key(&member.id);
        let mut addresses: Vec<&str> = self.members.iter().filter(is_own).map(|member| &*member.address).collect();
        addresses.sort_unstable();
        if let Some(pair) = addresses.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(format!("two members have the address {}", pair[0]));
        }
        if let Some(member) = self.members.iter().find(|member| member.id.0 > MAX_STEP) {
            return Err(format!(
                "server id {} is above 2^52. Servers that are added later need higher ids, so such ids would use them up: \
                 give the servers lower ids",
                member.id
            ));
        }
        server.check_new_group(&self.settings)
    }

    /// The ids of all members but `me`.
    pub(in crate::driver) fn others(&self, me: ServerId) -> impl Iterator<Item = ServerId> + '_ {
        self.members.iter().map(|member| member.id).filter(move |&id| id != me)
    }

    /// Whether `me` is the member that makes entry 1.
    fn makes_entry_one(&self, me: ServerId) -> bool {
        self.members[0].id == me
    }

    /// The directories of all members but `me`, if each of them is connected now, has introduced itself, and has no
    /// entry 1. `connected` names the directory that is connected under an id, `is_open` tells whether a connection is
    /// open.
    fn all_others(
        &self,
        me: ServerId,
        connected: impl Fn(ServerId) -> Option<Identity>,
        is_open: impl Fn(ConnectionId) -> bool,
    ) -> Option<BTreeMap<ServerId, Identity>> {
        self.others(me)
            .map(|id| {
                let introduction = self.introduced.get(&id).filter(|it| is_open(it.connection))?;
                let is_ready = connected(id) == Some(introduction.identity) && !introduction.is_formed;
                is_ready.then_some((id, introduction.identity))
            })
            .collect()
    }

    /// Whether an entry 1 that a peer sent was made from the same arguments, and names this server's own data
    /// directory.
    fn check_entry(&self, entry: &Entry, me: ServerId, identity: Identity) -> Result<EntryOne, String> {
        let payload = EntryOne::read(entry)?;
        if payload.digest() != self.digest {
            let reason = "the group was formed with other arguments (cluster, group or member list): start this server with \
                          the arguments of the others";
            return Err(reason.into());
        }
        match payload.configuration().member(me) {
            Some(member) if member.identity == identity => Ok(payload),
            _ => Err(format!(
                "the group was formed with another data directory under id {me}: this one is new or was wiped, and may \
                 have forgotten votes. Put the old directory back, or add this server under a new id"
            )),
        }
    }
}

impl Bootstrap {
    /// Why the role of this server is still [`Role::Forming`].
    pub(in crate::driver) fn obstacle(&self, me: ServerId, peers: &Peers) -> String {
        let refusal = match self {
            Self::Forming(forming) => &forming.refusal,
            Self::Joining(joining) => &joining.refusal,
            Self::Done => &None,
        };
        match (refusal, self) {
            (Some((_, reason)), _) => reason.clone(),
            (None, Self::Forming(forming)) => {
                let members = forming.members.iter().map(|member| (member.id, &*member.address));
                missing(me, peers, members).unwrap_or_else(|| "not all members have started the group".into())
            }
            (None, Self::Joining(Joining { founding: Some(founding), .. })) => founding.obstacle(peers),
            (None, Self::Joining(Joining { has_heard: true, .. })) => {
                "the group exists, and this server waits until its leader adds it. A leader replaces the member with this name \
                 by itself, if that stays silent and the other voters are a majority"
                    .into()
            }
            (None, Self::Joining(_) | Self::Done) => "this server waits until the group's leader adds it".into(),
        }
    }

    /// Tells the host for whom the group waits, to be formed or to have a leader.
    pub(super) fn warn(&self, cx: &mut Context<'_>) {
        match self {
            Self::Forming(_) => {
                let obstacle = self.obstacle(cx.me(), cx.peers);
                cx.warn(format_args!("it is not formed yet, which needs all its members once: {obstacle}"));
            }
            _ if cx.core.role() == Role::Forming => cx.warn(self.obstacle(cx.me(), cx.peers)),
            _ => {
                let is_waiting = |raft: &&Raft| raft.leader().is_none() && raft.removed().is_none();
                let Some(raft) = cx.core.raft().filter(is_waiting) else { return };
                let members = &raft.configuration().members;
                let members = members.iter().map(|member| (member.id, &*member.address));
                let obstacle = missing(cx.me(), cx.peers, members);
                let obstacle = obstacle.unwrap_or_else(|| "this server is connected to all members".into());
                cx.warn(format_args!("it has had no leader for {} s: {obstacle}", WARN_AFTER.as_secs()));
            }
        }
    }

    // ---- introductions ----

    /// Tells a peer with which arguments this server was started, and whether it has an entry 1. This is repeated on
    /// every new connection, because an answer may have been lost with the old one.
    pub(in crate::driver) fn introduce(&self, cx: &mut Context<'_>, to: ServerId) {
        let message = match self {
            _ if cx.core.stopped.is_some() => return,
            Self::Joining(joining) => {
                joining.founding.iter().for_each(|founding| founding.introduce(cx, to));
                return self.ask_to_join(cx, to);
            }
            Self::Forming(forming) if forming.others(cx.me()).any(|other| other == to) => {
                PeerMessage::Introduce { digest: forming.digest, formed: None }
            }
            Self::Forming(_) => return,
            Self::Done => {
                let Some(formed) = cx.core.active() else { return };
                let lineage = formed.lineage;
                if cx.peers.has_other_lineage(to, cx.core.id, lineage) {
                    PeerMessage::LineageRefused(lineage)
                } else if formed.raft.configuration().member(to).is_some() {
                    PeerMessage::Introduce { digest: formed.digest, formed: Some(lineage) }
                } else {
                    return;
                }
            }
        };
        cx.send(to, &message);
    }

    /// Asks the other members again. Returns false if the group is formed.
    pub(super) fn ask_again(&self, cx: &mut Context<'_>) -> bool {
        let peers = match self {
            Self::Forming(forming) => forming.others(cx.me()).collect(),
            Self::Joining(_) => cx.peers.ids(),
            Self::Done => return false,
        };
        peers.into_iter().for_each(|peer| self.introduce(cx, peer));
        true
    }

    /// A peer said with which arguments it was started.
    pub(super) fn on_introduce(&mut self, cx: &mut Context<'_>, from: ServerId, digest: [u8; 32], said: Introduction) {
        let (own_digest, formed) = match (&*self, cx.core.formed.as_ref()) {
            (Self::Joining(_), _) | (Self::Done, None) => return,
            (Self::Forming(forming), _) => (forming.digest, None),
            (Self::Done, Some(formed)) => (formed.digest, Some(formed.lineage)),
        };
        if digest != own_digest {
            if let Self::Forming(forming) = self {
                forming.introduced.remove(&from);
            }
            let reason = format!(
                "server {} was started for group {} with another cluster, group or member list: start all initial members \
                 with the same arguments",
                cx.me(),
                cx.id()
            );
            cx.send(from, &PeerMessage::FormationRefused { reason: reason.clone() });
            let reason = format!("server {from} and this one were started with different arguments: {reason}");
            if let Self::Forming(forming) = self {
                forming.refusal = Some((from, reason.clone()));
            }
            return cx.notice_refusal(from, reason);
        }
        let Self::Forming(forming) = self else {
            if !said.is_formed {
                cx.send(from, &PeerMessage::Introduce { digest, formed });
            }
            return;
        };
        if forming.entry.is_some() {
            return;
        }
        // Its arguments were corrected.
        forming.refusal.take_if(|(by, _)| *by == from);
        let before = forming.introduced.insert(from, said).filter(|before| cx.peers.is_open(before.connection));
        let is_news = before.is_none_or(|it| (it.identity, it.is_formed) != (said.identity, said.is_formed));
        if said.is_formed {
            cx.send(from, &PeerMessage::EntryOneRequest { digest: Some(digest) });
            return;
        }
        if is_news {
            // The peer may have ignored an earlier introduction, because its host had not started the group yet.
            self.introduce(cx, from);
        }
        self.form_if_complete(cx);
    }

    /// A peer told this named server whether it has the group.
    pub(super) fn on_named_introduce(
        &mut self,
        cx: &mut Context<'_>,
        peer: &Peer,
        digest: [u8; 32],
        said: Introduction,
    ) {
        let Self::Joining(joining) = self else { return };
        if said.is_formed {
            joining.founding = None;
            return self.ask_to_join(cx, peer.id);
        }
        let Some(founding) = &mut joining.founding else { return };
        if let Err(reason) = founding.on_introduce(cx, (peer, said.connection), digest) {
            cx.send(peer.id, &PeerMessage::FormationRefused { reason: reason.clone() });
            return self.on_refused(cx, peer.id, reason);
        }
        joining.refusal.take_if(|(by, _)| *by == peer.id);
        self.form_if_complete(cx);
    }

    /// A member told this named server that the group exists, and does not name it.
    pub(super) fn on_not_member(
        &mut self,
        cx: &mut Context<'_>,
        from: ServerId,
        highest_id: ServerId,
        leader: Option<(ServerId, String)>,
    ) {
        let Self::Joining(joining @ Joining { entry: None, .. }) = self else { return };
        (joining.founding, joining.has_heard) = (None, true);
        if cx.settings.name.is_some()
            && let Err(reason) = replacement::on_not_member(cx, highest_id, leader)
        {
            self.on_refused(cx, from, reason);
        }
    }

    /// Makes entry 1, if this server is the one to do so and all others are ready.
    pub(in crate::driver) fn form_if_complete(&mut self, cx: &mut Context<'_>) {
        if let Self::Joining(joining) = self {
            return joining.found(cx);
        }
        let Self::Forming(forming) = self else { return };
        let may_form = cx.server.takes_part() && cx.core.stopped.is_none() && forming.entry.is_none();
        if !may_form || !forming.makes_entry_one(cx.me()) {
            return;
        }
        let connected = |id| cx.peers.peer(id).map(|peer| peer.identity);
        let is_open = |connection| cx.peers.is_open(connection);
        let Some(mut identities) = forming.all_others(cx.me(), connected, is_open) else { return };
        identities.insert(cx.me(), cx.server.identity);
        let payload = EntryOne::new(&cx.server.me.cluster, cx.id(), &forming.members, &forming.settings, &identities);
        forming.take_entry(cx, payload.to_entry(), &payload);
    }

    // ---- entry 1 ----

    /// A peer asks for entry 1.
    pub(super) fn on_entry_one_request(cx: &mut Context<'_>, from: ServerId, digest: Option<[u8; 32]>) {
        let Some(formed) = cx.core.active() else { return };
        if digest.is_none_or(|digest| digest == formed.digest) {
            let (lineage, entry) = (formed.lineage, formed.entry_one.clone());
            cx.send(from, &PeerMessage::EntryOne { lineage, entry });
        }
    }

    /// A peer sent entry 1.
    pub(super) fn on_entry_one(&mut self, cx: &mut Context<'_>, from: ServerId, entry: Entry, lineage: Lineage) {
        if cx.core.stopped.is_some() {
            return;
        }
        let taken = match self {
            Self::Forming(forming) if forming.entry.is_none() => {
                let checked = forming.check_entry(&entry, cx.me(), cx.server.identity);
                checked.map(|payload| forming.take_entry(cx, entry, &payload))
            }
            Self::Joining(joining) => EntryOne::read(&entry)
                .and_then(|payload| payload.check_join(&cx.server.me.cluster, cx.id()).and(check_maker(cx, &payload)))
                .map(|()| joining.take_entry(cx, entry, lineage)),
            _ => Ok(()),
        };
        if let Err(reason) = taken {
            self.on_refused(cx, from, reason);
        }
    }

    /// This server cannot form or join the group with its arguments.
    pub(super) fn on_refused(&mut self, cx: &mut Context<'_>, from: ServerId, reason: String) {
        let refusal = match self {
            Self::Forming(forming) => &mut forming.refusal,
            Self::Joining(joining) => &mut joining.refusal,
            Self::Done => return,
        };
        *refusal = Some((from, reason.clone()));
        cx.notice_refusal(from, reason);
    }

    /// Asks a peer for entry 1, if this server is to join the group.
    pub(in crate::driver) fn ask_to_join(&self, cx: &mut Context<'_>, peer: ServerId) {
        if matches!(self, Self::Joining(Joining { entry: None, .. })) && cx.core.stopped.is_none() {
            cx.send(peer, &PeerMessage::EntryOneRequest { digest: None });
        }
    }

    /// Entry 1 is durable: the group runs.
    pub(in crate::driver) fn formed(&mut self, cx: &mut Context<'_>) {
        let seed = cx.random.u64(..);
        let (entry_one, lineage, others) = match self {
            Self::Forming(forming) => {
                let Some(entry) = forming.entry.take() else { return };
                let lineage = lineage_of(&entry);
                (entry, lineage, forming.others(cx.me()).collect())
            }
            Self::Joining(joining) => {
                let Some((entry, lineage)) = joining.entry.take() else { return };
                (entry, lineage, if cx.settings.name.is_some() { cx.peers.ids() } else { Vec::new() })
            }
            Self::Done => return,
        };
        let Ok(payload) = EntryOne::read(&entry_one) else { return };
        let restored = Restored {
            longest_lease: Duration::ZERO,
            hard_state: HardState::default(),
            base: Position::default(),
            term_runs: vec![(entry_one.index, 0)],
            last: entry_one.index,
            last_log_time: entry_one.log_time,
            last_revision: 0,
            commit: entry_one.index,
            configurations: vec![(entry_one.index, payload.configuration().clone())],
            tail: vec![entry_one.clone()],
        };
        let raft = Raft::new(cx.me(), cx.settings.core_options(), restored, seed, cx.now);
        cx.core.formed = Some(Box::new(Formed { raft, entry_one, lineage, digest: payload.digest() }));
        *self = Self::Done;
        cx.log.set_recorded_commit(cx.id(), 1);
        cx.notice(Notice::Formed { group: cx.id() });
        cx.know_members();
        others.into_iter().for_each(|peer| self.introduce(cx, peer));
    }
}

impl Forming {
    /// Appends entry 1. From now on this server takes no other one. The group runs once entry 1 is durable.
    fn take_entry(&mut self, cx: &mut Context<'_>, entry: Entry, payload: &EntryOne) {
        let (group, lineage) = (cx.id(), lineage_of(&entry));
        cx.log.form(group, entry.clone(), lineage);
        self.entry = Some(entry);
        cx.bind(&payload.configuration().members);
    }
}

impl Joining {
    /// `founding`: this server is a founder of the group.
    pub(in crate::driver) fn new(founding: Option<Founding>) -> Self {
        Self { entry: None, refusal: None, founding, has_heard: false }
    }

    /// Makes entry 1, if this server is the maker and all other founders are empty.
    fn found(&mut self, cx: &mut Context<'_>) {
        let founding = self
            .founding
            .as_ref()
            .filter(|_| cx.server.takes_part() && cx.core.stopped.is_none() && !cx.is_renumbering());
        if let Some(entry) = founding.and_then(|founding| founding.entry_one(cx)).map(|payload| payload.to_entry()) {
            let lineage = lineage_of(&entry);
            self.take_entry(cx, entry, lineage);
        }
    }

    /// As [`Forming::take_entry`]. `lineage` is the one that the group has now.
    fn take_entry(&mut self, cx: &mut Context<'_>, entry: Entry, lineage: Lineage) {
        self.founding = None;
        if self.entry.is_none() && !cx.is_renumbering() {
            cx.log.form(cx.id(), entry.clone(), lineage);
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

#[cfg(test)]
mod tests {
    use super::*;

    /// The connection on which every member introduces itself.
    const CONNECTION: ConnectionId = ConnectionId(1);

    fn cluster() -> ClusterId {
        ClusterId::new("c").expect("a name")
    }

    fn arguments(ids: &[u64]) -> Vec<MemberArgument> {
        let member = |&id: &u64| MemberArgument {
            id: ServerId(id),
            priority: 1,
            address: format!("host:{id}"),
            context: vec![1],
        };
        ids.iter().map(member).collect()
    }

    fn forming(ids: &[u64], me: u64) -> Forming {
        Forming::new(&cluster(), GroupId(1), ServerId(me), arguments(ids), GroupSettings::default())
            .expect("good arguments")
    }

    fn identities(ids: &[u64]) -> BTreeMap<ServerId, Identity> {
        ids.iter().map(|&id| (ServerId(id), Identity([id as u8; 16]))).collect()
    }

    fn introduction(id: u8, is_formed: bool) -> Introduction {
        Introduction { identity: Identity([id; 16]), is_formed, connection: CONNECTION }
    }

    #[test]
    fn the_order_of_the_member_list_does_not_matter() {
        assert_eq!(forming(&[3, 1, 2], 1).digest, forming(&[1, 2, 3], 2).digest);
        assert_ne!(forming(&[1, 2], 1).digest, forming(&[1, 2, 3], 1).digest);
        assert!(forming(&[3, 2], 2).makes_entry_one(ServerId(2)));
    }

    #[test]
    fn bad_arguments_are_refused() {
        for (ids, me) in [(&[][..], 1), (&[0, 1][..], 1), (&[1, 1][..], 1), (&[2, 3][..], 1)] {
            let settings = GroupSettings::default();
            let forming = Forming::new(&cluster(), GroupId(1), ServerId(me), arguments(ids), settings);
            assert!(forming.is_err(), "{ids:?}");
        }
    }

    #[test]
    fn a_group_with_the_highest_id_continues_and_is_not_formed() {
        let mut forming = forming(&[1, 2], 1);
        forming.members[1].id = ServerId(u64::MAX);
        let refusal = forming.check_new(&Settings::default()).expect_err("a new group");
        assert!(refusal.contains("lower ids"), "{refusal}");
    }

    #[test]
    fn a_group_without_sessions_continues_and_is_not_formed() {
        let settings = GroupSettings { max_sessions: 0, ..GroupSettings::default() };
        let forming =
            Forming::new(&cluster(), GroupId(1), ServerId(1), arguments(&[1]), settings).expect("for a restart");
        assert!(forming.check_new(&Settings::default()).unwrap_err().contains("max_sessions"));
    }

    #[test]
    fn a_wiped_directory_does_not_match_entry_1() {
        let forming = forming(&[1, 2, 3], 2);
        let (members, settings) = (&forming.members, &forming.settings);
        let entry = EntryOne::new(&cluster(), GroupId(1), members, settings, &identities(&[1, 2, 3])).to_entry();
        assert!(forming.check_entry(&entry, ServerId(2), Identity([2; 16])).is_ok());
        let refusal = forming.check_entry(&entry, ServerId(2), Identity([9; 16])).expect_err("another directory");
        assert!(refusal.contains("new id"), "{refusal}");
        let other = self::forming(&[1, 2], 2);
        assert!(other.check_entry(&entry, ServerId(2), Identity([2; 16])).is_err());
    }

    #[test]
    fn entry_1_waits_until_all_members_are_ready_at_once() {
        let mut forming = forming(&[1, 2, 3], 1);
        let connected = identities(&[1, 2, 3]);
        let others =
            |forming: &Forming, is_open| forming.all_others(ServerId(1), |id| connected.get(&id).copied(), |_| is_open);
        forming.introduced.insert(ServerId(2), introduction(2, false));
        assert_eq!(others(&forming, true), None, "server 3 is missing");
        forming.introduced.insert(ServerId(3), introduction(7, false));
        assert_eq!(others(&forming, true), None, "server 3 introduced itself with another directory");
        forming.introduced.insert(ServerId(3), introduction(3, false));
        assert!(others(&forming, true).is_some());
        assert_eq!(others(&forming, false), None, "the connections of the introductions ended");
        forming.introduced.insert(ServerId(2), introduction(2, true));
        assert_eq!(others(&forming, true), None, "server 2 has an entry 1 already");
    }
}
