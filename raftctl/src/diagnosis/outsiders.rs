//! Diagnoses addresses and servers that are not known to be members of the group.
//!
//! If such an address cannot be queried, the cause is as likely to be an argument of `raftctl` as a server, so these
//! findings make the group's health unknown rather than bad.

use raft_engine::operator::{ConnectFailure, EventKind, EventReport};

use super::{Finding, Health, OTHER_RELEASE, Problem, command, latest_event};
use crate::survey::{Absence, QueriedServer, Survey};

const CHECK_PORT: &str = "Check --address. It must specify a server's peer port (`listen`), not its client port.";

/// Returns the finding for a survey in which no server could be queried.
pub(super) fn no_answer(survey: &Survey) -> Finding {
    use ConnectFailure::{Closed, Foreign, Refused, Untrusted};
    let mut absences = survey.servers.iter().filter_map(|asked| asked.result.as_ref().err());
    let (what, step) = if absences.any(|absence| matches!(absence.cause, Closed | Foreign | Refused | Untrusted)) {
        ("no server accepted raftctl's connection", "Check the arguments as described below. The group may be working.")
    } else {
        (
            "no server responded",
            "Add the addresses of other members: --address HOST:PORT,HOST:PORT. Only one needs to respond.",
        )
    };
    let cause = format!("{what}, so the state of the group is unknown");
    Finding::degraded(Problem::NoAnswer, cause).with_severity(Health::Unknown).step(step)
}

/// Diagnoses a specified address that could not be queried and is not known to be a member's.
#[deny(clippy::wildcard_enum_match_arm)]
pub(super) fn unidentified(survey: &Survey, address: &str, Absence { cause, message }: &Absence) -> Finding {
    let finding = |code, cause: String| Finding::degraded(code, cause).with_severity(Health::Unconfirmed);
    let finding = match cause {
        ConnectFailure::NotListening => finding(
            Problem::ServerDown,
            format!("nothing listens at {address}: it is wrong, or its server is not running"),
        )
        .step(CHECK_PORT)
        .step("If the address is correct, start the server with its usual arguments and data directory."),
        ConnectFailure::Silent => finding(Problem::ServerSilent, format!("{address} is not responding: {message}"))
            .step(CHECK_PORT)
            .step("Check the machine, its process and the network. If the server is only slow, increase --timeout."),
        ConnectFailure::Untrusted => finding(
            Problem::WrongSecret,
            format!("the server at {address} is running, but its credentials do not match those passed to raftctl"),
        )
        .evidence([message.clone()])
        .step("Check --cluster and --secret-file (or the certificates). They must match the servers' settings.")
        .step(CHECK_PORT)
        .step("If they are correct, this server has the wrong credentials. Query another member to confirm."),
        ConnectFailure::Closed | ConnectFailure::Foreign => {
            let (code, what) = if *cause == ConnectFailure::Closed {
                (Problem::ConnectionClosed, "closed the connection")
            } else {
                (Problem::OtherProgram, "responded with another protocol")
            };
            let (guess, step) = if survey.has_credentials {
                ("does not use a secret", "If the cluster has no secret or certificates, do not pass any to raftctl.")
            } else {
                let step = "If the cluster has a secret or certificates, pass --secret-file or --tls-*. Otherwise, run \
                            raftctl as the server's user.";
                ("requires a secret", step)
            };
            finding(code, format!("{address} {what}: the server {guess}, or this is not a libraft peer port"))
                .step(step)
                .step(CHECK_PORT)
                .step("If the server has just started, try again.")
        }
        ConnectFailure::Refused => finding(Problem::WrongServer, format!("{address} rejected raftctl: {message}"))
            .step(format!("Check --cluster, which was \"{}\".", survey.cluster))
            .step(CHECK_PORT)
            .step(OTHER_RELEASE),
        ConnectFailure::Other => finding(Problem::Unreachable, format!("{address} cannot be reached: {message}"))
            .step("Check --address and the network."),
        _ => unreachable!("the lint ensures that every variant is matched"),
    };

    if survey.configuration.is_none() {
        return finding;
    }
    finding.step(
        "No member has this address. If its server is permanently gone, remove it from --address. Until then, raftctl \
         cannot rule out a split brain.",
    )
}

/// Reports a server of the same lineage that has a member's ID, although that member responded at another address.
pub(super) fn duplicate(survey: &Survey, asked: &QueriedServer) -> Option<Finding> {
    if asked.member.is_some() || survey.has_other_lineage(asked) {
        return None;
    }

    let (member, _) = survey.answers().find(|(other, _)| other.member.is_some() && other.id() == asked.id())?;
    let cause = format!("{} is running twice, at {} and at {}", asked.name(), member.address, asked.address);
    Some(
        Finding::degraded(Problem::DuplicateServer, cause)
            .step("Stop the one that uses a copied or new data directory. A copy can cause a split brain.")
            .step("See \"Cloned servers and split brain\" in docs/operating/troubleshooting.md."),
    )
}

/// Reports a server outside the survey that is in contact with a member and has another group with the same ID. This
/// reveals a split brain even if the user specified only one side of it.
pub(super) fn rival(survey: &Survey) -> Option<Finding> {
    survey.configuration.as_ref()?;
    let evidence = survey.answers().find_map(|(asked, answer)| {
        let is_outsider =
            |id| answer.health.heard_peers.contains(&id) && survey.servers.iter().all(|other| other.id() != Some(id));
        latest_event(asked, |event: &EventReport| {
            event.kind == EventKind::Refused && event.group == Some(survey.group) && event.peer.is_some_and(is_outsider)
        })
    })?;

    let cause =
        format!("a server that is not a member runs another group {}, which may be a split brain", survey.group);
    Some(Finding::degraded(Problem::OtherLineage, cause).evidence([evidence]).step(format!(
        "Add that server's address to --address, and run {} again to see your options.",
        command(survey, "status")
    )))
}
