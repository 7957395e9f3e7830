//! What a leader knows of one peer, and how it sends to that peer.
//!
//! The leader first *probes*: it sends one request at a time until it knows where the two logs meet. Then it
//! *replicates*: it sends requests one after another, without waiting for answers, within a window in bytes. A peer
//! that needs entries which the leader no longer has is sent a *snapshot*. In each state the leader tries again after
//! some time, so no lost message stalls a peer.
//!
//! | from | event | to |
//! |---|---|---|
//! | probe | the peer acknowledges the request | replicate |
//! | replicate | a conflict, a timeout, or a new connection to the peer or from it | probe |
//! | probe, replicate | the leader no longer has the entries that the peer needs | snapshot |
//! | snapshot | the peer acknowledges the snapshot | replicate |
//! | snapshot | a timeout | probe |
//! | any | the peer is a witness, and the full voters are in time | standby |
//! | standby | the full voters are late | probe |
//! | any | the peer denies what it had acknowledged | lost data |
//!
//! Only the methods here change the state. They send nothing: they note what the leader sends and receives.

use std::collections::VecDeque;
use std::time::Duration;

use crate::types::{Index, Time};

/// An answer to a request may take a slow link this much longer for each [`LONG_BYTES`] of entries: 10 Mbit/s.
const TIME_OF_LONG_BYTES: Duration = Duration::from_millis(100);
const LONG_BYTES: usize = 128 << 10;

/// How a leader sends to a peer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum ProgressState {
    /// One request at a time. The next one waits for the answer, or for `retry_at`.
    Probe {
        /// The number of the request that waits for its answer, if any.
        outstanding: Option<u64>,
        /// When the leader tries again although no answer came.
        retry_at: Time,
    },
    /// Many requests at a time, within a window in bytes.
    Replicate {
        /// The requests that wait for an acknowledgement, in the order of their indexes.
        in_flight: VecDeque<InFlight>,
        /// What their entries cost, in bytes.
        in_flight_bytes: usize,
    },
    /// The peer is being sent a snapshot.
    Snapshot {
        /// When the leader probes again. Each part of the snapshot that is sent puts it off.
        deadline: Time,
    },
    /// The peer is a witness that is sent no entries, and one log start at a time (`witness.rs`).
    Standby {
        /// The number of the log start that waits for its answer, if any.
        outstanding: Option<u64>,
        /// When the leader tries again although no answer came.
        retry_at: Time,
    },
    /// The peer's disk lost entries that the peer had acknowledged. It is sent nothing, and counts for no quorum.
    LostData,
}

/// One request that waits for its acknowledgement.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct InFlight {
    /// The last index of the request.
    pub(super) last: Index,
    /// What its entries cost, in bytes.
    pub(super) bytes: usize,
    /// When it was sent.
    pub(super) sent_at: Time,
}

/// How long the leader waits for the answer to a request with entries of `bytes`, if `retry_after` is enough for a short
/// one. A long entry that is sent again while it is on its way takes the link twice as long.
fn request_timeout(retry_after: Duration, bytes: usize) -> Duration {
    retry_after + TIME_OF_LONG_BYTES * u32::try_from(bytes / LONG_BYTES).unwrap_or(u32::MAX)
}

/// How much the connection to a peer can take, as the caller reports it. Entries are sent only when they fit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Capacity {
    /// Bytes of entries that fit.
    pub bytes: usize,
    /// Nothing waits on the connection: one entry may be sent that is longer than `bytes`.
    pub is_idle: bool,
}

impl Default for Capacity {
    fn default() -> Self {
        Self { bytes: usize::MAX, is_idle: true }
    }
}

impl Capacity {
    /// What a request costs beyond its entries, in bytes.
    const REQUEST_BYTES: usize = 256;

    /// Whether a request fits whose first entry costs `first_bytes`.
    pub(super) fn fits(self, first_bytes: usize) -> bool {
        self.is_idle || self.bytes >= first_bytes + Self::REQUEST_BYTES
    }

    /// Takes the capacity for a request whose entries cost `bytes`.
    pub(super) fn take(&mut self, bytes: usize) {
        *self = Self { bytes: self.bytes.saturating_sub(bytes + Self::REQUEST_BYTES), is_idle: false };
    }
}

