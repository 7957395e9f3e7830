//! Where the answers to open requests go, by request id. The endpoint and the executor decide how and when each request ends,
//! and this is only their address book. The loop has one, and so has each state machine. A request is in one of them at a time.
//! So every request is answered exactly once, even if the endpoint fails.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use raft_proto::apply::Completion;
use raft_proto::types::{GroupId, RequestId, Time};

use super::budget::Charge;
use super::proposal::Responders;
use super::responder::Responder;

/// The kind of a request that is no proposal.
#[derive(Clone)]
pub(crate) enum RequestKind {
    /// An operation of an operator, for example a membership change.
    Operation,
    /// A read that the host does itself. The answer says that the state machine is fresh enough.
    Read,
    /// A query that the state machine answers, and until when that may leave it open.
    Query(Box<(Bytes, Option<Time>)>),
}

impl RequestKind {
    /// What a request without data costs the queue's budget, in bytes.
    const LEAST_BYTES: usize = 64;

    /// What the request costs the queue's budget, in bytes.
    pub(crate) fn cost_bytes(&self) -> usize {
        Self::LEAST_BYTES + if let Self::Query(query) = self { query.0.len() } else { 0 }
    }
}

/// One open request that is no proposal.
pub(crate) struct OpenRequest {
    pub(crate) group: GroupId,
    pub(crate) responder: Responder,
    pub(crate) kind: RequestKind,
    /// After this time, the state machine is not asked any more.
    pub(crate) deadline: Time,
    /// Its share of the budget. Dropped with the request, when that is answered.
    pub(crate) _charge: Arc<Charge>,
}

/// What a request id stands for.
pub(crate) enum Open {
    /// An entry that was proposed here, with the responders of all requests in it. `at` is when the loop took it.
    Entry { group: GroupId, responders: Responders, at: Time },
    /// Any other request.
    Request(OpenRequest),
}

impl Open {
    pub(crate) fn group(&self) -> GroupId {
        match self {
            Self::Entry { group, .. } | Self::Request(OpenRequest { group, .. }) => *group,
        }
    }

    /// Ends everything that the request id stands for in the same way.
    pub(crate) fn answer(self, completion: &Completion, stream: &mut Vec<Completion>) {
        match self {
            Self::Entry { responders, .. } => responders.end(stream, completion),
            Self::Request(request) => request.responder.answer(completion.clone(), stream),
        }
    }

    /// The state machine gets the request next: the endpoint does not end it at its deadline any more.
    pub(crate) fn leave_endpoint(&self) {
        match self {
            Self::Entry { responders, .. } => responders.leave_endpoint(),
            Self::Request(request) => request.responder.leave_endpoint(),
        }
    }
}

/// Open requests by their ids.
pub(crate) type OpenRequests = BTreeMap<RequestId, Open>;
