//! Real servers in this process, and their clients.

#![allow(clippy::disallowed_methods, reason = "real servers live in real time")]

mod channel;
mod cluster;
mod lineages;
mod members;