/// What a leader knows of one peer in its term.
#[derive(Clone, Debug)]
pub(super) struct Progress {
    /// How to send. Only the methods here change it.
    pub(super) state: ProgressState,
    /// The last index that the peer acknowledged. Up to it, the peer's log equals the leader's and is durable
    /// (`matchIndex`). Never goes back in a term.
    pub(super) matched: Index,
    /// The next index to send (`nextIndex`). Always beyond `matched`.
    pub(super) next: Index,
    /// The last request that was sent before `matched` last rose. The leader knew `matched` when it sent later ones.
    pub(super) matched_at_request: u64,
    /// The last request that was sent before the leader last began to probe or to send a snapshot. Answers to it and to
    /// earlier ones may describe an older log.
    pub(super) reset_at_request: u64,
    /// When the last answer of any kind came, or a part of a long message.
    pub(super) heard_at: Time,
    /// When the peer last gave a sign of life that is no answer. Only its replacement depends on it.
    pub(super) seen_at: Time,
    /// How many parts of long messages have come since the last message.
    pub(super) parts: u8,
    /// The last round of heartbeats that the peer answered.
    pub(super) confirmed_round: u64,
    /// When the last promise of the peer ends, by this leader's clock.
    pub(super) promised_until: Time,
    /// Whether entries for the peer are being read from the disk.
    pub(super) fetching: bool,
    /// An entry that was read from the disk and then did not fit: its index and its cost in bytes. Without it, the entry
    /// would be read again and again.
    pub(super) dropped: Option<(Index, usize)>,
    /// How much the connection to the peer can take.
    pub(super) capacity: Capacity,
    /// The highest commit index that the peer was sent and may use.
    pub(super) commit_told: Index,
    /// A request at the peer waits for this index. When it is committed, the leader sends the peer the commit index at
    /// once.
    pub(super) commit_wanted: Index,
    /// Whether the peer is a witness.
    pub(super) is_witness: bool,
    /// The last log start that the witness was sent since the leader last began to probe it, or put it on standby.
    pub(super) start_told: Index,
    /// Since when the peer has kept up at every heartbeat.
    pub(super) steady_since: Option<Time>,
}

impl Progress {
    /// A new leader assumes that the peer's log equals its own (§5.3), and probes whether it does.
    pub(super) fn new(now: Time, next: Index, is_witness: bool) -> Self {
        Self {
            state: ProgressState::Probe { outstanding: None, retry_at: now },
            matched: 0,
            next,
            matched_at_request: 0,
            reset_at_request: 0,
            heard_at: now,
            seen_at: now,
            parts: 0,
            confirmed_round: 0,
            promised_until: Time(0),
            fetching: false,
            dropped: None,
            capacity: Capacity::default(),
            commit_told: 0,
            commit_wanted: 0,
            is_witness,
            start_told: 0,
            steady_since: None,
        }
    }

    // ---- transitions: `last_request` is the number of the last request that the leader sent to any peer ----

    /// From now on, the leader sends one request at a time, to find where the two logs meet. The first request has the
    /// entries from `next` on.
    pub(super) fn enter_probe(&mut self, now: Time, next: Index, last_request: u64) {
        self.state = ProgressState::Probe { outstanding: None, retry_at: now };
        self.next = next.max(self.matched + 1);
        self.reset_at_request = last_request;
        self.fetching = false;
        self.start_told = 0;
    }

    /// From now on, the witness is sent no entries.
    pub(super) fn enter_standby(&mut self, now: Time, last_request: u64) {
        self.enter_probe(now, self.next, last_request);
        self.state = ProgressState::Standby { outstanding: None, retry_at: now };
    }

    /// From now on, the witness is sent entries again.
    pub(super) fn leave_standby(&mut self, now: Time, last_request: u64) {
        self.enter_probe(now, self.next_if_nothing_arrived(), last_request);
    }

    /// Where to continue if the requests without an answer are lost.
    fn next_if_nothing_arrived(&self) -> Index {
        if self.matched > 0 { self.matched + 1 } else { self.next }
    }

    /// As [`Progress::enter_probe`], but the first request waits until `retry_at`: the entries for the peer could not
    /// be read from the disk.
    pub(super) fn probe_later(&mut self, now: Time, retry_at: Time, last_request: u64) {
        self.enter_probe(now, self.next, last_request);
        self.state = ProgressState::Probe { outstanding: Some(last_request), retry_at };
    }

