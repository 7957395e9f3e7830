//! Commands that work on the data directories of stopped servers: `verify` and `inspect`.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs::DirEntry;
use std::path::{Path, PathBuf};

use raft_engine::offline::{self, DirectoryReport, GroupReport, OfflineError, RecoveryRefusal, Standing};
use raft_engine::{GroupId, OpenError, ServerId};
use serde_json::{Value, json};

use crate::diagnosis::{Finding, Problem};
use crate::output::{Exit, Failure, Output, heading, list, plain, quoted, table};

const REPLACE: &str = "replace the server with one that has a new ID and an empty directory. Run `raftctl status` \
                       against another member to get the command";

const KEEP_RUNNING: &str = "\
If files were deleted and the server is still running, do NOT stop it, because it could not start again. It notices \
within ten seconds, unless scrub_interval_ms is off. Wait until it logs that it has repaired the directory or that its \
log has stopped (see docs/operating/troubleshooting.md).";

/// A data directory and the result of inspecting it. Inspection verifies every checksum in the log and snapshots.
struct Inspection<'a> {
    path: &'a Path,
    result: Result<DirectoryReport, OfflineError>,
    /// The corrupt files of the history, which only `verify` reads.
    corrupt_history: Vec<String>,
}

impl<'a> Inspection<'a> {
    fn all(paths: &'a [PathBuf]) -> Vec<Self> {
        paths.iter().map(|path| Self { path, result: offline::inspect(path), corrupt_history: Vec::new() }).collect()
    }

    fn with_history(self) -> Self {
        let verified = self.result.and_then(|report| Ok((report, offline::verify_history(self.path)?)));
        match verified {
            Ok((report, corrupt_history)) => Self { result: Ok(report), corrupt_history, ..self },
            Err(error) => Self { result: Err(error), ..self },
        }
    }

    /// Returns the problem with this directory, if any.
    fn problem(&self) -> Option<Finding> {
        let path = quoted(self.path.display());
        let error = match &self.result {
            Ok(report) if report.groups.iter().any(is_unfinished) => return Some(unfinished(self.path, report)),
            Ok(DirectoryReport { refused: Some(reason), .. }) => return Some(refused(&path, reason)),
            Ok(report) if report.repairable.is_empty() => return corrupt_history(&path, &self.corrupt_history),
            Ok(report) => return Some(repairable(&path, report)),
            Err(error) => error,
        };

        let finding = match error {
            OfflineError::Refused { refusal: RecoveryRefusal::Directory(error), .. } if error.is_damage() => {
                Finding::degraded(
                    Problem::DirectoryDamaged,
                    format!("{path} is corrupt, and a server cannot start from it"),
                )
                .step(KEEP_RUNNING)
                .step("Check the system log for disk errors. Do not change or delete files.")
                .step("Run this command again. If the second read succeeds, the server can start.")
                .step(
                    "If this is a named server and a majority is running, start the server. Unless it already has \
                         quarantined files, it may quarantine these files and rejoin as a replacement.",
                )
                .step(format!("Otherwise, save a copy of the directory and {REPLACE}. Use a different disk."))
                .step(
                    "If the other members do not form a majority, `raftctl status` explains how to recover the \
                         group on one of them. If there are no other members, restore a backup into a new group (see \
                         docs/operating/disaster-recovery.md).",
                )
            }
            OfflineError::Refused { refusal: RecoveryRefusal::Directory(error), .. } if error.is_undecodable() => {
                Finding::degraded(Problem::DirectoryNewer, format!("{path} has files that this release cannot read"))
                    .step(
                        "For both the server and raftctl, use the release that last ran on this directory or a newer \
                         one. Do not change or delete files.",
                    )
                    .step(format!("If no newer release ever used it, save a copy of the directory and {REPLACE}."))
            }
            OfflineError::Refused { refusal: RecoveryRefusal::Directory(error), .. } if error.is_obsolete() => {
                Finding::degraded(Problem::DirectoryObsolete, format!("{path} was written by libraft 1.0.0-rc.1"))
                    .step(format!("Stop all servers of the cluster, and run `raftctl convert {path}`."))
                    .step("Convert the directories of the other servers too, and start them all with this release.")
            }
            OfflineError::Refused { refusal: RecoveryRefusal::NoServer, .. } => {
                Finding::degraded(Problem::DirectoryEmpty, format!("{path} is not the data directory of a server"))
                    .step("Check that the path is correct and its disk is mounted.")
                    .step(format!("If a member lost its data, do not start it under its old ID. Instead, {REPLACE}."))
            }
            OfflineError::Directory(OpenError::DirectoryLocked { holder, .. }) => Finding::degraded(
                Problem::DirectoryInUse,
                format!("{holder} has {path} open, so no other process can use it"),
            )
            .step("If that process is the server, it is already running. Query it with `raftctl status`.")
            .step(KEEP_RUNNING)
            .step("Otherwise, to check the directory or restart the server, stop that process first."),
            _ => Finding::degraded(Problem::DirectoryUnusable, format!("{path} cannot be used"))
                .step("Check that the path is correct, its disk is mounted, and you are running as the server's user.")
                .step("If you meant a backup file, stop here. The remaining steps apply only to a data directory.")
                .step(format!("If the directory or its disk is lost, {REPLACE}."))
                .step("If a majority of the servers are lost, `raftctl status` explains how to recover the group."),
        };

        Some(finding.evidence([plain(error)]))
    }

