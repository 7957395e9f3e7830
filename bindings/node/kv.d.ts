/** Leader election, liveness and shared configuration for applications that replicate their own data. */

import type { Bytes, Config } from './index';
import type { Item, Member } from './types';

/**
 * A condition, read or write in a `Kv.txn`. Conditions and reads see the state before the transaction's writes. A key
 * is a string of 1 to 1,024 UTF-8 bytes without NUL characters.
 */
export type Op =
  | { get: string }
  /** Reads the keys with a prefix in ascending order. See `Page` for pagination. */
  | ({ list: string } & Page)
  /** Sets a key. Given a lease or its token, the key is deleted when that lease expires or is released. */
  | { put: string; value: Bytes; lease?: Lease | number }
  /** Updates a key without changing its lease. Also acts as a condition that the key exists. */
  | { put: string; value: Bytes; keepLease: true }
  | { delete: string }
  | { deletePrefix: string }
  /** Requires that the key was last modified at this revision or, for revision 0, that it does not exist. */
  | { if: string; revision: number }
  /** Requires that the key exists and has this value. */
  | { if: string; value: Bytes }
  | { ifExists: string }
  /** Requires that the lease is still active. Pass a lock to ensure that only its current holder can write. */
  | { ifLease: Lease | number };

/** Pagination options for listing keys. */
export interface Page {
  /** Lists only keys after this one, which is typically the last key of the previous page. */
  startAfter?: string;
  /** The maximum number of keys. By default there is no limit. */
  limit?: number;
}

/** The result of a transaction or read. */
export interface KvResponse {
  /** The revision of the write, or of the state that was read. Watch from it to see every later change. */
  revision: number;
  /** The results of all reads, in operation order. Keys that do not exist are omitted. */
  items: Item[];
}

export interface Timeout {
  /** How long to wait for the group, in milliseconds. Defaults to 10 seconds. */
  timeoutMs?: number;
}

export interface WriteOptions extends Timeout {
  /** Fails with `condition` unless the key has this revision; 0 means that it must not exist. */
  ifRevision?: number;
}

/** Configures the lifetime of a lease. */
export interface LeaseOptions {
  /**
   * How long the lease lasts after each renewal. It must be between 100 ms and the group's `max_ttl_ms` setting, which
   * defaults to five minutes.
   */
  ttlMs: number;
  /** Disables automatic renewal. You must call `Lease.renew`, so the lease also expires if the event loop hangs. */
  manual?: boolean;
  /**
   * Lets the group revoke a member's lease as soon as the member's process appears to have died. Enable it only if
   * every resource that the lease protects rejects stale fencing tokens.
   */
  mayEndEarly?: boolean;
}

/**
 * A lease returned by `Kv.grant` or a lock returned by `Kv.acquire`.
 *
 * Unless the lease is manual, the library renews it until `release` is called. The holder considers it valid for 90% of
 * the TTL, measured from just before the last renewal, whereas the group waits for the full TTL. The holder therefore
 * sees the lease expire before the group grants the lock to anyone else.
 */
export interface Lease {
  /**
   * The lease ID, which is also a fencing token: it is higher than the token of every earlier holder of the lock.
   * Because a process can be paused between calling `isHeld` and writing, the protected resource should reject any
   * token lower than the highest it has seen.
   */
  readonly token: number;
  /**
   * Aborted when the lease is lost or released, or its client is closed. Reading this property keeps the process alive
   * until then.
   */
  readonly signal: AbortSignal;
  /** Returns how much longer the lease is guaranteed to be held, or 0 if it is lost. Does not contact the group. */
  remainingMs(): number;
  /** Returns whether the lease is still held. Does not contact the group. */
  isHeld(): boolean;
  /** Extends a manual lease for another TTL. Fails with `lease-ended` if the lease is lost. */
  renew(options?: Timeout): Promise<void>;
  /**
   * Releases the lease immediately, which deletes its keys and frees its lock. If this call fails, the library retries
   * in the background.
   */
  release(options?: Timeout): Promise<void>;
}

