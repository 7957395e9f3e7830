//! The snapshot file format: a header that describes the snapshot, session blocks, application state blocks, any
//! application files (`listing.rs`), and a footer.
//!
//! Every part has its own CRC32C, so a corrupt block is detected before any of it reaches the application.
//! [`SnapshotMeta::file_crc`] covers the whole file. See docs/internals/disk-format.md for the fields.

use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use super::header::{FILE_HEADER_BYTES, is_sealed, u32_at, u64_at, with_file_header};
use super::listing::{Expected, Listing, MAX_BLOCK_BYTES};
use super::record::StoredEntry;
use crate::codec::{self, CodecError};
use crate::payload::format_1;
use crate::storage::error::unknown_version;
use crate::storage::{SnapshotError, SnapshotHead};
use crate::types::{
    Configuration, Entry, Format, GroupId, Index, Lineage, LogTime, Position, Revision, SnapshotMeta, SnapshotSection,
};

const MAGIC: [u8; 8] = *b"raftsnap";
pub(crate) const BLOCK_HEADER_BYTES: usize = 12;
pub(crate) const FOOTER_BYTES: usize = 24;

/// The maximum size of the header body, in bytes. The body holds the bootstrap entry and a configuration.
const MAX_BODY_BYTES: u64 = 8 << 20;

/// The content of the header.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct FileHead {
    pub(crate) group: GroupId,
    pub(crate) position: Position,
    pub(crate) log_time: LogTime,
    pub(crate) last_revision: Revision,
    pub(crate) configuration: Configuration,
    pub(crate) configuration_index: Index,
    bootstrap_entry: StoredEntry,
    pub(crate) lineage: Lineage,
}

impl FileHead {
    /// Creates the header for a snapshot written by the application.
    pub(crate) fn new(group: GroupId, head: &SnapshotHead) -> Self {
        Self {
            group,
            position: head.position,
            log_time: head.log_time,
            last_revision: head.last_revision,
            configuration: head.configuration.clone(),
            configuration_index: head.configuration_index,
            bootstrap_entry: StoredEntry::from(&head.bootstrap_entry),
            lineage: head.lineage,
        }
    }

    /// Decodes the body of a header that 1.0.0-rc.1 wrote. The rest of such a file has the current layout.
    fn from_format_1(body: &[u8]) -> Result<Self, CodecError> {
        let (group, position, log_time, last_revision, configuration, configuration_index, bootstrap_entry, lineage) =
            codec::decode(body)?;
        let configuration = format_1::Configuration::convert(configuration, &[]);
        Ok(Self {
            group,
            position,
            log_time,
            last_revision,
            configuration,
            configuration_index,
            bootstrap_entry,
            lineage,
        })
    }

    /// Builds the snapshot metadata from this header, the file's length and CRC, and the end offset of its hashes.
    pub(crate) fn meta(&self, file_bytes: u64, file_crc: u32, hashes_end: u64) -> SnapshotMeta {
        SnapshotMeta {
            position: self.position,
            log_time: self.log_time,
            last_revision: self.last_revision,
            configuration: Box::new(self.configuration.clone()),
            configuration_index: self.configuration_index,
            file_bytes,
            file_crc,
            hashes_end,
        }
    }

    /// The inverse of [`FileHead::new`]. Returns `None` if the bootstrap entry is corrupt.
    pub(crate) fn describe(&self) -> Option<SnapshotHead> {
        let Self { position, log_time, last_revision, configuration_index, lineage, .. } = *self;
        let (configuration, bootstrap_entry) = (self.configuration.clone(), self.bootstrap_entry()?);
        Some(SnapshotHead {
            position,
            log_time,
            last_revision,
            configuration,
            configuration_index,
            bootstrap_entry,
            lineage,
        })
    }

    /// Returns the bootstrap entry, or `None` if it is corrupt.
    pub(crate) fn bootstrap_entry(&self) -> Option<Entry> {
        self.bootstrap_entry.entry()
    }
}

/// Encodes the header in the format that the group used at the snapshot's last entry.
pub(crate) fn encode_header(head: &FileHead) -> Bytes {
    let format = head.configuration.versions.format;
    let mut body = codec::encode(head);
    if format >= Format::TRIAL {
        codec::encode_into(&head.position.index, &mut body);
    }
    with_file_header(MAGIC, format.0.into(), &body)
}

/// Encodes section data as blocks.
pub(crate) fn encode_blocks(section: SnapshotSection, data: &[u8]) -> Bytes {
    encode_blocks_of(MAX_BLOCK_BYTES, section, data)
}

