//! Has a majority confirm the snapshot that a backup copies from this server.
//!
//! The server asks the leader for a consistency check, takes a snapshot exactly at the digest request, and offers it
//! only after passing the result. A replica that differs from the majority stops there instead. The backup polls, so
//! this component needs no timers.

use std::time::Duration;

use super::Group;
use crate::apply::{DigestKind, consistency_check, resynchronizing};
use crate::client::OperatorAnswer;
use crate::endpoint::context::Context;
use crate::types::{CheckResult, Entry, Index, NotApplied, Time};

/// A backup has gone away if it has not polled for this long.
const ABANDONED_AFTER: Duration = Duration::from_secs(5);
/// How many election timeouts to wait for a majority.
const PATIENCE: u32 = 3;
/// How many checks a snapshot may need. Leader changes and newer snapshots can make an attempt fail.
const MAX_ATTEMPTS: u32 = 3;

/// What is known about the state in a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Verdict {
    /// A majority has this state.
    Confirmed,
    /// The group is checked, but too few replicas have provided a digest.
    Unconfirmed,
    /// The group is not checked.
    Unchecked,
}

#[derive(Clone, Copy, Debug, Default)]
enum Stage {
    #[default]
    Idle,
    /// Waiting for a digest request. `asked_at` is when the leader was asked, if it has been.
    Asking { asked_at: Option<Time> },
    /// The request has not been delivered in time, but may be among the entries through `last`.
    CatchingUp { last: Index },
    /// A snapshot has begun at the digest request at `index`.
    Taken(Taken),
    /// No check will confirm a snapshot, so any will do.
    Skipped(Verdict),
}

#[derive(Clone, Copy, Debug)]
struct Taken {
    index: Index,
    /// When this replica computed its digest, and whether it got one.
    digested: Option<(Time, bool)>,
    /// The index of the latest result for the request, and whether it has a majority.
    result: Option<(Index, bool)>,
}

impl Taken {
    /// The index of the result that has confirmed the snapshot, once this replica has passed it.
    fn confirmed_at(&self, cx: &Context<'_>) -> Option<Index> {
        let (index, has_majority) = self.result?;
        let has_digest = self.digested.is_some_and(|(_, has_digest)| has_digest);
        (has_majority && has_digest && index <= cx.common.machine.applied.index).then_some(index)
    }
}

/// The confirmation of the snapshot that backups are waiting for.
#[derive(Debug, Default)]
pub(super) struct Confirmation {
    stage: Stage,
    /// The entry that the snapshot must include.
    through: Index,
    attempts: u32,
    polled_at: Time,
    /// Whether the snapshot stays in memory (`snapshots/small.rs`).
    is_small: bool,
}

impl Confirmation {
    /// Handles the leader's response that the group is not checked.
    pub(super) fn declined(&mut self) {
        if matches!(self.stage, Stage::Asking { .. } | Stage::CatchingUp { .. }) {
            self.stage = Stage::Skipped(Verdict::Unchecked);
        }
    }

    /// Handles this replica's response to the digest request at `index`.
    pub(super) fn digested(&mut self, now: Time, index: Index, has_digest: bool) {
        if let Stage::Taken(taken) = &mut self.stage
            && taken.index == index
        {
            taken.digested = Some((now, has_digest));
        }
    }

    /// Makes the next backup start over.
    pub(super) fn reset(&mut self) {
        self.stage = Stage::Idle;
    }

    /// Starts a new confirmation, unless the current one serves a backup through this entry. A stored snapshot also
    /// serves a backup that accepts one in memory.
    fn want(&mut self, cx: &Context<'_>, through: Index, accepts_small: bool) {
        let is_abandoned = cx.now.since(std::mem::replace(&mut self.polled_at, cx.now)) > ABANDONED_AFTER;
        let serves = match self.stage {
            _ if self.is_small && !accepts_small => false,
            Stage::Idle => false,
            Stage::Asking { .. } | Stage::CatchingUp { .. } => !is_abandoned,
            Stage::Skipped(_) => !is_abandoned && through <= self.through,
            Stage::Taken(taken) => match taken.confirmed_at(cx) {
                // The result itself changes nothing, so further backups of an idle group do not write anything.
                Some(result) => through <= taken.index || (through, result) == (taken.index + 1, through),
                None => !is_abandoned && through <= taken.index,
            },
        };

        if !serves {
            // A backup that needs a stored snapshot may still be polling, and must not be displaced forever.
            self.is_small = accepts_small && (self.is_small || is_abandoned || matches!(self.stage, Stage::Idle));
            (self.stage, self.attempts, self.through) = (Stage::Asking { asked_at: None }, 0, 0);
        }
        self.through = self.through.max(through);
    }
}

