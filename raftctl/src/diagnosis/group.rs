//! Diagnoses problems with the group as a whole.

use std::collections::BTreeSet;

use raft_engine::operator::{Abandonment, ConnectFailure, EventKind};
use raft_engine::{CheckResult, Configuration, GroupStatus, MemberHealth, ServerId};

use super::{Finding, NOT_DETERMINISTIC, Problem, command, latest_event};
use crate::output::{list, quoted};
use crate::survey::bootstrap;
use crate::survey::{Answer, QueriedServer, Survey};

pub(super) fn findings(survey: &Survey) -> Vec<Finding> {
    if survey.answers().next().is_none() {
        return vec![super::outsiders::no_answer(survey)];
    }

    let of_majority = survey.configuration.as_ref().and_then(|config| {
        first_snapshot(survey, config)
            .or_else(|| bootstrap_stuck(survey, config))
            .or_else(|| no_quorum(survey, config))
            .or_else(|| no_disks(survey, config))
    });
    let mut findings: Vec<_> = of_majority
        .or_else(|| no_state(survey))
        .or_else(|| no_leader(survey))
        .or_else(|| none_ready(survey))
        .into_iter()
        .collect();
    findings.extend(split(survey));
    findings.extend(wall_time(survey));
    findings.extend(paused_timers(survey));
    findings.extend(application(survey));
    findings
}

/// If the voters that satisfy `counts` are not a majority, returns them together with the full set of voters. A joint
/// configuration requires a majority of both sets.
fn lacks_majority(
    survey: &Survey,
    configuration: &Configuration,
    counts: impl Fn(&QueriedServer) -> bool,
) -> Option<(Vec<ServerId>, Vec<ServerId>)> {
    let counted: BTreeSet<_> =
        survey.servers.iter().filter(|asked| counts(asked)).filter_map(QueriedServer::id).collect();
    [configuration.voters().collect(), configuration.outgoing_voters.clone()].into_iter().find_map(|voters: Vec<_>| {
        let found: Vec<_> = voters.iter().copied().filter(|id| counted.contains(id)).collect();
        (!voters.is_empty() && found.len() <= voters.len() / 2).then_some((found, voters))
    })
}

/// Returns whether a member is participating in the group, according to the member itself or its peers.
fn works(survey: &Survey, asked: &QueriedServer) -> bool {
    asked.member.as_ref().is_some_and(|member| match asked.answer() {
        Some(answer) => answer.active().is_some() && answer.server.identity == member.identity,
        None => survey.is_heard(member.id),
    })
}

/// Returns whether the group has a leader, and would keep a quorum that includes a full server without these servers.
pub(super) fn survives_without(survey: &Survey, is_lost: impl Fn(&QueriedServer) -> bool) -> bool {
    let Some(configuration) = survey.configuration.as_ref().filter(|_| survey.leader().is_some()) else { return false };
    let remains = |asked: &QueriedServer| works(survey, asked) && !is_lost(asked);
    let has_state = |asked: &QueriedServer| {
        !asked.is_witness() && asked.answer().and_then(Answer::active).is_some_and(|it| it.health.is_ready())
    };
    lacks_majority(survey, configuration, remains).is_none()
        && survey.servers.iter().any(|it| remains(it) && has_state(it))
}

fn has_disk_trouble(asked: &QueriedServer) -> bool {
    asked.answer().is_some_and(|answer| answer.health.is_disk_full || answer.health.is_disk_stalled)
}

/// Returns how many more voters the group can lose and still commit, or `None` if it cannot commit or its membership is
/// unknown. The result is reduced by one if some voters cannot reach each other.
pub(crate) fn spare_voters(survey: &Survey, findings: &[Finding]) -> Option<usize> {
    let configuration = survey.configuration.as_ref()?;
    let is_able = |asked: &&QueriedServer| works(survey, asked) && !has_disk_trouble(asked);
    let able: BTreeSet<_> = survey.servers.iter().filter(is_able).filter_map(QueriedServer::id).collect();

    let halves = [configuration.voters().collect(), configuration.outgoing_voters.clone()];
    let spare =
        |voters: &Vec<ServerId>| voters.iter().filter(|id| able.contains(id)).count().checked_sub(voters.len() / 2 + 1);
    let is_voter = |id: ServerId| configuration.is_voter(id);
    let is_cut =
        findings.iter().any(|finding| finding.problem == Problem::CutOff && finding.server.is_some_and(is_voter));
    let for_quorum = halves.iter().filter(|voters| !voters.is_empty()).map(spare).min()??.saturating_sub(is_cut.into());

    // A voter that is still loading its state counts toward the quorum, but one member must also be able to serve.
    let cannot_serve =
        |asked: &&QueriedServer| asked.answer().and_then(Answer::active).is_some_and(lacks_state_machine);
    let serving = survey.servers.iter().filter(|asked| is_able(asked) && !asked.is_witness() && !cannot_serve(asked));
    Some(for_quorum.min(serving.count().saturating_sub(1)))
}

