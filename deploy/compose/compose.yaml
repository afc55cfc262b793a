# A whole cluster on one machine: an S3 store, three log nodes, two page servers, a compactor, four computes that take the roles
# they find, the admin API, and two gateways for clients. All of it is reached from this machine only.
#
#     docker compose -f deploy/compose/compose.yaml up --build -d
#     docker compose -f deploy/compose/compose.yaml run --rm secrets        prints the passwords and the encryption key
#
# The volume `secrets` has all secrets, and only the two services of that name mount it. The others get copies of those that they need.
# It includes certificates, with which all traffic but health checks and the gateways' metrics is encrypted.
# `access/pg_hba.conf` has the access rules.
#
# With --profile metrics also Prometheus (port 9090) and Grafana (port 3000), and with --profile cache a cache node.
# The zones a, b and c are only names here: they show how standbys and second copies of shards are placed.
#
# For an existing S3 store, export ALLUVIUM_STORE_ENDPOINT, ALLUVIUM_STORE_ACCESS_KEY and ALLUVIUM_STORE_SECRET_KEY, if necessary
# also ALLUVIUM_STORE and ALLUVIUM_STORE_REGION, and add `--scale store=0` to the first command.
name: alluvium

x-logging: &logging
  driver: json-file
  options: {max-size: 10m, max-file: "3"}

