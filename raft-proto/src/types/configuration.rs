//! The members of a group (§6), and the settings that all its replicas share.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Identity, LogTime, ServerId, ServerName, Versions};

/// The role of a member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum MemberRole {
    /// Counts in elections and for commitment.
    Voter,
    /// Receives the log. Counts neither in elections nor for commitment (dissertation §4.2.1).
    Learner,
}

/// One member of a group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Member {
    /// Its id in the cluster.
    pub id: ServerId,
    /// Whether it votes.
    pub role: MemberRole,
    /// How much it is preferred as a leader to other voters. A voter with a lower priority waits longer before it
    /// campaigns, and one with priority 0 longest. Neither safety nor the election of a leader depends on it.
    pub priority: u8,
    /// The data directory that the id belongs to. Votes and acknowledgements from another directory do not count.
    pub identity: Identity,
    /// The address that its peers connect to, as `host:port`.
    pub address: String,
    /// Bytes that the host chooses, for example an address for clients. The engine does not read them. At most 1 KiB.
    pub metadata: Vec<u8>,
    /// Its name, if it drew its id. Another server that comes under this name may replace it.
    pub name: Option<ServerName>,
    /// It is a witness: it has no state machine, and stores entries only while the full voters are late. That belongs to its data
    /// directory, and never changes. Its priority does not count.
    pub is_witness: bool,
}

impl Member {
    /// A voter with the default priority, and without metadata or a name.
    pub fn voter(id: ServerId, identity: Identity, address: String) -> Self {
        let (role, priority) = (MemberRole::Voter, Self::DEFAULT_PRIORITY);
        Self { id, role, priority, identity, address, metadata: Vec::new(), name: None, is_witness: false }
    }

    /// The priority of a member for which the operator chose none.
    pub const DEFAULT_PRIORITY: u8 = 1;
}

/// The configuration of a group, which an entry of its log holds. It is in force from the moment that the entry is
/// appended, until the entry is truncated or another configuration follows (§6).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Configuration {
    /// All members, sorted by id.
    pub members: Vec<Member>,
    /// The voters of the old configuration in the joint phase of a change; empty otherwise. Sorted. Each is in
    /// `members`, too. There it is a learner if it leaves the group or loses its vote.
    pub outgoing_voters: Vec<ServerId>,
    /// The last [`Configuration::MAX_REMOVED`] servers that were removed, the latest one last. None of these ids is added again.
    /// A server whose name passed to another member is not among them: it may ask for that place again.
    pub removed: Vec<ServerId>,
    /// After a restore: the names of former voters that have no member yet. An empty initial member with such a name is added.
    pub vacant: Vec<ServerName>,
    /// The change in progress. If the leader fails, the next leader continues it.
    pub change: Option<Change>,
    /// The settings that all replicas share.
    pub settings: GroupSettings,
    /// The format and the version of the group.
    pub versions: Versions,
}

/// A membership change in progress. In the *learner phase* the new voters catch up with the log. If the voters change,
/// the *joint phase* follows (§6). From then on the change cannot be cancelled.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Change {
    /// The members after the change. Sorted by id.
    pub target: Vec<Member>,
    /// The members that the change added as learners. If the change is cancelled, they are removed.
    pub added: Vec<ServerId>,
    /// The change is cancelled at this time if its joint phase has not begun.
    pub deadline: LogTime,
}

/// One step of a membership change, as an operator requests it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum MemberChange {
    /// Adds a server. It must answer at this address, and the group must not have removed its id.
    Add {
        /// Its id.
        id: ServerId,
        /// Its role after it has caught up with the log.
        role: MemberRole,
        /// See [`Member::priority`].
        priority: u8,
        /// The address that its peers connect to, as `host:port`.
        address: String,
        /// See [`Member::metadata`].
        metadata: Vec<u8>,
    },
    /// Removes a member.
    Remove {
        /// The member.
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
        priority: u8,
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
        /// The new bytes.
        metadata: Vec<u8>,
    },
    /// Changes the group's settings.
    SetSettings(GroupSettings),
    /// Sets the group's wall time to that of the voters' clocks, however far that is. Only this lets it go back. The leader
    /// reads the clocks anew for it, so it takes effect up to two heartbeat intervals after the change has ended.
    ResetWallTime,
}

