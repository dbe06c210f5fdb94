// Damaged files on the volume claims of pods that crash in a loop.
import { describe } from 'vitest'
import { openKubernetesTestLab } from '../kubernetes/kubernetes-lab.ts'
import { testDamagedFiles } from '../lab/damaged-files.suite.ts'
import { useLab } from '../lab/test-lab.ts'

describe('kdr on Kubernetes, for Kafka with KRaft', () => {
  testDamagedFiles(useLab(() => openKubernetesTestLab('kraft')))
})
