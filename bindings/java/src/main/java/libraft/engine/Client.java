package libraft.engine;

import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;

/**
 * Accesses a group's state machine from an application that is not a member. This class is thread-safe.
 *
 * <p>The client finds the leader and fails over automatically. A request is retried until its {@code timeout} expires,
 * and then fails with {@link Status#UNAVAILABLE}, or with outcome {@link Outcome#UNKNOWN} if a command was already
 * sent. Each command is applied at most once, and never after a command that the client proposed later. If the members
 * reject the credentials, requests fail with {@link Status#AUTH}.
 *
 * <p>Non-async dependent stages of the returned futures run on a library thread and must not block.
 */
public final class Client implements AutoCloseable {
    private final long handle;
    private final Requests requests = new Requests(true);
    private final Worker worker;

    private Client(long handle) {
        this.handle = handle;
        requests.start(handle);
        worker = new Worker(handle, requests, null);
        worker.start();
    }

    /**
     * Returns a client that connects in the background.
     *
     * @param addresses the {@code client_listen} address of at least one member; the client discovers the others
     * @param settings settings such as {@code credentials_file}; see {@code raft_client_connect} in {@code client.h}
     */
    public static Client connect(String cluster, List<String> addresses, Map<String, String> settings) {
        return new Client(Native.connect(cluster, addresses, settings, false));
    }

    /** Proposes a command and retries until it is applied, even if the caller stops waiting. */
    public CompletableFuture<Applied> propose(byte[] data) { return requests.propose(0, data, Requests.NEVER_MS, 0); }

    /** Like {@link #propose(byte[])}, with a timeout. */
    public CompletableFuture<Applied> propose(byte[] data, Duration timeout) { return propose(data, timeout, 0); }

    /**
     * Like {@link #propose(byte[], Duration)}, but applies the command only if the group's version is at least
     * {@code minVersion}. Otherwise, fails with {@link Status#VERSION_TOO_LOW}.
     */
    public CompletableFuture<Applied> propose(byte[] data, Duration timeout, int minVersion) {
        return requests.propose(0, data, Requests.milliseconds(timeout), minVersion);
    }

    /**
     * Runs {@link StateMachine#query} on a member and completes with the response. With {@link Consistency#waiting},
     * the query can stay pending, and moves to another member if the first one fails. Canceling the future cancels the
     * query.
     */
    public CompletableFuture<byte[]> query(byte[] request, Consistency consistency) {
        return requests.read(request.clone(), consistency, Requests.NEVER_MS, Requests.Completion::result);
    }

    /** Like {@link #query(byte[], Consistency)}, with a timeout. */
    public CompletableFuture<byte[]> query(byte[] request, Consistency consistency, Duration timeout) {
        return requests.read(request.clone(), consistency, Requests.milliseconds(timeout), Requests.Completion::result);
    }

    /**
     * Returns a number that changes when the group is recovered or bootstrapped again, or 0 if no member has responded
     * yet. After a change, revisions and other data obtained earlier are no longer valid.
     */
    public long lineage() { return Native.lineage(handle); }

    /**
     * Returns when the client's credentials expire, or an empty value if they never do. Reads the credential files, so
     * the result reflects a renewal.
     */
    public Optional<Instant> credentialsExpiry() {
        long seconds = Native.credentialsExpiry(handle);
        return seconds == 0 ? Optional.empty() : Optional.of(Instant.ofEpochSecond(seconds));
    }

    /**
     * Closes the client. Pending requests fail with {@link Status#CLOSED}; commands that were already sent have an
     * unknown outcome. Blocks until their dependent stages have run, unless called on a library thread.
     */
    @Override
    public void close() {
        Native.closeClient(handle);
        Runnable free = () -> {
            worker.join();
            requests.free(() -> Native.freeClient(handle));
        };
        if (Worker.isOnLibraryThread()) {
            Worker.thread("raft-close", free).start();
        } else {
            free.run();
        }
    }
}
