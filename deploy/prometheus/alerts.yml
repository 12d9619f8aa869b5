# Alerts for consumers and publishers of geoclaim. docs/guides/monitoring.md says for each one what it means and what to do.
#
# The rules expect the job name "geoclaim". `tests/checks/deployment-files` checks them with promtool, and
# `tests/cases/streams/test_alerts.py` with running processes.
#
# `increase` misses what a process has counted before its first scrape. So the rules about single events also take the
# whole count of a process that is younger than their range.
#
# The series of a job with {table} in its topic have the label "topic", so each table has its own alerts.

groups:
  - name: geoclaim
    rules:
      - alert: GeoclaimDown
        expr: up{job="geoclaim"} == 0 or absent(up{job="geoclaim"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The process {{ $labels.instance }} does not answer"
          runbook_url: docs/guides/monitoring.md#geoclaimdown

      - alert: GeoclaimStalled
        expr: geoclaim_consumer_stalled_seconds > 300
        labels: { severity: critical }
        annotations:
          summary: "A job of {{ $labels.instance }} reports that it has waited {{ $value | humanizeDuration }} for one step{{ with $labels.topic }} in {{ . }}{{ end }}; its log names the cause"
          runbook_url: docs/guides/monitoring.md#geoclaimstalled

      - alert: GeoclaimStuck
        # After a transaction, one record of a partition always counts as unread.
        expr: |
          (
            max by (job, instance) (geoclaim_consumer_lag_records) > 1
            and sum by (job, instance) (rate(geoclaim_consumer_events_total{topic=""}[5m])) == 0
          ) or (
            max by (job, instance, topic) (geoclaim_consumer_lag_records) > 1
            and sum by (job, instance, topic) (rate(geoclaim_consumer_events_total{topic!=""}[5m])) == 0
          )
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Kafka has unread records{{ with $labels.topic }} in {{ . }}{{ end }} for {{ $labels.instance }}, which finishes none; without GeoclaimStalled, restart it"
          runbook_url: docs/guides/monitoring.md#geoclaimstuck

      - alert: GeoclaimLate
        expr: geoclaim_consumer_oldest_event_age_seconds > 600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Consumer {{ $labels.instance }} processes events{{ with $labels.topic }} in {{ . }}{{ end }} that are {{ $value | humanizeDuration }} old"
          runbook_url: docs/guides/monitoring.md#geoclaimlate

      - alert: GeoclaimRecordsExpired
        expr: |
          increase(geoclaim_consumer_expired_total[1h]) > 0
          or (geoclaim_consumer_expired_total > 0 and on (job, instance) time() - process_start_time_seconds < 3600)
        labels: { severity: critical }
        annotations:
          summary: "Kafka deleted records{{ with $labels.topic }} in {{ . }}{{ end }} before consumer {{ $labels.instance }} read them"
          runbook_url: docs/guides/monitoring.md#geoclaimrecordsexpired

      - alert: GeoclaimCopyIncomplete
        # A consumer repairs most gaps by itself, with a load of the state or a retry.
        expr: geoclaim_copy_incomplete == 1
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: "The copy of consumer {{ $labels.instance }} may differ from the published state{{ with $labels.topic }} in {{ . }}{{ end }}"
          runbook_url: docs/guides/monitoring.md#geoclaimcopyincomplete

      - alert: GeoclaimDeadLetters
        expr: |
          increase(geoclaim_consumer_events_total{outcome="dead_lettered"}[15m]) > 0
          or (geoclaim_consumer_events_total{outcome="dead_lettered"} > 0 and on (job, instance) time() - process_start_time_seconds < 900)
        labels: { severity: warning }
        annotations:
          summary: "Consumer {{ $labels.instance }} could not apply {{ $value | humanize }} records{{ with $labels.topic }} in {{ . }}{{ end }}"
          runbook_url: docs/guides/monitoring.md#geoclaimdeadletters

      - alert: GeoclaimRejected
        expr: |
          increase(geoclaim_consumer_events_total{outcome="rejected"}[15m]) > 0
          or (geoclaim_consumer_events_total{outcome="rejected"} > 0 and on (job, instance) time() - process_start_time_seconds < 900)
        labels: { severity: warning }
        annotations:
          summary: "The sink of consumer {{ $labels.instance }} rejected {{ $value | humanize }} features{{ with $labels.topic }} in {{ . }}{{ end }}"
          runbook_url: docs/guides/monitoring.md#geoclaimrejected

      - alert: GeoclaimPublishFailed
        # A rejected event is the mistake of its sender, who has got the reason.
        expr: |
          increase(geoclaim_publisher_events_total{outcome="failed"}[15m]) > 0
          or (geoclaim_publisher_events_total{outcome="failed"} > 0 and on (job, instance) time() - process_start_time_seconds < 900)
        labels: { severity: warning }
        annotations:
          summary: "Publisher {{ $labels.instance }} could not publish {{ $value | humanize }} events{{ with $labels.topic }} in {{ . }}{{ end }}"
          runbook_url: docs/guides/monitoring.md#geoclaimpublishfailed

      - alert: GeoclaimRecordsSkipped
        expr: |
          increase(geoclaim_publisher_skipped_records_total[15m]) > 0
          or (geoclaim_publisher_skipped_records_total > 0 and on (job, instance) time() - process_start_time_seconds < 900)
        labels: { severity: warning }
        annotations:
          summary: "Publisher {{ $labels.instance }} has skipped {{ $value | humanize }} records of its source topic"
          runbook_url: docs/guides/monitoring.md#geoclaimrecordsskipped

      - alert: GeoclaimRowsRejected
        expr: geoclaim_follower_rejected_rows > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The topic {{ $labels.topic }} differs from its table in {{ $value | humanize }} rows that cannot be published"
          runbook_url: docs/guides/monitoring.md#geoclaimrowsrejected

      - alert: GeoclaimFollowerBehind
        # A follower that waits for its turn has no rounds, and a job that has ended shows 0. During a takeover,
        # only the age of the waiting one is left, so the rule must outlast that.
        expr: min by (job, topic) (geoclaim_follower_round_age_seconds > 0) > 180
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "No follower of the topic {{ $labels.topic }} has completed a round for {{ $value | humanizeDuration }}"
          runbook_url: docs/guides/monitoring.md#geoclaimfollowerbehind

      - alert: GeoclaimRetrying
        expr: sum by (job, instance, topic, operation, reason) (rate(geoclaim_retries_total[5m])) > 0.05
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} keeps retrying{{ with $labels.topic }} in {{ . }}{{ end }}: {{ $labels.operation }} fails with {{ $labels.reason }}"
          runbook_url: docs/guides/monitoring.md#geoclaimretrying

      - alert: GeoclaimRebalancing
        # A rolling deploy causes up to three rebalances for each member. One that takes up to 15 minutes has left the
        # range before the wait ends.
        expr: increase(geoclaim_consumer_rebalances_total{change="assigned"}[15m]) > 6
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The consumer group of {{ $labels.instance }} rebalances too often{{ with $labels.topic }} in {{ . }}{{ end }}"
          runbook_url: docs/guides/monitoring.md#geoclaimrebalancing
