//! Handles peer connection events and routes peer messages to groups.
//!
//! A message is accepted only if its sender announced the group's lineage on the same connection, and if it passes
//! validation (`peers/validation.rs`).

use bytes::Bytes;

use super::Endpoint;
use super::bootstrap::replacement;
use super::bootstrap::stages::Bootstrap;
use super::context::Shared;
use super::event::ConnectionId;
use super::event_throttle::{About, Topic};
use super::multi::groups::{Pass, Slot};
use super::peers::validation::{self, GroupViolation};
use super::peers::{Announcement, Ended, Established};
use crate::client::wire::PREFACE;
use crate::raft;
use crate::stored::lineage_of;
use crate::transport::{
    ALL_GROUPS, ConnectionEvent, Local, Peer, PeerMessage, Purpose, RefusalKind, RefusedBy, Violation,
};
use crate::types::phrases::DIRECTORY_IS_COPY;
use crate::types::{GroupId, Incarnation, Lineage, Message, ServerId, Subject, Time};

impl Endpoint {
    // ---- connections ----

    /// The description of this server that is sent in a handshake.
    fn local(&self) -> Local {
        let server = &self.shared.server;
        let local = Local::new(server.me.cluster.clone(), server.me.id, server.identity, server.incarnation);
        let (name, client_address) = (self.shared.settings.name, self.shared.settings.client_address.clone());
        let (address, is_witness) = (self.own_address().unwrap_or_default(), self.shared.settings.is_witness);
        let newest_format = self.shared.settings.newest_format;
        Local { address, client_address, name, is_witness, newest_format, ..local }
    }

    /// The address that peers use to connect to this server. In order of preference, it comes from the operator's
    /// override, the first group that lists this server, or the initial members.
    fn own_address(&self) -> Option<String> {
        let own = self.shared.server.me.id;
        let named = |slot: &Slot| match (&slot.group.bootstrap, &slot.common.bootstrapped) {
            (Bootstrap::Bootstrapping(bootstrapping), _) => {
                let own = bootstrapping.members.iter().find(|member| member.id == own);
                own.map(|member| member.address.clone())
            }
            // Even a removed server needs to receive responses, because that is how it learns of its removal.
            (_, Some(bootstrapped)) => bootstrapped.raft.known_addresses().remove(&own),
            _ => None,
        };

        let settings = &self.shared.settings;
        let as_initial_member = || Some(settings.initial_member(settings.name?)?.address.clone());
        let configured = settings.peer_addresses.get(&own).cloned();
        configured.or_else(|| self.groups.iter().find_map(named)).or_else(as_initial_member)
    }

    /// Dials the peers that are due, closes stalled connections, and wakes the groups of peers that have appeared or
    /// disappeared.
    pub(super) fn tick_peers(&mut self, now: Time) {
        if self.shared.peers.take_outdated() {
            let (mut wanted, is_joining) = self.groups.wanted_peers();
            let awaits_invitation = self.shared.settings.is_witness || self.shared.settings.name.is_some();
            let is_joining = is_joining || awaits_invitation && wanted.is_empty();
            wanted.extend(self.discards.wanted_peers());
            let address = self.own_address();
            self.shared.peers.choose(wanted, is_joining, address.as_deref(), &mut self.shared.effects);
        }

        self.shared.peers.tick(now, &mut self.shared.effects);
        for id in self.shared.peers.late(now) {
            match self.shared.peers.expire(now, id, &mut self.shared.effects) {
                Some(events) => _ = self.on_connection_events(now, id, events),
                None => self.on_closed(now, id, false),
            }
        }

        if self.groups.len() >= self.shared.settings.many_groups {
            self.shared.peers.begin_heartbeats();
        }
        for peer in self.shared.peers.check_presence(now, &self.shared.settings) {
            self.touch_groups_of(peer);
        }
    }

    fn touch_groups_of(&mut self, peer: ServerId) {
        for id in self.groups.ids_where(|slot| slot.common.identity_of(peer).is_some()) {
            self.groups.touch(id);
        }
    }

