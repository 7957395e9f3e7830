//! The memory of requests that wait for their answers: reads, queries and operations. A slow state machine can keep them
//! waiting long after the loop took them from the queue, so their limit is not that of the queue. Reads may wait for a later
//! command. So they have a budget of their own, and never take capacity from proposals. Each group has one for the
//! commands of its session objects, too.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// What all open requests of a server may hold.
pub(crate) struct Budget {
    held_bytes: AtomicUsize,
    limit_bytes: AtomicUsize,
    /// The least that was refused since the budget last had capacity.
    refused_bytes: AtomicUsize,
}

/// What the requests of one call hold. Each of them keeps the charge until it is answered, and the last one returns it.
pub(crate) struct Charge {
    budget: Arc<Budget>,
    bytes: usize,
}

impl Budget {
    pub(crate) fn new(limit_bytes: usize) -> Arc<Self> {
        Arc::new(Self { held_bytes: 0.into(), limit_bytes: limit_bytes.into(), refused_bytes: usize::MAX.into() })
    }

    pub(crate) fn set_limit(&self, limit_bytes: usize) {
        self.limit_bytes.store(limit_bytes, Ordering::Relaxed);
    }

    /// Takes so many bytes; `None` if they do not fit now.
    pub(crate) fn charge(self: &Arc<Self>, bytes: usize) -> Option<Arc<Charge>> {
        // From here on, dropping the charge returns the bytes.
        let charge = Charge { budget: self.clone(), bytes };
        let held_bytes = self.held_bytes.fetch_add(bytes, Ordering::SeqCst);
        if held_bytes + bytes > self.limit_bytes.load(Ordering::Relaxed) {
            self.refused_bytes.fetch_min(bytes, Ordering::SeqCst);
            return None;
        }
        Some(Arc::new(charge))
    }

    /// Whether there is capacity again for what was refused, and not only for a moment. Many requests may wait for a command that
    /// the host proposes only now, so an eighth is enough.
    pub(crate) fn has_capacity(&self) -> bool {
        let (held_bytes, limit_bytes) = (self.held_bytes(), self.limit_bytes.load(Ordering::Relaxed));
        let refused_bytes = self.refused_bytes.load(Ordering::SeqCst).min(limit_bytes);
        let needed_bytes = refused_bytes.max(limit_bytes / 8);
        let has_capacity = held_bytes == 0 || held_bytes + needed_bytes <= limit_bytes;
        if has_capacity {
            self.refused_bytes.store(usize::MAX, Ordering::SeqCst);
        }
        has_capacity
    }

    /// What the open requests hold now.
    pub(crate) fn held_bytes(&self) -> usize {
        self.held_bytes.load(Ordering::SeqCst)
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.budget.held_bytes.fetch_sub(self.bytes, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_charge_is_returned_with_its_last_request() {
        let budget = Budget::new(10);
        let first = budget.charge(6).unwrap();
        let second = first.clone();
        assert!(budget.charge(5).is_none());
        assert_eq!(budget.held_bytes(), 6, "a refused charge holds nothing");
        assert!(!budget.has_capacity(), "the refused one would be refused again");
        drop(first);
        assert!(budget.charge(5).is_none());
        drop(second);
        assert!(budget.has_capacity());
        assert!(budget.charge(10).is_some());
        assert_eq!(budget.held_bytes(), 0);
    }
}
