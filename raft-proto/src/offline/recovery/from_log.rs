//! Recovers a group from the log that a server would start with.
//!
//! This also unblocks a group when no member has an intact copy of an entry, by discarding the log from the first
//! corrupt entry onward. It is the only way to use a directory that was rejected as a copy. Such a directory may be
//! missing votes and entries, so it must never participate in its old lineages again.

use super::plan::{FormerGroup, Plan, check_options, sole_voter_configuration};
use crate::offline::directory::{open, owner, stored_groups};
use crate::offline::refusal::RecoveryRefusal;
use crate::offline::report::GroupReport;
use crate::storage::{Owner, Storage};
use crate::stored::{Standing, StoredGroup};
use crate::types::{ClusterId, Format, GroupId, Position, ReadFiles, RecoveryOptions, ServerId, WallTime};

/// Specifies the group to recover and the directory that the caller expects.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecoveryRequest {
    /// The cluster to which the directory must belong.
    pub cluster: ClusterId,
    /// The server to which the directory must belong.
    pub server: ServerId,
    /// The group.
    pub group: GroupId,
    /// The last entry in the group's log, as reported by [`inspect`](crate::offline::inspect). It proves that the
    /// caller has inspected the directory.
    pub last: Position,
    /// Additional options from the operator.
    pub options: RecoveryOptions,
    /// The time of day.
    pub clock: WallTime,
}

/// Opens the directory, and checks that the group can be recovered and that it matches the request.
pub(super) fn plan(
    files: &mut dyn ReadFiles,
    request: &RecoveryRequest,
    newest: Format,
    seed: [u8; 32],
) -> Result<(Storage, Plan), RecoveryRefusal> {
    let &RecoveryRequest { ref cluster, server, group, options, clock, .. } = request;
    check_options(options)?;
    let owner = owner(files)?;
    if owner.is_witness {
        return Err(RecoveryRefusal::Witness);
    }
    let (storage, mut directory) = open(files, Owner { cluster: cluster.clone(), server, ..owner }, newest, seed)?;

    let groups = stored_groups(&storage, &mut directory);
    let Some(found) = groups.iter().find(|stored| stored.log.group == group) else {
        return Err(RecoveryRefusal::NoGroup { group, known: groups.iter().map(|stored| stored.log.group).collect() });
    };
    // This applies to every group, because the server cannot start until that recovery is complete.
    if let Some(unfinished) = groups.iter().find(|stored| stored.standing() == Standing::RewindUnfinished) {
        return Err(RecoveryRefusal::Unfinished { group: unfinished.log.group });
    }

    let report = GroupReport::new(&storage, found)?;
    if found.log.snapshot.is_none() && found.decoded.as_ref().is_ok_and(|it| it.bootstrap.origin.is_some()) {
        return Err(RecoveryRefusal::NoFirstSnapshot(group));
    }
    let named = report.configuration.member(server).filter(|member| member.identity == directory.identity);
    let Some(member) = named else {
        return Err(RecoveryRefusal::NotMember { server, group, index: report.configuration_index });
    };
    check_request(request, found, &report)?;

    let configuration = sole_voter_configuration(&report.configuration, member);
    let former = FormerGroup {
        group,
        lineage: found.encoded_lineage(),
        configuration: report.configuration,
        term: report.term.max(report.last.term),
        committed: report.commit_index,
        kept: (report.last, report.last_revision),
        dropped: report.entries_after_corruption,
        last_term: report.last.term,
        reached: (found.log.last_log_time, found.log.last_revision),
    };
    Ok((storage, Plan::new((cluster, &directory), former, configuration, (options, clock))?))
}

/// Checks that the recovery has a purpose, and that the caller has seen the end of the log.
fn check_request(request: &RecoveryRequest, found: &StoredGroup, report: &GroupReport) -> Result<(), RecoveryRefusal> {
    let &RecoveryRequest { server, group, last, .. } = request;
    if report.voters() == [server.0]
        && report.entries_after_corruption == 0
        && report.standing == Standing::Startable
        // An operator may repeat a recovery to supply options that were forgotten.
        && (request.options == RecoveryOptions::default() || report.last != last)
    {
        let (index, is_recovered) = (report.configuration_index, found.is_configured_by_recovery());
        return Err(RecoveryRefusal::OnlyVoter { server, group, index, is_recovered });
    }

    // A copy may have been recovered without its manifest being updated. Repeating the same request redoes both steps.
    let latest = found.decoded.as_ref().ok().and_then(|decoded| decoded.recoveries.last());
    let is_repeated = report.needs_recovery
        && latest.is_some_and(|(entry, recovery)| entry.index == report.last.index && recovery.kept == last);
    if report.last != last && !is_repeated {
        return Err(RecoveryRefusal::OtherPosition { group, given: last, found: report.last });
    }
    Ok(())
}
