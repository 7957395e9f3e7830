package io.libraft;

import java.lang.ref.Cleaner;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.ReadWriteLock;
import java.util.concurrent.locks.ReentrantReadWriteLock;
import java.util.function.Function;
import java.util.function.LongConsumer;

/**
 * One group of an open server. All threads may use it.
 *
 * <p>Every request returns a {@link CompletableFuture}. It fails with a {@link RaftException}, which says what became of the
 * request. While the group is being bootstrapped or has no leader, the library keeps a request, until its {@code timeout} is over.
 * Without one, only the end of the server ends it: {@code get(5, SECONDS)} ends the wait, and the command may still be applied.
 * {@link Status#OVERLOADED} says that too much is in progress: wait for the end of other requests.
 *
 * <p>No command is applied after one that was proposed later. The commands of a {@link Session} keep their order among themselves.
 *
 * <p>Dependent stages without {@code Async} run on the threads of this package, also on that of the state machine, and must not
 * block them.
 */
public class Group {
    private static final Cleaner CLEANER = Cleaner.create();
    private static final long TIMEOUT_MS = 60_000;
    private static final long NEVER_MS = -1;

    /** The end of one request. */
    record End(byte[] result, long revision, long term, long index, RaftException failure) {}

    private final ReadWriteLock using = new ReentrantReadWriteLock();
    private final ConcurrentHashMap<Long, CompletableFuture<End>> pending = new ConcurrentHashMap<>();
    private final AtomicLong tags = new AtomicLong();
    private long handle;
    private boolean isFreed;

    void start(long group) {
        handle = group;
    }

    /** Lets no request use the handle any more. */
    void free(long server) {
        using.writeLock().lock();
        try {
            isFreed = true;
            Native.free(server);
        } finally {
            using.writeLock().unlock();
        }
    }

    // ---- Proposals that are made together ----

    /** Commands with consecutive tags, which go to the library in one call. */
    private static final class Run {
        private final long session;
        private final long first;
        private final long timeoutMs;
        private byte[] data;
        private long[] ends;
        private int count = 1;

        /** Takes the array of the first command, and does not copy it. */
        private Run(long session, long first, long timeoutMs, byte[] command) {
            data = command;
            ends = new long[] {command.length};
            this.session = session;
            this.first = first;
            this.timeoutMs = timeoutMs;
        }

        private void add(byte[] command) {
            int from = (int) ends[count - 1];
            if (data.length - from < command.length) {
                data = Arrays.copyOf(data, Math.max(2 * data.length, from + command.length));
            }
            if (count == ends.length) {
                ends = Arrays.copyOf(ends, 2 * count);
            }
            System.arraycopy(command, 0, data, from, command.length);
            ends[count++] = from + command.length;
        }
    }

    /** What listeners have proposed, in order. A proposal of any other thread goes to the library behind it. */
    private final List<Run> gathered = new ArrayList<>();
    private final ThreadLocal<Boolean> isCompleting = ThreadLocal.withInitial(() -> false);

    /** Runs a task that completes requests, and then proposes what their listeners proposed meanwhile. */
    void completing(Runnable task) {
        isCompleting.set(true);
        try {
            task.run();
        } finally {
            isCompleting.set(false);
            sendGathered();
        }
    }

    private void sendGathered() {
        Map<Long, RaftException> refused = new LinkedHashMap<>();
        synchronized (gathered) {
            gathered.forEach(run -> send(run, refused));
            gathered.clear();
        }
        // Listeners may propose again.
        refused.forEach((tag, failure) -> complete(tag, new End(null, 0, 0, 0, failure)));
    }

    private void send(Run run, Map<Long, RaftException> refused) {
        try {
            call(group -> Native.propose(group, run.session, run.first, run.data, Arrays.copyOf(run.ends, run.count), run.timeoutMs));
        } catch (RaftException failure) {
            boolean isLongOne = run.count > 1 && failure.status() == Status.TOO_LARGE;
            for (int i = 0; i < run.count; i++) {
                if (isLongOne) {
                    // It was refused with all others: each is on its own then.
                    byte[] command = Arrays.copyOfRange(run.data, i == 0 ? 0 : (int) run.ends[i - 1], (int) run.ends[i]);
                    send(new Run(run.session, run.first + i, run.timeoutMs, command), refused);
                } else {
                    refused.put(run.first + i, failure);
                }
            }
        }
    }

