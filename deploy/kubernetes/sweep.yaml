# Each night, writes a snapshot if one is due, and deletes the records, snapshots and bodies that nothing needs any more. See
# docs/concepts/retention.md.

apiVersion: batch/v1
kind: CronJob
metadata:
  name: sweep
spec:
  schedule: "30 2 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 0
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
              args: ["--config", "/etc/geoclaim/geoclaim.toml", "sweep", "--delete"]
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
                # The sweep sorts its lists and the features of a snapshot in temporary files.
                - { name: temporary, mountPath: /var/tmp }
          volumes:
            - name: settings
              configMap: { name: geoclaim }
            - name: temporary
              emptyDir: { sizeLimit: 10Gi }
