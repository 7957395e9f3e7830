// Made by `make header`. Do not edit.
package libraft.engine;

/** The reason a request or call failed. */
public enum Status {
    /**
     * An argument is invalid, such as a missing required value, an empty or overlong name, or a number out of range.
     */
    ARGUMENT(-1),
    /** The handle is NULL, has been released, or has the wrong type. */
    HANDLE(-2),
    /**
     * A struct's `size` does not match any version of the header, or the struct sets fields that this version of the
     * library does not support.
     */
    STRUCT_SIZE(-3),
    /**
     * A setting is unknown, has an invalid value, conflicts with another setting, or cannot be changed while the server
     * is running.
     */
    SETTING(-4),
    /** A buffer could not be allocated. */
    MEMORY(-5),
    /** This process was forked while a server was open. Only the parent can use the server. */
    FORKED(-6),
    /** A blocking function was called from a callback, where it would deadlock. */
    IN_CALLBACK(-7),
    /** The call is not supported with this `dispatch` setting or this state machine. */
    MODE(-8),
    /** The server or the client is closed. */
    CLOSED(-9),
    /** The operating system reported an error for a file, directory or thread. */
    IO(-10),
    /** Another server has the data directory open. */
    DIRECTORY_LOCKED(-11),
    /**
     * The data directory is corrupt, belongs to another server, or uses an unsupported format. The message includes the
     * file, the offset and how to fix the problem. The directory was not modified.
     */
    STORAGE(-12),
    /** The server cannot listen on this address. */
    ADDRESS(-13),
    /** The group is already started on this server. */
    GROUP_EXISTS(-14),
    /**
     * The group cannot be started in this mode: there is nothing to restart, or the directory contains a group that was
     * bootstrapped with different arguments.
     */
    GROUP_START(-15),
    /**
     * This server is not the leader and could not forward the request, because no leader is known or reachable,
     * `forwarding` is off, or the request must be made on the leader. The error or completion identifies the leader, if
     * known.
     */
    NOT_LEADER(-16),
    /**
     * The server is applying backpressure: the backlog is too long for the command to finish within its timeout, a
     * limit such as `queue_bytes` or `uncommitted_bytes` has been reached, or more than 131,072 completions are waiting
     * for the application. Retry after some requests have completed.
     */
    OVERLOADED(-17),
    /** A proposal exceeds `max_entry_bytes` on this server or on the leader, or a batch exceeds `queue_bytes`. */
    TOO_LARGE(-18),
    /**
     * The log cannot grow on the leader or on this server. The disk is full, unless that server has reported a
     * different cause in a warning. Proposals are accepted again as soon as the log can grow. For {@code recover}, this
     * means that the directory's disk is full.
     */
    DISK_FULL(-19),
    /** Another request of this kind is in progress, or there is currently nothing to do. You can retry later. */
    BUSY(-20),
    /** The initial members have not all connected to each other yet, or the group has not added this server yet. */
    BOOTSTRAPPING(-21),
    /**
     * The group or server has stopped, because of a failure or on request, and its status reports the reason. A
     * request's outcome can be either not applied or unknown.
     */
    STOPPED(-22),
    /** A state machine callback reported a failure, or a snapshot could not be written. See the message for details. */
    CALLBACK(-23),
    /**
     * While the request was pending, the server lost leadership, lost its connection to the leader, or had a disk
     * stall. The request may or may not be applied. Other errors can also have an unknown outcome, so always check the
     * outcome.
     */
    CONTACT_LOST(-24),
    /** The request timed out. It is no longer being retried, but it may still take effect. */
    TIMEOUT(-25),
    /** The server or client is closed, and all remaining work has been delivered. */
    END(-26),
    /** The library detected an internal bug. The message includes its location. Please report it. */
    INTERNAL(-27),
    /** A leadership transfer is in progress. The new leader will accept proposals shortly. */
    TRANSFERRING(-28),
    /** The request is not valid in the current state. The message explains why and what to do instead. */
    INVALID_STATE(-29),
    /**
     * The request was aborted, usually at its deadline, and was not applied. The message explains what it was waiting
     * for. An aborted membership change keeps any addresses, priorities, metadata and settings that it had already
     * committed.
     */
    ABORTED(-30),
    /** The request was canceled. */
    CANCELLED(-31),
    /** The session has expired. This attempt was not applied, but an earlier attempt may have been. */
    SESSION_EXPIRED(-32),
    /**
     * A retry found that the command had been applied, but its result was discarded because the session's results
     * exceeded their size limit.
     */
    REPLY_FORGOTTEN(-33),
    /**
     * The state machine rejected the command, and the message contains its reason. The command counts as applied if
     * `apply` rejected it, and as not applied if `validate` did.
     */
    REJECTED(-36),
    /** This server has been removed from the group and cannot serve the request. Use another server. */
    REMOVED(-37),
    /**
     * The command was applied, but its result exceeds this server's limit, which is the larger of `max_entry_bytes` and
     * 1 MiB. Do not propose the command again to get the result.
     */
    RESULT_TOO_LARGE(-38),
    /**
     * This server's disk has made no progress for `disk_stall_timeout_ms`, so the server rejects requests until the
     * disk responds. Use another server or retry later.
     */
    DISK_STALLED(-39),
    /**
     * A transaction's condition failed, and nothing was changed. The rejection code is the position of that operation.
     */
    CONDITION(-40),
    /**
     * The lock is held by another lease, and its key cannot change until that lease ends. Also returned after a
     * recovery, when the group does not grant leases until `max_ttl_ms` has passed.
     */
    LOCK_HELD(-41),
    /** The lease has ended or was never granted to this client. Request a new lease. */
    LEASE_ENDED(-42),
    /**
     * The revision is too old: the changes after it have been compacted, or the group has since been recovered or
     * bootstrapped again. For a watch, list the keys and watch from that response's revision. For a read, use a
     * linearizable read instead.
     */
    COMPACTED(-43),
    /** Keys and leases have reached the `state_bytes` quota. Delete keys or raise the quota. */
    QUOTA(-44),
    /**
     * No member could serve the client's request in time, and it was not applied. The message includes the last error.
     */
    UNAVAILABLE(-45),
    /**
     * Authentication failed because the client's credentials, cluster name or member addresses are wrong. This error is
     * also returned when a client with read-only credentials tries to write.
     */
    AUTH(-46),
    /** The group has been deleted, and its ID cannot be reused. */
    DELETED(-47),
    /** The group's version is lower than the proposal's `min_version`. The proposal may succeed after an upgrade. */
    VERSION_TOO_LOW(-48);

    final int number;

    Status(int number) {
        this.number = number;
    }

    /** Returns the constant with this number, or null. */
    static Status of(int number) {
        for (Status one : values()) {
            if (one.number == number) {
                return one;
            }
        }
        return null;
    }
}
