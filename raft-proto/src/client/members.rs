//! Tracks a client's knowledge of the group (member addresses, leader and lineage) and chooses which member to dial
//! next.
//!
//! Behind a load balancer or NAT, the addresses that members advertise may be unreachable, and each costs a dial
//! timeout. The client therefore prefers addresses that have worked, but only for one dial at a time, so that it still
//! gets to try all the others.

use std::collections::BTreeMap;
use std::time::Duration;

use super::wire::View;
use crate::types::{Lineage, NotApplied, Revision, ServerId, Time};

/// After a leader fails for this client, the client does not prefer it for this long and relies on another member to
/// forward requests.
const AVOIDED_FOR: Duration = Duration::from_secs(10);
/// The timeout for connecting and receiving the greeting. It doubles with each round of failures, up to four times this
/// value.
const DIAL_TIME: Duration = Duration::from_secs(1);
/// The backoff after the first round in which every address failed. It doubles with each further round.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
/// The maximum backoff with and without pending calls, respectively.
const MAX_PAUSES: (Duration, Duration) = (Duration::from_millis(320), Duration::from_secs(10));

#[derive(Debug)]
pub(super) struct Members {
    /// The addresses supplied by the application. They are never dropped, because a host name may resolve to different
    /// members later.
    contacts: Vec<String>,
    /// The addresses learned from members, followed by the contacts.
    addresses: Vec<String>,
    view: Option<View>,
    /// The highest revision that the client has seen.
    seen: Revision,
    /// The number of consecutive failed dials, and how many of the most recent ones were permanent rejections.
    failures: usize,
    refusals: usize,
    /// When the last round of failures ended, and a jitter value from 0 to 1,023 that keeps clients from retrying in
    /// lockstep.
    round_ended: Option<(Time, u32)>,
    /// When each address last failed.
    failed_at: BTreeMap<String, Time>,
    /// The addresses whose latest connection worked until it ended.
    working: Vec<String>,
    /// Whether the latest failure was at an address that the client knows only from members.
    has_failed_at_unproven: bool,
    /// Why the client is not connected.
    pub(super) obstacle: NotApplied,
    random: fastrand::Rng,
}

impl Members {
    pub(super) fn new(contacts: Vec<String>, seed: u64) -> Self {
        assert!(!contacts.is_empty(), "a client requires at least one address");
        let (view, seen, failures, refusals, round_ended, failed_at) = Default::default();
        let obstacle = NotApplied::Unavailable(format!("{} has not responded yet", contacts[0]));
        let (addresses, random) = (contacts.clone(), fastrand::Rng::with_seed(seed));
        let (working, has_failed_at_unproven) = Default::default();
        Self {
            contacts,
            addresses,
            view,
            seen,
            failures,
            refusals,
            round_ended,
            failed_at,
            working,
            has_failed_at_unproven,
            obstacle,
            random,
        }
    }

    pub(super) fn addresses(&self) -> &[String] {
        &self.addresses
    }

    pub(super) fn lineage(&self) -> Option<Lineage> {
        self.view.as_ref().map(|view| view.lineage)
    }

    /// Records that the client has seen this revision.
    pub(super) fn see(&mut self, revision: Revision) {
        self.seen = self.seen.max(revision);
    }

    /// Rejects a member whose group does not continue the one that the client knows, or whose revisions could be
    /// mistaken for revisions that the client has seen in another lineage.
    pub(super) fn check(&self, view: &View) -> Result<(), String> {
        if let Some((known, new)) = self.view.as_ref().and_then(|known| known.ancestry.zip(view.ancestry))
            && known.bootstrap_revision != new.bootstrap_revision
            && !new.is_from_backup
        {
            return Err(
                "the member belongs to a cluster that was created separately from the one that this client has \
                        been using, so it does not have that data. Start the servers on their original data \
                        directories, or restore a backup. To use the new cluster instead, restart the client"
                    .into(),
            );
        }

        let (seen, first) = (self.seen, view.first_revision);
        if self.lineage().is_none_or(|own| own == view.lineage) || seen < first {
            return Ok(());
        }
        Err(format!(
            "this client has seen revision {seen} in another lineage of the group, but the member's lineage started \
             at {first}, so revisions and fencing tokens have moved backward. Stop the member if it is left over from \
             before a recovery. Otherwise, recover the group with `raftctl recover --revision-floor`, or bootstrap it \
             with a higher revision_floor"
        ))
    }

