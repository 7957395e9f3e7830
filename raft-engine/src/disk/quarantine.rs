//! Lets a named server restart after corruption that it cannot repair. The server moves its files into the `damaged`
//! subdirectory and starts empty, and the group admits it as a replacement for its former identity. To the group, this
//! looks like a lost volume.
//!
//! Nothing is deleted, because an operator may need these files if the majority is also lost. For the same reason, the
//! server does not bootstrap new groups while the subdirectory exists. The subdirectory is never replaced: a disk that
//! corrupts data twice requires operator attention.

use std::io::{self, Read, Write};

use raft_proto::endpoint::is_file_of_log;
use raft_proto::types::FileName;

use super::Directory;
use crate::config::Config;

const QUARANTINE_NAME: &str = "damaged";

/// The subdirectory's name until all files have been moved. Without this marker, a partially moved data directory would
/// look corrupt or new.
const STAGING_NAME: &str = "damaged.new";

/// The file in the quarantine directory that describes the corruption.
const REASON: &str = "reason";

/// Returns whether the settings let a group replace this server automatically, which requires a majority without it.
pub(crate) fn is_replaceable(config: &Config) -> bool {
    config.settings.replace_after.is_some() && config.settings.initial_members.len() >= 3
}

/// Moves the log files into the quarantine directory. Returns a warning for the application.
pub(crate) fn quarantine(directory: &Directory, reason: &str) -> io::Result<Option<String>> {
    let mut file = directory.create_subdirectory(&FileName(STAGING_NAME.into()))?.create(&FileName(REASON.into()))?;
    // Ignore errors, because the disk may be full and the reason is only informational.
    let _ = file.write_all(reason.as_bytes());
    directory.sync()?;
    finish(directory)
}

/// Completes any unfinished move. Returns a warning for the application if files were quarantined, now or earlier.
pub(crate) fn finish(directory: &Directory) -> io::Result<Option<String>> {
    let [name, new_name] = [QUARANTINE_NAME, STAGING_NAME].map(|name| FileName(name.into()));
    if let Some(subdirectory) = directory.subdirectory(&new_name)? {
        for (file, _) in directory.list()?.iter().filter(|(file, _)| is_file_of_log(file)) {
            directory.move_to(file, &subdirectory)?;
        }
        subdirectory.sync()?;
        directory.sync()?;
        directory.rename(&new_name, &name)?;
        directory.sync()?;
    }
    Ok(directory.subdirectory(&name)?.as_ref().map(warning))
}

fn warning(subdirectory: &Directory) -> String {
    let mut reason = String::new();
    let _ = subdirectory.file(&FileName(REASON.into())).and_then(|file| file.take(1 << 10).read_to_string(&mut reason));
    format!(
        "this server's files are corrupt ({reason}) and have been moved to {}. The server has restarted without them, \
         and a majority of its group can admit it as a replacement. Check the disk for errors. Once the server is a \
         voter again, delete that directory, in which deleted data does not expire. The server will not help bootstrap \
         new groups until you have deleted the directory and restarted the server (see \
         docs/operating/troubleshooting.md)",
        subdirectory.path().display(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_move_is_completed() {
        let root = tempfile::tempdir().unwrap();
        let directory = Directory::open(root.path()).unwrap();
        assert_eq!(finish(&directory).unwrap(), None);
        std::fs::create_dir(root.path().join(STAGING_NAME)).unwrap();
        for file in ["damaged.new/manifest", "segment-0000000001", "lock", "of-the-host"] {
            std::fs::write(root.path().join(file), "bytes").unwrap();
        }

        assert!(finish(&directory).unwrap().is_some());
        let names =
            |directory: &Directory| Vec::from_iter(directory.list().unwrap().into_iter().map(|entry| entry.0.0));
        assert_eq!(names(&directory), ["lock", "of-the-host"]);
        assert_eq!(
            names(&Directory::open(&root.path().join(QUARANTINE_NAME)).unwrap()),
            ["manifest", "segment-0000000001"]
        );
    }
}
