//! What an operator and a server say to each other. An operator is a program that asks a running server for its status,
//! and for changes of its groups. It has no id, no data directory and no vote.
//!
//! ```text
//!     operator                                        server
//!     OperatorHello     my cluster, which server  -->
//!                                                 <--  OperatorWelcome   which server I am
//!     OperatorRequest                             -->
//!                                                 <--  OperatorAnswer
//!     OperatorRequest                             -->
//!                                                 <--  ...
//! ```
//!
//! Between servers, a connection carries messages one way. Here it carries requests one way and answers the other way,
//! one at a time. Instead of a welcome, the server may send `Refused` with a reason.
//!
//! This file has both ends, as state machines: bytes go in, frames and requests come out. The endpoint decides what an
//! operator gets.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::error::Violation;
use super::fragment::{Fragmenter, Reassembly};
use super::frame::{Frame, FrameCutter, FrameDraft, MAX_FRAME_BYTES, check_length, handshake_frame, read_metadata};
use super::kind::FrameKind;
use super::message::Encoded;
use super::refusal::{Refusal, RefusalKind, check_certificate, read_refusal, refused_frame, wrong_server};
use super::text::{cut, received};
use crate::types::{
    ClusterId, EventReport, GroupId, GroupStatus, GroupSummary, LogLevel, MemberChange, NotApplied, Outcome,
    ServerHealth, ServerId, ServerStatus, Subject, nanoseconds, to_plain,
};

/// The version of requests and answers. It is apart from the protocol version of servers, so that a new field of a
/// status changes nothing between servers.
const OPERATOR_VERSION: u16 = 1;

/// In a hello: any server at this address.
const ANY_SERVER: ServerId = ServerId(0);

/// The longest answer in bytes. The status of a group with the most and longest members has less.
const MAX_ANSWER_BYTES: usize = 1 << 20;

/// The most bytes of the events, the metrics or the settings in one answer. The server's loop encodes them.
const MAX_LIST_BYTES: usize = 256 << 10;

/// An upper bound of what an item of such a list takes on the wire, besides its texts.
const ITEM_BYTES: usize = 72;

/// The longest hello, in bytes.
const MAX_HELLO_BYTES: usize = 2 << 10;

/// What an operator asks for. Requests that concern a group name it in the header of their frame.
#[allow(missing_docs, reason = "the text of each variant describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum OperatorRequest {
    /// The status of the server, and a summary of its groups, in order, from this id on.
    ServerStatus { from: GroupId },
    /// The status of the group, with its members.
    GroupStatus,
    /// Changes the members. The request ends within `timeout`, as that of a host.
    ChangeMembers {
        changes: Vec<MemberChange>,
        #[serde(with = "nanoseconds")]
        timeout: Duration,
    },
    /// Cancels the membership change in progress.
    CancelChange,
    /// Makes `to`, or else the best voter, the leader. The request ends within `timeout`.
    TransferLeadership {
        to: Option<ServerId>,
        #[serde(with = "nanoseconds")]
        timeout: Duration,
    },
    /// Cancels the leadership transfer in progress.
    CancelTransfer,
    /// Compares the digests of all replicas. The request ends within `timeout`.
    CheckConsistency {
        #[serde(with = "nanoseconds")]
        timeout: Duration,
    },
    /// Takes a snapshot at this server now.
    Snapshot,
    /// What keeps the server from its work.
    Health,
    /// The latest events of the server and the group, of level `least` and of more important ones.
    Events { least: LogLevel },
    /// The numbers of the server and the group.
    Metrics,
    /// The configuration of the server, without secrets.
    Settings,
}

impl OperatorRequest {
    /// The longest request, in bytes.
    pub const MAX_BYTES: usize = 64 << 10;
}

/// What a server answers.
#[allow(missing_docs, reason = "the text of each variant describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum OperatorAnswer {
    /// The status of the server and some of its groups. More groups follow from `next` on, if there is one.
    ServerStatus { server: ServerStatus, groups: Vec<GroupSummary>, next: Option<GroupId> },
    /// The status of the group.
    GroupStatus(Box<GroupStatus>),
    /// The request ended, as one of a host does.
    Ended(Outcome),
    /// The request was not carried out: `leader` must be asked, at `address`.
    AskLeader { leader: ServerId, address: String },
    /// What keeps the server from its work.
    Health(ServerHealth),
    /// Events, oldest first.
    Events(Vec<EventReport>),
    /// Lines in the text format of Prometheus.
    Metrics(Vec<String>),
    /// Names and values.
    Settings(Vec<(String, String)>),
}