    /// Adopts the view of the member that the client is connected to.
    pub(super) fn learn(&mut self, view: View) {
        // A member that has just started knows few addresses, so keep some previously learned addresses after the new
        // ones.
        let mut addresses: Vec<_> = view.members.iter().map(|(_, address)| address.clone()).collect();
        let earlier = self.addresses.iter().filter(|it| !self.contacts.contains(it) && !addresses.contains(it));
        let earlier: Vec<_> = earlier.take(3).cloned().collect();
        for address in earlier.into_iter().chain(self.contacts.iter().cloned()) {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }

        self.failed_at.retain(|address, _| addresses.contains(address));
        self.working.retain(|address| addresses.contains(address));
        self.see(view.first_revision);
        (self.addresses, self.view) = (addresses, Some(view));
    }

    /// Returns a member's client address, if it is known.
    pub(super) fn address_of(&self, server: ServerId) -> Option<&String> {
        self.view.as_ref()?.members.iter().find(|(id, _)| *id == server).map(|(_, address)| address)
    }

    /// Returns the leader's address, unless the leader is `current` or has failed recently. `is_needed` indicates that
    /// the current member does not forward calls.
    pub(super) fn other_leader(&self, now: Time, current: ServerId, is_needed: bool) -> Option<String> {
        let address = self.address_of(self.view.as_ref()?.leader.filter(|leader| *leader != current)?)?;
        // Staying with a slow member costs more than another failed dial.
        let avoided_for = if is_needed || self.is_slow() { DIAL_TIME } else { AVOIDED_FOR };
        self.failed_at.get(address).is_none_or(|at| now >= *at + avoided_for).then(|| address.clone())
    }

    /// Returns whether the current member has reported that it is slow.
    pub(super) fn is_slow(&self) -> bool {
        self.view.as_ref().is_some_and(|view| view.is_slow)
    }

    /// Returns the earliest time for the next dial. `is_needed` indicates that calls are pending.
    pub(super) fn dial_at(&self, is_needed: bool) -> Time {
        let Some((at, spread)) = self.round_ended else { return Time(0) };
        let max_pause = if is_needed { MAX_PAUSES.0 } else { MAX_PAUSES.1 };
        let pause = (FIRST_PAUSE * (1 << self.rounds().saturating_sub(1).min(10))).min(max_pause);
        at + pause / 2 + pause * spread / 2048
    }

    /// Returns whether the client has reached the group only through addresses that no member advertises. The end of
    /// such a connection does not indicate that its address has failed.
    pub(super) fn is_indirect(&self) -> bool {
        let mut advertised = self.view.iter().flat_map(|view| &view.members);
        !self.working.is_empty() && !advertised.any(|(_, address)| self.working.contains(address))
    }

    /// Returns whether `address` has worked or was supplied by the application.
    fn is_proven(&self, address: &str) -> bool {
        self.working.iter().chain(&self.contacts).any(|it| it == address)
    }

    /// Returns the address to dial next. An indirect address that has worked comes first, as does a proven address
    /// after the client has lost time on an unproven one. Otherwise, it is the first address that has never failed, or
    /// else the one that failed least recently.
    pub(super) fn take_next(&mut self, now: Time) -> String {
        self.round_ended = None;

        let is_indirect = self.is_indirect();
        let rank = |address: &&String| {
            let (failed_at, has_worked) = (self.failed_at.get(*address), self.working.contains(address));
            let has_rested = failed_at.is_none_or(|at| now >= *at + DIAL_TIME);
            let is_preferred =
                is_indirect && has_worked || self.has_failed_at_unproven && has_rested && self.is_proven(address);
            (!is_preferred, failed_at, !has_worked)
        };
        self.addresses.iter().min_by_key(rank).expect("a client has at least one address").clone()
    }

