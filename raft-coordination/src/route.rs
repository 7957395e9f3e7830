//! Routes a client's commands and queries to the group, through either the local member or a remote engine client.
//!
//! Both transports retry automatically and apply commands exactly once, in order. This module only needs to retry
//! requests that a member rejected because it had not begun its lineage.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use raft_engine::service::{decode, encode};
use raft_engine::{CallError, ClientConfig, Consistency, Proposal};
use serde::de::DeserializeOwned;

use crate::clock::{Deadline, lock};
use crate::command::{Command, Outcome, Process};
use crate::error::Error;
use crate::holding::Holding;
use crate::member::Member;
use crate::request::Request;

/// The delay before retrying a member that was not ready.
const PAUSE: Duration = Duration::from_millis(10);

pub(crate) enum Transport {
    Member(Arc<Member>),
    Remote(Box<Remote>),
}

pub(crate) struct Remote {
    pub(crate) config: ClientConfig,
    pub(crate) client: raft_engine::Client,
    /// A separate connection for renewals. Commands are ordered, so on the main connection a renewal could be stuck
    /// behind a large transaction that the member has no room for.
    for_renewals: OnceLock<raft_engine::Client>,
}

impl Remote {
    pub(crate) fn transport(config: ClientConfig, client: raft_engine::Client) -> Transport {
        Transport::Remote(Box::new(Self { config, client, for_renewals: OnceLock::new() }))
    }

    fn for_renewals(&self) -> &raft_engine::Client {
        self.for_renewals.get_or_init(|| {
            let mut config = self.config.clone();
            config.addresses = self.client.addresses();
            raft_engine::Client::connect(config).unwrap_or_else(|_| self.client.clone())
        })
    }
}

pub(crate) struct Route {
    pub(crate) transport: Transport,
    pub(crate) holding: Arc<Holding>,
    /// A random ID that distinguishes this client from all others.
    pub(crate) owner: u64,
    /// Whether a command may be in flight with no thread waiting for it.
    pub(crate) has_submitted: AtomicBool,
}

impl Route {
    pub(crate) fn new(transport: Transport) -> Result<Self, Error> {
        let owner = getrandom::u64().map_err(|error| Error::Start(format!("cannot generate a client ID: {error}")))?;
        let holding =
            if let Transport::Member(member) = &transport { member.shared.holding.clone() } else { Arc::default() };
        Ok(Self { transport, holding, owner: owner.max(1), has_submitted: false.into() })
    }

    /// Retries `attempt` until the deadline while it fails with `Unavailable`. Always makes at least one attempt.
    fn retry<T>(&self, deadline: Deadline, attempt: impl Fn() -> Result<T, Error>) -> Result<T, Error> {
        loop {
            match self.holding.why_closed().map_or_else(&attempt, Err) {
                Err(error @ Error::Unavailable(_)) => {
                    self.holding.pause(PAUSE.min(deadline.left()));
                    if deadline.is_over() {
                        return Err(self.holding.why_closed().unwrap_or(error));
                    }
                }
                ended => return ended,
            }
        }
    }

    /// Proposes a command, and waits for its outcome.
    pub(crate) fn propose(&self, command: &Command, deadline: Deadline) -> Result<Outcome, Error> {
        // Previously submitted commands complete before this one.
        let had_submitted = self.has_submitted.swap(false, Ordering::AcqRel);
        let outcome = self.propose_by(|remote| &remote.client, command, deadline);
        outcome.inspect_err(|_| _ = self.has_submitted.fetch_or(had_submitted, Ordering::AcqRel))
    }

    fn propose_by(
        &self,
        client_of: fn(&Remote) -> &raft_engine::Client,
        command: &Command,
        deadline: Deadline,
    ) -> Result<Outcome, Error> {
        let data = encode(command);
        // An overload must not cost a holder its leases.
        let proposal = Proposal::new(0, &data).with_urgency(matches!(command, Command::Renew { .. }));
        self.retry(deadline, || {
            let applied = match &self.transport {
                Transport::Member(member) => {
                    member.check_begun().map(|()| member.propose(proposal, deadline.left()))?
                }
                Transport::Remote(remote) => client_of(remote).propose(proposal, deadline.left()),
            };
            decode(&applied?.result).map_err(|_| Error::OutcomeUnknown(OTHER_MACHINE.into()))?
        })
    }