    pub(super) fn on_dialed(&mut self, now: Time, id: ConnectionId, authenticated: Option<Subject>) {
        let local = self.local();
        self.shared.peers.dialed(now, id, local, authenticated);
    }

    pub(super) fn on_accepted(&mut self, now: Time, id: ConnectionId, authenticated: Option<Subject>) {
        if id.is_from_client() {
            return self.clients.accept(now, id, authenticated, &mut self.shared.effects);
        }
        if !self.shared.server.takes_part() {
            return self.on_accepted_while_inactive(now, id, authenticated);
        }
        if let Some(ended) = self.shared.peers.evict_unknown_peer(&mut self.shared.effects) {
            self.on_closed(now, ended, false);
        }
        let local = self.local();
        self.shared.peers.accepted(now, id, local, authenticated);
    }

    /// Whether reading from this connection can be deferred until the members' connections have been read.
    pub fn can_wait(&self, id: ConnectionId) -> bool {
        self.shared.peers.can_wait(id)
    }

    /// Handles received bytes. Returns true if they leave no work for the end of the iteration.
    pub(super) fn on_received(&mut self, now: Time, id: ConnectionId, bytes: Bytes) -> bool {
        if bytes.first() == PREFACE.first()
            && let Some(authenticated) = self.shared.peers.release_silent(id)
        {
            self.clients.accept(now, id, authenticated, &mut self.shared.effects);
        }
        if self.clients.has(id) {
            self.on_client_bytes(now, id, bytes);
            return false;
        }

        let events = self.shared.peers.received(now, id, bytes);
        let mut is_settled = self.on_connection_events(now, id, events);
        if let Some(peer) = self.shared.peers.long_sender(now, id, self.shared.settings.heartbeat_interval) {
            is_settled = false;
            self.hear_part(now, &peer);
        }

        let leads = |peer| self.groups.iter().any(|slot| slot.common.leader() == Some(peer));
        for greedy in self.shared.peers.greedy(id, leads) {
            is_settled = false;
            let text =
                "closed a connection that used too much memory; it came from a server that is not listed in any group";
            self.shared.warn_about(now, About::UnknownPeer, Topic::Violation, text);
            self.shared.peers.close(greedy, &mut self.shared.effects);
            self.on_closed(now, greedy, false);
        }
        is_settled
    }

    pub(super) fn on_closed(&mut self, now: Time, id: ConnectionId, refused: bool) {
        if self.clients.has(id) {
            return self.clients.closed(id, &mut self.shared.effects);
        }
        let Ended { dead, silent } = self.shared.peers.closed(now, id, refused);
        if let Some(peer) = dead {
            self.suspect(now, peer);
        }
        if let Some((peer, incarnation)) = silent {
            self.check_leader(now, peer, incarnation);
        }

        let users = self.groups.ids_where(|slot| slot.group.snapshots.uses(id));
        self.for_each(now, &users, |group, cx| group.snapshots.on_closed(cx, id));
    }

