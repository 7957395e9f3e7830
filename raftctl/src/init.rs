//! `raftctl init`, which creates a cluster from servers with empty directories.

use std::thread;
use std::time::Duration;

use raft_engine::operator::Operator;
use serde_json::json;

use crate::arguments::Target;
use crate::changes::{connect, explain};
use crate::output::{Exit, Failure, Output};
use crate::status::answered;
use crate::survey::Scope;

pub(crate) fn init(target: &Target, limit: Duration, output: Output) -> Result<Exit, Failure> {
    let survey = answered(target, Scope::Reachable)?;
    let group = survey.group;
    if let Some((holder, _)) = survey.answers().find(|(_, answer)| answer.configuration().is_some()) {
        let text = format!("the cluster already exists, so nothing was changed: {} has group {group}", holder.name());
        return output.finish(&json!({ "created": false }), &text);
    }

    // Ask all servers at once, because they may not be reachable from here at the addresses that they list.
    let operators: Vec<_> = survey.answers().map(|(asked, _)| connect(target, &asked.address)).collect();
    let operators = operators.into_iter().collect::<Result<Vec<_>, _>>()?;
    let results = thread::scope(|scope| {
        let spawn = |mut operator: Operator| scope.spawn(move || operator.init_cluster(limit));
        let threads = Vec::from_iter(operators.into_iter().map(spawn));
        let results = threads.into_iter().map(|thread| thread.join().expect("the request does not panic"));
        results.collect::<Result<Vec<_>, _>>().map_err(explain)
    })?;

    let is_created = results.contains(&true);
    let text =
        if is_created { "the cluster has been created" } else { "the cluster already exists, so nothing was changed" };
    output.finish(&json!({ "created": is_created }), text)
}
