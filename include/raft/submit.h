/*
 * submit.h: asynchronous requests, timers and event loop integration.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 * Made by `make header`. Do not edit.
 *
 * The conventions in raft.h apply to this header.
 *
 * BLOCKING AND ASYNCHRONOUS REQUESTS
 *
 *   Most requests to a group come in two forms. The plain function, marked "Blocking", waits for the request to
 *   complete. The _submit function, marked "Asynchronous", returns immediately and reports the result in a completion.
 *
 *   An asynchronous function, such as raft_group_propose_submit, works as follows:
 *   - It does not block, and can be called from a callback.
 *   - If it returns RAFT_OK, your `completed` callback receives exactly one completion, which carries the request's
 *     `tag`. If that callback is not set, the function returns RAFT_ERR_MODE. To use `completed`, include this header
 *     before you use RAFT_STATE_MACHINE_INIT.
 *   - If it returns an error, the request was not accepted and there is no completion.
 *
 *   If `dispatch` is set to "host", a blocking function relies on another thread calling raft_server_dispatch.
 *
 * TIMEOUTS
 *
 *   `timeout_ms` has the same meaning in both forms:
 *   - The request completes within this many milliseconds. If it may still take effect at that point, it fails with
 *     RAFT_ERR_TIMEOUT. Pass -1 for no limit. With 0, the request completes as soon as its first attempt has started.
 *   - A slow state machine can delay an asynchronous request beyond its timeout, because completions are held back
 *     while any state machine on the server is running. A command that commits in time completes when it is applied. A
 *     queued query completes when its turn comes; if it has timed out by then, `query` is not called.
 *
 * RETRIES AND BACKPRESSURE
 *
 *   - Until the timeout expires, the library retries a proposal or read while the group is bootstrapping, has no
 *     leader, is transferring leadership or is overloaded, and while the leader's disk is full. It retries as soon as a
 *     leader is available.
 *   - Under sustained overload, a command that would wait for more than half of its timeout fails immediately with
 *     RAFT_ERR_OVERLOADED, and is not retried.
 *   - If `forward_bytes` of requests are already waiting to be retried, a new request fails immediately with
 *     RAFT_ERR_OVERLOADED. Treat that error as backpressure, and submit again after some requests have completed.
 *   - If `forwarding` is set to "off", a request does not wait for a leader or for disk space. It fails immediately
 *     with RAFT_ERR_NOT_LEADER or RAFT_ERR_DISK_FULL. Session commands still wait for disk space.
 *   - After an attempt with an unknown outcome, the library retries only reads and session commands, because any other
 *     command could be applied twice.
 *   - The reported outcome covers all attempts.
 *
 * ERRORS COMMON TO ALL REQUESTS
 *
 *   Any request may fail with RAFT_ERR_NOT_LEADER, RAFT_ERR_BOOTSTRAPPING, RAFT_ERR_TRANSFERRING, RAFT_ERR_OVERLOADED,
 *   RAFT_ERR_DISK_FULL, RAFT_ERR_DISK_STALLED, RAFT_ERR_MEMORY, RAFT_ERR_TIMEOUT, RAFT_ERR_CONTACT_LOST,
 *   RAFT_ERR_STOPPED, RAFT_ERR_CLOSED, RAFT_ERR_DELETED or RAFT_ERR_REMOVED. A blocking function returns the error. An
 *   asynchronous function returns the error if it is detected immediately, and otherwise reports it in the completion's
 *   `status`.
 *
 * TIMERS: raft_state_machine.deadline
 *
 *   This optional callback reports when the state machine's next timer is due. Both fields of `next` are initialized to
 *   UINT64_MAX. Set one of them, or set both to be woken at whichever comes first. The callback runs at startup and
 *   after every state change. It must be fast, and its result must depend only on the state.
 *
 *   When the deadline is reached, the leader appends a tick. Every server receives the tick in `apply` as a command
 *   with RAFT_COMMAND_TICK, with the same revision and timestamps, and `apply` then performs all work that is due at
 *   those timestamps. A timer stored in your state therefore fires exactly once, regardless of failures. No ticks are
 *   generated unless a deadline is set.
 *
 *   A tick may find nothing to do if a command has just canceled the timer. Ticks are at least one millisecond apart.
 *   If the deadline remains in the past after a tick, the interval backs off to one second.
 */
#ifndef RAFT_SUBMIT_H
#define RAFT_SUBMIT_H

#include "raft.h"

#undef RAFT_COMPLETION_STRIDE
#define RAFT_COMPLETION_STRIDE sizeof(raft_completion)

