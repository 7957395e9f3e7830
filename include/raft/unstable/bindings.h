/*
 * unstable/bindings.h: support for language bindings. Includes all stable headers.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 * Made by `make header`. Do not edit.
 *
 * UNSTABLE: any release may change or remove the declarations in this header, so code that uses them must be rebuilt
 * for each release. Their symbols are versioned per release, and the glibc loader rejects a mismatched library.
 */
#ifndef RAFT_UNSTABLE_BINDINGS_H
#define RAFT_UNSTABLE_BINDINGS_H

#include "../client.h"
#include "../coordination.h"
#include "../evaluate.h"
#include "../snapshot.h"

#ifdef __cplusplus
extern "C" {
#endif

/* ---- Poll mode --------------------------------------------------------------------------------------------------- */

enum {
    /**
     * Apply the commands in `items`. Answer with one result per command, the keys that changed, and the next deadline.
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
     * Replace the state with the snapshot provided by raft_work_read, and answer with the next deadline. `revision` is
     * the group's revision at the snapshot. The single item holds the snapshot's `version`.
     */
    RAFT_WORK_RESTORE = 4,
    /** Answer with a state digest of up to 32 bytes, or with no data if the state machine does not support digests. */
    RAFT_WORK_DIGEST = 5,
    /** `items` holds the completions of submitted requests. No answer is required. */
    RAFT_WORK_COMPLETIONS = 6,
    /** `event` holds an event. No answer is required. */
    RAFT_WORK_EVENT = 7,
    /**
     * The group's state machine is no longer in use. Delivered once for each start of a group, when the group is
     * stopped or deleted or the server is closed. No answer is required.
     */
    RAFT_WORK_END = 8,
    /**
     * Validate the client commands in `items`, like raft_state_machine.validate. Answer with one result per command,
     * either a rejection or an empty result. A `result_count` of 0 indicates that the state machine does not validate
     * commands.
     */
    RAFT_WORK_VALIDATE = 9,
    /**
     * Migrate the state, like raft_state_machine.upgrade, and answer with the next deadline. The single item holds the
     * `version` and `revision`.
     */
    RAFT_WORK_UPGRADE = 10,
    /**
     * Store the group's version for the following work, like raft_state_machine.set_group_version, and answer without
     * data. The single item holds the `version`.
     */
    RAFT_WORK_SET_GROUP_VERSION = 11,
    /**
     * Evaluate the commands in `items`, like raft_state_machine.evaluate. Answer with one result per command, and with
     * `effects`.
     */
    RAFT_WORK_EVALUATE = 12,
};

/** The destination for a snapshot's data. Release it with raft_snapshot_writer_end. */
typedef struct raft_snapshot_writer raft_snapshot_writer;

/** A command or completion in a raft_work. It contains no pointers, so that bindings can read items in bulk. */
typedef struct raft_work_item {
    /** See raft_command.revision or raft_completion.revision. */
    uint64_t revision;
    /** See raft_command.term or raft_completion.term. */
    uint64_t term;
    /** See raft_command.log_time; 0 for a completion. */
    uint64_t log_time;
    /** See raft_completion.tag. For a command, see `outcome`. */
    uint64_t tag;
    /** See raft_completion.index; 0 for a command. */
    uint64_t index;
    /** See raft_completion.leader; 0 for a command. */
    uint64_t leader;
    /** The offset of the command or result in raft_work.data. */
    uint64_t offset;
    /** The length of the command or result in bytes. */
    uint64_t length;
    /** See raft_completion.status; 0 for a command. */
    int32_t status;
    /**
     * See raft_completion.outcome. For a command, this is 0 unless the command was proposed on this server with this
     * `tag` and your answer serves as its completion, in which case it is RAFT_OUTCOME_APPLIED. No separate completion
     * then follows, unless the answer has a `failure` or arrives after raft_server_close.
     */
    uint32_t outcome;
    /** See raft_completion.rejection_code; 0 for a command. */
    int32_t rejection_code;
    /**
     * For a command proposed by a client, the length of the client's name; otherwise 0. The name is stored in `data`,
     * immediately before `offset`.
     */
    uint32_t client_length;
    /** See raft_command.wall_time; 0 for a completion. */
    uint64_t wall_time;
    /** RAFT_COMMAND_TICK, RAFT_COMMAND_EFFECT, or 0. */
    uint32_t flags;
    /** See raft_command.version; 0 for a completion. */
    uint32_t version;
} raft_work_item;

/** A unit of work. All pointers are valid until raft_work_done. */
typedef struct raft_work {
    /** The size of this struct in the library. */
    size_t size;
    /** The type of work: RAFT_WORK_... */
    uint32_t kind;
    /**
     * See RAFT_WORK_QUERY. For RAFT_WORK_APPLY: 1 if queries are waiting, so the answer must include `keys`;
     * otherwise 0.
     */
    uint32_t may_wait;
    /** The group's ID. */
    uint64_t group;
    /** The commands, completions or other items described for each RAFT_WORK_... kind, or NULL. */
    const raft_work_item *items;
    /** The number of items. */
    size_t item_count;
    /** The data of all items, or the query. NULL if empty. */
    const uint8_t *data;
    /** The length of `data` in bytes. */
    size_t length;
    /** See RAFT_WORK_... */
    uint64_t revision;
    /** See RAFT_WORK_... */
    uint64_t log_time;
    /** For RAFT_WORK_EVENT, the event; otherwise NULL. */
    const raft_event *event;
    /** For RAFT_WORK_SNAPSHOT, the snapshot writer; otherwise NULL. */
    raft_snapshot_writer *writer;
    /** See RAFT_WORK_... */
    uint64_t wall_time;
    /** See RAFT_WORK_QUERY. */
    const char *client;
    /** See RAFT_WORK_QUERY. */
    uint64_t waited_through;
} raft_work;

/** The result of one command. */
typedef struct raft_work_result {
    /** The offset of the result in raft_work_answer.data. */
    uint64_t offset;
    /**
     * The length of the result in bytes. The limit of raft_apply_results_set applies, except where the application
     * delivers the result to the proposer itself.
     */
    uint64_t length;
    /**
     * For a rejected command, the code to return to the proposer. The result then holds the reason in UTF-8. Any
     * reason is accepted, as in raft_apply_results_reject.
     */
    int32_t rejection_code;
    /** 1 if the command is rejected; otherwise 0. */
    uint32_t is_rejected;
} raft_work_result;

/** The answer to a raft_work. Zero-initialize it, then set `size`. */
typedef struct raft_work_answer {
    /** sizeof(raft_work_answer). */
    size_t size;
    /**
     * For RAFT_WORK_APPLY and RAFT_WORK_EVALUATE, one result per command, in order. May be NULL if all results are
     * empty.
     */
    const raft_work_result *results;
    /** The number of commands that were applied. */
    size_t result_count;
    /** sizeof(raft_work_result). */
    size_t result_stride;
    /** The data of all results, a query response, or a digest. */
    const uint8_t *data;
    /** The length of `data` in bytes. */
    size_t length;
    /**
     * The reason the work failed, or NULL on success. Any string is accepted, as in raft_apply_results_reject. Failing
     * to apply a command or restore a snapshot stops the group.
     */
    const char *failure;
    /**
     * For RAFT_WORK_APPLY, the keys that changed (see raft_apply_results_wake). For RAFT_WORK_QUERY, at most one
     * prefix to wait for (see raft_reply_wait). Each element specifies an `offset` and `length` in `data`. The stride
     * is `result_stride`.
     */
    const raft_work_result *keys;
    /** The number of keys. */
    size_t key_count;
    /**
     * For RAFT_WORK_APPLY, RAFT_WORK_UPGRADE and RAFT_WORK_RESTORE, the next deadline (see
     * raft_state_machine.deadline), or NULL if there is none.
     */
    const raft_time *deadline;
    /**
     * For RAFT_WORK_EVALUATE, one effect per command, or any number for a tick (see raft_apply_results_set_effect).
     * Each element specifies an `offset` and `length` in `data`. The stride is `result_stride`.
     */
    const raft_work_result *effects;
    /** The number of effects. */
    size_t effect_count;
} raft_work_answer;

/**
 * Starts a group in poll mode, in which you fetch state machine work with raft_server_poll instead of receiving
 * callbacks. Poll mode is intended for language runtimes that are hard to call from foreign threads. C applications
 * should use raft_server_start_group.
 *
 * Blocking functions such as raft_group_propose wait for polled work to be done, so a single-threaded application must
 * use the _submit functions instead.
 *
 * - `start`, `out`: see raft_server_start_group. The `dispatch` setting must be "threaded".
 * - `deadline`: the initial state's deadline (see raft_state_machine.deadline), or NULL if there is none.
 * - `oldest_version`, `version`: see raft_state_machine.
 *
 * Errors: those of raft_server_start_group, and RAFT_ERR_MODE.
 */
int32_t raft_server_start_polled_group(raft_server *server, const raft_group_options *start, const raft_time *deadline,
                                       uint32_t oldest_version, uint32_t version, raft_group **out, raft_error **error);

/**
 * Like raft_server_start_polled_group, but for a state machine that handles RAFT_WORK_EVALUATE.
 *
 * Errors: those of raft_server_start_group, and RAFT_ERR_MODE.
 */
int32_t raft_server_start_polled_evaluating_group(raft_server *server, const raft_group_options *start,
                                                  const raft_time *deadline, uint32_t oldest_version, uint32_t version,
                                                  raft_group **out, raft_error **error);

/**
 * Fetches the next unit of work for a server's polled groups. Several threads can call this function concurrently.
 *
 * - `item_stride`: sizeof(raft_work_item), which the library uses to lay out `items`.
 * - `timeout_ms`: how long to wait for work. Pass 0 to return immediately, or -1 for no limit.
 * - `out`: receives the work, or NULL on timeout. Release it with raft_work_done.
 *
 * The server does not issue more work, even for another group, until the previous work has been answered. Completions
 * and events are exempt, but release them promptly because they hold memory.
 *
 * Blocks for up to `timeout_ms`. After raft_server_close, it returns the remaining work: the completions of all
 * requests, and a RAFT_WORK_END for each group.
 *
 * Errors: RAFT_ERR_END (the server is closed and all work has been delivered).
 */
int32_t raft_server_poll(raft_server *server, size_t item_stride, int64_t timeout_ms, const raft_work **out,
                         raft_error **error);

/**
 * Like raft_server_poll, but fetches a client's completions. `kind` is always RAFT_WORK_COMPLETIONS, and `group` is 0.
 *
 * Errors: RAFT_ERR_END (the client is closed and all completions have been delivered).
 */
int32_t raft_client_poll(raft_client *client, size_t item_stride, int64_t timeout_ms, const raft_work **out,
                         raft_error **error);

/**
 * Answers a unit of work and releases it. If the call fails, you still own the work.
 *
 * - `answer`: copied by the library. May be NULL only if the work does not require an answer.
 *
 * Can be called from any thread. After raft_server_close, the work is still released but the answer has no effect.
 *
 * Errors: RAFT_ERR_STRUCT_SIZE.
 */
int32_t raft_work_done(const raft_work *work, const raft_work_answer *answer, raft_error **error);

/**
 * Reads the next chunk of the snapshot for a RAFT_WORK_RESTORE.
 *
 * - `buffer`, `capacity`: the destination buffer.
 * - `read`: receives the number of bytes read, which is 0 only at the end of the snapshot.
 *
 * Errors: RAFT_ERR_IO, RAFT_ERR_CLOSED (the server has been closed).
 */
int32_t raft_work_read(const raft_work *work, uint8_t *buffer, size_t capacity, size_t *read, raft_error **error);

/**
 * Writes the next chunk of a snapshot. Once you have answered RAFT_WORK_SNAPSHOT, you can call this function from any
 * thread, even while further commands are being applied.
 *
 * Blocks until the library has consumed the previous chunk. Nothing is consumed before the work is answered.
 *
 * Errors: RAFT_ERR_CLOSED (the snapshot is no longer needed; call raft_snapshot_writer_end).
 */
int32_t raft_snapshot_writer_write(raft_snapshot_writer *writer, const uint8_t *data, size_t length,
                                   raft_error **error);

/**
 * Finishes a snapshot and releases the writer. You must call this function for every RAFT_WORK_SNAPSHOT, even if you
 * answered it with a failure.
 *
 * - `failure`: the reason the snapshot could not be written, or NULL if it is complete. Any string is accepted, as in
 *   raft_apply_results_reject.
 */
int32_t raft_snapshot_writer_end(raft_snapshot_writer *writer, const char *failure, raft_error **error);

/* ---- Packed proposals -------------------------------------------------------------------------------------------- */

/**
 * Asynchronous. Like raft_group_propose_submit, but takes all commands in one buffer, for languages that cannot pass
 * an array of pointers.
 *
 * - `session`: a session of this group, to apply each command exactly once. May be NULL.
 * - `first_tag`: the tag of the first command. The remaining commands get consecutive tags.
 * - `data`: the concatenated commands.
 * - `ends`, `count`: the end offset of each command in `data`.
 * - `min_version`: applies to all commands; see raft_proposal.
 *
 * Errors: RAFT_ERR_TOO_LARGE.
 */
int32_t raft_group_propose_packed(raft_group *group, raft_session *session, uint64_t first_tag, const uint8_t *data,
                                  const uint64_t *ends, size_t count, uint32_t min_version, int64_t timeout_ms,
                                  raft_error **error);

/** Asynchronous. Like raft_group_propose_packed, but for a client. */
int32_t raft_client_propose_packed(raft_client *client, uint64_t first_tag, const uint8_t *data, const uint64_t *ends,
                                   size_t count, uint32_t min_version, int64_t timeout_ms, raft_error **error);

/* ---- Resumable lock acquisition ---------------------------------------------------------------------------------- */

/**
 * Blocking. Like raft_lock_acquire, but keeps its position in the queue after a failure, so that you can wait in a
 * series of short calls. With RAFT_LEASE_NO_WAIT, the call does not join the queue.
 *
 * - `waiter`: must point to 0 on the first call, and receives an ID for the queue position. After a failure, either
 *   call again with it immediately or pass it to raft_lock_withdraw. An abandoned waiter can keep others from
 *   acquiring the lock for up to five seconds.
 */
int32_t raft_lock_wait(raft_kv *client, const char *name, const uint8_t *value, size_t value_length, int64_t ttl_ms,
                       uint32_t flags, int64_t timeout_ms, uint64_t *waiter, uint64_t *token, raft_error **error);

/**
 * Removes a waiter created by raft_lock_wait from the queue. Does nothing if the waiter has acquired the lock or the
 * handle is invalid.
 */
void raft_lock_withdraw(raft_kv *client, uint64_t waiter);

#ifdef __cplusplus
}
#endif

#endif /* RAFT_UNSTABLE_BINDINGS_H */