fn lacks_state_machine(status: &GroupStatus) -> bool {
    matches!(status.health, MemberHealth::Restoring | MemberHealth::CatchingUp | MemberHealth::StateMachineStalled)
}

/// Reports a group that starts from existing data, and has a majority as soon as that data has arrived.
fn first_snapshot(survey: &Survey, configuration: &Configuration) -> Option<Finding> {
    lacks_majority(survey, configuration, |asked| works(survey, asked))?;
    let will_work = |asked: &QueriedServer| works(survey, asked) || asked.awaits_first_snapshot();
    if lacks_majority(survey, configuration, will_work).is_some() {
        return None;
    }

    let group = survey.group;
    let cause = format!("group {group} starts from existing data, which a majority of its voters does not have yet");
    let finding =
        Finding::unavailable(Problem::NotBootstrapped, cause).step("Fix the problems below, or wait if they say so.");
    Some(match bootstrap::assess(&survey.servers) {
        Abandonment::TooLate(_) => finding,
        _ => finding.step(format!(
            "Only if the server that provides the data has lost it, run `raftctl abandon-group {group}`, and have the \
             applications start the group again."
        )),
    })
}

/// Reports a group that has never had a leader on any responding server, and whose bootstrap entry lacks a majority.
fn bootstrap_stuck(survey: &Survey, configuration: &Configuration) -> Option<Finding> {
    if matches!(bootstrap::assess(&survey.servers), Abandonment::TooLate(_)) {
        return None;
    }
    let has_entry = |asked: &QueriedServer| works(survey, asked) && !survey.has_other_lineage(asked);
    let (holders, voters) = lacks_majority(survey, configuration, has_entry)?;

    let group = survey.group;
    let missing = list(voters.iter().filter(|id| !holders.contains(id)).map(|id| format!("server {id}")));
    let cause = format!("the bootstrap of group {group} has not finished, because it is waiting for {missing}");
    Some(
        Finding::unavailable(Problem::BootstrapStuck, cause)
            .step(
                "If those servers still have their data directories, start them. The group then starts automatically.",
            )
            .step(format!(
                "Otherwise, run `raftctl abandon-group {group}`, and have the applications start the group again. \
                 Other groups are not affected."
            )),
    )
}

fn no_quorum(survey: &Survey, configuration: &Configuration) -> Option<Finding> {
    let (working, voters) = lacks_majority(survey, configuration, |asked| works(survey, asked))?;
    let (group, needed) = (survey.group, voters.len() / 2 + 1);
    let missing = list(voters.iter().filter(|id| !working.contains(id)).map(|id| format!("server {id}")));
    let cause = format!(
        "group {group} has lost its quorum and cannot commit: it needs {needed} of its {} voters but has {}",
        voters.len(),
        working.len()
    );
    if survey.answers().any(|(_, answer)| answer.group.as_ref().is_some_and(raft_engine::GroupStatus::is_superseded)) {
        return Some(Finding::unavailable(Problem::NoQuorum, cause).step(
            "These are the old members of a group that has been recovered or restored. Start the recovered server, or \
             see \"If old servers return\" in docs/operating/disaster-recovery.md to keep their data instead.",
        ));
    }
    let finding = Finding::unavailable(Problem::NoQuorum, cause).step(format!(
        "Bring back at least {} of these servers, each with its own data directory: {missing}. See the problems below \
         for instructions. The group then resumes automatically, with no data loss.",
        needed - working.len()
    ));

    // Servers that are still running somewhere have their data, and recovering without them would cause a split brain.
    let may_have_data = |asked: &QueriedServer| match &asked.result {
        Ok(answer) => {
            let is_own = asked.member.as_ref().is_some_and(|member| member.identity == answer.server.identity);
            // A diverged replica can be replaced only while the other replicas form a majority.
            let differs = answer.group.as_ref().is_some_and(|group| group.divergence.is_some());
            is_own && !answer.health.is_directory_refused && !differs
        }
        Err(absence) => {
            works(survey, asked) || matches!(absence.cause, ConnectFailure::Untrusted | ConnectFailure::Closed)
        }
    };
    // A server stops if its disk fails or its files are deleted. It may never return, but it may also have the most
    // recent log, so its directory is still inspected.
    let has_stopped = |asked: &QueriedServer| asked.answer().is_some_and(|answer| answer.server.stopped.is_some());
    if lacks_majority(survey, configuration, |asked| may_have_data(asked) && !has_stopped(asked)).is_none() {
        return Some(finding);
    }

    let mut remaining = survey.answers().filter(|(asked, _)| may_have_data(asked) && !asked.is_witness()).peekable();
    if remaining.peek().is_none() {
        return Some(finding.step(
            "Only if they are permanently lost: run `raftctl inspect DIRECTORY` on every remaining data directory of \
             a full server. It prints the `raftctl recover` command to use. If no such directory remains, restore a \
             backup into a new group (see docs/operating/disaster-recovery.md).",
        ));
    }

    let is_repairing = |answer: &Answer| answer.active().is_some_and(|status| status.damage.is_some());
    let finding = match survey.answers().find(|(_, answer)| is_repairing(answer)) {
        Some((asked, _)) => finding.step(format!(
            "First keep the server running while {} repairs its directory, because its memory may hold the last copy \
             of the data. See its problem below.",
            asked.name()
        )),
        None => finding,
    };

    let remaining = Vec::from_iter(remaining);
    let paths = BTreeSet::from_iter(remaining.iter().map(|(_, answer)| answer.directory()));
    // Equal paths are on different machines.
    let directories = if paths.len() == remaining.len() { Vec::from_iter(paths).join(" ") } else { "COPY...".into() };
    Some(finding.step(format!(
        "Only if they and their disks are permanently lost: recover the group from one remaining server. This can \
         lose data. Make sure that the lost servers cannot restart, and that this command still shows no corrupt \
         data. Then stop {}, copy their data directories to one machine, and compare them: `raftctl inspect \
         {directories}`. The output includes the `raftctl recover` command to use.",
        list(remaining.iter().map(|(asked, _)| asked.name()))
    )))
}

