//! What the operator does about damage that servers cannot repair. It follows docs/guides/operations.md, and uses only what `raftctl` has.
//!
//! A server that refuses its directory is replaced when the faults have ended. A group that can elect no leader, because servers
//! or all copies of an entry are lost, is recovered on one server.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_proto::endpoint::{Endpoint, OpenError, Request as Wish};
use raft_proto::types::{Configuration, Member, MemberChange, Position};

use crate::checkers::history::Request;
use crate::checkers::invariants::{Invariants, at as server_at, is_quorum};
use crate::checkers::violation::Violation;
use crate::cluster::host::State;
use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Checked, Server, World, group_id, server_id};
use crate::exemptions::Exemption;
use crate::network::MAX_SERVERS;
use crate::run::trace::Kind;

/// The operator waits so long for a leader, and for a new server.
pub(crate) const WAIT: Duration = Duration::from_secs(3);

/// What the operator has done.
#[derive(Default)]
pub(crate) struct Remedies {
    /// The servers that have refused their directories, and the successor of each once it is started.
    successors: BTreeMap<usize, Option<usize>>,
    /// A group was recovered on this server from the loss of its quorum, and the operator did not learn that it was done.
    pub(crate) recovering: Option<usize>,
    /// The groups that were recovered after the faults.
    pub(crate) recovered: BTreeSet<usize>,
    /// The groups of which no member has a directory.
    pub(crate) lost: BTreeSet<usize>,
    /// A server refused its directory before any group was bootstrapped, and got an empty one.
    pub(crate) has_emptied_early: bool,
    /// The servers and groups whose hosts have lost their own state, because it differed.
    rebuilt: BTreeSet<(usize, usize)>,
}

impl Remedies {
    pub(crate) fn has_lost_a_server(&self) -> bool {
        !self.successors.is_empty()
    }
}

impl World {
    /// A server does not start. It never does again, unless no group is bootstrapped yet: then it gets an empty directory.
    pub(crate) fn refused_to_start(&mut self, server: usize, error: &OpenError) -> Checked {
        if !self.exemptions.grant(Exemption::RefusedDamage, self.is_rightly_refused(server, error)) {
            let what = format!("server {server} was not opened: {error}");
            return Err(Violation::new("a server starts, unless the disk format lets it refuse its damage", what));
        }
        self.comment(server, format_args!("it does not start: {error}"));
        self.lose_directory(server);
        let this = &mut self.servers[server];
        this.is_gone = self.invariants.iter().any(Invariants::is_bootstrapped);
        self.remedies.has_emptied_early |= !this.is_gone;
        if this.is_gone {
            self.remedies.successors.insert(server, None);
        }
        self.queue.after(Duration::ZERO, Scheduled::Start { server, epoch: this.epoch });
        Ok(())
    }

    /// A server has a bootstrap entry, and the directories that are left of those that it names are no quorum. It cannot tell that
    /// from a later loss of its quorum. If no group is bootstrapped, the operator starts all members with empty directories.
    pub(crate) fn bootstrap_again_if_stuck(&mut self, group: usize) {
        if self.volumes.is_some() || self.invariants.iter().any(Invariants::is_bootstrapped) {
            return;
        }
        let is_left = |member: &Member| self.servers[server_at(member.id)].identity == Some(member.identity);
        let endpoints = (0..self.profile.initial).filter_map(|server| self.endpoint(server));
        let mut named = endpoints.filter_map(|endpoint| endpoint.observe_configurations(group_id(group)).first());
        let is_stuck = named.any(|(_, members)| !is_quorum(members, |id| members.member(id).is_some_and(is_left)));
        if self.exemptions.grant(Exemption::WipedWhileBootstrapping, is_stuck) {
            (0..self.profile.initial).for_each(|server| self.lose_directory(server));
            self.expect_convergence();
        }
    }

    /// `raftctl add NEW --replace OLD` for a member that does not start, while the world has a server left. Returns whether
    /// there is such a member.
    pub(crate) fn replace_refused(&mut self, leader: usize, group: usize, members: &Configuration) -> Checked<bool> {
        let is_refused = |member: &&Member| self.remedies.successors.contains_key(&server_at(member.id));
        let Some(old) = members.members.iter().find(is_refused) else { return Ok(false) };
        // A change that ran out of time has removed its learner, and the group refuses that id.
        let successor = self.remedies.successors[&server_at(old.id)];
        let successor = successor.filter(|&new| !members.removed.contains(&server_id(new)));
        let Some(new) = successor.or_else(|| self.add_server(old.is_witness)) else { return Ok(false) };
        self.remedies.successors.insert(server_at(old.id), Some(new));
        let Some((tag, request_id)) = self.begin_operation(leader, group, Request::Change) else { return Ok(true) };
        let (id, address) = (server_id(new), format!("s{new}:1"));
        let add = MemberChange::Add { id, role: old.role, priority: old.priority, address, metadata: Vec::new() };
        let request = Wish::ChangeMembers { changes: vec![add, MemberChange::Remove { id: old.id }] };
        self.note(leader, Kind::ChangeMembers, [tag, group as u64 + 1, 2]);
        self.ask(leader, group, request_id, request, Some(WAIT))?;
        Ok(true)
    }

