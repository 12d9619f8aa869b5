# Identity of all pods. To give them a role in the cloud instead of keys, annotate it as your provider says.

apiVersion: v1
kind: ServiceAccount
metadata:
  name: geoclaim
automountServiceAccountToken: false
