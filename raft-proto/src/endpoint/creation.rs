//! Decides when servers with empty directories may create a cluster by bootstrapping its first group.
//!
//! Empty servers cannot tell a first start from an unmounted volume or a wrong path. They therefore wait for an
//! operator's `raftctl init`, which allows the creation for a few seconds and leaves nothing behind that could allow
//! another. A server that already belongs to a cluster bootstraps further groups without asking.
//!
//! Two kinds of groups do not need the operator: one that starts from existing data, and one whose members are all on
//! the loopback interface. Even for those, a server that has met a cluster that runs without it does not take part.

use std::time::Duration;

use crate::storage::{Recovered, Storage};
use crate::stored::Omissions;
use crate::types::{Address, GroupId, Time};

const EMPTY: &str = "this server's data directory is empty, so it is waiting for the cluster to be created. If the \
    cluster is new, run `raftctl init` once. If it has had data, check that the right directories are in place and \
    mounted, or restore a backup";

const OUTSIDER: &str = "this server's data directory is empty, but the cluster has existed before. Put the original \
    directories back, or restore a backup. To give up that data and start an empty cluster, run `raftctl init`";

/// How long the other servers may take to abandon a bootstrap that this one has abandoned.
const ABANDONING: Duration = Duration::from_secs(10);

/// A server's relation to its cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Relation {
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
    relation: Relation,
    /// An operator allows the creation until this time.
    allowed_until: Time,
    /// Until this time, a peer that rejects this directory may be about to abandon its group.
    abandoning_until: Time,
    /// Whether the server has just become a member, so that its other groups can stop waiting.
    is_new_member: bool,
}

impl Creation {
    /// `omitted` are the groups that the directory knows only from a mark.
    pub(crate) fn new(storage: &Storage, directory: &Recovered, omitted: &Omissions, is_marked: bool) -> Self {
        let relation = if directory.groups.iter().any(|stored| !omitted.contains(stored.group)) {
            Relation::Member
        } else if is_marked {
            Relation::Outsider
        } else if storage.deleted_from(GroupId(0), 1).next().is_some() {
            Relation::Member
        } else {
            Relation::Empty
        };
        Self { relation, allowed_until: Time(0), abandoning_until: Time(0), is_new_member: false }
    }

    /// Whether this server may tell the other initial members that it is ready to bootstrap a group.
    pub(crate) fn may_take_part(&self, now: Time) -> bool {
        self.relation != Relation::Outsider || now < self.allowed_until
    }

    /// Explains why this server must not create the bootstrap entry of a group whose members have these addresses.
    /// `is_exempt` means that the group starts from existing data, or that another of its members belongs to a cluster.
    pub(crate) fn obstacle<'a>(
        &self,
        now: Time,
        mut addresses: impl Iterator<Item = &'a str>,
        is_exempt: bool,
    ) -> Option<&'static str> {
        match self.relation {
            _ if now < self.allowed_until => None,
            Relation::Member => None,
            Relation::Empty if is_exempt || addresses.all(is_loopback) => None,
            Relation::Empty => Some(EMPTY),
            Relation::Outsider => Some(OUTSIDER),
        }
    }

    /// Whether the directory has or has had a group.
    pub(crate) fn is_member(&self) -> bool {
        self.relation == Relation::Member
    }

    /// Allows the creation until this time, which replaces any earlier permission.
    pub(crate) fn allow_until(&mut self, until: Time) {
        self.allowed_until = until;
    }

    /// Whether the server has become a member since the last call.
    pub(crate) fn take_new_membership(&mut self) -> bool {
        std::mem::take(&mut self.is_new_member)
    }

    /// Records that the directory is getting a bootstrap entry.
    pub(crate) fn joined(&mut self, storage: &mut Storage) {
        self.forget_cluster(storage);
        self.is_new_member |= std::mem::replace(&mut self.relation, Relation::Member) != Relation::Member;
    }

    /// Records that a peer has a group of the cluster, and does not know this directory.
    pub(crate) fn met_cluster(&mut self, now: Time, storage: &mut Storage) {
        if self.relation == Relation::Empty && now >= self.abandoning_until {
            self.relation = Relation::Outsider;
            storage.mark_outsider();
        }
    }

    /// Records that an operator has abandoned a bootstrap. The servers do that at slightly different times, and the
    /// rejections of the later ones must not make this one an outsider again.
    pub(crate) fn abandoned(&mut self, now: Time, storage: &mut Storage) {
        self.forget_cluster(storage);
        self.abandoning_until = now + ABANDONING;
    }

    /// Undoes [`Creation::met_cluster`].
    fn forget_cluster(&mut self, storage: &mut Storage) {
        if self.relation == Relation::Outsider {
            self.relation = Relation::Empty;
            storage.unmark_outsider();
        }
    }
}

fn is_loopback(address: &str) -> bool {
    Address::parse(address).is_ok_and(Address::is_loopback)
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
