//! Frames on a stream: a length as `u32`, and then one encoded value.
//!
//! The client sends a [`Hello`], and the member a [`Welcome`]. Then the client sends a [`Call`] and waits for its [`Return`],
//! again and again.

use std::time::Duration;

use bytes::{Buf, Bytes};
use raft_engine::service::{Stream, StreamError, decode, encode_into};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::clock::Deadline;
use crate::error::Error;
use crate::request::{Reply, Request};
use crate::state::Seen;

/// The name and the version of the protocol.
pub(super) const PROTOCOL: [u8; 8] = *b"raftcoo1";
/// The longest [`Hello`] and [`Welcome`], in bytes.
pub(super) const GREETING_BYTES: usize = 1024;
/// A member closes a connection on which no request came for so long.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Serialize, Deserialize)]
pub(super) struct Hello {
    pub(super) protocol: [u8; 8],
    pub(super) cluster: String,
}

pub(super) type Welcome = Result<(), Error>;
/// For how long the member may work on the request, and the latest state that has answered the client.
pub(super) type Call = (Duration, Seen, Request);
/// A reply comes with the state of the member.
pub(super) type Return = Result<(Seen, Reply), Error>;

pub(super) struct Frames {
    pub(super) stream: Stream,
    /// Received, and not taken yet.
    rest: Bytes,
}

impl Frames {
    pub(super) fn new(stream: Stream) -> Self {
        Self { stream, rest: Bytes::new() }
    }

    pub(super) fn send(&mut self, value: &impl Serialize, deadline: Deadline) -> Result<(), StreamError> {
        let mut frame = vec![0; 4];
        encode_into(value, &mut frame);
        let length = u32::try_from(frame.len() - 4).expect("requests and answers have lower limits");
        frame[..4].copy_from_slice(&length.to_le_bytes());
        self.stream.send(frame.into(), deadline.left())
    }

    /// Receives a frame of at most `limit_bytes`.
    pub(super) fn receive<T: DeserializeOwned>(
        &mut self,
        limit_bytes: usize,
        deadline: Deadline,
    ) -> Result<T, StreamError> {
        let length = self.length(limit_bytes, deadline)?;
        self.value(length, deadline)
    }

    /// Receives the length of the next frame. [`Frames::value`] or [`Frames::skip`] must follow.
    pub(super) fn length(&mut self, limit_bytes: usize, deadline: Deadline) -> Result<usize, StreamError> {
        let length = self.value::<u32>(4, deadline)? as usize;
        if length > limit_bytes { Err(foreign()) } else { Ok(length) }
    }

    pub(super) fn value<T: DeserializeOwned>(&mut self, length: usize, deadline: Deadline) -> Result<T, StreamError> {
        // Memory is taken as the bytes come, and not as the length promises.
        let mut bytes = Vec::new();
        self.take(length, deadline, |piece| bytes.extend_from_slice(piece))?;
        decode(&bytes).map_err(|_| foreign())
    }

    pub(super) fn skip(&mut self, length: usize, deadline: Deadline) -> Result<(), StreamError> {
        self.take(length, deadline, |_| {})
    }

    fn take(&mut self, mut length: usize, deadline: Deadline, mut each: impl FnMut(&[u8])) -> Result<(), StreamError> {
        while length > 0 {
            if self.rest.is_empty() {
                self.rest = self.stream.receive(deadline.left())?;
            }
            let count = length.min(self.rest.len());
            each(&self.rest[..count]);
            self.rest.advance(count);
            length -= count;
        }
        Ok(())
    }
}

fn foreign() -> StreamError {
    StreamError::Untrusted("it does not speak the protocol of the client channel, or only one side encrypts".into())
}