impl OperatorAnswer {
    /// The texts for people. They may be long, and may come from a callback of a host.
    pub(super) fn texts(&mut self) -> Vec<&mut String> {
        match self {
            Self::ServerStatus { server, .. } => server.stopped.iter_mut().collect(),
            Self::GroupStatus(status) => {
                let texts = [
                    &mut status.stopped,
                    &mut status.not_bootstrapped,
                    &mut status.damage,
                    &mut status.wall_time_fault,
                ];
                texts.into_iter().flatten().collect()
            }
            Self::Ended(Outcome::NotApplied(
                NotApplied::Invalid(text) | NotApplied::DeadlineExceeded(text) | NotApplied::Failed(text),
            )) => vec![text],
            Self::Events(events) => events.iter_mut().map(|event| &mut event.text).collect(),
            Self::Metrics(lines) => lines.iter_mut().collect(),
            Self::Settings(settings) => settings.iter_mut().flat_map(|(name, value)| [name, value]).collect(),
            Self::Ended(_) | Self::AskLeader { .. } | Self::Health(_) => Vec::new(),
        }
    }

    /// Cuts every text, and every list of texts. Of events, the latest ones stay.
    fn shorten(&mut self) {
        self.texts().into_iter().for_each(|text| text.truncate(cut(text).len()));
        match self {
            Self::Events(events) => {
                let kept = fitting(events.iter().rev().map(|event| event.text.len()));
                events.drain(..events.len() - kept);
            }
            Self::Metrics(lines) => lines.truncate(fitting(lines.iter().map(String::len))),
            Self::Settings(all) => all.truncate(fitting(all.iter().map(|(name, value)| name.len() + value.len()))),
            _ => {}
        }
    }

    /// Makes sure that no text of the server controls the operator's terminal. The metadata of members are bytes of the host.
    pub(super) fn make_plain(&mut self) {
        self.texts().into_iter().for_each(|text| *text = received(std::mem::take(text)));
        let plain = |address: &mut String| *address = to_plain(std::mem::take(address));
        match self {
            Self::AskLeader { address, .. } => plain(address),
            Self::GroupStatus(status) => {
                let Some(configuration) = status.configuration.as_mut().map(Arc::make_mut) else { return };
                let targets = configuration.change.iter_mut().flat_map(|change| &mut change.target);
                configuration.members.iter_mut().chain(targets).for_each(|member| plain(&mut member.address));
            }
            _ => {}
        }
    }
}

