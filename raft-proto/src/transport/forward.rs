//! Requests that a follower sends to its leader for its own host: proposals to append, and the index that a read must
//! cover.
//!
//! A forward carries payloads as an Append does: raw, after the metadata, with a row for each. The leader decides the
//! indexes and log times of the entries.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::error::Violation;
use super::kind::FrameKind;
use crate::types::{EntryKind, NewEntry, Position, ServerId};

/// Identifies a request of one server to its leader. The answer repeats it. A data directory never uses one twice:
/// numbers start again with each open, and the number of the open tells them apart.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ForwardId {
    /// The incarnation number of the sender ([`crate::types::Incarnation`]).
    pub incarnation: u64,
    /// Grows with every request of that incarnation about the group.
    pub number: u64,
}

/// A leader's answer to a forward.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ForwardAnswer {
    /// The leader appended the proposals. The first one has this position in its log, and the others follow it. They
    /// are not committed yet.
    Taken(Position),
    /// The leader appended nothing. None of the proposals is in any log, or ever will be.
    Refused(ForwardRefusal),
}

/// Why a leader refused a forward.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ForwardRefusal {
    /// The receiver does not lead the term that the forward names. It names the leader, if it knows one.
    NotLeader(Option<ServerId>),
    /// The leader has as many uncommitted entries as it may have.
    Overloaded,
    /// A proposal is longer than the leader allows.
    TooLarge,
    /// The leader's disk is full.
    DiskFull,
    /// The leader is transferring leadership.
    Transferring,
}

/// A proposal's metadata.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct ForwardRow {
    kind: u8,
    pub(super) length: u32,
    crc: u32,
}

impl ForwardRow {
    /// The length of an encoded row in bytes.
    pub(super) const BYTES: usize = 9;

    pub(super) fn of(proposed: &NewEntry) -> Self {
        Self {
            kind: proposed.kind as u8,
            length: u32::try_from(proposed.payload.len()).expect("an entry is shorter than 4 GiB"),
            crc: crc32c::crc32c(&proposed.payload),
        }
    }
}

/// Decodes the proposals of these rows. Cuts their payloads from `payload` without a copy, and verifies them. The
/// caller has checked that the lengths add up to that of the payload.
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
        // Only a leader makes the engine's own entries. They are never forwarded.
        let proposed = EntryKind::from_number(row.kind).and_then(|kind| NewEntry::proposed(kind, payload));
        proposed.ok_or(Violation::Value { kind, field: "proposal" })
    };
    rows.into_iter().map(proposed).collect()
}
