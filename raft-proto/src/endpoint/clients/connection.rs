//! The state, memory accounting and limits of one client or operator connection.
//!
//! Each client has a small *reserve* that neither other clients nor its own waiting queries can use, so there is always
//! room for a small command such as a lease renewal. Beyond their reserves, all clients share `max_client_bytes`, as
//! described in `apply/account.rs`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};

use crate::apply::account::{Account, RESERVE_BYTES};
use crate::client::OperatorRequest;
use crate::client::window::Window;
use crate::client::wire::{
    FrameSplitter, MAX_FRAME_BYTES, MAX_HELLO_BYTES, OLDEST_VERSION, PREFACE, Reply, Urgency, Violation,
    write_from_server,
};
use crate::types::{ClientName, ConnectionId, GroupId, RequestId, Restrictions, SessionId, Subject, Time};

/// The memory overhead charged for a call in addition to its payload, in bytes.
const CALL_BYTES: usize = 192;
/// The overhead charged for a query that may wait, including its prefix, in bytes.
const WAIT_BYTES: usize = 1 << 10;
/// The timeout for receiving the hello.
const HELLO_TIME: Duration = Duration::from_secs(2);
/// How long the transfer of a frame may stall, in either direction.
const STALL_TIME: Duration = Duration::from_secs(10);
/// How long a large call may take to arrive while client memory is short.
const TRICKLE_TIME: Duration = Duration::from_secs(2);
/// How long an operator may be idle between calls.
pub(super) const IDLE_TIME: Duration = Duration::from_secs(60);

/// The party at the remote end of the connection.
pub(super) enum Party {
    /// The hello is incomplete. `preface` is the number of preface bytes received so far.
    Unknown {
        authenticated: Option<Subject>,
        preface: usize,
    },
    /// An operator or a backup client.
    Operator {
        takes_backups: bool,
    },
    Client(Box<Client>),
}

/// An admitted client.
pub(super) struct Client {
    pub(super) group: GroupId,
    pub(super) name: ClientName,
    pub(super) is_read_only: bool,
    /// Whether the client has declared that it writes or has requested a session.
    pub(super) writes: bool,
    /// The urgency that the client declared when it connected.
    pub(super) urgency: Urgency,
    /// Whether the client's entries are urgent.
    pub(super) is_expedited: bool,
    /// The attached session, once the log has confirmed that it belongs to the client's name.
    pub(super) session: Option<SessionId>,
    /// The sequence number of the client's most recently proposed command.
    pub(super) last_proposed: u64,
    /// The sequence number of the last command that admission control has rejected.
    pub(super) last_rejected: u64,
    /// The client's pending queries, keyed by call ID.
    pub(super) queries: BTreeMap<u64, RequestId>,
    /// The leader version and address version of the last view sent to the client.
    pub(super) view: (u64, u64),
}

/// The categories of calls that the limits distinguish.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Command,
    Query,
    Wait,
    /// A session request or an operator request.
    Other,
}

impl Kind {
    /// Returns the memory charged for a call with a payload of `length` bytes.
    pub(super) fn cost_bytes(self, length: usize) -> usize {
        length + if self == Self::Wait { WAIT_BYTES } else { CALL_BYTES }
    }
}

/// A call that has not been answered yet. Answering it releases its memory, even if its connection has closed.
#[derive(Debug)]
#[must_use = "a call must be answered"]
pub(super) struct Caller {
    pub(super) connection: ConnectionId,
    pub(super) id: u64,
    pub(super) kind: Kind,
    pub(super) bytes: usize,
}

pub(super) struct Connection {
    pub(super) party: Party,
    /// The negotiated protocol version.
    pub(super) version: u16,
    pub(super) restrictions: Restrictions,
    pub(super) splitter: FrameSplitter,
    /// Set once the party has been admitted as a client.
    pub(super) account: Option<Arc<Account>>,
    /// The memory last recorded in `account`, in bytes: in total, and for responses.
    recorded_bytes: (usize, usize),
    /// The memory charged so far for the partially received call, in bytes.
    pub(super) arriving_bytes: usize,
    /// When the partially received frame began to arrive.
    frame_began_at: Time,
    pub(super) window: Window,
    /// The number of unanswered calls and their memory use, per [`Kind`].
    open: [(usize, usize); 4],
    /// The buffered outgoing frames, and how many of them are responses.
    pub(super) output: Vec<u8>,
    answers: usize,
    /// The chunks that the operating system has not accepted yet, as byte and response counts, and their totals.
    unsent: VecDeque<(usize, usize)>,
    unsent_sums: (usize, usize),
    /// When the connection was accepted or, after the hello, when bytes were last received.
    heard_at: Time,
    /// When the operating system last accepted bytes, or when `unsent` last became non-empty.
    sent_at: Time,
}

impl Connection {
    pub(super) fn new(now: Time, authenticated: Option<Subject>) -> Self {
        let (splitter, arriving_bytes, open, output, answers, unsent, unsent_sums) = Default::default();
        let party = Party::Unknown { authenticated, preface: 0 };
        Self {
            party,
            version: OLDEST_VERSION,
            restrictions: Restrictions::default(),
            splitter,
            account: None,
            recorded_bytes: (0, 0),
            arriving_bytes,
            frame_began_at: now,
            window: Window::default(),
            open,
            output,
            answers,
            unsent,
            unsent_sums,
            heard_at: now,
            sent_at: now,
        }
    }

    pub(super) fn client(&self) -> Option<&Client> {
        if let Party::Client(client) = &self.party { Some(client) } else { None }
    }

    pub(super) fn client_mut(&mut self) -> Option<&mut Client> {
        if let Party::Client(client) = &mut self.party { Some(client) } else { None }
    }

    /// Consumes the next frame from the front of `bytes`.
    pub(super) fn next_frame(&mut self, now: Time, bytes: &mut Bytes) -> Result<Option<Bytes>, Violation> {
        let limit = match &mut self.party {
            Party::Unknown { preface, .. } => {
                let count = bytes.len().min(PREFACE.len() - *preface);
                if bytes[..count] != PREFACE[*preface..][..count] {
                    return Err(Violation::Rule(
                        "it uses a different protocol, or it uses TLS and this server does not",
                    ));
                }
                *preface += count;
                bytes.advance(count);
                return self.splitter.next(bytes, MAX_HELLO_BYTES);
            }
            Party::Operator { .. } => OperatorRequest::MAX_BYTES,
            Party::Client(_) => MAX_FRAME_BYTES,
        };

        self.heard_at = now;
        if !self.splitter.is_inside_frame() {
            self.frame_began_at = now;
        }
        self.splitter.next(bytes, limit)
    }

    /// Returns the ID of a call that is holding shared memory while it arrives slowly.
    pub(super) fn trickling_call(&self, now: Time) -> Option<u64> {
        let is_trickling = self.arriving_bytes > RESERVE_BYTES && now >= self.frame_began_at + TRICKLE_TIME;
        self.splitter.unfinished_call().filter(|_| is_trickling).map(|(_, call)| call)
    }

    /// Returns the number of calls whose responses the operating system has not accepted yet.
    pub(super) fn calls(&self) -> usize {
        self.open.iter().map(|(count, _)| count).sum::<usize>() + self.answers + self.unsent_sums.1
    }

    /// Returns the number of unanswered calls of one kind.
    pub(super) fn open(&self, kind: Kind) -> usize {
        self.open[kind as usize].0
    }

    /// Returns the size of the buffered frames, in bytes. Calls are counted separately because they outlive the
    /// connection.
    pub(super) fn held_bytes(&self) -> usize {
        self.arriving_bytes + self.output.len() + self.unsent_sums.0
    }

    /// Returns the connection's memory use, excluding waiting queries.
    fn busy_bytes(&self) -> usize {
        let [(_, commands), (_, queries), _, (_, others)] = self.open;
        self.held_bytes() + commands + queries + others
    }

    /// Brings the account up to date with the connection's memory use.
    pub(super) fn record(&mut self) {
        let Some(account) = &self.account else { return };
        let (busy_bytes, response_bytes) = (self.busy_bytes(), self.output.len() + self.unsent_sums.0);
        let all_bytes = busy_bytes + self.open[Kind::Wait as usize].1;

        account.name.change(self.recorded_bytes.0, all_bytes);
        account.responses.change(self.recorded_bytes.1, response_bytes);
        account.calls.set(busy_bytes - response_bytes);
        self.recorded_bytes = (all_bytes, response_bytes);
    }

    /// Returns the memory of a closed connection to its name's share.
    pub(super) fn close_account(&self) {
        if let Some(account) = &self.account {
            account.name.change(self.recorded_bytes.0, 0);
        }
    }

