//! Command-line definition. The doc comments in this file become the help text and the manual page.

use std::ffi::OsString;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use clap::error::{ContextKind, ErrorKind};
use clap::parser::ValueSource;
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use raft_engine::Position;
use raft_engine::ServerName;
use raft_engine::service::Address;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

const AFTER_HELP: &str = "\
If something is broken, start here. This command reports the cause and how to fix it:

  raftctl status --address HOST:PORT --cluster NAME --secret-file FILE

If a server does not start, run this on its machine:

  raftctl verify DIRECTORY

Exit codes: 0 success; 1 the command failed or something needs attention; 2 invalid arguments; 3 `status`, `health` or \
a coordination command found the group unavailable or reached no server; \
4 unknown outcome (the change may or may not take effect).";

/// Manage servers that embed libraft, diagnose problems, and get advice on fixing them
#[derive(Parser)]
#[command(name = "raftctl", version, after_help = AFTER_HELP)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Command,
    /// Print results and errors as JSON, one value per line
    #[arg(long, global = true)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) target: Target,
}

impl Arguments {
    /// Parses a command line, including the program name.
    pub(crate) fn read(words: impl IntoIterator<Item = OsString>) -> Result<Self, clap::Error> {
        let mut command = Self::command();
        let matches = command.try_get_matches_from_mut(words).map_err(|mut error| {
            // A command's usage line would list the options from the environment as if they were required.
            if error.kind() != ErrorKind::InvalidSubcommand {
                error.remove(ContextKind::Usage);
            }
            error
        })?;

        // Ignoring this global option would produce credentials for every group.
        let has_group = matches.value_source("group") == Some(ValueSource::CommandLine);
        if matches.subcommand_name() == Some("credentials") && has_group {
            return Err(
                command.error(ErrorKind::ArgumentConflict, "to restrict credentials, use --groups, not --group")
            );
        }

        // RAFT_GROUP is set for other commands, and must not narrow a backup or a restore.
        let mut arguments = Self::from_arg_matches(&matches)?;
        if let Command::Backup(backup) = &mut arguments.command
            && has_group
            && !backup.all_groups
        {
            backup.groups.push(arguments.target.group);
        }
        if let Command::Restore(restore) = &mut arguments.command
            && has_group
        {
            restore.groups.push(arguments.target.group);
        }
        if has_group && matches!(&arguments.command, Command::Change(change) if change.pacing().is_some()) {
            return Err(command.error(ErrorKind::ArgumentConflict, "this command changes all groups: remove --group"));
        }
        Ok(arguments)
    }
}

