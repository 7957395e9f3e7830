//! Log commands and their results. The order of variants and fields is part of the log format
//! (docs/developing/coordination.md).

use std::time::Duration;

use bytes::Bytes;
use raft_engine::Lineage;
use raft_engine::service::decode;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::keys::{KvResponse, Op, check_key, check_length};
use crate::lease_options::check_ttl;

/// The maximum number of leases that one command renews or ends. It ensures that a renewal fits in the memory that a
/// member reserves for each connection.
pub(crate) const MAX_LEASES: usize = 1024;
/// The client name that is authorized to revoke locks.
pub(crate) const OPERATOR: &str = "operator";
/// The maximum size of a command or request, which is that of the largest transaction.
const MAX_BYTES: usize = Op::MAX_TRANSACTION_BYTES + 64 * Op::MAX_OPS;

/// A state change. `owner` is the random ID of a client.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    /// A transaction that writes.
    Txn(Vec<Op>),
    Grant(Grant),
    /// Renews the listed leases, except those that have ended.
    Renew {
        owner: u64,
        leases: Vec<u64>,
    },
    /// Releases a lease on behalf of its owner.
    Release {
        owner: u64,
        lease: u64,
    },
    /// Releases whatever these calls obtained: tickets, and leases that the owner never learned about.
    Withdraw {
        owner: u64,
        calls: Vec<u64>,
    },
    /// Revokes a lease on behalf of an operator, either at its deadline or immediately.
    Revoke {
        lease: u64,
        at_once: bool,
    },
    /// Records the remaining time of leases, and expires those with none left. Each tuple holds a lease ID, the
    /// revision of its last renewal known to the proposer, and the time remaining from that renewal.
    Expire(Vec<(u64, u64, Duration)>),
    /// Ends leases whose owning processes appear dead.
    EndEarly(Vec<u64>),
    /// Records the members that the leader is not hearing from.
    Silent(Vec<u64>),
    /// Begins a lineage or changes the limits.
    Begin(Begin),
}

impl Command {
    /// Checks that the proposer is allowed to issue this command. `client` is a remote client's name, or `None` for a
    /// member.
    pub(crate) fn check(&self, client: Option<&str>) -> Result<(), Error> {
        let invalid = |text: &str| Err(Error::Invalid(text.into()));
        match (self, client) {
            // Owner 0 is reserved for the lease created by a recovery.
            (Self::Grant(Grant { owner: 0, .. }) | Self::Renew { owner: 0, .. }, _)
            | (Self::Release { owner: 0, .. } | Self::Withdraw { owner: 0, .. }, _) => {
                invalid("0 is not a valid client ID")
            }
            (Self::Renew { leases: many, .. } | Self::Withdraw { calls: many, .. }, _) if many.len() > MAX_LEASES => {
                Err(Error::TooLarge(format!("a command can affect at most {MAX_LEASES} leases")))
            }
            (Self::Revoke { .. }, Some(name)) if name != OPERATOR => Err(Error::Auth(format!(
                "only a client named {OPERATOR} may revoke another client's lock, but this client is named {name}"
            ))),
            (Self::Grant(Grant { process: Some(_), .. }), Some(_))
            | (Self::Expire(_) | Self::EndEarly(_) | Self::Silent(_) | Self::Begin(_), Some(_)) => {
                Err(Error::Auth("only a member may issue this command".into()))
            }
            _ => Ok(()),
        }
    }
}

/// The version of the command and snapshot formats (docs/operating/upgrades.md). Their encoding and meaning never
/// change within a version.
pub(crate) const VERSION: raft_engine::Version = 0;

/// Describes a command from the log of a coordination group, or returns `None` if the bytes are not such a command. The
/// text is meant for people, and its form may change.
#[doc(hidden)]
pub fn describe_command(bytes: &[u8]) -> Option<String> {
    read::<Command>(bytes).ok().map(|command| format!("{command:?}"))
}

/// Decodes a command or request from untrusted client input.
pub(crate) fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    if bytes.len() > MAX_BYTES {
        return Err(Error::TooLarge(format!(
            "the request is {} bytes, which exceeds the limit of {MAX_BYTES}",
            bytes.len()
        )));
    }
    decode(bytes).map_err(|error| Error::Invalid(format!("not a valid coordination request: {error}")))
}

/// The leader's lineage and limits. These limits apply to all replicas, even if their own settings differ.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Begin {
    pub(crate) lineage: Lineage,
    pub(crate) limits: crate::Settings,
    /// Whether applications may still rely on leases granted in an earlier lineage.
    pub(crate) may_have_old_holders: bool,
}

/// A request for a lease.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Grant {
    pub(crate) owner: u64,
    /// Identifies the call within its client, so that a retry finds the lease or ticket that it already obtained.
    pub(crate) call: u64,
    pub(crate) ttl: Duration,
    /// The key and the value of a lock.
    pub(crate) lock: Option<(String, Bytes)>,
    /// Whether the call joins the queue with a ticket if the lock is held.
    pub(crate) waits: bool,
    /// The requesting member. If this process appears dead, its ticket ends, and so does its lease if `may_end_early`
    /// is set.
    pub(crate) process: Option<Process>,
    pub(crate) may_end_early: bool,
}

impl Grant {
    /// The maximum time for which a dead waiter can block others from acquiring a lock.
    const MAX_TICKET_TTL: Duration = Duration::from_secs(5);

    pub(crate) fn check(&self) -> Result<(), Error> {
        check_ttl(self.ttl)?;
        let Some((name, value)) = &self.lock else { return Ok(()) };
        check_key(name)?;
        check_length(name.len() + value.len())
    }

    pub(crate) fn ticket_ttl(&self) -> Duration {
        self.ttl.min(Self::MAX_TICKET_TTL)
    }
}

/// One incarnation of a member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct Process {
    pub(crate) server: u64,
    pub(crate) incarnation: u64,
}

/// The result of a command.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// The transaction was applied.
    KvResponse(KvResponse),
    /// The client holds the lease with this ID.
    Granted(u64),
    /// The call is queued with `ticket`. `token` is the holder's token, or 0 if the lock is about to be handed over.
    Queued { ticket: u64, token: u64 },
    /// All leases were renewed except those in `ended`.
    Renewed { ended: Vec<u64> },
    /// Any other command was applied.
    Done,
}
