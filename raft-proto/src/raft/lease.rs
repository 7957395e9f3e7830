//! Leader leases, which let the leader serve reads without a round trip (dissertation §6.4.1) if the group's settings
//! enable them.
//!
//! When a follower replies to a heartbeat, it *promises* not to vote for another server, grant a pre-vote or campaign
//! for the lease duration. As long as the leader holds unexpired promises from a quorum, no other leader can exist, so
//! it knows every committed entry. The leader measures each promise from when it *sent* the heartbeat, and the follower
//! from when it received it, so the promise expires on the leader first.
//!
//! Leases assume bounded clock drift: the rates of all members' monotonic clocks must be within 10% of each other. A
//! clock that stops while its machine is suspended is safe on a follower, where it only extends the promise. It is not
//! safe on a leader, which would keep using an expired lease. Do not enable leases on machines that may be suspended or
//! live-migrated.
//!
//! Only a leadership transfer overrides a promise. This is safe because the leader requested the election itself, and
//! stops serving lease reads for the rest of its term.

use std::collections::VecDeque;
use std::time::Duration;

use super::{Leader, Raft};
use crate::types::{Index, ServerId, Term, Time};

/// A leader's permission to serve reads without a round trip.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Lease {
    /// The entry that the state machine must have applied.
    pub read_index: Index,
    /// When the lease expires.
    pub until: Time,
}

/// A follower's promise not to help elect another leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Promise {
    /// The term of the last promise.
    term: Term,
    /// When the promise expires. Never decreases.
    until: Time,
}

/// The send times of recent heartbeat rounds. Covers at least one election timeout, which is the maximum lease
/// duration.
///
/// Reads can trigger thousands of rounds in that period, so rounds sent close together share a bucket that stores only
/// the earliest send time. A promise may therefore be measured from slightly before its round was sent, which is safe.
#[derive(Clone, Debug, Default)]
pub(super) struct SentRounds {
    /// The first round of each bucket and its send time, in ascending order.
    rounds: VecDeque<(u64, Time)>,
}

impl SentRounds {
    /// The number of buckets per election timeout.
    const BUCKETS: u32 = 64;

    pub(super) fn sent(&mut self, round: u64, at: Time, election_timeout: Duration) {
        let bucket_width = election_timeout / Self::BUCKETS;
        if self.rounds.back().is_none_or(|&(_, last)| at.since(last) >= bucket_width) {
            self.rounds.push_back((round, at));
        }
        if self.rounds.len() > Self::BUCKETS as usize + 1 {
            self.rounds.pop_front();
        }
    }

    /// When `round` was sent, or slightly earlier. Returns `None` if the round is too old to renew a lease.
    pub(super) fn sent_at(&self, round: u64) -> Option<Time> {
        let after = self.rounds.partition_point(|&(kept, _)| kept <= round);
        Some(self.rounds[after.checked_sub(1)?].1)
    }

    /// The exact send time of `round`, which is known only for the first round of a bucket.
    pub(super) fn sent_exactly_at(&self, round: u64) -> Option<Time> {
        let bucket = self.rounds.binary_search_by_key(&round, |&(kept, _)| kept).ok()?;
        Some(self.rounds[bucket].1)
    }
}

impl Promise {
    /// The promise to assume after a restart: one of maximum duration, made just before the server stopped.
    pub(super) fn after_restart(now: Time, term: Term, longest: Duration) -> Self {
        Self { term, until: if longest.is_zero() { Time(0) } else { now + longest } }
    }

    /// Whether the promise is still binding at `now`.
    pub(super) fn is_in_force(self, now: Time) -> bool {
        now < self.until
    }

    /// When the promise expires.
    pub(super) fn until(self) -> Time {
        self.until
    }

    /// Whether the promise forbids voting in `term`. It never forbids a vote for a leadership transfer in a later term.
    pub(super) fn forbids_vote(self, now: Time, term: Term, is_transfer: bool) -> bool {
        self.is_in_force(now) && !(is_transfer && self.term < term)
    }
}

impl Raft {
    /// Whether this server is bound by a promise, including one that it may have made before restarting.
    pub fn has_promised(&self, now: Time) -> bool {
        self.promise.is_in_force(now)
    }

    /// Makes a promise in response to the leader's heartbeat, and returns its duration. The duration is the group's
    /// lease setting, capped at this server's election timeout. It is zero until the entry that contains the setting is
    /// locally durable.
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

    /// Returns the read index if this leader holds a lease, that is, if promises from a quorum are still valid at
    /// `now`. The caller must sample `now` after the read has arrived. If the result is `None`, fall back to
    /// [`Raft::read`].
    pub fn read_by_lease(&self, now: Time) -> Option<Index> {
        self.lease().filter(|lease| now < lease.until).map(|lease| lease.read_index)
    }

    /// This leader's lease, which may have expired.
    pub fn lease(&self) -> Option<Lease> {
        let (leader, replica) = (self.leadership()?, &self.replica);
        let commit = leader.known_commit(replica).filter(|_| replica.is_configuration_committed())?;
        if leader.is_lease_void || replica.configuration().settings.lease.is_zero() {
            return None;
        }

        let promised_until = leader.agreed(replica, Time::NEVER.0, |peer| peer.promised_until.0);
        Some(Lease { read_index: commit, until: Time(promised_until) })
    }
}

impl Leader {
    /// Records a promise that a follower made in reply to `round`. The leader measures it from when the round was sent,
    /// and shortens it by 10% because its own clock may run that much slower.
    pub(super) fn renew_lease(&mut self, from: ServerId, round: u64, promise: Duration) {
        let Some(sent_at) = self.sent_rounds.sent_at(round).filter(|_| !promise.is_zero()) else { return };
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.promised_until = peer.promised_until.max(sent_at + promise * 9 / 10);
        }
    }
}
