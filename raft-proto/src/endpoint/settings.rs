//! The settings of a server, with their defaults and limits.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::raft::Options;
use crate::storage::HistoryLimits;
use crate::storage::StorageOptions;
use crate::types::{
    Address, ClientName, Configuration, Entry, Format, GroupId, GroupSettings, Member, OnDivergence, Priority,
    ServerId, ServerName, Version,
};

/// An initial member of a new group, as specified by the operator.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct MemberSpec {
    /// The member's server ID.
    pub id: ServerId,
    /// The member's leadership priority ([`Member::priority`]).
    pub priority: Priority,
    /// The address that peers use to connect to the member.
    pub address: String,
    /// Application-defined bytes, which the engine does not interpret.
    pub metadata: Vec<u8>,
    /// Set for a named server, in which case the other fields are ignored.
    pub name: Option<ServerName>,
}

impl MemberSpec {
    /// Maximum length of an address, in bytes.
    pub const MAX_ADDRESS_BYTES: usize = Member::MAX_ADDRESS_BYTES;
    /// Maximum size of the metadata, in bytes.
    pub const MAX_METADATA_BYTES: usize = Member::MAX_METADATA_BYTES;

    /// Creates a member with the default priority and no metadata.
    pub fn new(id: ServerId, address: impl Into<String>) -> Self {
        Self { id, priority: Priority::DEFAULT, address: address.into(), metadata: Vec::new(), name: None }
    }

    /// Refers to the server with this name in the `initial_members` setting.
    pub fn named(name: ServerName) -> Self {
        Self { name: Some(name), ..Self::new(ServerId(0), "") }
    }

    /// Checks that `address` is an IP address or a DNS name, with a port. Does not check that the host exists.
    pub fn check_address(address: &str) -> Result<(), String> {
        Address::tidy(address).map(drop)
    }

    /// Sets the leadership priority.
    #[must_use]
    pub fn with_priority(self, priority: Priority) -> Self {
        Self { priority, ..self }
    }

    /// Sets the metadata.
    #[must_use]
    pub fn with_metadata(self, metadata: Vec<u8>) -> Self {
        Self { metadata, ..self }
    }
}

/// One of the named servers that bootstrap a group.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct InitialMember {
    /// The server's name.
    pub name: ServerName,
    /// The address that peers use to connect to the server, as `host:port`.
    pub address: String,
    /// Application-defined bytes, which the engine does not interpret.
    pub metadata: Vec<u8>,
}

impl InitialMember {
    /// Creates an initial member with the given name, peer address and metadata.
    pub fn new(name: ServerName, address: String, metadata: Vec<u8>) -> Self {
        Self { name, address, metadata }
    }
}