    fn json(&self) -> Value {
        let report = self.result.as_ref().ok();
        json!({
            "directory": plain(self.path.display()),
            "problem": self.problem().as_ref().map(Finding::json),
            "cluster": report.map(|report| report.cluster.as_str()),
            "server": report.map(|report| report.server.0),
            "witness": report.map(|report| report.is_witness),
            "identity": report.map(|report| report.identity.to_string()),
            "groups": report.map(|report| report.groups.iter().map(group_json).collect::<Value>()),
        })
    }
}

/// Returns the finding for a directory whose corruption does not prevent the server from starting.
fn repairable(path: &str, report: &DirectoryReport) -> Finding {
    let damaged = || report.groups.iter().filter(|group| group.entries_after_corruption > 0);
    let mut finding = if damaged().any(|group| group.configuration.members.len() == 1) {
        Finding::degraded(
            Problem::DirectoryLostEntries,
            format!("{path} has corrupt entries, and no other member has a copy"),
        )
    } else {
        Finding::degraded(Problem::DirectoryRepairable, format!("{path} has corruption that its server can repair"))
            .step("Start the server. It fetches intact copies of the corrupt entries from the other members.")
    };

    for group in damaged() {
        finding = finding.step(format!(
            "Only if no member has entry {} of group {}: save a copy of the directory and compare all members with \
             `raftctl inspect`. If this one has the most recent log, run `{}`. This {}.",
            group.last.index + 1,
            group.group,
            recovery(path, report, group),
            describe_loss(group.last.index, group.entries_after_corruption, group.commit_index),
        ));
    }

    let finding = finding.evidence(report.repairable.iter().map(plain));
    finding.step("Check the system log for disk errors. Do not change or delete files.")
}

/// Returns the finding for a directory whose history has these corrupt files, if there are any.
fn corrupt_history(path: &str, files: &[String]) -> Option<Finding> {
    let describe = |file| format!("{} is corrupt or truncated, or the file after it is missing", plain(file));
    let finding = Finding::degraded(Problem::HistoryDamaged, format!("the history in {path} is corrupt"))
        .evidence(files.iter().map(describe))
        .step("The server can start. To read or undo earlier commands, use the directory of another member.")
        .step("Check the system log for disk errors.");
    (!files.is_empty()).then_some(finding)
}

/// The command that recovers a group in this directory.
fn recovery(path: &str, DirectoryReport { cluster, server, .. }: &DirectoryReport, group: &GroupReport) -> String {
    let (cluster, id, last) = (quoted(cluster), group.group, last(group));
    format!("raftctl recover {path} --cluster {cluster} --id {server} --group {id} --last {last}")
}

