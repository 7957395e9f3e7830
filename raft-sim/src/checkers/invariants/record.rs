//! The authoritative history of a group, kept independently of its servers. Recorded facts never change, unless the
//! group is recovered from quorum loss.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;

use raft_proto::endpoint::ObservedEntry;
use raft_proto::types::{
    Configuration, EntryKind, FIRST_INDEX, Index, Position, Revision, SessionId, SessionKey, Term,
};

use super::super::violation::{Checked, ELECTION_SAFETY, LOG_MATCHING};
use super::{EntryId, broken};

const SESSION_RULE: &str = "a session command has one effect and one reply";

/// A server's memory limits, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// The limit for proposed entries that are not committed.
    pub uncommitted_bytes: usize,
    /// The limit for entries in memory, excluding those not known to be committed.
    pub cached_bytes: usize,
    /// The limit for entries in memory that are not known to be committed, per leader that created them.
    pub leader_bytes: usize,
}

#[derive(Clone, Copy, Debug)]
struct Seen {
    id: EntryId,
    /// The term of the previous entry, or `None` if that entry was compacted.
    previous: Option<Term>,
}

/// The entries, leaders, votes and states observed on any server of a group.
#[derive(Default)]
pub(super) struct Record {
    /// Every entry observed at each index, one per term.
    seen: Vec<Vec<Seen>>,
    leaders: BTreeMap<Term, usize>,
    votes: BTreeMap<(usize, Term), usize>,
    /// The committed entries from index 1 on, each with the term of the server that first committed it.
    committed: Vec<(EntryId, Term)>,
    /// The digest of the state after each index.
    states: BTreeMap<Index, u64>,
    /// The session table digests after some indexes.
    sessions: BTreeMap<Index, (u32, Option<u32>)>,
    /// The revision and reply of each applied session command, by session and sequence number.
    effects: BTreeMap<(SessionId, u64), (Revision, Vec<u8>)>,
    /// Session commands reported as never applied, each with the revision for which this was reported.
    abandoned: BTreeMap<(SessionId, u64), Revision>,
    /// The highest revision of any committed command, including commands lost in a recovery.
    pub(super) highest_revision: Revision,
    /// The highest revision to which a leader has skipped, even if that entry was lost in a recovery.
    pub(super) highest_skip: Revision,
    /// The indexes of the entries that recovered the group from quorum loss.
    recoveries: BTreeSet<Index>,
    /// The index of the latest recovery entry.
    pub(super) last_recovery: Index,
    /// The first committed entry that deletes the group, and the membership at that point.
    pub(super) deletion: Option<(Index, Arc<Configuration>)>,
    /// Whether a recovery has discarded a committed deletion, of which other servers may still have tombstones.
    pub(super) has_lost_deletion: bool,
}

impl Record {
    /// The last committed index.
    pub(super) fn last_committed(&self) -> Index {
        self.committed.len() as u64
    }

    /// The committed entry at an index.
    pub(super) fn committed(&self, index: Index) -> Option<EntryId> {
        self.committed_in(index).map(|(id, _)| id)
    }

    /// The committed entry at an index, and the term of the server that first committed it.
    pub(super) fn committed_in(&self, index: Index) -> Option<(EntryId, Term)> {
        self.committed.get(usize::try_from(index.checked_sub(1)?).ok()?).copied()
    }

    /// Checks and records that a server committed an index. Returns whether it is the first server to do so.
    pub(super) fn commit(&mut self, server: usize, index: Index, id: EntryId, term: Term) -> Checked<bool> {
        if let Some(committed) = self.committed(index) {
            if committed != id {
                return broken(
                    "a committed entry never changes",
                    format!("server {server} commits {id:?} at {index}, where {committed:?} was committed"),
                );
            }
            return Ok(false);
        }

        if index != self.last_committed() + 1 {
            return broken(
                "entries are committed in order",
                format!("server {server} commits {index} after {}", self.last_committed()),
            );
        }
        if (index == FIRST_INDEX) != (id.entry.kind == EntryKind::BootstrapEntry) {
            return broken(
                "only the first entry is a bootstrap entry",
                format!("server {server} commits {id:?} at {index}"),
            );
        }

        let last_revision = self.committed.last().map_or(0, |(last, _)| last.entry.last_revision);
        let ObservedEntry { kind, last_revision: revision, revision_before, count, .. } = id.entry;
        let is_numbered = match kind {
            EntryKind::BootstrapEntry => true,
            EntryKind::Recovery => revision > self.highest_revision,
            EntryKind::NoOp => revision_before == last_revision && revision >= last_revision,
            // Entries that a recovery commits may reuse the revisions of entries that it loses.
            _ if index < self.last_recovery => revision == last_revision + u64::from(count),
            _ => revision == last_revision + u64::from(count) && (count == 0 || revision > self.highest_revision),
        };
        if !is_numbered {
            return broken(
                "every command has a unique revision",
                format!(
                    "server {server} commits {id:?} at {index} after revision {last_revision} of {}",
                    self.highest_revision
                ),
            );
        }

        self.highest_revision = self.highest_revision.max(revision);
        if kind == EntryKind::NoOp && revision > last_revision {
            self.highest_skip = self.highest_skip.max(revision);
        }
        self.committed.push((id, term));
        Ok(true)
    }

