//! The backup format: a header, a copy of each group's snapshot file, and a manifest.
//!
//! A copy is written in chunks, so that a writer can abandon it and start again even if it writes to a pipe. Each chunk
//! carries the CRC32C of the copy so far, and the manifest lists the complete copies, so truncation or modification is
//! detected anywhere in the backup. See docs/internals/disk-format.md for the fields.

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::header::{FILE_HEADER_BYTES, is_sealed, release_in, u32_at, u64_at, with_file_header};
use super::snapshot_file::SnapshotReader;
use crate::codec;
use crate::payload::format_1;
use crate::storage::{SnapshotError, SnapshotHead};
use crate::types::{
    ClusterId, Format, GroupId, Lineage, Position, RELEASE, Revision, Revocation, SnapshotSection, Versions, WallTime,
    received,
};

const MAGIC: [u8; 8] = *b"raftback";
const GROUP_MAGIC: [u8; 8] = *b"raftgrup";
const CHUNK_MAGIC: [u8; 8] = *b"raftpart";
const MANIFEST_MAGIC: [u8; 8] = *b"raftlist";

/// The version of a manifest that is followed by the unconfirmed groups and the revocations. It is written only if
/// there are any, because earlier releases cannot read it.
const EXTENDED_VERSION: u32 = 3;

/// The maximum size of a header body, in bytes.
const MAX_BODY_BYTES: u64 = 4 << 10;
/// The maximum size of the manifest, in bytes, which is enough for millions of deleted groups.
const MAX_MANIFEST_BYTES: u64 = 256 << 20;

fn encode(magic: [u8; 8], body: &impl Serialize) -> Bytes {
    with_file_header(magic, Format::FIRST.0.into(), &codec::encode(body))
}

/// The first header of a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct BackupHead {
    pub(crate) release: String,
    cluster: ClusterId,
    began_at: WallTime,
}

impl BackupHead {
    /// Creates the header for a backup that started at `began_at`.
    pub(crate) fn new(cluster: ClusterId, began_at: WallTime) -> Self {
        Self { release: RELEASE.into(), cluster, began_at }
    }
}

/// The header that begins a copy of a group's snapshot file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BackupFile {
    /// The group. Groups appear in ascending order of ID.
    pub group: GroupId,
    /// Its lineage.
    pub lineage: Lineage,
    /// The length of the file.
    pub bytes: u64,
    /// CRC32C of the file.
    pub crc: u32,
}

/// The header that precedes the next `bytes` bytes of a copy. `crc` covers the copy through the end of the chunk.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Chunk {
    bytes: u64,
    crc: u32,
}

/// The last header of a backup.
#[derive(Debug, Serialize, Deserialize)]
struct Manifest {
    included: Vec<GroupId>,
    absent: AbsentGroups,
}

/// What a backup records apart from the groups' snapshots. [`BackupReport`] describes the fields.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct AbsentGroups {
    pub(crate) omitted: Vec<GroupId>,
    pub(crate) deleted: Vec<(GroupId, Lineage)>,
    pub(crate) unchecked: Vec<String>,
    /// The included groups that lack a confirmation. See [`EXTENDED_VERSION`].
    #[serde(skip)]
    pub(crate) unconfirmed: Vec<GroupId>,
    /// The decisions about client names, which belong to no group. See [`EXTENDED_VERSION`].
    #[serde(skip)]
    pub(crate) revocations: Vec<Revocation>,
}

/// A summary of a backup's contents.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct BackupReport {
    /// The libraft release that wrote the backup.
    pub release: String,
    /// The cluster that was backed up.
    pub cluster: ClusterId,
    /// The start time, according to the clock of the machine that wrote the backup. The backup includes every command
    /// acknowledged before this time.
    pub began_at: WallTime,
    /// The size of the backup in bytes.
    pub bytes: u64,
    /// The groups in the backup, ordered by ID.
    pub groups: Vec<BackupGroup>,
    /// The groups that had data but are not in the backup, ordered by ID. After a restore, they do not start empty.
    pub omitted: Vec<GroupId>,
    /// The groups that had been deleted, ordered by ID, each with its lineage. After a restore, they remain deleted.
    pub deleted: Vec<(GroupId, Lineage)>,
    /// The addresses of the servers that did not respond or were not asked for their groups. A group that exists only
    /// on these servers is missing from all of the lists above.
    pub unchecked: Vec<String>,
    /// The included groups that have consistency checks, but whose state too few replicas confirmed, ordered by ID.
    pub unconfirmed: Vec<GroupId>,
    pub(crate) revocations: Vec<Revocation>,
}

