package libraft.engine;

import static libraft.engine.Constants.*;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedInputStream;
import java.io.BufferedOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.Consumer;

/**
 * Polls the native library for a server's or client's work. One thread dispatches completions and events, and a second
 * thread calls the state machine, if there is one. The native library never calls back into Java.
 */
final class Worker {
    private static final int SNAPSHOT_BYTES = 256 << 10;
    private static final System.Logger LOGGER = System.getLogger("libraft.engine");

    /** A task from the library. Events are copied, because their native task has already been completed. */
    private record Work(long handle, int kind, int count, long writer, boolean mayWait, long waitedThrough,
                        long revision, ByteBuffer items, byte[] data, Event event) {}

    private static final Work END = new Work(0, WORK_END, 0, 0, false, 0, 0, null, null, null);

    private final long handle;
    private final Requests requests;
    private final StateMachine machine;
    private final BlockingQueue<Work> work = new LinkedBlockingQueue<>();
    private final Thread pollThread = thread("raft-work", this::poll);
    private final Thread machineThread = thread("raft-machine", this::call);

    Worker(long handle, Requests requests, StateMachine machine) {
        this.handle = handle;
        this.requests = requests;
        this.machine = machine;
    }

    /** Marks threads created by this package, which may run completion listeners or state machine methods. */
    private static final class LibraryThread extends Thread {
        private LibraryThread(String name, Runnable task) {
            super(task, name);
            setDaemon(true);
        }
    }

    static Thread thread(String name, Runnable task) { return new LibraryThread(name, task); }

    /** Returns whether the current thread was created by this package, for any server or client. */
    static boolean isOnLibraryThread() { return Thread.currentThread() instanceof LibraryThread; }

    void start() {
        pollThread.start();
        if (!requests.isClient) {
            machineThread.start();
        }
    }

    void join() {
        boolean isInterrupted = false;
        for (Thread thread : new Thread[] {pollThread, machineThread}) {
            while (thread.isAlive()) {
                try {
                    thread.join();
                } catch (InterruptedException interrupted) {
                    isInterrupted = true;
                }
            }
        }
        if (isInterrupted) {
            Thread.currentThread().interrupt();
        }
    }

    private void poll() {
        long[] fields = new long[7];
        try {
            for (ByteBuffer[] buffers; (buffers = Native.next(handle, requests.isClient, fields)) != null;) {
                dispatch(buffers, fields);
            }
        } finally {
            work.add(END);
        }
    }

    /** Queues a task for the state machine thread, or handles and completes it on the polling thread. */
    private void dispatch(ByteBuffer[] buffers, long[] fields) {
        String failure = null;
        try {
            byte[] data = new byte[buffers[1] == null ? 0 : buffers[1].capacity()];
            if (buffers[1] != null) {
                buffers[1].get(data);
            }
            ByteBuffer items = buffers[0] == null ? null : buffers[0].order(ByteOrder.nativeOrder());
            Work task = new Work(fields[0], (int)fields[1], (int)fields[2], fields[3], fields[4] != 0, fields[5],
                                 fields[6], items, data, null);

            switch (task.kind()) {
            case WORK_COMPLETIONS -> requests.completing(() -> complete(task));
            case WORK_EVENT -> work.add(event(task));
            case WORK_END -> {
            }
            default -> {
                work.add(task);
                return;
            }
            }
        } catch (Throwable thrown) {
            failure = logFailure("failed to process a task", thrown);
        }

        Native.done(fields[0], null, 0, 0, null, 0, Native.text(failure), null);
    }

    private void complete(Work task) {
        for (int at = 0; at < task.count() * WORK_ITEM_BYTES; at += WORK_ITEM_BYTES) {
            ByteBuffer items = task.items();
            int from = (int)items.getLong(at + WORK_ITEM_OFFSET);
            int length = (int)items.getLong(at + WORK_ITEM_LENGTH);
            byte[] result = Arrays.copyOfRange(task.data(), from, from + length);
            int status = items.getInt(at + WORK_ITEM_STATUS);
            RaftException failure = status == 0
                                        ? null
                                        : RaftException.make(status, items.getInt(at + WORK_ITEM_OUTCOME),
                                                             items.getLong(at + WORK_ITEM_LEADER),
                                                             items.getInt(at + WORK_ITEM_REJECTION_CODE), result);

            requests.complete(items.getLong(at + WORK_ITEM_TAG),
                              new Requests.Completion(result, items.getLong(at + WORK_ITEM_REVISION),
                                                      items.getLong(at + WORK_ITEM_TERM),
                                                      items.getLong(at + WORK_ITEM_INDEX), failure));
        }
    }

