//! The C ABI of [`raft_engine`]: `libraft.so`, `libraft.a` and `include/raft/raft.h`.
//!
//! `raft-header` makes each section of the header from one or two of these files, with their comments: so the comments
//! of exported items are written for C programmers. This crate adds no behaviour to the engine. It checks the arguments,
//! keeps panics inside, and translates types. docs/abi.md says what crosses the ABI and how it may change.

// The comment of each exported function is its contract; a section "Safety" would repeat it.
#![allow(clippy::missing_safety_doc)]

mod call;
pub mod change;
pub mod client;
mod completion;
pub mod config;
pub mod digest;
pub mod directory;
pub mod error;
pub mod group;
mod handle;
mod host;
pub mod keys;
pub mod leases;
mod live;
mod name_table;
pub mod names;
mod piece;
mod pipe;
pub mod propose;
pub mod read;
mod request;
pub mod server;
pub mod session;
pub mod simulate;
pub mod snapshot;
pub mod start;
pub mod state_machine;
pub mod status;
mod stride;
pub mod version;
pub mod watch;
pub mod work;
pub mod work_types;
