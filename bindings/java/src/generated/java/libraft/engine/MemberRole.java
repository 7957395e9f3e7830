// Made by `make header`. Do not edit.
package libraft.engine;

/** The part that a member has in its group. */
public enum MemberRole {
    /** The member votes, and counts for the majority that commits an entry. */
    VOTER(1),
    /** The member receives the log, and does not vote. */
    LEARNER(2);

    final int number;

    MemberRole(int number) {
        this.number = number;
    }

    /** Returns the constant with a number, or null. */
    static MemberRole of(int number) {
        for (MemberRole one : values()) {
            if (one.number == number) {
                return one;
            }
        }
        return null;
    }
}
