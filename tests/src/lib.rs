//! Parts for tests with real server processes, in several languages.
//!
//! They share no code with the programs under test, so that a mistake there is not repeated here. This crate has its
//! own client, its own records of what clients saw and checks of these records, and its own reader for traces of system
//! calls.

#![allow(clippy::disallowed_types, clippy::disallowed_methods, reason = "tests of real processes live in real time")]

pub mod cluster;
pub mod durability;
pub mod history;
pub mod links;
pub mod process;
pub mod resp;
pub mod trace;
pub mod workload;
