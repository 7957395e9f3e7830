//! What is known of a group, independent of its servers. It never changes once written, unless the group is recovered
//! from the loss of its quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;

use raft_proto::endpoint::ObservedEntry;
use raft_proto::types::{
    Configuration, EntryKind, FIRST_INDEX, Index, Position, Revision, SessionId, SessionKey, Term,
};

use super::super::violation::{Checked, ELECTION_SAFETY, LOG_MATCHING};
use super::{EntryId, broken};

const SESSION_RULE: &str = "sessions give one effect and one reply";

/// The most that a server may keep in memory, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// The limit for proposed entries that are not committed.
    pub uncommitted_bytes: usize,
    /// The limit for all entries in memory, without those that are not known to be committed.
    pub cached_bytes: usize,
    /// The limit for the entries in memory that are not known to be committed, for each leader of which they are.
    pub leader_bytes: usize,
}

#[derive(Clone, Copy, Debug)]
struct Seen {
    id: EntryId,
    /// The term of the previous entry. `None` if that was compacted.
    previous: Option<Term>,
}

/// The record.
#[derive(Default)]
pub(super) struct Record {
    /// For each index, every entry that any server had there: one for each term.
    seen: Vec<Vec<Seen>>,
    leaders: BTreeMap<Term, usize>,
    votes: BTreeMap<(usize, Term), usize>,
    /// The committed entries from index 1 on, each with the term of the server that first committed it.
    committed: Vec<(EntryId, Term)>,
    /// The digest of the state after each index.
    states: BTreeMap<Index, u64>,
    /// The digests of the sessions after some indexes.
    sessions: BTreeMap<Index, (u32, Option<u32>)>,
    /// For each applied command of a session, by session and sequence: its revision when it was applied, and the reply.
    effects: BTreeMap<(SessionId, u64), (Revision, Vec<u8>)>,
    /// Commands of sessions that were answered as never applied, each with the revision that got this answer.
    abandoned: BTreeMap<(SessionId, u64), Revision>,
    /// The highest revision of any committed command, also of one that was lost with a quorum.
    highest_revision: Revision,
    /// The entries that recovered the group from the loss of a quorum.
    recoveries: BTreeSet<Index>,
    /// The latest of them.
    pub(super) last_recovery: Index,
    /// The first committed entry that deletes the group, and the members then.
    pub(super) deletion: Option<(Index, Arc<Configuration>)>,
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

