//! Inputs to the event loop: application requests and reports from the server's own threads.

use std::sync::{Arc, mpsc};

use raft_proto::client::{OperatorAnswer, OperatorRequest};
use raft_proto::endpoint::{Event, Request, SessionHandle, Settings, StartMode};
use raft_proto::types::{GroupId, RequestId, Time};

use super::cell::GroupCell;
use super::host::Host;
use crate::disk::{Completed, Written};
use crate::error::StartError;
use crate::machine::backup_source::VerifiedBackup;
use crate::machine::task::InitialState;
use crate::net::ports::Port;
use crate::net::resolve::Resolved;
use crate::net::tls::Update;
use crate::requests::proposal::OpenEntry;
use crate::requests::responder::Waiter;
use crate::requests::table::{Open, OpenRequest};

/// An item in the event loop's inbox.
pub(crate) enum Input {
    /// Commands to propose, packed into one or more entries.
    Propose { group: GroupId, entries: Vec<OpenEntry>, retry: RetryPolicy },
    /// A session object was dropped. This input stays ordered after the session's commands.
    ReleaseSession { group: GroupId, session: SessionHandle },
    /// Any other request to a group.
    Request { open: OpenRequest, request: Request, deadline: Time },
    /// A batch of requests with their deadlines.
    Requests(Vec<(OpenRequest, Request, Time)>),
    /// An entry from a session object, returned by the executor because its session has expired.
    Returned(RequestId, Open),
    /// An operator request from a backup. If the server closes first, the sender is dropped.
    Operate(GroupId, Box<OperatorRequest>, mpsc::Sender<OperatorAnswer>),
    /// A group to start, with its state machine.
    Start(Box<Start>),
    /// The state machine of a stopped or deleted group will send no more reports. This input stays ordered after the
    /// group's last requests.
    Released(GroupId),
    /// New timeouts and limits.
    Configure(Box<Settings>),
    /// A report from the dispatcher to the endpoint.
    Event(Event),
    /// A log write that completed after another thread had acquired the event loop.
    Written(Written),
    /// Disk work that completed on an I/O thread.
    Disk(Completed),
    /// One of the server's threads hit a bug, so the server must stop.
    InternalError(String),
    /// The result of resolving an address.
    Resolved(Resolved),
    /// This group's state machine cannot proceed right now and should be resumed shortly.
    Postponed(GroupId),
    /// New credentials for a port, or a warning about them.
    Credentials(Port, Update),
    /// A request was rejected because the queue was full, and the application is waiting for capacity.
    Full,
    /// The application is closing the server.
    Close,
}

/// Whether and how the endpoint retries a proposal.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RetryPolicy {
    /// Makes a single attempt.
    Once,
    /// Retries until the deadline, as long as doing so is safe.
    Until(Time),
    /// Retries through a session object until the deadline.
    InSession(SessionHandle, Time),
}

/// Delivers the result to the thread that is starting a group.
pub(crate) type StartAnswer = Arc<Waiter<Result<Arc<GroupCell>, StartError>>>;

/// A group to start.
pub(crate) struct Start {
    pub(crate) group: GroupId,
    pub(crate) host: Host,
    pub(crate) state: InitialState,
    pub(crate) mode: StartMode,
    pub(crate) backup: Option<Arc<VerifiedBackup>>,
    pub(crate) answer: StartAnswer,
}
