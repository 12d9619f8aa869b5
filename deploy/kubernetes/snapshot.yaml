# Writes the first snapshot, with which the topic keeps a state. Publishers and the sweep write the later ones.

apiVersion: batch/v1
kind: Job
metadata:
  name: snapshot
spec:
  backoffLimit: 3
  # A job cannot be changed, so it must be gone before the manifests are applied again.
  ttlSecondsAfterFinished: 600
  template:
    spec:
      restartPolicy: Never
      serviceAccountName: geoclaim
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: geoclaim
          image: geoclaim
          args: ["--config", "/etc/geoclaim/geoclaim.toml", "snapshot"]
          envFrom:
            - secretRef: { name: geoclaim }
          resources:
            requests: { cpu: 100m, memory: 128Mi }
            limits: { memory: 512Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: settings, mountPath: /etc/geoclaim }
            # The job sorts the features in temporary files.
            - { name: temporary, mountPath: /var/tmp }
      volumes:
        - name: settings
          configMap: { name: geoclaim }
        - name: temporary
          emptyDir: { sizeLimit: 10Gi }
