//! What goes into the loop: requests of the host, and reports of the server's own threads.

use std::sync::Arc;

use raft_proto::endpoint::{Event, Request, StartHow};
use raft_proto::types::{GroupId, NewEntry, Revision, Time};

use super::work::Work;
use crate::disk::{Completed, Written};
use crate::error::StartError;
use crate::machine::state_machine::StateMachine;
use crate::net::resolve::Resolved;
use crate::net::tls::Update;
use crate::requests::proposal::OpenEntry;
use crate::requests::responder::{Recipient, Responder, Waiter};
use crate::requests::table::OpenRequest;

/// One thing for the loop to take.
pub(crate) enum Input {
    /// Commands, in as many entries as they need. The endpoint tries them again until the deadline, if there is one.
    /// Those of session objects are [persistent](Event::ProposePersistently).
    Propose { group: GroupId, entries: Vec<OpenEntry>, deadline: Option<Time>, is_persistent: bool },
    /// An entry that opens, renews or closes a session.
    Session { group: GroupId, entry: NewEntry, responder: Responder, deadline: Option<Time> },
    /// Any other request to a group.
    Request { open: OpenRequest, request: Request },
    /// Many requests.
    Requests(Vec<(OpenRequest, Request)>),
    /// The deadline of a request is over, and its thread has no answer yet.
    TimedOut(Arc<Waiter>),
    /// A read waits until the state is fresh enough, or until this time.
    ReadWaits(GroupId, Time),
    /// A group to start, with its state machine.
    Start(Box<Start>),
    /// A report of the dispatch to the endpoint.
    Event(Event),
    /// A log write that ended after another thread had acquired the event loop.
    Written(Written),
    /// Disk work that ended on a thread.
    Disk(Completed),
    /// One of the server's own threads caught a defect: the server stops.
    Defect(String),
    /// An address that was looked up.
    Resolved(Resolved),
    /// A session object that the loop wakes at this time.
    Wake(Arc<dyn Recipient>, Time),
    /// Work that the dispatch could not do now. It gets it again in a moment.
    Postponed(Work),
    /// New credentials for connections, or a warning about them.
    Credentials(Update),
    /// A request was refused because the queue was full: the host waits for room.
    Full,
    /// The host closes the server.
    Close,
}

/// The answer for the thread that starts a group.
pub(crate) type StartAnswer = Arc<Waiter<Result<(), StartError>>>;

/// A group to start.
pub(crate) struct Start {
    pub(crate) group: GroupId,
    pub(crate) machine: Box<dyn StateMachine>,
    pub(crate) applied: Revision,
    pub(crate) takes_work: bool,
    pub(crate) how: StartHow,
    pub(crate) answer: StartAnswer,
}
