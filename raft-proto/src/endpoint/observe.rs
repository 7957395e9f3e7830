//! Accessors that the simulator uses to observe an endpoint after every step. They are cheap and have no side effects.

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
    Configuration, Entry, EntryKind, GroupId, Incarnation, Index, LogTime, MemberHealth, Message, Position, Revision,
    Role, ServerId, Term, Time,
};

/// The state of one group between two events.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Observed {
    /// The role of the server in the group.
    pub role: Role,
    /// The current term, which may not be durable yet.
    pub term: Term,
    /// The current vote, which may not be durable yet.
    pub vote: Option<ServerId>,
    /// The current leader, if known.
    pub leader: Option<ServerId>,
    /// The position that the log must reach before a returning server campaigns.
    pub floor: Position,
    /// The commit index.
    pub commit: Index,
    /// The last entry delivered to the state machine.
    pub delivered: Index,
    /// The last entry that the state machine has applied.
    pub applied: Index,
    /// The last entry of the log.
    pub last: Position,
    /// The log time of the last entry.
    pub log_time: LogTime,
    /// The last entry whose current version is durable on this server.
    pub durable: Index,
    /// Raft knows the terms of this entry and of all later ones.
    pub base: Position,
    /// How many times entries were removed from the end of the log.
    pub truncations: u64,
    /// Size of the entries that are proposed but not committed, in bytes.
    pub uncommitted_bytes: usize,
    /// Size of the entries cached in memory, in bytes.
    pub cached_bytes: usize,
    /// Whether the group stopped.
    pub is_stopped: bool,
}

/// An entry in memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ObservedEntry {
    /// The entry kind.
    pub kind: EntryKind,
    /// CRC32C of its payload.
    pub payload_crc: u32,
    /// CRC32C of the commands that were proposed, if it has any.
    pub proposal_crc: Option<u32>,
    /// The group's revision after this entry.
    pub last_revision: Revision,
    /// The group's revision before this entry, according to the entry itself.
    pub revision_before: Revision,
    /// The number of revisions that the entry consumes.
    pub count: u32,
    /// The first bytes of the entry's first command, padded with zeros.
    pub first_bytes: [u8; 12],
}

impl From<&Entry> for ObservedEntry {
    fn from(entry: &Entry) -> Self {
        let &Entry { kind, payload_crc, last_revision, count, .. } = entry;
        let proposed = entry.proposed_commands();
        let first = proposed.as_ref().and_then(|it| Some(&it[crate::types::Commands::read(it)?.iter().next()?.range]));
        let first_bytes = std::array::from_fn(|at| first.unwrap_or_default().get(at).copied().unwrap_or(0));
        let proposal_crc =
            proposed.map(|it| if kind == EntryKind::Commands { payload_crc } else { crc32c::crc32c(&it) });
        let revision_before = entry.revision_before();
        Self { kind, payload_crc, proposal_crc, last_revision, revision_before, count, first_bytes }
    }
}

impl Endpoint {
    /// The counters of rare events.
    pub fn observe_rare(&self) -> RareCounts {
        self.shared.counts.rare
    }

    /// The health that this server reports for a group. This is much cheaper than its full status.
    pub fn observe_health(&self, id: GroupId) -> Option<MemberHealth> {
        let slot = self.groups.get(id)?;
        Some(slot.group.health.get(&self.shared.server, &self.shared.log, &slot.common))
    }

    /// The index that a lease read would observe now, or `None` if this server does not hold a lease.
    pub fn observe_lease(&self, id: GroupId, now: Time) -> Option<Index> {
        self.bootstrapped(id)?.raft.read_by_lease(now)
    }

    /// Whether this server is currently withholding its vote because of a promise to a leader.
    pub fn observe_promise(&self, id: GroupId, now: Time) -> bool {
        self.groups.raft(id).is_some_and(|raft| raft.has_promised(now))
    }

    /// When this server will campaign unless it hears from a leader. `None` if it is the leader or may not campaign.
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
            floor: raft.floor(),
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
            is_stopped: common.life.is_stopped(),
        })
    }

    /// The term of a log entry, along with its kind, payload CRC and revisions if the entry is in memory.
    pub fn observe_entry(&self, id: GroupId, index: Index) -> Option<(Term, Option<ObservedEntry>)> {
        let Bootstrapped { raft, bootstrap_entry, .. } = self.bootstrapped(id)?;
        let cached = raft.cached_entry(index);
        let cached =
            cached.as_ref().or((index == bootstrap_entry.index).then_some(bootstrap_entry)).map(ObservedEntry::from);
        Some((raft.term_at(index)?, cached))
    }

    /// The configurations in a bootstrapped group's log, ordered by entry index. The last one is in effect.
    pub fn observe_configurations(&self, id: GroupId) -> &[(Index, Arc<Configuration>)] {
        self.bootstrapped(id).map_or(&[], |bootstrapped| bootstrapped.raft.configurations())
    }

    /// The group's entries that are known to be corrupt on this server, and the first of them that still has to be
    /// applied.
    pub fn observe_damage(&self, id: GroupId) -> Option<(&BTreeSet<Index>, Option<Index>)> {
        self.bootstrapped(id).map(|bootstrapped| (bootstrapped.raft.damaged(), bootstrapped.raft.blocked_at()))
    }

    /// Why this server's software is too old to follow a group, if it is.
    pub fn observe_outdated(&self, id: GroupId) -> Option<&str> {
        Some(&self.groups.get(id)?.common.outdated.as_ref()?.reason)
    }

    /// Whether a group is quiescent on this server.
    pub fn observe_quiescence(&self, id: GroupId) -> bool {
        self.groups.get(id).is_some_and(|slot| slot.is_quiescent())
    }

    /// How many times a group learned that its leader's process had died.
    pub fn observe_suspicions(&self) -> u64 {
        self.shared.counts.suspicions
    }

    /// The outcomes of requests that were forwarded to leaders.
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

/// Adapts a recorded frame for replay by an unknown peer that can read the traffic on `connection`. A `Confirm` is
/// rewritten to answer the challenge of the server with incarnation `to`.
pub fn answer_challenge(to: Incarnation, connection: ConnectionId, recorded: Bytes) -> Bytes {
    transport::forge_confirm(recorded, challenge(to, connection))
}

/// Encodes a group message as a frame without validating it, to simulate a faulty peer.
pub fn frame_of(group: GroupId, message: &Message) -> Frame {
    transport::frame_of(group, &PeerMessage::Raft(message.clone()))
}

/// Decodes the Raft messages in a frame, provided that it contains only complete ones. Such a frame is independent of
/// all others, so it may be lost, duplicated, delayed or reordered. A frame contains multiple messages when it carries
/// heartbeats for multiple groups.
pub fn raft_messages(frame: &Frame) -> Vec<(GroupId, Message)> {
    transport::raft_messages(frame)
}
