//! An embeddable Raft consensus engine.
//!
//! You implement a [`StateMachine`], and the engine replicates it across a group of servers. The engine elects a
//! leader, stores the log on disk, replicates it to the other servers, and applies the same commands in the same order
//! to every copy of the state machine. The group remains available as long as a majority of its voters are.
//!
//! Storage and networking are built in, so there is no log store or transport to implement. The bindings for C, C++,
//! Python, Go, Java and JavaScript use the same engine, and servers written in different languages can be members of
//! the same group.
//!
//! # Guarantees
//!
//! - **Durability.** A proposal is reported as applied only after a majority of the voters have stored it on disk.
//! - **Linearizability.** A [linearizable read](Consistency::Linearizable) on any server observes every write that
//!   completed before the read began.
//! - **Exactly one outcome per request.** The outcome is *applied*, *not applied* (and therefore safe to retry), or
//!   *unknown*. Within a [`Session`], the library also retries after an unknown outcome, and the command is applied
//!   only once.
//! - **Fault isolation.** A panic in your state machine stops only its group on that server. The process and the other
//!   groups keep running.
//!
//! The engine tolerates crashes, power failures, lost and reordered messages, network partitions and full disks. It
//! does not tolerate Byzantine (malicious) members. With a shared secret or certificates, all traffic between servers
//! is encrypted and mutually authenticated; see [`Config::set`] and [`generate_secret`].
//!
//! # Example: a replicated counter
//!
//! This example runs a group with a single member. A three-server group differs only in its member list;
//! `examples/counter.rs` supports both.
//!
//! ```
//! use std::io::{Cursor, Read};
//! use std::time::Duration;
//!
//! use raft_engine::{
//!     ApplyBatch, ApplyFailure, Config, Consistency, GroupId, GroupSettings, MemberSpec, Query, Server, ServerId,
//!     SnapshotReader, SnapshotSource, StartMode, StateMachine,
//! };
//!
//! /// Counts the bytes that are proposed.
//! struct Counter(u64);
//!
//! impl StateMachine for Counter {
//!     // Every server calls this with the same commands in the same order.
//!     fn apply(&mut self, batch: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
//!         for (position, command) in batch.commands().enumerate() {
//!             self.0 += command.data.len() as u64;
//!             batch.set_result(position, &self.0.to_le_bytes()).expect("the position is valid");
//!         }
//!         Ok(())
//!     }
//!
//!     fn query(&mut self, _query: Query<'_>, reply: &mut Vec<u8>) -> Result<(), String> {
//!         reply.extend_from_slice(&self.0.to_le_bytes());
//!         Ok(())
//!     }
//!
//!     // A snapshot replaces the log entries that it covers.
//!     fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
//!         Ok(Box::new(Cursor::new(self.0.to_le_bytes())))
//!     }
//!
//!     fn restore(&mut self, snapshot: &mut SnapshotReader) -> Result<(), String> {
//!         let mut bytes = [0; 8];
//!         snapshot.read_exact(&mut bytes).map_err(|error| error.to_string())?;
//!         self.0 = u64::from_le_bytes(bytes);
//!         Ok(())
//!     }
//! }
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let directory = tempfile::tempdir()?;
//! let server = Server::open(Config::new("example", 1, directory.path(), "127.0.0.1:0"))?;
//! let members = vec![MemberSpec::new(ServerId(1), server.status().listen.to_string())];
//! let mode = StartMode::Bootstrap { members, settings: GroupSettings::default() };
//! let group = server.start_group(GroupId(1), Box::new(Counter(0)), mode)?;
//!
//! // A new group is briefly without a leader, so this call waits for the election.
//! let timeout = Duration::from_secs(10);
//! let applied = group.propose("hello", timeout)?;
//! assert_eq!(applied.result[..], 5_u64.to_le_bytes());
//!
//! let response = group.query("count".into(), Consistency::Linearizable, timeout)?;
//! assert_eq!(response.result[..], 5_u64.to_le_bytes());
//! # server.close()?;
//! # Ok(())
//! # }
//! ```
//!
//! # Blocking, submitted and async requests
//!
//! Requests to a group come in three forms, which follow the same naming pattern:
//!
//! - [`Group::propose`] blocks until the request completes and returns its result.
//! - [`Group::propose_submit`] returns immediately. The result is delivered to [`StateMachine::completed`] as a
//!   [`Completion`] that carries your tag.
//! - [`Group::propose_async`] returns a [`Pending`] future that works on any async runtime.
//!
//! A callback may submit requests, but must not make blocking calls.
//!
//! The engine combines queued proposals into a single log entry. This amortizes system calls, locking and disk writes
//! over many proposals, whether they were submitted in one call or in many.
//!
//! # Where to go next
//!
//! | Task | See |
//! |---|---|
//! | Open and tune a server | [`Config`], [`Settings`], [`Server`] |
//! | Write a state machine | [`StateMachine`], [`ApplyBatch`] |
//! | Write and restore snapshots | [`SnapshotSource`], [`SnapshotFile`], [`SnapshotReader`] |
//! | Encrypt peer connections | [`Config::set`], [`generate_secret`], [`Server::reload_credentials`] |
//! | Start or join a group | [`Server::start_group`], [`StartMode`], [`GroupSettings`] |
//! | Start a group from existing data | [`StartMode::Adopt`], [`EXISTING_DATA`], [`StartMode::Restore`] |
//! | Propose, read or take a snapshot | [`Group`], [`Proposal`], [`Consistency`] |
//! | Handle errors | [`CallError`], [`NotApplied`], [`Unknown`] |
//! | Retry safely | [`Group::session`], [`Session`] |
//! | Use a group without being a member | [`Client`], [`ClientConfig`], [`StateMachine::validate`] |
//! | Wait for a state change | [`Group::wait`], [`Query::wait`], [`ApplyBatch::wake`] |
//! | Change the members or the leader | [`Group::change_members`], [`Group::transfer_leadership`] |
//! | Detect diverged replicas | [`Group::check_consistency`], [`StateMachine::digest`] |
//! | Run callbacks in your own event loop | [`Dispatch::Host`], [`Server::dispatch`], [`Server::descriptor`] |
//! | Monitor a server | [`Config::log`], [`Group::events`], [`Server::metrics`] |
//! | Test a state machine in simulated clusters | [`simulate()`] |
//! | Administer a server from another process | [`operator`] |
//! | Back up and restore groups | [`backup`] |
//! | Recover from quorum loss | [`offline`] |
//!
//! In the repository, `docs/operating/` contains guides for operators, and `docs/internals/architecture.md` is an
//! introduction to the source code.
//!
//! The crate runs on Linux, on x86-64 and aarch64. It does not require an async runtime, because each server runs a few
//! background threads. This crate performs the I/O, while all protocol logic lives in `libraft-proto`.

