//! The leader side of AppendEntries (§5.3): deciding which entries to send to each peer and when, and handling the
//! replies.
//!
//! See `progress.rs` for the per-peer states (probe, replicate, snapshot).

use smallvec::SmallVec;

use super::progress::{Capacity, Progress};
use super::replica::Replica;
use super::{Effect, Leader, Raft, StepDown};
use crate::types::{AppendOutcome, Entry, Index, Message, Position, ServerId, Term, Time};

impl Leader {
    /// Sends each peer its missing entries, as far as capacity allows.
    pub(super) fn replicate(&mut self, replica: &mut Replica, now: Time) {
        let last = replica.log.last().index;
        let due = self.peers.iter().filter(|(_, peer)| peer.is_probing() || peer.next <= last);
        let peers: SmallVec<[ServerId; 6]> = due.map(|(&id, _)| id).collect();
        for to in peers {
            while self.send_append(replica, now, to) {}
        }
    }

    /// Sends one request to a peer if possible. Returns whether another request may follow immediately.
    fn send_append(&mut self, replica: &mut Replica, now: Time, to: ServerId) -> bool {
        let last = replica.log.last().index;
        let Some(peer) = self.peers.get_mut(&to) else { return false };
        if peer.fetching || !peer.has_window(replica.options.in_flight_bytes) {
            return false;
        }
        let (is_probe, lacks_entries) = (peer.is_probing(), peer.next <= last);
        if !is_probe && !lacks_entries {
            return false;
        }

        let previous = peer.next - 1;
        let Some(term) = replica.log.term_at(previous) else {
            self.send_snapshot(replica, now, to);
            return false;
        };

        let dropped_bytes = peer.dropped.filter(|(index, _)| *index == peer.next).map_or(0, |(_, bytes)| bytes);
        let first_bytes = replica.log.cost_bytes(peer.next, peer.next).max(dropped_bytes);
        if lacks_entries && !peer.capacity.fits(first_bytes) {
            return false;
        }

        if lacks_entries && peer.next < replica.log.cache_start() {
            peer.fetching = true;
            let through = last.min(replica.log.cache_start() - 1);
            replica.effects.push(Effect::Fetch { to, from: peer.next, through });
            return false;
        }

        let entries = replica.log.cached(peer.next, last, replica.options.message_bytes.min(peer.capacity.bytes));
        self.send_entries(replica, now, to, Position { term, index: previous }, entries);
        !is_probe
    }

    /// Sends entries that were read from disk, as far as the peer's capacity allows, split into requests that each fit
    /// in a frame. Does nothing if the peer now needs different entries.
    fn send_fetched(&mut self, replica: &mut Replica, now: Time, to: ServerId, entries: &[Entry]) {
        let Some(peer) = self.peers.get_mut(&to).filter(|peer| peer.fetching) else { return };
        peer.fetching = false;

        let is_current = entries.first().is_some_and(|entry| entry.index == peer.next)
            && entries.iter().all(|entry| replica.log.holds(entry.position()));
        if !is_current {
            return;
        }

        let mut rest = entries;
        while let (Some(first), Some(peer)) = (rest.first(), self.peers.get_mut(&to)) {
            if !peer.capacity.fits(first.cost_bytes()) {
                peer.dropped = Some((first.index, first.cost_bytes()));
                return;
            }
            if !peer.has_window(replica.options.in_flight_bytes) {
                return;
            }

            let max_bytes = replica.options.message_bytes.min(peer.capacity.bytes);
            let mut bytes = 0;
            let fitting = rest.iter().take_while(|entry| {
                bytes += entry.cost_bytes();
                bytes <= max_bytes
            });
            let count = fitting.count().max(1);

            let previous = first.index - 1;
            let Some(term) = replica.log.term_at(previous) else { return };
            self.send_entries(replica, now, to, Position { term, index: previous }, rest[..count].to_vec());
            rest = &rest[count..];
        }
    }

    fn send_entries(
        &mut self,
        replica: &mut Replica,
        now: Time,
        to: ServerId,
        previous: Position,
        entries: Vec<Entry>,
    ) {
        let Some(peer) = self.peers.get_mut(&to) else { return };
        self.last_request += 1;
        let (term, number, commit) = (replica.hard_state.term, self.last_request, replica.commit);
        let last = previous.index + entries.len() as u64;
        let bytes = entries.iter().map(Entry::cost_bytes).sum();

        peer.commit_sent = peer.commit_sent.max(commit.min(last));
        peer.capacity.take(bytes);
        peer.sent(now, number, last, bytes, replica.options.election_timeout);
        replica.send(to, Message::Append { term, number, previous, commit, entries });
    }

    pub(super) fn on_append_reply(
        &mut self,
        replica: &mut Replica,
        now: Time,
        from: ServerId,
        term: Term,
        number: u64,
        outcome: AppendOutcome,
    ) -> Result<(), StepDown> {
        // Number 0 marks a reply to a request from an earlier term. Only its term matters, which `receive` has already
        // handled.
        if term != replica.hard_state.term || number == 0 {
            return Ok(());
        }

        let Some(peer) = self.peers.get_mut(&from) else { return Ok(()) };
        assert!(number <= self.last_request, "{from} answered a request that was never sent");
        if number <= peer.added_at_request {
            return Ok(());
        }
        (peer.heard_at, peer.parts) = (now, 0);

        match outcome {
            AppendOutcome::Matched { through } => {
                let last = replica.log.last().index;
                assert!(through <= last, "{from} acknowledged {through}, beyond the leader's last index {last}");
                if peer.has_lost_data() {
                    return Ok(());
                }

                peer.acknowledge(now, number, through, self.last_request);
                self.advance_commit(replica, now)?;
                self.advance_transfer(replica, now);
                self.transfer_from_witness(replica, now)?;
                if replica.configuration().change.is_some() {
                    self.advance_change(replica, now)?;
                }
            }
            AppendOutcome::Conflict { previous, hint, last } => {
                if peer.denies_acknowledgement(number, previous, last) {
                    let (acknowledged, denied) = (peer.matched, previous.min(last));
                    peer.lose_data();
                    replica.effects.push(Effect::LostData { peer: from, acknowledged, denied });
                } else if peer.expects_conflict(number, previous) {
                    let meeting = replica.log.last_at_most(hint).index.min(previous - 1);
                    peer.enter_probe(now, meeting + 1, self.last_request);
                }
            }
        }
        Ok(())
    }