// The servers to contact and the operator credentials to present to them.
#[derive(Args, Clone)]
#[command(next_help_heading = "Options for running servers")]
pub(crate) struct Target {
    /// Peer address of a server. List several, separated by commas, in case some are down
    #[arg(long, global = true, env = "RAFT_ADDRESS", value_name = "HOST:PORT")]
    #[arg(value_delimiter = ',', value_parser = address)]
    pub(crate) address: Vec<String>,
    /// Cluster name
    #[arg(long, global = true, env = "RAFT_CLUSTER", value_name = "NAME")]
    pub(crate) cluster: Option<String>,
    /// Group ID
    #[arg(long, global = true, env = "RAFT_GROUP", value_name = "ID", default_value_t = 1)]
    pub(crate) group: u64,
    /// File containing the cluster secret
    #[arg(long, global = true, env = "RAFT_SECRET_FILE", value_name = "FILE", hide_env_values = true)]
    pub(crate) secret_file: Option<String>,
    /// Trusted certificate authorities (PEM), as an alternative to a secret
    #[arg(long, global = true, env = "RAFT_TLS_CA", value_name = "FILE")]
    pub(crate) tls_ca: Option<String>,
    /// Operator certificate (PEM)
    #[arg(long, global = true, env = "RAFT_TLS_CERTIFICATE", value_name = "FILE")]
    pub(crate) tls_certificate: Option<String>,
    /// Private key for the operator certificate (PEM)
    #[arg(long, global = true, env = "RAFT_TLS_KEY", value_name = "FILE", hide_env_values = true)]
    pub(crate) tls_key: Option<String>,
    /// URI in the certificates, if the servers use the tls_identity setting
    #[arg(long, global = true, env = "RAFT_TLS_IDENTITY", value_name = "URI")]
    pub(crate) tls_identity: Option<String>,
    /// Where to allow unencrypted connections, if the cluster has no secret
    #[arg(long, global = true, value_name = "WHERE", value_parser = ["loopback", "anywhere"])]
    pub(crate) plaintext: Option<String>,
    /// Request timeout. Defaults to 60 for changes, 3600 per group for changes of all groups, 10 for consistency checks
    /// and for a backup's member to make progress, 5 for keys and locks, and 2 otherwise. By default, commands other
    /// than backup wait only briefly for a member that its peers have not heard from either
    #[arg(long, global = true, value_name = "SECONDS", value_parser = seconds)]
    pub(crate) timeout: Option<Duration>,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Show every member of a group, any problems, and how to fix them
    Status,
    /// Show only problems. Suitable for probes: exits with 0 (healthy), 1 (degraded) or 3 (unavailable)
    Health {
        /// Check only that the server at --address is ready, which it is even if it is slow
        #[arg(long)]
        local: bool,
    },
    /// Show the status repeatedly, until interrupted
    Watch {
        /// Time between updates
        #[arg(long, value_name = "SECONDS", value_parser = seconds, default_value = "1")]
        interval: Duration,
    },
    /// Serve a web page that shows the group, any problems, and how to fix them, and print its URL
    ///
    /// The page is served on loopback only. Its URL contains a random token, so other users of the machine cannot open
    /// it.
    View(ViewOptions),
    /// List the members of a group
    Members,
    /// Show events from all members: elections, snapshots, rejections and warnings
    Events {
        /// Show only warnings and errors
        #[arg(long)]
        warnings: bool,
        /// Maximum number of events to show
        #[arg(long, value_name = "COUNT", default_value_t = 100)]
        last: usize,
    },
    /// Print metrics for the server at --address and one group, in Prometheus format
    Metrics,
    /// Show the settings of all members
    Settings,
    /// Collect status, events, metrics and settings from all members as JSON, for a bug report
    ///
    /// A bundle contains names, addresses and paths. It does not contain secrets or application data: commands, member
    /// metadata, digests, and messages that may come from the state machine are all omitted.
    Bundle {
        /// Output file, which must not exist. Defaults to standard output
        file: Option<PathBuf>,
        /// Include messages that may come from the state machine. Review them before you share the bundle
        #[arg(long)]
        with_messages: bool,
    },
    #[command(flatten)]
    Change(Change),
    /// Read, write and watch the keys of a coordination group
    #[command(subcommand)]
    Kv(Keys),
    #[command(flatten)]
    Locks(Locks),
    /// Write and verify a backup of everything acknowledged so far, in every group
    ///
    /// The backup fails if a group that has data would be left out, unless you select groups. RAFT_GROUP is ignored.
    ///
    /// A backup contains user data. If the cluster uses certificates, this command requires one for operator/backup.
    /// See docs/operating/backups.md.
    Backup(Backup),
    /// Create the first server's data directory from a backup. Stop all old servers before you start it
    ///
    /// Empty servers can then join the restored server; named servers join automatically. Specifying a different
    /// --cluster creates a clone that cannot affect the original.
    Restore(Restore),
    /// Check backups or the data directories of stopped servers: all checksums, and whether a server can start
    Verify {
        /// Paths to check; run this command as their owner. Use - to read a backup from standard input
        #[arg(required = true, value_name = "DIRECTORY|FILE")]
        directories: Vec<PathBuf>,
    },
    /// List the groups in the data directories of stopped servers, most recent log first
    Inspect {
        /// Data directories; run this command as their owner
        #[arg(required = true, value_name = "DIRECTORY")]
        directories: Vec<PathBuf>,
    },
    /// Convert the data directories of stopped servers that libraft 1.0.0-rc.1 wrote
    ///
    /// The original files are kept in a subdirectory. If the command fails or is interrupted, run it again.
    Convert {
        /// Data directories; run this command as their owner
        #[arg(required = true, value_name = "DIRECTORY")]
        directories: Vec<PathBuf>,
    },
    /// Print the commands of --group that a data directory contains, as far back as its history reaches
    ///
    /// The directory is not modified, and its server may be running. The output contains user data.
    Log(LogOptions),
    /// Make a stopped server the only member of a group, after a permanent quorum loss or to undo a mistake. Data may
    /// be lost
    ///
    /// After a quorum loss, `raftctl inspect` prints the complete command. To undo a mistake, find its revision with
    /// `raftctl log` and use --before. See docs/operating/disaster-recovery.md.
    Recover(Recovery),
    /// Run a witness: a third voter for two servers. It needs no state machine and stores commands only during an
    /// outage
    ///
    /// Each file configures the witness for one cluster with NAME=VALUE lines: cluster, id, listen, data_dir,
    /// secret_file, and any other server setting. The witness participates in every group that lists it as a member. It
    /// exits with 0 on SIGTERM or SIGINT, and with 1 once every witness has been removed, is rejected by the other
    /// members, or has failed. See docs/operating/high-availability.md.
    Witness {
        /// Configuration files, one per cluster
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
    },
    /// Generate a cluster secret. Anyone who has the secret can impersonate any server
    Secret {
        /// Output file, which must not exist and will be readable only by you. Defaults to standard output
        file: Option<PathBuf>,
    },
    /// Generate client credentials from the members' client port secret
    ///
    /// Requires --cluster. A client cannot use its credentials to derive other credentials or to impersonate a member.
    Credentials {
        /// Client name, as seen by the state machine. Only the client named "operator" may revoke locks held by others
        name: String,
        /// Output file, which must not exist and will be readable only by you. Defaults to standard output
        file: Option<PathBuf>,
        /// The members' client_secret_file
        #[arg(long, env = "RAFT_CLIENT_SECRET_FILE", value_name = "FILE", hide_env_values = true)]
        client_secret_file: PathBuf,
        /// Restrict the client to queries
        #[arg(long)]
        read_only: bool,
        /// Restrict the client to these groups, separated by commas. By default, it can use every group
        #[arg(long, value_name = "ID", value_delimiter = ',')]
        groups: Option<Vec<u64>>,
        /// Make the credentials expire after this period, such as 90d, 12h, 30m or 45s. By default, they never expire
        #[arg(long, value_name = "PERIOD", value_parser = period)]
        valid_for: Option<Duration>,
    },
    /// Print a shell completion script
    Completions {
        /// Shell to generate the script for
        shell: clap_complete::Shell,
    },
    /// Print the manual page, for man(1)
    Manual,
}

