//! One connection, and the bytes that are queued on it.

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

/// Pieces shorter than this are copied into one: this is cheaper than another vector for the kernel.
const COPY_BYTES: usize = 2 << 10;
/// The most pieces in one system call.
const PIECES: usize = 64;
/// How much a closed connection still takes from its peer. The buffers of both systems hold less, so a peer that stops when
/// it reads why the connection is closed always gets the reason.
const LINGER_BYTES: usize = 16 << 20;
/// The same, if the peer is not authenticated, or has got no answer. rustls takes a handshake of at most this length.
const UNKNOWN_PEERS_LINGER_BYTES: usize = 64 << 10;

/// The addresses of a name that a dial has not tried, and when the time of each is over.
pub(super) type Untried = std::vec::IntoIter<(SocketAddr, Time)>;

/// The state of a connection.
#[derive(Debug)]
pub(super) enum State {
    /// It was dialled. If this address fails, or does not answer until `until`, the others of the same name are tried.
    Connecting { others: Untried, until: Time },
    /// It is connected, and the TLS handshake is not done. A connection that was accepted has time for it until `until`.
    Securing { until: Time },
    /// Open in both directions.
    Open,
    /// The endpoint has closed it. What was queued is still sent, until `until`.
    Draining { until: Time },
    /// Everything was sent. Received bytes are dropped until the peer closes the connection, too.
    /// At most `left_bytes` more: then it is reset, because a peer that sends more has no end.
    Lingering { until: Time, left_bytes: usize },
}

/// What lies between the frames and the stream.
pub(super) enum Layer {
    /// Nothing.
    Plain,
    /// TLS.
    Tls(Box<Session>),
    /// The dialler has sent nothing yet. TLS begins with its first byte, so that silent connections cost little. If it
    /// `may_be_plain`, this byte tells whether there will be TLS.
    Awaited { credentials: Arc<Credentials>, may_be_plain: bool },
}