    /// Handles connection events. Returns true if all of them were messages that leave no work for the end of the
    /// iteration.
    fn on_connection_events(&mut self, now: Time, id: ConnectionId, events: Vec<ConnectionEvent>) -> bool {
        let mut is_settled = !events.is_empty();
        let sender = self.shared.peers.shared_peer_at(id);
        for event in events {
            match event {
                ConnectionEvent::Message { group, message } => {
                    // An earlier event may have closed the connection.
                    let sender = sender.as_ref().filter(|_| self.shared.peers.is_open(id));
                    if let Some(peer) = sender.filter(|_| self.shared.peers.take_first_message(id)) {
                        self.on_redialed(now, peer);
                        is_settled = false;
                    }
                    is_settled &= sender.is_some_and(|peer| self.on_message(now, id, peer, group, message));
                    continue;
                }
                ConnectionEvent::Established(peer) => self.on_established(now, id, &peer),
                ConnectionEvent::Refused { by, peer, refusal } => {
                    let Shared { peers, random, effects, log, .. } = &mut self.shared;
                    if (by, refusal.kind) == (RefusedBy::Peer, RefusalKind::IdentityBound) {
                        log.creation.met_cluster(now, &mut log.storage);
                    }
                    let refused = peers.refused(now, id, (by, &refusal), peer, || random.u64(..), effects);
                    if let Some((peer, reason)) = refused {
                        self.on_peer_refused(now, peer, &reason);
                    }
                }
                ConnectionEvent::Recoveries { sender, lineages } => {
                    if let Some(dialed) = self.shared.peers.dialed_server(id) {
                        self.on_recoveries(now, (dialed, sender), &lineages);
                    }
                }
                ConnectionEvent::Newcomer(peer) => self.on_newcomer(now, &peer),
                ConnectionEvent::CopyDetected { reported_by, incarnation } => {
                    let reason = format!(
                        "server {reported_by} has proof that this server ran as incarnation {}, but the data \
                         directory has no record of that run: {DIRECTORY_IS_COPY}, or was restored from one",
                        incarnation.number
                    );
                    self.shared.log.storage.refuse_directory(reason.clone(), incarnation.number);
                    self.stop_server(now, reason);
                }
                ConnectionEvent::Violation(violation) => {
                    // This is how a server without a secret sees the members' TLS alerts.
                    if matches!(violation, Violation::NotAFrame { .. }) {
                        self.shared.peers.note_rejection(id, violation.to_string());
                    }
                    let about = self.shared.peers.about_connection(id);
                    let text = &format!("a connection violated the protocol and was closed: {violation}");
                    self.shared.warn_about(now, about, Topic::Violation, text);
                }
            }
            is_settled = false;
        }

        if self.shared.peers.close_if_over(now, id, &mut self.shared.effects) {
            self.on_closed(now, id, false);
            is_settled = false;
        }
        is_settled
    }

    /// Called when a handshake completes.
    fn on_established(&mut self, now: Time, id: ConnectionId, peer: &Peer) {
        let shared = &mut self.shared;
        if shared.peers.identities.remember(peer) {
            let (identity, incarnation) = (peer.identity, peer.incarnation);
            shared.log.storage.append(crate::storage::Record::PeerIncarnation { identity, incarnation });
        }

        let is_member = self.groups.iter().any(|slot| slot.common.identity_of(peer.id).is_some());
        if peer.purpose == Purpose::Messages && shared.peers.is_accepted(id) {
            self.clients.keep_addresses(|id| shared.peers.is_known(id));
            self.clients.learn_address(now, peer.id, peer.client_address.as_ref());
        }

        let seed = || shared.random.u64(..);
        match shared.peers.established(now, id, peer, is_member, seed, &mut shared.effects) {
            Established::ForMessages { has_restarted } => {
                if has_restarted {
                    self.suspect(now, peer.id);
                }
                self.offer_revocations(peer.id);
                self.for_each_group(now, |group, cx| group.peer_connected(cx, peer.id));
            }
            Established::ForSnapshot => match self.groups.ids_where(|slot| slot.group.snapshots.uses(id)).first() {
                Some(&group) => self.with_group(now, group, |group, cx| group.snapshots.on_connected(cx, id)),
                None => shared.peers.close(id, &mut shared.effects),
            },
            // The handshake tells which format the peer supports, which may allow an upgrade.
            Established::Accepted if peer.purpose == Purpose::Messages => self.touch_groups_of(peer.id),
            Established::Accepted | Established::Redundant => {}
        }

        if peer.purpose == Purpose::Messages {
            self.report_omitted(id);
            self.ask_about_deletions(peer);
        }
    }

