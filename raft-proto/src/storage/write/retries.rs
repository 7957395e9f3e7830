//! Retries work that failed because the system ran out of disk space, file descriptors or memory. The endpoint receives
//! one event when a shortage starts and another when it ends.
//!
//! A write that hits a full disk is retried from its beginning
//! ([`DiskDone::Lacking`](crate::types::DiskDone::Lacking)). Any other write failure is fatal, as is a failed sync.
//!
//! Freeing space itself requires space, for a snapshot, its mark, and a manifest that omits the old segments. On a full
//! disk, spare files are therefore removed whenever other work needs their space (`rotation.rs`).

use std::collections::BTreeMap;
use std::time::Duration;

use crate::storage::work::Purpose;
use crate::storage::{Storage, StorageEvent};
use crate::types::{DiskError, DiskStep, DiskWork, Lacking, ResourceShortage, Time};

/// The retry interval for work that ran out of disk space.
const CAPACITY_INTERVAL: Duration = Duration::from_secs(1);

/// The retry interval for work that ran out of descriptors or memory. It is short because they can be freed at any
/// moment and retrying is cheap.
const OTHER_INTERVAL: Duration = Duration::from_millis(100);

/// A shortage is considered over once it has not recurred for this long, because descriptor availability fluctuates
/// under load.
const OVER_AFTER: Duration = Duration::from_secs(2);

/// Work awaiting a retry, and the shortages reported to the endpoint.
#[derive(Debug, Default)]
pub(crate) struct Retries {
    waiting: Vec<Waiting>,
    /// Work that hit a shortage and has not completed yet. It is either waiting or being retried.
    incomplete: Vec<(Purpose, ResourceShortage)>,
    /// Work that is being retried in the space of the spare files. No spare file is started until it has ended.
    displacing_spares: Option<Purpose>,
    /// The shortages reported to the endpoint, each with the time at which the resource became available again, if it
    /// has.
    reported: BTreeMap<ResourceShortage, Option<Time>>,
}

#[derive(Debug)]
struct Waiting {
    work: DiskWork,
    purpose: Purpose,
    what: ResourceShortage,
    /// When to retry. Set by the next tick, because completions do not carry the current time.
    due: Option<Time>,
}

impl Retries {
    /// Stops tracking work that has completed or failed.
    pub(crate) fn ended(&mut self, purpose: &Purpose) {
        self.incomplete.retain(|(incomplete, _)| incomplete != purpose);
        self.displacing_spares.take_if(|displacing| displacing == purpose);
    }

    /// Whether work is being retried in the space of the spare files.
    pub(crate) fn is_displacing_spares(&self) -> bool {
        self.displacing_spares.is_some()
    }

    /// Whether this work is awaiting a retry because the log cannot grow.
    pub(crate) fn waits_for_capacity(&self, purpose: &Purpose) -> bool {
        self.waiting.iter().any(|waiting| waiting.purpose == *purpose && waiting.what.stops_growth())
    }

    /// Cancels work that is awaiting a retry. Returns whether there was any.
    pub(crate) fn cancel(&mut self, purpose: &Purpose) -> bool {
        let is_canceled = self.waiting.extract_if(.., |waiting| waiting.purpose == *purpose).count() > 0;
        if is_canceled {
            self.ended(purpose);
        }
        is_canceled
    }

    /// Whether any matching work is incomplete because the log cannot grow.
    pub(crate) fn lack_capacity(&self, predicate: impl Fn(&Purpose) -> bool) -> bool {
        self.incomplete.iter().any(|(purpose, what)| what.stops_growth() && predicate(purpose))
    }

    /// Whether any matching work is incomplete because of a shortage.
    pub(crate) fn has_incomplete(&self, predicate: impl Fn(&Purpose) -> bool) -> bool {
        self.incomplete.iter().any(|(purpose, _)| predicate(purpose))
    }

    fn is_lacking(&self, what: ResourceShortage) -> bool {
        self.incomplete.iter().any(|(_, lacking)| *lacking == what)
    }
}

