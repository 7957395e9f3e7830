//! Heartbeats between servers. They stand for the heartbeats of all quiescent groups (`group/quiescence.rs`).
//!
//! A server tells each peer which groups are idle, and at which entry. It says so once. The statement holds until the server
//! withdraws it, or until the connection ends. Statements and withdrawals travel inside the server's heartbeats, in order. So a
//! withdrawal needs no acknowledgement: it arrives, or the server falls silent, or all statements end with their connection.
//!
//! A peer is *present* if it is connected in both directions, and has sent bytes within an election timeout.
//!
//! Servers with few groups send no such heartbeats until they get one, and their groups never quiesce: it would save nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Peers, Stream};
use crate::endpoint::event::ConnectionId;
use crate::endpoint::settings::Settings;
use crate::transport::{Load, OF_ALL_GROUPS, PeerMessage, Purpose, ServerHeartbeat};
use crate::types::{GroupId, Identity, LeaderContact, Lineage, PeerLink, Position, ServerId, Time};

/// Which peers are present.
#[derive(Debug, Default)]
pub(super) struct Liveness {
    present: BTreeMap<ServerId, Presence>,
    /// When to look again which peers are present.
    check_at: Time,
    /// When the next heartbeats are due.
    heartbeat_at: Time,
    /// A connection has changes to send.
    has_news: bool,
}

/// The connections of a present peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Presence {
    there: ConnectionId,
    back: ConnectionId,
    since: Time,
}

/// What the sender on one connection says in its heartbeats.
#[derive(Debug, Default)]
pub(super) struct Statements {
    /// The idle groups. The transport limits their number: it takes only groups whose lineage it has.
    idle: BTreeMap<GroupId, Position>,
    /// At the sender: the groups whose change in `idle` is not sent yet.
    unsent: BTreeSet<GroupId>,
    /// At the receiver: when the last bytes came. Quiescent groups share this.
    pub(super) heard: LeaderContact,
    /// At the receiver: the load in the last heartbeat.
    load: Load,
}

impl Statements {
    /// Both ends of the connection forget a deleted group by themselves.
    pub(super) fn forget(&mut self, group: GroupId) {
        self.idle.remove(&group);
        self.unsent.remove(&group);
    }
}

impl Peers {
    /// From now on, this server sends heartbeats, and its groups may quiesce.
    pub(crate) fn begin_heartbeats(&mut self) {
        self.liveness.get_or_insert_default();
    }

    /// The interval or the timeout may have changed.
    pub(super) fn restart_heartbeats(&mut self) {
        if let Some(liveness) = &mut self.liveness {
            (liveness.check_at, liveness.heartbeat_at) = (Time(0), Time(0));
        }
    }

    /// Whether groups may quiesce.
    pub(crate) fn has_heartbeats(&self) -> bool {
        self.liveness.is_some()
    }

    pub(super) fn liveness_deadline(&self) -> Time {
        self.liveness.as_ref().map_or(Time::NEVER, |liveness| liveness.check_at.min(liveness.heartbeat_at))
    }

    // ---- which peers are present ----

    /// The peers that sent bytes within this time, in order of id.
    pub(crate) fn heard_within(&self, now: Time, time: Duration) -> Vec<ServerId> {
        let heard = self.streams.values().filter(|stream| now.since(stream.statements.heard.get()) <= time);
        let ids: BTreeSet<_> = heard.filter_map(Stream::peer).map(|peer| peer.id).collect();
        ids.into_iter().collect()
    }

    /// A peer answered a heartbeat after this time.
    pub(crate) fn note_round_trip(&mut self, id: ServerId, round_trip: Duration) {
        if let Some(stream) = self.dialled_to_mut(id) {
            stream.round_trip = Some(round_trip);
        }
    }

    /// What operators see of the connections for messages.
    pub(crate) fn describe_links(&self) -> Vec<PeerLink> {
        let link = |peer| {
            let stream = self.dialled_to(peer)?;
            let round_trip_us = stream.round_trip.map(|time| time.as_micros() as u64);
            Some(PeerLink { peer, round_trip_us, queued_bytes: stream.connection.as_ref()?.pending_bytes() as u64 })
        };
        self.connected().filter_map(link).collect()
    }

    /// A connection has begun or ended.
    pub(super) fn check_presence_soon(&mut self) {
        if let Some(liveness) = &mut self.liveness {
            liveness.check_at = Time(0);
        }
    }

    /// Returns the peers that have come or gone, or have other connections now. Their groups must wake.
    pub(crate) fn check_presence(&mut self, now: Time, settings: &Settings) -> BTreeSet<ServerId> {
        let Some(mut liveness) = self.liveness.take_if(|it| now >= it.check_at) else { return BTreeSet::new() };
        let before = std::mem::take(&mut liveness.present);
        liveness.check_at = now.next_multiple(settings.heartbeat_interval);
        for (&back, stream) in self.streams.iter().filter(|(_, stream)| stream.dialled.is_none()) {
            let Some(peer) = stream.peer().filter(|peer| peer.purpose == Purpose::Messages) else { continue };
            let Some(there) = self.peer(peer.id).and_then(|_| self.links.get(&peer.id)?.dialled) else { continue };
            let silent_at = stream.statements.heard.get() + settings.election_timeout;
            if now < silent_at {
                let known = before.get(&peer.id).copied().filter(|it| (it.there, it.back) == (there, back));
                liveness.present.insert(peer.id, known.unwrap_or(Presence { there, back, since: now }));
                liveness.check_at = liveness.check_at.min(silent_at);
            }
        }
        let present = &self.liveness.insert(liveness).present;
        before.keys().chain(present.keys()).filter(|id| before.get(id) != present.get(id)).copied().collect()
    }

