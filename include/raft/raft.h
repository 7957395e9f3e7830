/*
 * raft.h: the C interface of libraft, a Raft consensus engine that your program embeds.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 * Made by `make header`. Do not edit.
 *
 * WHAT IT DOES
 *
 *   You write a state machine: apply, query, snapshot, restore. The library replicates it over several servers. It
 *   elects a leader, keeps the log on disk, sends it to the other servers, and calls your state machine with every
 *   committed command, in the same order on every server.
 *
 *   A server is one process's endpoint: a data directory and a listen address. A group is one log and the state
 *   machine that it drives. A server can have many groups.
 *
 * FIVE CALLS ARE ENOUGH
 *
 *   raft_config_new            names the cluster, the server, its data directory and its address
 *   raft_server_open           opens the data directory and recovers what it holds
 *   raft_server_start_group    takes your state machine and, to bootstrap a group, its members
 *   raft_group_propose         proposes a command, and returns what your state machine answers
 *   raft_server_free           ends every open request and closes the server
 *
 *   A program that needs only a leader, locks or a small configuration writes no state machine: it calls
 *   raft_server_start_coordination. A program that is no member uses a group through raft_client_connect.
 *
 * REQUESTS: WAITING AND SUBMITTING
 *
 *   Every request to a group has two functions. The plain verb waits for the end; the same verb with _submit returns
 *   at once, and the end comes as a completion. The comment of each function begins with its class.
 *
 *   Waiting, as raft_group_propose:
 *   - It blocks until the request ends.
 *   - It must not be called in a callback: there it returns RAFT_ERR_IN_CALLBACK.
 *   - With the setting `dispatch` = host, another thread must call raft_server_dispatch meanwhile. With
 *     raft_server_start_polled_group, another thread must take the work.
 *
 *   Submitting, as raft_group_propose_submit:
 *   - It does not block, and may be called in a callback.
 *   - If it returns RAFT_OK, the request has exactly one completion, with the `tag` that you gave. The completion goes
 *     to your callback `completed`. Without one, the function returns RAFT_ERR_MODE.
 *   - If it returns an error, the request was not accepted and has no completion.
 *
 *   `timeout_ms` means the same for both:
 *   - The request ends after so many milliseconds at the latest. If it may still take effect then, it ends with
 *     RAFT_ERR_TIMEOUT. -1 is no limit. With 0, it ends as soon as its first attempt has begun.
 *   - A submitted request can end later, if a state machine is slow. Completions wait while any state machine of the
 *     server works. A command that is committed in time ends when it is applied. A query that waits for its turn ends
 *     then, without a call if its time is over.
 *
 *   Repeating:
 *   - You need not repeat a request yourself. Within its time, the library repeats a proposal, a read or a request
 *     about a session while the group is being bootstrapped, has no leader, transfers leadership or is overloaded, and
 *     while the leader's disk is full. It does so as soon as there is a leader. If the time ends meanwhile, the error
 *     is the last refusal. If `forward_bytes` wait already, a request ends at once with RAFT_ERR_OVERLOADED.
 *   - With the setting `forwarding` = off, a request does not wait for a leader or for its disk, but ends at once with
 *     RAFT_ERR_NOT_LEADER or RAFT_ERR_DISK_FULL.
 *   - After an attempt with an unknown outcome, it repeats only reads and commands of a session. Another command could
 *     be applied twice.
 *   - The outcome is that of all attempts together.
 *
 *   Any request may fail with RAFT_ERR_NOT_LEADER, RAFT_ERR_BOOTSTRAPPING, RAFT_ERR_TRANSFERRING, RAFT_ERR_OVERLOADED,
 *   RAFT_ERR_DISK_FULL, RAFT_ERR_MEMORY, RAFT_ERR_OUTCOME_UNKNOWN, RAFT_ERR_STOPPED, RAFT_ERR_CLOSED or
 *   RAFT_ERR_REMOVED. A waiting function returns the error. A submitting function returns it if it is known at once;
 *   else it is the completion's `status`.
 *
 * OUTCOMES
 *
 *   Every accepted request ends exactly once, also if the server is closed. raft_error_outcome and the completion's
 *   `outcome` tell how:
 *   - applied: it was carried out;
 *   - not applied: it was not carried out and never will be, so you may repeat it;
 *   - unknown: it may have been carried out, or may still be. A timeout is unknown. To repeat such a request safely,
 *     use a session (raft_session_new).
 *
 * ORDER
 *
 *   Of the commands that you propose to one group at one open server, none is applied after a later one. A command is
 *   later if it comes behind the other in one array, or if its call begins after the call of the other has returned.
 *   This holds when the library tries again, when the leader changes, and for a command that has ended as unknown.
 *   - A command that fails loses its place: later ones may be applied without it. If you propose it again, it is a
 *     later command. If B must not be applied without A, wait for A, or let your state machine check that.
 *   - The commands of a raft_session keep their order among themselves. They may wait in the session, so other commands
 *     can overtake them.
 *
 * COMMANDS AND THEIR REVISIONS
 *
 *   What you propose is a command. Every command has a revision: unique and ascending in its group, and the same on
 *   every server. It can also serve as a revision of your data, or as a fencing token. A read with RAFT_READ_AT_LEAST
 *   waits for the command with a given revision.
 *
 *   The log consists of entries, and one entry holds many commands: everything that waits when the library writes. So
 *   single proposals are nearly as fast as arrays. An *index* is the place of an entry in the log. Membership changes,
 *   consistency checks and the status have indexes, for operators. Do not compare an index with a revision.
 *
 * RULES FOR ALL FUNCTIONS
 *
 *   These hold unless the comment of a function says otherwise.
 *   - Threads: unless its comment says "Waiting" or "Blocks", a function returns at once and may be called anywhere,
 *     also in a callback. A function that waits or blocks may wait for a callback: when you call it, do not hold a
 *     mutex that your callbacks take. An object that you release, such as a raft_result, is for one thread at a time.
 *   - Errors: a function that can fail returns RAFT_OK (0) or a negative RAFT_ERR_... Its last argument receives an
 *     error object with the details, and may be NULL. Any such function may return RAFT_ERR_ARGUMENT, RAFT_ERR_HANDLE,
 *     RAFT_ERR_CLOSED, RAFT_ERR_FORKED and RAFT_ERR_INTERNAL; one that must not be called in a callback returns
 *     RAFT_ERR_IN_CALLBACK there. Comments list the errors that come in addition.
 *   - Memory: the library copies its arguments, and does not use their memory after the call. An object that you
 *     receive is yours, and you release it with its own _free. After a failure, `out` is NULL or 0.
 *   - Structs may grow at their end in later versions. So one that you pass begins with its `size`, and an array has a
 *     `stride`: give sizeof of the struct for both. The library then uses the layout of your header. Read a struct of
 *     the library only as far as its `size`; if it has none, do not run with a library older than your header.
 *     Reserved fields are 0.
 *   - Bytes: the pointer may be NULL if the length is 0. Texts are UTF-8 and end with a NUL.
 *
 *   The library does not exit, install signal handlers or write to the terminal. But if the memory runs out, the
 *   process may abort. After fork(2), the server stays with the parent: calls in the child return RAFT_ERR_FORKED, and
 *   the child holds no lock, port or connection of the server. The child cannot open a server either: fork first, and
 *   then open a server in each process. But clients work in the child: they connect anew.
 *
 *   The process may change its working directory at any time: relative names of files are resolved when they are given
 *   to a configuration. Change its user before raft_server_open, because an open server continues to open files.
 *
 * A COMPLETE PROGRAM: a counter on three servers. Run it with 1, 2 and 3. docs/embedding.md says how to build it.
 *
 *   #include <inttypes.h>
 *   #include <stdio.h>
 *   #include <stdlib.h>
 *   #include <string.h>
 *   #include <unistd.h>
 *   #include <raft/raft.h>
 *
 *   // Every server calls this with the same commands in the same order.
 *   static size_t apply(void *user, const raft_command *commands, size_t count, raft_results *results) {
 *       uint64_t *counter = user;
 *       for (size_t i = 0; i < count; i++) {
 *           *counter += commands[i].length;
 *           raft_results_set(results, i, (const uint8_t *)counter, sizeof *counter);
 *       }
 *       return count;
 *   }
 *
 *   int main(int argc, char **argv) {
 *       const raft_member members[] = {{.id = 1, .address = "127.0.0.1:7101"},
 *                                      {.id = 2, .address = "127.0.0.1:7102"},
 *                                      {.id = 3, .address = "127.0.0.1:7103"}};
 *       uint64_t counter = 0, id = argc == 2 ? strtoull(argv[1], NULL, 10) : 0;
 *       if (id < 1 || id > 3) {
 *           fprintf(stderr, "usage: counter 1|2|3\n");
 *           return 2;
 *       }
 *       char directory[16];
 *       snprintf(directory, sizeof directory, "counter-%d", (int)id);
 *
 *       raft_group_options start = {RAFT_GROUP_OPTIONS_INIT, .group = 1, .mode = RAFT_START_BOOTSTRAP,
 *                                   .members = members, .member_count = 3};
 *       raft_state_machine machine = {RAFT_STATE_MACHINE_INIT, .user = &counter, .apply = apply};
 *       raft_config *config;
 *       raft_server *server;
 *       raft_group *group;
 *       raft_error *error;
 *       if (raft_config_new("example", id, directory, members[id - 1].address, &config, &error) ||
 *           raft_server_open(config, &server, &error) ||
 *           raft_server_start_group(server, &start, &machine, &group, &error)) {
 *           fprintf(stderr, "%s\n", raft_error_message(error));
 *           return 1;
 *       }
 *
 *       // Once a second, add one, and print what the counter was then.
 *       for (;; sleep(1)) {
 *           raft_result *result;
 *           if (raft_group_propose(group, (const uint8_t *)"+", 1, 5000, &result, &error) == RAFT_OK) {
 *               uint64_t value;
 *               memcpy(&value, raft_result_data(result), sizeof value);
 *               printf("%" PRIu64 "\n", value);
 *               raft_result_free(result);
 *           } else {
 *               fprintf(stderr, "%s\n", raft_error_message(error));
 *               raft_error_free(error);
 *           }
 *       }
 *   }
 */
#ifndef RAFT_RAFT_H
#define RAFT_RAFT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* In C, begin these structs so: `raft_state_machine machine = {RAFT_STATE_MACHINE_INIT, .apply = f};` */
#define RAFT_STATE_MACHINE_INIT \
    .size = sizeof(raft_state_machine), .command_stride = sizeof(raft_command), \
    .completion_stride = sizeof(raft_completion)
#define RAFT_GROUP_OPTIONS_INIT .size = sizeof(raft_group_options), .member_stride = sizeof(raft_member)

