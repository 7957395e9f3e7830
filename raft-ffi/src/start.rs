//! Starting a group.

use std::ffi::c_char;
use std::ptr;

use raft_engine::{
    BackupSource, Group, GroupId, GroupSettings, InitialState, MemberSpec, ServerId, ServerName, StartError, StartMode,
};

use crate::config::{raft_setting, read_settings};
use crate::edge::call::{
    Growing, argument, array, entry, refuse_in_callback, sized, store, store_required, text, timeout,
};
use crate::edge::host::HostMachine;
use crate::edge::live::{self, LiveGroup, raft_group, raft_server};
use crate::edge::request::wait_for_number;
use crate::edge::stride::elements;
use crate::error::{
    Failure, RAFT_ERR_DELETED, RAFT_ERR_GROUP_EXISTS, RAFT_ERR_GROUP_START, RAFT_OUTCOME_NONE, raft_error,
};
use crate::group::{self, RAFT_MEMBER_VOTER, raft_member};
use crate::state_machine::raft_state_machine;

/// Sanity limit on array arguments, larger than any real group.
pub(crate) const MAX_MEMBERS: usize = 1024;

/// Maximum size of a member's metadata, in bytes.
const MAX_METADATA_BYTES: usize = 1024;

/// Bootstrap a new group. Every initial member is a voter, and must start the group with the same members and settings.
/// If the directory already contains a group bootstrapped with the same arguments, that group is resumed, so you can
/// pass the same arguments on every start. The first group of a cluster waits for `raftctl init`, unless all its
/// members have loopback addresses.
///
/// If the data directory has been lost, the start still succeeds, but the other members reject the server
/// (RAFT_EVENT_REFUSED) and it stays in RAFT_ROLE_BOOTSTRAPPING. Add a server with a new ID instead, or use named
/// servers.
pub const RAFT_START_BOOTSTRAP: u32 = 1;
/// Resume a group that is stored in the data directory, or join one that has invited this server (see
/// raft_server_next_placement).
///
/// Named servers, which have the `name` and `initial_members` settings, also use this mode when the group is not in
/// their directory. If none of the initial members has the group, they bootstrap it together. Otherwise the server
/// replaces the member with the same name or waits to be added (see docs/operating/membership.md). RAFT_START_BOOTSTRAP
/// without members behaves the same way, but also accepts group settings.
pub const RAFT_START_RESTART: u32 = 2;
/// Join a group that is running on other servers. The server stays in RAFT_ROLE_BOOTSTRAPPING until it is added with
/// raft_group_change_members. If the directory already contains the group, that group is resumed.
pub const RAFT_START_JOIN: u32 = 3;
/// Like RAFT_START_BOOTSTRAP, but the state machine's current state becomes the group's first snapshot, which the other
/// members receive. Requires the snapshot callbacks, and RAFT_EXISTING_DATA as `applied_revision`.
///
/// Exactly one initial member adopts. The others use RAFT_START_BOOTSTRAP with the same members and settings, and must
/// be empty. If the directory already contains the group, that group is resumed. See
/// docs/developing/existing-data.md.
pub const RAFT_START_ADOPT: u32 = 4;
/// Like RAFT_START_BOOTSTRAP, but the group `backup_group` in the file `backup_path` becomes the new group's first
/// snapshot. The call reads and verifies the whole file first. If the directory already contains the restored group,
/// that group is resumed, and the file is not needed.
///
/// Exactly one initial member restores. The others use RAFT_START_BOOTSTRAP with the same members and settings. All
/// state machines must be empty. See docs/operating/backups.md.
pub const RAFT_START_RESTORE: u32 = 5;

/// The `applied_revision` of a state that is not empty but has no revision, because it predates the group.
/// RAFT_START_ADOPT requires it. Every other way of entering a group then fails instead of overwriting the data.
pub const RAFT_EXISTING_DATA: u64 = 1;
const _: () = assert!(RAFT_EXISTING_DATA == raft_engine::EXISTING_DATA);

