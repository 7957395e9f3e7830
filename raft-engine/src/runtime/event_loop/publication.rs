//! Publishes the endpoint's state to the other threads: statuses, placements and the reads that need no event loop.

use std::sync::Arc;
use std::time::Duration;

use raft_proto::endpoint::Change;
use raft_proto::types::GroupId;

use super::EventLoop;
use crate::net::tls::Validity;
use crate::os::sync::lock;

/// How often a witness looks for a problem, which may require visiting every group.
const WITNESS_CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl EventLoop {
    /// Publishes which barriers callers may answer themselves. Must precede the effects of the same iteration.
    pub(super) fn publish_local_reads(&self) {
        if self.read_locally.is_empty() {
            return;
        }
        for cell in self.endpoint.changed().iter().filter_map(|id| self.read_locally.get(id)) {
            cell.applied.permit(self.endpoint.local_reads(cell.id));
        }
    }

    pub(super) fn publish_placement(&self, group: GroupId) {
        // The endpoint may have ended the group already, which it reports in a later effect.
        let is_ending =
            !self.endpoint.is_started(group) && self.cells.get(&group).is_some_and(|it| it.gate.get().is_none());
        if !is_ending {
            self.shared.placements.publish(group, self.endpoint.placement(group));
        }
    }

    pub(super) fn publish_certificates(&mut self) {
        let (ends, due) = (self.sockets.certificates(Validity::end), self.sockets.certificates(Validity::due));
        self.endpoint.set_certificates(ends, due);
        let mut status = lock(&self.shared.status);
        let status = Arc::make_mut(&mut status);
        (status.certificates, status.certificates_due) = (ends, due);
    }

    /// Publishes the statuses that have changed.
    pub(super) fn publish(&mut self) {
        self.publish_groups();
        self.publish_server();
    }

    /// Like [`EventLoop::publish`], at the end of an iteration. If it has only advanced some logs, the server's status
    /// is left to the iteration that reports the rest of their changes.
    pub(super) fn publish_iteration(&mut self) {
        self.publish_groups();
        if self.changed.is_empty() || self.changed.iter().any(|(_, change)| *change == Change::Status) {
            self.publish_server();
        }
    }

    fn publish_groups(&mut self) {
        self.endpoint.take_changed(&mut self.changed);
        for &(id, change) in &self.changed {
            let Some(cell) = self.cells.get(&id) else { continue };
            match change {
                Change::Progress(progress) => cell.publish_progress(progress),
                Change::Status if !self.endpoint.is_started(id) => {}
                Change::Status => cell.publish(|status| {
                    self.endpoint.update_group_status(id, status);
                    if !status.followers.is_empty() {
                        cell.counters.grown(self.clock.now(), status.last_index);
                    }
                }),
            }
        }
    }

    #[inline(never)]
    fn publish_server(&mut self) {
        let mut published = lock(&self.shared.status);
        // This clones the status only if a reader still holds the previous one.
        let published = Arc::make_mut(&mut published);
        self.endpoint.update_server_status(&mut published.engine);
        [published.client_credentials_expiry, published.client_credentials_due] =
            [self.endpoint.earliest_client_expiry(), self.endpoint.earliest_client_renewal()]
                .map(|time| Some(time?.0 / 1_000_000_000));
        (published.history_bytes, published.history_age) = self.endpoint.history_size();
        published.accept_error = self.sockets.accept_error().map(str::to_owned);
        if self.endpoint.is_witness() && self.clock.now() >= self.check_witness_at {
            self.check_witness_at = self.clock.now() + WITNESS_CHECK_INTERVAL;
            published.witness_problem = self.endpoint.witness_problem();
        }
    }
}
