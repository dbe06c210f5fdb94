# The production deployment on KRaft, small and quick enough for two cores.
resources: [../../../../../deploy/kafka-production-deployment-kraft.yaml]
images:
  - { name: apache/kafka, newName: kdr.local/kafka, newTag: 4.4.0 }
patches:
  - path: ../../../../../deploy/small/kraft.yaml
