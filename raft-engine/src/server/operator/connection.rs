//! A connection of an operator to one server. Every call waits, and for nothing longer than a deadline.

use std::collections::VecDeque;
use std::fmt;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use super::super::Plaintext;
use super::super::callback::is_in_callback;
use super::super::clock::Clock;
use super::super::resolve::Resolver;
use super::super::tls;
use super::super::{NotApplied, Unknown};
use super::{ConnectFailure, OperatorError};
use crate::driver::{ConnectionId, Frame, OperatorAnswer, OperatorClient, OperatorReply, OperatorRequest};
use crate::types::{ClusterId, GroupId, ServerId, Time};

/// How much is received at a time.
const BUFFER_BYTES: usize = 16 << 10;

/// A server closes connections until it has recovered its log. For so long, an operator tries again after a pause.
pub(super) const START_TIME: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(10);

/// The first byte of an alert and of a handshake (RFC 8446, section 5.1).
const TLS_RECORDS: [u8; 2] = [21, 22];

/// When the time of a call is over.
#[derive(Clone, Copy)]
pub(super) struct Deadline {
    clock: Clock,
    at: Time,
}

impl Deadline {
    pub(super) fn after(timeout: Duration) -> Self {
        let clock = Clock::new();
        Self { clock, at: clock.now() + timeout }
    }

    /// The time that is left: more than nothing.
    fn left(&self) -> io::Result<Duration> {
        let left = self.at.since(self.clock.now());
        if left.is_zero() { Err(ErrorKind::TimedOut.into()) } else { Ok(left) }
    }
}

/// Why a connection cannot be used any more.
enum Failure {
    TimedOut,
    /// The server closed it.
    Closed,
    /// The system of the server says that no process listens at the address.
    NotListening,
    /// The TLS handshake failed, for this reason.
    Untrusted(String),
    /// The first bytes of the other side are not those of a server that speaks as this operator does.
    Foreign(String),
    /// The server refused the operator, or is not the wanted one.
    Refused(String),
    /// What happened, for people.
    Broken(String),
}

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

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TimedOut => "it did not answer in time",
            Self::Closed => "the server closed the connection",
            Self::NotListening => "no program listens there",
            Self::Untrusted(message) | Self::Foreign(message) | Self::Refused(message) | Self::Broken(message) => {
                message
            }
        })
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            ErrorKind::TimedOut => Self::TimedOut,
            ErrorKind::ConnectionRefused => Self::NotListening,
            ErrorKind::ConnectionReset => Self::Closed,
            _ => Self::Broken(error.to_string()),
        }
    }
}

/// How servers of a cluster are reached.
pub(super) struct Way {
    pub(super) cluster: ClusterId,
    /// `None`: connections are not encrypted.
    pub(super) credentials: Option<Arc<tls::Credentials>>,
    pub(super) plaintext: Plaintext,
}

impl Way {
    /// Connects to server `to` at `address`; `None`: to any server that is there.
    pub(super) fn dial(
        &self,
        address: &str,
        to: Option<ServerId>,
        deadline: Deadline,
    ) -> Result<Connection, OperatorError> {
        self.dial_during(START_TIME, address, to, deadline)
    }

    /// As [`Way::dial`]. For `start_time`, tries again if the server closes the connection.
    pub(super) fn dial_during(
        &self,
        start_time: Duration,
        address: &str,
        to: Option<ServerId>,
        deadline: Deadline,
    ) -> Result<Connection, OperatorError> {
        if is_in_callback() {
            return Err(OperatorError::InCallback);
        }
        let patience = Deadline::after(start_time);
        let mut was_closed = false;
        loop {
            let failure = match self.try_dial(address, to, deadline) {
                // A server that has just started is not ready yet.
                Err(Failure::Closed) if patience.left().is_ok() && deadline.left().is_ok() => {
                    was_closed = true;
                    std::thread::park_timeout(PAUSE);
                    continue;
                }
                Err(Failure::TimedOut) if was_closed => Failure::Closed,
                Err(failure) => failure,
                Ok(connection) => return Ok(connection),
            };
            let (cause, message) = (failure.cause(), failure.to_string());
            return Err(OperatorError::NoConnection { address: address.into(), cause, message });
        }
    }

    fn try_dial(&self, address: &str, to: Option<ServerId>, deadline: Deadline) -> Result<Connection, Failure> {
        let stream = self.open(resolve(address, deadline)?, deadline)?;
        stream.set_nodelay(true)?;
        let session = self.credentials.as_ref().map(|credentials| tls::Session::dial(credentials));
        let mut line = Line { stream, session: session.transpose().map_err(Failure::Broken)?, speaks_tls: false };
        let authenticated = match &self.credentials {
            Some(credentials) => Some(line.secure(credentials, deadline)?),
            None => None,
        };
        let (client, hello) = OperatorClient::dial(&self.cluster, to, authenticated);
        line.send(&hello, deadline)?;
        let address = address.to_owned();
        let mut connection = Connection { line, client, received: Bytes::new(), address, server: ServerId(0) };
        match connection.receive(deadline)? {
            OperatorReply::Welcome(server) => Ok(Connection { server, ..connection }),
            OperatorReply::Refused(refusal) => Err(Failure::Refused(refusal.to_string())),
            OperatorReply::Answer(..) => unreachable!("the client takes no answer before its welcome"),
        }
    }

