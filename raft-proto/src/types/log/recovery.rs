//! The log entry written when a group is recovered from quorum loss.

use serde::{Deserialize, Serialize};

use crate::types::{
    ClusterId, Configuration, GroupId, Identity, Incarnation, Index, Lineage, Position, Revision, Term,
};

/// The number of terms in one *age* of a group.
///
/// Each recovery from quorum loss starts a new age. Its term is a multiple of this number, and exceeds every term known
/// to the recovered server by at least this number. The lost majority may have used terms that this server never saw,
/// but none in the new age.
pub const TERMS_PER_AGE: Term = 1 << 20;

/// Operator-supplied options for recovering from quorum loss.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(into = "StoredOptions", try_from = "StoredOptions")]
#[non_exhaustive]
pub struct RecoveryOptions {
    /// New commands receive revisions above this value, even if the clock would yield lower ones. At most 2^53 - 2^50.
    pub revision_floor: Revision,
    /// Asserts that no application still relies on a lease or lock from the old group. If this is not set, a
    /// coordination group does not grant leases or locks until the maximum TTL has elapsed.
    pub are_holders_gone: bool,
    /// Accepts the state that replaying the log produces, even if it differs from the digests that are recorded in the
    /// log. This may change the outcome of acknowledged commands.
    pub accept_replayed_state: bool,
    /// Adds the recovered groups to the server's `paused_timers` setting. This is implied when a tick is undone. The
    /// option is not recorded in the log.
    pub pauses_timers: bool,
}

/// The encoding of [`RecoveryOptions`], in which the flags share one byte.
#[derive(Serialize, Deserialize)]
struct StoredOptions {
    revision_floor: Revision,
    flags: u8,
}

const HOLDERS_GONE: u8 = 1;
const ACCEPTS_REPLAYED_STATE: u8 = 2;

impl From<RecoveryOptions> for StoredOptions {
    fn from(options: RecoveryOptions) -> Self {
        let holders = if options.are_holders_gone { HOLDERS_GONE } else { 0 };
        let replay = if options.accept_replayed_state { ACCEPTS_REPLAYED_STATE } else { 0 };
        Self { revision_floor: options.revision_floor, flags: holders | replay }
    }
}

impl TryFrom<StoredOptions> for RecoveryOptions {
    type Error = &'static str;

    fn try_from(StoredOptions { revision_floor, flags }: StoredOptions) -> Result<Self, Self::Error> {
        if flags & !(HOLDERS_GONE | ACCEPTS_REPLAYED_STATE) != 0 {
            return Err("unknown recovery option");
        }
        Ok(Self {
            revision_floor,
            are_holders_gone: flags & HOLDERS_GONE != 0,
            accept_replayed_state: flags & ACCEPTS_REPLAYED_STATE != 0,
            pauses_timers: false,
        })
    }
}

impl RecoveryOptions {
    /// Creates options for an ordinary recovery, which does not accept a different replayed state.
    pub fn new(revision_floor: Revision, are_holders_gone: bool) -> Self {
        Self { revision_floor, are_holders_gone, ..Self::default() }
    }
}

/// The payload of an [`crate::types::EntryKind::Recovery`] entry, which records a recovery performed by an operator.
/// Its SHA-256 becomes the group's new lineage.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct QuorumRecovery {
    /// The configuration from this entry on. Its only member is the server whose directory was recovered.
    pub configuration: Configuration,
    /// The cluster of the server.
    pub cluster: ClusterId,
    /// The group that was recovered.
    pub group: GroupId,
    /// The directory that was recovered.
    pub identity: Identity,
    /// The incarnation created by the recovery. Its nonce is random, so every recovery produces a different lineage.
    pub incarnation: Incarnation,
    /// The lineage before the recovery.
    pub former_lineage: Lineage,
    /// The configuration before the recovery.
    pub former_configuration: Configuration,
    /// The latest term that the server knew before the recovery.
    pub former_term: Term,
    /// The last entry that the recovery retained. It directly precedes the recovery entry.
    pub kept: Position,
    /// The last revision in the retained log.
    pub kept_revision: Revision,
    /// The number of entries discarded after `kept`. Either the first of them was corrupt, or the
    /// operator chose to recover to an earlier point.
    pub dropped: u64,
    /// The commit index known to the server before the recovery. The entries after it, up to and including `kept`, may
    /// not have been committed. The recovery commits them.
    pub committed: Index,
    /// The options supplied by the operator.
    pub options: RecoveryOptions,
}