#ifdef __cplusplus
extern "C" {
#endif

/* ---- Version ----------------------------------------------------------------------------------------------------- */

/** The major version that this header describes. Before 1.0.0, any minor version may change the ABI. */
#define RAFT_VERSION_MAJOR 0

/** The minor version that this header describes. */
#define RAFT_VERSION_MINOR 1

/** The patch version that this header describes. */
#define RAFT_VERSION_PATCH 0

/**
 * The version of the library that runs: major * 1000000 + minor * 1000 + patch. The program may have been compiled
 * with another one. Safe in a signal handler.
 */
uint32_t raft_library_version(void);

/** The same as text: "0.1.0". Static: never release it. Safe in a signal handler. */
const char *raft_library_version_text(void);

/* ---- Errors ------------------------------------------------------------------------------------------------------ */

enum {
    /** The call succeeded. */
    RAFT_OK = 0,
    /** An argument is invalid: NULL where a value is needed, an empty or overlong name, a number out of range. */
    RAFT_ERR_ARGUMENT = -1,
    /** The handle is NULL, was released, or is of another kind. */
    RAFT_ERR_HANDLE = -2,
    /**
     * The `size` of a struct is not that of any version of this header, or the struct uses fields that this library
     * does not know.
     */
    RAFT_ERR_STRUCT_SIZE = -3,
    /**
     * There is no setting of this name, its value is invalid, or two settings contradict each other. Or the setting
     * does not change while the server runs.
     */
    RAFT_ERR_SETTING = -4,
    /** There is not enough memory for a buffer. */
    RAFT_ERR_MEMORY = -5,
    /** This process was forked from one that had a server open. The server lives in the parent only. */
    RAFT_ERR_FORKED = -6,
    /** The call blocks, and was made in a callback. It would wait for that callback. */
    RAFT_ERR_IN_CALLBACK = -7,
    /** The setting `dispatch` or the state machine does not allow this call. */
    RAFT_ERR_MODE = -8,
    /** The server or the client is closed. */
    RAFT_ERR_CLOSED = -9,
    /** The operating system refused a file, a directory or a thread. */
    RAFT_ERR_IO = -10,
    /** Another server has the data directory open. */
    RAFT_ERR_LOCKED = -11,
    /**
     * The data directory is damaged, belongs to another server, or has a format that this version does not know. The
     * message names the file, the offset and the remedy. Nothing in the directory was changed.
     */
    RAFT_ERR_STORAGE = -12,
    /** The server cannot listen on this address. */
    RAFT_ERR_ADDRESS = -13,
    /** The group is already started on this server. */
    RAFT_ERR_GROUP_EXISTS = -14,
    /**
     * The group cannot start in this way: there is nothing to restart, or the directory holds a group that was
     * bootstrapped with other arguments.
     */
    RAFT_ERR_GROUP_START = -15,
    /**
     * This server does not lead the group, and could not forward the request: no leader is known or can be reached, the
     * setting `forwarding` is off, or the request must be made at the leader. The error or the completion names the
     * leader, if it is known.
     */
    RAFT_ERR_NOT_LEADER = -16,
    /**
     * A limit in bytes is reached, such as `queue_bytes` or `uncommitted_bytes`, or more than 131,072 completions wait
     * for the host. Try again after some completions.
     */
    RAFT_ERR_OVERLOADED = -17,
    /**
     * A proposal is longer than `max_entry_bytes` of this server or of the leader, or a batch is longer than
     * `queue_bytes`.
     */
    RAFT_ERR_TOO_LARGE = -18,
    /**
     * The log of the leader or of this server cannot grow: the disk is full, or a warning of that server names another
     * cause. The server accepts proposals again as soon as the log can grow. From raft_directory_recover: the disk of
     * the directory is full.
     */
    RAFT_ERR_DISK_FULL = -19,
    /**
     * Another request of this kind is in progress, or there is nothing to do now. Both may change, so you may try
     * again.
     */
    RAFT_ERR_BUSY = -20,
    /** The group is not bootstrapped yet: its initial members have not all connected to each other. */
    RAFT_ERR_BOOTSTRAPPING = -21,
    /** The group or the server has stopped, by a failure or by a request. Its status says why. */
    RAFT_ERR_STOPPED = -22,
    /** A callback of the state machine reported a failure, or a snapshot could not be written. The message says why. */
    RAFT_ERR_CALLBACK = -23,
    /**
     * The server lost leadership, or its connection to the leader, or its disk stalled, while the request was open. The
     * request may be applied or not.
     */
    RAFT_ERR_OUTCOME_UNKNOWN = -24,
    /** The timeout is over. The request is not repeated any more, but it may still take effect. */
    RAFT_ERR_TIMEOUT = -25,
    /** The server or the client is closed, and all its work was taken. There will be no more. */
    RAFT_ERR_END = -26,
    /** The library caught a defect of its own. The message says where. Please report it. */
    RAFT_ERR_INTERNAL = -27,
    /** A leadership transfer is in progress. The next leader accepts proposals in a moment. */
    RAFT_ERR_TRANSFERRING = -28,
    /** The request is impossible in the present state. The message says why, and what to do instead. */
    RAFT_ERR_INVALID = -29,
    /** The request was aborted at its deadline. The message says what it waited for. */
    RAFT_ERR_DEADLINE_EXCEEDED = -30,
    /** The request was cancelled. */
    RAFT_ERR_CANCELLED = -31,
    /**
     * The session expired, was closed, or never existed. The command was not applied now, but may have been applied
     * while the session existed. Open a new session.
     */
    RAFT_ERR_SESSION_EXPIRED = -32,
    /**
     * The command of a session was applied before, and its result is not kept any more: the session's results were too
     * long, or the client has confirmed this one by `lowest_outstanding`.
     */
    RAFT_ERR_REPLY_FORGOTTEN = -33,
    /**
     * The `sequence` or the `lowest_outstanding` of a proposal is invalid. Nothing was proposed. The message says what
     * to do.
     */
    RAFT_ERR_SEQUENCE = -34,
    /**
     * The command of a session was not applied, and never will be: the client has since named a higher
     * `lowest_outstanding`. To have it applied, propose it with a new sequence. If the client did so too long ago, the
     * outcome is unknown: the command may have been applied before.
     */
    RAFT_ERR_ABANDONED = -35,
    /**
     * The state machine rejected the command. The message is its reason. If its `check` did so, the command is not
     * applied.
     */
    RAFT_ERR_REJECTED = -36,
    /** This server was removed from the group, so it cannot serve the request. Ask another server. */
    RAFT_ERR_REMOVED = -37,
    /**
     * The command is applied, and its result is longer than this server allows: `max_entry_bytes`, and at least 1 MiB.
     * Do not propose the command again to get the result.
     */
    RAFT_ERR_RESULT_TOO_LARGE = -38,
    /**
     * The disk of this server has made no progress for `disk_stall_timeout_ms`, so it takes no requests until the disk
     * answers. Ask another server, or try again later.
     */
    RAFT_ERR_DISK_STALLED = -39,
    /**
     * A condition of a transaction does not hold. Nothing was changed. The rejection code is the position of that op.
     */
    RAFT_ERR_CONDITION = -40,
    /**
     * Another lease holds the lock. Nothing but the end of that lease changes its key. Or the group was recovered, and
     * gives no lease until `max_ttl_ms` has passed.
     */
    RAFT_ERR_HELD = -41,
    /** The lease has ended, or was never granted to this client. Ask for a new one. */
    RAFT_ERR_LEASE_ENDED = -42,
    /**
     * The revision is too old: the changes after it are forgotten, or the group was bootstrapped anew or recovered
     * since. For a watch, list the keys, and watch from the revision of that list. For a read, make a linearizable one.
     */
    RAFT_ERR_COMPACTED = -43,
    /** Keys and leases take all of `state_bytes`. Delete keys, or raise the limit. */
    RAFT_ERR_QUOTA = -44,
    /** No member could serve the request of a client in time. It was not applied. The message has the last reason. */
    RAFT_ERR_UNAVAILABLE = -45,
    /**
     * The members and a client do not accept each other: its credentials, its cluster or its addresses are wrong. Or
     * its credentials are read-only.
     */
    RAFT_ERR_AUTH = -46,
    /** The group is deleted. No server starts a group with its id again. */
    RAFT_ERR_DELETED = -47,
};

enum {
    /** The error is not about a request. */
    RAFT_OUTCOME_NONE = 0,
    /** The request was carried out. */
    RAFT_OUTCOME_APPLIED = 1,
    /** The request was not carried out and never will be. Repeating it is safe. */
    RAFT_OUTCOME_NOT_APPLIED = 2,
    /**
     * The request may be carried out, now or later, or not at all. Repeating it may apply it twice, unless it belongs
     * to a session.
     */
    RAFT_OUTCOME_UNKNOWN = 3,
};

/**
 * Why a call failed, and what to do.
 *
 * Every call that can fail takes a `raft_error **error` as its last argument, which may be NULL; only the functions
 * for use in callbacks have none. A call that fails stores a new error there; release it with raft_error_free. A call
 * that succeeds stores NULL. The returned status alone is enough to decide what to do.
 */
typedef struct raft_error raft_error;

/** The status that the failed call returned: RAFT_ERR_...; RAFT_OK for NULL. */
int32_t raft_error_code(const raft_error *error);

/**
 * A sentence for people, in UTF-8; never NULL. It lives as long as the error. Its wording may change in any version.
 */
const char *raft_error_message(const raft_error *error);

/**
 * Whether the same request may succeed later without a repair, at this server or at the leader. Never true for an
 * unknown outcome.
 *
 * - `status`: what a call returned, or the `status` of a completion.
 */
bool raft_status_retriable(int32_t status);

/** What happened to the request: RAFT_OUTCOME_... */
uint32_t raft_error_outcome(const raft_error *error);

/** With RAFT_ERR_NOT_LEADER, the leader if it is known; else 0. */
uint64_t raft_error_leader(const raft_error *error);

/** With RAFT_ERR_REJECTED, the code that the state machine gave; with RAFT_ERR_CONDITION, the op; else 0. */
int32_t raft_error_rejection_code(const raft_error *error);

/** Releases an error. NULL is allowed. */
void raft_error_free(raft_error *error);

/* ---- Names ------------------------------------------------------------------------------------------------------- */

enum {
    /** RAFT_OK and RAFT_ERR_... */
    RAFT_ENUM_STATUS = 1,
    /** RAFT_OUTCOME_... */
    RAFT_ENUM_OUTCOME = 2,
    /** RAFT_ROLE_... */
    RAFT_ENUM_ROLE = 3,
    /** RAFT_MEMBER_... */
    RAFT_ENUM_MEMBER = 4,
    /** RAFT_PHASE_... */
    RAFT_ENUM_PHASE = 5,
    /** RAFT_EVENT_... */
    RAFT_ENUM_EVENT = 6,
    /** RAFT_CHECK_... */
    RAFT_ENUM_CHECK = 7,
    /** RAFT_ANSWER_... */
    RAFT_ENUM_ANSWER = 8,
    /** RAFT_DISK_... */
    RAFT_ENUM_DISK = 9,
    /** RAFT_DIFFERENCE_... */
    RAFT_ENUM_DIFFERENCE = 10,
};

/**
 * The name of a constant, for people: raft_name(RAFT_ENUM_ROLE, RAFT_ROLE_LEADER) is "leader". A status has its name in
 * C, such as "RAFT_ERR_NOT_LEADER". "?" for a number that this version does not know.
 *
 * - `of`: RAFT_ENUM_...
 *
 * Static: never release it. Safe in a signal handler.
 */
const char *raft_name(uint32_t of,
                      int64_t value);

/* ---- Configuration ----------------------------------------------------------------------------------------------- */

enum {
    /** The size of a buffer for a secret, in bytes: its text, and a NUL. */
    RAFT_SECRET_SIZE = 71,
};

/** The settings that a server is opened with. */
typedef struct raft_config raft_config;

/** One setting: its name and its value, as in raft_config_set. This struct never grows. */
typedef struct raft_setting {
    /** The name, such as "lease_ms". */
    const char *key;
    /** The value, such as "200". */
    const char *value;
} raft_setting;

/**
 * Makes the configuration of a server.
 *
 * - `cluster`: the name that all servers of the cluster share, 1 to 64 bytes without control characters.
 *   Servers of another cluster are refused.
 * - `id`: the server's id in the cluster. Never use an id again for another data directory. 0 is "auto": the
 *   directory draws an id, which raft_server_status tells, and the server needs the setting `name`.
 * - `data_dir`: where the server keeps its log and snapshots. It is made if it does not exist; its parent
 *   must exist. An open server holds the directory itself, not its name: the directory may be renamed.
 * - `listen`: the address that other servers connect to, as "host:port". Port 0 takes a free port, which
 *   raft_server_status tells.
 * - `out`: receives the configuration. Release it with raft_config_free.
 */
int32_t raft_config_new(const char *cluster,
                        uint64_t id,
                        const char *data_dir,
                        const char *listen,
                        raft_config **out,
                        raft_error **error);

/**
 * Changes one setting. Sizes are in bytes and times in milliseconds, as whole decimal numbers. A number may
 * be 0 only where the table says so. `segment_bytes` is at least 1 MiB. `queue_bytes`, `uncommitted_bytes`,
 * `in_flight_bytes`, `connection_bytes` and `forward_bytes` are at least 4096. Limits are for new requests: any of
 * them may be lowered later, on one server after the other.
 *
 * | key                       | default    | meaning                                                                 |
 * |---------------------------|------------|-------------------------------------------------------------------------|
 * | dispatch                  | threaded   | who runs the callbacks: "threaded" (the library) or "host" (you)        |
 * | election_timeout_ms       | 300        | without a leader, an election begins after once to twice this           |
 * | heartbeat_ms              | 100        | time between heartbeats; at most a third of election_timeout_ms         |
 * | disk_stall_timeout_ms     | 1000       | when the disk stalls for so long, the server takes no requests          |
 * | scrub_interval_ms         | 604800000  | how often the log is read again, slowly, to find damage; 0 is never     |
 * | revision_floor            | 0          | a new group gives only revisions above this, whatever the clock shows   |
 * | max_entry_bytes           | 8388608    | longest proposal: at most 64 MiB, uncommitted_bytes, queue_bytes - 4096 |
 * | queue_bytes               | 16777216   | proposals not yet started, or other requests not yet answered           |
 * | uncommitted_bytes         | 67108864   | entries that are not committed yet; more are refused                    |
 * | in_flight_bytes           | 2097152    | entries sent to one peer and not acknowledged yet                       |
 * | connection_bytes          | 8388608    | messages that wait for one connection                                   |
 * | cache_bytes               | 16777216   | recent entries kept in memory                                           |
 * | segment_bytes             | 67108864   | length to which the files of the log grow; a multiple of 4096           |
 * | log_bytes                 | 1073741824 | target length of the log: plan for twice this; min. 2 * segment_bytes   |
 * | snapshot_log_bytes        | 134217728  | a group whose log takes more disk (and more than 4 snapshots) takes one |
 * | snapshot_bytes_per_second | 0          | speed limit for sending a snapshot to one peer; 0: no limit             |
 * | balance_leaders           | on         | "on": with 16 groups or more, spread their leaders over the servers     |
 * | return_leadership_after_ms | 10000     | a voter of higher priority that keeps up so long leads; or "off"        |
 * | forwarding                | on         | "on": send requests to the leader; "off": only name the leader          |
 * | forward_bytes             | 8388608    | proposals sent to the leader and not answered yet; more are refused     |
 * | log_level                 | info       | what the log of raft_config_set_log gets: "error", "warning" or "info"  |
 * | id                        |            | replaces the id of raft_config_new: a number, or "auto"                 |
 * | name                      |            | with the id "auto": the name of this server, such as shop-2             |
 * | initial_members           |            | NAME=host:port[/metadata],...: they bootstrap a group                   |
 * | replace_after_ms          | 30000      | an empty server replaces its namesake that is silent so long; or "off"  |
 * | secret                    |            | from raft_secret_generate; several are separated by commas              |
 * | secret_file               |            | a file with secrets, one in a line; # begins a comment                  |
 * | tls_ca                    |            | PEM file with the certificates of the authorities that servers trust    |
 * | tls_certificate           |            | PEM file with this server's certificate, and those that lead to tls_ca  |
 * | tls_key                   |            | PEM file with the private key of tls_certificate                        |
 * | tls_identity              | see below  | the URI in each certificate: raft://{cluster}/{id}                      |
 * | plaintext                 | loopback   | without a secret or certificates: "anywhere" allows other machines, too |
 * | peer.ID                   |            | "host:port": connect to server ID here, not at its own address          |
 * | client_listen             |            | "host:port": opens the port for clients that are no members             |
 * | client_address            |            | the address that clients are told, if it is another one                 |
 * | client_connections        | 16384      | the most connections of clients                                         |
 * | client_bytes              | 67108864   | what the calls and answers of all clients may hold                      |
 * | client_secret[_file]      |            | as secret and secret_file, for that port. Never the same secret         |
 * | client_tls_...            |            | as tls_ca, tls_certificate, tls_key and tls_identity, for that port     |
 * | client_plaintext          | loopback   | as plaintext, for that port                                             |
 *
 * With a secret or certificates, everything between servers is encrypted, and each side proves which server it is. If
 * several are set, the server shows the first one that was set, and trusts all. `plaintext` = "migrate" also accepts
 * servers without them, while you introduce them. docs/security.md has a guide.
 *
 * The value is checked at once. raft_server_open checks that the settings fit together.
 * Errors: RAFT_ERR_SETTING.
 */
int32_t raft_config_set(raft_config *config,
                        const char *key,
                        const char *value,
                        raft_error **error);

/**
 * Makes a secret for a new cluster: the value of `secret`, or the content of a `secret_file`.
 *
 * Keep it as you would keep a private key: every holder can pose as every server of the cluster.
 *
 * - `buffer`: receives the text and a NUL.
 * - `size`: the size of the buffer, at least RAFT_SECRET_SIZE.
 *
 * Errors: RAFT_ERR_ARGUMENT, RAFT_ERR_IO (the system has no random numbers).
 */
int32_t raft_secret_generate(char *buffer, size_t size, raft_error **error);

/** Releases a configuration. NULL is allowed. Servers that were opened with it are not affected. */
void raft_config_free(raft_config *config);

/* ---- Server ------------------------------------------------------------------------------------------------------ */

/**
 * An open server: a data directory, a listen address, and the groups on it.
 *
 * The handle is a number, not an address. So the library recognises every invalid handle, also one that was released.
 */
typedef struct raft_server raft_server;

/**
 * Opens a server: locks and recovers its data directory, listens, and starts the library's threads. The server takes
 * part in a group only after raft_server_start_group.
 *
 * - `out`: receives the server. Release it with raft_server_free.
 *
 * Blocks while it reads the log, usually for tens of milliseconds. Not in a callback.
 * A named server moves files with damage that it cannot repair into the folder "damaged", and starts empty
 * (docs/operations.md, A damaged log).
 * Errors: RAFT_ERR_SETTING, RAFT_ERR_IO, RAFT_ERR_LOCKED, RAFT_ERR_STORAGE, RAFT_ERR_ADDRESS.
 */
int32_t raft_server_open(const raft_config *config,
                         raft_server **out,
                         raft_error **error);

/**
 * With the setting `dispatch` = host, runs the callbacks that are due, on the calling thread.
 *
 * - `max_commands`: applies at most so many commands; 0 is no limit. Any other work, such as a query, counts as one.
 * - `max_ms`: begins nothing more after so many milliseconds; -1 is no limit. What is left waits for the next call.
 * - `timeout_ms`: how long to wait if there is nothing to do; 0 does not wait, -1 is no limit.
 * - `count`: receives how many commands and other pieces of work it did. May be NULL.
 *
 * With both limits, your program answers its other clients in time, however much the group has to do. Several threads
 * may call this function: they take turns. Not in a callback.
 * Errors: RAFT_ERR_MODE (`dispatch` is threaded).
 */
int32_t raft_server_dispatch(raft_server *server,
                             size_t max_commands,
                             int64_t max_ms,
                             int64_t timeout_ms,
                             size_t *count,
                             raft_error **error);

/**
 * A file descriptor for your event loop: poll(2), select(2) or epoll(7). It is readable (POLLIN) while there is work
 * for raft_server_dispatch or raft_server_poll, and after the server is closed. Only wait on it: do not read it, and
 * do not close it.
 *
 * - `out`: receives the descriptor, which is valid until raft_server_free.
 */
int32_t raft_server_descriptor(raft_server *server,
                               int32_t *out,
                               raft_error **error);

/**
 * Reads the files of `secret_file` and `tls_...` again, and uses them for new connections. Connections to servers that
 * are not trusted any more are closed. The server also does this by itself, within a second after a file has changed:
 * this call tells whether it worked. Without such files, it does nothing.
 *
 * Blocks while it reads the files.
 * Errors: RAFT_ERR_SETTING (a file cannot be read or used; the earlier credentials stay in use).
 */
int32_t raft_server_reload_credentials(raft_server *server,
                                       raft_error **error);

/**
 * Changes timeouts, limits or `log_level` while the server runs, with the names and values of raft_config_set. All of
 * them change together, or none does. They hold for every request that comes later, until the server is closed.
 *
 * The election timeout of every member must stay three times as long as the heartbeat interval of any: raise timeouts
 * first, and lower them last.
 * Errors: RAFT_ERR_SETTING (also for any other setting; the message has the reason).
 */
int32_t raft_server_set(raft_server *server,
                        const raft_setting *settings,
                        size_t count,
                        raft_error **error);

/**
 * Closes a server and ends every open request.
 *
 * It makes raft_server_dispatch return and waits for the callback in progress. Then it completes the open requests:
 * waiting calls return RAFT_ERR_CLOSED, and submitted requests go to `completed`, on this thread. Last, it calls the
 * `destroy` of each state machine. After that the library calls nothing, and its threads have ended. Only threads with
 * the name "raft-resolve" can be left: each of them ends when the system has looked up a host name, which can take
 * minutes.
 *
 * The handles stay valid until raft_server_free: the server and its groups still have their last status. Closing again
 * does nothing. What was acknowledged is durable, whether a server is closed or killed.
 *
 * Blocks until the callback in progress returns and the disk is idle: for ever, if one of them hangs. Not in a
 * callback.
 */
int32_t raft_server_close(raft_server *server,
                          raft_error **error);

/**
 * Releases a server with its groups, and closes it first if it is open. NULL is allowed. Calls in progress on other
 * threads end safely, with RAFT_ERR_CLOSED.
 *
 * Blocks as raft_server_close does. Not in a callback: there it fails, and the server stays open.
 */
int32_t raft_server_free(raft_server *server,
                         raft_error **error);

/* ---- Groups and members ------------------------------------------------------------------------------------------ */

enum {
    /** The member votes, and counts for the majority that commits an entry. */
    RAFT_MEMBER_VOTER = 1,
    /** The member receives the log, and does not vote. */
    RAFT_MEMBER_LEARNER = 2,
};

enum {
    /**
     * The priority of a member that should lead only if no other voter can. It waits longest before it campaigns, and
     * transfers leadership as soon as another voter can lead.
     */
    RAFT_PRIORITY_LAST = -1,
    /** The default priority. */
    RAFT_PRIORITY_DEFAULT = 1,
};

/**
 * A group on one server: one Raft log and the state machine that it drives.
 *
 * The handle ends with raft_group_free or raft_server_free. Like a server's, it is a number, not an address.
 */
typedef struct raft_group raft_group;

/** A copy of a group's members. */
typedef struct raft_members raft_members;

/** One member of a group. Zero it before you fill it in. */
typedef struct raft_member {
    /** The server's id; not 0. */
    uint64_t id;
    /** The address that the other members connect to: "host:port". */
    const char *address;
    /**
     * Bytes of yours that every member can read, such as an address for clients. The library does not interpret them.
     * NULL if there are none.
     */
    const uint8_t *metadata;
    /** The length of `metadata` in bytes; at most 1,024. */
    size_t metadata_length;
    /** Whether it votes, RAFT_MEMBER_...; to bootstrap a group, 0 or RAFT_MEMBER_VOTER. */
    uint32_t role;
    /**
     * How much this voter is preferred as the leader: 1 to 255, -1 for the last choice, or 0 for the default, which
     * is 1.
     */
    int32_t priority;
    /**
     * Set by raft_group_members: the role after the change in progress, RAFT_MEMBER_...; 0 if the member leaves.
     * Without a change, the same as `role`.
     */
    uint32_t becomes;
    /**
     * Set by raft_group_members: 1 if the member's vote counts now; else 0. During the joint phase of a change, the
     * votes of the former voters count, too.
     */
    uint32_t votes;
    /**
     * Set by raft_group_members at the leader: the last entry that another member has on its disk, as far as the
     * leader knows; else 0.
     */
    uint64_t durable_index;
    /**
     * Set by raft_group_members at the leader: how old the first entry is that the member lacks, in milliseconds, to
     * a tenth of a second; at most a minute. 0 if it lacks none.
     */
    uint64_t lag_ms;
    /** Only for a client of coordination: 1 if the leader hears the member; else 0. */
    uint32_t is_alive;
    /**
     * Only in the members of a group: 1 if it is a witness, which has no state machine and serves no requests; else 0.
     */
    uint32_t is_witness;
} raft_member;

/**
 * Copies the members of the present configuration.
 *
 * - `out`: receives the members. Release them with raft_members_free.
 *
 * Errors: RAFT_ERR_BOOTSTRAPPING.
 */
int32_t raft_group_members(raft_group *group, raft_members **out, raft_error **error);

/** How many members there are; 0 for NULL. */
size_t raft_members_count(const raft_members *members);

/**
 * The member at a position, which counts from 0, in order of the ids; NULL behind the last. It lives as long as
 * `members`.
 */
const raft_member *raft_members_at(const raft_members *members,
                                   size_t position);

/** The member with this id, or NULL. It lives as long as `members`. */
const raft_member *raft_members_find(const raft_members *members, uint64_t id);

/** Releases the members. NULL is allowed. */
void raft_members_free(raft_members *members);

/* ---- State machine ----------------------------------------------------------------------------------------------- */

enum {
    /**
     * This server's program proposed the command with raft_group_propose_submit and without a session, and its
     * completion has not come yet. So `apply` may answer the client that `tag` stands for. A command has this flag at
     * most once, on one server, and never after a restart. The completion still comes, after `apply`.
     *
     * A command that was proposed here lacks the flag if its completion came earlier, with an unknown outcome. Commands
     * of waiting calls and of sessions never have it.
     */
    RAFT_COMMAND_PROPOSED_HERE = 1,
    /**
     * The command is a tick: the leader made it, because the `deadline` of the state machine has come. It has no bytes,
     * and its result is dropped. Unlike the other flag, this one is the same on every server.
     */
    RAFT_COMMAND_TICK = 2,
};

enum {
    /** The group is bootstrapped: its initial members have connected to each other. */
    RAFT_EVENT_BOOTSTRAPPED = 1,
    /** This server's role in the group, the term or the leader changed. */
    RAFT_EVENT_ROLE = 2,
    /**
     * The members or their roles, priorities, addresses or metadata changed, or the group's settings;
     * raft_group_members has them. Adding a voter gives two events: it is a learner until it has caught up.
     */
    RAFT_EVENT_MEMBERS = 3,
    /** A failure or an operator has stopped the group on this server; `message` says why. See raft_group_stop. */
    RAFT_EVENT_GROUP_STOPPED = 4,
    /** The server stopped: its log failed, or it may not take part. `message` says why. */
    RAFT_EVENT_SERVER_STOPPED = 5,
    /**
     * This server refused a peer, or a peer refused this server. `server` is the peer's id, if it is known; `message`
     * has the reason and the remedy.
     */
    RAFT_EVENT_REFUSED = 6,
    /** Something needs attention, and does no harm yet; `message` says what. */
    RAFT_EVENT_WARNING = 7,
    /**
     * A committed entry, which `message` names, removed this server from the group. From now on its role is
     * RAFT_ROLE_FOLLOWER. If the server only has the word of other members for it, it asks them now and then whether
     * that is still true.
     */
    RAFT_EVENT_REMOVED = 8,
    /**
     * The states of the replicas differ at the entry `index`, and `message` names the servers. If a majority agrees,
     * the group stops next on the servers that differ.
     */
    RAFT_EVENT_DIVERGED = 9,
    /**
     * This server has a snapshot: taken here, received from the leader, or found at the start. `message` names its last
     * command.
     */
    RAFT_EVENT_SNAPSHOT = 10,
    /** Requests were refused with RAFT_ERR_OVERLOADED, and now the server takes requests again. */
    RAFT_EVENT_WRITABLE = 11,
    /** The group is deleted, and this server never starts it again. Remove what you keep of it. `destroy` follows. */
    RAFT_EVENT_DELETED = 12,
};

/** Where `query` stores its answer, and `save` the state. Lives until the callback returns. */
typedef struct raft_reply raft_reply;

/** Where `apply` stores its results, and `check` its rejections. Lives until the callback returns. */
typedef struct raft_results raft_results;

/** Where `snapshot_files` names the files of a snapshot. Lives until the callback returns. */
typedef struct raft_snapshot_files raft_snapshot_files;

/** A complete and verified snapshot on the local disk. Lives until `restore` returns. */
typedef struct raft_snapshot_reader raft_snapshot_reader;

/** One committed command for the state machine. */
typedef struct raft_command {
    /**
     * The revision of the command: unique and ascending in its group, and the same on every server. So it can serve
     * as a revision of your data, or as a fencing token. There are gaps, because requests about sessions take
     * revisions, too. After a recovery from the loss of a quorum, revisions continue far above.
     */
    uint64_t revision;
    /** The term of the leader that appended the command. */
    uint64_t term;
    /**
     * The group's time, in nanoseconds since the group was bootstrapped. It is the same on every server and never
     * goes back. It also passes while nothing is proposed and while there is no leader, but not while all servers are
     * stopped. Time without a leader counts for at most 200 days. Use it for durations, such as leases. A state
     * machine may look at no clock but this one and `wall_time`.
     */
    uint64_t log_time;
    /** The bytes that were proposed. They live until `apply` returns. */
    const uint8_t *data;
    /** The length of `data` in bytes. */
    size_t length;
    /** With RAFT_COMMAND_PROPOSED_HERE, the `tag` of the proposal; else 0. */
    uint64_t tag;
    /**
     * RAFT_COMMAND_..., or 0. Test the bits: later versions may set others. RAFT_COMMAND_PROPOSED_HERE and the tag
     * differ between servers, so the state and the results must not depend on them.
     */
    uint32_t flags;
    /** The version of the group at this command: apply it as that version of your state machine did. */
    uint32_t version;
    /**
     * The time of day when the command was appended, in nanoseconds since 1970-01-01 00:00 UTC. It is the same on
     * every server, and goes back only by RAFT_CHANGE_RESET_WALL_TIME. It follows the median of the voters' clocks, so
     * a minority of wrong clocks does not move it ahead. If it is behind, as after all servers were stopped, it
     * jumps: by up to 40 days at once. Clocks that are further ahead move it by so much in each hour. If it is ahead,
     * it runs at half speed until the clocks have caught up.
     */
    uint64_t wall_time;
    /**
     * The name of the client that proposed it; NULL if a member did. It is the same on every server, and lives until
     * `apply` returns.
     */
    const char *client;
} raft_command;

/** What a client asks the state machine. Lives until `query` returns. */
typedef struct raft_query {
    /** The size of the struct that the library passes. */
    size_t size;
    /** The bytes that the client sent; NULL if there are none. */
    const uint8_t *data;
    /** The length of `data` in bytes. */
    size_t length;
    /** The revision of the last command in the state. */
    uint64_t revision;
    /**
     * The group's time at the last entry in the state, as raft_command.log_time. While nothing is proposed, it moves
     * once an hour: to let something expire, name a `deadline`.
     */
    uint64_t log_time;
    /**
     * The raft_command.wall_time of the last command in the state; 0 before the first. Only commands and ticks
     * move it: so what has expired for one read has expired for all later ones, on every server.
     */
    uint64_t wall_time;
    /** The name of the client that asks; NULL if this member's program does. */
    const char *client;
    /** If the query has waited at this server: no command through this revision woke it. Else 0. */
    uint64_t waited_through;
    /**
     * 1 if raft_reply_wait can leave the query open; else 0. When its time is over, a query that has waited is asked
     * once more, without this.
     */
    uint32_t may_wait;
    /** Zero. */
    uint32_t reserved0;
} raft_query;

/** How one request ended. */
typedef struct raft_completion {
    /** The `tag` of the request. */
    uint64_t tag;
    /** RAFT_OUTCOME_...: applied, not applied, or unknown. */
    uint32_t outcome;
    /**
     * RAFT_OK if there is a result; else RAFT_ERR_..., the reason why it is missing. Look at this field before
     * `result`: RAFT_ERR_REJECTED, RAFT_ERR_RESULT_TOO_LARGE and RAFT_ERR_REPLY_FORGOTTEN come with
     * RAFT_OUTCOME_APPLIED.
     */
    int32_t status;
    /**
     * The revision of the command, as raft_command.revision. For a query, a read or a snapshot, that of the last
     * command that is covered. For a new session, its id. Else 0.
     */
    uint64_t revision;
    /** The term of the command; else 0. */
    uint64_t term;
    /**
     * What `apply` or `query` answered; NULL if it is empty. If `status` is not RAFT_OK, a message for people in
     * UTF-8, without a NUL: print it with `%.*s` and `result_length`.
     */
    const uint8_t *result;
    /** The length of `result` in bytes. */
    size_t result_length;
    /** With RAFT_ERR_NOT_LEADER, the leader, if it is known; else 0. */
    uint64_t leader;
    /** The place in the log of the entry that changed the members, or at which the replicas were compared; else 0. */
    uint64_t index;
    /** With RAFT_ERR_REJECTED, the code that the state machine gave; else 0. The reason is in `result`. */
    int32_t rejection_code;
    /** Zero. */
    uint32_t reserved0;
} raft_completion;

/**
 * An event that the library reports without a request. An event of the whole server is reported to each of its
 * groups.
 */
typedef struct raft_event {
    /**
     * The size of the struct that the library passes. A program that runs with an older library must not read
     * beyond it.
     */
    size_t size;
    /** What the event is about: RAFT_EVENT_... */
    uint32_t kind;
    /** With RAFT_EVENT_ROLE, the server's role, RAFT_ROLE_...; else 0. */
    uint32_t role;
    /** With RAFT_EVENT_ROLE, the term; else 0. */
    uint64_t term;
    /** With RAFT_EVENT_ROLE, the leader, if it is known; else 0. */
    uint64_t leader;
    /** With RAFT_EVENT_REFUSED, the peer's id, if it is known; else 0. */
    uint64_t server;
    /** A sentence for people, in UTF-8; never NULL. It lives until `event` returns. */
    const char *message;
    /** With RAFT_EVENT_DIVERGED, the entry at which the replicas were compared; else 0. */
    uint64_t index;
} raft_event;

/**
 * A moment by both clocks of a group, or a deadline by either of them. UINT64_MAX is a time that never comes. This
 * struct never grows.
 */
typedef struct raft_time {
    /** As raft_command.log_time. */
    uint64_t log_time;
    /** As raft_command.wall_time. */
    uint64_t wall_time;
} raft_time;

/**
 * Your state machine: a table of callbacks. Begin with RAFT_STATE_MACHINE_INIT, and set `apply` and what else you need.
 *
 * The library calls the callbacks of a group one at a time and in the order of the log, on a thread of its own.
 * Which thread that is can change from one call to the next. The exceptions are:
 * - `snapshot_write`, `snapshot_files` and `snapshot_release` run on the thread "raft-snapshot", at the same time as
 *   the others. Protect what they share with `apply`, such as a reference count.
 * - `deadline` is first called by raft_server_start_group, on its thread.
 * - `completed`, `event` and `destroy` also run on the thread that calls raft_server_close. If that interrupts a
 *   snapshot, `destroy` runs on "raft-snapshot".
 *
 * If the setting `dispatch` is host, all of them run in raft_server_dispatch and raft_server_close, one at a time.
 *
 * A callback may make any call that does not block, so it may submit requests. It must not leave by longjmp or by
 * an exception. A slow callback delays commands, and does not cost leadership: heartbeats and the disk have threads
 * of their own.
 */
typedef struct raft_state_machine {
    /** sizeof(raft_state_machine). */
    size_t size;
    /** sizeof(raft_command): the library lays out the array for `apply` so. */
    size_t command_stride;
    /** sizeof(raft_completion): the same for `completed`. Without that callback it may be 0. */
    size_t completion_stride;
    /** Passed to every callback. The library does not read what it points to. */
    void *user;
    /**
     * Called exactly once, after all other callbacks: when the group is stopped or deleted, in raft_server_close, or in
     * raft_server_start_group if that fails. But it is not called if `state_machine` is NULL or its own `size` is
     * wrong. May be NULL.
     */
    void (*destroy)(void *user);
    /**
     * Applies committed commands in the order of the log. The effect must be the same on every server: it may
     * depend on the state and on the commands, and not on a clock, a random number or anything else.
     *
     * Every server applies every command, and after a restart applies old commands again, to an empty or restored
     * state. So `apply` must only change the state, and never act on the outside world.
     *
     * There is one exception: `apply` may answer the client of a command with RAFT_COMMAND_PROPOSED_HERE. Then no
     * server needs to store a result for it. This holds only for commands without a session. For the others every
     * server stores the result, because a retry may ask any of them.
     *
     * Returns how many commands it applied. Less than `count` reports that the next command failed: the group stops
     * on this server before that command, and tries it again only when the server is opened again. Never NULL.
     *
     * So reject a command that is malformed, or that this version of your program does not know, by
     * raft_results_reject: if it failed, it would stop every server. Propose a new kind of command only when all
     * servers know it.
     */
    size_t (*apply)(void *user,
                    const raft_command *commands,
                    size_t count,
                    raft_results *results);
    /**
     * Answers a query from the state, between two batches of commands, and must not change the state. Stores the
     * answer with raft_reply_set, or calls raft_reply_wait. Returns 0, or another number to report a failure. If it is
     * NULL, queries fail with RAFT_ERR_ARGUMENT.
     */
    int32_t (*query)(void *user, const raft_query *query, raft_reply *reply);
    /**
     * For a state that fits into memory: takes a snapshot, by storing the whole state with raft_reply_set. Returns
     * 0, or another number if there can be no snapshot now. Commands wait meanwhile. It needs `restore`, and
     * replaces the callbacks `snapshot_...`, which are then NULL.
     *
     * A state machine without snapshots has NULL here, in `snapshot_...` and in `restore`. Its log then
     * grows without limit.
     */
    int32_t (*save)(void *user, raft_reply *state);
    /**
     * Begins a snapshot of the present state, between two batches of commands. It should be fast: copy a small
     * state, and share a large one (copy on write). The pointer that it stores in `snapshot` is passed to
     * `snapshot_write`, `snapshot_files` and `snapshot_release`. One of the first two may be NULL. Returns 0, or
     * another number if there can be no snapshot now.
     */
    int32_t (*snapshot_begin)(void *user, void **snapshot);
    /**
     * Writes the next part of the snapshot: up to `capacity` bytes to `buffer`, their number to `written`, and true
     * to `done` with the last part. Equal states may give different bytes. Returns 0, or another number to abort
     * the snapshot.
     *
     * No bytes and not `done` means "not yet", as while a child process writes the state. The library asks again after
     * 1 ms, and then less and less often, down to every 100 ms. Commands are applied meanwhile.
     */
    int32_t (*snapshot_write)(void *user,
                              void *snapshot,
                              uint8_t *buffer,
                              size_t capacity,
                              size_t *written,
                              bool *done);
    /** Ends a snapshot, complete or not. Called exactly once for each `snapshot_begin` that returned 0. */
    void (*snapshot_release)(void *user, void *snapshot);
    /**
     * Replaces the whole state by that of a snapshot: at the start, or when this server is far behind. Returns 0 if
     * the state is replaced. Another number reports a failure: the group stops on this server.
     */
    int32_t (*restore)(void *user, raft_snapshot_reader *reader);
    /**
     * Receives the ends of submitted requests, many at a time, and those of proposals in the order of the log. The
     * array and the results live until it returns. NULL if the program makes waiting calls only.
     */
    void (*completed)(void *user, const raft_completion *completions, size_t count);
    /** Receives events that the library reports without a request. May be NULL. */
    void (*event)(void *user, const raft_event *event);
    /**
     * Computes a digest of the state, for raft_group_check_consistency. Equal states must give equal digests, and
     * different states should give different ones. Called between two batches, after the same command on every
     * server. `digest` has RAFT_DIGEST_BYTES bytes, all zero; write as many as you need. Returns 0, or another
     * number if there is no digest now. It may be slow: commands wait, and heartbeats do not. If it is NULL, this
     * server's state is not compared.
     */
    int32_t (*digest)(void *user, uint8_t *digest);
    /**
     * Names the files of a snapshot, with raft_snapshot_files_add: a copy of a database, a checkpoint, or a file that a
     * child process wrote. It may make them first. Called once: after `snapshot_write` is done, or after
     * `snapshot_begin` if there is no `snapshot_write`. Returns 0, or another number to abort the snapshot.
     * `restore` gets the files from raft_snapshot_reader_folder. May be NULL.
     */
    int32_t (*snapshot_files)(void *user, void *snapshot, raft_snapshot_files *files);
    /**
     * Checks commands of clients before they are appended, and rejects with raft_results_reject those that must not
     * reach the log: bytes that `apply` cannot bear, or a command that this client may not make. Of each command, only
     * `client`, `data` and `length` are set. If it is NULL, all are accepted.
     *
     * It runs only at the member that the client uses, and must not change the state. The state may be older than the
     * one to which the command is applied. A command may be checked more than once. After raft_fail, the command that
     * caused the failure is refused with RAFT_ERR_CALLBACK.
     */
    void (*check)(void *user,
                  const raft_command *commands,
                  size_t count,
                  raft_results *results);
    /**
     * Says when the state next has work to do without a command. `next` comes with UINT64_MAX in both fields: set one,
     * or both for whichever comes first. Called at the start, and after each change of the state. It must depend only
     * on the state, and be fast. May be NULL.
     *
     * When the deadline has come, the leader appends a tick. Every server gets it through `apply`, as a command with
     * RAFT_COMMAND_TICK, and with the same revision and times. `apply` then does all that is due at those times. So a
     * timer in your state fires exactly once, whatever fails. Without a deadline, no tick comes.
     *
     * A tick may find nothing to do, if a command has just cancelled the timer. Ticks are a millisecond apart at least.
     * While they leave the deadline in the past, the pause grows to a second.
     */
    void (*deadline)(void *user, raft_time *next);
    /**
     * The version of the group rises by one, to `to`: converts the state, and returns 0. Every server calls it between
     * the same two commands, with the rules of `apply`. `revision` belongs to this step alone. A failure stops the
     * group on this server. A new group begins with the version of its members, without this call. May be NULL.
     */
    int32_t (*upgrade)(void *user, uint32_t to, uint64_t revision);
    /**
     * The version of this state machine. Raise it when a command is new or gets another meaning, or when snapshots get
     * another form. The version of the group follows when all members have the new one (docs/upgrades.md). A state
     * machine below the version of its group does not start.
     */
    uint32_t version;
    /** The oldest version whose commands it still applies, and whose snapshots it still restores. */
    uint32_t oldest_version;
} raft_state_machine;

/**
 * Stores the result of one command, for the caller that proposed it. The bytes are copied. Without this call, the
 * result is empty. A result must be the same on every server.
 *
 * - `position`: the command's position in the array that `apply` received.
 * - `data`, `length`: the result. It may be as long as a command (the setting `max_entry_bytes`), and always 1 MiB. If
 *   it is longer, the caller gets RAFT_ERR_RESULT_TOO_LARGE: the command is applied, without its result.
 *
 * Only in `apply`, on its thread.
 * Errors: RAFT_ERR_ARGUMENT (there is no such position).
 */
int32_t raft_results_set(raft_results *results,
                         size_t position,
                         const uint8_t *data,
                         size_t length);

/**
 * Rejects one command: its proposer gets RAFT_ERR_REJECTED with this code and reason. Use it for a command that the
 * present state does not allow, such as a withdrawal from an empty account. Leave the state as it was.
 *
 * To the library, the command is applied: count it among those that `apply` returns. Code and reason are a result
 * as any other: they must be the same on every server, and a session keeps them for retries.
 *
 * - `position`: the command's position in the array that `apply` received.
 * - `code`: a number of yours. It reaches the proposer as `rejection_code`.
 * - `reason`: a text of yours, in UTF-8. No text is refused: NULL is an empty one, bytes that are not UTF-8 are
 *   replaced, and what is beyond 1 MiB is cut off.
 *
 * In `check`, it keeps the command out of the log, and the reason has at most 4 KiB.
 *
 * Only in `apply` and `check`, on their thread.
 * Errors: RAFT_ERR_ARGUMENT (there is no such position).
 */
int32_t raft_results_reject(raft_results *results,
                            size_t position,
                            int32_t code,
                            const char *reason);

/**
 * Says that a command has changed `key`: the queries that wait for a prefix of it (raft_reply_wait) are asked again
 * after this batch. Keys are any bytes that you choose. It changes no replicated state, and costs little if no query
 * waits.
 *
 * Only in `apply`, on its thread.
 */
int32_t raft_results_wake(raft_results *results,
                          const uint8_t *key,
                          size_t length);

/**
 * Stores the reason why a callback is about to report a failure, and returns 1: `return raft_fail("no memory");`, or in
 * `apply`, `raft_fail("no memory"); return i;`. The reason appears in the group's status, in events and in errors. No
 * text is refused, as in raft_results_reject. NULL: there is no reason.
 *
 * Only in a callback, on its thread.
 */
int32_t raft_fail(const char *reason);

/**
 * Stores the answer to a query, or a snapshot. The bytes are copied, and replace those of an earlier call. Only the
 * memory limits their length.
 *
 * Only in `query` and `save`, on their thread.
 * Errors: RAFT_ERR_MEMORY.
 */
int32_t raft_reply_set(raft_reply *reply,
                       const uint8_t *data,
                       size_t length);

/**
 * Leaves a query open, because the state has no answer yet. It is asked again after `apply` has named a key that
 * begins with `prefix` (raft_results_wake), and after `restore`; perhaps also without a reason. Only the first 256
 * bytes count. Keep nothing about the query. If it may not wait, it ends with RAFT_ERR_DEADLINE_EXCEEDED.
 *
 * Only in `query`, on its thread.
 */
int32_t raft_reply_wait(raft_reply *reply,
                        const uint8_t *prefix,
                        size_t length);

/**
 * Reads the next bytes of a snapshot.
 *
 * - `buffer`, `capacity`: where to put the bytes.
 * - `length`: receives the number of bytes read; 0 at the end of the snapshot, and only there.
 *
 * Only in `restore`, on its thread. Blocks while it reads the disk.
 * Errors: RAFT_ERR_IO.
 */
int32_t raft_snapshot_reader_read(raft_snapshot_reader *reader,
                                  uint8_t *buffer,
                                  size_t capacity,
                                  size_t *length);

/**
 * Reads exactly so many bytes. For a state of fixed length, this is all of `restore`:
 * `return raft_snapshot_reader_read_exact(reader, &state, sizeof state);`
 *
 * Only in `restore`, on its thread. Blocks while it reads the disk.
 * Errors: RAFT_ERR_IO (also if the snapshot is shorter).
 */
int32_t raft_snapshot_reader_read_exact(raft_snapshot_reader *reader,
                                        void *buffer,
                                        size_t length);

/**
 * Reads everything that was not read yet into one buffer. For a state that fits into memory, written by `save`.
 *
 * - `data`: receives the bytes; never NULL after success. They live until `restore` returns.
 * - `length`: receives their number.
 *
 * A second call returns the same buffer.
 * Only in `restore`, on its thread. Blocks while it reads the disk.
 * Errors: RAFT_ERR_IO.
 */
int32_t raft_snapshot_reader_rest(raft_snapshot_reader *reader,
                                  const uint8_t **data,
                                  size_t *length);

/** The revision of the last command that the snapshot covers. Only in `restore`. */
uint64_t raft_snapshot_reader_revision(const raft_snapshot_reader *reader);

/** The term of the last entry that the snapshot covers. Only in `restore`. */
uint64_t raft_snapshot_reader_term(const raft_snapshot_reader *reader);

/** The version that the group had when the snapshot was taken. Only in `restore`. */
uint32_t raft_snapshot_reader_version(const raft_snapshot_reader *reader);

/** The length of the snapshot in bytes, as the state machine wrote it, without its files. Only in `restore`. */
uint64_t raft_snapshot_reader_length(const raft_snapshot_reader *reader);

/* ---- Starting a group -------------------------------------------------------------------------------------------- */

enum {
    /**
     * Bootstrap a new group. All initial members start it with the same members and settings; each of them is a voter.
     * If the directory holds the group already, bootstrapped with the same arguments, continue it: so a program can use
     * the same arguments at every start.
     *
     * If the directory was lost, the start succeeds too, but the server stays in RAFT_ROLE_BOOTSTRAPPING: the other
     * members refuse it (RAFT_EVENT_REFUSED). Add a server with a new id instead, or give the servers names.
     */
    RAFT_START_BOOTSTRAP = 1,
    /**
     * Continue a group that the directory holds.
     *
     * A server with the settings `name` and `initial_members` starts its groups so. If the directory lacks the group,
     * the server bootstraps it with the other initial members if all of them lack it. Otherwise it takes the place of
     * the member with its name, or waits to be added (docs/operations.md). RAFT_START_BOOTSTRAP without members does
     * the same, and takes settings for the group.
     */
    RAFT_START_RESTART = 2,
    /**
     * Join a group that runs elsewhere: wait until its leader adds this server by raft_group_change_members. Until then
     * the server's role is RAFT_ROLE_BOOTSTRAPPING. The server's id must be one that the group has never used. If the
     * directory holds the group already, continue it.
     */
    RAFT_START_JOIN = 3,
};

/** Which group to start, and how. Begin with RAFT_GROUP_OPTIONS_INIT. */
typedef struct raft_group_options {
    /** sizeof(raft_group_options). */
    size_t size;
    /** The group's id, the same on every server; not 0. */
    uint64_t group;
    /** RAFT_START_... */
    uint32_t mode;
    /** Zero. */
    uint32_t reserved0;
    /**
     * With RAFT_START_BOOTSTRAP, all initial members, with this server among them, unless it has `initial_members`;
     * else NULL.
     */
    const raft_member *members;
    /** How many members there are. */
    size_t member_count;
    /** sizeof(raft_member). */
    size_t member_stride;
    /**
     * If the state machine keeps its state on disk by itself, the revision of the last command in that state; else 0.
     * The start fails if the log ends before that command.
     */
    uint64_t applied;
    /**
     * With RAFT_START_BOOTSTRAP, those settings of the group that are not to have their defaults: see
     * raft_group_setting. Else NULL.
     */
    const raft_setting *settings;
    /** How many settings there are. */
    size_t setting_count;
    /**
     * With RAFT_START_JOIN, the addresses of some members, as "host:port". Not all of them need to run, and this
     * server's own address may be among them: so all servers can have one list. At least one is needed.
     * With another mode, NULL.
     */
    const char *const *contacts;
    /** How many addresses there are. */
    size_t contact_count;
    /**
     * In poll mode, the deadline of the state at the start, as `deadline` of raft_state_machine; NULL if it has none.
     */
    const raft_time *deadline;
    /** In poll mode, as `version` of raft_state_machine; else 0. */
    uint32_t version;
    /** In poll mode, as `oldest_version` of raft_state_machine; else 0. */
    uint32_t oldest_version;
} raft_group_options;

/**
 * Starts a group on a server.
 *
 * - `start`: which group, and how.
 * - `state_machine`: copied. What its `user` points to must live until `destroy` is called. That also happens if this
 *   call fails, before it returns: give each call a `user` of its own.
 * - `out`: receives the group. It belongs to the server, unless you release it earlier (raft_group_free).
 *
 * Returns before the group is bootstrapped or has a leader; `event` and raft_group_status tell when. Callbacks may
 * run before it returns. Blocks for some milliseconds. Not in a callback.
 * Errors: RAFT_ERR_STRUCT_SIZE, RAFT_ERR_SETTING, RAFT_ERR_GROUP_EXISTS, RAFT_ERR_GROUP_START, RAFT_ERR_DELETED,
 * RAFT_ERR_STOPPED, RAFT_ERR_OVERLOADED (too many requests of other groups wait: try again, with a new state machine).
 */
int32_t raft_server_start_group(raft_server *server,
                                const raft_group_options *start,
                                const raft_state_machine *state_machine,
                                raft_group **out,
                                raft_error **error);

/**
 * Waiting. Returns when this server knows a leader of the group. Proposals and reads wait for a leader by themselves,
 * so few programs need this call.
 *
 * - `leader`: receives the leader's id. May be NULL.
 *
 * If the time ends, the error is the reason why there is no leader: RAFT_ERR_BOOTSTRAPPING or RAFT_ERR_NOT_LEADER.
 * Errors: RAFT_ERR_REMOVED.
 */
int32_t raft_group_wait_for_leader(raft_group *group,
                                   int64_t timeout_ms,
                                   uint64_t *leader,
                                   raft_error **error);

/* ---- Proposing --------------------------------------------------------------------------------------------------- */

/** The result of a waiting call. */
typedef struct raft_result raft_result;

/** A command to append to a group's log. Zero it before you fill it in. */
typedef struct raft_proposal {
    /** Comes back with the completion. It need not be unique. */
    uint64_t tag;
    /** The bytes of the command. NULL if there are none. */
    const uint8_t *data;
    /** The length of `data` in bytes; at most the setting `max_entry_bytes`. */
    size_t length;
    /**
     * The session of this command (raft_group_open_session); 0 for none. Without a session, the next two fields are 0,
     * too.
     */
    uint64_t session;
    /**
     * The command's sequence in its session. A client counts its commands from 1. A retry has the sequence of the
     * first try, and no other command has it.
     */
    uint64_t sequence;
    /**
     * With one command at a time, set it to `sequence`. In general, it is the lowest sequence that the client may
     * still retry. The client has the results of all commands below it, and the group forgets them. `sequence` must be
     * less than `lowest_outstanding` + 1024: a client with more open commands waits for the oldest.
     */
    uint64_t lowest_outstanding;
} raft_proposal;

/**
 * Waiting. Proposes one command, and returns when this server has applied it.
 *
 * Any server accepts proposals. One that does not lead forwards them to the leader, unless the setting `forwarding` is
 * off. If there is no leader at the moment, the call waits for one, except with that setting.
 *
 * - `data`, `length`: the bytes of the command.
 * - `out`: receives what `apply` answered. Release it with raft_result_free. May be NULL if you do not need it.
 *
 * Errors: RAFT_ERR_TOO_LARGE, RAFT_ERR_REJECTED, RAFT_ERR_RESULT_TOO_LARGE (the command is applied).
 */
int32_t raft_group_propose(raft_group *group,
                           const uint8_t *data,
                           size_t length,
                           int64_t timeout_ms,
                           raft_result **out,
                           raft_error **error);

/** The bytes of a result; NULL if there are none. They live as long as the result. */
const uint8_t *raft_result_data(const raft_result *result);

/** The length of the result in bytes. */
size_t raft_result_length(const raft_result *result);

/** The revision of the command, as raft_command.revision; for a query, that of the last command in the state. */
uint64_t raft_result_revision(const raft_result *result);

/** The term of the command, as raft_command.term; 0 for a query. */
uint64_t raft_result_term(const raft_result *result);

/** Releases a result. NULL is allowed. */
void raft_result_free(raft_result *result);

/**
 * Submitting. Proposes many commands, in this order: see ORDER at the top of this file. The library accepts all of
 * them or none. Each accepted proposal has a completion of its own. Proposals with and without a session may be mixed.
 *
 * Everything that waits for the library becomes one entry of the log, up to 96 KiB. So one write to the disk serves
 * many commands, whether one call proposed them or many: single proposals are nearly as fast as arrays.
 *
 * - `proposals`, `count`, `stride`: the proposals. A count of 0 does nothing.
 *
 * Errors: RAFT_ERR_TOO_LARGE, RAFT_ERR_SEQUENCE.
 */
int32_t raft_group_propose_submit(raft_group *group,
                                  const raft_proposal *proposals,
                                  size_t count,
                                  size_t stride,
                                  int64_t timeout_ms,
                                  raft_error **error);

/* ---- Sessions ---------------------------------------------------------------------------------------------------- */

/**
 * A session that applies each command exactly once, also if servers fail meanwhile.
 *
 * It numbers its commands, proposes them again while their outcome is unknown, and keeps itself from expiring. The
 * group opens the session with the first command. Use one session for many commands; several threads may use it.
 *
 * A command has an unknown outcome only if its time ends, the server is closed, or the group has ended the
 * session: after `session_expiry_ms` without contact, for `max_sessions` newer ones, or by a recovery.
 * New commands then use the next session. With the setting `forwarding` = off, it is also unknown if this server stops
 * leading: only a client that numbers its commands itself can repeat them elsewhere (raft_group_open_session).
 *
 * The handle ends with raft_session_free or raft_server_free. Like a server's, it is a number, not an address.
 */
typedef struct raft_session raft_session;

/**
 * Makes a session.
 *
 * - `out`: receives it. Release it with raft_session_free.
 */
int32_t raft_session_new(raft_group *group, raft_session **out, raft_error **error);

/**
 * Waiting. Proposes a command until it is applied. The group applies it once.
 *
 * - `data`, `length`, `out`: as in raft_group_propose.
 *
 * Errors: RAFT_ERR_TOO_LARGE, RAFT_ERR_REJECTED, RAFT_ERR_SESSION_EXPIRED (the outcome is unknown),
 * RAFT_ERR_REPLY_FORGOTTEN (the command is applied, but a retry found its result gone: the outstanding results of the
 * session were longer than `session_reply_bytes` together).
 */
int32_t raft_session_propose(raft_session *session,
                             const uint8_t *data,
                             size_t length,
                             int64_t timeout_ms,
                             raft_result **out,
                             raft_error **error);

/**
 * Submitting. Proposes many commands, in this order: see ORDER at the top of this file. The library accepts all of
 * them or none. Each accepted command has a completion of its own, at the group.
 *
 * - `proposals`, `count`, `stride`: the commands. Their `session`, `sequence` and `lowest_outstanding` are 0.
 *
 * Errors: RAFT_ERR_TOO_LARGE.
 */
int32_t raft_session_propose_submit(raft_session *session,
                                    const raft_proposal *proposals,
                                    size_t count,
                                    size_t stride,
                                    int64_t timeout_ms,
                                    raft_error **error);

/**
 * Releases a session. Its commands in progress continue and complete; then the group closes the session. NULL is
 * allowed.
 */
void raft_session_free(raft_session *session);

/**
 * Waiting. Opens a session whose commands the client numbers itself, so that it can repeat a command at another
 * server. A program whose commands all go through its own server uses raft_session_new instead. Within a session, a
 * client can repeat a command whose outcome is unknown, and the group applies it once.
 *
 * - `session`: receives the session's id, which the group never uses again. If the outcome is unknown, open another
 *   session.
 *
 * The client counts its commands from 1, and gives the count as `sequence`. It may repeat a command at any server,
 * with the same `session` and `sequence`, until it ends as applied. Every repetition has the result, the revision and
 * the term of the first.
 *
 * The group remembers the commands from `lowest_outstanding` on, at most 1,024. A client raises
 * `lowest_outstanding` as it receives results in order; with one command at a time, it is the `sequence` of that
 * command. A command below it is not applied any more: it ends with RAFT_ERR_REPLY_FORGOTTEN if it was applied
 * before, and with RAFT_ERR_ABANDONED if not.
 *
 * Ids are below 2^53 and can be guessed from each other, and the sessions of all servers share them. So do not take
 * an id from a client unchecked: a client that uses the session of another client can make its commands fail.
 *
 * A session ends when it is closed, when it is not used for `session_expiry_ms`, or when there are more than
 * `max_sessions` and it was used least recently. A new group does not know it, and a recovery from the loss of a
 * quorum ends it. Its commands then end with RAFT_ERR_SESSION_EXPIRED.
 */
int32_t raft_group_open_session(raft_group *group,
                                int64_t timeout_ms,
                                uint64_t *session,
                                raft_error **error);

/** Submitting. As raft_group_open_session. The completion's result is the session's id: 8 bytes, the lowest first. */
int32_t raft_group_open_session_submit(raft_group *group,
                                       uint64_t tag,
                                       int64_t timeout_ms,
                                       raft_error **error);

/**
 * Waiting. As raft_group_propose, for one command of a session. The call repeats the command if a leader was lost.
 * If the outcome is unknown in the end, you may repeat the call, at this server or at another one.
 *
 * The outcome is that of this call. If an earlier call for the command ended as unknown, the command may have been
 * applied by that one, also when a later call ends as not applied. So remember that, or use a raft_session, which
 * does.
 *
 * - `proposal`, `size`: the command, and sizeof(raft_proposal). Its `tag` is ignored.
 * - `out`: as in raft_group_propose.
 *
 * To submit commands of a session, use raft_group_propose_submit.
 * Errors: RAFT_ERR_TOO_LARGE, RAFT_ERR_SEQUENCE, RAFT_ERR_SESSION_EXPIRED, RAFT_ERR_REPLY_FORGOTTEN,
 * RAFT_ERR_ABANDONED, RAFT_ERR_REJECTED.
 */
int32_t raft_group_propose_in_session(raft_group *group,
                                      const raft_proposal *proposal,
                                      size_t size,
                                      int64_t timeout_ms,
                                      raft_result **out,
                                      raft_error **error);

/**
 * Waiting. Uses a session without a command, so that it does not expire. You may repeat the call after any outcome.
 *
 * Errors: RAFT_ERR_SESSION_EXPIRED.
 */
int32_t raft_group_renew_session(raft_group *group,
                                 uint64_t session,
                                 int64_t timeout_ms,
                                 raft_error **error);

/** Submitting. As raft_group_renew_session. */
int32_t raft_group_renew_session_submit(raft_group *group,
                                        uint64_t tag,
                                        uint64_t session,
                                        int64_t timeout_ms,
                                        raft_error **error);

/** Waiting. Ends a session. You may repeat the call after any outcome. */
int32_t raft_group_close_session(raft_group *group,
                                 uint64_t session,
                                 int64_t timeout_ms,
                                 raft_error **error);

/** Submitting. As raft_group_close_session. */
int32_t raft_group_close_session_submit(raft_group *group,
                                        uint64_t tag,
                                        uint64_t session,
                                        int64_t timeout_ms,
                                        raft_error **error);

/* ---- Reading ----------------------------------------------------------------------------------------------------- */

enum {
    /**
     * The state covers every write that completed before the read began, at any server. It costs the leader one round
     * trip to a majority, which all waiting reads share, and another server one more to the leader.
     */
    RAFT_READ_LINEARIZABLE = 1,
    /**
     * The state covers every command up to a given revision; the read waits for it at this server, however long that
     * takes. Give the revision of your last write to read your own writes, or that of your last read to never read an
     * older state. The read fails with RAFT_ERR_COMPACTED if the group was bootstrapped anew or recovered since it gave
     * that revision.
     */
    RAFT_READ_AT_LEAST = 2,
    /** The present state of this server, whatever it covers. */
    RAFT_READ_STALE = 3,
    /**
     * As RAFT_READ_LINEARIZABLE, but without a round trip while the leader has a lease. This needs `lease_ms` in the
     * group's settings; else it is the same. It relies on clocks: the monotonic clocks of all members must run at rates
     * within a tenth of each other, and no machine may be suspended or migrated live.
     */
    RAFT_READ_LEASE = 4,
    /**
     * Add this to one of the others, for a query: `query` may then leave it open until the state has an answer
     * (raft_reply_wait). When `timeout_ms` is over, it is asked for the last time, which may take a second more. The
     * consistency holds for the first look at the state.
     */
    RAFT_READ_WAIT = 256,
};

/** A read to submit. Zero it before you fill it in. */
typedef struct raft_read {
    /** Comes back with the completion. It need not be unique. */
    uint64_t tag;
    /** RAFT_READ_... */
    uint32_t consistency;
    /** Zero. */
    uint32_t reserved0;
    /** With RAFT_READ_AT_LEAST, the revision of a command; else 0. */
    uint64_t revision;
    /** The bytes for `query`. NULL if there are none. */
    const uint8_t *data;
    /** The length of `data` in bytes. */
    size_t length;
} raft_read;

/**
 * Waiting. Asks the state machine, by its callback `query`.
 *
 * - `consistency`: RAFT_READ_...
 * - `revision`: with RAFT_READ_AT_LEAST, the revision of a command; else 0.
 * - `request`, `length`: passed to `query`; at most `queue_bytes` - 64 bytes.
 * - `out`: receives the answer, and the revision of the last command in the state that answered. Release it with
 *   raft_result_free.
 *
 * Errors: RAFT_ERR_CALLBACK (`query` failed), RAFT_ERR_TOO_LARGE (the request is), RAFT_ERR_DEADLINE_EXCEEDED
 * (the state had no answer in the end).
 */
int32_t raft_group_query(raft_group *group,
                         uint32_t consistency,
                         uint64_t revision,
                         const uint8_t *request,
                         size_t length,
                         int64_t timeout_ms,
                         raft_result **out,
                         raft_error **error);

/**
 * Submitting. Asks the state machine many queries. The library accepts all of them or none. Each has a completion of
 * its own, whose `result` is the answer, and whose `revision` is that of the last command in the state.
 *
 * - `reads`, `count`, `stride`: the queries. A count of 0 does nothing.
 */
int32_t raft_group_query_submit(raft_group *group,
                                const raft_read *reads,
                                size_t count,
                                size_t stride,
                                int64_t timeout_ms,
                                raft_error **error);

/**
 * Waiting. Returns when this server's state is as fresh as `consistency` demands. For programs that read their state
 * directly, without `query`.
 *
 * - `consistency`, `revision`: as in raft_group_query.
 * - `out`: receives the revision of the last command that is applied. May be NULL.
 */
int32_t raft_group_read_barrier(raft_group *group,
                                uint32_t consistency,
                                uint64_t revision,
                                int64_t timeout_ms,
                                uint64_t *out,
                                raft_error **error);

/**
 * Submitting. As raft_group_read_barrier, for many reads. Their `data` is NULL. The `revision` of each completion is
 * that of the last command that is applied.
 *
 * - `reads`, `count`, `stride`: the reads. A count of 0 does nothing.
 */
int32_t raft_group_read_barrier_submit(raft_group *group,
                                       const raft_read *reads,
                                       size_t count,
                                       size_t stride,
                                       int64_t timeout_ms,
                                       raft_error **error);

/* ---- Clients ----------------------------------------------------------------------------------------------------- */

/**
 * A client of a group: a program that is no member, and uses the group's state machine over the network. The members
 * need the setting `client_listen`. Several threads may use it.
 *
 * It has one connection with many calls in flight, and one thread. It finds the leader, and leaves a member that fails
 * or makes no progress. Calls are tried again until their time is over. Each command is applied at most once, and
 * never after one that the client proposed later: it keeps a session for that.
 *
 * Any call may fail with RAFT_ERR_UNAVAILABLE or the last refusal of a member, or with RAFT_ERR_AUTH. The completions
 * of submitted calls come from raft_client_dispatch. After fork(2), the child's first call connects anew, with a new
 * session. The calls of the parent do not end there.
 *
 * The handle ends with raft_client_free. Like a server's, it is a number, not an address.
 */
typedef struct raft_client raft_client;

/**
 * Makes a client, which begins to connect. docs/clients.md has a guide.
 *
 * - `cluster`: the name of the members' cluster.
 * - `addresses`: the `client_listen` of one member or more, as "host:port", separated by commas. The client learns the
 *   others.
 * - `settings`: from the table below. NULL if there are none.
 * - `out`: receives the client. Release it with raft_client_free.
 *
 * | name             | default   | meaning                                                                    |
 * |------------------|-----------|----------------------------------------------------------------------------|
 * | credentials_file |           | a file from `raftctl credentials`                                          |
 * | tls_...          |           | or certificates: tls_ca, tls_certificate, tls_key and tls_identity         |
 * | plaintext        | loopback  | without either: "anywhere" allows members on other machines, too           |
 * | name             | anonymous | without either: the name that the state machine sees. Nothing proves it    |
 * | group            | 1         | the group                                                                  |
 * | queue_bytes      | 16777216  | what the open commands may hold, and what the open queries may             |
 *
 * Blocks while it reads the files of the credentials.
 * Errors: RAFT_ERR_SETTING, RAFT_ERR_IO.
 */
int32_t raft_client_connect(const char *cluster,
                            const char *addresses,
                            const raft_setting *settings,
                            size_t setting_count,
                            raft_client **out,
                            raft_error **error);

/**
 * Waiting. Proposes one command, and returns its result.
 *
 * - `data`, `length`, `out`: as in raft_group_propose.
 *
 * Errors: RAFT_ERR_TOO_LARGE, RAFT_ERR_REJECTED (by `apply`; or by `check`, and then it is not applied),
 * RAFT_ERR_SESSION_EXPIRED, RAFT_ERR_REPLY_FORGOTTEN, RAFT_ERR_RESULT_TOO_LARGE.
 */
int32_t raft_client_propose(raft_client *client,
                            const uint8_t *data,
                            size_t length,
                            int64_t timeout_ms,
                            raft_result **out,
                            raft_error **error);

/**
 * Submitting. Proposes many commands, in this order. The library accepts all of them or none.
 *
 * - `proposals`, `count`, `stride`: as in raft_group_propose_submit. Their `session` is 0.
 *
 * Errors: RAFT_ERR_TOO_LARGE, RAFT_ERR_OVERLOADED (the open calls hold all of `queue_bytes`).
 */
int32_t raft_client_propose_submit(raft_client *client,
                                   const raft_proposal *proposals,
                                   size_t count,
                                   size_t stride,
                                   int64_t timeout_ms,
                                   raft_error **error);

/**
 * Waiting. Asks the state machine, as raft_group_query does. If a member fails while the query waits, it continues at
 * another one.
 *
 * Errors: RAFT_ERR_CALLBACK (`query` failed), RAFT_ERR_TOO_LARGE, RAFT_ERR_DEADLINE_EXCEEDED.
 */
int32_t raft_client_query(raft_client *client,
                          uint32_t consistency,
                          uint64_t revision,
                          const uint8_t *request,
                          size_t length,
                          int64_t timeout_ms,
                          raft_result **out,
                          raft_error **error);

/** Submitting. Asks many queries, as raft_group_query_submit does. */
int32_t raft_client_query_submit(raft_client *client,
                                 const raft_read *reads,
                                 size_t count,
                                 size_t stride,
                                 int64_t timeout_ms,
                                 raft_error **error);

/**
 * Ends the submitted calls with this tag now, with RAFT_ERR_CANCELLED. A command that was sent ends as unknown. Does
 * nothing if they have ended, or if the handle is invalid.
 */
void raft_client_cancel(raft_client *client,
                        uint64_t tag);

/**
 * Takes the completions of submitted calls, and passes them to `completed`, on this thread. If there is none, it waits
 * for one until `timeout_ms` is over, and then returns RAFT_OK without a call. Several threads may call it.
 *
 * - `completed`: as that of a state machine, but it may make any call.
 * - `stride`: sizeof(raft_completion).
 *
 * Blocks for `timeout_ms`.
 * Errors: RAFT_ERR_END (the client is closed, and no completion is left).
 */
int32_t raft_client_dispatch(raft_client *client,
                             void (*completed)(void *user,
                                               const raft_completion *completions,
                                               size_t count),
                             void *user,
                             size_t stride,
                             int64_t timeout_ms,
                             raft_error **error);

/**
 * A descriptor for your event loop. It is readable while raft_client_dispatch has completions, and after the client is
 * closed. Only wait on it: do not read, write or close it. It stays the same when the client changes to another
 * member. A forked child has another one.
 *
 * - `out`: receives it.
 */
int32_t raft_client_descriptor(raft_client *client,
                               int *out,
                               raft_error **error);

/**
 * A number that stands for the lineage of the group; 0 until a member has answered, and for an invalid handle. It
 * changes when the group is recovered or bootstrapped anew. What the client has from before, such as a revision, means
 * nothing then.
 */
uint64_t raft_client_lineage(raft_client *client);

/**
 * Closes a client. Its open calls end with RAFT_ERR_CLOSED; commands that were sent, as unknown. raft_client_dispatch
 * still has their completions. Does nothing if the handle is invalid. Blocks until the client's thread has ended.
 */
void raft_client_close(raft_client *client);

/**
 * Closes and releases a client, with the completions that were not taken. NULL is allowed. Blocks as
 * raft_client_close does.
 */
void raft_client_free(raft_client *client);

/* ---- Snapshots --------------------------------------------------------------------------------------------------- */

/**
 * Waiting. Takes a snapshot of the state machine now. The library also takes snapshots by itself, whenever the log has
 * grown long enough.
 *
 * - `out`: receives the revision of the last command that the snapshot covers. May be NULL.
 *
 * Errors: RAFT_ERR_BUSY (a snapshot is in progress, or no entry was applied since the last one), RAFT_ERR_CALLBACK.
 */
int32_t raft_group_snapshot(raft_group *group,
                            int64_t timeout_ms,
                            uint64_t *out,
                            raft_error **error);

/** Submitting. As raft_group_snapshot. The completion's `revision` is that of the last command that it covers. */
int32_t raft_group_snapshot_submit(raft_group *group,
                                   uint64_t tag,
                                   int64_t timeout_ms,
                                   raft_error **error);

/**
 * Adds a file to a snapshot, or a folder with all files below it.
 *
 * - `name`: what `restore` finds it as in its folder. A relative path of up to 1,024 bytes of UTF-8, such as
 *   "tables/1.db", without `.`, `..` and control characters.
 * - `path`: where it is now. Symbolic links are followed. Permissions, times and empty folders are not kept.
 *
 * After the callback, the library copies the files into its own snapshot, on the thread "raft-pack". They must not
 * change until `snapshot_release`, which may remove them: if one changes, the snapshot is aborted. A server that needs
 * the snapshot is sent only those blocks of the files that its own latest snapshot lacks. All files together may have
 * 1 TiB, and their list 1 MiB: 16 bytes and the name for each.
 *
 * Only in `snapshot_files`, on its thread.
 * Errors: RAFT_ERR_ARGUMENT. The snapshot is aborted then, with the reason, whatever the callback returns.
 */
int32_t raft_snapshot_files_add(raft_snapshot_files *files,
                                const char *name,
                                const char *path);

/**
 * Gives the files of a snapshot, in a new folder in the data directory. They are verified and synced. They are copies
 * that belong to you: change them, or move them away. The library removes what is left after `restore`, or at the next
 * start if the process dies. If the snapshot has files and `restore` does not get them, the restore fails.
 *
 * - `path`: receives the absolute path of the folder, which lives until `restore` returns; NULL if the snapshot has no
 *   files.
 *
 * Only in `restore`, on its thread. The first call blocks while it writes the files.
 * Errors: RAFT_ERR_IO, as on a full disk. The reason is stored as by raft_fail: just return the status.
 */
int32_t raft_snapshot_reader_folder(raft_snapshot_reader *reader,
                                    const char **path);

/**
 * Waiting. Writes a backup of the group into a new file, as `raftctl backup` does. It has every command that was
 * acknowledged before this call. The file is verified, and gets its name when it is durable.
 *
 * - `path`: the file, which must not exist. Only its owner can read it.
 * - `timeout_ms`: for the answer of the leader, and for catching up with it. Writing has no limit.
 *
 * Errors: as raft_group_snapshot; RAFT_ERR_IO. There is no new file then.
 */
int32_t raft_group_backup(raft_group *group,
                          const char *path,
                          int64_t timeout_ms,
                          raft_error **error);

/* ---- Changing members and leader --------------------------------------------------------------------------------- */

enum {
    /**
     * Add a server, under an id that the group has never used. Fields: `id`, `address`, `role` (0 is
     * RAFT_MEMBER_VOTER), `priority`, `metadata`.
     */
    RAFT_CHANGE_ADD = 1,
    /** Remove a member. Fields: `id`. */
    RAFT_CHANGE_REMOVE = 2,
    /** Promote a learner, or demote a voter. Fields: `id`, `role`. */
    RAFT_CHANGE_SET_ROLE = 3,
    /** Change how much a member is preferred as the leader. Fields: `id`, `priority`. */
    RAFT_CHANGE_SET_PRIORITY = 4,
    /** Change a member's address. Fields: `id`, `address`. */
    RAFT_CHANGE_SET_ADDRESS = 5,
    /** Change a member's metadata. Fields: `id`, `metadata`, `metadata_length`. */
    RAFT_CHANGE_SET_METADATA = 6,
    /** Replace the group's settings. Fields: `settings`, `setting_count`. */
    RAFT_CHANGE_SET_SETTINGS = 7,
    /**
     * Set the group's wall time to that of the voters' clocks, however far that is. Only this lets
     * raft_command.wall_time go back. It takes effect up to two heartbeat intervals after the change has ended. No
     * fields.
     */
    RAFT_CHANGE_RESET_WALL_TIME = 8,
};

/** One part of a membership change. Zero it, then set `kind` and the fields that belong to that kind. */
typedef struct raft_member_change {
    /** RAFT_CHANGE_... */
    uint32_t kind;
    /** RAFT_MEMBER_... */
    uint32_t role;
    /** As raft_member.priority. */
    int32_t priority;
    /** Zero. */
    uint32_t reserved0;
    /** The server's id. */
    uint64_t id;
    /** The address that the other members connect to: "host:port". */
    const char *address;
    /** As raft_member.metadata. */
    const uint8_t *metadata;
    /** The length of `metadata` in bytes; at most 1,024. */
    size_t metadata_length;
    /** The new settings: see raft_group_setting. The others get their defaults. */
    const raft_setting *settings;
    /** How many settings there are. */
    size_t setting_count;
} raft_member_change;

/**
 * Tells one of the settings that all members of a group share. They are part of its log: give them when it is
 * bootstrapped (raft_group_options), and change them with RAFT_CHANGE_SET_SETTINGS.
 *
 * | key                 | default | meaning                                                                          |
 * |---------------------|---------|----------------------------------------------------------------------------------|
 * | lease_ms            | 0       | a follower promises so long not to vote for another leader: see RAFT_READ_LEASE. |
 * |                     |         | 0: no leases. At most election_timeout_ms                                        |
 * | session_expiry_ms   | 3600000 | a session expires that is not used for so much of the group's time; at least 100 |
 * | max_sessions        | 4096    | one more ends the least recently used of the name with the most; at least 1      |
 * | session_reply_bytes | 65536   | results that one session keeps for retries                                       |
 *
 * - `out`: receives the present value, as text without a NUL. Release it with raft_result_free.
 *
 * Errors: RAFT_ERR_SETTING, RAFT_ERR_BOOTSTRAPPING.
 */
int32_t raft_group_setting(raft_group *group,
                           const char *key,
                           raft_result **out,
                           raft_error **error);

/**
 * Waiting; at the leader. Changes the members of the group. All parts of `changes` are one change: the voters change
 * together or not at all.
 *
 * A server that you add must run already, started with RAFT_START_JOIN. The leader connects to it, sends it the log,
 * and promotes it when it has caught up. Then the voters change by joint consensus.
 *
 * The change ends when the new server has the log on its disk. Its state machine may still be applying it: until it
 * has, linearizable reads at that server wait.
 *
 * - `changes`, `count`, `stride`: the parts of the change.
 * - `timeout_ms`: shortly before it is over (a quarter of it, at most a second), the change is aborted if a new voter
 *   cannot be reached or has not caught up. The servers that the change added are then removed again, but new
 *   addresses, priorities, metadata and settings may stay. Once the voters have begun to change, it always completes.
 * - `out`: receives the index of the entry that completed the change. May be NULL.
 *
 * If the leader loses leadership, the outcome is unknown: the next leader continues the change, and raft_group_members
 * shows the result.
 * Errors: RAFT_ERR_STRUCT_SIZE, RAFT_ERR_INVALID, RAFT_ERR_DEADLINE_EXCEEDED, RAFT_ERR_CANCELLED, RAFT_ERR_BUSY
 * (another change or a leadership transfer is in progress).
 */
int32_t raft_group_change_members(raft_group *group,
                                  const raft_member_change *changes,
                                  size_t count,
                                  size_t stride,
                                  int64_t timeout_ms,
                                  uint64_t *out,
                                  raft_error **error);

/**
 * Submitting. As raft_group_change_members. The completion's `index` is that of the entry that completed the change.
 */
int32_t raft_group_change_members_submit(raft_group *group,
                                         uint64_t tag,
                                         const raft_member_change *changes,
                                         size_t count,
                                         size_t stride,
                                         int64_t timeout_ms,
                                         raft_error **error);

/**
 * Waiting; at the leader. Cancels the membership change in progress, and removes the servers that it added.
 *
 * - `out`: receives the index of the entry that cancelled the change. May be NULL.
 *
 * Errors: RAFT_ERR_INVALID (there is no change, or its voters have begun to change).
 */
int32_t raft_group_cancel_change(raft_group *group,
                                 int64_t timeout_ms,
                                 uint64_t *out,
                                 raft_error **error);

/**
 * Submitting. As raft_group_cancel_change. The completion's `index` is that of the entry that cancelled the change.
 */
int32_t raft_group_cancel_change_submit(raft_group *group,
                                        uint64_t tag,
                                        int64_t timeout_ms,
                                        raft_error **error);

/**
 * Waiting; at the leader. Transfers leadership, and returns when the other server leads. Meanwhile proposals are
 * refused with RAFT_ERR_TRANSFERRING.
 *
 * - `to`: the next leader, which must be a voter; or 0 for the voter with the highest priority, and among equals the
 *   one with the longest log. One that did not take over the last time comes last.
 * - `timeout_ms`: the transfer is aborted shortly before it is over, as a change is. The present leader then continues.
 *   It also aborts when `to` has not answered for an election timeout, or does not take over within three of them, as
 *   with a full disk.
 *
 * Errors: RAFT_ERR_BUSY (another transfer is in progress), RAFT_ERR_DEADLINE_EXCEEDED, RAFT_ERR_CANCELLED,
 * RAFT_ERR_INVALID (`to` leads already, does not vote or does not answer, or no other voter can lead).
 */
int32_t raft_group_transfer_leadership(raft_group *group,
                                       uint64_t to,
                                       int64_t timeout_ms,
                                       raft_error **error);

/** Submitting. As raft_group_transfer_leadership. */
int32_t raft_group_transfer_leadership_submit(raft_group *group,
                                              uint64_t tag,
                                              uint64_t to,
                                              int64_t timeout_ms,
                                              raft_error **error);

/**
 * Waiting; at the leader. Cancels the leadership transfer in progress, and accepts proposals again. If the other
 * server was already told to campaign, it may still become the leader.
 *
 * Errors: RAFT_ERR_INVALID (no transfer is in progress).
 */
int32_t raft_group_cancel_transfer(raft_group *group,
                                   int64_t timeout_ms,
                                   raft_error **error);

/** Submitting. As raft_group_cancel_transfer. */
int32_t raft_group_cancel_transfer_submit(raft_group *group,
                                          uint64_t tag,
                                          int64_t timeout_ms,
                                          raft_error **error);

/* ---- Stopping and deleting a group ------------------------------------------------------------------------------- */

/**
 * Waiting. Stops a group on this server, as raft_server_close would. It keeps its log and its snapshots, and stays a
 * member: to the others it is down. A leader hands over first.
 *
 * The state machine gets what was on its way to it, and the completions of all open requests. Then `destroy` is called,
 * and this call returns. raft_server_start_group can start the group again, also one that a failure had stopped. The
 * old handle keeps its last status, and refuses requests with RAFT_ERR_STOPPED. Stopping again does nothing.
 *
 * Errors: RAFT_ERR_TIMEOUT (a callback or the disk is still busy. The group takes no part any more: call this again to
 * wait for the rest).
 */
int32_t raft_group_stop(raft_group *group,
                        int64_t timeout_ms,
                        raft_error **error);

/**
 * Submitting. As raft_group_stop. `destroy` comes soon after the completion. A group that has ended already refuses it.
 */
int32_t raft_group_stop_submit(raft_group *group,
                               uint64_t tag,
                               int64_t timeout_ms,
                               raft_error **error);

/**
 * Waiting. Deletes a group on all its members, and returns when that is committed. Any member takes the call. It needs
 * a quorum, and fails as a proposal does. You may repeat it after any outcome.
 *
 * On each member, the group's log and snapshots are freed, `event` gets RAFT_EVENT_DELETED, and the group ends as by
 * raft_group_stop. This call waits for that here, too, as far as its time allows. A member that is down, or has not
 * started the group, learns of it when it is connected to another one. Members keep 40 bytes of the group for ever, and
 * refuse its id with RAFT_ERR_DELETED.
 */
int32_t raft_group_delete(raft_group *group,
                          int64_t timeout_ms,
                          raft_error **error);

/** Submitting. As raft_group_delete. A group that has ended here already refuses it. */
int32_t raft_group_delete_submit(raft_group *group,
                                 uint64_t tag,
                                 int64_t timeout_ms,
                                 raft_error **error);

/**
 * Releases the handle of a group, which takes a few kilobytes. Do so after the group is stopped or deleted: a group
 * that runs goes on. NULL is allowed. Also in a callback.
 */
void raft_group_free(raft_group *group);

/* ---- Consistency checks ------------------------------------------------------------------------------------------ */

enum {
    /** The length of a state's digest in bytes. */
    RAFT_DIGEST_BYTES = 32,
};

enum {
    /** A majority agrees, and no other answer differs. */
    RAFT_CHECK_AGREED = 1,
    /** A majority agrees, and other replicas differ. The group stops on the servers that differ. */
    RAFT_CHECK_DIVERGED = 2,
    /** Replicas differ, and no majority agrees. The correct state is not known, and no server stops. */
    RAFT_CHECK_SPLIT = 3,
    /** No answer differs, but fewer than a majority gave a digest. */
    RAFT_CHECK_UNDECIDED = 4,
};

enum {
    /** The replica gave a digest. */
    RAFT_ANSWER_GIVEN = 1,
    /**
     * The replica has no digest for this entry: its state machine has no `digest`, or `digest` failed, or the state was
     * already past the entry.
     */
    RAFT_ANSWER_UNABLE = 2,
    /** The replica did not answer in time. */
    RAFT_ANSWER_MISSING = 3,
};

/** The result of a consistency check: the digests of a group's replicas at one entry. */
typedef struct raft_consistency_check raft_consistency_check;

/** The answer of one replica. */
typedef struct raft_replica_digest {
    /** The server's id. */
    uint64_t server;
    /** RAFT_ANSWER_... */
    uint32_t answer;
    /** 1 if the digest differs from that of the majority, so that the group stops on this server; else 0. */
    uint32_t differs;
    /** With RAFT_ANSWER_GIVEN, what the callback `digest` wrote; else zeros. */
    uint8_t digest[RAFT_DIGEST_BYTES];
    /** With RAFT_ANSWER_GIVEN, a checksum of the group's sessions, which are compared, too; else 0. */
    uint32_t sessions;
    /** Zero. */
    uint32_t reserved0;
} raft_replica_digest;

/**
 * Waiting; at the leader. Compares the states of all replicas, to find one that differs because of a defect in the
 * state machine or in the memory.
 *
 * The leader appends an entry. Each replica computes its `digest` when it has applied everything up to that entry, and
 * the leader compares the digests. If they differ, all members are notified (RAFT_EVENT_DIVERGED). If a majority of
 * the voters agrees, the group stops on every server whose state differs, and stops there again after a restart. A
 * leader whose own state differs transfers leadership first. docs/operations.md says what to do then.
 *
 * - `timeout_ms`: the leader waits for answers until shortly before it is over. It still compares answers that come
 *   later, as long as it leads.
 * - `out`: receives the result. Release it with raft_consistency_check_free.
 *
 * You may repeat the call after any outcome.
 * Errors: RAFT_ERR_BUSY (another consistency check is in progress), RAFT_ERR_DEADLINE_EXCEEDED (this server did not
 * apply the entry in time).
 */
int32_t raft_group_check_consistency(raft_group *group,
                                     int64_t timeout_ms,
                                     raft_consistency_check **out,
                                     raft_error **error);

/**
 * Submitting. As raft_group_check_consistency. The completion's `index` is the entry;
 * raft_group_last_consistency_check then has the result.
 */
int32_t raft_group_check_consistency_submit(raft_group *group,
                                            uint64_t tag,
                                            int64_t timeout_ms,
                                            raft_error **error);

/**
 * Copies the latest consistency check that this server knows of since it was opened: one that it made as the leader,
 * or one that found a difference.
 *
 * - `out`: receives the result. Release it with raft_consistency_check_free.
 *
 * Errors: RAFT_ERR_BUSY (no consistency check has ended yet).
 */
int32_t raft_group_last_consistency_check(raft_group *group,
                                          raft_consistency_check **out,
                                          raft_error **error);

/** The entry at which the replicas were compared; 0 for NULL. */
uint64_t raft_consistency_check_index(const raft_consistency_check *check);

/** RAFT_CHECK_...; 0 for NULL. */
uint32_t raft_consistency_check_result(const raft_consistency_check *check);

/** How many replicas there are; 0 for NULL. */
size_t raft_consistency_check_count(const raft_consistency_check *check);

/**
 * The answer at a position, which counts from 0, in order of the servers' ids; NULL behind the last. It lives as
 * long as `check`.
 */
const raft_replica_digest *raft_consistency_check_at(const raft_consistency_check *check,
                                                     size_t position);

/** Releases a consistency check. NULL is allowed. */
void raft_consistency_check_free(raft_consistency_check *check);

/* ---- Status ------------------------------------------------------------------------------------------------------ */

enum {
    /** The length of a text in a status, with its NUL. A longer text is cut. */
    RAFT_STATUS_TEXT_BYTES = 256,
};

enum {
    /** The log is written past the page cache. */
    RAFT_DISK_DIRECT = 1,
    /** The log is written through the page cache and then synced, because the file system has no direct writes. */
    RAFT_DISK_BUFFERED = 2,
};

enum {
    /** The group is not bootstrapped yet, or has not added this server yet. */
    RAFT_ROLE_BOOTSTRAPPING = 1,
    /** The server follows a leader, or waits for one. */
    RAFT_ROLE_FOLLOWER = 2,
    /** The server asks the others whether they would vote for it. */
    RAFT_ROLE_PRE_CANDIDATE = 3,
    /** The server asks for votes. */
    RAFT_ROLE_CANDIDATE = 4,
    /**
     * The server leads, as far as it knows. For about an election timeout, or while this process is suspended, another
     * server may lead already, in a higher term. So the role is not a lock: a device that obeys the leader must refuse
     * lower terms.
     */
    RAFT_ROLE_LEADER = 5,
};

enum {
    /** There is no membership change in progress. */
    RAFT_PHASE_NONE = 0,
    /** New voters catch up. The change can be cancelled, and is aborted at its deadline. */
    RAFT_PHASE_LEARNING = 1,
    /**
     * The voters change: every decision needs a majority of the former voters and a majority of the new ones. The
     * change always completes.
     */
    RAFT_PHASE_JOINT = 2,
};

/** The status of a server. */
typedef struct raft_server_info {
    /** Set it to sizeof(raft_server_info) before the call. The library stores how many bytes it has filled in. */
    size_t size;
    /** The server's id. */
    uint64_t id;
    /** Random bytes that were made with the data directory. */
    uint8_t identity[16];
    /** How many times the data directory was opened. */
    uint64_t incarnation;
    /** The port that the server listens on. */
    uint32_t port;
    /** How the log is written: RAFT_DISK_... */
    uint32_t disk;
    /** 1 if the server has recovered its log and exchanges messages with its peers; else 0. */
    uint32_t ready;
    /** 1 if the server stopped because of a failure; else 0. */
    uint32_t stopped;
    /** 1 if the server is closed; else 0. */
    uint32_t closed;
    /** The port for clients; 0 without the setting `client_listen`. */
    uint32_t client_port;
    /** The bytes of requests that wait for the library's loop. */
    uint64_t queued_bytes;
    /** How many peers are connected. */
    uint64_t connected_peers;
    /** How many writes the log had since the server was opened. */
    uint64_t log_writes;
    /** The length of the log in bytes, of all groups together. */
    uint64_t log_bytes;
    /** Why the server stopped; else empty. */
    char stopped_reason[RAFT_STATUS_TEXT_BYTES];
} raft_server_info;

/** The status of a group on a server. */
typedef struct raft_group_info {
    /** Set it to sizeof(raft_group_info) before the call. The library stores how many bytes it has filled in. */
    size_t size;
    /** The group's id. */
    uint64_t group;
    /** What this server does in the group: RAFT_ROLE_... */
    uint32_t role;
    /** 1 if the group has stopped on this server, or is deleted; else 0. */
    uint32_t stopped;
    /** The current term. */
    uint64_t term;
    /** The leader, as far as this server knows; else 0. */
    uint64_t leader;
    /** The last entry of the log. */
    uint64_t last_index;
    /** The last entry on this server's disk. */
    uint64_t durable_index;
    /** The last entry that this server knows to be committed. */
    uint64_t commit_index;
    /** The last entry that the state machine has applied. */
    uint64_t applied_index;
    /** The last entry that the latest snapshot covers; 0 without a snapshot. */
    uint64_t snapshot_index;
    /** Why the group stopped; else empty. */
    char stopped_reason[RAFT_STATUS_TEXT_BYTES];
    /** The entry that removed this server from the group, as far as it knows; else 0. */
    uint64_t removed_index;
    /** The server to which this leader is transferring leadership; else 0. */
    uint64_t transferring_to;
    /**
     * The highest id of a member or of a removed server. Every higher one is free for a new server. 0 before the
     * group is bootstrapped.
     */
    uint64_t highest_id;
    /**
     * How far the membership change in progress is, RAFT_PHASE_...; raft_group_members tells what each member becomes.
     */
    uint32_t change_phase;
    /** Zero. */
    uint32_t reserved0;
    /**
     * When the change is aborted if it is still in RAFT_PHASE_LEARNING, as a raft_command.log_time; 0 without a
     * change.
     */
    uint64_t change_deadline;
    /**
     * If the group stopped because this server's state differs from that of a majority, the entry at which they were
     * compared; else 0.
     */
    uint64_t diverged_index;
    /** The entry at which the replicas were last compared; 0 before the first consistency check. */
    uint64_t digest_index;
    /** The result of that check, RAFT_CHECK_...; 0 before the first. */
    uint32_t check_result;
    /** Zero. */
    uint32_t reserved1;
    /** The first entry that the log still holds. Earlier entries are only in the snapshot. */
    uint64_t first_index;
    /** The revision of the last command that the state machine has applied. */
    uint64_t applied_revision;
    /** With RAFT_ROLE_BOOTSTRAPPING, why the group is not bootstrapped here yet; else empty. */
    char not_bootstrapped_reason[RAFT_STATUS_TEXT_BYTES];
    /**
     * For how many milliseconds this server has heard from no leader; 0 at the leader. If it never heard from one,
     * since the server was opened.
     */
    uint64_t leader_silence_ms;
    /**
     * If the disk has damaged the snapshot or entries: the file, or the entry that this server waits for and what
     * members answered; else empty.
     */
    char damage[RAFT_STATUS_TEXT_BYTES];
    /**
     * The version of the group's state machine that is known to be committed. It never goes back. So a command that you
     * propose after you have seen a version here is applied at that version or at a later one.
     */
    uint32_t version;
    /** The library's format that the group uses. */
    uint32_t format;
    /** If the program of this server is too old or too new to follow the group, why; else empty. */
    char outdated_reason[RAFT_STATUS_TEXT_BYTES];
} raft_group_info;

/**
 * Copies the status of a server. Also after raft_server_close.
 *
 * - `info`: set its `size` before the call.
 *
 * Errors: RAFT_ERR_STRUCT_SIZE.
 */
int32_t raft_server_status(raft_server *server, raft_server_info *info, raft_error **error);

/**
 * Copies the status of a group on this server. Also after raft_server_close.
 *
 * - `info`: set its `size` before the call.
 *
 * Errors: RAFT_ERR_STRUCT_SIZE.
 */
int32_t raft_group_status(raft_group *group, raft_group_info *info, raft_error **error);

/**
 * Tells the group's time now: what a command would get that the leader appends at this moment. It writes nothing to
 * the log.
 *
 * It is this server's estimate. A follower is behind by the delay of a heartbeat, and the next call may give a little
 * less. So a state machine must not use it: it has the times of its commands.
 *
 * Errors: RAFT_ERR_NOT_LEADER (since the group started here, it has applied no entry of a leader that it heard).
 */
int32_t raft_group_time(raft_group *group,
                        raft_time *now,
                        raft_error **error);

/* ---- Watching ---------------------------------------------------------------------------------------------------- */

enum {
    /** A group or the server stopped, or replicas differ: look at it now. */
    RAFT_LOG_ERROR = 1,
    /** Something is wrong, and the groups continue. */
    RAFT_LOG_WARNING = 2,
    /** Normal operation: elections, members, snapshots. */
    RAFT_LOG_INFO = 3,
};

/** Numbers of a group on this server. Counters begin with 0 when the server is opened. */
typedef struct raft_metrics {
    /** Set it to sizeof(raft_metrics) before the call. The library stores how many bytes it has filled in. */
    size_t size;
    /** Commands that were proposed at this server. */
    uint64_t proposals;
    /** Commands that the state machine has applied. */
    uint64_t applied;
    /** Committed entries that the state machine has not applied yet. */
    uint64_t unapplied_entries;
    /** How many times this server asked for votes. */
    uint64_t campaigns;
    /** How many times the group got a new leader. */
    uint64_t leader_changes;
    /** Snapshots that this server took or received. */
    uint64_t snapshots;
    /** How many entries the latest snapshot does not cover. */
    uint64_t snapshot_lag_entries;
    /** Commands of this server that were committed. */
    uint64_t commits;
    /** How long that took, from when the library took the proposal: the sum of all, in microseconds. */
    uint64_t commit_total_us;
    /** Half of them took at most so long. The value is a power of 2. */
    uint64_t commit_p50_us;
    /** 99 of 100 took at most so long. The value is a power of 2. */
    uint64_t commit_p99_us;
    /** Writes to the log of the server, which all groups share. */
    uint64_t syncs;
    /** How long it took to write and to make it durable: the sum of all, in microseconds. */
    uint64_t sync_total_us;
    /** Half of them took at most so long. The value is a power of 2. */
    uint64_t sync_p50_us;
    /** 99 of 100 took at most so long. The value is a power of 2. */
    uint64_t sync_p99_us;
    /** Bytes of requests that wait for the library, of all groups. */
    uint64_t queued_bytes;
} raft_metrics;

/**
 * Sends the events of a server to the log of your program.
 *
 * - `level`: RAFT_LOG_...: events of this level and more important ones. This is the setting `log_level`.
 * - `log`: called with the event's level, its group (0 if it is about the server), and a sentence that lives until it
 *   returns. Threads of the library call it, one at a time or several at once. It must be quick, because heartbeats
 *   wait for it, and must not call the library. NULL for no log.
 * - `user`: passed to `log`. What it points to must live until the server is released.
 */
int32_t raft_config_set_log(raft_config *config,
                            uint32_t level,
                            void (*log)(void *user,
                                        uint32_t level,
                                        uint64_t group,
                                        const char *message),
                            void *user,
                            raft_error **error);

/**
 * Calls `each` with the last 1,000 events of a group on this server and those of the server, oldest first:
 * elections, members, snapshots, refused peers, warnings. Also after the group has stopped, and after
 * raft_server_close.
 *
 * - `each`: called on this thread. `unix_ms` is when the event happened, in milliseconds since 1970. The event lives
 *   until it returns.
 */
int32_t raft_group_events(raft_group *group,
                          void (*each)(void *user, uint64_t unix_ms, const raft_event *event),
                          void *user,
                          raft_error **error);

/**
 * Copies the numbers of a group. How far each member is behind is in raft_group_members, at the leader.
 *
 * - `metrics`: set its `size` before the call.
 *
 * Errors: RAFT_ERR_STRUCT_SIZE.
 */
int32_t raft_group_metrics(raft_group *group,
                           raft_metrics *metrics,
                           raft_error **error);

/**
 * The numbers of a server and of all its groups as text, in the format that Prometheus reads. Serve it under /metrics.
 *
 * - `out`: receives the text. Release it with raft_result_free.
 */
int32_t raft_server_metrics(raft_server *server,
                            raft_result **out,
                            raft_error **error);

/* ---- Coordination: clients --------------------------------------------------------------------------------------- */

/** What a call of a client returns: a revision, and items. Release it with raft_answer_free. */
typedef struct raft_answer raft_answer;

/**
 * Keys, watches, leases, elections and locks of one group. Members and other programs use the same calls.
 * Several threads may use it.
 *
 * Its waiting functions try again until their time is over, and each is applied at most once. In place of the errors of
 * other requests, they may fail with RAFT_ERR_UNAVAILABLE, RAFT_ERR_AUTH or RAFT_ERR_CLOSED, and those that write with
 * RAFT_ERR_OUTCOME_UNKNOWN, also if their time is over. None of them has a submitting form.
 *
 * The handle ends with raft_kv_free. Like a server's, it is a number, not an address.
 */
typedef struct raft_kv raft_kv;

/** A key with its value, or a change of it. */
typedef struct raft_item {
    /** The key. */
    const char *key;
    /** Its value; empty if it was deleted. */
    const uint8_t *value;
    /** The length of the value in bytes. */
    size_t value_length;
    /** The revision of its last change. */
    uint64_t revision;
    /** The revision at which it began to exist. */
    uint64_t created;
    /** The lease that it belongs to, or 0. For a lock, this is the fencing token. */
    uint64_t lease;
    /** 1 if it is the key of a lock; else 0. */
    uint32_t is_lock;
    /** 1 if this change deleted it; else 0. */
    uint32_t is_deleted;
} raft_item;

/**
 * Starts a group for coordination on a server: keys, watches, leases, elections and locks, with the library's own state
 * machine. docs/coordination.md has a guide.
 *
 * - `start`: as for raft_server_start_group, with `applied` 0.
 * - `settings`: from the table below. NULL if there are none.
 * - `out`: receives the member's own client. Release it with raft_kv_free.
 *
 * | name               | default  | meaning                                                                     |
 * |--------------------|----------|-----------------------------------------------------------------------------|
 * | state_bytes        | 16777216 | keys and leases may take so much memory; 64 KiB to 256 MiB                  |
 * | max_ttl_ms         | 300000   | the longest ttl, and the time without leases after a recovery; up to a day  |
 *
 * With the setting `client_listen` of the server, it also serves clients that are no members.
 * The member serves until its server is closed, which also closes the client. Blocks for some milliseconds. Not in a
 * callback.
 * Errors: RAFT_ERR_STRUCT_SIZE, RAFT_ERR_SETTING, RAFT_ERR_GROUP_START.
 */
int32_t raft_server_start_coordination(raft_server *server,
                                       const raft_group_options *start,
                                       const raft_setting *settings,
                                       size_t setting_count,
                                       raft_kv **out,
                                       raft_error **error);

/**
 * Makes a client that is no member. The arguments are those of raft_client_connect, and it finds the members in the
 * same way. After fork(2), it connects anew in the child, and has no leases there.
 *
 * - `out`: receives the client. Release it with raft_kv_free.
 *
 * Blocks while it reads the files of the credentials.
 * Errors: RAFT_ERR_SETTING, RAFT_ERR_GROUP_START.
 */
int32_t raft_kv_connect(const char *cluster,
                        const char *addresses,
                        const raft_setting *settings,
                        size_t setting_count,
                        raft_kv **out,
                        raft_error **error);

/**
 * The group of a member's own client: for its status, its snapshots and its membership changes. Use only waiting
 * functions with it, and propose nothing.
 *
 * - `out`: receives the group. It is the same handle at each call, so release it only after the last use.
 *
 * Errors: RAFT_ERR_MODE (the client is no member), RAFT_ERR_HANDLE (raft_group_free has released the group).
 */
int32_t raft_kv_group(raft_kv *client,
                      raft_group **out,
                      raft_error **error);

/**
 * Waiting. Tells the members in order of id, and whether they are alive. The group notices a death within a second, and
 * silence within three election timeouts and a second.
 *
 * - `out`: receives the members, with `id`, `address`, `role` and `is_alive`. Release them with raft_members_free.
 */
int32_t raft_kv_members(raft_kv *client,
                        int64_t timeout_ms,
                        raft_members **out,
                        raft_error **error);

/**
 * Waiting. Tells numbers for monitoring, of the member that the client uses. The answer has one item, whose value is
 * a text in the format of Prometheus.
 */
int32_t raft_kv_metrics(raft_kv *client,
                        int64_t timeout_ms,
                        raft_answer **out,
                        raft_error **error);

/**
 * Closes and releases a client. NULL is allowed. Calls in progress on other threads end with RAFT_ERR_CLOSED, or as
 * unknown if their commands are on their way. The client's leases count as lost, and the group keeps them until
 * their time is over: release them before, if you may.
 *
 * Blocks while a renewal is on its way, and for up to a second while its waiters leave their queues.
 */
void raft_kv_free(raft_kv *client);

/**
 * For a transaction that writes, the revision of its changes. For one that only reads, the revision of the state.
 * For changes, the revision up to which they are complete. In each case, a watch can continue after it.
 */
uint64_t raft_answer_revision(const raft_answer *answer);

/** How many items an answer has. */
size_t raft_answer_count(const raft_answer *answer);

/** The item at a position, which counts from 0; NULL behind the last. It lives as long as the answer. */
const raft_item *raft_answer_at(const raft_answer *answer,
                                size_t position);

/** Releases an answer. NULL is allowed. */
void raft_answer_free(raft_answer *answer);

/* ---- Coordination: keys ------------------------------------------------------------------------------------------ */

enum {
    /** Reads `key`. If it does not exist, the answer has no item for it. */
    RAFT_OP_GET = 1,
    /**
     * Reads all keys that begin with `key`, in the order of their bytes: those behind `start_after`, and at most
     * `limit`.
     */
    RAFT_OP_LIST = 2,
    /** Sets `key` to `value`. From now on it belongs to `lease`, and ends with it; with 0, to no lease. */
    RAFT_OP_PUT = 3,
    /** Deletes `key`, if it exists. */
    RAFT_OP_DELETE = 4,
    /** Deletes all keys that begin with `key`. */
    RAFT_OP_DELETE_PREFIX = 5,
    /** A condition: the last change of `key` has `revision`. With 0: the key does not exist. */
    RAFT_OP_IF_REVISION = 6,
    /** A condition: `key` exists. */
    RAFT_OP_IF_EXISTS = 7,
    /** A condition: `key` has `value`. */
    RAFT_OP_IF_VALUE = 8,
    /** A condition: `lease` has not ended. With the token of a lock, this fences the transaction. */
    RAFT_OP_IF_LEASE = 9,
    /** Sets `key` to `value`, and it keeps its lease. It is also the condition that `key` exists. */
    RAFT_OP_PUT_KEEPING_LEASE = 10,
};

enum {
    /**
     * raft_kv_watch fails with RAFT_ERR_UNAVAILABLE within three seconds if the client reaches no member that has a
     * leader. Without this flag, it waits for one until its time is over.
     */
    RAFT_WATCH_REQUIRE_LEADER = 1,
};

/** One op of a transaction: a read, a write or a condition. Fields that its kind does not name must be 0. */
typedef struct raft_op {
    /** RAFT_OP_... */
    uint32_t kind;
    /** Zero. */
    uint32_t reserved0;
    /** A key has 1 to 1024 bytes. A prefix may also be empty. */
    const char *key;
    /** The value. */
    const uint8_t *value;
    /** The length of the value in bytes. */
    size_t value_length;
    /** The revision. */
    uint64_t revision;
    /** The lease. */
    uint64_t lease;
    /** For a list: the key behind which it begins, such as the last one of the page before; NULL for none. */
    const char *start_after;
    /** For a list: the most keys; 0 is no limit. */
    uint64_t limit;
} raft_op;

/**
 * Waiting. Does all ops as one, or none of them. Conditions and reads see the state before the writes. It is
 * linearizable. If no op writes, nothing is written to the log.
 *
 * - `ops`, `count`, `stride`: at most 128, with 1 MiB of keys and values. A transaction that writes may also read
 *   only 1 MiB.
 * - `out`: receives the revision, and what the ops read, in their order. May be NULL.
 *
 * After RAFT_ERR_OUTCOME_UNKNOWN, repeat a transaction only if a condition keeps it from being applied twice.
 * Errors: RAFT_ERR_CONDITION, RAFT_ERR_LEASE_ENDED, RAFT_ERR_HELD, RAFT_ERR_QUOTA, RAFT_ERR_TOO_LARGE.
 */
int32_t raft_kv_txn(raft_kv *client,
                    const raft_op *ops,
                    size_t count,
                    size_t stride,
                    int64_t timeout_ms,
                    raft_answer **out,
                    raft_error **error);

/**
 * Waiting. Watches the keys that begin with `prefix`: waits for changes with a higher revision than `after`.
 *
 * - `flags`: 0, or RAFT_WATCH_REQUIRE_LEADER.
 * - `out`: receives the changes in order. If none came in time, the call succeeds, and the answer has no items.
 *
 * Ask next for those after raft_answer_revision: then no change is missed, and none comes twice. To begin, list the
 * keys, and take the revision of that answer. Only a member that is up to date answers without items. If the client
 * reaches none, the call fails with RAFT_ERR_UNAVAILABLE. It may take two seconds longer than `timeout_ms`.
 * Errors: RAFT_ERR_COMPACTED.
 */
int32_t raft_kv_watch(raft_kv *client,
                      const char *prefix,
                      uint64_t after,
                      uint32_t flags,
                      int64_t timeout_ms,
                      raft_answer **out,
                      raft_error **error);

/* ---- Coordination: leases, elections and locks ------------------------------------------------------------------- */

enum {
    /**
     * Only raft_lease_renew renews the lease, so it ends if your program hangs. Without this flag, a thread of the
     * library renews it after each third of its time.
     */
    RAFT_LEASE_MANUAL = 1,
    /**
     * The group may end the lease before its deadline, when the process of this member seems dead. A failover then
     * takes milliseconds. But the process may be alive, and believe that it holds the lease. Choose this only if
     * everything that the lease protects refuses older fencing tokens. It has no effect for a client that is no member.
     */
    RAFT_LEASE_MAY_END_EARLY = 2,
    /** raft_lock_acquire does not wait for another holder. */
    RAFT_LEASE_NO_WAIT = 4,
};

/**
 * Waiting. Asks for a lease. Keys that are put with it are deleted when it ends.
 *
 * - `ttl_ms`: the group ends the lease when it was not renewed for so long; 100 to `max_ttl_ms`. The holder relies on
 *   nine tenths of it. To survive the loss of the leader's machine, choose ten election timeouts or more.
 * - `flags`: 0, or some of RAFT_LEASE_...
 * - `lease`: receives its id.
 *
 * Errors: RAFT_ERR_QUOTA.
 */
int32_t raft_lease_grant(raft_kv *client,
                         int64_t ttl_ms,
                         uint32_t flags,
                         int64_t timeout_ms,
                         uint64_t *lease,
                         raft_error **error);

/**
 * Waiting. Returns when this client holds a lock, which also serves as an election.
 *
 * - `name`, `value`: the lock is a key with this name and value. Every client can read and watch it; no transaction
 *   can change it.
 * - `ttl_ms`, `flags`: of the lock's lease, as for raft_lease_grant.
 * - `token`: receives the fencing token. It is higher than all earlier ones, and is also the id of the lease.
 *
 * Calls get the lock in the order in which they have asked. A second call of the holder waits, too. The call may take
 * two seconds longer than `timeout_ms`, or five if a member stops answering. After RAFT_ERR_OUTCOME_UNKNOWN the client
 * does not hold the lock. If the group has granted it, the client releases it as soon as the group answers again.
 * Errors: RAFT_ERR_HELD (the time is over), RAFT_ERR_QUOTA, RAFT_ERR_TOO_LARGE.
 */
int32_t raft_lock_acquire(raft_kv *client,
                          const char *name,
                          const uint8_t *value,
                          size_t value_length,
                          int64_t ttl_ms,
                          uint32_t flags,
                          int64_t timeout_ms,
                          uint64_t *token,
                          raft_error **error);

/**
 * Waiting. As raft_lock_acquire, for a program that waits in short steps: after a failure, the call keeps its place in
 * the queue. With RAFT_LEASE_NO_WAIT, it takes none.
 *
 * - `waiter`: points to 0 at first, and to the name of that place afterwards. Call again with it at once, or give it to
 *   raft_lock_withdraw. Otherwise it keeps others from the lock for up to five seconds.
 */
int32_t raft_lock_wait(raft_kv *client,
                       const char *name,
                       const uint8_t *value,
                       size_t value_length,
                       int64_t ttl_ms,
                       uint32_t flags,
                       int64_t timeout_ms,
                       uint64_t *waiter,
                       uint64_t *token,
                       raft_error **error);

/** Gives up a place of raft_lock_wait. Does nothing if that has got its lock, or if the handle is invalid. */
void raft_lock_withdraw(raft_kv *client,
                        uint64_t waiter);

/**
 * Waiting. Renews a lease of this client now.
 *
 * Errors: RAFT_ERR_LEASE_ENDED (it is lost for good). After others, it lasts as long as raft_lease_remaining_ms says.
 */
int32_t raft_lease_renew(raft_kv *client,
                         uint64_t lease,
                         int64_t timeout_ms,
                         raft_error **error);

/**
 * Waiting. Ends a lease of this client, deletes its keys, and frees its lock. Stop relying on it before. It counts
 * as lost from now on, even if the call fails. The client then repeats the release by itself, until the group answers
 * or the client is released. If the lease has ended already, the call does nothing.
 */
int32_t raft_lease_release(raft_kv *client,
                           uint64_t lease,
                           int64_t timeout_ms,
                           raft_error **error);

/**
 * For how many milliseconds this client may still rely on its lease or lock, rounded up. 0 if it is lost, which is
 * final, and for an invalid handle. It asks no other server. The thread may be paused right after it, so fence what
 * must not happen late.
 */
int64_t raft_lease_remaining_ms(raft_kv *client,
                                uint64_t lease);

/**
 * Blocks until a lease is lost, and returns true; or false after `timeout_ms`, where -1 is no limit. True also for an
 * invalid handle. In a callback it does not wait.
 */
bool raft_lease_wait_lost(raft_kv *client,
                          uint64_t lease,
                          int64_t timeout_ms);

/* ---- Directories without a server -------------------------------------------------------------------------------- */

enum {
    /**
     * For raft_directory_recover: no program relies on a lease or a lock of the old group any more. Otherwise a group
     * for coordination gives none until `max_ttl_ms` has passed.
     */
    RAFT_RECOVER_HOLDERS_GONE = 1,
};

/** What a data directory holds of one group. What it points to lives until `each` returns. */
typedef struct raft_directory_group {
    /** How many bytes of the struct the library has filled in. */
    size_t size;
    /** The cluster that the directory's server belongs to. */
    const char *cluster;
    /** The server's id. */
    uint64_t server;
    /** The group's id. */
    uint64_t group;
    /** The term of the last entry of the log. To compare servers, compare `last_term` first, then `last_index`. */
    uint64_t last_term;
    /** The index of the last entry of the log, or of the last one before the first that is damaged. */
    uint64_t last_index;
    /** The last entry that this server knew to be committed. Later ones may be committed, too. */
    uint64_t commit_index;
    /** The latest term that the server knew of. */
    uint64_t term;
    /** The last entry that the latest snapshot covers; 0 without a snapshot. */
    uint64_t snapshot_index;
    /** The ids of the voters, in the last configuration of the log. */
    const uint64_t *voters;
    /** How many voters there are. */
    size_t voter_count;
    /** The group's lineage. Groups with the same id and different lineages do not talk to each other. */
    uint8_t lineage[32];
    /** 1 if the group was once recovered by raft_directory_recover; else 0. */
    uint32_t recovered;
    /** Zero. */
    uint32_t reserved0;
    /** How many entries follow `last_index`. raft_directory_recover drops them. */
    uint64_t behind_damage;
} raft_directory_group;

/**
 * Reads what the data directory of a server holds, and changes nothing. The server must not run.
 *
 * - `directory`: the data directory.
 * - `each`: called once for each group, in order of their ids, on this thread.
 * - `user`: passed to `each`.
 *
 * Blocks while it reads the log. Not in a callback.
 * Errors: RAFT_ERR_LOCKED (the server runs), RAFT_ERR_INVALID (no server was ever opened on the directory),
 * RAFT_ERR_IO, RAFT_ERR_STORAGE.
 */
int32_t raft_directory_inspect(const char *directory,
                               void (*each)(void *user, const raft_directory_group *group),
                               void *user,
                               raft_error **error);

/**
 * Recovers a group that has lost a majority of its voters for good. The server of this directory becomes the only
 * member, and leads when it is started. The server must not run.
 *
 * Its log is kept up to the first damaged entry, if any, and becomes committed. Other committed entries are lost.
 * The group gets a new lineage, so the other servers of the old group can never rejoin it; they can only return as
 * new servers, with an empty directory and a new id. Other groups in the directory are not changed.
 *
 * Read raft_directory_risk and docs/operations.md first. They say which server to choose, and what to do with the
 * others.
 *
 * - `directory`: the data directory.
 * - `cluster`, `server`: the cluster and the id that the directory must belong to.
 * - `group`: the group to recover.
 * - `last_term`, `last_index`: the last entry of its log, as raft_directory_inspect reported it.
 * - `revision_floor`: new commands get revisions above this, and above the time of day in microseconds. Usually 0.
 * - `flags`: 0, or RAFT_RECOVER_HOLDERS_GONE.
 *
 * Blocks until the recovery is durable. If the power fails meanwhile, the group is either unchanged or recovered;
 * raft_directory_inspect tells which. Not in a callback.
 * Errors: RAFT_ERR_SETTING (the name of the cluster is invalid), RAFT_ERR_LOCKED (the server runs), RAFT_ERR_INVALID
 * (the log ends at another entry, the server is not a member or is already the only voter, there is no such group,
 * or the floor is above 2^53 - 2^50),
 * RAFT_ERR_STORAGE, RAFT_ERR_DISK_FULL, RAFT_ERR_IO.
 */
int32_t raft_directory_recover(const char *directory,
                               const char *cluster,
                               uint64_t server,
                               uint64_t group,
                               uint64_t last_term,
                               uint64_t last_index,
                               uint64_t revision_floor,
                               uint32_t flags,
                               raft_error **error);

/** What an operator must know before raft_directory_recover: some lines of text. Static: never release it. */
const char *raft_directory_risk(void);

/* ---- Testing your state machine ---------------------------------------------------------------------------------- */

enum {
    /** No difference was found. */
    RAFT_DIFFERENCE_NONE = 0,
    /**
     * Two state machines applied the same commands and differ. `apply` depends on more than the state and the commands:
     * a clock, a random number, an address in memory, the order of a hash table, or a variable that state machines
     * share.
     */
    RAFT_DIFFERENCE_REPLICAS = 1,
    /**
     * A state machine that was restored from a snapshot differs from one that applied the whole log. The snapshot lacks
     * a part of the state, `restore` leaves something of the old state, or `apply` changes what `snapshot_write` reads.
     */
    RAFT_DIFFERENCE_SNAPSHOT = 2,
    /** The same log has another effect over a second later: `apply` looks at a clock. */
    RAFT_DIFFERENCE_TIME = 3,
    /** A result is not that of the model. */
    RAFT_DIFFERENCE_MODEL = 4,
    /** A callback reported a failure. In a group, this would stop the replica. */
    RAFT_DIFFERENCE_FAILURE = 5,
};

/** What was simulated, and the first difference, if there is one. */
typedef struct raft_simulation_report raft_simulation_report;

/** What raft_simulate runs, and what it compares. Zero it, then set `size` and `command`. */
typedef struct raft_simulation_options {
    /** sizeof(raft_simulation_options). */
    size_t size;
    /** Passed to `create` and to the functions below. The library does not read what it points to. */
    void *user;
    /**
     * Generates a command from 64 random bits, and stores it with raft_reply_set. The same bits must always give the
     * same command, so that a seed can be repeated. Let few keys and few values occur, so that commands often meet each
     * other's effects. At most 64 KiB. Never NULL.
     */
    void (*command)(void *user, uint64_t random, raft_reply *command);
    /**
     * Generates a query in the same way. The answers of `query` are then compared, too. They find state that no result
     * shows, and that is missing in the digest or in the snapshot. May be NULL.
     */
    void (*query)(void *user, uint64_t random, raft_reply *query);
    /**
     * Makes a model, as `create` makes a state machine: the same state machine, written as simply as possible. Only its
     * `apply` and `destroy` are called. The results of all commands are compared with its results. May be NULL.
     */
    int32_t (*model)(void *user, raft_state_machine *model);
    /** The first seed. */
    uint64_t first_seed;
    /** How many seeds to run; 0 for 100. */
    uint64_t seeds;
} raft_simulation_options;

/**
 * Runs your state machine in simulated clusters, and reports the first place where replicas would differ. Use it in
 * your tests: it needs no server, no disk and no network.
 *
 * Only tests need the simulator, so libraft.so does without it. Link with `-lraft-simulator` instead of `-lraft`,
 * or with libraft.a: both have all functions.
 *
 * Each seed is a cluster under virtual time, with crashes, power cuts, partitions and snapshots. It decides when each
 * server applies which commands, in which batches, and when it restores which snapshot. These must all agree:
 * - the results of a command, on every server;
 * - the state after the same command, on every server: its `digest`, or its snapshot if there is no `digest`; and the
 *   answers to queries, if the options have some;
 * - a state that was restored from a snapshot, with the log applied after it, and a replay of the whole log;
 * - a replay of the log now, and one that begins over a second later;
 * - the results, and those of a model, if the options have one.
 *
 * The first difference ends the run. The report has a small history that still shows it: a few commands, and what the
 * servers do with them.
 *
 * - `create`: fills in a state machine with the empty state: `user`, `apply` and what else it needs. The struct is zero
 *   except its `size`. Every simulated server gets one, and a new one after each crash; `destroy` ends each. Returns 0,
 *   or another number if it cannot. State machines must share no variable.
 * - `options`: copied.
 * - `out`: receives the report. Release it with raft_simulation_report_free.
 *
 * RAFT_OK means that the simulation ran. Whether it found a difference, raft_simulation_report_difference tells. All
 * callbacks run on this thread, one at a time. Blocks: a hundred seeds take a few seconds. Not in a callback.
 *
 * ```c
 * static void random_command(void *user, uint64_t random, raft_reply *command) {
 *     uint8_t bytes[2] = {"+-"[random % 2], (uint8_t)('a' + random / 2 % 8)};
 *     raft_reply_set(command, bytes, sizeof bytes);
 * }
 *
 * raft_simulation_options options = {.size = sizeof options, .command = random_command};
 * raft_simulation_report *report = NULL;
 * int32_t status = raft_simulate(new_state_machine, &options, &report, NULL);
 * if (status != RAFT_OK || raft_simulation_report_difference(report) != RAFT_DIFFERENCE_NONE) {
 *     fputs(raft_simulation_report_text(report), stderr);
 * }
 * raft_simulation_report_free(report);
 * ```
 */
int32_t raft_simulate(int32_t (*create)(void *user, raft_state_machine *state_machine),
                      const raft_simulation_options *options,
                      raft_simulation_report **out,
                      raft_error **error);

/** What differs: RAFT_DIFFERENCE_...; RAFT_DIFFERENCE_NONE also for NULL. */
uint32_t raft_simulation_report_difference(const raft_simulation_report *report);

/**
 * The seed that shows the difference; 0 if there is none. To run it again, set `first_seed` to it and `seeds` to 1.
 */
uint64_t raft_simulation_report_seed(const raft_simulation_report *report);

/**
 * The whole report for people, in UTF-8 and with several lines; never NULL. If there is a difference: what differs, the
 * commands and actions that show it, where to look, and how to run it again. Else how much was simulated. It lives as
 * long as the report. Its wording may change in any version.
 */
const char *raft_simulation_report_text(const raft_simulation_report *report);

/** Releases a report. NULL is allowed. */
void raft_simulation_report_free(raft_simulation_report *report);

/* ---- Poll mode --------------------------------------------------------------------------------------------------- */

enum {
    /**
     * Apply the commands in `items`. Answer with a result for each, with the keys that have changed, and with the next
     * deadline.
     */
    RAFT_WORK_APPLY = 1,
    /**
     * Answer the query in `data`. `revision`, `log_time`, `wall_time`, `client`, `waited_through` and `may_wait` are as
     * in raft_query.
     */
    RAFT_WORK_QUERY = 2,
    /**
     * Begin a snapshot: copy what later commands may change, and answer. Then write the snapshot with
     * raft_snapshot_writer_write.
     */
    RAFT_WORK_SNAPSHOT = 3,
    /**
     * Replace the state by a snapshot, which raft_work_read reads, and answer with its deadline. `revision` is that of
     * the last command in it. The one item has its `version`.
     */
    RAFT_WORK_RESTORE = 4,
    /** Answer with a digest of the state, at most 32 bytes; without bytes if the state machine has no digests. */
    RAFT_WORK_DIGEST = 5,
    /** Submitted requests have completed: they are in `items`. Needs no answer. */
    RAFT_WORK_COMPLETIONS = 6,
    /** An event, in `event`. Needs no answer. */
    RAFT_WORK_EVENT = 7,
    /**
     * The state machine of the group is not used any more. This comes once for each start of a group: when it is
     * stopped or deleted, or when the server is closed. Needs no answer.
     */
    RAFT_WORK_END = 8,
    /**
     * Check the commands of clients in `items`, as `check` of raft_state_machine does. Answer with a result for each,
     * which rejects it or is empty. An answer with a `result_count` of 0 says that the state machine has no check.
     */
    RAFT_WORK_CHECK = 9,
    /**
     * Convert the state, as `upgrade` of raft_state_machine does, and answer with its deadline. The one item has the
     * `version` and the `revision`.
     */
    RAFT_WORK_UPGRADE = 10,
};

/** Where a snapshot goes. Release it with raft_snapshot_writer_end. */
typedef struct raft_snapshot_writer raft_snapshot_writer;

/**
 * A command or a completion in a piece of work: numbers only, so that other languages can read many of them at
 * once.
 */
typedef struct raft_work_item {
    /** As raft_command.revision or raft_completion.revision. */
    uint64_t revision;
    /** As raft_command.term or raft_completion.term. */
    uint64_t term;
    /** As raft_command.log_time; 0 for a completion. */
    uint64_t log_time;
    /** As raft_completion.tag. For a command, see `outcome`. */
    uint64_t tag;
    /** As raft_completion.index; 0 for a command. */
    uint64_t index;
    /** As raft_completion.leader; 0 for a command. */
    uint64_t leader;
    /** Where the bytes of the command or of the result begin in the `data` of the piece of work. */
    uint64_t offset;
    /** Their length. */
    uint64_t length;
    /** As raft_completion.status; 0 for a command. */
    int32_t status;
    /**
     * As raft_completion.outcome. For a command: RAFT_OUTCOME_APPLIED if it was proposed here, with this `tag`, and
     * your answer is its completion. None follows, unless the answer has a `failure` or comes after raft_server_close.
     * Else 0.
     */
    uint32_t outcome;
    /** As raft_completion.rejection_code; 0 for a command. */
    int32_t rejection_code;
    /**
     * The length of the name of the client that proposed a command; else 0. The name is in `data`, directly before
     * `offset`.
     */
    uint32_t client_length;
    /** As raft_command.wall_time; 0 for a completion. */
    uint64_t wall_time;
    /** RAFT_COMMAND_TICK, or 0. */
    uint32_t flags;
    /** As raft_command.version; 0 for a completion. */
    uint32_t version;
} raft_work_item;

/** A piece of work. Everything that it points to lives until raft_work_done. */
typedef struct raft_work {
    /** The size of the struct that the library passes. */
    size_t size;
    /** RAFT_WORK_... */
    uint32_t kind;
    /** See RAFT_WORK_QUERY. With RAFT_WORK_APPLY: 1 if queries wait, so that the answer needs its `keys`; else 0. */
    uint32_t may_wait;
    /** The group's id. */
    uint64_t group;
    /** Commands or completions, or see RAFT_WORK_...; else NULL. */
    const raft_work_item *items;
    /** How many items there are. */
    size_t item_count;
    /** The bytes of all items, or of a query; NULL if there are none. */
    const uint8_t *data;
    /** The length of `data` in bytes. */
    size_t length;
    /** See RAFT_WORK_... */
    uint64_t revision;
    /** See RAFT_WORK_... */
    uint64_t log_time;
    /** With RAFT_WORK_EVENT, the event; else NULL. */
    const raft_event *event;
    /** With RAFT_WORK_SNAPSHOT, where the snapshot goes; else NULL. */
    raft_snapshot_writer *writer;
    /** See RAFT_WORK_... */
    uint64_t wall_time;
    /** See RAFT_WORK_QUERY. */
    const char *client;
    /** See RAFT_WORK_QUERY. */
    uint64_t waited_through;
} raft_work;

/** What became of one command. */
typedef struct raft_work_result {
    /** Where the result begins in the `data` of the answer. */
    uint64_t offset;
    /**
     * Its length. The limit is that of raft_results_set, for the proposers that the host does not answer by itself.
     */
    uint64_t length;
    /**
     * If the command is rejected, the code for its proposer. The reason is the result, in UTF-8. No reason is refused,
     * as in raft_results_reject.
     */
    int32_t rejection_code;
    /** 1 if the command is rejected; else 0. */
    uint32_t is_rejected;
} raft_work_result;

/** The answer to a piece of work. Zero it, then set `size`. */
typedef struct raft_work_answer {
    /** sizeof(raft_work_answer). */
    size_t size;
    /**
     * With RAFT_WORK_APPLY, a result for each command that was applied, in their order; NULL if all results are
     * empty.
     */
    const raft_work_result *results;
    /** How many commands were applied. */
    size_t result_count;
    /** sizeof(raft_work_result). */
    size_t result_stride;
    /** The bytes of all results, or the answer to a query, or a digest. */
    const uint8_t *data;
    /** The length of `data` in bytes. */
    size_t length;
    /**
     * Why the work failed; NULL if it did not. No text is refused, as in raft_results_reject. A command or a snapshot
     * to restore that fails stops the group.
     */
    const char *failure;
    /**
     * With RAFT_WORK_APPLY, the keys of raft_results_wake. With RAFT_WORK_QUERY, none; or one, which is the prefix of
     * raft_reply_wait. Each is an `offset` and a `length` in `data`. They have the stride `result_stride`.
     */
    const raft_work_result *keys;
    /** How many keys there are. */
    size_t key_count;
    /**
     * With RAFT_WORK_APPLY, _UPGRADE and _RESTORE, the next deadline, as `deadline` of raft_state_machine; NULL if the
     * state has none.
     */
    const raft_time *deadline;
} raft_work_answer;

/**
 * Starts a group whose state machine is not called: its work is taken by raft_server_poll. This is for languages
 * that other threads cannot call well. Programs in C use raft_server_start_group.
 *
 * A waiting function, such as raft_group_propose, waits for that work. So a program that takes it on its only thread
 * uses the functions with _submit.
 *
 * - `start`, `out`: as in raft_server_start_group. The setting `dispatch` must be threaded.
 *
 * Errors: as raft_server_start_group, and RAFT_ERR_MODE.
 */
int32_t raft_server_start_polled_group(raft_server *server,
                                       const raft_group_options *start,
                                       raft_group **out,
                                       raft_error **error);

/**
 * Takes the next piece of work for the polled groups of a server.
 *
 * - `item_stride`: sizeof(raft_work_item). The library lays out `items` so.
 * - `timeout_ms`: how long to wait for one; 0: do not wait, -1: no limit.
 * - `out`: receives the work, or NULL if there was none in time. Give it back with raft_work_done.
 *
 * The server waits for the answer to one piece before it has the next, also for another group, except for
 * completions and events. Give these back soon: they keep memory. Several threads may call this function.
 *
 * Blocks for `timeout_ms`. After raft_server_close, it returns what is left: the completions of all requests, and
 * RAFT_WORK_END for each group.
 * Errors: RAFT_ERR_END (the server is closed, and all work was taken).
 */
int32_t raft_server_poll(raft_server *server,
                         size_t item_stride,
                         int64_t timeout_ms,
                         const raft_work **out,
                         raft_error **error);

/**
 * As raft_server_poll, for the completions of a client: all work is RAFT_WORK_COMPLETIONS, of the group 0.
 *
 * Errors: RAFT_ERR_END (the client is closed, and no completion is left).
 */
int32_t raft_client_poll(raft_client *client,
                         size_t item_stride,
                         int64_t timeout_ms,
                         const raft_work **out,
                         raft_error **error);

/**
 * Gives a piece of work back with its answer, and releases it. After an error, the work is still yours.
 *
 * - `answer`: copied. NULL only for work that needs no answer.
 *
 * Any thread may call it, also after raft_server_close: the answer then has no effect.
 * Errors: RAFT_ERR_STRUCT_SIZE.
 */
int32_t raft_work_done(const raft_work *work,
                       const raft_work_answer *answer,
                       raft_error **error);

/**
 * With RAFT_WORK_RESTORE, reads the next bytes of the snapshot.
 *
 * - `buffer`, `capacity`: where they go.
 * - `read`: receives how many there were; 0 only at the end.
 *
 * Errors: RAFT_ERR_IO, RAFT_ERR_CLOSED (the server was closed meanwhile).
 */
int32_t raft_work_read(const raft_work *work,
                       uint8_t *buffer,
                       size_t capacity,
                       size_t *read,
                       raft_error **error);

/**
 * Writes the next bytes of a snapshot. Any thread may do so after the answer to RAFT_WORK_SNAPSHOT, also while more
 * commands are applied.
 *
 * Blocks until the library has taken the bytes before these. It takes none before that answer.
 * Errors: RAFT_ERR_CLOSED (the snapshot is not needed any more: end it).
 */
int32_t raft_snapshot_writer_write(raft_snapshot_writer *writer,
                                   const uint8_t *data,
                                   size_t length,
                                   raft_error **error);

/**
 * Ends a snapshot, and releases the writer. Every RAFT_WORK_SNAPSHOT needs this call, also one that was answered
 * with a failure.
 *
 * - `failure`: why the snapshot could not be written; NULL if it is complete. No text is refused, as in
 *   raft_results_reject.
 */
int32_t raft_snapshot_writer_end(raft_snapshot_writer *writer,
                                 const char *failure,
                                 raft_error **error);

/**
 * Submitting. As raft_group_propose_submit, with all commands in one buffer: for languages that cannot pass an
 * array of pointers.
 *
 * - `session`: a session object of the group, which applies each command exactly once; NULL for none.
 * - `first_tag`: the tag of the first command. The others have the numbers after it.
 * - `data`: the commands, one after the other.
 * - `ends`, `count`: for each command, the offset in `data` at which it ends.
 *
 * Errors: RAFT_ERR_TOO_LARGE.
 */
int32_t raft_group_propose_packed(raft_group *group,
                                  raft_session *session,
                                  uint64_t first_tag,
                                  const uint8_t *data,
                                  const uint64_t *ends,
                                  size_t count,
                                  int64_t timeout_ms,
                                  raft_error **error);

/** Submitting. As raft_group_propose_packed, for a client. */
int32_t raft_client_propose_packed(raft_client *client,
                                   uint64_t first_tag,
                                   const uint8_t *data,
                                   const uint64_t *ends,
                                   size_t count,
                                   int64_t timeout_ms,
                                   raft_error **error);

#ifdef __cplusplus
}
#endif

#endif /* RAFT_RAFT_H */
