//! Handles the operator queries that only a real server can answer: events, metrics and settings. The endpoint has
//! already authorized the operator, and it limits the response.

use raft_proto::client::OperatorAnswer;
use raft_proto::endpoint::{AdminQuery, HostEvent, NotApplied, Outcome};
use raft_proto::types::{EventReport, GroupId, LogLevel};

use super::shared::Shared;
use crate::config::listed;
use crate::os::sync::lock;

/// Answers a query about the server and one group. If the group is not started, the response covers only the server.
pub(crate) fn answer(shared: &Shared, group: GroupId, question: AdminQuery) -> OperatorAnswer {
    match question {
        AdminQuery::Events { least } => OperatorAnswer::Events(events(shared, group, least)),
        AdminQuery::Metrics => {
            let text = shared.metrics(shared.cell(group)).to_string();
            OperatorAnswer::Metrics(text.lines().map(str::to_owned).collect())
        }
        AdminQuery::Settings => OperatorAnswer::Settings(listed::settings(&lock(&shared.config))),
        AdminQuery::Set { settings } => match shared.set(settings.iter().map(|(key, value)| (&**key, &**value))) {
            Ok(()) => {
                let is_lasting = settings.iter().all(|(key, _)| key == "revoked_clients");
                let settings: Vec<_> = settings.iter().map(|(key, value)| format!("{key}={value}")).collect();
                let duration = if is_lasting { "" } else { "; the change lasts until the server is reopened" };
                let message = format!("an operator has set {}{duration}", settings.join(", "));
                shared.record(&HostEvent::Warning { group: None, message });
                answer(shared, group, AdminQuery::Settings)
            }
            Err(error) => OperatorAnswer::Ended(Outcome::NotApplied(NotApplied::InvalidState(error.to_string()))),
        },
    }
}

fn events(shared: &Shared, group: GroupId, min_level: LogLevel) -> Vec<EventReport> {
    let mut events = shared.history.reports(min_level);
    events.retain(|event| event.group.is_none_or(|id| id == group));
    events.extend(shared.cell(group).into_iter().flat_map(|cell| cell.history.reports(min_level)));
    events.sort_by_key(|event| event.at_ms);
    events
}