/// A member, specified by its ID or its name. A name starts with a letter, so the two cannot be confused.
#[derive(Clone, Copy)]
pub(crate) enum MemberRef {
    Id(u64),
    Name(ServerName),
}

impl std::str::FromStr for MemberRef {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let name = || ServerName::new(text).map(Self::Name);
        text.parse().ok().map(Self::Id).or_else(name).ok_or("expected the ID or the name of a member")
    }
}

#[derive(Subcommand)]
pub(crate) enum Change {
    /// Create a new cluster from servers that have empty data directories. Run it once, after starting all of them
    ///
    /// Do not run it automatically at startup, because it would then replace lost data with an empty cluster.
    Init,
    /// Add or replace a server. The server must already be running, and may have been a member before
    ///
    /// With --all-groups, it is added to every group, or to every group of the member that it replaces.
    Add {
        /// ID of the server to add, or of a learner to promote to voter
        id: u64,
        /// Address at which the other members connect to the server
        #[arg(value_name = "HOST:PORT", value_parser = address)]
        member_address: String,
        /// ID or name of a member to remove in the same change. It does not need to be running
        #[arg(long, value_name = "MEMBER")]
        replace: Option<MemberRef>,
        /// Add the server as a learner, which receives the log but does not vote
        #[arg(long)]
        learner: bool,
        /// Application data for this member, often its client address. `raftctl members` shows the existing values
        #[arg(long, value_name = "TEXT")]
        metadata: Option<String>,
        #[command(flatten)]
        scope: AllGroups,
    },
    /// Remove a member, or give up a voter that a restore or recovery left out
    Remove {
        /// Member ID or name
        #[arg(value_name = "MEMBER")]
        id: MemberRef,
        #[command(flatten)]
        scope: AllGroups,
    },
    /// Change a member's address
    Move {
        /// Member ID or name
        #[arg(value_name = "MEMBER")]
        id: MemberRef,
        /// New address at which the other members connect to it
        #[arg(value_name = "HOST:PORT", value_parser = address)]
        member_address: String,
        #[command(flatten)]
        scope: AllGroups,
    },
    /// Move all groups of a server to the other servers, and discard its copies
    ///
    /// Each group goes to the server with the fewest groups that does not have it yet. To use a server that has no
    /// group, add it to --address. Repeat the command to continue after an interruption.
    Drain {
        /// Member ID or name. The server does not need to be running
        #[arg(value_name = "MEMBER")]
        id: MemberRef,
        #[command(flatten)]
        pacing: Pacing,
    },
    /// Move groups between servers until all have about the same number, and discard the copies left behind
    ///
    /// Each group keeps its number of members. To use a server that has no group, add it to --address. Repeat the
    /// command to continue after an interruption.
    Rebalance {
        #[command(flatten)]
        pacing: Pacing,
    },
    /// Set a voter's leadership priority. Leadership returns to the voter with the highest priority
    Priority {
        /// Member ID or name
        #[arg(value_name = "MEMBER")]
        id: MemberRef,
        /// From 1 (the default) to 255, or -1 to lead only while no other voter can
        #[arg(allow_negative_numbers = true, value_parser = clap::value_parser!(i16).range(-1..=255))]
        priority: i16,
    },
    /// Cancel the membership change that is in progress
    Cancel,
    /// Transfer leadership to another member
    Transfer {
        /// ID or name of the new leader. Defaults to the best candidate
        #[arg(value_name = "MEMBER")]
        to: Option<MemberRef>,
    },
    /// Reset the group's wall time to the voters' clocks. Check the clocks first: time may move backward, or data may
    /// expire
    ResetTime,
    /// Upgrade the group now to the newest format that all members support. Members cannot be downgraded afterward
    Upgrade,
    /// Take a snapshot on the server at --address
    Snapshot,
    /// Check whether the replicas have diverged. The group stops on any replica that differs from the majority
    CheckConsistency {
        /// ID or name of the member whose state to keep. Every replica that differs DISCARDS its state and receives a
        /// copy
        #[arg(long, value_name = "MEMBER")]
        keep: Option<MemberRef>,
    },
    /// Stop the group on the server at --address, keeping its data. Only the application can restart it
    StopGroup,
    /// Stop a group that is stuck in its bootstrap on all servers, so that it can be bootstrapped again
    ///
    /// Other groups are not affected. Pass all initial members to --address. A group that has had a leader cannot be
    /// abandoned.
    AbandonGroup {
        /// ID of the group to abandon. --group is ignored
        id: u64,
        /// Proceed even if members that did not respond may have committed commands
        #[arg(long = "i-accept-that-data-may-be-lost")]
        is_accepted: bool,
    },
    /// Discard the copy of a group on the server at --address, which the group has removed or was recovered without
    ///
    /// The server's other groups are not affected, and it can be added to the group again.
    DiscardGroup {
        /// ID of the group to discard. --group is ignored
        id: u64,
        /// Proceed even if this may be the last copy of some commands
        #[arg(long = "i-accept-that-data-may-be-lost")]
        is_accepted: bool,
    },
    /// Delete a group and all its data from every member. Its ID can never be reused
    DeleteGroup {
        /// ID of the group to delete. --group is ignored
        id: u64,
        /// Confirm the deletion. Without this flag, the command only lists the members
        #[arg(long = "i-accept-that-its-data-is-lost")]
        is_accepted: bool,
    },
    /// Change timeouts, limits or log_level on each server at --address until it restarts, or revoke clients
    ///
    /// The change is atomic on each server. When raising timeouts, change election_timeout_ms on all members before
    /// heartbeat_ms. When lowering them, change heartbeat_ms first.
    Set {
        /// Settings to change. `raftctl settings` lists their names
        #[arg(required = true, value_name = "NAME=VALUE", value_parser = setting)]
        settings: Vec<(String, String)>,
    },
}

