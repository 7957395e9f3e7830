//! A blocking TCP stream with optional TLS, used for example by operator connections. No call blocks past its deadline.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use raft_proto::endpoint::ConnectionId;
use raft_proto::types::{Address, Subject, Time};
use rustix::net::RecvFlags;

use super::resolve::Resolver;
use super::tls::{self, TLS_RECORDS};
use crate::net::plaintext::Plaintext;
use crate::os::clock::Clock;
use crate::os::forks::Unshared;

/// Maximum number of bytes received per read.
const BUFFER_BYTES: usize = 16 << 10;

/// The time at which a call times out.
#[derive(Clone, Copy)]
pub(crate) struct Deadline {
    clock: Clock,
    at: Time,
}

impl Deadline {
    pub(crate) fn after(timeout: Duration) -> Self {
        let clock = Clock::new();
        Self { clock, at: clock.now() + timeout }
    }

    /// Returns the remaining time, which is never zero, or `TimedOut` if the deadline has passed.
    pub(crate) fn left(&self) -> io::Result<Duration> {
        let left = self.at.since(self.clock.now());
        if left.is_zero() { Err(ErrorKind::TimedOut.into()) } else { Ok(left) }
    }
}

/// The reason a connection is no longer usable.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("the server did not respond in time")]
    TimedOut,
    #[error("the server closed the connection")]
    Closed,
    /// The server's operating system reported that no process is listening at the address.
    #[error("no process is listening at this address")]
    NotListening,
    /// The TLS handshake failed, for this reason.
    #[error("{0}")]
    Untrusted(String),
    /// The peer's first bytes show that it does not use the same protocol as this operator.
    #[error("{0}")]
    Foreign(String),
    /// The server rejected the operator, or is not the expected server.
    #[error("{0}")]
    Refused(String),
    /// Any other failure, with a human-readable description.
    #[error("{0}")]
    Broken(String),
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

/// Returns the result of `greet` for the first address at which it succeeds. Each address gets an equal share of the
/// remaining time, because one that accepts the connection may still not respond.
fn open<T>(
    addresses: Vec<SocketAddr>,
    check: impl Fn(SocketAddr) -> Result<(), String>,
    deadline: Deadline,
    greet: impl Fn(TcpStream, Deadline) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let mut failure = Failure::Broken("the host name did not resolve to any address".into());
    // The failure of a server that was reached explains more than an address at which nothing listens.
    let mut server_failure = None;

    for (untried, address) in (1..=addresses.len() as u32).rev().zip(addresses) {
        if let Err(reason) = check(address) {
            failure = Failure::Broken(reason);
            continue;
        }

        let share = deadline.left()? / untried;
        let until = Deadline::after(share);
        match TcpStream::connect_timeout(&address, share).map(|stream| greet(stream, until)) {
            Ok(Ok(greeted)) => return Ok(greeted),
            Ok(Err(failed)) => server_failure = server_failure.or(Some(failed)),
            Err(error) => failure = error.into(),
        }
    }

    Err(server_failure.unwrap_or(failure))
}

/// Resolves `host:port` on another thread, because the system resolver can block for minutes.
fn resolve(address: &str, deadline: Deadline) -> Result<Vec<SocketAddr>, Failure> {
    let address = &*Address::tidy(address).map_err(Failure::Broken)?;
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }

    let (sender, results) = mpsc::channel();
    let mut resolver = Resolver::new(Arc::new(move |(_, result)| drop(sender.send(result))));
    resolver.resolve(ConnectionId(0), address.to_owned(), false);
    results.recv_timeout(deadline.left()?).map_err(|_| Failure::TimedOut)?.map_err(Failure::Broken)
}

/// A TCP stream and its TLS session, if any.
pub(crate) struct Line {
    stream: Unshared<TcpStream>,
    session: Option<tls::Session>,
    /// Whether the peer has sent a TLS record.
    speaks_tls: bool,
}

