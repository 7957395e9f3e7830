// Made by `make header`. Do not edit.

/** The reason a request or call failed. */
export type Status =
  /** An argument is invalid, such as a missing required value, an empty or overlong name, or a number out of range. */
  | 'argument'
  /** The handle is NULL, has been released, or has the wrong type. */
  | 'handle'
  /**
   * A struct's `size` does not match any version of the header, or the struct sets fields that this version of the
   * library does not support.
   */
  | 'struct-size'
  /**
   * A setting is unknown, has an invalid value, conflicts with another setting, or cannot be changed while the server
   * is running.
   */
  | 'setting'
  /** A buffer could not be allocated. */
  | 'memory'
  /** This process was forked while a server was open. Only the parent can use the server. */
  | 'forked'
  /** A blocking function was called from a callback, where it would deadlock. */
  | 'in-callback'
  /** The call is not supported with this `dispatch` setting or this state machine. */
  | 'mode'
  /** The server or the client is closed. */
  | 'closed'
  /** The operating system reported an error for a file, directory or thread. */
  | 'io'
  /** Another server has the data directory open. */
  | 'directory-locked'
  /**
   * The data directory is corrupt, belongs to another server, or uses an unsupported format. The message includes the
   * file, the offset and how to fix the problem. The directory was not modified.
   */
  | 'storage'
  /** The server cannot listen on this address. */
  | 'address'
  /** The group is already started on this server. */
  | 'group-exists'
  /**
   * The group cannot be started in this mode: there is nothing to restart, or the directory contains a group that was
   * bootstrapped with different arguments.
   */
  | 'group-start'
  /**
   * This server is not the leader and could not forward the request, because no leader is known or reachable,
   * `forwarding` is off, or the request must be made on the leader. The error or completion identifies the leader, if
   * known.
   */
  | 'not-leader'
  /**
   * The server is applying backpressure: the backlog is too long for the command to finish within its timeout, a limit
   * such as `queue_bytes` or `uncommitted_bytes` has been reached, or more than 131,072 completions are waiting for the
   * application. Retry after some requests have completed.
   */
  | 'overloaded'
  /** A proposal exceeds `max_entry_bytes` on this server or on the leader, or a batch exceeds `queue_bytes`. */
  | 'too-large'
  /**
   * The log cannot grow on the leader or on this server. The disk is full, unless that server has reported a different
   * cause in a warning. Proposals are accepted again as soon as the log can grow. For `recover`, this means that the
   * directory's disk is full.
   */
  | 'disk-full'
  /** Another request of this kind is in progress, or there is currently nothing to do. You can retry later. */
  | 'busy'
  /** The initial members have not all connected to each other yet, or the group has not added this server yet. */
  | 'bootstrapping'
  /**
   * The group or server has stopped, because of a failure or on request, and its status reports the reason. A request's
   * outcome can be either not applied or unknown.
   */
  | 'stopped'
  /** A state machine callback reported a failure, or a snapshot could not be written. See the message for details. */
  | 'callback'
  /**
   * While the request was pending, the server lost leadership, lost its connection to the leader, or had a disk stall.
   * The request may or may not be applied. Other errors can also have an unknown outcome, so always check the outcome.
   */
  | 'contact-lost'
  /** The request timed out. It is no longer being retried, but it may still take effect. */
  | 'timeout'
  /** The server or client is closed, and all remaining work has been delivered. */
  | 'end'
  /** The library detected an internal bug. The message includes its location. Please report it. */
  | 'internal'
  /** A leadership transfer is in progress. The new leader will accept proposals shortly. */
  | 'transferring'
  /** The request is not valid in the current state. The message explains why and what to do instead. */
  | 'invalid-state'
  /**
   * The request was aborted, usually at its deadline, and was not applied. The message explains what it was waiting
   * for. An aborted membership change keeps any addresses, priorities, metadata and settings that it had already
   * committed.
   */
  | 'aborted'
  /** The request was canceled. */
  | 'cancelled'
  /** The session has expired. This attempt was not applied, but an earlier attempt may have been. */
  | 'session-expired'
  /**
   * A retry found that the command had been applied, but its result was discarded because the session's results
   * exceeded their size limit.
   */
  | 'reply-forgotten'
  /**
   * The state machine rejected the command, and the message contains its reason. The command counts as applied if
   * `apply` rejected it, and as not applied if `validate` did.
   */
  | 'rejected'
  /** This server has been removed from the group and cannot serve the request. Use another server. */
  | 'removed'
  /**
   * The command was applied, but its result exceeds this server's limit, which is the larger of `max_entry_bytes` and 1
   * MiB. Do not propose the command again to get the result.
   */
  | 'result-too-large'
  /**
   * This server's disk has made no progress for `disk_stall_timeout_ms`, so the server rejects requests until the disk
   * responds. Use another server or retry later.
   */
  | 'disk-stalled'
  /**
   * A transaction's condition failed, and nothing was changed. The rejection code is the position of that operation.
   */
  | 'condition'
  /**
   * The lock is held by another lease, and its key cannot change until that lease ends. Also returned after a recovery,
   * when the group does not grant leases until `max_ttl_ms` has passed.
   */
  | 'lock-held'
  /** The lease has ended or was never granted to this client. Request a new lease. */
  | 'lease-ended'
  /**
   * The revision is too old: the changes after it have been compacted, or the group has since been recovered or
   * bootstrapped again. For a watch, list the keys and watch from that response's revision. For a read, use a
   * linearizable read instead.
   */
  | 'compacted'
  /** Keys and leases have reached the `state_bytes` quota. Delete keys or raise the quota. */
  | 'quota'
  /**
   * No member could serve the client's request in time, and it was not applied. The message includes the last error.
   */
  | 'unavailable'
  /**
   * Authentication failed because the client's credentials, cluster name or member addresses are wrong. This error is
   * also returned when a client with read-only credentials tries to write.
   */
  | 'auth'
  /** The group has been deleted, and its ID cannot be reused. */
  | 'deleted'
  /** The group's version is lower than the proposal's `min_version`. The proposal may succeed after an upgrade. */
  | 'version-too-low';

