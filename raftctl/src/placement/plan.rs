//! Decides what to change in each group. This module does not perform I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use raft_engine::{Configuration, GroupId, Member, MemberChange, MemberRole, Priority, ServerId};

use super::layout::Layout;
use crate::output::list;

/// The changes that a command makes.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) steps: Vec<Step>,
    /// The copies that an interrupted command has left on servers that are no longer members.
    pub(super) leftovers: Vec<(GroupId, ServerId)>,
    /// The groups that may need a change, but have no leader.
    pub(super) unreachable: BTreeSet<GroupId>,
}

/// The membership change of one group.
#[derive(Debug)]
pub(super) struct Step {
    pub(super) group: GroupId,
    changes: Vec<MemberChange>,
    /// The servers that discard their copies afterward.
    pub(super) discards: Vec<ServerId>,
}

impl Step {
    /// The changes that a configuration does not have yet.
    pub(super) fn remaining(&self, configuration: &Configuration) -> Vec<MemberChange> {
        let is_done = |change: &&MemberChange| match change {
            MemberChange::Add { id, role, .. } => {
                configuration.member(*id).is_some_and(|it| it.role == *role || it.role == MemberRole::Voter)
            }
            MemberChange::Remove { id } => !has_place(configuration, *id),
            MemberChange::SetRole { id, role } => configuration.member(*id).is_some_and(|it| it.role == *role),
            MemberChange::SetAddress { id, address } => {
                configuration.member(*id).is_some_and(|it| it.address == *address)
            }
            _ => unreachable!("a plan has no other changes"),
        };
        self.changes.iter().filter(|change| !is_done(change)).cloned().collect()
    }

    /// Whether someone else has made only a part of this step. The rest alone could leave the group with fewer members.
    pub(super) fn is_overtaken(&self, configuration: &Configuration) -> bool {
        configuration.change.is_none() && ![0, self.changes.len()].contains(&self.remaining(configuration).len())
    }

    /// The servers that this step adds, and their addresses.
    pub(super) fn added(&self) -> impl Iterator<Item = (ServerId, &str)> {
        self.changes.iter().filter_map(|change| match change {
            MemberChange::Add { id, address, .. } => Some((*id, &**address)),
            _ => None,
        })
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&list(self.changes.iter().map(|change| match change {
            MemberChange::Add { id, .. } => format!("add server {id}"),
            MemberChange::Remove { id } => format!("remove server {id}"),
            MemberChange::SetRole { id, .. } => format!("promote server {id}"),
            MemberChange::SetAddress { id, address } => format!("move server {id} to {address}"),
            _ => unreachable!("a plan has no other changes"),
        })))
    }
}

/// A server to add. What is not specified comes from the member that it replaces, or from its other groups.
pub(super) struct Addition {
    pub(super) id: ServerId,
    pub(super) address: String,
    pub(super) role: Option<MemberRole>,
    pub(super) metadata: Option<Vec<u8>>,
}

impl Addition {
    fn change(&self, layout: &Layout, replaced: Option<&Member>) -> MemberChange {
        let known = || Some(layout.members().find(|member| member.id == self.id)?.metadata.clone());
        MemberChange::Add {
            id: self.id,
            role: self.role.or(replaced.map(|member| member.role)).unwrap_or(MemberRole::Voter),
            priority: replaced.map_or(Priority::DEFAULT, |member| member.priority),
            address: self.address.clone(),
            metadata: self.metadata.clone().or_else(known).unwrap_or_default(),
        }
    }
}

fn has_place(configuration: &Configuration, id: ServerId) -> bool {
    configuration.member(id).is_some() || configuration.vacancies.iter().any(|vacancy| vacancy.id == id)
}

/// Plans the changes that `changes_of` returns for each group. `server` limits the command to that server's groups.
fn for_groups(
    layout: &Layout,
    server: Option<ServerId>,
    changes_of: impl Fn(&Configuration) -> Vec<MemberChange>,
) -> Plan {
    let concerned = layout.groups.iter().filter(|(_, it)| server.is_none_or(|id| has_place(it, id)));
    let step = |(&group, configuration): (_, &std::sync::Arc<Configuration>)| {
        let step = Step { group, changes: changes_of(configuration), discards: Vec::new() };
        Some(Step { changes: step.remaining(configuration), ..step }).filter(|step| !step.changes.is_empty())
    };
    Plan {
        steps: concerned.filter_map(step).collect(),
        leftovers: Vec::new(),
        unreachable: unreachable(layout, server),
    }
}

