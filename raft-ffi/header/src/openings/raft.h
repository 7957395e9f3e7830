/*
 * raft.h: the C API of libraft, an embeddable Raft consensus engine.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 * NOTE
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
 *   PROGRAM
 */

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
