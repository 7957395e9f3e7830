//! How much of what was not synced a crash keeps.

use fastrand::Rng;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kept {
    Nothing,
    Everything,
    /// The first pieces.
    Prefix,
    /// Each piece or not.
    Some,
}

impl Kept {
    pub(super) fn random(rng: &mut Rng) -> Self {
        [Self::Nothing, Self::Everything, Self::Prefix, Self::Some, Self::Some][rng.u64(..5) as usize]
    }

    /// Whether the piece with this number is kept; `prefix` is how many the first pieces are.
    pub(super) fn keeps(self, number: usize, prefix: usize, rng: &mut Rng) -> bool {
        match self {
            Self::Nothing => false,
            Self::Everything => true,
            Self::Prefix => number < prefix,
            Self::Some => rng.bool(),
        }
    }
}
