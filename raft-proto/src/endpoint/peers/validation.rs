//! Validates the messages that peers send to a group.
//!
//! Members run correct code, but a peer may have faulty memory or a corrupt disk, and without TLS anyone can
//! impersonate a member. Every message is therefore checked against the group's state before it reaches Raft. If no
//! correct server could have sent it, the connection is closed and the application is notified. Raft keeps its own
//! assertions, which detect bugs in this library.
//!
//! A message that a correct server *could* have sent is trusted, because Raft does not tolerate Byzantine members.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::apply::consistency_check;
use crate::raft::{FOR_REPAIR, MAX_PAUSE, Raft, configuration_in};
use crate::transport::{Peer, PeerMessage};
use crate::types::{
    AppendOutcome, Entry, EntryKind, FIRST_INDEX, Index, LogTime, MAX_INDEX, MAX_REVISION_FLOOR, MAX_STEP, MAX_TERM,
    Message, Position, Revision, ServerId, SnapshotMeta, TERMS_PER_AGE, Term, Time, check_received_configuration,
};

/// The number of ages (ranges of [`TERMS_PER_AGE`] terms) within which a voter adopts a peer's term: the age of the
/// last committed entry and the next two. The voter goes further only if a quorum already has. A recovery from quorum
/// loss skips fewer terms than this.
///
/// The limit is aligned to the end of an age so that it is the same for a server that lacks the latest entries.
/// Otherwise, one server could adopt a term that another cannot, and the two could not elect a leader.
const AGES: Term = 3;

/// The number of ages per minute by which a server advances when backed by a quorum. An attacker impersonating a quorum
/// would need years to exhaust the terms. A server that was offline in the meantime needs as many minutes to catch up
/// as the others took.
const AGES_PER_MINUTE: Term = 1 << 10;

/// The reason why a message was rejected as one that no correct server would send to this group.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum GroupViolation {
    /// The term is higher than any group can reach.
    #[error("term {0} is out of range (must be below 2^53)")]
    Term(Term),
    /// A counter is higher than any group can reach.
    #[error("{what} {value} is out of range (must be below 2^63)")]
    Counter { what: &'static str, value: u64 },
    /// A counter is far beyond the value known to this server.
    #[error("{what} {value} is more than 2^52 above the locally known value {known}")]
    Step { what: &'static str, value: u64, known: u64 },
    /// The sender claims a term that already has a different leader.
    #[error("it claims to lead term {term}, but server {leader} is the leader of that term")]
    SecondLeader { term: Term, leader: ServerId },
    /// A candidate's last entry is not from an earlier term than the one in which it is campaigning.
    #[error("it requested votes in term {term}, but its log ends in term {last}")]
    Candidate { term: Term, last: Term },
    /// The message contradicts a committed entry, although every leader has all committed entries.
    #[error("its entry {0} differs from the committed entry")]
    Committed(Index),
    /// A heartbeat's commit index exceeds what the receiver can have acknowledged in that term.
    #[error(
        "it reported entry {commit} as committed, but this server cannot have acknowledged anything beyond entry \
         {known}"
    )]
    Commit { commit: Index, known: Index },
    /// An entry that no leader would append.
    #[error("entry {index}: {what}")]
    Entry { index: Index, what: &'static str },
    /// A response to something that this leader never sent.
    #[error(
        "it responded to {what} {number}, but the last one was {last}; another process may be impersonating this \
         server"
    )]
    NeverSent { what: &'static str, number: u64, last: u64 },
}

