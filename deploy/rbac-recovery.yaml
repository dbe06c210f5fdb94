# For kdr recover in namespace kafka. Binds a ServiceAccount; to give it to a person instead:
#   kubectl -n kafka create rolebinding kdr-me --role=kdr-recovery --user=NAME
#   kubectl apply -f deploy/rbac-recovery.yaml
#   kubectl -n kafka create token kdr-recovery
# For another namespace, replace every `namespace: kafka`, and `kdr-kafka` where names must differ.
apiVersion: v1
kind: ServiceAccount
metadata: { name: kdr-recovery, namespace: kafka }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: kdr-recovery, namespace: kafka }
rules:
  # Look, as in rbac-read-only.yaml.
  - { apiGroups: [""], resources: [namespaces], verbs: [get] }
  - { apiGroups: [""], resources: [pods], verbs: [get, list] }
  - { apiGroups: [""], resources: [pods/log, services], verbs: [get] }
  - { apiGroups: [""], resources: [events, persistentvolumeclaims], verbs: [list] }
  - { apiGroups: [""], resources: [pods/portforward], verbs: [get, create] }
  - { apiGroups: [apps], resources: [statefulsets, deployments], verbs: [list] }
  - { apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [list] }
  # Restart a node: kdr deletes its pod, by UID, and the controller creates it again.
  - { apiGroups: [""], resources: [pods], verbs: [delete] }
  # Look at disks that no pod mounts, or put a copy of ZooKeeper's data on one: a pod of kdr mounts their claims, and is
  # removed again. kdr creates a missing claim.
  - { apiGroups: [""], resources: [pods, persistentvolumeclaims], verbs: [create] }
  # Optional: fit that pod to the namespace's limits, and check that no object selects the labels of diskPod.labels.
  - { apiGroups: [""], resources: [limitranges, services], verbs: [list] }
  - { apiGroups: [apps], resources: [daemonsets, replicasets], verbs: [list] }
  # Optional: reach the ReadWriteOncePod claims of a crashing pod, which no second pod may mount.
  - { apiGroups: [""], resources: [pods/ephemeralcontainers], verbs: [patch] }
  # Read disks in a pod, and run tools there.
  - { apiGroups: [""], resources: [pods/exec], verbs: [get, create] }
  # Scale up again what was scaled down.
  - { apiGroups: [apps], resources: [statefulsets/scale, deployments/scale], verbs: [update] }
  # Recreate a StatefulSet that has to start its pods in another order; its pods stay.
  - { apiGroups: [apps], resources: [statefulsets], verbs: [get, create, patch, delete] }
  # After a complete loss: find the applications that use Kafka and scale them to 0 and back, apply the manifests of the cluster
  # again, and delete claims whose volume is gone. Kinds besides these in your manifests, as NetworkPolicies, need the same verbs;
  # applications in other namespaces need rbac-applications.yaml there, and rbac-find-applications.yaml finds them.
  - { apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [list] }
  - { apiGroups: [batch], resources: [cronjobs], verbs: [list] }
  - { apiGroups: [""], resources: [configmaps], verbs: [get, create, patch] }
  - { apiGroups: [""], resources: [services], verbs: [create, patch] }
  - { apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [get, create, patch] }
  - { apiGroups: [apps], resources: [deployments], verbs: [get, create, patch] }
  - { apiGroups: [""], resources: [persistentvolumeclaims], verbs: [delete] }
  # Lock the cluster: one run at a time.
  - { apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, create, update] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: kdr-recovery, namespace: kafka }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: kdr-recovery }
subjects: [{ kind: ServiceAccount, name: kdr-recovery, namespace: kafka }]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: kdr-kafka-recovery }
rules:
  - { apiGroups: [""], resources: [nodes, persistentvolumes], verbs: [list] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: kdr-kafka-recovery }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: kdr-kafka-recovery }
subjects: [{ kind: ServiceAccount, name: kdr-recovery, namespace: kafka }]
