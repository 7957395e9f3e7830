//! Records appended by the endpoint, which are queued until they are included in a write (`batches.rs`).

use crate::storage::format::record::{Control, StoredEntry};
use crate::storage::read::locations::Location;
use crate::storage::{Record, RecordNumber, Storage};
use crate::types::{Entry, Format, GroupId, Index};

/// A record that has not been included in a write yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Pending {
    Entry {
        group: GroupId,
        entry: Entry,
    },
    /// A [`Control::Commit`], which accompanies most entries.
    Commit {
        group: GroupId,
        index: Index,
    },
    /// Boxed because some control records are large and most queue elements are entries.
    Control(Box<Control>),
    /// A copy of a live entry that is currently stored at `from`.
    Moved {
        group: GroupId,
        entry: Entry,
        from: Location,
    },
}

impl Pending {
    /// The record's size in a batch, in bytes. For a control record, this is an estimate.
    pub(crate) fn cost_bytes(&self) -> usize {
        match self {
            Self::Entry { entry, .. } | Self::Moved { entry, .. } => entry.cost_bytes(),
            Self::Control(control) if matches!(**control, Control::Snapshot { .. }) => 1024,
            Self::Control(_) | Self::Commit { .. } => 64,
        }
    }

    /// The entry of the record, and whether it is a moved copy. `None` for a control record.
    pub(crate) fn row(&self) -> Option<(GroupId, &Entry, bool)> {
        match self {
            Self::Entry { group, entry } => Some((*group, entry, false)),
            Self::Moved { group, entry, .. } => Some((*group, entry, true)),
            Self::Control(_) | Self::Commit { .. } => None,
        }
    }
}

impl Storage {
    /// Queues a record after all earlier ones and returns its number. Entries are numbered consecutively, and the last
    /// entry's number is returned.
    ///
    /// # Panics
    /// Panics if the record is inconsistent with the group's log. That is a bug in the caller, and the record must not
    /// reach the disk.
    pub fn append(&mut self, record: Record) -> RecordNumber {
        let control = match record {
            Record::Entries { group, entries } => return self.append_entries(group, entries),
            Record::HardState { group, state } => Control::HardState { group, state },
            Record::Truncate { group, from } => Control::Truncate { group, from },
            Record::Commit { group, index } => {
                self.last_record.0 += 1;
                self.push_pending(Pending::Commit { group, index });
                return self.last_record;
            }
            Record::Lineage { group, lineage } => Control::Lineage { group, lineage },
            Record::Snapshot { group, meta, bootstrap_entry, lineage } => {
                Control::Snapshot { group, meta, bootstrap_entry: StoredEntry::from(&bootstrap_entry), lineage }
            }
            Record::PeerIncarnation { identity, incarnation } => Control::PeerIncarnation { identity, incarnation },
            Record::Tombstone { group, lineage } => Control::Tombstone { group, lineage },
            Record::Abandon { group } => Control::Abandon { group },
            Record::Rewind { group } => Control::Rewind { group },
            Record::Floor { group, floor } => Control::Floor { group, floor },
            Record::Discard { group, floor } => Control::Discard { group, floor },
            Record::RestartHistory { group, index } => {
                self.restart_history(group, index);
                Control::RestartHistory { group, index }
            }
        };
        self.append_control(control)
    }

    pub(in crate::storage) fn append_control(&mut self, control: Control) -> RecordNumber {
        self.last_record.0 += 1;
        let number = self.last_record;
        if matches!(control, Control::Floor { .. } | Control::Discard { .. }) {
            self.allow_format(Format::THIRD);
        }

        let fits = match &control {
            Control::Truncate { group, from } => {
                self.forget_reads(*group, *from);
                self.groups.get_or_default(*group).truncate(*from)
            }
            Control::Snapshot { group, meta, .. } => {
                let kept = self.groups.get_or_default(*group).mark(meta.position, number);
                if kept == Ok(false) {
                    self.forget_reads(*group, 0);
                }
                kept.map(drop)
            }
            Control::Tombstone { group, lineage } => {
                self.forget_reads(*group, 0);
                self.deleting.insert(*group, Some(*lineage));
                Ok(())
            }
            Control::Abandon { group } | Control::Discard { group, .. } => {
                self.forget_reads(*group, 0);
                self.deleting.insert(*group, None);
                Ok(())
            }
            Control::Rewind { group } => {
                self.forget_reads(*group, 0);
                self.groups.get_or_default(*group).rewind();
                Ok(())
            }
            _ => Ok(()),
        };
        if let Err(what) = fits {
            panic!("the record is inconsistent with the log: {what}");
        }

        self.push_pending(Pending::Control(Box::new(control)));
        number
    }

    fn append_entries(&mut self, group: GroupId, entries: Vec<Entry>) -> RecordNumber {
        assert!(!entries.is_empty(), "group {group} appended an empty list of entries");
        self.last_record.0 += entries.len() as u64;
        let log = self.groups.get_or_default(group);
        if let Err(what) = log.append(&entries, self.last_record) {
            panic!("the entries are inconsistent with the log of group {group}: {what}");
        }
        self.allow_format(entries.iter().map(Entry::first_format).max().unwrap_or_default());
        for entry in entries {
            self.appended_bytes += (crate::storage::format::batch::ROW_BYTES + entry.payload.len()) as u64;
            self.push_pending(Pending::Entry { group, entry });
        }
        self.last_record
    }

    pub(in crate::storage) fn push_pending(&mut self, pending: Pending) {
        self.pending_bytes += pending.cost_bytes();
        self.pending.push_back(pending);
    }

    /// Changes [`StorageOptions::planned_bytes`](crate::storage::StorageOptions::planned_bytes).
    pub fn set_planned_bytes(&mut self, bytes: u64) {
        self.options.planned_bytes = bytes;
    }

    /// The estimated size in bytes of the records that have not been included in a write yet.
    pub fn pending_bytes(&self) -> usize {
        self.pending_bytes
    }
}
