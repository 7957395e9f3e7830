//! What clients are told of their group: its lineage, its leader, and the addresses of its members.
//!
//! Each server names its address for clients in its handshakes with peers. So the log has none, and a member that moves needs no
//! change of the configuration for it. All clients hear of new addresses. They hear of a new leader only with an answer: idle
//! clients have no use for it, and thousands of them would dial it at once.

use super::Clients;
use super::connection::Client;
use crate::client::wire::{Reply, View, write_frame};
use crate::endpoint::Endpoint;
use crate::types::{ConnectionId, FIRST_INDEX, GroupId, Member, ServerId, Time};

/// A group that has clients.
pub(super) struct Served {
    view: View,
    /// How often its leader has changed, and how often its addresses have.
    versions: (u64, u64),
    /// The sweep has met a client of it.
    is_used: bool,
    /// The host has no check of commands.
    pub(super) accepts_all: bool,
}

impl Served {
    /// The sweep meets a client: whether it must be told the view.
    pub(super) fn lacks_addresses(&mut self, client: &Client) -> bool {
        self.is_used = true;
        client.view.1 != self.versions.1
    }

    pub(super) fn take_is_used(&mut self) -> bool {
        std::mem::take(&mut self.is_used)
    }
}

impl Clients {
    /// A peer has named its address for clients, or none.
    pub(in crate::endpoint) fn learn_address(&mut self, now: Time, peer: ServerId, address: Option<&String>) {
        if self.addresses.get(&peer) != address {
            self.addresses.remove(&peer);
            self.addresses.extend(address.map(|address| (peer, address.clone())));
            self.sweep_at = self.sweep_at.map(|_| now);
        }
    }

    /// Forgets the addresses of other servers than these.
    pub(in crate::endpoint) fn keep_addresses(&mut self, is_known: impl Fn(ServerId) -> bool) {
        self.addresses.retain(|id, _| is_known(*id));
    }
}

impl Endpoint {
    /// The view of a group, or why this server takes no clients of it.
    fn view(&self, group: GroupId) -> Result<View, String> {
        let me = self.shared.server.me.id;
        let slot = self.groups.get(group).ok_or_else(|| format!("group {group} is not started on this server"))?;
        if slot.common.stopped.is_some() || !self.shared.server.is_running() {
            return Err(format!("group {group} has stopped on this server"));
        }
        let bootstrapped = slot.common.active().ok_or_else(|| format!("group {group} is not bootstrapped yet"))?;
        // Before the first leader, the other servers may bootstrap the group again. A client of this lineage would refuse theirs.
        if bootstrapped.raft.last().index <= FIRST_INDEX {
            return Err("the member has no entry of a leader yet".into());
        }
        let first_revision = slot.common.machine.beginning.of(bootstrapped.lineage);
        let first_revision = first_revision.ok_or("the member is still catching up with its group")?;
        let address = |member: &Member| match member.id == me {
            true => self.shared.settings.client_address.as_ref(),
            false => self.clients.addresses.get(&member.id),
        };
        let members = bootstrapped.raft.configuration().members.iter();
        let members = members.filter_map(|member| Some((member.id, dialled_at(address(member)?, &member.address))));
        let (lineage, leader) = (bootstrapped.lineage, bootstrapped.raft.leader());
        Ok(View { lineage, first_revision, leader, members: members.collect() })
    }

    fn is_removed(&self, group: GroupId) -> bool {
        self.groups.raft(group).is_some_and(|raft| raft.removed().is_some())
    }

    /// The view for a new client, and its versions.
    pub(in crate::endpoint) fn view_for_welcome(&mut self, group: GroupId) -> Result<(View, (u64, u64)), String> {
        let view = self.view(group)?;
        if self.is_removed(group) {
            return Err(format!("group {group} has removed this server"));
        }
        let new = || Served { view: view.clone(), versions: (0, 0), is_used: false, accepts_all: false };
        let served = self.clients.served.entry(group).or_insert_with(new);
        served.update(view.clone());
        Ok((view, served.versions))
    }

    /// Brings the view of a group up to date. Returns false if this server serves the group no more.
    pub(super) fn refresh(&self, group: GroupId, served: &mut Served) -> bool {
        self.view(group).map(|view| served.update(view)).is_ok() && !self.is_removed(group)
    }

    /// Tells a client the view, if it has changed.
    pub(super) fn add_view(&mut self, id: ConnectionId) {
        let Some(client) = self.clients.connections.get(&id).and_then(|connection| connection.client()) else { return };
        let Some(served) = self.clients.served.get_mut(&client.group) else { return };
        let leader = self.groups.raft(client.group).and_then(|raft| raft.leader());
        served.versions.0 += u64::from(std::mem::replace(&mut served.view.leader, leader) != leader);
        if client.view != served.versions {
            let (view, versions) = (served.view.clone(), served.versions);
            self.clients.tell(id, view, versions);
        }
    }

    /// A removed server still tells its clients where the others are.
    pub(super) fn add_last_view(&mut self, id: ConnectionId) {
        let client = self.clients.connections.get(&id).and_then(|connection| connection.client());
        if let Some(view) = client.and_then(|client| self.view(client.group).ok()) {
            self.clients.tell(id, view, (0, 0));
        }
    }
}

impl Clients {
    fn tell(&mut self, id: ConnectionId, view: View, versions: (u64, u64)) {
        self.change(id, |connection| {
            connection.client_mut().into_iter().for_each(|client| client.view = versions);
            write_frame(&Reply::View(view), &mut connection.output);
        });
    }
}

impl Served {
    fn update(&mut self, view: View) {
        self.versions.0 += u64::from(view.leader != self.view.leader);
        self.versions.1 += u64::from(view.members != self.view.members);
        self.view = view;
    }
}

/// A member that listens on all interfaces is dialled at the host by which its peers know it.
fn dialled_at(for_clients: &str, for_peers: &str) -> String {
    match (for_clients.rsplit_once(':'), for_peers.rsplit_once(':')) {
        (Some(("0.0.0.0" | "[::]", port)), Some((host, _))) => format!("{host}:{port}"),
        _ => for_clients.into(),
    }
}
