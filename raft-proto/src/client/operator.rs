//! Operator requests to a running server, and their responses. An operator does not have an ID, a data directory or a
//! vote. Fields and variants are encoded in declaration order (docs/internals/client-protocol.md).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::types::{
    ClientName, EventReport, FIRST_INDEX, GroupId, GroupStatus, GroupSummary, Identity, Index, Lineage, LogLevel,
    Member, MemberChange, Outcome, Position, Revocation, ServerHealth, ServerId, ServerStatus, cut, nanoseconds,
    received, to_plain,
};

/// The maximum size of the events, metrics or settings in one response, in bytes. The size is limited because they are
/// encoded on the server's event loop.
const MAX_LIST_BYTES: usize = 256 << 10;

/// An upper bound on the encoded size of a list item, excluding its strings.
const ITEM_BYTES: usize = 72;

/// An operator request. The enclosing call specifies the group, if the request concerns one.
#[allow(missing_docs, reason = "each variant's documentation describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum OperatorRequest {
    /// Returns the server's status and a summary of its groups in ID order, starting at `from`.
    ServerStatus { from: GroupId },
    /// Returns the group's status, including its members.
    GroupStatus,
    /// Changes the membership. Like an application request, it completes within `timeout`.
    ChangeMembers {
        changes: Vec<MemberChange>,
        #[serde(with = "nanoseconds")]
        timeout: Duration,
    },
    /// Cancels the membership change in progress.
    CancelChange,
    /// Transfers leadership to `to`, or to the most suitable voter if `to` is `None`. Completes within `timeout`.
    TransferLeadership {
        to: Option<ServerId>,
        #[serde(with = "nanoseconds")]
        timeout: Duration,
    },
    /// Cancels the leadership transfer in progress.
    CancelTransfer,
    /// Compares the digests of all replicas. Completes within `timeout`.
    CheckConsistency {
        #[serde(with = "nanoseconds")]
        timeout: Duration,
    },
    /// Takes a snapshot on this server immediately.
    Snapshot,
    /// Returns any conditions that prevent the server from working.
    Health,
    /// Returns the most recent server and group events of level `least` or higher severity.
    Events { least: LogLevel },
    /// Returns the server and group metrics.
    Metrics,
    /// Returns the server's configuration, excluding secrets.
    Settings,
    /// Atomically changes server timeouts and limits, and returns the server's configuration.
    Set { settings: Vec<(String, String)> },
    /// Stops the group on this server. Completes within `timeout`.
    Stop {
        #[serde(with = "nanoseconds")]
        timeout: Duration,
    },
    /// Deletes the group on all members. Completes within `timeout`.
    Delete {
        #[serde(with = "nanoseconds")]
        timeout: Duration,
    },
    /// Upgrades the group to the newest format that all members support. Completes within `timeout`.
    Upgrade {
        #[serde(with = "nanoseconds")]
        timeout: Duration,
    },
    /// Obtains the commit index from the leader, as a linearizable read does. This is the first step of a backup.
    /// Completes within `timeout`.
    CommitIndex {
        #[serde(with = "nanoseconds")]
        timeout: Duration,
    },
    /// Holds the latest snapshot for a backup if it includes the entry `through`, and otherwise prepares one that does.
    /// If the group is checked, the snapshot is one that a consistency check has covered.
    /// The snapshot is retained for as long as it is being read.
    HoldSnapshot { through: Index },
    /// Reads `bytes` bytes of the held snapshot with this CRC, but at most [`OperatorRequest::PIECE_BYTES`].
    ReadSnapshot { crc: u32, offset: u64, bytes: u32 },
    /// Compares the digests of all replicas, and makes those that differ from server `keep` resynchronize. Completes
    /// within `timeout`.
    KeepReplica {
        keep: ServerId,
        #[serde(with = "nanoseconds")]
        timeout: Duration,
    },
    /// Lists the groups in the data directory in ID order, starting at `from`, whether or not they are started.
    Inventory { from: GroupId },
    /// Reports that a held snapshot was corrupt. The server checks its latest snapshot, and replaces it if necessary.
    CheckSnapshot,
    /// Stops the group on this server and discards its bootstrap entry. Completes within `timeout`.
    Abandon {
        #[serde(with = "nanoseconds")]
        timeout: Duration,
    },
    /// Lets this server create a cluster for the next few seconds, or withdraws that. Requires protocol version 3.
    Init { is_allowed: bool },
    /// Lists the server's decisions about the client names that follow `after`. Requires protocol version 3.
    Revocations { after: Option<ClientName> },
    /// Discards this server's copy of the group, even if it may be the last one if `is_accepted` is set. Completes
    /// within `timeout`. Requires protocol version 3.
    Discard {
        is_accepted: bool,
        #[serde(with = "nanoseconds")]
        timeout: Duration,
    },
    /// Like `HoldSnapshot`, but fails unless the snapshot is likely to be small. It may then be held only in memory,
    /// briefly, and for one read of the whole file.
    HoldSmallSnapshot { through: Index },
}

impl OperatorRequest {
    /// The maximum number of snapshot bytes read per request.
    pub const PIECE_BYTES: usize = 1 << 20;

    /// The maximum number of calls per connection whose responses the operator has not yet read.
    pub const MAX_CALLS: usize = 4;

    /// The maximum number of revocations in a response. A response with fewer is the last one.
    pub const REVOCATIONS_PER_ANSWER: usize = 1024;

    /// Returns the first protocol version that has this request.
    pub fn first_version(&self) -> u16 {
        match self {
            Self::Init { .. } | Self::Revocations { .. } | Self::Discard { .. } | Self::HoldSmallSnapshot { .. } => 3,
            _ => super::wire::OLDEST_VERSION,
        }
    }

    /// Returns whether a backup client may send this request.
    pub fn is_for_backup(&self) -> bool {
        self.reads_data()
            || matches!(self, Self::Inventory { .. } | Self::Revocations { .. })
            || matches!(self, Self::ServerStatus { .. } | Self::GroupStatus | Self::CommitIndex { .. } | Self::Snapshot)
    }

    /// Returns whether this request is restricted to backup clients.
    pub fn reads_data(&self) -> bool {
        matches!(self, Self::HoldSnapshot { .. } | Self::HoldSmallSnapshot { .. })
            || matches!(self, Self::ReadSnapshot { .. } | Self::CheckSnapshot)
    }

    /// The maximum request size, in bytes.
    pub const MAX_BYTES: usize = 64 << 10;
}

/// A server's response to an operator request.
#[allow(missing_docs, reason = "each variant's documentation describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum OperatorAnswer {
    /// The server's status and one page of its groups. If `next` is set, the next page starts at that ID.
    ServerStatus { server: ServerStatus, groups: Vec<GroupSummary>, next: Option<GroupId> },
    /// The status of the group.
    GroupStatus(Box<GroupStatus>),
    /// The request completed with this outcome, just as an application request would.
    Ended(Outcome),
    /// The request was not executed and must be sent to `leader` at `address`.
    AskLeader { leader: ServerId, address: String },
    /// Any conditions that prevent the server from working.
    Health(ServerHealth),
    /// Events, oldest first.
    Events(Vec<EventReport>),
    /// Lines in the Prometheus text format.
    Metrics(Vec<String>),
    /// Setting names and values.
    Settings(Vec<(String, String)>),
    /// Describes the held snapshot: its group's lineage, and the size and CRC32C of its file. `is_disputed` is true
    /// if the replicas have diverged and no state has a majority. `is_unconfirmed` is true if the group is checked, but
    /// too few replicas have confirmed this state.
    Held {
        lineage: Lineage,
        bytes: u64,
        crc: u32,
        is_disputed: bool,
        #[serde(skip)]
        is_unconfirmed: bool,
    },
    /// A chunk of the held snapshot's file.
    Piece(Bytes),
    /// The server is catching up, or is taking or checking a snapshot. It is making progress for as long as the pair
    /// (`index`, `bytes`) grows.
    Preparing { index: Index, bytes: u64 },
    /// One page of the groups in the data directory.
    Inventory(Inventory),
    /// Whether the server already belonged to a cluster, and the addresses of the initial members of the groups that
    /// it is waiting for. A server that belongs to a cluster adds the contacts of the groups that it is joining.
    Creation { is_member: bool, initial_members: Vec<String> },
    /// One page of the decisions about client names, ordered by name.
    Revocations(Vec<Revocation>),
}

/// One page of the groups in a server's data directory.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Inventory {
    /// The server's ID.
    pub server: ServerId,
    /// The identity of its data directory.
    pub identity: Identity,
    /// Whether the server is a witness.
    pub is_witness: bool,
    pub(crate) groups: Vec<(GroupId, Stored)>,
    /// The ID at which the next page starts, if there is one.
    pub next: Option<GroupId>,
}

impl Inventory {
    /// The groups on this page that have data but are not running.
    pub fn stopped_groups(&self) -> impl Iterator<Item = GroupId> {
        let is_stopped = |stored: &Stored| matches!(stored, Stored::Log(log) if !log.is_running);
        self.groups.iter().filter(move |(_, stored)| is_stopped(stored)).map(|(group, _)| *group)
    }

