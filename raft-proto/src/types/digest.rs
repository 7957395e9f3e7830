//! State digests, which are compared to detect a replica with incorrect state (like etcd's corruption check and
//! CockroachDB's consistency check).
//!
//! A *digest request* is a log entry, so every replica computes its digest at the same index. The leader collects the
//! digests and appends them to the log as a *check result*. Every replica compares its own digest with that entry, even
//! if it was down at the time or is replaying its log. docs/internals/consistency-checks.md describes the design.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Index, Revision, ServerId};

/// A digest of the application's state, computed by the application. Equal states must have equal digests. Shorter
/// digests are padded with zeros.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct HostDigest(pub [u8; Self::BYTES]);

impl HostDigest {
    /// The digest length in bytes, which is enough for SHA-256.
    pub const BYTES: usize = 32;

    /// Creates a digest from `bytes`. Returns `None` if the input is longer than [`HostDigest::BYTES`].
    pub fn new(bytes: &[u8]) -> Option<Self> {
        let mut digest = [0; Self::BYTES];
        digest.get_mut(..bytes.len())?.copy_from_slice(bytes);
        Some(Self(digest))
    }
}

impl From<u64> for HostDigest {
    fn from(digest: u64) -> Self {
        let mut bytes = [0; Self::BYTES];
        bytes[..8].copy_from_slice(&digest.to_be_bytes());
        Self(bytes)
    }
}

/// A digest of a replica's entire state, covering both the application's state and the group's sessions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StateDigest {
    /// The digest of the application's state.
    pub host: HostDigest,
    /// A checksum of the group's sessions. Cached replies are excluded, because a healthy server may lack some of them.
    pub sessions: u32,
}

/// A replica's response to a digest request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum DigestAnswer {
    /// The digest of the replica's state at the requested entry.
    Given(StateDigest),
    /// The replica has no digest, because its state machine does not provide digests or it received a state that was
    /// already past the entry.
    Unable,
    /// The replica did not respond in time.
    Missing,
}

impl DigestAnswer {
    /// Returns the digest, if the replica provided one.
    pub fn given(&self) -> Option<StateDigest> {
        match *self {
            Self::Given(digest) => Some(digest),
            Self::Unable | Self::Missing => None,
        }
    }
}

/// The digests of a group's replicas at one log index. This is the payload of a
/// [`super::EntryKind::CheckResult`] entry.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ConsistencyCheck {
    /// The index of the digest request. Each digest covers the state after this entry and before the next.
    pub index: Index,
    /// The digest reported by a majority of the voters, if any. During the joint phase of a membership change, both
    /// majorities must agree. If an operator has `chosen` a replica, this is that replica's digest instead.
    pub majority: Option<StateDigest>,
    /// Each member's response, in ID order.
    pub replicas: Vec<(ServerId, DigestAnswer)>,
    /// The replica whose state an operator chose to keep. The replicas that differ from it resynchronize.
    pub chosen: Option<ServerId>,
}

/// The result of a [`ConsistencyCheck`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum CheckResult {
    /// A majority agrees, and no digest differs.
    Agreed,
    /// A majority agrees, but other replicas differ. The group stops on those servers.
    Diverged,
    /// Replicas differ, and no majority agrees. It is unknown which state is right, so no replica stops.
    Split,
    /// No digests differ, but fewer than a majority of the voters provided one, so the state is unconfirmed.
    Undecided,
}

impl ConsistencyCheck {
    /// Returns the overall result of the check.
    pub fn result(&self) -> CheckResult {
        let mut given = self.digests();
        let reference = self.majority.or_else(|| given.next());
        let is_equal = given.all(|digest| Some(digest) == reference);
        match (self.majority, is_equal) {
            (Some(_), true) => CheckResult::Agreed,
            (Some(_), false) => CheckResult::Diverged,
            (None, false) => CheckResult::Split,
            (None, true) => CheckResult::Undecided,
        }
    }

    /// Whether replicas differ.
    pub fn has_mismatch(&self) -> bool {
        matches!(self.result(), CheckResult::Diverged | CheckResult::Split)
    }

