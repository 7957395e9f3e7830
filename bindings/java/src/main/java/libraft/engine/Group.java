package libraft.engine;

import static libraft.engine.Requests.NEVER_MS;
import static libraft.engine.Requests.milliseconds;

import libraft.engine.Requests.Completion;
import java.lang.ref.Cleaner;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/**
 * A Raft group on an open server. This class is thread-safe.
 *
 * <p>Every request returns a {@link CompletableFuture}. On failure, the future completes with a {@link RaftException}
 * that reports the outcome. {@link Status#OVERLOADED} means that too much work is in progress; retry after other
 * requests have completed.
 *
 * <p>While the group is bootstrapping or has no leader, a request waits until its {@code timeout} expires or, if there
 * is none, until the server is closed. A timeout on the future, as in {@code get(5, SECONDS)}, only stops the caller
 * from waiting, so the command may still be applied.
 *
 * <p>A command is never applied after one that was proposed later. Commands in a {@link Session} are ordered relative
 * to each other.
 *
 * <p>Non-async dependent stages run on library threads, including the state machine thread, and must not block.
 */
public class Group {
    private static final Cleaner CLEANER = Cleaner.create();
    private static final long TIMEOUT_MS = 60_000;

    final Requests requests = new Requests(false);

    Group() {}

    /**
     * Proposes a command. The future completes when this server has applied it. A follower forwards the command to the
     * leader.
     */
    public CompletableFuture<Applied> propose(byte[] data) { return requests.propose(0, data, NEVER_MS, 0); }

    /** Like {@link #propose(byte[])}, with a timeout that applies until the command reaches the state machine. */
    public CompletableFuture<Applied> propose(byte[] data, Duration timeout) { return propose(data, timeout, 0); }

    /**
     * Like {@link #propose(byte[], Duration)}, but applies the command only if the group's version is at least
     * {@code minVersion}. Otherwise, fails with {@link Status#VERSION_TOO_LOW}.
     */
    public CompletableFuture<Applied> propose(byte[] data, Duration timeout, int minVersion) {
        return requests.propose(0, data, milliseconds(timeout), minVersion);
    }

    /** Returns a new session, which applies each command exactly once, even if the leader fails. */
    public Session session() { return new Session(this, requests.use(Native::newSession)); }

    /** Applies each command exactly once. Reuse a session for many commands; it is closed on garbage collection. */
    public static final class Session {
        private final Group group;
        private final long handle;

        private Session(Group group, long handle) {
            this.group = group;
            this.handle = handle;
            CLEANER.register(this, () -> Native.freeSession(handle));
        }

        /** Proposes a command and retries until it is applied, even if the caller stops waiting. */
        public CompletableFuture<Applied> propose(byte[] data) { return proposeWithin(NEVER_MS, data, 0); }

        /** Like {@link #propose(byte[])}, with a timeout that applies until the command reaches the state machine. */
        public CompletableFuture<Applied> propose(byte[] data, Duration timeout) { return propose(data, timeout, 0); }

        /** Like {@link Group#propose(byte[], Duration, int)}, but uses the session. */
        public CompletableFuture<Applied> propose(byte[] data, Duration timeout, int minVersion) {
            return proposeWithin(milliseconds(timeout), data, minVersion);
        }

        private CompletableFuture<Applied> proposeWithin(long timeoutMs, byte[] data, int minVersion) {
            CompletableFuture<Applied> result = group.requests.propose(handle, data, timeoutMs, minVersion);
            // Keep the session reachable so that it is not freed before the command completes.
            result.whenComplete((completion, failure) -> java.lang.ref.Reference.reachabilityFence(this));
            return result;
        }
    }

    /** Runs {@link StateMachine#query} on this server and completes with the response. */
    public CompletableFuture<byte[]> query(byte[] request, Consistency consistency) {
        return requests.read(request.clone(), consistency, NEVER_MS, Completion::result);
    }

    /** Like {@link #query(byte[], Consistency)}, with a timeout. */
    public CompletableFuture<byte[]> query(byte[] request, Consistency consistency, Duration timeout) {
        return requests.read(request.clone(), consistency, milliseconds(timeout), Completion::result);
    }

    /**
     * Completes with the group's revision once the local state satisfies the consistency level. You can then read your
     * state machine directly, using your own lock to synchronize with {@code apply}.
     */
    public CompletableFuture<Long> readBarrier(Consistency consistency) {
        return requests.read(null, consistency, NEVER_MS, Completion::revision);
    }

