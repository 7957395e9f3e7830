//! The two numbers of a group that an upgrade raises: the library's *format* and the host's *version* (docs/guides/upgrades.md).

use std::fmt;

use serde::{Deserialize, Serialize};

use super::LogTime;

/// The release of this library.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// A generation of the bytes on the disk and between servers. A later one adds to the earlier ones. Each kind of frame, entry
/// and file names its first format.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Format(pub u16);

impl Format {
    /// Every release knows this one.
    pub const FIRST: Self = Self(1);

    /// The newest one that this release knows.
    pub const NEWEST: Self = Self(1);

    /// Stands for the format of the next release, so that tests can rehearse an upgrade. It has one more frame, a field in
    /// no-ops, and one in snapshots. A server knows it only if a test says so.
    #[doc(hidden)]
    pub const TRIAL: Self = Self(Self::NEWEST.0 + 1);

    /// The first release that knows it, if this one does.
    pub fn first_release(self) -> &'static str {
        if self == Self::FIRST { "1.0.0" } else { "the trial build" }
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

/// A generation of a state machine: of its commands, their meaning, and its snapshots. A host that names none has version 0.
pub type Version = u32;

/// The numbers of a group. They never go back, and a raise takes effect when it is committed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Versions {
    /// The library's format.
    pub format: Format,
    /// The host's version.
    pub host: Version,
    /// Since when all members know a newer format, if they do.
    pub ready_since: Option<LogTime>,
}

/// The versions of a group that a state machine can serve.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct VersionRange {
    /// The oldest one whose commands it still applies, and whose snapshots it still restores.
    pub oldest: Version,
    /// Its own.
    pub newest: Version,
}

/// What the program of a server knows of one group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Program {
    /// The newest format of its library.
    pub format: Format,
    /// The versions of its state machine. `None`: it is a witness, and serves any.
    pub versions: Option<VersionRange>,
    /// It holds the host's version at this one (`version_limit`).
    pub version_limit: Option<Version>,
}

impl Program {
    /// The highest version of the host to which it lets a group rise.
    pub fn allowed_version(&self) -> Version {
        self.versions.map_or(Version::MAX, |versions| versions.newest.min(self.version_limit.unwrap_or(Version::MAX)))
    }

    /// Checks that it knows these numbers.
    ///
    /// # Errors
    /// What it lacks, and the remedy.
    #[doc(hidden)]
    pub fn check_new_enough(&self, Versions { format, host, .. }: Versions) -> Result<(), String> {
        match self.versions.map(|versions| versions.newest) {
            _ if self.format < format => Err(format!(
                "its library knows formats up to {}, and the group needs format {format}: start it with a newer release of libraft",
                self.format
            )),
            Some(newest) if newest < host => Err(format!(
                "its state machine has version {newest}, and the group needs version {host}: start it with a newer program"
            )),
            _ => Ok(()),
        }
    }

    /// Checks that it still serves commands and snapshots of this version.
    ///
    /// # Errors
    /// What it lacks, and the remedy.
    #[doc(hidden)]
    pub fn check_old_enough(&self, host: Version) -> Result<(), String> {
        match self.versions.map(|versions| versions.oldest) {
            Some(oldest) if host < oldest => Err(format!(
                "the oldest version of its state machine is {oldest}, and it would have to continue from version {host}: start it \
                 with a program that knows both, until it has a snapshot of version {oldest}"
            )),
            _ => Ok(()),
        }
    }

    /// Checks that it can serve a state with these numbers.
    ///
    /// # Errors
    /// What it lacks, and the remedy.
    #[doc(hidden)]
    pub fn check(&self, versions: Versions) -> Result<(), String> {
        self.check_new_enough(versions).and(self.check_old_enough(versions.host))
    }
}
