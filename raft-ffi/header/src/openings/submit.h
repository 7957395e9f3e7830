/*
 * submit.h: asynchronous requests, timers and event loop integration.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 * NOTE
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

#include "raft.h"

#undef RAFT_COMPLETION_STRIDE
#define RAFT_COMPLETION_STRIDE sizeof(raft_completion)
