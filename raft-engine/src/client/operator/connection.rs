//! An operator's connection to one server. Every call blocks, but never past its deadline.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_proto::apply::Unknown;
use raft_proto::client::wire::{End, Party, Reply, Request};
use raft_proto::client::{Heard, Link, OperatorAnswer, OperatorRequest};
use raft_proto::types::{ClusterId, GroupId, NotApplied, Outcome, ServerId};

use super::{ConnectFailure, OperatorError};
use crate::callback::is_in_callback;
use crate::net::blocking::{Deadline, Failure, Line};
use crate::net::plaintext::Plaintext;
use crate::net::tls;

/// The delay before reconnecting to a server that closed the connection.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

impl Failure {
    fn cause(&self) -> ConnectFailure {
        match self {
            Self::TimedOut => ConnectFailure::Silent,
            Self::Closed => ConnectFailure::Closed,
            Self::NotListening => ConnectFailure::NotListening,
            Self::Untrusted(_) => ConnectFailure::Untrusted,
            Self::Foreign(_) => ConnectFailure::Foreign,
            Self::Refused(_) => ConnectFailure::Refused,
            Self::Broken(_) => ConnectFailure::Other,
        }
    }
}

/// The settings needed to connect to a cluster's servers.
#[derive(Clone)]
pub(super) struct Connector {
    pub(super) cluster: ClusterId,
    /// `None` if connections are not encrypted.
    pub(super) credentials: Option<Arc<tls::Credentials>>,
    pub(super) plaintext: Plaintext,
    pub(super) takes_backups: bool,
}

impl Connector {
    /// Connects to server `to` at `address`, or to any server at that address if `to` is `None`. If the server closes
    /// the connection, retries for `start_time` from then on.
    pub(super) fn dial(
        &self,
        start_time: Duration,
        address: &str,
        to: Option<ServerId>,
        deadline: Deadline,
    ) -> Result<Connection, OperatorError> {
        if is_in_callback() {
            return Err(OperatorError::InCallback);
        }

        let mut retry_until: Option<Deadline> = None;
        loop {
            let may_retry = retry_until.map_or(!start_time.is_zero(), |until| until.left().is_ok());
            let failure = match self.try_dial(address, to, deadline) {
                // A server that has just started is not ready yet.
                Err(Failure::Closed) if may_retry && deadline.left().is_ok() => {
                    retry_until.get_or_insert_with(|| Deadline::after(start_time));
                    std::thread::park_timeout(RETRY_INTERVAL);
                    continue;
                }
                Err(Failure::TimedOut) if retry_until.is_some() => Failure::Closed,
                Err(failure) => failure,
                Ok(connection) => return Ok(connection),
            };
            let (cause, message) = (failure.cause(), failure.to_string());
            return Err(OperatorError::NoConnection { address: address.into(), cause, message });
        }
    }

    fn try_dial(&self, address: &str, to: Option<ServerId>, deadline: Deadline) -> Result<Connection, Failure> {
        let greet = |line, until| self.greet(line, address, to, until);
        Line::dial(address, self.credentials.as_deref(), self.plaintext, deadline, greet)
    }

    fn greet(
        &self,
        mut line: Line,
        address: &str,
        to: Option<ServerId>,
        deadline: Deadline,
    ) -> Result<Connection, Failure> {
        let authenticated = match &self.credentials {
            Some(credentials) => Some(line.secure(credentials, deadline)?),
            None => None,
        };

        let party = if self.takes_backups { Party::Backup { server: to } } else { Party::Operator { server: to } };
        let mut link = Link::new(&self.cluster, party, authenticated);
        line.write(link.take_output().into_iter().collect(), deadline)?;

        let address = address.to_owned();
        let mut connection =
            Connection { line, link, received: Bytes::new(), reads: 0, calls: 0, address, server: ServerId(0) };
        match connection.receive(deadline)? {
            Heard::Welcome { server, .. } if to.is_none_or(|to| to == server) => {
                Ok(Connection { server, ..connection })
            }
            Heard::Welcome { server, .. } => {
                Err(Failure::Refused(format!("this address now belongs to server {server}")))
            }
            Heard::Refused { text, .. } | Heard::Denied { text } => Err(Failure::Refused(text)),
            Heard::Deleted => Err(Failure::Refused("the server treated this operator as a client".into())),
            Heard::Reply(_) => unreachable!("a link does not accept replies before the welcome"),
        }
    }
}

