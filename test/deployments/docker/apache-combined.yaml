# The traits of Apache's example with combined nodes: data inside the containers, no restart policy, one replica of the
# group offsets, and an image from a variable that is set only for `up`.
x-node: &node
  image: ${IMAGE}
  env_file: small.env
x-settings: &settings
  CLUSTER_ID: Y29ycHVzLW9mLWFwYWNoZQ
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LOG_DIRS: /tmp/kraft-combined-logs
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_LISTENERS: PLAINTEXT://:19092,PLAINTEXT_HOST://:9092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT

services:
  kafka-1:
    <<: *node
    container_name: ${COMPOSE_PROJECT_NAME}-kafka-1
    hostname: kafka-1
    ports: ["127.0.0.1:${PORT_1}:9092"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-1:19092,PLAINTEXT_HOST://localhost:${PORT_1}
  kafka-2:
    <<: *node
    container_name: ${COMPOSE_PROJECT_NAME}-kafka-2
    hostname: kafka-2
    ports: ["127.0.0.1:${PORT_2}:9092"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-2:19092,PLAINTEXT_HOST://localhost:${PORT_2}
  kafka-3:
    <<: *node
    container_name: ${COMPOSE_PROJECT_NAME}-kafka-3
    hostname: kafka-3
    ports: ["127.0.0.1:${PORT_3}:9092"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-3:19092,PLAINTEXT_HOST://localhost:${PORT_3}