/// Options for starting a group. Initialize the struct with RAFT_GROUP_OPTIONS_INIT.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct raft_group_options {
    /// sizeof(raft_group_options).
    pub size: usize,
    /// The group's ID, which must be nonzero and the same on every server.
    pub group: u64,
    /// How to start the group: RAFT_START_...
    pub mode: u32,
    /// Reserved; always 0.
    pub reserved0: u32,
    /// For a new group, all initial members, including this server. NULL for RAFT_START_RESTART and RAFT_START_JOIN.
    /// A named server lists some of its `initial_members`, each with the ID 0 and its name as `address`, or passes NULL
    /// for all of them.
    pub members: *const raft_member,
    /// The number of members.
    pub member_count: usize,
    /// sizeof(raft_member).
    pub member_stride: usize,
    /// If the state machine persists its own state, the revision of the last command in that state; otherwise 0. The
    /// group fails to start if the log ends before that command. See also RAFT_EXISTING_DATA.
    pub applied_revision: u64,
    /// For a new group, the group settings to override (see raft_group_setting); otherwise NULL.
    pub settings: *const raft_setting,
    /// The number of settings.
    pub setting_count: usize,
    /// For RAFT_START_JOIN, the "host:port" addresses of one or more members; otherwise NULL. The list may include
    /// members that are down, as well as this server, so all servers can share the same list.
    pub contacts: *const *const c_char,
    /// The number of addresses.
    pub contact_count: usize,
    /// For RAFT_START_RESTORE, the path of the backup file; otherwise NULL.
    pub backup_path: *const c_char,
    /// For RAFT_START_RESTORE, the ID that the group has in the backup; otherwise 0.
    pub backup_group: u64,
}

// SAFETY: only integers and pointers, starting with the size, with no padding.
unsafe impl Growing for raft_group_options {
    const NAME: &str = "raft_group_options";
    const FIRST_BYTES: usize = 104;
}

/// Starts a group on a server.
///
/// - `start`: the group ID and start mode.
/// - `state_machine`: copied by the library. Its `user` pointer must remain valid until `destroy` is called. If this
///   function fails, it calls `destroy` before returning, so pass a separate `user` to each call.
/// - `out`: receives the group. The server owns it, but you can release it early with raft_group_free.
///
/// The function does not wait for the group to bootstrap or elect a leader. Use the `event` callback or
/// raft_group_status to find out when it has. Callbacks may run before the function returns.
///
/// Blocks for a few milliseconds. Must not be called from a callback.
///
/// Errors: RAFT_ERR_STRUCT_SIZE, RAFT_ERR_SETTING, RAFT_ERR_GROUP_EXISTS, RAFT_ERR_GROUP_START, RAFT_ERR_DELETED,
/// RAFT_ERR_STOPPED, RAFT_ERR_OVERLOADED (other groups have too many pending requests; retry with a new state machine).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_server_start_group(
    server: *mut raft_server,
    start: *const raft_group_options,
    state_machine: *const raft_state_machine,
    out: *mut *mut raft_group,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        // SAFETY: the caller guarantees that `out` is valid.
        unsafe { store(out, ptr::null_mut()) };

        // Hold off a concurrent close, because `table` below may be the last owner of the state machine and `destroy`
        // must not run after the server has closed.
        let live = live::server(server).ok().filter(|_| refuse_in_callback("raft_server_start_group").is_ok());
        let _starting = live.as_ref().map(|live| live.begin_start());

        // From here on, `destroy` is called whatever happens.
        // SAFETY: the caller guarantees that the pointer is valid.
        let table = unsafe { sized(state_machine) }?;
        // SAFETY: as above.
        let start = unsafe { sized(start) };
        let machine = HostMachine::new(table, start.as_ref().map_or(0, |start| start.applied_revision));
        let table = machine.table();

        // SAFETY: as above.
        let started = start.and_then(|start| unsafe {
            store_required(out, || {
                check(machine.functions())?;
                machine.strides()?;
                run(server, &start, Machine::Called(machine))
            })
        });
        // The engine may drop the state machine later. `destroy` must be called before this function returns.
        started.inspect_err(|_| table.destroy())
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { entry(error, body) }
}

