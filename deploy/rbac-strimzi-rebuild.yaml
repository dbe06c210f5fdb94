# For kdr recover complete-loss, if it builds a cluster of Strimzi again from a backup. It needs no other file.
# A deleted namespace takes its Roles with it, so these rules hold in every namespace, and include all Secrets.
# Bind them only for the time of a rebuild:
#   kubectl create clusterrolebinding kdr-strimzi-rebuild --clusterrole=kdr-strimzi-rebuild --user=NAME
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: kdr-strimzi-rebuild }
rules:
  # Look, reach the brokers, and lock the cluster.
  - { apiGroups: [""], resources: [pods, nodes, events], verbs: [list] }
  - { apiGroups: [""], resources: [pods, pods/log, services], verbs: [get] }
  - { apiGroups: [""], resources: [pods/portforward, pods/exec], verbs: [get, create] }
  - { apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [list] }
  - { apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, create, update] }
  # Stop the applications until the records are back.
  - { apiGroups: [apps], resources: [deployments, statefulsets], verbs: [get, list, patch] }
  - { apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [list] }
  # Create the saved objects, and set the cluster id and the node ids.
  - { apiGroups: [""], resources: [namespaces, configmaps, secrets], verbs: [get, create] }
  - { apiGroups: [kafka.strimzi.io], resources: [kafkas, kafkatopics], verbs: [list, create, patch] }
  - { apiGroups: [kafka.strimzi.io], resources: [kafkanodepools, kafkausers], verbs: [list, create] }
  - { apiGroups: [kafka.strimzi.io], resources: [kafkas/status, kafkanodepools/status], verbs: [patch] }
  # Bind kept volumes, and replace claims whose volume is gone.
  - { apiGroups: [""], resources: [persistentvolumes], verbs: [list, patch] }
  - { apiGroups: [""], resources: [persistentvolumeclaims], verbs: [list, create, delete] }
  - { apiGroups: [""], resources: [pods], verbs: [delete] }
  # If the resources were applied again: put the saved CAs back, and restart the pods.
  - { apiGroups: [""], resources: [secrets], verbs: [delete] }
  - { apiGroups: [apps], resources: [deployments], verbs: [delete] }
  - { apiGroups: [core.strimzi.io], resources: [strimzipodsets], verbs: [list, delete] }
  # Optional: leave the fields of a chart's objects to Helm, and see whether Argo CD or Flux would start Connect again.
  - { apiGroups: [""], resources: [configmaps, secrets], verbs: [patch] }
  - { apiGroups: [kafka.strimzi.io], resources: [kafkanodepools, kafkausers], verbs: [patch] }
  - { apiGroups: [kafka.strimzi.io], resources: [kafkaconnects, kafkamirrormaker2s], verbs: [list] }
