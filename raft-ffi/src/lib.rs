//! The C ABI of [`raft_engine`]: `libraft.so`, `libraft.a` and the C headers in `include/raft`.
//!
//! This crate adds no behavior to the engine. It validates arguments, catches panics and converts types. See
//! docs/reference/abi.md for what the ABI covers and how it may change.
//!
//! `raft-header` generates the headers from these files, so the doc comments on exported items are written for C
//! programmers. Some phrases in field comments also determine the field's type in the other bindings; see
//! `raft-ffi/header/src/description.rs`.

// The doc comment of each exported function is its contract, so a "Safety" section would only repeat it.
#![allow(clippy::missing_safety_doc)]
#![allow(non_camel_case_types, reason = "exported types use their C names")]

pub mod change;
pub mod client;
pub mod config;
pub mod coordination;
pub mod digest;
pub mod directory;
mod edge;
pub mod error;
pub mod evaluate;
pub mod group;
pub mod monitoring;
pub mod names;
pub mod placement;
pub mod poll;
pub mod propose;
pub mod read;
pub mod server;
pub mod session;
pub mod simulate;
pub mod snapshot;
pub mod start;
pub mod state_machine;
pub mod status;
pub mod stop;
pub mod version;
