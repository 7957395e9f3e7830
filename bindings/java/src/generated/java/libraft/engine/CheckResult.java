// Made by `make header`. Do not edit.
package libraft.engine;

/** The result of a consistency check. */
public enum CheckResult {
    /** A majority agrees, and no other answer differs. */
    AGREED(1),
    /** A majority agrees, and other replicas differ. The group stops on the servers that differ. */
    DIVERGED(2),
    /** Replicas differ, and no majority agrees. The correct state is not known, and no server stops. */
    SPLIT(3),
    /** No answer differs, but fewer than a majority gave a digest. */
    UNDECIDED(4);

    final int number;

    CheckResult(int number) {
        this.number = number;
    }

    /** Returns the constant with a number, or null. */
    static CheckResult of(int number) {
        for (CheckResult one : values()) {
            if (one.number == number) {
                return one;
            }
        }
        return null;
    }
}
