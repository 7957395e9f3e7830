package io.libraft;

import java.util.List;
import java.util.Map;
import java.util.function.Predicate;
import java.util.stream.Stream;

/** Opens a server and starts its group, as a {@link Config} says. */
final class Opening {
    /** Settings of a group, which its members agree on when they bootstrap it. */
    private static final List<String> GROUP_SETTINGS =
            List.of("lease_ms", "session_expiry_ms", "max_sessions", "session_reply_bytes");

    /** Returns the handle of the server. It gets the chosen settings, except those of the group. */
    static long open(Config config, Predicate<String> isChosen) {
        byte[][] settings = words(config.settings(), key -> isChosen.test(key) && !GROUP_SETTINGS.contains(key));
        return Native.open(Native.text(config.cluster()), config.id(), Native.text(config.dataDir().toString()),
                Native.text(config.listen()), settings);
    }

    /** Returns the handle of the group; or, with settings for coordination, that of its client. */
    static long start(long server, Config config, byte[][] coordination) {
        boolean joins = !config.join().isEmpty();
        var members = config.members();
        boolean bootstraps = !members.isEmpty() || config.settings().containsKey("initial_members");
        int mode = joins ? Constants.START_JOIN : bootstraps ? Constants.START_BOOTSTRAP : Constants.START_RESTART;
        long[] ids = members.keySet().stream().mapToLong(id -> id).toArray();
        var addresses = joins ? config.join().stream() : members.keySet().stream().map(members::get);
        byte[][] shared = words(config.settings(), GROUP_SETTINGS::contains);
        return Native.start(server, 1, mode, ids, addresses.map(Native::text).toArray(byte[][]::new), shared, coordination);
    }

    /** Returns the chosen settings: each key, and then its value. */
    static byte[][] words(Map<String, String> settings, Predicate<String> isChosen) {
        return settings.entrySet().stream()
                .filter(setting -> isChosen.test(setting.getKey()))
                .flatMap(setting -> Stream.of(setting.getKey(), setting.getValue()))
                .map(Native::text)
                .toArray(byte[][]::new);
    }

    private Opening() {}
}
