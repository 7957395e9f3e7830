//! A group that has a bootstrap entry in the data directory, and is not running.

use super::bootstrap_entry::{BootstrapEntry, lineage_of};
use super::standing::Standing;
use crate::payload::read_recovery;
use crate::raft::configuration_in;
use crate::storage::{RecoveredGroup, Storage};
use crate::types::{Configuration, Entry, EntryKind, FIRST_INDEX, Index, Lineage, Mark, Member, QuorumRecovery};

/// A stored group. It exists even if this release cannot decode its entries, so that every report lists it.
#[derive(Debug)]
pub(crate) struct StoredGroup {
    /// The group as storage found it.
    pub(crate) log: RecoveredGroup,
    pub(crate) bootstrap_entry: Entry,
    /// The payloads of the engine's own entries, or why they cannot be decoded.
    pub(crate) decoded: Result<Decoded, String>,
    /// The lineage with which the group was bootstrapped.
    original_lineage: Lineage,
    /// The current lineage, or the mark that has replaced it.
    lineage: Result<Lineage, Mark>,
    standing: Standing,
}

/// The payloads of the entries that describe a group.
#[derive(Debug)]
pub(crate) struct Decoded {
    pub(crate) bootstrap: BootstrapEntry,
    /// The configurations in ascending index order, starting with that of the snapshot or the bootstrap entry.
    pub(crate) configurations: Vec<(Index, Configuration)>,
    /// The recovery entries after the snapshot, in ascending index order.
    pub(crate) recoveries: Vec<(Entry, QuorumRecovery)>,
}

impl Decoded {
    fn new(log: &RecoveredGroup, bootstrap_entry: &Entry) -> Result<Self, String> {
        let bootstrap = BootstrapEntry::read(bootstrap_entry)?;
        let mut configurations = match &log.snapshot {
            Some((meta, _)) => vec![(meta.configuration_index, (*meta.configuration).clone())],
            None => vec![(FIRST_INDEX, bootstrap.configuration().clone())],
        };

        let mut recoveries = Vec::new();
        for entry in &log.configurations {
            let undecodable = |error| format!("entry {}: {error}", entry.index);
            configurations.extend(configuration_in(entry).map_err(undecodable)?.map(|it| (entry.index, it)));
            if entry.kind == EntryKind::Recovery {
                recoveries.push((entry.clone(), read_recovery(&entry.payload).map_err(undecodable)?));
            }
        }
        Ok(Self { bootstrap, configurations, recoveries })
    }

    /// The configuration that is in effect, and the index of its entry.
    pub(crate) fn latest(&self) -> &(Index, Configuration) {
        self.configurations.last().expect("the snapshot or the bootstrap entry has a configuration")
    }
}

impl StoredGroup {
    /// Decodes a group. Returns `None` if it does not have a bootstrap entry.
    pub(crate) fn decode(storage: &Storage, log: RecoveredGroup) -> Option<Self> {
        let bootstrap_entry = log.bootstrap_entry.clone()?;
        let original_lineage = lineage_of(&bootstrap_entry);
        let (lineage, standing) = match log.mark() {
            Some(mark @ Mark::RewindUnfinished) => (Err(mark), Standing::RewindUnfinished),
            Some(mark @ Mark::Superseded) => (Err(mark), Standing::Superseded),
            // These marks apply only to a group without a bootstrap entry.
            Some(Mark::Omitted | Mark::ReportedOmitted) | None => {
                let standing = if storage.admits(log.group) { Standing::Startable } else { Standing::Copy };
                (Ok(log.lineage.unwrap_or(original_lineage)), standing)
            }
        };

        let decoded = Decoded::new(&log, &bootstrap_entry);
        Some(Self { log, bootstrap_entry, decoded, original_lineage, lineage, standing })
    }

    pub(crate) fn standing(&self) -> Standing {
        self.standing
    }

    /// The group's lineage, unless a mark has replaced it.
    pub(crate) fn lineage(&self) -> Option<Lineage> {
        self.lineage.ok()
    }

    /// The lineage or mark, as frames and recovery entries encode it.
    pub(crate) fn encoded_lineage(&self) -> Lineage {
        self.lineage.unwrap_or_else(Mark::encode)
    }

    /// The group's lineage, if it began with a recovery or a restore.
    pub(crate) fn recovered_lineage(&self) -> Option<Lineage> {
        self.lineage().filter(|lineage| *lineage != self.original_lineage)
    }

    /// Whether the latest configuration is that of a recovery or a restore.
    pub(crate) fn is_configured_by_recovery(&self) -> bool {
        self.log.configurations.last().is_some_and(|entry| entry.kind == EntryKind::Recovery)
    }

    /// Whether the group has not had a leader since it was recovered or restored.
    pub(crate) fn ends_with_recovery(&self) -> bool {
        self.is_configured_by_recovery() && self.log.configurations.last().map(Entry::position) == Some(self.log.last)
    }

    /// The members of the latest configuration. There are none if it cannot be decoded.
    pub(crate) fn members(&self) -> &[Member] {
        self.decoded.as_ref().map_or(&[], |decoded| &decoded.latest().1.members)
    }

    /// The members of all configurations in the log.
    pub(crate) fn all_members(&self) -> impl Iterator<Item = &Member> {
        let configurations = self.decoded.iter().flat_map(|decoded| &decoded.configurations);
        configurations.flat_map(|(_, configuration)| &configuration.members)
    }

    /// Records that the group was recovered or restored without this server.
    pub(crate) fn supersede(&mut self) {
        assert!(self.standing != Standing::RewindUnfinished, "a server does not open an unfinished rewind");
        (self.lineage, self.standing) = (Err(Mark::Superseded), Standing::Superseded);
    }

    /// Records that the last entry is not known until the directory is reopened. Another obstacle takes precedence.
    pub(crate) fn require_reopen(&mut self) {
        if self.standing == Standing::Startable {
            self.standing = Standing::NeedsReopen;
        }
    }
}
