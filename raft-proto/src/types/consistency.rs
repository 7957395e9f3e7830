//! How fresh a read must be. The variants are on the wire in this order (docs/reference/client-protocol.md).

use serde::{Deserialize, Serialize};

use super::Revision;

/// How fresh a read must be.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Consistency {
    /// Sees every write that was acknowledged anywhere before the read began (§6.4 of the dissertation).
    Linearizable,
    /// As linearizable, but without a round of messages if the group's settings allow leases and this server holds one.
    /// It relies on clocks: while its machine runs, the monotonic clock of each member must run at a rate within a
    /// tenth of the others', and a machine must not be suspended or migrated live.
    Lease,
    /// Sees at least the command with this revision, at this server.
    AtLeast(Revision),
    /// Sees what this server has applied.
    Stale,
}
