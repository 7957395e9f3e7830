/*
 * raft.h: the C interface of libraft, a Raft consensus engine that your program embeds.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 * NOTE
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
 *   PROGRAM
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
