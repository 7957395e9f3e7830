//! Servers in processes of their own, which are killed, paused, cut off and attacked. The tests run one after the other.

#![allow(clippy::disallowed_methods, reason = "real processes live in real time")]

mod budgets;
mod clients;
mod cuts;
mod descriptors;
mod hostile;
mod kills;
mod locks;
mod members;
mod operators;
mod syscalls;
