//! Witnesses: voters without a state machine (dissertation §11.7.2; Lamport and Massa, "Cheap Paxos"). The other voters
//! are called *full* voters.
//!
//! - While the full voters commit promptly, a witness is on *standby* and does not receive entries. When they lag, it
//!   acts as a normal follower until they have kept up for an election timeout.
//! - An entry is *stable* if it is committed and is durable on a quorum made up only of full voters. Every quorum then
//!   includes a full voter that has the entry, so a witness's log may start after it without a snapshot. The leader
//!   picks such a *log start* at every heartbeat, so a witness on standby is never far behind.
//! - A witness may hold the only available copy of the newest entries, in which case it has to be elected. It does not
//!   accept requests, and transfers leadership to the first full voter that has its whole log.
//!
//! Voting, commitment and conflict resolution follow the usual rules, treating a log start as a snapshot.

use std::collections::BTreeSet;
use std::time::Duration;

use super::joint::voters_among;
use super::progress::Progress;
use super::replica::Replica;
use super::{Leader, Raft, RoleState, quorum};
use crate::types::{Index, Member, Message, Position, ServerId, SnapshotMeta, Term, Time};

/// The full voters are considered late when their latency reaches this multiple of the average.
const LATE_FACTOR: u32 = 8;

/// The leader's state for managing witnesses.
#[derive(Clone, Debug, Default)]
pub(super) struct Witnesses {
    /// The latest log start that is stable.
    pub(super) start: Option<Box<SnapshotMeta>>,
    /// The next log start, which is not stable yet. It is taken from the end of the log to avoid reading an entry.
    pub(super) next_start: Option<Box<SnapshotMeta>>,
    /// Witnesses are sent entries until this time.
    pub(super) needed_until: Time,
    /// The entry used to measure the full voters' latency, which they do not have yet, and when it was sent.
    pub(super) timed: Option<(Index, Time)>,
    /// A moving average of the full voters' replication latency.
    pub(super) usual: Duration,
}

impl Witnesses {
    /// How long the full voters may take to acknowledge an entry before they are considered late.
    fn late_after(&self, replica: &Replica) -> Duration {
        (self.usual * LATE_FACTOR).max(replica.options.heartbeat_interval / 2).min(replica.options.election_timeout)
    }

    /// When the witnesses must leave standby unless the full voters acknowledge first.
    pub(super) fn deadline(&self, replica: &Replica) -> Time {
        let late_at = self.timed.map(|(_, sent_at)| sent_at + self.late_after(replica));
        late_at.filter(|&late_at| late_at >= self.needed_until).unwrap_or(Time::NEVER)
    }
}

// ---- leader side ----

impl Leader {
    fn has_witness(&self) -> bool {
        self.peers.values().any(|peer| peer.is_witness)
    }

    /// Activates the witnesses at the start of a term if the full voters that voted for this leader do not form a
    /// quorum, because the remaining full voters may be down.
    pub(super) fn note_voters(&mut self, replica: &Replica, now: Time, granted: &BTreeSet<ServerId>) {
        let configuration = replica.configuration();
        if !quorum::is_quorum(configuration, |id| granted.contains(&id) && !configuration.is_witness(id)) {
            self.witnesses.needed_until = now + replica.options.election_timeout;
        }
    }

    /// Chooses the end of the log as the next log start, unless an earlier one is not stable yet.
    pub(super) fn choose_log_start(&mut self, replica: &Replica) {
        let (log, Witnesses { start, next_start, .. }) = (&replica.log, &self.witnesses);
        if !self.has_witness() || next_start.is_some() || start.as_ref().is_some_and(|it| it.position == log.last()) {
            return;
        }

        let (configuration_index, configuration) = replica.configuration_at(Index::MAX);
        self.witnesses.next_start = Some(Box::new(SnapshotMeta {
            position: log.last(),
            log_time: log.last_log_time(),
            last_revision: log.last_revision(),
            configuration: Box::new(configuration.clone()),
            configuration_index,
            file_bytes: 0,
            file_crc: 0,
            hashes_end: 0,
        }));
    }

    /// Checks the full voters' progress to determine whether the next log start is stable and whether they are late.
    pub(super) fn watch_full_voters(&mut self, replica: &Replica, now: Time) {
        if !self.has_witness() {
            self.witnesses.timed = None;
            return;
        }

        let own = if replica.options.is_witness { 0 } else { replica.before_damage(replica.durability.durable()) };
        let reached = self.agreed(replica, own, |peer| if peer.is_witness { 0 } else { peer.matched });
        let (witnesses, last) = (&mut self.witnesses, replica.log.last().index);

        // An uncommitted configuration may be truncated, which would reinstate the previous voters.
        let stable = if replica.is_configuration_committed() { reached.min(replica.commit) } else { 0 };
        if let Some(start) = witnesses.next_start.take_if(|start| start.position.index <= stable) {
            witnesses.start = Some(start);
        }

        if let Some((index, sent_at)) = witnesses.timed {
            let (taken, late_after) = (now.since(sent_at), witnesses.late_after(replica));
            if taken >= late_after {
                witnesses.needed_until = now + replica.options.election_timeout;
            }
            if index <= reached {
                // Cap the sample so that an outage does not distort the average.
                (witnesses.usual, witnesses.timed) = ((7 * witnesses.usual + taken.min(late_after)) / 8, None);
            }
        }

        if witnesses.timed.is_none() && reached < last {
            witnesses.timed = Some((last, now));
        }
    }

    /// Moves witnesses into or out of standby and sends them the log start. Must be called before sending entries.
    pub(super) fn update_witnesses(&mut self, replica: &mut Replica, now: Time) {
        self.watch_full_voters(replica, now);
        let is_needed = now < self.witnesses.needed_until;

        for (&to, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.is_witness && !peer.has_lost_data()) {
            match (is_needed, peer.is_on_standby()) {
                (true, true) => peer.leave_standby(now, self.last_request),
                (false, false) => peer.enter_standby(now, self.last_request),
                _ => {}
            }

            let Some(start) = self.witnesses.start.as_ref().filter(|it| peer.wants_log_start(it.position.index)) else {
                continue;
            };
            self.last_request += 1;
            let (term, number) = (replica.hard_state.term, self.last_request);
            peer.sent_log_start(now, number, start.position.index, replica.options.election_timeout);
            replica.send(to, Message::LogStart { term, number, start: start.clone() });
        }
    }

    /// Whether a witness needs only heartbeats until the log changes.
    pub(super) fn is_witness_settled(&self, replica: &Replica, peer: &Progress) -> bool {
        let last = replica.log.last().index;
        if peer.is_on_standby() {
            peer.has_log_start(last)
        } else {
            self.witnesses.timed.is_some() && peer.is_replicating() && peer.matched == last
        }
    }

    /// Whether every log start so far would also be stable among `members`. Log starts chosen by earlier leaders
    /// precede the first entry of this term.
    pub(super) fn is_log_start_stable_in(&self, replica: &Replica, members: &[Member]) -> bool {
        let start = self.witnesses.start.as_ref().map_or(self.first_of_term, |start| start.position.index);
        let has_it = |id: ServerId| match self.peers.get(&id) {
            Some(peer) => !peer.is_witness && peer.counted() >= start,
            None => !replica.options.is_witness && replica.before_damage(replica.durability.durable()) >= start,
        };
        2 * voters_among(members).filter(|&id| has_it(id)).count() > voters_among(members).count()
    }
}

// ---- witness side ----

impl Raft {
    /// Whether this server is a witness.
    pub fn is_witness(&self) -> bool {
        self.replica.options.is_witness
    }

    /// Discards the log up to and including `start`. Later entries are kept unless the log conflicts with `start`. A
    /// snapshot at the same index is no longer needed either.
    pub(super) fn on_log_start(&mut self, now: Time, from: ServerId, (term, number): (Term, u64), start: SnapshotMeta) {
        if term < self.replica.hard_state.term {
            return self.replica.refuse_old_term(from);
        }

        assert!(self.is_witness(), "only a witness may skip entries, because a state machine needs all of them");
        self.hear_leader(now, from);
        let replica = &mut self.replica;
        if start.position.index >= replica.compacted {
            match &replica.pending_restore {
                None => replica.start_log_after(start),
                Some((_, pending)) if *pending == start => {}
                // Records would pile up behind a slow disk. The leader sends its latest log start again.
                Some(_) => return,
            }
        }
        replica.acknowledge(from, number, replica.commit);
    }

    /// Makes a witness campaign immediately if it has no leader and receives a pre-vote from a server whose log, ending
    /// at `last`, is older than its own. The witness may be that server's only source for the missing entries.
    pub(super) fn campaign_for_newer_log(&mut self, now: Time, last: Position) {
        // A witness that cannot campaign may ask whether it was removed instead, which would trigger another witness.
        let is_able = self.is_witness() && self.may_campaign();
        if is_able && last < self.replica.log.last() && !matches!(self.role, RoleState::Candidate { .. }) {
            self.election_at = self.election_at.min(now);
        }
    }
}
