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

use std::time::Duration;

use super::forming::{Forming, Introduction};
use super::founding::{Founding, check_ballot, is_chosen};
use super::replacement;
use crate::endpoint::bootstrap::entry_one::{EntryOne, lineage_of};
use crate::endpoint::context::WARN_AFTER;
use crate::endpoint::context::{Common, Context, Formed};
use crate::endpoint::event::{ConnectionId, Notice};
use crate::endpoint::peers::Peers;
use crate::raft::{Raft, Restored};
use crate::transport::{Peer, PeerMessage};
use crate::types::{Ballot, Entry, HardState, Lineage, Position, Role, ServerId};

/// How this server gets entry 1 of a group, until it has it.
#[derive(Debug)]
pub(crate) enum Bootstrap {
    /// The group is new: its initial members form it.
    Forming(Forming),
    /// The group runs elsewhere: this server asks its members for entry 1.
    Joining(Joining),
    /// Entry 1 is durable.
    Done,
}

/// A group that this server is to join.
#[derive(Debug)]
pub(crate) struct Joining {
    /// Entry 1 and the group's lineage, once they are appended and until they are durable. This server then takes no
    /// others.
    entry: Option<(Entry, Lineage)>,
    /// The last reason for which this server cannot join with its arguments, and the server that gave it.
    refusal: Option<(ServerId, String)>,
    /// At a founder, until it has heard that the group exists.
    founding: Option<Founding>,
}