impl Line {
    fn new(stream: TcpStream, session: Option<tls::Session>) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        Ok(Self { stream: Unshared::new(stream), session, speaks_tls: false })
    }

    /// Connects to the addresses of `host:port` until `greet` succeeds at one. If `credentials` are given, `greet` must
    /// call [`Line::secure`] first.
    pub(crate) fn dial<T>(
        address: &str,
        credentials: Option<&tls::Credentials>,
        plaintext: Plaintext,
        deadline: Deadline,
        greet: impl Fn(Self, Deadline) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let check = |address| match credentials {
            Some(_) => Ok(()),
            None if plaintext.allows(&address) => plaintext.check_listener(address),
            None => Err(format!(
                "{address} is not a loopback address, so traffic would cross the network unencrypted. Set secret_file \
                 or secret, or tls_ca, tls_certificate and tls_key. Set plaintext=anywhere only if no other machine \
                 can reach that network"
            )),
        };
        open(resolve(address, deadline)?, check, deadline, |stream, until| {
            let session = credentials.map(tls::Session::dial).transpose().map_err(Failure::Broken)?;
            greet(Self::new(stream, session)?, until)
        })
    }

    /// Returns true if there is nothing to read, not even the end of the stream.
    pub(crate) fn is_silent(&self) -> bool {
        let peeked = rustix::net::recv(&*self.stream, &mut [0], RecvFlags::PEEK | RecvFlags::DONTWAIT);
        peeked.is_err_and(|error| error == rustix::io::Errno::WOULDBLOCK)
    }

    /// Completes the TLS handshake if necessary, and returns the subject of the peer's certificate.
    pub(crate) fn secure(&mut self, credentials: &tls::Credentials, deadline: Deadline) -> Result<Subject, Failure> {
        while self.session.as_ref().is_some_and(tls::Session::is_handshaking) {
            self.write(VecDeque::new(), deadline)?;
            self.read(deadline)?;
        }
        let session =
            self.session.as_ref().ok_or_else(|| Failure::Broken("the connection has no TLS session".into()))?;
        session.peer(credentials).map_err(Failure::Untrusted)
    }

    pub(crate) fn write(&mut self, mut queue: VecDeque<Bytes>, deadline: Deadline) -> Result<(), Failure> {
        let mut stream = Timed { stream: &self.stream, deadline };
        match &mut self.session {
            Some(session) => session.write(&mut queue, &mut stream).1?,
            None => queue.iter().try_for_each(|piece| stream.write_all(piece))?,
        }
        Ok(())
    }

    /// Blocks until more bytes arrive.
    pub(crate) fn read(&mut self, deadline: Deadline) -> Result<Bytes, Failure> {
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
            // Send the TLS alert so that the peer learns the reason, in case it is still reading.
            let _ = self.write(VecDeque::new(), deadline);
            return Err(if self.speaks_tls { Failure::Untrusted(reason) } else { Failure::Foreign(reason) });
        }
        Ok(received.freeze())
    }
}

/// A stream whose reads and writes time out at a deadline. Unlike the standard library's `write_vectored`, it never
/// raises SIGPIPE.
struct Timed<'a> {
    stream: &'a TcpStream,
    deadline: Deadline,
}

/// Converts `WouldBlock`, which is how the operating system reports an expired socket timeout, to `TimedOut`.
fn timed_out(error: io::Error) -> io::Error {
    if error.kind() == ErrorKind::WouldBlock { ErrorKind::TimedOut.into() } else { error }
}

impl Read for Timed<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            self.stream.set_read_timeout(Some(self.deadline.left()?))?;
            match self.stream.read(buffer) {
                // The kernel does not restart a call that has a timeout after the application handles a signal.
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                result => return result.map_err(timed_out),
            }
        }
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

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use raft_proto::types::ServerId;

    use super::*;
    use crate::net::tls::{Loaded, Owner, Sources, generate_secret};

    const BOUND: Duration = Duration::from_secs(30);

    #[test]
    fn an_unresponsive_address_leaves_time_for_the_others() {
        let [silent, listening] = [0, 1].map(|_| TcpListener::bind("127.0.0.1:0").unwrap());
        let addresses = [&silent, &listening].map(|listener| listener.local_addr().unwrap());
        // One connection fills the backlog, so the kernel drops further attempts.
        rustix::net::listen(&silent, 0).unwrap();
        let _first = TcpStream::connect(addresses[0]).unwrap();
        let stream =
            open(addresses.to_vec(), |_| Ok(()), Deadline::after(Duration::from_secs(2)), |stream, _| Ok(stream));
        assert_eq!(stream.expect("the second address should accept the connection").peer_addr().unwrap(), addresses[1]);
    }

    #[test]
    fn an_address_that_accepts_but_does_not_respond_leaves_time_for_the_others() {
        let listeners = [0, 1].map(|_| TcpListener::bind("127.0.0.1:0").unwrap());
        let [suspended, serving] = listeners.each_ref().map(|listener| listener.local_addr().unwrap());
        let greet = |stream: TcpStream, until: Deadline| match stream.peer_addr()? {
            address if address == serving => Ok(address),
            _ => {
                assert!(until.left()? <= BOUND / 2);
                Err(Failure::TimedOut)
            }
        };
        assert_eq!(open(vec![suspended, serving], |_| Ok(()), Deadline::after(BOUND), greet).unwrap(), serving);

        let refusing = SocketAddr::from(([127, 0, 0, 1], 1));
        let failure = open(vec![suspended, refusing], |_| Ok(()), Deadline::after(BOUND), greet);
        assert!(matches!(failure, Err(Failure::TimedOut)), "{failure:?}");
    }

    #[test]
    fn close_notify_from_the_server_closes_the_connection() {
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
                // More than rustls consumes in one read.
                last.extend([0; 10_000]);
                accepted.write_all(&last).unwrap();
            });

            let mut line = Line::new(stream, Some(tls::Session::dial(&operator).unwrap())).unwrap();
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