/// The settings of one server. Servers in the same group may use different settings, because none of them affects what
/// a state machine computes.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// How long a server waits to hear from a leader before it starts an election. The actual wait is randomized
    /// between one and two times this value (Raft paper, §5.2). Must be at least three times the heartbeat interval.
    pub election_timeout: Duration,
    /// Maximum interval between the heartbeats that a leader sends to its followers. Must be greater than zero and at
    /// most a third of the election timeout.
    pub heartbeat_interval: Duration,
    /// How long log writes may go without progress before the disk is considered stalled. While its disk is stalled,
    /// the server rejects requests and does not lead any group.
    pub disk_stall_timeout: Duration,
    /// A log write or `apply` call that takes at least this long is slow. If half of a member's latest writes or calls
    /// are slow while a peer is four times as fast, the member is reported as slow and gives up leadership. The same
    /// happens if its state machine makes no progress for about 30 times this long. Must be at least 1 ms.
    pub slow_threshold: Duration,
    /// How often the server rereads its log entries and snapshots to detect corruption. Scrubbing reads about 10 MB/s
    /// while the log is idle, and about 1 MB/s otherwise. `None` disables scrubbing, as well as the check for
    /// deleted files.
    pub scrub_interval: Option<Duration>,
    /// How long after applying an unchecked command this server, as leader, starts a consistency check. A check writes
    /// two log entries, and commands wait while every replica computes its `digest`. An idle group is not checked
    /// again.
    ///
    /// With `auto`, a group is checked about once a second, but only while its digest takes less than about 10 ms. With
    /// an interval, it is checked however long its digest takes.
    pub consistency_check_interval: Option<Duration>,
    /// Whether the absence of a `consistency_check_interval` means `auto` rather than `off`.
    pub default_consistency_checks: bool,
    /// What this server does when a consistency check finds that its replica has diverged: `stop` the group, or
    /// `resync`, which discards the state and replaces it with a snapshot from the leader. A replica resynchronizes
    /// only once after each start, and stops if it diverges again.
    pub on_divergence: OnDivergence,
    /// Lower bound for the revisions of any group that this server bootstraps. A new group derives its first revision
    /// from the wall clock, but only assigns revisions above this floor, even if the clock is behind it.
    pub revision_floor: u64,
    /// Groups that may be bootstrapped again, although a restore or a recovery has left their servers without their
    /// data. Set this on all members of such a group, and remove it once the group is running.
    pub start_empty_groups: Vec<GroupId>,
    /// Groups whose timers do not fire while this server is their leader. A recovery can add a group, so that you can
    /// cancel a timer first. Changes at runtime are stored in the data directory, and remain after a restart.
    pub paused_timers: Vec<GroupId>,
    /// Maximum size of a command, in bytes, that the server accepts from the application or, as leader, from a
    /// follower. Larger commands are rejected as too large. Must be between 1 byte and 64 MiB, and must not exceed
    /// `uncommitted_bytes`. It must also be at least 4 KiB less than `queue_bytes`.
    ///
    /// The limit applies only to new proposals. Commands that are already in a leader's log may be as large as 64 MiB.
    /// A command's result is limited to this value or 1 MiB, whichever is larger.
    pub max_entry_bytes: usize,
    /// Maximum total size, in bytes, of the entries that a leader has sent to one follower and that have not been
    /// acknowledged yet. Must be at least 4096.
    pub in_flight_bytes: usize,
    /// Maximum total size, in bytes, of the entries that have been proposed but are not yet committed and on the
    /// leader's disk. At the limit, further proposals are rejected as overloaded. Must be at least 4096.
    ///
    /// Every server holds these entries in memory in addition to `cache_bytes`, and may hold this much again for each
    /// new leader until one of them commits. A new leader can exceed the limit with entries that it received as a
    /// follower, in which case it does not accept proposals until it is back within the limit.
    pub uncommitted_bytes: usize,
    /// Maximum total size, in bytes, of the application's proposals that the server has not started processing yet. At
    /// the limit, further proposals are rejected. A separate limit of the same size applies to pending reads, queries
    /// and operations, and another to the pending commands in each group's session objects. Must be at least 4096.
    pub queue_bytes: usize,
    /// Size, in bytes, of the in-memory cache of recent log entries, which is shared by all groups. Entries that are
    /// not cached are read from disk when they are needed. On a witness, the default is 1 MiB.
    pub cache_bytes: usize,
    /// Maximum number of bytes queued for sending on one peer connection. Log entries may fill half of the queue, and
    /// further entries wait in the log until the connection has capacity. Must be at least 4096.
    pub connection_bytes: usize,
    /// Size, in bytes, that the log's segment files grow to, starting from 1 MiB. Must be a multiple of 4 KiB, between
    /// 1 MiB and 2 GiB. On a witness, the default is 2 MiB.
    pub segment_bytes: u64,
    /// Size of the first log segment, in bytes, capped at `segment_bytes`. For tests only.
    #[doc(hidden)]
    pub first_segment_bytes: u64,
    /// Log size, in bytes, that triggers an automatic snapshot. A group takes a snapshot when its log since the last
    /// snapshot uses more disk space than both this value and four times the size of that snapshot.
    pub snapshot_log_bytes: u64,
    /// Approximately how long after applying a command a group takes a snapshot that includes it, even if its log is
    /// small. This limits the age of the commands that a restart replays. With `None`, only the size of the log and
    /// `history_retention_ms` trigger snapshots.
    pub snapshot_interval: Option<Duration>,
    /// Maximum rate, in bytes per second, at which a snapshot is sent to one peer. 0 means unlimited.
    pub snapshot_bytes_per_second: u64,
    /// Target size, in bytes, of the log that all groups on this server share. When the log grows beyond this size, the
    /// server shrinks it by taking snapshots and by copying entries out of old segments. Up to half of this size may be
    /// retained for servers that are catching up. The server stops accepting entries when its state machines have about
    /// this many bytes left to apply.
    ///
    /// Reserve twice this much disk space for the log. Must be at least twice `segment_bytes`.
    pub log_target_bytes: u64,
    /// How far back `raftctl log` and `raftctl recover --before` can reach. The server retains old snapshots and log
    /// segments for this purpose. With `None`, and on a witness, it retains nothing.
    ///
    /// Data that a command deletes leaves the data directory within twice this period. To that end, a group that has
    /// changed takes a snapshot within a quarter of the period. With `None`, the data leaves within about 15 seconds,
    /// plus one second for each megabyte of snapshots and log and for every ten groups.
    pub history_retention: Option<Duration>,
    /// Maximum total size, in bytes, of the files that are retained for `history_retention_ms`. At the limit, the
    /// oldest files are removed early. With `auto` (0 in Rust), the limit is a tenth of the disk space that is free or
    /// used by these files, and at most 1 GiB. With a number, they may use up to half of that space.
    ///
    /// To cover the whole period, allow four times the size of all groups' snapshots, plus the log of one and a half
    /// periods. A command that is written on its own takes at least 16 KiB of log.
    pub max_history_bytes: u64,
    /// Maximum total size, in bytes, of the records in one log write. With small segments the effective limit is lower:
    /// it is capped at a sixteenth of `segment_bytes` or 512 KiB, whichever is larger.
    pub batch_bytes: usize,
    /// Whether a follower forwards proposals and reads to the leader. If forwarding is disabled, a follower rejects the
    /// requests that need a leader and reports which server is the leader.
    pub forwarding: bool,
    /// Maximum total size, in bytes, of the proposals that a follower has forwarded to the leader and that are still
    /// awaiting a response. At the limit, further proposals are rejected as overloaded. Must be at least 4096.
    ///
    /// The same size limits the requests that are waiting for a leader or for a retry.
    pub forward_bytes: usize,
    /// Minimum number of groups at which the server quiesces idle groups and balances leaders. For tests only.
    #[doc(hidden)]
    pub many_groups: usize,
    /// Maximum number of groups that may campaign concurrently. Must be at least 1. For tests only.
    #[doc(hidden)]
    pub campaigns: usize,
    /// Whether a server with 16 or more groups transfers leadership of some of them when it leads 10% more than its
    /// fair share. Balancing never transfers leadership to a voter with a lower priority.
    pub balance_leaders: bool,
    /// Peer address overrides, as `host:port`, keyed by server ID. The server connects to these addresses instead of
    /// the ones recorded in the log. An entry for the server's own ID sets the address that it advertises to its peers.
    pub peer_addresses: BTreeMap<ServerId, String>,
    /// The name of this server, if it is a named server. A named server's ID is generated together with its data
    /// directory instead of being assigned by the application.
    pub name: Option<ServerName>,
    /// The named servers that bootstrap a group when it is started without a member list. A server with an empty data
    /// directory also contacts them to obtain its groups. The list must include every voter, and names and addresses
    /// must be unique. Requires `name` to be set.
    pub initial_members: Vec<InitialMember>,
    /// How long a member must be unresponsive before this server, as leader, allows an empty server with the same name
    /// to replace it. The effective value is at least the election timeout. `None` disables automatic replacement,
    /// which is always the case if peer names are not authenticated: without a secret or certificates, or with
    /// `plaintext=migrate`.
    pub replace_after: Option<Duration>,
    /// How long a voter with a higher priority must keep up with the log before this server, as leader, transfers
    /// leadership to it. `None` disables these transfers.
    pub return_leadership_after: Option<Duration>,
    /// How long all members of a group must have supported a newer format before this server, as leader, upgrades the
    /// group to it. With `None`, the format is upgraded only at an operator's request.
    pub upgrade_after: Option<Duration>,
    /// Maximum state machine version that any group on this server may be upgraded to. `None` means unlimited.
    pub version_limit: Option<Version>,
    /// The newest format that this server supports. For tests only.
    #[doc(hidden)]
    pub newest_format: Format,
    /// Whether this server is a witness. A witness does not have a state machine, and automatically starts the groups
    /// that its peers announce.
    pub is_witness: bool,
    /// The address that clients use to connect to this server, as `host:port`. Members advertise it to their clients.
    /// If this is not set, `client_listen` is used. A host of `0.0.0.0` or `[::]` is replaced with the host by which
    /// peers know this server.
    pub client_address: Option<String>,
    /// The names of clients to reject from now on, even if their credentials are valid. The names are added to a list
    /// that the servers keep on disk and share with each other. To lift a revocation, set `-NAME` on a running server,
    /// or `-` to lift all of them.
    pub revoked_clients: Vec<ClientName>,
    /// The revocations that these settings lift if they are given to a running server.
    #[doc(hidden)]
    pub readmitted_clients: crate::types::Readmission,
    /// Maximum number of client connections. At the limit, the server evicts idle and waiting clients to admit those
    /// with more urgent calls.
    pub max_client_connections: usize,
    /// Maximum memory, in bytes, used by the requests and responses of all clients combined, in addition to 32 KiB per
    /// connection. Must be at least 64 KiB.
    pub max_client_bytes: usize,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            election_timeout: Duration::from_millis(300),
            heartbeat_interval: Duration::from_millis(100),
            disk_stall_timeout: Duration::from_secs(1),
            slow_threshold: Duration::from_millis(100),
            revision_floor: 0,
            start_empty_groups: Vec::new(),
            paused_timers: Vec::new(),
            scrub_interval: Some(Duration::from_secs(7 * 24 * 3600)),
            consistency_check_interval: None,
            default_consistency_checks: true,
            on_divergence: OnDivergence::Stop,
            max_entry_bytes: 8 << 20,
            in_flight_bytes: 2 << 20,
            uncommitted_bytes: 64 << 20,
            queue_bytes: 16 << 20,
            cache_bytes: 16 << 20,
            connection_bytes: 8 << 20,
            segment_bytes: 64 << 20,
            first_segment_bytes: StorageOptions::DEFAULT_FIRST_SEGMENT_BYTES,
            snapshot_log_bytes: 128 << 20,
            snapshot_interval: None,
            snapshot_bytes_per_second: 0,
            log_target_bytes: 1 << 30,
            history_retention: Some(Duration::from_secs(3 * 24 * 3600)),
            max_history_bytes: 0,
            batch_bytes: StorageOptions::DEFAULT_BATCH_BYTES,
            forwarding: true,
            forward_bytes: 8 << 20,
            many_groups: 16,
            campaigns: 256,
            balance_leaders: true,
            peer_addresses: BTreeMap::new(),
            name: None,
            initial_members: Vec::new(),
            replace_after: Some(Duration::from_secs(30)),
            return_leadership_after: Some(Duration::from_secs(10)),
            upgrade_after: Some(Duration::from_secs(3 * 24 * 3600)),
            version_limit: None,
            newest_format: Format::NEWEST,
            is_witness: false,
            client_address: None,
            revoked_clients: Vec::new(),
            readmitted_clients: Default::default(),
            max_client_connections: 16_384,
            max_client_bytes: 64 << 20,
        }
    }
}

