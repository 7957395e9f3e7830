//! What members, unknown peers and operators send, and what it may cost.

mod greatest;
mod notices;
mod operators;
mod room;
mod unknown_peers;
mod validation;