impl BackupReport {
    fn new(head: BackupHead, bytes: u64, groups: Vec<BackupGroup>, absent: AbsentGroups) -> Self {
        let BackupHead { release, cluster, began_at } = head;
        let AbsentGroups { omitted, deleted, unchecked, unconfirmed, revocations } = absent;
        let (release, unchecked) = (received(release), unchecked.into_iter().map(received).collect());
        Self { release, cluster, began_at, bytes, groups, omitted, deleted, unchecked, unconfirmed, revocations }
    }
}

/// A summary of one group in a backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct BackupGroup {
    /// The group.
    pub group: GroupId,
    /// The group's lineage at the time of the backup.
    pub lineage: Lineage,
    /// The position of the last included entry.
    pub position: Position,
    /// The group's revision at the last included entry. It also counts session entries.
    pub revision: Revision,
    /// The group's format and state machine version.
    pub versions: Versions,
    /// The size of the group's snapshot in bytes.
    pub bytes: u64,
}

/// The reason a backup cannot be read by this release.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidBackup {
    /// The data does not start with a backup header.
    #[error("this is not a libraft backup")]
    Foreign,
    /// The backup is truncated after this many bytes.
    #[error("the backup is truncated after {0} bytes: copy it again or use another backup")]
    Cut(u64),
    /// The backup is corrupt.
    #[error("the backup is corrupt within its first {offset} bytes ({what}): copy it again or use another backup")]
    Damaged {
        /// The number of bytes read when the corruption was detected.
        offset: u64,
        /// A description of the corruption.
        what: String,
    },
    /// The backup is intact, but this release does not support its format.
    #[error("libraft {RELEASE} cannot read the format of this backup: restore it with {release}, which wrote it")]
    Unsupported {
        /// The release that wrote the backup.
        release: String,
    },
}

/// A verified part of a backup. The rest of the backup may still turn out to be truncated or corrupt.
///
/// The parts of a copy are contiguous. To extract one group, skip from any other group's `Begin` to the next `Begin`.
#[derive(Debug)]
pub enum BackupPart {
    /// The start of a group's snapshot.
    Begin(BackupFile, Box<SnapshotHead>),
    /// The next block of the snapshot.
    Block(SnapshotSection, Bytes),
    /// The end of the snapshot.
    End,
    /// The snapshot is incomplete and must be discarded. Another snapshot of the group may follow.
    Abandon,
}

/// Verifies a copy of a snapshot file while it is written or read.
#[derive(Debug)]
struct FileCopy {
    file: BackupFile,
    reader: SnapshotReader,
    offset: u64,
    crc: u32,
    /// Set once the snapshot's header has been read.
    summary: Option<BackupGroup>,
}

impl FileCopy {
    fn new(file: BackupFile) -> Self {
        Self { file, reader: SnapshotReader::new(file.group), offset: 0, crc: 0, summary: None }
    }

    /// Verifies the next bytes and appends the parts that they complete. Returns the summary if the copy is complete.
    fn push(&mut self, piece: Bytes, parts: &mut Vec<BackupPart>) -> Result<Option<BackupGroup>, SnapshotError> {
        let BackupFile { group, lineage, bytes, crc } = self.file;
        self.offset += piece.len() as u64;
        self.crc = crc32c::crc32c_append(self.crc, &piece);

        let blocks = self.reader.push(piece)?;
        if let Some(head) = self.reader.head().filter(|_| self.summary.is_none()).and_then(|head| head.describe()) {
            let (position, revision, versions) = (head.position, head.last_revision, head.configuration.versions);
            self.summary = Some(BackupGroup { group, lineage, position, revision, versions, bytes });
            parts.push(BackupPart::Begin(self.file, Box::new(head)));
        }
        parts.extend(blocks.into_iter().map(|(section, block)| BackupPart::Block(section, block)));
        if self.offset < bytes {
            return Ok(None);
        }

        self.reader.finish()?;
        if self.crc != crc {
            return Err(SnapshotError::Damaged { group, what: "snapshot checksum mismatch".into() });
        }
        parts.push(BackupPart::End);
        Ok(self.summary)
    }
}

