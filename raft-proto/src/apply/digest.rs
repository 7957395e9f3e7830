//! The two kinds of digests, and the entries that request them.
//!
//! Digests are recorded in the log, so a state machine cannot make its digest cheaper by changing it. It can add a
//! *running* digest instead. The request for one is a check result without contents. A release that knows only full
//! digests passes that entry, and has no digest to compare with the result that follows.

use std::time::Duration;

use super::consistency_check;
use crate::codec;
use crate::types::{ConsistencyCheck, Entry, EntryKind};

/// Which of a state machine's digests is computed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DigestKind {
    /// The digest that applications provide.
    #[default]
    Full,
    /// A second digest that is kept up to date as the state changes. Default checks prefer it.
    Running,
}

/// How long a state machine took for the kind of digest that default checks use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DigestTiming {
    /// The kind of digest.
    pub kind: DigestKind,
    /// The time for which commands had to wait.
    pub took: Duration,
}

impl DigestKind {
    /// Returns the kind of digest that an entry requests, if any.
    pub fn requested_by(entry: &Entry) -> Option<Self> {
        if entry.kind == EntryKind::DigestRequest {
            return Some(Self::Full);
        }
        consistency_check(entry).filter(|check| *check == empty_result()).map(|_| Self::Running)
    }

    /// The kind and payload of an entry that requests this digest.
    pub(crate) fn request(self) -> (EntryKind, Vec<u8>) {
        match self {
            Self::Full => (EntryKind::DigestRequest, Vec::new()),
            Self::Running => (EntryKind::CheckResult, codec::encode(&empty_result())),
        }
    }
}

fn empty_result() -> ConsistencyCheck {
    ConsistencyCheck { index: 0, majority: None, replicas: Vec::new(), chosen: None }
}
