# Publishes each edit of some tables, each to a topic of its own. See docs/guides/follow-a-table.md.

apiVersion: apps/v1
kind: Deployment
metadata:
  name: follower
  labels: { app: geoclaim, role: follower }
spec:
  # A second follower would only wait for the first.
  replicas: 1
  strategy: { type: Recreate }
  selector:
    matchLabels: { app: geoclaim, role: follower }
  template:
    metadata:
      labels: { app: geoclaim, role: follower }
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9464"
    spec:
      terminationGracePeriodSeconds: 60
      serviceAccountName: geoclaim
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        fsGroup: 10001
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: geoclaim
          image: geoclaim
          args:
            - --config=/etc/geoclaim/geoclaim.toml
            - publish
            - postgres://reader@source.postgis.svc/gis
            - --tables=zones,parcels,stations
            - --topic=agency.{table}
            - --create-topic
            - --delete-missing
            - --follow
          envFrom:
            - secretRef: { name: geoclaim }
          env:
            - name: PGPASSWORD
              valueFrom:
                secretKeyRef: { name: geoclaim, key: SOURCE_PASSWORD }
            - { name: GEOCLAIM_SPOOL, value: /spool }
            - { name: GEOCLAIM_METRICS, value: "0.0.0.0:9464" }
            - { name: GEOCLAIM_LOG_FORMAT, value: json }
          ports:
            - { name: metrics, containerPort: 9464 }
          livenessProbe:
            httpGet: { path: /healthz, port: metrics }
            periodSeconds: 30
            failureThreshold: 4
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 5
          resources:
            requests: { cpu: 250m, memory: 256Mi }
            limits: { memory: 512Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: settings, mountPath: /etc/geoclaim }
            - { name: spool, mountPath: /spool }
      volumes:
        - name: settings
          configMap: { name: geoclaim }
        # Large rows, the changes of a comparison, and the files of a snapshot.
        - name: spool
          emptyDir: { sizeLimit: 10Gi }
