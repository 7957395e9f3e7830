//! The contents of the messages with which servers decide where a group belongs (docs/internals/rejoining.md).

use serde::{Deserialize, Serialize};

use crate::types::{Lineage, Position, ServerId, Term, received};

/// A leader's notice to a server that should run the group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Invitation {
    /// The group's lineage.
    pub lineage: Lineage,
    /// The leader's last committed entry.
    pub floor: Position,
    /// Why the receiver is invited.
    pub occasion: Occasion,
}

/// Why a server is invited.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Occasion {
    /// It is a member that is not responding, or a member or vacancy has its name.
    Reminder,
    /// It is about to be added.
    Addition,
    /// It is about to be added under an ID that the group has removed. The leader waits for its answer.
    Return {
        /// Whether the leader knows that the ID belonged to the same data directory.
        is_recognized: bool,
    },
}

/// The response to [`Occasion::Return`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum InvitationAnswer {
    /// The group is running, and its floor is at least this one.
    Accepted(Position),
    /// The server cannot be added, for this reason. Truncated to 1 KiB.
    Refused(String),
}

impl InvitationAnswer {
    /// Truncates and sanitizes the reason.
    pub(super) fn with_received_text(self) -> Self {
        match self {
            Self::Refused(reason) => Self::Refused(received(reason)),
            other => other,
        }
    }
}

/// What a server knows about a group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Presence {
    /// It has never had the group.
    Absent {
        /// Whether it is trying to bootstrap the group.
        is_bootstrapping: bool,
        /// Whether it has had any other group.
        has_cluster: bool,
    },
    /// It has or has had the group, but cannot speak for it.
    Known {
        /// The leader and its address, if it knows them.
        leader: Option<(ServerId, String)>,
    },
    /// It is the leader, and the server that has asked is a member or is about to be added.
    Member(Lineage),
    /// It is the leader in this term, and its final and committed configuration does not list the server that has
    /// asked.
    NotMember(Lineage, Term),
}
