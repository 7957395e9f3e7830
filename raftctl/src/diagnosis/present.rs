//! Diagnoses servers that responded. Only the first problem found is reported, because later ones follow from it.

use raft_engine::operator::{EventKind, EventReport};
use raft_engine::service::OS_ERROR_MARKER;
use raft_engine::{GroupStatus, ServerId};

use super::{Finding, Problem, command, discard, diverged, joining, latest_event, member, refusals_of, replacement};
use crate::output::list;
use crate::survey::bootstrap;
use crate::survey::{Answer, QueriedServer, Survey, has_leader};

/// A server is lagging if it is missing an entry older than this. An entry count would be misleading, because in a
/// quiet group a few entries can represent hours of work.
const BEHIND_SECONDS: f64 = 3.0;

pub(super) fn finding(survey: &Survey, asked: &QueriedServer, answer: &Answer) -> Option<Finding> {
    let server = RespondingServer { survey, asked, answer, name: asked.name() };
    server.check_directory().or_else(|| server.check_disk()).or_else(|| match &answer.group {
        None => (!server.serves_only_other_groups()).then(|| server.not_started()),
        Some(GroupStatus { outdated: Some(reason), .. }) => Some(
            Finding::degraded(
                Problem::Outdated,
                format!("{} does not support the group's format or state machine version", server.name),
            )
            .evidence([reason.clone()])
            .step(format!(
                "Start {} with the same application version as the other members. Leave its data directory as it is.",
                server.name
            )),
        ),
        Some(status) => (server.check_membership(status).or_else(|| server.check_connections(status)))
            .or_else(|| member::unready(survey, asked, status))
            .or_else(|| server.check_progress(status))
            .or_else(|| server.check_promotion(status))
            .or_else(|| member::slow(survey, asked, status))
            .or_else(|| server.check_certificates()),
    })
}

struct RespondingServer<'a> {
    survey: &'a Survey,
    asked: &'a QueriedServer,
    answer: &'a Answer,
    name: String,
}

