//! Keeps the list of revoked clients on disk, and spreads it among the servers.
//!
//! A revocation must work without a quorum and outlast a recovery, so it does not go through a log. Each server keeps
//! the latest decision about each name, sends all of them on every new connection, and passes on what is new to it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use crate::client::{OperatorAnswer, OperatorRequest};
use crate::endpoint::{Endpoint, Settings};
use crate::transport::{ALL_GROUPS, PeerMessage};
use crate::types::{
    ClientName, DiskError, Format, NotApplied, Outcome, Readmission, RequestId, Revocation, ServerId, Time, WallTime,
};

/// The name of the setting.
pub(super) const SETTING: &str = "revoked_clients";

/// The maximum number of names about which a server keeps a decision.
const MAX_NAMES: usize = 65_536;
const NAMES_PER_MESSAGE: usize = 256;

/// The latest decision about each name.
#[derive(Default)]
pub(in crate::endpoint) struct Revocations {
    latest: BTreeMap<ClientName, Revocation>,
    /// The names whose decisions have yet to be sent to each peer.
    unsent: BTreeMap<ServerId, BTreeSet<ClientName>>,
    /// The number of unfinished writes.
    writes: usize,
    /// The operators' calls that change the list, with their responses while those wait for the writes.
    calls: BTreeMap<RequestId, Option<OperatorAnswer>>,
    /// Why a change has failed while those calls were pending.
    failure: Option<String>,
}

impl Revocations {
    pub(in crate::endpoint) fn new(stored: Vec<Revocation>) -> Self {
        let mut latest = BTreeMap::new();
        for decision in stored {
            if latest.get(&decision.name).is_none_or(|known| *known < decision) {
                latest.insert(decision.name, decision);
            }
        }
        Self { latest, ..Self::default() }
    }

    pub(super) fn is_revoked(&self, name: ClientName) -> bool {
        self.latest.get(&name).is_some_and(|decision| decision.is_revoked)
    }

    fn revoked(&self) -> impl Iterator<Item = ClientName> {
        self.latest.values().filter(|decision| decision.is_revoked).map(|decision| decision.name)
    }

    /// Returns the first decisions about the names that follow `after`.
    pub(super) fn page(&self, after: Option<ClientName>) -> Vec<Revocation> {
        let following = self.latest.range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        following.map(|(_, decision)| *decision).take(OperatorRequest::REVOCATIONS_PER_ANSWER).collect()
    }

    /// Holds back the response to this call until its change is durable.
    pub(super) fn await_writes(&mut self, request_id: RequestId) {
        self.calls.insert(request_id, None);
    }

    /// Makes a decision that overrides the known one, even if `clock` is behind.
    fn decide(&self, name: ClientName, is_revoked: bool, clock: WallTime) -> Revocation {
        let earliest = self.latest.get(&name).map_or(0, |known| known.time.0.saturating_add(1));
        Revocation { name, time: clock.max(WallTime(earliest)), is_revoked }
    }
}

impl Endpoint {
    /// Revokes the clients that the configuration lists. A start never lifts a revocation.
    pub(in crate::endpoint) fn revoke_configured(&mut self, now: Time) {
        let revocations = &self.revocations;
        let names = self.shared.settings.revoked_clients.iter().filter(|name| !revocations.is_revoked(**name));
        let decisions = names.map(|&name| revocations.decide(name, true, self.wall_time(now))).collect();
        self.merge_revocations(now, decisions);
    }

    /// Carries out what a change of settings says about clients.
    pub(in crate::endpoint) fn change_revocations(&mut self, now: Time, settings: &Settings) {
        let (Readmission { is_for_all, names }, revocations) = (&settings.readmitted_clients, &self.revocations);
        let readmitted = revocations.revoked().filter(|_| *is_for_all).chain(names.iter().copied());
        let changes = readmitted.map(|name| (name, false)).chain(settings.revoked_clients.iter().map(|&it| (it, true)));
        let decide = |(name, is_revoked)| revocations.decide(name, is_revoked, self.wall_time(now));
        let decisions = BTreeMap::from_iter(changes).into_iter().map(decide).collect();
        self.merge_revocations(now, decisions);
    }

