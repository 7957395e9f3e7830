//! Decides when servers with empty directories may create a cluster by bootstrapping its first group.
//!
//! Empty servers cannot tell a first start from an unmounted volume or a wrong path. They therefore wait for an
//! operator's `raftctl init`, which allows the creation for a few seconds and leaves nothing behind that could allow
//! another. A server that already belongs to a cluster bootstraps further groups without asking.
//!
//! Two kinds of groups do not need the operator: one that starts from existing data, and one whose members are all on
//! the loopback interface. Even for those, a server that has met a cluster that runs without it does not take part.

use core::net::SocketAddr;
use std::collections::BTreeSet;
use std::time::Duration;

use super::stages::Bootstrap;
use crate::client::OperatorAnswer;
use crate::endpoint::Endpoint;
use crate::endpoint::context::Context;
use crate::storage::{Recovered, Storage};
use crate::types::{GroupId, Time};

/// How long one request allows the creation. The operator repeats it for as long as it waits.
const ALLOWED_FOR: Duration = Duration::from_secs(10);

/// The maximum number of addresses in the response to that request.
const MAX_ADDRESSES: usize = 1024;

const EMPTY: &str = "this server's data directory is empty, so it is waiting for the cluster to be created. If the \
    cluster is new, run `raftctl init` once. If it has had data, check that the right directories are in place and \
    mounted, or restore a backup";

const OUTSIDER: &str = "this server's data directory is empty, but the cluster has existed before. Put the original \
    directories back, or restore a backup. To give up that data and start an empty cluster, run `raftctl init`";

/// A server's relation to its cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Standing {
    /// The directory has never had a group.
    Empty,
    /// The directory has never had a group, and the server has met a cluster that runs without it.
    Outsider,
    /// The directory has or has had a group.
    Member,
}

/// Whether this server may bootstrap groups.
#[derive(Debug)]
pub(crate) struct Creation {
    standing: Standing,
    /// An operator allows the creation until this time.
    allowed_until: Time,
    /// Whether the server has just become a member, so that its other groups can stop waiting.
    is_new_member: bool,
}

impl Creation {
    /// `omitted` are the groups that the directory knows only from a mark.
    pub(crate) fn new(storage: &Storage, directory: &Recovered, omitted: &BTreeSet<GroupId>, is_marked: bool) -> Self {
        let standing = if directory.groups.iter().any(|stored| !omitted.contains(&stored.group)) {
            Standing::Member
        } else if is_marked {
            Standing::Outsider
        } else if storage.deleted_from(GroupId(0), 1).next().is_some() {
            Standing::Member
        } else {
            Standing::Empty
        };
        Self { standing, allowed_until: Time(0), is_new_member: false }
    }

    /// Whether this server may tell the other initial members that it is ready to bootstrap a group.
    pub(crate) fn may_take_part(&self, now: Time) -> bool {
        self.standing != Standing::Outsider || now < self.allowed_until
    }

    /// Explains why this server must not create the bootstrap entry of a group whose members have these addresses.
    pub(crate) fn obstacle<'a>(
        &self,
        now: Time,
        mut addresses: impl Iterator<Item = &'a str>,
        has_data: bool,
    ) -> Option<&'static str> {
        match self.standing {
            _ if now < self.allowed_until => None,
            Standing::Member => None,
            Standing::Empty if has_data || addresses.all(is_loopback) => None,
            Standing::Empty => Some(EMPTY),
            Standing::Outsider => Some(OUTSIDER),
        }
    }

    /// Records that the directory is getting a bootstrap entry.
    pub(crate) fn joined(&mut self, storage: &mut Storage) {
        self.forget_cluster(storage);
        self.is_new_member |= std::mem::replace(&mut self.standing, Standing::Member) != Standing::Member;
    }

    /// Records that a peer has a group of the cluster, and does not know this directory.
    pub(crate) fn met_cluster(&mut self, storage: &mut Storage) {
        if self.standing == Standing::Empty {
            self.standing = Standing::Outsider;
            storage.mark_outsider();
        }
    }

    /// Undoes [`Creation::met_cluster`].
    pub(crate) fn forget_cluster(&mut self, storage: &mut Storage) {
        if self.standing == Standing::Outsider {
            self.standing = Standing::Empty;
            storage.unmark_outsider();
        }
    }
}

fn is_loopback(address: &str) -> bool {
    match address.parse::<SocketAddr>() {
        Ok(address) => address.ip().to_canonical().is_loopback(),
        Err(_) => address.rsplit_once(':').is_some_and(|(host, _)| host.eq_ignore_ascii_case("localhost")),
    }
}

impl Context<'_> {
    /// See [`Creation::may_take_part`].
    pub(crate) fn may_take_part(&self) -> bool {
        self.log.creation.may_take_part(self.now)
    }
}

impl Endpoint {
    /// Lets this server create a cluster until the given time, as an operator's request does.
    pub fn allow_creation(&mut self, now: Time, until: Time) {
        if self.shared.log.creation.standing != Standing::Member {
            self.shared.log.creation.allowed_until = until;
            self.for_each_group(now, |group, cx| group.bootstrap.start_over(cx));
        }
    }

    /// Handles an operator's request, which allows the creation or withdraws an earlier permission.
    pub(in crate::endpoint) fn init(&mut self, now: Time, is_allowed: bool) -> OperatorAnswer {
        let is_member = self.shared.log.creation.standing == Standing::Member;
        if is_allowed {
            self.allow_creation(now, now + ALLOWED_FOR);
        } else {
            self.shared.log.creation.allowed_until = now;
        }

        let overrides = &self.shared.settings.peer_addresses;
        let addresses = self.groups.iter().flat_map(|slot| match &slot.group.bootstrap {
            Bootstrap::Bootstrapping(fixed) => {
                fixed.members.iter().map(|it| overrides.get(&it.id).unwrap_or(&it.address).as_str()).collect()
            }
            other => other.initial_addresses(),
        });
        let initial_members = BTreeSet::from_iter(addresses).into_iter().take(MAX_ADDRESSES).map(String::from);
        OperatorAnswer::Creation { is_member, initial_members: initial_members.collect() }
    }

    /// Resumes the bootstraps that were waiting for this server to belong to a cluster.
    pub(in crate::endpoint) fn resume_if_new_member(&mut self, now: Time) {
        if std::mem::take(&mut self.shared.log.creation.is_new_member) {
            self.for_each_group(now, |group, cx| group.bootstrap.resume(cx));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_that_cannot_leave_the_machine_are_loopback() {
        for address in ["127.0.0.1:1", "127.9.8.7:1", "[::1]:1", "[::ffff:127.0.0.1]:1", "localhost:1", "LOCALHOST:1"] {
            assert!(is_loopback(address), "{address}");
        }
        for address in ["0.0.0.0:1", "[::]:1", "192.0.2.1:1", "localhost.example:1", "127.0.0.1.example:1", "a:1"] {
            assert!(!is_loopback(address), "{address}");
        }
    }
}
