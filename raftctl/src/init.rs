//! `raftctl init`, which creates a cluster from servers with empty directories.

use std::time::{Duration, Instant};

use raft_engine::Role;
use raft_engine::operator::ConnectFailure;
use serde_json::json;

use crate::arguments::Target;
use crate::connection::{connect, explain};
use crate::output::{Exit, Failure, Output};
use crate::status::answered;
use crate::survey::{Absence, QueriedServer, Scope, Survey};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) fn init(target: &Target, limit: Duration, output: Output) -> Result<Exit, Failure> {
    wait_for_a_listener(target, limit, output)?;
    let survey = answered(target, Scope::Reachable)?;
    let mut groups = survey.answers().flat_map(|(_, answer)| answer.groups.iter());
    let is_created = match survey.answers().min_by_key(|(asked, _)| asked.is_witness()) {
        Some((first, answer)) if groups.all(|group| group.role == Role::Bootstrapping) => {
            if first.is_witness() && answer.setting("id") != Some("auto") {
                return Err(Failure::usage(format_args!(
                    "{} is a witness, which does not know the other members: pass a full server to --address",
                    first.name()
                )));
            }
            output.note("waiting for all initial members");
            connect(target, &first.address)?.init_cluster(limit).map_err(explain)?
        }
        _ => false,
    };

    let text =
        if is_created { "the cluster has been created" } else { "the cluster already exists, so nothing was changed" };
    output.finish(&json!({ "created": is_created }), text)
}

/// Waits while nothing listens at any of the addresses, because an installer may have started the servers a moment ago.
fn wait_for_a_listener(target: &Target, limit: Duration, output: Output) -> Result<(), Failure> {
    let (began, mut note) = (Instant::now(), Some("waiting for a server to start"));
    let is_down = |it: &QueriedServer| matches!(it.result, Err(Absence { cause: ConnectFailure::NotListening, .. }));
    while Survey::take(target, Scope::Named)?.servers.iter().all(is_down) && began.elapsed() < limit {
        note.take().inspect(|note| output.note(note));
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}
