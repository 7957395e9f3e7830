/** An embedded Raft consensus engine for Node.js that replicates a state machine across several servers. */
/// <reference types="node" />

import type { CheckResult, GroupStatus, Member, Event, Outcome, Status } from './types';

export * from './kv';
export * from './types';

/**
 * Binary input. Strings are encoded as UTF-8. The data is copied, so you can reuse the buffer immediately, except for
 * snapshot data (see `StateMachine.snapshot`).
 */
export type Bytes = Buffer | Uint8Array | string;

/** A committed command. */
export interface Command {
  /** Unique and increasing within the group, and the same on every server. It can be used as a fencing token. */
  revision: number;
  /** The term of the leader that appended the command. */
  term: number;
  /** The group's clock, in nanoseconds since bootstrap. It is the same on every server. */
  logTime: bigint;
  /**
   * The wall-clock time, in nanoseconds since the Unix epoch. It is the same on every server, follows the median of the
   * voters' clocks, and never decreases unless an operator resets it.
   */
  wallTime: bigint;
  /** The proposed payload. */
  data: Buffer;
  /** The name of the client that proposed the command, or empty if a member proposed it. */
  client: string;
  /**
   * Whether the leader generated the command because `StateMachine.deadline` was reached. A tick carries no data, and
   * its result is discarded.
   */
  isTick: boolean;
  /** The group's version at this command. Apply the command as that version of the state machine did. */
  version: number;
  /** Signals that the command changed a key, so that queries waiting on a prefix of the key run again. */
  wake(key: Bytes): void;
}

/** An instant on both of a group's clocks. See `Command.logTime` and `Command.wallTime`. */
export interface GroupTime {
  logTime: bigint;
  wallTime: bigint;
}

/** The context passed to `StateMachine.query` along with the request. */
export interface Query {
  /** The name of the client that sent the query, or empty if the query came from this member. */
  client: string;
  /** Whether `wait` can keep the query pending. */
  mayWait: boolean;
  /**
   * 0 or, if the query has waited, the revision of a command that this state machine applied. No command up to and
   * including that revision has woken the query since it last ran.
   */
  waitedThrough: number;
  /**
   * The group's revision at the time of the query. It can be higher than the revision of the last command passed to
   * `apply`, because session entries also consume revisions. Validate a revision from a client against this value.
   */
  revision: number;
  /**
   * Use `return query.wait(prefix)` to keep the query pending. It runs again after a command wakes a key that has this
   * prefix. If `mayWait` is false, the query fails with `aborted`.
   */
  wait(prefix: Bytes): Wait;
}

/** See `Query.wait`. */
export interface Wait {
  readonly prefix: Buffer;
}

/**
 * The replicated state. Every server applies the same commands in the same order and must reach the same state, so
 * `apply` must be deterministic. It may depend only on the state and the command, and not on clocks, random numbers or
 * files.
 *
 * The methods run on the event loop, one at a time, and must not be async.
 */
