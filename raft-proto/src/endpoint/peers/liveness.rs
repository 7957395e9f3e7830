//! Server-level heartbeats, which replace the heartbeats of all quiescent groups (`group/quiescence.rs`).
//!
//! A server tells each peer once which groups are idle, and at which entry. This *statement* remains valid until the
//! server withdraws it or the connection closes. Statements and withdrawals are delivered in order as part of the
//! server's heartbeats. A withdrawal therefore does not need an acknowledgment: either it arrives, or the server goes
//! silent, or the connection closes and invalidates all statements.
//!
//! A peer is *present* if it is connected in both directions and has sent bytes within the last election timeout.
//!
//! A server with few groups does not send these heartbeats until it receives one. Until then its groups never quiesce,
//! because that would not save anything.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Peers, Stream};
use crate::endpoint::event::ConnectionId;
use crate::endpoint::settings::Settings;
use crate::transport::{ALL_GROUPS, Load, PeerMessage, Purpose, ServerHeartbeat};
use crate::types::{GroupId, Identity, LeaderContact, Lineage, PeerLink, Position, ServerId, Time};

/// Tracks which peers are present.
#[derive(Debug, Default)]
pub(super) struct Liveness {
    present: BTreeMap<ServerId, Presence>,
    /// The time of the next presence check.
    check_at: Time,
    /// When the next heartbeats are due.
    heartbeat_at: Time,
    /// Whether any connection has statement changes to send.
    has_changes: bool,
    /// Until this time, the server reports that it cannot lead any group.
    declines_until: Time,
}

/// The connections of a present peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Presence {
    outbound: ConnectionId,
    inbound: ConnectionId,
    since: Time,
}

/// The statements that the sender on one connection has made in its heartbeats.
#[derive(Debug, Default)]
pub(super) struct Statements {
    /// The idle groups. Their number is bounded because the transport accepts only groups whose lineage it knows.
    idle: BTreeMap<GroupId, Position>,
    /// Sender only: the groups whose change in `idle` has not been sent yet.
    unsent: BTreeSet<GroupId>,
    /// Receiver only: when bytes last arrived. This value is shared with the quiescent groups.
    pub(super) heard: LeaderContact,
    /// Receiver only: the load reported in the last heartbeat.
    load: Load,
}

impl Statements {
    /// Forgets a deleted group. Each end of the connection does this independently.
    pub(super) fn forget(&mut self, group: GroupId) {
        self.idle.remove(&group);
        self.unsent.remove(&group);
    }
}

impl Peers {
    /// Enables server-level heartbeats, which allows this server's groups to quiesce.
    pub(crate) fn begin_heartbeats(&mut self) {
        self.liveness.get_or_insert_default();
    }

    /// Resets the timers because the heartbeat interval or election timeout may have changed.
    pub(super) fn restart_heartbeats(&mut self) {
        if let Some(liveness) = &mut self.liveness {
            (liveness.check_at, liveness.heartbeat_at) = (Time(0), Time(0));
        }
    }

    /// Returns whether server-level heartbeats are enabled, and thus whether groups may quiesce.
    pub(crate) fn has_heartbeats(&self) -> bool {
        self.liveness.is_some()
    }

    pub(super) fn liveness_deadline(&self) -> Time {
        self.liveness.as_ref().map_or(Time::NEVER, |liveness| liveness.check_at.min(liveness.heartbeat_at))
    }

    // ---- which peers are present ----

    /// Returns the peers that have sent bytes within `time`, in ID order.
    pub(crate) fn heard_within(&self, now: Time, time: Duration) -> Vec<ServerId> {
        let heard = self.streams.values().filter(|stream| now.since(stream.statements.heard.get()) <= time);
        let ids: BTreeSet<_> = heard.filter_map(Stream::peer).map(|peer| peer.id).collect();
        ids.into_iter().collect()
    }

    /// Records the round-trip time of a heartbeat.
    pub(crate) fn note_round_trip(&mut self, id: ServerId, round_trip: Duration) {
        if let Some(stream) = self.dialed_to_mut(id) {
            stream.round_trip = Some(round_trip);
        }
    }

    /// Describes the message connections for operators.
    pub(crate) fn describe_links(&self) -> Vec<PeerLink> {
        let link = |peer| {
            let stream = self.dialed_to(peer)?;
            let round_trip_us = stream.round_trip.map(|time| time.as_micros() as u64);
            Some(PeerLink { peer, round_trip_us, queued_bytes: stream.connection.as_ref()?.pending_bytes() as u64 })
        };
        self.connected().filter_map(link).collect()
    }

    /// Schedules an immediate presence check because a connection has opened or closed.
    pub(super) fn check_presence_soon(&mut self) {
        if let Some(liveness) = &mut self.liveness {
            liveness.check_at = Time(0);
        }
    }