x-alluvium: &alluvium
  image: ${ALLUVIUM_IMAGE:-alluvium}
  # The service `make-secrets` builds the image. Several concurrent builds of one tag fail.
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 30s
  logging: *logging
  depends_on: {bucket: {condition: service_completed_successfully}}
  environment: &environment
    ALLUVIUM_CLUSTER_ID: compose
    ALLUVIUM_CLUSTER_TOKEN_FILE: /secrets/cluster/cluster-token
    ALLUVIUM_CLUSTER_TLS_AUTHORITY: /secrets/cluster/authority.pem
    ALLUVIUM_CLUSTER_TLS_CERTIFICATE: /secrets/cluster/certificate.pem
    ALLUVIUM_CLUSTER_TLS_KEY: /secrets/cluster/key.pem
    ALLUVIUM_TLS_CERTIFICATE: /secrets/clients/certificate.pem
    ALLUVIUM_TLS_KEY: /secrets/clients/key.pem
    ALLUVIUM_GATEWAY_TOKEN_FILE: /secrets/gateway/gateway-token
    ALLUVIUM_HBA_FILE: /access/pg_hba.conf
    # Without a value: taken from the shell, if they are set there.
    ALLUVIUM_TLS_CLIENT_AUTHORITY:
    ALLUVIUM_TLS_CLIENT_CRL:
    ALLUVIUM_AUDIT_DIR: /audit
    ALLUVIUM_ENCRYPTION_KEY_FILE: /secrets/encryption/encryption-key
    ALLUVIUM_LOG_SERVICE: log1:6300,log2:6300,log3:6300
    ALLUVIUM_PEERS: 1=log1:6300,2=log2:6300,3=log3:6300
    ALLUVIUM_STORE: ${ALLUVIUM_STORE:-s3://alluvium/database}
    ALLUVIUM_STORE_ENDPOINT: ${ALLUVIUM_STORE_ENDPOINT:-https://store:9000}
    ALLUVIUM_STORE_REGION: ${ALLUVIUM_STORE_REGION:-us-east-1}
    ALLUVIUM_STORE_CREDENTIALS: /secrets/store/s3-credentials
    # The authority of the bundled store, and the public ones.
    SSL_CERT_FILE: /secrets/store/authority.pem
    SSL_CERT_DIR: /etc/ssl/certs
    # Backups in a second store, if the shell names one: `control` makes them, and page servers repair from them.
    ALLUVIUM_BACKUP_TO: ${ALLUVIUM_BACKUP_TO:-}
    ALLUVIUM_INITIAL_PASSWORD_FILE: /secrets/postgres/postgres-password
    # For the connection strings of branches.
    ALLUVIUM_WRITE_ADDRESS: 127.0.0.1:${ALLUVIUM_WRITE_PORT:-5432}
    ALLUVIUM_READ_ADDRESS: 127.0.0.1:${ALLUVIUM_READ_PORT:-5433}
    # These pass clients on, and name their addresses: the gateways, and the console's SQL editor.
    ALLUVIUM_TRUSTED_PROXIES: gateway1,gateway2,control
    ALLUVIUM_LOG_SLOW_STATEMENTS: ${ALLUVIUM_LOG_SLOW_STATEMENTS:-1s}
    ALLUVIUM_LOG_FORMAT: ${ALLUVIUM_LOG_FORMAT:-text}
    ALLUVIUM_ADMIN_LISTEN: 0.0.0.0:8432
    ALLUVIUM_PAGESERVER_ADMIN_LISTEN: 0.0.0.0:8432

x-secrets:
  - &cluster secrets-cluster:/secrets/cluster:ro
  - &clients secrets-clients:/secrets/clients:ro
  - &gateway secrets-gateway:/secrets/gateway:ro
  - &encryption secrets-encryption:/secrets/encryption:ro
  - &store-log secrets-store-log:/secrets/store:ro
  - &store-pages secrets-store-pages:/secrets/store:ro
  - &store-compute secrets-store-compute:/secrets/store:ro
  - &access ./access:/access:ro
  - &postgres secrets-postgres:/secrets/postgres:ro

services:
  # Only for `run`: prints the passwords, and rotates tokens.
  secrets: &secrets
    <<: *alluvium
    profiles: [tools]
    restart: "no"
    depends_on: []
    healthcheck: {disable: true}
    command: ctl secrets /all-secrets
    environment:
      <<: *environment
      ALLUVIUM_DISTRIBUTE_SECRETS: /secrets
      ALLUVIUM_CLIENT_HOSTS: gateway,gateway1,gateway2,control,${ALLUVIUM_CLIENT_HOSTS:-}
      ALLUVIUM_CLUSTER_HOSTS: log1,log2,log3,pages1,pages2,compactor,cache1,compute1,compute2,compute3,compute4
      ALLUVIUM_STORE_HOSTS: store
      ALLUVIUM_STORE_ACCESS_KEY:
      ALLUVIUM_STORE_SECRET_KEY:
    volumes:
      - secrets:/all-secrets
      - secrets-cluster:/secrets/cluster
      - secrets-clients:/secrets/clients
      - secrets-gateway:/secrets/gateway
      - secrets-encryption:/secrets/encryption
      - secrets-authorities:/secrets/authorities
      - secrets-store:/secrets/store
      - secrets-store-log:/secrets/store-log
      - secrets-store-pages:/secrets/store-pages
      - secrets-store-compute:/secrets/store-compute
      - secrets-store-control:/secrets/store-control
      - secrets-postgres:/secrets/postgres
      - secrets-api:/secrets/api
      - secrets-store-root:/secrets/store-root
      - secrets-grafana:/secrets/grafana

  # Creates the secrets that are missing. It prints none: they would stay in its log.
  make-secrets:
    <<: *secrets
    build: {context: ../.., dockerfile: deploy/Dockerfile}
    profiles: []
    command: ctl secrets /all-secrets --quiet

  # Only for `run`: `alluvium ctl import`, in an image that has pg_dump. See docs/replication/move-in.md.
  import:
    image: alluvium-import
    pull_policy: never
    build: {context: .., dockerfile: Dockerfile.import, args: {ALLUVIUM_IMAGE: "${ALLUVIUM_IMAGE:-alluvium}"}}
    logging: *logging
    profiles: [tools]
    environment:
      ALLUVIUM_IMPORT_FROM:
      ALLUVIUM_IMPORT_TO: postgres://postgres@gateway:5432/${ALLUVIUM_IMPORT_DATABASE:-app}
      ALLUVIUM_IMPORT_TO_PASSWORD_FILE: /secrets/postgres/postgres-password
    volumes: [*postgres]

  # MinIO's maintained fork, with MinIO's variables and routes. Any store that honours conditional PUT will do.
  store:
    image: docker.io/pgsty/silo:RELEASE.2026-09-03T13-18-01Z
    logging: *logging
    restart: unless-stopped
    depends_on: {make-secrets: {condition: service_completed_successfully}}
    command: server /data --certs-dir /secrets
    environment: {MINIO_ROOT_USER_FILE: /secrets/s3-user, MINIO_ROOT_PASSWORD_FILE: /secrets/s3-password}
    volumes: ["store:/data", "secrets-store-root:/secrets:ro"]

  # The store's health check, which also fits an external store: waits for it, creates the bucket and tries conditional PUT.
  # In the bundled store it then creates an account for each tier.
  bucket:
    <<: *alluvium
    restart: "no"
    depends_on: {make-secrets: {condition: service_completed_successfully}}
    healthcheck: {disable: true}
    command: ctl prepare-store --wait 2min --accounts /secrets
    environment: {<<: *environment, ALLUVIUM_LOG: error}
    volumes:
      - *encryption
      - secrets-store:/secrets/store:ro
      - secrets-store-log:/secrets/store-log:ro
      - secrets-store-pages:/secrets/store-pages:ro
      - secrets-store-compute:/secrets/store-compute:ro
      - secrets-store-control:/secrets/store-control:ro

  log1: {<<: *alluvium, command: "logstore --node-id 1 --zone a --listen 0.0.0.0:6300 --data-dir /data", volumes: ["log1:/data", *cluster, *store-log, *encryption]}
  log2: {<<: *alluvium, command: "logstore --node-id 2 --zone b --listen 0.0.0.0:6300 --data-dir /data", volumes: ["log2:/data", *cluster, *store-log, *encryption]}
  log3: {<<: *alluvium, command: "logstore --node-id 3 --zone c --listen 0.0.0.0:6300 --data-dir /data", volumes: ["log3:/data", *cluster, *store-log, *encryption]}

  pages1: {<<: *alluvium, command: "pageserver --id pages1 --zone a --listen 0.0.0.0:6400 --advertise pages1:6400 --data-dir /data --memory 512MiB", volumes: ["pages1:/data", *cluster, *store-pages, *encryption]}
  pages2: {<<: *alluvium, command: "pageserver --id pages2 --zone b --listen 0.0.0.0:6400 --advertise pages2:6400 --data-dir /data --memory 512MiB", volumes: ["pages2:/data", *cluster, *store-pages, *encryption]}
  compactor: {<<: *alluvium, command: "pageserver --role compactor --memory 256MiB", volumes: [*cluster, *store-pages, *encryption]}
  cache1: {<<: *alluvium, profiles: [cache], command: "cache --id cache1 --listen 0.0.0.0:6600 --advertise cache1:6600 --admin-listen 0.0.0.0:8432 --memory 512MiB", volumes: [*cluster]}

  compute1: {<<: *alluvium, command: "compute --pool --node-name compute1 --zone a --advertise-host compute1 --listen 0.0.0.0:5432 --temp-dir /data --memory 512MiB", volumes: ["compute1:/data", "audit1:/audit", *cluster, *clients, *gateway, *store-compute, *encryption, *postgres, *access]}
  compute2: {<<: *alluvium, command: "compute --pool --node-name compute2 --zone b --advertise-host compute2 --listen 0.0.0.0:5432 --temp-dir /data --memory 512MiB", volumes: ["compute2:/data", "audit2:/audit", *cluster, *clients, *gateway, *store-compute, *encryption, *postgres, *access]}
  compute3: {<<: *alluvium, command: "compute --pool --node-name compute3 --zone a --advertise-host compute3 --listen 0.0.0.0:5432 --temp-dir /data --memory 512MiB", volumes: ["compute3:/data", "audit3:/audit", *cluster, *clients, *gateway, *store-compute, *encryption, *postgres, *access]}
  compute4: {<<: *alluvium, command: "compute --pool --node-name compute4 --zone b --advertise-host compute4 --listen 0.0.0.0:5432 --temp-dir /data --memory 512MiB", volumes: ["compute4:/data", "audit4:/audit", *cluster, *clients, *gateway, *store-compute, *encryption, *postgres, *access]}

  control:
    <<: *alluvium
    command: control --listen 0.0.0.0:8430 --tokens /secrets/api/tokens
    healthcheck: {test: [CMD, /alluvium, ctl, health, --api, "http://127.0.0.1:8430"]}
    volumes: [*cluster, *clients, "secrets-store-control:/secrets/store:ro", *encryption, "secrets-api:/secrets/api:ro"]
    environment:
      <<: *environment
      ALLUVIUM_CHECK_WRITE_ADDRESS: gateway:5432
      ALLUVIUM_BACKUP_CONTINUOUS: ${ALLUVIUM_BACKUP_CONTINUOUS:-false}
      ALLUVIUM_BACKUP_RETENTION: ${ALLUVIUM_BACKUP_RETENTION:-7d}
    ports: ["127.0.0.1:${ALLUVIUM_CONTROL_PORT:-8430}:8430"]

  # Port 5432 leads to the primary of a branch, and 5433 to its read pool `reads`, or else to its standby. Ports 4444 and 4445 do
  # the same for SQL over HTTPS and WebSocket. Containers reach both gateways by the name `gateway`.
  gateway1: &gateway-service
    <<: *alluvium
    command: gateway --computes compute1:8432,compute2:8432,compute3:8432,compute4:8432 --listen 0.0.0.0:5432 --read-listen 0.0.0.0:5433 --memory 256MiB
    hostname: gateway1
    networks: {default: {aliases: [gateway]}}
    environment:
      ALLUVIUM_GATEWAY_TOKEN_FILE: /secrets/gateway/gateway-token
      ALLUVIUM_CLUSTER_TLS_AUTHORITY: /secrets/gateway/authority.pem
      ALLUVIUM_TLS_CERTIFICATE: /secrets/clients/certificate.pem
      ALLUVIUM_TLS_KEY: /secrets/clients/key.pem
      ALLUVIUM_TLS_CLIENT_AUTHORITY:
      ALLUVIUM_TLS_CLIENT_CRL:
      ALLUVIUM_DOMAIN:
      ALLUVIUM_HTTP_LISTEN: 0.0.0.0:4444
      ALLUVIUM_HTTP_READ_LISTEN: 0.0.0.0:4445
      ALLUVIUM_HTTP_ORIGINS:
      ALLUVIUM_LOG_FORMAT: ${ALLUVIUM_LOG_FORMAT:-text}
      ALLUVIUM_ADMIN_LISTEN: 0.0.0.0:8432
    volumes: [*gateway, *clients, *access]
    ports:
      - 127.0.0.1:${ALLUVIUM_WRITE_PORT:-5432}:5432
      - 127.0.0.1:${ALLUVIUM_READ_PORT:-5433}:5433
      - 127.0.0.1:${ALLUVIUM_HTTP_PORT:-4444}:4444
      - 127.0.0.1:${ALLUVIUM_HTTP_READ_PORT:-4445}:4445
  gateway2:
    <<: *gateway-service
    hostname: gateway2
    ports:
      - 127.0.0.1:${ALLUVIUM_SECOND_WRITE_PORT:-5434}:5432
      - 127.0.0.1:${ALLUVIUM_SECOND_READ_PORT:-5435}:5433
      - 127.0.0.1:${ALLUVIUM_SECOND_HTTP_PORT:-4446}:4444
      - 127.0.0.1:${ALLUVIUM_SECOND_HTTP_READ_PORT:-4447}:4445

  prometheus:
    image: docker.io/prom/prometheus:v3.5.0
    logging: *logging
    profiles: [metrics]
    volumes: ["./prometheus.yml:/etc/prometheus/prometheus.yml:ro", "./rules.yml:/etc/prometheus/rules.yml:ro", "prometheus:/prometheus", "secrets-authorities:/authorities:ro"]
    ports: ["127.0.0.1:9090:9090"]

  grafana:
    image: docker.io/grafana/grafana:12.1.0
    logging: *logging
    profiles: [metrics]
    depends_on: {make-secrets: {condition: service_completed_successfully}}
    environment: {GF_SECURITY_ADMIN_PASSWORD__FILE: /secrets/grafana-password}
    user: "0"
    volumes: ["./grafana:/etc/grafana/provisioning:ro", "secrets-grafana:/secrets:ro"]
    ports: ["127.0.0.1:3000:3000"]

volumes: {secrets: , secrets-cluster: , secrets-store: , secrets-postgres: , secrets-api: , secrets-store-root: , secrets-grafana: ,
  secrets-clients: , secrets-authorities: , secrets-store-log: , secrets-store-pages: , secrets-store-compute: , secrets-store-control: ,
  secrets-encryption: , secrets-gateway: , audit1: , audit2: , audit3: , audit4: ,
  store: , log1: , log2: , log3: , pages1: , pages2: , compute1: , compute2: , compute3: , compute4: , prometheus: }
