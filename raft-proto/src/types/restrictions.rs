//! The limits that a certificate places on a client or operator, in addition to its role.

use super::{GroupId, WallTime};

/// The groups and the period for which a certificate is valid. The default has no restrictions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Restrictions {
    /// The groups that a client may use, or `None` for all groups.
    pub groups: Option<Vec<GroupId>>,
    /// When the certificate, or an intermediate certificate that it depends on, expires.
    pub expires_at: Option<WallTime>,
    /// From when the application is warned of that.
    pub due_at: Option<WallTime>,
}

impl Restrictions {
    /// Completes a sentence that begins with "the credentials" by saying when they expire and what to do.
    pub fn describe_expiry(expires_at: WallTime, now: WallTime) -> String {
        const REMEDY: &str = "issue new ones with `raftctl credentials` or your own CA, and replace the client's files";
        if expires_at <= now {
            return format!("have expired, unless a clock is wrong: {REMEDY}");
        }

        let (count, unit) = match expires_at.since(now).as_secs() {
            seconds @ ..120 => (seconds, "seconds"),
            seconds @ ..7_200 => (seconds / 60, "minutes"),
            seconds @ ..172_800 => (seconds / 3_600, "hours"),
            seconds => (seconds / 86_400, "days"),
        };
        format!("expire in {count} {unit}: {REMEDY}")
    }
}
