//! The rules that must hold after every step, checked against a record that no server can change.
//!
//! The checks are incremental: a step costs as much as it changes. Log matching needs no comparison of whole logs. If
//! every (index, term) ever seen anywhere has one entry and one previous entry, then logs that agree at one place agree
//! before it, by induction (§5.3). The first server that commits an index adds it to the record of committed entries.
//! At that moment a majority must have the entry on its disks. The record never changes afterwards.

mod copy;
mod record;

use std::sync::Arc;

pub use record::Limits;

use self::copy::Copy;
use self::record::Record;
use super::exactly_once::Label;
use super::history::History;
use super::violation::{Checked, LEADER_COMPLETENESS, STATE_MACHINE_SAFETY, Violation};
use raft_proto::endpoint::{Observed, ObservedEntry, Role};
use raft_proto::types::{
    Configuration, Entry, EntryKind, FIRST_INDEX, Index, Position, Revision, ServerId, SessionKey, Term,
};

/// What identifies an entry at an index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EntryId {
    /// Its term.
    pub term: Term,
    /// Its payload and its revisions.
    pub entry: ObservedEntry,
}

impl EntryId {
    /// The identity of an entry.
    pub fn of(entry: &Entry) -> Self {
        Self { term: entry.term, entry: entry.into() }
    }
}

/// What a server shows of one entry: its term and, if the entry is in memory, the rest.
pub type Seen = (Term, Option<ObservedEntry>);

/// What a step changed, for the coverage counters.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Changed {
    /// A leader was elected.
    pub elected: bool,
    /// A log was truncated.
    pub truncated: bool,
    /// How many entries were committed for the first time at any server.
    pub committed: u64,
    /// A majority has the group's bootstrap entry.
    pub bootstrapped: bool,
    /// How many joint configurations took effect.
    pub joint: u64,
    /// A truncation removed a configuration.
    pub undone: bool,
    /// That configuration was joint.
    pub joint_undone: bool,
    /// A configuration took effect.
    pub configured: bool,
}

/// What was lost with a quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Lost {
    /// The group keeps what was committed through this index.
    pub through: Index,
    /// The last command that it keeps.
    pub revision: Revision,
    /// How many committed entries are lost.
    pub entries: u64,
    /// How many entries were not committed before, and are committed by the recovery.
    pub kept_uncommitted: u64,
}

/// The record of one group, and a copy of each server's log.
pub struct Invariants {
    /// How many servers bootstrap the group: the first ones.
    initial: usize,
    /// How many of the first servers may be among these: all, if the servers have names.
    initial_members: usize,
    limits: Limits,
    record: Record,
    copies: Vec<Copy>,
    /// A second vote in a term, and a commit by counting an entry of an earlier term, pass. The run then goes on to the
    /// harm that they do.
    pub(crate) waits_for_harm: bool,
    /// The group was recovered, and those that were left behind can elect a witness, which has no one to hand its log to.
    pub(crate) old_group_elects: bool,
}

impl Invariants {
    /// The invariants of a group that the first `initial` servers will bootstrap.
    pub fn new(servers: usize, initial: usize, limits: Limits) -> Self {
        let copies = (0..servers).map(|_| Copy::default()).collect();
        Self {
            initial,
            initial_members: initial,
            limits,
            record: Record::default(),
            copies,
            waits_for_harm: false,
            old_group_elects: false,
        }
    }

    /// The servers have names, so any of them may be one of the initial members.
    pub(crate) fn let_any_server_bootstrap(&mut self) {
        self.initial_members = self.copies.len();
    }

    /// There is one more server.
    pub(crate) fn add_server(&mut self) {
        self.copies.push(Copy::default());
    }

    /// Whether a committed entry has the command with this revision.
    pub(crate) fn has_command(&self, revision: Revision) -> bool {
        let mut entries = (FIRST_INDEX..=self.committed()).filter_map(|index| self.record.committed(index));
        entries.any(|id| id.entry.last_revision.checked_sub(revision).is_some_and(|it| it < id.entry.count.into()))
    }

