//! Reads at a leader without a round of messages (dissertation §6.4.1), if the settings of the group allow them.
//!
//! A follower that answers a heartbeat *promises* the leader: for the time of the lease, it votes for no other server,
//! grants no pre-vote, and does not campaign. While such promises of a quorum last, there is no other leader, and this
//! leader knows everything that is committed. It counts each promise from when it *sent* the heartbeat, the follower
//! from when it received it; so the leader's count ends first.
//!
//! This relies on clocks: the monotonic clocks of all members must run at rates within a tenth of each other. A clock
//! that stops while its machine is suspended is safe at a follower, whose promise then only lasts longer. It is not
//! safe at a leader, which would believe in its lease for too long. Use no leases where machines are suspended or
//! migrated live.
//!
//! Only a leadership transfer overrides a promise. The leader itself asked for the vote, and serves no more reads by
//! lease in its term.

use std::collections::VecDeque;
use std::time::Duration;

use super::{Leader, Raft};
use crate::types::{Index, ServerId, Term, Time};

/// What a follower promised.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Promise {
    /// The term of the last promise.
    term: Term,
    /// When it ends. Never goes back.
    until: Time,
}

/// When a leader sent its last rounds, over at least one election timeout, the longest lease.
///
/// Reads can cause thousands of rounds in that time. So rounds that were sent shortly after each other are kept as one,
/// with the time of the first. A promise then counts from a little before its round was sent, which is safe.
#[derive(Clone, Debug, Default)]
pub(super) struct SentRounds {
    /// The first round in each part of the time and when it was sent, ascending.
    rounds: VecDeque<(u64, Time)>,
}

impl SentRounds {
    /// An election timeout has this many parts. Rounds that are sent in the same part are kept as one.
    const PARTS: u32 = 64;

    pub(super) fn sent(&mut self, round: u64, at: Time, election_timeout: Duration) {
        let part = election_timeout / Self::PARTS;
        if self.rounds.back().is_none_or(|&(_, last)| at.since(last) >= part) {
            self.rounds.push_back((round, at));
        }
        if self.rounds.len() > Self::PARTS as usize + 1 {
            self.rounds.pop_front();
        }
    }

    /// When `round` was sent, or a little earlier. `None` if that is too long ago to renew a lease.
    pub(super) fn sent_at(&self, round: u64) -> Option<Time> {
        let after = self.rounds.partition_point(|&(kept, _)| kept <= round);
        Some(self.rounds[after.checked_sub(1)?].1)
    }

    /// When `round` was sent, if it was the first in its part of the time.
    pub(super) fn sent_exactly_at(&self, round: u64) -> Option<Time> {
        let place = self.rounds.binary_search_by_key(&round, |&(kept, _)| kept).ok()?;
        Some(self.rounds[place].1)
    }
}

impl Promise {
    /// What a server must assume after a start: that it gave the longest promise just before it stopped.
    pub(super) fn after_restart(now: Time, term: Term, longest: Duration) -> Self {
        Self { term, until: if longest.is_zero() { Time(0) } else { now + longest } }
    }

    /// Whether the server must keep it at `now`.
    pub(super) fn is_in_force(self, now: Time) -> bool {
        now < self.until
    }

    /// When it ends.
    pub(super) fn until(self) -> Time {
        self.until
    }

    /// Whether it forbids a vote in `term`. It does not forbid one that a leadership transfer asks for in a later term.
    pub(super) fn forbids_vote(self, now: Time, term: Term, is_transfer: bool) -> bool {
        self.is_in_force(now) && !(is_transfer && self.term < term)
    }
}

impl Raft {
    /// Whether this server must keep a promise now: one that it gave, or may have given before its start.
    pub fn has_promised(&self, now: Time) -> bool {
        self.promise.is_in_force(now)
    }

    /// Promises to support the leader, from which a heartbeat has just arrived, and returns for how long. The time is
    /// that of the group's settings, once their entry is on this server's disk, and at most this server's election
    /// timeout.
    pub(super) fn promise(&mut self, now: Time) -> Duration {
        let replica = &self.replica;
        let (at, configuration) = &replica.configurations[replica.configurations.len() - 1];
        if *at > replica.durability.durable() {
            return Duration::ZERO;
        }
        let lease = configuration.settings.lease.min(replica.options.election_timeout);
        if !lease.is_zero() {
            let until = self.promise.until.max(now + lease);
            self.promise = Promise { term: replica.hard_state.term, until };
        }
        lease
    }

    /// The index that a read must cover, if this leader can serve it by lease: if the promises of a quorum last at
    /// `now`. Read the clock for `now` after the read has arrived. `None`: use [`Raft::read`].
    pub fn read_by_lease(&self, now: Time) -> Option<Index> {
        let (leader, replica) = (self.leadership()?, &self.replica);
        let commit = leader.known_commit(replica).filter(|_| replica.is_configuration_committed())?;
        if leader.is_lease_void || replica.configuration().settings.lease.is_zero() {
            return None;
        }
        let promised_until = leader.agreed(replica, Time::NEVER.0, |peer| peer.promised_until.0);
        (now < Time(promised_until)).then_some(commit)
    }
}

impl Leader {
    /// A follower answered `round` with a promise. For the leader, the promise begins when the round was sent, and is a
    /// tenth shorter, because the leader's clock may be that much slower.
    pub(super) fn renew_lease(&mut self, from: ServerId, round: u64, promise: Duration) {
        let Some(sent_at) = self.sent_rounds.sent_at(round).filter(|_| !promise.is_zero()) else { return };
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.promised_until = peer.promised_until.max(sent_at + promise * 9 / 10);
        }
    }
}
