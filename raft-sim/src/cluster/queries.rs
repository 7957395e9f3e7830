//! Read-only questions about the cluster, which faults, scenarios and checkers share.

use std::sync::Arc;

use raft_proto::endpoint::{Endpoint, GroupStatus, Observed, Role};
use raft_proto::types::{Configuration, Index, ServerId};

use crate::cluster::{World, group_id, server_id};

impl World {
    /// The endpoint of a server, if it is running.
    pub(crate) fn endpoint(&self, server: usize) -> Option<&Endpoint> {
        Some(&self.servers[server].process.as_ref()?.endpoint)
    }

    /// The internal group state that a running server exposes to the simulator.
    pub(crate) fn observed(&self, server: usize, group: usize) -> Option<Observed> {
        self.endpoint(server)?.observe(group_id(group))
    }

    /// The group status that a running server reports to its application.
    pub(crate) fn status_of(&self, server: usize, group: usize) -> Option<GroupStatus> {
        self.endpoint(server)?.group_status(group_id(group))
    }

    pub(crate) fn configuration_of(&self, server: usize, group: usize) -> Option<Arc<Configuration>> {
        self.status_of(server, group)?.configuration
    }

    pub(crate) fn is_up(&self, server: usize, group: usize) -> bool {
        self.servers[server].process.as_ref().is_some_and(|process| process.started[group])
    }

    /// The id under which a server runs.
    pub(crate) fn id_of(&self, server: usize) -> ServerId {
        let endpoint = self.endpoint(server).filter(|_| self.profile.has_names());
        endpoint.map_or(server_id(server), |endpoint| endpoint.server_status().id)
    }

    /// Whether a server is a witness. A witness has no application to start its groups and does not receive requests.
    pub(crate) fn is_witness(&self, server: usize) -> bool {
        let place = self.servers.get(server).map_or(server, |it| it.place);
        self.profile.witnesses >> place & 1 == 1
    }

    /// Whether a group stopped on a server because its state differs from the majority's.
    pub(crate) fn has_diverged(&self, server: usize, group: usize) -> bool {
        self.status_of(server, group).is_some_and(|status| status.divergence.is_some() && status.stopped.is_some())
    }

    /// Whether a server's disk, state machines or links stay slow.
    pub(crate) fn is_slow(&self, server: usize) -> bool {
        let this = &self.servers[server];
        !(this.extra_disk_latency + this.extra_apply_latency + self.network.extra_latency[server]).is_zero()
    }

    /// The leader of the group, ignoring witnesses. If several servers consider themselves leader, returns the one with
    /// the highest term.
    pub(crate) fn leader(&self, group: usize) -> Option<usize> {
        let leads = |&server: &usize| {
            self.invariants[group].takes_part(server)
                && !self.is_witness(server)
                && self.invariants[group].view(server).is_some_and(|view| view.role == Role::Leader)
        };
        (0..self.profile.servers).filter(leads).max_by_key(|&server| self.term(server, group))
    }

    pub(crate) fn term(&self, server: usize, group: usize) -> u64 {
        self.invariants[group].view(server).map_or(0, |view| view.term)
    }

    pub(crate) fn state(&self, server: usize, group: usize) -> (Index, u64) {
        let state = self.servers[server].process.as_ref().map(|process| &process.hosts[group].state);
        state.map_or((0, 0), |state| (state.applied, state.digest()))
    }
}
