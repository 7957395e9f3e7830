//! The leader's replication state and flow control for one peer.
//!
//! The leader starts by *probing*: it sends one request at a time until it finds where the two logs match. It then
//! *replicates*, pipelining requests up to a byte limit without waiting for replies. If the peer needs entries that
//! the leader no longer has, it receives a *snapshot*. The leader retries after a timeout in each of these states, so
//! a lost message never stalls a peer.
//!
//! | From | Event | To |
//! |---|---|---|
//! | probe | the peer acknowledges the request | replicate |
//! | replicate | a conflict, a timeout, or a new connection to or from the peer | probe |
//! | probe, replicate | the leader no longer has the entries that the peer needs | snapshot |
//! | snapshot | the peer acknowledges the snapshot | replicate |
//! | snapshot | a timeout | probe |
//! | any | the peer is a witness, and the full voters are keeping up | standby |
//! | standby | the full voters are lagging | probe |
//! | any | the peer is missing entries that it had acknowledged | lost data |
//!
//! All state transitions are in this file. Its methods do not send messages; they only record what the leader sends
//! and receives.

use std::collections::VecDeque;
use std::time::Duration;

use crate::types::{HealthReport, Index, Time};

/// Extra time allowed for a reply per [`TIMEOUT_STEP_BYTES`] of entries, which accommodates links as slow as 10 Mbit/s.
const TIMEOUT_STEP: Duration = Duration::from_millis(100);
const TIMEOUT_STEP_BYTES: usize = 128 << 10;

/// The replication mode for a peer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum ProgressState {
    /// One request at a time. The next request is sent after the reply, or at `retry_at`.
    Probe {
        /// The number of the request that is awaiting a reply, if any.
        outstanding: Option<u64>,
        /// When to retry if no reply has arrived.
        retry_at: Time,
    },
    /// Pipelined requests, limited by a byte window.
    Replicate {
        /// The unacknowledged requests, in index order.
        in_flight: VecDeque<InFlight>,
        /// The total size of their entries, in bytes.
        in_flight_bytes: usize,
    },
    /// The peer is being sent a snapshot.
    Snapshot {
        /// When to fall back to probing. Extended each time a snapshot chunk is sent.
        deadline: Time,
    },
    /// The peer is a witness that receives only log starts, one at a time, instead of entries (`witness.rs`).
    Standby {
        /// The number of the log start request that is awaiting a reply, if any.
        outstanding: Option<u64>,
        /// When to retry if no reply has arrived.
        retry_at: Time,
    },
    /// The peer's disk lost acknowledged entries. The peer is excluded from replication and from all quorums.
    LostData,
}

/// An unacknowledged request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct InFlight {
    /// The last index of the request.
    pub(super) last: Index,
    /// The total size of its entries, in bytes.
    pub(super) bytes: usize,
    /// When it was sent.
    pub(super) sent_at: Time,
}

/// The timeout for a request with `bytes` of entries, where `retry_after` is the timeout for a small request. Large
/// requests get more time, because resending an entry that is still in transit would occupy the link for twice as long.
fn request_timeout(retry_after: Duration, bytes: usize) -> Duration {
    retry_after + TIMEOUT_STEP * u32::try_from(bytes / TIMEOUT_STEP_BYTES).unwrap_or(u32::MAX)
}

/// The free send capacity of the connection to a peer, as reported by the caller. Entries are sent only if they fit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Capacity {
    /// The space available for entries, in bytes.
    pub bytes: usize,
    /// Whether the connection's queue is empty. If so, one entry may be sent even if it is larger than `bytes`.
    pub is_idle: bool,
}

impl Default for Capacity {
    fn default() -> Self {
        Self { bytes: usize::MAX, is_idle: true }
    }
}

impl Capacity {
    /// The per-request overhead, in bytes.
    const REQUEST_BYTES: usize = 256;

    /// Whether there is room for a request whose first entry has `first_bytes` bytes.
    pub(super) fn fits(self, first_bytes: usize) -> bool {
        self.is_idle || self.bytes >= first_bytes + Self::REQUEST_BYTES
    }

    /// Consumes the capacity for a request with `bytes` of entries.
    pub(super) fn take(&mut self, bytes: usize) {
        *self = Self { bytes: self.bytes.saturating_sub(bytes + Self::REQUEST_BYTES), is_idle: false };
    }
}

/// The leader's view of one peer during its term.
#[derive(Clone, Debug)]
pub(super) struct Progress {
    /// The replication mode. Only the methods in this file change it.
    pub(super) state: ProgressState,
    /// The last index that the peer acknowledged (`matchIndex`). Up to this index, the peer's log is durable and
    /// matches the leader's. Never decreases within a term.
    pub(super) matched: Index,
    /// The next index to send (`nextIndex`). Always greater than `matched`.
    pub(super) next: Index,
    /// The last request sent before the peer became a member. Replies up to there belong to an earlier membership,
    /// whose log the peer may have discarded.
    pub(super) added_at_request: u64,
    /// The last request sent before `matched` last advanced. All later requests were sent with knowledge of `matched`.
    pub(super) matched_at_request: u64,
    /// The last request sent before the leader last started a probe or a snapshot. Replies to this and earlier requests
    /// may describe an outdated log.
    pub(super) reset_at_request: u64,
    /// When the last reply of any kind, or a fragment of a large message, arrived.
    pub(super) heard_at: Time,
    /// When the peer last showed a sign of life other than a reply. Used only for automatic replacement.
    pub(super) seen_at: Time,
    /// The number of message fragments received since the last complete message.
    pub(super) parts: u8,
    /// The last heartbeat round that the peer replied to.
    pub(super) confirmed_round: u64,
    /// When the peer's last promise expires, on the leader's clock.
    pub(super) promised_until: Time,
    /// Whether entries for the peer are being read from the disk.
    pub(super) fetching: bool,
    /// The index and size of an entry that was read from disk but did not fit on the connection. Remembering the size
    /// avoids reading the entry repeatedly.
    pub(super) dropped: Option<(Index, usize)>,
    /// The free send capacity of the connection to the peer.
    pub(super) capacity: Capacity,
    /// The highest commit index that the peer was sent and may use.
    pub(super) commit_sent: Index,
    /// The index that a request on the peer is waiting for. The leader notifies the peer as soon as it is committed.
    pub(super) commit_wanted: Index,
    /// Whether the peer is a witness.
    pub(super) is_witness: bool,
    /// The last log start sent to the witness since it last entered the probe or standby state.
    pub(super) start_sent: Index,
    /// The time since which the peer has been caught up at every heartbeat.
    pub(super) steady_since: Option<Time>,
    /// The report in the peer's last heartbeat reply.
    pub(super) health: Option<HealthReport>,
}

impl Progress {
    /// A new leader assumes that the peer's log matches its own (§5.3), and probes to verify this.
    pub(super) fn new(now: Time, next: Index, is_witness: bool) -> Self {
        Self {
            state: ProgressState::Probe { outstanding: None, retry_at: now },
            matched: 0,
            next,
            added_at_request: 0,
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
            commit_sent: 0,
            commit_wanted: 0,
            is_witness,
            start_sent: 0,
            steady_since: None,
            health: None,
        }
    }

    /// Makes this the progress of a member that was added after `last_request`.
    pub(super) fn after(self, last_request: u64) -> Self {
        Self { added_at_request: last_request, ..self }
    }

    // ---- transitions: `last_request` is the number of the last request that the leader sent to any peer ----

    /// Starts probing for the point where the two logs match, beginning with the entries from `next` on.
    pub(super) fn enter_probe(&mut self, now: Time, next: Index, last_request: u64) {
        self.state = ProgressState::Probe { outstanding: None, retry_at: now };
        self.next = next.max(self.matched + 1);
        self.reset_at_request = last_request;
        self.fetching = false;
        self.start_sent = 0;
    }