/// Like [`encode_blocks`], but with a custom maximum block size.
pub(crate) fn encode_blocks_of(block_bytes: usize, section: SnapshotSection, data: &[u8]) -> Bytes {
    let blocks = data.len().div_ceil(block_bytes);
    let mut bytes = Vec::with_capacity(data.len() + blocks * BLOCK_HEADER_BYTES);
    for block in data.chunks(block_bytes) {
        let start = bytes.len();
        bytes.extend_from_slice(&(section as u32).to_le_bytes());
        bytes.extend_from_slice(&(block.len() as u32).to_le_bytes());
        let crc = crc32c::crc32c_append(crc32c::crc32c(&bytes[start..]), block);
        bytes.extend_from_slice(&crc.to_le_bytes());
        bytes.extend_from_slice(block);
    }
    bytes.into()
}

/// Encodes the footer for a file with `data_bytes` bytes of application state.
pub(crate) fn encode_footer(data_bytes: u64) -> Bytes {
    let mut bytes = vec![0; FOOTER_BYTES];
    bytes[8..16].copy_from_slice(&data_bytes.to_le_bytes());
    bytes[16..24].copy_from_slice(b"raftsend");
    let crc = crc32c::crc32c(&bytes[8..]);
    bytes[4..8].copy_from_slice(&crc.to_le_bytes());
    bytes.into()
}

/// Incrementally parses a snapshot file, accepting chunks of any size, and returns the data of its sections. Verifies
/// the header, every block and the footer. The caller performs the I/O.
#[derive(Debug)]
pub struct SnapshotReader {
    group: GroupId,
    head: Option<FileHead>,
    /// Buffered input that does not yet form a complete header, block or footer.
    rest: BytesMut,
    /// The section of the last block.
    section: SnapshotSection,
    data_bytes: u64,
    /// The total number of bytes pushed.
    pushed_bytes: u64,
    /// Tracks the application's files once their listing has been read.
    files: Option<Expected>,
    hashes_end: u64,
    is_complete: bool,
}

impl SnapshotReader {
    /// Creates a reader positioned at the start of a snapshot of this group.
    pub fn new(group: GroupId) -> Self {
        Self {
            group,
            head: None,
            rest: BytesMut::new(),
            section: SnapshotSection::Sessions,
            data_bytes: 0,
            pushed_bytes: 0,
            files: None,
            hashes_end: 0,
            is_complete: false,
        }
    }

    /// Consumes the next chunk of the file and returns the blocks that it completes, without their headers.
    ///
    /// # Errors
    /// Fails if the snapshot is corrupt or cannot be decoded. Blocks returned by earlier calls were intact, but the
    /// snapshot as a whole is unusable.
    pub fn push(&mut self, bytes: Bytes) -> Result<Vec<(SnapshotSection, Bytes)>, SnapshotError> {
        self.rest.extend_from_slice(&bytes);
        self.pushed_bytes += bytes.len() as u64;
        let mut blocks = Vec::new();
        if self.head.is_none() && !self.read_header()? {
            return Ok(blocks);
        }

        while !self.is_complete {
            let Some(kind) = self.rest.get(..4).map(|bytes| u32_at(bytes, 0)) else { break };
            if kind == 0 {
                if self.rest.len() >= FOOTER_BYTES {
                    self.read_footer()?;
                }
                break;
            }

            let Some(length) = self.rest.get(..8).map(|bytes| u32_at(bytes, 4) as usize) else { break };
            if length == 0 || length > MAX_BLOCK_BYTES {
                return Err(self.damaged("a block is empty or too large"));
            }
            if self.rest.len() < BLOCK_HEADER_BYTES + length {
                break;
            }

            let mut block = self.rest.split_to(BLOCK_HEADER_BYTES + length).freeze();
            let (head, crc) = (crc32c::crc32c(&block[..8]), u32_at(&block, 8));
            block = block.slice(BLOCK_HEADER_BYTES..);
            if crc32c::crc32c_append(head, &block) != crc {
                return Err(self.damaged("block checksum mismatch"));
            }

            let section = match kind {
                1 => SnapshotSection::Sessions,
                2 => SnapshotSection::Host,
                3 => SnapshotSection::Listing,
                4 => SnapshotSection::Hashes,
                5 => SnapshotSection::Contents,
                _ => return Err(self.undecodable("a block belongs to an unknown section")),
            };
            if section < std::mem::replace(&mut self.section, section) {
                return Err(self.damaged("its sections are out of order"));
            }
            self.record_block(section, &block)?;
            blocks.push((section, block));
        }

        if self.is_complete && !self.rest.is_empty() {
            return Err(self.damaged("unexpected data after the footer"));
        }
        Ok(blocks)
    }

