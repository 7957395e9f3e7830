//! Diagnoses members that did not respond.

use raft_engine::operator::ConnectFailure;

use super::{Finding, OTHER_RELEASE, Problem, command, diverged, outsiders, refusals_of, replacement, succession};
use crate::output::list;
use crate::survey::{Absence, QueriedServer, Survey};

const READ_OUTPUT: &str = "If it exited unexpectedly, first read the end of its output, which gives the reason.";

const VERIFY: &str = "If it fails to start or exits again, run `raftctl verify DIRECTORY` on its data directory to \
                      check whether the directory is corrupt or was rejected.";

const OTHER_PROGRAM: &str = "Check that no other program is using this port, and that it is not the client port.";

#[deny(clippy::wildcard_enum_match_arm)]
pub(super) fn finding(survey: &Survey, asked: &QueriedServer, absence: &Absence) -> Finding {
    let (name, Absence { cause, message }) = (asked.name(), absence);
    let place = format!("{name} at {}", asked.address);
    let if_lost = format!("If its machine or its disk is lost, {}.", replacement(survey, asked.id()));
    let own_name = asked.member.as_ref().and_then(|member| member.name);

    let finding = match cause {
        _ if asked.id().is_some_and(|id| survey.is_heard(id)) => return heard_by_others(survey, asked, absence),
        ConnectFailure::NotListening if has_diverged(survey, asked) => diverged(asked),
        ConnectFailure::NotListening if own_name.is_some() => {
            Finding::degraded(Problem::ServerDown, format!("{place} is not running: {message}"))
                .step(format!("Start {name} with its usual arguments. {READ_OUTPUT}"))
                .step(format!(
                    "If it has lost its data directory or reports that it was removed, {}.",
                    replacement(survey, asked.id())
                ))
                .step(VERIFY)
        }
        ConnectFailure::Refused
            if survey.servers.iter().any(|peer| peer.address == asked.address && survey.has_other_lineage(peer)) =>
        {
            Finding::degraded(Problem::WrongServer, format!("the connection to {place} was rejected: {message}")).step(
                "The server at that address has a different lineage and will never replace this member. Your options \
                 are listed under the problem reported for that server.",
            )
        }
        ConnectFailure::Refused if has_successor(survey, asked) => {
            let (own, old) = own_name.zip(asked.id()).expect("only a named member has a successor");
            let cause = format!("{own} now has a different data directory, and has not yet replaced {place}");
            Finding::degraded(Problem::WrongServer, cause)
                .step(format!("If {own} has no other problem: {}.", succession(survey, old)))
        }
        ConnectFailure::Refused if own_name.is_some() => {
            let (own, old) = own_name.zip(asked.id()).expect("a member has an id");
            Finding::degraded(Problem::WrongServer, format!("the connection to {place} was rejected: {message}"))
                .step(format!(
                    "If {own} now uses a different data directory and has no other problem: {}.",
                    succession(survey, old)
                ))
                .step(OTHER_RELEASE)
                .step("Otherwise, correct the cluster name or the host name.")
        }
        ConnectFailure::NotListening => {
            Finding::degraded(Problem::ServerDown, format!("{place} is not running: {message}"))
                .step(format!(
                    "Start {name} with its usual arguments and its own data directory. Never use an empty directory. \
                 {READ_OUTPUT}"
                ))
                .step(VERIFY)
                .step(if_lost)
        }
        ConnectFailure::Silent => {
            Finding::degraded(Problem::ServerSilent, format!("{place} is not responding: {message}"))
                .step("Check that its machine is running and that the network and firewalls allow connections.")
                .step(format!("If its process is suspended or hung, resume it. If there is no process, start {name}."))
                .step(OTHER_PROGRAM)
                .step(if_lost)
        }
        ConnectFailure::Untrusted => untrusted(survey, asked, &place, absence),
        ConnectFailure::Closed => {
            Finding::degraded(Problem::ConnectionClosed, format!("{place} closes every connection"))
                .step(format!(
                    "This is normal while a server is starting. If it persists, only one side uses encryption: give \
                 {name} and raftctl the same secret."
                ))
                .step(OTHER_PROGRAM)
        }
        ConnectFailure::Foreign => {
            Finding::degraded(Problem::OtherProgram, format!("another program responded instead of {place}"))
                .evidence([message.clone()])
                .step("Check that this is the peer port, not the client port. If the cluster has a secret, specify it.")
                .step(format!("If another program has taken the port (see `ss -ltnp`), stop it and start {name}."))
        }
        ConnectFailure::Refused => {
            Finding::degraded(Problem::WrongServer, format!("the connection to {place} was rejected: {message}"))
                .step("Correct the cluster name, server ID or address, either in this command or on that server.")
                .step(format!("If the server has moved, run {}.", relocation(survey, asked)))
                .step(OTHER_RELEASE)
        }
        ConnectFailure::Other => {
            Finding::degraded(Problem::Unreachable, format!("{place} cannot be reached: {message}"))
                .step(format!("Check the address and the network. Make sure that {name} and its machine are running."))
                .step(if_lost)
        }
        _ => unreachable!("the lint ensures that every variant is matched"),
    };

    finding.evidence(refusals_of(survey, asked))
}

