//! Empty files that mark the groups whose timers an operator has paused on this server.

use super::Storage;
use super::format::names::{paused_timers_mark, paused_timers_mark_name};
use super::work::Purpose;
use crate::types::{DiskError, DiskStep, DiskWork, GroupId, ReadFiles};

impl Storage {
    /// The groups that are marked in a directory.
    ///
    /// # Errors
    /// Fails if the directory cannot be listed.
    pub(crate) fn paused_timers(files: &mut dyn ReadFiles) -> Result<Vec<GroupId>, DiskError> {
        Ok(files.list()?.iter().filter_map(|(file, _)| paused_timers_mark(file)).collect())
    }

    /// The work that durably marks a group.
    pub(crate) fn pausing_timers(group: GroupId) -> DiskWork {
        let file = paused_timers_mark_name(group);
        let create = DiskStep::Create { file: file.clone(), data: bytes::Bytes::new() };
        DiskWork::Job(vec![create, DiskStep::Sync { file }, DiskStep::SyncDirectory])
    }

    /// Changes the marks from the groups in `before` to those in `after`.
    pub(crate) fn change_paused_timers(&mut self, before: &[GroupId], after: &[GroupId]) {
        for &group in after.iter().filter(|group| !before.contains(group)) {
            self.work.submit(Self::pausing_timers(group), Purpose::CleanUp);
        }
        self.work.remove(before.iter().copied().filter(|group| !after.contains(group)).map(paused_timers_mark_name));
    }
}
