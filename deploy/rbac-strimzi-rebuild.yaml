# Apply this beside rbac-recovery.yaml if kdr may build a cluster of Strimzi again from a backup.
# A deleted namespace takes its Roles with it, so these rules hold in every namespace, and include all Secrets.
# Bind them only for the time of a rebuild:
#   kubectl create clusterrolebinding kdr-strimzi-rebuild --clusterrole=kdr-strimzi-rebuild --user=NAME
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: kdr-strimzi-rebuild }
rules:
  - { apiGroups: [""], resources: [namespaces, configmaps, secrets], verbs: [get, create] }
  - { apiGroups: [""], resources: [persistentvolumes], verbs: [list, patch] }
  - {
      apiGroups: [kafka.strimzi.io],
      resources: [kafkas, kafkanodepools, kafkatopics, kafkausers],
      verbs: [list, create, patch],
    }
  - { apiGroups: [kafka.strimzi.io], resources: [kafkas/status, kafkanodepools/status], verbs: [patch] }
  # Only if the resources were applied again: kdr puts the saved CAs back, and restarts the pods.
  - { apiGroups: [""], resources: [secrets], verbs: [delete] }
  - { apiGroups: [apps], resources: [deployments], verbs: [delete] }
  - { apiGroups: [core.strimzi.io], resources: [strimzipodsets], verbs: [list, delete] }
