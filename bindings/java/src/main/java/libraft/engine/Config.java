package libraft.engine;

import java.nio.file.Path;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Predicate;

/**
 * The configuration of a server with one group. Use the same configuration on every start.
 *
 * @param cluster the name that all servers share
 * @param id this server's ID, which must never be reused for another data directory; 0 generates an ID and requires
 *     the settings {@code name} and {@code initial_members}
 * @param dataDir the directory for the log and snapshots; it is created if necessary, but its parent must exist
 * @param members the {@code host:port} address of each initial member, by ID; must be the same on all of them
 * @param listen the address on which to accept peer connections
 * @param join member addresses of a running group to join instead of bootstrapping a new group
 * @param settings named engine settings, such as {@code election_timeout_ms} or {@code secret_file}
 * @param adopt whether a new group starts from the current state of this server's state machine
 * @param backup the backup file from which a new group starts, or null
 * @param backupGroup the ID that the group has in that backup
 */
public record Config(String cluster, long id, Path dataDir, Map<Long, String> members, String listen, List<String> join,
                     Map<String, String> settings, boolean adopt, Path backup, long backupGroup) {

    /** Group settings, which the members agree on at bootstrap. */
    private static final List<String> GROUP_SETTINGS =
        List.of("lease_ms", "session_expiry_ms", "max_sessions", "session_reply_bytes");

    /** Describes the server. Omits the settings because they may contain the cluster secret. */
    @Override
    public String toString() {
        return "server " + id + " of the cluster " + cluster + " in " + dataDir;
    }

    /** Returns a configuration builder. */
    public static Builder of(String cluster, long id, Path dataDir) { return new Builder(cluster, id, dataDir); }

    /** Opens the server with the selected settings, excluding group settings, and returns its handle. */
    long openServer(Predicate<String> include) {
        byte[][] encoded = Native.encodeSettings(settings, key -> include.test(key) && !GROUP_SETTINGS.contains(key));
        return Native.open(Native.text(cluster), id, Native.text(dataDir.toString()), Native.text(listen), encoded);
    }

    /** Starts the group and returns its handle, or a {@link Kv} handle if {@code coordination} is not null. */
    long startGroup(long server, byte[][] coordination, long[] deadline, long applied, int oldestVersion, int version) {
        boolean joins = !join.isEmpty();
        boolean bootstraps = !members.isEmpty() || settings.containsKey("initial_members");
        int mode = joins ? Constants.START_JOIN : bootstraps ? Constants.START_BOOTSTRAP : Constants.START_RESTART;
        if (adopt) mode = Constants.START_ADOPT;
        if (backup != null) mode = Constants.START_RESTORE;

        byte[] backupPath = backup == null ? null : Native.text(backup.toString());
        long[] ids = members.keySet().stream().mapToLong(Long::longValue).toArray();
        var addresses = joins ? join.stream() : members.keySet().stream().map(members::get);
        byte[][] shared = Native.encodeSettings(settings, GROUP_SETTINGS::contains);
        return Native.start(server, 1, mode, ids, addresses.map(Native::text).toArray(byte[][] ::new), shared,
                            coordination, deadline, applied, oldestVersion, version, backupPath, backupGroup);
    }

    /** Builds a {@link Config}. */
    public static final class Builder {
        private final String cluster;
        private final long id;
        private final Path dataDir;
        private final Map<Long, String> members = new LinkedHashMap<>();
        private final Map<String, String> settings = new LinkedHashMap<>();
        private List<String> join = List.of();
        private String listen;
        private boolean adopt;
        private Path backup;
        private long backupGroup;

        private Builder(String cluster, long id, Path dataDir) {
            this.cluster = cluster;
            this.id = id;
            this.dataDir = dataDir;
        }

        /** Adds an initial member of the group. */
        public Builder member(long id, String address) {
            members.put(id, address);
            return this;
        }

        /** Sets the address on which to accept peer connections. Defaults to this server's member address. */
        public Builder listen(String address) {
            listen = address;
            return this;
        }

        /**
         * Joins a running group by contacting the given members. The server waits until it is added with
         * {@link Group#changeMembers} on the leader. Requires {@link #listen}.
         */
        public Builder join(String... addresses) {
            join = List.of(addresses);
            return this;
        }

        /**
         * Makes the current state of this server's state machine the first snapshot of a new group. The state machine
         * must report {@link StateMachine#EXISTING_DATA}. Exactly one initial member adopts, and the others must be
         * empty.
         */
        public Builder adopt() {
            adopt = true;
            return this;
        }

        /**
         * Makes a group in a backup file the first snapshot of a new group. Exactly one initial member restores, and
         * all of them must be empty.
         */
        public Builder restore(Path backup, long group) {
            this.backup = backup;
            this.backupGroup = group;
            return this;
        }

        /**
         * Sets a named setting. {@code lease_ms}, {@code session_expiry_ms}, {@code max_sessions} and
         * {@code session_reply_bytes} are group settings, which take effect at bootstrap and must be the same on all
         * members.
         */
        public Builder set(String key, Object value) {
            settings.put(key, String.valueOf(value));
            return this;
        }

        /** Returns the configuration. */
        public Config build() {
            String address = listen != null ? listen : members.get(id);
            if (address == null) {
                throw new IllegalArgumentException("missing address for server " + id + ": call member() or listen()");
            }
            if ((join.isEmpty() ? 0 : 1) + (adopt ? 1 : 0) + (backup == null ? 0 : 1) > 1) {
                throw new IllegalArgumentException("call at most one of join(), adopt() and restore()");
            }
            return new Config(cluster, id, dataDir, Map.copyOf(members), address, join, Map.copyOf(settings), adopt,
                              backup, backupGroup);
        }
    }
}
