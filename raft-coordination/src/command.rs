//! The commands in the log, and their results. Variants and fields are in the log in this order (docs/coordination.md).

use std::time::Duration;

use bytes::Bytes;
use raft_engine::Lineage;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::keys::{Answer, Op, check_key, check_length};
use crate::lease_options::check_ttl;

/// The most leases that one command renews or ends.
pub(crate) const MAX_LEASES: usize = 4096;

/// A change of the state. A command that adds to the state carries the `state_bytes` of the member that proposed it. So all
/// replicas decide alike, even if their settings differ.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    /// A transaction that writes.
    Txn { ops: Vec<Op>, state_bytes: u64 },
    /// With `process`, the lease may end early.
    Grant { grant: Grant, process: Option<Process>, state_bytes: u64 },
    /// Renews those of these leases that have not ended.
    Renew(Vec<u64>),
    /// The owner ends its lease.
    Release { lease: u64, owner: u64 },
    /// Each lease comes with the revision of its last renewal as the proposer knew it, and with the time that is left of that
    /// renewal. It ends if none is left.
    Expire(Vec<(u64, u64, Duration)>),
    /// The processes of these leases seem dead.
    EndEarly(Vec<u64>),
    /// The leader hears all members but these.
    Silent(Vec<u64>),
    /// A lineage begins, or the limit for ttls changes.
    Begin(Begin),
    /// The client withdraws this request for a lock. An attempt of it may still be on its way.
    Withdraw(Grant),
}

/// What the leader knows of the lineage, and its limit for ttls.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Begin {
    pub(crate) lineage: Lineage,
    pub(crate) max_ttl: Duration,
    /// Programs may still rely on leases that an earlier lineage gave.
    pub(crate) may_have_old_holders: bool,
}

/// A request for a lease.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Grant {
    /// The random number of the client.
    pub(crate) owner: u64,
    /// Which call of that client this is. A call that is repeated finds the lock that it has got already.
    pub(crate) call: u64,
    pub(crate) ttl: Duration,
    /// The key and the value of a lock.
    pub(crate) lock: Option<(String, Bytes)>,
}

impl Grant {
    pub(crate) fn check(&self) -> Result<(), Error> {
        check_ttl(self.ttl)?;
        let Some((name, value)) = &self.lock else { return Ok(()) };
        check_key(name)?;
        check_length(name.len() + value.len())
    }
}

/// One run of a member's program.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct Process {
    pub(crate) server: u64,
    pub(crate) incarnation: u64,
}

/// What a command did.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// The transaction is applied.
    Answer(Answer),
    /// The client has the lease with this id.
    Granted(u64),
    /// The lease with this token held the lock at this revision.
    Held { token: u64, revision: u64 },
    /// All leases are renewed, except these.
    Renewed { ended: Vec<u64> },
    /// Any other command is applied.
    Done,
}
