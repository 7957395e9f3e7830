package libraft.engine;

import java.io.IOException;
import java.io.InputStream;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.function.Predicate;
import java.util.stream.Stream;

/** Native methods, which {@code raft_jni.c} forwards to the C library. Strings are passed as NUL-terminated UTF-8. */
final class Native {
    static { load(); }

    /**
     * Extracts the native library from the JAR and loads it. Several directories are tried, because {@code /tmp} does
     * not always permit execution. The system property {@code libraft.engine.library} specifies a file to load instead.
     */
    @SuppressWarnings("restricted") // The application grants this with --enable-native-access.
    private static void load() {
        String override = System.getProperty("libraft.engine.library");
        if (override != null) {
            System.load(Path.of(override).toAbsolutePath().toString());
            return;
        }

        String system = System.getProperty("os.name").toLowerCase(java.util.Locale.ROOT).replace("mac os x", "darwin");
        String arch = System.getProperty("os.arch").replace("x86_64", "amd64");
        String name =
            "/native/" + system + "-" + arch + (system.equals("linux") && usesMusl() ? "-musl" : "") + "/libraftjni.so";

        List<String> failures = new ArrayList<>();
        for (String property : List.of("java.io.tmpdir", "user.home", "user.dir")) {
            String directory = System.getProperty(property);
            Path file = null;
            try (InputStream library = Native.class.getResourceAsStream(name)) {
                if (library == null) {
                    throw new UnsatisfiedLinkError("the JAR does not contain " + name +
                                                   ": build the JAR for this platform");
                }
                file = Files.createTempFile(Path.of(directory), "libraftjni", ".so");
                Files.write(file, library.readAllBytes());
                System.load(file.toString());
                return;
            } catch (IOException | UnsatisfiedLinkError failure) {
                failures.add(directory + ": " + failure.getMessage());
            } finally {
                if (file != null) {
                    file.toFile().delete(); // The loaded library stays in memory.
                }
            }
        }

        throw new UnsatisfiedLinkError(
            "cannot load the native library from any directory: " + String.join("; ", failures) +
            ". Extract libraftjni.so from the JAR and pass -Dlibraft.engine.library=FILE");
    }

    /** Checks which C library this process has loaded, because a machine can have both glibc and musl installed. */
    private static boolean usesMusl() {
        try {
            String loaded = Files.readString(Path.of("/proc/self/maps"), StandardCharsets.ISO_8859_1);
            return !loaded.contains("/libc.so.6") && !loaded.contains("/libc-2.");
        } catch (IOException failure) {
            return Files.exists(Path.of("/etc/alpine-release"));
        }
    }

    static byte[] text(String text) {
        return text == null ? null : (text.replace('\0', ' ') + "\0").getBytes(StandardCharsets.UTF_8);
    }

    /** Encodes the selected settings as alternating keys and values. */
    static byte[][] encodeSettings(Map<String, String> settings, Predicate<String> include) {
        return settings.entrySet()
            .stream()
            .filter(setting -> include.test(setting.getKey()))
            .flatMap(setting -> Stream.of(setting.getKey(), setting.getValue()))
            .map(Native::text)
            .toArray(byte[][] ::new);
    }

    static String text(byte[] text) { return text == null ? null : new String(text, StandardCharsets.UTF_8); }

    /** Reads a NUL-terminated string embedded in a struct. */
    static String text(ByteBuffer struct, int at) {
        int end = at;
        while (struct.get(end) != 0) {
            end++;
        }
        byte[] text = new byte[end - at];
        struct.get(at, text);
        return text(text);
    }

    /** Wraps the bytes of a C struct for reading in native byte order. */
    static ByteBuffer struct(byte[] bytes) { return ByteBuffer.wrap(bytes).order(ByteOrder.nativeOrder()); }

    static native long open(byte[] cluster, long id, byte[] directory, byte[] listen, byte[][] settings);

    static native long start(long server, long group, int mode, long[] ids, byte[][] addresses, byte[][] settings,
                             byte[][] coordination, long[] deadline, long applied, int oldestVersion, int version,
                             byte[] backupPath, long backupGroup);

    static native void close(long server);

    static native void free(long server);

    static native void reloadCredentials(long server);

    static native void set(long server, byte[][] settings);

    static native long[] time(long group);

    static native byte[] metrics(long server);

    static native byte[] secret();

    static native byte[] version();

    static native ByteBuffer[] next(long handle, boolean isClient, long[] fields);

    static native byte[] clientOf(long work);

    static native byte[][] event(long work);

    static native void done(long work, byte[] results, int count, int keyCount, byte[] data, int length, byte[] failure,
                            long[] deadline);

    static native int readSnapshot(long work, byte[] into, int offset, int length);

    static native void writeSnapshot(long writer, byte[] data, int offset, int length);

    static native void endSnapshot(long writer, byte[] failure);

    static native long newSession(long group);

    static native void freeSession(long session);

    static native void propose(long handle, boolean isClient, long session, long tag, byte[] data, long[] ends,
                               int minVersion, long timeoutMs);

    static native void backup(long group, byte[] path, long timeoutMs);

    static native void read(long handle, boolean isClient, long tag, int consistency, long revision, byte[] request,
                            long timeoutMs);

    static native void operate(long group, long tag, int what, long to, long timeoutMs);

    static native void change(long group, long tag, long[] numbers, byte[][] addresses, byte[][] metadata,
                              long timeoutMs);

    static native byte[] status(long group);

    static native byte[][] members(long group);

    /** Returns the handle of a {@link Client}, or of a {@link Kv}. */
    static long connect(String cluster, List<String> addresses, Map<String, String> settings, boolean isKv) {
        return connect(text(cluster), text(String.join(",", addresses)), encodeSettings(settings, key -> true), isKv);
    }

    private static native long connect(byte[] cluster, byte[] addresses, byte[][] settings, boolean isKv);

    static native void cancel(long client, long tag);

    static native long lineage(long client);

    static native long credentialsExpiry(long client);

    static native void closeClient(long client);

    static native void freeClient(long client);

    static native void freeKv(long client);

    static native byte[][] txn(long client, long[] numbers, byte[][] arrays, long timeoutMs);

    static native byte[][] watch(long client, byte[] prefix, long after, int flags, long timeoutMs);

    static native byte[][] kvMetrics(long client, long timeoutMs);

    static native byte[][] kvMembers(long client, long timeoutMs);

    static native long acquire(long client, byte[] name, byte[] value, long ttlMs, int flags, long timeoutMs,
                               long[] waiter);

    static native void withdraw(long client, long waiter);

    static native void renew(long client, long lease, long timeoutMs);

    static native void release(long client, long lease, long timeoutMs);

    static native long remainingMs(long client, long lease);

    static native void waitLost(long client, long lease);

    private Native() {}
}
