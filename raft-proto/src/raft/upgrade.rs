//! Upgrades of a group's format and application version. This extension to Raft resembles the machine versions of
//! RabbitMQ's Ra, with a waiting period as in CockroachDB.
//!
//! Both numbers are stored in the configuration. The caller tracks which versions each member has announced, and
//! reports what all of them support.
//!
//! - The application version is raised immediately, one step at a time. Each step is an entry that consumes a revision.
//! - The group switches to evaluation immediately, which also raises the format if necessary.
//! - The format is raised once all members have supported a newer one for a waiting period. The configuration records
//!   when the period started, so elections and restarts do not reset it. Downgrading a member to an older release does.
//! - An upgrade takes effect when it is committed. Until then, it blocks other changes just as a membership change
//!   does.
//! - A member that was downgraded just before an upgrade does not accept the upgrade entry. If the remaining members do
//!   not form a quorum, a server that has the entry could never commit anything, so it leaves leadership to the servers
//!   that do not have it.

use std::time::Duration;

use super::replica::Replica;
use super::{Leader, Raft, StepDown};
use crate::codec;
use crate::types::{Configuration, EntryKind, Format, Index, NewEntry, Time, Version, Versions};

/// The versions that a group's members have announced on their current connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Announced {
    /// The newest format that all connected members support.
    pub format: Format,
    /// The highest application version that all connected members allow.
    pub host: Version,
    /// Whether all connected members allow the group to evaluate.
    pub evaluates: bool,
    /// Whether every member is connected.
    pub is_complete: bool,
}

impl Replica {
    /// The format and version currently in effect.
    pub(super) fn versions(&self) -> Versions {
        self.configuration_at(self.commit).1.versions
    }

    /// The index of the entry that raised the application version to its value at `index`, if the log starts before
    /// that entry.
    pub(super) fn upgraded_at(&self, index: Index) -> Option<Index> {
        let host = self.configuration_at(index).1.versions.host;
        let older = self.configurations.iter().rposition(|(_, configuration)| configuration.versions.host < host)?;
        Some(self.configurations[older + 1].0)
    }
}

impl Raft {
    /// The format and the version that are in effect: those of the last configuration that is known to be committed.
    pub fn versions(&self) -> Versions {
        self.replica.versions()
    }

    /// Performs the next upgrade step if this server is the leader. `wait` is the waiting period for format upgrades,
    /// where `None` means forever. Returns when to call this again even if no event occurs.
    pub fn upgrade(&mut self, now: Time, announced: Announced, wait: Option<Duration>) -> Time {
        let Some((leader, replica)) = self.leading() else { return Time::NEVER };
        let is_busy = replica.configuration().change.is_some() || leader.change.is_ending();
        if is_busy || leader.check_ready(replica).is_err() || !leader.may_append(replica) {
            return Time::NEVER;
        }

        let (versions, log_time) = (replica.versions(), leader.log_time(replica, now));
        let is_ready = announced.is_complete && announced.format > versions.format;
        let left = wait.map(|wait| wait.saturating_sub(log_time.since(versions.ready_since.unwrap_or(log_time))));
        let next = if announced.is_complete && announced.evaluates && !versions.evaluates {
            Versions { evaluates: true, format: versions.format.max(Format::THIRD), ..versions }
        } else if announced.is_complete && announced.host > versions.host {
            Versions { host: versions.host + 1, ..versions }
        } else if is_ready && left == Some(Duration::ZERO) {
            Versions { format: announced.format, ready_since: None, ..versions }
        } else if is_ready {
            Versions { ready_since: versions.ready_since.or(Some(log_time)), ..versions }
        } else {
            Versions { ready_since: versions.ready_since.filter(|_| announced.format > versions.format), ..versions }
        };

        if next != versions {
            leader.append_versions(replica, now, next);
        }
        left.filter(|_| is_ready && next == versions).map_or(Time::NEVER, |left| now + left)
    }

    /// Reports whether the log contains an uncommitted upgrade that too many voters do not support.
    pub fn note_blocked_raise(&mut self, now: Time, is_blocked: bool) {
        self.replica.is_upgrade_blocked = is_blocked;
        if is_blocked && self.is_leader() {
            self.step_down_on_error(now, Err(StepDown));
        }
    }
}

impl Leader {
    fn append_versions(&mut self, replica: &mut Replica, now: Time, versions: Versions) {
        let configuration = Configuration { versions, ..Configuration::clone(replica.configuration()) };
        if versions.host == replica.versions().host {
            self.append_configuration(replica, now, configuration);
            return;
        }

        self.prepare_for_command(replica, now);
        let entry = NewEntry::new(EntryKind::Upgrade, 1, codec::encode(&configuration).into());
        self.append(replica, replica.next_entries(self.log_time(replica, now), vec![entry]));
    }

    /// Exercises the entry field added by [`Format::TRIAL`] if the log has grown. Called at every heartbeat.
    pub(super) fn append_trial(&mut self, replica: &mut Replica, now: Time) {
        let is_due = replica.log.last().index > self.last_tick_or_no_op && self.may_append(replica);
        if is_due && replica.versions().format >= Format::TRIAL && !replica.options.is_witness {
            let field: [u8; NewEntry::TRIAL_BYTES] = replica.id.0.to_le_bytes();
            let entry = NewEntry::of_engine(EntryKind::NoOp, field.to_vec().into());
            self.append(replica, replica.next_entries(self.log_time(replica, now), vec![entry]));
        }
    }
}
