//! Shrinks a failing run by disabling one feature at a time, as long as the same rule is still violated in no more
//! steps than before. The result is a shorter trace and a list of the features that the failure does not depend on.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use super::profile::Profile;
use crate::faults::schedule::Fault;
use crate::run::features::Feature;

/// Something that can be removed from a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reduction {
    /// A feature, and those that build on it.
    Feature(Feature),
    /// Faults of one kind.
    Fault(Fault),
    /// Faults later than this many milliseconds.
    After(u64),
}

/// The random faults and their names, in the order in which they are disabled.
const FAULTS: &[(Fault, &str)] = &[
    (Fault::Kill, "kill"),
    (Fault::PowerCut, "power-cut"),
    (Fault::KillThenPowerCut, "kill-then-power-cut"),
    (Fault::Close, "close"),
    (Fault::Pause, "pause"),
    (Fault::Partition, "partition"),
    (Fault::BreakStream, "break-stream"),
    (Fault::SlowDisk, "slow-disk"),
    (Fault::FailWrite, "fail-write"),
    (Fault::FailSync, "fail-sync"),
    (Fault::FullDisk, "full-disk"),
    (Fault::Wipe, "wipe"),
    (Fault::AllDown, "all-down"),
    (Fault::NoDescriptors, "no-descriptors"),
];

/// The earliest time to try ending fault injection, in milliseconds. Groups have bootstrapped by then.
const EARLIEST_END: u64 = 500;

impl Reduction {
    /// Applies this reduction to a profile.
    pub(crate) fn apply(self, profile: &mut Profile) {
        match self {
            Self::Fault(fault) => _ = profile.weights.remove(&fault),
            // The profile was generated without it.
            Self::Feature(_) => {}
            Self::After(milliseconds) => {
                profile.faults_end = profile.faults_end.min(Duration::from_millis(milliseconds));
            }
        }
    }
}

impl fmt::Display for Reduction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::After(milliseconds) => write!(f, "after={milliseconds}"),
            Self::Feature(feature) => feature.fmt(f),
            Self::Fault(fault) => {
                f.write_str(FAULTS.iter().find(|(it, _)| it == fault).expect("every fault has a name").1)
            }
        }
    }
}

impl FromStr for Reduction {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let fault = FAULTS.iter().find(|(_, name)| *name == text).map(|&(fault, _)| Self::Fault(fault));
        let after = text.strip_prefix("after=").and_then(|number| number.parse().ok()).map(Self::After);
        fault.or(after).map_or_else(|| text.parse().map(Self::Feature), Ok)
    }
}

/// The reductions to try on a run with these features.
fn candidates(features: impl Iterator<Item = Feature>) -> impl Iterator<Item = Reduction> {
    features.map(Reduction::Feature).chain(FAULTS.iter().map(|&(fault, _)| Reduction::Fault(fault)))
}

/// Extracts the rule from a failure message. The rest of the message varies between runs.
fn rule_of(what: &str) -> &str {
    match what.strip_prefix("violated: ") {
        Some(rest) => rest.split(": ").next().unwrap_or(rest),
        None => what.lines().next().unwrap_or(what),
    }
}

/// Finds the features that a failure does not depend on. `run` runs the seed with the given reductions, and returns the
/// failure message and step count if it fails. `what`, `steps` and `features` describe the original failure.
pub(crate) fn shrink(
    what: &str,
    steps: u64,
    features: impl Iterator<Item = Feature>,
    mut run: impl FnMut(&[Reduction]) -> Option<(String, u64)>,
) -> Vec<Reduction> {
    let mut kept: Vec<Reduction> = Vec::new();
    let mut fewest = steps;
    let mut is_smaller = |reductions: &[Reduction]| {
        let same = run(reductions).filter(|(other, _)| rule_of(other) == rule_of(what));
        let steps = same.map(|(_, steps)| steps).filter(|steps| *steps <= fewest);
        fewest = steps.unwrap_or(fewest);
        steps.is_some()
    };

    for candidate in candidates(features) {
        let with = [&kept[..], &[candidate]].concat();
        if is_smaller(&with) {
            kept = with;
        }
    }

    // Binary search for the earliest time at which fault injection can end.
    let (mut fails_at, mut holds_at) = (16_000, EARLIEST_END);
    while fails_at - holds_at > 100 {
        let middle = (fails_at + holds_at) / 2;
        let with = [&kept[..], &[Reduction::After(middle)]].concat();
        if is_smaller(&with) {
            fails_at = middle;
        } else {
            holds_at = middle;
        }
    }
    if fails_at < 16_000 {
        kept.push(Reduction::After(fails_at));
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_smaller_run_keeps_only_what_the_failure_needs() {
        // The failure requires kills, network faults and three seconds of fault injection. Without kills, the run
        // violates a different rule.
        let kill = Reduction::Fault(Fault::Kill);
        let run = |reductions: &[Reduction]| {
            let is_without = |what| reductions.contains(&what);
            let ends = reductions.iter().find_map(|reduction| match reduction {
                Reduction::After(milliseconds) => Some(*milliseconds),
                _ => None,
            });
            if is_without(Reduction::Feature(Feature::Network)) || ends.is_some_and(|end| end < 3_000) {
                return None;
            }
            let rule = if is_without(kill) { "another" } else { "one leader a term" };
            Some((format!("violated: {rule}: {reductions:?}"), 1))
        };

        let kept = shrink("violated: one leader a term: servers 1 and 2", 1, Feature::ALL.iter().copied(), run);
        assert!(!kept.contains(&kill) && !kept.contains(&Reduction::Feature(Feature::Network)));
        assert!(
            kept.contains(&Reduction::Feature(Feature::Groups)) && kept.contains(&Reduction::Fault(Fault::Partition))
        );
        assert!(matches!(kept.last(), Some(Reduction::After(3_000..=3_100))));
    }

    #[test]
    fn a_run_that_fails_later_is_not_smaller() {
        let run = |reductions: &[Reduction]| Some(("violated: a rule: x".to_owned(), 100 + reductions.len() as u64));
        assert_eq!(shrink("violated: a rule: y", 100, Feature::ALL.iter().copied(), run), []);
    }

    #[test]
    fn every_reduction_can_be_printed_and_parsed() {
        for reduction in candidates(Feature::ALL.iter().copied()).chain([Reduction::After(1_234)]) {
            assert_eq!(reduction.to_string().parse(), Ok(reduction));
        }
        assert!("everything".parse::<Reduction>().is_err());
    }

    #[test]
    fn disabling_every_fault_leaves_none_to_inject() {
        let mut profile = Profile::new(&crate::Options::default(), &mut crate::random::Rng::with_seed(3));
        for reduction in candidates(std::iter::empty()) {
            reduction.apply(&mut profile);
        }
        assert!(crate::faults::schedule::draw(&profile, &mut crate::random::Rng::with_seed(4)).is_none());
    }
}
