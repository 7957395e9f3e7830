//! Witnesses: voters without a state machine (dissertation §11.7.2; Lamport and Massa, "Cheap Paxos"). The other voters are *full*.
//!
//! - While the full voters commit in time, a witness is on *standby*: it is sent no entries. When they are late, it is a follower like
//!   any other, until they have been in time for an election timeout.
//! - An entry is *stable* if it is committed, and on the disks of full voters that are a quorum without the witnesses. Every quorum
//!   then has a full voter with that entry. So the log of a witness may begin behind it, without a snapshot. The leader names such a
//!   *log start* with each heartbeat, and so a witness on standby is never far behind.
//! - A witness may have the only copy of the newest entries, and then must be elected. It takes no requests, and transfers leadership
//!   to the first full voter that has its whole log.
//!
//! Votes, commitment and conflicts follow the usual rules. To them, a log start is a snapshot.

use std::collections::BTreeSet;
use std::time::Duration;

use super::joint::voters_among;
use super::progress::Progress;
use super::replica::Replica;
use super::{Leader, Raft, RoleState, quorum};
use crate::types::{Index, Member, Message, Position, ServerId, SnapshotMeta, Term, Time};

/// The full voters are late if they take so many times as long as usual.
const LATE_FACTOR: u32 = 8;

/// What a leader keeps for its witnesses.
#[derive(Clone, Debug, Default)]
pub(super) struct Witnesses {
    /// The latest log start that is stable.
    pub(super) start: Option<Box<SnapshotMeta>>,
    /// The next one, until it is stable. It was the end of the log, so no entry had to be read for it.
    pub(super) next_start: Option<Box<SnapshotMeta>>,
    /// Witnesses are sent entries until this time.
    pub(super) needed_until: Time,
    /// An entry that the full voters do not have yet, and when it was sent.
    pub(super) timed: Option<(Index, Time)>,
    /// How long they take for an entry: a running mean.
    pub(super) usual: Duration,
}

impl Witnesses {
    /// After this time without their acknowledgements, the full voters are late.
    fn late_after(&self, replica: &Replica) -> Duration {
        (self.usual * LATE_FACTOR).max(replica.options.heartbeat_interval / 2).min(replica.options.election_timeout)
    }

    /// When the witnesses must leave standby, unless the full voters acknowledge before.
    pub(super) fn deadline(&self, replica: &Replica) -> Time {
        let late_at = self.timed.map(|(_, sent_at)| sent_at + self.late_after(replica));
        late_at.filter(|&late_at| late_at >= self.needed_until).unwrap_or(Time::NEVER)
    }
}

// ---- at the leader ----

impl Leader {
    fn has_witness(&self) -> bool {
        self.peers.values().any(|peer| peer.is_witness)
    }

    /// The term begins. If the full voters that have voted for this leader are no quorum, the others may be gone.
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

    /// Looks how far the full voters are: whether the next log start is stable, and whether they are late.
    pub(super) fn watch_full_voters(&mut self, replica: &Replica, now: Time) {
        if !self.has_witness() {
            self.witnesses.timed = None;
            return;
        }
        let own = if replica.options.is_witness { 0 } else { replica.before_damage(replica.durability.durable()) };
        let reached = self.agreed(replica, own, |peer| if peer.is_witness { 0 } else { peer.matched });
        let (witnesses, last) = (&mut self.witnesses, replica.log.last().index);
        // A configuration that is not committed may be truncated. The voters before it would then be in force again.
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
                // An outage says nothing of what is usual.
                (witnesses.usual, witnesses.timed) = ((7 * witnesses.usual + taken.min(late_after)) / 8, None);
            }
        }
        if witnesses.timed.is_none() && reached < last {
            witnesses.timed = Some((last, now));
        }
    }

    /// Puts the witnesses on standby or ends that, and sends them the log start. This comes before entries are sent.
    pub(super) fn direct_witnesses(&mut self, replica: &mut Replica, now: Time) {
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

    /// Whether a witness needs nothing but heartbeats while the log stays as it is.
    pub(super) fn is_witness_settled(&self, replica: &Replica, peer: &Progress) -> bool {
        let last = replica.log.last().index;
        match peer.is_on_standby() {
            true => peer.has_log_start(last),
            false => self.witnesses.timed.is_some() && peer.is_replicated() && peer.matched == last,
        }
    }

    /// Whether every log start so far would be stable among these members, too. Those of earlier leaders are before the first entry
    /// of this term.
    pub(super) fn is_log_start_stable_in(&self, replica: &Replica, members: &[Member]) -> bool {
        let start = self.witnesses.start.as_ref().map_or(self.first_of_term, |start| start.position.index);
        let has_it = |id: ServerId| match self.peers.get(&id) {
            Some(peer) => !peer.is_witness && peer.counted() >= start,
            None => !replica.options.is_witness && replica.before_damage(replica.durability.durable()) >= start,
        };
        2 * voters_among(members).filter(|&id| has_it(id)).count() > voters_among(members).count()
    }
}

// ---- at the witness ----

impl Raft {
    /// Whether this server is a witness.
    pub fn is_witness(&self) -> bool {
        self.replica.options.is_witness
    }

    /// The log may begin behind `start`. Entries behind that stay, unless the log conflicts with it. A snapshot at the same entry is
    /// no longer needed either.
    pub(super) fn on_log_start(&mut self, now: Time, from: ServerId, (term, number): (Term, u64), start: SnapshotMeta) {
        if term < self.replica.hard_state.term {
            return self.replica.refuse_old_term(from);
        }
        assert!(self.is_witness(), "a state machine needs every entry");
        self.hear_leader(now, from);
        let replica = &mut self.replica;
        if start.position.index >= replica.compacted {
            replica.begin_behind(start);
        }
        replica.acknowledge(from, number, replica.commit);
    }

    /// This server refuses a pre-vote of a log that ends at `last`, and hears no leader. If it is a witness with newer entries, the
    /// candidate may get them from no other server.
    pub(super) fn campaign_for_newer_log(&mut self, now: Time, last: Position) {
        if self.is_witness() && last < self.replica.log.last() && !matches!(self.role, RoleState::Candidate { .. }) {
            self.election_at = self.election_at.min(now);
        }
    }
}
