# The traits of the runbook's compose file: ZooKeeper with two volumes each; four listeners on ports that differ by
# broker, with TLS between the brokers; JMX_PORT; a health check that never passes; many neighbours, one a one-shot.
x-zookeeper: &zookeeper
  image: ${IMAGE}
  restart: unless-stopped
  healthcheck: { test: [CMD, bash, -c, "echo ruok > /dev/tcp/localhost/2181"], interval: 10s, start_period: 5m }
x-ensemble: &ensemble
  ZOOKEEPER_CLIENT_PORT: 2181
  ZOOKEEPER_SERVERS: zookeeper-1:2888:3888;zookeeper-2:2888:3888;zookeeper-3:2888:3888
  ZOOKEEPER_4LW_COMMANDS_WHITELIST: mntr,conf,ruok
x-broker: &broker
  image: ${IMAGE}
  restart: unless-stopped
  env_file: small.env
  depends_on:
    zookeeper-1: { condition: service_healthy }
    zookeeper-2: { condition: service_healthy }
    zookeeper-3: { condition: service_healthy }
  # Only kafka-1 has this port.
  healthcheck: { test: [CMD, bash, -c, ": > /dev/tcp/localhost/29092"], interval: 20s }
x-settings: &settings
  KAFKA_ZOOKEEPER_CONNECT: zookeeper-1:2181,zookeeper-2:2181,zookeeper-3:2181
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL
  KAFKA_INTER_BROKER_LISTENER_NAME: SSL
  KAFKA_SSL_KEYSTORE_TYPE: PEM
  KAFKA_SSL_KEYSTORE_LOCATION: /etc/kafka/secrets/broker.pem
  KAFKA_SSL_TRUSTSTORE_TYPE: PEM
  KAFKA_SSL_TRUSTSTORE_LOCATION: /etc/kafka/secrets/broker.pem
  KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM: ""
  KAFKA_SASL_ENABLED_MECHANISMS: SCRAM-SHA-256
  KAFKA_LISTENER_NAME_SASL__SSL_SCRAM___SHA___256_SASL_JAAS_CONFIG: org.apache.kafka.common.security.scram.ScramLoginModule required;
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  KAFKA_COMPRESSION_TYPE: snappy
  KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
  JMX_PORT: 9101
x-idle: &idle
  image: ${IMAGE}
  stop_signal: SIGKILL
  command: [sleep, infinity]

services:
  zookeeper-1:
    <<: *zookeeper
    container_name: ${COMPOSE_PROJECT_NAME}-zookeeper-1
    hostname: zookeeper-1
    environment: { <<: *ensemble, ZOOKEEPER_SERVER_ID: 1 }
    volumes: ["snapshots-1:/var/lib/zookeeper/data", "transactions-1:/var/lib/zookeeper/log"]
  zookeeper-2:
    <<: *zookeeper
    container_name: ${COMPOSE_PROJECT_NAME}-zookeeper-2
    hostname: zookeeper-2
    environment: { <<: *ensemble, ZOOKEEPER_SERVER_ID: 2 }
    volumes: ["snapshots-2:/var/lib/zookeeper/data", "transactions-2:/var/lib/zookeeper/log"]
  zookeeper-3:
    <<: *zookeeper
    container_name: ${COMPOSE_PROJECT_NAME}-zookeeper-3
    hostname: zookeeper-3
    environment: { <<: *ensemble, ZOOKEEPER_SERVER_ID: 3 }
    volumes: ["snapshots-3:/var/lib/zookeeper/data", "transactions-3:/var/lib/zookeeper/log"]
  kafka-1:
    <<: *broker
    container_name: ${COMPOSE_PROJECT_NAME}-kafka-1
    hostname: kafka-1
    ports: ["127.0.0.1:${PORT_1}:9092"]
    environment:
      <<: *settings
      KAFKA_BROKER_ID: 1
      KAFKA_LISTENERS: PLAINTEXT://:29092,SSL://:29093,SASL_SSL://:29094,PLAINTEXT_HOST://:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-1:29092,SSL://kafka-1:29093,SASL_SSL://kafka-1:29094,PLAINTEXT_HOST://localhost:${PORT_1}
    volumes: ["data-1:/var/lib/kafka/data", "./secrets:/etc/kafka/secrets"]
  kafka-2:
    <<: *broker
    container_name: ${COMPOSE_PROJECT_NAME}-kafka-2
    hostname: kafka-2
    ports: ["127.0.0.1:${PORT_2}:9092"]
    environment:
      <<: *settings
      KAFKA_BROKER_ID: 2
      KAFKA_LISTENERS: PLAINTEXT://:29095,SSL://:29096,SASL_SSL://:29097,PLAINTEXT_HOST://:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-2:29095,SSL://kafka-2:29096,SASL_SSL://kafka-2:29097,PLAINTEXT_HOST://localhost:${PORT_2}
    volumes: ["data-2:/var/lib/kafka/data", "./secrets:/etc/kafka/secrets"]
  kafka-3:
    <<: *broker
    container_name: ${COMPOSE_PROJECT_NAME}-kafka-3
    hostname: kafka-3
    ports: ["127.0.0.1:${PORT_3}:9092"]
    environment:
      <<: *settings
      KAFKA_BROKER_ID: 3
      KAFKA_LISTENERS: PLAINTEXT://:29098,SSL://:29099,SASL_SSL://:29100,PLAINTEXT_HOST://:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-3:29098,SSL://kafka-3:29099,SASL_SSL://kafka-3:29100,PLAINTEXT_HOST://localhost:${PORT_3}
    volumes: ["data-3:/var/lib/kafka/data", "./secrets:/etc/kafka/secrets"]
  schema-registry:
    image: ${REGISTRY_IMAGE}
    hostname: schema-registry
    restart: unless-stopped
    depends_on: [kafka-1]
    environment:
      SCHEMA_REGISTRY_HOST_NAME: schema-registry
      SCHEMA_REGISTRY_LISTENERS: http://0.0.0.0:8081
      SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS: kafka-1:29092,kafka-2:29095,kafka-3:29098
  kafka-ui:
    <<: *idle
    environment: { KAFKA_CLUSTERS_0_BOOTSTRAPSERVERS: "kafka-1:29092", KAFKA_CLUSTERS_0_ZOOKEEPER: "zookeeper-1:2181" }
  kafka-manager:
    <<: *idle
    environment: { ZK_HOSTS: "zookeeper-1:2181" }
  kafka-mirrormaker:
    <<: *idle
    environment: { KAFKA_HEAP_OPTS: -Xmx512M }
  kafka-init:
    image: ${IMAGE}
    depends_on: [kafka-1]
    command: [bash, -c, "until : > /dev/tcp/kafka-1/29092; do sleep 2; done; echo kafka-1:29092 has its topics"]

networks:
  default: { name: "${COMPOSE_PROJECT_NAME}-kafka-network" }

volumes:
  snapshots-1:
  snapshots-2:
  snapshots-3:
  transactions-1:
  transactions-2:
  transactions-3:
  data-1:
  data-2:
  data-3:
