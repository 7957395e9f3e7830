// Made by `make header`. Do not edit.
package libraft.engine;

import java.nio.ByteBuffer;

/**
 * The status of a group on a server.
 *
 * @param group The group's id.
 * @param role What this server does in the group.
 * @param stopped Whether the group has stopped on this server, or is deleted.
 * @param term The current term.
 * @param leader The leader, as far as this server knows; else 0.
 * @param lastIndex The last entry of the log.
 * @param durableIndex The last entry on this server's disk.
 * @param commitIndex The last entry that this server knows to be committed.
 * @param appliedIndex The last entry that the state machine has applied.
 * @param snapshotIndex The last entry that the latest snapshot covers; 0 without a snapshot.
 * @param stoppedReason Why the group stopped; else empty.
 * @param removedIndex The entry that removed this server from the group, as far as it knows; else 0.
 * @param transferringTo The server to which this leader is transferring leadership; else 0.
 * @param highestId The highest id of a member or of a removed server. Every higher one is free for a new server. 0
 *     before the group is bootstrapped.
 * @param changePhase How far the membership change in progress is; {@code members} tells what each member becomes.
 * @param changeDeadline When the change is aborted if it is still in {@link Phase#LEARNING}, as a {@code logTime};
 *     0 without a change.
 * @param divergedIndex If the group stopped because this server's state differs from that of a majority, the entry
 *     at which they were compared; else 0.
 * @param digestIndex The entry at which the replicas were last compared; 0 before the first consistency check.
 * @param checkResult The result of that check; null before the first.
 * @param firstIndex The first entry that the log still holds. Earlier entries are only in the snapshot.
 * @param appliedRevision The revision of the last command that the state machine has applied.
 * @param notBootstrappedReason With {@link Role#BOOTSTRAPPING}, why the group is not bootstrapped here yet; else
 *     empty.
 * @param leaderSilenceMs For how many milliseconds this server has heard from no leader; 0 at the leader. If it
 *     never heard from one, since the server was opened.
 * @param damage If the disk has damaged the snapshot or entries: the file, or the entry that this server waits for
 *     and what members answered; else empty.
 * @param version The version of the group's state machine that is known to be committed. It never goes back. So a
 *     command that you propose after you have seen a version here is applied at that version or at a later one.
 * @param format The library's format that the group uses.
 * @param outdatedReason If the program of this server is too old or too new to follow the group, why; else empty.
 */
public record GroupStatus(
        long group,
        Role role,
        boolean stopped,
        long term,
        long leader,
        long lastIndex,
        long durableIndex,
        long commitIndex,
        long appliedIndex,
        long snapshotIndex,
        String stoppedReason,
        long removedIndex,
        long transferringTo,
        long highestId,
        Phase changePhase,
        long changeDeadline,
        long divergedIndex,
        long digestIndex,
        CheckResult checkResult,
        long firstIndex,
        long appliedRevision,
        String notBootstrappedReason,
        long leaderSilenceMs,
        String damage,
        int version,
        int format,
        String outdatedReason) {
    static GroupStatus read(ByteBuffer from) {
        return new GroupStatus(
                from.getLong(8),
                Role.of(from.getInt(16)),
                from.getInt(20) != 0,
                from.getLong(24),
                from.getLong(32),
                from.getLong(40),
                from.getLong(48),
                from.getLong(56),
                from.getLong(64),
                from.getLong(72),
                Native.text(from, 80),
                from.getLong(336),
                from.getLong(344),
                from.getLong(352),
                Phase.of(from.getInt(360)),
                from.getLong(368),
                from.getLong(376),
                from.getLong(384),
                CheckResult.of(from.getInt(392)),
                from.getLong(400),
                from.getLong(408),
                Native.text(from, 416),
                from.getLong(672),
                Native.text(from, 680),
                from.getInt(936),
                from.getInt(940),
                Native.text(from, 944));
    }
}
