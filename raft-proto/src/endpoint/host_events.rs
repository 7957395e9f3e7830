//! How often the host hears that something is wrong with a peer.
//!
//! A peer can give cause as often as it likes, and choose the words. So the limit does not look at the text: each topic has
//! one pause for each peer, which doubles while there is new cause. Causes within the pause are only counted. The event after
//! it names their number. Unknown peers have one pause together, and take nothing from servers that a group or the host names.
//!
//! The real server has one limit here and one for its sockets. Neither is asked about news of a group, or about this
//! server's own disk and credentials: the host always hears of those.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use crate::types::{GroupId, ServerId, Time};

/// The pause after the first event.
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);
/// The longest pause. After so long without any cause, pauses begin anew with the shortest one.
const LONGEST_PAUSE: Duration = Duration::from_secs(600);
/// The most pauses. Beyond that, further peers count as unknown peers.
const MAX_PAUSES: usize = 1 << 10;

/// Which peer an event is about.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum About {
    /// A server that a group names, or that answered at an address of the host.
    Server(ServerId),
    /// The server at an address that a group or the host names. Its id is not known yet.
    Address(String),
    /// Any other program.
    UnknownPeer,
}

/// What an event is about.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Topic {
    /// One side refused the connection.
    Refusal,
    /// The peer sent what no correct server sends.
    Violation,
    /// The peer's group is another one than this server's, although both have the same id.
    OtherGroup(GroupId),
    /// The peer names a term far beyond those in use.
    FarTerm(GroupId),
    /// The peer's disk lost entries.
    LostData(GroupId),
    /// It offers what the program of this server does not know.
    Outdated(GroupId),
    /// One side did not take a snapshot.
    Snapshot(GroupId),
    /// The state machine gave no digest.
    Digest(GroupId),
    /// The connection is not encrypted, and should be.
    Plaintext,
    /// The setting `initial_members` lacks a voter.
    InitialMembers,
    /// The process lacks file descriptors for a connection.
    Descriptors,
}

impl Topic {
    /// The group that it is about; `None` if it is about the peer.
    pub(super) fn group(self) -> Option<GroupId> {
        match self {
            Self::OtherGroup(group)
            | Self::FarTerm(group)
            | Self::LostData(group)
            | Self::Outdated(group)
            | Self::Snapshot(group)
            | Self::Digest(group) => Some(group),
            Self::Refusal | Self::Violation | Self::Plaintext | Self::InitialMembers | Self::Descriptors => None,
        }
    }
}

/// Decides which events about peers the host gets.
#[derive(Debug, Default)]
pub struct EventLimit {
    pauses: BTreeMap<(About, Topic), Pause>,
}

#[derive(Debug, Default)]
struct Pause {
    length: Duration,
    until: Time,
    /// When there was cause for an event last.
    last_cause: Time,
    left_out: u64,
}

impl Pause {
    /// There was no cause for so long that nothing is left to remember.
    fn is_over(&self, now: Time) -> bool {
        now >= self.last_cause + LONGEST_PAUSE
    }
}

impl EventLimit {
    /// The text for the host; `None` if it falls into a pause.
    pub fn tell(&mut self, now: Time, about: About, topic: Topic, text: impl Display) -> Option<String> {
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
        pause.last_cause = now;
        if now < pause.until {
            pause.left_out += 1;
            return None;
        }
        pause.length = (2 * pause.length).clamp(SHORTEST_PAUSE, LONGEST_PAUSE);
        pause.until = now + pause.length;
        Some(match std::mem::take(&mut pause.left_out) {
            0 => text.to_string(),
            count => format!("{text} ({count} similar events were left out before)"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which the host hears of something that happens at each of these.
    fn told(limit: &mut EventLimit, about: &About, seconds: impl Iterator<Item = u64>) -> Vec<u64> {
        let mut is_told = |&second: &u64| {
            let now = Time(0) + Duration::from_secs(second);
            limit.tell(now, about.clone(), Topic::Violation, format_args!("cause {second}")).is_some()
        };
        seconds.filter(|second| is_told(second)).collect()
    }

    #[test]
    fn what_repeats_for_an_hour_is_told_a_few_times() {
        let mut limit = EventLimit::default();
        let told = told(&mut limit, &About::Server(ServerId(1)), 0..3_600);
        assert_eq!(told, [0, 1, 3, 7, 15, 31, 63, 127, 255, 511, 1_023, 1_623, 2_223, 2_823, 3_423]);
    }

    #[test]
    fn pauses_begin_anew_after_a_long_quiet_time() {
        let mut limit = EventLimit::default();
        let about = About::Server(ServerId(1));
        told(&mut limit, &about, 0..1_000);
        assert_eq!(told(&mut limit, &about, 1_598..1_600), [1_598], "it was quiet for less than ten minutes");
        assert_eq!(told(&mut limit, &about, 2_199..2_203), [2_199, 2_200, 2_202]);
    }

    #[test]
    fn the_next_event_counts_those_left_out() {
        let mut limit = EventLimit::default();
        let mut tell = |seconds| {
            let now = Time(0) + Duration::from_secs(seconds);
            limit.tell(now, About::UnknownPeer, Topic::Refusal, "refused")
        };
        assert_eq!([tell(0), tell(0), tell(0)], [Some("refused".into()), None, None]);
        assert_eq!(tell(1), Some("refused (2 similar events were left out before)".into()));
        assert_eq!(tell(3), Some("refused".into()));
    }

    #[test]
    fn peers_without_end_take_little_memory() {
        let mut limit = EventLimit::default();
        let known = About::Server(ServerId(1));
        assert_eq!(told(&mut limit, &known, 0..1), [0]);
        for id in 2..10_000 {
            told(&mut limit, &About::Server(ServerId(id)), 0..1);
        }
        assert!(limit.pauses.len() <= MAX_PAUSES + 1, "{}", limit.pauses.len());
        assert_eq!(told(&mut limit, &known, 1..3), [1], "they take no place of a known one");
        told(&mut limit, &About::Server(ServerId(10_000)), 700..701);
        assert!(limit.pauses.len() <= 2, "what is long quiet is forgotten");
    }
}
