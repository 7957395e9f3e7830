//! Every decoder that reads from the network or from the disk, as a function that takes any bytes.
//!
//! The functions check that no input causes a panic, and that a value that was read is written as the same bytes. Most
//! inputs of a fuzzer would fail a checksum and reach nothing else. So the functions first make the checksums right.
//!
//! `raft-engine` adds decoders of its own to this list. CONTRIBUTING.md says how to add one.

use crate::{apply, client, endpoint, storage, transport};

/// A decoder to fuzz.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The name of the decoder, and of the folder in `/fuzz/corpus`.
    pub name: &'static str,
    /// Decodes any bytes. Returns whether they held a value. Panics only if there is a defect.
    pub run: fn(&[u8]) -> bool,
}

/// The decoders of this crate.
pub const TARGETS: [Target; 12] = [
    Target { name: "backup", run: storage::fuzz::backup },
    Target { name: "batch", run: storage::fuzz::batch },
    Target { name: "checkpoint", run: storage::fuzz::checkpoint },
    Target { name: "client_calls", run: client::fuzz::calls },
    Target { name: "client_replies", run: client::fuzz::replies },
    Target { name: "connection", run: transport::fuzz::connection },
    Target { name: "entry", run: endpoint::fuzz::entry },
    Target { name: "listing", run: storage::fuzz::listing },
    Target { name: "manifest", run: storage::fuzz::manifest },
    Target { name: "message", run: transport::fuzz::message },
    Target { name: "sessions", run: apply::sessions::fuzz::sessions },
    Target { name: "snapshot", run: storage::fuzz::snapshot },
];

#[cfg(test)]
mod tests;
