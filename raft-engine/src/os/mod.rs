//! What the engine needs of the operating system, besides files and sockets: the clock, locks, signal masks, and care for forks.
//!
//! All `unsafe` of this crate is here.

pub(crate) mod clock;
pub(crate) mod forks;
pub(crate) mod sync;
pub(crate) mod sys;
