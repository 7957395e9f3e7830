// Made by `make header`. Do not edit.
package libraft.engine;

/** What a server does in a group. */
public enum Role {
    /** The group is not bootstrapped yet, or has not added this server yet. */
    BOOTSTRAPPING(1),
    /** The server follows a leader, or waits for one. */
    FOLLOWER(2),
    /** The server asks the others whether they would vote for it. */
    PRE_CANDIDATE(3),
    /** The server asks for votes. */
    CANDIDATE(4),
    /**
     * The server leads, as far as it knows. For about an election timeout, or while this process is suspended, another
     * server may lead already, in a higher term. So the role is not a lock: a device that obeys the leader must refuse
     * lower terms.
     */
    LEADER(5);

    final int number;

    Role(int number) {
        this.number = number;
    }

    /** Returns the constant with a number, or null. */
    static Role of(int number) {
        for (Role one : values()) {
            if (one.number == number) {
                return one;
            }
        }
        return null;
    }
}
