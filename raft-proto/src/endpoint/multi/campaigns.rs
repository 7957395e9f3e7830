//! How many groups of a server campaign at once.
//!
//! If thousands of groups campaigned together, the answers would come after the next timeout, and all would begin again. So a
//! group whose election timer runs out needs one of a few *permits*. It keeps the permit until its campaign ends, at most for an
//! election timeout. So a slow server begins fewer campaigns, and never has more of their messages on the way.
//!
//! Groups that have campaigned in vain wait behind the others: they may have no quorum.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::types::{GroupId, Time};

/// Beyond so many campaigns in vain, groups are equal and take turns.
const MOST_FAILURES: u8 = 3;

/// The permits of a server.
#[derive(Debug)]
pub(crate) struct Campaigns {
    permits: usize,
    /// For how long a permit holds.
    duration: Duration,
    /// The groups that have one, by its end.
    running: BTreeSet<(Time, GroupId)>,
    /// The groups that need one, by their failures, and then by the time at which they came.
    waiting: BTreeSet<(u8, Time, GroupId)>,
}

/// The part of one group.
#[derive(Debug, Default)]
pub(crate) struct Campaign {
    permit: Permit,
    /// How many permits the group has used since it had a leader.
    failures: u8,
}

#[derive(Clone, Copy, Debug, Default)]
enum Permit {
    #[default]
    None,
    Awaited {
        since: Time,
    },
    Held {
        until: Time,
    },
}

impl Campaign {
    /// Whether the election timer has run out, and the group waits for a permit.
    pub(crate) fn waits(&self) -> bool {
        matches!(self.permit, Permit::Awaited { .. })
    }
}

impl Campaigns {
    pub(crate) fn new(permits: usize, duration: Duration) -> Self {
        Self { permits, duration, running: BTreeSet::new(), waiting: BTreeSet::new() }
    }

    /// For how long the next permits hold.
    pub(crate) fn set_duration(&mut self, duration: Duration) {
        self.duration = duration;
    }

    /// The election timer of a group has run out. Returns whether the group may campaign now.
    pub(crate) fn ask(&mut self, now: Time, id: GroupId, campaign: &mut Campaign) -> bool {
        match campaign.permit {
            Permit::Held { until } if now < until => {}
            Permit::Awaited { .. } => {}
            _ if self.waiting.is_empty() && self.has_permit(now) => self.grant(now, id, campaign),
            _ => {
                self.waiting.insert((campaign.failures, now, id));
                campaign.permit = Permit::Awaited { since: now };
            }
        }
        !campaign.waits()
    }

    /// A group needs no permit at the moment.
    pub(crate) fn end(&mut self, id: GroupId, campaign: &mut Campaign, has_leader: bool) {
        match std::mem::take(&mut campaign.permit) {
            Permit::None => {}
            Permit::Awaited { since } => _ = self.waiting.remove(&(campaign.failures, since, id)),
            Permit::Held { until } => _ = self.running.remove(&(until, id)),
        }
        if has_leader {
            campaign.failures = 0;
        }
    }

    /// The next waiting group, if there is a permit for it. [`Campaigns::grant`] must follow.
    pub(crate) fn next(&mut self, now: Time) -> Option<GroupId> {
        let is_due = !self.waiting.is_empty() && self.has_permit(now);
        is_due.then(|| self.waiting.pop_first()).flatten().map(|(.., id)| id)
    }

    /// Gives a group a permit.
    pub(crate) fn grant(&mut self, now: Time, id: GroupId, campaign: &mut Campaign) {
        let until = now + self.duration;
        self.running.insert((until, id));
        *campaign = Campaign { permit: Permit::Held { until }, failures: MOST_FAILURES.min(campaign.failures + 1) };
    }

    /// When [`Campaigns::next`] has a group.
    pub(crate) fn deadline(&self) -> Time {
        match self.running.first() {
            _ if self.waiting.is_empty() => Time::NEVER,
            Some(&(until, _)) if self.running.len() >= self.permits => until,
            _ => Time(0),
        }
    }

    fn has_permit(&mut self, now: Time) -> bool {
        while self.running.first().is_some_and(|&(until, _)| until <= now) {
            self.running.pop_first();
        }
        self.running.len() < self.permits
    }
}
