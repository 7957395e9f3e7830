//! A single connection and its send queue.

use std::collections::VecDeque;
use std::io::{self, IoSlice, Write};
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use mio::net::TcpStream;
use mio::{Interest, Registry, Token};
use raft_proto::endpoint::{About, ConnectionId, Frame};
use raft_proto::types::Time;

use super::super::tls::{Credentials, Session, TLS_RECORDS, advance};
use super::is_refusal;
use crate::os::forks::Unshared;
use crate::os::sys;

/// Buffers smaller than this are coalesced, because copying them is cheaper than passing another iovec to the kernel.
const COPY_BYTES: usize = 2 << 10;
/// Maximum number of buffers per system call.
const MAX_IO_SLICES: usize = 64;
/// Maximum number of bytes that a closed connection still reads from its peer. This exceeds the socket buffers on both
/// sides, so a peer that stops sending once it reads the close reason always receives that reason.
const LINGER_BYTES: usize = 16 << 20;
/// Like `LINGER_BYTES`, for a peer that is unauthenticated or has not been sent a response. This is the largest
/// handshake that rustls accepts.
const UNKNOWN_PEERS_LINGER_BYTES: usize = 64 << 10;

/// The resolved addresses that a dial has not tried yet, each with its deadline.
pub(super) type Untried = std::vec::IntoIter<(SocketAddr, Time)>;

/// The state of a connection.
#[derive(Debug)]
pub(super) enum State {
    /// An outbound connect is in progress. If this address fails or does not respond by `until`, the host name's other
    /// addresses are tried.
    Connecting { others: Untried, until: Time },
    /// TCP is connected and the TLS handshake is in progress. An accepted connection must complete it by `until`.
    Securing { until: Time },
    /// Open in both directions.
    Open,
    /// The endpoint has closed the connection. Queued data is still sent until the deadline.
    Draining { until: Time },
    /// All data has been sent. Incoming bytes are discarded until the peer closes its side. After `left_bytes` more
    /// bytes the connection is reset, because such a peer may never stop sending.
    Lingering { until: Time, left_bytes: usize },
}

/// The security layer between the frames and the TCP stream.
pub(super) enum Layer {
    /// No encryption.
    Plain,
    /// TLS.
    Tls(Box<Session>),
    /// The dialer has not sent anything yet. The TLS session is only created when the first byte arrives, which keeps
    /// silent connections cheap. If `may_be_plain` is set, that byte determines whether TLS is used.
    Awaited { credentials: Arc<Credentials>, may_be_plain: bool },
}

/// The result of a read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Progress {
    /// This many bytes were received, and there may be more.
    Moved(usize),
    /// All currently available bytes were received.
    MovedAll,
    /// The connection is closed. `refused` is set if the peer's operating system refused or reset it.
    Ended { refused: bool },
    /// The TLS session failed for this reason.
    Failed(String),
}

/// A connection.
pub(super) struct Connection {
    pub(super) id: ConnectionId,
    pub(super) stream: Unshared<TcpStream>,
    /// The address of the peer.
    pub(super) address: SocketAddr,
    /// Whether this server dialed the address because a group or the application specified it.
    pub(super) is_named: bool,
    pub(super) state: State,
    pub(super) layer: Layer,
    /// Whether the connection is in the `to_write` list.
    pub(super) is_to_write: bool,
    /// Whether the connection is in the `to_read` list.
    pub(super) is_to_read: bool,
    /// The peer has sent a TLS record.
    pub(super) speaks_tls: bool,
    /// The peer does not support TLS, so this connection falls back to plaintext (`plaintext=migrate`).
    pub(super) falls_back: bool,
    /// The peer has stopped sending. The poller reports the end of the stream only once, possibly before the last bytes
    /// have been read.
    pub(super) has_end: bool,
    /// This server has sent something.
    pub(super) has_sent: bool,
    /// This server has read data or the end of the stream.
    has_received: bool,
    /// The interest currently registered with the poller.
    registered: Option<Interest>,
    queue: VecDeque<Bytes>,
    /// The tail of the send queue, into which small buffers are coalesced.
    small: BytesMut,
    is_broken: bool,
    /// A write failed because the peer reset the connection. The kernel reports a reset only once, so a later read sees
    /// just the end of the stream.
    was_reset: bool,
}

impl Connection {
    pub(super) fn new(id: ConnectionId, stream: TcpStream, address: SocketAddr, state: State, layer: Layer) -> Self {
        Self {
            id,
            stream: Unshared::new(stream),
            address,
            is_named: false,
            state,
            layer,
            is_to_write: false,
            is_to_read: false,
            speaks_tls: false,
            falls_back: false,
            has_end: false,
            has_sent: false,
            has_received: false,
            registered: None,
            queue: VecDeque::new(),
            small: BytesMut::new(),
            is_broken: false,
            was_reset: false,
        }
    }

