//! The bytes of a backup: a header, and for each group a short header and its snapshot file, unchanged.
//!
//! The first header says how many groups follow, and each further one has the length and the CRC32C of its file. So a backup that
//! is cut or changed anywhere is noticed. docs/reference/disk-format.md has every field.

use bytes::{Bytes, BytesMut};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::header::{FILE_HEADER_BYTES, is_sealed, u32_at, u64_at, with_file_header};
use super::snapshot_file::SnapshotReader;
use crate::codec;
use crate::storage::{SnapshotError, SnapshotHead};
use crate::types::{
    ClusterId, Format, GroupId, Lineage, Position, RELEASE, Revision, SnapshotSection, Versions, WallTime, received,
};

const MAGIC: [u8; 8] = *b"raftback";
const GROUP_MAGIC: [u8; 8] = *b"raftgrup";

/// The longest body of a header, in bytes.
const MAX_BODY_BYTES: u64 = 4 << 10;

/// The first header of a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BackupHead {
    pub(crate) release: String,
    cluster: ClusterId,
    began_at: WallTime,
    groups: u64,
}

impl BackupHead {
    /// That of a backup of so many groups, which begins at this time.
    pub fn new(cluster: ClusterId, began_at: WallTime, groups: usize) -> Self {
        Self { release: RELEASE.into(), cluster, began_at, groups: groups as u64 }
    }

    /// Its bytes.
    pub fn encode(&self) -> Bytes {
        with_file_header(MAGIC, Format::FIRST.0.into(), &codec::encode(self))
    }
}

/// The header before the snapshot file of a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BackupFile {
    /// The group. The ids ascend within a backup.
    pub group: GroupId,
    /// Its lineage.
    pub lineage: Lineage,
    /// The length of the file.
    pub bytes: u64,
    /// CRC32C of the file.
    pub crc: u32,
}

impl BackupFile {
    /// Its bytes.
    pub fn encode(&self) -> Bytes {
        with_file_header(GROUP_MAGIC, Format::FIRST.0.into(), &codec::encode(self))
    }
}

/// What a backup holds.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct BackupReport {
    /// The release of the library that wrote it.
    pub release: String,
    /// The cluster of its groups.
    pub cluster: ClusterId,
    /// It has every command that was acknowledged before this time, by the clock of the machine that wrote it.
    pub began_at: WallTime,
    /// Its length in bytes.
    pub bytes: u64,
    /// Its groups, in order of id.
    pub groups: Vec<BackupGroup>,
}

/// What a backup holds of one group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct BackupGroup {
    /// The group.
    pub group: GroupId,
    /// Its lineage at that time.
    pub lineage: Lineage,
    /// The last entry.
    pub position: Position,
    /// The last command.
    pub revision: Revision,
    /// Its format, and the version of its state.
    pub versions: Versions,
    /// The length of its snapshot in bytes.
    pub bytes: u64,
}

/// Why bytes are not a backup that this release can read.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupDefect {
    /// They do not begin as a backup does.
    #[error("this is not a backup of libraft")]
    Foreign,
    /// They end too early.
    #[error("the backup is cut off after {0} bytes: copy it again, or use another one")]
    Cut(u64),
    /// They are not what was written.
    #[error("the backup is damaged within its first {offset} bytes ({what}): copy it again, or use another one")]
    Damaged {
        /// So many bytes were read.
        offset: u64,
        /// What is wrong.
        what: String,
    },
    /// They are intact, and of a later format.
    #[error(
        "the backup has a format that this release does not know: use the release of libraft that wrote it, or a later one"
    )]
    Newer,
}

/// A verified part of a backup. Later bytes may still show that the backup is not whole.
#[derive(Debug)]
pub enum BackupPart {
    /// The snapshot of a group begins.
    Begin(BackupFile, Box<SnapshotHead>),
    /// Its next block.
    Block(SnapshotSection, Bytes),
    /// It is complete.
    End,
}

/// The snapshot file that is being read.
#[derive(Debug)]
struct Inside {
    file: BackupFile,
    reader: SnapshotReader,
    left_bytes: u64,
    crc: u32,
}

/// Reads the bytes of a backup, in pieces of any size, and verifies all of them.
#[derive(Debug, Default)]
pub struct BackupReader {
    offset: u64,
    /// The beginning of a header.
    partial: BytesMut,
    head: Option<BackupHead>,
    groups: Vec<BackupGroup>,
    inside: Option<Inside>,
}

