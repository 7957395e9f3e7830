//! `raftctl abandon-group`, which gives up a bootstrap that cannot finish.

use std::thread;
use std::time::Duration;

use raft_engine::operator::{Abandonment, Operator};
use serde_json::json;

use crate::arguments::Target;
use crate::connection::{connect, explain};
use crate::output::{Exit, Failure, Output, list};
use crate::status::answered;
use crate::survey::bootstrap::{assess, has_lost_bootstrap};
use crate::survey::{QueriedServer, Scope, Survey, timeout};

/// Selects the servers on which to abandon the group.
fn select(survey: &Survey, is_accepted: bool) -> Result<Vec<&QueriedServer>, Failure> {
    let group = survey.group;
    let losers = Vec::from_iter(survey.servers.iter().filter(|asked| has_lost_bootstrap(survey, asked)));
    if !losers.is_empty() {
        return Ok(losers);
    }

    let unknown = match assess(&survey.servers) {
        Abandonment::TooLate(id) => {
            return Err(Failure::new(format_args!(
                "nothing was changed, because group {group} has finished its bootstrap: server {id} has had a leader \
                 or stores the group's data. Run `raftctl status --group {group}` for advice"
            )));
        }
        Abandonment::Risky(ids) => Vec::from_iter(ids.iter().map(|id| format!("server {id}"))),
        // Without a bootstrap entry, there is no telling how many of the members the silent servers are.
        Abandonment::Safe if survey.configuration.is_none() => {
            survey.servers.iter().filter(|asked| asked.result.is_err()).map(QueriedServer::name).collect()
        }
        Abandonment::Safe => Vec::new(),
    };
    if !unknown.is_empty() && !is_accepted {
        return Err(Failure::usage(format_args!(
            "nothing was changed. Group {group} may have committed commands on these servers, which did not respond \
             with their original data directories: {}. Start them if you can. Otherwise, make sure that they are not \
             running anywhere, and add --i-accept-that-data-may-be-lost",
            list(unknown)
        )));
    }

    let started = Vec::from_iter(survey.answers().filter(|(_, answer)| answer.group.is_some()).map(|(asked, _)| asked));
    if started.is_empty() {
        return Err(Failure::new(format_args!(
            "group {group} is not started on any server that responded: start it with its original arguments first"
        )));
    }
    Ok(started)
}

pub(crate) fn abandon_group(
    target: &Target,
    is_accepted: bool,
    limit: Duration,
    output: Output,
) -> Result<Exit, Failure> {
    // An explicit timeout applies to every member. Those of a stuck bootstrap may be running without being heard.
    let survey = answered(&Target { timeout: Some(timeout(target)), ..target.clone() }, Scope::Members)?;
    let (group, servers) = (survey.group, select(&survey, is_accepted)?);
    let operators: Vec<_> = servers.iter().map(|asked| connect(target, &asked.address)).collect::<Result<_, _>>()?;
    let ids = Vec::from_iter(operators.iter().map(|operator| operator.server().0));

    // Ask all servers at once, so that one that restarts the group quickly does not fetch the old entry from another.
    thread::scope(|scope| {
        let spawn = |mut operator: Operator| scope.spawn(move || operator.abandon_group(group, limit));
        let threads = Vec::from_iter(operators.into_iter().map(spawn));
        threads.into_iter().try_for_each(|thread| thread.join().expect("the request does not panic")).map_err(explain)
    })?;

    let text = format!(
        "the bootstrap of group {group} has been abandoned, and the group has stopped on these servers: {}. To try \
         again, have their applications start the group, or restart them",
        list(&ids)
    );
    output.finish(&json!({ "group": group.0, "servers": ids }), &text)
}