    /// From now on, the leader sends many requests at a time: the logs are known to be equal up to `matched`.
    fn enter_replicate(&mut self) {
        self.state = ProgressState::Replicate { in_flight: VecDeque::new(), in_flight_bytes: 0 };
        self.next = self.matched + 1;
    }

    /// From now on, the peer is sent a snapshot. `deadline` is when the leader probes again.
    pub(super) fn enter_snapshot(&mut self, deadline: Time, last_request: u64) {
        self.state = ProgressState::Snapshot { deadline };
        self.reset_at_request = last_request;
    }

    /// From now on, the peer is sent nothing and counts for no quorum: it lost entries that it had acknowledged.
    pub(super) fn lose_data(&mut self) {
        self.state = ProgressState::LostData;
        self.fetching = false;
    }

    /// Probes again: the connection to the peer is new, and requests on the old one may be lost.
    pub(super) fn reconnect(&mut self, now: Time, last_request: u64) {
        self.steady_since = None;
        if self.is_on_standby() {
            self.enter_standby(now, last_request);
        } else if self.is_sent_entries() {
            self.enter_probe(now, self.next_if_nothing_arrived(), last_request);
        }
    }

    /// Probes again: the peer did not answer in time.
    pub(super) fn retry(&mut self, now: Time, last_request: u64) {
        let next = match self.state {
            ProgressState::Standby { .. } => return self.enter_standby(now, last_request),
            ProgressState::Probe { .. } | ProgressState::Snapshot { .. } => self.next,
            ProgressState::Replicate { .. } | ProgressState::LostData => self.matched + 1,
        };
        self.enter_probe(now, next, last_request);
    }

    /// Takes the acknowledgement of `request`: up to `through`, the peer's log equals the leader's and is durable. If
    /// the leader was probing or sending a snapshot, it now replicates.
    pub(super) fn acknowledge(&mut self, now: Time, request: u64, through: Index, last_request: u64) {
        if through > self.matched {
            self.matched = through;
            self.matched_at_request = last_request;
        }
        self.next = self.next.max(self.matched + 1);
        match &mut self.state {
            ProgressState::Standby { outstanding, .. } => _ = outstanding.take_if(|number| request >= *number),
            // The peer may have restarted since it answered an earlier request: that answer starts no replication.
            ProgressState::Probe { .. } | ProgressState::Snapshot { .. } if request > self.reset_at_request => {
                self.enter_replicate()
            }
            _ => self.free_window(now, through),
        }
    }

    /// Removes acknowledged requests from the window. The time of the next one begins again: over a slow connection, a
    /// whole window may take longer than the time after which a request counts as lost.
    fn free_window(&mut self, now: Time, through: Index) {
        if let ProgressState::Replicate { in_flight, in_flight_bytes } = &mut self.state {
            while let Some(request) = in_flight.front().filter(|request| request.last <= through) {
                *in_flight_bytes -= request.bytes;
                in_flight.pop_front();
                if let Some(next) = in_flight.front_mut() {
                    next.sent_at = now;
                }
            }
        }
    }

    /// Notes that `request` was sent, with entries through `last` that cost `bytes`. It is lost if the peer has not
    /// answered after `retry_after`, and later if it is long.
    pub(super) fn sent(&mut self, now: Time, request: u64, last: Index, bytes: usize, retry_after: Duration) {
        match &mut self.state {
            ProgressState::Probe { outstanding, retry_at } => {
                *outstanding = Some(request);
                *retry_at = now + request_timeout(retry_after, bytes);
            }
            ProgressState::Replicate { in_flight, in_flight_bytes } => {
                in_flight.push_back(InFlight { last, bytes, sent_at: now });
                *in_flight_bytes += bytes;
                self.next = last + 1;
            }
            _ => unreachable!("the peer has no window"),
        }
    }

    /// Whether the witness is to be sent the log start at `index` now. Its answer does not show that the witness still has what it
    /// has acknowledged behind that. So it ends a probe or a snapshot only if it brings the witness further.
    pub(super) fn wants_log_start(&self, index: Index) -> bool {
        index > self.start_told
            && match self.state {
                ProgressState::Standby { outstanding, .. } => outstanding.is_none(),
                ProgressState::Probe { outstanding, .. } => outstanding.is_none() && index >= self.next,
                ProgressState::Snapshot { .. } => index >= self.next,
                ProgressState::Replicate { .. } => true,
                ProgressState::LostData => false,
            }
    }