/// Describes the effect of a recovery on a corrupt log, as a clause that completes a sentence.
pub(crate) fn describe_loss(kept: u64, dropped: u64, commit: u64) -> String {
    let committed = match commit.saturating_sub(kept) {
        0 => "any of which may be committed".into(),
        count => format!("at least {count} of them committed"),
    };
    format!("keeps the log through entry {kept} and discards all later entries ({dropped} in total, {committed})")
}

pub(crate) fn is_unfinished(group: &GroupReport) -> bool {
    group.standing == Standing::RewindUnfinished
}

/// Whether the group has been recovered or restored on another server, and therefore does not start in this directory.
fn is_superseded(group: &GroupReport) -> bool {
    group.standing == Standing::Superseded
}

/// Returns the finding for a directory in which a point-in-time recovery was interrupted.
fn unfinished(directory: &Path, report: &DirectoryReport) -> Finding {
    let path = quoted(directory.display());
    let groups = || report.groups.iter().filter(|group| is_unfinished(group)).map(|group| group.group);
    let summary = format!(
        "a point-in-time recovery of group {} was interrupted, so the server cannot start on {path}",
        list(groups())
    );

    let mut finding = Finding::degraded(Problem::RecoveryInterrupted, summary);
    for group in groups() {
        // The log does not record the revision, and a saved copy may belong to an earlier recovery.
        finding = finding.step(format!(
            "Repeat `raftctl recover {path} --group {group} --before REVISION` with the same revision and options as \
             before. If you are not sure of the revision, look up the command again with `raftctl log {path} --group \
             {group}`."
        ));
        let revisions = revisions_of_saved_copies(directory, group);
        if !revisions.is_empty() {
            let revisions = list(revisions);
            finding = finding.evidence([format!(
                "this or earlier recoveries of group {group} saved copies for these revisions: {revisions}"
            )]);
        }
    }
    finding
}

/// Returns the revisions that point-in-time recoveries of a group have used, from the names of their saved copies.
fn revisions_of_saved_copies(directory: &Path, group: GroupId) -> Vec<u64> {
    let revision_of = |entry: DirEntry| {
        let name = entry.file_name().into_string().ok()?;
        let revision = name.rsplit('-').next()?.parse().ok()?;
        (name == raft_engine::service::data_before_recovery_name(group, revision)).then_some(revision)
    };
    let mut revisions: Vec<_> = directory.read_dir().into_iter().flatten().flatten().filter_map(revision_of).collect();
    revisions.sort_unstable();
    revisions
}

fn refused(path: &str, reason: &str) -> Finding {
    Finding::degraded(
        Problem::DirectoryRefused,
        format!("{path} is an older copy of a data directory and was rejected"),
    )
    .evidence([plain(reason)])
    .step("If the server's most recent directory still exists, start the server on that one.")
    .step(format!("Otherwise, {REPLACE}."))
    .step(format!(
        "Only if the group cannot continue without this server: compare all remaining directories with \
             `raftctl inspect {path}` and recover the group on the one with the most recent log. This directory can \
             then serve only the groups that were recovered in it."
    ))
}

fn last(group: &GroupReport) -> String {
    format!("{}:{}", group.last.term, group.last.index)
}

fn group_json(group: &GroupReport) -> Value {
    json!({
        "group": group.group.0,
        "last": last(group),
        "last_term": group.last.term,
        "last_index": group.last.index,
        "entries_after_corruption": group.entries_after_corruption,
        "commit_index": group.commit_index,
        "term": group.term,
        "snapshot_index": group.snapshot.index,
        "voters": group.voters(),
        "lineage": group.lineage.map(|lineage| lineage.to_string()),
        "standing": group.standing.name(),
        "recovered": group.is_recovered,
        "superseded": is_superseded(group),
    })
}

