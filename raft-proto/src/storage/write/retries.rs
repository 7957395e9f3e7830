//! Retries of work for which the system lacked disk space, file descriptors or memory. The endpoint gets one event when
//! something is lacking, and one when it is available again.
//!
//! A write that found the disk full is done again from its start ([`DiskDone::Lacking`](crate::types::DiskDone::Lacking)).
//! Any other failed write is final, and so is a failed sync.
//!
//! Work that frees space needs some itself: a snapshot, its mark, a manifest without the old segments. So on a full disk, the
//! spare files give way to everything else (`rotation.rs`).

use std::collections::BTreeMap;
use std::time::Duration;

use crate::storage::work::Purpose;
use crate::storage::{Storage, StorageEvent};
use crate::types::{DiskError, DiskStep, DiskWork, Lack, Lacking, Time};

/// How long work waits for disk space before it is tried again.
const CAPACITY_INTERVAL: Duration = Duration::from_secs(1);

/// How long work waits for descriptors or memory. They may be free again at any moment, and a try costs little.
const OTHER_INTERVAL: Duration = Duration::from_millis(100);

/// A lack counts as over when nothing was lacking for so long. Under load, descriptors come and go.
const OVER_AFTER: Duration = Duration::from_secs(2);

/// Work that waits, and what the endpoint was notified of.
#[derive(Debug, Default)]
pub(crate) struct Retries {
    waiting: Vec<Waiting>,
    /// Work that is not done yet because something was lacking. It waits, or is being tried again.
    undone: Vec<(Purpose, Lack)>,
    /// What the endpoint was notified of, and since when it is available again.
    reported: BTreeMap<Lack, Option<Time>>,
}

#[derive(Debug)]
struct Waiting {
    work: DiskWork,
    purpose: Purpose,
    what: Lack,
    /// When it is tried again. The first tick sets it, because a completion does not come with the time.
    due: Option<Time>,
}

impl Retries {
    /// Notes that work is done or has failed. It waits for nothing any more.
    pub(crate) fn ended(&mut self, purpose: &Purpose) {
        self.undone.retain(|(undone, _)| undone != purpose);
    }

    /// Whether this work waits to be tried again, because the log cannot grow.
    pub(crate) fn waits_for_capacity(&self, purpose: &Purpose) -> bool {
        self.waiting.iter().any(|waiting| waiting.purpose == *purpose && waiting.what.stops_growth())
    }

    /// Forgets work that waits to be tried again. Returns whether there was any.
    pub(crate) fn cancel(&mut self, purpose: &Purpose) -> bool {
        let is_cancelled = self.waiting.extract_if(.., |waiting| waiting.purpose == *purpose).count() > 0;
        if is_cancelled {
            self.ended(purpose);
        }
        is_cancelled
    }

    /// Whether such work is not done yet because the log cannot grow.
    pub(crate) fn lack_capacity(&self, is_such: impl Fn(&Purpose) -> bool) -> bool {
        self.undone.iter().any(|(purpose, what)| what.stops_growth() && is_such(purpose))
    }

    /// Whether such work is not done yet because something is lacking.
    pub(crate) fn has_undone(&self, is_such: impl Fn(&Purpose) -> bool) -> bool {
        self.undone.iter().any(|(purpose, _)| is_such(purpose))
    }

    fn is_lacking(&self, what: Lack) -> bool {
        self.undone.iter().any(|(_, lacking)| *lacking == what)
    }
}

impl Storage {
    /// Something was lacking for this work. Does it again: at once if the spare files can make space for it, else later.
    ///
    /// # Errors
    /// It cannot be done again, because other work has followed it.
    pub(in crate::storage) fn try_again(&mut self, lacking: Lacking, purpose: &Purpose) -> Result<(), DiskError> {
        if *purpose == Purpose::Fill {
            self.fill_later(lacking);
            return Ok(());
        }
        let has_given_way = lacking.what == Lack::Space && self.give_way();
        if has_given_way && !self.work.continues(purpose) {
            // Jobs run in order, so the spare files are removed before.
            self.work.submit(lacking.rest, purpose.clone());
        } else if *purpose == Purpose::Segment && self.shorten_segment(&lacking) {
            // It may have space now.
        } else if purpose.may_wait() {
            self.postpone(lacking, purpose.clone());
        } else {
            return Err(lacking.error);
        }
        Ok(())
    }

    /// Keeps work to try it again later.
    pub(in crate::storage) fn postpone(&mut self, Lacking { what, error, rest }: Lacking, purpose: Purpose) {
        if let DiskWork::Job(steps) = &rest
            && let Some(DiskStep::CreateBlank { file, .. } | DiskStep::Create { file, .. }) = steps.first()
        {
            // While the work waits, the part that was created takes no space from others.
            self.work.remove([file.clone()]);
        }
        self.retries.ended(&purpose);
        self.retries.undone.push((purpose.clone(), what));
        self.retries.waiting.push(Waiting { work: rest, purpose, what, due: None });
        if self.retries.reported.insert(what, None).is_none() {
            self.events.push(StorageEvent::Lacking { what, error });
        }
    }

    /// When to call [`Storage::tick`] next. `Time::NEVER` if there is nothing to do for it.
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

    /// Submits work again that has waited long enough. Call it at the end of every iteration.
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
        for what in Lack::ALL {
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