    /// Notes that `request` was sent, with the log start at `index`.
    pub(super) fn sent_log_start(&mut self, now: Time, request: u64, index: Index, retry_after: Duration) {
        self.start_told = index;
        if let ProgressState::Standby { outstanding, retry_at } | ProgressState::Probe { outstanding, retry_at } =
            &mut self.state
        {
            (*outstanding, *retry_at) = (Some(request), now + retry_after);
        }
    }

    /// Another part of the snapshot was sent: moves its deadline to `later`.
    pub(super) fn extend_snapshot(&mut self, later: Time) {
        if let ProgressState::Snapshot { deadline } = &mut self.state {
            *deadline = later;
        }
    }

    /// Nothing more of the snapshot will be sent: moves its deadline forward to `soon`.
    pub(super) fn end_snapshot(&mut self, soon: Time) {
        if let ProgressState::Snapshot { deadline } = &mut self.state {
            *deadline = (*deadline).min(soon);
        }
    }

    // ---- what follows from the state ----

    /// The last index that this peer counts for in a commitment.
    pub(super) fn counted(&self) -> Index {
        if self.has_lost_data() { 0 } else { self.matched }
    }

    /// Whether the peer's disk lost entries that the peer had acknowledged.
    pub(super) fn has_lost_data(&self) -> bool {
        self.state == ProgressState::LostData
    }

    /// Whether the peer catches up with entries, not with a snapshot.
    pub(super) fn is_sent_entries(&self) -> bool {
        matches!(self.state, ProgressState::Probe { .. } | ProgressState::Replicate { .. })
    }

    /// Whether the peer is being sent a snapshot.
    pub(super) fn is_sent_snapshot(&self) -> bool {
        matches!(self.state, ProgressState::Snapshot { .. })
    }

    /// Whether the peer is a witness that is sent no entries.
    pub(super) fn is_on_standby(&self) -> bool {
        matches!(self.state, ProgressState::Standby { .. })
    }

    /// Whether the peer is on standby, and has acknowledged the log start at `index`.
    pub(super) fn has_log_start(&self, index: Index) -> bool {
        matches!(self.state, ProgressState::Standby { outstanding: None, .. }) && self.start_told == index
    }

    /// Whether the leader still looks for where the logs meet.
    pub(super) fn is_probed(&self) -> bool {
        matches!(self.state, ProgressState::Probe { .. })
    }

    /// Whether the leader sends requests without waiting for answers.
    pub(super) fn is_replicated(&self) -> bool {
        matches!(self.state, ProgressState::Replicate { .. })
    }

    /// Whether a request waits for its answer. A snapshot does not count: it has connections of its own.
    pub(super) fn awaits_answer(&self) -> bool {
        match &self.state {
            ProgressState::Probe { outstanding, .. } | ProgressState::Standby { outstanding, .. } => {
                outstanding.is_some()
            }
            ProgressState::Replicate { in_flight, .. } => !in_flight.is_empty(),
            ProgressState::Snapshot { .. } | ProgressState::LostData => false,
        }
    }

    /// Whether another request may be sent now, with at most `window_bytes` in flight.
    pub(super) fn has_window(&self, window_bytes: usize) -> bool {
        match &self.state {
            ProgressState::Probe { outstanding, .. } => outstanding.is_none(),
            ProgressState::Replicate { in_flight_bytes, .. } => *in_flight_bytes < window_bytes,
            ProgressState::Snapshot { .. } | ProgressState::Standby { .. } | ProgressState::LostData => false,
        }
    }

    /// Whether a conflict shows that the peer's disk lost entries. `request` asked for a match at `previous`, and the
    /// peer's log ends at `last`. The request must have been sent after the acknowledgement came; the answer to an
    /// earlier one proves nothing.
    pub(super) fn denies_acknowledgement(&self, request: u64, previous: Index, last: Index) -> bool {
        let is_later = self.matched > 0 && request > self.matched_at_request;
        is_later && (previous <= self.matched || last < self.matched)
    }

    /// Whether a conflict at `previous` is the answer to what the leader sends now. Others are stale.
    pub(super) fn expects_conflict(&self, request: u64, previous: Index) -> bool {
        match self.state {
            ProgressState::Probe { outstanding, .. } => outstanding == Some(request),
            ProgressState::Replicate { .. } => request > self.reset_at_request && previous > self.matched,
            ProgressState::Snapshot { .. } | ProgressState::Standby { .. } | ProgressState::LostData => false,
        }
    }

