//! The application's handle to a client.

use std::os::fd::BorrowedFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use raft_proto::apply::Completion;
use raft_proto::client::{CALL_BYTES, Tag, WAIT_GRACE};
use raft_proto::types::{Consistency, Entry, Lineage, ServerId, Time};

use super::config::ClientConfig;
use super::event_loop::{Cost, EventLoop};
use crate::api::group::{Applied, QueryRequest, QueryResponse};
use crate::callback::is_in_callback;
use crate::error::{CallError, DispatchError, OpenError, Refused, result_of};
use crate::os::forks;
use crate::requests::pending::Pending;
use crate::requests::proposal::{AsProposal, Proposal};

/// A client that uses a group's state machine over the network without being a member. The members must have
/// `client_listen` set.
///
/// The handle is thread-safe and cheap to clone, and all clones refer to the same client. The client closes when the
/// last clone is dropped.
///
/// A client uses one background thread and multiplexes all calls over one connection. It finds the leader, discovers
/// the addresses of all members, and fails over when a member goes down or stops making progress. Calls are retried
/// until their `timeout` expires.
///
/// **Each command is applied at most once, and never after a command that this client proposed later.** The client
/// maintains a session to guarantee this. Queries do not wait for pending commands.
///
/// After a `fork`, the first call in the child opens a new connection and a new session. The parent's pending calls
/// never complete in the child.
///
/// # Examples
///
/// ```no_run
/// use std::time::Duration;
///
/// use raft_engine::{Client, ClientConfig, Consistency};
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let mut config = ClientConfig::new("shop", ["10.0.0.1:7200", "10.0.0.2:7200"]);
/// config.set("credentials_file", "/etc/shop/web.pem")?;
/// let client = Client::connect(config)?;
///
/// let timeout = Duration::from_secs(5);
/// let applied = client.propose("sell 1", timeout)?;
/// let response = client.query("stock".into(), Consistency::AtLeast(applied.revision), timeout)?;
/// println!("in stock: {:?}", response.result);
/// # Ok(())
/// # }
/// ```
///
/// # Blocking, submitted and async requests
///
/// As with [`Group`](crate::Group), methods without a suffix block, `_submit` methods return immediately, and `_async`
/// methods return a future. Use [`Client::poll`] to receive the completions of submitted calls.
///
/// Any call can fail with:
///
/// - [`NotApplied::Unavailable`](crate::NotApplied::Unavailable), or the last rejection from a member, if the timeout
///   expires.
/// - [`NotApplied::Denied`](crate::NotApplied::Denied) if all members reject the client, or its credentials are
///   read-only, expired, revoked or not valid for the group.
/// - [`Refused::Full`] if pending calls have used up `queue_bytes`. A blocking call waits for capacity first.
#[derive(Clone)]
pub struct Client(Arc<Handle>);

struct Handle {
    config: ClientConfig,
    first: InProcess,
    /// Keeps a closed client closed in children that are forked later.
    is_closed: AtomicBool,
}

/// The client's state in one process, linked to its state in the next forked child that uses it. A child never uses its
/// parent's event loop, whose locks may never be released.
struct InProcess {
    forks: u32,
    event_loop: Arc<EventLoop>,
    child: OnceLock<Box<InProcess>>,
}

impl Client {
    /// Creates a client and starts connecting in the background.
    ///
    /// Blocks only while reading the credential files. The first request waits for the connection.
    ///
    /// # Errors
    /// Fails if the settings or credentials are invalid, or the system is out of file descriptors or threads.
    pub fn connect(config: ClientConfig) -> Result<Self, OpenError> {
        let first = InProcess::start(&config, Vec::new())?;
        Ok(Self(Arc::new(Handle { config, first, is_closed: false.into() })))
    }

    /// Proposes a command and blocks until its result is available.
    ///
    /// # Errors
    /// - [`CallError::Rejected`] if the state machine rejected the command. The revision is 0 if it did so in
    ///   [`validate`](crate::StateMachine::validate).
    /// - [`CallError::Unknown`] if the timeout or the session expired, or a retry was rejected.
    /// - [`CallError::ReplyForgotten`] if a retry found that the command was already applied, but its result was
    ///   discarded because the outstanding results exceeded `session_reply_bytes` in total.
    pub fn propose(&self, command: impl AsProposal, timeout: Duration) -> Result<Applied, CallError> {
        result_of(self.run_command(command.as_proposal(), timeout, None)?).map(Applied::of)
    }

