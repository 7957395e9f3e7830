//! Dispatches peer messages to the components of a group.

use super::forwarding::Taken;
use super::reads::PeerRead;
use super::{Group, forwarding, invitations, snapshots};
use crate::endpoint::bootstrap::fixed::Introduction;
use crate::endpoint::bootstrap::stages::Bootstrap;
use crate::endpoint::bootstrap::{adoption, replacement};
use crate::endpoint::budgets::is_overdue;
use crate::endpoint::context::Context;
use crate::endpoint::event::{ConnectionId, HostEvent, Request};
use crate::endpoint::event_throttle::Topic;
use crate::endpoint::peers::validation::Follows;
use crate::endpoint::requests::outcome::{Outcome, RequestId, Unknown};
use crate::raft::Raft;
use crate::transport::{Occasion, PeerMessage};
use crate::types::phrases::GROUP_NEEDS;
use crate::types::{Entry, Message, Parts, ServerId, Term};

/// A group that has missed at most this many bytes never pauses its catch-up. With hundreds of groups, a pause can last
/// for many seconds, during which this server would not count toward the group's quorum.
const SMALL_GAP_BYTES: usize = 32 << 10;

impl Group {
    /// Called when messages can be sent to `peer`.
    pub(crate) fn peer_connected(&mut self, cx: &mut Context<'_>, peer: ServerId) {
        self.bootstrap.introduce(cx, peer);
        // The other members may have introduced themselves before this connection was open.
        self.bootstrap.bootstrap_if_ready(cx);
        self.snapshots.on_peer_connected(cx.now, peer);
        self.reminders.send_soon();
        cx.common.run(|raft| raft.peer_reconnected(cx.now, peer));
    }

    /// Handles a message about bootstrapping the group.
    pub(crate) fn bootstrap_message(&mut self, cx: &mut Context<'_>, connection: ConnectionId, message: PeerMessage) {
        let Some(peer) = cx.peers.peer_at(connection).cloned() else { return };
        let (from, was_running) = (peer.id, !cx.common.life.is_stopped());

        match message {
            PeerMessage::Introduce { digest, bootstrapped, offer } => {
                let introduction = Introduction {
                    directory: (&peer).into(),
                    is_bootstrapped: bootstrapped.is_some(),
                    offer,
                    connection,
                };
                match cx.settings.name {
                    Some(_) => self.bootstrap.ask_to_join(cx, from),
                    None => self.bootstrap.on_introduce(cx, from, digest, introduction),
                }
                // Request the peer's vote again, because until now it did not have a connection on which to respond.
                cx.common.run(|raft| raft.ask_again(from));
            }
            PeerMessage::NamedBootstrap { digest, ballot, offer } => {
                self.bootstrap.on_named_bootstrap(cx, (&peer, connection), digest, (ballot, offer))
            }
            PeerMessage::BootstrapEntryRequest { digest } => Bootstrap::on_bootstrap_entry_request(cx, from, digest),
            PeerMessage::PlaceRequest { lineage } => {
                if lineage.is_none() {
                    self.bootstrap.on_peer_is_empty(cx, from);
                }
                // A returning server needs the group in order to accept its invitation, and is added only after that.
                let is_removed = cx.common.raft().is_some_and(|raft| raft.configuration().removed.contains(&from));
                let is_returning = is_removed && self.membership.awaited().any(|id| id == from);
                let is_counted = is_returning || replacement::on_request(cx, &peer, lineage.is_none());
                if is_counted && lineage.is_none() {
                    // A server that has discarded the group needs a floor after its earlier removal.
                    invitations::invite(cx, from, Occasion::Reminder);
                    Bootstrap::on_bootstrap_entry_request(cx, from, None);
                }
            }
            PeerMessage::NotMember { index, leader, reason } => {
                cx.log.creation.met_cluster(cx.now, &mut cx.log.storage);
                self.bootstrap.on_group_exists(from);
                adoption::on_not_member(cx);
                replacement::on_not_member(cx, index, leader, reason);
            }
            PeerMessage::BootstrapEntry { lineage, is_chosen, entry } => {
                self.bootstrap.on_bootstrap_entry(cx, from, entry, lineage, is_chosen)
            }
            PeerMessage::BootstrapRefused { reason } => self.bootstrap.on_refused(cx, from, reason),
            PeerMessage::InvitationReply(answer) => self.membership.on_invitation_reply(from, answer),
            PeerMessage::Presence { presence, .. } => self.bootstrap.on_presence(cx, &peer, &presence),
            // A server that announces a lineage is a member, and may not know yet that this server wants to join.
            PeerMessage::Lineage(_) => self.bootstrap.ask_to_join(cx, from),
            _ => {}
        }

        // The message may have shown that the group exists without the data that this server offers.
        if let Some(cause) = cx.common.life.cause().filter(|_| was_running && cx.common.bootstrapped.is_none()) {
            let reason = cause.to_string();
            self.shut_down(cx);
            cx.host_event(HostEvent::GroupStopped { group: cx.id(), reason });
        }
    }