    /// Changes the most that a server may keep in memory.
    pub fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
    }

    /// Whether a majority has the bootstrap entry on its disks.
    pub fn is_bootstrapped(&self) -> bool {
        self.record.committed(FIRST_INDEX).is_some()
    }

    /// How many entries are committed.
    pub fn committed(&self) -> Index {
        self.record.last_committed()
    }

    /// Whether a server may say that the group is deleted. The old group commits by itself, after a recovery.
    pub(crate) fn may_be_deleted(&self, server: usize) -> bool {
        self.record.deletion.is_some() || self.was_left_behind(server)
    }

    /// The members when the deletion of the group was committed, if it is.
    pub(crate) fn members_at_deletion(&self) -> Option<&Configuration> {
        self.record.deletion.as_ref().map(|(_, members)| &**members)
    }

    /// The revision of the last command up to a committed index. 0 also while the bootstrap entry is not on the disks of a
    /// majority.
    pub fn revision_at(&self, index: Index) -> Revision {
        self.record.committed(index).map_or(0, |id| id.entry.last_revision)
    }

    /// The revision at which the lineage began, once its first entry is committed.
    pub fn first_revision(&self) -> Option<Revision> {
        self.record.committed(self.record.last_recovery.max(FIRST_INDEX)).map(|id| id.entry.last_revision)
    }

    /// Whether a server has synced a bootstrap entry and still has it.
    pub fn has_bootstrap_entry(&self, server: usize) -> bool {
        self.copies[server].bootstrap_entry.is_some() && self.takes_part(server)
    }

    /// How many different versions of the bootstrap entry there are.
    pub fn first_entries(&self) -> usize {
        let mut all: Vec<_> =
            self.copies.iter().filter_map(|copy| copy.bootstrap_entry).map(|id| id.entry.payload_crc).collect();
        all.sort_unstable();
        all.dedup();
        all.len()
    }

    /// Whether the server belongs to the group: it was not wiped, and its bootstrap entry is that of the group.
    pub fn takes_part(&self, server: usize) -> bool {
        !self.copies[server].is_out && !self.has_other_bootstrap_entry(server)
    }

    /// Whether the group has bootstrapped, and the server has another bootstrap entry.
    pub(crate) fn has_other_bootstrap_entry(&self, server: usize) -> bool {
        let both = self.record.committed(FIRST_INDEX).zip(self.copies[server].bootstrap_entry);
        both.is_some_and(|(bootstrapped, own)| bootstrapped.entry != own.entry)
    }

    /// A process starts on a server's directory.
    pub fn opened(&mut self, server: usize) {
        self.copies[server].open();
    }

    /// A group starts. Its host reports what it has applied.
    pub fn started(&mut self, server: usize, applied: Index) {
        self.copies[server].handed = applied;
        self.copies[server].held = applied;
    }

    /// A server gets a copy of the directory of another one.
    pub(crate) fn cloned(&mut self, original: usize, clone: usize) {
        self.copies[clone] = self.copies[original].clone();
    }

    /// A server's directory is wiped. If the group has bootstrapped, the server can never take part again under its id.
    pub fn wiped(&mut self, server: usize) {
        let is_out = self.is_bootstrapped();
        self.copies[server].wipe(is_out);
    }

    /// The group has bootstrapped, and its bootstrap entry names another identity for this server.
    pub fn not_named(&mut self, server: usize) {
        self.copies[server].wipe(true);
    }

    /// The group was recovered from the loss of its quorum: one server is its only member now. Its log is kept through
    /// `kept`, and it knew the entries through `commit` to be committed. Committed entries that it does not have are
    /// lost.
    pub fn recovered(&mut self, server: usize, kept: Position, commit: Index) -> Checked<Lost> {
        let through = self.record.agrees_through(kept);
        if through < commit {
            return broken(
                "a committed entry never changes",
                format!("server {server} knows {commit} to be committed, and its log is the group's through {through}"),
            );
        }
        self.copies[server].keep_through(kept.index);
        let entries = self.record.last_committed() - through;
        let revision = self.record.committed(through).map_or(0, |id| id.entry.last_revision);
        self.record.goes_back((through, revision), kept.index + 1);
        Ok(Lost { through, revision, entries, kept_uncommitted: kept.index - through })
    }

    /// The group was recovered without this server. The server never takes part again, and the rules do not apply to
    /// it.
    pub fn is_of_old_group(&mut self, server: usize) {
        self.copies[server].wipe(true);
        self.copies[server].is_of_old_group = true;
    }

    /// Whether the group was recovered without this server.
    pub fn was_left_behind(&self, server: usize) -> bool {
        self.copies[server].is_of_old_group
    }

    /// A server that was never a member starts with an empty directory.
    pub fn is_new(&mut self, server: usize) {
        self.copies[server] = Copy::default();
    }

    /// A server has made durable what it found on its disk. Everything that was durable before must be there. Returns
    /// whether this bootstrapped the group.
    pub fn ready(&mut self, server: usize) -> Checked<bool> {
        self.copies[server].ready(server)?;
        self.copies[server].view.map_or(Ok(false), |view| self.note_bootstrap_entry(server, &view))
    }

    /// Checks a server after a step, by what it shows.
    pub fn observe(
        &mut self,
        server: usize,
        view: &Observed,
        configurations: &[(Index, Arc<Configuration>)],
        entry: &dyn Fn(Index) -> Option<Seen>,
        history: &mut History,
    ) -> Checked<Changed> {
        let mut changed = Changed::default();
        let before = self.copies[server].view;
        if before == Some(*view) || self.copies[server].is_of_old_group {
            return Ok(changed);
        }
        let is_same_leader =
            |before: &Observed| before.role == Role::Leader && view.role == Role::Leader && before.term == view.term;
        self.in_bounds(server, view, before.filter(is_same_leader))?;
        if let Some(before) = before {
            never_back(server, &before, view)?;
            if is_same_leader(&before) && (before.truncations != view.truncations || view.last < before.last) {
                return broken(
                    "a leader only appends to its log (§5.3)",
                    format!("server {server}: {before:?} to {view:?}"),
                );
            }
            changed.truncated = before.truncations != view.truncations;
        }
        let copy = &mut self.copies[server];
        let appended = copy.update(server, view, entry, &self.record)?;
        // Before its entries: a second leader of a term also breaks log matching, and this is the cause.
        if view.role == Role::Leader {
            self.record.leads(server, view.term)?;
        }
        for index in appended {
            let (previous, id) = (copy.term_at(index - 1), copy.entry(index).expect("it was just appended"));
            self.record.saw(server, index, previous, id)?;
            if id.entry.kind == EntryKind::Commands && !Label::is_in(&id.entry.first_bytes) {
                history.appended(id.entry.payload_crc)?;
            }
        }
        copy.check_recovered(server)?;
        self.note_configurations(server, configurations, &mut changed)?;
        if view.role == Role::Leader && !before.as_ref().is_some_and(is_same_leader) {
            self.elected(server, view, configurations)?;
            changed.elected = true;
        }
        changed.bootstrapped = self.note_bootstrap_entry(server, view)?;
        if before.is_none_or(|before| before.commit < view.commit) {
            let from = before.map_or(0, |before| before.commit);
            changed.committed = self.advance(server, from, view, configurations, history)?;
        }
        Ok(changed)
    }

    /// A quorum has voted for a leader, and it has every entry that was committed in earlier terms (§5.2, §5.4).
    fn elected(&mut self, server: usize, view: &Observed, configurations: &[(Index, Arc<Configuration>)]) -> Checked {
        // The configuration in which it was elected: the last one before those that it has appended since.
        let was_voter = |(_, configuration): &(Index, Arc<Configuration>)| {
            configuration.members.iter().any(|member| at(member.id) == server && configuration.is_voter(member.id))
        };
        if !configurations.iter().any(was_voter) {
            return broken("only a voter leads (§6)", format!("server {server} leads term {}", view.term));
        }
        // The leader's own vote was submitted to its disk before the requests for votes were sent.
        let voted = |id: ServerId| at(id) == server || self.record.voted(at(id), view.term) == Some(server);
        if !self.waits_for_harm && !configurations.iter().any(|(_, configuration)| is_quorum(configuration, voted)) {
            return broken(
                "a quorum voted for a leader (§5.2, §6)",
                format!("server {server} leads term {}, by {configurations:?}", view.term),
            );
        }
        let copy = &self.copies[server];
        for index in view.base.index + 1..=self.record.last_committed() {
            let committed = self.record.committed_in(index);
            let Some((id, term)) = committed.filter(|&(_, term)| term < view.term) else { continue };
            if copy.entry(index) != Some(id) {
                return broken(
                    LEADER_COMPLETENESS,
                    format!(
                        "server {server} leads term {} with {:?} at {index}, where {id:?} was committed in term {term}",
                        view.term,
                        copy.entry(index),
                    ),
                );
            }
        }
        Ok(())
    }

    /// The bootstrap entry counts as committed when a majority of the members has synced it.
    fn note_bootstrap_entry(&mut self, server: usize, view: &Observed) -> Checked<bool> {
        let copy = &mut self.copies[server];
        if !copy.is_ready || view.durable < FIRST_INDEX || copy.bootstrap_entry.is_some() {
            return Ok(false);
        }
        // The log start of a witness may come in the same iteration, from a leader with the chosen entry.
        let chosen = self.record.committed(FIRST_INDEX).filter(|_| view.base.index >= FIRST_INDEX);
        let Some(first) = copy.entry(FIRST_INDEX).or(chosen) else { return Ok(false) };
        copy.bootstrap_entry = Some(first);
        let initial = &self.copies[..self.initial_members];
        let holders = initial.iter().filter(|copy| copy.bootstrap_entry == Some(first)).count();
        if holders <= self.initial / 2 {
            return Ok(false);
        }
        self.record.commit(server, FIRST_INDEX, first, 0)
    }

    fn advance(
        &mut self,
        server: usize,
        from: Index,
        view: &Observed,
        configurations: &[(Index, Arc<Configuration>)],
        history: &mut History,
    ) -> Checked<u64> {
        let mut news = 0;
        for index in (from + 1).max(FIRST_INDEX + 1)..=view.commit {
            let copy = &self.copies[server];
            let Some(id) = copy.entry(index) else {
                if index <= view.base.index && index <= self.record.last_committed() {
                    continue;
                }
                return broken(
                    "what is committed is in the log or in a snapshot",
                    format!("server {server} has no entry {index}: {view:?}"),
                );
            };
            if self.record.commit(server, index, id, view.term)? {
                news += 1;
                if id.entry.kind == EntryKind::Commands && !Label::is_in(&id.entry.first_bytes) {
                    history.committed(id.entry.payload_crc, id.entry.last_revision)?;
                }
                if id.entry.kind == EntryKind::Deletion && self.record.deletion.is_none() {
                    let members = configurations.iter().rfind(|(at, _)| *at < index).or(configurations.first());
                    self.record.deletion = members.map(|(_, members)| (index, members.clone()));
                }
                // Any configuration that the server knows will do: it may have passed several in one step.
                let holds = |other: ServerId| self.copies[at(other)].holds(index, id);
                if !configurations.iter().any(|(_, configuration)| is_quorum(configuration, holds)) {
                    let holders: Vec<_> =
                        (0..self.copies.len()).filter(|&other| self.copies[other].holds(index, id)).collect();
                    return broken(
                        "an entry is committed when a majority has it on its disks (§5.3)",
                        format!("server {server} commits {index} ({id:?}), which {holders:?} have: {configurations:?}"),
                    );
                }
                if view.role == Role::Leader && index == view.commit && id.term != view.term && !self.waits_for_harm {
                    return broken(
                        "a leader commits by counting only entries of its own term (§5.4.2)",
                        format!("server {server} in term {} commits {index} of term {}", view.term, id.term),
                    );
                }
            }
        }
        Ok(news)
    }

    /// Consecutive configurations have quorums that overlap: either their voters are the same, or one of them is joint
    /// (§6). All replicas have the same configuration at an index and term.
    fn note_configurations(
        &mut self,
        server: usize,
        configurations: &[(Index, Arc<Configuration>)],
        changed: &mut Changed,
    ) -> Checked {
        let copy = &mut self.copies[server];
        let latest = configurations.last().map_or(0, |(index, _)| *index);
        let before = std::mem::replace(&mut copy.configuration_index, latest);
        if before == latest {
            return Ok(());
        }
        let is_joint = configurations.last().is_some_and(|(_, configuration)| configuration.is_joint());
        let was_joint = std::mem::replace(&mut copy.is_joint, is_joint);
        changed.undone = latest < before;
        changed.joint_undone = changed.undone && was_joint && !is_joint;
        changed.configured = latest > before;
        let news = configurations.iter().filter(|(index, _)| *index > before);
        changed.joint = news.filter(|(_, configuration)| configuration.is_joint()).count() as u64;
        for pair in configurations.windows(2) {
            let [(_, earlier), (index, later)] = pair else { continue };
            if self.record.is_recovery(*index) {
                continue;
            }
            let follows = match (earlier.is_joint(), later.is_joint()) {
                (false, false) => earlier.voters().eq(later.voters()),
                (false, true) => earlier.voters().eq(later.outgoing_voters.iter().copied()),
                (true, false) => earlier.voters().eq(later.voters()),
                (true, true) => false,
            };
            if !follows || earlier.removed.iter().any(|&id| later.member(id).is_some()) {
                return broken(
                    "consecutive configurations' quorums meet (§6)",
                    format!("server {server} has {later:?} at {index} after {earlier:?}"),
                );
            }
        }
        Ok(())
    }

    /// `as_leader`: what the server showed last, if it has led in this term before.
    fn in_bounds(&self, server: usize, view: &Observed, as_leader: Option<Observed>) -> Checked {
        // A host with durable state has already applied entries that this process did not hand to it.
        let fits = view.applied <= view.delivered.max(self.copies[server].held)
            && view.delivered <= view.commit
            && view.commit <= view.last.index
            && view.base.index <= view.last.index;
        if !fits {
            return broken("applied ≤ delivered ≤ commit ≤ last", format!("server {server}: {view:?}"));
        }
        if view.delivered > view.durable {
            return broken("applied is never ahead of the server's own disk", format!("server {server}: {view:?}"));
        }
        // A leader that has restarted has the entries of earlier leaders on disk, not in memory, and takes as many again.
        // A follower that stayed up keeps them all until one is committed. And it may learn late that they are.
        let leaders = (view.last.term - view.base.term + 1).max(2) as usize;
        let cached_bytes = self.limits.cached_bytes + leaders * self.limits.leader_bytes;
        // If that follower is elected, they are its uncommitted entries, and it takes no proposal.
        let inherited_bytes = as_leader.map_or(view.cached_bytes, |before| before.uncommitted_bytes);
        if view.uncommitted_bytes > self.limits.uncommitted_bytes.max(inherited_bytes)
            || view.cached_bytes > cached_bytes
        {
            return broken("queues stay in their budgets", format!("server {server}: {view:?}, {:?}", self.limits));
        }
        Ok(())
    }

    /// Whether a server has more in memory than the entries of one leader explain.
    pub(crate) fn exceeds_one_leader(&self, view: &Observed) -> bool {
        view.cached_bytes > self.limits.cached_bytes + self.limits.leader_bytes
    }

    /// An endpoint hands entries to its host.
    pub fn handed(&mut self, server: usize, entries: &[Entry]) -> Checked {
        if self.copies[server].is_of_old_group {
            return Ok(());
        }
        for entry in entries {
            let copy = &mut self.copies[server];
            if entry.index != copy.handed + 1 {
                return broken(
                    "entries are applied in order, each once an incarnation",
                    format!("server {server} hands {} to its host after {}", entry.index, copy.handed),
                );
            }
            copy.handed = entry.index;
            if self.record.deletion.as_ref().is_some_and(|(index, _)| *index <= entry.index) {
                return broken("a deleted group never returns", format!("server {server} applies {}", entry.index));
            }
            let id = EntryId::of(entry);
            let is_right = match self.record.committed(entry.index) {
                Some(committed) => committed == id && entry.is_intact(),
                // The server that writes the bootstrap entry applies it before a majority has it.
                None => entry.index == FIRST_INDEX && copy.entry(FIRST_INDEX) == Some(id),
            };
            if !is_right && (entry.index != FIRST_INDEX || self.takes_part(server)) {
                return broken(
                    STATE_MACHINE_SAFETY,
                    format!("server {server}: {id:?} at {}, not {:?}", entry.index, self.record.committed(entry.index)),
                );
            }
        }
        Ok(())
    }

    /// The state of a host includes everything through `index`: it has all commands of the snapshot there.
    pub fn has_state(&mut self, server: usize, index: Index) {
        let copy = &mut self.copies[server];
        (copy.handed, copy.held) = (copy.handed.max(index), copy.held.max(index));
    }

    /// A snapshot is about to replace the state of a host.
    pub fn restoring(&mut self, server: usize, index: Index) -> Checked {
        let copy = &mut self.copies[server];
        if index <= copy.handed && index > 0 && !copy.is_of_old_group {
            return broken(
                "a snapshot never takes a host back",
                format!("server {server} restores {index} after its host got {}", copy.handed),
            );
        }
        copy.handed = index;
        Ok(())
    }

    /// Whether a state belongs to this group. A server applies its bootstrap entry at once, also one that never gets a majority. So
    /// a snapshot at the bootstrap entry may have a state that was never recorded.
    fn is_comparable(&self, server: usize, index: Index, is_restored: bool) -> bool {
        let has_chosen =
            || self.record.committed(FIRST_INDEX).is_some_and(|it| self.copies[server].bootstrap_entry == Some(it));
        !self.copies[server].is_of_old_group && (index != FIRST_INDEX || (has_chosen() && !is_restored))
    }

    /// A host has applied everything through `index`, entry by entry or by a snapshot. `digest` is that of its state.
    pub fn state(&mut self, server: usize, index: Index, digest: u64, is_restored: bool) -> Checked {
        if !self.is_comparable(server, index, is_restored) {
            return Ok(());
        }
        self.record.state(server, index, digest, is_restored)
    }

    /// The digest of the state at an index, if a host with a correct state ever reached it.
    pub fn known_state(&self, index: Index) -> Option<u64> {
        self.record.known_state(index)
    }

    /// A server's sessions have processed the entries through `index`. `decisions` is the digest of what decides,
    /// `replies` that of the replies, if the host knows them.
    pub fn sessions(
        &mut self,
        server: usize,
        index: Index,
        decisions: u32,
        replies: Option<u32>,
        is_restored: bool,
    ) -> Checked {
        if !self.is_comparable(server, index, is_restored) {
            return Ok(());
        }
        self.record.sessions(server, index, (decisions, replies), is_restored)
    }

    /// A host applies a command of a session, which has this revision, and returns this reply.
    pub fn effect(&mut self, server: usize, key: SessionKey, revision: Revision, reply: &[u8]) -> Checked {
        if self.copies[server].is_of_old_group {
            return Ok(());
        }
        self.record.effect(server, key, revision, reply)
    }

    /// A server answers that a command was applied under this revision, with this reply.
    pub fn answered(&self, server: usize, key: SessionKey, revision: Revision, reply: &[u8]) -> Checked {
        self.record.answered(server, key, revision, reply)
    }

    /// A server answers that a command was applied before, and that its reply is not kept.
    pub fn forgotten(&self, server: usize, key: SessionKey) -> Checked {
        self.record.forgotten(server, key)
    }

    /// A server answers, for the command with this revision, that it was never applied and never will be.
    pub fn abandoned(&mut self, server: usize, key: SessionKey, revision: Revision) -> Checked {
        self.record.abandoned(server, key, revision)
    }

    /// A server votes, for itself or for another.
    pub fn votes(&mut self, server: usize, term: Term, candidate: usize) -> Checked {
        self.speaks(server, term)?;
        if self.waits_for_harm || self.was_left_behind(server) {
            Ok(())
        } else {
            self.record.votes(server, term, candidate)
        }
    }

    /// A server sends a message that names its term and that only members send.
    pub fn speaks(&mut self, server: usize, term: Term) -> Checked {
        let copy = &mut self.copies[server];
        if copy.is_of_old_group && self.old_group_elects {
            return Ok(());
        }
        if copy.is_out || copy.bootstrap_entry.is_none() || !self.takes_part(server) {
            return broken(
                "only a member with its bootstrap entry synced votes and acknowledges",
                format!("server {server} speaks in term {term}"),
            );
        }
        let copy = &mut self.copies[server];
        copy.said_term = copy.said_term.max(term);
        Ok(())
    }

    /// Whether an index is committed, and a server has that entry on its disk.
    pub(crate) fn has_committed(&self, server: usize, index: Index) -> bool {
        self.record.committed(index).is_some_and(|id| self.copies[server].holds(index, id))
    }

    /// The entry at an index of a server's log in memory.
    pub fn entry(&self, server: usize, index: Index) -> Option<EntryId> {
        self.copies[server].entry(index)
    }

    /// What a server showed last.
    pub fn view(&self, server: usize) -> Option<Observed> {
        self.copies[server].view
    }
}

