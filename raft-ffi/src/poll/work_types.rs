//! The exported types and constants of poll mode.

use std::ffi::c_char;
use std::sync::Arc;

use crate::edge::call::Growing;
use crate::edge::handle::{Boxed, Kind};
use crate::poll::pipe::Pipe;
use crate::state_machine::raft_event;

/// Apply the commands in `items`. Answer with one result per command, the keys that changed, and the next deadline.
pub const RAFT_WORK_APPLY: u32 = 1;
/// Answer the query in `data`. `revision`, `log_time`, `wall_time`, `client`, `waited_through` and `may_wait` are as in
/// raft_query.
pub const RAFT_WORK_QUERY: u32 = 2;
/// Begin a snapshot: copy what later commands may change, and answer. Then write the snapshot with
/// raft_snapshot_writer_write.
pub const RAFT_WORK_SNAPSHOT: u32 = 3;
/// Replace the state with the snapshot provided by raft_work_read, and answer with the next deadline. `revision` is the
/// group's revision at the snapshot. The single item holds the snapshot's `version`.
pub const RAFT_WORK_RESTORE: u32 = 4;
/// Answer with a state digest of up to 32 bytes, or with no data if the state machine does not support digests.
pub const RAFT_WORK_DIGEST: u32 = 5;
/// `items` holds the completions of submitted requests. No answer is required.
pub const RAFT_WORK_COMPLETIONS: u32 = 6;
/// `event` holds an event. No answer is required.
pub const RAFT_WORK_EVENT: u32 = 7;
/// The group's state machine is no longer in use. Delivered once for each start of a group, when the group is stopped
/// or deleted or the server is closed. No answer is required.
pub const RAFT_WORK_END: u32 = 8;
/// Validate the client commands in `items`, like raft_state_machine.validate. Answer with one result per command,
/// either a rejection or an empty result. A `result_count` of 0 indicates that the state machine does not validate
/// commands.
pub const RAFT_WORK_VALIDATE: u32 = 9;
/// Migrate the state, like raft_state_machine.upgrade, and answer with the next deadline. The single item holds the
/// `version` and `revision`.
pub const RAFT_WORK_UPGRADE: u32 = 10;
/// Store the group's version for the following work, like raft_state_machine.set_group_version, and answer without
/// data. The single item holds the `version`.
pub const RAFT_WORK_SET_GROUP_VERSION: u32 = 11;
/// Evaluate the commands in `items`, like raft_state_machine.evaluate. Answer with one result per command, and with
/// `effects`.
pub const RAFT_WORK_EVALUATE: u32 = 12;

/// A command or completion in a raft_work. It contains no pointers, so that bindings can read items in bulk.
#[repr(C)]
#[derive(Clone, Copy, Default)]
pub struct raft_work_item {
    /// See raft_command.revision or raft_completion.revision.
    pub revision: u64,
    /// See raft_command.term or raft_completion.term.
    pub term: u64,
    /// See raft_command.log_time; 0 for a completion.
    pub log_time: u64,
    /// See raft_completion.tag. For a command, see `outcome`.
    pub tag: u64,
    /// See raft_completion.index; 0 for a command.
    pub index: u64,
    /// See raft_completion.leader; 0 for a command.
    pub leader: u64,
    /// The offset of the command or result in raft_work.data.
    pub offset: u64,
    /// The length of the command or result in bytes.
    pub length: u64,
    /// See raft_completion.status; 0 for a command.
    pub status: i32,
    /// See raft_completion.outcome. For a command, this is 0 unless the command was proposed on this server with this
    /// `tag` and your answer serves as its completion, in which case it is RAFT_OUTCOME_APPLIED. No separate completion
    /// then follows, unless the answer has a `failure` or arrives after raft_server_close.
    pub outcome: u32,
    /// See raft_completion.rejection_code; 0 for a command.
    pub rejection_code: i32,
    /// For a command proposed by a client, the length of the client's name; otherwise 0. The name is stored in `data`,
    /// immediately before `offset`.
    pub client_length: u32,
    /// See raft_command.wall_time; 0 for a completion.
    pub wall_time: u64,
    /// RAFT_COMMAND_TICK, RAFT_COMMAND_EFFECT, or 0.
    pub flags: u32,
    /// See raft_command.version; 0 for a completion.
    pub version: u32,
}

// SAFETY: only integers and pointers, with no padding.
unsafe impl Growing for raft_work_item {
    const NAME: &str = "raft_work_item";
    const FIRST_BYTES: usize = 88;
}

/// A unit of work. All pointers are valid until raft_work_done.
#[repr(C)]
#[derive(Clone, Copy, Default)]
pub struct raft_work {
    /// The size of this struct in the library.
    pub size: usize,
    /// The type of work: RAFT_WORK_...
    pub kind: u32,
    /// See RAFT_WORK_QUERY. For RAFT_WORK_APPLY: 1 if queries are waiting, so the answer must include `keys`;
    /// otherwise 0.
    pub may_wait: u32,
    /// The group's ID.
    pub group: u64,
    /// The commands, completions or other items described for each RAFT_WORK_... kind, or NULL.
    pub items: *const raft_work_item,
    /// The number of items.
    pub item_count: usize,
    /// The data of all items, or the query. NULL if empty.
    pub data: *const u8,
    /// The length of `data` in bytes.
    pub length: usize,
    /// See RAFT_WORK_...
    pub revision: u64,
    /// See RAFT_WORK_...
    pub log_time: u64,
    /// For RAFT_WORK_EVENT, the event; otherwise NULL.
    pub event: *const raft_event,
    /// For RAFT_WORK_SNAPSHOT, the snapshot writer; otherwise NULL.
    pub writer: *mut raft_snapshot_writer,
    /// See RAFT_WORK_...
    pub wall_time: u64,
    /// See RAFT_WORK_QUERY.
    pub client: *const c_char,
    /// See RAFT_WORK_QUERY.
    pub waited_through: u64,
}

/// The result of one command.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct raft_work_result {
    /// The offset of the result in raft_work_answer.data.
    pub offset: u64,
    /// The length of the result in bytes. The limit of raft_apply_results_set applies, except where the application
    /// delivers the result to the proposer itself.
    pub length: u64,
    /// For a rejected command, the code to return to the proposer. The result then holds the reason in UTF-8. Any
    /// reason is accepted, as in raft_apply_results_reject.
    pub rejection_code: i32,
    /// 1 if the command is rejected; otherwise 0.
    pub is_rejected: u32,
}

// SAFETY: only integers and pointers, with no padding.
unsafe impl Growing for raft_work_result {
    const NAME: &str = "raft_work_result";
    const FIRST_BYTES: usize = 24;
}

/// The destination for a snapshot's data. Release it with raft_snapshot_writer_end.
pub struct raft_snapshot_writer {
    pub(crate) pipe: Arc<Pipe>,
}

impl Boxed for raft_snapshot_writer {
    const KIND: Kind = Kind::SnapshotWriter;
}
