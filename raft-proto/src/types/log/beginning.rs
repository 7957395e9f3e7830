//! Ties revisions to the clock.
//!
//! Clients can outlive a lineage and hold on to its revisions and fencing tokens. A new group knows nothing about its
//! predecessor, and a recovered group does not know how far the lost majority had advanced. Both have a clock, however,
//! so every lineage starts its revisions at the current time in microseconds since 1970. A group that averages fewer
//! than a million requests per second over its lifetime never overtakes the clock, so the next lineage starts above
//! every revision that the group assigned.
//!
//! A lineage also forgets revisions if every member is rolled back to an older copy of its directory, which no server
//! can detect. Each leader therefore [skips](Skip) to the time of its election before it assigns a revision. It uses
//! the time that a quorum of clocks had reached, so one wrong clock moves nothing.

use bytes::Bytes;

use crate::types::{EntryKind, NewEntry, Revision, WallTime};

/// Maximum revision floor that an operator may specify. It leaves 2^50 revisions below 2^53, the limit up to which a
/// `double` represents integers exactly.
pub const MAX_REVISION_FLOOR: Revision = (1 << 53) - (1 << 50);

/// Clock readings are capped at this value (in the year 2112), so that an incorrect clock still leaves room for
/// revisions and for higher floors.
const MAX_CLOCK: Revision = 1 << 52;

/// Minimum number of revisions that a recovery skips. It corresponds to one second, which is the skew allowed between
/// correct clocks.
const MIN_GAP: Revision = 1 << 20;

/// The number of revisions to skip if the group's revisions are too far ahead of the clock for the clock to be useful.
/// No lost majority can have assigned this many.
const GAP_WITHOUT_CLOCK: Revision = 1 << 40;

/// Returns the revision that corresponds to a time of day.
fn revision_at(clock: WallTime) -> Revision {
    (clock.0 / 1000).min(MAX_CLOCK)
}

/// Returns the revision at which a lineage starts. Its first command receives the next revision. For a recovery, `kept`
/// is the last revision in the retained log.
pub fn first_revision(clock: WallTime, floor: Revision, kept: Option<Revision>) -> Revision {
    let clock = revision_at(clock);
    let above_lost = kept.map_or(0, |kept| kept + if clock + MIN_GAP > kept { MIN_GAP } else { GAP_WITHOUT_CLOCK });
    clock.max(floor).max(above_lost)
}

/// The payload of a no-op that advances the group's revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Skip {
    pub(super) from: Revision,
    pub(super) to: Revision,
}

impl Skip {
    /// The first byte of the payload.
    const TAG: u8 = 2;

    /// Returns the no-op that advances a group from `revision` to `clock`, unless the group is already there.
    pub(crate) fn entry(revision: Revision, clock: WallTime) -> Option<NewEntry> {
        let to = Some(revision_at(clock)).filter(|&to| to > revision)?;
        let payload = [&[Self::TAG][..], &revision.to_le_bytes(), &to.to_le_bytes()].concat();
        Some(NewEntry::of_engine(EntryKind::NoOp, Bytes::from(payload)))
    }

    /// Decodes an entry's payload. No skip goes beyond [`MAX_CLOCK`], so skips cannot exhaust the revisions.
    pub(super) fn read(kind: EntryKind, payload: &[u8]) -> Option<Self> {
        let (EntryKind::NoOp, [Self::TAG, fields @ ..]) = (kind, payload) else { return None };
        let (&[from, to], []) = fields.as_chunks() else { return None };
        let [from, to] = [from, to].map(Revision::from_le_bytes);
        (from < to && to <= MAX_CLOCK).then_some(Self { from, to })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In January 2027.
    const NOW: Revision = 1_800_000_000_000_000;
    const CLOCK: WallTime = WallTime(NOW * 1000);

    #[test]
    fn a_lineage_begins_at_the_clock_or_a_higher_floor() {
        for kept in [None, Some(0), Some(NOW - MIN_GAP)] {
            assert_eq!([0, NOW - 1, NOW + 1].map(|floor| first_revision(CLOCK, floor, kept)), [NOW, NOW, NOW + 1]);
        }
    }

    #[test]
    fn recovery_skips_revisions_regardless_of_clock() {
        for kept in [NOW - 1, NOW + 1] {
            assert_eq!(first_revision(CLOCK, 0, Some(kept)), kept + MIN_GAP);
        }
        for clock in [WallTime(0), WallTime((NOW - MIN_GAP) * 1000)] {
            assert_eq!(first_revision(clock, 0, Some(NOW)), NOW + GAP_WITHOUT_CLOCK);
        }
    }

    #[test]
    fn a_skip_goes_forward_and_not_beyond_the_last_clock() {
        for (from, to, is_valid) in [(1, 2, true), (1, MAX_CLOCK, true), (2, 2, false), (1, MAX_CLOCK + 1, false)] {
            let payload = [&[Skip::TAG][..], &u64::to_le_bytes(from), &to.to_le_bytes()].concat();
            assert_eq!(EntryKind::NoOp.admits(&payload, 0), is_valid, "{from} to {to}");
        }
    }

    #[test]
    fn far_future_clock_leaves_room_for_a_higher_floor() {
        assert!(first_revision(WallTime(u64::MAX), 0, None) <= MAX_REVISION_FLOOR - (1 << 50));
    }
}
