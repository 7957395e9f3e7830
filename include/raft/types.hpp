/*
 * types.hpp: the enums and plain structs of the C++ API. Included by raft.hpp.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 * Made by `make header`. Do not edit.
 */
#ifndef RAFT_TYPES_HPP
#define RAFT_TYPES_HPP

// Every C++ header includes this one first. The missing file stops the compiler before it reports hundreds of errors.
#if __cplusplus < 201703L
#error "libraft's C++ API requires C++17: compile with -std=c++17 or later, or use the C API in <raft/raft.h>"
#include <raft/stopping-because-of-the-error-above>
#endif

#include <raft/admin.h>
#include <raft/snapshot.h>

#include <array>
#include <chrono>
#include <cstdint>
#include <cstring>
#include <string>

namespace raft {

/// The reason a request or call failed.
enum class errc : std::int32_t {
    /// An argument is invalid, such as a missing required value, an empty or overlong name, or a number out of range.
    argument = RAFT_ERR_ARGUMENT,
    /// The handle is NULL, has been released, or has the wrong type.
    handle = RAFT_ERR_HANDLE,
    /// A struct's `size` does not match any version of the header, or the struct sets fields that this version of the
    /// library does not support.
    struct_size = RAFT_ERR_STRUCT_SIZE,
    /// A setting is unknown, has an invalid value, conflicts with another setting, or cannot be changed while the
    /// server is running.
    setting = RAFT_ERR_SETTING,
    /// A buffer could not be allocated.
    memory = RAFT_ERR_MEMORY,
    /// This process was forked while a server was open. Only the parent can use the server.
    forked = RAFT_ERR_FORKED,
    /// A blocking function was called from a callback, where it would deadlock.
    in_callback = RAFT_ERR_IN_CALLBACK,
    /// The call is not supported with this `dispatch` setting or this state machine.
    mode = RAFT_ERR_MODE,
    /// The server or the client is closed.
    closed = RAFT_ERR_CLOSED,
    /// The operating system reported an error for a file, directory or thread.
    io = RAFT_ERR_IO,
    /// Another server has the data directory open.
    directory_locked = RAFT_ERR_DIRECTORY_LOCKED,
    /// The data directory is corrupt, belongs to another server, or uses an unsupported format. The message includes
    /// the file, the offset and how to fix the problem. The directory was not modified.
    storage = RAFT_ERR_STORAGE,
    /// The server cannot listen on this address.
    address = RAFT_ERR_ADDRESS,
    /// The group is already started on this server.
    group_exists = RAFT_ERR_GROUP_EXISTS,
    /// The group cannot be started in this mode: there is nothing to restart, or the directory contains a group that
    /// was bootstrapped with different arguments.
    group_start = RAFT_ERR_GROUP_START,
    /// This server is not the leader and could not forward the request, because no leader is known or reachable,
    /// `forwarding` is off, or the request must be made on the leader. The error or completion identifies the leader,
    /// if known.
    not_leader = RAFT_ERR_NOT_LEADER,
    /// The server is applying backpressure: the backlog is too long for the command to finish within its timeout, a
    /// limit such as `queue_bytes` or `uncommitted_bytes` has been reached, or more than 131,072 completions are
    /// waiting for the application. Retry after some requests have completed.
    overloaded = RAFT_ERR_OVERLOADED,
    /// A proposal exceeds `max_entry_bytes` on this server or on the leader, or a batch exceeds `queue_bytes`.
    too_large = RAFT_ERR_TOO_LARGE,
    /// The log cannot grow on the leader or on this server. The disk is full, unless that server has reported a
    /// different cause in a warning. Proposals are accepted again as soon as the log can grow. For `recover`, this
    /// means that the directory's disk is full.
    disk_full = RAFT_ERR_DISK_FULL,
    /// Another request of this kind is in progress, or there is currently nothing to do. You can retry later.
    busy = RAFT_ERR_BUSY,
    /// The initial members have not all connected to each other yet, or the group has not added this server yet.
    bootstrapping = RAFT_ERR_BOOTSTRAPPING,
    /// The group or server has stopped, because of a failure or on request, and its status reports the reason. A
    /// request's outcome can be either not applied or unknown.
    stopped = RAFT_ERR_STOPPED,
    /// A state machine callback reported a failure, or a snapshot could not be written. See the message for details.
    callback = RAFT_ERR_CALLBACK,
    /// While the request was pending, the server lost leadership, lost its connection to the leader, or had a disk
    /// stall. The request may or may not be applied. Other errors can also have an unknown outcome, so always check the
    /// outcome.
    contact_lost = RAFT_ERR_CONTACT_LOST,
    /// The request timed out. It is no longer being retried, but it may still take effect.
    timeout = RAFT_ERR_TIMEOUT,
    /// The server or client is closed, and all remaining work has been delivered.
    end = RAFT_ERR_END,
    /// The library detected an internal bug. The message includes its location. Please report it.
    internal = RAFT_ERR_INTERNAL,
    /// A leadership transfer is in progress. The new leader will accept proposals shortly.
    transferring = RAFT_ERR_TRANSFERRING,
    /// The request is not valid in the current state. The message explains why and what to do instead.
    invalid_state = RAFT_ERR_INVALID_STATE,
    /// The request was aborted, usually at its deadline, and was not applied. The message explains what it was waiting
    /// for. An aborted membership change keeps any addresses, priorities, metadata and settings that it had already
    /// committed.
    aborted = RAFT_ERR_ABORTED,
    /// The request was canceled.
    cancelled = RAFT_ERR_CANCELLED,
    /// The session has expired. This attempt was not applied, but an earlier attempt may have been.
    session_expired = RAFT_ERR_SESSION_EXPIRED,
    /// A retry found that the command had been applied, but its result was discarded because the session's results
    /// exceeded their size limit.
    reply_forgotten = RAFT_ERR_REPLY_FORGOTTEN,
    /// The state machine rejected the command, and the message contains its reason. The command counts as applied if
    /// `apply` rejected it, and as not applied if `validate` did.
    rejected = RAFT_ERR_REJECTED,
    /// This server has been removed from the group and cannot serve the request. Use another server.
    removed = RAFT_ERR_REMOVED,
    /// The command was applied, but its result exceeds this server's limit, which is the larger of `max_entry_bytes`
    /// and 1 MiB. Do not propose the command again to get the result.
    result_too_large = RAFT_ERR_RESULT_TOO_LARGE,
    /// This server's disk has made no progress for `disk_stall_timeout_ms`, so the server rejects requests until the
    /// disk responds. Use another server or retry later.
    disk_stalled = RAFT_ERR_DISK_STALLED,
    /// A transaction's condition failed, and nothing was changed. The rejection code is the position of that operation.
    condition = RAFT_ERR_CONDITION,
    /// The lock is held by another lease, and its key cannot change until that lease ends. Also returned after a
    /// recovery, when the group does not grant leases until `max_ttl_ms` has passed.
    lock_held = RAFT_ERR_LOCK_HELD,
    /// The lease has ended or was never granted to this client. Request a new lease.
    lease_ended = RAFT_ERR_LEASE_ENDED,
    /// The revision is too old: the changes after it have been compacted, or the group has since been recovered or
    /// bootstrapped again. For a watch, list the keys and watch from that response's revision. For a read, use a
    /// linearizable read instead.
    compacted = RAFT_ERR_COMPACTED,
    /// Keys and leases have reached the `state_bytes` quota. Delete keys or raise the quota.
    quota = RAFT_ERR_QUOTA,
    /// No member could serve the client's request in time, and it was not applied. The message includes the last error.
    unavailable = RAFT_ERR_UNAVAILABLE,
    /// Authentication failed because the client's credentials, cluster name or member addresses are wrong. This error
    /// is also returned when a client with read-only credentials tries to write.
    auth = RAFT_ERR_AUTH,
    /// The group has been deleted, and its ID cannot be reused.
    deleted = RAFT_ERR_DELETED,
    /// The group's version is lower than the proposal's `min_version`. The proposal may succeed after an upgrade.
    version_too_low = RAFT_ERR_VERSION_TOO_LOW,
};

/// Whether a request was applied.
enum class outcome : std::uint32_t {
    /// The error is not associated with a request.
    none = RAFT_OUTCOME_NONE,
    /// The request was applied. This includes commands that `apply` rejected, so check the status code as well.
    applied = RAFT_OUTCOME_APPLIED,
    /// The request was not applied and never will be. It is safe to retry.
    not_applied = RAFT_OUTCOME_NOT_APPLIED,
    /// The request may have been applied, may be applied later, or may never be applied. If you retry it, it may be
    /// applied twice. Only the automatic retries of a session are deduplicated.
    unknown = RAFT_OUTCOME_UNKNOWN,
};

/// A server's current role in a group.
enum class role : std::uint32_t {
    none = 0,
    /// The group is not bootstrapped yet, or has not added this server yet.
    bootstrapping = RAFT_ROLE_BOOTSTRAPPING,
    /// The server is following a leader or waiting for one.
    follower = RAFT_ROLE_FOLLOWER,
    /// The server is checking whether it could win an election (pre-vote).
    pre_candidate = RAFT_ROLE_PRE_CANDIDATE,
    /// The server is requesting votes.
    candidate = RAFT_ROLE_CANDIDATE,
    /// The server believes that it is the leader. Another server may already be leading in a higher term, for about one
    /// election timeout or for as long as this process is suspended. Do not use this role as a lock: an external system
    /// that takes orders from the leader must reject lower terms.
    leader = RAFT_ROLE_LEADER,
};

/// The health of one member of a group.
enum class member_health : std::uint32_t {
    none = 0,
    /// The member serves requests at normal speed.
    healthy = RAFT_HEALTH_HEALTHY,
    /// The member serves requests, but its state machine is much slower than a peer's, has been busy for seconds, or
    /// has a large backlog.
    slow_state_machine = RAFT_HEALTH_SLOW_STATE_MACHINE,
    /// The member serves requests, but its log writes are much slower than a peer's.
    slow_disk = RAFT_HEALTH_SLOW_DISK,
    /// The state machine has not yet applied the entries that were committed before it was started or restored.
    catching_up = RAFT_HEALTH_CATCHING_UP,
    /// The member does not know of a leader.
    no_leader = RAFT_HEALTH_NO_LEADER,
    /// The state machine has stopped making progress.
    state_machine_stalled = RAFT_HEALTH_STATE_MACHINE_STALLED,
    /// The state machine is being restored from a snapshot.
    restoring = RAFT_HEALTH_RESTORING,
    /// The log has made no progress for `disk_stall_timeout_ms`.
    disk_stalled = RAFT_HEALTH_DISK_STALLED,
    /// The log cannot grow.
    disk_full = RAFT_HEALTH_DISK_FULL,
    /// The next entry to apply is corrupt, and has not been repaired yet.
    corrupt = RAFT_HEALTH_CORRUPT,
    /// The member's software does not support the group's format or version.
    outdated = RAFT_HEALTH_OUTDATED,
    /// The state has diverged, and is waiting to be replaced by a snapshot.
    diverged = RAFT_HEALTH_DIVERGED,
    /// The server has been removed from the group.
    removed = RAFT_HEALTH_REMOVED,
    /// The log has not been recovered yet, or the group is not bootstrapped or has not added this server yet.
    starting = RAFT_HEALTH_STARTING,
    /// The group or the server has stopped, or the server is closed.
    stopped = RAFT_HEALTH_STOPPED,
};

/// Whether a member is a voter or a learner.
enum class member_role : std::uint32_t {
    none = 0,
    /// The member votes and counts toward the majority needed to commit an entry.
    voter = RAFT_MEMBER_VOTER,
    /// The member replicates the log but does not vote.
    learner = RAFT_MEMBER_LEARNER,
};

/// The phase of a membership change.
enum class phase : std::uint32_t {
    /// There is no membership change in progress.
    none = RAFT_PHASE_NONE,
    /// New voters are catching up. The change can still be canceled, and is aborted if it reaches its deadline.
    learning = RAFT_PHASE_LEARNING,
    /// Joint consensus: every decision requires a majority of both the old and the new voters. From this phase on, the
    /// change always completes.
    joint = RAFT_PHASE_JOINT,
};

/// The type of an event.
enum class event_kind : std::uint32_t {
    none = 0,
    /// This server has joined the group, either when the group was bootstrapped or because it was added later.
    bootstrapped = RAFT_EVENT_BOOTSTRAPPED,
    /// This server's role in the group, the term or the leader changed.
    role = RAFT_EVENT_ROLE,
    /// The membership, the group's settings, or a member's role, priority, address or metadata changed. Use `members`
    /// to get the current members. Adding a voter produces two events, because it is a learner until it has caught up.
    members = RAFT_EVENT_MEMBERS,
    /// The group was stopped on this server by a failure or an operator. `message` contains the reason. See `stop`.
    group_stopped = RAFT_EVENT_GROUP_STOPPED,
    /// The server stopped because its log failed or it is not allowed to participate. `message` contains the reason.
    server_stopped = RAFT_EVENT_SERVER_STOPPED,
    /// This server rejected a peer or was rejected by one. `server` is the peer's ID, if known. `message` explains the
    /// cause and how to fix it.
    refused = RAFT_EVENT_REFUSED,
    /// A problem needs attention but has not caused harm yet. `message` describes it.
    warning = RAFT_EVENT_WARNING,
    /// This server was removed from the group by the committed entry identified in `message`. From now on, its role is
    /// role::follower. If the server only learned of its removal from other members, it periodically asks them to
    /// confirm it.
    removed = RAFT_EVENT_REMOVED,
    /// The replicas' states differ at entry `index`, and `message` lists the servers. If a majority agrees, the group
    /// then stops on the servers that differ. The event is delivered again if a restart replays the check's result.
    diverged = RAFT_EVENT_DIVERGED,
    /// This server took a snapshot, received one from the leader, or found one at startup. `message` includes its
    /// revision.
    snapshot = RAFT_EVENT_SNAPSHOT,
    /// The server is accepting requests again after rejecting some with errc::overloaded.
    writable = RAFT_EVENT_WRITABLE,
    /// The group has been deleted and can never be started on this server again. Remove any data that you store for it.
    /// The state machine is destroyed next.
    deleted = RAFT_EVENT_DELETED,
};

/// The result of a consistency check.
enum class check_result : std::uint32_t {
    none = 0,
    /// A majority agrees, and no replica reported a different digest.
    agreed = RAFT_CHECK_AGREED,
    /// A majority agrees, but some replicas differ. The group stops on the servers that differ.
    diverged = RAFT_CHECK_DIVERGED,
    /// The replicas differ and no majority agrees. No server stops, because the correct state is unknown.
    split = RAFT_CHECK_SPLIT,
    /// All reported digests match, but fewer than a majority of the voters reported one.
    undecided = RAFT_CHECK_UNDECIDED,
};

/// A replica's response to a consistency check.
enum class digest_answer : std::uint32_t {
    none = 0,
    /// The replica reported a digest.
    given = RAFT_DIGEST_GIVEN,
    /// The replica could not compute a digest for this entry, because `digest` is not implemented, `digest` failed, or
    /// the state had already advanced past the entry.
    unable = RAFT_DIGEST_UNABLE,
    /// The replica did not respond in time.
    missing = RAFT_DIGEST_MISSING,
};

/// How the log is written.
enum class disk : std::uint32_t {
    none = 0,
    /// The log is written with direct I/O, bypassing the page cache.
    direct = RAFT_DISK_DIRECT,
    /// The log is written through the page cache and then synced, because the file system does not support direct I/O.
    buffered = RAFT_DISK_BUFFERED,
};

/// The state of a group on one server.
enum class placement : std::uint32_t {
    none = 0,
    /// The group is in the data directory, and is waiting for you to start it.
    stored = RAFT_PLACEMENT_STORED,
    /// The group is adding this server, which has none of its data. Start it with an empty state machine.
    invited = RAFT_PLACEMENT_INVITED,
    /// The group is started.
    running = RAFT_PLACEMENT_RUNNING,
    /// The group has been stopped on this server, has failed, or cannot start in this data directory.
    stopped = RAFT_PLACEMENT_STOPPED,
    /// The group has removed this server, which can now discard its copy.
    removed = RAFT_PLACEMENT_REMOVED,
    /// The group has been recovered or restored without this server. An operator can discard its copy.
    superseded = RAFT_PLACEMENT_SUPERSEDED,
    /// This server has discarded its copy. Remove any data that you store for the group.
    discarded = RAFT_PLACEMENT_DISCARDED,
    /// The group has been deleted on all servers. Remove any data that you store for it.
    deleted = RAFT_PLACEMENT_DELETED,
};

/// Returns the name of a value, such as "leader".
inline const char *name(errc value) { return raft_enum_name(RAFT_ENUM_STATUS, static_cast<std::int32_t>(value)); }
inline const char *name(outcome value) { return raft_enum_name(RAFT_ENUM_OUTCOME, static_cast<std::uint32_t>(value)); }
inline const char *name(role value) { return raft_enum_name(RAFT_ENUM_ROLE, static_cast<std::uint32_t>(value)); }
inline const char *name(member_health value) { return raft_enum_name(RAFT_ENUM_HEALTH, static_cast<std::uint32_t>(value)); }
inline const char *name(member_role value) { return raft_enum_name(RAFT_ENUM_MEMBER, static_cast<std::uint32_t>(value)); }
inline const char *name(phase value) { return raft_enum_name(RAFT_ENUM_PHASE, static_cast<std::uint32_t>(value)); }
inline const char *name(event_kind value) { return raft_enum_name(RAFT_ENUM_EVENT, static_cast<std::uint32_t>(value)); }
inline const char *name(check_result value) { return raft_enum_name(RAFT_ENUM_CHECK, static_cast<std::uint32_t>(value)); }
inline const char *name(digest_answer value) { return raft_enum_name(RAFT_ENUM_DIGEST, static_cast<std::uint32_t>(value)); }
inline const char *name(disk value) { return raft_enum_name(RAFT_ENUM_DISK, static_cast<std::uint32_t>(value)); }
inline const char *name(placement value) { return raft_enum_name(RAFT_ENUM_PLACEMENT, static_cast<std::uint32_t>(value)); }

/// One member of a group.
struct member {
    /// The server's ID; must not be 0.
    std::uint64_t id = 0;
    /// The address that the other members connect to: "host:port".
    std::string address = {};
    /// Opaque application data that every member can read, such as an address for clients.
    std::string metadata = {};
    /// The member's role.
    raft::member_role role{};
    /// Leadership priority from 1 to 255, where higher values are preferred. Use -1 for a last resort, or 0 for the
    /// default of 1.
    std::int32_t priority = 0;
    /// Set by `members`: the role after the pending membership change; 0 if the member is being removed. Equal to
    /// `role` when no change is in progress.
    raft::member_role target_role{};
    /// Set by `members`: whether the member's vote currently counts. During the joint phase of a change, this includes
    /// the outgoing voters.
    bool is_voting = false;
    /// Set by `members` on the leader: the index of the last entry known to be on this follower's disk; otherwise 0.
    std::uint64_t durable_index = 0;
    /// Set by `members` on the leader: the age of the oldest entry that the member is missing, in milliseconds, or 0 if
    /// it is up to date. The resolution is 100 ms, and the value is capped at one minute.
    std::chrono::milliseconds lag{};
    /// Set only by a coordination client: whether the leader is in contact with the member.
    bool is_alive = false;
    /// Set by `members`: whether the member is a witness, which has no state machine and does not serve requests.
    bool is_witness = false;
};

inline member from_c(const raft_member &from) {
    member to;
    to.id = from.id;
    to.address = from.address;
    to.metadata = std::string(reinterpret_cast<const char *>(from.metadata), from.metadata_length);
    to.role = static_cast<raft::member_role>(from.role);
    to.priority = from.priority;
    to.target_role = static_cast<raft::member_role>(from.target_role);
    to.is_voting = from.is_voting != 0;
    to.durable_index = from.durable_index;
    to.lag = std::chrono::milliseconds(from.lag_ms);
    to.is_alive = from.is_alive != 0;
    to.is_witness = from.is_witness != 0;
    return to;
}

/// A notification from the library. Server-wide events are reported to every group on the server.
struct event {
    /// The type of the event.
    raft::event_kind kind{};
    /// If `kind` is event_kind::role, the server's role; otherwise 0.
    raft::role role{};
    /// If `kind` is event_kind::role, the term; otherwise 0.
    std::uint64_t term = 0;
    /// If `kind` is event_kind::role, the leader's ID, if known; otherwise 0.
    std::uint64_t leader = 0;
    /// If `kind` is event_kind::refused, the peer's ID, if known; otherwise 0.
    std::uint64_t server = 0;
    /// A human-readable UTF-8 description.
    std::string message = {};
    /// If `kind` is event_kind::diverged, the log index at which the replicas were compared; otherwise 0.
    std::uint64_t index = 0;
};

inline event from_c(const raft_event &from) {
    event to;
    to.kind = static_cast<raft::event_kind>(from.kind);
    to.role = static_cast<raft::role>(from.role);
    to.term = from.term;
    to.leader = from.leader;
    to.server = from.server;
    to.message = from.message;
    to.index = from.index;
    return to;
}

/// The status of a server.
struct server_status {
    /// The server's ID.
    std::uint64_t id = 0;
    /// A random identifier generated when the data directory was created.
    std::array<std::uint8_t, 16> identity{};
    /// The number of times the data directory has been opened.
    std::uint64_t incarnation = 0;
    /// The port that the server listens on.
    std::uint32_t port = 0;
    /// How the log is written.
    raft::disk disk{};
    /// Whether the server has recovered its log and is exchanging messages with its peers.
    bool log_recovered = false;
    /// Whether the server stopped because of a failure.
    bool stopped = false;
    /// Whether the server is closed.
    bool closed = false;
    /// The client port, or 0 if `client_listen` is not set.
    std::uint32_t client_port = 0;
    /// The total size of the requests queued for the library's event loop, in bytes.
    std::uint64_t queued_bytes = 0;
    /// The number of connected peers.
    std::uint64_t connected_peers = 0;
    /// The number of log writes since the server was opened.
    std::uint64_t log_writes = 0;
    /// The size of the log across all groups, in bytes.
    std::uint64_t log_bytes = 0;
    /// The reason the server stopped, or empty if it has not stopped.
    std::string stopped_reason = {};
};

inline server_status from_c(const raft_server_info &from) {
    server_status to;
    to.id = from.id;
    std::memcpy(to.identity.data(), from.identity, sizeof from.identity);
    to.incarnation = from.incarnation;
    to.port = from.port;
    to.disk = static_cast<raft::disk>(from.disk);
    to.log_recovered = from.log_recovered != 0;
    to.stopped = from.stopped != 0;
    to.closed = from.closed != 0;
    to.client_port = from.client_port;
    to.queued_bytes = from.queued_bytes;
    to.connected_peers = from.connected_peers;
    to.log_writes = from.log_writes;
    to.log_bytes = from.log_bytes;
    to.stopped_reason = from.stopped_reason;
    return to;
}

/// The status of a group on a server.
struct group_status {
    /// The group's ID.
    std::uint64_t group = 0;
    /// This server's role in the group.
    raft::role role{};
    /// Whether the group has stopped on this server or has been deleted.
    bool stopped = false;
    /// The current term.
    std::uint64_t term = 0;
    /// The ID of the leader as known to this server, or 0 if unknown.
    std::uint64_t leader = 0;
    /// The index of the last log entry.
    std::uint64_t last_index = 0;
    /// The index of the last entry on this server's disk.
    std::uint64_t durable_index = 0;
    /// The index of the last entry that this server knows to be committed.
    std::uint64_t commit_index = 0;
    /// The index of the last entry that the state machine has applied.
    std::uint64_t applied_index = 0;
    /// The index of the last entry covered by the latest snapshot, or 0 if there is no snapshot.
    std::uint64_t snapshot_index = 0;
    /// The reason the group stopped, or empty if it has not stopped.
    std::string stopped_reason = {};
    /// The index of the entry that removed this server from the group, or 0 if it is not known to be removed.
    std::uint64_t removed_index = 0;
    /// The server to which this leader is transferring leadership, or 0 if no transfer is in progress.
    std::uint64_t transferring_to = 0;
    /// The highest ID of any current or former member, or 0 before the group is bootstrapped. Any higher ID is
    /// available for a new server.
    std::uint64_t highest_id = 0;
    /// The phase of the current membership change; `members` reports each member's target role.
    raft::phase change_phase{};
    /// The health of this member.
    raft::member_health health{};
    /// The `log_time` at which the membership change is aborted if it is still in phase::learning; 0 if no change is in
    /// progress.
    std::chrono::nanoseconds change_deadline{};
    /// If this server's state has diverged, the log index at which the states were compared; otherwise 0. The group has
    /// then stopped, unless it is resynchronizing.
    std::uint64_t diverged_index = 0;
    /// The log index at which the replicas were last compared; 0 before the first consistency check.
    std::uint64_t digest_index = 0;
    /// The result of the last consistency check; 0 before the first.
    raft::check_result check_result{};
    /// Whether this member can serve requests, even if it is slow. Use this for readiness probes.
    bool ready = false;
    /// The index of the first entry still in the log. Earlier entries are covered only by the snapshot.
    std::uint64_t first_index = 0;
    /// The group's revision as applied on this server. It can be higher than the revision of the last command passed to
    /// the state machine, because session entries also consume revisions.
    std::uint64_t applied_revision = 0;
    /// For role::bootstrapping, the reason the group is not yet bootstrapped on this server; otherwise empty.
    std::string not_bootstrapped_reason = {};
    /// Milliseconds since this server last heard from a leader, or since it was opened if it never has. Always 0 on the
    /// leader.
    std::chrono::milliseconds leader_silence{};
    /// Describes any corruption in the snapshot or log: the affected file, or the entry that this server is waiting for
    /// and the other members' responses. Empty if there is none.
    std::string damage = {};
    /// The latest state machine version known to be committed. It never decreases, so any command that you propose
    /// after reading it is applied at this version or a later one.
    std::uint32_t version = 0;
    /// The version of the library's disk and wire format that the group uses.
    std::uint32_t format = 0;
    /// If this server's software is too old or too new to follow the group, the reason; otherwise empty.
    std::string outdated_reason = {};
};

inline group_status from_c(const raft_group_info &from) {
    group_status to;
    to.group = from.group;
    to.role = static_cast<raft::role>(from.role);
    to.stopped = from.stopped != 0;
    to.term = from.term;
    to.leader = from.leader;
    to.last_index = from.last_index;
    to.durable_index = from.durable_index;
    to.commit_index = from.commit_index;
    to.applied_index = from.applied_index;
    to.snapshot_index = from.snapshot_index;
    to.stopped_reason = from.stopped_reason;
    to.removed_index = from.removed_index;
    to.transferring_to = from.transferring_to;
    to.highest_id = from.highest_id;
    to.change_phase = static_cast<raft::phase>(from.change_phase);
    to.health = static_cast<raft::member_health>(from.health);
    to.change_deadline = std::chrono::nanoseconds(from.change_deadline);
    to.diverged_index = from.diverged_index;
    to.digest_index = from.digest_index;
    to.check_result = static_cast<raft::check_result>(from.check_result);
    to.ready = from.ready != 0;
    to.first_index = from.first_index;
    to.applied_revision = from.applied_revision;
    to.not_bootstrapped_reason = from.not_bootstrapped_reason;
    to.leader_silence = std::chrono::milliseconds(from.leader_silence_ms);
    to.damage = from.damage;
    to.version = from.version;
    to.format = from.format;
    to.outdated_reason = from.outdated_reason;
    return to;
}

} // namespace raft

#endif // RAFT_TYPES_HPP
