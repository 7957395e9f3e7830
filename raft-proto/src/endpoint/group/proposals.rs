//! Proposals whose entries are in a log, this server's or that of the leader that took them: each completes when its
//! entry is applied here, or as unknown if that may never happen.

use std::collections::VecDeque;

use crate::endpoint::context::Context;
use crate::endpoint::requests::outcome::{Outcome, Ticket, Unknown};
use crate::raft::Raft;
use crate::types::{Entry, Index, NewEntry, Position, Term};

/// A proposal whose entry a leader appended.
#[derive(Clone, Copy, Debug)]
struct Appended {
    index: Index,
    term: Term,
    ticket: Ticket,
}

/// The proposals of a group that wait for their entries, ascending by index.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    waiting: VecDeque<Appended>,
}

impl Proposals {
    /// Appends entries, if this server leads.
    pub(crate) fn propose(&mut self, cx: &mut Context<'_>, entries: Vec<(Ticket, NewEntry)>) {
        let now = cx.now;
        let (tickets, entries): (Vec<_>, Vec<_>) = entries.into_iter().unzip();
        let leads = cx.core.raft().is_some_and(Raft::is_leader);
        let appended = match cx.check_open() {
            Ok(()) if leads && let Some(refusal) = cx.lacks_room() => Err(refusal),
            Ok(()) => cx.ask(|raft| {
                let term = raft.hard_state().term;
                raft.propose(now, entries).map(|indexes| (term, indexes.start))
            }),
            Err(refusal) => Err(refusal),
        };
        match appended {
            Ok((term, index)) => self.wait_for(cx, Position { term, index }, tickets),
            Err(refusal) => cx.refuse(tickets, refusal),
        }
    }

    /// The leader of a term appended these proposals from `first` on, in order.
    pub(crate) fn wait_for(&mut self, cx: &mut Context<'_>, first: Position, tickets: Vec<Ticket>) {
        let Position { term, index } = first;
        tickets.iter().for_each(|ticket| cx.core.attempts.appended(*ticket));
        self.waiting.extend((index..).zip(tickets).map(|(index, ticket)| Appended { index, term, ticket }));
    }

    /// The last index that a proposal waits for, or 0.
    pub(crate) fn last_index(&self) -> Index {
        self.waiting.back().map_or(0, |appended| appended.index)
    }

    /// These entries go to the state machine. Returns the tickets of those that were proposed here, by position.
    pub(crate) fn take_delivered(&mut self, cx: &mut Context<'_>, entries: &[Entry]) -> Vec<(u32, Ticket)> {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return Vec::new() };
        let mut tickets = Vec::new();
        while let Some(appended) = self.waiting.pop_front_if(|appended| appended.index <= last.index) {
            let at = appended.index.wrapping_sub(first.index) as usize;
            if entries.get(at).is_some_and(|entry| entry.term == appended.term) {
                if cx.core.attempts.succeeded(appended.ticket) {
                    tickets.push((at as u32, appended.ticket));
                }
            } else {
                // Another leader's entry took its place, or it was applied before.
                cx.complete([appended.ticket], Outcome::Unknown(Unknown::LeadershipLost));
            }
        }
        tickets
    }

    /// A snapshot replaces the log through `index`: the answers of the state machine to these entries are lost.
    pub(crate) fn covered_by_snapshot(&mut self, cx: &mut Context<'_>, index: Index) {
        let mut covered = Vec::new();
        while let Some(appended) = self.waiting.pop_front_if(|appended| appended.index <= index) {
            covered.push(appended.ticket);
        }
        cx.complete(covered, Outcome::Unknown(Unknown::LeadershipLost));
    }

    /// If the leader that appended the proposals no longer leads, completes those that are not known to be committed:
    /// their entries may be lost or not.
    pub(crate) fn resolve(&mut self, cx: &mut Context<'_>) {
        let Some(last) = self.waiting.back() else { return };
        let Some(raft) = cx.core.raft() else { return };
        if raft.leader().is_some() && raft.hard_state().term == last.term {
            return;
        }
        let commit = raft.commit_index();
        let is_committed =
            |it: &Appended| it.index <= commit && raft.term_at(it.index).is_some_and(|term| term == it.term);
        let (kept, lost): (Vec<_>, Vec<_>) = self.waiting.iter().copied().partition(is_committed);
        self.waiting = kept.into();
        let lost: Vec<_> = lost.into_iter().map(|appended| appended.ticket).collect();
        cx.complete(lost, Outcome::Unknown(Unknown::LeadershipLost));
    }

    /// Ends all of them: the group ends here, or this server applies nothing for now.
    pub(crate) fn end(&mut self, cx: &mut Context<'_>, unknown: Unknown) {
        let tickets: Vec<_> = self.waiting.drain(..).map(|appended| appended.ticket).collect();
        cx.complete(tickets, Outcome::Unknown(unknown));
    }
}