/// The settings of a group. They are replicated, because all replicas must decide alike.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupSettings {
    /// How long a follower promises not to elect another leader, so that the leader can serve reads without a round of
    /// heartbeats (dissertation §6.4.1). Zero disables such reads. A member's promise is never longer than its election
    /// timeout.
    #[serde(with = "nanoseconds")]
    pub lease: Duration,
    /// A session expires when it is not used for this long, in log time.
    #[serde(with = "nanoseconds")]
    pub session_expiry: Duration,
    /// The most sessions of the group. Opening one more ends the least recently used one of the name that has the most.
    pub max_sessions: u32,
    /// How many bytes of replies one session keeps for retries.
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
    /// The shortest [`GroupSettings::session_expiry`]. A session that is used all the time must not end between two commands.
    pub const SHORTEST_SESSION_EXPIRY: Duration = Duration::from_millis(100);

    /// The settings by name, as [`GroupSettings::set`] takes them. Times are in milliseconds.
    pub fn by_name(&self) -> [(&'static str, u128); 4] {
        [
            ("lease_ms", self.lease.as_millis()),
            ("session_expiry_ms", self.session_expiry.as_millis()),
            ("max_sessions", self.max_sessions.into()),
            ("session_reply_bytes", self.session_reply_bytes.into()),
        ]
    }

    /// Changes one setting by its name. The value is a whole decimal number.
    ///
    /// # Errors
    /// There is no such setting, or the value is no such number. The message repeats neither: it may be a secret.
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        let not_a_number = |_| format!("the value of `{key}` is not valid: expected a whole number in its range");
        match key {
            "lease_ms" => self.lease = Duration::from_millis(value.parse().map_err(not_a_number)?),
            "session_expiry_ms" => self.session_expiry = Duration::from_millis(value.parse().map_err(not_a_number)?),
            "max_sessions" => self.max_sessions = value.parse().map_err(not_a_number)?,
            "session_reply_bytes" => self.session_reply_bytes = value.parse().map_err(not_a_number)?,
            _ => return Err(format!("a group has only the settings {}", self.by_name().map(|it| it.0).join(", "))),
        }
        Ok(())
    }

    /// Checks settings that a host or an operator chooses: some session must be able to live. Those in a log are in force
    /// whatever they are.
    pub(crate) fn check(&self) -> Result<(), String> {
        let shortest = Self::SHORTEST_SESSION_EXPIRY;
        if self.session_expiry < shortest {
            return Err(format!(
                "session_expiry_ms is {}, and must be at least {}",
                self.session_expiry.as_millis(),
                shortest.as_millis()
            ));
        }
        if self.max_sessions == 0 {
            return Err("max_sessions is 0, and must be at least 1: otherwise no session could be opened".into());
        }
        Ok(())
    }
}

impl Configuration {
    /// The most members of a group after a change. During a change, there can be twice as many.
    pub const MAX_MEMBERS: usize = 128;

    /// How many removed servers a group remembers. An earlier one that comes back is not told of its removal.
    pub const MAX_REMOVED: usize = 256;

    /// The highest id of a member or of a removed server. Every higher one is free.
    pub fn highest_id(&self) -> ServerId {
        self.members.iter().map(|member| member.id).chain(self.removed.iter().copied()).max().unwrap_or(ServerId(0))
    }

    /// The configuration in which `members` are the members, and no change is in progress. It records the servers that leave.
    pub(crate) fn with_members(&self, members: Vec<Member>) -> Self {
        let has_place =
            |old: &Member| members.iter().any(|it| it.id == old.id || old.name.is_some() && it.name == old.name);
        let mut removed = self.removed.clone();
        removed.extend(self.members.iter().filter(|old| !has_place(old)).map(|old| old.id));
        removed.drain(..removed.len().saturating_sub(Self::MAX_REMOVED));
        let (settings, versions) = (self.settings.clone(), self.versions);
        let mut vacant = self.vacant.clone();
        vacant.retain(|name| members.iter().all(|member| member.name != Some(*name)));
        Self { members, outgoing_voters: Vec::new(), removed, vacant, change: None, settings, versions }
    }

    /// The member with this id, voter or learner.
    pub fn member(&self, id: ServerId) -> Option<&Member> {
        self.members.binary_search_by_key(&id, |member| member.id).ok().map(|at| &self.members[at])
    }

    /// The member that another server with this name would replace: the voter, or else a learner.
    pub fn named(&self, name: ServerName) -> Option<&Member> {
        self.members.iter().filter(|member| member.name == Some(name)).min_by_key(|member| member.role)
    }

    /// The replacements in progress: a voter, and the learner with its name that is to take its place.
    pub fn successions(&self) -> impl Iterator<Item = (&Member, &Member)> {
        let learners = self.members.iter().filter(|member| member.role == MemberRole::Learner);
        learners.filter_map(|new| {
            let old = self.named(new.name?)?;
            (old.role == MemberRole::Voter && !self.is_joint()).then_some((old, new))
        })
    }

    /// Whether a server has the place that it came for: it is a member, and does not wait for the vote of a new voter.
    pub fn is_placed(&self, id: ServerId) -> bool {
        let Some(member) = self.member(id) else { return false };
        let is_namesake = |other: &&Member| other.id != id && other.name.is_some() && other.name == member.name;
        let is_new_voter = |change: &Change| {
            change.added.contains(&id) && change.target.iter().any(|it| it.id == id && it.role == MemberRole::Voter)
        };
        !self.members.iter().filter(is_namesake).any(|other| self.is_voter(other.id))
            && !self.change.as_ref().is_some_and(is_new_voter)
    }

    /// The voters of the new configuration, in order of id.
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

    /// Checks that the full voters among `members` are a majority of all voters. Otherwise no entry could leave the log of a witness.
    pub(crate) fn check_witnesses(members: &[Member]) -> Result<(), String> {
        let voters = || members.iter().filter(|member| member.role == MemberRole::Voter);
        let (count, witnesses) = (voters().count(), voters().filter(|voter| voter.is_witness).count());
        if 2 * witnesses < count {
            return Ok(());
        }
        Err(format!(
            "{witnesses} of {count} voters would be witnesses, and full servers must be the majority: add a full server, or do \
             without a witness"
        ))
    }

    /// Whether a change is in its joint phase: every decision needs a majority of both configurations (§6).
    pub fn is_joint(&self) -> bool {
        !self.outgoing_voters.is_empty()
    }
}

/// Encodes a duration as its nanoseconds, in a u64.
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
