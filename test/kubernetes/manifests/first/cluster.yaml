# SIDE stands for the namespace. Workloads have no pods, so the test takes seconds.
---
---
apiVersion: v1
kind: Namespace
metadata:
  name: SIDE
  labels: { team: streaming }
--- # the brokers
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kafka
  labels: &labels
    app: kafka
  annotations:
    since: 2024-01-15
    window: 1:30
    removed: later
spec:
  replicas: 0
  serviceName: kafka
  selector: { matchLabels: *labels }
  template:
    metadata:
      creationTimestamp: null
      labels:
        <<: *labels
        version: 3.5.2
    spec:
      automountServiceAccountToken: no
      enableServiceLinks: Off
      terminationGracePeriodSeconds: 1_000
      containers:
      - &kafka
        name: kafka
        image: kdr.local/tools:1
        command: [
        "sh", "-c", "echo one
        two"
        ]
        env:
        - { name: KAFKA_HEAP_OPTS, value: -Xmx1g }
        - { name: REMOVED, value: "on" }
        - { name: EMPTY, value: }
        resources:
          limits: { cpu: 0.5, memory: 1e9 }
        readinessProbe:
          tcpSocket: { port: 9092 }
      - <<: *kafka
        name: twice
        env:
        - { name: SET_TWICE, value: a }
        - { name: SET_TWICE, value: b }
      volumes:
      - name: scripts
        configMap: { name: scripts, defaultMode: 0755 }
      - name: keys
        secret: { secretName: keys, defaultMode: 0440, optional: yes }
      - name: scratch
  volumeClaimTemplates:
  - metadata: { name: data }
    spec:
      accessModes: [ReadWriteOnce]
      resources: { requests: { storage: 16Mi } }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: kafka }
spec:
  podSelector: { matchLabels: { app: kafka } }
  ingress:
  - ports: [{ port: 9092 }]
    from:
    - podSelector: { matchLabels: { app: billing } }
    - ipBlock: { cidr: 10.0.0.0/8, except: [10.1.0.0/16] }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: others }
spec: { podSelector: {}, policyTypes: [Ingress], ingress: [{}] }
---
apiVersion: v1
kind: LimitRange
metadata: { name: limits }
spec:
  limits:
  - { type: Container, default: { memory: 512Mi }, defaultRequest: { memory: 256Mi } }
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: scripts
  namespace: ""
  labels: { empty: }
  annotations: { empty: }
data:
  9092: kafka:9092
  on: a key that is true
  1.10: a key that is a number
  twice: first
  twice: second
  unset:
  run.sh: |
    #!/bin/sh
    echo "größer" > /dev/null && exit 0
---
apiVersion: v1
kind: Secret
metadata: { name: keys }
stringData: { password: correct-horse }
data: { keystore: AAEC/w== }
---
apiVersion: v1
kind: Service
metadata: { name: kafka }
spec:
  clusterIP: None
  selector: { app: kafka }
  ports:
  - { name: kafka, port: 9092, targetPort: kafka }
  - { name: metrics, port: 9404 }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: billing }
spec:
  replicas: 0
  selector: { matchLabels: { app: billing } }
  template:
    metadata: { labels: { app: billing } }
    spec:
      containers: [{ name: billing, image: kdr.local/tools:1, env: [{ name: A, value: a }, { name: B, value: b }] }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: kafka }
spec: { maxUnavailable: 34%, selector: { matchLabels: { app: kafka, removed: later } } }
---
apiVersion: batch/v1
kind: CronJob
metadata: { name: backup }
spec:
  schedule: 0 3 * * *
  suspend: y
  jobTemplate:
    spec:
      template:
        spec: { restartPolicy: Never, containers: [{ name: backup, image: kdr.local/tools:1 }] }
---
apiVersion: v1
kind: ServiceAccount
metadata: { name: kafka }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: "Kafka:Reader" }
rules: [{ apiGroups: [""], resources: [pods], verbs: [get] }]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: "Kafka:Reader" }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: "Kafka:Reader" }
subjects: [{ kind: ServiceAccount, name: kafka }]
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: { name: SIDE, namespace: SIDE }
provisioner: example.com/disks
allowVolumeExpansion: YES
---
apiVersion: v1
kind: Namespace
metadata: { name: SIDE-shop }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: client, namespace: SIDE-shop }
data: { servers: kafka:9092 }