    private void propose(long session, long tag, byte[] command, long timeoutMs) {
        synchronized (gathered) {
            Run last = gathered.isEmpty() ? null : gathered.get(gathered.size() - 1);
            boolean isAlike = last != null && last.session == session && last.timeoutMs == timeoutMs;
            if (isAlike && last.first + last.count == tag) {
                last.add(command);
            } else {
                gathered.add(new Run(session, tag, timeoutMs, command));
            }
        }
        if (!isCompleting.get()) {
            sendGathered();
        }
    }

    void complete(long tag, End end) {
        CompletableFuture<End> waiting = pending.remove(tag);
        if (waiting != null) {
            waiting.complete(end);
        }
    }

    /** Calls the library, unless the server is closed. */
    <T> T use(Function<Long, T> call) {
        using.readLock().lock();
        try {
            if (isFreed) {
                throw new RaftException(Status.CLOSED, Outcome.NOT_APPLIED, 0, "the server is closed");
            }
            return call.apply(handle);
        } finally {
            using.readLock().unlock();
        }
    }

    /** As {@link #use}, for a call without a result. */
    void call(LongConsumer call) {
        use(group -> {
            call.accept(group);
            return null;
        });
    }

    private <T> CompletableFuture<T> ask(Function<End, T> convert, LongConsumer send) {
        CompletableFuture<T> result = new CompletableFuture<>();
        CompletableFuture<End> waiting = new CompletableFuture<>();
        waiting.whenComplete((end, failure) -> {
            RaftException refused = end == null ? (RaftException) failure : end.failure();
            if (refused == null) {
                result.complete(convert.apply(end));
            } else {
                result.completeExceptionally(refused);
            }
        });
        long tag = tags.incrementAndGet();
        pending.put(tag, waiting);
        try {
            send.accept(tag);
        } catch (RaftException refused) {
            pending.remove(tag);
            waiting.completeExceptionally(refused);
        }
        return result;
    }

    /** A time that is over counts as 0: one attempt. */
    private static long milliseconds(Duration timeout) {
        return Math.max(0, TimeUnit.MILLISECONDS.convert(timeout));
    }

    private static Applied applied(End end) {
        return new Applied(end.result(), end.revision(), end.term());
    }

    /**
     * Proposes one command. The future completes when this server has applied it. If another server leads, this one forwards
     * the command.
     */
    public CompletableFuture<Applied> propose(byte[] data) {
        return proposeWithin(NEVER_MS, data);
    }

    /** As {@link #propose(byte[])}, but ends after this time, unless the state machine has the command then. */
    public CompletableFuture<Applied> propose(byte[] data, Duration timeout) {
        return proposeWithin(milliseconds(timeout), data);
    }

    private CompletableFuture<Applied> proposeWithin(long timeoutMs, byte[] data) {
        byte[] copied = data.clone();
        return ask(Group::applied, tag -> propose(0, tag, copied, timeoutMs));
    }

    /** Returns a session, which applies each command exactly once, also if the leader dies meanwhile. */
    public Session session() {
        return new Session(this, use(Native::newSession));
    }

    /** Applies each command exactly once. Use one for many commands. It ends when nothing refers to it any more. */
    public static final class Session {
        private final Group group;
        private final long handle;

        private Session(Group group, long handle) {
            this.group = group;
            this.handle = handle;
            CLEANER.register(this, () -> Native.freeSession(handle));
        }

        /** Proposes a command until it is applied. The session continues to do so if the caller stops waiting. */
        public CompletableFuture<Applied> propose(byte[] data) {
            return proposeWithin(NEVER_MS, data);
        }

        /** As {@link #propose(byte[])}, but ends after this time, unless the state machine has the command then. */
        public CompletableFuture<Applied> propose(byte[] data, Duration timeout) {
            return proposeWithin(milliseconds(timeout), data);
        }

