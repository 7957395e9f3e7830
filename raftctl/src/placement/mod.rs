//! Commands that change many groups at once: `--all-groups`, `drain` and `rebalance`, and also `discard-group`.
//!
//! Each command reads the current `layout`, computes a `plan` from it, and has `execution` carry that out. Nothing is
//! remembered in between, so an interrupted command continues where it stopped when it is repeated.

mod execution;
mod layout;
mod plan;

use std::time::Duration;

use raft_engine::{GroupId, MemberRole, ServerId};
use serde_json::json;

use self::layout::Layout;
use self::plan::{Addition, Plan};
use crate::arguments::{Change, Pacing, Target};
use crate::changes::connect_to_named;
use crate::connection::explain;
use crate::output::{Exit, Failure, Output, list};

/// The default timeout for the change of one group, which may have to transfer a large snapshot.
const GROUP_TIMEOUT: Duration = Duration::from_secs(3600);
/// How long a server waits for a leader's confirmation by default, before it refuses to discard a group.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(10);

/// Carries out a change that applies to all groups.
pub(crate) fn change_all(target: &Target, change: &Change, pacing: Pacing, output: Output) -> Result<Exit, Failure> {
    let limit = target.timeout.unwrap_or(GROUP_TIMEOUT);
    let layout = Layout::read(target, limit, output)?;
    if layout.groups.is_empty() && layout.leaderless().next().is_none() {
        return Err(Failure::unavailable("the servers at --address have no groups: add a server that has some"));
    }
    let plan =
        plan_for(&layout, change).map_err(|reason| Failure::usage(format_args!("nothing was changed: {reason}")))?;

    let steps = Vec::from_iter(plan.steps.iter().map(|step| format!("group {}: {step}", step.group)));
    if pacing.dry_run {
        let text = if steps.is_empty() { "there is nothing to change".into() } else { steps.join("\n") };
        return output.finish(&json!({ "steps": steps }), &text);
    }

    layout.errors.iter().for_each(|error| output.note(format_args!("continuing without a server: {error}")));
    if !steps.is_empty() {
        output.note(format_args!("changing {} groups, {} at a time", steps.len(), pacing.parallel));
    }
    execution::run(target, &layout, &plan, (pacing.parallel.get(), limit), output)?;
    if !plan.unreachable.is_empty() {
        return Err(Failure::unavailable(format_args!(
            "these groups have no leader, and were not changed: {}. Run `raftctl status` for advice, and then repeat \
             this command",
            list(&plan.unreachable)
        )));
    }

    let changed = Vec::from_iter(plan.steps.iter().map(|step| step.group.0));
    let servers = list(layout.servers.keys());
    let text = format!("changed {} of the {} groups on servers {servers}", changed.len(), layout.groups.len());
    output.finish(&json!({ "changed": changed, "groups": layout.groups.len() }), &text)
}

fn plan_for(layout: &Layout, change: &Change) -> Result<Plan, String> {
    match change {
        Change::Add { id, member_address, replace, learner, metadata, .. } => {
            let addition = Addition {
                id: ServerId(*id),
                address: member_address.clone(),
                role: learner.then_some(MemberRole::Learner),
                metadata: metadata.clone().map(String::into_bytes),
            };
            let replaced = replace.map(|member| layout.resolve(member, Some(addition.id))).transpose()?;
            plan::add(layout, &addition, replaced)
        }
        Change::Remove { id, .. } => Ok(plan::remove(layout, layout.resolve(*id, None)?)),
        Change::Move { id, member_address, .. } => plan::relocate(layout, layout.resolve(*id, None)?, member_address),
        Change::Drain { id, .. } => plan::drain(layout, layout.resolve(*id, None)?),
        Change::Rebalance { .. } => plan::rebalance(layout),
        _ => unreachable!("no other change applies to all groups"),
    }
}

/// Discards the copy of one group on the server at `--address`.
pub(crate) fn discard_group(
    target: &Target,
    group: GroupId,
    is_accepted: bool,
    output: Output,
) -> Result<Exit, Failure> {
    let mut operator = connect_to_named(target)?;
    let (server, limit) = (operator.server(), target.timeout.unwrap_or(DISCARD_TIMEOUT));
    operator.discard_group(group, is_accepted, limit).map_err(explain)?;

    // An application that has only this group may exit as soon as it is discarded.
    let text = match operator.inactive_groups(limit).ok().is_none_or(|groups| groups.discarded.contains(&group)) {
        true => format!(
            "server {server} has discarded group {group}. It can rejoin once its application starts the group again, \
             for example after a restart"
        ),
        false => format!("nothing was changed, because server {server} does not have group {group}"),
    };
    output.finish(&json!({ "server": server.0, "group": group.0 }), &text)
}
