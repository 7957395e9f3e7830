//! Predicts whether requests will arrive during the next log write.
//!
//! The thread that owns the event loop performs a short write itself, which is fastest for a lone command. A request
//! that arrives meanwhile has to wait, however, even if it is a read. While that keeps happening, another thread runs
//! the loop during each write.
//!
//! That costs two thread switches per write. It does not pay off under a heavy load, when the CPUs are the bottleneck
//! and waiting requests form larger batches.

/// How much a write raises the score if a request arrives during it. Any other write lowers the score by one.
const STEP: u8 = 4;
/// The score at which the loop is handed over. A single request, such as a periodic heartbeat, does not reach it.
const MIN_SCORE: u8 = 8;
const MAX_SCORE: u8 = 16;

/// More requests since the previous write, or a larger write, indicate a heavy load.
const MAX_REQUESTS: u64 = 8;
const MAX_BYTES: usize = 32 << 10;

/// Tracks how often requests have arrived during recent writes.
#[derive(Default)]
pub(super) struct Overlap {
    score: u8,
    /// The number of requests when the latest write began.
    requests: u64,
    /// Whether a write has completed in the current iteration.
    has_written: bool,
}

impl Overlap {
    /// Records that a write of `bytes` begins, after the server has received a total of `requests`. Returns whether
    /// another thread should run the loop meanwhile.
    pub(super) fn begin_write(&mut self, bytes: usize, requests: u64) -> bool {
        let new_requests = requests - std::mem::replace(&mut self.requests, requests);
        self.score >= MIN_SCORE && new_requests <= MAX_REQUESTS && bytes <= MAX_BYTES
    }

    /// Records that the write has completed.
    pub(super) fn end_write(&mut self) {
        self.has_written = true;
    }

    /// Called at the end of each iteration. The one that completes a write also sees the requests that arrived during
    /// it, but not yet those that callers submit in response to it.
    pub(super) fn end_iteration(&mut self, requests: u64) {
        if std::mem::take(&mut self.has_written) {
            let has_overlapped = requests > self.requests;
            self.score = if has_overlapped { (self.score + STEP).min(MAX_SCORE) } else { self.score.saturating_sub(1) };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates writes of `bytes`, each with this many requests before and during it. Returns how many of them hand
    /// the loop over.
    fn handovers(bytes: usize, writes: impl IntoIterator<Item = (u64, u64)>) -> usize {
        let (mut overlap, mut requests, mut handovers) = (Overlap::default(), 0, 0);
        for (before, during) in writes {
            requests += before;
            handovers += usize::from(overlap.begin_write(bytes, requests));
            requests += during;
            overlap.end_write();
            overlap.end_iteration(requests);
        }
        handovers
    }

    #[test]
    fn a_lone_caller_keeps_the_loop_despite_heartbeats() {
        assert_eq!(handovers(4096, (0..1_000).map(|write| (1, u64::from(write % 50 == 0)))), 0);
    }

    #[test]
    fn the_loop_is_handed_over_while_requests_arrive_during_writes() {
        let (steady, alone) = ([(1, 1), (1, 0), (1, 0)].repeat(100), [(1, 0)].repeat(300));
        assert!((290..320).contains(&handovers(4096, steady.into_iter().chain(alone))));
    }

    #[test]
    fn a_heavy_load_keeps_the_loop() {
        assert_eq!(handovers(4096, [(0, MAX_REQUESTS + 1); 100]), 0);
        assert_eq!(handovers(MAX_BYTES + 1, [(1, 1); 100]), 0);
    }
}
