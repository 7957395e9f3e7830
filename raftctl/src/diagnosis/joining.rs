//! Advice for servers that are waiting to join a group, and for groups that are waiting for servers.

use raft_engine::{Configuration, GroupId, ServerId, ServerName, Vacancy};

use super::{Finding, Problem, command, discard, free_id, replacement, replaces_automatically};
use crate::output::{list, quoted};
use crate::survey::{Answer, QueriedServer, Survey};

const FIX_OTHERS_FIRST: &str = "Another server has the group's data. This server can join only once the group has a \
                                leader, so fix the other problems first.";

fn start_over(survey: &Survey) -> String {
    format!(
        "If no full server has the group's data anymore, restore a backup, or run {} to start a new, empty cluster. If \
         a witness has entries of the old group, first run `raftctl discard-group` on it.",
        command(survey, "init")
    )
}

/// The option that a command needs if the application stores something in the members' metadata.
fn metadata(survey: &Survey, is_witness: bool) -> &'static str {
    let mut members = survey.configuration.iter().flat_map(|configuration| &configuration.members);
    if !is_witness && members.any(|member| !member.metadata.is_empty()) { " --metadata TEXT" } else { "" }
}

/// Formats the command that adds a server that responded.
pub(super) fn add(survey: &Survey, asked: &QueriedServer, replaced: Option<ServerId>) -> String {
    let (id, address, metadata) = (list(asked.id()), quoted(&asked.address), metadata(survey, asked.is_witness()));
    let replace = replaced.map(|old| format!(" --replace {old}")).unwrap_or_default();
    command(survey, format_args!("add {id} {address}{replace}{metadata}"))
}

/// Returns the remedy for a server that has started the group but is not part of it yet.
pub(super) fn steps(survey: &Survey, asked: &QueriedServer, answer: &Answer) -> Vec<String> {
    let name = answer.setting("name").filter(|_| answer.setting("id") == Some("auto"));
    let running = survey.configuration.as_deref().zip(survey.best_informed()).filter(|_| survey.leader().is_some());
    let Some((configuration, (contact, _))) = running else {
        let awaits_init = answer.group.as_ref().is_some_and(|status| status.awaits_init);
        if awaits_init && survey.configuration.is_none() {
            return before_creation(survey);
        }
        return without_leader(survey, asked, name.is_some());
    };

    let is_own = |other: Option<ServerName>| other.is_some_and(|other| Some(other.as_str()) == name);
    let namesake = configuration.members.iter().find(|member| is_own(member.name)).map(|member| member.id);
    let has_place = namesake.is_some() || configuration.vacancies.iter().any(|vacancy| is_own(vacancy.name));
    let add = add(survey, asked, namesake);

    vec![match name {
        None if configuration.removed.contains(&answer.server.id) => {
            let replacement = replacement(survey, asked.id());
            format!("If it still has its original data directory, run {add}. Otherwise, stop it and {replacement}.")
        }
        None => format!(
            "The group is already running, so this server must join through {} instead of bootstrapping it. Restart it \
             in join mode if necessary, then run {add}.",
            contact.address
        ),
        Some(_)
            if configuration.removed.contains(&answer.server.id) && (has_copy(answer, survey.group) || !has_place) =>
        {
            format!("It has been removed from the group. To have it return, run {add}.")
        }
        Some(_) if has_place && replaces_automatically(survey) => {
            "Wait for it to join automatically. The message above shows what it is waiting for.".into()
        }
        Some(_) if has_place => format!("Automatic replacement is disabled, so run {add}."),
        Some(name) => format!("Add {name} to `initial_members` on the other servers, then run {add}."),
    }]
}

/// Whether a server has entries of the group, or may have some because it has not started the group.
fn has_copy(answer: &Answer, group: GroupId) -> bool {
    let inactive = &answer.inactive;
    answer.group.as_ref().map_or(inactive.stopped.contains(&group), |status| status.last_index > 1)
}

/// The remedy for an empty server if no server that responded has the group.
fn before_creation(survey: &Survey) -> Vec<String> {
    vec![
        "Add the addresses of all members to --address, because the group may be running on the others.".into(),
        "If the cluster has had data, check that every server runs on its original data directory, and that the volume \
         is mounted. If all directories are lost, restore a backup (see docs/operating/disaster-recovery.md)."
            .into(),
        format!(
            "Only if the cluster is new, or its data is to be given up, start all initial members and run {}.",
            command(survey, "init")
        ),
    ]
}