impl Change {
    /// Returns how to proceed if the change applies to all groups.
    pub(crate) fn pacing(&self) -> Option<Pacing> {
        match *self {
            Self::Add { scope, .. } | Self::Remove { scope, .. } | Self::Move { scope, .. } => {
                scope.all_groups.then_some(Pacing { parallel: scope.parallel, dry_run: scope.dry_run })
            }
            Self::Drain { pacing, .. } | Self::Rebalance { pacing } => Some(pacing),
            _ => None,
        }
    }
}

const PARALLEL: NonZeroUsize = NonZeroUsize::new(4).unwrap();

#[derive(Args, Clone, Copy)]
pub(crate) struct AllGroups {
    /// Change all groups instead of --group. Repeat the command to continue after an interruption
    #[arg(long)]
    all_groups: bool,
    /// Number of groups to change at the same time
    #[arg(long, value_name = "COUNT", default_value_t = PARALLEL, requires = "all_groups")]
    parallel: NonZeroUsize,
    /// Only print the changes
    #[arg(long, requires = "all_groups")]
    dry_run: bool,
}

#[derive(Args, Clone, Copy)]
pub(crate) struct Pacing {
    /// Number of groups to change at the same time
    #[arg(long, value_name = "COUNT", default_value_t = PARALLEL)]
    pub(crate) parallel: NonZeroUsize,
    /// Only print the changes
    #[arg(long)]
    pub(crate) dry_run: bool,
}