impl Settings {
    /// The initial member with this name.
    pub(super) fn initial_member(&self, name: ServerName) -> Option<&InitialMember> {
        self.initial_members.iter().find(|member| member.name == name)
    }

    /// The addresses of the initial members other than this server.
    pub(super) fn other_initial_addresses(&self) -> Vec<String> {
        let others = self.initial_members.iter().filter(|member| Some(member.name) != self.name);
        others.map(|member| member.address.clone()).collect()
    }

    /// The effective maximum size of one log write, in bytes. A write that does not fit leaves the rest of its segment
    /// unused, so writes above 512 KiB are allowed only with large segments.
    pub(super) fn write_bytes(&self) -> usize {
        self.batch_bytes.min((self.segment_bytes as usize / 16).max(512 << 10))
    }

    /// The total size of the segments that the disk is expected to hold, in bytes.
    pub(super) fn planned_bytes(&self) -> u64 {
        self.log_target_bytes.saturating_mul(2)
    }

    /// How much history the server retains.
    pub(super) fn history_limits(&self) -> HistoryLimits {
        let period = self.history_retention.filter(|_| !self.is_witness);
        let (bytes, percent) = match self.max_history_bytes {
            0 => (1 << 30, 10),
            bytes => (bytes, 50),
        };
        period.map(|period| HistoryLimits { period, bytes, percent }).unwrap_or_default()
    }

