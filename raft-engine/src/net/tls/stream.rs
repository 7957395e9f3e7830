//! A TLS session that converts between the endpoint's frames and an encrypted byte stream. It does not own a socket:
//! input is passed in as slices, and output goes to a writer.

use std::collections::VecDeque;
use std::io::{self, BufRead, IoSlice, Write};

use bytes::{Buf, Bytes, BytesMut};
use raft_proto::types::{Restrictions, Subject};
use rustls::pki_types::{ServerName, UnixTime};
use rustls::{ClientConnection, Connection, ServerConnection};

use super::credentials::Credentials;
use super::explain::explain;
use super::verify::Side;

/// The first bytes of TLS alert and handshake records (RFC 8446, section 5.1). No frame starts with either value.
pub(crate) const TLS_RECORDS: [u8; 2] = [21, 22];
/// Maximum number of buffers encrypted per call.
const MAX_IO_SLICES: usize = 64;
/// Upper bound on the size of a legitimate dialer's ClientHello.
const HELLO_BYTES: usize = 2 << 10;

/// A TLS session.
pub(crate) struct Session {
    tls: Connection,
    /// The peer's role in the handshake.
    peer_side: Side,
    /// When the peer presented its certificate.
    presented_at: UnixTime,
    /// Number of frame bytes that have been encrypted but not completely written.
    unwritten: usize,
    received_bytes: usize,
    /// The peer has closed the session.
    has_ended: bool,
}

impl Session {
    /// Starts a session for an outbound connection.
    pub(crate) fn dial(credentials: &Credentials) -> Result<Self, String> {
        // This name is never sent, because the certificate is verified by its URI.
        let name = ServerName::try_from("libraft").expect("a valid name");
        let tls = ClientConnection::new(credentials.to_dial.clone(), name).map_err(|error| error.to_string())?;
        Ok(Self::new(tls.into(), Side::Acceptor))
    }

    /// Starts a session for an inbound connection.
    pub(crate) fn accept(credentials: &Credentials) -> Result<Self, String> {
        let tls = ServerConnection::new(credentials.to_accept.clone()).map_err(|error| error.to_string())?;
        Ok(Self::new(tls.into(), Side::Dialer))
    }

    fn new(tls: Connection, peer_side: Side) -> Self {
        Self { tls, peer_side, presented_at: UnixTime::now(), unwritten: 0, received_bytes: 0, has_ended: false }
    }

    /// Whether the handshake is still in progress.
    pub(crate) fn is_handshaking(&self) -> bool {
        self.tls.is_handshaking()
    }

    /// Whether at most part of a normal-sized ClientHello has arrived, which means that no cryptographic work has been
    /// done yet.
    pub(crate) fn awaits_hello(&self) -> bool {
        self.received_bytes < HELLO_BYTES && self.tls.protocol_version().is_none()
    }

    /// Whether the peer has closed the session, after which nothing more can be received.
    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Returns the peer's identity if `credentials` trust its certificate. The credentials may be newer than the
    /// session. A certificate that has expired since the handshake is still accepted.
    pub(crate) fn peer(&self, credentials: &Credentials) -> Result<Subject, String> {
        let certificates = self.tls.peer_certificates().unwrap_or_default();
        credentials.trust.check(certificates, self.peer_side, self.presented_at).map_err(|error| explain(&error))
    }

    /// Returns the restrictions in the certificate of a peer that [`Session::peer`] has accepted.
    pub(crate) fn restrictions(&self, credentials: &Credentials) -> Result<Restrictions, String> {
        let certificates = self.tls.peer_certificates().unwrap_or_default();
        credentials.trust.restrictions(certificates, self.peer_side, self.presented_at).map_err(|error| explain(&error))
    }

    /// Decrypts received bytes and appends the result to `plaintext`. After an error, nothing more can be received, and
    /// [`Session::write`] sends the reason to the peer.
    pub(crate) fn receive(&mut self, mut received: &[u8], plaintext: &mut BytesMut) -> Result<(), String> {
        self.received_bytes = self.received_bytes.saturating_add(received.len());
        // Data after close_notify must be ignored (RFC 8446, section 6.1), and rustls does not consume it.
        while !received.is_empty() && !self.has_ended {
            self.tls.read_tls(&mut received).map_err(|error| error.to_string())?;
            let state = self.tls.process_new_packets().map_err(|error| explain(&error))?;
            self.has_ended = state.peer_has_closed();

            let mut left = state.plaintext_bytes_to_read();
            while left > 0 {
                let mut reader = self.tls.reader();
                let chunk = reader.fill_buf().map_err(|error| error.to_string())?;
                plaintext.extend_from_slice(chunk);
                let length = chunk.len();
                reader.consume(length);
                left -= length;
            }
        }
        Ok(())
    }

    /// Whether the session has buffered output: handshake messages or the remainder of already encrypted data.
    pub(crate) fn wants_write(&self) -> bool {
        self.tls.wants_write()
    }

    /// Encrypts and writes queued buffers until the queue is empty or `stream` would block. Returns the number of
    /// plaintext bytes written, even if a later write failed.
    pub(crate) fn write(&mut self, queue: &mut VecDeque<Bytes>, stream: &mut dyn Write) -> (usize, io::Result<()>) {
        self.write_up_to(queue, stream, usize::MAX)
    }

    /// Like [`Session::write`], but encrypts nothing more once `budget_bytes` have been written.
    pub(crate) fn write_up_to(
        &mut self,
        queue: &mut VecDeque<Bytes>,
        stream: &mut dyn Write,
        budget_bytes: usize,
    ) -> (usize, io::Result<()>) {
        let mut written = 0;
        loop {
            while self.tls.wants_write() {
                match self.tls.write_tls(stream) {
                    Ok(_) => (),
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => (),
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => return (written, Ok(())),
                    Err(error) => return (written, Err(error)),
                }
            }

            written += std::mem::take(&mut self.unwritten);
            if queue.is_empty() || written >= budget_bytes || self.tls.is_handshaking() {
                return (written, Ok(()));
            }

            let mut slices = [IoSlice::new(&[]); MAX_IO_SLICES];
            let count = queue.len().min(MAX_IO_SLICES);
            for (slice, piece) in slices.iter_mut().zip(&*queue) {
                *slice = IoSlice::new(piece);
            }
            match self.tls.writer().write_vectored(&slices[..count]) {
                Ok(bytes) => {
                    advance(queue, bytes);
                    self.unwritten = bytes;
                }
                Err(error) => return (written, Err(error)),
            }
        }
    }
}

/// Removes this many bytes from the front of a queue.
pub(crate) fn advance(queue: &mut VecDeque<Bytes>, mut bytes: usize) {
    while bytes > 0 {
        let Some(front) = queue.front_mut() else { return };
        if front.len() > bytes {
            front.advance(bytes);
            return;
        }
        bytes -= front.len();
        queue.pop_front();
    }
}
