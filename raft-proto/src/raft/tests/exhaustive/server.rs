//! One server of a small world: the real Raft instance, the disk under it, and the events that can happen to it.
//!
//! The invariants that concern a single server are checked here, in each step: it sends only what its disk allows, and
//! its term, its vote and its commit index never go back.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::super::*;
use crate::types::AppendOutcome;

/// The election timeout of a small world, and the time that passes when it is due.
const TIMEOUT: Duration = Duration::from_nanos(1_000);

/// An event at one server.
#[derive(Clone, Debug)]
pub(super) enum Event {
    /// A message from a peer arrives.
    Deliver { from: ServerId, message: Message },
    /// The oldest waiting record becomes durable.
    DiskCompletes,
    /// The election timer runs out.
    ElectionTimer,
    /// An election timeout passes. A leader acts on its timeouts. Another server no longer refuses votes because of the
    /// leader, but its own timer has not run out yet.
    TimePasses,
    /// A heartbeat is due, and nothing else.
    HeartbeatTimer,
    /// The host proposes one command.
    Propose,
    /// The host asks for a linearizable read, when the entries through `committed` are committed somewhere.
    Read { committed: Index },
    /// The host asks for a leadership transfer.
    Transfer { to: ServerId },
    /// The connection to a peer is replaced.
    Reconnect { peer: ServerId },
    /// The full voters become late, or are in time again: the leader ends the standby of the witness, or begins it.
    Turn,
    /// The process dies and restarts from its disk. Everything that was not durable is lost.
    Crash,
}

/// The disk of a server.
#[derive(Clone, Debug)]
pub(super) struct Disk {
    pub(super) hard_state: HardState,
    /// The entry behind which the log begins. Only at a witness is it ever more than zero.
    pub(super) start: Position,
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
    /// When time last passed here. Timers are measured from this. All other events happen one nanosecond later.
    pub(super) clock: Time,
}

/// The messages that a server sent in one step, in order.
pub(super) type Sent = Vec<(ServerId, Message)>;

impl Server {
    /// One of three servers, with a term and the terms of the entries after entry 1 on its disk. A request carries at
    /// most `message_bytes` of entries.
    pub(super) fn new(id: u64, term: Term, terms: &[Term], message_bytes: usize) -> Self {
        let mut log = vec![timeless(entry(1, 0))];
        for &term in terms {
            let last = log[log.len() - 1].position();
            log.push(made(Position { term, index: last.index + 1 }, term > last.term));
        }
        let (hard_state, start) = (HardState { term, vote: None }, Position::default());
        let disk = Disk { hard_state, start, log, waiting: VecDeque::new() };
        Self { raft: open(ServerId(id), &disk, configuration(1..=3), message_bytes), disk, clock: Time(0) }
    }

    /// The same server in a group whose server 3 is a witness.
    pub(super) fn with_witness(self) -> Self {
        let raft = open(self.id(), &self.disk, with_witnesses(3, &[3]), self.raft.replica.options.message_bytes);
        Self { raft, ..self }
    }

    pub(super) fn id(&self) -> ServerId {
        self.raft.replica.id
    }

    /// Whether this server follows a live leader, and therefore refuses votes.
    pub(super) fn refuses_votes(&self) -> bool {
        !self.raft.is_leader() && self.raft.is_leader_alive(self.moment())
    }

    /// The time of every event that is no timeout.
    pub(super) fn moment(&self) -> Time {
        self.clock + Duration::from_nanos(1)
    }

    /// The clock after another election timeout.
    pub(super) fn next_clock(&self) -> Time {
        self.clock + TIMEOUT
    }

    /// This server after `event`, and the messages that it sent. `Err` names the rule that the event broke.
    pub(super) fn after(&self, event: &Event) -> Result<(Self, Sent), String> {
        let mut next = self.clone();
        let sent = catch_unwind(AssertUnwindSafe(|| {
            let mut sent = Sent::new();
            next.happen(event)?;
            next.carry_out(&mut sent)?;
            next.forget_timing();
            Ok::<_, String>(sent)
        }));
        let sent = sent.map_err(|panic| match panic.downcast::<String>() {
            Ok(text) => format!("Raft panicked: {text}"),
            Err(panic) => {
                format!("Raft panicked: {}", panic.downcast_ref::<&str>().unwrap_or(&"without a message"))
            }
        })??;
        self.check_monotony(&next, matches!(event, Event::Crash))?;
        Ok((next, sent))
    }

    fn happen(&mut self, event: &Event) -> Result<(), String> {
        let now = self.moment();
        match event {
            Event::Deliver { from, message } => self.raft.receive(now, *from, message.clone()),
            Event::DiskCompletes => {
                let (write_id, record) = self.disk.waiting.pop_front().expect("a record waits");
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
                self.raft.propose(now, vec![proposal(b"")]).map_err(|refusal| format!("refused: {refusal:?}"))?;
            }
            // The id of a read is the index that it must cover. So its answer can be checked without more state.
            Event::Read { committed } => {
                self.raft.read(*committed).map_err(|refusal| format!("refused: {refusal:?}"))?;
            }
            Event::Transfer { to } => {
                self.raft.transfer(now, Some(*to), TIMEOUT).map_err(|refusal| format!("refused: {refusal:?}"))?;
            }
            Event::Reconnect { peer } => self.raft.peer_reconnected(now, *peer),
            Event::Turn => {
                let (leader, _) = self.raft.leading().expect("it leads");
                let is_needed = now < leader.witnesses.needed_until;
                leader.witnesses.needed_until = if is_needed { Time(0) } else { Time::NEVER };
            }
            Event::Crash => {
                self.disk.waiting.clear();
                let configuration = Configuration::clone(self.raft.configuration());
                self.raft = open(self.id(), &self.disk, configuration, self.raft.replica.options.message_bytes);
                self.clock = Time(0);
            }
        }
        Ok(())
    }

