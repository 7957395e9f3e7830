//! What the simulator reads from an endpoint after every step. Reading is cheap, and changes nothing.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::Endpoint;
use super::context::Bootstrapped;
use super::counts::{ForwardCounts, RareCounts};
use super::event::ConnectionId;
use super::peers::challenge;
use crate::transport::{self, Frame, PeerMessage};
use crate::types::{
    Configuration, Entry, EntryKind, GroupId, Incarnation, Index, LogTime, Message, Position, Revision, Role, ServerId,
    Term, Time,
};

/// The state of one group between two events.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Observed {
    /// The role of the server in the group.
    pub role: Role,
    /// The present term, durable or not.
    pub term: Term,
    /// The present vote, durable or not.
    pub vote: Option<ServerId>,
    /// The leader that the server knows of.
    pub leader: Option<ServerId>,
    /// The commit index.
    pub commit: Index,
    /// The last entry that was given to the state machine.
    pub delivered: Index,
    /// The last entry that the state machine has applied.
    pub applied: Index,
    /// The last entry of the log.
    pub last: Position,
    /// Its log time.
    pub log_time: LogTime,
    /// The last entry whose present copy is on the server's own disk.
    pub durable: Index,
    /// Raft knows the terms of this entry and of all later ones.
    pub base: Position,
    /// How often entries were removed from the end of the log.
    pub truncations: u64,
    /// Entries proposed and not committed, in bytes.
    pub uncommitted_bytes: usize,
    /// Entries in memory, in bytes.
    pub cached_bytes: usize,
    /// Whether the group stopped.
    pub is_stopped: bool,
}

/// An entry in memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ObservedEntry {
    /// Its kind.
    pub kind: EntryKind,
    /// CRC32C of its payload.
    pub payload_crc: u32,
    /// The revision of the last command through it.
    pub last_revision: Revision,
    /// How many revisions it takes.
    pub count: u32,
    /// The first bytes of its first command, followed by zeros.
    pub first_bytes: [u8; 12],
}

impl From<&Entry> for ObservedEntry {
    fn from(entry: &Entry) -> Self {
        let &Entry { kind, payload_crc, last_revision, count, .. } = entry;
        let commands = crate::types::Commands::read(&entry.payload).filter(|_| kind == EntryKind::Commands);
        let first = commands.and_then(|commands| commands.iter().next()).map_or(&[][..], |it| &entry.payload[it.range]);
        let first_bytes = std::array::from_fn(|at| first.get(at).copied().unwrap_or(0));
        Self { kind, payload_crc, last_revision, count, first_bytes }
    }
}

impl Endpoint {
    /// How often rare things happened.
    pub fn observe_rare(&self) -> RareCounts {
        self.shared.counts.rare
    }

    /// The index that a read by lease would see now; `None` if this server holds no lease.
    pub fn observe_lease(&self, id: GroupId, now: Time) -> Option<Index> {
        self.bootstrapped(id)?.raft.read_by_lease(now)
    }

    /// Whether this server does not vote now, because of a promise to a leader.
    pub fn observe_promise(&self, id: GroupId, now: Time) -> bool {
        self.groups.raft(id).is_some_and(|raft| raft.has_promised(now))
    }

    /// When this server campaigns unless it hears from a leader; `None` if it leads, or may not campaign.
    pub fn observe_election_timer(&self, id: GroupId) -> Option<Time> {
        let raft = self.groups.raft(id)?;
        (!raft.is_leader() && raft.may_campaign()).then(|| raft.deadline())
    }

    /// The state of a group, even if it has stopped. `None` before it is bootstrapped.
    pub fn observe(&self, id: GroupId) -> Option<Observed> {
        let (common, raft) = (&self.groups.get(id)?.common, &self.bootstrapped(id)?.raft);
        Some(Observed {
            role: common.role(),
            term: raft.hard_state().term,
            vote: raft.hard_state().vote,
            leader: raft.leader(),
            commit: raft.commit_index(),
            delivered: raft.delivered_index(),
            applied: common.machine.applied.index,
            last: raft.last(),
            log_time: raft.last_log_time(),
            durable: raft.durable_index(),
            base: raft.base(),
            truncations: raft.truncations(),
            uncommitted_bytes: raft.uncommitted_bytes(),
            cached_bytes: raft.cache_bytes(),
            is_stopped: common.stopped.is_some(),
        })
    }

    /// The term of an entry in the log. If the entry is in memory, also its kind, the CRC of its payload, and its revisions.
    pub fn observe_entry(&self, id: GroupId, index: Index) -> Option<(Term, Option<ObservedEntry>)> {
        let Bootstrapped { raft, bootstrap_entry, .. } = self.bootstrapped(id)?;
        let cached = raft.cached_entry(index);
        let cached =
            cached.as_ref().or((index == bootstrap_entry.index).then_some(bootstrap_entry)).map(ObservedEntry::from);
        Some((raft.term_at(index)?, cached))
    }

    /// The configurations in the log of a bootstrapped group, by the index of their entry. The last one is in force.
    pub fn observe_configurations(&self, id: GroupId) -> &[(Index, Arc<Configuration>)] {
        self.bootstrapped(id).map_or(&[], |bootstrapped| bootstrapped.raft.configurations())
    }

    /// The entries of a group that this server knows to be damaged, and the first one that it still has to apply.
    pub fn observe_damage(&self, id: GroupId) -> Option<(&BTreeSet<Index>, Option<Index>)> {
        self.bootstrapped(id).map(|bootstrapped| (bootstrapped.raft.damaged(), bootstrapped.raft.blocked_at()))
    }

    /// Why the program of this server cannot follow a group, if it cannot.
    pub fn observe_outdated(&self, id: GroupId) -> Option<&str> {
        Some(&self.groups.get(id)?.common.outdated.as_ref()?.reason)
    }

    /// Whether a group quiesces at this server.
    pub fn observe_quiescence(&self, id: GroupId) -> bool {
        self.groups.get(id).is_some_and(|slot| slot.is_quiescent())
    }

    /// How often a group learned that the process of its leader died.
    pub fn observe_suspicions(&self) -> u64 {
        self.shared.counts.suspicions
    }

    /// How requests that were forwarded to leaders ended.
    pub fn observe_forwards(&self) -> ForwardCounts {
        self.shared.counts.forwards
    }

    /// The bytes queued for the connection with the longest queue, and for all connections together.
    pub fn observe_queues(&self) -> (usize, usize) {
        self.shared.peers.pending_bytes()
    }

    fn bootstrapped(&self, id: GroupId) -> Option<&Bootstrapped> {
        self.groups.get(id)?.common.bootstrapped.as_deref()
    }
}

/// A recorded frame as an unknown peer sends it to a server with this incarnation, if it listens on this connection: a Confirm
/// answers the server's challenge.
pub fn answer_challenge(to: Incarnation, connection: ConnectionId, recorded: Bytes) -> Bytes {
    transport::forge_confirm(recorded, challenge(to, connection))
}

/// The frame of a message about a group, whatever the message says: what a faulty peer sends.
pub fn frame_of(group: GroupId, message: &Message) -> Frame {
    transport::frame_of(group, &PeerMessage::Raft(message.clone()))
}

/// The messages of Raft instances in a frame, if it has only whole ones. Such a frame depends on no other: it may be lost,
/// duplicated, delayed or reordered. It has several messages if it carries the heartbeats of several groups.
pub fn raft_messages(frame: &Frame) -> Vec<(GroupId, Message)> {
    transport::raft_messages(frame)
}
