# Unit tests of the alerts, for `promtool test rules`. The first test expects no alert, and the second one all of them.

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
      - { series: 'up{job="geoclaim",instance="a"}', values: "0x30" }
      - { series: 'geoclaim_consumer_lag_records{job="geoclaim",instance="a",partition="0"}', values: "5x30" }
      - { series: 'geoclaim_consumer_events_total{job="geoclaim",instance="a",outcome="applied"}', values: "60x30" }
      - { series: 'geoclaim_consumer_events_total{job="geoclaim",instance="b",outcome="dead_lettered"}', values: "0x20 1x10" }
      - { series: 'geoclaim_consumer_events_total{job="geoclaim",instance="b",outcome="rejected"}', values: "0x20 2x10" }
      - { series: 'geoclaim_consumer_oldest_event_age_seconds{job="geoclaim",instance="b"}', values: "700x30" }
      - { series: 'geoclaim_consumer_stalled_seconds{job="geoclaim",instance="b"}', values: "0x15 30+60x15" }
      - { series: 'geoclaim_retries_total{job="geoclaim",instance="b",operation="fetch",reason="unavailable"}', values: "0+10x30" }
      - { series: 'geoclaim_consumer_rebalances_total{job="geoclaim",instance="b",change="assigned"}', values: "0+1x30" }
      - { series: 'geoclaim_consumer_expired_total{job="geoclaim",instance="b"}', values: "0x20 1x10" }
      - { series: 'geoclaim_copy_incomplete{job="geoclaim",instance="b"}', values: "1x30" }
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 25m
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
