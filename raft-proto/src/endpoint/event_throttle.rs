//! Rate limiting for events that report a problem with a peer.
//!
//! A peer can trigger such events as often as it likes and can influence their text, so the limit ignores the text.
//! Instead, each combination of peer and topic has a pause, which doubles as long as the problem recurs. Events during
//! a pause are suppressed and counted, and the next event reports the count. Unknown peers share one pause, so they
//! cannot suppress events about servers that are known to a group or to the application.
//!
//! The real server has one limiter here and another for its sockets. Neither applies to changes in a group or to this
//! server's own disk and credentials, which are always reported.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use crate::types::{GroupId, ServerId, Time};

/// The pause after the first event.
const MIN_PAUSE_LENGTH: Duration = Duration::from_secs(1);
/// The maximum pause. After this long without an event, the pause is reset to the minimum.
const MAX_PAUSE_LENGTH: Duration = Duration::from_secs(600);
/// Maximum number of tracked pauses. At the limit, additional peers are treated as unknown peers.
const MAX_PAUSES: usize = 1 << 10;

/// Which peer an event is about.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum About {
    /// A server that is listed in a group, or that responded at an address supplied by the application.
    Server(ServerId),
    /// A server whose ID is not known yet, at an address supplied by a group or the application.
    Address(String),
    /// Any other peer.
    UnknownPeer,
}

/// What an event is about.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Topic {
    /// One side rejected the connection.
    Refusal,
    /// The peer sent something that a correct server would never send.
    Violation,
    /// The peer has a different group with the same ID.
    OtherGroup(GroupId),
    /// The peer reported a term far beyond those in use.
    FarTerm(GroupId),
    /// The peer's disk lost entries.
    LostData(GroupId),
    /// The peer offered data in a format or version that this server does not support.
    Outdated(GroupId),
    /// One side did not accept a snapshot.
    Snapshot(GroupId),
    /// The state machine failed to compute a digest.
    Digest(GroupId),
    /// The state machine failed to evaluate a command.
    Evaluation(GroupId),
    /// The connection should be encrypted but is not.
    Plaintext,
    /// The peer's address is malformed, or its host name cannot be resolved.
    Lookup,
    /// A voter is missing from the `initial_members` setting.
    InitialMembers,
    /// The process does not have enough file descriptors for a connection.
    Descriptors,
    /// This server is much slower than a peer.
    Slow,
    /// A client was evicted at the connection limit.
    ClientEvicted,
    /// A client was rejected at the connection limit.
    ClientRejected,
    /// A call was rejected in order to free client memory.
    ClientMemory,
    /// A group evicted a session.
    SessionLimit,
}

impl Topic {
    /// The group that the topic concerns, or `None` if it concerns the peer as a whole.
    pub(super) fn group(self) -> Option<GroupId> {
        match self {
            Self::OtherGroup(group)
            | Self::FarTerm(group)
            | Self::LostData(group)
            | Self::Outdated(group)
            | Self::Snapshot(group)
            | Self::Digest(group)
            | Self::Evaluation(group) => Some(group),
            Self::Refusal
            | Self::Violation
            | Self::Plaintext
            | Self::Lookup
            | Self::InitialMembers
            | Self::Descriptors
            | Self::Slow
            | Self::ClientEvicted
            | Self::ClientRejected
            | Self::ClientMemory
            | Self::SessionLimit => None,
        }
    }
}

/// Rate limiter that decides which events about peers reach the application.
#[derive(Debug, Default)]
pub struct EventLimit {
    pauses: BTreeMap<(About, Topic), Pause>,
}

#[derive(Debug, Default)]
struct Pause {
    length: Duration,
    until: Time,
    /// When an event last occurred, whether or not it was suppressed.
    last_event_at: Time,
    suppressed: u64,
}