    /// Restarts probing for peers whose requests have timed out.
    pub(super) fn retry_silent_peers(&mut self, replica: &Replica, now: Time) {
        let retry_after = replica.options.election_timeout;
        for peer in self.peers.values_mut().filter(|peer| now >= peer.deadline(retry_after)) {
            if replica.options.is_witness && peer.is_receiving_snapshot() {
                // A witness may not have a snapshot, and the peer may since have obtained the entries elsewhere.
                peer.enter_probe(now, replica.log.last().index + 1, self.last_request);
            } else {
                peer.retry(now, self.last_request);
            }
        }
    }
}

impl Raft {
    /// A peer's progress, or `None` if this server is not the leader or does not replicate to that peer.
    pub(super) fn peer(&self, id: ServerId) -> Option<&Progress> {
        self.leadership()?.peers.get(&id)
    }

    /// The index up to which a peer's log is known to match this server's, or `None` if this server does not replicate
    /// to that peer.
    pub fn matched(&self, peer: ServerId) -> Option<Index> {
        self.peer(peer).map(|peer| peer.matched)
    }

    /// Sets the free send capacity of the connection to a peer. The value applies until the next call.
    pub fn set_capacity(&mut self, to: ServerId, capacity: Capacity) {
        let Some((leader, _)) = self.leading() else { return };
        if let Some(peer) = leader.peers.get_mut(&to) {
            peer.capacity = capacity;
        }
    }

    /// Sets the free send capacity of every peer connection.
    pub fn set_capacities(&mut self, capacity: impl Fn(ServerId) -> Capacity) {
        let Some((leader, _)) = self.leading() else { return };
        for (&to, peer) in &mut leader.peers {
            peer.capacity = capacity(to);
        }
    }

    /// Returns each peer's remaining capacity, and whether more capacity would allow more entries to be sent.
    pub fn capacities(&self) -> impl Iterator<Item = (ServerId, Capacity, bool)> + '_ {
        let peers = self.leadership().into_iter().flat_map(|leader| &leader.peers);
        peers.map(|(&to, peer)| (to, peer.capacity, self.could_send_to(peer)))
    }

    /// The unused part of the last reported capacity for a peer.
    pub fn capacity(&self, to: ServerId) -> Option<Capacity> {
        self.peer(to).map(|peer| peer.capacity)
    }

    /// Sends a peer roughly `share_bytes` of its missing entries. Sends at least one request if capacity allows.
    pub fn replicate_to(&mut self, now: Time, to: ServerId, share_bytes: usize) {
        let Some((leader, replica)) = self.leading() else { return };
        let left = |leader: &Leader| leader.peers.get(&to).map_or(0, |peer| peer.capacity.bytes);
        let before = left(leader);
        while leader.send_append(replica, now, to) && before - left(leader) < share_bytes {}
    }

    /// Whether entries could be sent to a peer immediately if its connection had capacity.
    pub fn waits_for_capacity(&self, to: ServerId) -> bool {
        self.peer(to).is_some_and(|peer| self.could_send_to(peer))
    }

    fn could_send_to(&self, peer: &Progress) -> bool {
        let (last, window_bytes) = (self.replica.log.last().index, self.replica.options.in_flight_bytes);
        peer.has_window(window_bytes) && !peer.fetching && peer.next <= last
    }

    /// Whether entries for a peer are being read from the disk.
    pub fn is_fetching(&self, to: ServerId) -> bool {
        self.peer(to).is_some_and(|peer| peer.fetching)
    }

    /// Completes an [`Effect::Fetch`], and sends as many of the entries as capacity allows.
    pub fn fetched(&mut self, now: Time, to: ServerId, entries: Vec<Entry>) {
        let Some((leader, replica)) = self.leading() else { return };
        leader.send_fetched(replica, now, to, &entries);
    }

    /// Reports that an [`Effect::Fetch`] failed. It is retried after an election timeout.
    pub fn fetch_failed(&mut self, now: Time, to: ServerId) {
        let Some((leader, replica)) = self.leading() else { return };
        if let Some(peer) = leader.peers.get_mut(&to).filter(|peer| peer.fetching) {
            peer.probe_later(now, now + replica.options.election_timeout, leader.last_request);
        }
    }

    /// Reports a new connection to a peer. Requests are resent, because those on the old connection may have been lost.
    pub fn peer_reconnected(&mut self, now: Time, peer: ServerId) {
        match self.leading() {
            Some((leader, _)) => {
                leader.see(now, peer);
                if let Some(progress) = leader.peers.get_mut(&peer) {
                    progress.reconnect(now, leader.last_request);
                }
            }
            None => self.ask_again(peer),
        }
    }

    /// Reports that a peer now replies over a new connection. Its earlier replies may have been lost, so any
    /// outstanding request times out immediately.
    pub fn peer_redialed(&mut self, now: Time, peer: ServerId) {
        let Some((leader, _)) = self.leading() else { return };
        if let Some(progress) = leader.peers.get_mut(&peer).filter(|progress| progress.awaits_reply()) {
            progress.retry(now, leader.last_request);
        }
    }
}