#[derive(Args)]
pub(crate) struct ViewOptions {
    /// Port to listen on at 127.0.0.1; 0 selects a free port
    #[arg(long, default_value_t = 0)]
    pub(crate) port: u16,
    /// Allow the page to transfer leadership and cancel a membership change. By default it is read-only
    #[arg(long)]
    pub(crate) allow_changes: bool,
}

#[derive(Subcommand)]
pub(crate) enum Keys {
    /// Print the value of a key
    Get {
        /// The key
        key: String,
        /// Treat the key as a prefix, and print all matching keys with their values
        #[arg(long)]
        prefix: bool,
        /// List only the keys after this one
        #[arg(long, value_name = "KEY", requires = "prefix")]
        start_after: Option<String>,
        /// Maximum number of keys to list
        #[arg(long, value_name = "COUNT", requires = "prefix", value_parser = clap::value_parser!(u64).range(1..))]
        limit: Option<u64>,
        #[command(flatten)]
        port: ClientPort,
    },
    /// Set the value of a key
    Put {
        /// The key
        key: String,
        /// The value. If omitted, it is read from standard input
        value: Option<String>,
        /// Write only if the key was last modified at this revision; 0 means only if the key does not exist
        #[arg(long, value_name = "REVISION")]
        if_revision: Option<u64>,
        /// Keep the key's lease. The key must already exist
        #[arg(long)]
        keep_lease: bool,
        #[command(flatten)]
        port: ClientPort,
    },
    /// Delete a key
    Delete {
        /// The key
        key: String,
        /// Delete only if the key was last modified at this revision
        #[arg(long, value_name = "REVISION")]
        if_revision: Option<u64>,
        #[command(flatten)]
        port: ClientPort,
    },
    /// Print changes to keys as they happen
    Watch {
        /// Watch the keys with this prefix; '' watches all keys
        prefix: String,
        /// Start after this revision instead of the current one
        #[arg(long, value_name = "REVISION")]
        after: Option<u64>,
        #[command(flatten)]
        port: ClientPort,
    },
}

#[derive(Subcommand)]
pub(crate) enum Locks {
    /// Show the holder of a lock or election (fencing token, age and TTL) and any waiters
    Holder {
        /// The name of the lock
        name: String,
        #[command(flatten)]
        port: ClientPort,
    },
    /// Revoke a lock held by a hung application. The lock can no longer be renewed and expires at its deadline
    ///
    /// Requires client credentials with the name "operator".
    Unlock {
        /// The name of the lock
        name: String,
        /// Fencing token shown by `raftctl holder`. This prevents revoking the lock of a later holder
        #[arg(long)]
        token: u64,
        /// Release the lock immediately, even though the holder may still be active. Safe only if every resource that
        /// the lock protects rejects older tokens
        #[arg(long)]
        now: bool,
        #[command(flatten)]
        port: ClientPort,
    },
}

