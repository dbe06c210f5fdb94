# Kafka on KRaft, as kafka-production-deployment.yaml is on ZooKeeper:
#   kubectl apply -f deploy/kafka-production-deployment-kraft.yaml
#
# Three controllers, three brokers, one of each per Kubernetes node, each on a volume that outlives its pod.
# Pod kafka-N is node N+1, controller-N is node 101+N. Set CLUSTER_ID to one of your own
# (kafka-storage random-uuid), in both places: a blank disk is formatted with it.
apiVersion: v1
kind: Namespace
metadata: { name: kafka }
---
# Pods that are not ready yet also get a DNS name: without it no quorum could form.
apiVersion: v1
kind: Service
metadata: { name: controller-headless, namespace: kafka, labels: { app: controller } }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: controller }
  ports: [{ name: controller, port: 9093 }]
---
apiVersion: v1
kind: Service
metadata: { name: kafka-service, namespace: kafka, labels: { app: kafka } }
spec:
  selector: { app: kafka }
  ports: [{ name: kafka, port: 9092 }]
---
apiVersion: v1
kind: Service
metadata: { name: kafka-headless, namespace: kafka, labels: { app: kafka } }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: kafka }
  ports: [{ name: kafka, port: 9092 }]
---
# kubectl drain may evict one of these pods at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: controller, namespace: kafka }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: controller } }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: kafka, namespace: kafka }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: kafka } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: controller, namespace: kafka, labels: { app: controller } }
spec:
  serviceName: controller-headless
  replicas: 3
  podManagementPolicy: OrderedReady
  persistentVolumeClaimRetentionPolicy: { whenScaled: Retain, whenDeleted: Retain }
  selector: { matchLabels: { app: controller } }
  template:
    metadata: { labels: { app: controller } }
    spec:
      terminationGracePeriodSeconds: 60
      # Without it a service called kafka-service puts KAFKA_SERVICE_… among the variables that are Kafka's settings.
      enableServiceLinks: false
      securityContext: { runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000 }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { app: controller } } }
      containers:
        - name: controller
          image: apache/kafka:4.4.0
          command:
            - bash
            - -c
            - |
              until getent hosts "$HOSTNAME.controller-headless" > /dev/null; do sleep 1; done
              export KAFKA_NODE_ID=$((${HOSTNAME##*-} + 101))
              exec /etc/kafka/docker/run
          ports: [{ name: controller, containerPort: 9093 }]
          env:
            - { name: CLUSTER_ID, value: AZLgTb-wRhqDUQ2rV5yJxw }
            - { name: KAFKA_PROCESS_ROLES, value: controller }
            - name: KAFKA_CONTROLLER_QUORUM_VOTERS
              value: 101@controller-0.controller-headless:9093,102@controller-1.controller-headless:9093,103@controller-2.controller-headless:9093
            - { name: KAFKA_LISTENERS, value: "CONTROLLER://0.0.0.0:9093" }
            - { name: KAFKA_CONTROLLER_LISTENER_NAMES, value: CONTROLLER }
            - { name: KAFKA_LISTENER_SECURITY_PROTOCOL_MAP, value: "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT" }
            - { name: KAFKA_LOG_DIRS, value: /var/lib/kafka/data }
            # Topics are created by the controllers, with their defaults.
            - { name: KAFKA_AUTO_CREATE_TOPICS_ENABLE, value: "false" }
            - { name: KAFKA_UNCLEAN_LEADER_ELECTION_ENABLE, value: "false" }
            - { name: KAFKA_NUM_PARTITIONS, value: "12" }
            - { name: KAFKA_DEFAULT_REPLICATION_FACTOR, value: "3" }
            - { name: KAFKA_MIN_INSYNC_REPLICAS, value: "2" }
            - { name: KAFKA_BROKER_SESSION_TIMEOUT_MS, value: "9000" }
            - { name: KAFKA_AUTO_LEADER_REBALANCE_ENABLE, value: "true" }
            - { name: KAFKA_HEAP_OPTS, value: -Xms1G -Xmx1G }
          resources: { requests: { cpu: 250m, memory: 1536Mi }, limits: { memory: 2Gi } }
          # It must not ask for a quorum: controller-1 is only created when controller-0 is ready.
          readinessProbe: { tcpSocket: { port: controller }, periodSeconds: 5 }
          volumeMounts:
            # A subfolder, because Kafka takes the lost+found of many file systems for a partition.
            - { name: data, mountPath: /var/lib/kafka/data, subPath: data }
  volumeClaimTemplates:
    - metadata: { name: data, labels: { app: controller } }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 10Gi } } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: kafka, namespace: kafka, labels: { app: kafka } }
