//! Opens a data directory for an offline tool, and handles the manifests of copies.

use super::refusal::RecoveryRefusal;
use crate::storage::{Owner, Recovered, Storage, StorageOptions};
use crate::stored::StoredGroup;
use crate::types::{DiskWork, FileName, Format, GroupId, ReadFiles};

/// Returns the disk operation that allows a recovered group to start on a copied directory. This is the last step of a
/// recovery if the directory is a copy. The function itself does not write anything. `seed` must be 32 fresh random
/// bytes.
///
/// # Errors
/// Fails if the manifest cannot be read.
pub fn admit_group(
    files: &mut dyn ReadFiles,
    group: GroupId,
    seed: [u8; 32],
) -> Result<Option<DiskWork>, RecoveryRefusal> {
    Storage::admit_group(files, group, seed).map_err(RecoveryRefusal::Directory)
}

/// Returns the name and content of the manifest that a copy of this directory must have, so that no group starts on the
/// copy unless it has been recovered there.
///
/// # Errors
/// Fails if no server was ever opened on the directory, or if the manifest cannot be read.
pub fn manifest_of_copy(files: &mut dyn ReadFiles) -> Result<(FileName, bytes::Bytes), RecoveryRefusal> {
    Storage::manifest_of_copy(files).map_err(RecoveryRefusal::Directory)?.ok_or(RecoveryRefusal::NoServer)
}

/// Checks that a server has been opened on this directory before. Only the manifest is read, so this is safe to call
/// while a server is running on the directory.
///
/// # Errors
/// Fails if no server was ever opened on the directory, or if the manifest cannot be read.
pub fn check_directory(files: &mut dyn ReadFiles) -> Result<(), RecoveryRefusal> {
    owner(files).map(drop)
}

pub(super) fn owner(files: &mut dyn ReadFiles) -> Result<Owner, RecoveryRefusal> {
    if let Some(owner) = Storage::owner(files).map_err(RecoveryRefusal::Directory)? {
        return Ok(owner);
    }
    Storage::check_unused(files).map_err(RecoveryRefusal::Directory)?;
    Err(RecoveryRefusal::NoServer)
}

/// Reads a directory, even one that a server would reject. Nothing is written until the storage's work is executed.
pub(super) fn open(
    files: &mut dyn ReadFiles,
    Owner { cluster, server, is_witness, segment_bytes, .. }: Owner,
    newest_format: Format,
    seed: [u8; 32],
) -> Result<(Storage, Recovered), RecoveryRefusal> {
    let options = StorageOptions {
        cluster,
        server,
        is_witness,
        newest_format,
        segment_bytes,
        first_segment_bytes: segment_bytes,
        planned_bytes: u64::MAX,
        batch_bytes: StorageOptions::DEFAULT_BATCH_BYTES,
        ignores_refusal: true,
        tail_bytes: 0,
    };
    let (mut storage, recovered) = Storage::open(options, files, seed).map_err(RecoveryRefusal::Directory)?;
    storage.freeze_history();
    Ok((storage, recovered))
}

/// Decodes the groups that have a bootstrap entry.
pub(super) fn stored_groups(storage: &Storage, directory: &mut Recovered) -> Vec<StoredGroup> {
    directory.groups.drain(..).filter_map(|group| StoredGroup::decode(storage, group)).collect()
}
