//! Opens a server's log, even if the disk has partially failed.

use std::io;
use std::sync::Arc;

use raft_proto::endpoint::{self, Endpoint, LocalServer};
use raft_proto::types::{ClusterId, ServerId};

use super::quarantine;
use super::{Directory, DirectoryFiles};
use crate::callback::caught;
use crate::config::Config;
use crate::error::OpenError;

/// Recovers the log. If it is corrupt beyond repair and the group can replace this server, creates a new log.
pub(crate) fn open_log(config: &Config, directory: &Arc<Directory>) -> Result<Endpoint, OpenError> {
    let failed = |error: io::Error| OpenError::Directory {
        action: "quarantine the corrupt files in",
        path: directory.path().into(),
        message: error.to_string(),
    };
    let damage = |opened: &Result<_, endpoint::OpenError>| opened.as_ref().err()?.beyond_repair();

    let mut warning = quarantine::finish(directory).map_err(failed)?;
    let mut opened = recover(config, directory)?;
    if warning.is_none() && quarantine::is_replaceable(config) && damage(&opened).is_some() {
        // The corruption may be transient, so read from the disk again.
        DirectoryFiles::new(directory.clone()).forget_cache();
        opened = recover(config, directory)?;
        if let Some(damage) = damage(&opened) {
            warning = quarantine::quarantine(directory, &damage).map_err(failed)?;
            opened = recover(config, directory)?;
        }
    }

    let mut endpoint = opened.map_err(|error| OpenError::Refused { message: error.to_string() })?;
    if let Some(warning) = warning {
        endpoint.bootstrap_no_group(warning);
    }
    if let Some(warning) = saved_copies_warning(directory) {
        endpoint.warn_at_start(warning);
    }
    Ok(endpoint)
}

/// Describes the copies that recoveries and conversions have saved. They are only made while the server is stopped.
fn saved_copies_warning(directory: &Directory) -> Option<String> {
    let names = directory.subdirectories("original-").ok().filter(|names| !names.is_empty())?;
    Some(format!(
        "{} contains saved copies, in which deleted data does not expire: {}. Remove them once you no longer need them",
        directory.path().display(),
        Vec::from_iter(names.iter().map(|name| name.0.escape_debug().to_string())).join(", "),
    ))
}

/// Makes one recovery attempt. A panic is reported as `OpenError::Refused`, because the log's contents caused it.
fn recover(config: &Config, directory: &Arc<Directory>) -> Result<Result<Endpoint, endpoint::OpenError>, OpenError> {
    let mut seed = [0; 32];
    getrandom::fill(&mut seed).map_err(OpenError::system("generating a random seed"))?;
    let cluster =
        ClusterId::new(config.cluster.clone()).expect("the cluster name was validated with the configuration");
    let random = getrandom::u64().map_err(OpenError::system("generating a server ID"))?;

    let mut files = DirectoryFiles::new(directory.clone());
    let open = || {
        let id = match config.id {
            0 => Endpoint::id_in(&mut files)?.unwrap_or(ServerId::draw(random)),
            id => ServerId(id),
        };
        let endpoint = Endpoint::open(config.settings.clone(), LocalServer { cluster, id }, &mut files, seed)?;
        // Starting would overwrite the bad blocks, which hold the only copy of their data and may become readable
        // again.
        match files.unreadable.take().filter(|_| endpoint.has_damage_alone()) {
            Some(error) => Err(endpoint::OpenError::Storage(error.into())),
            None => Ok(endpoint),
        }
    };
    caught(open).map_err(|panic| OpenError::Refused { message: format!("opening the log {panic}") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_copies_are_reported() {
        let root = tempfile::tempdir().unwrap();
        let directory = Directory::open(root.path()).unwrap();
        std::fs::create_dir(root.path().join("of-the-host")).unwrap();
        std::fs::write(root.path().join("original-file"), "").unwrap();
        assert_eq!(saved_copies_warning(&directory), None);

        for name in ["original-1.0.0-rc.1", "original-1-17"] {
            std::fs::create_dir(root.path().join(name)).unwrap();
        }
        let warning = saved_copies_warning(&directory).unwrap();
        assert!(warning.contains(": original-1-17, original-1.0.0-rc.1. "), "{warning}");
    }
}