/// Blocking. Waits until this server knows the group's leader. This is rarely needed, because proposals and reads wait
/// for a leader automatically.
///
/// - `leader`: receives the leader's ID. May be NULL.
///
/// On timeout, the error indicates why there is no leader: RAFT_ERR_BOOTSTRAPPING or RAFT_ERR_NOT_LEADER.
///
/// Errors: RAFT_ERR_REMOVED.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_wait_for_leader(
    group: *mut raft_group,
    timeout_ms: i64,
    leader: *mut u64,
    error: *mut *mut raft_error,
) -> i32 {
    let send = |group: &Group| Ok(group.wait_for_leader(timeout(timeout_ms)?)?.0);
    // SAFETY: the caller guarantees that `leader` and `error` are valid.
    unsafe { wait_for_number("raft_group_wait_for_leader", group, leader, error, send) }
}

/// Whether a group drives its state machine through callbacks or through poll mode.
pub(crate) enum Machine {
    Called(HostMachine),
    Polled(InitialState),
}

/// Starts a group.
///
/// # Safety
/// The members in `start` must meet the requirements in the header.
pub(crate) unsafe fn run(
    server: *mut raft_server,
    start: &raft_group_options,
    machine: Machine,
) -> Result<*mut raft_group, Failure> {
    let live = live::server(server)?;
    refuse_in_callback("raft_server_start_group")?;
    if start.group == 0 || start.reserved0 != 0 {
        return Err(argument("in raft_group_options, `group` must not be 0, and `reserved0` must be 0"));
    }

    // SAFETY: the caller guarantees that the members are valid.
    let mode = unsafe { mode(start) }?;
    let functions = if let Machine::Called(machine) = &machine { Some(machine.functions()) } else { None };
    let needs_snapshots = matches!(start.mode, RAFT_START_ADOPT | RAFT_START_RESTORE);
    if needs_snapshots && functions.is_some_and(|functions| functions.restore.is_none()) {
        return Err(argument("starting a group from existing data requires the snapshot callbacks"));
    }
    let has_completed = functions.is_none_or(|functions| functions.completed.is_some());
    let has_query = functions.is_none_or(|functions| functions.query.is_some());

    let group = match machine {
        Machine::Called(machine) => live.server.start_group(GroupId(start.group), Box::new(machine), mode)?,
        Machine::Polled(state) => live.server.start_polled_group(GroupId(start.group), state, mode)?,
    };
    live::add_group(server, LiveGroup { group, server: live, has_completed, has_query })
}

/// Checks that `apply` is set and that the snapshot callbacks form a valid combination.
fn check(table: &raft_state_machine) -> Result<(), Failure> {
    if table.apply.is_none() {
        return Err(argument("raft_state_machine has no `apply`"));
    }

    let has_content = table.snapshot_write.is_some() || table.snapshot_files.is_some();
    let steps = [table.snapshot_begin.is_some(), has_content, table.snapshot_release.is_some()];
    match (table.save.is_some(), steps, table.restore.is_some()) {
        (true, [false, false, false], true)
        | (false, [true, true, true], true)
        | (false, [false, false, false], false) => Ok(()),
        _ => Err(argument(
            "raft_state_machine has an incomplete set of callbacks for snapshots: set `save` and `restore`, or set \
             `snapshot_begin`, `snapshot_release`, `restore` and at least one of `snapshot_write` and \
             `snapshot_files`. To run without snapshots, set none of them",
        )),
    }
}