/** Whether a request was applied. */
export type Outcome =
  /** The error is not associated with a request. */
  | 'none'
  /** The request was applied. This includes commands that `apply` rejected, so check the status code as well. */
  | 'applied'
  /** The request was not applied and never will be. It is safe to retry. */
  | 'not-applied'
  /**
   * The request may have been applied, may be applied later, or may never be applied. If you retry it, it may be
   * applied twice. Only the automatic retries of a session are deduplicated.
   */
  | 'unknown';

/** A server's current role in a group. */
export type Role =
  /** The group is not bootstrapped yet, or has not added this server yet. */
  | 'bootstrapping'
  /** The server is following a leader or waiting for one. */
  | 'follower'
  /** The server is checking whether it could win an election (pre-vote). */
  | 'pre-candidate'
  /** The server is requesting votes. */
  | 'candidate'
  /**
   * The server believes that it is the leader. Another server may already be leading in a higher term, for about one
   * election timeout or for as long as this process is suspended. Do not use this role as a lock: an external system
   * that takes orders from the leader must reject lower terms.
   */
  | 'leader';

/** The health of one member of a group. */
export type MemberHealth =
  /** The member serves requests at normal speed. */
  | 'healthy'
  /**
   * The member serves requests, but its state machine is much slower than a peer's, has been busy for seconds, or has a
   * large backlog.
   */
  | 'slow-state-machine'
  /** The member serves requests, but its log writes are much slower than a peer's. */
  | 'slow-disk'
  /** The state machine has not yet applied the entries that were committed before it was started or restored. */
  | 'catching-up'
  /** The member does not know of a leader. */
  | 'no-leader'
  /** The state machine has stopped making progress. */
  | 'state-machine-stalled'
  /** The state machine is being restored from a snapshot. */
  | 'restoring'
  /** The log has made no progress for `disk_stall_timeout_ms`. */
  | 'disk-stalled'
  /** The log cannot grow. */
  | 'disk-full'
  /** The next entry to apply is corrupt, and has not been repaired yet. */
  | 'corrupt'
  /** The member's software does not support the group's format or version. */
  | 'outdated'
  /** The state has diverged, and is waiting to be replaced by a snapshot. */
  | 'diverged'
  /** The server has been removed from the group. */
  | 'removed'
  /** The log has not been recovered yet, or the group is not bootstrapped or has not added this server yet. */
  | 'starting'
  /** The group or the server has stopped, or the server is closed. */
  | 'stopped';

