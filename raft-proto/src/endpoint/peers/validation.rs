//! Validation of messages: what a peer may say to a group.
//!
//! Members run correct code, but a peer may have bad memory or a damaged disk, and without TLS any program can play a member.
//! So every message is compared with the group before Raft sees it. If no correct server could have sent it, its
//! connection closes and the host is notified. The assertions of Raft stay: they find defects of this program.
//!
//! A message that a correct server *could* have sent is believed. Raft does not survive a member that lies well.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::apply::consistency_check;
use crate::endpoint::event::MemberSpec;
use crate::raft::{FOR_REPAIR, MAX_PAUSE, Raft, configuration_in};
use crate::transport::{Peer, PeerMessage};
use crate::types::{
    AppendOutcome, Configuration, Entry, EntryKind, FIRST_INDEX, Index, LogTime, MAX_INDEX, MAX_REVISION_FLOOR,
    MAX_STEP, MAX_TERM, Message, Position, Revision, ServerId, SnapshotMeta, TERMS_PER_AGE, Term, Time, is_plain,
};

/// A voter follows a peer through so many ages: that of the last committed entry, and the next two. It goes farther only if
/// a quorum has. A recovery from the loss of a quorum leaves out fewer terms.
///
/// The limit is the end of an age, so that it is the same for a server that lacks the latest entries. Otherwise one server
/// could follow where another cannot, and the two could not elect a leader.
const AGES: Term = 3;

/// With a quorum, a server goes on by so many ages in a minute. A program that poses as a quorum would need years to use up all
/// terms. A server that was away meanwhile needs as many minutes as the others did.
const AGES_PER_MINUTE: Term = 1 << 10;

