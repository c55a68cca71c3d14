# Kafka, RabbitMQ, one node, a connector process and the example's host. See README.md.
#
# The node and Kafka have no authentication, so no port is published. docker/compose.yaml shows a secured cluster.
x-callboard: &callboard
  build: {context: ../.., dockerfile: docker/Dockerfile}
  init: true

x-python: &python
  build: {context: ../.., dockerfile: examples/kafka-orders/Dockerfile}
  init: true

services:
  kafka:
    image: apache/kafka:4.1.1
    environment:
      KAFKA_NODE_ID: "1"
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LISTENERS: PLAINTEXT://kafka:9092,CONTROLLER://localhost:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9093
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: "1"

  rabbitmq:
    image: rabbitmq:4.2
    environment:
      RABBITMQ_DEFAULT_VHOST: shop
      RABBITMQ_DEFAULT_USER: app
      RABBITMQ_DEFAULT_PASS: example-password

  node:
    <<: *callboard
    command: [serve, --insecure]
    environment:
      CALLBOARD__LISTEN__ADVERTISE: node:7070
    volumes: ["./connectors.yaml:/connectors.yaml:ro"]

  connect:
    <<: *callboard
    entrypoint: [callboard-connect]
    command: ["--allow-host=kafka:9092", "--allow-host=rabbitmq:5672"]
    environment:
      CALLBOARD_SERVER: node:7070
      CALLBOARD_SECRET_RABBITMQ_PASSWORD: example-password
    # The image's health check is that of a node.
    healthcheck: {disable: true}
    depends_on:
      node: {condition: service_healthy}

  host:
    <<: *python
    command: [python3, main.py]
    environment:
      CALLBOARD_SERVER: node:7070
    depends_on:
      node: {condition: service_healthy}

  # Runs only on demand, with `docker compose run`.
  shop:
    <<: *python
    profiles: [tools]
    entrypoint: [python3, shop.py]
    environment:
      KAFKA_BROKERS: kafka:9092
      RABBITMQ_URL: amqp://app:example-password@rabbitmq:5672/shop?connection_attempts=60