/// A connection to a server that has accepted this operator.
pub(super) struct Connection {
    line: Line,
    link: Link,
    received: Bytes,
    /// How often bytes have arrived.
    reads: u64,
    calls: u64,
    address: String,
    pub(super) server: ServerId,
}

impl Connection {
    /// Whether the server has neither sent anything nor closed the connection since its last response.
    pub(super) fn is_open(&self) -> bool {
        self.line.is_silent()
    }

    /// Whether the server's release has this request.
    pub(super) fn supports(&self, request: &OperatorRequest) -> bool {
        self.link.version() >= Some(request.first_version())
    }

    /// Sends a request and waits for the response.
    pub(super) fn ask(
        &mut self,
        group: GroupId,
        request: &OperatorRequest,
        deadline: Deadline,
    ) -> Result<OperatorAnswer, OperatorError> {
        let sent = self.send(group, request, deadline)?;
        match self.answer(deadline)? {
            (call, answer) if call == sent => Ok(answer),
            _ => Err(self.lost("the server responded to a different request")),
        }
    }

    /// Sends several requests at once, and returns their responses in the same order. Times out only if the server is
    /// silent for `timeout`, so that a slow link does not fail a large response.
    pub(super) fn ask_all(
        &mut self,
        requests: &[(GroupId, OperatorRequest)],
        timeout: Duration,
    ) -> Result<Vec<OperatorAnswer>, OperatorError> {
        if !requests.iter().all(|(_, request)| self.supports(request)) {
            let reason = NotApplied::InvalidState("the server's release does not have this request".into());
            return Ok(vec![OperatorAnswer::Ended(Outcome::NotApplied(reason)); requests.len()]);
        }

        let first = self.calls + 1;
        for (group, request) in requests {
            self.send(*group, request, Deadline::after(timeout))?;
        }

        let mut answers = BTreeMap::new();
        while answers.len() < requests.len() {
            let reads = self.reads;
            match self.answer(Deadline::after(timeout)) {
                Ok((call, answer)) if (first..=self.calls).contains(&call) => _ = answers.insert(call, answer),
                Ok(_) => return Err(self.lost("the server responded to a different request")),
                Err(OperatorError::Unknown(Unknown::TimedOut)) if self.reads > reads => {}
                Err(error) => return Err(error),
            }
        }
        Ok(answers.into_values().collect())
    }

    /// Sends a request and returns its call number.
    fn send(&mut self, group: GroupId, request: &OperatorRequest, deadline: Deadline) -> Result<u64, OperatorError> {
        if is_in_callback() {
            return Err(OperatorError::InCallback);
        }

        self.calls += 1;
        self.link.call(self.calls, Request::Operate { group, request: request.clone() });
        let Some(frame) = self.link.take_output().filter(|frame| frame.len() <= OperatorRequest::MAX_BYTES) else {
            let limit = OperatorRequest::MAX_BYTES;
            let reason = format!("the request is larger than {limit} bytes: make fewer changes per request");
            return Err(OperatorError::NotApplied(NotApplied::InvalidState(reason)));
        };
        self.line.write([frame].into(), deadline).map(|()| self.calls).map_err(|failure| self.error_of(&failure))
    }

    /// Waits for the next response and returns it with its call number.
    fn answer(&mut self, deadline: Deadline) -> Result<(u64, OperatorAnswer), OperatorError> {
        match self.receive(deadline).map_err(|failure| self.error_of(&failure))? {
            Heard::Reply(Reply::Answer { id, end: End::Operated(answer) }) => Ok((id, *answer)),
            _ => Err(self.lost("the server responded to a different request")),
        }
    }

    fn error_of(&self, failure: &Failure) -> OperatorError {
        if matches!(failure, Failure::TimedOut) {
            OperatorError::Unknown(Unknown::TimedOut)
        } else {
            self.lost(failure)
        }
    }

    pub(super) fn lost(&self, message: impl ToString) -> OperatorError {
        OperatorError::ConnectionLost { address: self.address.clone(), message: message.to_string() }
    }

    fn receive(&mut self, deadline: Deadline) -> Result<Heard, Failure> {
        loop {
            let reply = self.link.receive(&mut self.received);
            if let Some(reply) = reply.map_err(|violation| {
                Failure::Foreign(format!(
                    "the peer is not a libraft server, or it uses TLS and this side does not: {violation}"
                ))
            })? {
                return Ok(reply);
            }
            self.received = self.line.read(deadline)?;
            self.reads += 1;
        }
    }
}
