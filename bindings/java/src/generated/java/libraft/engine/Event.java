// Made by `make header`. Do not edit.
package libraft.engine;

import java.nio.ByteBuffer;

/**
 * An event that the library reports without a request. An event of the whole server is reported to each of its groups.
 *
 * @param kind What the event is about.
 * @param role With {@link EventKind#ROLE}, the server's role; else null.
 * @param term With {@link EventKind#ROLE}, the term; else 0.
 * @param leader With {@link EventKind#ROLE}, the leader, if it is known; else 0.
 * @param server With {@link EventKind#REFUSED}, the peer's id, if it is known; else 0.
 * @param message A sentence for people, in UTF-8.
 * @param index With {@link EventKind#DIVERGED}, the entry at which the replicas were compared; else 0.
 */
public record Event(
        EventKind kind,
        Role role,
        long term,
        long leader,
        long server,
        String message,
        long index) {
    static Event read(ByteBuffer from, String message) {
        return new Event(
                EventKind.of(from.getInt(8)),
                Role.of(from.getInt(12)),
                from.getLong(16),
                from.getLong(24),
                from.getLong(32),
                message,
                from.getLong(48));
    }
}