export interface StateMachine {
  /**
   * Applies a committed command and returns the result for the proposer. A proposer that uses a session receives
   * `result-too-large` if the result exceeds both `max_entry_bytes` and 1 MiB.
   *
   * If the command is not valid in the current state, throw `Rejected` before modifying anything. Any other exception
   * stops the group on this server. The command is not skipped: it is applied again the next time the server is opened.
   */
  apply(command: Command): Bytes | void;
  /**
   * Returns the current state, either as a single value or as an iterable of chunks. The chunks are consumed while
   * further commands are applied, so first copy any data that those commands could modify.
   */
  snapshot(): Bytes | Iterable<Bytes> | AsyncIterable<Bytes>;
  /** Replaces the entire state with a snapshot. `version` is the group's version at the time of the snapshot. */
  restore(chunks: Iterable<Buffer>, version: number): void;
  /**
   * The version of this state machine. Defaults to 0. The group upgrades once all members support the new version.
   * Until then, the state machine must behave like the version in `Command.version`.
   */
  readonly version?: number;
  /** The oldest version whose commands and snapshots this state machine still supports. Defaults to 0. */
  readonly oldestVersion?: number;
  /**
   * The revision of the last command in the stored state. Defaults to 0. Set it if the state machine stores its own
   * state on disk, for example in a database, and store each revision in the same transaction as the command's effects.
   *
   * It is read once, at startup. Only later commands are applied, and an older snapshot is not restored.
   */
  readonly appliedRevision?: number;
  /**
   * Receives the group's version, which applies to all following calls. Called before the first call that reads or
   * changes the state, and again whenever the version changes. It must not modify the replicated state, and is never
   * called if `version` is 0.
   */
  setGroupVersion?(version: number): void;
  /**
   * Migrates the state when the group's version increases by one. Every server calls it between the same two commands.
   * It must follow the same rules as `apply`, and has its own revision. A new group starts at its members' version
   * without calling this method.
   */
  upgrade?(to: number, revision: number): void;
  /**
   * Returns the time at which the next timer is due. If both times are set, whichever comes first applies. Called at
   * startup and after `apply`, `restore` and `upgrade`. It must be fast and depend only on the state.
   *
   * When the deadline is reached, the leader appends a tick. Every server passes the tick to `apply` as a command with
   * `isTick` set, and with the same revision and timestamps. Process everything that is due at those timestamps. This
   * way, a timer in your state fires exactly once, regardless of failures.
   *
   * A tick may find nothing to do if a command has just canceled the timer. Ticks are at least one millisecond apart.
   * If they keep leaving the deadline in the past, the interval backs off to one second.
   */
  deadline?(): Partial<GroupTime> | undefined;
  /** Serves a read-only query from `Node.query` or `Client.query`. */
  query?(request: Buffer, query: Query): Bytes | Wait;
  /**
   * Validates a client's command before it is appended. Throw `Rejected` to keep the command out of the log. Any other
   * exception also keeps it out, without stopping the group. Base the decision on the client name and the data, because
   * the state may be older than the state to which the command is applied.
   */
  validate?(client: string, data: Buffer): void;
  /**
   * Returns a hash of the state, at most 32 bytes, for `Node.checkConsistency`.
   * Digests are recorded in the log, so change how they are computed only together with the version.
   */
  digest?(): Bytes;
  /** Receives an event, such as a change in this server's role or in the group's membership or health. */
  event?(event: Event): void;
}

/** A server's configuration. Use the same configuration on every start. */
export interface Config {
  /** The name that all servers share. */
  cluster: string;
  /**
   * This server's ID, which must never be reused for another data directory. 0 generates an ID and requires the
   * settings `name` and `initial_members`.
   */
  id: number;
  /** The directory for the log and snapshots. It is created if necessary, but its parent must exist. */
  dataDir: string;
  /** The `host:port` address of each initial member, by ID. It must be the same on all initial members. */
  members?: Record<number, string>;
  /** The address on which to accept peer connections. Defaults to this server's address in `members`. */
  listen?: string;
  /** Member addresses of a running group to join instead of bootstrapping. The leader must add this server. */
  join?: string[];
  /**
   * Makes the current state of this server's state machine the first snapshot of a new group. Its `appliedRevision`
   * must be `EXISTING_DATA`. Exactly one initial member adopts, and the others must be empty.
   */
  adopt?: boolean;
  /**
   * Makes a group in a backup file the first snapshot of a new group. `group` is its ID in the backup. Exactly one
   * initial member restores, and all of them must be empty.
   */
  restore?: { path: string; group: number };
  /**
   * Named settings, such as `election_timeout_ms` or `secret_file`.
   *
   * `lease_ms`, `session_expiry_ms`, `max_sessions` and `session_reply_bytes` are group settings. They take effect at
   * bootstrap and must be the same on all members.
   */
  settings?: Record<string, string | number>;
  /** Receives the server's events. By default, warnings and errors go to `console.error`. */
  log?(level: 'info' | 'warning' | 'error', message: string): void;
}

/** The result of a successfully applied command. */
export interface Applied {
  result: Buffer;
  revision: number;
  term: number;
}

/** Timeout and cancellation options for a request. */
export interface Limits {
  /**
   * The timeout in milliseconds, which applies until the request reaches the state machine. Within this time, the
   * library retries while the group is bootstrapping, has no leader or is overloaded. By default there is no timeout.
   * A request can still fail immediately with `overloaded` if the local queues are full (see `Node`).
   */
  timeoutMs?: number;
  /** Aborts the wait. The promise rejects with the signal's reason, and the request's outcome is unknown. */
  signal?: AbortSignal;
}

