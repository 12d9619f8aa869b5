# Unit tests of the alerts, for `promtool test rules`. `tests/cases/streams/test_alerts.py` has real processes.

rule_files:
  - alerts.yml

evaluation_interval: 1m

tests:
  - name: a healthy consumer fires nothing
    interval: 1m
    input_series:
      - { series: 'up{job="geoclaim",instance="a"}', values: "1x30" }
      - { series: 'geoclaim_consumer_lag_records{job="geoclaim",instance="a",partition="0"}', values: "5x30" }
      - { series: 'geoclaim_consumer_events_total{job="geoclaim",instance="a",outcome="applied"}', values: "0+60x30" }
      - { series: 'geoclaim_consumer_events_total{job="geoclaim",instance="a",outcome="dead_lettered"}', values: "3x30" }
      - { series: 'geoclaim_consumer_oldest_event_age_seconds{job="geoclaim",instance="a"}', values: "2x30" }
      - { series: 'geoclaim_consumer_stalled_seconds{job="geoclaim",instance="a"}', values: "0x22 30 90 150 0x5" }
      - { series: 'geoclaim_retries_total{job="geoclaim",instance="a",operation="fetch",reason="unavailable"}', values: "4x30" }
      - { series: 'geoclaim_consumer_rebalances_total{job="geoclaim",instance="a",change="assigned"}', values: "1x30" }
      - { series: 'geoclaim_consumer_expired_total{job="geoclaim",instance="a"}', values: "0x30" }
      - { series: 'geoclaim_copy_incomplete{job="geoclaim",instance="a"}', values: "0x20 1x10" }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing"}) or vector(0)', eval_time: 25m, exp_samples: [{ value: 0 }] }

  - name: each alert fires
    interval: 1m
    input_series:
      - { series: 'up{job="geoclaim",instance="a"}', values: "0x45" }
      - { series: 'geoclaim_consumer_lag_records{job="geoclaim",instance="a",partition="0"}', values: "5x45" }
      - { series: 'geoclaim_consumer_events_total{job="geoclaim",instance="a",outcome="applied"}', values: "60x45" }
      - { series: 'geoclaim_consumer_events_total{job="geoclaim",instance="b",outcome="dead_lettered"}', values: "0x35 1x10" }
      - { series: 'geoclaim_consumer_events_total{job="geoclaim",instance="b",outcome="rejected"}', values: "0x35 2x10" }
      - { series: 'geoclaim_consumer_oldest_event_age_seconds{job="geoclaim",instance="b"}', values: "700x45" }
      - { series: 'geoclaim_consumer_stalled_seconds{job="geoclaim",instance="b"}', values: "0x30 30+60x15" }
      - { series: 'geoclaim_retries_total{job="geoclaim",instance="b",operation="fetch",reason="unavailable"}', values: "0+10x45" }
      - { series: 'geoclaim_consumer_rebalances_total{job="geoclaim",instance="b",change="assigned"}', values: "0+1x45" }
      - { series: 'geoclaim_consumer_expired_total{job="geoclaim",instance="b"}', values: "0x35 1x10" }
      - { series: 'geoclaim_copy_incomplete{job="geoclaim",instance="b"}', values: "1x45" }
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="GeoclaimDown",instance="a"}', value: 1 }
          - { labels: '{alertname="GeoclaimStuck",instance="a"}', value: 1 }
          - { labels: '{alertname="GeoclaimStalled",instance="b"}', value: 1 }
          - { labels: '{alertname="GeoclaimLate",instance="b"}', value: 1 }
          - { labels: '{alertname="GeoclaimRecordsExpired",instance="b"}', value: 1 }
          - { labels: '{alertname="GeoclaimCopyIncomplete",instance="b"}', value: 1 }
          - { labels: '{alertname="GeoclaimDeadLetters",instance="b"}', value: 1 }
          - { labels: '{alertname="GeoclaimRejected",instance="b"}', value: 1 }
          - { labels: '{alertname="GeoclaimRetrying",instance="b"}', value: 1 }
          - { labels: '{alertname="GeoclaimRebalancing",instance="b"}', value: 1 }

  - name: what a young process has counted before its first scrape fires, and then ends
    interval: 1m
    input_series:
      - { series: 'up{job="geoclaim",instance="a"}', values: "1x70" }
      - { series: 'process_start_time_seconds{job="geoclaim",instance="a"}', values: "0x70" }
      - { series: 'geoclaim_consumer_expired_total{job="geoclaim",instance="a"}', values: "1x70" }
      - { series: 'geoclaim_consumer_events_total{job="geoclaim",instance="a",outcome="dead_lettered"}', values: "1x70" }
      - { series: 'geoclaim_consumer_events_total{job="geoclaim",instance="a",outcome="rejected"}', values: "1x70" }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing"})', eval_time: 14m, exp_samples: [{ value: 3 }] }
      - { expr: 'count(ALERTS{alertstate="firing"})', eval_time: 59m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertstate="firing"})', eval_time: 61m, exp_samples: [] }

  - name: a rolling deploy of 15 minutes fires nothing
    interval: 1m
    input_series:
      - { series: 'up{job="geoclaim",instance="a"}', values: "1x60" }
      - { series: 'geoclaim_consumer_rebalances_total{job="geoclaim",instance="a",change="assigned"}', values: "1+6x15 91x44" }
    promql_expr_test:
      - { expr: 'count(last_over_time(ALERTS{alertstate="pending"}[1h]))', eval_time: 1h, exp_samples: [{ value: 1 }] }
      - { expr: 'count(last_over_time(ALERTS{alertstate="firing"}[1h]))', eval_time: 1h, exp_samples: [] }

  - name: lost partitions do not hide a stuck one
    interval: 1m
    input_series:
      - { series: 'geoclaim_consumer_lag_records{job="geoclaim",instance="a",partition="0"}', values: "2x15" }
      - { series: 'geoclaim_consumer_lag_records{job="geoclaim",instance="a",partition="1"}', values: "0x15" }
      - { series: 'geoclaim_consumer_events_total{job="geoclaim",instance="a",outcome="applied"}', values: "60x15" }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="GeoclaimStuck",alertstate="firing"})', eval_time: 15m, exp_samples: [{ value: 1 }] }

  - name: a busy table does not hide a stuck one, and the alerts name its topic
    interval: 1m
    input_series:
      - { series: 'geoclaim_consumer_lag_records{job="geoclaim",instance="a",topic="zones",partition="0"}', values: "5x20" }
      - { series: 'geoclaim_consumer_lag_records{job="geoclaim",instance="a",topic="roads",partition="0"}', values: "5x20" }
      - { series: 'geoclaim_consumer_events_total{job="geoclaim",instance="a",topic="zones",outcome="applied"}', values: "60x20" }
      - { series: 'geoclaim_consumer_events_total{job="geoclaim",instance="a",topic="roads",outcome="applied"}', values: "0+60x20" }
      - { series: 'geoclaim_copy_incomplete{job="geoclaim",instance="a",topic="zones"}', values: "1x20" }
      - { series: 'geoclaim_copy_incomplete{job="geoclaim",instance="a",topic="roads"}', values: "0x20" }
    alert_rule_test:
      - alertname: GeoclaimStuck
        eval_time: 20m
        exp_alerts:
          - exp_labels: { job: geoclaim, instance: a, topic: zones, severity: critical }
            exp_annotations:
              summary: Kafka has unread records in zones for a, which finishes none; without GeoclaimStalled, restart it
              runbook_url: docs/guides/monitoring.md#geoclaimstuck
      - alertname: GeoclaimCopyIncomplete
        eval_time: 20m
        exp_alerts:
          - exp_labels: { job: geoclaim, instance: a, topic: zones, severity: critical }
            exp_annotations:
              summary: The copy of consumer a may differ from the published state in zones
              runbook_url: docs/guides/monitoring.md#geoclaimcopyincomplete

  - name: a publisher fires only for failed events, and only for 15 minutes
    interval: 1m
    input_series:
      - { series: 'up{job="geoclaim",instance="p"}', values: "1x50" }
      - { series: 'process_start_time_seconds{job="geoclaim",instance="p"}', values: "0x50" }
      - { series: 'geoclaim_publisher_events_total{job="geoclaim",instance="p",outcome="inline"}', values: "0+60x50" }
      - { series: 'geoclaim_publisher_events_total{job="geoclaim",instance="p",outcome="rejected"}', values: "0+1x50" }
      - { series: 'geoclaim_publisher_events_total{job="geoclaim",instance="p",outcome="failed"}', values: "0x20 3x29" }
      # With --from, it has the lag of its source, but finishes no events as a consumer.
      - { series: 'geoclaim_consumer_lag_records{job="geoclaim",instance="p",partition="0"}', values: "5x50" }
    promql_expr_test:
      - { expr: "count(last_over_time(ALERTS[20m]))", eval_time: 20m, exp_samples: [] }
      - expr: "count by (alertname) (ALERTS)"
        eval_time: 34m
        exp_samples: [{ labels: '{alertname="GeoclaimPublishFailed"}', value: 1 }]
      - { expr: "count(ALERTS)", eval_time: 37m, exp_samples: [] }

  - name: the summaries call no publisher a consumer
    interval: 1m
    input_series:
      - { series: 'up{job="geoclaim",instance="p"}', values: "1x5 0x5" }
      - { series: 'process_start_time_seconds{job="geoclaim",instance="p"}', values: "0x5" }
      # These have failed before the first scrape.
      - { series: 'geoclaim_publisher_events_total{job="geoclaim",instance="p",outcome="failed"}', values: "3x5" }
    alert_rule_test:
      - alertname: GeoclaimPublishFailed
        eval_time: 5m
        exp_alerts:
          - exp_labels: { job: geoclaim, instance: p, outcome: failed, severity: warning }
            exp_annotations:
              summary: Publisher p could not publish 3 events
              runbook_url: docs/guides/monitoring.md#geoclaimpublishfailed
      - alertname: GeoclaimDown
        eval_time: 10m
        exp_alerts:
          - exp_labels: { job: geoclaim, instance: p, severity: critical }
            exp_annotations:
              summary: The process p does not answer
              runbook_url: docs/guides/monitoring.md#geoclaimdown

  - name: a follower that waits is no trouble while another one has rounds
    interval: 1m
    input_series:
      - { series: 'up{job="geoclaim",instance="a"}', values: "1x20" }
      - { series: 'geoclaim_follower_round_age_seconds{job="geoclaim",instance="a",topic="zones"}', values: "1x9 60+60x10" }
      - { series: 'geoclaim_follower_round_age_seconds{job="geoclaim",instance="b",topic="zones"}', values: "1+60x20" }
      - { series: 'geoclaim_follower_round_age_seconds{job="geoclaim",instance="ended",topic="zones"}', values: "0x20" }
    alert_rule_test:
      - { alertname: GeoclaimFollowerBehind, eval_time: 14m, exp_alerts: [] }
      - alertname: GeoclaimFollowerBehind
        eval_time: 15m
        exp_alerts:
          - exp_labels: { job: geoclaim, topic: zones, severity: critical }
            exp_annotations:
              summary: No follower of the topic zones has completed a round for 6m 0s
              runbook_url: docs/guides/monitoring.md#geoclaimfollowerbehind

  - name: a takeover by a follower that has waited for a day is no trouble
    interval: 30s
    input_series:
      - { series: 'geoclaim_follower_round_age_seconds{job="geoclaim",instance="a",topic="zones"}', values: "1x9 stale" }
      - { series: 'geoclaim_follower_round_age_seconds{job="geoclaim",instance="b",topic="zones"}', values: "86400+30x11 20 50 1x9" }
    alert_rule_test:
      - { alertname: GeoclaimFollowerBehind, eval_time: 5m, exp_alerts: [] }
      - { alertname: GeoclaimFollowerBehind, eval_time: 6m, exp_alerts: [] }
      - { alertname: GeoclaimFollowerBehind, eval_time: 8m, exp_alerts: [] }
