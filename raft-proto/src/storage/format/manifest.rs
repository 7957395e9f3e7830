//! The manifest: which server the directory belongs to, whether it is refused, which segments are live, and which groups are deleted.
//! It is always replaced as a whole.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::header::{FILE_HEADER_BYTES, is_sealed, u32_at, u64_at, with_file_header};
use super::names::{manifest_name, new_manifest_name};
use super::segment::{SegmentId, SegmentNonce};
use super::tombstones::Tombstones;
use crate::codec;
use crate::storage::error::{corrupt, undecodable};
use crate::storage::{DirectoryKey, StorageError};
use crate::types::{Ballot, ClusterId, DiskStep, Format, GroupId, Identity, ServerId, received};

const MAGIC: [u8; 8] = *b"raftmani";

/// The content of the manifest.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Manifest {
    /// No file of the directory has bytes of a later format. It is the version in the header.
    #[serde(skip)]
    pub(crate) format: Format,
    /// The first release that knows the format. It has this place in all formats.
    pub(crate) release: String,
    pub(crate) cluster: ClusterId,
    pub(crate) server: ServerId,
    pub(crate) is_witness: bool,
    pub(crate) identity: Identity,
    pub(crate) key: DirectoryKey,
    /// Why no server may open the directory, if it is refused.
    pub(crate) refused: Option<Refused>,
    /// An operator recovered a group in the refused directory: peers know incarnations through this number.
    pub(crate) accepted: u64,
    /// The groups that were recovered since. If there are any, no other group starts here.
    pub(crate) recovered: Vec<GroupId>,
    /// The ballot whose bootstrap entry this server takes as an initial member (`endpoint/bootstrap/named.rs`).
    pub(crate) promised: Option<Ballot>,
    /// The live segments, in order and without gaps. Writes go to the last one.
    pub(crate) segments: Vec<LiveSegment>,
    /// The file may lack those whose records are in its segments.
    pub(crate) tombstones: Tombstones,
}

/// The text at the beginning of the body of a manifest of any format.
fn release_in(body: &[u8]) -> Option<String> {
    let length = usize::try_from(u64::from_le_bytes(*body.first_chunk()?)).ok()?;
    codec::decode(body.get(..length.checked_add(8)?)?).ok()
}

fn too_new(format: u32, release: &str) -> StorageError {
    let release = received(release.to_owned());
    undecodable(
        &manifest_name(),
        0,
        format_args!("it has format {format}, which needs libraft {release} or a later release"),
    )
}

/// Why a directory is refused.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Refused {
    pub(crate) reason: String,
    /// The number of the incarnation that the directory lacks.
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
    /// Where its batches end, in bytes. `None` while more may be written to it: it is the last segment, and the log is
    /// not closed.
    pub(crate) end: Option<u64>,
}

impl LiveSegment {
    /// Identifies the segment.
    pub(crate) fn id(&self) -> SegmentId {
        SegmentId { number: self.number, nonce: self.nonce }
    }
}

impl Manifest {
    /// The length of the longest segment.
    pub(crate) fn longest_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.bytes).max().unwrap_or(0)
    }

    /// Whether a group may start on this directory.
    pub(crate) fn admits(&self, group: GroupId) -> bool {
        self.refused.is_none() && (self.recovered.is_empty() || self.recovered.contains(&group))
    }

    /// The bytes of the file.
    pub(crate) fn encode(&self) -> Bytes {
        with_file_header(MAGIC, self.format.0.into(), &codec::encode(self))
    }

    /// Reads the bytes of the file.
    ///
    /// # Errors
    /// They are damaged, or a newer version wrote them.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, StorageError> {
        let damaged = |what: &str| corrupt(&manifest_name(), 0, what);
        if bytes.len() < FILE_HEADER_BYTES || bytes[..8] != MAGIC {
            return Err(damaged("this is not a manifest"));
        }
        let version = u32_at(bytes, 8);
        if !is_sealed(bytes) || version == 0 {
            return Err(damaged("the manifest's checksum is wrong"));
        }
        let body = &bytes[FILE_HEADER_BYTES..];
        let newer = || too_new(version, &release_in(body).unwrap_or_default());
        let format = u16::try_from(version).map(Format).ok().filter(|it| *it <= Format::TRIAL).ok_or_else(newer)?;
        if u64_at(bytes, 16) != (bytes.len() - FILE_HEADER_BYTES) as u64 {
            return Err(damaged("the manifest has another length than its header says"));
        }
        match codec::decode_own(body) {
            Ok(manifest) => Ok(Self { format, ..manifest }),
            Err(_) if format > Format::NEWEST => Err(newer()),
            Err(error) => Err(undecodable(&manifest_name(), 0, error)),
        }
    }

    /// Checks that a server which knows formats up to `newest` may open the directory.
    pub(crate) fn check_format(&self, newest: Format) -> Result<(), StorageError> {
        if self.format <= newest { Ok(()) } else { Err(too_new(self.format.0.into(), &self.release)) }
    }

    /// The steps that replace the file by this manifest.
    pub(crate) fn replace(&self) -> Vec<DiskStep> {
        vec![
            DiskStep::Create { file: new_manifest_name(), data: self.encode() },
            DiskStep::Sync { file: new_manifest_name() },
            DiskStep::Rename { from: new_manifest_name(), to: manifest_name() },
            DiskStep::SyncDirectory,
        ]
    }
}