/** Whether a member is a voter or a learner. */
export type MemberRole =
  /** The member votes and counts toward the majority needed to commit an entry. */
  | 'voter'
  /** The member replicates the log but does not vote. */
  | 'learner';

/** The phase of a membership change. */
export type Phase =
  /** There is no membership change in progress. */
  | 'none'
  /** New voters are catching up. The change can still be canceled, and is aborted if it reaches its deadline. */
  | 'learning'
  /**
   * Joint consensus: every decision requires a majority of both the old and the new voters. From this phase on, the
   * change always completes.
   */
  | 'joint';

/** The type of an event. */
export type EventKind =
  /** This server has joined the group, either when the group was bootstrapped or because it was added later. */
  | 'bootstrapped'
  /** This server's role in the group, the term or the leader changed. */
  | 'role'
  /**
   * The membership, the group's settings, or a member's role, priority, address or metadata changed. Use `members` to
   * get the current members. Adding a voter produces two events, because it is a learner until it has caught up.
   */
  | 'members'
  /** The group was stopped on this server by a failure or an operator. `message` contains the reason. See `stop`. */
  | 'group-stopped'
  /** The server stopped because its log failed or it is not allowed to participate. `message` contains the reason. */
  | 'server-stopped'
  /**
   * This server rejected a peer or was rejected by one. `server` is the peer's ID, if known. `message` explains the
   * cause and how to fix it.
   */
  | 'refused'
  /** A problem needs attention but has not caused harm yet. `message` describes it. */
  | 'warning'
  /**
   * This server was removed from the group by the committed entry identified in `message`. From now on, its role is
   * `follower`. If the server only learned of its removal from other members, it periodically asks them to confirm it.
   */
  | 'removed'
  /**
   * The replicas' states differ at entry `index`, and `message` lists the servers. If a majority agrees, the group then
   * stops on the servers that differ. The event is delivered again if a restart replays the check's result.
   */
  | 'diverged'
  /**
   * This server took a snapshot, received one from the leader, or found one at startup. `message` includes its
   * revision.
   */
  | 'snapshot'
  /** The server is accepting requests again after rejecting some with `overloaded`. */
  | 'writable'
  /**
   * The group has been deleted and can never be started on this server again. Remove any data that you store for it.
   * The state machine is destroyed next.
   */
  | 'deleted';

/** The result of a consistency check. */
export type CheckResult =
  /** A majority agrees, and no replica reported a different digest. */
  | 'agreed'
  /** A majority agrees, but some replicas differ. The group stops on the servers that differ. */
  | 'diverged'
  /** The replicas differ and no majority agrees. No server stops, because the correct state is unknown. */
  | 'split'
  /** All reported digests match, but fewer than a majority of the voters reported one. */
  | 'undecided';

/** One member of a group. */
export interface Member {
  /** The server's ID; must not be 0. */
  id: number;
  /** The address that the other members connect to: "host:port". */
  address: string;
  /** Opaque application data that every member can read, such as an address for clients. */
  metadata: Buffer;
  /** The member's role. */
  role: MemberRole;
  /**
   * Leadership priority from 1 to 255, where higher values are preferred. Use -1 for a last resort, or 0 for the
   * default of 1.
   */
  priority: number;
  /**
   * Set by `members`: the role after the pending membership change; undefined if the member is being removed. Equal to
   * `role` when no change is in progress.
   */
  targetRole: MemberRole | undefined;
  /**
   * Set by `members`: whether the member's vote currently counts. During the joint phase of a change, this includes the
   * outgoing voters.
   */
  isVoting: boolean;
  /** Set by `members` on the leader: the index of the last entry known to be on this follower's disk; otherwise 0. */
  durableIndex: number;
  /**
   * Set by `members` on the leader: the age of the oldest entry that the member is missing, in milliseconds, or 0 if it
   * is up to date. The resolution is 100 ms, and the value is capped at one minute.
   */
  lagMs: number;
  /** Set only by a coordination client: whether the leader is in contact with the member. */
  isAlive: boolean;
  /** Set by `members`: whether the member is a witness, which has no state machine and does not serve requests. */
  isWitness: boolean;
}