impl Group {
    /// Handles a backup's repeated request for a snapshot that includes the entry at `through`. If `is_small` is set,
    /// the request fails unless the snapshot is likely to be small.
    pub(crate) fn hold_snapshot(
        &mut self,
        cx: &mut Context<'_>,
        through: Index,
        is_small: bool,
    ) -> Result<OperatorAnswer, NotApplied> {
        cx.check_open()?;
        if cx.is_suspended() {
            return Err(resynchronizing());
        }
        if is_small && !self.snapshots.may_be_small(cx) {
            return Err(NotApplied::TooLarge);
        }
        self.confirmation.want(cx, through, is_small);
        let Some((through, verdict)) = self.confirm(cx, through) else {
            // Beginning the snapshot counts as progress.
            let is_taken = matches!(self.confirmation.stage, Stage::Taken(_));
            return self.snapshots.wait(cx, through.saturating_sub(u64::from(!is_taken)));
        };

        let is_disputed = self.digests.status().is_some_and(|check| check.result() == CheckResult::Split);
        let flags = (is_disputed, verdict == Verdict::Unconfirmed);
        let answer = self.snapshots.hold(cx, through, flags, self.confirmation.is_small)?;
        if matches!(answer, OperatorAnswer::Held { .. }) {
            self.confirmation.attempts = 0;
            if matches!(self.confirmation.stage, Stage::Skipped(_)) {
                self.confirmation.reset();
            }
        }
        Ok(answer)
    }

    /// Advances the confirmation. Once it has ended, returns the entry that the snapshot must include.
    fn confirm(&mut self, cx: &mut Context<'_>, through: Index) -> Option<(Index, Verdict)> {
        let patience = PATIENCE * cx.settings.election_timeout;
        match self.confirmation.stage {
            Stage::Idle => None,
            Stage::Skipped(verdict) => Some((through, verdict)),
            // The disk cannot take a new snapshot, but the latest one may be recent enough.
            _ if cx.stall_reason().is_some() => Some((through, self.verdict_without_check(cx))),
            Stage::Asking { .. } if !self.snapshots.can_take(cx, self.confirmation.through) => {
                self.confirmation.stage = Stage::Asking { asked_at: None };
                None
            }
            Stage::Asking { asked_at: None } => {
                self.confirmation.stage = Stage::Asking { asked_at: Some(cx.now) };
                if self.digests.ask_for_check(cx) {
                    return None;
                }
                self.confirmation.declined();
                Some((through, Verdict::Unchecked))
            }
            Stage::Asking { asked_at: Some(asked_at) } => {
                if self.digests.has_declined_own_request(cx) {
                    self.confirmation.declined();
                    return Some((through, Verdict::Unchecked));
                }
                if cx.now >= asked_at + cx.settings.election_timeout {
                    self.confirmation.stage = Stage::CatchingUp { last: cx.common.raft()?.commit_index() };
                }
                None
            }
            Stage::CatchingUp { last } => {
                if cx.common.machine.applied.index >= last {
                    self.try_confirming_again(cx);
                }
                None
            }
            Stage::Taken(taken) if !self.snapshots.has_or_takes(cx, taken.index, self.confirmation.is_small) => {
                self.try_confirming_again(cx);
                None
            }
            Stage::Taken(taken) if taken.confirmed_at(cx).is_some() => Some((taken.index, Verdict::Confirmed)),
            Stage::Taken(Taken { digested: Some((_, false)), index, .. }) => {
                Some((index, self.verdict_without_check(cx)))
            }
            Stage::Taken(Taken { digested: Some((at, _)), result, index }) if cx.now >= at + patience => match result {
                Some((result, _)) => {
                    (result <= cx.common.machine.applied.index).then_some((index, Verdict::Unconfirmed))
                }
                None => {
                    self.try_confirming_again(cx);
                    None
                }
            },
            Stage::Taken(_) => None,
        }
    }

    fn try_confirming_again(&mut self, cx: &Context<'_>) {
        self.confirmation.attempts += 1;
        self.confirmation.stage = if self.confirmation.attempts < MAX_ATTEMPTS {
            Stage::Asking { asked_at: None }
        } else {
            Stage::Skipped(self.verdict_without_check(cx))
        };
    }

    fn verdict_without_check(&self, cx: &Context<'_>) -> Verdict {
        if self.digests.may_be_checked(cx) { Verdict::Unconfirmed } else { Verdict::Unchecked }
    }

    /// Called right after a batch that ends with a digest request or a check result has been delivered.
    pub(super) fn confirm_at(&mut self, cx: &mut Context<'_>, entry: &Entry) {
        let Confirmation { stage, through, polled_at, is_small, .. } = &mut self.confirmation;
        match stage {
            Stage::Asking { .. } | Stage::CatchingUp { .. }
                if entry.index >= *through && cx.now.since(*polled_at) <= ABANDONED_AFTER =>
            {
                let has_begun =
                    DigestKind::requested_by(entry).is_some() && self.snapshots.take_now_for_backup(cx, *is_small);
                if has_begun {
                    *stage = Stage::Taken(Taken { index: entry.index, digested: None, result: None });
                }
            }
            Stage::Taken(taken) if taken.result.is_none_or(|(_, has_majority)| !has_majority) => {
                if let Some(check) = consistency_check(entry).filter(|check| check.index == taken.index) {
                    taken.result = Some((entry.index, check.majority.is_some()));
                }
            }
            _ => {}
        }
    }
}