    /// Opens a stream to the first address that accepts it. Each has the same part of the time that is left.
    fn open(&self, addresses: Vec<SocketAddr>, deadline: Deadline) -> Result<TcpStream, Failure> {
        let mut failure = Failure::Broken("the name has no address".into());
        for (untried, address) in (1..=addresses.len() as u32).rev().zip(addresses) {
            if self.credentials.is_none() && !self.plaintext.allows(&address) {
                failure = Failure::Broken(format!(
                    "{address} is beyond this machine, where everything would travel unencrypted. Set secret_file or \
                     secret, or tls_ca, tls_certificate and tls_key. Set plaintext=anywhere only where no other machine \
                     can reach that network"
                ));
                continue;
            }
            match TcpStream::connect_timeout(&address, deadline.left()? / untried) {
                Ok(stream) => return Ok(stream),
                Err(error) => failure = error.into(),
            }
        }
        Err(failure)
    }
}

/// Looks up `host:port`. The system's resolver may block for minutes, so another thread asks it.
fn resolve(address: &str, deadline: Deadline) -> Result<Vec<SocketAddr>, Failure> {
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }
    let (sender, results) = mpsc::channel();
    let mut resolver = Resolver::new(Arc::new(move |(_, result)| drop(sender.send(result))));
    resolver.resolve(ConnectionId(0), address.to_owned(), false);
    results.recv_timeout(deadline.left()?).map_err(|_| Failure::TimedOut)?.map_err(Failure::Broken)
}

/// A stream, and its encryption.
struct Line {
    stream: TcpStream,
    session: Option<tls::Session>,
    /// The other side has sent a record of TLS.
    speaks_tls: bool,
}

impl Line {
    /// Finishes the TLS handshake. Returns the subject of the server's certificate.
    fn secure(&mut self, credentials: &tls::Credentials, deadline: Deadline) -> Result<crate::types::Subject, Failure> {
        while self.session.as_ref().is_some_and(tls::Session::is_handshaking) {
            self.write(VecDeque::new(), deadline)?;
            self.read(deadline)?;
        }
        let session = self.session.as_ref().ok_or_else(|| Failure::Broken("there is no session".into()))?;
        session.peer(credentials).map_err(Failure::Untrusted)
    }

    fn send(&mut self, frame: &Frame, deadline: Deadline) -> Result<(), Failure> {
        self.write(frame.pieces().cloned().collect(), deadline)
    }

    fn write(&mut self, mut queue: VecDeque<Bytes>, deadline: Deadline) -> Result<(), Failure> {
        let mut stream = Timed { stream: &self.stream, deadline };
        match &mut self.session {
            Some(session) => session.write(&mut queue, &mut stream).1?,
            None => queue.iter().try_for_each(|piece| stream.write_all(piece))?,
        }
        Ok(())
    }

    /// Waits for more bytes.
    fn read(&mut self, deadline: Deadline) -> Result<Bytes, Failure> {
        if self.session.as_ref().is_some_and(tls::Session::has_ended) {
            return Err(Failure::Closed);
        }
        let mut buffer = [0; BUFFER_BYTES];
        let length = Timed { stream: &self.stream, deadline }.read(&mut buffer)?;
        if length == 0 {
            return Err(Failure::Closed);
        }
        let Some(session) = &mut self.session else { return Ok(Bytes::copy_from_slice(&buffer[..length])) };
        self.speaks_tls |= TLS_RECORDS.contains(&buffer[0]);
        let mut received = BytesMut::new();
        if let Err(reason) = session.receive(&buffer[..length], &mut received) {
            // The server learns the reason, if it still listens.
            let _ = self.write(VecDeque::new(), deadline);
            return Err(if self.speaks_tls { Failure::Untrusted(reason) } else { Failure::Foreign(reason) });
        }
        Ok(received.freeze())
    }
}

/// A stream whose reads and writes end at a deadline. It raises no SIGPIPE, as `write_vectored` of the standard library
/// would.
struct Timed<'a> {
    stream: &'a TcpStream,
    deadline: Deadline,
}

/// The system reports the end of a timeout as if the call would block.
fn timed_out(error: io::Error) -> io::Error {
    if error.kind() == ErrorKind::WouldBlock { ErrorKind::TimedOut.into() } else { error }
}

impl Read for Timed<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.stream.set_read_timeout(Some(self.deadline.left()?))?;
        self.stream.read(buffer).map_err(timed_out)
    }
}

