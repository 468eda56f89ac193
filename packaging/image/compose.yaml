# Three nodes, which keep serving while any one of them is down:
#
#   docker compose -f packaging/image/compose.yaml up --wait
#
# Clients on this machine connect to localhost:19092, and those in other containers to ottla-1:9092.
# The console is at http://localhost:9680, and the REST proxy at http://localhost:8082. Every node serves the schema registry on
# its port 8081, and the first one also at http://localhost:8081.
# Nothing asks for a login, so the ports are published only on localhost.
name: ottla

x-node: &node
  # The image is on no registry: `docker load` it, or build it from the Containerfile.
  image: ottla:0.1.0
  pull_policy: never
  restart: unless-stopped
  # A node hands its leaderships to the others before it stops.
  stop_grace_period: 1m
  # Podman ignores the health check in the image.
  healthcheck:
    test: [CMD, /etc/kafka/docker/healthcheck]
    interval: 5s
    start_period: 5m

x-settings: &settings
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@ottla-1:9093,2@ottla-2:9093,3@ottla-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_INTER_BROKER_LISTENER_NAME: CONTAINERS
  KAFKA_LISTENERS: CONTAINERS://:9092,CONTROLLER://:9093,HOST://:9094
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTAINERS:PLAINTEXT,CONTROLLER:PLAINTEXT,HOST:PLAINTEXT
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  KAFKA_OTTLA_REGISTRY_LISTENER: 0.0.0.0:8081

services:
  ottla-1:
    <<: *node
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: CONTAINERS://ottla-1:9092,HOST://localhost:19092
      KAFKA_OTTLA_CONSOLE_LISTENER: 0.0.0.0:9680
      KAFKA_OTTLA_PROXY_LISTENER: 0.0.0.0:8082
    ports: ["127.0.0.1:19092:9094", "127.0.0.1:9680:9680", "127.0.0.1:8081:8081", "127.0.0.1:8082:8082"]
    volumes: ["data-1:/var/lib/kafka/data"]
  ottla-2:
    <<: *node
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: CONTAINERS://ottla-2:9092,HOST://localhost:29092
    ports: ["127.0.0.1:29092:9094"]
    volumes: ["data-2:/var/lib/kafka/data"]
  ottla-3:
    <<: *node
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: CONTAINERS://ottla-3:9092,HOST://localhost:39092
    ports: ["127.0.0.1:39092:9094"]
    volumes: ["data-3:/var/lib/kafka/data"]

volumes:
  data-1:
  data-2:
  data-3:
