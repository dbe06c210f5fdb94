# No volume but those of the image, as in many tutorials. The first listener is advertised for a proxy that is not there.
services:
  kafka:
    image: ${IMAGE}
    env_file: small.env
    environment:
      CLUSTER_ID: Y29ycHVzLWFub255bW91cw
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:9093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_LISTENERS: PROXY://:9099,CLIENTS://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: PROXY://kafka:443,CLIENTS://kafka:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PROXY:PLAINTEXT,CLIENTS:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: PROXY
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
