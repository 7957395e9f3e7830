package libraft.engine;

/**
 * The end of a command that was applied on this server.
 *
 * @param result what {@link StateMachine#apply} returned; empty for null
 * @param revision the revision of the command
 * @param term the term of the leader that appended the command
 */
public record Applied(byte[] result, long revision, long term) {}
