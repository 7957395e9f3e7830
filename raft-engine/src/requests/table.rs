//! Maps the IDs of pending requests to their responders. The endpoint and the executor decide how and when each request
//! completes; this table only routes the completions.
//!
//! The event loop has one table, and each state machine has another. A request is in exactly one table at a time, so it
//! completes exactly once, even if the endpoint fails.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use raft_proto::apply::Completion;
use raft_proto::types::{GroupId, RequestId, Time};

use super::budget::Charge;
use super::proposal::Responders;
use super::responder::Responder;

/// The kind of a request other than a proposal.
#[derive(Clone)]
pub(crate) enum RequestKind {
    /// An administrative operation, such as a membership change.
    Operation,
    /// A read barrier. Its completion means that the state is fresh enough for the application to read directly.
    Read,
    /// A query for the state machine, and the time until which it may be left pending.
    Query(Box<(Bytes, Option<Time>)>),
}

impl RequestKind {
    /// The per-request overhead that is charged to the queue's budget, in bytes.
    const OVERHEAD_BYTES: usize = 64;

    /// The number of bytes charged to the queue's budget for this request.
    pub(crate) fn cost_bytes(&self) -> usize {
        Self::OVERHEAD_BYTES + if let Self::Query(query) = self { query.0.len() } else { 0 }
    }
}

/// A pending request other than a proposal.
pub(crate) struct OpenRequest {
    pub(crate) group: GroupId,
    pub(crate) responder: Responder,
    pub(crate) kind: RequestKind,
    /// After this time, the request is no longer passed to the state machine.
    pub(crate) deadline: Time,
    /// The request's share of the budget, which is released when the request completes and is dropped.
    pub(crate) _charge: Arc<Charge>,
}

/// The pending work that a request ID refers to.
pub(crate) enum Open {
    /// A locally proposed entry and the responders for all its commands. `at` is when the event loop dequeued it.
    /// The responders are boxed to keep the tables compact, because a read occupies a slot of the same size.
    Entry { group: GroupId, responders: Box<Responders>, at: Time },
    /// Any other request.
    Request(OpenRequest),
}

impl Open {
    pub(crate) fn group(&self) -> GroupId {
        match self {
            Self::Entry { group, .. } | Self::Request(OpenRequest { group, .. }) => *group,
        }
    }

    /// Completes all requests under this ID with the same completion.
    pub(crate) fn answer(self, completion: &Completion, stream: &mut Vec<Completion>) {
        match self {
            Self::Entry { responders, .. } => responders.end(stream, completion),
            Self::Request(request) => request.responder.answer(completion.clone(), stream),
        }
    }

    /// Records that the request is being handed to the state machine, so the endpoint no longer enforces its deadline.
    pub(crate) fn leave_endpoint(&self) {
        match self {
            Self::Entry { responders, .. } => responders.leave_endpoint(),
            Self::Request(request) => request.responder.leave_endpoint(),
        }
    }
}

/// Pending requests by ID.
pub(crate) type OpenRequests = BTreeMap<RequestId, Open>;
