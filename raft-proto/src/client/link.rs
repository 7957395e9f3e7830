//! The dialing side of a connection to a server, used by clients and operators.

use bytes::Bytes;

use super::wire::{
    Call, End, FrameSplitter, Greeting, Hello, MAX_FRAME_BYTES, MAX_GREETING_BYTES, OLDEST_VERSION, PREFACE, Party,
    Reply, Request, VERSION, View, Violation, read_from_server, write_frame,
};
use crate::types::{ClusterId, ServerId, Subject, is_plain, received};

/// A message received from a server. Its strings are free of terminal control characters.
#[allow(missing_docs, reason = "each variant's documentation describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Heard {
    /// `server` accepted the connection and is ready for calls. Clients also receive a `view`.
    Welcome { server: ServerId, view: Option<View> },
    /// One side rejected the other, which ends the connection. If `is_final` is set, retries will fail until a setting
    /// changes.
    Refused { is_final: bool, text: String },
    /// The client's group has been deleted, which ends the connection.
    Deleted,
    /// The client is not allowed to use the group, which ends the connection.
    Denied { text: String },
    /// A frame after the welcome.
    Reply(Reply),
}

/// The protocol state of one connection. Encodes calls into bytes and decodes received bytes into replies.
#[derive(Debug)]
pub struct Link {
    /// The subject of the server's certificate; `None` if the stream is not encrypted.
    authenticated: Option<Subject>,
    splitter: FrameSplitter,
    /// The negotiated protocol version, once the server has accepted the connection.
    version: Option<u16>,
    output: Vec<u8>,
}

impl Link {
    /// Creates a link with the hello already queued for sending.
    pub fn new(cluster: &ClusterId, party: Party, authenticated: Option<Subject>) -> Self {
        let mut output = PREFACE.to_vec();
        write_frame(
            &Hello { versions: (OLDEST_VERSION, VERSION), cluster: cluster.as_str().into(), party },
            &mut output,
        );
        Self { authenticated, splitter: FrameSplitter::default(), version: None, output }
    }

    /// Returns the negotiated protocol version, once the server has accepted the connection.
    pub fn version(&self) -> Option<u16> {
        self.version
    }

    /// Adds a call to the output.
    pub fn call(&mut self, id: u64, request: Request) {
        write_frame(&Call { id, request }, &mut self.output);
    }

    /// Takes the bytes to send, if there are any.
    pub fn take_output(&mut self) -> Option<Bytes> {
        (!self.output.is_empty()).then(|| std::mem::take(&mut self.output).into())
    }

    /// Returns whether a frame has been partially received.
    pub fn is_inside_frame(&self) -> bool {
        self.splitter.is_inside_frame()
    }

    /// Consumes bytes from the front of `input` until a frame is complete or more bytes are needed.
    ///
    /// # Errors
    /// Returns an error if the server violated the protocol.
    pub fn receive(&mut self, input: &mut Bytes) -> Result<Option<Heard>, Violation> {
        let limit = if self.version.is_some() { MAX_FRAME_BYTES } else { MAX_GREETING_BYTES };
        let Some(frame) = self.splitter.next(input, limit)? else { return Ok(None) };
        if self.version.is_none() {
            return self.greeted(read_from_server(&frame)?).map(Some);
        }

        let mut reply = read_from_server(&frame)?;
        match &mut reply {
            Reply::View(view) => check(view)?,
            Reply::Answer { end: End::Operated(answer), .. } => answer.make_plain(),
            Reply::Answer { end: End::Retry(reason) | End::Failed(reason), .. } => {
                if let Some(text) = reason.text_mut() {
                    *text = received(std::mem::take(text));
                }
            }
            Reply::Answer { .. } | Reply::Busy => {}
        }
        Ok(Some(Heard::Reply(reply)))
    }

    fn greeted(&mut self, greeting: Greeting) -> Result<Heard, Violation> {
        let (version, server, view) = match greeting {
            Greeting::Refused { is_final, text } => return Ok(Heard::Refused { is_final, text: received(text) }),
            Greeting::Deleted => return Ok(Heard::Deleted),
            Greeting::Denied { text } => return Ok(Heard::Denied { text: received(text) }),
            Greeting::Welcome { version: version @ OLDEST_VERSION..=VERSION, server, view } => (version, server, view),
            Greeting::Welcome { .. } => {
                return Err(Violation::Rule("the server chose a protocol version that the client did not offer"));
            }
        };
        view.iter().try_for_each(check)?;

        match self.authenticated {
            // A named server's certificate does not contain its ID.
            None | Some(Subject::Named(_)) => {}
            Some(Subject::Server(id)) if id == server => {}
            Some(other) => {
                let text = format!(
                    "server {server} presented the certificate of {other}: give it a certificate issued for its \
                         own ID"
                );
                return Ok(Heard::Refused { is_final: true, text });
            }
        }

        self.version = Some(version);
        Ok(Heard::Welcome { server, view })
    }
}

fn check(view: &View) -> Result<(), Violation> {
    let is_address = |(_, address): &(ServerId, String)| address.len() <= 512 && is_plain(address);
    if view.members.len() <= crate::types::Configuration::MAX_MEMBERS && view.members.iter().all(is_address) {
        Ok(())
    } else {
        Err(Violation::Rule("the member list has too many members or an invalid address"))
    }
}
