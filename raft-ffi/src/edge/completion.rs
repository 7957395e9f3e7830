//! How requests end, in the words of C.

use std::ptr;

use raft_engine::{CallError, Completion, NotApplied, Outcome, Refused, Unknown};

use crate::error::{
    Failure, RAFT_ERR_ABANDONED, RAFT_ERR_BOOTSTRAPPING, RAFT_ERR_BUSY, RAFT_ERR_CALLBACK, RAFT_ERR_CANCELLED,
    RAFT_ERR_CLOSED, RAFT_ERR_COMPACTED, RAFT_ERR_DEADLINE_EXCEEDED, RAFT_ERR_DISK_FULL, RAFT_ERR_DISK_STALLED,
    RAFT_ERR_FORKED, RAFT_ERR_IN_CALLBACK, RAFT_ERR_INVALID, RAFT_ERR_NOT_LEADER, RAFT_ERR_OUTCOME_UNKNOWN,
    RAFT_ERR_OVERLOADED, RAFT_ERR_REJECTED, RAFT_ERR_REMOVED, RAFT_ERR_REPLY_FORGOTTEN, RAFT_ERR_RESULT_TOO_LARGE,
    RAFT_ERR_SEQUENCE, RAFT_ERR_SESSION_EXPIRED, RAFT_ERR_STOPPED, RAFT_ERR_TIMEOUT, RAFT_ERR_TOO_LARGE,
    RAFT_ERR_TRANSFERRING, RAFT_OK, RAFT_OUTCOME_APPLIED, RAFT_OUTCOME_NOT_APPLIED, RAFT_OUTCOME_UNKNOWN,
};
use crate::state_machine::raft_completion;

/// Translates completions for C, into `translated`. The results point into `completions` and `messages`, which must
/// outlive them.
pub(crate) fn translate(completions: &[Completion], messages: &mut Vec<String>, translated: &mut Vec<raft_completion>) {
    // Nearly all of them end this way.
    const APPLIED: (u32, i32) = (RAFT_OUTCOME_APPLIED, RAFT_OK);
    let is_applied = |completion: &Completion| matches!(completion.outcome, Outcome::Applied | Outcome::Answered);
    let mut are_all_applied = true;
    translated.clear();
    translated.extend(completions.iter().map(|completion| {
        are_all_applied &= is_applied(completion);
        ended(completion, APPLIED, &completion.result)
    }));
    if !are_all_applied {
        let others = completions.iter().zip(translated).filter(|(completion, _)| !is_applied(completion));
        others.for_each(|(completion, translated)| *translated = translate_other(completion, messages));
    }
}

fn ended(completion: &Completion, (outcome, status): (u32, i32), result: &[u8]) -> raft_completion {
    let &Completion { tag, revision, term, index, .. } = completion;
    let (result, result_length) = view(result);
    raft_completion {
        tag,
        outcome,
        status,
        revision,
        term,
        result,
        result_length,
        leader: 0,
        index,
        rejection_code: 0,
        reserved0: 0,
    }
}

#[cold]
#[deny(clippy::wildcard_enum_match_arm)]
fn translate_other(completion: &Completion, messages: &mut Vec<String>) -> raft_completion {
    let end = match &completion.outcome {
        Outcome::Applied
        | Outcome::Answered
        | Outcome::SnapshotTaken
        | Outcome::Done
        | Outcome::ConsistencyChecked(_) => (RAFT_OUTCOME_APPLIED, RAFT_OK),
        Outcome::Rejected { .. } => (RAFT_OUTCOME_APPLIED, RAFT_ERR_REJECTED),
        Outcome::ResultTooLarge => (RAFT_OUTCOME_APPLIED, RAFT_ERR_RESULT_TOO_LARGE),
        Outcome::ReplyForgotten => (RAFT_OUTCOME_APPLIED, RAFT_ERR_REPLY_FORGOTTEN),
        Outcome::NotApplied(reason) => (RAFT_OUTCOME_NOT_APPLIED, not_applied_status(reason)),
        Outcome::Unknown(reason) => (RAFT_OUTCOME_UNKNOWN, unknown_status(*reason)),
        _ => unreachable!("the lint finds a variant without an arm"),
    };
    let translated = match message(&completion.outcome) {
        None => ended(completion, end, &completion.result),
        Some(message) => {
            let translated = ended(completion, end, message.as_bytes());
            // When the vector grows, the text of a String stays where it is.
            messages.push(message);
            translated
        }
    };
    raft_completion {
        leader: completion.leader().map_or(0, |leader| leader.0),
        rejection_code: if let Outcome::Rejected { rejection_code: code } = completion.outcome { code } else { 0 },
        ..translated
    }
}

/// Bytes for C: NULL if there are none.
fn view(bytes: &[u8]) -> (*const u8, usize) {
    (if bytes.is_empty() { ptr::null() } else { bytes.as_ptr() }, bytes.len())
}

