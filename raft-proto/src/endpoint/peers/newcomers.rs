//! Which of two incarnations of one data directory counts.
//!
//! A *newcomer* is a later incarnation of a member's directory whose earlier one is still connected. Either the earlier process is
//! dead and nothing has ended its connection yet, or the newcomer runs on a clone. The handshake refuses it, and this server asks the
//! earlier incarnation. It asks on the open connection, because the member's address may lead to the newcomer by now.
//!
//! - If the earlier one runs, it answers with a *disproof*, which stops the newcomer at its next handshake.
//! - If it stays silent, this server ends its connections. Then the newcomer counts.
//!
//! A server that has only accepted a connection of the earlier one cannot ask. It waits all the same, so that other members can.

use std::time::Duration;

use super::{Peers, Stream};
use crate::transport::{OF_ALL_GROUPS, Peer, PeerMessage, Purpose};
use crate::types::{Incarnation, Time};

/// For so long, the earlier incarnation may be silent. It may only be paused, and the newcomer may lack what it has acknowledged.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

impl Peers {
    /// A handshake has refused a newcomer: asks the earlier incarnation. `shorter_timeout` is for a group that may need the
    /// newcomer to elect a leader.
    pub(crate) fn on_newcomer(&mut self, now: Time, newcomer: &Peer, shorter_timeout: Option<Duration>) {
        let timeout = shorter_timeout.unwrap_or(ANSWER_TIMEOUT).min(ANSWER_TIMEOUT);
        let is_earlier = |peer: &Peer| peer.identity == newcomer.identity && peer.purpose == Purpose::Messages;
        for stream in self.streams.values_mut().filter(|stream| stream.peer().is_some_and(is_earlier)) {
            stream.question = Some((stream.question.map_or(now, |(asked_at, _)| asked_at), timeout));
        }
        self.none_late_before = Time(0);
        self.tell(newcomer, &PeerMessage::Newcomer(newcomer.incarnation));
    }

    /// A peer asks about a newcomer of this server's directory.
    pub(crate) fn answer_about_newcomer(&mut self, peer: &Peer, newcomer: Incarnation) {
        let disproof = self.identities.disprove(newcomer);
        self.tell(peer, &PeerMessage::Disproof { newcomer, disproof });
    }

    /// A peer has answered. That counts only if it is the incarnation that was asked.
    pub(crate) fn on_disproof(&mut self, peer: &Peer, newcomer: Incarnation, disproof: Option<Incarnation>) {
        let asked = self.streams.values_mut().filter(|stream| stream.leads_to(peer));
        let questions = asked.filter_map(|stream| stream.question.take()).count();
        if let Some(disproof) = disproof.filter(|_| questions > 0) {
            self.identities.note_disproof(peer.identity, newcomer, disproof);
        }
    }

    /// When the incarnation that was asked on this connection counts as dead. On a slow link its answer may wait behind other
    /// messages, so those count, too.
    pub(super) fn answer_deadline(&self, stream: &Stream) -> Time {
        let Some(((asked_at, timeout), asked)) = stream.question.zip(stream.peer()) else { return Time::NEVER };
        let heard = self.streams.values().filter(|it| it.leads_to(asked)).map(|it| it.statements.heard.get());
        heard.fold(asked_at, Time::max) + timeout
    }

    /// If the message finds no capacity, the newcomer's next handshake repeats the question.
    fn tell(&mut self, peer: &Peer, message: &PeerMessage) {
        self.send(OF_ALL_GROUPS, None, (peer.id, Some(peer.identity)), message);
    }
}

impl Stream {
    /// Whether this incarnation of this directory is at the other end.
    fn leads_to(&self, peer: &Peer) -> bool {
        self.peer().is_some_and(|it| (it.identity, it.incarnation) == (peer.identity, peer.incarnation))
    }
}