/// Prints `text`, followed by any directory problems. The exit code indicates whether there were problems.
fn finish(directories: &[Inspection<'_>], mut text: String, output: Output) -> Result<Exit, Failure> {
    let problems: Vec<_> = directories.iter().filter_map(Inspection::problem).collect();
    text.extend(problems.iter().map(|problem| format!("\n{problem}")));
    output.show(
        &json!({ "directories": directories.iter().map(Inspection::json).collect::<Vec<_>>() }),
        text.trim_start(),
    )?;
    Ok(if problems.is_empty() { Exit::Done } else { Exit::Failed })
}

pub(crate) fn verify(paths: &[PathBuf], output: Output) -> Result<Exit, Failure> {
    let directories = Vec::from_iter(Inspection::all(paths).into_iter().map(Inspection::with_history));
    let mut text = String::new();
    for Inspection { path, result, .. } in directories.iter().filter(|directory| directory.problem().is_none()) {
        let Ok(DirectoryReport { server, cluster, groups, .. }) = result else { continue };

        let path = quoted(path.display());
        text += &format!("{path} is intact. Only server {server} of cluster {cluster} can start on it.\n");
        let stopped: Vec<_> = groups.iter().filter(|group| group.needs_recovery).map(|group| group.group).collect();
        if !stopped.is_empty() {
            text += &format!(
                "It is a copy, so these groups cannot start on it: {}. Replace the server in those groups.\n",
                list(stopped)
            );
        }
        let superseded: Vec<_> = groups.iter().filter(|group| is_superseded(group)).map(|group| group.group).collect();
        if !superseded.is_empty() {
            text += &format!(
                "These groups were recovered or restored without this server, so they cannot start on it: {}. See \
                 \"If old servers return\" in docs/operating/disaster-recovery.md.\n",
                list(superseded)
            );
        }
    }

    if !text.is_empty() {
        text += "If the server still does not start, read its error message. Check that its ID and cluster name are \
                 correct, its port is free, and it can read its secret.\n";
    }
    finish(&directories, text, output)
}

pub(crate) fn inspect(paths: &[PathBuf], output: Output) -> Result<Exit, Failure> {
    let directories = Inspection::all(paths);
    let reports = directories.iter().filter_map(|read| Some((read.path, read.result.as_ref().ok()?)));
    let mut groups: Vec<_> =
        reports.flat_map(|(path, report)| report.groups.iter().map(move |group| (path, report, group))).collect();
    groups.sort_by_key(|(_, report, group)| {
        (report.cluster.as_str(), group.group, Reverse((group.last.term, group.last.index)))
    });

    let mut rows = vec![heading("CLUSTER GROUP SERVER LAST COMMIT TERM SNAPSHOT VOTERS LINEAGE DIRECTORY")];
    for (path, report, group) in &groups {
        let server = format!("{}{}", report.server, if report.is_witness { " (witness)" } else { "" });
        let mut row = vec![report.cluster.to_string(), group.group.to_string(), server, last(group)];
        row.extend([group.commit_index, group.term, group.snapshot.index].map(|number| number.to_string()));
        let lineage = match group.lineage {
            Some(lineage) => format!("{lineage}{}", if group.is_recovered { " (recovered)" } else { "" }),
            None if is_unfinished(group) => "(recovery interrupted)".into(),
            None => format!("({})", group.standing.name()),
        };
        row.extend([list(group.voters()), lineage, plain(path.display())]);
        rows.push(row);
    }

    let text = table(&rows) + &recommend(&directories, &groups);
    finish(&directories, text, output)
}

/// A group in one of the inspected directories.
type GroupCopy<'a> = (&'a Path, &'a DirectoryReport, &'a GroupReport);

