//! Programs that are no members: the client of a group, and the client of operators. Both speak the protocol of
//! [`raft_proto::client`]. The code here moves bytes and waits.

pub(crate) mod config;
mod event_loop;
pub(crate) mod handle;
pub(crate) mod operator;
