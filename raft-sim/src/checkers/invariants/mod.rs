//! The invariants that must hold after every step, checked against a record that servers cannot modify.
//!
//! The checks are incremental, so the cost of a step is proportional to what it changes. Log matching does not require
//! comparing whole logs: if every (index, term) pair ever observed has a unique entry and a unique predecessor, then by
//! induction, logs that agree at one index agree at all earlier indexes (§5.3).
//!
//! The first server to commit an index adds it to the record of committed entries. At that point, a majority must have
//! the entry on disk. The recorded entry never changes afterward.

mod copy;
mod record;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use record::Limits;

use self::copy::Copy;
use self::record::Record;
use super::exactly_once::Label;
use super::history::History;
use super::violation::{Checked, LEADER_COMPLETENESS, STATE_MACHINE_SAFETY, Violation};
use raft_proto::endpoint::{Observed, ObservedEntry, Role};
use raft_proto::types::{
    Configuration, Entry, EntryKind, FIRST_INDEX, FIRST_SNAPSHOT, Index, NewEntry, Position, Reached, Revision,
    ServerId, SessionKey, Term,
};

/// The identity of the entry at some index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EntryId {
    /// The entry's term.
    pub term: Term,
    /// The entry's payload and revisions.
    pub entry: ObservedEntry,
}

impl EntryId {
    /// The identity of an entry.
    pub fn of(entry: &Entry) -> Self {
        Self { term: entry.term, entry: entry.into() }
    }
}

/// An entry as observed on a server: its term and, if the entry is in memory, its other fields.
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
    /// The removed configuration was joint.
    pub joint_undone: bool,
    /// A configuration took effect.
    pub configured: bool,
}

/// The data lost in a recovery from quorum loss.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Lost {
    /// The group retains the committed entries up to and including this index.
    pub through: Index,
    /// The revision of the last retained command.
    pub revision: Revision,
    /// How many committed entries are lost.
    pub entries: u64,
    /// The number of previously uncommitted entries that the recovery commits.
    pub kept_uncommitted: u64,
}

/// The record of one group, and a copy of each server's log.
pub struct Invariants {
    /// The number of servers that bootstrap the group. These are the lowest-numbered servers.
    initial: usize,
    /// The number of lowest-numbered servers that may be initial members. With named servers, this is all of them.
    initial_members: usize,
    limits: Limits,
    /// The size of the largest proposal after evaluation, by which a leader may exceed the limits.
    evaluated_bytes: usize,
    record: Record,
    copies: Vec<Copy>,
    /// The logs of the named servers whose directories the operator has emptied, by their former IDs. A leader may
    /// still count what they had acknowledged.
    former_copies: BTreeMap<ServerId, Copy>,
    /// Tolerates a second vote in a term, and committing an earlier term's entry by counting replicas, so that the run
    /// continues until these cause a safety violation.
    pub(crate) waits_for_harm: bool,
    /// The group was recovered, and the excluded servers can elect a witness, which has no member to hand its log to,
    /// or can hold an election once a diverged replica has restarted.
    pub(crate) old_group_elects: bool,
    /// The group starts from existing data.
    pub(crate) has_origin: bool,
    /// A restore has replaced the bootstrap entry. The new one is not observed until a server joins and receives it.
    is_bootstrap_entry_replaced: bool,
}

impl Invariants {
    /// The invariants of a group that the first `initial` servers will bootstrap.
    pub fn new(servers: usize, initial: usize, limits: Limits) -> Self {
        let copies = (0..servers).map(|_| Copy::default()).collect();
        Self {
            initial,
            initial_members: initial,
            limits,
            evaluated_bytes: 0,
            record: Record::default(),
            copies,
            former_copies: BTreeMap::new(),
            waits_for_harm: false,
            old_group_elects: false,
            has_origin: false,
            is_bootstrap_entry_replaced: false,
        }
    }

    /// Sets whether the group starts from existing data.
    pub(crate) fn with_origin(self, has_origin: bool) -> Self {
        Self { has_origin, ..self }
    }

