//! The state produced by applying the log's records. It excludes payloads, except for the few entries that must outlive
//! the log.
//!
//! The writer applies each record when it adds the record to a write, and recovery applies the same records in the same
//! order. A checkpoint is an encoding of this state, so recovery can compare it with the result of replaying the
//! preceding segments.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::outline::LogOutline;
use super::record::{Control, StoredEntry};
use crate::codec;
use crate::payload::read_recovery;
use crate::types::{
    Configuration, Entry, EntryKind, FIRST_INDEX, Floor, GroupId, HardState, Identity, Incarnation, Index, Lineage,
    SnapshotMeta, Term,
};

/// The number of incarnations kept in the directory's history. If a peer reports an older incarnation, its absence from
/// the history proves nothing (docs/internals/architecture.md).
pub(crate) const KEPT_INCARNATIONS: usize = 1024;

/// The state of the whole log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct State {
    pub(crate) server: ServerState,
    pub(crate) groups: BTreeMap<GroupId, GroupState>,
}

/// State that belongs to the server rather than to a group.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ServerState {
    /// The latest incarnations, oldest first.
    pub(crate) incarnations: Vec<Incarnation>,
    /// The latest confirmed incarnation of each peer.
    pub(crate) peers: BTreeMap<Identity, Incarnation>,
}

/// The state of one group.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct GroupState {
    pub(crate) hard_state: HardState,
    pub(crate) bootstrap_entry: Option<StoredEntry>,
    pub(crate) lineage: Option<Lineage>,
    pub(crate) snapshot: Option<SnapshotMeta>,
    pub(crate) outline: LogOutline,
    /// The highest commit hint.
    pub(crate) commit: Index,
    /// The configuration entries after the snapshot, in ascending order.
    pub(crate) configurations: Vec<StoredEntry>,
    /// The longest lease of any configuration that was ever in the log, truncated or not, in nanoseconds. A promise
    /// under that lease may still bind the server when it starts.
    pub(crate) max_lease: u64,
    /// Set if the server has left the group before. It is encoded after the other fields, and omitted if it is not set.
    #[serde(skip)]
    pub(crate) floor: Option<Floor>,
}

/// The effect of a control record on its group's log. The entry locations ([`crate::storage::read::locations`]) must be
/// updated to match.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LogChange {
    /// The log is unchanged.
    None,
    /// The entries at and after this index were removed.
    Truncated { group: GroupId, from: Index },
    /// A snapshot includes the entries through this index. Later entries are retained.
    Marked { group: GroupId, through: Index },
    /// A snapshot or a rewind removed the whole log.
    Replaced { group: GroupId },
    /// The group's log and snapshots were discarded. `lineage` is set if a tombstone replaced them.
    Deleted { group: GroupId, lineage: Option<Lineage> },
}

impl State {
    /// Applies a record that is not an entry.
    ///
    /// # Errors
    /// Fails if the record is inconsistent with the log.
    pub(crate) fn apply(&mut self, control: &Control) -> Result<LogChange, String> {
        match control {
            Control::Incarnation(incarnation) => {
                let last = self.server.incarnations.last().map_or(0, |last| last.number);
                if incarnation.number <= last {
                    return Err(format!("incarnation {} cannot follow incarnation {last}", incarnation.number));
                }
                self.server.incarnations.push(*incarnation);
                let excess = self.server.incarnations.len().saturating_sub(KEPT_INCARNATIONS);
                self.server.incarnations.drain(..excess);
            }
            Control::PeerIncarnation { identity, incarnation } => {
                self.server.peers.insert(*identity, *incarnation);
            }
            Control::HardState { group, state } => self.group(*group).hard_state = *state,
            Control::Truncate { group, from } => {
                let state = self.group(*group);
                state.outline.truncate(*from)?;
                state.configurations.retain(|entry| entry.index < *from);
                // Only quorum recovery removes committed entries, and their replacements are not committed yet.
                state.commit = state.commit.min(*from - 1);
                return Ok(LogChange::Truncated { group: *group, from: *from });
            }
            Control::Commit { group, index } => {
                let state = self.group(*group);
                state.commit = state.commit.max(*index);
            }
            Control::Lineage { group, lineage } => self.group(*group).lineage = Some(*lineage),
            Control::Tombstone { group, lineage } => {
                self.groups.remove(group);
                return Ok(LogChange::Deleted { group: *group, lineage: Some(*lineage) });
            }
            Control::Floor { group, floor } => self.group(*group).floor = Some(*floor),
            Control::Discard { group, floor } => {
                self.group(*group).floor = Some(*floor);
                return self.apply(&Control::Abandon { group: *group });
            }
            Control::Abandon { group } => {
                let state = self.group(*group);
                *state = GroupState { hard_state: state.hard_state, floor: state.floor, ..GroupState::default() };
                return Ok(LogChange::Deleted { group: *group, lineage: None });
            }
            Control::Rewind { group } => {
                let state = self.group(*group);
                (state.snapshot, state.outline, state.commit, state.configurations) = Default::default();
                return Ok(LogChange::Replaced { group: *group });
            }
            Control::RestartHistory { .. } => {}
            Control::Snapshot { group, meta, bootstrap_entry, lineage } => {
                let state = self.group(*group);
                let keeps = state.outline.mark(meta.position)?;
                state.note_lease(&meta.configuration);
                state.configurations.retain(|entry| keeps && entry.index > meta.position.index);
                state.commit = state.commit.max(meta.position.index);
                state.snapshot = Some(meta.clone());
                state.bootstrap_entry = Some(bootstrap_entry.clone());
                state.lineage = Some(*lineage);

                return Ok(if keeps {
                    LogChange::Marked { group: *group, through: meta.position.index }
                } else {
                    LogChange::Replaced { group: *group }
                });
            }
        }
        Ok(LogChange::None)
    }

