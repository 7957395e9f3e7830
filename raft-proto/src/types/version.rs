//! The two numbers that an upgrade raises for a group: the library's *format* and the application's *version*
//! (docs/operating/upgrades.md).

use super::phrases::GROUP_NEEDS;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::LogTime;

/// The release of this library.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// A generation of the disk and wire encodings. Each format extends the previous ones, and every kind of frame, entry
/// and file declares the format that introduced it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Format(pub u16);

impl Format {
    /// The first stable format, which every release since 1.0.0-rc.2 supports. Data in format 1 is read as this format.
    pub const FIRST: Self = Self(2);

    /// Adds the Revocations frame, the no-op that skips revisions, evaluation, and leaving and rejoining a group.
    pub const THIRD: Self = Self(3);

    /// The newest format that this release supports.
    pub const NEWEST: Self = Self::THIRD;

    /// A stand-in for the next release's format, which lets tests rehearse an upgrade. It adds one frame kind, one
    /// field in no-ops, and one field in snapshots. A server supports it only if a test enables it.
    #[doc(hidden)]
    pub const TRIAL: Self = Self(Self::NEWEST.0 + 1);

    /// In a format field, the bit that marks a group or a state machine as evaluating. To an older release, that is a
    /// format which it does not support.
    const EVALUATES: u16 = 1 << 15;

    /// Encodes this format together with the evaluation flag.
    pub(crate) fn with_flag(self, evaluates: bool) -> u16 {
        if evaluates { self.0 | Self::EVALUATES } else { self.0 }
    }

    /// The reverse of [`Format::with_flag`].
    pub(crate) fn and_flag(field: u16) -> (Self, bool) {
        (Self(field & !Self::EVALUATES), field & Self::EVALUATES != 0)
    }

    /// Returns the first release that supports this format. Only meaningful for formats that this release supports.
    pub fn first_release(self) -> &'static str {
        match self {
            Self::FIRST => "1.0.0-rc.2",
            Self::THIRD => "1.0.0-rc.3",
            _ => "the trial build",
        }
    }
}

impl Default for Format {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A generation of a state machine, covering its commands, their semantics, and its snapshots. An application that does
/// not specify a version has version 0.
pub type Version = u32;

/// The highest version that a state machine may have. A group passes through every version on its way to a higher one,
/// with one log entry each, so a date used as a version would take millions of entries.
const MAX_VERSION: Version = 10_000;

/// A group's format and version. They never decrease, and an increase takes effect when it is committed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(into = "StoredVersions", from = "StoredVersions")]
#[non_exhaustive]
pub struct Versions {
    /// The library's format.
    pub format: Format,
    /// The application's version.
    pub host: Version,
    /// The log time since which all members have supported a newer format, or `None` if they do not.
    pub ready_since: Option<LogTime>,
    /// Whether the leader evaluates the group's commands. Once set, it stays set.
    pub evaluates: bool,
}

type StoredVersions = (u16, Version, Option<LogTime>);

impl From<Versions> for StoredVersions {
    fn from(Versions { format, host, ready_since, evaluates }: Versions) -> Self {
        (format.with_flag(evaluates), host, ready_since)
    }
}

impl From<StoredVersions> for Versions {
    fn from((field, host, ready_since): StoredVersions) -> Self {
        let (format, evaluates) = Format::and_flag(field);
        Self { format, host, ready_since, evaluates }
    }
}

/// The range of group versions that a state machine supports.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct VersionRange {
    /// The oldest version whose commands and snapshots the state machine can still apply and restore.
    pub oldest: Version,
    /// The state machine's own version.
    pub newest: Version,
}

impl VersionRange {
    /// Checks the versions that a state machine declares.
    pub(crate) fn check(self) -> Result<(), String> {
        let Self { oldest, newest } = self;
        if newest > MAX_VERSION {
            return Err(format!(
                "the state machine's version is {newest}, but the maximum is {MAX_VERSION}, because a group upgrades \
                 through every number in between: count versions as 1, 2, 3 instead of using a date or release number"
            ));
        }
        if oldest > newest {
            return Err(format!(
                "the state machine's oldest version, {oldest}, is higher than its current version, {newest}"
            ));
        }
        Ok(())
    }
}