/// Returns whether a group accepts this message from this peer. Responses are accepted only from members. Requests are
/// accepted from other servers too, because this server may be lagging and unaware of the newest members. That includes
/// a removed server, which may have been added again, but only while there is no other leader. A removed server may
/// always request votes or a repair, and the response informs it of its removal.
pub(crate) fn is_sender_allowed(raft: &Raft, peer: &Peer, message: &PeerMessage) -> bool {
    let named = raft.identity_of(peer.id);
    let may_be_member = named.is_none_or(|identity| identity == peer.identity);

    match message {
        PeerMessage::Raft(Message::PreVote { .. } | Message::Vote { .. }) | PeerMessage::RepairRequest { .. } => {
            may_be_member
        }
        PeerMessage::FormatNeeded { .. } => may_be_member && !raft.has_removed(peer.id),
        PeerMessage::RepairReply { .. } if raft.leader() == Some(peer.id) => may_be_member,
        PeerMessage::SnapshotStart { number: FOR_REPAIR, .. } if raft.leader() != Some(peer.id) => {
            named == Some(peer.identity)
        }
        // A leader that is being removed continues to lead until its removal is committed.
        PeerMessage::Raft(
            Message::Append { .. }
            | Message::LogStart { .. }
            | Message::Heartbeat { .. }
            | Message::TimeoutNow { .. }
            | Message::Removed { .. },
        )
        | PeerMessage::SnapshotStart { .. }
        | PeerMessage::SnapshotChunk { .. } => {
            may_be_member && (raft.leader().is_none_or(|leader| leader == peer.id) || !raft.has_removed(peer.id))
        }
        _ => named == Some(peer.identity),
    }
}

/// Returns the term that a message would cause its receiver to adopt, if any.
pub(crate) fn term_of(message: &PeerMessage) -> Option<Term> {
    match message {
        PeerMessage::Raft(message) => message.term(),
        PeerMessage::SnapshotStart { term, .. } => Some(*term),
        _ => None,
    }
}

/// Validates a message sent by `from`.
pub(crate) fn check(raft: &Raft, from: ServerId, message: &PeerMessage) -> Result<(), GroupViolation> {
    match message {
        PeerMessage::Raft(message) => check_raft(raft, from, message),
        PeerMessage::SnapshotStart { meta, .. } if !meta.has_file() => {
            Err(GroupViolation::Entry { index: meta.position.index, what: "its snapshot is empty" })
        }
        PeerMessage::SnapshotStart { term, number, meta, .. } => check_snapshot(raft, from, (*term, *number), meta),
        PeerMessage::RepairRequest { through, .. } => counter("index", *through),
        PeerMessage::RepairReply { entries, .. } => entries.iter().flatten().try_for_each(|entry| {
            check_entry(&Before::default(), MAX_TERM, entry)
                .map_err(|what| GroupViolation::Entry { index: entry.index, what })
        }),
        _ => Ok(()),
    }
}

fn check_raft(raft: &Raft, from: ServerId, message: &Message) -> Result<(), GroupViolation> {
    let current = raft.hard_state().term;
    message.term().map_or(Ok(()), term_is_possible)?;

    match *message {
        Message::PreVote { campaign_term, last } => check_candidate(campaign_term, last),
        Message::Vote { term, last, .. } => check_candidate(term, last),
        Message::PreVoteReply { campaign_term, .. } => term_is_possible(campaign_term),
        Message::Removed { index } => counter("index", index),
        // Raft responds to a leader from an earlier term without examining the rest of the message.
        Message::Append { term, .. } | Message::LogStart { term, .. } | Message::Heartbeat { term, .. }
            if term < current =>
        {
            Ok(())
        }
        Message::LogStart { ref start, .. } if !raft.is_witness() || start.has_file() => Err(GroupViolation::Entry {
            index: start.position.index,
            what: "a log start can be sent only to a witness and must not have a file",
        }),
        Message::LogStart { term, number, ref start } => {
            check_leader(raft, from, term)?;
            check_snapshot(raft, from, (term, number), start)
        }
        Message::Append { term, previous, commit, ref entries, .. } => {
            check_leader(raft, from, term)?;
            counter("commit index", commit)?;
            check_entries(raft, term, previous, entries)?;
            if follows(raft, previous) { check_uncommitted(raft, commit, entries) } else { Ok(()) }
        }
        // The log time is not checked here, because Raft limits it to a plausible value.
        Message::Heartbeat { term, round, commit, .. } => {
            check_leader(raft, from, term)?;
            counter("round", round)?;
            // The leader of a later term cannot have received a response from this server yet.
            let known = if term == current { raft.last().index } else { 0 };
            if commit <= known { Ok(()) } else { Err(GroupViolation::Commit { commit, known }) }
        }
        Message::AppendReply { term, number, outcome } if term == current && number > 0 => {
            check_answer(raft, number, outcome)
        }
        Message::HeartbeatReply { term, round, .. } if term == current => {
            let last = raft.last_sent().map_or(u64::MAX, |(_, round)| round);
            never_sent("round", round, last)
        }
        Message::VoteReply { .. }
        | Message::AppendReply { .. }
        | Message::HeartbeatReply { .. }
        | Message::TimeoutNow { .. } => Ok(()),
    }
}

