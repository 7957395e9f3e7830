//! What a client knows of the members: their addresses, the leader, the lineage; and which one it dials next.

use std::collections::BTreeMap;
use std::time::Duration;

use super::wire::View;
use crate::types::{Lineage, NotApplied, Revision, ServerId, Time};

/// A leader that has failed this client is not dialled for being the leader during this time. Another member forwards.
const AVOIDED_FOR: Duration = Duration::from_secs(10);
/// The time for a connection and its greeting. It doubles with each round of failures, up to four times this.
const DIAL_TIME: Duration = Duration::from_secs(1);
/// The pause after the first round in which all addresses have failed. It doubles with each further one.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
/// The longest pause while calls are open, and while none is.
const LONGEST_PAUSES: (Duration, Duration) = (Duration::from_millis(320), Duration::from_secs(10));

#[derive(Debug)]
pub(super) struct Members {
    /// What the program gave. They stay: a name may lead to other members later.
    contacts: Vec<String>,
    /// The addresses that a member has named, and then the contacts.
    addresses: Vec<String>,
    view: Option<View>,
    /// The highest revision that the client has got.
    seen: Revision,
    /// How many dials in a row have failed, and how many of the last ones were final refusals.
    failures: usize,
    refusals: usize,
    /// When the last round of failures ended, and a number from 0 to 1,023 that spreads the pauses of many clients.
    round_ended: Option<(Time, u32)>,
    /// When each address has last failed.
    failed_at: BTreeMap<String, Time>,
    /// Why the client has no connection.
    pub(super) obstacle: NotApplied,
    random: fastrand::Rng,
}

impl Members {
    pub(super) fn new(contacts: Vec<String>, seed: u64) -> Self {
        assert!(!contacts.is_empty(), "a client has an address");
        let (view, seen, failures, refusals, round_ended, failed_at) = Default::default();
        let obstacle = NotApplied::Unavailable(format!("{} has not answered yet", contacts[0]));
        let (addresses, random) = (contacts.clone(), fastrand::Rng::with_seed(seed));
        Self { contacts, addresses, view, seen, failures, refusals, round_ended, failed_at, obstacle, random }
    }

    pub(super) fn addresses(&self) -> &[String] {
        &self.addresses
    }

    pub(super) fn lineage(&self) -> Option<Lineage> {
        self.view.as_ref().map(|view| view.lineage)
    }

    /// The client has got this revision.
    pub(super) fn see(&mut self, revision: Revision) {
        self.seen = self.seen.max(revision);
    }

    /// Refuses a member whose revisions could be taken for those that the client has from another lineage.
    pub(super) fn check(&self, view: &View) -> Result<(), String> {
        let (seen, first) = (self.seen, view.first_revision);
        if self.lineage().is_none_or(|own| own == view.lineage) || seen < first {
            return Ok(());
        }
        Err(format!(
            "this client has seen revision {seen} of another lineage of the group, and the member's began at {first}: \
             revisions and fencing tokens have gone back. Stop the member if it is left from before a recovery. Otherwise \
             recover the group with `raftctl recover --revision-floor`, or bootstrap it with a higher revision_floor"
        ))
    }

    /// Takes the view of the member that the client uses.
    pub(super) fn learn(&mut self, view: View) {
        // A member that has just started knows few addresses. Those of other members stay, behind the new ones.
        let mut addresses: Vec<_> = view.members.iter().map(|(_, address)| address.clone()).collect();
        let earlier = self.addresses.iter().filter(|it| !self.contacts.contains(it) && !addresses.contains(it));
        let earlier: Vec<_> = earlier.take(3).cloned().collect();
        for address in earlier.into_iter().chain(self.contacts.iter().cloned()) {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        self.failed_at.retain(|address, _| addresses.contains(address));
        self.see(view.first_revision);
        (self.addresses, self.view) = (addresses, Some(view));
    }

    /// The address at which a member can be dialled, as far as the client was told.
    pub(super) fn address_of(&self, server: ServerId) -> Option<&String> {
        self.view.as_ref()?.members.iter().find(|(id, _)| *id == server).map(|(_, address)| address)
    }

    /// The address of the leader, if that is another server than `present` and is worth a dial.
    pub(super) fn other_leader(&self, now: Time, present: ServerId) -> Option<String> {
        let address = self.address_of(self.view.as_ref()?.leader.filter(|leader| *leader != present)?)?;
        self.failed_at.get(address).is_none_or(|at| now >= *at + AVOIDED_FOR).then(|| address.clone())
    }

    /// When the next address may be dialled. `is_needed`: calls are open.
    pub(super) fn dial_at(&self, is_needed: bool) -> Time {
        let Some((at, spread)) = self.round_ended else { return Time(0) };
        let longest = if is_needed { LONGEST_PAUSES.0 } else { LONGEST_PAUSES.1 };
        let pause = (FIRST_PAUSE * (1 << self.rounds().saturating_sub(1).min(10))).min(longest);
        at + pause / 2 + pause * spread / 2048
    }

    /// The address to dial next. It is the first that has never failed, or else the one whose failure is the oldest.
    pub(super) fn take_next(&mut self) -> String {
        self.round_ended = None;
        self.addresses.iter().min_by_key(|address| self.failed_at.get(*address)).expect("there are contacts").clone()
    }

    /// The time that the next dial has.
    pub(super) fn dial_time(&self) -> Duration {
        DIAL_TIME * (1 << self.rounds().min(2))
    }

    fn rounds(&self) -> usize {
        self.failures / self.addresses.len()
    }

    /// A member has shown progress.
    pub(super) fn succeeded(&mut self) {
        (self.failures, self.round_ended) = (0, None);
    }

    /// A member has welcomed the client.
    pub(super) fn welcomed(&mut self) {
        self.refusals = 0;
        self.obstacle = NotApplied::Unavailable("no member has answered in time".into());
    }

    /// The member at this address is left, or was not reached, at this time. Its latest failure counts.
    pub(super) fn avoid(&mut self, at: Time, address: &str) {
        let failed_at = self.failed_at.entry(address.into()).or_default();
        *failed_at = at.max(*failed_at);
    }

    /// A connection has failed. Returns whether all addresses in a row have refused the client for good.
    pub(super) fn failed(&mut self, now: Time, address: &str, is_final: bool, text: &str) -> bool {
        self.avoid(now, address);
        self.failures += 1;
        self.refusals = if is_final { self.refusals + 1 } else { 0 };
        if self.failures.is_multiple_of(self.addresses.len()) {
            self.round_ended = Some((now, self.random.u32(..1024)));
        }
        // A wrong setting says more than a member that is down.
        if is_final {
            self.obstacle = NotApplied::Denied(format!("{address}: {text}"));
        } else if !matches!(self.obstacle, NotApplied::Denied(_)) {
            self.obstacle = NotApplied::Unavailable(format!("{address}: {text}"));
        }
        self.refusals >= self.addresses.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_addresses_after_a_round_of_failures_keep_the_pause() {
        let mut members = Members::new(vec!["a:1".into()], 1);
        members.failed(Time(0), "a:1", false, "down");
        let dial_at = members.dial_at(true);
        let others = vec![(ServerId(2), "b:2".into())];
        members.learn(View { lineage: Lineage([1; 32]), first_revision: 0, leader: None, members: others });
        assert_eq!(members.dial_at(true), dial_at);
    }
}
