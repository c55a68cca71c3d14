# Prometheus alert rules. docs/monitoring.md explains how to load them.
#
# Each cluster is one job whose name begins with "callboard". The `look_at` label names the component to investigate: `hosts`
# is your code and its processes, `nodes` is Callboard, and `store` is the database or the disk. The `action` annotation
# lists the commands to run.
#
# A cluster's connector processes are a second job, named like the first with "-connect" appended. Their alerts have
# `look_at: connectors`.
groups:
  - name: callboard-actors
    rules:
      # An idle type may be scaled to zero hosts. The range bridges the gaps between calls that time out.
      # The type of a sink has no host while the sink is paused or failing. The connectors' own alerts cover that.
      - alert: CallboardTypeWithoutHost
        expr: |
          max by (job, system, type) (callboard_type_host_sessions) == 0
          unless max by (job, system, type) (max_over_time(callboard_type_actors_waiting[4m])) == 0
          unless on (job, type) label_replace(
            label_replace(callboard_connect_state, "type", "sink.$1", "connector", "(.*)"), "job", "$1", "job", "(.*)-connect"
          )
        for: 5m
        labels: { severity: critical, look_at: hosts }
        annotations:
          summary: No host serves {{ $labels.type }}
          description: Synchronous calls fail. Accepted calls wait until a host connects.
          action: >-
            `callboard hosts list --all-nodes` shows the connected hosts. Start the host and check its log. If the type is
            retired, run `callboard types remove {{ $labels.type }} --system {{ $labels.system }}`.

      - alert: CallboardActorsStuck
        expr: sum by (job, system, type) (callboard_type_actors_stuck) > 0
        for: 5m
        labels: { severity: warning, look_at: hosts }
        annotations:
          summary: Actors of {{ $labels.type }} are stuck
          description: >-
            {{ $value }} actors have pending calls and have completed none for five seconds. An action is hanging, is being
            retried repeatedly, or has no host. Exclude types with long-running actions from this rule.
          action: >-
            `callboard actors list {{ $labels.type }} --stuck --system {{ $labels.system }}` lists the actors.
            `callboard actors get {{ $labels.type }}/KEY --system {{ $labels.system }}` shows what an actor is waiting for.

      # Errors that an action declares are normal replies, and are not counted here.
      - alert: CallboardTurnsFail
        expr: |
          sum by (job, system, type, action) (rate(callboard_turn_failures_total{
            reason=~"ACTION_ERROR|INIT_FAILED|STATE_UNREADABLE|STATE_TOO_LARGE|INVALID_HOST_ANSWER|TURN_TIMED_OUT|HOST_LOST"
          }[5m]))
          / sum by (job, system, type, action) (rate(callboard_turn_host_seconds_count[5m])) > 0.05
        for: 5m
        labels: { severity: warning, look_at: hosts }
        annotations:
          summary: Turns of {{ $labels.type }}/{{ $labels.action }} are failing
          description: >-
            {{ $value | humanizePercentage }} of the turns throw an uncaught exception, time out, lose their host, or have a
            state that cannot be read or stored.
          action: >-
            `callboard failures {{ $labels.type }} --system {{ $labels.system }}` shows the latest failures with stack
            traces.

      - alert: CallboardCallsWait
        expr: histogram_quantile(0.99, sum by (job, system, type, le) (rate(callboard_turn_wait_seconds_bucket[5m]))) > 1
        for: 10m
        labels: { severity: warning, look_at: hosts }
        annotations:
          summary: Calls to {{ $labels.type }} wait too long to start
          description: >-
            More than 1% of calls wait longer than a second. Either one actor receives calls faster than it can run them, or
            there are too few hosts.
          action: >-
            `callboard top {{ $labels.type }} --system {{ $labels.system }}` shows which action is slow.
            `callboard actors list {{ $labels.type }} --largest mailbox --system {{ $labels.system }}` shows the actors with
            the most pending calls.

      - alert: CallboardInboxGrows
        expr: |
          sum by (job, system, type) (callboard_type_stored_calls) > 1000
          and sum by (job, system, type) (delta(callboard_type_stored_calls[10m])) > 0
        for: 15m
        labels: { severity: warning, look_at: hosts }
        annotations:
          summary: The backlog of accepted calls to {{ $labels.type }} is growing
          description: >-
            {{ $value | humanize }} calls are waiting in the store, and they arrive faster than they run. When a node reaches
            its backlog limit, it rejects new calls with MAILBOX_FULL.
          action: >-
            `callboard top {{ $labels.type }} --system {{ $labels.system }}` shows the rate at which calls run. Start more
            hosts, or slow down the callers.

      # A counter may first appear with a non-zero value, which increase() does not detect. `unless ... offset` covers that
      # case.
      - alert: CallboardDeadLetters
        expr: |
          count by (job) (
            increase(callboard_calls_given_up_total[15m]) > 0
            or (callboard_calls_given_up_total > 0 unless callboard_calls_given_up_total offset 15m)
            or increase(callboard_deliveries_total{end="dead"}[15m]) > 0
            or (callboard_deliveries_total{end="dead"} > 0 unless callboard_deliveries_total{end="dead"} offset 15m)
          )
        for: 2m
        labels: { severity: warning, look_at: hosts }
        annotations:
          summary: There are new dead letters
          description: Accepted calls or side effects failed permanently in the last 15 minutes.
          action: >-
            `callboard dead-letters list` shows the reasons; select the system with `--system`. Fix the cause, then retry the
            dead letters.

      - alert: CallboardProjectionLagging
        expr: max by (job, system, type) (callboard_projection_lag_seconds) > 300
        for: 5m
        labels: { severity: warning, look_at: hosts }
        annotations:
          summary: The projection {{ $labels.system }}/{{ $labels.type }} is behind its sources
          description: A change has been waiting for more than 5 minutes. After three days, it becomes a dead letter.
          action: >-
            `callboard projections list` shows the pending changes. `callboard failures` shows whether the projection's
            action fails. Check that the projection has a host.

      - alert: CallboardProjectionNeedsRebuild
        expr: max by (job, system, type) (callboard_projection_needs_rebuild) > 0
        for: 5m
        labels: { severity: warning, look_at: hosts }
        annotations:
          summary: The projection {{ $labels.system }}/{{ $labels.type }} may differ from its sources
          description: It has missed a change, or its sources have changed. The results of its queries are marked.
          action: >-
            `callboard projections list` shows the cause. Remove it, and run `callboard projections rebuild TYPE`.

      - alert: CallboardStateNearLimit
        expr: |
          count by (job, system, type) (
            increase(callboard_large_states_total[15m]) > 0
            or (callboard_large_states_total > 0 unless callboard_large_states_total offset 15m)
          )
        for: 2m
        labels: { severity: warning, look_at: hosts }
        annotations:
          summary: A state of {{ $labels.system }}/{{ $labels.type }} is near the size limit
          description: A turn produced a state of over 75 % of the limit. Turns over the limit fail with STATE_TOO_LARGE.
          action: >-
            `callboard actors list TYPE --largest state` finds the actors. Remove old data from their states, or split it
            over several actors.

      - alert: CallboardWorkflowRunsBlocked
        expr: |
          count by (job, system, workflow) (
            increase(callboard_workflow_runs_total{status="blocked"}[15m]) > 0
            or (callboard_workflow_runs_total{status="blocked"} > 0 unless callboard_workflow_runs_total offset 15m)
          )
        for: 2m
        labels: { severity: warning, look_at: hosts }
        annotations:
          summary: Runs of {{ $labels.system }}/{{ $labels.workflow }} were blocked
          description: >-
            In the last 15 minutes, the workflow threw an uncaught exception, or its code did not match a run's journal. Runs
            may still be blocked after this alert ends.
          action: >-
            `callboard workflows list {{ $labels.workflow }} --status blocked --system {{ $labels.system }}` lists the runs.
            `callboard workflows describe {{ $labels.workflow }}/ID --system {{ $labels.system }}` shows the cause. The runs
            continue after you deploy corrected code.

      - alert: CallboardWorkflowStepsFailing
        expr: count by (job, system, workflow) (increase(callboard_workflow_repeated_failures_total[2m]) > 0)
        for: 3m
        labels: { severity: warning, look_at: hosts }
        annotations:
          summary: Steps of {{ $labels.system }}/{{ $labels.workflow }} keep failing
          description: Steps or compensations have failed three or more times in a row. Their runs wait for the next attempt.
          action: >-
            `callboard workflows list {{ $labels.workflow }} --failing --system {{ $labels.system }}` lists the runs.
            `callboard workflows describe {{ $labels.workflow }}/ID --system {{ $labels.system }}` shows the last error.

      - alert: CallboardSchedulesLate
        expr: callboard_schedule_oldest_seconds > 60
        for: 5m
        labels: { severity: warning, look_at: hosts }
        annotations:
          summary: Schedules are late at {{ $labels.instance }}
          description: A scheduled run has been due for {{ $value | humanizeDuration }}, and its call has not completed.
          action: >-
            `callboard schedule list` shows the schedules and their actors. `callboard actors get TYPE/KEY` shows what an
            actor is waiting for.

  - name: callboard-nodes
    rules:
      - alert: CallboardNodeDown
        expr: up{job=~"callboard.*", job!~".*-connect"} == 0
        for: 2m
        labels: { severity: critical, look_at: nodes }
        annotations:
          summary: Node {{ $labels.instance }} is not responding
          description: In a cluster, the other nodes take over its shards. A single node serves no calls until it is back.
          action: >-
            `callboard cluster status` shows whether the other nodes can reach it. Restart the node and check its log.

      - alert: CallboardLeaseLost
        expr: callboard_lease_held == 0
        for: 1m
        labels: { severity: critical, look_at: nodes }
        annotations:
          summary: Node {{ $labels.instance }} has no lease
          description: >-
            The node is running, but cannot renew its lease with a majority of the voters, so it runs no actors.
          action: >-
            Run `callboard cluster status` against this node and another node to see which nodes each can reach. Check the
            network between them.

      - alert: CallboardNoLeader
        expr: max by (job) (callboard_control_is_leader) == 0
        for: 1m
        labels: { severity: critical, look_at: nodes }
        annotations:
          summary: The cluster has no leader
          description: >-
            None of the responding nodes is the leader. Without a leader, leases expire and no calls are served.
          action: >-
            `callboard cluster status` lists the missing nodes. Start them until a majority of the voters is running.

      # A single node also tolerates no failures, but that is intended, so the rule excludes it.
      - alert: CallboardNoLossTolerated
        expr: max by (job) (callboard_control_losses_tolerated) == 0 and count by (job) (up) > 1
        for: 10m
        labels: { severity: warning, look_at: nodes }
        annotations:
          summary: One more node failure will stop the cluster
          description: Only a bare majority of the voters is running.
          action: >-
            `callboard cluster status` shows which node to start, or how to add one.

      - alert: CallboardReplicationLags
        expr: callboard_control_replication_lag_entries > 1000 and on (job, instance) callboard_control_is_leader == 1
        for: 5m
        labels: { severity: warning, look_at: nodes }
        annotations:
          summary: A voter is behind the leader {{ $labels.instance }}
          description: >-
            The voter is {{ $value | humanize }} Raft log entries behind. It is down, or its disk or network is slow.
          action: >-
            `callboard cluster status` shows the voters.

      - alert: CallboardMemoryFills
        expr: sum without (part) (callboard_memory_bytes) / callboard_memory_limit_bytes > 0.7
        for: 5m
        labels: { severity: warning, look_at: nodes }
        annotations:
          summary: Memory use on {{ $labels.instance }} is high
          description: >-
            The node uses {{ $value | humanizePercentage }} of limits.memory. At 80%, it starts to reject calls with
            MAILBOX_FULL.
          action: >-
            `callboard top` shows which types are busy, and `callboard actors list TYPE --largest state` shows their largest
            actors. Raise limits.memory, or add a node.

      - alert: CallboardCertificateExpires
        expr: callboard_tls_certificate_expires_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: { severity: warning, look_at: nodes }
        annotations:
          summary: The certificate of {{ $labels.instance }} is about to expire
          description: >-
            The certificate expires in {{ $value | humanizeDuration }}. After that, callers and hosts cannot connect.
          action: >-
            Run `callboard certs DIR --renew`, or replace the file that listen.tls_cert names. The node reloads it
            automatically.

      - alert: CallboardPeerCertificateExpires
        expr: callboard_peer_certificate_expires_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: { severity: warning, look_at: nodes }
        annotations:
          summary: The peer certificate of {{ $labels.instance }} is about to expire
          description: >-
            The certificate expires in {{ $value | humanizeDuration }}. After that, the nodes cannot connect to each other.
          action: >-
            Replace the file that cluster.tls_cert names; `callboard config view` on the node shows its path. The node
            reloads it automatically.

      - alert: CallboardTelemetryDropped
        expr: rate(callboard_otlp_dropped_total[5m]) > 0
        for: 10m
        labels: { severity: info, look_at: nodes }
        annotations:
          summary: Node {{ $labels.instance }} is dropping {{ $labels.signal }}
          description: >-
            The OTLP collector is unreachable, is slow, or rejects some of the data. The node's log has the reason. Calls are
            not delayed.
          action: >-
            `callboard config view` on the node shows otlp.endpoint. Check the collector there, or lower otlp.sample.

  - name: callboard-store
    rules:
      - alert: CallboardStoreDown
        expr: callboard_store_up == 0
        for: 1m
        labels: { severity: critical, look_at: store }
        annotations:
          summary: Node {{ $labels.instance }} cannot commit to its store
          description: Calls to durable actors wait, and then fail with STORE_UNAVAILABLE.
          action: >-
            Run `callboard health` against this node and check its log for the reason. Check that the database is running and
            has free space.

      - alert: CallboardCommitsSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(callboard_commit_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: { severity: warning, look_at: store }
        annotations:
          summary: Commits on {{ $labels.instance }} are slow
          description: >-
            More than 1% of commits take longer than half a second. Every reply from a durable actor waits for a commit.
          action: >-
            `callboard top` shows commit times by type. If all types are slow, check the database and its disk. If one type
            is slow, look for large states with `callboard actors list TYPE --largest state`.

      # Half of the 2^32 encryptions that AES-GCM allows per key with random nonces.
      - alert: CallboardEncryptionKeyNeedsRotation
        expr: sum by (job, key) (callboard_store_key_encryptions) > 2 ^ 31
        for: 10m
        labels: { severity: warning, look_at: store }
        annotations:
          summary: The encryption key {{ $labels.key }} needs to be rotated
          description: The nodes have encrypted {{ $value | humanize }} values with it. One key is safe for 4.29 billion.
          action: >-
            Rotate the key as docs/security/encryption.md describes. `callboard config view` on a node shows
            store.encryption_keys_file.

      # The backup rules are per cluster, so that a change of the leader does not restart their timers.
      - alert: CallboardBackupFailing
        expr: max by (job) (callboard_health_problems{reason="BACKUP_FAILING"}) > 0
        for: 5m
        labels: { severity: warning, look_at: store }
        annotations:
          summary: The backup of {{ $labels.job }} is failing
          description: New changes do not reach backup.url. The backup resumes by itself when the cause is gone.
          action: >-
            `callboard cluster status` on the leader shows the error. Check the bucket, its free space and the credentials.

      # The node decides when a backup is overdue, because that depends on the kind of backup and on its schedule.
      - alert: CallboardBackupOverdue
        expr: max by (job) (callboard_health_problems{reason="BACKUP_OVERDUE"}) > 0
        for: 15m
        labels: { severity: critical, look_at: store }
        annotations:
          summary: The backup of {{ $labels.job }} is overdue
          description: A restore would lose more than the backup's settings intend.
          action: >-
            `callboard cluster status` on the leader shows the backup's age. If no upload fails, check the bandwidth to the
            bucket.

      - alert: CallboardStoreUrlOutdated
        expr: max by (job, instance) (callboard_health_problems{reason="STORE_URL_OUTDATED"}) > 0
        for: 1h
        labels: { severity: warning, look_at: nodes }
        annotations:
          summary: The settings of node {{ $labels.instance }} name the old database
          description: The store has moved. If the node loses its data directory, it no longer finds the new database.
          action: >-
            `callboard config view` on the node shows store.url. Set it to the new database, and restart the node.

  - name: callboard-connectors
    rules:
      # The range also finds a job whose last target has left service discovery.
      - alert: CallboardNoConnectorProcess
        expr: max by (job) (max_over_time(up{job=~"callboard.*-connect"}[1d])) unless on (job) up == 1
        for: 2m
        labels: { severity: critical, look_at: connectors }
        annotations:
          summary: No connector process of {{ $labels.job }} is running
          description: Sources and sinks have stopped, and webhooks are not answered.
          action: >-
            `callboard connectors list` shows the affected connectors. Start callboard-connect and check its log.

      - alert: CallboardConnectorDisconnected
        expr: callboard_connect_cluster_connected == 0
        for: 2m
        labels: { severity: critical, look_at: connectors }
        annotations:
          summary: The connector process {{ $labels.instance }} cannot reach the cluster
          description: The process can neither store events nor receive the events of sinks.
          action: >-
            `callboard health` shows whether the nodes are serving. Check the log of the process, its CALLBOARD_SERVER and
            its API key.

      # The average ignores the moments in which a failing connector connects again.
      - alert: CallboardConnectorFailing
        expr: max by (job, connector) (avg_over_time(callboard_connect_state{state="failing"}[3m])) > 0.5
        for: 2m
        labels: { severity: critical, look_at: connectors }
        annotations:
          summary: The connector {{ $labels.connector }} is failing
          description: An error stops the connector, which keeps retrying.
          action: >-
            `callboard connectors describe {{ $labels.connector }}` shows the cause.

      - alert: CallboardConnectorWaiting
        expr: max by (job, connector) (callboard_connect_state{state=~"waiting|starting"}) == 1
        for: 10m
        labels: { severity: warning, look_at: connectors }
        annotations:
          summary: The connector {{ $labels.connector }} is waiting
          description: >-
            Nothing is fetched, because the actors have no host or no capacity, or the connector has not finished starting.
          action: >-
            `callboard connectors describe {{ $labels.connector }}` shows the cause.

      - alert: CallboardConnectorStalled
        expr: |
          max by (job, connector, partition) (callboard_connect_stalled_seconds) > 300
          unless on (job, connector) callboard_connect_state{state="paused"} == 1
        for: 1m
        labels: { severity: warning, look_at: connectors }
        annotations:
          summary: Partition {{ $labels.partition }} of the connector {{ $labels.connector }} is stalled
          description: Events are waiting in the broker, and none was read for {{ $value | humanizeDuration }}.
          action: >-
            `callboard connectors describe {{ $labels.connector }}` shows each partition and its process.

      - alert: CallboardConnectorLagGrows
        expr: |
          sum by (job, connector) (callboard_connect_lag_events) > 10000
          and sum by (job, connector) (callboard_connect_lag_events)
            > sum by (job, connector) (callboard_connect_lag_events offset 10m)
          unless on (job, connector) callboard_connect_state{state="paused"} == 1
        for: 15m
        labels: { severity: warning, look_at: connectors }
        annotations:
          summary: The connector {{ $labels.connector }} is falling behind
          description: >-
            {{ $value | humanize }} events are waiting in the broker, and the number is rising.
          action: >-
            `callboard connectors describe {{ $labels.connector }}` shows the pending events. If there are many, `callboard
            top` shows the slow actions. Otherwise, add partitions and connector processes.

      - alert: CallboardConnectorErrors
        expr: sum by (job, connector) (increase(callboard_connect_errors_total[5m])) > 0
        for: 15m
        labels: { severity: warning, look_at: connectors }
        annotations:
          summary: The connector {{ $labels.connector }} keeps having errors
          description: The connector retries, so events may be delayed.
          action: >-
            `callboard connectors describe {{ $labels.connector }}` shows the last error.

      - alert: CallboardConnectorMissedEvents
        expr: sum by (job, connector) (increase(callboard_connect_events_total{result="missed"}[15m])) > 0
        for: 1m
        labels: { severity: critical, look_at: connectors }
        annotations:
          summary: The connector {{ $labels.connector }} has missed events
          description: Events expired or were dropped before the connector could read them.
          action: >-
            `callboard connectors describe {{ $labels.connector }}` shows the number. Publish the events again if you can,
            and increase the broker's retention.

      - alert: CallboardConnectorDeadLetters
        expr: sum by (job, connector) (increase(callboard_connect_events_total{result="dead_letter"}[15m])) > 0
        for: 2m
        labels: { severity: warning, look_at: connectors }
        annotations:
          summary: Events of the connector {{ $labels.connector }} became dead letters
          description: A source could not route the events, or the broker of a sink rejected them.
          action: >-
            `callboard dead-letters list`, in the connector's system, shows each event's origin and error.
