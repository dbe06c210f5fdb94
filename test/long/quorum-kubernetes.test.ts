// The quorum suite from outside Kubernetes, on ZooKeeper. The restore of ZooKeeper:
// quorum-restore-kubernetes.
import { describe } from 'vitest'
import { openKubernetesTestLab } from '../kubernetes/kubernetes-lab.ts'
import { testQuorumRecovery } from '../lab/quorum.suite.ts'
import { useLab } from '../lab/test-lab.ts'

describe('kdr on Kubernetes, for Kafka with ZooKeeper', () => {
  testQuorumRecovery(useLab(() => openKubernetesTestLab('zookeeper')))
})
