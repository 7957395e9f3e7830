package libraft.engine;

import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;

/**
 * The replicated state. Every server applies the same commands in the same order and must reach the same state, so
 * {@link #apply} must be deterministic. It may depend only on the state and the command, and not on clocks, random
 * numbers, files, or the iteration order of a {@code HashMap} whose keys use identity hash codes.
 *
 * <p>Methods are called one at a time on the {@code raft-machine} thread. A method must not block on a request.
 */
public interface StateMachine {
    /**
     * Applies a committed command and returns the result for the proposer, or null. A proposer that uses a session
     * receives {@link Status#RESULT_TOO_LARGE} if the result exceeds both {@code max_entry_bytes} and 1 MiB.
     *
     * <p>If the command is not valid in the current state, throw a {@link RejectedException} before modifying anything.
     * Any other exception stops the group on this server. The command is not skipped: it is applied again the next time
     * the server is opened.
     */
    byte[] apply(Command command) throws Exception;

    /**
     * Captures the current state. The returned snapshot is written on another thread while further commands are
     * applied, so copy any data they could modify. Keep the copy as cheap as possible.
     */
    Snapshot snapshot() throws Exception;

    /** Replaces the entire state with the contents of a snapshot. */
    void restore(InputStream snapshot) throws Exception;

    /** Like {@link #restore(InputStream)}. Override it if you need the group's version at the time of the snapshot. */
    default void restore(InputStream snapshot, int version) throws Exception { restore(snapshot); }

    /**
     * Returns the version of this state machine, 0 by default. Called once, at startup. The group upgrades once all
     * members support the new version. Until then, the state machine must behave like the version in
     * {@link Command#version}.
     */
    default int version() { return 0; }

    /**
     * Returns the revision of the last command in the stored state, 0 by default. Override it if the state machine
     * stores its own state on disk, for example in a database, and store each revision in the same transaction as the
     * command's effects.
     *
     * <p>Called once, at startup. Only later commands are applied, and an older snapshot is not restored.
     */
    default long appliedRevision() { return 0; }

    /**
     * The {@link #appliedRevision} of a state that is not empty but has no revision, because it predates the group.
     * {@link Config.Builder#adopt} requires it. Every other way of entering a group then fails instead of overwriting
     * the data.
     */
    long EXISTING_DATA = 1;

    /** Returns the oldest version whose commands and snapshots this state machine still supports, 0 by default. */
    default int oldestVersion() { return 0; }

    /**
     * Receives the group's version, which applies to all following calls. Called before the first call that reads or
     * changes the state, and again whenever the version changes. It must not modify the replicated state, and is never
     * called if {@link #version} is 0.
     */
    default void setGroupVersion(int version) {}

    /**
     * Migrates the state when the group's version increases by one. Every server calls it between the same two
     * commands. It must follow the same rules as {@link #apply}, and has its own revision. A new group starts at its
     * members' version without calling this method.
     */
    default void upgrade(int to, long revision) throws Exception {}

    /**
     * Returns the time at which the next timer is due, {@link GroupTime#NEVER} by default. Called at startup and after
     * {@link #apply}, {@link #restore} and {@link #upgrade}. It must be fast and depend only on the state.
     *
     * <p>When the deadline is reached, the leader appends a tick. Every server passes the tick to {@link #apply} as a
     * command with {@link Command#isTick} set, and with the same revision and timestamps. Process everything that is
     * due at those timestamps. This way, a timer in your state fires exactly once, regardless of failures.
     *
     * <p>A tick may find nothing to do if a command has just canceled the timer. Ticks are at least one millisecond
     * apart. If they keep leaving the deadline in the past, the interval backs off to one second.
     */
    default GroupTime deadline() { return GroupTime.NEVER; }

    /** Serves a read-only query from {@link Group#query} or {@link Client#query}. */
    default byte[] query(Query query) throws Exception {
        throw new UnsupportedOperationException("the state machine does not implement query()");
    }

    /**
     * Validates a client's command before it is appended. Throw a {@link RejectedException} to keep the command out of
     * the log, for example because {@link #apply} would fail on it or the client is not authorized.
     *
     * <p>This method runs on one member, possibly more than once, and must not modify the state. The state it sees may
     * be older than the state to which the command is applied.
     */
    default void validate(String client, byte[] data) throws Exception {}

    /**
     * Returns a hash of the state (at most 32 bytes) for {@link Group#checkConsistency}, or null if unsupported.
     * Digests are recorded in the log, so change how they are computed only together with the version.
     */
    default byte[] digest() throws Exception { return null; }

    /** Receives an event, such as a change in this server's role or in the group's membership or health. */
    default void event(Event event) {}

    /** A point-in-time copy of the state. */
    @FunctionalInterface
    interface Snapshot {
        void write(OutputStream out) throws IOException;
    }
}