    /// The state of a group. Adds the group if it has no record yet.
    pub(crate) fn group(&mut self, group: GroupId) -> &mut GroupState {
        self.groups.entry(group).or_default()
    }

    /// The frames of a checkpoint: the state of the server, then that of each group.
    pub(crate) fn frames(&self) -> Vec<Vec<u8>> {
        let groups = self.groups.iter().map(|(group, state)| match state.floor {
            Some(floor) => codec::encode(&(*group, state, floor)),
            None => codec::encode(&(*group, state)),
        });
        std::iter::once(codec::encode(&self.server)).chain(groups).collect()
    }

    /// Reads the frames of a checkpoint.
    ///
    /// # Errors
    /// Fails if the frames are missing or cannot be decoded.
    pub(crate) fn from_frames<'a>(mut frames: impl Iterator<Item = &'a [u8]>) -> Result<Self, String> {
        let server = frames.next().ok_or("the checkpoint is empty")?;
        let server = codec::decode_own(server).map_err(|error| error.to_string())?;
        let with_floor = |frame, error: codec::CodecError| match codec::decode_own(frame) {
            Ok((group, state, floor)) => Ok((group, GroupState { floor: Some(floor), ..state })),
            Err(_) => Err(error.to_string()),
        };
        let groups = frames.map(|frame| codec::decode_own(frame).or_else(|error| with_floor(frame, error)));
        Ok(Self { server, groups: groups.collect::<Result<_, _>>()? })
    }
}

/// Whether the state retains this entry's payload, which it does for entries that define the group's membership.
pub(crate) fn keeps_payload(index: Index, kind: EntryKind) -> bool {
    index == FIRST_INDEX || matches!(kind, EntryKind::Configuration | EntryKind::Upgrade | EntryKind::Recovery)
}

impl GroupState {
    /// The highest index that the log shows to be committed.
    pub(crate) fn known_commit(&self) -> Index {
        self.commit.max(self.outline.snapshot().index).min(self.outline.last())
    }

    fn note_lease(&mut self, configuration: &Configuration) {
        let lease = u64::try_from(configuration.settings.lease.as_nanos()).unwrap_or(u64::MAX);
        self.max_lease = self.max_lease.max(lease);
    }

    /// Applies an entry that continues the log. Calls `entry` only if the state keeps the whole entry.
    ///
    /// # Errors
    /// Fails if the entry is inconsistent with the log.
    pub(crate) fn apply_entry(
        &mut self,
        index: Index,
        term: Term,
        kind: EntryKind,
        entry: impl FnOnce() -> Entry,
    ) -> Result<(), String> {
        self.outline.push(index, term)?;
        if index == FIRST_INDEX {
            self.bootstrap_entry = Some(StoredEntry::from(&entry()));
        } else if keeps_payload(index, kind) {
            let entry = entry();
            let configuration = match kind {
                EntryKind::Recovery => read_recovery(&entry.payload).map(|recovery| recovery.configuration),
                _ => codec::decode(&entry.payload),
            };
            self.note_lease(&configuration.map_err(|error| format!("configuration {index}: {error}"))?);
            self.configurations.push(StoredEntry::from(&entry));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_of_any_length_can_be_read() {
        let incarnation = Incarnation { number: 1, nonce: 2, mac: [3; 16] };
        let peer = |number: u32| (Identity(std::array::from_fn(|at| number.to_le_bytes()[at % 4])), incarnation);
        let server = ServerState { incarnations: vec![incarnation], peers: (0..400_000).map(peer).collect() };
        let state = State { server, groups: BTreeMap::new() };
        let frames = state.frames();
        assert!(frames[0].len() > codec::MAX_ENCODED_BYTES);
        assert_eq!(State::from_frames(frames.iter().map(Vec::as_slice)), Ok(state));
    }
}
