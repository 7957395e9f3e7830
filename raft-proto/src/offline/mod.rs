//! Operations on a data directory that is not open in any server: inspecting it, reading its log, and recovering or
//! restoring groups.

mod directory;
mod log;
mod recovery;
mod refusal;
mod report;

pub use self::directory::{admit_group, check_directory, manifest_of_copy};
pub use self::log::{HistoryRecord, HistoryRecordKind, LogReader, verify_history};
pub use self::recovery::{
    Recovered, Recovery, RecoveryRequest, Restore, RestoreRefusal, RestoreRequest, RestoredGroup, RewindRequest,
};
pub use self::refusal::RecoveryRefusal;
pub use self::report::{DirectoryReport, GroupReport, inspect, inspect_in};
pub use crate::storage::is_retired_snapshot;
