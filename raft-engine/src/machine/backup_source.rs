//! Reads one group from a backup file, as the first snapshot of a new group ([`StartMode::Restore`]).
//!
//! The file is read twice. The first pass verifies all of it before the group starts, so that a corrupt backup leaves
//! nothing behind. The second pass copies the state.
//!
//! [`StartMode::Restore`]: crate::StartMode::Restore

use std::collections::VecDeque;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use bytes::Bytes;
use raft_proto::apply::{Sessions, SessionsReader};
use raft_proto::endpoint::{BackupFile, BackupPart, BackupReader, BackupSource};
use raft_proto::types::{FirstState, SnapshotSection};

/// The size of each read from the file, in bytes.
const READ_BYTES: usize = 256 << 10;

type Error = Box<dyn std::error::Error>;

/// A group in a backup file that has been verified.
pub(crate) struct VerifiedBackup {
    path: PathBuf,
    /// Stays open, so that the backup can be replaced or deleted in the meantime.
    file: File,
    /// The group's snapshot, and how many snapshots begin before it.
    snapshot: (BackupFile, usize),
    pub(crate) state: FirstState,
    pub(crate) sessions: Sessions,
}

/// The progress of one pass over a backup.
#[derive(Default)]
pub(crate) struct Pass {
    reader: BackupReader,
    offset: u64,
    parts: VecDeque<BackupPart>,
    /// The number of snapshots that have begun.
    begun: usize,
}

impl Pass {
    /// Returns the next part, or `None` at the end of the file.
    fn next(&mut self, file: &File) -> Result<Option<BackupPart>, Error> {
        while self.parts.is_empty() {
            let mut piece = vec![0; READ_BYTES];
            let length = file.read_at(&mut piece, self.offset)?;
            if length == 0 {
                return Ok(None);
            }
            piece.truncate(length);
            self.offset += length as u64;
            self.parts = self.reader.push(piece.into())?.into();
        }

        let part = self.parts.pop_front();
        self.begun += usize::from(matches!(part, Some(BackupPart::Begin(..))));
        Ok(part)
    }
}

impl VerifiedBackup {
    /// Reads and verifies the entire file.
    pub(crate) fn open(source: &BackupSource) -> Result<Self, String> {
        Self::verify(source).map_err(|error| {
            format!(
                "cannot restore from {}: {error}. If the group is already running on other servers, start it without \
                 the backup",
                source.path.display()
            )
        })
    }

    fn verify(BackupSource { path, group, .. }: &BackupSource) -> Result<Self, Error> {
        let (file, mut pass) = (File::open(path)?, Pass::default());

        // If the backup has several copies of the group, all but the last one are incomplete.
        let (mut found, mut sessions, mut is_wanted) = (None, SessionsReader::default(), false);
        while let Some(part) = pass.next(&file)? {
            match part {
                BackupPart::Begin(snapshot, head) => {
                    is_wanted = snapshot.group == *group;
                    if is_wanted {
                        (found, sessions) = (Some(((snapshot, pass.begun - 1), head)), SessionsReader::default());
                    }
                }
                BackupPart::Block(SnapshotSection::Sessions, block) if is_wanted => sessions.push(&block)?,
                _ => {}
            }
        }

        let is_complete = pass.reader.finish()?.groups.iter().any(|included| included.group == *group);
        let Some((snapshot, head)) = found.filter(|_| is_complete) else {
            return Err(format!("it does not contain group {group}; `raftctl verify` lists its groups").into());
        };
        let version = head.configuration.versions.host;
        let state = FirstState::Backup { revision: head.last_revision, log_time: head.log_time, version };
        Ok(Self { path: path.clone(), file, snapshot, state, sessions: sessions.finish()? })
    }

    /// Returns the next block of the group's state, and whether it is the last. Blocks while it skips other groups.
    pub(crate) fn next_block(&self, pass: &mut Pass) -> Result<(SnapshotSection, Bytes, bool), String> {
        self.read_block(pass).map_err(|error| format!("cannot restore from {}: {error}", self.path.display()))
    }

    fn read_block(&self, pass: &mut Pass) -> Result<(SnapshotSection, Bytes, bool), Error> {
        let (expected, earlier) = self.snapshot;
        while let Some(part) = pass.next(&self.file)? {
            match part {
                _ if pass.begun <= earlier => {}
                BackupPart::Begin(snapshot, _) if snapshot == expected => {}
                BackupPart::Block(SnapshotSection::Sessions, _) => {}
                BackupPart::Block(section, block) => return Ok((section, block, false)),
                BackupPart::End => return Ok((SnapshotSection::Host, Bytes::new(), true)),
                _ => break,
            }
        }
        Err("the file has changed since the group was started: put it back, and restart the group".into())
    }
}
