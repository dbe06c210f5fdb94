# The traits of manifests that a team wrote itself: its own labels, the settings in a ConfigMap and in --override.
apiVersion: v1
kind: ConfigMap
metadata: { name: bus }
data:
  node.properties: |
    node.id=1
    process.roles=broker,controller
    controller.quorum.voters=1@localhost:9093
    controller.listener.names=CONTROLLER
    listeners=PLAINTEXT://:9092,CONTROLLER://:9093
    log.dirs=/var/lib/kafka/data/logs
    offsets.topic.replication.factor=1
    offsets.topic.num.partitions=3
    log.cleaner.dedupe.buffer.size=2097152
---
apiVersion: v1
kind: Service
metadata: { name: bus }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { part: bus }
  ports: [{ port: 9092 }]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: bus }
spec:
  serviceName: bus
  replicas: 1
  selector: { matchLabels: { part: bus } }
  template:
    metadata: { labels: { part: bus } }
    spec:
      securityContext: { runAsUser: 1000, fsGroup: 0 }
      containers:
        - name: main
          image: kdr.local/kafka:4.4.0
          command:
            - bash
            - -c
            - |
              kafka-storage format -g -t q1Sh-9_ISia_zwGINzRvyQ -c /mnt/own/node.properties
              exec kafka-server-start /mnt/own/node.properties --override advertised.listeners=PLAINTEXT://$HOSTNAME.bus:9092
          resources: { requests: { cpu: 200m } }
          volumeMounts:
            - { name: data, mountPath: /var/lib/kafka/data }
            - { name: settings, mountPath: /mnt/own }
      volumes: [{ name: settings, configMap: { name: bus } }]
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
