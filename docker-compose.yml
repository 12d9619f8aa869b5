# Redpanda with its web console, an S3 store, PostGIS, a publisher, a listener, two regional consumers, a daily
# sweep, Prometheus and Grafana, to try geoclaim locally. Beside this stream, a dataset is pushed, served over HTTP,
# and pulled. Not for production: there is one node of each, without TLS. Redpanda runs in its development mode,
# which caches writes and skips fsync, so a killed broker can lose events that it has acknowledged.
#
#   docker compose up --build    # http://localhost:8080 shows the topic, http://localhost:3000 the dashboard
#   docker compose --profile router up --build    # also a router, and a consumer behind it
#   docker compose --profile tables up --build    # also a follower of two tables, and a copy of them
#   docker compose run --rm load                  # a load test
#
# docs/guides/deployment.md describes the services, and how to publish your own file from the host. The settings are in .env. This
# file must not repeat values from there; tests/checks/deployment-files verifies this. Works with
# Compose v2 and with docker-compose 1.29 (there with DOCKER_BUILDKIT=1 COMPOSE_DOCKER_CLI_BUILD=1).

# Credentials of the local store. Set GEOCLAIM_S3_ACCESS_KEY and GEOCLAIM_S3_SECRET_KEY to change
# them. The AWS_… variables of your shell are not used, so that real credentials cannot reach a
# container.
x-credentials: &credentials
  AWS_ACCESS_KEY_ID: "${GEOCLAIM_S3_ACCESS_KEY:-local}"
  AWS_SECRET_ACCESS_KEY: "${GEOCLAIM_S3_SECRET_KEY:-local-only}"

x-servers: &servers
  <<: *credentials
  AWS_ENDPOINT: http://seaweedfs:8333
  AWS_REGION: us-east-1
  AWS_ALLOW_HTTP: "true"
  GEOCLAIM_BROKERS: redpanda:9092
  GEOCLAIM_STORE: "s3://${GEOCLAIM_BUCKET:?missing in .env}/${GEOCLAIM_STORE_PREFIX:?missing in .env}"

x-ready: &ready
  snapshot:
    condition: service_completed_successfully

# Without `image`, each service gets a tag of its own. Parallel builds of one tag collide.
x-geoclaim: &geoclaim
  build:
    context: .
  depends_on: *ready
  environment: &environment
    <<: *servers
    GEOCLAIM_TOPIC: "${GEOCLAIM_TOPIC:?missing in .env}"
    GEOCLAIM_DEAD_LETTER_TOPIC: "${GEOCLAIM_DEAD_LETTER_TOPIC:?missing in .env}"
    GEOCLAIM_INLINE_LIMIT_BYTES: "${GEOCLAIM_INLINE_LIMIT_BYTES:?missing in .env}"

x-consumer: &consumer
  <<: *geoclaim
  environment:
    <<: *environment
    GEOCLAIM_METRICS: 0.0.0.0:9464
    PGPASSWORD: geoclaim
  restart: unless-stopped
  # Time to finish records in flight, to wait out the timeout of a sink http://…, and to commit.
  stop_grace_period: 100s

