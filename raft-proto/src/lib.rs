//! The protocol logic of libraft, written as state machines that consume events and produce effects.
//!
//! This crate never accesses files, sockets, threads or clocks; the caller passes in the time and random bytes. The
//! same code therefore runs in a real server (`libraft-engine`) and in the simulator (`libraft-sim`), both of which
//! only perform I/O on its behalf. Applications should use `libraft-engine`, because this crate does not have a stable
//! API.
//!
//! | Module | Responsibility | Imports |
//! |---|---|---|
//! | [`endpoint`] | A complete server: groups, peers, requests and limits | all below |
//! | [`client`] | The protocol for clients, which are not group members | `apply`, `codec`, `types` |
//! | [`offline`] | Inspecting and recovering a closed data directory | `stored`, `apply` and below |
//! | [`stored`] | A group in a data directory, decoded, and whether it can start | `raft`, `storage` and below |
//! | [`raft`] | Raft for one group: elections, replication, commitment, membership, reads | `payload` and below |
//! | [`storage`] | On-disk layout and crash recovery | `payload` and below |
//! | [`transport`] | The wire protocol between peers | `codec`, `types` |
//! | [`apply`] | Applying committed entries: sessions, results, completions | `codec`, `types` |
//! | `payload` | Entry payloads that keep the format in which they were written | `codec`, `types` |
//! | [`codec`], [`types`] | Value encoding and shared types | |
//!
//! [`memory_disk`] and [`fuzz`] support the tests of all three crates.

#![forbid(unsafe_code)]

pub mod apply;
pub mod client;
pub mod codec;
pub mod endpoint;
pub mod fuzz;
pub mod memory_disk;
pub mod offline;
mod payload;
pub mod raft;
pub mod storage;
pub mod stored;
pub mod transport;
pub mod types;
