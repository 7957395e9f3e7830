//! Parts of error messages that the simulator recognizes.
//!
//! These failures are reported only as text. Sharing the phrases lets a message be reworded without disabling a check.

/// A group cannot start because its server is not running.
pub const SERVER_NOT_RUNNING: &str = "the server is closed or stopped";

/// The bootstrap arguments differ from those in the log.
pub const DIFFERENT_ARGUMENTS: &str = "the group was bootstrapped with different arguments";

/// The member list contains an address twice.
pub const DUPLICATE_ADDRESS: &str = "two members have the address";

/// The application has applied a command that a quorum recovery discarded.
pub const DROPPED_BY_RECOVERY: &str = "was dropped by the recovery";

/// A group stopped or cannot start because a later lineage has replaced it.
pub const SUPERSEDED: &str = "has been recovered or restored without this server";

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