fn no_disks(survey: &Survey, configuration: &Configuration) -> Option<Finding> {
    lacks_majority(survey, configuration, |asked| works(survey, asked) && !has_disk_trouble(asked))?;
    let cause = format!("group {} cannot commit: too few of its voters can write to their disks", survey.group);
    Some(Finding::unavailable(Problem::NoDisks, cause).step("Fix the problems below. The group resumes automatically."))
}

/// Reports a group in which every working full voter is waiting for a snapshot to replace its diverged state.
fn no_state(survey: &Survey) -> Option<Finding> {
    let configuration = survey.configuration.as_ref()?;
    let is_source = |asked: &&QueriedServer| {
        works(survey, asked) && !asked.is_witness() && asked.id().is_some_and(|id| configuration.is_voter(id))
    };
    let is_waiting = |asked: &QueriedServer| {
        asked.answer().and_then(Answer::active).is_some_and(|status| status.divergence.is_some())
    };

    let mut sources = survey.servers.iter().filter(is_source).peekable();
    if sources.peek().is_none() || !sources.all(is_waiting) {
        return None;
    }

    let cause = format!("every running replica of group {} has diverged, so none can provide a snapshot", survey.group);
    Some(
        Finding::unavailable(Problem::NoState, cause)
            .step(NOT_DETERMINISTIC)
            .step("Restart at least one full voter with the code that originally ran the commands.")
            .step(
                "If no server can reproduce the state, restore a backup. Alternatively, stop all servers, and compare \
                 the group's LAST in their data directories. For the highest, add --accept-replayed-state to the \
                 command that `raftctl inspect DIRECTORY` prints (see docs/operating/monitoring.md).",
            ),
    )
}

/// Reports a group that can commit, but in which no state machine is able to apply the commands.
fn none_ready(survey: &Survey) -> Option<Finding> {
    // With `--local`, the other members are unknown.
    survey.configuration.as_ref()?;
    let is_full = |asked: &&QueriedServer| works(survey, asked) && !asked.is_witness();
    let is_unready =
        |asked: &QueriedServer| asked.answer().and_then(Answer::active).is_some_and(|it| !it.health.is_ready());

    let cause = format!("no member of group {} is ready to serve requests", survey.group);
    let finding =
        Finding::unavailable(Problem::NoneReady, cause).step("Fix the problems below, or wait if they say so.");
    survey.servers.iter().filter(is_full).all(is_unready).then_some(finding)
}

