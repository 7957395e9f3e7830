//! Where the revisions of a lineage begin.
//!
//! Clients outlive a lineage, and keep its revisions and fencing tokens. A new group knows nothing of the one before it, and a
//! recovered group does not know how far the lost majority got. But both have a clock. So the revisions of every lineage begin
//! at the time of day, in microseconds since 1970. A group that takes fewer than a million requests a second, on average since
//! it began, never overtakes the clock. The next lineage then begins above all that it gave.

use crate::types::{Revision, WallTime};

/// The highest floor that an operator may name. It leaves 2^50 revisions below 2^53, up to which a `double` is exact.
pub const MAX_REVISION_FLOOR: Revision = (1 << 53) - (1 << 50);

/// A later clock counts as this one, in the year 2112. So a wrong clock leaves room for revisions, and for higher floors.
const LATEST_CLOCK: Revision = 1 << 52;

/// A recovery leaves out at least so many revisions. That is one second, by which right clocks may differ.
const LEAST_GAP: Revision = 1 << 20;

/// It leaves out so many if the clock is of no use, because the group's revisions are further ahead of it. No lost
/// majority gave as many.
const GAP_WITHOUT_CLOCK: Revision = 1 << 40;

/// The revision at which a lineage begins; its first command gets the next one. `kept` is the last revision of the log from which
/// the lineage continues, if it is a recovery.
pub fn first_revision(clock: WallTime, floor: Revision, kept: Option<Revision>) -> Revision {
    let clock = (clock.0 / 1000).min(LATEST_CLOCK);
    let above_lost = kept.map_or(0, |kept| kept + if clock + LEAST_GAP > kept { LEAST_GAP } else { GAP_WITHOUT_CLOCK });
    clock.max(floor).max(above_lost)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In January 2027.
    const NOW: Revision = 1_800_000_000_000_000;
    const CLOCK: WallTime = WallTime(NOW * 1000);

    #[test]
    fn a_lineage_begins_at_the_clock_or_a_higher_floor() {
        for kept in [None, Some(0), Some(NOW - LEAST_GAP)] {
            assert_eq!([0, NOW - 1, NOW + 1].map(|floor| first_revision(CLOCK, floor, kept)), [NOW, NOW, NOW + 1]);
        }
    }

    #[test]
    fn a_recovery_skips_revisions_whatever_the_clock_shows() {
        for kept in [NOW - 1, NOW + 1] {
            assert_eq!(first_revision(CLOCK, 0, Some(kept)), kept + LEAST_GAP);
        }
        for clock in [WallTime(0), WallTime((NOW - LEAST_GAP) * 1000)] {
            assert_eq!(first_revision(clock, 0, Some(NOW)), NOW + GAP_WITHOUT_CLOCK);
        }
    }

    #[test]
    fn a_wild_clock_leaves_room_for_a_higher_floor() {
        assert!(first_revision(WallTime(u64::MAX), 0, None) <= MAX_REVISION_FLOOR - (1 << 50));
    }
}
