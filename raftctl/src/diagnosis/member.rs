//! Explains a member's own verdict on its state machine and its speed. The engine makes that verdict, so that `raftctl`
//! agrees with the metrics and with the choice of leader.

use raft_engine::operator::EventKind;
use raft_engine::{GroupStatus, MemberHealth};

use super::{Finding, Problem, command, latest_event};
use crate::survey::{QueriedServer, Survey};

/// Reports a member whose state machine cannot serve requests.
pub(super) fn unready(survey: &Survey, asked: &QueriedServer, status: &GroupStatus) -> Option<Finding> {
    let (name, unapplied) = (asked.name(), unapplied(status));
    let wait = format!(
        "Wait for it to finish, and do not restart another server until {} succeeds.",
        command(survey, "health")
    );

    let restoring = || asked.answer()?.groups.iter().find(|group| group.health == MemberHealth::Restoring);

    Some(match status.health {
        // Groups usually share a thread, and a restart would only repeat the restore.
        MemberHealth::StateMachineStalled if restoring().is_some() => {
            let cause = format!("{name} is busy restoring a snapshot of group {}; {unapplied}", restoring()?.id);
            Finding::degraded(Problem::Restoring, cause).step(wait)
        }
        MemberHealth::Restoring => {
            Finding::degraded(Problem::Restoring, format!("the state machine of {name} is restoring a snapshot"))
                .step(wait)
                .step("If this takes much longer than usual, find out what is blocking the `restore` callback.")
        }
        MemberHealth::CatchingUp => {
            Finding::degraded(Problem::CatchingUp, format!("{name} is catching up; {unapplied}"))
                .evidence(latest_event(asked, |event| event.kind == EventKind::Warning))
                .step(wait)
                .step("If its applied index does not increase, check its disk and network, and the leader's warnings.")
        }
        MemberHealth::StateMachineStalled => {
            let cause = format!("the state machine of {name} has stopped making progress; {unapplied}");
            Finding::degraded(Problem::StateMachineStalled, cause)
                .step(format!("Find out what is blocking the application on {name}, for example with a stack dump."))
                .step(format!("Restart {name} with the same arguments. No data will be lost."))
        }
        _ => return None,
    })
}

/// Reports a member that serves requests, but slowly.
pub(super) fn slow(survey: &Survey, asked: &QueriedServer, status: &GroupStatus) -> Option<Finding> {
    let (name, directory) = (asked.name(), asked.answer()?.directory());
    let finding = match status.health {
        MemberHealth::SlowDisk => {
            Finding::degraded(Problem::SlowDisk, format!("the disk of {name} is slow compared with another member's"))
                .step(format!("Check the disk that holds {directory}, and look for other programs that use it."))
        }
        // A transfer would take a command that hangs to the next leader.
        MemberHealth::SlowStateMachine
            if status.versions.evaluates
                && survey.leader() == asked.id()
                && status.applied_index == status.commit_index =>
        {
            let cause =
                format!("{name} is busy with a command or another callback, and all requests are waiting for it");
            let finding = Finding::degraded(Problem::SlowStateMachine, cause)
                .evidence(latest_event(asked, |event| event.kind == EventKind::Warning))
                .step(format!(
                    "Take a stack dump of {name}. If the work is expected, such as a migration, wait for it."
                ))
                .step(format!(
                    "If it hangs, stop the caller, which would retry on the next leader. Then restart {name}."
                ));
            return Some(finding);
        }
        MemberHealth::SlowStateMachine => {
            let cause = format!("the state machine of {name} is slow; {}", unapplied(status));
            Finding::degraded(Problem::SlowStateMachine, cause)
                .step(format!("Check the CPU load on {name}, and find out what the application is waiting for."))
                .step("If every member is slow, reduce the load or make the commands cheaper.")
        }
        _ => return None,
    };

    let leadership = format!(
        "A slow leader hands over automatically once another voter is clearly faster. To hand over anyway, run {}.",
        command(survey, "transfer")
    );
    Some(if survey.leader() == asked.id() { finding.step(leadership) } else { finding })
}

fn unapplied(status: &GroupStatus) -> String {
    format!("committed entries not yet applied: {}", status.commit_index.saturating_sub(status.applied_index))
}