/// Says where to recover each group. `groups` must be sorted by group, with the most recent log first.
fn recommend(directories: &[Inspection<'_>], groups: &[GroupCopy<'_>]) -> String {
    // An interrupted recovery must be completed first. Recovering another member as well would cause a split brain.
    if groups.iter().any(|(_, _, group)| is_unfinished(group)) {
        return String::new();
    }

    let (mut lost, mut intact) = (Vec::new(), Vec::new());
    for copies in groups.chunk_by(|a, b| (&a.1.cluster, a.2.group) == (&b.1.cluster, b.2.group)) {
        let is_full_member = |(_, report, group): &&GroupCopy<'_>| {
            group.configuration.member(report.server).is_some() && !report.is_witness
        };
        let Some(&best @ (_, report, group)) = copies.iter().find(is_full_member) else { continue };
        match (has_majority(copies), group.voters() == [report.server.0]) {
            (true, true) => {}
            (true, false) => intact.push(best),
            (false, _) => lost.push(best),
        }
    }

    let mut text = String::new();
    if groups.iter().any(|(_, _, group)| is_superseded(group)) {
        text += "\nA superseded group has already been recovered or restored on another server. If that was a mistake, \
                 treat that server as lost, and inspect only the superseded directories. Recovering one of them \
                 discards that server's data. See \"If old servers return\" in docs/operating/disaster-recovery.md.\n";
    }
    if lost.is_empty() && intact.is_empty() {
        return text;
    }
    let unread = Vec::from_iter(directories.iter().filter(|it| it.result.is_err()).map(|it| quoted(it.path.display())));
    if !unread.is_empty() {
        return text
            + &format!(
                "\nNo recovery is recommended, because these directories could not be read and may have more recent \
             commands: {}. Fix the problems below. Leave a directory out of this command only if it is lost for good.\n",
                list(unread)
            );
    }

    if !intact.is_empty() {
        let ids = list(intact.iter().map(|(_, _, group)| group.group));
        text += &format!(
            "\nGroups with a majority in these directories: {ids}. To bring them back, just start their servers. To undo \
             a command, follow \"Undoing a mistake\" in docs/operating/disaster-recovery.md on any directory with the \
             highest LAST.\n"
        );
    }
    // A group with a majority needs a recovery only if its state has diverged, which the directories do not show.
    let has_one_group = groups.iter().all(|(_, _, group)| group.group == groups[0].2.group);
    let recommended = if lost.is_empty() && has_one_group { intact } else { lost };
    if recommended.is_empty() {
        return text;
    }

    let members = recommended.iter().flat_map(|(_, _, group)| &group.configuration.members);
    let absent = members.filter(|member| !member.is_witness && groups.iter().all(|it| it.1.server != member.id));
    let absent = BTreeSet::from_iter(absent.map(|member| member.name.map_or(member.id.to_string(), plain)));
    if !absent.is_empty() {
        text += &format!(
            "\nSTOP unless these servers are lost for good: {}. Any of them may have more recent commands, so add \
             every directory that still exists to this command first.\n",
            list(absent)
        );
    }
    text += "\nOnly if a group has permanently lost its majority or every copy of an entry, recover it on the server \
             with the highest LAST (TERM:INDEX, term first). Among the directories listed here, the best choice is:\n";
    for (path, report, group) in recommended {
        text += &format!("  {}\n", recovery(&quoted(path.display()), report, group));
    }
    text
}

/// Whether these copies of a group, most recent first, can elect a leader without any other server.
fn has_majority(copies: &[GroupCopy<'_>]) -> bool {
    let (_, _, latest) = copies[0];
    let is_there = |id: &ServerId| {
        copies.iter().any(|(_, report, group)| {
            let is_listed = latest.configuration.member(*id).is_some_and(|member| member.identity == report.identity);
            let is_usable = group.standing == Standing::Startable && group.entries_after_corruption == 0;
            is_listed && is_usable && group.lineage == latest.lineage
        })
    };
    let is_majority = |voters: &[ServerId]| 2 * voters.iter().filter(|id| is_there(id)).count() > voters.len();
    let outgoing = &latest.configuration.outgoing_voters;
    is_majority(&Vec::from_iter(latest.configuration.voters())) && (outgoing.is_empty() || is_majority(outgoing))
}