/// Encodes a backup. It verifies each piece of a snapshot first, so a corrupt snapshot never invalidates the output.
#[derive(Debug)]
pub(crate) struct BackupWriter {
    head: BackupHead,
    groups: Vec<BackupGroup>,
    current: Option<FileCopy>,
    /// The size of the snapshots in `groups`, and of all output so far.
    copied_bytes: u64,
    output_bytes: u64,
    /// The output that the caller has not taken yet.
    pub(crate) output: Vec<Bytes>,
}

impl BackupWriter {
    /// Creates a writer, which does not produce any output until it has the first piece of a snapshot.
    pub(crate) fn new(head: BackupHead) -> Self {
        Self { head, groups: Vec::new(), current: None, copied_bytes: 0, output_bytes: 0, output: Vec::new() }
    }

    /// Begins a copy of `file` and abandons the incomplete copy, unless that is of the same file. Returns the offset of
    /// the next piece.
    pub(crate) fn begin(&mut self, file: BackupFile) -> u64 {
        self.current.take_if(|current| current.file != file);
        self.current.get_or_insert_with(|| FileCopy::new(file)).offset
    }

    /// Adds the next piece to the copy. An error abandons the copy.
    pub(crate) fn write(&mut self, piece: Bytes) -> Result<(), SnapshotError> {
        let mut current = self.current.take().expect("a copy has begun");
        let is_first = current.offset == 0;
        let summary = current.push(piece.clone(), &mut Vec::new())?;

        if self.output_bytes == 0 {
            self.put(encode(MAGIC, &self.head));
        }
        if is_first {
            self.put(encode(GROUP_MAGIC, &current.file));
        }
        self.put(encode(CHUNK_MAGIC, &Chunk { bytes: piece.len() as u64, crc: current.crc }));
        self.put(piece);

        match summary {
            Some(summary) => {
                self.copied_bytes += summary.bytes;
                self.groups.push(summary);
            }
            None => self.current = Some(current),
        }
        Ok(())
    }

    /// The number of snapshot bytes that have been copied, and the total known so far.
    pub(crate) fn progress(&self) -> (u64, u64) {
        let (offset, bytes) = self.current.as_ref().map_or((0, 0), |current| (current.offset, current.file.bytes));
        (self.copied_bytes + offset, self.copied_bytes.saturating_add(bytes))
    }

    /// Adds the manifest. Returns `None` if no copy is complete, because a backup contains at least one group.
    pub(crate) fn finish(&mut self, absent: AbsentGroups) -> Option<BackupReport> {
        if self.groups.is_empty() {
            return None;
        }
        let manifest = Manifest { included: self.groups.iter().map(|it| it.group).collect(), absent };
        self.put(match (&manifest.absent.unconfirmed[..], &manifest.absent.revocations[..]) {
            ([], []) => encode(MANIFEST_MAGIC, &manifest),
            more => with_file_header(MANIFEST_MAGIC, EXTENDED_VERSION, &codec::encode(&(&manifest, more))),
        });
        Some(BackupReport::new(self.head.clone(), self.output_bytes, self.groups.clone(), manifest.absent))
    }

    fn put(&mut self, bytes: Bytes) {
        self.output_bytes += bytes.len() as u64;
        self.output.push(bytes);
    }
}

/// Incrementally parses and verifies a backup, accepting pieces of any size.
#[derive(Debug, Default)]
pub struct BackupReader {
    offset: u64,
    /// The incomplete header read so far.
    partial: BytesMut,
    head: Option<BackupHead>,
    groups: Vec<BackupGroup>,
    current: Option<FileCopy>,
    /// The unread part of the current chunk.
    chunk: Option<Chunk>,
    /// The number of groups in a backup of format 1, which has neither chunk headers nor a manifest.
    format_1_groups: Option<u64>,
    /// Set once the manifest has been read.
    absent: Option<AbsentGroups>,
}

