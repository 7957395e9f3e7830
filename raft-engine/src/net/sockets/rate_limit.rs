//! Bytes that can wait: those of servers that no group names, and what peers still send on closed connections. All of them
//! together are read at a fixed pace, so that they take no time from members.

use std::time::Duration;

use raft_proto::types::Time;

/// How many such bytes are read in a second. They may be a hundred thousand questions, each with an answer.
const BYTES_A_SECOND: u64 = 4 << 20;
/// How many of them are read at once. Members wait while the loop answers these: a few hundred questions.
const BYTES_AT_ONCE: usize = 16 << 10;
/// The bytes of a closed connection are only dropped, which costs less: this many count as one byte.
const DROPPED_FOR_ONE: usize = 4;
/// After a pause, so much is read at once. So an iteration can hear many peers that say little.
const CREDIT: Duration = Duration::from_millis(4);

/// Decides when bytes that can wait are read.
#[derive(Default)]
pub(super) struct RateLimit {
    /// What was read so far is worth the time until then.
    paid_until: Time,
    /// The places of the connections that wait. The first one is next.
    waiting: Vec<usize>,
}

impl RateLimit {
    /// Whether such bytes may be read now. If not, the connection at this place waits.
    pub(super) fn admits(&mut self, now: Time, place: usize) -> bool {
        let is_time = self.paid_until <= now + CREDIT;
        if !is_time {
            self.waiting.push(place);
        }
        is_time
    }

    /// The most bytes for one read of a connection that was admitted.
    pub(super) fn most_bytes(is_closed: bool) -> usize {
        if is_closed { BYTES_AT_ONCE * DROPPED_FOR_ONE } else { BYTES_AT_ONCE }
    }

    /// This many bytes were read.
    pub(super) fn spend(&mut self, now: Time, bytes: usize) {
        let worth = Duration::from_nanos(bytes as u64 * 1_000_000_000 / BYTES_A_SECOND);
        self.paid_until = self.paid_until.max(now) + worth;
    }

    /// This many bytes were read and dropped.
    pub(super) fn spend_dropped(&mut self, now: Time, bytes: usize) {
        self.spend(now, bytes.div_ceil(DROPPED_FOR_ONE));
    }

    /// When connections that wait can be read; [`Time::NEVER`] if none waits.
    pub(super) fn deadline(&self) -> Time {
        if self.waiting.is_empty() {
            Time::NEVER
        } else {
            Time(self.paid_until.0.saturating_sub(CREDIT.as_nanos() as u64))
        }
    }

    /// Puts the connections that have waited long enough in front of those in `to_read`.
    pub(super) fn release(&mut self, now: Time, to_read: &mut Vec<usize>) {
        if self.deadline() <= now {
            self.waiting.append(to_read);
            std::mem::swap(&mut self.waiting, to_read);
        }
    }

    /// The connection at this place has ended.
    pub(super) fn forget(&mut self, place: usize) {
        self.waiting.retain(|waiting| *waiting != place);
    }
}