    /// Starts a new server with an empty directory.
    fn add_server(&mut self, is_witness: bool) -> Option<usize> {
        let server = Some(self.servers.len()).filter(|&server| server < MAX_SERVERS)?;
        self.profile.servers += 1;
        self.profile.witnesses = self.profile.witnesses & !(1 << server) | u8::from(is_witness) << server;
        self.servers.push(Server::new(&self.profile));
        self.invariants.iter_mut().for_each(Invariants::add_server);
        self.coverage.servers_replaced += 1;
        self.queue.after(Duration::ZERO, Scheduled::Start { server, epoch: 0 });
        Some(server)
    }

    /// A group has had no leader for a while. If damage leaves no server that could be elected: `raftctl recover`.
    pub(crate) fn recover_if_stuck(&mut self, group: usize) -> Checked {
        let left = Vec::from_iter((0..self.profile.servers).filter(|&server| self.active(server, group).is_some()));
        let lacks_a_copy = left.iter().any(|&server| self.lacks_a_copy(server, group));
        let is_damaged = lacks_a_copy || self.remedies.has_lost_a_server();
        if !is_damaged || left.iter().any(|&server| self.could_lead(server, group)) {
            return Ok(());
        }
        self.expect_convergence();
        if self.restart_damaged() {
            return Ok(());
        }
        self.check_operations(group)?;
        self.invariants[group].old_group_elects |= left.iter().any(|&server| self.could_be_elected(server, group));
        (0..self.profile.servers).for_each(|server| self.kill(server));
        let Some((recovered, _)) = self.recover_one_of(group, &left)? else {
            self.exemptions.grant(Exemption::NoDirectoryLeft, true);
            self.remedies.lost.insert(group);
            return Ok(());
        };
        self.exemptions.grant(if lacks_a_copy { Exemption::NoIntactCopy } else { Exemption::MajorityRefused }, true);
        self.remedies.recovered.insert(group);
        // No power cut can undo it any more.
        (self.remedies.recovering, self.may_refuse) = (None, true);
        let others = (0..self.profile.servers).filter(|&other| other != recovered);
        others.for_each(|other| self.invariants[group].is_of_old_group(other));
        Ok(())
    }

    /// The endpoint of a server, if the group runs there.
    fn active(&self, server: usize, group: usize) -> Option<&Endpoint> {
        let endpoint = self.endpoint(server)?;
        let runs = self.invariants[group].takes_part(server) && !endpoint.observe(group_id(group))?.is_stopped;
        runs.then_some(endpoint)
    }

    /// Whether a quorum would vote for a server, and that can repair its log.
    fn could_be_elected(&self, server: usize, group: usize) -> bool {
        let last = |server| Some(self.active(server, group)?.observe(group_id(group))?.last);
        let Some(members) = self.latest_configuration(server, group) else { return false };
        let votes = |id| last(server_at(id)).is_some_and(|own| Some(own) <= last(server));
        members.is_voter(self.id_of(server)) && is_quorum(members, votes) && !self.lacks_a_copy(server, group)
    }

    /// Whether a full server could be elected, at once or after a witness has passed its log on.
    fn could_lead(&self, server: usize, group: usize) -> bool {
        let passes_on = |witness| {
            self.is_witness(witness)
                && self.could_be_elected(witness, group)
                && self.can_continue_log(witness, server, group)
                && self.latest_configuration(witness, group).is_some_and(|it| it.is_voter(self.id_of(server)))
        };
        !self.is_witness(server)
            && !self.lacks_a_copy(server, group)
            && (self.could_be_elected(server, group) || (0..self.profile.servers).any(passes_on))
    }

    /// Whether a witness has a snapshot, or else the log of a server reaches its log start.
    fn can_continue_log(&self, witness: usize, server: usize, group: usize) -> bool {
        let id = group_id(group);
        let observed = |server| self.active(server, group)?.observe(id);
        let has_snapshot =
            self.servers[witness].disk.names().iter().any(|it| it.0.starts_with(&format!("snapshot-{id}-")));
        has_snapshot || observed(witness).zip(observed(server)).is_some_and(|(own, other)| other.last >= own.base)
    }

