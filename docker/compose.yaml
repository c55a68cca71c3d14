# Three nodes, PostgreSQL, and an example host in each of three languages. `make up` and `make down` run it.
#
# Settings are passed as environment variables; `callboard config view` lists them. Callers and hosts need TLS and an
# API key. There are three secrets:
# - CALLBOARD_SECRET authenticates the nodes to each other. compose.sh generates it.
# - CALLBOARD_ADMIN_KEY has all permissions. compose.sh generates it.
# - CALLBOARD_HOSTS_KEY is the hosts' API key. up.sh creates it on the running nodes before it starts the hosts.
x-image: &image
  build:
    context: ..
    dockerfile: docker/Dockerfile
    args:
      BASE: ${CALLBOARD_BASE:-debian:bookworm-slim}
      CERTIFICATES_BASE: ${CALLBOARD_CERTIFICATES_BASE:-}
      RUST_BASE: ${CALLBOARD_RUST_BASE:-rust:1.100-bookworm}
      BINARY: ${CALLBOARD_BINARY:-source}
      CALLBOARD_COMMIT: ${CALLBOARD_COMMIT:-}
  image: ${CALLBOARD_IMAGE:-callboard}

x-node: &node
  <<: *image
  init: true
  restart: unless-stopped
  # Long enough for a node to hand over its shards and complete its calls.
  stop_grace_period: 40s
  depends_on:
    postgres:
      condition: service_healthy
    certs:
      condition: service_completed_successfully

x-node-environment: &node-environment
  CALLBOARD__LISTEN__TLS_CERT: /certs/server.pem
  CALLBOARD__LISTEN__TLS_KEY: /certs/server.key
  # The CLI in the container, which also runs the health check, verifies the node with this CA certificate. The CA stays
  # valid when the node's certificate is renewed.
  CALLBOARD_CA: /certs/ca.pem
  # The admin port has no authentication, so it is reachable only inside the container. The health check uses the gateway.
  # metrics.yaml publishes the admin port.
  CALLBOARD__LISTEN__ADMIN: 127.0.0.1:7071
  CALLBOARD__ACCESS__REQUIRED: "true"
  CALLBOARD__ACCESS__ADMIN_KEY: ${CALLBOARD_ADMIN_KEY:-}
  CALLBOARD__STORE__URL: postgres://callboard:${POSTGRES_PASSWORD:-callboard}@postgres:5432/callboard
  CALLBOARD__CLUSTER__PEERS: node1:7072,node2:7072,node3:7072
  CALLBOARD__CLUSTER__BOOTSTRAP_EXPECT: "3"
  CALLBOARD__CLUSTER__SECRET: ${CALLBOARD_SECRET:?run make up to generate a secret or set CALLBOARD_SECRET}

x-host: &host
  init: true
  restart: unless-stopped
  stop_grace_period: 30s
  environment:
    # A host discovers the cluster through these addresses and opens a session to every node.
    CALLBOARD_SERVER: https://node1:7070,https://node2:7070,https://node3:7070
    CALLBOARD_CA: /ca.pem
    CALLBOARD_TOKEN: ${CALLBOARD_HOSTS_KEY:-}
  # Mount only the CA certificate, which up.sh copies here. Hosts must not have the CA's or the nodes' private keys.
  volumes: ["./access/ca.pem:/ca.pem:ro"]
  depends_on: [node1, node2, node3]

services:
  postgres:
    image: ${POSTGRES_IMAGE:-postgres:16-bookworm}
    restart: unless-stopped
    environment:
      POSTGRES_USER: callboard
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:-callboard}
      POSTGRES_DB: callboard
    volumes: ["postgres:/var/lib/postgresql/data"]
    healthcheck:
      test: ["CMD", "pg_isready", "--username", "callboard", "--host", "127.0.0.1"]
      interval: 1s
      timeout: 2s
      retries: 60

  # Creates a CA on the first run and renews the nodes' certificate on every run. Only the image's user can read the keys.
  certs:
    <<: *image
    command: ["certs", "/data", "--renew", "--host", "node1,node2,node3"]
    volumes: ["certs:/data"]

  node1:
    <<: *node
    hostname: node1
    environment:
      <<: *node-environment
      CALLBOARD__LISTEN__ADVERTISE: node1:7070
      CALLBOARD__LISTEN__ADVERTISE_PEER: node1:7072
    ports: ["127.0.0.1:7070:7070"]
    volumes: ["node1:/data", "certs:/certs:ro"]

  node2:
    <<: *node
    hostname: node2
    environment:
      <<: *node-environment
      CALLBOARD__LISTEN__ADVERTISE: node2:7070
      CALLBOARD__LISTEN__ADVERTISE_PEER: node2:7072
    ports: ["127.0.0.1:7170:7070"]
    volumes: ["node2:/data", "certs:/certs:ro"]

  node3:
    <<: *node
    hostname: node3
    environment:
      <<: *node-environment
      CALLBOARD__LISTEN__ADVERTISE: node3:7070
      CALLBOARD__LISTEN__ADVERTISE_PEER: node3:7072
    ports: ["127.0.0.1:7270:7070"]
    volumes: ["node3:/data", "certs:/certs:ro"]

  typescript:
    <<: *host
    image: ${CALLBOARD_IMAGE:-callboard}-host-typescript
    build:
      context: ..
      dockerfile: docker/hosts.Dockerfile
      target: typescript
      args:
        NODE_BASE: ${CALLBOARD_NODE_BASE:-node:26-bookworm-slim}
        TYPESCRIPT: ${CALLBOARD_TYPESCRIPT:-typescript-source}

  python:
    <<: *host
    image: ${CALLBOARD_IMAGE:-callboard}-host-python
    build:
      context: ..
      dockerfile: docker/hosts.Dockerfile
      target: python
      args:
        PYTHON_BASE: ${CALLBOARD_PYTHON_BASE:-python:3.15-slim-bookworm}
        PYTHON: ${CALLBOARD_PYTHON:-python-source}

  java:
    <<: *host
    image: ${CALLBOARD_IMAGE:-callboard}-host-java
    build:
      context: ..
      dockerfile: docker/hosts.Dockerfile
      target: java
      args:
        MAVEN_BASE: ${CALLBOARD_MAVEN_BASE:-maven:3.10-eclipse-temurin-25}
        JAVA_BASE: ${CALLBOARD_JAVA_BASE:-eclipse-temurin:25-jre}
        JAVA: ${CALLBOARD_JAVA:-java-source}

volumes:
  postgres:
  certs:
  node1:
  node2:
  node3:
