# A listener, a follower, two regional consumers, the first snapshot and the nightly sweep: kubectl apply -k deploy/kubernetes
#
# Before that, create the topic without a retention, and the bucket without a lifecycle rule. The sweep deletes what is old:
#
#   kafka-topics.sh --bootstrap-server kafka.kafka.svc:9092 --create --topic features --partitions 12 \
#     --config retention.ms=-1 --config retention.bytes=-1
#
# Also create the secret "geoclaim" with the credentials, the token that the callers of the listener send, and the
# password of the database that the follower reads:
#
#   kubectl create namespace geoclaim
#   kubectl -n geoclaim create secret generic geoclaim \
#     --from-literal=AWS_ACCESS_KEY_ID=… --from-literal=AWS_SECRET_ACCESS_KEY=… --from-literal=PGPASSWORD=… \
#     --from-literal=GEOCLAIM_LISTEN_TOKEN=… --from-literal=SOURCE_PASSWORD=…

apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: geoclaim
resources:
  - namespace.yaml
  - service-account.yaml
  - listener.yaml
  - follower.yaml
  - consumer-europe.yaml
  - consumer-americas.yaml
  - snapshot.yaml
  - sweep.yaml
configMapGenerator:
  - name: geoclaim
    files:
      - geoclaim.toml
images:
  - name: geoclaim
    newName: registry.example.com/geoclaim
    newTag: "0.3.0"
