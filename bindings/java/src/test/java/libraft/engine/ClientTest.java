package libraft.engine;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.io.InputStream;
import java.net.ServerSocket;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

@Timeout(60)
class ClientTest {
    /** Records who proposed each command. A query waits until a command with the same data has been applied. */
    private static final class Board implements StateMachine {
        private final Map<String, String> clients = new HashMap<>();
        /** Receives the client name whenever a query starts waiting. */
        private final BlockingQueue<String> waits = new LinkedBlockingQueue<>();

        @Override
        public byte[] apply(Command command) {
            clients.put(new String(command.data()), command.client());
            command.wake(new String(command.data()));
            return command.client().getBytes();
        }

        @Override
        public void validate(String client, byte[] data) {
            if (data[0] == '!') {
                throw new RejectedException(client + " may not", 7);
            }
        }

        @Override
        public byte[] query(Query query) {
            String text = new String(query.data());
            if (clients.containsKey(text) && query.revision() > query.waitedThrough()) {
                return clients.get(text).getBytes();
            }
            if (query.mayWait()) {
                waits.add(query.client());
            }
            return query.waitFor(text);
        }

        @Override
        public Snapshot snapshot() {
            throw new UnsupportedOperationException();
        }

        @Override
        public void restore(InputStream snapshot) {
            throw new UnsupportedOperationException();
        }
    }

    @TempDir Path directory;

    private final Board board = new Board();
    private Node node;
    private Client client;

    @BeforeEach
    void open() throws IOException {
        String address;
        try (ServerSocket free = new ServerSocket(0)) {
            address = "127.0.0.1:" + free.getLocalPort();
        }
        node = Node.open(Config.of("test", 1, directory.resolve("member"))
                             .member(1, "127.0.0.1:1")
                             .listen("127.0.0.1:0")
                             .set("segment_bytes", 1 << 20)
                             .set("log_target_bytes", 16 << 20)
                             .set("client_listen", address)
                             .build(),
                         board);
        client = Client.connect("test", List.of(address), Map.of("name", "shop"));
    }

    @AfterEach
    void close() {
        client.close();
        node.close();
    }

    private static RaftException failureOf(CompletableFuture<?> request) {
        return (RaftException)assertThrows(ExecutionException.class, request::get).getCause();
    }

    private CompletableFuture<byte[]> waitFor(String text) throws InterruptedException {
        CompletableFuture<byte[]> answer = client.query(text.getBytes(), Consistency.LINEARIZABLE.waiting());
        assertEquals("shop", board.waits.take());
        return answer;
    }

    @Test
    void validateKeepsCommandsOutOfLog() throws Exception {
        CompletableFuture<Applied> rejected = client.propose("!".getBytes());
        CompletableFuture<Applied> malformed = client.propose(new byte[0]);
        assertEquals("shop", new String(client.propose("a".getBytes()).get().result()));
        assertEquals("shop may not", failureOf(rejected).getMessage());
        assertEquals(Outcome.NOT_APPLIED, failureOf(rejected).outcome());
        assertEquals(Status.CALLBACK, failureOf(malformed).status());
        assertNotEquals(0, client.lineage());
        assertEquals(java.util.Optional.empty(), client.credentialsExpiry());
    }

    @Test
    void queryWaitsUntilWokenByCommand() throws Exception {
        assertEquals(Status.ABORTED, failureOf(client.query("a".getBytes(), Consistency.STALE)).status());
        CompletableFuture<byte[]> answer = waitFor("a");
        node.propose("a".getBytes());
        assertEquals("", new String(answer.get()));

        waitFor("b").cancel(false);
        // The member has dropped the canceled query, so this command does not rerun it.
        client.propose("b-".getBytes()).get();
        assertEquals("shop", new String(client.query("b-".getBytes(), Consistency.LINEARIZABLE).get()));
        assertEquals(0, board.waits.size());

        answer = waitFor("c");
        client.close();
        assertEquals(Status.CLOSED, failureOf(answer).status());
        assertEquals(Status.CLOSED, failureOf(client.propose("d".getBytes())).status());
    }
}