    /// Whether this server adopts a peer's term. If not, warns the application once.
    pub(crate) fn follows(&mut self, cx: &mut Context<'_>, from: ServerId, term: Term) -> bool {
        let Some(raft) = cx.common.raft() else { return false };
        let own = raft.hard_state().term;
        let follows = self.claims.follows(cx.now, raft, from, term);

        if follows == (Follows::NotYet { is_news: true }) {
            let text = &format!(
                "server {from} reports term {term}, far beyond the local term {own}, and is ignored until a majority \
                 reports such a term. If it is the only server that does, its memory or disk is corrupt: remove it, \
                 and add a server with an empty directory and a new ID"
            );
            cx.warn_about(from, Topic::FarTerm(cx.id()), text);
        }

        if let Follows::Toward(earlier) = follows {
            cx.common.run(|raft| raft.skip_terms(cx.now, earlier));
        }
        follows == Follows::Yes
    }

    /// Handles a message from a member, or a request from a server that may be a member in a newer configuration.
    pub(crate) fn member_message(
        &mut self,
        cx: &mut Context<'_>,
        connection: ConnectionId,
        from: ServerId,
        message: PeerMessage,
    ) {
        match message {
            PeerMessage::FormatNeeded { format, release } if format > cx.program().format => {
                let known = cx.program().format;
                let reason = format!("its library supports formats up to {known}, {GROUP_NEEDS} format {format}");
                cx.note_outdated(from, &format!("{reason}: start it with libraft {release} or a later release"));
            }
            PeerMessage::Raft(mut message) => {
                if let Message::Append { entries, .. } = &mut message
                    && !cx.keep_known(from, entries)
                {
                    return;
                }

                let (now, has_capacity) = (cx.now, cx.lacks_capacity().is_none());
                if let Message::Append { previous, .. } = &message
                    && !has_capacity
                    && cx.common.raft().is_some_and(|raft| raft.term_at(previous.index) == Some(previous.term))
                {
                    self.snapshots.free_part(cx);
                }

                let has_capacity = (has_capacity && !self.outruns_snapshot(cx, &message))
                    || (continues_parts(cx, &message) && cx.log.storage.has_capacity());
                cx.common.run(|raft| {
                    raft.note_capacity(has_capacity);
                    raft.receive(now, from, message);
                });
            }
            PeerMessage::SnapshotStart { term, number, meta, bootstrap_entry: _ } => {
                self.snapshots.on_start(cx, from, connection, snapshots::Start { term, number, meta });
            }
            PeerMessage::SnapshotChunk { position, offset, crc, bytes } => {
                self.snapshots.on_chunk_received(cx, connection, (position, offset, crc), bytes);
            }
            PeerMessage::SnapshotProgress { number, written_bytes, is_installed, .. } => {
                self.snapshots.on_receiver_progress(cx, from, number, written_bytes, is_installed);
            }
            PeerMessage::SnapshotWanted { number, ranges } => self.snapshots.on_wanted(cx, from, number, ranges),
            PeerMessage::SnapshotRequest { through } => self.snapshots.on_request(cx, from, through),
            PeerMessage::SnapshotRefused { number, reason, .. } => {
                self.snapshots.on_receiver_refusal(cx, from, number, reason);
            }
            PeerMessage::Forward { request, previous, term, proposals } => {
                self.give_up_outdated_queue(cx);
                self.forwarding.on_forward(cx, (from, term), (request, previous), proposals, &mut self.evaluation);
            }
            PeerMessage::ForwardReply { request, answer } => {
                if let Some(taken) = self.forwarding.on_reply(cx, connection, request, answer) {
                    self.forwarded(cx, taken);
                }
            }
            PeerMessage::ForwardChange { request, changes, timeout } => {
                let request_id = RequestId::of_peer(forwarding::next_request(cx).number);
                cx.common.changes_of_peers.push((request_id, from, request));
                self.request(cx, request_id, Request::ChangeMembers { changes }, Some(cx.now + timeout));
            }
            PeerMessage::ForwardChangeReply { request, outcome } => {
                self.forwarded_changes.on_reply(cx, from, request, outcome);
            }
            PeerMessage::ReadIndex { request, term } => {
                let read = PeerRead { from, connection, request };
                if !self.reads.read_for_peer(cx, term, read) {
                    forwarding::answer_follower(cx, from, &PeerMessage::ReadIndexReply { request, index: None });
                }
            }
            PeerMessage::ReadIndexReply { request, index } => {
                self.forwarding.on_read_index_reply(cx, connection, request, index);
            }
            PeerMessage::RepairRequest { from: first, through, wants_snapshot } => {
                let is_compacted = self.repair.on_request(cx, from, first, through);
                if is_compacted && wants_snapshot {
                    self.snapshots.send_for_repair(cx, from);
                }
            }
            PeerMessage::RepairReply { from: first, entries } => self.repair.on_reply(cx, from, first, entries),
            PeerMessage::DigestQuery { index } => self.digests.on_query(cx, from, index),
            PeerMessage::DigestReport { index: super::digests::WANTED, .. } => self.confirmation.declined(),
            PeerMessage::DigestReport { index, digest } => self.digests.on_report(cx, from, index, digest),
            _ => {}
        }
    }

