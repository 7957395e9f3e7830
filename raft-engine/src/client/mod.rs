//! The group client and the operator client, for processes that are not members. Both use the protocol in
//! [`raft_proto::client`]; this module only adds I/O and blocking.

pub(crate) mod config;
mod credentials;
mod event_loop;
pub(crate) mod handle;
pub(crate) mod operator;
