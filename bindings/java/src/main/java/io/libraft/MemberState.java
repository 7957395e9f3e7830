// Made by `make header`. Do not edit.
package io.libraft;

import java.nio.ByteBuffer;

/**
 * A member of a group for coordination, and whether it is alive.
 *
 * @param id Its server id.
 * @param address The address at which other servers reach it.
 * @param isVoter Whether it votes.
 * @param isAlive Whether the leader hears it.
 */
public record MemberState(
        long id,
        String address,
        boolean isVoter,
        boolean isAlive) {
    static MemberState read(ByteBuffer from, String address) {
        return new MemberState(
                from.getLong(0),
                address,
                from.getInt(16) != 0,
                from.getInt(20) != 0);
    }
}
