//! Makes one server the only member of a group, which continues from that server's log, from its history, or from a
//! backup.
//!
//! If a majority of a group's voters is permanently lost, Raft cannot bring the group back, because it is impossible to
//! know what that majority had committed. However, an operator can decide what to continue from. The *source* provides
//! a log, and the recovery appends an entry in a later term (`plan`). When the server starts, it elects itself and
//! commits its entire log. The hash of the entry becomes the group's new lineage. Because their lineages differ,
//! surviving servers of the old group and servers of the new group reject each other, for this group only.
//!
//! | Source | Keeps | Entry point |
//! |---|---|---|
//! | `from_log` | The log up to its end or its first corrupt entry | [`Recovery::open`] |
//! | `from_history` | The log up to just before a command | [`Recovery::rewind`] |
//! | `from_backup` | A snapshot of each group, in a new directory | [`Restore`] |
//!
//! Architecture invariant: the recovery entry and the new lineage are a single log write, which starts only after all
//! existing data in the directory is durable.

mod from_backup;
mod from_history;
mod from_log;
mod plan;
mod writer;

pub use self::from_backup::{Restore, RestoreRefusal, RestoreRequest, RestoredGroup};
use self::from_history::Rewind;
pub use self::from_history::RewindRequest;
pub use self::from_log::RecoveryRequest;
use self::plan::Plan;
pub use self::plan::Recovered;
use self::writer::{WriteError, Writer};
use super::refusal::RecoveryRefusal;
use crate::types::{BlockingDisk, Format, QuorumRecovery, ReadFiles};

/// A recovery in an existing directory that has been checked, but has not modified the directory yet.
#[derive(Debug)]
pub struct Recovery {
    writer: Writer,
    plan: Plan,
    /// The entries that replace the log first, if the source is the history.
    rewind: Option<Rewind>,
}

impl Recovery {
    /// Checks that the group can continue from its log, and that it matches the request. `seed` must be 32 fresh
    /// random bytes.
    ///
    /// # Errors
    /// Fails if the group cannot be recovered in this directory. The message explains what to do instead.
    pub fn open(files: &mut dyn ReadFiles, request: &RecoveryRequest, seed: [u8; 32]) -> Result<Self, RecoveryRefusal> {
        Self::open_in(files, request, Format::NEWEST, seed)
    }

    /// Like [`Recovery::open`], but behaves like a release that supports formats up to `newest`.
    #[doc(hidden)]
    pub fn open_in(
        files: &mut dyn ReadFiles,
        request: &RecoveryRequest,
        newest: Format,
        seed: [u8; 32],
    ) -> Result<Self, RecoveryRefusal> {
        let (storage, plan) = from_log::plan(files, request, newest, seed)?;
        Ok(Self { writer: Writer::new(storage), plan, rewind: None })
    }

    /// Checks that the group can be rewound, which includes verifying everything that it keeps. `seed` must be 32 fresh
    /// random bytes.
    ///
    /// # Errors
    /// Fails if the history does not reach the revision, or the group cannot be recovered in this directory.
    pub fn rewind(files: &mut dyn ReadFiles, request: &RewindRequest, seed: [u8; 32]) -> Result<Self, RecoveryRefusal> {
        let (storage, plan, rewind) = from_history::plan(files, request, seed)?;
        Ok(Self { writer: Writer::new(storage), plan, rewind: Some(rewind) })
    }

    /// Describes what the recovery keeps and discards.
    pub fn plan(&self) -> &QuorumRecovery {
        &self.plan.result.recovery
    }

    /// Whether both recoveries cut the same log at the same entry.
    pub fn discards_same_entries_as(&self, other: &Self) -> bool {
        let extent = |recovery: &Self| {
            (recovery.plan().former_lineage, recovery.plan().kept, recovery.rewind.as_ref().map(Rewind::last))
        };
        extent(self) == extent(other)
    }

    /// Recovers the group. On success, everything is durable.
    ///
    /// # Errors
    /// Fails if the disk does. After a rewind has failed, the server may be unable to start until it is repeated.
    /// Otherwise, the group is either unchanged or fully recovered.
    pub fn run(self, disk: &mut dyn BlockingDisk) -> Result<Recovered, RecoveryRefusal> {
        let Self { mut writer, plan, rewind } = self;
        let is_rewind = rewind.is_some();
        let explain = |error| match error {
            _ if is_rewind => from_history::interrupted(error),
            WriteError::Failed(error) => RecoveryRefusal::Log(error),
            WriteError::Lacking(what, error) => RecoveryRefusal::Lacking { what, error },
        };

        writer.begin(disk).map_err(explain)?;
        if let Some(rewind) = rewind {
            rewind.replace_log(&mut writer, disk, &plan.result.recovery)?;
        }
        if plan.result.recovery.options.pauses_timers {
            writer.pause_timers(disk, plan.result.recovery.group).map_err(explain)?;
        }
        let last = plan.append(&mut writer.storage);
        writer.write(disk, last).map_err(explain)?;
        writer.close(disk).map_err(explain)?;
        Ok(plan.result)
    }
}
