//! Takes the groups that an iteration has touched through the three steps that end it (`group/mod.rs`). A steady group
//! takes the short form of those steps (`group/steady.rs`).

use super::Endpoint;
use super::context::Shared;
use super::multi::groups::Pass;
use crate::types::{GroupId, Time};

/// Approximate number of entry bytes that each group sends per turn while groups are waiting for capacity on a
/// connection.
const SHARE_BYTES: usize = 256 << 10;

/// The number of groups that go through all end-of-iteration steps together, so that their state stays in the CPU
/// cache. All batches still share one log write and one write per connection.
const GROUP_BATCH_SIZE: usize = 16;

impl Endpoint {
    /// Processes the touched groups, sends their frames and starts a log write.
    pub(super) fn pass_groups(&mut self, now: Time) {
        let touched = self.groups.take_touched();
        let (others, last) = touched.split_at(touched.len().saturating_sub(GROUP_BATCH_SIZE));
        for ids in others.chunks(GROUP_BATCH_SIZE) {
            self.advance_groups(now, ids);
            ids.iter().for_each(|&id| self.finish_group(now, id));
        }

        self.advance_groups(now, last);
        self.shared.peers.send_frames(now, &mut self.shared.effects);
        self.shared.log.write(now, &self.shared.settings);
        last.iter().for_each(|&id| self.finish_group(now, id));
        self.groups.reuse(touched);
    }

    /// Lets groups queue their messages and records.
    fn advance_groups(&mut self, now: Time, ids: &[GroupId]) {
        for &id in ids {
            if let Some((group, mut cx, Pass::Short)) = self.groups.process(&mut self.shared, now, id)
                && group.stays_steady(&cx)
            {
                group.replicate(&mut cx);
            } else {
                self.advance_fully(now, id);
            }
        }
        self.share_capacity(now);
        self.log_length.limit(now, &mut self.groups, &mut self.shared, ids);
    }

    #[inline(never)]
    fn advance_fully(&mut self, now: Time, id: GroupId) {
        let Some((group, mut cx)) = self.groups.enter(&mut self.shared, now, id) else { return };
        group.flush(&mut cx);
        if !group.waits_for_leader() && !cx.common.requests.are_refused() {
            self.forwarding.remove(&id);
        } else {
            self.forwarding.insert(id);
        }
        group.advance(&mut cx);
    }

    /// Lets a group deliver entries and events to the application, and updates its resource accounting.
    fn finish_group(&mut self, now: Time, id: GroupId) {
        let Some((group, mut cx, Pass::Short)) = self.groups.process(&mut self.shared, now, id) else {
            return self.finish_fully(now, id);
        };

        let deadline = group.finish_replication(&mut cx);
        let is_steady = group.stays_steady(&cx);
        self.count_resources(id);
        self.groups.mark_replicated(id, deadline);
        if !is_steady {
            self.groups.touch(id);
        } else if self.verifies_short_passes {
            self.verify_short_pass(now, id);
        }
    }

    #[inline(never)]
    fn finish_fully(&mut self, now: Time, id: GroupId) {
        self.with_group(now, id, |group, cx| group.finish(cx));
        self.count_resources(id);
        self.groups.mark_processed(id);
    }

    fn count_resources(&mut self, id: GroupId) {
        self.memory.count(&self.groups, id);
        self.backlog.count(&mut self.groups, &self.shared, id);
    }

    /// Lets the groups that are waiting for capacity on a connection take turns sending until the capacity runs out.
    fn share_capacity(&mut self, now: Time) {
        for to in self.shared.peers.reset_granted_capacity() {
            while let Some((id, capacity)) = self.shared.peers.next_in_queue(to) {
                // Entering a group triggers another iteration, so avoid it if the group cannot send anything.
                if self.groups.raft(id).is_some_and(|raft| raft.is_fetching(to)) {
                    break;
                }
                let entered = self.groups.enter(&mut self.shared, now, id);
                let served = entered.map(|(group, mut cx)| group.send_share(&mut cx, to, capacity, SHARE_BYTES));
                if !self.shared.peers.served(to, id, capacity, served.unwrap_or_default()) {
                    break;
                }
            }
        }
    }

    /// Makes the endpoint check from now on that the components which a short pass skips had nothing to do.
    #[doc(hidden)]
    pub fn verify_short_passes(&mut self) {
        self.verifies_short_passes = true;
    }

    #[cold]
    fn verify_short_pass(&mut self, now: Time, id: GroupId) {
        let output =
            |shared: &Shared| (shared.effects.len(), shared.counts.messages, shared.log.storage.pending_bytes());
        let (timer, before) = (self.groups.timer(id), output(&self.shared));
        let Some((group, mut cx, _)) = self.groups.process(&mut self.shared, now, id) else { return };
        // A group in a connection's queue may find capacity now that it did not have, whichever pass it took.
        let is_queued = cx.common.raft().is_some_and(|raft| raft.capacities().any(|(_, _, waits)| waits));
        if timer <= now || is_queued || !group.stays_steady(&cx) {
            return;
        }

        group.flush(&mut cx);
        group.advance(&mut cx);
        group.finish(&mut cx);
        let effects = &self.shared.effects[before.0..];
        assert_eq!(before, output(&self.shared), "the short pass of group {id} has skipped work: {effects:?}");
        self.groups.note_change(id);
        self.groups.mark_processed(id);
        assert_eq!(timer, self.groups.timer(id), "the short pass of group {id} has missed a deadline");
    }
}