    /** Logs an event and wraps it as a task for the state machine thread. */
    private static Work event(Work task) {
        byte[][] parts = Native.event(task.handle());
        Event event = Event.read(Native.struct(parts[0]), Native.text(parts[1]));
        System.Logger.Level level = switch (event.kind()) {
            case GROUP_STOPPED, SERVER_STOPPED, DIVERGED -> System.Logger.Level.ERROR;
            case REFUSED, WARNING -> System.Logger.Level.WARNING;
            default -> System.Logger.Level.DEBUG;
        };
        LOGGER.log(level, event.message());
        return new Work(0, WORK_EVENT, 0, 0, false, 0, 0, null, null, event);
    }

    // ---- The state machine ----

    /** The result of a task, in the layout that the native library expects. */
    private static final class Answer {
        private ByteBuffer results = ByteBuffer.allocate(64 * WORK_RESULT_BYTES).order(ByteOrder.nativeOrder());
        private byte[] data = new byte[4096];
        private int count;
        private int length;
        private long[] deadline;
        /** Completions of locally proposed commands, by tag. */
        private final Map<Long, Requests.Completion> completions = new LinkedHashMap<>();

        /** The keys that commands woke, or the prefix that a query waits on. They are encoded after the results. */
        private final List<String> keys = new ArrayList<>();

        private void clear() {
            keys.clear();
            results.clear();
            completions.clear();
            count = 0;
            length = 0;
            deadline = null;
        }

        private void add(byte[] result, RejectedException rejected) {
            byte[] bytes = rejected != null ? rejected.getMessage().getBytes(UTF_8)
                           : result != null ? result
                                            : new byte[0];
            if (results.remaining() < WORK_RESULT_BYTES) {
                results =
                    ByteBuffer.allocate(2 * results.capacity()).order(ByteOrder.nativeOrder()).put(results.flip());
            }

            int at = results.position();
            results.putLong(at + WORK_RESULT_OFFSET, length);
            results.putLong(at + WORK_RESULT_LENGTH, bytes.length);
            results.putInt(at + WORK_RESULT_REJECTION_CODE, rejected != null ? rejected.rejectionCode() : 0);
            results.putInt(at + WORK_RESULT_IS_REJECTED, rejected != null ? 1 : 0);
            results.position(at + WORK_RESULT_BYTES);
            append(bytes);
            count++;
        }

        private void append(byte[] bytes) {
            if (data.length - length < bytes.length) {
                data = Arrays.copyOf(data, Math.max(2 * data.length, length + bytes.length));
            }
            System.arraycopy(bytes, 0, data, length, bytes.length);
            length += bytes.length;
        }
    }

    private void call() {
        Answer answer = new Answer();
        for (Work task = next(); task != END; task = next()) {
            if (task.event() != null) {
                deliverEvent(task.event());
                continue;
            }

            answer.clear();
            String failure = null;
            try {
                execute(task, answer);
            } catch (Throwable thrown) {
                failure = logFailure("the state machine failed", thrown);
            }

            if (done(task, answer, failure) && !answer.completions.isEmpty()) {
                // Complete locally proposed commands directly from the task's results.
                requests.completing(() -> answer.completions.forEach(requests::complete));
            }
        }
    }

    private Work next() {
        while (true) {
            try {
                return work.take();
            } catch (InterruptedException interrupted) {
                // Application code set the interrupt flag. Ignore it, because this thread must run until the server
                // closes.
            }
        }
    }

    /** Logs an application exception and returns its description. Both steps run application code and can throw. */
    private static String logFailure(String what, Throwable thrown) {
        try {
            LOGGER.log(System.Logger.Level.ERROR, what, thrown);
            return thrown.toString();
        } catch (Throwable again) {
            return thrown.getClass().getName();
        }
    }

    private void deliverEvent(Event event) {
        try {
            machine.event(event);
        } catch (Throwable failure) {
            logFailure("StateMachine.event threw an exception", failure);
        }
    }

    /** Completes a task, and returns whether the task succeeded and the library accepted its result. */
    private boolean done(Work task, Answer answer, String failure) {
        int count = answer.count;
        answer.keys.forEach(key -> answer.add(key.getBytes(UTF_8), null));
        try {
            Native.done(task.handle(), answer.results.array(), count, answer.count - count, answer.data, answer.length,
                        Native.text(failure), answer.deadline);
            return failure == null;
        } catch (RaftException invalid) {
            logFailure("the state machine returned an invalid result", invalid);
            Native.done(task.handle(), null, 0, 0, null, 0, Native.text(invalid.getMessage()), null);
            return false;
        }
    }

