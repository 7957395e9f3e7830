//! Copies one group. A member is asked for the commit index, then for a snapshot that includes it, and then for the
//! pieces of that snapshot. If it fails or stops making progress at any stage, the next member takes over.

use std::time::Duration;

use super::prefetch::Prefetch;
use super::survey::Survey;
use super::{Answers, Plan, Query, Step, describe};
use crate::client::{OperatorAnswer, OperatorRequest, StoredLog};
use crate::storage::{BackupFile, BackupWriter, SnapshotError};
use crate::types::{GroupId, Index, Lineage, NotApplied, Outcome, ServerId, Time, Unknown};

/// How often each member is tried. By a later round, it may have restarted, found a leader or replaced its snapshot.
const ROUNDS: usize = 3;
/// The pause between rounds. Later rounds also wait only this long for a leader.
const ROUND_PAUSE: Duration = Duration::from_secs(1);
/// The time that a member gets to report its own timeout, which explains more than silence does.
const REPORT_TIME: Duration = Duration::from_secs(1);
/// Minimum and maximum of the delay between requests to a member that is preparing a snapshot. It doubles each time.
pub(super) const POLL_BACKOFF: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(100));

/// A server that has the group.
#[derive(Debug)]
pub(super) struct Source {
    /// The server's index in the survey.
    server: usize,
    lineage: Lineage,
    was_running: bool,
    /// Whether the most up-to-date log listed the server as a member.
    was_member: bool,
    /// The commit index at some time after the backup began.
    through: Option<Index>,
    /// The furthest that the server has come in preparing a snapshot, and when it got there.
    progress: Option<((Index, u64), Time)>,
    /// Why the last attempt failed.
    failure: String,
}

impl Source {
    pub(super) fn new(server: usize, log: &StoredLog, was_member: bool) -> Self {
        let StoredLog { lineage, is_running: was_running, .. } = *log;
        Self { server, lineage, was_running, was_member, through: None, progress: None, failure: String::new() }
    }
}

/// The progress of an attempt.
#[derive(Clone, Debug)]
enum Stage {
    /// Obtaining the commit index, unless the source has it, and then waiting for the snapshot.
    Preparing,
    /// Obtaining the commit index from the leader, because the source does not forward requests.
    Redirected { leader: ServerId, address: String },
    /// Reading the snapshot from `offset` on.
    Reading { file: BackupFile, offset: u64 },
    /// Reporting that the snapshot is corrupt, for this reason.
    Reporting(String),
}

/// How the copy of a group ended.
pub(super) enum Fetched {
    Copied,
    Deleted(Lineage),
}

/// The copy of one group.
#[derive(Debug)]
pub(super) struct Fetch {
    pub(super) group: GroupId,
    sources: Vec<Source>,
    /// The number of attempts that have failed. The sources take turns.
    attempts: usize,
    stage: Stage,
    /// When the next query is due, or `None` before the first one.
    ask_at: Option<Time>,
    poll_delay: Duration,
    /// Whether too few replicas have confirmed the snapshot that is being read.
    pub(super) is_unconfirmed: bool,
    pub(super) prefetch: Prefetch,
}

impl Fetch {
    pub(super) fn new(group: GroupId, sources: Vec<Source>) -> Self {
        Self {
            group,
            sources,
            attempts: 0,
            stage: Stage::Preparing,
            ask_at: None,
            poll_delay: Duration::ZERO,
            is_unconfirmed: false,
            prefetch: Prefetch::default(),
        }
    }

    /// Whether the group was not running on any of its sources during the survey.
    pub(super) fn is_stopped(&self) -> bool {
        !self.sources.iter().any(|source| source.was_running)
    }

    /// Returns the next step, or the reason why each source has failed if there is nothing left to try.
    pub(super) fn step(&mut self, now: Time, plan: &Plan, survey: &Survey) -> Result<Step, Vec<String>> {
        if self.sources.is_empty() {
            return Err(vec!["only a witness that has the group responded".into()]);
        }
        if self.attempts == ROUNDS * self.sources.len() {
            let describe = |source: &Source| format!("{}: {}", survey.servers[source.server].address, source.failure);
            return Err(self.sources.iter().map(describe).collect());
        }

        match self.ask_at {
            Some(at) if now < at => return Ok(Step::Wait(at)),
            Some(_) => {}
            None => _ = self.choose_first_source(survey),
        }
        self.ask_at = Some(now);
        Ok(Step::Ask(self.next_query(plan, survey)))
    }

