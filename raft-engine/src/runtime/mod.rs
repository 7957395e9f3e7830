//! A server's threads and the queues between them.
//!
//! Application threads submit requests to a bounded queue. Each iteration of the event loop collects those requests
//! along with socket and disk events, passes them to the endpoint, and executes the resulting effects. The dispatcher
//! calls the state machines and delivers completions, on either application threads or an engine thread. In poll mode,
//! the application fetches the tasks instead.
//!
//! This module moves data but makes no protocol decisions. It must not depend on the meaning of terms, votes or
//! quorums.

mod admin;
mod applied;
pub(crate) mod cell;
pub(crate) mod dispatch;
pub(crate) mod event_loop;
pub(crate) mod host;
pub(crate) mod input;
mod linger;
#[cfg(test)]
mod loom_tests;
pub(crate) mod machine;
mod overlap;
pub(crate) mod ownership;
pub(crate) mod placements;
pub(crate) mod poll;
pub(crate) mod pool;
pub(crate) mod shared;
pub(crate) mod signal;
pub(crate) mod snapshot_threads;
pub(crate) mod snapshots;
pub(crate) mod submission;
pub(crate) mod threads;
pub(crate) mod work;
pub(crate) mod work_queue;

// The queues import their locks from here, so that `loom_tests` can substitute its own.
use crate::os::sync;