fn unreachable(layout: &Layout, server: Option<ServerId>) -> BTreeSet<GroupId> {
    let is_concerned = |members: &[Member]| server.is_none_or(|id| members.iter().any(|member| member.id == id));
    layout.leaderless().filter(|(_, members)| is_concerned(members)).map(|(group, _)| group).collect()
}

/// Adds a server to every group, or to those of the server that it replaces.
pub(super) fn add(layout: &Layout, addition: &Addition, replaced: Option<ServerId>) -> Result<Plan, String> {
    let id = addition.id;
    if replaced == Some(id) {
        return Err(format!("server {id} cannot replace itself: give the new server another ID"));
    }
    let has_both = |it: &Configuration| {
        replaced.and_then(|old| it.member(old)).is_some_and(|old| {
            old.role == MemberRole::Voter && it.member(id).is_some_and(|new| new.role == MemberRole::Voter)
        })
    };
    if let Some((group, _)) = layout.groups.iter().find(|(_, configuration)| has_both(configuration)) {
        return Err(format!(
            "server {id} is already a voter of group {group}, which would lose one. Use `raftctl drain`"
        ));
    }

    Ok(for_groups(layout, replaced, |configuration| {
        let add = addition.change(layout, replaced.and_then(|old| configuration.member(old)));
        let first = match (configuration.member(id), &add) {
            (Some(_), MemberChange::Add { role: role @ MemberRole::Voter, .. }) => {
                MemberChange::SetRole { id, role: *role }
            }
            _ => add,
        };
        [first].into_iter().chain(replaced.map(|id| MemberChange::Remove { id })).collect()
    }))
}

pub(super) fn remove(layout: &Layout, id: ServerId) -> Plan {
    for_groups(layout, Some(id), |_| vec![MemberChange::Remove { id }])
}

/// Changes a server's address.
pub(super) fn relocate(layout: &Layout, id: ServerId, address: &str) -> Result<Plan, String> {
    if layout.members().all(|member| member.id != id) && unreachable(layout, Some(id)).is_empty() {
        return Err(format!("server {id} is not a member of any group"));
    }
    let change = |_: &Member| MemberChange::SetAddress { id, address: address.into() };
    Ok(for_groups(layout, Some(id), |configuration| configuration.member(id).map(change).into_iter().collect()))
}

/// Where the members of the groups will be once the moves that have been chosen so far are made.
struct Moves<'a> {
    layout: &'a Layout,
    /// For each group, the server that takes the place of each present member. That is usually the member itself.
    places: BTreeMap<GroupId, BTreeMap<ServerId, ServerId>>,
    /// The number of groups on each server that has responded.
    loads: BTreeMap<ServerId, usize>,
}

impl<'a> Moves<'a> {
    fn new(layout: &'a Layout) -> Self {
        let unmoved = |members: &[Member]| members.iter().map(|member| (member.id, member.id)).collect();
        let places = layout.groups.iter().map(|(group, it)| (*group, unmoved(&it.members))).collect();
        let load = |id: &ServerId| (*id, layout.members().filter(|member| member.id == *id).count());
        Self { layout, places, loads: layout.servers.keys().map(load).collect() }
    }

    /// The servers of one kind, least loaded first.
    fn servers(&self, is_witness: bool) -> Vec<(usize, ServerId)> {
        let of_kind = self.loads.iter().filter(|(id, _)| self.layout.servers[id].holdings.is_witness == is_witness);
        Vec::from_iter(BTreeSet::from_iter(of_kind.map(|(id, load)| (*load, *id))))
    }

    fn is_involved(&self, group: GroupId, server: ServerId) -> bool {
        self.places[&group].iter().any(|(from, to)| *from == server || *to == server)
    }

    fn choose(&mut self, group: GroupId, from: ServerId, to: ServerId) {
        self.places.entry(group).or_default().insert(from, to);
        self.loads.entry(from).and_modify(|load| *load -= 1);
        self.loads.entry(to).and_modify(|load| *load += 1);
    }

