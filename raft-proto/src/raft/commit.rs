//! The commit index (§5.3, §5.4.2).

use super::progress::Progress;
use super::replica::Replica;
use super::{Leader, Raft, StepDown};
use crate::types::{Index, Message, Revision, ServerId, Time};

impl Leader {
    /// Advances the commit index, then continues any membership change that was waiting for it.
    pub(super) fn advance_commit(&mut self, replica: &mut Replica, now: Time) -> Result<(), StepDown> {
        let has_risen = self.count_commit(replica);
        self.watch_full_voters(replica, now);
        if has_risen { self.advance_change(replica, now) } else { Ok(()) }
    }

    /// Advances the commit index to the last entry that is durable on a quorum, and returns whether it moved. Like any
    /// other voter, the leader counts only for the entries on its own disk.
    ///
    /// Only entries from the leader's current term are committed by counting replicas; earlier entries are committed
    /// indirectly (§5.4.2). Figure 8 shows how a committed entry could otherwise be lost.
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

    /// Sends the commit index to each peer that has a request waiting for it, unless an AppendEntries message has just
    /// carried it. These heartbeats reuse the last round number instead of starting a new round.
    pub(super) fn send_awaited_commits(&mut self, replica: &mut Replica, now: Time) {
        let (term, round, commit) = (replica.hard_state.term, self.last_round, replica.commit);
        let (log_time, health) = (self.log_time(replica, now), replica.health);
        let is_due =
            |peer: &Progress| peer.commit_sent < peer.commit_wanted && peer.commit_wanted <= peer.safe_commit(commit);
        for (&to, peer) in self.peers.iter_mut().filter(|(_, peer)| is_due(peer)) {
            let commit = peer.commit_for_heartbeat(commit);
            replica.send(to, Message::Heartbeat { term, round, commit, log_time, health });
        }
    }

    /// Subtracts entries that are both committed *and* locally durable from `uncommitted_bytes`. Entries stay in memory
    /// until both conditions hold, so a leader whose disk is slower than its followers' must not keep accepting
    /// proposals.
    fn free_budget(&mut self, replica: &Replica) {
        let through = replica.commit.min(replica.durability.durable());
        let freed_bytes = replica.log.cost_bytes(self.freed_through + 1, through);
        self.uncommitted_bytes = self.uncommitted_bytes.saturating_sub(freed_bytes);
        self.freed_through = through;
    }
}

impl Replica {
    /// Adopts the leader's commit index. The caller must already have capped it at the last index known to match the
    /// leader's log (Figure 2, AppendEntries receiver 5).
    pub(super) fn learn_commit(&mut self, commit: Index) {
        let commit = commit.min(self.log.last().index);
        self.commit = self.commit.max(commit);
    }
}

impl Raft {
    /// Lets a leader commit the entry after the delivered ones, if the application had already applied the command with
    /// revision `applied` before this server started, and that command comes later in the log.
    ///
    /// The stored commit index can lag behind application-managed state. That state proves that the command was
    /// committed, and a leader has every committed entry (§5.4.3). A follower must not draw this conclusion, because it
    /// may have a different entry with the same revision.
    pub fn recall_commit(&mut self, delivered: Revision, applied: Revision) {
        let is_next = self.delivered_index() == self.commit_index();
        let Some((leader, replica)) = self.leading() else { return };
        if is_next && delivered < applied && applied <= replica.log.last_revision() {
            replica.learn_commit(replica.commit + 1);
            leader.free_budget(replica);
        }
    }

    /// Records that a request on peer `to` is waiting for `index` to be applied there. The leader notifies that peer as
    /// soon as `index` is committed, instead of waiting for the next heartbeat.
    pub fn peer_awaits_commit(&mut self, to: ServerId, index: Index) {
        let Some((leader, _)) = self.leading() else { return };
        if let Some(peer) = leader.peers.get_mut(&to) {
            peer.commit_wanted = peer.commit_wanted.max(index);
        }
    }

    /// Sends the commit index to the peers that are waiting for it, without waiting for [`Raft::flush`].
    pub fn send_awaited_commits(&mut self, now: Time) {
        if let Some((leader, replica)) = self.leading() {
            leader.send_awaited_commits(replica, now);
        }
    }
}
