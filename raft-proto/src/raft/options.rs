//! What a Raft instance is given when it starts: its settings, and the state that recovery found on the disk.

use std::time::Duration;

use crate::types::{Configuration, Entry, HardState, Index, LogTime, Position, Revision, Term};

/// The settings of one server for one group. Servers of a group may differ in them: no setting changes what the state
/// machine computes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Options {
    /// A server campaigns when it has heard from no leader for a random time between this and twice this (§5.2).
    pub election_timeout: Duration,
    /// A leader sends a heartbeat at least this often.
    pub heartbeat_interval: Duration,
    /// The most entries in one message, in bytes, so that it fits a frame. A longer entry is sent alone.
    pub message_bytes: usize,
    /// The most entries sent to one peer and not yet acknowledged, in bytes.
    pub in_flight_bytes: usize,
    /// The most entries proposed and not yet committed, in bytes.
    pub uncommitted_bytes: usize,
    /// Entries kept in memory, in bytes. Entries that are not both committed and durable are kept beyond that.
    pub cache_bytes: usize,
    /// How long a member must be silent before an empty server with its name replaces it. `None`: never.
    pub replace_after: Option<Duration>,
    /// How long a voter with a higher priority must keep up before it gets the leadership. `None`: never.
    pub return_leadership_after: Option<Duration>,
    /// This server is a witness. That never changes.
    pub is_witness: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            election_timeout: Duration::from_millis(300),
            heartbeat_interval: Duration::from_millis(100),
            message_bytes: 96 << 10,
            in_flight_bytes: 2 << 20,
            uncommitted_bytes: 64 << 20,
            cache_bytes: 16 << 20,
            replace_after: None,
            return_leadership_after: None,
            is_witness: false,
        }
    }
}

/// What recovery found on the disk. All of it is durable.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Restored {
    /// Term and vote.
    pub hard_state: HardState,
    /// Index and term of the last entry that the latest snapshot covers; zero if there is no snapshot.
    pub base: Position,
    /// First index and term of each run of equal terms after `base`, ascending.
    pub term_runs: Vec<(Index, Term)>,
    /// The last index of the log; `base.index` if the snapshot covers every entry.
    pub last: Index,
    /// The log time of the last entry.
    pub last_log_time: LogTime,
    /// The revision of the last command in the log.
    pub last_revision: Revision,
    /// An index known to be committed. At least 1, at least that of the snapshot, and at most `last`.
    pub commit: Index,
    /// The longest lease that any configuration in this directory ever had, also one that was truncated. This server
    /// may have promised that much just before it stopped.
    pub longest_lease: Duration,
    /// Configurations by the index of their entry, ascending. At least one.
    pub configurations: Vec<(Index, Configuration)>,
    /// The last entries of the log, without a gap through `last`. May be empty.
    pub tail: Vec<Entry>,
}
