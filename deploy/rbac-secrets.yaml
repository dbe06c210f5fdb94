# Apply this after rbac-read-only.yaml or rbac-recovery.yaml if Strimzi or Bitnami's chart runs Kafka in namespace kafka.
# kdr then takes its listener, the CA and the login of --kafka-user from there. It gets Secrets by name and lists none.
# Replace the names: kdr doctor prints this Role with those of your cluster.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: kdr-secrets, namespace: kafka }
rules:
  # Strimzi: the Kafka my-cluster, and the KafkaUser kdr.
  - { apiGroups: [kafka.strimzi.io], resources: [kafkas, kafkausers], verbs: [list] }
  - { apiGroups: [""], resources: [secrets], resourceNames: [my-cluster-cluster-ca-cert, kdr], verbs: [get] }
  # Bitnami's chart, for a release with the name kafka:
  # - { apiGroups: [""], resources: [configmaps], resourceNames: [kafka-controller-configuration], verbs: [get] }
  # - { apiGroups: [""], resources: [secrets], resourceNames: [kafka-user-passwords], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: kdr-secrets, namespace: kafka }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: kdr-secrets }
# These accounts get all permissions of that Kafka user.
subjects:
  - { kind: ServiceAccount, name: kdr-read-only, namespace: kafka }
  - { kind: ServiceAccount, name: kdr-recovery, namespace: kafka }