impl Write for Timed<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.set_write_timeout(Some(self.deadline.left()?))?;
        self.stream.write(bytes).map_err(timed_out)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A connection to a server that has accepted this operator.
pub(super) struct Connection {
    line: Line,
    client: OperatorClient,
    received: Bytes,
    address: String,
    server: ServerId,
}

impl Connection {
    pub(super) fn server(&self) -> ServerId {
        self.server
    }

    /// Whether the server has said nothing since its last answer, not even that it closes the connection.
    pub(super) fn is_open(&self) -> bool {
        let is_silent = || {
            self.line.stream.set_nonblocking(true)?;
            let peeked = self.line.stream.peek(&mut [0]);
            self.line.stream.set_nonblocking(false)?;
            Ok::<_, io::Error>(peeked.is_err_and(|error| error.kind() == ErrorKind::WouldBlock))
        };
        is_silent().unwrap_or(false)
    }

    /// Sends a request, and waits for its answer.
    pub(super) fn ask(
        &mut self,
        group: GroupId,
        request: &OperatorRequest,
        deadline: Deadline,
    ) -> Result<OperatorAnswer, OperatorError> {
        if is_in_callback() {
            return Err(OperatorError::InCallback);
        }
        let Some(frame) = OperatorClient::request(group, request) else {
            let limit = OperatorRequest::MAX_BYTES;
            let reason = format!("the request is longer than {limit} bytes: make fewer changes at once");
            return Err(OperatorError::NotApplied(NotApplied::Invalid(reason)));
        };
        let address = self.address.clone();
        let replied = self.line.send(&frame, deadline).and_then(|()| self.receive(deadline));
        match replied {
            Ok(OperatorReply::Answer(about, answer)) if about == group => Ok(answer),
            Ok(_) => Err(OperatorError::ConnectionLost { address, message: "it answered another request".into() }),
            Err(Failure::TimedOut) => Err(OperatorError::Unknown(Unknown::TimedOut)),
            Err(failure) => Err(OperatorError::ConnectionLost { address, message: failure.to_string() }),
        }
    }

    fn receive(&mut self, deadline: Deadline) -> Result<OperatorReply, Failure> {
        loop {
            let reply = self.client.receive(&mut self.received);
            if let Some(reply) = reply.map_err(|violation| Failure::Foreign(violation.to_string()))? {
                return Ok(reply);
            }
            self.received = self.line.read(deadline)?;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::super::super::generate_secret;
    use super::super::super::tls::{Loaded, Owner, Sources};
    use super::*;
    use crate::types::Subject;

    const BOUND: Duration = Duration::from_secs(30);

    #[test]
    fn an_address_that_does_not_answer_leaves_time_for_others() {
        let [silent, listening] = [0, 1].map(|_| TcpListener::bind("127.0.0.1:0").unwrap());
        let addresses = [&silent, &listening].map(|listener| listener.local_addr().unwrap());
        // The system drops further connections, because one fills the queue.
        rustix::net::listen(&silent, 0).unwrap();
        let _first = TcpStream::connect(addresses[0]).unwrap();
        let cluster = ClusterId::new("test".to_owned()).unwrap();
        let way = Way { cluster, credentials: None, plaintext: Plaintext::Loopback };
        let stream = way.open(addresses.to_vec(), Deadline::after(Duration::from_secs(2)));
        assert_eq!(stream.ok().expect("the second one answers").peer_addr().unwrap(), addresses[1]);
    }

    #[test]
    fn a_server_that_ends_the_session_ends_the_connection() {
        let mut sources = Sources::default();
        sources.set_secret(&generate_secret().unwrap()).unwrap();
        let [server, operator] = [Subject::Server(ServerId(1)), Subject::Operator]
            .map(|subject| Loaded::new(&sources, &Owner { cluster: "test".into(), subject }).unwrap().credentials());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (mut accepted, _) = listener.accept().unwrap();
        let deadline = Deadline::after(BOUND);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let mut session = rustls::ServerConnection::new(server.to_accept.clone()).unwrap();
                while session.is_handshaking() {
                    session.complete_io(&mut accepted).unwrap();
                }
                let mut last = Vec::new();
                session.send_close_notify();
                session.write_tls(&mut last).unwrap();
                // More than rustls reads at once.
                last.extend([0; 10_000]);
                accepted.write_all(&last).unwrap();
            });
            let mut line = Line { stream, session: Some(tls::Session::dial(&operator).unwrap()), speaks_tls: false };
            assert!(line.secure(&operator, deadline).and_then(|_| line.write(VecDeque::new(), deadline)).is_ok());
            // The stream itself stays open.
            let failure = loop {
                if let Err(failure) = line.read(deadline) {
                    break failure;
                }
            };
            assert!(matches!(failure, Failure::Closed), "{failure}");
        });
    }
}
