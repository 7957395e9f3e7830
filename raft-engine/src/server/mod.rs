//! The real server: sockets, disk, clock and threads around the [`crate::driver`].
//!
//! The code here moves bytes and decides nothing. Host threads put requests into a bounded queue. A turn of the loop
//! takes them together with what arrived from sockets and disk, gives all of it to the driver, and carries out the
//! effects. The dispatch calls the state machines, on threads of the host or on one of the engine, and passes on the
//! completions.
//!
//! This folder may touch files, sockets, threads and clocks. It reaches core, storage and transport only through what
//! the driver exports. It must never know what a term, a vote or a quorum is for.

mod budget;
mod callback;
mod cell;
mod clock;
mod config;
mod disk;
mod dispatch;
mod error;
mod event_loop;
mod forks;
mod group;
mod history;
mod input;
mod line;
mod listed;
mod lock;
mod machine;
mod metrics;
#[cfg(test)]
mod model;
mod offline;
mod opening;
pub mod operator;
mod ownership;
mod peers;
mod proposal;
mod questions;
mod requests;
mod resolve;
mod responder;
#[expect(clippy::module_inception, reason = "the folder and its main handle have one name: server")]
mod server;
pub mod service;
mod sessions;
mod set_aside;
mod shared;
mod signal;
mod snapshot_files;
mod snapshots;
mod sockets;
mod state_machine;
mod status;
mod submission;
mod sync;
mod sys;
mod tls;
mod waiting;
mod work;
mod work_item;
mod work_queue;

pub(crate) use callback::call;
pub use config::{Config, ConfigError, Dispatch, Plaintext};
pub use error::{CallError, CloseError, DispatchError, OpenError, Refused, ReloadError, StartError};
pub use group::{Answered, Applied, Group, QueryRequest, ReadRequest};
pub use history::{Log, LogRecord, PastEvent};
pub use metrics::{GroupMetrics, Lag, Latencies, Metrics};
pub use offline::{OfflineError, RECOVERY_RISK, inspect, recover_quorum};
pub use peers::PeerStatus;
pub use proposal::Proposal;
pub(crate) use proposal::Responders;
pub use server::Server;
pub use sessions::Session;
pub use signal::WorkSignal;
pub(crate) use snapshot_files::Packing;
pub use snapshot_files::SnapshotFile;
pub use state_machine::{ApplyBatch, ApplyFailure, Query, SnapshotReader, SnapshotSource, SnapshotStep, StateMachine};
pub use status::ServerStatus;
pub use tls::{fuzz, generate_secret};
pub use work::Share;
pub use work_item::{WorkHandler, WorkItem};

pub use crate::apply::{Command, Completion, Outcome, Unknown};
pub use crate::driver::ServerStatus as EngineStatus;
pub use crate::driver::{
    Consistency, DirectoryReport, Founder, GroupReport, GroupStatus, MemberArgument, NotApplied, Notice, Recovered,
    RecoveryRefusal, Role, Settings, StartHow,
};
pub use crate::types::{Change, Configuration, GroupSettings, LogLevel, Member, MemberChange, MemberRole};
pub use crate::types::{DigestAnswer, DigestCheck, DigestVerdict, Divergence, HostDigest, StateDigest};
pub use crate::types::{PortableSession, SessionId, SessionKey, SessionKeyError};
