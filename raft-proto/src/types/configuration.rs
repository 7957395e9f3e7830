//! Group membership (§6) and the settings shared by all replicas of a group.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Identity, LogTime, Priority, ServerId, ServerName, Vacancy, Versions};

/// The role of a member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum MemberRole {
    /// Counts toward the quorum for elections and commits.
    Voter,
    /// Receives the log, but does not count toward the quorum for elections or commits (dissertation §4.2.1).
    Learner,
}

/// One member of a group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Member {
    /// The member's server ID.
    pub id: ServerId,
    /// Whether the member is a voter or a learner.
    pub role: MemberRole,
    /// The member's leadership preference relative to other voters. A voter with a lower priority waits longer before
    /// campaigning, and a voter with [`Priority::LAST`] waits longest. Priorities affect neither safety nor the group's
    /// ability to elect a leader.
    pub priority: Priority,
    /// The identity of the data directory bound to this ID. Votes and acknowledgments from any other directory do not
    /// count.
    pub identity: Identity,
    /// The address at which peers connect to the member, as `host:port`.
    pub address: String,
    /// Application-defined data, such as a client address. The engine does not interpret it. At most 1 KiB.
    pub metadata: Vec<u8>,
    /// The member's name, if its ID was generated. Another server that starts with the same name may replace this
    /// member.
    pub name: Option<ServerName>,
    /// Whether the member is a witness. A witness has no state machine, and stores entries only while the full voters
    /// are lagging. This is a permanent property of its data directory. The priority of a witness is ignored.
    pub is_witness: bool,
}

impl Member {
    /// Creates a voter with the default priority, no metadata and no name.
    pub fn voter(id: ServerId, identity: Identity, address: String) -> Self {
        let (role, priority) = (MemberRole::Voter, Priority::DEFAULT);
        Self { id, role, priority, identity, address, metadata: Vec::new(), name: None, is_witness: false }
    }
}

/// A group's membership and settings, as stored in a log entry.
///
/// A configuration takes effect as soon as its entry is appended, and remains in effect until the entry is truncated or
/// another configuration follows (§6).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Configuration {
    /// All members, sorted by ID.
    pub members: Vec<Member>,
    /// The sorted voters of the old configuration during the joint phase of a change, and otherwise empty. Each of them
    /// also appears in `members`, where it is listed as a learner if it is being removed or demoted.
    pub outgoing_voters: Vec<ServerId>,
    /// The last [`Configuration::MAX_REMOVED`] removed servers, oldest first. Only the same data directory can return
    /// under such an ID. A server whose name was taken over by another member is not listed, because it may ask to
    /// reclaim that membership.
    pub removed: Vec<ServerId>,
    /// The voters that a restore or a recovery left out, and that no server has replaced yet.
    pub vacancies: Vec<Vacancy>,
    /// The change in progress. If the leader fails, the next leader continues it.
    pub change: Option<Change>,
    /// The settings that all replicas share.
    pub settings: GroupSettings,
    /// The format and the version of the group.
    pub versions: Versions,
}

/// A membership change in progress.
///
/// During the *learner phase*, new voters catch up with the log. If the set of voters changes, the *joint phase*
/// follows (§6). The change cannot be canceled once the joint phase has begun.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Change {
    /// The members after the change, sorted by ID.
    pub target: Vec<Member>,
    /// The members that the change added as learners. They are removed if the change is canceled.
    pub added: Vec<ServerId>,
    /// The log time at which the change is canceled if its joint phase has not begun.
    pub deadline: LogTime,
}

/// One step in a requested membership change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum MemberChange {
    /// Adds a server. The server must be reachable at `address`. It may have been a member before.
    Add {
        /// The server's ID.
        id: ServerId,
        /// The server's role once it has caught up with the log.
        role: MemberRole,
        /// See [`Member::priority`].
        priority: Priority,
        /// The address at which peers connect to the server, as `host:port`.
        address: String,
        /// See [`Member::metadata`].
        metadata: Vec<u8>,
    },
    /// Removes a member, or gives up a [`Vacancy`].
    Remove {
        /// The ID of the member or vacancy.
        id: ServerId,
    },
    /// Promotes a learner, or demotes a voter.
    SetRole {
        /// The member.
        id: ServerId,
        /// The new role.
        role: MemberRole,
    },
    /// Changes the priority of a member.
    SetPriority {
        /// The member.
        id: ServerId,
        /// See [`Member::priority`].
        priority: Priority,
    },
    /// Changes the address of a member.
    SetAddress {
        /// The member.
        id: ServerId,
        /// The new address, as `host:port`.
        address: String,
    },
    /// Changes the metadata of a member.
    SetMetadata {
        /// The member.
        id: ServerId,
        /// The new metadata.
        metadata: Vec<u8>,
    },
    /// Changes the group's settings.
    SetSettings(GroupSettings),
    /// Sets the group's wall time from the voters' clocks, no matter how large the difference is. This is the only way
    /// to move wall time backward.
    ///
    /// The leader needs a fresh clock reading, so the reset takes effect up to two heartbeat intervals after the change
    /// completes.
    ResetWallTime,
}

