//! Embedded coordination: leader election, liveness tracking, and a small, consistent store for configuration.
//!
//! This crate is for applications that replicate their own data or are stateless. It provides a ready-made state
//! machine for [`raft_engine`] that replaces a separate coordination service:
//!
//! - **Keys** with revisions, conditions and transactions ([`Kv::txn`]).
//! - **Watches** that deliver every change exactly once ([`Kv::watch`]).
//! - **Leases**, whose keys are deleted when the client stops renewing them ([`Kv::grant`]).
//! - **Locks** that are exclusive, fair and fenced by a token, and that also serve as elections ([`Kv::acquire`]).
//! - **Member liveness** ([`Kv::members`]).
//!
//! An application either runs a member of the group ([`Kv::start`]) or connects to the members as a remote client
//! ([`Kv::connect`]). Both use the same [`Kv`] API.
//!
//! ```
//! use std::time::Duration;
//!
//! use raft_coordination::{Kv, Settings, LeaseOptions};
//! use raft_engine::{Config, GroupId, GroupSettings, MemberSpec, Server, ServerId, StartMode};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let directory = tempfile::tempdir()?;
//! let server = Server::open(Config::new("example", 1, directory.path(), "127.0.0.1:0"))?;
//! let members = vec![MemberSpec::new(ServerId(1), server.status().listen.to_string())];
//! let mode = StartMode::Bootstrap { members, settings: GroupSettings::default() };
//! let client = Kv::start(&server, GroupId(1), mode, &Settings::default())?;
//!
//! let timeout = Duration::from_secs(30);
//! let token = client.acquire("primary", b"10.0.0.1:5432", LeaseOptions::new(Duration::from_secs(30)), timeout)?;
//! if !client.remaining(token).is_zero() {
//!     // Act as the primary, and send the token with everything that you do.
//! }
//! assert_eq!(client.get("primary", timeout)?.unwrap().lease, token);
//! client.release(token, timeout)?;
//! # server.close()?;
//! # Ok(())
//! # }
//! ```
//!
//! See `docs/developing/coordination.md` in the repository for the timing rules, limits and formats.

#![forbid(unsafe_code)]

// Core logic. These modules use no sockets, threads or clocks, so the simulation can run them unchanged.
mod command;
mod error;
mod holder;
mod keys;
mod lease_options;
mod replica;
mod request;
mod settings;
mod state;

// The runtime layer, which uses threads and the clock.
mod client;
mod clock;
mod holding;
mod lease_expirer;
mod machine;
mod member;
mod metrics;
mod route;
mod waiter;
mod watch;

#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;

pub use client::Kv;
pub use command::describe_command;
pub use error::Error;
#[doc(hidden)]
pub use holding::Holding;
pub use keys::{Item, KvResponse, Op};
pub use lease_options::LeaseOptions;
pub use request::{LeaseState, LockState, MemberState};
pub use settings::Settings;
pub use watch::Watch;