    /** Calls {@code apply} or {@code validate} for each command and collects the results. */
    private void answerEach(Work task, Answer answer) throws Exception {
        ByteBuffer items = task.items();
        Consumer<String> woken = task.mayWait() ? answer.keys::add : key -> {};
        for (int at = 0; at < task.count() * WORK_ITEM_BYTES; at += WORK_ITEM_BYTES) {
            int from = (int)items.getLong(at + WORK_ITEM_OFFSET);
            int length = (int)items.getLong(at + WORK_ITEM_LENGTH);
            int nameLength = items.getInt(at + WORK_ITEM_CLIENT_LENGTH);
            Command command = new Command(
                items.getLong(at + WORK_ITEM_REVISION), items.getLong(at + WORK_ITEM_TERM),
                items.getLong(at + WORK_ITEM_LOG_TIME), items.getLong(at + WORK_ITEM_WALL_TIME),
                Arrays.copyOfRange(task.data(), from, from + length),
                nameLength == 0 ? "" : new String(task.data(), from - nameLength, nameLength, UTF_8),
                (items.getInt(at + WORK_ITEM_FLAGS) & COMMAND_TICK) != 0, items.getInt(at + WORK_ITEM_VERSION), woken);

            int begin = answer.length;
            RejectedException failure = null;
            try {
                if (task.kind() == WORK_VALIDATE) {
                    machine.validate(command.client(), command.data());
                }
                answer.add(task.kind() == WORK_APPLY ? machine.apply(command) : null, null);
            } catch (RejectedException rejected) {
                answer.add(null, rejected);
                failure = rejected;
            }

            if (items.getInt(at + WORK_ITEM_OUTCOME) == Outcome.APPLIED.number) {
                // Copy the result, because the state machine may modify the array that it returned.
                byte[] result = Arrays.copyOfRange(answer.data, begin, answer.length);
                answer.completions.put(items.getLong(at + WORK_ITEM_TAG),
                                       new Requests.Completion(result, command.revision(), command.term(), 0, failure));
            }
        }
    }

    private void execute(Work task, Answer answer) throws Exception {
        switch (task.kind()) {
        case WORK_APPLY, WORK_VALIDATE -> answerEach(task, answer);
        case WORK_QUERY -> {
            String client = Native.text(Native.clientOf(task.handle()));
            answer.append(machine.query(new Query(task.data(), client, task.mayWait(), task.waitedThrough(),
                                                  task.revision(), answer.keys::add)));
        }
        case WORK_DIGEST -> {
            byte[] digest = machine.digest();
            answer.append(digest == null ? new byte[0] : digest);
        }
        case WORK_RESTORE ->
            machine.restore(new BufferedInputStream(new Reader(task.handle()), SNAPSHOT_BYTES),
                            task.items().getInt(WORK_ITEM_VERSION));
        case WORK_SET_GROUP_VERSION -> machine.setGroupVersion(task.items().getInt(WORK_ITEM_VERSION));
        case WORK_UPGRADE ->
            machine.upgrade(task.items().getInt(WORK_ITEM_VERSION), task.items().getLong(WORK_ITEM_REVISION));
        case WORK_SNAPSHOT -> snapshot(task.writer());
        default -> throw new IllegalStateException("unsupported work kind " + task.kind());
        }

        if (task.kind() == WORK_APPLY || task.kind() == WORK_RESTORE || task.kind() == WORK_UPGRADE) {
            answer.deadline = machine.deadline().toNative();
        }
    }

    private void snapshot(long writer) throws Exception {
        try {
            StateMachine.Snapshot snapshot = machine.snapshot();
            thread("raft-snapshot", () -> write(snapshot, writer)).start();
        } catch (Throwable thrown) {
            Native.endSnapshot(writer, Native.text(logFailure("failed to start a snapshot", thrown)));
            throw thrown;
        }
    }

    private static void write(StateMachine.Snapshot snapshot, long writer) {
        String failure = null;
        try (OutputStream out = new BufferedOutputStream(new Writer(writer), SNAPSHOT_BYTES)) {
            snapshot.write(out);
        } catch (Throwable thrown) {
            failure = logFailure("failed to write a snapshot", thrown);
        }
        Native.endSnapshot(writer, Native.text(failure));
    }

    /** Reads the snapshot to restore. */
    private static final class Reader extends InputStream {
        private final long work;

        private Reader(long work) { this.work = work; }

        @Override
        public int read() throws IOException {
            byte[] one = new byte[1];
            return read(one, 0, 1) < 0 ? -1 : one[0] & 0xff;
        }

        @Override
        public int read(byte[] into, int offset, int length) throws IOException {
            if (length == 0) {
                return 0;
            }
            try {
                int count = Native.readSnapshot(work, into, offset, length);
                return count == 0 ? -1 : count;
            } catch (RaftException failure) {
                throw new IOException(failure);
            }
        }
    }

    /** Writes a snapshot. */
    private static final class Writer extends OutputStream {
        private final long writer;

        private Writer(long writer) { this.writer = writer; }

        @Override
        public void write(int one) throws IOException {
            write(new byte[] {(byte)one}, 0, 1);
        }

        @Override
        public void write(byte[] data, int offset, int length) throws IOException {
            try {
                Native.writeSnapshot(writer, data, offset, length);
            } catch (RaftException failure) {
                throw new IOException(failure);
            }
        }
    }
}
