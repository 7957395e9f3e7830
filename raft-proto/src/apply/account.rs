//! The memory that clients hold, and whether they still want their queries.
//!
//! The endpoint and the executors share this state, because an executor must check it immediately before it runs a
//! query, and a message would arrive too late. The counters only guide decisions and never publish other data, so
//! relaxed ordering is sufficient.
//!
//! Each connection has a small *reserve* that nobody else can use. Beyond their reserves, all clients share
//! `max_client_bytes`, of which one connection may use a quarter, and all connections of one name three quarters.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

use crate::types::{ConnectionId, Entry, NotApplied, RequestId};

/// The memory reserved for each connection, in bytes.
pub(crate) const RESERVE_BYTES: usize = 16 << 10;

/// A number of bytes that several threads may update.
#[derive(Debug, Default)]
pub(crate) struct Meter(AtomicUsize);

impl Meter {
    pub(crate) fn get(&self) -> usize {
        self.0.load(Relaxed)
    }

    pub(crate) fn set(&self, bytes: usize) {
        self.0.store(bytes, Relaxed);
    }

    /// Records that something that held `before` bytes now holds `after` bytes.
    pub(crate) fn change(&self, before: usize, after: usize) {
        if before != after {
            self.0.fetch_add(after.wrapping_sub(before), Relaxed);
        }
    }
}

/// The memory of all of a server's clients.
#[derive(Debug, Default)]
pub(crate) struct Budget {
    /// The value of `max_client_bytes`.
    pub(crate) limit: Meter,
    pub(crate) held: Meter,
}

impl Budget {
    /// Returns the memory that the connections of one name may use together, in bytes.
    pub(crate) fn name_share_bytes(&self) -> usize {
        self.limit.get() / 4 * 3
    }

    /// Returns the maximum size of a call or response, in bytes. The margin is for the overhead of a command.
    pub(crate) fn max_call_bytes(&self) -> usize {
        self.name_share_bytes().min(Entry::MAX_COMMAND_BYTES + 512)
    }
}

/// The memory of one client connection.
#[derive(Debug)]
pub(crate) struct Account {
    pub(crate) connection: ConnectionId,
    pub(crate) budget: Arc<Budget>,
    /// The memory of all connections with this client's name.
    pub(crate) name: Arc<Meter>,
    /// The connection's calls, other than waiting queries.
    pub(crate) calls: Meter,
    /// The connection's responses, from when they are computed until the operating system accepts them.
    pub(crate) responses: Meter,
    /// The room that the last response needed, whether or not it fit. The size of the next response is unknown until it
    /// has been computed, so no query runs without this much room.
    pub(crate) expected: Meter,
    /// The request ID of the query or validation that the state machine is running, or 0.
    running: AtomicU64,
}

impl Account {
    pub(crate) fn new(connection: ConnectionId, budget: Arc<Budget>, name: Arc<Meter>) -> Self {
        let (calls, responses, expected, running) = Default::default();
        Self { connection, budget, name, calls, responses, expected, running }
    }

    /// Returns whether the client's name and the server both have room for `bytes` more.
    pub(crate) fn has_shared_room(&self, bytes: usize) -> bool {
        let Budget { limit, held } = &*self.budget;
        self.name.get() + bytes <= self.budget.name_share_bytes() && held.get() + bytes <= limit.get()
    }

    fn has_room_for_response(&self, bytes: usize) -> bool {
        let unread_bytes = self.responses.get();
        let own_bytes = self.calls.get() + unread_bytes + bytes;
        // A single large response may exceed the connection's quarter.
        let has_share = unread_bytes <= RESERVE_BYTES || own_bytes <= self.budget.limit.get() / 4;
        bytes == 0 || own_bytes <= RESERVE_BYTES || has_share && self.has_shared_room(bytes)
    }

    /// Accounts for a response on its way from an executor to the endpoint.
    pub(crate) fn change_response(&self, before: usize, after: usize) {
        for meter in [&self.responses, &self.name, &self.budget.held] {
            meter.change(before, after);
        }
    }

    /// Returns the client's query or validation that the state machine is running, if any.
    pub(crate) fn running(&self) -> Option<RequestId> {
        Some(RequestId(self.running.load(Relaxed))).filter(|it| it.0 != 0)
    }
}

/// Links a query or a validation to a client's connection. For a query, the endpoint and the executor each hold a copy.
#[derive(Clone, Debug)]
pub struct Ticket(Arc<TicketState>);

#[derive(Debug)]
struct TicketState {
    account: Arc<Account>,
    /// The memory charged for the query, which its response takes over.
    bytes: usize,
    is_cancelled: AtomicBool,
}

impl Ticket {
    pub(crate) fn new(account: Arc<Account>, bytes: usize) -> Self {
        Self(Arc::new(TicketState { account, bytes, is_cancelled: AtomicBool::new(false) }))
    }

    pub(crate) fn account(&self) -> &Account {
        &self.0.account
    }

    /// Records that the client has canceled the query or has disconnected.
    pub(crate) fn cancel(&self) {
        self.0.is_cancelled.store(true, Relaxed);
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        self.0.is_cancelled.load(Relaxed)
    }

    /// Records that the query starts to run, unless its client no longer wants a response or has no room for one.
    pub(super) fn begin(&self, request_id: RequestId) -> Result<(), NotApplied> {
        let account = self.account();
        if self.is_cancelled() {
            return Err(NotApplied::Cancelled);
        }
        if !account.has_room_for_response(account.expected.get()) {
            return Err(NotApplied::Overloaded);
        }

        self.run(request_id);
        Ok(())
    }

    /// Records that the callback for this request starts to run.
    pub(super) fn run(&self, request_id: RequestId) {
        self.account().running.store(request_id.0, Relaxed);
    }

    /// Records that the callback no longer runs.
    pub(super) fn end(&self) {
        self.account().running.store(0, Relaxed);
    }

    /// Charges for the query's response. On error the response must be discarded, which is safe because a query can be
    /// retried.
    pub(super) fn charge(&self, response_bytes: usize) -> Result<(), NotApplied> {
        let account = self.account();
        if response_bytes > account.budget.max_call_bytes() {
            return Err(NotApplied::TooLarge);
        }

        let added_bytes = response_bytes.saturating_sub(self.0.bytes);
        account.expected.set(added_bytes);
        if !account.has_room_for_response(added_bytes) {
            return Err(NotApplied::Overloaded);
        }

        account.change_response(0, response_bytes);
        Ok(())
    }
}

impl PartialEq for Ticket {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Ticket {}
