//! The period in which a certificate chain is valid, and when its holder is told to renew it.

use std::time::Duration;

use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, Error, KeyUsage};

/// The year 9000, in seconds. A certificate that is still valid then never expires.
const NEVER: u64 = 7030 * 365 * 24 * 3600;
/// A renewal is due when this fraction of a certificate's lifetime is left. Automatic issuers renew before that.
const LIFETIME_DIVISOR: u64 = 10;
/// A renewal is never due earlier than this before the expiry.
const MAX_NOTICE_SECONDS: u64 = 14 * 24 * 3600;

/// The times of a chain, in seconds since the Unix epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Validity {
    from: u64,
    due: u64,
    until: u64,
}

impl Validity {
    /// The validity of credentials without time limits.
    pub(crate) const ALWAYS: Self = Self { from: 0, due: NEVER, until: NEVER };

    /// Returns the period in which all of these certificates are valid.
    pub(super) fn of_chain<'a>(chain: impl IntoIterator<Item = &'a CertificateDer<'a>>) -> Self {
        chain.into_iter().map(Self::of).fold(Self::ALWAYS, |all, one| Self {
            from: all.from.max(one.from),
            due: all.due.min(one.due),
            until: all.until.min(one.until),
        })
    }

    /// Returns the period of one certificate. webpki reveals it only in errors, and checks it before anything else.
    pub(super) fn of(certificate: &CertificateDer<'_>) -> Self {
        let Ok(parsed) = EndEntityCert::try_from(certificate) else { return Self::ALWAYS };
        let error_at = |seconds| {
            let time = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
            parsed.verify_for_usage(&[], &[], &[], time, KeyUsage::server_auth(), None, None).err()
        };

        let from =
            if let Some(Error::CertNotValidYet { not_before, .. }) = error_at(0) { not_before.as_secs() } else { 0 };
        let Some(Error::CertExpired { not_after, .. }) = error_at(NEVER) else { return Self { from, ..Self::ALWAYS } };
        let until = not_after.as_secs();
        Self { from, due: until - (until.saturating_sub(from) / LIFETIME_DIVISOR).min(MAX_NOTICE_SECONDS), until }
    }

    /// When the chain expires, unless it never does.
    pub(crate) fn end(self) -> Option<u64> {
        (self.until < NEVER).then_some(self.until)
    }

    /// When a renewal is due, unless the chain never expires.
    pub(crate) fn due(self) -> Option<u64> {
        self.end().map(|_| self.due)
    }

    /// Returns the time in the period that is closest to `time`.
    pub(super) fn nearest(self, time: UnixTime) -> UnixTime {
        UnixTime::since_unix_epoch(Duration::from_secs(time.as_secs().max(self.from).min(self.until)))
    }

    /// Completes a sentence about a certificate if the chain is not valid at this time.
    pub(super) fn problem(self, time: UnixTime) -> Option<&'static str> {
        match time.as_secs() {
            time if time > self.until => Some("has expired"),
            time if time < self.from => Some("is not valid yet"),
            _ => None,
        }
    }
}