        private CompletableFuture<Applied> proposeWithin(long timeoutMs, byte[] data) {
            byte[] copied = data.clone();
            CompletableFuture<Applied> result =
                    group.ask(Group::applied, tag -> group.propose(handle, tag, copied, timeoutMs));
            // The session must not be cleaned before its command has ended.
            result.whenComplete((end, failure) -> java.lang.ref.Reference.reachabilityFence(this));
            return result;
        }
    }

    /** Returns the answer of this server's {@link StateMachine#query}. */
    public CompletableFuture<byte[]> query(byte[] request, Consistency consistency) {
        return read(request.clone(), consistency, NEVER_MS, End::result);
    }

    /** As {@link #query(byte[], Consistency)}, but ends after this time. */
    public CompletableFuture<byte[]> query(byte[] request, Consistency consistency, Duration timeout) {
        return read(request.clone(), consistency, milliseconds(timeout), End::result);
    }

    private <T> CompletableFuture<T> read(byte[] request, Consistency consistency, long timeoutMs, Function<End, T> convert) {
        return ask(convert, tag -> call(group -> Native.read(group, tag, consistency.kind, consistency.revision, request, timeoutMs)));
    }

    /**
     * Completes when the state on this server is fresh enough, with the revision of the last command in it. Then read your state
     * machine directly, under a lock of your own.
     */
    public CompletableFuture<Long> readBarrier(Consistency consistency) {
        return read(null, consistency, NEVER_MS, End::revision);
    }

    /** As {@link #readBarrier(Consistency)}, but ends after this time. */
    public CompletableFuture<Long> readBarrier(Consistency consistency, Duration timeout) {
        return read(null, consistency, milliseconds(timeout), End::revision);
    }

    private CompletableFuture<End> operate(int what, long to) {
        return ask(end -> end, tag -> call(group -> Native.operate(group, tag, what, to, TIMEOUT_MS)));
    }

    /** Takes a snapshot on this server now. Completes with the revision of the last command that it covers. */
    public CompletableFuture<Long> snapshot() {
        return operate(0, 0).thenApply(End::revision);
    }

    /** Changes the members, on the leader only. Completes when the change is in force. */
    public CompletableFuture<Void> changeMembers(MemberChange... changes) {
        long[] numbers = new long[4 * changes.length];
        byte[][] addresses = new byte[changes.length][];
        byte[][] metadata = new byte[changes.length][];
        for (int i = 0; i < changes.length; i++) {
            System.arraycopy(changes[i].numbers, 0, numbers, 4 * i, 4);
            addresses[i] = Native.text(changes[i].address);
            metadata[i] = changes[i].metadata;
        }
        return ask(end -> null, tag -> call(group -> Native.change(group, tag, numbers, addresses, metadata, TIMEOUT_MS)));
    }

    /** Cancels the membership change in progress, on the leader only. */
    public CompletableFuture<Void> cancelChange() {
        return operate(1, 0).thenApply(end -> null);
    }

    /** Makes another voter the leader, on the leader only; 0 is the best one. Completes when it leads. */
    public CompletableFuture<Void> transferLeadership(long to) {
        return operate(2, to).thenApply(end -> null);
    }

    /** Cancels the leadership transfer in progress, on the leader only. */
    public CompletableFuture<Void> cancelTransfer() {
        return operate(3, 0).thenApply(end -> null);
    }

    /** Compares the states of all replicas, on the leader only. */
    public CompletableFuture<CheckResult> checkConsistency() {
        return operate(4, 0).thenApply(end -> status().checkResult());
    }

    /** Returns the state of the group. Does not wait. */
    public GroupStatus status() {
        return GroupStatus.read(Native.struct(use(Native::status)));
    }

    /** Returns the members in force. Until the group is bootstrapped, this fails with {@link Status#BOOTSTRAPPING}. */
    public List<Member> members() {
        return membersOf(use(Native::members));
    }

    static List<Member> membersOf(byte[][] texts) {
        List<Member> members = new ArrayList<>();
        for (int i = 0; i < texts.length; i += 3) {
            members.add(Member.read(Native.struct(texts[i]), Native.text(texts[i + 1]), texts[i + 2]));
        }
        return members;
    }
}