/** A notification from the library. Server-wide events are reported to every group on the server. */
export interface Event {
  /** The type of the event. */
  kind: EventKind;
  /** If `kind` is `role`, the server's role; otherwise undefined. */
  role: Role | undefined;
  /** If `kind` is `role`, the term; otherwise 0. */
  term: number;
  /** If `kind` is `role`, the leader's ID, if known; otherwise 0. */
  leader: number;
  /** If `kind` is `refused`, the peer's ID, if known; otherwise 0. */
  server: number;
  /** A human-readable UTF-8 description. */
  message: string;
  /** If `kind` is `diverged`, the log index at which the replicas were compared; otherwise 0. */
  index: number;
}

/** The status of a group on a server. */
export interface GroupStatus {
  /** The group's ID. */
  group: number;
  /** This server's role in the group. */
  role: Role;
  /** Whether the group has stopped on this server or has been deleted. */
  stopped: boolean;
  /** The current term. */
  term: number;
  /** The ID of the leader as known to this server, or 0 if unknown. */
  leader: number;
  /** The index of the last log entry. */
  lastIndex: number;
  /** The index of the last entry on this server's disk. */
  durableIndex: number;
  /** The index of the last entry that this server knows to be committed. */
  commitIndex: number;
  /** The index of the last entry that the state machine has applied. */
  appliedIndex: number;
  /** The index of the last entry covered by the latest snapshot, or 0 if there is no snapshot. */
  snapshotIndex: number;
  /** The reason the group stopped, or empty if it has not stopped. */
  stoppedReason: string;
  /** The index of the entry that removed this server from the group, or 0 if it is not known to be removed. */
  removedIndex: number;
  /** The server to which this leader is transferring leadership, or 0 if no transfer is in progress. */
  transferringTo: number;
  /**
   * The highest ID of any current or former member, or 0 before the group is bootstrapped. Any higher ID is available
   * for a new server.
   */
  highestId: number;
  /** The phase of the current membership change; `members` reports each member's target role. */
  changePhase: Phase;
  /** The health of this member. */
  health: MemberHealth;
  /**
   * The `logTime` at which the membership change is aborted if it is still in `learning`; 0 if no change is in
   * progress.
   */
  changeDeadline: bigint;
  /**
   * If this server's state has diverged, the log index at which the states were compared; otherwise 0. The group has
   * then stopped, unless it is resynchronizing.
   */
  divergedIndex: number;
  /** The log index at which the replicas were last compared; 0 before the first consistency check. */
  digestIndex: number;
  /** The result of the last consistency check; undefined before the first. */
  checkResult: CheckResult | undefined;
  /** Whether this member can serve requests, even if it is slow. Use this for readiness probes. */
  ready: boolean;
  /** The index of the first entry still in the log. Earlier entries are covered only by the snapshot. */
  firstIndex: number;
  /**
   * The group's revision as applied on this server. It can be higher than the revision of the last command passed to
   * the state machine, because session entries also consume revisions.
   */
  appliedRevision: number;
  /** For `bootstrapping`, the reason the group is not yet bootstrapped on this server; otherwise empty. */
  notBootstrappedReason: string;
  /**
   * Milliseconds since this server last heard from a leader, or since it was opened if it never has. Always 0 on the
   * leader.
   */
  leaderSilenceMs: number;
  /**
   * Describes any corruption in the snapshot or log: the affected file, or the entry that this server is waiting for
   * and the other members' responses. Empty if there is none.
   */
  damage: string;
  /**
   * The latest state machine version known to be committed. It never decreases, so any command that you propose after
   * reading it is applied at this version or a later one.
   */
  version: number;
  /** The version of the library's disk and wire format that the group uses. */
  format: number;
  /** If this server's software is too old or too new to follow the group, the reason; otherwise empty. */
  outdatedReason: string;
}

/** A key-value pair, or a change to a key. */
export interface Item {
  /** The key. */
  key: string;
  /** The value; empty if the key was deleted. */
  value: Buffer;
  /** The revision at which the key was last modified. */
  revision: number;
  /** The revision at which the key was created. */
  created: number;
  /** The lease that the key is attached to, or 0. For a lock, this is the fencing token. */
  lease: number;
  /** Whether the key represents a lock. */
  isLock: boolean;
  /** Whether this change deleted the key. */
  isDeleted: boolean;
}
