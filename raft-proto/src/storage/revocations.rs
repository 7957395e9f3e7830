//! Stores each [`Revocation`] as the name of an empty file.
//!
//! Such a file cannot be torn, needs no data block on a full disk, and may be created in any order with the others. It
//! is not part of the log, so it outlasts a recovery and a quarantine.

use bytes::Bytes;

use super::work::Purpose;
use super::{Storage, StorageError};
use crate::types::{ClientName, DiskStep, DiskWork, FileName, ReadFiles, Revocation, WallTime};

fn file_name(&Revocation { name, time, is_revoked }: &Revocation) -> FileName {
    FileName(format!("{}-{}-{name}", if is_revoked { "revoked" } else { "readmitted" }, time.0))
}

fn parse(file: &FileName) -> Option<Revocation> {
    let (kind, rest) = file.0.split_once('-')?;
    let (time, name) = rest.split_once('-')?;
    let revocation =
        Revocation { name: ClientName::new(name)?, time: WallTime(time.parse().ok()?), is_revoked: kind == "revoked" };
    (file_name(&revocation) == *file).then_some(revocation)
}

impl Storage {
    /// Lists the decisions in a directory, which may include overridden ones.
    ///
    /// # Errors
    /// Fails if the directory cannot be listed.
    pub(crate) fn revocations(files: &mut dyn ReadFiles) -> Result<Vec<Revocation>, StorageError> {
        Ok(files.list()?.iter().filter_map(|(file, _)| parse(file)).collect())
    }

    /// Stores decisions, and reports [`StorageEvent::RevocationsStored`](super::StorageEvent::RevocationsStored). The
    /// `overridden` ones are removed afterward.
    pub(crate) fn store_revocations(&mut self, new: &[Revocation], overridden: Vec<Revocation>) {
        let create =
            |file: FileName| [DiskStep::Create { file: file.clone(), data: Bytes::new() }, DiskStep::Sync { file }];
        let steps = new.iter().map(file_name).flat_map(create).chain([DiskStep::SyncDirectory]).collect();
        self.work.submit(DiskWork::Job(steps), Purpose::Revocations(overridden.iter().map(file_name).collect()));
    }
}
