//! The voters that a group is missing after a restore or a recovery from quorum loss.
//!
//! Both leave a group with one member. The configuration remembers the other voters as *vacancies*, so that named
//! servers can take their places again (`raft/replacement.rs`), and so that the group is not considered healthy until
//! it has as many voters as before. A vacancy never counts toward a quorum.

use serde::{Deserialize, Serialize};

use super::{Configuration, Member, MemberChange, MemberRole, Priority, ServerId, ServerName};

/// The place of a voter that a restore or a recovery left out. It ends when the group gains a voter for it, or when it
/// is removed with [`MemberChange::Remove`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Vacancy {
    /// The former voter's ID.
    pub id: ServerId,
    /// The former voter's name. A server that starts with this name and no data is added to the group.
    pub name: Option<ServerName>,
    /// Whether the former voter was a witness.
    pub is_witness: bool,
    /// The former voter's priority, which a server with its name inherits.
    pub priority: Priority,
}

impl From<&Member> for Vacancy {
    fn from(&Member { id, name, is_witness, priority, .. }: &Member) -> Self {
        Self { id, name, is_witness, priority }
    }
}

impl Vacancy {
    fn belongs_to(&self, member: &Member) -> bool {
        self.id == member.id || self.name.is_some() && self.name == member.name
    }
}

fn voters_in(members: &[Member]) -> impl Iterator<Item = &Member> {
    members.iter().filter(|member| member.role == MemberRole::Voter)
}

/// Gives one of the vacancies to a voter that does not have its own, preferring one of the same kind. A named server
/// never takes the vacancy of another name, because the server with that name may still arrive.
fn fill_any(vacancies: &mut Vec<Vacancy>, voter: &Member) {
    let candidates = vacancies.iter().enumerate().filter(|(_, vacancy)| vacancy.name.is_none() || voter.name.is_none());
    if let Some((at, _)) = candidates.min_by_key(|(_, vacancy)| vacancy.is_witness != voter.is_witness) {
        vacancies.remove(at);
    }
}

impl Configuration {
    /// Returns the vacancy with this name.
    fn vacancy(&self, name: ServerName) -> Option<&Vacancy> {
        self.vacancies.iter().find(|vacancy| vacancy.name == Some(name))
    }

    /// Returns the place that a new server with this name would take, whether it is vacant or held by a member.
    pub(crate) fn place_of(&self, name: ServerName) -> Option<Vacancy> {
        self.named(name).map(Vacancy::from).or(self.vacancy(name).copied())
    }

    /// Whether a member is a learner that will become a voter because its name is vacant.
    pub(crate) fn awaits_vacancy(&self, member: &Member) -> bool {
        member.role == MemberRole::Learner && member.name.is_some_and(|name| self.vacancy(name).is_some())
    }

    /// Returns the vacancies of a group that continues with `member` as its only voter.
    pub(crate) fn vacancies_beside(&self, member: &Member) -> Vec<Vacancy> {
        let mut vacancies = self.vacancies_with(&self.members);
        vacancies.extend(voters_in(&self.members).map(Vacancy::from));

        if vacancies.iter().any(|vacancy| vacancy.belongs_to(member)) {
            vacancies.retain(|vacancy| !vacancy.belongs_to(member));
        } else {
            fill_any(&mut vacancies, member);
        }
        vacancies.truncate(Self::MAX_MEMBERS);
        vacancies
    }

    /// Returns the vacancies that remain when a change ends with these members. A voter that only replaces another
    /// voter does not fill one.
    pub(super) fn vacancies_with(&self, members: &[Member]) -> Vec<Vacancy> {
        let mut vacancies = self.vacancies.clone();
        vacancies.retain(|vacancy| !voters_in(members).any(|voter| vacancy.belongs_to(voter)));
        let filled = self.vacancies.len() - vacancies.len();

        let before = if self.is_joint() { self.outgoing_voters.clone() } else { self.voters().collect() };
        let gained = voters_in(members).count().saturating_sub(before.len() + filled);
        let is_stranger =
            |voter: &&Member| !before.contains(&voter.id) && !self.vacancies.iter().any(|it| it.belongs_to(voter));
        for voter in voters_in(members).filter(is_stranger).take(gained) {
            fill_any(&mut vacancies, voter);
        }
        vacancies
    }

    /// Returns the vacancies with which a change to `target` starts. A vacancy that the change removes while it adds a
    /// voter is being replaced, so it is reserved for that voter and remains if the change is aborted.
    pub(crate) fn vacancies_during(&self, changes: &[MemberChange], target: &[Member]) -> Vec<Vacancy> {
        let mut new_voters = voters_in(target).filter(|voter| !self.is_voter(voter.id));
        let is_removed = |id| self.member(id).is_none() && changes.contains(&MemberChange::Remove { id });
        let remaining = |&vacancy: &Vacancy| {
            if is_removed(vacancy.id) { new_voters.next().map(Vacancy::from) } else { Some(vacancy) }
        };
        self.vacancies.iter().filter_map(remaining).collect()
    }
}
