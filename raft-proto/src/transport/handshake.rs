//! The peer handshake. Before exchanging Raft messages, two servers verify that they belong together, negotiate a
//! format, and check for copied data directories.
//!
//! ```text
//!     dialer                                          acceptor
//!     Hello    who I am, which server I want   -->
//!                                              <--    Welcome  who I am, which incarnation of yours I remember,
//!                                                              a challenge unique to this connection
//!     Confirm  the same challenge,
//!              whether my history has it,
//!              which incarnation of yours
//!              I remember                      -->
//!                                              <--    Ready    whether my history has it
//! ```
//!
//! In place of any of these messages, either side may send `Refused` with a reason, which both sides report. Hello,
//! Welcome and Refused have the same layout in all versions. This module only makes the decisions; a [`Registry`]
//! supplies the bound identities, the remembered incarnations and the server's own history. Because the peer may be
//! unknown, a rejection does not reveal this server's cluster ID or the identity of any directory other than the
//! peer's. It may reveal this server's ID and supported formats, even to a peer from another cluster.
//!
//! If the dialer belongs to the same cluster, an acceptor that has recovered or restored groups lists them in a
//! Recoveries message before it responds to Hello (`endpoint/lifecycle/superseded.rs`).
//!
//! A *newcomer* is a newer incarnation of a data directory whose earlier incarnation is still connected. A newcomer is
//! rejected regardless of which side dialed, and the endpoint queries the earlier incarnation
//! (`endpoint/peers/newcomers.rs`). That incarnation may respond with a *disproof*: an incarnation that is not in any
//! history. In the newcomer's next handshake, the server then presents the disproof as the incarnation that it
//! remembers.
//!
//! The acceptor's challenge prevents replay. Without encryption, an on-path attacker can record a server's traffic and
//! send it again. The recording answers an old challenge, so the handshake fails before it can replace a live
//! connection.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::connection::ConnectionEvent;
use super::error::Violation;
use super::frame::{Frame, FrameDecoder, MAX_FRAME_BYTES, ReceivedFrame, handshake_frame, read_metadata};
use super::kind::FrameKind;
use super::refusal::{Refusal, RefusalKind, RefusedBy, check_certificate, read_refusal, refused_frame, wrong_server};
use crate::types::{
    ClusterId, Format, GroupId, Identity, Incarnation, Lineage, Revision, ServerId, ServerName, Subject, Term, is_plain,
};

/// Wildcard destination in a Hello message, which matches any server at the dialed address.
const ANY_SERVER: ServerId = ServerId(0);

/// Maximum length of an address in a Hello message, in bytes.
const MAX_ADDRESS_BYTES: usize = 512;

/// Maximum number of lineages in a Recoveries message. A server that has more lists different ones in each handshake.
const MAX_RECOVERIES: usize = 1 << 10;

/// An upper bound on the size of a Recoveries frame in bytes. It is the largest frame in the handshake.
pub(super) const MAX_RECOVERIES_BYTES: usize = 57 * MAX_RECOVERIES;

/// A lineage that began with a recovery or a restore.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RecoveredLineage {
    /// The group.
    pub group: GroupId,
    /// Its lineage.
    pub lineage: Lineage,
    /// The last term in its log when the server opened its data directory.
    pub term: Term,
    /// The last revision in its log at that time.
    pub revision: Revision,
}

/// The kind of traffic that a connection carries.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Purpose {
    /// All messages except snapshot transfers.
    Messages,
    /// Snapshot transfers, one at a time. They use a separate connection so that they do not delay other messages.
    Snapshot,
}

/// This server, as it presents itself in a handshake.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Local {
    /// The cluster to which the server belongs.
    pub cluster: ClusterId,
    /// The server's ID.
    pub id: ServerId,
    /// The identity of its data directory.
    pub identity: Identity,
    /// The current incarnation of that directory.
    pub incarnation: Incarnation,
    /// The advertised peer address, for peers that do not already know it. Empty if unknown.
    pub address: String,
    /// The advertised client address, if any.
    pub client_address: Option<String>,
    /// The server's name, if its ID was generated.
    pub name: Option<ServerName>,
    /// Whether the server is a witness.
    pub is_witness: bool,
    /// The oldest supported format.
    pub oldest_format: Format,
    /// The newest supported format.
    pub newest_format: Format,
}

