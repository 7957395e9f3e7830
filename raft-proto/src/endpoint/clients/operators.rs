//! Handles operator requests.
//!
//! An operator may send a group any request that an application can, except proposals and reads. The requests take the
//! same path through the group and complete in the same way. They have a separate limit so that clients can never lock
//! out an operator. The application's own backup call sends the same requests, but without a connection.

use std::time::Duration;

use bytes::Bytes;

use super::Clients;
use super::calls::Pending;
use super::connection::{Caller, Kind};
use super::revocations::SETTING;
use crate::client::wire::{self, Call, End, Violation};
use crate::client::{OperatorAnswer, OperatorRequest};
use crate::endpoint::Endpoint;
use crate::endpoint::event::{AdminQuery, Effect, Request};
use crate::storage::ReadError;
use crate::types::{ConnectionId, GroupId, GroupSummary, NotApplied, Outcome, RequestId, Time};

/// The maximum number of operator requests in progress, including those from connections that have since closed.
const MAX_REQUESTS: usize = 16;
/// The maximum number of groups in one response.
pub(super) const GROUPS_PER_ANSWER: usize = 256;
/// Takes the place of a connection for the requests of [`Event::Operate`](crate::endpoint::Event::Operate).
pub(super) const LOCAL: ConnectionId = ConnectionId(u64::MAX);

/// Converts an operator request into a group request and its timeout, if any. Returns `None` if the server handles the
/// request itself.
fn request_to_group(request: OperatorRequest) -> Option<(Request, Option<Duration>)> {
    Some(match request {
        OperatorRequest::ServerStatus { .. }
        | OperatorRequest::GroupStatus
        | OperatorRequest::Health
        | OperatorRequest::Events { .. }
        | OperatorRequest::Metrics
        | OperatorRequest::Settings
        | OperatorRequest::HoldSnapshot { .. }
        | OperatorRequest::HoldSmallSnapshot { .. }
        | OperatorRequest::ReadSnapshot { .. }
        | OperatorRequest::Inventory { .. }
        | OperatorRequest::CheckSnapshot
        | OperatorRequest::Init { .. }
        | OperatorRequest::Revocations { .. }
        | OperatorRequest::Set { .. } => return None,
        OperatorRequest::CommitIndex { timeout } => (Request::CommitIndex, Some(timeout)),
        OperatorRequest::Stop { timeout } => (Request::Stop, Some(timeout)),
        OperatorRequest::Abandon { timeout } => (Request::Abandon, Some(timeout)),
        OperatorRequest::Discard { is_accepted, timeout } => (Request::Discard { is_accepted }, Some(timeout)),
        OperatorRequest::Delete { timeout } => (Request::Delete, Some(timeout)),
        OperatorRequest::ChangeMembers { changes, timeout } => (Request::ChangeMembers { changes }, Some(timeout)),
        OperatorRequest::Upgrade { timeout } => (Request::Upgrade, Some(timeout)),
        OperatorRequest::CancelChange => (Request::CancelChange, None),
        OperatorRequest::TransferLeadership { to, timeout } => (Request::TransferLeadership { to }, Some(timeout)),
        OperatorRequest::CancelTransfer => (Request::CancelTransfer, None),
        OperatorRequest::CheckConsistency { timeout } => (Request::CheckConsistency, Some(timeout)),
        OperatorRequest::KeepReplica { keep, timeout } => (Request::KeepReplica { keep }, Some(timeout)),
        OperatorRequest::Snapshot => (Request::Snapshot, None),
    })
}

fn end_with(mut answer: OperatorAnswer) -> End {
    answer.shorten();
    End::Operated(Box::new(answer))
}

impl Clients {
    /// Responds to a backup client with the result of reading a snapshot chunk.
    pub(in crate::endpoint) fn snapshot_read(&mut self, request_id: RequestId, bytes: Result<Bytes, ReadError>) {
        let failed = |error| match error {
            ReadError::Storage(error) => NotApplied::Failed(error.to_string()),
            _ => NotApplied::Failed(
                "the server removed the snapshot because its disk is full or the snapshot went unread for too long"
                    .into(),
            ),
        };
        self.answered(
            request_id,
            bytes.map_or_else(|error| OperatorAnswer::Ended(Outcome::NotApplied(failed(error))), OperatorAnswer::Piece),
        );
    }