impl RespondingServer<'_> {
    fn replacement(&self) -> String {
        replacement(self.survey, self.asked.id())
    }

    fn latest(&self, kind: EventKind) -> Option<String> {
        latest_event(self.asked, |event: &EventReport| event.kind == kind)
    }

    fn check_directory(&self) -> Option<Finding> {
        let (name, directory, server) = (&self.name, self.answer.directory(), &self.answer.server);
        let put_back =
            "If the original directory still exists, stop the server, put that directory back, and start it.";

        if self.answer.health.is_directory_refused {
            let cause = format!("{name} has stopped: its data directory {directory} is an older copy and was rejected");
            let finding =
                Finding::degraded(Problem::DirectoryRefused, cause).evidence(server.stopped.clone()).step(put_back);
            return Some(finding.step(format!("Otherwise, stop it and {}.", self.replacement())).step(format!(
                "Only if the group cannot continue without it: stop it and run `raftctl inspect {directory}` for \
                 advice."
            )));
        }

        if self.asked.member.as_ref().is_some_and(|member| member.identity != server.identity) {
            let cause = format!(
                "{name} is using a different data directory than the group expects, so its peers reject it: \
                 {directory} was emptied or swapped"
            );
            let finding = Finding::degraded(Problem::DirectoryExchanged, cause)
                .step(put_back)
                .step("If you have restored a backup there to replace the group, stop the old servers instead.");
            return Some(finding.step(format!("Otherwise, stop it and {}.", self.replacement())));
        }

        let finding =
            Finding::degraded(Problem::ServerStopped, format!("{name} has stopped: {}", server.stopped.as_ref()?));
        Some(
            finding
                .step(format!(
                    "Check and repair the disk that holds {directory}. If the error indicates a bug, report it."
                ))
                .step(format!("If its files still exist, restart {name} with the same arguments. It keeps their data."))
                .step(format!("If its disk is lost or its files were deleted, {}.", self.replacement()))
                .step(
                    "If no member has its files anymore, restore a backup as in docs/operating/disaster-recovery.md.",
                ),
        )
    }

    fn check_disk(&self) -> Option<Finding> {
        let (name, directory, health) = (&self.name, self.answer.directory(), &self.answer.health);
        let finding = if health.is_disk_full {
            // Show the warning that contains the OS error, which is not the latest one, because the real cause may be
            // a process limit.
            let error = latest_event(self.asked, |event| event.group.is_none() && event.text.contains(OS_ERROR_MARKER));
            let alternative = if self.asked.is_witness() {
                format!(
                    "If all full servers are running and the disk stays full, stop this witness and {}.",
                    self.replacement()
                )
            } else {
                "If the application has stopped a group with a large log, start that group again. Its log cannot be \
                 freed while it is stopped."
                    .into()
            };

            return Some(
                Finding::degraded(
                    Problem::DiskFull,
                    format!("the disk of {name} is full, so it cannot accept entries"),
                )
                .evidence(error)
                .step(format!(
                    "Free up space on the disk that holds {directory}, or enlarge the disk. Do not delete any \
                         files in that directory."
                ))
                .step(alternative)
                .step(
                    "The server resumes automatically once space is available. Until then, direct its clients to \
                         another server.",
                ),
            );
        } else if health.is_disk_stalled {
            Finding::degraded(
                Problem::DiskStalled,
                format!("the disk of {name} is stalled, so the server rejects requests"),
            )
            .step(format!("Check the disk that holds {directory}. The server resumes once the disk responds."))
            .step(format!("If the disk has failed, {}.", self.replacement()))
        } else if !self.answer.server.log_recovered {
            Finding::degraded(Problem::LogNotRecovered, format!("{name} has not recovered its log yet"))
                .step(format!("If this persists, check the disk that holds {directory}."))
                .step(format!("If the disk has failed, {}.", self.replacement()))
        } else {
            return None;
        };

        Some(finding.evidence(self.latest(EventKind::Warning)))
    }

    fn check_certificates(&self) -> Option<Finding> {
        let (left, due) = (self.answer.health.certificates, self.answer.health.certificates_due);
        let ports = [
            (left.servers, due.servers, "peer", "tls_certificate"),
            (left.clients, due.clients, "client", "client_tls_certificate"),
        ];
        let ports = ports.into_iter().filter(|(left, due, ..)| due.or(*left).is_some_and(|seconds| seconds <= 0));
        let (left, port, setting) = ports.filter_map(|(left, _, port, setting)| Some((left?, port, setting))).min()?;

        let (name, when) =
            (&self.name, if left < 0 { "has expired".into() } else { format!("expires in {} hours", left / 3600) });
        let finding = Finding::degraded(
            Problem::CertificateExpires,
            format!("the certificate of {name} for the {port} port {when}"),
        );
        Some(finding.step(format!(
            "Write a new certificate to the file specified by {setting}; {name} reloads it within a second."
        )))
    }

    /// Whether the server has nothing to do with this group, which exists elsewhere.
    fn serves_only_other_groups(&self) -> bool {
        let Answer { groups, inactive, is_deleted, .. } = self.answer;
        let is_outside = self.survey.configuration.is_some() && self.asked.member.is_none();
        let has_had_groups = !groups.is_empty() || !inactive.discarded.is_empty();
        is_outside && has_had_groups && !is_deleted && !inactive.stopped.contains(&self.survey.group)
    }

    fn not_started(&self) -> Finding {
        let (name, group) = (&self.name, self.survey.group);
        if self.answer.is_deleted {
            return Finding::degraded(
                Problem::GroupDeleted,
                format!("group {group} was deleted on {name} but is still running on other servers"),
            )
            .step("The deletion should reach those servers automatically. If it does not, check the network.")
            .step(format!(
                "If the group was restored from a backup, {name} is left over from before the restore: stop it and {}.",
                self.replacement()
            ));
        }

        if self.answer.inactive.omitted.contains(&group) && self.survey.configuration.is_none() {
            let cause = format!("a restore or recovery has left {name} without the data of group {group}");
            return Finding::degraded(Problem::GroupNotStarted, cause)
                .step("If the restored server has the group, start it there, and have the other members join it.")
                .step("If the backup omitted the group, restore one that includes it: see docs/operating/backups.md.")
                .step(format!(
                    "To start it without its data, set start_empty_groups={group} on its members, and have the \
                     applications start it."
                ));
        }

        let configuration = self.survey.configuration.as_deref().filter(|it| !it.vacancies.is_empty());
        if configuration.is_some_and(|it| it.removed.contains(&self.answer.server.id)) {
            return Finding::degraded(
                Problem::GroupNotStarted,
                format!("the recovery of group {group} left out {name}"),
            )
            .step(format!("Do not start group {group} from its directory. It could continue as the old group."))
            .step(self.discard_and_rejoin("To have it join the recovered group"));
        }

        if self.asked.is_witness() {
            return Finding::degraded(
                Problem::GroupNotStarted,
                format!("{name} is a witness, but no member has contacted it about group {group}"),
            )
            .step(format!(
                "If the group is running without it, add it: {}.",
                joining::add(self.survey, self.asked, None)
            ))
            .step(
                "Otherwise, start the full servers with the same secret and with this witness in their member list.",
            );
        }

        let others = list(self.answer.groups.iter().take(10).map(|summary| summary.id));
        Finding::degraded(
            Problem::GroupNotStarted,
            format!("the application on {name} has not started group {group}, or the group was stopped"),
        )
        .evidence([format!("groups on {name} (up to 10 shown): {others}")])
        .step("If you meant another group, specify it with --group.")
        .step(
            "Otherwise, check the application's output and restart it with its usual arguments, unless the group has \
             been recovered without this server.",
        )
        .step("If it reports that its data directory is a copy, replace the server in this group.")
        .step(
            "If it reports that the group was recovered or restored without it, see \"If old servers return\" in \
             docs/operating/disaster-recovery.md.",
        )
    }

    fn check_membership(&self, status: &GroupStatus) -> Option<Finding> {
        let (name, group) = (&self.name, self.survey.group);
        if let Some(divergence) = &status.divergence {
            let finding = match status.stopped {
                Some(_) => diverged(self.asked),
                None => Finding::degraded(Problem::Resynchronizing, format!("{name} is replacing its diverged state"))
                    .step("Wait for it to receive a snapshot, which requires a leader that has not diverged."),
            };
            let own = divergence.own.map(|own| format!("{name} computed {own}; ")).unwrap_or_default();
            return Some(finding.evidence([divergence.summary(), format!("{own}{}", divergence.check)]));
        }

        if self.survey.has_other_lineage(self.asked) || status.is_superseded() {
            return Some(self.other_lineage(status).evidence(status.stopped.clone()));
        }

        if let Some(reason) = &status.stopped {
            let finding = Finding::degraded(
                Problem::GroupStopped,
                format!("group {group} has stopped on {name}: {reason}"),
            )
            .step("If the state machine failed, fix the application. If reading the log failed, check the disk.")
            .step(
                "If it cannot restore a snapshot that another build wrote, follow \
                     docs/operating/upgrades.md#rolling-back-a-bug.",
            )
            .step(format!("Restart {name} with the same arguments. It retries the operation that failed."))
            .step(format!("If it stops again but other members do not, {}.", self.replacement()))
            .step(
                "If one command stops every member and you cannot fix the application, find it with `raftctl log \
                     DIRECTORY`, and discard it as described in docs/operating/disaster-recovery.md.",
            );
            return Some(
                finding.step(format!(
                    "If the error indicates a bug, report it with the output of {}.",
                    self.run("bundle")
                )),
            );
        }

        if let Some(reason) = status.not_bootstrapped.as_ref().filter(|_| self.asked.awaits_first_snapshot()) {
            let cause = format!("group {group} is not bootstrapped on {name}: {reason}");
            return Some(
                Finding::degraded(Problem::NotBootstrapped, cause)
                    .step("Wait for the data to be stored and sent. The time that this takes depends on its size."),
            );
        }

        // A newly added member stays in the bootstrapping role until it receives the log.
        let is_added = self.asked.member.is_some() && self.survey.leader().is_some();
        if let Some(reason) = status.not_bootstrapped.as_ref().filter(|_| !is_added) {
            let finding = Finding::degraded(
                Problem::NotBootstrapped,
                format!("group {group} is not bootstrapped on {name}: {reason}"),
            )
            .evidence(self.latest(EventKind::Refused));
            return Some(joining::steps(self.survey, self.asked, self.answer).into_iter().fold(finding, Finding::step));
        }

        if let Some(damage) = &status.damage {
            let finding = Finding::degraded(
                Problem::LogDamaged,
                format!("{name} has corrupt data on disk for group {group}"),
            )
            .evidence([damage.clone()])
            .step("Start any members that did not respond. The server then repairs the corruption automatically.")
            .step("If files were deleted, keep the server running until it logs that it has repaired the directory.")
            .step(format!(
                "If a snapshot is corrupt, the state machine must write a new one; {} shows whether that is failing. \
                 The server cannot send snapshots until then, so if it is the leader, run {}.",
                self.run("events --warnings"),
                self.run("transfer")
            ))
            .step(format!(
                "If the corruption persists and another server is the leader, stop {name} and {}.",
                self.replacement()
            ))
            .step(format!(
                "Only if no member has an intact copy of the entry: stop all members, run `raftctl inspect {}`, and \
                 do the same for the other members. The output includes a `raftctl recover` command, which keeps only \
                 the log before that entry.",
                self.answer.directory()
            ));
            return Some(finding.step("Check the system log for disk errors."));
        }

        let is_outside = self.survey.configuration.is_some() && self.asked.member.is_none();
        (is_outside || status.removed.is_some()).then(|| {
            Finding::degraded(
                Problem::NotAMember,
                format!("{name} is running but is no longer a member of group {group}"),
            )
            .evidence(self.latest(EventKind::Refused))
            .step(format!(
                "The server was removed. Stop it, or if it has other groups, run `raftctl discard-group {group} \
                     --address {}`.",
                crate::output::quoted(&self.asked.address)
            ))
            .step(format!("To have it return instead, run {}.", joining::add(self.survey, self.asked, None)))
        })
    }

    /// Reports a server that is waiting to become a voter. This is checked late, because another problem may be the
    /// reason for the wait.
    fn check_promotion(&self, status: &GroupStatus) -> Option<Finding> {
        let (id, members) =
            (self.answer.server.id, self.survey.configuration.as_ref().or(status.configuration.as_ref())?);
        (members.member(id).is_some() && !members.is_placed(id)).then(|| {
            let cause = format!("{} is not yet a voter in group {}", self.name, self.survey.group);
            let has_witness = members.members.iter().any(|member| member.is_witness);
            let steps = [
                Some(
                    "Wait, and do not stop any other voter. The server becomes a voter once it has caught up, unless \
                     the existing voter with the same name is still responding.",
                ),
                has_witness.then_some(
                    "Because the group has a witness, the full servers that will remain must also be running, and \
                     must form a majority of the voters.",
                ),
            ];
            steps.into_iter().flatten().fold(Finding::degraded(Problem::NoVoteYet, cause), Finding::step)
        })
    }

    /// Reports a server with a different lineage. Only the operator can decide which of the two histories to keep.
    fn other_lineage(&self, status: &GroupStatus) -> Finding {
        let (name, directory, group) = (&self.name, self.answer.directory(), self.survey.group);
        if bootstrap::has_lost_bootstrap(self.survey, self.asked) {
            let cause = format!("{name} has only the first entry of an earlier attempt to bootstrap group {group}");
            return Finding::degraded(Problem::OtherLineage, cause).step(format!(
                "Run `raftctl abandon-group {group}`, which affects only that attempt, and have the application on \
                 {name} start the group again."
            ));
        }
        if self.asked.is_witness() {
            let cause = format!(
                "{name} is a witness for a different lineage of group {group}: the group was bootstrapped again or \
                 recovered without it"
            );
            return Finding::degraded(Problem::OtherLineage, cause)
                .step(self.discard_and_rejoin("Data cannot be recovered from a witness, so to have it rejoin"));
        }

        let effect = if has_leader(status) {
            "It has its own leader, so two separate groups are accepting commands (split brain)".into()
        } else {
            format!("Its directory {directory} is unchanged and may hold the last copy of your data")
        };
        let cause = format!(
            "{name} has a different lineage of group {group}: the group was bootstrapped again, recovered or restored \
             without it. {effect}"
        );

        Finding::degraded(Problem::OtherLineage, cause)
            .evidence([format!("its log has {} entries, and its term is {}", status.last_index, status.term)])
            .step(
                "Either choice discards the commands that only the other side has, even if they were acknowledged. Use \
                 `raftctl log DIRECTORY` to find them, and submit them again afterward.",
            )
            .step(self.discard_and_rejoin("To keep the other lineage, and give up the data on this server"))
            .step(format!(
                "To revert to the data on {name} instead: first replace the servers of the other lineage in any other \
                 groups that they have, which would otherwise lose their data. Stop all servers and move the data \
                 directories of the other lineage to a safe place. Then run `raftctl inspect {directory}`, and do the \
                 same for every other server of its lineage. Use the `raftctl recover` command of the one with the \
                 highest LAST."
            ))
    }

    /// Describes how to replace this server's copy of another lineage.
    fn discard_and_rejoin(&self, purpose: &str) -> String {
        let (discard, status) = (discard(self.survey, self.asked), self.run("status"));
        format!("{purpose}: run {discard}, which does not affect its other groups. Then run {status} for next steps.")
    }

    /// Reports working members that cannot reach each other.
    fn check_connections(&self, status: &GroupStatus) -> Option<Finding> {
        let (survey, name, own) = (self.survey, &self.name, &self.answer.server);
        let works = |(asked, answer): &(&QueriedServer, &Answer)| {
            asked.member.as_ref().is_some_and(|member| member.identity == answer.server.identity)
                && answer.active().is_some()
        };
        let others = survey.answers().filter(works).map(|(_, answer)| answer.server.id).filter(|id| *id != own.id);
        let is_cut_off = |id: &ServerId| {
            let is_lost_leader =
                survey.leader() == Some(*id) && status.leader.is_none() && status.not_bootstrapped.is_none();
            !own.connected_peers.contains(id) || is_lost_leader
        };

        let missing: Vec<_> = others.filter(is_cut_off).collect();
        let first = survey.servers.iter().find(|asked| asked.id().is_some_and(|id| missing.contains(&id)))?;
        let missing = list(missing.iter().map(|id| format!("server {id}")));
        let refusals = refusals_of(survey, first).into_iter().chain(refusals_of(survey, self.asked)).take(2);

        Some(
            Finding::degraded(Problem::CutOff, format!("{name} is running but cannot reach {missing}"))
                .evidence(refusals)
                .step("If this persists, check the network and the firewalls between them, in both directions.")
                .step("If a rejected connection is shown above, follow the advice in that message.")
                .step(format!(
                    "Check their addresses in {}, and any peer.ID overrides in {}.",
                    self.run("members"),
                    self.run("settings")
                )),
        )
    }

    fn check_progress(&self, status: &GroupStatus) -> Option<Finding> {
        let name = &self.name;
        // A leader with corrupt data may have nothing to send, and is reported separately.
        let (leader, at_leader) = self.survey.best_informed().filter(|(_, status)| status.damage.is_none())?;
        let lacking = at_leader.commit_index.saturating_sub(status.durable_index);
        let seconds = leader.answer()?.lag_seconds(self.answer.server.id)?;
        // A slow member is reported as such, because that is why it is behind.
        (lacking > 0 && seconds > BEHIND_SECONDS && !status.health.is_slow()).then(|| {
            let cause = format!("{name} is behind by {seconds:.0} s or more; committed entries missing: {lacking}");
            Finding::degraded(Problem::Behind, cause)
                .evidence(self.latest(EventKind::Warning))
                .step("It should catch up automatically. If the count does not decrease, check its disk and network.")
                .step(format!("Review {}, including the leader's warnings.", self.run("events --warnings")))
                .step(format!(
                    "If its disk has lost entries or cannot store a snapshot, stop it and {}.",
                    self.replacement()
                ))
        })
    }

    fn run(&self, words: &str) -> String {
        command(self.survey, words)
    }
}