    /// Called when a peer sends its first message on a new connection, because its earlier responses may have been
    /// lost. Reacting when the local handshake completes would be too early: the handshake completes later on the peer,
    /// which drops its responses until then.
    fn on_redialed(&mut self, now: Time, peer: &Peer) {
        let senders = self.groups.ids_where(|slot| slot.group.snapshots.is_sent_to(peer.id));
        self.for_each(now, &senders, |group, cx| group.snapshots.on_receiver_redialed(cx, peer.id));

        let own = self.shared.server.me.id;
        let leads = |slot: &Slot| {
            let is_member = slot.common.identity_of(peer.id) == Some(peer.identity);
            is_member && slot.common.leader() == Some(own) && !slot.is_quiescent()
        };
        let led = self.groups.ids_where(leads);
        self.for_each(now, &led, |_, cx| _ = cx.common.run(|raft| raft.peer_redialed(now, peer.id)));
    }

    /// Called when a newer incarnation of a connected member was rejected. While one of the member's groups does not
    /// have a leader, members request votes from each other continually. In that case, an election timeout of silence
    /// shows that the older incarnation is gone.
    fn on_newcomer(&mut self, now: Time, peer: &Peer) {
        let needs =
            |slot: &Slot| slot.common.leader().is_none() && slot.common.identity_of(peer.id) == Some(peer.identity);
        let timeout = self.groups.iter().any(needs).then_some(self.shared.settings.election_timeout);
        self.shared.peers.on_newcomer(now, peer, timeout);
    }

    /// Fails the membership changes that are waiting for a peer whose handshake was rejected by either side.
    fn on_peer_refused(&mut self, now: Time, peer: ServerId, reason: &str) {
        let waiting = self.groups.ids_where(|slot| slot.group.membership.awaited().any(|id| id == peer));
        self.for_each(now, &waiting, |group, cx| group.membership.peer_refused(cx, peer, reason));
    }

    /// Called when part of a large message arrives from a peer. This also counts as contact in other groups, because
    /// their messages are queued after it.
    fn hear_part(&mut self, now: Time, peer: &Peer) {
        let waits = |slot: &Slot| !slot.is_quiescent() && slot.common.identity_of(peer.id) == Some(peer.identity);
        let waiting = self.groups.ids_where(waits);
        self.for_each(now, &waiting, |_, cx| _ = cx.common.run(|raft| raft.hear_part(now, peer.id)));
    }

    // ---- leader failure detection ----

    /// Called when a peer stops sending to this server. If the peer leads a group, checks whether its process died.
    fn check_leader(&mut self, now: Time, peer: ServerId, incarnation: Incarnation) {
        let is_leader = self.groups.iter().any(|slot| slot.common.leader() == Some(peer));
        if self.shared.server.takes_part() && is_leader {
            self.shared.peers.check_process(now, peer, incarnation, &mut self.shared.effects);
        }
    }

    /// Called when a peer's process has died, so that the groups it led elect a new leader.
    fn suspect(&mut self, now: Time, peer: ServerId) {
        let led = self.groups.ids_where(|slot| slot.common.leader() == Some(peer));
        let spread = self.shared.peers.campaign_spread(self.shared.log.sync_time(), led.len());
        self.for_each(now, &led, |_, cx| {
            let is_suspected = cx.common.run(|raft| raft.leader_died(now, peer, spread));
            cx.counts.suspicions += u64::from(is_suspected == Some(true));
        });
    }

    // ---- messages ----

