/*
 * raft.h: the C API of libraft, an embeddable Raft consensus engine.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 * Made by `make header`. Do not edit.
 *
 * OVERVIEW
 *
 *   You implement a state machine with four callbacks (apply, query, save and restore), and the library replicates it
 *   across several servers. It elects a leader, stores the log on disk, replicates the log, and passes every committed
 *   command to your state machine in the same order on every server.
 *
 *   A server is an endpoint in your process, with a data directory and a listen address. A group is one replicated log
 *   and the state machine that it drives. A server can run many groups. Every committed command has a revision, a
 *   unique and increasing number that is the same on every server.
 *
 *   Link with -lraft, and add -lpthread -lm -ldl if you use the static libraft.a. This header is all you need to get
 *   started. Names that it mentions but does not declare are in the following headers, mostly in admin.h:
 *
 *     submit.h         asynchronous requests, queries that wait for a change, timers, event loop integration
 *     snapshot.h       large snapshots, file-based snapshots, backups
 *     admin.h          settings reference, events, status, membership changes, consistency checks, recovery
 *     client.h         clients that use a group over the network without being members
 *     coordination.h   a built-in state machine with keys, leases, elections and locks
 *     evaluate.h       running commands only on the leader, so that they need not be deterministic
 *
 *   See docs/reference/stability.md for the compatibility guarantees.
 *
 * BLOCKING REQUESTS
 *
 *   A function marked "Blocking" makes a request and waits up to `timeout_ms` for it to complete. Pass -1 to wait
 *   indefinitely. A timeout of 0 still starts the request.
 *
 *   The library retries the request while the group is bootstrapping, has no leader, is overloaded, or has a full disk.
 *   When the timeout expires, the function returns RAFT_ERR_TIMEOUT if the request may still take effect, and otherwise
 *   the error from the last attempt. Use raft_status_retriable to recognize transient errors.
 *
 *   Under sustained overload, a command that cannot finish in time fails immediately with RAFT_ERR_OVERLOADED.
 *
 * OUTCOMES
 *
 *   Every accepted request completes exactly once, even if the server is closed. Its outcome is applied, not applied or
 *   unknown. The status code alone does not determine the outcome, so check raft_error_outcome before you retry. If you
 *   retry a command after an unknown outcome, it may be applied twice. A session (raft_session_new) retries commands
 *   safely.
 *
 * ORDERING
 *
 *   Commands that you propose to one group through one open server are never applied out of order. Command A precedes
 *   command B if A comes first in the same array, or if the call for A returns before the call for B starts. This
 *   guarantee holds across automatic retries and leader changes, and even for commands with an unknown outcome.
 *
 *   - A failed command does not hold back later commands. If B must not be applied without A, wait for A before you
 *     propose B, or check the dependency in your state machine.
 *   - The commands of a raft_session are ordered only relative to each other. Other commands can overtake them.
 *
 * CONVENTIONS
 *
 *   These rules apply to every function unless its documentation says otherwise.
 *
 *   - Thread safety: functions are thread-safe, and server, group, session and client handles can be shared between
 *     threads. Any other object that you own, such as a raft_result, must be used by one thread at a time.
 *   - Blocking: a function returns immediately and can be called from a callback, unless its documentation says
 *     "Blocking" or "Blocks". Those functions may wait for a callback, so do not call them from a callback
 *     (RAFT_ERR_IN_CALLBACK) or while holding a mutex that a callback acquires.
 *   - Errors: a function that can fail returns RAFT_OK (0) or a negative RAFT_ERR_... code. Its last argument, which
 *     may be NULL, receives an error object with the details. Any such function may return RAFT_ERR_ARGUMENT,
 *     RAFT_ERR_HANDLE, RAFT_ERR_CLOSED, RAFT_ERR_FORKED or RAFT_ERR_INTERNAL, and submit.h lists the errors common to
 *     all requests. The documentation of each function lists only its additional errors.
 *   - Ownership: the library copies its arguments and does not access their memory after the call returns. You own the
 *     objects that you receive, and must release each with the matching _free function. On failure, `out` is set to
 *     NULL or 0.
 *   - Struct versioning: later versions may append fields to a struct. A struct that you pass therefore starts with a
 *     `size` field, and an array comes with a `stride`; set both to the size of the struct (sizeof). Do not read a
 *     struct provided by the library beyond its `size`. Some of the library's structs have no `size` field; if you read
 *     one of those, the library must be at least as new as your header. Reserved fields must be 0.
 *   - Buffers and strings: a buffer pointer may be NULL if its length is 0. Strings are NUL-terminated UTF-8.
 *
 *   The library never calls exit, installs signal handlers or writes to the terminal, although the process may abort if
 *   it runs out of memory. After fork(2), an open server belongs to the parent: the child holds none of its resources
 *   and cannot open another server, so fork before you open one. You can change the working directory at any time, but
 *   you can switch users only before opening a server.
 *
 *   The following example replicates a counter across three servers. See docs/getting-started/c.md for how to build it.
 *
 * A COMPLETE PROGRAM (start three processes: `./counter 1`, `./counter 2` and `./counter 3`)
 *
 *   #include <inttypes.h>
 *   #include <stdio.h>
 *   #include <stdlib.h>
 *   #include <unistd.h>
 *   #include <raft/raft.h>
 *
 *   enum { TIMEOUT_MS = 5000 };
 *
 *   // Applies committed commands. Every server receives the same commands in the same order.
 *   static size_t apply(void *user, const raft_command *commands, size_t count, raft_apply_results *results) {
 *       uint64_t *counter = user;
 *       for (size_t i = 0; i < count; i++) {
 *           *counter += commands[i].length;
 *
 *           // Return the new value to the proposer. Text is portable across CPU architectures.
 *           char text[24];
 *           int length = snprintf(text, sizeof text, "%" PRIu64, *counter);
 *           raft_apply_results_set(results, i, text, length);
 *       }
 *       return count;
 *   }
 *
 *   // Serializes the state for a snapshot, including the terminating NUL that `restore` relies on.
 *   static int32_t save(void *user, raft_reply *state) {
 *       const uint64_t *counter = user;
 *       char text[24];
 *       int length = snprintf(text, sizeof text, "%" PRIu64, *counter);
 *       return raft_reply_set(state, text, length + 1);
 *   }
 *
 *   // Replaces the state with the contents of a snapshot. Returns 0 on success.
 *   static int32_t restore(void *user, raft_snapshot_reader *reader) {
 *       uint64_t *counter = user;
 *       const uint8_t *text;
 *       size_t length;
 *       if (raft_snapshot_reader_read_to_end(reader, &text, &length) != RAFT_OK) return 1;
 *       if (sscanf((const char *)text, "%" SCNu64, counter) != 1) return 1;
 *       return 0;
 *   }
 *
 *   static void exit_on_error(int32_t status, const raft_error *error) {
 *       if (status == RAFT_OK) return;
 *       fprintf(stderr, "%s\n", raft_error_message(error));
 *       exit(1);
 *   }
 *
 *   int main(int argc, char **argv) {
 *       const raft_member members[] = {
 *           {.id = 1, .address = "127.0.0.1:7101"},
 *           {.id = 2, .address = "127.0.0.1:7102"},
 *           {.id = 3, .address = "127.0.0.1:7103"},
 *       };
 *       uint64_t id = argc == 2 ? strtoull(argv[1], NULL, 10) : 0;
 *       if (id < 1 || id > 3) {
 *           fprintf(stderr, "usage: counter 1|2|3\n");
 *           return 2;
 *       }
 *
 *       // Configure and open this server. Each server needs a separate data directory.
 *       char directory[16];
 *       snprintf(directory, sizeof directory, "counter-%d", (int)id);
 *       raft_error *error;
 *       raft_config *config;
 *       int32_t status = raft_config_new("example", id, directory, members[id - 1].address, &config, &error);
 *       exit_on_error(status, error);
 *
 *       raft_server *server;
 *       status = raft_server_open(config, &server, &error);
 *       exit_on_error(status, error);
 *
 *       // Start the group. The first run bootstraps it, and later runs resume from the data directory.
 *       uint64_t counter = 0;
 *       raft_state_machine machine = {
 *           RAFT_STATE_MACHINE_INIT, .user = &counter, .apply = apply, .save = save, .restore = restore,
 *       };
 *       raft_group_options options = {
 *           RAFT_GROUP_OPTIONS_INIT, .group = 1, .mode = RAFT_START_BOOTSTRAP, .members = members, .member_count = 3,
 *       };
 *       raft_group *group;
 *       status = raft_server_start_group(server, &options, &machine, &group, &error);
 *       exit_on_error(status, error);
 *
 *       // Once a second, increment the counter with a one-byte command and print the new value.
 *       for (;;) {
 *           raft_result *result;
 *           status = raft_group_propose(group, "+", 1, TIMEOUT_MS, &result, &error);
 *           if (status == RAFT_OK) {
 *               printf("%.*s\n", (int)raft_result_length(result), (const char *)raft_result_data(result));
 *               raft_result_free(result);
 *           } else {
 *               fprintf(stderr, "%s\n", raft_error_message(error));
 *               raft_error_free(error);
 *           }
 *           sleep(1);
 *       }
 *   }
 */
