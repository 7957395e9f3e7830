//! What a client asks a member, and the replies. Variants and fields are on the wire in this order.

use serde::{Deserialize, Serialize};

use crate::command::{Grant, MAX_LEASES, Outcome};
use crate::error::Error;
use crate::keys::{Item, Op, check_ops, check_prefix};

/// Everything that a client can ask for. So this is all that the credentials of the channel allow.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    Txn(Vec<Op>),
    /// Waits for changes until the timeout.
    Changes {
        prefix: String,
        after: u64,
    },
    Grant {
        grant: Grant,
        may_end_early: bool,
    },
    Renew(Vec<u64>),
    Release {
        lease: u64,
        owner: u64,
    },
    Members,
    Metrics,
    Withdraw(Grant),
}

impl Request {
    pub(crate) fn check(&self) -> Result<(), Error> {
        match self {
            Self::Txn(ops) => check_ops(ops),
            Self::Changes { prefix, .. } => check_prefix(prefix),
            Self::Grant { grant, .. } | Self::Withdraw(grant) => grant.check(),
            Self::Renew(leases) if leases.len() > MAX_LEASES => {
                Err(Error::TooLarge(format!("one request renews at most {MAX_LEASES} leases")))
            }
            Self::Renew(_) | Self::Release { .. } | Self::Members | Self::Metrics => Ok(()),
        }
    }

    /// Whether it may change the state.
    pub(crate) fn writes(&self) -> bool {
        match self {
            Self::Txn(ops) => ops.iter().any(Op::writes),
            Self::Grant { .. } | Self::Renew(_) | Self::Release { .. } | Self::Withdraw(_) => true,
            Self::Changes { .. } | Self::Members | Self::Metrics => false,
        }
    }

    /// Whether it does no harm if it is applied twice.
    pub(crate) fn is_repeatable(&self) -> bool {
        !(matches!(self, Self::Txn(_)) && self.writes())
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    Outcome(Outcome),
    Members(Vec<MemberState>),
    Metrics(String),
}

impl Reply {
    /// What its items take in memory.
    pub(crate) fn cost_bytes(&self) -> usize {
        match self {
            Self::Outcome(Outcome::Answer(answer)) => answer.items.iter().map(Item::cost_bytes).sum(),
            _ => 0,
        }
    }
}

/// A member of the group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberState {
    /// Its server id.
    pub id: u64,
    /// The address at which other servers reach it.
    pub address: String,
    /// Whether it votes.
    pub is_voter: bool,
    /// Whether the leader hears it. This is replicated, so all clients get the same answer.
    pub is_alive: bool,
}