    /// Handles a peer message. Returns true if it leaves no work for the end of the iteration.
    fn on_message(
        &mut self,
        now: Time,
        connection: ConnectionId,
        peer: &Peer,
        id: GroupId,
        message: PeerMessage,
    ) -> bool {
        let is_request =
            matches!(message, PeerMessage::Heartbeats(_) | PeerMessage::Forward { .. } | PeerMessage::ReadIndex { .. });
        self.shared.counts.peer_requests += u64::from(is_request);

        let own = self.groups.active(id).map(|bootstrapped| bootstrapped.lineage);
        let named = match message {
            PeerMessage::Lineage(lineage) => Some(lineage),
            PeerMessage::Introduce { bootstrapped: lineage, .. } | PeerMessage::PlaceRequest { lineage } => {
                lineage.filter(|lineage| own.is_some_and(|own| own != *lineage))
            }
            _ => None,
        };
        let is_news = named.is_some_and(|lineage| self.shared.peers.note_lineage(connection, id, lineage));

        if !self.shared.server.is_running() {
            return false;
        }
        if matches!(
            message,
            PeerMessage::Lineage(_) | PeerMessage::Introduce { .. } | PeerMessage::NamedBootstrap { .. }
        ) {
            self.join_as_witness(now, id);
        }

        match message {
            PeerMessage::Versions { range, limit, first_format, evaluates } => {
                let announced = range.map(|range| Announcement { range, limit, first_format, evaluates });
                self.shared.peers.note_versions(connection, id, announced);
                self.with_group(now, id, |_, _| ());
            }
            PeerMessage::Omitted => self.on_omitted(now, peer, id),
            PeerMessage::Deleted(lineage) => {
                if self.shared.peers.is_accepted(connection) {
                    self.shared.peers.forget_lineage(connection, id);
                }
                self.on_deleted(now, (peer, connection), id, lineage);
            }
            PeerMessage::NotStored => self.on_not_stored(now, connection, id),
            _ if own.is_none() && id != ALL_GROUPS && self.answer_if_deleted(connection, id) => {}
            PeerMessage::DeletionQuery => {}
            PeerMessage::Invitation(invitation) => self.on_invitation(now, (peer, connection), id, invitation),
            PeerMessage::PresenceQuery { number } => self.on_presence_query((peer, connection), id, number),
            // A bootstrap asks with the number 0.
            PeerMessage::Presence { number: number @ 1.., presence } => {
                self.on_discard_answer(now, id, number, &presence);
            }
            PeerMessage::LineageQuery(deleted) => self.on_lineage_query(connection, id, deleted),
            PeerMessage::Heartbeats(rows) => {
                return self.on_frequent(now, connection, peer, rows.into_iter().map(|row| row.message()));
            }
            PeerMessage::HeartbeatReplies(rows) => {
                let sent_at =
                    rows.first().and_then(|row| self.groups.raft(row.group)?.round_sent_at(row.term, row.round));
                if let Some(sent_at) = sent_at {
                    self.shared.peers.note_round_trip(peer.id, now.since(sent_at));
                }
                return self.on_frequent(now, connection, peer, rows.into_iter().map(|row| row.message()));
            }
            PeerMessage::Raft(message @ Message::AppendReply { .. }) => {
                return self.on_frequent(now, connection, peer, [(id, message)]);
            }
            PeerMessage::ServerHeartbeat(heartbeat) => {
                self.shared.peers.on_heartbeat(connection, &heartbeat);
                for (id, _) in heartbeat.idle {
                    if self.groups.get(id).is_some_and(|slot| slot.common.identity_of(peer.id) == Some(peer.identity)) {
                        self.groups.touch(id);
                    }
                }
            }
            PeerMessage::Revocations(decisions) => self.merge_revocations(now, decisions),
            PeerMessage::Newcomer(newcomer) => self.shared.peers.answer_about_newcomer(peer, newcomer),
            PeerMessage::Disproof { newcomer, disproof } => self.shared.peers.on_disproof(peer, newcomer, disproof),
            PeerMessage::Introduce { .. } | PeerMessage::PlaceRequest { .. } if named.is_some() => {
                self.check_lineage(now, connection, id, peer, is_news)
            }
            PeerMessage::Lineage(_) => {
                self.with_group(now, id, |group, cx| group.bootstrap_message(cx, connection, message));
                self.check_lineage(now, connection, id, peer, is_news);
            }
            PeerMessage::LineageRefused(lineage) => {
                if let Some(own) = own.filter(|own| *own != lineage) {
                    self.report_other_lineage(now, id, peer, lineage, own);
                }
            }
            PeerMessage::Introduce { .. }
            | PeerMessage::BootstrapEntryRequest { .. }
            | PeerMessage::BootstrapEntry { .. }
            | PeerMessage::NamedBootstrap { .. }
            | PeerMessage::PlaceRequest { .. }
            | PeerMessage::NotMember { .. }
            | PeerMessage::InvitationReply(_)
            | PeerMessage::Presence { .. }
            | PeerMessage::BootstrapRefused { .. } => {
                self.with_group(now, id, |group, cx| group.bootstrap_message(cx, connection, message));
            }
            message => {
                if self.admits(now, connection, id, peer, &message) {
                    self.deliver_message(now, connection, peer.id, id, message);
                }
            }
        }
        false
    }

