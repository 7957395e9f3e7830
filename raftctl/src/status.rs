//! `raftctl status`, `health` and `watch`: a survey and its diagnosis.

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::time::Duration;

use raft_engine::operator::{EventKind, GroupSummary, InactiveGroups};
use raft_engine::{
    AutomaticChecks, CheckResult, Configuration, GroupId, GroupStatus, Member, MemberRole, Role, ServerId,
};
use serde_json::{Value, json};

use crate::arguments::Target;
use crate::diagnosis::{Finding, Health, Problem, command, diagnose, latest_event, spare_voters, without_spare_voters};
use crate::output::{Exit, Failure, Output, check_result_name, heading, list, table, with_names};
use crate::survey::{Answer, QueriedServer, Scope, Survey};
use crate::versions;

/// The problems that a healthy group appears to have if its leader changes during a survey.
const LEADER_CHANGE_SYMPTOMS: [Problem; 4] =
    [Problem::NoLeader, Problem::CutOff, Problem::Behind, Problem::OtherGroups];
/// How long to wait for a leader change to complete. A transfer normally takes a few milliseconds.
const LEADER_CHANGE_TIME: Duration = Duration::from_millis(250);

pub(crate) fn status(target: &Target, output: Output) -> Result<Exit, Failure> {
    let (json, text, health) = describe(&confirmed(|| Survey::take(target, Scope::Groups), diagnose)?);
    output.show(&json, &text)?;
    Ok(health.exit())
}

pub(crate) fn watch(target: &Target, interval: Duration, output: Output) -> Result<Exit, Failure> {
    let clear_screen = if std::io::stdout().is_terminal() { "\x1b[H\x1b[2J" } else { "" };
    loop {
        let (json, text, _) = describe(&confirmed(|| Survey::take(target, Scope::Groups), diagnose)?);
        output.show(&json, &format!("{clear_screen}{text}"))?;
        std::thread::sleep(interval);
    }
}

pub(crate) fn health(target: &Target, is_local: bool, output: Output) -> Result<Exit, Failure> {
    let scope = if is_local { Scope::Named } else { Scope::Groups };
    let survey = confirmed(|| Survey::take(target, scope), diagnose)?;
    let findings = diagnose(&survey);

    let text =
        headline(&survey, &findings) + &other_addresses(&survey) + &inactive_groups(&survey) + &problems(&findings);
    output.show(&summary(&survey, &findings), &with_names(&text, survey.configuration.as_deref()))?;
    if !is_local {
        return Ok(Health::of(&findings).exit());
    }

    let is_ready =
        |asked: &QueriedServer| asked.answer().and_then(Answer::active).is_some_and(|it| it.health.is_ready());
    Ok(if survey.servers.iter().all(is_ready) {
        Exit::Done
    } else {
        Health::of(&findings).max(Health::Degraded).exit()
    })
}

/// Takes a survey, and takes it again if a leader change could explain one of the problems from `find_problems`. The
/// servers do not respond at the same instant, so one may already know a leader that another has yet to hear from.
///
/// The second survey is final. With more attempts, a group that keeps losing its leader would usually look healthy.
fn confirmed<S>(
    mut take_survey: impl FnMut() -> Result<S, Failure>,
    find_problems: impl Fn(&S) -> Vec<Finding>,
) -> Result<S, Failure> {
    let survey = take_survey()?;
    if !find_problems(&survey).iter().any(|finding| LEADER_CHANGE_SYMPTOMS.contains(&finding.problem)) {
        return Ok(survey);
    }

    std::thread::sleep(LEADER_CHANGE_TIME);
    take_survey()
}

/// Takes a survey. Fails with a diagnosis if no server responds.
pub(crate) fn answered(target: &Target, scope: Scope) -> Result<Survey, Failure> {
    let survey = Survey::take(target, scope)?;
    if survey.answers().next().is_none() {
        return Err(Failure::new(format_args!("no server could be queried\n{}", problems(&diagnose(&survey)))));
    }
    Ok(survey)
}

/// Returns the full status as JSON and as text, along with the overall health.
pub(crate) fn describe(survey: &Survey) -> (Value, String, Health) {
    let findings = diagnose(survey);
    let mut rows = vec![heading("SERVER ADDRESS MEMBER STATE TERM COMMIT DURABLE APPLIED SNAPSHOT RELEASE PEERS")];
    rows.extend(survey.servers.iter().map(row));
    let mut text = format!("{}\n{}", headline(survey, &findings), table(&rows));
    if let Some(target) = changing_to(survey) {
        text += &format!(
            "\nThe membership is changing to {}. To abort, run {}.\n",
            list(target),
            command(survey, "cancel")
        );
    }
    text.extend(versions::describe(survey).map(|(_, text)| text));

    text += &other_addresses(survey);
    text += &inactive_groups(survey);
    text += &problems(&findings);
    text.extend(unconfirmed(survey));
    text.extend(unchecked(survey));
    if findings.is_empty() {
        text += "\nNo problems found. If servers return different results, run `raftctl check-consistency`.\n";
        let warnings =
            survey.servers.iter().filter_map(|asked| latest_event(asked, |event| event.kind == EventKind::Warning));
        text.extend(warnings.map(|warning| format!("Recent warning (may already be resolved): {warning}\n")));
    }

    if spare_voters(survey, &findings) == Some(0) {
        text += "\nWARNING: losing one more voter would stop the group. ";
        let is_small = |config: &Configuration| config.voters().count() + config.vacancies.len() < 3;
        text += if survey.configuration.as_deref().is_some_and(is_small) {
            "It has fewer than three voters. Use `raftctl add` to add a server or a witness.\n"
        } else {
            "Do not stop any other voter until the problems above are fixed.\n"
        };
    }

    text.extend(without_spare_voters(survey));

    let text = with_names(&text, survey.configuration.as_deref());
    (status_json(survey, &findings), text, Health::of(&findings))
}

pub(crate) fn status_json(survey: &Survey, findings: &[Finding]) -> Value {
    let mut json = summary(survey, findings);
    json["servers"] = survey.servers.iter().map(server_json).collect();
    json["versions"] = json!(versions::describe(survey).map(|(json, _)| json));
    json["changing_to"] = json!(changing_to(survey));
    json
}

/// Returns the target members of the membership change in progress.
fn changing_to(survey: &Survey) -> Option<Vec<u64>> {
    let change = survey.configuration.as_ref()?.change.as_ref()?;
    Some(change.target.iter().map(|member| member.id.0).collect())
}

fn headline(survey: &Survey, findings: &[Finding]) -> String {
    if Health::of(findings) == Health::Unknown {
        let Survey { group, cluster, .. } = survey;
        return format!("the health of group {group} of cluster {cluster} is unknown: no server could be queried\n");
    }

    let detail = match survey.leader() {
        Some(id) if survey.has_rival_leader() => {
            format!("SPLIT BRAIN: server {id} is the leader, but servers with a different history have elected another")
        }
        Some(id) if findings.iter().any(|finding| finding.problem == Problem::OtherLineage) => {
            format!("server {id} is the leader, but some servers have a different history")
        }
        Some(id) => format!("server {id} is the leader"),
        None if survey.is_deleted() => "it has been deleted".into(),
        None => "no leader is known".into(),
    };
    format!("group {} of cluster {} is {}: {detail}\n", survey.group, survey.cluster, Health::of(findings).name())
}

/// Describes the specified addresses that do not lead to an additional server.
fn other_addresses(survey: &Survey) -> String {
    let note = |(address, server): &(String, Option<ServerId>)| match server {
        Some(id) => format!("\nNote: {address} also leads to server {id}.\n"),
        None => format!("\nNote: nothing listens at {address}, and no current member has that address.\n"),
    };
    survey.other_addresses.iter().map(note).collect()
}

/// Describes the other groups that the servers know of, but that none of them has started. This is not a problem in
/// itself, because an application may start its groups on demand.
fn inactive_groups(survey: &Survey) -> String {
    let answers = || survey.answers().map(|(_, answer)| answer);
    let started = BTreeSet::from_iter(answers().flat_map(|answer| answer.groups.iter()).map(|summary| summary.id));
    let note = |what: &str, select: fn(&InactiveGroups) -> &[GroupId]| {
        let groups = answers().flat_map(|answer| select(&answer.inactive));
        let groups = BTreeSet::from_iter(groups.filter(|&&id| id != survey.group && !started.contains(&id)));
        let (count, first) = (groups.len(), list(groups.iter().take(10)));
        (count > 0).then(|| format!("\nNote: other groups {what}: {count} total, including {first}.\n"))
    };

    let stopped = note("have data, but are not running on any server that responded", |groups| &groups.stopped);
    let omitted =
        note("were omitted from a restored backup, or were recovered on other servers", |groups| &groups.omitted);
    stopped.into_iter().chain(omitted).collect()
}

pub(crate) fn problems(findings: &[Finding]) -> String {
    findings.iter().map(|finding| format!("\n{finding}")).collect()
}

fn summary(survey: &Survey, findings: &[Finding]) -> Value {
    json!({
        "cluster": survey.cluster,
        "group": survey.group.0,
        "health": Health::of(findings).name(),
        "leader": survey.leader().map(|id| id.0),
        "term": survey.best_informed().map(|(_, status)| status.term),
        "spare_voters": spare_voters(survey, findings),
        "other_addresses": survey.other_addresses.iter()
            .map(|(address, server)| json!({ "address": address, "server": server.map(|id| id.0) }))
            .collect::<Value>(),
        "problems": findings.iter().map(Finding::json).collect::<Value>(),
    })
}

#[deny(clippy::wildcard_enum_match_arm)]
pub(crate) fn role_of(member: &Member) -> &'static str {
    match member.role {
        MemberRole::Voter if member.is_witness => "witness",
        MemberRole::Voter => "voter",
        MemberRole::Learner => "learner",
        _ => unreachable!("the lint ensures that every variant is matched"),
    }
}

fn state_of(asked: &QueriedServer) -> String {
    match asked.answer() {
        None => "no answer".into(),
        Some(answer) if answer.server.stopped.is_some() => "stopped".into(),
        Some(Answer { is_deleted: true, .. }) => "deleted".into(),
        Some(Answer { group: None, .. }) => "not started".into(),
        Some(Answer { group: Some(GroupStatus { stopped: Some(_), .. }), .. }) => "stopped".into(),
        Some(Answer { group: Some(status), .. }) => status.role.to_string(),
    }
}

fn row(asked: &QueriedServer) -> Vec<String> {
    let name = asked.member.as_ref().and_then(|member| member.name).map(|name| format!(" ({name})"));
    let server = list(asked.id()) + &name.unwrap_or_default();
    let mut row = vec![server, asked.address.clone(), list(asked.member.as_ref().map(role_of)), state_of(asked)];
    if let Some(Answer { server, group: Some(status), .. }) = asked.answer() {
        row.extend([status.term, status.commit_index, status.durable_index].map(|number| number.to_string()));
        let applied = (!asked.is_witness()).then_some(status.applied_index);
        row.extend([
            list(applied),
            status.snapshot_index.to_string(),
            versions::release(asked),
            list(&server.connected_peers),
        ]);
    }
    row
}

fn numbers(ids: &[ServerId]) -> Vec<u64> {
    ids.iter().map(|id| id.0).collect()
}

fn server_json(asked: &QueriedServer) -> Value {
    json!({
        "id": asked.id().map(|id| id.0),
        "address": asked.address,
        "member": asked.member.as_ref().map(role_of),
        "state": state_of(asked).replace(' ', "-"),
        "error": asked.result.as_ref().err().map(|absence| &absence.message),
        "server": asked.answer().map(|Answer { server, health, groups, .. }| json!({
            "identity": server.identity.to_string(),
            "incarnation": server.incarnation.number,
            "release": server.release,
            "log_recovered": server.log_recovered,
            "stopped": server.stopped,
            "disk_full": health.is_disk_full,
            "disk_stalled": health.is_disk_stalled,
            "log_writes": server.log_writes,
            "log_bytes": server.log_bytes,
            "connected_peers": numbers(&server.connected_peers),
            "heard_peers": numbers(&health.heard_peers),
            "groups": groups.iter().map(summary_json).collect::<Value>(),
        })),
        "group": asked.answer().and_then(|answer| answer.group.as_ref()).map(group_json),
    })
}

fn summary_json(summary: &GroupSummary) -> Value {
    json!({
        "id": summary.id.0,
        "role": summary.role.to_string(),
        "term": summary.term,
        "leader": summary.leader.map(|id| id.0),
        "commit_index": summary.commit_index,
        "applied_index": summary.applied_index,
        "health": summary.health.to_string(),
        "unheard_voter": summary.unheard_voter.map(|id| id.0),
    })
}

fn group_json(status: &GroupStatus) -> Value {
    json!({
        "role": status.role.to_string(),
        "health": status.health.to_string(),
        "ready": status.health.is_ready(),
        "term": status.term,
        "leader": status.leader.map(|id| id.0),
        "leader_silence_ms": status.leader_silence_ms,
        "commit_index": status.commit_index,
        "delivered_index": status.delivered_index,
        "applied_index": status.applied_index,
        "applied_revision": status.applied_revision,
        "first_index": status.first_index,
        "last_index": status.last_index,
        "durable_index": status.durable_index,
        "snapshot_index": status.snapshot_index,
        "stopped": status.stopped,
        "not_bootstrapped": status.not_bootstrapped,
        "newest_format": status.supported_versions.format.0,
        "oldest_version": status.supported_versions.versions.map(|versions| versions.oldest),
        "newest_version": status.supported_versions.versions.map(|versions| versions.newest),
        "outdated": status.outdated,
        "damage": status.damage,
        "wall_time_fault": status.wall_time_fault,
        "followers": status.followers.iter()
            .map(|(id, durable)| json!({ "id": id.0, "durable_index": durable }))
            .collect::<Value>(),
        "transferring_to": status.transferring_to.map(|id| id.0),
        "removed": status.removed,
        "consistency_check": status.consistency_check.as_ref().map(|check| {
            json!({ "result": check_result_name(check.result()), "index": check.index })
        }),
        "automatic_checks": status.automatic_checks.map(automatic_checks_name),
        "diverged": status.divergence.as_ref().map(|divergence| divergence.check.index),
    })
}

fn automatic_checks_name(checks: AutomaticChecks) -> &'static str {
    match checks {
        AutomaticChecks::On => "on",
        AutomaticChecks::Off => "off",
        AutomaticChecks::NoDigest => "no-digest",
        AutomaticChecks::SlowDigest => "slow-digest",
        _ => "unknown",
    }
}

/// Returns a note about the groups whose leaders have found the digest too slow for automatic checks.
fn unchecked(survey: &Survey) -> Option<String> {
    let led = survey.answers().flat_map(|(_, answer)| answer.groups.iter()).filter(|it| it.role == Role::Leader);
    let slow = led.filter(|summary| summary.automatic_checks == Some(AutomaticChecks::SlowDigest));
    let groups = BTreeSet::from_iter(slow.map(|summary| summary.id));
    let first = groups.first()?;
    Some(format!(
        "\nThese groups are unchecked, because their digests take more than 10 ms: {} ({} total). Run `raftctl \
         check-consistency --group {first}` when a pause is acceptable.\n",
        list(groups.iter().take(10)),
        groups.len()
    ))
}

/// Returns a note if the latest consistency check had too few digests to confirm the state.
fn unconfirmed(survey: &Survey) -> Option<String> {
    let check = survey.best_informed()?.1.consistency_check.as_ref()?;
    let is_unconfirmed = check.result() == CheckResult::Undecided && check.digests().next().is_some();
    is_unconfirmed
        .then(|| format!("\nThe state is unconfirmed, because too few replicas reported a digest: {check}.\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the index of the survey that is reported, given the problem codes that each survey would find.
    fn reported(surveys: &[&[Problem]]) -> Option<usize> {
        let mut indexes = 0..;
        let find_problems = |&index: &usize| surveys[index].iter().map(|&it| Finding::degraded(it, "")).collect();
        confirmed(|| Ok(indexes.next().unwrap()), find_problems).ok()
    }

    #[test]
    fn a_survey_is_repeated_once_if_a_leader_change_could_explain_a_problem() {
        assert_eq!(reported(&[&[]]), Some(0));
        assert_eq!(reported(&[&[Problem::ServerDown]]), Some(0));
        assert_eq!(reported(&[&[Problem::Behind], &[]]), Some(1));
        assert_eq!(reported(&[&[Problem::ServerDown, Problem::CutOff], &[Problem::ServerDown]]), Some(1));
        assert_eq!(reported(&[&[Problem::NoLeader], &[Problem::NoLeader], &[]]), Some(1));
    }
}
