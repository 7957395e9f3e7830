//! A server in the exhaustive checker: a real Raft instance, its simulated disk, and the events that it can receive.
//!
//! Single-server invariants are checked here at every step: every message must be backed by durable state, and the
//! term, vote and commit index must never regress.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::super::*;
use super::rejoining::{Leaver, Move};
use crate::raft::configuration_in;
use crate::types::AppendOutcome;

/// The election timeout, which is also how far the clock advances on a timeout event.
const TIMEOUT: Duration = Duration::from_nanos(1_000);

/// An event at one server.
#[derive(Clone, Debug)]
pub(super) enum Event {
    /// A message from a peer arrives.
    Deliver { from: ServerId, message: Message },
    /// The oldest waiting record becomes durable.
    DiskCompletes,
    /// The election timer expires.
    ElectionTimer,
    /// An election timeout passes. A leader handles its timeouts. Any other server stops considering the leader alive,
    /// but its own election timer does not expire yet.
    TimePasses,
    /// Only the heartbeat timer expires.
    HeartbeatTimer,
    /// The application proposes one command.
    Propose,
    /// The application requests a linearizable read. `committed` is the highest index committed on any server so far.
    Read { committed: Index },
    /// The application requests a leadership transfer.
    Transfer { to: ServerId },
    /// The operator requests the world's membership change. The leader may refuse.
    Change,
    /// The operator tries to cancel the membership change.
    Cancel,
    /// A step of leaving the group or joining it again.
    Move(Move),
    /// The connection to a peer is replaced.
    Reconnect { peer: ServerId },
    /// The full voters start or stop lagging, so the leader moves the witness out of or into standby.
    Turn,
    /// The process dies and restarts from its disk. Everything that was not durable is lost.
    Crash,
}

/// The disk of a server.
#[derive(Clone, Debug)]
pub(super) struct Disk {
    pub(super) hard_state: HardState,
    /// The log starts after this entry. Nonzero only on a witness.
    pub(super) start: Position,
    /// The configuration that is in effect until the log has another, and its index.
    pub(super) configuration: (Index, Configuration),
    /// The durable log.
    pub(super) log: Vec<Entry>,
    /// Records that are not durable yet.
    pub(super) waiting: VecDeque<(WriteId, Persist)>,
}

impl Disk {
    /// The term of the durable entry at `index`.
    pub(super) fn term_at(&self, index: Index) -> Option<Term> {
        self.positions().find(|position| position.index == index).map(|position| position.term)
    }

    /// The log start, and every entry.
    pub(super) fn positions(&self) -> impl Iterator<Item = Position> + '_ {
        std::iter::once(self.start).chain(self.log.iter().map(Entry::position))
    }

    pub(super) fn last_index(&self) -> Index {
        self.start.index + self.log.len() as u64
    }
}

/// A Raft instance and its disk.
#[derive(Clone, Debug)]
pub(super) struct Server {
    pub(super) raft: Raft,
    pub(super) disk: Disk,
    /// The time of the last timeout event, from which timers are measured. All other events happen one nanosecond
    /// later.
    pub(super) clock: Time,
    /// The voters that the operator asks for, if this world has a membership change. All other servers become learners.
    pub(super) new_voters: Option<&'static [u64]>,
    /// The server that the change removes instead, if any.
    pub(super) leaver: Option<Leaver>,
}

/// The messages that a server sent in one step, in order.
pub(super) type Sent = Vec<(ServerId, Message)>;

impl Server {
    /// Creates one of three voters in `term`. `terms` lists the terms of the entries after entry 1 on its disk.
    /// Each request carries at most `message_bytes` of entries.
    pub(super) fn new(id: u64, term: Term, terms: &[Term], message_bytes: usize) -> Self {
        let mut log = vec![timeless(entry(1, 0))];
        for &term in terms {
            let last = log[log.len() - 1].position();
            log.push(leader_entry(Position { term, index: last.index + 1 }, term > last.term));
        }
        let (hard_state, start) = (HardState { term, vote: None }, Position::default());
        let disk = Disk { hard_state, start, configuration: (1, configuration(1..=3)), log, waiting: VecDeque::new() };
        Self { raft: open(ServerId(id), &disk, message_bytes), disk, clock: Time(0), new_voters: None, leaver: None }
    }

    /// The same server in a group whose server 3 is a witness.
    pub(super) fn with_witness(self) -> Self {
        self.with_configuration(with_witnesses(3, &[3]))
    }

    /// The same server in a group that was bootstrapped with this configuration.
    pub(super) fn with_configuration(mut self, configuration: Configuration) -> Self {
        self.disk.configuration = (1, configuration);
        Self { raft: open(self.id(), &self.disk, self.raft.replica.options.message_bytes), ..self }
    }

    pub(super) fn id(&self) -> ServerId {
        self.raft.replica.id
    }

    /// Whether this server follows a live leader, and therefore rejects vote requests.
    pub(super) fn refuses_votes(&self) -> bool {
        !self.raft.is_leader() && self.raft.is_leader_alive(self.moment())
    }

    /// The time at which all events other than timeouts occur.
    pub(super) fn moment(&self) -> Time {
        self.clock + Duration::from_nanos(1)
    }

    /// The clock after another election timeout.
    pub(super) fn next_clock(&self) -> Time {
        self.clock + TIMEOUT
    }

    /// Returns this server's state after `event` and the messages that it sent, or a description of the violated
    /// invariant.
    pub(super) fn after(&self, event: &Event) -> Result<(Self, Sent), String> {
        let mut next = self.clone();
        let sent = catch_unwind(AssertUnwindSafe(|| {
            let mut sent = Sent::new();
            next.handle_event(event)?;
            next.execute_effects(&mut sent)?;
            next.forget_timing();
            Ok::<_, String>(sent)
        }));
        let sent = sent.map_err(|panic| match panic.downcast::<String>() {
            Ok(text) => format!("Raft panicked: {text}"),
            Err(panic) => {
                format!("Raft panicked: {}", panic.downcast_ref::<&str>().unwrap_or(&"without a message"))
            }
        })??;

        self.check_monotonicity(&next, matches!(event, Event::Crash | Event::Move(Move::Discard)))?;
        Ok((next, sent))
    }

    fn handle_event(&mut self, event: &Event) -> Result<(), String> {
        let now = self.moment();
        match event {
            Event::Deliver { from, message } => self.raft.receive(now, *from, message.clone()),
            Event::DiskCompletes => {
                let (write_id, record) = self.disk.waiting.pop_front().expect("a pending record");
                self.disk.write(record)?;
                self.raft.persisted(now, write_id);
            }
            Event::ElectionTimer => {
                self.clock = self.next_clock().max(self.raft.deadline());
                self.raft.tick(self.clock);
            }
            Event::TimePasses => {
                self.clock = self.next_clock();
                if self.raft.is_leader() {
                    self.raft.tick(self.clock);
                }
            }
            Event::HeartbeatTimer => self.raft.tick(now),
            Event::Propose => {
                self.raft.propose(now, vec![proposal(b"")]).map_err(|refusal| format!("rejected: {refusal:?}"))?;
            }
            // Use the index that the read must cover as its ID, so the result can be checked without extra state.
            Event::Read { committed } => {
                self.raft.read(*committed).map_err(|refusal| format!("rejected: {refusal:?}"))?;
            }
            Event::Transfer { to } => {
                self.raft.transfer(now, Some(*to), TIMEOUT).map_err(|refusal| format!("rejected: {refusal:?}"))?;
            }
            Event::Change => {
                let voters = self.new_voters.expect("the world has a membership change");
                let role = |id| if voters.contains(&id) { MemberRole::Voter } else { MemberRole::Learner };
                let members = self.raft.configuration().members.iter();
                let leaves = |id: ServerId| self.leaver.is_some_and(|leaver| leaver.id == id);
                let change = |id: ServerId| if leaves(id) { remove(id.0) } else { set_role(id.0, role(id.0)) };
                let changes: Vec<_> = members.map(|member| change(member.id)).collect();
                // A server that has returned is not removed again.
                if self.leaver.is_none() || self.raft.replica.configurations.iter().all(|(_, it)| it.removed.is_empty())
                {
                    let _ = self.raft.change_members(now, &changes, &BTreeMap::new(), Duration::MAX);
                }
            }
            Event::Move(step) => self.make_move(*step),
            Event::Cancel => _ = self.raft.cancel_change(now),
            Event::Reconnect { peer } => self.raft.peer_reconnected(now, *peer),
            Event::Turn => {
                let (leader, _) = self.raft.leading().expect("is the leader");
                let is_needed = now < leader.witnesses.needed_until;
                leader.witnesses.needed_until = if is_needed { Time(0) } else { Time::NEVER };
            }
            Event::Crash => self.restart(),
        }
        Ok(())
    }

