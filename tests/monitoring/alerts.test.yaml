# Test cases for `promtool test rules`. Each alert has one case that must fire, and a similar case that must not. The
# input series have one sample per minute.
rule_files: [../../monitoring/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a type has no host at any node
    interval: 1m
    input_series:
      - { series: 'callboard_type_host_sessions{job="callboard", instance="a", system="s", type="Gone"}', values: 1 0x9 }
      - { series: 'callboard_type_host_sessions{job="callboard", instance="a", system="s", type="Elsewhere"}', values: 0x10 }
      - { series: 'callboard_type_host_sessions{job="callboard", instance="b", system="s", type="Elsewhere"}', values: 1x10 }
      - { series: 'callboard_type_host_sessions{job="callboard", instance="a", system="s", type="Deployed"}', values: 1x7 0x2 }
      - { series: 'callboard_type_actors_waiting{job="callboard", instance="a", system="s", type="Gone"}', values: 0 1 0 0 1 0 0 1 0 0 1 }
      - { series: 'callboard_type_host_sessions{job="callboard", instance="a", system="s", type="Idle"}', values: 0x10 }
      - { series: 'callboard_type_actors_waiting{job="callboard", instance="a", system="s", type="Idle"}', values: 0x10 }
    promql_expr_test:
      - expr: &firing sum without (alertstate, severity, look_at) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="CallboardTypeWithoutHost", job="callboard", system="s", type="Gone"}', value: 1 }

  - name: actors stay stuck
    interval: 1m
    input_series:
      - { series: 'callboard_type_actors_stuck{job="callboard", instance="a", system="s", type="Hangs"}', values: 2x10 }
      - { series: 'callboard_type_actors_stuck{job="callboard", instance="a", system="s", type="Slow"}', values: 1x6 0 1x2 }
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="CallboardActorsStuck", job="callboard", system="s", type="Hangs"}', value: 1 }

  - name: turns crash, which declared errors and rare crashes do not count as
    interval: 1m
    input_series:
      - { series: 'callboard_turn_host_seconds_count{job="callboard", system="s", type="T", action="bug"}', values: 0+100x15 }
      - { series: 'callboard_turn_host_seconds_count{job="callboard", system="s", type="T", action="rare"}', values: 0+100x15 }
      - { series: 'callboard_turn_host_seconds_count{job="callboard", system="s", type="T", action="says"}', values: 0+100x15 }
      - series: callboard_turn_failures_total{job="callboard", system="s", type="T", action="bug", reason="ACTION_ERROR"}
        values: 0+10x15
      - series: callboard_turn_failures_total{job="callboard", system="s", type="T", action="rare", reason="ACTION_ERROR"}
        values: 0+1x15
      - series: callboard_turn_failures_total{job="callboard", system="s", type="T", action="says", reason="SOLD_OUT"}
        values: 0+90x15
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="CallboardTurnsFail", job="callboard", system="s", type="T", action="bug"}', value: 1 }

  - name: calls wait
    interval: 1m
    input_series:
      - { series: 'callboard_turn_wait_seconds_bucket{job="callboard", system="s", type="Hot", le="1"}', values: 0+950x20 }
      - { series: 'callboard_turn_wait_seconds_bucket{job="callboard", system="s", type="Hot", le="5"}', values: 0+1000x20 }
      - { series: 'callboard_turn_wait_seconds_bucket{job="callboard", system="s", type="Hot", le="+Inf"}', values: 0+1000x20 }
      - { series: 'callboard_turn_wait_seconds_bucket{job="callboard", system="s", type="Calm", le="1"}', values: 0+999x20 }
      - { series: 'callboard_turn_wait_seconds_bucket{job="callboard", system="s", type="Calm", le="5"}', values: 0+1000x20 }
      - { series: 'callboard_turn_wait_seconds_bucket{job="callboard", system="s", type="Calm", le="+Inf"}', values: 0+1000x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="CallboardCallsWait", job="callboard", system="s", type="Hot"}', value: 1 }

  - name: an inbox grows, and another is worked off
    interval: 1m
    input_series:
      - { series: 'callboard_type_stored_calls{job="callboard", system="s", type="Grows"}', values: 2000+100x20 }
      - { series: 'callboard_type_stored_calls{job="callboard", system="s", type="Shrinks"}', values: 90000-100x20 }
      - { series: 'callboard_type_stored_calls{job="callboard", system="s", type="Small"}', values: 0+10x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="CallboardInboxGrows", job="callboard", system="s", type="Grows"}', value: 1 }

  - name: dead letters are told, the first of a node too, and old ones are not, even after a scrape that failed
    interval: 1m
    input_series:
      - { series: 'callboard_calls_given_up_total{job="callboard-first-call"}', values: _x35 1x5 }
      - { series: 'callboard_calls_given_up_total{job="callboard-next-call"}', values: 1x35 2x4 }
      - { series: 'callboard_deliveries_total{job="callboard-first-effect", end="dead"}', values: _x35 1x5 }
      - { series: 'callboard_deliveries_total{job="callboard-next-effect", end="dead"}', values: 1x35 2x4 }
      - { series: 'callboard_calls_given_up_total{job="callboard-old"}', values: 3x24 stale 3x14 }
      - { series: 'callboard_deliveries_total{job="callboard-old", end="delivered"}', values: 0+5x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="CallboardDeadLetters", job="callboard-first-call"}', value: 1 }
          - { labels: '{alertname="CallboardDeadLetters", job="callboard-next-call"}', value: 1 }
          - { labels: '{alertname="CallboardDeadLetters", job="callboard-first-effect"}', value: 1 }
          - { labels: '{alertname="CallboardDeadLetters", job="callboard-next-effect"}', value: 1 }

  - name: an occurrence of a schedule does not end
    interval: 1m
    input_series:
      - { series: 'callboard_schedule_oldest_seconds{job="callboard", instance="a"}', values: 0+60x10 }
      - { series: 'callboard_schedule_oldest_seconds{job="callboard", instance="b"}', values: 20x10 }
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="CallboardSchedulesLate", job="callboard", instance="a"}', value: 1 }

  - name: a node is down, another restarts, and other jobs are not ours
    interval: 1m
    input_series:
      - { series: 'up{job="callboard", instance="a"}', values: 0x5 }
      - { series: 'up{job="callboard", instance="b"}', values: 1x4 0 }
      - { series: 'up{job="postgres", instance="c"}', values: 0x5 }
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="CallboardNodeDown", job="callboard", instance="a"}', value: 1 }

  - name: a node has no lease, and another no store
    interval: 1m
    input_series:
      - { series: 'callboard_lease_held{job="callboard", instance="a"}', values: 1 0x4 }
      - { series: 'callboard_lease_held{job="callboard", instance="b"}', values: 1x4 0 }
      - { series: 'callboard_store_up{job="callboard", instance="a"}', values: 1x4 0 }
      - { series: 'callboard_store_up{job="callboard", instance="b"}', values: 1 0x4 }
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="CallboardLeaseLost", job="callboard", instance="a"}', value: 1 }
          - { labels: '{alertname="CallboardStoreDown", job="callboard", instance="b"}', value: 1 }

  - name: one of two clusters has no leader
    interval: 1m
    input_series:
      - { series: 'callboard_control_is_leader{job="callboard-east", instance="a"}', values: 1 0x4 }
      - { series: 'callboard_control_is_leader{job="callboard-west", instance="b"}', values: 1 0x4 }
      - { series: 'callboard_control_is_leader{job="callboard-west", instance="c"}', values: 0 1x4 }
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="CallboardNoLeader", job="callboard-east"}', value: 1 }

  - name: a cluster tolerates no loss, which a node that is alone need not
    interval: 1m
    input_series:
      - { series: 'up{job="callboard", instance="a"}', values: 1x15 }
      - { series: 'up{job="callboard", instance="b"}', values: 1x15 }
      - { series: 'callboard_control_losses_tolerated{job="callboard", instance="a"}', values: 1 0x14 }
      - { series: 'up{job="callboard-alone", instance="c"}', values: 1x15 }
      - { series: 'callboard_control_losses_tolerated{job="callboard-alone", instance="c"}', values: 0x15 }
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="CallboardNoLossTolerated", job="callboard"}', value: 1 }

  - name: a voter is behind, by the word of the leader and not of an earlier one
    interval: 1m
    input_series:
      - { series: 'callboard_control_is_leader{job="callboard", instance="a"}', values: 1x10 }
      - { series: 'callboard_control_replication_lag_entries{job="callboard", instance="a"}', values: 0+600x10 }
      - { series: 'callboard_control_is_leader{job="callboard", instance="b"}', values: 0x10 }
      - { series: 'callboard_control_replication_lag_entries{job="callboard", instance="b"}', values: 5000x10 }
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="CallboardReplicationLags", job="callboard", instance="a"}', value: 1 }

  - name: the parts of a node's memory add up
    interval: 1m
    input_series:
      - { series: 'callboard_memory_limit_bytes{job="callboard", instance="a"}', values: 100x10 }
      - { series: 'callboard_memory_bytes{job="callboard", instance="a", part="calls"}', values: 40x10 }
      - { series: 'callboard_memory_bytes{job="callboard", instance="a", part="states"}', values: 35x10 }
      - { series: 'callboard_memory_limit_bytes{job="callboard", instance="b"}', values: 100x10 }
      - { series: 'callboard_memory_bytes{job="callboard", instance="b", part="states"}', values: 50x10 }
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="CallboardMemoryFills", job="callboard", instance="a"}', value: 1 }

  - name: certificates expire in 13 days, and others in 15; the clock begins at 0
    interval: 1m
    input_series:
      - { series: 'callboard_tls_certificate_expires_timestamp_seconds{job="callboard", instance="a"}', values: 1123200x15 }
      - { series: 'callboard_tls_certificate_expires_timestamp_seconds{job="callboard", instance="b"}', values: 1296000x15 }
      - { series: 'callboard_peer_certificate_expires_timestamp_seconds{job="callboard", instance="a"}', values: 1296000x15 }
      - { series: 'callboard_peer_certificate_expires_timestamp_seconds{job="callboard", instance="b"}', values: 1123200x15 }
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="CallboardCertificateExpires", job="callboard", instance="a"}', value: 1 }
          - { labels: '{alertname="CallboardPeerCertificateExpires", job="callboard", instance="b"}', value: 1 }

  - name: a collector stays away, and another restarts
    interval: 1m
    input_series:
      - { series: 'callboard_otlp_dropped_total{job="callboard", instance="a", signal="traces"}', values: 0+50x15 }
      - { series: 'callboard_otlp_dropped_total{job="callboard", instance="b", signal="traces"}', values: 0x12 50x2 }
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="CallboardTelemetryDropped", job="callboard", instance="a", signal="traces"}', value: 1 }

  - name: commits are slow at one node
    interval: 1m
    input_series:
      - { series: 'callboard_commit_seconds_bucket{job="callboard", instance="a", le="0.5"}', values: 0+900x20 }
      - { series: 'callboard_commit_seconds_bucket{job="callboard", instance="a", le="1"}', values: 0+1000x20 }
      - { series: 'callboard_commit_seconds_bucket{job="callboard", instance="a", le="+Inf"}', values: 0+1000x20 }
      - { series: 'callboard_commit_seconds_bucket{job="callboard", instance="b", le="0.5"}', values: 0+999x20 }
      - { series: 'callboard_commit_seconds_bucket{job="callboard", instance="b", le="1"}', values: 0+1000x20 }
      - { series: 'callboard_commit_seconds_bucket{job="callboard", instance="b", le="+Inf"}', values: 0+1000x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="CallboardCommitsSlow", job="callboard", instance="a"}', value: 1 }

  - name: two nodes together have used half of a key, and another cluster has not
    interval: 1m
    input_series:
      - { series: 'callboard_store_key_encryptions{job="callboard", instance="a", key="first"}', values: 1100000000x15 }
      - { series: 'callboard_store_key_encryptions{job="callboard", instance="b", key="first"}', values: 1100000000x15 }
      - { series: 'callboard_store_key_encryptions{job="callboard-2", instance="c", key="first"}', values: 2000000000x15 }
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="CallboardEncryptionKeyNeedsRotation", job="callboard", key="first"}', value: 1 }

  - name: a backup keeps failing under a new leader, and another has only just failed
    interval: 1m
    input_series:
      - { series: 'callboard_health_problems{job="callboard", instance="a", reason="BACKUP_FAILING"}', values: 1x7 0x2 }
      - { series: 'callboard_health_problems{job="callboard", instance="b", reason="BACKUP_FAILING"}', values: 0x7 1x2 }
      - { series: 'callboard_health_problems{job="callboard-2", instance="c", reason="BACKUP_FAILING"}', values: 0x7 1x2 }
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="CallboardBackupFailing", job="callboard"}', value: 1 }

  - name: a backup stays overdue, and another has caught up
    interval: 1m
    input_series:
      - { series: 'callboard_health_problems{job="callboard", instance="a", reason="BACKUP_OVERDUE"}', values: 1x20 }
      - { series: 'callboard_health_problems{job="callboard-2", instance="b", reason="BACKUP_OVERDUE"}', values: 1x17 0x2 }
      - { series: 'callboard_health_problems{job="callboard-2", instance="b", reason="NO_FAULT_TOLERANCE"}', values: 1x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="CallboardBackupOverdue", job="callboard"}', value: 1 }

  - name: after a move, one node has not got the new store.url
    interval: 1m
    input_series:
      - { series: 'callboard_health_problems{job="callboard", instance="a", reason="STORE_URL_OUTDATED"}', values: 1x70 }
      - { series: 'callboard_health_problems{job="callboard", instance="b", reason="STORE_URL_OUTDATED"}', values: 1x30 0x39 }
    promql_expr_test:
      - expr: *firing
        eval_time: 70m
        exp_samples:
          - { labels: '{alertname="CallboardStoreUrlOutdated", job="callboard", instance="a"}', value: 1 }

  - name: one projection is stuck, and another one keeps up
    interval: 1m
    input_series:
      - { series: 'callboard_projection_lag_seconds{job="callboard", instance="a", system="shop", type="Sales"}', values: 0+60x15 }
      - { series: 'callboard_projection_lag_seconds{job="callboard", instance="a", system="shop", type="Stock"}', values: 2x15 }
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="CallboardProjectionLagging", job="callboard", system="shop", type="Sales"}', value: 1 }

  - name: one projection needs a rebuild, and another one has been rebuilt
    interval: 1m
    input_series:
      - { series: 'callboard_projection_needs_rebuild{job="callboard", instance="a", system="shop", type="Sales"}', values: 1x15 }
      - { series: 'callboard_projection_needs_rebuild{job="callboard", instance="a", system="shop", type="Stock"}', values: 1x9 0x5 }
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="CallboardProjectionNeedsRebuild", job="callboard", system="shop", type="Sales"}', value: 1 }

  - name: a state has just come near the limit, and another one did long ago
    interval: 1m
    input_series:
      - { series: 'callboard_large_states_total{job="callboard", instance="a", system="shop", type="Cart"}', values: _x24 1x6 }
      - { series: 'callboard_large_states_total{job="callboard", instance="a", system="shop", type="Log"}', values: 3x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="CallboardStateNearLimit", job="callboard", system="shop", type="Cart"}', value: 1 }

  - name: runs are blocked for the first time or again, and others were long ago
    interval: 1m
    input_series:
      - { series: 'callboard_workflow_runs_total{job="callboard", system="s", workflow="First", status="blocked"}', values: _x24 1x6 }
      - { series: 'callboard_workflow_runs_total{job="callboard", system="s", workflow="First", status="running"}', values: 1x30 }
      - { series: 'callboard_workflow_runs_total{job="callboard", system="s", workflow="Again", status="blocked"}', values: 1x24 2x5 }
      - { series: 'callboard_workflow_runs_total{job="callboard", system="s", workflow="Old", status="blocked"}', values: 3x30 }
      - { series: 'callboard_workflow_runs_total{job="callboard", system="s", workflow="Old", status="completed"}', values: 0+1x30 }
      - { series: 'callboard_workflow_runs_total{job="callboard", system="s", workflow="Old", status="failed"}', values: _x24 1x6 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="CallboardWorkflowRunsBlocked", job="callboard", system="s", workflow="First"}', value: 1 }
          - { labels: '{alertname="CallboardWorkflowRunsBlocked", job="callboard", system="s", workflow="Again"}', value: 1 }

  - name: steps keep failing, and others have recovered
    interval: 1m
    input_series:
      - { series: 'callboard_workflow_repeated_failures_total{job="callboard", system="s", workflow="Down"}', values: 0+1x30 }
      - { series: 'callboard_workflow_repeated_failures_total{job="callboard", system="s", workflow="Brief"}', values: 0x28 2x1 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="CallboardWorkflowStepsFailing", job="callboard", system="s", workflow="Down"}', value: 1 }

  - name: the last connector process is down or gone, and is not taken for a node
    interval: 1m
    input_series:
      - { series: 'up{job="callboard-connect", instance="a"}', values: 1 0x39 }
      - { series: 'up{job="callboard-gone-connect", instance="a"}', values: 1 1 stale }
      - { series: 'up{job="callboard-two-connect", instance="a"}', values: 0x40 }
      - { series: 'up{job="callboard-two-connect", instance="b"}', values: 1x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="CallboardNoConnectorProcess", job="callboard-connect"}', value: 1 }
          - { labels: '{alertname="CallboardNoConnectorProcess", job="callboard-gone-connect"}', value: 1 }

  - name: a connector process stays disconnected
    interval: 1m
    input_series:
      - { series: 'callboard_connect_cluster_connected{job="callboard-connect", instance="a"}', values: 0x40 }
      - { series: 'callboard_connect_cluster_connected{job="callboard-connect", instance="b"}', values: 1x39 0 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="CallboardConnectorDisconnected", job="callboard-connect", instance="a"}', value: 1 }

  - name: a connector keeps failing, even if it connects in between
    interval: 1m
    input_series:
      - { series: 'callboard_connect_state{job="callboard-connect", connector="bad", state="failing"}', values: 1x38 0 1 }
      - { series: 'callboard_connect_state{job="callboard-connect", connector="brief", state="failing"}', values: 0x37 1 0 0 }
      - { series: 'callboard_connect_state{job="callboard-connect", connector="good", state="running"}', values: 1x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="CallboardConnectorFailing", job="callboard-connect", connector="bad"}', value: 1 }

  - name: a connector waits for longer than a deployment
    interval: 1m
    input_series:
      - { series: 'callboard_connect_state{job="callboard-connect", connector="bad", state="waiting"}', values: 1x40 }
      - { series: 'callboard_connect_state{job="callboard-connect", connector="brief", state="waiting"}', values: 0x35 1x4 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="CallboardConnectorWaiting", job="callboard-connect", connector="bad"}', value: 1 }

  - name: a partition is stalled, and was not paused
    interval: 1m
    input_series:
      - { series: 'callboard_connect_stalled_seconds{job="callboard-connect", connector="bad", partition="0"}', values: 0+60x40 }
      - { series: 'callboard_connect_stalled_seconds{job="callboard-connect", connector="bad", partition="1"}', values: 5x40 }
      - { series: 'callboard_connect_stalled_seconds{job="callboard-connect", connector="off", partition="0"}', values: 0+60x40 }
      - { series: 'callboard_connect_state{job="callboard-connect", connector="off", state="paused"}', values: 1x40 }
      - { series: 'callboard_connect_state{job="callboard-connect", connector="bad", state="paused"}', values: 0x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="CallboardConnectorStalled", job="callboard-connect", connector="bad", partition="0"}', value: 1 }

  - name: lag grows, unlike a backlog that drains
    interval: 1m
    input_series:
      - { series: 'callboard_connect_lag_events{job="callboard-connect", connector="bad", partition="0"}', values: 20000+100x40 }
      - { series: 'callboard_connect_lag_events{job="callboard-connect", connector="drains", partition="0"}', values: 90000-100x40 }
      - { series: 'callboard_connect_lag_events{job="callboard-connect", connector="small", partition="0"}', values: 0+10x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="CallboardConnectorLagGrows", job="callboard-connect", connector="bad"}', value: 1 }

  - name: errors of a connector recur
    interval: 1m
    input_series:
      - { series: 'callboard_connect_errors_total{job="callboard-connect", connector="bad"}', values: 0+1x40 }
      - { series: 'callboard_connect_errors_total{job="callboard-connect", connector="once"}', values: 0x36 9x3 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="CallboardConnectorErrors", job="callboard-connect", connector="bad"}', value: 1 }

  - name: events were missed recently
    interval: 1m
    input_series:
      - { series: 'callboard_connect_events_total{job="callboard-connect", connector="bad", result="missed"}', values: 0x35 3x4 }
      - { series: 'callboard_connect_events_total{job="callboard-connect", connector="old", result="missed"}', values: 3x40 }
      - { series: 'callboard_connect_events_total{job="callboard-connect", connector="old", result="filtered"}', values: 0+9x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="CallboardConnectorMissedEvents", job="callboard-connect", connector="bad"}', value: 1 }

  - name: events became dead letters recently
    interval: 1m
    input_series:
      - { series: 'callboard_connect_events_total{job="callboard-connect", connector="bad", result="dead_letter"}', values: 0x35 3x4 }
      - { series: 'callboard_connect_events_total{job="callboard-connect", connector="old", result="dead_letter"}', values: 3x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="CallboardConnectorDeadLetters", job="callboard-connect", connector="bad"}', value: 1 }

  - name: the type of a deleted sink has no host, unlike that of a paused one
    interval: 1m
    input_series:
      - { series: 'callboard_type_host_sessions{job="callboard", system="s", type="sink.gone"}', values: 0x10 }
      - { series: 'callboard_type_host_sessions{job="callboard", system="s", type="sink.off"}', values: 0x10 }
      - { series: 'callboard_connect_state{job="callboard-connect", connector="off", state="paused"}', values: 1x10 }
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="CallboardTypeWithoutHost", job="callboard", system="s", type="sink.gone"}', value: 1 }
