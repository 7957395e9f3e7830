//! Abandons a bootstrap that cannot finish, typically because a directory that its entry lists has been lost.
//!
//! An operator asks every reachable server to stop the group and discard its bootstrap entry. When the applications
//! start the group again, they bootstrap it as if for the first time. Other groups are not affected.
//!
//! Architecture invariant: abandoning never makes a server forget a vote or an acknowledged entry. It is allowed only
//! while the log ends at the bootstrap entry, and it keeps the term and vote. If the server obtains the same entry
//! again later, it is therefore in the same state as before.

use crate::endpoint::context::Context;
use crate::types::{Configuration, FIRST_INDEX, GroupStatus, Identity, NotApplied, ServerId};

/// Whether a group's bootstrap can be abandoned.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Abandonment {
    /// The group cannot have committed a command.
    Safe,
    /// These members did not respond with their original directories, and may have committed commands or continue the
    /// group elsewhere.
    Risky(Vec<ServerId>),
    /// This server has had a leader, or has stored the data from which the group starts.
    TooLate(ServerId),
}

impl Abandonment {
    /// Assesses a group from the ID, directory identity and group status of every server that responded.
    pub fn assess(servers: &[(ServerId, Identity, &GroupStatus)]) -> Self {
        let has_had_leader = |status: &GroupStatus| status.leader.is_some() || status.last_index > FIRST_INDEX;
        if let Some(&(id, ..)) = servers.iter().find(|(.., status)| has_had_leader(status)) {
            return Self::TooLate(id);
        }

        let risk = |Configuration { members, .. }: &Configuration| {
            let has_responded = |id, identity| servers.iter().any(|server| (server.0, server.1) == (id, identity));
            let unknown = members.iter().filter(|member| !has_responded(member.id, member.identity));
            let unknown = Vec::from_iter(unknown.map(|member| member.id));
            // In a small group, one named server can convince another that its entry was chosen (`named.rs`), even
            // after its name has moved to a new directory.
            let is_one_enough = members.len() <= 3 && members.iter().any(|member| member.name.is_some());
            (2 * unknown.len() > members.len() || is_one_enough && !unknown.is_empty()).then_some(unknown)
        };
        let mut configurations = servers.iter().filter_map(|(.., status)| status.configuration.as_deref());
        configurations.find_map(risk).map_or(Self::Safe, Self::Risky)
    }
}

/// Checks that this server may abandon the group's bootstrap now.
pub(crate) fn check(cx: &Context<'_>) -> Result<(), NotApplied> {
    if !cx.server.takes_part() || cx.common.life.is_deleted() {
        return Err(NotApplied::Stopped);
    }

    let last = cx.common.bootstrapped.as_ref().map_or(0, |bootstrapped| bootstrapped.raft.last().index);
    if last > FIRST_INDEX || cx.common.leader().is_some() {
        return Err(NotApplied::InvalidState(format!(
            "the bootstrap of group {} cannot be abandoned, because server {} has had a leader or stores the group's \
             data: run `raftctl status` for advice",
            cx.id(),
            cx.me()
        )));
    }

    let is_writing = cx.log.storage.last_index(cx.id()) != last;
    if is_writing || cx.common.life.is_unloading() { Err(NotApplied::Busy) } else { Ok(()) }
}