    /// Registers the connection with the poller if necessary. A new connection is immediately writable, which would
    /// wake the event loop needlessly, so write interest is only added for outbound connections or once there is unsent
    /// data.
    pub(super) fn register(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        let writes = self.is_dialed() || !self.is_all_written();
        let interest = if writes { Interest::READABLE | Interest::WRITABLE } else { Interest::READABLE };
        match self.registered {
            None => registry.register(&mut *self.stream, token, interest)?,
            Some(before) if writes && !before.is_writable() => {
                registry.reregister(&mut *self.stream, token, interest)?
            }
            Some(_) => return Ok(()),
        }
        self.registered = Some(interest);
        Ok(())
    }

    pub(super) fn deregister(&mut self, registry: &Registry) {
        if self.registered.take().is_some() {
            let _ = registry.deregister(&mut *self.stream);
        }
    }

    /// Identifies the peer in events about this connection. The source address of an inbound connection does not prove
    /// its identity.
    pub(super) fn about(&self) -> About {
        if self.is_named { About::Address(self.address.to_string()) } else { About::UnknownPeer }
    }

    /// Whether this is an outbound connection.
    pub(super) fn is_dialed(&self) -> bool {
        self.id.0.is_multiple_of(2)
    }

    /// Whether the endpoint expects events from this connection.
    pub(super) fn is_known_to_endpoint(&self) -> bool {
        match self.state {
            State::Connecting { .. } | State::Open => true,
            State::Securing { .. } => self.is_dialed(),
            State::Draining { .. } | State::Lingering { .. } => false,
        }
    }

    /// Whether the endpoint has closed the connection.
    pub(super) fn is_closed(&self) -> bool {
        matches!(self.state, State::Draining { .. } | State::Lingering { .. })
    }

    /// Whether this is an inbound connection whose peer has not authenticated yet.
    pub(super) fn is_unknown_peer(&self) -> bool {
        matches!(self.state, State::Securing { .. }) && !self.is_dialed()
    }

    /// Whether the handshake is still waiting for a complete ClientHello, and has therefore cost almost nothing.
    pub(super) fn awaits_hello(&self) -> bool {
        match &self.layer {
            Layer::Awaited { .. } => true,
            Layer::Tls(session) => session.awaits_hello() && !session.wants_write(),
            Layer::Plain => false,
        }
    }

    /// Whether the peer sent plaintext that gets no response, because its first bytes were not a frame. Closing such a
    /// connection cannot lose any data.
    pub(super) fn is_unanswered(&self) -> bool {
        matches!(self.layer, Layer::Plain) && self.has_received && !self.has_sent && self.is_all_written()
    }

    /// Maximum number of bytes to read and discard while lingering.
    pub(super) fn linger_bytes(&self) -> usize {
        match &self.layer {
            Layer::Tls(session) if session.is_handshaking() => UNKNOWN_PEERS_LINGER_BYTES,
            Layer::Awaited { .. } => UNKNOWN_PEERS_LINGER_BYTES,
            Layer::Plain if !self.has_sent => UNKNOWN_PEERS_LINGER_BYTES,
            Layer::Tls(_) | Layer::Plain => LINGER_BYTES,
        }
    }

    /// Whether the connection is established. Returns false while the connect is in progress.
    pub(super) fn connected(&self) -> io::Result<bool> {
        if let Some(error) = self.stream.take_error()? {
            return Err(error);
        }
        match self.stream.peer_addr() {
            // A socket that dials an unused local port can connect to itself (TCP simultaneous open). This means that
            // no process is listening on that port.
            Ok(peer) if self.stream.local_addr()? == peer => Err(io::ErrorKind::ConnectionRefused.into()),
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotConnected => Ok(false),
            Err(error) => Err(error),
        }
    }

    pub(super) fn queue(&mut self, frame: Frame) {
        for piece in std::iter::once(frame.head).chain(frame.payloads) {
            if piece.len() < COPY_BYTES {
                self.small.extend_from_slice(&piece);
            } else {
                self.end_small();
                self.queue.push_back(piece);
            }
        }
    }

    fn end_small(&mut self) {
        if !self.small.is_empty() {
            self.queue.push_back(self.small.split().freeze());
        }
    }

    /// Drops the frames that are queued.
    pub(super) fn clear_queue(&mut self) {
        self.queue.clear();
        self.small.clear();
    }

    pub(super) fn is_all_written(&self) -> bool {
        let is_session_written = match &self.layer {
            Layer::Tls(session) => !session.wants_write(),
            Layer::Plain | Layer::Awaited { .. } => true,
        };
        self.queue.is_empty() && self.small.is_empty() && is_session_written
    }

