//! Shared infrastructure for tests that use real servers.
//!
//! There are two kinds of cluster: [`servers::Cluster`] runs its servers inside the test process, and
//! [`processes::Cluster`] runs each in a separate process. [`kv::KvCluster`] builds on the latter to run the example
//! key-value server.
//!
//! The checkers share no code with the programs under test, so that they cannot inherit their bugs. This crate has its
//! own client, history recorder, history checkers and system call trace parser.

#![allow(clippy::disallowed_types, clippy::disallowed_methods, reason = "real servers need the real clock")]

pub mod durability;
pub mod history;
pub mod kv;
pub mod links;
pub mod linux;
pub mod machine;
mod ports;
pub mod processes;
pub mod resp;
pub mod servers;
pub mod sessions;
pub mod tls;
pub mod trace;
pub mod wait;
pub mod workload;

/// Resolves a path relative to the root of the source tree.
pub fn in_tree(path: &str) -> String {
    format!("{}/../{path}", env!("CARGO_MANIFEST_DIR"))
}

/// Returns cargo's output directory for the running test's profile, such as target/checked.
pub fn profile_directory() -> std::path::PathBuf {
    let test = std::env::current_exe().expect("cannot locate the test binary");
    test.ancestors().nth(5).expect("PROFILE/build/PACKAGE/HASH/out/TEST").to_path_buf()
}

/// Reads a number from an environment variable, or returns `default` if it is not set. Campaigns use these variables to
/// make tests run longer.
pub fn number_from(variable: &str, default: u64) -> u64 {
    let parse = |text: String| text.parse().unwrap_or_else(|_| panic!("{variable}={text} is not a number"));
    std::env::var(variable).map_or(default, parse)
}

/// Rewrites a manifest as a newer release might, with an additional field and a valid checksum (see
/// `docs/internals/disk-format.md`).
pub fn with_new_field(manifest: &[u8]) -> Vec<u8> {
    let body = [&manifest[24..], &[1]].concat();
    let mut bytes = [&manifest[..12], &[0; 4], &(body.len() as u64).to_le_bytes(), &body].concat();
    let crc = crc32c::crc32c(&bytes);
    bytes[12..16].copy_from_slice(&crc.to_le_bytes());
    bytes
}