    /// Maximum size of the entries that cannot be freed yet. Beyond it, groups stop accepting entries. The limit is
    /// lower on a witness, which cannot free any entries without a snapshot: a backlog is its normal state, and the log
    /// may be twice as large as the backlog.
    pub(super) fn backlog_bytes(&self) -> u64 {
        if self.is_witness {
            self.log_target_bytes / 4 * 3
        } else {
            self.log_target_bytes + self.max_entry_bytes as u64
        }
    }

    /// The size above which the log is compacted. A witness starts earlier because it has to wait for snapshots from
    /// its leaders.
    pub(super) fn long_log_bytes(&self) -> u64 {
        if self.is_witness { self.log_target_bytes / 2 } else { self.log_target_bytes }
    }

    /// The interval at which a group reevaluates its health while that can change without an event.
    pub(super) fn health_interval(&self) -> Duration {
        5 * self.slow_threshold
    }

    /// The settings of a group's Raft instance.
    pub(super) fn raft_options(&self) -> Options {
        Options {
            election_timeout: self.election_timeout,
            heartbeat_interval: self.heartbeat_interval,
            in_flight_bytes: self.in_flight_bytes,
            message_bytes: Options::default().message_bytes.min(self.in_flight_bytes),
            uncommitted_bytes: self.uncommitted_bytes,
            cache_bytes: self.cache_bytes,
            // A live member is heard from at least once per election timeout.
            replace_after: self.replace_after.map(|after| after.max(self.election_timeout)),
            return_leadership_after: self.return_leadership_after,
            is_witness: self.is_witness,
        }
    }