    pub(super) fn restart(&mut self) {
        self.disk.waiting.clear();
        self.raft = open(self.id(), &self.disk, self.raft.replica.options.message_bytes);
        self.raft.raise_floor(self.leaver.map_or(Position::default(), |leaver| leaver.floor));
        self.clock = Time(0);
    }

    /// Resets the leader's latency tracking, because only the search may decide when the full voters are late.
    fn forget_timing(&mut self) {
        if let Some((leader, _)) = self.raft.leading() {
            (leader.witnesses.timed, leader.witnesses.usual) = (None, TIMEOUT);
        }
    }

    /// Executes and checks the pending effects.
    fn execute_effects(&mut self, sent: &mut Sent) -> Result<(), String> {
        self.raft.flush(self.moment());
        for effect in self.raft.take_effects() {
            match effect {
                Effect::Persist { write_id, record } => {
                    self.disk.waiting.push_back((write_id, timeless_record(record)))
                }
                Effect::Send { to, message } => {
                    let message = timeless_message(message);
                    self.check_backing(to, &message)?;
                    sent.push((to, message));
                }
                Effect::ReadReady { id: committed, index } if index < committed => {
                    return Err(format!("a read covers {index}, but {committed} was committed before it started"));
                }
                Effect::ReadReady { .. } | Effect::ReadFailed { .. } | Effect::TransferEnded { .. } => {}
                Effect::ChangeEnded { .. } => {}
                Effect::Restore(_) if self.raft.is_witness() => {}
                other => return Err(format!("{other:?} is not modeled by the checker")),
            }
        }

        let deliverable = self.raft.deliverable(usize::MAX).map_err(|range| format!("{range:?} is not in memory"))?;
        for entry in deliverable {
            if self.raft.delivered_index() + 1 != entry.index || self.disk.term_at(entry.index) != Some(entry.term) {
                return Err(format!(
                    "{:?} is delivered to the state machine, but is not on this server's disk",
                    entry.position()
                ));
            }
            self.raft.delivered(entry.index);
        }
        Ok(())
    }

    /// Checks that a message is backed by durable state.
    fn check_backing(&self, to: ServerId, message: &Message) -> Result<(), String> {
        let durable = self.disk.hard_state;
        if let Some(term) = message.term().filter(|&term| term > durable.term) {
            return Err(format!("{message:?} was sent, but term {term} is not durable"));
        }
        match *message {
            Message::VoteReply { term, granted: true, .. } if durable.term == term && durable.vote != Some(to) => {
                Err(format!("{message:?} was sent to {to}, but the vote on the disk is {:?}", durable.vote))
            }
            Message::AppendReply { outcome: AppendOutcome::Matched { through }, .. } if !self.is_durable(through) => {
                Err(format!("{message:?} was sent, but the log is not durable up to that index"))
            }
            _ => Ok(()),
        }
    }

    /// Whether the on-disk log matches the in-memory log up to `through`, or starts after that index.
    fn is_durable(&self, through: Index) -> bool {
        // Forgotten entries are committed, so their terms cannot differ. The cluster-wide invariants verify this.
        let is_forgotten = through < self.raft.replica.log.base().index;
        let is_held = |term| is_forgotten || self.raft.term_at(through) == Some(term);
        through < self.disk.start.index || self.disk.term_at(through).is_some_and(is_held)
    }

    /// Checks that the term and the commit index never decrease, that a leader never removes its own entries, and that
    /// a new leader's vote for itself is durable.
    fn check_monotonicity(&self, next: &Self, crashed: bool) -> Result<(), String> {
        if crashed {
            return Ok(());
        }

        let (before, after) = (&self.raft.replica, &next.raft.replica);
        if after.hard_state.term < before.hard_state.term {
            return Err("the term decreased".to_owned());
        }
        if after.commit < before.commit || after.delivered < before.delivered {
            return Err("the commit index or the last applied index decreased".to_owned());
        }

        let led = self.raft.is_leader() && before.hard_state.term == after.hard_state.term;
        let kept = |index| next.raft.term_at(index) == self.raft.term_at(index);
        if led && !(1..=self.raft.last().index).all(kept) {
            return Err("a leader removed entries from its own log".to_owned());
        }

        let own_vote = HardState { term: after.hard_state.term, vote: Some(self.id()) };
        if next.raft.is_leader() && !self.raft.is_leader() && next.disk.hard_state != own_vote {
            return Err(format!("the server became leader, but its disk holds {:?}", next.disk.hard_state));
        }
        Ok(())
    }
}

impl Disk {
    fn write(&mut self, record: Persist) -> Result<(), String> {
        match record {
            Persist::HardState(new) => {
                let old = std::mem::replace(&mut self.hard_state, new);
                let is_second_vote = new.term == old.term && old.vote.is_some() && new.vote != old.vote;
                if new.term < old.term || is_second_vote {
                    return Err(format!("{new:?} replaces {old:?} on the disk"));
                }
            }
            Persist::Entries(entries) => {
                if entries.first().is_some_and(|entry| entry.index != self.last_index() + 1) {
                    return Err(format!("{:?} does not follow the log on the disk", entries[0].position()));
                }
                self.log.extend(entries);
            }
            Persist::Truncate { from } => self.log.retain(|entry| entry.index < from),
            Persist::Snapshot(SnapshotMeta { position, configuration, configuration_index, .. }) => {
                if position.index < self.start.index {
                    return Err(format!("the log start moved back from {:?} to {position:?}", self.start));
                }
                let is_held = self.term_at(position.index) == Some(position.term);
                self.log.retain(|entry| is_held && entry.index > position.index);
                (self.start, self.configuration) = (position, (configuration_index, *configuration));
            }
        }
        Ok(())
    }
}

/// Lets `event` happen at server 1, and then completes all writes and delivers all messages in order. The servers in
/// `unreachable` receive nothing. This prepares the first state of a world.
pub(super) fn settle(servers: &mut [Server], event: Event, unreachable: &[u64]) {
    let mut events = VecDeque::from([(ServerId(1), event)]);
    while let Some((id, event)) = events.pop_front() {
        let server = &mut servers[id.0 as usize - 1];
        let (next, sent) = server.after(&event).expect("no invariant is violated");
        let new_writes = next.disk.waiting.len() + usize::from(matches!(event, Event::DiskCompletes));
        events.extend((server.disk.waiting.len()..new_writes).map(|_| (id, Event::DiskCompletes)));

        let arriving = sent.into_iter().filter(|(to, _)| !unreachable.contains(&to.0));
        events.extend(arriving.map(|(to, message)| (to, Event::Deliver { from: id, message })));
        *server = next;
    }
}

/// Starts a Raft instance from a disk.
fn open(id: ServerId, disk: &Disk, message_bytes: usize) -> Raft {
    let is_witness = disk.configuration.1.is_witness(id);
    let decode = |entry: &Entry| Some((entry.index, configuration_in(entry).expect("a valid entry")?));
    let restored = Restored {
        hard_state: disk.hard_state,
        term_runs: term_runs(&disk.log),
        base: disk.start,
        last: disk.last_index(),
        configurations: std::iter::once(disk.configuration.clone()).chain(disk.log.iter().filter_map(decode)).collect(),
        tail: disk.log.clone(),
        ..restored(3, 0, &[])
    };

    // The search controls time, so a heartbeat can be due at any moment and a disk is never considered stuck.
    let (election_timeout, heartbeat_interval) = (TIMEOUT, Duration::ZERO);
    let options = Options { election_timeout, heartbeat_interval, message_bytes, is_witness, ..Options::default() };
    Raft::new(id, options, restored, 1, Time(0))
}

/// Builds the entry that a leader would append: a no-op at the start of its term, or otherwise an empty command.
fn leader_entry(position: Position, begins_a_term: bool) -> Entry {
    let kind = if begins_a_term { EntryKind::NoOp } else { EntryKind::Commands };
    Entry::new(position, LogTime(0), kind, Bytes::new())
}

/// Clears the log time. Nothing in the checker depends on it, so states that differ only in log time are equivalent.
fn timeless(entry: Entry) -> Entry {
    Entry { log_time: LogTime(0), ..entry }
}

fn timeless_record(record: Persist) -> Persist {
    match record {
        Persist::Entries(entries) => Persist::Entries(entries.into_iter().map(timeless).collect()),
        other => other,
    }
}

fn timeless_message(mut message: Message) -> Message {
    match &mut message {
        Message::Append { entries, .. } => {
            for entry in entries {
                entry.log_time = LogTime(0);
            }
        }
        Message::LogStart { start, .. } => start.log_time = LogTime(0),
        _ => {}
    }
    message
}
