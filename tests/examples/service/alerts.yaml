# For `promtool test rules`. The clock starts at 0. Each test names its interval, because promtool 2.42 has no default.
rule_files: [../../../examples/service/alerts.yaml]
tests:
  - name: an old backlog fires once for all replicas
    interval: 1m
    input_series:
      - series: 'outbox_unpaused_age_seconds{job="outbox", instance="a", destination="orders"}'
        values: 0+60x10
      - series: 'outbox_unpaused_age_seconds{job="outbox", instance="b", destination="orders"}'
        values: 0+60x10
    promql_expr_test:
      - expr: count by (job, destination) (ALERTS{alertname="OutboxBacklogAge", alertstate="firing"})
        eval_time: 6m
        exp_samples: []
      - expr: count by (job, destination) (ALERTS{alertname="OutboxBacklogAge", alertstate="firing"})
        eval_time: 7m
        exp_samples: [{ labels: '{job="outbox", destination="orders"}', value: 1 }]

  - name: an old backlog that one scrape sees after a resume doesn't fire
    interval: 1m
    input_series:
      - series: 'outbox_unpaused_age_seconds{job="outbox", instance="a", destination="orders"}'
        values: 0 600 0 0
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="OutboxBacklogAge", alertstate="firing"}[5m])
        eval_time: 3m
        exp_samples: []

  - name: an outbox that runs doesn't hide another app of its job that has stopped sending and purging
    interval: 1m
    input_series:
      - series: 'outbox_last_run_timestamp_seconds{job="pods", app="shop", instance="a"}'
        values: 0+60x10
      - series: 'outbox_last_run_timestamp_seconds{job="pods", app="billing", instance="b"}'
        values: 0+60x2 stale
      - series: 'outbox_last_purge_timestamp_seconds{job="pods", app="shop", instance="a"}'
        values: 0x10
      - series: 'outbox_last_purge_timestamp_seconds{job="pods", app="billing", instance="b"}'
        values: -90000x10
    promql_expr_test:
      - expr: count by (alertname, app) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="OutboxRelayNotRunning", app="billing"}', value: 1 }
          - { labels: '{alertname="OutboxPurgeNotRunning", app="billing"}', value: 1 }

  - name: a replica that keeps failing beside one that sends fires for itself, until it sends again
    interval: 1m
    input_series:
      - series: 'outbox_sent_messages_total{job="outbox", instance="a", destination="orders", outcome="accepted"}'
        values: 0+100x30
      - series: 'outbox_sent_messages_total{job="outbox", instance="a", destination="orders", outcome="failed"}'
        values: 0+1x30
      - series: 'outbox_sent_messages_total{job="outbox", instance="b", destination="orders", outcome="accepted"}'
        values: 0x20 1+100x9
      - series: 'outbox_sent_messages_total{job="outbox", instance="b", destination="orders", outcome="failed"}'
        values: 0+1x20 20x9
    promql_expr_test:
      - expr: count by (instance, destination) (ALERTS{alertname="OutboxReplicaCannotSend", alertstate="firing"})
        eval_time: 11m
        exp_samples: [{ labels: '{instance="b", destination="orders"}', value: 1 }]
      - expr: count by (instance, destination) (ALERTS{alertname="OutboxReplicaCannotSend", alertstate="firing"})
        eval_time: 21m
        exp_samples: []

  - name: neither one failed request nor an outage of all replicas blames a replica, though another app sends
    interval: 1m
    input_series:
      - series: 'outbox_sent_messages_total{job="pods", app="shop", instance="a", destination="orders", outcome="accepted"}'
        values: 0+1x30
      - series: 'outbox_sent_messages_total{job="pods", app="shop", instance="b", destination="orders", outcome="accepted"}'
        values: 0x30
      - series: 'outbox_sent_messages_total{job="pods", app="shop", instance="b", destination="orders", outcome="failed"}'
        values: 0x5 10x24
      - series: 'outbox_sent_messages_total{job="pods", app="billing", instance="c", destination="orders", outcome="accepted"}'
        values: 0x30
      - series: 'outbox_sent_messages_total{job="pods", app="billing", instance="c", destination="orders", outcome="failed"}'
        values: 0+1x30
      - series: 'outbox_sent_messages_total{job="pods", app="billing", instance="d", destination="orders", outcome="accepted"}'
        values: 0x30
      - series: 'outbox_sent_messages_total{job="pods", app="billing", instance="d", destination="orders", outcome="failed"}'
        values: 0+1x30
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="OutboxReplicaCannotSend", alertstate="firing"}[30m])
        eval_time: 30m
        exp_samples: []

  - name: a stop fires within five minutes, but only when the last replica stops
    interval: 1m
    input_series:
      - series: 'outbox_last_run_timestamp_seconds{job="outbox", instance="a"}'
        values: 0+60x2 stale
      - series: 'outbox_last_run_timestamp_seconds{job="outbox", instance="b"}'
        values: 0+60x10 stale
    promql_expr_test:
      - expr: count by (job, destination) (ALERTS{alertname="OutboxRelayNotRunning", alertstate="firing"})
        eval_time: 13m
        exp_samples: []
      - expr: count by (job, destination) (ALERTS{alertname="OutboxRelayNotRunning", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{ labels: '{job="outbox"}', value: 1 }]
      - expr: count by (job, destination) (ALERTS{alertname="OutboxRelayNotRunning", alertstate="firing"})
        eval_time: 1h
        exp_samples: [{ labels: '{job="outbox"}', value: 1 }]

  - name: a relay that never runs fires too
    interval: 1m
    input_series:
      - series: 'outbox_runs_total{job="outbox", instance="a"}'
        values: 0x5
    promql_expr_test:
      - expr: count by (job, destination) (ALERTS{alertname="OutboxRelayNotRunning", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{ labels: '{}', value: 1 }]

  - name: failures in two minutes are a failover, and in three an alert
    interval: 1m
    input_series:
      - series: 'outbox_failed_runs_total{job="outbox", instance="a"}'
        values: 0 0 5 7 7x9 9 11 13 13x9
    promql_expr_test:
      - expr: count by (job, destination) (ALERTS{alertname="OutboxRelayFailures", alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (job, destination) (ALERTS{alertname="OutboxRelayFailures", alertstate="firing"})
        eval_time: 15m
        exp_samples: []
      - expr: count by (job, destination) (ALERTS{alertname="OutboxRelayFailures", alertstate="firing"})
        eval_time: 16m
        exp_samples: [{ labels: '{job="outbox"}', value: 1 }]
      - expr: count by (job, destination) (ALERTS{alertname="OutboxRelayFailures", alertstate="firing"})
        eval_time: 24m
        exp_samples: []

  - name: a dead message fires for five minutes
    interval: 1m
    input_series:
      - series: 'outbox_dead_messages_total{job="outbox", instance="a"}'
        values: 4x9 5x10
      - series: 'process_start_time_seconds{job="outbox", instance="a"}'
        values: -9000x20
    promql_expr_test:
      - expr: count by (job, destination) (ALERTS{alertname="OutboxDeadMessages", alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (job, destination) (ALERTS{alertname="OutboxDeadMessages", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{ labels: '{job="outbox"}', value: 1 }]
      - expr: count by (job, destination) (ALERTS{alertname="OutboxDeadMessages", alertstate="firing"})
        eval_time: 16m
        exp_samples: []

  - name: a message that died before the first scrape fires too
    interval: 1m
    input_series:
      - series: 'outbox_dead_messages_total{job="outbox", instance="a"}'
        values: 1x10
      - series: 'process_start_time_seconds{job="outbox", instance="a"}'
        values: 0x10
    promql_expr_test:
      - expr: count by (job, destination) (ALERTS{alertname="OutboxDeadMessages", alertstate="firing"})
        eval_time: 1m
        exp_samples: [{ labels: '{job="outbox"}', value: 1 }]
      - expr: count by (job, destination) (ALERTS{alertname="OutboxDeadMessages", alertstate="firing"})
        eval_time: 6m
        exp_samples: []

  - name: waiting dead messages fire until they are gone, and count once for two replicas
    interval: 1m
    input_series:
      - series: 'outbox_dead_waiting{job="outbox", instance="a"}'
        values: 0 2x29 0
      - series: 'outbox_dead_waiting{job="outbox", instance="b"}'
        values: 0 2x29 0
      - series: 'outbox_dead_waiting{job="other", instance="c"}'
        values: 0x31
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OutboxDeadWaiting", alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (job) (ALERTS{alertname="OutboxDeadWaiting", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{job="outbox"}', value: 1 }]
      - expr: count by (job) (ALERTS{alertname="OutboxDeadWaiting", alertstate="firing"})
        eval_time: 31m
        exp_samples: []

  - name: a held group fires until it is released
    interval: 1m
    input_series:
      - series: 'outbox_held_groups{job="outbox", instance="a", destination="orders"}'
        values: 0 1 1 0
    promql_expr_test:
      - expr: count by (job, destination) (ALERTS{alertname="OutboxHeldGroups", alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (job, destination) (ALERTS{alertname="OutboxHeldGroups", alertstate="firing"})
        eval_time: 1m
        exp_samples: [{ labels: '{job="outbox"}', value: 1 }]
      - expr: count by (job, destination) (ALERTS{alertname="OutboxHeldGroups", alertstate="firing"})
        eval_time: 3m
        exp_samples: []

  - name: a breaker fires after fifteen minutes without a break
    interval: 1m
    input_series:
      - series: 'outbox_unpaused_breakers{job="outbox", instance="a", destination="orders"}'
        values: 1x9 0 1x20
    promql_expr_test:
      - expr: count by (job, destination) (ALERTS{alertname="OutboxBreakerOpen", alertstate="firing"})
        eval_time: 25m
        exp_samples: []
      - expr: count by (job, destination) (ALERTS{alertname="OutboxBreakerOpen", alertstate="firing"})
        eval_time: 26m
        exp_samples: [{ labels: '{job="outbox", destination="orders"}', value: 1 }]

  - name: a failed purge fires for an hour
    interval: 1m
    input_series:
      - series: 'outbox_failed_purges_total{job="outbox", instance="a"}'
        values: 0x9 1x70
      - series: 'process_start_time_seconds{job="outbox", instance="a"}'
        values: -9000x80
    promql_expr_test:
      - expr: count by (job, destination) (ALERTS{alertname="OutboxPurgeFailures", alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (job, destination) (ALERTS{alertname="OutboxPurgeFailures", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{ labels: '{job="outbox"}', value: 1 }]
      - expr: count by (job, destination) (ALERTS{alertname="OutboxPurgeFailures", alertstate="firing"})
        eval_time: 65m
        exp_samples: [{ labels: '{job="outbox"}', value: 1 }]
      - expr: count by (job, destination) (ALERTS{alertname="OutboxPurgeFailures", alertstate="firing"})
        eval_time: 71m
        exp_samples: []

  - name: a purge that failed before the first scrape fires too
    interval: 1m
    input_series:
      - series: 'outbox_failed_purges_total{job="outbox", instance="a"}'
        values: 1x5
      - series: 'process_start_time_seconds{job="outbox", instance="a"}'
        values: 0x5
    promql_expr_test:
      - expr: count by (job, destination) (ALERTS{alertname="OutboxPurgeFailures", alertstate="firing"})
        eval_time: 1m
        exp_samples: [{ labels: '{job="outbox"}', value: 1 }]

  - name: six hours after the last purge of any replica it is late
    interval: 1m
    input_series:
      - series: 'outbox_last_purge_timestamp_seconds{job="outbox", instance="a"}'
        values: -90000x20
      - series: 'outbox_last_purge_timestamp_seconds{job="outbox", instance="b"}'
        values: -21000x20
    promql_expr_test:
      - expr: count by (job, destination) (ALERTS{alertname="OutboxPurgeNotRunning", alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: count by (job, destination) (ALERTS{alertname="OutboxPurgeNotRunning", alertstate="firing"})
        eval_time: 11m
        exp_samples: [{ labels: '{job="outbox"}', value: 1 }]

  - name: an unvisited source fires after nine minutes, so a failover doesn't
    interval: 1m
    input_series:
      - series: 'outbox_sources_unvisited{job="outbox", instance="a"}'
        values: 200x3 0 1x10 0
    promql_expr_test:
      - expr: count by (job, destination) (ALERTS{alertname="OutboxSourcesUnvisited", alertstate="firing"})
        eval_time: 13m
        exp_samples: []
      - expr: count by (job, destination) (ALERTS{alertname="OutboxSourcesUnvisited", alertstate="firing"})
        eval_time: 14m
        exp_samples: [{ labels: '{job="outbox"}', value: 1 }]
      - expr: count by (job, destination) (ALERTS{alertname="OutboxSourcesUnvisited", alertstate="firing"})
        eval_time: 16m
        exp_samples: []

  - name: a paused destination with an open breaker fires only its own alert, and the next incident still fires
    interval: 1m
    input_series:
      - series: 'outbox_backlog_age_seconds{job="outbox", instance="a", destination="orders"}'
        values: 0+60x90
      - series: 'outbox_paused_age_seconds{job="outbox", instance="a", destination="orders"}'
        values: 0+60x90
      - series: 'outbox_unpaused_age_seconds{job="outbox", instance="a", destination="orders"}'
        values: 0x69 0+60x20
      - series: 'outbox_breaker_open{job="outbox", instance="a", destination="orders"}'
        values: 1x69 2x20
      - series: 'outbox_unpaused_breakers{job="outbox", instance="a", destination="orders"}'
        values: 0x69 1x20
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{job="outbox", alertstate="firing"})
        eval_time: 60m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{job="outbox", alertstate="firing"})
        eval_time: 61m
        exp_samples:
          - { labels: '{alertname="OutboxLongPause"}', value: 1 }
      - expr: count by (alertname) (ALERTS{job="outbox", alertstate="firing"})
        eval_time: 85m
        exp_samples:
          - { labels: '{alertname="OutboxBacklogAge"}', value: 1 }
          - { labels: '{alertname="OutboxBreakerOpen"}', value: 1 }
          - { labels: '{alertname="OutboxLongPause"}', value: 1 }

  - name: a wrong row fires only its own alert, and the next incident still fires
    interval: 1m
    input_series:
      - series: 'outbox_sources_invalid{job="outbox", instance="a"}'
        values: 1x30
      - series: 'outbox_sources_unvisited{job="outbox", instance="a"}'
        values: 0x19 1x10
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{job="outbox", alertstate="firing"})
        eval_time: 8m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{job="outbox", alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="OutboxSourcesInvalid"}', value: 1 }
      - expr: count by (alertname) (ALERTS{job="outbox", alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - { labels: '{alertname="OutboxSourcesInvalid"}', value: 1 }
          - { labels: '{alertname="OutboxSourcesUnvisited"}', value: 1 }

  - name: an empty or unreadable list of sources fails every sweep, which fires
    interval: 1m
    input_series:
      - series: 'outbox_failed_runs_total{job="outbox", instance="a"}'
        values: 0+6x5
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{job="outbox", alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="OutboxRelayFailures"}', value: 1 }

  - name: an alert names the sources of its own cause, job and app, each once and the worst first
    interval: 1m
    input_series:
      - series: 'outbox_unpaused_age_seconds{job="outbox", instance="a", destination="orders"}'
        values: 900x1
      - series: 'outbox_sources_worst{job="outbox", instance="a", source="acme", cause="backlog_age"}'
        values: 400x1
      - series: 'outbox_sources_worst{job="outbox", instance="b", source="acme", cause="backlog_age"}'
        values: 400x1
      - series: 'outbox_sources_worst{job="outbox", instance="a", source="globex", cause="backlog_age"}'
        values: 900x1
      - series: 'outbox_sources_worst{job="outbox", instance="a", source="initech", cause="paused"}'
        values: 2000x1
      - series: 'outbox_sources_worst{job="other", instance="c", source="hooli", cause="backlog_age"}'
        values: 2000x1
      - series: 'outbox_sources_worst{job="outbox", app="other", instance="d", source="umbrella", cause="backlog_age"}'
        values: 2000x1
    alert_rule_test:
      - alertname: OutboxBacklogAge
        eval_time: 1m
        exp_alerts:
          - exp_labels: { job: outbox, destination: orders, alarm: backlog-age, severity: critical }
            exp_annotations:
              summary: Due messages are waiting too long. Run outbox status (docs/deploying/service.md#alerts).
              sources: "globex acme "

  - name: a broken file fires until it is fixed
    interval: 1m
    input_series:
      - series: 'outbox_destinations_file_broken{job="outbox", instance="a"}'
        values: 0 1 0
    promql_expr_test:
      - expr: count by (job, destination) (ALERTS{alertname="OutboxDestinationsFileBroken", alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (job, destination) (ALERTS{alertname="OutboxDestinationsFileBroken", alertstate="firing"})
        eval_time: 1m
        exp_samples: [{ labels: '{job="outbox"}', value: 1 }]
      - expr: count by (job, destination) (ALERTS{alertname="OutboxDestinationsFileBroken", alertstate="firing"})
        eval_time: 2m
        exp_samples: []