    /// Passes on the I/O layer's response to an operator request.
    pub(in crate::endpoint) fn answered(&mut self, request_id: RequestId, answer: OperatorAnswer) {
        if let Some(Pending::Other(caller)) = self.pending.remove(&request_id) {
            self.answer(caller, end_with(answer));
        }
    }
}

impl Endpoint {
    pub(super) fn on_operator_call(
        &mut self,
        now: Time,
        id: ConnectionId,
        takes_backups: bool,
        call: Call,
    ) -> Result<(), Violation> {
        let wire::Request::Operate { group, request } = call.request else {
            return Err(Violation::Rule("an operator sent a client request"));
        };
        let is_allowed = if takes_backups { request.is_for_backup() } else { !request.reads_data() };
        if !is_allowed {
            return Err(Violation::Rule("the credentials do not allow this request"));
        }
        if self.clients.connections.get(&id).is_some_and(|connection| connection.calls() >= OperatorRequest::MAX_CALLS)
        {
            return Err(Violation::Rule("too many calls have unread responses"));
        }

        let caller = self.clients.caller(id, call.id, Kind::Other, 0);
        self.on_operator_request(now, caller, group, request);
        Ok(())
    }

    /// Handles an operator request from this process.
    pub(in crate::endpoint) fn operate(&mut self, now: Time, call: u64, group: GroupId, request: OperatorRequest) {
        let caller = self.clients.caller(LOCAL, call, Kind::Other, 0);
        self.on_operator_request(now, caller, group, request);
    }

    fn on_operator_request(&mut self, now: Time, caller: Caller, group: GroupId, request: OperatorRequest) {
        let me = self.shared.server.me.id;
        let refused = |reason| OperatorAnswer::Ended(Outcome::NotApplied(reason));
        let not_started = || NotApplied::InvalidState(format!("group {group} is not started on server {me}"));

        let answer = match request {
            OperatorRequest::Events { least } => return self.ask(caller, group, AdminQuery::Events { least }),
            OperatorRequest::Metrics => return self.ask(caller, group, AdminQuery::Metrics),
            OperatorRequest::Settings => return self.ask(caller, group, AdminQuery::Settings),
            OperatorRequest::Set { settings } => return self.ask(caller, group, AdminQuery::Set { settings }),
            OperatorRequest::ServerStatus { from } => {
                self.scrub.check_files_soon(now, self.groups.len());
                self.status_for_operator(from)
            }
            OperatorRequest::Init { is_allowed } => self.init(now, is_allowed),
            OperatorRequest::Revocations { after } => OperatorAnswer::Revocations(self.revocations.page(after)),
            OperatorRequest::Health => OperatorAnswer::Health(self.health()),
            OperatorRequest::Inventory { from } => {
                let version = self.clients.connections.get(&caller.connection).map(|connection| connection.version);
                OperatorAnswer::Inventory(self.inventory(from, version.is_none_or(|version| version >= 3)))
            }
            OperatorRequest::Delete { .. } if self.is_deleted(group) => OperatorAnswer::Ended(Outcome::GroupDeleted),
            OperatorRequest::Discard { .. } if self.is_deleted(group) => OperatorAnswer::Ended(Outcome::GroupStopped),
            _ if self.is_deleted(group) => refused(NotApplied::Deleted),
            OperatorRequest::HoldSnapshot { through } | OperatorRequest::HoldSmallSnapshot { through } => {
                let is_small = matches!(request, OperatorRequest::HoldSmallSnapshot { .. });
                let held =
                    self.enter(now, group).map(|(group, mut cx)| group.hold_snapshot(&mut cx, through, is_small));
                held.unwrap_or_else(|| Err(not_started())).unwrap_or_else(refused)
            }
            OperatorRequest::ReadSnapshot { crc, offset, bytes } => {
                return self.read_for_backup(now, caller, group, (crc, offset, bytes));
            }
            OperatorRequest::CheckSnapshot => {
                self.shared.log.storage.check_snapshot(group);
                OperatorAnswer::Preparing { index: 0, bytes: 0 }
            }
            _ => match (self.group_status(group), request_to_group(request)) {
                (None, None) => refused(not_started()),
                (None, Some((request, _))) if !matches!(request, Request::Discard { .. }) => refused(not_started()),
                (Some(status), None) => OperatorAnswer::GroupStatus(Box::new(status)),
                _ if self.clients.operations >= MAX_REQUESTS && caller.connection != LOCAL => {
                    refused(NotApplied::Overloaded)
                }
                (_, Some((request, timeout))) => {
                    self.clients.operations += 1;
                    let request_id = self.clients.begin(Pending::Operation(caller));
                    return self.request(now, group, request_id, request, timeout.map(|timeout| now + timeout));
                }
            },
        };

        self.clients.answer(caller, end_with(answer));
    }