    /// Like [`Client::propose`], for language bindings that must handle signals while they block.
    ///
    /// The calling thread runs `is_interrupted` about every 50 ms, without holding any lock. If it returns true, the
    /// call is [canceled](Client::cancel).
    ///
    /// # Errors
    /// Fails if the command is not accepted. It does not wait for capacity.
    #[doc(hidden)]
    pub fn propose_interruptibly(
        &self,
        proposal: Proposal<'_>,
        timeout: Duration,
        is_interrupted: &mut dyn FnMut() -> bool,
    ) -> Result<Completion, Refused> {
        self.run_command(proposal, timeout, Some(is_interrupted))
    }

    fn run_command(
        &self,
        proposal: Proposal<'_>,
        timeout: Duration,
        is_interrupted: Option<&mut dyn FnMut() -> bool>,
    ) -> Result<Completion, Refused> {
        let event_loop = self.loop_for_blocking_call()?;
        let (cost, deadline) = (Cost::Commands(cost_bytes([proposal.data.len()])?), event_loop.clock.now() + timeout);
        let (data, options) = (Bytes::copy_from_slice(proposal.data), proposal.options());
        event_loop.call(cost, (deadline, deadline), is_interrupted, |client, tag| {
            client.propose(tag, data, options, deadline)
        })
    }

    /// Async version of [`Client::propose`]. Never blocks.
    pub fn propose_async(&self, command: impl AsProposal, timeout: Duration) -> Pending<Applied> {
        let proposal = command.as_proposal();
        let (data, options) = (proposal.data, proposal.options());
        let slot = self.event_loop().and_then(|event_loop| {
            let (cost, deadline) = (Cost::Commands(cost_bytes([data.len()])?), event_loop.clock.now() + timeout);
            let data = Bytes::copy_from_slice(data);
            event_loop.submit_to_await(cost, |client, tag| client.propose(tag, data, options, deadline))
        });
        Pending::new(slot, Applied::of)
    }

    /// Submits a batch of commands in order, without blocking.
    ///
    /// Either all commands are accepted or none are, and each one produces its own completion.
    ///
    /// # Errors
    /// Fails if the commands are not accepted.
    pub fn propose_submit<'a, P>(&self, proposals: P, timeout: Duration) -> Result<(), Refused>
    where
        P: IntoIterator<Item = Proposal<'a>, IntoIter: Clone>,
    {
        let (proposals, event_loop) = (proposals.into_iter(), self.event_loop()?);
        let (count, bytes) =
            (proposals.clone().count(), cost_bytes(proposals.clone().map(|proposal| proposal.data.len()))?);

        let mut all = Vec::with_capacity(bytes - count * CALL_BYTES);
        for proposal in proposals.clone() {
            all.extend_from_slice(proposal.data);
        }

        let (mut all, deadline) = (Bytes::from(all), event_loop.clock.now() + timeout);
        event_loop.submit(Cost::Commands(bytes), count, |client| {
            for proposal in proposals {
                client.propose(
                    Tag::Submitted(proposal.tag),
                    all.split_to(proposal.data.len()),
                    proposal.options(),
                    deadline,
                );
            }
        })
    }

    /// Runs [`StateMachine::query`](crate::StateMachine::query) on a member and blocks until it has replied.
    ///
    /// # Errors
    /// Returns [`NotApplied::Failed`](crate::NotApplied::Failed) with the state machine's message if the query fails.
    pub fn query(
        &self,
        request: Bytes,
        consistency: Consistency,
        timeout: Duration,
    ) -> Result<QueryResponse, CallError> {
        result_of(self.run_query(QueryRequest::new(0, request, consistency), timeout, None)?).map(QueryResponse::of)
    }

    /// Like [`Client::query`], but allows the state machine to leave the query pending until it can be answered. If the
    /// member fails in the meantime, the query continues on another member.
    ///
    /// # Errors
    /// See [`Group::wait`](crate::Group::wait).
    pub fn wait(
        &self,
        request: Bytes,
        consistency: Consistency,
        timeout: Duration,
    ) -> Result<QueryResponse, CallError> {
        let query = QueryRequest::new(0, request, consistency).waiting();
        result_of(self.run_query(query, timeout, None)?).map(QueryResponse::of)
    }

