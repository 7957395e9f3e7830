//! Commands that act on a group (membership changes, leadership transfer, snapshots, consistency checks, stopping and
//! deletion), and the command that changes server settings.

use std::time::Duration;

use raft_engine::operator::{Operator, OperatorError};
use raft_engine::{CheckResult, GroupId, MemberChange, MemberRole, NotApplied, Priority, ServerId};
use serde_json::{Value, json};

use crate::arguments::{Change, MemberRef, Target};
use crate::connection::{connect, explain};
use crate::output::{Exit, Failure, Output, check_result_name, list, with_names};
use crate::status::answered;
use crate::survey::{Scope, credentials, timeout};
use crate::{abandon, init};

/// The default timeout for a change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the leader waits for the replicas' digests by default.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) fn change(target: &Target, change: Change, output: Output) -> Result<Exit, Failure> {
    let group = GroupId(target.group);
    let limit = target.timeout.unwrap_or(CHANGE_TIMEOUT);
    let change_members = |changes, text: String| {
        let changed = connect_to_leader(target)?.change_members(group, changes, limit);
        output.finish(&json!({ "index": changed.map_err(explain)? }), &text)
    };
    let finish = |(json, text): (Value, String)| output.finish(&json, &text);

    match change {
        Change::Init => init::init(target, limit, output),
        Change::Add { id, member_address: address, replace, learner, metadata, .. } => {
            let replace = replace.map(|member| resolve(target, member)).transpose()?;
            if replace == Some(id) {
                let problem = format!("server {id} cannot replace itself: give the new server another ID");
                return Err(Failure::usage(problem));
            }

            let role = if learner { MemberRole::Learner } else { MemberRole::Voter };
            let (priority, metadata) = (Priority::DEFAULT, metadata.map(String::into_bytes));
            let (id, members) = (ServerId(id), answered(target, Scope::Reachable)?.configuration);
            let current_role = members.and_then(|members| members.member(id).map(|member| member.role));
            let mut changes = match (current_role, role) {
                (Some(MemberRole::Learner), MemberRole::Voter) => {
                    let mut changes =
                        vec![MemberChange::SetRole { id, role }, MemberChange::SetAddress { id, address }];
                    changes.extend(metadata.map(|metadata| MemberChange::SetMetadata { id, metadata }));
                    changes
                }
                _ => vec![MemberChange::Add { id, role, priority, address, metadata: metadata.unwrap_or_default() }],
            };

            changes.extend(replace.map(|old| MemberChange::Remove { id: ServerId(old) }));
            let instead = replace.map(|old| format!(", replacing server {old}")).unwrap_or_default();
            change_members(changes, format!("server {id} is now a member{instead}"))
        }
        Change::Remove { id, .. } => {
            let id = resolve(target, id)?;
            let text = format!(
                "server {id} is no longer a member. If it has other groups, free its space with `raftctl discard-group \
                 {group}`; otherwise stop it"
            );
            change_members(vec![MemberChange::Remove { id: ServerId(id) }], text)
        }
        Change::Move { id, member_address: address, .. } => {
            let id = resolve(target, id)?;
            let members = answered(target, Scope::Reachable)?.configuration;
            let mut others = members.iter().flat_map(|it| &it.members).filter(|member| member.id != ServerId(id));
            if let Some(other) = others.find(|member| member.address == address) {
                let problem = format!("server {} has that address: if it has moved too, move it first", other.id);
                return Err(Failure::usage(problem));
            }
            let text = format!("server {id} now has address {address}");
            change_members(vec![MemberChange::SetAddress { id: ServerId(id), address }], text)
        }
        Change::Priority { id, priority } => {
            let id = resolve(target, id)?;
            let priority = Priority::new(priority.into()).expect("the argument parser checks the range");
            let text = format!("server {id} now has priority {}", priority.get());
            change_members(vec![MemberChange::SetPriority { id: ServerId(id), priority }], text)
        }
        Change::ResetTime => change_members(
            vec![MemberChange::ResetWallTime],
            "the wall time will be reset to the voters' clocks at the next heartbeat".into(),
        ),
        Change::Cancel => finish(cancel(target, limit)?),
        Change::Transfer { to } => {
            let to = to.map(|member| resolve(target, member)).transpose()?;
            finish(transfer(target, to, limit)?)
        }
        Change::Upgrade => {
            let mut operator = connect_to_leader(target)?;
            operator.upgrade(group, limit).map_err(explain)?;
            let format = operator.group_status(group, limit).map_err(explain)?.versions.format;
            let text = format!("group {group} uses format {format}, the newest that all members support");
            output.finish(&json!({ "format": format.0 }), &text)
        }
        Change::Snapshot => finish(snapshot(target, limit)?),
        Change::CheckConsistency { keep } => {
            let keep = keep.map(|member| resolve(target, member)).transpose()?;
            check_consistency(target, keep.map(ServerId), output)
        }
        Change::StopGroup => {
            let mut operator = connect_to_named(target)?;
            let (_, id) = (operator.stop_group(group, limit).map_err(explain)?, operator.server());
            let text = format!("group {group} has stopped on server {id}; only the application can restart it");
            output.finish(&json!({ "server": id.0, "group": group.0 }), &text)
        }
        Change::AbandonGroup { id, is_accepted } => {
            abandon::abandon_group(&Target { group: id, ..target.clone() }, is_accepted, limit, output)
        }
        Change::Drain { .. } | Change::Rebalance { .. } | Change::DiscardGroup { .. } => {
            unreachable!("see `placement`")
        }
        Change::DeleteGroup { id, is_accepted } => {
            delete_group(&Target { group: id, ..target.clone() }, is_accepted, limit, output)
        }
        Change::Set { settings } => set(target, &settings, output),
    }
}

