# Alert rules for Prometheus. Each cluster is a job, and each of its servers is a target.
groups:
  - name: libraft
    rules:
      - alert: RaftNoLeader
        expr: max by (job, group) (raft_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Group {{ $labels.group }} has no leader and cannot commit. Run `raftctl status`.
      - alert: RaftServerStopped
        expr: raft_stopped == 1
        labels: {severity: critical}
        annotations:
          summary: Server {{ $labels.server }} has stopped after a failure. Run `raftctl status` for the cause.
      - alert: RaftMemberNotReady
        # The state changes while a member starts, so only the readiness has to persist.
        expr: raft_ready == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Server {{ $labels.server }} cannot serve group {{ $labels.group }}. Run `raftctl status` for the cause.
      - alert: RaftMemberSlow
        expr: raft_health{state=~"slow-.*"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Server {{ $labels.server }} reports {{ $labels.state }} in group {{ $labels.group }}. Run `raftctl status` for advice.
      - alert: RaftServerDown
        # `up` is not specific to libraft, so only consider jobs that have reported libraft metrics.
        expr: up == 0 and on (job) max_over_time(raft_stopped[1d])
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is down, so its groups tolerate one fewer failure. Restart or replace it."
      - alert: RaftMemberAway
        expr: max by (job, server) (raft_followers) > on (job, server) raft_connected_peers
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Server {{ $labels.server }} is a leader but cannot reach a member. Run `raftctl status` to identify the member.
      - alert: RaftFollowerBehind
        # Exclude witnesses, which do not receive entries on standby. Only full members report their own metrics.
        expr: raft_follower_lag_seconds > 30 and on (job, group, member) label_replace(raft_term, "member", "$1", "server", "(.*)")
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.member }} of group {{ $labels.group }} is lagging. Check its disk and network.
      - alert: RaftElectionsRepeat
        expr: max by (job, group) (delta(raft_term[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: Group {{ $labels.group }} has frequent elections. Check the disks and network, or raise election_timeout_ms.
      - alert: RaftSlowDisk
        expr: histogram_quantile(0.99, rate(raft_log_sync_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Log writes on server {{ $labels.server }} take over 100 ms. Use a faster or dedicated disk.
      - alert: RaftStateMachineStuck
        expr: min_over_time(raft_unapplied_entries[5m]) > 0 and increase(raft_applied_total[5m]) == 0
        labels: {severity: critical}
        annotations:
          summary: Server {{ $labels.server }} is not applying entries in group {{ $labels.group }}. Find out what is blocking the state machine.
      - alert: RaftLogTooLong
        # Twice the default log_target_bytes, plus two segments.
        expr: raft_log_bytes > 2 * 2^30 + 2 * 2^26
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The log on server {{ $labels.server }} exceeds its target size because snapshots are failing. Check `raftctl events`.
      - alert: RaftClientsRefused
        expr: rate(raft_client_refused_calls_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Server {{ $labels.server }} is overloaded by clients. Reduce the load or raise max_client_bytes.
      - alert: RaftCertificateExpires
        expr: raft_certificate_due_timestamp_seconds < time()
        labels: {severity: warning}
        annotations:
          summary: A certificate on server {{ $labels.server }} expires soon. Replace its files.
      - alert: RaftClientCredentialsExpire
        expr: raft_client_credentials_due_timestamp_seconds < time()
        labels: {severity: warning}
        annotations:
          summary: The credentials of a client of server {{ $labels.server }} expire soon. Check `raftctl events` for its name.
      - alert: RaftCoordinationNearlyFull
        expr: raft_coordination_state_bytes > 0.8 * raft_coordination_state_limit_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Group {{ $labels.group }} will soon reject new keys. Delete keys or raise state_bytes.
