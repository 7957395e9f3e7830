//! What an operator asks a running server for, and what it gets. An operator has no id, no data directory and no vote. Fields and
//! variants are on the wire in this order (docs/reference/client-protocol.md).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::types::{
    EventReport, GroupId, GroupStatus, GroupSummary, Index, Lineage, LogLevel, MemberChange, Outcome, ServerHealth,
    ServerId, ServerStatus, cut, nanoseconds, received, to_plain,
};

/// The most bytes of the events, the metrics or the settings in one answer. The server's loop encodes them.
const MAX_LIST_BYTES: usize = 256 << 10;

/// An upper bound of what an item of such a list takes on the wire, besides its texts.
const ITEM_BYTES: usize = 72;

/// What an operator asks for. Its call names the group, if it concerns one.
#[allow(missing_docs, reason = "the text of each variant describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum OperatorRequest {
    /// The status of the server, and a summary of its groups, in order, from this id on.
    ServerStatus { from: GroupId },
    /// The status of the group, with its members.
    GroupStatus,
    /// Changes the members. The request ends within `timeout`, as that of a host.
    ChangeMembers {
        changes: Vec<MemberChange>,
        #[serde(with = "nanoseconds")]
        timeout: Duration,
    },
    /// Cancels the membership change in progress.
    CancelChange,
    /// Makes `to`, or else the best voter, the leader. The request ends within `timeout`.
    TransferLeadership {
        to: Option<ServerId>,
        #[serde(with = "nanoseconds")]
        timeout: Duration,
    },
    /// Cancels the leadership transfer in progress.
    CancelTransfer,
    /// Compares the digests of all replicas. The request ends within `timeout`.
    CheckConsistency {
        #[serde(with = "nanoseconds")]
        timeout: Duration,
    },
    /// Takes a snapshot at this server now.
    Snapshot,
    /// What keeps the server from its work.
    Health,
    /// The latest events of the server and the group, of level `least` and of more important ones.
    Events { least: LogLevel },
    /// The numbers of the server and the group.
    Metrics,
    /// The configuration of the server, without secrets.
    Settings,
    /// Changes timeouts and limits of the server, all or none. The answer is its configuration.
    Set { settings: Vec<(String, String)> },
    /// Stops the group on this server. The request ends within `timeout`.
    Stop {
        #[serde(with = "nanoseconds")]
        timeout: Duration,
    },
    /// Deletes the group on all members. The request ends within `timeout`.
    Delete {
        #[serde(with = "nanoseconds")]
        timeout: Duration,
    },
    /// Raises the format of the group to the newest that all members know. The request ends within `timeout`.
    Upgrade {
        #[serde(with = "nanoseconds")]
        timeout: Duration,
    },
    /// The first step of a backup: asks the leader what is committed, as a linearizable read does. It ends within `timeout`.
    CommitIndex {
        #[serde(with = "nanoseconds")]
        timeout: Duration,
    },
    /// Keeps the latest snapshot for a backup, if it includes the entry `through`. It is kept for as long as it is being read.
    HoldSnapshot { through: Index },
    /// The next [`OperatorRequest::PIECE_BYTES`] of the snapshot with this CRC, which is held.
    ReadSnapshot { crc: u32, offset: u64 },
}

impl OperatorRequest {
    /// How much of a snapshot is read at once.
    pub const PIECE_BYTES: usize = 1 << 20;

    /// The most calls of one connection whose answers it has not taken.
    pub const MAX_CALLS: usize = 4;

    /// Whether a taker of backups may ask this.
    pub fn is_for_backup(&self) -> bool {
        self.reads_data()
            || matches!(self, Self::ServerStatus { .. } | Self::GroupStatus | Self::CommitIndex { .. } | Self::Snapshot)
    }

    /// Whether only a taker of backups may.
    pub fn reads_data(&self) -> bool {
        matches!(self, Self::HoldSnapshot { .. } | Self::ReadSnapshot { .. })
    }

    /// The longest request, in bytes.
    pub const MAX_BYTES: usize = 64 << 10;
}

/// What a server answers.
#[allow(missing_docs, reason = "the text of each variant describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum OperatorAnswer {
    /// The status of the server and some of its groups. More groups follow from `next` on, if there is one.
    ServerStatus { server: ServerStatus, groups: Vec<GroupSummary>, next: Option<GroupId> },
    /// The status of the group.
    GroupStatus(Box<GroupStatus>),
    /// The request ended, as one of a host does.
    Ended(Outcome),
    /// The request was not carried out: `leader` must be asked, at `address`.
    AskLeader { leader: ServerId, address: String },
    /// What keeps the server from its work.
    Health(ServerHealth),
    /// Events, oldest first.
    Events(Vec<EventReport>),
    /// Lines in the text format of Prometheus.
    Metrics(Vec<String>),
    /// Names and values.
    Settings(Vec<(String, String)>),
    /// The snapshot that is held: the lineage of its group, and the length and CRC32C of its file.
    Held { lineage: Lineage, bytes: u64, crc: u32 },
    /// Bytes of that file.
    Piece(Bytes),
}

impl OperatorAnswer {
    /// The texts for people. They may be long, and may come from a callback of a host.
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
                ];
                texts.into_iter().flatten().collect()
            }
            Self::Ended(Outcome::NotApplied(reason)) => reason.text_mut().into_iter().collect(),
            Self::Events(events) => events.iter_mut().map(|event| &mut event.text).collect(),
            Self::Metrics(lines) => lines.iter_mut().collect(),
            Self::Settings(settings) => settings.iter_mut().flat_map(|(name, value)| [name, value]).collect(),
            Self::Ended(_) | Self::AskLeader { .. } | Self::Health(_) | Self::Held { .. } | Self::Piece(_) => {
                Vec::new()
            }
        }
    }

    /// Cuts every text, and every list of texts. Of events, the latest ones stay.
    pub(crate) fn shorten(&mut self) {
        self.texts().into_iter().for_each(|text| text.truncate(cut(text).len()));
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

    /// Makes sure that no text of the server controls the operator's terminal. The metadata of members are bytes of the host.
    pub(super) fn make_plain(&mut self) {
        self.texts().into_iter().for_each(|text| *text = received(std::mem::take(text)));
        let plain = |address: &mut String| *address = to_plain(std::mem::take(address));
        match self {
            Self::AskLeader { address, .. } => plain(address),
            Self::GroupStatus(status) => {
                let Some(configuration) = status.configuration.as_mut().map(Arc::make_mut) else { return };
                let targets = configuration.change.iter_mut().flat_map(|change| &mut change.target);
                configuration.members.iter_mut().chain(targets).for_each(|member| plain(&mut member.address));
            }
            _ => {}
        }
    }
}

/// How many items, whose texts have these lengths, fit into [`MAX_LIST_BYTES`].
fn fitting(text_bytes: impl Iterator<Item = usize>) -> usize {
    let mut sum = 0;
    let fits = |bytes: &usize| {
        sum += ITEM_BYTES + bytes;
        sum <= MAX_LIST_BYTES
    };
    text_bytes.take_while(fits).count()
}
