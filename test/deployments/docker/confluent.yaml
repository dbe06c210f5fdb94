# The traits of Confluent's all-in-one: one combined node with its data inside the container and listeners bound to its
# host name, a registry, Connect, a proxy with KAFKA_ variables, and a shell that names no broker.
x-idle: &idle
  image: ${IMAGE}
  stop_signal: SIGKILL
  command: [sleep, infinity]

services:
  broker:
    image: ${IMAGE}
    container_name: ${COMPOSE_PROJECT_NAME}-broker
    hostname: broker
    ports: ["127.0.0.1:${PORT_1}:9092"]
    env_file: small.env
    environment:
      CLUSTER_ID: Y29ycHVzLWFsbC1pbi1vbg
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@broker:29093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_LISTENERS: PLAINTEXT://broker:29092,PLAINTEXT_HOST://:9092,CONTROLLER://broker:29093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker:29092,PLAINTEXT_HOST://localhost:${PORT_1}
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
      KAFKA_LOG_DIRS: /tmp/kraft-combined-logs
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_JMX_PORT: 9101
  schema-registry:
    image: ${REGISTRY_IMAGE}
    hostname: schema-registry
    restart: unless-stopped
    depends_on: [broker]
    environment:
      SCHEMA_REGISTRY_HOST_NAME: schema-registry
      SCHEMA_REGISTRY_LISTENERS: http://0.0.0.0:8081
      SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS: broker:29092
      SCHEMA_REGISTRY_KAFKASTORE_TOPIC_REPLICATION_FACTOR: 1
  connect:
    image: ${IMAGE}
    hostname: connect
    depends_on: [broker]
    environment:
      CONNECT_BOOTSTRAP_SERVERS: broker:29092
      CONNECT_REST_ADVERTISED_HOST_NAME: connect
      CONNECT_GROUP_ID: workers
      CONNECT_PLUGIN_DISCOVERY: service_load
      CONNECT_KEY_CONVERTER: org.apache.kafka.connect.storage.StringConverter
      CONNECT_VALUE_CONVERTER: org.apache.kafka.connect.storage.StringConverter
      CONNECT_CONFIG_STORAGE_TOPIC: workers-config
      CONNECT_CONFIG_STORAGE_REPLICATION_FACTOR: 1
      CONNECT_STATUS_STORAGE_TOPIC: workers-status
      CONNECT_STATUS_STORAGE_REPLICATION_FACTOR: 1
      CONNECT_OFFSET_STORAGE_TOPIC: workers-offset
      CONNECT_OFFSET_STORAGE_REPLICATION_FACTOR: 1
      CONNECT_OFFSET_STORAGE_PARTITIONS: 1
  rest-proxy:
    <<: *idle
    environment: { KAFKA_REST_BOOTSTRAP_SERVERS: "broker:29092", KAFKA_REST_LISTENERS: "http://0.0.0.0:8082" }
  ksqldb-cli:
    image: ${IMAGE}
    entrypoint: /bin/sh
    tty: true