impl Local {
    /// Describes a server that supports the formats of this release.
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

/// Whether a server's history contains an incarnation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Holds {
    /// The history contains the incarnation, or there was no incarnation to look up.
    Yes,
    /// The history does not contain the incarnation, so the directory is a copy or was restored from one.
    No,
    /// The incarnation predates the retained history or the directory's key, so the lookup is inconclusive.
    TooOld,
    /// The directory's key does not authenticate the incarnation, so it is forged. It proves nothing, and the current
    /// incarnation may replace it.
    Void,
}

/// Provides the server state that a handshake needs. The results must not change during a single call into the
/// connection.
pub trait Registry {
    /// Checks that a peer with this ID may use this identity and name. The check fails if a configuration known to be
    /// committed binds the ID to a different identity or name.
    ///
    /// # Errors
    /// Returns the rejection that both sides report. Its text should explain how to fix the problem.
    fn check_peer(&self, id: ServerId, identity: Identity, name: Option<ServerName>) -> Result<(), Refusal>;

    /// Returns the incarnation that this server has durably recorded for `identity`.
    fn remembered(&self, identity: Identity) -> Option<Incarnation>;

    /// Whether this server's history, including its current incarnation, contains the given incarnation.
    fn history_has(&self, pair: Incarnation) -> Holds;

    /// Whether a committed configuration lists this ID with a different name or without a name.
    fn has_other_name(&self, _id: ServerId, _name: ServerName) -> bool {
        false
    }

    /// Returns the incarnation of the member's directory with which this server currently has a message connection.
    fn connected(&self, _identity: Identity) -> Option<Incarnation> {
        None
    }

    /// Returns the disproof for this incarnation, if an earlier incarnation of the directory has supplied one.
    fn disproof(&self, _identity: Identity, _incarnation: Incarnation) -> Option<Incarnation> {
        None
    }

    /// Returns this server's lineages that began with a recovery or a restore.
    fn recovered_lineages(&self) -> &[RecoveredLineage] {
        &[]
    }
}