    /// Passes an admitted message to its group.
    fn deliver_message(
        &mut self,
        now: Time,
        connection: ConnectionId,
        from: ServerId,
        id: GroupId,
        message: PeerMessage,
    ) {
        let pass = match message {
            PeerMessage::Raft(
                Message::Append { .. }
                | Message::AppendReply { .. }
                | Message::Heartbeat { .. }
                | Message::HeartbeatReply { .. },
            )
            | PeerMessage::Forward { .. }
            | PeerMessage::ReadIndex { .. } => Pass::Short,
            _ => Pass::Full,
        };
        if let Some((group, mut cx)) = self.groups.enter_for(&mut self.shared, now, id, pass) {
            group.member_message(&mut cx, connection, from, message);
        }
    }

    /// Whether a peer message should be delivered to a group. Closes the connection if a correct server would never
    /// send the message.
    fn admits(&mut self, now: Time, connection: ConnectionId, id: GroupId, peer: &Peer, message: &PeerMessage) -> bool {
        let Some(bootstrapped) = self.groups.active(id) else {
            // Heartbeats for several groups arrive in one batch, so deletion has to be checked here too.
            self.answer_if_deleted(connection, id);
            return false;
        };

        let is_own_lineage = self.shared.peers.lineage(connection, id) == Some(bootstrapped.lineage);
        if !is_own_lineage || !validation::is_sender_allowed(&bootstrapped.raft, peer, message) {
            return false;
        }
        if let Err(violation) = validation::check(&bootstrapped.raft, peer.id, message) {
            self.refuse_message(now, connection, id, peer, &violation);
            return false;
        }

        self.shared.peers.was_useful(now, connection);
        match validation::term_of(message) {
            Some(term) if term > bootstrapped.raft.hard_state().term => {
                self.enter(now, id).is_some_and(|(group, mut cx)| group.follows(&mut cx, peer.id, term))
            }
            _ => true,
        }
    }

    /// Closes a connection on which a peer sent a message that a correct server would never send.
    fn refuse_message(
        &mut self,
        now: Time,
        connection: ConnectionId,
        id: GroupId,
        peer: &Peer,
        violation: &GroupViolation,
    ) {
        let reason = format!(
            "server {} sent group {id} a message that violates the protocol: {violation}. Its connection was closed. \
             If this happens again, its memory or disk may be corrupt: remove it, and add a server with an empty \
             directory and a new ID",
            peer.id
        );

        self.shared.report_refusal(now, peer, Topic::Violation, reason);
        self.shared.counts.rare.messages_refused += 1;
        self.shared.peers.close(connection, &mut self.shared.effects);
        self.on_closed(now, connection, false);
    }

    /// Handles the message kinds that often carry no new information: heartbeats, heartbeat replies and
    /// acknowledgments. Returns true if they leave no work for the end of the iteration, because they changed nothing
    /// and do not need a response.
    fn on_frequent(
        &mut self,
        now: Time,
        connection: ConnectionId,
        peer: &Peer,
        messages: impl IntoIterator<Item = (GroupId, Message)>,
    ) -> bool {
        let mut is_settled = true;
        for (id, message) in messages {
            is_settled &= self.on_frequent_one(now, connection, peer, id, message);
        }
        is_settled
    }

