//! Reads the entry payloads that can never be rewritten.
//!
//! The lineage of a group and the IDs of its sessions derive from the bytes of its bootstrap and recovery entries. Such
//! an entry therefore keeps the format in which it was written, even after its directory has been converted.

pub(crate) mod format_1;

use crate::codec::{self, CodecError};
use crate::types::QuorumRecovery;

/// Decodes the payload of a recovery entry.
pub(crate) fn read_recovery(payload: &[u8]) -> Result<QuorumRecovery, CodecError> {
    format_1::read_recovery(payload).map_or_else(|| codec::decode(payload), Ok)
}
