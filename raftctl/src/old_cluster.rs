//! Keeps a restore from replacing a cluster that is still running. The restored server would stop the group on the
//! other members, and take over without the commands since the backup.

use std::collections::BTreeSet;

use raft_engine::backup::Restored;
use raft_engine::operator::ConnectFailure;
use raft_engine::{GroupId, Role};

use crate::arguments::{Restore, Target};
use crate::survey::{Absence, QueriedServer, Scope, Survey};

const CONSEQUENCES: &str = "A restore would discard everything since the backup.\n  What to do:\n    \
    - To replace a lost server, you do not need a backup. Follow `raftctl status`.\n    \
    - To rehearse a restore, pass another name to --cluster and an unused address to --member-address.\n    \
    - To return the whole cluster to the backup, stop all of its servers first.";

/// Fails if one of the restored groups has a leader in the old cluster, or might get one.
pub(crate) fn check_is_down(target: &Target, arguments: &Restore, restored: &Restored) -> Result<(), String> {
    let target = old_servers(target, arguments, restored);
    if target.address.is_empty() || restored.cluster != restored.backup.cluster {
        return Ok(());
    }
    let survey = Survey::take(&target, Scope::Reachable)
        .map_err(|failure| format!("cannot check whether the old cluster is running: {failure}"))?;

    let restored_groups = BTreeSet::<GroupId>::from_iter(restored.groups.iter().map(|it| it.group));
    for (server, answer) in survey.answers() {
        if let Some(group) = answer.groups.iter().find(|it| it.leader.is_some() && restored_groups.contains(&it.id)) {
            let (cluster, name, group) = (&survey.cluster, server.name(), group.id);
            return Err(format!(
                "cluster {cluster} is running, and {name} reports that group {group} has a leader. {CONSEQUENCES}"
            ));
        }
    }

    // If the groups are spread over several servers, those that have been restored are running already.
    if !arguments.groups.is_empty() {
        return Ok(());
    }
    for (server, answer) in survey.answers() {
        if answer.groups.iter().any(|it| it.role != Role::Bootstrapping && restored_groups.contains(&it.id)) {
            return Err(format!(
                "{} of the old cluster is still running, and may have newer data than the backup. {CONSEQUENCES}",
                server.name()
            ));
        }
    }
    match survey.servers.iter().find(|server| is_locked(server)) {
        Some(QueriedServer { address, .. }) => Err(format!(
            "a server is running at {address}, and raftctl lacks the credentials to ask whether it is an old member. \
             {CONSEQUENCES}\n    \
             - If that server is new and empty, pass its --secret-file or --tls-* options.\n    \
             - If the address now belongs to something else, list the other old members in --address."
        )),
        None => Ok(()),
    }
}

/// Returns how to reach the old cluster. Without `--address`, that is through the members in the backup, unless the
/// restored server has a new address and therefore cannot take a member's place.
fn old_servers(target: &Target, arguments: &Restore, restored: &Restored) -> Target {
    let mut target = Target { cluster: Some(restored.cluster.to_string()), ..target.clone() };
    if target.address.is_empty() && arguments.member_address.is_none() {
        let members = restored.groups.iter().flat_map(|group| &group.former_members);
        target.address.extend(BTreeSet::from_iter(members.map(|member| member.address.clone())));
    }
    // A server that requires credentials learns nothing but the cluster's name.
    if target.secret_file.is_none() && target.tls_certificate.is_none() {
        target.plaintext = Some("anywhere".into());
    }
    target
}

/// Whether something accepts connections at the server's address, but does not let raftctl in.
fn is_locked(server: &QueriedServer) -> bool {
    use ConnectFailure::{Closed, Foreign, Untrusted};
    matches!(server.result, Err(Absence { cause: Closed | Foreign | Untrusted, .. }))
}
