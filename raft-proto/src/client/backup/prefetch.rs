//! Fetches small groups ahead of their turn, so that the members prepare many of them at the same time.
//!
//! A prefetch only collects the responses that the first attempt of a [`Fetch`] would get, and that attempt then
//! consumes them. It ends at the first surprise, and leaves large groups, errors and retries to the attempt.

use std::collections::VecDeque;
use std::time::Duration;

use super::fetch::{Fetch, POLL_BACKOFF};
use super::survey::Survey;
use super::{Answers, Plan, Query, Step};
use crate::client::{OperatorAnswer, OperatorRequest};
use crate::types::{Lineage, Outcome, Time};

/// How many groups are fetched at a time.
const WINDOW: usize = 64;
/// How long a member may take to find a group's commit index. The query gets twice as long.
const COMMIT_TIMEOUT: Duration = Duration::from_millis(250);
/// How often a member is polled for a snapshot, which amounts to about a second.
const MAX_POLLS: u32 = 16;

/// The responses that have been collected for one group.
#[derive(Debug, Default)]
pub(super) struct Prefetch {
    /// The index in the survey of the server that is asked, once it has been chosen.
    server: Option<usize>,
    /// The commit index, the description of the snapshot, and its content, as far as they have arrived.
    answers: VecDeque<OperatorAnswer>,
    polls: u32,
    ask_at: Time,
    is_over: bool,
}

impl Prefetch {
    /// A prefetch that does nothing.
    pub(super) fn none() -> Self {
        Self { is_over: true, ..Self::default() }
    }

    /// Takes the response to the next query of an attempt on this server, if it has been collected.
    pub(super) fn take_answer(&mut self, server: usize) -> Option<OperatorAnswer> {
        if self.server != Some(server) {
            self.answers.clear();
        }
        self.answers.pop_front()
    }

    fn request(&self, plan: &Plan) -> OperatorRequest {
        match self.answers.back() {
            Some(&OperatorAnswer::Ended(Outcome::CommitIndex { index })) => {
                OperatorRequest::HoldSmallSnapshot { through: index }
            }
            Some(&OperatorAnswer::Held { crc, .. }) => {
                OperatorRequest::ReadSnapshot { crc, offset: 0, bytes: plan.piece_bytes }
            }
            _ => OperatorRequest::CommitIndex { timeout: COMMIT_TIMEOUT.min(plan.timeout) },
        }
    }

    fn answered(&mut self, now: Time, plan: &Plan, expected: Lineage, answer: OperatorAnswer) {
        let is_expected = match (self.answers.len(), &answer) {
            (1, OperatorAnswer::Preparing { .. }) if self.polls < MAX_POLLS => {
                self.ask_at = now + (POLL_BACKOFF.0 * (1 << self.polls)).min(POLL_BACKOFF.1);
                self.polls += 1;
                return;
            }
            (1, &OperatorAnswer::Held { lineage, bytes, is_disputed, .. }) => {
                lineage == expected && !is_disputed && (1..=plan.piece_bytes.into()).contains(&bytes)
            }
            (0, OperatorAnswer::Ended(Outcome::CommitIndex { .. })) | (2, OperatorAnswer::Piece(_)) => true,
            _ => false,
        };

        if is_expected {
            self.answers.push_back(answer);
            self.is_over = self.answers.len() == 3;
        } else {
            self.give_up();
        }
    }

    /// Keeps only the commit index, because the member will not hold the snapshot until the group's turn.
    fn give_up(&mut self) {
        self.answers.truncate(1);
        self.is_over = true;
    }
}

/// Combines the prefetches of the next groups into queries.
#[derive(Debug, Default)]
pub(super) struct Prefetcher {
    /// The positions among the remaining groups of those that the pending query concerns.
    asked: Vec<usize>,
}

impl Prefetcher {
    pub(super) fn is_asking(&self) -> bool {
        !self.asked.is_empty()
    }

    /// Returns the next step, or `None` if it is up to the first group's own attempts.
    pub(super) fn step(
        &mut self,
        now: Time,
        plan: &Plan,
        survey: &Survey,
        fetches: &mut VecDeque<Fetch>,
    ) -> Option<Step> {
        fetches.front().filter(|first| !first.prefetch.is_over)?;

        let (mut query, mut ask_at) = (None::<(usize, Query)>, Time::NEVER);
        for (position, fetch) in fetches.iter_mut().enumerate().take(WINDOW).filter(|(_, it)| !it.prefetch.is_over) {
            if fetch.prefetch.server.is_none() {
                fetch.prefetch.server =
                    fetch.choose_first_source(survey).filter(|&it| survey.servers[it].failures == 0);
            }
            let Some(server) = fetch.prefetch.server else {
                fetch.prefetch.give_up();
                ask_at = now;
                continue;
            };
            if now < fetch.prefetch.ask_at {
                ask_at = ask_at.min(fetch.prefetch.ask_at);
                continue;
            }

            let (asked, Query { requests, .. }) = query.get_or_insert_with(|| {
                let (address, id) = (survey.servers[server].address.clone(), survey.servers[server].id);
                let timeout = (2 * COMMIT_TIMEOUT).min(plan.timeout);
                (server, Query { address, server: Some(id), requests: Vec::new(), timeout })
            });
            if *asked == server {
                requests.push((fetch.group, fetch.prefetch.request(plan)));
                self.asked.push(position);
            }
            if requests.len() == OperatorRequest::MAX_CALLS - 1 {
                break;
            }
        }
        Some(query.map_or(Step::Wait(ask_at), |(_, query)| Step::Ask(query)))
    }

    /// Handles the result of the query from [`Prefetcher::step`].
    pub(super) fn answered(&mut self, now: Time, plan: &Plan, fetches: &mut VecDeque<Fetch>, answers: Answers) {
        let asked = std::mem::take(&mut self.asked);
        match answers {
            Ok(answers) if answers.len() == asked.len() => {
                for (position, answer) in asked.into_iter().zip(answers) {
                    let lineage = fetches[position].first_lineage();
                    fetches[position].prefetch.answered(now, plan, lineage, answer);
                }
            }
            // The first attempt finds out whether the server is really gone, after which no prefetch chooses it.
            _ => {
                let server = fetches[asked[0]].prefetch.server;
                let prefetches = fetches.iter_mut().take(WINDOW).map(|fetch| &mut fetch.prefetch);
                prefetches.filter(|it| it.server == server && !it.is_over).for_each(Prefetch::give_up);
            }
        }
    }
}
