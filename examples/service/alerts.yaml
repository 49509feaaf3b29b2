# Prometheus rules for `outbox relay --listen`. The label `alarm` names the template's alarm that a rule stands for, and the limits
# are the template's defaults. Replicas with the same `namespace`, `job` and `app` count as one outbox, so use one job or app
# for each outbox. The annotation `sources` names the worst sources. It is empty with a single outbox.
groups:
  - name: outbox
    rules:
      - alert: OutboxBacklogAge
        expr: max by (namespace, job, app, destination) (outbox_unpaused_age_seconds) > 300
        for: 1m # A scrape can see the old messages that a resume is just sending.
        labels: { alarm: backlog-age, severity: critical }
        annotations:
          summary: Due messages are waiting too long. Run outbox status (docs/deploying/service.md#alerts).
          sources: >-
            {{ range printf "topk(10, max by (source) (outbox_sources_worst{cause='backlog_age', namespace=%q, job=%q, app=%q}))"
            $labels.namespace $labels.job $labels.app | query }}{{ .Labels.source }} {{ end }}

      # Looking back a day keeps it firing after the last replica has gone. The second part covers a relay that was never seen.
      - alert: OutboxRelayNotRunning
        expr: |
          time() - max by (namespace, job, app) (last_over_time(outbox_last_run_timestamp_seconds[1d])) > 180
          or absent_over_time(outbox_last_run_timestamp_seconds[1d])
        for: 1m
        labels: { alarm: relay-not-running, severity: critical }
        annotations:
          summary: No relay run has finished recently. Check the service and the scrape (docs/deploying/service.md#alerts).

      # Three of the last five minutes, so that a failover of the database doesn't fire it. An empty or unreadable list of sources does.
      - alert: OutboxRelayFailures
        expr: |
          count_over_time(
            (sum by (namespace, job, app) (outbox_failed_runs_total - outbox_failed_runs_total offset 1m > 0))[5m:1m]
          ) >= 3
        labels: { alarm: relay-failures, severity: critical }
        annotations:
          summary: Relay runs are failing. Search the log for "run failed" (docs/deploying/service.md#alerts).

      # increase() misses what a process counted before its first scrape, so a young process counts in full.
      - alert: OutboxDeadMessages
        expr: |
          sum by (namespace, job, app) (
            (outbox_dead_messages_total and on (namespace, job, instance) time() - process_start_time_seconds < 300)
            or increase(outbox_dead_messages_total[5m])
          ) > 0
        labels: { alarm: dead-messages, severity: warning }
        annotations:
          summary: Messages have died. Run outbox list --status dead (docs/deploying/service.md#alerts).
          sources: >-
            {{ range printf "topk(10, max by (source) (outbox_sources_worst{cause='dead_messages', namespace=%q, job=%q, app=%q}))"
            $labels.namespace $labels.job $labels.app | query }}{{ .Labels.source }} {{ end }}

      - alert: OutboxDeadWaiting
        expr: max by (namespace, job, app) (outbox_dead_waiting) > 0
        labels: { alarm: dead-waiting, severity: warning }
        annotations:
          summary: Dead messages are still unsent. Run outbox status (docs/deploying/service.md#alerts).
          sources: >-
            {{ range printf "topk(10, max by (source) (outbox_sources_worst{cause='dead_waiting', namespace=%q, job=%q, app=%q}))"
            $labels.namespace $labels.job $labels.app | query }}{{ .Labels.source }} {{ end }}

      - alert: OutboxHeldGroups
        expr: sum by (namespace, job, app) (max by (namespace, job, app, destination) (outbox_held_groups)) > 0
        labels: { alarm: held-groups, severity: warning }
        annotations:
          summary: Dead messages are blocking their groups. Correct or redrive them (docs/deploying/service.md#alerts).
          sources: >-
            {{ range printf "topk(10, max by (source) (outbox_sources_worst{cause='held_groups', namespace=%q, job=%q, app=%q}))"
            $labels.namespace $labels.job $labels.app | query }}{{ .Labels.source }} {{ end }}

      - alert: OutboxBreakerOpen
        expr: max by (namespace, job, app, destination) (outbox_unpaused_breakers) > 0
        for: 15m
        labels: { alarm: breaker-open, severity: critical }
        annotations:
          summary: A destination has been failing for 15 minutes. Run outbox status (docs/deploying/service.md#alerts).
          sources: >-
            {{ range printf "topk(10, max by (source) (outbox_sources_worst{cause='breaker_open', namespace=%q, job=%q, app=%q}))"
            $labels.namespace $labels.job $labels.app | query }}{{ .Labels.source }} {{ end }}

      - alert: OutboxLongPause
        expr: max by (namespace, job, app, destination) (outbox_paused_age_seconds) > 3600
        labels: { alarm: long-pause, severity: warning }
        annotations:
          summary: A pause holds messages that are over an hour old. Run outbox status (docs/deploying/service.md#alerts).
          sources: >-
            {{ range printf "topk(10, max by (source) (outbox_sources_worst{cause='paused', namespace=%q, job=%q, app=%q}))"
            $labels.namespace $labels.job $labels.app | query }}{{ .Labels.source }} {{ end }}

      - alert: OutboxSourcesUnvisited
        expr: max by (namespace, job, app) (outbox_sources_unvisited) > 0
        for: 9m
        labels: { alarm: sources-unvisited, severity: critical }
        annotations:
          summary: Some sources are not being served. Run outbox status (docs/deploying/service.md#alerts).
          sources: >-
            {{ range printf "topk(10, max by (source) (outbox_sources_worst{cause='unvisited', namespace=%q, job=%q, app=%q}))"
            $labels.namespace $labels.job $labels.app | query }}{{ .Labels.source }} {{ end }}

      - alert: OutboxSourcesInvalid
        expr: max by (namespace, job, app) (outbox_sources_invalid) > 0
        for: 9m
        labels: { alarm: sources-invalid, severity: warning }
        annotations:
          summary: Some sources are defined wrongly, so nothing serves them. Run outbox status (docs/deploying/service.md#alerts).
          sources: >-
            {{ range printf "topk(10, max by (source) (outbox_sources_worst{cause='invalid', namespace=%q, job=%q, app=%q}))"
            $labels.namespace $labels.job $labels.app | query }}{{ .Labels.source }} {{ end }}

      - alert: OutboxPurgeFailures
        expr: |
          sum by (namespace, job, app) (
            (outbox_failed_purges_total and on (namespace, job, instance) time() - process_start_time_seconds < 3600)
            or increase(outbox_failed_purges_total[1h])
          ) >= 1
        labels: { alarm: purge-failures, severity: warning }
        annotations:
          summary: A purge failed, so the table is growing. Search the log for "purge failed" (docs/deploying/service.md#alerts).

      - alert: OutboxPurgeNotRunning
        expr: time() - max by (namespace, job, app) (outbox_last_purge_timestamp_seconds) > 21600
        labels: { alarm: purge-not-running, severity: warning }
        annotations:
          summary: No purge has finished recently, so the table is growing. Check the log (docs/deploying/service.md#alerts).

      # Such a replica rests while the others send, so no other rule fires. It must keep failing, so a short outage doesn't count.
      - alert: OutboxReplicaCannotSend
        expr: |
          increase(outbox_sent_messages_total{outcome="failed"}[5m]) > 0
          and ignoring (outcome) increase(outbox_sent_messages_total{outcome="accepted"}[5m]) == 0
          and on (namespace, job, app, destination) increase(outbox_sent_messages_total{outcome="accepted"}[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: This replica can't send, but another can. Check its route to AWS and its role (docs/deploying/service.md#alerts).

      # The template has no such alarm, because a function never reloads its destinations.
      - alert: OutboxDestinationsFileBroken
        expr: max by (namespace, job, app) (outbox_destinations_file_broken) > 0
        labels: { severity: warning }
        annotations:
          summary: The destinations file is broken. Fix it before a relay restarts (docs/deploying/service.md#alerts).