/// The formats and versions that a server supports for one group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(into = "SentVersions", from = "SentVersions")]
#[non_exhaustive]
pub struct SupportedVersions {
    /// The newest format that the server's library supports.
    pub format: Format,
    /// The versions that the server's state machine supports, or `None` for a witness, which supports any version.
    pub versions: Option<VersionRange>,
    /// The server prevents the group from upgrading beyond this application version (`version_limit`).
    pub version_limit: Option<Version>,
    /// Whether the server's state machine can evaluate commands.
    pub evaluates: bool,
}

type SentVersions = (u16, Option<VersionRange>, Option<Version>);

impl From<SupportedVersions> for SentVersions {
    fn from(SupportedVersions { format, versions, version_limit, evaluates }: SupportedVersions) -> Self {
        (format.with_flag(evaluates), versions, version_limit)
    }
}

impl From<SentVersions> for SupportedVersions {
    fn from((field, versions, version_limit): SentVersions) -> Self {
        let (format, evaluates) = Format::and_flag(field);
        Self { format, versions, version_limit, evaluates }
    }
}

impl SupportedVersions {
    /// Returns the highest application version to which this server allows the group to upgrade.
    pub fn allowed_version(&self) -> Version {
        let newest = self.versions.map_or(Version::MAX, |versions| versions.newest);
        newest.min(self.version_limit.unwrap_or(Version::MAX))
    }

    /// Whether the server can be a member of a group that evaluates.
    pub(crate) fn allows_evaluation(&self) -> bool {
        self.format >= Format::THIRD && (self.evaluates || self.versions.is_none())
    }

    /// Whether the server lets a group at this version switch to evaluation. That rules out a downgrade, as a new
    /// version does, so `version_limit` holds it back too.
    #[doc(hidden)]
    pub fn allows_switch(&self, version: Version) -> bool {
        self.allows_evaluation() && self.version_limit.is_none_or(|limit| limit > version)
    }

    /// Checks that the server is new enough for this format and version.
    ///
    /// # Errors
    /// Returns a message that describes the incompatibility and how to fix it.
    #[doc(hidden)]
    pub fn check_new_enough(&self, Versions { format, host, evaluates, .. }: Versions) -> Result<(), String> {
        match self.versions.map(|versions| versions.newest) {
            _ if self.format < format => Err(format!(
                "its library supports formats up to {}, {GROUP_NEEDS} format {format}: start it with a newer \
                 release of libraft",
                self.format
            )),
            _ if evaluates && !self.allows_evaluation() => Err(format!(
                "its state machine does not evaluate commands, {GROUP_NEEDS} one that does: start it with a build of \
                 the application that has `evaluate`"
            )),
            Some(newest) if newest < host => Err(format!(
                "its state machine has version {newest}, {GROUP_NEEDS} version {host}: start it with a build of \
                 the application that declares version {host} or higher"
            )),
            _ => Ok(()),
        }
    }

    /// Checks that the server still supports commands and snapshots of this version.
    ///
    /// # Errors
    /// Returns a message that describes the incompatibility and how to fix it.
    #[doc(hidden)]
    pub fn check_old_enough(&self, host: Version) -> Result<(), String> {
        match self.versions.map(|versions| versions.oldest) {
            Some(oldest) if host < oldest => Err(format!(
                "the oldest version that its state machine supports is {oldest}, but it would have to continue from \
                 version {host}: run an application that supports both versions until the server has a snapshot of \
                 version {oldest}"
            )),
            _ => Ok(()),
        }
    }

    /// Checks that the server can serve a state with this format and version.
    ///
    /// # Errors
    /// Returns a message that describes the incompatibility and how to fix it.
    #[doc(hidden)]
    pub fn check(&self, versions: Versions) -> Result<(), String> {
        self.check_new_enough(versions).and(self.check_old_enough(versions.host))
    }
}