// The members that a coordination client contacts and the credentials that it presents to them.
#[derive(Args)]
#[command(next_help_heading = "Options for the client port")]
pub(crate) struct ClientPort {
    /// A member's client_listen address. List several, separated by commas, in case some are down
    #[arg(long, env = "RAFT_CLIENT_ADDRESS", value_name = "HOST:PORT", value_delimiter = ',', value_parser = address)]
    pub(crate) client_address: Vec<String>,
    /// Credentials file generated by `raftctl credentials`
    #[arg(long, env = "RAFT_CLIENT_CREDENTIALS_FILE", value_name = "FILE", hide_env_values = true)]
    pub(crate) client_credentials_file: Option<String>,
    /// Trusted certificate authorities (PEM), as an alternative to a credentials file
    #[arg(long, env = "RAFT_CLIENT_TLS_CA", value_name = "FILE")]
    pub(crate) client_tls_ca: Option<String>,
    /// Client certificate (PEM)
    #[arg(long, env = "RAFT_CLIENT_TLS_CERTIFICATE", value_name = "FILE")]
    pub(crate) client_tls_certificate: Option<String>,
    /// Private key for the client certificate (PEM)
    #[arg(long, env = "RAFT_CLIENT_TLS_KEY", value_name = "FILE", hide_env_values = true)]
    pub(crate) client_tls_key: Option<String>,
}

#[derive(Args)]
pub(crate) struct Backup {
    /// Output file, which must not exist and will be readable only by you. Use - for standard output
    pub(crate) file: PathBuf,
    /// Back up only these groups, separated by commas. --group selects a single group
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    pub(crate) groups: Vec<u64>,
    /// Omit these groups, separated by commas
    #[arg(long, value_name = "ID", value_delimiter = ',', conflicts_with = "groups")]
    pub(crate) except: Vec<u64>,
    /// Back up every group. This is the default
    #[arg(long, conflicts_with_all = ["groups", "except"])]
    pub(crate) all_groups: bool,
}

#[derive(Args)]
#[command(group = clap::ArgGroup::new("server").args(["name", "id"]).required(true))]
pub(crate) struct Restore {
    /// Backup file, or - for standard input
    pub(crate) file: PathBuf,
    /// Data directory to create. If it exists, it must be empty
    pub(crate) directory: PathBuf,
    /// Server ID
    #[arg(long)]
    pub(crate) id: Option<u64>,
    /// Server name, if the cluster uses named servers
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Restore only these groups, separated by commas, so that other servers can restore the rest
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    pub(crate) groups: Vec<u64>,
    /// Confirm that no other server restores the backup. Required unless this is the voter with the lowest name or ID
    #[arg(long)]
    pub(crate) only_this_server: bool,
    /// Address at which the other members connect to the server. Defaults to the address in the backup
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    pub(crate) member_address: Option<String>,
    /// Member metadata, such as a client address. A clone or a server at a different address does not inherit the
    /// metadata in the backup
    #[arg(long, value_name = "TEXT")]
    pub(crate) metadata: Option<String>,
    /// Issue only revisions and fencing tokens above this value, even if the clock is behind it
    #[arg(long, value_name = "REVISION", default_value_t = 0)]
    pub(crate) revision_floor: u64,
    /// Grant new leases and locks immediately. Use only if no application still relies on one from the old group
    #[arg(long)]
    pub(crate) holders_gone: bool,
    /// Keep timers from firing on this server until you run `raftctl set paused_timers=-`
    #[arg(long)]
    pub(crate) pause_timers: bool,
}

#[derive(Args)]
pub(crate) struct Recovery {
    /// The data directory of the remaining server with the most recent log
    pub(crate) directory: PathBuf,
    /// ID of that server
    #[arg(long, required_unless_present = "before")]
    pub(crate) id: Option<u64>,
    /// The group's last entry in that directory, as shown by `raftctl inspect`
    #[arg(long, value_name = "TERM:INDEX", value_parser = position, required_unless_present = "before")]
    pub(crate) last: Option<Position>,
    /// Discard the command with this revision and everything after it. Saves a copy of the data first
    #[arg(long, value_name = "REVISION", conflicts_with = "last")]
    pub(crate) before: Option<u64>,
    /// How to show the commands that --before would discard
    #[arg(long, value_name = "FORMAT", default_value = "bytes", requires = "before")]
    pub(crate) decode: Decoding,
    /// Issue only revisions and fencing tokens above this value, even if the clock is behind it
    #[arg(long, value_name = "REVISION", default_value_t = 0)]
    pub(crate) revision_floor: u64,
    /// Grant new leases and locks immediately. Use only if no application still relies on one from the old group
    #[arg(long)]
    pub(crate) holders_gone: bool,
    /// Keep timers from firing on this server until you run `raftctl set paused_timers=-`
    #[arg(long)]
    pub(crate) pause_timers: bool,
    /// Accept the state that replaying the log produces, even if it differs from the recorded digests. Saves a copy of
    /// the data first
    #[arg(long)]
    pub(crate) accept_replayed_state: bool,
    /// Confirm the recovery. Without this flag, the command only explains the risks
    #[arg(long = "i-accept-that-data-may-be-lost")]
    pub(crate) is_accepted: bool,
}