    fn read_for_backup(&mut self, now: Time, caller: Caller, group: GroupId, piece: (u32, u64, u32)) {
        let request_id = self.clients.begin(Pending::Other(caller));
        if let Some(file) = self.enter(now, group).and_then(|(group, _)| group.snapshots.take_small(piece)) {
            return self.clients.snapshot_read(request_id, Ok(file));
        }
        let is_begun =
            self.enter(now, group).is_some_and(|(group, mut cx)| group.snapshots.read_held(&mut cx, request_id, piece));
        if !is_begun {
            self.clients.snapshot_read(request_id, Err(ReadError::Changed { group }));
        }
    }

    /// Forwards a request that only the I/O layer can answer.
    fn ask(&mut self, caller: Caller, group: GroupId, question: AdminQuery) {
        let request_id = self.clients.begin(Pending::Other(caller));
        if matches!(&question, AdminQuery::Set { settings } if settings.iter().any(|(name, _)| name == SETTING)) {
            self.revocations.await_writes(request_id);
        }
        self.shared.effects.push(Effect::Ask { request_id, group, question });
    }

    fn status_for_operator(&self, from: GroupId) -> OperatorAnswer {
        let mut ids = self.groups.ids_from(from);
        let statuses = ids.by_ref().take(GROUPS_PER_ANSWER).filter_map(|id| Some((id, self.group_status(id)?)));
        let heard = self.heard_peers(self.shared.now);
        let unheard_voter = |id| {
            let raft = self.groups.raft(id).filter(|raft| raft.is_leader())?;
            raft.configuration().voters().find(|voter| *voter != raft.id() && !heard.contains(voter))
        };

        let groups = statuses.map(|(id, status)| GroupSummary {
            id,
            role: status.role,
            term: status.term,
            leader: status.leader,
            commit_index: status.commit_index,
            applied_index: status.applied_index,
            health: status.health,
            automatic_checks: status.automatic_checks,
            unheard_voter: unheard_voter(id),
            logged_version: status.configuration.as_ref().map_or(0, |configuration| configuration.versions.host),
            has_vacancies: status
                .configuration
                .as_ref()
                .is_some_and(|configuration| !configuration.vacancies.is_empty()),
        });
        let groups = groups.collect();
        OperatorAnswer::ServerStatus { server: self.server_status(), groups, next: ids.next() }
    }

    /// Converts an outcome into a response, redirecting the operator if only the leader can serve the request.
    pub(super) fn end_for_operator(&self, outcome: Outcome) -> End {
        if let Outcome::NotApplied(NotApplied::NotLeader { leader: Some(leader) }) = outcome
            && let Some(address) = self.shared.peers.address_of(leader)
        {
            return end_with(OperatorAnswer::AskLeader { leader, address });
        }
        end_with(OperatorAnswer::Ended(outcome))
    }
}
