//! Transport: the wire between servers, as pure state machines. Bytes go in, bytes and events come out.
//!
//! A [`Connection`] is one stream to or from a peer: its handshake, its frames, its fragments, and what waits to be
//! sent. A [`Backoff`] says when to dial again.
//! A [`PeerMessage`] is any message between two servers after their handshake. This folder touches no socket and no
//! clock, takes no decision of Raft, and does not know what is on the disk. What a handshake needs to know of the server, it
//! asks of a [`Registry`].
//!
//! Layouts, byte by byte, are in docs/reference/wire-format.md.

mod backoff;
mod connection;
mod error;
mod forward;
mod fragment;
mod frame;
pub mod fuzz;
mod handshake;
mod heartbeats;
mod kind;
mod message;
mod outbox;
mod refusal;

pub use backoff::Backoff;
pub(crate) use connection::MAX_GROUPS;
pub use connection::{Connection, ConnectionEvent, ConnectionLimits};
pub use error::Violation;
pub use forward::{ForwardAnswer, ForwardId, ForwardRefusal};
pub use frame::{Frame, HEADER_BYTES, MAX_FRAME_BYTES};
pub(crate) use handshake::forge_confirm;
pub use handshake::{Holds, Local, Peer, Purpose, Registry};
pub use heartbeats::{HeartbeatReplyRow, HeartbeatRow, Load, OF_ALL_GROUPS, ServerHeartbeat};
pub use kind::FrameKind;
pub use message::{ENTRY_ROW_BYTES, NoCopy, PeerMessage, SnapshotRefusal, raft_messages};
pub use outbox::frame_of;
#[cfg(test)]
pub(crate) use refusal::refused_frame;
pub use refusal::{Refusal, RefusalKind, RefusedBy};

#[cfg(test)]
pub(crate) mod tests;