    /// Checks that the file is complete. Call this after pushing the last chunk.
    ///
    /// # Errors
    /// The footer is missing.
    pub fn finish(&self) -> Result<(), SnapshotError> {
        if self.is_complete { Ok(()) } else { Err(self.damaged("the file ends before its footer")) }
    }

    /// The content of the header; `None` before it is complete.
    pub(in crate::storage) fn head(&self) -> Option<&FileHead> {
        self.head.as_ref()
    }

    /// Returns the metadata for a file with this length and CRC, or `None` until the header has been read.
    pub(in crate::storage) fn meta(&self, file_bytes: u64, file_crc: u32) -> Option<SnapshotMeta> {
        Some(self.head()?.meta(file_bytes, file_crc, self.hashes_end))
    }

    /// Returns the application's files, or `None` if there are none or the listing has not been read yet.
    pub(in crate::storage) fn listing(&self) -> Option<&Listing> {
        self.files.as_ref().map(|files| &files.listing)
    }

    /// Records an intact block and checks that it is consistent with the preceding blocks.
    fn record_block(&mut self, section: SnapshotSection, block: &[u8]) -> Result<(), SnapshotError> {
        match section {
            SnapshotSection::Sessions => {}
            SnapshotSection::Host => self.data_bytes += block.len() as u64,
            SnapshotSection::Listing if self.files.is_none() => {
                self.files = Some(Expected::new(Listing::decode(block).map_err(|what| self.undecodable(what))?));
            }
            _ if self.files.as_mut().is_some_and(|files| files.take(section, block.len())) => {}
            _ => return Err(self.damaged("a block does not match the file list")),
        }
        if matches!(section, SnapshotSection::Listing | SnapshotSection::Hashes) {
            self.hashes_end = self.pushed_bytes - self.rest.len() as u64;
        }
        Ok(())
    }

    fn read_header(&mut self) -> Result<bool, SnapshotError> {
        if self.rest.len() < FILE_HEADER_BYTES {
            return Ok(false);
        }
        if self.rest[..8] != MAGIC {
            return Err(self.damaged("this is not a snapshot file"));
        }

        let body_bytes = u64_at(&self.rest, 16);
        if body_bytes > MAX_BODY_BYTES {
            return Err(self.damaged("its header is too large"));
        }
        if self.rest.len() < FILE_HEADER_BYTES + body_bytes as usize {
            return Ok(false);
        }

        let header = self.rest.split_to(FILE_HEADER_BYTES + body_bytes as usize);
        if !is_sealed(&header) {
            return Err(self.damaged("header checksum mismatch"));
        }

        let (format, body) = (u32_at(&header, 8), &header[FILE_HEADER_BYTES..]);
        let unknown = || self.undecodable(unknown_version(format, Format::NEWEST.0.into()));
        let head: FileHead = match u16::try_from(format).map(Format) {
            Ok(format_1::FORMAT) => FileHead::from_format_1(body).map_err(|error| self.undecodable(error))?,
            Ok(Format::FIRST | Format::THIRD) => codec::decode(body).map_err(|error| self.undecodable(error))?,
            Ok(Format::TRIAL) => match codec::decode::<(FileHead, Index)>(body) {
                Ok((head, index)) if index == head.position.index => head,
                _ => return Err(unknown()),
            },
            _ => return Err(unknown()),
        };

        if format.max(Format::FIRST.0.into()) != u32::from(head.configuration.versions.format.0) {
            return Err(self.undecodable("its format differs from the group's format"));
        }
        if head.group != self.group || head.bootstrap_entry().is_none() {
            return Err(self.damaged("it belongs to another group, or its bootstrap entry is corrupt"));
        }

        self.head = Some(head);
        Ok(true)
    }

    fn read_footer(&mut self) -> Result<(), SnapshotError> {
        let footer = self.rest.split_to(FOOTER_BYTES);
        let expected = encode_footer(self.data_bytes);
        if footer[..] != expected[..] {
            return Err(self.damaged("its footer is invalid"));
        }
        if self.files.as_ref().is_some_and(|files| !files.is_complete()) {
            return Err(self.damaged("some of the listed file data is missing"));
        }
        self.is_complete = true;
        Ok(())
    }

    fn damaged(&self, what: impl ToString) -> SnapshotError {
        SnapshotError::Damaged { group: self.group, what: what.to_string() }
    }

    fn undecodable(&self, what: impl ToString) -> SnapshotError {
        SnapshotError::Undecodable { group: self.group, what: what.to_string() }
    }
}
