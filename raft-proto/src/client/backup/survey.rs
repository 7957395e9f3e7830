//! Determines which groups exist and which clients are revoked, from the data directories of the given servers and of
//! the members and contacts that they list.
//!
//! No server has a list of all groups, so the result is the union of what the responding servers have. A group with a
//! committed entry is on a majority of its voters. The union is therefore trusted only if the other servers are too few
//! to be such a majority, judging by the size of the known groups. One member may always be down.

use std::collections::{BTreeMap, VecDeque};

use super::fetch::{Fetch, Source};
use super::{Answers, IncompleteBackup, Plan, Query, describe};
use crate::client::{Inventory, OperatorAnswer, OperatorRequest, Stored, StoredLog};
use crate::storage::AbsentGroups;
use crate::types::{
    ClientName, FIRST_INDEX, GroupId, Identity, Lineage, Member, MemberRole, NotApplied, Outcome, Revocation, ServerId,
    TERMS_PER_AGE,
};

/// A server that has listed its groups.
#[derive(Debug)]
pub(super) struct Server {
    pub(super) address: String,
    pub(super) id: ServerId,
    identity: Identity,
    is_witness: bool,
    /// How often the server has failed to provide a group.
    pub(super) failures: u64,
}

/// What the servers have of one group.
#[derive(Debug, Default)]
struct Found {
    /// The logs, each with the index of its server.
    logs: Vec<(usize, StoredLog)>,
    tombstones: Vec<Lineage>,
    is_omitted: bool,
    /// Whether a server has discarded its copy.
    has_moved: bool,
}

impl Found {
    /// Whether the group may have data, although none of the servers so far does.
    fn is_elsewhere(&self) -> bool {
        self.logs.is_empty() && self.tombstones.is_empty() && !self.is_omitted
    }

    /// The logs of the lineages that have not been deleted.
    fn live_logs(&self) -> impl Iterator<Item = &(usize, StoredLog)> {
        self.logs.iter().filter(|(_, log)| !self.tombstones.contains(&log.lineage))
    }

    /// The most up-to-date log, which has the best knowledge of the members.
    fn latest(&self) -> Option<&StoredLog> {
        self.live_logs().map(|(_, log)| log).max_by_key(|log| log.last)
    }
}

fn voters(log: &StoredLog) -> impl Iterator<Item = &Member> {
    log.members.iter().filter(|member| member.role == MemberRole::Voter)
}

/// Whether `log` has not been left behind by a recovery or a restore that led to `latest`.
fn is_current(log: &StoredLog, latest: &StoredLog) -> bool {
    let age = |log: &StoredLog| log.last.term / TERMS_PER_AGE;
    log.lineage == latest.lineage || age(log) == age(latest)
}

/// What the current server is asked for next.
#[derive(Debug)]
enum Question {
    /// The decisions about the client names that follow this one.
    Revocations(Option<ClientName>),
    /// The groups that follow the pages that the server has sent so far, which are combined into one.
    Groups(Option<Inventory>),
    /// Where the server looks for the groups that it has started but does not have.
    Contacts,
}

impl Default for Question {
    fn default() -> Self {
        Self::Revocations(None)
    }
}

/// Appends the addresses that are not in the list yet.
fn extend<'a>(list: &mut Vec<String>, addresses: impl IntoIterator<Item = &'a String>) {
    for address in addresses {
        if !list.contains(address) {
            list.push(address.clone());
        }
    }
}

/// The servers and their groups.
#[derive(Debug, Default)]
pub(super) struct Survey {
    /// The addresses to ask. The first `asked` of them are done.
    addresses: Vec<String>,
    asked: usize,
    question: Question,
    pub(super) servers: Vec<Server>,
    /// The addresses that did not respond, each with the reason.
    silent: Vec<(String, String)>,
    groups: BTreeMap<GroupId, Found>,
    /// The addresses at which the servers look for the groups that they do not have.
    contacts: Vec<String>,
    /// The latest decision about each client name.
    revocations: BTreeMap<ClientName, Revocation>,
}

impl Survey {
    pub(super) fn new(addresses: &[String]) -> Self {
        let mut survey = Self::default();
        extend(&mut survey.addresses, addresses);
        survey
    }

    /// Returns the next query, or `None` if all servers have been asked.
    pub(super) fn query(&mut self, plan: &Plan) -> Option<Query> {
        if self.asked == self.addresses.len() && plan.finds_members {
            let missing = self.missing_members();
            extend(&mut self.addresses, &missing);
            if self.groups.values().any(Found::is_elsewhere) {
                extend(&mut self.addresses, &self.contacts);
            }
        }

        let (server, request) = match &self.question {
            &Question::Revocations(after) => (None, OperatorRequest::Revocations { after }),
            Question::Contacts => (None, OperatorRequest::Init { is_allowed: false }),
            Question::Groups(None) => (None, OperatorRequest::Inventory { from: GroupId(0) }),
            Question::Groups(Some(pages)) => {
                (Some(pages.server), OperatorRequest::Inventory { from: pages.next.unwrap_or(GroupId(0)) })
            }
        };
        let address = self.addresses.get(self.asked)?.clone();
        Some(Query { address, server, requests: vec![(GroupId(0), request)], timeout: plan.timeout })
    }

