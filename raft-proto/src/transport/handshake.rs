//! The handshake. Before any message of Raft, two servers check that they belong together, agree on a format,
//! and detect copies of data directories.
//!
//! ```text
//!     dialler                                         acceptor
//!     Hello    who I am, which server I want   -->
//!                                              <--    Welcome  who I am, which incarnation of yours I remember,
//!                                                              a number that no other connection gets
//!     Confirm  the same number,
//!              whether my history has it,
//!              which incarnation of yours
//!              I remember                      -->
//!                                              <--    Ready    whether my history has it
//! ```
//!
//! Instead of any of these messages, either side may send `Refused` with a reason, which both sides report. Hello,
//! Welcome and Refused have the same layout in all versions. A [`Registry`] supplies the facts: which identities are
//! bound, which incarnations are remembered, and what the server's own history has. This file only decides. A refusal tells
//! the peer nothing that it has not said itself: it may be an unknown peer.
//!
//! A *newcomer* is a later incarnation of a directory whose earlier one is still connected. Both sides of a handshake refuse it, and
//! the endpoint asks the earlier one (`endpoint/peers/newcomers.rs`). If that gives a *disproof*, the newcomer's next handshake says that
//! the server remembers this incarnation, which no history has.
//!
//! The acceptor's number is a challenge. Without encryption, an attacker on the way can record what a server sends and send it
//! again. The recording answers an old challenge, so the handshake fails before it can replace a living connection.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::connection::ConnectionEvent;
use super::error::Violation;
use super::frame::{Frame, FrameCutter, MAX_FRAME_BYTES, ReceivedFrame, handshake_frame, read_metadata};
use super::kind::FrameKind;
use super::refusal::{Refusal, RefusalKind, RefusedBy, check_certificate, read_refusal, refused_frame, wrong_server};
use crate::types::{ClusterId, Format, Identity, Incarnation, ServerId, ServerName, Subject, is_plain};

/// In a Hello: any server at this address.
const ANY_SERVER: ServerId = ServerId(0);

/// The longest address in a Hello, in bytes.
const MAX_ADDRESS_BYTES: usize = 512;

/// What a connection is for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Purpose {
    /// All messages except those of snapshots.
    Messages,
    /// Snapshots, one after the other, so that they delay no message.
    Snapshot,
}

/// This server, as it presents itself in a handshake.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Local {
    /// The cluster to which the server belongs.
    pub cluster: ClusterId,
    /// Its id.
    pub id: ServerId,
    /// The identity of its data directory.
    pub identity: Identity,
    /// The present incarnation of that directory.
    pub incarnation: Incarnation,
    /// The address at which others dial this server, for peers that do not know it. Empty: not known.
    pub address: String,
    /// The address at which clients dial it, if it has one.
    pub client_address: Option<String>,
    /// Its name, if it drew its id.
    pub name: Option<ServerName>,
    /// Whether it is a witness.
    pub is_witness: bool,
    /// The oldest format that it knows.
    pub oldest_format: Format,
    /// The newest format that it knows.
    pub newest_format: Format,
}

impl Local {
    /// A server that knows the formats of this release.
    pub fn new(cluster: ClusterId, id: ServerId, identity: Identity, incarnation: Incarnation) -> Self {
        let (oldest_format, newest_format) = (Format::FIRST, Format::NEWEST);
        Self {
            cluster,
            id,
            identity,
            incarnation,
            address: String::new(),
            client_address: None,
            name: None,
            is_witness: false,
            oldest_format,
            newest_format,
        }
    }
}

/// Whether a server's history has an incarnation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Holds {
    /// It has. Also if there was no incarnation to look for.
    Yes,
    /// It does not have it: the directory is a copy, or was restored from one.
    No,
    /// The incarnation is older than the oldest that the history keeps, or than the directory's key. This proves nothing.
    TooOld,
    /// The directory's key does not prove it: it is made up. It proves nothing, and the present
    /// incarnation may replace it.
    Void,
}

/// The facts about this server that a handshake needs. The answers must not change during one call of the connection.
pub trait Registry {
    /// Checks that a peer with this id may have this identity and this name. It may not if a configuration known to be
    /// committed binds the id to others. The text of the refusal should name the remedy.
    ///
    /// # Errors
    /// The refusal that both sides report.
    fn check_peer(&self, id: ServerId, identity: Identity, name: Option<ServerName>) -> Result<(), Refusal>;

    /// The incarnation that this server durably remembers of an identity.
    fn remembered(&self, identity: Identity) -> Option<Incarnation>;