    /// Sorts the sources by preference, and returns the first one's index in the survey if it was running the group.
    pub(super) fn choose_first_source(&mut self, survey: &Survey) -> Option<usize> {
        // Asking a server that is not a member, or one that has hung before, is likely to cost a timeout.
        self.sources.sort_by_key(|it| (!it.was_running, !it.was_member, survey.servers[it.server].failures));
        self.sources.first().filter(|source| source.was_running).map(|source| source.server)
    }

    /// The group's lineage on the preferred source.
    pub(super) fn first_lineage(&self) -> Lineage {
        self.sources[0].lineage
    }

    /// Takes the response to the next query, if that belongs to the first attempt and has been prefetched.
    pub(super) fn take_prefetched(&mut self) -> Option<OperatorAnswer> {
        let source = self.sources.first().filter(|_| self.attempts == 0)?;
        self.prefetch.take_answer(source.server)
    }

    /// Returns a query that reads one byte of the snapshot that is being copied, if there is one.
    pub(super) fn renewal(&self, plan: &Plan, survey: &Survey) -> Option<Query> {
        let Stage::Reading { file, offset } = self.stage else { return None };
        Some(self.query(plan, survey, vec![OperatorRequest::ReadSnapshot { crc: file.crc, offset, bytes: 1 }]))
    }

    fn next_query(&self, plan: &Plan, survey: &Survey) -> Query {
        let commit_index = || {
            let timeout = if self.attempts < self.sources.len() { plan.timeout } else { plan.timeout.min(ROUND_PAUSE) };
            let query = self.query(plan, survey, vec![OperatorRequest::CommitIndex { timeout }]);
            Query { timeout: timeout.saturating_add(REPORT_TIME), ..query }
        };

        match (&self.stage, self.sources[self.turn()].through) {
            (Stage::Preparing, None) => commit_index(),
            (Stage::Redirected { leader, address }, _) => {
                let known = survey.servers.iter().find(|server| server.id == *leader);
                let address = known.map_or(address, |server| &server.address).clone();
                Query { address, server: Some(*leader), ..commit_index() }
            }
            (Stage::Preparing, Some(through)) => {
                self.query(plan, survey, vec![OperatorRequest::HoldSnapshot { through }])
            }
            (&Stage::Reading { file, offset }, _) => {
                let read = |offset| OperatorRequest::ReadSnapshot { crc: file.crc, offset, bytes: plan.piece_bytes };
                let offsets = (offset..file.bytes).step_by(plan.piece_bytes as usize);
                self.query(plan, survey, offsets.take(OperatorRequest::MAX_CALLS - 1).map(read).collect())
            }
            (Stage::Reporting(_), _) => self.query(plan, survey, vec![OperatorRequest::CheckSnapshot]),
        }
    }

    /// Addresses requests to the current source.
    fn query(&self, plan: &Plan, survey: &Survey, requests: Vec<OperatorRequest>) -> Query {
        let server = &survey.servers[self.sources[self.turn()].server];
        let (address, server) = (server.address.clone(), Some(server.id));
        let requests = requests.into_iter().map(|request| (self.group, request)).collect();
        Query { address, server, requests, timeout: plan.timeout }
    }

    /// The index of the current source.
    fn turn(&self) -> usize {
        self.attempts % self.sources.len()
    }

    /// Handles the result of the query from [`Fetch::step`]. Returns `None` if the copy continues.
    pub(super) fn answered(
        &mut self,
        now: Time,
        plan: &Plan,
        answers: Answers,
        (survey, writer, warnings): (&mut Survey, &mut BackupWriter, &mut Vec<String>),
    ) -> Option<Fetched> {
        let (group, turn) = (self.group, self.turn());
        let server = &mut survey.servers[self.sources[turn].server];

        let reason = match (self.stage.clone(), answers) {
            (_, Ok(answers)) if answers.iter().any(is_deletion) => {
                return Some(Fetched::Deleted(self.sources[turn].lineage));
            }
            (Stage::Reporting(reason), _) | (_, Err(reason)) => reason,
            (Stage::Reading { file, offset }, Ok(answers)) => match self.on_pieces(plan, file, offset, answers, writer)
            {
                Ok(fetched) => return fetched,
                Err(reason) => reason,
            },
            (Stage::Preparing | Stage::Redirected { .. }, Ok(mut answers)) => {
                self.on_prepared(now, plan, answers.pop(), writer).err()?
            }
        };

        if reason != self.sources[turn].failure {
            warnings.push(format!("server {} did not provide group {group}: {reason}", server.id));
        }
        server.failures += 1;
        self.sources[turn].failure = reason;

        self.attempts += 1;
        (self.stage, self.poll_delay) = (Stage::Preparing, Duration::ZERO);
        self.ask_at = Some(if self.turn() == 0 { now + ROUND_PAUSE } else { now });
        None
    }