    /// Moves one voter from a server to another that has at least two groups less. Returns false if none can move.
    fn even_out(&mut self) -> bool {
        let servers = self.servers(false);
        let pairs = servers.iter().rev().flat_map(|from| servers.iter().map(move |to| (from, to)));
        let found = pairs.filter(|(from, to)| from.0 > to.0 + 1).find_map(|(&(_, from), &(_, to))| {
            let may_move = |(group, places): &(&GroupId, &BTreeMap<_, _>)| {
                let is_voter = self.layout.groups[group].is_voter(from) && places.get(&from) == Some(&from);
                is_voter && !self.is_involved(**group, to)
            };
            // A group that keeps most of its members keeps its leader more often.
            let moved = |places: &BTreeMap<ServerId, ServerId>| places.iter().filter(|(from, to)| from != to).count();
            let (&group, _) = self.places.iter().filter(may_move).min_by_key(|(_, places)| moved(places))?;
            Some((group, from, to))
        });
        found.inspect(|&(group, from, to)| self.choose(group, from, to)).is_some()
    }

    /// `server` limits the command to that server's groups.
    fn into_plan(self, server: Option<ServerId>) -> Result<Plan, String> {
        let (layout, mut steps) = (self.layout, Vec::new());
        for (&group, places) in &self.places {
            let mut step = Step { group, changes: Vec::new(), discards: Vec::new() };
            for (&from, &to) in places.iter().filter(|(from, to)| from != to) {
                let replaced = layout.groups[&group].member(from).expect("only members move");
                step.changes.extend([successor(layout, replaced, to)?, MemberChange::Remove { id: from }]);
                step.discards.extend(layout.servers.contains_key(&from).then_some(from));
            }
            steps.extend(Some(step).filter(|step| !step.changes.is_empty()));
        }

        let servers = layout.servers.iter().filter(|(id, _)| server.is_none_or(|server| server == **id));
        let copies = servers.flat_map(|(id, server)| server.holdings.groups.keys().map(move |group| (*group, *id)));
        let is_left =
            |&(group, id): &(GroupId, ServerId)| self.places.contains_key(&group) && !self.is_involved(group, id);
        Ok(Plan { steps, leftovers: copies.filter(is_left).collect(), unreachable: unreachable(layout, server) })
    }
}

/// The change that adds server `id` in place of a member.
fn successor(layout: &Layout, replaced: &Member, id: ServerId) -> Result<MemberChange, String> {
    let known = layout.members().find(|member| member.id == id);
    let address = known.map_or(&layout.servers[&id].address, |member| &member.address).clone();
    if known.is_none() && !replaced.metadata.is_empty() {
        return Err(format!(
            "the members have metadata, but that of server {id} is not known. First add it to one group with `raftctl \
             add {id} {address} --replace {} --metadata TEXT --group ID`",
            replaced.id
        ));
    }
    Ok(Addition { id, address, role: None, metadata: None }.change(layout, Some(replaced)))
}

/// Moves each group of a server to the least loaded server that does not have it yet.
pub(super) fn drain(layout: &Layout, id: ServerId) -> Result<Plan, String> {
    let is_member = layout.members().any(|member| member.id == id) || !unreachable(layout, Some(id)).is_empty();
    if !layout.servers.contains_key(&id) && !is_member {
        return Err(format!("server {id} is not a member of any group, and is not at --address"));
    }

    let mut moves = Moves::new(layout);
    for (&group, member) in layout.groups.iter().filter_map(|(group, it)| Some((group, it.member(id)?))) {
        let Some((_, to)) = moves.servers(member.is_witness).into_iter().find(|(_, to)| !moves.is_involved(group, *to))
        else {
            return Err(format!(
                "no running server can take over group {group}, because all of them are already members. Add a new \
                 server to --address, or shrink the groups with `raftctl remove {id} --all-groups`"
            ));
        };
        moves.choose(group, id, to);
    }
    moves.into_plan(Some(id))
}

/// Moves voters until all full servers have about the same number of groups.
pub(super) fn rebalance(layout: &Layout) -> Result<Plan, String> {
    if let Some(Member { id, address, .. }) = layout.members().find(|member| !layout.servers.contains_key(&member.id)) {
        return Err(format!("server {id} has not responded at {address}. Start it, or replace or drain it"));
    }
    if !layout.errors.is_empty() {
        return Err(format!("not every server in --address has responded: {}", list(&layout.errors)));
    }
    let mut moves = Moves::new(layout);
    while moves.even_out() {}
    moves.into_plan(None)
}
