/*
 * admin.h: settings, events, status, membership changes, consistency checks and recovery.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 * Made by `make header`. Do not edit.
 *
 * Most of these operations are also available from the raftctl command-line tool. See the guides in docs/operating/.
 * The conventions in raft.h apply to this header.
 *
 * REVISIONS AND INDEXES
 *
 * A revision identifies a command. An index identifies a log entry, which can hold many commands. Membership changes,
 * consistency checks and the status report indexes for use by operators. Indexes and revisions are not comparable.
 *
 * SERVER SETTINGS
 *
 * Pass these settings to raft_config_set. Sizes are in bytes and durations in milliseconds, written as decimal
 * integers. Zero is valid only where the table mentions it. The minimum is 1 MiB for `segment_bytes`, and 4096 for
 * `queue_bytes`, `uncommitted_bytes`, `in_flight_bytes`, `connection_bytes` and `forward_bytes`. Limits apply only to
 * new requests, so you can lower any of them later, one server at a time. docs/reference/settings.md lists them all.
 *
 * | key                        | default    | meaning                                                                 |
 * |----------------------------|------------|-------------------------------------------------------------------------|
 * | dispatch                   | threaded   | whose threads run callbacks: "threaded" (the library's) or "host" (the  |
 * |                            |            | application's)                                                          |
 * | election_timeout_ms        | 300        | an election starts after 1 to 2 times this long without a leader        |
 * | heartbeat_ms               | 100        | heartbeat interval; at most a third of election_timeout_ms              |
 * | disk_stall_timeout_ms      | 1000       | the server rejects requests once its disk has stalled for this long     |
 * | slow_threshold_ms          | 100        | a log write or apply call that takes this long counts as slow           |
 * | scrub_interval_ms          | 604800000  | interval between background scans for log corruption, or "off"          |
 * | revision_floor             | 0          | a new group issues only revisions above this, regardless of the clock   |
 * | paused_timers              | -          | IDs of groups whose timers do not fire while this server leads them     |
 * | start_empty_groups         | -          | IDs of groups that may start empty after a restore that omitted them    |
 * | max_entry_bytes            | 8388608    | maximum proposal size; must not exceed 64 MiB, uncommitted_bytes, or    |
 * |                            |            | queue_bytes - 4096                                                      |
 * | queue_bytes                | 16777216   | limit on queued proposals and, separately, on other pending requests    |
 * | uncommitted_bytes          | 67108864   | limit on uncommitted entries; further proposals are rejected            |
 * | in_flight_bytes            | 2097152    | limit on unacknowledged entries per peer                                |
 * | connection_bytes           | 8388608    | limit on queued messages per connection                                 |
 * | cache_bytes                | 16777216   | size of the in-memory cache of recent entries                           |
 * | segment_bytes              | 67108864   | size to which each log file grows; a multiple of 4096                   |
 * | log_target_bytes           | 1073741824 | target log size, at least 2 * segment_bytes; reserve twice this much    |
 * |                            |            | disk space                                                              |
 * | snapshot_log_bytes         | 134217728  | a group takes a snapshot when its log uses more disk space than both    |
 * |                            |            | this and 4 times its last snapshot                                      |
 * | snapshot_bytes_per_second  | 0          | rate limit for sending a snapshot to one peer; 0 means unlimited        |
 * | balance_leaders            | on         | "on" spreads leaders across servers when there are 16 or more groups    |
 * | return_leadership_after_ms | 10000      | how long a higher-priority voter must stay caught up before it is made  |
 * |                            |            | leader, or "off"                                                        |
 * | forwarding                 | on         | "on" forwards requests to the leader; "off" only reports the leader     |
 * | forward_bytes              | 8388608    | limit on pending forwarded proposals; further proposals are rejected    |
 * | callback_threads           | 1          | how many groups can run their callbacks at the same time, at most 256   |
 * | upgrade_after_ms           | 259200000  | delay before upgrading to a format that all members support, or "off"   |
 * | version_limit              | off        | maximum state machine version that any group upgrades to                |
 * | log_level                  | info       | minimum level for raft_config_set_log: "error", "warning" or "info"     |
 * | id                         |            | overrides the ID passed to raft_config_new: a number, or "auto"         |
 * | name                       |            | the server's name, such as shop-2; used with the ID "auto"              |
 * | initial_members            |            | the servers that bootstrap a group: NAME=host:port[/metadata],...       |
 * | replace_after_ms           | 30000      | how long a member must be silent before an empty server with the same   |
 * |                            |            | name replaces it, or "off"                                              |
 * | secret                     |            | one or more comma-separated secrets from raft_secret_generate           |
 * | secret_file                |            | file with one secret per line; # starts a comment                       |
 * | tls_ca                     |            | PEM file with the trusted CA certificates                               |
 * | tls_certificate            |            | PEM file with this server's certificate and its chain to tls_ca         |
 * | tls_key                    |            | PEM file with the private key for tls_certificate                       |
 * | tls_identity               |            | URI expected in each certificate; defaults to raft://{cluster}/{id}     |
 * | plaintext                  | loopback   | "anywhere" allows remote peers without a secret or certificates         |
 * | peer.ID                    |            | "host:port" to use for server ID instead of its advertised address      |
 * | client_listen              |            | "host:port" on which to accept client connections                       |
 * | client_address             |            | address advertised to clients, if different from client_listen          |
 * | revoked_clients            | -          | comma-separated names of clients to revoke for good; -NAME lifts one    |
 * | max_client_connections     | 16384      | maximum number of client connections                                    |
 * | max_client_bytes           | 67108864   | memory limit for the requests and responses of all clients              |
 * | client_secret[_file]       |            | secret and secret_file for the client port; must be a different secret  |
 * | client_tls_...             |            | tls_ca, tls_certificate, tls_key and tls_identity for the client port   |
 * | client_plaintext           | loopback   | plaintext for the client port                                           |
 *
 * Taking a snapshot does not immediately discard the entries that it covers. Recent entries are retained so that
 * lagging servers can catch up, and the snapshot is sent only to a server that needs older entries.
 *
 * With a secret or certificates, all traffic between servers is encrypted and mutually authenticated. If several
 * credentials are configured, the server presents the one that was set first and trusts all of them. While you roll out
 * credentials, set `plaintext` to "migrate" to keep accepting servers that do not have them yet. See
 * docs/operating/security.md.
 *
 * STATE DIGESTS: raft_state_machine.digest
 *
 *   This callback computes a digest of the state, with which the servers check about once a second that they agree.
 *   Equal states must produce equal digests, and different states should produce different digests. Maintain it
 *   incrementally, because automatic checks stop if it takes more than about 10 ms. It is called between two batches,
 *   after the same command on every server. `digest` points to RAFT_DIGEST_BYTES zeroed bytes; fill in as many as you
 *   need. Return 0 on success, or nonzero if a digest is not available now. If the callback is NULL or returns
 *   RAFT_ERR_UNAVAILABLE, this server's state is not compared, and no warning is logged.
 */