impl BackupReader {
    /// Consumes the next piece and returns the parts that it completes.
    ///
    /// # Errors
    /// Fails if the backup is unusable.
    pub fn push(&mut self, mut bytes: Bytes) -> Result<Vec<BackupPart>, InvalidBackup> {
        let mut parts = Vec::new();
        self.offset += bytes.len() as u64;

        while !bytes.is_empty() {
            if self.absent.is_some() {
                return Err(self.damaged("unexpected data after the end"));
            } else if let Some(chunk) = self.chunk.take() {
                self.read_chunk(chunk, &mut bytes, &mut parts)?;
            } else if let Some(header) = self.read_header(&mut bytes)? {
                self.on_header(&header, &mut parts)?;
            }
        }

        Ok(parts)
    }

    /// The cluster that was backed up, or `None` until the file header has been read.
    pub fn cluster(&self) -> Option<&ClusterId> {
        self.head.as_ref().map(|head| &head.cluster)
    }

    /// Finishes reading. Call this after pushing the last piece.
    ///
    /// # Errors
    /// Fails if the backup is incomplete.
    pub fn finish(self) -> Result<BackupReport, InvalidBackup> {
        let (head, absent) = self.head.zip(self.absent).ok_or(InvalidBackup::Cut(self.offset))?;
        Ok(BackupReport::new(head, self.offset, self.groups, absent))
    }

    fn on_header(&mut self, header: &[u8], parts: &mut Vec<BackupPart>) -> Result<(), InvalidBackup> {
        if header.starts_with(&MAGIC) && u32_at(header, 8) == u32::from(format_1::FORMAT.0) {
            let (head, groups) = codec::decode(&header[FILE_HEADER_BYTES..]).map_err(|error| self.damaged(error))?;
            (self.head, self.format_1_groups) = (Some(head), Some(groups));
            return Ok(());
        }
        if header.starts_with(&MAGIC) {
            self.head = Some(self.decode(header)?);
            return Ok(());
        }

        if header.starts_with(&CHUNK_MAGIC) {
            let chunk: Chunk = self.decode(header)?;
            let left_bytes = self.current.as_ref().map_or(0, |current| current.file.bytes - current.offset);
            if !(1..=left_bytes).contains(&chunk.bytes) {
                return Err(self.damaged("a chunk does not belong to a snapshot"));
            }
            self.chunk = Some(chunk);
            return Ok(());
        }

        if self.current.take().is_some_and(|incomplete| incomplete.summary.is_some()) {
            parts.push(BackupPart::Abandon);
        }
        if header.starts_with(&MANIFEST_MAGIC) && u32_at(header, 8) == EXTENDED_VERSION {
            let decoded = codec::decode_own::<(Manifest, _)>(&header[FILE_HEADER_BYTES..]);
            let (mut manifest, more) = decoded.map_err(|_| self.unsupported())?;
            (manifest.absent.unconfirmed, manifest.absent.revocations) = more;
            return self.on_manifest(manifest);
        }
        if header.starts_with(&MANIFEST_MAGIC) {
            return self.on_manifest(self.decode(header)?);
        }

        let file: BackupFile = self.decode(header)?;
        if file.group <= self.groups.last().map_or(GroupId(0), |last| last.group) {
            return Err(self.damaged("its groups are out of order"));
        }
        self.current = Some(FileCopy::new(file));
        self.chunk = self.format_1_groups.map(|_| Chunk { bytes: file.bytes, crc: file.crc });
        Ok(())
    }

    fn on_manifest(&mut self, Manifest { included, absent }: Manifest) -> Result<(), InvalidBackup> {
        let is_accurate = !included.is_empty()
            && included.iter().eq(self.groups.iter().map(|it| &it.group))
            && absent.unconfirmed.iter().all(|group| included.binary_search(group).is_ok());

        let mut listed = BTreeSet::from([GroupId(0)]);
        let mut ids = included.iter().chain(&absent.omitted).chain(absent.deleted.iter().map(|(group, _)| group));
        if !is_accurate || !ids.all(|group| listed.insert(*group)) {
            return Err(self.damaged("its manifest does not match its groups"));
        }
        self.absent = Some(absent);
        Ok(())
    }

