//! The state machine trait that applications implement, and the argument and return types of its methods.

pub(crate) mod backup_source;
pub(crate) mod evaluate;
pub(crate) mod snapshot_files;
pub(crate) mod state_machine;
pub(crate) mod task;
pub(crate) mod validate;
