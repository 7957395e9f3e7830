//! Refusals: why a server does not accept a peer, in words that both sides report.

use serde::{Deserialize, Serialize};

use super::error::Violation;
use super::frame::{Frame, handshake_frame, read_metadata};
use super::kind::FrameKind;
use crate::types::{ServerId, Subject, cut, received};

/// The reason of a refusal. The numbers are on the wire.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RefusalKind {
    /// The servers have no common protocol version.
    Version,
    /// The cluster ids differ.
    Cluster,
    /// The address leads to another server than the one wanted.
    WrongServer,
    /// Two data directories have the same id.
    SameServer,
    /// The id belongs to another identity: the data directory was wiped, replaced or made again.
    IdentityBound,
    /// The incarnation is older than one that this server has met before: the peer is a copy, or the connection is a
    /// replay.
    StaleIncarnation,
    /// The directory is a copy: its history lacks an incarnation that this server has met.
    Copy,
    /// The server has stopped taking part.
    Stopped,
    /// A newer connection has replaced this one.
    Replaced,
    /// Another directory is connected under the id, and no configuration binds the id yet.
    IdInUse,
    /// The peer says that it is another server than the one that its certificate names.
    Certificate,
    /// The server dialled itself. This is no mistake: its own address may be among its contacts.
    Itself,
    /// The name of the wanted server has passed to another one, which answers at its address. This is no mistake.
    Namesake,
    /// An earlier incarnation of the peer's directory is still connected. The server finds out whether that one runs, and the
    /// peer dials again. This is no mistake either: a machine that dies closes no connection.
    Contested,
    /// A reason of a later protocol version.
    Other(u16),
}

impl RefusalKind {
    const NUMBERED: [(u16, Self); 14] = [
        (1, Self::Version),
        (2, Self::Cluster),
        (3, Self::WrongServer),
        (4, Self::SameServer),
        (5, Self::IdentityBound),
        (6, Self::StaleIncarnation),
        (7, Self::Copy),
        (8, Self::Stopped),
        (9, Self::Replaced),
        (10, Self::IdInUse),
        (11, Self::Certificate),
        (13, Self::Itself),
        (14, Self::Namesake),
        (15, Self::Contested),
    ];

    /// The number on the wire.
    pub fn number(self) -> u16 {
        match self {
            Self::Other(number) => number,
            known => Self::NUMBERED.iter().find(|(_, kind)| *kind == known).expect("every kind has a number").0,
        }
    }

    /// The kind with this number.
    pub fn from_number(number: u16) -> Self {
        Self::NUMBERED.iter().find(|(known, _)| *known == number).map_or(Self::Other(number), |(_, kind)| *kind)
    }
}

/// Why a peer is refused. The peer gets it, and both sides report it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{text}")]
pub struct Refusal {
    /// For programs.
    pub kind: RefusalKind,
    /// For people: what is wrong, with what, and what to do. Cut after 1 KiB.
    pub text: String,
}

impl Refusal {
    /// A refusal of this kind with this text.
    pub fn new(kind: RefusalKind, text: impl Into<String>) -> Self {
        Self { kind, text: text.into() }
    }
}

/// The refusal if the address of server `wanted` leads to another one.
pub(super) fn wrong_server(wanted: ServerId) -> Refusal {
    let text = format!("another server than server {wanted} has this address: check the address");
    Refusal::new(RefusalKind::WrongServer, text)
}

/// Checks that a peer is the subject of its certificate. `None`: the connection is not encrypted, and there is no
/// certificate. So that of an operator or of a client makes no server.
pub(super) fn check_certificate(authenticated: Option<Subject>, claimed: Subject) -> Result<(), Refusal> {
    match authenticated.filter(|named| *named != claimed) {
        None => Ok(()),
        Some(named) => {
            let text = format!(
                "{claimed} shows the certificate of {named}: give each server a certificate that names its own id or name"
            );
            Err(Refusal::new(RefusalKind::Certificate, text))
        }
    }
}

/// Which side refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RefusedBy {
    /// This server.
    Us,
    /// The peer.
    Peer,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Refused {
    kind: u16,
    text: String,
}

/// Encodes a refusal.
pub(crate) fn refused_frame(refusal: &Refusal) -> Frame {
    handshake_frame(FrameKind::Refused, &Refused { kind: refusal.kind.number(), text: cut(&refusal.text).to_owned() })
}

/// Decodes a refusal.
pub(super) fn read_refusal(metadata: &[u8]) -> Result<Refusal, Violation> {
    let Refused { kind, text } = read_metadata(FrameKind::Refused, metadata)?;
    Ok(Refusal { kind: RefusalKind::from_number(kind), text: received(text) })
}