    /// Returns the response from server `id`, or `None` if it was not a member.
    pub fn answer_of(&self, id: ServerId) -> Option<DigestAnswer> {
        self.replicas.iter().find(|(server, _)| *server == id).map(|(_, answer)| *answer)
    }

    /// The digests that the replicas provided, in ID order.
    pub fn digests(&self) -> impl Iterator<Item = StateDigest> + '_ {
        self.replicas.iter().filter_map(|(_, answer)| answer.given())
    }

    /// Whether this server's digest differs from the majority's.
    pub fn differs_from_majority(&self, id: ServerId) -> bool {
        let given = self.answer_of(id).and_then(|answer| answer.given());
        self.majority.is_some() && given.is_some() && given != self.majority
    }
}

/// Details about a replica whose state differs from the majority's, or from the state that it had before a restart.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Divergence {
    /// The consistency check that detected the divergence.
    pub check: ConsistencyCheck,
    /// The digest of the replica's own state. `None` if the server has restarted with application-managed state that is
    /// past the digest request.
    pub own: Option<StateDigest>,
    /// The first revision that may have caused the difference. A majority confirmed the state before it.
    pub first_revision: Revision,
    /// The last revision that may have caused the difference.
    pub last_revision: Revision,
}

/// What a server does when a consistency check finds that its replica has diverged.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum OnDivergence {
    /// Stop the group on this server.
    #[default]
    Stop,
    /// Replace the state with a snapshot from the leader. Stop if the replica diverges a second time.
    Resync,
}

/// Whether a group is checked automatically. The leader decides, so its status is the one that counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum AutomaticChecks {
    /// Commands are checked shortly after they are applied.
    On,
    /// The group is unchecked, because the settings disable automatic checks.
    Off,
    /// The group is unchecked, because its state machine does not provide a digest.
    NoDigest,
    /// The group is unchecked, because its digest would delay commands for too long.
    SlowDigest,
}

impl fmt::Display for HostDigest {
    /// Hexadecimal digits, without the padding.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let length = self.0.iter().rposition(|byte| *byte != 0).map_or(1, |last| last + 1).next_multiple_of(4);
        self.0[..length].iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for HostDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HostDigest({self})")
    }
}

impl fmt::Display for StateDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{:08x}", self.host, self.sessions)
    }
}

impl fmt::Display for ConsistencyCheck {
    /// Describes which servers have which digest, for operators.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut different: Vec<StateDigest> = Vec::new();
        different.extend(self.majority);
        for digest in self.digests() {
            if !different.contains(&digest) {
                different.push(digest);
            }
        }

        write!(f, "at entry {}", self.index)?;
        for digest in different {
            let mark = match self.chosen {
                _ if Some(digest) != self.majority => "",
                Some(_) => " (chosen by an operator)",
                None => " (the majority)",
            };
            write!(f, ", {} reported {digest}{mark}", self.named(DigestAnswer::Given(digest)))?;
        }

        for (answer, what) in
            [(DigestAnswer::Unable, "had no digest"), (DigestAnswer::Missing, "did not answer in time")]
        {
            if self.replicas.iter().any(|(_, other)| *other == answer) {
                write!(f, ", {} {what}", self.named(answer))?;
            }
        }
        Ok(())
    }
}

impl ConsistencyCheck {
    /// Lists the servers that gave this response.
    fn named(&self, answer: DigestAnswer) -> String {
        let ids = self.replicas.iter().filter(|(_, other)| *other == answer).map(|(id, _)| id.to_string());
        match &ids.collect::<Vec<_>>()[..] {
            [only] => format!("server {only}"),
            ids => format!("servers {}", ids.join(", ")),
        }
    }
}

impl Divergence {
    /// Describes the difference, without a remedy.
    #[doc(hidden)]
    pub fn summary(&self) -> String {
        let Self { check, first_revision, last_revision, .. } = self;
        let reference = match (check.chosen, check.majority) {
            (Some(chosen), _) => format!("that of server {chosen}, which an operator chose to keep"),
            (None, Some(_)) if check.replicas.len() > 1 => "the majority's".into(),
            (None, _) => "the state that this server had before it restarted".into(),
        };
        format!("after revisions {first_revision} to {last_revision}, the state differs from {reference}")
    }
}

