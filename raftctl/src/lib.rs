//! `raftctl`, the command-line tool for operators. It diagnoses cluster problems and explains how to fix them.
//!
//! It uses only what `raft-engine` exports: `operator` for running servers, `offline` for the data directories of
//! stopped servers, and `Server` for witnesses. It is a library so that the Python package can ship the same tool.
//!
//! | Module | Purpose |
//! |---|---|
//! | `arguments` | Defines the command line and its help text |
//! | `manual` | Generates the manual page and shell completions |
//! | `survey` | Queries all members of a group concurrently |
//! | `connection` | Connects to a single server |
//! | `diagnosis/` | Turns the responses into causes and remedies, without network I/O |
//! | `status`, `reports`, `bundle` | Commands that display a survey |
//! | `versions` | Reports upgrade progress |
//! | `backups` | Creates, verifies and restores backups |
//! | `view/` | Serves the web page that displays surveys |
//! | `changes` | Commands that change a group |
//! | `placement/` | Commands that change many groups, or discard a copy |
//! | `init` | Creates a cluster |
//! | `abandon` | Abandons a bootstrap that is stuck |
//! | `keys` | Client commands for `libraft-coordination` |
//! | `directories`, `recover`, `convert`, `log`, `secret` | Commands that do not need a running server |
//! | `witness` | Runs witnesses |
//! | `signals` | Handles SIGTERM and SIGINT |
//! | `output` | Text and JSON output, and exit codes |

#![forbid(unsafe_code)]
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "raftctl does not run in the simulator")]

mod abandon;
mod arguments;
mod backups;
mod bundle;
mod changes;
mod connection;
mod convert;
mod diagnosis;
mod directories;
mod init;
mod keys;
mod log;
mod manual;
mod old_cluster;
mod output;
mod placement;
mod recover;
mod reports;
mod secret;
mod signals;
mod status;
mod survey;
mod versions;
mod view;
mod witness;

use std::ffi::OsString;

use raft_engine::{GroupId, Permissions};

use self::arguments::{Arguments, Command};
use self::output::{Exit, Failure, Output};

/// Runs `raftctl` with the given arguments, excluding the program name, and returns its exit code.
///
/// Writes to the process's standard output and standard error. Blocks until the command completes; `watch`, `view` and
/// `witness` run indefinitely. May install handlers for SIGTERM and SIGINT, so the process must exit afterward.
pub fn run(arguments: impl IntoIterator<Item = OsString>) -> u8 {
    let arguments = match Arguments::read([OsString::from("raftctl")].into_iter().chain(arguments)) {
        Ok(arguments) => arguments,
        Err(error) => {
            let _ = error.print();
            return if error.use_stderr() { Exit::Usage } else { Exit::Done } as u8;
        }
    };

    let output = Output { is_json: arguments.json };
    execute(arguments, output).unwrap_or_else(|failure| output.fail(&failure)) as u8
}

fn execute(Arguments { command, target, .. }: Arguments, output: Output) -> Result<Exit, Failure> {
    // These two are services, for which a signal is the normal way to stop.
    if !matches!(command, Command::View(_) | Command::Witness { .. }) {
        signals::interrupt()?;
    }

    match command {
        Command::Status => status::status(&target, output),
        Command::Health { local } => status::health(&target, local, output),
        Command::Kv(command) => keys::keys(&target, command, output),
        Command::Locks(command) => keys::locks(&target, command, output),
        Command::Watch { interval } => status::watch(&target, interval, output),
        Command::View(options) => view::view(target, options, output),
        Command::Members => reports::members(&target, output),
        Command::Events { warnings, last } => reports::events(&target, warnings, last, output),
        Command::Metrics => reports::metrics(&target, output),
        Command::Settings => reports::settings(&target, output),
        Command::Bundle { file, with_messages } => bundle::bundle(&target, file.as_deref(), with_messages, output),
        Command::Change(arguments::Change::DiscardGroup { id, is_accepted }) => {
            placement::discard_group(&target, raft_engine::GroupId(id), is_accepted, output)
        }
        Command::Change(change) => match change.pacing() {
            Some(pacing) => placement::change_all(&target, &change, pacing, output),
            None => changes::change(&target, change, output),
        },
        Command::Backup(backup) => backups::backup(&target, &backup, output),
        Command::Restore(restore) => backups::restore(&target, &restore, output),
        Command::Verify { directories } if directories.iter().any(|path| backups::is_backup(path)) => {
            backups::verify(&directories, output)
        }
        Command::Verify { directories } => directories::verify(&directories, output),
        Command::Inspect { directories } => directories::inspect(&directories, output),
        Command::Convert { directories } => convert::convert(&directories, output),
        Command::Log(options) => log::log(&options, GroupId(target.group), output),
        Command::Recover(recovery) => recover::recover(&target, &recovery, output),
        Command::Witness { files } => witness::run(&files, output),
        Command::Secret { file } => secret::secret(file.as_deref(), output),
        Command::Credentials { name, file, client_secret_file, read_only, groups, valid_for } => {
            let groups = groups.map(|ids| ids.into_iter().map(GroupId).collect());
            let mut permissions = Permissions::default();
            (permissions.is_read_only, permissions.groups, permissions.valid_for) = (read_only, groups, valid_for);
            secret::credentials(&target, &name, &permissions, &client_secret_file, file.as_deref(), output)
        }
        Command::Completions { shell } => manual::completions(shell, output),
        Command::Manual => manual::page(output),
    }
}
