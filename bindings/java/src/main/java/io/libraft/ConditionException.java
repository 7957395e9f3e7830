package io.libraft;

/** A condition of a transaction does not hold. Nothing is applied. */
public final class ConditionException extends RaftException {
    private static final long serialVersionUID = 1;

    private final int step;

    ConditionException(String message, int step) {
        super(Status.CONDITION, Outcome.NOT_APPLIED, 0, message);
        this.step = step;
    }

    /** The position of the condition among the steps, from 0. */
    public int step() {
        return step;
    }
}
