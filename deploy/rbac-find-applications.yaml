# Apply this after rbac-recovery.yaml to let kdr search every namespace for the workloads that use Kafka. Without it,
# kdr says where it could not look, and goes on. It allows no change, but shows the settings of all pods and ConfigMaps.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: kdr-kafka-find-applications }
rules:
  - { apiGroups: [""], resources: [pods, services, configmaps], verbs: [list] }
  - { apiGroups: [apps], resources: [deployments, statefulsets, daemonsets], verbs: [list] }
  - { apiGroups: [batch], resources: [jobs, cronjobs], verbs: [list] }
  - { apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [list] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: kdr-kafka-find-applications }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: kdr-kafka-find-applications }
subjects: [{ kind: ServiceAccount, name: kdr-recovery, namespace: kafka }]
