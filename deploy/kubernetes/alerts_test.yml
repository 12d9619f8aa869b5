# Unit tests of the alerts on Kubernetes, for `promtool test rules`.

rule_files:
  - ../prometheus/alerts.yml
  - alerts.yml

evaluation_interval: 1m

tests:
  - name: running pods fire nothing, also while one replaces another
    interval: 1m
    input_series:
      - { series: 'up{job="geoclaim",instance="a",region="europe"}', values: "1x4 stale" }
      - { series: 'up{job="geoclaim",instance="b",region="europe"}', values: "_x5 1x5" }
      - { series: 'up{job="geoclaim",instance="c",region="americas"}', values: "1x10" }
      - { series: 'up{job="geoclaim",instance="d",role="listener"}', values: "1x10" }
      - { series: 'up{job="geoclaim",instance="e",role="follower"}', values: "1x10" }
    promql_expr_test:
      - { expr: "count(count_over_time(ALERTS[10m])) or vector(0)", eval_time: 10m, exp_samples: [{ value: 0 }] }

  - name: a region without pods fires, although the other pods run
    interval: 1m
    input_series:
      - { series: 'up{job="geoclaim",instance="a",region="europe"}', values: "1x4 stale" }
      - { series: 'up{job="geoclaim",instance="c",region="americas"}', values: "1x10" }
      - { series: 'up{job="geoclaim",instance="d",role="listener"}', values: "1x10" }
      - { series: 'up{job="geoclaim",instance="e",role="follower"}', values: "1x10" }
    promql_expr_test:
      - expr: 'count by (alertname, region) (ALERTS{alertstate="firing"})'
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="GeoclaimNoPods",region="europe"}', value: 1 }

  - name: the other region, the listener and the follower have their rules too
    interval: 1m
    input_series:
      - { series: 'up{job="geoclaim",instance="a",region="europe"}', values: "1x10" }
    promql_expr_test:
      - expr: 'count by (alertname, region, role) (ALERTS{alertstate="firing"})'
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="GeoclaimNoPods",region="americas"}', value: 1 }
          - { labels: '{alertname="GeoclaimNoPods",role="listener"}', value: 1 }
          - { labels: '{alertname="GeoclaimNoPods",role="follower"}', value: 1 }
