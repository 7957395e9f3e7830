// Made by `make header`. Do not edit.
package libraft.engine;

import java.nio.ByteBuffer;

/**
 * A key with its value, or a change of it.
 *
 * @param key The key.
 * @param value Its value; empty if it was deleted.
 * @param revision The revision of its last change.
 * @param created The revision at which it began to exist.
 * @param lease The lease that it belongs to, or 0. For a lock, this is the fencing token.
 * @param isLock Whether it is the key of a lock.
 * @param isDeleted Whether this change deleted it.
 */
public record Item(
        String key,
        byte[] value,
        long revision,
        long created,
        long lease,
        boolean isLock,
        boolean isDeleted) {
    static Item read(ByteBuffer from, String key, byte[] value) {
        return new Item(
                key,
                value,
                from.getLong(24),
                from.getLong(32),
                from.getLong(40),
                from.getInt(48) != 0,
                from.getInt(52) != 0);
    }
}
