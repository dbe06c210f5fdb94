# Some objects of ../first, changed: fields are removed, items reordered, and one source of a volume replaces another.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kafka
  labels: { app: kafka }
  annotations: { since: 2024-01-15, window: null }
spec:
  replicas: 0
  serviceName: kafka
  selector: { matchLabels: { app: kafka } }
  template:
    metadata: { labels: { app: kafka } }
    spec:
      containers:
        - name: kafka
          image: kdr.local/tools:1
          env:
            - { name: FIRST, value: "1" }
            - { name: KAFKA_HEAP_OPTS, value: -Xmx2g }
          readinessProbe:
            exec: { command: ["true"] }
        - name: twice
          image: kdr.local/tools:1
          env:
            - { name: SET_TWICE, value: a }
            - { name: SET_TWICE, value: b }
      volumes:
        - name: scripts
          configMap: { name: scripts, defaultMode: 0555 }
        - name: scratch
          secret: { secretName: keys }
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
      from: [{ podSelector: { matchLabels: { app: shop } } }]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: others }
spec: { podSelector: {}, policyTypes: [Ingress] }
---
apiVersion: v1
kind: Service
metadata: { name: kafka }
spec:
  clusterIP: None
  selector: { app: kafka }
  ports: [{ name: kafka, port: 9092 }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: billing }
spec:
  replicas: 0
  strategy: { type: Recreate }
  selector: { matchLabels: { app: billing } }
  template:
    metadata: { labels: { app: billing } }
    spec:
      containers: [{ name: billing, image: kdr.local/tools:1, env: [{ name: B, value: b }, { name: A, value: a }] }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: kafka }
spec: { minAvailable: 2, selector: { matchLabels: { app: kafka } } }
---
apiVersion: v1
kind: Secret
metadata: { name: keys }
stringData: { password: battery-staple }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: "Kafka:Reader" }
rules: [{ apiGroups: [""], resources: [pods], verbs: [list] }]
---
apiVersion: SIDE.example.com/v1
kind: AccessList
metadata: { name: values }
spec:
  mode: allow
  large: [1]
  base: { a: 2 }