export interface ProposeOptions extends Limits {
  /** Applies the command only if the group has at least this version. Otherwise, it fails with `version-too-low`. */
  minVersion?: number;
}

/** Specifies how up to date a read must be. */
export interface ReadOptions extends Limits {
  /**
   * The consistency level:
   *
   * - `linearizable` (default): the read sees every write that any server acknowledged before the read began.
   * - `lease`: the same, but without a round trip while the leader holds a lease.
   * - `stale`: the read sees what this server has applied so far.
   */
  consistency?: 'linearizable' | 'lease' | 'stale';
  /** Overrides `consistency`: the read sees every command up to this revision, such as your last write. */
  atLeast?: number;
}

export interface QueryOptions extends ReadOptions {
  /** Allows the state machine to keep the query pending until it can respond. See `Query.wait`. */
  wait?: boolean;
}

/** One part of a membership change. */
export type MemberChange =
  | { add: number; address: string; learner?: boolean; priority?: number; metadata?: Bytes }
  | { remove: number }
  | { set: number; learner: boolean }
  | { set: number; priority: number }
  | { set: number; address: string }
  | { set: number; metadata: Bytes };

/** A failed call. Check `outcome` before retrying, because `code` alone does not determine it. */
export class RaftError extends Error {
  /** The reason for the failure. */
  code: Status;
  /** Whether the request was applied. */
  outcome: Outcome;
  /** The leader's ID if `code` is `not-leader` and the leader is known, otherwise 0. */
  leader: number;
  /** The zero-based index of the failed operation, if `code` is `condition`. */
  op?: number;
}

/**
 * Indicates that the state machine rejected a command. When `StateMachine.apply` throws it, the proposer receives it
 * with the outcome `applied`, because every server has processed the command and reached the same decision. A retry is
 * evaluated as a new command. When `StateMachine.validate` throws it, the outcome is `not-applied`.
 */
export class Rejected extends RaftError {
  constructor(reason: string, rejectionCode?: number);
  /** An application-defined code. */
  rejectionCode: number;
}

/** Applies each command exactly once, even if the leader fails. Reuse one session for many commands. */
export class Session {
  propose(data: Bytes, options?: ProposeOptions): Promise<Applied>;
}

/**
 * An open server with one group. It keeps the process alive until it is closed.
 *
 * Any server accepts requests and forwards them to the leader. The library retries while the leader is overloaded, but
 * its queues are bounded (`queue_bytes` and `forward_bytes`). When they are full, a new request fails immediately with
 * `overloaded`; retry it after other requests have completed.
 *
 * A command is never applied after one that was proposed later. Commands in a session are ordered relative to each
 * other.
 */
