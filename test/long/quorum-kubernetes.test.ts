// The quorum suite from outside Kubernetes, on ZooKeeper and KRaft. The restore of ZooKeeper:
// quorum-restore-kubernetes.
import { describe } from 'vitest'
import { openKubernetesTestLab } from '../kubernetes/kubernetes-lab.ts'
import { testQuorumRecovery } from '../lab/quorum.suite.ts'
import { useLab } from '../lab/test-lab.ts'

describe.each(['zookeeper', 'kraft'] as const)('Kafka with %s on Kubernetes', (mode) => {
  testQuorumRecovery(useLab(() => openKubernetesTestLab(mode)))
})