    /// Runs a query in the same way as [`Client::propose_interruptibly`] proposes a command.
    ///
    /// # Errors
    /// Fails if the query is not accepted. It does not wait for capacity.
    #[doc(hidden)]
    pub fn query_interruptibly(
        &self,
        query: QueryRequest,
        timeout: Duration,
        is_interrupted: &mut dyn FnMut() -> bool,
    ) -> Result<Completion, Refused> {
        self.run_query(query, timeout, Some(is_interrupted))
    }

    fn run_query(
        &self,
        query: QueryRequest,
        timeout: Duration,
        is_interrupted: Option<&mut dyn FnMut() -> bool>,
    ) -> Result<Completion, Refused> {
        let (QueryRequest { consistency, request, may_wait, .. }, event_loop) = (query, self.loop_for_blocking_call()?);
        let (cost, deadline) = (Cost::Queries(cost_bytes([request.len()])?), event_loop.clock.now() + timeout);
        let times = (deadline, deadline + WAIT_GRACE);
        event_loop.call(cost, times, is_interrupted, |client, tag| {
            client.query(tag, request, consistency, deadline, may_wait)
        })
    }

    /// Async version of [`Client::query`]. Never blocks.
    pub fn query_async(&self, request: Bytes, consistency: Consistency, timeout: Duration) -> Pending<QueryResponse> {
        self.run_query_async(QueryRequest::new(0, request, consistency), timeout)
    }

    /// Async version of [`Client::wait`]. Never blocks.
    pub fn wait_async(&self, request: Bytes, consistency: Consistency, timeout: Duration) -> Pending<QueryResponse> {
        self.run_query_async(QueryRequest::new(0, request, consistency).waiting(), timeout)
    }

    fn run_query_async(&self, query: QueryRequest, timeout: Duration) -> Pending<QueryResponse> {
        let QueryRequest { consistency, request, may_wait, .. } = query;
        let slot = self.event_loop().and_then(|event_loop| {
            let (cost, deadline) = (Cost::Queries(cost_bytes([request.len()])?), event_loop.clock.now() + timeout);
            event_loop.submit_to_await(cost, |client, tag| client.query(tag, request, consistency, deadline, may_wait))
        });
        Pending::new(slot, QueryResponse::of)
    }

    /// Submits a batch of queries without blocking.
    ///
    /// Either all queries are accepted or none are, and each one produces its own completion, which contains the reply.
    ///
    /// # Errors
    /// Fails if the queries are not accepted.
    pub fn query_submit(
        &self,
        queries: impl IntoIterator<Item = QueryRequest>,
        timeout: Duration,
    ) -> Result<(), Refused> {
        let (queries, event_loop) = (Vec::from_iter(queries), self.event_loop()?);
        let (bytes, deadline) =
            (cost_bytes(queries.iter().map(|query| query.request.len()))?, event_loop.clock.now() + timeout);
        event_loop.submit(Cost::Queries(bytes), queries.len(), |client| {
            for QueryRequest { tag, consistency, request, may_wait } in queries {
                client.query(Tag::Submitted(tag), request, consistency, deadline, may_wait);
            }
        })
    }

    /// Cancels the submitted calls with this tag. Never blocks.
    ///
    /// The calls complete immediately with [`NotApplied::Cancelled`](crate::NotApplied::Cancelled), except that a
    /// command that was already sent completes with an unknown outcome. Calls that have already completed are not
    /// affected.
    pub fn cancel(&self, tag: u64) {
        if let Some(event_loop) = self.0.current_loop() {
            event_loop.cancel(tag);
        }
    }

    /// Returns the completions of submitted calls, or an empty vector if none arrive within `timeout`.
    ///
    /// Several threads may call this method. Submitted calls make progress even if no thread is polling.
    ///
    /// # Errors
    /// - [`DispatchError::Closed`] if the client is closed and no completions remain.
    /// - [`DispatchError::InCallback`] if called from a callback with a nonzero timeout.
    pub fn poll(&self, timeout: Duration) -> Result<Vec<Completion>, DispatchError> {
        if !timeout.is_zero() && is_in_callback() {
            return Err(DispatchError::InCallback);
        }
        let event_loop = self.event_loop().map_err(|refused| match refused {
            Refused::Closed => DispatchError::Closed,
            _ => DispatchError::Forked,
        })?;
        let deadline = if timeout.is_zero() { Time(0) } else { event_loop.clock.now() + timeout };
        event_loop.poll(deadline).ok_or(DispatchError::Closed)
    }

