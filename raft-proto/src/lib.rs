//! Every decision of libraft, as state machines: events in, effects out.
//!
//! Nothing here touches a file, a socket, a thread or a clock. Time and random bytes are arguments. So the same code runs in a real
//! server (`libraft-engine`) and in the simulator (`libraft-sim`), which both only move bytes. Programs use `libraft-engine`: this
//! crate promises no stable interface.
//!
//! | module | decides | imports |
//! |---|---|---|
//! | [`endpoint`] | what one whole server does: its groups, peers, requests and limits | all below |
//! | [`client`] | what a program that is no member sends, and when | `apply`, `codec`, `types` |
//! | [`raft`] | the rules of Raft, for one group: elections, replication, commitment, members, reads | `codec`, `types` |
//! | [`storage`] | which bytes go where on the disk, and what a directory holds after a crash | `codec`, `types` |
//! | [`transport`] | which bytes go to which peer | `codec`, `types` |
//! | [`apply`] | what becomes of a committed entry: sessions, results, completions | `codec`, `types` |
//! | [`codec`], [`types`] | the encoding of values, and the values that all others share | |
//!
//! [`memory_disk`] and [`fuzz`] serve the tests of all three crates.

#![forbid(unsafe_code)]

pub mod apply;
pub mod client;
pub mod codec;
pub mod endpoint;
pub mod fuzz;
pub mod memory_disk;
pub mod raft;
pub mod storage;
pub mod transport;
pub mod types;
