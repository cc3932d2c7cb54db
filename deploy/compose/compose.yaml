# Four replicas, Prometheus and Grafana on one machine (docs/operate/compose.md):
#   docker compose up --wait
# With a copy of the ledger in PostgreSQL:
#   docker compose --profile sql up --wait
name: quorate

x-program: &program
  # The service alice builds this image. No registry has it.
  image: quorate-compose
  pull_policy: never
  environment: &environment
    QUORATE_GENESIS: genesis.toml
    QUORATE_KEY: client.pem
    XDG_STATE_HOME: /data/state
    # Temporary files can be as large as the state, so they belong on a disk.
    TMPDIR: /data
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-replica: &replica
  <<: *program
  environment:
    <<: *environment
    # The ports are published only on loopback. This is no line of quorate.toml, since the volumes outlast the image.
    QUORATE_API__PLAIN: "true"
  # Replicas must not wait for each other, since none is ready before three run.
  depends_on:
    setup: {condition: service_completed_successfully}
  restart: unless-stopped
  stop_grace_period: 30s
  healthcheck:
    test: [CMD, quorate, health, --endpoint, "127.0.0.1:7238"]
    interval: 5s
    start_period: 2m

x-shell: &shell
  # The service setup builds this image. If `run` built it, Compose could write the build's log to the command's output.
  image: quorate-compose-shell
  pull_policy: never
  working_dir: /volumes
  volumes:
    - ./setup.sh:/setup.sh:ro
    - ./reopen.sh:/reopen.sh:ro
    - client:/volumes/client
    - alice-keys:/volumes/alice
    - alice-data:/volumes/alice/data
    - bob-keys:/volumes/bob
    - bob-data:/volumes/bob/data
    - carol-keys:/volumes/carol
    - carol-data:/volumes/carol/data
    - dave-keys:/volumes/dave
    - dave-data:/volumes/dave/data
    - ${BACKUP_FOLDER:-backups}:/volumes/backups
    - archives:/volumes/archives

x-backups: &backups ${BACKUP_FOLDER:-backups}:/backups:ro

x-client: &client
  <<: *program
  environment:
    <<: *environment
    # Without a host, this means the socket in /var/run/postgresql.
    QUORATE_DB: postgres://quorate@/quorate
  volumes: ["client:/data", "postgres-socket:/var/run/postgresql:ro", *backups]

services:
  setup:
    <<: *shell
    build: {context: ../.., dockerfile: deploy/docker/Dockerfile, target: shell}
    command: [sh, /setup.sh]
    network_mode: none

  alice:
    <<: *replica
    build: {context: ../.., dockerfile: deploy/docker/Dockerfile, target: program}
    ports: ["127.0.0.1:7238:7238"]
    volumes: ["alice-keys:/data", "alice-data:/data/data", *backups]
  bob:
    <<: *replica
    ports: ["127.0.0.1:7239:7238"]
    volumes: ["bob-keys:/data", "bob-data:/data/data", *backups]
  carol:
    <<: *replica
    ports: ["127.0.0.1:7240:7238"]
    volumes: ["carol-keys:/data", "carol-data:/data/data", *backups]
  dave:
    <<: *replica
    ports: ["127.0.0.1:7241:7238"]
    volumes: ["dave-keys:/data", "dave-data:/data/data", *backups]

  # Runs only on request: docker compose run --rm client kv put hello world
  client:
    <<: *client
    profiles: [client]
    command: [status]

  # A shell with all volumes, also on request: docker compose run --rm tools
  tools:
    <<: *shell
    profiles: [client]
    command: [sh]

  backup:
    <<: *shell
    command: [sh, /backup.sh]
    user: "65532:65532"
    working_dir: /data
    environment:
      BACKUP_SECONDS: ${BACKUP_SECONDS:-3600}
      TMPDIR: /backups
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    depends_on:
      setup: {condition: service_completed_successfully}
    restart: unless-stopped
    # Lets a run finish, since a restore may need the backup next.
    stop_grace_period: 5m
    healthcheck:
      test: [CMD, cat, /backups/last-run]
      interval: 5s
      start_period: 10m
    volumes:
      - ./backup.sh:/backup.sh:ro
      - ${BACKUP_MEMBER:-alice}-keys:/data:ro
      - ${BACKUP_MEMBER:-alice}-data:/data/data:ro
      - ${BACKUP_FOLDER:-backups}:/backups

  postgres:
    image: postgres:17.6-bookworm
    profiles: [sql]
    entrypoint: [sh, /postgres.sh]
    user: "999:999"
    environment:
      PGDATA: /var/lib/postgresql/data/server
      PGUSER: quorate
      PSQL_HISTORY: /var/lib/postgresql/data/psql-history
    network_mode: none
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    # Parallel queries can need more than Docker's 64 MB.
    shm_size: 256mb
    restart: unless-stopped
    stop_grace_period: 1m
    healthcheck:
      test: [CMD, pg_isready]
      interval: 5s
      start_period: 2m
    volumes:
      - ./postgres.sh:/postgres.sh:ro
      - postgres:/var/lib/postgresql/data
      - postgres-socket:/var/run/postgresql

  sql:
    <<: *client
    profiles: [sql]
    command: [sql, follow, --metrics, "0.0.0.0:9238"]
    # A follower exits if it cannot reach the ledger or the database at its start.
    depends_on:
      alice: {condition: service_healthy}
      postgres: {condition: service_healthy}
    restart: unless-stopped
    healthcheck:
      # The image has no program that could ask /readyz. A query succeeds only once the copy is current.
      test: [CMD, quorate, sql, query, select height from head]
      interval: 5s
      start_period: 1h

  prometheus:
    image: prom/prometheus:v3.5.0
    command: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/prometheus]
    restart: unless-stopped
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../prometheus/alerts.yml:/etc/prometheus/alerts.yml:ro
      - prometheus:/prometheus

  grafana:
    image: grafana/grafana:12.1.1
    restart: unless-stopped
    ports: ["127.0.0.1:3000:3000"]
    environment:
      # Everybody may look, and nobody can log in with the default password.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_BASIC_ENABLED: "false"
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/quorate.json
      # Grafana would otherwise contact the internet.
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_ANALYTICS_CHECK_FOR_PLUGIN_UPDATES: "false"
      GF_NEWS_NEWS_FEED_ENABLED: "false"
      GF_PLUGINS_PREINSTALL_DISABLED: "true"
      GF_PLUGINS_PUBLIC_KEY_RETRIEVAL_DISABLED: "true"
      GF_SECURITY_DISABLE_GRAVATAR: "true"
    volumes:
      - ./grafana/datasources.yml:/etc/grafana/provisioning/datasources/quorate.yml:ro
      - ./grafana/dashboards.yml:/etc/grafana/provisioning/dashboards/quorate.yml:ro
      - ../grafana/quorate.json:/etc/grafana/dashboards/quorate.json:ro

volumes:
  alice-keys:
  alice-data:
  bob-keys:
  bob-data:
  carol-keys:
  carol-data:
  dave-keys:
  dave-data:
  client:
  backups:
  archives:
  postgres:
  postgres-socket:
  prometheus:
