//! Relates the surveyed group to the other groups on its servers.

use std::collections::{BTreeMap, BTreeSet};

use raft_engine::GroupId;

use super::{Finding, Problem, diagnose, group, spare_voters};
use crate::output::list;
use crate::survey::{Absence, Answer, QueriedServer, Survey};

/// The maximum number of groups that a message lists.
const MAX_LISTED: usize = 10;

/// Summarizes the problems of the other groups, except those of a server that `reported` already has.
pub(super) fn findings(survey: &Survey, reported: &[Finding]) -> Vec<Finding> {
    let is_reported = |finding: &Finding| {
        finding.server.is_some()
            && reported.iter().any(|it| (it.problem, it.server) == (finding.problem, finding.server))
    };

    // The groups whose most severe problem is the same, with the description of it for the first of them.
    let mut problems = BTreeMap::new();
    for other in &survey.others {
        // A group is judged by its members. A server that has left it may keep running for the sake of other groups.
        let mut findings =
            diagnose(other).into_iter().filter(|it| it.problem != Problem::NotAMember && !is_reported(it));
        if let Some(Finding { problem, server, cause, .. }) = findings.next() {
            problems.entry((problem, server)).or_insert((cause, Vec::new())).1.push(other.group);
        }
    }

    let summarize = |(cause, groups): (String, Vec<GroupId>)| {
        let first = groups[0];
        let cause = match &groups[1..] {
            [] => format!("group {first} has a problem: {cause}"),
            more => format!("group {first} has a problem, like {}: {cause}", name_groups(more)),
        };
        Finding::degraded(Problem::OtherGroups, cause).step(format!("Run `raftctl status --group {first}`."))
    };
    let unlisted = survey.unlisted.iter().map(|(address, Absence { message, .. })| {
        Finding::degraded(
            Problem::OtherGroups,
            format!("the other groups at {address} could not be checked: {message}"),
        )
        .step("Try again. If that server is slow to respond, increase --timeout.")
    });
    problems.into_values().map(summarize).chain(unlisted).collect()
}

/// Returns a warning about the other groups that would stop if they lost one more voter.
pub(crate) fn without_spare_voters(survey: &Survey) -> Option<String> {
    let at_risk = survey.others.iter().filter(|other| spare_voters(other, &[]) == Some(0));
    let groups = Vec::from_iter(at_risk.map(|other| other.group));
    (!groups.is_empty()).then(|| format!("\nWARNING: losing one more voter would stop {}.\n", name_groups(&groups)))
}

/// Returns a clause that warns against emptying a server's directory, if other groups depend on it.
///
/// A group does unless it keeps a quorum, and therefore every committed entry, without that server.
pub(super) fn dependence(survey: &Survey, asked: &QueriedServer, answer: &Answer) -> Option<String> {
    let is_same = |other: &QueriedServer| other.answer().is_some_and(|it| it.server.identity == answer.server.identity);
    let needs_it = |other: &&Survey| {
        let has_copy = other.servers.iter().any(|server| is_same(server) && server.member.is_some());
        has_copy && !group::survives_without(other, is_same)
    };
    let mut groups = Vec::from_iter(survey.others.iter().filter(needs_it).map(|other| other.group));

    // Nothing is known about the copies of a group that does not run anywhere, or that this server did not describe.
    let surveyed = BTreeSet::from_iter(survey.others.iter().map(|other| other.group).chain([survey.group]));
    groups.extend(answer.inactive.stopped.iter().filter(|id| !surveyed.contains(id)));
    if survey.unlisted.iter().any(|(address, _)| *address == asked.address) {
        groups.extend(answer.groups.iter().map(|summary| summary.id).filter(|id| *id != survey.group));
    }

    let (name, first) = (asked.name(), groups.first()?);
    Some(format!(
        "keep the directory of {name}, which may have the only copy of {}. Run `raftctl status --group {first}`, and \
         return here once that is safe",
        name_groups(&groups)
    ))
}

/// "group 7", or "groups 7, 8 and 30 more".
fn name_groups(groups: &[GroupId]) -> String {
    let listed = list(groups.iter().take(MAX_LISTED));
    match groups.len() {
        1 => format!("group {listed}"),
        ..=MAX_LISTED => format!("groups {listed}"),
        count => format!("groups {listed} and {} more", count - MAX_LISTED),
    }
}
