//! Options for a simulator run.

use super::features::Feature;
use super::shrink::Reduction;

/// What to run, and how much to print.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Options {
    /// The seed, which determines every random choice in the run.
    pub seed: u64,
    /// The features to enable, in addition to those that the seed picks.
    pub forced: Vec<Feature>,
    /// The features to disable.
    pub reductions: Vec<Reduction>,
    /// Print every step as it happens.
    pub trace: bool,
    /// Let clock rates differ by more than leases tolerate. Some seeds are expected to fail.
    pub clocks_beyond_bound: bool,
    /// Make links so slow that a frame takes longer than an election timeout. Some seeds are expected to fail.
    pub links_beyond_bound: bool,
    /// Record state machine calls, using a cluster suitable for testing an application's state machine.
    pub records_calls: bool,
    /// The run includes a workload, and the group may lose its quorum.
    pub has_workload: bool,
}

impl Options {
    /// Checks that a run can include all forced features.
    ///
    /// # Errors
    ///
    /// Fails if two of them conflict.
    pub fn check(&self) -> Result<(), String> {
        for (at, one) in self.forced.iter().enumerate() {
            if let Some(other) = self.forced[at..].iter().find(|other| one.conflicts_with(**other)) {
                return Err(format!("{one} and {other} cannot be combined in one run; force only one of them"));
            }
        }
        Ok(())
    }
}
