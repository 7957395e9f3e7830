//! Poll mode: the host takes the work of its state machines.

pub(crate) mod piece;
pub(crate) mod pipe;
pub mod work;
pub mod work_types;
