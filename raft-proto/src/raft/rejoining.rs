//! Leaving a group and joining it again under the same ID (docs/internals/rejoining.md).
//!
//! A removed server may discard its log. Members that have missed the removal still count its vote, so it keeps its
//! term, its vote and a *floor*, which is a log position. Until its log has reached the floor again, it votes as if its
//! log ended there, and does not campaign.
//!
//! Architecture invariant: a server that has discarded its log never grants a vote that it would have refused with
//! that log.

use super::Raft;
use crate::types::{Position, ServerId, Term, Time};

/// A leader's statement that its configuration is final and committed, and does not list the server that has asked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConfirmedRemoval {
    /// The leader's term.
    pub term: Term,
}

impl ConfirmedRemoval {
    /// Whether this covers a server whose log has ended at `last` ever since it asked. A later leader may have added
    /// that server again.
    pub fn covers(self, last: Position) -> bool {
        last.term <= self.term
    }
}

impl Raft {
    /// Raises the floor. Whatever the log says about this server's membership up to there is history.
    pub fn raise_floor(&mut self, floor: Position) {
        self.replica.floor = self.replica.floor.max(floor);
        self.forget_removal();
    }

    /// The floor, which is zero unless this server has left the group before.
    pub fn floor(&self) -> Position {
        self.replica.floor
    }

    /// Whether this server has yet to receive entries that it had, or that were committed, before it rejoined.
    pub fn is_below_floor(&self) -> bool {
        self.replica.log.last() < self.replica.floor
    }

    /// The last committed entry, if this server is a leader that knows it. Every later leader has that entry, so it
    /// can serve as the floor of a server that is about to be added.
    pub fn floor_for_newcomer(&self) -> Option<Position> {
        let index = self.leadership()?.known_commit(&self.replica)?;
        Some(Position { term: self.replica.hard_state.term, index })
    }

    /// Whether this server is a leader that stores the group's data, and whose configuration is final and committed.
    pub fn has_settled_members(&self) -> bool {
        let is_ready = self.leadership().is_some_and(|leader| leader.check_ready(&self.replica).is_ok());
        is_ready && self.configuration().change.is_none()
    }

    /// Confirms that the group no longer depends on a server's copy.
    pub fn confirm_removal(&self, id: ServerId) -> Option<ConfirmedRemoval> {
        let is_removed = self.has_settled_members() && self.configuration().member(id).is_none();
        is_removed.then_some(ConfirmedRemoval { term: self.replica.hard_state.term })
    }

    /// The members that have not responded to this leader for an election timeout.
    pub fn silent_members(&self, now: Time) -> impl Iterator<Item = ServerId> + '_ {
        let is_silent =
            move |&id: &ServerId| self.leadership().is_some_and(|leader| !leader.is_responsive(&self.replica, now, id));
        self.configuration().members.iter().map(|member| member.id).filter(is_silent)
    }
}
