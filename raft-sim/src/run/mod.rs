//! Running a single seed: its options, profile, trace and report, and the shrinking of failed runs.

pub(crate) mod coverage;
pub(crate) mod features;
pub(crate) mod options;
pub(crate) mod panics;
pub(crate) mod profile;
pub(crate) mod report;
pub(crate) mod script;
pub(crate) mod shrink;
pub(crate) mod trace;