    /// Checks that every setting is within its valid range. The error identifies the setting and its range.
    pub fn check(&self) -> Result<(), String> {
        if self.election_timeout < self.heartbeat_interval * 3 || self.heartbeat_interval.is_zero() {
            return Err(format!(
                "election_timeout ({:?}) must be at least three times heartbeat_interval ({:?})",
                self.election_timeout, self.heartbeat_interval
            ));
        }

        if self.max_entry_bytes == 0 || self.max_entry_bytes > Entry::MAX_COMMAND_BYTES {
            return Err(format!("max_entry_bytes ({}) must be between 1 byte and 64 MiB", self.max_entry_bytes));
        }
        if self.slow_threshold < Duration::from_millis(1) {
            return Err("slow_threshold_ms must be positive".into());
        }
        if self.campaigns == 0 {
            return Err("campaigns must be at least 1".into());
        }

        for (name, value) in [
            ("in_flight_bytes", self.in_flight_bytes),
            ("uncommitted_bytes", self.uncommitted_bytes),
            ("queue_bytes", self.queue_bytes),
            ("connection_bytes", self.connection_bytes),
            ("forward_bytes", self.forward_bytes),
        ] {
            if value < 4096 {
                return Err(format!("{name} ({value}) must be at least 4096"));
            }
        }

        if self.max_client_bytes < 64 << 10 {
            return Err(format!("max_client_bytes ({}) must be at least 65536", self.max_client_bytes));
        }
        if let Some(address) = &self.client_address {
            MemberSpec::check_address(address).map_err(|error| format!("client_address: {error}"))?;
        }

        if self.is_witness {
            self.check_witness()?;
        }
        self.check_initial_members()
    }

    fn check_witness(&self) -> Result<(), String> {
        let first = self.initial_members.iter().map(|member| member.name).min();
        match self.name.filter(|&name| first == Some(name)) {
            Some(name) => Err(format!(
                "{name} is the first name in `initial_members`, so this server would have to bootstrap the groups, \
                 which a witness cannot do: give the witness a name that sorts later, such as `witness`"
            )),
            None => Ok(()),
        }
    }

    fn check_initial_members(&self) -> Result<(), String> {
        if self.initial_members.len() > Configuration::MAX_MEMBERS {
            return Err(format!("there must be at most {} initial members", Configuration::MAX_MEMBERS));
        }

        for (at, InitialMember { name, address, metadata }) in self.initial_members.iter().enumerate() {
            MemberSpec::check_address(address).map_err(|error| format!("initial member {name}: {error}"))?;
            if metadata.len() > MemberSpec::MAX_METADATA_BYTES {
                return Err(format!(
                    "the metadata of initial member {name} is larger than the maximum of {} bytes",
                    MemberSpec::MAX_METADATA_BYTES
                ));
            }
            if self.initial_members[..at].iter().any(|other| other.name == *name || other.address == *address) {
                return Err(format!("`initial_members` lists the name or the address of {name} twice"));
            }
        }
        Ok(())
    }

    /// Checks the settings of a group that this server is about to bootstrap.
    pub(super) fn check_new_group(&self, group: &GroupSettings) -> Result<(), String> {
        group.check()?;
        if group.lease > self.election_timeout {
            return Err(format!(
                "a lease of {:?} is longer than the election timeout of {:?}: after a restart, the group would be \
                 without a leader for that long",
                group.lease, self.election_timeout
            ));
        }
        Ok(())
    }
}