impl BackupReader {
    /// Takes the next bytes, and returns the parts that they complete.
    ///
    /// # Errors
    /// The backup cannot be used.
    pub fn push(&mut self, mut bytes: Bytes) -> Result<Vec<BackupPart>, BackupDefect> {
        let mut parts = Vec::new();
        self.offset += bytes.len() as u64;
        while !bytes.is_empty() {
            match (self.inside.take(), &self.head) {
                (Some(inside), _) => self.read_file(inside, &mut bytes, &mut parts)?,
                (None, None) => self.head = self.read_header(MAGIC, &mut bytes)?,
                (None, Some(head)) if self.groups.len() as u64 == head.groups => {
                    return Err(self.damaged("bytes follow its end"));
                }
                (None, Some(_)) => {
                    let Some(file) = self.read_header::<BackupFile>(GROUP_MAGIC, &mut bytes)? else { continue };
                    if file.group <= self.groups.last().map_or(GroupId(0), |last| last.group) {
                        return Err(self.damaged("its groups are out of order"));
                    }
                    self.inside =
                        Some(Inside { file, reader: SnapshotReader::new(file.group), left_bytes: file.bytes, crc: 0 });
                }
            }
        }
        Ok(parts)
    }

    /// The cluster of the backup, once its first header is read.
    pub fn cluster(&self) -> Option<&ClusterId> {
        self.head.as_ref().map(|head| &head.cluster)
    }

    /// Checks that the backup is complete, after its last byte.
    ///
    /// # Errors
    /// It is not.
    pub fn finish(self) -> Result<BackupReport, BackupDefect> {
        let head = self.head.filter(|head| self.inside.is_none() && self.groups.len() as u64 == head.groups);
        let BackupHead { release, cluster, began_at, .. } = head.ok_or(BackupDefect::Cut(self.offset))?;
        Ok(BackupReport { release: received(release), cluster, began_at, bytes: self.offset, groups: self.groups })
    }

    fn read_file(
        &mut self,
        mut inside: Inside,
        bytes: &mut Bytes,
        parts: &mut Vec<BackupPart>,
    ) -> Result<(), BackupDefect> {
        let piece = bytes.split_to(inside.left_bytes.min(bytes.len() as u64) as usize);
        (inside.left_bytes, inside.crc) =
            (inside.left_bytes - piece.len() as u64, crc32c::crc32c_append(inside.crc, &piece));
        let had_head = inside.reader.head().is_some();
        let blocks = inside.reader.push(piece).map_err(|error| self.defect_of(&error))?;
        if let Some(head) = inside.reader.head().filter(|_| !had_head).and_then(|head| head.describe()) {
            let (BackupFile { group, lineage, bytes, .. }, versions) = (inside.file, head.configuration.versions);
            self.groups.push(BackupGroup {
                group,
                lineage,
                position: head.position,
                revision: head.last_revision,
                versions,
                bytes,
            });
            parts.push(BackupPart::Begin(inside.file, Box::new(head)));
        }
        parts.extend(blocks.into_iter().map(|(section, block)| BackupPart::Block(section, block)));
        if inside.left_bytes > 0 {
            self.inside = Some(inside);
            return Ok(());
        }
        inside.reader.finish().map_err(|error| self.defect_of(&error))?;
        if inside.crc != inside.file.crc {
            return Err(self.damaged("the checksum of a snapshot is wrong"));
        }
        parts.push(BackupPart::End);
        Ok(())
    }

    /// Takes bytes of a header. Returns its content, once it is complete.
    fn read_header<T: DeserializeOwned>(
        &mut self,
        magic: [u8; 8],
        bytes: &mut Bytes,
    ) -> Result<Option<T>, BackupDefect> {
        let is_known = self.fill(bytes, FILE_HEADER_BYTES);
        if !magic.starts_with(&self.partial[..self.partial.len().min(magic.len())]) {
            return Err(if self.head.is_none() {
                BackupDefect::Foreign
            } else {
                self.damaged("the header of a group is missing")
            });
        }
        if is_known && u64_at(&self.partial, 16) > MAX_BODY_BYTES {
            return Err(self.damaged("a header is too long"));
        }
        if !is_known || !self.fill(bytes, FILE_HEADER_BYTES + u64_at(&self.partial, 16) as usize) {
            return Ok(None);
        }
        let header = self.partial.split();
        if !is_sealed(&header) {
            return Err(self.damaged("the checksum of a header is wrong"));
        }
        let body = codec::decode(&header[FILE_HEADER_BYTES..])
            .ok()
            .filter(|_| u32_at(&header, 8) == u32::from(Format::FIRST.0));
        body.map(Some).ok_or(BackupDefect::Newer)
    }

    /// Moves bytes to the header until it has this length. Returns whether it has.
    fn fill(&mut self, bytes: &mut Bytes, length: usize) -> bool {
        let count = length.saturating_sub(self.partial.len()).min(bytes.len());
        self.partial.extend_from_slice(&bytes.split_to(count));
        self.partial.len() >= length
    }

    fn defect_of(&self, error: &SnapshotError) -> BackupDefect {
        if matches!(error, SnapshotError::Undecodable { .. }) { BackupDefect::Newer } else { self.damaged(error) }
    }

    fn damaged(&self, what: impl ToString) -> BackupDefect {
        BackupDefect::Damaged { offset: self.offset, what: what.to_string() }
    }
}
