//! Stories that random faults seldom tell, and what operators do: a lost quorum, lost volumes, a server that lags, mistakes.
//!
//! The simulated operator has no power that `raftctl` lacks.

mod administration;
pub(crate) mod digests;
mod exhaustion;
pub(crate) mod laggard;
pub(crate) mod limits;
pub(crate) mod lineages;
mod mistakes;
mod misuse;
mod operators;
pub(crate) mod quiescence;
mod quorum;
pub(crate) mod remedies;
pub(crate) mod slow_links;
pub(crate) mod upgrades;
pub(crate) mod volumes;
