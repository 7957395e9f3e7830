//! `raftctl recover`, which makes one stopped server the only member of a group.

use std::path::Path;
use std::time::{Duration, SystemTime};

use raft_engine::GroupId;
use raft_engine::offline::{
    self, GroupReport, HistoryRecordKind, OfflineError, QuorumRecovery, RECOVERY_WARNING, RecoveryRefusal,
};
use serde_json::json;

use crate::arguments::{Recovery, Target};
use crate::directories::{describe_loss, is_unfinished};
use crate::log::preview;
use crate::output::{Exit, Failure, Output, list, quoted};

/// What an operator must know before a point-in-time recovery, in addition to the commands that it discards.
const REWIND_WARNING: &str = "\
Other members may have more recent commands, which are discarded as well. This server becomes the only member.
  - Clients were told that the discarded commands were applied. Their effects outside the state machine are NOT undone.
  - All client sessions, leases and watches are terminated.
  - Stop all other servers of the group first. Until they reach this server, they would continue as the old group \
(split brain). They can rejoin once they have discarded their copies.";

/// What an operator must know after a recovery or restore that has paused timers.
pub(crate) const PAUSED_TIMERS: &str = "\n  Timers are paused on this server, so locks and leases do not expire \
    either. Before you add other servers, cancel any timer that must not fire, and run `raftctl set paused_timers=-`.";

pub(crate) fn recover(target: &Target, recovery: &Recovery, output: Output) -> Result<Exit, Failure> {
    let Recovery { directory, holders_gone, accept_replayed_state, .. } = recovery;
    let group = GroupId(target.group);
    let mut options = offline::RecoveryOptions::new(recovery.revision_floor, *holders_gone);
    (options.accept_replayed_state, options.pauses_timers) = (*accept_replayed_state, recovery.pause_timers);

    let (recovered, original) = match (recovery.before, recovery.id.zip(recovery.last)) {
        (Some(revision), _) => {
            if !recovery.is_accepted {
                let preview = preview(directory, group, revision, recovery.decode)?;
                return Err(unconfirmed(&(preview + REWIND_WARNING)));
            }
            check_owner(directory, target.cluster.as_deref(), recovery.id)?;
            let original = raft_engine::service::data_before_recovery_name(group, revision);
            match offline::recover_before(directory, group, revision, options) {
                Err(OfflineError::Refused { refusal: RecoveryRefusal::NotInHistory { .. }, .. })
                    if is_recovered_before(directory, &directory.join(&original), group, revision) =>
                {
                    return Err(Failure::new(format_args!(
                        "group {group} has already been recovered to before revision {revision} in this directory, \
                         so nothing was changed. Start this server, and do not recover another member. If the server \
                         rejects the directory as a copy, the last step was interrupted: copy the subdirectory \
                         {original} to a new location, and repeat the recovery there"
                    )));
                }
                recovered => (recovered?, original),
            }
        }
        (None, Some((id, last))) => {
            let no_cluster = || Failure::usage("specify --cluster NAME; see `raftctl inspect`");
            let cluster = target.cluster.as_ref().ok_or_else(no_cluster)?;
            if !recovery.is_accepted {
                return Err(unconfirmed(RECOVERY_WARNING));
            }
            let recovered = offline::recover_quorum(directory, cluster, id, group, last, options)?;
            (recovered, raft_engine::service::original_data_name(group, last))
        }
        (None, None) => unreachable!("the parser requires --id and --last unless --before is present"),
    };

    let (revision, id) = (recovered.revision, recovered.recovery.configuration.members[0].id.0);
    let QuorumRecovery { kept, dropped, committed, .. } = recovered.recovery;

    let loss = if dropped > 0 {
        format!("The recovery {}.\n", describe_loss(kept.index, dropped, committed))
    } else {
        String::new()
    };
    let groups = offline::inspect(directory).map(|report| report.groups).unwrap_or_default();
    let configurations = groups.iter().map(|group| &group.configuration).chain([&recovered.recovery.configuration]);
    let new = configurations.map(|configuration| configuration.highest_id().0).fold(0, u64::max).saturating_add(1);
    let (start, mut add) = match recovered.recovery.configuration.members.iter().find_map(|member| member.name) {
        Some(name) => (
            format!("Make sure that {name} is listed in `initial_members` on every server. Start this server"),
            "Start the other named servers with empty directories. If the cluster uses a secret or certificates, they \
             join automatically; otherwise `raftctl status` shows how to add them"
                .into(),
        ),
        None => (
            "Start this server with its usual arguments".into(),
            format!(
                "Start new servers with empty directories and IDs starting at {new}, have them join through server \
                 {id}, and add each one: `raftctl add {new} HOST:PORT --group {group}`"
            ),
        ),
    };
    if groups.iter().any(|other| other.group != group && !other.needs_recovery) {
        add = format!(
            "Keep the directories of the other servers, which other groups may need. Start each of them, and run `raftctl \
             discard-group {group} --address HOST:PORT --i-accept-that-data-may-be-lost` on it. `raftctl status --group \
             {group}` then shows how to add it again"
        );
    }

    let locks = if *holders_gone {
        ""
    } else if recovery.before.is_some() {
        "\n  After it starts, a coordination group grants no leases or locks for `max_ttl_ms`, and a replicated object \
         grants no locks for five minutes."
    } else {
        "\n  After it starts, a coordination group grants no leases or locks for `max_ttl_ms`, and a replicated object \
         grants no locks for five minutes. If no previous holder is running, you can skip the wait: rerun \
         `raftctl inspect`, then repeat this command with --holders-gone."
    };
    let original = directory.join(original);
    let original = if recovery.before.is_some() {
        format!(
            "\n  If the application keeps its own state on disk, move that state elsewhere before you start the server.\
             \n  The data from before this command is in {}, where `raftctl log` can read the discarded commands. \
             Remove it when you no longer need it.",
            original.display()
        )
    } else if *accept_replayed_state {
        format!(
            "\n  The next start accepts whatever state it replays. The data from before this command is in {}. \
             Keep any earlier copy too, because only the first one precedes every override.",
            original.display()
        )
    } else {
        String::new()
    };
    let corrupt = String::from_iter(recovered.corrupt_snapshots.iter().map(|file| {
        format!(
            "\n  WARNING: the snapshot {file} is corrupt, so this server replays the log from an earlier point. If \
             you have deployed a release within the period that the history covers, that can produce a different \
             state. In that case, do not start this server, and recover the directory of another member instead."
        )
    }));
    let timers = if recovered.recovery.options.pauses_timers { PAUSED_TIMERS.into() } else { String::new() };
    let warnings = [timers, corrupt, original, other_groups(&groups, group), ahead_of_clock(revision)].concat();
    let text = format!(
        "{loss}Server {id} is now the only member of group {group}. Revisions continue after {revision}.\n  \
         What to do:\n    \
         1. {start} and check your data.\n    \
         2. {add}.\n    \
         3. Until this server runs the group, do not start it on the old servers, where it could continue as the old \
         group.\
         {locks}{warnings}"
    );

    output.finish(
        &json!({
            "group": group.0, "server": id, "dropped": dropped, "revision": revision,
            "lineage": recovered.lineage.to_string(), "corrupt_snapshots": recovered.corrupt_snapshots,
        }),
        &text,
    )
}

/// Whether a recovery has replaced the entry that has this revision in the saved copy, and the server can start.
fn is_recovered_before(directory: &Path, copy: &Path, group: GroupId, revision: u64) -> bool {
    let records = |path| offline::read_history(path, group, revision).into_iter().flatten().map_while(Result::ok);
    let Some(cut) = records(copy).find(|record| record.revision == revision) else { return false };
    let replacement = records(directory).find(|record| record.position.index == cut.position.index);

    replacement.is_some_and(|record| record.kind == HistoryRecordKind::Recovery)
        && offline::inspect(directory).is_ok_and(|report| !report.groups.iter().any(is_unfinished))
}

/// Asks the operator to confirm a recovery.
fn unconfirmed(warning: &str) -> Failure {
    Failure::new(format_args!(
        "read this first.\n\n{warning}\n\nNothing was changed. To proceed, add --i-accept-that-data-may-be-lost."
    ))
}

/// Checks that a directory belongs to this cluster and server, as far as the operator has specified them.
fn check_owner(directory: &Path, cluster: Option<&str>, id: Option<u64>) -> Result<(), Failure> {
    let owner = offline::inspect(directory)?;
    if cluster.is_some_and(|cluster| cluster != owner.cluster.as_str()) || id.is_some_and(|id| id != owner.server.0) {
        return Err(Failure::new(format_args!(
            "{} belongs to server {} of cluster {}: check the path, --id and --cluster (or RAFT_CLUSTER)",
            quoted(directory.display()),
            owner.server,
            owner.cluster
        )));
    }
    Ok(())
}

/// Describes how a recovery affects the other groups in the directory.
fn other_groups(groups: &[GroupReport], recovered: GroupId) -> String {
    let others = groups.iter().filter(|group| group.group != recovered && group.needs_recovery);
    let stopped = Vec::from_iter(others.map(|group| group.group));

    if stopped.is_empty() {
        String::new()
    } else {
        format!(
            "\n  The directory is a copy, so these groups cannot start on it: {}. Replace this server in those groups. \
             If they have also lost their quorum, `raftctl inspect` prints the recovery commands.",
            list(stopped)
        )
    }
}

/// Returns a warning if `revision` is ahead of the clock. A new group derives its first revision from the clock, so it
/// would issue lower revisions.
pub(crate) fn ahead_of_clock(revision: u64) -> String {
    let clock = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    match Duration::from_micros(revision).saturating_sub(clock).as_secs() / 60 {
        0 => String::new(),
        minutes => format!(
            "\n  The revisions are {} ahead of this machine's clock, from which a new group would derive its first \
             revision. Check the clock. If you bootstrap a new group to replace this one before that time has passed, \
             set its `revision_floor` above the last revision.",
            humantime::format_duration(Duration::from_secs(60 * minutes))
        ),
    }
}
