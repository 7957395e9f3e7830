//! Finds the servers of a cluster, and asks the leader of each group for its members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use raft_engine::operator::{Holdings, Operator, OperatorError};
use raft_engine::{Configuration, GroupId, GroupStatus, Member, Role, ServerId};

use crate::arguments::{MemberRef, Target};
use crate::output::{Failure, Output, list};
use crate::survey::{credentials, timeout};

/// How long to wait for the groups that have no leader, which is enough for several elections.
const ELECTION_WAIT: Duration = Duration::from_secs(5);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A server that has responded.
pub(super) struct Server {
    /// The address at which it has responded.
    pub(super) address: String,
    pub(super) holdings: Holdings,
}

/// Where the groups of a cluster are.
#[derive(Default)]
pub(super) struct Layout {
    /// The servers at `--address`, and all servers that share a group with one that has been found.
    pub(super) servers: BTreeMap<ServerId, Server>,
    /// The groups that have a leader, each with that leader's configuration.
    pub(super) groups: BTreeMap<GroupId, Arc<Configuration>>,
    /// Why the other addresses in `--address` have not responded.
    pub(super) errors: Vec<String>,
}

/// A server, and the status of the groups that it leads.
type Response = (Holdings, Vec<(GroupId, GroupStatus)>);

fn ask(operator: &mut Operator, limit: Duration) -> Result<Response, OperatorError> {
    let led = operator.server_status(limit)?.groups.into_iter().filter(|group| group.role == Role::Leader);
    let statuses =
        Vec::from_iter(led.filter_map(|group| Some((group.id, operator.group_status(group.id, limit).ok()?))));
    Ok((operator.holdings(limit)?, statuses))
}

impl Layout {
    /// Reads the layout once no group is in the middle of a change, which an interrupted command may have left behind.
    pub(super) fn read(target: &Target, limit: Duration, output: Output) -> Result<Self, Failure> {
        let (began, mut is_announced) = (Instant::now(), false);
        loop {
            let layout = Self::read_once(target)?;
            let changing = layout.groups.iter().filter(|(_, configuration)| configuration.change.is_some());
            let changing = Vec::from_iter(changing.map(|(group, _)| group));
            if changing.is_empty() && (layout.leaderless().next().is_none() || began.elapsed() >= ELECTION_WAIT) {
                return Ok(layout);
            }

            if !changing.is_empty() && began.elapsed() >= limit {
                return Err(Failure::new(format_args!(
                    "nothing was changed, because these groups are in the middle of a change: {}. Wait for them, or run \
                     `raftctl cancel --group ID`",
                    list(&changing)
                )));
            }
            if !changing.is_empty() && !std::mem::replace(&mut is_announced, true) {
                output.note(format_args!(
                    "waiting for the changes in progress in these groups, which `raftctl cancel` can end: {}",
                    list(&changing)
                ));
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    fn read_once(target: &Target) -> Result<Self, Failure> {
        let (credentials, limit) = (credentials(target)?.1, timeout(&Target { timeout: None, ..target.clone() }));
        let query = |address: &String| {
            Operator::connect_once(address, &credentials, limit).and_then(|mut it| ask(&mut it, limit))
        };

        let (mut layout, mut terms) = (Self::default(), BTreeMap::new());
        let (mut known, mut next) = (BTreeSet::new(), target.address.clone());
        while !next.is_empty() {
            let responses = thread::scope(|scope| {
                let threads = Vec::from_iter(next.iter().map(|address| scope.spawn(move || query(address))));
                Vec::from_iter(threads.into_iter().map(|thread| thread.join().expect("a query does not panic")))
            });

            let (are_given, mut errors) = (known.is_empty(), Vec::new());
            for (address, response) in next.drain(..).zip(responses) {
                known.insert(address.clone());
                match response {
                    Ok(response) => layout.add(address, response, &mut terms),
                    Err(error) => errors.push(error),
                }
            }
            if are_given && layout.servers.is_empty() {
                return Err(Failure::unavailable(list(errors)));
            }
            layout.errors.extend(errors.iter().filter(|_| are_given).map(OperatorError::to_string));

            let copies = layout.servers.values().flat_map(|server| server.holdings.groups.values().flatten());
            let unknown = copies.filter(|it| !layout.servers.contains_key(&it.id) && !known.contains(&it.address));
            next.extend(BTreeSet::from_iter(unknown.map(|member| member.address.clone())));
        }
        Ok(layout)
    }

    /// `terms` has the term of each group's leader, so that a deposed leader is disregarded.
    fn add(&mut self, address: String, (holdings, led): Response, terms: &mut BTreeMap<GroupId, u64>) {
        for (group, GroupStatus { term, configuration, .. }) in led {
            if let Some(configuration) = configuration.filter(|_| terms.get(&group).is_none_or(|known| *known < term)) {
                terms.insert(group, term);
                self.groups.insert(group, configuration);
            }
        }
        self.servers.entry(holdings.server).or_insert(Server { address, holdings });
    }

    /// The groups without a leader, with the members that each copy lists. A group appears once per copy.
    pub(super) fn leaderless(&self) -> impl Iterator<Item = (GroupId, &[Member])> {
        let copies = self.servers.values().flat_map(|server| &server.holdings.groups);
        copies.filter(|(group, _)| !self.groups.contains_key(group)).map(|(group, members)| (*group, &members[..]))
    }

    /// The members of all groups. A server appears once per group.
    pub(super) fn members(&self) -> impl Iterator<Item = &Member> {
        self.groups.values().flat_map(|configuration| &configuration.members)
    }

    /// The ID of a member or vacancy. A name does not refer to the server `except`, which is taking it over.
    pub(super) fn resolve(&self, member: MemberRef, except: Option<ServerId>) -> Result<ServerId, String> {
        let name = match member {
            MemberRef::Id(id) => return Ok(ServerId(id)),
            MemberRef::Name(name) => name,
        };

        let copies = self.servers.values().flat_map(|server| server.holdings.groups.values().flatten());
        let named = |members: &mut dyn Iterator<Item = &Member>| {
            let ids = members.filter(|member| member.name == Some(name)).map(|member| member.id);
            Vec::from_iter(BTreeSet::from_iter(ids.filter(|id| Some(*id) != except)))
        };
        // A server that is being drained may be left with nothing but copies.
        let ids = Some(named(&mut self.members())).filter(|ids| !ids.is_empty());
        match ids.unwrap_or_else(|| named(&mut copies.into_iter()))[..] {
            [id] => Ok(id),
            [] => Err(format!("no group has a member named {name}. If you have drained that server, it is empty")),
            ref ids => Err(format!("servers {} are all named {name}: specify an ID", list(ids))),
        }
    }
}
