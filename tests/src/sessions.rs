//! A client that resends a command on demand, even if it has already received a response. The library's own client
//! never does that.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use raft_engine::{Bytes, ClusterId};
pub use raft_proto::client::wire::End;
use raft_proto::client::wire::{Party, Reply, Request, Urgency};
use raft_proto::client::{Heard, Link};
use raft_proto::types::SessionId;

use crate::servers::GROUP;
use crate::wait::{BOUND, retry};

/// A client session. Each call opens a new connection to a member's `client_listen` address.
pub struct Session {
    id: Option<SessionId>,
    /// The lowest sequence number whose result the client still needs.
    pub lowest_outstanding: u64,
}

impl Session {
    /// Opens a session.
    pub fn open(member: SocketAddr) -> Self {
        let End::Session { session, .. } = call(member, &[Request::Session(None)]) else { panic!("no session") };
        Self { id: Some(session), lowest_outstanding: 1 }
    }

    /// Sends commands with consecutive sequence numbers, starting at `lowest_outstanding`. Returns the outcome of the
    /// last command.
    pub fn propose(&self, member: SocketAddr, commands: &[&str]) -> End {
        let lowest_outstanding = self.lowest_outstanding;
        let proposals = (lowest_outstanding..).zip(commands).map(|(sequence, command)| {
            let command = Bytes::copy_from_slice(command.as_bytes());
            Request::Propose { sequence, lowest_outstanding, min_version: 0, timeout_ms: 0, command }
        });
        call(member, &Vec::from_iter([Request::Session(self.id)].into_iter().chain(proposals)))
    }
}

/// Sends the requests sequentially, and starts over after a retriable or unknown outcome.
fn call(member: SocketAddr, requests: &[Request]) -> End {
    retry(|| {
        let mut stream = TcpStream::connect(member).map_err(|error| error.to_string())?;
        stream.set_read_timeout(Some(BOUND)).expect("failed to set the timeout");
        let party = Party::Client { group: GROUP, name: None, writes: true, urgency: Urgency::Command };
        let (mut link, mut end) =
            (Link::new(&ClusterId::new("test").expect("invalid cluster name"), party, None), End::SessionEnded);

        for request in requests {
            link.call(1, request.clone());
            end = answer(&mut stream, &mut link).map_err(|error| error.to_string())?;
            match end {
                End::Retry(_) | End::Unknown(_) => return Err(format!("{end:?}")),
                End::SessionEnded => break,
                _ => {}
            }
        }
        Ok(end)
    })
}

fn answer(stream: &mut TcpStream, link: &mut Link) -> std::io::Result<End> {
    stream.write_all(&link.take_output().expect("a call should be queued"))?;
    loop {
        // Read one byte at a time to avoid consuming any of the next frame.
        let mut byte = [0];
        stream.read_exact(&mut byte)?;
        if let Some(Heard::Reply(Reply::Answer { end, .. })) =
            link.receive(&mut byte.to_vec().into()).expect("invalid frame")
        {
            return Ok(end);
        }
    }
}
