//! Converts a data directory of 1.0.0-rc.1 in place, so that the server's configuration and mounts can stay the same.
//!
//! 1. The converted files are written to [`CONVERTING_NAME`], and verified. If this fails or is interrupted,
//!    the directory is unchanged, and 1.0.0-rc.1 can still open it.
//! 2. The manifest is saved, and replaced with one that no release opens. From here on, the conversion only renames
//!    files, and another attempt continues where the last one stopped.
//! 3. The original files move to [`ORIGINAL_NAME`], and the converted ones are renamed to [`CONVERTED_NAME`].
//! 4. The converted files move into the directory. The manifest comes last.

use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use raft_proto::endpoint::{self, is_file_of_log, manifest_during_conversion};
use raft_proto::offline::RecoveryRefusal;
use raft_proto::types::{DiskError, FileName};
use rustix::fs::OFlags;

use super::offline::{OfflineError, guarded};
use crate::disk::lock::DirectoryLock;
use crate::disk::{Directory, DirectoryFiles};
use crate::error::OpenError;
use crate::os::sys::SurvivesFileLimit;

/// The subdirectory in which [`convert`] leaves the original files.
pub const ORIGINAL_NAME: &str = "original-1.0.0-rc.1";
const CONVERTING_NAME: &str = "converting-1.0.0-rc.1";
const CONVERTED_NAME: &str = "converted-1.0.0-rc.1";

/// Converts a data directory that libraft 1.0.0-rc.1 wrote. The server must not be running. Blocks until the result is
/// durable, and returns `false` if the directory did not need to be converted.
///
/// The call needs as much free disk space as the directory occupies. It moves the original files to the subdirectory
/// `original-1.0.0-rc.1`, and does not touch the application's own files.
///
/// # Errors
/// Fails if the server is running, if the directory is not a data directory or is corrupt beyond repair, or if the disk
/// fails or is full. The original data is never lost. After an error or a crash, repeat the call.
pub fn convert(path: &Path) -> Result<bool, OfflineError> {
    let _guard = SurvivesFileLimit::new();
    let directory = Directory::open(path)?;
    if !is_obsolete(&directory)? {
        return Ok(false);
    }
    let _lock = DirectoryLock::acquire(directory.clone())?;
    // Another conversion may have held the lock.
    if !is_obsolete(&directory)? {
        return Ok(false);
    }

    let (manifest, interim) = manifest_during_conversion();
    let original = read(&directory, &manifest).map_err(OpenError::system("reading the manifest"))?;
    if original != interim {
        check_no_earlier_original(&directory, &manifest)?;
        // Incomplete files would keep the disk full.
        write_converted(&directory).inspect_err(|_| drop(directory.remove_subdirectory(&name(CONVERTING_NAME))))?;
        retire_manifest(&directory, &manifest, &original, &interim)
            .map_err(OpenError::system("saving the manifest"))?;
    }

    exchange_files(&directory, &manifest).map_err(OpenError::system("moving the converted files into place"))?;
    Ok(true)
}

fn is_obsolete(directory: &Arc<Directory>) -> Result<bool, OfflineError> {
    guarded(directory.path(), || {
        match raft_proto::offline::check_directory(&mut DirectoryFiles::new(directory.clone())) {
            Err(RecoveryRefusal::Directory(error)) if error.is_obsolete() => Ok(true),
            other => other.map(|()| false),
        }
    })
}

/// Checks that the conversion does not overwrite the original files of an earlier one, which an operator has undone.
fn check_no_earlier_original(directory: &Directory, manifest: &FileName) -> Result<(), OpenError> {
    let failed = OpenError::system("looking for an earlier conversion");
    let Some(earlier) = directory.subdirectory(&name(ORIGINAL_NAME)).map_err(&failed)? else { return Ok(()) };
    if log_files(&earlier, manifest).map_err(&failed)?.is_empty() {
        return Ok(());
    }

    let message = format!(
        "{} is left from an earlier conversion. Nothing was changed. Move it elsewhere, and convert the directory again",
        earlier.path().display()
    );
    Err(OpenError::Refused { message })
}

/// Performs step 1.
fn write_converted(directory: &Arc<Directory>) -> Result<(), OfflineError> {
    let failed = OpenError::system("writing the converted files");
    directory.remove_subdirectory(&name(CONVERTING_NAME)).map_err(&failed)?;
    directory.remove_subdirectory(&name(CONVERTED_NAME)).map_err(&failed)?;
    let output = Arc::new(directory.create_subdirectory(&name(CONVERTING_NAME)).map_err(&failed)?);

    let mut write = |file: &FileName, offset, bytes: &[u8]| {
        let opened = output.file_with(file, OFlags::WRONLY | OFlags::CREATE);
        let written = opened.and_then(|opened| opened.write_all_at(bytes, offset));
        written.map_err(|error| DiskError { action: "convert", file: file.clone(), message: error.to_string() })
    };
    let mut files = DirectoryFiles::new(directory.clone());
    let snapshots = guarded(directory.path(), || {
        endpoint::convert_log(&mut files, &mut write).map_err(RecoveryRefusal::Directory)
    })?;

    for file in &snapshots {
        io::copy(&mut directory.file(file).map_err(&failed)?, &mut output.create(file).map_err(&failed)?)
            .map_err(&failed)?;
    }
    for (file, _) in output.list().map_err(&failed)? {
        output.file(&file).and_then(|opened| opened.sync_all()).map_err(&failed)?;
    }
    output.sync().map_err(&failed)?;

    guarded(directory.path(), || raft_proto::offline::inspect(&mut DirectoryFiles::new(output))).map(drop)
}

/// Performs step 2.
fn retire_manifest(directory: &Directory, manifest: &FileName, original: &[u8], interim: &[u8]) -> io::Result<()> {
    directory.remove_subdirectory(&name(ORIGINAL_NAME))?;
    let saved = directory.create_subdirectory(&name(ORIGINAL_NAME))?;
    write(&saved, manifest, original)?;
    saved.sync()?;

    let temporary = name("manifest.converting");
    write(directory, &temporary, interim)?;
    directory.sync()?;
    directory.rename(&temporary, manifest)?;
    directory.sync()
}

/// Performs steps 3 and 4, or what is left of them.
fn exchange_files(directory: &Directory, manifest: &FileName) -> io::Result<()> {
    let open = |subdirectory: &str| {
        directory.subdirectory(&name(subdirectory))?.ok_or_else(|| {
            io::Error::other(format!(
                "the subdirectory {subdirectory} has been removed. Move the files in {ORIGINAL_NAME} back into the \
                 data directory, and convert it again"
            ))
        })
    };

    if directory.subdirectory(&name(CONVERTING_NAME))?.is_some() {
        move_files(directory, &open(ORIGINAL_NAME)?, &log_files(directory, manifest)?)?;
        directory.rename(&name(CONVERTING_NAME), &name(CONVERTED_NAME))?;
        directory.sync()?;
    }

    let converted = open(CONVERTED_NAME)?;
    move_files(&converted, directory, &log_files(&converted, manifest)?)?;
    move_files(&converted, directory, std::slice::from_ref(manifest))?;
    directory.remove_subdirectory(&name(CONVERTED_NAME))
}

/// Lists the files of the log, except for the manifest.
fn log_files(directory: &Directory, manifest: &FileName) -> io::Result<Vec<FileName>> {
    let files = directory.list()?.into_iter().map(|(file, _)| file);
    Ok(files.filter(|file| is_file_of_log(file) && file != manifest).collect())
}

fn move_files(from: &Directory, to: &Directory, files: &[FileName]) -> io::Result<()> {
    files.iter().try_for_each(|file| from.move_to(file, to))?;
    to.sync()?;
    from.sync()
}

fn read(directory: &Directory, file: &FileName) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    directory.file(file)?.read_to_end(&mut bytes).map(|_| bytes)
}

fn write(directory: &Directory, file: &FileName, bytes: &[u8]) -> io::Result<()> {
    let mut created = directory.create(file)?;
    created.write_all(bytes)?;
    created.sync_all()
}

fn name(text: &str) -> FileName {
    FileName(text.into())
}