/**
 * Provides keys, watches, leases and locks through the built-in coordination state machine. Reads and writes are
 * linearizable. Concurrent requests can execute in any order. Up to 64 run at a time, and the rest are queued.
 *
 * Any request can fail with `unavailable`, which means that a majority was not reached in time and nothing was applied.
 * A write can also fail with the outcome `unknown`, which means that it may have been applied or may still be applied.
 * Add a condition to make a write safe to retry.
 */
export class Kv {
  private constructor();
  /**
   * Opens a server that is a member of a coordination group. On the first start, requests wait until all members are
   * running. The server keeps the process alive until it is closed.
   *
   * In addition to the engine's settings, it accepts `state_bytes` and `max_ttl_ms`. Set `client_listen` to serve
   * clients that are not members.
   */
  static open(config: Omit<Config, 'log'>): Promise<Kv>;
  /**
   * Returns a client that is not a member. The arguments are the same as for `Client.connect`. If the members reject
   * the credentials, requests fail with `auth`.
   */
  static connect(cluster: string, addresses: string[], settings?: Record<string, string | number>): Kv;

  /** Executes up to 128 operations atomically. Fails with `condition` if a condition does not hold. */
  txn(ops: Op[], options?: Timeout): Promise<KvResponse>;
  /** Returns the item for a key, if it exists. For a lock, the item describes the holder. */
  get(key: string, options?: Timeout): Promise<Item | undefined>;
  /** Returns all keys that begin with a prefix, in ascending order, and the revision to watch from. */
  list(prefix?: string, options?: Page & Timeout): Promise<KvResponse>;
  /** Sets a key and returns its new revision. A key with a lease is deleted when the lease expires or is released. */
  put(
    key: string,
    value: Bytes,
    options?: WriteOptions & { lease?: Lease | number; keepLease?: boolean },
  ): Promise<number>;
  /** Deletes a key if it exists, and returns the revision of this request. */
  delete(key: string, options?: WriteOptions): Promise<number>;
  /**
   * Yields the changes to keys with a prefix after the given revision, in order and without gaps or duplicates. The
   * watch survives leader changes and lost connections. It fails with `compacted` if the group no longer retains the
   * next change; in that case, list the keys again.
   *
   * All changes in a transaction share one revision. If you stop partway through them, resume after that revision
   * minus 1.
   *
   * With `requireLeader`, the watch fails with `unavailable` within three seconds if no reachable member has a leader.
   */
  watch(
    prefix: string,
    after: number,
    options?: { signal?: AbortSignal; requireLeader?: boolean },
  ): AsyncGenerator<Item, never>;

  /** Creates a lease. Keys attached to it are deleted when it expires or is released. */
  grant(options: LeaseOptions & Timeout): Promise<Lease>;
  /**
   * Waits for a lock and acquires it. Waiters are served in request order. A lock can also be used for leader election:
   * other clients can read `value`, such as the holder's address, from the key with the lock's name.
   *
   * `ttlMs` defaults to 10 seconds. The call fails with `lock-held` if the lock is still held after `timeoutMs`. By
   * default it waits forever, and a timeout of 0 makes a single attempt. The signal aborts only the wait, and does not
   * affect a lock that has been returned.
   */
  acquire(
    name: string,
    value?: Bytes,
    options?: Partial<LeaseOptions> & { timeoutMs?: number; signal?: AbortSignal },
  ): Promise<Lease>;

  /** Returns the members, and whether the group considers each one alive. */
  members(options?: Timeout): Promise<Member[]>;
  /** Returns key, lease and waiter metrics in the Prometheus text format. */
  metrics(options?: Timeout): Promise<string>;
  /**
   * Closes the client and, for a member, its server. Pending calls fail with `closed`, except that a write may have an
   * unknown outcome. Leases are not released.
   */
  close(): Promise<void>;
}
