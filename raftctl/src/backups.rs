//! `raftctl backup`, `restore`, and `verify` for files.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use raft_engine::backup::{
    self, BackupError, BackupOptions, BackupReport, IncompleteBackup, NewFile, RestoreOptions, Restored,
};
use raft_engine::offline::RecoveryOptions;
use raft_engine::operator::OperatorError;
use raft_engine::{GroupId, Member};
use serde_json::{Value, json};

use crate::arguments::{Backup, Restore, Target};
use crate::old_cluster;
use crate::output::{Exit, Failure, Output, heading, list, plain, quoted, table};
use crate::recover::{PAUSED_TIMERS, ahead_of_clock};
use crate::survey::credentials;

/// The default time that a member may go without progress.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// A one-line progress indicator on the terminal. The line is erased on drop.
struct ProgressLine {
    verb: &'static str,
    /// The earliest time of the next redraw, or `None` if progress is not displayed.
    due: Option<Instant>,
    is_drawn: bool,
}

impl ProgressLine {
    const INTERVAL: Duration = Duration::from_millis(200);

    fn new(verb: &'static str, output: Output) -> Self {
        let is_shown = io::stderr().is_terminal() && !output.is_json;
        Self { verb, due: is_shown.then(Instant::now), is_drawn: false }
    }

    fn show(&mut self, done: u64, all: Option<u64>) {
        let of = all.map(|all| format!(" of {} MB", all / 1_000_000)).unwrap_or_default();
        self.draw(&format!("{} {} MB{of}", self.verb, done / 1_000_000));
    }

