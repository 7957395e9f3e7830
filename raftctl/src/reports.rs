//! `raftctl members`, `events`, `metrics` and `settings`: parts of a survey, without a diagnosis.

use std::time::{Duration, SystemTime};

use raft_engine::operator::{EventKind, EventReport};
use raft_engine::{GroupId, LogLevel, Member};
use serde_json::{Value, json};

use crate::arguments::Target;
use crate::changes::connect_to_named;
use crate::output::{Exit, Failure, Output, heading, list, plain, table};
use crate::status::{answered, role_of};
use crate::survey::{Answer, Scope, Survey, timeout};

/// The last millisecond that RFC 3339 can represent. Timestamps are clamped because a server may report any value.
const END_OF_9999_MS: u64 = 253_402_300_799_999;

pub(crate) fn members(target: &Target, output: Output) -> Result<Exit, Failure> {
    let Some(configuration) = answered(target, Scope::Members)?.configuration else {
        return Err(Failure::new(format_args!(
            "group {} is not bootstrapped on the servers that responded; run `raftctl status` to see why",
            target.group
        )));
    };

    let metadata = |member: &Member| plain(String::from_utf8_lossy(&member.metadata));
    let mut rows = vec![heading("SERVER ADDRESS MEMBER PRIORITY METADATA")];
    let mut json = Vec::new();
    for member in &configuration.members {
        let (Member { id, address, priority, .. }, role) = (member, role_of(member));
        let priority = priority.get();
        let name = member.name.map(|name| name.to_string());
        let server = name.as_ref().map_or(id.to_string(), |name| format!("{id} ({name})"));
        rows.push(vec![server, address.clone(), role.into(), priority.to_string(), metadata(member)]);
        json.push(json!({
            "id": id.0, "name": name, "address": address, "role": role, "priority": priority,
            "metadata": crate::keys::TextOrBytes(&member.metadata),
        }));
    }

    let highest_id = configuration.highest_id().0;
    let text = format!("{}\nA new server can use an ID above {highest_id}.", table(&rows));
    output.finish(&json!({ "members": json, "highest_id": highest_id }), &text)
}

pub(crate) fn events(target: &Target, only_warnings: bool, last: usize, output: Output) -> Result<Exit, Failure> {
    let survey = answered(target, if only_warnings { Scope::Members } else { Scope::Events })?;
    let of_all = survey.answers().flat_map(|(_, answer)| answer.events.iter().map(|event| (answer.server.id, event)));
    let mut events: Vec<_> = of_all.collect();
    events.sort_by_key(|(_, event)| event.at_ms);

    let mut rows = vec![heading("TIME SERVER LEVEL EVENT")];
    let mut json = Vec::new();
    for (server, event) in &events[events.len().saturating_sub(last)..] {
        rows.push(vec![time_of(event), server.to_string(), level_of(event.level).into(), event.text.clone()]);
        let mut event = event_json(event);
        event["server"] = server.0.into();
        json.push(event);
    }

    finish(&survey, "events", json.into(), &table(&rows), output)
}

pub(crate) fn metrics(target: &Target, output: Output) -> Result<Exit, Failure> {
    let mut operator = connect_to_named(target)?;
    let lines = operator.metrics(GroupId(target.group), timeout(target))?;
    output.finish(&json!({ "server": operator.server().0, "metrics": metrics_json(&lines) }), &lines.join("\n"))
}

pub(crate) fn settings(target: &Target, output: Output) -> Result<Exit, Failure> {
    let survey = answered(target, Scope::Members)?;
    let answers = || survey.answers().map(|(_, answer)| answer);

    let mut rows = vec![heading("SETTING")];
    rows[0].extend(answers().map(|answer| format!("SERVER {}", answer.server.id)));
    let mut shown = std::collections::BTreeSet::new();
    for (name, _) in answers().flat_map(|answer| answer.settings.iter()) {
        if shown.insert(name) {
            rows.push([name.clone()].into_iter().chain(answers().map(|answer| list(answer.setting(name)))).collect());
        }
    }

    let json = answers().map(|answer| json!({ "id": answer.server.id.0, "settings": settings_json(answer) }));
    finish(&survey, "servers", json.collect(), &table(&rows), output)
}

/// Prints the result and lists the servers that did not respond.
fn finish(survey: &Survey, key: &str, json: Value, text: &str, output: Output) -> Result<Exit, Failure> {
    let absent: Vec<_> = survey.servers.iter().filter(|asked| asked.answer().is_none()).collect();
    let addresses: Vec<_> = absent.iter().map(|asked| &asked.address).collect();
    output.show(&json!({ key: json, "no_answer": addresses }), text)?;

    for asked in &absent {
        output.note(format_args!("{} did not respond; see `raftctl status`", asked.name()));
    }
    Ok(Exit::Done)
}

fn time_of(event: &EventReport) -> String {
    let at = SystemTime::UNIX_EPOCH + Duration::from_millis(event.at_ms.min(END_OF_9999_MS));
    humantime::format_rfc3339_millis(at).to_string()
}

#[deny(clippy::wildcard_enum_match_arm)]
pub(crate) fn level_of(level: LogLevel) -> &'static str {
    match level {
        LogLevel::Error => "error",
        LogLevel::Warning => "warning",
        LogLevel::Info => "info",
        _ => unreachable!("the lint ensures that every variant is matched"),
    }
}

#[deny(clippy::wildcard_enum_match_arm)]
pub(crate) fn event_json(event: &EventReport) -> Value {
    let kind = match event.kind {
        EventKind::Bootstrapped => "bootstrapped",
        EventKind::Role => "role",
        EventKind::Configuration => "members",
        EventKind::Removed => "removed",
        EventKind::Diverged => "diverged",
        EventKind::Snapshot => "snapshot",
        EventKind::GroupStopped => "group-stopped",
        EventKind::ServerStopped => "server-stopped",
        EventKind::Refused => "refused",
        EventKind::Warning => "warning",
        EventKind::Deleted => "deleted",
        EventKind::Writable => "writable",
        _ => unreachable!("the lint ensures that every variant is matched"),
    };

    let (group, peer) = (event.group.map(|id| id.0), event.peer.map(|id| id.0));
    json!({
        "time": time_of(event), "level": level_of(event.level), "kind": kind, "group": group, "peer": peer,
        "text": event.text,
    })
}

/// Converts Prometheus samples to a JSON object keyed by metric name and labels.
pub(crate) fn metrics_json(lines: &[String]) -> Value {
    let samples = lines.iter().filter(|line| !line.starts_with('#')).filter_map(|line| line.rsplit_once(' '));
    samples.filter_map(|(name, value)| Some((name, value.parse::<serde_json::Number>().ok()?))).collect()
}

pub(crate) fn settings_json(answer: &Answer) -> Value {
    answer.settings.iter().cloned().collect()
}
