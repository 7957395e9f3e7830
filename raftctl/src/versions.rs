//! The upgrade section of `raftctl status`: the group's format and version, what is blocking an upgrade, and whether
//! members can still be downgraded.

use raft_engine::{SupportedVersions, Versions};
use serde_json::{Value, json};

use crate::diagnosis::command;
use crate::output::list;
use crate::survey::{QueriedServer, Survey};

/// A format or version upgrade that at least one member supports.
struct Pending {
    /// The highest format or version that any member supports.
    next: u32,
    /// The members that block the upgrade, because they did not respond or do not allow a higher value.
    held_by: Vec<u64>,
    /// A human-readable reason for each blocking member.
    causes: String,
}

fn supported(asked: &QueriedServer) -> Option<SupportedVersions> {
    Some(asked.answer()?.active()?.supported_versions)
}

/// Returns the pending upgrade, if any. `known` returns the highest value that a member supports, where applicable, and
/// `allowed` the highest value that it permits.
fn pending(
    survey: &Survey,
    current: u32,
    known: impl Fn(SupportedVersions) -> Option<u32>,
    allowed: impl Fn(SupportedVersions) -> u32,
) -> Option<Pending> {
    let members = || survey.servers.iter().filter(|asked| asked.member.is_some());
    let next = members().filter_map(|asked| known(supported(asked)?)).max().filter(|next| *next > current)?;

    let holds = |asked: &&QueriedServer| supported(asked).is_none_or(|supported| allowed(supported) <= current);
    let cause = |asked: &QueriedServer| match supported(asked).map(&known) {
        None if asked.answer().is_some() => format!("{}, which is not running the group", asked.name()),
        None => format!("{}, which is not responding", asked.name()),
        Some(Some(known)) if known <= current => format!("{}, which is running older software", asked.name()),
        Some(_) => format!("{}, which has a `version_limit` or a pending migration", asked.name()),
    };
    let held_by = members().filter(holds).filter_map(|asked| Some(asked.id()?.0)).collect();
    Some(Pending { next, held_by, causes: Vec::from_iter(members().filter(holds).map(cause)).join(", and for ") })
}

/// Describes whether members can be downgraded to a build that supports only the `current` format and version.
fn downgrade(survey: &Survey, current: Versions, formats: Option<&Pending>, versions: Option<&Pending>) -> String {
    // An upgrade entry keeps older software from starting, even if it is not committed or has stopped the group.
    let logged = |asked: &QueriedServer| Some(asked.answer()?.group.as_ref()?.configuration.as_ref()?.versions);
    let members = || survey.servers.iter().filter(|asked| asked.member.is_some());
    let highest = members().filter_map(logged).map(|versions| (versions.format, versions.host)).max();
    if let Some((format, host)) = highest.filter(|highest| *highest > (current.format, current.host)) {
        return format!(
            "An upgrade to format {format} and version {host} may already be committed, so do not downgrade members."
        );
    }
    if let Some(Pending { next, .. }) = versions.filter(|pending| pending.held_by.is_empty()) {
        return format!("Nothing holds back the upgrade to version {next}, so do not downgrade members.");
    }

    // A server's groups share its build and its directory.
    let answers = || members().filter_map(QueriedServer::answer);
    let format = answers().map(|answer| answer.health.directory_format).fold(current.format, Ord::max);
    let host = answers()
        .flat_map(|answer| answer.groups.iter())
        .map(|group| group.logged_version)
        .fold(current.host, Ord::max);
    if (format, host) != (current.format, current.host) {
        return format!(
            "Because of other groups on the same servers, a downgraded build must support format {format} and, in \
             those groups, version {host}."
        );
    }

    let unknown = Vec::from_iter(members().filter(|asked| logged(asked).is_none()).map(QueriedServer::name));
    if !unknown.is_empty() {
        format!(
            "Members can only be downgraded to a build that supports both. Before a downgrade, check that {} has not \
             logged an upgrade.",
            list(unknown)
        )
    } else if formats.is_some() || versions.is_some() {
        "Members can still be downgraded to any build that supports both.".into()
    } else {
        "No member supports anything newer. Members can only be downgraded to a build that supports both.".into()
    }
}

/// Describes the upgrade state as JSON and as text. Returns `None` if no server is running the group.
pub(crate) fn describe(survey: &Survey) -> Option<(Value, String)> {
    let (informed, status) = survey.best_informed()?;
    let Versions { format, host, .. } = status.versions;
    let of_library = |supported: SupportedVersions| u32::from(supported.format.0);
    let formats = pending(survey, format.0.into(), |supported| Some(of_library(supported)), of_library);
    let versions =
        pending(survey, host, |supported| Some(supported.versions?.newest), |supported| supported.allowed_version());

    let evaluates = status.versions.evaluates;
    let can_evaluate = |supported: SupportedVersions| supported.versions.map(|_| supported.evaluates.into());
    let switch = pending(survey, evaluates.into(), can_evaluate, |supported| supported.allows_switch(host).into());

    let downgrade = downgrade(survey, status.versions, formats.as_ref().or(switch.as_ref()), versions.as_ref());
    let mut text = format!("\nThe group uses format {format} and version {host}. {downgrade}\n");
    match &switch {
        None if evaluates => text += "It runs commands on the leader, so every build also needs `evaluate`.\n",
        None => {}
        Some(switch) if switch.held_by.is_empty() => {
            text += "It is switching to `evaluate`, which every build will need.\n"
        }
        Some(Pending { causes, .. }) => text += &format!("The switch to `evaluate` is waiting for {causes}.\n"),
    }

    if let Some(Pending { next, held_by, causes }) = &formats {
        let upgrade = command(survey, "upgrade");
        text += &match informed.answer().and_then(|answer| answer.setting("upgrade_after_ms")?.parse().ok()) {
            _ if !held_by.is_empty() => format!("The upgrade to format {next} is waiting for {causes}.\n"),
            Some(wait) => {
                let wait = humantime::format_duration(std::time::Duration::from_millis(wait))
                    .to_string()
                    .replace("day", " day");
                format!(
                    "Format {next} will be enabled once all members have supported it for {wait}, or when you run \
                     {upgrade}.\n"
                )
            }
            None => format!("Format {next} will be enabled when you run {upgrade}.\n"),
        };
    }
    if let Some(Pending { next, causes, .. }) = versions.as_ref().filter(|pending| !pending.held_by.is_empty()) {
        text += &format!("The upgrade to version {next} is waiting for {causes}.\n");
    }

    let json = |pending: Option<Pending>| {
        pending.map(|Pending { next, held_by, .. }| json!({ "next": next, "held_by": held_by }))
    };
    Some((
        json!({
            "format": format.0, "version": host, "pending_format": json(formats), "pending_version": json(versions),
            "evaluates": evaluates,
        }),
        text,
    ))
}

/// Formats the server's release, followed by its state machine version if that is greater than 0.
pub(crate) fn release(asked: &QueriedServer) -> String {
    let version = supported(asked)
        .and_then(|supported| supported.versions)
        .map(|versions| versions.newest)
        .filter(|version| *version > 0);
    let version = version.map(|version| format!(" (version {version})")).unwrap_or_default();
    asked.answer().map(|answer| format!("{}{version}", answer.server.release)).unwrap_or_default()
}