impl fmt::Display for Divergence {
    /// Puts the revisions and the cause first, because a status report may truncate the rest.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}. A command was probably changed without a new version, or is not deterministic, or \
             `evaluate` changed the state. Restart this server with the code that originally ran these commands",
            self.summary()
        )?;
        if self.own.is_none() {
            write!(f, " and without the state that the application keeps on disk")?;
        }
        if self.check.replicas.len() > 1 {
            write!(f, ", or with the setting on_divergence=resync to replace its state with the leader's")?;
        }

        write!(
            f,
            ". If you are rolling back, see docs/operating/upgrades.md first. If no server can reproduce the state, \
             see docs/operating/monitoring.md. Digests: "
        )?;
        if let Some(own) = self.own {
            write!(f, "this server computed {own}; ")?;
        }
        write!(f, "{}", self.check)
    }
}

#[cfg(test)]
mod tests {
    use super::DigestAnswer::{Given, Missing, Unable};
    use super::*;

    fn digest(number: u64) -> StateDigest {
        StateDigest { host: number.into(), sessions: 7 }
    }

    fn check(majority: Option<u64>, answers: &[DigestAnswer]) -> ConsistencyCheck {
        let replicas = (1..).map(ServerId).zip(answers.iter().copied()).collect();
        ConsistencyCheck { index: 9, majority: majority.map(digest), replicas, chosen: None }
    }

    #[test]
    fn a_consistency_check_has_one_of_four_results() {
        let [a, b] = [1, 2].map(|number| Given(digest(number)));
        assert_eq!(check(Some(1), &[a, a, Missing]).result(), CheckResult::Agreed);
        assert_eq!(check(Some(1), &[a, a, b]).result(), CheckResult::Diverged);
        assert_eq!(check(Some(2), &[a, b, b]).result(), CheckResult::Diverged);
        assert_eq!(check(None, &[a, b, Unable]).result(), CheckResult::Split);
        assert_eq!(check(None, &[a, Missing, Unable]).result(), CheckResult::Undecided);
        assert_eq!(check(None, &[Unable, Missing]).result(), CheckResult::Undecided);
    }

    #[test]
    fn only_replicas_differing_from_a_majority_have_diverged() {
        let [a, b] = [1, 2].map(|number| Given(digest(number)));
        let diverged = |check: ConsistencyCheck| {
            (1..=4).filter(|&id| check.differs_from_majority(ServerId(id))).collect::<Vec<_>>()
        };
        assert_eq!(diverged(check(Some(1), &[a, b, a, Unable])), [2]);
        assert_eq!(diverged(check(None, &[a, b])), Vec::<u64>::new());
        let other_sessions = Given(StateDigest { sessions: 8, ..digest(1) });
        assert_eq!(diverged(check(Some(1), &[a, a, other_sessions])), [3], "sessions are part of the state");
    }

    #[test]
    fn a_consistency_check_is_displayed_as_a_sentence() {
        let [a, b] = [0x0a0b_0c0d_0e0f_1011, 2].map(|number| Given(digest(number)));
        let check = check(Some(0x0a0b_0c0d_0e0f_1011), &[a, a, b, Unable, Missing]);
        assert_eq!(
            check.to_string(),
            "at entry 9, servers 1, 2 reported 0a0b0c0d0e0f1011/00000007 (the majority), server 3 reported \
             0000000000000002/00000007, server 4 had no digest, server 5 did not answer in time"
        );
    }

    #[test]
    fn short_digest_is_padded_and_long_digest_is_rejected() {
        assert_eq!(HostDigest::new(b"abc").map(|digest| digest.to_string()), Some("61626300".into()));
        assert_eq!(HostDigest::new(&[1; 33]), None);
        assert_eq!(HostDigest::from(0x0102).0[..8], [0, 0, 0, 0, 0, 0, 1, 2]);
    }
}