/// So many of the lowest bits of an id are the number of its server in the world. A named server draws the others.
pub(crate) const SERVER_BITS: u32 = 20;

/// The number in the world of a server.
pub(crate) fn at(id: ServerId) -> usize {
    usize::try_from(id.0 % (1 << SERVER_BITS) - 1).expect("ids are small")
}

/// Whether a majority agrees; in a joint configuration, a majority of both. This is written independently of the
/// engine, to check the engine's own count.
pub(crate) fn is_quorum(configuration: &Configuration, agrees: impl Fn(ServerId) -> bool) -> bool {
    let is_majority = |voters: Vec<ServerId>| 2 * voters.iter().filter(|id| agrees(**id)).count() > voters.len();
    let incoming = is_majority(configuration.voters().collect());
    incoming && (!configuration.is_joint() || is_majority(configuration.outgoing_voters.clone()))
}

fn broken<T>(rule: &'static str, what: String) -> Checked<T> {
    Err(Violation::new(rule, what))
}

fn never_back(server: usize, before: &Observed, view: &Observed) -> Checked {
    let goes_back = view.term < before.term
        || view.commit < before.commit
        || view.delivered < before.delivered
        || view.applied < before.applied
        || view.base < before.base
        || view.truncations < before.truncations;
    if goes_back {
        return broken("term, commit and applied never go back", format!("server {server}: {before:?} to {view:?}"));
    }
    if view.term == before.term && before.vote.is_some() && view.vote != before.vote {
        return broken("one vote a term (§5.2)", format!("server {server}: {before:?} to {view:?}"));
    }
    Ok(())
}
