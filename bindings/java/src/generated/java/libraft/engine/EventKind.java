// Made by `make header`. Do not edit.
package libraft.engine;

/** What an event is about. */
public enum EventKind {
    /** The group is bootstrapped: its initial members have connected to each other. */
    BOOTSTRAPPED(1),
    /** This server's role in the group, the term or the leader changed. */
    ROLE(2),
    /**
     * The members or their roles, priorities, addresses or metadata changed, or the group's settings; {@code members}
     * has them. Adding a voter gives two events: it is a learner until it has caught up.
     */
    MEMBERS(3),
    /** A failure or an operator has stopped the group on this server; `message` says why. See {@code stop}. */
    GROUP_STOPPED(4),
    /** The server stopped: its log failed, or it may not take part. `message` says why. */
    SERVER_STOPPED(5),
    /**
     * This server refused a peer, or a peer refused this server. `server` is the peer's id, if it is known; `message`
     * has the reason and the remedy.
     */
    REFUSED(6),
    /** Something needs attention, and does no harm yet; `message` says what. */
    WARNING(7),
    /**
     * A committed entry, which `message` names, removed this server from the group. From now on its role is {@link
     * Role#FOLLOWER}. If the server only has the word of other members for it, it asks them now and then whether that
     * is still true.
     */
    REMOVED(8),
    /**
     * The states of the replicas differ at the entry `index`, and `message` names the servers. If a majority agrees,
     * the group stops next on the servers that differ.
     */
    DIVERGED(9),
    /**
     * This server has a snapshot: taken here, received from the leader, or found at the start. `message` names its last
     * command.
     */
    SNAPSHOT(10),
    /** Requests were refused with {@link Status#OVERLOADED}, and now the server takes requests again. */
    WRITABLE(11),
    /** The group is deleted, and this server never starts it again. Remove what you keep of it. `destroy` follows. */
    DELETED(12);

    final int number;

    EventKind(int number) {
        this.number = number;
    }

    /** Returns the constant with a number, or null. */
    static EventKind of(int number) {
        for (EventKind one : values()) {
            if (one.number == number) {
                return one;
            }
        }
        return null;
    }
}
