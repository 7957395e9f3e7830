//! Tracks proposals whose entries have been appended to the local log, or to the log of the leader they were forwarded
//! to. A proposal completes when its entry is applied locally, or with an unknown outcome if that might never happen.

use std::collections::VecDeque;

use crate::apply::Proposed;
use crate::endpoint::context::Context;
use crate::endpoint::requests::outcome::{Outcome, RequestId, Unknown};
use crate::raft::Raft;
use crate::types::{Entry, Index, NewEntry, Position, Term};

/// A proposal whose entry a leader appended.
#[derive(Clone, Copy, Debug)]
struct Appended {
    index: Index,
    term: Term,
    request_id: RequestId,
}

/// The proposals that are waiting for their entries to be delivered, in index order.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    waiting: VecDeque<Appended>,
}

impl Proposals {
    /// Appends entries if this server is the leader.
    pub(crate) fn propose(&mut self, cx: &mut Context<'_>, entries: Vec<(RequestId, NewEntry)>) {
        let now = cx.now;
        let (request_ids, entries): (Vec<_>, Vec<_>) = entries.into_iter().unzip();

        let leads = cx.common.raft().is_some_and(Raft::is_leader);
        let has_capacity = |()| leads.then(|| cx.lacks_capacity()).flatten().map_or(Ok(()), Err);
        let appended = match cx.check_open().and_then(has_capacity) {
            Ok(()) => cx.ask(|raft| {
                let term = raft.hard_state().term;
                raft.propose(now, entries).map(|indexes| (term, indexes.start))
            }),
            Err(refusal) => Err(refusal),
        };

        match appended {
            Ok((term, index)) => self.wait_for(cx, Position { term, index }, request_ids),
            Err(refusal) => cx.refuse(request_ids, refusal),
        }
    }

    /// Tracks proposals that a leader appended in order, starting at `first`.
    pub(crate) fn wait_for(&mut self, cx: &mut Context<'_>, first: Position, request_ids: Vec<RequestId>) {
        let Position { term, index } = first;
        for request_id in &request_ids {
            cx.common.requests.appended(*request_id);
        }
        self.waiting.extend((index..).zip(request_ids).map(|(index, request_id)| Appended { index, term, request_id }));
    }

    /// The highest index that a proposal is waiting for, or 0.
    pub(crate) fn last_index(&self) -> Index {
        self.waiting.back().map_or(0, |appended| appended.index)
    }

    /// Called when `entries` are delivered to the state machine. Returns the ones that were proposed on this server.
    pub(crate) fn take_delivered(&mut self, cx: &mut Context<'_>, entries: &[Entry]) -> Vec<Proposed> {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return Vec::new() };
        let mut proposed = Vec::new();
        while let Some(appended) = self.waiting.pop_front_if(|appended| appended.index <= last.index) {
            let at = appended.index.wrapping_sub(first.index) as usize;
            if entries.get(at).is_some_and(|entry| entry.term == appended.term) {
                proposed.extend(cx.common.requests.delivered(appended.request_id, (appended.index, at as u32), cx.now));
            } else {
                // The entry was overwritten by another leader, or was applied earlier.
                cx.complete([appended.request_id], Outcome::Unknown(Unknown::LeadershipLost));
            }
        }
        proposed
    }

    /// Called when a snapshot replaces the log up to and including `index`. The state machine's results for those
    /// entries are lost.
    pub(crate) fn covered_by_snapshot(&mut self, cx: &mut Context<'_>, index: Index) {
        let mut covered = Vec::new();
        while let Some(appended) = self.waiting.pop_front_if(|appended| appended.index <= index) {
            covered.push(appended.request_id);
        }
        cx.complete(covered, Outcome::Unknown(Unknown::LeadershipLost));
    }

    /// If the leader that appended the proposals has lost leadership, completes the proposals that are not known to be
    /// committed. Their outcome is unknown because their entries may or may not survive.
    pub(crate) fn resolve(&mut self, cx: &mut Context<'_>) {
        let Some(last) = self.waiting.back() else { return };
        let Some(raft) = cx.common.raft() else { return };
        if raft.leader().is_some() && raft.hard_state().term == last.term {
            return;
        }

        // A diverged replica applies nothing until a leader sends it a snapshot, which a removed one never receives.
        let commit = if raft.is_suspended() { 0 } else { raft.commit_index() };
        let is_committed =
            |it: &Appended| it.index <= commit && raft.term_at(it.index).is_some_and(|term| term == it.term);
        let (kept, lost): (Vec<_>, Vec<_>) = self.waiting.iter().copied().partition(is_committed);
        self.waiting = kept.into();
        let lost: Vec<_> = lost.into_iter().map(|appended| appended.request_id).collect();
        cx.complete(lost, Outcome::Unknown(Unknown::LeadershipLost));
    }

    /// Fails all proposals, because the group is shutting down or this server temporarily cannot apply entries.
    pub(crate) fn end(&mut self, cx: &mut Context<'_>, unknown: Unknown) {
        let request_ids: Vec<_> = self.waiting.drain(..).map(|appended| appended.request_id).collect();
        cx.complete(request_ids, Outcome::Unknown(unknown));
    }
}