/// Validates a snapshot that `from` offers as the leader of `term` or for a repair.
fn check_snapshot(
    raft: &Raft,
    from: ServerId,
    (term, number): (Term, u64),
    meta: &SnapshotMeta,
) -> Result<(), GroupViolation> {
    let Position { term: last_term, index } = meta.position;
    term_is_possible(term)?;
    if number != FOR_REPAIR {
        check_leader(raft, from, term)?;
    }

    counter("log time", meta.log_time.0)?;
    // The snapshot may follow a recovery with a high revision floor.
    let revision = raft.last_revision().max(MAX_REVISION_FLOOR);
    for (what, value, known) in [("index", index, raft.last().index), ("revision", meta.last_revision, revision)] {
        counter(what, value)?;
        if value > known.saturating_add(MAX_STEP) {
            return Err(GroupViolation::Step { what, value, known });
        }
    }

    let impossible = |what| Err(GroupViolation::Entry { index, what });
    if index < FIRST_INDEX || last_term > term || meta.configuration_index > index {
        return impossible("a snapshot cannot end at this position");
    }
    if index > raft.commit_index() && raft.term_at(raft.commit_index()).is_some_and(|committed| last_term < committed) {
        return impossible("its term is earlier than that of a committed entry before it");
    }
    check_committed(raft, meta.position)?;
    check_received_configuration(&meta.configuration).or_else(impossible)
}

/// Revalidates a snapshot once its file has been fully received, because this server may have switched leaders or
/// become the leader in the meantime.
pub(crate) fn check_received(
    raft: &Raft,
    from: ServerId,
    (term, number): (Term, u64),
    position: Position,
) -> Result<(), GroupViolation> {
    let is_missing = position.index > raft.commit_index() && raft.term_at(position.index) != Some(position.term);
    if raft.is_leader() && is_missing {
        return Err(GroupViolation::Committed(position.index));
    }
    if raft.is_leader() || number == FOR_REPAIR { Ok(()) } else { check_leader(raft, from, term) }
}

// ---- message fields ----

fn term_is_possible(term: Term) -> Result<(), GroupViolation> {
    if term < MAX_TERM { Ok(()) } else { Err(GroupViolation::Term(term)) }
}

fn counter(what: &'static str, value: u64) -> Result<(), GroupViolation> {
    if value < MAX_INDEX { Ok(()) } else { Err(GroupViolation::Counter { what, value }) }
}

fn never_sent(what: &'static str, number: u64, last: u64) -> Result<(), GroupViolation> {
    if number <= last { Ok(()) } else { Err(GroupViolation::NeverSent { what, number, last }) }
}

fn check_candidate(term: Term, last: Position) -> Result<(), GroupViolation> {
    term_is_possible(term)?;
    counter("index", last.index)?;
    if last.term < term { Ok(()) } else { Err(GroupViolation::Candidate { term, last: last.term }) }
}

/// Checks that a server acting as the leader of the current term is the known leader.
fn check_leader(raft: &Raft, from: ServerId, term: Term) -> Result<(), GroupViolation> {
    match raft.leader() {
        Some(leader) if term == raft.hard_state().term && leader != from => {
            Err(GroupViolation::SecondLeader { term, leader })
        }
        _ => Ok(()),
    }
}

/// Checks that a peer's entry matches the local entry if its index is committed here.
fn check_committed(raft: &Raft, position: Position) -> Result<(), GroupViolation> {
    let is_committed = position.index <= raft.commit_index();
    match raft.term_at(position.index).filter(|_| is_committed) {
        Some(term) if term != position.term => Err(GroupViolation::Committed(position.index)),
        _ => Ok(()),
    }
}

/// Returns whether the local log contains the entry at this position or has compacted it. If not, the server does not
/// accept the entries after it and cannot validate them.
fn follows(raft: &Raft, previous: Position) -> bool {
    previous.index < raft.base().index || raft.term_at(previous.index) == Some(previous.term)
}

/// Returns whether the local log lacks an entry.
fn is_new(raft: &Raft, entry: &Entry) -> bool {
    entry.index > raft.base().index && raft.term_at(entry.index) != Some(entry.term)
}

/// Validates the entries sent by the leader of `term`, and the position that precedes them.
fn check_entries(raft: &Raft, term: Term, previous: Position, entries: &[Entry]) -> Result<(), GroupViolation> {
    counter("index", previous.index)?;
    check_committed(raft, previous)?;
    let commit = raft.commit_index();
    entries.iter().take_while(|entry| entry.index <= commit).try_for_each(|it| check_committed(raft, it.position()))?;

    let first_new = entries.iter().find(|entry| is_new(raft, entry)).filter(|_| follows(raft, previous));
    let first_new = first_new.map_or(Index::MAX, |entry| entry.index);
    let mut before = Before { term: previous.term, log_time: LogTime(0), revision: None };
    for entry in entries {
        if entry.index == first_new {
            before.revision = raft.revision_before(first_new).or(before.revision);
        }
        let index = entry.index;
        check_entry(&before, term, entry).map_err(|what| GroupViolation::Entry { index, what })?;
        before = Before { term: entry.term, log_time: entry.log_time, revision: Some(entry.last_revision) };
    }

    if before.term > term {
        return Err(GroupViolation::Entry { index: previous.index, what: "its term is later than the leader's" });
    }
    Ok(())
}

/// Validates the entries that the leader does not report as committed. They may never commit, but this server could
/// become leader with them in its log, so they must not be able to exhaust a monotonic counter.
fn check_uncommitted(raft: &Raft, commit: Index, entries: &[Entry]) -> Result<(), GroupViolation> {
    // A leader advances the log time by at most half of this.
    let max_gap = LogTime(0) + 2 * MAX_PAUSE;
    let mut log_time = raft.last_log_time();

    for entry in entries.iter().skip_while(|entry| !is_new(raft, entry)) {
        let is_committed = entry.index <= commit;
        let impossible = |what| Err(GroupViolation::Entry { index: entry.index, what });
        if !is_committed && entry.log_time.0.saturating_sub(log_time.0) > max_gap.0 {
            return impossible("its log time is far later than that of the entry before it, and it is not committed");
        }
        log_time = entry.log_time;
        // A genuine recovery entry was committed by the sole voter at the time.
        if !is_committed && entry.kind == EntryKind::Recovery {
            return impossible("it is a recovery entry but is not committed");
        }
    }
    Ok(())
}

/// The known state of the log immediately before an entry.
#[derive(Default)]
pub(crate) struct Before {
    term: Term,
    log_time: LogTime,
    revision: Option<Revision>,
}

pub(crate) fn check_entry(before: &Before, term: Term, entry: &Entry) -> Result<(), &'static str> {
    if entry.term < before.term || entry.term > term {
        return Err("its term is impossible at this position");
    }
    if entry.log_time < before.log_time || entry.log_time > LogTime::LAST {
        return Err("its log time is impossible at this position");
    }

    let count = Revision::from(entry.count);
    let revision = before.revision.or((entry.kind != EntryKind::Recovery).then(|| entry.revision_before()));
    let follows = revision.is_none_or(|revision| entry.follows(revision));
    if !follows || entry.last_revision >= MAX_INDEX || entry.last_revision < count {
        return Err("its revisions do not follow those of the previous entry");
    }

    let is_check_result = entry.kind == EntryKind::CheckResult;
    if !entry.kind.admits(&entry.payload, entry.count) || (is_check_result && consistency_check(entry).is_none()) {
        return Err("its payload does not match its kind");
    }
    match configuration_in(entry) {
        Ok(Some(configuration)) => check_received_configuration(&configuration),
        Ok(None) => Ok(()),
        Err(_) => Err("its configuration cannot be read"),
    }
}