/// Per-group settings. They are replicated because all replicas must make the same decisions.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupSettings {
    /// The leader lease duration: how long a follower promises not to elect another leader, so that the leader can
    /// serve reads without a heartbeat round (dissertation §6.4.1). Zero disables lease reads. A member's promise never
    /// exceeds its election timeout.
    #[serde(with = "nanoseconds")]
    pub lease: Duration,
    /// A session expires when it is not used for this long, in log time.
    #[serde(with = "nanoseconds")]
    pub session_expiry: Duration,
    /// Maximum number of sessions in the group. At the limit, opening a session evicts the least recently used session
    /// of the client name with the most sessions.
    pub max_sessions: u32,
    /// Maximum total size of the replies that each session caches for retries, in bytes.
    pub session_reply_bytes: u32,
}

impl Default for GroupSettings {
    fn default() -> Self {
        Self {
            lease: Duration::ZERO,
            session_expiry: Duration::from_secs(3600),
            max_sessions: 4096,
            session_reply_bytes: 64 << 10,
        }
    }
}

impl GroupSettings {
    /// The minimum [`GroupSettings::session_expiry`], which prevents a session in constant use from expiring between
    /// two commands.
    pub const MIN_SESSION_EXPIRY: Duration = Duration::from_millis(100);

    /// Returns each setting's name and value, in the form accepted by [`GroupSettings::set`]. Durations are in
    /// milliseconds.
    pub fn by_name(&self) -> [(&'static str, u128); 4] {
        [
            ("lease_ms", self.lease.as_millis()),
            ("session_expiry_ms", self.session_expiry.as_millis()),
            ("max_sessions", self.max_sessions.into()),
            ("session_reply_bytes", self.session_reply_bytes.into()),
        ]
    }

    /// Changes the setting named `key`. `value` must be a decimal integer.
    ///
    /// # Errors
    /// Fails if the setting does not exist, or if the value is not an integer in the setting's range. The message does
    /// not echo an unknown key or an invalid value, because either may be a secret.
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        let not_a_number = |_| format!("invalid value for `{key}`: expected a whole number within the setting's range");
        match key {
            "lease_ms" => self.lease = Duration::from_millis(value.parse().map_err(not_a_number)?),
            "session_expiry_ms" => self.session_expiry = Duration::from_millis(value.parse().map_err(not_a_number)?),
            "max_sessions" => self.max_sessions = value.parse().map_err(not_a_number)?,
            "session_reply_bytes" => self.session_reply_bytes = value.parse().map_err(not_a_number)?,
            _ => {
                return Err(format!(
                    "unknown group setting; expected one of: {}",
                    self.by_name().map(|it| it.0).join(", ")
                ));
            }
        }
        Ok(())
    }

    /// Checks that settings supplied by an application or operator allow at least one usable session. Settings that are
    /// already in a log take effect regardless.
    pub(crate) fn check(&self) -> Result<(), String> {
        let minimum = Self::MIN_SESSION_EXPIRY;
        if self.session_expiry < minimum {
            return Err(format!(
                "session_expiry_ms is {}, but must be at least {}",
                self.session_expiry.as_millis(),
                minimum.as_millis()
            ));
        }
        if self.max_sessions == 0 {
            return Err("max_sessions is 0, but must be at least 1 so that a session can be opened".into());
        }
        Ok(())
    }
}

impl Configuration {
    /// Maximum number of members once a change has completed. During a change, there can be twice as many.
    pub const MAX_MEMBERS: usize = 128;

    /// Maximum number of removed servers that a group remembers. If a server that was removed before these comes back,
    /// it is not notified of its removal.
    pub const MAX_REMOVED: usize = 256;