    /// A server commits an index. Returns whether it is the first server that does.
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
        let ObservedEntry { kind, last_revision: revision, count, .. } = id.entry;
        let is_numbered = match kind {
            EntryKind::BootstrapEntry => true,
            EntryKind::Recovery => revision > self.highest_revision,
            // What a recovery commits may have the revisions of what it loses.
            _ if index < self.last_recovery => revision == last_revision + u64::from(count),
            _ => revision == last_revision + u64::from(count) && (count == 0 || revision > self.highest_revision),
        };
        if !is_numbered {
            return broken(
                "every command has a revision of its own",
                format!(
                    "server {server} commits {id:?} at {index} after revision {last_revision} of {}",
                    self.highest_revision
                ),
            );
        }
        self.highest_revision = self.highest_revision.max(revision);
        self.committed.push((id, term));
        Ok(true)
    }

    /// The last index at which the log that ends at `last` has the committed entry. Logs that agree at a place agree
    /// before it (§5.3).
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

    /// The committed entries after an index, and the commands after a revision, are lost, and everything that followed. The entry at `by`
    /// recovers the group. If there was an earlier recovery at `by`, a power cut undid it, and no other server has seen
    /// its entry.
    pub(super) fn goes_back(&mut self, (through, revision): (Index, Revision), by: Index) {
        if self.recoveries.contains(&by) {
            self.seen.truncate(usize::try_from(by).unwrap_or(usize::MAX));
        }
        self.committed.truncate(usize::try_from(through).unwrap_or(usize::MAX));
        self.states.split_off(&(through + 1));
        self.sessions.split_off(&(through + 1));
        self.effects.retain(|_, (applied, _)| *applied <= revision);
        self.abandoned.retain(|_, answered| *answered <= revision);
        self.deletion.take_if(|(index, _)| *index > through);
        self.recoveries.insert(by);
        self.last_recovery = by;
    }

    /// Whether the entry at this index recovered the group.
    pub(super) fn is_recovery(&self, index: Index) -> bool {
        self.recoveries.contains(&index)
    }

    /// A server has an entry in its log.
    pub(super) fn saw(&mut self, server: usize, index: Index, previous: Option<Term>, id: EntryId) -> Checked {
        if index == FIRST_INDEX {
            // A wipe during bootstrap can leave several versions. The first one on the disks of a majority counts.
            return Ok(());
        }
        if previous.is_some_and(|previous| previous > id.term) {
            return broken(
                "terms grow along a log",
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
                format!("server {server} has {id:?} at {index} after term {previous:?}; seen was {seen:?}"),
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

    /// A server leads a term.
    pub(super) fn leads(&mut self, server: usize, term: Term) -> Checked {
        match self.leaders.insert(term, server) {
            Some(other) if other != server => {
                broken(ELECTION_SAFETY, format!("servers {other} and {server} lead term {term}"))
            }
            _ => Ok(()),
        }
    }

    /// A server votes.
    pub(super) fn votes(&mut self, server: usize, term: Term, candidate: usize) -> Checked {
        match self.votes.insert((server, term), candidate) {
            Some(other) if other != candidate => broken(
                "one vote a term, across restarts (§5.2)",
                format!("server {server} votes for {other} and {candidate} in term {term}"),
            ),
            _ => Ok(()),
        }
    }

    /// The server that a server voted for in a term.
    pub(super) fn voted(&self, server: usize, term: Term) -> Option<usize> {
        self.votes.get(&(server, term)).copied()
    }

    /// The sessions of a server have processed the entries through an index.
    pub(super) fn sessions(
        &mut self,
        server: usize,
        index: Index,
        digests: (u32, Option<u32>),
        is_restored: bool,
    ) -> Checked {
        agree(&mut self.sessions, server, index, digests, is_restored, "equal logs make equal sessions")
    }

    /// A host applies a command of a session.
    pub(super) fn effect(&mut self, server: usize, key: SessionKey, revision: Revision, reply: &[u8]) -> Checked {
        if let Some(before) = self.abandoned.get(&(key.session, key.sequence)) {
            let what = format!("server {server} applies {key:?} as {revision}; {before} said that it never is");
            return broken(SESSION_RULE, what);
        }
        let effect = self.effects.entry((key.session, key.sequence)).or_insert_with(|| (revision, reply.to_vec()));
        if (effect.0, &effect.1[..]) == (revision, reply) {
            return Ok(());
        }
        broken(SESSION_RULE, format!("server {server} applies {key:?} as {revision}; it was applied as {}", effect.0))
    }

    /// A server answers that a command of a session was applied.
    pub(super) fn answered(&self, server: usize, key: SessionKey, revision: Revision, reply: &[u8]) -> Checked {
        let effect = self.effects.get(&(key.session, key.sequence));
        if effect.is_some_and(|effect| (effect.0, &effect.1[..]) == (revision, reply)) {
            return Ok(());
        }
        broken(SESSION_RULE, format!("server {server} answers {key:?} as applied under {revision}; it was {effect:?}"))
    }

    /// A server answers that a command of a session was applied, and that its reply is not kept.
    pub(super) fn forgotten(&self, server: usize, key: SessionKey) -> Checked {
        if self.effects.contains_key(&(key.session, key.sequence)) {
            return Ok(());
        }
        broken(SESSION_RULE, format!("server {server} answers {key:?} as applied before, and it never was"))
    }

    /// A server answers, for the command with this revision, that it was never applied and never will be.
    pub(super) fn abandoned(&mut self, server: usize, key: SessionKey, revision: Revision) -> Checked {
        if let Some((before, _)) = self.effects.get(&(key.session, key.sequence)) {
            let what = format!("server {server} answers {key:?} as never applied; it was applied as {before}");
            return broken(SESSION_RULE, what);
        }
        self.abandoned.insert((key.session, key.sequence), revision);
        Ok(())
    }

    /// The digest of the state at an index, if any state machine reached it.
    pub(super) fn known_state(&self, index: Index) -> Option<u64> {
        self.states.get(&index).copied()
    }

    /// A state machine has reached an index.
    pub(super) fn state(&mut self, server: usize, index: Index, digest: u64, is_restored: bool) -> Checked {
        agree(&mut self.states, server, index, digest, is_restored, "equal logs make equal states")
    }
}

/// Compares a digest with the one that is known at its index, or makes it known.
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
        None if is_restored => return broken(rule, format!("server {server} restores {index}, which none reached")),
        None => _ = known.insert(index, digest),
    }
    Ok(())
}