    fn draw(&mut self, text: &str) {
        if self.due.is_some_and(|due| Instant::now() >= due) {
            (self.due, self.is_drawn) = (Some(Instant::now() + Self::INTERVAL), true);
            let _ = write!(io::stderr(), "\r{text}\x1b[K");
        }
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        if self.is_drawn {
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }
}

fn is_pipe(path: &Path) -> bool {
    path == Path::new("-")
}

/// Returns whether `raftctl verify` treats this path as a backup rather than a data directory.
pub(crate) fn is_backup(path: &Path) -> bool {
    is_pipe(path) || path.exists() && !path.is_dir()
}

/// Opens a backup for reading. Also returns its size, if known.
fn open(path: &Path) -> io::Result<(Box<dyn Read>, Option<u64>)> {
    if is_pipe(path) {
        return Ok((Box::new(io::stdin()), None));
    }
    let file = File::open(path)?;
    let bytes = file.metadata().ok().filter(|metadata| metadata.is_file()).map(|metadata| metadata.len());
    Ok((Box::new(file), bytes))
}

fn began(report: &BackupReport) -> String {
    humantime::format_rfc3339_seconds(SystemTime::UNIX_EPOCH + Duration::from_nanos(report.began_at.0)).to_string()
}

fn numbers(groups: &[GroupId]) -> Vec<u64> {
    groups.iter().map(|group| group.0).collect()
}

/// Describes the contents of a backup as JSON and as text.
fn describe(path: &Path, report: &BackupReport) -> (Value, String) {
    let BackupReport { release, cluster, bytes, groups, omitted, deleted, unchecked, unconfirmed, .. } = report;
    let mut rows = vec![heading("GROUP REVISION VERSION FORMAT BYTES")];
    let mut json = Vec::new();
    for group in groups {
        let (version, format) = (group.versions.host, group.versions.format.0);
        rows.push(
            [group.group.0, group.revision, version.into(), format.into(), group.bytes]
                .map(|number| number.to_string())
                .into(),
        );
        json.push(json!({
            "group": group.group.0, "revision": group.revision, "version": version, "format": format,
            "bytes": group.bytes, "lineage": group.lineage.to_string(),
        }));
    }

    let (file, began) = (plain(path.display()), began(report));
    let is_complete = omitted.is_empty() && unchecked.is_empty();
    let (kind, scope) = match omitted[..] {
        _ if is_complete => ("complete", ""),
        [] => ("possibly partial", " in these groups"),
        _ => ("partial", " in these groups"),
    };
    let mut text = format!(
        "{} is a {kind} backup of cluster {cluster}. It contains everything acknowledged{scope} before {began}.\n{}",
        quoted(&file),
        table(&rows)
    );

    let deleted = Vec::from_iter(deleted.iter().map(|(group, _)| *group));
    for (label, groups) in [("Omitted groups", omitted), ("Deleted groups", &deleted)] {
        if !groups.is_empty() {
            text += &format!("{label}: {}\n", list(groups));
        }
    }
    if !unconfirmed.is_empty() {
        text += &format!("Unconfirmed groups, whose state too few replicas could check: {}\n", list(unconfirmed));
    }
    if !unchecked.is_empty() {
        text += &format!(
            "These servers did not list their groups: {}. The groups above are complete, but any group that runs \
             only on those servers is missing.\n",
            list(unchecked)
        );
    }

    let json = json!({
        "file": file, "cluster": cluster.as_str(), "began": began, "release": release, "bytes": bytes, "groups": json,
        "omitted": numbers(omitted), "deleted": numbers(&deleted), "unchecked": unchecked,
        "unconfirmed": numbers(unconfirmed), "complete": is_complete,
    });
    (json, text)
}

/// Explains what to do about a backup that would have been incomplete.
fn remedy(error: &IncompleteBackup, options: &BackupOptions) -> String {
    match error {
        IncompleteBackup::Unreachable { .. } => "Start these servers, remove any retired ones from --address, or \
            correct the addresses and credentials. To back up only the groups that you know of, list them with \
            --groups."
            .into(),
        IncompleteBackup::Unavailable { group, other_stopped_groups, .. } => {
            let ids = options.except.iter().chain([group]).chain(other_stopped_groups).map(GroupId::to_string);
            let omit = match options.groups[..] {
                [] => format!("use --except {}", Vec::from_iter(ids).join(",")),
                _ => "do not select it".into(),
            };
            format!(
                "The group must be running on a full member that can reach its leader, and its replicas must agree; \
                 see `raftctl status --group \
                 {group}`. If its snapshots are slow, raise --timeout. For a partial backup without it, {omit}."
            )
        }
        _ => "Check --address and the selected groups.".into(),
    }
}

pub(crate) fn backup(target: &Target, arguments: &Backup, output: Output) -> Result<Exit, Failure> {
    let (credentials, path) = (credentials(target)?.1.for_backups(), &arguments.file);
    if is_pipe(path) && (io::stdout().is_terminal() || output.is_json) {
        return Err(Failure::usage(
            "to write a backup to standard output, redirect it to a pipe or a file and omit --json",
        ));
    }

    let mut options = BackupOptions::new(target.address.clone(), target.timeout.unwrap_or(STEP_TIMEOUT));
    options.groups = arguments.groups.iter().copied().map(GroupId).collect();
    options.except = arguments.except.iter().copied().map(GroupId).collect();

    let (mut pipe, mut file) = (io::stdout(), (!is_pipe(path)).then(|| NewFile::create(path)).transpose()?);
    let taken = {
        let mut bar = ProgressLine::new("copied", output);
        bar.draw("a server is taking a snapshot");
        let erase = if bar.is_drawn { "\r\x1b[K" } else { "" };
        let mut warn = |text: &str| _ = writeln!(io::stderr(), "{erase}warning: {}", plain(text));
        let out = file.as_mut().map_or(&mut pipe as &mut dyn Write, |file| file);
        backup::take(&credentials, &options, out, &mut |done, all| bar.show(done, Some(all)), &mut warn)
    };

    let report = taken.map_err(|error| match error {
        BackupError::Source(OperatorError::Credentials(error)) => Failure::usage(error),
        BackupError::Incomplete(error) => {
            Failure::new(format_args!("backup failed: {}\n  {}", plain(&error), remedy(&error, &options)))
        }
        error => Failure::new(format_args!("backup failed: {}", plain(error))),
    })?;

    let Some(file) = file else { return Ok(Exit::Done) };
    file.finish().map_err(|error| Failure::new(format_args!("cannot create {}: {error}", plain(path.display()))))?;
    let (json, text) = describe(path, &report);
    output.finish(&json, &text)
}

pub(crate) fn verify(paths: &[PathBuf], output: Output) -> Result<Exit, Failure> {
    let (mut all, mut texts, mut exit) = (Vec::new(), String::new(), Exit::Done);
    for path in paths {
        let mut bar = ProgressLine::new("verified", output);
        let opened = open(path).map_err(BackupError::Io);
        let (json, text) =
            match opened.and_then(|(mut from, bytes)| backup::verify(&mut from, &mut |done| bar.show(done, bytes))) {
                Ok(report) => describe(path, &report),
                Err(error) => {
                    exit = Exit::Failed;
                    (
                        json!({ "file": plain(path.display()), "error": plain(&error) }),
                        format!("{}: {}\n", quoted(path.display()), plain(error)),
                    )
                }
            };
        all.push(json);
        texts += &text;
    }

    output.show(&json!({ "backups": all }), &texts).map(|()| exit)
}

pub(crate) fn restore(target: &Target, arguments: &Restore, output: Output) -> Result<Exit, Failure> {
    let Restore { file, directory, id, name, member_address, metadata, revision_floor, holders_gone, .. } = arguments;
    let mut options = RestoreOptions::default();
    (options.id, options.name, options.address, options.cluster) =
        (*id, name.clone(), member_address.clone(), target.cluster.clone());
    options.metadata = metadata.clone().map(String::into_bytes);
    options.groups = arguments.groups.iter().copied().map(GroupId).collect();
    options.is_only_server = arguments.only_this_server;
    options.recovery = RecoveryOptions::new(*revision_floor, *holders_gone);
    options.recovery.pauses_timers = arguments.pause_timers;

    let restored = {
        let mut bar = ProgressLine::new("restored", output);
        let opened = open(file).map_err(BackupError::Io);
        opened.and_then(|(mut from, bytes)| {
            let check = |restored: &Restored| old_cluster::check_is_down(target, arguments, restored);
            backup::restore_if(&mut from, directory, &options, &mut |done| bar.show(done, bytes), &check)
        })
    };
    let failed = |error| Failure::new(format_args!("cannot restore {}: {}", quoted(file.display()), plain(error)));
    let restored = restored.map_err(failed)?.map_err(|reason| format!("nothing was restored: {reason}"));
    let Restored { backup, cluster, server, groups, .. } = restored.map_err(Failure::new)?;

    let revision = groups.iter().map(|group| group.revision).max().unwrap_or_default();
    let vacancies = groups.iter().flat_map(|group| &group.configuration.vacancies);
    let names = BTreeSet::from_iter(vacancies.filter_map(|vacancy| vacancy.name));
    let mut others = match name {
        _ if !arguments.groups.is_empty() => {
            "Start the servers that restore the other groups, and any remaining ones with empty \
             directories. Add each server to its groups"
                .into()
        }
        Some(_) if names.is_empty() => "Start other servers with empty directories and add each one".into(),
        Some(_) => format!(
            "Start {} with empty directories. If the cluster uses a secret or certificates, they join automatically; \
             otherwise use `raftctl add`",
            list(names)
        ),
        None => format!(
            "Start the other servers with empty directories. They must join through {} instead of bootstrapping the \
             group. Add each server to its groups",
            plain(&groups[0].configuration.members[0].address)
        ),
    };

    // Include the metadata in the suggested commands, because the application may use it to redirect clients.
    let is_missing = |member: &&Member| cluster == backup.cluster && member.name.is_none() && member.id != server;
    let mut commands = String::new();
    for group in &groups {
        let mut missing = Vec::from_iter(group.former_members.iter().filter(is_missing));
        // A witness can become a voter only after enough full servers have.
        missing.sort_by_key(|member| member.is_witness);
        for Member { id, address, metadata, .. } in missing {
            let metadata = Some(String::from_utf8_lossy(metadata)).filter(|text| !text.is_empty());
            let metadata = metadata.map(|text| format!(" --metadata {}", quoted(text))).unwrap_or_default();
            commands += &format!("\n         raftctl add {id} {}{metadata} --group {}", quoted(address), group.group);
        }
    }
    others += if commands.is_empty() { "." } else { ". To re-add the members listed in the backup:" };

    let old = if cluster == backup.cluster {
        "Stop all old servers, wherever they are running, and keep their directories. The restored server lacks the \
         commands that they have accepted since the backup"
            .into()
    } else {
        format!(
            "Give the clone its own secret. Because its cluster name differs, the clone cannot affect cluster {}",
            backup.cluster
        )
    };
    let locks = if *holders_gone {
        ""
    } else {
        "\n  After it starts, a coordination group grants no leases or locks for `max_ttl_ms`, and a replicated object \
         grants no locks for five minutes."
    };
    let omitted = match &backup.omitted[..] {
        [] => String::new(),
        groups => format!(
            "\n  The backup omitted these groups: {}. They do not start unless the start_empty_groups setting allows \
             them to start without their data.",
            list(groups)
        ),
    };
    let is_skipped = |id: &GroupId| groups.iter().all(|restored| restored.group != *id);
    let skipped = match &Vec::from_iter(backup.groups.iter().map(|it| it.group).filter(is_skipped))[..] {
        [] => String::new(),
        groups => format!("\n  Restore each of these groups on exactly one other server: {}.", list(groups)),
    };
    let unconfirmed = match &backup.unconfirmed[..] {
        [] => String::new(),
        groups => format!("\n  The state of these groups was unconfirmed when the backup was taken: {}.", list(groups)),
    };
    let text = format!(
        "Restored {} as the data directory of server {} in cluster {cluster}, with the state as of {}. \
         Revisions continue after {revision}.\n  What to do:\n    \
         1. {old}.\n    \
         2. Start this server with its groups and without application-managed state on disk. Check your data.\n    \
         3. {others}{commands}\n    \
         4. Revoke any client again that you have revoked since the backup.{locks}{skipped}{omitted}{unconfirmed}{}{}",
        quoted(directory.display()),
        name.as_ref().map_or(server.to_string(), plain),
        began(&backup),
        if arguments.pause_timers { PAUSED_TIMERS } else { "" },
        ahead_of_clock(revision),
    );

    let groups = groups.iter().map(
        |group| json!({ "group": group.group.0, "revision": group.revision, "lineage": group.lineage.to_string() }),
    );
    let json = json!({
        "cluster": cluster.as_str(), "server": server.0, "groups": groups.collect::<Value>(),
        "omitted": numbers(&backup.omitted), "unconfirmed": numbers(&backup.unconfirmed),
    });
    output.finish(&json, &text)
}
