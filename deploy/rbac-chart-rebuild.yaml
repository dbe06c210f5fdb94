# Apply this after rbac-recovery.yaml if `kdr recover complete-loss` rebuilds a Helm release in namespace kafka.
# The manifests of a chart also have these kinds. It grants every Secret of the namespace: delete it after the rebuild.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: kdr-chart-rebuild, namespace: kafka }
rules:
  - { apiGroups: [""], resources: [secrets, serviceaccounts], verbs: [get, create, patch] }
  - { apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [get, create, patch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: kdr-chart-rebuild, namespace: kafka }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: kdr-chart-rebuild }
subjects: [{ kind: ServiceAccount, name: kdr-recovery, namespace: kafka }]