impl Pause {
    /// Whether the last event was long enough ago for this pause to be forgotten.
    fn is_over(&self, now: Time) -> bool {
        now >= self.last_event_at + MAX_PAUSE_LENGTH
    }
}

impl EventLimit {
    /// Returns the text to report to the application, or `None` if the event is suppressed.
    pub fn throttle(&mut self, now: Time, about: About, topic: Topic, text: impl Display) -> Option<String> {
        let mut key = (about, topic);
        if self.pauses.len() >= MAX_PAUSES && !self.pauses.contains_key(&key) {
            self.pauses.retain(|_, pause| !pause.is_over(now));
            if self.pauses.len() >= MAX_PAUSES {
                key.0 = About::UnknownPeer;
            }
        }

        let pause = self.pauses.entry(key).or_default();
        if pause.is_over(now) {
            pause.length = Duration::ZERO;
        }
        pause.last_event_at = now;
        if now < pause.until {
            pause.suppressed += 1;
            return None;
        }

        pause.length = (2 * pause.length).clamp(MIN_PAUSE_LENGTH, MAX_PAUSE_LENGTH);
        pause.until = now + pause.length;
        Some(match std::mem::take(&mut pause.suppressed) {
            0 => text.to_string(),
            count => format!("{text} (similar events suppressed: {count})"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Triggers an event at each of `seconds`, and returns the seconds at which it was reported.
    fn reported(limit: &mut EventLimit, about: &About, seconds: impl Iterator<Item = u64>) -> Vec<u64> {
        let mut is_reported = |&second: &u64| {
            let now = Time(0) + Duration::from_secs(second);
            limit.throttle(now, about.clone(), Topic::Violation, format_args!("cause {second}")).is_some()
        };
        seconds.filter(|second| is_reported(second)).collect()
    }

    #[test]
    fn event_repeated_for_an_hour_is_reported_a_few_times() {
        let mut limit = EventLimit::default();
        let reported = reported(&mut limit, &About::Server(ServerId(1)), 0..3_600);
        assert_eq!(reported, [0, 1, 3, 7, 15, 31, 63, 127, 255, 511, 1_023, 1_623, 2_223, 2_823, 3_423]);
    }

    #[test]
    fn pause_resets_after_a_long_quiet_period() {
        let mut limit = EventLimit::default();
        let about = About::Server(ServerId(1));
        reported(&mut limit, &about, 0..1_000);
        assert_eq!(reported(&mut limit, &about, 1_598..1_600), [1_598], "it was quiet for less than ten minutes");
        assert_eq!(reported(&mut limit, &about, 2_199..2_203), [2_199, 2_200, 2_202]);
    }

    #[test]
    fn next_event_reports_the_suppressed_count() {
        let mut limit = EventLimit::default();
        let mut throttle = |seconds| {
            let now = Time(0) + Duration::from_secs(seconds);
            limit.throttle(now, About::UnknownPeer, Topic::Refusal, "refused")
        };
        assert_eq!([throttle(0), throttle(0), throttle(0)], [Some("refused".into()), None, None]);
        assert_eq!(throttle(1), Some("refused (similar events suppressed: 2)".into()));
        assert_eq!(throttle(3), Some("refused".into()));
    }

    #[test]
    fn memory_is_bounded_with_many_peers() {
        let mut limit = EventLimit::default();
        let known = About::Server(ServerId(1));
        assert_eq!(reported(&mut limit, &known, 0..1), [0]);

        for id in 2..10_000 {
            reported(&mut limit, &About::Server(ServerId(id)), 0..1);
        }
        assert!(limit.pauses.len() <= MAX_PAUSES + 1, "{}", limit.pauses.len());
        assert_eq!(reported(&mut limit, &known, 1..3), [1], "new peers must not evict a known peer");

        reported(&mut limit, &About::Server(ServerId(10_000)), 700..701);
        assert!(limit.pauses.len() <= 2, "peers that have been quiet for a long time must be forgotten");
    }
}