/// Returns the ID of a member. While a server is being replaced, two members have its name, which is then rejected.
fn resolve(target: &Target, member: MemberRef) -> Result<u64, Failure> {
    let name = match member {
        MemberRef::Id(id) => return Ok(id),
        MemberRef::Name(name) => name,
    };

    let configuration = answered(target, Scope::Reachable)?.configuration;
    let members = configuration.iter().flat_map(|configuration| &configuration.members);
    let ids = Vec::from_iter(members.filter(|member| member.name == Some(name)).map(|member| member.id));
    match ids[..] {
        [id] => Ok(id.0),
        [] => Err(Failure::usage(format_args!("no member is named {name}: run `raftctl members` to list them"))),
        _ => Err(Failure::usage(format_args!("servers {} are both named {name}: specify an ID", list(ids)))),
    }
}

/// Takes a snapshot on one server. It is not an error if the latest snapshot is already up to date.
fn snapshot(target: &Target, limit: Duration) -> Result<(Value, String), Failure> {
    let (group, mut operator) = (GroupId(target.group), connect_to_named(target)?);
    let (revision, is_new) = match operator.snapshot(group, limit) {
        Ok(revision) => (revision, true),
        Err(busy @ OperatorError::NotApplied(NotApplied::Busy)) => {
            let status = operator.group_status(group, limit).map_err(explain)?;
            // Operators use this command to avoid a replay, so entries that are not applied yet also count.
            if status.snapshot_index < status.last_index {
                return Err(explain(busy));
            }
            (status.applied_revision, false)
        }
        Err(error) => return Err(explain(error)),
    };

    let id = operator.server();
    let mut text = format!("the snapshot of server {id} covers every command up to revision {revision}");
    if !is_new {
        text += "; no new snapshot was written, because nothing has been applied since the last one";
    }
    Ok((json!({ "server": id.0, "revision": revision, "written": is_new }), text))
}

fn delete_group(target: &Target, is_accepted: bool, limit: Duration, output: Output) -> Result<Exit, Failure> {
    let (group, survey) = (GroupId(target.group), answered(target, Scope::Reachable)?);
    if !survey.is_deleted() {
        if !is_accepted {
            let members = list(survey.configuration.iter().flat_map(|config| &config.members).map(|member| member.id));
            return Err(Failure::usage(format_args!(
                "nothing was changed. This command permanently deletes group {group} and all its data from these \
                 servers: {members}. To proceed, add --i-accept-that-its-data-is-lost"
            )));
        }
        connect_to_leader(target)?.delete_group(group, limit).map_err(explain)?;
    } else if is_accepted {
        for (waiting, _) in survey.answers().filter(|(_, answer)| answer.is_waiting_for_group()) {
            connect(target, &waiting.address)?.delete_group(group, limit).map_err(explain)?;
        }
    }

    let text = format!("group {group} has been deleted. Members that are down will be notified when they reconnect");
    output.finish(&json!({ "group": group.0 }), &text)
}

/// Changes settings on each server. Continues past servers that are down or reject the change, then returns the first
/// failure.
fn set(target: &Target, settings: &[(String, String)], output: Output) -> Result<Exit, Failure> {
    credentials(target)?;

    let (mut servers, mut failures) = (Vec::new(), Vec::new());
    let mut revoked = String::new();
    let mut is_lasting = settings.iter().all(|(name, _)| name == "revoked_clients");
    for address in &target.address {
        let set = connect(target, address).and_then(|mut operator| {
            let changed = operator.set(settings.to_vec(), timeout(target)).map_err(explain)?;
            revoked = changed.into_iter().find(|(name, _)| name == "revoked_clients").unwrap_or_default().1;
            is_lasting &= operator.keeps_revocations();
            Ok(operator.server().0)
        });
        match set {
            Ok(id) => servers.push(id),
            Err(failure) => failures.push(failure),
        }
    }

    if is_lasting && !servers.is_empty() {
        let text = format!(
            "these servers have stored the change, and pass it on to every server that is or becomes reachable: {}\nrevoked clients: {}",
            list(&servers),
            if revoked == "-" { "none" } else { &revoked }
        );
        failures.iter().for_each(|failure| output.note(failure));
        return output.finish(&json!({ "servers": servers, "warning": null }), &text);
    }
    if let Some(first) = failures.into_iter().next() {
        if !servers.is_empty() {
            output.note(format_args!("the settings were changed only on these servers: {}", list(&servers)));
        }
        return Err(first);
    }

    let sets_limit = settings.iter().any(|(name, value)| name == "version_limit" && value != "off");
    let warning = sets_limit.then_some(
        "version_limit does not survive a restart, and an upgrade restarts every server. Also set it in the servers' \
         configuration. It does not lower the version of a group that has already been upgraded",
    );
    let mut text = format!("these servers will use the new settings until they restart: {}", list(&servers));
    text.extend(warning.map(|warning| format!("\nWARNING: {warning}")));
    output.finish(&json!({ "servers": servers, "warning": warning }), &text)
}