/// Returns whether another server responded at a named member's address, under that member's name.
fn has_successor(survey: &Survey, asked: &QueriedServer) -> bool {
    let Some(name) = asked.member.as_ref().and_then(|member| member.name) else { return false };
    let mut answers = survey.answers();
    answers.any(|(other, answer)| other.address == asked.address && answer.setting("name") == Some(name.as_str()))
}

/// Formats the command that records a member's new address.
fn relocation(survey: &Survey, asked: &QueriedServer) -> String {
    command(survey, format_args!("move {} HOST:PORT", list(asked.id())))
}

/// Returns whether the other members saw this server diverge. Applications often exit when their group stops, in which
/// case only the other members know the reason.
fn has_diverged(survey: &Survey, asked: &QueriedServer) -> bool {
    let Some((id, (_, status))) = asked.id().zip(survey.best_informed()) else { return false };
    let Some(check) = status.consistency_check.as_ref().filter(|check| check.differs_from_majority(id)) else {
        return false;
    };
    // The result entry closely follows the check entry, so a replica that advanced far beyond it has been repaired.
    status.followers.iter().all(|&(follower, durable)| follower != id || durable <= check.index.saturating_add(1_000))
}

fn heard_by_others(survey: &Survey, asked: &QueriedServer, Absence { message, .. }: &Absence) -> Finding {
    let QueriedServer { address, .. } = asked;
    let cause =
        format!("{} is in contact with its peers, but raftctl cannot query it at {address}: {message}", asked.name());
    Finding::degraded(Problem::NotAsked, cause)
        .step("Try again, in case the server just went down. If it is slow to respond, increase --timeout.")
        .step("Check the network path from this machine and the credentials passed to raftctl.")
        .step(format!("If its address has changed, run {}.", relocation(survey, asked)))
}

/// Diagnoses a credential mismatch. TLS cannot show which side is wrong, so this assumes the side with fewer servers.
fn untrusted(survey: &Survey, asked: &QueriedServer, place: &str, absence: &Absence) -> Finding {
    let is_untrusted =
        |other: &&QueriedServer| matches!(&other.result, Err(error) if error.cause == ConnectFailure::Untrusted);
    let untrusted = survey.servers.iter().filter(is_untrusted).count();
    let Some((trusted, answer)) = survey.answers().next() else {
        return outsiders::unidentified(survey, &asked.address, absence);
    };

    let (good, bad, file) = if untrusted > survey.answers().count() {
        (asked.name(), list(survey.answers().map(|(asked, _)| asked.name())) + " and raftctl", None)
    } else {
        (trusted.name(), asked.name(), answer.setting("secret_file"))
    };
    let cause = format!("{place} uses a different secret than {}, so they reject each other", trusted.name());
    let file = file.map(|path| format!(" ({path} on that server)")).unwrap_or_default();

    Finding::degraded(Problem::WrongSecret, cause)
        .evidence([absence.message.clone()])
        .step(match answer.setting("tls_certificate") {
            Some(_) => format!("Give {bad} the same tls_ca as {good} and a valid certificate from that authority."),
            None => format!("Give {bad} the secret used by {good}{file}."),
        })
        .step("Servers reload a changed file within a second. If the secret is not in a file, restart the server.")
        .step(format!(
            "If the secrets already match, the cluster names differ. This command used \"{}\".",
            survey.cluster
        ))
}