impl Storage {
    /// Retries work that hit a shortage: immediately if removing the history or the spare files frees space, and later
    /// otherwise.
    ///
    /// # Errors
    /// Fails if the work cannot be retried because it would be reordered after later work.
    pub(in crate::storage) fn try_again(&mut self, lacking: Lacking, purpose: &Purpose) -> Result<(), DiskError> {
        // The history yields first, because that does not keep the log from accepting entries.
        let has_freed_space = lacking.what == ResourceShortage::Space && self.release_history();
        if has_freed_space && !self.work.continues(purpose) && !self.rotation.is_abandoned(purpose) {
            self.work.submit(lacking.rest, purpose.clone());
            return Ok(());
        }

        if *purpose == Purpose::Fill {
            self.fill_later(lacking);
            return Ok(());
        }

        let has_freed_space = lacking.what == ResourceShortage::Space && self.release_spares();
        if has_freed_space && !self.work.continues(purpose) {
            // Jobs run in order, so the spare files are removed first.
            self.work.submit(lacking.rest, purpose.clone());
            self.retries.displacing_spares = Some(purpose.clone());
        } else if *purpose == Purpose::Segment && self.shorten_segment(&lacking) {
            // A smaller segment has been submitted, which may fit.
        } else if purpose.may_wait() {
            if *purpose == Purpose::Recovery && lacking.what == ResourceShortage::Space {
                // The previous process may have removed files whose space is released only when that becomes durable.
                self.work.submit(DiskWork::Job(vec![DiskStep::SyncDirectory]), Purpose::CleanUp);
            }
            self.postpone(lacking, purpose.clone());
        } else {
            return Err(lacking.error);
        }
        Ok(())
    }

    /// Queues work for a later retry.
    pub(in crate::storage) fn postpone(&mut self, Lacking { what, error, rest }: Lacking, purpose: Purpose) {
        if let DiskWork::Job(steps) = &rest
            && let Some(DiskStep::CreateBlank { file, .. } | DiskStep::Create { file, .. }) = steps.first()
        {
            // Remove the partial file so that it does not occupy space while the work waits.
            self.work.remove([file.clone()]);
        }
        self.retries.ended(&purpose);
        self.retries.incomplete.push((purpose.clone(), what));
        self.retries.waiting.push(Waiting { work: rest, purpose, what, due: None });
        if self.retries.reported.insert(what, None).is_none() {
            self.events.push(StorageEvent::Lacking { what, error });
        }
    }

    /// When to call [`Storage::tick`] next, or `Time::NEVER` if no tick is needed.
    pub fn deadline(&self) -> Time {
        if self.failure.is_some() {
            return Time::NEVER;
        }
        let retries = &self.retries;
        let due = retries.waiting.iter().map(|waiting| waiting.due.unwrap_or_default());
        let quiet = retries.reported.iter().filter(|(what, _)| !retries.is_lacking(**what));
        let over = quiet.map(|(_, since)| since.map_or(Time(0), |since| since + OVER_AFTER));
        due.chain(over).min().unwrap_or(Time::NEVER)
    }

    /// Resubmits work whose retry interval has elapsed. Call this at the end of every iteration.
    pub fn tick(&mut self, now: Time) {
        if self.failure.is_some() || self.retries.reported.is_empty() {
            return;
        }

        let is_due = |waiting: &mut Waiting| {
            let interval = if waiting.what.stops_growth() { CAPACITY_INTERVAL } else { OTHER_INTERVAL };
            *waiting.due.get_or_insert(now + interval) <= now
        };
        let due: Vec<_> = self.retries.waiting.extract_if(.., is_due).collect();
        for Waiting { work, purpose, .. } in due {
            self.work.submit(work, purpose);
        }

        for what in ResourceShortage::ALL {
            let is_lacking = self.retries.is_lacking(what);
            let Some(quiet_since) = self.retries.reported.get_mut(&what) else { continue };
            if is_lacking {
                *quiet_since = None;
            } else if now >= *quiet_since.get_or_insert(now) + OVER_AFTER {
                self.retries.reported.remove(&what);
                self.events.push(StorageEvent::Available { what });
            }
        }
    }
}
