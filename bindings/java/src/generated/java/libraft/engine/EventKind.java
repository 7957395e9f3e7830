// Made by `make header`. Do not edit.
package libraft.engine;

/** The type of an event. */
public enum EventKind {
    /** This server has joined the group, either when the group was bootstrapped or because it was added later. */
    BOOTSTRAPPED(1),
    /** This server's role in the group, the term or the leader changed. */
    ROLE(2),
    /**
     * The membership, the group's settings, or a member's role, priority, address or metadata changed. Use {@code
     * members} to get the current members. Adding a voter produces two events, because it is a learner until it has
     * caught up.
     */
    MEMBERS(3),
    /**
     * The group was stopped on this server by a failure or an operator. `message` contains the reason. See {@code
     * stop}.
     */
    GROUP_STOPPED(4),
    /** The server stopped because its log failed or it is not allowed to participate. `message` contains the reason. */
    SERVER_STOPPED(5),
    /**
     * This server rejected a peer or was rejected by one. `server` is the peer's ID, if known. `message` explains the
     * cause and how to fix it.
     */
    REFUSED(6),
    /** A problem needs attention but has not caused harm yet. `message` describes it. */
    WARNING(7),
    /**
     * This server was removed from the group by the committed entry identified in `message`. From now on, its role is
     * {@link Role#FOLLOWER}. If the server only learned of its removal from other members, it periodically asks them to
     * confirm it.
     */
    REMOVED(8),
    /**
     * The replicas' states differ at entry `index`, and `message` lists the servers. If a majority agrees, the group
     * then stops on the servers that differ. The event is delivered again if a restart replays the check's result.
     */
    DIVERGED(9),
    /**
     * This server took a snapshot, received one from the leader, or found one at startup. `message` includes its
     * revision.
     */
    SNAPSHOT(10),
    /** The server is accepting requests again after rejecting some with {@link Status#OVERLOADED}. */
    WRITABLE(11),
    /**
     * The group has been deleted and can never be started on this server again. Remove any data that you store for it.
     * The state machine is destroyed next.
     */
    DELETED(12);

    final int number;

    EventKind(int number) {
        this.number = number;
    }

    /** Returns the constant with this number, or null. */
    static EventKind of(int number) {
        for (EventKind one : values()) {
            if (one.number == number) {
                return one;
            }
        }
        return null;
    }
}
