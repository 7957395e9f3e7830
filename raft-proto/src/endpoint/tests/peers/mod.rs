//! What members, unknown peers and operators send, and what it may cost.

mod capacity;
mod greatest;
mod host_events;
mod operators;
mod unknown_peers;
mod validation;
