//! Checks that equal logs produce equal states, except on the replicas whose state the simulator has corrupted.

use raft_proto::types::Index;

use crate::checkers::invariants::Invariants;
use crate::cluster::Checked;
use crate::network::MAX_SERVERS;

/// Tracks which replicas of one group have a correct state.
#[derive(Default)]
pub(crate) struct States {
    /// Whether any replica's state has been corrupted.
    pub(crate) is_corrupted: bool,
    /// For each server, whether its state is known to differ from the result of applying the log.
    wrong: [bool; MAX_SERVERS],
    /// Like `wrong`, for each application's durable state.
    saved_wrong: [bool; MAX_SERVERS],
}

impl States {
    /// Records that an application started, with or without durable state.
    pub(crate) fn started(&mut self, server: usize, has_state: bool) {
        self.wrong[server] = has_state && self.saved_wrong[server];
    }

    /// Records that an application saved its durable state.
    pub(crate) fn saved(&mut self, server: usize) {
        self.saved_wrong[server] = self.wrong[server];
    }

    pub(crate) fn wiped(&mut self, server: usize) {
        (self.wrong[server], self.saved_wrong[server]) = (false, false);
    }

    pub(crate) fn is_wrong(&self, server: usize) -> bool {
        self.wrong[server]
    }

    pub(crate) fn set_wrong(&mut self, server: usize, is_wrong: bool) {
        self.wrong[server] = is_wrong;
    }

    /// Checks an application's state at `index`, which it reached by applying entries or by restoring a snapshot.
    pub(crate) fn check_state(
        &mut self,
        invariants: &mut Invariants,
        server: usize,
        index: Index,
        digest: u64,
        is_restored: bool,
    ) -> Checked {
        let known = invariants.known_state(index);
        if self.is_corrupted && known != Some(digest) && (is_restored || self.wrong[server]) {
            // A corrupt state must not become the reference for other replicas.
            self.wrong[server] = true;
            return Ok(());
        }
        // The corrupt value may have been overwritten in the meantime.
        self.wrong[server] = false;
        invariants.state(server, index, digest, is_restored)
    }
}
