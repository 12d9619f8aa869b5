# Consumer of one region. All replicas share the partitions of the topic, so replicas beyond the number of partitions stay idle.

apiVersion: apps/v1
kind: Deployment
metadata:
  name: consumer-americas
  labels: { app: geoclaim, region: americas }
spec:
  replicas: 2
  selector:
    matchLabels: { app: geoclaim, region: americas }
  strategy:
    # One pod at a time: each pod that joins or leaves causes a rebalance.
    rollingUpdate: { maxSurge: 0, maxUnavailable: 1 }
  template:
    metadata:
      labels: { app: geoclaim, region: americas }
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9464"
    spec:
      # A consumer stops within 30 seconds. A sink http://… can add twice its sink-timeout, by default a minute.
      terminationGracePeriodSeconds: 100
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
          args: ["--config", "/etc/geoclaim/geoclaim.toml", "consume", "--group", "americas", "--aoi=-170,-56,-30,72"]
          envFrom:
            - secretRef: { name: geoclaim }
          env:
            - { name: GEOCLAIM_SPOOL, value: /spool }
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
        # Temporary files of bodies that are too large for memory.
        - name: spool
          emptyDir: { sizeLimit: 5Gi }