#![deny(unsafe_code)]

// Modules may import only from modules further down this list (docs/internals/architecture.md).
mod check;
mod client;
#[cfg(feature = "fuzz")]
pub mod fuzz;

mod api;

mod runtime;

mod machine;

mod disk;
mod requests;

mod error;

mod config;

mod monitoring;
mod net;

mod callback;
mod os;

/// The byte buffer used for proposals, queries and results. It is cheap to clone, and can be created from a `Vec<u8>`,
/// a `String` or a literal with `into()`.
#[doc(no_inline)]
pub use bytes::Bytes;

// Servers.
pub use api::server::Server;
pub use config::{Config, ConfigError, Dispatch};
pub use error::{CloseError, DispatchError, OpenError, ReloadError, SetError};
pub use monitoring::peers::PeerStatus;
pub use monitoring::status::ServerStatus;
pub use net::plaintext::Plaintext;
pub use net::tls::generate_secret;
#[doc(inline)]
pub use raft_proto::endpoint::{InitialMember, ServerStatus as EngineStatus, Settings};
pub use runtime::work::ApplyBudget;

// Groups and state machines.
pub use api::group::Group;
pub use error::StartError;
pub use machine::snapshot_files::SnapshotFile;
pub use machine::state_machine::{
    ApplyBatch, ApplyFailure, Query, SnapshotReader, SnapshotSource, SnapshotStep, StateMachine,
};
#[doc(inline)]
pub use raft_proto::{
    apply::Command,
    endpoint::{BackupSource, HostEvent as Event, MemberSpec, StartMode},
    types::{
        Deadline, EXISTING_DATA, ElectionReason, GroupSettings, GroupStatus, GroupTime, MemberHealth, Placement, Role,
    },
};

// Poll mode, in which the application fetches its state machine's tasks.
pub use machine::task::{InitialState, Task, TaskResult};
pub use runtime::poll::{PendingTask, Polled};

// Requests and their outcomes.
pub use api::group::{Applied, QueryRequest, QueryResponse, ReadRequest};
pub use api::sessions::Session;
pub use error::{CallError, Refused};
#[doc(inline)]
pub use raft_proto::{
    apply::{Completion, Outcome, Unknown},
    endpoint::{Consistency, NotApplied},
};
pub use requests::pending::Pending;
pub use requests::proposal::{AsProposal, Proposal};

// Clients.
pub use client::config::ClientConfig;
pub use client::handle::Client;
pub use machine::evaluate::EvaluateBatch;
pub use machine::validate::ValidateBatch;
pub use net::tls::{Permissions, issue_credentials};
#[doc(inline)]
pub use raft_proto::types::{Certificates, ClientCounts};

