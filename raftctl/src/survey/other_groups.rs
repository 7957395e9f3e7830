//! Extends a survey to the other groups of its servers, so that each of them can be diagnosed by the same rules.
//!
//! Each group is surveyed among its own members, which may include servers that the first survey did not reach.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::Duration;

use raft_engine::operator::{Operator, OperatorError};
use raft_engine::{GroupId, GroupStatus, NotApplied, Role};

use super::{Absence, Answer, Inquiry, MAX_ADDRESSES, Survey, absence};
use crate::output::Failure;

/// A server's response about each of its other groups.
struct Listing {
    /// The part that is the same for all groups.
    server: Answer,
    /// The status of each group, with the metrics that show how far its followers are behind.
    groups: BTreeMap<GroupId, (GroupStatus, Vec<String>)>,
}

impl Listing {
    fn answer(&self, group: GroupId) -> Answer {
        let (group, metrics) = self.groups.get(&group).cloned().unzip();
        Answer { group, metrics: metrics.unwrap_or_default(), ..self.server.clone() }
    }
}

type Listings = BTreeMap<String, Result<Listing, Absence>>;

/// Adds a survey of every other group that one of the survey's servers has started.
pub(super) fn add(survey: &mut Survey, inquiry: &Inquiry) -> Result<(), Failure> {
    let mut listings = Listings::new();
    // If another server has taken a member's address, that address has both an absence and a response.
    let (absent, present) = survey.servers.iter().partition::<Vec<_>, _>(|asked| asked.result.is_err());
    let known = absent.into_iter().chain(present).map(|asked| (asked.address.clone(), Some(asked.result.clone())));
    let mut to_ask = BTreeMap::new();
    to_ask.extend(known);

    while !to_ask.is_empty() && listings.len() < survey.servers.len() + MAX_ADDRESSES {
        listings.extend(list_all(inquiry, to_ask)?);
        let statuses = listings.values().flatten().flat_map(|listing| listing.groups.values());
        let unknown = statuses.flat_map(|(status, _)| addresses(status)).filter(|it| !listings.contains_key(*it));
        let unknown = BTreeSet::from_iter(unknown).into_iter().take(MAX_ADDRESSES);
        to_ask = unknown.map(|address| (address.clone(), None)).collect();
    }

    // A group's servers are those that run it, and the members that any of those list.
    let mut servers: BTreeMap<GroupId, BTreeSet<&String>> = BTreeMap::new();
    for (address, listing) in &listings {
        for (&group, (status, _)) in listing.iter().flat_map(|listing| &listing.groups) {
            servers.entry(group).or_default().extend(addresses(status).chain([address]));
        }
    }

    let survey_of = |(group, addresses): (GroupId, BTreeSet<&String>)| {
        let result_of = |address: &String| {
            let result = listings.get(address)?.as_ref().map(|listing| listing.answer(group));
            Some((address.clone(), result.map_err(Absence::clone)))
        };
        survey.of_other_group(group, addresses.into_iter().filter_map(result_of).collect())
    };
    survey.others = servers.into_iter().map(survey_of).collect();
    survey.highest_id = survey.others.iter().map(|other| other.highest_id).fold(survey.highest_id, Ord::max);
    for other in &mut survey.others {
        other.highest_id = survey.highest_id;
    }

    let failure = |address: &String| Some((address.clone(), listings.get(address)?.as_ref().err()?.clone()));
    survey.unlisted = survey.answers().filter_map(|(asked, _)| failure(&asked.address)).collect();
    Ok(())
}

fn addresses(status: &GroupStatus) -> impl Iterator<Item = &String> {
    status.configuration.iter().flat_map(|configuration| &configuration.members).map(|member| &member.address)
}

/// Queries servers concurrently. Each comes with its result from the first survey, if it was part of that.
fn list_all(
    inquiry: &Inquiry,
    servers: BTreeMap<String, Option<Result<Answer, Absence>>>,
) -> Result<Listings, Failure> {
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for (address, known) in servers {
            threads.push(thread::Builder::new().spawn_scoped(scope, move || {
                let listed = match known {
                    Some(Err(absence)) => return Ok((address, Err(absence))),
                    Some(Ok(answer)) => list(inquiry, &address, answer),
                    None => inquiry.ask(&address).and_then(|answer| list(inquiry, &address, answer)),
                };
                match listed {
                    Ok(listing) => Ok((address, Ok(listing))),
                    Err(error) => absence(error).map(|absence| (address, Err(absence))),
                }
            })?);
        }
        threads.into_iter().map(|thread| thread.join().expect("a query does not panic")).collect()
    })
}

fn list(inquiry: &Inquiry, address: &str, answer: Answer) -> Result<Listing, OperatorError> {
    let mut ids = answer.groups.iter().map(|summary| summary.id).filter(|id| *id != inquiry.group).peekable();
    let mut groups = BTreeMap::new();
    if ids.peek().is_some() {
        let mut operator = Operator::connect(address, &inquiry.credentials, inquiry.timeout)?;
        for id in ids {
            groups.extend(describe(&mut operator, id, inquiry.timeout)?.map(|described| (id, described)));
        }
    }

    let server = Answer { group: None, is_deleted: false, events: Vec::new(), metrics: Vec::new(), ..answer };
    Ok(Listing { server, groups })
}

/// Returns `None` if the group has been stopped or deleted since it was listed.
fn describe(
    operator: &mut Operator,
    group: GroupId,
    timeout: Duration,
) -> Result<Option<(GroupStatus, Vec<String>)>, OperatorError> {
    let status = match operator.group_status(group, timeout) {
        Err(OperatorError::NotApplied(NotApplied::InvalidState(_) | NotApplied::Deleted)) => return Ok(None),
        status => status?,
    };

    let is_ahead = status.followers.iter().any(|&(_, durable)| durable < status.commit_index);
    let metrics = if status.role == Role::Leader && is_ahead { operator.metrics(group, timeout)? } else { Vec::new() };
    Ok(Some((status, metrics)))
}
