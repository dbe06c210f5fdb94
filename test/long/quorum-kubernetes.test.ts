// The quorum suite from outside Kubernetes, on ZooKeeper. The restore of ZooKeeper:
// quorum-restore-kubernetes.
import { describe } from 'vitest'
import { openKubernetesTestLab } from '../kubernetes/kubernetes-lab.ts'
import { testQuorumRecovery } from '../lab/quorum.suite.ts'
import { useLab } from '../lab/test-lab.ts'

describe('Kafka with ZooKeeper on Kubernetes', () => {
  testQuorumRecovery(useLab(() => openKubernetesTestLab('zookeeper')))
})
