# Apply this after rbac-recovery.yaml if kdr may restore into a Kafka that Strimzi runs in namespace kafka.
# If the Topic or User Operator has a watchedNamespace, apply it there too.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: kdr-strimzi-restore, namespace: kafka }
rules:
  # Compare what is declared with the backup.
  - { apiGroups: [kafka.strimzi.io], resources: [kafkas, kafkatopics, kafkausers], verbs: [list] }
  # Keep the Topic Operator from the topics while they load.
  - { apiGroups: [kafka.strimzi.io], resources: [kafkatopics], verbs: [patch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: kdr-strimzi-restore, namespace: kafka }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: kdr-strimzi-restore }
subjects: [{ kind: ServiceAccount, name: kdr-recovery, namespace: kafka }]