    /// Allows any server to be an initial member, as is the case with named servers.
    pub(crate) fn let_any_server_bootstrap(&mut self) {
        self.initial_members = self.copies.len();
    }

    /// Starts tracking an additional server.
    pub(crate) fn add_server(&mut self) {
        self.copies.push(Copy::default());
    }

    /// Whether a committed entry contains the command with this revision.
    pub(crate) fn has_command(&self, revision: Revision) -> bool {
        let mut entries = (FIRST_INDEX..=self.committed()).filter_map(|index| self.record.committed(index));
        entries.any(|id| id.entry.last_revision.checked_sub(revision).is_some_and(|it| it < id.entry.count.into()))
    }

    /// Whether the committed entry at this index changes the members.
    pub(crate) fn has_configuration_at(&self, index: Index) -> bool {
        let kind = self.record.committed(index).map(|id| id.entry.kind);
        matches!(kind, Some(EntryKind::Configuration | EntryKind::Recovery))
    }

    /// Sets the memory limits that servers must stay within.
    pub fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
    }

    /// Whether a majority has the bootstrap entry on disk.
    pub fn is_bootstrapped(&self) -> bool {
        self.record.committed(FIRST_INDEX).is_some()
    }

    /// How many entries are committed.
    pub fn committed(&self) -> Index {
        self.record.last_committed()
    }

    /// Whether a server may report the group as deleted. After a recovery, the old group commits independently.
    pub(crate) fn may_be_deleted(&self, server: usize) -> bool {
        // A server without any of the group's data may hear of the tombstones before it hears of the recovery.
        let is_misinformed = self.record.has_lost_deletion && self.copies[server].bootstrap_entry.is_none();
        self.record.deletion.is_some() || self.was_left_behind(server) || is_misinformed
    }

    /// The membership at the time the group's deletion was committed, if it has been.
    pub(crate) fn members_at_deletion(&self) -> Option<&Configuration> {
        self.record.deletion.as_ref().map(|(_, members)| &**members)
    }

    /// The revision of the last command at or before a committed index. Returns 0 until a majority has the bootstrap
    /// entry on disk.
    pub fn revision_at(&self, index: Index) -> Revision {
        self.record.committed(index).map_or(0, |id| id.entry.last_revision)
    }

    /// The revision at which the lineage began, once its first entry is committed.
    pub fn first_revision(&self) -> Option<Revision> {
        self.record.committed(self.record.last_recovery.max(FIRST_INDEX)).map(|id| id.entry.last_revision)
    }

    /// The highest revision ever issued, if a leader has skipped past `revision`.
    pub(crate) fn highest_revision_after_skipping(&self, revision: Revision) -> Option<Revision> {
        (self.record.highest_skip > revision).then_some(self.record.highest_revision)
    }

    /// Whether a server has synced a bootstrap entry and still has it.
    pub fn has_bootstrap_entry(&self, server: usize) -> bool {
        self.copies[server].bootstrap_entry.is_some() && self.takes_part(server)
    }

    /// The number of distinct versions of the bootstrap entry.
    pub fn first_entries(&self) -> usize {
        let mut all: Vec<_> =
            self.copies.iter().filter_map(|copy| copy.bootstrap_entry).map(|id| id.entry.payload_crc).collect();
        all.sort_unstable();
        all.dedup();
        all.len()
    }

    /// Whether the server participates in the group: it was not wiped, and its bootstrap entry matches the group's.
    pub fn takes_part(&self, server: usize) -> bool {
        !self.copies[server].is_out && !self.has_other_bootstrap_entry(server)
    }

    /// Whether the group has bootstrapped and the server has a different bootstrap entry.
    pub(crate) fn has_other_bootstrap_entry(&self, server: usize) -> bool {
        let both = self.record.committed(FIRST_INDEX).zip(self.copies[server].bootstrap_entry);
        both.is_some_and(|(bootstrapped, own)| bootstrapped.entry != own.entry)
    }

    /// Records that a process started on a server's data directory.
    pub fn opened(&mut self, server: usize) {
        self.copies[server].open();
    }

    /// Records that the group started on a server whose application has applied the entries through `applied`.
    pub fn started(&mut self, server: usize, applied: Index) {
        self.copies[server].handed = applied;
        self.copies[server].held = applied;
    }

    /// Records that `clone` received a copy of the data directory of `original`.
    pub(crate) fn cloned(&mut self, original: usize, clone: usize) {
        self.copies[clone] = self.copies[original].clone();
    }

    /// Records that a server's directory was wiped. If the group has bootstrapped, the server can never participate
    /// again under the same ID.
    pub fn wiped(&mut self, server: usize) {
        let is_out = self.is_bootstrapped();
        self.copies[server].wipe(is_out);
    }

    /// Records that the operator abandons the group's bootstrap, so that another bootstrap entry may be committed. The
    /// record is kept if it has a later entry, in which case losing that entry is a violation.
    pub(crate) fn forget_bootstrap(&mut self) {
        if self.committed() == FIRST_INDEX {
            self.record = Record::default();
        }
    }

    /// Records that a server has discarded its bootstrap entry. It must still remember its term.
    pub(crate) fn discarded_bootstrap_entry(&mut self, server: usize) {
        let copy = &mut self.copies[server];
        let sent_term = copy.sent_term;
        copy.wipe(false);
        copy.sent_term = sent_term;
    }

    /// Records that the group bootstrapped with an entry that lists a different identity for this server.
    pub fn not_named(&mut self, server: usize) {
        self.copies[server].wipe(true);
    }

    /// Records a recovery from quorum loss that leaves `server` as the only member. The server keeps its log through
    /// `kept`, and its commit index was `commit`. Committed entries that it does not have are lost.
    pub fn recovered(&mut self, server: usize, kept: Position, commit: Index) -> Checked<Lost> {
        let through = self.record.agrees_through(kept);
        if through < commit {
            return broken(
                "a committed entry never changes",
                format!("server {server} has committed {commit}, but matches the group's log only through {through}"),
            );
        }

        self.copies[server].keep_through(kept.index);
        let entries = self.record.last_committed() - through;
        let revision = self.record.committed(through).map_or(0, |id| id.entry.last_revision);
        self.record.goes_back((through, revision), kept.index + 1);
        Ok(Lost { through, revision, entries, kept_uncommitted: kept.index - through })
    }

    /// Records that all directories were emptied, and that one server starts from a backup.
    pub(crate) fn restored(&mut self) {
        (0..self.copies.len()).for_each(|server| self.is_new(server));
        self.is_bootstrap_entry_replaced = true;
    }

    /// Records the bootstrap entry of a restored group when it is first observed.
    fn note_replaced_bootstrap_entry(&mut self, server: usize) {
        let Some(first) = self.copies[server].entry(FIRST_INDEX) else { return };
        if self.record.committed(FIRST_INDEX) != Some(first) {
            self.is_bootstrap_entry_replaced = false;
            self.record.replace_bootstrap_entry(first);
            self.copies.iter_mut().filter_map(|copy| copy.bootstrap_entry.as_mut()).for_each(|entry| *entry = first);
        }
    }

    /// Records that the group was recovered without this server. The server never participates again, and the
    /// invariants no longer apply to it.
    pub fn is_of_old_group(&mut self, server: usize) {
        self.copies[server].wipe(true);
        self.copies[server].is_of_old_group = true;
    }

    /// Whether the group was recovered without this server.
    pub fn was_left_behind(&self, server: usize) -> bool {
        self.copies[server].is_of_old_group
    }

    /// Whether the group has been recovered.
    pub(crate) fn is_recovered(&self) -> bool {
        self.record.last_recovery > 0
    }

    /// Whether the group has been recovered, and this server still has an earlier attempt to bootstrap it.
    pub(crate) fn predates_recovery(&self, server: usize) -> bool {
        self.is_recovered() && self.has_other_bootstrap_entry(server)
    }

    /// Records that a server that was never a member of this lineage starts with an empty directory, which cannot hold
    /// the votes that the server cast in an earlier lineage.
    pub fn is_new(&mut self, server: usize) {
        self.copies[server] = Copy::default();
        self.record.forget_votes_of(server);
    }

    /// Records that the server with this ID gets an empty directory, and thereby a new ID.
    pub(crate) fn replaced(&mut self, id: ServerId) {
        self.former_copies.insert(id, std::mem::take(&mut self.copies[at(id)]));
    }

    /// Whether the operator has emptied the directory that had this ID.
    pub(crate) fn was_replaced(&self, id: ServerId) -> bool {
        self.former_copies.contains_key(&id)
    }

    fn copy_of(&self, id: ServerId) -> &Copy {
        self.former_copies.get(&id).unwrap_or(&self.copies[at(id)])
    }

    /// Records that a server has synced the data it found on disk, and checks that no previously durable data is
    /// missing. Returns whether this bootstrapped the group.
    pub fn ready(&mut self, server: usize) -> Checked<bool> {
        self.copies[server].ready(server)?;
        self.copies[server].view.map_or(Ok(false), |view| self.note_bootstrap_entry(server, &view))
    }

    /// Checks the observed state of a server after a step.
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
        self.check_bounds(server, view, before.filter(is_same_leader))?;
        if let Some(before) = before {
            check_monotonic(server, &before, view)?;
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
        // Check this before the entries. A second leader in a term also violates log matching, but this is the root
        // cause.
        if view.role == Role::Leader {
            self.record.leads(server, view.term)?;
        }
        for index in appended {
            let (previous, id) = (copy.term_at(index - 1), copy.entry(index).expect("the entry was just appended"));
            self.record.saw(server, index, previous, id)?;
            if let Some(crc) = id.entry.proposal_crc.filter(|_| !Label::is_in(&id.entry.first_bytes)) {
                history.appended(crc)?;
            }
        }
        copy.check_recovered(server)?;
        if self.is_bootstrap_entry_replaced {
            self.note_replaced_bootstrap_entry(server);
        }

        self.note_configurations(server, configurations, &mut changed)?;
        if view.role == Role::Leader && !before.as_ref().is_some_and(is_same_leader) {
            self.elected(server, view, configurations)?;
            changed.elected = true;
        }

        changed.bootstrapped = self.note_bootstrap_entry(server, view)? | self.note_first_snapshot(server, view)?;
        if before.is_none_or(|before| before.commit < view.commit) {
            let from = before.map_or(0, |before| before.commit);
            changed.committed = self.advance(server, from, view, configurations, history)?;
        }

        let led = configurations.last().filter(|_| view.role == Role::Leader);
        self.copies[server].leadership = led.map(|(_, configuration)| (view.term, configuration.clone()));
        Ok(changed)
    }

    /// Checks that a quorum voted for a new leader, and that it has every entry committed in earlier terms (§5.2,
    /// §5.4).
    fn elected(&mut self, server: usize, view: &Observed, configurations: &[(Index, Arc<Configuration>)]) -> Checked {
        // The leader was elected in the last configuration that precedes any it has appended since.
        let was_voter = |(_, configuration): &(Index, Arc<Configuration>)| {
            configuration.members.iter().any(|member| at(member.id) == server && configuration.is_voter(member.id))
        };
        if !configurations.iter().any(was_voter) {
            return broken("only a voter leads (§6)", format!("server {server} leads term {}", view.term));
        }

        // The leader submitted its own vote to disk before sending its vote requests.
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

        // A witness may receive its log start in the same iteration, from a leader that has the chosen entry.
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

    /// Records the first snapshot as a committed entry, so that any other entry at its index is a violation. Returns
    /// whether this also committed the bootstrap entry.
    fn note_first_snapshot(&mut self, server: usize, view: &Observed) -> Checked<bool> {
        let is_due = self.has_origin && view.commit >= FIRST_SNAPSHOT.index && self.committed() <= FIRST_INDEX;
        let Some(first) = self.copies[server].bootstrap_entry.filter(|_| is_due) else { return Ok(false) };

        let is_new = self.record.commit(server, FIRST_INDEX, first, 0)?;
        let entry = ObservedEntry { kind: EntryKind::NoOp, ..first.entry };
        self.record.commit(server, FIRST_SNAPSHOT.index, EntryId { term: FIRST_SNAPSHOT.term, entry }, 0)?;
        Ok(is_new)
    }

    fn advance(
        &mut self,
        server: usize,
        from: Index,
        view: &Observed,
        configurations: &[(Index, Arc<Configuration>)],
        history: &mut History,
    ) -> Checked<u64> {
        let mut newly_committed = 0;
        for index in (from + 1).max(FIRST_INDEX + 1)..=view.commit {
            let copy = &self.copies[server];
            let Some(id) = copy.entry(index) else {
                if index <= view.base.index && index <= self.record.last_committed() {
                    continue;
                }
                return broken(
                    "committed entries are in the log or in a snapshot",
                    format!("server {server} has no entry {index}: {view:?}"),
                );
            };
            if self.record.commit(server, index, id, view.term)? {
                newly_committed += 1;
                if let Some(crc) = id.entry.proposal_crc.filter(|_| !Label::is_in(&id.entry.first_bytes)) {
                    history.committed(crc, id.entry.last_revision)?;
                }
                if id.entry.kind == EntryKind::Deletion && self.record.deletion.is_none() {
                    let members = configurations.iter().rfind(|(at, _)| *at < index).or(configurations.first());
                    self.record.deletion = members.map(|(_, members)| (index, members.clone()));
                }

                // Accept any configuration known to the server, because it may have passed through several in one step.
                // A leader may also commit its entries and then, in the same step, have its configuration truncated.
                let holds = |other: ServerId| self.copy_of(other).holds(index, id);
                let led = self.copies[server].leadership.iter().filter(|(term, _)| *term == id.term);
                if !configurations.iter().chain(led).any(|(_, configuration)| is_quorum(configuration, holds)) {
                    let holders: Vec<_> =
                        (0..self.copies.len()).filter(|&other| self.copies[other].holds(index, id)).collect();
                    return broken(
                        "an entry is committed only when a majority has it on disk (§5.3)",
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
        Ok(newly_committed)
    }

    /// Checks that the quorums of consecutive configurations overlap: either they have the same voters, or one of them
    /// is joint (§6). All replicas have the same configuration at a given index and term.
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
        let added = configurations.iter().filter(|(index, _)| *index > before);
        changed.joint = added.filter(|(_, configuration)| configuration.is_joint()).count() as u64;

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
            if !follows {
                return broken(
                    "quorums of consecutive configurations overlap (§6)",
                    format!("server {server} has {later:?} at {index} after {earlier:?}"),
                );
            }
            if later.voters().any(|id| earlier.removed.contains(&id)) {
                return broken(
                    "a removed server returns only as a learner",
                    format!("server {server} has {later:?} at {index} after {earlier:?}"),
                );
            }
        }
        Ok(())
    }

    /// Checks a server's indexes and memory usage. `as_leader` is its previous observed state, if it was already the
    /// leader in this term.
    fn check_bounds(&self, server: usize, view: &Observed, as_leader: Option<Observed>) -> Checked {
        // An application with durable state has already applied entries that this process did not deliver.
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

        // A restarted leader holds the entries of earlier leaders on disk rather than in memory, so it accepts the same
        // amount again. A follower that stayed up keeps all of them in memory until one is committed, and may learn of
        // the commit late.
        let leaders = (view.last.term - view.base.term + 1).max(2) as usize;
        let cached_bytes = self.limits.cached_bytes + leaders * (self.limits.leader_bytes + self.evaluated_bytes);
        // If that follower is elected, they become its uncommitted entries, and it does not accept proposals.
        let inherited_bytes = as_leader.map_or(view.cached_bytes, |before| before.uncommitted_bytes);
        if view.uncommitted_bytes > (self.limits.uncommitted_bytes + self.evaluated_bytes).max(inherited_bytes)
            || view.cached_bytes > cached_bytes
        {
            return broken("queues stay within their budgets", format!("server {server}: {view:?}, {:?}", self.limits));
        }
        Ok(())
    }

    /// Records the entries of an evaluation. Those of the first proposal are appended whatever their size.
    pub(crate) fn evaluated(&mut self, entries: &[NewEntry]) {
        let first = entries.split_inclusive(|entry| entry.kind != EntryKind::EffectPart).next().unwrap_or_default();
        self.evaluated_bytes = self.evaluated_bytes.max(first.iter().map(NewEntry::cost_bytes).sum());
    }

    /// Whether a server uses more memory than the entries of a single leader account for.
    pub(crate) fn exceeds_one_leader(&self, view: &Observed) -> bool {
        view.cached_bytes > self.limits.cached_bytes + self.limits.leader_bytes + self.evaluated_bytes
    }

    /// Checks the entries that an endpoint delivers to its application.
    pub fn handed(&mut self, server: usize, entries: &[Entry]) -> Checked {
        if self.copies[server].is_of_old_group {
            return Ok(());
        }
        for entry in entries {
            let copy = &mut self.copies[server];
            if entry.index != copy.handed + 1 {
                return broken(
                    "entries are applied in order, each once per incarnation",
                    format!("server {server} delivered {} to its application after {}", entry.index, copy.handed),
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

    /// Records that an application's state already includes every command in the snapshot at `index`.
    pub fn has_state(&mut self, server: usize, index: Index) {
        let copy = &mut self.copies[server];
        (copy.handed, copy.held) = (copy.handed.max(index), copy.held.max(index));
    }

    /// Checks a snapshot that is about to replace an application's state. `diverged` is the position of that state if
    /// the replica has diverged, or is still marked as diverged.
    pub fn restoring(&mut self, server: usize, snapshot: Reached, diverged: Option<Reached>) -> Checked {
        let (copy, index) = (&mut self.copies[server], snapshot.index);
        // A diverged state may be replaced with one that has the same commands. Application-managed state records only
        // its revision, so it may have passed later entries that have none.
        let has_same_commands = |state: Reached| state == Reached { index: copy.handed, revision: snapshot.revision };
        let is_replacement = diverged.is_some_and(|state| index == copy.handed || has_same_commands(state));
        if index <= copy.handed && !is_replacement && index > 0 && !copy.is_of_old_group {
            return broken(
                "a snapshot never rolls an application back",
                format!("server {server} restores {index} after its application received {}", copy.handed),
            );
        }
        copy.handed = index;
        Ok(())
    }

    /// Whether a state belongs to this group. A server applies its bootstrap entry immediately, even if that entry
    /// never reaches a majority, so a snapshot at the bootstrap entry may contain a state that was never recorded.
    /// If the group starts from existing data, only one server has the state at that point.
    fn is_comparable(&self, server: usize, index: Index, is_restored: bool) -> bool {
        let has_chosen =
            || self.record.committed(FIRST_INDEX).is_some_and(|it| self.copies[server].bootstrap_entry == Some(it));
        !self.copies[server].is_of_old_group
            && (index != FIRST_INDEX || (has_chosen() && !is_restored && !self.has_origin))
    }

    /// Checks the state `digest` of an application that has reached `index`, either by applying entries or by restoring
    /// a snapshot.
    pub fn state(&mut self, server: usize, index: Index, digest: u64, is_restored: bool) -> Checked {
        if !self.is_comparable(server, index, is_restored) {
            return Ok(());
        }
        self.record.state(server, index, digest, is_restored)
    }

    /// The state digest at an index, if an application with a correct state ever reached that index.
    pub fn known_state(&self, index: Index) -> Option<u64> {
        self.record.known_state(index)
    }

    /// Checks a server's session table after it has processed the entries through `index`. `decisions` is the digest of
    /// the state that determines outcomes, and `replies` is the digest of the replies, if the application knows them.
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

    /// Checks and records that an application applied a session command at `revision` and returned `reply`.
    pub fn effect(&mut self, server: usize, key: SessionKey, revision: Revision, reply: &[u8]) -> Checked {
        if self.copies[server].is_of_old_group {
            return Ok(());
        }
        self.record.effect(server, key, revision, reply)
    }

    /// Checks a server's response that a command was applied at `revision` with this reply.
    pub fn answered(&self, server: usize, key: SessionKey, revision: Revision, reply: &[u8]) -> Checked {
        self.record.answered(server, key, revision, reply)
    }

    /// Checks a server's response that a command was already applied and its reply is no longer retained.
    pub fn forgotten(&self, server: usize, key: SessionKey) -> Checked {
        self.record.forgotten(server, key)
    }

    /// Checks a server's response that the command at `revision` was never applied and never will be.
    pub fn abandoned(&mut self, server: usize, key: SessionKey, revision: Revision) -> Checked {
        self.record.abandoned(server, key, revision)
    }

    /// Checks and records a server's vote, for itself or for another candidate.
    pub fn votes(&mut self, server: usize, term: Term, candidate: usize) -> Checked {
        self.speaks(server, term)?;
        if self.waits_for_harm || self.was_left_behind(server) {
            Ok(())
        } else {
            self.record.votes(server, term, candidate)
        }
    }

    /// Checks and records that a server sent a members-only message carrying its term.
    pub fn speaks(&mut self, server: usize, term: Term) -> Checked {
        let copy = &mut self.copies[server];
        if copy.is_of_old_group && self.old_group_elects {
            return Ok(());
        }
        if copy.is_out || copy.bootstrap_entry.is_none() || !self.takes_part(server) {
            return broken(
                "only a member with its bootstrap entry synced votes and acknowledges",
                format!("server {server} sent a message in term {term}"),
            );
        }
        let copy = &mut self.copies[server];
        copy.sent_term = copy.sent_term.max(term);
        Ok(())
    }

    /// Whether an index is committed, and a server has that entry on its disk.
    pub(crate) fn has_committed(&self, server: ServerId, index: Index) -> bool {
        self.record.committed(index).is_some_and(|id| self.copy_of(server).holds(index, id))
    }

    /// The entry at an index of a server's log in memory.
    pub fn entry(&self, server: usize, index: Index) -> Option<EntryId> {
        self.copies[server].entry(index)
    }

    /// The last observed state of a server.
    pub fn view(&self, server: usize) -> Option<Observed> {
        self.copies[server].view
    }
}

/// The number of low bits of a server ID that hold the server's number in the simulation. A named server generates the
/// remaining bits randomly.
pub(crate) const SERVER_BITS: u32 = 20;

/// Converts a server ID to the server's index in the simulation.
pub(crate) fn at(id: ServerId) -> usize {
    usize::try_from(id.0 % (1 << SERVER_BITS) - 1).expect("ids are small")
}

/// Whether a majority agrees or, in a joint configuration, a majority of both voter sets. This is implemented
/// independently of the engine in order to check the engine's quorum calculation.
pub(crate) fn is_quorum(configuration: &Configuration, agrees: impl Fn(ServerId) -> bool) -> bool {
    let is_majority = |voters: Vec<ServerId>| 2 * voters.iter().filter(|id| agrees(**id)).count() > voters.len();
    let incoming = is_majority(configuration.voters().collect());
    incoming && (!configuration.is_joint() || is_majority(configuration.outgoing_voters.clone()))
}

fn broken<T>(rule: &'static str, what: String) -> Checked<T> {
    Err(Violation::new(rule, what))
}

fn check_monotonic(server: usize, before: &Observed, view: &Observed) -> Checked {
    let has_decreased = view.term < before.term
        || view.commit < before.commit
        || view.delivered < before.delivered
        || view.applied < before.applied
        || view.base < before.base
        || view.truncations < before.truncations;
    if has_decreased {
        return broken("term, commit and applied never decrease", format!("server {server}: {before:?} to {view:?}"));
    }
    if view.term == before.term && before.vote.is_some() && view.vote != before.vote {
        return broken("one vote per term (§5.2)", format!("server {server}: {before:?} to {view:?}"));
    }
    Ok(())
}
