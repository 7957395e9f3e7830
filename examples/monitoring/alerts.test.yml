# Run with `make monitoring`. The `well` job must not trigger any alert, and the `ill` job must trigger all of them.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'raft_leader{job="well",server="1",group="1"}', values: 1x9 0 0x20}
      - {series: 'raft_leader{job="well",server="2",group="1"}', values: 0x9 0 1x20}
      - {series: 'raft_leader{job="ill",server="1",group="1"}', values: 0x30}
      - {series: 'raft_stopped{job="well",server="1"}', values: 0x30}
      - {series: 'raft_stopped{job="ill",server="1"}', values: 1x30}
      - {series: 'raft_ready{job="well",server="1",group="1"}', values: 1x17 0 0 0 1x9}
      - {series: 'raft_ready{job="ill",server="1",group="1"}', values: 0x30}
      - {series: 'raft_health{job="well",server="1",group="1",state="healthy"}', values: 1x30}
      - {series: 'raft_health{job="ill",server="2",group="1",state="slow-disk"}', values: 1x30}
      - {series: 'up{job="well",instance="restarts"}', values: 1x17 0 0 0 1x9}
      - {series: 'up{job="without libraft",instance="a"}', values: 0x30}
      - {series: 'up{job="ill",instance="a"}', values: 0x30}
      - {series: 'raft_followers{job="well",server="1",group="1"}', values: 2x30}
      - {series: 'raft_connected_peers{job="well",server="1"}', values: 2x17 1 1 1 2x9}
      - {series: 'raft_followers{job="ill",server="1",group="1"}', values: 2x30}
      - {series: 'raft_connected_peers{job="ill",server="1"}', values: 1x30}
      - {series: 'raft_term{job="well",server="2",group="1"}', values: 1x9 2x20}
      - {series: 'raft_term{job="ill",server="2",group="1"}', values: 1+1x30}
      - {series: 'raft_follower_lag_seconds{job="well",server="1",group="1",member="2"}', values: 0x30}
      - {series: 'raft_follower_lag_seconds{job="well",server="1",group="1",member="witness"}', values: 60x30}
      - {series: 'raft_follower_lag_seconds{job="ill",server="1",group="1",member="2"}', values: 60x30}
      - {series: 'raft_log_sync_seconds_bucket{job="well",le="0.05"}', values: 0+99x30}
      - {series: 'raft_log_sync_seconds_bucket{job="well",le="+Inf"}', values: 0+99x30}
      - {series: 'raft_log_sync_seconds_bucket{job="ill",le="0.05"}', values: 0+90x30}
      - {series: 'raft_log_sync_seconds_bucket{job="ill",le="0.8"}', values: 0+99x30}
      - {series: 'raft_log_sync_seconds_bucket{job="ill",le="+Inf"}', values: 0+99x30}
      - {series: 'raft_unapplied_entries{job="well"}', values: 3x30}
      - {series: 'raft_applied_total{job="well"}', values: 0+9x30}
      - {series: 'raft_unapplied_entries{job="ill"}', values: 3x30}
      - {series: 'raft_applied_total{job="ill"}', values: 9x30}
      - {series: 'raft_log_bytes{job="well"}', values: 2000000000x30}
      - {series: 'raft_log_bytes{job="ill"}', values: 3000000000x30}
      - {series: 'raft_client_refused_calls_total{job="well"}', values: 0x17 5x12}
      - {series: 'raft_client_refused_calls_total{job="ill"}', values: 0+5x30}
      - {series: 'raft_certificate_due_timestamp_seconds{job="well"}', values: 2000000x30}
      - {series: 'raft_certificate_due_timestamp_seconds{job="ill"}', values: 60x30}
      - {series: 'raft_client_credentials_due_timestamp_seconds{job="well"}', values: 2000000x30}
      - {series: 'raft_client_credentials_due_timestamp_seconds{job="ill"}', values: 60x30}
      - {series: 'raft_coordination_state_bytes{job="well"}', values: 70x30}
      - {series: 'raft_coordination_state_limit_bytes{job="well"}', values: 100x30}
      - {series: 'raft_coordination_state_bytes{job="ill"}', values: 90x30}
      - {series: 'raft_coordination_state_limit_bytes{job="ill"}', values: 100x30}
    promql_expr_test:
      - expr: count(max_over_time(ALERTS{alertstate="firing",job!="ill"}[30m]))
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="RaftNoLeader"}', value: 1}
          - {labels: '{alertname="RaftServerStopped"}', value: 1}
          - {labels: '{alertname="RaftMemberNotReady"}', value: 1}
          - {labels: '{alertname="RaftMemberSlow"}', value: 1}
          - {labels: '{alertname="RaftServerDown"}', value: 1}
          - {labels: '{alertname="RaftFollowerBehind"}', value: 1}
          - {labels: '{alertname="RaftElectionsRepeat"}', value: 1}
          - {labels: '{alertname="RaftSlowDisk"}', value: 1}
          - {labels: '{alertname="RaftStateMachineStuck"}', value: 1}
          - {labels: '{alertname="RaftLogTooLong"}', value: 1}
          - {labels: '{alertname="RaftClientsRefused"}', value: 1}
          - {labels: '{alertname="RaftCertificateExpires"}', value: 1}
          - {labels: '{alertname="RaftClientCredentialsExpire"}', value: 1}
          - {labels: '{alertname="RaftCoordinationNearlyFull"}', value: 1}
          - {labels: '{alertname="RaftMemberAway"}', value: 1}