    fn presence(&self, id: ServerId) -> Option<&Presence> {
        self.liveness.as_ref()?.present.get(&id)
    }

    /// Whether a peer is present.
    pub(crate) fn is_present(&self, id: ServerId) -> bool {
        self.presence(id).is_some()
    }

    /// The present peers that groups name, since when each is present, and its load.
    pub(crate) fn loads(&self) -> impl Iterator<Item = (ServerId, Time, Load)> + '_ {
        let present = self.liveness.iter().flat_map(|liveness| &liveness.present);
        present
            .filter(|(id, _)| self.named.contains(id))
            .filter_map(|(&id, it)| Some((id, it.since, self.streams.get(&it.back)?.statements.load)))
    }

    // ---- what peers say ----

    /// Takes the heartbeat of a peer. The groups in it must wake.
    pub(crate) fn on_heartbeat(&mut self, connection: ConnectionId, heartbeat: &ServerHeartbeat) {
        self.begin_heartbeats();
        let Some(stream) = self.streams.get_mut(&connection) else { return };
        stream.statements.load = heartbeat.load;
        for &(group, at) in &heartbeat.idle {
            match at {
                Some(at) => stream.statements.idle.insert(group, at),
                None => stream.statements.idle.remove(&group),
            };
        }
    }

    /// If a member is present and says that a group is idle at this entry: when it was last heard from, now and later.
    pub(crate) fn idle_member(
        &self,
        (id, identity): (ServerId, Identity),
        (group, lineage): (GroupId, Lineage),
        at: Position,
    ) -> Option<LeaderContact> {
        let stream = self.streams.get(&self.presence(id)?.back)?;
        let is_idle = stream.statements.idle.get(&group) == Some(&at)
            && stream.peer()?.identity == identity
            && stream.lineages.get(&group) == Some(&lineage);
        is_idle.then(|| stream.statements.heard.clone())
    }

    // ---- what this server says ----

    /// Says to a peer that a group is idle at this entry, unless the connection knows that. Returns false if that is impossible
    /// now.
    pub(crate) fn say_idle(
        &mut self,
        (to, identity): (ServerId, Identity),
        (group, lineage): (GroupId, Lineage),
        at: Position,
    ) -> bool {
        let is_known = self.dialled_to(to).is_some_and(|stream| stream.statements.idle.get(&group) == Some(&at));
        if !is_known && !self.send(group, Some(lineage), (to, Some(identity)), &PeerMessage::Lineage(lineage)) {
            return false;
        }
        self.change_statement(to, group, |idle| idle.insert(group, at) != Some(at));
        true
    }

    /// Withdraws the statement that a group is idle.
    pub(crate) fn withdraw(&mut self, to: ServerId, group: GroupId) {
        self.change_statement(to, group, |idle| idle.remove(&group).is_some());
    }

    /// `change` returns whether it has changed anything.
    fn change_statement(
        &mut self,
        to: ServerId,
        group: GroupId,
        change: impl FnOnce(&mut BTreeMap<GroupId, Position>) -> bool,
    ) {
        let Some(Stream { statements, .. }) = self.dialled_to_mut(to) else { return };
        if change(&mut statements.idle) {
            statements.unsent.insert(group);
            self.liveness.iter_mut().for_each(|liveness| liveness.has_news = true);
        }
    }

    /// Sends the heartbeats that are due or have news. News that does not fit goes with the next heartbeat.
    pub(crate) fn send_heartbeats(&mut self, now: Time, settings: &Settings, load: Load) {
        let Some(liveness) = &mut self.liveness else { return };
        let is_due = now >= liveness.heartbeat_at;
        if !std::mem::take(&mut liveness.has_news) && !is_due {
            return;
        }
        liveness.heartbeat_at = now.next_multiple(settings.heartbeat_interval);
        for id in self.links.values().filter_map(|link| link.dialled) {
            let Some(Stream { connection: Some(connection), statements, .. }) = self.streams.get_mut(&id) else {
                continue;
            };
            let mut is_due = is_due;
            while std::mem::take(&mut is_due) || !statements.unsent.is_empty() {
                let groups = statements.unsent.iter().take(ServerHeartbeat::MOST_GROUPS);
                let idle: Vec<_> = groups.map(|&group| (group, statements.idle.get(&group).copied())).collect();
                let count = idle.len();
                if !connection.send(OF_ALL_GROUPS, None, &PeerMessage::ServerHeartbeat(ServerHeartbeat { load, idle }))
                {
                    break;
                }
                (0..count).for_each(|_| _ = statements.unsent.pop_first());
                self.to_send.push(id);
            }
        }
    }
}
