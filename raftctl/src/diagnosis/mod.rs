//! Turns a survey into findings, each with a cause, evidence and a remedy. This module performs no network I/O.
//!
//! `absent` diagnoses servers that did not respond, `present` those that did, and `group` the group as a whole.
//! `member` explains the health that a member reports for itself, and `outsiders` covers addresses and servers that are
//! not known to be members. `joining` covers servers that have yet to join, and `others` the other groups. The remedies
//! match docs/operating/troubleshooting.md. A remedy that can lose data is always listed after the safe one.

mod absent;
mod finding;
mod group;
mod joining;
mod member;
mod others;
mod outsiders;
mod present;
mod problem;

use std::time::{Duration, SystemTime};

use raft_engine::ServerId;
use raft_engine::operator::{EventKind, EventReport};

pub(crate) use self::finding::{Finding, Health};
pub(crate) use self::group::spare_voters;
pub(crate) use self::others::without_spare_voters;
pub(crate) use self::problem::Problem;
use crate::survey::{Answer, QueriedServer, Survey};

/// The maximum age of a relevant event. A server repeats an event at least every ten minutes while its cause persists.
const RECENT: Duration = Duration::from_secs(11 * 60);

/// Returns all findings, most severe first.
pub(crate) fn diagnose(survey: &Survey) -> Vec<Finding> {
    if survey.is_deleted() {
        let finding = Finding::unavailable(Problem::GroupDeleted, format!("group {} has been deleted", survey.group));
        let finding = finding
            .step("If you meant another group, specify it with --group. A new group needs a new ID.")
            .step("If it was deleted by mistake, see \"Restoring one group\" in docs/operating/backups.md.");
        let Some((waiting, _)) = survey.answers().find(|(_, answer)| answer.is_waiting_for_group()) else {
            return vec![finding];
        };
        return vec![finding.step(format!(
            "Start the remaining servers, because {} is waiting to learn whether one of them has a restored copy of \
             the group. If none has, and they are permanently gone, run `raftctl delete-group {} \
             --i-accept-that-its-data-is-lost`.",
            waiting.name(),
            survey.group
        ))];
    }

    let has_left = |answer: &Answer| answer.inactive.discarded.contains(&survey.group);
    let have_all_responded = survey.answers().count() == survey.servers.len();
    if survey.configuration.is_none() && have_all_responded && survey.answers().any(|(_, answer)| has_left(answer)) {
        let cause = format!("group {} has moved to servers that are not at --address", survey.group);
        return vec![
            Finding::unavailable(Problem::GroupNotStarted, cause).step("Add one of its members to --address."),
        ];
    }

    let mut findings = group::findings(survey);
    findings.extend(survey.servers.iter().filter_map(|asked| {
        let mut finding = match &asked.result {
            Ok(answer) => outsiders::duplicate(survey, asked).or_else(|| present::finding(survey, asked, answer))?,
            Err(absence) if asked.member.is_none() => outsiders::unidentified(survey, &asked.address, absence),
            Err(absence) => absent::finding(survey, asked, absence),
        };
        finding.server = asked.id();
        Some(finding)
    }));

    findings.extend(outsiders::rival(survey));
    findings.extend(joining::missing_voters(survey));
    findings.extend(others::findings(survey, &findings));

    findings.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    findings
}

/// Returns the most important cause and the first step to fix it, or `None` if the group is healthy. If the group is
/// unavailable, a voter's problem takes precedence.
pub(crate) fn advice(survey: &Survey, findings: &[Finding]) -> Option<(String, String)> {
    let worst = findings.first()?;
    let is_of_voter = |finding: &&Finding| {
        finding.server.is_some_and(|id| survey.configuration.as_ref().is_none_or(|config| config.is_voter(id)))
    };
    let (cause, finding) = match findings.iter().find(is_of_voter) {
        Some(of_voter) if worst.severity >= Health::Unavailable => {
            (format!("group {} is {}: {}", survey.group, worst.severity.name(), of_voter.cause), of_voter)
        }
        _ => (worst.cause.clone(), worst),
    };
    Some((cause, finding.remedy.first().cloned().unwrap_or_default()))
}

/// Formats the server's latest event that satisfies `is_wanted`, provided that it is recent.
pub(crate) fn latest_event(asked: &QueriedServer, is_wanted: impl Fn(&EventReport) -> bool) -> Option<String> {
    let event = asked.answer()?.events.iter().rfind(|event| is_wanted(event))?;
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let age = now.saturating_sub(Duration::from_millis(event.at_ms));
    (age < RECENT).then(|| format!("{}, {} s ago: {}", asked.name(), age.as_secs(), event.text))
}

/// Returns the latest event about connections to this server from each of up to two other servers.
fn refusals_of(survey: &Survey, asked: &QueriedServer) -> Vec<String> {
    let names_address = |text: &str| text.split(' ').any(|word| word.trim_end_matches([':', ',']) == asked.address);
    let is_about = |event: &EventReport| {
        event.group.is_none_or(|_| event.kind == EventKind::Refused)
            && (event.peer.is_some_and(|peer| asked.id() == Some(peer)) || names_address(&event.text))
    };
    let others = survey.servers.iter().filter(|other| other.address != asked.address);
    others.filter_map(|other| latest_event(other, is_about)).take(2).collect()
}

/// Formats a `raftctl` command for the surveyed group.
pub(crate) fn command(survey: &Survey, words: impl std::fmt::Display) -> String {
    match survey.group.0 {
        1 => format!("`raftctl {words}`"),
        group => format!("`raftctl {words} --group {group}`"),
    }
}

/// Formats the command that discards a server's copy of the surveyed group, which belongs to another lineage.
fn discard(survey: &Survey, asked: &QueriedServer) -> String {
    let address = crate::output::quoted(&asked.address);
    format!("`raftctl discard-group {} --address {address} --i-accept-that-data-may-be-lost`", survey.group)
}

/// Returns whether the leader admits named servers without an operator, as far as is known.
fn replaces_automatically(survey: &Survey) -> bool {
    let leader = survey.best_informed().and_then(|(asked, _)| asked.answer());
    leader.is_none_or(|leader| leader.setting("replace_after_ms") != Some("off"))
}

/// Returns an ID that no surveyed group or server uses, after skipping this many.
fn free_id(survey: &Survey, skipped: usize) -> u64 {
    let highest = survey.servers.iter().filter_map(QueriedServer::id).fold(survey.highest_id, ServerId::max);
    highest.0.saturating_add(1 + skipped as u64)
}

/// Describes how an empty named server takes over from member `old`, as a clause that completes a sentence.
fn succession(survey: &Survey, old: ServerId) -> String {
    if replaces_automatically(survey) {
        return format!("it replaces server {old} automatically as long as the group has a leader");
    }
    let add = command(survey, format_args!("add ID HOST:PORT --replace {old}"));
    format!("automatic replacement is disabled, so run {add} with the ID shown in its status")
}

/// Describes how to replace a member, as a clause that completes a sentence.
fn replacement(survey: &Survey, old: Option<ServerId>) -> String {
    let found = survey.answers().find(|(asked, _)| asked.id() == old);
    let dependence = found.and_then(|(asked, answer)| others::dependence(survey, asked, answer));
    dependence.unwrap_or_else(|| replacement_of_lost(survey, old))
}

/// Like [`replacement`], for a server whose directory is of no use to any group.
fn replacement_of_lost(survey: &Survey, old: Option<ServerId>) -> String {
    let (Some(configuration), Some(old), Some((contact, _))) = (&survey.configuration, old, survey.best_informed())
    else {
        let status = command(survey, "status");
        return format!(
            "replace it with a server that has a new ID. For instructions, run {status} against another member"
        );
    };
    if let Some(name) = configuration.member(old).and_then(|member| member.name) {
        return format!("start {name} with the same arguments and an empty directory: {}", succession(survey, old));
    }

    let is_member = configuration.member(old).is_some();
    let answer = survey.answers().find(|(asked, _)| asked.id() == Some(old)).map(|(_, answer)| answer);
    if !is_member && answer.is_some_and(|answer| answer.setting("id") == Some("auto")) {
        return "start it with the same arguments and an empty directory".into();
    }

    // Suggest a different ID for each server that is not running the group, because new servers must not share an ID.
    let inactive = survey.servers.iter().filter(|asked| asked.answer().is_none_or(|answer| answer.active().is_none()));
    let new = free_id(survey, inactive.filter_map(QueriedServer::id).filter(|&id| id < old).count());
    let has_metadata = configuration.member(old).is_some_and(|member| !member.metadata.is_empty());
    let metadata = if has_metadata { " --metadata TEXT" } else { "" };
    let (kind, join) = if configuration.is_witness(old) {
        ("witness", String::new())
    } else {
        ("server", format!(", have it join through {}", contact.address))
    };

    let replace = if is_member { format!(" --replace {old}") } else { String::new() };
    let has_others =
        survey.others.iter().filter_map(|other| other.configuration.as_ref()).any(|it| it.member(old).is_some());
    let all =
        if has_others { ". To replace it in its other groups too, pass --all-groups instead of --group" } else { "" };

    format!(
        "replace server {old}{}: start a new {kind} with ID {new} and an empty directory{join}, then run {} with its \
         address and the same options as this command{all}. Never reuse ID {old} with a different directory",
        if survey.leader().is_none() { " once the group has a leader" } else { "" },
        command(survey, format_args!("add {new} HOST:PORT{replace}{metadata}")),
    )
}

/// Returns the finding for a replica that stopped because it has diverged.
fn diverged(asked: &QueriedServer) -> Finding {
    let name = asked.name();
    Finding::degraded(
        Problem::Diverged,
        format!("the state of {name} has diverged, so the group has stopped on that server"),
    )
    .step("Save a copy of its data directory and the application logs, so that you can investigate the cause.")
    .step(NOT_DETERMINISTIC)
    .step("If the cause is a faulty release or a rollback, follow docs/operating/upgrades.md#rolling-back-a-bug.")
    .step(format!(
        "Restart {name} with the code that originally ran these commands. If the application keeps its own state \
             on disk, remove that state first."
    ))
    .step(format!(
        "If it stops again, restart {name} with the setting on_divergence=resync, which replaces its state with \
             the leader's."
    ))
    .step("If no server can reproduce the state, see docs/operating/monitoring.md.")
}

const OTHER_RELEASE: &str = "If the protocol versions differ, use raftctl from the same release as that server.";

const NOT_DETERMINISTIC: &str = "Find the cause. Look for a command that was changed without a new version, for clock \
                                 reads, random numbers and hash table iteration order in `apply`, and for an \
                                 `evaluate` that keeps its writes.";