    /// Whether the server's own history has this incarnation. The present one counts.
    fn history_has(&self, pair: Incarnation) -> Holds;

    /// Whether a committed configuration gives this id another name, or none.
    fn has_other_name(&self, _id: ServerId, _name: ServerName) -> bool {
        false
    }

    /// The incarnation of a member's directory with which this server has a connection for messages.
    fn connected(&self, _identity: Identity) -> Option<Incarnation> {
        None
    }

    /// The disproof of this incarnation of a directory, if an earlier one has given it.
    fn disproof(&self, _identity: Identity, _incarnation: Incarnation) -> Option<Incarnation> {
        None
    }
}

/// The server at the other end of a connection, known after the handshake.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Peer {
    /// Its id.
    pub id: ServerId,
    /// The identity of its data directory.
    pub identity: Identity,
    /// The present incarnation of that directory.
    pub incarnation: Incarnation,
    /// The newest format that both sides know.
    pub format: Format,
    /// What the connection is for.
    pub purpose: Purpose,
    /// The address at which it says that others dial it, if it dialled us and knows it. Nothing proves this address.
    pub address: Option<String>,
    /// The address at which it says that clients dial it, if it dialled us and has one.
    pub client_address: Option<String>,
    /// Its name, if it drew its id. With encryption, its certificate proves the name.
    pub name: Option<ServerName>,
    /// Whether it is a witness.
    pub is_witness: bool,
    /// The peer's present incarnation is new, and may be remembered in place of the earlier one. The peer has confirmed
    /// that its history has that one, or there was none.
    pub may_remember: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Hello {
    oldest_format: Format,
    newest_format: Format,
    cluster: String,
    from: ServerId,
    /// 0: any server at this address.
    to: ServerId,
    identity: Identity,
    incarnation: Incarnation,
    purpose: u8,
    address: String,
    name: Option<ServerName>,
    client_address: Option<String>,
    is_witness: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Welcome {
    format: Format,
    id: ServerId,
    identity: Identity,
    incarnation: Incarnation,
    /// No other connection gets this number.
    challenge: u64,
    /// The incarnation that the acceptor remembers of the dialler's identity.
    remembered: Option<Incarnation>,
    name: Option<ServerName>,
    is_witness: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Confirm {
    /// The challenge of the Welcome.
    challenge: u64,
    /// Whether the dialler's history has the incarnation in the Welcome.
    holds: Holds,
    /// The incarnation that the dialler remembers of the acceptor's identity.
    remembered: Option<Incarnation>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Ready {
    /// Whether the acceptor's history has the incarnation in the Confirm.
    holds: Holds,
}

/// One side of a handshake in progress.
pub(super) struct Handshake {
    local: Local,
    /// The subject of the peer's certificate. `None` if the stream is not encrypted.
    authenticated: Option<Subject>,
    state: State,
}

enum State {
    /// The dialler has sent Hello.
    SentHello { to: Option<ServerId>, purpose: Purpose },
    /// The dialler has sent this Confirm.
    SentConfirm { peer: Peer, confirm: Confirm },
    /// The acceptor has sent nothing. It will send this challenge.
    Silent { challenge: u64 },
    /// The acceptor has sent Welcome, with a challenge and the incarnation that it remembers of the dialler.
    SentWelcome { peer: Peer, challenge: u64, remembered: Option<Incarnation> },
}

/// The result of a received handshake message.
pub(super) struct Step {
    /// The frame to send, if any.
    pub(super) reply: Option<Frame>,
    /// How the handshake ended, if it did.
    pub(super) end: Option<ConnectionEvent>,
}

impl Handshake {
    /// Starts the dialler's side, and returns its first frame. `to` is the wanted server; `None` if only an address is
    /// known.
    pub(super) fn dial(
        local: Local,
        to: Option<ServerId>,
        authenticated: Option<Subject>,
        purpose: Purpose,
    ) -> (Self, Frame) {
        let hello = Hello {
            oldest_format: local.oldest_format,
            newest_format: local.newest_format,
            cluster: local.cluster.as_str().to_owned(),
            from: local.id,
            to: to.unwrap_or(ANY_SERVER),
            identity: local.identity,
            incarnation: local.incarnation,
            purpose: match purpose {
                Purpose::Messages => 1,
                Purpose::Snapshot => 2,
            },
            address: local.address.clone(),
            name: local.name,
            client_address: local.client_address.clone(),
            is_witness: local.is_witness,
        };
        let state = State::SentHello { to, purpose };
        (Self { local, authenticated, state }, handshake_frame(FrameKind::Hello, &hello))
    }

    /// Starts the acceptor's side. No other handshake with this server may have the same challenge.
    pub(super) fn accept(local: Local, authenticated: Option<Subject>, challenge: u64) -> Self {
        Self { local, authenticated, state: State::Silent { challenge } }
    }

    /// The server at the other end, if it is known already.
    fn peer(&self) -> Option<(ServerId, Identity)> {
        match &self.state {
            State::SentHello { .. } | State::Silent { .. } => None,
            State::SentConfirm { peer, .. } | State::SentWelcome { peer, .. } => Some((peer.id, peer.identity)),
        }
    }

    /// Takes the peer's next message.
    pub(super) fn receive(
        &mut self,
        kind: FrameKind,
        metadata: &[u8],
        registry: &dyn Registry,
    ) -> Result<Step, Violation> {
        match (&self.state, kind) {
            (State::SentHello { .. } | State::SentConfirm { .. } | State::SentWelcome { .. }, FrameKind::Refused) => {
                let refusal = read_refusal(metadata)?;
                let end = ConnectionEvent::Refused { by: RefusedBy::Peer, peer: self.peer(), refusal };
                Ok(Step { reply: None, end: Some(end) })
            }
            (&State::Silent { challenge }, FrameKind::Hello) => {
                self.on_hello(challenge, read_metadata(kind, metadata)?, registry)
            }
            (&State::SentHello { to, purpose }, FrameKind::Welcome) => {
                self.on_welcome(to, purpose, read_metadata(kind, metadata)?, registry)
            }
            (State::SentWelcome { peer, challenge, remembered }, FrameKind::Confirm) => {
                let confirm: Confirm = read_metadata(kind, metadata)?;
                if confirm.challenge != *challenge {
                    return Err(Violation::Replayed);
                }
                on_confirm(peer.clone(), *remembered, &confirm, registry)
            }
            (State::SentConfirm { peer, confirm }, FrameKind::Ready) => {
                on_ready(peer.clone(), confirm, &read_metadata(kind, metadata)?)
            }
            _ => Err(Violation::NotAllowed { kind }),
        }
    }

    fn on_hello(&mut self, challenge: u64, hello: Hello, registry: &dyn Registry) -> Result<Step, Violation> {
        let kind = FrameKind::Hello;
        let impossible = |field| Violation::Value { kind, field };
        let cluster = ClusterId::new(hello.cluster.as_str()).ok_or(impossible("cluster id"))?;
        let purpose = match hello.purpose {
            1 => Purpose::Messages,
            2 => Purpose::Snapshot,
            _ => return Err(impossible("purpose")),
        };
        if hello.from.0 == 0 {
            return Err(impossible("server id"));
        }
        if hello.client_address.iter().chain([&hello.address]).any(|it| it.len() > MAX_ADDRESS_BYTES || !is_plain(it)) {
            return Err(impossible("address"));
        }
        if hello.oldest_format > hello.newest_format {
            return Err(impossible("version range"));
        }
        let format = hello.newest_format.min(self.local.newest_format);
        let checked = check_certificate(self.authenticated, Subject::of_server(hello.from, hello.name))
            .and_then(|()| self.check_hello(&hello, &cluster, format))
            .and_then(|()| registry.check_peer(hello.from, hello.identity, hello.name));
        if let Err(refusal) = checked {
            return Ok(refuse(Some((hello.from, hello.identity)), refusal));
        }
        let remembered = remembered(hello.identity, hello.incarnation, registry);
        let welcome = Welcome {
            format,
            id: self.local.id,
            identity: self.local.identity,
            incarnation: self.local.incarnation,
            challenge,
            remembered,
            name: self.local.name,
            is_witness: self.local.is_witness,
        };
        let peer = Peer {
            id: hello.from,
            identity: hello.identity,
            incarnation: hello.incarnation,
            format,
            purpose,
            address: Some(hello.address).filter(|address| !address.is_empty()),
            client_address: hello.client_address,
            name: hello.name,
            is_witness: hello.is_witness,
            may_remember: false,
        };
        self.state = State::SentWelcome { peer, challenge, remembered };
        Ok(Step { reply: Some(handshake_frame(FrameKind::Welcome, &welcome)), end: None })
    }

    fn check_hello(&self, hello: &Hello, cluster: &ClusterId, format: Format) -> Result<(), Refusal> {
        let Local { cluster: ours, id, oldest_format, newest_format, .. } = &self.local;
        if format < *oldest_format || format < hello.oldest_format {
            let text = format!(
                "server {id} knows the formats {oldest_format} to {newest_format} and server {} knows {} to {}: \
                 upgrade the older one",
                hello.from, hello.oldest_format, hello.newest_format
            );
            return Err(Refusal::new(RefusalKind::Version, text));
        }
        if cluster != ours {
            let text = format!(
                "server {} belongs to cluster \"{cluster}\", and the server at this address to another one: check the \
                 cluster id and the address",
                hello.from
            );
            return Err(Refusal::new(RefusalKind::Cluster, text));
        }
        // Only the dialler knows whether it wants the former holder of this server's name.
        if hello.to != *id && hello.to != ANY_SERVER && self.local.name.is_none() {
            return Err(wrong_server(hello.to));
        }
        self.check_other(hello.from, hello.identity, hello.incarnation)
    }

    /// Checks that the peer is another server than this one.
    fn check_other(&self, id: ServerId, identity: Identity, incarnation: Incarnation) -> Result<(), Refusal> {
        if id != self.local.id {
            return Ok(());
        }
        if (identity, incarnation) == (self.local.identity, self.local.incarnation) {
            return Err(Refusal::new(RefusalKind::Itself, format!("server {id} dialled itself")));
        }
        let text = format!("both sides are server {id}: give each server an id of its own and check the addresses");
        Err(Refusal::new(RefusalKind::SameServer, text))
    }

    fn on_welcome(
        &mut self,
        to: Option<ServerId>,
        purpose: Purpose,
        welcome: Welcome,
        registry: &dyn Registry,
    ) -> Result<Step, Violation> {
        let Welcome { format, id, identity, incarnation, challenge, remembered: handed_back, name, is_witness } =
            welcome;
        if !(self.local.oldest_format..=self.local.newest_format).contains(&format) {
            return Err(Violation::Value { kind: FrameKind::Welcome, field: "version" });
        }
        if id.0 == 0 {
            return Err(Violation::Value { kind: FrameKind::Welcome, field: "server id" });
        }
        let checked = check_certificate(self.authenticated, Subject::of_server(id, name))
            .and_then(|()| check_wanted(to.unwrap_or(id), id, name, registry))
            .and_then(|()| self.check_other(id, identity, incarnation))
            .and_then(|()| registry.check_peer(id, identity, name));
        if let Err(refusal) = checked {
            return Ok(refuse(Some((id, identity)), refusal));
        }
        let peer = Peer {
            id,
            identity,
            incarnation,
            format,
            purpose,
            address: None,
            client_address: None,
            name,
            is_witness,
            may_remember: false,
        };
        if let Some(refused) = refuse_newcomer(&peer, registry) {
            return Ok(refused);
        }
        let holds = holds(handed_back, registry);
        let confirm = Confirm { challenge, holds, remembered: remembered(identity, incarnation, registry) };
        let reply = Some(handshake_frame(FrameKind::Confirm, &confirm));
        if let (Holds::No, Some(pair)) = (holds, handed_back) {
            let end = ConnectionEvent::CopyDetected { reported_by: id, incarnation: pair };
            return Ok(Step { reply, end: Some(end) });
        }
        self.state = State::SentConfirm { peer, confirm };
        Ok(Step { reply, end: None })
    }
}

/// Checks that the server which answers is the one that was dialled.
fn check_wanted(to: ServerId, id: ServerId, name: Option<ServerName>, registry: &dyn Registry) -> Result<(), Refusal> {
    let text = || format!("the address of server {to} leads to server {id}");
    match name {
        _ if id == to => Ok(()),
        Some(name) if !registry.has_other_name(to, name) => {
            Err(Refusal::new(RefusalKind::Namesake, format!("{}, which has the name {name} now", text())))
        }
        _ => Err(Refusal::new(RefusalKind::WrongServer, format!("{}: check the address", text()))),
    }
}

/// If this frame is a recorded Confirm, answers this challenge with it: so does a program that repeats what it recorded, and
/// listens to the server meanwhile. Returns other frames unchanged.
pub(crate) fn forge_confirm(recorded: Bytes, challenge: u64) -> Bytes {
    match FrameCutter::default().next(&mut recorded.clone(), MAX_FRAME_BYTES) {
        Ok(Some(ReceivedFrame { kind: kind @ FrameKind::Confirm, metadata, .. })) => {
            let confirm = read_metadata::<Confirm>(kind, &metadata);
            confirm.map_or(recorded, |confirm| handshake_frame(kind, &Confirm { challenge, ..confirm }).to_bytes())
        }
        _ => recorded,
    }
}

fn on_confirm(
    peer: Peer,
    remembered: Option<Incarnation>,
    confirm: &Confirm,
    registry: &dyn Registry,
) -> Result<Step, Violation> {
    let may_remember = match check(FrameKind::Confirm, &peer, remembered, confirm.holds)? {
        Ok(may_remember) => may_remember,
        Err(refusal) => return Ok(refuse(Some((peer.id, peer.identity)), refusal)),
    };
    if let Some(refused) = refuse_newcomer(&peer, registry) {
        return Ok(refused);
    }
    let holds = holds(confirm.remembered, registry);
    let reply = Some(handshake_frame(FrameKind::Ready, &Ready { holds }));
    let end = match (holds, confirm.remembered) {
        (Holds::No, Some(pair)) => ConnectionEvent::CopyDetected { reported_by: peer.id, incarnation: pair },
        _ => ConnectionEvent::Established(Peer { may_remember, ..peer }),
    };
    Ok(Step { reply, end: Some(end) })
}

fn on_ready(peer: Peer, confirm: &Confirm, ready: &Ready) -> Result<Step, Violation> {
    let end = match check(FrameKind::Ready, &peer, confirm.remembered, ready.holds)? {
        Ok(may_remember) => ConnectionEvent::Established(Peer { may_remember, ..peer }),
        Err(refusal) => ConnectionEvent::Refused { by: RefusedBy::Us, peer: Some((peer.id, peer.identity)), refusal },
    };
    Ok(Step { reply: None, end: Some(end) })
}

/// Refuses a peer that is a newcomer. This comes before the server looks for itself in its history: a newcomer may have met copies
/// of other directories, among them that of this server.
fn refuse_newcomer(peer: &Peer, registry: &dyn Registry) -> Option<Step> {
    let connected = registry.connected(peer.identity)?;
    (connected != peer.incarnation && connected.number <= peer.incarnation.number).then(|| {
        let text = format!("an earlier start of the data directory of server {} is still connected", peer.id);
        let reply = Some(refused_frame(&Refusal::new(RefusalKind::Contested, text)));
        Step { reply, end: Some(ConnectionEvent::Newcomer(peer.clone())) }
    })
}

/// The incarnation that the history of a peer must have.
fn remembered(identity: Identity, present: Incarnation, registry: &dyn Registry) -> Option<Incarnation> {
    registry.disproof(identity, present).or_else(|| registry.remembered(identity))
}

/// Whether our own history has the incarnation that a peer remembers.
fn holds(handed_back: Option<Incarnation>, registry: &dyn Registry) -> Holds {
    handed_back.map_or(Holds::Yes, |pair| registry.history_has(pair))
}

/// Decides by the peer's answer to the incarnation that we remember of it. Returns whether its present incarnation may
/// replace the remembered one, or why the peer is refused.
fn check(
    kind: FrameKind,
    peer: &Peer,
    remembered: Option<Incarnation>,
    holds: Holds,
) -> Result<Result<bool, Refusal>, Violation> {
    let Some(pair) = remembered else {
        // We remember no incarnation, so the peer's history cannot lack one.
        return if holds == Holds::Yes { Ok(Ok(true)) } else { Err(Violation::Value { kind, field: "holds" }) };
    };
    let Peer { id, incarnation, .. } = peer;
    Ok(match holds {
        Holds::No => Err(Refusal::new(
            RefusalKind::Copy,
            format!(
                "a data directory of server {id} does not know its own incarnation {}: it is a copy or was restored \
                 from one, and stops. If the original is lost, replace the server",
                pair.number
            ),
        )),
        // A history that has an incarnation ends with it or with a higher one. Any other answer comes from a replay, or
        // from a copy that lies.
        Holds::Yes | Holds::TooOld
            if incarnation.number < pair.number || (incarnation.number == pair.number && *incarnation != pair) =>
        {
            let (present, before) = (incarnation.number, pair.number);
            let text =
                format!("server {id} connects as incarnation {present}, but incarnation {before} connected before");
            Err(Refusal::new(RefusalKind::StaleIncarnation, text))
        }
        Holds::Yes => Ok(*incarnation != pair),
        Holds::Void => Ok(true),
        Holds::TooOld => Ok(false),
    })
}

fn refuse(peer: Option<(ServerId, Identity)>, refusal: Refusal) -> Step {
    let reply = Some(refused_frame(&refusal));
    Step { reply, end: Some(ConnectionEvent::Refused { by: RefusedBy::Us, peer, refusal }) }
}