/// A message for people, if the request has no result.
#[deny(clippy::wildcard_enum_match_arm)]
fn message(outcome: &Outcome) -> Option<String> {
    match outcome {
        Outcome::Applied
        | Outcome::Rejected { .. }
        | Outcome::Answered
        | Outcome::SnapshotTaken
        | Outcome::Done
        | Outcome::ConsistencyChecked(_) => None,
        Outcome::ResultTooLarge => Some(CallError::ResultTooLarge.to_string()),
        Outcome::ReplyForgotten => Some(CallError::ReplyForgotten.to_string()),
        Outcome::NotApplied(reason) => Some(CallError::NotApplied(reason.clone()).to_string()),
        Outcome::Unknown(reason) => Some(CallError::Unknown(*reason).to_string()),
        _ => unreachable!("the lint finds a variant without an arm"),
    }
}

#[deny(clippy::wildcard_enum_match_arm)]
fn not_applied_status(reason: &NotApplied) -> i32 {
    match reason {
        NotApplied::NotLeader { .. } => RAFT_ERR_NOT_LEADER,
        NotApplied::Removed => RAFT_ERR_REMOVED,
        NotApplied::Overloaded => RAFT_ERR_OVERLOADED,
        NotApplied::TooLarge => RAFT_ERR_TOO_LARGE,
        NotApplied::DiskFull => RAFT_ERR_DISK_FULL,
        NotApplied::DiskStalled => RAFT_ERR_DISK_STALLED,
        NotApplied::Closed => RAFT_ERR_CLOSED,
        NotApplied::Stopped => RAFT_ERR_STOPPED,
        NotApplied::Busy => RAFT_ERR_BUSY,
        NotApplied::Bootstrapping => RAFT_ERR_BOOTSTRAPPING,
        NotApplied::Failed(_) => RAFT_ERR_CALLBACK,
        NotApplied::Transferring => RAFT_ERR_TRANSFERRING,
        NotApplied::Invalid(_) => RAFT_ERR_INVALID,
        NotApplied::DeadlineExceeded(_) => RAFT_ERR_DEADLINE_EXCEEDED,
        NotApplied::Cancelled => RAFT_ERR_CANCELLED,
        NotApplied::Abandoned => RAFT_ERR_ABANDONED,
        NotApplied::Compacted => RAFT_ERR_COMPACTED,
        _ => unreachable!("the lint finds a variant without an arm"),
    }
}

#[deny(clippy::wildcard_enum_match_arm)]
fn unknown_status(reason: Unknown) -> i32 {
    match reason {
        Unknown::LeadershipLost | Unknown::DiskStalled => RAFT_ERR_OUTCOME_UNKNOWN,
        Unknown::Closed => RAFT_ERR_CLOSED,
        Unknown::Stopped => RAFT_ERR_STOPPED,
        Unknown::TimedOut => RAFT_ERR_TIMEOUT,
        Unknown::SessionExpired => RAFT_ERR_SESSION_EXPIRED,
        Unknown::Abandoned => RAFT_ERR_ABANDONED,
        _ => unreachable!("the lint finds a variant without an arm"),
    }
}

impl From<Refused> for Failure {
    #[deny(clippy::wildcard_enum_match_arm)]
    fn from(error: Refused) -> Self {
        let code = match &error {
            Refused::Full { .. } => RAFT_ERR_OVERLOADED,
            Refused::TooLarge { .. } => RAFT_ERR_TOO_LARGE,
            Refused::SessionKey { .. } => RAFT_ERR_SEQUENCE,
            Refused::Closed => RAFT_ERR_CLOSED,
            Refused::Stopped => RAFT_ERR_STOPPED,
            Refused::InCallback => RAFT_ERR_IN_CALLBACK,
            Refused::Forked => RAFT_ERR_FORKED,
            _ => unreachable!("the lint finds a variant without an arm"),
        };
        Self::new(code, error.to_string()).with_outcome(RAFT_OUTCOME_NOT_APPLIED)
    }
}

impl From<CallError> for Failure {
    #[deny(clippy::wildcard_enum_match_arm)]
    fn from(error: CallError) -> Self {
        let leader = error.leader().map_or(0, |leader| leader.0);
        let message = error.to_string();
        let failure = match error {
            CallError::Refused(refused) => Self::from(refused),
            CallError::Rejected { rejection_code: code, reason, .. } => {
                Self::new(RAFT_ERR_REJECTED, reason).with_outcome(RAFT_OUTCOME_APPLIED).with_rejection(code)
            }
            CallError::ResultTooLarge => {
                Self::new(RAFT_ERR_RESULT_TOO_LARGE, message).with_outcome(RAFT_OUTCOME_APPLIED)
            }
            CallError::ReplyForgotten => {
                Self::new(RAFT_ERR_REPLY_FORGOTTEN, message).with_outcome(RAFT_OUTCOME_APPLIED)
            }
            CallError::NotApplied(reason) => {
                Self::new(not_applied_status(&reason), message).with_outcome(RAFT_OUTCOME_NOT_APPLIED)
            }
            CallError::Unknown(reason) => Self::new(unknown_status(reason), message).with_outcome(RAFT_OUTCOME_UNKNOWN),
            _ => unreachable!("the lint finds a variant without an arm"),
        };
        failure.with_leader(leader)
    }
}