/// The result of a read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Progress {
    /// This many bytes were received, and there may be more.
    Moved(usize),
    /// Everything was received for now.
    MovedAll,
    /// The connection has ended. `refused` says that the peer's system refused or reset it.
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
    /// This server dialled the address because a group or the host names it.
    pub(super) is_named: bool,
    pub(super) state: State,
    pub(super) layer: Layer,
    /// It is in the list of connections that have something to write.
    pub(super) is_to_write: bool,
    /// It is in the list of connections that have something to read.
    pub(super) is_to_read: bool,
    /// The peer has sent a TLS record.
    pub(super) speaks_tls: bool,
    /// The peer does not speak TLS, and this connection goes without it (`plaintext=migrate`).
    pub(super) falls_back: bool,
    /// The peer sends no more. The poll has reported the end, perhaps before the last bytes were read, and does not
    /// report it again.
    pub(super) has_end: bool,
    /// This server has sent something.
    pub(super) has_sent: bool,
    /// This server has read bytes, or their end.
    has_received: bool,
    /// What the poll reports of it.
    registered: Option<Interest>,
    queue: VecDeque<Bytes>,
    /// The end of the queue: small pieces, copied into one.
    small: BytesMut,
    is_broken: bool,
    /// A write failed because the peer reset the connection. The system reports this once; a read then finds only the
    /// end.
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

    /// Makes the poll report it, unless it does already. A new connection is writable at once, which would wake the loop
    /// for nothing. So that is reported only once a dial or bytes may have to wait for it.
    pub(super) fn register(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        let writes = self.is_dialled() || !self.is_all_written();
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

    /// Which peer an event about this connection is about. The address of a dialler proves nothing.
    pub(super) fn about(&self) -> About {
        if self.is_named { About::Address(self.address.to_string()) } else { About::UnknownPeer }
    }

    /// Whether this server dialled.
    pub(super) fn is_dialled(&self) -> bool {
        self.id.0.is_multiple_of(2)
    }

    /// Whether the endpoint expects events from this connection.
    pub(super) fn is_known_to_endpoint(&self) -> bool {
        match self.state {
            State::Connecting { .. } | State::Open => true,
            State::Securing { .. } => self.is_dialled(),
            State::Draining { .. } | State::Lingering { .. } => false,
        }
    }

    /// Whether the endpoint has closed it.
    pub(super) fn is_closed(&self) -> bool {
        matches!(self.state, State::Draining { .. } | State::Lingering { .. })
    }

    /// Whether a peer dialled, and has not shown yet which server it is.
    pub(super) fn is_unknown_peer(&self) -> bool {
        matches!(self.state, State::Securing { .. }) && !self.is_dialled()
    }

    /// Whether its handshake has cost next to nothing so far.
    pub(super) fn awaits_hello(&self) -> bool {
        match &self.layer {
            Layer::Awaited { .. } => true,
            Layer::Tls(session) => session.awaits_hello() && !session.wants_write(),
            Layer::Plain => false,
        }
    }

    /// Whether the peer has spoken without TLS, and gets no answer: its first bytes were no frame. A close can lose nothing then.
    pub(super) fn is_unanswered(&self) -> bool {
        matches!(self.layer, Layer::Plain) && self.has_received && !self.has_sent && self.is_all_written()
    }

    /// How many bytes the connection still takes when it lingers.
    pub(super) fn linger_bytes(&self) -> usize {
        match &self.layer {
            Layer::Tls(session) if session.is_handshaking() => UNKNOWN_PEERS_LINGER_BYTES,
            Layer::Awaited { .. } => UNKNOWN_PEERS_LINGER_BYTES,
            Layer::Plain if !self.has_sent => UNKNOWN_PEERS_LINGER_BYTES,
            Layer::Tls(_) | Layer::Plain => LINGER_BYTES,
        }
    }

    /// Whether the connection is established. False while it still connects.
    pub(super) fn connected(&self) -> io::Result<bool> {
        if let Some(error) = self.stream.take_error()? {
            return Err(error);
        }
        match self.stream.peer_addr() {
            // A dial to a free port of this machine can connect to itself (a simultaneous open). No process listens
            // there.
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

    /// Writes as much as the system accepts. Returns the number of bytes of frames, even if a later write failed.
    pub(super) fn write(&mut self) -> (usize, io::Result<()>) {
        if self.is_broken {
            return (0, Ok(()));
        }
        self.end_small();
        let mut stream = Quiet(&self.stream);
        let (total, result) = match &mut self.layer {
            Layer::Plain => write_plain(&mut self.queue, &mut stream),
            Layer::Tls(session) => session.write(&mut self.queue, &mut stream),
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

    /// Receives once, at most `most_bytes`, and appends the bytes of frames to `frames`, which must have unused capacity.
    /// `encrypted` is empty before and after.
    pub(super) fn read(&mut self, frames: &mut BytesMut, encrypted: &mut BytesMut, most_bytes: usize) -> Progress {
        if matches!(self.layer, Layer::Plain) || self.is_closed() {
            return self.receive(frames, most_bytes);
        }
        let progress = self.receive(encrypted, most_bytes);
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
            self.layer = match *may_be_plain && !self.speaks_tls {
                true => Layer::Plain,
                false => Layer::Tls(Box::new(Session::accept(credentials)?)),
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

    /// Receives once, at most `most_bytes`, into the unused capacity of `buffer`, which must have some.
    fn receive(&mut self, buffer: &mut BytesMut, most_bytes: usize) -> Progress {
        let most_bytes = most_bytes.min(buffer.capacity() - buffer.len());
        loop {
            let received = sys::receive(self.stream.as_fd(), buffer, most_bytes);
            self.has_received |= received.is_ok();
            match received {
                Ok(0) => return Progress::Ended { refused: self.was_reset },
                // The poll reports the connection again when more arrives (epoll(7), edge-triggered).
                Ok(bytes) if bytes < most_bytes && !self.is_broken && !self.has_end => return Progress::MovedAll,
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

/// Writes pieces of the queue until it is empty or the system accepts no more.
fn write_plain(queue: &mut VecDeque<Bytes>, stream: &mut Quiet<'_>) -> (usize, io::Result<()>) {
    let mut total = 0;
    while !queue.is_empty() {
        let mut slices = [IoSlice::new(&[]); PIECES];
        let count = queue.len().min(PIECES);
        slices.iter_mut().zip(&*queue).for_each(|(slice, piece)| *slice = IoSlice::new(piece));
        let offered: usize = slices[..count].iter().map(|slice| slice.len()).sum();
        match stream.write_vectored(&slices[..count]) {
            Ok(bytes) => {
                advance(queue, bytes);
                total += bytes;
                if bytes < offered {
                    // The system's buffer is full. The poll reports when it is writable again.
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

/// A stream that raises no SIGPIPE in the host.
struct Quiet<'a>(&'a TcpStream);

impl Write for Quiet<'_> {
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
