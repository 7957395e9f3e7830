//! Keeps clients informed of their group's lineage, leader and member addresses.
//!
//! Each server advertises its client address in its peer handshakes. Client addresses are therefore not stored in the
//! log and can change without a configuration change. All clients are notified of new addresses. A new leader is
//! announced only together with a response, because idle clients do not need to know and thousands of them would dial
//! it simultaneously.

use super::Clients;
use super::connection::Client;
use crate::client::wire::{Ancestry, Reply, View};
use crate::endpoint::Endpoint;
use crate::types::{Address, ConnectionId, FirstState, GroupId, Member, MemberHealth, ServerId, Time};

/// A group that has clients.
pub(super) struct Served {
    view: View,
    /// The number of leader changes, and the number of other changes.
    versions: (u64, u64),
    /// Whether the current sweep has found a client of this group.
    is_used: bool,
    /// Whether the application accepts commands without validating them.
    pub(super) accepts_all: bool,
}

impl Served {
    /// Marks the group as used and returns whether the client's addresses are out of date. The sweep calls this for
    /// each client.
    pub(super) fn lacks_addresses(&mut self, client: &Client) -> bool {
        self.is_used = true;
        client.view.1 != self.versions.1
    }

    pub(super) fn take_is_used(&mut self) -> bool {
        std::mem::take(&mut self.is_used)
    }
}

impl Clients {
    /// Records the client address that a peer advertised, if any.
    pub(in crate::endpoint) fn learn_address(&mut self, now: Time, peer: ServerId, address: Option<&String>) {
        if self.addresses.get(&peer) != address {
            self.addresses.remove(&peer);
            self.addresses.extend(address.map(|address| (peer, address.clone())));
            self.sweep_at = self.sweep_at.map(|_| now);
        }
    }

    /// Discards the addresses of the servers for which `is_known` returns false.
    pub(in crate::endpoint) fn keep_addresses(&mut self, is_known: impl Fn(ServerId) -> bool) {
        self.addresses.retain(|id, _| is_known(*id));
    }
}

impl Endpoint {
    /// Returns the view of a group, or the reason why this server does not accept clients for it.
    fn view(&self, group: GroupId) -> Result<View, String> {
        let me = self.shared.server.me.id;
        let slot = self.groups.get(group).ok_or_else(|| format!("group {group} is not started on this server"))?;
        if slot.common.life.is_stopped() || !self.shared.server.is_running() {
            return Err(format!("group {group} has stopped on this server"));
        }

        let bootstrapped = slot.common.active().ok_or_else(|| format!("group {group} is not bootstrapped yet"))?;
        // Until the first leader is elected, the other servers may bootstrap the group again. A client that had seen
        // this lineage would then reject theirs.
        if bootstrapped.raft.last().term == 0 {
            return Err("the member has not received any entries from a leader yet".into());
        }
        let first_revision = slot.common.machine.beginning.of(bootstrapped.lineage);
        let first_revision = first_revision.ok_or("the member is still catching up with its group")?;

        let address = |member: &Member| {
            if member.id == me {
                self.shared.settings.client_address.as_ref()
            } else {
                self.clients.addresses.get(&member.id)
            }
        };
        let members = bootstrapped.raft.configuration().members.iter();
        let members = members.filter_map(|member| Some((member.id, dialed_at(address(member)?, &member.address))));
        let (lineage, leader) = (bootstrapped.lineage, bootstrapped.raft.leader());
        Ok(View {
            lineage,
            first_revision,
            leader,
            is_slow: slot.group.health.is_outpaced(),
            members: members.collect(),
            ancestry: Some(Ancestry {
                bootstrap_revision: bootstrapped.bootstrap_entry.last_revision,
                is_from_backup: bootstrapped.origin.is_some_and(|origin| origin.state != FirstState::Application),
            }),
        })
    }

    /// Returns the group's health if its state machine cannot take on any more work.
    pub(super) fn blockage(&self, group: GroupId) -> Option<MemberHealth> {
        use MemberHealth::{Corrupt, Diverged, Outdated, Restoring, StateMachineStalled};
        let slot = self.groups.get(group)?;
        let health = slot.group.health.get(&self.shared.server, &self.shared.log, &slot.common);
        matches!(health, Restoring | StateMachineStalled | Corrupt | Outdated | Diverged).then_some(health)
    }

    fn is_removed(&self, group: GroupId) -> bool {
        self.groups.raft(group).is_some_and(|raft| raft.removed().is_some())
    }

    /// Returns the view for a new client, together with its versions.
    pub(in crate::endpoint) fn view_for_welcome(&mut self, group: GroupId) -> Result<(View, (u64, u64)), String> {
        if let Some(health) = self.blockage(group) {
            return Err(format!("the member cannot serve requests ({health})"));
        }
        let view = self.view(group)?;
        if self.is_removed(group) {
            return Err(format!("this server has been removed from group {group}"));
        }
        let new = || Served { view: view.clone(), versions: (0, 0), is_used: false, accepts_all: false };
        let served = self.clients.served.entry(group).or_insert_with(new);
        served.update(view.clone());
        Ok((view, served.versions))
    }

    /// Updates the view of a group. Returns false if this server no longer serves the group.
    pub(super) fn refresh(&self, group: GroupId, served: &mut Served) -> bool {
        self.view(group).map(|view| served.update(view)).is_ok() && !self.is_removed(group)
    }

    /// Sends a client the view if it has changed.
    pub(super) fn add_view(&mut self, id: ConnectionId) {
        let Some(client) = self.clients.connections.get(&id).and_then(|connection| connection.client()) else { return };
        let Some(served) = self.clients.served.get_mut(&client.group) else { return };
        let leader = self.groups.raft(client.group).and_then(|raft| raft.leader());
        let is_slow = self.groups.get(client.group).is_some_and(|slot| slot.group.health.is_outpaced());
        served.versions.0 += u64::from(std::mem::replace(&mut served.view.leader, leader) != leader);
        served.versions.1 += u64::from(std::mem::replace(&mut served.view.is_slow, is_slow) != is_slow);
        if client.view != served.versions {
            let (view, versions) = (served.view.clone(), served.versions);
            self.clients.send_view(id, view, versions);
        }
    }

    /// Sends a final view before closing, so that even a removed server points its clients to the other members.
    pub(super) fn add_last_view(&mut self, id: ConnectionId) {
        let client = self.clients.connections.get(&id).and_then(|connection| connection.client());
        if let Some(view) = client.and_then(|client| self.view(client.group).ok()) {
            self.clients.send_view(id, view, (0, 0));
        }
    }
}

impl Clients {
    fn send_view(&mut self, id: ConnectionId, view: View, versions: (u64, u64)) {
        self.change(id, |connection| {
            if let Some(client) = connection.client_mut() {
                client.view = versions;
            }
            connection.reply(Reply::View(view));
        });
    }
}

impl Served {
    fn update(&mut self, view: View) {
        self.versions.0 += u64::from(view.leader != self.view.leader);
        self.versions.1 += u64::from((view.is_slow, &view.members) != (self.view.is_slow, &self.view.members));
        self.view = view;
    }
}

/// Returns the address that clients should dial. If a member listens on all interfaces, the host part of its peer
/// address is used.
fn dialed_at(for_clients: &str, for_peers: &str) -> String {
    match (Address::parse(for_clients), Address::parse(for_peers)) {
        (Ok(clients), Ok(peers)) if clients.ip().is_some_and(|ip| ip.is_unspecified()) => {
            format!("{}:{}", peers.host(), clients.port())
        }
        _ => for_clients.into(),
    }
}
