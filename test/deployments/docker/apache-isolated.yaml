# The traits of Apache's example with dedicated controllers: those of the combined one, controllers without a host name
# or a container name, and kafka-1 is broker 4.
x-node: &node
  image: ${IMAGE}
  env_file: small.env
x-settings: &settings
  CLUSTER_ID: Y29ycHVzLW9mLWFwYWNoZQ
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@controller-1:9093,2@controller-2:9093,3@controller-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LOG_DIRS: /tmp/kraft-combined-logs
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
x-controller: &controller
  <<: *settings
  KAFKA_PROCESS_ROLES: controller
  KAFKA_LISTENERS: CONTROLLER://:9093
x-broker: &broker
  <<: *settings
  KAFKA_PROCESS_ROLES: broker
  KAFKA_LISTENERS: PLAINTEXT://:19092,PLAINTEXT_HOST://:9092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT

services:
  controller-1:
    <<: *node
    environment: { <<: *controller, KAFKA_NODE_ID: 1 }
  controller-2:
    <<: *node
    environment: { <<: *controller, KAFKA_NODE_ID: 2 }
  controller-3:
    <<: *node
    environment: { <<: *controller, KAFKA_NODE_ID: 3 }
  kafka-1:
    <<: *node
    container_name: ${COMPOSE_PROJECT_NAME}-kafka-1
    hostname: kafka-1
    ports: ["127.0.0.1:${PORT_1}:9092"]
    environment:
      <<: *broker
      KAFKA_NODE_ID: 4
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-1:19092,PLAINTEXT_HOST://localhost:${PORT_1}
  kafka-2:
    <<: *node
    container_name: ${COMPOSE_PROJECT_NAME}-kafka-2
    hostname: kafka-2
    ports: ["127.0.0.1:${PORT_2}:9092"]
    environment:
      <<: *broker
      KAFKA_NODE_ID: 5
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-2:19092,PLAINTEXT_HOST://localhost:${PORT_2}
  kafka-3:
    <<: *node
    container_name: ${COMPOSE_PROJECT_NAME}-kafka-3
    hostname: kafka-3
    ports: ["127.0.0.1:${PORT_3}:9092"]
    environment:
      <<: *broker
      KAFKA_NODE_ID: 6
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-3:19092,PLAINTEXT_HOST://localhost:${PORT_3}