/// Validates and converts the start mode.
///
/// # Safety
/// The pointers in `start` must meet the requirements in the header.
pub(crate) unsafe fn mode(start: &raft_group_options) -> Result<StartMode, Failure> {
    match start.mode {
        RAFT_START_RESTART | RAFT_START_JOIN if start.member_count != 0 || start.setting_count != 0 => {
            Err(argument("members and settings require RAFT_START_BOOTSTRAP; an existing group already has them"))
        }
        RAFT_START_RESTART | RAFT_START_BOOTSTRAP | RAFT_START_ADOPT | RAFT_START_RESTORE
            if start.contact_count != 0 =>
        {
            Err(argument("contacts require RAFT_START_JOIN"))
        }
        mode if mode != RAFT_START_RESTORE && (!start.backup_path.is_null() || start.backup_group != 0) => {
            Err(argument("`backup_path` and `backup_group` require RAFT_START_RESTORE"))
        }
        RAFT_START_RESTART => Ok(StartMode::Restart),
        RAFT_START_JOIN if start.contact_count <= MAX_MEMBERS => {
            // SAFETY: guaranteed by the caller.
            let contacts = unsafe { array(start.contacts, start.contact_count, "contacts") }?;
            // SAFETY: as above.
            let contacts = contacts.iter().map(|contact| unsafe { text(*contact, "contact") }.map(str::to_owned));
            Ok(StartMode::Join { contacts: contacts.collect::<Result<_, _>>()? })
        }
        RAFT_START_JOIN => Err(argument(format!("too many contacts; the maximum is {MAX_MEMBERS}"))),
        RAFT_START_BOOTSTRAP | RAFT_START_ADOPT | RAFT_START_RESTORE => {
            if start.member_count > MAX_MEMBERS {
                return Err(argument(format!("too many initial members; the maximum is {MAX_MEMBERS}")));
            }

            // SAFETY: guaranteed by the caller.
            let members = unsafe { elements(start.members, start.member_count, start.member_stride, "members") }?;
            // SAFETY: as above.
            let members = members.iter().map(|given| unsafe { member(given) });
            let members = members.collect::<Result<_, _>>()?;
            // SAFETY: as above.
            let settings = unsafe { read_settings(start.settings, start.setting_count, GroupSettings::set) }?;

            Ok(match start.mode {
                RAFT_START_ADOPT => StartMode::Adopt { members, settings },
                RAFT_START_RESTORE => {
                    // SAFETY: as above.
                    let path = unsafe { text(start.backup_path, "backup_path") }?;
                    let backup = BackupSource::new(path, GroupId(start.backup_group));
                    StartMode::Restore { members, settings, backup }
                }
                _ => StartMode::Bootstrap { members, settings },
            })
        }
        other => Err(argument(format!("`mode` is {other}: expected RAFT_START_..."))),
    }
}

/// Validates and converts an initial member.
///
/// # Safety
/// The pointers in `given` must meet the requirements in the header.
unsafe fn member(given: &raft_member) -> Result<MemberSpec, Failure> {
    if given.id == 0 {
        // SAFETY: guaranteed by the caller.
        let name = unsafe { text(given.address, "address") }.ok().and_then(ServerName::new);
        let wrong = || argument("a member's ID must not be 0, unless `address` is the name of a named server");
        return name.map(MemberSpec::named).ok_or_else(wrong);
    }
    if given.role != 0 && given.role != RAFT_MEMBER_VOTER {
        return Err(argument(format!("member {}: initial members must be voters", given.id)));
    }
    if (given.target_role, given.is_voting, given.durable_index, given.lag_ms, given.is_alive, given.is_witness)
        != (0, 0, 0, 0, 0, 0)
    {
        return Err(argument(format!("member {}: `target_role` and all later fields must be 0", given.id)));
    }

    let priority = group::priority(given.id, given.priority)?;
    // SAFETY: guaranteed by the caller.
    let (address, metadata) = unsafe {
        let metadata = metadata(given.id, given.metadata, given.metadata_length)?;
        (text(given.address, "address")?.to_owned(), metadata)
    };
    Ok(MemberSpec::new(ServerId(given.id), address).with_priority(priority).with_metadata(metadata))
}

/// Validates and copies a member's metadata.
///
/// # Safety
/// `data` and `length` must meet the requirements in the header.
pub(crate) unsafe fn metadata(id: u64, data: *const u8, length: usize) -> Result<Vec<u8>, Failure> {
    if length > MAX_METADATA_BYTES {
        return Err(argument(format!("member {id}: metadata is {length} bytes; the maximum is {MAX_METADATA_BYTES}")));
    }
    // SAFETY: guaranteed by the caller.
    Ok(unsafe { array(data, length, "metadata") }?.to_vec())
}

impl From<StartError> for Failure {
    #[deny(clippy::wildcard_enum_match_arm)]
    fn from(error: StartError) -> Self {
        let message = error.to_string();
        match error {
            StartError::Refused(refused) => Self::from(refused).with_outcome(RAFT_OUTCOME_NONE),
            StartError::AlreadyStarted(_) => Self::new(RAFT_ERR_GROUP_EXISTS, message),
            StartError::Deleted(_) => Self::new(RAFT_ERR_DELETED, message),
            StartError::Stopped { .. } => Self::new(RAFT_ERR_GROUP_START, message),
            _ => unreachable!("Clippy checks that every variant is handled"),
        }
    }
}
