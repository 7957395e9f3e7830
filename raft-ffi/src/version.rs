//! Version.

use std::ffi::c_char;

/// The major version that this header describes.
pub const RAFT_VERSION_MAJOR: u32 = 1;
/// The minor version that this header describes.
pub const RAFT_VERSION_MINOR: u32 = 0;
/// The patch version that this header describes.
pub const RAFT_VERSION_PATCH: u32 = 0;

/// The version of the library that runs: major * 1000000 + minor * 1000 + patch. The program may have been compiled
/// with another one. Safe in a signal handler.
#[unsafe(no_mangle)]
pub extern "C" fn raft_library_version() -> u32 {
    RAFT_VERSION_MAJOR * 1_000_000 + RAFT_VERSION_MINOR * 1_000 + RAFT_VERSION_PATCH
}

/// The version of the library that runs, as text: "1.0.0", or "1.0.0-rc.1". Static. Safe in a signal handler.
#[unsafe(no_mangle)]
pub extern "C" fn raft_library_version_text() -> *const c_char {
    concat!(env!("CARGO_PKG_VERSION"), "\0").as_ptr().cast()
}
