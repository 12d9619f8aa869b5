# Rules of Prometheus for this deployment, beside deploy/prometheus/alerts.yml. Add one for each further region.
#
# A pod that does not run is no target, so GeoclaimDown misses it as long as any other pod runs.

groups:
  - name: geoclaim-pods
    rules:
      - alert: GeoclaimNoPods
        expr: absent(up{job="geoclaim",region="europe"})
        for: 1m
        labels: { severity: critical, region: europe }
        annotations:
          summary: "The region europe has no running pod"
          runbook_url: docs/guides/monitoring.md#geoclaimnopods

      - alert: GeoclaimNoPods
        expr: absent(up{job="geoclaim",region="americas"})
        for: 1m
        labels: { severity: critical, region: americas }
        annotations:
          summary: "The region americas has no running pod"
          runbook_url: docs/guides/monitoring.md#geoclaimnopods

      - alert: GeoclaimNoPods
        expr: absent(up{job="geoclaim",role="listener"})
        for: 1m
        labels: { severity: critical, role: listener }
        annotations:
          summary: "The listener has no running pod"
          runbook_url: docs/guides/monitoring.md#geoclaimnopods

      - alert: GeoclaimNoPods
        expr: absent(up{job="geoclaim",role="follower"})
        for: 1m
        labels: { severity: critical, role: follower }
        annotations:
          summary: "The follower has no running pod"
          runbook_url: docs/guides/monitoring.md#geoclaimnopods