    /** Like {@link #readBarrier(Consistency)}, with a timeout. */
    public CompletableFuture<Long> readBarrier(Consistency consistency, Duration timeout) {
        return requests.read(null, consistency, milliseconds(timeout), Completion::revision);
    }

    private CompletableFuture<Completion> operate(int operation, long to) {
        return requests.submit(completion
                               -> completion,
                               tag -> requests.call(group -> Native.operate(group, tag, operation, to, TIMEOUT_MS)));
    }

    /** Takes a snapshot on this server immediately. Completes with the group's revision at that snapshot. */
    public CompletableFuture<Long> snapshot() { return operate(0, 0).thenApply(Completion::revision); }

    /**
     * Writes a backup of the group to a new file, like {@code raftctl backup}, on a dedicated thread. The backup
     * includes every command acknowledged before the call. The timeout limits catching up with the leader, and how long
     * the snapshot may go without progress; writing the file has no time limit.
     */
    public CompletableFuture<Void> backup(Path file, Duration timeout) {
        byte[] path = Native.text(file.toAbsolutePath().toString());
        long timeoutMs = milliseconds(timeout);
        Runnable write = () -> requests.call(group -> Native.backup(group, path, timeoutMs));
        return CompletableFuture.runAsync(write, task -> Worker.thread("raft-backup", task).start());
    }

    /** Changes the membership. Completes when the change takes effect. Must be called on the leader. */
    public CompletableFuture<Void> changeMembers(MemberChange... changes) {
        long[] numbers = new long[4 * changes.length];
        byte[][] addresses = new byte[changes.length][];
        byte[][] metadata = new byte[changes.length][];
        for (int i = 0; i < changes.length; i++) {
            System.arraycopy(changes[i].numbers, 0, numbers, 4 * i, 4);
            addresses[i] = Native.text(changes[i].address);
            metadata[i] = changes[i].metadata;
        }

        return requests.submit(
            completion
            -> null,
            tag -> requests.call(group -> Native.change(group, tag, numbers, addresses, metadata, TIMEOUT_MS)));
    }

    /** Cancels the membership change in progress. Must be called on the leader. */
    public CompletableFuture<Void> cancelChange() { return operate(1, 0).thenApply(completion -> null); }

    /**
     * Transfers leadership to another voter, and completes when that voter is the leader. Pass 0 to select the best
     * candidate. Must be called on the leader.
     */
    public CompletableFuture<Void> transferLeadership(long to) { return operate(2, to).thenApply(completion -> null); }

    /** Cancels the leadership transfer in progress. Must be called on the leader. */
    public CompletableFuture<Void> cancelTransfer() { return operate(3, 0).thenApply(completion -> null); }

    /** Compares the states of all replicas. Must be called on the leader. */
    public CompletableFuture<CheckResult> checkConsistency() {
        return operate(4, 0).thenApply(completion -> status().checkResult());
    }

    /**
     * Permanently deletes the group on all members. Completes when the deletion is committed, which requires a quorum.
     * Each member frees its log and snapshots and receives {@link EventKind#DELETED}. Fails with {@link Status#DELETED}
     * if the group was already deleted.
     */
    public CompletableFuture<Void> delete() { return operate(5, 0).thenApply(completion -> null); }

    /**
     * Returns the group's current time, which is the timestamp that a command would receive now. Does not block. A
     * state machine must not use it, because it is a local estimate. Fails with {@link Status#NOT_LEADER} until this
     * server has heard from a leader and applied an entry from that leader's term.
     */
    public GroupTime time() {
        long[] now = requests.use(Native::time);
        return new GroupTime(now[0], now[1]);
    }

    /** Returns the group's current status without blocking. */
    public GroupStatus status() { return GroupStatus.read(Native.struct(requests.use(Native::status))); }

    /** Returns the current members. Fails with {@link Status#BOOTSTRAPPING} until the group is bootstrapped. */
    public List<Member> members() { return membersOf(requests.use(Native::members)); }

    static List<Member> membersOf(byte[][] texts) {
        List<Member> members = new ArrayList<>();
        for (int i = 0; i < texts.length; i += 3) {
            members.add(Member.read(Native.struct(texts[i]), Native.text(texts[i + 1]), texts[i + 2]));
        }
        return members;
    }
}