    fn read_chunk(
        &mut self,
        mut chunk: Chunk,
        bytes: &mut Bytes,
        parts: &mut Vec<BackupPart>,
    ) -> Result<(), InvalidBackup> {
        let piece = bytes.split_to(chunk.bytes.min(bytes.len() as u64) as usize);
        chunk.bytes -= piece.len() as u64;

        let mut current = self.current.take().expect("a chunk belongs to a copy");
        let summary = current.push(piece, parts).map_err(|error| self.invalid_snapshot(&error))?;
        if chunk.bytes > 0 {
            self.chunk = Some(chunk);
        } else if current.crc != chunk.crc {
            return Err(self.damaged("chunk checksum mismatch"));
        }

        match summary {
            Some(summary) => self.groups.push(summary),
            None => self.current = Some(current),
        }
        if self.format_1_groups == Some(self.groups.len() as u64) {
            self.absent = Some(AbsentGroups::default());
        }
        Ok(())
    }

    /// Consumes header bytes, and returns the header once it is complete and verified.
    fn read_header(&mut self, bytes: &mut Bytes) -> Result<Option<BytesMut>, InvalidBackup> {
        let has_length = self.fill(bytes, FILE_HEADER_BYTES);
        let magic = &self.partial[..self.partial.len().min(MAGIC.len())];
        if self.head.is_none() && !MAGIC.starts_with(magic) {
            return Err(InvalidBackup::Foreign);
        }
        if self.head.is_some() && ![GROUP_MAGIC, CHUNK_MAGIC, MANIFEST_MAGIC].iter().any(|it| it.starts_with(magic)) {
            return Err(self.damaged("a header is missing"));
        }

        let max_bytes = if magic == MANIFEST_MAGIC { MAX_MANIFEST_BYTES } else { MAX_BODY_BYTES };
        if has_length && u64_at(&self.partial, 16) > max_bytes {
            return Err(self.damaged("a header is too large"));
        }
        if !has_length || !self.fill(bytes, FILE_HEADER_BYTES + u64_at(&self.partial, 16) as usize) {
            return Ok(None);
        }

        let header = self.partial.split();
        if is_sealed(&header) { Ok(Some(header)) } else { Err(self.damaged("header checksum mismatch")) }
    }

    /// Moves input into the partial header until it holds `length` bytes. Returns whether it reached that length.
    fn fill(&mut self, bytes: &mut Bytes, length: usize) -> bool {
        let count = length.saturating_sub(self.partial.len()).min(bytes.len());
        self.partial.extend_from_slice(&bytes.split_to(count));
        self.partial.len() >= length
    }

    /// Decodes the body of a header whose checksum is valid.
    fn decode<T: DeserializeOwned>(&self, header: &[u8]) -> Result<T, InvalidBackup> {
        let body = &header[FILE_HEADER_BYTES..];
        let format = if self.format_1_groups.is_some() { format_1::FORMAT } else { Format::FIRST };
        match codec::decode_own(body) {
            Ok(value) if u32_at(header, 8) == u32::from(format.0) => Ok(value),
            _ if self.head.is_some() => Err(self.unsupported()),
            _ => Err(InvalidBackup::Unsupported { release: received(release_in(body).unwrap_or_default()) }),
        }
    }

    fn invalid_snapshot(&self, error: &SnapshotError) -> InvalidBackup {
        if matches!(error, SnapshotError::Undecodable { .. }) { self.unsupported() } else { self.damaged(error) }
    }

    fn unsupported(&self) -> InvalidBackup {
        let head = self.head.as_ref().expect("the file header comes first");
        InvalidBackup::Unsupported { release: received(head.release.clone()) }
    }

    fn damaged(&self, what: impl ToString) -> InvalidBackup {
        InvalidBackup::Damaged { offset: self.offset, what: what.to_string() }
    }
}
