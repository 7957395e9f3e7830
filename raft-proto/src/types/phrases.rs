//! Parts of error messages that the simulator recognizes.
//!
//! The wire and disk formats carry these failures only as text. Sharing the phrases lets a message be reworded without
//! disabling a check.

/// A server stopped because its data directory is a copy of another.
pub const DIRECTORY_IS_COPY: &str = "the directory is a copy";

/// A membership change was aborted.
pub const CATCH_UP_TIMED_OUT: &str = "the new voters did not catch up in time";

/// A membership change can no longer be canceled.
pub const IN_JOINT_PHASE: &str = "the change is in its joint phase";

/// A leadership transfer was aborted.
pub const TRANSFER_TIMED_OUT: &str = "did not become the leader in time";

/// The data directory has a newer format than the library supports.
pub const NEEDS_RELEASE: &str = "which needs libraft";

/// The group has a newer format or version than the server supports.
pub const GROUP_NEEDS: &str = "but the group needs";