export class Node {
  private constructor();
  /** Opens a server, recovers its log and starts its group. Bootstrapping a group requires all initial members. */
  static open(config: Config, machine: StateMachine): Promise<Node>;
  /** Proposes a command and resolves when this server has applied it. A follower forwards it to the leader. */
  propose(data: Bytes, options?: ProposeOptions): Promise<Applied>;
  /** Returns a session, which applies each command exactly once. */
  session(): Session;
  /** Runs `StateMachine.query` on this server and resolves to the response. */
  query(request?: Bytes, options?: QueryOptions): Promise<Buffer>;
  /** Resolves to the group's revision once the local state satisfies the consistency level. */
  readBarrier(options?: ReadOptions): Promise<number>;
  /** Takes a snapshot on this server and resolves to the group's revision at that snapshot. */
  snapshot(): Promise<number>;
  /**
   * Writes a backup of the group to a new file, like `raftctl backup`. The backup includes every command acknowledged
   * before the call. `timeoutMs` (one minute by default) limits catching up with the leader, and how long the snapshot
   * may go without progress; writing the file has no time limit. The call occupies one thread of the libuv pool.
   */
  backup(path: string, options?: { timeoutMs?: number }): Promise<void>;
  /**
   * Changes the membership and resolves when the change takes effect. Must be called on the leader. The change is
   * aborted if the new servers have not caught up within `timeoutMs` (one minute by default).
   */
  changeMembers(changes: readonly MemberChange[], options?: { timeoutMs?: number }): Promise<void>;
  /** Cancels the membership change in progress. Must be called on the leader. */
  cancelChange(): Promise<void>;
  /** Transfers leadership to another voter, by default the best candidate. Must be called on the leader. */
  transferLeadership(to?: number): Promise<void>;
  /** Cancels the leadership transfer in progress. Must be called on the leader. */
  cancelTransfer(): Promise<void>;
  /** Compares the states of all replicas. Must be called on the leader. */
  checkConsistency(): Promise<CheckResult>;
  /**
   * Permanently deletes the group on all members and resolves when the deletion is committed. It requires a quorum and
   * is always safe to retry. Each member frees its log and snapshots and receives a `deleted` event.
   */
  delete(): Promise<void>;
  /**
   * Returns the group's current time, which is the timestamp that a command would receive now. A state machine must not
   * use it, because it is a local estimate. Throws `not-leader` until this server has heard from a leader and applied
   * an entry from that leader's term.
   */
  time(): GroupTime;
  /**
   * Atomically changes timeouts and limits. The changes last until the server is closed. Other settings cannot be
   * changed and throw a `setting` error with an explanation.
   *
   * Every member's election timeout must remain at least three times the heartbeat interval of any member, so raise
   * election timeouts first and lower them last.
   */
  set(settings: Record<string, string | number>): void;
  /** Returns the group's current status. */
  status(): GroupStatus;
  /** Returns the current members. Throws `bootstrapping` until the group is bootstrapped. */
  members(): Member[];
  /**
   * Rereads the secret and TLS files and uses them for new connections. The server also reloads them automatically when
   * they change, but this call reports whether the reload succeeded. It blocks the event loop while reading.
   */
  reloadCredentials(): void;
  /** Returns the server's metrics in the Prometheus text format. */
  metrics(): string;
  /** Closes the server so that the process can exit. Acknowledged commands are durable even without this call. */
  close(): Promise<void>;
}

/**
 * Accesses a group's state machine from an application that is not a member. It keeps the process alive only while a
 * call is pending.
 *
 * The client finds the leader and fails over automatically. Calls are retried until `timeoutMs` expires, and then fail
 * with `unavailable`, or with the outcome `unknown` if a command was already sent. If the members reject the
 * credentials, calls fail with `auth`.
 */
export class Client {
  private constructor();
  /**
   * Returns a client that connects in the background. Blocks while reading any files named in the settings.
   *
   * @param addresses - The `client_listen` address of at least one member. The client discovers the others.
   * @param settings - Settings such as `credentials_file`. See `raft_client_connect` in client.h.
   */
  static connect(cluster: string, addresses: string[], settings?: Record<string, string | number>): Client;
  /** Proposes one command. It is applied at most once, and never after one that the client proposed later. */
  propose(data: Bytes, options?: ProposeOptions): Promise<Applied>;
  /**
   * Runs `StateMachine.query` on a member and resolves to the response. If the member fails while the query is waiting,
   * the query moves to another member. Aborting the signal also cancels the query on the member.
   */
  query(request?: Bytes, options?: QueryOptions): Promise<Buffer>;
  /**
   * A number that changes when the group is recovered or bootstrapped again, or 0 if no member has responded yet. After
   * a change, revisions and other data obtained earlier are no longer valid.
   */
  readonly lineage: bigint;
  /** When the credentials expire, or `undefined` if they never do. Reads their files. */
  readonly credentialsExpiry: Date | undefined;
  /** Closes the client. Pending calls fail with `closed`; commands already sent have the outcome `unknown`. */
  close(): Promise<void>;
}

/** Generates a cluster secret, for the `secret` setting or the contents of a `secret_file`. */
export function generateSecret(): string;

/** The version of the C library. */
export const version: string;

/**
 * The `appliedRevision` of a state that is not empty but has no revision, because it predates the group. `adopt`
 * requires it. Every other way of entering a group then fails instead of overwriting the data.
 */
export const EXISTING_DATA: 1;
