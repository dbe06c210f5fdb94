# Apply this after rbac-recovery.yaml if `applications` names Deployments of another namespace, as shop/* or
# shop/deployment/billing. kdr scales them to 0 while it rebuilds Kafka, and back afterwards.
# Apply it once for each such namespace: replace every `namespace: shop`.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: kdr-applications, namespace: shop }
rules:
  # For a StatefulSet that `applications` names, add statefulsets here.
  - { apiGroups: [apps], resources: [deployments], verbs: [get, list, patch] }
  # See that the pods have stopped, and whether KEDA would start them again.
  - { apiGroups: [""], resources: [pods], verbs: [list] }
  - { apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [list] }
  # Optional: find the other workloads of this namespace that use Kafka.
  - { apiGroups: [""], resources: [services, configmaps], verbs: [list] }
  - { apiGroups: [apps], resources: [statefulsets, daemonsets], verbs: [list] }
  - { apiGroups: [batch], resources: [jobs, cronjobs], verbs: [list] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: kdr-applications, namespace: shop }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: kdr-applications }
subjects: [{ kind: ServiceAccount, name: kdr-recovery, namespace: kafka }]
