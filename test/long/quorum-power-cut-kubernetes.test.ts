// A power cut on Kubernetes: the replicas are copied between volume claims, through pods of kdr.
import { describe } from 'vitest'
import { runOnClaim } from '../kubernetes/emptied-replica.suite.ts'
import { openKubernetesTestLab } from '../kubernetes/kubernetes-lab.ts'
import { testPowerCut } from '../lab/power-cut.suite.ts'
import { NODE_IDS, useLab } from '../lab/test-lab.ts'

describe('kdr on Kubernetes, for Kafka with ZooKeeper', () => {
  testPowerCut(
    useLab(() => openKubernetesTestLab('zookeeper')),
    {
      partitions: 6,
      steps: ['copy-replicas'],
      cutPower: async ({ deployment: { kubectl } }) => {
        for (const set of ['zookeeper', 'kafka']) {
          kubectl('scale', 'statefulset', set, '--replicas=0')
          kubectl(
            'delete',
            'pod',
            ...NODE_IDS.map((id) => `${set}-${id - 1}`),
            '--grace-period=1',
            '--ignore-not-found',
          )
        }
      },
      runOnDisk: ({ deployment }, broker, script) => runOnClaim(deployment, `data-kafka-${broker - 1}`, script),
    },
  )
})
