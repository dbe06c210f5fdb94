# Apply this after rbac-read-only.yaml or rbac-recovery.yaml if Strimzi runs Kafka in namespace kafka.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: kdr-strimzi-read, namespace: kafka }
rules:
  # Know the nodes that have no pod, and see a pause, or a topic that kdr has left unmanaged.
  - { apiGroups: [kafka.strimzi.io], resources: [kafkas, kafkanodepools, kafkatopics], verbs: [list] }
  - { apiGroups: [core.strimzi.io], resources: [strimzipodsets], verbs: [list] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: kdr-strimzi-read, namespace: kafka }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: kdr-strimzi-read }
subjects:
  - { kind: ServiceAccount, name: kdr-read-only, namespace: kafka }
  - { kind: ServiceAccount, name: kdr-recovery, namespace: kafka }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: kdr-strimzi-recovery, namespace: kafka }
rules:
  # Pause, hold nodes down, and raise the size of a pool's volumes.
  - { apiGroups: [kafka.strimzi.io], resources: [kafkas, kafkas/status, kafkanodepools], verbs: [patch] }
  - { apiGroups: [core.strimzi.io], resources: [strimzipodsets], verbs: [patch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: kdr-strimzi-recovery, namespace: kafka }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: kdr-strimzi-recovery }
subjects: [{ kind: ServiceAccount, name: kdr-recovery, namespace: kafka }]
---
# Optional, and bound to no account here. Without it kdr prints the command that restarts the Cluster Operator.
# To find the operator in another namespace, and to restart it in namespace strimzi:
#   kubectl create clusterrolebinding kdr-find-operator --clusterrole=kdr-find-operator --serviceaccount=kafka:kdr-recovery
#   kubectl -n strimzi create rolebinding kdr --clusterrole=kdr-restart-operator --serviceaccount=kafka:kdr-recovery
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: kdr-find-operator }
rules:
  - { apiGroups: [apps], resources: [deployments], verbs: [list] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: kdr-restart-operator }
rules:
  - { apiGroups: [""], resources: [pods], verbs: [list, delete] }
  - { apiGroups: [apps], resources: [deployments/scale], verbs: [update] }