    /// The commit index that a heartbeat may give the peer. It ends where the peer's log is known to equal the
    /// leader's: after that, the peer could commit other entries than the leader's. It is 0 for a peer that is being
    /// probed, which may have restarted with an older copy of its disk.
    pub(super) fn may_commit(&self, commit: Index) -> Index {
        if matches!(self.state, ProgressState::Replicate { .. }) { commit.min(self.matched) } else { 0 }
    }

    /// The commit index for a heartbeat to the peer.
    pub(super) fn tell_commit(&mut self, commit: Index) -> Index {
        let commit = self.may_commit(commit);
        self.commit_told = self.commit_told.max(commit);
        commit
    }

    /// When [`Progress::retry`] is due, if the peer does not answer before.
    pub(super) fn deadline(&self, retry_after: Duration) -> Time {
        match &self.state {
            ProgressState::Probe { outstanding, retry_at } | ProgressState::Standby { outstanding, retry_at } => {
                outstanding.map_or(Time::NEVER, |_| *retry_at)
            }
            ProgressState::LostData => Time::NEVER,
            ProgressState::Replicate { in_flight, .. } => {
                let deadline = |request: &InFlight| request.sent_at + request_timeout(retry_after, request.bytes);
                in_flight.front().map_or(Time::NEVER, deadline)
            }
            ProgressState::Snapshot { deadline } => *deadline,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_nanos(100);
    const WINDOW_BYTES: usize = 1_000;

    /// A peer that acknowledged entries 1 to 5 as the answer to request 1.
    fn replicated() -> Progress {
        let mut peer = Progress::new(Time(0), 6, false);
        peer.sent(Time(0), 1, 5, 0, TIMEOUT);
        peer.acknowledge(Time(0), 1, 5, 1);
        assert!(matches!(peer.state, ProgressState::Replicate { .. }));
        peer
    }

    #[test]
    fn a_probe_is_one_request_until_its_answer_or_its_timeout() {
        let mut peer = Progress::new(Time(0), 6, false);
        assert!(peer.is_probed() && peer.has_window(WINDOW_BYTES));
        peer.sent(Time(7), 1, 9, 500, TIMEOUT);
        assert!(!peer.has_window(WINDOW_BYTES));
        assert_eq!((peer.next, peer.deadline(TIMEOUT)), (6, Time(107)));
        peer.retry(Time(107), 1);
        assert!(peer.is_probed() && peer.has_window(WINDOW_BYTES));
        assert_eq!(peer.next, 6, "it asks the same again");
    }

    #[test]
    fn a_probe_never_asks_below_what_matches() {
        let mut peer = replicated();
        peer.enter_probe(Time(0), 2, 1);
        assert_eq!(peer.next, 6);
    }

    #[test]
    fn an_acknowledged_probe_starts_replication() {
        let peer = replicated();
        assert_eq!((peer.matched, peer.next, peer.deadline(TIMEOUT)), (5, 6, Time::NEVER));
    }

    #[test]
    fn the_answer_to_an_earlier_request_starts_no_replication() {
        let mut peer = replicated();
        peer.reconnect(Time(0), 4);
        peer.acknowledge(Time(0), 4, 8, 4);
        assert!(peer.is_probed());
        assert_eq!((peer.matched, peer.next), (8, 9), "what it acknowledges counts all the same");
        peer.acknowledge(Time(0), 5, 8, 5);
        assert!(!peer.is_probed());
    }

    #[test]
    fn replication_fills_a_window_that_acknowledgements_free() {
        let mut peer = replicated();
        peer.sent(Time(0), 2, 7, 600, TIMEOUT);
        assert!(peer.has_window(WINDOW_BYTES));
        peer.sent(Time(10), 3, 9, 600, TIMEOUT);
        assert!(!peer.has_window(WINDOW_BYTES));
        assert_eq!((peer.next, peer.deadline(TIMEOUT)), (10, Time(100)));
        peer.acknowledge(Time(50), 2, 7, 3);
        assert!(peer.has_window(WINDOW_BYTES));
        assert_eq!(peer.deadline(TIMEOUT), Time(150), "the next request is given its full time");
    }

    #[test]
    fn a_long_request_has_more_time_for_its_answer() {
        let mut peer = replicated();
        peer.sent(Time(0), 2, 6, 8 << 20, TIMEOUT);
        assert_eq!(peer.deadline(TIMEOUT), Time(0) + TIMEOUT + Duration::from_millis(6_400));
        peer.enter_probe(Time(0), 6, 2);
        peer.sent(Time(0), 3, 6, 8 << 20, TIMEOUT);
        assert_eq!(peer.deadline(TIMEOUT), Time(0) + TIMEOUT + Duration::from_millis(6_400));
    }

    #[test]
    fn a_timeout_in_replication_probes_after_what_matches() {
        let mut peer = replicated();
        peer.sent(Time(0), 2, 9, 600, TIMEOUT);
        peer.retry(Time(100), 2);
        assert!(peer.is_probed());
        assert_eq!(peer.next, 6);
    }

    #[test]
    fn a_new_connection_leads_from_replication_to_a_probe() {
        let mut peer = replicated();
        peer.sent(Time(0), 2, 9, 600, TIMEOUT);
        peer.reconnect(Time(1), 2);
        assert!(peer.is_probed());
        assert_eq!((peer.next, peer.reset_at_request), (6, 2));
    }

    #[test]
    fn a_new_connection_does_not_interrupt_a_snapshot() {
        let mut peer = replicated();
        peer.enter_snapshot(Time(500), 1);
        peer.reconnect(Time(1), 2);
        assert_eq!(peer.state, ProgressState::Snapshot { deadline: Time(500) });
    }

    #[test]
    fn a_snapshot_ends_with_its_acknowledgement_or_at_its_deadline() {
        let mut peer = Progress::new(Time(0), 6, false);
        peer.enter_snapshot(Time(500), 3);
        assert!(!peer.has_window(WINDOW_BYTES) && !peer.is_sent_entries());
        peer.extend_snapshot(Time(900));
        assert_eq!(peer.deadline(TIMEOUT), Time(900));
        peer.end_snapshot(Time(600));
        peer.end_snapshot(Time(700));
        assert_eq!(peer.deadline(TIMEOUT), Time(600), "an end never puts the deadline off");
        let mut late = peer.clone();
        late.retry(Time(600), 4);
        assert!(late.is_probed());
        peer.acknowledge(Time(550), 4, 20, 4);
        assert_eq!((peer.is_probed(), peer.is_sent_entries(), peer.next), (false, true, 21));
    }

    #[test]
    fn entries_that_cannot_be_read_are_asked_for_later() {
        let mut peer = replicated();
        peer.fetching = true;
        peer.probe_later(Time(0), Time(100), 2);
        assert!(!peer.fetching && !peer.has_window(WINDOW_BYTES));
        assert_eq!((peer.next, peer.deadline(TIMEOUT)), (6, Time(100)));
    }

    #[test]
    fn a_peer_that_lost_data_is_sent_nothing_and_counts_for_nothing() {
        let mut peer = replicated();
        assert!(!peer.denies_acknowledgement(1, 5, 3), "request 1 was sent before the acknowledgement");
        assert!(!peer.denies_acknowledgement(2, 6, 5), "it has what it acknowledged");
        assert!(peer.denies_acknowledgement(2, 5, 9) && peer.denies_acknowledgement(2, 6, 4));
        peer.lose_data();
        assert!(!peer.has_window(WINDOW_BYTES));
        assert_eq!((peer.counted(), peer.may_commit(5), peer.deadline(TIMEOUT)), (0, 0, Time::NEVER));
    }

    #[test]
    fn only_a_conflict_with_the_present_requests_counts() {
        let mut peer = Progress::new(Time(0), 6, false);
        peer.sent(Time(0), 3, 5, 0, TIMEOUT);
        assert!(peer.expects_conflict(3, 5) && !peer.expects_conflict(2, 5));
        let mut peer = replicated();
        assert!(peer.expects_conflict(2, 6) && !peer.expects_conflict(2, 5));
        peer.enter_probe(Time(0), 6, 2);
        assert!(!peer.expects_conflict(2, 6));
    }

    #[test]
    fn a_heartbeat_commits_only_what_is_known_to_match() {
        let mut peer = replicated();
        assert_eq!((peer.may_commit(4), peer.may_commit(9)), (4, 5));
        peer.reconnect(Time(0), 1);
        assert_eq!(peer.may_commit(4), 0, "the peer may have restarted with an older disk");
    }
}