#ifndef RAFT_RAFT_H
#define RAFT_RAFT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Struct initializers for C. Example: `raft_state_machine machine = {RAFT_STATE_MACHINE_INIT, .apply = f};` */
#define RAFT_STATE_MACHINE_INIT                                                                                        \
    .size = sizeof(raft_state_machine), .command_stride = sizeof(raft_command),                                        \
    .completion_stride = RAFT_COMPLETION_STRIDE
#define RAFT_GROUP_OPTIONS_INIT .size = sizeof(raft_group_options), .member_stride = sizeof(raft_member)

/* Defined in submit.h, admin.h and snapshot.h. Including submit.h also sets RAFT_COMPLETION_STRIDE. */
struct raft_completion;
struct raft_event;
struct raft_snapshot_files;
struct raft_time;
#define RAFT_COMPLETION_STRIDE 0

#ifdef __cplusplus
extern "C" {
#endif

/* ---- Version ----------------------------------------------------------------------------------------------------- */

/** The major version that this header describes. */
#define RAFT_VERSION_MAJOR 1

/** The minor version that this header describes. */
#define RAFT_VERSION_MINOR 0

/** The patch version that this header describes. */
#define RAFT_VERSION_PATCH 0

/**
 * Returns the runtime library version as major * 1000000 + minor * 1000 + patch. It may differ from the version of the
 * header that you compiled with. Async-signal-safe.
 */
uint32_t raft_library_version(void);

/* ---- Errors ------------------------------------------------------------------------------------------------------ */

enum {
    /** The call succeeded. */
    RAFT_OK = 0,
    /**
     * An argument is invalid, such as a missing required value, an empty or overlong name, or a number out of range.
     */
    RAFT_ERR_ARGUMENT = -1,
    /** The handle is NULL, has been released, or has the wrong type. */
    RAFT_ERR_HANDLE = -2,
    /**
     * A struct's `size` does not match any version of the header, or the struct sets fields that this version of the
     * library does not support.
     */
    RAFT_ERR_STRUCT_SIZE = -3,
    /**
     * A setting is unknown, has an invalid value, conflicts with another setting, or cannot be changed while the server
     * is running.
     */
    RAFT_ERR_SETTING = -4,
    /** A buffer could not be allocated. */
    RAFT_ERR_MEMORY = -5,
    /** This process was forked while a server was open. Only the parent can use the server. */
    RAFT_ERR_FORKED = -6,
    /** A blocking function was called from a callback, where it would deadlock. */
    RAFT_ERR_IN_CALLBACK = -7,
    /** The call is not supported with this `dispatch` setting or this state machine. */
    RAFT_ERR_MODE = -8,
    /** The server or the client is closed. */
    RAFT_ERR_CLOSED = -9,
    /** The operating system reported an error for a file, directory or thread. */
    RAFT_ERR_IO = -10,
    /** Another server has the data directory open. */
    RAFT_ERR_DIRECTORY_LOCKED = -11,
    /**
     * The data directory is corrupt, belongs to another server, or uses an unsupported format. The message includes the
     * file, the offset and how to fix the problem. The directory was not modified.
     */
    RAFT_ERR_STORAGE = -12,
    /** The server cannot listen on this address. */
    RAFT_ERR_ADDRESS = -13,
    /** The group is already started on this server. */
    RAFT_ERR_GROUP_EXISTS = -14,
    /**
     * The group cannot be started in this mode: there is nothing to restart, or the directory contains a group that was
     * bootstrapped with different arguments.
     */
    RAFT_ERR_GROUP_START = -15,
    /**
     * This server is not the leader and could not forward the request, because no leader is known or reachable,
     * `forwarding` is off, or the request must be made on the leader. The error or completion identifies the leader, if
     * known.
     */
    RAFT_ERR_NOT_LEADER = -16,
    /**
     * The server is applying backpressure: the backlog is too long for the command to finish within its timeout, a
     * limit such as `queue_bytes` or `uncommitted_bytes` has been reached, or more than 131,072 completions are waiting
     * for the application. Retry after some requests have completed.
     */
    RAFT_ERR_OVERLOADED = -17,
    /** A proposal exceeds `max_entry_bytes` on this server or on the leader, or a batch exceeds `queue_bytes`. */
    RAFT_ERR_TOO_LARGE = -18,
    /**
     * The log cannot grow on the leader or on this server. The disk is full, unless that server has reported a
     * different cause in a warning. Proposals are accepted again as soon as the log can grow. For
     * raft_directory_recover, this means that the directory's disk is full.
     */
    RAFT_ERR_DISK_FULL = -19,
    /** Another request of this kind is in progress, or there is currently nothing to do. You can retry later. */
    RAFT_ERR_BUSY = -20,
    /** The initial members have not all connected to each other yet, or the group has not added this server yet. */
    RAFT_ERR_BOOTSTRAPPING = -21,
    /**
     * The group or server has stopped, because of a failure or on request, and its status reports the reason. A
     * request's outcome can be either not applied or unknown.
     */
    RAFT_ERR_STOPPED = -22,
    /** A state machine callback reported a failure, or a snapshot could not be written. See the message for details. */
    RAFT_ERR_CALLBACK = -23,
    /**
     * While the request was pending, the server lost leadership, lost its connection to the leader, or had a disk
     * stall. The request may or may not be applied. Other errors can also have an unknown outcome, so always check the
     * outcome.
     */
    RAFT_ERR_CONTACT_LOST = -24,
    /** The request timed out. It is no longer being retried, but it may still take effect. */
    RAFT_ERR_TIMEOUT = -25,
    /** The server or client is closed, and all remaining work has been delivered. */
    RAFT_ERR_END = -26,
    /** The library detected an internal bug. The message includes its location. Please report it. */
    RAFT_ERR_INTERNAL = -27,
    /** A leadership transfer is in progress. The new leader will accept proposals shortly. */
    RAFT_ERR_TRANSFERRING = -28,
    /** The request is not valid in the current state. The message explains why and what to do instead. */
    RAFT_ERR_INVALID_STATE = -29,
    /**
     * The request was aborted, usually at its deadline, and was not applied. The message explains what it was waiting
     * for. An aborted membership change keeps any addresses, priorities, metadata and settings that it had already
     * committed.
     */
    RAFT_ERR_ABORTED = -30,
    /** The request was canceled. */
    RAFT_ERR_CANCELLED = -31,
    /** The session has expired. This attempt was not applied, but an earlier attempt may have been. */
    RAFT_ERR_SESSION_EXPIRED = -32,
    /**
     * A retry found that the command had been applied, but its result was discarded because the session's results
     * exceeded their size limit.
     */
    RAFT_ERR_REPLY_FORGOTTEN = -33,
    /**
     * The state machine rejected the command, and the message contains its reason. The command counts as applied if
     * `apply` rejected it, and as not applied if `validate` did.
     */
    RAFT_ERR_REJECTED = -36,
    /** This server has been removed from the group and cannot serve the request. Use another server. */
    RAFT_ERR_REMOVED = -37,
    /**
     * The command was applied, but its result exceeds this server's limit, which is the larger of `max_entry_bytes` and
     * 1 MiB. Do not propose the command again to get the result.
     */
    RAFT_ERR_RESULT_TOO_LARGE = -38,
    /**
     * This server's disk has made no progress for `disk_stall_timeout_ms`, so the server rejects requests until the
     * disk responds. Use another server or retry later.
     */
    RAFT_ERR_DISK_STALLED = -39,
    /**
     * A transaction's condition failed, and nothing was changed. The rejection code is the position of that operation.
     */
    RAFT_ERR_CONDITION = -40,
    /**
     * The lock is held by another lease, and its key cannot change until that lease ends. Also returned after a
     * recovery, when the group does not grant leases until `max_ttl_ms` has passed.
     */
    RAFT_ERR_LOCK_HELD = -41,
    /** The lease has ended or was never granted to this client. Request a new lease. */
    RAFT_ERR_LEASE_ENDED = -42,
    /**
     * The revision is too old: the changes after it have been compacted, or the group has since been recovered or
     * bootstrapped again. For a watch, list the keys and watch from that response's revision. For a read, use a
     * linearizable read instead.
     */
    RAFT_ERR_COMPACTED = -43,
    /** Keys and leases have reached the `state_bytes` quota. Delete keys or raise the quota. */
    RAFT_ERR_QUOTA = -44,
    /**
     * No member could serve the client's request in time, and it was not applied. The message includes the last error.
     */
    RAFT_ERR_UNAVAILABLE = -45,
    /**
     * Authentication failed because the client's credentials, cluster name or member addresses are wrong. This error is
     * also returned when a client with read-only credentials tries to write.
     */
    RAFT_ERR_AUTH = -46,
    /** The group has been deleted, and its ID cannot be reused. */
    RAFT_ERR_DELETED = -47,
    /** The group's version is lower than the proposal's `min_version`. The proposal may succeed after an upgrade. */
    RAFT_ERR_VERSION_TOO_LOW = -48,
};

enum {
    /** The error is not associated with a request. */
    RAFT_OUTCOME_NONE = 0,
    /** The request was applied. This includes commands that `apply` rejected, so check the status code as well. */
    RAFT_OUTCOME_APPLIED = 1,
    /** The request was not applied and never will be. It is safe to retry. */
    RAFT_OUTCOME_NOT_APPLIED = 2,
    /**
     * The request may have been applied, may be applied later, or may never be applied. If you retry it, it may be
     * applied twice. Only the automatic retries of a session are deduplicated.
     */
    RAFT_OUTCOME_UNKNOWN = 3,
};

/**
 * The details of a failed call.
 *
 * Every function that can fail takes a `raft_error **error` as its last argument, except for the functions meant for
 * use inside callbacks. The argument may be NULL. On success, the function stores NULL. On failure, it stores a new
 * error, which you must release with raft_error_free.
 *
 * The status code alone does not tell you whether a request was applied, so check raft_error_outcome before you retry.
 * See docs/reference/errors.md.
 */
typedef struct raft_error raft_error;

/** Returns the status code of the failed call (RAFT_ERR_...), or RAFT_OK for NULL. */
int32_t raft_error_code(const raft_error *error);

/**
 * Returns a human-readable UTF-8 message, never NULL. It is valid until the error is released. The wording may change
 * in any release.
 */
const char *raft_error_message(const raft_error *error);

/** Returns whether the request was applied, as a RAFT_OUTCOME_... value. */
uint32_t raft_error_outcome(const raft_error *error);

/** For RAFT_ERR_NOT_LEADER, returns the leader's ID if it is known. Otherwise returns 0. */
uint64_t raft_error_leader(const raft_error *error);

/**
 * For RAFT_ERR_REJECTED, returns the state machine's rejection code. For RAFT_ERR_CONDITION, returns the position of
 * the failed operation. Otherwise returns 0.
 */
int32_t raft_error_rejection_code(const raft_error *error);

/** Releases an error. Does nothing for NULL. */
void raft_error_free(raft_error *error);

/**
 * Returns true if the error is transient, meaning that the same request may succeed later, on this server or on the
 * leader, without intervention. Never true for a status that can have an unknown outcome.
 *
 * - `status`: a function's return value or a completion's `status`.
 */
bool raft_status_retriable(int32_t status);

/* ---- Opening a server -------------------------------------------------------------------------------------------- */

/** The configuration used to open a server. Not thread-safe. */
typedef struct raft_config raft_config;

/**
 * Creates a server configuration.
 *
 * - `cluster`: the cluster name, shared by all of its servers: 1 to 64 bytes without control characters. Servers from
 *   other clusters are rejected.
 * - `id`: the server's ID within the cluster. Never reuse an ID for a different data directory. Pass 0 ("auto") to
 *   generate an ID for the directory; this requires the `name` setting, and raft_server_status reports the ID.
 * - `data_dir`: the directory for the log and snapshots. It is created if necessary, but its parent must exist. The
 *   server keeps the directory open, so it can be renamed while the server is running.
 * - `listen`: the "host:port" address on which to accept connections from other servers. Port 0 selects a free port,
 *   which raft_server_status reports.
 * - `out`: receives the configuration. Release it with raft_config_free.
 */
int32_t raft_config_new(const char *cluster, uint64_t id, const char *data_dir, const char *listen, raft_config **out,
                        raft_error **error);

/**
 * Changes a setting. See admin.h for the main ones. To get started, you need at most the following:
 *
 * - `secret_file`: a file with the secret shared by all servers, created by `raftctl secret`. Required if the servers
 *   run on different machines.
 * - `snapshot_log_bytes`: how much log accumulates before a snapshot is taken. Each write counts as at least 4 KiB.
 *   The default is 128 MiB.
 * - `log_target_bytes`: the target size of the log. Reserve twice this much disk space, plus room for four snapshots.
 *   The default is 1 GiB.
 *
 * The value is validated immediately. Conflicts between settings are detected by raft_server_open.
 *
 * Errors: RAFT_ERR_SETTING.
 */
int32_t raft_config_set(raft_config *config, const char *key, const char *value, raft_error **error);

enum {
    /** A group or the server has stopped, or replicas have diverged. Requires immediate attention. */
    RAFT_LOG_ERROR = 1,
    /** Something is wrong, but the groups keep running. */
    RAFT_LOG_WARNING = 2,
    /** Normal operation, such as elections, membership changes and snapshots. */
    RAFT_LOG_INFO = 3,
};

/**
 * Sets a callback that receives the server's log messages.
 *
 * - `level`: the minimum severity to report (RAFT_LOG_...). Equivalent to the `log_level` setting.
 * - `log`: receives the level, the group ID (0 for the whole server) and a message that is valid until the callback
 *   returns. It must be thread-safe, because library threads may call it concurrently. It must return quickly, because
 *   it delays heartbeats, and it must not call the library. Pass NULL to disable logging.
 * - `user`: passed to `log`. It must remain valid until the server is released.
 */
int32_t raft_config_set_log(raft_config *config, uint32_t level,
                            void (*log)(void *user, uint32_t level, uint64_t group, const char *message), void *user,
                            raft_error **error);

/** Releases a configuration. Does nothing for NULL. Servers that were opened with it are not affected. */
void raft_config_free(raft_config *config);

/**
 * An open server, consisting of a data directory, a listen address and the groups that run on it. Thread-safe.
 *
 * The handle is an opaque ID rather than an address, so the library always detects an invalid or released handle.
 */
typedef struct raft_server raft_server;

/**
 * Opens a server: locks and recovers its data directory, starts listening, and starts the library's threads. The
 * server does not participate in a group until you call raft_server_start_group.
 *
 * - `out`: receives the server. Release it with raft_server_free.
 *
 * If a server that has the `name` setting finds corruption that it cannot repair, it moves the files to the "damaged"
 * subdirectory and starts empty. This requires a secret or certificates, at least three `initial_members`, a
 * `replace_after_ms` other than "off", and no existing "damaged" subdirectory. Otherwise the call fails with
 * RAFT_ERR_STORAGE. See docs/operating/troubleshooting.md.
 *
 * Blocks while reading the log, typically for tens of milliseconds. Must not be called from a callback.
 *
 * Errors: RAFT_ERR_SETTING, RAFT_ERR_IO, RAFT_ERR_DIRECTORY_LOCKED, RAFT_ERR_STORAGE, RAFT_ERR_ADDRESS.
 */
int32_t raft_server_open(const raft_config *config, raft_server **out, raft_error **error);

/**
 * Closes a server if it is open, and releases it along with its groups. Does nothing for NULL. Calls in progress on
 * other threads fail safely with RAFT_ERR_CLOSED. Acknowledged commands are durable whether the server is closed or
 * killed.
 *
 * Blocks until any running callback returns and the disk is idle. If called from a callback, it fails and leaves the
 * server open.
 */
int32_t raft_server_free(raft_server *server, raft_error **error);

/* ---- State machine ----------------------------------------------------------------------------------------------- */

/** A committed command for the state machine to apply. */
typedef struct raft_command {
    /**
     * The command's revision, which is unique and increasing within the group and the same on every server. You can
     * use it to version your data or as a fencing token. Revisions have gaps, and skip ahead to the wall-clock
     * time in microseconds after an election.
     */
    uint64_t revision;
    /** The term of the leader that appended the command. */
    uint64_t term;
    /**
     * The group's monotonic clock, in nanoseconds since the group was bootstrapped. It is the same on every server and
     * never decreases. It advances even while the group is idle or has no leader (counting at most 200 days without a
     * leader), but not while all servers are stopped. Use it for durations, such as leases. A state machine must not
     * read any clock other than `log_time` and `wall_time`.
     */
    uint64_t log_time;
    /** The proposed data. Valid until `apply` returns. */
    const uint8_t *data;
    /** The length of `data` in bytes. */
    size_t length;
    /** For RAFT_COMMAND_PROPOSED_HERE, the `tag` of the proposal; otherwise 0. */
    uint64_t tag;
    /**
     * A bit mask of RAFT_COMMAND_... flags. Test individual bits, because later versions may add flags. The state and
     * results must not depend on RAFT_COMMAND_PROPOSED_HERE or `tag`, which differ between servers.
     */
    uint32_t flags;
    /** The group's version at this command. Apply the command exactly as that version of your state machine did. */
    uint32_t version;
    /**
     * The wall-clock time at which the command was appended, in nanoseconds since 1970-01-01 00:00 UTC. It is the same
     * on every server, and only RAFT_CHANGE_RESET_WALL_TIME can decrease it.
     *
     * It follows the median of the voters' clocks, so a minority of incorrect clocks cannot push it forward. If it
     * lags behind those clocks, for example after all servers were stopped, it jumps forward by up to 40 days, and
     * closes a larger gap at 40 days per hour. If it is ahead, it runs at half speed until the clocks catch up.
     */
    uint64_t wall_time;
    /**
     * The name of the client that proposed the command, or NULL if a member proposed it. It is the same on every
     * server, and valid until `apply` returns.
     */
    const char *client;
} raft_command;

/** A query for the state machine. Valid until `query` returns. */
typedef struct raft_query {
    /** The size of this struct in the library. */
    size_t size;
    /** The request data. NULL if empty. */
    const uint8_t *data;
    /** The length of `data` in bytes. */
    size_t length;
    /**
     * The group's revision at the time of the query. It can be higher than the revision of the last command passed to
     * `apply`, because session entries also consume revisions. Validate a revision from a client against this value.
     */
    uint64_t revision;
    /**
     * The log time of the last applied entry (see raft_command.log_time). In an idle group it advances only once an
     * hour, so use the `deadline` callback to implement expiration.
     */
    uint64_t log_time;
    /**
     * The raft_command.wall_time of the last applied command, or 0 before the first. Only commands and ticks advance
     * it, so anything that has expired for one read has expired for all later reads on every server.
     */
    uint64_t wall_time;
    /** The name of the client that sent the query, or NULL if it came from the application on this member. */
    const char *client;
    /**
     * If the query has been waiting on this server, the revision of a command that this state machine has applied,
     * such that no command up to and including it has woken the query since it last ran; otherwise 0.
     */
    uint64_t waited_through;
    /**
     * 1 if the query can be deferred with raft_reply_wait; otherwise 0. When a waiting query times out, it is
     * evaluated once more with this field set to 0.
     */
    uint32_t may_wait;
    /** Reserved; always 0. */
    uint32_t reserved0;
} raft_query;

/** Collects results from `apply` and `evaluate`, and rejections from `validate`. Valid until the callback returns. */
typedef struct raft_apply_results raft_apply_results;

/** Receives the response from `query` or the serialized state from `save`. Valid until the callback returns. */
typedef struct raft_reply raft_reply;

/** Reads a complete, verified snapshot from the local disk. Valid until `restore` returns. */
typedef struct raft_snapshot_reader raft_snapshot_reader;

/**
 * The callbacks that implement your state machine. Initialize the struct with RAFT_STATE_MACHINE_INIT, then set
 * `apply` and any other callbacks that you need.
 *
 * A group's callbacks run one at a time, in log order, on a library thread that may change between calls. The
 * exceptions are:
 *
 * - `snapshot_write`, `snapshot_files` and `snapshot_release` run on a "raft-snapshot" thread, concurrently with the
 *   other callbacks and with the snapshots of other groups. Synchronize any data that they share with those, such as a
 *   reference count. That thread may also change between calls.
 * - The first call to `deadline` runs on the thread that calls raft_server_start_group.
 * - `completed`, `event` and `destroy` can also run on the thread that calls raft_server_close. If closing interrupts
 *   a snapshot, `destroy` runs on "raft-snapshot".
 *
 * If `dispatch` is set to "host", all callbacks run one at a time inside raft_server_dispatch and raft_server_close.
 *
 * A callback can call any non-blocking function, so it can submit requests. It must not exit through longjmp or an
 * exception. A slow callback delays commands but not heartbeats or disk I/O, which run on separate threads. A leader
 * whose callbacks hang, or are much slower than another member's, hands over its leadership.
 *
 * Commands, results and snapshots are sent to other machines, so use a portable encoding rather than the in-memory
 * representation of integers or structs.
 */
typedef struct raft_state_machine {
    /** sizeof(raft_state_machine). */
    size_t size;
    /** sizeof(raft_command), which the library uses to lay out the array for `apply`. */
    size_t command_stride;
    /** sizeof(raft_completion), used to lay out the array for `completed`. May be 0 if that callback is NULL. */
    size_t completion_stride;
    /** Passed to every callback. The library never dereferences it. */
    void *user;
    /**
     * Optional. Called exactly once, after all other callbacks, when the group is stopped or deleted, the server is
     * closed, or raft_server_start_group fails. It is not called if that function fails because `state_machine` is
     * NULL or has an invalid `size`.
     */
    void (*destroy)(void *user);
    /**
     * Required. Applies a batch of committed commands in log order. It must be deterministic: its effect may depend
     * only on the state and the commands, not on clocks, random numbers or anything else.
     *
     * Every server applies every command, and after a restart it replays old commands on an empty or restored state.
     * `apply` must therefore have no side effects outside the state. The only exception is described under
     * RAFT_COMMAND_PROPOSED_HERE in submit.h.
     *
     * Return the number of commands applied. A value less than `count` means that the next command failed. The group
     * then stops on this server before that command, and does not retry it until you start the group again, either
     * after raft_group_stop or after reopening the server.
     *
     * Use raft_apply_results_reject for a malformed or unknown command, because failing on it would stop every server.
     */
    size_t (*apply)(void *user, const raft_command *commands, size_t count, raft_apply_results *results);
    /**
     * Answers a query, between two batches of commands. It must not modify the state. Set the response with
     * raft_reply_set, or defer it with raft_reply_wait. Return 0 on success, or the result of raft_fail to fail only
     * this query. If this callback is NULL, queries fail with RAFT_ERR_ARGUMENT.
     */
    int32_t (*query)(void *user, const raft_query *query, raft_reply *reply);
    /**
     * Takes a snapshot of a state that fits in memory, by passing the entire serialized state to raft_reply_set. No
     * commands are applied while it runs. Return 0 on success, or nonzero if a snapshot cannot be taken now. If you
     * set `save`, you must also set `restore` and leave the `snapshot_...` callbacks NULL.
     *
     * To disable snapshots, leave `save`, `restore` and the `snapshot_...` callbacks NULL. The log then grows without
     * limit.
     */
    int32_t (*save)(void *user, raft_reply *state);
    /** Starts a snapshot of a large state, as an alternative to `save`. See snapshot.h. */
    int32_t (*snapshot_begin)(void *user, void **snapshot);
    /** Writes the next chunk of a snapshot, on a separate thread. See snapshot.h. */
    int32_t (*snapshot_write)(void *user, void *snapshot, uint8_t *buffer, size_t capacity, size_t *written,
                              bool *done);
    /** Releases a snapshot, whether or not it completed. Called exactly once for each successful `snapshot_begin`. */
    void (*snapshot_release)(void *user, void *snapshot);
    /**
     * Replaces the entire state with a snapshot, at startup or when this server has fallen far behind or is
     * resynchronizing. Return 0 on success. A nonzero value reports a failure and stops the group on this server.
     */
    int32_t (*restore)(void *user, raft_snapshot_reader *reader);
    /**
     * Receives batches of completions for asynchronous requests. Completions for proposals arrive in log order. The
     * array and its results are valid until the callback returns. May be NULL if you make only blocking calls.
     */
    void (*completed)(void *user, const struct raft_completion *completions, size_t count);
    /** Optional. Receives events, such as role and membership changes. See admin.h. */
    void (*event)(void *user, const struct raft_event *event);
    /**
     * Optional. Computes a digest of the state for consistency checks. See admin.h.
     * Digests are recorded in the log, so change how they are computed only together with the version.
     */
    int32_t (*digest)(void *user, uint8_t *digest);
    /** Optional. Adds files to a snapshot. See snapshot.h. */
    int32_t (*snapshot_files)(void *user, void *snapshot, struct raft_snapshot_files *files);
    /** Optional. Validates client commands before they are appended to the log. See client.h. */
    void (*validate)(void *user, const raft_command *commands, size_t count, raft_apply_results *results);
    /** Optional. Reports when the state machine's next timer is due. See submit.h. */
    void (*deadline)(void *user, struct raft_time *next);
    /**
     * Optional. Migrates the state when the group's version increases by one, to `to`. Every server calls it between
     * the same two commands, and the rules for `apply` hold here as well. Like a command, the upgrade is assigned its
     * own revision, which is passed in `revision`. Return 0 on success; a failure stops the group on this server. A
     * new group starts at its members' version without calling `upgrade`.
     */
    int32_t (*upgrade)(void *user, uint32_t to, uint64_t revision);
    /**
     * The version of this state machine. Increase it when you add a command, change a command's meaning or change the
     * snapshot format. The group upgrades once all members support the new version (see docs/operating/upgrades.md). A
     * state machine older than its group's version cannot start.
     */
    uint32_t version;
    /** The oldest version whose commands and snapshots this state machine still supports. */
    uint32_t oldest_version;
    /**
     * Optional. Receives the group's version, which applies to all following callbacks. Store it if a snapshot, query,
     * validation or digest depends on it, but do not modify the replicated state. Called before the first callback
     * that reads or changes the state, and again whenever the version changes, which is just before an `upgrade` or
     * `restore`. Never called if `version` is 0.
     */
    void (*set_group_version)(void *user, uint32_t version);
    /** Optional. Runs commands on the leader, so that `apply` receives only their effects. See evaluate.h. */
    int32_t (*evaluate)(void *user, const raft_command *commands, size_t count, raft_apply_results *results);
} raft_state_machine;

/**
 * Sets the result that is returned to a command's proposer. The data is copied. If you do not set a result, it is
 * empty. The result must be the same on every server.
 *
 * - `position`: the command's position in the array passed to `apply`.
 * - `data`, `length`: the result, limited to the larger of `max_entry_bytes` and 1 MiB. If it exceeds the limit, the
 *   command is still applied, but the proposer receives RAFT_ERR_RESULT_TOO_LARGE instead of the result.
 *
 * Call only from `apply` or `evaluate`, on the callback's thread.
 *
 * Errors: RAFT_ERR_ARGUMENT (`position` is out of range).
 */
int32_t raft_apply_results_set(raft_apply_results *results, size_t position, const void *data, size_t length);

/**
 * Rejects a command, so that its proposer receives RAFT_ERR_REJECTED with this code and reason. Use it for a command
 * that is not valid in the current state, such as a withdrawal from an empty account, and leave the state unchanged.
 *
 * A rejected command still counts as applied, so include it in the count that `apply` returns. Like any other result,
 * the code and reason must be the same on every server, and sessions retain them for retries.
 *
 * - `position`: the command's position in the array passed to the callback.
 * - `code`: an application-defined code, which the proposer receives as `rejection_code`.
 * - `reason`: a UTF-8 message. Any value is accepted: NULL is treated as empty, invalid UTF-8 is replaced, and the
 *   message is truncated to 1 MiB.
 *
 * In `validate`, a rejection keeps the command out of the log, and the reason is limited to 4 KiB.
 *
 * Call only from `apply`, `evaluate` or `validate`, on the callback's thread.
 *
 * Errors: RAFT_ERR_ARGUMENT (`position` is out of range).
 */
int32_t raft_apply_results_reject(raft_apply_results *results, size_t position, int32_t code, const char *reason);

/**
 * Sets a query's response or a snapshot's contents. The data is copied, and replaces that of any earlier call. Its
 * size is limited only by available memory.
 *
 * Call only from `query` or `save`, on the callback's thread.
 *
 * Errors: RAFT_ERR_MEMORY.
 */
int32_t raft_reply_set(raft_reply *reply, const void *data, size_t length);

/**
 * Reads the rest of a snapshot into a single buffer. Use it for a state that fits in memory and was written by `save`.
 * A second call returns the same buffer.
 *
 * - `data`: receives the buffer, which is never NULL on success. The library owns it, and it is valid until `restore`
 *   returns.
 * - `length`: receives the length in bytes.
 *
 * Call only from `restore`, on the callback's thread. Blocks while reading from disk.
 *
 * Errors: RAFT_ERR_IO.
 */
int32_t raft_snapshot_reader_read_to_end(raft_snapshot_reader *reader, const uint8_t **data, size_t *length);

/** Returns the group's version when the snapshot was taken. Call only from `restore`. */
uint32_t raft_snapshot_reader_version(const raft_snapshot_reader *reader);

/**
 * Records the reason for a callback's failure, and returns 1. The reason appears in the group's status, in events and
 * in errors. Any string is accepted, as in raft_apply_results_reject, and NULL means no reason.
 *
 * In most callbacks, write `return raft_fail("out of memory");`. In `apply`, which returns a command count, write
 * `raft_fail("out of memory"); return i;`.
 *
 * Call only from a callback, on the callback's thread.
 */
int32_t raft_fail(const char *reason);

/* ---- Starting a group -------------------------------------------------------------------------------------------- */

/**
 * A group on one server: a Raft log and the state machine that it drives. Thread-safe.
 *
 * The handle is valid until raft_group_free or raft_server_free. Like a server handle, it is an opaque ID.
 */
typedef struct raft_group raft_group;

/** One member of a group. Zero-initialize it before setting fields. */
typedef struct raft_member {
    /** The server's ID; must not be 0. */
    uint64_t id;
    /** The address that the other members connect to: "host:port". */
    const char *address;
    /** Opaque application data that every member can read, such as an address for clients. NULL if empty. */
    const uint8_t *metadata;
    /** The length of `metadata` in bytes; at most 1,024. */
    size_t metadata_length;
    /** The member's role, RAFT_MEMBER_...; use 0 or RAFT_MEMBER_VOTER when bootstrapping. */
    uint32_t role;
    /**
     * Leadership priority from 1 to 255, where higher values are preferred. Use -1 for a last resort, or 0 for the
     * default of 1.
     */
    int32_t priority;
    /**
     * Set by raft_group_members: the role after the pending membership change, RAFT_MEMBER_...; 0 if the member is
     * being removed. Equal to `role` when no change is in progress.
     */
    uint32_t target_role;
    /**
     * Set by raft_group_members: 1 if the member's vote currently counts; otherwise 0. During the joint phase of a
     * change, this includes the outgoing voters.
     */
    uint32_t is_voting;
    /**
     * Set by raft_group_members on the leader: the index of the last entry known to be on this follower's disk;
     * otherwise 0.
     */
    uint64_t durable_index;
    /**
     * Set by raft_group_members on the leader: the age of the oldest entry that the member is missing, in
     * milliseconds, or 0 if it is up to date. The resolution is 100 ms, and the value is capped at one minute.
     */
    uint64_t lag_ms;
    /** Set only by a coordination client: 1 if the leader is in contact with the member; otherwise 0. */
    uint32_t is_alive;
    /**
     * Set by raft_group_members: 1 if the member is a witness, which has no state machine and does not serve requests;
     * otherwise 0.
     */
    uint32_t is_witness;
} raft_member;

/** A setting as a key-value pair, in the format used by raft_config_set. This struct will never be extended. */
typedef struct raft_setting {
    /** The name, such as "lease_ms". */
    const char *key;
    /** The value, such as "200". */
    const char *value;
} raft_setting;

enum {
    /**
     * Bootstrap a new group. Every initial member is a voter, and must start the group with the same members and
     * settings. If the directory already contains a group bootstrapped with the same arguments, that group is resumed,
     * so you can pass the same arguments on every start. The first group of a cluster waits for `raftctl init`, unless
     * all its members have loopback addresses.
     *
     * If the data directory has been lost, the start still succeeds, but the other members reject the server
     * (RAFT_EVENT_REFUSED) and it stays in RAFT_ROLE_BOOTSTRAPPING. Add a server with a new ID instead, or use named
     * servers.
     */
    RAFT_START_BOOTSTRAP = 1,
    /**
     * Resume a group that is stored in the data directory, or join one that has invited this server (see
     * raft_server_next_placement).
     *
     * Named servers, which have the `name` and `initial_members` settings, also use this mode when the group is not in
     * their directory. If none of the initial members has the group, they bootstrap it together. Otherwise the server
     * replaces the member with the same name or waits to be added (see docs/operating/membership.md).
     * RAFT_START_BOOTSTRAP without members behaves the same way, but also accepts group settings.
     */
    RAFT_START_RESTART = 2,
    /**
     * Join a group that is running on other servers. The server stays in RAFT_ROLE_BOOTSTRAPPING until it is added with
     * raft_group_change_members. If the directory already contains the group, that group is resumed.
     */
    RAFT_START_JOIN = 3,
    /**
     * Like RAFT_START_BOOTSTRAP, but the state machine's current state becomes the group's first snapshot, which the
     * other members receive. Requires the snapshot callbacks, and RAFT_EXISTING_DATA as `applied_revision`.
     *
     * Exactly one initial member adopts. The others use RAFT_START_BOOTSTRAP with the same members and settings, and
     * must be empty. If the directory already contains the group, that group is resumed. See
     * docs/developing/existing-data.md.
     */
    RAFT_START_ADOPT = 4,
    /**
     * Like RAFT_START_BOOTSTRAP, but the group `backup_group` in the file `backup_path` becomes the new group's first
     * snapshot. The call reads and verifies the whole file first. If the directory already contains the restored group,
     * that group is resumed, and the file is not needed.
     *
     * Exactly one initial member restores. The others use RAFT_START_BOOTSTRAP with the same members and settings. All
     * state machines must be empty. See docs/operating/backups.md.
     */
    RAFT_START_RESTORE = 5,
};

enum {
    /**
     * The `applied_revision` of a state that is not empty but has no revision, because it predates the group.
     * RAFT_START_ADOPT requires it. Every other way of entering a group then fails instead of overwriting the data.
     */
    RAFT_EXISTING_DATA = 1,
};

/** Options for starting a group. Initialize the struct with RAFT_GROUP_OPTIONS_INIT. */
typedef struct raft_group_options {
    /** sizeof(raft_group_options). */
    size_t size;
    /** The group's ID, which must be nonzero and the same on every server. */
    uint64_t group;
    /** How to start the group: RAFT_START_... */
    uint32_t mode;
    /** Reserved; always 0. */
    uint32_t reserved0;
    /**
     * For a new group, all initial members, including this server. NULL for RAFT_START_RESTART and RAFT_START_JOIN.
     * A named server lists some of its `initial_members`, each with the ID 0 and its name as `address`, or passes NULL
     * for all of them.
     */
    const raft_member *members;
    /** The number of members. */
    size_t member_count;
    /** sizeof(raft_member). */
    size_t member_stride;
    /**
     * If the state machine persists its own state, the revision of the last command in that state; otherwise 0. The
     * group fails to start if the log ends before that command. See also RAFT_EXISTING_DATA.
     */
    uint64_t applied_revision;
    /** For a new group, the group settings to override (see raft_group_setting); otherwise NULL. */
    const raft_setting *settings;
    /** The number of settings. */
    size_t setting_count;
    /**
     * For RAFT_START_JOIN, the "host:port" addresses of one or more members; otherwise NULL. The list may include
     * members that are down, as well as this server, so all servers can share the same list.
     */
    const char *const *contacts;
    /** The number of addresses. */
    size_t contact_count;
    /** For RAFT_START_RESTORE, the path of the backup file; otherwise NULL. */
    const char *backup_path;
    /** For RAFT_START_RESTORE, the ID that the group has in the backup; otherwise 0. */
    uint64_t backup_group;
} raft_group_options;

/**
 * Starts a group on a server.
 *
 * - `start`: the group ID and start mode.
 * - `state_machine`: copied by the library. Its `user` pointer must remain valid until `destroy` is called. If this
 *   function fails, it calls `destroy` before returning, so pass a separate `user` to each call.
 * - `out`: receives the group. The server owns it, but you can release it early with raft_group_free.
 *
 * The function does not wait for the group to bootstrap or elect a leader. Use the `event` callback or
 * raft_group_status to find out when it has. Callbacks may run before the function returns.
 *
 * Blocks for a few milliseconds. Must not be called from a callback.
 *
 * Errors: RAFT_ERR_STRUCT_SIZE, RAFT_ERR_SETTING, RAFT_ERR_GROUP_EXISTS, RAFT_ERR_GROUP_START, RAFT_ERR_DELETED,
 * RAFT_ERR_STOPPED, RAFT_ERR_OVERLOADED (other groups have too many pending requests; retry with a new state machine).
 */
int32_t raft_server_start_group(raft_server *server, const raft_group_options *start,
                                const raft_state_machine *state_machine, raft_group **out, raft_error **error);

/* ---- Proposing and reading --------------------------------------------------------------------------------------- */

/** The result of a blocking call. Release it with raft_result_free. */
typedef struct raft_result raft_result;

/**
 * Blocking. Proposes a command and returns once this server has applied it.
 *
 * You can propose on any server. Unless `forwarding` is "off", a follower forwards the proposal to the leader, and the
 * call waits for a leader if there is none.
 *
 * - `data`, `length`: the command.
 * - `out`: receives the result set by `apply`. Release it with raft_result_free. May be NULL.
 *
 * Errors: RAFT_ERR_TOO_LARGE, RAFT_ERR_REJECTED, RAFT_ERR_RESULT_TOO_LARGE (the command was applied).
 */
int32_t raft_group_propose(raft_group *group, const void *data, size_t length, int64_t timeout_ms, raft_result **out,
                           raft_error **error);

enum {
    /**
     * The read sees every write that completed, on any server, before the read started. The leader needs one round trip
     * to a majority, which all pending reads share. A follower needs an additional round trip to the leader.
     */
    RAFT_READ_LINEARIZABLE = 1,
    /**
     * The read sees every command up to a given revision, waiting as long as necessary for this server to reach it.
     * Pass the revision of your last write for read-your-writes consistency, or that of your last read for monotonic
     * reads. Fails with RAFT_ERR_COMPACTED if the group has been recovered or bootstrapped again since it issued that
     * revision.
     */
    RAFT_READ_AT_LEAST = 2,
    /**
     * The read sees this server's current state, which may be arbitrarily stale. It waits until the group has been
     * bootstrapped.
     */
    RAFT_READ_STALE = 3,
    /**
     * Like RAFT_READ_LINEARIZABLE, but the leader skips its round trip while it holds a lease. Only reads made on the
     * leader benefit, because a follower forwards a lease read as a linearizable read. Without the group setting
     * `lease_ms`, the two modes are identical. Correctness depends on clocks: the monotonic clock rates of all members
     * must be within 10% of each other, and no machine may be suspended or live-migrated.
     */
    RAFT_READ_LEASE = 4,
    /**
     * A flag for queries, to be combined with one of the modes above. It allows `query` to defer its response until the
     * state changes (see raft_reply_wait). When `timeout_ms` expires, the query is evaluated one last time, which may
     * take up to one more second. The consistency mode applies to the first evaluation.
     */
    RAFT_READ_WAIT = 256,
};

/**
 * Blocking. Reads from the state machine through its `query` callback.
 *
 * - `consistency`: the consistency mode (RAFT_READ_...).
 * - `revision`: for RAFT_READ_AT_LEAST, the minimum revision; otherwise 0.
 * - `request`, `length`: passed to `query`; at most `queue_bytes` - 64 bytes.
 * - `out`: receives the response and the group's revision at the time of the query. Release it with raft_result_free.
 *
 * Errors: RAFT_ERR_CALLBACK (`query` failed), RAFT_ERR_TOO_LARGE (the request is too large), RAFT_ERR_ABORTED (`query`
 * called raft_reply_wait when the query could not wait any longer).
 */
int32_t raft_group_query(raft_group *group, uint32_t consistency, uint64_t revision, const void *request, size_t length,
                         int64_t timeout_ms, raft_result **out, raft_error **error);

/**
 * Blocking. Waits until this server's state is as up to date as `consistency` requires. Use it if you read your state
 * directly instead of through `query`.
 *
 * - `consistency`, `revision`: see raft_group_query.
 * - `out`: receives the group's revision on this server (see raft_query.revision). May be NULL.
 */
int32_t raft_group_read_barrier(raft_group *group, uint32_t consistency, uint64_t revision, int64_t timeout_ms,
                                uint64_t *out, raft_error **error);

/** Returns the result's data, or NULL if it is empty. The data is valid until the result is released. */
const uint8_t *raft_result_data(const raft_result *result);

/** Returns the length of the result in bytes. */
size_t raft_result_length(const raft_result *result);

/**
 * Returns the command's revision (raft_command.revision) or, for a query, the group's revision (raft_query.revision).
 */
uint64_t raft_result_revision(const raft_result *result);

/** Releases a result. Does nothing for NULL. */
void raft_result_free(raft_result *result);

/* ---- Sessions ---------------------------------------------------------------------------------------------------- */

/**
 * A session, which applies each command exactly once, even if servers fail. Thread-safe.
 *
 * The session numbers its commands, retries them while their outcome is unknown, and keeps itself alive. The group
 * opens the session with the first command. Reuse one session for many commands.
 *
 * A command has an unknown outcome only in these cases:
 *
 * - The command times out.
 * - The server is closed, or the group stops on this server (on request or after a failure) or is deleted.
 * - The group expires the session: after `session_expiry_ms` without contact, to stay within `max_sessions`, or during
 *   a recovery. Later commands automatically use a new session.
 * - An attempt has an unknown outcome and its retry is rejected: this server has been removed from the group, the
 *   command exceeds the new leader's `max_entry_bytes`, or `forwarding` is "off" and this server is no longer the
 *   leader. Only a raft_client can retry on another server.
 *
 * The handle is valid until raft_session_free or raft_server_free. Like a server handle, it is an opaque ID.
 */
typedef struct raft_session raft_session;

/**
 * Creates a session.
 *
 * - `out`: receives the session. Release it with raft_session_free.
 */
int32_t raft_session_new(raft_group *group, raft_session **out, raft_error **error);

/**
 * Blocking. Proposes a command and retries until it is applied. The group applies it only once.
 *
 * - `data`, `length`, `out`: see raft_group_propose.
 *
 * Errors: RAFT_ERR_TOO_LARGE, RAFT_ERR_REJECTED, RAFT_ERR_SESSION_EXPIRED (the outcome is unknown),
 * RAFT_ERR_REPLY_FORGOTTEN (the command was applied, but its result was discarded before a retry because the session's
 * outstanding results exceeded `session_reply_bytes`).
 */
int32_t raft_session_propose(raft_session *session, const void *data, size_t length, int64_t timeout_ms,
                             raft_result **out, raft_error **error);

/**
 * Releases a session. Pending commands still run to completion, after which the group closes the session. Does nothing
 * for NULL.
 */
void raft_session_free(raft_session *session);

#ifdef __cplusplus
}
#endif

#endif /* RAFT_RAFT_H */
