//! What members, unknown peers, clients and operators send, and what it may cost.

mod capacity;
mod clients;
mod dials;
mod greatest;
mod host_events;
mod operators;
mod unknown_peers;
mod validation;