    /// Handles the result of [`Survey::query`].
    pub(super) fn answered(&mut self, answers: Answers) {
        let address = self.addresses[self.asked].clone();
        let next = answers.and_then(|mut answers| match std::mem::take(&mut self.question) {
            Question::Revocations(after) => self.add_revocations(after, answers.pop()).map(Some),
            Question::Groups(earlier) => self.add_page(&address, earlier, answers.pop()),
            Question::Contacts => {
                // A release that lacks the request rejects it.
                if let Some(OperatorAnswer::Creation { initial_members, .. }) = answers.pop() {
                    extend(&mut self.contacts, &initial_members);
                }
                Ok(None)
            }
        });

        match next {
            Ok(Some(question)) => self.question = question,
            done => {
                self.silent.extend(done.err().map(|reason| (address, reason)));
                (self.asked, self.question) = (self.asked + 1, Question::default());
            }
        }
    }

    fn add_revocations(
        &mut self,
        after: Option<ClientName>,
        answer: Option<OperatorAnswer>,
    ) -> Result<Question, String> {
        let page = match answer {
            Some(OperatorAnswer::Revocations(page)) if page.iter().all(|it| Some(it.name) > after) => page,
            // A release that lacks the request does not store revocations either.
            Some(OperatorAnswer::Ended(Outcome::NotApplied(NotApplied::InvalidState(_)))) => Vec::new(),
            other => return Err(describe(other)),
        };

        for &decision in &page {
            let latest = self.revocations.entry(decision.name).or_insert(decision);
            *latest = decision.max(*latest);
        }
        Ok(match page.get(OperatorRequest::REVOCATIONS_PER_ANSWER - 1) {
            Some(last) => Question::Revocations(Some(last.name)),
            None => Question::Groups(None),
        })
    }

    /// Returns `None` if the server has nothing more to tell.
    fn add_page(
        &mut self,
        address: &str,
        earlier: Option<Inventory>,
        answer: Option<OperatorAnswer>,
    ) -> Result<Option<Question>, String> {
        let from = earlier.as_ref().and_then(|pages| pages.next);
        let mut page = match answer {
            Some(OperatorAnswer::Inventory(page)) if page.next.is_none() || page.next > from => page,
            other => return Err(describe(other)),
        };

        let mut groups = earlier.map(|pages| pages.groups).unwrap_or_default();
        groups.append(&mut page.groups);
        let pages = Inventory { groups, ..page };
        if pages.next.is_some() {
            return Ok(Some(Question::Groups(Some(pages))));
        }

        // A server without any data may be waiting for `raftctl init`, whose permission the question would withdraw.
        let has_data = pages.groups.iter().any(|(_, stored)| *stored != Stored::Nothing);
        let is_waiting = pages.groups.iter().any(|(_, stored)| *stored == Stored::Nothing);
        self.add(address.into(), pages);
        Ok((has_data && is_waiting).then_some(Question::Contacts))
    }

    fn add(&mut self, address: String, Inventory { server: id, identity, is_witness, groups, .. }: Inventory) {
        for (group, stored) in groups {
            let found = self.groups.entry(group).or_default();
            match stored {
                Stored::Nothing => {}
                Stored::Moved => found.has_moved = true,
                Stored::Omitted => found.is_omitted = true,
                Stored::Deleted(lineage) => found.tombstones.push(lineage),
                Stored::Log(log) => found.logs.push((self.servers.len(), log)),
            }
        }
        self.servers.push(Server { address, id, identity, is_witness, failures: 0 });
    }

    /// Describes the servers that did not respond.
    pub(super) fn reasons(&self) -> Vec<String> {
        self.silent.iter().map(|(address, reason)| format!("{address}: {reason}")).collect()
    }

    /// Describes the full servers that are still running a group as it was before a recovery or a restore. They may
    /// have acknowledged commands, which the backup does not include.
    pub(super) fn left_behind(&self, group: GroupId) -> Vec<String> {
        let Some((found, latest)) = self.groups.get(&group).and_then(|found| Some((found, found.latest()?))) else {
            return Vec::new();
        };
        let describe = |(server, _): &(usize, StoredLog)| {
            format!(
                "server {} is still running group {group} as it was before a recovery or a restore. The backup does \
                 not include any commands that it has accepted since: stop it, and see `raftctl status`",
                self.servers[*server].id
            )
        };
        let is_left_behind = |(server, log): &&(usize, StoredLog)| {
            log.is_running && !is_current(log, latest) && !self.servers[*server].is_witness
        };
        found.live_logs().filter(is_left_behind).map(describe).collect()
    }