/// Validates a response to one of this leader's append requests.
fn check_answer(raft: &Raft, number: u64, outcome: AppendOutcome) -> Result<(), GroupViolation> {
    let Some((last_request, _)) = raft.last_sent() else { return Ok(()) };
    never_sent("request", number, last_request)?;
    let last = raft.last().index;
    match outcome {
        AppendOutcome::Matched { through } => never_sent("entry", through, last),
        AppendOutcome::Conflict { previous: 0, .. } => Err(GroupViolation::Committed(0)),
        AppendOutcome::Conflict { previous, .. } => never_sent("entry", previous, last),
    }
}

// ---- terms ----

/// The highest term that each voter has claimed, among terms far beyond this server's own.
///
/// Without this check, one faulty member could exhaust the terms by advancing the group a little with each message.
/// Whether a quorum has reached a term is reevaluated each time using the current voters.
#[derive(Debug, Default)]
pub(crate) struct Claims {
    named: BTreeMap<ServerId, Term>,
    /// When backed by a quorum, this server adopts terms below this limit, which rises at most once per minute.
    end: Term,
    rises_at: Time,
}

/// Whether a server adopts a peer's term.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Follows {
    Yes,
    /// This server ignores the message and first advances to this intermediate term.
    Toward(Term),
    /// Not until a quorum has reached the term. `is_news` indicates that this is the peer's first such claim.
    NotYet {
        is_news: bool,
    },
}

/// Returns whether a term is far beyond the terms known to be in use. A new server, which has no term and is not a
/// voter yet, follows any leader because the group may have been recovered many times. A non-voter may still lack the
/// entries of later terms, so only its own term is considered.
fn is_far(raft: &Raft, reached_by_quorum: Term, term: Term) -> bool {
    let own = raft.hard_state().term;
    let known = if raft.configuration().is_voter(raft.id()) {
        raft.term_at(raft.commit_index()).unwrap_or_default().max(raft.floor().term).max(reached_by_quorum)
    } else if own == 0 {
        return false;
    } else {
        own
    };
    term > own && term / TERMS_PER_AGE >= known / TERMS_PER_AGE + AGES
}

impl Claims {
    /// Decides whether a message with this term may be passed to Raft.
    pub(crate) fn follows(&mut self, now: Time, raft: &Raft, from: ServerId, term: Term) -> Follows {
        // The sender may be a member of a newer configuration, but it cannot be the leader while the current leader is
        // still in contact.
        if raft.leader().is_some() && raft.identity_of(from).is_none() {
            return Follows::NotYet { is_news: false };
        }
        if !is_far(raft, 0, term) {
            return Follows::Yes;
        }

        let is_voter = raft.configuration().is_voter(from);
        let is_news = is_voter && !self.named.contains_key(&from);
        if is_voter {
            let named = self.named.entry(from).or_default();
            *named = term.max(*named);
        }

        let own = raft.hard_state().term;
        let reached = raft.agreed(|id| if id == raft.id() { own } else { self.named.get(&id).copied().unwrap_or(0) });
        if is_far(raft, reached, term) {
            return Follows::NotYet { is_news };
        }

        if term >= self.end && now >= self.rises_at {
            self.end = (own / TERMS_PER_AGE + AGES_PER_MINUTE) * TERMS_PER_AGE;
            self.rises_at = now + Duration::from_secs(60);
        }
        // Leave some terms below the limit for elections.
        match self.end - AGES * TERMS_PER_AGE {
            _ if term < self.end => Follows::Yes,
            earlier if own < earlier => Follows::Toward(earlier),
            _ => Follows::NotYet { is_news: false },
        }
    }
}