    /// Returns whether this many additional bytes fit within the connection's reserve.
    pub(super) fn has_reserve(&self, bytes: usize) -> bool {
        self.busy_bytes() + bytes <= RESERVE_BYTES
    }

    /// Returns whether the connection may use `bytes` more for a call.
    pub(super) fn has_room(&self, kind: Kind, bytes: usize) -> bool {
        let Some(account) = &self.account else { return true };
        let (all_bytes, limit_bytes) = (account.budget.held.get(), account.budget.limit.get());
        if kind == Kind::Wait {
            // Waiting queries are long-lived, so they must leave half of the limit for other calls.
            let own_bytes = self.open[Kind::Wait as usize].1 + bytes;
            return own_bytes <= RESERVE_BYTES || own_bytes <= limit_bytes / 4 && all_bytes + bytes <= limit_bytes / 2;
        }
        // A single large call may exceed the client's quarter.
        let has_share = self.has_reserve(0) || self.busy_bytes() + bytes <= limit_bytes / 4;
        self.has_reserve(bytes) || has_share && account.has_shared_room(bytes)
    }

    pub(super) fn begin(&mut self, caller: &Caller) {
        let (count, bytes) = &mut self.open[caller.kind as usize];
        (*count, *bytes) = (*count + 1, *bytes + caller.bytes);
    }

    /// Accounts for a call whose response is about to be added to the output.
    pub(super) fn end(&mut self, caller: &Caller) {
        let (count, bytes) = &mut self.open[caller.kind as usize];
        (*count, *bytes) = (*count - 1, *bytes - caller.bytes);
        self.answers += 1;
    }

    /// Adds a reply to the output.
    pub(super) fn reply(&mut self, reply: Reply) {
        write_from_server(reply, self.version, &mut self.output);
    }

    pub(super) fn take_output(&mut self, now: Time) -> Option<Bytes> {
        if self.output.is_empty() {
            return None;
        }
        if self.unsent.is_empty() {
            self.sent_at = now;
        }
        let piece = (self.output.len(), std::mem::take(&mut self.answers));
        self.unsent.push_back(piece);
        self.unsent_sums = (self.unsent_sums.0 + piece.0, self.unsent_sums.1 + piece.1);
        Some(std::mem::take(&mut self.output).into())
    }

    pub(super) fn sent(&mut self, now: Time, mut bytes: usize) {
        self.sent_at = now;
        self.unsent_sums.0 -= bytes;
        while let Some((length, answers)) = self.unsent.front_mut() {
            let taken = bytes.min(*length);
            (bytes, *length) = (bytes - taken, *length - taken);
            if *length > 0 {
                // The remote side may already have read all but the last response in this chunk, and may send a new
                // call for each.
                if taken > 0 && *answers > 1 {
                    self.unsent_sums.1 -= std::mem::replace(answers, 1) - 1;
                }
                return;
            }

            self.unsent_sums.1 -= *answers;
            self.unsent.pop_front();
        }
    }

    /// Returns when the connection became idle, or `None` if it has a pending call.
    pub(super) fn idle_since(&self) -> Option<Time> {
        (self.calls() == 0).then_some(self.heard_at.max(self.sent_at))
    }

    /// Returns the time at which the connection times out unless there is activity before then.
    pub(super) fn deadline(&self) -> Time {
        let idle = match self.party {
            Party::Unknown { .. } => return self.heard_at + HELLO_TIME,
            Party::Operator { .. } => self.idle_since().map(|since| since + IDLE_TIME),
            Party::Client(_) => None,
        };
        let receiving = self.splitter.is_inside_frame().then_some(self.heard_at + STALL_TIME);
        let sending = (!self.unsent.is_empty()).then_some(self.sent_at + STALL_TIME);
        [idle, receiving, sending].into_iter().flatten().min().unwrap_or(Time::NEVER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_that_may_have_been_read_are_not_counted() {
        let mut connection = Connection::new(Time(0), None);
        for answers in [3, 2] {
            (connection.output, connection.answers) = (vec![0; answers * 100], answers);
            connection.take_output(Time(0));
        }
        let calls = [0, 200, 100, 200].map(|bytes| {
            connection.sent(Time(0), bytes);
            connection.calls()
        });
        assert_eq!(calls, [5, 3, 2, 0]);
    }
}
