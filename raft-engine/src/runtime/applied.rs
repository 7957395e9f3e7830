//! How far a state machine has applied its log, and which read barriers that satisfies. A caller whose barrier is
//! already satisfied finds out from these atomics, without waking another thread.
//!
//! The thread that calls the state machine publishes its position, and the event loop publishes what the endpoint
//! permits. Both withdraw a permission before they act against it. A caller that has observed such an action, for
//! example a command that a new leader has applied, therefore also observes the withdrawal.

use raft_proto::endpoint::{Consistency, LocalReads};
use raft_proto::types::{Reached, Revision, Time};

use super::sync::atomic::Ordering::{Acquire, Release};
use super::sync::atomic::{AtomicBool, AtomicU64};

/// The value of [`AppliedState::first_revision`] while the state machine cannot serve reads.
const UNREADABLE: Revision = Revision::MAX;

/// The published position of one state machine.
pub(crate) struct AppliedState {
    index: AtomicU64,
    revision: AtomicU64,
    /// The first revision of the state's lineage.
    first_revision: AtomicU64,
    /// Whether the endpoint permits any local reads.
    is_permitted: AtomicBool,
    lease_index: AtomicU64,
    /// The [`Time`] at which the lease expires, or 0 if there is none.
    lease_until: AtomicU64,
}

impl AppliedState {
    pub(crate) fn new() -> Self {
        let [index, revision, lease_index, lease_until] = [0; 4].map(AtomicU64::new);
        let (first_revision, is_permitted) = (AtomicU64::new(UNREADABLE), AtomicBool::new(false));
        Self { index, revision, first_revision, is_permitted, lease_index, lease_until }
    }

    /// The last applied entry. The revision may be that of a later one.
    pub(crate) fn reached(&self) -> Reached {
        let index = self.index.load(Acquire);
        Reached { index, revision: self.revision.load(Acquire) }
    }

    pub(crate) fn set_reached(&self, reached: Reached) {
        self.revision.store(reached.revision, Release);
        self.index.store(reached.index, Release);
    }

    /// Publishes the first revision of the state's lineage, or that the state cannot be read. This must precede the
    /// first position in a new lineage.
    pub(crate) fn set_readable_from(&self, first_revision: Option<Revision>) {
        self.first_revision.store(first_revision.unwrap_or(UNREADABLE), Release);
    }

    /// Publishes what the endpoint permits. This must precede its frames and its work for the state machine.
    pub(crate) fn permit(&self, reads: LocalReads) {
        if let LocalReads::Leased(lease) = reads {
            // A caller must not combine a new term's lease with an earlier term's index.
            self.lease_index.store(lease.read_index, Release);
            self.lease_until.store(lease.until.0, Release);
        } else {
            self.lease_until.store(0, Release);
        }
        self.is_permitted.store(reads != LocalReads::Closed, Release);
    }

    /// Returns the state's revision if the state is known to be as fresh as `consistency` requires.
    #[inline]
    pub(crate) fn satisfies(&self, consistency: Consistency, now: impl FnOnce() -> Time) -> Option<Revision> {
        let (min_index, min_revision) = match consistency {
            Consistency::Stale => (0, 0),
            Consistency::AtLeast(revision) => (0, revision),
            Consistency::Lease if now().0 < self.lease_until.load(Acquire) => (self.lease_index.load(Acquire), 0),
            _ => return None,
        };

        let Reached { index, revision } = self.reached();
        let first_revision = self.first_revision.load(Acquire);
        let is_open = first_revision != UNREADABLE && self.is_permitted.load(Acquire);
        let is_of_lineage = !(1..first_revision).contains(&min_revision);
        (is_open && is_of_lineage && index >= min_index && revision >= min_revision).then_some(revision)
    }
}