#[derive(Args)]
pub(crate) struct LogOptions {
    /// Data directory; run this command as its owner
    pub(crate) directory: PathBuf,
    /// Show only this revision and later ones
    #[arg(long, value_name = "REVISION")]
    pub(crate) from: Option<u64>,
    /// Show only this revision and earlier ones
    #[arg(long, value_name = "REVISION")]
    pub(crate) to: Option<u64>,
    /// Show only commands at or after this time, such as 2030-01-31T17:00:00Z, or 2h for two hours ago
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) since: Option<SystemTime>,
    /// Show only commands before this time
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) until: Option<SystemTime>,
    /// Show only this many of the matching commands, from the end
    #[arg(long, value_name = "COUNT")]
    pub(crate) last: Option<usize>,
    /// How to show the commands
    #[arg(long, value_name = "FORMAT", default_value = "bytes")]
    pub(crate) decode: Decoding,
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Decoding {
    /// As text, with other bytes escaped
    Bytes,
    /// As calls to a replicated Python object
    Python,
    /// As requests to a coordination group
    Coordination,
}

fn address(text: &str) -> Result<String, String> {
    Address::parse(text).map(|address| address.as_str().into()).map_err(|expected| format!("expected {expected}"))
}

fn time(text: &str) -> Result<SystemTime, &'static str> {
    let ago = period(text).ok().and_then(|period| SystemTime::now().checked_sub(period));
    ago.or_else(|| OffsetDateTime::parse(text.trim(), &Rfc3339).ok().map(SystemTime::from)).ok_or(
        "expected an RFC 3339 time, such as 2030-01-31T17:00:00Z or 2030-01-31T19:00:00+02:00, or a \
             period before now, such as 2h or 30m",
    )
}

fn seconds(text: &str) -> Result<Duration, &'static str> {
    let seconds = text.parse().ok().filter(|seconds| (0.001..=1e7).contains(seconds));
    seconds.map(Duration::from_secs_f64).ok_or("expected seconds, from 0.001 to 10000000")
}

fn period(text: &str) -> Result<Duration, &'static str> {
    let in_unit = |(unit, seconds): (char, u64)| text.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(seconds);
    let seconds = [('s', 1), ('m', 60), ('h', 3_600), ('d', 86_400)].into_iter().find_map(in_unit);
    seconds.map(Duration::from_secs).ok_or("expected a whole number followed by s, m, h or d, such as 90d")
}

fn setting(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE, such as election_timeout_ms=1000")?;
    Ok((name.into(), value.into()))
}

fn position(text: &str) -> Result<Position, &'static str> {
    let (term, index) = text.split_once(':').unwrap_or_default();
    let position = term.parse().and_then(|term| Ok(Position { term, index: index.parse()? }));
    position.map_err(|_| "expected TERM:INDEX, such as 3:1207")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_needs_a_zone_and_honors_it() {
        let expected = SystemTime::UNIX_EPOCH + Duration::from_millis(1_896_109_200_123);
        for text in ["2030-01-31T17:00:00.123Z", "2030-01-31T19:00:00.123+02:00", "2030-01-31 11:30:00.123-05:30"] {
            assert_eq!(time(text), Ok(expected), "{text}");
        }
        assert!(time("2030-01-31T17:00:00").is_err());
    }

    #[test]
    fn addresses_are_trimmed_and_a_url_is_a_usage_error() {
        let addresses = |words: &[&str]| {
            let matches = Arguments::command().try_get_matches_from(words).ok()?;
            Some(Vec::from_iter(matches.get_many::<String>("address")?.cloned()))
        };
        assert_eq!(addresses(&["raftctl", "--address", "a:1, b:2", "health"]), Some(vec!["a:1".into(), "b:2".into()]));
        assert!(addresses(&["raftctl", "--address", "a:1", "move", "2", "b:2"]).is_some());
        assert_eq!(addresses(&["raftctl", "--address", "a:1", "move", "2", "tcp://b:2"]), None);
    }
}
