//! Linearizable reads without a log entry (dissertation §6.4, "ReadIndex").
//!
//! For each batch of reads, the leader records its commit index and sends one heartbeat round. Replies from a quorum
//! prove that it was still the leader *after* the reads arrived, so the reads can be served once the recorded index is
//! applied. A round sent before a read arrived cannot confirm that read.
//!
//! A new leader does not know the true commit index until it has committed an entry in its own term, so reads wait
//! until then.

use std::collections::VecDeque;

use super::replica::Replica;
use super::{Effect, Leader, Raft, Refusal};
use crate::types::{Index, Time};

/// Pending reads, in arrival order.
#[derive(Clone, Debug, Default)]
pub(super) struct Reads {
    /// Reads for which a round has not been sent yet.
    pub(super) fresh: Vec<u64>,
    /// Reads waiting for a quorum to confirm their round.
    pub(super) in_round: VecDeque<Round>,
}

/// The reads that share one heartbeat round.
#[derive(Clone, Debug)]
pub(super) struct Round {
    pub(super) number: u64,
    /// The commit index when the round was sent. `None` if the leader did not know it yet.
    pub(super) index: Option<Index>,
    pub(super) reads: Vec<u64>,
}

impl Raft {
    /// Starts a linearizable read with a caller-chosen `id`. It completes with [`Effect::ReadReady`] or
    /// [`Effect::ReadFailed`].
    pub fn read(&mut self, id: u64) -> Result<(), Refusal> {
        let (leader, replica) = self.leading().ok_or(Refusal::NotLeader)?;
        if replica.options.is_witness {
            return Err(Refusal::Transferring);
        }
        leader.reads.fresh.push(id);
        Ok(())
    }
}

impl Leader {
    /// Sends a single heartbeat round for all new reads.
    pub(super) fn open_read_round(&mut self, replica: &mut Replica, now: Time) {
        if self.reads.fresh.is_empty() {
            return;
        }

        let reads = std::mem::take(&mut self.reads.fresh);
        let index = self.known_commit(replica);
        self.reads.in_round.push_back(Round { number: self.last_round + 1, index, reads });
        self.send_heartbeats(replica, now);
        self.release_reads(replica);
    }

    /// The commit index, or `None` until this leader has committed an entry in its term.
    pub(super) fn known_commit(&self, replica: &Replica) -> Option<Index> {
        (replica.commit >= self.first_of_term).then_some(replica.commit)
    }

    /// Releases the reads whose round has been confirmed by a quorum.
    pub(super) fn release_reads(&mut self, replica: &mut Replica) {
        let Some(known) = self.known_commit(replica) else { return };
        if self.reads.in_round.is_empty() {
            return;
        }

        let confirmed = self.agreed(replica, u64::MAX, |peer| peer.confirmed_round);
        while let Some(round) = self.reads.in_round.pop_front_if(|round| round.number <= confirmed) {
            let index = round.index.unwrap_or(known);
            replica.effects.extend(round.reads.into_iter().map(|id| Effect::ReadReady { id, index }));
        }
    }

    /// Fails all pending reads when leadership is lost. The caller may retry them on the next leader.
    pub(super) fn fail_reads(&mut self, replica: &mut Replica) {
        let reads = std::mem::take(&mut self.reads);
        let all = reads.in_round.into_iter().flat_map(|round| round.reads).chain(reads.fresh);
        replica.effects.extend(all.map(|id| Effect::ReadFailed { id }));
    }
}
