//! One run of a seed: what it is to do, its trace and its report, and a smaller run that fails in the same way.

pub(crate) mod coverage;
pub(crate) mod options;
pub(crate) mod panics;
pub(crate) mod profile;
pub(crate) mod report;
pub(crate) mod shrink;
pub(crate) mod trace;
