//! The commit index (§5.3, §5.4.2).

use super::progress::Progress;
use super::replica::Replica;
use super::{Leader, Raft, StepDown};
use crate::types::{Index, Message, ServerId, Time};

impl Leader {
    /// Raises the commit index, then continues a membership change that waited for it.
    pub(super) fn advance_commit(&mut self, replica: &mut Replica, now: Time) -> Result<(), StepDown> {
        let has_risen = self.count_commit(replica);
        self.watch_full_voters(replica, now);
        if has_risen { self.advance_change(replica, now) } else { Ok(()) }
    }

    /// Raises the commit index to the last entry that a quorum has on disk. This server counts like any other: only up
    /// to what its own disk has. Returns whether the commit index rose.
    ///
    /// Only an entry of the leader's own term commits by counting; earlier ones commit with it (§5.4.2). Figure 8 shows
    /// what is lost otherwise.
    pub(super) fn count_commit(&mut self, replica: &mut Replica) -> bool {
        self.free_budget(replica);
        let own = replica.before_damage(replica.durability.durable());
        let agreed: Index = self.agreed(replica, own, |peer| peer.matched);
        if agreed <= replica.commit || replica.log.term_at(agreed) != Some(replica.hard_state.term) {
            return false;
        }
        replica.commit = agreed;
        self.free_budget(replica);
        self.release_reads(replica);
        true
    }

    /// Sends the commit index to peers at which a request waits for it, unless entries that were just sent carried it.
    /// This is no new round of heartbeats: the messages have the number of the last one.
    pub(super) fn tell_commits(&mut self, replica: &mut Replica, now: Time) {
        let (term, round, commit) = (replica.hard_state.term, self.last_round, replica.commit);
        let log_time = self.log_time(replica, now);
        let is_due =
            |peer: &Progress| peer.commit_told < peer.commit_wanted && peer.commit_wanted <= peer.may_commit(commit);
        for (&to, peer) in self.peers.iter_mut().filter(|(_, peer)| is_due(peer)) {
            let commit = peer.tell_commit(commit);
            replica.send(to, Message::Heartbeat { term, round, commit, log_time });
        }
    }

    /// Entries that are committed *and* on this server's disk no longer count in `uncommitted_bytes`. Until then they
    /// stay in memory: a leader whose disk is slower than those of its followers must not accept more and more.
    fn free_budget(&mut self, replica: &Replica) {
        let through = replica.commit.min(replica.durability.durable());
        let freed_bytes = replica.log.cost_bytes(self.freed_through + 1, through);
        self.uncommitted_bytes = self.uncommitted_bytes.saturating_sub(freed_bytes);
        self.freed_through = through;
    }
}

impl Replica {
    /// Takes a commit index from a leader. The caller has lowered it to where this log is known to equal the leader's
    /// (Figure 2, AppendEntries receiver 5).
    pub(super) fn learn_commit(&mut self, commit: Index) {
        let commit = commit.min(self.log.last().index);
        self.commit = self.commit.max(commit);
    }
}

impl Raft {
    /// A request at the peer `to` waits until `index` is applied there. The leader sends that peer the commit index as
    /// soon as `index` is committed, not only with the next heartbeat.
    pub fn peer_awaits_commit(&mut self, to: ServerId, index: Index) {
        let Some((leader, _)) = self.leading() else { return };
        if let Some(peer) = leader.peers.get_mut(&to) {
            peer.commit_wanted = peer.commit_wanted.max(index);
        }
    }
}
