//! The wire protocol between servers, implemented as pure state machines that consume bytes and produce bytes and
//! events.
//!
//! - [`Connection`] manages one stream to or from a peer: the handshake, framing, fragmentation and send queues.
//! - [`Backoff`] determines when to reconnect.
//! - [`PeerMessage`] is any message that servers exchange after the handshake.
//!
//! This module does not access sockets, clocks or the disk, and makes no Raft decisions. The handshake obtains the
//! server state that it needs from a [`Registry`].
//!
//! See docs/internals/wire-format.md for the byte layouts.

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
mod placement;
mod refusal;

pub use backoff::Backoff;
pub(crate) use connection::MAX_GROUPS;
pub use connection::{Connection, ConnectionEvent, ConnectionLimits};
pub use error::Violation;
pub use forward::{ForwardAnswer, ForwardId, ForwardRefusal};
pub use frame::{Frame, HEADER_BYTES, MAX_FRAME_BYTES};
pub(crate) use handshake::forge_confirm;
pub use handshake::{Holds, Local, Peer, Purpose, RecoveredLineage, Registry};
pub use heartbeats::{ALL_GROUPS, HeartbeatReplyRow, HeartbeatRow, Load, ServerHeartbeat};
pub use kind::FrameKind;
pub use message::{ENTRY_ROW_BYTES, NoCopy, PeerMessage, SnapshotRefusal, raft_messages};
pub use outbox::frame_of;
pub use placement::{Invitation, InvitationAnswer, Occasion, Presence};
#[cfg(test)]
pub(crate) use refusal::refused_frame;
pub use refusal::{Refusal, RefusalKind, RefusedBy};

#[cfg(test)]
pub(crate) mod tests;
