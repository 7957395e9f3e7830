/*
 * admin.h: settings, events, status, membership changes, consistency checks and recovery.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 * NOTE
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

#include "submit.h"