    /// Handles the response to a request for the commit index or the snapshot. An error ends the attempt.
    fn on_prepared(
        &mut self,
        now: Time,
        plan: &Plan,
        answer: Option<OperatorAnswer>,
        writer: &mut BackupWriter,
    ) -> Result<(), String> {
        let turn = self.turn();
        let source = &mut self.sources[turn];
        let earlier = source.progress.take();

        match (answer, source.through) {
            (Some(OperatorAnswer::Ended(Outcome::CommitIndex { index })), None) => {
                (source.through, self.stage) = (Some(index), Stage::Preparing);
            }
            (Some(OperatorAnswer::AskLeader { leader, address }), None) if matches!(self.stage, Stage::Preparing) => {
                self.stage = Stage::Redirected { leader, address };
            }
            (Some(OperatorAnswer::Preparing { index, bytes }), Some(_)) => {
                // The record outlives the attempt, so that later rounds do not wait for a hung server again.
                let unchanged = earlier.filter(|(furthest, _)| (index, bytes) <= *furthest);
                let (_, since) = *source.progress.insert(unchanged.unwrap_or(((index, bytes), now)));
                if now.since(since) > plan.timeout {
                    return Err(format!("it made no progress toward a snapshot for {:?}", plan.timeout));
                }
                self.poll_delay = (2 * self.poll_delay).clamp(POLL_BACKOFF.0, POLL_BACKOFF.1);
                self.ask_at = Some(now + self.poll_delay);
            }
            (Some(OperatorAnswer::Held { lineage, .. }), Some(_)) if lineage != source.lineage => {
                return Err("the group was recovered or restored during the backup".into());
            }
            (Some(OperatorAnswer::Held { is_disputed: true, .. }), Some(_)) => {
                return Err("the replicas have diverged, and no state has a majority: choose one first".into());
            }
            (Some(OperatorAnswer::Held { lineage, bytes: bytes @ 1.., crc, is_unconfirmed, .. }), Some(_)) => {
                self.is_unconfirmed = is_unconfirmed;
                let file = BackupFile { group: self.group, lineage, bytes, crc };
                self.stage = Stage::Reading { file, offset: writer.begin(file) };
            }
            (other, _) => return Err(describe(other)),
        }
        Ok(())
    }

    /// Verifies and writes the pieces of `file` from `offset` on. An error ends the attempt.
    fn on_pieces(
        &mut self,
        plan: &Plan,
        file: BackupFile,
        mut offset: u64,
        answers: Vec<OperatorAnswer>,
        writer: &mut BackupWriter,
    ) -> Result<Option<Fetched>, String> {
        for answer in answers {
            let OperatorAnswer::Piece(piece) = answer else { return Err(describe(Some(answer))) };
            let bytes = (file.bytes - offset).min(plan.piece_bytes.into());
            let written = if piece.len() as u64 == bytes {
                writer.write(piece)
            } else {
                Err(SnapshotError::Damaged { group: file.group, what: "the file has the wrong length".into() })
            };

            match written {
                Ok(()) => offset += bytes,
                Err(SnapshotError::Damaged { what, .. }) => {
                    self.stage = Stage::Reporting(format!("its snapshot is corrupt ({what})"));
                    return Ok(None);
                }
                Err(error) => return Err(error.to_string()),
            }
        }

        self.stage = Stage::Reading { file, offset };
        Ok((offset == file.bytes).then_some(Fetched::Copied))
    }
}

fn is_deletion(answer: &OperatorAnswer) -> bool {
    matches!(
        answer,
        OperatorAnswer::Ended(Outcome::NotApplied(NotApplied::Deleted) | Outcome::Unknown(Unknown::Deleted))
    )
}
