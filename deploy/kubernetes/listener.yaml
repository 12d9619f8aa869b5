# Publishes the features that programs send to http://listener.geoclaim.svc:8090. See docs/guides/http-producer.md.

apiVersion: apps/v1
kind: Deployment
metadata:
  name: listener
  labels: { app: geoclaim, role: listener }
spec:
  replicas: 2
  selector:
    matchLabels: { app: geoclaim, role: listener }
  template:
    metadata:
      labels: { app: geoclaim, role: listener }
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9464"
    spec:
      # Time to answer the open requests.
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
          args: ["--config", "/etc/geoclaim/geoclaim.toml", "publish", "--listen", "0.0.0.0:8090"]
          # The secret has GEOCLAIM_LISTEN_TOKEN.
          envFrom:
            - secretRef: { name: geoclaim }
          env:
            - { name: GEOCLAIM_SPOOL, value: /spool }
            - { name: GEOCLAIM_METRICS, value: "0.0.0.0:9464" }
            - { name: GEOCLAIM_LOG_FORMAT, value: json }
          ports:
            - { name: http, containerPort: 8090 }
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
        # Large bodies of the open requests, and the files of a snapshot.
        - name: spool
          emptyDir: { sizeLimit: 10Gi }
---
apiVersion: v1
kind: Service
metadata:
  name: listener
spec:
  selector: { app: geoclaim, role: listener }
  ports:
    - { name: http, port: 8090, targetPort: http }