/// Cancels the membership change in progress. Returns the result as JSON and as text.
pub(crate) fn cancel(target: &Target, limit: Duration) -> Result<(Value, String), Failure> {
    let index = connect_to_leader(target)?.cancel_change(GroupId(target.group), limit).map_err(explain)?;
    Ok((json!({ "index": index }), "the membership change was canceled".into()))
}

/// Transfers leadership. Returns the result as JSON and as text.
pub(crate) fn transfer(target: &Target, to: Option<u64>, limit: Duration) -> Result<(Value, String), Failure> {
    let group = GroupId(target.group);
    let mut operator = connect_to_leader(target)?;
    let members = operator.group_status(group, limit).ok().and_then(|status| status.configuration);
    let leader = operator.transfer_leadership(group, to.map(ServerId), limit).map_err(explain)?;
    Ok((json!({ "leader": leader.0 }), with_names(&format!("server {leader} is now the leader"), members.as_deref())))
}

#[deny(clippy::wildcard_enum_match_arm)]
fn check_consistency(target: &Target, keep: Option<ServerId>, output: Output) -> Result<Exit, Failure> {
    let (group, limit) = (GroupId(target.group), target.timeout.unwrap_or(CHECK_TIMEOUT));
    let mut leader = connect_to_leader(target)?;
    let members = leader.group_status(group, limit).ok().and_then(|status| status.configuration);
    let check = match keep {
        Some(keep) => leader.resync_from(group, keep, limit),
        None => leader.check_consistency(group, limit),
    };
    let check = check.map_err(explain)?;

    let different = check.replicas.iter().map(|(id, _)| *id).filter(|id| check.differs_from_majority(*id));
    let different = list(different.map(|id| format!("server {id}")));

    let is_complete = check.digests().count() == check.replicas.len();
    let meaning = match check.result() {
        CheckResult::Agreed if is_complete => "All replicas agree.".to_owned(),
        CheckResult::Agreed => "The check is incomplete, because not every replica reported a digest. Run `raftctl \
                                status` to find out why, and then check again."
            .into(),
        CheckResult::Diverged if keep.is_some() => {
            format!("The state of {different} is being replaced. Run `raftctl status` to follow the progress.")
        }
        CheckResult::Diverged => format!("The group will stop on {different}. Run `raftctl status` for next steps."),
        CheckResult::Split => "No state has a majority. Run `raftctl status` for next steps.".to_owned(),
        CheckResult::Undecided => "Too few servers reported a digest. Check that all servers are running and that the \
                                   application provides digests."
            .into(),
        _ => unreachable!("the lint ensures that every variant is matched"),
    };

    let result = check_result_name(check.result());
    let replicas =
        check.replicas.iter().map(|(id, reply)| json!({ "id": id.0, "digest": reply.given().map(|d| d.to_string()) }));
    let json = json!({ "result": result, "index": check.index, "replicas": replicas.collect::<Vec<_>>() });
    output.show(&json, &with_names(&format!("{result}: {check}\n{meaning}"), members.as_deref()))?;
    Ok(if keep.is_some() || (check.result() == CheckResult::Agreed && is_complete) { Exit::Done } else { Exit::Failed })
}

/// Connects to the leader, or to the server that is most likely to find it.
fn connect_to_leader(target: &Target) -> Result<Operator, Failure> {
    let survey = answered(target, Scope::Reachable)?;
    let best = survey.best_informed().map(|(asked, _)| asked).or(survey.answers().map(|(asked, _)| asked).next());
    connect(target, &best.expect("at least one server responded").address)
}

/// Connects to the server at `--address`, for commands that apply to a single server.
pub(crate) fn connect_to_named(target: &Target) -> Result<Operator, Failure> {
    if target.address.len() > 1 {
        return Err(Failure::usage("this command applies to one server; pass a single address to --address"));
    }
    connect(target, target.address.first().map_or("", String::as_str))
}