    /// Stops sending entries to the witness.
    pub(super) fn enter_standby(&mut self, now: Time, last_request: u64) {
        self.enter_probe(now, self.next, last_request);
        self.state = ProgressState::Standby { outstanding: None, retry_at: now };
    }

    /// Resumes sending entries to the witness.
    pub(super) fn leave_standby(&mut self, now: Time, last_request: u64) {
        self.enter_probe(now, self.next_if_nothing_arrived(), last_request);
    }

    /// The index to resume from if all unacknowledged requests were lost.
    fn next_if_nothing_arrived(&self) -> Index {
        if self.matched > 0 { self.matched + 1 } else { self.next }
    }

    /// Like [`Progress::enter_probe`], but delays the first request until `retry_at`. Used when the entries for the
    /// peer could not be read from disk.
    pub(super) fn probe_later(&mut self, now: Time, retry_at: Time, last_request: u64) {
        self.enter_probe(now, self.next, last_request);
        self.state = ProgressState::Probe { outstanding: Some(last_request), retry_at };
    }

    /// Starts pipelining requests, now that the logs are known to match up to `matched`.
    fn enter_replicate(&mut self) {
        self.state = ProgressState::Replicate { in_flight: VecDeque::new(), in_flight_bytes: 0 };
        self.next = self.matched + 1;
    }

    /// Enters the snapshot state. The leader falls back to probing at `deadline`.
    pub(super) fn enter_snapshot(&mut self, deadline: Time, last_request: u64) {
        self.state = ProgressState::Snapshot { deadline };
        self.reset_at_request = last_request;
    }

    /// Excludes the peer from replication and from all quorums, because it lost acknowledged entries.
    pub(super) fn lose_data(&mut self) {
        self.state = ProgressState::LostData;
        self.fetching = false;
    }

    /// Restarts probing after a reconnect, because requests on the old connection may have been lost.
    pub(super) fn reconnect(&mut self, now: Time, last_request: u64) {
        self.steady_since = None;
        if self.is_on_standby() {
            self.enter_standby(now, last_request);
        } else if self.is_receiving_entries() {
            self.enter_probe(now, self.next_if_nothing_arrived(), last_request);
        }
    }

    /// Restarts probing after a request has timed out.
    pub(super) fn retry(&mut self, now: Time, last_request: u64) {
        let next = match self.state {
            ProgressState::Standby { .. } => return self.enter_standby(now, last_request),
            ProgressState::Probe { .. } | ProgressState::Snapshot { .. } => self.next,
            ProgressState::Replicate { .. } | ProgressState::LostData => self.matched + 1,
        };
        self.enter_probe(now, next, last_request);
    }

    /// Handles the acknowledgment of `request`, which states that the peer's log is durable and matches the leader's up
    /// to `through`. Moves from the probe or snapshot state to the replicate state.
    pub(super) fn acknowledge(&mut self, now: Time, request: u64, through: Index, last_request: u64) {
        if through > self.matched {
            self.matched = through;
            self.matched_at_request = last_request;
        }
        self.next = self.next.max(self.matched + 1);

        match &mut self.state {
            ProgressState::Standby { outstanding, .. } => _ = outstanding.take_if(|number| request >= *number),
            // A reply to an older request must not start replication, because the peer may have restarted since.
            ProgressState::Probe { .. } | ProgressState::Snapshot { .. } if request > self.reset_at_request => {
                self.enter_replicate()
            }
            _ => self.free_window(now, through),
        }
    }

    /// Removes acknowledged requests from the window and restarts the next request's timeout, because sending a full
    /// window over a slow connection may take longer than one timeout.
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