impl Bootstrap {
    /// Why the role of this server is still [`Role::Forming`].
    pub(crate) fn obstacle(&self, common: &Common, me: ServerId, peers: &Peers) -> String {
        if let Some(reason) = &common.left_out {
            return reason.clone();
        }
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
            (None, Self::Joining(_) | Self::Done) => "this server waits until the group's leader adds it".into(),
        }
    }

    /// Tells the host for whom the group waits, to be formed or to have a leader.
    pub(crate) fn warn(&self, cx: &mut Context<'_>) {
        match self {
            Self::Forming(_) => {
                let obstacle = self.obstacle(cx.common, cx.me(), cx.peers);
                cx.warn(format_args!("it is not formed yet, which needs all its members once: {obstacle}"));
            }
            _ if cx.common.role() == Role::Forming => cx.warn(self.obstacle(cx.common, cx.me(), cx.peers)),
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

    /// Tells a peer with which arguments this server was started, and whether it has an entry 1. This is repeated on
    /// every new connection, because an answer may have been lost with the old one.
    pub(crate) fn introduce(&self, cx: &mut Context<'_>, to: ServerId) {
        let message = match self {
            _ if cx.common.stopped.is_some() => return,
            Self::Joining(joining) => {
                joining.founding.iter().for_each(|founding| founding.introduce(cx, to));
                return self.ask_to_join(cx, to);
            }
            Self::Forming(forming) if forming.others(cx.me()).any(|other| other == to) => {
                PeerMessage::Introduce { digest: forming.digest, formed: None }
            }
            Self::Forming(_) => return,
            Self::Done => {
                let Some(formed) = cx.common.active() else { return };
                let lineage = formed.lineage;
                if cx.peers.has_other_lineage(to, cx.common.id, lineage) {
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

    /// Asks the other members again for the group, or for a place in it.
    pub(crate) fn ask_again(&self, cx: &mut Context<'_>) {
        match self {
            Self::Forming(forming) => forming.others(cx.me()).for_each(|peer| self.introduce(cx, peer)),
            Self::Joining(_) => cx.peers.ids().into_iter().for_each(|peer| self.introduce(cx, peer)),
            Self::Done => cx.peers.ids().into_iter().for_each(|peer| replacement::ask(cx, peer)),
        }
    }

    /// A peer said with which arguments it was started.
    pub(crate) fn on_introduce(&mut self, cx: &mut Context<'_>, from: ServerId, digest: [u8; 32], said: Introduction) {
        let (own_digest, formed) = match (&*self, cx.common.formed.as_ref()) {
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

    /// A founder told this named server that it is empty.
    pub(crate) fn on_founding(
        &mut self,
        cx: &mut Context<'_>,
        from: (&Peer, ConnectionId),
        digest: [u8; 32],
        ballot: Ballot,
    ) {
        let Self::Joining(Joining { founding: Some(founding), refusal, .. }) = self else { return };
        let id = from.0.id;
        if let Err(reason) = founding.on_founding(cx, from, digest, ballot) {
            cx.send(id, &PeerMessage::FormationRefused { reason: reason.clone() });
            return self.on_refused(cx, id, reason);
        }
        refusal.take_if(|(by, _)| *by == id);
        self.form_if_complete(cx);
    }

    /// A member told this named server that the group exists: it takes no part in a founding any more.
    pub(crate) fn end_founding(&mut self) {
        if let Self::Joining(joining) = self {
            joining.founding = None;
        }
    }

    /// Makes entry 1, if this server is the one to do so and all others are ready.
    pub(crate) fn form_if_complete(&mut self, cx: &mut Context<'_>) {
        if let Self::Joining(joining) = self {
            return joining.found(cx);
        }
        let Self::Forming(forming) = self else { return };
        let may_form = cx.server.takes_part() && cx.common.stopped.is_none() && forming.entry.is_none();
        if !may_form || !forming.makes_entry_one(cx.me()) {
            return;
        }
        let connected = |id| cx.peers.peer(id).map(|peer| peer.identity);
        let is_open = |connection| cx.peers.is_open(connection);
        let Some(mut identities) = forming.all_others(cx.me(), connected, is_open) else { return };
        identities.insert(cx.me(), cx.server.identity);
        let payload = EntryOne::new(
            &cx.server.me.cluster,
            cx.id(),
            &forming.members,
            &forming.settings,
            &identities,
            cx.first_revision(),
        );
        forming.take_entry(cx, payload.to_entry(), &payload);
    }

    // ---- entry 1 ----

    /// A peer asks for entry 1.
    pub(crate) fn on_entry_one_request(cx: &mut Context<'_>, from: ServerId, digest: Option<[u8; 32]>) {
        let Some(formed) = cx.common.active() else { return };
        if digest.is_none_or(|digest| digest == formed.digest) {
            let (lineage, is_chosen, entry) = (formed.lineage, is_chosen(formed), formed.entry_one.clone());
            cx.send(from, &PeerMessage::EntryOne { lineage, is_chosen, entry });
        }
    }

    /// A peer sent entry 1.
    pub(crate) fn on_entry_one(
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
        let taken = match self {
            Self::Forming(forming) if forming.entry.is_none() => {
                let checked = forming.check_entry(&entry, cx.me(), cx.server.identity);
                checked.map(|payload| forming.take_entry(cx, entry, &payload))
            }
            Self::Joining(joining) => EntryOne::read(&entry)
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

    /// This server cannot form or join the group with its arguments.
    pub(crate) fn on_refused(&mut self, cx: &mut Context<'_>, from: ServerId, reason: String) {
        let refusal = match self {
            Self::Forming(forming) => &mut forming.refusal,
            Self::Joining(joining) => &mut joining.refusal,
            Self::Done => return,
        };
        *refusal = Some((from, reason.clone()));
        cx.notice_refusal(from, reason);
    }

    /// Asks a peer for entry 1, if this server is to join the group.
    pub(crate) fn ask_to_join(&self, cx: &mut Context<'_>, peer: ServerId) {
        if matches!(self, Self::Joining(Joining { entry: None, .. })) && cx.common.stopped.is_none() {
            match cx.settings.name {
                Some(_) => replacement::ask(cx, peer),
                None => _ = cx.send(peer, &PeerMessage::EntryOneRequest { digest: None }),
            }
        }
    }

    /// Entry 1 is durable: the group runs.
    pub(crate) fn formed(&mut self, cx: &mut Context<'_>) {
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
        let (first, floor) = (entry_one.last_revision, cx.settings.revision_floor);
        if first < floor && lineage == lineage_of(&entry_one) {
            cx.warn(format_args!(
                "its revisions begin at {first}, below this server's revision_floor of {floor}: the server that formed the group \
                 had a lower one. Form the group again with this floor on all servers, or run `raftctl recover --revision-floor`"
            ));
        }
        let restored = Restored {
            longest_lease: Duration::ZERO,
            hard_state: HardState::default(),
            base: Position::default(),
            term_runs: vec![(entry_one.index, 0)],
            last: entry_one.index,
            last_log_time: entry_one.log_time,
            last_revision: entry_one.last_revision,
            commit: entry_one.index,
            configurations: vec![(entry_one.index, payload.configuration().clone())],
            tail: vec![entry_one.clone()],
        };
        let raft = Raft::new(cx.me(), cx.settings.raft_options(), restored, seed, cx.now);
        let may_have_old_holders = lineage != lineage_of(&entry_one);
        cx.common.formed =
            Some(Box::new(Formed { raft, entry_one, lineage, digest: payload.digest(), may_have_old_holders }));
        (*self, cx.common.left_out) = (Self::Done, None);
        cx.log.set_recorded_commit(cx.id(), 1);
        cx.notice(Notice::Formed { group: cx.id() });
        cx.know_members();
        others.into_iter().for_each(|peer| self.introduce(cx, peer));
    }
}

impl Joining {
    /// `founding`: this server is a founder of the group.
    pub(crate) fn new(founding: Option<Founding>) -> Self {
        Self { entry: None, refusal: None, founding }
    }

    /// Makes entry 1, if this server is the maker and all other founders are empty.
    fn found(&mut self, cx: &mut Context<'_>) {
        let founding = self.founding.as_ref().filter(|_| cx.server.takes_part() && cx.common.stopped.is_none());
        if let Some(entry) = founding.and_then(|founding| founding.entry_one(cx)).map(|payload| payload.to_entry()) {
            let lineage = lineage_of(&entry);
            self.take_entry(cx, entry, lineage);
        }
    }

    /// As [`Forming::take_entry`]. `lineage` is the one that the group has now.
    fn take_entry(&mut self, cx: &mut Context<'_>, entry: Entry, lineage: Lineage) {
        self.founding = None;
        if self.entry.is_none() {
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
