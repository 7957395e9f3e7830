//! Types shared by all layers: identifiers, time, entries, configurations, messages, statuses and disk operations.
//!
//! These types operate only on their own fields and do not depend on any other layer.

mod address;
mod admission;
mod configuration;
mod configuration_checks;
mod consistency;
mod digest;
mod disk;
mod group_map;
mod health;
mod id;
mod log;
mod mark;
mod message;
mod name;
mod observed;
mod outcome;
pub mod phrases;
mod placement;
mod priority;
mod restrictions;
mod revocation;
mod session;
mod status;
mod text;
mod time;
mod trim;
mod vacancy;
mod version;

pub use address::Address;
pub(crate) use admission::Admission;
pub(crate) use configuration::nanoseconds;
pub use configuration::{Change, Configuration, GroupSettings, Member, MemberChange, MemberRole};
pub(crate) use configuration_checks::{check_configuration, check_received_configuration};
pub use consistency::Consistency;
pub use digest::{
    AutomaticChecks, CheckResult, ConsistencyCheck, DigestAnswer, Divergence, HostDigest, OnDivergence, StateDigest,
};
pub use disk::{
    BLANK, BlockingDisk, DiskDone, DiskError, DiskStep, DiskWork, DiskWorkId, FileName, Lacking, LogContent, LogData,
    ReadFiles, ResourceShortage,
};
pub use group_map::GroupMap;
pub use health::{Fitness, HealthReport, MemberHealth};
pub use id::{ClusterId, ConnectionId, GroupId, Identity, Incarnation, Lineage, ServerId};
pub(crate) use log::beginning::Skip;
pub use log::beginning::{MAX_REVISION_FLOOR, first_revision};
pub use log::commands::{Commands, CommandsBuilder, PackedCommand};
pub use log::deadline::{AppliedTime, Deadline, GroupTime};
pub use log::effects::{CommandOutcome, Evaluated, Parts, Verdict};
pub use log::entry::{Entry, EntryKind, NewEntry, Reading};
pub use log::group_clock::GroupClock;
pub(crate) use log::origin::Origin;
pub use log::origin::{EXISTING_DATA, FIRST_SNAPSHOT, FirstState};
pub use log::position::{FIRST_INDEX, HardState, Index, MAX_INDEX, MAX_STEP, MAX_TERM, Position, Revision, Term};
pub use log::reached::{Reached, ReadPoint};
pub use log::recovery::{QuorumRecovery, RecoveryOptions, TERMS_PER_AGE};
pub use log::snapshot::{SnapshotMeta, SnapshotSection};
pub(crate) use mark::Mark;
pub use message::{AppendOutcome, Message};
pub use name::{Ballot, ClientName, ServerName, Subject};
pub use observed::{Certificates, Election, ElectionReason, EventKind, EventReport, LogLevel, PeerLink, ServerHealth};
pub use outcome::{NotApplied, Outcome, RequestId, Unknown};
pub use placement::{Floor, Placement};
pub use priority::Priority;
pub use restrictions::Restrictions;
pub use revocation::{Readmission, Revocation};
pub use session::{PortableSession, SessionId, SessionKey, SessionKeyError};
pub use status::{ClientCounts, GroupStatus, GroupSummary, LogProgress, Role, ServerStatus};
pub(crate) use text::{cut, received, to_plain};
pub use text::{is_plain, to_log_lines, truncated};
pub use time::{LeaderContact, LogClock, LogTime, Time, WallTime};
pub use trim::Trim;
pub use vacancy::Vacancy;
pub use version::{Format, RELEASE, SupportedVersions, Version, VersionRange, Versions};
