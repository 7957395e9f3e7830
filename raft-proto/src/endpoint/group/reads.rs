//! Determines the index that the state machine must have applied before a read may be served (§8; dissertation §6.4).

use std::collections::BTreeMap;

use crate::endpoint::context::Context;
use crate::endpoint::event::{ConnectionId, Consistency};
use crate::endpoint::requests::outcome::{NotApplied, RequestId};
use crate::raft::Raft;
use crate::transport::ForwardId;
use crate::types::{Index, ReadPoint, ServerId, Term};

/// A follower's request for a read index.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PeerRead {
    pub(crate) from: ServerId,
    /// The connection that carried the request. If it closes, the follower stops waiting.
    pub(crate) connection: ConnectionId,
    pub(crate) request: ForwardId,
}

/// The recipient of Raft's response.
#[derive(Clone, Copy, Debug)]
enum Reader {
    Host(RequestId),
    Peer(PeerRead),
}

/// Linearizable reads that are waiting for Raft to confirm that this server is still the leader.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    waiting: BTreeMap<u64, Reader>,
    last: u64,
}

impl Reads {
    /// Serves an application read locally.
    pub(crate) fn read(&mut self, cx: &mut Context<'_>, request_id: RequestId, consistency: Consistency) {
        let after = match (cx.check_open(), consistency) {
            (Err(refusal), _) => return cx.refuse([request_id], refusal),
            (Ok(()), Consistency::Stale) => Some(ReadPoint::Index(0)),
            (Ok(()), Consistency::AtLeast(revision)) if cx.will_never_apply(revision) => {
                return cx.refuse([request_id], NotApplied::Removed);
            }
            (Ok(()), Consistency::AtLeast(revision)) => Some(ReadPoint::Revision(revision)),
            (Ok(()), Consistency::Lease) => {
                cx.common.run(|raft| raft.read_by_lease(cx.now)).flatten().map(ReadPoint::Index)
            }
            (Ok(()), Consistency::Linearizable) => None,
        };

        if let Some(after) = after {
            return cx.read_ready(request_id, after);
        }
        if let Err(refusal) = self.begin(cx, Reader::Host(request_id)) {
            cx.refuse([request_id], refusal);
        }
    }

    /// Starts a read for a follower that considers this server the leader of `term`. Returns false if it is not.
    pub(crate) fn read_for_peer(&mut self, cx: &mut Context<'_>, term: Term, read: PeerRead) -> bool {
        // A follower that lost data does not receive entries, so it could never serve the read.
        let serves = |raft: &Raft| raft.hard_state().term == term && !raft.has_lost_data(read.from);
        cx.common.raft().is_some_and(serves) && self.begin(cx, Reader::Peer(read)).is_ok()
    }

    fn begin(&mut self, cx: &mut Context<'_>, reader: Reader) -> Result<(), NotApplied> {
        let number = self.last + 1;
        cx.ask(|raft| raft.read(number))?;
        self.last = number;
        self.waiting.insert(number, reader);
        Ok(())
    }

    /// Handles Raft's response to a read. `index` is the read index, or `None` if this server is no longer the leader.
    /// If the read came from a follower, returns the response to send to it.
    pub(crate) fn answered(
        &mut self,
        cx: &mut Context<'_>,
        number: u64,
        index: Option<Index>,
    ) -> Option<(PeerRead, Option<Index>)> {
        match (self.waiting.remove(&number)?, index) {
            // A linearizable read serves as a readiness check, and a new voter is not ready until it can vote.
            (Reader::Peer(read), index) => {
                return Some((read, index.filter(|_| cx.common.raft().is_some_and(|raft| raft.is_placed(read.from)))));
            }
            (Reader::Host(request_id), Some(index)) => cx.read_ready(request_id, ReadPoint::Index(index)),
            (Reader::Host(request_id), None) => {
                cx.refuse([request_id], NotApplied::NotLeader { leader: cx.common.leader() })
            }
        }
        None
    }

    /// If there is no leader, fails the reads that are waiting for an entry that this server does not know to be
    /// committed. Only a leader could deliver it, and there may never be another.
    pub(crate) fn end_without_leader(cx: &mut Context<'_>) {
        let Some(raft) = cx.common.raft().filter(|raft| raft.leader().is_none()) else { return };
        let first = ReadPoint::Index(raft.commit_index().saturating_add(1));
        let lost = cx.common.requests.take_reads(first, ReadPoint::Index(Index::MAX));
        if !lost.is_empty() {
            cx.refuse(lost, NotApplied::NotLeader { leader: None });
        }
    }

    /// The number of pending reads.
    #[cfg(test)]
    pub(crate) fn open(&self) -> usize {
        self.waiting.len()
    }

    /// Removes the application's reads and returns their request IDs. Follower reads are kept: if the whole group shuts
    /// down, followers stop waiting once they no longer hear from this server.
    pub(crate) fn end(&mut self) -> Vec<RequestId> {
        let mut request_ids = Vec::new();
        self.waiting.retain(|_, reader| {
            let Reader::Host(request_id) = reader else { return true };
            request_ids.push(*request_id);
            false
        });
        request_ids
    }
}