    /// The groups on this page that have more than a bootstrap entry, with the members that each has on this server.
    pub fn stored_groups(&self) -> impl Iterator<Item = (GroupId, &[Member])> {
        self.groups.iter().filter_map(|(group, stored)| match stored {
            Stored::Log(log) if log.last.index > FIRST_INDEX => Some((*group, &log.members[..])),
            _ => None,
        })
    }

    /// The groups on this page that the server has discarded.
    pub fn discarded_groups(&self) -> impl Iterator<Item = GroupId> {
        self.groups.iter().filter(|(_, stored)| *stored == Stored::Moved).map(|(group, _)| *group)
    }

    /// The groups on this page that were omitted from the backup from which the cluster was restored.
    pub fn omitted_groups(&self) -> impl Iterator<Item = GroupId> {
        self.groups.iter().filter(|(_, stored)| *stored == Stored::Omitted).map(|(group, _)| *group)
    }
}

/// What a data directory contains of one group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Stored {
    /// The group is not bootstrapped on this server.
    Nothing,
    /// The cluster was restored from a backup that omitted the group.
    Omitted,
    /// The tombstone of this lineage.
    Deleted(Lineage),
    Log(StoredLog),
    /// The server has discarded its copy, so the group is on other servers.
    Moved,
}

/// A summary of a group's log on one server.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct StoredLog {
    pub(crate) lineage: Lineage,
    pub(crate) last: Position,
    pub(crate) is_running: bool,
    /// The members in the last configuration, without their metadata.
    pub(crate) members: Vec<Member>,
}

impl OperatorAnswer {
    /// Returns the human-readable strings. They may be long and may originate from an application callback.
    pub(super) fn texts(&mut self) -> Vec<&mut String> {
        match self {
            Self::ServerStatus { server, .. } => server.stopped.iter_mut().chain([server.release.to_mut()]).collect(),
            Self::GroupStatus(status) => {
                let texts = [
                    &mut status.stopped,
                    &mut status.not_bootstrapped,
                    &mut status.damage,
                    &mut status.wall_time_fault,
                    &mut status.outdated,
                    &mut status.application_problem,
                ];
                texts.into_iter().flatten().collect()
            }
            Self::Ended(Outcome::NotApplied(reason)) => reason.text_mut().into_iter().collect(),
            Self::Events(events) => events.iter_mut().map(|event| &mut event.text).collect(),
            Self::Metrics(lines) | Self::Creation { initial_members: lines, .. } => lines.iter_mut().collect(),
            Self::Settings(settings) => settings.iter_mut().flat_map(|(name, value)| [name, value]).collect(),
            Self::Ended(_) | Self::AskLeader { .. } | Self::Health(_) | Self::Revocations(_) => Vec::new(),
            Self::Held { .. } | Self::Piece(_) | Self::Preparing { .. } | Self::Inventory(_) => Vec::new(),
        }
    }

    /// Truncates every string and every list of strings. Event lists keep their most recent events.
    pub(crate) fn shorten(&mut self) {
        for text in self.texts() {
            text.truncate(cut(text).len());
        }

        match self {
            Self::Events(events) => {
                let kept = fitting(events.iter().rev().map(|event| event.text.len()));
                events.drain(..events.len() - kept);
            }
            Self::Metrics(lines) => lines.truncate(fitting(lines.iter().map(String::len))),
            Self::Settings(all) => all.truncate(fitting(all.iter().map(|(name, value)| name.len() + value.len()))),
            _ => {}
        }
    }

    /// Sanitizes the server's strings so that they cannot control the operator's terminal. Member metadata is opaque
    /// application data and is left unchanged.
    pub(super) fn make_plain(&mut self) {
        for text in self.texts() {
            *text = received(std::mem::take(text));
        }

        let plain = |address: &mut String| *address = to_plain(std::mem::take(address));
        match self {
            Self::AskLeader { address, .. } => plain(address),
            Self::GroupStatus(status) => {
                let Some(configuration) = status.configuration.as_mut().map(Arc::make_mut) else { return };
                let targets = configuration.change.iter_mut().flat_map(|change| &mut change.target);
                for member in configuration.members.iter_mut().chain(targets) {
                    plain(&mut member.address);
                }
            }
            Self::Inventory(inventory) => {
                for (_, stored) in &mut inventory.groups {
                    let Stored::Log(log) = stored else { continue };
                    log.members.iter_mut().for_each(|member| plain(&mut member.address));
                }
            }
            _ => {}
        }
    }
}

/// Returns how many items fit into [`MAX_LIST_BYTES`], given the lengths of their strings.
fn fitting(text_bytes: impl Iterator<Item = usize>) -> usize {
    let mut sum = 0;
    let fits = |bytes: &usize| {
        sum += ITEM_BYTES + bytes;
        sum <= MAX_LIST_BYTES
    };
    text_bytes.take_while(fits).count()
}