fn no_leader(survey: &Survey) -> Option<Finding> {
    if survey.leader().is_some() {
        return None;
    }

    let group = survey.group;
    let Some((asked, status)) = survey.best_informed() else {
        let cause = if survey.answers().any(|(_, answer)| answer.is_waiting_for_group()) {
            format!("group {group} has been started, but is not bootstrapped on any server that responded")
        } else {
            format!("group {group} is not running on any server that responded")
        };
        return Some(Finding::unavailable(Problem::NoLeader, cause).step("Fix the problems below.").step(
            "If the group existed and every copy is lost, restore a backup: see docs/operating/disaster-recovery.md.",
        ));
    };

    let cause = format!(
        "group {group} has no leader: {} has not heard from one for {} ms",
        asked.name(),
        status.leader_silence_ms
    );
    let finding = Finding::unavailable(Problem::NoLeader, cause)
        .evidence(latest_event(asked, |event| event.kind == EventKind::Warning));
    if survey.answers().any(|(_, answer)| answer.active().is_some_and(|status| status.damage.is_some())) {
        return Some(finding.step("A server with corrupt entries cannot become leader. Fix the problems below."));
    }

    let again = command(survey, "status");
    let finding = finding.step(format!("Elections take about a second. Run {again} again and fix any problems shown."));
    let timeout = asked.answer().and_then(|answer| answer.setting("election_timeout_ms")).unwrap_or("?");
    Some(finding.step(format!(
        "If all servers can reach each other but the term (now {}) keeps increasing, the disks or the network are too \
         slow for an election to complete. Increase election_timeout_ms (now {timeout}) on every server and restart \
         the servers.",
        status.term
    )))
}

/// Reports diverged replicas when no state has a majority. If there is a majority, the replicas that differ from it
/// stop and are reported individually.
fn split(survey: &Survey) -> Option<Finding> {
    let checks = survey.answers().filter_map(|(_, answer)| answer.group.as_ref()?.consistency_check.as_ref());
    let check = checks.filter(|check| check.result() == CheckResult::Split).max_by_key(|check| check.index)?;
    let cause = format!("the replicas of group {} have diverged, and no state has a majority", survey.group);
    Some(
        Finding::degraded(Problem::Split, cause)
            .evidence([check.to_string()])
            .step(NOT_DETERMINISTIC)
            .step("Use your application to compare the servers' states, and choose the correct one.")
            .step(format!("Replace the other states with it: {}.", command(survey, "check-consistency --keep ID"))),
    )
}

fn wall_time(survey: &Survey) -> Option<Finding> {
    let fault = survey.best_informed()?.1.wall_time_fault.as_ref()?;
    Some(
        Finding::degraded(Problem::WallTime, format!("in group {}, {fault}", survey.group))
            .step("Check the clocks on the voters' machines and correct any that are wrong. This may be enough.")
            .step(format!(
                "If the clocks are correct, reset the wall time to match them: {}. If this moves the wall time \
                 backward, data that was given a TTL in the meantime will expire later.",
                command(survey, "reset-time")
            )),
    )
}

fn application(survey: &Survey) -> Option<Finding> {
    let problems = Vec::from_iter(
        survey.answers().filter_map(|(asked, answer)| Some((asked, answer.active()?.application_problem.as_ref()?))),
    );
    let names = list(problems.iter().map(|(asked, _)| asked.name()));
    let finding =
        Finding::degraded(Problem::Release, format!("the release on {names} cannot use group {}", survey.group))
            .evidence(BTreeSet::from_iter(problems.iter().map(|(_, problem)| (*problem).clone())))
            .step("Deploy a corrected release there, or the one that works with this data. No data has been lost.");
    (!problems.is_empty()).then_some(finding)
}

fn paused_timers(survey: &Survey) -> Option<Finding> {
    let group = survey.group.to_string();
    let settings = survey.answers().filter_map(|(asked, answer)| Some((asked, answer.setting("paused_timers")?)));
    let paused = Vec::from_iter(settings.filter(|(_, ids)| ids.split(',').any(|id| id == group)));
    let names = list(paused.iter().map(|(asked, _)| asked.name()));
    let mut finding =
        Finding::degraded(Problem::TimersPaused, format!("the timers of group {group} are paused on {names}"))
            .evidence(["its coordination locks and leases do not expire meanwhile".into()])
            .step("Cancel any timer that must not fire, or that has crashed the process.");

    for (asked, ids) in &paused {
        let others = Vec::from_iter(ids.split(',').filter(|id| *id != group)).join(",");
        let others = if others.is_empty() { "-".into() } else { quoted(others) };
        let resume = format!("raftctl set paused_timers={others} --address {}", quoted(&asked.address));
        finding = finding.step(format!("Resume them on {}: `{resume}`", asked.name()));
    }
    (!paused.is_empty()).then_some(finding)
}