    /// Returns the highest ID among the members and removed servers. All higher IDs are available.
    pub fn highest_id(&self) -> ServerId {
        self.members.iter().map(|member| member.id).chain(self.removed.iter().copied()).max().unwrap_or(ServerId(0))
    }

    /// Returns a configuration with the given members and no change in progress. Departing servers are recorded in
    /// `removed`.
    pub(crate) fn with_members(&self, members: Vec<Member>) -> Self {
        let has_place =
            |old: &Member| members.iter().any(|it| it.id == old.id || old.name.is_some() && it.name == old.name);
        let mut removed = self.removed_except(&members);
        removed.extend(self.members.iter().filter(|old| !has_place(old)).map(|old| old.id));
        removed.drain(..removed.len().saturating_sub(Self::MAX_REMOVED));
        let (settings, versions) = (self.settings.clone(), self.versions);
        let vacancies = self.vacancies_with(&members);
        Self { members, outgoing_voters: Vec::new(), removed, vacancies, change: None, settings, versions }
    }

    /// Returns the removed servers that are not among `members`.
    pub(crate) fn removed_except(&self, members: &[Member]) -> Vec<ServerId> {
        self.removed.iter().copied().filter(|id| members.iter().all(|member| member.id != *id)).collect()
    }

    /// Returns the voter or learner with this ID.
    pub fn member(&self, id: ServerId) -> Option<&Member> {
        self.members.binary_search_by_key(&id, |member| member.id).ok().map(|at| &self.members[at])
    }

    /// Returns the member that a new server with this name would replace, preferring a voter over a learner.
    pub fn named(&self, name: ServerName) -> Option<&Member> {
        self.members.iter().filter(|member| member.name == Some(name)).min_by_key(|member| member.role)
    }

    /// Iterates over the replacements in progress, yielding each voter together with the learner of the same name that
    /// will replace it.
    pub fn successions(&self) -> impl Iterator<Item = (&Member, &Member)> {
        let learners = self.members.iter().filter(|member| member.role == MemberRole::Learner);
        learners.filter_map(|new| {
            let old = self.named(new.name?)?;
            (old.role == MemberRole::Voter && !self.is_joint()).then_some((old, new))
        })
    }

    /// Whether the server has finished joining: it is a member, and is not still waiting to replace a voter or to
    /// become a new voter.
    pub fn is_placed(&self, id: ServerId) -> bool {
        let Some(member) = self.member(id) else { return false };
        let is_namesake = |other: &&Member| other.id != id && other.name.is_some() && other.name == member.name;
        let is_new_voter = |change: &Change| {
            change.added.contains(&id) && change.target.iter().any(|it| it.id == id && it.role == MemberRole::Voter)
        };
        !self.members.iter().filter(is_namesake).any(|other| self.is_voter(other.id))
            && !self.change.as_ref().is_some_and(is_new_voter)
            && !self.awaits_vacancy(member)
    }

    /// Iterates over the voters of the new configuration, in ID order.
    pub fn voters(&self) -> impl Iterator<Item = ServerId> + '_ {
        self.members.iter().filter(|member| member.role == MemberRole::Voter).map(|member| member.id)
    }

    /// Whether this server votes in the new or in the old configuration.
    pub fn is_voter(&self, id: ServerId) -> bool {
        self.outgoing_voters.contains(&id) || self.voters().any(|voter| voter == id)
    }

    /// Whether this server is a member and a witness.
    pub fn is_witness(&self, id: ServerId) -> bool {
        self.member(id).is_some_and(|member| member.is_witness)
    }

    /// Checks that full servers form a majority of the voters in `members`. Otherwise a witness could never discard
    /// entries from its log.
    pub(crate) fn check_witnesses(members: &[Member]) -> Result<(), String> {
        let voters = || members.iter().filter(|member| member.role == MemberRole::Voter);
        let (count, witnesses) = (voters().count(), voters().filter(|voter| voter.is_witness).count());
        if 2 * witnesses < count {
            return Ok(());
        }
        Err(format!(
            "{witnesses} of {count} voters would be witnesses, but full servers must be the majority: add a full \
             server or use fewer witnesses"
        ))
    }

    /// Whether a change is in its joint phase: every decision needs a majority of both configurations (§6).
    pub fn is_joint(&self) -> bool {
        !self.outgoing_voters.is_empty()
    }
}

/// Encodes a duration as a `u64` number of nanoseconds.
pub(crate) mod nanoseconds {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(crate) fn serialize<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        u64::deserialize(deserializer).map(Duration::from_nanos)
    }
}
