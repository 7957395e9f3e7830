//! The worlds in which a server leaves the group, discards its log and is added again (docs/internals/rejoining.md).
//!
//! The server goes on running right after it has discarded its log. A real one waits for an invitation first, so the
//! model allows more than the implementation does.

use super::super::*;
use super::server::{Event, Server, settle};
use super::state::Bounds;
use super::{SMALL, before_a_change, explore};
use crate::raft::Directory;

/// What the server that leaves has stored or been told. The other servers only use `id`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Leaver {
    pub(super) id: ServerId,
    /// Where its log ended when a leader confirmed its removal.
    pub(super) confirmed_at: Option<Position>,
    pub(super) has_discarded: bool,
    /// Its durable floor.
    pub(super) floor: Position,
    /// Whether that floor is from an invitation.
    pub(super) has_accepted: bool,
}

/// A step of leaving or rejoining.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Move {
    /// A leader confirms the removal.
    Confirm,
    /// The server acts on that confirmation, however late.
    Discard,
    /// The server accepts a leader's invitation, which has this floor.
    Accept { term: u8, index: u8 },
    /// The leader adds the server again.
    Return,
}

impl Move {
    /// The moves that involve the server that leaves and a leader, each with the server that makes it.
    pub(super) fn possible(server: &Server, leader: Option<&Server>) -> Vec<(ServerId, Self)> {
        let Some(leaver) = server.leaver.filter(|leaver| leaver.id == server.id()) else { return Vec::new() };
        let Some(Server { raft: leader, .. }) = leader else {
            return Vec::from_iter(
                (leaver.confirmed_at == Some(server.raft.last())).then_some((leaver.id, Self::Discard)),
            );
        };

        let mut moves = Vec::new();
        let Some(removal) = leader.confirm_removal(leaver.id) else { return moves };
        if !leaver.has_discarded && removal.covers(server.raft.last()) {
            moves.push((leaver.id, Self::Confirm));
        }
        if leaver.has_accepted && leaver.floor.index >= leader.configuration_at(Index::MAX).0 {
            moves.push((leader.replica.id, Self::Return));
        } else if let Some(floor) = leader.floor_for_newcomer() {
            moves.push((leaver.id, Self::Accept { term: floor.term as u8, index: floor.index as u8 }));
        }
        moves
    }

    /// A number below 512 that identifies the move.
    pub(super) fn code(self) -> u32 {
        match self {
            Self::Confirm => 0,
            Self::Discard => 1,
            Self::Return => 2,
            Self::Accept { term, index } => 3 + u32::from(term * 16 + index),
        }
    }
}

impl Server {
    pub(super) fn make_move(&mut self, step: Move) {
        let (now, last, leaver) = (self.moment(), self.raft.last(), self.leaver.as_mut().expect("a server leaves"));
        match step {
            Move::Confirm => leaver.confirmed_at = Some(last),
            Move::Discard => {
                (leaver.confirmed_at, leaver.has_discarded, leaver.floor) = (None, true, leaver.floor.max(last));
                // The record that discards the log follows the term and vote.
                self.disk.hard_state = self.raft.replica.hard_state;
                self.disk.log.truncate(1);
                self.restart();
            }
            Move::Accept { term, index } => {
                let floor = Position { term: term.into(), index: index.into() };
                (leaver.confirmed_at, leaver.has_accepted, leaver.floor) = (None, true, leaver.floor.max(floor));
                self.raft.raise_floor(floor);
            }
            Move::Return => {
                let (id, (_, first)) = (leaver.id, &self.disk.configuration);
                let directory = Directory::plain(first.member(id).expect("an initial member").identity);
                let changes = [add(id.0, MemberRole::Voter)];
                _ = self.raft.change_members(now, &changes, &BTreeMap::from([(id, directory)]), Duration::MAX);
            }
        }
    }
}

/// Like [`before_a_change`], but the change removes server `id`.
fn before_leaving(id: u64, old: &[u64], new: &'static [u64]) -> Vec<Server> {
    let (id, floor) = (ServerId(id), Position::default());
    let leaver = Some(Leaver { id, confirmed_at: None, has_discarded: false, floor, has_accepted: false });
    let servers = before_a_change(old, new, &[]);
    servers.into_iter().map(|server| Server { leaver, ..server }).collect()
}

/// The removal ends at entry 5, and the return at entry 8.
const MOVE: Bounds = Bounds { index: 8, ..SMALL };

/// Server 3 has missed the change, and still counts the vote of server 2.
#[test]
fn rejoining_a_member_has_missed_the_removal() {
    let mut servers = before_leaving(2, &[1, 2, 3], &[1]);
    settle(&mut servers, Event::Change, &[3]);
    explore("a member has missed the removal", Bounds { index: 5, in_flight: 1, ..MOVE }, servers.clone());
    explore("a member has missed the removal and the return", Bounds { crashes: 1, ..MOVE }, servers);
}

/// The configuration in the bootstrap entry makes server 1 a quorum by itself.
#[test]
fn rejoining_the_only_initial_member_leaves() {
    let mut servers = before_leaving(1, &[1], &[2]);
    settle(&mut servers, Event::Change, &[]);
    explore("the only initial member leaves", Bounds { term: 3, index: 7, crashes: 1, ..MOVE }, servers);
}

/// Acknowledgments that server 2 sends during its removal can arrive after its return.
#[test]
fn rejoining_under_the_same_leader() {
    explore("a server leaves and returns", Bounds { term: 1, ..MOVE }, before_leaving(2, &[1, 2], &[1]));
}

#[test]
fn rejoining_across_two_terms() {
    explore("one of three voters leaves and returns", MOVE, before_leaving(2, &[1, 2, 3], &[1, 3]));
}