    /// Adopts the decisions that override the known ones. They take effect at once, and are then stored and passed on.
    pub(in crate::endpoint) fn merge_revocations(&mut self, now: Time, mut decisions: Vec<Revocation>) {
        let (latest, mut overridden, mut is_full) = (&mut self.revocations.latest, Vec::new(), false);
        decisions.retain(|decision| match latest.get(&decision.name) {
            Some(known) if known >= decision => false,
            None if latest.len() >= MAX_NAMES => {
                is_full = true;
                false
            }
            _ => {
                overridden.extend(latest.insert(decision.name, *decision));
                true
            }
        });
        if is_full {
            self.fail_revocations(format!("no more than {MAX_NAMES} names can be revoked: rotate the client secret"));
        }
        if decisions.is_empty() {
            return;
        }

        self.close_revoked_clients(now);
        self.revocations.writes += 1;
        self.shared.log.storage.store_revocations(&decisions, overridden);
        for peer in self.shared.peers.connected() {
            self.revocations.unsent.entry(peer).or_default().extend(decisions.iter().map(|decision| decision.name));
        }
    }

    /// Queues every decision for a peer to which this server has just connected.
    pub(in crate::endpoint) fn offer_revocations(&mut self, to: ServerId) {
        let Revocations { latest, unsent, .. } = &mut self.revocations;
        if !latest.is_empty() {
            unsent.insert(to, latest.keys().copied().collect());
        }
    }

    /// Sends queued decisions, as far as the connections have room.
    pub(in crate::endpoint) fn send_revocations(&mut self) {
        let (Revocations { latest, unsent, .. }, peers) = (&mut self.revocations, &mut self.shared.peers);
        unsent.retain(|&to, names| {
            while !names.is_empty() && peers.peer(to).is_some_and(|peer| peer.format >= Format::THIRD) {
                let decisions = Vec::from_iter(names.iter().take(NAMES_PER_MESSAGE).map(|name| latest[name]));
                if !peers.send(ALL_GROUPS, None, (to, None), &PeerMessage::Revocations(decisions.clone())) {
                    return true;
                }
                for decision in decisions {
                    names.remove(&decision.name);
                }
            }
            false
        });
    }

    pub(in crate::endpoint) fn on_revocations_stored(&mut self, error: Option<DiskError>) {
        self.revocations.writes -= 1;
        if let Some(error) = error {
            self.fail_revocations(format!("{error}: a change to `{SETTING}` was not stored. Repeat it"));
        }
        self.answer_revocations();
    }

    fn fail_revocations(&mut self, message: String) {
        self.revocations.failure = (!self.revocations.calls.is_empty()).then(|| message.clone());
        self.shared.warn(message);
    }

    /// Passes on the I/O layer's response to an operator, with the current list in place of the configured one.
    pub(in crate::endpoint) fn on_admin_answer(&mut self, request_id: RequestId, mut answer: OperatorAnswer) {
        if let OperatorAnswer::Settings(settings) = &mut answer
            && let Some((_, value)) = settings.iter_mut().find(|(name, _)| name == SETTING)
        {
            let names = Vec::from_iter(self.revocations.revoked().map(|name| name.to_string()));
            *value = if names.is_empty() { "-".into() } else { names.join(",") };
        }

        match self.revocations.calls.get_mut(&request_id) {
            Some(held) => *held = Some(answer),
            None => self.clients.answered(request_id, answer),
        }
        self.answer_revocations();
    }

    fn answer_revocations(&mut self) {
        let Revocations { writes: 0, calls, failure, .. } = &mut self.revocations else { return };
        let failed = failure.clone().map(|why| OperatorAnswer::Ended(Outcome::NotApplied(NotApplied::Failed(why))));
        calls.retain(|&request_id, held| {
            let Some(answer) = held.take() else { return true };
            self.clients.answered(request_id, failed.clone().unwrap_or(answer));
            false
        });
        failure.take_if(|_| calls.is_empty());
    }
}
