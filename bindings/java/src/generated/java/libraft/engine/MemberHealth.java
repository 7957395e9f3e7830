// Made by `make header`. Do not edit.
package libraft.engine;

/** The health of one member of a group. */
public enum MemberHealth {
    /** The member serves requests at normal speed. */
    HEALTHY(1),
    /**
     * The member serves requests, but its state machine is much slower than a peer's, has been busy for seconds, or has
     * a large backlog.
     */
    SLOW_STATE_MACHINE(2),
    /** The member serves requests, but its log writes are much slower than a peer's. */
    SLOW_DISK(3),
    /** The state machine has not yet applied the entries that were committed before it was started or restored. */
    CATCHING_UP(4),
    /** The member does not know of a leader. */
    NO_LEADER(5),
    /** The state machine has stopped making progress. */
    STATE_MACHINE_STALLED(6),
    /** The state machine is being restored from a snapshot. */
    RESTORING(7),
    /** The log has made no progress for `disk_stall_timeout_ms`. */
    DISK_STALLED(8),
    /** The log cannot grow. */
    DISK_FULL(9),
    /** The next entry to apply is corrupt, and has not been repaired yet. */
    CORRUPT(10),
    /** The member's software does not support the group's format or version. */
    OUTDATED(11),
    /** The state has diverged, and is waiting to be replaced by a snapshot. */
    DIVERGED(12),
    /** The server has been removed from the group. */
    REMOVED(13),
    /** The log has not been recovered yet, or the group is not bootstrapped or has not added this server yet. */
    STARTING(14),
    /** The group or the server has stopped, or the server is closed. */
    STOPPED(15);

    final int number;

    MemberHealth(int number) {
        this.number = number;
    }

    /** Returns the constant with this number, or null. */
    static MemberHealth of(int number) {
        for (MemberHealth one : values()) {
            if (one.number == number) {
                return one;
            }
        }
        return null;
    }
}
