//! The manifest records which server owns the directory, whether the directory is rejected, which segments are live,
//! and which groups are deleted. It is always replaced as a whole.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::header::{FILE_HEADER_BYTES, is_sealed, release_in, u32_at, u64_at, with_file_header};
use super::names::{manifest_name, new_manifest_name, segment_name};
use super::segment::{SegmentId, SegmentNonce};
use super::tombstones::Tombstones;
use crate::codec;
use crate::storage::error::{corrupt, undecodable};
use crate::storage::{DirectoryKey, StorageError};
use crate::types::phrases::NEEDS_RELEASE;
use crate::types::{Ballot, ClusterId, DiskStep, FileName, Format, GroupId, Identity, ServerId, ServerName, received};

pub(crate) const MAGIC: [u8; 8] = *b"raftmani";

/// The content of the manifest.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Manifest {
    /// The newest format that any file in the directory may use. It is stored as the header's version field.
    #[serde(skip)]
    pub(crate) format: Format,
    /// The first release that supports the format. This field has the same position in every format.
    pub(crate) release: String,
    pub(crate) cluster: ClusterId,
    pub(crate) server: ServerId,
    pub(crate) is_witness: bool,
    pub(crate) identity: Identity,
    pub(crate) key: DirectoryKey,
    /// The reason the directory must not be opened, if it has been rejected.
    pub(crate) refused: Option<Refused>,
    /// The highest incarnation number known to peers. Set when an operator recovers a group in a rejected directory.
    pub(crate) accepted: u64,
    /// The groups recovered since the rejection. If this is not empty, no other group may start in this directory.
    pub(crate) recovered: Vec<GroupId>,
    /// The ballot whose bootstrap entry this server will accept as an initial member (`endpoint/bootstrap/named.rs`).
    pub(crate) promised: Option<Ballot>,
    /// The live segments, in order and without gaps. Writes go to the last one.
    pub(crate) segments: Vec<LiveSegment>,
    /// The deleted groups. The file may omit tombstones whose records are still in live segments.
    pub(crate) tombstones: Tombstones,
    /// Like `promised`, for the other initial members, which coordinate the groups that are placed on some of them. It
    /// is encoded after the other fields, and omitted if it is empty. Requires format 3.
    #[serde(skip)]
    pub(crate) other_promises: BTreeMap<ServerName, Ballot>,
}

fn too_new(format: u32, release: &str) -> StorageError {
    let release = received(release.to_owned());
    undecodable(
        &manifest_name(),
        0,
        format_args!("it has format {format}, {NEEDS_RELEASE} {release} or a later release"),
    )
}

/// The reason a directory was rejected.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Refused {
    pub(crate) reason: String,
    /// The number of the incarnation that is missing from the directory's history.
    pub(crate) incarnation: u64,
}

/// A live segment.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct LiveSegment {
    pub(crate) number: u32,
    pub(crate) nonce: SegmentNonce,
    /// The file's length in bytes.
    pub(crate) bytes: u64,
    /// The sequence number of its checkpoint.
    pub(crate) first_sequence: u64,
    /// The end offset of the segment's batches. `None` while the segment is still writable, that is, while it is the
    /// last segment and the log has not been closed.
    pub(crate) end: Option<u64>,
}

impl LiveSegment {
    /// Identifies the segment.
    pub(crate) fn id(&self) -> SegmentId {
        SegmentId { number: self.number, nonce: self.nonce }
    }

    /// The segment's file.
    pub(crate) fn file(&self) -> FileName {
        segment_name(self.number)
    }
}

impl Manifest {
    /// The size of the largest segment.
    pub(crate) fn largest_segment_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.bytes).max().unwrap_or(0)
    }

    /// Whether a group may start on this directory.
    pub(crate) fn admits(&self, group: GroupId) -> bool {
        self.refused.is_none() && (self.recovered.is_empty() || self.recovered.contains(&group))
    }

    /// Encodes the manifest file.
    pub(crate) fn encode(&self) -> Bytes {
        let mut body = codec::encode(self);
        if !self.other_promises.is_empty() {
            codec::encode_into(&self.other_promises, &mut body);
        }
        with_file_header(MAGIC, self.format.0.into(), &body)
    }

    /// Decodes a manifest file.
    ///
    /// # Errors
    /// Fails if the file is corrupt or has a format that this release does not support.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, StorageError> {
        let damaged = |what: &str| corrupt(&manifest_name(), 0, what);
        if bytes.len() < FILE_HEADER_BYTES || bytes[..8] != MAGIC {
            return Err(damaged("this is not a manifest"));
        }
        let version = u32_at(bytes, 8);
        if !is_sealed(bytes) || version == 0 {
            return Err(damaged("manifest checksum mismatch"));
        }

        let body = &bytes[FILE_HEADER_BYTES..];
        let newer = || too_new(version, &release_in(body).unwrap_or_default());
        let format =
            u16::try_from(version).map(Format).ok().filter(|found| *found <= Format::TRIAL).ok_or_else(newer)?;
        if format < Format::FIRST {
            return Err(StorageError::Obsolete);
        }
        if u64_at(bytes, 16) != (bytes.len() - FILE_HEADER_BYTES) as u64 {
            return Err(damaged("the manifest's length does not match its header"));
        }

        let with_promises = || {
            let (manifest, promises): (Self, Vec<(ServerName, Ballot)>) = codec::decode_own(body).ok()?;
            let is_valid = !promises.is_empty() && promises.is_sorted_by(|one, other| one.0 < other.0);
            is_valid.then(|| (manifest, BTreeMap::from_iter(promises)))
        };
        let without_promises = codec::decode_own(body).map(|manifest| (manifest, BTreeMap::new()));
        match without_promises.or_else(|error| with_promises().ok_or(error)) {
            Ok((manifest, other_promises)) => Ok(Self { format, other_promises, ..manifest }),
            Err(_) if format > Format::NEWEST => Err(newer()),
            Err(error) => Err(undecodable(&manifest_name(), 0, error)),
        }
    }

    /// Checks that a server that supports formats up to `newest` may open the directory.
    pub(crate) fn check_format(&self, newest: Format) -> Result<(), StorageError> {
        if self.format <= newest { Ok(()) } else { Err(too_new(self.format.0.into(), &self.release)) }
    }

    /// Returns the disk steps that replace the manifest file with this manifest.
    pub(crate) fn replace(&self) -> Vec<DiskStep> {
        vec![
            DiskStep::Create { file: new_manifest_name(), data: self.encode() },
            DiskStep::Sync { file: new_manifest_name() },
            DiskStep::Rename { from: new_manifest_name(), to: manifest_name() },
            DiskStep::SyncDirectory,
        ]
    }
}