    /// Whether this server should postpone catching up until its snapshots have freed part of the log. Committed
    /// entries arrive as fast as the network allows, and would otherwise fill the disk that the snapshots need. A hung
    /// snapshot is not waited for.
    fn outruns_snapshot(&self, cx: &Context<'_>, message: &Message) -> bool {
        let Message::Append { entries, commit, .. } = message else { return false };
        let closes_gap = entries.last().is_some_and(|last| last.index >= *commit);
        let is_small_gap = || closes_gap && entries.iter().map(Entry::cost_bytes).sum::<usize>() <= SMALL_GAP_BYTES;
        let is_catching_up = entries.first().is_some_and(|first| first.index <= *commit) && !is_small_gap();
        let is_snapshotting = self.snapshots.uses_permit(cx.now) || cx.snapshot_permits.is_another_running(cx.id());
        // Entries that are still being written or applied will allow another snapshot. A witness never applies them.
        let is_busy = |raft: &Raft| match raft.is_witness() {
            true => self.snapshots.is_in_progress(),
            false => cx.common.machine.applied.index < raft.last().index.min(*commit),
        };
        let will_shrink = is_snapshotting || cx.common.raft().is_some_and(is_busy);
        is_catching_up && will_shrink && is_overdue(&cx.log.storage, cx.settings)
    }

    /// Handles the leader's confirmation that it appended this server's proposals.
    pub(crate) fn forwarded(&mut self, cx: &mut Context<'_>, Taken { first, request_ids }: Taken) {
        let count = request_ids.len() as u64;
        let delivered = cx.common.raft().map(|raft| raft.delivered_index().max(raft.base().index));
        if delivered.is_some_and(|delivered| first.index > delivered.max(self.proposals.last_index())) {
            cx.counts.forwards.taken += count;
            self.proposals.wait_for(cx, first, request_ids);
        } else {
            // The entries arrived before this response, so the state machine's results are lost.
            cx.counts.forwards.late += count;
            cx.complete(request_ids, Outcome::Unknown(Unknown::LeadershipLost));
        }
    }
}

/// Whether the first new entry in a message continues a large effect. Nothing can apply or free the earlier parts
/// without it, so it must be accepted however long the log is.
fn continues_parts(cx: &Context<'_>, message: &Message) -> bool {
    let (Message::Append { entries, .. }, Some(raft)) = (message, cx.common.raft()) else { return false };
    entries.iter().find(|entry| raft.term_at(entry.index) != Some(entry.term)).is_some_and(Parts::continue_with)
}
