//! What the host asks of a group and reports to it, and the part that takes each.

use super::{Group, forwarding, prospect};
use crate::apply::Stop;
use crate::endpoint::context::Context;
use crate::endpoint::event::{Consistency, Report, Request};
use crate::endpoint::requests::outcome::{NotApplied, RequestId};
use crate::endpoint::requests::retries::{Asked, Queue};
use crate::types::{NewEntry, Time};

impl Group {
    /// The host proposes entries. With a deadline, there may be several attempts.
    pub(crate) fn begin_proposals(
        &mut self,
        cx: &mut Context<'_>,
        entries: Vec<(RequestId, NewEntry)>,
        deadline: Option<Time>,
        is_persistent: bool,
    ) {
        self.end_lost_attempts(cx);
        if let Some(deadline) = deadline {
            for (request_id, entry) in &entries {
                cx.common.retries.begin(*request_id, Asked::Entry(entry.clone()), deadline, is_persistent);
            }
        }
        let Some(refusal) = cx.common.retries.refusal() else { return self.propose(cx, entries) };
        // They wait behind the earlier ones, or end if they have one attempt.
        let refusal = if refusal.passes_by_itself(cx.settings.forwarding) { refusal } else { NotApplied::Overloaded };
        cx.refuse(entries.into_iter().map(|(request_id, _)| request_id), cx.stall_reason().unwrap_or(refusal));
    }

    /// Ends the attempts whose leader or route is lost. This comes before any new attempt, which would overtake their retries.
    fn end_lost_attempts(&mut self, cx: &mut Context<'_>) {
        self.proposals.resolve(cx);
        self.forwarding.end_lost(cx);
    }

    /// Tries again what was refused, and ends what is late.
    pub(crate) fn try_again(&mut self, cx: &mut Context<'_>) {
        cx.end_late_requests();
        if !cx.common.retries.are_refused() {
            return;
        }
        let prospect = prospect(cx);
        if !cx.common.retries.are_due(cx.now, prospect) {
            return;
        }
        self.end_lost_attempts(cx);
        self.try_queue(cx, Queue::Proposals);
        self.try_queue(cx, Queue::Reads);
    }

    fn try_queue(&mut self, cx: &mut Context<'_>, queue: Queue) {
        while let Some((request_id, asked)) = cx.common.retries.next(queue) {
            match asked {
                Asked::Entry(entry) => self.propose(cx, vec![(request_id, entry)]),
                Asked::Read(consistency) => self.read(cx, request_id, consistency),
                Asked::Nothing => unreachable!("its entry is in a log"),
            }
            if cx.common.retries.is_refused(request_id) {
                // The others wait behind it.
                return;
            }
        }
    }

    fn propose(&mut self, cx: &mut Context<'_>, mut entries: Vec<(RequestId, NewEntry)>) {
        let most_bytes = cx.settings.max_entry_bytes;
        let too_large: Vec<_> = entries.extract_if(.., |(_, entry)| entry.has_longer_command(most_bytes)).collect();
        cx.refuse(too_large.into_iter().map(|(request_id, _)| request_id), NotApplied::TooLarge);
        if entries.is_empty() {
            return;
        }
        if let Some(reason) = cx.stall_reason() {
            return cx.refuse(entries.into_iter().map(|(request_id, _)| request_id), reason);
        }
        match forwarding::forwards(cx) {
            // The entries would come back too late: their results are those of this server's state machine.
            true if let Some(refusal) = cx.lacks_room() => cx.refuse(entries.into_iter().map(|it| it.0), refusal),
            true => self.forwarding.propose(cx, entries),
            false => self.proposals.propose(cx, entries),
        }
    }

    /// The host asks for something.
    pub(crate) fn request(&mut self, cx: &mut Context<'_>, request_id: RequestId, request: Request) {
        if let Request::Read { consistency, deadline } = request {
            if let Some(deadline) = deadline {
                cx.common.retries.begin(request_id, Asked::Read(consistency), deadline, false);
            }
            return self.read(cx, request_id, consistency);
        }
        if let Some(reason) = cx.stall_reason() {
            return cx.refuse([request_id], reason);
        }
        match request {
            Request::Read { .. } => unreachable!("it was taken above"),
            Request::Snapshot => self.snapshots.take_for(cx, request_id),
            Request::ChangeMembers { changes, give_up_after } => {
                self.membership.change(cx, request_id, changes, give_up_after);
            }
            Request::CancelChange => self.membership.cancel_change(cx, request_id),
            Request::TransferLeadership { to, give_up_after } => {
                self.membership.transfer(cx, request_id, to, give_up_after);
            }
            Request::CancelTransfer => self.membership.cancel_transfer(cx, request_id),
            Request::CheckDigests { give_up_after } => self.digests.check(cx, request_id, give_up_after),
        }
    }

    fn read(&mut self, cx: &mut Context<'_>, request_id: RequestId, consistency: Consistency) {
        let needs_disk = match consistency {
            Consistency::Stale => false,
            Consistency::AtLeast(revision) => revision > cx.common.machine.given.last_revision,
            Consistency::Linearizable | Consistency::Lease => true,
        };
        match consistency {
            _ if needs_disk && let Some(reason) = cx.stall_reason() => cx.refuse([request_id], reason),
            Consistency::Linearizable | Consistency::Lease if forwarding::forwards(cx) => {
                self.forwarding.read(cx, request_id);
            }
            _ => self.reads.read(cx, request_id, consistency),
        }
    }

    /// The state machine did something.
    pub(crate) fn report(&mut self, cx: &mut Context<'_>, report: Report) {
        match report {
            Report::Applied(reached, clock) => {
                self.apply.applied(cx, reached);
                self.wall_time.applied(cx, reached.index, clock);
            }
            Report::Digested { index, digest } => self.digests.digested(cx, index, digest),
            Report::Stopped(stop) => {
                let reason = stop.to_string();
                if let Stop::Diverged { divergence, .. } = stop {
                    // A leader resigns before the group stops.
                    self.digests.diverged(cx, divergence);
                    self.carry_out(cx);
                    cx.peers.send_frames(cx.now, cx.effects);
                }
                self.stop(cx, reason);
            }
            Report::SnapshotChunk { section, bytes, is_last } => self.snapshots.on_chunk(cx, section, bytes, is_last),
            Report::SnapshotFailed { message } => self.snapshots.on_host_failed(cx, message),
            Report::Restored { index } => {
                self.digests.restored(index);
                self.apply.restored(cx, index);
            }
        }
    }
}
