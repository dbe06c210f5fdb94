# The traits of Bitnami's cluster: KAFKA_CFG_ variables, ids from 0, brokers that advertise their container's id, ports
# that Docker chooses, and a volume above a data folder that no variable names.
x-node: &node
  image: ${IMAGE}
  env_file: small.env
  ports: ["127.0.0.1::9092"]
x-settings: &settings
  KAFKA_KRAFT_CLUSTER_ID: Y29ycHVzLW9mLWJpdG5hbQ
  KAFKA_CFG_PROCESS_ROLES: controller,broker
  KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 0@kafka-0:9093,1@kafka-1:9093,2@kafka-2:9093
  KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CFG_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
  KAFKA_CFG_ADVERTISED_LISTENERS: PLAINTEXT://:9092

services:
  kafka-0:
    <<: *node
    environment: { <<: *settings, KAFKA_CFG_NODE_ID: 0 }
    volumes: ["data_0:/bitnami/kafka"]
  kafka-1:
    <<: *node
    environment: { <<: *settings, KAFKA_CFG_NODE_ID: 1 }
    volumes: ["data_1:/bitnami/kafka"]
  kafka-2:
    <<: *node
    environment: { <<: *settings, KAFKA_CFG_NODE_ID: 2 }
    volumes: ["data_2:/bitnami/kafka"]

volumes:
  data_0: { driver: local }
  data_1: { driver: local }
  data_2: { driver: local }