    /// The last index at which the log ending at `last` matches the committed log. Logs that agree at one index agree
    /// at all earlier indexes (§5.3).
    pub(super) fn agrees_through(&self, last: Position) -> Index {
        let Position { mut term, mut index } = last;
        while index > FIRST_INDEX {
            if self.committed(index).is_some_and(|id| id.term == term) {
                return index;
            }

            let seen = self.seen.get(usize::try_from(index).unwrap_or(usize::MAX));
            let seen = seen.and_then(|seen| seen.iter().find(|seen| seen.id.term == term));
            index -= 1;
            match seen.and_then(|seen| seen.previous) {
                Some(previous) => term = previous,
                // The log begins after this index, and everything in a snapshot was committed.
                None => return index.min(self.last_committed()),
            }
        }
        index
    }

    /// Rolls the record back for the recovery entry at `by`, discarding the committed entries after `through`, the
    /// commands after `revision`, and everything derived from them.
    ///
    /// If there was an earlier recovery at `by`, a power failure undid it before any other server saw its entry.
    pub(super) fn goes_back(&mut self, (through, revision): (Index, Revision), by: Index) {
        if self.recoveries.contains(&by) {
            self.seen.truncate(usize::try_from(by).unwrap_or(usize::MAX));
        }
        self.committed.truncate(usize::try_from(through).unwrap_or(usize::MAX));
        self.states.split_off(&(through + 1));
        self.sessions.split_off(&(through + 1));
        self.effects.retain(|_, (applied, _)| *applied <= revision);
        self.abandoned.retain(|_, answered| *answered <= revision);
        self.has_lost_deletion |= self.deletion.take_if(|(index, _)| *index > through).is_some();
        self.recoveries.insert(by);
        self.last_recovery = by;
    }

    /// Records the bootstrap entry that a restore has created, from which the initial session table is derived.
    pub(super) fn replace_bootstrap_entry(&mut self, id: EntryId) {
        self.committed[0].0 = id;
        self.sessions.remove(&FIRST_INDEX);
    }

    /// Whether the entry at this index recovered the group.
    pub(super) fn is_recovery(&self, index: Index) -> bool {
        self.recoveries.contains(&index)
    }

    /// Checks and records an entry observed in a server's log.
    pub(super) fn saw(&mut self, server: usize, index: Index, previous: Option<Term>, id: EntryId) -> Checked {
        if index == FIRST_INDEX {
            // A wipe during bootstrap can leave several versions. The first to become durable on a majority wins.
            return Ok(());
        }
        if previous.is_some_and(|previous| previous > id.term) {
            return broken(
                "terms are monotonic within a log",
                format!("server {server} has {id:?} at {index} after {previous:?}"),
            );
        }

        let at = usize::try_from(index).unwrap_or(usize::MAX);
        if self.seen.len() <= at {
            self.seen.resize_with(at + 1, Vec::new);
        }
        let Some(seen) = self.seen[at].iter_mut().find(|seen| seen.id.term == id.term) else {
            self.seen[at].push(Seen { id, previous });
            return Ok(());
        };

        let agrees = seen.id == id && (seen.previous.is_none() || previous.is_none() || seen.previous == previous);
        if !agrees {
            return broken(
                LOG_MATCHING,
                format!("server {server} has {id:?} at {index} after term {previous:?}; expected {seen:?}"),
            );
        }
        seen.previous = seen.previous.or(previous);
        Ok(())
    }

    /// The entry with this term at this index, if any server had it.
    pub(super) fn known(&self, index: Index, term: Term) -> Option<EntryId> {
        let seen = self.seen.get(usize::try_from(index).ok()?)?;
        seen.iter().map(|seen| seen.id).find(|id| id.term == term)
    }

    /// Records the leader of a term, and checks that there is no other.
    pub(super) fn leads(&mut self, server: usize, term: Term) -> Checked {
        match self.leaders.insert(term, server) {
            Some(other) if other != server => {
                broken(ELECTION_SAFETY, format!("servers {other} and {server} lead term {term}"))
            }
            _ => Ok(()),
        }
    }

