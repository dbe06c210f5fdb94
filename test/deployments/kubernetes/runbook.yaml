# The traits of the deployment that the runbook was written for: ordered StatefulSets with one pod on each Kubernetes
# node, ids that an init container computes, two claims for ZooKeeper, TLS between the brokers, and an exported JMX_PORT.
apiVersion: v1
kind: Service
metadata: { name: zookeeper-headless }
spec: { clusterIP: None, publishNotReadyAddresses: true, selector: { app: zookeeper }, ports: [{ port: 2181 }] }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: zookeeper }
spec:
  serviceName: zookeeper-headless
  replicas: 3
  selector: &own { matchLabels: { app: zookeeper } }
  volumeClaimTemplates:
    - metadata: { name: zookeeper-data }
      spec: &claim { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
    - { metadata: { name: zookeeper-log }, spec: *claim }
  template:
    metadata: { labels: { app: zookeeper } }
    spec:
      securityContext: { runAsUser: 1000, fsGroup: 0 }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution: [{ labelSelector: *own, topologyKey: kubernetes.io/hostname }]
      initContainers:
        - name: id
          image: kdr.local/tools:1
          command: [sh, -c, 'expr "${HOSTNAME##*-}" + 1 > /data/myid']
          volumeMounts: [{ name: zookeeper-data, mountPath: /data }]
      containers:
        - name: zookeeper
          image: confluentinc/cp-zookeeper:7.5.3
          # It binds to the address of its own name, which has to be known first.
          command:
            - bash
            - -c
            - |
              until getent hosts "$HOSTNAME.zookeeper-headless" > /dev/null; do sleep 1; done
              ZOOKEEPER_SERVER_ID=$(< /var/lib/zookeeper/data/myid) exec run
          ports:
            - { name: client, containerPort: 2181 }
            - { name: server, containerPort: 2888 }
            - { name: leader-election, containerPort: 3888 }
            - { name: jmx, containerPort: 9999 }
          env:
            - { name: ZOOKEEPER_CLIENT_PORT, value: "2181" }
            - { name: ZOOKEEPER_4LW_COMMANDS_WHITELIST, value: "conf,mntr,ruok,stat" }
            - name: ZOOKEEPER_SERVERS
              value: zookeeper-0.zookeeper-headless:2888:3888;zookeeper-1.zookeeper-headless:2888:3888;zookeeper-2.zookeeper-headless:2888:3888
            - { name: KAFKA_HEAP_OPTS, value: -Xmx64M -Dzookeeper.electionPortBindRetry=0 }
          resources: { requests: { cpu: 100m } }
          readinessProbe: { tcpSocket: { port: client }, periodSeconds: 3 }
          volumeMounts:
            - { name: zookeeper-data, mountPath: /var/lib/zookeeper/data }
            - { name: zookeeper-log, mountPath: /var/lib/zookeeper/log }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: kafka-config }