/// How many items, whose texts have these lengths, fit into [`MAX_LIST_BYTES`].
fn fitting(text_bytes: impl Iterator<Item = usize>) -> usize {
    let mut sum = 0;
    let fits = |bytes: &usize| {
        sum += ITEM_BYTES + bytes;
        sum <= MAX_LIST_BYTES
    };
    text_bytes.take_while(fits).count()
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct OperatorHello {
    version_min: u16,
    version_max: u16,
    cluster: String,
    /// 0: any server at this address.
    to: ServerId,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct OperatorWelcome {
    version: u16,
    id: ServerId,
}

/// Decides whether a dialler may be an operator of server `id`: its certificate names an operator, and it wants this cluster
/// and this server.
pub(super) fn check_hello(
    metadata: &[u8],
    cluster: &ClusterId,
    id: ServerId,
    authenticated: Option<Subject>,
) -> Result<Result<(), Refusal>, Violation> {
    let kind = FrameKind::OperatorHello;
    let OperatorHello { version_min, version_max, cluster: named, to } = read_metadata(kind, metadata)?;
    let named = ClusterId::new(named).ok_or(Violation::Value { kind, field: "cluster id" })?;
    if version_min > version_max {
        return Err(Violation::Value { kind, field: "version range" });
    }
    if let Err(refusal) = check_certificate(authenticated, Subject::Operator) {
        return Ok(Err(refusal));
    }
    let refusal = if !(version_min..=version_max).contains(&OPERATOR_VERSION) {
        let text = format!(
            "the operator speaks versions {version_min} to {version_max} of the requests of operators, and the server at \
             this address speaks {OPERATOR_VERSION}: upgrade the older one"
        );
        Refusal::new(RefusalKind::Version, text)
    } else if named != *cluster {
        let text = format!(
            "the operator wants cluster \"{named}\", and the server at this address belongs to another one: check the \
             cluster id and the address"
        );
        Refusal::new(RefusalKind::Cluster, text)
    } else if to != id && to != ANY_SERVER {
        wrong_server(to)
    } else {
        return Ok(Ok(()));
    };
    Ok(Err(refusal))
}

/// The first frame of a dialler, at a server that talks to operators only.
pub struct Greeting {
    cutter: FrameCutter,
    authenticated: Option<Subject>,
}

/// What the first frame of a dialler showed.
pub enum Greeted {
    /// It is an operator of this server.
    Operator,
    /// It is an operator, and is not accepted. This frame tells it why.
    Refused(Frame),
    /// It is a peer, or another program.
    Other,
}

impl Greeting {
    /// `authenticated` is the subject of the dialler's certificate; `None` if the stream is not encrypted.
    pub fn new(authenticated: Option<Subject>) -> Self {
        Self { cutter: FrameCutter::default(), authenticated }
    }

    /// Takes bytes of the stream, at server `id` of `cluster`. `None`: the frame is not complete yet.
    pub fn receive(&mut self, mut bytes: Bytes, cluster: &ClusterId, id: ServerId) -> Option<Greeted> {
        let Ok(frame) = self.cutter.next(&mut bytes, MAX_HELLO_BYTES).transpose()? else { return Some(Greeted::Other) };
        if frame.kind != FrameKind::OperatorHello || !frame.payload.is_empty() || !bytes.is_empty() {
            return Some(Greeted::Other);
        }
        Some(match check_hello(&frame.metadata, cluster, id, self.authenticated) {
            Ok(Ok(())) => Greeted::Operator,
            Ok(Err(refusal)) => Greeted::Refused(refused_frame(&refusal)),
            Err(_) => Greeted::Other,
        })
    }
}

/// The server's end of a connection with an operator.
pub struct OperatorConnection {
    cutter: FrameCutter,
    /// A request is not answered yet.
    is_asked: bool,
    /// Bytes of answers that the system has not taken.
    unsent_bytes: usize,
    /// How many answers were sent in fragments.
    fragmented: u64,
}

impl OperatorConnection {
    /// Begins after [`super::ConnectionEvent::Operator`]. Returns the first frame to send. `id` is this server.
    pub fn welcome(id: ServerId) -> (Self, Frame) {
        let welcome = OperatorWelcome { version: OPERATOR_VERSION, id };
        let frame = handshake_frame(FrameKind::OperatorWelcome, &welcome);
        let unsent_bytes = frame.len();
        (Self { cutter: FrameCutter::default(), is_asked: false, unsent_bytes, fragmented: 0 }, frame)
    }

    /// The only frame for an operator that gets no connection.
    pub fn refuse(refusal: &Refusal) -> Frame {
        refused_frame(refusal)
    }

    /// Whether a request is not answered yet.
    pub fn is_asked(&self) -> bool {
        self.is_asked
    }

    /// Takes bytes of the stream, in order. Returns a request once it is complete.
    ///
    /// # Errors
    /// The operator broke a rule: the connection is over. It may send a request only after it has the answer to the one
    /// before, so a server never keeps more than one request and one answer.
    pub fn receive(&mut self, mut bytes: Bytes) -> Result<Option<(GroupId, OperatorRequest)>, Violation> {
        let kind = FrameKind::OperatorRequest;
        if self.is_asked || self.unsent_bytes > 0 {
            return Err(Violation::NotAllowed { kind });
        }
        let Some(frame) = self.cutter.next(&mut bytes, OperatorRequest::MAX_BYTES)? else { return Ok(None) };
        if frame.kind != kind || !bytes.is_empty() {
            return Err(Violation::NotAllowed { kind: frame.kind });
        }
        check_length(kind, 0, &frame.payload)?;
        let request: OperatorRequest = read_metadata(kind, &frame.metadata)?;
        if matches!(request, OperatorRequest::ServerStatus { .. }) && frame.group != GroupId(0) {
            return Err(Violation::Value { kind, field: "group" });
        }
        self.is_asked = true;
        Ok(Some((frame.group, request)))
    }

    /// The frames of the answer to the request.
    ///
    /// # Panics
    /// If there is no request.
    pub fn answer(&mut self, group: GroupId, mut answer: OperatorAnswer) -> Vec<Frame> {
        assert!(std::mem::take(&mut self.is_asked), "an answer without a request");
        answer.shorten();
        let kind = FrameKind::OperatorAnswer;
        let encoded = Encoded { kind, draft: FrameDraft::with(&answer, 256), payloads: Vec::new() };
        let frames = if encoded.frame_bytes() <= MAX_FRAME_BYTES {
            vec![encoded.into_frame(group)]
        } else {
            let mut fragmenter = Fragmenter::new(encoded, group, self.fragmented);
            self.fragmented += 1;
            std::iter::from_fn(|| fragmenter.next_frame()).collect()
        };
        self.unsent_bytes += frames.iter().map(Frame::len).sum::<usize>();
        frames
    }

    /// The system took this many bytes of the frames.
    pub fn sent(&mut self, bytes: usize) {
        self.unsent_bytes -= bytes;
    }
}

/// What a server said to an operator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OperatorReply {
    /// It accepts requests. It is this server.
    Welcome(ServerId),
    /// It does not accept this operator, or the operator does not accept it. The connection is over.
    Refused(Refusal),
    /// The answer to the request about this group.
    Answer(GroupId, OperatorAnswer),
}

/// The operator's end of a connection.
pub struct OperatorClient {
    /// The wanted server.
    to: Option<ServerId>,
    /// The subject of the server's certificate. `None` if the stream is not encrypted.
    authenticated: Option<Subject>,
    cutter: FrameCutter,
    reassembly: Reassembly,
    is_welcome: bool,
}

impl OperatorClient {
    /// Begins a connection. Returns the first frame to send.
    pub fn dial(cluster: &ClusterId, to: Option<ServerId>, authenticated: Option<Subject>) -> (Self, Frame) {
        let hello = OperatorHello {
            version_min: OPERATOR_VERSION,
            version_max: OPERATOR_VERSION,
            cluster: cluster.as_str().to_owned(),
            to: to.unwrap_or(ANY_SERVER),
        };
        let reassembly = Reassembly::new(MAX_ANSWER_BYTES);
        let client = Self { to, authenticated, cutter: FrameCutter::default(), reassembly, is_welcome: false };
        (client, handshake_frame(FrameKind::OperatorHello, &hello))
    }

    /// The frame of a request; `None` if it would be longer than [`OperatorRequest::MAX_BYTES`].
    pub fn request(group: GroupId, request: &OperatorRequest) -> Option<Frame> {
        let draft = FrameDraft::with(request, 64);
        let encoded = Encoded { kind: FrameKind::OperatorRequest, draft, payloads: Vec::new() };
        (encoded.frame_bytes() <= OperatorRequest::MAX_BYTES).then(|| encoded.into_frame(group))
    }

    /// Takes bytes from the front of `bytes`, until a reply is complete or more bytes are needed.
    ///
    /// # Errors
    /// The server broke a rule: the connection is over.
    pub fn receive(&mut self, bytes: &mut Bytes) -> Result<Option<OperatorReply>, Violation> {
        while let Some(frame) = self.cutter.next(bytes, MAX_FRAME_BYTES)? {
            let is_fragment = frame.kind == FrameKind::Fragment && self.is_welcome;
            let whole = if is_fragment { self.reassembly.receive(frame)? } else { Some(frame) };
            if let Some(whole) = whole {
                check_length(whole.kind, 0, &whole.payload)?;
                return self.reply(whole.kind, whole.group, &whole.metadata).map(Some);
            }
        }
        Ok(None)
    }

    fn reply(&mut self, kind: FrameKind, group: GroupId, metadata: &[u8]) -> Result<OperatorReply, Violation> {
        match kind {
            FrameKind::Refused => Ok(OperatorReply::Refused(read_refusal(metadata)?)),
            FrameKind::OperatorWelcome if !self.is_welcome => {
                let OperatorWelcome { version, id } = read_metadata(kind, metadata)?;
                if version != OPERATOR_VERSION {
                    return Err(Violation::Value { kind, field: "version" });
                }
                // The certificate of a named server says nothing about its id.
                let of_id = self.authenticated.filter(|subject| !matches!(subject, Subject::Named(_)));
                if let Err(refusal) = check_certificate(of_id, Subject::Server(id)) {
                    return Ok(OperatorReply::Refused(refusal));
                }
                if let Some(to) = self.to.filter(|to| *to != id) {
                    return Ok(OperatorReply::Refused(wrong_server(to)));
                }
                self.is_welcome = true;
                Ok(OperatorReply::Welcome(id))
            }
            FrameKind::OperatorAnswer if self.is_welcome => {
                let mut answer: OperatorAnswer = read_metadata(kind, metadata)?;
                answer.make_plain();
                Ok(OperatorReply::Answer(group, answer))
            }
            _ => Err(Violation::NotAllowed { kind }),
        }
    }
}