// Members.
#[doc(inline)]
pub use raft_proto::types::{Change, Configuration, Member, MemberChange, MemberRole, Priority, Vacancy};

// Upgrades.
#[doc(inline)]
pub use raft_proto::types::{Format, SupportedVersions, Version, VersionRange, Versions};

// Monitoring.
pub use monitoring::history::{Log, LogRecord, PastEvent};
pub use monitoring::metrics::{GroupMetrics, Lag, Latencies, Metrics};
#[doc(inline)]
pub use raft_proto::types::LogLevel;

// Consistency checks.
#[doc(inline)]
pub use raft_proto::types::{
    AutomaticChecks, CheckResult, ConsistencyCheck, DigestAnswer, Divergence, HostDigest, OnDivergence, StateDigest,
};

// Simulation testing of state machines.
pub use check::{
    Difference, DifferenceKind, Factory, SimulationError, SimulationOptions, SimulationReport, simulate, simulate_with,
};

// Identifiers, log positions and timestamps.
#[doc(inline)]
pub use raft_proto::types::{
    ClientName, ClusterId, GroupId, Identity, Incarnation, Index, Lineage, LogTime, Position, Revision, ServerId,
    ServerName, Term, WallTime,
};

/// Remote administration of running servers: status, events, metrics, settings, membership changes, leadership
/// transfers and snapshots.
///
/// This module is for tools, monitoring and scripts. An application that embeds a server uses [`Group`] instead.
pub mod operator {
    #[doc(hidden)]
    pub use crate::client::operator::Holdings;
    #[doc(inline)]
    pub use crate::client::operator::{
        ConnectFailure, Credentials, InactiveGroups, Operator, OperatorError, ServerReport,
    };
    #[doc(hidden)]
    pub use raft_proto::endpoint::Abandonment;
    #[doc(inline)]
    pub use raft_proto::types::{Election, EventKind, EventReport, GroupSummary, PeerLink, ServerHealth};
}

/// Taking, verifying and restoring backups.
///
/// [`Group::backup`] and [`Operator::backup`](operator::Operator::backup) also take backups. See
/// `docs/operating/backups.md` in the repository for a guide.
pub mod backup {
    #[doc(inline)]
    pub use raft_proto::client::backup::IncompleteBackup;
    #[doc(inline)]
    pub use raft_proto::endpoint::{BackupGroup, BackupReport, InvalidBackup};
    #[doc(inline)]
    pub use raft_proto::offline::{RestoreRefusal, RestoredGroup};

    #[doc(inline)]
    pub use crate::api::backup::{BackupError, NewFile, Progress, verify, write};
    #[doc(hidden)]
    pub use crate::api::restore::restore_if;
    #[doc(inline)]
    pub use crate::api::restore::{RestoreOptions, Restored, restore};
    #[doc(inline)]
    pub use crate::client::operator::backup::{BackupOptions, take};
}

/// Helpers for libraries, such as `libraft-coordination`, that build on this crate and give the application the same
/// guarantees.
#[doc(hidden)]
pub mod service {
    #[doc(inline)]
    pub use crate::api::conversion::ORIGINAL_NAME as UNCONVERTED_DATA_NAME;
    #[doc(inline)]
    pub use crate::api::history::data_before_recovery_name;
    #[doc(inline)]
    pub use crate::api::offline::original_data_name;
    #[doc(inline)]
    pub use crate::callback::is_in_callback;
    #[doc(inline)]
    pub use crate::disk::OS_ERROR_MARKER;
    #[doc(inline)]
    pub use crate::os::sys::{boot_time, spawn, wrap_threads};
    #[doc(inline)]
    pub use raft_proto::codec::{CodecError, decode_own as decode, encode, encode_into};
    pub use raft_proto::types::{Address, truncated};
}

/// Inspecting a data directory, reading its log, and recovering a group from quorum loss or to an earlier point.
///
/// Before a recovery, read [`RECOVERY_WARNING`](offline::RECOVERY_WARNING) and `docs/operating/disaster-recovery.md` in
/// the repository.
pub mod offline {
    #[doc(inline)]
    pub use crate::api::conversion::convert;
    #[doc(inline)]
    pub use crate::api::history::{History, read_history, recover_before, verify_history};
    #[doc(inline)]
    pub use crate::api::offline::{OfflineError, RECOVERY_WARNING, inspect, recover_quorum};
    #[doc(inline)]
    pub use raft_proto::offline::{
        DirectoryReport, GroupReport, HistoryRecord, HistoryRecordKind, Recovered, RecoveryRefusal,
    };
    #[doc(inline)]
    pub use raft_proto::stored::Standing;
    #[doc(inline)]
    pub use raft_proto::types::CommandOutcome;
    #[doc(inline)]
    pub use raft_proto::types::{QuorumRecovery, RecoveryOptions, ResourceShortage};
}
