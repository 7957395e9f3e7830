//! Takes a backup: decides which groups it contains, which member provides each of them, and when to give up.
//!
//! A [`Backup`] first asks the servers what their data directories contain (`survey.rs`), and then copies one group
//! after another (`fetch.rs`), asking for small ones in advance (`prefetch.rs`). It does not perform I/O or read a
//! clock. `raftctl`, an application's own backup call and the simulator all drive it in the same way: take the output
//! if there is room for it, and execute the next [`Step`].
//!
//! Architecture invariant: a backup succeeds only if every group that the survey found with data is included, deleted,
//! or listed as omitted. A copy includes every command that was acknowledged before the backup began.

mod fetch;
mod prefetch;
mod survey;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use self::fetch::{Fetch, Fetched};
use self::prefetch::{Prefetch, Prefetcher};
use self::survey::Survey;
use super::{OperatorAnswer, OperatorRequest};
use crate::storage::{AbsentGroups, BackupHead, BackupReport, BackupWriter};
use crate::types::{ClusterId, GroupId, Outcome, ServerId, Time, WallTime};

/// How often a snapshot is read while the output is blocked. A member releases a snapshot, and closes a connection,
/// after a minute without use.
const RENEW_INTERVAL: Duration = Duration::from_secs(15);

/// What to back up, and from where.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The cluster.
    pub cluster: ClusterId,
    /// The time of day.
    pub began_at: WallTime,
    /// The servers to ask, in order of preference.
    pub addresses: Vec<String>,
    /// Whether to also ask the members that those servers list.
    pub finds_members: bool,
    /// The groups to include. If this is empty, all groups are included.
    pub groups: Vec<GroupId>,
    /// The groups to omit.
    pub except: Vec<GroupId>,
    /// How long a member may go without progress before it is abandoned.
    pub timeout: Duration,
    /// The number of bytes to read per request, from 1 to [`OperatorRequest::PIECE_BYTES`].
    pub piece_bytes: u32,
}

/// Requests to send to one server, all at once.
#[derive(Clone, Debug)]
pub struct Query {
    /// The server's address.
    pub address: String,
    /// The server that is expected at that address, if it is known.
    pub server: Option<ServerId>,
    /// At least one request, and fewer than [`OperatorRequest::MAX_CALLS`], each with the group that it concerns.
    pub requests: Vec<(GroupId, OperatorRequest)>,
    /// The query fails if the server is silent for this long.
    pub timeout: Duration,
}

/// The responses to a [`Query`] in the order of its requests, or the reason why they did not arrive.
pub type Answers = Result<Vec<OperatorAnswer>, String>;

/// What the I/O layer must do next.
#[derive(Debug)]
pub enum Step {
    /// Execute the query, and pass its result to [`Backup::answered`].
    Ask(Query),
    /// Wait until this time, or until there is room for more output.
    Wait(Time),
    /// The backup is over, and all of its output has been taken.
    Finish(Result<BackupReport, IncompleteBackup>),
}

/// The reason why a backup would have been incomplete.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum IncompleteBackup {
    /// So many servers did not respond that they may have groups which the others do not know of.
    #[error("too many servers did not respond to determine which groups exist ({})", .reasons.join("; "))]
    Unreachable {
        /// The address of each server that did not respond, and the reason.
        reasons: Vec<String>,
    },
    /// A group has data, but no member provided it.
    #[error("group {group} has data, but no member provided it ({})", .reasons.join("; "))]
    Unavailable {
        /// The group.
        group: GroupId,
        /// The address of each server that has the group, and the reason why it did not provide it.
        reasons: Vec<String>,
        /// The later groups that have data, but were not running on any full member either.
        other_stopped_groups: Vec<GroupId>,
    },
    /// A group that was selected does not exist on any server that responded.
    #[error("no server that responded has group {0}")]
    UnknownGroup(GroupId),
    /// A group has moved to servers that share no group with those that responded.
    #[error(
        "group {0} has moved to servers that the backup has not found: add one of them to the addresses, or leave the \
         group out"
    )]
    Moved(GroupId),
    /// There is nothing to back up.
    #[error("there is nothing to back up, because every group is deleted, omitted or not bootstrapped")]
    Empty,
}

/// A backup in progress.
#[derive(Debug)]
pub struct Backup {
    plan: Plan,
    survey: Survey,
    /// The groups that remain to be copied, starting with the current one. `None` during the survey.
    fetches: Option<VecDeque<Fetch>>,
    prefetcher: Prefetcher,
    absent: AbsentGroups,
    writer: BackupWriter,
    result: Option<Result<BackupReport, IncompleteBackup>>,
    renew_at: Time,
    /// Whether the pending query only renews the hold on a snapshot.
    is_renewing: bool,
    warnings: Vec<String>,
}

impl Backup {
    /// Begins a backup.
    pub fn new(plan: Plan) -> Self {
        Self {
            survey: Survey::new(&plan.addresses),
            fetches: None,
            prefetcher: Prefetcher::default(),
            absent: AbsentGroups::default(),
            writer: BackupWriter::new(BackupHead::new(plan.cluster.clone(), plan.began_at)),
            result: None,
            renew_at: Time::NEVER,
            is_renewing: false,
            warnings: Vec::new(),
            plan,
        }
    }

    /// Takes the next bytes of the backup. Until they are taken, the backup waits, however long that takes.
    pub fn take_output(&mut self) -> Vec<Bytes> {
        std::mem::take(&mut self.writer.output)
    }

    /// Takes the descriptions of problems that the operator should know of, although they may not fail the backup.
    pub fn take_warnings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.warnings)
    }

    /// The number of snapshot bytes that have been copied, and the total known so far.
    pub fn progress(&self) -> (u64, u64) {
        self.writer.progress()
    }

    /// Returns the next step. Must not be called while a query is pending.
    pub fn step(&mut self, now: Time) -> Step {
        if !self.writer.output.is_empty() {
            return self.wait_for_reader(now);
        }
        if let Some(result) = &self.result {
            return Step::Finish(result.clone());
        }

        let Some(fetches) = &mut self.fetches else {
            if let Some(query) = self.survey.query(&self.plan) {
                return Step::Ask(query);
            }
            self.end_survey();
            return self.step(now);
        };

        if let Some(step) = self.prefetcher.step(now, &self.plan, &self.survey, fetches) {
            return step;
        }
        let Some(fetch) = fetches.front_mut() else {
            self.result = Some(self.writer.finish(std::mem::take(&mut self.absent)).ok_or(IncompleteBackup::Empty));
            return Step::Wait(now);
        };
        match fetch.step(now, &self.plan, &self.survey) {
            Ok(Step::Ask(_)) if let Some(answer) = fetch.take_prefetched() => {
                self.answered(now, Ok(vec![answer]));
                Step::Wait(now)
            }
            step => step.unwrap_or_else(|reasons| self.give_up(reasons)),
        }
    }

    /// Handles the result of the pending query.
    pub fn answered(&mut self, now: Time, answers: Answers) {
        self.renew_at = now + RENEW_INTERVAL;
        // If a renewal fails, the next read shows whether that matters.
        if std::mem::take(&mut self.is_renewing) {
            return;
        }

        let Some(fetches) = &mut self.fetches else { return self.survey.answered(answers) };
        if self.prefetcher.is_asking() {
            return self.prefetcher.answered(now, &self.plan, fetches, answers);
        }
        let fetch = fetches.front_mut().expect("a query is pending");
        let group = fetch.group;
        match fetch.answered(now, &self.plan, answers, (&mut self.survey, &mut self.writer, &mut self.warnings)) {
            None => return,
            Some(Fetched::Copied) if fetch.is_unconfirmed => {
                self.absent.unconfirmed.push(group);
                self.warnings
                    .push(format!("the state of group {group} is unconfirmed: too few replicas reported a digest"));
            }
            Some(Fetched::Copied) => {}
            Some(Fetched::Deleted(lineage)) => {
                let at = self.absent.deleted.partition_point(|(other, _)| *other < group);
                self.absent.deleted.insert(at, (group, lineage));
            }
        }
        fetches.pop_front();
    }

    fn end_survey(&mut self) {
        match self.survey.conclude(&self.plan) {
            Ok((mut fetches, absent)) => {
                if let [only] = fetches.make_contiguous() {
                    only.prefetch = Prefetch::none();
                }
                self.warnings.extend(fetches.iter().flat_map(|fetch| self.survey.left_behind(fetch.group)));
                (self.fetches, self.absent) = (Some(fetches), absent);
                let silent = self.survey.reasons().into_iter();
                self.warnings.extend(silent.map(|reason| format!("a server did not list its groups ({reason})")));
            }
            Err(error) => self.result = Some(Err(error)),
        }
    }

    /// Keeps the current snapshot from being released while the output is blocked.
    fn wait_for_reader(&mut self, now: Time) -> Step {
        let fetch = self.fetches.as_ref().and_then(VecDeque::front);
        match fetch.and_then(|fetch| fetch.renewal(&self.plan, &self.survey)) {
            Some(query) if now >= self.renew_at => {
                self.is_renewing = true;
                Step::Ask(query)
            }
            Some(_) => Step::Wait(self.renew_at),
            None => Step::Wait(Time::NEVER),
        }
    }

    /// Fails the backup because no member provided the current group.
    fn give_up(&self, reasons: Vec<String>) -> Step {
        let mut fetches = self.fetches.iter().flatten();
        let group = fetches.next().expect("a group is being copied").group;
        let other_stopped_groups = fetches.filter(|fetch| fetch.is_stopped()).map(|fetch| fetch.group).collect();
        Step::Finish(Err(IncompleteBackup::Unavailable { group, reasons, other_stopped_groups }))
    }
}

/// Describes a response that is not the one that the request expects.
fn describe(answer: Option<OperatorAnswer>) -> String {
    match answer {
        Some(OperatorAnswer::Ended(Outcome::NotApplied(reason))) => reason.to_string(),
        Some(OperatorAnswer::Ended(Outcome::Unknown(reason))) => reason.to_string(),
        Some(OperatorAnswer::AskLeader { .. }) => "the leader has changed".into(),
        _ => "the response does not match the request".into(),
    }
}