    /// Handles one such message. If it carries no new information, it only results in a response and a later deadline,
    /// so the group is skipped at the end of the iteration.
    fn on_frequent_one(
        &mut self,
        now: Time,
        connection: ConnectionId,
        peer: &Peer,
        id: GroupId,
        message: Message,
    ) -> bool {
        let message = PeerMessage::Raft(message);
        if !self.admits(now, connection, id, peer, &message) {
            return false;
        }
        let PeerMessage::Raft(message) = message else { return false };

        let from = peer.id;
        let is_routine = self.groups.raft(id).is_some_and(|raft| raft.is_routine(from, &message));
        let quiet = if is_routine { self.groups.enter_quietly(&mut self.shared, now, id) } else { None };
        let Some(mut cx) = quiet else {
            self.deliver_message(now, connection, from, id, PeerMessage::Raft(message));
            return false;
        };

        let is_acknowledgement = matches!(message, Message::AppendReply { .. });
        let mut answers = cx.common.run(|raft| {
            raft.receive(now, from, message);
            let answers = raft.take_effects();
            let is_answer = |effect: &raft::Effect| matches!(effect, raft::Effect::Send { .. });
            assert!(answers.iter().all(is_answer), "a routine message must not have effects other than responses");
            answers
        });

        let is_settled = answers.as_ref().is_some_and(Vec::is_empty);
        let has_failed = answers.is_none();
        for answer in answers.iter_mut().flat_map(|answers| answers.drain(..)) {
            if let raft::Effect::Send { to, message } = answer {
                cx.send(to, &PeerMessage::Raft(message));
            }
        }
        cx.common.run(|raft| raft.reuse_effects(answers.unwrap_or_default()));

        self.groups.update_raft_timer(id);
        if is_acknowledgement {
            self.groups.note_acknowledgment(id);
        }
        if has_failed {
            self.groups.touch(id);
        }
        is_settled
    }

    // ---- lineages ----

    /// Checks the lineage that a peer announced. On a mismatch, notifies the peer, and notifies the application once
    /// per connection.
    fn check_lineage(&mut self, now: Time, connection: ConnectionId, id: GroupId, peer: &Peer, is_news: bool) {
        let own = self.groups.active(id).map(|bootstrapped| bootstrapped.lineage);
        let (Some(own), Some(theirs)) = (own, self.shared.peers.lineage(connection, id)) else { return };
        if own == theirs {
            return;
        }
        self.with_group(now, id, |_, cx| _ = cx.send(peer.id, &PeerMessage::LineageRefused(own)));
        if is_news {
            self.report_other_lineage(now, id, peer, theirs, own);
        }
    }

    fn report_other_lineage(&mut self, now: Time, id: GroupId, peer: &Peer, theirs: Lineage, own: Lineage) {
        let original = self.groups.active(id).map(|bootstrapped| lineage_of(&bootstrapped.bootstrap_entry));
        let from = peer.id;
        let reason = if original == Some(theirs) {
            format!(
                "server {from} still has the history of group {id} (lineage {theirs}) from before the group was \
                 recovered (lineage {own}), so the two servers cannot communicate. That server can rejoin after \
                 `raftctl discard-group {id}`"
            )
        } else {
            format!(
                "group {id} has lineage {theirs} on server {from} but lineage {own} on this server, so the two \
                 servers cannot communicate. If the group was recovered without this server, this server can rejoin \
                 after `raftctl discard-group {id}`. If these are different groups with the same ID, start one of \
                 them under another group ID or in another cluster"
            )
        };

        if self.groups.raft(id).is_some_and(|raft| raft.identity_of(from) == Some(peer.identity)) {
            self.shared.peers.note_departure(from, &reason);
        }
        self.shared.report_refusal(now, peer, Topic::OtherGroup(id), reason);
        self.with_group(now, id, |_, cx| replacement::on_other_lineage(cx, from));
    }
}