    /// Returns the groups to copy, and the groups that the backup will not contain.
    pub(super) fn conclude(&self, plan: &Plan) -> Result<(VecDeque<Fetch>, AbsentGroups), IncompleteBackup> {
        let is_unknown = |group: &&GroupId| !self.groups.contains_key(group);
        let unknown = plan.groups.iter().find(is_unknown);
        let may_miss_groups = if plan.groups.is_empty() { self.may_hide_groups(plan) } else { unknown.is_some() };
        if self.servers.is_empty() || may_miss_groups && !self.silent.is_empty() {
            return Err(IncompleteBackup::Unreachable { reasons: self.reasons() });
        }
        if let Some(&group) = unknown {
            return Err(IncompleteBackup::UnknownGroup(group));
        }

        let (mut fetches, mut absent) = (VecDeque::new(), AbsentGroups::default());
        for (&group, found) in &self.groups {
            let is_selected = (plan.groups.is_empty() || plan.groups.contains(&group)) && !plan.except.contains(&group);
            match (found.latest().filter(|log| self.may_have_data(log)), found.tombstones.first()) {
                (Some(latest), _) if is_selected => fetches.push_back(Fetch::new(group, self.sources(found, latest))),
                (Some(_), _) => absent.omitted.push(group),
                (None, Some(&lineage)) => absent.deleted.push((group, lineage)),
                (None, None) if found.has_moved && is_selected => return Err(IncompleteBackup::Moved(group)),
                (None, None) if found.is_omitted || found.has_moved => absent.omitted.push(group),
                (None, None) => {}
            }
        }

        absent.revocations = self.revocations.values().copied().collect();
        absent.unchecked = self.missing_members();
        extend(&mut absent.unchecked, self.silent.iter().map(|(address, _)| address));
        Ok((fetches, absent))
    }

    /// Whether a member has not responded, and no other server has taken over its address.
    fn is_missing(&self, member: &Member) -> bool {
        !self.servers.iter().any(|server| server.identity == member.identity || server.address == member.address)
    }

    /// The addresses of the missing members of all groups.
    fn missing_members(&self) -> Vec<String> {
        let members = self.groups.values().filter_map(Found::latest).flat_map(|log| &log.members);
        let mut addresses = Vec::new();
        extend(&mut addresses, members.filter(|member| self.is_missing(member)).map(|member| &member.address));
        addresses
    }

    /// Whether the servers that did not respond could be a majority of a group that the others do not have.
    fn may_hide_groups(&self, plan: &Plan) -> bool {
        let selected = self.groups.iter().filter(|(group, _)| !plan.except.contains(group));
        let logs = Vec::from_iter(selected.filter_map(|(_, found)| found.latest()));
        let minority = logs.iter().map(|log| voters(log).count() / 2).min().unwrap_or(0);

        let mut missing_voters = Vec::new();
        let missing = logs.iter().flat_map(|log| voters(log)).filter(|voter| self.is_missing(voter));
        extend(&mut missing_voters, missing.map(|voter| &voter.address));

        // A given address that no group lists is either another name for a missing member, or an unknown server.
        let missing_members = self.missing_members();
        let is_other = |address: &String| missing_voters.contains(address) || !missing_members.contains(address);
        let silent = self.silent.iter().filter(|(address, _)| plan.addresses.contains(address) && is_other(address));

        missing_voters.len() > minority.max(1) || silent.count() > minority.max(missing_voters.len())
    }

    /// Whether a group may have committed anything. If the most up-to-date log ends with the bootstrap entry, that
    /// would have required a majority of voters whose directories have not been seen.
    fn may_have_data(&self, latest: &StoredLog) -> bool {
        let is_unseen = |voter: &&Member| !self.servers.iter().any(|server| server.identity == voter.identity);
        latest.last.index > FIRST_INDEX || voters(latest).filter(is_unseen).count() > voters(latest).count() / 2
    }

    /// The servers that may provide a group. Those that a recovery or a restore has left behind are not among them.
    fn sources(&self, found: &Found, latest: &StoredLog) -> Vec<Source> {
        let logs =
            found.live_logs().filter(|(server, log)| is_current(log, latest) && !self.servers[*server].is_witness);
        let is_member = |server: usize| latest.members.iter().any(|it| it.identity == self.servers[server].identity);
        logs.map(|(server, log)| Source::new(*server, log, is_member(*server))).collect()
    }
}