    /// Proposes a command that ends a lease. On failure, it is retried in the background until the group responds or
    /// the client is closed.
    pub(crate) fn propose_or_submit(&self, command: &Command, deadline: Deadline) -> Result<(), Error> {
        let result = self.propose(command, deadline);
        if matches!(result, Err(Error::Unavailable(_) | Error::OutcomeUnknown(_))) {
            self.submit(command);
        }
        result.map(drop)
    }

    /// Proposes a command without a deadline and without blocking. If the engine's queue is full, the command is
    /// dropped and the lease expires at its deadline.
    pub(crate) fn submit(&self, command: &Command) {
        let data = encode(command);
        let proposal = [Proposal::new(0, &data)];
        let _ = match &self.transport {
            Transport::Member(member) => member.session.propose_submit(proposal, Duration::MAX),
            Transport::Remote(remote) => {
                drop(remote.client.poll(Duration::ZERO));
                remote.client.propose_submit(proposal, Duration::MAX)
            }
        };
        self.has_submitted.store(true, Ordering::Release);
    }

    /// Runs a query.
    pub(crate) fn query<T: DeserializeOwned>(
        &self,
        request: &Request,
        consistency: Consistency,
        deadline: Deadline,
    ) -> Result<T, Error> {
        self.ask(request, deadline, |request| match &self.transport {
            Transport::Member(member) => member.query(request, consistency, deadline.left()),
            Transport::Remote(remote) => Ok(remote.client.query(request, consistency, deadline.left())?.result),
        })
    }

    /// Runs a query that the state machine may hold until the deadline. The call can take one second longer.
    pub(crate) fn wait<T: DeserializeOwned>(
        &self,
        request: &Request,
        consistency: Consistency,
        deadline: Deadline,
    ) -> Result<T, Error> {
        self.ask(request, deadline, |request| match &self.transport {
            Transport::Member(member) => {
                member.wait(request, consistency, deadline.left().max(Duration::from_millis(1)))
            }
            Transport::Remote(remote) => Ok(remote.client.wait(request, consistency, deadline.left())?.result),
        })
    }

    fn ask<T: DeserializeOwned>(
        &self,
        request: &Request,
        deadline: Deadline,
        attempt: impl Fn(Bytes) -> Result<Bytes, CallError>,
    ) -> Result<T, Error> {
        let request = Bytes::from(encode(request));
        self.retry(deadline, || {
            let answer = attempt(request.clone()).map_err(Error::of_read)?;
            decode(&answer).map_err(|_| Error::Invalid(OTHER_MACHINE.into()))?
        })
    }

    /// Waits until the client may request a lease. Returns the client's process if it is a member.
    pub(crate) fn check_grant(&self, ttl: Duration, deadline: Deadline) -> Result<Option<Process>, Error> {
        match &self.transport {
            Transport::Member(member) => {
                self.retry(deadline, || member.check_grant(ttl, deadline)).map(|()| Some(member.process()))
            }
            // A remote client switches away from a member that is not applying commands.
            Transport::Remote(_) => Ok(None),
        }
    }

    /// Asks the group to renew leases. Returns those that have ended, which are then lost.
    pub(crate) fn send_renewal(&self, leases: &[u64], timeout: Duration) -> Result<Vec<u64>, Error> {
        let command = Command::Renew { owner: self.owner, leases: leases.to_vec() };
        let Outcome::Renewed { ended } = self.propose_by(Remote::for_renewals, &command, Deadline::after(timeout))?
        else {
            return Err(unexpected());
        };
        self.holding.forget(ended.iter().copied());
        Ok(ended)
    }

    /// Returns whether the local replica shows that a previously granted lease has ended. Always `false` for remote
    /// clients.
    pub(crate) fn has_ended(&self, lease: u64) -> bool {
        matches!(&self.transport, Transport::Member(member) if !lock(&member.shared.replica).state.leases.contains_key(&lease))
    }

    /// Interrupts all blocking calls. `last` is proposed before disconnecting.
    pub(crate) fn close(&self, last: Option<(Command, Duration)>) {
        let last = last.map(|(command, timeout)| (encode(&command), timeout));
        match &self.transport {
            Transport::Member(member) => {
                member.shared.close_client();
                last.map(|(data, timeout)| member.session.propose(data, timeout));
            }
            Transport::Remote(remote) => {
                last.map(|(data, timeout)| remote.client.propose(data, timeout));
                remote.client.close();
                remote.for_renewals.get_or_init(|| remote.client.clone()).close();
            }
        }
    }
}

const OTHER_MACHINE: &str = "cannot decode the response: this group runs a state machine other than coordination";

pub(crate) fn unexpected() -> Error {
    Error::OutcomeUnknown("the member's response does not match the request; this is a bug".into())
}