    /// The search decides when the full voters are late, so the leader must never find that by its clock.
    fn forget_timing(&mut self) {
        if let Some((leader, _)) = self.raft.leading() {
            (leader.witnesses.timed, leader.witnesses.usual) = (None, TIMEOUT);
        }
    }

    /// Carries out the effects of Raft, and checks them.
    fn carry_out(&mut self, sent: &mut Sent) -> Result<(), String> {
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
                    return Err(format!("a read covers {index}, but {committed} was committed before it was asked"));
                }
                Effect::ReadReady { .. } | Effect::ReadFailed { .. } | Effect::TransferEnded { .. } => {}
                Effect::Restore(_) if self.raft.is_witness() => {}
                other => return Err(format!("{other:?} is impossible in a small world")),
            }
        }
        let deliverable = self.raft.deliverable(usize::MAX).map_err(|range| format!("{range:?} is not in memory"))?;
        for entry in deliverable {
            if self.raft.delivered_index() + 1 != entry.index || self.disk.term_at(entry.index) != Some(entry.term) {
                return Err(format!(
                    "{:?} is given to the state machine, but is not on this server's disk",
                    entry.position()
                ));
            }
            self.raft.delivered(entry.index);
        }
        Ok(())
    }

    /// A server sends only what its disk already holds.
    fn check_backing(&self, to: ServerId, message: &Message) -> Result<(), String> {
        let durable = self.disk.hard_state;
        if let Some(term) = message.term().filter(|&term| term > durable.term) {
            return Err(format!("{message:?} leaves, but term {term} is not durable"));
        }
        match *message {
            Message::VoteReply { term, granted: true, .. } if durable.term == term && durable.vote != Some(to) => {
                Err(format!("{message:?} leaves to {to}, but the vote on the disk is {:?}", durable.vote))
            }
            Message::AppendReply { outcome: AppendOutcome::Matched { through }, .. } if !self.is_durable(through) => {
                Err(format!("{message:?} leaves, but this server's disk does not hold the log up to there"))
            }
            _ => Ok(()),
        }
    }

    /// Whether the disk has the log in memory up to `through`, or begins behind that.
    fn is_durable(&self, through: Index) -> bool {
        // Entries that have left the memory are committed, and so have no other term. The invariants check that.
        let is_forgotten = through < self.raft.replica.log.base().index;
        let is_held = |term| is_forgotten || self.raft.term_at(through) == Some(term);
        through < self.disk.start.index || self.disk.term_at(through).is_some_and(is_held)
    }

    /// The term and the commit index never go back. A leader never removes an entry, and its vote for itself is on its
    /// disk.
    fn check_monotony(&self, next: &Self, crashed: bool) -> Result<(), String> {
        if crashed {
            return Ok(());
        }
        let (before, after) = (&self.raft.replica, &next.raft.replica);
        if after.hard_state.term < before.hard_state.term {
            return Err("the term went back".to_owned());
        }
        if after.commit < before.commit || after.delivered < before.delivered {
            return Err("the commit index or the last applied index went back".to_owned());
        }
        let led = self.raft.is_leader() && before.hard_state.term == after.hard_state.term;
        let kept = |index| next.raft.term_at(index) == self.raft.term_at(index);
        if led && !(1..=self.raft.last().index).all(kept) {
            return Err("a leader removed entries of its own log".to_owned());
        }
        let own_vote = HardState { term: after.hard_state.term, vote: Some(self.id()) };
        if next.raft.is_leader() && !self.raft.is_leader() && next.disk.hard_state != own_vote {
            return Err(format!("it leads, but its disk holds {:?}", next.disk.hard_state));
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
            Persist::Snapshot(SnapshotMeta { position, .. }) => {
                if position.index < self.start.index {
                    return Err(format!("the log start goes back from {:?} to {position:?}", self.start));
                }
                let is_held = self.term_at(position.index) == Some(position.term);
                self.log.retain(|entry| is_held && entry.index > position.index);
                self.start = position;
            }
        }
        Ok(())
    }
}

/// Starts a Raft instance from a disk.
fn open(id: ServerId, disk: &Disk, configuration: Configuration, message_bytes: usize) -> Raft {
    let is_witness = configuration.is_witness(id);
    let restored = Restored {
        hard_state: disk.hard_state,
        term_runs: term_runs(&disk.log),
        base: disk.start,
        last: disk.last_index(),
        configurations: vec![(1, configuration)],
        tail: disk.log.clone(),
        ..restored(3, 0, &[])
    };
    // The search decides when time passes. So a heartbeat can be due at any moment, and no disk ever counts as stuck.
    let (election_timeout, heartbeat_interval) = (TIMEOUT, Duration::ZERO);
    let options = Options { election_timeout, heartbeat_interval, message_bytes, is_witness, ..Options::default() };
    Raft::new(id, options, restored, 1, Time(0))
}

/// An entry as a leader appends it here: a no-op at the beginning of its term, or an empty command.
fn made(position: Position, begins_a_term: bool) -> Entry {
    let kind = if begins_a_term { EntryKind::NoOp } else { EntryKind::Commands };
    Entry::new(position, LogTime(0), kind, Bytes::new())
}

/// Removes the log time. Nothing in a small world depends on it, and states that differ only in it are the same.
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
        Message::Append { entries, .. } => entries.iter_mut().for_each(|entry| entry.log_time = LogTime(0)),
        Message::LogStart { start, .. } => start.log_time = LogTime(0),
        _ => {}
    }
    message
}