spec:
  serviceName: kafka-headless
  replicas: 3
  podManagementPolicy: OrderedReady
  # The data survives scaling down and up again.
  persistentVolumeClaimRetentionPolicy: { whenScaled: Retain, whenDeleted: Retain }
  selector: { matchLabels: { app: kafka } }
  template:
    metadata: { labels: { app: kafka } }
    spec:
      # A controlled shutdown may take as long as it takes leaders to move: the default of 30 s kills it half-way.
      terminationGracePeriodSeconds: 120
      # Without it a service called kafka-service puts KAFKA_SERVICE_… among the variables that are Kafka's settings.
      enableServiceLinks: false
      securityContext: { runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000 }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { app: kafka } } }
      containers:
        - name: kafka
          image: apache/kafka:4.4.0
          command:
            - bash
            - -c
            - |
              advertised=$HOSTNAME.kafka-headless.$NAMESPACE.svc.cluster.local
              until getent hosts "$advertised" > /dev/null; do sleep 1; done
              export KAFKA_NODE_ID=$((${HOSTNAME##*-} + 1))
              export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://$advertised:9092
              exec /etc/kafka/docker/run
          ports:
            - { name: kafka, containerPort: 9092 }
            - { name: jmx, containerPort: 9999 }
          env:
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: CLUSTER_ID, value: AZLgTb-wRhqDUQ2rV5yJxw }
            - { name: KAFKA_PROCESS_ROLES, value: broker }
            - name: KAFKA_CONTROLLER_QUORUM_VOTERS
              value: 101@controller-0.controller-headless:9093,102@controller-1.controller-headless:9093,103@controller-2.controller-headless:9093
            - { name: KAFKA_CONTROLLER_LISTENER_NAMES, value: CONTROLLER }
            - { name: KAFKA_LISTENERS, value: "PLAINTEXT://0.0.0.0:9092" }
            - { name: KAFKA_LISTENER_SECURITY_PROTOCOL_MAP, value: "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT" }
            - { name: KAFKA_INTER_BROKER_LISTENER_NAME, value: PLAINTEXT }
            - { name: KAFKA_LOG_DIRS, value: /var/lib/kafka/data }
            - { name: KAFKA_BROKER_SESSION_TIMEOUT_MS, value: "9000" }
            # For topics that a broker would create by itself.
            - { name: KAFKA_AUTO_CREATE_TOPICS_ENABLE, value: "false" }
            - { name: KAFKA_DEFAULT_REPLICATION_FACTOR, value: "3" }
            - { name: KAFKA_MIN_INSYNC_REPLICAS, value: "2" }
            - { name: KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR, value: "3" }
            - { name: KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS, value: "50" }
            - { name: KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR, value: "3" }
            - { name: KAFKA_TRANSACTION_STATE_LOG_MIN_ISR, value: "2" }
            - { name: KAFKA_TRANSACTION_STATE_LOG_NUM_PARTITIONS, value: "50" }
            - { name: KAFKA_COMPRESSION_TYPE, value: snappy }
            # Unset it before you run a Kafka tool in this pod: the tool would fail because the port is taken.
            - { name: JMX_PORT, value: "9999" }
            - { name: KAFKA_HEAP_OPTS, value: -Xms2G -Xmx2G }
          resources: { requests: { cpu: 500m, memory: 3Gi }, limits: { memory: 4Gi } }
          # No liveness probe: it would kill brokers that are recovering their logs.
          readinessProbe: { tcpSocket: { port: kafka }, periodSeconds: 5 }
          volumeMounts:
            # A subfolder, because Kafka takes the lost+found of many file systems for a partition.
            - { name: data, mountPath: /var/lib/kafka/data, subPath: data }
  volumeClaimTemplates:
    - metadata: { name: data, labels: { app: kafka } }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 100Gi } } }