    /// Returns the peers that have appeared, disappeared or changed connections. The caller must wake their groups.
    pub(crate) fn check_presence(&mut self, now: Time, settings: &Settings) -> BTreeSet<ServerId> {
        let Some(mut liveness) = self.liveness.take_if(|it| now >= it.check_at) else { return BTreeSet::new() };

        let before = std::mem::take(&mut liveness.present);
        liveness.check_at = now.next_multiple(settings.heartbeat_interval);
        for (&inbound, stream) in self.streams.iter().filter(|(_, stream)| stream.dialed.is_none()) {
            let Some(peer) = stream.peer().filter(|peer| peer.purpose == Purpose::Messages) else { continue };
            let Some(outbound) = self.peer(peer.id).and_then(|_| self.links.get(&peer.id)?.dialed) else { continue };
            let silent_at = stream.statements.heard.get() + settings.election_timeout;
            if now < silent_at {
                let known = before.get(&peer.id).copied().filter(|it| (it.outbound, it.inbound) == (outbound, inbound));
                liveness.present.insert(peer.id, known.unwrap_or(Presence { outbound, inbound, since: now }));
                liveness.check_at = liveness.check_at.min(silent_at);
            }
        }

        let present = &self.liveness.insert(liveness).present;
        before.keys().chain(present.keys()).filter(|id| before.get(id) != present.get(id)).copied().collect()
    }

    fn presence(&self, id: ServerId) -> Option<&Presence> {
        self.liveness.as_ref()?.present.get(&id)
    }

    /// Returns whether a peer is present.
    pub(crate) fn is_present(&self, id: ServerId) -> bool {
        self.presence(id).is_some()
    }

    /// Returns each present peer that a group lists, with the time since which it has been present and its load.
    pub(crate) fn loads(&self) -> impl Iterator<Item = (ServerId, Time, Load)> + '_ {
        let present = self.liveness.iter().flat_map(|liveness| &liveness.present);
        present
            .filter(|(id, _)| self.named.contains(id))
            .filter_map(|(&id, it)| Some((id, it.since, self.streams.get(&it.inbound)?.statements.load)))
    }

    // ---- incoming statements ----

    /// Handles a peer's heartbeat. The caller must wake the groups that it mentions.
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

    /// If a member is present and has stated that the group is idle at `at`, returns a live handle to the time when it
    /// was last heard from.
    pub(crate) fn idle_member(
        &self,
        (id, identity): (ServerId, Identity),
        (group, lineage): (GroupId, Lineage),
        at: Position,
    ) -> Option<LeaderContact> {
        let stream = self.streams.get(&self.presence(id)?.inbound)?;
        let is_idle = stream.statements.idle.get(&group) == Some(&at)
            && stream.peer()?.identity == identity
            && stream.lineages.get(&group) == Some(&lineage);
        is_idle.then(|| stream.statements.heard.clone())
    }

    // ---- outgoing statements ----

    /// Tells a peer that a group is idle at `at`, unless this was already stated on the connection. Returns false if
    /// the statement cannot be sent now.
    pub(crate) fn announce_idle(
        &mut self,
        (to, identity): (ServerId, Identity),
        (group, lineage): (GroupId, Lineage),
        at: Position,
    ) -> bool {
        let is_known = self.dialed_to(to).is_some_and(|stream| stream.statements.idle.get(&group) == Some(&at));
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

    /// Applies `change` to the statements for a peer. `change` returns whether it modified them.
    fn change_statement(
        &mut self,
        to: ServerId,
        group: GroupId,
        change: impl FnOnce(&mut BTreeMap<GroupId, Position>) -> bool,
    ) {
        let Some(Stream { statements, .. }) = self.dialed_to_mut(to) else { return };
        if change(&mut statements.idle) {
            statements.unsent.insert(group);
            if let Some(liveness) = &mut self.liveness {
                liveness.has_changes = true;
            }
        }
    }

    /// Asks the peers not to balance any leadership onto this server until `until`. Its disk and its callback thread
    /// are shared, so an idle group would turn out to be slow as well.
    pub(crate) fn decline_leadership(&mut self, until: Time) {
        if let Some(liveness) = &mut self.liveness {
            liveness.declines_until = until;
        }
    }

    /// Sends the heartbeats that are due or carry changes. Changes that do not fit are sent with the next heartbeat.
    pub(crate) fn send_heartbeats(&mut self, now: Time, settings: &Settings, load: Load) {
        let Some(liveness) = &mut self.liveness else { return };
        let is_due = now >= liveness.heartbeat_at;
        if !std::mem::take(&mut liveness.has_changes) && !is_due {
            return;
        }

        liveness.heartbeat_at = now.next_multiple(settings.heartbeat_interval);
        let load = if now < liveness.declines_until { Load { votes: 0, ..load } } else { load };
        for id in self.links.values().filter_map(|link| link.dialed) {
            let Some(Stream { connection: Some(connection), statements, .. }) = self.streams.get_mut(&id) else {
                continue;
            };
            let mut is_due = is_due;
            while std::mem::take(&mut is_due) || !statements.unsent.is_empty() {
                let groups = statements.unsent.iter().take(ServerHeartbeat::MAX_GROUPS);
                let idle: Vec<_> = groups.map(|&group| (group, statements.idle.get(&group).copied())).collect();
                let count = idle.len();
                if !connection.send(ALL_GROUPS, None, &PeerMessage::ServerHeartbeat(ServerHeartbeat { load, idle })) {
                    break;
                }
                for _ in 0..count {
                    statements.unsent.pop_first();
                }
                self.to_send.push(id);
            }
        }
    }
}
