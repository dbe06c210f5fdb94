# Apply this after rbac-recovery.yaml if `kdr backup … --in-cluster` may start Jobs of kdr in namespace kafka.
# The Jobs themselves run as the service account kdr-backup: kdr readiness install workers prints that.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: kdr-workers, namespace: kafka }
rules:
  - { apiGroups: [batch], resources: [jobs], verbs: [create, get, list, delete] }
  # Follow the workers, and say why one does not start.
  - { apiGroups: [""], resources: [pods, events, persistentvolumeclaims], verbs: [list] }
  - { apiGroups: [""], resources: [pods/log], verbs: [get] }
  # Give the workers a CPU limit where the namespace demands one.
  - { apiGroups: [""], resources: [resourcequotas, limitranges], verbs: [list] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: kdr-workers, namespace: kafka }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: kdr-workers }
subjects: [{ kind: ServiceAccount, name: kdr-recovery, namespace: kafka }]