#ifdef __cplusplus
extern "C" {
#endif

/* ---- Asynchronous requests --------------------------------------------------------------------------------------- */

/** The result of an asynchronous request. */
typedef struct raft_completion {
    /** The `tag` of the request. */
    uint64_t tag;
    /** Whether the request was applied: RAFT_OUTCOME_... */
    uint32_t outcome;
    /**
     * RAFT_OK if there is a result, or the RAFT_ERR_... code that explains why there is none. Check this field before
     * you use `result`, because RAFT_ERR_REJECTED, RAFT_ERR_RESULT_TOO_LARGE and RAFT_ERR_REPLY_FORGOTTEN can
     * accompany RAFT_OUTCOME_APPLIED.
     */
    int32_t status;
    /**
     * For a command, its revision (see raft_command.revision). For a query, read barrier or snapshot, the group's
     * revision (see raft_query.revision). Otherwise 0.
     */
    uint64_t revision;
    /** For a command, its term; otherwise 0. */
    uint64_t term;
    /**
     * The result from `apply` or `query`, or NULL if it is empty. If `status` is not RAFT_OK, this is a human-readable
     * UTF-8 message. The message is not NUL-terminated, so print it with `%.*s` and `result_length`.
     */
    const uint8_t *result;
    /** The length of `result` in bytes. */
    size_t result_length;
    /** For RAFT_ERR_NOT_LEADER, the leader's ID, if known; otherwise 0. */
    uint64_t leader;
    /** For a membership change or consistency check, the index of its log entry; otherwise 0. */
    uint64_t index;
    /** For RAFT_ERR_REJECTED, the state machine's rejection code; otherwise 0. The reason is in `result`. */
    int32_t rejection_code;
    /** Reserved; always 0. */
    uint32_t reserved0;
} raft_completion;

/** A command to append to a group's log. Zero-initialize it before setting fields. */
typedef struct raft_proposal {
    /** An arbitrary value that is returned in the completion. It does not have to be unique. */
    uint64_t tag;
    /** The command. NULL if empty. */
    const uint8_t *data;
    /** The length of `data` in bytes; at most `max_entry_bytes`. */
    size_t length;
    /**
     * The minimum group version at which to apply the command (see raft_state_machine.version). If the group's version
     * is lower, the proposal fails with RAFT_ERR_VERSION_TOO_LOW and does not hold back later commands.
     */
    uint32_t min_version;
    /** Reserved; always 0. */
    uint32_t reserved0;
} raft_proposal;

/**
 * Asynchronous. Proposes a batch of commands in order (see ORDERING in raft.h). The library accepts either all of them
 * or none, and delivers a separate completion for each.
 *
 * The library combines queued proposals into log entries of up to 96 KiB, so one disk write covers many commands even
 * if they come from separate calls. Submitting proposals individually therefore performs almost as well as submitting
 * arrays.
 *
 * - `proposals`, `count`, `stride`: the proposals. A count of 0 does nothing.
 *
 * Errors: RAFT_ERR_TOO_LARGE, RAFT_ERR_VERSION_TOO_LOW.
 */
int32_t raft_group_propose_submit(raft_group *group, const raft_proposal *proposals, size_t count, size_t stride,
                                  int64_t timeout_ms, raft_error **error);

/**
 * Asynchronous. Proposes a batch of commands in order (see ORDERING in raft.h). The library accepts either all of them
 * or none, and delivers a separate completion for each to the group's `completed` callback.
 *
 * - `proposals`, `count`, `stride`: see raft_group_propose_submit.
 *
 * Errors: RAFT_ERR_TOO_LARGE.
 */
int32_t raft_session_propose_submit(raft_session *session, const raft_proposal *proposals, size_t count, size_t stride,
                                    int64_t timeout_ms, raft_error **error);

/** A read to submit. Zero-initialize it before setting fields. */
typedef struct raft_read {
    /** An arbitrary value that is returned in the completion. It does not have to be unique. */
    uint64_t tag;
    /** The consistency mode: RAFT_READ_... */
    uint32_t consistency;
    /** Reserved; always 0. */
    uint32_t reserved0;
    /** For RAFT_READ_AT_LEAST, the minimum revision; otherwise 0. */
    uint64_t revision;
    /** The request to pass to `query`. NULL if empty. */
    const uint8_t *data;
    /** The length of `data` in bytes. */
    size_t length;
} raft_read;

/**
 * Asynchronous. Submits a batch of queries. The library accepts either all of them or none, and delivers a separate
 * completion for each, with the response in `result` and the group's revision in `revision`.
 *
 * - `reads`, `count`, `stride`: the queries. A count of 0 does nothing.
 */
int32_t raft_group_query_submit(raft_group *group, const raft_read *reads, size_t count, size_t stride,
                                int64_t timeout_ms, raft_error **error);

/**
 * Asynchronous version of raft_group_read_barrier for a batch of reads, whose `data` must be NULL. Each completion's
 * `revision` is the group's revision on this server.
 *
 * - `reads`, `count`, `stride`: the reads. A count of 0 does nothing.
 */
int32_t raft_group_read_barrier_submit(raft_group *group, const raft_read *reads, size_t count, size_t stride,
                                       int64_t timeout_ms, raft_error **error);

/* ---- Command flags and timers ------------------------------------------------------------------------------------ */

enum {
    /**
     * The command was proposed on this server with raft_group_propose_submit, outside a session, and its completion has
     * not been delivered yet. `apply` can therefore respond directly to the client identified by `tag`. A command has
     * this flag at most once, on one server, and never after a restart. The completion is still delivered after
     * `apply`.
     *
     * The flag is not set if the request has already completed with an unknown outcome. It is never set for blocking
     * calls or session commands.
     */
    RAFT_COMMAND_PROPOSED_HERE = 1,
    /**
     * The command is a tick, which the leader generated because the state machine's `deadline` was reached. It has no
     * data, and its result is discarded. Unlike RAFT_COMMAND_PROPOSED_HERE, this flag is the same on every server.
     */
    RAFT_COMMAND_TICK = 2,
    /**
     * The data is the effect that the leader's `evaluate` gave a command or a tick (see evaluate.h). This flag is the
     * same on every server.
     */
    RAFT_COMMAND_EFFECT = 4,
};

/**
 * A point in time on both of a group's clocks, or a deadline on either. UINT64_MAX means never. This struct will never
 * be extended.
 */
typedef struct raft_time {
    /** See raft_command.log_time. */
    uint64_t log_time;
    /** See raft_command.wall_time. */
    uint64_t wall_time;
} raft_time;

/* ---- Queries that wait ------------------------------------------------------------------------------------------- */

/**
 * Defers a query that cannot be answered from the current state.
 *
 * The query is evaluated again after `apply` calls raft_apply_results_wake with a key that starts with `prefix`, and
 * after `restore`. Spurious wakeups are possible. Only the first 256 bytes of the prefix are significant. Do not keep
 * any state about the query. If raft_query.may_wait is 0, the query fails with RAFT_ERR_ABORTED.
 *
 * Call only from `query`, on the callback's thread.
 */
int32_t raft_reply_wait(raft_reply *reply, const void *prefix, size_t length);

/**
 * Reports that a command changed `key`. Queries waiting on a prefix of the key (see raft_reply_wait) are evaluated
 * again after this batch. Keys are arbitrary application-defined bytes. The call does not affect replicated state, and
 * is cheap if no queries are waiting.
 *
 * Call only from `apply`, on the callback's thread.
 */
int32_t raft_apply_results_wake(raft_apply_results *results, const void *key, size_t length);

/* ---- Event loops ------------------------------------------------------------------------------------------------- */

/**
 * Runs pending callbacks on the calling thread. Requires the `dispatch` setting to be "host".
 *
 * - `max_commands`: the maximum number of commands to apply, or 0 for no limit. Any other task, such as a query,
 *   counts as one command.
 * - `max_ms`: no new work is started after this many milliseconds; -1 for no limit. Remaining work is left for the
 *   next call.
 * - `timeout_ms`: how long to wait if there is no work. Pass 0 to return immediately, or -1 for no limit.
 * - `count`: receives the number of commands and other tasks processed. May be NULL.
 *
 * Set both limits to keep your event loop responsive under load. Concurrent calls from several threads are serialized.
 * Must not be called from a callback.
 *
 * Errors: RAFT_ERR_MODE (`dispatch` is "threaded").
 */
int32_t raft_server_dispatch(raft_server *server, size_t max_commands, int64_t max_ms, int64_t timeout_ms,
                             size_t *count, raft_error **error);

/**
 * A handle that an event loop can poll: a file descriptor on Unix. Other platforms may use a different type, such as
 * SOCKET.
 */
typedef int raft_descriptor;

/**
 * Gets a descriptor for use with poll(2), select(2), epoll(7) or kqueue(2). It is readable (POLLIN) while there is
 * work for raft_server_dispatch, and after the server is closed. Only poll it; do not read or close it.
 *
 * - `out`: receives the descriptor, which is valid until raft_server_free.
 */
int32_t raft_server_descriptor(raft_server *server, raft_descriptor *out, raft_error **error);

#ifdef __cplusplus
}
#endif

#endif /* RAFT_SUBMIT_H */