#ifndef RAFT_ADMIN_H
#define RAFT_ADMIN_H

#include "submit.h"

#ifdef __cplusplus
extern "C" {
#endif

/* ---- Settings ---------------------------------------------------------------------------------------------------- */

/**
 * Atomically changes timeouts, limits or `log_level` on a running server, using the same keys and values as
 * raft_config_set. The new values apply to all later requests, until the server is closed.
 *
 * Every member's election timeout must remain at least three times any member's heartbeat interval, so raise election
 * timeouts first and lower them last.
 *
 * Errors: RAFT_ERR_SETTING (including for a setting that cannot be changed at runtime; the message explains why).
 */
int32_t raft_server_set(raft_server *server, const raft_setting *settings, size_t count, raft_error **error);

/**
 * Gets the value of a group setting.
 *
 * Group settings are stored in the log and shared by all members. Specify them in raft_group_options when you
 * bootstrap the group, and change them with RAFT_CHANGE_SET_SETTINGS.
 *
 * | key                 | default | meaning                                                                          |
 * |---------------------|---------|----------------------------------------------------------------------------------|
 * | lease_ms            | 0       | how long a follower promises not to vote for another leader (RAFT_READ_LEASE);   |
 * |                     |         | at most election_timeout_ms; 0 disables leader leases                            |
 * | session_expiry_ms   | 3600000 | how long a session can be idle before it expires, in log time; at least 100      |
 * | max_sessions        | 4096    | maximum number of sessions; at least 1                                           |
 * | session_reply_bytes | 65536   | maximum total size of the results that a session retains for retries             |
 *
 * At `max_sessions`, a new session evicts the least recently used session of the client name with the most sessions.
 *
 * - `out`: receives the current value as text, which is not NUL-terminated. Release it with raft_result_free.
 *
 * Errors: RAFT_ERR_SETTING, RAFT_ERR_BOOTSTRAPPING.
 */
int32_t raft_group_setting(raft_group *group, const char *key, raft_result **out, raft_error **error);

enum {
    /** The buffer size required for a secret, in bytes, including the terminating NUL. */
    RAFT_SECRET_SIZE = 71,
};

/**
 * Generates a secret for a new cluster, for use as the `secret` setting or in a `secret_file`.
 *
 * Protect the secret like a private key, because anyone who has it can impersonate any server in the cluster.
 *
 * - `buffer`: receives the NUL-terminated secret.
 * - `size`: the size of the buffer; at least RAFT_SECRET_SIZE.
 *
 * Errors: RAFT_ERR_ARGUMENT, RAFT_ERR_IO (the system's random number generator failed).
 */
int32_t raft_secret_generate(char *buffer, size_t size, raft_error **error);

/**
 * Reloads the `secret_file` and `tls_...` files and uses them for new connections. Connections to servers that are no
 * longer trusted are closed. Does nothing if no such files are configured.
 *
 * The server also reloads automatically within one second of a file change, but this function lets you check whether
 * the reload succeeded.
 *
 * Blocks while reading the files.
 *
 * Errors: RAFT_ERR_SETTING (a file is unreadable or invalid; the previous credentials remain in use).
 */
int32_t raft_server_reload_credentials(raft_server *server, raft_error **error);

/* ---- Events ------------------------------------------------------------------------------------------------------ */

enum {
    /** This server has joined the group, either when the group was bootstrapped or because it was added later. */
    RAFT_EVENT_BOOTSTRAPPED = 1,
    /** This server's role in the group, the term or the leader changed. */
    RAFT_EVENT_ROLE = 2,
    /**
     * The membership, the group's settings, or a member's role, priority, address or metadata changed. Use
     * raft_group_members to get the current members. Adding a voter produces two events, because it is a learner until
     * it has caught up.
     */
    RAFT_EVENT_MEMBERS = 3,
    /**
     * The group was stopped on this server by a failure or an operator. `message` contains the reason. See
     * raft_group_stop.
     */
    RAFT_EVENT_GROUP_STOPPED = 4,
    /** The server stopped because its log failed or it is not allowed to participate. `message` contains the reason. */
    RAFT_EVENT_SERVER_STOPPED = 5,
    /**
     * This server rejected a peer or was rejected by one. `server` is the peer's ID, if known. `message` explains the
     * cause and how to fix it.
     */
    RAFT_EVENT_REFUSED = 6,
    /** A problem needs attention but has not caused harm yet. `message` describes it. */
    RAFT_EVENT_WARNING = 7,
    /**
     * This server was removed from the group by the committed entry identified in `message`. From now on, its role is
     * RAFT_ROLE_FOLLOWER. If the server only learned of its removal from other members, it periodically asks them to
     * confirm it.
     */
    RAFT_EVENT_REMOVED = 8,
    /**
     * The replicas' states differ at entry `index`, and `message` lists the servers. If a majority agrees, the group
     * then stops on the servers that differ. The event is delivered again if a restart replays the check's result.
     */
    RAFT_EVENT_DIVERGED = 9,
    /**
     * This server took a snapshot, received one from the leader, or found one at startup. `message` includes its
     * revision.
     */
    RAFT_EVENT_SNAPSHOT = 10,
    /** The server is accepting requests again after rejecting some with RAFT_ERR_OVERLOADED. */
    RAFT_EVENT_WRITABLE = 11,
    /**
     * The group has been deleted and can never be started on this server again. Remove any data that you store for it.
     * The state machine is destroyed next.
     */
    RAFT_EVENT_DELETED = 12,
};

/** A notification from the library. Server-wide events are reported to every group on the server. */
typedef struct raft_event {
    /** The size of this struct in the library, which may be older than your header. Do not read beyond it. */
    size_t size;
    /** The type of the event: RAFT_EVENT_... */
    uint32_t kind;
    /** If `kind` is RAFT_EVENT_ROLE, the server's role, RAFT_ROLE_...; otherwise 0. */
    uint32_t role;
    /** If `kind` is RAFT_EVENT_ROLE, the term; otherwise 0. */
    uint64_t term;
    /** If `kind` is RAFT_EVENT_ROLE, the leader's ID, if known; otherwise 0. */
    uint64_t leader;
    /** If `kind` is RAFT_EVENT_REFUSED, the peer's ID, if known; otherwise 0. */
    uint64_t server;
    /** A human-readable UTF-8 description; never NULL. Valid until the callback returns. */
    const char *message;
    /** If `kind` is RAFT_EVENT_DIVERGED, the log index at which the replicas were compared; otherwise 0. */
    uint64_t index;
} raft_event;

/**
 * Calls `each` for the last 1,000 events of a group on this server and for the server's own events, oldest first.
 * These include elections, membership changes, snapshots, rejected peers and warnings. Events remain available after
 * the group has stopped and after raft_server_close.
 *
 * - `each`: called on the calling thread. `unix_ms` is the time of the event in milliseconds since the Unix epoch. The
 *   event is valid until the callback returns.
 */
int32_t raft_group_events(raft_group *group, void (*each)(void *user, uint64_t unix_ms, const raft_event *event),
                          void *user, raft_error **error);

/* ---- Status ------------------------------------------------------------------------------------------------------ */

enum {
    /** The size of a string field in a status, including the terminating NUL. Longer strings are truncated. */
    RAFT_STATUS_TEXT_BYTES = 256,
};

enum {
    /** The log is written with direct I/O, bypassing the page cache. */
    RAFT_DISK_DIRECT = 1,
    /**
     * The log is written through the page cache and then synced, because the file system does not support direct I/O.
     */
    RAFT_DISK_BUFFERED = 2,
};

enum {
    /** The group is not bootstrapped yet, or has not added this server yet. */
    RAFT_ROLE_BOOTSTRAPPING = 1,
    /** The server is following a leader or waiting for one. */
    RAFT_ROLE_FOLLOWER = 2,
    /** The server is checking whether it could win an election (pre-vote). */
    RAFT_ROLE_PRE_CANDIDATE = 3,
    /** The server is requesting votes. */
    RAFT_ROLE_CANDIDATE = 4,
    /**
     * The server believes that it is the leader. Another server may already be leading in a higher term, for about one
     * election timeout or for as long as this process is suspended. Do not use this role as a lock: an external system
     * that takes orders from the leader must reject lower terms.
     */
    RAFT_ROLE_LEADER = 5,
};

enum {
    /** The member serves requests at normal speed. */
    RAFT_HEALTH_HEALTHY = 1,
    /**
     * The member serves requests, but its state machine is much slower than a peer's, has been busy for seconds, or has
     * a large backlog.
     */
    RAFT_HEALTH_SLOW_STATE_MACHINE = 2,
    /** The member serves requests, but its log writes are much slower than a peer's. */
    RAFT_HEALTH_SLOW_DISK = 3,
    /** The state machine has not yet applied the entries that were committed before it was started or restored. */
    RAFT_HEALTH_CATCHING_UP = 4,
    /** The member does not know of a leader. */
    RAFT_HEALTH_NO_LEADER = 5,
    /** The state machine has stopped making progress. */
    RAFT_HEALTH_STATE_MACHINE_STALLED = 6,
    /** The state machine is being restored from a snapshot. */
    RAFT_HEALTH_RESTORING = 7,
    /** The log has made no progress for `disk_stall_timeout_ms`. */
    RAFT_HEALTH_DISK_STALLED = 8,
    /** The log cannot grow. */
    RAFT_HEALTH_DISK_FULL = 9,
    /** The next entry to apply is corrupt, and has not been repaired yet. */
    RAFT_HEALTH_CORRUPT = 10,
    /** The member's software does not support the group's format or version. */
    RAFT_HEALTH_OUTDATED = 11,
    /** The state has diverged, and is waiting to be replaced by a snapshot. */
    RAFT_HEALTH_DIVERGED = 12,
    /** The server has been removed from the group. */
    RAFT_HEALTH_REMOVED = 13,
    /** The log has not been recovered yet, or the group is not bootstrapped or has not added this server yet. */
    RAFT_HEALTH_STARTING = 14,
    /** The group or the server has stopped, or the server is closed. */
    RAFT_HEALTH_STOPPED = 15,
};

enum {
    /** There is no membership change in progress. */
    RAFT_PHASE_NONE = 0,
    /** New voters are catching up. The change can still be canceled, and is aborted if it reaches its deadline. */
    RAFT_PHASE_LEARNING = 1,
    /**
     * Joint consensus: every decision requires a majority of both the old and the new voters. From this phase on, the
     * change always completes.
     */
    RAFT_PHASE_JOINT = 2,
};

/** The status of a server. */
typedef struct raft_server_info {
    /** Set to sizeof(raft_server_info) before the call. On return, holds the number of bytes filled in. */
    size_t size;
    /** The server's ID. */
    uint64_t id;
    /** A random identifier generated when the data directory was created. */
    uint8_t identity[16];
    /** The number of times the data directory has been opened. */
    uint64_t incarnation;
    /** The port that the server listens on. */
    uint32_t port;
    /** How the log is written: RAFT_DISK_... */
    uint32_t disk;
    /** 1 if the server has recovered its log and is exchanging messages with its peers; otherwise 0. */
    uint32_t log_recovered;
    /** 1 if the server stopped because of a failure; otherwise 0. */
    uint32_t stopped;
    /** 1 if the server is closed; otherwise 0. */
    uint32_t closed;
    /** The client port, or 0 if `client_listen` is not set. */
    uint32_t client_port;
    /** The total size of the requests queued for the library's event loop, in bytes. */
    uint64_t queued_bytes;
    /** The number of connected peers. */
    uint64_t connected_peers;
    /** The number of log writes since the server was opened. */
    uint64_t log_writes;
    /** The size of the log across all groups, in bytes. */
    uint64_t log_bytes;
    /** The reason the server stopped, or empty if it has not stopped. */
    char stopped_reason[RAFT_STATUS_TEXT_BYTES];
} raft_server_info;

/** The status of a group on a server. */
typedef struct raft_group_info {
    /** Set to sizeof(raft_group_info) before the call. On return, holds the number of bytes filled in. */
    size_t size;
    /** The group's ID. */
    uint64_t group;
    /** This server's role in the group: RAFT_ROLE_... */
    uint32_t role;
    /** 1 if the group has stopped on this server or has been deleted; otherwise 0. */
    uint32_t stopped;
    /** The current term. */
    uint64_t term;
    /** The ID of the leader as known to this server, or 0 if unknown. */
    uint64_t leader;
    /** The index of the last log entry. */
    uint64_t last_index;
    /** The index of the last entry on this server's disk. */
    uint64_t durable_index;
    /** The index of the last entry that this server knows to be committed. */
    uint64_t commit_index;
    /** The index of the last entry that the state machine has applied. */
    uint64_t applied_index;
    /** The index of the last entry covered by the latest snapshot, or 0 if there is no snapshot. */
    uint64_t snapshot_index;
    /** The reason the group stopped, or empty if it has not stopped. */
    char stopped_reason[RAFT_STATUS_TEXT_BYTES];
    /** The index of the entry that removed this server from the group, or 0 if it is not known to be removed. */
    uint64_t removed_index;
    /** The server to which this leader is transferring leadership, or 0 if no transfer is in progress. */
    uint64_t transferring_to;
    /**
     * The highest ID of any current or former member, or 0 before the group is bootstrapped. Any higher ID is
     * available for a new server.
     */
    uint64_t highest_id;
    /**
     * The phase of the current membership change, RAFT_PHASE_...; raft_group_members reports each member's target
     * role.
     */
    uint32_t change_phase;
    /** The health of this member: RAFT_HEALTH_... */
    uint32_t health;
    /**
     * The raft_command.log_time at which the membership change is aborted if it is still in RAFT_PHASE_LEARNING; 0 if
     * no change is in progress.
     */
    uint64_t change_deadline;
    /**
     * If this server's state has diverged, the log index at which the states were compared; otherwise 0. The group
     * has then stopped, unless it is resynchronizing.
     */
    uint64_t diverged_index;
    /** The log index at which the replicas were last compared; 0 before the first consistency check. */
    uint64_t digest_index;
    /** The result of the last consistency check, RAFT_CHECK_...; 0 before the first. */
    uint32_t check_result;
    /** 1 if this member can serve requests, even if it is slow; otherwise 0. Use this for readiness probes. */
    uint32_t ready;
    /** The index of the first entry still in the log. Earlier entries are covered only by the snapshot. */
    uint64_t first_index;
    /**
     * The group's revision as applied on this server. It can be higher than the revision of the last command passed to
     * the state machine, because session entries also consume revisions.
     */
    uint64_t applied_revision;
    /** For RAFT_ROLE_BOOTSTRAPPING, the reason the group is not yet bootstrapped on this server; otherwise empty. */
    char not_bootstrapped_reason[RAFT_STATUS_TEXT_BYTES];
    /**
     * Milliseconds since this server last heard from a leader, or since it was opened if it never has. Always 0 on the
     * leader.
     */
    uint64_t leader_silence_ms;
    /**
     * Describes any corruption in the snapshot or log: the affected file, or the entry that this server is waiting for
     * and the other members' responses. Empty if there is none.
     */
    char damage[RAFT_STATUS_TEXT_BYTES];
    /**
     * The latest state machine version known to be committed. It never decreases, so any command that you propose
     * after reading it is applied at this version or a later one.
     */
    uint32_t version;
    /** The version of the library's disk and wire format that the group uses. */
    uint32_t format;
    /** If this server's software is too old or too new to follow the group, the reason; otherwise empty. */
    char outdated_reason[RAFT_STATUS_TEXT_BYTES];
} raft_group_info;

/**
 * Gets the status of a server. It remains available after raft_server_close.
 *
 * - `info`: set its `size` before the call.
 *
 * Errors: RAFT_ERR_STRUCT_SIZE.
 */
int32_t raft_server_status(raft_server *server, raft_server_info *info, raft_error **error);

/**
 * Gets the status of a group on this server. It remains available after raft_server_close.
 *
 * - `info`: set its `size` before the call.
 *
 * Errors: RAFT_ERR_STRUCT_SIZE.
 */
int32_t raft_group_status(raft_group *group, raft_group_info *info, raft_error **error);

/**
 * Blocking. Waits until this server knows the group's leader. This is rarely needed, because proposals and reads wait
 * for a leader automatically.
 *
 * - `leader`: receives the leader's ID. May be NULL.
 *
 * On timeout, the error indicates why there is no leader: RAFT_ERR_BOOTSTRAPPING or RAFT_ERR_NOT_LEADER.
 *
 * Errors: RAFT_ERR_REMOVED.
 */
int32_t raft_group_wait_for_leader(raft_group *group, int64_t timeout_ms, uint64_t *leader, raft_error **error);

/**
 * Gets the group's current time: the timestamps that a command would receive if the leader appended it now. Nothing is
 * written to the log.
 *
 * The result is a local estimate. A follower lags by the latency of a heartbeat, and a later call may return a
 * slightly earlier time. A state machine must use the timestamps of its commands instead.
 *
 * Errors: RAFT_ERR_NOT_LEADER (since the group started on this server, it has not applied an entry from a leader that
 * it has heard from).
 */
int32_t raft_group_time(raft_group *group, raft_time *now, raft_error **error);

/** Returns the command's term (raft_command.term), or 0 for a query. */
uint64_t raft_result_term(const raft_result *result);

/** Metrics for a group on this server. Counters start at 0 when the server is opened. */
typedef struct raft_metrics {
    /** Set to sizeof(raft_metrics) before the call. On return, holds the number of bytes filled in. */
    size_t size;
    /** Commands that were proposed at this server. */
    uint64_t proposals;
    /** Commands that the state machine has applied. */
    uint64_t applied;
    /** Committed entries that the state machine has not applied yet. */
    uint64_t unapplied_entries;
    /** Elections started by this server. */
    uint64_t campaigns;
    /** Leader changes in the group. */
    uint64_t leader_changes;
    /** Snapshots that this server took or received. */
    uint64_t snapshots;
    /** Entries not covered by the latest snapshot. */
    uint64_t snapshot_lag_entries;
    /** Commands proposed at this server that were committed. */
    uint64_t commits;
    /**
     * Total commit latency of those commands in microseconds, measured from when the library accepted each proposal.
     */
    uint64_t commit_total_us;
    /** Median commit latency in microseconds, as the upper bound of a histogram bucket. */
    uint64_t commit_p50_us;
    /** 99th percentile commit latency in microseconds, as the upper bound of a histogram bucket. */
    uint64_t commit_p99_us;
    /** Writes to the server's log, which all groups share. */
    uint64_t syncs;
    /** Total time spent writing and syncing the log, in microseconds. */
    uint64_t sync_total_us;
    /** Median write and sync latency in microseconds, as the upper bound of a histogram bucket. */
    uint64_t sync_p50_us;
    /** 99th percentile write and sync latency in microseconds, as the upper bound of a histogram bucket. */
    uint64_t sync_p99_us;
    /** Total size of the queued requests of all groups, in bytes. */
    uint64_t queued_bytes;
} raft_metrics;

/**
 * Gets a group's metrics. For the replication lag of each member, call raft_group_members on the leader.
 *
 * - `metrics`: set its `size` before the call.
 *
 * Errors: RAFT_ERR_STRUCT_SIZE.
 */
int32_t raft_group_metrics(raft_group *group, raft_metrics *metrics, raft_error **error);

/**
 * Gets the metrics of a server and all its groups in the Prometheus text format, ready to serve at /metrics.
 *
 * - `out`: receives the text. Release it with raft_result_free.
 */
int32_t raft_server_metrics(raft_server *server, raft_result **out, raft_error **error);

/** Returns the runtime library version as a static string, such as "1.0.0" or "1.0.0-rc.1". Async-signal-safe. */
const char *raft_library_version_text(void);

enum {
    /** RAFT_OK and RAFT_ERR_... */
    RAFT_ENUM_STATUS = 1,
    /** RAFT_OUTCOME_... */
    RAFT_ENUM_OUTCOME = 2,
    /** RAFT_ROLE_... */
    RAFT_ENUM_ROLE = 3,
    /** RAFT_MEMBER_... */
    RAFT_ENUM_MEMBER = 4,
    /** RAFT_PHASE_... */
    RAFT_ENUM_PHASE = 5,
    /** RAFT_EVENT_... */
    RAFT_ENUM_EVENT = 6,
    /** RAFT_CHECK_... */
    RAFT_ENUM_CHECK = 7,
    /** RAFT_DIGEST_... */
    RAFT_ENUM_DIGEST = 8,
    /** RAFT_DISK_... */
    RAFT_ENUM_DISK = 9,
    /** RAFT_DIFFERENCE_... */
    RAFT_ENUM_DIFFERENCE = 10,
    /** RAFT_HEALTH_... */
    RAFT_ENUM_HEALTH = 11,
    /** RAFT_PLACEMENT_... */
    RAFT_ENUM_PLACEMENT = 12,
};

/**
 * Returns the human-readable name of a constant, or "?" if the value is unknown. For example,
 * raft_enum_name(RAFT_ENUM_ROLE, RAFT_ROLE_LEADER) returns "leader". Status codes use their C names, such as
 * "RAFT_ERR_NOT_LEADER".
 *
 * - `of`: the enum that `value` belongs to (RAFT_ENUM_...).
 *
 * The string is static and must not be freed. Async-signal-safe.
 */
const char *raft_enum_name(uint32_t of, int64_t value);

/* ---- Membership and leadership ----------------------------------------------------------------------------------- */

enum {
    /** The member votes and counts toward the majority needed to commit an entry. */
    RAFT_MEMBER_VOTER = 1,
    /** The member replicates the log but does not vote. */
    RAFT_MEMBER_LEARNER = 2,
};

enum {
    /**
     * The priority of a member that should lead only if no other voter can. It waits longest before it campaigns, and
     * transfers leadership as soon as another voter can lead.
     */
    RAFT_PRIORITY_LAST = -1,
    /** The default priority. */
    RAFT_PRIORITY_DEFAULT = 1,
};

/** A copy of a group's members. */
typedef struct raft_members raft_members;

/**
 * Gets a copy of the group's current member list.
 *
 * - `out`: receives the members. Release them with raft_members_free.
 *
 * Errors: RAFT_ERR_BOOTSTRAPPING.
 */
int32_t raft_group_members(raft_group *group, raft_members **out, raft_error **error);

/** Returns the number of members, or 0 for NULL. */
size_t raft_members_count(const raft_members *members);

/**
 * Returns the member at the zero-based `position`, or NULL if out of range. Members are sorted by ID and are valid
 * until `members` is released.
 */
const raft_member *raft_members_at(const raft_members *members, size_t position);

/** Returns the member with this ID, or NULL if there is none. The member is valid until `members` is released. */
const raft_member *raft_members_find(const raft_members *members, uint64_t id);

/** Releases a member list. Does nothing for NULL. */
void raft_members_free(raft_members *members);

enum {
    /**
     * Add a server, which may have been a member before. Fields: `id`, `address`, `role` (0 means RAFT_MEMBER_VOTER),
     * `priority`, `metadata`.
     */
    RAFT_CHANGE_ADD = 1,
    /** Remove a member. Fields: `id`. */
    RAFT_CHANGE_REMOVE = 2,
    /** Promote a learner, or demote a voter. Fields: `id`, `role`. */
    RAFT_CHANGE_SET_ROLE = 3,
    /** Change a member's leadership priority. Fields: `id`, `priority`. */
    RAFT_CHANGE_SET_PRIORITY = 4,
    /** Change a member's address. Fields: `id`, `address`. */
    RAFT_CHANGE_SET_ADDRESS = 5,
    /** Change a member's metadata. Fields: `id`, `metadata`, `metadata_length`. */
    RAFT_CHANGE_SET_METADATA = 6,
    /** Replace the group's settings. Fields: `settings`, `setting_count`. */
    RAFT_CHANGE_SET_SETTINGS = 7,
    /**
     * Reset the group's wall time to the voters' clocks, regardless of the difference. This is the only way for
     * raft_command.wall_time to decrease. It takes effect within two heartbeat intervals after the change completes. No
     * fields.
     */
    RAFT_CHANGE_RESET_WALL_TIME = 8,
};

/** One part of a membership change. Zero-initialize it, then set `kind` and the fields listed for that kind. */
typedef struct raft_member_change {
    /** The type of change: RAFT_CHANGE_... */
    uint32_t kind;
    /** RAFT_MEMBER_... */
    uint32_t role;
    /** See raft_member.priority. */
    int32_t priority;
    /** Reserved; always 0. */
    uint32_t reserved0;
    /** The server's ID. */
    uint64_t id;
    /** The address that the other members connect to: "host:port". */
    const char *address;
    /** See raft_member.metadata. */
    const uint8_t *metadata;
    /** The length of `metadata` in bytes; at most 1,024. */
    size_t metadata_length;
    /** The new settings (see raft_group_setting). Omitted settings are reset to their defaults. */
    const raft_setting *settings;
    /** The number of settings. */
    size_t setting_count;
} raft_member_change;

/**
 * Blocking. Changes the group's membership. The elements of `changes` form a single change, so the voter set changes
 * atomically. A follower forwards the change to the leader.
 *
 * A server that you add must already be running, with the group started as RAFT_START_JOIN. The leader connects to it,
 * replicates the log, and promotes it once it has caught up. The voter set then changes by joint consensus.
 *
 * The change completes once the new server has the log on disk. Its state machine may still be applying the log, in
 * which case linearizable reads on that server wait for it.
 *
 * - `changes`, `count`, `stride`: the parts of the change.
 * - `timeout_ms`: if a new voter is unreachable or has not caught up, the change is aborted shortly before the timeout
 *   (a quarter of the timeout earlier, at most one second). Any servers that it added are removed, but new addresses,
 *   priorities, metadata and settings may remain. Once the joint phase has begun, the change always completes.
 * - `out`: receives the index of the entry that completed the change. May be NULL.
 *
 * If the leader loses leadership, the outcome is unknown. The next leader continues the change, and you can check the
 * result with raft_group_members.
 *
 * Errors: RAFT_ERR_STRUCT_SIZE, RAFT_ERR_INVALID_STATE, RAFT_ERR_ABORTED, RAFT_ERR_CANCELLED, RAFT_ERR_BUSY (another
 * change or a leadership transfer is in progress).
 */
int32_t raft_group_change_members(raft_group *group, const raft_member_change *changes, size_t count, size_t stride,
                                  int64_t timeout_ms, uint64_t *out, raft_error **error);

/**
 * Asynchronous version of raft_group_change_members. The completion's `index` identifies the entry that completed the
 * change.
 */
int32_t raft_group_change_members_submit(raft_group *group, uint64_t tag, const raft_member_change *changes,
                                         size_t count, size_t stride, int64_t timeout_ms, raft_error **error);

/**
 * Blocking; leader only. Cancels the membership change in progress, and removes the servers that it added.
 *
 * - `out`: receives the index of the entry that canceled the change. May be NULL.
 *
 * Errors: RAFT_ERR_INVALID_STATE (no change is in progress, or its joint phase has begun).
 */
int32_t raft_group_cancel_change(raft_group *group, int64_t timeout_ms, uint64_t *out, raft_error **error);

/**
 * Asynchronous version of raft_group_cancel_change. The completion's `index` identifies the entry that canceled the
 * change.
 */
int32_t raft_group_cancel_change_submit(raft_group *group, uint64_t tag, int64_t timeout_ms, raft_error **error);

/**
 * Blocking; leader only. Transfers leadership and returns once the target is the leader. During the transfer,
 * proposals are rejected with RAFT_ERR_TRANSFERRING.
 *
 * - `to`: the target, which must be a voter. Pass 0 to choose the voter with the highest priority, breaking ties by
 *   the longest log. A voter that failed to take over in the previous transfer is chosen last.
 * - `timeout_ms`: like a membership change, the transfer is aborted shortly before the timeout, and the current leader
 *   continues to lead. It is also aborted if the target does not respond for one election timeout or does not take
 *   over within three, for example because its disk is full.
 *
 * Errors: RAFT_ERR_BUSY (another transfer is in progress), RAFT_ERR_ABORTED, RAFT_ERR_CANCELLED,
 * RAFT_ERR_INVALID_STATE (`to` is already the leader, is not a voter or is not responding, or no other voter can
 * lead).
 */
int32_t raft_group_transfer_leadership(raft_group *group, uint64_t to, int64_t timeout_ms, raft_error **error);

/** Asynchronous version of raft_group_transfer_leadership. */
int32_t raft_group_transfer_leadership_submit(raft_group *group, uint64_t tag, uint64_t to, int64_t timeout_ms,
                                              raft_error **error);

/**
 * Blocking; leader only. Cancels the leadership transfer in progress and resumes accepting proposals. If the target
 * has already been told to start an election, it may still become the leader.
 *
 * Errors: RAFT_ERR_INVALID_STATE (no transfer is in progress).
 */
int32_t raft_group_cancel_transfer(raft_group *group, int64_t timeout_ms, raft_error **error);

/** Asynchronous version of raft_group_cancel_transfer. */
int32_t raft_group_cancel_transfer_submit(raft_group *group, uint64_t tag, int64_t timeout_ms, raft_error **error);

/* ---- Many groups ------------------------------------------------------------------------------------------------- */

enum {
    /** The group is in the data directory, and is waiting for you to start it. */
    RAFT_PLACEMENT_STORED = 1,
    /** The group is adding this server, which has none of its data. Start it with an empty state machine. */
    RAFT_PLACEMENT_INVITED = 2,
    /** The group is started. */
    RAFT_PLACEMENT_RUNNING = 3,
    /** The group has been stopped on this server, has failed, or cannot start in this data directory. */
    RAFT_PLACEMENT_STOPPED = 4,
    /** The group has removed this server, which can now discard its copy. */
    RAFT_PLACEMENT_REMOVED = 5,
    /** The group has been recovered or restored without this server. An operator can discard its copy. */
    RAFT_PLACEMENT_SUPERSEDED = 6,
    /** This server has discarded its copy. Remove any data that you store for the group. */
    RAFT_PLACEMENT_DISCARDED = 7,
    /** The group has been deleted on all servers. Remove any data that you store for it. */
    RAFT_PLACEMENT_DELETED = 8,
};

/**
 * Lists the groups that a server stores, runs, has been invited to, has discarded or knows to be deleted.
 *
 * - `each`: called on the calling thread once per group, in ID order. `placement` is RAFT_PLACEMENT_...
 * - `user`: passed to `each`.
 */
int32_t raft_server_placements(raft_server *server, void (*each)(void *user, uint64_t group, uint32_t placement),
                               void *user, raft_error **error);

/**
 * Waits for a group whose placement this function has not returned yet.
 *
 * - `timeout_ms`: how long to wait. Pass 0 to return immediately, or -1 for no limit.
 * - `group`: receives the group's ID.
 * - `placement`: receives RAFT_PLACEMENT_..., or 0 if nothing has changed within the timeout.
 *
 * The first calls return the groups in the data directory. If a placement changes several times between two calls,
 * only the latest one is returned. If you start each stored or invited group with RAFT_START_RESTART, you need no list
 * of your own. See docs/developing/many-groups.md.
 *
 * Must not be called from a callback.
 *
 * Errors: RAFT_ERR_CLOSED (which ends the wait).
 */
int32_t raft_server_next_placement(raft_server *server, int64_t timeout_ms, uint64_t *group, uint32_t *placement,
                                   raft_error **error);

/**
 * Blocking. Discards this server's copy of a group that has removed it. The group need not be started, and can add the
 * server again later. Succeeds at once if the server has no copy.
 *
 * The function returns once the group's leader has confirmed the removal, the log and snapshots are gone, and
 * `destroy` has been called. It is safe to repeat after any outcome.
 *
 * Errors: RAFT_ERR_INVALID_STATE (the server is a member, or its copy may be the last one, which only `raftctl
 * discard-group` can discard).
 */
int32_t raft_server_discard_group(raft_server *server, uint64_t group, int64_t timeout_ms, raft_error **error);

/* ---- Closing, stopping and deleting ------------------------------------------------------------------------------ */

/**
 * Closes a server and completes all pending requests. Closing a closed server has no effect.
 *
 * The function interrupts raft_server_dispatch and waits for any running callback. Blocking calls then return
 * RAFT_ERR_CLOSED, and submitted requests are delivered to `completed` on the calling thread. Finally, it calls
 * `destroy` on each state machine.
 *
 * After it returns, no more callbacks run and the library's threads have exited. The exception is threads named
 * "raft-resolve", which exit when their host name lookup finishes. That can take minutes.
 *
 * Server and group handles remain valid until raft_server_free, and report their last status. Acknowledged commands
 * are durable whether the server is closed or killed.
 *
 * Blocks until any running callback returns and the disk is idle, indefinitely if either hangs. Must not be called
 * from a callback.
 */
int32_t raft_server_close(raft_server *server, raft_error **error);

/**
 * Blocking. Stops a group on this server, as raft_server_close would. The server keeps the group's log and snapshots
 * and remains a member, although it appears to be down. A leader transfers leadership first.
 *
 * The state machine receives any work already queued for it and the completions of all pending requests. The function
 * returns after `destroy` has been called. The old handle still reports its last status, and rejects requests with
 * RAFT_ERR_STOPPED. Stopping a group again has no effect.
 *
 * You can then restart the group with raft_server_start_group, even if it had been stopped by a failure.
 *
 * Errors: RAFT_ERR_TIMEOUT (the group no longer participates, but a callback or the disk is still busy; call the
 * function again to keep waiting).
 */
int32_t raft_group_stop(raft_group *group, int64_t timeout_ms, raft_error **error);

/**
 * Asynchronous version of raft_group_stop. `destroy` is called shortly after the completion. Fails if an earlier stop
 * request has completed or the group has been deleted. A group that stopped because of a failure accepts the request.
 */
int32_t raft_group_stop_submit(raft_group *group, uint64_t tag, int64_t timeout_ms, raft_error **error);

/**
 * Blocking. Deletes a group on all of its members, and returns once the deletion is committed. You can call it on any
 * member. It requires a quorum, can fail in the same ways as a proposal, and is safe to retry after any outcome.
 *
 * Each member frees the group's log and snapshots, reports RAFT_EVENT_DELETED, and stops the group as if by
 * raft_group_stop. If the timeout allows, the call also waits for that to happen on this server. A member that is down
 * or has not started the group learns of the deletion once it is connected to another member. Members keep a 40-byte
 * tombstone forever, and reject the group's ID with RAFT_ERR_DELETED.
 */
int32_t raft_group_delete(raft_group *group, int64_t timeout_ms, raft_error **error);

/**
 * Asynchronous version of raft_group_delete. Fails if the group has already been stopped or deleted on this server.
 */
int32_t raft_group_delete_submit(raft_group *group, uint64_t tag, int64_t timeout_ms, raft_error **error);

/**
 * Releases a group handle, which occupies a few kilobytes. This does not stop a running group, so stop or delete the
 * group first. Does nothing for NULL. Can be called from a callback.
 */
void raft_group_free(raft_group *group);

/* ---- Consistency checks ------------------------------------------------------------------------------------------ */

enum {
    /** A majority agrees, and no replica reported a different digest. */
    RAFT_CHECK_AGREED = 1,
    /** A majority agrees, but some replicas differ. The group stops on the servers that differ. */
    RAFT_CHECK_DIVERGED = 2,
    /** The replicas differ and no majority agrees. No server stops, because the correct state is unknown. */
    RAFT_CHECK_SPLIT = 3,
    /** All reported digests match, but fewer than a majority of the voters reported one. */
    RAFT_CHECK_UNDECIDED = 4,
};

enum {
    /** The replica reported a digest. */
    RAFT_DIGEST_GIVEN = 1,
    /**
     * The replica could not compute a digest for this entry, because `digest` is not implemented, `digest` failed, or
     * the state had already advanced past the entry.
     */
    RAFT_DIGEST_UNABLE = 2,
    /** The replica did not respond in time. */
    RAFT_DIGEST_MISSING = 3,
    /** The size of a state digest in bytes. */
    RAFT_DIGEST_BYTES = 32,
};

/** The result of a consistency check: the digests of a group's replicas at one entry. */
typedef struct raft_consistency_check raft_consistency_check;

/** One replica's response to a consistency check. */
typedef struct raft_replica_digest {
    /** The server's ID. */
    uint64_t server;
    /** RAFT_DIGEST_... */
    uint32_t answer;
    /** 1 if the digest differs from the majority's, which stops the group on that server; otherwise 0. */
    uint32_t differs;
    /** For RAFT_DIGEST_GIVEN, the output of the `digest` callback; otherwise all zeros. */
    uint8_t digest[RAFT_DIGEST_BYTES];
    /** For RAFT_DIGEST_GIVEN, a checksum of the group's sessions, which are also compared; otherwise 0. */
    uint32_t sessions;
    /** Reserved; always 0. */
    uint32_t reserved0;
} raft_replica_digest;

/**
 * Blocking; leader only. Compares the state of all replicas to detect divergence caused by a state machine bug or
 * faulty memory.
 *
 * The leader appends an entry, each replica calls `digest` once it has applied the log up to that entry, and the
 * leader compares the digests. If they differ, all members receive RAFT_EVENT_DIVERGED. If a majority of the voters
 * agrees, the group stops on every server whose state differs, and stops there again after a restart. A leader whose
 * own state differs transfers leadership first. With `on_divergence` set to "resync", a server replaces its state
 * instead of stopping. See docs/operating/monitoring.md for how to respond.
 *
 * - `timeout_ms`: the leader waits for responses until shortly before the timeout. It still compares late responses
 *   for as long as it remains the leader.
 * - `out`: receives the result. Release it with raft_consistency_check_free.
 *
 * The call is safe to retry after any outcome.
 *
 * Errors: RAFT_ERR_BUSY (another consistency check is in progress), RAFT_ERR_ABORTED (this server did not
 * apply the entry in time).
 */
int32_t raft_group_check_consistency(raft_group *group, int64_t timeout_ms, raft_consistency_check **out,
                                     raft_error **error);

/**
 * Asynchronous version of raft_group_check_consistency. The completion's `index` identifies the entry at which the
 * replicas were compared. Use raft_group_last_consistency_check to get the result. It returns a later check if there
 * is one, or an earlier split that is still unresolved.
 */
int32_t raft_group_check_consistency_submit(raft_group *group, uint64_t tag, int64_t timeout_ms, raft_error **error);

/**
 * Gets a copy of the latest consistency check that this server has seen since it was opened. An unresolved split
 * takes precedence over later checks.
 *
 * - `out`: receives the result. Release it with raft_consistency_check_free.
 *
 * Errors: RAFT_ERR_BUSY (no consistency check has completed yet).
 */
int32_t raft_group_last_consistency_check(raft_group *group, raft_consistency_check **out, raft_error **error);

/** Returns the index of the entry at which the replicas were compared, or 0 for NULL. */
uint64_t raft_consistency_check_index(const raft_consistency_check *check);

/** Returns the result of the check (RAFT_CHECK_...), or 0 for NULL. */
uint32_t raft_consistency_check_result(const raft_consistency_check *check);

/** Returns the number of replicas, or 0 for NULL. */
size_t raft_consistency_check_count(const raft_consistency_check *check);

/**
 * Returns the response at the zero-based `position`, or NULL if out of range. Responses are sorted by server ID and
 * are valid until `check` is released.
 */
const raft_replica_digest *raft_consistency_check_at(const raft_consistency_check *check, size_t position);

/** Releases a consistency check. Does nothing for NULL. */
void raft_consistency_check_free(raft_consistency_check *check);

/* ---- Offline inspection and recovery ----------------------------------------------------------------------------- */

/** Describes one group in a data directory. The pointers are valid until `each` returns. */
typedef struct raft_directory_group {
    /** The number of bytes of this struct that the library filled in. */
    size_t size;
    /** The cluster that the directory's server belongs to. */
    const char *cluster;
    /** The server's ID. */
    uint64_t server;
    /** The group's ID. */
    uint64_t group;
    /** The term of the last log entry. To find the most up-to-date server, compare `last_term`, then `last_index`. */
    uint64_t last_term;
    /** The index of the last log entry or, if the log is corrupt, of the last entry before the corruption. */
    uint64_t last_index;
    /** The index of the last entry that this server knew to be committed. Later entries may also be committed. */
    uint64_t commit_index;
    /** The latest term that the server knew of. */
    uint64_t term;
    /** The index of the last entry covered by the latest snapshot, or 0 if there is no snapshot. */
    uint64_t snapshot_index;
    /** The IDs of the voters in the log's latest configuration. */
    const uint64_t *voters;
    /** The number of voters. */
    size_t voter_count;
    /**
     * The group's lineage. Groups with the same ID but different lineages do not communicate. All zeros if
     * `standing` is "superseded" or "rewind-unfinished".
     */
    uint8_t lineage[32];
    /** 1 if the group has ever been recovered by raft_directory_recover; otherwise 0. */
    uint32_t recovered;
    /** Reserved; always 0. */
    uint32_t reserved0;
    /** The number of entries after `last_index`, which raft_directory_recover discards. */
    uint64_t entries_after_corruption;
    /**
     * Whether the group can start on this directory: "startable", "copy" (it must be recovered here first),
     * "superseded" (it was recovered or restored without this server) or "rewind-unfinished" (`raftctl recover
     * --before` was interrupted, and must be repeated).
     */
    const char *standing;
} raft_directory_group;

/**
 * Inspects a data directory without modifying it. The server must not be running.
 *
 * - `directory`: the data directory.
 * - `each`: called on the calling thread once per group, in ID order.
 * - `user`: passed to `each`.
 *
 * Blocks while reading the log. Must not be called from a callback.
 *
 * Errors: RAFT_ERR_DIRECTORY_LOCKED (the server is running), RAFT_ERR_INVALID_STATE (no server has ever used the
 * directory), RAFT_ERR_IO, RAFT_ERR_STORAGE.
 */
int32_t raft_directory_inspect(const char *directory, void (*each)(void *user, const raft_directory_group *group),
                               void *user, raft_error **error);

enum {
    /**
     * Tells raft_directory_recover that no application still relies on a lease or lock from the old group. Without this
     * flag, a recovered coordination group does not grant leases or locks until `max_ttl_ms` has passed.
     */
    RAFT_RECOVER_HOLDERS_GONE = 1,
    /**
     * Tells raft_directory_recover to accept the state that replaying the log produces, even if it differs from the
     * digests that consistency checks have recorded. This may change the outcome of acknowledged commands, so the
     * directory's files are first copied to the subdirectory "original-GROUP-TERM-INDEX".
     */
    RAFT_RECOVER_ACCEPT_REPLAYED_STATE = 2,
};

/**
 * Recovers a group that has permanently lost a majority of its voters. This directory's server becomes the only
 * member, and becomes the leader when it starts. The server must not be running.
 *
 * The server's log is kept up to the first corrupt entry, if any, and is treated as committed. All other committed
 * entries are lost. The group gets a new lineage, so its former members must discard their copies of it before they
 * can rejoin. Other groups in the directory are not affected.
 *
 * Read raft_recovery_warning and docs/operating/disaster-recovery.md first. They explain which server to choose and
 * what to do with the others.
 *
 * - `directory`: the data directory.
 * - `cluster`, `server`: the cluster and the ID that the directory must belong to.
 * - `group`: the group to recover.
 * - `last_term`, `last_index`: the group's last log entry, as reported by raft_directory_inspect.
 * - `revision_floor`: new commands get revisions above both this value and the current time in microseconds.
 *   Usually 0.
 * - `flags`: 0, or any combination of the RAFT_RECOVER_... flags.
 *
 * Blocks until the recovery is durable. After a power failure during the call, the group is either unchanged or fully
 * recovered, and raft_directory_inspect shows which. Must not be called from a callback.
 *
 * Errors: RAFT_ERR_SETTING (the cluster name is invalid), RAFT_ERR_DIRECTORY_LOCKED (the server is running),
 * RAFT_ERR_INVALID_STATE (the log ends at a different entry, the server is not a member or is already the only voter,
 * the group does not exist, or `revision_floor` exceeds 2^53 - 2^50), RAFT_ERR_STORAGE, RAFT_ERR_DISK_FULL,
 * RAFT_ERR_IO.
 */
int32_t raft_directory_recover(const char *directory, const char *cluster, uint64_t server, uint64_t group,
                               uint64_t last_term, uint64_t last_index, uint64_t revision_floor, uint32_t flags,
                               raft_error **error);

/**
 * Returns a multi-line warning to show to the operator before calling raft_directory_recover. The string is static and
 * must not be freed.
 */
const char *raft_recovery_warning(void);

#ifdef __cplusplus
}
#endif

#endif /* RAFT_ADMIN_H */