    /// Records that `request` was sent with `bytes` of entries, ending at index `last`. The request is considered lost
    /// if there is no reply within `retry_after`, plus extra time if it is large.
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
            _ => unreachable!("entries were sent to a peer whose replication state does not allow it"),
        }
    }

    /// Whether to send the log start at `index` to the witness now. The reply does not prove that the witness still has
    /// the entries that it acknowledged after `index`, so a log start may end a probe or a snapshot only if it advances
    /// the witness.
    pub(super) fn wants_log_start(&self, index: Index) -> bool {
        index > self.start_sent
            && match self.state {
                ProgressState::Standby { outstanding, .. } => outstanding.is_none(),
                ProgressState::Probe { outstanding, .. } => outstanding.is_none() && index >= self.next,
                ProgressState::Snapshot { .. } => index >= self.next,
                ProgressState::Replicate { .. } => true,
                ProgressState::LostData => false,
            }
    }

    /// Records that `request` was sent with the log start at `index`.
    pub(super) fn sent_log_start(&mut self, now: Time, request: u64, index: Index, retry_after: Duration) {
        self.start_sent = index;
        if let ProgressState::Standby { outstanding, retry_at } | ProgressState::Probe { outstanding, retry_at } =
            &mut self.state
        {
            (*outstanding, *retry_at) = (Some(request), now + retry_after);
        }
    }

    /// Extends the snapshot deadline to `later` after another chunk was sent.
    pub(super) fn extend_snapshot(&mut self, later: Time) {
        if let ProgressState::Snapshot { deadline } = &mut self.state {
            *deadline = later;
        }
    }

    /// Shortens the snapshot deadline to `soon`, because no more chunks will be sent.
    pub(super) fn end_snapshot(&mut self, soon: Time) {
        if let ProgressState::Snapshot { deadline } = &mut self.state {
            *deadline = (*deadline).min(soon);
        }
    }

    // ---- queries ----

    /// The last index for which this peer counts toward a commit.
    pub(super) fn counted(&self) -> Index {
        if self.has_lost_data() { 0 } else { self.matched }
    }

    /// Whether the peer's disk lost entries that the peer had acknowledged.
    pub(super) fn has_lost_data(&self) -> bool {
        self.state == ProgressState::LostData
    }

    /// Whether the peer is receiving entries, as opposed to a snapshot.
    pub(super) fn is_receiving_entries(&self) -> bool {
        matches!(self.state, ProgressState::Probe { .. } | ProgressState::Replicate { .. })
    }

    /// Whether the peer is being sent a snapshot.
    pub(super) fn is_receiving_snapshot(&self) -> bool {
        matches!(self.state, ProgressState::Snapshot { .. })
    }

    /// Whether the peer is a witness that is not receiving entries.
    pub(super) fn is_on_standby(&self) -> bool {
        matches!(self.state, ProgressState::Standby { .. })
    }

    /// Whether the peer is on standby, and has acknowledged the log start at `index`.
    pub(super) fn has_log_start(&self, index: Index) -> bool {
        matches!(self.state, ProgressState::Standby { outstanding: None, .. }) && self.start_sent == index
    }

    /// Whether the leader is still searching for the point where the logs match.
    pub(super) fn is_probing(&self) -> bool {
        matches!(self.state, ProgressState::Probe { .. })
    }

    /// Whether the leader is pipelining requests to the peer.
    pub(super) fn is_replicating(&self) -> bool {
        matches!(self.state, ProgressState::Replicate { .. })
    }

    /// Whether any request is awaiting a reply. Snapshots do not count, because they use dedicated connections.
    pub(super) fn awaits_reply(&self) -> bool {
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

    /// Whether a conflict proves that the peer's disk lost entries. `request` checked for a match at `previous`, and
    /// the peer's log ends at `last`. Only a request sent after the acknowledgment arrived can prove this.
    pub(super) fn denies_acknowledgement(&self, request: u64, previous: Index, last: Index) -> bool {
        let is_later = self.matched > 0 && request > self.matched_at_request;
        is_later && (previous <= self.matched || last < self.matched)
    }

    /// Whether a conflict at `previous` is the reply to a current request rather than a stale one.
    pub(super) fn expects_conflict(&self, request: u64, previous: Index) -> bool {
        match self.state {
            // A probe is repeated after each timeout. If a round trip takes longer than that, only replies to its
            // earlier copies ever arrive.
            ProgressState::Probe { outstanding, .. } => {
                outstanding == Some(request) || (previous > self.matched && previous == self.next - 1)
            }
            ProgressState::Replicate { .. } => request > self.reset_at_request && previous > self.matched,
            ProgressState::Snapshot { .. } | ProgressState::Standby { .. } | ProgressState::LostData => false,
        }
    }

    /// The commit index that is safe to send to the peer in a heartbeat.
    ///
    /// It is capped at `matched`, because the peer's later entries may differ from the leader's. It is 0 while the peer
    /// is being probed, because the peer may have restarted from an older copy of its disk.
    pub(super) fn safe_commit(&self, commit: Index) -> Index {
        if matches!(self.state, ProgressState::Replicate { .. }) { commit.min(self.matched) } else { 0 }
    }

    /// Returns the commit index for a heartbeat to the peer, and records it as sent.
    pub(super) fn commit_for_heartbeat(&mut self, commit: Index) -> Index {
        let commit = self.safe_commit(commit);
        self.commit_sent = self.commit_sent.max(commit);
        commit
    }

    /// When to call [`Progress::retry`] if the peer has not replied by then.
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

    /// A peer that acknowledged entries 1 to 5 in reply to request 1.
    fn replicated() -> Progress {
        let mut peer = Progress::new(Time(0), 6, false);
        peer.sent(Time(0), 1, 5, 0, TIMEOUT);
        peer.acknowledge(Time(0), 1, 5, 1);
        assert!(matches!(peer.state, ProgressState::Replicate { .. }));
        peer
    }

    #[test]
    fn a_probe_waits_for_a_reply_or_a_timeout() {
        let mut peer = Progress::new(Time(0), 6, false);
        assert!(peer.is_probing() && peer.has_window(WINDOW_BYTES));
        peer.sent(Time(7), 1, 9, 500, TIMEOUT);
        assert!(!peer.has_window(WINDOW_BYTES));
        assert_eq!((peer.next, peer.deadline(TIMEOUT)), (6, Time(107)));
        peer.retry(Time(107), 1);
        assert!(peer.is_probing() && peer.has_window(WINDOW_BYTES));
        assert_eq!(peer.next, 6, "the retry probes the same index");
    }

    #[test]
    fn a_probe_never_goes_below_the_match_index() {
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
    fn a_reply_to_an_older_request_does_not_start_replication() {
        let mut peer = replicated();
        peer.reconnect(Time(0), 4);
        peer.acknowledge(Time(0), 4, 8, 4);
        assert!(peer.is_probing());
        assert_eq!((peer.matched, peer.next), (8, 9), "the acknowledged entries still count");
        peer.acknowledge(Time(0), 5, 8, 5);
        assert!(!peer.is_probing());
    }

    #[test]
    fn requests_fill_the_window_and_acknowledgments_free_it() {
        let mut peer = replicated();
        peer.sent(Time(0), 2, 7, 600, TIMEOUT);
        assert!(peer.has_window(WINDOW_BYTES));
        peer.sent(Time(10), 3, 9, 600, TIMEOUT);
        assert!(!peer.has_window(WINDOW_BYTES));
        assert_eq!((peer.next, peer.deadline(TIMEOUT)), (10, Time(100)));
        peer.acknowledge(Time(50), 2, 7, 3);
        assert!(peer.has_window(WINDOW_BYTES));
        assert_eq!(peer.deadline(TIMEOUT), Time(150), "the next request gets its full timeout");
    }

    #[test]
    fn a_large_request_has_a_longer_timeout() {
        let mut peer = replicated();
        peer.sent(Time(0), 2, 6, 8 << 20, TIMEOUT);
        assert_eq!(peer.deadline(TIMEOUT), Time(0) + TIMEOUT + Duration::from_millis(6_400));
        peer.enter_probe(Time(0), 6, 2);
        peer.sent(Time(0), 3, 6, 8 << 20, TIMEOUT);
        assert_eq!(peer.deadline(TIMEOUT), Time(0) + TIMEOUT + Duration::from_millis(6_400));
    }

    #[test]
    fn a_replication_timeout_probes_from_the_match_index() {
        let mut peer = replicated();
        peer.sent(Time(0), 2, 9, 600, TIMEOUT);
        peer.retry(Time(100), 2);
        assert!(peer.is_probing());
        assert_eq!(peer.next, 6);
    }

    #[test]
    fn a_reconnect_falls_back_to_probing() {
        let mut peer = replicated();
        peer.sent(Time(0), 2, 9, 600, TIMEOUT);
        peer.reconnect(Time(1), 2);
        assert!(peer.is_probing());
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
    fn a_snapshot_ends_when_acknowledged_or_at_its_deadline() {
        let mut peer = Progress::new(Time(0), 6, false);
        peer.enter_snapshot(Time(500), 3);
        assert!(!peer.has_window(WINDOW_BYTES) && !peer.is_receiving_entries());

        peer.extend_snapshot(Time(900));
        assert_eq!(peer.deadline(TIMEOUT), Time(900));
        peer.end_snapshot(Time(600));
        peer.end_snapshot(Time(700));
        assert_eq!(peer.deadline(TIMEOUT), Time(600), "ending a snapshot never extends the deadline");

        let mut late = peer.clone();
        late.retry(Time(600), 4);
        assert!(late.is_probing());

        peer.acknowledge(Time(550), 4, 20, 4);
        assert_eq!((peer.is_probing(), peer.is_receiving_entries(), peer.next), (false, true, 21));
    }

    #[test]
    fn a_failed_fetch_is_retried_later() {
        let mut peer = replicated();
        peer.fetching = true;
        peer.probe_later(Time(0), Time(100), 2);
        assert!(!peer.fetching && !peer.has_window(WINDOW_BYTES));
        assert_eq!((peer.next, peer.deadline(TIMEOUT)), (6, Time(100)));
    }

    #[test]
    fn a_peer_that_lost_data_is_excluded_from_replication_and_quorums() {
        let mut peer = replicated();
        assert!(!peer.denies_acknowledgement(1, 5, 3), "request 1 was sent before the acknowledgment");
        assert!(!peer.denies_acknowledgement(2, 6, 5), "the peer has every entry that it acknowledged");
        assert!(peer.denies_acknowledgement(2, 5, 9) && peer.denies_acknowledgement(2, 6, 4));
        peer.lose_data();
        assert!(!peer.has_window(WINDOW_BYTES));
        assert_eq!((peer.counted(), peer.safe_commit(5), peer.deadline(TIMEOUT)), (0, 0, Time::NEVER));
    }

    #[test]
    fn stale_conflicts_are_ignored() {
        let mut peer = Progress::new(Time(0), 6, false);
        peer.sent(Time(0), 3, 5, 0, TIMEOUT);
        assert!(peer.expects_conflict(3, 5) && !peer.expects_conflict(2, 6));
        let mut peer = replicated();
        assert!(peer.expects_conflict(2, 6) && !peer.expects_conflict(2, 5));
        peer.enter_probe(Time(0), 6, 2);
        assert!(!peer.expects_conflict(2, 6));
    }

    #[test]
    fn a_conflict_counts_even_if_its_probe_has_been_repeated() {
        let mut peer = Progress::new(Time(0), 6, false);
        peer.sent(Time(0), 1, 5, 0, TIMEOUT);
        peer.retry(Time(0) + TIMEOUT, 1);
        peer.sent(Time(0) + TIMEOUT, 2, 5, 0, TIMEOUT);
        assert!(peer.expects_conflict(1, 5));

        peer.enter_probe(Time(0) + TIMEOUT, 3, 2);
        assert!(!peer.expects_conflict(2, 5), "the reply to the second copy is stale");
    }

    #[test]
    fn a_heartbeat_commits_only_what_is_known_to_match() {
        let mut peer = replicated();
        assert_eq!((peer.safe_commit(4), peer.safe_commit(9)), (4, 5));
        peer.reconnect(Time(0), 1);
        assert_eq!(peer.safe_commit(4), 0, "the peer may have restarted with an older disk");
    }
}
