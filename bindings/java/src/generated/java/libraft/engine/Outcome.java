// Made by `make header`. Do not edit.
package libraft.engine;

/** What became of a request. */
public enum Outcome {
    /** The error is not about a request. */
    NONE(0),
    /** The request was carried out. So was a command that `apply` rejected: look at the status, too. */
    APPLIED(1),
    /** The request was not carried out and never will be. Repeating it is safe. */
    NOT_APPLIED(2),
    /**
     * The request may be carried out, now or later, or not at all. Repeating it may apply it twice, unless it belongs
     * to a session.
     */
    UNKNOWN(3);

    final int number;

    Outcome(int number) {
        this.number = number;
    }

    /** Returns the constant with a number, or null. */
    static Outcome of(int number) {
        for (Outcome one : values()) {
            if (one.number == number) {
                return one;
            }
        }
        return null;
    }
}
