//! Log contents and log positions.

pub(super) mod beginning;
pub(super) mod commands;
pub(super) mod deadline;
pub(super) mod effects;
pub(super) mod entry;
pub(super) mod group_clock;
pub(super) mod origin;
pub(super) mod position;
pub(super) mod reached;
pub(super) mod recovery;
pub(super) mod snapshot;
