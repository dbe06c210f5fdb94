# Apply this after rbac-recovery.yaml if `kdr recover` may keep the volumes of a namespace or of volume claims that are
# being deleted, and bind kept volumes again. Volumes belong to no namespace, so this lets kdr change every volume of the
# Kubernetes cluster. Without it, kdr prints the command for an administrator.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: kdr-kafka-keep-volumes }
rules:
  - { apiGroups: [""], resources: [persistentvolumes], verbs: [patch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: kdr-kafka-keep-volumes }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: kdr-kafka-keep-volumes }
subjects: [{ kind: ServiceAccount, name: kdr-recovery, namespace: kafka }]