/// The server at the other end of a connection, known after the handshake.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Peer {
    /// The peer's ID.
    pub id: ServerId,
    /// The identity of its data directory.
    pub identity: Identity,
    /// The current incarnation of that directory.
    pub incarnation: Incarnation,
    /// The newest format that both sides support.
    pub format: Format,
    /// The kind of traffic that the connection carries.
    pub purpose: Purpose,
    /// The peer's advertised address, if it dialed us and knows its address. The address is not authenticated.
    pub address: Option<String>,
    /// The peer's advertised client address, if it dialed us and has one.
    pub client_address: Option<String>,
    /// The peer's name, if its ID was generated. With encryption, its certificate authenticates the name.
    pub name: Option<ServerName>,
    /// Whether the peer is a witness.
    pub is_witness: bool,
    /// Whether the peer's current incarnation is new and may replace the recorded one. This requires that the peer
    /// confirmed the recorded incarnation is in its history, or that none was recorded.
    pub may_remember: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Hello {
    oldest_format: Format,
    newest_format: Format,
    cluster: String,
    from: ServerId,
    /// The expected server, or 0 for any server at this address.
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
    /// A number unique to this connection.
    challenge: u64,
    /// The incarnation that the acceptor has recorded for the dialer's identity.
    remembered: Option<Incarnation>,
    name: Option<ServerName>,
    is_witness: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Recoveries {
    id: ServerId,
    name: Option<ServerName>,
    lineages: Vec<RecoveredLineage>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Confirm {
    /// The challenge echoed from the Welcome message.
    challenge: u64,
    /// Whether the dialer's history contains the incarnation from the Welcome message.
    holds: Holds,
    /// The incarnation that the dialer has recorded for the acceptor's identity.
    remembered: Option<Incarnation>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Ready {
    /// Whether the acceptor's history contains the incarnation from the Confirm message.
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
    /// The dialer has sent Hello, and may have received Recoveries.
    SentHello { to: Option<ServerId>, purpose: Purpose, has_recoveries: bool },
    /// The dialer has sent this Confirm message.
    SentConfirm { peer: Peer, confirm: Confirm },
    /// The acceptor is waiting for Hello and will respond with this challenge.
    Silent { challenge: u64 },
    /// The acceptor has sent Welcome, with a challenge and the incarnation that it has recorded for the dialer.
    SentWelcome { peer: Peer, challenge: u64, remembered: Option<Incarnation>, is_wanted: bool },
}

/// The result of a received handshake message.
pub(super) struct Step {
    /// The frames to send.
    pub(super) replies: Vec<Frame>,
    /// The outcome of the handshake if it has finished, or the peer's recoveries.
    pub(super) event: Option<ConnectionEvent>,
}

impl Handshake {
    /// Starts the dialer's side and returns its first frame. `to` is the expected server, or `None` if only an address
    /// is known.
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

        let state = State::SentHello { to, purpose, has_recoveries: false };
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

    /// Handles the peer's next message.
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
                Ok(Step { replies: Vec::new(), event: Some(end) })
            }
            (&State::Silent { challenge }, FrameKind::Hello) => {
                self.on_hello(challenge, read_metadata(kind, metadata)?, registry)
            }
            (&State::SentHello { to, purpose, has_recoveries: false }, FrameKind::Recoveries) => {
                self.state = State::SentHello { to, purpose, has_recoveries: true };
                let Recoveries { id, name, lineages } = read_metadata(kind, metadata)?;
                let sender = Subject::of_server(id, name);
                let event = Some(ConnectionEvent::Recoveries { sender, lineages });
                Ok(match check_certificate(self.authenticated, sender) {
                    Ok(()) => Step { replies: Vec::new(), event },
                    Err(refusal) => refuse(None, refusal),
                })
            }
            (&State::SentHello { to, purpose, .. }, FrameKind::Welcome) => {
                self.on_welcome(to, purpose, read_metadata(kind, metadata)?, registry)
            }
            (State::SentWelcome { peer, challenge, remembered, is_wanted }, FrameKind::Confirm) => {
                let confirm: Confirm = read_metadata(kind, metadata)?;
                // A dialer that wanted another server does not confirm, so the messages that follow are not for this
                // one.
                if confirm.challenge != *challenge || !is_wanted {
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
        let invalid = |field| Violation::Value { kind, field };
        let cluster = ClusterId::new(hello.cluster.as_str()).ok_or(invalid("cluster id"))?;
        let purpose = match hello.purpose {
            1 => Purpose::Messages,
            2 => Purpose::Snapshot,
            _ => return Err(invalid("purpose")),
        };
        if hello.from.0 == 0 {
            return Err(invalid("server id"));
        }
        if hello.client_address.iter().chain([&hello.address]).any(|it| it.len() > MAX_ADDRESS_BYTES || !is_plain(it)) {
            return Err(invalid("address"));
        }
        if hello.oldest_format > hello.newest_format {
            return Err(invalid("version range"));
        }

        let format = hello.newest_format.min(self.local.newest_format);
        let checked = check_certificate(self.authenticated, Subject::of_server(hello.from, hello.name))
            .and_then(|()| self.check_cluster(&hello, &cluster, format));
        if let Err(refusal) = checked {
            return Ok(refuse(Some((hello.from, hello.identity)), refusal));
        }

        let mut step = self.welcome(hello, (purpose, format), challenge, registry);
        if let Some(recoveries) = recoveries_frame(&self.local, registry.recovered_lineages(), challenge) {
            step.replies.insert(0, recoveries);
        }
        Ok(step)
    }

    /// Responds to a Hello message from this server's cluster.
    fn welcome(
        &mut self,
        hello: Hello,
        (purpose, format): (Purpose, Format),
        challenge: u64,
        registry: &dyn Registry,
    ) -> Step {
        let checked = self.check_ids(&hello).and_then(|()| registry.check_peer(hello.from, hello.identity, hello.name));
        if let Err(refusal) = checked {
            return refuse(Some((hello.from, hello.identity)), refusal);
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

        let is_wanted = self.is_wanted(&hello);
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
        self.state = State::SentWelcome { peer, challenge, remembered, is_wanted };
        Step { replies: vec![handshake_frame(FrameKind::Welcome, &welcome)], event: None }
    }

    fn check_cluster(&self, hello: &Hello, cluster: &ClusterId, format: Format) -> Result<(), Refusal> {
        let Local { cluster: ours, id, oldest_format, newest_format, .. } = &self.local;
        if format < *oldest_format || format < hello.oldest_format {
            let text = format!(
                "server {id} supports formats {oldest_format} to {newest_format}, but server {} supports {} to {}: \
                 upgrade the older server",
                hello.from, hello.oldest_format, hello.newest_format
            );
            return Err(Refusal::new(RefusalKind::Version, text));
        }

        if cluster != ours {
            let text = format!(
                "server {} belongs to cluster \"{cluster}\", but the server at this address belongs to a different \
                 cluster: check the cluster id and the address",
                hello.from
            );
            return Err(Refusal::new(RefusalKind::Cluster, text));
        }
        Ok(())
    }

    fn is_wanted(&self, hello: &Hello) -> bool {
        hello.to == self.local.id || hello.to == ANY_SERVER
    }

    fn check_ids(&self, hello: &Hello) -> Result<(), Refusal> {
        // A named server leaves this check to the dialer, because only the dialer knows whether it wanted the previous
        // holder of the name.
        if !self.is_wanted(hello) && self.local.name.is_none() {
            return Err(wrong_server(hello.to));
        }
        self.check_other(hello.from, hello.identity, hello.incarnation)
    }

    /// Checks that the peer does not have this server's ID.
    fn check_other(&self, id: ServerId, identity: Identity, incarnation: Incarnation) -> Result<(), Refusal> {
        if id != self.local.id {
            return Ok(());
        }
        if (identity, incarnation) == (self.local.identity, self.local.incarnation) {
            return Err(Refusal::new(RefusalKind::Itself, format!("server {id} dialed itself")));
        }
        let text = format!("both sides are server {id}: give each server a unique id and check the addresses");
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
        let replies = vec![handshake_frame(FrameKind::Confirm, &confirm)];
        if let (Holds::No, Some(pair)) = (holds, handed_back) {
            let end = ConnectionEvent::CopyDetected { reported_by: id, incarnation: pair };
            return Ok(Step { replies, event: Some(end) });
        }

        self.state = State::SentConfirm { peer, confirm };
        Ok(Step { replies, event: None })
    }
}

/// Encodes a Recoveries message, unless it would be empty. The challenge selects where the list starts.
fn recoveries_frame(local: &Local, lineages: &[RecoveredLineage], challenge: u64) -> Option<Frame> {
    let first = fastrand::Rng::with_seed(challenge).u64(..).checked_rem(lineages.len() as u64)? as usize;
    let lineages = lineages[first..].iter().chain(&lineages[..first]).take(MAX_RECOVERIES).copied().collect();
    Some(handshake_frame(FrameKind::Recoveries, &Recoveries { id: local.id, name: local.name, lineages }))
}

/// Checks that the responding server is the one that was dialed.
fn check_wanted(to: ServerId, id: ServerId, name: Option<ServerName>, registry: &dyn Registry) -> Result<(), Refusal> {
    let text = || format!("the address of server {to} leads to server {id}");
    match name {
        _ if id == to => Ok(()),
        Some(name) if !registry.has_other_name(to, name) => {
            Err(Refusal::new(RefusalKind::Namesake, format!("{}, which now has the name {name}", text())))
        }
        _ => Err(Refusal::new(RefusalKind::WrongServer, format!("{}: check the address", text()))),
    }
}

/// Rewrites a recorded Confirm frame to answer `challenge`, and returns other frames unchanged. This simulates an
/// attacker who replays a recording while also reading the server's responses.
pub(crate) fn forge_confirm(recorded: Bytes, challenge: u64) -> Bytes {
    match FrameDecoder::default().next(&mut recorded.clone(), MAX_FRAME_BYTES) {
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
    let may_remember = match check_incarnation(FrameKind::Confirm, &peer, remembered, confirm.holds)? {
        Ok(may_remember) => may_remember,
        Err(refusal) => return Ok(refuse(Some((peer.id, peer.identity)), refusal)),
    };
    if let Some(refused) = refuse_newcomer(&peer, registry) {
        return Ok(refused);
    }

    let holds = holds(confirm.remembered, registry);
    let replies = vec![handshake_frame(FrameKind::Ready, &Ready { holds })];
    let end = match (holds, confirm.remembered) {
        (Holds::No, Some(pair)) => ConnectionEvent::CopyDetected { reported_by: peer.id, incarnation: pair },
        _ => ConnectionEvent::Established(Peer { may_remember, ..peer }),
    };
    Ok(Step { replies, event: Some(end) })
}

fn on_ready(peer: Peer, confirm: &Confirm, ready: &Ready) -> Result<Step, Violation> {
    let end = match check_incarnation(FrameKind::Ready, &peer, confirm.remembered, ready.holds)? {
        Ok(may_remember) => ConnectionEvent::Established(Peer { may_remember, ..peer }),
        Err(refusal) => ConnectionEvent::Refused { by: RefusedBy::Us, peer: Some((peer.id, peer.identity)), refusal },
    };
    Ok(Step { replies: Vec::new(), event: Some(end) })
}

/// Rejects the peer if it is a newcomer. This must happen before the server checks its own history, because a newcomer
/// may have been in contact with copies of other directories, including this server's.
fn refuse_newcomer(peer: &Peer, registry: &dyn Registry) -> Option<Step> {
    let connected = registry.connected(peer.identity)?;
    (connected != peer.incarnation && connected.number <= peer.incarnation.number).then(|| {
        let text = format!("an earlier incarnation of server {} is still connected", peer.id);
        let replies = vec![refused_frame(&Refusal::new(RefusalKind::Contested, text))];
        Step { replies, event: Some(ConnectionEvent::Newcomer(peer.clone())) }
    })
}

/// Returns the incarnation that the peer's history must contain.
fn remembered(identity: Identity, current: Incarnation, registry: &dyn Registry) -> Option<Incarnation> {
    registry.disproof(identity, current).or_else(|| registry.remembered(identity))
}

/// Whether our history contains the incarnation that a peer has recorded for us.
fn holds(handed_back: Option<Incarnation>, registry: &dyn Registry) -> Holds {
    handed_back.map_or(Holds::Yes, |pair| registry.history_has(pair))
}

/// Evaluates the peer's response about the incarnation that we have recorded for it. Returns whether its current
/// incarnation may replace the recorded one, or the reason to reject the peer.
fn check_incarnation(
    kind: FrameKind,
    peer: &Peer,
    remembered: Option<Incarnation>,
    holds: Holds,
) -> Result<Result<bool, Refusal>, Violation> {
    let Some(pair) = remembered else {
        // We did not ask about an incarnation, so the only valid response is `Yes`.
        return if holds == Holds::Yes { Ok(Ok(true)) } else { Err(Violation::Value { kind, field: "holds" }) };
    };

    let Peer { id, incarnation, .. } = peer;
    Ok(match holds {
        Holds::No => Err(Refusal::new(
            RefusalKind::Copy,
            format!(
                "a data directory of server {id} has no record of its own incarnation {}: it is a copy or was \
                 restored from one, so the server using it will stop. If the original is lost, replace the server",
                pair.number
            ),
        )),
        // A history that contains an incarnation must end with that incarnation or a later one. Anything else comes
        // from a replay, or from a copy that misreports its history.
        Holds::Yes | Holds::TooOld
            if incarnation.number < pair.number || (incarnation.number == pair.number && *incarnation != pair) =>
        {
            let (current, before) = (incarnation.number, pair.number);
            let text = format!(
                "server {id} is connecting as incarnation {current}, but incarnation {before} has already connected"
            );
            Err(Refusal::new(RefusalKind::StaleIncarnation, text))
        }
        Holds::Yes => Ok(*incarnation != pair),
        Holds::Void => Ok(true),
        Holds::TooOld => Ok(false),
    })
}

fn refuse(peer: Option<(ServerId, Identity)>, refusal: Refusal) -> Step {
    let replies = vec![refused_frame(&refusal)];
    Step { replies, event: Some(ConnectionEvent::Refused { by: RefusedBy::Us, peer, refusal }) }
}