/// The remedy for a waiting server if no leader of the group is known.
fn without_leader(survey: &Survey, asked: &QueriedServer, is_named: bool) -> Vec<String> {
    let (status, group) = (command(survey, "status"), survey.group);
    let has_data = survey.answers().any(|(other, answer)| answer.active().is_some() && !other.is_witness());
    let (start, last) = if is_named {
        (
            "A new group needs all its initial members running in order to bootstrap. If the group already exists, the \
             message above shows what this server is waiting for.",
            if has_data { FIX_OTHERS_FIRST.into() } else { start_over(survey) },
        )
    } else {
        (
            "A new group needs all its members running in order to bootstrap. Start them with the same member list and \
             secret.",
            format!(
                "If a data directory was lost and the group never had a leader, run `raftctl abandon-group {group}` \
                 with all members in --address."
            ),
        )
    };
    let join = format!(
        "If the group is already running elsewhere, pass one of its members to --address as well and run {status} \
         again. A server that is waiting to be added needs {}.",
        add(survey, asked, None)
    );
    vec![start.into(), join, last]
}

/// Reports the voters that a restore or a recovery left out.
pub(super) fn missing_voters(survey: &Survey) -> Option<Finding> {
    let configuration = survey.configuration.as_deref().filter(|configuration| !configuration.vacancies.is_empty())?;
    let (voters, missing) = (configuration.voters().count(), configuration.vacancies.len());
    let cause = format!(
        "group {} was restored or recovered, and has only {voters} of its {} voters",
        survey.group,
        voters + missing
    );

    // A witness can become a voter only after enough full servers have.
    let of_kind = |is_witness| configuration.vacancies.iter().filter(move |vacancy| vacancy.is_witness == is_witness);
    let absent = survey.servers.iter().filter(|asked| asked.member.is_some() && asked.result.is_err()).count();
    let vacancies = of_kind(false).chain(of_kind(true)).zip(absent..);
    let steps = vacancies.map(|(vacancy, skipped)| fill(survey, configuration, vacancy, skipped));

    let remove = |vacancy: &Vacancy| {
        let name = vacancy.name.map(|name| format!(" for {name}")).unwrap_or_default();
        format!("{}{name}", command(survey, format_args!("remove {}", vacancy.id)))
    };
    let finding = Finding::degraded(Problem::MissingVoters, cause).step(
        "If that was a mistake, stop here. See \"If old servers return\" in docs/operating/disaster-recovery.md.",
    );
    let finding = steps.fold(finding, Finding::step);
    Some(finding.step(format!(
        "If the group is meant to have fewer voters, give up each one that will not return: {}.",
        list(configuration.vacancies.iter().map(remove))
    )))
}

/// Describes how to fill a vacancy. If it needs a new ID, it skips this many free ones.
fn fill(survey: &Survey, configuration: &Configuration, vacancy: &Vacancy, skipped: usize) -> String {
    let metadata = metadata(survey, vacancy.is_witness);
    if let Some((asked, answer)) = survey.answers().find(|(_, answer)| answer.server.id == vacancy.id) {
        let (name, add) = (asked.name(), add(survey, asked, None));
        let joins = if vacancy.name.is_some() && replaces_automatically(survey) {
            "It then joins automatically".into()
        } else {
            format!("Then run {add}")
        };
        let discard = discard(survey, asked);
        let first = if has_copy(answer, survey.group) { format!("Run {discard}. Have") } else { "Have".into() };
        return format!("{first} the application on {name} start the group, for example by restarting it. {joins}.");
    }

    if let Some(name) = vacancy.name {
        let start = format!(
            "Start {name} with its usual arguments, unless you already have. If it is running but not listed here, add \
             it to --address. Keep any old directory, which may have other groups, or commands that this one lacks"
        );
        if replaces_automatically(survey) {
            return format!("{start}. With that moved elsewhere and an empty one instead, it joins automatically.");
        }
        let add = command(survey, format_args!("add ID HOST:PORT{metadata}"));
        return format!("{start}. Automatic replacement is disabled, so run {add} with the ID shown in its status.");
    }

    let id = if configuration.removed.contains(&vacancy.id) { free_id(survey, skipped) } else { vacancy.id.0 };
    let (kind, join) = match survey.best_informed() {
        _ if vacancy.is_witness => ("witness", String::new()),
        Some((contact, _)) => ("server", format!(", have it join through {}", contact.address)),
        None => ("server", " in join mode".into()),
    };
    let add = command(survey, format_args!("add {id} HOST:PORT{metadata}"));
    format!(
        "If server {} still has its directory, start it and add it to --address. Otherwise, start a {kind} with ID {id} \
         and an empty directory{join}, then run {add} with its address.",
        vacancy.id
    )
}
