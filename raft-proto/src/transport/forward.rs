//! Requests that a follower forwards to its leader on behalf of the local application: proposals to append, and
//! requests for a read index.
//!
//! Like an Append message, a Forward message carries raw payloads after the metadata, with one metadata row per
//! payload. The leader assigns the entries' indexes and log times.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::error::Violation;
use super::kind::FrameKind;
use crate::types::{EntryKind, NewEntry, Position, ServerId};

/// Identifies a request from a server to its leader, and is echoed in the response.
///
/// A data directory never reuses an ID. Request numbers restart each time the directory is opened, but the incarnation
/// number keeps the IDs distinct.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ForwardId {
    /// The incarnation number of the sender ([`crate::types::Incarnation`]).
    pub incarnation: u64,
    /// Increases with each request that this incarnation sends for the group.
    pub number: u64,
}

/// The leader's response to forwarded proposals.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ForwardAnswer {
    /// The leader appended the proposals. The first one has this position in its log, and the others follow it. They
    /// are not committed yet.
    Taken(Position),
    /// The leader appended nothing. None of the proposals is in any log, or ever will be.
    Refused(ForwardRefusal),
}

/// The reason the leader rejected forwarded proposals.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ForwardRefusal {
    /// The receiver is not the leader for the term in the request. Contains the leader, if known.
    NotLeader(Option<ServerId>),
    /// The leader has reached its limit on uncommitted entries.
    Overloaded,
    /// A proposal exceeds the leader's size limit.
    TooLarge,
    /// The leader's disk is full.
    DiskFull,
    /// The leader is transferring leadership.
    Transferring,
}

/// A proposal's metadata.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct ForwardRow {
    /// The entry's kind, plus [`Self::URGENT`].
    kind: u8,
    pub(super) length: u32,
    crc: u32,
}

impl ForwardRow {
    /// The length of an encoded row in bytes.
    pub(super) const BYTES: usize = 9;

    /// Marks an urgent proposal. It is set only in a group that evaluates.
    const URGENT: u8 = 0x80;

    pub(super) fn of(proposed: &NewEntry) -> Self {
        Self {
            kind: proposed.kind as u8 | if proposed.is_urgent { Self::URGENT } else { 0 },
            length: u32::try_from(proposed.payload.len()).expect("an entry is smaller than 4 GiB"),
            crc: crc32c::crc32c(&proposed.payload),
        }
    }
}

/// Decodes and verifies the proposals described by `rows`, slicing their data from `payload` without copying. The
/// caller must have checked that the row lengths add up to the payload length.
pub(super) fn scatter(rows: Vec<ForwardRow>, mut payload: Bytes) -> Result<Vec<NewEntry>, Violation> {
    let kind = FrameKind::Forward;
    if rows.is_empty() {
        return Err(Violation::Value { kind, field: "number of proposals" });
    }

    let proposed = |row: ForwardRow| {
        let payload = payload.split_to(row.length as usize);
        if crc32c::crc32c(&payload) != row.crc {
            return Err(Violation::PieceDamaged { kind });
        }
        // Internal entries are created only by the leader and are never forwarded.
        let (number, is_urgent) = (row.kind & !ForwardRow::URGENT, row.kind & ForwardRow::URGENT != 0);
        let proposed = EntryKind::from_number(number).and_then(|kind| NewEntry::proposed(kind, payload));
        proposed.map(|entry| NewEntry { is_urgent, ..entry }).ok_or(Violation::Value { kind, field: "proposal" })
    };
    rows.into_iter().map(proposed).collect()
}
