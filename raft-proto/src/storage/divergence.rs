//! Remembers across restarts that a replica has diverged.
//!
//! A mark is an empty file whose name says everything, so it cannot be torn or corrupt, and needs no data block on a
//! full disk. Releases that do not know the name ignore the file.

use bytes::Bytes;

use super::Storage;
use super::format::names::{divergence_mark, divergence_mark_name};
use super::work::Purpose;
use crate::types::{DiskStep, DiskWork, FileName, GroupId, Reached};

impl Storage {
    /// The index and revision of the check result at which the group's replica diverged, if it is marked.
    pub fn divergence(&self, group: GroupId) -> Option<Reached> {
        self.divergences.get(&group).copied()
    }

    /// Marks the group's replica as diverged at a check result, or removes its mark.
    pub fn set_divergence(&mut self, group: GroupId, at: Option<Reached>) {
        if self.failure.is_some() || self.is_closed() {
            return;
        }
        let earlier = match at {
            Some(at) => self.divergences.insert(group, at),
            None => self.divergences.remove(&group),
        };

        // An existing mark is written again, in case the last attempt failed.
        if let Some(file) = at.map(|at| divergence_mark_name(group, at)) {
            let create = DiskStep::Create { file: file.clone(), data: Bytes::new() };
            let steps = vec![create, DiskStep::Sync { file }, DiskStep::SyncDirectory];
            self.work.submit(DiskWork::Job(steps), Purpose::MarkDivergence);
        }
        self.work.remove(earlier.filter(|_| earlier != at).map(|earlier| divergence_mark_name(group, earlier)));
    }

    /// Adopts the marks that recovery has found. Returns those that are obsolete.
    pub(super) fn found_divergences(&mut self, files: Vec<FileName>) -> Vec<FileName> {
        let mut marks = Vec::from_iter(files.iter().filter_map(divergence_mark));
        marks.sort_by_key(|(_, at)| at.revision);

        let mut obsolete = Vec::new();
        for (group, at) in marks {
            let has_log = self.state.groups.get(&group).is_some_and(|state| state.bootstrap_entry.is_some());
            let replaced = if has_log { self.divergences.insert(group, at) } else { Some(at) };
            obsolete.extend(replaced.map(|at| divergence_mark_name(group, at)));
        }
        obsolete
    }
}
