/*
 * client.h: clients that use a group over the network without being members.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 * Made by `make header`. Do not edit.
 *
 * See docs/developing/clients.md for a guide. The conventions in raft.h apply to this header.
 *
 * VALIDATING CLIENT COMMANDS: raft_state_machine.validate
 *
 *   This callback validates client commands before they are appended. Call raft_apply_results_reject for any command
 *   that must not reach the log, such as one that would make `apply` fail or that the client is not authorized to
 *   issue. Only the `client`, `data` and `length` fields of each command are set. If the callback is NULL, all commands
 *   are accepted.
 *
 *   The callback runs only on the member that the client is connected to, and must not modify the state. It may see an
 *   older state than the one to which the command is eventually applied, and it may see a command more than once. If it
 *   calls raft_fail, the command that caused the failure is rejected with RAFT_ERR_CALLBACK.
 */
#ifndef RAFT_CLIENT_H
#define RAFT_CLIENT_H

#include "submit.h"

#ifdef __cplusplus
extern "C" {
#endif

/* ---- Clients ----------------------------------------------------------------------------------------------------- */

/**
 * A client, which uses a group's state machine over the network without being a member. The members must have
 * `client_listen` set. Thread-safe.
 *
 * A client uses one thread and one connection, with many requests in flight. It finds the leader, and switches to
 * another member if the current one fails or stops making progress. Requests are retried until they time out. The
 * client uses a session, so each command is applied at most once and never after a command that the client proposed
 * later.
 *
 * Any request may fail with RAFT_ERR_UNAVAILABLE, with the last error reported by a member, or with RAFT_ERR_AUTH. Use
 * raft_client_dispatch to receive the completions of asynchronous requests. After fork(2), the first call in the child
 * reconnects with a new session. The parent's requests do not complete in the child.
 *
 * The handle is valid until raft_client_free. Like a server handle, it is an opaque ID.
 */
typedef struct raft_client raft_client;

/**
 * Creates a client, which connects in the background. See docs/developing/clients.md for a guide.
 *
 * - `cluster`: the cluster name.
 * - `addresses`: comma-separated client addresses (`client_listen`) of one or more members, as "host:port". The client
 *   discovers the other members.
 * - `settings`: settings from the table below, or NULL for none.
 * - `out`: receives the client. Release it with raft_client_free.
 *
 * | name             | default   | meaning                                                                    |
 * |------------------|-----------|----------------------------------------------------------------------------|
 * | credentials_file |           | a file created by `raftctl credentials`                                    |
 * | tls_...          |           | alternative credentials: tls_ca, tls_certificate, tls_key and tls_identity |
 * | plaintext        | loopback  | "anywhere" allows connecting to remote members without credentials         |
 * | name             | anonymous | without credentials, the unauthenticated name that the state machine sees  |
 * | group            | 1         | the group ID                                                               |
 * | queue_bytes      | 16777216  | limit on pending commands and, separately, on pending queries              |
 *
 * Blocks while reading the credential files.
 *
 * Errors: RAFT_ERR_SETTING, RAFT_ERR_IO.
 */
int32_t raft_client_connect(const char *cluster, const char *addresses, const raft_setting *settings,
                            size_t setting_count, raft_client **out, raft_error **error);

/**
 * Blocking. Proposes one command, and returns its result.
 *
 * - `data`, `length`, `out`: see raft_group_propose.
 *
 * Errors: RAFT_ERR_TOO_LARGE, RAFT_ERR_REJECTED (by `apply`, or by `validate`, in which case the command is not
 * applied), RAFT_ERR_SESSION_EXPIRED, RAFT_ERR_REPLY_FORGOTTEN, RAFT_ERR_RESULT_TOO_LARGE.
 */
int32_t raft_client_propose(raft_client *client, const void *data, size_t length, int64_t timeout_ms, raft_result **out,
                            raft_error **error);

/**
 * Blocking. Queries the state machine, like raft_group_query. If the member fails while the query is waiting, the
 * query continues on another member.
 *
 * Errors: RAFT_ERR_CALLBACK (`query` failed), RAFT_ERR_TOO_LARGE, RAFT_ERR_ABORTED.
 */
int32_t raft_client_query(raft_client *client, uint32_t consistency, uint64_t revision, const void *request,
                          size_t length, int64_t timeout_ms, raft_result **out, raft_error **error);

/**
 * Returns a number that identifies the group's lineage, or 0 if no member has responded yet or the handle is invalid.
 * The number changes when the group is recovered or bootstrapped again, which invalidates anything the client obtained
 * earlier, such as revisions.
 */
uint64_t raft_client_lineage(raft_client *client);

/**
 * Returns when the client's credentials expire, in seconds since the Unix epoch, so that you can export it as a metric
 * or log a warning. Returns 0 if they never expire, the client is closed or the handle is invalid.
 *
 * Blocks while reading the credential files, so that the result reflects a renewal.
 */
uint64_t raft_client_credentials_expiry(raft_client *client);

/**
 * Closes a client. Pending requests fail with RAFT_ERR_CLOSED, and commands that have already been sent have an
 * unknown outcome. Their completions remain available from raft_client_dispatch. Does nothing if the handle is
 * invalid.
 *
 * Blocks until the client's thread exits.
 */
void raft_client_close(raft_client *client);

/**
 * Closes and releases a client, discarding any undelivered completions. Does nothing for NULL.
 *
 * Blocks until the client's thread exits.
 */
void raft_client_free(raft_client *client);

/* ---- Asynchronous requests --------------------------------------------------------------------------------------- */

/**
 * Asynchronous. Proposes a batch of commands in order. The library accepts either all of them or none.
 *
 * - `proposals`, `count`, `stride`: see raft_group_propose_submit.
 *
 * Errors: RAFT_ERR_TOO_LARGE, RAFT_ERR_OVERLOADED (pending requests have reached `queue_bytes`).
 */
int32_t raft_client_propose_submit(raft_client *client, const raft_proposal *proposals, size_t count, size_t stride,
                                   int64_t timeout_ms, raft_error **error);

/** Asynchronous. Submits a batch of queries, like raft_group_query_submit. */
int32_t raft_client_query_submit(raft_client *client, const raft_read *reads, size_t count, size_t stride,
                                 int64_t timeout_ms, raft_error **error);

/**
 * Immediately completes the submitted requests that have this tag with RAFT_ERR_CANCELLED. A command that has already
 * been sent completes with RAFT_ERR_CONTACT_LOST and an unknown outcome instead. Does nothing if the requests have
 * completed or the handle is invalid.
 */
void raft_client_cancel(raft_client *client, uint64_t tag);

/**
 * Delivers the completions of submitted requests to `completed` on the calling thread. If no completion arrives within
 * `timeout_ms`, returns RAFT_OK without calling `completed`. Several threads can call this function concurrently.
 *
 * - `completed`: like raft_state_machine.completed, except that it can also call blocking functions.
 * - `stride`: sizeof(raft_completion).
 *
 * Blocks for up to `timeout_ms`.
 *
 * Errors: RAFT_ERR_END (the client is closed and all completions have been delivered).
 */
int32_t raft_client_dispatch(raft_client *client,
                             void (*completed)(void *user, const raft_completion *completions, size_t count),
                             void *user, size_t stride, int64_t timeout_ms, raft_error **error);

/**
 * Gets a descriptor for your event loop. It is readable while completions are available to raft_client_dispatch, and
 * after the client is closed. Only poll it; do not read, write or close it. The descriptor stays the same when the
 * client switches members, but a forked child has a different one.
 *
 * - `out`: receives the descriptor.
 */
int32_t raft_client_descriptor(raft_client *client, raft_descriptor *out, raft_error **error);

#ifdef __cplusplus
}
#endif

#endif /* RAFT_CLIENT_H */