    /// Records a vote, and checks that the server did not vote differently in the same term.
    pub(super) fn votes(&mut self, server: usize, term: Term, candidate: usize) -> Checked {
        match self.votes.insert((server, term), candidate) {
            Some(other) if other != candidate => broken(
                "one vote per term, across restarts (§5.2)",
                format!("server {server} votes for {other} and {candidate} in term {term}"),
            ),
            _ => Ok(()),
        }
    }

    /// Forgets the votes that a server has cast.
    pub(super) fn forget_votes_of(&mut self, server: usize) {
        self.votes.retain(|&(voter, _), _| voter != server);
    }

    /// The candidate that a server voted for in a term.
    pub(super) fn voted(&self, server: usize, term: Term) -> Option<usize> {
        self.votes.get(&(server, term)).copied()
    }

    /// Checks a server's session table digests after it has processed the entries through `index`.
    pub(super) fn sessions(
        &mut self,
        server: usize,
        index: Index,
        digests: (u32, Option<u32>),
        is_restored: bool,
    ) -> Checked {
        agree(&mut self.sessions, server, index, digests, is_restored, "equal logs produce equal sessions")
    }

    /// Checks and records that an application applied a session command.
    pub(super) fn effect(&mut self, server: usize, key: SessionKey, revision: Revision, reply: &[u8]) -> Checked {
        if let Some(before) = self.abandoned.get(&(key.session, key.sequence)) {
            let what = format!("server {server} applied {key:?} at {revision}, but it was abandoned at {before}");
            return broken(SESSION_RULE, what);
        }
        let effect = self.effects.entry((key.session, key.sequence)).or_insert_with(|| (revision, reply.to_vec()));
        if (effect.0, &effect.1[..]) == (revision, reply) {
            return Ok(());
        }
        broken(
            SESSION_RULE,
            format!("server {server} applied {key:?} at {revision}, but it was first applied at {}", effect.0),
        )
    }

    /// Checks a server's response that a session command was applied.
    pub(super) fn answered(&self, server: usize, key: SessionKey, revision: Revision, reply: &[u8]) -> Checked {
        let effect = self.effects.get(&(key.session, key.sequence));
        if effect.is_some_and(|effect| (effect.0, &effect.1[..]) == (revision, reply)) {
            return Ok(());
        }
        broken(SESSION_RULE, format!("server {server} reports {key:?} as applied at {revision}; expected {effect:?}"))
    }

    /// Checks a server's response that a session command was applied and its reply is no longer retained.
    pub(super) fn forgotten(&self, server: usize, key: SessionKey) -> Checked {
        if self.effects.contains_key(&(key.session, key.sequence)) {
            return Ok(());
        }
        broken(SESSION_RULE, format!("server {server} reports {key:?} as already applied, but it never was"))
    }

    /// Checks a server's response that the command at `revision` was never applied and never will be.
    pub(super) fn abandoned(&mut self, server: usize, key: SessionKey, revision: Revision) -> Checked {
        if let Some((before, _)) = self.effects.get(&(key.session, key.sequence)) {
            let what = format!("server {server} reports {key:?} as never applied, but it was applied at {before}");
            return broken(SESSION_RULE, what);
        }
        self.abandoned.insert((key.session, key.sequence), revision);
        Ok(())
    }

    /// The digest of the state at an index, if any state machine reached it.
    pub(super) fn known_state(&self, index: Index) -> Option<u64> {
        self.states.get(&index).copied()
    }

    /// Checks the digest of a state machine that has reached `index`.
    pub(super) fn state(&mut self, server: usize, index: Index, digest: u64, is_restored: bool) -> Checked {
        agree(&mut self.states, server, index, digest, is_restored, "equal logs produce equal states")
    }
}

/// Compares a digest with the one recorded at its index, or records it if it is the first.
fn agree<D: PartialEq + Debug>(
    known: &mut BTreeMap<Index, D>,
    server: usize,
    index: Index,
    digest: D,
    is_restored: bool,
    rule: &'static str,
) -> Checked {
    let rule = if is_restored { "a snapshot equals the replay of its prefix" } else { rule };
    match known.get(&index) {
        Some(other) if *other == digest => {}
        Some(other) => return broken(rule, format!("server {server} has {digest:x?} at {index}, not {other:x?}")),
        // The server that took the snapshot had the same digest at this index.
        None if is_restored => {
            return broken(rule, format!("server {server} restores {index}, which no server reached"));
        }
        None => _ = known.insert(index, digest),
    }
    Ok(())
}
