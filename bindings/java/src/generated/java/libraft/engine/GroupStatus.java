// Made by `make header`. Do not edit.
package libraft.engine;

import java.nio.ByteBuffer;

/**
 * The status of a group on a server.
 *
 * @param group The group's ID.
 * @param role This server's role in the group.
 * @param stopped Whether the group has stopped on this server or has been deleted.
 * @param term The current term.
 * @param leader The ID of the leader as known to this server, or 0 if unknown.
 * @param lastIndex The index of the last log entry.
 * @param durableIndex The index of the last entry on this server's disk.
 * @param commitIndex The index of the last entry that this server knows to be committed.
 * @param appliedIndex The index of the last entry that the state machine has applied.
 * @param snapshotIndex The index of the last entry covered by the latest snapshot, or 0 if there is no snapshot.
 * @param stoppedReason The reason the group stopped, or empty if it has not stopped.
 * @param removedIndex The index of the entry that removed this server from the group, or 0 if it is not known to be
 *     removed.
 * @param transferringTo The server to which this leader is transferring leadership, or 0 if no transfer is in
 *     progress.
 * @param highestId The highest ID of any current or former member, or 0 before the group is bootstrapped. Any
 *     higher ID is available for a new server.
 * @param changePhase The phase of the current membership change; {@code members} reports each member's target role.
 * @param health The health of this member.
 * @param changeDeadline The {@code logTime} at which the membership change is aborted if it is still in {@link
 *     Phase#LEARNING}; 0 if no change is in progress.
 * @param divergedIndex If this server's state has diverged, the log index at which the states were compared;
 *     otherwise 0. The group has then stopped, unless it is resynchronizing.
 * @param digestIndex The log index at which the replicas were last compared; 0 before the first consistency check.
 * @param checkResult The result of the last consistency check; null before the first.
 * @param ready Whether this member can serve requests, even if it is slow. Use this for readiness probes.
 * @param firstIndex The index of the first entry still in the log. Earlier entries are covered only by the
 *     snapshot.
 * @param appliedRevision The group's revision as applied on this server. It can be higher than the revision of the
 *     last command passed to the state machine, because session entries also consume revisions.
 * @param notBootstrappedReason For {@link Role#BOOTSTRAPPING}, the reason the group is not yet bootstrapped on this
 *     server; otherwise empty.
 * @param leaderSilenceMs Milliseconds since this server last heard from a leader, or since it was opened if it
 *     never has. Always 0 on the leader.
 * @param damage Describes any corruption in the snapshot or log: the affected file, or the entry that this server
 *     is waiting for and the other members' responses. Empty if there is none.
 * @param version The latest state machine version known to be committed. It never decreases, so any command that
 *     you propose after reading it is applied at this version or a later one.
 * @param format The version of the library's disk and wire format that the group uses.
 * @param outdatedReason If this server's software is too old or too new to follow the group, the reason; otherwise
 *     empty.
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
        MemberHealth health,
        long changeDeadline,
        long divergedIndex,
        long digestIndex,
        CheckResult checkResult,
        boolean ready,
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
                MemberHealth.of(from.getInt(364)),
                from.getLong(368),
                from.getLong(376),
                from.getLong(384),
                CheckResult.of(from.getInt(392)),
                from.getInt(396) != 0,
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