data: { server.properties: "# Mounted, and not read by the image.\nmin.insync.replicas=2\n" }
---
apiVersion: v1
kind: Service
metadata: { name: kafka-headless }
spec: { clusterIP: None, selector: { app: kafka }, ports: [{ name: internal, port: 9092 }, { name: ssl, port: 9093 }] }
---
apiVersion: v1
kind: Service
metadata: { name: kafka-service }
spec: { selector: { app: kafka }, ports: [{ name: internal, port: 9092 }, { name: ssl, port: 9093 }] }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: kafka }
spec:
  serviceName: kafka-headless
  replicas: 3
  selector: &own { matchLabels: { app: kafka } }
  volumeClaimTemplates:
    - metadata: { name: kafka-data }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
  template:
    metadata: { labels: { app: kafka } }
    spec:
      securityContext: { runAsUser: 1000, fsGroup: 0 }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution: [{ labelSelector: *own, topologyKey: kubernetes.io/hostname }]
      volumes:
        - { name: id, emptyDir: {} }
        - { name: kafka-config, configMap: { name: kafka-config } }
        - { name: kafka-secrets, secret: { secretName: kafka-tls } }
      initContainers:
        - name: id-and-zookeeper
          image: confluentinc/cp-kafka:7.5.3
          command:
            - bash
            - -c
            - echo $((${HOSTNAME##*-} + 1)) > /id/id; until (< /dev/tcp/zookeeper-2.zookeeper-headless/2181); do sleep 2; done
          volumeMounts: [{ name: id, mountPath: /id }]
      containers:
        - name: kafka
          image: confluentinc/cp-kafka:7.5.3
          command: [bash, -c, "KAFKA_BROKER_ID=$(< /id/id) exec run"]
          ports:
            - { name: internal, containerPort: 9092 }
            - { name: ssl, containerPort: 9093 }
            - { name: jmx, containerPort: 9101 }
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - name: KAFKA_ZOOKEEPER_CONNECT
              value: zookeeper-0.zookeeper-headless:2181,zookeeper-1.zookeeper-headless:2181,zookeeper-2.zookeeper-headless:2181
            - { name: KAFKA_LISTENERS, value: "INTERNAL://:9092,SSL://:9093" }
            - {
                name: KAFKA_ADVERTISED_LISTENERS,
                value: "INTERNAL://$(POD).kafka-headless:9092,SSL://$(POD).kafka-headless:9093",
              }
            - { name: KAFKA_LISTENER_SECURITY_PROTOCOL_MAP, value: "INTERNAL:PLAINTEXT,SSL:SSL" }
            - { name: KAFKA_INTER_BROKER_LISTENER_NAME, value: SSL }
            - { name: KAFKA_SSL_KEYSTORE_TYPE, value: PEM }
            - { name: KAFKA_SSL_KEYSTORE_LOCATION, value: /etc/kafka/secrets/broker.pem }
            - { name: KAFKA_SSL_TRUSTSTORE_TYPE, value: PEM }
            - { name: KAFKA_SSL_TRUSTSTORE_LOCATION, value: /etc/kafka/secrets/broker.pem }
            - { name: KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM, value: "" }
            - { name: KAFKA_DEFAULT_REPLICATION_FACTOR, value: "3" }
            - { name: KAFKA_MIN_INSYNC_REPLICAS, value: "2" }
            - { name: KAFKA_AUTO_CREATE_TOPICS_ENABLE, value: "false" }
            - { name: KAFKA_COMPRESSION_TYPE, value: snappy }
            - { name: KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS, value: "3" }
            - { name: KAFKA_LOG_CLEANER_DEDUPE_BUFFER_SIZE, value: "4194304" }
            - { name: JMX_PORT, value: "9101" }
            - {
                name: KAFKA_HEAP_OPTS,
                value: "-Xmx256m -Xms128m -XX:+UnlockDiagnosticVMOptions -XX:-BytecodeVerificationRemote",
              }
          resources: { requests: { cpu: 200m } }
          readinessProbe: { tcpSocket: { port: internal }, periodSeconds: 3 }
          livenessProbe: { tcpSocket: { port: internal }, initialDelaySeconds: 240 }
          volumeMounts:
            - { name: id, mountPath: /id }
            - { name: kafka-data, mountPath: /var/lib/kafka/data }
            - { name: kafka-config, mountPath: /etc/kafka/kafka-config }
            - { name: kafka-secrets, mountPath: /etc/kafka/secrets, readOnly: true }
---
apiVersion: v1
kind: Service
metadata: { name: schema-registry-service }
spec: { selector: { app: schema-registry }, ports: [{ port: 8081 }] }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: schema-registry }
spec:
  selector: { matchLabels: { app: schema-registry } }
  template:
    metadata: { labels: { app: schema-registry } }
    spec:
      initContainers:
        - name: wait-for-kafka
          image: confluentinc/cp-kafka:7.5.3
          command: [bash, -c, "until (< /dev/tcp/kafka-2.kafka-headless/9092); do sleep 2; done"]
      containers:
        - name: schema-registry
          image: confluentinc/cp-schema-registry:7.5.3
          ports: [{ containerPort: 8081 }]
          env:
            - { name: SCHEMA_REGISTRY_HOST_NAME, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
            - { name: SCHEMA_REGISTRY_LISTENERS, value: "http://0.0.0.0:8081" }
            - { name: SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS, value: "kafka-service:9092" }
            - { name: SCHEMA_REGISTRY_KAFKASTORE_TIMEOUT_MS, value: "5000" }
          resources: { requests: { cpu: 50m } }
          readinessProbe: { httpGet: { path: /subjects, port: 8081 }, periodSeconds: 5, timeoutSeconds: 5 }
