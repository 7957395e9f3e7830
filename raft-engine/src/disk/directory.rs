//! Access to the data directory through a file descriptor.
//!
//! A path can refer to a different directory after the process changes its working directory or an operator renames a
//! parent. A server that resolved the path again could then write to another server's files without holding their lock.
//! The path is therefore resolved only once, and all files are opened, renamed and removed relative to the descriptor.
//!
//! Anyone who can write to the directory could redirect the server to other files. Only the server's user, root and the
//! directory's group may have write access, and symbolic links inside the directory are never followed. The path of the
//! directory itself may be a link.

use std::fs::{DirBuilder, File};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_proto::types::FileName;
use rustix::fs::{self, AtFlags, FileType, Mode, OFlags};
use rustix::io::{Errno, retry_on_intr};
use rustix::process::geteuid;

use crate::error::OpenError;
use crate::os::forks::Unshared;
use crate::os::system;

/// An open data directory. All access to its contents goes through this type.
pub(crate) struct Directory {
    descriptor: Unshared<File>,
    /// The path that the application passed, for error messages.
    path: PathBuf,
}

impl AsFd for Directory {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.descriptor.as_fd()
    }
}

impl Directory {
    /// Opens a directory, unless other users can write to it.
    pub(crate) fn open(path: &Path) -> Result<Arc<Self>, OpenError> {
        let opened = open_at(fs::CWD, path, OFlags::RDONLY | OFlags::DIRECTORY);
        let descriptor = opened.map_err(|error| failed("open", path, &error.into()))?;
        let status = fs::fstat(&descriptor).map_err(|error| failed("open", path, &error.into()))?;
        check_owner(status.st_uid, Mode::from_raw_mode(status.st_mode), geteuid().as_raw())
            .map_err(|reason| failed("open", path, &io::Error::other(reason)))?;
        Ok(Arc::new(Self { descriptor: Unshared::new(descriptor), path: path.into() }))
    }

    /// Opens a directory, first creating it with owner-only access if necessary. Also syncs the parent, because losing
    /// the directory entry in a power failure would lose all its contents.
    pub(crate) fn make(path: &Path) -> Result<Arc<Self>, OpenError> {
        let was_there = match DirBuilder::new().mode(0o700).create(path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => true,
            // The parent is not created, because it may be on a volume that is not mounted.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let reason = "its parent directory does not exist: mount or create the parent, or correct the path";
                return Err(failed("create", path, &io::Error::new(error.kind(), reason)));
            }
            result => result.map(|()| false).map_err(|error| failed("create", path, &error))?,
        };
        let directory = Self::open(path)?;

        // Sync even if the directory existed, because an earlier start may have been interrupted before this point.
        let parent = open_at(&*directory.descriptor, "..", OFlags::RDONLY).map_err(io::Error::from);
        match parent.and_then(|parent| parent.sync_all()) {
            // An operator created the directory inside a parent that this process cannot read.
            Err(error) if error.raw_os_error() == Some(libc::EACCES) => Ok(directory),
            // An operator mounted the directory inside a parent whose file system cannot sync directories.
            Err(error) if was_there && matches!(error.raw_os_error(), Some(libc::EINVAL | libc::ENOTSUP)) => {
                Ok(directory)
            }
            Err(error) => Err(failed("create", path, &error)),
            Ok(()) => Ok(directory),
        }
    }

    /// Returns the path that the application passed, for error messages.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the directory's current absolute path, for applications that need a path.
    pub(crate) fn current_path(&self) -> io::Result<PathBuf> {
        let own = fs::fstat(&*self.descriptor)?;
        let is_own =
            |path: &PathBuf| fs::stat(path).is_ok_and(|found| (found.st_dev, found.st_ino) == (own.st_dev, own.st_ino));
        let found = self.path.canonicalize().ok().filter(is_own);
        let found = found.or_else(|| system::path_of(&self.descriptor).ok().filter(is_own));
        found.ok_or_else(|| io::Error::other(format!("the data directory is no longer at {}", self.path.display())))
    }

    /// Opens a file for reading.
    pub(crate) fn file(&self, file: &FileName) -> io::Result<File> {
        self.file_with(file, OFlags::RDONLY)
    }

    /// Opens a file with the given flags. A newly created file is accessible only to its owner. Symbolic links are not
    /// followed, and pipes and devices are rejected without blocking or writing.
    pub(crate) fn file_with(&self, file: &FileName, flags: OFlags) -> io::Result<File> {
        let opened = match open_at(&*self.descriptor, checked(file)?, flags | OFlags::NOFOLLOW | OFlags::NONBLOCK) {
            Err(Errno::NOENT) if flags.contains(OFlags::CREATE) => {
                return Err(io::Error::new(io::ErrorKind::NotFound, "the data directory was removed"));
            }
            // FreeBSD returns `EMLINK` instead of `ELOOP`.
            Err(Errno::LOOP | Errno::MLINK) => {
                return Err(io::Error::other(
                    "it is a symbolic link, but must be a regular file in the data directory",
                ));
            }
            opened => opened?,
        };

        if !FileType::from_raw_mode(fs::fstat(&opened)?.st_mode).is_file() {
            return Err(io::Error::other("it is not a regular file"));
        }
        Ok(opened)
    }

    /// Creates or truncates a file and opens it for writing.
    pub(crate) fn create(&self, file: &FileName) -> io::Result<File> {
        self.file_with(file, OFlags::WRONLY | OFlags::CREATE | OFlags::TRUNC)
    }

    /// Renames a file, replacing any existing file with the new name.
    pub(crate) fn rename(&self, from: &FileName, to: &FileName) -> io::Result<()> {
        Ok(fs::renameat(&*self.descriptor, checked(from)?, &*self.descriptor, checked(to)?)?)
    }

    /// Creates and opens a subdirectory that only its owner can access.
    pub(crate) fn create_subdirectory(&self, name: &FileName) -> io::Result<Self> {
        fs::mkdirat(&*self.descriptor, checked(name)?, Mode::RWXU)?;
        self.subdirectory(name)?.ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Opens a subdirectory. Returns `None` if the name does not exist or refers to a file or link.
    pub(crate) fn subdirectory(&self, name: &FileName) -> io::Result<Option<Self>> {
        match open_at(&*self.descriptor, checked(name)?, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW) {
            Ok(descriptor) => Ok(Some(Self { descriptor: Unshared::new(descriptor), path: self.path.join(&name.0) })),
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::MLINK) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Removes a subdirectory with all its contents, if it exists.
    pub(crate) fn remove_subdirectory(&self, name: &FileName) -> io::Result<()> {
        if self.subdirectory(name)?.is_some() {
            std::fs::remove_dir_all(self.current_path()?.join(&name.0))?;
        }
        Ok(())
    }

    /// Moves a file to another directory on the same file system.
    pub(crate) fn move_to(&self, file: &FileName, other: &Self) -> io::Result<()> {
        Ok(fs::renameat(&*self.descriptor, checked(file)?, &*other.descriptor, checked(file)?)?)
    }

    /// Returns whether the operating system reports that a file does not exist. Any other error is inconclusive.
    pub(crate) fn is_missing(&self, file: &FileName) -> bool {
        let status = |name| fs::statat(&*self.descriptor, name, AtFlags::SYMLINK_NOFOLLOW);
        checked(file).is_ok_and(|name| matches!(status(name), Err(Errno::NOENT)))
    }

    /// Removes a file if it exists.
    pub(crate) fn remove(&self, file: &FileName) -> io::Result<()> {
        match fs::unlinkat(&*self.descriptor, checked(file)?, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Makes all directory entries durable. A plain `fsync` is not enough, because on macOS it leaves them in the
    /// drive's cache.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.descriptor.sync_all()
    }

    /// Returns the space that is available on the file system in bytes, or `None` if it does not report its size.
    pub(crate) fn free_bytes(&self) -> Option<u64> {
        let space = rustix::fs::fstatvfs(&*self.descriptor).ok().filter(|space| space.f_blocks > 0)?;
        Some(space.f_bavail.saturating_mul(space.f_frsize))
    }

    /// Returns the names of the subdirectories that start with `prefix`, sorted.
    pub(crate) fn subdirectories(&self, prefix: &str) -> io::Result<Vec<FileName>> {
        let mut names = Vec::new();
        for entry in fs::Dir::read_from(&*self.descriptor)? {
            let name = FileName(entry?.file_name().to_string_lossy().into());
            if name.0.starts_with(prefix) && matches!(self.subdirectory(&name), Ok(Some(_))) {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    /// Lists all files and their sizes, sorted by name. Subdirectories are excluded.
    pub(crate) fn list(&self) -> io::Result<Vec<(FileName, u64)>> {
        let mut files = Vec::new();
        for entry in fs::Dir::read_from(&*self.descriptor)? {
            let entry = entry?;
            let Ok(name) = entry.file_name().to_str() else { continue };
            match fs::statat(&*self.descriptor, name, AtFlags::SYMLINK_NOFOLLOW) {
                Ok(status) if FileType::from_raw_mode(status.st_mode).is_file() => {
                    files.push((FileName(name.into()), status.st_size.cast_unsigned()));
                }
                Ok(_) => (),
                // Another process removed an unrelated file. The server's files cannot disappear, because it holds the
                // lock.
                Err(Errno::NOENT) => (),
                Err(error) => return Err(error.into()),
            }
        }
        files.sort();
        Ok(files)
    }
}

fn open_at(directory: impl AsFd, path: impl rustix::path::Arg + Copy, flags: OFlags) -> Result<File, Errno> {
    retry_on_intr(|| fs::openat(&directory, path, flags | OFlags::CLOEXEC, Mode::RUSR | Mode::WUSR)).map(File::from)
}

/// Returns the file name, unless it would escape the directory. Names come from the server's own log, so that would
/// indicate a bug or corruption.
fn checked(file: &FileName) -> io::Result<&str> {
    if matches!(file.0.as_str(), "" | "." | "..") || file.0.contains('/') {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "not the name of a file in the data directory"));
    }
    Ok(&file.0)
}

/// Checks that only the server's user, root and the directory's group have write access. Container volumes are often
/// owned by root and grant access through their group.
fn check_owner(owner: u32, mode: Mode, user: u32) -> Result<(), String> {
    if owner != user && owner != 0 {
        return Err(format!(
            "it belongs to user {owner}, but this process runs as user {user}; run the process as user {owner}, or \
             transfer the directory and its files to user {user} (chown -R)"
        ));
    }
    if mode.contains(Mode::WOTH) {
        let reason = "every user can write to it; remove that permission (chmod o-w), or specify a new subdirectory, which the \
             server will create with owner-only access";
        return Err(reason.into());
    }
    Ok(())
}

fn failed(action: &'static str, path: &Path, error: &io::Error) -> OpenError {
    OpenError::Directory { action, path: path.into(), message: error.to_string() }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    const NAME: &str = "segment";

    /// Opens the test file with every combination of flags that the server uses.
    fn open_in_every_way(directory: &Directory) -> [io::Result<File>; 4] {
        let file = FileName(NAME.into());
        [OFlags::RDONLY, OFlags::WRONLY, OFlags::RDWR | OFlags::CREATE, OFlags::WRONLY | OFlags::CREATE | OFlags::TRUNC]
            .map(|flags| directory.file_with(&file, flags))
    }

    #[test]
    fn a_link_in_the_directory_is_not_followed() {
        let (root, data) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let victim = root.path().join("victim");
        symlink(&victim, data.path().join(NAME)).unwrap();
        let directory = Directory::open(data.path()).unwrap();
        for content in [None, Some("of another program")] {
            if let Some(content) = content {
                std::fs::write(&victim, content).unwrap();
            }
            for opened in open_in_every_way(&directory) {
                let error = opened.expect_err("followed a link").to_string();
                assert!(error.contains("symbolic link"), "{error}");
            }
            assert_eq!(std::fs::read_to_string(&victim).ok().as_deref(), content);
        }
    }

    #[test]
    fn the_directory_itself_may_be_a_link() {
        let (root, data) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let link = root.path().join("data");
        symlink(data.path(), &link).unwrap();
        Directory::make(&link).unwrap().create(&FileName(NAME.into())).unwrap();
        assert!(data.path().join(NAME).exists());
    }

    #[test]
    fn a_pipe_is_rejected_without_blocking() {
        let data = tempfile::tempdir().unwrap();
        let pipe = data.path().join(NAME);
        assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        let directory = Directory::open(data.path()).unwrap();
        let assert_all_rejected = || {
            for opened in open_in_every_way(&directory) {
                opened.unwrap_err();
            }
        };

        assert_all_rejected();
        let _other_end = File::options().read(true).write(true).open(&pipe).unwrap();
        assert_all_rejected();
    }

    #[test]
    fn only_the_servers_user_and_root_may_own_the_directory() {
        let mode = Mode::from_raw_mode(0o2775);
        for (owner, user, is_allowed) in [(7, 7, true), (0, 7, true), (0, 0, true), (7, 0, false), (8, 7, false)] {
            assert_eq!(check_owner(owner, mode, user).is_ok(), is_allowed, "{owner} {user}");
        }
    }

    #[test]
    fn a_world_writable_directory_is_rejected() {
        let data = tempfile::tempdir().unwrap();
        for (mode, is_allowed) in [(0o700, true), (0o775, true), (0o2770, true), (0o777, false), (0o1777, false)] {
            std::fs::set_permissions(data.path(), std::fs::Permissions::from_mode(mode)).unwrap();
            let opened = Directory::open(data.path());
            assert_eq!(opened.is_ok(), is_allowed, "{mode:o}");
            assert!(opened.err().is_none_or(|error| error.to_string().contains("chmod o-w")));
        }
    }
}