services:
  redpanda:
    image: "redpandadata/redpanda:${REDPANDA_TAG:?missing in .env}"
    restart: unless-stopped
    command:
      - redpanda
      - start
      - --mode=dev-container
      - --smp=1
      # Each GiB allows about 520 partitions.
      - --memory=${REDPANDA_MEMORY:-1G}
      # No telemetry. Only a new volume takes this setting.
      - --set
      - redpanda.enable_metrics_reporter=false
      - --kafka-addr=internal://0.0.0.0:9092,external://0.0.0.0:19092
      - --advertise-kafka-addr=internal://redpanda:9092,external://localhost:19092
    # Redpanda allows one partition for five open files, and Docker can give a container only 1,024.
    ulimits:
      nofile: 65536
    ports:
      - "127.0.0.1:19092:19092"
    volumes:
      - redpanda:/var/lib/redpanda/data
    healthcheck:
      test: ["CMD-SHELL", "rpk cluster health | grep -qE 'Healthy:.+true'"]
      interval: 5s
      timeout: 10s
      retries: 24
      start_period: 5s

  console:
    image: "redpandadata/console:${CONSOLE_TAG:?missing in .env}"
    restart: unless-stopped
    environment:
      KAFKA_BROKERS: redpanda:9092
      ANALYTICS_ENABLED: "false"
    ports:
      - "127.0.0.1:8080:8080"
    depends_on:
      redpanda:
        condition: service_healthy

  seaweedfs:
    image: "chrislusf/seaweedfs:${SEAWEEDFS_TAG:?missing in .env}"
    restart: unless-stopped
    # Bypasses the image's entrypoint, which would preallocate a gigabyte for each volume.
    entrypoint: ["/usr/bin/weed"]
    command:
      - -logtostderr=true
      - server
      - -dir=/data
      - -ip=seaweedfs
      - -ip.bind=0.0.0.0
      - -master.volumeSizeLimitMB=256
      - -master.telemetry=false
      - -volume.max=0
      - -filer
      - -s3
      - -s3.port=8333
    environment:
      <<: *credentials
    ports:
      - "127.0.0.1:8333:8333"
    volumes:
      - seaweedfs:/data
    healthcheck:
      test: ["CMD-SHELL", "wget -q -O /dev/null http://127.0.0.1:8333/healthz"]
      interval: 5s
      timeout: 5s
      retries: 24
      start_period: 5s

  # Creates both topics, or updates existing ones to the settings of .env. The number of
  # partitions is set only at creation.
  init:
    image: "redpandadata/redpanda:${REDPANDA_TAG:?missing in .env}"
    depends_on:
      redpanda:
        condition: service_healthy
    environment:
      TOPIC: "${GEOCLAIM_TOPIC:?missing in .env}"
      RETENTION_MS: "${GEOCLAIM_TOPIC_RETENTION_MS:?missing in .env}"
      DEAD_LETTER_TOPIC: "${GEOCLAIM_DEAD_LETTER_TOPIC:?missing in .env}"
      DEAD_LETTER_RETENTION_MS: "${GEOCLAIM_DEAD_LETTER_RETENTION_MS:?missing in .env}"
      PARTITIONS: "${GEOCLAIM_TOPIC_PARTITIONS:?missing in .env}"
      SEGMENT_MS: "${GEOCLAIM_TOPIC_SEGMENT_MS:?missing in .env}"
      MAX_MESSAGE_BYTES: "${GEOCLAIM_MAX_MESSAGE_BYTES:?missing in .env}"
    entrypoint: ["/bin/bash", "-euo", "pipefail", "-c"]
    command:
      - |
        # Without this, a misspelled topic name would create a topic with other limits.
        rpk cluster config set auto_create_topics_enabled false -X admin.hosts=redpanda:9644

        ensure() {
          rpk topic create "$$1" --if-not-exists -X brokers=redpanda:9092 \
            --partitions "$$PARTITIONS" --replicas 1
          rpk topic alter-config "$$1" -X brokers=redpanda:9092 \
            --set cleanup.policy=delete \
            --set retention.ms="$$2" \
            --set segment.ms="$$SEGMENT_MS" \
            --set max.message.bytes="$$3"
        }
        ensure "$$TOPIC" "$$RETENTION_MS" "$$MAX_MESSAGE_BYTES"
        # A dead letter is a record with further headers.
        ensure "$$DEAD_LETTER_TOPIC" "$$DEAD_LETTER_RETENTION_MS" "$$((MAX_MESSAGE_BYTES + 65536))"

  # Creates the bucket. Uses the image of the store, because that of the broker has no S3 client.
  # The bucket must not get a lifecycle rule: a snapshot needs a body for as long as its feature exists.
  init-bucket:
    image: "chrislusf/seaweedfs:${SEAWEEDFS_TAG:?missing in .env}"
    depends_on:
      seaweedfs:
        condition: service_healthy
    environment:
      BUCKET: "${GEOCLAIM_BUCKET:?missing in .env}"
    entrypoint: ["/bin/sh", "-uc"]
    command:
      - |
        # `weed shell` can report success although it failed, and the master may still be electing a
        # leader. So list the buckets to check, and create and retry until the bucket exists.
        tries=0
        while [ "$$tries" -lt 30 ]; do
          if echo s3.bucket.list | weed shell -master=seaweedfs:9333 | grep -qE "^[[:space:]]*$$BUCKET([[:space:]]|\$$)"; then
            echo "bucket $$BUCKET exists"
            exit 0
          fi
          echo "s3.bucket.create -name $$BUCKET" | weed shell -master=seaweedfs:9333
          tries=$$((tries + 1))
          sleep 1
        done
        echo "cannot create bucket $$BUCKET" >&2
        exit 1

  # With its first snapshot, the topic keeps a state. Publishers and the sweep write the later ones.
  snapshot:
    <<: *geoclaim
    command: ["snapshot"]
    depends_on:
      init:
        condition: service_completed_successfully
      init-bucket:
        condition: service_completed_successfully

  # Deletes old records, replaced snapshots and unused bodies, at its start and then daily. A sweep that
  # refuses ends the container, so `docker compose ps` shows it as restarting.
  sweep:
    <<: *geoclaim
    # A stop ends the shell with 143, which is no failure.
    entrypoint: ["tini", "-g", "-e", "143", "--", "/bin/sh", "-ec"]
    command: ["while :; do geoclaim sweep --delete --also-topic 'town.{table}'; sleep 1d; done"]
    restart: unless-stopped

  producer:
    <<: *geoclaim
    # With a name for the run, the publisher sends only what differs from the state. Each consumer reads
    # every record, so the publisher compresses them.
    command: ["publish", "/data/features.geojson", "--run", "sample", "-X", "compression.codec=zstd"]
    volumes:
      - ./cli/sample:/data:ro

  # Publishes the features that programs send over HTTP. Set GEOCLAIM_LISTEN_TOKEN to change its token.
  listener:
    <<: *geoclaim
    command: ["publish", "--listen", "0.0.0.0:8090", "--spool", "/out", "-X", "compression.codec=zstd"]
    environment:
      <<: *environment
      GEOCLAIM_LISTEN_TOKEN: "${GEOCLAIM_LISTEN_TOKEN:-local-only-listener-token}"
      GEOCLAIM_METRICS: 0.0.0.0:9464
    ports:
      - "127.0.0.1:8090:8090"
    # Large bodies wait here. A volume takes the owner of /out, who is the user of the image.
    volumes:
      - spool:/out
    restart: unless-stopped
    # Time to answer the open requests.
    stop_grace_period: 1m

  consumer-europe:
    <<: *consumer
    command: ["consume", "--aoi=-25,34,45,72", "--group", "europe", "--sink", "postgres://geoclaim@postgis/geoclaim"]
    depends_on:
      <<: *ready
      postgis:
        condition: service_healthy

  consumer-americas:
    <<: *consumer
    command: ["consume", "--aoi=-170,-56,-30,72", "--group", "americas", "--sink", "gpkg:/out/americas.gpkg"]
    volumes:
      - out:/out

  # Gives each of the six areas of the sample a topic with only its own events.
  router:
    <<: *consumer
    profiles: ["router"]
    command: ["consume", "--aoi", "/data/areas.geojson", "--sink", "kafka:region.{area}", "--regional-partitions", "1"]
    volumes:
      - ./cli/sample:/data:ro
    healthcheck:
      # The lag is known once the router feeds that topic.
      test:
        - CMD-SHELL
        - geoclaim status --topic region.central-chile --report json | grep -q '"router":{[^}]*"lag":[0-9]'
      interval: 15s
      timeout: 15s
      retries: 10

  # Its area lies within the routed one. Its dead letters have a topic of their own, so that a redrive
  # cannot send them to the source.
  consumer-chile:
    <<: *consumer
    profiles: ["router"]
    command: ["consume", "--aoi=-71.5,-34,-70.5,-33", "--group", "chile", "--sink", "gpkg:/out/chile.gpkg"]
    environment:
      <<: *servers
      GEOCLAIM_TOPIC: region.central-chile
    depends_on:
      router:
        condition: service_healthy
    volumes:
      - out:/out

  init-tables:
    image: "postgis/postgis:${POSTGIS_TAG:?missing in .env}"
    profiles: ["tables"]
    platform: linux/amd64
    command: ["psql", "--set=ON_ERROR_STOP=1", "--file=/data/town.sql", "postgres://geoclaim@postgis/geoclaim"]
    environment:
      PGPASSWORD: geoclaim
    depends_on:
      postgis:
        condition: service_healthy
    volumes:
      - ./deploy/postgis:/data:ro

  # Publishes each edit of these tables, each to a topic of its own.
  follower:
    <<: *geoclaim
    profiles: ["tables"]
    command:
      - publish
      - postgres://geoclaim@postgis/geoclaim
      - --tables=zones,stations
      - --create-topic
      - --delete-missing
      - --follow
    environment: &tables
      <<: *servers
      GEOCLAIM_TOPIC: "town.{table}"
      GEOCLAIM_METRICS: 0.0.0.0:9464
      PGPASSWORD: geoclaim
    depends_on:
      <<: *ready
      init-tables:
        condition: service_completed_successfully
    restart: unless-stopped

  # Keeps a layer for each of them.
  consumer-west:
    <<: *consumer
    profiles: ["tables"]
    command: ["consume", "--aoi=5,45,10,48", "--group", "west", "--sink", "gpkg:/out/west.gpkg"]
    environment: *tables
    volumes:
      - out:/out

  # Has its own topic and consumers, so the copies above get no synthetic features.
  load:
    <<: *geoclaim
    profiles: ["load"]
    command: ["load", "--regions", "4", "--rate", "100", "--duration", "30s", "--check"]
    environment: *servers

  # A dataset needs none of the servers above: its store is a directory behind a web server.
  push:
    build:
      context: .
    command: ["push", "/data/features.geojson", "--store", "/out/store", "--topic", "countries"]
    volumes:
      - ./cli/sample:/data:ro
      - dataset:/out

  web:
    image: "nginx:${NGINX_TAG:?missing in .env}"
    restart: unless-stopped
    depends_on:
      push:
        condition: service_completed_successfully
    ports:
      - "127.0.0.1:8081:80"
    volumes:
      - ./deploy/nginx:/etc/nginx/conf.d:ro
      # With nocopy, the volume keeps the owner that lets `push` write to it.
      - dataset:/srv:ro,nocopy

  pull-alps:
    build:
      context: .
    command: ["pull", "/out/alps.gpkg", "--store", "http://web", "--topic", "countries", "--aoi=5,45,11,48", "--follow"]
    depends_on:
      - web
    restart: unless-stopped
    volumes:
      - alps:/out

  postgis:
    image: "postgis/postgis:${POSTGIS_TAG:?missing in .env}"
    restart: unless-stopped
    # The image has no other platform. ARM machines emulate it.
    platform: linux/amd64
    environment:
      POSTGRES_DB: geoclaim
      POSTGRES_USER: geoclaim
      POSTGRES_PASSWORD: geoclaim
    ports:
      - "127.0.0.1:5432:5432"
    volumes:
      - postgis:/var/lib/postgresql/data
    healthcheck:
      # The image starts a temporary server first, which does not listen on TCP.
      test: ["CMD-SHELL", "pg_isready -h 127.0.0.1 -U geoclaim"]
      interval: 5s
      timeout: 5s
      retries: 24
      start_period: 10s

  prometheus:
    image: "prom/prometheus:${PROMETHEUS_TAG:?missing in .env}"
    restart: unless-stopped
    volumes:
      - ./deploy/prometheus:/etc/prometheus:ro
      - prometheus:/prometheus

  grafana:
    image: "grafana/grafana:${GRAFANA_TAG:?missing in .env}"
    restart: unless-stopped
    environment:
      # Anyone on this machine can see the dashboard without a password.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_ANALYTICS_CHECK_FOR_PLUGIN_UPDATES: "false"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /var/lib/grafana/dashboards/geoclaim.json
    ports:
      - "127.0.0.1:3000:3000"
    volumes:
      - ./deploy/grafana/provisioning:/etc/grafana/provisioning:ro
      - ./deploy/grafana/geoclaim.json:/var/lib/grafana/dashboards/geoclaim.json:ro
    depends_on:
      - prometheus

volumes:
  redpanda:
  seaweedfs:
  postgis:
  prometheus:
  spool:
  out:
  dataset:
  alps:
