/*
 * coordination.h: keys, watches, leases, elections and locks.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 * Made by `make header`. Do not edit.
 *
 * These features use a built-in state machine, so you do not need to write one. See docs/developing/coordination.md for
 * a guide. The conventions in raft.h apply to this header.
 */
#ifndef RAFT_COORDINATION_H
#define RAFT_COORDINATION_H

#include "admin.h"

#ifdef __cplusplus
extern "C" {
#endif

/* ---- Clients ----------------------------------------------------------------------------------------------------- */

/**
 * A coordination client, which provides access to a group's keys, watches, leases, elections and locks. Members and
 * remote clients use the same functions. Thread-safe.
 *
 * Blocking functions retry until they time out, and each request is applied at most once. Instead of the common errors
 * listed in submit.h, they may fail with RAFT_ERR_UNAVAILABLE, RAFT_ERR_AUTH or RAFT_ERR_CLOSED. Writes may also fail
 * with RAFT_ERR_CONTACT_LOST, including when they time out. There are no asynchronous versions.
 *
 * The handle is valid until raft_kv_free. Like a server handle, it is an opaque ID.
 */
typedef struct raft_kv raft_kv;

/** The response to a coordination request: a revision and a list of items. Release it with raft_kv_response_free. */
typedef struct raft_kv_response raft_kv_response;

/** A key-value pair, or a change to a key. */
typedef struct raft_item {
    /** The key. */
    const char *key;
    /** The value; empty if the key was deleted. */
    const uint8_t *value;
    /** The length of the value in bytes. */
    size_t value_length;
    /** The revision at which the key was last modified. */
    uint64_t revision;
    /** The revision at which the key was created. */
    uint64_t created;
    /** The lease that the key is attached to, or 0. For a lock, this is the fencing token. */
    uint64_t lease;
    /** 1 if the key represents a lock; otherwise 0. */
    uint32_t is_lock;
    /** 1 if this change deleted the key; otherwise 0. */
    uint32_t is_deleted;
} raft_item;

/**
 * Starts a coordination group, which provides keys, watches, leases, elections and locks using a built-in state
 * machine. See docs/developing/coordination.md for a guide.
 *
 * - `start`: see raft_server_start_group. `applied_revision` must be 0.
 * - `settings`: settings from the table below, or NULL for none.
 * - `out`: receives the member's local client. Release it with raft_kv_free.
 *
 * | name        | default  | meaning                                                                           |
 * |-------------|----------|-----------------------------------------------------------------------------------|
 * | state_bytes | 16777216 | memory quota for keys and leases; 64 KiB to 256 MiB                               |
 * | max_ttl_ms  | 300000   | maximum TTL, and the delay before granting leases after a recovery; up to one day |
 *
 * If the server has `client_listen` set, the member also serves remote clients. The member runs until its server is
 * closed, which also closes the local client.
 *
 * Blocks for a few milliseconds. Must not be called from a callback.
 *
 * Errors: RAFT_ERR_STRUCT_SIZE, RAFT_ERR_SETTING, RAFT_ERR_GROUP_START.
 */
int32_t raft_server_start_coordination(raft_server *server, const raft_group_options *start,
                                       const raft_setting *settings, size_t setting_count, raft_kv **out,
                                       raft_error **error);

/**
 * Creates a remote coordination client. The arguments and member discovery are the same as for raft_client_connect.
 * After fork(2), the client reconnects in the child, which does not inherit any leases.
 *
 * - `out`: receives the client. Release it with raft_kv_free.
 *
 * Blocks while reading the credential files.
 *
 * Errors: RAFT_ERR_SETTING, RAFT_ERR_IO.
 */
int32_t raft_kv_connect(const char *cluster, const char *addresses, const raft_setting *settings, size_t setting_count,
                        raft_kv **out, raft_error **error);

/**
 * Gets the group of a member's local client, for status, snapshots and membership changes. Do not use the group for
 * asynchronous requests or proposals.
 *
 * - `out`: receives the group. Every call returns the same handle, so release it only after its last use.
 *
 * Errors: RAFT_ERR_MODE (the client is remote), RAFT_ERR_HANDLE (the group was released with raft_group_free).
 */
int32_t raft_kv_group(raft_kv *client, raft_group **out, raft_error **error);

/**
 * Blocking. Lists the members in ID order and reports whether each is alive. The group detects a dead process within
 * one second, and an unresponsive member within three election timeouts plus one second.
 *
 * - `out`: receives the members, with `id`, `address`, `role` and `is_alive`. Release them with raft_members_free.
 */
int32_t raft_kv_members(raft_kv *client, int64_t timeout_ms, raft_members **out, raft_error **error);

/**
 * Blocking. Gets the metrics of the member that the client is using. The response has a single item, whose value is in
 * the Prometheus text format.
 */
int32_t raft_kv_metrics(raft_kv *client, int64_t timeout_ms, raft_kv_response **out, raft_error **error);

/**
 * Closes and releases a client. Does nothing for NULL.
 *
 * Calls in progress on other threads fail with RAFT_ERR_CLOSED, or with an unknown outcome if their commands are
 * already in flight. The client's leases are considered lost, but the group keeps them until they expire, so release
 * them first if you can.
 *
 * Blocks for up to one second while the client's waiters leave their lock queues, or while a release is being retried.
 */
void raft_kv_free(raft_kv *client);

/**
 * Returns the revision of a response. For a write transaction, this is the revision of its changes. For a read-only
 * transaction, it is the revision of the state that was read. For a watch, it is the revision up to which all changes
 * have been reported. In each case, you can pass it to raft_kv_watch as `after`.
 */
uint64_t raft_kv_response_revision(const raft_kv_response *answer);

/** Returns the number of items in a response. */
size_t raft_kv_response_count(const raft_kv_response *answer);

/**
 * Returns the item at the zero-based `position`, or NULL if out of range. The item is valid until the response is
 * released.
 */
const raft_item *raft_kv_response_at(const raft_kv_response *answer, size_t position);

/** Releases a response. Does nothing for NULL. */
void raft_kv_response_free(raft_kv_response *answer);

/* ---- Keys -------------------------------------------------------------------------------------------------------- */

enum {
    /** Reads `key`. If the key does not exist, the response contains no item for it. */
    RAFT_OP_GET = 1,
    /**
     * Lists the keys with the prefix `key` in byte order, starting after `start_after` and returning at most `limit`
     * keys.
     */
    RAFT_OP_LIST = 2,
    /**
     * Sets `key` to `value` and attaches it to `lease`, so that it is deleted when the lease ends. A `lease` of 0
     * detaches the key from any lease.
     */
    RAFT_OP_PUT = 3,
    /** Deletes `key`, if it exists. */
    RAFT_OP_DELETE = 4,
    /** Deletes all keys that begin with `key`. */
    RAFT_OP_DELETE_PREFIX = 5,
    /** Condition: `key` was last modified at `revision`. A `revision` of 0 requires that the key does not exist. */
    RAFT_OP_IF_REVISION = 6,
    /** Condition: `key` exists. */
    RAFT_OP_IF_EXISTS = 7,
    /** Condition: the value of `key` equals `value`. */
    RAFT_OP_IF_VALUE = 8,
    /** Condition: `lease` is still active. Pass a lock's fencing token to fence the transaction. */
    RAFT_OP_IF_LEASE = 9,
    /** Sets `key` to `value` without changing its lease. Implies the condition that `key` exists. */
    RAFT_OP_PUT_KEEPING_LEASE = 10,
};

/** One operation in a transaction: a read, a write or a condition. Fields that `kind` does not use must be 0. */
typedef struct raft_op {
    /** The type of operation: RAFT_OP_... */
    uint32_t kind;
    /** Reserved; always 0. */
    uint32_t reserved0;
    /** A key of 1 to 1024 bytes, or a prefix, which may be empty. */
    const char *key;
    /** The value. */
    const uint8_t *value;
    /** The length of the value in bytes. */
    size_t value_length;
    /** The revision. */
    uint64_t revision;
    /** The lease. */
    uint64_t lease;
    /** For RAFT_OP_LIST, the key after which to start, such as the last key of the previous page. May be NULL. */
    const char *start_after;
    /** For RAFT_OP_LIST, the maximum number of keys, or 0 for no limit. */
    uint64_t limit;
} raft_op;

/**
 * Blocking. Executes the operations as an atomic, linearizable transaction. Conditions and reads see the state from
 * before the transaction's writes. A read-only transaction does not write to the log.
 *
 * - `ops`, `count`, `stride`: up to 128 operations, with up to 1 MiB of keys and values in total. A transaction that
 *   writes is also limited to reading 1 MiB.
 * - `out`: receives the revision and the items that were read, in operation order. May be NULL.
 *
 * After an unknown outcome (see raft_error_outcome), retry a transaction only if one of its conditions prevents it
 * from being applied twice.
 *
 * Errors: RAFT_ERR_CONDITION, RAFT_ERR_LEASE_ENDED, RAFT_ERR_LOCK_HELD, RAFT_ERR_QUOTA, RAFT_ERR_TOO_LARGE.
 */
int32_t raft_kv_txn(raft_kv *client, const raft_op *ops, size_t count, size_t stride, int64_t timeout_ms,
                    raft_kv_response **out, raft_error **error);

enum {
    /**
     * Makes raft_kv_watch fail with RAFT_ERR_UNAVAILABLE within three seconds if the client cannot reach a member that
     * has a leader. Without this flag, the call keeps trying until it times out.
     */
    RAFT_WATCH_REQUIRE_LEADER = 1,
};

/**
 * Blocking. Waits for changes to keys that start with `prefix`, at revisions greater than `after`.
 *
 * - `flags`: 0 or RAFT_WATCH_REQUIRE_LEADER.
 * - `out`: receives the changes in order. If nothing changes before the timeout, the call succeeds with no items.
 *
 * To start watching, list the keys and pass that response's raft_kv_response_revision as `after`. In each later call,
 * pass the revision of the previous response. You then see every change exactly once.
 *
 * Only an up-to-date member returns an empty response. If the client cannot reach one, the call fails with
 * RAFT_ERR_UNAVAILABLE. The call may exceed `timeout_ms` by two seconds.
 *
 * Errors: RAFT_ERR_COMPACTED.
 */
int32_t raft_kv_watch(raft_kv *client, const char *prefix, uint64_t after, uint32_t flags, int64_t timeout_ms,
                      raft_kv_response **out, raft_error **error);

/* ---- Leases, elections and locks --------------------------------------------------------------------------------- */

enum {
    /**
     * Disables automatic renewal. You must call raft_lease_renew, so the lease expires if your application hangs.
     * Without this flag, a library thread renews the lease at intervals of a third of its TTL.
     */
    RAFT_LEASE_MANUAL = 1,
    /**
     * Allows the group to revoke the lease before it expires if this member's process appears to be dead, which reduces
     * failover time to milliseconds. However, the process may still be alive and believe that it holds the lease. Use
     * this flag only if every resource protected by the lease rejects stale fencing tokens. It has no effect on remote
     * clients.
     */
    RAFT_LEASE_MAY_END_EARLY = 2,
    /** Makes raft_lock_acquire fail instead of waiting if the lock is held. */
    RAFT_LEASE_NO_WAIT = 4,
};

/**
 * Blocking. Creates a lease. Keys attached to the lease are deleted when it ends.
 *
 * - `ttl_ms`: the lease expires if it is not renewed for this long; 100 to `max_ttl_ms`. The holder relies on only 90%
 *   of the TTL. To survive the loss of the leader's machine, use at least ten election timeouts.
 * - `flags`: 0 or a combination of RAFT_LEASE_... flags.
 * - `lease`: receives the lease ID.
 *
 * Errors: RAFT_ERR_QUOTA.
 */
int32_t raft_lease_grant(raft_kv *client, int64_t ttl_ms, uint32_t flags, int64_t timeout_ms, uint64_t *lease,
                         raft_error **error);

/**
 * Blocking. Acquires a lock. A lock can also be used for leader election.
 *
 * - `name`, `value`: the lock is stored as a key with this name and value. Any client can read and watch the key, but
 *   transactions cannot modify it.
 * - `ttl_ms`, `flags`: options for the lock's lease; see raft_lease_grant.
 * - `token`: receives the fencing token, which is greater than all earlier tokens and is also the lease ID.
 *
 * Waiters acquire the lock in request order. The lock is not reentrant, so a second call by the holder also waits. The
 * call may exceed `timeout_ms` by two seconds, or by five if a member stops responding.
 *
 * After RAFT_ERR_CONTACT_LOST, the client does not hold the lock. If the group did grant it, the client releases it as
 * soon as the group is reachable again.
 *
 * Errors: RAFT_ERR_LOCK_HELD (the timeout expired), RAFT_ERR_QUOTA, RAFT_ERR_TOO_LARGE.
 */
int32_t raft_lock_acquire(raft_kv *client, const char *name, const void *value, size_t value_length, int64_t ttl_ms,
                          uint32_t flags, int64_t timeout_ms, uint64_t *token, raft_error **error);

/**
 * Blocking. Renews one of this client's leases.
 *
 * Errors: RAFT_ERR_LEASE_ENDED (the lease is permanently lost). After any other error, the lease remains valid for the
 * time reported by raft_lease_remaining_ms.
 */
int32_t raft_lease_renew(raft_kv *client, uint64_t lease, int64_t timeout_ms, raft_error **error);

/**
 * Blocking. Releases one of this client's leases, deleting its keys and freeing its lock. Does nothing if the lease
 * has already ended.
 *
 * Stop relying on the lease before you call this function, because it is considered lost even if the call fails. In
 * that case, the client retries in the background until the group responds or the client is released.
 */
int32_t raft_lease_release(raft_kv *client, uint64_t lease, int64_t timeout_ms, raft_error **error);

/**
 * Returns how long this client can still rely on a lease or lock, in milliseconds, rounded up. Returns 0 if the lease
 * is lost, which is permanent, or if the handle is invalid.
 *
 * This function does not contact other servers. Your thread can be paused right after it returns, so use fencing
 * tokens for actions that must not happen after the lease expires.
 */
int64_t raft_lease_remaining_ms(raft_kv *client, uint64_t lease);

/**
 * Blocks until a lease is lost or `timeout_ms` expires (-1 for no limit). Returns true if the lease is lost or the
 * handle is invalid, and false on timeout. Returns immediately when called from a callback.
 */
bool raft_lease_wait_lost(raft_kv *client, uint64_t lease, int64_t timeout_ms);

#ifdef __cplusplus
}
#endif

#endif /* RAFT_COORDINATION_H */