    /// Returns a file descriptor to register with the application's event loop.
    ///
    /// The descriptor is readable while [`Client::poll`] has completions to return, and after the client is closed. Use
    /// it only to wait for readiness; do not read from it or write to it. A forked child gets a different descriptor.
    ///
    /// # Errors
    /// Returns [`Refused::Forked`] if the client could not be started in this forked child.
    pub fn descriptor(&self) -> Result<BorrowedFd<'_>, Refused> {
        self.event_loop()?.descriptor()
    }

    /// Returns the group's lineage, or `None` until a member has responded. Never blocks.
    ///
    /// The lineage changes when the group is recovered or bootstrapped again. Values obtained before such a change,
    /// such as revisions, are no longer meaningful.
    pub fn lineage(&self) -> Option<Lineage> {
        self.0.current_loop()?.state().client.lineage()
    }

    /// Returns when the client's credentials expire, in seconds since the Unix epoch, for use as a metric. Returns
    /// `None` if they never expire or the client is closed.
    ///
    /// Blocks while reading the credential files, so that the result reflects a renewal.
    pub fn credentials_expiry(&self) -> Option<u64> {
        self.event_loop().ok()?.state().credentials_expiry()
    }

    /// Returns the member that the client is connected to, if any. Never blocks.
    pub fn server(&self) -> Option<ServerId> {
        self.0.current_loop()?.state().client.server()
    }

    /// Returns the configured and discovered member addresses, starting with the one in use. Never blocks.
    pub fn addresses(&self) -> Vec<String> {
        self.0
            .current_loop()
            .map_or_else(|| self.0.config.addresses.clone(), |event_loop| event_loop.state().client.addresses())
    }

    /// Closes the client and completes its pending calls.
    ///
    /// Commands that were already sent complete with an unknown outcome. The completions can still be polled afterward.
    /// In a forked child, this closes only the child's client.
    pub fn close(&self) {
        self.0.is_closed.store(true, Ordering::Release);
        if let Some(event_loop) = self.0.current_loop() {
            event_loop.close();
        }
    }

    fn loop_for_blocking_call(&self) -> Result<&EventLoop, Refused> {
        if is_in_callback() { Err(Refused::InCallback) } else { self.event_loop() }
    }

    /// Returns this process's event loop, starting a new one in a forked child.
    fn event_loop(&self) -> Result<&EventLoop, Refused> {
        let last = self.0.last();
        if last.forks != forks::count() {
            if self.0.is_closed.load(Ordering::Acquire) {
                return Err(Refused::Closed);
            }
            let started =
                InProcess::start(&self.0.config, last.event_loop.try_addresses()).map_err(|_| Refused::Forked)?;
            // Another thread in the child may have won the race.
            last.child.set(Box::new(started)).unwrap_or_else(|own| own.event_loop.close());
        }
        Ok(&self.0.last().event_loop)
    }
}

/// Returns the total memory cost of calls with these payload sizes.
fn cost_bytes(lengths: impl IntoIterator<Item = usize>) -> Result<usize, Refused> {
    let limit_bytes = Entry::MAX_COMMAND_BYTES;
    let mut total_bytes = 0;
    for (position, bytes) in lengths.into_iter().enumerate() {
        if bytes > limit_bytes {
            return Err(Refused::TooLarge { position, bytes, limit_bytes });
        }
        total_bytes += CALL_BYTES + bytes;
    }
    Ok(total_bytes)
}

impl InProcess {
    /// `learned` contains the addresses that the parent process had discovered.
    fn start(config: &ClientConfig, learned: Vec<String>) -> Result<Self, OpenError> {
        forks::watch();
        let mut options = config.options()?;
        if !learned.is_empty() {
            options.contacts = learned;
        }
        Ok(Self { forks: forks::count(), event_loop: EventLoop::start(config, options)?, child: OnceLock::new() })
    }
}

impl Handle {
    fn last(&self) -> &InProcess {
        std::iter::successors(Some(&self.first), |process| process.child.get().map(Box::as_ref))
            .last()
            .unwrap_or(&self.first)
    }

    /// Returns this process's event loop, if it has been started.
    fn current_loop(&self) -> Option<&EventLoop> {
        Some(self.last()).filter(|last| last.forks == forks::count()).map(|last| &*last.event_loop)
    }
}

impl Drop for InProcess {
    fn drop(&mut self) {
        if self.forks == forks::count() {
            self.event_loop.close();
        } else {
            // Dropping the parent's sockets would deregister them from the poller that both processes share.
            std::mem::forget(self.event_loop.clone());
        }
    }
}
