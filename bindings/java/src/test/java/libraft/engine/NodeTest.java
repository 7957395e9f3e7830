package libraft.engine;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.net.ServerSocket;
import java.nio.file.Path;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class NodeTest {
    private static final long SECONDS = 60;

    @TempDir Path directory;

    private final List<Node> nodes = new ArrayList<>();

    /** Records the data of every command. {@code apply} returns the number of commands recorded so far. */
    private static final class Journal implements StateMachine {
        private final List<String> applied = Collections.synchronizedList(new ArrayList<>());
        /** The threads that have called {@code apply} or {@code event}. */
        private final Set<Thread> threads = ConcurrentHashMap.newKeySet();
        private volatile int restored;
        /** The error message that snapshots fail with, or null to let them succeed. */
        private volatile String failure;

        @Override
        public byte[] apply(Command command) {
            String data = new String(command.data());
            assertTrue(Math.abs(command.wallTime() / 1_000_000 - System.currentTimeMillis()) < 600_000);
            threads.add(Thread.currentThread());
            switch (data) {
            case "reject" -> throw new RejectedException("on request", 7);
            case "reject without a reason" -> throw new RejectedException(null);
            case "fail" -> throw new IllegalStateException("failure on request");
            case "interrupt" -> Thread.currentThread().interrupt();
            default -> applied.add(data);
            }
            return Integer.toString(applied.size()).getBytes();
        }

        @Override
        public void event(Event event) {
            threads.add(Thread.currentThread());
            if (event.kind() == EventKind.SNAPSHOT) {
                throwUndeclared(new IOException("on request"));
            }
        }

        /** Throws a checked exception without declaring it, as Kotlin code can. */
        @SuppressWarnings("unchecked")
        private static <T extends Throwable> void throwUndeclared(Throwable thrown) throws T {
            throw (T)thrown;
        }

        @Override
        public byte[] query(Query query) {
            byte[] request = query.data();
            return request.length > 0 ? request : Integer.toString(applied.size()).getBytes();
        }

        @Override
        public byte[] digest() {
            return Integer.toString(applied.size()).getBytes();
        }

        @Override
        public Snapshot snapshot() {
            List<String> copied = List.copyOf(applied);
            return out -> {
                if (failure != null) {
                    throw new IOException(failure);
                }
                DataOutputStream data = new DataOutputStream(out);
                data.writeInt(copied.size());
                for (String one : copied) {
                    data.writeInt(one.length());
                    data.writeBytes(one);
                }
                data.flush();
            };
        }

        @Override
        public void restore(InputStream snapshot) throws IOException {
            DataInputStream data = new DataInputStream(snapshot);
            applied.clear();
            for (int left = data.readInt(); left > 0; left--) {
                applied.add(new String(data.readNBytes(data.readInt())));
            }
            restored++;
        }
    }

    @AfterEach
    void close() {
        nodes.forEach(Node::close);
    }

    private static Map<Long, String> addresses(int count) throws IOException {
        Map<Long, String> found = new HashMap<>();
        List<ServerSocket> sockets = new ArrayList<>();
        for (long id = 1; id <= count; id++) {
            sockets.add(new ServerSocket(0));
            found.put(id, "127.0.0.1:" + sockets.get(sockets.size() - 1).getLocalPort());
        }
        for (ServerSocket socket : sockets) {
            socket.close();
        }
        return found;
    }

    private Config.Builder config(long id, Map<Long, String> members) {
        Config.Builder config = Config.of("test", id, directory.resolve(Long.toString(id)));
        members.forEach(config::member);
        return config.set("segment_bytes", 1 << 20).set("log_target_bytes", 16 << 20);
    }

    private Node open(Config.Builder config, StateMachine machine) {
        Node node = Node.open(config.build(), machine);
        nodes.add(node);
        return node;
    }

    private static <T> T get(CompletableFuture<T> future) throws Exception {
        return future.get(SECONDS, TimeUnit.SECONDS);
    }

    private static RaftException failure(CompletableFuture<?> future) {
        ExecutionException failed = assertThrows(ExecutionException.class, () -> get(future));
        return assertInstanceOf(RaftException.class, failed.getCause());
    }

    private static void waitUntil(BooleanSupplier condition) {
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(SECONDS);
        while (!condition.getAsBoolean()) {
            assertTrue(System.nanoTime() < end, "timed out waiting for the condition");
            Thread.onSpinWait();
        }
    }

    @Test
    void listenerProposalIsNotOvertaken() throws Exception {
        Journal machine = new Journal();
        Node node = open(config(1, addresses(1)), machine);
        Thread caller = Thread.currentThread();
        List<CompletableFuture<Applied>> proposed = Collections.synchronizedList(new ArrayList<>());

        while (proposed.isEmpty()) {
            get(node.propose("before".getBytes()).thenRun(() -> {
                // If the command has already completed, this runs on the caller's thread instead of as a listener.
                if (Thread.currentThread() != caller) {
                    proposed.add(node.propose("first".getBytes()));
                    CompletableFuture.runAsync(() -> proposed.add(node.propose("second".getBytes()))).join();
                }
            }));
        }

        assertTrue(get(proposed.get(0)).revision() < get(proposed.get(1)).revision());
    }

    /** Has one timer, which any command sets. */
    private static final class Alarm implements StateMachine {
        private long due = Long.MAX_VALUE;
        private final List<Command> ticks = Collections.synchronizedList(new ArrayList<>());

        @Override
        public byte[] apply(Command command) {
            if (command.isTick()) {
                assertTrue(command.logTime() >= due);
                ticks.add(command);
            }
            due = command.isTick() ? Long.MAX_VALUE : command.logTime() + TimeUnit.SECONDS.toNanos(1);
            return new byte[0];
        }

        @Override
        public GroupTime deadline() {
            return GroupTime.atLogTime(due);
        }

        @Override
        public Snapshot snapshot() {
            long copied = due;
            return out -> new DataOutputStream(out).writeLong(copied);
        }

        @Override
        public void restore(InputStream snapshot) throws IOException {
            due = new DataInputStream(snapshot).readLong();
        }
    }

    /** Records the version passed to each callback, and returns that trace from {@code apply}. */
    private record Versioned(int oldestVersion, int version, long appliedRevision, StringBuilder trace)
        implements StateMachine {
        Versioned(int oldestVersion, int version) { this(oldestVersion, version, 0, new StringBuilder()); }

        @Override
        public byte[] apply(Command command) {
            return trace.append("apply " + command.version() + ";").toString().getBytes();
        }

        @Override
        public void setGroupVersion(int version) {
            trace.append("version " + version + ";");
        }

        @Override
        public void upgrade(int to, long revision) {
            trace.append("upgrade " + to + ";");
        }

        @Override
        public Snapshot snapshot() {
            return out -> {};
        }

        @Override
        public void restore(InputStream snapshot) {
            throw new UnsupportedOperationException("expected a call to the overload with a version");
        }

        @Override
        public void restore(InputStream snapshot, int taken) {
            trace.append("restore " + taken + ";");
        }
    }

    @Test
    void upgradesOneVersionAtATime() throws Exception {
        Config.Builder config = config(1, addresses(1));
        try (Node first = open(config, new Versioned(0, 1))) {
            get(first.propose(new byte[0]));
            java.time.Duration minute = java.time.Duration.ofMinutes(1);
            assertEquals(Status.VERSION_TOO_LOW, failure(first.propose(new byte[0], minute, 2)).status());
            get(first.backup(directory.resolve("backup"), minute));
            assertEquals(Status.IO, failure(first.backup(directory.resolve("backup"), minute)).status());
        }

        assertThrows(RaftException.class, () -> open(config, new Versioned(2, 3)));
        Node node = open(config, new Versioned(1, 3));
        waitUntil(() -> node.status().version() == 3);
        assertEquals("version 1;restore 1;version 2;upgrade 2;version 3;upgrade 3;apply 3;",
                     new String(get(node.propose(new byte[0])).result()));
    }

    @Test
    void persistentStateReceivesOnlyLaterCommands() throws Exception {
        Config.Builder config = config(1, addresses(1));
        long revision;
        try (Node first = open(config, new Versioned(0, 1))) {
            revision = get(first.propose(new byte[0])).revision();
            get(first.propose(new byte[0]));
        }
        Node node = open(config, new Versioned(0, 1, revision, new StringBuilder()));
        assertEquals("version 1;apply 1;apply 1;", new String(get(node.propose(new byte[0])).result()));
    }

    @Test
    void startsFromExistingDataOrFromABackup() throws Exception {
        Config.Builder config = config(1, addresses(1));
        Versioned existing = new Versioned(0, 1, StateMachine.EXISTING_DATA, new StringBuilder("old;"));
        assertThrows(RaftException.class, () -> open(config, existing));

        Path backup = directory.resolve("backup");
        try (Node first = open(config.adopt(), existing)) {
            assertEquals("old;version 1;apply 1;", new String(get(first.propose(new byte[0])).result()));
            get(first.backup(backup, java.time.Duration.ofMinutes(1)));
        }

        Node node = open(config(2, Map.of(2L, addresses(1).get(1L))).restore(backup, 1), new Versioned(0, 1));
        assertEquals("version 1;restore 1;apply 1;", new String(get(node.propose(new byte[0])).result()));
    }

    @Test
    void timerFiresAfterRestoreAndAfterCommand() throws Exception {
        Config.Builder config = config(1, addresses(1));
        try (Node first = open(config, new Alarm())) {
            get(first.propose(new byte[0]));
            get(first.snapshot());
        }

        Alarm machine = new Alarm();
        Node node = open(config, machine);
        for (int count : new int[] {1, 2}) {
            waitUntil(() -> machine.ticks.size() == count);
            get(node.propose(new byte[0]));
            assertTrue(node.time().logTime() >= machine.ticks.get(count - 1).logTime());
        }
    }

    @Test
    void changesSettingsAndDeletesGroup() throws Exception {
        Config.Builder config = config(1, addresses(1));
        Node node = open(config, new Journal());
        assertEquals(Status.SETTING,
                     assertThrows(RaftException.class, () -> node.set(Map.of("listen", "127.0.0.1:1"))).status());
        node.set(Map.of("max_entry_bytes", "4096"));
        assertEquals(Status.TOO_LARGE, failure(node.propose(new byte[5000])).status());

        get(node.delete());
        waitUntil(() -> node.status().stopped());
        assertEquals(Status.DELETED, failure(node.propose(new byte[0])).status());
        node.close();
        assertEquals(Status.DELETED, assertThrows(RaftException.class, () -> open(config, new Journal())).status());
    }

    @Test
    void everyRequestWorks() throws Exception {
        Journal machine = new Journal();
        Node node = open(config(1, addresses(1)), machine);

        Applied first = get(node.propose("a".getBytes()));
        assertArrayEquals("1".getBytes(), first.result());
        assertArrayEquals("2".getBytes(), get(node.session().propose(new byte[0])).result());

        RejectedException rejected =
            assertInstanceOf(RejectedException.class, failure(node.propose("reject".getBytes())));
        assertEquals("on request 7", rejected.getMessage() + " " + rejected.rejectionCode());
        assertEquals("", failure(node.propose("reject without a reason".getBytes())).getMessage());
        assertEquals(1, machine.threads.size());

        for (Consistency consistency : List.of(Consistency.LINEARIZABLE, Consistency.LEASE, Consistency.STALE,
                                               Consistency.atLeast(first.revision()))) {
            assertArrayEquals("2".getBytes(), get(node.query(new byte[0], consistency)));
            assertTrue(get(node.readBarrier(consistency)) >= first.revision());
        }

        assertEquals(CheckResult.AGREED, get(node.checkConsistency()));
        GroupStatus status = node.status();
        assertEquals(Role.LEADER, status.role());
        assertFalse(status.stopped());
        assertEquals(Phase.NONE, status.changePhase());
        assertEquals(CheckResult.AGREED, status.checkResult());
        assertEquals(List.of(1L, 0L, 0L), List.of(status.highestId(), status.transferringTo(), status.divergedIndex()));

        assertTrue(node.metrics().contains("raft_applied_total"));
        node.reloadCredentials();
        assertEquals(Status.INVALID_STATE, failure(node.cancelTransfer()).status());
        assertEquals(Status.INVALID_STATE, failure(node.cancelChange()).status());
        assertTrue(Node.generateSecret().length() > 60);
    }

    @Test
    void namedInitialMemberPassesGroupSettings() throws Exception {
        String address = addresses(1).get(1L);
        Config.Builder named =
            config(0, Map.of()).listen(address).set("name", "shop").set("initial_members", "shop=" + address);
        RaftException rejected =
            assertThrows(RaftException.class, () -> open(named.set("lease_ms", 60_000), new Journal()));
        assertTrue(rejected.getMessage().contains("lease"), rejected.getMessage());
        Node node = open(named.set("lease_ms", 50), new Journal());
        assertArrayEquals("1".getBytes(), get(node.propose("a".getBytes())).result());
    }

    @Test
    void restartRestoresSnapshotAndLog() throws Exception {
        Map<Long, String> one = addresses(1);
        Node node = open(config(1, one), new Journal());
        String big = "x".repeat(1 << 20);
        get(node.propose("a".getBytes()));
        get(node.propose(big.getBytes()));
        get(node.snapshot());
        assertEquals(Status.BUSY, failure(node.snapshot()).status());
        get(node.propose("b".getBytes()));

        node.close();
        assertEquals(Status.CLOSED, failure(node.propose("c".getBytes())).status());

        Journal machine = new Journal();
        node = open(config(1, one), machine);
        get(node.readBarrier(Consistency.LINEARIZABLE));
        assertEquals(List.of("a", big, "b"), machine.applied);
        assertEquals(1, machine.restored);
    }

    @Test
    void snapshotSucceedsAfterFailedSnapshot() throws Exception {
        Journal machine = new Journal();
        Node node = open(config(1, addresses(1)), machine);
        get(node.propose("a".getBytes()));
        machine.failure = "x".repeat(1 << 20);
        assertEquals(Status.CALLBACK, failure(node.snapshot()).status());
        machine.failure = null;
        get(node.snapshot());
    }

    @Test
    void queryCopiesItsRequest() throws Exception {
        Map<Long, String> members = addresses(2);
        Node node = open(config(1, members), new Journal());
        byte[] request = "echo".getBytes();
        // The query stays pending until the second server starts.
        CompletableFuture<byte[]> answer = node.query(request, Consistency.LINEARIZABLE);
        request[0] = 'x';
        open(config(2, members), new Journal());
        assertArrayEquals("echo".getBytes(), get(answer));
    }

    @Test
    void listenerCanCloseNode() throws Exception {
        Map<Long, String> one = addresses(1);
        Node node = Node.open(config(1, one).build(), new Journal());
        long revision = get(node.propose("a".getBytes())).revision();
        CompletableFuture<Void> listener = node.readBarrier(Consistency.atLeast(revision + 1)).thenRun(node::close);
        node.propose("b".getBytes());
        get(listener);
        get(CompletableFuture.runAsync(node::close));
        open(config(1, one), new Journal());
    }

    @Test
    void listenerCanCloseNodeThatIsClosing() throws Exception {
        Node node = Node.open(config(1, addresses(1)).build(), new Journal());
        get(node.propose("a".getBytes()));
        CompletableFuture<Long> ended =
            node.readBarrier(Consistency.atLeast(1L << 53)).whenComplete((revision, failure) -> node.close());
        get(CompletableFuture.runAsync(node::close));
        assertEquals(Status.CLOSED, failure(ended).status());
    }

    @Test
    void interruptDoesNotStopStateMachineThread() throws Exception {
        Node node = open(config(1, addresses(1)), new Journal());
        get(node.propose("interrupt".getBytes()));
        assertEquals("1", new String(get(node.propose("a".getBytes(), ChronoUnit.FOREVER.getDuration())).result()));
    }

    @Test
    void sessionProposalTimesOut() throws Exception {
        Node alone = open(config(1, addresses(2)), new Journal());
        assertEquals(Outcome.NOT_APPLIED,
                     failure(alone.session().propose(new byte[0], Duration.ofMillis(1))).outcome());
    }

    @Test
    void exceptionInApplyStopsGroup() throws Exception {
        Node node = open(config(1, addresses(1)), new Journal());
        RaftException failure = failure(node.propose("fail".getBytes()));
        assertEquals(Status.STOPPED, failure.status());
        assertEquals(Outcome.UNKNOWN, failure.outcome());
        waitUntil(() -> node.status().stopped());
        assertTrue(node.status().stoppedReason().contains("failure on request"));
    }

    @Test
    void exactlyOnceAcrossLeaderFailure() throws Exception {
        Map<Long, String> members = addresses(3);
        List<Journal> machines = List.of(new Journal(), new Journal(), new Journal());
        for (long id = 1; id <= 3; id++) {
            open(config(id, members), machines.get((int)id - 1));
        }
        get(nodes.get(0).propose("000".getBytes()));
        waitUntil(() -> nodes.get(0).status().leader() != 0);
        int leader = (int)nodes.get(0).status().leader() - 1;

        Group.Session session = nodes.get((leader + 1) % 3).session();
        List<CompletableFuture<Applied>> futures = new ArrayList<>();
        List<String> expected = new ArrayList<>(List.of("000"));
        for (int i = 1; i < 500; i++) {
            if (i == 200) {
                nodes.get(leader).close();
            }
            expected.add(String.format("%03d", i));
            futures.add(session.propose(expected.get(i).getBytes()));
        }
        for (CompletableFuture<Applied> future : futures) {
            get(future);
        }

        int other = (leader + 2) % 3;
        get(nodes.get(other).readBarrier(Consistency.LINEARIZABLE));
        List<String> applied = new ArrayList<>(machines.get(other).applied);
        Collections.sort(applied);
        assertEquals(expected, applied);
    }

    @Test
    void membersCanChange() throws Exception {
        Map<Long, String> all = addresses(2);
        Node first = open(config(1, Map.of(1L, all.get(1L))), new Journal());
        Node second = open(config(2, Map.of()).listen(all.get(2L)).join(all.get(1L)), new Journal());
        get(first.propose("a".getBytes()));

        get(first.changeMembers(MemberChange.addVoter(2, all.get(2L))));
        get(second.propose("b".getBytes()));
        get(first.transferLeadership(2));
        get(second.changeMembers(MemberChange.setMetadata(1, "metadata".getBytes()), MemberChange.demote(1)));

        List<Member> members = second.members();
        assertEquals(2, members.size());
        assertEquals(MemberRole.LEARNER, members.get(0).role());
        assertArrayEquals("metadata".getBytes(), members.get(0).metadata());
        assertEquals(Status.INVALID_STATE, failure(second.changeMembers(MemberChange.remove(9))).status());
    }

    @Test
    void configurationErrorsAreDescriptive() throws Exception {
        Map<Long, String> one = addresses(1);
        RaftException unknown =
            assertThrows(RaftException.class, () -> open(config(1, one).set("colour", "red"), new Journal()));
        assertEquals(Status.SETTING, unknown.status());
        assertTrue(unknown.getMessage().contains("colour"));

        assertThrows(IllegalArgumentException.class, () -> config(7, one).build());
        var wrong =
            assertThrows(RaftException.class, () -> open(config(1, one).set("lease_ms", "50ms"), new Journal()));
        assertTrue(wrong.getMessage().contains("lease_ms"));

        open(config(1, one), new Journal());
        RaftException locked = assertThrows(RaftException.class, () -> open(config(1, one), new Journal()));
        assertEquals(Status.DIRECTORY_LOCKED, locked.status());
    }
}
