//! `raftctl init`, which creates a cluster from servers with empty directories.

use std::time::Duration;

use raft_engine::Role;
use serde_json::json;

use crate::arguments::Target;
use crate::changes::{connect, explain};
use crate::output::{Exit, Failure, Output};
use crate::status::answered;
use crate::survey::Scope;

pub(crate) fn init(target: &Target, limit: Duration, output: Output) -> Result<Exit, Failure> {
    let survey = answered(target, Scope::Reachable)?;
    let mut groups = survey.answers().flat_map(|(_, answer)| &answer.groups);
    let is_created = match survey.answers().next() {
        Some((first, _)) if groups.all(|group| group.role == Role::Bootstrapping) => {
            output.note("waiting for all initial members");
            connect(target, &first.address)?.init_cluster(limit).map_err(explain)?
        }
        _ => false,
    };

    let text =
        if is_created { "the cluster has been created" } else { "the cluster already exists, so nothing was changed" };
    output.finish(&json!({ "created": is_created }), text)
}
