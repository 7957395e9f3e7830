//! Tests `raftctl` against real servers.
//!
//! `broken` reproduces the problems listed in docs/operating/troubleshooting.md, checks the reported cause, applies the
//! remedy, and verifies that the cluster becomes healthy again. `disks` does the same for stalled disks. `backups`,
//! `keys`, `named`, `witness` and `view` cover backups, coordination, named servers, witnesses and the web server.
//! `addresses` covers wrong or additional addresses and credentials, `bootstraps` and `upgrades` cover stuck bootstraps
//! and downgrades, `history` covers reading the log and point-in-time recovery, and `commands` covers everything else.
//! `conversion` covers the data of 1.0.0-rc.1, and `init` the creation of a cluster. `advice` runs the commands that an
//! output recommends, `groups` covers servers with several groups, and `directories` covers corrupt directories.

#![allow(clippy::disallowed_methods, reason = "these servers do not run in the simulator")]

mod addresses;
mod advice;
mod backups;
mod bootstraps;
mod broken;
mod cluster;
mod commands;
#[path = "../../../raft-engine/src/net/tls/tests/company.rs"]
mod company;
mod conversion;
mod directories;
mod disasters;
mod faults;
mod groups;
mod history;
mod init;
mod keys;
mod named;
mod upgrades;
mod view;
mod witness;
