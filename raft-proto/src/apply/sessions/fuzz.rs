//! Fuzz target for the decoder of a snapshot's sessions. See `crate::fuzz` for the properties that are checked.

use bytes::Bytes;

use super::{FrozenSessions, Sessions, SessionsReader};

/// Decodes a group's sessions. The result must not depend on how the input is split into chunks.
pub fn sessions(input: &[u8]) -> bool {
    let whole = read(input, input.len().max(1));
    assert_eq!(whole, read(input, 7));
    assert!(whole.iter().all(|written| written == input));
    whole.is_some()
}

/// Decodes sessions and re-encodes them.
fn read(input: &[u8], piece_bytes: usize) -> Option<Bytes> {
    let mut reader = SessionsReader::default();
    input.chunks(piece_bytes).try_for_each(|piece| reader.push(piece)).ok()?;
    let Sessions { table, replies, digests, clock, parts: _, last_change } = reader.finish().ok()?;
    Some(FrozenSessions::new(&table, &replies, &digests, clock).with_last_change(last_change).next_piece(usize::MAX).0)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::Sessions;
    use crate::types::{Entry, HostDigest, LogTime, NewEntry, Position, SessionId, SessionKey, StateDigest};

    /// Sessions with applied and abandoned commands, replies and a digest.
    pub(crate) fn examples() -> Vec<(&'static str, String, Vec<u8>)> {
        let key = |session, sequence, lowest_outstanding| SessionKey {
            session: SessionId(session),
            sequence,
            lowest_outstanding,
        };
        let proposed = [
            NewEntry::session_open(),
            NewEntry::session_open(),
            NewEntry::command(Some(&key(1, 1, 1)), b"one"),
            NewEntry::command(Some(&key(1, 2, 1)), b"two"),
            NewEntry::command(Some(&key(2, 7, 5)), b"seven"),
            NewEntry::command(Some(&key(2, 8, 7)), b"eight"),
        ];
        let entries = (1..)
            .zip(proposed)
            .map(|(index, new)| Entry::numbered(Position { term: 3, index }, LogTime(index), index - 1, new));

        let mut sessions = Sessions::default();
        let (mut admitted, mut changes) = sessions.admit(entries.collect(), 0);
        let applied = admitted.len();
        assert_eq!(applied, 4);
        sessions.keep_replies(&mut admitted, &mut changes, applied, |_| Some(b"done"[..].into()));

        let empty = Sessions::default().freeze().next_piece(usize::MAX).0;
        sessions.digests.keep(5, StateDigest { host: HostDigest([0xdd; 32]), sessions: 6 });
        let full = sessions.freeze().next_piece(usize::MAX).0;
        vec![("sessions", "none".to_owned(), empty.to_vec()), ("sessions", "two".to_owned(), full.to_vec())]
    }
}
