// Made by `make header`. Do not edit.
package libraft.engine;

/** How far a membership change is. */
public enum Phase {
    /** There is no membership change in progress. */
    NONE(0),
    /** New voters catch up. The change can be cancelled, and is aborted at its deadline. */
    LEARNING(1),
    /**
     * The voters change: every decision needs a majority of the former voters and a majority of the new ones. The
     * change always completes.
     */
    JOINT(2);

    final int number;

    Phase(int number) {
        this.number = number;
    }

    /** Returns the constant with a number, or null. */
    static Phase of(int number) {
        for (Phase one : values()) {
            if (one.number == number) {
                return one;
            }
        }
        return null;
    }
}
