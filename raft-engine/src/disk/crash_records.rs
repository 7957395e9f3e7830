//! The file in which each group records the commands that it is evaluating, in case one of them crashes the process
//! (`raft-proto/src/apply/suspects.rs`).
//!
//! The page cache outlives a process, so the file is never synced. It is not part of the stored data: losing it only
//! allows further crashes, so errors are ignored.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;
use raft_proto::apply::Suspects;
use raft_proto::codec;
use raft_proto::types::{FileName, GroupId};
use rustix::fs::OFlags;

use super::Directory;
use crate::os::sync::{Mutex, lock};

const NAME: &str = "evaluating";

/// The file holds the length of the encoded records, and then the records. Older contents may follow them.
type Records = BTreeMap<GroupId, Bytes>;

/// The crash records of a server's groups.
pub(crate) struct CrashRecords {
    directory: Arc<Directory>,
    /// The records that are not empty, and the file once it has been needed.
    state: Mutex<(Records, Option<File>)>,
}

impl CrashRecords {
    /// Reads what earlier processes have left.
    pub(crate) fn open(directory: Arc<Directory>) -> Self {
        let records = read(&directory).unwrap_or_default();
        Self { directory, state: Mutex::new((records, None)) }
    }

    /// Returns the groups whose ticks have crashed the process too often, and forgets those crashes.
    pub(crate) fn take_crashing_timers(&self) -> Vec<GroupId> {
        let mut groups = Vec::new();
        let records = lock(&self.state).0.clone();
        for (group, record) in records {
            let mut suspects = Suspects::read(&record);
            if suspects.take_crashing_tick() {
                self.set(group, suspects.record());
                groups.push(group);
            }
        }
        groups
    }

    pub(crate) fn suspects(&self, group: GroupId) -> Suspects {
        lock(&self.state).0.get(&group).map_or_else(Suspects::default, |record| Suspects::read(record))
    }

    /// Replaces a group's record.
    pub(crate) fn set(&self, group: GroupId, record: Vec<u8>) {
        let (records, file) = &mut *lock(&self.state);
        if !record.is_empty() {
            records.insert(group, record.into());
        } else if records.remove(&group).is_none() {
            return;
        }

        if file.is_none() {
            *file = self.directory.file_with(&FileName(NAME.into()), OFlags::WRONLY | OFlags::CREATE).ok();
        }
        if let Some(file) = file {
            let encoded = codec::encode(records);
            let _ = file.write_all_at(&[&(encoded.len() as u64).to_le_bytes()[..], &encoded].concat(), 0);
        }
    }
}

fn read(directory: &Directory) -> Option<Records> {
    let (mut file, mut length, mut encoded) = (directory.file(&FileName(NAME.into())).ok()?, [0; 8], Vec::new());
    file.read_exact(&mut length).ok()?;
    file.take(u64::from_le_bytes(length)).read_to_end(&mut encoded).ok()?;
    codec::decode(&encoded).ok()
}