    /// Returns the timeout for the next dial.
    pub(super) fn dial_time(&self) -> Duration {
        DIAL_TIME * (1 << self.rounds().min(2))
    }

    fn rounds(&self) -> usize {
        self.failures / self.addresses.len()
    }

    /// Records that a member has made progress.
    pub(super) fn succeeded(&mut self) {
        (self.failures, self.round_ended) = (0, None);
    }

    /// Returns whether a member has made progress since the last failure.
    pub(super) fn has_succeeded(&self) -> bool {
        self.failures == 0
    }

    /// Records that the connection to `address` worked until it ended.
    pub(super) fn worked(&mut self, address: &String) {
        if !self.working.contains(address) {
            self.working.push(address.clone());
        }
    }

    /// Returns whether the previous connection to `address` worked, and forgets that because a new one is being dialed.
    pub(super) fn take_has_worked(&mut self, address: &str) -> bool {
        let position = self.working.iter().position(|it| it == address);
        position.map(|at| self.working.remove(at)).is_some()
    }

    /// Records that a member has accepted the connection.
    pub(super) fn welcomed(&mut self) {
        (self.refusals, self.has_failed_at_unproven) = (0, false);
        self.obstacle = NotApplied::Unavailable("no member responded in time".into());
    }

    /// Records that the client abandoned or failed to reach `address` at time `at`. Only the latest failure is kept.
    pub(super) fn avoid(&mut self, at: Time, address: &str) {
        let failed_at = self.failed_at.entry(address.into()).or_default();
        *failed_at = at.max(*failed_at);
    }

    /// Records a connection failure. Returns whether every address in succession has rejected the client permanently.
    pub(super) fn failed(&mut self, now: Time, address: &str, is_final: bool, text: &str) -> bool {
        self.avoid(now, address);
        self.has_failed_at_unproven = !is_final && !self.is_proven(address);
        self.failures += 1;
        self.refusals = if is_final { self.refusals + 1 } else { 0 };
        if self.failures.is_multiple_of(self.addresses.len()) {
            self.round_ended = Some((now, self.random.u32(..1024)));
        }

        // A misconfiguration is more useful to report than an unreachable member.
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
    use crate::client::tests::view;
    use crate::client::wire::Ancestry;

    #[test]
    fn a_client_follows_a_recovery_or_a_restore_but_not_a_new_cluster() {
        let (old, new) = (view().lineage, Lineage([0x22; 32]));
        for (bootstrap_revision, is_from_backup, expected) in [(7, false, new), (90, true, new), (90, false, old)] {
            let mut members = Members::new(vec!["a:1".into()], 1);
            members.learn(View { ancestry: Some(Ancestry { bootstrap_revision: 7, is_from_backup: false }), ..view() });

            let ancestry = Some(Ancestry { bootstrap_revision, is_from_backup });
            let later = View { lineage: new, first_revision: 100, ancestry, ..view() };
            if members.check(&later).is_ok() {
                members.learn(later);
            }
            assert_eq!(members.lineage(), Some(expected));
        }
    }

    #[test]
    fn learning_addresses_after_a_failed_round_keeps_the_backoff() {
        let mut members = Members::new(vec!["a:1".into()], 1);
        members.failed(Time(0), "a:1", false, "down");
        let dial_at = members.dial_at(true);
        let others = vec![(ServerId(2), "b:2".into())];
        members.learn(View {
            lineage: Lineage([1; 32]),
            first_revision: 0,
            leader: None,
            is_slow: false,
            members: others,
            ancestry: None,
        });
        assert_eq!(members.dial_at(true), dial_at);
    }
}