    /// Writes until the socket would block, or at least `budget_bytes` have been written. Returns the number of frame
    /// bytes written, even if a later write failed.
    pub(super) fn write(&mut self, budget_bytes: usize) -> (usize, io::Result<()>) {
        if self.is_broken {
            return (0, Ok(()));
        }

        self.end_small();
        let mut stream = NoSigpipe(&self.stream);
        let (total, result) = match &mut self.layer {
            Layer::Plain => write_plain(&mut self.queue, &mut stream, budget_bytes),
            Layer::Tls(session) => session.write_up_to(&mut self.queue, &mut stream, budget_bytes),
            Layer::Awaited { .. } => (0, Ok(())),
        };

        self.has_sent |= total > 0;
        if let Err(error) = &result {
            self.is_broken = true;
            self.was_reset = is_refusal(error);
            self.queue.clear();
        }
        (total, result)
    }

    /// Performs one read of at most `max_bytes` and appends the frame bytes to `frames`, which must have spare
    /// capacity. `encrypted` is a scratch buffer that is empty before and after the call.
    pub(super) fn read(&mut self, frames: &mut BytesMut, encrypted: &mut BytesMut, max_bytes: usize) -> Progress {
        if matches!(self.layer, Layer::Plain) || self.is_closed() {
            return self.receive(frames, max_bytes);
        }

        let progress = self.receive(encrypted, max_bytes);
        let result = self.decrypt(encrypted, frames);
        encrypted.clear();

        match result {
            Ok(()) if matches!(&self.layer, Layer::Tls(session) if session.has_ended()) => {
                Progress::Ended { refused: false }
            }
            Ok(()) => progress,
            Err(reason) => Progress::Failed(reason),
        }
    }

    fn decrypt(&mut self, received: &[u8], frames: &mut BytesMut) -> Result<(), String> {
        let Some(first) = received.first() else { return Ok(()) };
        self.speaks_tls |= TLS_RECORDS.contains(first);
        if let Layer::Awaited { credentials, may_be_plain } = &self.layer {
            self.layer = if *may_be_plain && !self.speaks_tls {
                Layer::Plain
            } else {
                Layer::Tls(Box::new(Session::accept(credentials)?))
            };
        }

        match &mut self.layer {
            Layer::Tls(session) => session.receive(received, frames),
            Layer::Plain | Layer::Awaited { .. } => {
                frames.extend_from_slice(received);
                Ok(())
            }
        }
    }

    /// Performs one read of at most `max_bytes` into `buffer`, which must have spare capacity.
    fn receive(&mut self, buffer: &mut BytesMut, max_bytes: usize) -> Progress {
        let max_bytes = max_bytes.min(buffer.capacity() - buffer.len());
        loop {
            let received = sys::receive(self.stream.as_fd(), buffer, max_bytes);
            self.has_received |= received.is_ok();
            match received {
                Ok(0) => return Progress::Ended { refused: self.was_reset },
                // The poller reports the connection again when more data arrives (epoll(7), edge-triggered).
                Ok(bytes) if bytes < max_bytes && !self.is_broken && !self.has_end => return Progress::MovedAll,
                Ok(bytes) => return Progress::Moved(bytes),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => (),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock && !self.is_broken => {
                    return Progress::MovedAll;
                }
                Err(error) => return Progress::Ended { refused: self.was_reset || is_refusal(&error) },
            }
        }
    }
}

/// Writes queued buffers until the queue is empty, the socket would block or `budget_bytes` have been written.
fn write_plain(
    queue: &mut VecDeque<Bytes>,
    stream: &mut NoSigpipe<'_>,
    budget_bytes: usize,
) -> (usize, io::Result<()>) {
    let mut total = 0;
    while !queue.is_empty() && total < budget_bytes {
        let mut slices = [IoSlice::new(&[]); MAX_IO_SLICES];
        let (count, mut offered) = (queue.len().min(MAX_IO_SLICES), 0);
        for (slice, piece) in slices.iter_mut().zip(&*queue) {
            *slice = IoSlice::new(&piece[..piece.len().min(budget_bytes - total - offered)]);
            offered += slice.len();
        }

        match stream.write_vectored(&slices[..count]) {
            Ok(bytes) => {
                advance(queue, bytes);
                total += bytes;
                if bytes < offered {
                    // The send buffer is full. The poller reports when the socket is writable again.
                    break;
                }
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => (),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
            Err(error) => return (total, Err(error)),
        }
    }
    (total, Ok(()))
}

/// A stream wrapper whose writes never raise SIGPIPE in the application.
struct NoSigpipe<'a>(&'a TcpStream);

impl Write for NoSigpipe<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        crate::os::sockets::send(self.0.as_fd(), slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
