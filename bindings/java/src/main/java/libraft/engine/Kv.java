package libraft.engine;

import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Provides keys, watches, leases and locks through the built-in coordination state machine. It is intended for
 * applications that replicate their own data. Reads and writes are linearizable, and this class is thread-safe.
 *
 * <p>A request blocks for at most 10 seconds, unless changed with {@link #withTimeout}. It can throw a
 * {@link RaftException} with {@link Status#UNAVAILABLE}, which means that a majority was not reached in time and
 * nothing was applied. A write can also fail with {@link Outcome#UNKNOWN}, which means that it may have been applied or
 * may still be applied. Add a condition to make a write safe to retry.
 */
public final class Kv implements AutoCloseable {
    final long handle;
    final long timeoutMs;
    /** The server handle, or 0 if the client is not a member. */
    private final long server;
    private final AtomicBoolean isClosed;

    private Kv(long handle, long server, AtomicBoolean isClosed, long timeoutMs) {
        this.handle = handle;
        this.server = server;
        this.isClosed = isClosed;
        this.timeoutMs = timeoutMs;
    }

    /**
     * Opens a server that is a member of a coordination group. On the first start, requests wait until all members are
     * running.
     *
     * <p>In addition to the engine's settings, it accepts {@code state_bytes} and {@code max_ttl_ms}. Set
     * {@code client_listen} to serve clients that are not members.
     */
    public static Kv open(Config config) {
        long server = config.openServer(key -> !isKvSetting(key));
        try {
            long handle =
                config.startGroup(server, Native.encodeSettings(config.settings(), Kv::isKvSetting), null, 0, 0, 0);
            return new Kv(handle, server, new AtomicBoolean(), Wait.SLICE_MS);
        } catch (RuntimeException failure) {
            Native.free(server);
            throw failure;
        }
    }

    /** Returns a client that is not a member. Arguments and member discovery are as for {@link Client#connect}. */
    public static Kv connect(String cluster, List<String> addresses, Map<String, String> settings) {
        return new Kv(Native.connect(cluster, addresses, settings, true), 0, new AtomicBoolean(), Wait.SLICE_MS);
    }

    private static boolean isKvSetting(String key) { return key.equals("state_bytes") || key.equals("max_ttl_ms"); }

    /** Returns a view of this client with a different request timeout. Closing either one closes both. */
    public Kv withTimeout(Duration timeout) { return new Kv(handle, server, isClosed, Wait.milliseconds(timeout)); }

    // ---- Keys ----

    /** Executes up to 128 operations atomically. Throws {@link ConditionException} if a condition does not hold. */
    public KvResponse txn(Op... ops) {
        long[] numbers = new long[4 * ops.length];
        byte[][] texts = new byte[3 * ops.length][];
        for (int i = 0; i < ops.length; i++) {
            ops[i].write(numbers, 4 * i, texts, 3 * i);
        }
        return KvResponse.of(Native.txn(handle, numbers, texts, timeoutMs));
    }

    /** Returns the item for a key, if it exists. For a lock, the item describes the holder. */
    public Optional<Item> get(String key) { return txn(Op.get(key)).items().stream().findFirst(); }

    /** Returns all keys that begin with a prefix, in ascending order, and the revision to watch from. */
    public KvResponse list(String prefix) { return txn(Op.list(prefix)); }

    /** Sets a key if all conditions hold, and returns its new revision. */
    public long put(String key, byte[] value, Op... conditions) { return write(Op.put(key, value), conditions); }

    /** Deletes a key if all conditions hold, and returns the revision of this request. */
    public long delete(String key, Op... conditions) { return write(Op.delete(key), conditions); }

    private long write(Op op, Op[] conditions) {
        Op[] ops = Arrays.copyOf(conditions, conditions.length + 1);
        ops[conditions.length] = op;
        return txn(ops).revision();
    }

    /** Watches the keys with a prefix for changes after a revision, such as the one returned by {@link #list}. */
    public Watch watch(String prefix, long after) { return new Watch(handle, Op.key(prefix), after, 0); }

    // ---- Leases and locks ----

    /**
     * Creates a lease. Keys attached to it with {@link Op#put(String, byte[], long)} are deleted when it expires or is
     * released.
     */
    public Lease grant(LeaseOptions options) {
        return new Lease(this, Native.acquire(handle, null, null, options.ttl().toMillis(), options.flags(), timeoutMs,
                                              new long[1]));
    }

    /**
     * Blocks until the lock is acquired. Waiters are served in request order. A lock can also be used for leader
     * election.
     *
     * @param name the lock's key; other clients can observe the holder with {@link #get} and {@link #watch}
     * @param value the value that other clients see, such as the holder's address
     */
    public Lease acquire(String name, byte[] value, LeaseOptions options) throws InterruptedException {
        return acquire(name, value, options, Wait.FOREVER).orElseThrow();
    }

    /**
     * Like {@link #acquire(String, byte[], LeaseOptions)}, but returns an empty result if the lock is still held when
     * the timeout expires. A zero timeout makes a single attempt.
     */
    public Optional<Lease> acquire(String name, byte[] value, LeaseOptions options, Duration timeout)
        throws InterruptedException {
        byte[] key = Op.key(name);
        byte[] copy = value.clone();
        Wait wait = new Wait(timeout);

        try {
            return Wait.interruptible(
                () -> waitForLock(key, copy, options, timeout.isZero(), wait), late -> late.ifPresent(Lease::close));
        } finally {
            wait.end();
        }
    }

    private Optional<Lease> waitForLock(byte[] key, byte[] value, LeaseOptions options, boolean isOnce, Wait wait) {
        int flags = options.flags() | (isOnce ? Constants.LEASE_NO_WAIT : 0);
        long[] waiter = {0};

        while (true) {
            try {
                long ms = isOnce ? timeoutMs : wait.sliceMs();
                return Optional.of(
                    new Lease(this, Native.acquire(handle, key, value, options.ttl().toMillis(), flags, ms, waiter)));
            } catch (RaftException failure) {
                boolean isHeld = failure.status() == Status.LOCK_HELD;
                boolean isTransient =
                    isHeld || failure.status() == Status.UNAVAILABLE || failure.outcome() == Outcome.UNKNOWN;
                if (!isTransient || wait.isExpired()) {
                    Native.withdraw(handle, waiter[0]);
                    if (isHeld) {
                        return Optional.empty();
                    }
                    throw failure;
                }
            }
        }
    }

    // ---- The group ----

    /** Returns the members with their IDs, addresses and roles, and whether the group considers them alive. */
    public List<Member> members() { return Group.membersOf(Native.kvMembers(handle, timeoutMs)); }

    /** Returns key, lease and waiter metrics in the Prometheus text format. */
    public String metrics() {
        return Native.text(KvResponse.of(Native.kvMetrics(handle, timeoutMs)).items().get(0).value());
    }

    /**
     * Closes the client and, for a member, its server. Blocked calls fail with {@link Status#CLOSED}, except that a
     * pending write may have an unknown outcome. Leases are not released; they expire after their TTL.
     */
    @Override
    public void close() {
        if (!isClosed.getAndSet(true)) {
            Native.freeKv(handle);
            Native.free(server);
        }
    }
}
