//! What to run.

use super::profile::Scale;
use super::shrink::Reduction;

/// What to run, and how much to print.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Options {
    /// Decides everything in the run.
    pub seed: u64,
    /// What kind of cluster it has.
    pub scale: Scale,
    /// What the run leaves out.
    pub reductions: Vec<Reduction>,
    /// Print every step as it happens.
    pub trace: bool,
    /// Clocks differ by more than leases allow. Some seeds must fail then.
    pub clocks_beyond_bound: bool,
    /// Links are so slow that a frame takes longer than an election timeout. Some seeds must fail then.
    pub links_beyond_bound: bool,
    /// Record the calls of the state machines, in a cluster that suits a program's own state machine.
    pub records_calls: bool,
    /// A workload takes part, and the group may lose its quorum.
    pub has_workload: bool,
    /// So many servers, without faults, clients or operators of their own: a person acts ([`crate::InteractiveRun::act`]).
    pub by_hand: Option<usize>,
}