/// Why a message is refused: no correct server sends it to this group.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum GroupViolation {
    /// The term is not one that a group can reach.
    #[error("term {0} is not below 2^53")]
    Term(Term),
    /// A counter is not one that a group can reach.
    #[error("{what} {value} is not below 2^63")]
    Counter { what: &'static str, value: u64 },
    /// A counter is far beyond what this server knows.
    #[error("{what} {value} is more than 2^52 above {known}, which is known here")]
    Step { what: &'static str, value: u64, known: u64 },
    /// A term has one leader.
    #[error("it claims to lead term {term}, which server {leader} leads")]
    SecondLeader { term: Term, leader: ServerId },
    /// The last entry of a candidate is from an earlier term than the one that it asks for.
    #[error("it asks for votes in term {term}, and its log ends in term {last}")]
    Candidate { term: Term, last: Term },
    /// Every leader has every committed entry.
    #[error("it names another entry {0} than the one that is committed")]
    Committed(Index),
    /// Heartbeats name only what the receiver acknowledged in the same term.
    #[error("it calls entry {commit} committed, and knows this log only up to entry {known}")]
    Commit { commit: Index, known: Index },
    /// An entry that no leader appends.
    #[error("entry {index}: {what}")]
    Entry { index: Index, what: &'static str },
    /// The answer to something that this leader never sent.
    #[error("it answers {what} {number}, and the last one was {last}; perhaps another program poses as this server")]
    NeverSent { what: &'static str, number: u64, last: u64 },
}

/// Whether a group listens to what a peer says. An answer counts only from a member. A request counts from every server
/// that no committed configuration has removed: if this server lags behind, it does not know the latest members. A server
/// that was removed may still ask for votes or for a repair. The answer tells it that it was removed.
pub(crate) fn may_say(raft: &Raft, peer: &Peer, message: &PeerMessage) -> bool {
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
        // A leader that a change removes leads until its removal is committed.
        PeerMessage::Raft(
            Message::Append { .. }
            | Message::LogStart { .. }
            | Message::Heartbeat { .. }
            | Message::TimeoutNow { .. }
            | Message::Removed { .. },
        )
        | PeerMessage::SnapshotStart { .. }
        | PeerMessage::SnapshotChunk { .. } => {
            may_be_member && (raft.leader() == Some(peer.id) || !raft.has_removed(peer.id))
        }
        _ => named == Some(peer.identity),
    }
}

/// The term to which a message leads its receiver; `None` if it leads to none.
pub(crate) fn term_of(message: &PeerMessage) -> Option<Term> {
    match message {
        PeerMessage::Raft(message) => message.term(),
        PeerMessage::SnapshotStart { term, .. } => Some(*term),
        _ => None,
    }
}

/// Checks a message that `from` sent.
pub(crate) fn check(raft: &Raft, from: ServerId, message: &PeerMessage) -> Result<(), GroupViolation> {
    match message {
        PeerMessage::Raft(message) => check_raft(raft, from, message),
        PeerMessage::SnapshotStart { meta, .. } if !meta.has_file() => {
            Err(GroupViolation::Entry { index: meta.position.index, what: "its snapshot has no bytes" })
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
        // Raft answers a leader of an earlier term without a look at the rest.
        Message::Append { term, .. } | Message::LogStart { term, .. } | Message::Heartbeat { term, .. }
            if term < current =>
        {
            Ok(())
        }
        Message::LogStart { ref start, .. } if !raft.is_witness() || start.has_file() => Err(GroupViolation::Entry {
            index: start.position.index,
            what: "only a witness takes a log start, and without a file",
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
        // Raft believes the log time only as far as it can be true.
        Message::Heartbeat { term, round, commit, .. } => {
            check_leader(raft, from, term)?;
            counter("round", round)?;
            // The leader of a later term cannot have had an answer of this server.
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

/// Checks the snapshot that `from` offers as the leader of `term`, or for a repair.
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
    // The snapshot may follow a recovery with a high floor.
    let revision = raft.last_revision().max(MAX_REVISION_FLOOR);
    for (what, value, known) in [("index", index, raft.last().index), ("revision", meta.last_revision, revision)] {
        counter(what, value)?;
        if value > known.saturating_add(MAX_STEP) {
            return Err(GroupViolation::Step { what, value, known });
        }
    }
    let impossible = |what| Err(GroupViolation::Entry { index, what });
    if index < FIRST_INDEX || last_term > term || meta.configuration_index > index {
        return impossible("no snapshot ends there");
    }
    if index > raft.commit_index() && raft.term_at(raft.commit_index()).is_some_and(|committed| last_term < committed) {
        return impossible("its term is earlier than that of a committed entry before it");
    }
    check_committed(raft, meta.position)?;
    check_received_configuration(&meta.configuration).or_else(impossible)
}

/// Checks a snapshot again when its whole file is there: by now this server may follow another leader, or lead.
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

/// Checks a configuration that another server sends. People read its addresses. This is no part of [`check_configuration`],
/// because what a log holds must stay readable.
pub(crate) fn check_received_configuration(configuration: &Configuration) -> Result<(), &'static str> {
    check_configuration(configuration)?;
    let targets = configuration.change.iter().flat_map(|change| &change.target);
    let is_plain = configuration.members.iter().chain(targets).all(|member| is_plain(&member.address));
    if is_plain { Ok(()) } else { Err("a configuration with an address that has control characters") }
}

/// Checks a configuration that another server made, or that this one is about to make.
pub(crate) fn check_configuration(configuration: &Configuration) -> Result<(), &'static str> {
    let Configuration { members, outgoing_voters, removed, change, .. } = configuration;
    let all = || members.iter().chain(change.iter().flat_map(|change| &change.target));
    let targets = change.as_ref().map_or(&[][..], |change| &change.target);
    if members.len() > 2 * Configuration::MAX_MEMBERS || targets.len() > Configuration::MAX_MEMBERS {
        return Err("a configuration with too many members");
    }
    if removed.len() > Configuration::MAX_REMOVED || configuration.vacant.len() > Configuration::MAX_MEMBERS {
        return Err("a configuration with too many removed servers");
    }
    if !members.is_sorted_by(|a, b| a.id < b.id) || !targets.is_sorted_by(|a, b| a.id < b.id) {
        return Err("a configuration whose members are not in order");
    }
    if all().any(|member| member.id.0 == 0 || removed.contains(&member.id)) {
        return Err("a configuration with an impossible server id");
    }
    if configuration.voters().next().is_none() {
        return Err("a configuration without voters");
    }
    if Configuration::check_witnesses(members).is_err() {
        return Err("a configuration whose full voters are no majority");
    }
    if !outgoing_voters.is_sorted_by(|a, b| a < b)
        || outgoing_voters.iter().any(|id| configuration.member(*id).is_none())
    {
        return Err("a joint configuration whose former voters are no members");
    }
    let is_too_long = |address: &str, metadata: &[u8]| {
        address.len() > MemberSpec::MAX_ADDRESS_BYTES || metadata.len() > MemberSpec::MAX_METADATA_BYTES
    };
    if all().any(|member| is_too_long(&member.address, &member.metadata)) {
        return Err("a configuration with an address or metadata that is too long");
    }
    Ok(())
}

// ---- the parts of a message ----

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

/// A server that speaks as the leader of the current term must be the known one.
fn check_leader(raft: &Raft, from: ServerId, term: Term) -> Result<(), GroupViolation> {
    match raft.leader() {
        Some(leader) if term == raft.hard_state().term && leader != from => {
            Err(GroupViolation::SecondLeader { term, leader })
        }
        _ => Ok(()),
    }
}

/// An entry of another log, at an index that is committed here, must be the same entry.
fn check_committed(raft: &Raft, position: Position) -> Result<(), GroupViolation> {
    let is_committed = position.index <= raft.commit_index();
    match raft.term_at(position.index).filter(|_| is_committed) {
        Some(term) if term != position.term => Err(GroupViolation::Committed(position.index)),
        _ => Ok(()),
    }
}

/// Whether this log holds the entry at this position, or has compacted it. Otherwise the server takes none of the entries after
/// it, and cannot check them.
fn follows(raft: &Raft, previous: Position) -> bool {
    previous.index < raft.base().index || raft.term_at(previous.index) == Some(previous.term)
}

/// Whether this log lacks an entry.
fn is_new(raft: &Raft, entry: &Entry) -> bool {
    entry.index > raft.base().index && raft.term_at(entry.index) != Some(entry.term)
}

/// Checks the entries that a leader of `term` sends, and the one before them.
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

/// Checks the entries that the leader does not call committed. They may never be, but this server could become leader with
/// them. So they must not use up what only grows.
fn check_uncommitted(raft: &Raft, commit: Index, entries: &[Entry]) -> Result<(), GroupViolation> {
    // A leader counts at most half of this.
    let longest_pause = LogTime(0) + 2 * MAX_PAUSE;
    let mut log_time = raft.last_log_time();
    for entry in entries.iter().skip_while(|entry| !is_new(raft, entry)) {
        let is_committed = entry.index <= commit;
        let impossible = |what| Err(GroupViolation::Entry { index: entry.index, what });
        if !is_committed && entry.log_time.0.saturating_sub(log_time.0) > longest_pause.0 {
            return impossible("its log time is far later than that of the entry before it, and it is not committed");
        }
        log_time = entry.log_time;
        // The only voter of that time has committed it.
        if !is_committed && entry.kind == EntryKind::Recovery {
            return impossible("it is the recovery of a group, and not committed");
        }
    }
    Ok(())
}

/// What is known of the log before an entry.
#[derive(Default)]
pub(crate) struct Before {
    term: Term,
    log_time: LogTime,
    revision: Option<Revision>,
}

pub(crate) fn check_entry(before: &Before, term: Term, entry: &Entry) -> Result<(), &'static str> {
    if entry.term < before.term || entry.term > term {
        return Err("its term is impossible there");
    }
    if entry.log_time < before.log_time || entry.log_time > LogTime::LAST {
        return Err("its log time is impossible there");
    }
    let count = Revision::from(entry.count);
    let follows = before.revision.is_none_or(|revision| match entry.kind {
        EntryKind::Recovery => entry.last_revision > revision,
        _ => entry.last_revision == revision + count,
    });
    if !follows || entry.last_revision >= MAX_INDEX || entry.last_revision < count {
        return Err("its revisions do not follow those before it");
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

/// Checks the answer to a request of this leader.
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

/// The highest term far beyond this server that each voter named.
///
/// One confused member could otherwise use up all terms: each message would lead the group a little further. Whether a quorum
/// has got as far is decided anew each time, by the voters of that time.
#[derive(Debug, Default)]
pub(crate) struct Claims {
    named: BTreeMap<ServerId, Term>,
    /// With a quorum, this server follows to terms below this. It rises once in a minute.
    end: Term,
    rises_at: Time,
}

/// Whether a server follows a peer to a term.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Follows {
    Yes,
    /// This server enters this earlier term first, and ignores the message.
    Toward(Term),
    /// Not before a quorum has got as far. `is_news`: this peer did not go so far before.
    NotYet {
        is_news: bool,
    },
}

/// Whether a term is far beyond those that are known to be in use. A new server has no term and no vote yet. It follows any
/// leader, because the group may have been recovered many times. A server without a vote may still lack the entries of
/// later terms, so only its own term counts.
fn is_far(raft: &Raft, reached_by_quorum: Term, term: Term) -> bool {
    let own = raft.hard_state().term;
    let known = match raft.configuration().is_voter(raft.id()) {
        true => raft.term_at(raft.commit_index()).unwrap_or_default().max(reached_by_quorum),
        false if own == 0 => return false,
        false => own,
    };
    term > own && term / TERMS_PER_AGE >= known / TERMS_PER_AGE + AGES
}

impl Claims {
    /// Whether a message of this term may reach Raft.
    pub(crate) fn follows(&mut self, now: Time, raft: &Raft, from: ServerId, term: Term) -> Follows {
        // A newer configuration may name this server. But as long as the leader is heard, no other server leads.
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
        // Elections need some terms after that.
        match self.end - AGES * TERMS_PER_AGE {
            _ if term < self.end => Follows::Yes,
            earlier if own < earlier => Follows::Toward(earlier),
            _ => Follows::NotYet { is_news: false },
        }
    }
}
