//! Reads the files of a data directory whose server may be running.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_proto::offline::is_retired_snapshot;
use raft_proto::types::{DiskError, FileName, ReadFiles};

use crate::disk::DirectoryFiles;

/// Follows a snapshot that the server moves into the history after it has been listed. A reader that started over
/// instead would never finish if it took longer than the interval between snapshots.
pub(super) struct LiveFiles {
    files: DirectoryFiles,
    /// The snapshots that have moved since the last listing, and their new names.
    moved: BTreeMap<FileName, FileName>,
}

impl LiveFiles {
    pub(super) fn new(files: DirectoryFiles) -> Self {
        Self { files, moved: BTreeMap::new() }
    }
}

impl ReadFiles for LiveFiles {
    fn list(&mut self) -> Result<Vec<(FileName, u64)>, DiskError> {
        self.moved.clear();
        self.files.list()
    }

    fn read(&mut self, file: &FileName, offset: u64, length: usize) -> Result<Bytes, DiskError> {
        self.files.read(self.moved.get(file).unwrap_or(file), offset, length).or_else(|error| {
            let mut names = self.files.list()?.into_iter().map(|(name, _)| name);
            let retired = names.find(|name| is_retired_snapshot(name, file)).ok_or(error)?;
            self.moved.insert(file.clone(), retired.clone());
            self.files.read(&retired, offset, length)
        })
    }

    fn expect(&mut self, files: &[FileName]) {
        self.files.expect(files);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::Directory;

    #[test]
    fn only_a_snapshot_is_followed_into_the_history() {
        let directory = tempfile::tempdir().unwrap();
        let (snapshot, segment) = ("snapshot-1-33-1-332f6ce0", "segment-0000000002");
        for name in [snapshot, segment] {
            std::fs::write(directory.path().join(format!("history-7-100-{name}")), name).unwrap();
        }

        let mut files = LiveFiles::new(DirectoryFiles::new(Directory::open(directory.path()).unwrap()));
        let mut read = |name: &str, offset| files.read(&FileName(name.into()), offset, 4).map_err(|error| error.file.0);
        assert_eq!([read(snapshot, 0), read(snapshot, 4)], [Ok("snap".into()), Ok("shot".into())]);
        for missing in [segment, "snapshot-1-34-1-332f6ce0"] {
            assert_eq!(read(missing, 0), Err(missing.into()));
        }
    }
}