    fn latest_configuration(&self, server: usize, group: usize) -> Option<&Configuration> {
        Some(&self.active(server, group)?.observe_configurations(group_id(group)).last()?.1)
    }

    /// Whether a server waits for an entry that none of the members that it knows can give it.
    fn lacks_a_copy(&self, server: usize, group: usize) -> bool {
        let id = group_id(group);
        let Some(endpoint) = self.active(server, group) else { return false };
        if self.has_lost_its_snapshot(server, group) {
            return true;
        }
        let Some(index) = endpoint.observe_damage(id).and_then(|(_, blocked)| blocked) else { return false };
        let position = Position { term: endpoint.observe_entry(id, index).map_or(0, |(term, _)| term), index };
        let members = &endpoint.observe_configurations(id).last().expect("the group is bootstrapped").1.members;
        !members.iter().any(|member| self.can_give(server_at(member.id), server, group, position))
    }

    /// Whether a member has an intact copy of an entry, or a snapshot that includes it, and gives it to `server`.
    fn can_give(&self, member: usize, server: usize, group: usize, Position { term, index }: Position) -> bool {
        let (id, Some(endpoint)) = (group_id(group), self.active(member, group)) else { return false };
        let knows = endpoint.observe_configurations(id).iter().any(|(_, it)| it.member(self.id_of(server)).is_some());
        let is_intact = endpoint.observe_damage(id).is_some_and(|(damaged, _)| !damaged.contains(&index));
        let is_in_log = endpoint.observe(id).is_some_and(|observed| index > observed.base.index);
        let has_entry =
            is_intact && is_in_log && endpoint.observe_entry(id, index).is_some_and(|(found, _)| found == term);
        let has_snapshot = endpoint.group_status(id).is_some_and(|status| index <= status.snapshot);
        knows && (has_entry || has_snapshot && !self.has_lost_its_snapshot(member, group))
    }

    /// Whether a server is a witness with a damaged snapshot. It has no state from which it could take another one.
    fn has_lost_its_snapshot(&self, server: usize, group: usize) -> bool {
        let damage = self.status_of(server, group).and_then(|status| status.damage);
        self.is_witness(server) && damage.is_some_and(|damage| damage.contains("snapshot-"))
    }

    /// Restarts a replica that differs without the host's own state, once. Returns whether there is one.
    pub(crate) fn rebuild_diverged(&mut self, group: usize) -> bool {
        let is_due = |&server: &usize| {
            let is_first = !self.remedies.rebuilt.contains(&(server, group));
            is_first && self.servers[server].saved[group].revision > 0 && self.has_diverged(server, group)
        };
        let Some(server) = (0..self.profile.servers).find(is_due) else { return false };
        self.remedies.rebuilt.insert((server, group));
        self.kill(server);
        self.remove_own_state(server, group);
        true
    }

    /// Removes the state that the host of a group keeps on disk, and restarts the server.
    pub(crate) fn remove_own_state(&mut self, server: usize, group: usize) {
        self.exemptions.grant(Exemption::OwnStateRemoved, true);
        self.servers[server].saved[group] = State::default();
        self.queue.after(Duration::ZERO, Scheduled::Restart { server, epoch: self.servers[server].epoch });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Options, Reduction};

    #[test]
    fn the_operator_bootstraps_a_lost_group_again() {
        let reductions = vec![Reduction::Groups, Reduction::Operators, Reduction::Mistake, Reduction::After(1_000)];
        let worlds =
            (0..).map(|seed| World::new(&Options { seed, reductions: reductions.clone(), ..Options::default() }, 0));
        let mut helped = 0;
        for mut world in worlds.filter(|world| world.profile.initial == 2 && world.volumes.is_none()).take(5) {
            // One of two servers loses its directory while only the other has the bootstrap entry.
            let lacks_entry = |world: &World, server| world.status_of(server, 0).is_none_or(|it| it.durable == 0);
            while lacks_entry(&world, 0) && lacks_entry(&world, 1) {
                let next = world.queue.pop().unwrap();
                world.counted_step(next).unwrap();
            }
            world.lose_directory(usize::from(lacks_entry(&world, 1)));
            world.run(None).unwrap();
            helped += u32::from(world.exemptions.used().contains(&Exemption::WipedWhileBootstrapping));
        }
        assert!(helped > 0);
    }
}
