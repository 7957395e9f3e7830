//! Options for a simulator run.

use super::profile::Scale;
use super::shrink::Reduction;

/// What to run, and how much to print.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Options {
    /// The seed, which determines every random choice in the run.
    pub seed: u64,
    /// The kind of cluster to simulate.
    pub scale: Scale,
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
